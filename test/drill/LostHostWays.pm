# LostHostWays.pm
#	  Set up each documented method ("way") of connecting to the leader, for lost_host.pl.
#
# Each way uses what "pg_quorum uri" prints, with only ports and file names added.  Applications, HAProxy
# and pgbouncer run in the hub of a QuorumNet.  A way is a hash with a title, a driver of
# QuorumDrivers.pm, its connection string, and the longest median pause that meets the target: "limit"
# seconds in all, or "margin" seconds more than the cluster's pause.  A way that "is_slow" waits for a
# timeout of the client, which is the same for both leases.
package LostHostWays;

use strict;
use warnings;
use QuorumDrivers;
use QuorumNodes;

my $vip_manager = '/usr/local/lib/pg_quorum-tools/vip-manager';    # see install-deps.sh
my %first_port = (haproxy => 5000, behind_pgbouncer => 5003, patroni => 5004, pgbouncer => 6432);
my %is_based_on_libpq = map { $_ => 1 } qw(libpq psycopg2 psycopg3 sqlalchemy php ruby);
my $example_timeout_s = 10;
my $haproxy_margin_s = 1.1;    # beyond the lease

our $http_port = 8008;
our $password = 'change-me';

# Takes the workspace, the cluster, its index among the clusters, its lease_s, the names of the drivers,
# and Patroni's servers if they are to get this cluster's HAProxy settings.
sub new
{
	my ($class, %self) = @_;

	$self{port} = { map { $_ => $first_port{$_} + 10 * $self{index} } keys %first_port };
	$self{virtual_address} = '10.99.100.' . (100 + $self{index});
	return bless {%self}, $class;
}

sub uri
{
	my ($self, $leader, $format, @options) = @_;
	my $text = QuorumNodes::run_or_die(
		'sh', '-c',
		'exec "$0" "$@" 2>>uri.log',
		$self->{cluster}->bin('pg_quorum'),
		'uri', '-h', $leader->{host},
		'-p', $leader->{port}, '-U', 'postgres', '--database=postgres', "--format=$format", @options);

	chomp $text;
	return $text;
}

sub start_in_hub
{
	my ($self, $name, $config, @command) = @_;
	my $file = "$self->{workspace}/$self->{index}-$name";

	QuorumNodes::write_file($file, '>', $config);
	QuorumNodes::run_server({ log => "$file.log" }, @command, $file);
	return;
}

# Patroni's section differs from ours only in the addresses.
sub start_haproxy
{
	my ($self, $leader) = @_;
	my @sections;

	for my $name (qw(haproxy behind_pgbouncer), $self->{patroni} ? 'patroni' : ())
	{
		push @sections,
		  $self->uri($leader, 'haproxy', "--http-port=$http_port") =~ s/pg_quorum_leader/$name/gr =~
		  s/:5000/:$self->{port}{$name}/r;
		next if $name ne 'patroni';
		$sections[-1] =~ s/\n +server .*//g;
		$sections[-1] .= "\n    server $_->{name} $_->{host}:$_->{port} check port $_->{quorum_port}"
		  for $self->{patroni}->nodes;
	}
	return $self->start_in_hub('haproxy.cfg', join("\n", 'global', '    maxconn 500', @sections, ''),
		qw(haproxy -db -f));
}

sub start_pgbouncer
{
	my ($self, $leader) = @_;
	my $printed = $self->uri($leader, 'pgbouncer') =~ s/port=5000/port=$self->{port}{behind_pgbouncer}/r;

	QuorumNodes::write_file("$self->{workspace}/users", '>', qq{"app" "$password"\n});
	return $self->start_in_hub('pgbouncer.ini', <<"END", 'pgbouncer');
$printed
listen_addr = 127.0.0.1
listen_port = $self->{port}{pgbouncer}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = $self->{workspace}/users
pool_mode = transaction
END
}

