#!/usr/bin/perl
# prewarm.pl
#	  Measure the read throughput of a new leader in its first seconds, compared with a promoted standby
#	  without pg_quorum.
#
# Clients read single rows of a database several times the size of shared_buffers, until the leader's cache is
# warm.  The standbys' files are then evicted from the OS cache, and pg_quorum gets time to prewarm the next
# leader.  After a switchover or a kill, the same workload runs on the new leader.
#
# The output gives each second's throughput as a fraction of the old leader's warm rate.  New sessions are
# slower at first even on a warm server, so the first second of new sessions on the old leader is shown too.
#
# All servers share one machine, which may be virtual.  Rates are therefore corrected for CPU time that other
# processes or the hypervisor took.  They are not corrected for I/O waits.
#
# --huge-pages: avoid the page faults on shared memory that slow new sessions down.  Needs
# vm.nr_hugepages=400.
#
# --rounds: change the leader this many times, and report the median for each second.
#
# --updated: update all rows first, so that readers must set hint bits, which a standby cannot persist.
#
# --memory MB: limit the memory of each server, including the OS cache of its files.  Needs root.
#
# usage: prewarm.pl --bindir DIR [--times "4 8"] [--fault "planned kill"] [--seconds N] [--rounds N] [--huge-pages] [--updated] [--memory MB]
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use File::Find ();
use Getopt::Long ();
use IO::Handle;
use List::Util qw(max min sum0);
use POSIX ();
use QuorumNodes;
use Socket;
use Time::HiRes qw(sleep time);

my %option = (times => '4 8', fault => 'planned kill', seconds => 60, rounds => 1);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'times=s', 'fault=s', 'seconds=i', 'rounds=i', 'huge-pages', 'updated',
	'memory=i')
  or die
  "usage: prewarm.pl --bindir DIR [--times \"4 8\"] [--fault \"planned kill\"] [--seconds N] [--rounds N] [--huge-pages] [--updated] [--memory MB]\n";

use constant { BUFFERS_MB => 64, MB_OF_SCALE => 15, WARM_UP => 20, CLIENTS => 4, LIST_LIMIT => 400 };

my $processors = grep { /^cpu\d/ } QuorumNodes::read_lines('/proc/stat');
my $nanoseconds_of_a_tick = 1e9 / POSIX::sysconf(POSIX::_SC_CLK_TCK());

my $settings =
	'shared_buffers = '
  . BUFFERS_MB
  . "MB\nmax_wal_size = 8GB\nautovacuum = off\nhuge_pages = "
  . ($option{'huge-pages'} ? 'on' : 'off') . "\n";

# For each line of PIDs read from $lines, create a cgroup with the memory limit.  Remove the cgroups at the
# end of the input.  Runs as root.
sub keep_groups
{
	my ($lines) = @_;
	my ($root, $limit) =
	  -e '/sys/fs/cgroup/cgroup.controllers'
	  ? ('/sys/fs/cgroup', 'memory.max')
	  : ('/sys/fs/cgroup/memory', 'memory.limit_in_bytes');
	my @made;
	my $write = sub {
		my ($path, $text) = @_;
		open(my $file, '>', $path) or die "$path: $!\n";
		syswrite($file, $text) // die "$path: $!\n";
		return;
	};

	while (my $line = <$lines>)
	{
		push @made, my $group = "$root/pg_quorum-warm-$$-" . @made;
		mkdir $group or die "$group: $!\n";
		$write->("$group/$limit", $option{memory} * 1024 * 1024);
		$write->("$group/cgroup.procs", $_) for split ' ', $line;
		print $lines "done\n";
	}
	for my $group (@made) { sleep 0.1 while !rmdir($group) && $!{EBUSY} }
	return;
}

my $groups;
if ($option{memory})
{
	$> == 0 or die "--memory needs root\n";
	socketpair($groups, my $other, AF_UNIX, SOCK_STREAM, PF_UNSPEC) or die "socketpair: $!\n";
	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		$SIG{$_} = 'IGNORE' for qw(INT TERM HUP);
		close $groups;
		$other->autoflush;
		keep_groups($other);
		exit 0;
	}
	close $other;
	$groups->autoflush;
}

$| = 1;
my ($workspace) = QuorumNodes::open_workspace('warm');
$SIG{$_} = sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }
  for qw(INT TERM HUP);
END { my $status = $?; QuorumNodes::close_workspace($status == 0) if defined $workspace; $? = $status }

