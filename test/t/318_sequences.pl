# Test that a sequence value that a client has received is never issued again after a failover (H255).  PostgreSQL logs
# 32 values at a time, and only the transaction that writes the record waits for replication.  Other transactions that
# use those values must also wait until a quorum has the record.

use QuorumTest;

# Use a long lease, because a leader without a streaming standby resigns after three lease durations (G2).
my $cluster =
  QuorumCluster->new('numbers', nodes => 3, lease => 5000, conf => "autovacuum = off\nmax_connections = 30");
my $leader = $cluster->leader;
my $draw = q{SELECT nextval('s')};

$leader->safe_psql('postgres', 'CREATE SEQUENCE s');
$cluster->wait_for_followers;

# After the first nextval(), further calls use values that are already logged, and should write no WAL.
my $end = 'SELECT pg_current_wal_insert_lsn()';
my $drawn = $cluster->ask($leader, $draw);
ok( $cluster->wait_until(
		'a number that costs no WAL',
		sub {
			my $before = $cluster->ask($leader, $end);
			$drawn = $cluster->ask($leader, $draw);
			return $cluster->ask($leader, $end) eq $before;
		},
		20),
	'where the quorum holds all there is, a number costs nothing');

my @sessions;

# Run a statement in a new session.  Returns "waits" if it waits for the quorum, or else "returns" and its error, if any.
sub outcome_of
{
	my ($sql) = @_;
	my $session = $cluster->session($leader);
	my $pid = $session->ask('SELECT pg_backend_pid()');

	push @sessions, $session;
	$session->send($sql);
	return $cluster->wait_until(
		'the statement to return or wait',
		sub {
			return 'returns' . $session->error if $session->finished(0.05);
			return $cluster->ask($leader,
				"SELECT 'waits' FROM pg_stat_activity WHERE pid = $pid AND wait_event = 'SyncRep'");
		});
}

# ---- a sequence record that only the leader has --------------------------------------------------

$leader->safe_psql(
	'postgres', q{CREATE SEQUENCE t; CREATE UNLOGGED SEQUENCE u; ALTER SEQUENCE s RESTART; SELECT nextval('s');
	CREATE UNLOGGED TABLE scratch (n int8); CREATE TABLE taken (n int8 GENERATED ALWAYS AS IDENTITY, k int UNIQUE);
	CREATE UNLOGGED TABLE numbered (n int8 GENERATED ALWAYS AS IDENTITY, k int); ALTER SEQUENCE numbered_n_seq SET LOGGED;
	INSERT INTO taken OVERRIDING SYSTEM VALUE VALUES (0, 1);
	DO $$BEGIN FOR i IN 1..200 LOOP EXECUTE 'CREATE TABLE locked_' || i || ' ()'; END LOOP; END$$});
$cluster->wait_for_followers;
$draw = q{SELECT nextval('t')};
my @first = $cluster->write_alone($leader, "$draw, nextval('taken_n_seq'), nextval('numbered_n_seq')");
is(outcome_of($draw), 'waits', 'nobody is told a number that the quorum does not know of');

my %waiting = (
	'a transaction that uses two sequences waits' => q{SELECT nextval('s'), nextval('t')},
	'a call in an aborted subtransaction waits' =>
	  q{DO $$BEGIN PERFORM nextval('t'); RAISE EXCEPTION 'undo'; EXCEPTION WHEN raise_exception THEN END$$},
	'a transaction with an XID but no WAL waits' => "$draw, pg_current_xact_id()",
	'a write to an unlogged table waits' => q{INSERT INTO scratch VALUES (nextval('t'))},
	'a value of an identity column waits' => 'INSERT INTO numbered DEFAULT VALUES',
	'an identity value that is not inserted waits' => 'INSERT INTO taken (k) VALUES (1) ON CONFLICT DO NOTHING',
	'COPY into an identity column waits' => q{COPY numbered (k) FROM PROGRAM 'echo 1'},
	'currval() after a rollback waits' => "BEGIN; $draw; ROLLBACK; SELECT currval('t')",
	'lastval() after a rollback waits' => "BEGIN; $draw; ROLLBACK; SELECT lastval()",
	'a transaction with many locks waits' =>
	  q{DO $$BEGIN FOR i IN 1..200 LOOP EXECUTE 'TABLE locked_' || i; END LOOP; PERFORM nextval('t'); END$$});
is(outcome_of($waiting{$_}), 'waits', $_) for sort keys %waiting;
is(outcome_of(q{SELECT nextval('s')}), 'returns', 'a value whose record is on the quorum does not wait for other WAL');
is(outcome_of('INSERT INTO scratch VALUES (0)'),
	'returns', '... nor does a write to an unlogged table without a sequence');
$cluster->kill_all($leader);
my $next = $cluster->wait_for_leader(not => $leader);
is($cluster->ask($next, $draw), '1', '... which the next leader hands out');
is($cluster->ask($next, q{SELECT nextval('u')}), '1', 'an unlogged sequence works after a promotion');
$cluster->start($leader);
$cluster->wait_for_followers;

done_testing();
