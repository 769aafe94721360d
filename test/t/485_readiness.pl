# Test that a cluster reported as healthy can really fail over.  Each trial changes one thing that a failover or a
# rejoin needs, runs "check" and "status", kills the leader and starts it again.  An unreported failure and a false
# alarm both fail the test.
#
# CHANGES=all runs every change of test/perl/QuorumChanges.pm, and SEED selects the affected members and the kind of
# cluster for each.  CHANGES="name:place:kind ..." repeats trials, and CLUSTERS=6 runs six clusters at once.  See
# docs/internals/long-tests.md.
#
# Conversely, a valid configuration must be reported as healthy.  CONFIGURATIONS lists names from
# test/perl/QuorumConfigurations.pm; "all" tries every one, and also traces the members' periodic self-tests.  By
# default, SEED selects up to ten for one cluster.

use QuorumTest;
use QuorumChanges ();
use QuorumConfigurations ();
use Digest::MD5 qw(md5);
use List::Util qw(max min);
use PostgreSQL::Test::Cluster ();

my $FIXED_TRIALS =
	'pg_rewind-broken:leader:new state-removed:leader:converted time-zone-files-removed:leader:new '
  . 'public-privileges-revoked:catalog:converted quorum-port-rejected:standby:new fsync-off:standby:new '
  . 'walreceiver-library-removed:leader:converted role-resource-limits:catalog:new standby-signal-removed:all:converted '
  . 'read-only-by-default:standby:converted';
my @KINDS = qw(new converted);
my $CONFIGURATIONS_PER_CLUSTER = 10;

my $seed = $ENV{SEED} // 1;
my $wanted = $ENV{CHANGES} // (defined $ENV{CONFIGURATIONS} ? '' : $FIXED_TRIALS);
my $configurations = $ENV{CONFIGURATIONS} // (defined $ENV{CHANGES} ? '' : 'drawn');
my $clusters_of_a_kind = max(1, int(($ENV{CLUSTERS} // 2) / @KINDS));

sub drawn_item { my ($purpose, @items) = @_; return $items[ unpack('N', md5("$seed $purpose")) % @items ] }

# Run each cluster in its own network namespace, if the kernel allows that.  Its processes get only CAP_NET_ADMIN, so
# that they can change the firewall but are still subject to file permissions.
local $ENV{PATH} = "$ENV{PATH}:/usr/sbin:/sbin";
my @own_network = (
	qw(unshare --map-current-user --net --keep-caps setpriv),
	map({ "--$_-caps=-all,+net_admin" } qw(inh ambient)),
	qw(env QUORUM_OWN_NETWORK=1));
@own_network = ()
  if !eval { IPC::Run::run([ @own_network, qw(sh -c), 'ip link set lo up && nft list ruleset' ], '>&', \my $ignored) };

my %trials;    # kind of cluster => [ "name:place" ]
for my $trial ($wanted eq 'all' ? map { $_->{name} } QuorumChanges::all() : split ' ', $wanted)
{
	my ($name, $place, $kind) = split /:/, $trial;
	my $change = QuorumChanges::find($name);

	SKIP:
	{
		skip 'changes to a firewall need user namespaces and nft', 1 if $change->{firewall} && !@own_network;
		push @{ $trials{ $kind // drawn_item("$name kind", @KINDS) } },
		  "$name:" . ($place // drawn_item("$name place", @{ $change->{places} }));
	}
}

my @groups = QuorumConfigurations::groups(
	$CONFIGURATIONS_PER_CLUSTER,
	$configurations =~ /^(all|drawn)$/
	? sort { md5("$seed $a->{name}") cmp md5("$seed $b->{name}") } QuorumConfigurations::all()
	: map { QuorumConfigurations::find($_) } split ' ',
	$configurations);
splice @groups, 1 if $configurations eq 'drawn';
push @{ $trials{ $KINDS[ ($seed + $_) % @KINDS ] } }, join('+', @{ $groups[$_] }) . ':configured' for 0 .. $#groups;
push @{ $trials{new} }, 'idle:traced' if $configurations eq 'all';

delete @ENV{ grep { /^PG(DATA|HOST|PORT|USER|DATABASE|PASS|SERVICE|APPNAME|_QUORUM)/ } keys %ENV };
my @clusters;
for my $kind (sort keys %trials)
{
	my @all = @{ $trials{$kind} };
	my $count = min($clusters_of_a_kind, scalar @all);

	for my $number (0 .. $count - 1)
	{
		my $directory = PostgreSQL::Test::Utils::tempdir_short();
		my @own = @all[ grep { $_ % $count == $number } 0 .. $#all ];
		my $ports = join ',', map { PostgreSQL::Test::Cluster::get_free_port() } 1 .. 9;
		my $process = IPC::Run::start(
			[ @own_network, $^X, '-MQuorumTrial', '-e', 'QuorumTrial::main(@ARGV)', $directory, $kind, $ports, @own ],
			'<', '/dev/null', '>&', "$directory/results");

		push @clusters, { process => $process, results => "$directory/results", trials => [ map { "$_:$kind" } @own ] };
	}
}

my %outcomes;
for my $cluster (@clusters)
{
	$cluster->{process}->finish;
	my $results = slurp_file($cluster->{results});

	for my $trial (@{ $cluster->{trials} })
	{
		my ($outcome) = $results =~ /^ok \Q$trial\E (.*)/m;

		ok(defined $outcome, "check and status predict the failover: $trial")
		  or diag($results =~ /^not ok \Q$trial\E\n((?:\t.*\n)*)/m ? $1 : $results);
		note($outcome) if defined $outcome;
		$outcomes{
			  $trial =~ /:(configured|traced):/ ? $1
			: $outcome =~ /^no effect/ ? 'harmless'
			: $outcome =~ /as reported/ ? 'reported'
			: 'not predicted'
		  }++
		  if defined $outcome;
	}
}
note('figure: ' . join ', ', map { "$outcomes{$_} $_" } sort keys %outcomes);

done_testing();
