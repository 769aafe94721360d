/*
 * undo.c
 *	  SQL functions on a late member: where replay has to stop so that a table is what it was before
 *	  an accident, and to stop it there.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "storage/ipc.h"

#include "base/guc.h"
#include "delayed.h"
#include "sql/sql.h"
#include "accidents.h"

#define MARKED_MAX	16			/* databases that are being dropped at once */

/*
 * Clocks that differ by less are no finding of quorum.check() either, and commits that run at once
 * may be written in another order than they took their time.
 */
#define ORDER_US	INT64CONST(5000000)

PG_FUNCTION_INFO_V1(pgq_get_late);
PG_FUNCTION_INFO_V1(pgq_undo_point);
PG_FUNCTION_INFO_V1(pgq_stop_replay);

bool
pgq_undo_is_late(int level_otherwise)
{
	if (pgq_late_on() && pg_atomic_read_u64(&pgq_late->received) != 0)
		return true;
	ereport(level_otherwise,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this server replays its WAL at once"),
			 errhint("Ask a late member: one that has joined with \"pg_quorum join --delay\".")));
	return false;
}

/* quorum.get_late(): no row unless this member is late */
Datum
pgq_get_late(PG_FUNCTION_ARGS)
{
	PgqRow		row = {0};
	TimestampTz replayed = GetLatestXTime();
	uint32		stopped_by;

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_late_on())
		return (Datum) 0;
	stopped_by = pg_atomic_read_u32(&pgq_late->stopped_by);
	pgq_row_interval(&row, pgq_replay_delay * USECS_PER_SEC, true);
	pgq_row_add(&row, TimestampTzGetDatum(replayed), replayed != 0);
	pgq_row_lsn(&row, pg_atomic_read_u64(&pgq_late->received));
	pgq_row_int4(&row, (int32) stopped_by, stopped_by != 0);
	pgq_row_put(&row, fcinfo);
	return (Datum) 0;
}

/* ---- where ---------------------------------------------------------------------------------- */

/* DROP DATABASE begins long before its commit. */
typedef struct Drops
{
	XLogRecPtr	at;				/* where the last one began */
	TransactionId by;
	int			count;			/* of databases that were marked for it */
	struct
	{
		Oid			database;
		XLogRecPtr	at;
	}			marked[MARKED_MAX];	/* the last ones, in a ring */
} Drops;

static void
note_drop(Drops *drops, XLogReaderState *record)
{
	Oid			marked = pgq_late_marked_database(record);

	if (marked != InvalidOid)
	{
		drops->marked[drops->count % MARKED_MAX].database = marked;
		drops->marked[drops->count++ % MARKED_MAX].at = record->ReadRecPtr;
	}
	if (XLogRecGetRmid(record) != RM_DBASE_ID ||
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_DBASE_DROP)
		return;
	drops->at = record->ReadRecPtr;
	drops->by = XLogRecGetXid(record);
	for (int i = 0; i < Min(drops->count, MARKED_MAX); i++)
	{
		if (drops->marked[i].database == ((xl_dbase_drop_rec *) XLogRecGetData(record))->db_id)
			drops->at = drops->marked[i].at;
	}
}

/*
 * Commits have the time of the leader that wrote them.  If the clock of an earlier one was ahead,
 * or was set back, the same time comes again.
 */
typedef struct Point
{
	XLogRecPtr	at;				/* 0 = not found */
	TransactionId xid;			/* that is committed there */
	TimestampTz time;
	TimestampTz latest;			/* of the commits since */
	TimestampTz back_to;		/* a later commit has this time, which is before; 0 = none */
	TransactionId again;		/* the first one behind the last of those; 0 = none */
} Point;

static void
look_for_moment(Point *point, const Drops *drops, TimestampTz before, const Point *commit)
{
	if (commit->time < before)
	{
		if (point->at != InvalidXLogRecPtr && commit->time + ORDER_US < point->latest)
		{
			point->back_to = commit->time;
			point->again = InvalidTransactionId;
		}
		return;
	}
	point->latest = Max(point->latest, commit->time);
	if (point->at == InvalidXLogRecPtr)
	{
		point->at = commit->xid == drops->by ? drops->at : commit->at;
		point->xid = commit->xid;
		point->time = commit->time;
	}
	else if (point->back_to != 0 && point->again == InvalidTransactionId)
		point->again = commit->xid;
}

static bool
holds_replay(void)
{
	return pg_atomic_read_u32(&pgq_late->stopped_by) == (uint32) MyProcPid;
}

/*
 * The first commit from that moment on, or of that transaction; xid 0: the moment counts.  Whether
 * it comes again is known at the end of the WAL.  That takes long, and replay must not go on
 * meanwhile: it would replay the accident.
 */
