/*
 * inspection_scheduler.c
 *	  Schedule inspections of this server's databases, and keep their results.
 *
 * An inspection verifies that this host has the files that a database needs.  It costs a process
 * for each database, so an idle server runs none.  A single database is inspected when a session
 * has had a storage error in it (see session_errors.c), or when the health probe misses its
 * directory.  All databases are inspected after the start, for quorum.check(), and on a standby
 * whose leader reports damage (rule G9).  A database that is damaged is inspected until it is
 * repaired.  If it only lacks libraries of extensions, just the libraries are checked, until one
 * appears, disappears or is no longer needed.
 *
 * The quorum worker starts one coordinator at a time.  The coordinator reads the shared catalogs,
 * and starts a worker in each database in turn (see inspect_database_files.c).  Requests are atomic
 * variables; the results are protected by pgq_shared->lock.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/varlena.h"

#include "base/background_worker.h"
#include "core/quorum_words.h"
#include "health.h"
#include "preflight/preflight.h"

#define SUSPECTS_MAX			16	/* with more suspects, all databases are inspected */
#define DIRECTORIES_PER_PROBE	250	/* bounds the cost of a health probe */

#define REPEAT_INTERVAL_US		UINT64CONST(2000000)	/* between inspections of suspects */
#define DATABASE_TIMEOUT_US		UINT64CONST(30000000)
#define PROGRESS_MAX_AGE_US		UINT64CONST(5000000)
#define WORKER_POLL_MS			2

typedef struct InspectionShared
{
	pg_atomic_uint32 suspects[SUSPECTS_MAX];	/* database OIDs; InvalidOid marks a free entry */
	pg_atomic_uint32 has_suspects;
	pg_atomic_uint32 full_requested;	/* last ticket issued for a full inspection */
	pg_atomic_uint32 full_completed;	/* last ticket served */
	pg_atomic_uint64 progress_at;	/* when a full inspection last got through a database */
	pg_atomic_uint32 found_damage;	/* 1 if a problem in "result" has is_damage set */
	pg_atomic_uint32 missing_libraries; /* how many the problems in "result" have */

	PgqInspectionResult result;

	/* Verdict of the worker that runs in a database; valid if verdict.database is that database. */
	PgqDatabaseProblem verdict;

	/* If these are unchanged, that worker exits without a verdict.  Zeros to inspect anyway. */
	PgqMissingLibraries recheck;
} InspectionShared;

/* A database that accepts connections. */
typedef struct Database
{
	Oid			oid;
	Oid			tablespace;
	NameData	name;
} Database;

static InspectionShared *shared = NULL;

const PgqBlock pgq_inspection_block = {"pg_quorum inspection", &shared, sizeof(InspectionShared), 0, NULL};

/* ---- requests and results ---- */

/*
 * Request an inspection of one database.  With InvalidOid, only the locales and the libraries that
 * sessions preload are checked.  Takes no lock, and can be called while an error is reported.
 */
void
pgq_inspection_request_for_database(Oid database)
{
	bool		listed = !OidIsValid(database);

	for (int i = 0; i < SUSPECTS_MAX && !listed; i++)
	{
		uint32		entry = InvalidOid;

		listed = pg_atomic_compare_exchange_u32(&shared->suspects[i], &entry, database) ||
			entry == database;
	}
	if (!listed)
		(void) pgq_inspection_request_full();
	pg_atomic_write_u32(&shared->has_suspects, 1);
}

/*
 * Request an inspection of all databases.  Returns a ticket for pgq_inspection_is_complete().  The
 * quorum worker starts the inspection when it next collects facts.
 */
uint32
pgq_inspection_request_full(void)
{
	return pg_atomic_add_fetch_u32(&shared->full_requested, 1);
}

/*
 * Return true if a full inspection that began after the ticket was issued has ended.
 */
bool
pgq_inspection_is_complete(uint32 ticket)
{
	uint32		completed = pg_atomic_read_u32(&shared->full_completed);

	pg_read_barrier();			/* the caller reads the findings next, possibly without a lock */
	return (int32) (completed - ticket) >= 0;
}

/* Return true if a full inspection has got through a database in the last seconds. */
bool
pgq_inspection_makes_progress(void)
{
	uint64		at = pg_atomic_read_u64(&shared->progress_at);

	return at != 0 && pgq_now_mono() < at + PROGRESS_MAX_AGE_US;
}

