# Test that a role without superuser rights cannot stop a member, cause a leader change or invalidate a slot by
# exhausting locks or disk space (rules O7 and O8).  WAL must not be discarded because of missing or misleading disk
# statistics.  A full tablespace causes a switchover only if another member has space.

use QuorumTest;
use Time::HiRes ();
use QuorumBacklog;
use QuorumPreload;

# This library simulates a disk of 200 MB.  The file "free" in a data directory has the free megabytes, or -1 for a file
# system that reports no sizes.  If a path follows the number, the number applies only while that file is not empty.
# "free_tablespace" does the same for tablespaces, which appear to be on a separate device.  While the file "unreadable"
# exists, the directory that it names cannot be opened.
my $disk = QuorumPreload::library('free', <<'C');
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
static int in_tablespace(const char *path) { return strncmp(path, "pg_tblspc/", 10) == 0; }
int stat(const char *path, struct stat *status)
{
	int result = ((int (*)(const char *, struct stat *)) dlsym(RTLD_NEXT, "stat"))(path, status);
	if (result == 0 && in_tablespace(path))
		status->st_dev++;
	return result;
}
int statvfs(const char *path, struct statvfs *space)
{
	int result = ((int (*)(const char *, struct statvfs *)) dlsym(RTLD_NEXT, "statvfs"))(path, space);
	if (result != 0)
		return result;
	FILE *file = fopen(in_tablespace(path) ? "free_tablespace" : "free", "r");
	char cause[256];
	struct stat status;
	long mb = 190;
	if (file != NULL && fscanf(file, "%ld %255s", &mb, cause) == 2 && (stat(cause, &status) != 0 || status.st_size == 0))
		mb = 190;
	if (file != NULL)
		fclose(file);
	space->f_bavail = mb < 0 ? 0 : mb * 1024 * 1024 / space->f_frsize;
	space->f_blocks = mb < 0 ? 0 : 200UL * 1024 * 1024 / space->f_frsize;
	return result;
}
DIR *opendir(const char *path)
{
	FILE *file = strcmp(path, "pg_wal") == 0 || strstr(path, "pgsql_tmp") != NULL ? fopen("unreadable", "r") : NULL;
	char name[256] = "";
	if (file != NULL && (fscanf(file, "%255s", name) < 0) + fclose(file) == 0 && strcmp(name, path) == 0)
	{
		errno = EMFILE;
		return NULL;
	}
	return ((DIR *(*)(const char *)) dlsym(RTLD_NEXT, "opendir"))(path);
}
C

# With these settings, and depending on the WAL rate, the leader stops unlogged writes below 48 to 60 MB of free space,
# invalidates a slot below 18 to 30 MB, and switches over below 8 to 20 MB.
$ENV{LD_PRELOAD} = $disk;
my $cluster = QuorumCluster->new('session_resources', nodes => 3, conf => <<'CONF');
quorum.min_free_space = 8MB
wal_keep_size = 0
max_prepared_transactions = 2
allow_in_place_tablespaces = on
CONF
my $leader = $cluster->leader;
my ($standby, $other) = $cluster->followers;

sub ask { my ($node, $sql) = @_; return $cluster->ask($node, $sql) // '' }
sub comes { my ($sub) = @_; return $cluster->seen_within(30, $sub) }

sub slot_is_lost
{
	return ask($leader, "SELECT wal_status FROM pg_replication_slots WHERE slot_name = '$_[0]'") eq 'lost';
}
sub term { return ask($cluster->wait_for_leader, 'SELECT term FROM quorum.status') }

sub is_low_on_space
{
	return ask($_[0], q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'clients'}) =~
	  /its disk is nearly full/;
}

sub has_ended
{
	my ($node, $pid) = @_;
	return comes(sub { ask($node, "SELECT count(*) FROM pg_stat_activity WHERE pid = $pid") eq '0' });
}

sub set_file
{
	my ($node, $name, $contents) = @_;
	my $path = $node->data_dir . "/$name";
	return unlink $path if !defined $contents;
	append_to_file("$path.new", $contents);
	return rename "$path.new", $path;
}

# Return a session of the unprivileged role, and its PID.
sub tenant
{
	my $session = $cluster->session($_[0]);
	$session->ask('SET SESSION AUTHORIZATION tenant');
	return ($session, $session->ask('SELECT pg_backend_pid()'));
}

