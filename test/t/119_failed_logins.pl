# Test what pg_quorum prints when a member rejects its login: no warning during a restart, a single warning for
# a persistent failure, and a problem in "status".  It may suggest a clone only for corrupt catalogs.
# Also test at which address and in which database -D logs in, and that it waits for a restarting member.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand qw(:DEFAULT saved_databases succeeds);
use QuorumPreload;

# TCP logins fail as long as a file with the name of the fault is in the data directory.  The file "held"
# prolongs a restart for one login of the command per byte, also on the socket.
chomp(my $headers = (run_it('pg_config', '--includedir-server'))[1]);
my $library = QuorumPreload::library('failing_logins', <<'C', "-I$headers");
#include "postgres.h"
#include <sys/stat.h>
#include <unistd.h>
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"
PG_MODULE_MAGIC;
static bool is_tcp(void)
{
	LOCAL_FCINFO(call, 0);
	InitFunctionCallInfoData(*call, NULL, 0, InvalidOid, NULL, NULL);
	(void) inet_client_port(call);
	return !call->isnull;
}
static char *server_address(void)
{
	LOCAL_FCINFO(call, 0);
	InitFunctionCallInfoData(*call, NULL, 0, InvalidOid, NULL, NULL);
	return TextDatumGetCString(DirectFunctionCall1(network_host, inet_server_addr(call)));
}
void _PG_init(void)
{
	struct stat held;
	if (strcmp(application_name, "pg_quorum") == 0 && stat("held", &held) == 0 && truncate("held", held.st_size - 1) == 0)
		ereport(FATAL, errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg("still starting up"));
	if (!is_tcp() || !OidIsValid(MyDatabaseId))
		return;
	if (strcmp(application_name, "own_conninfo") == 0 && access("pg_quorum.joining", F_OK) == 0)
		ereport(FATAL, errcode(ERRCODE_INVALID_PASSWORD), errmsg("only the token is accepted"));
	if (access(psprintf("closed_at_%s", server_address()), F_OK) == 0)
		ereport(FATAL, errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION), errmsg("closed at this address"));
	if (access("restarting", F_OK) == 0)
	{
		ereport(WARNING, errcode(ERRCODE_ADMIN_SHUTDOWN), errmsg("immediate shutdown"));
		ereport(FATAL, errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg("starting up"));
	}
	if (access("locked_out", F_OK) == 0)
	{
		ereport(WARNING, errmsg("some other warning"));
		ereport(FATAL, errcode(ERRCODE_INVALID_PASSWORD), errmsg("locked out"));
	}
	(void) !link("locked_out_after_one_login", "locked_out");
	if (access("banned", F_OK) == 0)
		elog(FATAL, "account is banned");
	if (access("base/1/damaged", F_OK) == 0)
		ereport(FATAL, errcode(ERRCODE_DATA_CORRUPTED), errmsg("invalid page"));
}
C

# Run a command on n1 while member $number has the fault, and return all that it prints.
sub output_with_fault
{
	my ($number, $fault, $command) = @_;
	my $file = directory($number) . "/$fault";

	append_to_file($file, '');
	my (undef, $out, $err) = run_it('pg_quorum', $command, '-D', directory(1));
	unlink $file or die "$file: $!\n";
	return $out . $err;
}

push @settings, "--set=session_preload_libraries=$library";
my @init = ('pg_quorum', 'init', place(1), "--token-file=$token");
succeeds('init', @init, '--initdb', @settings, '--allow=127.0.0.1/32', '--set=listen_addresses=127.0.0.2,127.0.0.1');

my $output = output_with_fault(1, 'restarting', 'status');
like($output, qr/n1 +leader/, 'status reaches a server that has started between two attempts');
unlike($output, qr/Unix socket is used/, '... without a warning about the first attempt');
unlike($output, qr/immediate shutdown/, '... or about the shutdown');

# Without arguments, "pg_quorum restart" only shows the last rolling restart.  It connects to the members twice.
$output = output_with_fault(1, 'locked_out', 'restart');
is(scalar(() = $output =~ /Unix socket is used instead: .*locked out/g), 1, 'a lasting failure is reported once')
  or diag($output);
like($output, qr/WARNING: .*some other warning/, 'other warnings of the server are shown');

