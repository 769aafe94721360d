# Test that the guards work although a preloaded library replaces hooks without calling the previous ones, and that a
# session can load libraries that change their own hooks at any time.

use QuorumTest;
use QuorumPreload;
use QuorumProcesses;

my $headers = (run_command([qw(pg_config --includedir-server)]))[0];
my $code = <<'C';
#include "postgres.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "catalog/objectaccess.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "storage/ipc.h"
#include "tcop/utility.h"
PG_MODULE_MAGIC;
static void ignore_message(ErrorData *message) {}
static void replace_hooks(void)
{
	emit_log_hook = ignore_message;
	ExecutorStart_hook = standard_ExecutorStart;
	ExecutorRun_hook = standard_ExecutorRun;
	ExecutorFinish_hook = standard_ExecutorFinish;
	ProcessUtility_hook = standard_ProcessUtility;
	object_access_hook = NULL;
	RmgrTable[RM_XLOG_ID].rm_redo = xlog_redo;
}
void _PG_init(void)
{
	replace_hooks();
	shmem_startup_hook = replace_hooks;
#ifdef REPLACE_shmem_request_hook
	shmem_request_hook = replace_hooks;
#endif
#ifdef REPLACE_WalReceiverFunctions
	static WalReceiverFunctionsType copy;

	load_file("libpqwalreceiver", false);
	copy = *WalReceiverFunctions;
	WalReceiverFunctions = &copy;
#endif
}
C
my $preloaded = QuorumPreload::library('preloaded', $code, "-I$headers", '-D_GNU_SOURCE');
my $tracing = QuorumPreload::library('tracing', <<'C', "-I$headers", '-D_GNU_SOURCE');
#include "postgres.h"
#include "executor/executor.h"
#include "tcop/utility.h"
PG_MODULE_MAGIC;
static ExecutorStart_hook_type next_start;
static ProcessUtility_hook_type next_utility;
static void start(QueryDesc *query, int flags) { next_start(query, flags); }
static void utility(PlannedStmt *plan, const char *text, bool read_only, ProcessUtilityContext context,
					ParamListInfo params, QueryEnvironment *env, DestReceiver *dest, QueryCompletion *completion)
{
	next_utility(plan, text, read_only, context, params, env, dest, completion);
}
PG_FUNCTION_INFO_V1(trace);
Datum trace(PG_FUNCTION_ARGS)
{
	if (!PG_GETARG_BOOL(0))
		ExecutorStart_hook = next_start, ProcessUtility_hook = next_utility;
	else if (ExecutorStart_hook != start)
	{
		next_start = ExecutorStart_hook, next_utility = ProcessUtility_hook;
		ExecutorStart_hook = start, ProcessUtility_hook = utility;
	}
	PG_RETURN_VOID();
}
C

my $cluster = QuorumCluster->new('hooks', nodes => 3, conf => <<"CONF");
shared_preload_libraries = 'pg_quorum, $preloaded'
max_prepared_transactions = 5
CONF
my $leader = $cluster->leader;
my ($standby) = $cluster->followers;
like($cluster->on($standby, 'SHOW shared_preload_libraries'), qr/^pg_quorum, .*preloaded/,
	'the library is loaded last');

$leader->safe_psql('postgres', q{CREATE TABLE t AS SELECT 1 AS n; SELECT quorum.settings_set('work_mem', '5MB')});
is_eventually(sub { $cluster->on($standby, 'SHOW work_mem') }, '5MB', 'a standby replays the records of pg_quorum');

my $offset = $cluster->log_size($standby);
$standby->safe_psql('postgres', 'SELECT pg_promote(false)');
$cluster->wait_for_log($standby, qr/entering standby mode|archive recovery complete/, $offset);
like($cluster->log_since($standby, $offset), qr/promotion to timeline \d+ canceled/, 'a promotion is stopped');
$cluster->wait_for_followers;

# ---- hooks that pg_quorum cannot install last ----

for my $hook (qw(shmem_request_hook WalReceiverFunctions))
{
	my $library = QuorumPreload::library('replacing', $code, "-I$headers", '-D_GNU_SOURCE', "-DREPLACE_$hook");

	# After a clean shutdown of a standby, pg_ctl 18 and later reports a failed start as a reached recovery target.
	$standby->stop('immediate');
	$standby->append_conf('postgresql.auto.conf', "shared_preload_libraries = 'pg_quorum, $library'");
	$offset = $cluster->log_size($standby);
	ok(!$standby->start(fail_ok => 1), "the server does not start if a library replaces $hook");
	like($cluster->log_since($standby, $offset), qr/replaces $hook\..*Put pg_quorum last/s, '... and reports why');
	$standby->append_conf('postgresql.auto.conf', "shared_preload_libraries = '$library, pg_quorum'");
	$standby->start;
	ok($cluster->wait_for_followers, '... and it starts with pg_quorum last');
}

# ---- libraries that a session loads ----

$leader = $cluster->leader;
my $notices;
$leader->psql(
	'postgres',
	q{LOAD 'auto_explain'; SET auto_explain.log_min_duration = 0; SET auto_explain.log_level = notice;
	SET auto_explain.log_analyze = on; TABLE t},
	stderr => \$notices);
is(scalar(() = $notices =~ /Seq Scan on t .*actual/g), 1, 'a library that calls the previous hooks is called once');

$leader->safe_psql(
	'postgres',
	qq{CREATE FUNCTION trace(bool) RETURNS void LANGUAGE c AS '$tracing';
	BEGIN; INSERT INTO t VALUES (2); PREPARE TRANSACTION 'p'});
my %preparations = (
	'preloaded' => 'SELECT 1',
	'installed unless present' => 'SELECT trace(true); SELECT trace(true); SELECT 1',
	'removed and installed again' => 'SELECT trace(true); SELECT trace(false), trace(true); SELECT 1');
my @trials;
for my $how (sort keys %preparations)
{
	for my $statement ('TABLE t', q{COMMIT PREPARED 'p'})
	{
		my $session = $cluster->session($leader);
		like($session->ask($preparations{$how}), qr/1$/, "$how: the session works");
		push @trials, [ $session, $statement, $how ];
	}
}

my $worker = $cluster->on($leader, 'SELECT worker_pid FROM quorum.status');
QuorumProcesses::suspend($worker);
$cluster->wait_for_leader(not => $leader);
for my $trial (@trials)
{
	my ($session, $statement, $how) = @$trial;

	$session->send($statement);
	$session->finished(30);
	like($session->error, qr/(?:read|commit) refused/, "$how: a former leader refuses $statement");
}
kill 'CONT', $worker;

done_testing();
