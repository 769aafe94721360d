# Test that a standby logs in to the next leader before that member is elected (P12).  It must send no command before
# the election, and must not wait for a login to the wrong member.  Manual failover delays the election.

use QuorumTest;
use List::Util qw(first);

my $cluster = QuorumCluster->new(
	'early',
	nodes => 4,
	conf => "log_connections = on\nlog_replication_commands = on\nquorum.automatic_failover = off\n");
my ($standby, @others) = $cluster->followers;
my $name = 'quorum_' . $cluster->on($standby, 'SELECT node_id FROM quorum.status');
my %offset;

sub mark_logs
{
	%offset = map { $_ => $cluster->log_size($_) } $cluster->nodes;
	return;
}
sub new_log { my ($node) = @_; return $cluster->log_since($node, $offset{$node}) }
sub restart_walreceiver { return kill 'TERM', ($cluster->process($standby, qr/: walreceiver/))[0] }

# Wait until the standby has logged in to another standby, and return that one.
sub await_login
{
	return $cluster->wait_until(
		'the standby logs in',
		sub {
			first { new_log($_) =~ /replication connection authorized: .*name=$name\b/ } @others;
		});
}

$cluster->wait_for_replay($_) for $standby, @others;
my %spares = map { $_ => join ' ', $cluster->await_spare_logins($_, 2) } $standby, @others;
is( $cluster->on(
		$standby, q{SELECT count(*) FROM pg_stat_replication UNION ALL
		SELECT count(*) FROM quorum.replication WHERE direction = 'to'}),
	"0\n0",
	'spare logins do not appear as standbys');
$cluster->wait_for_health;

mark_logs();
$cluster->kill_all($cluster->leader);
my $expected = await_login();
is_eventually(sub { join ' ', $cluster->spare_logins($expected) },
	$spares{$expected}, 'an unused fresh login is closed');
unlike(
	new_log($expected),
	qr/replication command: (?:TIMELINE_HISTORY|START_REPLICATION)/,
	'no WAL is requested before an election');

# Pre-votes may have changed the guess.  A new walreceiver shows the current one.
mark_logs();
restart_walreceiver();
$expected = await_login();

my $winner = first { $_ != $expected } @others;
my $operator = $cluster->session($winner);
$expected->append_conf('postgresql.conf', 'pre_auth_delay = 60');
$cluster->reload($expected);
$cluster->wait_for_log($expected, qr/"pre_auth_delay" changed/, $offset{$expected});
my %known = map { $_ => 1 } $cluster->processes($expected);
restart_walreceiver();
$cluster->wait_until(
	'the login hangs',
	sub {
		grep { !$known{$_} } $cluster->processes($expected);
	});
mark_logs();
$operator->send('SELECT quorum.failover()');
ok($cluster->wait_for_log($standby, qr/quorum: following $winner->{quorum_name} /, $offset{$standby}),
	'the standby follows the winner, although its login to another member hangs');

my $prepared = first { $_ != $winner } @others;
my $prepared_name =
  'quorum_' . $cluster->on($winner, "SELECT node_id FROM quorum.members WHERE name = '$prepared->{quorum_name}'");
$cluster->wait_for_log($winner, qr/$prepared_name LOG: .* command: START_REPLICATION/, $offset{$winner});
unlike(
	new_log($winner),
	qr/$prepared_name LOG: .* command: (?:IDENTIFY_SYSTEM|TIMELINE_HISTORY)/,
	'a standby with a spare login starts its stream with the first command');

done_testing();
