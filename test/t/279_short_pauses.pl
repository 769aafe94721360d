# With default settings, a pause of up to 1 s causes no election and aborts no transaction, on any
# way of connecting that `pg_quorum uri` prints.  Nor does a server that runs out of connections.
#
# PAUSES is the number of pauses, and SEED draws them.  LEASE and LONGEST set the lease and the longest
# pause in milliseconds.  The test runs in a network namespace of its own, in which nftables drops packets.

use QuorumTest;

# This must happen before PostgreSQL's test modules redirect the output.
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

use List::Util qw(max shuffle);
use QuorumHttp;
use QuorumRecipes;
use QuorumStrict admit => ['host postgres app,proxied 127.0.0.1/32 trust'];
use Time::HiRes qw(sleep time);

my $seed = $ENV{SEED} || 1;
my $count = $ENV{PAUSES} || 4;
my $longest_ms = $ENV{LONGEST} || 1000;

system_or_bail(qw(ip link set lo up));
system_or_bail(
	'nft',
	join '; ',
	'add table inet test',
	'add chain inet test in { type filter hook input priority 0; }',
	'add set inet test lost { type inet_service; flags timeout; }',
	map { "add rule inet test in tcp $_ \@lost drop" } qw(sport dport));

my $cluster = QuorumCluster->new('pauses', nodes => 3, lease => $ENV{LEASE} || 'auto', conf => 'max_connections = 40');
my $leader = $cluster->leader;
my @standbys = $cluster->followers;
$leader->safe_psql('postgres', <<'END');
CREATE ROLE app LOGIN;
CREATE ROLE proxied LOGIN;
ALTER ROLE proxied SET quorum.connect_to = 'leader';
CREATE TABLE written (n int);
GRANT ALL ON written TO PUBLIC;
END
$cluster->wait_for_replay($_) for @standbys;

# ---- clients --------------------------------------------------------------------------------

http_open($cluster, $_) for $cluster->nodes;
my $config = PostgreSQL::Test::Utils::tempdir() . '/haproxy.cfg';
append_to_file(
	$config, join "\n", 'global', '    maxconn 100',
	'defaults',
	'    option log-health-checks',
	map({ QuorumRecipes::uri($leader, '--format=haproxy', @$_) } [], ['--read-only']), '');
my $haproxy = IPC::Run::start([ 'haproxy', '-db', '-f', $config ], '<', \undef, '&>', "$config.log");
END { my $status = $?; $haproxy->kill_kill(grace => 1) if $haproxy; $? = $status }

sub printed { my (@options) = @_; return QuorumRecipes::uri($leader, '--format=libpq', '--user=app', @options) }

my %string = (
	'a host list' => printed(),
	'HAProxy' => printed('--address=127.0.0.1:5000'),
	'HAProxy for reads' => printed('--address=127.0.0.1:5001', '--read-only'),
	'the proxy' => printed('--address=127.0.0.1:' . $standbys[0]->port, '--user=proxied'));

# Each way has a session that commits during a pause, and one that is idle in a transaction.  They never reconnect.
my (%busy, %idle);
$cluster->wait_until('HAProxy excludes the leader from reads',
	sub { slurp_file("$config.log") =~ m{readers/$leader->{quorum_name} is DOWN} });
for my $way (sort keys %string)
{
	$cluster->wait_until("a session through $way",
		sub { run_log([ 'psql', '-Xq', '-d', $string{$way}, '-c', 'SELECT 1' ]) });
	$_->{$way} = QuorumSession->new($leader, $string{$way}) for \%busy, \%idle;
}

sub begin_transactions
{
	for my $way (sort keys %string)
	{
		my $sql = $way =~ /reads/ ? 'SELECT count(*) FROM written' : 'INSERT INTO written VALUES (1)';

		$_->ask("BEGIN; $sql", 60) // die "$way: ", $_->error, "\n" for $busy{$way}, $idle{$way};
	}
	return;
}

