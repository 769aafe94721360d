/*
 * delayed_replay.c
 *	  Delay WAL replay in the startup process of a delayed standby.
 *
 * The delay itself is PostgreSQL's recovery_min_apply_delay, which we adjust after every record.
 * PostgreSQL waits before a commit record counts as replayed, so a restart also resumes before that
 * commit.  WAL arrives through a separate process (delayed_receiver.c), and recovery only reads
 * files.  hooks.c wraps every redo function with pgq_delayed_wait_before_redo() and
 * pgq_delayed_record_progress_after_redo().
 *
 * Recovery never reaches the end of the WAL, where PostgreSQL would poll for more ten times a
 * second: the last record is held back until another one has arrived.
 *
 * An undo sets a stop point.  Replay then runs without delay up to that LSN and stays there until
 * an hour after the requesting session has exited.
 *
 * See defer_exclusive_locks.c for the locks that precede a commit, and delayed_disk_limit.c for low
 * disk space.
 */
#include "postgres.h"

#include <limits.h>
#include <signal.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "commands/tablespace.h"
#include "miscadmin.h"
#include "postmaster/startup.h"
#include "replication/walreceiver.h"
#include "storage/standby.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/guc.h"
#include "features/consistency/consistency.h"
#include "net/state.h"
#include "wal/controlfile.h"
#include "delayed.h"

#define RECHECK_SIGNAL		SIGWINCH	/* makes the startup process recompute the delay; PostgreSQL
										 * does not use this signal */
#define RECHECK_INTERVAL_MS	1000

/*
 * Value of recovery_min_apply_delay for replaying a commit immediately.  With zero, a startup
 * process that is already waiting would continue to wait until the commit's timestamp.  That
 * timestamp can be in the future if the leader's clock was ahead.
 */
#define NO_DELAY_MS	INT_MIN

/*
 * Added to the delay to hold a commit back at a stop point: 12 days.  With a delay of INT_MAX, a
 * timestamp in the future would overflow the timeout that PostgreSQL 15 passes to WaitLatch().
 */
#define HOLD_MS		(INT_MAX / 2)

/*
 * How long to wait, after first contact with the leader, for it to send the cluster time (the
 * median of the voters' clocks).
 */
#define CLUSTER_TIME_WAIT_US	UINT64CONST(10000000)
#define CLOCK_SKEW_UNIT_US		INT64CONST(10000000)	/* clock skew is rounded down to a multiple
														 * of this */

/* How far to read ahead in the WAL when looking for the end of a transaction. */
#define LOOKAHEAD_MAX_BYTES	(64 * 1024 * 1024)

PgqDelayedShared *pgq_delayed = NULL;

/* Start of the record after the last replayed one.  Also read by the signal handler. */
static volatile XLogRecPtr next_record_lsn = InvalidXLogRecPtr;

const PgqBlock pgq_delayed_block = {"pg_quorum late", &pgq_delayed, sizeof(PgqDelayedShared), 0, NULL};

/* Publish a time before which all commits are visible, for as long as none has been replayed. */
static void
publish_checkpoint_time(void)
{
	ControlFileData control;

	if (pgq_controlfile_read(DataDir, &control))
		pg_atomic_write_u64(&pgq_delayed->boot_checkpoint_time,
							(uint64) time_t_to_timestamptz(control.checkPointCopy.time));
}

/*
 * Decide whether this server runs as a delayed standby, set it up if so, and return the decision.
 * Called in the postmaster once the persistent state has been read.
 *
 * A member is delayed if quorum.replay_delay is set and it is a learner, i.e.  a non-voting member.
 * A voter is never delayed, because after winning an election it would first have to replay hours
 * of WAL.  A backup restored by "pg_quorum undo" also runs as a delayed standby, with replay
 * stopped as early as possible.
 */
bool
pgq_delayed_enable_at_boot_if_configured(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	if (pgq_shared->boot_membership == PGQ_NO_MEMBER && pgq_file_exists(PGQ_UNDO_COPY_FILE))
	{
		pg_atomic_write_u64(&pgq_delayed->stop_lsn, 1);
		return pgq_shared->is_delayed = pgq_shared->is_undo_copy = true;
	}
	if (pgq_replay_delay == 0 || pgq_shared->boot_membership != PGQ_MEMBER ||
		pgq_state_read(&hard, reason) != PGQ_MEMBER)
	{
		pgq_delayed_remove_stop_point_file();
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
		pgq_delayed_remove_stop_point_file();
		ereport(WARNING,
				(errmsg("quorum: this server replays its WAL without delay, although quorum.replay_delay is set"),
				 errdetail("Only a learner can be a delayed standby."),
				 errhint("Run \"pg_quorum set %s --kind=learner -D %s\", and restart this server.",
						 pgq_node_name, DataDir)));
	}
	else
	{
		/* Recycled segments would occupy disk space that the unreplayed WAL needs. */
		SetConfigOption("wal_recycle", "off", PGC_POSTMASTER, PGC_S_OVERRIDE);
		pgq_delayed_load_stop_point();
		publish_checkpoint_time();
	}
	return pgq_shared->is_delayed;
}

