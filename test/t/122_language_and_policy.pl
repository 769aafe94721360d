# Test a cluster with Russian servers, a German terminal, databases in several encodings, and a password policy.
#
# If PostgreSQL's translations are not installed, the same tests run in English, with the German number format.

use QuorumTest;
use Encode ();
use JSON::PP qw(decode_json);
use QuorumByCommand qw(:DEFAULT command command_output command_or_bail command_succeeds file_of pg_ctl);
use QuorumPreload;
use QuorumStrict admit => ['host all app 127.0.0.1/32 scram-sha-256'];

$ENV{LOCPATH} = PostgreSQL::Test::Utils::tempdir();
run_it('localedef', '-i', 'de_DE', '-f', 'UTF-8', "$ENV{LOCPATH}/de_DE.UTF-8");
system_or_bail('cp', '-RLT', '/usr/lib/locale/C.utf8', "$ENV{LOCPATH}/de_DE.UTF-8")
  if !-e "$ENV{LOCPATH}/de_DE.UTF-8/LC_NUMERIC";
symlink('de_DE.UTF-8', "$ENV{LOCPATH}/ru_RU.UTF-8") or die $!;
$ENV{LC_ALL} = 'de_DE.UTF-8';
my $translated = (run_it('postgres', '--help'))[1] !~ /is the PostgreSQL server/;

my $headers = (run_it('pg_config', '--includedir-server'))[1] =~ s/\n//r;
my $policy = QuorumPreload::library('policy', <<'C', '-D_GNU_SOURCE', "-I$headers");
#include "postgres.h"
#include <unistd.h>
#include "commands/user.h"
#include "fmgr.h"
PG_MODULE_MAGIC;
static void check(const char *role, const char *password, PasswordType type, Datum until, bool forever)
{
	if (type != PASSWORD_TYPE_PLAINTEXT && access("../allow_hashes", F_OK) != 0)
		elog(ERROR, "the policy refuses a hash");
}
void _PG_init(void) { check_password_hook = check; }
C
my $allow_hashes = directory(1) =~ s/[^\/]+$/allow_hashes/r;
my @on_leader = ('-D', directory(1));
my $delayed = 4;

sub psql
{
	my ($conninfo, $sql) = @_;
	my (undef, $out, $err) = run_it('psql', '-XAtqw', '-d', "host=$sockets dbname=postgres $conninfo", '-c', $sql);
	return "$out$err";
}

sub credentials
{
	return join '', map { file_of(1, "pgsql_tmp.quorum/$_") } qw(secret pgpass);
}

