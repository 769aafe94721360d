# No optional action stops writes for a long replay, and a slow failover is reported (T14, T15).
# An election waits for no replay that it can avoid (E9, E21).

use QuorumTest;
use QuorumPreload;

# While the file "slow" exists, recovery replays 200 kB of WAL per second at most.
local $ENV{LD_PRELOAD} = QuorumPreload::library('slow_replay', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
#include <unistd.h>
extern char InRecovery __attribute__((weak));
ssize_t pread(int fd, void *buffer, size_t count, off_t offset)
{
	static ssize_t (*next)(int, void *, size_t, off_t);
	struct timespec left = {0, 40000000};
	if (!next)
		next = dlsym(RTLD_NEXT, "pread");
	if (&InRecovery && InRecovery && access("slow", F_OK) == 0)
		while (nanosleep(&left, &left) != 0);
	return next(fd, buffer, count, offset);
}
C
my $cluster = QuorumCluster->new(
	'long_replay',
	nodes => 3,
	lease => 3000,
	conf => "quorum.allow_drills = on\nrecovery_prefetch = off");
my ($leader, $standby, $other) = $cluster->nodes;
my $backlog = qr/has [\d.]+ MB of WAL to replay \(about \d+ s\)/;
my $slow_failover = qr/a failover would take about \d+ s, because n[23] must first replay/;

sub command { my (@words) = @_; return [ 'pg_quorum', @words, '-d', $leader->connstr('postgres') ] }
sub output_of { my (@words) = @_; return join "\n", run_command(command(@words)) }

sub error_of
{
	my ($node, $sql) = @_;
	return defined $cluster->ask($node, $sql, timeout => 60) ? 'no error' : $cluster->{last_error};
}
sub catch_up { unlink $_->data_dir . '/slow' for $cluster->nodes; return }

sub fall_behind
{
	my (@standbys) = @_;

	$cluster->wait_for_health;
	append_to_file($_->data_dir . '/slow', '') for @standbys;
	$leader->safe_psql('postgres',
		q{SELECT count(pg_logical_emit_message(true, 'x', repeat('x', 4000))) FROM generate_series(1, 8000)});
	$cluster->wait_until(
		'the backlog',
		sub {
			$leader->safe_psql('postgres', 'SELECT count(*) FROM quorum.members WHERE flush_lsn - replay_lsn > 25e6')
			  >= @standbys;
		});
	return;
}

# Run a command until it shows the backlog, and then let the standbys catch up.
sub waits_and_succeeds
{
	my ($name, @words) = @_;
	my $output = '';
	my $run = IPC::Run::start(command(@words), '<', \undef, '>', \$output, '2>&1', IPC::Run::timeout(180));

	$run->pump while $output !~ $backlog && $run->pumpable;
	like($output, $backlog, "$name shows the progress of the replay");
	is(error_of($leader, 'INSERT INTO t VALUES (1)'), 'no error', '... while the leader serves');
	catch_up();
	ok($run->finish, '... and succeeds afterwards') or diag($output);
	return $output;
}

$leader->safe_psql('postgres', 'CREATE TABLE t (n int)');
fall_behind($standby, $other);
like(
	error_of($leader, 'SELECT quorum.switchover()'),
	qr/cannot switch over while member "n[23]" $backlog/,
	'a switchover in SQL is refused');
like(error_of($standby, q{SELECT quorum.switchover('n3', '2 s')}), qr/"n3" $backlog/, '... also on a standby');
like(
	output_of('switchover', '--wait=2'),
	qr/error: cannot switch over while .* $backlog/,
	'... and by the command after its time limit');
like(
	error_of($leader, q{SELECT quorum.drill('kill')}),
	qr/cannot run the drill while .* $backlog/,
	'a drill is refused');

ok( $cluster->seen_within(
		60, sub { $leader->safe_psql('postgres', 'SELECT reason FROM quorum.status') =~ $slow_failover }),
	'the leader reports how long a failover would take');
like(output_of('status'), qr/degraded.*$slow_failover/s, 'so does "status"');
my $check = output_of('check');
is(scalar(() = $check =~ /^WARN .*$slow_failover/mg), 1, '"check" warns once') or diag($check);

waits_and_succeeds('a switchover', 'switchover', '--to=n2');
($leader, $standby) = ($standby, $leader);

# ---- rolling restarts ----

fall_behind($other);
my $end = $leader->lsn('flush');
my $offset = $cluster->log_size($other);
like(
	waits_and_succeeds('the restart of a standby', 'restart', 'n3', '--yes'),
	qr/n3 +waiting: it $backlog/,
	'its step begins after the replay');
my ($redo) = $cluster->log_since($other, $offset) =~ /redo starts at (\S+)/;
is($leader->safe_psql('postgres', "SELECT '$redo'::pg_lsn >= '$end'"),
	't', 'the restarted standby does not replay that WAL again');

fall_behind($standby, $other);
waits_and_succeeds('the restart of the leader', 'restart', 'n2', '--yes');
$leader = $cluster->wait_for_leader(not => $leader);
($standby, $other) = $cluster->followers;

# The other standby fails between the request to restart and its replay.
$cluster->wait_for_health;
my $session = $cluster->session($standby);
$session->ask('SELECT pg_wal_replay_pause()');
$leader->safe_psql('postgres', "SELECT quorum.restart('{$standby->{quorum_name}}')");
my $state_is =
  sub { my ($node, $state) = @_; ($cluster->ask($node, 'SELECT state FROM quorum.restarts') // '') eq $state };
$cluster->wait_until('the request', sub { $state_is->($leader, 'restarting') });
$other->stop('immediate');
$cluster->wait_until('the loss is known',
	sub { $session->ask('SELECT count(*) FROM quorum.members WHERE reachable') == 2 });
$session->ask('SELECT pg_wal_replay_resume()');
$cluster->wait_for_replay($standby);
ok( !$cluster->seen_within(2, sub { !defined $session->ask('SELECT 1') }),
	'a standby that has become indispensable does not restart');
$cluster->start($other);
ok($cluster->seen_within(120, sub { $state_is->($leader, 'done') }), '... until the other one is back');

# ---- elections while a member is down ----

sub status_on { return join "\n", run_command([ 'pg_quorum', 'status', '-d', $_[0]->connstr('postgres') ]) }

sub shows
{
	my ($node, $text) = @_;
	return $cluster->seen_within(30, sub { status_on($node) =~ $text });
}

# Only the slow standby has the last commit, and the leader has flushed all WAL that it has sent.
$leader->safe_psql('postgres', 'ALTER SYSTEM SET quorum.early_wal = off; CHECKPOINT');
$leader->reload;
$cluster->wait_for_replay($standby);
$standby->safe_psql('postgres', 'CHECKPOINT');
fall_behind($standby);
$other->stop('immediate');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (2)');
$cluster->kill_all($leader);
$cluster->start($other);
my $awaited = qr/writes wait for $standby->{quorum_name}, which has \d+ MB of WAL to replay/;
ok(shows($_, $awaited), "status on $_->{quorum_name} names the elected member that replays") for $standby, $other;
$other->stop('immediate');
$cluster->start($leader);
is($cluster->wait_for_leader, $leader, 'the restarted leader serves instead of a standby with a backlog');

$leader->safe_psql('postgres', 'INSERT INTO t VALUES (3)');
$cluster->kill_all($standby, $leader);
$cluster->start($standby);
$standby->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
my $is_paused = sub { $standby->safe_psql('postgres', 'SELECT pg_is_wal_replay_paused()') eq 't' };
ok(!$cluster->seen_within(5, sub { !$is_paused->() }), 'a restarted member without a majority stays paused');
$cluster->start($other);
ok($cluster->seen_within(30, sub { !$is_paused->() }), 'its replay is resumed once it could be elected');
ok(shows($other, $awaited), 'status names the restarted member that replays');
catch_up();
is($cluster->wait_for_leader, $standby, 'it is elected after its replay');
$cluster->wait_for_followers($other);
my (undef, $elected, $warning) = $other->psql('postgres', "SELECT quorum.switchover('$other->{quorum_name}')");
is($elected, $other->{quorum_name}, 'a switchover from a standby works while a member is down');
like($warning, qr/switching over from a standby while member "$leader->{quorum_name}"/, '... with a warning');
$cluster->start($leader);
$leader = $cluster->wait_for_leader;

# ---- a checkpoint that ends between two calls ----

$cluster->wait_for_health;
my ($checkpointer) = $cluster->process($leader, qr/checkpointer/);
$session = $cluster->session($leader);
QuorumProcesses::suspend($checkpointer);
$session->ask('SELECT quorum.switchover()', 60);
like(
	$session->error,
	qr/checkpoint before the switchover did not complete/,
	'a switchover times out in a long checkpoint');
kill 'CONT', $checkpointer;
$leader->safe_psql('postgres', 'CHECKPOINT');
QuorumProcesses::suspend($checkpointer);
$offset = $cluster->log_size($leader);
$session->ask('SELECT quorum.switchover()', 60);
kill 'CONT', $checkpointer;
like($cluster->log_since($leader, $offset), qr/handing term \d+ over/, 'the next call does not begin another one');

done_testing();
