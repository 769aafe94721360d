# Work that is kept out of a switchover (rule T12), a promotion and a commit.

use QuorumTest;
use QuorumBacklog;

my $segment_size = 16 * 1024 * 1024;
my $cluster = QuorumCluster->new('saved', nodes => 3, lease => 2000);
my $leader = $cluster->leader;

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial); CREATE TABLE finished ()');

sub switch_point_offset
{
	my ($history) = reverse sort glob($leader->data_dir . '/pg_wal/*.history');
	return lsn_number((slurp_file($history) =~ /^\d+\t(\S+)/mg)[-1]) % $segment_size;
}

# Return the system calls of the startup process of $node during $action, or undef without strace.
sub trace_startup
{
	my ($node, $action) = @_;
	my $file = $node->basedir . '/startup.trace';
	my $errors = '';
	my @command = (qw(strace -y -e trace=openat,sync_file_range,fallocate -o), $file, '-p', ($cluster->process($node, qr/startup/))[0]);
	my $strace = eval { IPC::Run::start(\@command, '2>', \$errors) };

	$strace->pump while $strace && $errors !~ /\n/ && $strace->pumpable;
	$action->();
	$strace->kill_kill if $strace;
	return $errors =~ /attached/ ? slurp_file($file) : undef;
}

# Returns the trace of the new leader's promotion.
sub switch_over
{
	my ($prefix) = @_;
	my ($target) = $cluster->followers;

	$cluster->wait_for_followers;
	commit_row($cluster, $leader);

	# Remove recycled segments, so that the promotion has to provide a file.
	my $current = substr $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())'), 8;
	unlink grep { m{/[0-9A-F]{8}([0-9A-F]{16})$} && $1 gt $current } glob($target->data_dir . '/pg_wal/*');
	return trace_startup($target, sub {
		$cluster->ask($leader, ($prefix // '') . "SELECT quorum.switchover('$target->{quorum_name}', '60s')", timeout => 70);
		$leader = $cluster->wait_for_leader(not => $leader);
	});
}

# ---- the first segment of a timeline ----

my $trace = switch_over(q{SET quorum.pgbouncer = ''; });
isnt(switch_point_offset(), 0, 'a switchover does not pad the segment while the caller has paused the clients');
SKIP:
{
	skip 'strace is missing or cannot attach', 1 if !defined $trace;
	like($trace, qr/^sync_file_range\(\d+<[^>]*xlogtemp\.\d+>/m, 'a promotion starts writeback of the segment that it copies');
}

# On a slow machine the padding runs out of time, and the next switchover continues it.
for (1 .. 8)
{
	$trace = switch_over();
	last if switch_point_offset() == 0;
}
is(switch_point_offset(), 0, 'a switchover ends the timeline at a segment boundary');
SKIP:
{
	skip 'strace is missing or cannot attach', 1 if !defined $trace;
	is(scalar(() = $trace =~ /^openat\(.*xlogtemp\.\d+", O_RDWR\|O_CREAT/mg), 1, '... and the promotion writes the history file, but no segment');
}
is_on_all_members($cluster, 'all members follow the new timeline');
unlike(join('', map { slurp_file($_->logfile) } $cluster->nodes), qr/rewound/, '... without a rewind');

my $old = $leader;
commit_row($cluster, $leader);
$cluster->kill_all($old);
$leader = $cluster->wait_for_leader(not => $old);
$cluster->start($old);
is_on_all_members($cluster, 'a failover within the first segment keeps all rows');

# ---- batched replay ----

my ($standby) = $cluster->followers;
my ($startup) = $cluster->process($standby, qr/startup/);

# Commit rapidly, and return whether the startup process is seen to sleep within $seconds.
sub is_replay_batched
{
	my ($synchronous_commit, $seconds) = @_;
	my $writers = [ map { $cluster->session($leader) } 1 .. 3 ];

	$leader->safe_psql('postgres', 'DELETE FROM finished');
	for my $writer (@$writers)
	{
		$writer->ask("SET synchronous_commit = $synchronous_commit");
		$writer->send('DO $$ BEGIN WHILE NOT EXISTS (TABLE finished) LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$');
	}
	my $seen = $standby->safe_psql('postgres', "SELECT startup_sleeps($startup, '$seconds s')");
	$leader->safe_psql('postgres', 'INSERT INTO finished DEFAULT VALUES');
	$_->finished(60) or die "a writer does not end\n" for @$writers;
	return $seen;
}

$leader->safe_psql('postgres', <<'SQL');
CREATE FUNCTION startup_sleeps(startup int, patience interval) RETURNS bool LANGUAGE plpgsql AS $$
BEGIN
	WHILE clock_timestamp() < now() + patience LOOP
		IF (pg_stat_get_activity(startup)).wait_event_type = 'Extension' THEN
			RETURN true;
		END IF;
		PERFORM pg_sleep(0.001);
	END LOOP;
	RETURN false;
END $$
SQL
$cluster->wait_for_replay($standby);
is(is_replay_batched('remote_apply', 2), 'f', 'commits that wait for replay are replayed immediately');
is(is_replay_batched('on', 60), 't', 'other rapid commits are replayed in batches');

# ---- quorum.optimize_recovery = off ----

$standby->safe_psql('postgres', 'ALTER SYSTEM SET quorum.optimize_recovery = off');
$standby->reload;
wait_for_sql($cluster, $standby, 'the setting', q{NOT current_setting('quorum.optimize_recovery')::bool});
commit_row($cluster, $leader);
$cluster->wait_for_replay($standby);
is(is_replay_batched('on', 2), 'f', '... unless quorum.optimize_recovery is off');
$trace = switch_over(q{SET quorum.pgbouncer = ''; });
SKIP:
{
	skip 'strace is missing or cannot attach', 1 if !defined $trace;
	unlike($trace, qr/^sync_file_range\(\d+<[^>]*xlogtemp/m, '... which also leaves the segment of a promotion to PostgreSQL');
}

done_testing();
