/*
 * home_database.c
 *	  Which database has the tables with what all members have in common.
 *
 * The extension may be in several databases, each with tables of its own.  What the tables lack is
 * taken from every member when a change is told.  So changes are made in the database of the last
 * one.  Its tables may lack something all the same, as the extension was dropped and created again:
 * they get it back first.
 */
#include "postgres.h"

#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "broadcast.h"

void
pgq_broadcast_lock(void)
{
	LockSharedObject(ExtensionRelationId, InvalidOid, 0, ExclusiveLock);
}

/*
 * Somebody else may have made a table of this name after the extension was dropped.  REASSIGN OWNED
 * gives all of the extension away when the superuser leaves who has created it.  Who owns a table
 * can have a trigger there, and it is a superuser who writes to it.
 */
bool
pgq_broadcast_table_is_trusted(const char *name)
{
	RangeVar   *relation = makeRangeVar("quorum", pstrdup(name), -1);
	Oid			table = RangeVarGetRelid(relation, AccessShareLock, true);
	Oid			extension = get_extension_oid("pg_quorum", true);
	HeapTuple	row = SearchSysCache1(RELOID, ObjectIdGetDatum(table));
	bool		safe = HeapTupleIsValid(row) &&
		superuser_arg(((Form_pg_class) GETSTRUCT(row))->relowner);

	if (HeapTupleIsValid(row))
		ReleaseSysCache(row);
	return safe && OidIsValid(extension) &&
		getExtensionOfObject(RelationRelationId, table) == extension;
}

static void
require_trusted_tables(void)
{
	static const char *const tables[] = {"setting_values", "hba_rules", "restart_steps", "rotation"};

	for (int i = 0; i < (int) lengthof(tables); i++)
	{
		if (!pgq_broadcast_table_is_trusted(tables[i]))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("table quorum.%s does not belong to a superuser and to the extension pg_quorum", tables[i]),
					 errdetail("Its owner could run commands as a superuser here."),
					 errhint("DROP EXTENSION pg_quorum, then CREATE EXTENSION pg_quorum, makes the tables anew. Common settings come back; leases and values of quorum.config do not.")));
	}
}

void
pgq_broadcast_require_home_database(void)
{
	List	   *items = pgq_broadcast_last_items();
	const PgqBroadcastItem *item = pgq_broadcast_find_item(items, PGQ_ITEM_DATABASE);
	Oid			home_oid = item != NULL ? (Oid) strtoul(item->version, NULL, 10) : MyDatabaseId;
	const char *name = list_length(items) > 1 && home_oid != MyDatabaseId ?
		get_database_name(home_oid) : NULL;

	if (name != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("what all members have in common is in database \"%s\"", name),
				 errdetail("From here every member would lose its common settings and access rules."),
				 errhint("Connect to that database for this change, with \"-d %s\" for example. If the extension is not there any more, create it first.", name)));
	require_trusted_tables();
}

static uint64
execute_with_item(const char *statement, const PgqBroadcastItem *item)
{
	Oid			types[] = {TEXTOID, TEXTOID, TEXTOID, TEXTOID};
	Datum		values[] = {CStringGetTextDatum(item->member), CStringGetTextDatum(item->name),
	CStringGetTextDatum(item->version), CStringGetTextDatum(item->value)};

	if (SPI_execute_with_args(statement, 4, types, values, NULL, false, 0) < 0)
		elog(ERROR, "could not compare common settings");
	return SPI_processed;
}

static bool
is_hba_rule(const PgqBroadcastItem *item)
{
	return strcmp(item->name, PGQ_ITEM_HBA_RULE) == 0;
}

static bool
is_missing_from_tables(const PgqBroadcastItem *item)
{
	static const char setting[] =
		"SELECT FROM quorum.setting_values s WHERE s.member OPERATOR(pg_catalog.=) $1"
		" AND s.name OPERATOR(pg_catalog.=) $2";
	static const char rule[] =
		"SELECT FROM quorum.hba_rules r WHERE r.rule OPERATOR(pg_catalog.=) $4";

	return item->name[0] != '(' && execute_with_item(is_hba_rule(item) ? rule : setting, item) == 0;
}

/* Where the isolation level hides a row of another session a conflict is one to try again. */
static void
insert_item_row(const PgqBroadcastItem *item)
{
	static const char setting[] =
		"INSERT INTO quorum.setting_values (member, name, version, value, changed_at, changed_by)"
		" VALUES ($1, $2, $3::pg_catalog.int8, $4, pg_catalog.clock_timestamp(), session_user)"
		" ON CONFLICT ON CONSTRAINT setting_values_pkey DO NOTHING";
	static const char rule[] =
		"INSERT INTO quorum.hba_rules (rule, added_at, added_by)"
		" VALUES ($4, pg_catalog.clock_timestamp(), session_user)"
		" ON CONFLICT ON CONSTRAINT hba_rules_rule_key DO NOTHING";

	(void) execute_with_item(is_hba_rule(item) ? rule : setting, item);
}

/*
 * Does the work for each item that is missing, and returns whether there are such.  What another
 * transaction has just removed is not in the way: its members have heard that.
 */
static bool
for_each_missing_item(void (*callback) (const PgqBroadcastItem *item))
{
	ListCell   *cell;
	bool		missing = false;

	LockSharedObject(ExtensionRelationId, InvalidOid, 0, ShareLock);
	foreach(cell, pgq_broadcast_last_items())
	{
		if (!is_missing_from_tables(lfirst(cell)))
			continue;
		missing = true;
		if (callback != NULL)
			callback(lfirst(cell));
	}
	UnlockSharedObject(ExtensionRelationId, InvalidOid, 0, ShareLock);
	return missing;
}

/*
 * As a rule nothing is missing, and who reads waits for no other change.  Who writes would, and the
 * other one takes the lock at its commit: so the tables come first then.
 */
void
pgq_broadcast_restore_missing_rows(void)
{
	(void) SPI_connect();
	if (for_each_missing_item(NULL))
	{
		if (SPI_execute("LOCK TABLE quorum.setting_values, quorum.hba_rules"
						" IN SHARE ROW EXCLUSIVE MODE", false, 0) < 0)
			elog(ERROR, "could not lock common settings");
		(void) for_each_missing_item(insert_item_row);
	}
	(void) SPI_finish();
}
