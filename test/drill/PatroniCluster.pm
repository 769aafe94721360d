# PatroniCluster.pm
#	  Three servers under Patroni, tuned for a short failover.
#
# loop_wait and ttl have their documented minimums.  primary_start_timeout = 0 makes Patroni fail over as soon as
# it finds PostgreSQL dead, so the ttl has to expire only if a host is lost.  Synchronous mode is not strict: the new
# primary does not wait for a standby.  By default etcd has one member, which saves its own round trips.
package PatroniCluster;

use strict;
use warnings;
use JSON::PP ();
use List::Util qw(first max);
use QuorumNodes;
use Time::HiRes ();

my $etcd = first { -x } '/usr/bin/etcd', '/usr/local/lib/pg_quorum-tools/etcd';    # see install-deps.sh
our $password = 'members';
our %settings =
  (loop_wait => 1, retry_timeout => 3, ttl => 20, primary_start_timeout => 0, synchronous_mode => JSON::PP::true);

# Return the versions of Patroni and etcd as text, or undef if one of them is not installed.
sub versions
{
	my @versions = map { (QuorumNodes::run($_, '--version'))[1] =~ /^(?:patroni|etcd Version:) (\S+)/ } 'patroni',
	  $etcd // ();
	return @versions == 2 ? "Patroni $versions[0] with etcd $versions[1]" : undef;
}

# Start the cluster.  Takes the workspace, and bindir, template and settings as QuorumNodes->new does.
# In a QuorumNet, the servers run on the hosts after the first hosts_in_use, and etcd runs in the hub, or with
# etcd_on_hosts on each of those hosts.  With plain_http, the REST API does not use TLS.
sub new
{
	my ($class, $workspace, %options) = @_;
	my $servers = QuorumNodes->new(%options, extension => 0, count => 3, prefix => 'patroni');
	my $self = bless {
		servers => $servers,
		workspace => $workspace,
		certificate => "$workspace/patroni.crt",
		key => "$workspace/patroni.key"
	}, $class;
	my $network = QuorumNodes::network();

	$self->{scheme} = $options{plain_http} ? 'http' : 'https';
	for my $node ($network ? $servers->nodes : ())
	{
		$node->{number} += $options{hosts_in_use};
		$node->{host} = $node->{known} = $network->address($node->{number});
	}
	$self->{etcd_host} = $network ? '10.99.1.1' : '127.0.0.1';
	QuorumNodes::run_or_die(
		qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=patroni),
		'-addext',
		'subjectAltName=' . join(',', map { "IP:$_" } $self->{etcd_host}, map { $_->{host} } $servers->nodes),
		'-keyout',
		$self->{key},
		'-out',
		$self->{certificate});
	$self->place_etcd($options{etcd_on_hosts});
	my ($first, @others) = $servers->nodes;
	$servers->init_first;
	$self->start_patroni($first);
	$servers->wait_for(60, 'Patroni has a leader', sub { $self->has_role($first, 'primary') }, \&pause);
	$self->start_patroni($_) for @others;
	$self->wait_until_ready($first);
	$servers->wait_for(
		60,
		"Patroni's standbys accept sessions",
		sub {
			!grep { ($servers->psql($_, 'SELECT 1'))[1] ne "1\n" } @others;
		},
		\&pause);
	return $self;
}

sub servers { my ($self) = @_; return $self->{servers} }

# Choose the addresses of etcd's members, and start them.
sub place_etcd
{
	my ($self, $on_hosts) = @_;
	local $ENV{QUORUM_PORTS} = 1 + max map { $_->{quorum_port} } $self->{servers}->nodes;
	my @places = $on_hosts ? $self->{servers}->nodes : { name => 'hub', host => $self->{etcd_host} };

	@$self{qw(etcd_port etcd_peer_port)} = QuorumNodes::free_ports(2);
	$self->{etcd_members} = join ',', map { "$_->{name}=http://$_->{host}:$self->{etcd_peer_port}" } @places;
	$self->start_etcd($_) for @places;
	return;
}

sub start_etcd
{
	my ($self, $place) = @_;
	my $client = "https://$place->{host}:$self->{etcd_port}";
	my $peer = "http://$place->{host}:$self->{etcd_peer_port}";
	my $directory = "$self->{workspace}/etcd-$place->{name}";

	$place->{etcd_pid} = QuorumNodes::run_server(
		{ log => "$directory.log", number => $place->{number} }, $etcd,
		"--name=$place->{name}", "--data-dir=$directory",
		"--listen-client-urls=$client", "--advertise-client-urls=$client",
		"--cert-file=$self->{certificate}", "--key-file=$self->{key}",
		"--listen-peer-urls=$peer", "--initial-advertise-peer-urls=$peer",
		"--initial-cluster=$self->{etcd_members}");
	return;
}

