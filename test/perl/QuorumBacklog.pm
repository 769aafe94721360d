# QuorumBacklog.pm
#	  Helpers for tests in which a standby has flushed WAL that it has not replayed.
#
# A failover ends a pause of replay, and a small backlog is then gone at once.  So a preloaded library
# holds the startup process when it reads a given WAL page.  The clusters need a table "t (id serial)".
package QuorumBacklog;

use strict;
use warnings;

use Exporter 'import';
use QuorumPreload;
use QuorumProcesses;
use Test::More;

our @EXPORT = qw(wait_for_sql hold_library hold_replay release_replay commit_row write_segments fail_over
  is_on_all_members lsn_number);

# Wait until a query on this node returns true.
sub wait_for_sql
{
	my ($cluster, $node, $what, $sql) = @_;
	return $cluster->wait_until($what, sub { ($cluster->ask($node, "SELECT $sql") // '') eq 't' });
}

# Return the library that servers need in LD_PRELOAD for hold_replay(), or undef if it cannot be built.  The file
# "hold_replay" has an LSN, and optionally the PID of a startup process that is exempt.  While "backup_label"
# exists, redo has not begun, and recovery only looks for its first record.
sub hold_library
{
	return QuorumPreload::library('hold', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
static int is_held(uint64_t page)
{
	FILE *file = fopen("hold_replay", "r");
	unsigned long long from = UINT64_MAX;
	int exempt_pid = 0;

	if (file && (fscanf(file, "%llu %d", &from, &exempt_pid) < 1 || exempt_pid == getpid()))
		from = UINT64_MAX;
	if (file)
		fclose(file);
	return page + 8192 > from && access("backup_label", F_OK) != 0;
}
ssize_t pread(int fd, void *buffer, size_t length, off_t offset)
{
	static ssize_t (*real)(int, void *, size_t, off_t);
	static const char *in_recovery;
	ssize_t result;
	struct { uint16_t magic, info; uint32_t tli; uint64_t address; } page;

	if (!real)
	{
		real = (ssize_t (*)(int, void *, size_t, off_t)) dlsym(RTLD_NEXT, "pread");
		in_recovery = dlsym(RTLD_DEFAULT, "InRecovery");
	}
	result = real(fd, buffer, length, offset);
	if (!in_recovery || !*in_recovery || result != 8192)
		return result;
	memcpy(&page, buffer, sizeof(page));
	while (page.magic >> 8 == 0xD1 && is_held(page.address))
		usleep(10000);
	return result;
}
C
}

# Block replay on the standby when it reads the page at the current end of WAL, or $bytes after it.
sub hold_replay
{
	my ($cluster, $node, $bytes) = @_;
	$cluster->wait_for_followers;
	$cluster->wait_for_replay($node);
	PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/hold_replay',
		lsn_number($node->safe_psql('postgres', 'SELECT pg_last_wal_replay_lsn()')) + ($bytes // 0));
}

sub release_replay
{
	my ($node) = @_;
	unlink $node->data_dir . '/hold_replay';
}

# Commit a row, remember it for is_on_all_members(), and return the leader's flush position.
sub commit_row
{
	my ($cluster, $leader) = @_;
	push @{ $cluster->{committed} },
	  $cluster->ask($leader, 'INSERT INTO t DEFAULT VALUES RETURNING id', timeout => 60)
	  // die "no commit on $leader->{quorum_name}: $cluster->{last_error}\n";
	return $leader->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()');
}

# Write this many megabytes of WAL without a commit record.
sub write_segments
{
	my ($leader, $megabytes) = @_;
	$leader->safe_psql('postgres',
		"SELECT count(pg_logical_emit_message(false, 'x', repeat('x', 20000))) FROM generate_series(1, 52 * $megabytes)"
	);
}

# Kill the leader after it has written WAL, including that of $sql, which $lagging has not received.  Returns
# the other standby, which will win the election, without waiting until it accepts writes.
sub fail_over
{
	my ($cluster, $lagging, $sql) = @_;
	my $leader = $cluster->leader;
	my ($other) = grep { $_ != $lagging } $cluster->followers;
	my $end = commit_row($cluster, $leader);

	$cluster->wait_for_followers;
	wait_for_sql($cluster, $lagging, 'the WAL on the lagging member', "pg_last_wal_receive_lsn() >= '$end'");
	QuorumProcesses::suspend($leader->safe_psql(
		'postgres', "SELECT pid FROM quorum.replication WHERE direction = 'to' AND node = '$lagging->{quorum_name}'"));
	commit_row($cluster, $leader);
	$end = $leader->safe_psql('postgres', "SELECT pg_current_wal_flush_lsn() FROM (SELECT $sql OFFSET 0) done")
	  if defined $sql;
	wait_for_sql($cluster, $other, 'the WAL on the other standby', "pg_last_wal_receive_lsn() >= '$end'");
	$cluster->kill_all($leader);
	return $other;
}

# Test that each running member has every row of commit_row().
sub is_on_all_members
{
	my ($cluster, $name) = @_;
	my @ids = @{ $cluster->{committed} };
	my $count = 'SELECT count(*) FROM t WHERE id IN (' . join(',', @ids) . ')';

	$cluster->wait_for_followers;
	$cluster->wait_for_replay($_) for $cluster->followers;
	is(join(' ', map { $cluster->ask($_, $count) // $cluster->{last_error} } $cluster->nodes),
		join(' ', map { scalar @ids } $cluster->nodes), $name);
}

sub lsn_number
{
	my ($high, $low) = split m{/}, $_[0];
	return hex($high) << 32 | hex($low);
}

1;
