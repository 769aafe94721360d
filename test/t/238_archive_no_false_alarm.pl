# Test that no member reports a sound archive during 30 leader changes under load, with each common way to archive.
# ARCHIVES="copy barman" selects some of them.  One whose tool is not installed is skipped.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command_or_bail command_output pg_ctl file_of);
use QuorumStrict admit => ['local replication all peer'];

my $CHANGES = 30;
my $CHANGES_PER_BACKUP = 8;
my $base = PostgreSQL::Test::Utils::tempdir();
my $user = getpwuid $<;
my ($minio, $load);

sub is_installed { my ($program) = @_; return system("command -v $program >/dev/null") == 0 }

sub run_or_die
{
	my (@command) = @_;
	my ($rc, $out, $err) = run_it(@command);
	return $rc == 0 ? $out : die "@command: $out$err\n";
}

# Each of these functions prepares an archive in a directory.  It returns archive_command, quorum.restore_command,
# and a function that takes a backup of the given leader and expires the older ones.

sub plain_copy
{
	my ($directory) = @_;
	my $file = "$directory/%f";
	return (
		"test ! -f $file && cp %p $file.\$\$ && mv $file.\$\$ $file || cmp -s %p $file",
		"cp $file %p",
		sub {
			my ($leader) = @_;
			my $standby = $leader % 3 + 1;
			ask($leader, 'CHECKPOINT');
			run_or_die('rm', '-rf', "$base/backup");
			run_or_die(qw(pg_basebackup -c fast -X none -N -D),
				"$base/backup", '-h', $sockets, '-p', $port{$standby}[0]);
			run_or_die('pg_archivecleanup', $directory, slurp_file("$base/backup/backup_label") =~ /\(file (\w+)\)/);
		});
}

sub pgbackrest
{
	my ($directory, @options) = @_;
	append_to_file(
		"$directory/conf",
		join "\n",
		'[global]',
		"repo1-path=$directory/repo",
		"log-path=$directory",
		qw(repo1-retention-full=1 start-fast=y log-level-file=off log-level-console=warn compress-type=lz4 repo1-bundle=y),
		@options,
		'');

	# The members share one host here, so each needs its own locks and spool directory.
	my $command = sub {
		my ($data) = @_;
		return "pgbackrest --config=$directory/conf --stanza=main --pg1-path=$data --lock-path=$data.lock";
	};
	my $on = sub {
		my ($number, $action) = @_;
		return run_or_die('sh', '-c',
			$command->(directory($number)) . " --pg1-port=$port{$number}[0] --pg1-socket-path=$sockets $action");
	};
	my $in_server = 'PGBACKREST_SPOOL_PATH="$PWD.spool" ' . $command->('"$PWD"');
	$on->(leader(), 'stanza-create');
	return ("$in_server archive-push %p", "$in_server archive-get %f %p", sub { $on->($_[0], '--type=full backup') });
}

sub pgbackrest_on_minio
{
	my ($directory) = @_;
	my $port = PostgreSQL::Test::Cluster::get_free_port();

	run_or_die('mkdir', '-p', "$directory/data/bucket", "$directory/certs");
	run_or_die(
		qw(openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout), "$directory/certs/private.key",
		'-out', "$directory/certs/public.crt");
	local @ENV{qw(MINIO_ROOT_USER MINIO_ROOT_PASSWORD MINIO_BROWSER MINIO_UPDATE HOME)} =
	  ('tester', 'test-password', 'off', 'off', $directory);
	$minio = IPC::Run::start(
		[ qw(minio server --quiet --certs-dir), "$directory/certs", "--address=127.0.0.1:$port", "$directory/data" ],
		'>&', "$directory/minio.log");
	wait_until('MinIO is ready',
		sub { (run_it(qw(curl -fks --noproxy *), "https://127.0.0.1:$port/minio/health/cluster"))[0] == 0 });
	return pgbackrest(
		$directory,
		qw(repo1-type=s3 repo1-s3-bucket=bucket repo1-s3-endpoint=127.0.0.1 repo1-s3-region=us-east-1),
		qw(repo1-s3-uri-style=path repo1-s3-key=tester repo1-s3-key-secret=test-password repo1-storage-verify-tls=n),
		"repo1-storage-port=$port");
}

sub barman
{
	my ($directory) = @_;
	my $hosts = 'host=' . join(',', ($sockets) x 3) . ' port=' . join(',', map { $port{$_}[0] } 1 .. 3);
	my $conninfo = "$hosts user=$user dbname=postgres target_session_attrs=read-write";
	my $barman = "barman -c $directory/conf";
	my $incoming = "$directory/main/incoming";

	append_to_file("$directory/conf", <<"END");
[barman]
barman_user = $user
barman_home = $directory
log_file = $directory/log
configuration_files_directory = $directory

[main]
description = three members
conninfo = $conninfo
streaming_conninfo = $conninfo
backup_method = postgres
immediate_checkpoint = on
archiver = on
retention_policy = REDUNDANCY 1
path_prefix = @{[ run_or_die('pg_config', '--bindir') ]}
END
	run_or_die('mkdir', '-p', $incoming);
	return (
		"cp %p $directory/%f.\$\$ && mv $directory/%f.\$\$ $incoming/%f",
		"$barman get-wal main %f >%p",
		sub {
			run_it('sh', '-c', "$barman switch-wal --force --archive main");
			run_or_die('sh', '-c', "$barman backup --wait main && $barman cron >/dev/null 2>&1");
		});
}

