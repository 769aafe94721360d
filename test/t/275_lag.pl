# Test the settings that pg_quorum manages on the first leader, the detection of stalled replication, and
# quorum.lag_interval() on servers outside a cluster.  Test 276 checks the accuracy of the lag within a cluster.

use QuorumTest;
use FindBin;
use JSON::PP;
use QuorumHttp;
use Time::HiRes qw(time);

my $cluster = QuorumCluster->new('stall', nodes => 3, lease => 3000);
my $leader = $cluster->leader;
my ($stalled, $slow) = $cluster->followers;

# ---- the first leader has the managed settings -------------------------------------------------

my $managed = q{SELECT string_agg(name || '=' || setting, ' ' ORDER BY name) FROM pg_settings
	WHERE name ~ '^(wal_receiver|recovery_(target_timeline|min|init)|restore_command|promote_trigger|idle_replication)' AND source <> 'default'};
like(
	$cluster->ask($leader, $managed),
	qr/recovery_target_timeline=latest/,
	'the first leader has the managed recovery_target_timeline');
is($cluster->ask($leader, $managed), $cluster->ask($slow, $managed),
	'... and every other managed setting of a standby');

# Processes started before quorum.bootstrap() get the managed settings through a reload.  The syslogger must
# survive that reload.
my $single = PostgreSQL::Test::Cluster->new('single');
$single->init(allows_streaming => 1, extra => ['--data-checksums']);
$single->append_conf('postgresql.conf', <<"CONF");
shared_preload_libraries = 'pg_quorum'
fsync = on
logging_collector = on
quorum.node_name = 'single'
quorum.address = '127.0.0.1:@{[ PostgreSQL::Test::Cluster::get_free_port() ]}'
quorum.conninfo = 'dbname=postgres'
quorum.secret_file = '@{[ $cluster->secret_file($single) ]}'
CONF
$cluster->write_secret($single, $cluster->secret);
$single->start;
my ($logger) = $cluster->process($single, qr/logger/);
my $early = $cluster->session($single);
is($early->ask('CREATE EXTENSION pg_quorum; SHOW primary_slot_name'),
	'', 'a server outside a cluster keeps its own settings');
$cluster->wait_until('the quorum worker', sub { $cluster->ask($single, 'SELECT worker_pid FROM quorum.status') });
$single->safe_psql('postgres', 'SELECT quorum.bootstrap()');
is_eventually(sub { $early->ask('SHOW primary_slot_name') },
	'quorum_1', 'after the bootstrap, a running process gets the managed settings');
undef $early;

# ---- a hung receiver, and a slow one -------------------------------------------------------------

