#!/usr/bin/perl
# calm.pl
#	  Does a busy cluster without any fault keep its leader?  pgbench writes for some minutes,
#	  and every change of leader in them is a false failover.
#
# With --pauses all processes of the leader stand still for 100 to 1,500 ms, again and again, as
# those of a virtual machine do whose host is busy or moves it.  No pause may cause a failover.
#
# With --freezes (as root) each node has its data and its server log on a file system of its own.
# These are frozen for 100 to 1,500 ms, as for a disk snapshot.  No freeze may cause a failover.
#
# usage: calm.pl --bindir DIR [--minutes N] [--clients N] [--nodes N] [--lease MILLISECONDS] [--allowed N] [--pauses | --freezes] [--draw SEED]
# exit status: 0 no more false failovers than allowed, and every client was served; else 1.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin", "$FindBin::RealBin/../perl";
use File::Copy ();
use File::Path ();
use FreezableDisks;
use QuorumNodes;
use Getopt::Long ();
use List::Util qw(max);
use POSIX ();
use Time::HiRes qw(time sleep);

my @pause = (0.1, 1.5);    # seconds: the shortest and the longest
my @between = (1, 10);     # likewise, between a whole cluster and the next pause
my $overslept = 0.1;       # who was to end a pause came so much later: its length was not one of these
my $whole_limit = 120;     # seconds until a cluster that changed its leader is whole again

my %option = (minutes => 30, clients => 16, nodes => 3, lease => 0, allowed => 0, draw => int(rand 1_000_000));
my $usage = "usage: calm.pl --bindir DIR [--minutes N] [--clients N] [--nodes N] [--lease MILLISECONDS] [--allowed N] [--pauses | --freezes] [--draw SEED]\n";
Getopt::Long::GetOptions(\%option, 'bindir=s', 'minutes=i', 'clients=i', 'nodes=i', 'lease=i', 'allowed=i', 'pauses', 'freezes', 'draw=i') or die $usage;
die $usage if $option{pauses} && $option{freezes};
$option{minutes} >= 1 or die "MINUTES is at least 1\n";
srand $option{draw};

$| = 1;
my $disks = $option{freezes} && FreezableDisks->new;
my ($workspace) = QuorumNodes::open_workspace('calm');
my $remove = 0;
$SIG{$_} = sub { $remove = 1; print "\ninterrupted\n"; exit 130 } for qw(INT TERM HUP);
END
{
	local $? = $?;
	QuorumNodes::close_workspace($remove && !$disks);
	if ($disks && $workspace)
	{
		File::Copy::copy("$_/server.log", "$_.log") for glob "$workspace/disk*";
		$disks->unmount_all;
		File::Path::remove_tree($workspace) if $remove;
	}
}

my $cluster = QuorumNodes->new(bindir => $option{bindir}, extension => 1, count => $option{nodes},
	settings => $option{lease} ? "quorum.lease_duration = $option{lease}\n" : '');
for my $node ($disks ? $cluster->nodes : ())
{
	$node->{disk} = "$workspace/disk$node->{number}";
	$disks->mount($node->{disk});
	@$node{qw(dir log)} = ("$node->{disk}/data", "$node->{disk}/server.log");
}
my $leader = $cluster->create;
my $term = $cluster->query($leader, 'SELECT term FROM quorum.status');
my $end;

# pgbench goes on with the next leader when it has lost one.  Returns the pid of who sees to that.
sub start_load
{
	my $ports = join ',', map { $_->{port} } $cluster->nodes;
	my $hosts = join ',', map { $workspace } $cluster->nodes;
	my $target = "host=$hosts port=$ports user=postgres dbname=postgres target_session_attrs=read-write connect_timeout=5";

	defined(my $pid = fork()) or die "fork: $!\n";
	return $pid if $pid;
	$SIG{$_} = 'DEFAULT' for qw(INT TERM HUP);
	while ((my $left = int($end - time())) > 0)
	{
		my ($status, $text) = QuorumNodes::run($cluster->bin('pgbench'), '-n', '-c', $option{clients}, '-j', 2, '-T', $left, '-P', 60, $target);
		QuorumNodes::write_file("$workspace/pgbench.out", '>>', "$text\nended with status $status\n");
		last if $status != 0 && !$option{pauses} && !$disks;
		sleep 0.1 if $status != 0;
	}
	POSIX::_exit(0);
}

sub terms { return map { ($cluster->psql($_, 'SELECT term FROM quorum.status'))[1] =~ /^(\d+)$/m ? $1 : 0 } $cluster->nodes }

# Every member takes part again; the leader.
sub wait_until_whole
{
	my $found;
	my @complaints = ('nobody leads');
	my $limit = time() + $whole_limit;
	while (@complaints)
	{
		die "not every member is whole after $whole_limit s:\n", map { "  $_\n" } @complaints if time() > $limit;
		($found) = grep { ($cluster->psql($_, 'SELECT role, gate FROM quorum.status'))[1] =~ /^leader\|open$/m } $cluster->nodes;
		@complaints = $cluster->complaints($found) if $found;
		sleep 0.2 if @complaints;
	}
	return $found;
}

