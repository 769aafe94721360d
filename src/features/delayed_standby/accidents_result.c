/*
 * accidents_result.c
 *	  Result set of quorum.accidents(), and the time range that it covers.
 *
 * accident_scan.c adds rows while it scans the WAL; only the last ROWS_MAX are kept.  All state is
 * local to the calling backend.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xlogrecovery.h"

#include "sql/sql.h"
#include "accident_scan.h"

PG_FUNCTION_INFO_V1(pgq_get_accidents_range);

#define ROWS_MAX	10000

static PgqAccident *ring;		/* ring buffer of ROWS_MAX entries */
static int	accident_count;

/* Time range fully covered by this session's last quorum.accidents() call; 0 = unknown. */
static TimestampTz range_begins = 0;
static TimestampTz range_ends = 0;

/*
 * Return the time, by the local clock, up to which the local WAL contains all of the leader's
 * commits, or 0 if unknown.  Each heartbeat from the leader reports the end of its WAL; we use the
 * time of the last heartbeat whose WAL we have received completely (rule F8).
 */
static TimestampTz
wal_complete_until(void)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumLoss *loss = &view->loss;

	if (!pgq_sql_view(view) || !loss->known || loss->heard_ago_us == QUORUM_NEVER)
		return 0;
	return GetCurrentTimestamp() - loss->heard_ago_us - loss->time_us;
}

/*
 * Start an empty result list for quorum.accidents() in the current memory context, and initialize
 * the time range that the list covers.
 */
void
pgq_accident_list_init(void)
{
	ring = palloc(ROWS_MAX * sizeof(PgqAccident));
	accident_count = 0;
	range_begins = GetLatestXTime();
	range_ends = wal_complete_until();
}

/*
 * Extend the covered time range to a commit or abort seen in the WAL.  "unreplayed" is true if the
 * record lies at or after the replay LSN.  An xact_time of 0 has no effect.
 */
void
pgq_accident_list_extend_scanned_time_span(TimestampTz xact_time, bool unreplayed)
{
	range_ends = Max(range_ends, xact_time);
	if (range_begins == 0 && unreplayed)
		range_begins = xact_time;	/* no transaction has been replayed since startup */
}

/*
 * Append a row to the result of quorum.accidents(), overwriting the oldest row if the list is full.
 */
void
pgq_accident_list_add(const PgqAccident *accident)
{
	ring[accident_count++ % ROWS_MAX] = *accident;
}

/*
 * Return the collected rows as the result of quorum.accidents(); "out" is that function's call
 * info.
 *
 * If there were more than ROWS_MAX, we raise a WARNING and return the newest, since users usually
 * look for a recent mistake.  If "overflowed" is true, we also warn that not all deleted and
 * updated rows were counted.
 */
void
pgq_accident_list_return_as_srf_rows(FunctionCallInfo out, bool overflowed)
{
	for (int i = Max(accident_count - ROWS_MAX, 0); i < accident_count; i++)
	{
		const PgqAccident *accident = &ring[i % ROWS_MAX];
		const PgqRelFileLocator *files = &accident->files;
		PgqRow		row = {0};

		pgq_row_add(&row, TimestampTzGetDatum(accident->commit_time), true);
		pgq_row_add_int8(&row, accident->xid, true);
		pgq_row_add_text(&row, accident->what);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_database(files)), true);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_tablespace(files)),
					OidIsValid(pgq_locator_tablespace(files)));
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_relnumber(files)),
					OidIsValid(pgq_locator_relnumber(files)));
		pgq_row_add(&row, ObjectIdGetDatum(accident->first_locked),
					OidIsValid(accident->first_locked));
		pgq_row_add_int8(&row, accident->rows, accident->rows >= 0);
		pgq_row_add_lsn(&row, accident->stop_lsn);
		pgq_row_emit(&row, out);
	}
	if (accident_count > ROWS_MAX)
		ereport(WARNING,
				(errmsg("only the last %d of %d destructive transactions are shown", ROWS_MAX, accident_count),
				 errhint("To omit small changes, run \"pg_quorum undo --list --rows=NUMBER\". It lists "
						 "only changes of at least NUMBER rows.")));
	if (overflowed)
		ereport(WARNING,
				(errmsg("the counts of deleted and updated rows are incomplete"),
				 errdetail("A transaction changed too many tables, or too many transactions ran "
						   "concurrently. The counts that are shown may be too low.")));
}

/*
 * SQL function quorum.get_accidents_range(): return (begins, ends), the time range covered by this
 * session's last call of quorum.accidents().  An unknown bound is NULL.
 */
Datum
pgq_get_accidents_range(PG_FUNCTION_ARGS)
{
	TupleDesc	columns;
	Datum		values[2] = {TimestampTzGetDatum(range_begins), TimestampTzGetDatum(range_ends)};
	bool		nulls[2] = {range_begins == 0, range_ends == 0};

	if (get_call_result_type(fcinfo, NULL, &columns) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), values, nulls)));
}
