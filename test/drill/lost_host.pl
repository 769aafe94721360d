#!/usr/bin/perl
# lost_host.pl
#	  Measure how long applications pause when the leader's host is lost, for each way of connecting.
#
# Each way has three clients, and all of them go through the same cuts.  The first sends a statement on
# an open connection after the cut, the second is waiting for a statement at the cut, and the third
# opens its first connection after the cut.  A pause lasts from the cut until the client has committed.
# Finally, statements wait for a long time while the clients' packets are dropped at random.
#
# docs/internals/measuring.md describes the method and the output.
#
# usage: lost_host.pl --bindir DIR --root DIR [--rounds N] [--loss-seconds N] [--no-patroni] [--keep] [DRIVER ...]
# exit status: 1 if an acknowledged row is lost or a client fails.  A missed target is only reported.
use strict;
use warnings;
use feature 'state';
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use Getopt::Long ();
use IO::Select ();
use IO::Socket::INET ();
use List::Util qw(first max min sum0 uniq);
use LostHostWays;
use PatroniCluster;
use POSIX ();
use QuorumDrivers;
use QuorumMedian;
use QuorumNet;
use QuorumNodes;
use QuorumQuery;
use Time::HiRes qw(sleep time);

my @arguments = @ARGV;
my %option = (rounds => 10, 'loss-seconds' => 100, patroni => 1);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'root=s', 'rounds=i', 'loss-seconds=i', 'patroni!', 'keep') and $option{rounds} > 0
  or die "usage: lost_host.pl --bindir DIR --root DIR [--rounds N] [--loss-seconds N] [--no-patroni] [--keep] [DRIVER ...]\n";

my @situations = qw(after waiting new);
my $pause_limit_s = 90;
my $shortest_lease_ms = 300;
my $lease_wait_s = 30;
my $loss_percent = 5;
my $sessions_under_loss = 10;

if (defined(my $why = QuorumNet::missing())) { die "cannot make network namespaces: $why\n" }
QuorumNet::enter(@arguments);
STDOUT->autoflush(1);
$QuorumNodes::encrypt = 1;
QuorumNodes::use_network(6);
my ($workspace, $root, $examples) = QuorumNodes::open_workspace('lost-host', $option{root}, "$FindBin::RealBin/../../docs/examples/clients");
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0 && !$option{keep}); $? = $status }
local $SIG{PIPE} = 'IGNORE';
local $ENV{HOME} = $workspace;

my $network = QuorumNodes::network();
my $bindir = $root . $option{bindir};
my $programs = QuorumDrivers->new(examples => $examples, dir => $workspace, pg_config => "$option{bindir}/pg_config");
my @drivers = QuorumDrivers::installed(@ARGV);
my ($cluster, $patroni, $ways);
my %pauses;    # title => situation => [seconds]
my (%way_of, @cluster_pauses, @leases, @busy);
my ($acknowledged, $lost) = (0, 0);

# ---- servers --------------------------------------------------------------------------------

# A row of a client whose name ends in "waiting" waits for the lock of hold_lock().
sub create_schema
{
	my ($servers, $leader) = @_;

	$servers->query($leader, <<"END");
CREATE ROLE app LOGIN PASSWORD '$LostHostWays::password';
CREATE ROLE proxied LOGIN PASSWORD '$LostHostWays::password' IN ROLE app;
CREATE ROLE haproxy LOGIN;
CREATE TABLE driven (driver text, id int, pid int DEFAULT pg_backend_pid(), PRIMARY KEY (driver, id));
GRANT ALL ON driven TO app;
CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
CREATE TRIGGER wait BEFORE INSERT ON driven FOR EACH ROW WHEN (NEW.driver ~ 'waiting\$') EXECUTE FUNCTION wait();
END
	return $servers->add_rule('host all app,proxied,quorum_members_log_in_by_this_name_with_the_session_of_a_client 10.99.0.0/16 scram-sha-256');
}

