# The end of a process of the server does not clean up what its libraries have inherited.
#
# A library that the postmaster has loaded wants to be told of each end.  It is told of that of the
# postmaster alone; and the postmaster takes the end of a session for what it is.

use QuorumTest;
use PostgreSQL::Test::Cluster;
use QuorumPreload;
use Time::HiRes qw(sleep);

my $ends = PostgreSQL::Test::Utils::tempdir() . '/ends';
my $library = QuorumPreload::library('ends', <<'C');
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
static void told(void)
{
	FILE *file = getenv("ENDS") ? fopen(getenv("ENDS"), "a") : NULL;
	if (file != NULL)
	{
		fprintf(file, "%d\n", (int) getpid());
		fclose(file);
	}
}
__attribute__((constructor)) static void begin(void) { atexit(told); }
C

my $node = PostgreSQL::Test::Cluster->new('quick');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'pg_quorum'");
{
	local @ENV{qw(LD_PRELOAD ENDS)} = ($library, $ends);
	$node->start;
}
my $postmaster = (split /\n/, slurp_file($node->data_dir . '/postmaster.pid'))[0];
my $session = $node->safe_psql('postgres', 'SELECT pg_backend_pid()');
is($node->safe_psql('postgres', 'SELECT 1'), '1', 'a session ends, and the server goes on');
$node->stop;

# Its own file goes before it has ended.
my $limit = time + 60;
my %told;
do { sleep 0.01; %told = map { $_ => 1 } -e $ends ? split /\n/, slurp_file($ends) : () } until $told{$postmaster} || time > $limit;
ok($told{$postmaster}, 'the library is told that the postmaster ends');
ok(!$told{$session}, '... and not that a session does');
unlike(slurp_file($node->logfile), qr/server process/, 'nobody takes that for a crash');

done_testing();
