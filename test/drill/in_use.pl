#!/usr/bin/perl
# in_use.pl
#	  Measure the write downtime of failovers on a database in use, compared with a manual promotion and with
#	  Patroni.
#
# "In use" means: pgbench runs, the current WAL segment is filled to a random point, every server has
# recycled segments, and a long query blocks replay on one standby, which has a backlog of WAL.  Each
# round takes one measurement of each series, so that a change in the speed of the machine affects all
# of them.  Patroni runs afterwards, because its processes use the processors even when idle.
#
# With --rewind, each round instead kills a diverged leader that has written so much WAL since its checkpoint.
#
# With a memory limit, pgbench runs for longer and is the only load.  There is no plain promotion then,
# so that the disk holds four copies of the data at most.  docs/internals/measuring.md describes the
# output.
#
# usage: in_use.pl --bindir DIR --root DIR --writer FILE [--rounds N] [--scale N] [--memory MB]
#	[--load SECONDS] [--minutes N] [--rewind MB] [--prepare] [--archive] [--no-patroni] [--keep] [SERIES...]
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use Getopt::Long ();
use List::Util qw(max min);
use MemoryLimit;
use PatroniInUse;
use PgbenchData;
use PlainPromotion;
use POSIX qw(ceil);
use QuorumMedian;
use QuorumNodes;
use RecycledWal;
use Rejoins;
use ServerTime;
use Workload;

my $full_scale = 68;    # pgbench scale for a database of 1 GB
my %option = (rounds => 10, scale => $full_scale, patroni => 1);
Getopt::Long::GetOptions(
	\%option, 'bindir=s', 'root=s', 'writer=s', 'rounds=i', 'scale=i', 'memory=i', 'load=f',
	'minutes=f', 'rewind=i', 'prepare', 'archive', 'patroni!', 'keep')
  and not grep { defined && $_ <= 0 } @option{qw(rounds scale memory load minutes rewind)}
  or die "usage: in_use.pl --bindir DIR --root DIR --writer FILE [--rounds N] [--scale N] [--memory MB]\n"
  . "\t[--load SECONDS] [--minutes N] [--rewind MB] [--prepare] [--archive] [--no-patroni] [--keep] [SERIES...]\n";
$option{load} //= $option{memory} ? 20 : 0.5;

my @available = (qw(kill switchover), $option{memory} ? () : qw(no_backlog no_recycled plain plain_no_recycled));
my @selected = @ARGV ? @ARGV : @available;
for my $name (@selected)
{
	die "there is no series \"$name\" among: @available\n" if !grep { $_ eq $name } @available;
}

my $fraction = min(1, $option{scale} / $full_scale);
my $recycled_segments = ceil(64 * $fraction);
my $backlog_mb = ceil(124 * $fraction);
my $recycled_mb = 16 * $recycled_segments;
my $memory = $option{memory} && MemoryLimit->new($option{memory}, 3);

# The standby with the long query must be elected if it alone has the last WAL.  The suffixes _reader and
# _other select the rounds in which that did and did not happen.
my @series = (
	[ kill => 'postmaster killed' ],
	[ kill_other => '... the standby without a backlog was elected' ],
	[ kill_reader => '... the standby with the backlog was elected' ],
	[ switchover => 'pg_quorum switchover' ],
	[ no_backlog => 'postmaster killed, no long query' ],
	[ no_recycled => 'postmaster killed, no recycled WAL' ],
	[ no_recycled_other => '... the standby without a backlog was elected' ],
	[ plain => 'plain promotion' ],
	[ plain_no_recycled => 'plain promotion, no recycled WAL' ],
	[ patroni => 'Patroni, no long query, no recycled WAL' ],
	[ patroni_switchover => 'Patroni, switchover' ]);
my @ratios = (
	[ qw(switchover kill), 'switchover / kill' ],
	[ qw(kill plain), 'kill / plain promotion' ],
	[ qw(switchover plain), 'switchover / plain promotion' ],
	[ qw(kill_other no_backlog), "kill with $backlog_mb MB of backlog on the other standby / without" ],
	[ qw(kill_other no_recycled_other), "kill with $recycled_mb MB of recycled WAL / without" ],
	[ qw(patroni kill), 'Patroni / pg_quorum, after a kill' ],
	[ qw(patroni_switchover switchover), 'Patroni / pg_quorum, in a switchover' ],
	[ qw(kill plain_no_recycled), 'kill / plain promotion without recycled WAL' ],
	[ qw(switchover plain_no_recycled), 'switchover / plain promotion without recycled WAL' ]);

