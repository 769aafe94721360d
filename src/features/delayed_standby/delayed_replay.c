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

#define LOOK_SIGNAL SIGWINCH	/* somebody may want another delay; PostgreSQL does not use it */
#define NAP_MS_MAX	1000

/*
 * The delay of a commit that is to be replayed now.  With 0 PostgreSQL would go on to wait for the
 * time of one that it waits for already, and the leader's clock may have been ahead.
 */
#define AT_ONCE_MS	INT_MIN

/* Leaders of releases before 1.3 do not say what time it is there. */
#define UNKNOWN_US	UINT64CONST(10000000)
#define CLOCK_STEP_US	INT64CONST(10000000)	/* a smaller difference does not matter */

/* How much WAL is looked through for the end of a transaction. */
#define AHEAD_MAX	(64 * 1024 * 1024)

PgqLate    *pgq_late = NULL;

/* Of the last record; also read by the handler of a signal. */
static volatile XLogRecPtr next_record = InvalidXLogRecPtr;

void
pgq_late_init(void)
{
	static const PgqBlock block = {"pg_quorum late", &pgq_late, sizeof(PgqLate), 0, NULL};

	pgq_shmem_register_block(&block);
}

/* A voter is never late: whoever is elected has to replay all it has first. */
bool
pgq_late_boot(void)
{
	static QuorumHardState hard;
	char		why[QUORUM_REASON_SIZE];

	if (pgq_shared->boot_membership == PGQ_NO_MEMBER && access(PGQ_UNDO_COPY_FILE, F_OK) == 0)
	{
		pg_atomic_write_u64(&pgq_late->stop_at, 1);
		return pgq_shared->is_delayed = pgq_shared->is_undo_copy = true;
	}
	if (pgq_replay_delay == 0 || pgq_shared->boot_membership != PGQ_MEMBER ||
		pgq_state_read(&hard, why) != PGQ_MEMBER)
	{
		pgq_late_keep_end();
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
		pgq_late_keep_end();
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
		pgq_late_keep_boot();
	}
	return pgq_shared->is_delayed;
}

/* ---- the delay of the next commit ----------------------------------------------------------- */

/* Where the record behind this one begins: not within the header of a page. */
static XLogRecPtr
begin_of_next(XLogRecPtr end)
{
	if (end % XLOG_BLCKSZ != 0)
		return end;
	return end + (XLogSegmentOffset(end, wal_segment_size) == 0 ? SizeOfXLogLongPHD :
				  SizeOfXLogShortPHD);
}

/* Where an undo has stopped replay; its time may be over, and a full disk does not wait for it. */
static XLogRecPtr
stop_position(void)
{
	uint64		stop_at = pg_atomic_read_u64(&pgq_late->stop_at);

	if (stop_at != InvalidXLogRecPtr && !pgq_shared->is_undo_copy &&
		pg_atomic_read_u32(&pgq_late->stopped_by) == 0 &&
		(pg_atomic_read_u64(&pgq_late->stays_until) < pgq_now_mono() ||
		 pg_atomic_read_u32(&pgq_late->crowded) != 0) &&
		pg_atomic_compare_exchange_u64(&pgq_late->stop_at, &stop_at, InvalidXLogRecPtr))
		return InvalidXLogRecPtr;
	return stop_at;
}

/*
 * In ms, by the clock of this host.  One that has just started may be hours ahead until its clock
 * is set.  So the time of the cluster counts, and until that is known replay waits.
 */
static int
delay_here(void)
{
	static uint64 heard_since = 0;
	uint64		offset = pg_atomic_read_u64(&pgq_shared->clock_offset);
	uint64		now = pgq_now_mono();
	int64		ahead = 0;

	if (heard_since == 0 && pg_atomic_read_u64(&pgq_late->heard_at) != 0)
		heard_since = now;
	if (offset == 0 && (heard_since == 0 || now - heard_since < UNKNOWN_US))
		return INT_MAX;
	if (offset != 0)
		ahead = (int64) (pgq_now_wall() - pgq_now_boot() - offset) / CLOCK_STEP_US;
	return (int) Min(pgq_replay_delay * INT64CONST(1000) + Max(ahead, 0) * (CLOCK_STEP_US / 1000),
					 INT_MAX);
}

