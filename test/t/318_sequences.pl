# Programs draw a number from a sequence in one transaction, and use it in the next ones.  PostgreSQL logs 32 numbers at
# a time, and only who did it waits for the quorum: the others had numbers that the next leader gave to somebody else (H255).

use QuorumTest;

my $cluster = QuorumCluster->new('numbers', nodes => 3, conf => 'autovacuum = off');
my $leader = $cluster->leader;
my $draw = q{SELECT nextval('s')};

$leader->safe_psql('postgres', 'CREATE SEQUENCE s');
$cluster->wait_for_followers;

# The second one finds a number that was logged.
my $end = 'SELECT pg_current_wal_insert_lsn()';
my $drawn = $cluster->ask($leader, $draw);
ok($cluster->wait_until('a number that costs no WAL', sub {
	my $before = $cluster->ask($leader, $end);
	$drawn = $cluster->ask($leader, $draw);
	return $cluster->ask($leader, $end) eq $before;
}, 20), 'where the quorum holds all there is, a number costs nothing');

# ---- a record that only the leader has -----------------------------------------------------------------

$leader->safe_psql('postgres', q{CREATE SEQUENCE t; ALTER SEQUENCE s RESTART; SELECT nextval('s');
	DO $$BEGIN FOR i IN 1..200 LOOP EXECUTE 'CREATE TABLE locked_' || i || ' ()'; END LOOP; END$$});
$cluster->wait_for_followers;
$draw = q{SELECT nextval('t')};
my @first = $cluster->write_alone($leader, $draw);
my $second = $cluster->session($leader);
$second->send($draw);
ok(!$second->finished(1), 'nobody is told a number that the quorum does not know of');

my %waiting = (
	'a transaction that uses two sequences waits' => q{SELECT nextval('s'), nextval('t')},
	'a call in an aborted subtransaction waits' =>
		q{DO $$BEGIN PERFORM nextval('t'); RAISE EXCEPTION 'undo'; EXCEPTION WHEN raise_exception THEN END$$},
	'a transaction with many locks waits' =>
		q{DO $$BEGIN FOR i IN 1..200 LOOP EXECUTE 'TABLE locked_' || i; END LOOP; PERFORM nextval('t'); END$$});
my %sessions = map { $_ => $cluster->session($leader) } keys %waiting;
$sessions{$_}->send($waiting{$_}) for keys %waiting;
ok(!$sessions{$_}->finished(0.3), $_) for sort keys %waiting;
my $third = $cluster->session($leader);
$third->send(q{SELECT nextval('s')});
ok($third->finished(10), 'a value whose record is on the quorum does not wait for other WAL');
$cluster->kill_all($leader);
my $next = $cluster->wait_for_leader(not => $leader);
is($cluster->ask($next, $draw), '1', '... which the next leader hands out');
$cluster->start($leader);
$cluster->wait_for_followers;

done_testing();
