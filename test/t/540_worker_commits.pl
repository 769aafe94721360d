# Test that no unconfirmed commit returns in another extension's background worker (R22), and that an apply worker
# waits for the quorum with every setting (T16).  Also test a library that chains a signal handler (R23).

use QuorumTest;
use QuorumPreload;

# Like that of pglogical, this worker has its own handler for SIGTERM, and acts as soon as its commit has returned.
my $headers = (run_command([qw(pg_config --includedir-server)]))[0];
my $library = QuorumPreload::library('applier', <<'C', "-I$headers");
#include "postgres.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "utils/snapmgr.h"
PG_MODULE_MAGIC;
PGDLLEXPORT void applier_main(Datum arg)
{
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	BackgroundWorkerInitializeConnection("postgres", NULL, 0);
	StartTransactionCommand();
	SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
	SPI_execute(MyBgworkerEntry->bgw_extra, false, 0);
	SPI_execute("INSERT INTO t DEFAULT VALUES", false, 0);
	PopActiveSnapshot();
	SPI_finish();
	CommitTransactionCommand();
	fprintf(stderr, "the commit has returned\n");
}
PG_FUNCTION_INFO_V1(launch);
Datum launch(PG_FUNCTION_ARGS)
{
	BackgroundWorker worker = {.bgw_name = "applier", .bgw_library_name = "applier", .bgw_function_name = "applier_main",
		.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
		.bgw_start_time = BgWorkerStart_RecoveryFinished, .bgw_restart_time = BGW_NEVER_RESTART};

	strlcpy(worker.bgw_extra, PG_GETARG_CSTRING(0), BGW_EXTRALEN);
	PG_RETURN_BOOL(RegisterDynamicBackgroundWorker(&worker, NULL));
}
static struct sigaction next;
static void pass_on(int number, siginfo_t *info, void *context) { next.sa_sigaction(number, info, context); }
PG_FUNCTION_INFO_V1(handler);
Datum handler(PG_FUNCTION_ARGS)
{
	struct sigaction found, own = {.sa_sigaction = pass_on, .sa_flags = SA_SIGINFO};

	sigaction(SIGINT, NULL, &found);
	if (PG_GETARG_BOOL(0))
		sigaction(SIGINT, &own, &next);
	PG_RETURN_INT64((int64) found.sa_handler);
}
C

# A long lease keeps the leader in office while its standbys receive nothing.
my $cluster = QuorumCluster->new('applier', nodes => 3, lease => 10000, conf => <<"CONF");
dynamic_library_path = '\$libdir:@{[ $library =~ s{/[^/]*$}{}r ]}'
max_worker_processes = 16
max_prepared_transactions = 1
quorum.allow_local_commit = on
CONF
my $leader = $cluster->leader;
$leader->safe_psql(
	'postgres', q{CREATE TABLE t (); SELECT pg_replication_origin_create('provider');
	CREATE FUNCTION launch(cstring) RETURNS bool LANGUAGE c AS 'applier';
	CREATE FUNCTION handler(chain bool) RETURNS int8 LANGUAGE c AS 'applier'});

my $as_apply_worker = q{SELECT pg_replication_origin_session_setup('provider')};
my $the_worker = q{FROM pg_stat_activity WHERE backend_type = 'applier'};
my ($offset, @senders);

sub has_returned { return $cluster->log_since($leader, $offset) =~ /the commit has returned/ ? 1 : 0 }

# Let a worker run the statements and commit, while no standby receives WAL.  Returns 'waits' or 'returns'.
sub commit_alone
{
	my ($statements) = @_;

	$cluster->wait_for_followers;
	$leader = $cluster->leader;
	$cluster->wait_until('no worker', sub { $cluster->on($leader, "SELECT count(*) $the_worker") eq '0' });
	$offset = $cluster->log_size($leader);
	@senders = split /\n/, $cluster->on($leader, 'SELECT pid FROM pg_stat_replication');
	QuorumProcesses::suspend(@senders);
	$cluster->on($leader, "SELECT launch(\$\$$statements\$\$)");
	return $cluster->wait_until(
		'the commit',
		sub {
			return 'returns' if has_returned();
			return $cluster->on($leader, "SELECT 'waits' $the_worker AND wait_event = 'SyncRep'");
		});
}

