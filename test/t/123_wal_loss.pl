# Test that one damaged disk loses no acknowledged commit.  The member notices that its WAL is too short (rules P15 and
# P16).  If it does not, the member with the intact copy refuses to be rewound (rule W15).

use QuorumTest;
use QuorumAdvice;
use QuorumProcesses ();
use QuorumState ();
use QuorumWalDamage ();
use Time::HiRes ();

my $cluster = QuorumCluster->new('wal_loss', initdb => ['--wal-segsize=1'], conf => 'autovacuum = off');
my $alarm = qr/has lost WAL that it may have acknowledged/;
my $kept = qr/has acknowledged commits that the leader lacks/;
my $commits = 0;

sub floor_file { return $_[0]->data_dir . '/pg_quorum/pgsql_tmp.ack_floor' }

sub output_of
{
	my ($subcommand, $node) = @_;
	IPC::Run::run([ 'pg_quorum', $subcommand, '-D', $node->data_dir ], '<', \undef, '>&', \my $output);
	return $output;
}

# Wait until the cluster is healthy and all members have these commits.  Returns the leader and the standbys.
sub has_healed
{
	my ($name) = @_;

	$cluster->wait_for_health;
	for my $node ($cluster->nodes)
	{
		is_eventually(sub { $cluster->ask($node, 'SELECT count(*) FROM t') },
			$commits, "$name, on $node->{quorum_name}");
	}

	# A later checkpoint would make recovery skip the damage.
	$cluster->on_leader('CHECKPOINT');
	return ($cluster->leader, $cluster->followers);
}

