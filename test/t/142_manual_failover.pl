# Test quorum.automatic_failover = off: only the previous leader, or a member chosen with "pg_quorum failover",
# may be elected (E16, E17).

use QuorumTest;
use QuorumAdvice;
use HTTP::Tiny;
use PostgreSQL::Test::Cluster;
use QuorumAlerts;
use QuorumByCommand qw(:DEFAULT command_output start_psql pg_ctl command_or_bail);
use QuorumProcesses;

my %http = map { $_ => PostgreSQL::Test::Cluster::get_free_port() } 1 .. 3;

sub wait_until_healthy
{
	my ($number) = @_;
	return wait_until('a healthy cluster', sub { (command_output('status', '-D', directory($number)))[0] == 0 });
}

sub page
{
	my ($number) = @_;
	return HTTP::Tiny->new(timeout => 5)->get("http://127.0.0.1:$http{$number}/status")->{content};
}

sub metrics
{
	my (@numbers) = @_;
	return { map { ("n$_" => HTTP::Tiny->new(timeout => 5)->get("http://127.0.0.1:$http{$_}/metrics")->{content}) }
		  @numbers };
}

sub process_of
{
	my ($number, $type) = @_;
	return ask($number, "SELECT pid FROM pg_stat_activity WHERE backend_type = '$type'")
	  || die "n$number has no $type\n";
}

sub count_events
{
	my ($event, @numbers) = @_;
	my $count = 0;

	$count += ask($_, "SELECT count(*) FROM quorum.history WHERE event = '$event'") // 0 for @numbers;
	return $count;
}

