# Test restores after the WAL archive has changed, through a new archive_command or a new repository behind the same
# command.  A restore must match the result of "pg_quorum restore --dry-run".  A restore on a member's host must not
# touch that member's tablespaces.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT file_of);
use QuorumProcesses;
use QuorumStrict admit => ['local replication all peer'];

my $base = PostgreSQL::Test::Utils::tempdir();
my ($first, $second, $backup) = map { "$base/$_" } qw(first second backup);
mkdir $_ or die "$_: $!" for $first, $second;

# Return an archive_command that fails if a timeline history file is already in the archive.
sub archive_to
{
	my ($directory, $how) = @_;
	return
	  "case %f in *.history) test ! -f $directory/%f;; esac && $how %p $directory/%f.tmp && mv $directory/%f.tmp $directory/%f";
}

my ($rc, $out, $err) =
  run_it('pg_quorum', 'init', '--initdb', '--allow=127.0.0.1/32', '--wal-segsize=1', place(1), @settings,
	"--token-file=$token", '--set=archive_mode=on', '--set=archive_command=' . archive_to($first, 'cp'));
is($rc, 0, 'a cluster that archives') or BAIL_OUT($out . $err);

sub serves
{
	return wait_until('it serves', sub { (ask(1, 'SELECT gate FROM quorum.status') // '') eq 'open' });
}

sub restart
{
	run_it('pg_ctl', '-D', directory(1), '-l', directory(1) . '/server.log', '-o', $_[0] // '', '-w', 'restart');
	return serves();
}
sub history { return sprintf '%08X.history', ask(1, 'SELECT timeline_id FROM pg_control_checkpoint()') }

sub archives_with
{
	my ($command) = @_;
	ask(1, "ALTER SYSTEM SET archive_command = '$command'");
	ask(1, 'SELECT pg_reload_conf()');
	return;
}

# Switch to a new WAL segment, and wait until the completed one is in the given archive.
sub archived
{
	my ($directory) = @_;
	my $wal = ask(1, 'SELECT pg_walfile_name(pg_switch_wal()) FROM pg_logical_emit_message(true, $$test$$, $$x$$)');
	return wait_until('the next segment in the archive', sub { -f "$directory/$wal" });
}

ask(1, 'CREATE TABLE t (id int)');

# At a shutdown, the archiver outlives the worker that reports its progress.  End that worker early.
my $postmaster = QuorumProcesses::postmaster_of(directory(1));
archived($first);
kill 'TERM', (QuorumProcesses::titled($postmaster, qr/pg_quorum archive/))[0];
wait_until('the worker has ended', sub { !(QuorumProcesses::titled($postmaster, qr/pg_quorum archive/))[0] });
archived($first) for 1 .. 3;
restart();
unlike(file_of(1, 'server.log'), qr/is missing on this server/, 'a clean restart finds no gap in a complete archive');
ask(1, 'CHECKPOINT');
archived($first);
my $history = history();
wait_until('its history', sub { -f "$first/$history" });

my $missed = q{SELECT count(*) FROM quorum.check() WHERE what = 'the cluster knows of no base backup'};
back_up();
wait_until('the first backup is seen', sub { (ask(1, $missed) // '') eq '0' });
archives_with(archive_to($second, 'cp'));
wait_until('the new archive gets the history of the timeline', sub { -f "$second/$history" });
pass('the new archive gets the history of the timeline');
archives_with(archive_to($second, 'cp -p'));
ask(1, 'SELECT pg_sleep(2)');
archived($second) for 1 .. 2;
pass('an archive that takes no file twice gets on after another change of the command');
wait_until('check asks for a backup', sub { (ask(1, $missed) // '') eq '1' });

# ---- restoring from a new repository -------------------------------------------------------------

my $id = 0;
sub insert { ask(1, 'INSERT INTO t VALUES (' . ++$id . ')'); return ask(1, 'SELECT clock_timestamp()') }

sub back_up
{
	system_or_bail('rm', '-rf', $backup);
	is( (run_it(
			'pg_basebackup', '-D', $backup, '-d', "host=$sockets port=$port{1}[0] dbname=postgres",
			'-X', 'none', '-c', 'fast'))[0],
		0,
		'a backup');
	return;
}

# Run a dry run and then the real restore.  Both must succeed, and the table must have $rows rows.
sub keeps_its_word
{
	my ($what, $rows, @target) = @_;
	system_or_bail('cp', '-a', $backup, directory(2));

	# The new repository must lack the history of the backup's timeline, but the server may have archived it again.
	my @from = ("--from=test %f != $history && cp $second/%f %p", @target);
	($rc, $out, $err) = run_it('pg_quorum', 'restore', '-D', directory(2), '--dry-run', @from);
	is($rc, 0, "$what: the dry run finds all") or diag($out, $err);
	($rc, $out, $err) =
	  run_it('pg_quorum', 'restore', place(2), @settings, @from, '--no-archive', "--token-file=$token");
	is($rc == 0 && ask(2, 'SELECT count(*) FROM t'), $rows, "$what: it is restored")
	  or diag($out, $err, grep { /FATAL|recovery/ } split /^/, log_of(2));
	kill_node(2);
	return system_or_bail('rm', '-r', directory(2));
}

# Replace the archive with an empty one without the server noticing, as creating a new pgBackRest repository would.
rename $second, "$second.old" or die "rename: $!";
mkdir $second or die "mkdir: $!";
back_up();
wait_until('a new backup is seen', sub { (ask(1, $missed) // '') eq '0' });
pass('check asks for a base backup when the archive has changed, until there is one');
my $moment = insert();
insert();
archived($second);
keeps_its_word('a new repository, to a time', 1, "--until=$moment");
keeps_its_word('a new repository, to the end of the timeline by its number',
	2, '--timeline=' . hex(substr $history, 0, 8));
restart();
insert();
archived($second);
wait_until('the next history', sub { my @histories = glob("$second/*.history"); @histories > 0 });
keeps_its_word('to the next timeline', 3);
keeps_its_word('to a time before it', 1, "--until=$moment");

# ---- the backup tool fails during the restore ----------------------------------------------------

for my $command ([ '--command=cp -a ' . $backup . ' ' . directory(2) . '; exit 3' ], [])
{
	($rc, $out, $err) =
	  run_it('pg_quorum', 'restore', place(2), "--from=cp $second/%f %p", '--no-archive', @{$command});
	is($rc, 1, @{$command} ? 'the command for the backup fails' : '... and what it has left is no backup')
	  or diag($out, $err);
}
like($err, qr/the --command of an earlier run did not finish restoring the backup/, '... as the message says');
system_or_bail('rm', '-r', directory(2), directory(2) . '.pg_quorum.unfinished');

# ---- a gap in the archive ------------------------------------------------------------------------

# Lower max_connections.  Only with hot_standby off can a server recover with a lower value than its WAL records.
ask(1, 'ALTER SYSTEM SET max_connections = 50');
restart('-c hot_standby=off');
restart();
is(ask(1, 'SHOW max_connections'), '50', 'a smaller setting since the backup');
my @before = glob("$second/*");
archived($second) for 1 .. 26;
my %before = map { $_ => 1 } @before;
my @lost = (sort grep { !$before{$_} && /[0-9A-F]{24}$/ } glob("$second/*"))[ 0 .. 17 ];
rename $_, "$_.lost" or die "$_: $!" for @lost;
my ($name) = $lost[0] =~ /(\w+)$/;
for my $when ('of more segments than 16', 'before the leader has changed')
{
	system_or_bail('cp', '-a', $backup, directory(2));
	($rc, $out, $err) = run_it('pg_quorum', 'restore', '-D', directory(2), "--from=cp $second/%f %p", '--dry-run');
	like("$rc $out", qr/^1 .*^missing +$name /ms, "the dry run finds a hole $when") or diag($out, $err);
	($rc, $out, $err) = run_it('pg_quorum', 'restore', place(2), "--from=cp $second/%f %p", '--no-archive');
	like(
		$err,
		qr/would lack all changes after the missing WAL/,
		'... and a restore does not end there without being asked') or diag($out, $err, log_of(2));
	like($out, qr/^missing +$name /m, '... and names it');
	ok(!-e directory(2) . '/postmaster.pid', '... its server has stopped');
	last if $when !~ /more/;
	system_or_bail('rm', '-r', directory(2));
	restart();
	archived($second);
}
rename "$_.lost", $_ or die "$_: $!" for @lost;
my $asked = "$base/asked";
($rc, $out, $err) = run_it('pg_quorum', 'restore', place(2), @settings, "--from=echo %f >>$asked; cp $second/%f %p",
	'--no-archive', "--token-file=$token");
is($rc == 0 && ask(2, 'SELECT count(*) FROM t'), $id, '... which goes on when the WAL is there')
  or diag($out, $err, log_of(2));
my %times;
$times{$_}++ for slurp_file($asked) =~ /^(\w{24})$/mg;
my @once = grep { $times{$_} == 1 } keys %times;
cmp_ok(scalar @once, '>=', @lost - 2, '... and reads the archive once') or diag(slurp_file($asked));
kill_node(2);
system_or_bail('rm', '-r', directory(2));

# ---- a tablespace of the member on this host ---------------------------------------------------------------

my $space = directory(2) . '_fast';    # has the data directory's path as a prefix, but is outside it
mkdir $space or die "mkdir: $!";
ask(1, "CREATE TABLESPACE space LOCATION '$space'");
ask(1, 'CREATE TABLE placed TABLESPACE space AS SELECT 1 AS id');
$moment = insert();
ask(1, 'UPDATE placed SET id = 2');
ask(1, 'DROP TABLE t');
archived($second);
ask(1, 'CHECKPOINT');

# Create and drop a tablespace, and remove its directory.  Replaying this in a restore must re-create the directory.
my $above = "$base/above";
mkdir $_ or die "$_: $!" for $above, "$above/gone";
ask(1, $_) for "CREATE TABLESPACE gone LOCATION '$above/gone'", 'DROP TABLESPACE gone';
archived($second);
rmdir "$above/gone" or die "rmdir: $!";

sub files
{
	return join '', map { "$_ " . slurp_file($_) } sort grep { -f } glob("$space/*/*/*");
}
my $files = files();

system_or_bail('cp', '-a', $backup, directory(2));
my @undo = (
	'pg_quorum', 'undo', '--list',
	'--restored=' . directory(2),
	"--from=cp $second/%f %p",
	'-h', $sockets, '-p', $port{1}[0]);
($rc, $out, $err) = run_it(@undo);
like($out, qr/ drop .* postgres\.public\.t$/m, 'an undo with a backup from before the tablespace')
  or diag($out, $err, log_of(2));
ok(files() eq $files, '... leaves the files of the member alone');
system_or_bail('rm', '-r', directory(2));

system_or_bail('cp', '-a', $backup, directory(2));
my @dry_run = ('pg_quorum', 'restore', '-D', directory(2), "--from=cp $second/%f %p", '--dry-run');
chmod 0500, $above;
($rc, $out, $err) = run_it(@dry_run);
like("$rc $err", qr{^1 .*cannot use directory "\Q$above\E/gone"}s, 'a dry run finds a tablespace that cannot be made')
  or diag($out, $err);
chmod 0700, $above;
($rc, $out, $err) = run_it(@dry_run);
like(
	"$rc $out",
	qr{^0 .*^tablespace directory \Q$space\E \(created after the backup\) is in use on this host}ms,
	'... and names those that the backup has not') or diag($out, $err);

# Give the backup a listen address that this host lacks, as if it came from another host.
append_to_file(directory(2) . '/postgresql.auto.conf', "listen_addresses = '192.0.2.1'\n");
($rc, $out, $err) = run_it(
	'pg_quorum', 'restore',
	place(2), @settings,
	"--from=cp $second/%f %p", "--until=$moment",
	'--no-archive', "--http=127.0.0.1:$port{3}[0]",
	"--token-file=$token");
like(
	$out,
	qr/^listen_addresses was "192\.0\.2\.1", .* it is now "127\.0\.0\.1"$/m,
	'a restore on another host says where its server listens') or diag($out, $err);
is(ask(2, 'SHOW listen_addresses'), '127.0.0.1', '... and it does');
is(ask(2, 'SHOW quorum.http_address'), "127.0.0.1:$port{3}[0]", '... and answers monitoring where it was told');
is(ask(2, 'SELECT id FROM placed'), '1', 'a restore beside the member has the tablespace')
  or diag($out, $err, log_of(2));
like(
	log_of(2),
	qr/WARNING:  quorum: this restored copy stores tablespace \d+ in "\S+"\n.*"\Q$space\E" belongs to the server that was backed up/,
	'... in a directory of its own, as its log says');
ok(files() eq $files, '... and leaves those files alone, too');
kill_node(2);
system_or_bail('rm', '-r', directory(2));

system_or_bail('cp', '-a', $backup, directory(2));
symlink $space, directory(2) . '/pg_tblspc/99999' or die "symlink: $!";
for my $command (\@undo, [ 'pg_quorum', 'restore', place(2), "--from=cp $second/%f %p", '--no-archive' ])
{
	($rc, $out, $err) = run_it(@{$command});
	like(
		$err,
		qr/tablespace "\Q$space\E" of this backup is in use by the server in/,
		"$command->[1] refuses a backup that leads into them");
}

done_testing();
