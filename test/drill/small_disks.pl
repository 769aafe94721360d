#!/usr/bin/perl
# small_disks.pl
#	  Test that a cluster keeps accepting writes while members are down and it writes more WAL than fits on
#	  any disk.
#
# Each server has its own small in-memory file system.  All settings have their defaults, except those needed
# to run several servers on one machine.
#
# usage: small_disks.pl --bindir DIR --writer FILE [--sizes "MB MB MB"] [--away N] [--write MB] [--witness] [--slot] [--late] [--archive MB]
#                       [--limit MILLISECONDS] [--story]
# --slot: create an inactive replication slot on the leader, as a stalled backup tool would leave
# --late: add a standby with a replay delay of one hour
# --archive: make archive_command fail until this much WAL has been written
# exit status: 1 if writes pause for longer than a nonzero --limit, an acknowledged row is lost, a server runs
# out of disk space, or a stopped member does not become healthy again.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use QuorumNet;
use QuorumNodes;
use Writers;
use Getopt::Long ();
use List::Util qw(max sum0);
use Time::HiRes qw(time sleep);

my $pause_ms = 300;    # ignore shorter pauses, which a slow disk can cause
my $bulk = 40;    # megabytes per batch of the bulk load
my $stands_still = 30;    # fail after this many seconds without new WAL
my $return_limit = 180;
my @arguments = @ARGV;
my %option = (sizes => '1000 1000 1000', away => 1, write => 2400, limit => 0, archive => 0);
Getopt::Long::GetOptions(
	\%option, 'bindir=s', 'writer=s', 'sizes=s', 'away=i', 'write=i',
	'witness', 'slot', 'late', 'archive=i', 'limit=i', 'story')
  or die
  "usage: small_disks.pl --bindir DIR --writer FILE [--sizes \"MB MB MB\"] [--away N] [--write MB] [--witness] [--slot] [--late] [--archive MB]"
  . " [--limit MILLISECONDS] [--story]\n";
my @sizes = $option{sizes} =~ /\d+/g;
@sizes >= ($option{witness} ? 2 : 3) or die "SIZES has a number for each server with data\n";
($option{away} >= 0 && $option{away} < (@sizes + !!$option{witness}) / 2)
  or die "AWAY is less than half of the members\n";

if (defined(my $why = QuorumNet::missing()))
{
	print "skipped: $why\n";
	exit 0;
}
QuorumNet::enter(@arguments);
QuorumNodes::use_network(@sizes + !!$option{witness} + !!$option{late});
$| = 1;
my ($workspace, $writer) = QuorumNodes::open_workspace('disks', $option{writer});
my ($writers, $bulk_pid, $remove) = (undef, undef, 0);
$SIG{$_} = sub { $remove = 1; print "\ninterrupted\n"; exit 130 }
  for qw(INT TERM HUP);

END
{
	my $status = $?;
	kill 'KILL', -$bulk_pid if defined $bulk_pid;
	$writers->stop if defined $writers;
	QuorumNodes::close_workspace($remove) if defined $workspace;
	$? = $status;
}

my $cluster = QuorumNodes->new(
	bindir => $option{bindir},
	extension => 1,
	count => scalar @sizes,
	witness => $option{witness},
	settings => $option{archive} ? "archive_mode = on\narchive_command = 'test -e $workspace/archive'\n" : '');
my @servers = $cluster->nodes;
put_on_disk($servers[$_], $sizes[$_]) for 0 .. $#sizes;
my $first = $cluster->create;
my $late = $option{late} ? add_late() : undef;
$cluster->query($first, 'CREATE TABLE drill (id bigint PRIMARY KEY)');
$cluster->query($first, 'CREATE ROLE app LOGIN');
$cluster->query($first, 'GRANT INSERT ON drill TO app');
$cluster->query($first, q{SELECT pg_create_physical_replication_slot('backup', true)}) if $option{slot};

sub put_on_disk
{
	my ($node, $megabytes) = @_;
	$node->{disk} = "$node->{dir}.disk";
	QuorumNodes::network()->mount($node->{disk}, $megabytes);
	$node->{dir} = "$node->{disk}/data";
	return;
}

