# A standby acknowledges the WAL of new leaders while its replay is still behind (rules P10 and P11),
# and does not receive the current segment again after a timeline switch (rule P12).

use QuorumTest;
use QuorumArchive;
use QuorumBacklog;

local $ENV{LD_PRELOAD} = hold_library();

my $archive = QuorumArchive->new;
my $cluster = QuorumCluster->new(
	'ahead',
	nodes => 3,
	initdb => ['--wal-segsize=1'],
	lease => 2000,
	conf => $archive->conf('always')
	  . "\nwal_level = logical\nlog_replication_commands = on\nwal_keep_size = 64MB\nmax_wal_size = 256MB");
my $leader = $cluster->leader;
my ($lagging) = $cluster->followers;
my ($old, $offset);

sub restart_old_leader
{
	$cluster->start($old);
	$cluster->wait_for_followers;
	$cluster->wait_for_replay($old);
}

# Let the other standby win, and commit a row that only the lagging member can acknowledge.
sub commit_after_failover
{
	$old = $leader;
	$leader = fail_over($cluster, $lagging, @_);
	$cluster->wait_for_leader == $leader or die "the lagging member was elected\n";
	return commit_row($cluster, $leader);
}

sub switch_point
{
	my ($history) = reverse sort glob($leader->data_dir . '/pg_wal/*.history');
	return (slurp_file($history) =~ /^\d+\t(\S+)/mg)[-1];
}

# Return the LSN in the lagging member's latest START_REPLICATION command.
sub stream_start
{
	my $slot =
	  $leader->safe_psql('postgres', "SELECT slot_name FROM quorum.replication WHERE node = '$lagging->{quorum_name}'");
	return (slurp_file($leader->logfile) =~ /START_REPLICATION SLOT "$slot" (\S+) TIMELINE/g)[-1];
}

sub is_held
{
	my ($lsn, $name) = @_;
	is($cluster->ask($lagging, "SELECT pg_last_wal_replay_lsn() < '$lsn'"), 't', $name);
}

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial)');

# ---- without a backlog ----

$cluster->wait_for_followers;
$cluster->wait_for_replay($lagging);
commit_after_failover();
is(stream_start(), switch_point(), 'the walreceiver streams the new timeline from the switch point');
restart_old_leader();

# ---- three leaders during one backlog ----

# Replay is resumed after the failover.  hold_replay() then blocks recovery while it reads from pg_wal, when
# it has seen at most one new timeline.
hold_replay($cluster, $lagging, 2_500_000);
$lagging->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
write_segments($leader, 3);
my $held = commit_row($cluster, $leader);
write_segments($leader, 2);
my $end = commit_after_failover(q{pg_logical_emit_message(true, 'x', repeat('x', 1500000))});
$lagging->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
is_held($held, 'a member that lacks the end of the old timeline acknowledges the new one before replay');
is(stream_start(), switch_point(), '... which it streams from the switch point');
is($cluster->ask($lagging, "SELECT pg_last_wal_receive_lsn() >= '$end'"), 't', 'pg_last_wal_receive_lsn() advances');
is_eventually(sub { $cluster->ask($lagging, 'SELECT counted AND replay_lag IS NOT NULL FROM quorum.replication') },
	't', 'quorum.replication shows the stream and its lag');
is($cluster->ask($leader, 'SELECT count(xmin) FROM pg_replication_slots WHERE active'),
	0, 'the default of hot_standby_feedback does not hold back VACUUM');
$_->safe_psql('postgres', 'ALTER SYSTEM SET hot_standby_feedback = on; SELECT pg_reload_conf()')
  for grep { $_ != $old } $cluster->nodes;
ok( wait_for_sql(
		$cluster, $leader,
		'hot standby feedback', 'bool_and(xmin IS NOT NULL) FROM pg_replication_slots WHERE active'),
	'hot standby feedback reaches the new leader');
restart_old_leader();

$cluster->ask($leader, "SELECT quorum.switchover('$old->{quorum_name}')", timeout => 30);
($leader, $old) = ($cluster->wait_for_leader(not => $leader), $leader);
$end = commit_row($cluster, $leader);
wait_for_sql($cluster, $lagging, 'WAL after the switchover', "pg_last_wal_receive_lsn() >= '$end'");
is_held($held, 'it follows a switchover');

commit_after_failover();
is_held($held, 'it follows a third leader');

# Only the lagging member has the last row now.
$offset = $cluster->log_size($lagging);
$cluster->kill_all($leader);
$cluster->start($old);
$cluster->wait_for_log($lagging, qr/elected leader of term/, $offset);
is($cluster->seen_within(1, sub { -e $lagging->data_dir . '/promote' }),
	undef, 'when it is elected, it does not request the promotion before replay has reached its last timeline');