STDOUT->autoflush(1);
my ($workspace, $writer, $root) = QuorumNodes::open_workspace('in-use', @option{qw(writer root)});
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0 && !$option{keep}); $? = $status }    ## no critic (RequireLocalizedPunctuationVars)
ServerTime::adopt_orphans();

my $bindir = $root . $option{bindir};
my $buffers_mb = $memory ? ceil($option{memory} / 4) : 256;
my %common = (
	bindir => $bindir,
	template => PgbenchData::path($workspace, $bindir, $option{scale}),
	settings => "shared_buffers = ${buffers_mb}MB\n");
my $wal_settings = sprintf "min_wal_size = %dMB\nmax_wal_size = %dMB\n", $recycled_mb + 32, $recycled_mb + 1024;
my $spare = "$workspace/spare";
my $archive = "$workspace/archive";
my %gaps;    # series => [milliseconds]
my @rejoins;
my $started_at = time();
exit 0 if $option{prepare};

sub current_segment
{
	my ($servers, $node) = @_;
	return $servers->query($node, 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())');
}

# Servers share the disk here.  Keep the writes of the preparation out of the measurement.
sub flush_disk { QuorumNodes::run_or_die('sync', '-f', $workspace); return }

sub wait_for_wal
{
	my ($cluster, $leader, $column, $standbys) = @_;
	my $lsn = $cluster->query($leader, 'SELECT pg_current_wal_flush_lsn()');

	$cluster->wait_for(
		600,
		"$column of the standbys advances",
		sub {
			$cluster->query($leader, "SELECT count(*) FROM pg_stat_replication WHERE $column >= '$lsn'") >= $standbys;
		});
	return;
}

# Start a query on $standby that blocks replay, and write the backlog.
sub start_long_query
{
	my ($cluster, $leader, $standby) = @_;

	QuorumNodes::run_server(
		{ log => "$workspace/report.log" },
		$cluster->bin('psql'),
		'-X', '-h', $workspace, '-p', $standby->{port},
		'-U', 'postgres', '-c', 'SELECT pg_sleep(600), (SELECT count(*) FROM report)');
	$cluster->wait_for(
		60,
		'the long query runs',
		sub { $cluster->query($standby, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) });
	$cluster->query($leader,
		"LOCK report; INSERT INTO bulk SELECT repeat('x', 960) FROM generate_series(1, 1024 * $backlog_mb)");
	wait_for_wal($cluster, $leader, 'flush_lsn', 2);
	wait_for_wal($cluster, $leader, 'replay_lsn', 1);
	return;
}

# Begin a round with no WAL to replay, on any server.
sub checkpoint_all
{
	my ($servers, $leader) = @_;

	$servers->query($leader, 'TRUNCATE bulk');
	$servers->query($leader, 'CHECKPOINT');
	wait_for_wal($servers, $leader, 'replay_lsn', 2);
	$servers->query($_, 'CHECKPOINT') for grep { $_ != $leader } $servers->nodes;
	return;
}

sub limit_memory
{
	my ($servers) = @_;

	for my $node ($memory ? $servers->nodes : ())
	{
		$memory->confine($servers, $node);
		MemoryLimit::evict($node);
	}
	return;
}

