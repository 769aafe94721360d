/*
 * database_list.c
 *	  The databases through which a member may be asked: any of them will do.
 *
 * A node on its way back needs a connection to some database of the leader, and has no catalog
 * that would name one.  So the names are noted while its server runs; they are those of the
 * leader, as the data are.  The database "postgres" may be gone, or closed to the role.
 *
 * Not here: which of them lets this node in (rejoin_source.c).
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "utils/snapmgr.h"

#include "conninfo.h"
#include "database_list.h"
#include "files.h"
#include "guc.h"

#define DATABASE_LIST_FILE	"pg_quorum/databases"	/* one name a line */
#define DATABASE_LIST_FILE_SIZE	(PGQ_DATABASES_MAX * NAMEDATALEN + 1)

static void add_database_name(PgqDatabaseList *databases, const char *name);

void
pgq_database_list_load(PgqDatabaseList *databases, const char *preferred)
{
	char		configured[PGQ_CONNINFO_VALUE_SIZE];
	char		saved[DATABASE_LIST_FILE_SIZE];
	char	   *rest = NULL;

	databases->count = 0;
	add_database_name(databases, preferred);
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "dbname", configured, sizeof(configured));
	add_database_name(databases, configured);
	add_database_name(databases, "postgres");
	(void) pgq_file_read(DATABASE_LIST_FILE, saved, DATABASE_LIST_FILE_SIZE);
	for (char *name = strtok_r(saved, "\n", &rest); name; name = strtok_r(NULL, "\n", &rest))
		add_database_name(databases, name);
	add_database_name(databases, "template1");
}

/* Each once; a name with a line break cannot be noted. */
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

/* As the launcher of autovacuum reads them. */
void
pgq_database_list_save(void)
{
	static PgqDatabaseList current;
	char		text[DATABASE_LIST_FILE_SIZE] = "";
	char		saved[DATABASE_LIST_FILE_SIZE];
	Relation	catalog;
	TableScanDesc scan;
	HeapTuple	tuple;

	current.count = 0;
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	scan = table_beginscan_catalog(catalog, 0, NULL);
	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_database database = (Form_pg_database) GETSTRUCT(tuple);

		if (!database->datallowconn || database->datistemplate)
			continue;
		/* It may come late where there are many, and has the extension as a rule. */
		if (current.count == PGQ_DATABASES_MAX && strcmp(NameStr(database->datname), "postgres") == 0)
			current.count--;
		add_database_name(&current, NameStr(database->datname));
	}
	table_endscan(scan);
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
