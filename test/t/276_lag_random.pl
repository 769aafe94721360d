# Test the reported replication lag under random faults.  It must never be lower than the true lag (rule Q10).
# While the cluster is healthy, it must also not be unknown or too high, and no alert may fire.
#
# The cluster has three voters, two learners at another site (one cascading), a delayed standby and a witness.
#
#   SEED=1         the seed of the faults and the load
#   MINUTES=10     how long to inject random faults; the default is two fixed pairs of faults
#   FIRST=20       begin with this episode of the seed

use QuorumSites;
use QuorumTest;
use FindBin;
use List::Util qw(first max shuffle);
use QuorumAlerts;
use QuorumHttp;
use QuorumLagReports;
use QuorumLagTruth;
use Time::HiRes qw(sleep time);

my $lease = 3;    # seconds
my $delay = 3;    # replay delay of the delayed standby, in seconds
my $round_seconds = 0.2;
my $quiet_seconds = 5;    # time allowed after a fault for the reports to become accurate
my $seed = $ENV{SEED} // 1;

# ---- the cluster ---------------------------------------------------------------------------

sub run_tool { my (@command) = @_; system(@command) == 0 or die "failed: @command\n"; return }

plan skip_all => 'nft is missing' if system('nft add table inet lag 2>/dev/null') != 0;
run_tool(qw(ip link set lo up));
run_tool('nft', 'add chain inet lag input { type filter hook input priority 0; }');

my $cluster = QuorumCluster->new('lag', lease => 1000 * $lease, conf => "wal_keep_size = 256MB\n");
$cluster->on_leader(q{SELECT quorum.set_member_site('n1', 'east')});
my @voters = $cluster->nodes;
my ($first_learner, $second_learner, $delayed) = map { add_learner($_) } 4 .. 6;
my $witness = $cluster->join_witness;
my $truth = QuorumLagTruth->new($cluster);
my @names = map { $_->{quorum_name} } $cluster->nodes;

sub add_learner
{
	my ($number) = @_;
	my $node = $cluster->copy_of_leader($number);

	$node->append_conf('postgresql.conf', "quorum.replay_delay = '${delay}s'") if $number == 6;
	push @{ $cluster->{nodes} }, $node;
	$node->start;
	$cluster->leader->safe_psql('postgres',
		"SELECT quorum.add_member('n$number', '127.0.0.1:$node->{quorum_port}', kind => 'learner')");
	$cluster->leader->safe_psql('postgres', "SELECT quorum.set_member_site('n$number', 'west')") if $number < 6;
	return $node;
}

$cluster->wait_until("$_->{quorum_name} has the table",
	sub { $cluster->on_leader('SELECT pg_logical_emit_message(true, $$$$, $$$$)'); $truth->observe($_) })
  for $cluster->nodes;
http_open($cluster, $_) for $cluster->nodes;
$witness->{http_port} = PostgreSQL::Test::Cluster::get_free_port();
append_to_file($witness->data_dir . '/witness.conf', "http_address = '127.0.0.1:$witness->{http_port}'\n");
$witness->reload;

# ---- comparing the reported lag with the true lag -------------------------------------------

my $leader;
my $term = 0;
my $term_changed_at = 0;
my $load = 0;    # size of each inserted row, in bytes
my $story = 'before any fault';
my (%wrong, %compared, $rounds, $largest_lag);

sub is_up { my ($node) = @_; return !$node->{frozen} && !$node->{stopped} }

