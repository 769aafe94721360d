# ServerTime.pm
#	  Measure the CPU time of a drill's servers, including processes that have exited.
#
# /proc gives the time of each running process and of its reaped children.  This process becomes a subreaper,
# so that the time of processes that outlive their postmaster is counted too.
package ServerTime;

use strict;
use warnings;
use List::Util qw(sum0);
use POSIX ();

use constant SET_CHILD_SUBREAPER => 36;
my %prctl = (x86_64 => 157, aarch64 => 167, riscv64 => 167, ppc64le => 171, s390x => 172);    # Linux system call numbers
my $ticks = POSIX::sysconf(POSIX::_SC_CLK_TCK());

# Become a subreaper.  Call this before starting a server.  Returns false if the platform does not support it.
sub adopt_orphans
{
	my $number = $prctl{ (POSIX::uname())[4] };
	return defined $number && syscall($number, SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0;
}

# Return the CPU time of all descendants in milliseconds, excluding the given PIDs and their descendants.
sub used_ms
{
	my (@excluded) = @_;
	my (undef, @descendants) = family_ms([$$], @excluded);
	my (undef, undef, @collected) = times;

	return 1000 * sum0(@collected) + sum0(@descendants);
}

# Return the CPU time of these postmasters and their descendants in milliseconds.
sub servers_ms { my (@postmasters) = @_; return sum0(family_ms(\@postmasters)) }

# Return the CPU time of each root, followed by that of each descendant that is not excluded.
sub family_ms
{
	my ($roots, @excluded) = @_;
	my %not = map { $_ => 1 } grep { defined } @excluded;
	my %children;
	my %used;

	for my $path (glob '/proc/[0-9]*')
	{
		my $pid = substr $path, 6;
		my @stat = split ' ', first_line("$path/stat") =~ s/.*\) //r or next;
		my ($nanoseconds) = split ' ', first_line("$path/schedstat");
		push @{ $children{ $stat[1] } }, $pid;
		$used{$pid} = ($nanoseconds // 0) / 1e6 + 1000 * ($stat[13] + $stat[14]) / $ticks;
	}
	my @found = @$roots;
	for (my $i = 0; $i < @found; $i++)
	{
		push @found, grep { !$not{$_} } @{ $children{ $found[$i] } // [] };
	}
	return map { $used{$_} // 0 } @found;
}

sub first_line
{
	my ($path) = @_;
	open(my $in, '<', $path) or return '';
	return readline($in) // '';
}

1;
