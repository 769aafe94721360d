# Test that the table statistics that autovacuum uses reach the next leader.
#
# After a switchover the statistics must be complete; after a crash they are those last written to the WAL.  A standby
# only saves them, and must continue replay if it cannot.  Also test that a standby prewarms the pages that the leader
# uses, within the memory limit of its cgroup.

use QuorumTest;
use QuorumPreload;
use QuorumProcesses;

# This library fakes the page cache, controlled by files in the data directory. mincore() reports no cached pages, or
# three in four ("most_pages"), or all but the first 128 kB chunk of each file ("most_pieces").  "limit" replaces the
# cgroup's memory limit, and "short" the memory pressure.  Prewarming reads are counted in "pieces_read" and
# "blocks_read".
local $ENV{LD_PRELOAD} = QuorumPreload::library('cold', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
static int (*next_open)(const char *, int, ...);
static void note(const char *name)
{
	int file = next_open(name, O_WRONLY | O_CREAT | O_APPEND, 0600);
	if (file >= 0 && write(file, "+", 1) == 1) close(file);
}
int open(const char *path, int flags, ...)
{
	va_list more;
	int mode;
	va_start(more, flags); mode = va_arg(more, int); va_end(more);
	if (next_open == NULL) next_open = dlsym(RTLD_NEXT, "open");
	if (strcmp(path, "/proc/pressure/memory") == 0)
	{
		if (access("short", F_OK) != 0) return next_open("/dev/null", flags, mode);
		note("short_read");
		return next_open("short", flags, mode);
	}
	if (strncmp(path, "/sys/fs/cgroup/memory.", 22) != 0 || access("limit", F_OK) != 0) return next_open(path, flags, mode);
	if (strcmp(path + 22, "max") != 0) return next_open("/dev/null", flags, mode);
	note("limit_read");
	return next_open("limit", flags, mode);
}
int mincore(void *start, size_t length, unsigned char *pages)
{
	int most_pages = access("most_pages", F_OK) == 0, most_pieces = access("most_pieces", F_OK) == 0;
	(void) start;
	for (size_t i = 0; i < (length + 4095) / 4096; i++) pages[i] = most_pages ? i % 4 != 0 : most_pieces && i >= 32;
	if (access("slow", F_OK) == 0) usleep(50000);
	return 0;
}
ssize_t pread(int fd, void *text, size_t size, off_t at)
{
	static ssize_t (*next)(int, void *, size_t, off_t);
	char link[64], path[1024] = "";
	ssize_t got;
	if (next == NULL) next = dlsym(RTLD_NEXT, "pread");
	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	/* PostgreSQL 17 reads as much at once, from files that it could write */
	if (size != 131072 || (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY || readlink(link, path, sizeof(path) - 1) <= 0 || !strstr(path, "/base/")) return next(fd, text, size, at);
	note("pieces_read");
	got = next(fd, text, size, at);
	for (ssize_t i = 0; i < got / 8192; i++) note("blocks_read");
	return got;
}
C

my $cluster = QuorumCluster->new('counters', nodes => 4, conf => "autovacuum = off\nmax_locks_per_transaction = 512\n");
my $first = $cluster->leader;
my ($second, $third, $fourth) = $cluster->followers;

my $counters =
  q{SELECT concat_ws(' ', n_live_tup, n_dead_tup, n_mod_since_analyze, n_ins_since_vacuum, vacuum_count, last_analyze IS NOT NULL)
	FROM pg_stat_user_tables WHERE relname = 't'};
my $scans = q{SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 't_pkey'};

sub saved_file { my ($node) = @_; return $node->data_dir . '/pg_stat_tmp/pg_quorum_saved_counters' }

# Make the leader send its statistics, by a checkpoint, and wait until these standbys have saved them.
sub send_to
{
	my (@standbys) = @_;
	my $leader = $cluster->leader;

	$leader->safe_psql('postgres', 'CHECKPOINT');
	$cluster->wait_for_replay($_) for @standbys;
	unlink map { saved_file($_) } @standbys;
	$leader->safe_psql('postgres', 'CHECKPOINT');
	return $cluster->wait_until(
		'the standbys have saved the counters',
		sub {
			!grep { !-s saved_file($_) } @standbys;
		});
}

# Check that a new leader soon has these counters.
sub knows
{
	my ($node, $answer, $what) = @_;
	return is_eventually(sub { $cluster->ask($node, $counters) }, $answer, $what);
}

$first->safe_psql('postgres', $_)
  for 'CREATE TABLE t (i int PRIMARY KEY)', 'INSERT INTO t SELECT generate_series(1, 1000)', 'VACUUM ANALYZE t',
  'DELETE FROM t WHERE i <= 190',
  'INSERT INTO t SELECT generate_series(1001, 1100)',
  'SET enable_seqscan = off; SELECT * FROM t WHERE i = 500; SELECT pg_stat_force_next_flush()';
my $uses = $first->safe_psql('postgres', $scans);
cmp_ok($uses, '>', 0, 'the index is in use');
is($first->safe_psql('postgres', $counters), '910 190 290 100 1 t', 'the leader counts');

# ---- standbys save the records, or ignore them --------------------------------------------------

$fourth->safe_psql('postgres', 'ALTER SYSTEM SET quorum.transfer_stats = off');
$fourth->reload;
$cluster->wait_until('the setting', sub { return $cluster->ask($fourth, 'SHOW quorum.transfer_stats') eq 'off' });
send_to($second);
$cluster->wait_for_replay($_) for $third, $fourth;
unlink saved_file($third), saved_file($fourth);
mkdir saved_file($third) or die "mkdir: $!\n";
send_to($second);
is($cluster->ask($second, $counters), '0 0 0 0 0 f', "replay does not change a standby's statistics");
$cluster->wait_for_log($third, qr/could not write file "pg_stat_tmp.pg_quorum_saved_counters"/, 0);
$first->safe_psql('postgres', 'CREATE TABLE later ()');
$cluster->wait_for_replay($_) for $third, $fourth;
is($cluster->ask($third, q{SELECT count(*) FROM pg_class WHERE relname = 'later'}),
	1, 'a standby that cannot save the counters continues to replay');
ok(!-e saved_file($fourth), 'one with quorum.transfer_stats = off saves none');
rmdir saved_file($third) or die "rmdir: $!\n";
$fourth->safe_psql('postgres', 'ALTER SYSTEM RESET quorum.transfer_stats');
$fourth->reload;

# ---- switchovers ---------------------------------------------------------------------------------

# Make pg_class_oid_index a large file that is often used.
$first->safe_psql(
	'postgres', q{DO $$ BEGIN FOR i IN 1 .. 5000 LOOP
	EXECUTE format('CREATE TEMP TABLE m%s () ON COMMIT DROP', i);
	IF i % 2500 = 0 THEN COMMIT; END IF;
END LOOP; END $$});

$first->safe_psql('postgres', 'CREATE TABLE gone AS SELECT generate_series(1, 3)');
send_to($second);
my $gone = 'SELECT pg_stat_have_stats($$relation$$, (SELECT oid FROM pg_database WHERE datname = current_database()), '
  . $first->safe_psql('postgres', q{SELECT 'gone'::regclass::oid}) . ')';
is($cluster->ask($first, $gone), 't', 'the leader has an entry for a new table');
$first->safe_psql('postgres', 'DROP TABLE gone');
$first->safe_psql('postgres', $_)
  for 'DELETE FROM t WHERE i <= 200', 'CREATE TABLE pages AS SELECT repeat($$x$$, 1000) FROM generate_series(1, 12000)';

# Return the file names in a node's list of cached pages (see prewarm_list_cached_pages.c for the format).
sub listed
{
	my ($node) = @_;
	my ($list, @names) = slurp_file($node->data_dir . '/pg_quorum/cached');
	my $number = sub {
		my ($value, $shift, $byte) = (0, 0, 128);

		for (; $byte >= 128; $shift += 7)
		{
			$byte = ord substr($list, 0, 1, '');
			$value |= ($byte & 127) << $shift;
		}
		return $value;
	};

	while ($list ne '')
	{
		my $length = $number->();
		push @names, substr($list, 0, $length, '');
		do { $number->() } while ($number->() > 0);    # skip the run lengths of unused and used chunks
	}
	return @names;
}

sub pieces { my ($node) = @_; return -s $node->data_dir . '/pieces_read' // 0 }
sub blocks { my ($node) = @_; return -s $node->data_dir . '/blocks_read' // 0 }
sub pretend { my ($node, $file, $text) = @_; append_to_file($node->data_dir . "/$file", $text // ''); return }

sub forget
{
	my ($node, @files) = @_;
	unlink map { $node->data_dir . "/$_" } @files;
	return;
}

pretend($second, 'most_pages');
forget($second, 'pieces_read');    # ignore any earlier prewarming
$cluster->let_lead($second);
$cluster->wait_until('reads of pages', sub { return pieces($second) >= 30 });
cmp_ok(pieces($second), '>=', 30,
	'the next leader reads the pages that are in use, also of pieces that are there in part');
my @names = listed($second);
my @small = grep { (-s $second->data_dir . "/$names[$_]" // 131073) <= 131072 } 0 .. $#names;
my ($often, $once) =
  map { $second->safe_psql('postgres', "SELECT pg_relation_filepath('$_')") } qw(pg_class_oid_index pages);
ok( grep({ $_ eq $often } @names[ 0 .. $small[0] - 1 ]),
	'... of large files first, as the list may have no room for all');
ok(grep({ $_ eq $once } @names[ $small[-1] + 1 .. $#names ]), '... and last what was used once');
knows($second, '900 200 300 100 1 t', 'after a planned change the new leader knows all that the old one did');
is($second->safe_psql('postgres', $gone), 'f', '... and has no entry for a table that is gone');
cmp_ok($second->safe_psql('postgres', $scans), '>=', $uses, '... and that the index is in use');
ok(!-e saved_file($second), '... and has removed the saved counters');
$cluster->wait_for_replay($first);

# Limit memory to 20 chunks, and report most chunks as already cached, so that few are left to read.
forget($first, 'blocks_read');
pretend($first, 'limit', 20 * 131072 . "\n");
pretend($first, 'most_pieces');
$cluster->let_lead($first);
knows($first, '900 200 300 100 1 t', 'the old leader has the counters when it leads again');
$cluster->wait_until('a look at the limit',
	sub { return -s $first->data_dir . '/limit_read' && !$cluster->process($first, qr/pg_quorum warm/) });
cmp_ok(blocks($first), '<', 10 * 16, 'a server reads no more than its group has memory for');

# Slow down mincore(), so that listing all cached pages would take about a minute.
pretend($first, 'slow');
is( $cluster->ask($first, "SELECT quorum.switchover('$second->{quorum_name}', '15 s')", timeout => 20),
	$second->{quorum_name},
	'a planned change does not wait until all files have been looked at');
forget($first, qw(limit most_pieces slow));
forget($_, qw(pieces_read blocks_read)) for $first, $third, $fourth;
pretend($_, 'limit', 3000 * 8192 . "\n") for $first, $fourth;
pretend($third, 'short', "some avg10=50.00 avg60=0.00 avg300=0.00 total=0\n");
$cluster->wait_for_followers;

# The old leader still counts the reads of its former sessions, and those of the inspection after its restart.
$first->safe_psql('postgres', 'SELECT FROM quorum.check()');
$first->safe_psql($_, 'SELECT pg_stat_reset()') for qw(postgres template1);

# ---- a failover ----------------------------------------------------------------------------------

knows($second, '900 200 300 100 1 t', 'the counters survive another switchover');
$second->safe_psql('postgres', 'INSERT INTO t SELECT generate_series(1101, 1150)');
send_to($first, $third, $fourth);

# Run a query on a standby that needs more than half of its memory limit.  The table is twice as large as
# shared_buffers, so at least 2,000 blocks come from files, whatever replay has left in the buffers.
$second->safe_psql('postgres',
	q{CREATE TABLE report WITH (fillfactor = 10) AS SELECT repeat('x', 500) FROM generate_series(1, 4100)});
$cluster->wait_for_replay($fourth);
$fourth->safe_psql('postgres', 'SELECT count(*) FROM report');

# A new leader first sends its list of cached pages to all standbys after a minute.
$cluster->wait_until('reads of a standby that could lead',
	sub { return pieces($first) >= 30 && pieces($fourth) >= 30 && -s $third->data_dir . '/short_read' }, 120);
$cluster->wait_until(
	'the end of the reads',
	sub {
		return !grep { $cluster->process($_, qr/pg_quorum warm/) } $first, $third, $fourth;
	});
cmp_ok(blocks($first), '>', 1800, 'a standby without readers takes most of its memory');
cmp_ok(blocks($first), '<=', 2700, '... and leaves a tenth of it');
cmp_ok(blocks($fourth), '<=', 1500, 'one with readers leaves them half of it');
is(pieces($third), 0, 'another one reads none while memory is short');
$cluster->wait_until(
	'a percentage',
	sub {
		return ($cluster->ask($second, 'SELECT what FROM quorum.check()') // '') =~
		  /^\S+ has cached \d+ % of the pages that the leader uses/m;
	});
forget($_, 'pieces_read') for $first, $third, $fourth;
$cluster->kill_all($second);
my $next = $cluster->leader;
knows($next, '950 200 350 150 1 t', 'after a kill the new leader knows what was told');
$cluster->wait_until('reads of the new leader', sub { return pieces($next) >= 30 }, 20);
cmp_ok(pieces($next), '>=', 30, '... and reads at once what it has lost of the pages, or had left out');

done_testing();
