# Connection probes can overlap.  One that started earlier and finishes later must not replace the newer result.

use QuorumTest;
use QuorumPreload;

# This library blocks a probe when it forks to run a program.  If the file hold_probe exists, the probe renames it to
# held_PID and waits until the test removes it.
local $ENV{LD_PRELOAD} = QuorumPreload::library('hold_probe', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
static pid_t (*next)(void);
__attribute__((constructor)) static void find_next(void) { next = dlsym(RTLD_NEXT, "fork"); }
pid_t fork(void)
{
	char held[32];

	snprintf(held, sizeof(held), "held_%d", getpid());
	if (strstr(program_invocation_name, "pg_quorum errand") && rename("hold_probe", held) == 0)
		while (access(held, F_OK) == 0)
			usleep(10000);
	return next();
}
C

my $cluster = QuorumCluster->new('probes', nodes => 2, lease => 10000);
my $data = $cluster->leader->data_dir;
my $session = $cluster->session($cluster->leader);
my $backend = $session->ask('SELECT pg_backend_pid()');
my %is_held;

# Call quorum.check(), and return the PID of its probe, which is blocked.
sub start_probe
{
	append_to_file("$data/hold_probe", '');
	$session->send(q{SELECT what FROM quorum.check() WHERE topic = 'ways'});
	return $cluster->wait_until(
		'a blocked probe',
		sub {
			(grep { !$is_held{$_}++ } map { /(\d+)$/ } glob "$data/held_*")[0];
		});
}

sub findings { return $session->finished(60) ? $session->{answer} : 'no answer' }

my $earlier = start_probe();
like(findings(), qr/could not test/, 'quorum.check() gives up on a blocked probe');

my $later = start_probe();
QuorumProcesses::suspend($backend);
for my $pid ($later, $earlier)
{
	unlink "$data/held_$pid" or die "unlink: $!";
	$cluster->wait_until('the end of a probe', sub { !QuorumProcesses::runs($pid) });
}
kill 'CONT', $backend;
is( findings(),
	'this member could replicate from every member that can become the leader',
	'the result of the later probe is retained');

done_testing();
