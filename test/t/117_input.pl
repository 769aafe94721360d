# Test the input handling of the pg_quorum command: it must not ignore input silently, must accept PostgreSQL's
# units, and must be able to resume an interrupted run.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand;
use QuorumProcesses;
use QuorumStrict admit => [ 'local replication all peer', 'host postgres nobody 127.0.0.1/32 trust' ];

# Run pg_quorum, and return its exit code and output as one string.
sub command
{
	my ($rc, $out, $err) = run_it('pg_quorum', @_);

	return "$rc $err$out";
}

sub works
{
	my ($what, @arguments) = @_;
	my $output = command(@arguments);

	like($output, qr/^0 /, $what);
	return $output;
}

sub file_with
{
	my ($contents) = @_;

	unlink "$token.file";
	append_to_file("$token.file", $contents);
	return "--file=$token.file";
}

my @n1 = ('-D', directory(1));
my $unknown = qr/no loaded library defines the setting "(\S+)"/;

# ---- options ----

like(command(@$_, "$_->[-1]b"), qr/^4 .*option --[\w-]+ can be given only once/, "@$_ cannot be repeated")
  for [qw(up --members=a)], [qw(up --witness=a)], [qw(up --init-command=a)], [qw(settings --member=a)],
  [qw(hba add --file=a)],
  [qw(undo --table=a)], [qw(undo --schema=a)], [qw(undo --query=a)], [qw(restore --command=a)];
like(
	command(qw(witness --name=a --name=b)),
	qr/setting name is given more than once, and only/,
	'the witness warns about a repeated option');
like(
	command(qw(set n1 --zone=a --preferred --no-preferred)),
	qr/^4 .*cannot be used together/,
	'contradictory flags are refused');
like(command(@$_), qr/this subcommand has no option (\S+), and reads it as \1\S/, "@$_ is not misread silently")
  for [qw(force --to n1)], [qw(takeover --to=west)], [qw(restore --token=x)], [qw(up --initdb --name=n1)];
like(command('up', "--create-before=$_"), qr/^4 .*is not a valid date and time/, "there is no $_")
  for '2030-02-31T18:00Z', '2030-02-29';
like(command('up', '--create-before=2032-02-29T23:30-05:00'), qr/^4 .*no data directory given/, 'a leap day is valid');
like(command($_, '--http=http://localhost:8008/'), qr/^4 .*is not a valid address for --http/, "$_ rejects a URL")
  for qw(up init join restore);
unlike(command(@$_, '--colour'), qr/error: /, "@$_ is accepted")
  for [ 'join', '--max-rate=50MB' ], [ 'check', '--max-rate=1 GB' ], [ 'join', '--delay=1.5 h' ],
  [ 'drill', '--max-gap=500 ms' ],
  [ 'hold', '--wait=0s' ], [ 'status', '--watch=2000ms' ];
like(command(@$_), qr/^4 .*error: .*\Q${\ ($_->[1] =~ s{.*=}{}r)}\E/, "@$_ is rejected")
  for [ 'join', '--max-rate=50mb' ], [ 'status', '--timeout=3 s 4' ], [ 'status', '--timeout=100ms' ],
  [ 'status', '--timeout=inf' ];
like(command('pause', '--for=soon'), qr/^4 .*between 1 and 86400 seconds/, 'pause names its own limit');

# ---- files ----

like(
	command(@$_, file_with("a = 1\n\0b = 2\n")),
	qr/^4 .*byte 7 is a null byte/,
	"@$_ does not stop reading at a null byte") for ['settings'], [qw(hba add)];
like(
	command('hba', 'add', "host all \xe2\x80\x9capp\xe2\x80\x9d ::1/128 reject"),
	qr/^4 .*typographic quotation marks/,
	'typographic quotes do not become part of a name');

# ---- init restarts an existing server ----

mkdir "$token.archive";
QuorumStrict::initdb(directory(1), qw(-N -A trust --wal-segsize=1));
QuorumStrict::write_rules(directory(1), 'local all all trust');
append_to_file(directory(1) . '/postgresql.conf', "port = $port{1}[0]\nunix_socket_directories = '$sockets'\n");
system_or_bail('pg_ctl', 'start', @n1, '-l', directory(1) . '/server.log');