/* It runs in the handler of a signal, too: recovery may be waiting by the last delay. */
static void
choose_delay(void)
{
	XLogRecPtr	stop_at = stop_position();
	int			delay = delay_here();

	pg_atomic_write_u64(&pgq_late->looked_at, pgq_now_mono());
	if (stop_at != InvalidXLogRecPtr)
		delay = next_record >= stop_at ? INT_MAX : AT_ONCE_MS;
	else if (pg_atomic_read_u32(&pgq_late->crowded) != 0)
		delay = AT_ONCE_MS;
	if (recovery_min_apply_delay == delay)
		return;
	recovery_min_apply_delay = delay;
	WakeupRecovery();
}

/* Not one of PostgreSQL's timeouts: these stand still for hours when the clock is set back. */
static void
on_look(int signal)
{
	int			saved_errno = errno;

	(void) signal;
	choose_delay();
	errno = saved_errno;
}

/* ---- what is taken away before a commit ----------------------------------------------------- */

/*
 * When did this transaction end?  A long one may not have ended within what is looked through:
 * then the first other one that did has to do.  0: nothing is known yet.
 */
static TimestampTz
end_of_transaction(XLogReaderState *record, TransactionId wanted)
{
	PgqLateWal	wal = {0};
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_late->received);
	TimestampTz first = 0;
	TimestampTz found = 0;

	if (pgq_late_wal_open(&wal, record->ReadRecPtr, Min(end, record->ReadRecPtr + AHEAD_MAX)))
	{
		XLogReaderState *next;
		TransactionId xid;
		bool		committed;

		while (found == 0 && (next = pgq_late_wal_next(&wal)) != NULL)
		{
			TimestampTz at = pgq_late_end_of(next, &xid, &committed);

			if (first == 0)
				first = at;
			if (at != 0 && xid == wanted)
				found = at;
		}
	}
	pgq_late_wal_close(&wal);
	return found != 0 ? found : first;
}

/* A database is lost to its users, and its files or those of a tablespace go, before the commit. */
static bool
drops_files(XLogReaderState *record)
{
	uint8		what = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	return pgq_late_marked_database(record) != InvalidOid ||
		(XLogRecGetRmid(record) == RM_DBASE_ID && what == XLOG_DBASE_DROP) ||
		(XLogRecGetRmid(record) == RM_TBLSPC_ID && what == XLOG_TBLSPC_DROP);
}

/* ---- waiting -------------------------------------------------------------------------------- */

/*
 * From now on recovery reads files only.  A walreceiver runs if there was nothing to replay when
 * this server started.
 */
