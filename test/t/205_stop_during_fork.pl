# A fast shutdown kills a helper program that has been forked but not yet scheduled.

use QuorumTest;
use QuorumPreload;
use QuorumProcesses;

my $cluster = QuorumCluster->new('fork', nodes => 3, initdb => ['--wal-segsize=1']);
my $held = PostgreSQL::Test::Utils::tempdir() . '/held';

# The child of a background worker does not return from fork() until the test removes the marker.
my $late_child = QuorumPreload::library('late_child', <<"C");
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sys/stat.h>
#include <unistd.h>
static pid_t (*next)(void);
static void **worker;
__attribute__((constructor)) static void look_up(void)
{
	next = dlsym(RTLD_NEXT, "fork");
	worker = dlsym(RTLD_DEFAULT, "MyBgworkerEntry");
}
pid_t fork(void)
{
	pid_t pid = next();

	if (pid == 0 && worker && *worker)
	{
		mkdir("$held", 0700);
		for (int i = 0; i < 12000 && access("$held", F_OK) == 0; i++)
			usleep(10000);
	}
	return pid;
}
C

# After a reload, the maintenance worker runs a trial start.
my ($node) = $cluster->followers;
$node->stop('fast');
{
	local $ENV{LD_PRELOAD} = $late_child;
	$cluster->start($node);
}
$cluster->wait_for_followers($node);
$node->reload;
$cluster->wait_until('a worker has forked', sub { -d $held });

my $postmaster = $cluster->postmaster_pid($node);
kill 'INT', $postmaster;
ok($cluster->seen_within(30, sub { !QuorumProcesses::runs($postmaster) }),
	'the server stops although the child has not run');
unlike($cluster->log_since($node, 0), qr/terminated by signal 9/, "... without waiting for the child's time limit");
rmdir $held or die "$held: $!";
$node->_update_pid(0);

$cluster->start($node);
ok($cluster->wait_for_followers($node), 'the member follows after the next start');

done_testing();
