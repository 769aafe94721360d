# With hot_standby_feedback, the xmin of a member's slot holds back VACUUM on the leader.  Test that inactive slots do
# not: neither the slot of a member that is down, nor the slots on a former leader, whose xmin would otherwise be sent
# to the new leader forever (H256).

use QuorumTest;

my $cluster = QuorumCluster->new(
	'vacuum',
	nodes => 3,
	conf => qq{
autovacuum = off
hot_standby_feedback = on
wal_level = logical
quorum.keep_logical_slots = off
wal_receiver_status_interval = 1
});
my ($n1, $n2, $n3) = $cluster->nodes;

# Check that the xmin of every slot on the leader is cleared, or advances past the current transaction ID.
sub give_free
{
	my ($leader, $what) = @_;
	my $now = $leader->safe_psql('postgres', 'SELECT pg_current_xact_id()');

	$leader->safe_psql('postgres', 'SELECT pg_current_xact_id()');
	ok( $cluster->wait_until(
			"$leader->{quorum_name} gives old rows free",
			sub {
				return (
					$cluster->ask($leader,
						"SELECT bool_and(xmin IS NULL OR xmin::text::int8 > $now) FROM pg_replication_slots") // ''
				) eq 't';
			},
			40),
		$what);
}

$cluster->wait_until('feedback',
	sub { ($cluster->ask($n1, 'SELECT count(xmin) FROM pg_replication_slots') // 0) == 2 });
$n1->safe_psql('postgres', 'CHECKPOINT');    # writes the slots to disk
give_free($n1, 'a leader whose followers read nothing');

# Vacuum now, so that the next leader has no catalog rows to prune.  Pruning would invalidate the logical slot below,
# which would then retain no WAL.
$n1->safe_psql('postgres', 'VACUUM');
$n1->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('left', 'pgoutput')});
$cluster->let_lead($n2);
$cluster->wait_until('feedback',
	sub { ($cluster->ask($n2, 'SELECT count(xmin) FROM pg_replication_slots') // 0) == 2 });
give_free($n2, 'the next leader');

# With quorum.keep_logical_slots = off, the logical slot stays on the former leader.  Write WAL for it to retain.
for (1 .. 2)
{
	$n2->safe_psql('postgres', 'SELECT pg_switch_wal()');
	$n2->safe_psql('postgres', 'CHECKPOINT');
}
$cluster->wait_for_replay($n1);
$n1->safe_psql('postgres', 'CHECKPOINT');

# Match the hint too, which shows that the slot was recognized as a former leader's.  The main message alone could also
# be caused by low disk space.
ok( $cluster->wait_until(
		'a finding',
		sub {
			return ($cluster->ask($n1, q{SELECT what, hint FROM quorum.check()}) // '') =~
			  /slot "left" is not in use, but retains WAL on this member\|The subscriber uses the slot on the leader/;
		},
		20),
	'quorum.check() names a logical slot that a former leader has');

$cluster->kill_all($n3);
give_free($n2, '... without a member that is away');

done_testing();