/*
 * Return true if logins or tables of some database fail on this server.  Takes no lock.
 */
bool
pgq_inspection_found_damage(void)
{
	return pg_atomic_read_u32(&shared->found_damage) != 0;
}

/*
 * Return this server's value of QUORUM_DEGRADED_LIBRARIES.  Takes no lock.
 */
QuorumDegradation
pgq_inspection_get_library_flags(void)
{
	uint32		count = pg_atomic_read_u32(&shared->missing_libraries);

	return (QuorumDegradation) Min(count * QUORUM_DEGRADED_ONE_LIBRARY, QUORUM_DEGRADED_LIBRARIES);
}

/*
 * Copy the current results of all inspections.
 */
void
pgq_inspection_get_result(PgqInspectionResult *result)
{
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	*result = shared->result;
	LWLockRelease(pgq_shared->lock);
}

/*
 * Replace all but printable ASCII characters.  Names are chosen by users, in any encoding, and end
 * up in terminals and other databases.
 */
void
pgq_health_replace_unprintable(char *text)
{
	for (; *text != '\0'; text++)
	{
		if (*text < ' ' || *text > '~')
			*text = '?';
	}
}

/*
 * Write the specific cause of the most severe of this server's faults into "cause"
 * (QUORUM_REASON_SIZE bytes).  The result is empty if the flags say all that is known.
 */
void
pgq_health_describe_worst_fault_cause(QuorumDegradation faults, char *cause)
{
	const char *limit = (faults & QUORUM_DEGRADED_LIMIT) != 0 ?
		pgq_health_describe_reached_limit() : NULL;

	strlcpy(cause, limit != NULL ? limit : "", QUORUM_REASON_SIZE);
	for (PgqDamageKind kind = 0; kind < PGQ_DAMAGE_KIND_COUNT; kind++)
	{
		if ((faults & QUORUM_DEGRADED_ANY_DAMAGE) != 0 &&
			pgq_damage_get_detail_if_recorded(kind, NULL) &&
			pgq_damage_get_detail_if_recorded(kind, cause))
			break;
	}
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	if ((faults & QUORUM_DEGRADED_DATABASE) != 0 && pgq_health_shared->unusable_database[0] != '\0')
		snprintf(cause, QUORUM_REASON_SIZE, "database \"%s\" needs locale \"%s\"",
				 pgq_health_shared->unusable_database, pgq_health_shared->missing_locale);
	LWLockRelease(pgq_shared->lock);
	pgq_health_replace_unprintable(cause);
}

/* Set *reason to this server's faults and their cause.  It is empty if "faults" is 0. */
void
pgq_health_describe_faults(QuorumDegradation faults, QuorumReason *reason)
{
	char		cause[QUORUM_REASON_SIZE];
	char	   *text = reason->text;

	reason->kind = (faults & QUORUM_DEGRADED_DAMAGE) != 0 ? PGQ_PROBLEM_DAMAGE :
		(faults & QUORUM_DEGRADED_LIMIT) != 0 ? PGQ_PROBLEM_LIMIT :
		(faults & QUORUM_DEGRADED_COLLATION) != 0 ? PGQ_PROBLEM_COLLATION : PGQ_PROBLEM_OTHER;
	quorum_lacks_text(faults, text, QUORUM_REASON_SIZE);
	if (faults == 0)
		return;
	pgq_health_describe_worst_fault_cause(faults, cause);
	if (cause[0] != '\0')
	{
		strlcat(text, ": ", QUORUM_REASON_SIZE);
		strlcat(text, cause, QUORUM_REASON_SIZE);
	}
}

/*
 * Start the coordinator if an inspection is due.  Called by the quorum worker; does not block.  A
 * delayed standby is not inspected, because it never becomes the leader.
 */
