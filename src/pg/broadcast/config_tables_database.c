/*
 * config_tables_database.c
 *	  Determine which database holds the cluster-wide tables, and keep those tables complete.
 *
 * The extension can be installed in several databases, each with its own tables.  A broadcast
 * replaces the whole configuration, so anything missing from the tables is removed from every
 * member.  Changes are therefore allowed only in the "home database", in which the last change was
 * made.
 *
 * Even there the tables can lack rows, if the extension was dropped and created again.  Such rows
 * are restored from the last payload before a change.  This code runs in the backend that makes the
 * change.
 */
#include "postgres.h"

#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_extension.h"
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

/*
 * Take the broadcast lock, a heavyweight lock that is held until the end of the transaction.
 *
 * Each broadcast record contains the whole cluster-wide configuration and replaces the previous
 * one.  The lock keeps another transaction from building its record, which would lack our change,
 * until we have committed and applied ours.
 */
void
pgq_broadcast_lock(void)
{
	LockSharedObject(ExtensionRelationId, InvalidOid, 0, ExclusiveLock);
}

/*
 * Return true if the named table in schema quorum belongs to the extension and is owned by a
 * superuser.
 *
 * We write to these tables as a superuser, so an unprivileged owner could take over with a trigger.
 * Such an owner is possible: a user may have created the table after the extension was dropped, or
 * REASSIGN OWNED may have transferred the extension's objects.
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

/* Raise an error unless all cluster-wide tables pass pgq_broadcast_table_is_trusted(). */
static void
require_trusted_tables(void)
{
	static const char *const tables[] = {"setting_values", "hba_rules", "restart_steps", "rotation"};

	for (int i = 0; i < (int) lengthof(tables); i++)
	{
		if (!pgq_broadcast_table_is_trusted(tables[i]))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("table quorum.%s is not owned by a superuser, or is not part of the "
							"extension pg_quorum", tables[i]),
					 errdetail("pg_quorum does not use such a table, because its owner could use "
							   "it to run commands as a superuser."),
					 errhint("Run DROP EXTENSION pg_quorum and CREATE EXTENSION pg_quorum to "
							 "recreate the tables. This preserves the cluster-wide settings, but "
							 "discards the application locks and the values in quorum.config.")));
	}
}

/*
 * Raise an error if another existing database holds the cluster-wide configuration, or if the
 * tables in this database are not trusted.
 */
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
				 errmsg("cannot make this change here: the cluster-wide configuration is stored "
						"in database \"%s\"", name),
				 errdetail("This session is connected to another database. A change made there "
						   "would discard the existing cluster-wide settings and access rules on "
						   "every member."),
				 errhint("Connect to the database that stores the configuration, for example with "
						 "\"-d %s\". If the extension pg_quorum was dropped in that database, "
						 "create the extension again first.", name)));
	require_trusted_tables();
}

/*
 * Execute a statement with the item's member, name, version and value as $1 to $4.  Returns the
 * number of rows processed.
 */
static uint64
execute_with_item(const char *statement, const PgqBroadcastItem *item)
{
	Oid			types[] = {TEXTOID, TEXTOID, TEXTOID, TEXTOID};
	Datum		values[] = {CStringGetTextDatum(item->member), CStringGetTextDatum(item->name),
	CStringGetTextDatum(item->version), CStringGetTextDatum(item->value)};

	if (SPI_execute_with_args(statement, 4, types, values, NULL, false, 0) < 0)
		elog(ERROR, "could not compare cluster-wide settings");
	return SPI_processed;
}

static bool
is_hba_rule(const PgqBroadcastItem *item)
{
	return strcmp(item->name, PGQ_ITEM_HBA_RULE) == 0;
}

/* Return true if the item is a setting or pg_hba.conf rule that has no row in the tables. */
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

/*
 * Insert the row for an item.  If the isolation level hides a row that another session has
 * inserted, ON CONFLICT gives a serialization failure, which the client can retry.
 */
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
 * Call the callback, if not NULL, for each item that is in the last broadcast record but not in the
 * configuration tables.  Returns true if there is such an item.
 *
 * We hold the broadcast lock in share mode, so no other transaction is between its commit and
 * saving its record.  Otherwise a row that was just deleted could still be in the saved record, and
 * would be restored by mistake.
 */
static bool
for_each_missing_item(void (*callback) (const PgqBroadcastItem *item))
{
	ListCell   *cell;
	bool		missing = false;

	LockSharedObject(ExtensionRelationId, InvalidOid, 0, ShareLock);
	pgq_broadcast_require_saved_payload();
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
 * Insert rows for the settings and pg_hba.conf rules that are in the last broadcast record but not
 * in the tables.  Called before a transaction first changes the tables.
 *
 * The first pass only reads, so it does not wait for other changes.  Usually it finds nothing.  The
 * second pass inserts while it holds the broadcast lock.  An insert could wait for another
 * transaction, which in turn needs the broadcast lock to commit.  To avoid that deadlock, we lock
 * the tables before the second pass.
 */
void
pgq_broadcast_restore_missing_rows(void)
{
	(void) SPI_connect();
	if (for_each_missing_item(NULL))
	{
		if (SPI_execute("LOCK TABLE quorum.setting_values, quorum.hba_rules"
						" IN SHARE ROW EXCLUSIVE MODE", false, 0) < 0)
			elog(ERROR, "could not lock cluster-wide settings");
		(void) for_each_missing_item(insert_item_row);
	}
	(void) SPI_finish();
}
