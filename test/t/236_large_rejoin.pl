# Test the ways to rejoin without copying everything from the leader: a rewind skips the shared WAL, and
# quorum.clone_command restores a pgBackRest backup.  Also test "pg_quorum check --data".

use QuorumTest;
use QuorumByCommand qw(:DEFAULT must wait_for_answer);
use QuorumPreload;

plan skip_all => 'pgbackrest is not installed: BACKUP_TOOLS=1 test/install-deps.sh does it'
  if system('command -v pgbackrest >/dev/null') != 0;

my $base = PostgreSQL::Test::Utils::tempdir();
my $backrest = "pgbackrest --config=$base/pgbackrest.conf --stanza=main";
my $delta = qq{$backrest --pg1-path="%d" --delta --log-level-console=detail restore};

append_to_file("$base/pgbackrest.conf", <<"END");
[global]
repo1-path=$base/repo
repo1-retention-full=9
compress-type=lz4
start-fast=y
lock-path=$base/lock
log-level-file=off
log-level-console=error
END

sub backrest
{
	my ($node, $command) = @_;
	return must('sh', '-c',
		"$backrest --pg1-path=" . directory($node) . " --pg1-port=$port{$node}[0] --pg1-socket-path=$sockets $command");
}

sub start { return must('pg_ctl', '-D', directory($_[0]), '-l', directory($_[0]) . '/server.log', '-W', 'start') }

# Wait until the member has confirmed its rewind or clone, and has a new row of the leader.
my $marker = 0;

sub wait_for_rejoin
{
	my ($node, $offset) = @_;
	wait_until("n$node to rejoin",
		sub { log_of($node, $offset) =~ /quorum: this member was (cloned|rewound) and is following/ });
	$marker--;
	ask(leader(), "INSERT INTO t VALUES ($marker)");
	wait_until("n$node to stream", sub { ask($node, "SELECT count(*) FROM t WHERE id = $marker") });
	return log_of($node, $offset);
}

# Set quorum.clone_command on n1, force a clone with pg_resetwal, and start n1.  Returns its log offset.
sub begin_clone
{
	my ($command) = @_;
	$command =~ s/'/''/g;
	ask(1, "ALTER SYSTEM SET quorum.clone_command = '$command'") // die 'cannot set the command';
	kill_node(1);
	must('pg_resetwal', '-f', directory(1));
	my $offset = length log_of(1);
	start(1);
	return $offset;
}

sub clone_with { return wait_for_rejoin(1, begin_clone(@_)) }
sub rows { return ask($_[0], 'SELECT count(*), sum(id) FROM t') }

push @settings, '--set=wal_keep_size=1GB';
must('pg_quorum', 'init', '--initdb', '--wal-segsize=1', place(1), @settings, '--allow=127.0.0.1/32',
	"--token-file=$token",
	'--set=archive_mode=on', qq{--set=archive_command=$backrest --pg1-path="\$PWD" archive-push %p});
backrest(1, 'stanza-create');
must('pg_quorum', 'join', place($_), @settings, "\@$token") for 2, 3;
ask(1, 'CREATE TABLE t AS SELECT generate_series(1, 10000) AS id; CREATE TABLE unchanged AS TABLE t');
ask(1, 'VACUUM FREEZE unchanged');
my $file = ask(1, q{SELECT pg_relation_filepath('unchanged')});

# ---- a rewind keeps the common WAL and does not copy it ----

ask(1, q{SELECT pg_logical_emit_message(true, 'x', repeat('x', 4000000))});
my $common = ask(1, 'SELECT pg_walfile_name(pg_current_wal_lsn() - 2000000)');
backrest(1, 'backup');
ask(1, 'CHECKPOINT');
ask(1, 'INSERT INTO t VALUES (0)');
wait_for_answer('standbys', 1, q{SELECT count(*) = 2 FROM quorum.replication WHERE direction = 'to' AND counted}, 't');
QuorumProcesses::suspend(split /\n/, ask(1, 'SELECT pid FROM pg_stat_replication'));
ask(1, q{SELECT pg_logical_emit_message(false, 'x', 'diverged'), pg_switch_wal()});
kill_node(1);
my $leader = leader(1);
my $common_path = directory(1) . "/pg_wal/$common";
utime(1000, 1000, $common_path) or die "$common_path: $!";
my $offset = length log_of(1);
start(1);
like(wait_for_rejoin(1, $offset), qr/pg_rewind: need to copy/, 'the former leader is rewound');
ok(-e directory($leader) . "/pg_wal/$common", 'the leader has a segment from before the fork point');
is((stat $common_path)[9], 1000, 'the rewind neither copies nor removes that segment');
is_deeply([ glob(directory(1) . '/pg_wal/xlogtemp.DS*') ], [], 'no link is left in pg_wal');

