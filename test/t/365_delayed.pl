# Test that a delayed standby receives all WAL immediately and replays it later, across restarts and leader changes.
#
# With PostgreSQL's recovery_min_apply_delay, a standby starts streaming only after it has replayed its local WAL.
# After a restart or a leader change, that would take hours.

use QuorumPreload;
use QuorumTest;
use Time::HiRes qw(time);

# The lease must outlast a restart, because a leader with a higher max_connections makes both standbys restart.
my $cluster = QuorumCluster->new('late', nodes => 3, lease => 3000);
my $first = $cluster->leader;
$first->safe_psql('postgres', 'CREATE TABLE t (id int)');

# The proxy role is created when a session first uses quorum.connect_to.  Trigger that before cloning the standby.
my $passes_on = q{SELECT count(*) FROM pg_roles WHERE rolname ~ '_with_the_session_of_a_client$'};
$first->safe_psql('postgres', 'SELECT', connstr => $first->connstr('postgres') . ' options=-cquorum.connect_to=leader');
$cluster->wait_until('the role for sessions', sub { return $cluster->ask($first, $passes_on) });

my $late = $cluster->copy_of_leader(4);
$late->append_conf('postgresql.conf', "quorum.replay_delay = '1h'\nmax_connections = 110");
$late->start;
$first->safe_psql('postgres', "SELECT quorum.add_member('n4', '127.0.0.1:$late->{quorum_port}', kind => 'learner')");

