# Test a subscription that commits without waiting for the quorum, because it has a backlog or a setting allows that.
# Its publisher is told only of what a quorum has (T16), and by default a query waits for what it has seen (Q11).

use QuorumTest;

# The query of a login trigger would wait too, before the session can choose its quorum.read_consistency.
use QuorumStrict without => ['login_trigger'];

my $version = int(`pg_config --version` =~ /(\d+)/ ? $1 : 0);
my $publisher = PostgreSQL::Test::Cluster->new('publisher');
$publisher->init(allows_streaming => 'logical');
$publisher->append_conf('postgresql.conf', "max_prepared_transactions = 2\nlogical_decoding_work_mem = 64kB");
$publisher->start;
$publisher->safe_psql('postgres', 'CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t');

# A long lease keeps the leader in office while its standbys receive nothing.  A worker that had to be started again
# after a leader change would miss every time limit.
my $cluster = QuorumCluster->new(
	'backlog',
	nodes => 3,
	lease => 10000,
	conf => "max_prepared_transactions = 2\nwal_retrieve_retry_interval = 10min");
my $leader = $cluster->leader;

sub sql
{
	return (map { $leader->safe_psql('postgres', $_) } @_)[-1];
}
sub on_publisher { return $cluster->on($publisher, $_[0]) }
sub rows { return $cluster->on($leader, 'SET quorum.read_consistency = local; SELECT count(*) FROM t') }
sub published_rows { return on_publisher('SELECT count(*) FROM t') }
sub is_confirmed { return on_publisher("SELECT confirmed_flush_lsn >= '$_[0]' FROM pg_replication_slots") eq 't' }

sub worker_waits_for
{
	my ($event) = @_;
	return $cluster->on($leader,
		"SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ '^logical replication' AND wait_event = '$event'");
}

