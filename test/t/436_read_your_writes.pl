# Test commit positions (quorum.position), reads that wait for them (quorum.read_after), bounded staleness
# (quorum.read_max_age), and the outcome of a transaction after a lost connection (quorum.outcome()).  The cases include
# paused replay, and a leader that fails with unreplicated commits.

use QuorumTest;
use IO::Select;
use FindBin;
use QuorumQuery;
use QuorumRecipes;
use QuorumStrict admit =>
  [ 'host postgres payer,stranger 127.0.0.1/32 trust', 'host forgetful all 127.0.0.1/32 trust' ];
use Time::HiRes qw(time);

my $cluster = QuorumCluster->new('known', nodes => 3, conf => 'max_connections = 30');
my $first = $cluster->leader;
my ($second, $third) = $cluster->followers;
my $writer = $cluster->session($first);
my $position = 'SHOW quorum.position';

sub told
{
	my ($session, @statements) = @_;
	$session->ask($_) // die $session->error for @statements;
	return $session->ask($position);
}

# Set quorum.read_after in a new session on $node, and return "reads" with the row count, or the SQLSTATE of the error.
sub read_after
{
	my ($node, $where, $ms) = @_;
	my $reader = $cluster->session($node);

	$reader->ask('SET quorum.read_after_timeout = ' . ($ms // 10000));
	my $rows = $reader->ask("SET quorum.read_after = '$where'")
	  // return $reader->error =~ /ERROR:\s+(\w+)/ ? $1 : $reader->error;
	return 'reads ' . $reader->ask('SELECT count(*) FROM t');
}

# ---- commit positions ----------------------------------------------------------------------------

my $empty = told($writer);
is($empty, '', 'no commit yet');
my $made = told($writer, 'CREATE TABLE t (i int)');
like($made, qr{^\d+:[0-9A-F]+/[0-9A-F]+:[0-9a-f]{16}$}, 'a commit has a position');
my $one = told($writer, 'INSERT INTO t VALUES (1)');
isnt($one, $made, 'the next one has another');
is(told($writer, 'SELECT * FROM t', 'BEGIN', 'INSERT INTO t VALUES (2)', 'ROLLBACK', 'DISCARD ALL'),
	$one, 'reads and rollbacks change nothing');
isnt(told($writer, 'BEGIN', 'INSERT INTO t VALUES (2)', 'COMMIT'), $one, 'the end of a transaction does');
my $two = told($writer);
is( told(
		$writer,
		'SET quorum.report_position = off',
		'DELETE FROM t WHERE i = 7',
		'INSERT INTO t VALUES (3)',
		'RESET quorum.report_position'),
	$two,
	'unless the session wants none');
is($writer->ask("SET quorum.position = 'on'"), undef, 'nobody can set it');

# ---- reads that wait for a position --------------------------------------------------------------

my $three = told($writer, 'UPDATE t SET i = 3 WHERE i = 3');    # $two precedes the third row
is(read_after($_, $three), 'reads 3', "$_->{quorum_name} has it") for $first, $second, $third;
$second->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
my $late = told($writer, 'INSERT INTO t VALUES (4)');
is(read_after($second, $late, 200), 'QR001', 'a member that has it not yet says so in time');
my $reader = $cluster->session($second);
$reader->send("SET quorum.read_after = '$late'");
ok(!$reader->finished(0.2), 'a read waits');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
ok($reader->finished(10), '... until it is there');
is($reader->ask('SELECT count(*) FROM t'), 4, '... and sees it');
is(read_after($second, $_), '22023', "\"$_\" is no position")
  for '0/3000148', "$late ", "$late:5", '-' . $late, '7:0/3000148:zzzzzzzzzzzzzzzz';
is(read_after($second, $late =~ s/:\K[0-9a-f]{8}(?=[0-9a-f]{8}$)/00000007/r), '22023', 'nor is one of another cluster');
$reader->ask($_) for 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT 1 FROM t';
is($reader->ask("SET quorum.read_after = '$late'"), undef, 'too late once a transaction has its snapshot');

# quorum.read_after must refresh the catalog caches.  Avoid taking a new lock after the wait, which would do that
# anyway.
$writer->ask('CREATE FUNCTION version_of_schema() RETURNS int IMMUTABLE RETURN 1');
$cluster->wait_for_replay($second);
$reader->ask($_) for 'ROLLBACK', 'BEGIN', ('SELECT version_of_schema()') x 2;
my $replaced = told($writer, 'CREATE OR REPLACE FUNCTION version_of_schema() RETURNS int IMMUTABLE RETURN 2');
$reader->ask("SET quorum.read_after = '$replaced'");
is($reader->ask('SELECT version_of_schema()'), 2, 'read_after covers the catalogs within a transaction');
undef $reader;

# If the connection options set quorum.read_after, the login itself waits for that position.
{
	local $ENV{PGOPTIONS} = '-cquorum.read_after_timeout=10min -cquorum.read_after=' . $late =~ s{:0/}{:7/}r;
	my $logins = sub {
		delete local $ENV{PGOPTIONS};
		$cluster->ask($second, q{SELECT count(*) FROM pg_locks WHERE classid = 'pg_database'::regclass});
	};
	my $size = $cluster->log_size($second);
	my $client = QuorumQuery::begin($second->host, $second->port, time() + 10);

	$client->{socket}->syswrite(QuorumQuery::startup('postgres'));
	$cluster->wait_until('a login that waits', $logins);
	$client->{lost} = $client->{socket}->close;
	$cluster->wait_until('its end', sub { $logins->() eq '0' });
	unlike(
		$cluster->log_since($second, $size),
		qr/was not replayed on this server in time/,
		'a login stops waiting when its client disconnects');
	like(
		(QuorumCluster::try_psql($second, 'SELECT 1', timeout => 60))[2],
		qr/was not replayed on this server in time/,
		'... and after a few seconds in any case');
}

# ---- bounded staleness ---------------------------------------------------------------------------

# Run statements with the given quorum.read_max_age, and return the last result or the SQLSTATE of the first error.
sub read_with_max_age
{
	my ($timeout, $session, $age, @statements) = @_;
	my $answer;

	$session->ask($_) // return $session->error
	  for "SET quorum.read_max_age = '$age'", "SET quorum.read_timeout = '$timeout'";
	for (@statements)
	{
		$answer = $session->ask($_) // return $session->error =~ /ERROR:\s+(\w+)/ ? $1 : $session->error;
	}
	return $answer;
}

# no_older() expects success, so its timeout allows for a busy machine. too_old() expects a timeout, so it is short.
sub no_older { my (@arguments) = @_; return read_with_max_age('8s', @arguments) }
sub too_old { my (@arguments) = @_; return read_with_max_age('300ms', @arguments) }

my $count = 'SELECT count(*) FROM t';
$writer->ask($_) // die $writer->error for 'CREATE TABLE c AS SELECT 0 AS n', <<'SQL', <<'SQL';
CREATE FUNCTION caught() RETURNS int LANGUAGE plpgsql STABLE AS $$ DECLARE n int; BEGIN
	BEGIN SELECT count(*) INTO n FROM t; RAISE EXCEPTION 'x'; EXCEPTION WHEN OTHERS THEN RETURN 0; END; END $$
SQL
CREATE FUNCTION twice() RETURNS int LANGUAGE plpgsql AS $$ DECLARE x int; BEGIN x := caught(); x := caught(); RETURN x; END $$
SQL
$writer->ask($_) // die $writer->error
  for 'CREATE TABLE part (k int) PARTITION BY LIST (k)', 'CREATE TABLE part1 PARTITION OF part FOR VALUES IN (1)',
  'CREATE TABLE part2 PARTITION OF part FOR VALUES IN (2)', <<'SQL';
CREATE FUNCTION chosen() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN
	PERFORM 1 / count(*) FROM part1; RETURN 1; EXCEPTION WHEN division_by_zero THEN RETURN 1; END $$
SQL
$writer->ask($_) // die $writer->error for <<'SQL', <<'SQL', <<'SQL';
CREATE FUNCTION looped() RETURNS int LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN FOR r IN EXECUTE 'EXPLAIN SELECT 1' LOOP NULL; END LOOP; RETURN 3; END $$
SQL
CREATE FUNCTION planned() RETURNS int LANGUAGE plpgsql STABLE AS $$ DECLARE x int; BEGIN
	BEGIN x := looped(); EXCEPTION WHEN OTHERS THEN x := 7; END; RETURN x; END $$
SQL
CREATE FUNCTION fetched() RETURNS int LANGUAGE plpgsql STABLE AS $$ DECLARE r record; BEGIN FOR r IN SELECT FROM t LOOP NULL; END LOOP; RETURN 1; END $$
SQL
$writer->ask($_) // die $writer->error
  for q{CREATE FUNCTION as_xml(regclass) RETURNS xml STABLE RETURN table_to_xml($1, true, false, '')},
  'CREATE OPERATOR ### (RIGHTARG = regclass, FUNCTION = as_xml)';
my $near = $cluster->session($second);
my $stale = 0;
for my $i (1 .. 30)
{
	$writer->ask('INSERT INTO t VALUES (100)');
	$stale += no_older($near, 0, $count) != 4 + $i;
}
is($stale, 0, 'with no age allowed a standby shows each commit at once');
$writer->ask('DELETE FROM t WHERE i = 100');
is(no_older($near, 0, 'SELECT count(*) FROM part WHERE k = chosen()'), 0, '... to a function that chooses partitions');
is(no_older($near, 0, 'SELECT count(*) FROM t WHERE i = planned()'),
	1, '... to a command of a function that the planner calls');
is(no_older($near, -1, <<'SQL', $count), 4, '... and to a command that asks for it inside');
DO $a$ BEGIN EXECUTE $b$ DO $c$ BEGIN
	PERFORM set_config('quorum.read_max_age', '1h', false);
	BEGIN EXECUTE 'EXPLAIN SELECT 1'; EXCEPTION WHEN OTHERS THEN NULL; END;
END $c$ $b$; END $a$
SQL
is( no_older(
		$near, 0,
		'DO $$ DECLARE x int; BEGIN x := twice(); END $$',
		'PREPARE p AS SELECT count(*) FROM t',
		'EXECUTE p'),
	4,
	'... and to functions that share a snapshot');

# A REPEATABLE READ transaction has only one snapshot, so it must wait for replay at BEGIN.
sub write_and_replay
{
	$writer->ask($_) for 'INSERT INTO t VALUES (100)', 'DELETE FROM t WHERE i = 100';
	$cluster->wait_for_replay($second);
	return;
}
for my $age ('0', '1s')
{
	no_older($near, $age);
	$near->ask('BEGIN ISOLATION LEVEL REPEATABLE READ');
	write_and_replay() for 1 .. 3;
	is($near->ask($count), 4, "BEGIN waits for the snapshot of a transaction: $age") or diag($near->error);
	$near->ask('ROLLBACK');
}
no_older($near, -1, 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT 1');
write_and_replay();
is(too_old($near, 0, 'SAVEPOINT s', $count), 'QR003', '... and no SAVEPOINT makes one newer');
$near->ask($_) for 'ROLLBACK AND CHAIN', 'SET quorum.read_max_age = -1', 'COMMIT AND CHAIN', 'SELECT 1';
write_and_replay();
is(too_old($near, '1s', $count), 'QR003', '... nor the end of another transaction');
$near->ask($_) for 'ROLLBACK', q{SET default_transaction_isolation = 'repeatable read'};
write_and_replay();
is(no_older($near, '2s', $count), 4, '... and one query has a snapshot of now');
is($near->ask("SET quorum.read_max_age = '2s'\\; $count"), 4, '... also behind SET');
is(too_old($near, 0, $count), 'QR003', '... and cannot wait');
like($near->error, qr/BEGIN, which waits/, '... which BEGIN does');
$near->ask('RESET default_transaction_isolation');

# A query that waits for replay must not block replay.  If its locks or snapshot do, it must fail promptly.
$second->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$writer->ask($_) for 'BEGIN', 'LOCK TABLE c', 'COMMIT';
no_older($near, 0, q{SET quorum.read_timeout = '10s'});
$near->send('SELECT n FROM c');
ok(!$near->finished(0.2), 'a read waits for a lock to be replayed');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
ok($near->finished(5) && $near->error eq '', '... before it takes a lock itself') or diag($near->error);
$near->ask($_) for 'BEGIN', 'SELECT n FROM c';
$second->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$writer->ask($_) for 'BEGIN', 'LOCK TABLE c', 'COMMIT';
$near->send('SELECT n FROM c');
ok(!$near->finished(0.2), 'so does a transaction that holds the lock already');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
ok($near->finished(5), '... and gives up its own');
like($near->error, qr/QR003.*one of its locks/s, '... and says why');
$near->ask('ROLLBACK');
is(no_older($near, 0, 'SELECT n FROM c'), 0, '... and can be repeated');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$writer->ask($_) for ('UPDATE c SET n = n + 1') x 10, 'VACUUM c';
$near->ask(q{SET quorum.read_timeout = '10s'});
$near->send('SELECT n FROM c WHERE n >= fetched()');
ok(!$near->finished(0.2), 'a read waits for a VACUUM to be replayed');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
ok($near->finished(5) && $near->error eq '', '... and does not hold it up') or diag($near->error);
$second->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$writer->ask($_) for ('UPDATE c SET n = n + 1') x 10, 'VACUUM c';
my $behind = told($writer, 'INSERT INTO t VALUES (100)', 'DELETE FROM t WHERE i = 100');
no_older($near, -1, q{SET quorum.read_after_timeout = '10s'});
$near->send("SELECT set_config('quorum.read_after', '$behind', false)");
ok(!$near->finished(0.2), 'a query waits for a commit');
$cluster->wait_until(
	'the query has its snapshot',
	sub {
		$cluster->ask($second,
			q{SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Extension' AND query ~ '^SELECT set_config'}
		);
	});
$second->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
ok($near->finished(5), '... and gives up when its snapshot is in the way');
like($near->error, qr/QR001.*Use the SET command/s, '... and says why');
is($near->ask("SET quorum.read_after = '$behind'"), '', '... and SET is not');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$writer->ask('INSERT INTO t VALUES (100)');
my $wrote_at = time();
is(too_old($near, 0, $count), 'QR003', 'a standby that is too far behind says so in time');
is(too_old($near, 0, $_), 'QR003', "... to $_")
  for 'COPY t TO STDOUT', 'DO $$ BEGIN PERFORM FROM t; END $$', 'EXECUTE p',
  q{SELECT table_to_xml('t', true, false, '')}, 'EXPLAIN ANALYZE SELECT * FROM t';
is(too_old($near, 0, q{SELECT ### 't'}), 'QR003', '... and to a query that calls table_to_xml() only in its plan');
is(too_old($near, 0, 'BEGIN ISOLATION LEVEL REPEATABLE READ', $count),
	'QR003', '... and to a transaction with one snapshot');
$near->ask('ROLLBACK');
is(too_old($near, -1, <<'SQL'), '', 'a cursor does not wait for replay while its caller has a snapshot');
DO $$ DECLARE r record; BEGIN
	PERFORM set_config('quorum.read_max_age', '0', false);
	FOR r IN SELECT FROM t LOOP NULL; END LOOP;
END $$
SQL
is(no_older($near, 0, 'SELECT 1'), 1, 'a standby that is too far behind answers a query that reads no table');
is(no_older($near, 0, 'DELETE FROM t'), '25006', '... and who writes');
is( no_older(
		$near, 0, q{SET quorum.read_timeout = '10min'}, 'SELECT pg_is_in_recovery(), count(*) FROM quorum.members'),
	't|3',
	'... and a status query, without the full wait');
is(too_old($near, 0, $_), 'QR003', "... but not $_")
  for q{SELECT 't'::regclass}, q{SELECT has_table_privilege('t', 'SELECT')};
is(no_older($near, '1h', $count), 4, '... and who allows for more');
is(no_older($near, -1, $count), 4, '... or for anything');
$cluster->wait_until('a standby that is a second behind',
	sub { return $cluster->ask($second, q{SELECT quorum.lag_interval() > '1 s'}) eq 't' });
cmp_ok(
	$cluster->ask($second, 'SELECT extract(epoch FROM quorum.lag_interval())'),
	'<',
	time() - $wrote_at + 2,
	'its lag is that age');
is(too_old($near, '1s', $count), 'QR003', '... which is too much for who allows for a second');
$near->ask(q{SET quorum.read_timeout = '10s'});
$near->send($count);
ok(!$near->finished(0.2), 'who has time waits');
$second->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
ok($near->finished(10), '... until it is there');
is(no_older($near, 0, $count), 5, '... and sees it');
is(no_older($writer, 0, 'DELETE FROM t WHERE i = 100 RETURNING 1', $count), 4, 'the leader is never behind');
undef $near;

# ---- the cost of quorum.clock(); 437_cluster_clock.pl tests its values ---------------------------

# Take the fastest of three runs, because other tests load the machine.
my %ns;
for my $call (('clock_timestamp()', 'quorum.clock()') x 3)
{
	my $from = time();
	$writer->ask("SELECT max($call) FROM generate_series(1, 100000)", 60);
	my $took = (time() - $from) * 1e9 / 100000;
	$ns{$call} = $took if $took < ($ns{$call} // 1e12);
}
note(sprintf '%s takes %d ns', $_, $ns{$_}) for sort keys %ns;
cmp_ok($ns{'quorum.clock()'} - $ns{'clock_timestamp()'},
	'<', 10000, 'a clock that never goes back costs less than 10 microseconds more');

# ---- transaction outcomes ------------------------------------------------------------------------

sub outcome
{
	my ($node, $token) = @_;
	return $cluster->ask($node, "SELECT coalesce(quorum.outcome('$token'), 'unknown')") // $cluster->{last_error};
}

$writer->ask('CREATE TABLE account AS SELECT 0 AS amount');
$cluster->wait_for_replay($_) for $second, $third;
my %token;
$writer->ask('BEGIN');
$token{committed} = $writer->ask('SELECT quorum.transaction()');
$writer->ask('SAVEPOINT s');
is($writer->ask('SELECT quorum.transaction()'), $token{committed}, 'a transaction has one token');
$writer->ask($_) for 'INSERT INTO t VALUES (5)', 'COMMIT';
$writer->ask($_) for 'BEGIN', 'SAVEPOINT s';
$token{aborted} = $writer->ask('SELECT quorum.transaction()');
$writer->ask('ROLLBACK');
my $open = $cluster->session($first);
$open->ask('BEGIN');
$token{'in progress'} = $open->ask('SELECT quorum.transaction()');
$open->ask('INSERT INTO t VALUES (6)');
$writer->ask(q{SELECT pg_logical_emit_message(true, 'test', 'flush')});    # a rollback does not flush its record
$cluster->wait_for_replay($_) for $second, $third;
for my $what (sort keys %token)
{
	is(outcome($_, $token{$what}), $what, "$_->{quorum_name}: $what") for $first, $second, $third;
}
like(
	outcome($second, $token{committed} =~ s/:\K[0-9a-f]{8}(?=[0-9a-f]{8}:)/00000007/r),
	qr/another cluster/,
	'another cluster has no answer');
like(outcome($second, $late), qr/not a transaction token/, 'a position is no token');
is(outcome($second, $token{committed} =~ s/:\K0+(?=\d+$)//r),
	'committed', 'a token in the format of release 1.3 is valid');

# Generate every token with one character changed, dropped or doubled, and every truncation of it.
my %damaged;
for my $at (0 .. length($token{committed}) - 1)
{
	my ($head, $character, $tail) = unpack "a$at a a*", $token{committed};
	$damaged{$_} = 1
	  for $head, "$head$tail", "$head$character$character$tail", map { "$head$_$tail" } 0 .. 9, 'a' .. 'f';
}
delete @damaged{ grep { lc eq lc $token{committed} } keys %damaged };
$writer->ask(<<'SQL') // die $writer->error;
CREATE FUNCTION is_rejected(token text) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
	PERFORM quorum.outcome(token); RETURN false; EXCEPTION WHEN invalid_parameter_value THEN RETURN true; END $$
SQL
is( $cluster->ask(
		$first,
		q[SELECT token FROM unnest('{"]
		  . join('","', sort keys %damaged)
		  . q["}'::text[]) token WHERE NOT is_rejected(token)],
		timeout => 60),
	'',
	'a damaged token is an error');

# ---- quorum.outcome() terminates an abandoned transaction of the caller's role -------------------

$writer->ask($_) // die $writer->error
  for 'CREATE ROLE payer LOGIN', 'CREATE ROLE stranger LOGIN', 'CREATE ROLE tenant ROLE payer';
$cluster->wait_for_replay($second);

# Open a session as $role through $node.  A standby forwards it to the leader.
sub session_of
{
	my ($role, $node) = @_;
	local $ENV{PGUSER} = $role;
	local $ENV{PGOPTIONS} = '-cquorum.connect_to=leader';
	my $session = QuorumQuery::begin($node->host, $node->port, time() + 10);

	$session->answer(time() + 30, QuorumQuery::startup('postgres'));
	return $session;
}

sub answer
{
	my ($session, $sql) = @_;
	my ($rows, $error) = $session->answer(time() + 30, QuorumQuery::simple($sql));
	return $rows // $error;
}

my %old = map { $_ => session_of('payer', $_ eq 'proxied' ? $second : $first) }
  qw(idle proxied moved_on lively foreign blocked copying);
my %old_token = map { $_ => answer($old{$_}, 'BEGIN; SELECT quorum.transaction()') }
  qw(moved_on lively foreign blocked copying idle proxied);
my $payer = session_of('payer', $second);

sub ask_for
{
	my ($name, $session) = @_;
	return answer($session // $payer, "SELECT quorum.outcome('$old_token{$name}')");
}

answer($old{foreign}, 'SELECT pg_advisory_xact_lock(1)');
$old{blocked}{socket}->syswrite(QuorumQuery::simple('SELECT pg_advisory_xact_lock(1)'));
$old{copying}{socket}->syswrite(QuorumQuery::simple('CREATE TEMP TABLE copied (n int); COPY copied FROM STDIN'));
answer($old{moved_on}, 'COMMIT; BEGIN; SELECT quorum.transaction()');
is(ask_for('idle'), 'in progress', 'a transaction that has just been used is left alone');
for my $name ('idle', 'proxied')
{
	$cluster->wait_until("a final answer: $name",
		sub { answer($old{lively}, 'SELECT 1'); ask_for('lively'); return ask_for($name) ne 'in progress' });
	is(ask_for($name), 'aborted', "the owner's question ends an abandoned transaction: $name");
	like(answer($old{$name}, 'COMMIT'), qr/terminating connection|closed the connection/, '... with its session');
}
is(ask_for('moved_on') . answer($old{moved_on}, 'SELECT 1'),
	'committed1', '... but not the next transaction of that session');
is(answer($old{lively}, 'COMMIT') . ask_for('lively'), 'committed', '... nor one whose client still sends statements');

$cluster->wait_until(
	'two long statements',
	sub {
		$cluster->ask($first,
			q{SELECT count(*) FROM pg_stat_activity WHERE usename = 'payer' AND state = 'active' AND now() - state_change > '5s'}
		) == 2;
	});
is(ask_for('blocked'), 'in progress', 'a statement that waits for a lock is not ended');
$payer->{socket}->syswrite(QuorumQuery::simple("SELECT quorum.outcome('$old_token{copying}')"));
$old{copying}{socket}->syswrite('d' . pack('N', 6) . "1\n") until IO::Select->new($payer->{socket})->can_read(0.01);
is(($payer->answer(time() + 30, ''))[0], 'in progress', 'a COPY that receives data is not ended');
$cluster->wait_until('a final answer: copying', sub { ask_for('copying') ne 'in progress' });
is(ask_for('copying'), 'aborted', 'a COPY whose data has stopped is ended');

is(ask_for('foreign', session_of('stranger', $first)), 'in progress', 'another role cannot end it');
is(outcome($first, $old_token{foreign}), 'in progress', '... nor does a superuser');
answer($payer, 'SET ROLE tenant');
is(ask_for('foreign'), 'in progress', '... nor the same login under another role');
%old = ();
undef $payer;

# ---- the leader fails with unreplicated commits --------------------------------------------------

my $kept = told($writer, 'INSERT INTO t VALUES (7)');
my $alone = $cluster->session($first);
my $alone_pid = $alone->ask('SELECT pg_backend_pid()');
$alone->ask('BEGIN');
$token{lost} = $alone->ask('SELECT quorum.transaction()');

# The next leader learns this XID only from the record that quorum.transaction() writes.  Flush that with a WAL switch,
# because a commit would reveal a higher XID.
my $early = $cluster->session($first);
$early->ask($_) for 'BEGIN', 'SAVEPOINT s';
$token{numbered} = $early->ask('SELECT quorum.transaction()');
$first->safe_psql('postgres', 'SELECT pg_switch_wal()');
$cluster->wait_for_replay($_) for $second, $third;
my $walsenders = $cluster->ask($first, 'SELECT pid FROM pg_stat_replication');
QuorumProcesses::suspend(split /\n/, $walsenders);
$alone->ask('INSERT INTO t SELECT 8 FROM generate_series(1, 1000)');
my $unheld = $cluster->session($first);
$unheld->ask('BEGIN');
$token{unheld} = $unheld->ask('SELECT quorum.transaction()');
my $end = $unheld->ask('SELECT pg_current_wal_insert_lsn()');
$alone->send('COMMIT');
$cluster->wait_until(
	'a commit that only the old leader has',
	sub { ($cluster->ask($first, "SELECT wait_event FROM pg_stat_activity WHERE pid = $alone_pid") // '') eq 'SyncRep' }
);
is(outcome($first, $token{lost}), 'in progress', 'a commit that nobody else has is in progress');
$cluster->kill_all($first);
my $next = $cluster->leader;
my ($lost) = $kept =~ s{:\K[^:]+}{$end}r;
$next->safe_psql('postgres', 'INSERT INTO t SELECT 9 FROM generate_series(1, 5000)') for 1 .. 4;
$cluster->wait_for_replay($_) for grep { $_ != $next } $second, $third;
for my $node ($second, $third)
{
	my $name = $node->{quorum_name};
	is(read_after($node, $kept), 'reads ' . (1 + 5 + 20000), "$name has what was kept");
	is(read_after($node, $lost), 'QR002', '... and knows what was lost, also behind more WAL');
	is(outcome($node, $token{committed}), 'committed', '... and what was committed');
	# A standby returns "in progress" until it has replayed the new leader's list of running transactions.
	for my $kind ('aborted', 'in progress', 'lost', 'unheld', 'numbered')
	{
		my $outcome;
		$cluster->wait_until('an outcome', sub { return ($outcome = outcome($node, $token{$kind})) ne 'in progress' });
		is($outcome, 'aborted', "... and that this is not: $kind");
	}
}

# A timeline history file can be long, so only a leader's first session reads it.  Hide it from the second one.
told($cluster->session($next), 'CREATE TABLE begun ()');
my ($history) = sort { $b cmp $a } glob $next->data_dir . '/pg_wal/*.history';
rename $history, "$history.away" or die "$history: $!";
like(told($cluster->session($next), 'DROP TABLE begun'),
	qr/^\d+:/, 'a commit has a position without the history of its timeline');
rename "$history.away", $history or die "$history: $!";
$cluster->start($first);
$cluster->wait_for_followers;
$cluster->wait_for_replay($first);
is(outcome($first, $token{$_}), 'aborted', "so does the old leader when it is back: $_") for 'lost', 'unheld';
is(read_after($first, $lost), 'QR002', '... and that a commit was lost');

# ---- the client examples for node-postgres and pgjdbc --------------------------------------------

$next->safe_psql('postgres', q{ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read'});
is(QuorumRecipes::own_writes($_, $next), "stale 0\n", "$_: a client reads on another member what it has written")
  for QuorumRecipes::installed('node', 'pgjdbc');

# ---- the client examples for psycopg 2 -----------------------------------------------------------

sub recipe
{
	my ($name, $loop, %options) = @_;
	my $program = PostgreSQL::Test::Utils::tempdir() . "/$name";
	my %run = (out => '', err => '');

	append_to_file($program, slurp_file("$FindBin::RealBin/../../docs/examples/clients/$name") . $loop);
	local $ENV{DATABASE} =
	  QuorumRecipes::uri($next, '--format=psycopg', '--database=' . ($options{database} // 'postgres'));
	local $ENV{READERS} =
	  QuorumRecipes::uri($next, '--format=psycopg', '--read-only') =~ s/ load_balance_hosts=random//r;
	$run{run} = IPC::Run::start([ '/usr/bin/python3', $program ], '<', \undef, '>', \$run{out}, '2>', \$run{err});
	return \%run;
}

SKIP:
{
	skip 'psycopg 2 is not here' => 4 if system('/usr/bin/python3 -c "import psycopg2" 2>/dev/null') != 0;

	my $own = recipe('recipe_own_writes.py', <<'END');

stale = 0
for i in range(100):
    position = write("UPDATE account SET amount = %s", (i,))
    stale += read(position, "SELECT amount FROM account") != [(i,)]
print(f"stale {stale}")
END
	$own->{run}->finish;
	is($own->{out} . $own->{err}, "stale 0\n", 'a client reads on a standby what it has written');
	$next->safe_psql('postgres', 'ALTER DATABASE postgres RESET default_transaction_isolation');

	$next->safe_psql('postgres', 'CREATE DATABASE forgetful');
	$next->safe_psql('forgetful', $_)
	  for 'CREATE SCHEMA quorum', q{CREATE FUNCTION quorum.transaction() RETURNS text RETURN 'x'},
	  'CREATE FUNCTION quorum.outcome(text) RETURNS text RETURN NULL::text';
	my $old = recipe('recipe_once.py', <<'END', database => 'forgetful');

once(lambda cursor: cursor.execute("SELECT pg_terminate_backend(pg_backend_pid())"))
print("done")
END
	eval { $old->{run}->finish };
	like($old->{out} . $old->{err}, qr/LookupError/, 'a client is told when the outcome is not known any more');

	my $money = recipe('recipe_once.py', <<'END');

for i in range(1, 401):
    once(lambda cursor: cursor.execute("UPDATE account SET amount = amount + 1"))
    print(i, flush=True)
END
	$cluster->wait_until('money moves', sub { $money->{run}->pump_nb; return $money->{out} =~ /^100$/m });
	$cluster->kill_all($next);
	my $last = $cluster->leader;
	$cluster->wait_until('money moves again',
		sub { $money->{run}->pump_nb; return $money->{out} =~ /^200$/m || $money->{err} });
	for (1 .. 20)
	{
		$cluster->ask($last,
			q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query ~ 'COMMIT|UPDATE account' AND pid <> pg_backend_pid()}
		);
	}
	$money->{run}->finish;
	is($money->{err}, '', 'clients that are cut off go on');
	is($cluster->ask($last, 'SELECT amount FROM account'), 99 + 400, '... and nothing was done twice');
}

done_testing();
