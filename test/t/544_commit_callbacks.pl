# Test that a commit passes the fence if another library's callback makes its only write (R21), and that no library
# learns of a commit that the quorum lacks (R22).  The order of loading must not matter.

use QuorumTest;
use QuorumPreload;
use QuorumProcesses;

# Like Citus, this library writes its decision just before the commit, and announces it afterwards.
my $headers = (run_command([qw(pg_config --includedir-server)]))[0];
my $code = <<'C';
#include "postgres.h"
#include <signal.h>
#include <unistd.h>
#include "access/xact.h"
#include "executor/spi.h"
#include "postmaster/postmaster.h"
#include "tcop/utility.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
PG_MODULE_MAGIC;
static ProcessUtility_hook_type previous;
static bool decides;
static void on_transaction(XactEvent event, void *arg)
{
	if (decides && (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE))
	{
		PushActiveSnapshot(GetTransactionSnapshot());
		SPI_connect();
		SPI_execute("INSERT INTO decisions DEFAULT VALUES", false, 0);
		SPI_finish();
		PopActiveSnapshot();
	}
	if (decides && (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE))
		fprintf(stderr, "announced by a callback\n");
}
static void on_utility(PlannedStmt *plan, const char *text, bool read_only, ProcessUtilityContext context,
					   ParamListInfo params, QueryEnvironment *env, DestReceiver *dest, QueryCompletion *completion)
{
	bool announces = strstr(text, "COMMIT PREPARED '" NAME) != NULL;

	(previous ? previous : standard_ProcessUtility) (plan, text, read_only, context, params, env, dest, completion);
	if (announces)
		fprintf(stderr, "announced by a hook\n");
}
/* A dying postmaster closes its pipe before its children get a signal.  Stop it between the two. */
static void die_slowly(int number)
{
	close(postmaster_alive_fds[POSTMASTER_FD_OWN]);
	raise(SIGSTOP);
}
void _PG_init(void)
{
	signal(SIGWINCH, die_slowly);
	DefineCustomBoolVariable(NAME ".decides", "", NULL, &decides, false, PGC_USERSET, 0, NULL, NULL, NULL);
	RegisterXactCallback(on_transaction, NULL);
	previous = ProcessUtility_hook;
	ProcessUtility_hook = on_utility;
}
C
my @names = qw(earlier later loaded);
my %library = map { $_ => QuorumPreload::library($_, qq{#define NAME "$_"\n$code}, "-I$headers") } @names;
my $commits = 3 * @names;

# A long lease keeps the leader in office while its standbys receive nothing.
my $cluster = QuorumCluster->new('callbacks', nodes => 3, lease => 10000, conf => <<"CONF");
shared_preload_libraries = '$library{earlier}, pg_quorum, $library{later}'
max_prepared_transactions = 40
synchronous_commit = off
CONF
my $leader = $cluster->leader;
$leader->safe_psql('postgres', 'CREATE TABLE decisions ()');

my $waiting = q{FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND backend_type = 'client backend'};
my ($round, $offset, @senders, @sessions);

sub announced { return scalar(() = $cluster->log_since($leader, $offset) =~ /announced by/g) }
sub count_waiting { return $cluster->on($leader, "SELECT count(*) $waiting") }

sub session
{
	my ($statements) = @_;
	my $session = $cluster->session($leader);

	$session->ask("LOAD '$library{loaded}'; $statements");
	return $session;
}

# Send a COMMIT, a PREPARE TRANSACTION and a COMMIT PREPARED through each library, while no standby receives WAL.
sub commit_alone
{
	my ($what, $only) = @_;
	my @trials;

	$cluster->wait_for_followers;
	$leader = $cluster->leader;
	$round++;
	for my $name (@names)
	{
		push @trials, map { [ session("BEGIN; SET LOCAL $name.decides = on"), $_ ] } 'COMMIT',
		  "PREPARE TRANSACTION 'new $name $round'";
		push @trials, [ session("BEGIN; PREPARE TRANSACTION '$name $round'"), "COMMIT PREPARED '$name $round'" ];
	}
	@trials = grep { $_->[1] =~ $only } @trials if $only;
	$cluster->on($leader, 'SELECT quorum.pause()');
	$offset = $cluster->log_size($leader);
	@senders = split /\n/, $cluster->on($leader, 'SELECT pid FROM pg_stat_replication');
	QuorumProcesses::suspend(@senders);
	$_->[0]->send($_->[1]) for @trials;
	@sessions = map { $_->[0] } @trials;
	is_eventually(\&count_waiting, scalar @trials, "$what: all commits wait for the quorum");
	return;
}

commit_alone('cancel');
$cluster->on($leader, "SELECT pg_cancel_backend(pid) $waiting");
$cluster->on($leader, "SELECT pg_terminate_backend(pid) $waiting");
is($cluster->seen_within(0.5, \&announced), undef, '... no library is told after a cancel or terminate request');
is($cluster->on($leader, 'SELECT count(*) FROM decisions'), '0', '... and no decision is visible');
kill 'CONT', @senders;
is_eventually(\&announced, $commits, '... until the quorum has the commits');

for my $command (qr/^COMMIT$|^PREPARE/, qr/^COMMIT PREPARED/)
{
	commit_alone('shutdown', $command);
	my $postmaster = $cluster->postmaster_pid($leader);
	kill 'INT', $postmaster;

	# After a crash, the postmaster of PostgreSQL 19 may sleep for a minute before it kills the stopped walsenders.
	$cluster->wait_until('the shutdown', sub { announced() || !QuorumProcesses::runs($postmaster) }, 120);
	is(announced(), 0, '... no library is told in a shutdown');
	kill 'CONT', @senders;
	$leader->stop('immediate', fail_ok => 1);
	$cluster->start($leader);
}

commit_alone('death of the postmaster');
$cluster->kill_postmaster($leader);
is(announced(), 0, '... no library is told after the death of the postmaster');
$cluster->start($leader);

commit_alone('slow death of the postmaster');
kill 'WINCH', $cluster->postmaster_pid($leader);
$_->finished(30) for @sessions;
$cluster->kill_all($leader);
is(announced(), 0, '... no library is told when its pipe has closed');
$cluster->start($leader);
$cluster->on($cluster->leader, 'SELECT quorum.resume()');

$cluster->wait_for_followers;
$leader = $cluster->leader;
@sessions = map { session("BEGIN; SET LOCAL $_.decides = on") } @names;
my $worker = $cluster->on($leader, 'SELECT worker_pid FROM quorum.status');
$_->ask('SET LOCAL quorum.read_consistency = local') for @sessions;
QuorumProcesses::suspend($worker);
$cluster->wait_until('the end of the lease', sub { !defined $cluster->ask($leader, 'TABLE decisions') });
for my $session (@sessions)
{
	$session->send('COMMIT');
	$session->finished(30);
	like($session->error, qr/(?:write|commit) refused/, 'a leader without a lease refuses the write of a callback');
}
kill 'CONT', $worker;

done_testing();