/* ---- Delay of the next commit ---- */

/*
 * Return the LSN at which quorum.stop_replay() wants replay to stop, or InvalidXLogRecPtr if there
 * is none.
 *
 * Once the session that set this stop point has exited, we clear it when its grace period has
 * expired or disk space is low.  On a backup restored by "pg_quorum undo", it is never cleared
 * here.
 */
static XLogRecPtr
get_or_expire_stop_lsn(void)
{
	uint64		stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);

	pg_read_barrier();			/* pgq_stop_replay() sets the owner before the stop point */
	if (stop_lsn == InvalidXLogRecPtr || pgq_shared->is_undo_copy ||
		pg_atomic_read_u32(&pgq_delayed->stopped_by) != 0)
		return stop_lsn;
	pg_read_barrier();			/* pairs with release_stop_point() */
	if ((pg_atomic_read_u64(&pgq_delayed->stop_expires_at) < pgq_now_mono() ||
		 pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0) &&
		pg_atomic_compare_exchange_u64(&pgq_delayed->stop_lsn, &stop_lsn, InvalidXLogRecPtr))
		return InvalidXLogRecPtr;
	return stop_lsn;
}

/*
 * Return the replay delay in milliseconds, corrected for an error in the local clock.
 *
 * The clock of a freshly booted host may be hours ahead, which would make commits look old enough
 * to replay.  We therefore add the amount by which it is ahead of the cluster time (the median of
 * the voters' clocks).
 *
 * While the cluster time is unknown, we return INT_MAX to hold replay back.  If it is still unknown
 * CLUSTER_TIME_WAIT_US after first contact with the leader, we use the uncorrected delay.
 */
static int
effective_delay_ms(void)
{
	static uint64 first_contact_at = 0;
	uint64		offset = pgq_clock_get_offset();
	uint64		now = pgq_now_mono();
	int64		ahead = 0;

	if (first_contact_at == 0 && pg_atomic_read_u64(&pgq_delayed->last_message_at) != 0)
		first_contact_at = now;
	if (offset == 0 && (first_contact_at == 0 || now - first_contact_at < CLUSTER_TIME_WAIT_US))
		return INT_MAX;
	if (offset != 0)
		ahead = (int64) (pgq_now_wall() - pgq_now_boot() - offset) / CLOCK_SKEW_UNIT_US;
	return (int) Min(pgq_replay_delay * INT64CONST(1000) +
					 Max(ahead, 0) * (CLOCK_SKEW_UNIT_US / 1000),
					 INT_MAX);
}

/*
 * Set recovery_min_apply_delay for the next commit, and wake recovery if the value has changed.
 * Also runs in a signal handler, because recovery may be waiting with the previous value.
 */
static void
update_min_apply_delay(void)
{
	XLogRecPtr	stop_lsn = get_or_expire_stop_lsn();
	int			delay = effective_delay_ms();

	pg_atomic_write_u64(&pgq_delayed->replay_alive_at, pgq_now_mono());
	if (stop_lsn != InvalidXLogRecPtr)
		delay = next_record_lsn >= stop_lsn ? Min(delay, HOLD_MS) + HOLD_MS : NO_DELAY_MS;
	else if (pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0)
		delay = NO_DELAY_MS;
	if (recovery_min_apply_delay == delay)
		return;
	recovery_min_apply_delay = delay;
	WakeupRecovery();
}

/*
 * Signal handler: recompute the replay delay.  Other processes send us this signal periodically.
 * We cannot use a timeout (timeout.c) instead, because it would not fire for hours if the system
 * clock were set back.
 */
static void
handle_recheck_signal(int signal)
{
	int			saved_errno = errno;

	update_min_apply_delay();
	errno = saved_errno;
}

/* ---- Records that destroy data before their commit ---- */

/*
 * Read ahead in the WAL and return the commit or abort time of transaction "wanted".  If it does
 * not end within LOOKAHEAD_MAX_BYTES, return the time of the first other transaction that does, or
 * 0 if there is none yet.
 */
static TimestampTz
find_xact_end_time(XLogReaderState *record, TransactionId wanted)
{
	PgqWalReader wal = {0};
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_delayed->received_lsn);
	TimestampTz first = 0;
	TimestampTz found = 0;

	if (pgq_delayed_reader_open(&wal, record->ReadRecPtr,
								Min(end, record->ReadRecPtr + LOOKAHEAD_MAX_BYTES)))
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
	pgq_wal_reader_close(&wal);
	return found != 0 ? found : first;
}

/*
 * Return true if the record invalidates a database, or removes the files of a database or
 * tablespace.  These records take effect before their transaction commits.
 */
static bool
is_database_or_tablespace_drop(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	return pgq_delayed_get_db_being_dropped(record) != InvalidOid ||
		(XLogRecGetRmid(record) == RM_DBASE_ID && info == XLOG_DBASE_DROP) ||
		(XLogRecGetRmid(record) == RM_TBLSPC_ID && info == XLOG_TBLSPC_DROP);
}

/* ---- Waiting ---- */