void
pgq_inspection_launch_coordinator_if_due(void)
{
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 started_at = 0;
	static uint32 started_for = 0;
	static const PgqBgworkerSpec spec = {"pg_quorum inspection", "pgq_inspection_main",
	BgWorkerStart_ConsistentState, true, 0};
	uint32		ticket = pg_atomic_read_u32(&shared->full_requested);
	bool		wanted = !pgq_inspection_is_complete(ticket) || pgq_inspection_found_damage() ||
		pg_atomic_read_u32(&shared->has_suspects) != 0 || pgq_inspection_get_library_flags() != 0 ||
		(pgq_health_wal_level_and_locale_problems() & QUORUM_DEGRADED_DATABASE) != 0;

	if (!wanted || pgq_shared->is_delayed ||
		(ticket == started_for && pgq_now_mono() - started_at < REPEAT_INTERVAL_US) ||
		pgq_bgworker_is_running(&handle))
		return;
	started_at = pgq_now_mono();
	started_for = ticket;
	(void) pgq_bgworker_start(&spec, &handle);
}

/*
 * Return the libraries that the worker in a database has to check first; see InspectionShared.
 */
const PgqMissingLibraries *
pgq_inspection_get_libraries_to_recheck(void)
{
	return &shared->recheck;
}

/*
 * Pass the verdict on a database to the coordinator.  "problem" is empty if there is none.  Called
 * by the worker in that database, possibly before it is fully connected.
 */
void
pgq_inspection_store_db_verdict(bool is_damage, const PgqMissingLibraries *libraries,
								const char *problem)
{
	/* The coordinator reads the verdict only after this process has exited. */
	shared->verdict.is_damage = is_damage;
	shared->verdict.libraries = *libraries;
	strlcpy(shared->verdict.text, problem, sizeof(shared->verdict.text));
	shared->verdict.database = DatumGetObjectId(MyBgworkerEntry->bgw_main_arg);
}

/* ---- database directories ---- */

/*
 * Return the databases that accept connections, as a list of Database in the current memory
 * context.  Must be called in a transaction.
 */
static List *
list_databases(void)
{
	List	   *databases = NIL;
	Relation	catalog = table_open(DatabaseRelationId, AccessShareLock);
	TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
	HeapTuple	tuple;

	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_database form = (Form_pg_database) GETSTRUCT(tuple);
		Database   *database;

		/* DROP DATABASE sets datconnlimit to -2 before it removes any file. */
		if (!form->datallowconn || form->datconnlimit < -1)
			continue;
		database = palloc(sizeof(Database));
		*database = (Database) {form->oid, form->dattablespace, form->datname};
		databases = lappend(databases, database);
	}
	table_endscan(scan);
	table_close(catalog, AccessShareLock);
	return databases;
}

/* Return the path of a file in the database's directory. */
static char *
database_file_path(const Database *database, const char *file)
{
	return psprintf("%s/%s", GetDatabasePath(database->oid, database->tablespace), file);
}

/*
 * Look for the directories of some databases, and request an inspection of those that are missing.
 * Also look at their checksum failures.  Successive values of "round" cover all databases.  Called
 * by the health probe, in a transaction.
 */
void
pgq_inspection_request_if_db_dir_missing(uint32 round)
{
	List	   *databases = list_databases();
	int			rounds = list_length(databases) / DIRECTORIES_PER_PROBE + 1;

	for (int i = (int) (round % (uint32) rounds); i < list_length(databases); i += rounds)
	{
		const Database *database = list_nth(databases, i);

		if (access(database_file_path(database, "pg_filenode.map"), R_OK) != 0)
			pgq_inspection_request_for_database(database->oid);
		pgq_damage_record_from_checksum_stats(database->oid);
	}
	pgq_damage_record_from_checksum_stats(InvalidOid);
}

/* ---- coordinator ---- */

/* Call list_databases() in a transaction of its own, so that we hold no snapshot while we wait. */
static List *
fetch_databases(void)
{
	MemoryContext caller = CurrentMemoryContext;
	List	   *databases;

	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	MemoryContextSwitchTo(caller);
	databases = list_databases();
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
	return databases;
}

static const Database *
find_database(const List *databases, Oid oid)
{
	foreach_ptr(const Database, database, databases)
	{
		if (database->oid == oid)
			return database;
	}
	return NULL;
}

/*
 * Replace the stored problem of problem->database.  If the list is full, damage or a missing
 * library displaces a lesser problem.
 */