sub start_servers
{
	$network->add_segment;
	$cluster = QuorumNodes->new(bindir => $bindir, extension => 1, count => 3, prefix => 'quorum', conninfo => 'user=postgres password=members',
		settings => "listen_addresses = '*'\nmax_connections = 200\nquorum.http_address = '*:$LostHostWays::http_port'\n");

	# One address needs the same port on all members.  QuorumNodes finds their sockets by the port.
	for my $node ($cluster->nodes)
	{
		@$node{qw(port sockets)} = (5432, "$node->{dir}.sockets");
		mkdir $node->{sockets} or die "$node->{sockets}: $!\n";
	}
	my $leader = $cluster->create;
	create_schema($cluster, $leader);
	$cluster->query($leader, q{ALTER ROLE proxied SET quorum.connect_to = 'leader'});
	if ($option{patroni})
	{
		print PatroniCluster::versions() // die("Patroni or etcd is not installed; PATRONI=0 omits the comparison\n"), "\n";
		$patroni = PatroniCluster->new($workspace, bindir => $bindir, hosts_in_use => 3);
		create_schema($patroni->servers, ($patroni->servers->nodes)[0]);
	}
	$ways = LostHostWays->new(workspace => $workspace, cluster => $cluster, drivers => \@drivers, patroni => $patroni && $patroni->servers);
	return $ways->start($leader);
}