sub wait_for_operator_hint
{
	my (@numbers) = @_;

	for my $number (@numbers)
	{
		wait_until("n$number waits for an operator",
			sub { (ask($number, 'SELECT reason FROM quorum.status') // '') =~ /pg_quorum failover/ });
	}
	return;
}

command_or_bail('init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, "--http=127.0.0.1:$http{1}",
	"--token-file=$token");
command_or_bail('join', place($_), @settings, "--http=127.0.0.1:$http{$_}", "\@$token") for 2, 3;
is(ask(2, q{SELECT string_agg(setting, ';') FROM pg_file_settings WHERE name = 'quorum.http_address'}),
	"127.0.0.1:$http{2}", 'join --http writes its setting once');
command_or_bail('settings', '-D', directory(1), '--yes', 'quorum.automatic_failover=off');
ask(1, 'CREATE TABLE t AS SELECT 1 AS i; CREATE ROLE tenant');
wait_until_healthy(1);
like(command_or_bail('check', '-D', directory(1)), qr/automatic failover is off/, 'check names the mode');
like(
	command_or_bail('status', '-D', directory(2)),
	qr/\A healthy: .*^ ! automatic failover is off$/ms,
	'status names the mode');
like(
	command_or_bail('status', '--json', '-D', directory(2)),
	qr/"automatic_failover": false.*"problems": \[\]/s,
	'... its JSON has a key for it');
like(page(2), qr/Healthy: .*automatic failover is off/s, '... the status page names it');
like(metrics(2)->{n2}, qr/^pg_quorum_automatic_failover 0$/m, '... and there is a metric');
like(
	(command_output('failover', '-D', directory(2)))[1],
	qr/"n1" is the leader.*switchover/s,
	'with a leader, the command refers to switchover');
is(ask(1, q{SELECT has_function_privilege('tenant', 'quorum.failover(interval)', 'EXECUTE')}),
	'f', 'an ordinary role may not request an election');

# ---- the leader fails and returns ----

# The WAL writer flushes only the full pages of an open transaction, so the WAL of all members ends within a record (E19).
# The standbys have not replayed the records before it.
my $before = metrics(2, 3);
ask($_, 'SELECT pg_wal_replay_pause()') for 2, 3;
QuorumProcesses::suspend(process_of(1, 'background writer'));
ask(1, q{SELECT count(pg_logical_emit_message(true, 'test', repeat('x', 1000))) FROM generate_series(1, 20)});
my $record_start = ask(1, 'SELECT pg_current_wal_insert_lsn()');
my $transaction =
  start_psql(1, 'postgres', q{SELECT pg_logical_emit_message(false, 'test', repeat('x', 100000)), pg_sleep(600)});
for my $number (2, 3)
{
	wait_until('a part of the record',
		sub { ask($number, "SELECT pg_last_wal_receive_lsn() > '$record_start'::pg_lsn + 50000") eq 't' });
}
kill_node(1);
$transaction->finish;
wait_for_operator_hint(2, 3);
like_eventually(sub { count_events('failover_withheld', 2, 3) },
	qr/^[1-9]/, 'the history records the failover that would have happened');
ok( eval {
		wait_until('the alert', sub { fires('QuorumFailoverWithheld', $before, metrics(2, 3)) });
	},
	'QuorumFailoverWithheld fires');
wait_until('the last heartbeat is old',
	sub { ask(2, q{SELECT last_heard > '3 s' FROM quorum.members WHERE name = 'n1'}) eq 't' });
is(ask(2, q{SELECT reachable FROM quorum.members WHERE name = 'n3'}),
	't', 'a standby that also waits counts as reachable');
like(metrics(2)->{n2}, qr/^pg_quorum_voters_reachable 2$/m, '... in the metrics');
unlike(page(2), qr/n3 is unreachable|needed to elect/, '... and on the status page');
my ($stopped_worker) =
  QuorumProcesses::titled(QuorumProcesses::postmaster_of(directory(3)), QuorumProcesses::worker_title());
QuorumProcesses::suspend($stopped_worker);
like_eventually(
	sub { ask(2, 'SELECT reason FROM quorum.status') },
	qr/^1 of 3 voters is reachable/,
	'the advice ends when the majority is lost');
kill 'CONT', $stopped_worker;
wait_for_operator_hint(2, 3);
my ($status, $output) = command_output('status', '-D', directory(2));
is($status, 2, 'status reports that the cluster is down');
like($output, qr/automatic failover is off.*pg_quorum failover/s, 'it names the command');
unlike($output, qr/force|cut off/, 'it suggests neither force nor a partition');
pg_ctl(1, 'start');
wait_until('the election of the last leader', sub { (ask(1, 'SELECT role FROM quorum.status') // '') eq 'leader' });
ask($_, 'SELECT pg_wal_replay_resume()') for 2, 3;
wait_until_healthy(1);
is(leader(), 1, 'the last leader leads again');

# ---- after a clean shutdown, the operator chooses the leader --------------------------------

ask(1, 'INSERT INTO t VALUES (2)');
run_it('pg_ctl', 'stop', '-D', directory(1), '-m', 'fast');
wait_for_operator_hint(2, 3);
is(count_events('candidate', 2, 3), 0, 'no standby has run for election');
like(
	command_or_bail('failover', 'n3', '-D', directory(2)),
	qr/^n3 is the leader$/m,
	'the operator elects the member of its choice');
wait_until('writes', sub { defined ask(3, 'INSERT INTO t VALUES (3)') });
is(ask(3, 'SELECT count(DISTINCT i) FROM t'), 3, 'no row is lost');
pg_ctl(1, 'start');
wait_until_healthy(3);

# ---- a switchover works, and an election needs a majority ----

command_or_bail('switchover', '--to=n1', '-D', directory(3));
is(leader(), 1, 'a switchover works');
wait_until_healthy(1);
kill_node(3);
ask(1, 'INSERT INTO t VALUES (4)');
kill_node(1);
wait_until('n2 has lost its leader',
	sub { ask(2, q{SELECT count(*) = 0 FROM quorum.members WHERE role = 'leader'}) eq 't' });
wait_until('n2 misses both others', sub { ask(2, 'SELECT count(*) FROM quorum.members WHERE reachable') eq '1' });
($status, $output) = command_output('failover', '--wait=1', '-D', directory(2));
is($status, 1, 'without a majority the command fails');
like($output, qr/1 of 3 voters is reachable/, 'it says why');
like(
	(command_output('status', '-D', directory(2)))[1],
	qr/^ ! 1 of 3 voters is reachable(?!.*pg_quorum failover)/ms,
	'status does not advise that command then');

# ---- a member that lacks a commit cannot be chosen ----

pg_ctl(3, 'start');
wait_for_operator_hint(2);
is((command_output('failover', 'n3', '--wait=1', '-D', directory(2)))[0],
	1, 'a member that lacks a commit is not elected');
is(count_events('candidate', 2), 0, 'the member that refused it does not run for election by itself');

# After a restart, n3 can neither win nor grant a pre-vote.  The advice must come from n2.
kill_node(3);
pg_ctl(3, 'start');
wait_until('n3 reaches n2', sub { (ask(3, 'SELECT count(*) FROM quorum.members WHERE reachable') // '') eq '2' });
wait_until('n3 has no problem of its own', sub { ask(3, 'SELECT reason FROM quorum.status') eq '' });
wait_for_operator_hint(2);
like(
	follow_advice(
		'awaits-failover',
		problem_in((command_output('status', '-D', directory(3)))[1], qr/there is no leader/),
		solved => sub { ask(2, 'SELECT quorum.is_leader()') eq 't' }),
	qr/^n2 is the leader$/m,
	'without a name, the member with the most WAL is elected');

# ---- a commit counts even if the voter has not replayed it (E19) ----

pg_ctl(1, 'start');
wait_until_healthy(2);
my $startup = process_of(1, 'startup');
QuorumProcesses::suspend($startup);
my $replayed = ask(1, 'SELECT pg_last_wal_replay_lsn()');
wait_until('n3 has what n1 has replayed', sub { ask(3, "SELECT pg_last_wal_replay_lsn() >= '$replayed'") eq 't' });
kill_node(3);
is(ask(2, 'INSERT INTO t VALUES (5) RETURNING i'), 5, 'a standby acknowledges a commit without replaying it');
kill_node(2);
pg_ctl(3, 'start');
wait_until('n3 reaches n1', sub { (ask(3, 'SELECT count(*) FROM quorum.members WHERE reachable') // '') eq '2' });
my $candidacies = count_events('candidate', 3);
command_output('failover', 'n3', '--wait=5', '-D', directory(3));
is(count_events('candidate', 3), $candidacies, 'it rejects a member that lacks this commit');
kill 'CONT', $startup;

done_testing();
