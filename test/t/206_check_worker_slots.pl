# Test that quorum.check() waits out a brief shortage of background worker slots, and that both it and
# "pg_quorum status" report a persistent one.  Also test what is reported if the server's command line overrides
# this setting or others.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand;

# The quorum worker and the slot logger have one slot each, and there is no logical replication launcher.
my $free_slots = 3;
my $cluster = QuorumCluster->new(
	'worker_slots',
	nodes => 2,
	lease => 10000,
	conf => "max_worker_processes = 5\nmax_logical_replication_workers = 0\nwal_level = logical");
my $leader = $cluster->leader;
my $checker = $cluster->session($leader);
my %holders;    # PID => session

$cluster->on($leader, 'CREATE TABLE wide WITH (parallel_workers = 1) AS SELECT generate_series(1, 5000)');
$cluster->on($leader,
	q{CREATE FUNCTION slow() RETURNS bool PARALLEL SAFE COST 100000 LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END'}
);

# Return the number of processes of a parallel query, and how many of them are in pg_sleep().
sub processes_of
{
	my ($pid) = @_;
	return split /\|/, $cluster->on(
		$leader, qq{
		SELECT count(*), count(*) FILTER (WHERE wait_event = 'PgSleep') FROM pg_stat_activity WHERE $pid IN (pid, leader_pid)}
	);
}

# Try to occupy a worker slot with a parallel query.  Give up if the query gets no worker, which happens while a
# short-lived background worker has the last slot.
sub hold_slot
{
	my $session = $cluster->session($leader);
	my $pid = $session->ask('SELECT pg_backend_pid()');

	$session->send('SELECT count(*) FROM wide WHERE slow()');
	$cluster->wait_until('the query runs', sub { (processes_of($pid))[1] > 0 });
	if ($cluster->seen_within(2, sub { (processes_of($pid))[0] == 2 }))
	{
		$holders{$pid} = $session;
		return;
	}
	$cluster->on($leader, "SELECT pg_terminate_backend($pid, 30000)");
	return;
}

sub hold_slots
{
	my ($count) = @_;
	return $cluster->wait_until("$count slots are in use", sub { hold_slot(); keys %holders == $count });
}

sub release_slots
{
	$cluster->on($leader, 'SELECT ' . join(', ', map { "pg_terminate_backend($_, 30000)" } keys %holders));
	%holders = ();
	return;
}

# Start quorum.check(), and wait until $process logs that no slot is free to start $worker.
sub start_check
{
	my ($process, $worker) = @_;
	my $size = $cluster->log_size($leader);

	$checker->send(
		q{SELECT string_agg(what, ', ') FROM quorum.check() WHERE what ~ 'could not (be inspected|test whether)'});
	return $cluster->wait_for_log($leader, qr/ $process\[.*no background worker slot is free for "pg_quorum $worker"/,
		$size);
}

sub findings { return $checker->finished(60) ? $checker->{answer} : 'no answer' }

# Wait for the database inspection that runs after server start, so that it uses no slots later.
$cluster->on($leader, 'SELECT count(*) FROM quorum.check()');

# Leave one slot for the inspection's coordinator and none for its per-database worker.  quorum.check() must
# tolerate this shortage for 1.5 seconds.
hold_slots($free_slots - 1);
start_check('pg_quorum inspection', 'database inspection');
$cluster->on($leader, 'SELECT pg_sleep(1.5)');
release_slots();
is(findings(), '', 'the inspection waits for a slot');

# A process logs a shortage only once in a while, and the first check may have met this one already.
$checker = $cluster->session($leader);
hold_slots($free_slots);
start_check('client backend', 'errand');
release_slots();
is(findings(), '', 'the connection probe waits for a slot');

hold_slots($free_slots);
$checker->send(q{SELECT hint FROM quorum.check() WHERE what ~ 'could not test whether'});
like(findings(), qr/^Raise max_worker_processes/, 'a lasting shortage is reported');

my $shortage = 'max_worker_processes is too low: no background worker slot is free for';
sub leader_reason { return $cluster->on($leader, 'SELECT reason FROM quorum.status') }

$leader->reload;    # triggers the readiness checks, which need a worker
ok( $cluster->wait_until('a report', sub { leader_reason() =~ /^$shortage/ }),
	'quorum.status reports a worker that keeps finding no slot');
release_slots();
is_eventually(\&leader_reason, '', '... until it has started');

# ---- too few slots for the permanent workers ----

# The logical replication launcher and the quorum worker take both slots.
my (undef, $out, $err) = run_it(
	'pg_quorum', 'init',
	'--initdb', '--allow=127.0.0.1/32',
	place(1), @settings,
	"--token-file=$token", '--set=max_worker_processes=2',
	'--set=archive_mode=on', '--set=archive_command=true',
	'--http=127.0.0.1:' . PostgreSQL::Test::Cluster::get_free_port());
like(
	$err,
	qr/max_worker_processes may be too low for a member.*settings -D \S+ max_worker_processes=16/s,
	'init keeps a low value that was given, with a warning');

sub problem { return problem_in((run_it('pg_quorum', 'status', '-D', directory(1)))[1], qr/$shortage/) }

like(problem(), qr/"pg_quorum archive"/, 'status names a worker that could not be registered');

sub output_of { my (@arguments) = @_; my ($rc, @text) = run_it('pg_quorum', @arguments); return join '', "$rc ", @text }

sub start_with
{
	my ($options) = @_;

	run_it('pg_ctl', 'stop', '-D', directory(1));
	run_it('pg_ctl', 'start', '-D', directory(1), '-l', directory(1) . '/server.log', '-o', $options);
	return leader();
}

my @here = ('-D', directory(1));
start_with('-c max_worker_processes=2');
like(
	output_of('status', @here),
	qr/\A(?!.*pg_quorum settings).*too low on the command line.*On the command line of each server, raise/s,
	'status does not advise a command that cannot help');

start_with('');

# Raise max_worker_processes with the command that "status" suggests, and wait until the remaining problem
# matches $pattern.
sub raise_to
{
	my ($slots, $pattern) = @_;
	my $restarts = 0;

	return follow_advice(
		'no-worker-slot',
		problem(),
		with => { NUMBER => "$slots --yes" },
		solved => sub {
			run_it('pg_ctl', 'restart', '-D', directory(1), '-l', directory(1) . '/server.log') if !$restarts++;
			return (ask(1, 'SELECT gate FROM quorum.status') // '') eq 'open' && problem() =~ $pattern;
		});
}

raise_to(3, qr/"pg_quorum http"/);
raise_to(16, qr/\A\z/);

# ---- settings on the command line ----

sub states { return ask(1, q{SELECT string_agg(name || ' ' || state, ', ' ORDER BY name) FROM quorum.settings}) }

# The member raises max_worker_processes to the 16 of its WAL.
start_with('-c work_mem=5MB -N 50 -c temp_buffers=2048 -c max_replication_slots=4 -c maintenance_work_mem=5MB'
	  . ' -c max_worker_processes=12 -c quorum.allow_drills=off');
like(
	output_of('settings', @here, qw(work_mem=32MB max_connections=80 temp_buffers=16MB --no-restart --yes)),
	qr/^1 .*^ max_connections = 80 +all +overridden on n1\n.*^ temp_buffers = 16MB +all +\n.*The command line of n1 overrides work_mem/ms,
	'settings reports the values that do not take effect');
is( states(),
	'max_connections overridden, max_worker_processes applied, temp_buffers applied, work_mem overridden',
	'... and so does the view');
$out = output_of('check', @here);
like($out, qr/^WARN n1: work_mem is overridden by the command line/m, '... and check');
my $advice = qr/command line overrides the configuration files\. Set/;
like(
	$out,
	qr/$advice max_connections=100 .*$advice max_worker_processes=16 /s,
	'check advises changes of the command line');
ask(1,
	q{SELECT pg_create_physical_replication_slot('s' || i) FROM generate_series(1, 4 - (SELECT count(*) FROM pg_replication_slots)) i}
);
like(output_of('join', place(2), @settings, "\@$token"), qr/$advice max_replication_slots=9 /, '... and so does join');
like(
	output_of('init', @here, '--set=maintenance_work_mem=7MB', '--yes', "--token-file=$token"),
	qr/command line of the server overrides the new value of maintenance_work_mem/,
	'init warns that its change has no effect');
like(
	output_of('init', @here, qw(--set=max_worker_processes=20 --set=max_connections=120)),
	qr/overrides the new value of max_worker_processes.*overrides the new value of max_connections/s,
	'... also for limits that the member has raised');
like(
	output_of('drill', @here),
	qr/\A(?!.*pg_quorum settings).*the command line of "n1" turns quorum\.allow_drills off/s,
	'drill does not advise a command that cannot help');
like(
	output_of('psql', @here, '-c', 'SELECT quorum.drill()'),
	qr/HINT: .*in the command line of the server/,
	'... nor does quorum.drill()');

run_it('initdb', '--no-sync', '-D', directory(3));
run_it('pg_ctl', 'start', '-D', directory(3), '-l', directory(3) . '/server.log',
	'-o', "-p $port{3}[0] -k $sockets -c max_worker_processes=2");
like(
	output_of('init', place(3), '--allow=127.0.0.1/32'),
	qr/\A(?!.*pg_quorum settings).*$advice max_worker_processes=16 /s,
	'init advises a change of the command line for too few worker slots');
kill_node(3);

ask(1, 'ALTER SYSTEM SET shared_buffers = 3000');
start_with('-c shared_buffers=2500');
ask(1, q{SELECT quorum.settings_set('max_connections', '100')});
wait_until('max_connections is in effect', sub { states() =~ /max_connections applied/ });
like(output_of('init', @here, "--token-file=$token"), qr/\A0 /, 'init asks for no restart that would change nothing');
ask(1, $_) // die for q{ALTER ROLE ALL SET work_mem = '6MB'}, q{ALTER DATABASE template1 SET temp_buffers = '9MB'};
$out = output_of('settings', @here);
like($out, qr/^ temp_buffers = 16MB +all +\(set separately for database template1\)$/m, 'an exception is named');
like($out, qr/^1 .*overridden on n1.*: ALTER ROLE ALL RESET work_mem$/ms, 'a setting for all roles overrides a value');
ask(1, ask(1, q{SELECT hint FROM quorum.check() WHERE what ~ 'overridden'}) =~ s/^Run on the leader: //r);
like(output_of('settings', @here), qr/\A0 (?!.*overridden)/s, 'after the advised steps, all values are in effect');

done_testing();
