# A restarted member votes and acknowledges as soon as it has verified its WAL, but cannot lead before
# it has replayed it.  In any doubt it waits for replay (rules P13, P14, W16 and W17).

use QuorumTest;
use FindBin ();
use lib "$FindBin::RealBin/../fault";
use QuorumBacklog;
use QuorumPreload;
use QuorumState ();
use QuorumWalDamage ();
use TorturePower;

my ($segment, $page) = (2**20, 8192);
my $shim = QuorumPreload::library('shim', slurp_file("$FindBin::RealBin/../fault/shim.c"), '-D_GNU_SOURCE');

# The file "scan_fault" has an LSN and an errno.  From there on, only recovery can read the WAL; errno 0 gives zeros.
# The file "boot_fault" does the same to the scan before recovery.
my $scan_fault = QuorumPreload::library('scan_fault', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
extern void *MyBgworkerEntry __attribute__((weak));
extern char InRecovery __attribute__((weak)), IsUnderPostmaster __attribute__((weak));
ssize_t pread(int fd, void *buffer, size_t length, off_t offset)
{
	ssize_t result = ((ssize_t (*)(int, void *, size_t, off_t)) dlsym(RTLD_NEXT, "pread"))(fd, buffer, length, offset);
	unsigned long long from, address;
	int error;
	FILE *file;

	if (!&MyBgworkerEntry || !IsUnderPostmaster || InRecovery || result < 16 || *(unsigned short *) buffer >> 8 != 0xD1 ||
		!(file = fopen(MyBgworkerEntry ? "scan_fault" : "boot_fault", "r")))
		return result;
	memcpy(&address, (char *) buffer + 8, 8);
	if (fscanf(file, "%llu %d", &from, &error) == 2 && address >= from)
	{
		memset(buffer, 0, length);
		result = error ? -1 : result;
	}
	fclose(file);
	errno = error;
	return result;
}
C
local $ENV{LD_PRELOAD} = hold_library();

my $cluster = QuorumCluster->new(
	'restart_replay',
	nodes => 3,
	initdb => ['--wal-segsize=1'],
	lease => 2000,
	conf => "autovacuum = off\nwal_keep_size = 64MB\nwal_recycle = off\nbgwriter_lru_maxpages = 0\n"
	  . "restart_after_crash = on\nrecovery_prefetch = off\nquorum.keep_warm = off\nquorum.transfer_stats = off");
my $leader = $cluster->leader;
my ($slow, $other) = $cluster->followers;
my $directory = $slow->data_dir;
my $disk = { dir => $directory, undo => PostgreSQL::Test::Utils::tempdir() };
my $verified = qr/verified the local WAL/;
my $verdict = qr/$verified|will vote after it has replayed.*\n.*DETAIL/;
my ($offset, $tli, $begin, $end);

sub emit
{
	return lsn_number($leader->safe_psql('postgres', "SELECT pg_logical_emit_message(true, 'x', repeat('x', $_[0]))"));
}

# Write WAL that a restart has to replay, from the segment boundary $begin to $end, early in a page.
sub write_since_restartpoint
{
	$cluster->wait_for_followers;
	$leader = $cluster->leader;
	$tli = $leader->safe_psql('postgres', 'SELECT term FROM quorum.status');
	$leader->safe_psql('postgres', 'CHECKPOINT');
	$cluster->wait_for_replay($slow) if $slow != $leader;
	$slow->safe_psql('postgres', 'CHECKPOINT');
	$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
	$begin = int(emit(1) / $segment) * $segment;
	write_segments($leader, 1.5);
	$end = emit(1.25 * $page - lsn_number(commit_row($cluster, $leader)) % $page);
	$cluster->wait_for_replay($_) for $cluster->followers;
}

sub hold_at
{
	release_replay($slow);
	append_to_file("$directory/hold_replay", $_[0]);
}

sub start_slow
{
	local @ENV{qw(LD_PRELOAD QUORUM_UNDO)} = ("$scan_fault $ENV{LD_PRELOAD} $shim", $disk->{undo});
	$offset = $cluster->log_size($slow);
	$cluster->start_without_waiting($slow);
}

# Wait for a message of the slow member, and return its log since its start.
sub log_until
{
	my ($pattern) = @_;
	$cluster->seen_within(30, sub { $cluster->log_since($slow, $offset) =~ $pattern });
	return $cluster->log_since($slow, $offset);
}

sub restart_held
{
	hold_at($_[0] // $begin + 50 * $page);
	start_slow();
	return log_until($verdict);
}

sub segment_path { return sprintf '%s/pg_wal/%08X%08X%08X', $directory, $tli, 0, $_[0] / $segment }

sub overwrite { my ($lsn, $bytes) = @_; return write_at(segment_path($lsn), $lsn % $segment, $bytes) }

# A power failure tears only WAL that was never flushed or acknowledged.  Otherwise rules P15 and W15 would apply.
sub forget_acknowledgements
{
	unlink $_->data_dir . '/pg_quorum/pgsql_tmp.ack_floor' or die "unlink: $!\n" for @_;
	return;
}

sub erase_from { overwrite($_[0], "\0" x ($segment - $_[0] % $segment)) }

# Test that the stopped member waits for replay after $damage, which is then undone.
sub waits_after
{
	my ($name, $reason, $damage, $held) = @_;
	my %saved = map { $_ => slurp_file($_) } map { segment_path($_) } $begin, $end;

	$damage->();
	like(restart_held($held), $reason, $name);
	$cluster->kill_all($slow);
	unlink "$directory/scan_fault", keys %saved;
	append_to_file($_, $saved{$_}) for keys %saved;
}

sub ask_about_slow
{
	return $cluster->ask($leader, "SELECT $_[0] FROM quorum.members WHERE name = '$slow->{quorum_name}'") // '';
}

# After a read error, a former leader does not know the end of its WAL, and performs crash recovery.
sub force_crash_recovery { return append_to_file("$directory/boot_fault", ($begin + $segment) . ' 5') }

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial)');

# ---- doubts ----

write_since_restartpoint();
$cluster->kill_all($slow);
my $last_page = $end - $end % $page;
my $middle = $begin + $segment + 10 * $page;
waits_after(
	'a read error is not the end of the WAL',
	qr/could not be read/,
	sub { append_to_file("$directory/scan_fault", "$middle 5") });
waits_after(
	'a scan that ends before the replay position is discarded',
	qr/Replay has overtaken/,
	sub { append_to_file("$directory/scan_fault", ($begin + 5 * $page) . ' 0') });
waits_after(
	'a torn page before valid ones is left to recovery',
	qr/followed by more WAL/,
	sub { overwrite($middle, "\0" x $page) });
waits_after(
	'so is a damaged record on the last page',
	qr/followed by more WAL/,
	sub { overwrite($last_page + 32, 'damaged') });
waits_after(
	'so is an incomplete record across a segment boundary',
	qr/crosses a segment boundary/,
	sub { unlink segment_path($end) });
waits_after('so is a truncated segment', qr/could not be read/,
	sub { truncate segment_path($end), $middle % $segment });

forget_acknowledgements($slow);
erase_from($middle);
like(restart_held(), $verified, 'a torn last record is the ordinary end of the WAL');
$cluster->wait_for_followers;
release_replay($slow);
is_on_all_members($cluster, '... and is received again');

# A clean shutdown moves minRecoveryPoint to the end of the WAL.
$slow->stop;
like(
	restart_held(),
	qr/unsynced data are now on disk.*$verified/s,
	'after a clean shutdown, the WAL is synced before it counts');
$cluster->kill_all($slow);
waits_after(
	'WAL that ends before minRecoveryPoint does not count',
	qr/data files depend on/,
	sub { erase_from($middle) });

restart_held();
$cluster->wait_for_followers;
overwrite($middle + 100, 'damaged');
commit_row($cluster, $leader);
release_replay($slow);
is_on_all_members($cluster, 'WAL that is damaged after the scan is fetched again');

# ---- a member that counts, but accepts no client ----

# The postmaster survives this crash, and must forget that the data were consistent.
hold_at($begin + 50 * $page);
$offset = $cluster->log_size($slow);
QuorumProcesses::kill_now(($cluster->process($slow, qr/checkpointer/))[0]);
log_until($verdict);
$cluster->wait_for_followers;
is($cluster->ask($slow, 'SELECT 1'), undef, 'the member acknowledges before it accepts clients');
like(ask_about_slow('electable, reason'), qr/^f\|.*still replaying/, 'the leader shows that it cannot lead');
command_checks_all([ 'pg_quorum', 'status', '-d', $leader->connstr('postgres') ], 1, [qr/degraded/], [], 'status');
$cluster->ask($leader, "SELECT quorum.switchover('$slow->{quorum_name}', '2 s')", timeout => 30);
like($cluster->{last_error}, qr/still replaying/, 'a switchover to it is refused');

# ---- a failover, with repeated crashes ----

# A recycled segment can have an old record exactly where the timeline ends.  It is recognized only after another
# record that begins on the same page, which is why the long records of page lists and counters are disabled.
my $old = $leader;
my $flushed = commit_row($cluster, $leader);
wait_for_sql($cluster, $leader, 'both standbys', "bool_and(flush_lsn >= '$flushed') FROM pg_stat_replication");
$cluster->kill_all($slow);
$cluster->wait_for_replay($other);
$cluster->kill_all($old);
overwrite(lsn_number($other->safe_psql('postgres', 'SELECT pg_last_wal_receive_lsn()')),
	substr(slurp_file(segment_path($begin)), 40, 100));
restart_held();
like(
	log_until(qr/receiving timeline (?!$tli )|will automatically follow/),
	qr/receiving timeline (?!$tli )/,
	'the member elects and follows a leader, despite a leftover record');
commit_row($cluster, $leader = $cluster->wait_for_leader);

$offset = $cluster->log_size($slow);
QuorumProcesses::kill_now(($cluster->process($slow, qr/checkpointer/))[0]);
like(log_until($verdict), $verified, 'it verifies its WAL after the crash of one process');
commit_row($cluster, $leader = $cluster->wait_for_leader);

# Only the slow member and $leader have the last rows, and $old has more WAL than the slow member has replayed.
$cluster->kill_all($slow, $leader);
TorturePower::undo($disk);
like(restart_held(), $verified, 'it verifies several timelines after a power cut');
$cluster->start($old);
$cluster->wait_until('its position',
	sub { $cluster->ask($old, "SELECT flush_lsn FROM quorum.members WHERE name = '$slow->{quorum_name}'") });
is($cluster->ask($old, "SELECT timeline > $tli FROM quorum.members WHERE name = '$slow->{quorum_name}'"),
	't', 'it votes by the end of its WAL, not by its replay position');
release_replay($slow);
is($cluster->wait_for_leader, $slow, 'it is elected after its replay');
$cluster->start($leader);
is_on_all_members($cluster, '... and has every row');

# ---- a former leader ----

$cluster->let_lead($slow);
write_since_restartpoint();
$leader = $cluster->fail_over($slow);
force_crash_recovery();
restart_held();
$cluster->wait_for_followers;
like(
	$cluster->log_since($slow, $offset),
	qr/automatic recovery in progress.*$verified/s,
	'a former leader acknowledges during crash recovery');
commit_row($cluster, $leader);
$cluster->kill_all($slow);
restart_held();
like(
	log_until(qr/receiving timeline|Crash recovery is/),
	qr/Crash recovery is still reading/,
	'no WAL is appended to a timeline that crash recovery reads');
$cluster->kill_all($slow);

my ($switch) = slurp_file((sort glob "$directory/pg_wal/*.history")[-1]) =~ /^$tli\t(\S+)/m;
$tli = $leader->safe_psql('postgres', 'SELECT term FROM quorum.status');
erase_from(lsn_number($switch));

# With this setting, replay requests a restartpoint for each segment, as it does after a crash during a checkpoint.
unlink "$directory/boot_fault";
$slow->append_conf('postgresql.conf', "min_wal_size = 2MB\nmax_wal_size = 2MB");
like(restart_held(), qr/ends before the newest timeline/, 'a timeline without a record is left to recovery');
release_replay($slow);
is_on_all_members($cluster, 'the former leader has every row');
$slow->append_conf('postgresql.conf', 'max_wal_size = 1GB');
$slow->reload;

# This restartpoint is skipped, or writes a page.  Either way it advances the point unless the checkpointer is stuck.
$flushed = $leader->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()');
commit_row($cluster, $leader);
$cluster->wait_for_replay($slow);
is($slow->safe_psql('postgres', "CHECKPOINT; SELECT min_recovery_end_lsn > '$flushed' FROM pg_control_recovery()"),
	't', '... and its minRecoveryPoint covers the pages that it writes, for a backup or a second crash');

# ---- a former leader that has diverged ----

# Kill the leader $slow after it has written discarded changes to its files.  Call $prepare first.
sub diverge
{
	my ($prepare) = @_;

	$cluster->let_lead($slow);
	write_since_restartpoint();
	$prepare->() if $prepare;
	my @writers = $cluster->write_alone($slow, 'UPDATE filled SET kept = false');
	$cluster->kill_all($slow);
	commit_row($cluster, $leader = $cluster->wait_for_leader(not => $slow));
	return;
}

# With one row on each page, the table is larger than shared_buffers.
$leader->safe_psql('postgres',
	"CREATE TABLE filled WITH (fillfactor = 10) AS SELECT true AS kept, repeat('x', 500) FROM generate_series(1, 3000)"
);
my $rewind_verdict = qr/must be rewound|after it has replayed its local WAL/;
diverge();
force_crash_recovery();
restart_held();
unlink "$directory/boot_fault";
like(log_until($rewind_verdict), qr/must be rewound/, 'a diverged leader requests its rewind before its replay');
release_replay($slow);
is_on_all_members($cluster, '... and then has every row');
like(
	log_until(qr/this member was \w+ from/),
	qr/was rewound from.*discarded 1 unconfirmed commit/,
	'... without a clone');
is($slow->safe_psql('postgres', "SELECT count(*) FROM filled WHERE kept AND xmax = '0'"),
	3000, '... and without the changes that only its files had');

# A standby's restartpoint, or a crash at the end of a checkpoint, leaves such a control file.
my $control;
diverge(sub { $control = slurp_file("$directory/global/pg_control"); $slow->safe_psql('postgres', 'CHECKPOINT') });
unlink "$directory/global/pg_control";
append_to_file("$directory/global/pg_control", $control);
restart_held();
like(
	log_until($rewind_verdict),
	qr/after it has replayed its local WAL/,
	'a member whose files may precede the last checkpoint replays first');
release_replay($slow);
is_on_all_members($cluster, '... and is rewound then');

# ---- a torn page hides a record that the next leader lacks ----

# Background WAL on a later page would make the member wait for replay.
$cluster->postpone_background_wal($cluster->leader);
write_since_restartpoint();
$old = $leader;
($other) = grep { $_ != $slow } $cluster->followers;
QuorumProcesses::suspend($leader->safe_psql(
	'postgres', "SELECT pid FROM quorum.replication WHERE direction = 'to' AND node = '$other->{quorum_name}'"));
emit(1);
$cluster->kill_all($slow, $old);
forget_acknowledgements($slow, $old);
overwrite($end - $end % $page, "\0" x 24);
restart_held();
like(
	log_until(qr/receiving timeline (?!$tli )|A repaired page/),
	qr/A repaired page has records/,
	'a member does not follow if the stream uncovers a diverged record');

# ---- a rewound member ----

$cluster->start($old);
$cluster->wait_for_followers($old);
$cluster->kill_all($slow);
$slow->append_conf('postgresql.conf', 'quorum.auto_rewind = off');
release_replay($slow);
start_slow();
log_until(qr/needs a rewind/);

# The running startup process rereads its last page.  Holding it would block the shutdown before the rewind.
hold_at(join ' ', $begin + 50 * $page, ($cluster->process($slow, qr/startup/))[0]);
$offset = $cluster->log_size($slow);
$slow->append_conf('postgresql.conf', 'quorum.auto_rewind = on');
$slow->reload;
like(log_until($verdict), qr/pg_rewind took.*$verified/s, 'a rewound member verifies its WAL too');
$cluster->wait_for_followers;
unlike(log_until($verdict), qr/consistent recovery state reached/, '... and acknowledges before it is consistent');
release_replay($slow);
is_on_all_members($cluster, 'the rewound member has every row');

# ---- a leader that has lost a commit without noticing ----

$cluster->let_lead($old);
write_since_restartpoint();
$cluster->kill_all($other);
my @place = split /\|/,
  $old->safe_psql('postgres', "SELECT * FROM pg_walfile_name_offset('0/0'::pg_lsn + @{[ emit(5 * $page) - $page ]})");
my $confirmed = lsn_number(commit_row($cluster, $old));
$cluster->wait_until('the saved position', sub { QuorumState::of($slow)->{confirmed_lsn} >= $confirmed });
$cluster->kill_all($slow, $old);
QuorumWalDamage::apply($old->data_dir . "/pg_wal/$place[0]", $place[1], 'zeroed');
forget_acknowledgements($old);
$cluster->start($_) for $old, $other;
$cluster->wait_for_leader;
restart_held();
like(
	log_until(qr/keeps its data|$rewind_verdict/),
	qr/keeps its data/,
	'a member keeps commits that a quorum had, also before its replay');
$cluster->kill_all($slow);

done_testing();
