# Test that a copy is begun again if its session on the source hangs, but not while it waits for a long checkpoint.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT must);
use QuorumPreload;
use QuorumProcesses;

sub pid_where { return ask(1, "SELECT pid FROM pg_stat_activity WHERE $_[0]") }

# Run pg_quorum until the leader's session for its copy waits for a checkpoint, and then call $meanwhile with the
# PIDs of that session and the suspended checkpointer.  Returns the command's output, followed by its outcome.
sub copy_with
{
	my ($meanwhile, @words) = @_;
	my $checkpointer = pid_where("backend_type = 'checkpointer'");

	wait_until('a later second',
		sub { ask(1, q{SELECT now() > checkpoint_time + '1 s' FROM pg_control_checkpoint()}) eq 't' });
	QuorumProcesses::suspend($checkpointer);
	my $command = IPC::Run::start([ 'pg_quorum', @words ], '<', \'', '>&', \my $said, IPC::Run::timeout(300));
	my $session = wait_until('the copy', sub { pid_where("wait_event ~ '^Checkpoint(Start|Done)'") });

	$meanwhile->($session, $checkpointer);
	kill 'CONT', $checkpointer;
	my $outcome = $command->finish ? 'success' : 'failure';
	kill 'CONT', $session;
	wait_until('the end of the session', sub { !QuorumProcesses::runs($session) });
	return $said . $outcome;
}

sub hang { return QuorumProcesses::suspend($_[0]) }

must('pg_quorum', 'init', '--initdb', place(1), @settings, qw(--allow=127.0.0.1/32 --set=log_statement=all),
	"--token-file=$token");

# Hide the context switches, and let a minute pass after the second attempt to read them.
{
	local $ENV{LD_PRELOAD} =
	  QuorumPreload::library('no_switches', QuorumPreload::clock_code(<<'C', 0, 'samples >= 2 ? 60 : 0'));
#include <fnmatch.h>
static int samples;
void *fopen(const char *path, const char *mode)
{
	if (fnmatch("/proc/[0-9]*/status", path, 0) == 0)
	{
		path = "/dev/null";
		if (++samples == 5)
			(void) !write(2, "fifth sample\n", 13);
	}
	return ((void *(*)(const char *, const char *)) dlsym(RTLD_NEXT, "fopen"))(path, mode);
}
C
	my @join = ('pg_quorum', 'join', place(3), @settings, qw(--kind=learner --max-rate=100k), "\@$token");
	my $command = IPC::Run::start(\@join, '<', \'', '>&', \my $said, IPC::Run::timeout(300));

	wait_until('five samples', sub { $command->pump_nb; ($said // '') =~ /fifth sample|no progress/ });
	$command->kill_kill;
	unlike($said, qr/no progress/, 'a slow copy continues if the kernel counts no context switches');
}
like(
	copy_with(\&hang, 'join', place(2), @settings, '--kind=learner', "\@$token"),
	qr/no progress for 45 s.*^copying n1 .*is now a learner\nsuccess\z/ms,
	'join copies again if its session hangs');

my @clone = ('rejoin', '--clone', '--yes', '-D', directory(2));
copy_with(\&hang, @clone);
ok(wait_until('the clone', sub { log_of(2) =~ /no progress for 45 s.*was cloned and is following/s }),
	'so does a member that clones itself');

my @offsets = map { length log_of($_) } 1, 2;
my $await_limit = sub {
	wait_until('the limit', sub { log_of(1, $offsets[0]) =~ /SELECT EXISTS .*CheckpointerMain/ });
	wait_until('its next probe', sub { log_of(1, $offsets[0]) =~ /CheckpointerMain.*pg_is_in_recovery/s });
};
like(copy_with($await_limit, @clone), qr/success\z/, 'a clone waits for a long checkpoint');
unlike(log_of(2, $offsets[1]), qr/no progress/, '... which counts as progress');

done_testing();