sub find_leader
{
	$leader = first { is_up($_) && ($cluster->ask($_, 'SELECT quorum.is_leader()') // '') eq 't' } $leader // (),
	  @voters;
	my $now = $leader && $cluster->ask($leader, 'SELECT term FROM quorum.status');

	($term, $term_changed_at) = ($now, time()) if !$now || $now != ($term // 0);
	return $leader;
}

sub read_reports
{
	my ($node, @more) = @_;
	my $from = time();
	my @reports = (QuorumLagReports::from_metrics($node, @names), map { $_->($node) } @more);

	push @reports, QuorumLagReports::from_sql($cluster, $node) if $node != $witness;
	push @reports, QuorumLagReports::from_health_checks($node) if $node != $witness && $node != ($leader // 0);
	return map { +{ %$_, asked => $node, from => $from, to => time() } } @reports;
}

sub note_wrong
{
	my ($kind, $report, $text) = @_;
	push @{ $wrong{$kind} },
	  "$story: $report->{source} on $report->{asked}{quorum_name} about $report->{member}: $text";

	# Use the prefix "figure:", which test/run.pl prints even if server logs crowd out the other diagnostics.
	note("figure: $kind: $wrong{$kind}[-1]") if @{ $wrong{$kind} } <= 5;
	return;
}

# Check one report against the bounds of the true lag.  Allow for stale data: other members may know the
# leader's WAL position one lease duration late, and the HTTP process caches its data for 0.2 s.
sub compare
{
	my ($report, $sound) = @_;
	my $is_delayed = $report->{member} eq $delayed->{quorum_name};
	my $exact = $sound && $report->{asked} == $leader && !$is_delayed && $report->{source} ne 'status';
	my (%least, %most);

	@least{qw(bytes seconds)} = $truth->at_least($report->{member}, $report->{from}, $exact ? 0.25 : $lease);
	@most{qw(bytes seconds)} = $truth->at_most($report->{member}, $report->{from}, $report->{to}, $lease) if $sound;
	$largest_lag = max($largest_lag // 0, $least{seconds});
	$compared{ $report->{source} }++;
	for my $unit (grep { exists $report->{$_} } qw(bytes seconds))
	{
		my $value = $report->{$unit};

		note_wrong('low', $report, "$value $unit instead of $least{$unit} or more")
		  if defined $value && $value * ($report->{rounded} ? 1.1 : 1) < $least{$unit};
		next if !$sound || $report->{is_limit} || ($is_delayed && $unit eq 'bytes');
		if (!defined $value) { note_wrong('unknown', $report, "no $unit") }
		elsif ($value > $most{$unit} + ($is_delayed ? $delay : 0))
		{
			note_wrong('high', $report, "$value $unit instead of $most{$unit} or less");
		}
	}
	return;
}

# Write a row and check the reported lag.  Cheap sources are read on all members, expensive ones on one in turn.
sub round
{
	my ($sound, @more) = @_;
	my $began = time();
	my @asked = grep { is_up($_) } $cluster->nodes, $witness;
	my $chosen = $asked[ ++$rounds % @asked ];

	push @more, \&QuorumLagReports::from_status_command if $rounds % 11 == 0;
	@more = () if $chosen == $witness;
	find_leader();
	$truth->write_row($leader, $load);
	my @reports = map {
		read_reports($_,
			$_ == $chosen ? (\&QuorumLagReports::from_cluster_json, \&QuorumLagReports::from_status_page, @more) : ())
	} @asked;
	$truth->write_row($leader, 0);
	my %observed = map { $_->{quorum_name} => !is_up($_) || $truth->observe($_) } $cluster->nodes;

	# An overloaded machine can replace the leader without any fault.
	$sound &&= find_leader() && $began - $term_changed_at > $quiet_seconds;
	compare($_, $sound) for grep { $observed{ $_->{member} } } @reports;
	sleep(max(0, $began + $round_seconds - time()));
	return $sound;
}

sub rounds_for
{
	my ($seconds) = @_;
	my $until = time() + $seconds;

	round(0) while time() < $until;
	return;
}

sub all_stream
{
	return $leader
	  && !grep { $_ != $leader && ($cluster->ask($_, 'SELECT acked_term FROM quorum.get_upstream()') // '') ne $term }
	  $cluster->nodes;
}

# Record all firing alerts except @ignored.  After a fault, callers ignore the alerts based on quorum.check(),
# because its findings are cached for a minute.
sub check_alerts
{
	my (@ignored) = @_;
	my %pages = map { $_->{quorum_name} => (http_get($_, '/metrics'))[1] } $cluster->nodes, $witness;

	my @findings =
	  map { /^pg_quorum_check_findings(\{.*(?:warning|error).*\}) [1-9]/mg } grep { defined } values %pages;
	for my $alert (QuorumAlerts::names_of_alerts())
	{
		push @{ $wrong{alert} }, "$story: $alert @findings"
		  if !grep({ $_ eq $alert } @ignored) && fires($alert, \%pages);
	}
	return;
}

sub check_sound_cluster
{
	my (@ignored_alerts) = @_;
	my $sound_rounds = 0;

	$cluster->wait_until(
		"$story: sound rounds",
		sub {
			$cluster->wait_until("$story: all members stream", sub { round(0); all_stream() }, 180);
			rounds_for($quiet_seconds);
			$sound_rounds++ while $sound_rounds < 7 && round(1);
			return $sound_rounds == 7;
		},
		300);
	check_alerts(@ignored_alerts);
	return;
}

# ---- faults ----------------------------------------------------------------------------------

# Each function starts a fault on a member, and returns a function that ends it.

sub suspend_processes
{
	my (@pids) = @_;
	QuorumProcesses::suspend(@pids);
	return sub { kill 'CONT', @pids }
}

sub suspend_titled { my ($node, $title) = @_; return suspend_processes(($cluster->process($node, $title))[0] // ()) }

# Return the PID and the client port of the walsender that serves the member.
sub walsender_of
{
	my ($node) = @_;
	my $stream = $node->{quorum_name} =~ s/n/quorum_/r;

	return split /\|/, (
		first { $_ } map {
			$cluster->ask($_,
				"SELECT pid, client_port FROM pg_stat_replication WHERE application_name = '$stream' LIMIT 1")
		  }
		  grep { is_up($_) } $cluster->nodes) // '';
}

sub drop_packets
{
	my ($port, $condition) = @_;

	run_tool('nft', "add rule inet lag input tcp dport $port $condition drop") if $port;
	return sub { run_tool(qw(nft flush chain inet lag input)) };
}

sub stop_member
{
	my ($node, $stop) = @_;

	$cluster->wait_until('its postmaster', sub { $cluster->postmaster_pid($node) });
	$stop->();
	$node->{stopped} = 1;
	$truth->observe_stop($node);
	return sub { $cluster->start_without_waiting($node); $node->{stopped} = 0 };
}

my %faults = (
	'stalled receiver' => sub { suspend_titled($_[0], qr/walreceiver|pg_quorum late/) },
	'stalled sender' => sub { suspend_processes((walsender_of($_[0]))[0] // ()) },
	'stalled replay' => sub { suspend_titled($_[0], qr/startup/) },
	'stalled quorum worker' => sub { suspend_titled($_[0], QuorumProcesses::worker_title()) },
	'cut stream' => sub { drop_packets((walsender_of($_[0]))[1] // 0, '') },
	'slow stream' => sub { drop_packets((walsender_of($_[0]))[1] // 0, 'limit rate over 70 kbytes/second') },
	'cut heartbeats' => sub { drop_packets($_[0]{quorum_port}, '') },
	'paused replay' => sub {
		my ($node) = @_;
		$cluster->ask($node, 'SELECT pg_wal_replay_pause()');
		return sub { $cluster->ask($node, 'SELECT pg_wal_replay_resume()') };
	},
	'freeze' => sub {
		my ($node) = @_;
		$cluster->freeze($node);
		$truth->observe_stop($node);
		return sub { $cluster->thaw($node) }
	},
	'crash' => sub {
		my ($node) = @_;
		stop_member($node, sub { $cluster->kill_all($node) });
	},
	'switchover' => sub {
		$cluster->ask($leader, q{SELECT quorum.switchover(timeout => '3 s')}) if $leader && is_up($leader);
		return sub { }
	},);

# ---- the run ---------------------------------------------------------------------------------

# Generate all random choices in advance, because the test modules also call rand().
srand $seed;
my @loads = (0, 200, 20_000, 20_000, 300_000);
my @kinds = map { shuffle sort keys %faults } 1 .. 200;
my @episodes = map {
	my @members = (shuffle 0 .. 5)[ 0 .. (rand() < 0.7 ? 1 : 0) ];
	+{
		faults => [ map { [ shift @kinds, $_ ] } @members ],
		seconds => rand() < 0.15 ? 20 : 6 + rand 3,
		loads => [ map { $loads[ rand @loads ] } 1 .. 3 ]
	}
} 1 .. 1000;
@episodes =
  map { +{ faults => $_, seconds => 6, loads => [ 20_000, 20_000, 0 ] } }
  [ [ 'stalled receiver', 2 ], [ 'paused replay', 5 ] ], [ [ 'crash', 0 ], [ 'cut stream', 3 ] ]
  if !$ENV{MINUTES};

$cluster->wait_until(
	'n1 leads',
	sub {
		$cluster->leader == $voters[0] || do { $cluster->on_leader(q{SELECT quorum.switchover('n1')}); 0 }
	});
$cluster->wait_until('one learner cascades',
	sub { $cluster->on_leader(q{SELECT count(*) FROM quorum.members WHERE upstream IN ('n4', 'n5')}) eq '1' });
$cluster->wait_until('all members stream', sub { find_leader(); all_stream() });

# Wait until quorum.check() is clean, because the first scrape of /metrics caches its findings for a minute.
for my $node ($cluster->nodes)
{
	$cluster->wait_until(
		"$node->{quorum_name} knows the complete cluster",
		sub {
			$cluster->on($node,
				q{SELECT count(*) FROM quorum.check() WHERE severity <> 'ok' AND topic IN ('members', 'failover')}) eq
			  '0';
		});
}
$cluster->{kept} = {};
$load = 20_000;
check_sound_cluster();
round(1, \&QuorumLagReports::from_check_command) while !$compared{check} && $rounds < 200;

my $until = time() + 60 * ($ENV{MINUTES} // 60);
my $episode_count = ($ENV{FIRST} // 1) - 1;
splice @episodes, 0, $episode_count;
while (time() < $until && (my $episode = shift @episodes))
{
	my @chosen = map { [ $_->[0], $cluster->node($_->[1] + 1) ] } @{ $episode->{faults} };

	$story = 'episode ' . ++$episode_count . ', ' . join ' and ', map { "$_->[0] of $_->[1]{quorum_name}" } @chosen;
	note $story;
	my @ends = map { $faults{ $_->[0] }->($_->[1]) } @chosen;
	for my $half (0, 1)
	{
		$load = $episode->{loads}[$half];
		rounds_for($episode->{seconds} / 2);
	}
	$_->() for reverse @ends;
	$load = $episode->{loads}[2];
	check_sound_cluster('QuorumCheckWarning', 'QuorumCheckError');
}

delete $cluster->{kept};
note(sprintf 'figure: seed %s: %d episodes, %d rounds, %d commits, %d reports; the largest true lag was over %.0f s',
	$seed, $episode_count, $rounds, $truth->commit_count, List::Util::sum(values %compared), $largest_lag)
  if $ENV{MINUTES};
cmp_ok($largest_lag, '>', 1, 'members have really been behind');
cmp_ok(scalar keys %compared, '>=', 15, 'every kind of report was read')
  or diag(join ', ', sort keys %compared);
for my $claim (
	[ low => 'no report is too low' ],
	[ unknown => 'no report on a sound cluster is unknown' ],
	[ high => 'no report on a sound cluster is too high' ],
	[ alert => 'no alert fires on a sound cluster' ])
{
	my @found = @{ $wrong{ $claim->[0] } // [] };

	is(scalar @found, 0, $claim->[1])
	  or diag(join "\n", @found[ grep { $_ % (1 + int(@found / 15)) == 0 } 0 .. $#found ]);
}

done_testing();
