# Test "pg_quorum up --exec" with a cluster of three, from the first start to the loss of all volumes.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand;
use QuorumUp;
use IO::Socket::INET;
use File::Path qw(make_path remove_tree);

my $http = PostgreSQL::Test::Cluster::get_free_port();
my $permit = '--create-before=2999-01-01T00:00:00+01:00';
my ($second, $third) = map { quotemeta address($_) } 2, 3;
my $hold = "$token.hold";
my $hook =
	qq{psql -Xqc 'CREATE TABLE t (n int)' && echo 'host all all 127.0.0.1/32 scram-sha-256' >>"\$PGDATA/pg_hba.conf" &&}
  . qq{ echo hook ran && while test -e $hold; do sleep 0.1; done};
my @first = ('--exec', "--http=127.0.0.1:$http", '-U', 'boss', "--pwfile=$token.password", "--init-command=$hook");

local $ENV{PGUSER} = 'boss';
append_to_file("$token.password", "it's me\n");

sub http_code
{
	my ($path) = @_;
	my $socket = IO::Socket::INET->new("127.0.0.1:$http") or return 0;

	print $socket "GET $path HTTP/1.0\r\n\r\n";
	return (readline($socket) // '') =~ m{^HTTP/1.1 (\d+)} ? $1 : 0;
}

sub as_boss
{
	my ($number, $sql) = @_;
	my (undef, $out, $err) =
	  run_it('psql', '-XAtqw', '-d', "host=127.0.0.1 port=$port{$number}[0] dbname=postgres password='it\\'s me'",
		'-c', $sql);

	return "$out$err" =~ s/\n$//r;
}

sub wait_for_rows
{
	my ($number) = @_;

	return wait_until("the row on n$number", sub { as_boss($number, 'TABLE t') eq '1' });
}

# ---- a cluster is created only if all declared servers confirm that they are empty ---------------

make_path(directory(1) . '/lost+found', directory(1) . '/pgsql_tmp.quorum');
up_start(1, @first, $permit);
up_start(2, '--exec');
ok(up_wait_for(1, qr/$second: it has no data yet\n.*$third: Connection refused/),
	'a majority of empty servers creates nothing');
is(http_code('/liveness') . ' ' . http_code('/readiness'), '200 503', '... and is alive, but not ready');

append_to_file("$token.other", "another secret, which is long enough for a cluster\n");
my $pid = up_start(3, '--exec', "--secret-file=$token.other");
ok(up_wait_for(1, qr/$third: it uses a different secret file/), 'an answer without the secret does not count');
kill 'TERM', $pid;
is(up_finish(3), 130, 'SIGTERM ends the wait');

up_start(3, '--exec', members(3, 2, 1), $permit);
ok(up_wait_for(1, qr/$third: it was started with a different member list/),
	'an answer with another member list does not count');
up_kill(3);

# ---- an interrupted creation starts over ---------------------------------------------------------

append_to_file($hold, '');
up_start(3, '--exec');
up_wait_for(1, qr/hook ran/);
like(as_boss(1, 'SELECT'), qr/Connection refused/, 'no client connects during the init command');
up_kill(1, 'only the command');
up_start(1, @first);
ok(up_wait_for(1, qr/removing the incomplete.*--create-before is not set/s), 'a killed creation is discarded');
is_deeply([ glob(directory(1) . '/*'), QuorumProcesses::inside(directory(1)) ], [], '... with its files and processes');

# A second process with the address of the first must not create a cluster, too.
up_start(4, '--exec', '--address=' . address(1), $permit);
ok(up_wait_for(4, qr/waiting until this member's address .* reaches this process/),
	'a process waits until its address leads to itself');
up_kill($_) for 4, 1;

$pid = up_start(1, @first, $permit);
up_wait_for(1, qr/hook ran/);
up_kill(3);
unlink $hold;
up_wait_for(2, qr/"n2" is now a voter/);
like(as_boss($_, 'SELECT'), qr/the cluster is being created/, "n$_ rejects clients while a declared server is missing")
  for 1, 2;
is(http_code('/readiness'), 503, '... and the leader is not ready');
unlike(up_output(2), qr/pg_quorum force|start over/, 'a first start advises nothing that loses data');

# ---- a volume is lost before the cluster has accepted clients ------------------------------------

lose_volume(1);
up_start(1, @first, $permit);
up_wait_for(1, qr/$second: it is running\n.*$third: Connection refused\n|start over/);
unlike(up_output(1), qr/pg_quorum force|start over/, 'a host that does not answer may still have data');
up_start(3, '--exec');
ok( up_wait_for(
		1,
		qr/no remaining member has ever accepted clients\n  To start over, stop this command and the server on every host/
	),
	'without a majority, a cluster that has not opened must start over');
unlike(up_output(1), qr/pg_quorum force/, '... because it cannot be forced');
like(
	(run_it('pg_quorum', 'force', 'n2', '-D', directory(2)))[2],
	qr/detail: .*the cluster is being created/,
	'... as force reports');
lose_volume($_) for 1 .. 3;
$pid = up_start(1, @first, $permit);
up_start($_, '--exec') for 2, 3;
up_wait_for($_, qr/"n$_" is now a voter/) for 2, 3;
wait_until('the first write', sub { as_boss(leader(), 'INSERT INTO t VALUES (1)') eq '' });
ok(wait_for_rows(3), 'the complete cluster has the superuser, table and access rule of its creation');
is(QuorumProcesses::postmaster_of(directory(1)), $pid, 'the command has become the postmaster');
ok( wait_until(
		'no agent',
		sub {
			!grep { QuorumProcesses::title($_) =~ /^pg_quorum\0up/ }
			  map { QuorumProcesses::of(QuorumProcesses::postmaster_of(directory($_))) } 1 .. 3;
		}),
	'... and no agent remains');
is(ask(2, 'SELECT quorum.is_encrypted()'), 't', 'the cluster is encrypted');
is(ask(2, 'SHOW max_worker_processes'), '16', 'parallel queries leave worker slots for pg_quorum');

# Simulate a Kubernetes pod: PGDATA and PGUSER are set, and that superuser would need a password on the other members.
{
	my ($standby) = grep { $_ != leader() } 1 .. 3;
	local $ENV{PGDATA} = directory($standby);
	delete local @ENV{qw(PGHOST PGPORT)};
	like(
		join('', run_it('pg_quorum', 'hba', 'add', 'host all nobody 127.0.0.9/32 reject')),
		qr/^0.*added on n\d, n\d, n\d/s,
		"PGUSER does not keep the owner of PGDATA from using the member's credentials");
}

# ---- lost volumes ----

# The server stops long before PostgreSQL would notice, which takes up to a minute.
unlink map { directory(1) . "/$_" } qw(PG_VERSION global/pg_control);
remove_tree(directory(1), { keep_root => 1, error => \my $errors });
is_eventually(sub { up_has_ended(1) ? 'stopped' : 'running' }, 'stopped', 'a server stops when its volume is emptied');
like(up_output(1), qr/immediate shutdown because the data directory was deleted/, '... and logs the reason');
ok(!-e directory(1) . '/pg_quorum/state', '... and writes no state file');

lose_volume(1);
up_start(1, @first, $permit, "--secret-file=$token.other");
ok(up_wait_for(1, qr/If this error persists, check --secret-file/), 'a host with another secret is told to check it');
up_kill(1);

# Replay, and servers of releases 1.5 and 1.8, write to a volume that is emptied while they run.
make_path(map { directory(1) . "/$_" } qw(lost+found pgsql_tmp/pgsql_tmp.quorum pg_quorum base/5));
symlink('pgsql_tmp/pgsql_tmp.quorum', directory(1) . '/pgsql_tmp.quorum') or die "symlink: $!\n";
append_to_file(directory(1) . "/$_", "outdated\n") for qw(pgsql_tmp.quorum/server.pem pg_quorum/state base/5/16384);
for my $data (qw(base/5/PG_VERSION base/backups pg_quorum/pgsql_tmp.rewind))
{
	make_path(directory(1) . "/$data");
	up_start(1, @first, $permit);
	ok(up_finish(1) == 1 && rmdir directory(1) . "/$data", "a directory with $data is not emptied");
}
for my $file (qw(base/5/base.tar.gz base/.notes pg_quorum/secret pg_quorum/state.copy pgsql_tmp.quorum/secret))
{
	append_to_file(directory(1) . "/$file", "the only copy\n");
	up_start(1, @first, $permit);
	ok(up_finish(1) == 1 && unlink(directory(1) . "/$file"), "a directory with the file $file is not emptied");
}
make_path("$token.wal");
append_to_file("$token.wal/000000010000000000000001", "the only copy\n");
up_start(1, @first, $permit, "--waldir=$token.wal");
ok(up_wait_for(1, qr/n1 is no longer a member.*"n1" is now a voter/s) && wait_for_rows(1),
	'the first server is replaced, not created again');
like(up_output(1), qr{^removed \S+/base/5/16384, }m, '... and the removed files are printed');
is(readlink(directory(1) . '/pg_wal'), "$token.wal", '... its WAL is in the declared directory');
is(slurp_file("$token.wal.before-join/000000010000000000000001"), "the only copy\n", '... and its old WAL is kept');

my ($moved) = grep { $_ != leader() } 2, 3;
up_kill($moved);
system_or_bail('sh', '-c', 'mv $0 $0.old && cp -a $0.old $0 && rm -r $0.old', directory($moved));
up_start($moved, '--exec', '--address=' . address(4));
is(up_finish($moved), 1, 'the copy of another member is not started');
up_start($moved, '--exec');
ok(up_wait_for($moved, qr/has been copied or moved.*ready to accept/s), 'a copied volume is started');
follow_advice(
	'up-rejoin', up_output($moved),
	nth => 1,
	solved => sub { ask(leader(), q{SELECT count(*) FROM quorum.members WHERE kind = 'voter' AND reachable}) eq '3' });

my $backup = "$token.backup";
system_or_bail('pg_basebackup', '-h', $sockets, '-p', $port{ leader() }[0], '-D', $backup, '-c', 'fast', '-N');
rename "$backup/pg_wal", "$token.archive" and mkdir "$backup/pg_wal" or die "pg_wal: $!";
append_to_file("$backup/postgresql.auto.conf", "restore_command = 'cp $token.archive/%f %p'\n");

up_kill(3);
lose_volume($_) for 1, 2;
$pid = up_start($_, '--exec', $permit) for 1, 2;
up_wait_for(1, qr/$second: it has no data yet/);

# In a new container, files may have become writable by their group, and another process may have the old process ID.
run_it('chmod', '-R', 'g+rw', directory(3));
unlink directory(3) . '/postmaster.pid';
append_to_file(directory(3) . '/postmaster.pid', join("\n", $pid, directory(3), 0, $port{3}[0], ''));
up_start(3, '--exec', '--secret-file=/nonexistent');
ok(up_wait_for(1, qr/waiting for the existing cluster to elect a leader.*pg_quorum force/s),
	'one remaining volume prevents a new cluster');
like(
	up_output(3),
	qr{the secret file "/nonexistent" is missing or unusable.*starting PostgreSQL}s,
	'a member starts in a new container, without the secret file');
wait_until(
	'the lease that n3 may have granted before its start has ended',
	sub { as_boss(3, q{SELECT now() - pg_postmaster_start_time() > '6 s'}) eq 't' });
follow_advice(
	'up-force',
	up_output(1),
	input => "n3\n",
	solved => sub {
		!grep { as_boss($_, 'TABLE t') ne '1' } 1 .. 3;
	});

lose_volume($_) for 1 .. 3;
$pid = up_start($_, '--exec', "--http=127.0.0.$_:$http", '-U', 'boss', '--create-before=2020-01-01') for 3, 2, 1;
ok( up_wait_for(1, qr/--create-before is in the past.*pg_quorum restore/s),
	'after the loss of all volumes, an expired permission creates nothing');
is_deeply([ glob(directory(1) . '/*') ], [], '... and the directory stays empty');

my $advice = up_output(1);
system_or_bail('cp', '-a', "$backup/.", directory(1));
ok(up_wait_for(1, qr/no longer empty/), 'a waiting command notices a restored backup');
follow_advice('up-restore', $advice, nth => 1, solved => sub { as_boss(1, 'TABLE t') eq '1' });
is(http_code('/liveness'), 200, '... and stays alive during the restore');
follow_advice(
	'up-restore',
	$advice,
	nth => 2,
	solved => sub {
		!grep { as_boss($_, 'TABLE t') ne '1' } 2, 3;
	});
system_or_bail('pg_ctl', 'stop', '-s', '-W', '-D', directory(1));
is_eventually(sub { QuorumProcesses::postmaster_of(directory(1)) }, $pid, '... and then becomes the server');

done_testing();
