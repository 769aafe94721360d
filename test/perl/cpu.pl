# cpu.pl
#	  Run a command, and then print the CPU time that it used, in seconds.  End the command if it hangs.
#
# This process becomes a subreaper, so that the time of daemonized servers is included.
#
# The command gets its own session.  With sched_autogroup_enabled, Linux gives each session an equal share of
# the CPU, and every PostgreSQL process is a session.  If all test programs shared one, the busy backends of one
# test would stall the others for seconds.
#
# usage: perl cpu.pl SECONDS COMMAND …     SECONDS is the time limit, or 0 for none
use strict;
use warnings;
use FindBin ();
use lib $FindBin::RealBin;
use POSIX ();
use QuorumProcesses ();

my $limit = shift @ARGV;
my %prctl = (x86_64 => 157, aarch64 => 167);
my $call = $prctl{ (POSIX::uname())[4] };
syscall($call, 36, 1, 0, 0, 0) if $call;    # PR_SET_CHILD_SUBREAPER

defined(my $program = fork()) or die "fork: $!\n";
if ($program == 0)
{
	POSIX::setsid();
	{ no warnings 'exec'; exec { $ARGV[0] } @ARGV }
	print "cannot run $ARGV[0]: $!\n";
	POSIX::_exit(127);
}
local @SIG{qw(INT TERM HUP)} = (sub { kill $_[0], -$program }) x 3;

# SIGKILL, because a program that exits in order removes the logs of its servers.
local $SIG{ALRM} = sub {
	print "\n# hung: it did not end within $limit s, and was killed\n";
	printf "# running: %d %.150s\n", $_, QuorumProcesses::title($_) =~ tr/\0\n/ /r =~ s/ +$//r for descendants($$);
	QuorumProcesses::kill_now(descendants($$));
};
alarm $limit;
my $status = 0;
while ((my $ended = wait()) != -1)
{
	next if $ended != $program;
	$status = $?;
	last;
}
alarm 0;
1 while waitpid(-1, POSIX::WNOHANG) > 0;

# A process that is left may hold the output open, for whose end our caller waits.
QuorumProcesses::kill_now(descendants($$));
my (undef, undef, $user, $system) = times;
printf "# cpu: %.1f\n", $user + $system;
exit($status & 127 ? 128 + ($status & 127) : $status >> 8);

sub descendants
{
	my ($parent) = @_;
	return map { ($_, descendants($_)) } QuorumProcesses::children($parent);
}
