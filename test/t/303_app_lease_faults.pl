# Let many clients compete for 10 application locks while leaders are killed, frozen and isolated.  A lock must never
# have two holders, and its tokens must increase.
#
# QUORUM_LEASE_MINUTES=30 runs 100 clients for 30 minutes (make leases MINUTES=30).  The default run has 30 clients,
# because 100 simultaneous reconnections overload two cores that are shared with other tests.

use QuorumTest;
use FindBin;
use List::Util qw(max);
use Time::HiRes qw(time);

my $minutes = $ENV{QUORUM_LEASE_MINUTES} // 0;
my ($workers, $names, $ttl) = ($minutes ? 100 : 30, 10, 1000);

my $cluster = QuorumCluster->new('workers', nodes => 3, conf => 'max_connections = 150');
my $leader = $cluster->leader;
my $dir = PostgreSQL::Test::Utils::tempdir();
my $connection = sprintf q{host=%s port=%s dbname=postgres user=%s target_session_attrs=read-write connect_timeout=10},
  join(',', map { '127.0.0.1' } $cluster->nodes), join(',', map { $_->port } $cluster->nodes), scalar getpwuid($<);

$leader->safe_psql(
	'postgres', qq{
	CREATE TABLE fenced (name text PRIMARY KEY, token int8, writes int8, late bool);
	INSERT INTO fenced SELECT 'name' || i, 0, 0, false FROM generate_series(0, $names - 1) i});
system_or_bail('sh', '-c',
	"cc -D_GNU_SOURCE -O2 -I\$(pg_config --includedir) -o $dir/workers $FindBin::RealBin/../fault/app_lease/workers.c -L\$(pg_config --libdir) -lpq -lpthread"
);
my $run = IPC::Run::start([ "$dir/workers", $connection, $workers, $names, $ttl ], '<', \'', '>', "$dir/held");
my $end = time() + 60 * $minutes;

# ---- faults -----------------------------------------------------------------------------------

# Isolate a node from the other members, but not from clients, by suspending its quorum worker and walsenders.
sub cut_off
{
	my ($node) = @_;
	my @streams = split /\n/, $cluster->ask($node, 'SELECT pid FROM pg_stat_replication') // '';
	$cluster->freeze($node,
		$cluster->ask($node, 'SELECT worker_pid FROM quorum.status') // die($cluster->{last_error}), @streams);
}

my %faults = (
	killed => [ sub { $cluster->kill_postmaster($_[0]) }, sub { $cluster->start_without_waiting($_[0]) } ],
	frozen => [ sub { $cluster->freeze($_[0]) }, sub { $cluster->thaw($_[0]) } ],
	'cut off' => [ \&cut_off, sub { $cluster->thaw($_[0]) } ]);
my @order = ('frozen', 'killed', 'cut off');
my %done;
my $longest = 0;
for (my $i = 0; $i < 3 || time() < $end; $i++)
{
	my $fault = $order[ $i % 3 ];
	my $begin = time();
	my $old = $leader;

	$faults{$fault}[0]->($old);
	$leader = $cluster->wait_for_leader(not => $old);
	$longest = max($longest, time() - $begin);
	my $now = $cluster->ask($leader, 'SELECT now()') // die $cluster->{last_error};

	# End the fault immediately, because libpq still considers a primary with a suspended quorum worker writable.
	$faults{$fault}[1]->($old);
	$cluster->wait_until(
		'another holder of every name',
		sub {
			return ($cluster->ask($leader, "SELECT count(*) FROM quorum.lease_tokens WHERE since > '$now'") // 0) ==
			  $names;
		});
	$cluster->wait_for_followers if $i < 2 || $minutes;
	$done{$fault}++;
}
$run->signal('TERM');
$run->finish;
note(join ', ', map { "$done{$_} $_" } sort keys %done);

# ---- check the lock intervals that the clients recorded ------------------------------------------

my %held;
push @{ $held{ $_->[0] } }, $_ for map { [split] } split /\n/, slurp_file("$dir/held");
my ($count, $twice, $not_larger, $free) = (0, 0, 0, 0);
for my $leases (values %held)
{
	# Sort by the time of acquisition.
	my ($before, @later) = sort { $a->[2] <=> $b->[2] } @$leases;

	$count += @$leases;
	for my $lease (@later)
	{
		$twice++ if $lease->[2] < $before->[3];
		$not_larger++ if $lease->[1] <= $before->[1];
		$free = max($free, ($lease->[2] - $before->[3]) / 1e6);
		$before = $lease;
	}
}
is(keys %held, $names, "every name was held, $count leases in all");
is($twice, 0, 'never two held one name');
is($not_larger, 0, 'tokens only grow');
note(sprintf 'figure: a name was free for %.1f s at most; the longest failover took %.1f s; %d leases',
	$free, $longest, $count);
cmp_ok($free, '<', $longest + 2 * $ttl / 1000 + 2, 'no name is free for longer than its ttl and one failover');
is($cluster->ask($cluster->leader, 'SELECT count(*) FROM fenced WHERE late'), 0, 'nobody wrote after its successor');
cmp_ok($cluster->ask($cluster->leader, 'SELECT sum(writes) FROM fenced'), '>', 0, '... and some wrote');

done_testing();