sub receiver_of { my ($node) = @_; return $cluster->ask($node, 'SELECT pid FROM pg_stat_wal_receiver') // '' }

sub state_of
{
	my ($asked, $node) = @_;
	my ($status, $body) = http_get($asked, '/cluster');

	return $status == 200
	  ? (map { $_->{state} } grep { $_->{name} eq $node->{quorum_name} } @{ decode_json($body)->{members} })[0]
	  : '';
}

http_open($cluster, $_) for $cluster->nodes;
$cluster->wait_for_followers;
my ($stalled_pid, $slow_pid) = map { receiver_of($_) } $stalled, $slow;
my $noticed;

# Suspend one walreceiver permanently, and let the other run briefly every two seconds.  The leader's walsender
# times out before the standby restarts the suspended one.
QuorumProcesses::suspend($stalled_pid);
$cluster->wait_until(
	'the standby replaces its receiver',
	sub {
		QuorumProcesses::suspend($slow_pid);
		$cluster->seen_within(2, sub { $noticed ||= state_of($leader, $stalled) eq 'running'; 0 });
		kill 'CONT', $slow_pid;
		return receiver_of($stalled) ne $stalled_pid;
	},
	120);
ok($noticed, 'the leader does not show a standby with a hung receiver as streaming');
like(
	$cluster->log_since($stalled),
	qr/restarting the WAL receiver process, which has stalled/,
	'the standby replaces that receiver');
is_eventually(sub { state_of($leader, $stalled) }, 'streaming', '... and streams again');
is(receiver_of($slow), $slow_pid, 'a slow receiver is left alone');
is(($cluster->process($single, qr/logger/))[0], $logger, 'the syslogger has survived the reload of the bootstrap');
$single->stop('immediate');

# ---- a hung walsender; while it times out, test servers outside a cluster -------------------

my $sender = $cluster->ask($leader, "SELECT pid FROM quorum.replication WHERE node = '$stalled->{quorum_name}'");
QuorumProcesses::suspend($sender);

my $primary = PostgreSQL::Test::Cluster->new('primary');
$primary->init(allows_streaming => 'logical');
$primary->start;
$primary->safe_psql('postgres', 'CREATE TABLE t (id int)');
$primary->backup('base');
my ($standby, $cascaded) = map { PostgreSQL::Test::Cluster->new($_) } qw(standby cascaded);
$standby->init_from_backup($primary, 'base', has_streaming => 1);
$cascaded->init_from_backup($primary, 'base');
$cascaded->enable_streaming($standby);
$_->start for $standby, $cascaded;

my $readme = `cd '$FindBin::RealBin/../..' && sh test/deploy/pages/block.sh README.md 'CREATE EXTENSION' sql`;
$primary->wait_for_catchup($standby);
like(
	$primary->safe_psql('postgres', $readme),
	qr/\Astandby\|streaming\|\d+\|[\d:.]*\n\d+\z/,
	'the queries of the README show the lag on a plain primary');

# Commit a row, and return when it is at least $seconds old.
sub commit_and_age
{
	my ($seconds) = @_;

	$primary->safe_psql('postgres', 'INSERT INTO t VALUES (1)');
	my $committed_at = time();
	$cluster->wait_until('the commit has aged', sub { time() - $committed_at > $seconds });
	return;
}

sub seconds_behind
{
	my ($asked, $name) = @_;
	return $asked->safe_psql('postgres', "SELECT extract(epoch FROM quorum.lag_interval($name))");
}

sub wait_for_no_lag
{
	return $cluster->wait_until('no lag', sub { ($cluster->ask($primary, 'SELECT quorum.lag()') // '') eq '0' });
}

# Stop the receiver soon after a commit, while PostgreSQL still has a measured lag.
wait_for_no_lag();
commit_and_age(1.5);
my $receiver = receiver_of($standby);
$cluster->wait_until(
	'a stopped receiver with a measured lag',
	sub {
		kill 'CONT', $receiver;
		commit_and_age(0.1);
		QuorumProcesses::suspend($receiver);
		return $cluster->ask($primary, q{SELECT 1 FROM pg_stat_replication WHERE replay_lag < '0.1 s'});
	});
commit_and_age(2);
cmp_ok(seconds_behind($primary, ''), '>=', 2, 'on a plain primary, the time grows while the stream hangs');
cmp_ok(seconds_behind($standby, ''), '>=', 2, '... and on its standby');
cmp_ok(seconds_behind($standby, q{'cascaded'}), '>=', 2, '... also for a standby that has all WAL of that one');
kill 'CONT', $receiver;

# PostgreSQL clears its measurement when a standby repeats a reply.  The next commit must have a known lag.
$standby->safe_psql('postgres', 'ALTER SYSTEM SET wal_receiver_status_interval = 1; SELECT pg_reload_conf()');
my $is_cleared = 'SELECT 1 FROM pg_stat_replication WHERE replay_lag IS NULL';
$cluster->wait_until(
	'a stopped receiver without a measured lag',
	sub {
		kill 'CONT', $receiver;
		return 0 if !$cluster->ask($primary, $is_cleared);
		QuorumProcesses::suspend($receiver);
		return $cluster->ask($primary, $is_cleared);
	});
commit_and_age(0.5);
cmp_ok(seconds_behind($primary, '') || 0, '>=', 0.5, 'the time is known when an idle standby falls behind');
kill 'CONT', $receiver;

# With data checksums, even our queries write WAL.  Use a sample during which none was flushed.
my %sample;
$cluster->wait_until(
	'no lag, and no new WAL',
	sub {
		@sample{qw(before bytes seconds after)} = split /\|/,
		  $primary->safe_psql('postgres',
			'SELECT pg_current_wal_flush_lsn(), quorum.lag(), extract(epoch FROM quorum.lag_interval()), pg_current_wal_flush_lsn()'
		  );
		return $sample{bytes} eq '0' && $sample{before} eq $sample{after};
	});
is($sample{seconds}, '0.000000', 'the time is 0 when the standby has caught up');

# PostgreSQL measures lag only from the start of streaming, but our value must include the standby's downtime.
$standby->stop;
commit_and_age(5);
$standby->append_conf('postgresql.conf', 'recovery_min_apply_delay = 1h');
$standby->start;
$cluster->wait_until('the standby streams',
	sub { $cluster->ask($primary, 'SELECT quorum.lag()') && $cluster->ask($standby, 'SELECT quorum.lag()') });
cmp_ok(seconds_behind($_, '') || 'Inf',
	'>=', 5, 'after a restart, the time on the ' . $_->name . ' is unknown or includes the downtime')
  for $primary, $standby;

# Every name in quorum.replication has a lag, and so has a slot whose consumer is down.
$primary->safe_psql('postgres', q{SELECT pg_create_physical_replication_slot('absent', true)});
$primary->safe_psql('postgres', q{SELECT pg_create_physical_replication_slot('unused')});
$primary->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('orders', 'pgoutput')});
$primary->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'x', repeat('x', 1000000)), txid_current()});
is( $primary->safe_psql(
		'postgres', q{SELECT quorum.lag('absent') > 1e6, quorum.lag('orders') > 1e6, quorum.lag('unused') IS NULL}),
	't|t|t',
	'an inactive slot has a lag if it has a position');
