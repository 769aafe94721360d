# Run the regression tests of PostGIS, pgvector, pg_cron and PL/Perl on a leader and on a plain server, and compare the
# results.  Then cancel, time out and terminate a session that has used each, also while its commit waits (R23).

use QuorumTest;
use QuorumLease ms => 20000;    # the leader must stay in office while its standbys receive nothing
no QuorumStrict;    # the suites expect the privileges and rules of initdb

my ($version, $pgxs) = split /\n/, (run_command([qw(pg_config --version --pgxs)]))[0];
my $sources = '/var/cache/pg_quorum-extensions/' . ($version =~ /(\d+)/)[0];
plan skip_all => 'the extensions are not installed: test/release/extension_sources.sh does it'
  if !-e "$sources/pgvector/vector.so";

my $conf = "cron.database_name = pg_cron\nmax_connections = 30\n";
my $plain = PostgreSQL::Test::Cluster->new('plain');
$plain->init(allows_streaming => 1);
$plain->append_conf('postgresql.conf', "${conf}shared_preload_libraries = pg_cron");
$plain->start;
my $cluster =
  QuorumCluster->new('suites', nodes => 3, conf => "${conf}shared_preload_libraries = 'pg_quorum, pg_cron'");
my $leader = $cluster->leader;

# The functions below return the names of the tests that have passed, and what the two servers must agree on.
sub pg_regress
{
	my ($database, $directory, @tests) = @_;
	my $output = PostgreSQL::Test::Utils::tempdir();
	my ($report) = run_command([
		$pgxs =~ s{makefiles/pgxs.mk$}{test/regress/pg_regress}r,
		'--bindir=', "--dbname=$database", "--inputdir=$sources/$directory",
		"--outputdir=$output", $database eq 'pgvector' ? '--load-extension=vector' : (), @tests
	]);
	return (
		[ $report =~ /(?|(\S+) +\.\.\. ok|^ok \d+ +- (\S+))/mg ],
		{ map { $_ => slurp_file("$output/results/$_.out") } @tests });
}

sub tests_in
{
	my ($pattern) = @_;
	return map { m{([^/]+)\.sql$} } glob "$sources/$pattern.sql";
}

# Its tests of interrupts measure times, and the two that it lists as slow take minutes.
sub postgis
{
	local $ENV{PGIS_REG_TMPDIR} = PostgreSQL::Test::Utils::tempdir();
	local $ENV{POSTGIS_REGRESS_DB} = 'postgis';
	my @tests =
	  grep { !/interrupt|concave_hull_hard|knn_recheck/ }
	  slurp_file("$sources/postgis/regress/core/tests.mk.in") =~ m{/regress/(core/\w+)}g;
	my ($report) = run_command([
		$^X, "$sources/postgis/regress/run_test.pl",
		qw(--extensions --nodrop), map { "$sources/postgis/regress/$_" } @tests
	]);
	my %results = $report =~ m{core/(\w+) \.+ (ok|failed|skipped)}g;
	return ([ grep { $results{$_} eq 'ok' } keys %results ], \%results);
}

# For each extension: its suite, how many tests of it must pass at least, and a query that runs its code.
my %extensions = (
	postgis => [ \&postgis, 100, 'SELECT ST_Area(ST_Buffer(ST_Point(8, 47), 1))' ],
	pgvector => [
		sub { pg_regress('pgvector', 'pgvector/test', tests_in('pgvector/test/sql/*')) },
		10, q{SELECT '[1]'::vector <-> '[2]'}
	],
	pg_cron =>
	  [ sub { pg_regress('pg_cron', 'pg_cron', 'pg_cron-test') }, 1, q{SELECT cron.schedule('0 0 1 1 *', 'SELECT')} ],
	plperl => [
		sub {
			pg_regress(
				'plperl', 'postgresql/src/pl/plperl', 'plperl_setup',
				map { "plperl$_" } '',
				qw(_lc _trigger _shared _elog _util _init u _array _call _transaction _plperlu));
		},
		10,
		q{DO 'spi_exec_query("SELECT 1")' LANGUAGE plperl}
	]);

# Signal the backend of a session as soon as it has this wait event.
sub signal_in
{
	my ($pid, $event, $function) = @_;
	$cluster->wait_for_answer("$function() in $event",
		$leader, "SELECT $function(pid) FROM pg_stat_activity WHERE pid = $pid AND wait_event = '$event'", 't');
	return;
}

for my $name (sort keys %extensions)
{
	my ($suite, $minimum, $query) = @{ $extensions{$name} };
	my ($expected, $got) = map {
		local @ENV{qw(PGHOST PGPORT)} = ($_->host, $_->port);
		[ $suite->() ]
	} $plain, $leader;
	cmp_ok(scalar @{ $expected->[0] }, '>=', $minimum, "$name passes its tests on a plain server");
	is_deeply($got->[1], $expected->[1], '... and has the same results on a leader');
	diag sprintf '%s: %d of %d tests pass on the leader', $name, scalar @{ $got->[0] }, scalar keys %{ $got->[1] };

	# A library may save or replace signal handlers when it is loaded, so commit before and after that.
	$leader->safe_psql($name,
		'CREATE TABLE visits (n int);' . ($name eq 'pg_cron' ? 'CREATE EXTENSION IF NOT EXISTS pg_cron' : ''));
	my $session = QuorumSession->new($leader, $leader->connstr($name));
	my $pid = $session->ask('INSERT INTO visits VALUES (1) RETURNING pg_backend_pid()', 60);
	ok(defined $session->ask("$query; SELECT pg_sleep(1); INSERT INTO visits VALUES (2)", 60), '... a session uses it');

	$session->ask('BEGIN; SET LOCAL statement_timeout = 100; SELECT pg_sleep(600)', 60);
	like($session->error, qr/statement timeout/, '... runs into its timeout');
	$session->ask('ROLLBACK', 60);
	$session->send('SELECT pg_sleep(600)');
	signal_in($pid, 'PgSleep', 'pg_cancel_backend');
	like($session->finished(60) && $session->error, qr/user request/, '... is canceled');

	$cluster->wait_for_followers;
	my @senders = split /\n/, $cluster->on($leader, 'SELECT pid FROM pg_stat_replication');
	QuorumProcesses::suspend(@senders);
	$session->send('INSERT INTO visits VALUES (3)');
	signal_in($pid, 'SyncRep', 'pg_cancel_backend');
	ok(!$session->finished(0.5), '... but not while its commit lacks a quorum');
	is($leader->safe_psql($name, 'SELECT max(n) FROM visits'), 2, '... whose row stays invisible');
	kill 'CONT', @senders;
	ok($session->finished(60), '... until the standbys have it');

	$session->send('SELECT pg_sleep(600)');
	signal_in($pid, 'PgSleep', 'pg_terminate_backend');
	is_eventually(sub { QuorumProcesses::runs($pid) ? 1 : 0 }, 0, '... and is terminated');
}
ok($cluster->wait_for_health, 'the cluster is healthy');
$plain->stop;

done_testing();