sub find_primary
{
	my ($servers, $except) = @_;
	my $primary;

	$servers->wait_for(60, 'a server is the primary', sub {
		$primary = first { $_ != ($except // 0) && ($servers->psql($_, 'SELECT pg_is_in_recovery()'))[1] eq "f\n" } $servers->nodes;
	});
	return $primary;
}

# Wait until our cluster is healthy.  Returns a "site", a hash with the servers and their leader.
sub healthy_site
{
	my $leader;

	$cluster->wait_for(180, 'all members are healthy', sub { !$cluster->complaints($leader = find_primary($cluster)) }, sub { sleep 0.5 });
	return { servers => $cluster, leader => $leader };
}

sub healthy_patroni_site
{
	my $primary;

	$cluster->wait_for(60, 'Patroni has a leader', sub { $primary = first { $patroni->has_role($_, 'primary') } $patroni->servers->nodes }, sub { sleep 0.5 });
	$patroni->wait_until_ready($primary);
	return { servers => $patroni->servers, leader => $primary };
}

# A new leader begins with the longest lease.  On a busy machine, the lease does not reach its minimum.
sub wait_for_short_lease
{
	my ($leader) = @_;
	my $until = time() + $lease_wait_s;
	my $length;

	sleep 1 while ($length = $cluster->query($leader, 'SELECT round(1000 * extract(epoch FROM lease_length)) FROM quorum.status')) > $shortest_lease_ms && time() < $until;
	return $length;
}

sub count_lock_waits
{
	my ($site) = @_;
	return $site->{servers}->query($site->{leader}, 'SELECT count(*) FROM pg_locks WHERE NOT granted');
}

# The lock is not replicated, so a client that repeats its statement on the new leader does not wait.
sub hold_lock
{
	my ($site) = @_;

	$site->{holder} = QuorumQuery::begin($site->{leader}{sockets} // $workspace, $site->{leader}{port}, time() + 10) // die "no session: $!\n";
	local $ENV{PGUSER} = 'postgres';
	$site->{holder}->answer(time() + 10, $_) for QuorumQuery::startup('postgres'), QuorumQuery::simple('SELECT pg_advisory_lock(1)');
	return;
}

# ---- clients --------------------------------------------------------------------------------

# The examples run with a low priority, so that their first logins do not delay the election.
sub start_client
{
	my ($way, $situation, $sites) = @_;
	state $count = 0;
	my $client = { way => $way, situation => $situation, site => $sites->[ $way->{is_patroni} ? 1 : 0 ], name => ++$count . " $situation", rows => 0 };
	my @command = ($way->{is_example} ? qw(nice -n 5) : (), $programs->command($way->{driver}));

	pipe(my $stdin, $client->{input}) and pipe($client->{output}, my $stdout) or die "pipe: $!\n";
	$client->{pid} = fork() // die "fork: $!\n";
	return $client if $client->{pid};
	local @ENV{qw(NAME DATABASE PGPASSWORD)} = ($client->{name}, $way->{string}, $LostHostWays::password);
	chdir $workspace and open(STDIN, '<&', $stdin) and open(STDOUT, '>&', $stdout) and open(STDERR, '>>', 'clients.log') and exec @command;
	return POSIX::_exit(127);
}

sub request_row { syswrite($_->{input}, "\n") for @_; return }

# Wait until each client has reported a commit, and note the time in "committed_at".
sub await_row
{
	my (@clients) = @_;
	my %pending = map { fileno $_->{output} => $_ } @clients;
	my $select = IO::Select->new(map { $_->{output} } @clients);
	my $until = time() + $pause_limit_s;

	while (%pending)
	{
		my @ready = $select->can_read(max(0, $until - time()));
		my $now = time();

		die 'still waiting: ' . join('; ', map { "$_->{way}{title} ($_->{situation})" } values %pending) . "\n" if !@ready;
		for my $client (map { $pending{ fileno $_ } } @ready)
		{
			sysread($client->{output}, my $text, 100) or die "$client->{way}{title} ($client->{situation}) has failed: see $workspace/clients.log\n";
			next if $text !~ /\n/;
			$client->{rows}++;
			$client->{committed_at} = $now;
			$select->remove($client->{output});
			delete $pending{ fileno $client->{output} };
		}
	}
	return;
}

sub start_waiting
{
	my ($sites, @clients) = @_;
	my $count = sub { sum0(map { count_lock_waits($_) } @$sites) };
	my $expected = $count->() + @clients;

	request_row(@clients);
	$cluster->wait_for(30, 'the statements wait', sub { $count->() == $expected });
	return;
}

# Stop the clients, and count the rows that were acknowledged to them but are not on the leader.
sub finish_clients
{
	my (@clients) = @_;

	kill 'KILL', map { $_->{pid} } @clients;
	waitpid $_->{pid}, 0 for @clients;
	for my $client (grep { !$_->{way}{is_patroni} } @clients)
	{
		$acknowledged += $client->{rows};
		$lost += $client->{rows} - $cluster->query($client->{site}{leader}, "SELECT count(*) FROM driven WHERE driver = '$client->{name}'");
	}
	return;
}

# ---- measurements ---------------------------------------------------------------------------

# The machine's CPU time so far, in ticks: (not idle, all).
sub cpu_ticks
{
	my @ticks = (split ' ', (QuorumNodes::read_lines('/proc/stat'))[0])[ 1 .. 8 ];
	return (sum0(@ticks) - $ticks[3] - $ticks[4], sum0(@ticks));
}

# Cut the leaders' hosts off, ours last.  Each probe is a connection attempt that must stay unanswered.
sub cut
{
	my (@sites) = @_;

	for my $site (reverse @sites)
	{
		$site->{cut_at} = time();
		$network->power_off($site->{leader}{number});
	}
	return map { IO::Socket::INET->new(PeerAddr => $_->{leader}{host}, PeerPort => $_->{leader}{port}, Blocking => 0) // die "probe: $!\n" } @sites;
}

sub record_pauses
{
	my ($site, @clients) = @_;
	my $opened_at = $cluster->query($site->{leader}, q{SELECT extract(epoch FROM max(at)) FROM quorum.history WHERE event = 'gate_open'});

	push @cluster_pauses, $opened_at - $site->{cut_at};
	for my $client (@clients)
	{
		my $way = $client->{way};
		my $title = $way->{title} . (!$way->{member} ? '' : $way->{member} == $site->{leader} ? ' that becomes the leader' : ' that stays a standby');

		$way_of{$title} //= $way;
		push @{ $pauses{$title}{ $client->{situation} } }, $client->{committed_at} - $client->{site}{cut_at};
	}
	return;
}

sub measure_cut
{
	my @sites = reverse($patroni ? healthy_patroni_site() : (), healthy_site());
	my @ways = $ways->list($sites[0]{leader});
	my %clients;

	for my $situation (reverse @situations) { $clients{$situation} = [ map { start_client($_, $situation, \@sites) } @ways ] }
	my @connected = map { @$_ } @clients{qw(after waiting)};
	my @all = (@connected, @{ $clients{new} });

	request_row($_), await_row($_) for @connected;    # concurrent logins would lengthen the lease
	push @leases, wait_for_short_lease($sites[0]{leader});
	request_row(@connected);    # a pool may have closed its idle connection
	await_row(@connected);
	hold_lock($_) for @sites;
	start_waiting(\@sites, @{ $clients{waiting} });

	my @probes = cut(@sites);
	request_row(map { @$_ } @clients{qw(after new)});
	my @before = cpu_ticks();
	await_row(@all);
	my @after = cpu_ticks();
	push @busy, 100 * ($after[0] - $before[0]) / ($after[1] - $before[1]);
	die "the cut was not silent\n" if IO::Select->new(@probes)->can_write(0);

	$sites[0]{leader} = find_primary($cluster, $sites[0]{leader});
	record_pauses($sites[0], @all);
	finish_clients(@all);
	$patroni->kill_member($sites[1]{leader}) if $patroni;
	$network->heal;
	$patroni->start_patroni($sites[1]{leader}) if $patroni;
	return;
}

# A session has survived if the backend that began to wait also inserts the row.
sub measure_loss
{
	my $site = healthy_site();
	my @ways = grep { $_->{driver} eq 'libpq' && !$_->{is_patroni} } $ways->list($site->{leader});
	my @clients = map { start_client($_, 'waiting', [$site]) } map { ($_) x $sessions_under_loss } @ways;
	my (%count, %survived);

	hold_lock($site);
	start_waiting([$site], $_) for @clients;
	my $pids = $cluster->query($site->{leader}, q{SELECT string_agg(pid::text, ',') FROM pg_locks WHERE NOT granted});
	$network->drop_everywhere($loss_percent, $site->{leader}{port}, $LostHostWays::http_port);
	sleep $option{'loss-seconds'};
	$network->heal;
	delete $site->{holder};
	await_row(@clients);
	for my $client (@clients)
	{
		$count{ $client->{way}{title} }++;
		$survived{ $client->{way}{title} } += $cluster->query($site->{leader}, "SELECT count(*) FROM driven WHERE driver = '$client->{name}' AND pid IN ($pids)");
	}
	print "\n| Way | Statements that survived $option{'loss-seconds'} s of $loss_percent % packet loss |\n|---|---|\n";
	print "| $_ | $survived{$_} of $count{$_} |\n" for sort keys %count;
	return finish_clients(@clients);
}

sub print_pauses
{
	my $cluster_pause = median(@cluster_pauses);
	my %slowest;

	print "\n| Pause in s: median (max) | Statement after the cut | Statement already waiting | New connection | Target |\n|---|---|---|---|---|\n";
	for my $title (sort keys %pauses)
	{
		my ($way, @series) = ($way_of{$title}, @{ $pauses{$title} }{@situations});
		my $target = $way->{margin} ? $cluster_pause + $way->{margin} : $way->{limit};

		$slowest{$title} = max map { median(@$_) } @series;
		print join(' | ', "| $title", map({ sprintf '%.2f (%.2f)', median(@$_), max(@$_) } @series),
			$target ? sprintf('%.2f, %s', $target, $slowest{$title} <= $target ? 'met' : 'MISSED') : 'none'), " |\n";
	}
	printf "\nthe cluster's pause: %.2f s (max %.2f), with a lease of %d ms (max %d)\n", $cluster_pause, max(@cluster_pauses), median(@leases), max(@leases);
	printf "Patroni's shortest median / our longest, both behind HAProxy: %.1f\n",
	  min(map { median(@$_) } values %{ $pauses{'Patroni and HAProxy'} }) / $slowest{HAProxy} if $patroni;
	printf "CPU use of the machine during the cuts: %.0f %% (max %.0f)\n", median(@busy), max(@busy);
	return;
}

print "building the examples for @drivers, and starting the servers in $workspace\n";
$programs->command($_) for uniq 'libpq', @drivers;
start_servers();
for my $round (1 .. $option{rounds})
{
	measure_cut();
	printf "cut %d: the cluster paused for %.2f s; lease %d ms, CPU use %.0f %%\n", $round, $cluster_pauses[-1], $leases[-1], $busy[-1];
}
print_pauses();
measure_loss() if $option{'loss-seconds'} > 0;
print "\n$lost of $acknowledged acknowledged rows lost\n";
exit($lost > 0);
