#!/usr/bin/perl
# regions.pl
#	  Measure a cluster across three regions: commits beside plain PostgreSQL, and pauses beside Patroni.
#
# Each cluster has one host in each region, and so has Patroni's etcd.  Patroni runs last, because its processes use
# the processors even when idle.  docs/internals/measuring.md describes the method.
#
# usage: regions.pl --bindir DIR --root DIR --writer FILE --relay FILE [--rtt 'MS ...'] [--jitter MS] [--loss PERCENT]
#	[--rounds N] [--no-commits] [--no-patroni] [--keep]
# exit status: 1 if pg_quorum loses an acknowledged row.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use File::Spec ();
use Getopt::Long ();
use List::Util qw(first max);
use PatroniCluster;
use QuorumMedian;
use QuorumNet;
use QuorumNodes;
use ServerTime;
use Time::HiRes qw(sleep time);
use Writers;

my @arguments = @ARGV;
my %option = (rtt => 80, rounds => 5, commits => 1, patroni => 1);
Getopt::Long::GetOptions(\%option,
	qw(bindir=s root=s writer=s relay=s rtt=s jitter=i loss=f rounds=i commits! patroni! keep))
  and $option{rounds} > 0
  or die "usage: regions.pl --bindir DIR --root DIR --writer FILE --relay FILE [--rtt 'MS ...'] [--jitter MS]\n"
  . "\t[--loss PERCENT] [--rounds N] [--no-commits] [--no-patroni] [--keep]\n";

my @client_counts = (1, 8);
my $turn_seconds = 3;
my @faults = ('Postmaster killed', 'Switchover', 'Host lost');

if (defined(my $why = QuorumNet::missing())) { die "cannot make network namespaces: $why\n" }
QuorumNet::enter(@arguments);
STDOUT->autoflush(1);
QuorumNodes::use_network(9, File::Spec->rel2abs($option{relay}), 1);
my ($workspace, $writer, $root) = QuorumNodes::open_workspace('regions', @option{qw(writer root)});
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0 && !$option{keep}); $? = $status }    ## no critic (RequireLocalizedPunctuationVars)
local $ENV{HOME} = $workspace;
ServerTime::adopt_orphans();

