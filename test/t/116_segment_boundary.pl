# Members and slots follow timelines that begin at a segment boundary, as those of a switchover do (rule T12).

use QuorumTest;
use QuorumBacklog;
use QuorumLate;

my $segment_size = 1024 * 1024;
my $cluster = QuorumCluster->new('boundary', nodes => 3, lease => 3000, initdb => ['--wal-segsize=1'], conf => 'wal_level = logical');
my $leader = $cluster->leader;

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial)');

sub timeline_begins_at_boundary
{
	my ($history) = reverse sort glob($leader->data_dir . '/pg_wal/*.history');
	return lsn_number((slurp_file($history) =~ /^\d+\t(\S+)/mg)[-1]) % $segment_size == 0;
}

# Switch between the leader and $other until a timeline begins at a boundary.
sub switch_at_boundary
{
	my ($other) = @_;

	$cluster->wait_until('a switchover at a boundary', sub {
		$cluster->wait_for_followers($other);
		commit_row($cluster, $leader);
		$leader->safe_psql('postgres', "SELECT quorum.switchover('$other->{quorum_name}', '60s')");
		($leader, $other) = ($cluster->wait_for_leader(not => $leader), $leader);
		return timeline_begins_at_boundary();
	});
	return $other;
}

# Kill the leader with WAL that no other member has, start it again, and return what it logs until it follows.
sub diverge_and_rejoin
{
	my $old = $leader;
	my @writers = $cluster->write_alone($old, 'INSERT INTO t VALUES (-1)');

	$cluster->kill_all($old);
	$leader = $cluster->wait_for_leader(not => $old);
	commit_row($cluster, $leader);
	my $log_start = $cluster->log_size($old);
	$cluster->start($old);
	$cluster->wait_for_followers;
	return $cluster->log_since($old, $log_start);
}

my ($other, $absent) = $cluster->followers;
my ($delayed) = QuorumLate->new($cluster, [4], '1s')->nodes;
$cluster->wait_for_followers;

# The target receives nothing, so the leader resumes after it has switched to the next segment.
# Background WAL must not fill the rest of the segment first.
$cluster->postpone_background_wal($leader);
my $segment = 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())';
my $offset = "(pg_current_wal_insert_lsn() - '0/0')::int % $segment_size";
$leader->safe_psql('postgres', "SELECT pg_switch_wal(); SELECT pg_logical_emit_message(true, 'x', repeat('x', $segment_size - 50000 - $offset))");
my $before = $leader->safe_psql('postgres', $segment);
my ($receiver) = $cluster->process($other, qr/walreceiver/);
QuorumProcesses::suspend($receiver);
ok(!defined $cluster->ask($leader, "SELECT quorum.switchover('$other->{quorum_name}', '3s')", timeout => 30), 'a switchover fails');
kill 'CONT', $receiver;
isnt($leader->safe_psql('postgres', $segment), $before, '... after its WAL switch');
commit_row($cluster, $leader);
is_on_all_members($cluster, '... and the leader commits again');

$leader->safe_psql('postgres', "SELECT pg_create_logical_replication_slot('sub', 'test_decoding'" . ($leader->pg_version >= 17 ? ', failover => true)' : ')'));
my $rows_before_slot = @{ $cluster->{committed} };
wait_for_sql($cluster, $other, 'the copy of the slot', q{EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'sub' AND NOT temporary)});
$absent->stop('fast');
$other = switch_at_boundary($other) for 1, 2;
commit_row($cluster, $leader);
is($cluster->ask($leader, q{SELECT count(*) FROM pg_logical_slot_get_changes('sub', NULL, NULL) WHERE data LIKE 'table public.t:%'}, timeout => 30),
	@{ $cluster->{committed} } - $rows_before_slot, 'a logical slot decodes across two timelines that begin at a boundary');
$leader->safe_psql('postgres', q{SELECT pg_drop_replication_slot('sub')});
$cluster->start($absent);
is_on_all_members($cluster, 'a member that was absent follows them');

like(diverge_and_rejoin(), qr/rewound/, 'a leader that diverges in the first segment of its timeline is rewound');
is_on_all_members($cluster, '... and has all rows');

# Background processes may write WAL after the switch, and the fork point is then within a segment.
$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
$cluster->wait_for_replay($_) for $cluster->followers;
like(diverge_and_rejoin(), qr/rewound/, 'so is one that diverges right after a WAL switch');
note 'the fork point is at a boundary' if timeline_begins_at_boundary();
is_on_all_members($cluster, '... and has all rows');

# A delayed standby replays a record when it has the next one.
my $rows = $leader->safe_psql('postgres', 'SELECT count(*) FROM t');
ok($cluster->seen_within(30, sub {
	$leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'x', 'x')});
	return ($cluster->ask($delayed, 'SELECT count(*) FROM t') // 0) == $rows;
}), 'a delayed standby has followed all these timelines');

done_testing();
