# Crashes, power cuts and damaged WAL on a standby that has acknowledged WAL which it has not
# replayed.  No acknowledged row may be lost (rules P6, P7 and P10).

use QuorumTest;
use FindBin ();
use lib "$FindBin::RealBin/../fault";
use QuorumBacklog;
use QuorumPreload;
use QuorumState;
use TorturePower;

my $segment = 2**20;
my $shim = QuorumPreload::library('shim', slurp_file("$FindBin::RealBin/../fault/shim.c"), '-D_GNU_SOURCE');
local $ENV{LD_PRELOAD} = hold_library();

my $cluster = QuorumCluster->new(
	'backlog_faults',
	nodes => 3,
	initdb => ['--wal-segsize=1'],
	lease => 2000,
	conf => "autovacuum = off\nwal_keep_size = 64MB");
my $leader = $cluster->leader;
my ($lagging, $other) = $cluster->followers;
my $disk = { dir => $lagging->data_dir, undo => PostgreSQL::Test::Utils::tempdir() };
my $faults = PostgreSQL::Test::Utils::tempdir() . '/faults';
my ($old, $offset);

# Make each fsync of the lagging member's WAL take this many seconds; see struct Faults in shim.c.
sub delay_wal_fsync { my ($seconds) = @_; return write_at($faults, 0, pack 'q2', $seconds ? 1 : 0, $seconds * 1e6) }

sub start_lagging
{
	local @ENV{qw(LD_PRELOAD QUORUM_FAULTS QUORUM_UNDO)} = ("$ENV{LD_PRELOAD} $shim", $faults, $disk->{undo});
	release_replay($lagging);
	$cluster->start($lagging);
}

# Kill the lagging member, and undo what it has not synced.  Returns the number of lost bytes.
sub cut_power
{
	$cluster->kill_all($lagging);
	delay_wal_fsync(0);
	return (TorturePower::undo($disk))[0];
}

# Give the lagging member a backlog of some segments.  Returns a position in the middle of it.
sub create_backlog
{
	my ($megabytes) = @_;
	$cluster->let_lead($other) if $cluster->leader == $lagging;
	$leader = $cluster->leader;
	hold_replay($cluster, $lagging);
	my $held = commit_row($cluster, $leader);
	write_segments($leader, $megabytes);
	commit_row($cluster, $leader);
	return lsn_number($held) + 1.5 * $segment;
}

sub commit_after_failover
{
	$old = $leader;
	$leader = fail_over($cluster, $lagging, @_);
	$cluster->wait_for_leader == $leader or die "the lagging member was elected\n";
	return commit_row($cluster, $leader);
}

sub term { return $leader->safe_psql('postgres', 'SELECT term FROM quorum.status') }

sub damage
{
	my ($tli, $lsn) = @_;
	my $path = sprintf '%s/pg_wal/%08X%08X%08X', $lagging->data_dir, $tli, 0, $lsn / $segment;

	return flip_bits($path, $lsn % $segment, "\xff" x 64);
}

# Check that the lagging member detects its loss of WAL, and that all rows exist once $leader is restarted.  On
# entry, $leader is down and has the only other copy of that WAL; $absent never received it.
sub is_unavailable_until_leader_returns
{
	my ($absent, $name) = @_;

	$cluster->start($absent);
	$cluster->wait_until(
		'a notice of the loss, or a leader',
		sub {
			grep { ($cluster->ask($_, 'SELECT reason, gate FROM quorum.status') // '') =~ /recovering|\|open$/ }
			  $lagging, $absent;
		});
	like($cluster->ask($lagging, 'SELECT reason FROM quorum.status'),
		qr/recovering/, "$name: the member knows that it has lost WAL");
	$cluster->start($leader);
	is_on_all_members($cluster, "$name: every row is there when the leader returns");
	wait_for_sql($cluster, $lagging, 'its vote', 'electable FROM quorum.status');
}

append_to_file($faults, "\0" x 100_000);
$leader->safe_psql('postgres', 'CREATE TABLE t (id serial)');
$lagging->stop;
start_lagging();

# ---- a crash and a damaged backlog, without a failover ----

my $position = create_backlog(0);
my $tli = term();
$cluster->kill_all($other);
write_segments($leader, 20);
commit_row($cluster, $leader);
$cluster->seen_within(30, sub { QuorumState::of($lagging)->{floor_lsn} > $position + $segment });
$cluster->kill_all($leader);
cut_power();
damage($tli, $position);
start_lagging();
is_unavailable_until_leader_returns($other, 'crash and damage in the backlog');

# Without the WAL writer, a large record is flushed and acknowledged only up to a segment boundary.
$leader = $cluster->leader;
$cluster->let_lead($leader = $other) if $leader == $lagging;
my ($walwriter) = $cluster->process($leader, qr/walwriter/);
QuorumProcesses::suspend($walwriter);
$leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(false, 'x', repeat('x', 35000000))});
wait_for_sql($cluster, $leader, 'acknowledgements',
	'bool_and(flush_lsn = pg_current_wal_flush_lsn()) FROM pg_stat_replication');
