/*
 * undo_funcs.c
 *	  SQL functions behind "pg_quorum undo".
 *
 * quorum.undo_point() finds the LSN at which replay must stop for the data to be as it was before
 * an accident.  quorum.stop_replay() sets that LSN as the stop point, which delayed_replay.c
 * enforces.  The functions run in a backend of a delayed standby.
 */
#include "postgres.h"

#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "storage/ipc.h"

#include "base/caller_check.h"
#include "base/guc.h"
#include "delayed.h"
#include "sql/sql.h"
#include "accident_scan.h"

#define INVALIDATED_DBS_MAX	16	/* concurrent DROP DATABASE commands that can be tracked */

/*
 * How far commit timestamps may go backwards in the WAL before quorum.undo_point() rejects a
 * requested time as ambiguous.  Some slack is needed because concurrent commits are not always
 * written in timestamp order.  quorum.check() tolerates the same amount of clock skew.
 */
#define COMMIT_TIME_SLACK_US	INT64CONST(5000000)

PG_FUNCTION_INFO_V1(pgq_get_late);
PG_FUNCTION_INFO_V1(pgq_undo_point);
PG_FUNCTION_INFO_V1(pgq_stop_replay);

/*
 * Return true if this is a delayed standby and the end of its WAL is known.  Otherwise report a
 * message at elevel and return false.
 */
bool
pgq_delayed_check_is_delayed_standby(int elevel)
{
	if (pgq_delayed_is_active() && pg_atomic_read_u64(&pgq_delayed->received_lsn) != 0)
		return true;
	ereport(elevel,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this server is not a delayed standby"),
			 errhint("Connect to a delayed standby, which is a member that joined with \"pg_quorum "
					 "join --delay\".")));
	return false;
}

/*
 * SQL function quorum.get_late(): return the replay delay, the time of the last replayed
 * transaction, the received LSN, and the PID of the session that has stopped replay, if any.
 * Returns no row unless this is a delayed standby.
 */
Datum
pgq_get_late(PG_FUNCTION_ARGS)
{
	PgqRow		row = {0};
	TimestampTz replayed = GetLatestXTime();
	uint32		stopped_by;

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_delayed_is_active())
		return (Datum) 0;
	stopped_by = pg_atomic_read_u32(&pgq_delayed->stopped_by);
	pgq_row_add_interval(&row, pgq_replay_delay * USECS_PER_SEC, true);
	pgq_row_add(&row, TimestampTzGetDatum(replayed), replayed != 0);
	pgq_row_add_lsn(&row, pg_atomic_read_u64(&pgq_delayed->received_lsn));
	pgq_row_add_int4(&row, (int32) stopped_by, stopped_by != 0);
	pgq_row_emit(&row, fcinfo);
	return (Datum) 0;
}

/* ---- Finding the stop point ---- */

/*
 * DROP DATABASE commands seen in the scan.  Replay must stop where such a command starts, because
 * it destroys the database long before its commit record.
 */
typedef struct DatabaseDrops
{
	XLogRecPtr	lsn;			/* start of the most recent DROP DATABASE */
	TransactionId xid;
	int			count;			/* number of databases marked invalid so far */
	struct
	{
		Oid			database;
		XLogRecPtr	at;
	}			invalidated[INVALIDATED_DBS_MAX];	/* ring buffer of the most recent ones */
} DatabaseDrops;

static void
track_database_drop(DatabaseDrops *drops, XLogReaderState *record)
{
	Oid			database_id = pgq_delayed_get_db_being_dropped(record);

	if (database_id != InvalidOid)
	{
		drops->invalidated[drops->count % INVALIDATED_DBS_MAX].database = database_id;
		drops->invalidated[drops->count++ % INVALIDATED_DBS_MAX].at = record->ReadRecPtr;
	}
	if (XLogRecGetRmid(record) != RM_DBASE_ID ||
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_DBASE_DROP)
		return;
	drops->lsn = record->ReadRecPtr;
	drops->xid = XLogRecGetXid(record);
	for (int i = 0; i < Min(drops->count, INVALIDATED_DBS_MAX); i++)
	{
		if (drops->invalidated[i].database == ((xl_dbase_drop_rec *) XLogRecGetData(record))->db_id)
			drops->lsn = drops->invalidated[i].at;
	}
}

/*
 * Result of the search for a commit.  Commit timestamps come from the leader that wrote them, so
 * the same time can occur twice in the WAL if an earlier leader's clock was ahead or a clock was
 * set back.
 */
