# The command sends its first queries, and logs in to the leader, along with its survey.  Neither may turn a change that
# would succeed into an error.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command command_or_bail);

command_or_bail('init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, "--token-file=$token");
command_or_bail('join', place($_), @settings, "\@$token") for 2, 3;

sub wait_for_health
{
	return wait_until('healthy', sub { (command('status', '-D', directory(2)))[0] == 0 });
}
sub delegated_logins { return scalar(() = log_of($_[0]) =~ /granted superuser access/g) }

wait_for_health();
my $logins = delegated_logins(1);
my ($rc, $out, $err) = command('settings', '-D', directory(2), 'work_mem=5MB', '--yes');
like("$rc $out", qr/^0 .*^changed: work_mem$/ms, 'a change from a standby') or diag($err);
is(delegated_logins(1) - $logins, 1, '... takes one login as a superuser');
($rc, $out) = command('settings', '-D', directory(2), 'work_mem=5MB', '--yes');
like($out, qr/^nothing changed/m, '... and its repetition changes nothing');

for my $timeout ('statement_timeout', 'idle_session_timeout')
{
	($rc, $out, $err) = command('settings', '-D', directory(2), "$timeout=10ms", '--yes');
	like("$rc $err", qr/^1 .*rejected all clients/s, "a value of $timeout that no client can meet is refused");
}

ask(1, 'REVOKE ALL ON FUNCTION quorum.get_restart_plan() FROM pg_monitor');
($rc, $out) = command('status', '-D', directory(2));
like(
	"$rc $out",
	qr/^0 +healthy.*^ n1 +leader +voter +serves/ms,
	'a member that refuses an early query has still responded');

my ($answer, $output) = ('', '');
my $command = IPC::Run::start([ 'pg_quorum', 'settings', '-D', directory(2), 'work_mem=6MB' ],
	'<pty<', \$answer, '>pty>', \$output, IPC::Run::timeout(180));
$command->pump until $output =~ /Make these changes\?/;
my $pid = (log_of(1) =~ /\[(\d+)\] LOG: +quorum: granted superuser access/g)[-1];
is(ask(1, "SELECT pg_terminate_backend($pid, 60000)"), 't', 'the session on the leader is open during the prompt');
$logins = delegated_logins(1);
$answer = "y\n";
ok($command->finish, 'a change succeeds although that session has ended') or diag($output);
is(delegated_logins(1) - $logins, 1, '... in a new session');

done_testing();