$cluster->kill_all($lagging, $leader);
start_lagging();
$cluster->wait_until(
	'a leader, or a notice of a loss',
	sub {
		grep { ($cluster->ask($_, 'SELECT reason, gate FROM quorum.status') // '') =~ /recovering|\|open$/ }
		  $cluster->nodes;
	});
unlike($cluster->ask($lagging, 'SELECT reason FROM quorum.status'),
	qr/recovering/, 'a crash with an incomplete record at the end is no loss of WAL');
$cluster->start($leader);

# ---- damage in WAL that was received ahead of replay ----

$position = create_backlog(3);
$tli = term();
commit_after_failover();
damage($tli, $position);
release_replay($lagging);
$cluster->wait_for_replay($lagging);
commit_row($cluster, $leader);
$cluster->start($old);
is_on_all_members($cluster, 'a damaged backlog is fetched again while the leader is alive');

$position = create_backlog(3);
$tli = term();
commit_after_failover();
damage($tli, $position);
$cluster->kill_all($leader);
release_replay($lagging);
is_unavailable_until_leader_returns($old, 'damage in the backlog of an elected member');

# Block replay in an earlier segment, so that recovery later opens the new timeline's copy of this one.  Corrupt
# the large message, which precedes the switch point however much the new leader writes.
create_backlog(2);
$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
$position =
  lsn_number($leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'x', repeat('x', 200000))}));
commit_after_failover();
damage(term(), $position - 100_000);
$cluster->kill_all($leader);
$offset = $cluster->log_size($lagging);
release_replay($lagging);
$cluster->wait_for_log($lagging, qr/hides a part of the WAL.*ready to accept read-only/s, $offset);
is_unavailable_until_leader_returns($old, 'damage in the first segment of the new timeline');

# ---- power cuts ----

$cluster->kill_all($lagging);
start_lagging();
create_backlog(2);
commit_after_failover();
$cluster->start($old);
commit_after_failover('pg_switch_wal()');    # this timeline starts at a segment boundary
$cluster->kill_all($leader);
cut_power();
start_lagging();
$cluster->start($old);
is($cluster->wait_for_leader, $lagging, 'after a power cut with two unreplayed timelines, the member is elected');
$cluster->start($leader);
is_on_all_members($cluster, '... and has every row');

for my $step ([ 'history file', '%08X.history' ], [ 'first segment', '%08X' . '?' x 16 ])
{
	my ($name, $pattern) = @$step;

	create_backlog(1);
	$old = $leader;
	$tli = term();
	delay_wal_fsync(0.3);
	$leader = fail_over($cluster, $lagging);
	$cluster->wait_until(
		"the new $name",
		sub {
			grep { -e } map { glob sprintf "%s/pg_wal/$pattern", $lagging->data_dir, $_ } $tli + 1 .. $tli + 5;
		});
	cut_power();
	start_lagging();
	commit_row($cluster, $cluster->wait_for_leader);
	$cluster->start($old);
	is_on_all_members($cluster, "a power cut while the $name is stored loses nothing");
}

# Let recovery read a commit whose fsync hangs, and then request a restartpoint.
create_backlog(1);
commit_after_failover();
$cluster->start($old);
$cluster->wait_for_followers;
my $flushed = commit_row($cluster, $leader);
wait_for_sql($cluster, $lagging, 'its flush', "pg_last_wal_receive_lsn() >= '$flushed'");
delay_wal_fsync(100);
$leader->safe_psql('postgres', "SELECT pg_logical_emit_message(true, 'x', 'not flushed')");
$cluster->wait_until('WAL that is not flushed', sub { TorturePower::unsynced_wal($disk) });
$flushed = $lagging->safe_psql('postgres', 'SELECT pg_last_wal_receive_lsn()');
my $waits = "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'ControlFile')";
release_replay($lagging);
wait_for_sql($cluster, $lagging, 'replay of unflushed WAL', "pg_last_wal_replay_lsn() > '$flushed' OR $waits");
my $session = $cluster->session($lagging);
$session->send('CHECKPOINT');
wait_for_sql(
	$cluster, $lagging,
	'the restartpoint',
	"min_recovery_end_lsn > '$flushed' OR $waits FROM pg_control_recovery()");
is($cluster->ask($lagging, "SELECT min_recovery_end_lsn <= '$flushed' FROM pg_control_recovery()"),
	't', 'minRecoveryPoint does not advance into WAL that is not flushed');
cmp_ok(cut_power(), '>', 0, 'a power cut removes that WAL');
start_lagging();
is_on_all_members($cluster, '... and the member follows again');

done_testing();
