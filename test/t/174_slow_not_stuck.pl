# Test that slow disks, a slow reader of the server log and a long replay do not leave the cluster without a
# leader.
#
# In a steady state, the quorum worker must neither access a file system nor wait for a lock that is held across
# I/O.  A full log pipe is not a fault while it is being read (G7).  A member that loses its term during replay
# must withdraw its promotion request (G5).

use QuorumTest;
use QuorumState ();
use IO::Select;
use POSIX ();
use QuorumDelayed;
use QuorumPreload;
use Time::HiRes qw(sleep);

my $temp = PostgreSQL::Test::Utils::tempdir();
my $cluster = QuorumCluster->new(
	'slow',
	nodes => 3,
	initdb => ['--wal-segsize=1'],
	conf =>
	  "wal_level = logical\narchive_mode = on\narchive_command = 'true'\nmax_wal_size = 32MB\nquorum.min_free_space = 0"
);
my $leader = $cluster->leader;
my ($standby, $other) = $cluster->followers;

$leader->safe_psql('postgres', 'CREATE TABLE t (n int)');
$cluster->wait_for_followers;
my ($delayed) = QuorumDelayed->new($cluster, [4])->nodes;
$leader->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('decoding', 'pgoutput')});

sub term { return $cluster->ask($cluster->leader, 'SELECT term FROM quorum.status', timeout => 60) }

# Fill a WAL segment and complete a checkpoint, so that the standbys' slots can advance afterwards.
sub write_and_checkpoint
{
	$leader->safe_psql('postgres', 'INSERT INTO t SELECT generate_series(1, 1000); SELECT pg_switch_wal(); CHECKPOINT');
	$cluster->wait_for_replay($_) for $standby, $other;
	return $leader->safe_psql('postgres', 'SELECT redo_lsn FROM pg_control_checkpoint()');
}

