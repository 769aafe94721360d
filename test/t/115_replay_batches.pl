# A standby replays rapid commits in batches, unless they wait for replay.

use QuorumTest;
use QuorumBacklog;

my $cluster = QuorumCluster->new('saved', nodes => 3, lease => 2000);
my $leader = $cluster->leader;

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial); CREATE TABLE finished ()');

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
		$writer->send(
			'DO $$ BEGIN WHILE NOT EXISTS (TABLE finished) LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$'
		);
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

done_testing();
