# Test "pg_quorum sandbox": the command's environment, restarts, --drill, and the cleanup.  Its cluster also serves to test
# other subcommands with several members on one host.  521_sandbox_endings.pl tests more ways in which a sandbox ends.

use QuorumTest;
use HTTP::Tiny;
use QuorumByCommand qw(command run_it);
use QuorumProcesses;
use QuorumSandbox;

# ---- invalid options --------------------------------------------------------------------------

for my $case (
	[ '--drill=kill,flood', 'unknown fault "flood"' ],
	[ '--set=Port=1', 'cannot be changed in a sandbox' ],
	[ '--set=recovery_min_apply_delay=2s', 'has no effect' ])
{
	like(join('|', command('sandbox', $case->[0], 'true')), qr/^4\|\|.*\Q$case->[1]/, "$case->[0] is rejected");
}
like(join('|', command(qw(drill --fault=lost-host))), qr/^4\|\|.*only in a sandbox/, 'only a sandbox can lose a host');
like((command(qw(sandbox --set=fsync=off true)))[2], qr/cannot run with this value of "fsync"/, 'so is fsync=off');
my $broken = QuorumSandbox->start('--set=shared_buffers=lots');
is($broken->finish, 1, 'a server that cannot start fails the sandbox');
like($broken->{err}, qr/invalid value for parameter "shared_buffers"/, '... with the reason from its log');
is($broken->{out} . $broken->remains, '', '... without running the command, or leaving anything');

# ---- the command's environment ----------------------------------------------------------------

my $http = '127.0.0.1:' . PostgreSQL::Test::Cluster::get_free_port();
my $sandbox = do
{
	local @ENV{qw(PGHOST PGDATA PGSERVICE PGUSER PGOPTIONS LC_ALL)} = ('/nonexistent') x 6;
	delete local @ENV{qw(PGLOCALEDIR PGSYSCONFDIR)};
	QuorumSandbox->start('--set=work_mem=7MB', '--set=password_encryption=md5', "--set=quorum.http_address=$http")
	  ->ready;
};
my ($directory, $url, $proxy_url) = @{ $sandbox->{env} }{qw(PG_QUORUM_SANDBOX DATABASE_URL DATABASE_PROXY_URL)};

sub wait_for_health
{
	my ($name) = @_;
	return like_eventually(sub { ($sandbox->run('pg_quorum', 'status'))[1] }, qr/^ healthy(?:.* streams ){2}/s, $name);
}

is($sandbox->{env}{PGDATA}, undef, 'no variable leads to another server');
is(join('', grep { /^PG(?:LOCALE|SYSCONF)DIR$/ } keys %{ $sandbox->{env} }), '', "the command's own are not passed on");
like($url, qr{^postgresql://[^@]+@[\d.]+:$sandbox->{env}{PGPORT}/sandbox$}, 'DATABASE_URL has one host and one port');
is($sandbox->sql('SELECT pg_is_in_recovery()', 'target_session_attrs=standby'), 't', 'libpq can select a standby');
is((stat $directory)[2] & oct 777, oct 700, 'the directory is private');
like($sandbox->sql('SELECT 1', 'password=wrong'), qr/password authentication failed/, 'a login needs the password');

is(($sandbox->run(qw(pg_quorum drill --fault=lost-host), $_))[0], 4, "lost-host rejects $_")
  for '--max-gap=1s', '--host=127.0.0.3';
like(
	join('|', $sandbox->run(qw(psql -h 127.0.0.2 -Xc), '\! pg_quorum drill --fault=lost-host && echo succeeded')),
	qr/^0\|at \S+ m?s, lost-host of alpha: \w+ took over.*^succeeded$/ms,
	'the command can request a fault, here while psql is connected without DATABASE_URL');
wait_for_health('a killed member starts again');
is($sandbox->sql('CREATE TABLE t (); SHOW work_mem; SHOW server_encoding', $url),
	"7MB\nUTF8", 'DATABASE_URL leads to the new leader, which has the settings');
like_eventually(
	sub { HTTP::Tiny->new(no_proxy => '127.0.0.1')->get("http://$http/status")->{content} },
	qr/Drill \(kill\)/,
	'the status page marks the drill');

$sandbox->sql(q{SELECT quorum.settings_set('lock_timeout', '1h')});
for my $command ([qw(settings --yes lock_timeout=2h)], ['pause'], ['resume'])
{
	my ($code, undef, $error) = $sandbox->run('pg_quorum', @$command, '-D', "$directory/beta");
	is($code, 0, "$command->[0] -D works in the database of the other clients") or diag($error);
}

# ---- several members on one host, without the sandbox's variables -----------------------------

is(join('|', command('psql', '-D', "$directory/alpha", '-XwAtc', 'SELECT quorum.is_leader()')),
	"0|t\n|", 'psql -D reaches another local leader through its socket');

# This program does not reap its child, like process 1 of many containers.
run_it('pg_ctl', '-D', "$directory/alpha", 'stop');
my $server = IPC::Run::start([ 'postgres', '-D', "$directory/alpha" ], '<', '/dev/null', '>&', "$directory/alpha.log");
wait_for_health('a stopped member can be started by hand');
$sandbox->run('pg_quorum', 'switchover', '--to=alpha');
wait_for_health('... and can lead');
is($sandbox->sql('CREATE TABLE u (); TABLE t; SHOW quorum.node_name', $proxy_url),
	'alpha', 'DATABASE_PROXY_URL leads to the leader through a standby');

my ($rc, $out, $err) =
  command('drill', '-h', $directory, '-p', $sandbox->sql('SHOW port'), '--fault=kill', '--wait=90');
is($rc, 0, 'a kill drill passes through the socket') or diag($err);
like(QuorumProcesses::file($server->{KIDS}[0]{PID}, 'stat'), qr/\) Z /, '... although the postmaster remains a zombie');
like($out, qr/An application can wait longer/, '... and says what it proves');
run_it('pg_ctl', '-D', "$directory/alpha", '-m', 'immediate', 'stop');
$server->finish;

kill 'KILL', $sandbox->{pid};
is_eventually(sub { $sandbox->remains }, '', 'nothing remains after SIGKILL');
$sandbox->finish;
like(
	$sandbox->{err},
	qr/no connection falls silent, because none uses DATABASE_URL/,
	'lost-host has told that it could not affect psql');

# ---- --drill ----------------------------------------------------------------------------------

my $client = <<'END';
printf '[%s]' "$@"
until psql -XAtc "SELECT detail FROM quorum.history WHERE event = 'drill' AND node <> quorum.leader()" 2>&1 | grep -qx kill
do sleep 0.5; done
exit 7
END
($rc, $out, $err) =
  command(qw(sandbox --witness), '--drill=switchover,kill', 'sh', '-c', $client, 'sh', '$HOME *', '', '--keep');
is($rc, 7, 'the exit code is that of the command');
is($out, '[$HOME *][][--keep]', 'its arguments are unchanged, and it has stdout to itself');
like(
	$err,
	qr/^  at \S+ s, switchover of \w+: \w+ took over.*\n  at \S+ s, kill of \w+: \w+ took over.*, healthy after.*; \d+ connections? ended$/m,
	'the faults are listed with their times');

like((run_it('pg_quorum_witness', '--version'))[1], qr/^pg_quorum_witness \d/, 'the witness prints its version');

done_testing();
