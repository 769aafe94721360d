# YearJobs.pm
#	  Runs several year tests in parallel.  Linux namespaces isolate the processes, ports and shared memory of each.
#
#	my ($found, $processor) = YearJobs::run($jobs, \@seeds, sub { my ($seed) = @_; return @command });
#
# run() returns the number of failed years and the CPU seconds used.  The namespaces ensure that leftover processes and
# shared memory disappear when a year ends, and that the CPU time of all its processes is counted.
package YearJobs;

use strict;
use warnings;

use File::Path ();
use File::Temp ();
use List::Util qw(sum0);
use POSIX ();

# The shell is PID 1 of the namespace, and reaps the orphaned server processes.
my @apart = (
	'unshare', qw(--mount --propagation private --net --ipc --pid --fork --kill-child --mount-proc),
	'sh', '-c', 'ip link set lo up && mount -t tmpfs -o mode=1777 tmpfs /dev/shm && "$@"; exit $?', 'year');

sub run
{
	my ($jobs, $seeds, $command) = @_;
	my ($found, $processor, %running) = (0, 0);

	die "JOBS makes namespaces, so it wants root\n" if $> != 0;
	my $parent = $ENV{TMPDIR} || '/tmp';
	my $directory = $parent eq '/dev/shm' ? $parent : File::Temp::mkdtemp("$parent/pg_quorum-years-XXXX");
	chmod 01777, $directory;    # the servers' user creates and removes files here
	local @SIG{qw(INT TERM HUP)} = (sub {
		kill 'KILL', keys %running;
		1 while wait() > 0;
		File::Path::remove_tree($directory) if $directory ne $parent;
		exit 130;
	}) x 3;
	my @left = @$seeds;
	while (@left || %running)
	{
		while (@left && keys %running < $jobs)
		{
			my $seed = shift @left;
			defined(my $pid = fork()) or die "fork: $!\n";
			if ($pid == 0)
			{
				POSIX::setsid();    # a separate session gets its own share of the CPU: see test/perl/cpu.pl
				@ENV{qw(TMPDIR YEAR_APART)} = ($directory, 1);
				{ no warnings 'exec'; exec @apart, $command->($seed) }
				print "unshare: $!\n";
				POSIX::_exit(127);
			}
			$running{$pid} = $seed;
		}
		my $seed = delete $running{ wait() } // next;
		my ($status, $by_now) = ($?, sum0((times)[ 2, 3 ]));
		printf "SEED=%d: %.0f s of a processor\n", $seed, $by_now - $processor;
		$processor = $by_now;
		next if $status == 0;
		$found++;
		print "SEED=$seed ended with status $status\n" if $status != 1 << 8;
	}
	rmdir $directory if $directory ne $parent;    # remains if it holds the files of a failed year
	return ($found, $processor);
}

# Mount a file system of the given size for each server, and return their parent directory.  Must be called by a command of run(),
# while it is still root: the mounts are in its private /dev/shm, and disappear with it.
sub mount_disks
{
	my ($megabytes, @servers) = @_;
	my $parent = '/dev/shm/disks';

	for my $disk (map { "$parent/$_" } @servers)
	{
		File::Path::make_path($disk);
		chmod 0755, $parent;
		system('mount', '-t', 'tmpfs', '-o', "size=${megabytes}m,mode=1777", 'tmpfs', $disk) == 0
		  or die "could not mount $disk\n";
	}
	return $parent;
}

1;
