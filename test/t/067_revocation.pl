# Test that removing a member or rotating the secret revokes all access that depended on it (rule K9).  The
# rotation follows the manual's procedure for a leaked token.  Also test that another library's authentication
# hook can reject a forwarded session.

use QuorumTest;
use Digest::SHA qw(hmac_sha256 sha256);
use FindBin;
use MIME::Base64;
use QuorumByCommand;
use QuorumPreload;
use QuorumQuery;
use QuorumRotation qw(succeeds password_of secret_of);
use QuorumStrict without => ['rules'];    # the members' roles must be rejected without TLS although other rules match

my $headers = (run_command([qw(pg_config --includedir-server)]))[0];
my $guard = QuorumPreload::library('guard', <<'C', "-I$headers");
#include "postgres.h"
#include <unistd.h>
#include "fmgr.h"
#undef ENABLE_GSS
#include "libpq/auth.h"
PG_MODULE_MAGIC;
static ClientAuthentication_hook_type previous;
static void guard(Port *port, int status)
{
	if (access(psprintf("locked.%s", port->user_name), F_OK) == 0)
		elog(FATAL, "locked before the other hooks");
	if (previous)
		previous(port, status);
	if (access(psprintf("locked_late.%s", port->user_name), F_OK) == 0)
		elog(FATAL, "locked after the other hooks");
}
void _PG_init(void) { previous = ClientAuthentication_hook; ClientAuthentication_hook = guard; }
C

s/lease_duration=\K\d+/5000/ for @settings;    # avoid spurious elections on a busy machine
succeeds('init', '--initdb', place(1), @settings, '--allow=127.0.0.1/32',
	"--set=shared_preload_libraries=pg_quorum,$guard",
	"--token-file=$token");
ask(1, q{CREATE ROLE app LOGIN PASSWORD 'app'; ALTER ROLE app SET quorum.connect_to = leader}) // die;
succeeds('join', place($_), @settings, "\@$token") for 2, 3;
ask(1, 'SELECT quorum.pause()') // die;    # n1 remains the leader

chomp(my $leaked = password_of(1));
my @running;
END { local $?; $_->kill_kill for @running }