# Commit a row with several pages of WAL, and then run $after.  Returns the LSN of the commit and a place in that WAL.
sub commit_row
{
	my ($leader, $after) = @_;
	my ($lsn, @place) = split /\|/, $leader->safe_psql(
		'postgres', q{
		INSERT INTO t SELECT pg_logical_emit_message(true, 'x', repeat('x', 40000)) RETURNING lsn - '0/0' + 1,
			(pg_walfile_name_offset(lsn - 10000)).*;} . ($after // ''));

	$commits++;
	return ($lsn, \@place);
}

sub wait_until_saved
{
	my ($field, $lsn, @nodes) = @_;
	for my $node (@nodes)
	{
		$cluster->wait_until("$field of $node->{quorum_name}", sub { QuorumState::of($node)->{$field} >= $lsn });
	}
	return;
}

sub damage
{
	my ($node, $place, $kind) = @_;
	return QuorumWalDamage::apply($node->data_dir . "/pg_wal/$place->[0]", $place->[1], $kind);
}

sub starts_with_alarm
{
	my ($node, $name) = @_;
	my $offset = $cluster->log_size($node);

	$cluster->start_without_waiting($node);
	return like_eventually(sub { $cluster->log_since($node, $offset) }, $alarm, $name);
}

# Let a member that cannot notice its loss win with the one that is behind.  Returns the member with the intact WAL.
sub elect_without_commit
{
	my ($leader, $intact, $behind) = @_;

	$cluster->kill_all($behind);
	my ($lsn, $place) = commit_row($leader);
	wait_until_saved('confirmed_lsn', $lsn, $intact);
	$cluster->kill_all($leader, $intact);
	damage($leader, $place, 'zeroed');
	unlink floor_file($leader) or die "unlink: $!";
	$cluster->start($_) for $leader, $behind;
	is($cluster->on_leader('SELECT count(*) FROM t'), $commits - 1, 'without ack_floor, the new leader lacks a commit');
	$cluster->start($intact);
	like_eventually(
		sub { output_of('status', $behind) },
		qr/degraded.* ! $intact->{quorum_name} $kept/s,
		'status names the member that has it');
	return $intact;
}

$cluster->on_leader('CREATE TABLE t (lsn pg_lsn)');
my ($leader, $standby, $behind) = has_healed('the table is empty');

# ---- an idle member ----

sub observe
{
	return join ' ', (Time::HiRes::stat(floor_file($leader)))[9], $cluster->on_leader('SELECT pg_current_wal_lsn()');
}
$cluster->wait_until(
	'a second without a write',
	sub {
		my $before = observe();
		return !$cluster->seen_within(1, sub { observe() ne $before });
	});
pass('an idle member does not write ack_floor');

# ---- the leader loses WAL ----

# Without the WAL writer, the flushed WAL ends at a segment boundary, inside the large record.
$cluster->kill_all($behind);
QuorumProcesses::suspend(($cluster->process($leader, qr/walwriter/))[0]);
my ($lsn, $place) =
  commit_row($leader, q{DO $$BEGIN PERFORM pg_logical_emit_message(false, 'x', repeat('x', 2500000)); END$$});
wait_until_saved('floor_lsn', $lsn, $leader, $standby);
$cluster->kill_all($leader, $standby);
damage($leader, $place, 'zeroed');
starts_with_alarm($leader, 'a former leader notices a zeroed page');
$cluster->start($behind);
like_eventually(
	sub { $cluster->ask($behind, 'SELECT reason FROM quorum.status') },
	qr/too many of the reachable voters have lost WAL/,
	'it elects no leader with the member that is behind');
$cluster->start($standby);
like_eventually(
	sub { $cluster->log_since($leader, 0) },
	qr/this member was cloned/,
	'it is cloned, because its pages may be ahead of its WAL');
unlike($cluster->log_since($_, 0), $alarm, "the intact WAL of $_->{quorum_name} raises no alarm") for $standby, $behind;
($leader, $standby, $behind) = has_healed('no commit is lost');

# ---- a standby loses WAL after a clean shutdown ----

$cluster->kill_all($behind);
$standby->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
($lsn, $place) = commit_row($leader);
$standby->stop;
cmp_ok(QuorumState::of($standby)->{floor_lsn}, '>=', $lsn, 'a shutdown saves the last acknowledgement');
damage($standby, $place, 'truncated');
starts_with_alarm($standby, 'a standby notices a truncated segment');
$cluster->start($behind);
($leader, $standby, $behind) = has_healed('the WAL is streamed again');

# ---- the record of the position is damaged ----

$standby->stop;
QuorumWalDamage::apply(floor_file($standby), 40, 'changed');
starts_with_alarm($standby, 'a damaged ack_floor is not taken for a low one');
($leader, $standby, $behind) = has_healed('that needs no operator');

# ---- a rewind without a record of the quorum's position ----

my @sessions = $cluster->write_alone($leader, 'INSERT INTO t VALUES (NULL)');
$cluster->kill_all($leader);
unlink floor_file($leader) or die "unlink: $!";
$cluster->wait_for_leader;
my $offset = $cluster->log_size($leader);
$cluster->start_without_waiting($leader);
like_eventually(
	sub { $cluster->log_since($leader, $offset) },
	qr/was rewound from .*: discarded 1 commit,/,
	'without that record, a discarded commit is not called unconfirmed');
($leader, $standby, $behind) = has_healed('the other commits remain');

# ---- the second defence ----

my $intact = elect_without_commit($leader, $standby, $behind);
like(output_of('check', $behind), qr/FAIL.*$kept/, 'so does check');
like($cluster->log_since($intact, 0), qr/keeps its data, and is not rewound/, 'and its server log');
$intact->restart;
like_eventually(sub { $cluster->ask($intact, 'SELECT reason FROM quorum.status') }, $kept, 'a restart changes nothing');

# A member requests this itself when its recovery has failed twice.
$intact->stop;
PostgreSQL::Test::Utils::append_to_file($intact->data_dir . '/pg_quorum/pgsql_tmp.clone_request', "recovery\nit fails");
$cluster->start_without_waiting($intact);
like_eventually(
	sub { output_of('status', $behind) },
	qr/$kept.*, and its recovery fails/,
	'nor does a failure of its recovery');
$cluster->kill_all($intact);
$cluster->start($intact);
is($cluster->ask($intact, 'SELECT count(*) FROM t'), $commits, 'the member keeps the commit');
my $problem = $cluster->wait_until('the advice', sub { problem_in(output_of('status', $intact), $kept) });
$commits--;
follow_advice('kept-commits', $problem, solved => sub { output_of('status', $intact) =~ /healthy/ });

$intact = elect_without_commit(has_healed('the operator can give the commit up'));
my @others = grep { $_ != $intact } $cluster->nodes;
$cluster->kill_all(@others);
$cluster->wait_until('a forced leader',
	sub { defined $cluster->ask($intact, "SELECT quorum.force('$intact->{quorum_name}')") });
$cluster->start_without_waiting($_) for @others;
($leader, $standby, $behind) = has_healed('the operator can also keep it');

# ---- all members lose WAL ----

$_->safe_psql('postgres', 'SELECT pg_wal_replay_pause()') for $standby, $behind;
($lsn, $place) = commit_row($leader);
wait_until_saved('floor_lsn', $lsn, $cluster->nodes);
$cluster->kill_all($leader, $standby, $behind);
damage($_, $place, 'changed') for $cluster->nodes;
starts_with_alarm($_, "$_->{quorum_name} notices changed bytes") for $cluster->nodes;
$cluster->wait_until(
	'sessions on all members',
	sub {
		3 == grep { ($cluster->ask($_, 'SELECT reason FROM quorum.status') // '') =~ /lost WAL/ } $cluster->nodes;
	});
$problem = $cluster->wait_until('the advice', sub { problem_in(output_of('status', $leader), qr/can be forced/) });
my ($chosen) = $problem =~ /pg_quorum force (\S+)/;
isnt($chosen, $leader->{quorum_name}, 'status does not name the damaged leader');
$commits--;
follow_advice('wal-lost', $problem, input => "$chosen\n", solved => sub { output_of('status', $leader) =~ /healthy/ });
has_healed('the earlier commits remain');

done_testing();
