#!/usr/bin/perl
# lost_host.pl
#	  Measure how long applications pause when the leader's host is lost, for each way of connecting.
#
# Each way has three clients, and all of them go through the same cuts.  The first sends a statement on
# an open connection after the cut, the second is waiting for a statement at the cut, and the third
# opens its first connection after the cut.  A pause lasts from the cut until the client has committed.
# Each round cuts three clusters: ours with the default lease and with 300 ms, and Patroni's.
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
Getopt::Long::GetOptions(\%option, 'bindir=s', 'root=s', 'rounds=i', 'loss-seconds=i', 'patroni!', 'keep')
  and $option{rounds} > 0
  or die
  "usage: lost_host.pl --bindir DIR --root DIR [--rounds N] [--loss-seconds N] [--no-patroni] [--keep] [DRIVER ...]\n";

my @situations = qw(after waiting new);
my $pause_limit_s = 90;
my $rounds_of_slowest_way = 3;    # it waits for a fixed timeout, and would double the length of a round
my $loss_percent = 5;
my $sessions_under_loss = 10;

if (defined(my $why = QuorumNet::missing())) { die "cannot make network namespaces: $why\n" }
QuorumNet::enter(@arguments);
STDOUT->autoflush(1);
QuorumNodes::use_network(9);
my ($workspace, $root, $examples) =
  QuorumNodes::open_workspace('lost-host', $option{root}, "$FindBin::RealBin/../../docs/examples/clients");
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0 && !$option{keep}); $? = $status }
local $SIG{PIPE} = 'IGNORE';
local $ENV{HOME} = $workspace;

my $network = QuorumNodes::network();
my $bindir = $root . $option{bindir};
my $programs = QuorumDrivers->new(examples => $examples, dir => $workspace, pg_config => "$option{bindir}/pg_config");
my @drivers = QuorumDrivers::installed(@ARGV);
my ($patroni, @busy);

# A "site" is a hash with a title, the servers, their leader, the clients of this round, and the results:
# "pauses" (way => situation => [seconds]), "way_of" and "cluster_pauses".  Ours also have "ways".
my ($default_site, $short_site, $patroni_site);
my ($acknowledged, $lost) = (0, 0);

# ---- servers --------------------------------------------------------------------------------

# Create the roles and the table.  A trigger blocks the inserts of clients whose name ends in "waiting" while
# hold_lock() holds its lock.
sub create_schema
{
	my ($servers, $leader) = @_;

	$servers->query($leader, <<"END");
CREATE ROLE app LOGIN PASSWORD '$LostHostWays::password';
CREATE ROLE proxied LOGIN PASSWORD '$LostHostWays::password' IN ROLE app;
CREATE TABLE driven (driver text, id int, pid int DEFAULT pg_backend_pid(), PRIMARY KEY (driver, id));
GRANT ALL ON driven TO app;
CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
CREATE TRIGGER wait BEFORE INSERT ON driven FOR EACH ROW WHEN (NEW.driver ~ 'waiting\$') EXECUTE FUNCTION wait();
END
	return $servers->add_rule(
		'host all app,proxied,quorum_members_log_in_by_this_name_with_the_session_of_a_client 10.99.0.0/16 scram-sha-256'
	);
}

sub start_site
{
	my ($index, $lease, %way_options) = @_;
	my $cluster = QuorumNodes->new(
		bindir => $bindir,
		extension => 1,
		count => 3,
		prefix => "quorum$index-",
		conninfo => 'user=postgres password=members',
		settings =>
		  "listen_addresses = '*'\nmax_connections = 200\nquorum.http_address = '*:$LostHostWays::http_port'\nquorum.lease_duration = '$lease'\n"
	);

	# A virtual IP address requires the same port on all members, so each needs its own socket directory.
	for my $node ($cluster->nodes)
	{
		$node->{number} += 3 * $index;
		$node->{host} = $node->{known} = $network->address($node->{number});
		@$node{qw(port sockets)} = (5432, "$node->{dir}.sockets");
		mkdir $node->{sockets} or die "$node->{sockets}: $!\n";
	}
	my $leader = $cluster->create;
	create_schema($cluster, $leader);
	$cluster->query($leader, q{ALTER ROLE proxied SET quorum.connect_to = 'leader'});
	my $lease_s = 0 + $cluster->query($leader, 'SELECT extract(epoch FROM lease_length) FROM quorum.status');
	my $ways = LostHostWays->new(
		workspace => $workspace,
		cluster => $cluster,
		index => $index,
		lease_s => $lease_s,
		%way_options);
	$ways->start($leader);
	return { title => "pg_quorum with a lease of $lease_s s", servers => $cluster, ways => $ways };
}

