# QuorumProcesses.pm
#	  The processes of a server: found by their postmaster, told apart by their titles.
package QuorumProcesses;

use strict;
use warnings;
use List::Util ();
use POSIX ();
use Time::HiRes qw(time usleep);

my @left;    # shared memory of the killed

# The postmaster and its children.
sub of
{
	my ($postmaster) = @_;
	my @pids = ($postmaster);

	for my $stat (glob('/proc/[0-9]*/stat'))
	{
		open(my $in, '<', $stat) or next;
		push @pids, $1 if (<$in> // '') =~ /^(\d+) \(.*\) \S (\d+)/s && $2 == $postmaster;
	}
	return @pids;
}

sub children
{
	my ($parent) = @_;
	my (undef, @children) = of($parent);

	return @children;
}

# Those that work in a data directory, as a server's children do, also when their postmaster is gone.
sub inside
{
	my ($directory) = @_;
	return grep { (readlink("/proc/$_/cwd") // '') eq $directory } map { m{(\d+)} } glob '/proc/[0-9]*';
}

sub title
{
	my ($pid) = @_;

	open(my $in, '<', "/proc/$pid/cmdline") or return '';
	return <$in> // '';
}

# The title of the quorum worker.  The titles of the other workers begin with the same word.
sub worker_title { return qr/^postgres: (?:\S+: )?pg_quorum[ \0]*$/ }

# (pid, title) of the one whose title fits; nothing when there is none.
sub titled
{
	my ($postmaster, $regexp) = @_;

	for my $pid (of($postmaster))
	{
		my $title = title($pid);
		return ($pid, $title) if $title =~ $regexp;
	}
	return;
}

# Send SIGSTOP to processes of a server while they wait for work.  A process that is stopped at an arbitrary
# moment may hold a lock that the rest of the server needs: a walsender, for example, still holds SyncRepLock
# when the client learns of its commit.  A process that does not wait within 5 seconds is stopped anyway.
sub suspend
{
	my (@pids) = @_;

	for my $pid (@pids)
	{
		my $until = time() + 5;
		usleep(500) while _can_run($pid) && !_suspend_if_waiting($pid, $until) && time() < $until;
	}
	return kill 'STOP', @pids;
}

# Suspend the walsenders of a leader when they have sent only complete records.  $ask runs a statement there.  Once
# its WAL is deleted, the leader could not prove that the standbys had only a part of a record, and would keep its
# data (W15).  Such a part ends at a page boundary.
sub suspend_streams_between_records
{
	my ($ask) = @_;
	my @senders = split /\n/, $ask->('SELECT pid FROM pg_stat_replication');

	for (1 .. 100)
	{
		$ask->(q{SELECT pg_logical_emit_message(true, 'test', 'flush')});
		suspend(@senders);
		return if $ask->(q{SELECT bool_and((sent_lsn - '0/0') % 8192 <> 0) FROM pg_stat_replication}) =~ /^t/;
		kill 'CONT', @senders;
	}
	die "the streams never end with a complete record\n";
}

sub _can_run { my ($pid) = @_; return file($pid, 'stat') =~ /\) [RSD] / }

sub _suspend_if_waiting
{
	my ($pid, $until) = @_;
	my $call = file($pid, 'syscall');

	# A process that waits for an LWLock sleeps on a futex.
	return 0 if file($pid, 'stat') !~ /\) S / || file($pid, 'wchan') =~ /futex/;
	kill 'STOP', $pid;
	usleep(500) while _can_run($pid) && time() < $until;
	return 1 if file($pid, 'syscall') eq $call;
	kill 'CONT', $pid;
	return 0;
}

# What these processes have of shared memory, for remove_shared_memory: it outlives a server that is killed.
sub shared_memory
{
	my %found;

	for my $pid (@_)
	{
		open(my $maps, '<', "/proc/$pid/maps") or next;
		for my $line (<$maps>) { $found{$1} = 1 if $line =~ m{ (/dev/shm/PostgreSQL\.\d+)} || $line =~ m{ (\d+) +/SYSV[0-9a-f]+ } }

		# A segment that is being created is open, but not yet mapped.
		$found{$_} = 1 for grep { m{^/dev/shm/PostgreSQL\.\d+$} } map { readlink($_) // '' } glob "/proc/$pid/fd/*";
	}
	return sort keys %found;
}

# If the file is a server's control segment, return the segments that it lists.  Those of the statistics are pinned, so
# they can exist although no process has mapped them.  See dsm_control_header in PostgreSQL's dsm.c.
sub _listed_segments
{
	my ($file) = @_;
	my $item = 'L L L! L! L! C x![L!]';    # begins with the handle and the reference count

	open(my $in, '<:raw', $file) or return;
	read($in, my $header, length pack 'L3 x![L!]', 0, 0, 0) or return;
	my ($magic, $count) = unpack 'L2', $header;
	return if $magic != 0x9a503d32;
	my @files;
	while ($count-- && read($in, my $bytes, length pack $item, (0) x 6))
	{
		my ($handle, $references) = unpack $item, $bytes;
		push @files, "/dev/shm/PostgreSQL.$handle" if $references;
	}
	return @files;
}

# Files, and numbers of System V.
sub remove_shared_memory
{
	for my $what (@_) { $what =~ m{^/} ? unlink(_listed_segments($what), $what) : shmctl($what, 0, 0) }    # 0 = IPC_RMID
	return;
}

# As in a test, where nobody else clears away what is left.
sub kill_now
{
	my (@pids) = @_;

	push @left, shared_memory(@pids);
	kill 'KILL', @pids;
	return;
}

# An immediate stop, so that they clear away themselves what they can; after a moment without mercy.
sub end
{
	my ($postmasters, $pids) = @_;
	my $polite = time() + 3;
	my $limit = $polite + 30;

	# A server does not remove a segment whose creation the stop interrupts.
	kill 'STOP', @$pids;
	push @left, grep { m{^/} } shared_memory(@$pids);
	kill 'QUIT', @$postmasters, grep { title($_) =~ /^postgres: / } @$pids;
	kill 'CONT', @$pids;
	while ((my @running = grep { runs($_) } @$pids) && time() < $limit)
	{
		kill_now(@running) if time() > $polite;
		usleep(20_000);
	}
	return;
}

END { remove_shared_memory(@left) }

# What a file of the system says about a process; '' when that has ended, also just now.
sub file
{
	my ($pid, $name) = @_;

	open(my $in, '<', "/proc/$pid/$name") or return '';
	local $/;
	return readline($in) // '';
}

# A zombie, too: it still holds the lock files in the eyes of the next postmaster.
sub runs
{
	my ($pid) = @_;
	return -d "/proc/$pid";
}

# The pid in the lock file of a data directory; undef when there is none.
sub postmaster_of
{
	my ($data_dir) = @_;

	open(my $in, '<', "$data_dir/postmaster.pid") or return undef;
	my $pid = <$in>;
	chomp $pid if defined $pid;
	return $pid;
}

# nice() ranks the processes of one session; the autogroup ranks the sessions, if the kernel has it.
sub lower_priority
{
	POSIX::nice(19);
	open(my $group, '>', '/proc/self/autogroup') or return;
	print $group 19;
	return close $group;
}

# Return the CPU quota of a cgroup directory of version 2 or 1 in cores, or nothing if it has none.
sub _quota_of
{
	my ($directory) = @_;
	my $text = '';

	for my $name (qw(cpu.max cpu.cfs_quota_us cpu.cfs_period_us))
	{
		open(my $in, '<', "$directory/$name") or next;
		$text .= readline($in) // '';
	}
	return $text =~ /^(\d+)\s+([1-9]\d*)/ ? POSIX::ceil($1 / $2) : ();
}

# Return the number of cores that this process can keep busy.  nproc ignores the CPU quota of a container, which
# may be set on the cgroup of this process or on any above it.
sub cores
{
	my ($mount) = @_;
	my @limits = `nproc` + 0;

	$mount //= '/sys/fs/cgroup';
	for my $line (split /\n/, file($$, 'cgroup'))
	{
		my ($controllers, $path) = $line =~ /^\d+:(|(?:\w+,)*cpu(?:,\w+)*):(.*)/ or next;
		do { push @limits, _quota_of("$mount/$controllers$path") } while $path =~ s{/[^/]*$}{};
	}
	return List::Util::min(@limits);
}

1;
