# A standby replays rapid commits in batches, and omits status updates, unless the commits wait for replay.

use QuorumTest;
use QuorumBacklog;
use QuorumPreload;

# fdatasync() returns at once, or after 2 ms while the file "slow" is in the data directory.
local $ENV{LD_PRELOAD} = QuorumPreload::library('disk', <<'C');
#include <unistd.h>
int fdatasync(int fd)
{
	if (access("slow", F_OK) == 0)
		usleep(2000);
	return 0;
}
C

# Replay would also sleep before a commit that was sent early (rule U6), with the same wait event.
my $cluster = QuorumCluster->new('saved', nodes => 3, lease => 2000, conf => "quorum.early_wal = off\n");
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

# ---- status updates ----

my ($sender) = $cluster->ask($leader,
	'SELECT active_pid FROM pg_replication_slots WHERE slot_name = '
	  . $cluster->ask($standby, q{SELECT quote_literal(slot_name) FROM pg_stat_wal_receiver}));
for my $node ($leader, $standby)
{
	$node->safe_psql('postgres', 'ALTER SYSTEM SET log_min_messages = debug2');
	$node->reload;
}
$cluster->wait_for_log($leader, qr/\[$sender\].*DEBUG: +write/);
$cluster->wait_for_log($standby, qr/sending write/);

# Commit rapidly, and return the standby's updates that did not reach the leader, as [write LSN, flush LSN].
# The first updates do not count, because the standby has yet to notice the conditions.
sub omitted_updates
{
	my ($synchronous_commit) = @_;
	my $start = $cluster->log_size($leader);
	my $commits = q{DO $$ BEGIN FOR i IN 1..100 LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$};
	my $standby_start = $cluster->log_size($standby);
	my $first = $leader->safe_psql('postgres',
		"SET synchronous_commit = $synchronous_commit; INSERT INTO t DEFAULT VALUES; SELECT pg_current_wal_lsn(); $commits"
	);
	my $end = $leader->lsn('flush');

	wait_for_sql(
		$cluster, $leader,
		'the last update',
		"replay_lsn >= '$end' FROM pg_stat_replication WHERE pid = $sender");
	my %received =
	  map { $_ => 1 } $cluster->log_since($leader, $start) =~ /\[$sender\].*DEBUG: +(write \S+ flush \S+)/g;
	my @updates = map { [/(\w+\/\w+)/g] } $cluster->log_since($standby, $standby_start) =~ /sending (write .*)/g;
	my $number = sub { hex $_[0] =~ s{^0/}{}r };

	return grep { !$received{"write $_->[0] flush $_->[1]"} }
	  grep { $number->($_->[2]) >= $number->($first) && $number->($_->[0]) <= $number->($end) } @updates;
}

my @omitted;
ok($cluster->wait_until('an update is omitted', sub { scalar(@omitted = omitted_updates('on')) }),
	'a fast disk omits status updates');
is(scalar(grep { $_->[0] eq $_->[1] } @omitted), 0, '... but only between a write and its flush');
append_to_file($standby->data_dir . '/slow', '');
is(scalar omitted_updates('on'), 0, 'a slow disk omits none');
unlink $standby->data_dir . '/slow';
is(scalar omitted_updates('remote_apply'), 0, 'none is omitted while commits wait for replay');

done_testing();
