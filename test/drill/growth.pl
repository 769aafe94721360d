#!/usr/bin/perl
# growth.pl
#	  Measure how the costs of a member grow with the number of databases, with the number of tables, and with time.
#
# docs/internals/measuring.md describes the method.
#
# usage: growth.pl --bindir DIR --root DIR [--minutes N] [databases] [tables] [time]
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use Getopt::Long ();
use HTTP::Tiny ();
use List::Util qw(first max sum0);
use QuorumMedian;
use QuorumNodes;
use QuorumProcesses ();
use ServerTime;
use Time::HiRes qw(sleep time);

my $idle_s = 60;
my $warm_up_s = 120;    # after a minute, members run their first readiness tests and warm their caches
my $repetitions = 5;
my $tables_per_transaction = 250;
my $memory_readings = 6;

my %option = (minutes => 30);
my %series = (
	databases => sub { measure_sizes($_[0], 'databases', \&add_databases, 20, 200) },
	tables => sub { measure_sizes($_[0], 'tables', \&add_tables, 5000, 50_000) },
	time => \&measure_memory_over_time);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'root=s', 'minutes=i')
  and $option{minutes} > 0
  and not grep { !$series{$_} } @ARGV
  or die "usage: growth.pl --bindir DIR --root DIR [--minutes N] [databases] [tables] [time]\n";

STDOUT->autoflush(1);
my ($workspace, $root) = QuorumNodes::open_workspace('growth', $option{root});
local $ENV{HOME} = $workspace;
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0); $? = $status }

sub conninfo { my ($node) = @_; return "host=127.0.0.1 port=$node->{port} user=postgres dbname=postgres" }

sub await_health
{
	my ($cluster) = @_;

	$cluster->wait_for(600, 'all members are healthy', sub { !$cluster->complaints($cluster->{leader}) });
	my $lsn = $cluster->query($cluster->{leader}, 'SELECT pg_current_wal_flush_lsn()');
	for my $node (grep { $_ != $cluster->{leader} } $cluster->nodes)
	{
		my $has_replayed = sub { ($cluster->psql($node, "SELECT pg_last_wal_replay_lsn() >= '$lsn'"))[1] eq "t\n" };
		$cluster->wait_for(600, "$node->{name} has replayed all WAL", $has_replayed);
	}
	return;
}

sub checkpoint
{
	my ($cluster) = @_;

	for my $node ($cluster->{leader}, grep { $_ != $cluster->{leader} } $cluster->nodes)
	{
		QuorumNodes::run_or_die($cluster->bin('psql'), '-Xc', 'CHECKPOINT', conninfo($node));
		await_health($cluster);
	}
	return;
}

# Return the seconds that a subcommand takes.  Exit code 1 stands for a warning, such as one about the missing archive.
sub time_command
{
	my ($cluster, $subcommand) = @_;
	my $began = time();
	my ($status, $output) =
	  QuorumNodes::run($cluster->bin('pg_quorum'), $subcommand, '-d', conninfo($cluster->{leader}));

	die "pg_quorum $subcommand has failed:\n$output\n" if $status != 0 && $status != 1 << 8;
	return time() - $began;
}

# Return the private memory, in kB, of the members' processes whose title matches.
sub private_kb
{
	my ($cluster, $title) = @_;
	my @pids = grep { QuorumProcesses::title($_) =~ $title } map { $cluster->pids($_) } $cluster->nodes;

	return sum0 map { /^RssAnon:\s+(\d+)/ } map { QuorumNodes::read_lines("/proc/$_/status") } @pids;
}

my @process_groups = (
	[ 'Workers' => qr/^postgres: \w+: pg_quorum|^\S*pg_quorum_witness/ ],
	[ 'WAL senders and receivers' => qr/: wal(?:sender|receiver)/ ],
	[ 'Startup processes' => qr/: startup/ ]);

# ---- many databases or tables ---------------------------------------------------------------

sub add_databases
{
	my ($cluster, $first, $final) = @_;
	$cluster->query($cluster->{leader}, "CREATE DATABASE d$_ STRATEGY file_copy") for $first .. $final;
	return;
}

sub add_tables
{
	my ($cluster, $first, $final) = @_;
	my @statements = map { "CREATE TABLE t$_ (id serial); INSERT INTO t$_ DEFAULT VALUES;" } $first .. $final;

	$cluster->query($cluster->{leader}, join '', splice @statements, 0, $tables_per_transaction) while @statements;
	return;
}

# Return the milliseconds of CPU time that an idle member uses in a minute.
sub idle_cpu_ms
{
	my ($cluster) = @_;
	my @postmasters = map { $cluster->postmaster_pid($_) } $cluster->nodes;
	my $before = ServerTime::servers_ms(@postmasters);

	sleep $idle_s;
	return (ServerTime::servers_ms(@postmasters) - $before) / @postmasters * 60 / $idle_s;
}