# Start vip-manager on each member, configured as in docs/monitoring.md.  The first arguments are options for
# setpriv.  The workspace cleanup cannot see a process with extra capabilities, so --pdeathsig ends it.
sub start_vip_managers
{
	my ($self) = @_;

	for my $node (-x $vip_manager ? $self->{cluster}->nodes : ())
	{
		QuorumNodes::run_server(
			{ number => $node->{number}, log => "$node->{dir}.vip.log" },
			'--pdeathsig=KILL',
			map({ "--$_-caps=+net_admin,+net_raw" } qw(inh ambient)),
			$vip_manager,
			"--ip=$self->{virtual_address}",
			'--netmask=24',
			'--interface=e1',
			'--interval=200',
			'--dcs-type=patroni',
			"--dcs-endpoints=http://$node->{host}:$http_port",
			'--trigger-key=/leader',
			'--trigger-value=200');
	}
	return;
}

# Wait until only the leader's host has the virtual IP address.  The vip-manager of a host that was cut off can
# keep it for 30 seconds, and would not announce it after another election in that time: see docs/monitoring.md.
sub await_virtual_address
{
	my ($self, $leader) = @_;
	my $cluster = $self->{cluster};
	my $has_address = sub {
		return
		  grep { / \Q$self->{virtual_address}\E$/ }
		  QuorumNodes::read_lines('/proc/' . $cluster->postmaster_pid($_[0]) . '/net/fib_trie');
	};

	return if !-x $vip_manager;
	$cluster->wait_for(
		60,
		'only the leader has the virtual IP address',
		sub {
			$has_address->($leader) && !grep { $_ != $leader && $has_address->($_) } $cluster->nodes;
		});
	return;
}

sub start
{
	my ($self, $leader) = @_;

	$self->start_haproxy($leader);
	$self->start_pgbouncer($leader);
	return $self->start_vip_managers;
}

sub host_list_way
{
	my ($self, $leader, $driver) = @_;
	my $string = $self->uri($leader, QuorumDrivers::uri_format($driver), '--user=app');

	$string =~ s/sslmode=require/sslmode=disable password=$password/ if $driver eq 'rust';    # Debian packages no TLS crate for this driver
	$string .= "&password=$password" if $driver eq 'pgjdbc';    # the other drivers read PGPASSWORD
	return {
		title => "host list, $driver",
		driver => $driver,
		string => $string,
		is_example => 1,
		is_slow => 1,
		limit => $is_based_on_libpq{$driver} ? 8 : $example_timeout_s + 3
	};
}

sub address_way
{
	my ($self, $leader, @way) = @_;
	my ($title, $address, $user, %more) = @way;

	return {
		title => $title,
		driver => 'libpq',
		string => $self->uri($leader, 'libpq', "--address=$address", "--user=$user"),
		%more
	};
}

# Return the way to Patroni's leader.  Our leader prints the connection string.
sub patroni_way
{
	my ($self, $leader) = @_;
	return $self->address_way($leader, 'HAProxy', "127.0.0.1:$self->{port}{patroni}", 'app');
}

# Return all connection methods for the given leader.  Host lists name the leader first, which is the worst
# case.
sub list
{
	my ($self, $leader) = @_;
	my @standbys = grep { $_ != $leader } $self->{cluster}->nodes;
	my $way = sub { $self->address_way($leader, @_) };
	my $limit = $self->{lease_s} + $haproxy_margin_s;
	my @ways = (
		$way->('HAProxy', "127.0.0.1:$self->{port}{haproxy}", 'app', limit => $limit),
		$way->('pgbouncer and HAProxy', "127.0.0.1:$self->{port}{pgbouncer}", 'app', limit => $limit),
		map({ $way->('proxy, surviving member', "$_->{host}:$_->{port}", 'proxied', margin => 0.2, member => $_) }
			@standbys),
		$way->(
			'proxy, lost member', join(',', map { $_->{host} } $leader, @standbys) . ":$leader->{port}", 'proxied',
			is_slow => 1,
			is_slowest => 1),
		-x $vip_manager ? $way->('virtual IP address', "$self->{virtual_address}:$leader->{port}", 'app') : ());

	$_->{string} =~ s/ sslmode=require// for grep { $_->{title} =~ /^pgbouncer/ } @ways;    # PgBouncer has no certificate here
	return (@ways, map { $self->host_list_way($leader, $_) } @{ $self->{drivers} });
}

1;
