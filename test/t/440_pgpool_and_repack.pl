# Test pgpool-II and pg_repack, configured as the manual describes.  Clients of pgpool-II must survive a leader change,
# and pg_repack must find the new leader.
#
# The test is skipped unless Debian's packages of both are installed.

use QuorumTest;
use FindBin;
use QuorumPage;
use QuorumRecipes;

$ENV{PATH} .= ':/usr/sbin';
my $repack = PostgreSQL::Test::Utils::system_log('sh', '-c', 'command -v pgpool && pg_repack --version') == 0;
plan skip_all => 'pgpool2 and pg_repack are not installed: DRIVERS=1 test/install-deps.sh does it' if !$repack;

my $cluster = QuorumCluster->new('pgpool', nodes => 3, lease => 2000);
my $leader = $cluster->leader;
my $dir = Cwd::abs_path(PostgreSQL::Test::Utils::tempdir_short());
my $user = getpwuid $>;
my ($port, $pcp) = map { PostgreSQL::Test::Cluster::get_free_port() } 1, 2;
my $pgpool;
END { my $status = $?; $pgpool->kill_kill(grace => 5) if $pgpool; $? = $status }

$leader->safe_psql(
	'postgres', 'CREATE EXTENSION pg_repack; CREATE TABLE driven (driver text, id int, PRIMARY KEY (driver, id));
	CREATE TABLE bloated AS SELECT g AS id FROM generate_series(1, 1000) AS g; ALTER TABLE bloated ADD PRIMARY KEY (id)');
$cluster->wait_for_replay($_) for $cluster->followers;

# ---- pgpool-II -----------------------------------------------------------------------------------

my ($page) = slurp_file("$FindBin::RealBin/../../docs/proxy.md") =~ /^(backend_clustering_mode = .*?)^```/ms
  or die 'docs/proxy.md has no pgpool.conf';
my $number = 0;
for my $node ($cluster->nodes)
{
	my ($id) = $cluster->ask($leader, "SELECT node_id FROM quorum.members WHERE name = '$node->{quorum_name}'");
	$page =~ s/^backend_hostname$number = .*$/backend_hostname$number = '${\$node->host}'/m;
	$page =~ s/^backend_port$number = .*$/backend_port$number = ${\$node->port}/m;
	$page =~ s/^backend_application_name$number = .*$/backend_application_name$number = 'quorum_$id'/m;
	$number++;
}
$page =~ s/'pgpool'/'$user'/g;
append_to_file("$dir/pgpool.conf", $page . <<"END");
listen_addresses = '127.0.0.1'
port = $port
socket_dir = '$dir'
pcp_port = $pcp
pcp_socket_dir = '$dir'
pid_file_name = '$dir/pgpool.pid'
logdir = '$dir'
END
append_to_file("$dir/$_", '') for qw(pcp.conf pool_hba.conf);
$pgpool =
  IPC::Run::start([ 'pgpool', '-n', '-f', "$dir/pgpool.conf", '-F', "$dir/pcp.conf", '-a', "$dir/pool_hba.conf" ],
	'<', \undef, '>', "$dir/pgpool.out", '2>&1');
my $run = QuorumRecipes->start(
	'libpq', $leader,
	name => 'pgpool',
	database => "host=127.0.0.1 port=$port dbname=postgres user=$user");
{
	local $ENV{FAULTS} = 'switchover';    # a second change might pick a server that pgpool-II has not reattached yet
	QuorumRecipes::through_faults($cluster, undef, $run);
}

# ---- pg_repack -----------------------------------------------------------------------------------

my $hosts = join ',', map { $_->host } $cluster->nodes;
my ($command) = QuorumPage->new('clients.md')
  ->block('pg_repack', '10.0.0.1,10.0.0.2,10.0.0.3' => $hosts, orders => 'bloated', shop => 'postgres');
local $ENV{PGPORT} = join ',', map { $_->port } $cluster->nodes;
local $ENV{PGAPPNAME} = 'repack';

sub repack
{
	my ($out, $err);
	IPC::Run::run([ 'sh', '-c', $command ], '<', \undef, '>', \$out, '2>', \$err, IPC::Run::timeout(60));
	return ($? >> 8, $err);
}
is((repack())[0], 0, 'pg_repack finds the leader');

# Block pg_repack with an open transaction on its table, and change the leader meanwhile.
$leader = $cluster->leader;
my $reader = $cluster->session($leader);
$reader->ask('BEGIN; SELECT count(*) FROM bloated');
my ($out, $err) = ('', '');
my $waits = IPC::Run::start([ 'sh', '-c', "exec env $command --no-kill-backend --wait-timeout=600" ],
	'<', \undef, '>', \$out, '2>', \$err, IPC::Run::timeout(120));
$cluster->wait_until(
	'pg_repack waits',
	sub {
		(   $cluster->ask($leader,
				q{SELECT count(*) FROM pg_locks WHERE relation = 'bloated'::regclass AND NOT granted}) // 0) > 0;
	});
$cluster->ask($leader, 'SELECT quorum.switchover()', timeout => 30);
$cluster->wait_for_leader(not => $leader);
$waits->finish;
isnt($? >> 8, 0, 'it ends when the leader changes') or diag($err);
$cluster->wait_for_followers;
is( $cluster->ask(
		$cluster->leader,
		q{SELECT count(*) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = 'repack' AND relname LIKE 'log\_%'}
	),
	0,
	'... and leaves nothing behind');
is((repack())[0], 0, '... so that it can run again');

done_testing();
