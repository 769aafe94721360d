# Test the connection settings that `pg_quorum uri` prints.  Applications must recover quickly when the leader's
# host disappears, and healthy sessions must survive packet loss and long lock waits.  `make lost-host` measures
# the downtime.
#
# The test runs in its own network namespace, in which nftables drops the packets.

use QuorumTest;

# Re-execute in a new network namespace, before PostgreSQL's test modules redirect the output.
BEGIN
{
	my @network = qw(unshare --user --map-current-user --keep-caps --net);

	$ENV{PATH} .= ':/usr/sbin:/sbin';
	if (!delete $ENV{QUORUM_OWN_NETWORK})
	{
		plan skip_all => 'haproxy is not installed: BACKUP_TOOLS=1 test/install-deps.sh does it'
		  if system('command -v haproxy >/dev/null') != 0;
		plan skip_all => 'no nftables for an ordinary user'
		  if system("@network nft add table inet probe 2>/dev/null") != 0;
		$ENV{QUORUM_OWN_NETWORK} = 1;
		exec(@network, $^X, $0) or die "unshare: $!\n";
	}
}

use IO::Select;
use IO::Socket::INET;
use List::Util qw(max);
use QuorumHttp;
use QuorumRecipes;
use QuorumStrict admit => ['host postgres app all trust'];
use Time::HiRes qw(time);

my $lock_wait_s = 30;

system_or_bail(qw(ip link set lo up));
system_or_bail('nft', 'add table inet test; add chain inet test in { type filter hook input priority 0; }');

# Replace the rules that select the TCP packets to be dropped.
sub drop_packets
{
	return system_or_bail('nft', join '; ', 'flush chain inet test in', map { "add rule inet test in tcp $_ drop" } @_);
}

my $cluster =
  QuorumCluster->new('lost_host', nodes => 3, lease => $ENV{TIMING} ? 1000 : 2000, conf => 'max_connections = 40');
my $leader = $cluster->leader;
my ($standby) = $cluster->followers;
$leader->safe_psql('postgres', <<'END');
CREATE ROLE app LOGIN;
ALTER ROLE app SET quorum.connect_to = 'leader';
CREATE TABLE driven (driver text, id int, PRIMARY KEY (driver, id));
GRANT ALL ON driven TO app;
CREATE FUNCTION wait() RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN false; END';
END
$cluster->wait_for_replay($_) for $cluster->followers;
QuorumRecipes::build($leader, 'libpq');

http_open($cluster, $_) for $cluster->nodes;
my $config = PostgreSQL::Test::Utils::tempdir() . '/haproxy.cfg';
append_to_file($config, join "\n", 'global', '    maxconn 100', QuorumRecipes::uri($leader, '--format=haproxy'), '');
my $haproxy = IPC::Run::start([ 'haproxy', '-db', '-f', $config ], '<', \undef, '&>', "$config.log");
END { my $status = $?; $haproxy->kill_kill(grace => 1) if $haproxy; $? = $status }

sub printed { return QuorumRecipes::uri($leader, '--format=libpq', '--user=app', @_) }

my %string = (
	'a host list' => printed(),
	'HAProxy' => printed('--address=127.0.0.1:5000'),
	'the proxy' => printed('--address=127.0.0.1:' . $standby->port));
for my $way (sort keys %string)
{
	$cluster->wait_until("a session through $way",
		sub { run_log([ 'psql', '-Xq', '-d', $string{$way}, '-c', 'SELECT 1' ]) });
}

# ---- no false alarms ------------------------------------------------------------------------

sub start_psql
{
	my ($string, $sql) = @_;
	my $psql = { out => '' };

	$psql->{run} = IPC::Run::start([ 'psql', '-XAt', '-d', $string, '-c', $sql ], '<', \undef, '&>', \$psql->{out});
	return $psql;
}

sub output_of { my ($psql) = @_; $psql->{run}->finish; return $psql->{out} }

