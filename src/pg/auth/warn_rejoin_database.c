/*
 * warn_rejoin_database.c
 *	  Warn about a command that affects the database through which members rejoin.
 *
 * A rewind logs in to one database as the replication role.  "pg_quorum init" has written the name
 * of that database into pg_hba.conf, and has granted the role its functions there.  If the database
 * is renamed, closed or dropped, streams continue, and the problem would stay hidden until a former
 * leader has to be rewound.
 *
 * Another rule or database may well serve, which only a real login can tell.  We therefore let the
 * command succeed, and have all members repeat their connection probes after the commit.  That also
 * updates their lists of databases.
 *
 * Runs in backends, from object_access_hook.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "auth.h"
#include "base/shmem.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "state/database_list_file.h"

static bool probe_at_commit = false;

static void
start_probes_at_commit(XactEvent event, void *arg pg_attribute_unused())
{
	if (probe_at_commit && (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE))
		pgq_maintenance_probe_everywhere_soon();
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE || event == XACT_EVENT_ABORT)
		probe_at_commit = false;
}

static void
request_probes(void)
{
	static bool is_registered = false;

	if (!is_registered)
		RegisterXactCallback(start_probes_at_commit, NULL);
	is_registered = probe_at_commit = true;
}

/* Return the row of the database before the current command, if members rejoin through it. */
static HeapTuple
find_rejoin_database(Oid database)
{
	HeapTuple	row = pgq_is_member() ?
		SearchSysCacheCopy1(DATABASEOID, ObjectIdGetDatum(database)) : NULL;

	return HeapTupleIsValid(row) && pgq_database_is_meant_for_members(row) ? row : NULL;
}

static void
warn(HeapTuple row, const char *hint)
{
	request_probes();
	ereport(WARNING,
			(errmsg("after this change, a former leader may be unable to rejoin the cluster"),
			 errdetail("The members log in to database \"%s\" to rewind or clone a server.",
					   NameStr(((Form_pg_database) GETSTRUCT(row))->datname)),
			 errhint("%s Then run \"pg_quorum check\".", hint)));
}

/*
 * Warn if the current command has renamed or closed that database.  Called for OAT_POST_ALTER, when
 * the syscache still has the old row and SnapshotSelf sees the new one.
 */
void
pgq_warn_if_rejoin_database_is_altered(Oid database)
{
	HeapTuple	row = find_rejoin_database(database);
	const FormData_pg_database *before;
	const FormData_pg_database *after;
	Relation	catalog;
	SysScanDesc scan;
	ScanKeyData key;
	HeapTuple	changed;

	if (row == NULL)
		return;
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	ScanKeyInit(&key, Anum_pg_database_oid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(database));
	scan = systable_beginscan(catalog, DatabaseOidIndexId, true, SnapshotSelf, 1, &key);
	changed = systable_getnext(scan);
	before = (const FormData_pg_database *) GETSTRUCT(row);
	after = HeapTupleIsValid(changed) ? (const FormData_pg_database *) GETSTRUCT(changed) : before;
	if (strcmp(NameStr(before->datname), NameStr(after->datname)) != 0)
		warn(row, psprintf("In pg_hba.conf on every member, copy the members' rules for the old name to the new name \"%s\", and reload.",
						   NameStr(after->datname)));
	else if (before->datallowconn && !after->datallowconn)
		warn(row, "Allow connections to the database again.");
	else if (!before->datallowconn && after->datallowconn)
		request_probes();
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

/*
 * Warn if that database, or the extension pg_quorum in it, is about to be dropped.  Called for
 * OAT_DROP of any database or extension.
 */
void
pgq_warn_if_rejoin_database_is_dropped(Oid class_id, Oid object_id)
{
	bool		is_database = class_id == DatabaseRelationId;
	HeapTuple	row = is_database || object_id == get_extension_oid("pg_quorum", true) ?
		find_rejoin_database(is_database ? object_id : MyDatabaseId) : NULL;

	if (row != NULL)
		warn(row, "Run \"pg_quorum init\" on the leader with -d for the database that the members will use, "
			 "and allow that database in pg_hba.conf on every member.");
}