# Call $measure for each series in each round.  With --minutes, a round begins only if it and the
# missing rejoins are likely to end within $share of that time.
sub run_rounds
{
	my ($rejoins, $share, $measure, @names) = @_;
	my $begin = time();
	my $round = 0;

	printf "%s is ready after %d s\n", $rejoins->{name}, $begin - $started_at;
	push @rejoins, $rejoins;
	if ($option{rewind})
	{
		$rejoins->measure_rewind($rejoins->{workload}->leader // ($rejoins->{servers}->nodes)[0], $option{rewind})
		  for 1 .. $option{rounds};
		return;
	}
	while ($round < $option{rounds})
	{
		$measure->($_) for @names;
		printf "round %d: %s\n", ++$round, join ', ', map { sprintf '%s %.0f ms', $_, $gaps{$_}[-1] } @names;
		last
		  if $option{minutes}
		  && time() + 1.5 * (time() - $begin) / $round > $started_at + 60 * $option{minutes} * $share;
	}
	$rejoins->complete(ceil($round / 5));
	printf "memory in use: %s MB\n", join ', ', map { $memory->used_mb($_) } $rejoins->{servers}->nodes if $memory;
	return;
}

sub restart_member
{
	my ($cluster, $node) = @_;

	$cluster->wait_for(60, 'the killed server is gone', sub { QuorumNodes::reap(); !$cluster->pids($node) });
	QuorumNodes::run_server($node, $cluster->bin('postgres'), '-D', $node->{dir});
	return;
}

# Both standbys acknowledge commits, and they could elect a leader.
sub quorum_survives
{
	my ($cluster, $leader) = @_;

	return ($cluster->psql(
		$leader, q{SELECT next_leader IS NOT NULL AND
		(SELECT count(*) FROM quorum.replication WHERE direction = 'to' AND counted) = 2 FROM quorum.status}))[1] eq "t\n";
}

# Measure one change of the leader, and wait until the cluster is healthy again.  Returns the new leader.
sub measure_quorum
{
	my ($rejoins, $leader, $series) = @_;
	my ($cluster, $workload) = @$rejoins{qw(servers workload)};
	my $has_long_query = !$memory && $series ne 'no_backlog';
	my $reader = (grep { $_ != $leader } $cluster->nodes)[ rand 2 ];

	unlink glob "$archive/*";
	checkpoint_all($cluster, $leader);
	start_long_query($cluster, $leader, $reader) if $has_long_query;
	my $segment = current_segment($cluster, $leader);
	my @recycling = $memory ? () : $cluster->nodes;
	RecycledWal::remove($_, $segment, $spare) for @recycling;
	RecycledWal::provide($_, $segment, $spare, $recycled_segments) for $series eq 'no_recycled' ? () : @recycling;
	flush_disk();

	QuorumNodes::note_segments($cluster->postmaster_pid($leader));
	push @{ $gaps{$series} }, $workload->gap_after(
		$leader,
		$series ne 'switchover'
		? sub { $rejoins->kill_leader($leader) }
		: sub {
			QuorumNodes::run_or_die($cluster->bin('pg_quorum'),
				'switchover', '-h', $leader->{host}, '-p', $leader->{port}, '-U', 'postgres');
		});
	push @{ $gaps{ $workload->leader == $reader ? "${series}_reader" : "${series}_other" } }, $gaps{$series}[-1]
	  if $has_long_query;

	# A rewind and the replay of a timeline switch would delete the recycled segments.
	$segment = current_segment($cluster, $workload->leader);
	RecycledWal::remove($_, $segment, $spare) for @recycling;
	$cluster->psql($reader, q{SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'});
	if ($series ne 'switchover')
	{
		$has_long_query ? restart_member($cluster, $leader) : $rejoins->measure($leader);
	}
	$cluster->wait_for(600, 'all members are healthy', sub { !$cluster->complaints($workload->leader) });
	return $workload->leader;
}

sub measure_plain
{
	my ($plain, $series) = @_;

	push @{ $gaps{$series} }, $plain->measure(sub {
		my ($servers, $node) = @_;

		Workload::fill_segment($servers, $node);
		my $segment = current_segment($servers, $node);
		RecycledWal::provide($node, $segment, $spare, $series eq 'plain' ? $recycled_segments : 0);
		flush_disk();
	});
	return;
}

sub check_rows
{
	my ($name, $workload) = @_;
	my ($lost, $acknowledged) = $workload->lost_rows;

	print "$name: $lost of $acknowledged acknowledged rows lost\n";
	return $lost;
}

# Run all rounds for pg_quorum and for the manual promotion.  Returns the number of lost rows.
sub run_quorum_and_plain
{
	mkdir $archive;
	my $archive_settings = $option{archive} ? "archive_mode = on\narchive_command = 'cp %p $archive/%f'\n" : '';
	my %options = (%common, settings => $common{settings} . $wal_settings . $archive_settings);
	my $cluster = QuorumNodes->new(%options, extension => 1, count => 3, prefix => 'quorum');
	my $workload = Workload->new($cluster, $writer, $option{load});
	my $leader = $cluster->create;
	my $plain = (!$option{rewind} && grep { /^plain/ } @selected) ? PlainPromotion->new(%options) : undef;
	my $rejoins = Rejoins->new(
		name => 'pg_quorum',
		servers => $cluster,
		workload => $workload,
		prepare => sub { checkpoint_all($cluster, @_) },
		restart => sub { restart_member($cluster, @_) },
		survives => sub { quorum_survives($cluster, @_) },
		healthy => sub { !$cluster->complaints(@_) });

	limit_memory($cluster);
	run_rounds(
		$rejoins,
		!$option{patroni} ? 1 : $memory ? 0.5 : 0.75,
		sub {
			my ($series) = @_;

			return measure_plain($plain, $series) if $series =~ /^plain/;
			$leader = measure_quorum($rejoins, $leader, $series);
		},
		@selected);
	my $lost = check_rows('pg_quorum', $workload);
	$cluster->destroy if !$lost && !$option{keep};
	return $lost;
}

sub run_patroni
{
	my $versions = PatroniCluster::versions()
	  // die "Patroni or etcd is not installed; PATRONI=0 omits the comparison\n";
	my $patroni =
	  PatroniInUse->new($workspace, %common, $memory ? (settings => $common{settings} . $wal_settings) : ());
	my $servers = $patroni->servers;
	my $workload = Workload->new($servers, $writer, $option{load});
	my ($leader) = $servers->nodes;
	my $rejoins = Rejoins->new(
		name => 'Patroni',
		servers => $servers,
		workload => $workload,
		prepare => sub { $patroni->wait_until_ready(@_); checkpoint_all($servers, @_); flush_disk() },
		restart => sub { },
		survives => sub { $patroni->sync_standby(@_) },
		healthy => sub {
			$servers->all_stream(@_) && !grep { ($servers->psql($_, 'SELECT 1'))[0] } $servers->nodes;
		});

	limit_memory($servers);
	run_rounds(
		$rejoins, 1,
		sub {
			my ($series) = @_;
			my $kills = $series eq 'patroni';

			$rejoins->{prepare}->($leader);
			push @{ $gaps{$series} },
			  $workload->gap_after($leader,
				sub { $kills ? $rejoins->kill_leader($leader) : $patroni->switch_over($leader) });
			$rejoins->measure($leader) if $kills;
			$leader = $workload->leader;
			$servers->wait_for(
				600,
				'all members are healthy',
				sub { $rejoins->{healthy}->($leader) },
				\&PatroniCluster::pause);
		},
		'patroni',
		(grep { $_ eq 'switchover' } @selected) ? 'patroni_switchover' : ());
	check_rows($versions, $workload);
	return;
}

sub print_results
{
	print
	  "\n| Gap in ms | Rounds | Median | 90th percentile | Min | Max | 95 % interval of the median |\n|---|---|---|---|---|---|---|\n";
	for my $series (@series)
	{
		my $gaps = $gaps{ $series->[0] } // next;
		printf "| %s | %d | %.0f | %.0f | %.0f | %.0f | %.0f to %.0f |\n", $series->[1], scalar @$gaps, median(@$gaps),
		  (sort { $a <=> $b } @$gaps)[ ceil(0.9 * @$gaps) - 1 ],
		  min(@$gaps), max(@$gaps),
		  (with_interval(@$gaps))[ 1, 2 ];
	}
	print "\n| Seconds after a kill until | Rounds | Median | Min | Max |\n|---|---|---|---|---|\n";
	for my $result (map { $_->results } @rejoins)
	{
		my ($label, $times) = @$result;
		printf "| %s | %d | %.1f | %.1f | %.1f |\n", $label, scalar @$times, median(@$times), min(@$times), max(@$times)
		  if @$times;
	}
	print "\n| Gaps compared | Ratio of medians |\n|---|---|\n";
	for my $ratio (@ratios)
	{
		my ($dividend, $divisor) = @gaps{ @$ratio[ 0, 1 ] };
		printf "| %s | %.2f |\n", $ratio->[2], median(@$dividend) / median(@$divisor) if $dividend && $divisor;
	}
	return;
}

print "starting the servers in $workspace: pgbench scale $option{scale}, ",
  $memory
  ? "$option{memory} MB of memory each, $option{load} s of load\n"
  : "$recycled_mb MB of recycled WAL, $backlog_mb MB of backlog\n";
my $lost = run_quorum_and_plain();
run_patroni() if $option{patroni} && !$lost;
print_results();
exit($lost > 0);