sub send_commits { my ($sessions) = @_; $_->send('COMMIT') for values %$sessions; return }

# Wait for the commits of these sessions, and return a line for each that has failed.
sub failed_commits
{
	my ($sessions) = @_;
	return map { "$_: " . $sessions->{$_}->error }
	  grep { !$sessions->{$_}->finished(60) || $sessions->{$_}->error } sort keys %$sessions;
}

# ---- pauses ---------------------------------------------------------------------------------

# The kernel ends the loss, so a busy machine does not lengthen it.
sub lose_packets
{
	my ($ms, @nodes) = @_;
	my @ports = map { ($_->port, $_->{quorum_port}, $_->{http_port}) } @nodes;

	system_or_bail('nft',
			'flush set inet test lost; add element inet test lost { '
		  . join(', ', map { "$_ timeout ${ms}ms" } @ports)
		  . ' }');
	send_commits(\%busy);
	sleep $ms / 1000;
	return;
}

sub freeze
{
	my ($ms, @nodes) = @_;
	my @pids =
	  map { ($cluster->processes($_), QuorumProcesses::children(($cluster->process($_, qr/pg_quorum http/))[0])) }
	  @nodes;
	my $until = time() + $ms / 1000;

	kill 'STOP', @pids;
	send_commits(\%busy);
	sleep max(0, $until - time());
	kill 'CONT', @pids;
	return;
}

sub terms
{
	return join ' ', map { $cluster->ask($_, 'SELECT term FROM quorum.status') // 'none' } $cluster->nodes;
}

# Every four pauses include each kind.  The first four have the full length, as do half of the others.
my @pauses;
srand $seed;
while (@pauses < $count)
{
	my $is_first = !@pauses;

	push @pauses,
	  map { [ $is_first || rand() < 0.5 ? $longest_ms : int($longest_ms * (0.1 + rand 0.9)), @$_ ] } shuffle(
		[ 'packet loss', \&lose_packets, $is_first || rand() < 0.5 ? $cluster->nodes : $leader ],
		[ 'a frozen leader', \&freeze, $leader ],
		[ 'a frozen standby', \&freeze, $standbys[ rand @standbys ] ],
		[ 'all members frozen', \&freeze, $cluster->nodes ]);
}

my $terms = terms();
for my $number (1 .. $count)
{
	my ($ms, $kind, $pause, @nodes) = @{ $pauses[ $number - 1 ] };

	begin_transactions();
	$pause->($ms, @nodes);
	my @failures = failed_commits(\%busy);

	# TCP's backoff can prolong a pause to twice its length.
	push @failures, 'the terms are ' . terms()
	  if $cluster->seen_within($longest_ms / 1000, sub { sleep 0.3; terms() ne $terms });
	send_commits(\%idle);
	push @failures, failed_commits(\%idle);
	is(join("\n", @failures), '', "no election and no abort: $kind for $ms ms (pause $number of seed $seed)")
	  or die join("\n", slurp_file("$config.log") =~ /(Server .* is DOWN.*)/g), "\n";
}

# ---- no free connection ---------------------------------------------------------------------

my ($fall) = slurp_file($config) =~ /.* fall (\d+)/s;
begin_transactions();
$leader->safe_psql('postgres', 'ALTER ROLE app CONNECTION LIMIT 0');
my $rejected = 0;
$cluster->wait_until(
	'many sessions are rejected',
	sub {
		$rejected++ if !run_log([ 'psql', '-Xq', '-d', $string{HAProxy}, '-c', 'SELECT 1' ]);
		return $rejected > $fall;
	});
send_commits($_) for \%busy, \%idle;
is(join("\n", map { failed_commits($_) } \%busy, \%idle),
	'', 'HAProxy retains the sessions of a leader without a free connection');

is( $cluster->ask($leader, 'SELECT count(*) FROM written'),
	2 * ($count + 1) * grep({ !/reads/ } keys %string),
	'every transaction has written its row');
done_testing();