$output = output_with_fault(1, 'locked_out_after_one_login', 'restart');
unlink directory(1) . '/locked_out' or die "locked_out: $!\n";
like($output, qr/some other warning/, 'a login fails only in the second survey');
unlike($output, qr/Unix socket is used/, '... which uses the socket without a warning');

# ---- the address and the database ---------------------------------------------------------

unlike(output_with_fault(1, 'closed_at_127.0.0.2', 'status') . log_of(1),
	qr/closed at/, '-D logs in at the address of the member, not at the first listen address');
$output = output_with_fault(1, 'closed_at_127.0.0.1', 'status');
like($output, qr/\A(?!.*warning).*n1 +leader/s, '... but tries the latter too');

ask(1, "CREATE DATABASE $_") // die for qw(shop stock);
ask(1, 'SELECT pg_reload_conf()') // die;    # makes the server save its list again
wait_until('the list of databases', sub { saved_databases(1) =~ /^stock$/m });
my $hba = directory(1) . '/pg_hba.conf';
my $usual_rules = slurp_file($hba);

# Put rules before the usual ones, and wait until new sessions have them.
sub prepend_rules
{
	my ($rules) = @_;
	my $reloaded = () = log_of(1) =~ /reloading configuration files/g;

	truncate $hba, 0 or die "$hba: $!\n";
	append_to_file($hba, "$rules\n$usual_rules");
	run_it('pg_ctl', 'reload', '-D', directory(1));
	wait_until('the reload', sub { $reloaded < (() = log_of(1) =~ /reloading configuration files/g) });
	return;
}

sub output_of { my (@arguments) = @_; return join '', (run_it('pg_quorum', @arguments, '-D', directory(1)))[ 1, 2 ] }

my $rule = 'hostssl postgres quorum_replicator 127.0.0.1/32 scram-sha-256';
my $advice = qr/hint: Add this line to pg_hba\.conf .*: \Q$rule\E$/m;
for my $rules ('host all all all reject', 'host postgres all all reject')
{
	prepend_rules($rules);
	like(
		output_of('status'),
		qr/$advice.*n1 +leader|n1 +leader.*$advice/s,
		"$rules: the socket is used, and the rule is named");
	prepend_rules("local all all reject\n$rules");
	like(output_of('status'), qr/could be reached.*$advice/s, '... which is also named without a socket');
}
prepend_rules('host all all all reject');
like(
	output_of('init', "--token-file=$token"),
	qr/this member rejects the login of "pg_quorum status".*$advice/s,
	'init warns');
like(output_of('status', '-d', 'shop'), qr/not in database "shop"/, '-d also applies to the socket');
prepend_rules("$rule\nlocal all all reject\nhost all all all reject");
like(output_of('status'), qr/\A(?!.*warning).*n1 +leader/s, 'the advised rule is enough');

SKIP:
{
	skip 'PostgreSQL was built without LDAP', 1 if !check_pg_config('#define USE_LDAP 1');
	prepend_rules("host all all all ldap ldapserver=127.0.0.1 ldapport=$port{6}[0] ldapprefix=cn=");
	like(output_of('status'), qr/LDAP authentication failed.*$advice/s, 'a rule with another method has matched');
}
prepend_rules('');
unlike(output_of('init', "--token-file=$token"), qr/rejects the login/, 'init does not warn without a reason');
like(output_of('status', '-d', 'shop'), qr/not in database "shop"/, '-d is not overridden');
my $superuser = ask(1, 'SELECT current_user');
{
	local $ENV{PGDATABASE} = 'stock';    # leaves the right database among those that are still to be tried
	like(output_of('status', '-d', 'shop', '-U', $superuser), qr/not in database "shop"/, '... by any other database');
}
like(output_of('token', '-d', 'postgres'), qr/\A\S+\n\z/, 'token takes both -D and -d');

# ---- other members ------------------------------------------------------------------------

