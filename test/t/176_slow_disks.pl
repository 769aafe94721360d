# Test that one election suffices on slow disks (E11, D3), that the failover needs few syncs (P12), and that
# quorum.check() reports a lease that is too short for the disk.

use QuorumTest;
use QuorumAdvice;
use QuorumPreload;

# While the file "slow" is in a data directory, each sync of that server takes 300 ms, and is listed in that file.  With
# the file "fast" beside it, the sync is only listed.
my $library = QuorumPreload::library('slow_sync', <<'C');
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static int slowly(long call, int fd)
{
	struct timespec left = {0, 300000000};
	char link[64], path[1024];
	int list = open("slow", O_WRONLY | O_APPEND);

	if (list >= 0)
	{
		snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
		dprintf(list, "%d %.*s\n", getpid(), (int) readlink(link, path, sizeof(path)), path);
		close(list);
		while (access("fast", F_OK) != 0 && nanosleep(&left, &left) != 0 && errno == EINTR)
			continue;
	}
	return syscall(call, fd);
}
int fsync(int fd) { return slowly(SYS_fsync, fd); }
int fdatasync(int fd) { return slowly(SYS_fdatasync, fd); }
C
$ENV{LD_PRELOAD} = $library;

my $cluster = QuorumCluster->new('slow_disks', nodes => 3);
my $old = $cluster->leader;

sub slow_file { my ($node) = @_; return $node->data_dir . '/slow' }
sub term { return $cluster->on($cluster->leader, 'SELECT term FROM quorum.status') }

sub finding
{
	my ($node) = @_;
	return $cluster->on($node, q{SELECT severity, what, hint FROM quorum.check() WHERE what ~ '^an fsync'});
}

$old->safe_psql('postgres', 'CREATE TABLE t (n int)');
$cluster->wait_for_followers;
is_eventually(sub { $cluster->on($_, 'SELECT count(*) FROM pg_replication_slots') }, 2, 'a member has its slots')
  for $cluster->nodes;
is_eventually(sub { finding($old) }, '', 'a fast disk is no finding');

my $term = term();
append_to_file(slow_file($_), '') for $cluster->nodes;
$cluster->kill_all($old);
my $leader = $cluster->wait_for_leader(not => $old);
my ($standby) = grep { $_ != $old && $_ != $leader } $cluster->nodes;
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1)');
is(term(), $term + 1, 'with 300 ms for a sync on all members, one election suffices');

my $receiver = $cluster->on($standby, 'SELECT pid FROM pg_stat_wal_receiver');
my $syncs = join ' ', slurp_file(slow_file($standby)) =~ m{^$receiver .*/([^/]+)$}mg;
like(
	$syncs,
	qr/\.history\.\d+ (?:xlogtemp\S+ )?pg_wal [0-9A-F]{24}\b/,
	'the standby syncs the history file once, and the directory before it flushes WAL of the new timeline');

unlink slow_file($leader), $old->data_dir . '/pg_quorum/members';
append_to_file($old->data_dir . '/fast', '');
$cluster->start($old);
$cluster->wait_for_followers;
$cluster->wait_until('the addresses are saved', sub { -e $old->data_dir . '/pg_quorum/members' });
unlike(slurp_file(slow_file($old)), qr{/pg_quorum/members$}m, 'the worker syncs the list of addresses only once');

$cluster->freeze($old, $cluster->on($old, 'SELECT worker_pid FROM quorum.status'));
like(
	$cluster->on($old, q{SELECT what FROM quorum.check() WHERE topic = 'disk' AND severity <> 'ok'}),
	qr/^the disk could not be tested, because the quorum worker has not responded for 4 s$/,
	'a stopped worker is not taken for a slow disk');
$cluster->thaw($old);
$cluster->wait_for_health;

my $finding = finding($standby);
like(
	$finding,
	qr/^warning\|an fsync takes at least \d+ ms, which is too slow for quorum.lease_duration = 2000 ms/,
	'the check names the setting');
follow_advice(
	'slow-disk', $finding,
	with => { 'pg_quorum settings' => 'pg_quorum settings --yes' },
	solved => sub { finding($standby) eq '' });

unlink slow_file($standby);
done_testing();
