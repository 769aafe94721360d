/*
 * empty_table_without_owner_code.c
 *	  Delete all rows of a table without running its owner's code.
 *
 * TRUNCATE fails on a table that a foreign key references.  DELETE is unsafe for a superuser,
 * because the planner evaluates the owner's functions, such as one in an index predicate, with the
 * caller's privileges.  This function plans nothing and fires no triggers.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/heapam.h"
#include "access/table.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

PG_FUNCTION_INFO_V1(pgq_delete_rows);

/*
 * SQL function quorum_upgrade.delete_rows(regclass).  Deletes every visible row of a plain table
 * directly in the heap.  Only superusers may call it.  Used by
 * src/bin/upgrade/copy_missing_tables.c, which has already locked the table.
 */
Datum
pgq_delete_rows(PG_FUNCTION_ARGS)
{
	Relation	table;
	SysScanDesc scan;
	HeapTuple	row;

	if (!superuser())
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("must be superuser")));
	table = table_open(PG_GETARG_OID(0), AccessExclusiveLock);
	if (table->rd_rel->relkind != RELKIND_RELATION)
		ereport(ERROR, (errcode(ERRCODE_WRONG_OBJECT_TYPE),
						errmsg("\"%s\" is not a table", RelationGetRelationName(table))));
	scan = systable_beginscan(table, InvalidOid, false, GetActiveSnapshot(), 0, NULL);
	while ((row = systable_getnext(scan)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		simple_heap_delete(table, &row->t_self);
	}
	systable_endscan(scan);
	table_close(table, NoLock);
	PG_RETURN_VOID();
}
