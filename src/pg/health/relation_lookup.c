/*
 * relation_lookup.c
 *	  Find the relation that a file belongs to, in any database.
 *
 * The files of sound members may differ unless they belong to a committed and valid relation.
 * PostgreSQL writes the pages of a new index or a rewritten table without waiting for their WAL, so
 * a crash can leave pages that no other member has, in an orphaned file or an invalid index.
 *
 * Only the catalogs of the file's database can tell, and the members' role may have no access to
 * that database.  A background worker therefore reads them.  It runs no SQL, because the database
 * may belong to an untrusted role.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "storage/dsm.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "net/clock.h"
#include "relation_lookup.h"

#define LOCK_TIMEOUT_SETTING	"20s"
#define WORKER_POLL_MS			2

/* The dynamic shared memory of one lookup. */
typedef struct Lookup
{
	Oid			database;		/* to connect to */
	PgqRelFileLocator files;
	char		path[MAXPGPATH];
	bool		is_done;
	char		name[5 * NAMEDATALEN];	/* qualified and quoted; empty if there is no relation */
} Lookup;

/*
 * Return the path of the first file of a relation in the current database, or NULL if it has none
 * or has been dropped.
 */
char *
pgq_relation_lookup_path(Oid relation)
{
	LOCAL_FCINFO(call, 1);
	Datum		path;

	InitFunctionCallInfoData(*call, NULL, 1, InvalidOid, NULL, NULL);
	call->args[0] = (NullableDatum) {ObjectIdGetDatum(relation), false};
	path = pg_relation_filepath(call);
	return call->isnull ? NULL : TextDatumGetCString(path);
}

/* Fill in lookup->name, if the file belongs to a table, a sequence or a valid index. */
static void
find_name(Lookup *lookup)
{
	Oid			relation = pgq_relid_by_file_number(pgq_locator_tablespace(&lookup->files),
													pgq_locator_relnumber(&lookup->files));
	const char *path;

	if (!OidIsValid(relation))
		return;

	/* VACUUM logs a truncation before it shortens the file.  Wait until it has done both. */
	LockRelationOid(relation, AccessShareLock);
	path = pgq_relation_lookup_path(relation);
	if (path == NULL || strcmp(path, lookup->path) != 0 ||
		(get_rel_relkind(relation) == RELKIND_INDEX && !get_index_isvalid(relation)))
		return;
	strlcpy(lookup->name,
			quote_qualified_identifier(get_namespace_name(get_rel_namespace(relation)),
									   get_rel_name(relation)), sizeof(lookup->name));
}

/*
 * Main function of the worker.  "arg" is the handle of the Lookup.
 */
void
pgq_relation_lookup_main(Datum arg)
{
	dsm_segment *segment;
	Lookup	   *lookup;

	pgq_bgworker_handle_signals(die);
	segment = dsm_attach(DatumGetUInt32(arg));
	if (segment == NULL)
		proc_exit(0);			/* the caller was canceled */
	lookup = dsm_segment_address(segment);
	SetConfigOption("lock_timeout", LOCK_TIMEOUT_SETTING, PGC_SUSET, PGC_S_OVERRIDE);
	BackgroundWorkerInitializeConnectionByOid(lookup->database, InvalidOid,
											  BGWORKER_BYPASS_ALLOWCONN);
	StartTransactionCommand();
	find_name(lookup);
	CommitTransactionCommand();
	lookup->is_done = true;
	proc_exit(0);
}

/*
 * Return the name of the committed and valid relation whose first file is "path", in the encoding
 * of its database, or an empty string if there is none.  Waits for a truncation of the relation
 * that is in progress.  Returns NULL if no worker slot is free, or the worker has logged an error.
 */
char *
pgq_relation_lookup_name(PgqRelFileLocator files, const char *path)
{
	dsm_segment *segment = dsm_create(sizeof(Lookup), 0);
	Lookup	   *lookup = dsm_segment_address(segment);
	PgqBgworkerSpec spec = {"pg_quorum relation lookup", "pgq_relation_lookup_main",
	BgWorkerStart_ConsistentState, true, UInt32GetDatum(dsm_segment_handle(segment))};
	BackgroundWorkerHandle *handle = NULL;
	uint64		deadline = pgq_now_mono() + PGQ_WORKER_SLOT_TIMEOUT_US;
	Oid			database = pgq_locator_database(&files);
	char	   *name;

	*lookup = (Lookup) {.database = OidIsValid(database) ? database : MyDatabaseId, .files = files};
	strlcpy(lookup->path, path, sizeof(lookup->path));
	while (!pgq_bgworker_start(&spec, &handle) && pgq_now_mono() < deadline)
		pgq_latch_sleep(WORKER_POLL_MS);
	while (pgq_bgworker_is_running(&handle))
		pgq_latch_sleep(WORKER_POLL_MS);
	name = lookup->is_done ? pstrdup(lookup->name) : NULL;
	dsm_detach(segment);
	return name;
}
