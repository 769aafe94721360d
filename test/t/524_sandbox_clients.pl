# Test what clients find in "pg_quorum sandbox": the relay behind DATABASE_URL, their own database, a paused standby, and
# the shell.  525_sandbox_faults.pl tests the faults of the relay, and 526_sandbox_frameworks.pl real drivers.

use QuorumTest;
use FindBin;
use QuorumByCommand qw(run_it wait_until);
use QuorumSandbox;

my $sandbox = do
{
	local @ENV{qw(PGPORT PGSYSCONFDIR)} = ('1,2', '/nonexistent');
	QuorumSandbox->start('--set=quorum.lease_duration=5s')->ready;
};
my ($directory, $url) = @{ $sandbox->{env} }{qw(PG_QUORUM_SANDBOX DATABASE_URL)};
my $scratch = PostgreSQL::Test::Utils::tempdir();

sub wait_for_health
{
	return wait_until('health', sub { ($sandbox->run('pg_quorum', 'status'))[1] =~ /^ healthy(?:.* streams ){2}/s });
}

# Start psql in the background, with nothing but DATABASE_URL.  Its output is appended to $$output.
sub start_psql
{
	my ($statement, $output) = @_;
	local %ENV = (PATH => $ENV{PATH});
	return IPC::Run::start([ 'psql', '-XAtq', $url, '-c', $statement ],
		'<', \undef, '>&', $output, IPC::Run::timeout(300));
}

is($sandbox->{env}{PGSYSCONFDIR}, '/nonexistent', "the caller's own variables are passed on");

# ---- the relay --------------------------------------------------------------------------------

$sandbox->run('pg_quorum', 'switchover', '--to=gamma');
is($sandbox->sql('SHOW quorum.node_name', $url), 'gamma', 'DATABASE_URL follows a switchover at once');
wait_for_health();
my @new_databases = map { ('-c', "CREATE DATABASE new$_", '-c', "\\connect new$_") } 1 .. 3;
is($sandbox->sql('', @new_databases), '', 'a new database accepts a connection at once');
is($sandbox->sql('SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()', "$url?sslmode=$_->[0]"),
	$_->[1], "sslmode=$_->[0] works")
  for [ 'require', 't' ], [ 'disable', 'f' ];

my $rows = join '', map { "$_\t" . ($_ x 100) . "\n" } 1 .. 20_000;
append_to_file("$scratch/rows", $rows);
$sandbox->sql('CREATE TABLE copied (id int, words text)', '-c', "\\copy copied FROM '$scratch/rows'", $url);
ok($sandbox->sql('COPY (TABLE copied ORDER BY id) TO STDOUT', $url) . "\n" eq $rows, 'COPY works in both directions');
is(join('|', $sandbox->run('pg_basebackup', '-d', $url, '-D', "$scratch/backup", '-c', 'fast', '--no-sync')),
	'0||', 'replication connections work');

