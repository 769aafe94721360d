# A server that has preloaded the library, but is not a member, behaves like plain PostgreSQL.

use QuorumTest;
use PostgreSQL::Test::Cluster;
use QuorumPreload;

my $ends = PostgreSQL::Test::Utils::tempdir() . '/ends';
my $library = QuorumPreload::library('ends', <<'C');
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
static void log_exit(void)
{
	FILE *file = getenv("ENDS") ? fopen(getenv("ENDS"), "a") : NULL;
	if (file != NULL)
	{
		fprintf(file, "%d\n", (int) getpid());
		fclose(file);
	}
}
__attribute__((constructor)) static void begin(void) { atexit(log_exit); }
C

my $node = PostgreSQL::Test::Cluster->new('plain');
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'pg_quorum'");
{
	local @ENV{qw(LD_PRELOAD ENDS)} = ($library, $ends);
	$node->start;
}
my $session = $node->safe_psql('postgres', 'SELECT pg_backend_pid()');

# A member would sleep between rapid commits, to replay them in batches.
my $standby = PostgreSQL::Test::Cluster->new('standby');
$node->safe_psql('postgres', 'CREATE TABLE t (n int)');
$node->backup('backup');
$standby->init_from_backup($node, 'backup', has_streaming => 1);
$standby->start;
my $writer = IPC::Run::start([
	'psql', '-Xq', '-d', $node->connstr('postgres'),
	'-c', 'DO $$ BEGIN FOR i IN 1 .. 20000 LOOP INSERT INTO t VALUES (i); COMMIT; END LOOP; END $$'
]);
my (undef, undef, $sleeps) = $standby->psql(
	'postgres', q{
	DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM t WHERE n = 20000) LOOP
		FOR i IN 1 .. 100 LOOP
			PERFORM pg_stat_clear_snapshot();
			ASSERT NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND wait_event_type = 'Extension');
		END LOOP;
	END LOOP; END $$}, timeout => 300);
$writer->finish;
is($sleeps, '', 'a standby replays each commit at once');
$standby->stop;

$node->safe_psql(
	'postgres', q{
	SELECT pg_replication_origin_create('o' || i), pg_replication_origin_advance('o' || i, '0/1') FROM generate_series(1, 3) i}
);
my $limit = $node->safe_psql(
	'postgres', q{
	SELECT min(name) FROM pg_settings WHERE name IN ('max_active_replication_origins', 'max_replication_slots')});
$node->stop;
like(slurp_file($ends), qr/^$session$/m, 'a session runs the exit handlers of other libraries');

$node->append_conf('postgresql.conf', "$limit = 1");
ok(!$node->start(fail_ok => 1), 'a setting that is too low is not raised');

done_testing();
