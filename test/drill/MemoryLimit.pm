# MemoryLimit.pm
#	  Limit the memory of each server, including its page cache, with control groups of version 1 or 2.
#
# Root creates the groups and hands them to the unprivileged user.  A process that stays root removes them.
package MemoryLimit;

use strict;
use warnings;
use File::Basename qw(dirname);
use POSIX ();
use QuorumNodes;
use Time::HiRes ();

sub first_line { my ($path) = @_; return (QuorumNodes::read_lines($path))[0] // '' }

# Return the group below which ours are created, and the version.  In version 2, a group that has
# processes cannot limit its children, so this is the nearest ancestor that can.
sub find_parent
{
	my @own = QuorumNodes::read_lines('/proc/self/cgroup');
	my ($v1) = map { /^\d+:memory:(.*)/ } @own;
	return ("/sys/fs/cgroup/memory$v1", 1) if defined $v1;

	my ($path) = map { /^0::(.*)/ } @own;
	while (defined $path)
	{
		return ("/sys/fs/cgroup$path", 2) if first_line("/sys/fs/cgroup$path/cgroup.subtree_control") =~ /\bmemory\b/;
		$path = $path eq '/' ? undef : dirname($path);
	}
	die "no control group of this process offers the memory controller\n";
}

# Create a group for each of $count servers.  Call this as root, before the workspace is opened.
sub new
{
	my ($class, $megabytes, $count) = @_;
	$> == 0 or die "a memory limit needs root\n";
	my ($parent, $version) = find_parent();
	my $top = "$parent/pg_quorum-drill-$$";
	my $self = bless { top => $top, version => $version }, $class;
	my ($limit, $swap) = $version == 1 ? qw(memory.limit_in_bytes memory.swappiness) : qw(memory.max memory.swap.max);
	my @groups = map { "$top/$_" } 1 .. $count;

	$self->remove_at_exit(@groups, "$top/drill", $top);
	mkdir $_ or die "$_: $!\n" for $top, "$top/drill", @groups;
	QuorumNodes::write_file("$top/cgroup.subtree_control", '>', '+memory') if $version == 2;
	for my $group (@groups)
	{
		QuorumNodes::write_file("$group/$limit", '>', $megabytes * 1024 * 1024);
		QuorumNodes::write_file("$group/$swap", '>', 0) if -e "$group/$swap";
	}

	# In version 2, a user can move a process only within a subtree that the user owns.
	QuorumNodes::write_file("$top/drill/cgroup.procs", '>', $$);
	chown((QuorumNodes::unprivileged_user())[ 1, 2 ], "$_/cgroup.procs") or die "$_: $!\n" for $top, @groups;
	return $self;
}

sub remove_at_exit
{
	my ($self, @groups) = @_;

	pipe(my $read, $self->{pipe}) or die "pipe: $!\n";
	return if fork() // die "fork: $!\n";
	POSIX::setsid();
	close $self->{pipe};
	sysread($read, my $nothing, 1);    # returns when the drill has ended
	my $limit = time() + 60;
	for my $group (@groups) { Time::HiRes::sleep(0.1) while !rmdir($group) && $!{EBUSY} && time() < $limit }
	POSIX::_exit(0);
}

# Move a running server, and its Patroni if it has one, into its group.  Later starts happen there too.
sub confine
{
	my ($self, $servers, $node) = @_;
	my $procs = "$self->{top}/$node->{number}/cgroup.procs";

	$node->{environment} = [ 'sh', '-c', 'echo $$ >"$0" && exec "$@"', $procs ];
	QuorumNodes::write_file($procs, '>', $_) for $node->{patroni_pid} // (), $servers->postmaster_pid($node);
	for my $pid ($servers->pids($node))
	{
		die $@ if !eval { QuorumNodes::write_file($procs, '>', $pid); 1 } && kill(0, $pid);
	}
	return;
}

# Drop a server's files from the page cache.  Their pages would stay charged to the process that copied them.
sub evict
{
	my ($node) = @_;

	QuorumNodes::run_or_die('sync', '-f', $node->{dir});
	QuorumNodes::run_or_die('dd', "if=$_", qw(iflag=nocache count=0))
	  for grep { (-s) > 1024 * 1024 } glob "$node->{dir}/base/*/*";
	return;
}

# Return the memory that is charged to a server now.
sub used_mb
{
	my ($self, $node) = @_;
	return int(
		first_line(
			"$self->{top}/$node->{number}/" . ($self->{version} == 1 ? 'memory.usage_in_bytes' : 'memory.current')
		) / 1024**2);
}

1;
