# Test that the transactions discarded by a rewind are listed correctly, and counted in the background.  The member
# must resume streaming before the saved WAL is read, and quorum.rollbacks and quorum.history are completed later.

use QuorumTest;
use QuorumPreload;

my $cluster = QuorumCluster->new('beside', nodes => 3, conf => 'max_prepared_transactions = 5');
my $go = PostgreSQL::Test::Utils::tempdir() . '/go';

# This library blocks the readers of saved WAL until the file $go exists.
my $slow = QuorumPreload::library('slow', <<"C");
#define _GNU_SOURCE
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int open(const char *path, int flags, int mode)
{
	for (int i = 0; i < 6000 && strstr(path, "pgsql_tmp.rollback/") && strstr(path, "/0000") && access("$go", F_OK) != 0; i++)
		usleep(10000);
	return syscall(SYS_openat, -100, path, flags, mode);
}
C

my $old = $cluster->leader;
$old->safe_psql(
	'postgres', q{CREATE TABLE t (id int); CREATE TABLE u AS SELECT generate_series(1, 10) AS id;
	BEGIN; INSERT INTO t VALUES (0); PREPARE TRANSACTION 'early'});
my $early = $cluster->on($old, 'SELECT transaction FROM pg_prepared_xacts');
$cluster->wait_for_followers;

# The subtransactions are too many for a short line of text.  The padding puts the last rows on a later page.
my @writers = $cluster->write_alone($old, q{COMMIT PREPARED 'early'});
my $open = $cluster->session($old);
$open->ask('BEGIN; INSERT INTO t VALUES (1), (2); SAVEPOINT s; INSERT INTO t VALUES (3); ROLLBACK TO s');
push @writers, $cluster->write_alone(
	$old, q{DO $$ BEGIN FOR i IN 1 .. 5000 LOOP
	BEGIN INSERT INTO t VALUES (i); EXCEPTION WHEN unique_violation THEN NULL; END; END LOOP; END $$});
push @writers, $cluster->write_alone(
	$old, q{BEGIN; SELECT pg_logical_emit_message(true, 'padding', repeat('x', 20000)); COPY u FROM PROGRAM 'seq 21 27';
	UPDATE u SET id = 0 WHERE id < 4; DELETE FROM u WHERE id = 9; PREPARE TRANSACTION 'late'});
$cluster->fail_over($old);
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
$cluster->wait_for_answer('the list', $old, 'SELECT commits FROM quorum.rollbacks', '2');
$cluster->wait_until(
	'the history',
	sub {
		return ($cluster->ask($old, "SELECT detail FROM quorum.history WHERE event = 'rewound'") // '') =~
		  /^discarded 2 unconfirmed commits, /;
	});
pass('... and the history tells what was lost');

my $listed = q{quorum.rollback_transactions((SELECT id FROM quorum.rollbacks))};
my $rows = "SELECT outcome, relation, inserted, updated, deleted FROM $listed ORDER BY outcome COLLATE \"C\", inserted";
is( $cluster->on($old, $rows),
	"commit|t|5000|0|0\ncommit prepared||||\nprepare|u|7|3|1\nrollback|t|1|0|0\nunfinished|t|2|0|0",
	'each transaction is listed with its outcome, and with the rows of its subtransactions');
is($cluster->on($old, "SELECT xid FROM $listed WHERE outcome = 'commit prepared'"),
	$early, '... and a prepared one with its own ID');

# ---- damaged WAL ----

my ($id, $commit) = split /\|/,
  $cluster->on($old, "SELECT id, lsn - '0/0' FROM quorum.rollbacks, $listed WHERE outcome = 'commit'");
my $segment = sprintf '%s/pg_quorum/pgsql_tmp.rollback/%s/%08X%08X%08X', $old->data_dir, $id, 1, 0, $commit >> 24;
open(my $file, '+<', $segment) or die "$segment: $!";
sysseek($file, $commit % (1 << 24), 0) and syswrite($file, "\0" x 8) and close $file or die "$segment: $!";
is( $cluster->on(
		$old, "SELECT outcome, sum(inserted), max(lsn - '0/0') FILTER (WHERE xid IS NULL) FROM $listed
		WHERE outcome IN ('unknown', 'unfinished', 'prepare') GROUP BY 1 ORDER BY 1"),
	"prepare|7|\nunknown|5002|$commit",
	'damage is listed, the transactions that may have ended there are unknown, and reading continues');

done_testing();