# Return the error of a statement on the leader, or 'answered'.
sub outcome
{
	my ($statement, $database) = @_;
	my (undef, undef, $error) = $leader->psql($database // 'postgres', "SET quorum.read_timeout = 100; $statement");
	return $error || 'answered';
}

# The trigger lets this session stop the worker at a negative ID.
my $streaming = $version >= 16 ? 'parallel' : 'on';
sql('CREATE TABLE t (id int PRIMARY KEY)',
	q{CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql
	  AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(NEW.id); RETURN NEW; END'},
	'CREATE TRIGGER stop BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.id < 0) EXECUTE FUNCTION stop()',
	'ALTER TABLE t ENABLE REPLICA TRIGGER stop',
	"CREATE SUBSCRIPTION s CONNECTION '@{[ $publisher->connstr ]} dbname=postgres' PUBLICATION p
	  WITH (copy_data = false, two_phase = true, streaming = $streaming)");

sql(<<'SQL');
CREATE TABLE child (immediate int REFERENCES t, deferred int REFERENCES t INITIALLY DEFERRED);
CREATE PROCEDURE walk(levels int) LANGUAGE plpgsql
	AS $$BEGIN IF levels > 0 THEN CALL walk(levels - 1); ELSE RAISE 'at the bottom'; END IF; END$$;
CREATE PROCEDURE look() LANGUAGE sql AS 'TABLE t';
CREATE FUNCTION latest() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM t';
CREATE FUNCTION planned() RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT count(*) FROM t';
CREATE TABLE fired (at_commit bool);
CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS $$DECLARE r record; BEGIN CALL look();
	FOR r IN INSERT INTO child VALUES (NULL) RETURNING * LOOP END LOOP; RAISE NOTICE 'reached'; RAISE 'refused'; END$$;
CREATE TRIGGER immediate AFTER INSERT ON fired FOR EACH ROW WHEN (NOT NEW.at_commit) EXECUTE FUNCTION fire();
CREATE CONSTRAINT TRIGGER deferred AFTER INSERT ON fired INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fire();
SQL

my ($round, @senders) = (0);

# Give the worker a backlog, and let it apply that while no standby receives WAL.  Returns the end of the publisher's
# WAL.
sub apply_backlog_alone
{
	my ($first, $second) = map { -2 * $round - $_ } 1, 2;
	my $gate = $cluster->session($leader);
	my $id = 10000 * ++$round;

	$gate->ask("SELECT pg_advisory_lock($first), pg_advisory_lock($second)");
	$publisher->safe_psql(
		'postgres',
		"INSERT INTO t VALUES ($first); INSERT INTO t VALUES ($second);
		BEGIN; INSERT INTO t VALUES ($id); PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'");
	my $end = on_publisher('SELECT pg_current_wal_lsn()');
	$cluster->wait_until('the publisher has sent the backlog',
		sub { on_publisher("SELECT sent_lsn >= '$end' FROM pg_stat_replication") eq 't' });
	$gate->ask("SELECT pg_advisory_unlock($first)");
	$cluster->wait_until('the first transaction', sub { $cluster->on($leader, "SELECT id FROM t WHERE id = $first") });
	@senders = split /\n/, sql('SELECT pid FROM pg_stat_replication');
	QuorumProcesses::suspend(@senders);
	$gate->ask("SELECT pg_advisory_unlock($second)");
	return $end;
}

sub is_held_back
{
	my ($end, $name) = @_;
	return is($cluster->seen_within(0.5, sub { is_confirmed($end) }), undef, $name);
}

sub resume
{
	my ($end) = @_;

	kill 'CONT', @senders;
	return ok($cluster->seen_within(60, sub { is_confirmed($end) }), '... until the quorum has the changes');
}

# Reload the configuration.  The worker does so when it is idle, as it is before it confirms the second row.
sub reload
{
	my $loaded = sql('SELECT pg_conf_load_time()');

	sql('SELECT pg_reload_conf()');
	$cluster->wait_until('the reload', sub { sql('SELECT pg_conf_load_time()') ne $loaded });
	for (1, 2)
	{
		on_publisher('INSERT INTO t SELECT max(id) + 1 FROM t');
		my $lsn = on_publisher('SELECT pg_current_wal_lsn()');
		$cluster->wait_until('the next row', sub { is_confirmed($lsn) });
	}
	return;
}

# ---- default settings ----

my ($plain_cursor, $volatile_cursor) = map { $cluster->session($leader) } 1, 2;
my $declare = 'SET quorum.read_timeout = 100; BEGIN; DECLARE c CURSOR FOR SELECT %s FROM pg_class; FETCH c';
$plain_cursor->ask(sprintf($declare, '1'), 60);
$volatile_cursor->ask(sprintf($declare, 'latest()'), 60);

my $end = apply_backlog_alone();
is_eventually(\&rows, published_rows(), 'a backlog is applied without the quorum, including a prepared transaction');
for my $statement (
	'TABLE t',
	'COPY t TO STDOUT',
	'BEGIN; DELETE FROM t RETURNING id',
	'INSERT INTO t VALUES (10000)',
	'UPDATE t SET id = 0 WHERE false',
	'PREPARE q AS TABLE t; EXECUTE q',
	'EXPLAIN ANALYZE TABLE t',
	'BEGIN; DECLARE c CURSOR FOR TABLE t; FETCH c',
	'DECLARE c CURSOR WITH HOLD FOR TABLE t',
	'CALL walk(20)',
	'SET log_min_messages = fatal; INSERT INTO child VALUES (7, NULL)',
	'INSERT INTO child VALUES (NULL, 7)',
	'BEGIN; INSERT INTO child VALUES (NULL, 7); COMMIT',
	'BEGIN; INSERT INTO child VALUES (NULL, 7); SET CONSTRAINTS ALL IMMEDIATE',
	'CREATE TABLE copied AS SELECT 1 / (id - 10000) FROM t',
	q{DO 'BEGIN PERFORM FROM t; END'})
{
	like(outcome($statement), qr/the read was not confirmed by a quorum/, "this waits for the quorum: $statement");
}
for my $statement (
	'INSERT INTO fired VALUES (false)',
	'INSERT INTO fired VALUES (true)',
	q{DO $$BEGIN CALL look(); CALL walk(20); EXCEPTION WHEN raise_exception THEN RAISE NOTICE 'reached'; END$$})
{
	like(
		outcome($statement),
		qr/NOTICE:  reached\n.*the read was not confirmed/,
		"only the end of this waits: $statement");
}
is(outcome('BEGIN; INSERT INTO child SELECT NULL WHERE planned() > 0'), 'answered', 'the planner does not wait');
is($plain_cursor->ask('FETCH c', 60), 1, 'a cursor waits only for its first rows');
$volatile_cursor->ask('FETCH c', 60);
like($volatile_cursor->error, qr/the read was not confirmed/, '... unless it takes new snapshots');
undef $_ for $plain_cursor, $volatile_cursor;
like(
	outcome('SET quorum.read_timeout = 120000; SET statement_timeout = 200; CALL walk(20)'),
	qr/statement timeout/,
	'the wait of an error can be canceled');
my $writer = $cluster->session($leader);
$writer->send('SET quorum.read_timeout = 120000; INSERT INTO child VALUES (NULL, 7)');
is(outcome('SELECT role FROM quorum.status'), 'answered', 'the status does not wait');
is(outcome('TABLE pg_class', 'template1'), 'answered', '... nor does a query in another database');
my $reader = $cluster->session($leader);
$reader->send('SET quorum.read_timeout = 120000; SELECT count(*) FROM t');
is_held_back($end, 'the publisher is not told');
ok(!$reader->finished(0), '... and a reader waits');
resume($end);
ok($reader->finished(60) && !$reader->error, '... after which the reader has its answer');
$writer->finished(60);
like($writer->error, qr/violates foreign key/, '... and a writer its original error');
undef $_ for $reader, $writer;

for my $case (
	[ 'ALTER SUBSCRIPTION s SET (synchronous_commit = on)', 'ALTER SUBSCRIPTION s SET (synchronous_commit = off)' ],
	[ 'ALTER SYSTEM SET quorum.max_lag = 0', 'ALTER SYSTEM RESET quorum.max_lag' ])
{
	sql($case->[0]);
	reload();
	$end = apply_backlog_alone();
	is_eventually(sub { worker_waits_for('SyncRep') }, 1, "every commit waits after $case->[0]");
	is(outcome('TABLE t'), 'answered', '... and a reader does not');
	resume($end);
	sql($case->[1]);
}

# ---- a backlog on the publisher ----

# The publisher sends each transaction over a second after its commit, when the worker is idle.
my $decoder = on_publisher('SELECT pid FROM pg_stat_replication');

sub send_late
{
	QuorumProcesses::suspend($decoder);
	on_publisher('INSERT INTO t SELECT max(id) + 1 FROM t');
	my $committed = on_publisher('SELECT clock_timestamp()');
	$cluster->wait_until('the transaction is old', sub { on_publisher("SELECT now() - '$committed' > '1 s'") eq 't' });
	kill 'CONT', $decoder;
	return on_publisher('SELECT pg_current_wal_lsn()');
}

reload();
$end = send_late();
$cluster->wait_until('the first late transaction', sub { is_confirmed($end) });
QuorumProcesses::suspend(@senders);
$end = send_late();
is_eventually(\&rows, published_rows(), 'a backlog on the publisher is applied without waiting');
like(outcome('TABLE t'), qr/not confirmed by a quorum/, '... but a reader waits');
is_held_back($end, '... and the publisher is not told');
resume($end);

# ---- a switchover ----

my $worker_starts =
  sub { scalar(() = $cluster->log_since($leader, 0) =~ /apply worker for subscription "s" has started/g) };
($leader) = $cluster->followers;
$cluster->let_lead($leader);
on_publisher('INSERT INTO t SELECT max(id) + 1 FROM t');
is_eventually(\&rows, published_rows(), 'after a switchover, the subscription resumes');
is($worker_starts->(), 1, '... with its first worker');

# ---- settings with which no commit waits ----

for my $setting ('quorum.commit = async', 'quorum.allow_local_commit = on')
{
	sql('ALTER SYSTEM RESET quorum.commit',
		"ALTER SYSTEM SET $setting",
		q{ALTER SYSTEM SET wal_retrieve_retry_interval = '100ms'});
	reload();
	$end = apply_backlog_alone();
	on_publisher('INSERT INTO t SELECT generate_series(max(id) + 1, max(id) + 1000) FROM t');
	is_eventually(\&rows, published_rows(), "with $setting, plain, prepared and streamed transactions are applied");
	is(outcome('TABLE t'), 'answered', '... and readers do not wait');
	is_held_back($end, '... but the publisher is not told');
	resume($end) if $setting =~ /async/;
}

# A new worker starts after the commits of its predecessor.
my $worker = on_publisher('SELECT pid FROM pg_stat_replication');
sql('SET synchronous_commit = local; ALTER SUBSCRIPTION s SET (binary = true)');
is_held_back($end, '... also by the next worker') if $cluster->wait_until(
	'the next worker',
	sub {
		return on_publisher("SELECT pid FROM pg_stat_replication WHERE pid <> $worker AND reply_time IS NOT NULL");
	});

$cluster->kill_all($leader);
$leader = $cluster->wait_for_leader(not => $leader);
is_eventually(\&rows, published_rows(), 'after a failover, the publisher sends those transactions again');
is(sql('SELECT count(*) FROM pg_prepared_xacts'), 0, '... and none stays prepared');
$publisher->stop;

done_testing();