sub confine
{
	my ($cluster, $node) = @_;
	print $groups join(' ', $cluster->pids($node)), "\n";
	<$groups> // die "no group for $node->{name}\n";
	return;
}

# ---- CPU cost of prewarming ---------------------------------------------------------------------

sub children_of
{
	my ($cluster, $node) = @_;
	my $server = $cluster->postmaster_pid($node);
	return map { split ' ' } QuorumNodes::read_lines("/proc/$server/task/$server/children");
}

sub title { my ($text) = QuorumNodes::read_lines("/proc/$_[0]/cmdline"); return $text // '' }

sub keeps_warm
{
	my ($cluster, $node) = @_;
	return grep { title($_) =~ /pg_quorum warm/ } children_of($cluster, $node);
}

# Wait for the condition.  Returns the CPU milliseconds that each node's prewarm workers have used by then.
sub cost_until
{
	my ($cluster, $seconds, $what, $condition) = @_;
	my (%spent, %other);

	$cluster->wait_for(
		$seconds, $what,
		sub {
			for (1 .. 100)
			{
				for my $node ($cluster->nodes)
				{
					for my $process (grep { !$other{$_} } children_of($cluster, $node))
					{
						my $title = title($process);
						if ($title !~ /pg_quorum warm/) { $other{$process} = $title =~ /: /; next }
						my ($ns) = map { split ' ' } QuorumNodes::read_lines("/proc/$process/schedstat");
						$spent{ $node->{name} }{$process} = $ns / 1e6 if defined $ns;
					}
				}
				sleep 0.005;
			}
			return $condition->();
		});
	return map { $_->{name} => sum0(values %{ $spent{ $_->{name} } }) } $cluster->nodes;
}

# ---- Measuring a leader change --------------------------------------------------------------

# Return, in nanoseconds, the current time, the machine's used and stolen CPU time, and a hash with the CPU
# time of pgbench and of each server process.
sub processor_time
{
	my ($cluster, $node, $clients) = @_;
	my (undef, $user, $nice, $system, undef, undef, $interrupts, $soft, $taken) =
	  map { split ' ' } grep { /^cpu / } QuorumNodes::read_lines('/proc/stat');
	my %own = map {
		my ($line) = QuorumNodes::read_lines("/proc/$_/schedstat");
		defined $line ? ($_ => (split ' ', $line)[0]) : ()
	} $clients, children_of($cluster, $node);
	return (1e9 * time(), ($user + $nice + $system + $interrupts + $soft + $taken) * $nanoseconds_of_a_tick, \%own);
}

# Run read-only pgbench, and return the throughput of each second, corrected for other load on the machine.
# pgbench runs one second longer, because its last progress report includes the end of its sessions.
sub reads
{
	my ($cluster, $node, $seconds) = @_;
	my @rates;
	my $pid = open(my $said, '-|') // die "fork: $!\n";

	if ($pid == 0)
	{
		open(STDERR, '>&', \*STDOUT) or die "stderr: $!\n";
		exec $cluster->bin('pgbench'), '-n', '-S', '-M', 'prepared', '-c', CLIENTS, '-j', 1, '-T', $seconds + 1, '-P',
		  1, '-h', $workspace, '-p', $node->{port}, '-U', 'postgres', 'postgres'
		  or die "pgbench: $!\n";
	}
	my @before = processor_time($cluster, $node, $pid);
	my $text = '';
	while (my $line = <$said>)
	{
		$text .= $line;
		next if $line !~ /^progress: [\d.]+ s, ([\d.]+) tps/;
		my $rate = $1;
		my @now = processor_time($cluster, $node, $pid);
		my ($passed, $used) = map { $now[$_] - $before[$_] } 0, 1;
		my $own = sum0(map { $now[2]{$_} - ($before[2]{$_} // 0) } keys %{ $now[2] });    # omits processes that have exited
		push @rates, $rate / max(0.05, 1 - ($used - $own) / ($passed * $processors));
		@before = @now;
	}
	close $said or die $text;
	return grep { defined } @rates[ 0 .. $seconds - 1 ];
}

sub mean { return sum0(@_) / (@_ || 1) }

sub files_of
{
	my ($node) = @_;
	my @files;

	File::Find::find(sub { push @files, $File::Find::name if -f && -s _ > 65536 }, "$node->{dir}/base");
	return @files;
}

sub make_cold
{
	my ($cluster, $node) = @_;

	$cluster->query($node, 'CHECKPOINT');
	QuorumNodes::run('dd', "if=$_", 'iflag=nocache', 'count=0', 'status=none') for files_of($node);
	return;
}

# Return the percentage of the node's data files that is in the OS cache.
sub cached
{
	my ($node) = @_;
	my (undef, $text) = QuorumNodes::run('fincore', '-b', '-n', '-o', 'RES,SIZE', files_of($node));
	my ($in_memory, $size) = (0, 1);

	for (split /\n/, $text) { /(\d+)\s+(\d+)/ and $in_memory += $1, $size += $2 }
	return 100 * $in_memory / $size;
}

# Return the set of pages in the node's shared buffers.
sub buffers_of
{
	my ($cluster, $node) = @_;

	return {
		map { $_ => 1 } split /\n/,
		$cluster->query(
			$node,
			q{SELECT concat_ws(' ', reltablespace, reldatabase, relfilenode, relforknumber, relblocknumber) FROM pg_buffercache WHERE relfilenode IS NOT NULL}
		)
	};
}

# Return the percentage of the pages in $wanted that are also in $found.
sub in_common
{
	my ($wanted, $found) = @_;

	return 100 * grep({ $found->{$_} } keys %$wanted) / (keys(%$wanted) || 1);
}

sub wait_for_standbys
{
	my ($cluster, $leader) = @_;
	my $end = $cluster->query($leader, 'SELECT pg_current_wal_flush_lsn()');

	for my $node (grep { $_ != $leader } $cluster->nodes)
	{
		$cluster->wait_for(
			300,
			"$node->{name} has replayed everything",
			sub { ($cluster->psql($node, "SELECT pg_last_wal_replay_lsn() >= '$end'"))[1] eq "t\n" });
	}
	return;
}

# Return the next leader's name and the percentage of hot pages that it has cached, according to
# quorum.check().
sub warmth
{
	my ($cluster, $leader) = @_;
	my ($name, $percent) =
	  $cluster->query($leader, q{SELECT what FROM quorum.check() WHERE what ~ 'of the pages that the leader uses'}) =~
	  /^(\S+) has cached (\d+) %/;
	return ($name, $percent // -1);
}

sub next_leader
{
	my ($cluster, $leader) = @_;
	my $name;

	$cluster->wait_for(
		60,
		'a next leader',
		sub { return $name = $cluster->query($leader, 'SELECT next_leader FROM quorum.status') });
	return (grep { ($_->{quorum_name} // $_->{name}) eq $name } $cluster->nodes)[0];
}

sub leader_of
{
	my ($cluster, @nodes) = @_;
	my $leader;

	$cluster->wait_for(
		60,
		'a leader',
		sub {
			($leader) = grep {
				my ($status, $text) = $cluster->psql($_, 'SELECT quorum.is_leader()');
				$status == 0 && $text eq "t\n"
			} @nodes;
			return defined $leader;
		});
	return $leader;
}

# Replace the leader by a kill or a switchover, and return the new leader.
sub change
{
	my ($cluster, $leader, $fault) = @_;
	my @others = grep { $_ != $leader } $cluster->nodes;

	if ($cluster->{extension})
	{
		$fault eq 'kill'
		  ? $cluster->signal_all($leader, 'KILL')
		  : $cluster->query($leader, 'SELECT quorum.switchover()');
		return leader_of($cluster, @others);
	}
	$cluster->signal_all($leader, 'KILL');
	$cluster->query($others[0], 'SELECT pg_promote()');
	$cluster->query($others[0], $_) for q{ALTER SYSTEM SET synchronous_standby_names = ''}, 'SELECT pg_reload_conf()';
	return $others[0];
}

sub median
{
	my @sorted = sort { $a <=> $b } @_;
	return ($sorted[ $#sorted / 2 ] + $sorted[ @sorted / 2 ]) / 2;
}

# Measure one leader change.  Returns the new leader and a list of rates relative to the warm rate: the first
# second of new sessions on the old leader, followed by each second on the new leader.
sub measure
{
	my ($cluster, $leader, $fault, $warm_up) = @_;

	wait_for_standbys($cluster, $leader);
	reads($cluster, $leader, $warm_up);
	make_cold($cluster, $_) for grep { $_ != $leader } $cluster->nodes;
	if ($cluster->{extension} && $fault eq 'kill')
	{
		my $heir = next_leader($cluster, $leader);
		unlink "$heir->{dir}/pg_quorum/cached";
		my %cost = cost_until(
			$cluster,
			LIST_LIMIT,
			'the standbys have read what is in use',
			sub {
				return -s "$heir->{dir}/pg_quorum/cached" && !grep { keeps_warm($cluster, $_) }
				  grep { $_ != $leader } $cluster->nodes;
			});
		printf
		  "%s has %d %% of the pages in memory; a list of them has %.0f kB, and takes %.0f ms of a processor on the leader, to read them %.0f ms\n",
		  warmth($cluster, $leader), (-s "$heir->{dir}/pg_quorum/cached") / 1024,
		  @cost{ $leader->{name}, $heir->{name} };
	}
	my ($first, @more) = reads($cluster, $leader, 10);
	my $held = buffers_of($cluster, $leader);
	my @cached = map { sprintf '%.0f', cached($_) } $cluster->nodes;
	my $at = time();
	my $next = change($cluster, $leader, $fault);
	printf
	  "%% of their data that the servers had in memory: @cached; the new leader has %.0f, and %.0f of the old one's shared buffers; the change took %.1f s\n",
	  cached($next), in_common($held, buffers_of($cluster, $next)), time() - $at;
	my @rates = map { $_ / mean(@more) } $first, reads($cluster, $next, $option{seconds});
	printf "first second of new clients: %.2f on the warm leader, %.2f on the new one\n", @rates[ 0, 1 ];
	return ($next, \@rates);
}

# Restart any server that the previous round killed, and wait until it is a healthy standby.
sub bring_back
{
	my ($cluster, $leader) = @_;

	for my $node (grep { !$cluster->pids($_) } $cluster->nodes)
	{
		$cluster->start($node);
		$cluster->wait_for(300, "$node->{name} is back", sub { return !$cluster->complaints($leader) });
		confine($cluster, $node) if $option{memory};
	}
	return;
}

my $clusters = 0;

sub round
{
	my ($times, $fault) = @_;
	my $scale = int($times * BUFFERS_MB / MB_OF_SCALE / ($option{updated} ? 2 : 1)) + 1;    # updating all rows doubles the size
	my (%rates, %unchanged);

	for my $extension (1, 0)
	{
		my $cluster = QuorumNodes->new(
			bindir => $option{bindir},
			extension => $extension,
			count => $extension ? 3 : 2,
			settings => $settings,
			prefix => 'warm' . ++$clusters . '-');
		my $leader = $cluster->create;
		my @changes;
		QuorumNodes::run_or_die($cluster->bin('pgbench'),
			'-i', '-q', '-s', $scale, '-h', $workspace, '-p', $leader->{port}, '-U', 'postgres', 'postgres');
		$cluster->query($leader, $_)
		  for 'CREATE EXTENSION pg_buffercache', $option{updated} ? 'UPDATE pgbench_accounts SET abalance = 1' : (),
		  'VACUUM ANALYZE', 'CHECKPOINT';

		# Apply the memory limit only after the bulk load, which would otherwise stall a server for longer
		# than its lease.  Evict the cached files first, because they would not be charged to the cgroup.
		wait_for_standbys($cluster, $leader);
		for my $node ($option{memory} ? $cluster->nodes : ()) { make_cold($cluster, $node); confine($cluster, $node) }
		for my $change (0 .. ($extension ? $option{rounds} - 1 : 0))
		{
			bring_back($cluster, $leader);
			($leader, $changes[$change]) = measure($cluster, $leader, $fault, $change == 0 ? WARM_UP : 1);
		}
		($unchanged{$extension}, @{ $rates{$extension} }) = map {
			my $second = $_;
			median(map { $_->[$second] } @changes)
		} 0 .. $option{seconds};
		$cluster->signal_all($_, 'KILL') for $cluster->nodes;
		QuorumNodes::reap();
		printf "%s, %d times shared_buffers, %s, of the warm rate in each second: %s\n",
		  $extension ? 'pg_quorum' : 'plain', $times, $fault,
		  join ' ', map { sprintf '%.2f', $_ } @{ $rates{$extension} };
	}
	printf
	  "warm: times=%d fault=%s first_second=%.2f first_5=%.2f all=%.2f plain_first_second=%.2f plain_first_5=%.2f plain_all=%.2f unchanged_first_second=%.2f\n",
	  $times, $fault,
	  (map { my @of = @$_; ($of[0], mean(@of[ 0 .. min(4, $#of) ]), mean(@of)) } @rates{ 1, 0 }), $unchanged{1};
	return;
}

for my $times (split /[ ,]+/, $option{times}) { round($times, $_) for split /[ ,]+/, $option{fault} }
