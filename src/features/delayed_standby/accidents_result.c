/*
 * accidents_result.c
 *	  What quorum.accidents() returns: the last accidents that it has found, and of which time they
 *	  are.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xlogrecovery.h"

#include "delayed.h"
#include "sql/sql.h"
#include "accidents.h"

PG_FUNCTION_INFO_V1(pgq_get_accidents_range);

#define ROWS_MAX	10000

static PgqAccident *ring;		/* of ROWS_MAX */
static int	accident_count;

/* Of what the last call in this session knew everything; 0 = not known. */
static TimestampTz range_begins = 0;
static TimestampTz range_ends = 0;

/*
 * All that was committed up to then is in the WAL here, by the clock of this server: the last
 * heartbeat that told no later end of the leader's log (F8).  0 = not known.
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

void
pgq_accident_list_init(void)
{
	ring = palloc(ROWS_MAX * sizeof(PgqAccident));
	accident_count = 0;
	range_begins = GetLatestXTime();
	range_ends = wal_complete_until();
}

void
pgq_accident_list_extend_range(TimestampTz xact_time, bool unreplayed)
{
	range_ends = Max(range_ends, xact_time);
	if (range_begins == 0 && unreplayed)
		range_begins = xact_time;		/* nothing was replayed since the start */
}

void
pgq_accident_list_add(const PgqAccident *accident)
{
	ring[accident_count++ % ROWS_MAX] = *accident;
}

/* The last ones: the newest accident is the one that people look for. */
void
pgq_accident_list_emit(FunctionCallInfo out, bool overflowed)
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
		pgq_row_add(&row, ObjectIdGetDatum(accident->first_locked), OidIsValid(accident->first_locked));
		pgq_row_add_int8(&row, accident->rows, accident->rows >= 0);
		pgq_row_add_lsn(&row, accident->stop_lsn);
		pgq_row_emit(&row, out);
	}
	if (accident_count > ROWS_MAX)
		ereport(WARNING,
				(errmsg("only the last %d of %d accidents are shown", ROWS_MAX, accident_count),
				 errhint("For a shorter list, run \"pg_quorum undo --list --rows=NUMBER\" with a larger number.")));
	if (overflowed)
		ereport(WARNING,
				(errmsg("not all deleted and updated rows are counted"),
				 errdetail("A transaction changed too many tables, or too many ran at once.")));
}

/* quorum.get_accidents_range(): begins, ends */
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