command_ok([ 'pg_quorum', 'join', place(2), @settings, "\@$token" ], 'n2 joins');
my $conninfo = '--set=quorum.conninfo=' . ask(1, 'SHOW quorum.conninfo') . ' application_name=own_conninfo';
IPC::Run::run([ 'pg_quorum', 'join', place(3), @settings, $conninfo, "\@$token" ], '<pty<', \'', '>pty>', \my $screen);
like($screen, qr/this member rejects the login of "pg_quorum status": .*only the token/, 'join warns at its end');
like($screen, qr/\r\e\[Kpg_quorum: .*^"n3" is now a voter/ms, 'on a terminal, join erases its progress line');
like_eventually(
	sub { $output = output_with_fault(2, 'banned', 'status') },
	qr/^ ! n2 rejects our session: .*account is banned/m,
	'status names a member that rejects a login without an SQLSTATE');
unlike($output, qr/--clone|damaged/, '... which is no evidence of damage');
like_eventually(
	sub { output_with_fault(2, 'locked_out', 'status') },
	qr/^ ! n2 rejects our session: .*locked out/m,
	'status names a member that rejects the replication role');

my @on_standby = ('-D', directory(2), '-U', $superuser);
prepend_rules("host all $superuser,stranger all reject");
$output = join ' ', run_it('pg_quorum', 'settings', 'work_mem=8MB', '--yes', @on_standby);
like(
	$output,
	qr/\A0 .*member "n1" rejects role "$superuser", so the replication role queries the members: .*pg_hba\.conf/s,
	'settings reports that -U is rejected');
unlike($output, qr/does not respond|unknown/, '... and queries the members as the replication role');
command_ok([ 'pg_quorum', 'restart', 'n3', '--yes', @on_standby ], '... and so does restart');

# A member vouches only for its superusers.
ask(1, 'CREATE ROLE stranger LOGIN') // die;
my $standby_hba = directory(2) . '/pg_hba.conf';
my $standby_rules = slurp_file($standby_hba);
truncate $standby_hba, 0 or die "$standby_hba: $!\n";
append_to_file($standby_hba, "local all stranger trust\n$standby_rules");
run_it('pg_ctl', 'reload', '-D', directory(2));
{
	local $ENV{PGUSER} = 'stranger';
	like_eventually(
		sub { (run_it('pg_quorum', 'settings', 'work_mem=7MB', '--yes', '-D', directory(2)))[2] },
		qr/hint: Run the command on the host of "n1"/,
		'the host of the leader is advised for a role that the local member accepts');
}
prepend_rules('host all all all reject');
like(
	(run_it('pg_quorum', 'settings', @on_standby))[2],
	qr/member "n1" rejects our login, so .*\n.*pg_hba\.conf.*\n.*hint: Add this line .* postgres $superuser /,
	'settings names the missing rule if both roles are rejected');
prepend_rules('');

append_to_file(directory(2) . '/base/1/damaged', '');
$output = problem_in((run_it('pg_quorum', 'status', '-D', directory(1)))[1], qr/catalogs/);
like($output, qr/n2 cannot read its catalogs: .*invalid page/, 'status names a member that cannot read its catalogs');
follow_advice(
	'catalog-damage', $output,
	with => { DIRECTORY => directory(2) },
	solved => sub { (run_it('pg_quorum', 'status', '-D', directory(1)))[1] =~ /^ n2 .* streams /m });

for my $command ([ 'settings', 'work_mem=9MB', '--yes' ], [ 'restart', '--pending', '--yes' ])
{
	local $ENV{PGAPPNAME} = 'pg_quorum';
	my $former = leader();
	my @on_former = ('-D', directory($former));

	wait_until('a healthy cluster', sub { (run_it('pg_quorum', 'status', @on_former))[0] == 0 });
	command_ok([ 'pg_quorum', 'switchover', '--to=n' . (3 - $former), @on_former ], 'a switchover');
	append_to_file(directory($former) . '/held', 'x' x 4);    # one survey makes at most three attempts
	my ($rc, undef, $err) = run_it('pg_quorum', @$command, @on_former);
	is("$rc $err", '0 ', "... directly after which $command->[0] works on the former leader");

	wait_until('a healthy cluster', sub { (run_it('pg_quorum', 'status', @on_former))[0] == 0 });
	append_to_file(directory($former) . '/held', 'x');
	($rc, undef, $err) = run_it('pg_quorum', @$command, '-D', directory(leader()));
	is("$rc $err", '0 ', '... and waits for it on another member');
}

done_testing();
