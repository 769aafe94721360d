# Test that a standby's copy of a logical slot can be used for decoding as soon as it is marked ready.  It must
# have the slot's current state, catalog rows, serialized snapshot and rewrite mappings.

use QuorumTest;
use Fcntl qw(F_GETLEASE F_RDLCK F_SETLEASE);

my $version = int(`pg_config --version` =~ /(\d+)/ ? $1 : 0);
my $cluster = QuorumCluster->new(
	'copies',
	nodes => 3,
	initdb => ['--wal-segsize=1'],
	conf => q{
wal_level = logical
wal_keep_size = 100MB
max_replication_slots = 6
max_prepared_transactions = 2
hot_standby_feedback = off
autovacuum = off
});
my ($n1, $n2, $n3) = $cluster->nodes;
my $leader = $n1;

sub sql
{
	return (map { $leader->safe_psql('postgres', $_) } @_)[-1];
}
sub create_slot { return sql("SELECT pg_create_logical_replication_slot('$_[0]', 'test_decoding')") }
sub drop_slot { return sql("SELECT pg_drop_replication_slot('$_[0]')") }

sub slot_field
{
	my ($node, $slot, $expression) = @_;
	return $cluster->ask($node, "SELECT $expression FROM pg_replication_slots WHERE slot_name = '$slot'") // '?';
}

# Return the state of a node's copy of the slot: 'ready', 'pending', 'invalid', or '' if there is none.
sub copy_state
{
	my ($node, $slot) = @_;

	return $cluster->ask(
		$node,
		"SELECT CASE WHEN wal_status = 'lost' THEN 'invalid' WHEN slot_name = '$slot' THEN 'ready' ELSE 'pending' END
		FROM pg_replication_slots WHERE slot_name IN ('$slot', 'pg_quorum_pending_copies') ORDER BY slot_name <> '$slot' LIMIT 1"
	) // '?';
}

sub becomes
{
	my ($state, $slot, @nodes) = @_;
	return $cluster->seen_within(
		60,
		sub {
			!grep { copy_state($_, $slot) ne $state } @nodes;
		});
}

