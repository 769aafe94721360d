# Test that physical replication to a server or tool outside the cluster sends only WAL that a quorum has
# flushed, from both the leader and a standby.  Such WAL and base backups must stay available without a leader,
# and a waiting walsender must not block a shutdown.

use QuorumTest;
use QuorumBacklog;
use Time::HiRes ();

# A long lease keeps the leader in office while its standbys are stopped.
my $cluster = QuorumCluster->new('outside', nodes => 3, lease => 5000, conf => 'wal_keep_size = 256MB');
my $leader = $cluster->leader;
my @standbys = $cluster->followers;
my $outside = PostgreSQL::Test::Cluster->new('plain');

sub rows { return $cluster->ask($_[0], q{SELECT string_agg(what, ' ' ORDER BY what) FROM t}) // '' }

sub outside_shows
{
	my ($rows) = @_;
	return $cluster->seen_within(60, sub { rows($outside) eq $rows });
}

# Point the external standby at these nodes.  Its application_name deliberately resembles that of pg_quorum's
# own connections.
sub stream_from
{
	my ($attrs, @nodes) = @_;
	my ($hosts, $ports) = map {
		my $what = $_;
		join ',', map { $_->$what } @nodes
	} qw(host port);

	$outside->append_conf('postgresql.auto.conf',
		"primary_conninfo = 'host=$hosts port=$ports target_session_attrs=$attrs application_name=pg_quorum_reports'");
	return;
}

# Wait until the walsender of the plain standby waits for the quorum.  Returns false if the row arrives instead.
sub is_held_back
{
	my ($node, $row) = @_;

	return 'waits' eq $cluster->wait_until(
		'the walsender waits or sends',
		sub {
			return 'sent' if rows($outside) =~ /$row/;
			return (
				$cluster->ask($node,
					q{SELECT wait_event FROM pg_stat_activity WHERE application_name = 'pg_quorum_reports'}) // ''
			  ) eq 'Extension'
			  && !$cluster->seen_within(1, sub { rows($outside) =~ /$row/ })
			  && 'waits';
		});
}

$leader->safe_psql('postgres', 'CREATE TABLE t (what text)');
$leader->backup('plain');
$outside->init_from_backup($leader, 'plain', has_streaming => 1);
$outside->append_conf('postgresql.auto.conf',
	"shared_preload_libraries = ''\nprimary_slot_name = ''\nssl = off\nwal_retrieve_retry_interval = 200ms");
stream_from('read-write', $cluster->nodes);
$outside->start;
$leader->safe_psql('postgres', q{INSERT INTO t VALUES ('a_confirmed')});
ok(outside_shows('a_confirmed'), 'a plain standby receives a commit');

# This read returns once the leader's quorum worker knows that the commit is confirmed.
$cluster->wait_for_replay($standbys[0]);
$standbys[0]
  ->safe_psql('postgres', 'SET quorum.read_consistency = committed; SET quorum.read_timeout = 60000; TABLE t');

# ---- WAL that only the leader has ----

my $writer = $cluster->session($leader);
QuorumProcesses::suspend(my @senders = split /\n/,
	$cluster->ask($leader, q{SELECT pid FROM pg_stat_replication WHERE application_name ~ '^quorum_'}));
$writer->send(q{INSERT INTO t VALUES ('b_discarded')});
$cluster->wait_until('the commit waits',
	sub { $cluster->ask($leader, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'}) });
ok(is_held_back($leader, 'b_discarded'), 'it does not receive a commit that no quorum has');
$cluster->kill_all(@standbys);
kill 'CONT', @senders;
ok($leader->stop('fast', fail_ok => 1), 'the waiting walsender does not block a shutdown');

# ---- a restarted member without a leader ----

$cluster->start($leader);
my $received = PostgreSQL::Test::Utils::tempdir();
IPC::Run::run([ 'pg_receivewal', '--no-loop', '-D', $received, '-d', $leader->connstr('postgres') ],
	'2>', \my $errors, IPC::Run::timeout(120));
my $wal = join '', map { slurp_file($_) } glob("$received/*");
ok(index($wal, 'a_confirmed') >= 0, 'confirmed WAL stays available without a leader, also after a restart');
ok(index($wal, 'b_discarded') < 0, '... but the WAL after it is not sent');
like(
	$errors,
	qr/cannot send WAL at \S+ because a quorum has not confirmed it/,
	'... and the client receives the reason');
for my $case ([ 'its own name', 'pg_basebackup', '--no-slot' ], [ 'another name', 'nightly' ])
{
	my ($what, $name, @options) = @$case;
	local $ENV{PGAPPNAME} = $name;
	is( system_log(
			'pg_basebackup', '-D', "$received/$name", '-d', $leader->connstr('postgres'),
			'-c', 'fast', '--no-sync', @options),
		0,
		"a base backup with its WAL needs no quorum, under $what");
}
$leader->stop;

# ---- the failover discards that WAL ----

$cluster->start($_) for @standbys;
my $next = $cluster->wait_for_leader(not => $leader);
$next->safe_psql('postgres', q{INSERT INTO t VALUES ('c_next')});
ok(outside_shows('a_confirmed c_next'), 'the plain standby follows the next leader') or diag(rows($outside));
$cluster->start_without_waiting($leader);
$cluster->wait_for_followers;

# ---- a stream from a standby ----

my ($upstream) = grep { $_ != $next } @standbys;
stream_from('any', $upstream);
$outside->reload;
wait_for_sql(
	$cluster, $upstream,
	'the cascading stream',
	q{state = 'streaming' FROM pg_stat_replication WHERE application_name = 'pg_quorum_reports'});

# Without its quorum worker, the standby receives WAL but does not learn that a quorum has it.
my ($worker) = $cluster->process($upstream, QuorumProcesses::worker_title());
QuorumProcesses::suspend($worker);
$next->safe_psql('postgres', q{INSERT INTO t VALUES ('d_cascaded')});
$cluster->wait_for_replay($upstream);
ok(is_held_back($upstream, 'd_cascaded'), 'a standby waits for the position of the quorum too');
kill 'CONT', $worker;
ok(outside_shows('a_confirmed c_next d_cascaded'), '... and then sends the commit');
$cluster->let_lead($leader);
$leader->safe_psql('postgres', q{INSERT INTO t VALUES ('e_switched')});
ok(outside_shows('a_confirmed c_next d_cascaded e_switched'), '... also on the next timeline');
unlike(slurp_file($outside->logfile), qr/A failover has discarded/, '... without an error');

# ---- the user's timeouts, and a client that hangs ----

sub shown
{
	my ($node, $options) = @_;
	return (
		QuorumCluster::try_psql($node, 'SHOW wal_sender_timeout', connstr => $node->connstr('postgres') . " $options"))
	  [1];
}

sub suspend_outside_receiver
{
	my ($node) = @_;

	wait_for_sql(
		$cluster, $node,
		'the outside stream',
		q{state = 'streaming' FROM pg_stat_replication WHERE application_name = 'pg_quorum_reports'});
	QuorumProcesses::suspend(my $receiver = $outside->safe_psql('postgres', 'SELECT pid FROM pg_stat_wal_receiver'));
	$cluster->leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'batch', repeat('x', 2000000))});
	return $receiver;
}

$upstream->safe_psql('postgres', 'ALTER SYSTEM SET wal_sender_timeout = 0; SELECT pg_reload_conf()');
is_eventually(sub { shown($upstream, 'replication=true') },
	'0', 'an outside stream has the configured wal_sender_timeout');
is(shown($upstream, 'replication=database options=-cwal_sender_timeout=7min'), '7min', '... or that of its connection');
is(shown($upstream, 'replication=true application_name=pg_quorum'),
	'10s', q{... unlike a stream of the members' programs});

my $receiver = suspend_outside_receiver($upstream);
my $started = $upstream->safe_psql('postgres', 'SELECT pg_postmaster_start_time()');
$leader->safe_psql('postgres', "SELECT quorum.restart('{$upstream->{quorum_name}}')");
is_eventually(sub { $cluster->ask($upstream, "SELECT pg_postmaster_start_time() > '$started'") },
	't', 'a hung outside standby does not block a restart in place');
kill 'CONT', $receiver;
$cluster->wait_for_health;

# ---- a shutdown while clients commit and the outside standby is behind ----

sub stop_leader_during_commits
{
	my ($what) = @_;

	stream_from('any', $leader);
	$outside->reload;
	my $receiver = suspend_outside_receiver($leader);
	my $writer = $cluster->session($leader);
	my $offset = $cluster->log_size($leader);
	$writer->ask("INSERT INTO t VALUES ('$what')") // die $writer->error;
	kill 'INT', my $postmaster = $cluster->postmaster_pid($leader);
	$cluster->wait_for_log($leader, qr/aborting any active transactions|quorum: (?:voted for|leader is)/, $offset);
	kill 'CONT', $receiver;
	$cluster->wait_until('the end of the leader', sub { !QuorumProcesses::runs($postmaster) });
	like_eventually(sub { rows($outside) },
		qr/$what/, "an outside standby has the last commit before a shutdown: $what");
	$leader->{_pid} = undef;
	$cluster->start($leader);
	$leader = $cluster->wait_for_leader;
	$cluster->wait_for_followers;
	return;
}

stop_leader_during_commits('f_handover');

# After a handover, the shutdown waits until the stream has stalled for a second.
stream_from('any', $leader);
$outside->reload;
$receiver = suspend_outside_receiver($leader);
my $stop_began = Time::HiRes::time();
ok($leader->stop('fast', fail_ok => 1), 'a hung outside standby does not block a shutdown with a handover');
cmp_ok(Time::HiRes::time() - $stop_began, '>=', 1, '... which first gives it time to continue');
kill 'CONT', $receiver;
$cluster->start($leader);
$leader = $cluster->wait_for_leader;
$cluster->wait_for_followers;

$leader->safe_psql('postgres', 'SELECT quorum.pause()');
stop_leader_during_commits('g_paused');

# ---- a timeline that no quorum has ----

my $timeline = 1 + $cluster->ask($leader, 'SELECT term FROM quorum.status');
append_to_file(sprintf('%s/pg_wal/%08X.history', $leader->data_dir, $timeline), "# not confirmed\n");
like(
	(QuorumCluster::try_psql($leader, "TIMELINE_HISTORY $timeline", replication => 'true'))[2],
	qr/cannot send the history of timeline $timeline because a quorum has not confirmed it/,
	'the history of an unconfirmed timeline is not sent');

# ---- pg_rewind of a server outside the cluster ----

# A copy that has run with the library has a link in place of the key directory.
$leader = $cluster->wait_for_leader;
$leader->safe_psql('postgres', q{CHECKPOINT; INSERT INTO t VALUES ('h_common')});
$cluster->wait_until('the last timeline', sub { rows($outside) =~ /h_common/ });
$outside->promote;
$outside->safe_psql('postgres', 'SET synchronous_commit = local; CREATE TABLE diverged ()');
$outside->stop('fast');
symlink 'pgsql_tmp/pgsql_tmp.quorum', $outside->data_dir . '/pgsql_tmp.quorum' or die "symlink: $!";
command_ok([ 'pg_rewind', '-N', '-D', $outside->data_dir, '--source-server=' . $leader->connstr('postgres') ],
	'pg_rewind works for a server outside the cluster');
is(join(' ', glob($outside->data_dir . '/pgsql_tmp*')), '', '... and does not copy the keys');

done_testing();
