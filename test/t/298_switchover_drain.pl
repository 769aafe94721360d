# Test that the leader drains its sessions before a switchover.  Running transactions may finish, idle sessions
# end with SQLSTATE 57P01, and new sessions wait for the next leader.  Transactions that run too long are
# terminated.

use QuorumTest;
use IO::Socket::INET;
use QuorumPreload;
use QuorumRecipes;
use QuorumSlowClock;
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];

my $clock = QuorumSlowClock->new(QuorumPreload::slow_promotion_code(500));
my $cluster = do { local $ENV{LD_PRELOAD} = $clock->library; QuorumCluster->new('rest', nodes => 3) };
my $everywhere = QuorumRecipes::uri($cluster->leader, '--format=libpq');
$cluster->ask($cluster->leader, $_) for 'CREATE TABLE t (id int)', 'CREATE ROLE app LOGIN';

# Connect and send all statements without waiting for results, so that the session is never idle.
sub sent_at_once
{
	my ($node, @statements) = @_;
	my $server = IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $node->port) or die "no connection: $!\n";
	my $options = pack('N', 196608) . join("\0", 'user', scalar getpwuid($>), 'database', 'postgres', '', '');
	print $server pack('N', 4 + length $options) . $options;
	print $server join('', map { 'Q' . pack('N', 5 + length) . "$_\0" } @statements);
	$server->flush;
	return $server;
}

# Read until the server closes the connection, and return the command tags and SQLSTATEs.
sub answers
{
	my ($server) = @_;
	my @answers;
	while (read($server, my $head, 5) == 5)
	{
		my ($type, $length) = unpack('a N', $head);
		read($server, my $text, $length - 4);
		push @answers, $text =~ /^([^\0]*)/ if $type eq 'C';
		push @answers, $text =~ /\0C([^\0]*)/ if $type eq 'E';
	}
	return join(', ', @answers);
}

sub leads_next
{
	my ($old) = @_;
	my $new = $cluster->wait_for_leader(not => $old);

	$clock->normal;
	$cluster->wait_for_followers;
	return $new;
}

# Return the session's PID.  Read a table, because a query without one counts as a pool's connection test and
# would give the session a grace period.
sub idle_pid { my ($session) = @_; return $session->ask('SELECT pg_backend_pid() FROM pg_class LIMIT 1') }

# Start a transaction that commits shortly after the drain has terminated the idle session.
my $old = $cluster->leader;
my %session = map { $_ => $cluster->session($old) } qw(operator works idle);
my $idle = idle_pid($session{idle});
$clock->slow;
$session{works}->ask('BEGIN; INSERT INTO t VALUES (1)');
$session{works}->send(
	"DO 'BEGIN WHILE EXISTS (SELECT FROM pg_stat_activity WHERE pid = $idle) LOOP PERFORM pg_stat_clear_snapshot(), pg_sleep(0.001); END LOOP; PERFORM pg_sleep(0.3); END' \\; COMMIT"
);
$session{operator}->send('SELECT quorum.switchover()');
$cluster->wait_for_log($old, qr/handing term/);
my %late = (out => '', err => '');
# Connect as an ordinary role, because superusers do not wait for a promotion (J1).
$late{run} =
  IPC::Run::start([ 'psql', '-XAtqd', "$everywhere user=app", '-c', 'SELECT current_setting($$quorum.node_name$$)' ],
	'<', \undef, '>', \$late{out}, '2>', \$late{err});
ok($session{operator}->finished(30), 'the switchover ends');
$session{works}->finished(30);
is($session{idle}->ask('SELECT 1'), undef, 'an idle session has ended');
like($session{idle}->error, qr/FATAL:  57P01/, '... with 57P01');
my $next = leads_next($old);
is($cluster->ask($next, 'SELECT count(*) FROM t'), 1, 'a transaction that runs may end');
$late{run}->finish;
is("$late{out}$late{err}", "$next->{quorum_name}\n", 'a session that comes meanwhile is let in where somebody leads');

