# Test that quorum.health() agrees with the metric pg_quorum_cluster_health in each state, and that no member reports
# a healthy cluster between a drill and the return of the former leader.

use QuorumTest;
use QuorumHttp;

my $cluster = QuorumCluster->new('health', nodes => 3, conf => 'quorum.allow_drills = on');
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
