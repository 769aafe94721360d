# Test the procedures of docs/runbook.md.  For each alert, cause the problem, check that the alert fires, run
# the documented command, and check that its output leads to the fix.
#
# Other tests cover QuorumMemberDiverged (200), QuorumArchiveIncomplete (223), QuorumBackupOld (237), and QuorumSlotLow and
# QuorumArchiveFillsDisk (400).

use QuorumTest;
use FindBin;
use HTTP::Tiny;
use PostgreSQL::Test::Cluster;
use QuorumAlerts;
use QuorumByCommand;

my ($page) = grep { -f } map { "$FindBin::RealBin/../../$_" } qw(docs/runbook.md runbook.md);
plan skip_all => 'docs/runbook.md is not beside the tests' if !defined $page;
my %command = slurp_file($page) =~ /^### (Quorum\w+)\n\n```\n((?:pg_quorum|psql) .*)\n```$/mg;
my %http = map { $_ => PostgreSQL::Test::Cluster::get_free_port() } 1 .. 4;
my @scrapes;

sub own { my ($number) = @_; return (place($number), "--http=127.0.0.1:$http{$number}", @settings) }

sub start
{
	my ($number) = @_;
	return run_it('pg_ctl', '-D', directory($number), '-l', directory($number) . '/server.log', '-w', 'start');
}
sub stop { my ($number) = @_; return run_it('pg_ctl', '-D', directory($number), '-w', '-m', 'fast', 'stop') }

# Scrape /metrics from the given members (default: n1 to n3), and return whether the alert fires.
sub is_firing
{
	my ($alert, @numbers) = @_;

	push @scrapes,
	  { map { ("n$_" => HTTP::Tiny->new(timeout => 5)->get("http://127.0.0.1:$http{$_}/metrics")) }
		  @numbers ? @numbers : 1 .. 3 };
	$_ = $_->{success} ? $_->{content} : undef for values %{ $scrapes[-1] };
	return fires($alert, @scrapes);
}

sub alert
{
	my ($alert, @numbers) = @_;
	return sure("$alert fires", sub { is_firing($alert, @numbers) });
}

# Run the runbook's command for an alert against a member, and return the output.
sub typed
{
	my ($alert, $number) = @_;
	my $directory = directory($number);
	my ($rc, $out, $err) = run_it('sh', '-c', $command{$alert} =~ s/DIRECTORY/$directory/r);
	return $out . $err;
}

sub healthy
{
	my ($what) = @_;
	my $said;
	my $is_so = eval {
		wait_until($what,
			sub { my ($rc, $out) = run_it('pg_quorum', 'status', '-D', directory(1)); $said = $out; return $rc == 0 });
	};
	ok($is_so, "$what: healthy again") or diag($said);
	return;
}

sub sure
{
	my ($what, $check) = @_;
	return ok(eval { wait_until($what, $check) }, $what);
}

is( (run_it(
		'pg_quorum', 'init',
		'--initdb', own(1),
		'--set=archive_mode=on', '--set=archive_command=true',
		'--set=quorum.backup_max_age=0', '--allow=127.0.0.1/32',
		"--token-file=$token"))[0],
	0,
	'a cluster');
is((run_it('pg_quorum', 'join', own($_), "\@$token"))[0], 0, "n$_ joins") for 2, 3;
healthy('three members');
my ($alerts) = scalar(() = keys %command);
cmp_ok($alerts, '>', 10, "the page has a command for $alerts alerts");

# ---- a password that is wrong on one host --------------------------------------------------------------

# A server runs quorum.check() at the first scrape and then only once a minute.  Test the two alerts that depend
# on it first, to avoid waiting.
my $leader = leader();
my ($other, $third) = grep { $_ != $leader } 1 .. 3;
my $file = '/pgsql_tmp.quorum/pgpass';
my $right = slurp_file(directory($other) . $file);

sub write_password
{
	my ($text) = @_;
	open(my $out, '>', directory($other) . $file) or die "$!\n";
	print $out $text;
	close $out or die "$!\n";
	return;
}
write_password($right =~ s/:[^:]+$/:wrong\n/r);
alert('QuorumCheckError', $other);
sure('... the command names the member and the file', sub { typed('QuorumCheckError', $leader) =~ /^FAIL .*n$other/m });
write_password(slurp_file(directory($third) . $file));
sure(
	'... and has no failure when the file is copied from another member',
	sub { typed('QuorumCheckError', $leader) =~ /^0 failures/m });

# ---- automatic failover is left paused ------------------------------------------------------

run_it('pg_quorum', 'pause', '-D', directory($leader));
alert('QuorumCheckWarning', $leader, $third);
like(
	typed('QuorumCheckWarning', $third),
	qr/^WARN .*automatic failover is paused.*To end the pause, run: pg_quorum resume -D \S/m,
	'... the command says what ends it');
alert('QuorumPaused');
like(typed('QuorumPaused', $third), qr/^automatic failover is on again$/m, '... one command ends it');
healthy('QuorumPaused');

# ---- the periodic check has stopped ---------------------------------------------------------

# Evaluate the alert as if the metrics had not changed for ten minutes.
{
	ok(!is_firing('QuorumCheckStopped'), 'QuorumCheckStopped does not fire while checks run');
	local $QuorumAlerts::later = 610;
	alert('QuorumCheckStopped');
	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($sockets, $port{$leader}[0], 'postgres');
	like(
		typed('QuorumCheckStopped', $leader),
		qr/^ logical replication launcher +\| +1$/m,
		'... the command counts background workers');
}

