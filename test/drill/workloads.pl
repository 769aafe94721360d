#!/usr/bin/perl
# workloads.pl
#	  Compare the rate and the CPU time of ordinary workloads with those on plain PostgreSQL.
#
# Two clusters of three servers do the same work in turns, and each pair of turns yields one ratio.  With --control, both
# clusters are plain.  docs/internals/measuring.md describes the method.
#
# usage: workloads.pl --bindir DIR --relay FILE [--seconds N] [--pairs N] [--megabytes N] [--congestion NAME]
#		[--control] all | links | WORKLOAD...
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use BenchWorkloads;
use Cwd ();
use Getopt::Long ();
use LinkWorkloads;
use List::Util qw(sum0);
use QuorumMedian;
use QuorumNet;
use QuorumNodes;
use ServerTime;
use Time::HiRes qw(time);

my @arguments = @ARGV;
my %option = (seconds => 60, pairs => 4, megabytes => 1024);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'relay=s', 'seconds=i', 'pairs=i', 'megabytes=i', 'congestion=s',
	'control')
  and @ARGV
  and not grep { $_ <= 0 } @option{qw(seconds pairs megabytes)}
  or die "usage: workloads.pl --bindir DIR --relay FILE [--seconds N] [--pairs N] [--megabytes N] [--congestion NAME]"
  . " [--control] all | links | WORKLOAD...\n";
my %groups = (all => \@BenchWorkloads::all, links => \@LinkWorkloads::all);
my @names = map { $_->{name} } @BenchWorkloads::all, @LinkWorkloads::all;
my %by_name = map { $_->{name} => [$_] } @BenchWorkloads::all, @LinkWorkloads::all;
my @workloads = map { @{ $groups{$_} // $by_name{$_} // die "there is no workload \"$_\" among: @names\n" } } @ARGV;

my $settings = <<'END';
shared_buffers = 512MB
max_connections = 220
wal_level = logical
max_wal_size = 4GB
checkpoint_timeout = 1d
autovacuum = off
wal_retrieve_retry_interval = 100ms
END

if (defined(my $why = QuorumNet::missing())) { die "cannot make network namespaces: $why\n" }
QuorumNet::enter(@arguments);
STDOUT->autoflush(1);
QuorumNodes::use_network(3, Cwd::abs_path($option{relay}), 1);
my ($workspace) = QuorumNodes::open_workspace('workloads');
QuorumNodes::network()->congestion_control($option{congestion}) if $option{congestion};
local $ENV{HOME} = $workspace;
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0); $? = $status }

# Return servers whose ports begin at the given one.  No other process has ports in these namespaces.
sub new_servers
{
	my ($port, %options) = @_;
	local $ENV{QUORUM_PORTS} = $port;

	my $servers = QuorumNodes->new(
		bindir => $option{bindir},
		settings => $settings,
		workspace => $workspace,
		megabytes => $option{megabytes},
		joiner => { dir => "$workspace/$options{prefix}4", port => $port + 10, quorum_port => $port + 11 },
		%options);
	$_->{known} = $_->{host} for $servers->nodes;    # with names, members would use IPv6 and plain standbys IPv4
	return $servers;
}

# Return the CPU seconds that these servers have used.  A reading can miss a process that is just exiting.
sub cpu_seconds
{
	my ($cluster, @nodes) = @_;
	my @postmasters = map { $cluster->postmaster_pid($_) } @nodes;

	return median(map { ServerTime::servers_ms(@postmasters) } 1 .. 3) / 1000;
}

# Wait until the servers have finished their work, and return their CPU seconds.
sub settle
{
	my ($cluster, $workload) = @_;

	BenchWorkloads::await_replay($cluster);
	BenchWorkloads::await_true($cluster, $cluster->{leader},
		q{count(*) = 0 FROM pg_stat_activity WHERE application_name = 'pgbench'});
	return cpu_seconds($cluster, $cluster->{leader}, BenchWorkloads::running_standbys($cluster)) +
	  ($workload->{counts_commands} ? sum0((times)[ 2, 3 ]) : 0);
}

# Write all dirty pages, so that the earlier work causes no checkpoint during a turn.
sub checkpoint
{
	my ($cluster) = @_;

	BenchWorkloads::sql($cluster, 'CHECKPOINT');
	BenchWorkloads::await_replay($cluster);
	$cluster->query($_, 'CHECKPOINT') for BenchWorkloads::running_standbys($cluster);
	return;
}

sub take_turn
{
	my ($cluster, $workload) = @_;

	$workload->{before}->($cluster) if $workload->{before};
	checkpoint($cluster) if $workload->{is_large};
	my $cpu_before = settle($cluster, $workload);
	my $began = time();
	my $seconds = $workload->{run}->($cluster) // time() - $began;
	my $cpu = settle($cluster, $workload) - $cpu_before;
	my $note = $workload->{note} && $cluster->{extension} ? $workload->{note}->($cluster) : undef;
	my $bytes = $workload->{bytes} && $workload->{bytes}->($cluster);
	$workload->{after}->($cluster) if $workload->{after};
	$workload->{is_large} ? checkpoint($cluster) : BenchWorkloads::await_replay($cluster);
	return { seconds => $seconds, cpu => $cpu, note => $note, bytes => $bytes };
}

sub format_ratios { my (@ratios) = @_; return sprintf '%.2f (%.2f to %.2f)', with_interval(@ratios) }

sub compare
{
	my ($workload, @clusters) = @_;
	my @pairs;

	for my $cluster (@clusters)
	{
		$workload->{setup}->($cluster) if $workload->{setup};
		checkpoint($cluster);
		take_turn($cluster, $workload) if !$workload->{is_large};    # warms the caches
	}
	my $until = time() + $option{seconds};
	while (@pairs < $option{pairs} || @pairs % 2 || time() < $until)
	{
		my @turns;
		$turns[$_] = take_turn($clusters[$_], $workload) for @pairs % 2 ? (1, 0) : (0, 1);
		push @pairs, \@turns;
	}
	$workload->{cleanup}->($_) for $workload->{cleanup} ? @clusters : ();
	printf "| %s | %d | %.2f | %.2f | %s | %s |\n", join(', ', $workload->{name}, map { $_->[1]{note} // () } @pairs),
	  scalar @pairs,
	  median(map { $_->[0]{seconds} } @pairs), median(map { $_->[1]{seconds} } @pairs),
	  format_ratios(map { $_->[0]{seconds} / $_->[1]{seconds} } @pairs),
	  format_ratios(map { $_->[1]{cpu} / $_->[0]{cpu} } @pairs);
	printf "| %s, bytes written: %s |\n", $workload->{name},
	  format_ratios(map { $_->[1]{bytes} / $_->[0]{bytes} } @pairs)
	  if $workload->{bytes};
	return;
}

print "starting the servers in $workspace\n";
my $outside = new_servers(20_000, prefix => 'outside', extension => 0, count => 1);
$outside->{leader} = $outside->init_first;
my @clusters = (
	new_servers(20_100, prefix => 'plain', extension => 0, count => 3, outside => $outside),
	new_servers(20_200, prefix => 'compared', extension => !$option{control}, count => 3, outside => $outside));
$_->{leader} = $_->create for @clusters;

printf "\n| Workload | Pairs | Plain, s | %s, s | Rate (95 %% interval) | CPU time (95 %% interval) |\n%s|\n",
  $option{control} ? 'Plain again' : 'pg_quorum', '|---' x 6;
compare($_, @clusters) for @workloads;
printf "\n%d s\n", time() - $^T;
