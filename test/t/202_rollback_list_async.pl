# Test that the transactions discarded by a rewind are listed in the background.  The member must resume
# streaming before pg_waldump has run, and quorum.rollbacks and quorum.history are completed later.

use QuorumTest;
use QuorumPreload;

my $cluster = QuorumCluster->new('beside', nodes => 3);
my $go = PostgreSQL::Test::Utils::tempdir() . '/go';

# This library blocks pg_waldump until the file $go exists.
my $slow = QuorumPreload::library('slow', <<"C");
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <unistd.h>
__attribute__((constructor)) static void wait_for_it(void)
{
	for (int i = 0; i < 6000 && !strcmp(program_invocation_short_name, "pg_waldump") && access("$go", F_OK) != 0; i++)
		usleep(10000);
}
C

my $old = $cluster->leader;
$old->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;
my @writers = $cluster->write_alone($old, 'INSERT INTO t SELECT -1 FROM generate_series(1, 1000)');
$cluster->kill_all($old);
$cluster->wait_for_leader(not => $old);
{
	local $ENV{LD_PRELOAD} = $slow;
	$cluster->start($old);
}
$cluster->wait_for_followers($old);
is($cluster->ask($old, 'SELECT commits, relations, bytes > 0 FROM quorum.rollbacks'),
	'||t', 'it follows, and there is no list yet');
is($cluster->ask($old, "SELECT count(*) FROM quorum.history WHERE event = 'rewound'"),
	'0', 'the history waits for what was lost');
PostgreSQL::Test::Utils::append_to_file($go, '');
$cluster->wait_until('the list',
	sub { return ($cluster->ask($old, 'SELECT commits FROM quorum.rollbacks') // '') eq '1' });
is($cluster->ask($old, 'SELECT sum(inserted) FROM quorum.rollback_transactions((SELECT id FROM quorum.rollbacks))'),
	'1000', 'the list is made later');
$cluster->wait_until(
	'the history',
	sub {
		return ($cluster->ask($old, "SELECT detail FROM quorum.history WHERE event = 'rewound'") // '') =~
		  /^discarded 1 unconfirmed commit, /;
	});
pass('... and the history tells what was lost');

done_testing();
