/*
 * database_list_file.c
 *	  Cached list of databases that accept connections.
 *
 * A member that rejoins needs a connection to some database on the leader, but runs before its own
 * catalogs are readable.  It cannot rely on "postgres", which may have been dropped or be closed to
 * the replication role.  The maintenance worker therefore saves the database names in a file while
 * the server is running; they are the same on all members.  rejoin_peer.c tries them in order.
 *
 * A database with a grant to the replication role comes first.  That is the one for which
 * "pg_quorum init" has written a pg_hba.conf rule; any other may fall under a rule for
 * applications.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "database_list_file.h"

#define DATABASE_LIST_FILE		"pg_quorum/databases"	/* one database name per line */
#define DATABASE_LIST_FILE_SIZE	(PGQ_DATABASES_MAX * NAMEDATALEN + 1)

/* How likely a database is to accept the replication role, best first. */
typedef enum DatabaseRank
{
	RANK_GRANTED,
	RANK_POSTGRES,
	RANK_OTHER
} DatabaseRank;

static void add_database_name(PgqDatabaseList *databases, const char *name);

/*
 * Fill in the list of databases to try, most likely first: "preferred" unless it is empty, the
 * dbname in quorum.conninfo, the saved names, "postgres", and "template1".  Needs no catalog
 * access.
 */
void
pgq_database_list_load_candidates(PgqDatabaseList *databases, const char *preferred)
{
	char		configured[PGQ_CONNINFO_VALUE_SIZE];
	char		saved[DATABASE_LIST_FILE_SIZE];
	char	   *rest = NULL;

	databases->count = 0;
	add_database_name(databases, preferred);
	pgq_conninfo_get_value(pgq_conninfo, "dbname", configured, sizeof(configured));
	add_database_name(databases, configured);
	(void) pgq_file_read(DATABASE_LIST_FILE, saved, DATABASE_LIST_FILE_SIZE);
	for (char *name = strtok_r(saved, "\n", &rest); name; name = strtok_r(NULL, "\n", &rest))
		add_database_name(databases, name);
	add_database_name(databases, "postgres");
	add_database_name(databases, "template1");
}

/* Append a name unless it is a duplicate, the list is full, or the file cannot represent it. */
static void
add_database_name(PgqDatabaseList *databases, const char *name)
{
	if (name[0] == '\0' || strlen(name) >= NAMEDATALEN || strchr(name, '\n') != NULL ||
		databases->count == PGQ_DATABASES_MAX)
		return;
	for (int i = 0; i < databases->count; i++)
	{
		if (strcmp(databases->names[i], name) == 0)
			return;
	}
	strlcpy(databases->names[databases->count++], name, NAMEDATALEN);
}

/* Rank a row of pg_database.  A TOAST table cannot be read without a database connection. */
static DatabaseRank
rank_database(Relation catalog, HeapTuple tuple, Oid role)
{
	bool		is_null;
	Datum		value = fastgetattr(tuple, Anum_pg_database_datacl, catalog->rd_att, &is_null);
	bool		is_readable = !is_null && !VARATT_IS_EXTERNAL(DatumGetPointer(value));
	const Acl  *acl = is_readable ? DatumGetAclP(value) : NULL;

	for (int i = 0; acl != NULL && OidIsValid(role) && i < ACL_NUM(acl); i++)
	{
		if (ACL_DAT(acl)[i].ai_grantee == role)
			return RANK_GRANTED;
	}
	return strcmp(NameStr(((Form_pg_database) GETSTRUCT(tuple))->datname), "postgres") == 0 ?
		RANK_POSTGRES : RANK_OTHER;
}

/*
 * Return true if this row of pg_database is that of the database in quorum.conninfo, or has a grant
 * to a replication role that needs one.  Must be called in a transaction.
 */
bool
pgq_database_is_meant_for_members(HeapTuple tuple)
{
	char		value[PGQ_CONNINFO_VALUE_SIZE];
	Relation	catalog;
	Oid			role;
	bool		is_granted;

	pgq_conninfo_get_value(pgq_conninfo, "dbname", value, sizeof(value));
	if (strcmp(value, NameStr(((Form_pg_database) GETSTRUCT(tuple))->datname)) == 0)
		return true;
	pgq_conninfo_get_value(pgq_conninfo, "user", value, sizeof(value));
	role = get_role_oid(value, true);
	if (!OidIsValid(role) || superuser_arg(role))
		return false;
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	is_granted = rank_database(catalog, tuple, role) == RANK_GRANTED;
	table_close(catalog, AccessShareLock);
	return is_granted;
}

/*
 * Save the names of the non-template databases that allow connections, if they have changed.
 *
 * Scans pg_database as the autovacuum launcher does, so it needs only the shared catalogs.  Must be
 * called outside a transaction.
 */
void
pgq_database_list_save(void)
{
	static PgqDatabaseList current;
	char		text[DATABASE_LIST_FILE_SIZE] = "";
	char		saved[DATABASE_LIST_FILE_SIZE];
	char		user[NAMEDATALEN];
	Relation	catalog;
	Oid			role;

	current.count = 0;
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	pgq_conninfo_get_value(pgq_conninfo, "user", user, sizeof(user));
	role = get_role_oid(user, true);
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	for (DatabaseRank rank = RANK_GRANTED; rank <= RANK_OTHER; rank++)
	{
		TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
		HeapTuple	tuple;

		while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
		{
			Form_pg_database database = (Form_pg_database) GETSTRUCT(tuple);

			if (database->datallowconn && !database->datistemplate &&
				rank_database(catalog, tuple, role) == rank)
				add_database_name(&current, NameStr(database->datname));
		}
		table_endscan(scan);
	}
	table_close(catalog, AccessShareLock);
	CommitTransactionCommand();

	for (int i = 0; i < current.count; i++)
	{
		strlcat(text, current.names[i], sizeof(text));
		strlcat(text, "\n", sizeof(text));
	}
	(void) pgq_file_read(DATABASE_LIST_FILE, saved, DATABASE_LIST_FILE_SIZE);
	if (strcmp(text, saved) != 0)
		(void) pgq_file_replace(DATABASE_LIST_FILE, text, strlen(text));
}