# Create a slot, and write the given number of WAL segments after it.  Returns false if a commit does not complete.
sub create_lagging_slot
{
	$leader->safe_psql('postgres', "SELECT pg_create_physical_replication_slot('$_[0]', true)");
	for (1 .. $_[1])
	{
		return 0 if !defined $cluster->ask($leader, 'INSERT INTO t VALUES (1); SELECT pg_switch_wal()', timeout => 60);
	}
	$leader->safe_psql('postgres', 'CHECKPOINT');
	return 1;
}

$leader->safe_psql('postgres',
	'CREATE TABLE t (id int); CREATE ROLE tenant; GRANT ALL ON SCHEMA public TO tenant; CREATE DATABASE doomed; CREATE DATABASE doomed_later'
);
$cluster->wait_for_replay($_) for $standby, $other;
my $term = term();

# ---- locks on a standby ----

my $fill_lock_table = 'SELECT count(pg_advisory_lock(i)) FROM generate_series(1, 10000000) i';
my ($innocent, $innocent_pid) = tenant($standby);
$innocent->ask('SELECT pg_advisory_lock(-1)');
for my $case ([ 'a table lock', 'BEGIN; LOCK t; INSERT INTO t VALUES (0); COMMIT' ],
	[ 'DROP DATABASE', 'DROP DATABASE doomed' ])
{
	my ($hoarder, $pid) = tenant($standby);
	my $from = $cluster->log_size($standby);
	$hoarder->ask($fill_lock_table, 60);
	$leader->safe_psql('postgres', $case->[1]);
	ok(has_ended($standby, $pid), "a session that fills the lock table of a standby ends when replay needs $case->[0]");
	$hoarder->ask('SELECT');
	like(
		$hoarder->error,
		qr/FATAL:  53200: terminating connection because the session has filled the lock table/,
		'... and is told why');
	$cluster->wait_for_replay($standby);
	unlike(
		$cluster->log_since($standby, $from),
		qr/startup process .* exited|suspends queries/,
		'... and replay gets its lock');
}
is($innocent->ask('SELECT pg_backend_pid()'), $innocent_pid, 'a session with few locks continues');
is(ask($standby, q{SELECT count(*) FROM pg_locks WHERE mode = 'AccessExclusiveLock'}),
	0, 'replay has released its locks');
undef $innocent;

# Return a session that holds this share of the lock table in an open transaction, as pg_dump does.  currval() keeps its lock
# even if the relation does not exist, which saves creating thousands of tables.
sub start_dump
{
	my ($node, $share) = @_;
	my $dump = $cluster->session($node);
	$dump->ask('BEGIN');
	$dump->ask(<<"SQL", 60);
DO \$\$ DECLARE capacity int := 0; BEGIN
	BEGIN
		LOOP PERFORM pg_advisory_xact_lock(capacity); capacity := capacity + 1; END LOOP;
	EXCEPTION WHEN out_of_memory THEN END;
	FOR i IN 1 .. capacity * $share LOOP
		BEGIN PERFORM currval((1000000 + i)::regclass); EXCEPTION WHEN internal_error THEN END;
	END LOOP;
END \$\$
SQL
	return $dump;
}
my $has_many_locks = 'SELECT count(*) > 1000 FROM pg_locks WHERE pid = pg_backend_pid()';

for my $case ([ $leader, 'a login', 'SELECT 1' ], [ $standby, 'replay', 'CREATE TABLE during_dump ()' ])
{
	my ($node, $what, $sql) = @$case;
	my $dump = start_dump($node, 0.6);
	my ($hoarder, $pid) = tenant($node);
	$hoarder->ask($fill_lock_table, 60);
	ask($leader, $sql);
	ok(has_ended($node, $pid), "if $what finds the lock table full, the session that has filled its rest ends");
	$cluster->wait_for_replay($standby);
	is($dump->ask($has_many_locks), 't', "... and a dump that holds more locks continues after $what");
}

# Return whether both standbys replay all WAL.  Query the leader, because a full lock table prevents logins on a
# standby.
sub standbys_replay
{
	my $end = ask($leader, q{SELECT pg_logical_emit_message(true, 'x', 'x')});
	return comes(sub { ask($leader, "SELECT count(*) FROM pg_stat_replication WHERE replay_lsn >= '$end'") eq '2' });
}