static void
leave_stream(void)
{
	struct sigaction action = {.sa_handler = on_look,.sa_flags = SA_RESTART};

	PrimaryConnInfo = strdup("");
	if (PrimaryConnInfo == NULL)
		ereport(FATAL,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	XLogShutdownWalRcv();
	if (pgq_shared->is_undo_copy)
		pg_atomic_write_u64(&pgq_late->received, pgq_late_find_end().lsn);
	(void) sigfillset(&action.sa_mask);
	(void) sigaction(LOOK_SIGNAL, &action, NULL);
	pgq_late->pid = MyProcPid;
	pgq_late->latch = MyLatch;
	pg_atomic_write_u32(&pgq_late->begun, 1);
	if (pg_atomic_read_u32(&pgq_late->pauses) != 0)
		SetRecoveryPause(true);
	pg_atomic_write_u32(&pgq_late->pauses, 0);
}

/*
 * Before the data are consistent: if they have a commit from behind the stop, a disk that was short
 * of room did not wait there (delayed_disk_limit.c).
 */
static void
forget_stop(XLogReaderState *record)
{
	uint64		stop_at = pg_atomic_read_u64(&pgq_late->stop_at);
	TransactionId xid;
	bool		committed;

	if (stop_at != InvalidXLogRecPtr && record->ReadRecPtr >= stop_at &&
		!pgq_shared->is_undo_copy && pgq_late_end_of(record, &xid, &committed) != 0)
		(void) pg_atomic_compare_exchange_u64(&pgq_late->stop_at, &stop_at, InvalidXLogRecPtr);
}

/* Must this record wait?  *end: when its transaction ended; 0 = not known yet. */
static bool
has_to_wait(XLogReaderState *record, TimestampTz *end)
{
	XLogRecPtr	stop_at = stop_position();

	if (stop_at != InvalidXLogRecPtr && record->ReadRecPtr >= stop_at)
		return true;
	if (pg_atomic_read_u64(&pgq_late->received) <= record->EndRecPtr)
		return true;
	if (stop_at != InvalidXLogRecPtr || pg_atomic_read_u32(&pgq_late->crowded) != 0 ||
		!drops_files(record))
		return false;
	if (*end == 0)
		*end = end_of_transaction(record, XLogRecGetXid(record));
	return *end == 0 || *end + delay_here() * INT64CONST(1000) > GetCurrentTimestamp();
}

/*
 * PostgreSQL counts the time that readers have from when it opened the file of WAL.  That may be
 * hours ago here, and every conflict would end them at once, an undo among them.
 */
static void
give_readers_time(void)
{
	static int	configured = 0;
	static int	given = 0;
	TimestampTz opened;
	bool		streamed;

	if (max_standby_archive_delay != given)
		configured = max_standby_archive_delay;
	if (configured <= 0 || pg_atomic_read_u32(&pgq_late->crowded) != 0)
		given = configured;
	else
	{
		GetXLogReceiptTime(&opened, &streamed);
		given = (int) Min(configured + Max(GetCurrentTimestamp() - opened, 0) / 1000, INT_MAX);
	}
	max_standby_archive_delay = given;
}

bool
pgq_late_before(XLogReaderState *record)
{
	static bool begun = false;
	TimestampTz end = 0;

	if (!begun)
		leave_stream();
	begun = true;
	if (!HotStandbyActive())
		forget_stop(record);
	while (HotStandbyActive() && (has_to_wait(record, &end) || pgq_late_waits_for_room(record)))
	{
		pg_atomic_write_u64(&pgq_late->waits_at, record->ReadRecPtr);
		pg_atomic_write_u64(&pgq_late->looked_at, pgq_now_mono());
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, NAP_MS_MAX,
						 PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		ProcessStartupProcInterrupts();
	}
	pg_atomic_write_u64(&pgq_late->waits_at, 0);
	give_readers_time();
	return !pgq_late_postpones(record);
}

void
pgq_late_after(XLogReaderState *record)
{
	TransactionId xid;
	bool		committed = false;
	TimestampTz ended = pgq_late_end_of(record, &xid, &committed);

	if (committed)
		pg_atomic_write_u64(&pgq_late->committed, (uint64) ended);
	next_record = begin_of_next(record->EndRecPtr);
	pgq_late_note_checkpoint(record);
	choose_delay();
}

/* The postmaster still logs when it has left shared memory, so who speaks is looked at first. */
bool
pgq_late_says_nothing(const ErrorData *edata)
{
	static const char idle[] = "waiting for WAL to become available";

	return AmStartupProcess() && edata->elevel == LOG && edata->message != NULL &&
		strncmp(edata->message, idle, strlen(idle)) == 0 && pgq_late_on();
}

/* ---- an undo -------------------------------------------------------------------------------- */

bool
pgq_late_stopped(void)
{
	XLogRecPtr	stop_at = pg_atomic_read_u64(&pgq_late->stop_at);

	return stop_at != InvalidXLogRecPtr &&
		(begin_of_next(GetXLogReplayRecPtr(NULL)) >= stop_at ||
		 pg_atomic_read_u64(&pgq_late->waits_at) >= stop_at);
}

void
pgq_late_wake(void)
{
	if (pg_atomic_read_u32(&pgq_late->begun) == 0)
		return;
	SetLatch(pgq_late->latch);
	(void) kill(pgq_late->pid, LOOK_SIGNAL);
}