# Start Patroni on a node.  It adopts the existing first server, and clones the others from it.
sub start_patroni
{
	my ($self, $node) = @_;
	my ($api, $address) = map { "$node->{host}:$node->{$_}" } qw(quorum_port port);
	my %login = (username => 'postgres', password => $password, sslmode => 'require');
	my $etcd_host = $node->{etcd_pid} ? $node->{host} : $self->{etcd_host};
	my %config = (
		scope => 'drill',
		name => $node->{name},
		etcd3 => {
			hosts => "$etcd_host:$self->{etcd_port}",
			use_proxies => JSON::PP::true,    # use only the nearest member
			protocol => 'https',
			cacert => $self->{certificate}
		},
		restapi => {
			listen => $api,
			connect_address => $api,
			$self->{scheme} eq 'https' ? (certfile => $self->{certificate}, keyfile => $self->{key}) : ()
		},
		ctl => { cacert => $self->{certificate} },
		watchdog => { mode => 'off' },
		bootstrap => {
			dcs => {
				%settings,
				postgresql => {
					use_pg_rewind => JSON::PP::true,
					parameters => { max_wal_senders => 20, max_replication_slots => 20 }
				}
			}
		},
		postgresql => {
			listen => $address,
			connect_address => $address,
			data_dir => $node->{dir},
			bin_dir => $self->{servers}{bindir},
			pgpass => "$node->{dir}.pgpass",
			authentication => { superuser => \%login, replication => \%login },
			basebackup => [ { checkpoint => 'fast' }, 'no-sync' ]
		});

	QuorumNodes::write_file("$node->{dir}.yml", '>', JSON::PP->new->pretty->encode(\%config));
	$node->{patroni_pid} =
	  QuorumNodes::run_server({ %$node{qw(number log)}, environment => ["HOME=$self->{workspace}"] },
		'patroni', "$node->{dir}.yml");
	return;
}

# The request may time out during a long replay, while the switchover continues.
sub switch_over
{
	my ($self, $leader) = @_;
	my $answer = QuorumNodes::run_or_die(
		'curl', '-s', '--noproxy', '*', '--cacert', $self->{certificate}, '-d',
		qq({"leader": "$leader->{name}"}),
		"https://$leader->{host}:$leader->{quorum_port}/switchover");
	$answer =~ /switched over|status unknown/i or die "Patroni refuses the switchover: $answer\n";
	return;
}

# Kill Patroni, PostgreSQL and any etcd on one host, as a power failure would.
sub kill_member
{
	my ($self, $node) = @_;
	my $servers = $self->{servers};

	QuorumNodes::note_segments($servers->pids($node));
	kill 'KILL', grep { defined } @$node{qw(patroni_pid etcd_pid)};
	$servers->wait_for(60, 'the killed server is gone', sub { !$servers->signal_all($node, 'KILL') });
	unlink "$node->{dir}/postmaster.pid";
	return;
}

# Wait until both standbys stream, and Patroni has recorded one of them as synchronous.
sub wait_until_ready
{
	my ($self, $leader) = @_;
	my $servers = $self->{servers};

	$servers->wait_for(300, "Patroni's standbys stream", sub { $servers->all_stream($leader) }, \&pause);
	$servers->wait_for(
		60,
		'Patroni has a synchronous standby',
		sub {
			first { $self->has_role($_, 'sync') } $servers->nodes;
		},
		\&pause);
	return;
}

# Return the command that requests a path of the node's REST API.
sub curl
{
	my ($self, $node, $path) = @_;
	return ('curl', '-sf', '--noproxy', '*', '--cacert', $self->{certificate},
		"$self->{scheme}://$node->{host}:$node->{quorum_port}/$path");
}

# Return true if the node passes Patroni's REST health check for the role.
sub has_role
{
	my ($self, $node, $role) = @_;
	my ($status) = QuorumNodes::run($self->curl($node, $role));
	return $status == 0;
}

# Sleep between polls, and reap zombies, which would prevent Patroni from restarting a killed server.
sub pause
{
	QuorumNodes::reap();
	Time::HiRes::sleep(0.1);
	return;
}

1;
