# A rewound or cloned member acknowledges during its replay, as soon as it has the WAL that its data need.  No commit
# is lost if the leader fails meanwhile, or if the replay fails (rules W16 and W17).

use QuorumTest;
use QuorumBacklog;
use QuorumPreload;
use QuorumRejoin;
use QuorumState;

# Recovery fails once, as it does on damaged data, if the file "fail_replay" exists when it has read a WAL page.
my $replay_fault = QuorumPreload::library('replay_fault', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>
#define FATAL 22
#define DATA_CORRUPTED (40 + (40 << 6) + (1 << 24))
extern char InRecovery __attribute__((weak));
extern char errstart(int, const char *) __attribute__((weak));
extern int errcode(int) __attribute__((weak));
extern int errmsg(const char *, ...) __attribute__((weak));
extern void errfinish(const char *, int, const char *) __attribute__((weak));
ssize_t pread(int fd, void *buffer, size_t length, off_t offset)
{
	ssize_t result = ((ssize_t (*)(int, void *, size_t, off_t)) dlsym(RTLD_NEXT, "pread"))(fd, buffer, length, offset);

	if (&InRecovery && InRecovery && result == 8192 && unlink("fail_replay") == 0 && errstart(FATAL, NULL))
	{
		errcode(DATA_CORRUPTED);
		errmsg("the test fails this replay");
		errfinish(__FILE__, __LINE__, __func__);
	}
	return result;
}
C
local $ENV{LD_PRELOAD} = "$replay_fault " . hold_library();

my $cluster = QuorumCluster->new(
	'rewind_replay',
	nodes => 3,
	initdb => ['--wal-segsize=1'],
	lease => 2000,
	conf => "autovacuum = off\nwal_keep_size = 64MB\nbgwriter_lru_maxpages = 0\nrecovery_prefetch = off\n"
	  . "quorum.keep_warm = off\nquorum.transfer_stats = off");
my $verdict = qr/verified the local WAL.*\n.*DETAIL.*|will vote after it has replayed.*\n.*DETAIL.*/;
my ($node, $leader, $other, $offset);

sub log_until
{
	my ($pattern) = @_;
	$cluster->wait_for_log($node, $pattern, $offset);
	return $cluster->log_since($node, $offset);
}

# Hold the next startup process of the running $node at this LSN.  The current one must be able to stop.
sub hold_next_replay
{
	my $file = $node->data_dir . '/hold_replay';

	append_to_file("$file.new", join ' ', $_[0], ($cluster->process($node, qr/startup/))[0]);
	$offset = $cluster->log_size($node);
	rename("$file.new", $file) or die "$file: $!\n";
	return;
}

sub allow_rewind
{
	$node->append_conf('postgresql.conf', "quorum.auto_rewind = $_[0]");
	return;
}

# Let the leader diverge, kill it, and make it $node.  Returns an LSN between its last checkpoint and the fork point.
sub diverge
{
	$cluster->wait_for_health;
	$node = $cluster->leader;
	$node->safe_psql('postgres', 'CHECKPOINT');
	write_segments($node, 0.5);
	my $held = lsn_number(commit_row($cluster, $node)) - 100_000;
	$cluster->wait_for_replay($_) for $cluster->followers;
	my @writers = $cluster->write_alone($node, 'INSERT INTO t VALUES (-1)');
	$cluster->kill_all($node);
	$leader = $cluster->wait_for_leader(not => $node);
	($other) = grep { $_ != $node && $_ != $leader } $cluster->nodes;
	commit_row($cluster, $leader);
	return $held;
}

# Let the leader diverge and become $node.  Call $prepare, and rewind $node with its replay held.  Returns its log.
sub rewind_held
{
	my ($prepare) = @_;
	my $held = diverge();

	allow_rewind('off');
	$offset = $cluster->log_size($node);
	$cluster->start_without_waiting($node);
	log_until(qr/needs a rewind/);
	hold_next_replay($held);
	$prepare->() if $prepare;
	allow_rewind('on');
	$cluster->reload($node);
	return log_until($verdict);
}

# Give the leader WAL that it does not flush.  The rewound data need that WAL, and pg_rewind cannot copy it.
my ($session, $walwriter, $last_segment);

sub write_unflushed
{
	# An inspection sets hint bits and flushes their WAL.  After these, later ones find nothing to write.
	$leader->safe_psql('postgres', 'SELECT count(*) FROM quorum.check()') for 1 .. 2;
	$leader->safe_psql('postgres', 'CHECKPOINT');
	$session = $cluster->session($leader);
	$walwriter = $session->ask("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'");
	QuorumProcesses::suspend($walwriter);

	# The last complete record is then followed by an incomplete one across a segment boundary.
	$session->ask('SELECT pg_switch_wal()');
	$last_segment = $session->ask("SELECT pg_walfile_name(pg_logical_emit_message(true, 'test', 'complete'))");
	$session->ask("SELECT pg_logical_emit_message(false, 'test', repeat('x', 1100000))");
	return;
}

sub acknowledges
{
	return $session->ask(
			"SELECT count(*) FROM pg_stat_replication AS r, quorum.members WHERE r.flush_lsn IS NOT NULL"
		  . " AND application_name = 'quorum_' || node_id AND name = '$node->{quorum_name}'") // die $session->error;
}

sub claim { return QuorumState::of($node)->{votes_by}[1] }

# Commit a row that only the leader and $node have, and return its LSN.
sub commit_without_other
{
	$cluster->wait_for_followers($node);
	$cluster->kill_all($other);
	return lsn_number(commit_row($cluster, $leader));
}

# Test that $other, which lacks a commit, is not elected while the leader is down.
sub other_is_not_elected
{
	my ($name) = @_;
	my $from = $cluster->log_size($other);

	$cluster->start($other);
	ok(!$cluster->seen_within(6, sub { $cluster->log_since($other, $from) =~ /elected leader of term/ }), $name);
	return;
}

sub fail_replay
{
	append_to_file($node->data_dir . '/fail_replay', '');
	$offset = $cluster->log_size($node);
	release_replay($node);
	log_until(qr/needs to be cloned/);
	return;
}

$cluster->leader->safe_psql('postgres', 'CREATE TABLE t (id serial)');

# ---- the member lacks WAL at first, and the leader fails during the replay ----

like(
	rewind_held(\&write_unflushed),
	qr/need the WAL up to/,
	'a rewound member verifies WAL that does not suffice for its data');

# Let it receive complete records too.
$cluster->kill_all($node);
unlink($node->data_dir . "/pg_wal/$last_segment") or die "$last_segment: $!\n";
$offset = $cluster->log_size($node);
$cluster->start_without_waiting($node);
log_until(qr/receiving timeline/);
ok(!$cluster->seen_within(2, \&acknowledges), '... and acknowledges nothing without the rest');
ok(claim(), '... and keeps its claim');

my ($worker) = $cluster->process($node, QuorumProcesses::worker_title());
QuorumProcesses::suspend($worker);
kill 'CONT', $walwriter;
my $flushed = commit_row($cluster, $leader);
wait_for_sql($cluster, $leader, 'the needed WAL',
	"count(*) = 2 FROM pg_stat_replication WHERE write_lsn >= '$flushed'");
ok(!acknowledges(), 'it acknowledges nothing while the claim is in its state file');
kill 'CONT', $worker;
commit_without_other();
unlike(
	$cluster->log_since($node, $offset),
	qr/consistent recovery state reached|rewound and is following/,
	'a commit then needs neither its replay nor the third member');
ok(-e QuorumRejoin::journal($node), '... and the journal remains');

$cluster->kill_all($leader, $node);
$offset = $cluster->log_size($node);
$cluster->start_without_waiting($node);
like(log_until($verdict), qr/votes while it replays/, 'after a crash, it verifies its WAL again');
other_is_not_elected('a member without that commit is not elected');
release_replay($node);
is($cluster->wait_for_leader, $node, 'the rewound member is elected after its replay');
$cluster->start($leader);
is_on_all_members($cluster, '... and has every row');

# ---- the replay fails, and the leader too ----

rewind_held();
my $acknowledged = commit_without_other();
$cluster->kill_all($leader);
fail_replay();
cmp_ok(claim(), '>=', $acknowledged, 'after a failed replay, the claim covers what the member has acknowledged');
other_is_not_elected('... so its deputy elects no member without that commit');
$cluster->start($leader);
is_on_all_members($cluster, '... and the clone has every row');

# ---- a clone of the primary, whose replay fails before a claim is stored ----

$cluster->wait_for_health;
$leader = $cluster->leader;
($node, $other) = $cluster->followers;
$cluster->kill_all($other);
$session = $cluster->session($leader);
my $load = $session->ask('SELECT pg_backend_pid()');
$session->send("SELECT pg_logical_emit_message(false, 'x', repeat('x', 9000)), pg_sleep(0.01)"
	  . ' FROM generate_series(1, 10000)');
hold_next_replay(0);
append_to_file($node->data_dir . '/pg_quorum/pgsql_tmp.clone_request', "running\n");
$cluster->reload($node);
like(log_until($verdict), qr/votes while it replays/, 'a clone verifies its WAL up to the end of the backup');
$leader->safe_psql('postgres', "SELECT pg_terminate_backend($load)");
commit_row($cluster, $leader);
unlike($cluster->log_since($node, $offset), qr/consistent recovery state/, '... and acknowledges before its replay');

QuorumProcesses::suspend(($cluster->process($node, QuorumProcesses::worker_title()))[0]);
$cluster->kill_all($leader);
fail_replay();
is(QuorumState::of($node)->{recovering} . ' ' . claim(), '1 0', 'without a new claim, it is recovering without any');
$cluster->start($_) for $leader, $other;
is_on_all_members($cluster, '... and the next clone has every row');

# ---- a leader without the needed WAL ----

rewind_held(\&write_unflushed);
log_until(qr/receiving timeline/);
$cluster->kill_all($leader);
like(
	log_until(qr/receiving timeline.*(?:receiving timeline|will automatically follow.*DETAIL.*\n)/s),
	qr/need WAL that the leader does not have/,
	'a member does not follow a leader that lacks the WAL that its data need');
release_replay($node);
$cluster->start($leader);
is_on_all_members($cluster, '... and is cloned');

# ---- the leader fails before a rewind that would have skipped the first replay ----

my $held = diverge();
append_to_file($node->data_dir . '/hold_replay', $held);
$offset = $cluster->log_size($node);
$cluster->start_without_waiting($node);
log_until(qr/must be rewound/);
$cluster->wait_for_replay($other);
$cluster->kill_all($leader);
hold_next_replay($held);
like(
	log_until(qr/was not rewound.*(?:must be rewound|after it has replayed its local WAL)/s),
	qr/was not rewound.*after it has replayed its local WAL/s,
	'after a failed attempt, the member replays before its next rewind');
release_replay($node);
like(log_until(qr/this member was \w+ from/), qr/was rewound from/, '... which succeeds');
$cluster->start($leader);
is_on_all_members($cluster, '... and has every row');

# ---- a replay that is known to be at risk ----

like(
	rewind_held(sub { $leader->safe_psql('postgres', 'CREATE DATABASE copied STRATEGY file_copy') }),
	qr/because a database was created or moved/,
	'a member waits for the replay of a database copy');
release_replay($node);
is_on_all_members($cluster, 'all members have every row');

done_testing();
