# Test the proxy, with which any member forwards sessions to the leader.  Privileges, settings, addresses and errors
# must match those of a direct connection, and unauthorized clients must be rejected.  An existing cluster needs only
# quorum.connect_to.

use QuorumTest;
use Digest::SHA qw(hmac_sha256_hex);
use IO::Select;
use IO::Socket::INET;
use List::Util qw(max);
use POSIX ();
use QuorumByCommand qw(:DEFAULT start_psql wait_for_answer);
use QuorumQuery;
use QuorumStrict admit => ['host all all 127.0.0.1/32 scram-sha-256'];
use QuorumTicket;
use QuorumWire;
use Time::HiRes qw(time usleep);

$ENV{HOME} = PostgreSQL::Test::Utils::tempdir();    # libpq looks for certificates there, and cannot read root's home
push @settings, '--set=max_connections=30';
# Create an unencrypted cluster, so that the test can build login tickets in the format of release 1.3, and toggle TLS.
my ($rc, $out, $err) =
  run_it('pg_quorum', 'init', '--initdb', '--allow=127.0.0.1/32', '--no-encrypt', place(1), @settings,
	"--token-file=$token");
is($rc, 0, 'init') or BAIL_OUT($out . $err . log_of(1));
for my $number (2, 3)
{
	($rc, $out, $err) = run_it('pg_quorum', 'join', place($number), @settings, "\@$token");
	is($rc, 0, "join of n$number") or BAIL_OUT($out . $err);
}

my $role = 'quorum_members_log_in_by_this_name_with_the_session_of_a_client';
my $leader = leader();
my ($near, $far) = grep { $_ != $leader } 1 .. 3;
my %password = (app => 'geheim', quiet => 'leise', chief => 'alles', copier => 'kopie');
my $own = (slurp_file(directory(1) . '/pg_quorum.pgpass') =~ /([^:\n]+)\n/)[0];