my @archives = (
	[ copy => ['cp'], \&plain_copy ],
	[ pgbackrest => ['pgbackrest'], \&pgbackrest ],
	[ asynchronous => ['pgbackrest'], sub { pgbackrest($_[0], 'archive-async=y') } ],
	[ minio => [qw(pgbackrest minio curl openssl)], \&pgbackrest_on_minio ],
	[ barman => ['barman'], \&barman ]);

sub wait_for_standbys
{
	my $counted = q{SELECT count(*) FROM quorum.replication WHERE direction = 'to' AND counted};
	return wait_until('two standbys', sub { (ask(leader(), $counted) // 0) == 2 });
}

# Replace the leader: every third time by killing it.
sub change_leader
{
	my ($change) = @_;
	my $old = leader();

	if ($change % 3 == 0)
	{
		kill_node($old);
		leader($old);
		pg_ctl($old, 'start');
	}
	else
	{
		wait_until('a switchover',
			sub { leader() != $old || command_output('switchover', '-D', directory($old)) && 0 });
	}
	return wait_for_standbys();
}

# Have the leader archive 60 segments at a steady rate, and return how often that has failed.
sub failures_under_steady_load
{
	my $leader = leader();
	my $failed = 'SELECT failed_count FROM pg_stat_archiver';
	my $before = ask($leader, $failed);
	my $segment;

	$segment = ask($leader, 'INSERT INTO t SELECT 0 FROM pg_sleep(0.1); SELECT pg_walfile_name(pg_switch_wal() - 1)')
	  for 1 .. 60;
	wait_until('all is archived',
		sub { ask($leader, "SELECT last_archived_wal >= '$segment' FROM pg_stat_archiver") eq 't' });
	return ask($leader, $failed) - $before;
}

sub findings
{
	my ($number) = @_;
	return ask($number, q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'archive'}) // '';
}

command_or_bail(
	'init', '--initdb', '--wal-segsize=1', place(1),
	@settings, '--allow=127.0.0.1/32', "--token-file=$token", '--set=archive_mode=on',
	'--set=archive_command=true');
command_or_bail('join', place($_), @settings, "\@$token") for 2, 3;
ask(1, 'CREATE TABLE t (id int)');

# One segment in about three seconds.
my $write = q{INSERT INTO t SELECT 0 FROM pg_logical_emit_message(true, 'load', repeat('x', 100000))};
my $any = 'host=' . join(',', ($sockets) x 3) . ' port=' . join(',', map { $port{$_}[0] } 1 .. 3);
$load = IPC::Run::start(
	[
		'sh', '-c',
		'while sleep 0.3; do psql -Xqw -d "$0" -c "$1"; done',
		"$any dbname=postgres target_session_attrs=read-write", $write
	],
	'>&',
	"$base/load.log");

for my $archive (grep { !$ENV{ARCHIVES} || $ENV{ARCHIVES} =~ /\b$_->[0]\b/ } @archives)
{
	my ($name, $programs, $prepare) = @{$archive};
	SKIP:
	{
		skip "$name: not all of @{$programs} are installed", 4 if grep { !is_installed($_) } @{$programs};
		mkdir "$base/$name" or die "mkdir: $!";
		my ($push, $get, $back_up) = $prepare->("$base/$name");
		my @set = ('settings', '-D', directory(1), '--yes');

		# As the manual says: change the archive, and take a backup.
		command_or_bail(@set, "archive_command=$push", 'quorum.restore_command=');
		ask(leader(), 'SELECT pg_switch_wal()');
		$back_up->(leader());
		command_or_bail(@set, "quorum.restore_command=$get");
		my @log_sizes = map { length file_of($_, 'server.log') } 1 .. 3;
		is(failures_under_steady_load(), 0, "$name: no archive_command fails beside the verification");
		ok(!-e directory(leader()) . '.spool/archive/main/in', '... and nothing is prefetched');
		for my $change (1 .. $CHANGES)
		{
			change_leader($change);
			$back_up->(leader()) if $change % $CHANGES_PER_BACKUP == 0;
		}
		my $is_verified = eval {
			for my $number (1 .. 3)
			{
				wait_until("n$number has verified it", sub { findings($number) eq 'the WAL archive is up to date' });
			}
			1;
		};
		ok($is_verified, "$name: every member has verified the archive")
		  or diag(map { findings($_) . "\n" . log_of($_) } 1 .. 3);
		my $logs = join '', map { substr file_of($_, 'server.log'), $log_sizes[ $_ - 1 ] } 1 .. 3;
		is(join("\n", $logs =~ /(could not read "\S+" from the WAL archive)/g),
			'', "$name: no false alarm in $CHANGES leader changes");
	}
}

END
{
	local $?;
	$_->kill_kill for grep { defined } $load, $minio;
}

done_testing();