# This COPY sends 25 MB, enough to fill all socket buffers between the client and the server.
my $copy = q{\copy driven (driver) FROM PROGRAM 'perl -le "print 1 x 10000 for 1 .. 2500"' WHERE wait()};
my %copy_string = (%string, 'a host list without tcp_user_timeout' => "$string{'a host list'} tcp_user_timeout=0");
my $holder = $cluster->session($leader);
$holder->ask('SELECT pg_advisory_lock(1)') // die $holder->error;
my %queries = map { $_ => start_psql($string{$_}, 'SELECT wait()') } keys %string;
my $release_at = time() + $lock_wait_s;
my %copies = map { $_ => start_psql($copy_string{$_}, $copy) } keys %copy_string;
$cluster->wait_until(
	'all statements wait',
	sub {
		($cluster->ask($leader, 'SELECT count(*) FROM pg_locks WHERE NOT granted') // 0) == keys(%queries) +
		  keys(%copies);
	});

# Drop 5 % of the packets in bursts, which is repeatable and harsher than random loss: the first 3 of every 60
# connection attempts to each of the leader's ports, and of every 60 packets from each client.
my $port = $leader->port;
my @client_ports = `ss -Htn state established dport = :$port` =~ /:(\d+) +\S+:$port\b/g;
cmp_ok(scalar @client_ports, '>=', keys(%queries) + keys(%copies), 'all connections to the leader will lose packets');
drop_packets(map { "$_ numgen inc mod 60 < 3" } map({ "dport $_ tcp flags syn" } $port, $leader->{http_port}),
	map { "sport $_ tcp dport $port" } @client_ports);
is($cluster->seen_within($release_at - time(), sub { sleep 1; $cluster->leader != $leader }),
	undef, 'packet loss causes no failover');
drop_packets();
$holder->ask('SELECT pg_advisory_unlock(1)') // die $holder->error;

is(output_of($queries{$_}), "f\n", "a long query survives packet loss: $_") for sort keys %queries;
like(
	output_of(delete $copies{'a host list'}),
	qr/timed out|connection (?:to server was lost|not open)|server closed/,
	'with a host list, tcp_user_timeout ends a COPY that waits, as the manual says');
is(output_of($copies{$_}), "COPY 0\n", "a COPY survives a long wait for a lock: $_") for sort keys %copies;

# ---- the leader's host is lost --------------------------------------------------------------

my $open = QuorumRecipes->start('libpq', $leader, name => 'open', database => $string{'a host list'});
$cluster->wait_until('the application writes', sub { $open->count > 1 });
drop_packets(map { ("dport $_", "sport $_") } $port, $leader->{http_port});
my $cut_at = time();
my $new = QuorumRecipes->start('libpq', $leader, name => 'new', database => $string{HAProxy});
my $assigned = IO::Socket::INET->new('127.0.0.1:5000') // die "HAProxy: $!\n";
$cluster->freeze($leader);

IO::Select->new($assigned)->can_read(60);
cmp_ok(time() - $cut_at, '<', 2.9, 'HAProxy soon closes a connection that it has assigned to the lost host');
my $rows_before = $open->count;
$cluster->wait_until('a write through HAProxy', sub { $new->count > 0 });
cmp_ok(time() - $cut_at, '<', 2.5, 'a new connection through HAProxy writes within 2.5 s') if $ENV{TIMING};
my $next = $cluster->wait_for_leader(not => $leader);
my $elected_after = time() - $cut_at;
$cluster->wait_until('a write with the host list', sub { $open->count > $rows_before });
cmp_ok(
	time() - $cut_at,
	'<',
	$ENV{TIMING} ? 9 : max(12, $elected_after + 5),
	'an application with a host list soon leaves the lost host');

for my $run ($open, $new)
{
	my $count = $run->count;

	is( $cluster->ask(
			$next, sprintf q{SELECT count(*) FROM driven WHERE driver = '%s' AND id <= %d},
			$run->name, $count),
		$count,
		'no acknowledged row is lost: ' . $run->name . ' connection');
	$run->{run}->kill_kill;
}
$cluster->thaw($leader);
done_testing();
