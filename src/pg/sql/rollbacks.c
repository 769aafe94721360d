/*
 * rollbacks.c
 *	  The functions behind quorum.rollbacks and quorum.rollback_transactions(): what rewinds
 *	  took out of this node's log, as rows.
 *
 * They read files only, so they answer on a standby too.  Names of relations are found in
 * SQL, as far as the database of the session has them.
 */
#include "postgres.h"

#include <dirent.h>

#include "access/xact.h"
#include "catalog/pg_type_d.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/array.h"
#include "utils/builtins.h"

#include "rejoin/rejoin.h"
#include "sql.h"

PG_FUNCTION_INFO_V1(pgq_get_rollbacks);
PG_FUNCTION_INFO_V1(pgq_get_rollback_transactions);

static void row_of_rollback(const PgqRollback *rollback, FunctionCallInfo fcinfo);
static void rows_of_transaction(const PgqDiscardedXact *xact, void *fcinfo);

Datum
pgq_get_rollbacks(PG_FUNCTION_ARGS)
{
	DIR		   *dir;
	struct dirent *entry;

	InitMaterializedSRF(fcinfo, 0);
	dir = AllocateDir(PGQ_ROLLBACK_DIR);
	if (dir == NULL && errno == ENOENT)
		return (Datum) 0;
	while ((entry = ReadDir(dir, PGQ_ROLLBACK_DIR)) != NULL)
	{
		PgqRollback *rollback = palloc(sizeof(PgqRollback));

		CHECK_FOR_INTERRUPTS();
		if (pgq_rollback_read(entry->d_name, rollback))
			row_of_rollback(rollback, fcinfo);
		pfree(rollback);
	}
	FreeDir(dir);
	return (Datum) 0;
}

static void
row_of_rollback(const PgqRollback *rollback, FunctionCallInfo fcinfo)
{
	PgqRow		row = {0};
	Datum		names[PGQ_ROLLBACK_RELATIONS];

	for (int i = 0; i < rollback->relation_count; i++)
		names[i] = CStringGetTextDatum(rollback->relations[i]);
	pgq_row_add_text(&row, rollback->id);
	pgq_row_add(&row, TimestampTzGetDatum(rollback->requested_at), rollback->requested_at != 0);
	pgq_row_add_int8(&row, rollback->fork.tli, true);
	pgq_row_add_lsn(&row, rollback->fork.lsn);
	pgq_row_add_int8(&row, rollback->end.tli, true);
	pgq_row_add_lsn(&row, rollback->end.lsn);
	pgq_row_add_int8(&row, rollback->bytes, true);
	pgq_row_add_text(&row, rollback->source);
	pgq_row_add_int8(&row, rollback->term, rollback->term != 0);
	pgq_row_add_int8(&row, rollback->commits, rollback->commits >= 0);
	pgq_row_add(&row, PointerGetDatum(construct_array(names, rollback->relation_count, TEXTOID, -1,
													  false, TYPALIGN_INT)),
				rollback->commits >= 0);
	pgq_row_emit(&row, fcinfo);
}

Datum
pgq_get_rollback_transactions(PG_FUNCTION_ARGS)
{
	char	   *id = text_to_cstring(PG_GETARG_TEXT_PP(0));
	PgqRollback *rollback = palloc(sizeof(PgqRollback));

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_rollback_read(id, rollback))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("rollback \"%s\" does not exist on this member", id),
				 errdetail("A rollback is the WAL that a rewind discarded. It is stored only on "
						   "the member that was rewound, within the limits of "
						   "quorum.rollback_keep_size and quorum.rollback_keep_age."),
				 errhint("The view quorum.rollbacks lists the available rollbacks.")));
	pgq_rollback_scan(rollback, rows_of_transaction, fcinfo);
	return (Datum) 0;
}

/* Return one row for each relation that the transaction changed, or one row if there is none. */
static void
rows_of_transaction(const PgqDiscardedXact *xact, void *fcinfo)
{
	static const PgqRowCounts none;
	bool		known = xact->counts != NIL;

	for (int i = 0; i < Max(list_length(xact->counts), 1); i++)
	{
		const PgqRowCounts *counts = known ? list_nth(xact->counts, i) : &none;
		PgqRow		row = {0};

		pgq_row_add_int8(&row, xact->end.xid, TransactionIdIsValid(xact->end.xid));
		pgq_row_add_text(&row, xact->outcome);
		pgq_row_add(&row, TimestampTzGetDatum(xact->end.time), xact->end.time != 0);
		pgq_row_add_lsn(&row, xact->lsn);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_tablespace(&counts->relation)), known);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_database(&counts->relation)), known);
		pgq_row_add(&row, ObjectIdGetDatum(pgq_locator_relnumber(&counts->relation)), known);
		pgq_row_add_int8(&row, counts->inserted, known);
		pgq_row_add_int8(&row, counts->updated, known);
		pgq_row_add_int8(&row, counts->deleted, known);
		pgq_row_emit(&row, fcinfo);
	}
}
