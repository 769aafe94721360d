# Test the documented update from the last release on a cluster that is both a subscriber and a publisher.  Rows keep
# flowing from an outside server through the cluster, and back into another database of that server.

use QuorumTest;
use QuorumStrict admit => ['host all all 127.0.0.1/32 trust'];
use QuorumUpgrade;

my ($released, $old_version) = last_release();
my $root = installation('released_logical', "$released/pg_quorum.so");

install_package($root, $released);
my $cluster = do
{
	local $ENV{PATH} = "$root$old_path/bin:$ENV{PATH}";
	QuorumCluster->new('released_logical',
		conf => "wal_level = logical\nmax_worker_processes = 16\nmax_connections = 30");
};
my $leader = $cluster->leader;
my $outside = PostgreSQL::Test::Cluster->new('outside');
$outside->init(allows_streaming => 'logical');
$outside->append_conf('postgresql.conf', 'log_statement = none');
$outside->start;

my $table = 'CREATE TABLE feed (id serial PRIMARY KEY)';
my $members = sprintf 'host=%s port=%s dbname=postgres target_session_attrs=read-write',
  join(',', map { $_->host } $cluster->nodes), join(',', map { $_->port } $cluster->nodes);
$_->safe_psql('postgres', "$table; CREATE PUBLICATION feed FOR TABLE feed") for $outside, $leader;
$leader->safe_psql('postgres',
	"CREATE SUBSCRIPTION inward CONNECTION '@{[ $outside->connstr ]} dbname=postgres' PUBLICATION feed");
$outside->safe_psql('postgres', 'CREATE DATABASE sink');
$outside->safe_psql('sink', $_) for $table, "CREATE SUBSCRIPTION outward CONNECTION '$members' PUBLICATION feed";

my $script = $outside->basedir . '/feed.sql';
append_to_file($script, "INSERT INTO feed DEFAULT VALUES;\n");
my $writer =
  IPC::Run::start([ qw(pgbench -n -R 100 -T 900 -f), $script, $outside->connstr('postgres') ], '>&', \my $said);

sub rows_flow
{
	my ($name) = @_;
	my $id = $outside->safe_psql('postgres', 'SELECT last_value + 100 FROM feed_id_seq');

	return is_eventually(sub { $outside->safe_psql('sink', "SELECT max(id) > $id FROM feed") }, 't', $name);
}

like($cluster->on($_, 'SELECT quorum.library_version()'),
	qr/^\Q$old_version\E\b/, "$_->{quorum_name} runs $old_version")
  for $cluster->nodes;
rows_flow("rows flow through release $old_version");

install_package($root);
command_ok([ qw(pg_quorum restart --all --yes -d), $leader->connstr('postgres') ], 'the members restart one by one');
my ($version) = version_of("$dir{sharedir}/extension");
like($cluster->on($_, 'SELECT quorum.library_version()'), qr/^\Q$version\E\b/, "$_->{quorum_name} runs $version")
  for $cluster->nodes;
$leader = $cluster->wait_for_leader;
is(extension($cluster, $leader), $version, 'the extension is updated');
rows_flow('rows flow after the update');

$cluster->wait_for_followers;
$cluster->kill_postmaster($leader);
$leader = $cluster->wait_for_leader(not => $leader);
rows_flow('... and after a failover');

$writer->kill_kill;
$outside->poll_query_until('postgres', q{SELECT count(*) = 0 FROM pg_stat_activity WHERE query LIKE 'INSERT%'})
  or die "the writer's session does not end\n";
my $summary = 'SELECT count(*), sum(id) FROM feed';
my $written = $outside->safe_psql('postgres', $summary);
is_eventually(sub { $cluster->on($leader, $summary) }, $written, 'the cluster has every row of its publisher');
is_eventually(sub { $outside->safe_psql('sink', $summary) }, $written, "the cluster's subscriber has every row");

done_testing();