# Wait until the slots for both other voters have advanced to the WAL segment of this LSN.
sub slots_reach
{
	my ($session, $lsn) = @_;
	my $sql =
	  "SELECT count(*) >= 2 FROM pg_replication_slots WHERE restart_lsn >= '$lsn'::pg_lsn - ('$lsn'::pg_lsn - '0/0') % 1048576";

	return $cluster->seen_within(30, sub { ($session->ask($sql) // '') eq 't' });
}

# ---- system calls of the quorum worker ----

# Trace the main thread of the worker.  Returns nothing if strace is missing or may not attach.
sub start_trace
{
	my ($node) = @_;
	my $pid = $node->safe_psql('postgres', 'SELECT worker_pid FROM quorum.status');
	my $trace = { node => $node, file => "$temp/$node->{quorum_name}.trace", errors => '' };

	$trace->{run} = eval {
		IPC::Run::start(
			[ 'strace', '-y', '-s', '0', '-e', 'trace=%file,%desc,%statfs,%fstatfs', '-o', $trace->{file}, '-p', $pid ],
			'2>', \$trace->{errors});
	} or return;
	$trace->{run}->pump while $trace->{errors} !~ /\n/ && $trace->{run}->pumpable;
	return $trace if $trace->{errors} =~ /attached/;
	$trace->{run}->kill_kill;
	return;
}

# Return the strace lines that access a file, ignoring /proc, devices and the server log (descriptor 2).
sub file_accesses
{
	my @calls = map { s/AT_FDCWD<[^>]*>//r } @_;

	return
	  grep { /"[^",]+"|<\// && !m{["<]/(?:proc/|dev/(?:null|u?random)\b)} && !/^(?:write\(|poll\(\[\{fd=)2</ } @calls;
}

SKIP:
{
	# The quorum worker reads some files at startup.  Wait until it has advanced a slot, so that those are not
	# traced.
	my $session = $cluster->session($standby);
	my $lsn = write_and_checkpoint();
	$standby->safe_psql('postgres', 'CHECKPOINT');
	slots_reach($session, $lsn) or die 'the slots of the standby do not advance';
	$cluster->wait_until(
		'the end of the first tasks after the promotion',
		sub {
			$leader->safe_psql('postgres',
				q{SELECT now() - max(at) > '7 s' FROM quorum.history WHERE event = 'gate_open'}) eq 't';
		});

	my @traces = map { start_trace($_) } $leader, $standby, $delayed;
	skip 'strace is missing or cannot attach to the quorum worker', 9 if @traces < 3;
	my $floor = QuorumState::of($standby)->{floor_lsn};
	$leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'test', repeat('x', 17000000))});
	for (1 .. 2)
	{
		$lsn = write_and_checkpoint();
		$standby->safe_psql('postgres', 'CHECKPOINT');
		ok(slots_reach($session, $lsn), 'slots advance while the worker is traced');    # the wait also traces an idle worker
	}
	ok($cluster->seen_within(30, sub { QuorumState::of($standby)->{floor_lsn} > $floor + 17_000_000 }),
		'the standby saves its WAL position meanwhile');
	for my $trace (@traces)
	{
		$trace->{run}->signal('INT');
		$trace->{run}->finish;
		my @calls = split /\n/, slurp_file($trace->{file});
		ok(scalar(grep { /^epoll_p?wait/ } @calls), "the worker of $trace->{node}{quorum_name} was traced");
		is(join("\n", file_accesses(@calls)), '', "the worker of $trace->{node}{quorum_name} accesses no file system");
	}
}
$leader->safe_psql('postgres', "SELECT pg_drop_replication_slot('decoding')");
$delayed->stop('immediate');
$leader->safe_psql('postgres', "SELECT quorum.remove_member('$delayed->{quorum_name}')");
my @voters = ($leader, $standby, $other);
$cluster->wait_for_followers(@voters);

# ---- locks that PostgreSQL holds across I/O ----

{
	my $library = QuorumPreload::library('io_locks', <<'C', '-I' . $leader->config_data('--includedir-server'));
#include "postgres.h"
#include <unistd.h>
#include "fmgr.h"
#include "storage/lwlock.h"
PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(hold_io_locks);
Datum hold_io_locks(PG_FUNCTION_ARGS)
{
	LWLockAcquire(ProcArrayLock, LW_SHARED);
	LWLockAcquire(ControlFileLock, LW_EXCLUSIVE);
	LWLockAcquire(WALWriteLock, LW_EXCLUSIVE);
	LWLockAcquire(ReplicationSlotAllocationLock, LW_EXCLUSIVE);
	rename("want_locks", "has_locks");
	for (int i = 0; i < 6000 && access("has_locks", F_OK) == 0; i++)
		usleep(10000);
	LWLockReleaseAll();
	PG_RETURN_VOID();
}
C
	$leader->safe_psql('postgres', "CREATE FUNCTION hold_io_locks() RETURNS void LANGUAGE c AS '$library'");
	my ($holder, $observer) = map { $cluster->session($standby) } 1 .. 2;
	my $lsn = write_and_checkpoint();

	$observer->ask('SELECT 1');    # no session can start while the locks are held
	append_to_file($standby->data_dir . '/want_locks', '');
	$holder->send('CHECKPOINT; SELECT hold_io_locks()');
	$cluster->wait_until('the locks', sub { -e $standby->data_dir . '/has_locks' });
	ok(slots_reach($observer, $lsn), 'the worker advances slots while locks are held as during I/O');
	unlink $standby->data_dir . '/has_locks';
}

# ---- a server log pipe with a slow reader ----

# Copy the pipe to the node's log file.  While $slow_flag exists, pause for longer than a lease
# between two reads.  While $byte_flag exists, read one byte at a time.
sub start_log_reader
{
	my ($node, $pipe, $slow_flag, $byte_flag) = @_;

	POSIX::mkfifo($pipe, 0600) or die "mkfifo: $!";
	defined(my $pid = fork()) or die "fork: $!";
	return $pid if $pid;
	open(my $in, '<', $pipe) or POSIX::_exit(1);
	while (sysread($in, my $data, -e $byte_flag ? 1 : 65536))
	{
		append_to_file($node->logfile, $data =~ tr/~//dr);
		sleep 1.5 if -e $slow_flag;
	}
	POSIX::_exit(0);
}

$other->stop;
my $reader = start_log_reader($other, "$temp/log_pipe", "$temp/slow", "$temp/bytewise");
{
	local $other->{_logfile} = "$temp/log_pipe";
	$cluster->start_without_waiting($other);
}
$cluster->wait_for_followers(@voters);
$cluster->wait_until(
	'the member with the log pipe leads',
	sub {
		return 1 if $cluster->leader == $other;
		$cluster->ask($cluster->leader, "SELECT quorum.switchover('$other->{quorum_name}')", timeout => 20);
		return 0;
	});
$cluster->wait_for_followers(@voters);
{
	my $term = term();
	my $offset = $cluster->log_size($other);
	my ($writer, $observer) = map { $cluster->session($other) } 1 .. 2;
	open(my $pipe, '>', "$temp/log_pipe") or die "log_pipe: $!";
	my $is_full = sub { !IO::Select->new($pipe)->can_write(0) };

	# Reading single bytes frees no page of the pipe.  The worker therefore never finds the pipe
	# writable, and only SIGIO shows that it is being read.
	$observer->ask('SELECT 1', 60) // die $observer->error;
	append_to_file("$temp/$_", '') for qw(bytewise slow);

	# Several messages, because PostgreSQL drops the rest of one if a signal interrupts the write.
	$writer->send(q{DO $$ BEGIN FOR i IN 1 .. 100 LOOP RAISE LOG '%', repeat('~', 200000); END LOOP; END $$});

	# If the pipe counted as blocked, the leader would report a fault after 5 seconds.  It would hand
	# over at least 4 seconds later, when the standbys have tested themselves (G9).
	$cluster->wait_until('a full log pipe', $is_full);
	my $is_disturbed = sub {
		return ($observer->ask('SELECT reason FROM quorum.status', 60) // die $observer->error) =~
		  /new sessions hang or are refused/
		  || ($cluster->ask($standby, 'SELECT term FROM quorum.status') // $term) != $term;
	};
	ok(!$cluster->seen_within(9, $is_disturbed),
		'a long message in a log pipe that is being read is no fault and does not move the leader');
	unlink "$temp/bytewise";

	# Make the quorum worker log messages while the pipe is full.  Wait each time, because the pipe has free
	# space briefly after each read.
	for my $function (qw(pause resume pause resume))
	{
		$cluster->wait_until('a full log pipe', $is_full);
		$cluster->ask($other, "SELECT quorum.$function()");
	}
	close $pipe;
	unlink "$temp/slow";
	is(term(), $term, 'the term is unchanged when the message has been read');
	ok( $cluster->wait_for_log(
			$other, qr/quorum: dropped [1-9]\d* messages? because the server log was not read fast enough/, $offset),
		'the number of dropped messages is logged');
}

# ---- a replay that stalls for longer than quorum.promotion_limit ----

my @survivors = ($leader, $standby);

sub set_promotion_limit
{
	my ($limit) = @_;

	for my $node (@survivors)
	{
		$node->append_conf('postgresql.conf', "quorum.promotion_limit = '$limit'");
		$node->reload;
		$cluster->wait_until('the new limit',
			sub { ($cluster->ask($node, 'SHOW quorum.promotion_limit') // '') eq $limit });
	}
	return;
}

sub promotion_files
{
	return join ' ', map { glob $_->data_dir . '/{promote*,pg_wal/*.history}' } @survivors;
}

set_promotion_limit('300ms');
$cluster->wait_for_replay($_) for @survivors;
my %offset = map { $_ => $cluster->log_size($_) } @survivors;
my $files = promotion_files();
$cluster->freeze($_, $_->safe_psql('postgres', q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'}))
  for @survivors;
$other->safe_psql('postgres', 'INSERT INTO t VALUES (-1)');
$cluster->kill_all($other);
waitpid($reader, 0);

# The two standbys are elected in turn, until both have noticed that their startup process is stuck.
$cluster->wait_for_log($_, qr/the startup process of this server has not run/, $offset{$_}) for @survivors;
$cluster->wait_until(
	'the end of the elections',
	sub {
		!grep { ($cluster->ask($_, 'SELECT role FROM quorum.status') // '') ne 'follower' } @survivors;
	});
$cluster->seen_within(5, sub { promotion_files() eq $files });
is(promotion_files(), $files, 'a lost term leaves no promotion request and no placeholder behind');
set_promotion_limit('1min');
$cluster->thaw($_) for @survivors;
is($cluster->ask($cluster->leader, 'INSERT INTO t VALUES (-2); SELECT count(*) FROM t WHERE n < 0', timeout => 60),
	2, 'one of them accepts writes when replay continues');
unlike(
	join('', map { $cluster->log_since($_, $offset{$_}) } @survivors),
	qr/redo starts/,
	'no standby replays its WAL twice');

done_testing();