# ---- one server is down, then two -----------------------------------------------------------

stop($third);
alert('QuorumVoterLost');
like(
	typed('QuorumVoterLost', $leader),
	qr/^ ! n$third is unreachable\n +Start the member's server/m,
	'... the command names the member, and what to do');
alert('QuorumDegraded');
like(typed('QuorumDegraded', $leader), qr/^ ! n$third /m, '... the command has the cause');
alert('QuorumMemberReceivesNoWal');
like(typed('QuorumMemberReceivesNoWal', $leader), qr/n$third .*unreachable/, '... the command names it as well');
alert('QuorumNodeDown');
like(typed('QuorumNodeDown', $third), qr/no server is running in/, '... on that host it says that no server runs');
stop($other);
alert('QuorumNoPrimary');
sure('... the command names the servers to start',
	sub { typed('QuorumNoPrimary', $leader) =~ /^ no leader: .*: start n[123] or n[123]$/ms });
append_to_file(directory($third) . '/postgresql.auto.conf', "quorum.replay_delay = '1h'\n");
chmod 0640, directory($other) . $file;
start($_) for $other, $third;
healthy('QuorumNoPrimary');
like(
	log_of($other),
	qr/the password file of the replication role was accessible to its group: changed its mode to 0600$/m,
	'a password file that a group can read is closed');
is((stat directory($other) . $file)[2] & 07777, 0600, '... as the log says');
my $late = $third;
my ($make_late) = log_of($third) =~
  /this server replays its WAL without delay, although quorum.replay_delay is set\n.*Only a learner can be a delayed standby\.\n.*HINT:  Run "(.+)", and restart this server\.$/m;
ok(defined $make_late, 'a voter that is told to be late says what to type') or diag(log_of($third));

# ---- WAL replay is paused -------------------------------------------------------------------

$leader = leader();
($other, $third) = grep { $_ != $leader } 1 .. 3;
ask($other, 'SELECT pg_wal_replay_pause()');
ask($leader, q{SELECT pg_create_restore_point('x'), pg_switch_wal() FROM generate_series(1, 17)});    # 16 MB each
alert('QuorumMemberBehind');
like(typed('QuorumMemberBehind', $other),
	qr/pg_wal_replay_resume\(\)/, '... the command names what ends the pause of replay');
ask($other, 'SELECT pg_wal_replay_resume()');
healthy('QuorumMemberBehind');

# ---- archive_command fails ------------------------------------------------------------------

sub archive
{
	my ($command) = @_;
	ask($leader, "ALTER SYSTEM SET archive_command = '$command'");
	ask($leader, 'SELECT pg_reload_conf()');
	return;
}
archive('false');
ask($leader, 'SELECT pg_switch_wal()');
alert('QuorumArchiveFails');
like(typed('QuorumArchiveFails', $other), qr/^(?:FAIL|WARN) .*archive/m, '... the command says so');
archive('true');
sure('... until the archive works', sub { typed('QuorumArchiveFails', $other) !~ /WAL archiving fails for/ });

# ---- frequent elections ---------------------------------------------------------------------

# Return the leader's count of unplanned elections.  The scrape also lets increase() see counters that a restart
# has reset.
sub unplanned
{
	is_firing('QuorumManyElections');
	return join ' ', $scrapes[-1]{ 'n' . leader() } =~ /^pg_quorum_unplanned_elections_won_total (\d+)$/m;
}
run_it('pg_quorum', 'switchover', '-D', directory(leader()));
healthy('a switchover');
is(unplanned(), 0, 'a planned change does not count');
sure(
	'QuorumManyElections fires',
	sub {
		my $killed = leader();
		kill_node($killed);
		wait_until('another member leads', sub { leader() != $killed });
		start($killed);
		wait_until('the old leader is back',
			sub { (run_it('pg_quorum', 'status', '-D', directory(leader())))[0] == 0 });
		return is_firing('QuorumManyElections');
	});
sure('... the command tells why', sub { typed('QuorumManyElections', $third) =~ / n\d +leader_lost / });
alert('QuorumFailover');
sure('... the last line has the reason', sub { typed('QuorumFailover', $third) =~ / leader_changed .*: \w.*\n\z/ });
healthy('QuorumManyElections');

# ---- a voter with quorum.replay_delay set ---------------------------------------------------

run_it('pg_quorum', 'switchover', '-D', directory($late)) if leader() == $late;
sure('the hint of its log can be typed', sub { (run_it('sh', '-c', $make_late))[0] == 0 });
stop($late);
start($late);
sure('... and it replays its WAL late',
	sub { (run_it('pg_quorum', 'status', '-D', directory(leader())))[1] =~ /^ n$late .* late/m });

# ---- two clusters in one Prometheus job -----------------------------------------------------

is((run_it('pg_quorum', 'init', '--initdb', own(4), "--token-file=$token.other"))[0], 0, 'another cluster');
alert('QuorumTwoPrimaries', 1 .. 4);
unlike(typed('QuorumTwoPrimaries', 1), qr/^ n4 /m,
	'... the command shows on both servers that they have other members');
unlike(typed('QuorumTwoPrimaries', 4), qr/^ n1 /m, '... so it is another cluster');

done_testing();
