# Test "init" and "join" with options for initdb and pg_basebackup, with files left by a restore or a former
# member, and with a backup that another tool has already restored.

use QuorumTest;
no QuorumStrict;    # the subject includes the server that "init --initdb" creates
use QuorumByCommand;

my $base = PostgreSQL::Test::Utils::tempdir();
my ($wal, $space) = ("$base/wal", "$base/space");

sub works
{
	my ($what, @arguments) = @_;
	my ($rc, $out, $err) = run_it('pg_quorum', @arguments);
	is($rc, 0, $what) or BAIL_OUT($out . $err . log_of(1));
	return $out;
}

sub refused
{
	my ($what, $message, @arguments) = @_;
	my ($rc, $out, $err) = run_it('pg_quorum', @arguments);
	isnt($rc, 0, "$what is refused");
	like($err, $message, "$what is refused for its own reason");
}

# Run statements on n1 as its superuser "dba", whose name differs from that of the operating system user.
sub as_dba
{
	my (@statements) = @_;
	my ($rc, $out, $err) = run_it('psql', '-XAtqw', '-h', $sockets, '-p', $port{1}[0], '-U', 'dba', '-d', 'postgres',
		map { ('-c', $_) } @statements);
	chomp $out;
	return $rc == 0 ? $out : diag($err);
}

# ---- init passes options to initdb ----------------------------------------------------------

refused(
	'an option of initdb without --initdb',
	qr/--locale=C applies only to a new server/,
	'init', place(1), '--locale=C');
works(
	'init', 'init', '--initdb', '-U',
	'dba', place(1), @settings, '--locale=C',
	'--encoding=UTF8', '--wal-segsize=1', "--waldir=$wal.1", "--log=$base/log/",
	"--token-file=$token");
is( as_dba(
		q(SELECT datcollate, pg_encoding_to_char(encoding), current_setting('wal_segment_size'), current_user FROM pg_database WHERE datname = 'postgres')
	),
	'C|UTF8|1MB|dba',
	'... made it so');
is(readlink(directory(1) . '/pg_wal'), "$wal.1", '... with the WAL where it was told');
is(as_dba("SELECT pg_current_logfile() ~ '^$base/log/postgresql-...\.log\$'"), 't', '... and a log for each day');
mkdir "$space.1";
as_dba(
	"CREATE TABLESPACE fast LOCATION '$space.1'",
	'CREATE TABLE t (n int) TABLESPACE fast',
	'INSERT INTO t VALUES (1)');

# ---- join, with the leader's tablespace on the same host ------------------------------------

my @join = ('join', place(2), @settings, "\@$token");
like(
	(run_it('pg_quorum', @join, map { "--tablespace-mapping=/old$_=/new$_" } 1 .. 33))[2],
	qr/too many command-line options/,
	'join rejects the 33rd --tablespace-mapping');
like(
	(run_it('pg_quorum', @join, map { "--allow=127.0.$_.0/24" } 1 .. 17))[2],
	qr/--allow may be given at most 16 times/,
	'join rejects the 17th --allow');
refused('a tablespace that another server uses', qr/"fast".* is in use by the server in "\S+n1"/, @join, '--overwrite');
like(
	(run_it('pg_quorum', @join, "--tablespace-mapping=$space.1=" . directory(2) . '/fast', '--waldir=/proc/wal'))[2],
	qr/"fast" would be inside the data directory.*--tablespace-mapping=\Q$space.1\E=/s,
	'join warns of a tablespace inside the data directory');
