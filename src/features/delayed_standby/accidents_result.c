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
static int	told_count;

/* Of what the last call in this session knew everything; 0 = not known. */
static TimestampTz range_begins = 0;
static TimestampTz range_ends = 0;

/*
 * All that was committed up to then is in the WAL here, by the clock of this server: the last
 * heartbeat that told no later end of the leader's log (F8).  0 = not known.
 */
static TimestampTz
complete_until(void)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumLoss *loss = &view->loss;

	if (!pgq_sql_view(view) || !loss->known || loss->heard_ago_us == QUORUM_NEVER)
		return 0;
	return GetCurrentTimestamp() - loss->heard_ago_us - loss->time_us;
}

void
pgq_told_begin(void)
{
	ring = palloc(ROWS_MAX * sizeof(PgqAccident));
	told_count = 0;
	range_begins = GetLatestXTime();
	range_ends = complete_until();
}

void
pgq_told_end(TimestampTz at, bool counts)
{
	range_ends = Max(range_ends, at);
	if (range_begins == 0 && counts)
		range_begins = at;		/* nothing was replayed since the start */
}

void
pgq_told_add(const PgqAccident *accident)
{
	ring[told_count++ % ROWS_MAX] = *accident;
}

/* The last ones: the newest accident is the one that people look for. */
void
pgq_told_return(FunctionCallInfo out, bool uncounted)
{
	for (int i = Max(told_count - ROWS_MAX, 0); i < told_count; i++)
	{
		const PgqAccident *told = &ring[i % ROWS_MAX];
		const PgqRelFileLocator *files = &told->files;
		PgqRow		row = {0};

		pgq_row_add(&row, TimestampTzGetDatum(told->at), true);
		pgq_row_int8(&row, told->xid, true);
		pgq_row_text(&row, told->what);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_database(files)), true);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_tablespace(files)),
					OidIsValid(pgq_locator_tablespace(files)));
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_relnumber(files)),
					OidIsValid(pgq_locator_relnumber(files)));
		pgq_row_add(&row, ObjectIdGetDatum(told->locked), OidIsValid(told->locked));
		pgq_row_int8(&row, told->rows, told->rows >= 0);
		pgq_row_lsn(&row, told->stop_at);
		pgq_row_put(&row, out);
	}
	if (told_count > ROWS_MAX)
		ereport(WARNING,
				(errmsg("only the last %d of %d accidents are shown", ROWS_MAX, told_count),
				 errhint("For a shorter list, run \"pg_quorum undo --list --rows=NUMBER\" with a larger number.")));
	if (uncounted)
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