sub replayed
{
	my $lsn = ask(leader(), 'SELECT pg_current_wal_flush_lsn()');
	wait_until(
		'replay',
		sub {
			return !grep { (ask($_, "SELECT pg_is_in_recovery() AND pg_last_wal_replay_lsn() < '$lsn'") // 't') ne 'f' }
			  1 .. 3;
		});
	return;
}

sub on_leader { ask($leader, $_) // die "$_\n" for @_; replayed(); return }

# Run psql as $user against a member.  Returns its output, preceded by the exit code if it failed.
sub client
{
	my ($number, $user, $sql, $more) = @_;
	local $ENV{PGPASSWORD} = $password{$user} // 'none';
	my ($code, @said) =
	  run_it('psql', '-XAtqw', '-v', 'VERBOSITY=verbose', '-d',
		"host=127.0.0.1 port=$port{$number}[0] user=$user dbname=postgres " . ($more // ''),
		'-c', $sql);
	return join '', $code ? "$code: " : '', @said;
}

# Return the seconds until the next keepalive probe on the member's end of a session's connection.
sub keepalive_due_in
{
	my ($session) = @_;
	my $client = sprintf '0100007F:%04X', $session->{socket}->sockport;
	my ($ticks) = slurp_file('/proc/net/tcp') =~ /^ *\d+: \S+ $client 01 \S+ 02:(\w+)/m;

	return defined $ticks ? hex($ticks) / POSIX::sysconf(POSIX::_SC_CLK_TCK()) : -1;
}

# Open a raw protocol session for a role that needs no password, and save its cancel key.
sub wire
{
	my ($number, $user, $from) = @_;
	my $socket =
	  IO::Socket::INET->new(LocalHost => $from // '127.0.0.1', PeerHost => '127.0.0.1', PeerPort => $port{$number}[0])
	  or die $!;
	my $session = bless { socket => $socket, buffer => '', owner => $$ }, 'QuorumQuery';

	local $ENV{PGUSER} = $user // 'wire';
	$socket->syswrite(QuorumQuery::startup('postgres'));
	while (my ($type, $body) = $session->message(time() + 20))
	{
		$session->{key} = $body if $type eq 'K';
		$session->{challenge} = $1 if $type eq 'S' && $body =~ /^quorum.challenge\0(\w+)/;
		$session->{error} = QuorumQuery::error($body) if $type eq 'E';
		last if $type eq 'Z';
	}
	return $session;
}

# Send a cancel request, and wait until the server closes the connection, as PQcancel() does.
sub cancel
{
	my ($number, $key) = @_;
	my $socket = IO::Socket::INET->new(PeerHost => '127.0.0.1', PeerPort => $port{$number}[0]) or die $!;
	$socket->syswrite(pack('NN', 8 + length $key, 80877102) . $key);
	return sysread $socket, my $nothing, 1;
}

for my $number (1 .. 3)
{
	my $file = directory($number) . '/pg_hba.conf';
	my $rules = slurp_file($file);
	open(my $to, '>', $file) or die $!;
	print $to "host all loose 127.0.0.1/32 trust\n" if $number == $near;
	print $to
	  "local all loose trust\nhost all wire,far 127.0.0.1/32 trust\nlocal all far trust\nhost all plain 127.0.0.1/32 password\nhost all legacy 127.0.0.1/32 md5\n"
	  . "hostssl all staff 127.0.0.1/32 cert map=staff\nhost all wire,far,$role 127.0.0.9/32 trust\n$rules";
	close $to or die $!;
	ask($number, 'SELECT pg_reload_conf()');
}
on_leader(
	'CREATE TABLE t (i int)',
	"CREATE ROLE app LOGIN PASSWORD 'geheim'",
	"CREATE ROLE quiet LOGIN PASSWORD 'leise'",
	"CREATE ROLE chief LOGIN SUPERUSER PASSWORD 'alles'",
	'CREATE ROLE wire LOGIN',
	'CREATE ROLE loose LOGIN',
	"CREATE ROLE copier LOGIN REPLICATION PASSWORD 'kopie'",
	q{ALTER ROLE wire SET quorum.connect_to = 'leader'},
	'CREATE ROLE far LOGIN',
	q{ALTER ROLE far SET quorum.connect_to = 'leader'},
	'GRANT ALL ON t TO app, quiet, far',
	'CREATE DATABASE silent',
	'ALTER DATABASE silent SET log_min_messages = panic');

# ---- routing with quorum.connect_to --------------------------------------------------------------

my $where = 'SELECT pg_is_in_recovery(), inet_server_port()';
is(client($near, 'app', $where), "t|$port{$near}[0]\n", 'a client is where it connects to');
is(ask($leader, "SELECT count(*) FROM pg_roles WHERE rolname = '$role'"), 0, 'no role is made for that');

# Return how often the leader was asked about four logins.  Such a connection ends before it is authorized.  Another
# connection of a member may be just at that point, so a single one proves nothing.
sub inquiries_for
{
	my ($user, $more) = @_;
	my $offset = length log_of($leader);
	client($near, $user, $where, $more) for 1 .. 4;
	my $log = substr(log_of($leader), $offset);
	return scalar grep { $log !~ /\[$_\].*connection authorized/ } $log =~ /\[(\d+)\].*identity="quorum_/g;
}

# Return the distinct outcomes of failed logins of a forwarded, an ordinary, a privileged and an unknown role.
sub failed_logins
{
	my ($more) = @_;
	local @password{qw(app quiet chief)} = ('wrong') x 3;
	my %outcomes =
	  map {
		(inquiries_for($_, $more) >= 4 ? 'asked ' : '') . client($near, $_, $where, $more) =~ s/.*FATAL:  |"$_"//gr => 1
	  } qw(app quiet chief unknown);
	return join '', sort keys %outcomes;
}

on_leader("ALTER ROLE app SET quorum.connect_to = 'leader'");
my $keeps_roles =
  start_psql($leader, 'postgres', 'BEGIN', 'ALTER ROLE quiet CONNECTION LIMIT 20', 'SELECT pg_sleep(100)');
wait_until(
	'somebody changes a role, and does not end',
	sub {
		return ask($leader,
			q{SELECT count(*) FROM pg_locks WHERE relation = 'pg_authid'::regclass AND mode = 'RowExclusiveLock'});
	});
is(client($leader, 'app', $where, 'dbname=silent'), "f|$port{$leader}[0]\n", 'a client of the leader stays');
wait_until('... and tells the members that one name may be all it knows',
	sub { return ask($near, "SELECT count(*) FROM pg_roles WHERE rolname = '$role'") });
like(log_of($leader), qr/role "$role" is ready/, "the role is not created in the client's database");
$keeps_roles->kill_kill(grace => 1);
is(client($_, 'app', $where), "f|$port{$leader}[0]\n", "by n$_ to the leader") for $near, $far;
is(client($near, 'app', 'INSERT INTO t VALUES (1) RETURNING i'), "1\n", '... which takes writes');
is(client($near, 'quiet', $where), "t|$port{$near}[0]\n", 'other roles stay');

on_leader('ALTER SYSTEM SET log_connections = on', 'SELECT pg_reload_conf()');
wait_until('connections are logged', sub { ask($leader, 'SHOW log_connections') eq 'on' });
my $failed = "password authentication failed for user \n";

# Background WAL can make the standby lag briefly, which changes the error.
is_eventually(sub { failed_logins('dbname=nowhere') }, $failed, 'a failed login causes no connection to the leader');
is( failed_logins('options=-cquorum.connect_to=leader'),
	"asked $failed",
	'... except for the leader, since a standby may not know that it lags');
ask($near, 'SELECT pg_wal_replay_pause()');
ask($leader, 'CREATE TABLE unreplayed ()') // die;
wait_until('the standby lags', sub { inquiries_for('quiet') >= 4 });
like(failed_logins(), qr/\A${failed}DETAIL: .*not have replayed.*\nHINT: .*\n\z/, '... nor on a lagging standby');
is(failed_logins('options=-cquorum.connect_to=leader'), "asked $failed", '... unless any role would be forwarded');
ask($near, 'SELECT pg_wal_replay_resume()');
on_leader('ALTER SYSTEM RESET log_connections', 'SELECT pg_reload_conf()');

is(client($near, 'quiet', $where, 'options=-cquorum.connect_to=leader'),
	"f|$port{$leader}[0]\n", '... unless the connection says so');
is(client($near, 'app', $where, 'options=-cquorum.connect_to=here'),
	"t|$port{$near}[0]\n", '... or the other way round');
like(
	client($leader, 'quiet', $where, 'options=-cquorum.connect_to=standby'),
	qr/^t\|$port{$near}[0]$|^t\|$port{$far}[0]$/m,
	'from the leader to a standby');
is(client($near, 'quiet', $where, 'options=-cquorum.connect_to=standby'),
	"t|$port{$near}[0]\n", '... where it is one already');
my $rejected = qr/^2: .*FATAL:  this standby cannot forward the session to the leader/;
like(client($near, 'chief', $where, 'options=-cquorum.connect_to=leader'),
	$rejected, 'a superuser that requests the leader is rejected');
like(
	client($leader, 'chief', q{ALTER ROLE copier SET quorum.connect_to = 'leader'}),
	qr/WARNING: .*is ignored for privileged role "copier"/,
	'ALTER ROLE warns of an ignored value');
is(ask($leader, q{SELECT count(*) FROM quorum.check() WHERE what ~ 'ignored for privileged role "copier"'}),
	1, 'check() reports an ignored value');
like(client($near, 'copier', $where, 'options=-cquorum.connect_to=leader'),
	$rejected, '... and a role that can copy all data');
on_leader('ALTER ROLE app CREATEROLE');
like(client($near, 'app', $where), $rejected, 'a role for the leader gets no session on a standby');
is(client($near, 'app', $where, "host=127.0.0.1,127.0.0.1 port=$port{$near}[0],$port{$leader}[0]"),
	"f|$port{$leader}[0]\n", '... and libpq tries its next host');
is(client($near, 'app', $where, 'options=-cquorum.connect_to=here'), "t|$port{$near}[0]\n", '... unless it asks to');
like(client($near, 'copier', $where), $rejected, 'a value for a replication role counts');
like(client($near, 'copier', $where, 'application_name=pg_quorum'), qr/^t\|/, '... except for pg_quorum itself');
on_leader('ALTER ROLE app NOCREATEROLE', q{ALTER DATABASE postgres SET quorum.connect_to = 'leader'});
is(client($near, 'chief', $where), "t|$port{$near}[0]\n", "a value for the database does not bind a superuser");
on_leader('ALTER DATABASE postgres RESET quorum.connect_to');
like(
	client($near, 'app', q{SET quorum.connect_to = 'here'}),
	qr/cannot be changed in a session/,
	'too late in a session');
on_leader(q{ALTER ROLE quiet SET quorum.connect_to = 'standby'});
{
	local $ENV{PGPASSWORD} = $password{quiet};
	is((run_it('pg_quorum', 'psql', '-D', directory($near), '-U', 'quiet', '-XAtc', $where))[1],
		"f|$port{$leader}[0]\n", 'pg_quorum psql is on the leader also for a role that reads on standbys');
}
on_leader('ALTER ROLE quiet RESET quorum.connect_to');

# ---- choosing a standby --------------------------------------------------------------------------

sub reads_on
{
	my ($there, $name) = @_;
	return is(join('', map { client($leader, 'app', $where, 'options=-cquorum.connect_to=standby') } 1 .. 6),
		"t|$port{$there}[0]\n" x 6, $name);
}

sub set_zone
{
	my ($number, $zone) = @_;
	return is((run_it('pg_quorum', 'set', "n$number", "--zone=$zone", '-D', directory($leader)))[0],
		0, "n$number is in zone $zone");
}

# This section tests zones and unreachable standbys. 471_read_fitness.pl tests the other criteria.
set_zone($near, 'a');
set_zone($far, 'b');

# A hash of the client selects one of equal standbys.  To rule out a lucky choice, move the leader to each zone in turn.
for ([ $far, 'b' ], [ $near, 'a' ])
{
	my ($there, $zone) = @$_;

	set_zone($leader, $zone);
	wait_until('readers move to the zone of the leader',
		sub { client($leader, 'app', $where, 'options=-cquorum.connect_to=standby') eq "t|$port{$there}[0]\n" });
}
reads_on($near, 'readers prefer the zone of the member that they reached');
my $kept = wire($near);
my @frozen = QuorumProcesses::of(QuorumProcesses::postmaster_of(directory($near)));
kill 'STOP', @frozen;
wait_for_answer('a standby that is not heard',
	$leader, "SELECT reachable FROM quorum.members WHERE name = 'n$near'", 'f');
my $asked = time();
reads_on($far, '... which has to be healthy');
cmp_ok(time() - $asked, '<', 20, '... or nobody tries it');    # each attempt on the frozen standby would take 5 s
is(client($far, 'app', 'INSERT INTO t VALUES (1) RETURNING i'), "1\n", 'a member that stands still holds up nobody');
kill 'CONT', @frozen;
is(($kept->answer(time() + 20, QuorumQuery::simple('SELECT 7')))[0], '7', '... and its clients continue with it');
undef $kept;
wait_for_answer('both standbys', $leader, q{SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'}, 2);

# Wait until synchronous_standby_names is stable, because all settings of two sessions are compared below.
wait_until('both are synchronous', sub { return ask($leader, 'SHOW synchronous_standby_names') =~ /,/ });
replayed();

# ---- quorum.connect_to as a cluster-wide setting -------------------------------------------------

for (
	[ 'quorum.connect_to=leader', $leader, 'one command for all clients' ],
	[ '--reset=quorum.connect_to', $near, '... which takes it back' ])
{
	my ($what, $there, $name) = @$_;

	($rc, $out, $err) = run_it('pg_quorum', 'settings', '--yes', '-D', directory($near), $what);
	is($rc, 0, "$name: done") or diag($out, $err);
	wait_until($name, sub { client($near, 'quiet', $where) =~ /\|$port{$there}[0]\n/ });
}

# ---- a forwarded session behaves like a direct one -----------------------------------------------

my $seen =
  q{SELECT session_user, current_setting('application_name'), current_setting('work_mem'), inet_client_addr(), usename, client_port > 0
	FROM pg_stat_activity WHERE pid = pg_backend_pid()};
is( client($near, 'app', $seen, "application_name='a b' options='-c work_mem=5MB'"),
	"app|a b|5MB|127.0.0.1|app|t\n",
	'name, settings and address');
is(client($near, 'far', 'SELECT inet_client_addr()', "host=$sockets"),
	"127.0.0.1\n", 'a client of the socket of a member has the address of that member');
{
	my $shown = wire($near);
	is( ask($leader,
			"SELECT member, client_host, client_ssl FROM quorum.proxied_sessions WHERE client_port = "
			  . $shown->{socket}->sockport),
		"n$near|127.0.0.1|f",
		'the view names the member and the client');
}
my $all = 'SELECT name, setting, source FROM pg_settings ORDER BY name';
is(client($near, 'app', $all), client($leader, 'app', $all), 'each setting is that of a direct connection');
on_leader(q{ALTER ROLE app SET search_path = 'of the role'}, 'ALTER ROLE app CONNECTION LIMIT 0');
like(client($near, 'app', 'SELECT 1'), qr/too many connections for role "app"/, 'limits of the role');
on_leader('ALTER ROLE app CONNECTION LIMIT -1');
is(client($near, 'app', 'SHOW search_path'), qq{"of the role"\n}, 'settings of the role');
on_leader('ALTER ROLE app RESET search_path');
like(client($near, 'app', 'SELECT 1/0'), qr/ERROR:  22012: division by zero/, 'errors');
is(client($near, 'app', 'COPY (SELECT repeat(i::text, 100) FROM generate_series(1, 20000) i) TO STDOUT') =~ tr/\n//,
	20000, 'much data');

# ---- authentication and authorization ------------------------------------------------------------

is(ask($leader, "SELECT rolcanlogin, rolsuper, rolreplication FROM pg_roles WHERE rolname = '$role'"),
	'f|f|f', 'the role of the members may do nothing');
{
	local $password{$role} = hmac_sha256_hex($role, $own);
	like(
		client($leader, $role, 'SELECT 1'),
		qr/rejected a session that another member tried to forward|server closed the connection|lost synchronization/,
		'... also with its password');
	local $password{$role} = $own;
	like(
		client($leader, $role, 'SELECT 1'),
		qr/password authentication failed/,
		'... which is not that of their own role');
	local $password{$role} = 'wrong';
	like(client($leader, $role, 'SELECT 1'), qr/password authentication failed/, '... and lets nobody in without it');
}
{
	local $password{app} = 'wrong';
	like(client($near, 'app', 'SELECT 1'), qr/password authentication failed for user "app"/, 'a wrong password');
}

# A standby whose pg_hba.conf is more permissive than the leader's must not give access to the leader.
is(client($near, 'loose', $where), "t|$port{$near}[0]\n", 'a standby that asks for no password');
like(
	client($near, 'loose', $where, 'options=-cquorum.connect_to=leader'),
	qr/FATAL:  pg_hba.conf of the target member requires different authentication/,
	'... does not open the leader');
like(
	client($near, 'loose', $where, "host=$sockets options=-cquorum.connect_to=leader"),
	qr/FATAL:  pg_hba.conf of the target member requires different authentication/,
	'... nor does its socket');

# Changes to roles and databases must apply to forwarded sessions even before the standby has replayed them.
ask($near, 'SELECT pg_wal_replay_pause()');
ask($leader, $_) // die
  for "ALTER ROLE app PASSWORD 'neu'", 'GRANT pg_write_server_files TO quiet', 'ALTER ROLE wire NOLOGIN',
  'REVOKE INSERT ON t FROM far';
my $changed_at = ask($leader, 'SELECT pg_current_wal_flush_lsn()');
wait_for_answer('the standby knows that it lags', $near, "SELECT pg_last_wal_receive_lsn() >= '$changed_at'", 't');
like(
	client($near, 'app', $where),
	qr/FATAL:  password authentication failed for user "app"/,
	'a password that has changed');
like(
	client($near, 'app', $where, 'options=-cquorum.connect_to=standby'),
	qr/FATAL:  password authentication failed for user "app"/,
	'... also for a reader');
like(client($near, 'quiet', $where, 'options=-cquorum.connect_to=leader'),
	$rejected, 'a role that can become a superuser now');
like(client($near, 'wire', $where), qr/FATAL:  role "wire" is not permitted to log in/, 'a role that is locked');
like(
	client($near, 'far', 'INSERT INTO t VALUES (1)'),
	qr/ERROR:  42501: permission denied for table t/,
	'a right that is revoked');

@password{qw(fresh plain legacy)} = qw(one two three);
ask($leader, $_) // die
  for "CREATE ROLE fresh LOGIN PASSWORD 'one'", "CREATE ROLE plain LOGIN PASSWORD 'two'",
  "SET password_encryption = md5; CREATE ROLE legacy LOGIN PASSWORD 'three'", 'CREATE DATABASE tenant',
  "ALTER DATABASE tenant SET quorum.connect_to = 'leader'", "ALTER ROLE far SET quorum.connect_to = 'here'",
  q{DO $$ BEGIN EXECUTE format('ALTER DATABASE tenant SET app.toasted = %L', (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 400) i)); END $$};
my $to_leader = 'options=-cquorum.connect_to=leader';
my $both = "host=127.0.0.1,127.0.0.1 port=$port{$near}[0],$port{$leader}[0]";
is(client($near, $_, $where, "dbname=tenant $to_leader"),
	"f|$port{$leader}[0]\n", "new role $_ and a new database work while replay is paused")
  for qw(fresh plain legacy);
{
	local @password{qw(app plain legacy)} = qw(neu wrong wrong);
	is(client($near, 'app', $where, $to_leader), "f|$port{$leader}[0]\n",
		'a new password works while replay is paused');
	is(client($near, 'app', $where, $both),
		"f|$port{$leader}[0]\n", '... or sends libpq to its next host, if only the role requests the leader');
	like(
		client($near, $_, $where, "dbname=tenant $to_leader"),
		qr/password authentication failed/,
		"a wrong password of new role $_ is rejected") for qw(plain legacy);
}
ask($leader, "ALTER ROLE app PASSWORD '$password{app}'") // die;
is(client($near, 'app', $where, $both), "f|$port{$leader}[0]\n", 'a password that is set again keeps working');
ask($leader, "ALTER ROLE app PASSWORD 'neu'") // die;
is(client($near, 'far', $where), "t|$port{$near}[0]\n", 'quorum.connect_to = here applies before it is replayed');
ask($leader, $_) // die
  for "ALTER ROLE far SET quorum.connect_to = 'leader'", 'ALTER ROLE far SET quorum.allow_proxy = off';
like(client($near, 'far', $where), $rejected, 'quorum.allow_proxy = off prevents forwarding');
like(
	client($leader, 'far', $where, 'options=-cquorum.allow_proxy=on'),
	qr/permission denied to set parameter/,
	'a client cannot override quorum.allow_proxy');
like(client($near, 'far', $where, 'options=-cquorum.allow_proxy=on'), $rejected, '... nor on a standby');
like(
	client($leader, 'far', $where, 'options=-cquorum.connect_to=standby'),
	qr/^f\|.*\nWARNING: .*quorum.connect_to is ignored because quorum.allow_proxy is off/,
	'... and a reader stays on the leader');
ask($leader, $_) // die
  for 'ALTER ROLE far RESET quorum.allow_proxy', 'ALTER ROLE wire LOGIN', 'GRANT INSERT ON t TO far';
ask($near, 'SELECT pg_wal_replay_resume()');
replayed();
$password{app} = 'neu';
is(client($near, 'app', $where), "f|$port{$leader}[0]\n", '... gets in when it is there');
like(client($near, 'quiet', $where, 'options=-cquorum.connect_to=leader'), $rejected, '... and is still rejected');

on_leader('ALTER DATABASE tenant OWNER TO plain');
is( client(
		$near, 'plain', q{CREATE TABLE owned (); SELECT pg_has_role('pg_database_owner', 'member')}, 'dbname=tenant'),
	"t\n",
	'the owner of a database has the privileges of pg_database_owner');

# ---- tickets, with which a member vouches for a client that it has authenticated -----------------

my ($secret) = split /\n/, slurp_file(directory($leader) . '/pg_quorum.secret');
my (%id, %life, $ticket, $sealed, $guest);
for my $number (1 .. 3)
{
	my $told = QuorumWire->new(port => $port{$number}[1], secret => $secret, node_id => 1000);    # an unused ID, because a removed member gets a different reply
	$told->handshake;
	$life{$number} = $told->{peer}{boot_nonce};
	$id{$number} = ask($leader, "SELECT node_id FROM quorum.members WHERE name = 'n$number'");
}
on_leader(
	'CREATE ROLE maker LOGIN CREATEROLE',
	'CREATE ROLE runner LOGIN',
	'GRANT pg_execute_server_program TO runner',
	'CREATE ROLE heir LOGIN',
	'GRANT chief TO heir');

# Act as member $near and present a ticket to the leader, with the fields in %change altered.  Returns the session's
# user, or the reason for the rejection.
sub by_ticket
{
	my (%change) = @_;
	my $member = wire($leader, $role, '127.0.0.9');
	my ($from, $to) = ($change{from} // $near, $change{to} // $leader);
	my $offset = -s directory($leader) . '/server.log';

	if (!$change{again})
	{
		$ticket = QuorumTicket::text(
			role => 'wire',
			%change,
			from => $id{$from},
			purpose => join ' ',
			$id{$from}, $change{life} // $life{$from}, $id{$to}, $life{$to}, $member->{challenge},
			$change{database} // 'postgres');
		$sealed = QuorumTicket::seal($ticket, $change{secret} // $secret);
		$sealed = QuorumTicket::change($sealed, $ticket, @{ $change{forged} }) if $change{forged};
	}
	$guest = $member;
	my (undef, $error, $type) = $member->answer(time() + 20, 'd' . pack('N', 4 + length $sealed) . $sealed);
	return ($member->answer(time() + 20, QuorumQuery::simple('SELECT session_user')))[0] if $type eq 'Z';
	return $error =~ /rejected a session that another member tried to forward/
	  && log_of($leader, $offset) =~ /tried to forward.*?DETAIL:  ([^\n]*)/s ? $1 : $error;
}

is(by_ticket(), 'wire', 'a ticket opens a session');
like(by_ticket(again => 1), qr/created for another connection/, '... once');
like(by_ticket(@$_[ 1, 2 ]), qr/created for another connection/, "... not $_->[0]")
  for [ 'on another member', to => $far ], [ 'when its member has restarted', life => 4711 ],
  [ 'for another database', database => 'shop' ];
like(
	by_ticket(forged => [ "4:wire\n", "4:loos\n" ]),
	qr/not created with the cluster secret/,
	'... not with another name in it');
like(by_ticket(secret => 'x' x 64), qr/not created with the cluster secret/, '... not by a stranger');
like(by_ticket(settings => ['work_mem']), qr/a format that/, '... not if a part is missing');
like(by_ticket(role => $_), qr/role "$_" cannot be forwarded to another member/, "... not for $_")
  for qw(chief copier maker runner heir);

like(
	by_ticket(role => 'app', password => 4711),
	qr/password authentication failed/,
	'a ticket for an outdated password is rejected');
ask($leader, 'ALTER ROLE far SET quorum.allow_proxy = off') // die;
like(
	by_ticket(role => 'far'),
	qr/cannot be forwarded to the target member/,
	'the target enforces quorum.allow_proxy too');
on_leader('ALTER ROLE far RESET quorum.allow_proxy');

# A login reads pg_db_role_setting after it has checked the role.  Block it there, and make the role a superuser.
my $chief = QuorumQuery::begin($sockets, $port{$leader}[0], time() + 20);
$chief->answer(time() + 20, $_)
  for QuorumQuery::startup('postgres'), QuorumQuery::simple('BEGIN; LOCK pg_db_role_setting');
my $comes = open(my $answered, '-|') // die $!;
if (!$comes)
{
	syswrite STDOUT, by_ticket();
	POSIX::_exit(0);
}

# Any other session that begins, such as a health probe, waits for that lock too.
wait_until(
	'a session that begins',
	sub {
		my ($pids) = $chief->answer(time() + 20, QuorumQuery::simple('SELECT pid FROM pg_locks WHERE NOT granted'));
		return grep { QuorumProcesses::title($_) =~ / wire postgres / } split /\n/, $pids;
	});
$chief->answer(time() + 20, QuorumQuery::simple('ALTER ROLE wire SUPERUSER; COMMIT'));
is(<$answered>, 'The role of the session has become a superuser.', '... nor for one that has just become a superuser');
on_leader('ALTER ROLE wire NOSUPERUSER');

# ---- a lost host, and a server that is merely slow to read ---------------------------------------

# Simulate the loss of the forwarding host: with a minimum TTL of 255, its sockets drop every incoming packet.  One
# session is idle, and the leader is about to send a result to the other.
my @lost = map { is(by_ticket(role => 'far'), 'far', 'a session of another host'); $guest } 1, 2;
$_->answer(time() + 20, QuorumQuery::simple('BEGIN; LOCK t IN SHARE MODE')) for @lost;
$lost[0]{socket}->syswrite(QuorumQuery::simple('SELECT pg_sleep(0.5)'));
$_->{socket}->setsockopt(Socket::IPPROTO_IP(), 21, 255), $_->{lost} = 1 for @lost;    # IP_MINTTL

# Keep the backend from reading for longer than the TCP_USER_TIMEOUT between members.  The session must survive, as a
# direct connection would.
my $busy = open(my $heard, '-|') // die $!;
if (!$busy)
{
	my $client = wire($near, 'far');

	# Unlike syswrite, print continues after a partial write.
	$client->{socket}->print(
		join '',
		map { QuorumQuery::simple($_) } 'SELECT pg_sleep(14)',
		q{SELECT length('} . 'x' x 20_000_000 . q{')});
	$client->answer(time() + 60, '');
	syswrite STDOUT, join ' ', map { $_ // '' } ($client->answer(time() + 60, ''))[ 0, 1 ];
	POSIX::_exit(0);
}

# The session's TCP settings apply to the client's connection, so that a lost client releases its locks in time.
{
	my $probe_between = sub {
		my ($session, $least, $most) = @_;
		return is_eventually(
			sub { my $due = keepalive_due_in($session); $due > $least && $due <= $most ? 'in time' : $due },
			'in time', $_[3]);
	};

	on_leader('ALTER ROLE wire SET tcp_keepalives_idle = 300');
	my $forwarded = wire($near);
	$probe_between->($forwarded, 0, 300, "the role's keepalives apply to the client of a forwarded session");
	on_leader('ALTER ROLE wire RESET tcp_keepalives_idle');
	$forwarded->answer(time() + 20, QuorumQuery::simple('SET tcp_keepalives_idle = 30000'));
	$probe_between->($forwarded, 29000, 30000, '... and so does a later SET');
	$forwarded->answer(time() + 20, QuorumQuery::simple('SET tcp_keepalives_idle = 0'));
	$probe_between->($forwarded, 0, 29000, '... or a return to the default');
}

# ---- TLS --------------------------------------------------------------------------------------------------

sub set_tls
{
	my ($how, @numbers) = @_;

	for my $number (@numbers)
	{
		my $dir = directory($number);
		system_or_bail(
			qw(openssl req -new -x509 -days 9 -nodes -subj /CN=127.0.0.1 -keyout), "$dir/server.key",
			'-out', "$dir/server.crt") if !-e "$dir/server.crt";
		ask($number, $_) for "ALTER SYSTEM SET ssl = $how", 'SELECT pg_reload_conf()';
		wait_until("ssl = $how",
			sub { return (client($number, 'quiet', 'SELECT 1', 'sslmode=require') eq "1\n") == ($how eq 'on') });
	}
	return;
}

my $encrypted = 'SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()';
set_tls('on', $near);
like(
	client($near, 'app', 'SELECT 1', 'sslmode=require'),
	qr/FATAL:  this member cannot forward the session to another member without TLS/,
	'what came by TLS goes on by TLS');
is(client($near, 'app', $encrypted, 'sslmode=disable'), "f\n", '... and what did not need not');
set_tls('on', $leader);
is(client($near, 'app', $encrypted, 'sslmode=require channel_binding=require'), "t\n", 'TLS between the members, too');
is(client($near, 'app', 'COPY (SELECT repeat(i::text, 100) FROM generate_series(1, 20000) i) TO STDOUT') =~ tr/\n//,
	20000, '... with much data');

# The client's certificate is self-signed, and serves as the authority of both servers.
my $cert = "$ENV{HOME}/alice";
system_or_bail(qw(openssl req -new -x509 -days 9 -nodes -subj /CN=alice -keyout), "$cert.key", '-out', "$cert.crt");
chmod 0600, "$cert.key";
on_leader('CREATE ROLE staff LOGIN', q{ALTER ROLE staff SET quorum.connect_to = 'leader'});

sub certificate_login
{
	my ($number, $authority, $map, $expected, $name) = @_;

	append_to_file(directory($number) . '/pg_ident.conf', $map);
	ask($number, $_) for "ALTER SYSTEM SET ssl_ca_file = '$authority'", 'SELECT pg_reload_conf()';
	return ok(
		wait_until(
			$name,
			sub { client($near, 'staff', $where, "sslmode=require sslcert=$cert.crt sslkey=$cert.key") =~ $expected }),
		$name);
}
certificate_login(
	$near, "$cert.crt",
	"staff alice staff\n",
	qr/does not accept the client certificate/,
	'the leader verifies the client certificate');
certificate_login($leader, "$cert.crt", '', qr/does not map the name/, 'pg_ident.conf of the leader applies');
certificate_login($leader, "$cert.crt", "staff alice staff\n", qr/^f/,
	'a certificate that both accept opens a session');
ask($_, 'ALTER SYSTEM RESET ssl_ca_file') for $near, $leader;
set_tls('off', $near, $leader);

# ---- cancel requests ------------------------------------------------------------------------------------

# Send one or two cancel requests during or just after a statement.  They must never cancel the next statement.
srand($ENV{SEED} // 1);
my $session = wire($near);
my ($rounds, $cancelled, $ended, $wrong) = ($ENV{CANCELS} // 50, 0, 0, 0);
for my $round (1 .. 10 * $rounds)
{
	last if $round > $rounds && $cancelled > $rounds / 10;

	# On a busy machine most cancel requests arrive too late, so add rounds with ever longer statements.
	my $seconds = 0.03 + ($round > $rounds ? 0.003 * ($round - $rounds) : 0);
	$session->{socket}->syswrite(QuorumQuery::simple("SELECT pg_sleep($seconds)"));
	usleep(rand 40_000);
	cancel($near, $session->{key}) for 0 .. rand 2;
	my ($answer, $error, $type) = $session->answer(time() + 20, '');
	$error =~ /canceling statement due to user request/ ? $cancelled++ : $error ne '' ? $wrong++ : $ended++;
	($answer, $error, $type) = $session->answer(time() + 20, QuorumQuery::simple('SELECT 7'));
	$wrong++ if ($answer // '') ne '7';
	last if $type ne 'Z';
}
is($wrong, 0, 'cancel requests end statements, and no session') or diag("cancelled $cancelled, ended $ended");
cmp_ok($cancelled, '>', $rounds / 10, '... many of them') or diag("cancelled $cancelled, ended $ended");

# ---- the session's state on the forwarding member ------------------------------------------------

sub shown
{
	my ($state, $name) = @_;
	return wait_until($name,
		sub { return (ask($near, q{SELECT state FROM pg_stat_activity WHERE usename = 'wire'}) // '') eq $state });
}

on_leader(
	'CREATE TABLE slow (i int)',
	q{CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(100); RETURN NULL; END'},
	'CREATE TRIGGER wait AFTER INSERT ON slow EXECUTE FUNCTION wait()',
	'GRANT ALL ON slow TO wire');
shown('idle', 'a session that rests');
$session->answer(time() + 20, QuorumQuery::simple('BEGIN'));
shown('idle in transaction', 'a transaction that rests');
$session->answer(time() + 20, QuorumQuery::simple('COMMIT'));

# Drivers recognize their own notifications by comparing the sender's PID with the PID in BackendKeyData.
$session->{socket}->syswrite(QuorumQuery::simple('LISTEN own; NOTIFY own'));
my @notified;
while (my ($type, $body) = $session->message(time() + 20))
{
	push @notified, unpack 'N', $body if $type eq 'A';
	last if @notified && $type eq 'Z';
}
is("@notified", unpack('N', $session->{key}), 'a client recognizes its own notifications');

# With the extended protocol, a driver may send the Sync for COPY FROM only after the data.
my $bytes = sub {
	return join '', map { substr($_, 0, 1) . pack('N', 3 + length $_) . substr $_, 1 } @_;
};
$session->{socket}->syswrite($bytes->("P\0COPY slow FROM STDIN\0\0\0", "B\0\0" . "\0" x 6, "E\0" . "\0" x 4, 'H'));
while (my ($type) = $session->message(time() + 20)) { last if $type eq 'G' }
$session->{socket}->syswrite($bytes->("d1\n", 'c', 'S'));
shown('active', 'a copy that is not over');
ask($near, q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'wire'});
is(($session->message(time() + 20))[0], undef, 'who waits for an answer gets none from a member that ends the session');
wait_for_answer('the statement ends, too',
	$leader, q{SELECT count(*) FROM pg_stat_activity WHERE usename = 'wire'}, '0');
$session = wire($near);

# Execute can commit without a Sync, so a client that has only sent Flush waits for an answer too.
$session->{socket}->syswrite($bytes->("P\0SELECT pg_sleep(99)\0\0\0", "B\0\0" . "\0" x 6, "E\0" . "\0" x 4, 'H'));
shown('active', 'a statement without Sync');
ask($near, q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'wire'});
is(($session->message(time() + 20))[0], undef, 'a client that waits after Flush gets no error');
$session = wire($near);

wait_for_answer('a lost host leaves no lock behind',
	$leader, q{SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass AND mode = 'ShareLock'}, '0');

# If the client disconnects during a statement, the statement must still complete, as on a direct connection.
my $vanishes = wire($near, 'far');
$chief->answer(time() + 20, QuorumQuery::simple('SELECT pg_advisory_lock(77)'));
$vanishes->{socket}->syswrite(QuorumQuery::simple('INSERT INTO t SELECT 77 FROM pg_advisory_xact_lock(77)'));
wait_until(
	'its statement',
	sub {
		return ask($leader,
			q{SELECT count(*) FROM pg_stat_activity WHERE usename = 'far' AND query ~ '77' AND state = 'active'});
	});
undef $vanishes;
$chief->answer(time() + 20, QuorumQuery::simple('SELECT pg_advisory_unlock(77)'));
wait_for_answer(
	'a client that vanishes in a statement leaves the member', $near,
	q{SELECT count(*) FROM pg_stat_activity WHERE usename = 'far'}, '0');
wait_until(
	'... and the leader',
	sub { return ask($leader, q{SELECT count(*) FROM pg_stat_activity WHERE query ~ '77' AND usename = 'far'}) eq '0' }
);
is(ask($leader, 'SELECT count(*) FROM t WHERE i = 77'), 1, '... whose statement is carried out');

# ---- a client that does not read ------------------------------------------------------------------------

# A proxy that is blocked writing to its client must not block the replay of DROP DATABASE.  Drop the database first,
# because on the leader itself a backend that is blocked in a write would make DROP DATABASE wait.
on_leader('CREATE DATABASE gone');
ask($near, 'SELECT pg_wal_replay_pause()');
wait_until('replay has paused', sub { return ask($near, 'SELECT pg_get_wal_replay_pause_state()') eq 'paused' });
ask($leader, 'DROP DATABASE gone') // die;
$session->{socket}
  ->syswrite(QuorumQuery::simple(q{COPY (SELECT repeat('x', 1000) FROM generate_series(1, 100000)) TO STDOUT}));
my $process = ask($near, q{SELECT pid FROM pg_stat_activity WHERE usename = 'wire'});
my $line = sprintf ':%04X [0-9A-F]+:%04X \d\d', $port{$near}[0], $session->{socket}->sockport;
my ($queued, $full) = (0, 0);
wait_until(
	'a full connection',
	sub {
		my ($now) = slurp_file('/proc/net/tcp') =~ /$line ([0-9A-F]+):/;
		$full = hex $now && $now eq $queued ? $full + 1 : 0;
		$queued = $now;
		kill 'USR1', $process;    # wake the proxy, so that it also fills the rest of the socket buffer
		return $full == 10;
	});
ask($near, 'SELECT pg_wal_replay_resume()');
wait_for_answer(
	'a client that does not read holds up no replay', $near,
	q{SELECT count(*) FROM pg_database WHERE datname = 'gone'}, '0');

# ---- connection limits ---------------------------------------------------------------------------

# Fill a server's connection slots, and return the next client's error.  Retry, because an internal session may end and
# free a slot.
sub when_full
{
	my ($others, @place) = @_;
	my $answer = '';

	push @$others, map { wire(@place) } 1 .. 30;
	for (1 .. 20)
	{
		$answer = client($near, 'app', 'SELECT 1');
		last if $answer =~ /FATAL/;
		push @$others, wire(@place);
	}
	return $answer;
}

my @others;
like(
	when_full(\@others, $leader),
	qr/FATAL:  (the leader has no free connection slot for this session|remaining connection slots are reserved)/,
	'no connection is left on the leader');
@others = ();
undef $session;
like(
	when_full(\@others, $near, 'loose'),
	qr/FATAL:  (sorry, too many clients|remaining connection slots are reserved)/,
	'... or on the member');

# Fill a standby's connection slots until a reader is routed elsewhere, and check where it ends up.
sub passes_over
{
	my ($there, $name) = @_;
	my $answer;

	wait_until(
		'a full standby',
		sub {
			push @others, wire($near, 'loose'), $there =~ /^f/ ? wire($far) : ();
			$answer = client($leader, 'app', $where, 'options=-cquorum.connect_to=standby');
			return $answer eq $there || $answer !~ /^t/;
		});
	return is($answer, $there, $name);
}
passes_over("t|$port{$far}[0]\n", 'a standby that is full is passed over');
{
	local $ENV{PGOPTIONS} = '-cquorum.connect_to=here';
	push @others, map { wire($far) } 1 .. 30;
	passes_over("f|$port{$leader}[0]\n", '... and if all are, readers get the leader');
}
undef @others;

# ---- the proxy role is repaired automatically ----------------------------------------------------

on_leader("DROP ROLE $role");
run_it('pg_quorum', 'pause', '-D', directory($leader));    # otherwise the leader would resign while replication is stalled
my @receivers = map { ask($_, 'SELECT pid FROM pg_stat_wal_receiver') } $near, $far;
QuorumProcesses::suspend(@receivers);
client($leader, 'app', 'SELECT 1');
wait_until(
	'who makes it again is ended while its commit waits, as by DROP DATABASE',
	sub {
		return ask($leader,
			q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'pg_quorum role' AND wait_event = 'SyncRep'}
		);
	});
kill 'CONT', @receivers;
run_it('pg_quorum', 'resume', '-D', directory($leader));
is(client($near, 'app', $where), "f|$port{$leader}[0]\n", 'the role is made again');
unlike(log_of($leader), qr/PANIC/, '... and the server runs on');
on_leader("ALTER ROLE $role PASSWORD 'anders' VALID UNTIL '2001-01-01'");
is(client($near, 'app', $where), "f|$port{$leader}[0]\n", '... and gets the right password');

# VACUUM or ANALYZE of a catalog can remove this file.  Until a login has rebuilt it, authentication can use no index.
on_leader("DROP ROLE $role");
unlink map { directory($_) . '/global/pg_internal.init' } $leader, $near;
is(client($near, 'app', $where), "f|$port{$leader}[0]\n", 'the role is created without the relation cache file');
unlike(log_of($leader), qr/cannot read pg_class/, '... and no login fails for lack of that file');

# ---- results for the lost host and the slow reader above -----------------------------------------

is(join('', <$heard>), '20000000 ', 'a server that does not read for long ends no session');
wait_for_answer('a lost host leaves no session behind',
	$leader, q{SELECT count(*) FROM pg_stat_activity WHERE usename = 'far'}, '0');

# ---- a rotation, which ends all forwarded sessions -------------------------------------------------------

is((run_it('pg_quorum', 'rotate', '-D', directory($leader), '--yes'))[0], 0, 'new passwords for the members');
{
	local $password{$role} = hmac_sha256_hex($role, $own);
	like(client($leader, $role, 'SELECT 1'), qr/password authentication failed/, '... here, too');
}
is(client($near, 'app', $where), "f|$port{$leader}[0]\n", '... and sessions are passed on');

# ---- a planned restart of the member ---------------------------------------------------------------------

{
	my ($idle, $open) = map { wire($near) } 1, 2;
	$open->answer(time() + 20, QuorumQuery::simple('BEGIN'));
	my $restart = IPC::Run::start([ 'pg_quorum', 'restart', "n$near", '--yes', '-D', directory($leader) ],
		'<', \'', '>', \$out, '2>', \$err);
	like(($idle->message(time() + 60))[1] // 'nothing', qr/57P01/, 'a restart ends an idle session');
	is(join('|', ($open->answer(time() + 20, QuorumQuery::simple('COMMIT')))[ 1, 2 ]),
		'|Z', 'a restart lets a transaction commit');
	like(($open->message(time() + 20))[1] // 'nothing', qr/57P01/, 'the session ends after its transaction');
	$restart->finish or diag($out, $err);
}

# ---- the leader changes ---------------------------------------------------------------------------------

# A frozen leader closes no connections, so the proxy itself must end this idle session.
my $resting = wire($near);

# This client sends a Flush message every 50 ms, so the proxy's periodic check of idle sessions never runs.
my $restless = wire($near);
my $sender = fork // die "fork: $!\n";
if ($sender == 0)
{
	usleep(50_000) while $restless->{socket}->syswrite('H' . pack 'N', 4);
	POSIX::_exit(0);
}
kill 'STOP', QuorumProcesses::of(QuorumProcesses::postmaster_of(directory($leader)));
my $limit = `pg_config --version` =~ / (\d+)/ && $1 >= 17 ? 'options=-ctransaction_timeout=300ms' : '';
my $begun = time();
my $waiting = open(my $served, '-|') // die $!;
if (!$waiting)
{
	syswrite STDOUT, join ' ', reverse client($near, 'app', $where, $limit), time();
	POSIX::_exit(0);
}

# Meanwhile, record when the next leader is ready.  Skip the old leader, which is frozen.
leader($leader);
my $elected = time();
my ($served_at, $answer) = split / /, join('', <$served>), 2;
like($answer, qr/^f/, 'who waits for the next leader has no transaction that takes too long');
is(client($_, 'app', 'INSERT INTO t VALUES (2) RETURNING i'), "2\n", "by n$_ to the next leader") for $near, $far;

# The proxy must not wait for its login to the old leader to time out after 5 s.  Allow more time if the election was
# slow.
cmp_ok($served_at, '<', max($begun + 4.9, $elected + 3), '... in time');
cmp_ok(time() - $begun, '<', 4.5, '... including the election') if $ENV{TIMING};
like(($resting->message(time() + 20))[1] // 'nothing', qr/57P01/, 'a session at rest leaves one that stands still');
ok(IO::Select->new($restless->{socket})->can_read(20),
	'the leader change itself ends a forwarded session, not a periodic check');
kill 'KILL', $sender;
waitpid $sender, 0;
kill_node($leader);
$leader = leader($leader);
$near = $far if $near == $leader;

$resting = wire($near);
my $working = wire($near);
$working->{socket}->syswrite(QuorumQuery::simple('SELECT pg_sleep(100)'));
wait_for_answer('a statement', $leader,
	q{SELECT count(*) FROM pg_stat_activity WHERE query ~ 'sleep.100' AND state = 'active'}, 2);
kill_node($leader);
like(($resting->message(time() + 20))[1] // 'nothing', qr/57P01/, 'a session at rest hears why it ends');
is(($working->message(time() + 20))[0], undef, '... and one that waits for an answer does not');

# The last member has no leader.  Its error must make libpq try the next host, where nothing listens.
like(
	client($near, 'far', $where, "host=127.0.0.1,127.0.0.1 port=$port{$near}[0],$port{$leader}[0]"),
	qr/cannot be reached from this member.*port $port{$leader}[0] failed/s,
	'a member without a leader sends libpq to the next host');

done_testing();
