/*
 * unreplicated_rows.c
 *	  Read and insert the rows of a relation that logical replication does not carry.
 *
 * src/bin/upgrade/sync_unreplicated.c calls these functions in a superuser's session.  SQL cannot
 * do their job: it cannot insert into a materialized view, and it would run the functions of the
 * relation's owner, such as those in indexes and constraints, as a superuser.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/heapam.h"
#include "access/table.h"
#include "catalog/pg_am.h"
#include "catalog/pg_type.h"
#include "commands/matview.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "base/compat.h"
#include "sql/sql.h"

#define BATCH_BYTES	(INT64CONST(4) * 1024 * 1024)

PG_FUNCTION_INFO_V1(pgq_read_rows);
PG_FUNCTION_INFO_V1(pgq_insert_rows);

/* Open a table or materialized view for a superuser, or raise an error. */
static Relation
open_heap(Oid relation, LOCKMODE mode)
{
	Relation	table;

	if (!superuser())
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("must be superuser")));
	table = table_open(relation, mode);
	if (!RELKIND_HAS_STORAGE(table->rd_rel->relkind) || table->rd_rel->relam != HEAP_TABLE_AM_OID)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("cannot copy the rows of \"%s\", because it is not a heap",
						RelationGetRelationName(table)),
				 errhint("Upgrade with --in-place.")));
	return table;
}

/*
 * SQL function read_rows(regclass, OUT batch int8, OUT line text).  Returns each visible row in its
 * text form.  Rows with the same batch number have about BATCH_BYTES together.
 */
Datum
pgq_read_rows(PG_FUNCTION_ARGS)
{
	Relation	table = open_heap(PG_GETARG_OID(0), AccessShareLock);
	SysScanDesc scan = systable_beginscan(table, InvalidOid, false, GetActiveSnapshot(), 0, NULL);
	MemoryContext per_row = AllocSetContextCreate(CurrentMemoryContext, "pg_quorum row",
												  ALLOCSET_DEFAULT_SIZES);
	FmgrInfo	output;
	HeapTuple	tuple;
	int64		bytes = 0;

	InitMaterializedSRF(fcinfo, 0);
	fmgr_info(F_RECORD_OUT, &output);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(per_row);
		char	   *line =
			OutputFunctionCall(&output, heap_copy_tuple_as_datum(tuple, RelationGetDescr(table)));
		PgqRow		row = {0};

		CHECK_FOR_INTERRUPTS();
		pgq_row_add_int8(&row, bytes / BATCH_BYTES, true);
		pgq_row_add(&row, CStringGetTextDatum(line), true);
		pgq_row_emit(&row, fcinfo);
		bytes += strlen(line);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(per_row);
	}
	systable_endscan(scan);
	table_close(table, AccessShareLock);
	PG_RETURN_VOID();
}

/*
 * SQL function insert_rows(regclass, text[]).  Inserts rows that read_rows() has returned into the
 * heap, and marks a materialized view as populated.  The caller must run REINDEX before it commits.
 *
 * The input of a domain checks its constraints, so we run as the relation's owner, as a
 * security-restricted operation.
 */
Datum
pgq_insert_rows(PG_FUNCTION_ARGS)
{
	Relation	table = open_heap(PG_GETARG_OID(0), AccessExclusiveLock);
	ArrayIterator lines = array_create_iterator(PG_GETARG_ARRAYTYPE_P(1), 0, NULL);
	int			level = NewGUCNestLevel();
	FmgrInfo	input;
	Datum		line;
	bool		is_null;
	Oid			user;
	int			context;

	fmgr_info(F_RECORD_IN, &input);
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(table->rd_rel->relowner, context | SECURITY_RESTRICTED_OPERATION);
	while (array_iterate(lines, &line, &is_null) && !is_null)
	{
		Datum		row = InputFunctionCall(&input, TextDatumGetCString(line),
											table->rd_rel->reltype, -1);
		HeapTupleData tuple = {.t_data = (HeapTupleHeader) DatumGetPointer(row)};

		CHECK_FOR_INTERRUPTS();
		tuple.t_len = HeapTupleHeaderGetDatumLength(tuple.t_data);
		simple_heap_insert(table, &tuple);
	}
	AtEOXact_GUC(false, level);
	SetUserIdAndSecContext(user, context);
	if (table->rd_rel->relkind == RELKIND_MATVIEW && !RelationIsPopulated(table))
		SetMatViewPopulatedState(table, true);
	table_close(table, NoLock);
	PG_RETURN_VOID();
}
