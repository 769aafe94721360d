# Test that new sessions on an elected leader wait until its promotion is complete.
#
# The test prolongs the promotion by suspending the startup processes.  An application's session must wait and
# then write successfully.  Monitoring roles, replication roles, superusers and sessions on the other standby
# must not wait.  A waiting session must end if its client disconnects or the server stops.

use QuorumTest;

my $cluster = QuorumCluster->new('waiting', nodes => 3, lease => 4000);
my $leader = $cluster->leader;

$leader->safe_psql(
	'postgres', q{
	CREATE TABLE t (id int PRIMARY KEY);
	CREATE ROLE app LOGIN;
	GRANT INSERT, SELECT ON t TO app;
	CREATE ROLE watcher LOGIN IN ROLE pg_monitor;
	CREATE ROLE balancer LOGIN;
	GRANT SELECT ON quorum.status TO balancer;
	CREATE ROLE copier LOGIN REPLICATION});
$cluster->wait_for_followers;

# Run $sql as $role in a background psql.
sub client
{
	my ($node, $role, $sql) = @_;
	my $client = { out => '', err => '' };

	$client->{run} = IPC::Run::start(
		[ $node->installed_command('psql'), '-XAtq', '-d', $node->connstr('postgres') . " user=$role", '-c', $sql ],
		'<', \undef, '>', \$client->{out}, '2>', \$client->{err}, IPC::Run::timeout(60));
	return $client;
}

sub ended
{
	my ($client) = @_;
	$client->{run}->finish;
	return $client->{out} . $client->{err};
}

sub waiting
{
	my ($node, $count) = @_;
	return $cluster->wait_until(
		"$count sessions wait",
		sub {
			my $found = $cluster->ask($node,
				q{SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND wait_event = 'Extension'});
			return defined $found && $found == $count;
		},
		20);
}

# Kill the leader while the standbys' startup processes are suspended, so that the promotion hangs.  Returns the
# elected node, the other standby, and the suspended PIDs.
sub half_a_failover
{
	my ($old) = @_;
	my @others = grep { $_ != $old } $cluster->nodes;

	# Let the standbys catch up first, so that they accept queries and their startup processes are idle.
	$cluster->wait_for_replay($_) for @others;
	my @startups = map { ($cluster->process($_, qr/: startup /))[0] } @others;

	QuorumProcesses::suspend(@startups);
	$cluster->kill_all($old);
	my $new = $cluster->wait_until(
		'a node is elected',
		sub {
			return (grep { ($cluster->ask($_, 'SELECT role FROM quorum.status') // '') eq 'leader' } @others)[0];
		});
	return ($new, (grep { $_ != $new } @others)[0], @startups);
}

my ($new, $other, @startups) = half_a_failover($leader);
is(ended(client($new, $_, 'SELECT pg_is_in_recovery()')), "t\n", "$_ does not wait") for qw(watcher balancer copier);
is(ended(client($other, 'app', 'SELECT count(*) FROM t')), "0\n", 'nobody waits on the other follower');

my @clients = map { client($new, 'app', "INSERT INTO t VALUES ($_) RETURNING id") } 1 .. 3;
ok(waiting($new, 3), 'sessions wait on the node that takes over');
$clients[2]{run}->kill_kill;
ok(waiting($new, 2), 'one whose client has left does not');
kill 'CONT', @startups;
is(ended($clients[$_]), $_ + 1 . "\n", 'a session that waited writes') for 0, 1;

# Waiting clients must get a message if the server stops, as it does after a failed promotion.
$cluster->start($leader);
$leader = $cluster->wait_for_leader;
$cluster->wait_for_followers;
($new, $other, @startups) = half_a_failover($leader);
my $client = client($new, 'app', 'SELECT 1');
waiting($new, 1);
kill 'QUIT', $cluster->postmaster_pid($new);
kill 'CONT', @startups;
like(ended($client), qr/terminating connection/, 'a session that waits ends with its server');

done_testing();
