/*
 * session_disk_usage.c
 *	  Measure the disk space that individual sessions occupy.
 *
 * Three kinds of files disappear when their session ends: temporary files, temporary tables, and
 * relations created by a transaction that is still open.  The names of the first two identify their
 * owner.  For the third, each backend lists its new relations in shared memory.
 *
 * Unlogged relations outlive their session, but only the leader has their contents, so they can
 * fill its disk alone.  Each backend therefore notes whether its transaction writes to one, and
 * rejects such writes on request.  disk_pressure.c makes the decisions (rule O7).
 *
 * Each backend writes only its own entry in shared memory.  The measuring process reads the entries
 * without a lock; a stale value affects one measurement at most.
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>

#include "access/htup_details.h"
#include "access/relation.h"
#include "common/file_utils.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "partitioning/partdesc.h"
#include "storage/fd.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "session_disk_usage.h"

#define NEW_RELATIONS_MAX	64	/* the most recent new relations of a transaction are tracked */
#define SCAN_TIME_MAX_US	200000	/* the quorum worker must renew its lease in time */

typedef struct BackendEntry
{
	Oid			unlogged_database;	/* where an unlogged relation was last written; outlives the
									 * session, so that short sessions are noticed */
	bool		writes_unlogged;	/* in the current transaction */
	uint32		created_count;	/* relations created by the current transaction */
	Oid			created[NEW_RELATIONS_MAX];	/* ring buffer of their file numbers */
} BackendEntry;

typedef struct SessionSpaceShared
{
	pg_atomic_uint32 reject_unlogged;
	BackendEntry backends[FLEXIBLE_ARRAY_MEMBER];
} SessionSpaceShared;

/* Callback for one entry of a directory. */
typedef void (*EntryVisitor) (const char *directory, const char *name, Oid database);

static SessionSpaceShared *shared = NULL;
static bool entry_in_use = false;	/* this backend must clear its entry at transaction end */
static PgqSessionSpace usage;	/* the measurement in progress, or the last one */
static uint64 scan_deadline = 0;

const PgqBlock pgq_session_disk_usage_block =
	{"pg_quorum session space", &shared, offsetof(SessionSpaceShared, backends), sizeof(BackendEntry), NULL};

/* ---- backends ---- */

static void
begin_unlogged_write(void)
{
	BackendEntry *entry = &shared->backends[pgq_my_proc_number()];

	entry->unlogged_database = MyDatabaseId;
	if (pg_atomic_read_u32(&shared->reject_unlogged) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_DISK_FULL),
				 errmsg("cannot write to unlogged relations because free disk space is low"),
				 errdetail("If the disk fills up further, this server will have to discard "
						   "retained WAL or hand over leadership."),
				 errhint("Truncate or drop unlogged tables, or free disk space.")));
	entry->writes_unlogged = true;
	entry_in_use = true;
}

/* Unlike get_rel_persistence(), this accepts a relation that has just been dropped. */
static bool
is_unlogged(Oid relation_id)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relation_id));
	bool		unlogged;

	if (!HeapTupleIsValid(tuple))
		return false;
	unlogged = ((Form_pg_class) GETSTRUCT(tuple))->relpersistence == RELPERSISTENCE_UNLOGGED;
	ReleaseSysCache(tuple);
	return unlogged;
}

/*
 * Return true if a partitioned table has partitions, and all of them are unlogged.  We cannot know
 * to which partition a row will be routed, and writers of logged data must not be stopped.  For an
 * ordinary partitioned table, this looks at the first partition only.
 */
static bool
has_only_unlogged_partitions(Oid table_id)
{
	Relation	table;
	PartitionDesc partitions;
	bool		unlogged;

	check_stack_depth();

	/* The statement may never need a table further down, so do not wait for its lock. */
	if (!ConditionalLockRelationOid(table_id, RowExclusiveLock))
		return false;
	table = try_relation_open(table_id, NoLock);
	partitions = table != NULL ? RelationGetPartitionDesc(table, false) : NULL;
	unlogged = partitions != NULL && partitions->nparts > 0;
	for (int i = 0; unlogged && i < partitions->nparts; i++)
		unlogged = partitions->is_leaf[i] ? is_unlogged(partitions->oids[i]) :
			has_only_unlogged_partitions(partitions->oids[i]);
	if (table != NULL)
		relation_close(table, NoLock);
	UnlockRelationOid(table_id, RowExclusiveLock);
	return unlogged;
}

/*
 * Note whether a statement or COPY with this range table writes to an unlogged table.  Raises an
 * ERROR if such writes are currently rejected.
 */
