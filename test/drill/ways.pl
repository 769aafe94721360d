#!/usr/bin/perl
# ways.pl
#	  Compare the throughput of a direct connection to the leader with that of pg_quorum's proxy, PgBouncer in
#	  session mode, and HAProxy.
#
# Each round runs pgbench briefly over every connection method ("way"), in rotating order, and divides the
# results by that of the direct connection.  The output is the median ratio with its 95 % confidence interval.
# All logins use passwords, including those of members and of PgBouncer.
#
# usage: ways.pl --bindir DIR [--rounds N] [--seconds N] [--tls]
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use Getopt::Long ();
use IO::Socket::INET ();
use QuorumMedian;
use QuorumNodes;

my %option = (rounds => 15, seconds => 2);
my $known = Getopt::Long::GetOptions(\%option, 'bindir=s', 'rounds=i', 'seconds=i', 'tls');
die "usage: ways.pl --bindir DIR [--rounds N] [--seconds N] [--tls]\n" if !$known || $option{rounds} < 1;

my @works = (
	[ 'SELECT, 1 client', qw(-S -M prepared -c 1) ],
	[ 'SELECT, 4 clients', qw(-S -M prepared -c 4 -j 2) ],
	[ 'TPC-B, 8 clients', qw(-M prepared -c 8 -j 2) ],
	[ 'connect, SELECT, disconnect', qw(-S -C -c 1) ]);
my %title = (direct => 'direct, a second', member => 'by a member', pgbouncer => 'pgbouncer', haproxy => 'HAProxy');
my @ways = qw(direct member pgbouncer haproxy);

$| = 1;
srand(15);
$ENV{PATH} .= ':/usr/sbin:/sbin';
my ($workspace) = QuorumNodes::open_workspace('ways');
$ENV{HOME} = $workspace;    # libpq looks for certificates there
$SIG{$_} = sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }
  for qw(INT TERM HUP);
END { my $status = $?; QuorumNodes::close_workspace($status == 0) if defined $workspace; $? = $status }

# ---- Servers ------------------------------------------------------------------------------

my ($certificate, $key) = ("$workspace/server.crt", "$workspace/server.key");
my $settings = "shared_buffers = 256MB\nmax_wal_size = 32GB\ncheckpoint_timeout = 1d\nautovacuum = off\n";
if ($option{tls})
{
	QuorumNodes::run_or_die(qw(openssl req -new -x509 -days 9 -nodes -subj /CN=127.0.0.1 -keyout),
		$key, '-out', $certificate);
	$settings .= "ssl = on\nssl_cert_file = '$certificate'\nssl_key_file = '$key'\n";
}
my $cluster = QuorumNodes->new(
	bindir => $option{bindir},
	extension => 1,
	count => 3,
	settings => $settings,
	conninfo => 'user=postgres password=members',
	encrypt => 0);    # --tls decides which connections use TLS
print "making 3 servers\n";
my $leader = $cluster->create;
my ($member) = grep { $_ != $leader } $cluster->nodes;
$cluster->add_rule('host all app,quorum_members_log_in_by_this_name_with_the_session_of_a_client all scram-sha-256');
QuorumNodes::run_or_die($cluster->bin('pgbench'),
	'-i', '-q', '-s', 10, '-h', $workspace, '-p', $leader->{port}, '-U', 'postgres', 'postgres');
$cluster->query($leader, $_)
  for q{CREATE ROLE app LOGIN PASSWORD 'app'}, 'GRANT ALL ON ALL TABLES IN SCHEMA public TO app',
  q{ALTER ROLE app SET quorum.connect_to = 'leader'}, 'VACUUM ANALYZE', 'CHECKPOINT';

# ---- Connection methods -------------------------------------------------------------------

my %port = (direct => $leader->{port}, member => $member->{port});
@port{qw(pgbouncer haproxy)} = QuorumNodes::free_ports(2);
QuorumNodes::write_file("$workspace/users", '>', qq{"app" "app"\n});
QuorumNodes::write_file("$workspace/pgbouncer.ini", '>', <<"END" . ($option{tls} ? <<"END" : ''));
[databases]
postgres = host=127.0.0.1 port=$port{direct}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = $port{pgbouncer}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = $workspace/users
pool_mode = session
default_pool_size = 20
END
client_tls_sslmode = require
client_tls_cert_file = $certificate
client_tls_key_file = $key
server_tls_sslmode = require
END
QuorumNodes::write_file("$workspace/haproxy.cfg", '>', <<"END");
defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
listen leader
  bind 127.0.0.1:$port{haproxy}
  server leader 127.0.0.1:$port{direct}
END
QuorumNodes::run_server({ log => "$workspace/pgbouncer.log" }, 'pgbouncer', "$workspace/pgbouncer.ini");
QuorumNodes::run_server({ log => "$workspace/haproxy.log" }, 'haproxy', '-db', '-f', "$workspace/haproxy.cfg");
@ENV{qw(PGPASSWORD PGSSLMODE PGCONNECT_TIMEOUT)} = ('app', $option{tls} ? 'require' : 'disable', 10);
for my $way (@ways)
{
	$cluster->wait_for(
		30,
		"$title{$way} listens",
		sub { IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $port{$way}) });
	$cluster->wait_for(
		30,
		"$title{$way} leads to the leader",
		sub {
			my ($status, $text) = QuorumNodes::run($cluster->bin('psql'),
				'-XAtqw', '-h', '127.0.0.1', '-p', $port{$way}, '-U', 'app', '-d', 'postgres',
				'-c', 'SELECT NOT pg_is_in_recovery()');
			return $status == 0 && $text eq "t\n";
		});
}

# ---- Measurements -------------------------------------------------------------------------

sub turn
{
	my ($way, @work) = @_;
	my $text = QuorumNodes::run_or_die($cluster->bin('pgbench'),
		'-n', '-T', $option{seconds}, @work, '-h', '127.0.0.1', '-p', $port{$way}, '-U', 'app', 'postgres');
	my ($tps) = $text =~ /^tps = ([\d.]+)/m or die $text;
	return $tps;
}

my @rows;
for my $work (@works)
{
	my ($name, @options) = @$work;
	my %tps;
	turn($_, @options) for @ways;    # warm up the caches
	for my $round (1 .. $option{rounds})
	{
		push @{ $tps{$_} }, turn($_, @options) for map { $ways[ ($_ + $round) % @ways ] } 0 .. $#ways;
		print "$name: ", join(', ', map { sprintf '%s %.0f', $_, $tps{$_}[-1] } @ways), "\n";
	}
	push @rows, sprintf '| %s | %.0f |', $name, median(@{ $tps{direct} });
	for my $way (@ways[ 1 .. $#ways ])
	{
		$rows[-1] .= sprintf ' %.2f (%.2f - %.2f) |',
		  with_interval(map { $tps{$way}[$_] / $tps{direct}[$_] } 0 .. $#{ $tps{direct} });
	}
}
print "\n| ", ($option{tls} ? 'with TLS' : ''), ' | ', join(' | ', @title{@ways}), " |\n", '|---' x (1 + @ways), "|\n",
  map { "$_\n" } @rows;