# Add a delayed standby as a learner, on a disk of the smallest size.  healthy() ignores this member.
sub add_late
{
	my $number = 1 + @sizes + !!$option{witness};
	local $ENV{QUORUM_PORTS} = 1 + max(map { $_->{quorum_port} } $cluster->nodes, $cluster->{witness} // ());
	my ($port, $quorum_port) = QuorumNodes::free_ports(2);
	my $node = {
		name => 'late',
		number => $number,
		host => QuorumNodes::network()->address($number),
		dir => "$workspace/late",
		log => "$workspace/late.log",
		port => $port,
		quorum_port => $quorum_port
	};
	put_on_disk($node, (sort { $a <=> $b } @sizes)[0]);
	local $cluster->{settings} = "$cluster->{settings}quorum.replay_delay = '1h'\n";
	$cluster->clone($first, $node);
	$cluster->query($first, "SELECT quorum.add_member('late', '$node->{host}:$quorum_port', kind => 'learner')");
	$cluster->wait_for(
		60,
		'the late member follows',
		sub { ($cluster->psql($node, 'SELECT reason FROM quorum.status'))[1] =~ /late/ });
	return $node;
}

sub acknowledged
{
	return map { /^A (\S+) \d+ (\d+)$/ ? [ $1 / 1000, $2 ] : () } QuorumNodes::read_lines("$workspace/writer.out");
}

# Return the server that currently accepts writes, or nothing.
sub leader
{
	for my $node (@servers)
	{
		return $node
		  if -e "$node->{dir}/postmaster.pid"
		  && ($cluster->psql($node, 'SELECT gate FROM quorum.status'))[1] eq "open\n";
	}
	return;
}

sub written
{
	my $leader = leader() // return;
	my ($status, $text) = $cluster->psql($leader, q{SELECT (pg_current_wal_lsn() - '0/0') / 1048576});
	return $status == 0 && $text =~ /^(\d+)/ ? $1 : undef;
}

sub used
{
	my ($status, $text) = QuorumNodes::run('df', '--output=used', '-BM', map { $_->{disk} } @servers, $late // ());
	return join(' ', $text =~ /(\d+)M/g);
}

# Print the server log lines around a write pause, with times in milliseconds since its start.
sub tell_story
{
	my ($since, $until) = @_;
	my @lines;
	for my $node (@servers, $late // ())
	{
		push @lines,
		  map { /^(\d+\.\d+) (.*)/ && $1 > $since - 1.5 && $1 < $until + 0.2 ? [ $1, $node->{name}, $2 ] : () }
		  QuorumNodes::read_lines($node->{log});
	}
	printf "%+8.0f ms  %-4s %s\n", 1000 * ($_->[0] - $since), @$_[ 1, 2 ] for sort { $a->[0] <=> $b->[0] } @lines;
	return;
}

# Wait until the bulk load has written this much more WAL.  Dies if writing stalls.
sub write_wal
{
	my ($megabytes) = @_;
	my ($last, $at) = (written() // 0, time());
	my $until = $last + $megabytes;
	while ($last < $until)
	{
		sleep 1;
		QuorumNodes::reap();
		my $now = written() // $last;
		($last, $at) = ($now, time()) if $now > $last;
		die "nobody has taken writes for $stands_still s; MB used: ${\used()}\n" if time() > $at + $stands_still;
	}
	return;
}

sub healthy
{
	my $leader = leader() // return 0;
	QuorumNodes::reap();
	return !grep { !/^there are|^late / } $cluster->complaints($leader);
}

$writers = Writers->start(
	program => $writer,
	rate => 200,
	first => 1,
	patience => 1000,
	clients => 1,
	output => "$workspace/writer.out",
	servers => [ map { "$_->{host}:$_->{port}" } @servers ]);
$cluster->wait_for(30, 'the writer writes', sub { acknowledged() >= 100 });
my $begun = time();
my @away = @servers[ @servers - $option{away} .. $#servers ];
for my $node (@away)
{
	kill 'INT', $cluster->postmaster_pid($node);
	$cluster->wait_for(60, "$node->{name} stops", sub { QuorumNodes::reap(); !$cluster->pids($node) });
}
$bulk_pid = $cluster->start_bulk($bulk);
my $fine = eval {
	if ($option{archive})
	{
		write_wal($option{archive});
		QuorumNodes::write_file("$workspace/archive", '>', '');
	}
	write_wal($option{write} - $option{archive});
	printf "%d MB written in %.0f s while %s away; MB used: %s\n", $option{write}, time() - $begun,
	  join(' and ', map { $_->{name} } @away) || 'nobody was', used();
	my $back = time();
	$cluster->start($_) for @away;
	$cluster->wait_for($return_limit, 'every member is healthy', sub { healthy() });
	printf "every member is healthy again after %.1f s\n", time() - $back;
	1;
};
print $@ if !$fine;
my $leader = leader();
$cluster->stop_bulk($bulk_pid, $leader) if $leader;
undef $bulk_pid if $leader;
$writers->stop;
undef $writers;

my @acks = grep { $_->[0] > $begun } acknowledged();
my @pauses =
  map { [ @acks[ $_ - 1, $_ ] ] } grep { 1000 * ($acks[$_][0] - $acks[ $_ - 1 ][0]) > $pause_ms } 1 .. $#acks;
for my $pause (@pauses)
{
	printf "no write for %.0f ms, %.1f s after the beginning\n", 1000 * ($pause->[1][0] - $pause->[0][0]),
	  $pause->[0][0] - $begun;
	tell_story($pause->[0][0], $pause->[1][0]) if $option{story};
}
my %there = $leader ? map { $_ => 1 } split /\n/, $cluster->query($leader, 'SELECT id FROM drill') : ();
my $lost = $leader ? grep { !$there{ $_->[1] } } acknowledged() : -1;
my $longest = max(0, map { 1000 * ($_->[1][0] - $_->[0][0]) } @pauses);
my $ended = sum0 map {
	scalar grep { /No space left on device/ && /PANIC|FATAL/ }
	  QuorumNodes::read_lines($_->{log})
} @servers, $late // ();
my $cloned = sum0 map {
	scalar grep { /cloned and is following/ }
	  QuorumNodes::read_lines($_->{log})
} @servers, $late // ();
$fine &&= $lost == 0 && $ended == 0 && (!$option{limit} || $longest <= $option{limit});
$remove = $fine;
print "the servers' logs are in $workspace\n" if !$remove;
printf
  "\nsmall-disks: sizes=%s%s away=%d written_mb=%d pauses=%d longest_ms=%.0f acked=%d lost=%d cloned=%d full=%d %s\n",
  join('+', @sizes),
  join('', map { $option{$_} ? "+$_" : '' } qw(witness slot late archive)), $option{away}, $option{write},
  scalar @pauses, $longest, scalar acknowledged(), $lost,
  $cloned, $ended, $fine ? 'passed' : 'FAILED';
exit !$fine;