void
pgq_session_disk_check_unlogged_write(List *range_table)
{
	foreach_ptr(const RangeTblEntry, table, range_table)
	{
		if (table->rtekind != RTE_RELATION || table->rellockmode != RowExclusiveLock)
			continue;
		if (table->relkind == RELKIND_PARTITIONED_TABLE ?
			has_only_unlogged_partitions(table->relid) :
			table->relkind == RELKIND_RELATION && is_unlogged(table->relid))
			begin_unlogged_write();
	}
}

/*
 * Note a relation that the current transaction has just created, which includes the new copy made
 * by a table rewrite.  Raises an ERROR if it is unlogged and such writes are currently rejected.
 */
void
pgq_session_disk_track_or_reject_new_rel(Oid relation_id)
{
	BackendEntry *entry = &shared->backends[pgq_my_proc_number()];
	Relation	relation = RelationIdGetRelation(relation_id);
	char		persistence;
	Oid			file_number;

	if (!RelationIsValid(relation))
		return;
	persistence = relation->rd_rel->relpersistence;
	file_number = relation->rd_rel->relfilenode;
	RelationClose(relation);
	if (!OidIsValid(file_number) || persistence == RELPERSISTENCE_TEMP)
		return;
	if (persistence == RELPERSISTENCE_UNLOGGED)
	{
		begin_unlogged_write();
		return;
	}
	entry->created[entry->created_count % NEW_RELATIONS_MAX] = file_number;
	pg_write_barrier();
	entry->created_count++;
	entry_in_use = true;
}

/* Clear this backend's entry at the end of a transaction. */
void
pgq_session_disk_usage_clear_at_xact_end(XactEvent event)
{
	if (!entry_in_use ||
		(event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE &&
		 event != XACT_EVENT_PARALLEL_COMMIT && event != XACT_EVENT_PARALLEL_ABORT))
		return;
	entry_in_use = false;
	shared->backends[pgq_my_proc_number()].writes_unlogged = false;
	shared->backends[pgq_my_proc_number()].created_count = 0;
}

/* Return true if an open transaction has written to an unlogged relation. */
bool
pgq_session_disk_has_unlogged_writer(void)
{
	for (int i = 0; i < MaxBackends; i++)
	{
		if (shared->backends[i].writes_unlogged)
			return true;
	}
	return false;
}

/* Make backends reject, or accept again, statements that write to unlogged relations. */
void
pgq_session_disk_set_reject_unlogged(bool reject)
{
	pg_atomic_write_u32(&shared->reject_unlogged, reject);
}

/* ---- measurement ---- */

/*
 * Call visit() for each entry of a directory, except hidden ones.  A missing directory counts as
 * empty.  Any other failure marks the measurement as incomplete.
 *
 * A database's directory is read only until scan_deadline.  The remaining files count as ordinary
 * data: if they made the measurement incomplete, WAL would never be discarded on such a server.
 */
static void
visit_directory(const char *path, EntryVisitor visit, Oid database)
{
	DIR		   *directory = opendir(path);
	struct dirent *entry;

	if (directory == NULL)
	{
		usage.complete = usage.complete && (errno == ENOENT || errno == ENOTDIR);
		return;
	}
	while (errno = 0, (entry = readdir(directory)) != NULL)
	{
		if (OidIsValid(database) && pgq_now_mono() >= scan_deadline)
			break;
		if (entry->d_name[0] != '.')
			visit(path, entry->d_name, database);
	}
	usage.complete = usage.complete && errno == 0;
	closedir(directory);
}

/* Return the disk usage of a file, or -1 if it is missing or not on the device being measured. */
static int64
file_bytes(const char *directory, const char *name)
{
	char		path[MAXPGPATH];
	struct stat status;

	snprintf(path, sizeof(path), "%s/%s", directory, name);
	if (stat(path, &status) != 0 || status.st_dev != usage.device)
		return -1;
	return (int64) status.st_blocks * 512;
}

/* Return the disk usage of all segments of a relation's main fork. */
static int64
relation_bytes(const char *directory, Oid file_number)
{
	char		name[32];
	int64		total = 0;
	int64		bytes;

	snprintf(name, sizeof(name), "%u", file_number);
	for (int segment = 1; (bytes = file_bytes(directory, name)) >= 0; segment++)
	{
		total += bytes;
		snprintf(name, sizeof(name), "%u.%d", file_number, segment);
	}
	return total;
}

/*
 * Return the result entry of the backend with this PID, or NULL if there is none.  Files left
 * behind by a process that has exited belong to no session.
 */
static PgqSessionFiles *
find_session(pid_t pid)
{
	const PGPROC *proc = BackendPidGetProc(pid);

	if (proc == NULL || proc - ProcGlobal->allProcs >= MaxBackends)
		return NULL;
	usage.sessions[proc - ProcGlobal->allProcs].pid = pid;
	return &usage.sessions[proc - ProcGlobal->allProcs];
}