# Make a standby's lock table hold fewer locks than the leader's.  LOCK and PROCLOCK entries share one pool of memory,
# so many shared locks permanently leave less for LOCK entries.  This has no effect in PostgreSQL 19, where both have a
# fixed size.
my @sharers = map { (tenant($other))[0] } 1 .. 10;
$_->ask('SELECT count(pg_advisory_lock_shared(i)) FROM generate_series(1, 1000) i', 60) for @sharers;
$_->ask('SELECT pg_advisory_unlock_all()') for @sharers;
@sharers = ();
my $size = $cluster->log_size($other);
my $suspended = qr/WARNING:  quorum: this standby suspends queries because the lock table is full/;
my ($creator) = tenant($leader);
my ($rewriter) = tenant($leader);
my ($reader) = tenant($other);
$creator->ask('CREATE TABLE rewritten AS SELECT 1 AS n');
$creator->ask('BEGIN');
for my $batch (1 .. 200)
{
	$creator->ask(
		qq{DO \$\$ BEGIN FOR i IN 1 .. 100 LOOP EXECUTE format('CREATE VIEW many${batch}_%s AS SELECT', i); END LOOP; END \$\$},
		60);
	last if $creator->error || !standbys_replay() || $cluster->log_since($other, $size) =~ $suspended;
}
my ($bystander) = tenant($leader);
$bystander->ask($_) for 'BEGIN', 'SELECT pg_current_xact_id()';
$rewriter->ask($_) for 'BEGIN', 'ALTER TABLE rewritten ALTER n TYPE bigint';
$leader->safe_psql('postgres', 'DROP DATABASE doomed_later');
undef $creator;
wait_for_sql($cluster, $leader, 'the rollback', q{count(*) < 100 FROM pg_locks});
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (0)');
ok(standbys_replay(),
	'a standby survives a transaction whose locks do not fit into its lock table, and DROP DATABASE meanwhile');
SKIP:
{
	skip 'the lock table has room for all locks of the leader', 4 if $other->pg_version->major >= 19;
	like($cluster->log_since($other, $size), $suspended, '... and logs that');

	# Avoid the table "rewritten": replay locks it when the leader next logs its locks, and a query would then block.
	for my $read ('SELECT count(*) FROM t', 'COPY t TO STDOUT')
	{
		$cluster->ask($other, $read);
		like(
			$cluster->{last_error},
			qr/cannot read tables while WAL replay lacks a lock/,
			"... and rejects $read until each transaction that lacks a lock has ended");
	}
	like_eventually(
		sub { ask($other, 'SELECT reason FROM quorum.status') },
		qr/^not used for reads: its lock table is full/,
		'... and reports that it takes no readers');
	$other->safe_psql('postgres', 'ALTER SYSTEM SET max_standby_streaming_delay = 0; SELECT pg_reload_conf()');

	# Wait for the reload first, because the startup process does not reload while it waits for a conflicting
	# transaction.
	$cluster->wait_until('the reload', sub { ask($other, 'SHOW max_standby_streaming_delay') eq '0' });
	$reader->ask($_) for 'BEGIN', 'LOCK rewritten IN ACCESS SHARE MODE';
}
$rewriter->ask('COMMIT');
ok( comes(sub { ask($other, 'SELECT count(*) FROM t, rewritten') eq '2' }),
	'... and then serves queries again, although another transaction is still open');
is(ask($other, q{SELECT count(*) FROM pg_locks WHERE relation = 'rewritten'::regclass}),
	0, '... but not to a transaction that has opened a table meanwhile');
undef $_ for $reader, $rewriter, $bystander;

# ---- space that is freed when the session ends ----

