# Test the extensions that docs/limits.md lists, loaded together, through a switchover, a kill, a rewind and a join.
#
# The test is skipped unless Debian's packages of all are installed.

use QuorumTest;

my @preloaded = qw(pg_stat_statements pg_stat_kcache pg_qualstats pg_wait_sampling pgaudit set_user pg_cron pglogical);
my @libraries = (@preloaded, qw(auto_explain pg_partman_bgw));
my $libdir = (run_command([qw(pg_config --pkglibdir)]))[0];
plan
  skip_all => 'the extensions are not installed: EXTENSIONS=1 test/install-deps.sh does it'
  if grep { !-e "$libdir/$_.so" } @libraries,
  qw(pgq_lowlevel pg_repack);

my $conf = "wal_level = logical\nmax_worker_processes = 32\n";
$conf .= "output_plugin_libraries = pglogical_output\n"
  if (run_command([qw(postgres --describe-config)]))[0] =~ /^output_plugin_libraries/m;
my $outside = PostgreSQL::Test::Cluster->new('outside');
$outside->init(allows_streaming => 'logical');
$outside->append_conf('postgresql.conf', "${conf}shared_preload_libraries = pglogical");
$outside->start;

my $cluster = QuorumCluster->new('extensions', nodes => 3, lease => 5000, conf => $conf . <<"CONF");
shared_preload_libraries = '@{[ join ', ', 'pg_quorum', @libraries ]}'
max_connections = 40
quorum.allow_local_commit = on
cron.use_background_workers = on
pg_partman_bgw.dbname = postgres
pg_partman_bgw.role = '@{[ scalar getpwuid $> ]}'
pg_partman_bgw.interval = 2
pg_qualstats.sample_rate = 1
CONF
my $leader = $cluster->leader;

sub sql { my ($statements) = @_; return $leader->safe_psql('postgres', $statements) }

# pglogical replicates the table "incoming" to the cluster, and "outgoing" from it.
my $members = sprintf 'host=%s port=%s dbname=postgres target_session_attrs=read-write',
  join(',', map { $_->host } $cluster->nodes), join(',', map { $_->port } $cluster->nodes);
my $other = $outside->connstr . ' dbname=postgres';
sql("CREATE EXTENSION $_") for @preloaded, qw(pg_partman pgq pg_repack);
for ([ $leader, $members, 'outgoing' ], [ $outside, $other, 'incoming' ])
{
	my ($node, $dsn, $table) = @$_;
	$node->safe_psql(
		'postgres', "CREATE EXTENSION IF NOT EXISTS pglogical;
		CREATE TABLE incoming (id serial PRIMARY KEY); CREATE TABLE outgoing (id serial PRIMARY KEY);
		SELECT pglogical.create_node('$table', '$dsn'); SELECT pglogical.replication_set_add_table('default', '$table')");
}
for ([ $leader, $other ], [ $outside, $members ])
{
	my ($node, $dsn) = @$_;
	$node->safe_psql('postgres', "SELECT pglogical.create_subscription('s', '$dsn', forward_origins => '{}')");
	is_eventually(sub { $cluster->on($node, 'SELECT status FROM pglogical.show_subscription_status()') },
		'replicating', 'pglogical replicates');
}
sql(<<'SQL');
CREATE ROLE app;
CREATE TABLE runs (at timestamptz);
SELECT cron.schedule('* * * * *', 'INSERT INTO runs VALUES (now())');
CREATE TABLE parted (id int NOT NULL) PARTITION BY RANGE (id);
SELECT create_parent(p_parent_table => 'public.parted', p_control => 'id', p_interval => '10',
	p_type => CASE WHEN extversion < '5' THEN 'native' ELSE 'range' END) FROM pg_extension WHERE extname = 'pg_partman';
SELECT pgq.create_queue('events');
SQL

my $round = 0;

sub use_extensions
{
	my ($when) = @_;
	my $since = sql('SELECT now()');
	my $offset = $cluster->log_size($leader);

	$round++;
	for ([ $outside, $leader, 'incoming' ], [ $leader, $outside, 'outgoing' ])
	{
		my ($from, $to, $table) = @$_;
		my $count = "SELECT count(*) FROM $table";
		my $rows = $from->safe_psql('postgres', "INSERT INTO $table DEFAULT VALUES; $count");
		ok($cluster->seen_within(240, sub { $cluster->on($to, $count) eq $rows }),
			"$when, pglogical delivers all $table rows");
	}
	sql("INSERT INTO parted VALUES (10 * $round); SELECT pgq.insert_event('events', 'round', '$round')");
	is(sql('SELECT count(*) FROM pgq.event_template'), $round, '... PgQ has all events');
	is_eventually(sub { sql("SELECT to_regclass('parted_p' || 10 * ($round + 4)) IS NOT NULL") },
		't', '... pg_partman adds a partition');
	like(sql(q{SELECT set_user('app'); SELECT current_user}), qr/^app$/m, '... set_user changes the role');
	sql('SET pgaudit.log = read; SET auto_explain.log_min_duration = 0; SELECT FROM outgoing WHERE id = 1');
	like($cluster->log_since($leader, $offset), qr/AUDIT: SESSION.*Query Text/s, '... pgaudit and auto_explain log');
	is(sql("SELECT count(*) > 0 FROM $_"), 't', "... $_ has rows")
	  for qw(pg_stat_statements pg_stat_kcache pg_qualstats pg_wait_sampling_profile);
	$leader->command_ok([qw(pg_repack --table=outgoing postgres)], '... pg_repack rebuilds a table');
	ok($cluster->seen_within(130, sub { $cluster->on($leader, "SELECT 1 FROM runs WHERE at > '$since'") }),
		'... pg_cron runs its job');
	ok($cluster->wait_for_health, '... and the cluster is healthy');
	return;
}

use_extensions('at first');

($leader) = $cluster->followers;
$cluster->let_lead($leader);
use_extensions('after a switchover');

my $old = $leader;
my @sessions = $cluster->write_alone($old, 'CREATE TABLE lost ()');
$outside->safe_psql('postgres', 'INSERT INTO incoming DEFAULT VALUES');
is_eventually(
	sub { $cluster->on($old, q{SELECT wait_event FROM pg_stat_activity WHERE application_name ~ '^pglogical apply'}) },
	'SyncRep',
	'pglogical waits for the quorum');
$cluster->kill_postmaster($old);
$leader = $cluster->wait_for_leader(not => $old);
my $offset = $cluster->log_size($old);
$cluster->start_without_waiting($old);
$cluster->wait_for_followers;
like($cluster->log_since($old, $offset), qr/rewound/, 'the killed leader is rewound');
use_extensions('after a kill');

my $joined = $cluster->join_node;
$cluster->let_lead($leader = $old);
use_extensions('on the rewound member');
$cluster->wait_for_replay($joined);
is($cluster->on($joined, 'SELECT count(*) FROM pgq.event_template'), $round, 'a member that has joined has the data');
$outside->stop;

done_testing();
