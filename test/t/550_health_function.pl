# Test that quorum.health() agrees with the metric pg_quorum_cluster_health in each state, and that no member reports
# a healthy cluster between a drill and the return of the former leader.  Test that quorum.check() and quorum.history
# have its problems, and that SQL shows what stops a standby's replay.

use QuorumTest;
use JSON::PP;
use QuorumHttp;

my $cluster =
  QuorumCluster->new('health', nodes => 3, conf => "quorum.allow_drills = on\nmax_standby_streaming_delay = -1");
my $leader = $cluster->leader;

sub health { return $cluster->ask($_[0], 'SELECT quorum.health()') // 'error'; }

sub metric
{
	my ($node) = @_;
	my ($value) = ((http_get($node, '/metrics'))[1] // '') =~ /^pg_quorum_cluster_health (\d)$/m;
	return defined $value ? (qw(healthy degraded down))[$value] : 'absent';
}

sub both_report
{
	my ($what, $state, @nodes) = @_;
	for my $node (@nodes)
	{
		is_eventually(
			sub { health($node) . ' ' . metric($node) },
			"$state $state",
			"$what: $state on $node->{quorum_name}");
	}
	return;
}

is_eventually(sub { health($leader) }, 'healthy', 'the function needs no HTTP port');
http_open($cluster, $_) for $cluster->nodes;
both_report('all members run', 'healthy', $cluster->nodes);

my $session = $cluster->session($leader);
$session->ask('SET ROLE pg_monitor');
$session->ask('BEGIN ISOLATION LEVEL REPEATABLE READ');
is($session->ask('SELECT quorum.health()'), 'healthy', 'pg_monitor may call it');
$session->send(q{DO $$ BEGIN WHILE quorum.health() = 'healthy' LOOP PERFORM pg_sleep(0.05); END LOOP; END $$});
$cluster->on_leader('SELECT quorum.pause()');
ok($session->finished(60) && $session->error eq '', 'a loop within one transaction sees a change');
undef $session;
both_report('failover is paused', 'degraded', $cluster->nodes);
$cluster->on_leader('SELECT quorum.resume()');

# ---- replay that makes no progress ----

my ($lagging, $third) = $cluster->followers;
my $name = $lagging->{quorum_name};

sub has_cause
{
	my ($cause) = @_;
	for my $node ($leader, $third)
	{
		is_eventually(
			sub { $cluster->on($node, "SELECT lag_cause, catch_up_time FROM quorum.members WHERE name = '$name'") },
			$cause eq '' ? '|00:00:00' : "$cause|",
			"$node->{quorum_name} shows the cause '$cause'");
	}
	return;
}

sub blocker { return $cluster->on($lagging, q{SELECT what, hint FROM quorum.check() WHERE topic = 'replay'}); }

$cluster->on_leader('CREATE TABLE t AS SELECT 1 AS n; CREATE TABLE u ()');
$cluster->wait_for_replay($lagging);
$cluster->on($lagging, 'SELECT pg_wal_replay_pause()');
$cluster->on_leader('INSERT INTO t VALUES (2)');
has_cause('paused');
$cluster->on($lagging, 'SELECT pg_wal_replay_resume()');

for my $conflict ([ 'READ COMMITTED', 'is', 'BEGIN; LOCK t; COMMIT' ],
	[ 'REPEATABLE READ', 'is probably', 'DELETE FROM t', 'VACUUM t' ])
{
	my ($isolation, $certainty, @statements) = @$conflict;
	my ($report, $bystander) = map { $cluster->session($lagging) } 1, 2;

	$cluster->wait_for_replay($lagging);
	my $pid = $report->ask('SELECT pg_backend_pid()');
	$report->ask("BEGIN ISOLATION LEVEL $isolation; TABLE t");
	$leader->safe_psql('postgres', $_) for @statements, 'INSERT INTO u DEFAULT VALUES';
	has_cause('blocked');
	$bystander->ask("BEGIN ISOLATION LEVEL $isolation; TABLE u");
	like_eventually(
		\&blocker,
		qr/\AWAL replay on this member $certainty blocked by process $pid\|.*\z/,
		"$isolation: quorum.check() names the blocking session alone");
	$lagging->safe_psql('postgres', blocker() =~ s/.*: //r);
	$bystander->ask('COMMIT');
	has_cause('');
}

# ---- the history of problems ----

my $events =
  "SELECT string_agg(event || ': ' || detail, ', ') FROM quorum.history WHERE event ~ 'problem' AND node = '$name'";

$lagging->stop('immediate');
has_cause('disconnected');
like_eventually(
	sub { $cluster->on($leader, $events) },
	qr/problem_began: $name is unreachable$/,
	'an outage is recorded');
my @problems =
  @{ decode_json((run_command([ 'pg_quorum', 'status', '--json', '-d', $leader->connstr('postgres') ]))[0])->{problems}
  };
my $findings = $cluster->on($leader, q{SELECT what FROM quorum.check() WHERE severity <> 'ok' AND hint <> ''});
is(join(', ', map { index($findings, $_) >= 0 ? 'found' : $_ } @problems),
	'found, found', 'quorum.check() has the problems of status');

# The events of a flapping member fill the file, which is shortened at the next event after a start.
my $changes = q{SELECT count(*) FROM quorum.history WHERE event = 'following'};
my $history = $lagging->data_dir . '/pg_quorum/history';
my $followed = () = slurp_file($history) =~ /\tfollowing\t/g;
append_to_file($history, "2026-01-01T00:00:00.000000Z\t$_\t1\tn9\t-\t-\n" x 800) for qw(problem_began left_out);
$cluster->start($lagging);
like_eventually(
	sub { $cluster->on($leader, $events) },
	qr/is unreachable, .*problem_ended: $name /,
	'... and so is its end');
is_eventually(sub { $cluster->on($lagging, $changes) > $followed }, 1, 'a flapping member displaces no leader change');
cmp_ok($cluster->on($lagging, 'SELECT count(*) FROM quorum.history'), '<', 1100, '... when the history is shortened');
both_report('the standby is back', 'healthy', $cluster->nodes);

# ---- a drill ----

# The others must not rely on what the killed member reported while it was a standby.
($leader) = $cluster->followers;
$cluster->let_lead($leader);
both_report('after a switchover', 'healthy', $cluster->nodes);
my @others = $cluster->followers;
my $term = $cluster->ask($leader, 'SELECT term FROM quorum.status');
my @watchers = map { $cluster->session($_) } @others;
my $watch = <<"SQL";
DO \$\$ BEGIN
	WHILE (SELECT term = $term FROM quorum.status) LOOP PERFORM pg_sleep(0.01); END LOOP;
	WHILE (SELECT bool_and(reachable) FROM quorum.members) OR quorum.health() = 'down' LOOP
		ASSERT quorum.health() <> 'healthy';
		PERFORM pg_sleep(0.01);
	END LOOP;
END \$\$
SQL
for my $watcher (@watchers)
{
	$watcher->ask('SELECT 1');
	$watcher->send($watch);
}
$cluster->on($leader, q{SELECT quorum.drill('kill')});
is($_->finished(60) ? $_->error : 'no answer', '', 'directly after a drill, the cluster is not healthy') for @watchers;
@watchers = ();
both_report('a member is down', 'degraded', @others);
$cluster->kill_all($leader);
$cluster->start($leader);
both_report('the former leader is back', 'healthy', $cluster->nodes);

# ---- a member that reaches no other one ----

for my $role (qw(standby leader))
{
	my ($alone) = $role eq 'leader' ? $cluster->leader : $cluster->followers;
	@others = grep { $_ != $alone } $cluster->nodes;
	$cluster->freeze($_) for @others;
	both_report("a $role is cut off", 'down', $alone);
	$cluster->thaw($_) for @others;
	both_report("the $role is connected again", 'healthy', $cluster->nodes);
}

done_testing();