create_lagging_slot('reader', 5) or die $cluster->{last_error};
my $rows = q{SELECT repeat('x', 1000) FROM generate_series(1, 36000)};
for my $case (
	[ 'a temporary file', "SET work_mem = '64kB'; DECLARE big CURSOR WITH HOLD FOR $rows" ],
	[ 'a temporary table', "CREATE TEMP TABLE big AS $rows" ],
	[ 'an uncommitted table', "BEGIN; CREATE TABLE big AS $rows" ])
{
	my ($session, $pid) = tenant($leader);
	$session->ask($case->[1], 60);
	my $file =
	  $case->[0] =~ /file/
	  ? 'base/pgsql_tmp/' . ask($leader, 'SELECT name FROM pg_ls_tmpdir() ORDER BY size DESC LIMIT 1')
	  : $session->ask(q{SELECT pg_relation_filepath('big')});
	set_file($leader, 'unreadable', 'base/pgsql_tmp') if $case->[0] =~ /file/;
	if ($case->[0] =~ /file/)
	{
		set_file($leader, 'free', "17 $file");
		ok( !$cluster->seen_within(3, sub { slot_is_lost('reader') || term() != $term }),
			'the slot and the leader stay while the temporary files cannot be listed');
		set_file($leader, 'unreadable', undef);
	}
	set_file($leader, 'free', "7 $file");
	ok(has_ended($leader, $pid), "a session that fills the disk with $case->[0] ends");
	$session->ask('SELECT');
	like(
		$session->error,
		qr/FATAL:  53100: terminating connection because the session is filling the disk/,
		'... and is told why');
	ok(!slot_is_lost('reader'), "... and $case->[0] costs no slot");
	is(term(), $term, '... and does not move the leader');
	set_file($leader, 'free', undef);
}

# A statement that is still running is canceled first.
my ($spiller, $spiller_pid) = tenant($leader);
$spiller->send("SET work_mem = '64kB'; SELECT pg_sleep(60) FROM unnest(array_fill(repeat('x', 1000), ARRAY[36000]))");
wait_for_sql(
	$cluster, $leader,
	'the temporary file',
	"wait_event = 'PgSleep' FROM pg_stat_activity WHERE pid = $spiller_pid");
my $spill_file = 'base/pgsql_tmp/' . ask($leader, 'SELECT name FROM pg_ls_tmpdir() ORDER BY size DESC LIMIT 1');
for my $free (reverse 16 .. 120)    # at most 30 MB per second
{
	set_file($leader, 'free', "$free $spill_file");
	Time::HiRes::sleep(1 / 30);
}
ok(!$spiller->finished(2), 'a statement that leaves quorum.min_free_space continues');
set_file($leader, 'free', "7 $spill_file");
$spiller->finished(30);
like(
	$spiller->error,
	qr/ERROR:  53100: canceling statement because the session is filling the disk/,
	'one that does not is canceled, and is told why');
set_file($leader, 'free', undef);
$spiller->ask('RESET SESSION AUTHORIZATION');
$spiller->ask('SELECT pg_cancel_backend(pg_backend_pid()), pg_sleep(60)');
like(
	$spiller->error,
	qr/ERROR:  57014: canceling statement due to user request/,
	'... but a later cancel request keeps its own reason');
undef $spiller;

# ---- unlogged data ----

