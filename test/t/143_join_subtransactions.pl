# Test a join while a transaction with overflowed subtransactions is open on the leader.  The new standby cannot
# accept queries until that transaction ends, but it must acknowledge commits and be able to become the leader.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT wait_for_answer);

# Create 100 subtransactions, which overflows the cache of 64 in PGPROC.
my $batch =
  'BEGIN; DO $$ BEGIN FOR i IN 1 .. 100 LOOP BEGIN INSERT INTO b VALUES (i); EXCEPTION WHEN OTHERS THEN NULL; END; END LOOP; END $$;';
my ($rc, $out, $err) =
  run_it('pg_quorum', 'init', '--initdb', place(1), '--allow=127.0.0.1/32', "--token-file=$token", @settings);
is($rc, 0, 'a cluster of one') or BAIL_OUT("$out$err");
($rc, $out, $err) = run_it('pg_quorum', 'join', place(2), '--allow=127.0.0.1/32', @settings, "\@$token");
is($rc, 0, 'a second member') or BAIL_OUT("$out$err");
ask(1, $_) // BAIL_OUT($_) for 'CREATE TABLE b (id int)', 'CREATE TABLE t (id int)';

my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', "host=$sockets port=$port{1}[0] dbname=postgres" ],
	'<', \my $in, '>', \my $said, '2>&1', IPC::Run::timeout(600));
$in = "$batch\nSELECT 'is ' || 'open';\n";
$session->pump until $said =~ /is open/ || !$session->pumpable;
like($said, qr/is open/, 'a batch is open');
ask(1, 'CHECKPOINT');
($rc, $out, $err) =
  run_it('pg_quorum', 'join', place(3), '--allow=127.0.0.1/32', @settings, '--set=quorum.priority=200', "\@$token");
is($rc, 0, 'a server joins meanwhile') or diag($out, $err);
like(
	$out,
	qr/"n3" does not accept queries yet: a transaction on the leader with many subtransactions .* must finish first/,
	'... and is told why it answers no queries');
is(ask(3, 'SELECT 1'), undef, '... which it does not');
wait_for_answer('the new member streams',
	1, q{SELECT count(*) FROM quorum.replication WHERE direction = 'to' AND node = 'n3' AND counted}, '1');
($rc, $out, $err) = run_it('pg_quorum', 'status', '-D', directory(1));
like($out, qr/degraded.*n3: it does not accept connections yet/s, 'the cluster is not healthy meanwhile');

kill_node(2);
ok(defined ask(1, 'INSERT INTO t VALUES (1)'), 'without the second member commits count on the new one');

# n2 was down when the last row was committed, so only n3 can win the election.
kill_node(1);
run_it('pg_ctl', '-D', directory(2), '-l', directory(2) . '/server.log', '-W', 'start');
is(leader(1), 3, 'the new member takes over when the leader is lost');
is(ask(3, 'SELECT count(*) FROM t'), 1, '... with that row');
is(ask(3, 'SELECT count(*) FROM b'), 0, '... and without the batch');
$session->kill_kill;

done_testing();
