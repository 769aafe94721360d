# Test that a function which changes the leader does not block the replay that it waits for.

use QuorumTest;

my $cluster = QuorumCluster->new(
	'caller',
	nodes => 3,
	conf => "quorum.automatic_failover = off\nmax_standby_streaming_delay = 10min\nautovacuum = off");
my $leader = $cluster->leader;
$leader->safe_psql('postgres', 'CREATE TABLE t AS SELECT 1 AS n');

# Write WAL that conflicts with all current snapshots.
sub remove_rows
{
	my ($standby) = @_;
	$leader->safe_psql('postgres', 'UPDATE t SET n = n + 1; VACUUM t;' x 2);
	my $end = $leader->lsn('flush');
	$cluster->wait_until('the WAL',
		sub { $cluster->on($standby, "SELECT pg_last_wal_receive_lsn() >= '$end'") eq 't' });
	return;
}

# Return a standby that has such WAL to replay, and a session on it.
sub lagging_standby
{
	$cluster->wait_for_health;
	my ($standby) = $cluster->followers;
	$cluster->wait_for_replay($standby);
	$standby->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
	remove_rows($standby);
	return ($standby, $cluster->session($standby));
}

sub leads_after
{
	my ($session, $call, $what) = @_;
	is($session->ask("SELECT quorum.is_leader() FROM $call", 90), 't', $what) or diag($session->error);
	return;
}

my ($standby, $session) = lagging_standby();
leads_after($session, "quorum.switchover('$standby->{quorum_name}', '60 s')", 'switchover() waits for the promotion');
$leader = $cluster->wait_for_leader(not => $leader);

# ---- replay is already waiting for the caller's transaction ----

($standby, $session) = lagging_standby();
$session->ask($_) for 'BEGIN', 'DECLARE c CURSOR FOR SELECT 1', 'SELECT pg_wal_replay_resume()';
$standby->poll_query_until('postgres',
	q{SELECT wait_event = 'RecoveryConflictSnapshot' FROM pg_stat_activity WHERE backend_type = 'startup'})
  or die "no recovery conflict\n";
$session->ask('CLOSE c');
like(
	(QuorumCluster::try_psql($standby, "SELECT quorum.switchover('$standby->{quorum_name}') FROM t"))[2],
	qr/may block its WAL replay/,
	'a switchover that would cancel its caller is refused');

# Kill the leader while the other standby is down, so that this one has the most WAL.
sub lose_other_members
{
	my ($other) = grep { $_ != $standby && $_ != $leader } $cluster->nodes;
	$cluster->kill_all($other);
	$leader->safe_psql('postgres', 'UPDATE t SET n = n + 1');
	$cluster->kill_all($leader);
	$cluster->wait_until('no leader', sub { $cluster->on($standby, 'SELECT quorum.leader() IS NULL') eq 't' });
	return $other;
}
$cluster->start(lose_other_members());
leads_after($session, q{quorum.failover('60 s')}, 'failover() waits for the promotion');
is($session->ask('TABLE t'), 6, '... and its transaction continues with current data');
$session->ask('COMMIT');
$cluster->start($leader);
$leader = $cluster->wait_for_leader;

# ---- a snapshot that is still needed is kept ----

($standby, $session) = lagging_standby();
my $xmin = 'SELECT backend_xmin FROM pg_stat_activity WHERE pid = ' . $session->ask('SELECT pg_backend_pid()');
lose_other_members();
for my $call (
	q{SELECT quorum.failover('10 min') FROM t},
	q{DO $$ BEGIN PERFORM quorum.failover('10 min'); END $$},
	q{BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT quorum.failover('10 min')})
{
	$session->send($call);
	like_eventually(sub { $cluster->on($standby, "$xmin AND wait_event = 'Extension'") },
		qr/^\d+$/, "keeps its snapshot: $call");
	$cluster->on($standby, $xmin =~ s/backend_xmin/pg_cancel_backend(pid)/r);
	$session->finished(60);
}
$session->ask('ROLLBACK');

my $force = "SELECT quorum.is_leader() FROM quorum.force('$standby->{quorum_name}')";
my $result;
$cluster->wait_until('the end of the lease', sub { $result = $session->ask($force, 90); $session->error !~ /lease/ });
is($result, 't', 'force() waits for the promotion') or diag($session->error);

done_testing();
