# Test that "pg_quorum status", "pg_quorum check", the status page, the JSON endpoints and the metrics report
# the same health on every member.  Also test that every subcommand exits cleanly if the cluster is absent, is
# starting, or has no leader.

use QuorumTest;
use QuorumAdvice;
use JSON::PP;
use QuorumByCommand qw(:DEFAULT pg_ctl);
use QuorumHttp;
use QuorumProcesses;

my $scratch = PostgreSQL::Test::Utils::tempdir('scratch');
my %http = map { $_ => { http_port => PostgreSQL::Test::Cluster::get_free_port() } } 1 .. 3;
my ($rc, $out, $err);

sub on { my ($number, @arguments) = @_; return run_it('pg_quorum', @arguments, '-D', directory($number)); }
sub page { return (http_get($http{ $_[0] }, '/status'))[1] // ''; }
sub metric { return ((http_get($http{ $_[0] }, '/metrics'))[1] // '') =~ /^pg_quorum_cluster_health (\d)$/m ? $1 : -1; }

sub wait_until_healthy
{
	return wait_until(
		'a healthy cluster',
		sub {
			!grep({ metric($_) != 0 } 1 .. 3) && (on(1, 'status'))[0] == 0;
		});
}

# Return true if a row of quorum.problems has the problem, with the advice and the command that status prints.
sub view_agrees_with_status
{
	my ($number, $problem) = @_;
	my ($printed) = (on($number, 'status'))[1] =~ /^ ! ($problem.*\n(?:   .*\n)*)/m or return 0;
	my @rows = split /\n/, ask($number, q{SELECT concat_ws(' ', problem, hint) FROM quorum.problems});

	# Only the command's own connection shows that an unreachable member is running.
	return grep { /^$problem/ } @rows if $printed =~ /running, but cut off/;
	return grep { s/\s+//gr eq $printed =~ s/\s+//gr } @rows;
}

# Wait until status, quorum.problems, the page and the metric of each given member report the problem.
sub all_report
{
	my ($what, $problem, @numbers) = @_;

	for my $number (@numbers)
	{
		wait_until("$what: status on n$number", sub { (on($number, 'status'))[1] =~ /\A degraded: .*^ ! $problem/ms });
		wait_until("$what: page of n$number", sub { page($number) =~ /<h1[^>]*>Degraded: .*<strong>$problem/s });
		wait_until("$what: quorum.problems on n$number", sub { view_agrees_with_status($number, $problem) });
		is(metric($number), 1, "$what: status, the page and the metric of n$number are degraded");
	}
	return;
}

# Wait until quorum.problems on each member has exactly the problems that status lists there.
sub all_list_the_same
{
	my ($what, $count) = @_;

	for my $number (1 .. 3)
	{
		my $compare = sub {
			my @listed = @{ decode_json((on($number, 'status', '--json'))[1])->{problems} };
			my $rows = ask($number, q{SELECT problem FROM quorum.problems WHERE severity <> 'note'}) // '';

			return $rows eq join("\n", @listed) ? scalar @listed : join("\n", @listed, 'but the view has', $rows);
		};
		is_eventually($compare, $count, "$what: quorum.problems on n$number has all problems of status");
	}
	return;
}

# ---- every subcommand in every output format ---------------------------------------------------

my $secret_file = "$scratch/secret";
append_to_file($secret_file, '8c3e5f107ba9d2643f0ae7915bd8c426');

# The subcommands that accept the connection options.
my @connecting = (
	[qw(status)],
	[qw(status --json)],
	[qw(check)],
	[qw(history)],
	[qw(history --json)],
	[qw(token)],
	(map { [ 'uri', "--format=$_" ] } qw(uri conninfo libpq psycopg sqlalchemy jdbc node postgresjs asyncpg pgbouncer)),
	[qw(uri --format=haproxy --http-port=8008)],
	[qw(undo --list)],
	[qw(undo --table=public.t --before=1)],
	[qw(watch --leader --once --wait=1)],
	[qw(watch --once --wait=1 key)],
	[qw(switchover)],
	[qw(remove n2 --yes)],
	[qw(replace n2 --yes)],
	[qw(rejoin)],
	[qw(settings)],
	[qw(settings work_mem=8MB --yes)],
	[qw(hba list)],
	[ 'hba', 'add', 'host all all 127.0.0.1/32 reject' ],
	[qw(restart)],
	[qw(restart --all --yes)],
	[qw(rotate --yes --wait=1)],
	[qw(set n2 --zone=a)],
	[qw(survive server)],
	[qw(takeover --site=a)],
	[qw(pause)],
	[qw(resume)],
	[qw(force n2)],
	[qw(failover n9 --wait=1)],
	[qw(encrypt --yes --wait=1)],
	[qw(drill --yes)],
	[qw(upgrade --lost)]);

# Limit concurrency, because otherwise the subcommands can hit their connection timeout on a busy machine.
my $most_at_once = 8;

sub start_subcommand
{
	my ($command) = @_;
	my $run = { command => "@$command", out => '', err => '' };
	$run->{harness} = IPC::Run::start([ 'pg_quorum', @$command ],
		'<', '/dev/null', '>', \$run->{out}, '2>', \$run->{err}, IPC::Run::timeout(120));
	return $run;
}

# Wait for a subcommand to exit.  Returns an error description, or nothing if it behaved correctly.
sub finish_subcommand
{
	my ($run, $status_code) = @_;
	my $ended = eval { $run->{harness}->finish; 1 };
	$run->{harness}->kill_kill if !$ended;
	my $result = $ended ? $run->{harness}->full_result(0) : -1;
	my $code = $result >> 8;
	my $json = $run->{command} =~ /--json/ ? eval { decode_json($run->{out}) } : 1;

	# Exit code 4 would mean that the options are wrong, and nothing was tested.
	my $fault =
	   !$ended ? 'does not end'
	  : $result & 127 ? 'signal ' . ($result & 127)
	  : $code > 3 && $code != 130 ? "exit code $code"
	  : !$json ? 'invalid JSON'
	  : $code != 0 && $code != 130 && $run->{out} . $run->{err} eq '' ? 'no message'
	  : $run->{command} =~ /^(?:status|check) .*-D/ && $code != $status_code ? "exit code $code"
	  : ref $json eq 'HASH' && $json->{exit_code} != $code ? 'another exit code in the JSON'
	  : undef;
	return defined $fault ? "$run->{command}: $fault\n$run->{err}" : ();
}

# Run all subcommands against node $number.  $status_code is the exit code expected from "status" and "check".
sub run_all_subcommands
{
	my ($what, $number, $status_code) = @_;
	my @where = ('-D', directory($number));
	my @commands = (
		(map { [ @$_, @where ] } @connecting),
		(map { [ @$_, '-h', '127.0.0.1', '-p', $port{6}[0] ] } [qw(status --json)], [qw(history --json)]),
		[ 'hold', @where, qw(--wait=1 name true) ],
		[ 'psql', @where, '-Xw', '-c', 'SELECT 1' ],
		[ 'init', @where, "--address=127.0.0.1:$port{$number}[1]" ],
		[ 'restore', @where, '--dry-run' ],
		[ 'uninstall', @where, '--dry-run' ],
		[ 'witness', '-D', "$scratch/witness", '--status' ],
		[
			'up', '-D',
			"$scratch/up", "--members=127.0.0.1:$port{6}[1]",
			"--port=$port{6}[0]", "--secret-file=$secret_file",
			'--wait=1'
		],
		[ 'join', place(5), @settings, "\@$token" ]);
	my %tried = map { $_->[0] => 1 } @commands, ['sandbox'];    # a sandbox uses no existing cluster
	my (@runs, @wrong);

	is(join(' ', grep { !$tried{$_} } (run_it('pg_quorum', '--help'))[1] =~ /^  ([a-z]+) {2,}[a-z]/mg),
		'', "$what: every subcommand is tried");

	# "join" would wait 30 seconds for a leader, so run it concurrently with the other commands and then
	# interrupt it.
	my $join = start_subcommand(pop @commands);
	for my $command (@commands)
	{
		push @wrong, finish_subcommand(shift @runs, $status_code) if @runs == $most_at_once;
		push @runs, start_subcommand($command);
	}
	push @wrong, map { finish_subcommand($_, $status_code) } @runs;
	$join->{harness}->signal('INT');
	push @wrong, finish_subcommand($join, $status_code);
	is(join("\n", @wrong), '', "$what: no signal, a documented exit code, valid JSON");
	return;
}

# ---- a new cluster -----------------------------------------------------------------------------

($rc, $out, $err) = run_it(
	'pg_quorum', 'init',
	'--initdb', '--allow=127.0.0.1/32',
	place(1), @settings,
	"--token-file=$token", "--http=127.0.0.1:$http{1}{http_port}",
	'--set=archive_mode=on', '--set=quorum.backup_max_age=0',
	"--set=archive_command=test ! -e $scratch/archive_fails");
is($rc, 0, 'init') or BAIL_OUT($out . $err . log_of(1));
for my $number (2, 3)
{
	($rc, $out, $err) =
	  run_it('pg_quorum', 'join', place($number), @settings, "\@$token", "--http=127.0.0.1:$http{$number}{http_port}");
	is($rc, 0, "n$number joins") or BAIL_OUT($out . $err);
}
wait_until_healthy();
unlike(log_of(1), qr/is far behind/, 'a new member is not far behind');

# ---- a problem that only the leader can see ----------------------------------------------------

# The problem is reported when the disk would be full within a week, so keep writing WAL.
append_to_file("$scratch/archive_fails", '');
wait_until(
	'the archive is a problem',
	sub {
		ask(1, q{SELECT pg_logical_emit_message(false, 'test', ''), pg_switch_wal()})
		  if ask(1, 'SELECT count(*) < 20 FROM pg_ls_archive_statusdir()') eq 't';
		return ask(1, 'SELECT reason FROM quorum.status') =~ /^the WAL archive fails/;
	});
is(ask(1, 'SELECT reason_kind FROM quorum.status'), 7, 'the command gets the kind PGQ_PROBLEM_ARCHIVE');
all_report('the archive fails', qr/n1: the WAL archive fails/, 1 .. 3);
($rc, $out) = on(2, 'check');
like("$rc $out", qr/^1 FAIL n1: the WAL archive fails/, '... check names it');
like(
	ask(3, q{SELECT what FROM quorum.check() WHERE severity <> 'ok'}),
	qr/^n1: the WAL archive fails/m,
	'... and so does quorum.check() on a standby');
unlink "$scratch/archive_fails";
wait_until('the archive works',
	sub { ask(1, q{SELECT pg_logical_emit_message(false, 'test', ''), pg_switch_wal()}); metric(1) == 0 });
wait_until_healthy();

# ---- all members are read-only --------------------------------------------------------------

# The order matters: the leader hands over if it is read-only and another member is not.
sub set_read_only
{
	my ($value, @numbers) = @_;
	for my $number (@numbers)
	{
		ask($number, "ALTER SYSTEM SET default_transaction_read_only = $value");
		ask($number, 'SELECT pg_reload_conf()');
	}
	return;
}

set_read_only('on', 3, 2, 1);
all_report('read-only', qr/n1: [^\n]*default_transaction_read_only/, 1 .. 3);
all_list_the_same('read-only', 4);
like((on(3, 'check'))[1], qr/^FAIL n1: .*default_transaction_read_only/m, '... check names it');
set_read_only('off', 1, 2, 3);
wait_until_healthy();

# ---- a standby that cannot stream --------------------------------------------------------------

my $passfile = directory(3) . '/pgsql_tmp.quorum/pgpass';
my $passwords = slurp_file($passfile);
truncate $passfile, 0;
ask(1, q{SELECT pg_terminate_backend(pid) FROM pg_stat_replication});
all_report('no password', qr/n3 receives no WAL: cannot follow n1/, 1, 2);
is( ask($_, q{SELECT concat_ws(' ', severity, kind, member) FROM quorum.problems LIMIT 1}),
	'error no_wal n3',
	"... quorum.problems on n$_ has its kind and member") for 1 .. 3;
for my $number (1 .. 3)
{
	is_eventually(sub { decode_json((http_get($http{$number}, '/cluster'))[1])->{members}[2]{state} },
		'running', "... /cluster on n$number does not show it as streaming");
	like_eventually(sub { page($number) }, qr{>n3<small>[^\n]*>waits<}, '... nor does the page');
}
like((on(1, 'status'))[1], qr/^ n3 +follower +voter +waits /m, '... nor does status');
append_to_file($passfile, $passwords);
wait_until_healthy();

# ---- a rejoin that would fail ------------------------------------------------------------------

my $grant = 'EXECUTE ON FUNCTION quorum.read_data_file(text, bigint, bigint, boolean)';
ask(1, "REVOKE $grant FROM quorum_replicator");
wait_until('check finds the missing privilege',
	sub { (on(1, 'check'))[1] =~ /^(?:WARN|FAIL) n1: .*could not be rewound/m });
($rc, $out) = on(2, 'status');
is($rc, 1, 'once check has found that a rejoin would fail, the cluster is degraded');
all_report('no rewind', qr/n1: could not be rewound/, 1 .. 3);
ask(1, "GRANT $grant TO quorum_replicator");
my $lsn = ask(1, 'SELECT pg_current_wal_lsn()');
wait_until(
	'the standbys have the privilege',
	sub {
		!grep { ask($_, "SELECT pg_last_wal_replay_lsn() >= '$lsn'") ne 't' } 2, 3;
	});
follow_advice('failed-probe', problem_in($out, qr/could not be rewound/), solved => sub { (on(2, 'status'))[0] == 0 });
wait_until_healthy();

# ---- a leader that accepts no connections ------------------------------------------------------

# Pause automatic failover, so that the leader does not resign when its postmaster is suspended.
on(1, 'pause');
my $postmaster = QuorumProcesses::postmaster_of(directory(1));
kill 'STOP', $postmaster;
follow_advice(
	'leader-silent',
	problem_in((on(2, 'status', '--timeout=2'))[1], qr/does not answer queries/),
	solved => sub { (on(2, 'status', '--timeout=2'))[1] =~ /\A \w+: leader n[23]/ });
kill 'CONT', $postmaster;

# ---- no leader during a pause: force is not advised while a majority is connected ----------------

wait_until('n1 follows', sub { (on(2, 'status'))[1] =~ /^ n1 .* streams /m });
my $lost = leader(1);
my $other = 5 - $lost;
kill_node($lost);
append_to_file(directory($other) . '/pg_hba.conf.new', "local all all trust\n");
link directory($other) . '/pg_hba.conf', directory($other) . '/pg_hba.conf.old' or die "pg_hba.conf: $!";

sub put_rules
{
	my ($suffix) = @_;
	rename directory($other) . "/pg_hba.conf.$suffix", directory($other) . '/pg_hba.conf' or die "pg_hba.conf: $!";
	return pg_ctl($other, 'reload');
}
put_rules('new');
my $seen = '';
wait_until(
	'the last heartbeat is old',
	sub {
		$seen .= (on(1, 'status'))[1];
		ask(1, "SELECT last_heard > '4 s' FROM quorum.members WHERE name = 'n$lost'") eq 't';
	});
unlike($seen, qr/force|n$other is unreachable/, 'an idle voter that status cannot query is not taken for lost');
put_rules('old');
follow_advice('paused', problem_in((on(1, 'status'))[1], qr/is paused/), solved => sub { (on(1, 'status'))[0] == 1 });
pg_ctl($lost, 'start');
wait_until_healthy();
on(1, 'switchover', '--to=n1') if leader() != 1;
wait_until_healthy();

# ---- a member that has lost its state file -------------------------------------------------------

pg_ctl(3, 'stop', '-m', 'fast');
truncate directory(3) . '/pg_quorum/state', 10;
pg_ctl(3, 'start');
$out = wait_until('status names the state file',
	sub { problem_in((on(1, 'status'))[1], qr/n3 cannot read its state file/) });
kill_node(1);
wait_until('n2 is alone', sub { ask(2, 'SELECT count(*) FROM quorum.members WHERE reachable') eq '1' });
unlike((on(2, 'status'))[1], qr/force|--overwrite/, 'a running voter with a fault is no reason for force');
pg_ctl(1, 'start');
wait_until('n1 leads', sub { leader() == 1 || (on(2, 'switchover', '--to=n1'))[0] == 0 });
pg_ctl(3, 'stop', '-m', 'fast');
append_to_file("$scratch/token", (on(1, 'token'))[1]);
follow_advice(
	'state-unreadable', $out,
	cwd => $scratch,
	with => { DIRECTORY => directory(3) },
	solved => sub { (on(1, 'status'))[0] == 0 });
ask(3, $_) for "ALTER SYSTEM SET quorum.http_address = '127.0.0.1:$http{3}{http_port}'", 'SELECT pg_reload_conf()';
wait_until_healthy();
my $copy = directory(3) . '.before-join';
like(
	join(' ', run_it('pg_quorum', 'pause', '-D', $copy)),
	qr/\A[3] .*error: no server is running/s,
	"a copy of a running member's directory does not lead to its cluster");
my $addresses = slurp_file("$copy/pg_quorum/members");
truncate "$copy/pg_quorum/members", 0;
append_to_file("$copy/pg_quorum/members", "127.0.0.1 $port{4}[0]\n$addresses");
like(
	join(' ', run_it('pg_quorum', 'pause', '-D', $copy)),
	qr/\A[3] .*error: no server is running/s,
	'... nor does the copy of a member that is down');

# ---- a member that is cut off from the leader -----------------------------------------------

my $worker = ask(3, 'SELECT worker_pid FROM quorum.status');
QuorumProcesses::suspend($worker);
all_report('cut off', qr/n3 is unreachable/, 1, 2);
like(
	(on(3, 'status'))[1],
	qr/^ ! n3 is unreachable\n +The member is running, but cut off from the leader/m,
	'... and status on its host says that it is cut off');
kill 'CONT', $worker;
wait_until_healthy();

# ---- the reason for a handover, and status while the local server restarts ----------------------

sub last_handover
{
	return ask($_[0], q{SELECT detail FROM quorum.history WHERE event = 'hand_over' ORDER BY at DESC LIMIT 1});
}

is((on(1, 'switchover', '--to=n2'))[0], 0, 'switchover');
like((on(1, 'status'))[1], qr/\A \w+: leader n2/, 'status on the old leader works at once');
wait_until_healthy();
is(last_handover(1), 'a switchover was requested', 'the history has the reason');

pg_ctl(2, 'stop', '-m', 'fast');
my $successor = leader(2);
like(
	join(' ', on(2, 'status')),
	qr/\A[1]  degraded: leader n$successor.*warning: no server is running in/s,
	'status asks the other members if the local server is down, and says so');
is((on(2, 'resume'))[0], 0, '... and so does a subcommand that needs the leader');
like(join(' ', on(2, 'rejoin', '--yes')), qr/^[13] /, '... but not one that needs the local server');
{
	local $ENV{PGDATA} = directory(2);
	like((run_it('pg_quorum', 'check'))[1], qr/^FAIL the server on this host is not running/m, 'PGDATA works like -D');
}
pg_ctl(2, 'start', '-o', '-c hot_standby=off');
($rc, $out) = on(2, 'status');
like($out, qr/\A \w+: leader n[13]/, 'status asks the other members if the local server accepts no connections');
like((on(2, 'history'))[1], qr/ elected /, '... and so does history');
pg_ctl(2, 'stop', '-m', 'fast');
pg_ctl(2, 'start');
wait_until_healthy();
is(last_handover(2), 'planned stop or restart', 'a planned stop is recorded as such');

# ---- no leader ---------------------------------------------------------------------------------

my @silent = map { QuorumProcesses::of(QuorumProcesses::postmaster_of(directory($_))) } 1, 3;
kill 'STOP', @silent;
wait_until('n2 has lost its leader', sub { page(2) =~ /Down: no leader.*n2 may be cut off/s });
($rc, $out) = on(2, 'status', '--timeout=2');
like(
	"$rc$out",
	qr/\A[2] no leader is reachable from here: .*^ ! n2 may be cut off/ms,
	'a member that reaches no other one may be cut off');
unlike($out, qr/pg_quorum force/, '... and does not advise force');
follow_advice(
	'isolated', problem_in($out, qr/may be cut off/),
	with => { DIRECTORY => directory(1) },
	status => 2,
	solved => sub { $_[0] =~ /^ n1\* /m });
kill_node($_) for 1, 3;
like(
	(on(2, 'status'))[1],
	qr/\A no leader: .*pg_quorum force n2/s,
	'force is advised if the other servers are known to be down');
run_all_subcommands('no leader', 2, 2);

kill_node(2);
pg_ctl(2, 'start', '-o', '-c hot_standby=off');
run_all_subcommands('a starting cluster', 2, 3);
kill_node(2);
mkdir directory(4);
run_all_subcommands('no cluster', 4, 3);
like((on(4, 'token'))[2], qr/no server is running in/, 'token does not fall back to the default server');
like((on(4, 'restore', '--dry-run'))[2], qr/there is no backup in/, 'restore recognizes an empty directory');
is(join(' ', glob(directory(4) . '/*')), '', 'the directory is still empty');

# ---- a removed member --------------------------------------------------------------------------

pg_ctl($_, 'start') for 1 .. 3;
wait_until_healthy();
my $leader = leader();
my $removed = $leader % 3 + 1;
is((on($leader, 'remove', "n$removed", '--yes'))[0], 0, 'remove');
wait_until('its page says so', sub { page($removed) =~ /<h1[^>]*>Down: this member was removed/ });
like(
	(on($removed, 'status'))[1],
	qr/\A this member, n$removed, was removed from the cluster\n degraded: leader n$leader/,
	'a removed member says so in the first line');
pg_ctl($removed, 'stop', '-m', 'fast');
like(
	join(' ', on($removed, 'pause')),
	qr/\A[3] .*error: .* no longer belongs to a member of the cluster/s,
	'its directory does not lead to the other members');
pg_ctl($removed, 'start');
wait_until('it learns of the removal again', sub { page($removed) =~ /<h1[^>]*>Down: this member was removed/ });
kill_node($_) for grep { $_ != $removed } 1 .. 3;
for my $command ('status', 'check')
{
	($rc, $out) = on($removed, $command);
	like(
		"$rc $out",
		qr/\A[2] .*this member, n$removed, was removed from the cluster/,
		"$command says so also if no other member answers");
	unlike($out, qr/force|permanently lost/, '... and does not advise force');
}

done_testing();
