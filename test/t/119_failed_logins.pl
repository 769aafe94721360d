# Test what pg_quorum prints when a member rejects its login: no warning during a restart, a single warning for
# a persistent failure, and a problem in "status".  It may suggest a clone only for corrupt catalogs.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand;
use QuorumPreload;

# TCP logins fail as long as a file with the name of the fault is in the data directory.
chomp(my $headers = (run_it('pg_config', '--includedir-server'))[1]);
my $library = QuorumPreload::library('failing_logins', <<'C', "-I$headers");
#include "postgres.h"
#include <unistd.h>
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/fmgrprotos.h"
PG_MODULE_MAGIC;
static bool is_tcp(void)
{
	LOCAL_FCINFO(call, 0);
	InitFunctionCallInfoData(*call, NULL, 0, InvalidOid, NULL, NULL);
	(void) inet_client_port(call);
	return !call->isnull;
}
void _PG_init(void)
{
	if (!is_tcp() || !OidIsValid(MyDatabaseId))
		return;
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
command_ok([ 'pg_quorum', 'init', '--initdb', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token" ],
	'init');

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

command_ok([ 'pg_quorum', 'join', place($_), @settings, "\@$token" ], "n$_ joins") for 2, 3;
like_eventually(
	sub { $output = output_with_fault(2, 'banned', 'status') },
	qr/^ ! n2 rejects our session: .*account is banned/m,
	'status names a member that rejects a login without an SQLSTATE');
unlike($output, qr/--clone|damaged/, '... which is no evidence of damage');
like_eventually(
	sub { output_with_fault(2, 'locked_out', 'status') },
	qr/^ ! n2 rejects our session: .*locked out/m,
	'status names a member that rejects the replication role');

append_to_file(directory(2) . '/base/1/damaged', '');
$output = problem_in((run_it('pg_quorum', 'status', '-D', directory(1)))[1], qr/catalogs/);
like($output, qr/n2 cannot read its catalogs: .*invalid page/, 'status names a member that cannot read its catalogs');
follow_advice(
	'catalog-damage', $output,
	with => { DIRECTORY => directory(2) },
	solved => sub { (run_it('pg_quorum', 'status', '-D', directory(1)))[1] =~ /^ n2 .* streams /m });

done_testing();
