# Test that switchovers and elections prefer a standby without a replay backlog (E15, E18, T11), and that
# promotion keeps the recycled WAL segments.

use QuorumTest;
use File::Copy qw(copy);

# The standby with a backlog waits for one election round, which lasts one heartbeat interval.
my $cluster = QuorumCluster->new(
	'backlog',
	nodes => 3,
	lease => 2500,
	conf => "quorum.heartbeat_interval = 700\narchive_mode = on\narchive_command = 'true'");

# Pause replay on a standby, and give it a backlog of some 10 MB that the leader knows of.
sub fall_behind
{
	my ($leader, $standby) = @_;

	$cluster->wait_for_followers;
	$cluster->ask($standby, 'SELECT pg_wal_replay_pause()');
	$leader->safe_psql('postgres',
		q{SELECT pg_logical_emit_message(true, 'x', repeat('x', 100000)) FROM generate_series(1, 100)});
	my $end = $leader->lsn('flush');
	for my $node ($leader, $cluster->followers)
	{
		$cluster->wait_until(
			'all members know of the backlog',
			sub {
				my $found = $cluster->ask(
					$node,
					"SELECT count(*) FILTER (WHERE flush_lsn >= '$end'), count(*) FILTER (WHERE replay_lsn < '$end')
				FROM quorum.members WHERE role <> 'leader'");
				return ($found // '') eq '2|1';
			});
	}
	return;
}

my $leader = $cluster->leader;
my ($slow, $current) = $cluster->followers;
$slow->safe_psql('postgres', 'ALTER SYSTEM SET quorum.priority = 200');
$slow->reload;
fall_behind($leader, $slow);
$cluster->ask($leader, q{SELECT quorum.switchover(timeout => '60s')}, timeout => 70);
is($cluster->wait_for_leader(not => $leader)->name,
	$current->name, 'a switchover chooses the standby that has replayed its WAL');

# ---- a named target ----

$leader = $current;
fall_behind($leader, $slow);
my $log_start = $cluster->log_size($slow);
my $name = $cluster->ask($slow, 'SELECT name FROM quorum.members WHERE is_self');
is($cluster->ask($leader, "SELECT quorum.switchover('$name', '60s')", timeout => 70),
	$name, 'a named target with a backlog takes over')
  or die $cluster->{last_error};
$cluster->wait_for_leader(not => $leader);
like(
	slurp_file($slow->logfile, $log_start),
	qr/resuming WAL replay, which was paused.*leader \S+ .*has handed over/s,
	'the target resumes replay while the old leader still leads');

# ---- a failover, with recycled segments ----

$leader = $slow;
($slow, $current) = $cluster->followers;
$slow->safe_psql('postgres', 'ALTER SYSTEM SET quorum.priority = 200');
$slow->reload;
fall_behind($leader, $slow);

# The standby with the backlog gets WAL after the other one (E18), unless that one stalls.
$leader->safe_psql('postgres', 'ALTER SYSTEM SET log_min_messages = debug1');
$leader->reload;
my ($receiver) = $cluster->process($current, qr/walreceiver/);
my $commit = q{SELECT pg_logical_emit_message(true, 'x', 'x')};
ok( $cluster->wait_until(
		'the walsender waits for the other standby',
		sub {
			$cluster->wait_for_replay($current);
			$log_start = $cluster->log_size($leader);
			QuorumProcesses::suspend($receiver);
			my $committed = defined $cluster->ask($leader, $commit, timeout => 30);
			kill 'CONT', $receiver;
			return $committed
			  && $cluster->log_since($leader, $log_start) =~ /sending WAL to a standby with a replay backlog first/;
		}),
	'a standby with a backlog receives WAL first only after a wait for the other one');
my @limits_us;
ok( $cluster->wait_until(
		'a wait with a longer limit',
		sub {
			$leader->safe_psql('postgres', "$commit;" x 30);
			QuorumProcesses::suspend($receiver);
			$log_start = $cluster->log_size($leader);
			$leader->safe_psql('postgres', "$commit;" x 30);
			@limits_us = $cluster->log_since($leader, $log_start) =~ /backlog first, with a limit of (\d+) us/g;
			kill 'CONT', $receiver;
			return grep { $_ > 2000 } @limits_us;
		}),
	'a standby that has been prompt is awaited for longer');
is(scalar(grep { $_ > 2000 } @limits_us), 1, '... but only once when it stalls');
$cluster->wait_for_replay($current);

my $wal = $current->data_dir . '/pg_wal';
my $segment = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())');
my @future = map { substr($segment, 8, 8) . sprintf('%08X', hex(substr($segment, 16)) + $_) } 30 .. 32;
copy("$wal/$segment", "$wal/" . substr($segment, 0, 8) . $_) or die "copy: $!" for @future;

my $killed = $leader;
$cluster->kill_all($killed);
$leader = $cluster->wait_for_leader(not => $killed);
my ($log_of_slow) = slurp_file($slow->logfile) =~ /.*(leader \S+ .*lost.*)/s;
unlike($log_of_slow, qr/pre-vote for term/, 'after a failure the standby with a backlog does not stand');
is($leader->name, $current->name, 'the other one is elected');
my $timeline = substr($leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())'), 0, 8);
is(scalar(grep { -e "$wal/$timeline$_" } @future), 3, 'its recycled segments belong to the new timeline');
is(scalar(map { glob "$wal/archive_status/????????$_.*" } @future), 0, 'and none counts as archived');

# ---- a resignation, with WAL that the better standby has received since the last heartbeat ----

$cluster->start($killed);
$current = $killed;
fall_behind($leader, $slow);
($receiver) = $cluster->process($current, qr/walreceiver/);
QuorumProcesses::suspend($receiver);
my $end = $leader->safe_psql('postgres', $commit);
$cluster->wait_until(
	'the lagging standby has reported the commit',
	sub {
		return $cluster->ask($current,
			"SELECT count(*) FROM quorum.members WHERE role <> 'leader' AND flush_lsn >= '$end'");
	});
kill 'CONT', $receiver;
$cluster->wait_for_replay($current);
$log_start = $cluster->log_size($slow);
$cluster->kill_postmaster($leader);
is($cluster->wait_for_leader(not => $leader)->name,
	$current->name, 'with equal WAL, the standby without a backlog wins');
unlike($cluster->log_since($slow, $log_start), qr/pre-vote for term/, '... and its first pre-vote is granted');

done_testing();