sub start_servers
{
	$network->add_segment;
	if ($option{patroni})
	{
		my $versions = PatroniCluster::versions()
		  // die "Patroni or etcd is not installed; PATRONI=0 omits the comparison\n";

		$patroni = PatroniCluster->new($workspace, bindir => $bindir, hosts_in_use => 6, plain_http => 1);
		$patroni_site = { title => "$versions, ttl = $PatroniCluster::settings{ttl}", servers => $patroni->servers };
		create_schema($patroni->servers, ($patroni->servers->nodes)[0]);
	}
	$default_site = start_site(0, 'auto', drivers => \@drivers, patroni => $patroni && $patroni->servers);
	$short_site = start_site(1, '300ms', drivers => []);
	return;
}

sub find_primary
{
	my ($servers, $except) = @_;
	my $primary;

	$servers->wait_for(
		60,
		'a server is the primary',
		sub {
			$primary = first { $_ != ($except // 0) && ($servers->psql($_, 'SELECT pg_is_in_recovery()'))[1] eq "f\n" }
			  $servers->nodes;
		});
	return $primary;
}

# Wait until all servers of the site are healthy.  Notes the leader, and returns it.
sub await_health
{
	my ($site) = @_;
	my $servers = $site->{servers};

	if ($site->{ways})
	{
		$servers->wait_for(
			180,
			'all members are healthy',
			sub { !$servers->complaints($site->{leader} = find_primary($servers)) },
			sub { sleep 0.5 });
		$site->{ways}->await_virtual_address($site->{leader});
		return $site->{leader};
	}
	$servers->wait_for(
		60,
		'Patroni has a leader',
		sub {
			$site->{leader} = first { $patroni->has_role($_, 'primary') } $servers->nodes;
		},
		sub { sleep 0.5 });
	$patroni->wait_until_ready($site->{leader});
	return $site->{leader};
}

sub count_lock_waits
{
	my ($site) = @_;
	return $site->{servers}->query($site->{leader}, 'SELECT count(*) FROM pg_locks WHERE NOT granted');
}

# Take the advisory lock that blocks the "waiting" clients.  It is not replicated, so a statement that is
# retried on the new leader does not wait.
sub hold_lock
{
	my ($site) = @_;

	$site->{holder} = QuorumQuery::begin($site->{leader}{sockets} // $workspace, $site->{leader}{port}, time() + 10)
	  // die "no session: $!\n";
	local $ENV{PGUSER} = 'postgres';
	$site->{holder}->answer(time() + 10, $_)
	  for QuorumQuery::startup('postgres'), QuorumQuery::simple('SELECT pg_advisory_lock(1)');
	return;
}

# ---- clients --------------------------------------------------------------------------------

# Start a client.  The driver examples run at low priority, so that their logins do not delay the election.
sub start_client
{
	my ($way, $situation, $site) = @_;
	state $count = 0;
	my $client = { way => $way, situation => $situation, site => $site, name => ++$count . " $situation", rows => 0 };
	my @command = ($way->{is_example} ? qw(nice -n 5) : (), $programs->command($way->{driver}));

	pipe(my $stdin, $client->{input}) and pipe($client->{output}, my $stdout) or die "pipe: $!\n";
	$client->{pid} = fork() // die "fork: $!\n";
	return $client if $client->{pid};
	local @ENV{qw(NAME DATABASE PGPASSWORD)} = ($client->{name}, $way->{string}, $LostHostWays::password);
	chdir $workspace
	  and open(STDIN, '<&', $stdin)
	  and open(STDOUT, '>&', $stdout)
	  and open(STDERR, '>>', 'clients.log')
	  and exec @command;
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

		die 'still waiting: ' . join('; ', map { "$_->{way}{title} ($_->{situation})" } values %pending) . "\n"
		  if !@ready;
		for my $client (map { $pending{ fileno $_ } } @ready)
		{
			sysread($client->{output}, my $text, 100)
			  or die "$client->{way}{title} ($client->{situation}) has failed: see $workspace/clients.log\n";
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
	my ($site, @clients) = @_;
	my $expected = count_lock_waits($site) + @clients;

	request_row(@clients);
	$site->{servers}
	  ->wait_for(30, "the statements wait on $site->{title}", sub { count_lock_waits($site) == $expected });
	return;
}

sub clients_in
{
	my ($site, @wanted) = @_;
	return map { @$_ } @{ $site->{clients} }{@wanted};
}

# Start a client for each way and situation.  All but the new ones log in.
sub start_clients
{
	my ($site, @ways) = @_;

	for my $situation (reverse @situations)
	{
		$site->{clients}{$situation} = [ map { start_client($_, $situation, $site) } @ways ];
	}
	request_row($_), await_row($_) for clients_in($site, qw(after waiting));
	return;
}

# Stop the clients, and count the rows that were acknowledged to them but are not on the leader.
sub finish_clients
{
	my (@clients) = @_;

	kill 'KILL', map { $_->{pid} } @clients;
	waitpid $_->{pid}, 0 for @clients;
	for my $client (grep { $_->{site}{ways} } @clients)
	{
		$acknowledged += $client->{rows};
		$lost +=
		  $client->{rows} -
		  $client->{site}{servers}
		  ->query($client->{site}{leader}, "SELECT count(*) FROM driven WHERE driver = '$client->{name}'");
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

# Put the clients into their situations, and cut the leader's host off.  The probe is a connection
# attempt that must stay unanswered.
sub cut
{
	my ($site) = @_;
	my $leader = $site->{leader};

	request_row(clients_in($site, qw(after waiting)));    # a pool may have closed its idle connection
	await_row(clients_in($site, qw(after waiting)));
	hold_lock($site);
	start_waiting($site, clients_in($site, 'waiting'));
	$site->{cut_at} = time();
	$network->power_off($leader->{number});
	$site->{probe} = IO::Socket::INET->new(PeerAddr => $leader->{host}, PeerPort => $leader->{port}, Blocking => 0)
	  // die "probe: $!\n";
	return request_row(clients_in($site, qw(after new)));
}

sub record_pauses
{
	my ($site) = @_;

	die "the cut was not silent\n" if IO::Select->new(delete $site->{probe})->can_write(0);
	if ($site->{ways})
	{
		$site->{leader} = find_primary($site->{servers}, $site->{leader});
		my $opened_at = $site->{servers}->query($site->{leader},
			"SELECT extract(epoch FROM min(at)) FROM quorum.history WHERE event = 'gate_open' AND at > to_timestamp($site->{cut_at})"
		);
		die "$site->{title} has failed over again\n" if $opened_at eq '';
		push @{ $site->{cluster_pauses} }, $opened_at - $site->{cut_at};
	}
	for my $client (clients_in($site, @situations))
	{
		my $way = $client->{way};
		my $title = $way->{title}
		  . (
			 !$way->{member} ? ''
			: $way->{member} == $site->{leader} ? ' that becomes the leader'
			: ' that stays a standby');

		$site->{way_of}{$title} //= $way;
		push @{ $site->{pauses}{$title}{ $client->{situation} } }, $client->{committed_at} - $site->{cut_at};
	}
	return finish_clients(clients_in($site, @situations));
}

# Our clusters fail over one after the other while Patroni waits for its ttl, so no two failovers compete for the CPU.
sub measure_cuts
{
	my ($round) = @_;

	start_clients($default_site,
		grep { !$_->{is_slowest} || $round <= $rounds_of_slowest_way }
		  $default_site->{ways}->list(await_health($default_site)));
	await_health($patroni_site) if $patroni;
	start_clients($patroni_site, $default_site->{ways}->patroni_way($default_site->{leader})) if $patroni;
	start_clients($short_site, grep { !$_->{is_slow} } $short_site->{ways}->list(await_health($short_site)));

	my @before = cpu_ticks();
	cut($_) for $patroni_site // (), $short_site;
	await_row(clients_in($short_site, @situations));
	cut($default_site);
	die "the machine is too busy: Patroni's clients have committed unobserved\n"
	  if $patroni && IO::Select->new(map { $_->{output} } clients_in($patroni_site, @situations))->can_read(0);
	await_row(map { clients_in($_, @situations) } $default_site, $patroni_site // ());
	my @after = cpu_ticks();
	push @busy, 100 * ($after[0] - $before[0]) / ($after[1] - $before[1]);

	record_pauses($_) for $default_site, $short_site, $patroni_site // ();
	return restore_hosts($patroni && $patroni_site->{leader});
}

sub restore_hosts
{
	my ($patroni_node) = @_;

	$patroni->kill_member($patroni_node) if $patroni_node;
	$network->heal;
	$patroni->start_patroni($patroni_node) if $patroni_node;
	return;
}

# Count the waiting statements that survive packet loss.  A statement has survived if its original backend
# inserts the row.
sub measure_loss
{
	my ($site) = @_;
	my $cluster = $site->{servers};
	my @ways = grep { $_->{driver} eq 'libpq' } $site->{ways}->list(await_health($site));
	my @clients = map { start_client($_, 'waiting', $site) } map { ($_) x $sessions_under_loss } @ways;
	my (%count, %survived);

	hold_lock($site);
	start_waiting($site, $_) for @clients;
	my $pids = $cluster->query($site->{leader}, q{SELECT string_agg(pid::text, ',') FROM pg_locks WHERE NOT granted});
	$network->drop_everywhere($loss_percent, $site->{leader}{port}, $LostHostWays::http_port);
	sleep $option{'loss-seconds'};
	$network->heal;
	delete $site->{holder};
	await_row(@clients);
	for my $client (@clients)
	{
		$count{ $client->{way}{title} }++;
		$survived{ $client->{way}{title} } += $cluster->query($site->{leader},
			"SELECT count(*) FROM driven WHERE driver = '$client->{name}' AND pid IN ($pids)");
	}
	print "\n| Way | Statements that survived $option{'loss-seconds'} s of $loss_percent % packet loss |\n|---|---|\n";
	print "| $_ | $survived{$_} of $count{$_} |\n" for sort keys %count;
	return finish_clients(@clients);
}

sub print_pauses
{
	my ($site) = @_;
	my @cluster_pauses = @{ $site->{cluster_pauses} // [] };

	print "\n$site->{title}\n";
	printf "the cluster's pause: %.2f s (max %.2f)\n", median(@cluster_pauses), max(@cluster_pauses) if @cluster_pauses;
	print
	  "\n| Pause in s: median (max) | Statement after the cut | Statement already waiting | New connection | Target |\n|---|---|---|---|---|\n";
	for my $title (sort keys %{ $site->{pauses} })
	{
		my ($way, @series) = ($site->{way_of}{$title}, @{ $site->{pauses}{$title} }{@situations});
		my $target = $way->{margin} ? median(@cluster_pauses) + $way->{margin} : $way->{limit};
		my $slowest = max map { median(@$_) } @series;

		print join(' | ',
			"| $title",
			map({ sprintf '%.2f (%.2f)', median(@$_), max(@$_) } @series),
			$target ? sprintf('%.2f, %s', $target, $slowest <= $target ? 'met' : 'MISSED') : 'none'),
		  " |\n";
	}
	printf "\nbehind HAProxy, its shortest median / the longest of %s: %.1f\n", $_->{title},
	  min(haproxy_medians($site)) / max(haproxy_medians($_))
	  for $site->{ways} ? () : ($default_site, $short_site);
	return;
}

sub haproxy_medians
{
	my ($site) = @_;
	return map { median(@$_) } values %{ $site->{pauses}{HAProxy} };
}

print "building the examples for @drivers, and starting the servers in $workspace\n";
$programs->command($_) for uniq 'libpq', @drivers;
start_servers();
for my $round (1 .. $option{rounds})
{
	if (!eval { measure_cuts($round); 1 })
	{
		chomp(my $error = $@);
		print_pauses($_) for $round > 1 ? ($default_site, $short_site, $patroni_site // ()) : ();
		die "round $round has failed: $error\n";
	}
	printf "round %d, after %d s: the clusters paused for %.2f s and %.2f s; CPU use %.0f %%\n", $round, time() - $^T,
	  map({ $_->{cluster_pauses}[-1] } $default_site, $short_site), $busy[-1];
}
print_pauses($_) for $default_site, $short_site, $patroni_site // ();
printf "\nCPU use of the machine during the cuts: %.0f %% (max %.0f)\n", median(@busy), max(@busy);
measure_loss($default_site) if $option{'loss-seconds'} > 0;
print "\n$lost of $acknowledged acknowledged rows lost\n";
exit($lost > 0);
