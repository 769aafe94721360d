# Test that a restart in place (the postmaster re-executing itself) does not wait for the kernel to free the old
# shared memory.  With many gigabytes that would outlast the lease of a new leader that depends on this standby.

use QuorumTest;
use IO::Socket::INET;
use Time::HiRes qw(usleep);
use QuorumPreload;
use QuorumProcesses;

plan skip_all => 'needs /proc' if !-r "/proc/$$/maps";

# This library records the PID and inode when shared memory is unmapped, and blocks until the test has checked
# them.  It can also make epoll_create1() fail.
my $told = PostgreSQL::Test::Utils::tempdir() . '/unmapped';
my $library = QuorumPreload::library('unmapped', <<"C");
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>
int munmap(void *at, size_t length)
{
	if (length > 32 << 20 && access("$told.wanted", F_OK) == 0)
	{
		char line[400];
		FILE *maps = fopen("/proc/self/maps", "r");
		FILE *out = fopen("$told.tmp", "w");
		while (maps && out && fgets(line, sizeof(line), maps))
		{
			void *begin;
			unsigned long inode;
			if (sscanf(line, "%p-%*s %*s %*s %*s %lu", &begin, &inode) == 2 && begin == at)
				fprintf(out, "%d %lu\\n", getpid(), inode);
		}
		if (maps) fclose(maps);
		if (out) fclose(out);
		rename("$told.tmp", "$told");
		for (int i = 0; i < 6000 && access("$told.wanted", F_OK) == 0; i++)
			usleep(10000);
	}
	return syscall(SYS_munmap, at, length);
}
int epoll_create1(int flags)
{
	FILE *file = fopen("$told.no_epoll", "r");
	int whose = 0;
	if (file && fscanf(file, "%d", &whose) != 1)
		whose = 0;
	if (file) fclose(file);
	if (whose == getpid())
	{
		errno = EMFILE;
		return -1;
	}
	return syscall(SYS_epoll_create1, flags);
}
C

# AddressSanitizer would retain freed memory, which looks like a leak below.
local $ENV{ASAN_OPTIONS} = ($ENV{ASAN_OPTIONS} // '') . ':quarantine_size_mb=0:thread_local_quarantine_size_kb=0';
my $cluster = QuorumCluster->new('memory', nodes => 2, lease => 3000, conf => 'shared_buffers = 64MB');
my $old = $cluster->leader;
my ($next) = $cluster->followers;

{
	local $ENV{LD_PRELOAD} = $library;
	$old->stop('fast');
	$cluster->start($old);
}
$cluster->wait_for_followers;
if ($cluster->leader != $old)
{
	$cluster->leader->safe_psql('postgres', "SELECT quorum.switchover('$old->{quorum_name}')");
	$cluster->wait_until('it leads', sub { $cluster->leader == $old });
	$cluster->wait_for_followers;
}

# Return the PIDs of the processes that have this shared memory segment mapped.
sub holders
{
	my ($inode) = @_;
	return
	  grep { QuorumProcesses::file($_, 'maps') =~ m{ \Q$inode\E +/dev/zero }m } map { m{(\d+)$} } glob('/proc/[0-9]*');
}

append_to_file("$told.wanted", '');
my $pid = $cluster->postmaster_pid($old);
$old->safe_psql('postgres', "SELECT quorum.switchover('$next->{quorum_name}')");
$cluster->wait_until('the end of the old life', sub { -e $told });
my ($whose, $inode) = split ' ', slurp_file($told);
my @others = grep { $_ != $whose } holders($inode);
unlink "$told.wanted";
is($whose, $pid, 'the postmaster gives its memory back');
is(scalar @others, 1, '... and is not the last to have it');
$cluster->wait_for_followers;
is($cluster->postmaster_pid($old), $pid, 'it is back in place');
$cluster->wait_until('nobody has it', sub { !holders($inode) });
pass('the old memory is free when the new life has begun');
is($cluster->ask($next, 'CREATE TABLE t (id int); INSERT INTO t VALUES (1); SELECT count(*) FROM t'),
	'1', 'the cluster serves');

# Simulate running out of file descriptors.  The quorum worker must keep retrying without leaking memory.
my $worker = $cluster->ask($old, 'SELECT worker_pid FROM quorum.status');
sub data_kb { return (QuorumProcesses::file($worker, 'status') =~ /^VmData:\s+(\d+)/m)[0] }
my $before = data_kb();
append_to_file("$told.no_epoll", $worker);
my $until = time() + 4;
while (time() < $until)
{
	my $knock = IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $old->{quorum_port});
	usleep(50_000);
}
cmp_ok(data_kb() - $before, '<', 500, 'a worker that gets no descriptor does not grow');
is($cluster->ask($old, 'SELECT worker_pid FROM quorum.status'), $worker, '... and works');
unlink "$told.no_epoll";
$cluster->wait_for_followers;

done_testing();
