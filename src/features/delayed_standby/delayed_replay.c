/*
 * delayed_replay.c
 *	  In the startup process of a late member: replay waits until a commit is old enough.
 *
 * PostgreSQL waits in front of a commit itself (recovery_min_apply_delay), before it counts the
 * record as replayed: so a restart begins in front of it, too. Here that delay is set from moment
 * to moment. The WAL comes through a process of its own (delayed_receiver.c), and recovery reads
 * files.
 *
 * Recovery never gets to the end of the WAL, where PostgreSQL would look for more ten times a
 * second: the last record waits until the next one has come.
 *
 * An undo stops replay in front of a record, for as long as its session lasts, and an hour more.
 *
 * Not here: the locks that come before a commit (delayed_locks.c), and a disk that is short of room
 * (delayed_disk_limit.c).
 */
#include "postgres.h"

#include <limits.h>
#include <signal.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "commands/tablespace.h"
#include "miscadmin.h"
#include "postmaster/startup.h"
#include "replication/walreceiver.h"
#include "storage/ipc.h"
#include "storage/standby.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/guc.h"
#include "net/state.h"
#include "delayed.h"

#define RECHECK_SIGNAL SIGWINCH	/* somebody may want another delay; PostgreSQL does not use it */
#define RECHECK_INTERVAL_MS	1000

/*
 * The delay of a commit that is to be replayed now.  With 0 PostgreSQL would go on to wait for the
 * time of one that it waits for already, and the leader's clock may have been ahead.
 */
#define NO_DELAY_MS	INT_MIN

/* Leaders of releases before 1.3 do not say what time it is there. */
#define CLUSTER_TIME_WAIT_US	UINT64CONST(10000000)
#define CLOCK_SKEW_UNIT_US	INT64CONST(10000000)	/* a smaller difference does not matter */

/* How much WAL is looked through for the end of a transaction. */
#define LOOKAHEAD_MAX_BYTES	(64 * 1024 * 1024)

PgqDelayedShared    *pgq_delayed = NULL;

/* Of the last record; also read by the handler of a signal. */
static volatile XLogRecPtr next_record_lsn = InvalidXLogRecPtr;

void
pgq_delayed_init(void)
{
	static const PgqBlock block = {"pg_quorum late", &pgq_delayed, sizeof(PgqDelayedShared), 0, NULL};

	pgq_shmem_register_block(&block);
}

/* A voter is never late: whoever is elected has to replay all it has first. */
bool
pgq_delayed_enable_at_boot(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	if (pgq_shared->boot_membership == PGQ_NO_MEMBER && access(PGQ_UNDO_COPY_FILE, F_OK) == 0)
	{
		pg_atomic_write_u64(&pgq_delayed->stop_lsn, 1);
		return pgq_shared->is_delayed = pgq_shared->is_undo_copy = true;
	}
	if (pgq_replay_delay == 0 || pgq_shared->boot_membership != PGQ_MEMBER ||
		pgq_state_read(&hard, reason) != PGQ_MEMBER)
	{
		pgq_delayed_remove_stop_point();
		return false;
	}
	for (int i = 0; i < hard.members.count; i++)
	{
		const QuorumMember *member = &hard.members.members[i];

		if (member->id == hard.node_id)
			pgq_shared->is_delayed = member->kind == QUORUM_LEARNER && member->becomes == 0;
	}
	if (!pgq_shared->is_delayed)
	{
		pgq_delayed_remove_stop_point();
		ereport(WARNING,
				(errmsg("quorum: this server replays its WAL at once, although quorum.replay_delay is set"),
				 errdetail("Only a learner can be late."),
				 errhint("Run \"pg_quorum set %s --kind=learner -D %s\", and restart this server.",
						 pgq_node_name, DataDir)));
	}
	else
	{
		/* What is kept for new WAL would be missing for the WAL of the delay. */
		SetConfigOption("wal_recycle", "off", PGC_POSTMASTER, PGC_S_OVERRIDE);
		pgq_delayed_load_stop_point();
	}
	return pgq_shared->is_delayed;
}

/* ---- the delay of the next commit ----------------------------------------------------------- */

/* Where the record behind this one begins: not within the header of a page. */
static XLogRecPtr
next_record_start(XLogRecPtr end)
{
	if (end % XLOG_BLCKSZ != 0)
		return end;
	return end + (XLogSegmentOffset(end, wal_segment_size) == 0 ? SizeOfXLogLongPHD :
				  SizeOfXLogShortPHD);
}

/* Where an undo has stopped replay; its time may be over, and a full disk does not wait for it. */
static XLogRecPtr
get_or_expire_stop_lsn(void)
{
	uint64		stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);

	if (stop_lsn != InvalidXLogRecPtr && !pgq_shared->is_undo_copy &&
		pg_atomic_read_u32(&pgq_delayed->stopped_by) == 0 &&
		(pg_atomic_read_u64(&pgq_delayed->stop_expires_at) < pgq_now_mono() ||
		 pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0) &&
		pg_atomic_compare_exchange_u64(&pgq_delayed->stop_lsn, &stop_lsn, InvalidXLogRecPtr))
		return InvalidXLogRecPtr;
	return stop_lsn;
}