# ---- a delta restore of a backup from an older timeline, interrupted once ----

# Simulate a half-finished restore: the command's first run deletes a table file and pg_control, and then hangs.
my $config = slurp_file(directory(1) . '/postgresql.conf');
my $table = ask(1, q{SELECT pg_relation_filepath('t')});
$offset = begin_clone(
	"$delta && if mkdir $base/once; then rm %d/$table %d/global/pg_control; touch %d/PG_VERSION $base/hangs; sleep 300; fi"
);
wait_until('the first restore', sub { -e "$base/hangs" });
like(log_of(1, $offset), qr/\Q$file\E - exists and matches backup/, 'a delta restore reuses the old data');
kill_node(1);
$offset = length log_of(1);
start(1);
my $log = wait_for_rejoin(1, $offset);
like($log, qr{restore file \S+/\Q$table\E \(}, 'after an interruption, the missing file is restored');
unlike($log, qr/pg_basebackup/, 'the leader is not copied');
is(rows(1), rows($leader), 'the member has all rows');
is(ask(1, 'SHOW quorum.node_name'), 'n1', 'the member keeps its name');
is(slurp_file(directory(1) . '/postgresql.conf'), $config, 'the member keeps its configuration');
ok(!-e directory(1) . '/recovery.signal' && !-e directory(1) . '/pg_quorum/pgsql_tmp.rewind',
	'nothing else is left of the restore');

# ---- a backup of the current timeline, into a linked pg_wal ----

backrest($leader, '--type=incr backup');
must('pg_ctl', '-D', directory(1), 'stop');
rename(directory(1) . '/pg_wal', "$base/wal") or die "pg_wal: $!";
symlink("$base/wal", directory(1) . '/pg_wal') or die "pg_wal: $!";
start(1);
wait_until('n1', sub { ask(1, 'SELECT 1') });

# pgBackRest blocks on a FIFO in its repository, and a shutdown interrupts it there.
my $stored = (glob "$base/repo/backup/main/*I/pg_data/global/pg_control*")[0];
rename($stored, "$base/stored") or die "$stored: $!";
must('mkfifo', $stored);
$offset = begin_clone($delta);
wait_until('a running restore', sub { log_of(1, $offset) =~ /exists and matches backup/ });
must('pg_ctl', '-D', directory(1), 'stop');
ok(-e directory(1) . '/pg_quorum/pgsql_tmp.rewind/restored/backup.manifest', 'a shutdown interrupts pgBackRest');
rename("$base/stored", $stored) or die "$stored: $!";
start(1);
unlike(wait_for_rejoin(1, $offset), qr/pg_basebackup/, 'the next start completes the restore');
is(readlink(directory(1) . '/pg_wal'), "$base/wal", 'pg_wal stays a link');

# ---- no disk space for a second copy ----

{
	local $ENV{LD_PRELOAD} = QuorumPreload::library('full_disk',
		QuorumPreload::full_disk_code(q{access("pg_quorum/pgsql_tmp.rewind/damaged", F_OK) == 0}));
	my $inode = (stat directory(1) . "/$file")[1];
	unlike(clone_with($delta), qr/pg_basebackup/, 'the command also works without space for a copy');
	is((stat directory(1) . "/$file")[1], $inode, 'it then works on the old files themselves');
}

# ---- failures ----

for (
	[ 'a command that fails', 'echo no repository; false', 'the command failed: no repository' ],
	[ 'a command that restores nothing', 'true %d', 'no valid pg_control' ],
	[ 'another cluster', 'initdb -N -D %p >/dev/null', 'belongs to another cluster' ],
	[
		'a damaged page',
		"$delta >/dev/null && printf damage | dd of=%d/$file bs=1 seek=12000 conv=notrunc",
		"block 1 of \"$file\" in the backup is damaged"
	],
	[
		'an abandoned timeline',
		"$delta >/dev/null && sed -i 's/file 0000000./file 00000001/' %d/backup_label",
		'not on the timeline history'
	],
	[
		'damaged WAL',
		"$delta >/dev/null && cd %d && head -c 1M /dev/zero >pg_wal/\$(sed -n '1s/.*file \\(.*\\))/\\1/p' backup_label)",
		'the WAL of the backup is damaged'
	])
{
	my ($what, $command, $reason) = @$_;
	like(
		clone_with($command),
		qr/WARNING: +quorum: could not clone with quorum.clone_command, falling back to pg_basebackup\n[^\n]*\Q$reason\E/,
		"$what: warning, then pg_basebackup");
}
is(rows(1), rows($leader), 'the member has all rows after the fallback');

# ---- the members no longer have the WAL since the backup ----

ask($leader, 'INSERT INTO t VALUES (0); SELECT pg_switch_wal()');
my $gap = ask($leader, 'INSERT INTO t VALUES (0) RETURNING pg_walfile_name(pg_current_wal_insert_lsn())');
ask($leader, 'SELECT pg_switch_wal()');
wait_until("$gap in the archive", sub { () = glob("$base/repo/archive/main/*/*/$gap-*") });
ask($leader, 'INSERT INTO t VALUES (0); CHECKPOINT');
for my $node (2, 3)
{
	wait_until("n$node to replay", sub { rows($node) eq rows($leader) });
	ask($node, 'CHECKPOINT');
	unlink grep { m{/([0-9A-F]{24})$} && $1 le $gap } glob(directory($node) . '/pg_wal/*');
}
my $get = qq{$backrest --pg1-path="\$PWD" archive-get %f "%p"};
ask(1, "ALTER SYSTEM SET quorum.restore_command = '$get'");
unlike(clone_with($delta), qr/pg_basebackup/, 'the WAL comes from the archive');
is(rows(1), rows($leader), 'the member has all rows after replaying the archive');
ask(1, "ALTER SYSTEM SET quorum.restore_command = 'test %f != $gap && $get'");
like(
	clone_with($delta),
	qr/could not catch up from the backup/,
	'a gap in the archive leads to pg_basebackup, not to an endless loop');

# ---- check --data ----

sub check_data { return run_it('pg_quorum', 'check', '-D', directory($leader), '--data', @_) }

my ($rc, $out, $err) = check_data('--max-rate=1024M');
is(scalar(() = $out =~ /^ok +n\d has no checksum failure in \d\d MB/mg), 3, 'check --data verifies every member')
  or diag($out, $err);
like($err, qr/verifying n1: \d+ of \d\d MB \(\d+%\)/, 'it shows its progress');
is((check_data('--max-rate=1k'))[0], 4, 'an invalid rate is rejected');

my $slow = IPC::Run::start([ 'pg_quorum', 'check', '-D', directory($leader), '--data', '--max-rate=32k' ],
	'>', \$out, '2>', \$err);
wait_until(
	'a backup',
	sub {
		ask($leader,
			q{SELECT 1 FROM pg_stat_activity WHERE wait_event = 'BaseBackupThrottle' AND query ~ 'MAX_RATE 32\)'});
	});
$slow->signal('INT');
$slow->finish;
is($? >> 8, 130, 'the server reads at the given rate, and the check can be interrupted');

my ($other) = grep { $_ != $leader } 2, 3;
must('pg_ctl', '-D', directory($other), 'stop');
must('pg_checksums', '--disable', '--no-sync', directory($other));
start($other);
wait_until("n$other", sub { ask($other, 'SELECT 1') });
must(\'damage', 'dd', 'of=' . directory(1) . "/$file", 'bs=1', 'seek=12000', 'conv=notrunc');
($rc, $out) = check_data('--max-rate=1024M');
$out =~ s/\s+/ /g;
like(
	$out,
	qr/FAIL n1 has pages with wrong checksums.*\Q$file\E", block 1/,
	'a damaged page is reported with its member, file and block');
like($out, qr/WARN data checksums are off on n$other/, 'a member without checksums is reported');
is($rc, 1, 'the exit code is 1');
ok( wait_until(
		'the damage', sub { (run_it('pg_quorum', 'status', '-D', directory($leader)))[1] =~ /n1\b[^\n]*damaged/ }),
	'status then shows the member as damaged');

done_testing();
