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
# The amounts of recycled WAL and backlog grow with --scale.  docs/internals/measuring.md describes the
# output.
#
# usage: in_use.pl --bindir DIR --root DIR --writer FILE [--rounds N] [--scale N] [--archive] [--no-patroni] [--keep]
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use Getopt::Long ();
use List::Util qw(max min);
use PatroniCluster;
use PgbenchData;
use PlainPromotion;
use POSIX qw(ceil);
use QuorumMedian;
use QuorumNodes;
use RecycledWal;
use ServerTime;
use Workload;

my $full_scale = 68;    # pgbench scale for a database of 1 GB
my %option = (rounds => 10, scale => $full_scale, patroni => 1);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'root=s', 'writer=s', 'rounds=i', 'scale=i', 'archive', 'patroni!', 'keep')
  and $option{rounds} > 0 and $option{scale} > 0
  or die "usage: in_use.pl --bindir DIR --root DIR --writer FILE [--rounds N] [--scale N] [--archive] [--no-patroni] [--keep]\n";

my $recycled_segments = ceil(64 * $option{scale} / $full_scale);
my $backlog_mb = ceil(124 * $option{scale} / $full_scale);
my $recycled_mb = 16 * $recycled_segments;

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
	[ patroni => 'Patroni, no long query, no recycled WAL' ]);
my @ratios = (
	[ qw(kill plain), 'kill / plain promotion' ],
	[ qw(switchover plain), 'switchover / plain promotion' ],
	[ qw(kill_other no_backlog), "kill with $backlog_mb MB of backlog on the other standby / without" ],
	[ qw(kill_other no_recycled_other), "kill with $recycled_mb MB of recycled WAL / without" ],
	[ qw(patroni kill), 'Patroni / pg_quorum, after a kill' ],
	[ qw(kill plain_no_recycled), 'kill / plain promotion without recycled WAL' ],
	[ qw(switchover plain_no_recycled), 'switchover / plain promotion without recycled WAL' ]);

STDOUT->autoflush(1);
my ($workspace, $writer, $root) = QuorumNodes::open_workspace('in-use', @option{qw(writer root)});
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0 && !$option{keep}); $? = $status }    ## no critic (RequireLocalizedPunctuationVars)
ServerTime::adopt_orphans();

my $bindir = $root . $option{bindir};
my %common = (bindir => $bindir, template => PgbenchData::path($workspace, $bindir, $option{scale}), settings => "shared_buffers = 256MB\n");
my $wal_settings = sprintf "min_wal_size = %dMB\nmax_wal_size = %dMB\n", $recycled_mb + 32, $recycled_mb + 1024;
my $spare = "$workspace/spare";
my $archive = "$workspace/archive";
my %gaps;    # series => [milliseconds]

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

	$cluster->wait_for(120, "$column of the standbys advances",
		sub { $cluster->query($leader, "SELECT count(*) FROM pg_stat_replication WHERE $column >= '$lsn'") >= $standbys });
	return;
}

# Start a query on $standby that blocks replay, and write the backlog.
sub start_long_query
{
	my ($cluster, $leader, $standby) = @_;

	QuorumNodes::run_server({ log => "$workspace/report.log" }, $cluster->bin('psql'), '-X', '-h', $workspace, '-p', $standby->{port},
		'-U', 'postgres', '-c', 'SELECT pg_sleep(600), (SELECT count(*) FROM report)');
	$cluster->wait_for(60, 'the long query runs', sub { $cluster->query($standby, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) });
	$cluster->query($leader, "LOCK report; INSERT INTO bulk SELECT repeat('x', 960) FROM generate_series(1, 1024 * $backlog_mb)");
	wait_for_wal($cluster, $leader, 'flush_lsn', 2);
	wait_for_wal($cluster, $leader, 'replay_lsn', 1);
	return;
}