is($standby->safe_psql('postgres', q{SELECT quorum.lag(node) > 0 FROM quorum.replication WHERE direction = 'from'}),
	't', 'the name of the upstream server stands for the incoming stream');
$_->stop('immediate') for $cascaded, $standby;
my $consumer = IPC::Run::start([
	'pg_recvlogical', '-d',
	$primary->connstr('postgres') . ' application_name=shop',
	qw(--slot=orders --start --no-loop -o proto_version=1 -o publication_names=none -F 1 -s 1 -f /dev/null)
]);
is_eventually(
	sub { $cluster->ask($primary, q{SELECT quorum.lag('shop') < 1e6, quorum.lag('orders') < 1e6, quorum.lag()}) },
	't|t|', 'a logical consumer has a lag under both names, but is no standby');
$consumer->kill_kill;
$primary->stop('immediate');

sub state_in_status
{
	IPC::Run::run([ 'pg_quorum', 'status', '--json', '-d', $leader->connstr('postgres') ],
		'>', \my $out, '2>', \my $err);
	return (map { $_->{state} } grep { $_->{name} eq $stalled->{quorum_name} } @{ decode_json($out)->{members} })[0];
}

is_eventually(sub { state_of($_, $stalled) },
	'running', "$_->{quorum_name} does not show a standby with a hung sender as streaming")
  for $stalled, $leader;
is($cluster->seen_within(2, sub { state_in_status() =~ /streams/ }), undef, '... nor does status');
kill 'CONT', $sender;
is_eventually(sub { state_of($leader, $stalled) }, 'streaming', 'the standby streams again when the sender has exited');

# ---- the lag follows replay between two heartbeats ---------------------------------------------

$cluster->wait_for_followers;
for my $node ($stalled, $slow, $leader)
{
	$node->append_conf('postgresql.auto.conf', "quorum.lease_duration = 600000\nquorum.heartbeat_interval = 190000");
	$node->reload;
}

# One standby hears of another only through heartbeats.
my $is_unheard = "SELECT 1 FROM quorum.members WHERE name = '$stalled->{quorum_name}' AND last_heard > '2 s'";
$cluster->wait_until('heartbeats are rare', sub { $cluster->ask($slow, $is_unheard) });
my $is_behind = "SELECT quorum.lag('$stalled->{quorum_name}') > 10000";
$stalled->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$leader->safe_psql('postgres', 'CREATE TABLE t AS SELECT generate_series(1, 1000)');
is_eventually(sub { $cluster->ask($_, $is_behind) }, 't', "$_->{quorum_name} reports the lag of a paused standby")
  for $leader, $slow;
$stalled->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
is_eventually(sub { $cluster->ask($_, $is_behind) }, 'f', "$_->{quorum_name} notices its replay") for $leader, $slow;

done_testing();