typedef struct UndoPoint
{
	XLogRecPtr	lsn;			/* where replay must stop; 0 = not found */
	TransactionId xid;			/* transaction that commits there */
	TimestampTz time;
	TimestampTz latest;			/* latest commit time seen from there on */
	TimestampTz earlier_time;	/* timestamp of a commit that follows in the WAL but is older than
								 * the requested time; 0 = none */
	TransactionId repeat_xid;	/* first commit after that one to reach the requested time again; 0
								 * = none */
} UndoPoint;

/*
 * Update the search result with one commit: remember the first commit at or after "before", and
 * detect if the timestamps later fall back below that time.
 */
static void
match_commit_time(UndoPoint *point, const DatabaseDrops *drops, TimestampTz before,
				  const UndoPoint *commit)
{
	if (commit->time < before)
	{
		if (point->lsn != InvalidXLogRecPtr && commit->time + COMMIT_TIME_SLACK_US < point->latest)
		{
			point->earlier_time = commit->time;
			point->repeat_xid = InvalidTransactionId;
		}
		return;
	}
	point->latest = Max(point->latest, commit->time);
	if (point->lsn == InvalidXLogRecPtr)
	{
		point->lsn = commit->xid == drops->xid ? drops->lsn : commit->lsn;
		point->xid = commit->xid;
		point->time = commit->time;
	}
	else if (point->earlier_time != 0 && point->repeat_xid == InvalidTransactionId)
		point->repeat_xid = commit->xid;
}

static bool
session_owns_stop_point(void)
{
	return pg_atomic_read_u32(&pgq_delayed->stopped_by) == (uint32) MyProcPid;
}

/*
 * Scan the unreplayed WAL for the commit of transaction "wanted" or, if that XID is invalid, for
 * the first commit whose timestamp is at or after "before".
 *
 * If a clock was set back, the same time can occur again later in the WAL.  To detect that, we must
 * scan to the end of the WAL.  We do so only if this session has already stopped replay.  Otherwise
 * replay could apply the unwanted transaction during the long scan.
 */
static void
scan_for_undo_point(PgqWalReader *wal, TimestampTz before, TransactionId wanted,
					UndoPoint *point)
{
	XLogReaderState *record;
	DatabaseDrops drops = {0};

	if (!pgq_delayed_reader_open(wal, GetXLogReplayRecPtr(NULL),
								 pg_atomic_read_u64(&pgq_delayed->received_lsn)))
		return;
	while ((record = pgq_delayed_reader_next(wal)) != NULL)
	{
		UndoPoint	commit = {.lsn = record->ReadRecPtr};
		bool		committed = false;

		commit.time = pgq_delayed_parse_xact_end(record, &commit.xid, &committed);
		CHECK_FOR_INTERRUPTS();
		track_database_drop(&drops, record);
		if (!committed || (wanted != InvalidTransactionId && commit.xid != wanted))
			continue;
		match_commit_time(point, &drops, wanted != InvalidTransactionId ? DT_NOBEGIN : before,
						  &commit);
		if (point->lsn != InvalidXLogRecPtr &&
			(wanted != InvalidTransactionId || !session_owns_stop_point()))
			return;
	}
}

/*
 * Return the LSN at which replay must stop, or InvalidXLogRecPtr.  Raises an ERROR if the time is
 * ambiguous.
 */
static XLogRecPtr
find_undo_lsn(TimestampTz before, TransactionId wanted)
{
	PgqWalReader wal = {0};
	UndoPoint	point = {0};

	PG_TRY();
	{
		scan_for_undo_point(&wal, before, wanted, &point);
	}
	PG_CATCH();
	{
		pgq_wal_reader_close(&wal);
		PG_RE_THROW();
	}
	PG_END_TRY();
	pgq_wal_reader_close(&wal);
	if (point.earlier_time != 0)
		ereport(ERROR,
				(errcode(ERRCODE_AMBIGUOUS_PARAMETER),
				 errmsg("the specified time is ambiguous because commit timestamps in the WAL go backwards"),
				 errdetail("Transaction %u was committed at %s, and a later one at %s. The system "
						   "clock of a leader was wrong or was adjusted.",
						   point.xid, pstrdup(timestamptz_to_str(point.time)),
						   pstrdup(timestamptz_to_str(point.earlier_time))),
				 point.repeat_xid == InvalidTransactionId ?
				 errhint("Specify a transaction ID instead of a time. Use --before=%u for the "
						 "first moment at which the clock showed that time. \"pg_quorum undo "
						 "--list\" shows other transaction IDs.",
						 point.xid) :
				 errhint("Specify a transaction ID instead of a time. The clock showed that time "
						 "more than once: use --before=%u for the last occurrence of that time, "
						 "--before=%u for the first. \"pg_quorum undo --list\" shows other "
						 "transaction IDs.",
						 point.repeat_xid, point.xid)));
	return point.lsn;
}