sub wait_for_replay
{
	my $end = ask(1, 'SELECT pg_current_wal_flush_lsn()');
	return wait_until('replay', sub { (ask(2, "SELECT pg_last_wal_replay_lsn() >= '$end'") // '') eq 't' });
}

sub prepend_rule
{
	my ($number, $rule) = @_;
	system_or_bail('sed', '-i', "1i $rule", directory($number) . '/pg_hba.conf');
	return ask($number, 'SELECT pg_reload_conf()');
}

# ---- a password policy -----------------------------------------------------------------------

my $remedy = qr/credcheck\.encrypted_password_allowed/;
my @init = (
	'init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, "--token-file=$token",
	qw(--locale=C --encoding=WIN1251 --lc-messages=ru_RU.UTF-8),
	"--set=shared_preload_libraries=$policy,pg_quorum");
like(
	join(' ', command_output(@init)),
	qr/^1 .*refuses a hash.*role "quorum_replicator".*$remedy/s,
	'init names the role and the setting that a policy needs');
append_to_file($allow_hashes, '');
command_or_bail(@init);
ask(1, 'CREATE ROLE app LOGIN; ALTER ROLE app SET quorum.connect_to = leader; CREATE TABLE t ()');
prepend_rule(1, 'host all app all trust');
command_or_bail('join', place(2), @settings, '--kind=learner', "\@$token");
command_or_bail('join', place($delayed), @settings, '--delay=10h', "\@$token");
unlink $allow_hashes;

my $forwarded = "host=127.0.0.1 port=$port{2}[0] user=app options=-cquorum.connect_to=leader";
like(psql($forwarded, 'SELECT 1'), qr/role "quorum_members_log_in.*$remedy/s, 'so does a forwarded session');
like(log_of(1), qr/role "quorum_members_log_in\w+": the policy refuses a hash/, '... and the leader logs the cause');

ask(1, 'SELECT quorum.rotate(1)') // die 'step 1 has failed';
my $before = credentials();
like(
	join(' ', command_output('rotate', @on_leader, '--yes', '--wait=90')),
	qr/^1 .*role "quorum_replicator": the policy refuses a hash.*$remedy/s,
	'so does rotate');
is(credentials(), $before, '... and changes no credential');

append_to_file($allow_hashes, '');
is(psql("port=$port{1}[0]", 'BEGIN; SELECT quorum.rotate(2); ROLLBACK'), "\n", 'a step is rolled back');
is(credentials(), $before, '... without a trace');

my $passfile = directory(1) . '/pgsql_tmp.quorum/pgpass';
chmod 0400, $passfile;
like(psql("port=$port{1}[0]", 'SELECT quorum.rotate(2)'), qr/Make the file writable/, 'it needs a writable file');
chmod 0600, $passfile;
like_eventually(sub { psql($forwarded, 'SELECT quorum.is_leader()') }, qr/\At$/, 'the relaxed policy allows the proxy');

# ---- decisions -------------------------------------------------------------------------------

command_succeeds('rotate does not wait for the replay of a delayed standby', 'rotate', @on_leader, '--yes',
	'--wait=90');
like((command('history', @on_leader, '--json'))[1], qr/"member" : "n1"/, 'history sends no decimal comma');

ask(1, "ALTER SYSTEM SET ssl_ca_file = '" . ask(1, 'SHOW ssl_cert_file') . "'");
prepend_rule(1, 'hostssl all certified all cert');
like_eventually(
	sub { (command('status', '-d', "host=127.0.0.1 port=$port{1}[0] user=certified sslmode=require"))[2] },
	qr/Specify a client certificate/,
	'a missing client certificate is recognized');

# A starting standby accepts no connections while a transaction with more than 64 subtransactions is open.
my $batch = 'BEGIN;' . ('SAVEPOINT s; INSERT INTO t DEFAULT VALUES;' x 100) . "SELECT 'open';\n";
my $output = '';
my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', "host=$sockets port=$port{1}[0] dbname=postgres" ],
	'<', \my $input, '>', \$output, IPC::Run::timeout(600));
$input = $batch;
$session->pump until $output =~ /open/;
ask(1, 'CHECKPOINT');
wait_for_replay();
ask(2, 'CHECKPOINT');
pg_ctl(2, 'stop');
run_it('pg_ctl', '-D', directory(2), '-l', directory(2) . '/server.log', '-W', 'start');
like_eventually(
	sub { (command('status', @on_leader))[1] },
	qr/n2: it does not accept connections yet/,
	'a read replica that is still starting is recognized');
$session->kill_kill;

# ---- encodings -------------------------------------------------------------------------------

my $russian = $translated ? qr/\p{Cyrillic}{5}/ : qr/FATAL/;
my %severity = (UTF8 => $russian, SQL_ASCII => $russian, EUC_JP => $russian, WIN1252 => qr/\?{5}|FATAL/);
for my $encoding (sort keys %severity)
{
	ask(1, qq{CREATE DATABASE "$encoding" ENCODING '$encoding' TEMPLATE template0});
	is(psql("port=$port{1}[0] dbname=$encoding", 'CREATE EXTENSION pg_quorum'), '', "a database in $encoding");
}
ask(1, 'CHECKPOINT');
wait_for_replay();
prepend_rule(1, 'host replication all all reject');
wait_until(
	'a refused stream',
	sub {
		ask(1, 'SELECT pg_terminate_backend(pid) FROM pg_stat_replication');
		(ask(2, 'SELECT reason FROM quorum.status') // '') =~ /cannot follow.*pg_hba/;
	});

# psql removes invalid bytes from query results, but not from COPY.  decode() turns them into U+FFFD.
my $copy = 'COPY (SELECT reason FROM quorum.status UNION ALL SELECT c::text FROM quorum.check() c) TO STDOUT';
for my $encoding (sort keys %severity)
{
	like_eventually(
		sub { Encode::decode('UTF-8', psql("port=$port{2}[0] dbname=$encoding client_encoding=UTF8", $copy)) },
		qr/\A[^\x{fffd}]*cannot follow n1: $severity{$encoding}:  [^\x{fffd}]*\z/,
		"the reason is valid in $encoding, and begins with the cause");
}
like_eventually(
	sub {
		join "\n", map { $_->{reason} // '' } @{ decode_json((command('status', '--json', @on_leader))[1])->{members} };
	},
	qr/cannot follow n1: $russian/,
	'status --json converts it to UTF-8');
like(decode_json((command('status', '--json', '-h', "$sockets/\xe4", '-p', $port{1}[0]))[1])->{unanswered}[0]{address},
	qr{/\?:}, '... and replaces an invalid byte');

done_testing();