static void
store_problem(PgqDatabaseProblem *problem)
{
	PgqInspectionResult result;
	bool		any_damage = false;
	uint64		libraries = 0;
	int			kept = 0;

	pgq_health_replace_unprintable(problem->text);
	pgq_inspection_get_result(&result);
	for (int i = 0; i < result.count; i++)
	{
		if (result.problems[i].database != problem->database)
			result.problems[kept++] = result.problems[i];
	}
	for (int i = 0; i < kept && kept == PGQ_INSPECTION_PROBLEMS_MAX; i++)
	{
		if (!result.problems[i].is_damage &&
			(problem->is_damage ||
			 (problem->libraries.hashes != 0 && result.problems[i].libraries.hashes == 0)))
			result.problems[i] = result.problems[--kept];
	}
	if (problem->text[0] != '\0' && kept < PGQ_INSPECTION_PROBLEMS_MAX)
		result.problems[kept++] = *problem;
	result.count = kept;
	for (int i = 0; i < kept; i++)
	{
		any_damage |= result.problems[i].is_damage;
		libraries |= result.problems[i].libraries.hashes;
	}

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	shared->result = result;
	pg_atomic_write_u32(&shared->found_damage, any_damage);
	pg_atomic_write_u32(&shared->missing_libraries, pg_popcount64(libraries));
	LWLockRelease(pgq_shared->lock);
}

/*
 * Check the libraries that the server's configuration makes every session load.  This process has
 * no database, so it does not see the values that are set for a database or a role.
 */
static void
inspect_preload_libraries(void)
{
	const char *const settings[] = {
		session_preload_libraries_string, local_preload_libraries_string
	};
	PgqDatabaseProblem problem = {.database = InvalidOid};

	for (int i = 0; i < (int) lengthof(settings); i++)
	{
		List	   *names = NIL;

		if (settings[i] == NULL || !SplitDirectoriesString(pstrdup(settings[i]), ',', &names))
			continue;
		foreach_ptr(const char, name, names)
		{
			if (settings[i] == local_preload_libraries_string && first_dir_separator(name) == NULL)
				name = psprintf("$libdir/plugins/%s", name);
			if (pgq_library_exists(name, Dynamic_library_path))
				continue;
			problem.is_damage = true;
			snprintf(problem.text, sizeof(problem.text),
					 "every session preloads library \"%s\", which is not installed", name);
		}
	}
	store_problem(&problem);
}

/*
 * Run a worker in the database, and copy its verdict.  Returns false if there is none, because no
 * worker slot was free, or the worker failed for a reason other than storage.
 */
static bool
run_database_worker(Oid database, PgqDatabaseProblem *verdict)
{
	static bool slots_exhausted = false;	/* if so, wait only once per inspection */
	PgqBgworkerSpec spec = {"pg_quorum database inspection", "pgq_inspection_database_main",
	BgWorkerStart_ConsistentState, true, ObjectIdGetDatum(database)};
	BackgroundWorkerHandle *handle = NULL;
	uint64		begin = pgq_now_mono();

	shared->verdict.database = InvalidOid;
	while (!pgq_bgworker_start(&spec, &handle))
	{
		slots_exhausted |= pgq_now_mono() - begin >= PGQ_WORKER_SLOT_TIMEOUT_US;
		if (slots_exhausted)
			return false;
		pgq_latch_sleep(WORKER_POLL_MS);
	}
	while (pgq_bgworker_is_running(&handle))
	{
		if (pgq_now_mono() - begin >= DATABASE_TIMEOUT_US)
		{
			TerminateBackgroundWorker(handle);
			return false;
		}
		pgq_latch_sleep(WORKER_POLL_MS);
	}
	*verdict = shared->verdict;
	return verdict->database == database;
}

/*
 * Check the files that a login needs before it reads any catalog.  Returns true and fills in the
 * verdict if one is unusable.
 */
static bool
find_unusable_login_file(const Database *database, PgqDatabaseProblem *verdict)
{
	static const char *const files[] = {"", "PG_VERSION", "pg_filenode.map"};

	for (int i = 0; i < (int) lengthof(files); i++)
	{
		const char *path = database_file_path(database, files[i]);

		if (access(path, i == 0 ? R_OK | W_OK | X_OK : R_OK) == 0)
			continue;
		verdict->is_damage = true;
		snprintf(verdict->text, sizeof(verdict->text), "could not access \"%s\": %m", path);
		return true;
	}
	return false;
}

/*
 * Inspect one database and store the result.  Returns false, and keeps the previous result, if the
 * database could not be inspected.
 */