my ($writer) = tenant($leader);
$writer->ask("CREATE UNLOGGED TABLE scratch (x) AS $rows", 60);
$leader->safe_psql('postgres', <<'SQL');
CREATE TABLE parent (x int) PARTITION BY LIST (x);
CREATE TABLE middle PARTITION OF parent DEFAULT PARTITION BY LIST (x);
CREATE UNLOGGED TABLE leaf PARTITION OF middle DEFAULT;
CREATE TABLE mixed (x int) PARTITION BY LIST (x);
CREATE UNLOGGED TABLE mixed_unlogged PARTITION OF mixed FOR VALUES IN (1);
CREATE TABLE mixed_logged PARTITION OF mixed FOR VALUES IN (2);
SQL
$writer->send(q{INSERT INTO scratch SELECT pg_sleep(60)::text});
set_file($leader, 'free', 45);
ok($writer->finished(30), 'a statement that writes to a large unlogged table ends before any slot is invalidated');
like($writer->error // '', qr/53100: (?:canceling statement|cannot write to unlogged)/, '... with an error');
like(
	($leader->psql('postgres', $_))[2],
	qr/cannot write to unlogged relations because free disk space is low/,
	"... and this is rejected: $_")
  for q{INSERT INTO scratch VALUES ('x')}, q{COPY scratch FROM '/dev/null'}, 'CREATE UNLOGGED TABLE more (x int)',
  'INSERT INTO parent VALUES (1)', q{COPY parent FROM '/dev/null'};
is(ask($leader, 'INSERT INTO mixed VALUES (2) RETURNING x'), 2, 'a logged partition stays writable through its parent');
$leader->safe_psql('postgres', 'INSERT INTO t SELECT count(*) FROM scratch');
$leader->safe_psql('postgres', 'TRUNCATE scratch');
ok(comes(sub { defined $cluster->ask($leader, q{INSERT INTO scratch VALUES ('x')}) }),
	'a small unlogged table is writable');
undef $writer;

# ---- missing and misleading disk statistics ------------------------------------------------------

set_file($_, 'free', -1) for $cluster->nodes;
ok(create_lagging_slot('second', 2), 'commits complete on file systems without figures');
$cluster->wait_for_replay($standby);
ok(!$cluster->seen_within(2, sub { slot_is_lost('reader') }), 'a file system without figures is not full');
is(ask($leader, q{SELECT count(*) FROM quorum.check() WHERE topic = 'disk' AND severity <> 'ok'}),
	0, '... for the check either');

# The standbys are low on space too, so the leader cannot hand over.
set_file($leader, 'unreadable', 'pg_wal');
set_file($_, 'free', 15) for $standby, $other;
$cluster->wait_until('the standby is low on space', sub { is_low_on_space($_) }) for $standby, $other;
set_file($leader, 'free', 17);
ok(!$cluster->seen_within(3, sub { slot_is_lost('reader') }), 'no slot is invalidated while pg_wal cannot be read');
my $from = $cluster->log_size($leader);
set_file($leader, 'unreadable', undef);
ok(comes(sub { slot_is_lost('reader') }), 'a lasting lack of space invalidates the oldest slot');
ok( comes(
		sub { slot_is_lost('second') || $cluster->log_since($leader, $from) =~ /removing WAL has not freed disk space/ }
	  )
	  && !slot_is_lost('second'),
	'... but not the next one, if removing WAL has freed nothing');
set_file($leader, 'free', undef);
$cluster->wait_until('the leader has space', sub { !is_low_on_space($leader) });
set_file($_, 'free', undef) for $standby, $other;
$leader->safe_psql('postgres', q{SELECT pg_drop_replication_slot('reader'), pg_drop_replication_slot('second')});

# ---- a full tablespace ----

$leader->safe_psql('postgres', q{CREATE TABLESPACE archive LOCATION ''});
$cluster->wait_for_replay($_) for $standby, $other;
for my $node ($standby, $other, $leader)
{
	set_file($node, 'free_tablespace', 0);
	ok(comes(sub { ask($node, 'SELECT reason FROM quorum.status') =~ /a tablespace is nearly full/ }),
		"the status of $node->{quorum_name} reports a full tablespace");
}
ok($cluster->wait_for_log($leader, qr/WARNING:  quorum: less than \d+ MB are free for the tablespace in "pg_tblspc/),
	'so does the server log');
like(
	ask($leader, q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE severity = 'error'}),
	qr/tablespace "archive" is nearly full/,
	'the check names it');
ok(!$cluster->seen_within(3, sub { term() != $term }), 'the leader stays while it is full on all members');

# Nearly fill the lock table of the successor, which needs entries for the prepared transaction at its promotion.  Leave
# enough for new sessions, or the health probe would get the lock holder terminated before the promotion.
my $dump = start_dump($standby, 0.45);
my ($hoarder, $hoarder_pid) = tenant($standby);
$leader->safe_psql('postgres',
	q{BEGIN; SELECT pg_advisory_xact_lock(0, i) FROM generate_series(1, 200) i; PREPARE TRANSACTION 'open'});
$cluster->wait_for_replay($standby);
$hoarder->ask(<<'SQL', 60);
DO $$ BEGIN
	PERFORM pg_advisory_lock(i) FROM generate_series(1, 10000000) i;
EXCEPTION WHEN out_of_memory THEN
	PERFORM pg_advisory_unlock(i) FROM generate_series(1, 50) i;
END $$
SQL
$from = $cluster->log_size($standby);
set_file($standby, 'free_tablespace', undef);
ok($cluster->wait_for_leader(not => $leader) == $standby, 'it hands over to the member that has space there');
unlike(
	$cluster->log_since($standby, $from),
	qr/startup process .* exited/,
	'... which a session with a full lock table does not prevent');
ok(has_ended($standby, $hoarder_pid), '... because that session is terminated');
is($dump->ask($has_many_locks), 't', '... and a dump is not');

done_testing();
