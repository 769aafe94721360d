# quorum.check() waits for a background worker slot that is briefly in use, and reports a lasting shortage.

use QuorumTest;

# The quorum worker and the slot logger have one slot each, and there is no logical replication launcher.
my $free_slots = 3;
my $cluster = QuorumCluster->new('worker_slots', nodes => 2, lease => 10000,
	conf => "max_worker_processes = 5\nmax_logical_replication_workers = 0\nwal_level = logical");
my $leader = $cluster->leader;
my $checker = $cluster->session($leader);
my @holders;

$cluster->on($leader, 'CREATE TABLE wide WITH (parallel_workers = 1) AS SELECT generate_series(1, 5000)');
$cluster->on($leader, q{CREATE FUNCTION slow() RETURNS bool PARALLEL SAFE COST 100000 LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END'});

sub sleepers { return $cluster->on($leader, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND backend_type = '$_[0]'") }
sub slots_held { return $cluster->on($leader, q{SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'parallel worker'}) }

# Start parallel queries until their workers hold so many slots.  A query gets none while a short-lived worker has the last one.
sub hold_slots
{
	my ($count) = @_;

	return $cluster->wait_until("$count slots are in use", sub {
		return 1 if slots_held() == $count;
		push @holders, $cluster->session($leader);
		$holders[-1]->send('SELECT count(*) FROM wide WHERE slow()');
		$cluster->wait_until('the query runs', sub { sleepers('client backend') == @holders && sleepers('parallel worker') == slots_held() });
		return 0;
	});
}

sub release_slots
{
	$cluster->on($leader, q{SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND backend_type = 'client backend'});
	@holders = ();
	return;
}

# Start quorum.check(), and return when a worker of this type has found no slot.
sub start_check
{
	my ($worker) = @_;
	my $size = $cluster->log_size($leader);

	$checker->send(q{SELECT string_agg(what, ', ') FROM quorum.check() WHERE what ~ 'could not (be inspected|test whether)'});
	return $cluster->wait_for_log($leader, qr/no background worker slot is free for "pg_quorum $worker"/, $size);
}

sub findings { return $checker->finished(60) ? $checker->{answer} : 'no answer' }

# The coordinator of the inspection takes the last slot.  The others stay in use for as long as a connection probe can take.
hold_slots($free_slots - 1);
start_check('database inspection');
$cluster->on($leader, 'SELECT pg_sleep(1.5)');
release_slots();
is(findings(), '', 'the inspection waits for a slot');

hold_slots($free_slots);
start_check('errand');
release_slots();
is(findings(), '', 'the connection probe waits for a slot');

hold_slots($free_slots);
$checker->send(q{SELECT hint FROM quorum.check() WHERE what ~ 'could not test whether'});
like(findings(), qr/^Raise max_worker_processes/, 'a lasting shortage is reported');
release_slots();

done_testing();