my $versions = $option{patroni}
  && (PatroniCluster::versions() // die "Patroni or etcd is not installed; PATRONI=0 omits the comparison\n");
my $network = QuorumNodes::network();
my $bindir = $root . $option{bindir};
my $next_id = 1;
my @load_averages;
my $round_trip_s = QuorumNet::longest_round_trip($option{rtt}) / 1000;

sub note_load { push @load_averages, (split ' ', (QuorumNodes::read_lines('/proc/loadavg'))[0])[0]; return }

# Create the clients' tables, require a password for replication, and move the hosts apart.
sub prepare
{
	my ($servers) = @_;
	my ($first) = $servers->nodes;

	$servers->query($first, <<"END");
ALTER ROLE postgres PASSWORD '$PatroniCluster::password';
CREATE ROLE app LOGIN;
CREATE TABLE drill (id bigint PRIMARY KEY);
CREATE TABLE counters AS SELECT generate_series(0, 99) AS id, 0 AS n;
GRANT ALL ON drill TO app
END
	$servers->add_rule('host replication postgres all scram-sha-256');
	return $network->spread(@option{qw(rtt jitter loss)}, map { $_->{number} } $servers->nodes);
}

sub start_cluster
{
	my ($prefix, $hosts_in_use, @options) = @_;
	my $servers = QuorumNodes->new(bindir => $bindir, count => 3, prefix => $prefix, @options);

	for my $node ($servers->nodes)
	{
		$node->{number} += $hosts_in_use;
		$node->{host} = $node->{known} = $network->address($node->{number});
	}
	$servers->create;
	prepare($servers);
	return $servers;
}

# ---- commits --------------------------------------------------------------------------------

sub commit_rate
{
	my ($servers, $clients) = @_;
	my ($leader) = $servers->nodes;
	my $output = QuorumNodes::run_or_die($servers->bin('pgbench'),
		'-n', '-f', "$workspace/update.sql", '-c', $clients, '-T', $turn_seconds,
		"host=$workspace port=$leader->{port} user=postgres dbname=postgres");
	return $output =~ /^tps = ([\d.]+)/m ? $1 : die "pgbench has printed no rate: $output\n";
}

# Return the rows of the table for the commit rates.  The clusters take turns, and each pair of turns gives a ratio.
sub measure_commits
{
	my ($quorum, $plain) = @_;
	my @rows;

	QuorumNodes::write_file("$workspace/update.sql", '>', "UPDATE counters SET n = n + 1 WHERE id = :client_id\n");
	for my $clients (@client_counts)
	{
		my %rates;
		for my $pair (1 .. $option{rounds})
		{
			push @{ $rates{$_} }, commit_rate($_, $clients) for $pair % 2 ? ($plain, $quorum) : ($quorum, $plain);
		}
		push @rows,
		  sprintf "| Commits per second, %d client(s) | %.1f | %.1f, plain PostgreSQL | %.2f (%.2f to %.2f) |\n",
		  $clients, (map { median(@{ $rates{$_} }) } $quorum, $plain),
		  with_interval(map { $rates{$quorum}[$_] / $rates{$plain}[$_] } 0 .. $option{rounds} - 1);
		note_load();
	}
	return @rows;
}

# ---- pauses ---------------------------------------------------------------------------------

# Start a client that knows only this server, so that no timeout of a client is part of the pause.
sub start_writer
{
	my ($node) = @_;

	return Writers->start(
		program => $writer,
		output => "$node->{log}.writer",
		rate => 200,
		first => $next_id += 1_000_000,
		patience => 3000,
		clients => 1,
		servers => ["$node->{host}:$node->{port}"]);
}

# Return the acknowledged writes as [time in ms, port, ID], in order of time.
sub writes_of
{
	my (@writers) = @_;
	my @writes = sort { $a->[0] <=> $b->[0] }
	  map { /^A (\S+) (\d+) (\d+)$/ ? [ $1, $2, $3 ] : () } map { QuorumNodes::read_lines($_->{output}) } @writers;
	return @writes;
}

# Call $fault while the clients write.  Returns the longest time in seconds between two acknowledged writes, the time
# from the fault to the new leader's first one, the new leader, and the IDs of the acknowledged rows.
sub pause_after
{
	my ($servers, $leader, $fault) = @_;
	my @writers = map { start_writer($_) } $servers->nodes;

	$servers->wait_for(60, 'a client writes', sub { scalar writes_of(@writers) });
	sleep 1 + rand $PatroniCluster::settings{loop_wait};    # the fault must not depend on the phase of Patroni's loop
	QuorumNodes::note_segments($servers->pids($leader));
	my $fault_at = 1000 * time();
	$fault->();
	$servers->wait_for(
		120,
		'another server accepts writes',
		sub { (writes_of(@writers))[-1][1] != $leader->{port} },
		sub { QuorumNodes::reap(); sleep 0.1 });
	sleep 2;    # Patroni's new primary may commit alone at first, and then wait for a standby
	$_->stop for @writers;

	my @writes = writes_of(@writers);
	my $pause = max map { $writes[$_][0] - $writes[ $_ - 1 ][0] } grep { $writes[$_][0] > $fault_at } 1 .. $#writes;
	my $resumed = first { $_->[1] != $leader->{port} } @writes;
	return (
		$pause / 1000,
		($resumed->[0] - $fault_at) / 1000,
		$servers->by_port($writes[-1][1]),
		map { $_->[2] } @writes);
}

# %system has functions of the leader: "switch_over", "kill_host", "restart" and "restart_host", which start what a
# fault has ended, and "await_health", which returns the lease in seconds.  Returns { fault => [pauses] }, the number
# of lost rows, and { fault => [round trips until the new leader's first commit] }.
sub measure_pauses
{
	my ($title, $servers, %system) = @_;
	my ($leader) = $servers->nodes;
	my (%pauses, %round_trips, @acknowledged);
	my %steps = (
		'Postmaster killed' => [ sub { kill 'KILL', $servers->postmaster_pid(@_) }, $system{restart} ],
		'Switchover' => [ $system{switch_over}, sub { } ],
		'Host lost' => [
			sub { $network->power_off($_[0]{number}); $system{kill_host}->(@_) },
			sub { $network->heal; $system{restart_host}->(@_) }
		]);

	for my $fault ((@faults) x $option{rounds})
	{
		my ($cause, $end) = @{ $steps{$fault} };
		my $old = $leader;

		my $lease_s = $system{await_health}->($old);
		(my $pause, my $until_commit, $leader, my @ids) = pause_after($servers, $old, sub { $cause->($old) });
		$end->($old);
		push @{ $pauses{$fault} }, $pause;

		# Before a switchover starts, the leader tests its target, and continues to commit.
		my %waited =
		  ('Postmaster killed' => $until_commit, 'Switchover' => $pause, 'Host lost' => $until_commit - $lease_s);
		push @{ $round_trips{$fault} }, $waited{$fault} / $round_trip_s if $round_trip_s;
		push @acknowledged, @ids;
		note_load();
		printf "after %d s: %s, %s: %.2f s; the new leader commits %.2f s after the fault\n", time() - $^T, $title,
		  lc $fault, $pause, $until_commit;
	}
	my %present = map { $_ => 1 } split /\n/, $servers->query($leader, 'SELECT id FROM drill');
	my $lost = grep { !$present{$_} } @acknowledged;
	printf "%s has lost %d of %d acknowledged rows\n", $title, $lost, scalar @acknowledged;
	return (\%pauses, $lost, \%round_trips);
}

sub measure_quorum
{
	my ($servers) = @_;
	my $restart = sub {
		my ($node) = @_;
		$servers->wait_for(60, 'the killed server is gone', sub { QuorumNodes::reap(); !$servers->pids($node) });
		$servers->start($node);
	};

	return measure_pauses(
		'pg_quorum',
		$servers,
		switch_over => sub { $servers->query(@_, 'SELECT quorum.switchover()') },
		kill_host => sub { $servers->signal_all(@_, 'KILL') },
		restart => $restart,
		restart_host => $restart,
		await_health => sub {
			my ($leader) = @_;
			$servers->wait_for(
				300,
				'all members are healthy, and each has a stream or a spare login',
				sub {
					!$servers->complaints($leader)
					  && !grep { ($servers->psql($_, 'SELECT count(*) FROM pg_stat_get_wal_senders()'))[1] !~ /^[1-9]/ }
					  $servers->nodes;
				},
				sub { sleep 0.5 });
			return $servers->query($leader, 'SELECT extract(epoch FROM lease_length) FROM quorum.status');
		});
}

sub measure_patroni
{
	my $patroni = PatroniCluster->new($workspace, bindir => $bindir, hosts_in_use => 6, etcd_on_hosts => 1);

	prepare($patroni->servers);
	return measure_pauses(
		$versions, $patroni->servers,
		switch_over => sub { $patroni->switch_over(@_) },
		kill_host => sub { $patroni->kill_member(@_) },
		restart => sub { },
		restart_host => sub { $patroni->start_etcd(@_); $patroni->start_patroni(@_) },
		await_health => sub { $patroni->wait_until_ready(@_); return 0 });
}

sub format_pauses { my (@pauses) = @_; return sprintf '%.2f (%.2f)', median(@pauses), max(@pauses) }

print "starting the servers in $workspace\n";
my $quorum = start_cluster('quorum', 0, extension => 1, conninfo => "user=postgres password=$PatroniCluster::password");
my @rows;
if ($option{commits})
{
	my $plain = start_cluster('plain', 3, extension => 0);
	@rows = measure_commits($quorum, $plain);
	$plain->destroy;
}
my ($ours, $lost, $round_trips) = measure_quorum($quorum);
$quorum->destroy if !$lost;
my ($theirs) = $option{patroni} && !$lost ? measure_patroni() : ();

for my $fault (@faults)
{
	push @rows, sprintf "| %s: pause in s, median (longest) | %s | %s |\n", $fault, format_pauses(@{ $ours->{$fault} }),
	  $theirs
	  ? sprintf(
		'%s, Patroni | %.2f',
		format_pauses(@{ $theirs->{$fault} }),
		median(@{ $ours->{$fault} }) / median(@{ $theirs->{$fault} }))
	  : '|';
}
push @rows, sprintf "| %s: round trips to the next commit%s, median (most) | %s | | |\n", $_,
  $_ eq 'Host lost' ? ' beyond the lease' : '', format_pauses(@{ $round_trips->{$_} })
  for grep { $round_trips->{$_} } @faults;
print "\n| Round trip of $option{rtt} ms | pg_quorum | Compared with | Ratio (95 % interval) |\n|---|---|---|---|\n",
  @rows;
printf "\nload average: %.1f (max %.1f); duration: %d s\n", median(@load_averages), max(@load_averages), time() - $^T;
exit($lost > 0);