sub conninfo
{
	my ($number, $user, $more) = @_;
	my $password = $user eq 'quorum_replicator' ? $leaked : $user;
	return "host=127.0.0.1 port=$port{$number}[0] dbname=postgres user=$user password=$password " . ($more // '');
}

# Open a new session, and return the port of the server that runs it, or the error message.
sub try_login
{
	my (@where) = @_;
	return join '', (run_it('psql', '-XAtqw', '-d', conninfo(@where), '-c', 'SELECT inet_server_port()'))[ 1, 2 ];
}

sub sessions_on
{
	my ($number) = @_;
	return ask(
		$number, q{SELECT string_agg(substr(application_name, 6), ' ' ORDER BY application_name) FROM pg_stat_activity
		WHERE application_name ~ '^held ' AND (wait_event = 'PgSleep' OR backend_type = 'walsender')}) // 'no answer';
}

# Open a session through member $via, and wait until it runs on member $on.
sub hold
{
	my ($name, $on, $via, $user, $more) = @_;
	my $conninfo = conninfo($via, $user, "application_name='held $name' " . ($more // ''));
	my @command =
	  $name =~ /stream/
	  ? ('pg_receivewal', '--no-loop', '-D', PostgreSQL::Test::Utils::tempdir())
	  : ('psql', '-X', '-c', 'SELECT pg_sleep(300)');

	push @running,
	  IPC::Run::start([ @command, '-d', $conninfo ], '<', '/dev/null', '>', '/dev/null', '2>', '/dev/null');
	return wait_until("session $name", sub { sessions_on($on) =~ /\b$name\b/ });
}

sub proof_of
{
	my ($number) = @_;
	return "options='-c quorum.owner_proof=" . ask($number, 'SHOW quorum.owner_proof') . "'";
}

sub has_table
{
	my ($number, $table) = @_;
	return ask($number, "SELECT count(*) FROM pg_class WHERE relname = '$table'");
}

# ---- members need TLS ----

# The rules of initdb would accept any role from this address without TLS.
like(try_login(2, @$_[ 0, 1 ]), qr/pg_hba.conf rejects .*no encryption/, "a new cluster rejects $_->[2] without TLS")
  for [ 'quorum_replicator', 'sslmode=disable', 'a session' ],
  [ 'quorum_replicator', 'sslmode=disable replication=true', 'a stream' ],
  [ 'quorum_members_log_in_by_this_name_with_the_session_of_a_client', 'sslmode=disable', 'a proxy' ];

# ---- the login checks of other libraries ----

wait_until('forwarding', sub { try_login($_, 'app') eq "$port{1}[0]\n" }) for 2, 3;
for my $case ([ 1, 'locked', 'before' ], [ 1, 'locked_late', 'after' ], [ 2, 'locked_late', 'after' ])
{
	my ($number, $file, $when) = @$case;

	append_to_file(directory($number) . "/$file.app", '');
	like(
		try_login(2, 'app'),
		qr/locked $when the other hooks/,
		"a library that is loaded later rejects a forwarded session: $file on n$number");
	unlink directory($number) . "/$file.app";
}

# ---- a removed member ----

hold('direct', 1, 1, 'app');
hold("forwarded$_", 1, $_, 'app') for 2, 3;
hold("superuser$_", 1, 1, 'quorum_replicator', proof_of($_)) for 2, 3;
my $unused_proof = proof_of(3);
my $stream = ask(1, q{SELECT pid FROM pg_stat_replication WHERE application_name = 'quorum_2'});

# Suspend n3's quorum worker, so that n3 does not learn of its removal and keeps using its credentials.
my ($worker) = QuorumProcesses::titled(QuorumProcesses::postmaster_of(directory(3)), QuorumProcesses::worker_title());
QuorumProcesses::suspend($worker);
succeeds('remove', 'n3', '-D', directory(1), '--yes');
is_eventually(
	sub { sessions_on(1) },
	'direct forwarded2 superuser2',
	'the sessions that came through a removed member end');
is_eventually(sub { ask(1, q{SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'quorum_3'}) },
	'0', '... and its slot is dropped');
is(ask(1, q{SELECT pid FROM pg_stat_replication WHERE state <> 'startup'}),
	$stream, '... and only the stream of the other standby remains');
ask(1, 'CREATE TABLE after_removal ()') // die;

my $rejected_stream = qr/with ID 3\n.*That server is not a member of the cluster/;
ok(wait_until('a new stream', sub { log_of(1) =~ $rejected_stream }), 'it cannot stream again');
like(
	try_login(1, 'quorum_replicator', $unused_proof),
	qr/That server is not a member of the cluster/,
	'... nor open a superuser session');
unlike(try_login(3, 'app'), qr/^\d+$/, '... nor forward a session');
like(log_of(1), qr/The forwarding server is not a member of the cluster/, '... because the leader rejects its ticket');

kill 'CONT', $worker;
wait_until('n3 learns of its removal', sub { (ask(3, 'SELECT reason FROM quorum.status') // '') =~ /removed/ });

# ---- a leaked token ----

ask(1, q{CREATE ROLE intruder LOGIN SUPERUSER PASSWORD 'intruder'}) // die;
ask(2, q{SELECT pg_create_physical_replication_slot('intruder')}) // die;
hold('intruder', 1, 1, 'intruder');
hold($_, 1, 1, 'quorum_replicator') for 'sql', 'stream';
hold($_, 2, 2, 'quorum_replicator') for 'sql', 'stream';

# Begin a SCRAM exchange with the leaked password.  The returned function completes it, and returns the server's error.
sub begin_login
{
	local $ENV{PGUSER} = 'quorum_replicator';
	my $session = QuorumQuery::begin($sockets, $port{1}[0], time() + 30);
	my $first = 'n=,r=nonce';
	my $send = sub { $session->{socket}->syswrite('p' . pack('N', 4 + length $_[0]) . $_[0]) };

	$session->answer(time() + 30, QuorumQuery::startup('template1'));
	$send->("SCRAM-SHA-256\0" . pack('N/a*', "n,,$first"));
	my $challenge = substr(($session->message(time() + 30))[1], 4);
	my ($nonce, $salt, $rounds) = $challenge =~ /^r=(.*),s=(.*),i=(\d+)$/;
	my $salted = my $block = hmac_sha256(decode_base64($salt) . "\0\0\0\1", $leaked);
	$salted ^= ($block = hmac_sha256($block, $leaked)) for 2 .. $rounds;
	my $key = hmac_sha256('Client Key', $salted);
	return sub {
		$send->("c=biws,r=$nonce,p="
			  . encode_base64($key ^ hmac_sha256("$first,$challenge,c=biws,r=$nonce", sha256($key)), ''));
		$session->message(time() + 30);    # the server's signature
		return ($session->answer(time() + 30, ''))[1];
	};
}

my $hba = directory(1) . '/pg_hba.conf';
my $rules = slurp_file($hba);
unlink $hba;
append_to_file($hba, "local template1 quorum_replicator scram-sha-256\n$rules");
ask(1, q{ALTER SYSTEM SET authentication_timeout = '10min'});
ask(1, 'SELECT pg_reload_conf()');
wait_until('the reload', sub { ask(1, 'SHOW authentication_timeout') eq '10min' });
is(begin_login()->(), '', 'the leaked password works');
my $complete_login = begin_login();
$unused_proof = proof_of(2);
my $rejections = () = log_of(1) =~ /$rejected_stream/g;

my ($procedure) = slurp_file("$FindBin::RealBin/../../docs/security.md") =~ /^## If a token has leaked\n(.*?)^## /ms;
my ($terminate, $inspect) = $procedure =~ /```sql\n(.*?)```/sg;
is(scalar(() = $procedure =~ /^\d\. Run `pg_quorum rotate`/mg), 2, 'the procedure has two rotations');

# Rotate from a standby, where the command's own connection to the leader uses the credentials being replaced.
is( succeeds('rotate', '-D', directory(2), '--yes'),
	"every member accepts the new credentials\nthe new credentials are in use\nthe old credentials are revoked\n",
	'the first rotation');
is_eventually(
	sub { sessions_on(1) },
	'direct intruder',
	'... ends the sessions of the old password, proofs and tickets on the leader');
is_eventually(sub { sessions_on(2) }, '', '... and on a standby');
is_eventually(
	sub {
		ask(1,
			"SELECT count(*) FILTER (WHERE pid <> $stream), count(*) FROM pg_stat_replication WHERE state = 'streaming'"
		);
	},
	'1|1',
	'... and the standby has a new stream');
like($complete_login->(), qr/password authentication failed/, 'a login that began before the rotation fails');
like(try_login($_, 'quorum_replicator'), qr/password authentication failed/, "the leaked password fails on n$_")
  for 1, 2;
chomp($leaked = password_of(1));
like(
	try_login(1, 'quorum_replicator', $unused_proof),
	qr/the proof of a member's superuser is refused/,
	'a proof under the old secret fails');
is(try_login(2, 'app'), "$port{1}[0]\n", 'new sessions are forwarded');
is(scalar(() = log_of(1) =~ /$rejected_stream/g),
	$rejections, 'a server that knows of its removal has stopped connecting');

sub on_each_member
{
	my ($sql) = @_;
	return join '',
	  map { join '', (run_it(\$sql, 'psql', '-XAtq', '-h', $sockets, '-p', $port{$_}[0], '-d', 'postgres'))[ 1, 2 ] } 1,
	  2;
}

unlike(on_each_member($terminate), qr/ERROR|FATAL/, 'the statement that terminates sessions runs');
is_eventually(sub { sessions_on(1) }, '', '... and ends that of a role that the intruder has created');
my $found = on_each_member($inspect);
like($found, qr/^intruder\|t\|.*^intruder\|physical/ms, 'the queries of the manual show the role and the slot');
unlike($found, qr/ERROR|^quorum_\d/m, '... but no error, and no slot of a member');

my $secret = secret_of(1);
unlike(succeeds('rotate', '-D', directory(1), '--yes'),
	qr/error|warning|FATAL/, 'the command does not complain that its own sessions end');
isnt(secret_of(2), $secret, 'the second rotation replaces the secret that the intruder could have read');
is((run_it('pg_quorum', 'status', "--token=\@$token"))[0], 3, 'the leaked token reaches no member');
ask(1, 'CREATE TABLE after_rotation ()') // die;
is_eventually(sub { has_table(2, 'after_rotation') }, '1', 'the standby receives new WAL');
is(has_table(3, 'after_removal'), '0', 'the removed server has received nothing');

done_testing();