# Kill the leader's postmaster, and return the seconds until another member has committed.
sub time_failover
{
	my ($cluster) = @_;
	my $old = $cluster->{leader};
	my $commits = sub {
		$cluster->{leader} =
		  first { $_ != $old && ($cluster->psql($_, 'INSERT INTO probe DEFAULT VALUES'))[0] == 0 } $cluster->nodes;
	};

	QuorumNodes::note_segments($cluster->pids($old));
	my $began = time();
	kill 'KILL', $cluster->postmaster_pid($old);
	$cluster->wait_for(60, 'a new leader commits', $commits, sub { sleep 0.01 });
	my $seconds = time() - $began;
	$cluster->wait_for(60, 'the old leader is gone', sub { !$cluster->signal_all($old, 'KILL') });
	$cluster->start($old);
	checkpoint($cluster);
	return $seconds;
}

sub median_ms
{
	my ($measure, @arguments) = @_;
	return 1000 * median(map { $measure->(@arguments) } 1 .. $repetitions);
}

sub measure_sizes
{
	my ($cluster, $unit, $add, @sizes) = @_;
	my $existing = 0;

	$cluster->query($cluster->{leader}, 'CREATE TABLE probe ()');
	print "\n| Size | Idle CPU time per minute | Workers' memory | status | check | Failover |\n", '|---' x 6, "|\n";
	for my $size (@sizes)
	{
		my $warm_at = time() + $warm_up_s;

		$add->($cluster, $existing + 1, $size);
		$existing = $size;
		checkpoint($cluster);
		sleep max(0, $warm_at - time());
		my $idle_ms = idle_cpu_ms($cluster);    # first, because the inspection that "check" starts can outlast it
		my @command_ms = map { median_ms(\&time_command, $cluster, $_) } qw(status check);
		printf "| %d %s | %.0f ms | %.1f MB | %.0f ms | %.0f ms | %.0f ms |\n", $size, $unit, $idle_ms,
		  private_kb($cluster, $process_groups[0][1]) / 1024 / $cluster->nodes, @command_ms,
		  median_ms(\&time_failover, $cluster);
	}
	return;
}

# ---- a long load ----------------------------------------------------------------------------

# Do what load balancers and monitors do.  The SQL sessions stay open, so that a leak in them adds up.
sub poll
{
	my ($cluster, $round) = @_;

	for my $node ($cluster->nodes)
	{
		for my $path (qw(health metrics cluster))
		{
			my $response = HTTP::Tiny->new(no_proxy => '127.0.0.1')->get("http://$node->{http}/$path");
			print "$node->{name}: /$path has returned $response->{status}\n" if !$response->{success};
		}
		$cluster->query($node, "SELECT * FROM quorum.$_") for qw{status members replication history lag()};
	}
	time_command($cluster, $round % 60 ? 'status' : 'check') if $round % 10 == 0;
	return;
}

sub measure_memory_over_time
{
	my ($cluster) = @_;
	my @pgbench = ($cluster->bin('pgbench'), conninfo($cluster->{leader}));
	my @groups = (@process_groups, [ "Monitors' sessions" => qr/\[local\]/ ], [ 'All processes' => qr/./ ]);
	my $round = 0;

	QuorumNodes::run_or_die(@pgbench, '-iq');
	QuorumNodes::run_server({ log => "$workspace/pgbench.log" }, @pgbench, qw(-n -c 4 -R 50 -T),
		120 * $option{minutes});
	local $cluster->{kept} = {};
	my $began = time();
	print "\n| Minutes | Commits | ", map({ "$_->[0], kB | " } @groups), "\n", '|---' x (2 + @groups), "|\n";
	for my $minutes (map { $option{minutes} * $_ / $memory_readings } 1 .. $memory_readings)
	{
		poll($cluster, $round++), sleep 1 while time() < $began + 60 * $minutes;
		printf "| %.1f | %d | %s |\n", $minutes,
		  $cluster->query($cluster->{leader}, 'SELECT count(*) FROM pgbench_history'),
		  join ' | ', map { private_kb($cluster, $_->[1]) } @groups;
	}
	return;
}

sub open_http_ports
{
	my ($cluster) = @_;
	my @ports = QuorumNodes::free_ports(scalar $cluster->nodes);

	for my $node ($cluster->nodes)
	{
		$node->{http} = '127.0.0.1:' . shift @ports;
		$cluster->query($node, $_)
		  for "ALTER SYSTEM SET quorum.http_address = '$node->{http}'", 'SELECT pg_reload_conf()';
	}
	return;
}

# Autovacuum would visit every database and table each minute, with or without pg_quorum.
for my $name (@ARGV ? @ARGV : sort keys %series)
{
	my $cluster = QuorumNodes->new(
		bindir => $root . $option{bindir},
		extension => 1,
		count => 3,
		settings => $name eq 'time' ? '' : 'autovacuum = off');

	$cluster->{leader} = $cluster->create;
	open_http_ports($cluster) if $name eq 'time';
	$series{$name}->($cluster);
	$cluster->destroy;
}