# Suspend the WAL writer, so that the shutdown hangs.
my $stuck = ask(1, q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'});
QuorumProcesses::suspend($stuck);
my $output = '';
my $init = IPC::Run::start(
	[
		'pg_quorum', 'init',
		place(1), @settings,
		'--allow=127.0.0.1/32', "--token-file=$token",
		'--yes', '--restart',
		'--set=quorum.lease_duration=auto', '--set=quorum.auto_rewnd=off',
		'--set=archive_mode=on', "--set=archive_command=cp %p $token.archive/%f"
	],
	'<',
	\'',
	'>&',
	\$output,
	IPC::Run::timeout(120));
$init->pump while $init->pumpable && $output !~ /walwriter/;
like(
	$output,
	qr/still shutting down.*^  $stuck postgres: walwriter/ms,
	'a slow shutdown names the process that it waits for');
unlike(log_of(1), qr/received SIGHUP/, 'no reload precedes the restart');
kill 'CONT', $stuck;
ok($init->finish, 'init completes') or diag($output);

# ---- settings without effect ----

is(join(' ', $output =~ /$unknown/g), 'quorum.auto_rewnd', 'init warns about an unknown setting');
like(
	command('settings', @n1, '--yes', 'pg_quorum.automatic_failover=off'),
	qr/$unknown.*write "quorum\.automatic_failover"/s,
	'settings names the right prefix');
is(join(' ', command('settings', @n1, qw(--yes app.region=eu Quorum.Auto_Clone=on work_mem=5MB)) =~ /$unknown/g),
	'app.region', '... and warns only about names that no library defines');
$output = works(
	'join accepts a rate in MB',
	'join', place(2), @settings, '--max-rate=900MB', '--set=quorum.lease_duration=auto',
	'--set=pg_quorum.zone=a', '--tablespace-mapping=/nowhere=/elsewhere', "\@$token");
like($output, $unknown, '... and warns about an unknown setting');
like(
	$output,
	qr/--tablespace-mapping has no effect for "\/nowhere", because the leader has no tablespace there/,
	'... and about an unused mapping');

# ---- options, with a cluster ----

for my $case ([ '30 min', 30 ], [ '1.5h', 90 ])
{
	works("pause accepts $case->[0]", 'pause', @n1, "--for=$case->[0]");
	is(ask(1, 'SELECT round(extract(epoch FROM paused_until - now()) / 60 / 5) * 5 FROM quorum.status'),
		$case->[1], "... as $case->[1] minutes");
}
like(
	command('resume', @n1, '--timeout=1', '-t', '20'),
	qr/^0 .*option --timeout is given more than once, and only its last value is used/,
	'a repeated option still overrides, with a warning');
is(command('psql', @n1, @n1, '-XAt', '-c', 'SELECT 1', '-c', 'SELECT 2'),
	"0 1\n2\n", '... unless it is repeatable, or has the same value');
like(
	command('failover', @$_),
	qr/^1 .*"n1" is the leader, so no election is needed/,
	'failover takes --to for ' . (@$_ > 1 ? 'a member' : 'the token')) for [ @n1, '--to=n2' ], ["--to=\@$token"];
like(
	command('check', @n1),
	qr/quorum\.lease_duration is the same on every reachable member: auto/,
	'check shows an automatic lease as such');
ask(1, 'CREATE ROLE app LOGIN');
works('a rule is added',
	'hba', 'add', @n1, file_with("host all o\xe2\x80\x99hara ::2/128 reject # \xe2\x80\x9cnote\xe2\x80\x9d\n\0\0"));

my $hba = directory(1) . '/pg_hba.conf';
my $rules = slurp_file($hba);
truncate($hba, 0);
append_to_file($hba, "local all app scram-sha-256\n$rules");
ask(1, 'SELECT pg_reload_conf()');
ok(wait_until('the hint', sub { command('uri', @n1, '-U', 'app') =~ /hint: Check the password of role "app"/ }),
	'the hint for a missing password is about the given role');
like(command('uri', @n1, '-U', 'nobody'), qr/hint: Use -U to specify a role/, '... and so is that for a rejected role');

# ---- restore is run again ----

my @restore =
  ('restore', place(3), @settings, "--from=cp $token.archive/%f %p", '--no-archive', "--token-file=$token.3");
my $copy = "--command=cp -a $token.backup " . directory(3);
system_or_bail('pg_basebackup', '-h', $sockets, '-p', $port{1}[0], '-D', "$token.backup", '-c', 'fast', '-N');
works('a dry run restores the backup', @restore, $copy, '--dry-run');
like(command(@restore, "$copy && true"), qr/^1 .*is not empty/, 'another --command does not accept that backup');
like(
	command(@restore, $copy, "--token-file=$token.absent/token"),
	qr/^1 .*using the backup that an earlier run has restored/s,
	'the same command does');
like(
	command(@restore, "$copy && true"),
	qr/^1 .*is not empty.*Omit --command/s,
	'another --command is not ignored once recovery has begun');
works('restore continues', @restore, $copy);
ok(!-e directory(3) . '/pg_quorum.restored_by', 'the record of the command is removed');
kill_node(3);

# ---- the leader's backup is restored over a standby ----

my $own_settings = slurp_file(directory(2) . '/postgresql.auto.conf');
works('n2 does not vote', 'set', 'n2', '--kind=learner', @n1);
kill_node(2);
system_or_bail('rm', '-r', directory(2));
system_or_bail('cp', '-a', "$token.backup", directory(2));
system_or_bail('cp', '-aL', directory(1) . '/pgsql_tmp.quorum', directory(2));
append_to_file(directory(2) . '/postgresql.auto.conf', $own_settings);
system_or_bail('pg_ctl', 'start', '-D', directory(2), '-l', directory(2) . '/server.log');
like(
	log_of(2),
	qr/If this is the data of a member that is still running, use "pg_quorum replace"/,
	'the server log mentions replace');
$output = command('rejoin', '-D', directory(2));
kill_node(2);
follow_advice(
	'rejoin-overwritten',
	$output,
	nth => 1,
	cwd => $token =~ s{/token$}{}r,
	solved =>
	  sub { (ask(2, 'SELECT membership, status FROM quorum.status, pg_stat_wal_receiver') // '') eq 'member|streaming' }
);

done_testing();
