#!/usr/bin/perl
# rolling.pl
#	  Measure write pauses during rolling restarts.  The drill raises and then lowers max_connections and the
#	  four other settings that must not be lower on a standby than on the primary.  With --kills, it kills the
#	  leader once or twice in each step of the rolling restart.
#
# usage: rolling.pl --bindir DIR --writer FILE [--rounds N] [--limit MILLISECONDS] [--story] [--kills]
# exit status: 1 if a row is lost or the members end up with different values.  With a nonzero --limit, also if
# a command pauses writes more than once or for longer than the limit.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use QuorumNodes;
use Writers;
use Getopt::Long ();
use List::Util qw(max sum0);
use Time::HiRes qw(time sleep);

my $pause_ms = 100;    # ignore shorter pauses, which a slow disk can cause
my %option = (rounds => 1, limit => 0);
my $usage = "usage: rolling.pl --bindir DIR --writer FILE [--rounds N] [--limit MILLISECONDS] [--story] [--kills]\n";
Getopt::Long::GetOptions(\%option, 'bindir=s', 'writer=s', 'rounds=i', 'limit=i', 'story', 'kills') or die $usage;
$option{rounds} >= 1 or die "ROUNDS is at least 1\n";

$| = 1;
my ($workspace, $writer) = QuorumNodes::open_workspace('rolling', $option{writer});
my ($writers, $remove) = (undef, 0);
$SIG{$_} = sub { $remove = 1; print "\ninterrupted\n"; exit 130 }
  for qw(INT TERM HUP);

END
{
	my $status = $?;
	$writers->stop if defined $writers;
	QuorumNodes::close_workspace($remove);
	$? = $status;
}

my %step = (
	max_connections => 50,
	max_worker_processes => 4,
	max_wal_senders => 5,
	max_prepared_transactions => 10,
	max_locks_per_transaction => 36);
my $cluster =
  QuorumNodes->new(bindir => $option{bindir}, extension => 1, count => 3, settings => "shared_buffers = 16MB\n");
my $first = $cluster->create;
my %usual = map { $_ => $cluster->query($first, "SHOW $_") } keys %step;
my %larger = map { $_ => $usual{$_} + $step{$_} } keys %step;
$cluster->query($first, 'CREATE TABLE drill (id bigint PRIMARY KEY)');
$cluster->query($first, 'CREATE ROLE app LOGIN');
$cluster->query($first, 'GRANT INSERT ON drill TO app');
$writers = Writers->start(
	program => $writer,
	rate => 200,
	first => 1,
	patience => 100,
	clients => 1,
	output => "$workspace/writer.out",
	servers => [ map { "$_->{host}:$_->{port}" } $cluster->nodes ]);
$cluster->wait_for(30, 'the writer writes', sub { acknowledged() >= 100 });

# Return [Unix time, ID] for each acknowledged row.
sub acknowledged
{
	return map { /^A (\S+) \d+ (\d+)$/ ? [ $1 / 1000, $2 ] : () } QuorumNodes::read_lines("$workspace/writer.out");
}

sub leader
{
	my $leader;
	$cluster->wait_for(
		30,
		'a leader serves',
		sub {
			($leader) = grep { ($cluster->psql($_, 'SELECT gate FROM quorum.status'))[1] eq "open\n" } $cluster->nodes;
		});
	return $leader;
}

# Print the server log lines around a write pause, with times in milliseconds since its start.
sub tell_story
{
	my ($since, $until) = @_;
	my @lines;
	for my $node ($cluster->nodes)
	{
		push @lines,
		  map { /^(\d+\.\d+) (.*)/ && $1 > $since - 0.3 && $1 < $until + 0.1 ? [ $1, $node->{name}, $2 ] : () }
		  QuorumNodes::read_lines($node->{log});
	}
	printf "%+8.0f ms  %-3s %s\n", 1000 * ($_->[0] - $since), @$_[ 1, 2 ] for sort { $a->[0] <=> $b->[0] } @lines;
	return;
}

# Apply the settings with a rolling restart, and return the resulting write pauses in milliseconds.
sub change
{
	my ($what, %values) = @_;
	my $begun = time();
	my $leader = leader();
	my ($status, $text) = QuorumNodes::run(
		$cluster->bin('pg_quorum'),
		'settings', (map { "$_=$values{$_}" } sort keys %values),
		'--yes', '-d', "host=$workspace port=$leader->{port} user=postgres dbname=postgres");
	die "settings ended with status $status\n$text" if $status != 0;
	my $took = time() - $begun;
	for my $name (sort keys %values)
	{
		my %seen = map { $_->{name} => $cluster->query($_, "SHOW $name") } $cluster->nodes;
		die "$name: " . join(', ', map { "$_ has $seen{$_}" } sort keys %seen) . ", not $values{$name}\n"
		  if grep { $_ ne $values{$name} } values %seen;
	}
	my @acks = grep { $_->[0] > $begun } acknowledged();
	my @pauses =
	  map { [ @acks[ $_ - 1, $_ ] ] } grep { 1000 * ($acks[$_][0] - $acks[ $_ - 1 ][0]) > $pause_ms } 1 .. $#acks;
	tell_story($_->[0][0], $_->[1][0]) for $option{story} ? @pauses : ();
	my @ms = map { 1000 * ($_->[1][0] - $_->[0][0]) } @pauses;
	printf "%s: %.1f s, writes paused for %s ms\n", $what, $took,
	  join(' and ', map { sprintf '%.0f', $_ } @ms) || "less than $pause_ms";
	return @ms;
}