/*
 * Prepare the startup process for delayed replay: make recovery read only files, install the signal
 * handler, let our receiver start, and restore a saved pause.  PostgreSQL's walreceiver is stopped;
 * it is running if there was nothing to replay at startup.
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
	pg_write_barrier();			/* pairs with pgq_delayed_wake_replay() */
	pg_atomic_write_u32(&pgq_delayed->receiver_may_start, 1);
	if (pg_atomic_read_u32(&pgq_delayed->restore_pause) != 0)
		SetRecoveryPause(true);
	pg_atomic_write_u32(&pgq_delayed->restore_pause, 0);
}

/*
 * Cancel the stop point (the LSN set by quorum.stop_replay()) if this record is a commit or abort
 * at or after it.
 *
 * Called only while recovery has not yet reached consistency.  Meeting such a record then means
 * that replay had already passed the stop point before the restart, because disk space was low
 * (delayed_disk_limit.c).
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

/*
 * Return true if the record must not be replayed yet, for one of these reasons:
 * - It is at or after the LSN set by quorum.stop_replay().
 * - It is the last record received.  Holding it back keeps recovery from polling for more WAL.
 * - It drops a database or tablespace, and the replay delay has not yet elapsed since its
 *   transaction ended.
 *
 * *end caches the end time of that transaction across calls; 0 means unknown.
 */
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
 * Extend max_standby_archive_delay by the time since the current WAL file was opened.
 *
 * PostgreSQL measures the grace period of conflicting queries from that time, which may be hours
 * ago on a delayed standby.  Every recovery conflict would then cancel queries immediately,
 * including those of an undo.  The setting is not extended while disk space is low.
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

/*
 * Wait until the record may be replayed.  Returns false if the caller must skip the redo function
 * because this is a lock record that has been deferred.  Called in the startup process before each
 * record; never waits before hot standby is active.
 */
bool
pgq_delayed_wait_before_redo(XLogReaderState *record)
{
	static bool initialized = false;
	TimestampTz end = 0;

	if (!initialized)
		start_delayed_replay();
	initialized = true;
	if (!HotStandbyActive())
		clear_stop_if_passed(record);
	while (HotStandbyActive() &&
		   (record_must_wait(record, &end) || pgq_delayed_must_wait_for_space(record)))
	{
		/* The last record of an idle leader is held back, which must not make the data look old. */
		if (XLogRecGetRmid(record) != RM_XACT_ID)
			pg_atomic_write_u64(&pgq_delayed->no_commit_until, record->EndRecPtr);
		pg_atomic_write_u64(&pgq_delayed->waiting_lsn, record->ReadRecPtr);
		pg_atomic_write_u64(&pgq_delayed->replay_alive_at, pgq_now_mono());
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
						 RECHECK_INTERVAL_MS, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		ProcessStartupProcInterrupts();
	}
	pg_atomic_write_u64(&pgq_delayed->waiting_lsn, 0);
	extend_max_standby_delay();
	return !pgq_delayed_defer_or_apply_standby_locks(record);
}

/*
 * Record the progress of replay and set the delay for the next commit.  Called in the startup
 * process after each record, including skipped ones.
 */
void
pgq_delayed_record_progress_after_redo(XLogReaderState *record)
{
	TransactionId xid;
	bool		committed = false;
	TimestampTz ended = pgq_delayed_parse_xact_end(record, &xid, &committed);

	if (committed)
		pg_atomic_write_u64(&pgq_delayed->last_commit_time, (uint64) ended);
	next_record_lsn = pgq_wal_skip_page_header(record->EndRecPtr);
	pgq_delayed_note_restartpoint_candidate(record);
	update_min_apply_delay();
}

/*
 * Return true if this log message should be suppressed.  On a delayed standby the startup process
 * would log "waiting for WAL to become available" ten times a second.
 *
 * The process type is tested first, because the postmaster still logs after it has detached from
 * shared memory.
 */
bool
pgq_delayed_suppress_log(const ErrorData *edata)
{
	static const char idle[] = "waiting for WAL to become available";

	return AmStartupProcess() && edata->elevel == LOG && edata->message != NULL &&
		strncmp(edata->message, idle, strlen(idle)) == 0 && pgq_delayed_is_active();
}

/* ---- Stop point ---- */

/*
 * Return true if quorum.stop_replay() has set an LSN to stop at, and replay has reached it.
 */
bool
pgq_delayed_is_at_stop_point(void)
{
	XLogRecPtr	stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);

	return stop_lsn != InvalidXLogRecPtr &&
		(pgq_wal_skip_page_header(GetXLogReplayRecPtr(NULL)) >= stop_lsn ||
		 pg_atomic_read_u64(&pgq_delayed->waiting_lsn) >= stop_lsn);
}

/*
 * Make the startup process re-evaluate its delay and wait conditions.  May be called from any
 * process; does nothing before delayed replay has started.
 */
void
pgq_delayed_wake_replay(void)
{
	if (pg_atomic_read_u32(&pgq_delayed->receiver_may_start) == 0)
		return;
	pg_read_barrier();			/* the latch and the PID were set before that flag */
	SetLatch(pgq_delayed->startup_latch);
	(void) kill(pgq_delayed->startup_pid, RECHECK_SIGNAL);
}