/*
 * In ms, by the clock of this host.  One that has just started may be hours ahead until its clock
 * is set.  So the time of the cluster counts, and until that is known replay waits.
 */
static int
effective_delay_ms(void)
{
	static uint64 first_contact_at = 0;
	uint64		offset = pg_atomic_read_u64(&pgq_shared->clock_offset);
	uint64		now = pgq_now_mono();
	int64		ahead = 0;

	if (first_contact_at == 0 && pg_atomic_read_u64(&pgq_delayed->last_message_at) != 0)
		first_contact_at = now;
	if (offset == 0 && (first_contact_at == 0 || now - first_contact_at < CLUSTER_TIME_WAIT_US))
		return INT_MAX;
	if (offset != 0)
		ahead = (int64) (pgq_now_wall() - pgq_now_boot() - offset) / CLOCK_SKEW_UNIT_US;
	return (int) Min(pgq_replay_delay * INT64CONST(1000) + Max(ahead, 0) * (CLOCK_SKEW_UNIT_US / 1000),
					 INT_MAX);
}

/* It runs in the handler of a signal, too: recovery may be waiting by the last delay. */
static void
update_min_apply_delay(void)
{
	XLogRecPtr	stop_lsn = get_or_expire_stop_lsn();
	int			delay = effective_delay_ms();

	pg_atomic_write_u64(&pgq_delayed->replay_alive_at, pgq_now_mono());
	if (stop_lsn != InvalidXLogRecPtr)
		delay = next_record_lsn >= stop_lsn ? INT_MAX : NO_DELAY_MS;
	else if (pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0)
		delay = NO_DELAY_MS;
	if (recovery_min_apply_delay == delay)
		return;
	recovery_min_apply_delay = delay;
	WakeupRecovery();
}

/* Not one of PostgreSQL's timeouts: these stand still for hours when the clock is set back. */
static void
handle_recheck_signal(int signal)
{
	int			saved_errno = errno;

	(void) signal;
	update_min_apply_delay();
	errno = saved_errno;
}

/* ---- what is taken away before a commit ----------------------------------------------------- */

/*
 * When did this transaction end?  A long one may not have ended within what is looked through:
 * then the first other one that did has to do.  0: nothing is known yet.
 */
static TimestampTz
find_xact_end_time(XLogReaderState *record, TransactionId wanted)
{
	PgqDelayedReader	wal = {0};
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_delayed->received_lsn);
	TimestampTz first = 0;
	TimestampTz found = 0;

	if (pgq_delayed_reader_open(&wal, record->ReadRecPtr, Min(end, record->ReadRecPtr + LOOKAHEAD_MAX_BYTES)))
	{
		XLogReaderState *next;
		TransactionId xid;
		bool		committed;

		while (found == 0 && (next = pgq_delayed_reader_next(&wal)) != NULL)
		{
			TimestampTz at = pgq_delayed_parse_xact_end(next, &xid, &committed);

			if (first == 0)
				first = at;
			if (at != 0 && xid == wanted)
				found = at;
		}
	}
	pgq_delayed_reader_close(&wal);
	return found != 0 ? found : first;
}

/* A database is lost to its users, and its files or those of a tablespace go, before the commit. */
static bool
is_database_or_tablespace_drop(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	return pgq_delayed_get_invalidated_db(record) != InvalidOid ||
		(XLogRecGetRmid(record) == RM_DBASE_ID && info == XLOG_DBASE_DROP) ||
		(XLogRecGetRmid(record) == RM_TBLSPC_ID && info == XLOG_TBLSPC_DROP);
}

/* ---- waiting -------------------------------------------------------------------------------- */

/*
 * From now on recovery reads files only.  A walreceiver runs if there was nothing to replay when
 * this server started.
 */
static void
start_delayed_replay(void)
{
	struct sigaction action = {.sa_handler = handle_recheck_signal,.sa_flags = SA_RESTART};

	PrimaryConnInfo = strdup("");
	if (PrimaryConnInfo == NULL)
		ereport(FATAL,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	XLogShutdownWalRcv();
	if (pgq_shared->is_undo_copy)
		pg_atomic_write_u64(&pgq_delayed->received_lsn, pgq_delayed_find_wal_end().lsn);
	(void) sigfillset(&action.sa_mask);
	(void) sigaction(RECHECK_SIGNAL, &action, NULL);
	pgq_delayed->startup_pid = MyProcPid;
	pgq_delayed->startup_latch = MyLatch;
	pg_atomic_write_u32(&pgq_delayed->receiver_may_start, 1);
	if (pg_atomic_read_u32(&pgq_delayed->restore_pause) != 0)
		SetRecoveryPause(true);
	pg_atomic_write_u32(&pgq_delayed->restore_pause, 0);
}

/*
 * Before the data are consistent: if they have a commit from behind the stop, a disk that was short
 * of room did not wait there (delayed_disk_limit.c).
 */
static void
clear_stop_if_passed(XLogReaderState *record)
{
	uint64		stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);
	TransactionId xid;
	bool		committed;

	if (stop_lsn != InvalidXLogRecPtr && record->ReadRecPtr >= stop_lsn &&
		!pgq_shared->is_undo_copy && pgq_delayed_parse_xact_end(record, &xid, &committed) != 0)
		(void) pg_atomic_compare_exchange_u64(&pgq_delayed->stop_lsn, &stop_lsn, InvalidXLogRecPtr);
}

