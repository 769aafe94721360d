# Test the handling of low disk space.  Members discard the WAL of an absent member before their disks fill, and that
# member is cloned when it returns.  A standby with a full disk pauses streaming.  A server that a full disk has stopped
# frees space at startup, or "pg_quorum status" explains how.  Also test that walsenders are reserved for members.

use QuorumTest;
use QuorumAlerts;
use QuorumHttp;
use QuorumPreload;

# This library simulates a disk of 1000 MB, whose free megabytes are read from the file "room" in the data directory.
# If the file has two numbers, the first is for the WAL disk and the second for the data disk.
my $disk = QuorumPreload::library('room', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
int statvfs(const char *path, struct statvfs *space)
{
	int result = ((int (*)(const char *, struct statvfs *)) dlsym(RTLD_NEXT, "statvfs"))(path, space);
	if (result != 0)
		return result;
	FILE *file = fopen("room", "r");
	unsigned long mb, data;
	int numbers = file != NULL ? fscanf(file, "%lu %lu", &mb, &data) : 0;
	if (numbers > 0)
	{
		if (numbers == 2 && strcmp(path, ".") == 0)
			mb = data;
		space->f_bavail = mb * 1024 * 1024 / space->f_frsize;
		space->f_blocks = 1000UL * 1024 * 1024 / space->f_frsize;
	}
	if (file != NULL)
		fclose(file);
	return result;
}
C

# Free megabytes at which each stage begins: standbys discard an absent member's WAL, then the leader does, then users'
# slots are invalidated.  The recent WAL rate adds 0 to 36 MB to quorum.min_free_space, which is 64 MB.
my %ROOM = (plenty => 900, standbys => 230, leader => 157, programs => 107, full => 20);

$ENV{LD_PRELOAD} = $disk;
my $cluster = QuorumCluster->new(
	'absent',
	nodes => 3,
	conf =>
	  "archive_mode = on\narchive_command = 'true'\nmax_wal_size = 100MB\nmin_wal_size = 32MB\nmax_wal_senders = 5\nwal_keep_size = 0\n"
);
my $leader = $cluster->leader;
my ($standby, $away) = $cluster->followers;
my %id = map { $_->{quorum_name} => substr($_->{quorum_name}, 1) } $cluster->nodes;

sub room
{
	my ($node, $mb) = @_;
	my $file = $node->data_dir . '/room';
	open(my $out, '>', "$file.new") or die "$file: $!";
	print $out $mb;
	close $out;
	return rename "$file.new", $file;
}
sub ask { my ($node, $sql) = @_; return $cluster->ask($node, $sql) // '' }

sub slot
{
	my ($node, $name) = @_;
	return ask($node, "SELECT wal_status FROM pg_replication_slots WHERE slot_name = '$name'");
}
sub comes { my ($sub) = @_; return $cluster->seen_within(30, $sub) }
sub oldest { return ask($_[0], q{SELECT min(substr(name, 9)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'}) }

sub archive_with
{
	my ($command) = @_;
	$leader->safe_psql('postgres', "ALTER SYSTEM SET archive_command = '$command'");
	$leader->reload;
	return;
}

# Write seven WAL segments, and a checkpoint after which they can be removed.
sub write_wal
{
	$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1); SELECT pg_switch_wal()') for 1 .. 7;
	$leader->safe_psql('postgres', 'CHECKPOINT');
	return;
}

room($_, $ROOM{plenty}) for $cluster->nodes;
http_open($cluster, $leader);
$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;

# ---- a member is down ----------------------------------------------------------------------------

$away->stop('fast');
my $slot = "quorum_$id{$away->{quorum_name}}";
write_wal();
my $first = oldest($leader);
$cluster->wait_for_replay($standby);
$standby->safe_psql('postgres', 'CHECKPOINT');
ok( comes(sub {
		ask($leader, "SELECT reason FROM quorum.members WHERE name = '$away->{quorum_name}'") =~
		  /will need a clone unless it returns in \d+ (minutes|hours|days)/;
	}),
	'the leader says until when the member may be away');
like(
	ask($leader, q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'slots'}),
	qr/the WAL that $away->{quorum_name} needs will be removed from this server in/,
	'... and so does the check');
sub alert { my ($name) = @_; return fires($name, { leader => (http_get($leader, '/metrics'))[1] }) }
ok(comes(sub { alert('QuorumSlotLow') }), '... and the alert QuorumSlotLow fires');
unlike(slot($leader, $slot) . slot($standby, $slot), qr/lost/, 'while there is room, its WAL is kept');

room($_, $ROOM{standbys}) for $leader, $standby;
ok(comes(sub { slot($standby, $slot) eq 'lost' }), 'when room gets short, the standby lets go of it first');
ok(!$cluster->seen_within(3, sub { slot($leader, $slot) eq 'lost' }), '... and the leader still has it');
is(oldest($leader), $first, '... all of it');
ok(comes(sub { oldest($standby) gt $first }),
	'the standby removes the WAL without a new checkpoint of the leader, which it might have no room to receive');
room($leader, $ROOM{leader});
ok(comes(sub { slot($leader, $slot) eq 'lost' }), 'then the leader does');
ok(comes(sub { oldest($leader) gt $first }), '... and removes the WAL');
like(
	$cluster->log_since($leader),
	qr/WARNING:  quorum: disk space is low: no longer retaining WAL for member "$away->{quorum_name}"\n.*\d+ MB of WAL had been retained, and only \d+ MB of disk space are free\.\n.*start that member if it is down.*it is cloned automatically/,
	'... as its log says, with what to do');
like(
	ask($leader, q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'slots' AND severity = 'error'}),
	qr/the WAL that $away->{quorum_name} needs has been removed from this server/,
	'... and the check says so');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (2)');

my $degraded = $cluster->wait_until(
	'the log of the leader',
	sub {
		$cluster->log_since($leader) =~
		  /WARNING:  quorum: the cluster is degraded: .*$away->{quorum_name}.*\n.*HINT:  Start the member.* "(.+)" shows all members/
		  ? $1
		  : undef;
	});
like(
	`$degraded`,
	qr/^ degraded: .*^ $away->{quorum_name}\S* .*unreachable/ms,
	'the log says that the cluster is degraded, and what to type');
room($_, $ROOM{plenty}) for $leader, $standby;
my $log = $cluster->log_size($away);
$cluster->start($away);
$cluster->wait_for_followers;
ok($cluster->wait_for_log($away, qr/cloned and is following/, $log), 'the member is cloned when it is back');
room($away, $ROOM{plenty});

# ---- a member restarts -----------------------------------------------------------------------

room($_, $ROOM{standbys}) for $leader, $standby;
$log = $cluster->log_size($away);
$away->stop('fast');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (3)');
$cluster->start($away);
$cluster->wait_for_followers;
unlike(
	$cluster->log_since($away, $log),
	qr/cloned and is following/,
	'a member that only restarts is not cloned, however little room there is');
room($_, $ROOM{plenty}) for $leader, $standby;

# ---- an inactive slot of a user ------------------------------------------------------------------

$leader->safe_psql('postgres', q{SELECT pg_create_physical_replication_slot('backup', true)});
write_wal();
room($leader, $ROOM{leader});
like(
	ask($leader, q{SELECT string_agg(what || ' ' || detail, '; ') FROM quorum.check() WHERE what LIKE '%"backup"%'}),
	qr/retains WAL.*disk will be full in/s,
	'the check names a slot that nobody uses, and how long it may');
isnt(slot($leader, 'backup'), 'lost', 'programs keep their WAL for longer than members');
room($leader, "$ROOM{plenty} $ROOM{programs}");
ok(!$cluster->seen_within(3, sub { slot($leader, 'backup') eq 'lost' }),
	'... and as long as there is room, if the WAL has a disk of its own, and only that of the data is nearly full');
room($leader, $ROOM{leader});
archive_with('false');
write_wal();
ok(comes(sub { alert('QuorumArchiveFillsDisk') }), 'an archive that fails will fill the disk: an alert fires');
$leader->safe_psql('postgres',
	q{SELECT pg_drop_replication_slot('backup'); SELECT pg_create_physical_replication_slot('backup', true)});
write_wal();
$log = $cluster->log_size($leader);
room($leader, $ROOM{programs});
ok( !$cluster->seen_within(
		4, sub { $leader->safe_psql('postgres', 'INSERT INTO t VALUES (6)'); slot($leader, 'backup') eq 'lost' }),
	'... also when the disk is nearly full, if the archive needs that WAL anyway');
my $checkpoints = () = $cluster->log_since($leader, $log) =~ /checkpoint starting/g;
cmp_ok($checkpoints, '<', 3, '... and the leader does not make one checkpoint after the other for WAL that stays');
archive_with('true');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (5); SELECT pg_switch_wal()');    # wakes the archiver

# A checkpoint during the archiving leaves a few segments, which count as free space.  Unlike a real disk, this one
# never fills further, so the leader would have no reason to act.
$cluster->wait_until('the archiver',
	sub { ask($leader, q{SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'}) eq '0' });
$leader->safe_psql('postgres', 'CHECKPOINT');
ok(comes(sub { slot($leader, 'backup') eq 'lost' }), '... otherwise it is not kept until the disk is full');
ok( $cluster->wait_for_log(
		$leader,
		qr/WARNING:  quorum: disk space is low: no longer retaining WAL for replication slot "backup"\n.*\n.*Drop the slot if it is unused/,
		$log),
	'... and the log says so');
is( ask($leader, q{SELECT count(*) FROM pg_replication_slots WHERE slot_name LIKE 'quorum%' AND wal_status <> 'lost'}),
	2,
	'... and members that stream keep theirs');
room($leader, $ROOM{plenty});
$leader->safe_psql('postgres', q{SELECT pg_drop_replication_slot('backup')});

# ---- temporary files --------------------------------------------------------------------------

# At the recent WAL rate, a standby considers less than 200 MB to be low.  That alone must not cancel a query.
my $with_files =
  q{SET work_mem = '64kB'; SELECT count(pg_sleep(CASE x WHEN 1 THEN 3 ELSE 0 END)) FROM generate_series(1, 700000) x};
room($standby, 195);
is(($standby->psql('postgres', $with_files))[2],
	'', 'a query may have temporary files while there is more room than quorum.min_free_space');
room($standby, 60);
like(
	($standby->psql('postgres', $with_files =~ s/THEN 3/THEN 60/r))[2],
	qr/canceling statement/,
	'... and is canceled when they take the last of it');
room($standby, $ROOM{plenty});

# ---- the disk of a standby is full ------------------------------------------------------------

room($standby, $ROOM{full});
$leader->safe_psql('postgres', 'INSERT INTO t SELECT generate_series(1, 100000)');
ok(comes(sub { ask($standby, 'SELECT reason FROM quorum.status') =~ /nearly full: WAL streaming is paused/ }),
	'a standby whose disk is full receives no WAL, and says so');
is(ask($leader, "SELECT reachable FROM quorum.members WHERE name = '$standby->{quorum_name}'"), 't',
	'... and is there');
like(
	ask($standby, q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'clients'}),
	qr/$standby->{quorum_name} could not serve clients fully as the leader: .*its disk is nearly full/,
	'... which clients would miss if it led');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (4)');
my ($code, $out, $error);

# Retry, because the leader rejects the switchover for another reason until it learns of the full disk.
comes(sub {
	($code, $out, $error) = $leader->psql('postgres', "SELECT quorum.switchover('$standby->{quorum_name}')");
	$code == 0 || $error =~ /nearly full/;
});
like($error, qr/disk of that member is nearly full/, '... and cannot lead');
room($standby, $ROOM{plenty});
ok(comes(sub { ask($standby, 'SELECT count(*) FROM t WHERE id = 4') > 0 }), 'with room it goes on');

# ---- the disk is full while the server is down ---------------------------------------------------

# Accumulate old WAL on the standby, and stop it with $room MB free.  Returns its number of segments before the stop.
sub stop_with_old_wal
{
	my ($room) = @_;
	$cluster->wait_for_followers;
	write_wal();
	$cluster->wait_for_replay($standby);
	$standby->safe_psql('postgres', 'CHECKPOINT');
	my $before = segments();
	room($standby, $room);
	$standby->stop('fast');
	return $before;
}
sub start_with_room { room($standby, $ROOM{plenty}); $cluster->start($standby); $cluster->wait_for_followers; return }

sub segments
{
	return grep { /^[0-9A-F]{24}$/ } slurp_dir($standby->data_dir . '/pg_wal');
}

sub status
{
	my $error = '';
	IPC::Run::run([ 'pg_quorum', 'status', '-D', $standby->data_dir ],
		'>', '/dev/null', '2>', \$error, init => sub { chdir $standby->data_dir });
	return $error;
}
my $label = $standby->data_dir . '/backup_label';
my $from_label =
  sub { room($standby, 0); append_to_file($label, ''); my $says = status(); unlink $label; return $says };

$standby->append_conf('postgresql.conf', 'wal_keep_size = 1GB');
$standby->reload;
$standby->safe_psql('postgres', q{SELECT pg_create_physical_replication_slot('reader', true)});
my $before = stop_with_old_wal($ROOM{plenty});
like(
	$from_label->(),
	qr/disk that holds .* is full, and the server is not running\n.*hint: Free some space on this disk/,
	'no command removes WAL from data that begin with a backup label');
my ($command) = status() =~ /"(\S*pg_archivecleanup [^"]+)"/;
ok(defined $command, 'when no server runs on a full disk, the command says what to type');
my ($ready) = sort { $a cmp $b } segments();
my $mark = $standby->data_dir . "/pg_wal/archive_status/$ready.ready";
append_to_file($mark, '');
like(
	status(),
	qr/Free some space on this disk.*Some WAL on this server has not been archived.*pg_archivecleanup/s,
	'... and that the archive would lack WAL, if some waits for the archiver');
unlink $mark;
is(system($command // 'false'), 0, 'it can be typed as it is');
cmp_ok(scalar segments(), '<', $before, '... and makes room');
start_with_room();
ok(comes(sub { slot($standby, 'reader') eq 'lost' }),
	'... after which the server keeps no more for a slot whose WAL is gone');
$standby->safe_psql('postgres', q{SELECT pg_drop_replication_slot('reader')});
$before = stop_with_old_wal($ROOM{full});
cmp_ok(scalar segments(), '<', $before, 'a server that stops with a full disk removes old WAL');
start_with_room();
$log = $cluster->log_size($standby);
$before = stop_with_old_wal($ROOM{plenty});
room($standby, $ROOM{full});
$cluster->start($standby);
ok( $cluster->wait_for_log(
		$standby, qr/the disk is full: removed \d+ WAL segments from before the last checkpoint/, $log),
	'a server that starts with a full disk removes old WAL');
cmp_ok(scalar segments(), '<', $before, '... which is gone');
room($standby, $ROOM{plenty});
$cluster->wait_for_followers;

# ---- walsenders reserved for members -------------------------------------------------------------

my @programs;
for my $i (1 .. 6)
{
	my $dir = PostgreSQL::Test::Utils::tempdir();
	push @programs,
	  IPC::Run::start([ 'pg_receivewal', '-D', $dir, '-d', $leader->connstr('postgres') ],
		'>', '/dev/null', '2>', '/dev/null');
}
ok(comes(sub { ask($leader, 'SELECT count(*) FROM pg_stat_replication') == 5 }),
	'programs take the places that are left');
is(ask($leader, q{SELECT count(*) FROM pg_stat_replication WHERE application_name LIKE 'quorum%'}),
	2, '... and not those of members');
$away->stop('fast');
ok(comes(sub { ask($leader, 'SELECT count(*) FROM pg_stat_replication') == 4 }),
	'a member that is away leaves a place');
($code, $out, $error) = QuorumCluster::try_psql($leader, 'IDENTIFY_SYSTEM', replication => 'database');
like($error, qr/reserved for members of the cluster/, '... which no program takes');
$log = $cluster->log_size($leader);
my $clone = IPC::Run::start(
	[
		'pg_receivewal', '-D',
		PostgreSQL::Test::Utils::tempdir(), '-d',
		$leader->connstr('postgres') . ' application_name=pg_quorum'
	],
	'>',
	'/dev/null',
	'2>',
	'/dev/null');
ok(comes(sub { ask($leader, 'SELECT count(*) FROM pg_stat_replication') == 5 }),
	'... but a clone for that member does');
# The leader must not force checkpoints for a standby with a full disk, which would not receive them.
$leader->safe_psql('postgres', 'ALTER SYSTEM SET max_wal_size = 1000');
$leader->reload;
room($standby, $ROOM{full});
$leader->safe_psql('postgres', q{SELECT pg_create_restore_point('x'); SELECT pg_switch_wal()}) for 1 .. 6;
ok(!$cluster->seen_within(5, sub { $cluster->log_since($leader, $log) =~ /its connection slot is reserved/ }),
	'... and keeps it');
unlike(
	$cluster->log_since($leader, $log),
	qr/checkpoint starting: (immediate|fast)/,
	'a leader makes no checkpoints for a standby that receives nothing');
room($standby, $ROOM{plenty});
$clone->kill_kill;
$cluster->start($away);
$cluster->wait_for_followers;
pass('a member that is back finds its place');
$_->kill_kill for @programs;

done_testing();
