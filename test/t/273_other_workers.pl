# Test that background workers of other extensions can commit on a new leader as soon as recovery has ended, and
# receive no protocol messages meant for clients.  Also check that the library's static memory stays small.

use QuorumTest;
use QuorumPreload;

# This library registers two workers: one starts when recovery has ended, and the other polls for that.  Like a
# pg_cron job, each redirects its protocol output.  It commits, and records the message types that it received.
# A third worker only sets up a replication origin.
my $headers = (run_command([qw(pg_config --includedir-server)]))[0];
my $library = QuorumPreload::library('starter', <<'C', "-I$headers");
#include "postgres.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "executor/spi.h"
#include "fmgr.h"
#undef ENABLE_GSS
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
PG_MODULE_MAGIC;
static char types[64];
static int put(char type, const char *body, size_t length) { return strncat(types, &type, strlen(types) < 60), 0; }
static int flush(void) { return 0; }
static void commit(const char *sql)
{
	StartTransactionCommand();
	SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
	SPI_execute(sql, false, 0);
	PopActiveSnapshot();
	SPI_finish();
	CommitTransactionCommand();
}
PGDLLEXPORT void starter_main(Datum polls)
{
	static PQcommMethods methods = {.flush = flush, .putmessage = put};

	BackgroundWorkerUnblockSignals();
	BackgroundWorkerInitializeConnection("postgres", NULL, 0);
	while (RecoveryInProgress())
	{
		CHECK_FOR_INTERRUPTS();
		pg_usleep(5000);
	}
	PqCommMethods = &methods;
	whereToSendOutput = DestRemote;
	commit(psprintf("CREATE TABLE start_%s_%d (messages text)", GetConfigOption("port", false, false), (int) polls));
	ReadyForQuery(DestRemote);
	commit(psprintf("INSERT INTO start_%s_%d VALUES ('%s')", GetConfigOption("port", false, false), (int) polls, types));
}
PGDLLEXPORT void applier_main(Datum arg)
{
	BackgroundWorkerUnblockSignals();
	BackgroundWorkerInitializeConnection("postgres", NULL, 0);
	commit("SELECT pg_replication_origin_session_setup(roname) FROM pg_replication_origin");
	elog(LOG, "the apply worker has read its progress");
}
void _PG_init(void)
{
	BackgroundWorker worker = {.bgw_name = "starter", .bgw_type = "starter", .bgw_library_name = "starter", .bgw_function_name = "starter_main",
		.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
		.bgw_start_time = BgWorkerStart_RecoveryFinished, .bgw_restart_time = BGW_NEVER_RESTART};

	RegisterBackgroundWorker(&worker);
	worker.bgw_start_time = BgWorkerStart_ConsistentState;
	worker.bgw_main_arg = 1;
	RegisterBackgroundWorker(&worker);
	worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
	strcpy(worker.bgw_function_name, "applier_main");
	RegisterBackgroundWorker(&worker);
}
C
my $cluster = QuorumCluster->new('workers', nodes => 3, conf => <<"CONF");
dynamic_library_path = '\$libdir:@{[ $library =~ s{/[^/]*$}{}r ]}'
shared_preload_libraries = 'starter, pg_quorum'
max_worker_processes = 16
CONF
my $leader = $cluster->leader;
$cluster->wait_for_followers;
$leader->safe_psql('postgres', q{SELECT pg_replication_origin_create('provider')});

# Delay the remaining standby's connection to the new leader for longer than a client's first commit would wait.
$_->safe_psql('postgres', 'ALTER SYSTEM SET pre_auth_delay = 3; SELECT pg_reload_conf()') for $cluster->followers;
my @standbys = $cluster->followers;
$cluster->kill_all($leader);
$leader = $cluster->wait_until(
	'a new leader',
	sub {
		(grep { slurp_file($_->logfile) =~ /quorum: now accepting writes/ } @standbys)[0];
	});
append_to_file($leader->data_dir . '/postgresql.auto.conf', "pre_auth_delay = 0\n");
$cluster->reload($leader);

my @messages;
for my $start ('starts when', 'polls until')
{
	my $table = 'start_' . $leader->port . '_' . @messages;
	ok($cluster->seen_within(20, sub { $cluster->ask($leader, "TABLE $table") }),
		"a worker that $start recovery has ended commits");
	push @messages, $cluster->ask($leader, "TABLE $table");
}
is("@messages", 'Z Z', 'workers are sent no position of their commit');
like_eventually(
	sub { slurp_file($leader->logfile) },
	qr/quorum: now accepting writes.*has read its progress/s,
	'an apply worker starts only when a quorum has the WAL of earlier terms');

# After this switchover, the gate opens only when the old leader has restarted, so the workers wait again.
my ($successor) = grep { $_ != $leader } @standbys;
append_to_file($successor->data_dir . '/postgresql.auto.conf', "pre_auth_delay = 0\n");
$cluster->reload($successor);
$leader->safe_psql('postgres', 'SELECT quorum.demote_cluster(1)');
$cluster->ask($leader, q{SELECT quorum.switchover(timeout => '60 s')}, timeout => 90);
my $refusal = qr/commit refused because this cluster is a read-only standby cluster/;
ok($cluster->seen_within(30, sub { slurp_file($successor->logfile) =~ /$refusal.*$refusal/s }),
	'a standby cluster refuses both workers');
is($cluster->ask($successor, "SELECT count(*) FROM pg_class WHERE relname ~ '^start_" . $successor->port . "_'"),
	0, '... including the commits that have waited');

# With vm.overcommit_memory = 2, each process is charged for all static variables of the library.
SKIP:
{
	my $extension = $leader->config_data('--pkglibdir') . '/pg_quorum.so';
	skip 'the sanitizers add static variables to the library', 1 if slurp_file($extension) =~ /__asan_init/;

	my ($sizes) = run_command([ 'size', $extension ]);
	my ($data, $bss) = $sizes =~ /^\s*\d+\s+(\d+)\s+(\d+)/m or die "size: $sizes\n";
	cmp_ok($data + $bss, '<', 1536 * 1024, 'the static variables of the library are small');
}

done_testing();
