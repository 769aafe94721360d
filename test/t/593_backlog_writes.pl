# Test that a standby writes its backlog only once, and that it writes no WAL into space that is not reserved.

use QuorumTest;
use QuorumPreload;

my $mb = 1024 * 1024;
my $backlog_mb = 20;

# A server with this library cannot reserve disk space while the file "full" is in its data directory.
local $ENV{LD_PRELOAD} = QuorumPreload::library('full', <<'C');
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>
int fallocate(int fd, int mode, off_t offset, off_t length)
{
	if (access("full", F_OK) != 0)
		return syscall(SYS_fallocate, fd, mode, offset, length);
	errno = ENOSPC;
	return -1;
}
C

my $cluster = QuorumCluster->new('writes', initdb => ['--wal-segsize=1'], conf => 'wal_recycle = off');
my ($leader, $standby) = ($cluster->leader, $cluster->followers);

# Let the standby miss a backlog.  Returns the megabytes that its walreceiver writes to catch up.
sub catch_up
{
	$standby->stop;
	$leader->safe_psql('postgres',
		"SELECT pg_logical_emit_message(true, 'x', repeat('x', $mb)) FROM generate_series(1, $backlog_mb)");
	$cluster->start($standby);
	$cluster->wait_for_replay($standby);
	my ($receiver) = $cluster->process($standby, qr/walreceiver/);
	my ($bytes) = slurp_file("/proc/$receiver/io") =~ /^wchar: (\d+)/m;
	return $bytes / $mb;
}

my $written = catch_up();
cmp_ok($written, '>=', $backlog_mb, 'the walreceiver writes the backlog');
cmp_ok($written, '<', 1.25 * $backlog_mb, '... and no zeros before it');

my $current = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_flush_lsn())');
cmp_ok(512 * (stat $standby->data_dir . "/pg_wal/$current")[12], '>=', $mb, 'the unfinished segment has all its space');

append_to_file($standby->data_dir . '/full', '');
cmp_ok(catch_up(), '>', 1.9 * $backlog_mb, 'segments whose space cannot be reserved are filled with zeros');

done_testing();
