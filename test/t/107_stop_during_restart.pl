# Test that a shutdown request during a restart in place (the postmaster re-executing itself, as after a
# switchover) stops the server before the exec.
#
# The new postmaster would also shut down, but it first replaces postmaster.pid.  pg_ctl could mistake the
# missing file for a completed shutdown, and a subsequent start would fail.  An LD_PRELOAD library holds the old
# postmaster, with all signals blocked, until the request has been sent.

use QuorumTest;
use QuorumPreload;
use QuorumProcesses;

my $hold = QuorumPreload::library('hold', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>
int sigprocmask(int how, const sigset_t *restrict set, sigset_t *restrict old)
{
	int result = ((int (*)(int, const sigset_t *, sigset_t *)) dlsym(RTLD_NEXT, "sigprocmask"))(how, set, old);
	if (how == SIG_SETMASK && set != NULL && sigismember(set, SIGSEGV) && access("hold", F_OK) == 0)
	{
		close(open("held", O_CREAT | O_WRONLY, 0600));
		while (access("hold", F_OK) == 0)
			usleep(1000);
	}
	return result;
}
C
$ENV{LD_PRELOAD} = $hold;
my $cluster = QuorumCluster->new('stops', nodes => 3);
delete $ENV{LD_PRELOAD};
my $leader = $cluster->leader;
my $pid = $cluster->postmaster_pid($leader);
my $dir = $leader->data_dir;

$cluster->wait_for_followers;
append_to_file("$dir/hold", '');
my $size = $cluster->log_size($leader);
$cluster->ask($leader, 'SELECT quorum.switchover()', timeout => 20);
$cluster->wait_until('the end of its first life', sub { return -e "$dir/held" });
kill 'INT', $pid;
unlink "$dir/hold";
$cluster->wait_until('the end of the server', sub { return !QuorumProcesses::runs($pid) });
unlike($cluster->log_since($leader, $size), qr/starting PostgreSQL/, 'a server that is to stop begins no other life');
ok(!-e "$dir/postmaster.pid", '... and leaves no lock file');
$leader->{_pid} = undef;
$cluster->start($leader);
$cluster->wait_for_followers;
pass('it follows when it is started');

done_testing();