my $sleeper = start_psql('SELECT pg_sleep(300)', \my $canceled);
wait_until('the query', sub { $sandbox->sql(q{SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) eq '1' });
$sleeper->signal('INT');
$sleeper->finish;
like($canceled, qr/canceling statement due to user request/, 'a cancel request works');

# pgbench opens all connections before its first query.
append_to_file("$scratch/query", 'SELECT 1');
like(
	join('|', $sandbox->run(qw(pgbench -n -c 200 -t 2 -f), "$scratch/query", "$url?connect_timeout=120")),
	qr{^0\|.*actually processed: 400/400}s,
	'200 connections work at once');

# ---- no leader, and pg_ctl --------------------------------------------------------------------

$sandbox->run('pg_ctl', '-D', "$directory/$_", 'stop') for qw(alpha beta);
wait_until('no leader', sub { ($sandbox->run('pg_quorum', 'status'))[0] == 2 });
my $held = start_psql('SELECT quorum.is_leader()', \my $answer);
my $listener = sprintf '0100007F:%04X', $sandbox->{env}{PGPORT};
wait_until('a waiting connection', sub { slurp_file('/proc/net/tcp') =~ / $listener 0+:0+ 0A 0+:0+1 / });
for my $name (qw(alpha beta))
{
	is(($sandbox->run('pg_ctl', '-D', "$directory/$name", '-l', "$scratch/$name.log", 'start'))[0],
		0, "pg_ctl starts $name");
}
$held->finish;
is($answer, "t\n", 'a connection waits until there is a leader');
wait_for_health();

# ---- stale reads ------------------------------------------------------------------------------

my $recipe = `cd '$FindBin::RealBin/../..' && sh test/deploy/pages/block.sh drill.md 'pg_wal_replay_pause'`;
like(
	join('|', $sandbox->run('sh', '-c', $recipe)),
	qr/^0\|.*CREATE TABLE.*\|ERROR:  relation "news" does not exist/s,
	'a paused standby misses a write');
is_eventually(sub { $sandbox->sql('SELECT count(*) FROM news', 'target_session_attrs=standby') },
	0, '... until it resumes');

# ---- the application's database ---------------------------------------------------------------

is($sandbox->sql('SELECT quorum.is_leader()', $url), 't', "the application's database has the extension");
is($sandbox->sql('DROP DATABASE sandbox', 'postgres'), '', '... and can be dropped');
is_eventually(sub { ($sandbox->run('pg_quorum', 'status'))[0] }, 0, 'subcommands work without it');
$sandbox->sql('CREATE DATABASE sandbox', 'postgres');
wait_for_health();
is(($sandbox->run('pg_quorum', 'psql', '-XAtc', 'SELECT current_database()'))[1],
	"sandbox\n", 'psql selects it when it has been created again');
like(($sandbox->run('pg_quorum', 'uri'))[1], qr{//(?:127\.0\.0\.[234]:\d+,?){3}/sandbox\?}, 'so does uri');

# ---- a list of ports, and files of the command ------------------------------------------------

{
	local $ENV{PGPORT} = '1,2';
	my ($port, $quorum_port) = map { PostgreSQL::Test::Cluster::get_free_port() } 1, 2;
	my $token = ($sandbox->run('pg_quorum', 'token'))[1];
	my ($rc, undef, $err) = run_it(
		\$token, qw(pg_quorum join --name=delta -D),
		"$directory/delta", "--port=$port",
		"--address=127.0.0.1:$quorum_port",
		"--set=unix_socket_directories=$directory", '-');
	is($rc, 0, "join works with the sandbox's token, and with a list in PGPORT") or diag($err);
}
run_it('pg_ctl', '-D', "$directory/$_", '-m', 'immediate', 'stop') for qw(alpha beta delta);
$sandbox->run('sh', '-c', 'cd "$0" && mkdir -p a/b && ln -s "$1" a/b/link && chmod 500 a/b', $directory, $scratch);
is($sandbox->finish(0) . $sandbox->remains, '0', "the command's files are removed, even from a read-only directory");
ok(-e "$scratch/rows", '... but not those to which it has linked');

# ---- the shell --------------------------------------------------------------------------------

mkdir "$scratch/$_" for '.config', '.config/fish';
append_to_file("$scratch/$_", "export PGHOST=/nonexistent PGPORT=1\n") for qw(.bashrc .zshenv .zshrc .shrc);
append_to_file("$scratch/.config/fish/config.fish", "set -x PGHOST /nonexistent\n");
append_to_file("$scratch/.bash_history", "true\n" x 600);
for my $shell (grep { -x } map { "/bin/$_" } qw(bash zsh fish dash))
{
	local @ENV{qw(HOME SHELL ENV TERM)} = ($scratch, $shell, "$scratch/.shrc", 'dumb');
	local $ENV{PROMPT_COMMAND} = 'export PGPORT=1';
	my ($typed, $screen) = ('', '');

	# script runs its command with $SHELL, which must not read the startup files either.
	my $run = IPC::Run::start(
		[ qw(env SHELL=/bin/sh script -qec), "env SHELL=$shell pg_quorum sandbox --witness", '/dev/null' ],
		\$typed, \$screen, IPC::Run::timeout(300));
	$run->pump while $run->pumpable && $screen !~ /\(sandbox\) /;
	like($screen, qr/\(sandbox\) /, "the prompt of $shell shows the sandbox");
	$typed = qq{psql -XAt -P pager=off -c "SELECT 'leader ' || quorum.is_leader()"; exit\n};
	$run->pump while $run->pumpable;
	$run->finish;
	like($screen, qr/leader true/, '... and its startup files lead to no other server');
}
is(slurp_file("$scratch/.bash_history"), "true\n" x 600, "the user's history is unchanged");

done_testing();