static void
charge_session(pid_t pid, int64 bytes)
{
	PgqSessionFiles *session = bytes > 0 ? find_session(pid) : NULL;

	if (session != NULL)
		session->bytes += bytes;
}

/* Visit a file in a directory that parallel workers share.  Its name contains the owner's PID. */
static void
visit_fileset_entry(const char *directory, const char *name, Oid database)
{
	int			pid;

	if (sscanf(last_dir_separator(directory), "/" PG_TEMP_FILE_PREFIX "%d", &pid) == 1)
		charge_session(pid, file_bytes(directory, name));
}

/* Visit an entry of a pgsql_tmp directory.  Its name contains the owner's PID. */
static void
visit_temp_file(const char *directory, const char *name, Oid database)
{
	char		path[MAXPGPATH];
	int			pid;

	if (sscanf(name, PG_TEMP_FILE_PREFIX "%d", &pid) != 1)
		return;
	charge_session(pid, file_bytes(directory, name));
	snprintf(path, sizeof(path), "%s/%s", directory, name);
	if (strstr(name, ".fileset") != NULL)
		visit_directory(path, visit_fileset_entry, database);
}

/* Visit a file of a database: measure it if it belongs to a temporary or unlogged relation. */
static void
visit_relation_file(const char *directory, const char *name, Oid database)
{
	int			owner;

	if (name[0] != 't')
	{
		if (strstr(name, "_init") != NULL)
			usage.unlogged_bytes += relation_bytes(directory, atooid(name));
		return;
	}
	owner = atoi(name + 1);
	for (int i = 0; i < MaxBackends; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[i];

		/* Before PostgreSQL 17, an unused PGPROC keeps the values of its last process. */
		if (proc->databaseId == database && pgq_proc_temp_relation_owner(proc) == owner &&
			OidIsValid(proc->tempNamespaceId) && BackendPidGetProc(proc->pid) == proc)
			charge_session(proc->pid, file_bytes(directory, name));
	}
}

/*
 * Visit an entry of a tablespace directory.  The directory of a database may be large, so we read
 * it only if a session has temporary tables there, or has written to an unlogged relation.
 */
static void
visit_tablespace_entry(const char *directory, const char *name, Oid unused)
{
	Oid			database = atooid(name);
	char		path[MAXPGPATH];
	bool		must_read = false;

	snprintf(path, sizeof(path), "%s/%s", directory, name);
	if (strcmp(name, PG_TEMP_FILES_DIR) == 0)
		visit_directory(path, visit_temp_file, InvalidOid);
	for (int i = 0; i < MaxBackends && OidIsValid(database); i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[i];
		const BackendEntry *entry = &shared->backends[i];
		uint32		created_count;

		must_read = must_read || entry->unlogged_database == database;
		if (proc->databaseId != database)
			continue;
		must_read = must_read || OidIsValid(proc->tempNamespaceId);
		created_count = entry->created_count;
		pg_read_barrier();
		for (uint32 n = 0; n < Min(created_count, NEW_RELATIONS_MAX); n++)
			charge_session(proc->pid, relation_bytes(path, entry->created[n]));
	}
	if (must_read)
		visit_directory(path, visit_relation_file, database);
}

/* Visit an entry of pg_tblspc. */
static void
visit_tablespace(const char *directory, const char *name, Oid unused)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), "%s/%s/%s", directory, name, TABLESPACE_VERSION_DIRECTORY);
	if (file_bytes(directory, name) >= 0)
		visit_directory(path, visit_tablespace_entry, unused);
}

/*
 * Measure what sessions occupy on the given file system.  The result is valid until the next call.
 * Calls with the same device and the same time "now" share one scan.
 */
const PgqSessionSpace *
pgq_session_disk_usage_measure(dev_t device, uint64 now)
{
	static uint64 scanned_at = 0;
	Size		size = sizeof(PgqSessionFiles) * (Size) MaxBackends;

	if (now == scanned_at && device == usage.device)
		return &usage;
	scanned_at = now;
	scan_deadline = now + SCAN_TIME_MAX_US;
	if (usage.sessions == NULL)
		usage.sessions = MemoryContextAlloc(TopMemoryContext, size);
	memset(usage.sessions, 0, size);
	usage.device = device;
	usage.complete = true;
	usage.unlogged_bytes = 0;
	visit_directory("base", visit_tablespace_entry, InvalidOid);
	visit_directory("pg_tblspc", visit_tablespace, InvalidOid);
	for (int i = 0; i < MaxBackends; i++)
	{
		PgqSessionFiles *session = shared->backends[i].writes_unlogged ?
			find_session(ProcGlobal->allProcs[i].pid) : NULL;

		if (session != NULL)
			session->writes_unlogged = true;
	}
	return &usage;
}
