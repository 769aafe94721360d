# Test timeline switches at a WAL segment boundary, which occur when the leader fails right after
# pg_switch_wal().  Members and slots must follow the new timeline.  pg_receivewal and incremental backups must
# continue after the workarounds in docs/backup.md, and must need none after a switchover.

use QuorumTest;
use QuorumBacklog;
use QuorumDelayed;

my $segment_size = 1024 * 1024;
my $cluster =
  QuorumCluster->new('boundary', nodes => 3, lease => 3000, initdb => ['--wal-segsize=1'], conf => <<'CONF');
wal_level = logical
quorum.keep_slots = 'receiver'
CONF
my $leader = $cluster->leader;

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial)');

my $work = PostgreSQL::Test::Utils::tempdir();
my $has_summarizer = $leader->pg_version >= 17;

# Return the leader's timeline, and the position at which it begins.
sub timeline
{
	my ($history) = reverse sort glob($leader->data_dir . '/pg_wal/*.history');
	return (hex(($history =~ /(\w{8})\.history$/)[0]), lsn_number((slurp_file($history) =~ /^\d+\t(\S+)/mg)[-1]));
}

sub timeline_begins_at_boundary { return (timeline())[1] % $segment_size == 0 }

# Switch to the next segment, and run pg_receivewal until it has all WAL.  Returns whether it succeeded.
sub receive_wal
{
	my $end = $leader->safe_psql('postgres', 'SELECT pg_switch_wal() - 1');
	return system_log(
		'timeout', 60, 'pg_receivewal', '-D', "$work/received", '-d',
		$leader->connstr('postgres'),
		qw(-S receiver --no-loop --no-sync --endpos), $end) == 0;
}

# Back up the leader, incrementally if an earlier backup is named.  Returns the errors, if it fails.
sub back_up
{
	my ($name, $earlier) = @_;
	my @command =
	  (qw(timeout 120 pg_basebackup -N -c fast -X none -D), "$work/$name", '-d', $leader->connstr('postgres'));
	my $errors = '';

	push @command, '-i', "$work/$earlier/backup_manifest" if defined $earlier;
	return IPC::Run::run(\@command, '2>', \$errors) ? '' : "failed: $errors";
}

# Kill the leader right after a WAL switch, when the other voters and pg_receivewal have all WAL, and start it again.  Background
# WAL can move the end of the timeline, so repeat that until the timeline ends at the boundary.
sub fail_over_at_boundary
{
	my @voters = @_;

	$cluster->wait_until(
		'a failover at a boundary',
		sub {
			my $old = $leader;

			commit_row($cluster, $old);
			$cluster->postpone_background_wal($old);
			receive_wal() or die "pg_receivewal fails\n";
			$cluster->wait_for_replay($_) for grep { $_ != $old } @voters;
			$cluster->kill_all($old);
			$leader = $cluster->wait_for_leader(not => $old);
			$cluster->start($old);
			$cluster->wait_for_followers;
			return timeline_begins_at_boundary();
		},
		240);
	return;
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

my @voters = $cluster->nodes;
$_->safe_psql('postgres', 'ALTER SYSTEM SET summarize_wal = on; SELECT pg_reload_conf()')
  for $has_summarizer ? @voters : ();
my ($delayed) = QuorumDelayed->new($cluster, [4], '1s')->nodes;
$cluster->wait_for_followers;

# ---- a switchover ----

mkdir "$work/received" or die "mkdir: $!";
$leader->safe_psql('postgres', q{SELECT pg_create_physical_replication_slot('receiver', true)});
wait_for_sql(
	$cluster, $_,
	'the slot of pg_receivewal',
	q{EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'receiver')}) for @voters;
is(back_up('full'), '', 'a full backup') if $has_summarizer;
commit_row($cluster, $leader);
ok(receive_wal(), 'pg_receivewal receives WAL');
$leader->safe_psql('postgres', q{SELECT quorum.switchover(NULL, '60s')});
$leader = $cluster->wait_for_leader(not => $leader);
ok(!timeline_begins_at_boundary(), 'a switchover ends the timeline within a segment');
ok(receive_wal(), '... and pg_receivewal follows it');
is(back_up('after_switchover', 'full'), '', '... as does an incremental backup') if $has_summarizer;

# ---- a failover at a segment boundary ----

$cluster->wait_for_followers;
$leader->safe_psql('postgres',
	"SELECT pg_create_logical_replication_slot('sub', 'test_decoding'"
	  . ($leader->pg_version >= 17 ? ', failover => true)' : ')'));
my $rows_before_slot = @{ $cluster->{committed} };
wait_for_sql(
	$cluster, $_,
	'the copy of the slot',
	q{EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'sub' AND NOT temporary)}) for @voters;
fail_over_at_boundary(@voters);
commit_row($cluster, $leader);
is( $cluster->ask(
		$leader,
		q{SELECT count(*) FROM pg_logical_slot_get_changes('sub', NULL, NULL) WHERE data LIKE 'table public.t:%'},
		timeout => 30),
	@{ $cluster->{committed} } - $rows_before_slot,
	'a logical slot decodes across a timeline that begins at a boundary');
$leader->safe_psql('postgres', q{SELECT pg_drop_replication_slot('sub')});
is_on_all_members($cluster, '... and all members follow that timeline');

# Because of PostgreSQL bugs, pg_receivewal and incremental backups may fail at the boundary.  Test the
# documented workarounds, but also accept a PostgreSQL version that does not need them.
my ($tli, $begin) = timeline();
my $first_segment = sprintf '%08X%08X%08X', $tli, $begin >> 32, ($begin & 0xFFFFFFFF) / $segment_size;
if (!receive_wal())
{
	note 'pg_receivewal stops at the boundary';
	append_to_file("$work/received/$first_segment.partial", '');
}
commit_row($cluster, $leader);
ok(receive_wal(), 'pg_receivewal continues, if necessary from an empty first segment of the new timeline');
my %segments = map { /[0-9A-F]{16}([0-9A-F]{8})$/ ? (hex $1 => 1) : () } glob "$work/received/*";
my ($first, $last) = (sort { $a <=> $b } keys %segments)[ 0, -1 ];
is(scalar(keys %segments), $last - $first + 1, '... and has every segment');
ok(-e sprintf('%s/received/%08X.history', $work, $tli), '... and the history of that timeline');
if ($has_summarizer)
{
	my $errors = back_up('across', 'after_switchover');
	note $errors;
	like(
		$errors,
		qr/\A\z|WAL summaries are required on timeline $tli/,
		'an incremental backup across the boundary succeeds, or reports missing summaries');
	is(back_up('full_again') . back_up('after_failover', 'full_again'), '', '... and works again after a full backup');
}

like(diverge_and_rejoin(), qr/rewound/, 'a leader that diverges in the first segment of its timeline is rewound');
is_on_all_members($cluster, '... and has all rows');

# Background processes may write WAL after the switch, and the fork point is then within a segment.
$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
$cluster->wait_for_replay($_) for $cluster->followers;
like(diverge_and_rejoin(), qr/rewound/, 'so is one that diverges right after a WAL switch');
note 'the fork point is at a boundary' if timeline_begins_at_boundary();
is_on_all_members($cluster, '... and has all rows');

# Keep writing WAL, because a delayed standby replays a record only after the next one has arrived.
my $rows = $leader->safe_psql('postgres', 'SELECT count(*) FROM t');
ok( $cluster->seen_within(
		30,
		sub {
			$leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'x', 'x')});
			return ($cluster->ask($delayed, 'SELECT count(*) FROM t') // 0) == $rows;
		}),
	'a delayed standby has followed all these timelines');

done_testing();