# ---- Killing the leader during a rolling restart ----------------------------------------------

# Return the result of a query, or undef if the member does not respond.
sub ask
{
	my ($node, $sql) = @_;
	my ($status, $text) = $cluster->psql($node, $sql);
	chomp $text;
	return $status == 0 ? $text : undef;
}

sub kill_server
{
	my ($node) = @_;
	kill 'KILL', $cluster->postmaster_pid($node);
	$cluster->wait_for(
		30,
		"the last processes of $node->{name} end",
		sub { QuorumNodes::reap(); !$cluster->pids($node) });
	return;
}

sub states
{
	return ask(leader(),
		q{SELECT coalesce(string_agg(member || ' ' || state, ', ' ORDER BY begun_at), '') FROM quorum.restarts})
	  // 'waiting';
}

# Return true if the rolling restart has reached $step, or if the leader no longer responds.
sub has_begun
{
	my ($leader, $step) = @_;
	my $begun = ask($leader, 'SELECT count(*) FROM quorum.restarts WHERE begun_at IS NOT NULL');
	return !defined $begun || $begun >= $step;
}

sub all_have
{
	my (%values) = @_;
	return !grep {
		my $name = $_;
		grep { (ask($_, "SHOW $name") // '') ne $values{$name} } $cluster->nodes
	} keys %values;
}

# Start a rolling restart, and kill the leader $times times once it reaches $step.  Returns the outcome as
# text.
sub change_and_kill
{
	my ($step, $times, %values) = @_;
	my $leader = leader();
	my %before = map { $_ => $cluster->query($leader, "SHOW $_") } keys %values;

	$cluster->query($leader,
		'BEGIN; ' . join('', map { "SELECT quorum.settings_set('$_', '$values{$_}'); " } sort keys %values) . 'COMMIT');
	my $written = join ' AND ',
	  map { "(SELECT setting = '$values{$_}' FROM pg_file_settings WHERE name = '$_' ORDER BY seqno DESC LIMIT 1)" }
	  sort keys %values;
	$cluster->wait_for(
		30,
		'every member has written the values',
		sub {
			!grep { (ask($_, "SELECT $written") // '') ne 't' } $cluster->nodes;
		});
	$cluster->query($leader, 'SELECT quorum.restart()');
	$cluster->wait_for(90, "step $step", sub { has_begun($leader, $step) });
	for (1 .. $times)
	{
		$leader = leader();
		kill_server($leader);
		my $killed = $leader;
		leader();
		$cluster->start($killed);
	}
	$cluster->wait_for(180, 'the plan ends', sub { states() !~ /waiting|restarting/ });
	$cluster->wait_for(90, 'every member is healthy', sub { !$cluster->complaints(leader()) });
	return
		all_have(%values) ? 'as planned'
	  : all_have(%before) ? 'given up, everything is as before'
	  : 'DIFFERENT VALUES: ' . states();
}

sub kill_in_each_step
{
	my $bad = 0;
	for my $case (
		map {
			my $times = $_;
			map {
				my $step = $_;
				map { [ $step, $times, $_ ] } 'up', 'down'
			} 1 .. 4
		} 1,
		2)
	{
		my ($step, $times, $what) = @$case;
		next if $step == 4 && $what eq 'up';    # raising the values takes only three steps
		change('up', %larger) if $what eq 'down' && !all_have(%larger);
		my $begun = time();
		my $end = change_and_kill($step, $times, $what eq 'up' ? %larger : %usual);
		$bad += $end =~ /^DIFF/;
		printf "%s, the leader is killed %s from step %d on: %s after %.0f s\n", $what, $times == 1 ? 'once' : 'twice',
		  $step, $end, time() - $begun;
		next if $end eq 'as planned';
		my ($status, $text) = QuorumNodes::run($cluster->bin('pg_quorum'),
			'restart', '--pending', '--yes', '-d',
			"host=$workspace port=${\leader()->{port}} user=postgres dbname=postgres");
		die "restart ended with status $status\n$text" if $status != 0;
	}
	return $bad;
}

my @all;
my $extra = 0;
my $bad = $option{kills} ? kill_in_each_step() : 0;
for my $round ($option{kills} ? () : 1 .. $option{rounds})
{
	for my $change ([ 'up', %larger ], [ 'down', %usual ])
	{
		my @ms = change(@$change);
		push @all, @ms;
		$extra += @ms > 1;
	}
}
$writers->stop;
undef $writers;
my @acks = map { $_->[1] } acknowledged();
my %there = map { $_ => 1 } split /\n/, $cluster->query(leader(), 'SELECT id FROM drill');
my $lost = grep { !$there{$_} } @acks;
my $longest = max(0, @all);
my $passed = $lost == 0 && $bad == 0 && (!$option{limit} || (!$extra && $longest <= $option{limit}));
printf "\nrolling: rounds=%d pauses=%d longest_ms=%.0f acked=%d lost=%d\n", $option{rounds}, scalar @all, $longest,
  scalar @acks, $lost;
$remove = $passed;
print "the servers' logs are in $workspace\n" if !$remove;
exit !$passed;