# Measure one change of the leader, and wait until the cluster is healthy again.  Returns the new leader.
sub measure_quorum
{
	my ($cluster, $workload, $leader, $series) = @_;
	my $reader = (grep { $_ != $leader } $cluster->nodes)[ rand 2 ];

	unlink glob "$archive/*";
	$cluster->query($leader, 'TRUNCATE bulk');
	$cluster->query($leader, 'CHECKPOINT');
	wait_for_wal($cluster, $leader, 'replay_lsn', 2);
	$cluster->query($_, 'CHECKPOINT') for grep { $_ != $leader } $cluster->nodes;
	start_long_query($cluster, $leader, $reader) if $series ne 'no_backlog';
	my $segment = current_segment($cluster, $leader);
	RecycledWal::remove($_, $segment, $spare) for $cluster->nodes;
	RecycledWal::provide($_, $segment, $spare, $recycled_segments) for $series eq 'no_recycled' ? () : $cluster->nodes;
	flush_disk();

	my $postmaster = $cluster->postmaster_pid($leader);
	QuorumNodes::note_segments($postmaster);
	push @{ $gaps{$series} }, $workload->gap_after($leader, $series ne 'switchover' ? sub { kill 'KILL', $postmaster } :
		  sub { QuorumNodes::run_or_die($cluster->bin('pg_quorum'), 'switchover', '-h', $leader->{host}, '-p', $leader->{port}, '-U', 'postgres') });
	push @{ $gaps{ $workload->leader == $reader ? "${series}_reader" : "${series}_other" } }, $gaps{$series}[-1];

	# A rewind and the replay of a timeline switch would delete the recycled segments.
	$segment = current_segment($cluster, $workload->leader);
	RecycledWal::remove($_, $segment, $spare) for $cluster->nodes;
	$cluster->psql($reader, q{SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'});
	if ($series ne 'switchover')
	{
		$cluster->wait_for(60, 'the killed server is gone', sub { QuorumNodes::reap(); !$cluster->pids($leader) });
		$cluster->start($leader);
	}
	$cluster->wait_for(120, 'all members are healthy', sub { !$cluster->complaints($workload->leader) });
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
	my $workload = Workload->new($cluster, $writer);
	my $leader = $cluster->create;
	my $plain = PlainPromotion->new(%options);
	my @quorum_series = qw(kill switchover no_backlog no_recycled);
	my @plain_series = qw(plain plain_no_recycled);

	for my $round (1 .. $option{rounds})
	{
		$leader = measure_quorum($cluster, $workload, $leader, $_) for @quorum_series;
		measure_plain($plain, $_) for @plain_series;
		printf "round %d: %s\n", $round, join ', ', map { sprintf '%s %.0f ms', $_, $gaps{$_}[-1] } @quorum_series, @plain_series;
	}
	my $lost = check_rows('pg_quorum', $workload);
	$cluster->destroy if !$lost && !$option{keep};
	return $lost;
}

sub run_patroni
{
	my $versions = PatroniCluster::versions() // die "Patroni or etcd is not installed; PATRONI=0 omits the comparison\n";
	my $patroni = PatroniCluster->new($workspace, %common);
	my $servers = $patroni->servers;
	my $workload = Workload->new($servers, $writer);
	my ($leader) = $servers->nodes;

	for my $round (1 .. $option{rounds})
	{
		$patroni->wait_until_ready($leader);
		flush_disk();
		my $postmaster = $servers->postmaster_pid($leader);
		QuorumNodes::note_segments($postmaster);
		
		# Reap the killed postmaster, because Patroni would mistake a zombie for a running server.
		push @{ $gaps{patroni} }, $workload->gap_after($leader, sub { kill 'KILL', $postmaster; waitpid $postmaster, 0 });
		$leader = $workload->leader;
		printf "round %d: patroni %.0f ms\n", $round, $gaps{patroni}[-1];
	}
	check_rows($versions, $workload);
	return;
}

sub print_results
{
	print "\n| Gap in ms | Rounds | Median | Min | Max |\n|---|---|---|---|---|\n";
	for my $series (@series)
	{
		my $gaps = $gaps{ $series->[0] } // next;
		printf "| %s | %d | %.0f | %.0f | %.0f |\n", $series->[1], scalar @$gaps, median(@$gaps), min(@$gaps), max(@$gaps);
	}
	print "\n| Gaps compared | Ratio of medians |\n|---|---|\n";
	for my $ratio (@ratios)
	{
		my ($dividend, $divisor) = @gaps{ @$ratio[ 0, 1 ] };
		printf "| %s | %.2f |\n", $ratio->[2], median(@$dividend) / median(@$divisor) if $dividend && $divisor;
	}
	return;
}

print "starting the servers in $workspace: pgbench scale $option{scale}, $recycled_mb MB of recycled WAL, $backlog_mb MB of backlog\n";
my $lost = run_quorum_and_plain();
run_patroni() if $option{patroni};
print_results();
exit($lost > 0);
