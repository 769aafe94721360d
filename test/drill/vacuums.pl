#!/usr/bin/perl
# vacuums.pl
#	  Does autovacuum run as often in a cluster whose leader changes again and again?
#
# Beside the cluster runs a plain server, which never changes.  Both get the same updates, on tables that are due for a
# vacuum after a few seconds, and on one that is due later than the leader changes: without the counters of the
# former leaders nobody would ever vacuum it.
#
# usage: vacuums.pl --bindir DIR [--changes N] [--between SECONDS] [--fault planned|kill]
# exit status: 0 each table had at least nine tenths of the vacuums that the plain server made; else 1.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use Getopt::Long ();
use QuorumNodes;
use Time::HiRes qw(time sleep);

my %option = (changes => 10, between => 60, fault => 'planned');
Getopt::Long::GetOptions(\%option, 'bindir=s', 'changes=i', 'between=i', 'fault=s')
  or die "usage: vacuums.pl --bindir DIR [--changes N] [--between SECONDS] [--fault planned|kill]\n";

use constant { TICK => 0.5, FIRST_VACUUM => 50, SCALE_FACTOR => 0.2 };

# Seconds until a table is due, rows.  ANALYZE is due in half that time and counts the dead rows anew, so for the last
# table even that half must be longer than the time between two changes.
my %tables = (quick => [ 3, 5000 ], steady => [ 20, 50_000 ], slow => [ 2.5 * $option{between}, 100_000 ]);

$| = 1;
my ($workspace) = QuorumNodes::open_workspace('vacuums');
$SIG{$_} = sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }
  for qw(INT TERM HUP);
END { my $status = $?; QuorumNodes::close_workspace($status == 0) if defined $workspace; $? = $status }

my %next_row;

# The updates of one tick, as one statement for each table.
sub updates
{
	my @sql;

	for my $name (sort keys %tables)
	{
		my ($due, $rows) = @{ $tables{$name} };
		my $count = int((FIRST_VACUUM + SCALE_FACTOR * $rows) / $due * TICK) + 1;
		my $from = $next_row{$name} // 0;
		$next_row{$name} = ($from + $count) % $rows;
		push @sql, "UPDATE $name SET n = n + 1 WHERE i >= $from AND i < " . ($from + $count);
	}
	return @sql;
}

my %server;
for my $extension (1, 0)
{
	my $cluster = QuorumNodes->new(
		bindir => $option{bindir},
		extension => $extension,
		count => $extension ? 3 : 2,
		prefix => $extension ? 'n' : 'plain',
		settings => "autovacuum_naptime = 1s\nlog_autovacuum_min_duration = 0\n");
	$server{$extension} = { cluster => $cluster, leader => $cluster->create };
	for my $name (sort keys %tables)
	{
		$cluster->query($server{$extension}{leader}, $_)
		  for "CREATE TABLE $name (i int PRIMARY KEY, n int NOT NULL)",
		  "INSERT INTO $name SELECT i, 0 FROM generate_series(0, $tables{$name}[1] - 1) i", "VACUUM ANALYZE $name";
	}
}

sub find_leader
{
	my ($of) = @_;

	$of->{cluster}->wait_for(
		60,
		'a leader',
		sub {
			my ($found) = grep {
				my ($status, $text) = $of->{cluster}->psql($_, 'SELECT NOT pg_is_in_recovery()');
				$status == 0 && $text eq "t\n"
			} $of->{cluster}->nodes;
			$of->{leader} = $found if $found;
			return defined $found;
		});
	return;
}

sub write_to
{
	my ($of, $sql) = @_;

	while (($of->{cluster}->psql($of->{leader}, $sql))[0] != 0) { find_leader($of) }
	return;
}

sub change
{
	my ($of) = @_;
	my ($cluster, $old) = @$of{qw(cluster leader)};

	if ($option{fault} eq 'kill')
	{
		$cluster->signal_all($old, 'KILL');
		find_leader($of);
		$cluster->start($old);
	}
	else { $cluster->query($old, 'SELECT quorum.switchover()') }
	return;
}

my $begin = time();
my $changes = 0;
while (time() - $begin < $option{between} * ($option{changes} + 1))
{
	my $tick = time();

	for my $sql (updates()) { write_to($server{$_}, $sql) for 1, 0 }
	if ($changes < $option{changes} && time() - $begin > $option{between} * ($changes + 1))
	{
		change($server{1});
		$changes++;
	}
	my $left = TICK - (time() - $tick);
	sleep $left if $left > 0;
}

my %ran;
for my $extension (1, 0)
{
	for my $node ($server{$extension}{cluster}->nodes)
	{
		/automatic vacuum of table "postgres\.public\.(\w+)"/ and $ran{$1}[$extension]++
		  for QuorumNodes::read_lines($node->{log});
	}
}
my $missed = 0;
for my $name (sort { $tables{$a}[0] <=> $tables{$b}[0] } keys %tables)
{
	my ($plain, $with) = map { $_ // 0 } @{ $ran{$name} // [] }[ 0, 1 ];
	print "$name: $with vacuums through $changes changes of the leader, $plain on a plain server\n";
	$missed = 1 if !$plain || $with < 0.9 * $plain - 1;
}
exit $missed;