static void
search_point(PgqLateWal *wal, TimestampTz before, TransactionId wanted, Point *point)
{
	XLogReaderState *record;
	Drops		drops = {0};

	if (!pgq_late_wal_open(wal, GetXLogReplayRecPtr(NULL),
						   pg_atomic_read_u64(&pgq_late->received)))
		return;
	while ((record = pgq_late_wal_next(wal)) != NULL)
	{
		Point		commit = {.at = record->ReadRecPtr};
		bool		committed = false;

		commit.time = pgq_late_end_of(record, &commit.xid, &committed);
		CHECK_FOR_INTERRUPTS();
		note_drop(&drops, record);
		if (!committed || (wanted != InvalidTransactionId && commit.xid != wanted))
			continue;
		look_for_moment(point, &drops, wanted != InvalidTransactionId ? DT_NOBEGIN : before,
						&commit);
		if (point->at != InvalidXLogRecPtr && (wanted != InvalidTransactionId || !holds_replay()))
			return;
	}
}

static XLogRecPtr
find_point(TimestampTz before, TransactionId wanted)
{
	PgqLateWal	wal = {0};
	Point		point = {0};

	PG_TRY();
	{
		search_point(&wal, before, wanted, &point);
	}
	PG_CATCH();
	{
		pgq_late_wal_close(&wal);
		PG_RE_THROW();
	}
	PG_END_TRY();
	pgq_late_wal_close(&wal);
	if (point.back_to != 0)
		ereport(ERROR,
				(errcode(ERRCODE_AMBIGUOUS_PARAMETER),
				 errmsg("this time occurs more than once in the WAL"),
				 errdetail("Transaction %u was committed at %s, and a later one at %s. The clock of a leader was wrong, or was set.",
						   point.xid, pstrdup(timestamptz_to_str(point.time)),
						   pstrdup(timestamptz_to_str(point.back_to))),
				 point.again == InvalidTransactionId ?
				 errhint("Take the transaction of the accident from \"pg_quorum undo --list\", or use --before=%u for the first occurrence.",
						 point.xid) :
				 errhint("Take the transaction of the accident from \"pg_quorum undo --list\", or use --before=%u for the last occurrence, --before=%u for the first.",
						 point.again, point.xid)));
	return point.at;
}

/* quorum.undo_point(before timestamptz, xid int8): one of them is null */
Datum
pgq_undo_point(PG_FUNCTION_ARGS)
{
	TimestampTz before = PG_ARGISNULL(0) ? 0 : PG_GETARG_TIMESTAMPTZ(0);
	TransactionId xid = PG_ARGISNULL(1) ? InvalidTransactionId : (TransactionId) PG_GETARG_INT64(1);
	TimestampTz replayed;
	XLogRecPtr	point;

	(void) pgq_undo_is_late(ERROR);
	if (PG_ARGISNULL(0) == PG_ARGISNULL(1))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("either a time or a transaction is needed")));

	/* Not GetLatestXTime(): what was rolled back since that moment does not matter. */
	replayed = (TimestampTz) pg_atomic_read_u64(&pgq_late->committed);
	if (!PG_ARGISNULL(0) && before <= replayed)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this late member has replayed its WAL beyond that moment"),
				 errdetail("It is at %s.", timestamptz_to_str(replayed)),
				 errhint("If \"pg_quorum undo --list\" still shows the accident, use --before with its transaction. Otherwise restore a backup, and use \"pg_quorum undo --restored\": see docs/undo.md.")));
	point = find_point(before, xid);
	if (point == InvalidXLogRecPtr)
		PG_RETURN_NULL();
	PG_RETURN_LSN(point);
}

/* ---- stop ----------------------------------------------------------------------------------- */

static void
let_go(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (!holds_replay())
		return;

	/* The next table may have to come back, too, before its drop is replayed. */
	pg_atomic_write_u64(&pgq_late->stays_until, pgq_now_mono() + PGQ_UNDO_STAYS_US);
	pg_atomic_write_u32(&pgq_late->stopped_by, 0);
	pgq_late_wake();
}

/*
 * quorum.stop_replay(at pg_lsn): true when replay stands there.  It stays there as long as this
 * session lasts, and an hour more.  It does not wait: replay might have to wait for the snapshot of
 * this statement.  A pause ends: who paused replay did it for this moment, and it stops here.
 */
Datum
pgq_stop_replay(PG_FUNCTION_ARGS)
{
	XLogRecPtr	at = PG_GETARG_LSN(0);
	uint32		nobody = 0;

	(void) pgq_undo_is_late(ERROR);
	if (holds_replay() && pg_atomic_read_u64(&pgq_late->stop_at) == at)
	{
		if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
			SetRecoveryPause(false);
		PG_RETURN_BOOL(pgq_late_stopped());
	}
	if (GetXLogReplayRecPtr(NULL) > at)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this late member has replayed its WAL beyond that position"),
				 errhint("Restore a backup, and use \"pg_quorum undo --restored\": see docs/undo.md.")));
	if (pg_atomic_compare_exchange_u32(&pgq_late->stopped_by, &nobody, (uint32) MyProcPid))
		before_shmem_exit(let_go, (Datum) 0);
	else if (nobody != (uint32) MyProcPid)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("another session has stopped replay"),
				 errdetail("It is process %u.", nobody),
				 errhint("Wait until it has ended, or end it with pg_terminate_backend().")));
	pg_atomic_write_u64(&pgq_late->stop_at, at);
	pgq_late_wake();
	PG_RETURN_BOOL(pgq_late_stopped());
}