mkdir "$space.2";
append_to_file("$space.2/old", 'of a former life');
push @join, "--tablespace-mapping=$space.1=$space.2", "--waldir=$wal.2", '--max-rate=500M', '--compress=gzip';
refused('a tablespace that is not empty', qr/"fast", is not empty/, @join);
ok(!-e directory(2), '... before anything is copied');
SKIP:
{
	my @mounted = (
		qw(unshare --user --map-current-user --keep-caps --mount sh -c),
		'mount -t tmpfs none "$0" && touch "$0/old" && exec "$@"',
		"$space.2");
	skip 'no file system can be mounted here', 3 if (run_it(@mounted, 'true'))[0] != 0;
	my ($rc, $out, $err) = run_it(@mounted, 'pg_quorum', @join, '--overwrite');
	isnt($rc, 0, 'a disk of its own that is not empty is refused');
	like($err, qr/\Q$space.2\E".*is a mount point/, '... as a mount point');

	my ($move) = $err =~ /try again: (.*)/;
	run_it(@mounted, 'sh', '-c', qq{touch "\$0/.hidden" && $move && ls -A "\$0" >"\$0.left"}, "$space.2");
	is_deeply(
		[ slurp_file("$space.2.left"), sort(slurp_dir("$space.2.before-join")) ],
		[ '', qw(. .. .hidden old) ],
		'... with a command that moves all of its contents');
	system('rm', '-rf', "$space.2.before-join");
}
works('join', @join, '--overwrite');
is(slurp_file("$space.2.before-join/old"), 'of a former life', '... keeps what was in the tablespace');
is(readlink(directory(2) . '/pg_wal'), "$wal.2", '... has its WAL where it was told');

# ---- a data directory whose parent is not writable ------------------------------------------------

{
	my ($parent, $home) = ("$base/srv", "$base/home");
	mkdir $_ for $parent, "$parent/pg", $home;
	append_to_file("$parent/pg/old", 'old data');
	chmod 0555, $parent;
	# The invalid compression method ends the join after the directories are prepared.
	my @into = (
		'join', place(3), '-D', "$parent/pg", '--overwrite', "--tablespace-mapping=$space.1=$space.9",
		'--compress=nothing', "\@$token");
	local $ENV{HOME} = $parent;
	refused('a directory that cannot be moved anywhere', qr/parent is not writable\n.*hint: Run this as root/, @into);
	$ENV{HOME} = $home;
	SKIP:
	{
		my @bound = (
			qw(unshare --user --map-current-user --keep-caps --mount sh -c),
			'mount --bind "$0" "$0" && exec setpriv --inh-caps=-all --ambient-caps=-all "$@"');
		skip 'no directory can be mounted here', 2 if (run_it(@bound, $home, 'true'))[0] != 0;
		like(
			(run_it(@bound, $home, 'pg_quorum', @into))[2],
			qr/hint: Run this as root/,
			'nothing is moved to a home directory on a bind mount');
		like(
			(run_it(@bound, "$parent/pg", 'pg_quorum', @into))[2],
			qr/is a mount point/,
			'a bind mount is a mount point');
	}
	run_it('pg_quorum', @into);
	is_deeply([ map { slurp_file($_) } glob("$home/*srv_pg.before-join/old") ],
		['old data'], '--overwrite keeps the old data in the home directory');
	chmod 0755, $parent;
}

# ---- a removed member joins again -----------------------------------------------------------

works('remove', 'remove', 'n2', '-D', directory(1), '--yes');
run_it('pg_ctl', '-D', directory(2), '-m', 'immediate', '-w', 'stop');
system('rm', '-rf', "$space.2.before-join");
splice @join, -3, 1;    # omit --waldir, which join must infer from the old data directory
works('a former member joins anew', @join, '--overwrite');
is(readlink(directory(2) . '/pg_wal'), "$wal.2", '... with its WAL where it was');
is(readlink(directory(2) . '.before-join/pg_wal'), "$wal.2.before-join", '... and the old WAL is that of the old data');
ok(scalar(grep { /^0/ } slurp_dir("$wal.2.before-join")), '... and is whole');

# ---- a backup that a tool has restored -------------------------------------------------------------

my @restored = ('join', place(3), @settings, '--restored', "\@$token");
refused('no backup', qr/there is no backup in/, @restored);

# Write more WAL segments than a member prefetches from the archive.  The backup's first segment is then moved
# from the leader's pg_wal to the archive.
as_dba(q{SELECT count(pg_logical_emit_message(true, 'a', repeat('past', 250000))) FROM generate_series(1, 70)});
$ENV{PGPASSFILE} = directory(1) . '/pgsql_tmp.quorum/pgpass';
my ($rc, $out, $err) =
  run_it('pg_basebackup', '-D', directory(3), '-X', 'none', '-c', 'fast', '-h', '127.0.0.1', '-p', $port{1}[0], '-U',
	'quorum_replicator', '-T', "$space.1=$space.3", "--waldir=$wal.3");
delete $ENV{PGPASSFILE};
is($rc, 0, 'a backup') or diag($err);
mkdir "$base/archive";
my ($first) = slurp_file(directory(3) . '/backup_label') =~ /START WAL LOCATION.*file ([0-9A-F]{24})/;
as_dba('SELECT pg_switch_wal()', q{SELECT pg_logical_emit_message(true, 'a', '')});    # wait for n2 to flush the segment
rename "$wal.1/$first", "$base/archive/$first" or die "$first: $!\n";
append_to_file(directory(3) . '/postgresql.auto.conf',
	"recovery_target_time = '2026-01-27 13:30:00+01'\nrestore_command = 'false'\nquorum.replay_delay = '6h'\n");
append_to_file(directory(3) . '/recovery.signal', '');
append_to_file(directory(3) . '/base/of_the_backup', '');
my $told =
  works('a restored backup joins', @restored, "--set=quorum.restore_command=cp $base/archive/%f %p", '--wait=60');
like(
	join('', map { slurp_file($_) } glob("$base/log/*.log")),
	qr/restored WAL up to \S+ from the archive/,
	'... with WAL from the archive');
unlike($told, qr/copying/, '... without a copy of the leader');
like($told, qr/"n3" is now a voter/, '... with a vote, also where the backup is one of a late member');
unlike(slurp_file(directory(3) . '/postgresql.auto.conf'),
	qr/replay_delay/, '... and without the replay delay of that member');
ok(-e directory(3) . '/base/of_the_backup', '... and is the data of the member');
wait_until('all are there', sub { (run_it('pg_quorum', 'status', '-D', directory(3)))[0] == 0 });

done_testing();