/*
 * SQL function quorum.undo_point(before timestamptz, xid int8): return the LSN at which replay must
 * stop to see the data as it was before that time or transaction.  Exactly one argument must be
 * NULL.
 *
 * Returns NULL if the unreplayed WAL has no such commit.  Raises an ERROR if replay has already
 * passed the time or the time is ambiguous.
 */
Datum
pgq_undo_point(PG_FUNCTION_ARGS)
{
	TimestampTz before = PG_ARGISNULL(0) ? 0 : PG_GETARG_TIMESTAMPTZ(0);
	TransactionId xid = PG_ARGISNULL(1) ? InvalidTransactionId : (TransactionId) PG_GETARG_INT64(1);
	TimestampTz replayed;
	XLogRecPtr	point;

	(void) pgq_delayed_check_is_delayed_standby(ERROR);
	if (PG_ARGISNULL(0) == PG_ARGISNULL(1))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("exactly one of a time and a transaction ID must be specified")));

	/* Do not use GetLatestXTime(): it includes aborts, and replaying an abort loses no data. */
	replayed = (TimestampTz) pg_atomic_read_u64(&pgq_delayed->last_commit_time);
	if (!PG_ARGISNULL(0) && before <= replayed)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this delayed standby has already replayed WAL past the specified time"),
				 errdetail("Replay has reached %s.", timestamptz_to_str(replayed)),
				 errhint("If \"pg_quorum undo --list\" still shows the transaction to undo, pass "
						 "its ID to --before. Otherwise restore a backup, and use \"pg_quorum undo "
						 "--restored\": see docs/undo.md.")));
	point = find_undo_lsn(before, xid);
	if (point == InvalidXLogRecPtr)
		PG_RETURN_NULL();
	PG_RETURN_LSN(point);
}

/* ---- Stopping replay ---- */

/*
 * before_shmem_exit callback of a session that called quorum.stop_replay(): let other sessions take
 * over the stop point, and schedule replay to resume after PGQ_UNDO_STOP_GRACE_US.
 */
static void
release_stop_point(int code, Datum arg)
{
	if (!session_owns_stop_point())
		return;

	/*
	 * Keep replay stopped for a while.  The user may need to restore another table before its DROP
	 * is replayed.
	 */
	pg_atomic_write_u64(&pgq_delayed->stop_expires_at, pgq_now_mono() + PGQ_UNDO_STOP_GRACE_US);
	pg_write_barrier();			/* without an owner, the old expiry time would resume replay */
	pg_atomic_write_u32(&pgq_delayed->stopped_by, 0);
	pgq_delayed_wake_replay();
}

/*
 * SQL function quorum.stop_replay(at pg_lsn): make replay advance to this LSN and stop there, until
 * an hour after this session exits.  Returns true if replay has reached the LSN.  Raises an ERROR
 * if replay has already passed it, or if another session has stopped replay.
 *
 * The caller must call again until the result is true.  Waiting here could deadlock, because replay
 * may conflict with this statement's snapshot.  A repeated call also cancels a recovery pause,
 * which is no longer needed to protect the data.
 */
Datum
pgq_stop_replay(PG_FUNCTION_ARGS)
{
	XLogRecPtr	lsn = PG_GETARG_LSN(0);
	uint32		owner_pid = 0;

	pgq_require_superuser_or_replication("pause delayed replay");
	(void) pgq_delayed_check_is_delayed_standby(ERROR);
	if (session_owns_stop_point() && pg_atomic_read_u64(&pgq_delayed->stop_lsn) == lsn)
	{
		if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
			SetRecoveryPause(false);
		PG_RETURN_BOOL(pgq_delayed_is_at_stop_point());
	}
	if (GetXLogReplayRecPtr(NULL) > lsn)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this delayed standby has already replayed WAL past the specified position"),
				 errhint("Restore a backup, and use \"pg_quorum undo --restored\": see docs/undo.md.")));
	if (pg_atomic_compare_exchange_u32(&pgq_delayed->stopped_by, &owner_pid, (uint32) MyProcPid))
		before_shmem_exit(release_stop_point, (Datum) 0);
	else if (owner_pid != (uint32) MyProcPid)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("another session has already paused WAL replay on this delayed standby"),
				 errdetail("That session has process ID %u.", owner_pid),
				 errhint("Wait until that session has ended, or terminate it with pg_terminate_backend().")));
	pg_atomic_write_u64(&pgq_delayed->stop_lsn, lsn);
	pgq_delayed_wake_replay();
	PG_RETURN_BOOL(pgq_delayed_is_at_stop_point());
}