sub rows { return $cluster->ask($late, 'SELECT count(*) FROM t') // ''; }

# Insert a row on the leader, and check that the delayed standby receives its WAL promptly but does not replay it.
my $id = 0;

sub has_it_at_once
{
	my ($when) = @_;
	my $leader = $cluster->leader;

	$id++;
	$cluster->wait_until('a commit',
		sub { defined $cluster->ask($leader = $cluster->leader, "INSERT INTO t VALUES ($id)") });
	my $lsn = $cluster->ask($leader, 'SELECT pg_current_wal_flush_lsn()');
	my $begun = time();
	$cluster->wait_until(
		"the late member has the WAL of row $id",
		sub {
			return ($cluster->ask($late, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") // '') eq 't';
		},
		30);
	is(rows(), 0, sprintf('%s: it has the row after %d ms, and has not replayed it', $when, 1000 * (time() - $begun)));
}

$cluster->wait_until('the late member follows',
	sub { ($cluster->ask($late, 'SELECT reason FROM quorum.status') // '') =~ /replays its WAL 1h late/ });
is( $cluster->ask(
		$late,
		q{SELECT count(*) FROM quorum.check() WHERE what ~ '^max_connections is .* on the leader'},
		timeout => 30),
	0,
	'a late member does not take max_connections of its old WAL for that of the leader');
has_it_at_once('at first');
$late->stop('fast');
$late->start;
has_it_at_once('after a restart');
$cluster->kill_all($late);
$cluster->start($late);
has_it_at_once('after a crash');

sub stops_at
{
	my ($lsn) = @_;
	my $session = $cluster->session($late);
	return $cluster->wait_until('replay stands there',
		sub { ($session->ask("SELECT quorum.stop_replay('$lsn')") // '') eq 't' });
}

# ---- leader changes ------------------------------------------------------------------------------

# Wait until the pause of replay is recorded on disk, which takes two polling cycles of the worker.
sub pause_is_noted
{
	my $file = $late->data_dir . '/pg_quorum/undo';
	return $cluster->wait_until('the pause is noted', sub { -e $file && slurp_file($file) =~ / 1$/ });
}

$cluster->ask($late, 'SELECT pg_wal_replay_pause()');
pause_is_noted();
$cluster->ask($first, 'SELECT quorum.switchover()', timeout => 20);
my $second = $cluster->wait_for_leader(not => $first);
has_it_at_once('after a switchover');
like($cluster->ask($late, 'SELECT pg_get_wal_replay_pause_state()'), qr/^pause/, '... and a pause of its replay lasts');
$cluster->wait_for_followers($cluster->nodes);
$cluster->kill_all($second);
my $third = $cluster->wait_for_leader(not => $second);
has_it_at_once('after a failover');
$late->stop('fast');
$late->start;
has_it_at_once('after a restart with the WAL of three leaders');
$cluster->wait_until('replay is paused again',
	sub { $cluster->ask($late, 'SELECT pg_get_wal_replay_pause_state()') =~ /^pause/ });
pass('... and the pause still lasts');
$cluster->ask($late, 'SELECT pg_wal_replay_resume()');
$cluster->start($second);
$cluster->wait_for_followers($cluster->nodes);

# ---- WAL that only the old leader and the delayed standby have -----------------------------------

# Suspend the walsenders of the voters, so that only the delayed standby receives WAL.
my @voters = grep { $_ != $third } $cluster->nodes;
my $pids = join ',', map { $_->{quorum_name} =~ /(\d+)/ ? "'quorum_$1'" : () } @voters;
my $lost = $cluster->session($third);
QuorumProcesses::suspend(split /\n/,
	$cluster->ask($third, "SELECT pid FROM pg_stat_replication WHERE application_name IN ($pids)"));
$lost->send('INSERT INTO t SELECT -1 FROM generate_series(1, 1000)');
my $end = $cluster->wait_until(
	'WAL that no voter has',
	sub {
		my $waits = $cluster->ask($third, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") // 0;
		my $lsn = $cluster->ask($third, 'SELECT pg_current_wal_flush_lsn()');    # read after $waits, so that it includes the waiting commit
		return $waits > 0
		  && ($cluster->ask($late, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") // '') eq 't' ? $lsn : undef;
	});
my $offset = $cluster->log_size($late);
my $hba = $late->data_dir . '/pg_hba.conf';
my $lines = slurp_file($hba);
append_to_file($hba, "host all all 10.0.0.0/24 scram\n");    # an invalid line, so that a restart would fail
$cluster->kill_all($third);
$cluster->wait_for_leader(not => $third);
$cluster->wait_for_log($late, qr/removed the WAL after .* because the new leader does not have it/, $offset);
has_it_at_once('after the loss of WAL that it had');
unlink $hba;
append_to_file($hba, $lines);
unlike(slurp_file($late->logfile, $offset), qr/pg_rewind|needs a rewind/, 'its data need no rewind');

# join must validate --delay itself: a value that the server rejects would leave the member without a delay.
like(`pg_quorum join --delay=30d 2>&1`, qr/"30d" is too long\n.*24 days/, 'a delay that is too long is refused');
like(
	`pg_quorum join --delay=6 2>&1`,
	qr/"6" is not a valid delay\n.*a unit/,
	'... as is one that might be of hours or seconds');

# ---- a delayed standby cannot become a voter -----------------------------------------------------

my $leader = $cluster->leader;
is($cluster->ask($leader, "SELECT quorum.set_member_kind('n4', 'voter', '5 s')"), undef, 'it cannot become a voter');
like($cluster->{last_error}, qr/is a delayed standby and cannot become a voter/, '... and the leader says why');

# ---- the delayed standby starts with a clock that is two hours ahead -----------------------------

my $clock = QuorumPreload::clock();
my $ahead = $late->data_dir . '/clock_is_ahead';
{
	$late->stop('fast');
	append_to_file($ahead, '');
	{
		local $ENV{LD_PRELOAD} = $clock;

		# With the wrong secret the delayed standby cannot learn the cluster time from other members.
		$cluster->write_secret($late, 'a secret that no other member accepts');
		$late->start;
		is($cluster->seen_within(1, sub { rows() =~ /[1-9]/ }),
			undef, 'with a clock that is ahead, no row is replayed while the cluster time is unknown');
		$late->stop('fast');
		$cluster->write_secret($late, $cluster->secret);
		$late->start;
	}
	has_it_at_once('with a clock that is ahead');
	is($cluster->seen_within(2, sub { rows() =~ /[1-9]/ }), undef, '... nor later');
	unlink $ahead;
	stops_at(
		$cluster->ask(
			$cluster->leader, 'SELECT pg_current_wal_lsn() FROM pg_logical_emit_message(true, $$test$$, $$behind$$)'));
	is(rows(), $id, 'when its clock is right an undo finds it at work');
}

# ---- a short delay ---------------------------------------------------------------------------------

# Running once without a delay replays all WAL, and must also clear a recorded pause.
$cluster->ask($late, 'SELECT pg_wal_replay_pause()');
pause_is_noted();
for my $delay ('0', '2s')
{
	$late->append_conf('postgresql.conf', "quorum.replay_delay = '$delay'");
	$late->stop('fast');
	$late->start;
	$cluster->wait_until('old rows are replayed', sub { rows() eq $id });
}
my $begun = $cluster->ask($cluster->leader, 'INSERT INTO t VALUES (0) RETURNING extract(epoch FROM clock_timestamp())');
$cluster->wait_until('a new row is replayed', sub { rows() eq $id + 1 });
cmp_ok(time() - $begun, '>=', 1.5, 'two seconds after its commit a row is replayed');

# Switch to a leader with a higher max_connections, for which the delayed standby must restart.  An invalid pg_hba.conf
# makes it wait, and that wait must not be recorded as a pause of replay.
$third->append_conf('postgresql.conf', 'max_connections = 120');
$cluster->start($third);
$cluster->wait_for_followers($cluster->nodes);
append_to_file($hba, "host all all 10.0.0.0/24 scram\n");
$cluster->let_lead($third);
$cluster->wait_until('the late member waits',
	sub { ($cluster->ask($late, 'SELECT reason FROM quorum.status') // '') =~ /pg_hba\.conf/ });
is( $cluster->seen_within(
		3, sub { my $file = $late->data_dir . '/pg_quorum/undo'; -e $file && slurp_file($file) =~ / 1$/ }),
	undef,
	'a late member that waits until it can restart takes that for no pause of replay');
unlink $hba;
append_to_file($hba, $lines);
$late->reload;
$cluster->wait_for_replay($late);
is($cluster->ask($late, 'SHOW max_connections'), '120', '... and replays on when it has restarted');
$cluster->kill_all($third);
$cluster->wait_for_leader(not => $third);

# Each checkpoint logs all held exclusive locks again.  The delayed standby must not accumulate duplicates of them.
$late->append_conf('postgresql.conf', 'log_min_messages = debug1');
$late->reload;
$cluster->ask($cluster->leader, 'CREATE TABLE locked ()');
my $locker = $cluster->session($cluster->leader);
$locker->ask($_) for 'BEGIN', 'LOCK TABLE locked';
$cluster->ask($cluster->leader, $_)
  for ('SELECT pg_logical_emit_message(true, $$test$$, $$behind$$)', 'CHECKPOINT') x 5;
$cluster->wait_until(
	'replay comes to the last of them',
	sub {
		$cluster->ask($cluster->leader, 'SELECT pg_logical_emit_message(true, $$test$$, $$behind$$)');
		my @noted = $cluster->log_since($late, 0) =~ /(\d+) exclusive locks are deferred until/g;
		return @noted > 4 ? \@noted : undef;
	});
cmp_ok((sort { $b <=> $a } $cluster->log_since($late, 0) =~ /(\d+) exclusive locks are deferred until/g)[0],
	'<', 4, 'replay notes a lock once, however often it is told of it');
$locker->ask('COMMIT');
$late->append_conf('postgresql.conf', 'log_min_messages = warning');

# An undo overrides a pause, and replay then stays at its stop position until the next undo.  The final message is
# needed because a record is replayed only after the next has arrived.
$cluster->ask($late, 'SELECT pg_wal_replay_pause()');
$cluster->ask($cluster->leader, 'INSERT INTO t VALUES (0)');
my $stop = $cluster->ask($cluster->leader, 'SELECT pg_current_wal_lsn()');
$cluster->ask($cluster->leader, $_)
  for 'INSERT INTO t VALUES (0)', 'SELECT pg_logical_emit_message(true, $$test$$, $$behind$$)';
stops_at($stop);
is(rows(), $id + 2, 'an undo ends a pause of replay');
sleep 3;
is(rows(), $id + 2, '... and replay stays there when its session has ended');
$late->stop('fast');
append_to_file($ahead, '');
{
	local $ENV{LD_PRELOAD} = $clock;
	$late->start;
}
is($cluster->seen_within(2, sub { rows() =~ /\d/ && rows() > $id + 2 }),
	undef, '... also after a restart of its host, with a clock that is ahead');
unlink $ahead;
$cluster->ask($cluster->leader, 'CREATE TABLE next ()');
stops_at($cluster->ask($cluster->leader, 'SELECT pg_current_wal_lsn()'));
is(rows(), $id + 3, '... until the next one');

# ---- the delayed standby is down until no member retains its WAL ---------------------------------

my $old = rows();
$late->append_conf('postgresql.conf', "quorum.replay_delay = '10s'");
$late->stop('fast');
unlink $late->data_dir . '/pg_quorum/undo';    # discard the stop position, as if it had expired
$leader = $cluster->leader;
my @there = grep { $_ != $third } $cluster->nodes;    # $third is still down
for my $node (@there)
{
	# A stopped member counts as reachable for one more lease, during which its lost slot would be created again.
	$cluster->wait_until('the delayed standby is unreachable',
		sub { $cluster->ask($node, q{SELECT 1 FROM quorum.members WHERE name = 'n4' AND NOT reachable}) });
	$node->safe_psql('postgres', $_) for q{ALTER SYSTEM SET max_slot_wal_keep_size = '1MB'}, 'SELECT pg_reload_conf()';
}
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (0)');
$leader->safe_psql('postgres', 'SELECT pg_switch_wal() FROM pg_logical_emit_message(true, $$test$$, $$segment$$)')
  for 1 .. 4;
for my $node (@there)
{
	$cluster->wait_until(
		'a member removes the WAL',
		sub {
			$cluster->ask($_, 'CHECKPOINT') for $leader, $node;
			return ($cluster->ask($node, q{SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'quorum_4'})
				  // '') eq 'lost';
		});
}
$late->start;
$cluster->wait_until(
	'it says what it lacks',
	sub {
		($cluster->ask($late, 'SELECT reason FROM quorum.status') // '') =~
		  /segment: will be cloned when quorum.replay_delay has passed/;
	});
is(rows(), $old, 'a late member that was away for too long keeps its old data for a while');
$cluster->wait_until('a clone', sub { rows() eq $old + 1 });
pass('then it is cloned');

done_testing();