# Return the rows of table t that the slot decodes on the leader.  $how is 'get' or 'peek'.
sub rows
{
	my ($how, $slot) = @_;
	return $cluster->ask(
		$leader, "SELECT string_agg(regexp_replace(data, '^.*INSERT: |\\[\\w+\\]', '', 'g'), ', ')
		FROM pg_logical_slot_${how}_changes('$slot', NULL, NULL) WHERE data LIKE 'table public.t:%'");
}

# Advance the slot's restart_lsn and catalog_xmin.  They move only at xl_running_xacts records, which the
# checkpoints write.
sub advance
{
	my ($slot) = @_;
	sql('SELECT pg_current_xact_id()', 'CHECKPOINT'), rows('get', $slot) for 1 .. 3;
	return;
}

sub switch_to
{
	($leader) = @_;
	$cluster->let_lead($leader);
	return;
}

sub fail_over
{
	my $old = $leader;

	$cluster->kill_all($old);
	$leader = $cluster->wait_for_leader(not => $old);
	return $old;
}

sub wait_for_state_of
{
	my ($slot, @nodes) = @_;
	my $state = '(restart_lsn, catalog_xmin, confirmed_flush_lsn)';

	$cluster->wait_until(
		'the copies are current',
		sub {
			!grep { slot_field($_, $slot, $state) ne slot_field($leader, $slot, $state) } @nodes;
		});
	return;
}

# ---- a switchover carries the current state ----

sql('CREATE TABLE t (id int)',
	'CREATE TABLE wide WITH (parallel_workers = 8) AS SELECT generate_series(1, 5000)',
	q{CREATE FUNCTION slow() RETURNS bool PARALLEL SAFE COST 100000 LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END'}
);
my $report = $cluster->session($n1);
my $report_pid = $report->ask('SET max_parallel_workers_per_gather = 8; SELECT pg_backend_pid()');
$report->send('SELECT count(*) FROM wide WHERE slow()');
$cluster->wait_until('a query has taken the free worker slots',
	sub { sql("SELECT count(*) FROM pg_stat_activity WHERE leader_pid = $report_pid") });
create_slot('s');
ok(becomes('ready', 's', $n2, $n3),
	'a new slot is ready on the standbys before its consumer reads, and without a free worker slot');
sql("SELECT pg_cancel_backend($report_pid)");
ok(becomes('', 'pg_quorum_pending_copies', $n2, $n3), '... after which they release their reservation');

# Consume changes until the switchover ends the session.  The switchover waits for the second row, so that the
# slot has advanced at least once.
my $operator = $cluster->session($n1);
my $script = join('',
	map { "INSERT INTO t VALUES ($_); SELECT $_ FROM pg_replication_slot_advance('s', pg_current_wal_lsn());\n" }
	  1000 .. 20000);
my $file = PostgreSQL::Test::Utils::tempdir() . '/consumer.sql';
append_to_file($file, $script);
$operator->send(
	q{DO 'BEGIN WHILE (SELECT count(*) FROM t) < 2 LOOP PERFORM pg_sleep(0.01); END LOOP; END'; SELECT quorum.switchover('n2')}
);
my (undef, $consumed) = $n1->psql('postgres', "\\i $file");
my ($last) = $consumed =~ /(\d+)\s*$/ or die 'the consumer has read nothing';
$leader = $cluster->wait_for_leader(not => $n1);
is(join(' ', grep { $_ <= $last } rows('get', 's') =~ /\d+/g),
	'', 'after a switchover, a consumer does not receive rows again');
$cluster->wait_for_followers;

sql('INSERT INTO t VALUES (3)', q{SELECT pg_copy_logical_replication_slot('s', 'saved')});
advance('s');
wait_for_state_of('s', $n1, $n3);
sql(q{SELECT pg_drop_replication_slot('s'), pg_copy_logical_replication_slot('saved', 's')});
switch_to($n1);
is(rows('get', 's'), 'id:3', 'a slot that was created again at an earlier position replaces the copy');
drop_slot('saved');
ok(becomes('', 'saved', $n2, $n3), 'the copies of a dropped slot are dropped');

# ---- two_phase ----

sql(q{SELECT pg_create_logical_replication_slot('prepared', 'test_decoding', false, true)},
	q{BEGIN; INSERT INTO t VALUES (4); PREPARE TRANSACTION 'p'});
is(rows('get', 'prepared'), 'id:4', 'a slot with two_phase returns a prepared transaction');
switch_to($n2);
sql(q{COMMIT PREPARED 'p'});
like(
	sql(q{SELECT string_agg(data, ', ') FROM pg_logical_slot_get_changes('prepared', NULL, NULL) WHERE data ~ 'PREPARE|public.t:'}
	),
	qr/^COMMIT PREPARED 'p', txid \d+$/,
	'... and only its commit after a switchover');
drop_slot('prepared');

# ---- the serialized snapshot ----

# Keep a transaction open at all times after restart_lsn, so that decoding needs the serialized snapshot.
my @sessions = map { $cluster->session($leader) } 1 .. 2;
$sessions[0]->ask('BEGIN; SELECT pg_current_xact_id()');
advance('s');
$sessions[1]->ask('BEGIN; INSERT INTO t VALUES (5)');
$sessions[0]->ask('COMMIT');
advance('s');
$sessions[1]->ask('COMMIT');
undef @sessions;
switch_to($n1);
is(rows('get', 's'), 'id:5', 'a transaction that was running at the position of the slot is decoded');

# ---- catalog rows ----

# Restart and then suspend the slot logger, the worker that writes slot positions to WAL, so that the standbys
# do not learn that the slot has advanced.
$cluster->wait_for_followers;
sql('INSERT INTO t VALUES (6)');
wait_for_state_of('s', $n2, $n3);
my ($logger) = $cluster->process($leader, qr/slot logger/);
my %horizon;
kill 'TERM', $logger;
$logger = $cluster->wait_until(
	'the next logger has taken over the catalog horizon',
	sub {
		my ($state, $pid) = split /\|/,
		  slot_field($leader, 'pg_quorum_catalog_xmin',
			q{CASE WHEN active OR NOT temporary THEN 'valid' ELSE 'ownerless' END, active_pid});

		$horizon{ $state // 'missing' } = 1;
		return $pid && $pid != $logger && $pid;
	});
is(join(' ', sort keys %horizon), 'valid', 'the catalog horizon outlives the logger, as an ordinary slot');
QuorumProcesses::suspend($logger);
sql('ALTER TABLE t RENAME id TO n');
advance('s');
sql('VACUUM pg_attribute', 'INSERT INTO t VALUES (7)');
my $old = fail_over();
is(rows('get', 's'), 'id:6, n:7', 'after a failover, a copy that is behind still has its catalog rows');
$cluster->start($old);
$cluster->wait_for_followers;

# ---- rewrite mappings ----

switch_to($n1);
sql('BEGIN; ALTER TABLE t ADD price int; INSERT INTO t VALUES (8, 100); COMMIT',
	'VACUUM FULL pg_class',
	'VACUUM FULL pg_attribute', 'CHECKPOINT');
$cluster->wait_for_replay($_) for $n2, $n3;

# Remove the slot from n2 and n3, as a rewind would.  On n3, also remove the rewrite mappings.
for my $node ($n2, $n3)
{
	$node->safe_psql('postgres', 'CHECKPOINT');
	$node->stop;
	File::Path::rmtree($node->data_dir . '/pg_replslot/s');
	unlink glob($node->data_dir . '/pg_logical/mappings/*') if $node == $n3;
	$cluster->start($node);
	$cluster->wait_for_followers;
}
ok(becomes('ready', 's', $n2), 'a new copy of a lagging slot is ready if the standby has all mappings');
ok(becomes('pending', 's', $n3), 'a copy without them is pending');

# ---- a restartpoint that is running when a slot is created ----------------------------------

# Take a kernel file lease (F_SETLEASE) on a mapping file, to block the checkpointer while it scans pg_logical.
my $restartpoint = $cluster->session($n2);
{
	local $SIG{IO} = 'IGNORE';
	sql('INSERT INTO wide VALUES (0)', 'CHECKPOINT');
	$cluster->wait_for_replay($n2);
	open(my $mapping, '<', (glob($n2->data_dir . '/pg_logical/mappings/*'))[0]) or die "no mapping: $!";
	fcntl($mapping, F_SETLEASE, F_RDLCK) or die "no lease: $!";
	$restartpoint->send('CHECKPOINT');
	$cluster->wait_until('the checkpointer opens the file', sub { fcntl($mapping, F_GETLEASE, 0) != F_RDLCK });
	create_slot('new');
	ok(becomes('ready', 'new', $n3), 'a pending slot does not delay the copy of another one');
	$cluster->wait_for_replay($n2);
	is(copy_state($n2, 'new'), 'pending', 'no copy is created while a restartpoint could remove its files');
	close($mapping);
}
ok(becomes('ready', 'new', $n2), '... but afterwards');
drop_slot('new');

my $naps = q{SELECT wait_event = 'CheckpointWriteDelay' FROM pg_stat_activity WHERE backend_type = 'checkpointer'};
$n2->safe_psql('postgres', q{ALTER SYSTEM SET max_wal_size = '2MB'; SELECT pg_reload_conf()});
$cluster->wait_until(
	'a spread restartpoint',
	sub {
		sql('INSERT INTO wide SELECT generate_series(1, 5000)',
			'CHECKPOINT',
			'SELECT pg_switch_wal()',
			'INSERT INTO wide VALUES (0)');
		return $cluster->seen_within(2, sub { $n2->safe_psql('postgres', $naps) eq 't' });
	});
create_slot('newer');
ok(becomes('ready', 'newer', $n2) && $cluster->seen_within(10, sub { $n2->safe_psql('postgres', $naps) eq 't' }),
	'a new slot does not wait for the end of a spread restartpoint');
drop_slot('newer');
$n2->safe_psql('postgres', 'ALTER SYSTEM RESET max_wal_size; SELECT pg_reload_conf(); CHECKPOINT');

# ---- a pending slot after a leader change ----

switch_to($n2);
is(rows('peek', 's'), 'n:8 price:100', 'the ready copy decodes the same changes');
$cluster->wait_for_replay($n3);
is(copy_state($n3, 's'), 'pending', 'the other one stays pending');
advance('s');
ok(becomes('ready', 's', $n3), '... until the slot no longer needs the mappings');

# ---- a restart of all members ----

# Advance the slot without a checkpoint, so that its state file does not have the new position.
sql('INSERT INTO t VALUES (0)');
rows('get', 's');
my $confirmed = slot_field($n2, 's', 'confirmed_flush_lsn');
wait_for_state_of('s', $n1, $n3);
sql('INSERT INTO t VALUES (9)');
$cluster->wait_for_replay($_) for $n1, $n3;
$cluster->kill_all($n1, $n3, $n2);
$cluster->start_without_waiting($n2);
ok($cluster->seen_within(30, sub { slot_field($n2, 's', 'confirmed_flush_lsn') eq $confirmed }),
	'a crashed leader recovers the position of its slot');
$cluster->kill_all($n2);
$cluster->start_without_waiting($_) for $n1, $n3;
$leader = $cluster->wait_for_leader;
is(rows('get', 's'), 'n:9 price:null', 'copies survive a crash of the standbys');
$cluster->start($n2);
$cluster->wait_for_followers;

# ---- a rolling restart that lowers a limit ----

# While max_locks_per_transaction is being lowered, the next leader runs with hot_standby = off.
sql('INSERT INTO t VALUES (10)');
$old = $leader;
$cluster->wait_for_replay($_) for $cluster->followers;
ok( PostgreSQL::Test::Utils::run_log(
		[ 'pg_quorum', 'settings', 'max_locks_per_transaction=60', '--yes', '-d', $leader->connstr('postgres') ]),
	'a limit can be lowered while there is a slot');
$leader = $cluster->wait_for_leader(not => $old);
is(rows('get', 's'), 'n:10 price:null', '... and the consumer continues on the new leader');
$cluster->wait_for_followers;

# ---- a standby without a free slot ----

my ($full) = $cluster->followers;
$full->safe_psql('postgres', "SELECT pg_create_physical_replication_slot('filler_$_')") for 1 .. 3;
create_slot('more');
ok( $cluster->wait_for_log(
		$full, qr/could not copy logical replication slot "more"\n.*all replication slots are in use/),
	'a standby reports that it has no free slot');
$full->safe_psql('postgres', "SELECT pg_drop_replication_slot('filler_$_')") for 1 .. 3;
ok(becomes('ready', 'more', $full), '... and copies the slot when it has one');
drop_slot('more');

# ---- a leader without a free slot ----

drop_slot('s');
ok(becomes('', 'pg_quorum_catalog_xmin', $leader), 'without slots to copy, the leader holds back no catalog rows');
sql(map { "SELECT pg_create_physical_replication_slot('filler_$_')" } 1 .. 3);
create_slot('s');
ok( $cluster->wait_for_log(
		$leader, qr/could not copy the logical replication slots to the standbys\n.*one more replication slot/),
	'the leader reports that it has no slot to protect the copies');
drop_slot("filler_$_") for 1 .. 3;
ok(becomes('ready', 's', $cluster->followers), '... and has the slot copied when it has one');

# ---- a former leader's slot that is not copied ----

drop_slot('s');    # the warning tested below names only one slot
for my $node ($cluster->nodes)
{
	$node->append_conf('postgresql.conf', 'quorum.keep_logical_slots = off');
	$node->reload;
}
$cluster->wait_until('the new setting', sub { sql('SHOW quorum.keep_logical_slots') eq 'off' });
$cluster->wait_until('the logger has no slots', sub { copy_state($leader, 'pg_quorum_catalog_xmin') eq '' });
create_slot('local');
ok($cluster->wait_for_log($leader, qr/slot "local" will not survive a leader change/),
	'the leader names a slot that is not copied');
$old = $leader;
fail_over();
$cluster->start($old);
$cluster->wait_for_followers;
sql('ALTER TABLE t DROP price', 'VACUUM pg_attribute');
ok( $cluster->seen_within(60, sub { copy_state($old, 'local') =~ /^(invalid)?$/ }),
	'the slot is unusable once the next leader has removed its catalog rows');

done_testing();
