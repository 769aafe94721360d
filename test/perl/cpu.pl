# cpu.pl
#	  Run a command, and then print the CPU time that it used, in seconds.
#
# This process becomes a subreaper, so that the time of daemonized servers is included.
#
# The command gets its own session.  With sched_autogroup_enabled, Linux gives each session an equal share of
# the CPU, and every PostgreSQL process is a session.  If all test programs shared one, the busy backends of one
# test would stall the others for seconds.
#
# usage: perl cpu.pl COMMAND …
use strict;
use warnings;
use POSIX ();

my %prctl = (x86_64 => 157, aarch64 => 167);
my $call = $prctl{ (POSIX::uname())[4] };
syscall($call, 36, 1, 0, 0, 0) if $call;              # PR_SET_CHILD_SUBREAPER

defined(my $program = fork()) or die "fork: $!\n";
if ($program == 0)
{
	POSIX::setsid();
	{ no warnings 'exec'; exec { $ARGV[0] } @ARGV }
	print "cannot run $ARGV[0]: $!\n";
	POSIX::_exit(127);
}
local @SIG{qw(INT TERM HUP)} = (sub { kill $_[0], -$program }) x 3;
my $status = 0;
while ((my $ended = wait()) != -1)
{
	next if $ended != $program;
	$status = $?;
	last;
}
1 while waitpid(-1, POSIX::WNOHANG) > 0;
my (undef, undef, $user, $system) = times;
printf "# cpu: %.1f\n", $user + $system;
exit($status & 127 ? 128 + ($status & 127) : $status >> 8);