# Stop the paused leader while a worker waits, and resume its walsenders once the message is logged.  Returns the state
# of its control file.
sub stop_and_resume_after
{
	my ($message) = @_;

	$cluster->leader->safe_psql('postgres', 'SELECT quorum.pause()');
	commit_alone($as_apply_worker);
	my $postmaster = $cluster->postmaster_pid($leader);
	kill 'INT', $postmaster;
	$cluster->wait_for_log($leader, qr/$message|the commit has returned/, $offset);
	ok(!has_returned(), 'a shutdown does not release the commit');
	kill 'CONT', @senders;
	$cluster->wait_until('the shutdown', sub { !QuorumProcesses::runs($postmaster) });
	$leader->stop('immediate', fail_ok => 1);
	return ((run_command([ 'pg_controldata', $leader->data_dir ]))[0] =~ /cluster state: +(.*)/)[0];
}

# Like PostGIS, the library puts its handler in front of the one that it finds.  That must never be ours.
my $session = $cluster->session($leader);
my $own_handler = $session->ask('SELECT handler(false)');
is($session->ask('CREATE TABLE u (); SELECT handler(true)'), $own_handler, 'a commit leaves no signal handler behind');
$session->ask('DROP TABLE u; SET statement_timeout = 100; SELECT pg_sleep(600)', 60);
like($session->error, qr/statement timeout/, '... so a chained handler cancels a statement');

for my $setting ('synchronous_commit = off', 'quorum.commit = async')
{
	is(commit_alone("SET $setting"), 'returns', "an ordinary worker does not wait with $setting");
	kill 'CONT', @senders;
	is(commit_alone("SET $setting; $as_apply_worker"), 'waits', '... but an apply worker does');
	kill 'CONT', @senders;
	is_eventually(\&has_returned, 1, '... until the quorum has its commit');
}

commit_alone('');
$cluster->end_sync_rep_wait($leader, sub { $cluster->on($leader, 'SELECT count(*) FROM t') eq '5' });
$cluster->on($leader, "SELECT pg_terminate_backend(pid) $the_worker");
is($cluster->seen_within(0.5, \&has_returned), undef, 'a terminated worker continues to wait');
kill 'CONT', @senders;
is_eventually(\&has_returned, 1, '... until the quorum has its commit');

commit_alone($as_apply_worker);
$cluster->kill_postmaster($leader);
ok(!has_returned(), 'the death of the postmaster does not release the commit');
$cluster->start($leader);

is(stop_and_resume_after('canceling the wait for synchronous'), 'shut down', '... and is clean if the standbys answer');
ok(has_returned(), '... in which case the commit returns');
$cluster->start($leader);

stop_and_resume_after('received immediate shutdown request');
ok(!has_returned(), '... and ends the worker if they do not');
unlike(
	$cluster->log_since($leader, $offset),
	qr/abnormal database system shutdown/,
	'... without a failure of the server');

# No library can act on the commits of these clients, so they do not prevent a clean shutdown.
$cluster->start($leader);
$cluster->wait_for_followers;
$leader = $cluster->leader;
$leader->safe_psql('postgres', q{BEGIN; INSERT INTO t DEFAULT VALUES; PREPARE TRANSACTION 'p'});
my @clients = map { $cluster->session($leader) } 1 .. 2;
@senders = split /\n/, $cluster->on($leader, 'SELECT pid FROM pg_stat_replication');
QuorumProcesses::suspend(@senders);
$clients[0]->send(q{COMMIT PREPARED 'p'});
$clients[1]->send(q{DO 'BEGIN INSERT INTO t DEFAULT VALUES; COMMIT; RAISE LOG ''the commit has returned''; END'});
is_eventually(sub { $cluster->on($leader, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'}) },
	2, 'two clients wait for the quorum');
$offset = $cluster->log_size($leader);
kill 'INT', $cluster->postmaster_pid($leader);
my $end = qr/LOG:  (shutting down|received immediate|all server processes terminated|abnormal)/;
$cluster->wait_for_log($leader, $end, $offset);
is(($cluster->log_since($leader, $offset) =~ $end)[0], 'shutting down', '... but the shutdown checkpoint begins');
unlike($cluster->log_since($leader, $offset), qr/LOG:  the commit has returned/, '... and no procedure continues');
kill 'CONT', @senders;
$leader->stop('immediate', fail_ok => 1);

done_testing();