static bool
inspect_database(const Database *database)
{
	PgqDatabaseProblem verdict = {.database = database->oid};
	PgqDatabaseProblem problem = {.database = database->oid};
	bool		has_verdict = find_unusable_login_file(database, &verdict) ||
		run_database_worker(database->oid, &verdict);

	if (!has_verdict || verdict.text[0] != '\0')
	{
		/* The database may have been dropped or moved since we listed it. */
		List	   *databases = fetch_databases();
		const Database *current = find_database(databases, database->oid);
		bool		is_unchanged = current != NULL && current->tablespace == database->tablespace;

		list_free_deep(databases);
		if (is_unchanged && !has_verdict)
			return false;
		if (is_unchanged)
		{
			problem = verdict;
			strlcpy(problem.text, psprintf("database \"%s\": %s", NameStr(database->name),
										   verdict.text), sizeof(problem.text));
		}
	}
	store_problem(&problem);
	return true;
}

/*
 * Return the OIDs of the databases that are suspect or damaged, and reset the suspects.  Forgets
 * the problems of databases that are not in "databases" any more.
 */
static List *
collect_suspects(const List *databases)
{
	List	   *oids = NIL;
	PgqInspectionResult result;

	for (int i = 0; i < SUSPECTS_MAX; i++)
		oids = lappend_oid(oids, pg_atomic_exchange_u32(&shared->suspects[i], InvalidOid));
	pgq_inspection_get_result(&result);
	for (int i = 0; i < result.count; i++)
	{
		PgqDatabaseProblem none = {.database = result.problems[i].database};

		if (OidIsValid(none.database) && find_database(databases, none.database) == NULL)
			store_problem(&none);
		else if (result.problems[i].is_damage)
			oids = lappend_oid(oids, none.database);
	}
	return oids;
}

/* Inspect the database again if it lacks libraries, and anything about them has changed. */
static void
recheck_libraries(const Database *database)
{
	PgqInspectionResult result;

	pgq_inspection_get_result(&result);
	for (int i = 0; i < result.count; i++)
	{
		if (result.problems[i].database != database->oid ||
			result.problems[i].libraries.hashes == 0)
			continue;
		shared->recheck = result.problems[i].libraries;
		(void) inspect_database(database);
	}
}

/*
 * Main function of the coordinator.  Runs the inspections that were requested so far, and exits.
 */
void
pgq_inspection_main(Datum arg)
{
	uint32		ticket = pg_atomic_read_u32(&shared->full_requested);
	bool		is_full = !pgq_inspection_is_complete(ticket);
	uint64		begin = pgq_now_mono();
	bool		had_damage = pgq_inspection_found_damage();
	bool		covers_evidence = is_full;
	int			skipped = 0;
	List	   *databases;
	List	   *suspects;

	pgq_bgworker_handle_signals(die);
	pgq_bgworker_connect_db_as_superuser(NULL, InvalidOid);
	(void) pg_atomic_exchange_u32(&shared->has_suspects, 0);
	if (is_full)
		pgq_collation_reset_mismatches();
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	pgq_health_check_wal_level_and_locales();
	CommitTransactionCommand();

	MemoryContextSwitchTo(TopMemoryContext);
	inspect_preload_libraries();
	databases = fetch_databases();
	suspects = collect_suspects(databases);
	foreach_ptr(const Database, database, databases)
	{
		memset(&shared->recheck, 0, sizeof(shared->recheck));
		if (!is_full && !list_member_oid(suspects, database->oid))
			recheck_libraries(database);
		else if (!inspect_database(database))
		{
			skipped++;
			covers_evidence &= !pgq_damage_names_database(NameStr(database->name));
		}
		else if (is_full)
			pg_atomic_write_u64(&shared->progress_at, pgq_now_mono());
	}
	pgq_damage_update_after_inspection(had_damage, covers_evidence);
	if (is_full)
	{
		LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
		shared->result.completed_at = pgq_now_mono();
		shared->result.duration_us = shared->result.completed_at - begin;
		shared->result.skipped = skipped;
		pg_atomic_write_u32(&shared->full_completed, ticket);
		LWLockRelease(pgq_shared->lock);
	}
	pgq_shmem_wake_worker();
	proc_exit(0);
}