# All processes of the node stand still; for how long they really did.
sub pause_node
{
	my ($node, $length) = @_;
	my @pids = $cluster->pids($node);
	my $since = time();

	kill 'STOP', @pids;
	$cluster->signal_all($node, 'STOP');
	my $left = $since + $length - time();
	sleep $left if $left > 0;
	$cluster->signal_all($node, 'CONT');
	return time() - $since;
}

# Until the end; how many failovers there were after pauses that took longer than they should.
sub pause_leaders
{
	my ($pauses, $excused) = (0, 0);
	my $last = $term;

	while (time() < $end)
	{
		my $node = wait_until_whole();
		sleep $between[0] + rand($between[1] - $between[0]);
		my $length = $pause[0] + rand($pause[1] - $pause[0]);
		my $real = pause_node($node, $length);
		$pauses++;
		wait_until_whole();
		my $now = max(terms());
		next if $now == $last;
		my $late = $real > $length + $overslept;
		printf "pause %d, of %s for %.0f ms (%.0f drawn): term %d, then %d%s\n",
		  $pauses, $node->{name}, 1000 * $real, 1000 * $length, $last, $now, $late ? '; not counted, it took longer than it should' : '';
		$excused += $now - $last if $late;
		$last = $now;
	}
	print "$pauses pauses\n";
	return $excused;
}

# Freeze the disks of the leader, a standby, all standbys and all nodes in turn, until the end.
# Returns the number of failovers after freezes that took longer than the longest allowed one.
sub freeze_disks
{
	my @kinds = ('the leader', 'a standby', 'all standbys', 'all nodes');
	my ($freezes, $excused, $last) = (0, 0, $term);
	my %lengths;

	while (time() < $end)
	{
		my $node = wait_until_whole();
		my @standbys = grep { $_ != $node } $cluster->nodes;
		my $kind = $freezes++ % @kinds;
		my @frozen = @{ ([$node], [ $standbys[ rand @standbys ] // () ], \@standbys, [ $cluster->nodes ])[$kind] };

		sleep $between[0] + rand($between[1] - $between[0]);
		my $real = $disks->freeze(rand() < 0.5 ? $pause[1] : $pause[0] + rand($pause[1] - $pause[0]), map { $_->{disk} } @frozen);
		push @{ $lengths{ $kinds[$kind] } }, 1000 * $real;
		wait_until_whole();
		my $now = max(terms());
		next if $now == $last;
		my $late = $real > $pause[1] + $overslept;
		printf "freeze %d, of %s for %.0f ms: term %d, then %d%s\n", $freezes, $kinds[$kind], 1000 * $real, $last, $now,
		  $late ? '; not counted, it took longer than it should' : '';
		$excused += $now - $last if $late;
		$last = $now;
	}
	printf "%d freezes of %s, the longest for %.0f ms\n", scalar @{ $lengths{$_} }, $_, max(@{ $lengths{$_} }) for grep { $lengths{$_} } @kinds;
	return $excused;
}

my $lease = $cluster->query($leader, 'SHOW quorum.lease_duration');
printf "%d nodes, lease %s, pgbench with %d clients for %d minutes%s\n", @option{qw(nodes)}, $lease, @option{qw(clients minutes)},
  $option{pauses} ? ", pauses of the leader drawn with SEED=$option{draw}" : $disks ? ", file system freezes drawn with SEED=$option{draw}" : '';
QuorumNodes::run_or_die($cluster->bin('pgbench'), '-i', '-q', '-s', $option{clients}, '-h', $workspace, '-p', $leader->{port}, '-U', 'postgres', 'postgres');
$end = time() + 60 * $option{minutes};
my $load = start_load();
my $excused = $option{pauses} ? pause_leaders() : $disks ? freeze_disks() : 0;
waitpid($load, 0);

my @output = QuorumNodes::read_lines("$workspace/pgbench.out");
my $transactions = 0;
$transactions += $_ for map { /^number of transactions actually processed: (\d+)/ ? $1 : () } @output;
my $failed = grep { /^ended with status [^0]/ } @output;

# Every election takes a term, also one that failed.
my $failovers = max(terms()) - $term - $excused;
my @said = grep { /quorum: (?:leader .* lost|stepped down|resigned|elected leader)/ } map { QuorumNodes::read_lines($_->{log}) } $cluster->nodes;
if ($failovers) { print map { "   $_\n" } @said }
print "pgbench failed:\n", map { "   $_\n" } @output[ max(0, @output - 20) .. $#output ] if $failed && !$failovers;
printf "\ncalm: nodes=%d lease=%s clients=%d minutes=%d%s transactions=%d tps=%.0f false_failovers=%d\n",
  $option{nodes}, $lease, $option{clients}, $option{minutes}, $option{pauses} || $disks ? " seed=$option{draw}" : '', $transactions,
  $transactions / 60 / $option{minutes}, $failovers;
$remove = $failovers <= $option{allowed} && ($failed == 0 || $failovers > 0 || $option{pauses} && $excused > 0);
print "the servers' logs are in $workspace\n" if !$remove;
exit !$remove;