# A connection that a pool is testing when the drain begins may be used once more, and its next test must fail.
# A procedure call counts as one use, however often it commits.
$next->safe_psql('postgres', <<'END');
CREATE FUNCTION tested(p int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN WHILE EXISTS (SELECT FROM pg_stat_get_activity(p)) LOOP PERFORM pg_stat_clear_snapshot(), pg_sleep(0.001); END LOOP; RETURN 1; END $$;
CREATE PROCEDURE twice() LANGUAGE plpgsql AS $$
BEGIN INSERT INTO t VALUES (2); COMMIT; INSERT INTO t VALUES (2); END $$;
END
%session = map { $_ => $cluster->session($next) } qw(operator idle);
$idle = idle_pid($session{idle});
$clock->slow;
my @pool = map { sent_at_once($next, "SELECT tested($idle)", 'CALL twice()', "SELECT 'healthy'") } 1 .. 3;
$cluster->wait_until('the pool tests',
	sub { $cluster->ask($next, q{SELECT count(*) FROM pg_stat_activity WHERE query ~ '^SELECT tested'}) == @pool });
$session{operator}->send('SELECT quorum.switchover()');
is( answers($_),
	'SELECT 1, CALL, 57P01',
	'a connection that was tested right before can be used, and is not healthy any more') for @pool;
ok($session{operator}->finished(30), '... and the leader hands over');
$next = leads_next($next);
is($cluster->ask($next, 'SELECT count(*) FROM t WHERE id = 2'), 6, '... with what was written');

# The drain must not wait for sessions that have already exited, nor for a transaction that is older than its
# limit.  If it did, it would take its full 0.9 s.
my $rest;
for my $try (1 .. 5)
{
	$old = $cluster->leader;
	my $forgotten = $cluster->session($old);
	$forgotten->ask('BEGIN; INSERT INTO t VALUES (0); SELECT pg_sleep(1)');
	{
		my @ended = map { $cluster->session($old) } 1 .. 3;
		$_->ask('SELECT 1') for @ended
	}
	ok(defined $cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30),
		'a switchover beside an old transaction');
	leads_next($old);
	$rest = $cluster->ask($old,
		q{SELECT extract(epoch FROM max(at) FILTER (WHERE event = 'gate_closed') - max(at) FILTER (WHERE event = 'hand_over')) FROM quorum.history}
	);
	last if $rest < 0.8;
}
cmp_ok($rest, '<', 0.8, 'nobody is waited for when nobody works');

# A standby that only follows the new leader keeps a query that blocks its replay (E9).
$old = $cluster->leader;
my ($target, $reporting) = $cluster->followers;
my $report = $cluster->session($reporting);
my $rows = $report->ask('BEGIN; SELECT count(*) FROM t');
$cluster->ask($old, 'BEGIN; LOCK t; INSERT INTO t VALUES (3); COMMIT');
$cluster->wait_until('replay waits for the query',
	sub { $cluster->on($reporting, 'SELECT count(*) FROM pg_locks WHERE NOT granted') });
append_to_file($target->data_dir . '/slow_promotion', '');
$clock->slow;
$cluster->ask($old, "SELECT quorum.switchover('$target->{quorum_name}')", timeout => 30);
$cluster->wait_for_leader(not => $old);
is( $report->ask('SELECT count(*) FROM t; COMMIT'),
	$rows // 'the first count',
	'a query on the other standby survives a switchover');
ok(!-e $target->data_dir . '/slow_promotion', '... with a slow promotion');
leads_next($old);

# A transaction that never ends must be terminated, and none of its statements may succeed after the handover.
$old = $cluster->leader;
my ($operator, $endless) = map { $cluster->session($old) } 1 .. 2;
$endless->ask('BEGIN; INSERT INTO t VALUES (0)');
my $from = $cluster->log_size($old);
$operator->send('SELECT quorum.switchover()');
my $last = 0;
$cluster->wait_until(
	'the endless transaction is cut',
	sub {
		$clock->slow if $cluster->log_since($old, $from) =~ /stopped accepting writes/;    # the restart waits only briefly for this session
		my $now = $endless->ask('SELECT extract(epoch FROM clock_timestamp())');
		$last = $now // $last;
		return !defined $now;
	});
$clock->normal;
like($endless->error, qr/FATAL:  57P01/, 'a transaction that does not end is cut with 57P01');
ok($operator->finished(30), '... and the switchover ends');
my $new = leads_next($old);
my $shut = $cluster->ask($old, q{SELECT extract(epoch FROM max(at)) FROM quorum.history WHERE event = 'gate_closed'});
cmp_ok($last, '<=', $shut, '... no statement of it succeeds once the gate is shut');
is($cluster->ask($new, 'SELECT count(*) FROM t WHERE id = 0'), 0, '... and nothing of it is left');

# The session that requested the switchover survives until the restart, but must fail a pool's connection test.
# An unreachable PgBouncer must not block the switchover.
$operator = $cluster->session($new);
my $nowhere = 'host=127.0.0.1 port=' . PostgreSQL::Test::Cluster::get_free_port();
$operator->ask("SET quorum.pgbouncer = '$nowhere'");
$clock->slow;
my $healthy = $operator->ask(q{SELECT quorum.switchover(); SELECT 'healthy'}, 30) // $operator->error;
unlike($healthy, qr/healthy/, 'a server that has handed over does not look healthy to a pool');
like(
	$healthy,
	qr/WARNING: .*could not pause a PgBouncer instance in quorum.pgbouncer for the leader change\nDETAIL: .*See the server log for the cause\./,
	'... and its operator hears of a pgbouncer that does not answer');
leads_next($new);
like(
	$cluster->log_since($new),
	qr/could not connect to pgbouncer/,
	'... and a pgbouncer that is not there has not kept it');

done_testing();