/* Must this record wait?  *end: when its transaction ended; 0 = not known yet. */
static bool
record_must_wait(XLogReaderState *record, TimestampTz *end)
{
	XLogRecPtr	stop_lsn = get_or_expire_stop_lsn();

	if (stop_lsn != InvalidXLogRecPtr && record->ReadRecPtr >= stop_lsn)
		return true;
	if (pg_atomic_read_u64(&pgq_delayed->received_lsn) <= record->EndRecPtr)
		return true;
	if (stop_lsn != InvalidXLogRecPtr || pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0 ||
		!is_database_or_tablespace_drop(record))
		return false;
	if (*end == 0)
		*end = find_xact_end_time(record, XLogRecGetXid(record));
	return *end == 0 || *end + effective_delay_ms() * INT64CONST(1000) > GetCurrentTimestamp();
}

/*
 * PostgreSQL counts the time that readers have from when it opened the file of WAL.  That may be
 * hours ago here, and every conflict would end them at once, an undo among them.
 */
static void
extend_max_standby_delay(void)
{
	static int	configured = 0;
	static int	extended = 0;
	TimestampTz opened;
	bool		streamed;

	if (max_standby_archive_delay != extended)
		configured = max_standby_archive_delay;
	if (configured <= 0 || pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0)
		extended = configured;
	else
	{
		GetXLogReceiptTime(&opened, &streamed);
		extended = (int) Min(configured + Max(GetCurrentTimestamp() - opened, 0) / 1000, INT_MAX);
	}
	max_standby_archive_delay = extended;
}

bool
pgq_delayed_before_redo(XLogReaderState *record)
{
	static bool initialized = false;
	TimestampTz end = 0;

	if (!initialized)
		start_delayed_replay();
	initialized = true;
	if (!HotStandbyActive())
		clear_stop_if_passed(record);
	while (HotStandbyActive() && (record_must_wait(record, &end) || pgq_delayed_must_wait_for_space(record)))
	{
		pg_atomic_write_u64(&pgq_delayed->waiting_lsn, record->ReadRecPtr);
		pg_atomic_write_u64(&pgq_delayed->replay_alive_at, pgq_now_mono());
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, RECHECK_INTERVAL_MS,
						 PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		ProcessStartupProcInterrupts();
	}
	pg_atomic_write_u64(&pgq_delayed->waiting_lsn, 0);
	extend_max_standby_delay();
	return !pgq_delayed_defer_lock(record);
}

void
pgq_delayed_after_redo(XLogReaderState *record)
{
	TransactionId xid;
	bool		committed = false;
	TimestampTz ended = pgq_delayed_parse_xact_end(record, &xid, &committed);

	if (committed)
		pg_atomic_write_u64(&pgq_delayed->last_commit_time, (uint64) ended);
	next_record_lsn = next_record_start(record->EndRecPtr);
	pgq_delayed_remember_checkpoint(record);
	update_min_apply_delay();
}

/* The postmaster still logs when it has left shared memory, so who speaks is looked at first. */
bool
pgq_delayed_suppress_log(const ErrorData *edata)
{
	static const char idle[] = "waiting for WAL to become available";

	return AmStartupProcess() && edata->elevel == LOG && edata->message != NULL &&
		strncmp(edata->message, idle, strlen(idle)) == 0 && pgq_delayed_is_active();
}

/* ---- an undo -------------------------------------------------------------------------------- */

bool
pgq_delayed_is_at_stop_point(void)
{
	XLogRecPtr	stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);

	return stop_lsn != InvalidXLogRecPtr &&
		(next_record_start(GetXLogReplayRecPtr(NULL)) >= stop_lsn ||
		 pg_atomic_read_u64(&pgq_delayed->waiting_lsn) >= stop_lsn);
}

void
pgq_delayed_wake_replay(void)
{
	if (pg_atomic_read_u32(&pgq_delayed->receiver_may_start) == 0)
		return;
	SetLatch(pgq_delayed->startup_latch);
	(void) kill(pgq_delayed->startup_pid, RECHECK_SIGNAL);
}