release_replay($lagging);
is($cluster->wait_for_leader, $lagging, 'then it leads');
$cluster->start($leader);
is_on_all_members($cluster, '... with every acknowledged row');

# ---- the walreceiver takes over again under load --------------------------------------------

$leader = $lagging;
($lagging) = $cluster->followers;
hold_replay($cluster, $lagging);
commit_after_failover();
$leader->safe_psql('postgres', 'CREATE TABLE finished ()');
my $writer = $cluster->session($leader);
$writer->send(
	'DO $$ BEGIN WHILE NOT EXISTS (TABLE finished) LOOP INSERT INTO t DEFAULT VALUES; COMMIT; PERFORM pg_sleep(0.005); END LOOP; END $$'
);
$offset = $cluster->log_size($lagging);
release_replay($lagging);
$cluster->wait_for_log($lagging, qr/started streaming WAL from primary/, $offset);
commit_row($cluster, $leader);
ok($cluster->seen_within(30, sub { !$cluster->process($lagging, qr/backlog receiver/) }),
	'the walreceiver takes over when replay has caught up');
isnt(lsn_number(stream_start()) % 2**20, 0, '... and continues at the replay position');
$leader->safe_psql('postgres', 'INSERT INTO finished DEFAULT VALUES');
ok($writer->finished(60) && !$writer->error, '... while commits continue');
restart_old_leader();
is_on_all_members($cluster, 'every member has every acknowledged row');
is(join(' ', $archive->refused), '', 'with archive_mode = always, no member has archived a conflicting file');

# ---- WAL that the new leader does not have ----

# The lagging member is a learner, so that it cannot win with its longer WAL.
my $learner = $cluster->copy_of_leader(4);
$learner->start;
$leader->safe_psql('postgres',
	"SELECT quorum.add_member('n4', '127.0.0.1:$learner->{quorum_port}', kind => 'learner')");

# Without the WAL writer, a large record is flushed only up to the last segment boundary.  Try again
# if another process happens to flush the rest.
QuorumProcesses::suspend(map { ($cluster->process($leader, $_))[0] // () } qr/walwriter/, qr/pg_quorum archive/);
$cluster->wait_until(
	'WAL that ends within a record',
	sub {
		release_replay($learner);
		$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
		commit_row($cluster, $leader);
		hold_replay($cluster, $learner, 200_000);
		$leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(false, 'x', repeat('x', 2900000))});
		wait_for_sql(
			$cluster, $leader,
			'the WAL on all members',
			'count(*) = 3 FROM pg_stat_replication WHERE flush_lsn = pg_current_wal_flush_lsn()');
		return lsn_number($leader->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()')) % 2**20 == 0;
	});
$cluster->kill_all($old = $leader);
$leader = $cluster->wait_for_leader;
$end = commit_row($cluster, $leader);
ok( wait_for_sql(
		$cluster, $leader,
		'an acknowledgement of the learner',
		"flush_lsn >= '$end' FROM pg_stat_replication WHERE application_name = 'quorum_4'"),
	'a member whose recovery is reading an incomplete record follows the new leader');
$offset = $cluster->log_size($learner);
release_replay($learner);
$cluster->wait_for_replay($learner);
unlike(
	$cluster->log_since($learner, $offset),
	qr/restarting in place/,
	'... and replays the new timeline without a restart');
restart_old_leader();

hold_replay($cluster, $learner);
$held = commit_row($cluster, $leader);
QuorumProcesses::suspend(split /\n/,
	$leader->safe_psql('postgres', "SELECT pid FROM quorum.replication WHERE node <> '$learner->{quorum_name}'"));
$writer = $cluster->session($leader);
$writer->send('INSERT INTO t SELECT -i FROM generate_series(1, 1000) i');
wait_for_sql(
	$cluster, $learner,
	'unacknowledged WAL on the learner',
	"pg_last_wal_receive_lsn() > '$held'::pg_lsn + 50000");
$offset = $cluster->log_size($learner);
$cluster->kill_all($old = $leader);
$cluster->wait_for_log($learner, qr/after it has replayed its local WAL|while replay is still at/, $offset);
like(
	$cluster->log_since($learner, $offset),
	qr/has records that the leader does not have/,
	'a member with unreplayed records after the switch point does not follow');
release_replay($learner);
$cluster->start($old);
is_on_all_members($cluster, 'the voters have every acknowledged row');
ok(wait_for_sql($cluster, $learner, 'its rewind', "acked_term IS NOT NULL FROM quorum.replication"),
	'the member is rewound after replay');
is($cluster->ask($learner, 'SELECT count(*) FROM t WHERE id < 0'), 0, '... and loses the unacknowledged rows');

done_testing();
