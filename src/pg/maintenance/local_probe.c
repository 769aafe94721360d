/*
 * local_probe.c
 *	  Test whether this server could restart, be rewound, be cloned and be the source of a clone.
 *
 * Before the quorum worker starts one of these operations, it runs only the quick tests.  We repeat
 * them, and add those that take longer or read many files.
 *
 * No test loads another library.  Its initialization could remove the running server's work files,
 * or wait for an external service.
 *
 * Runs in the maintenance worker, as a part of each probe (peer_connection_probe.c).  The test of a
 * restart also runs in the process that is about to request one.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "fmgr.h"
#include "storage/fd.h"
#include "utils/varlena.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/program.h"
#include "base/role_settings_scan.h"
#include "base/try_catch.h"
#include "blocking_tasks_and_probes.h"
#include "datadir/rejoin_data_files.h"
#include "health/health.h"
#include "net/state.h"
#include "preflight/preflight.h"
#include "rejoin/rejoin.h"
#include "stream/proof.h"

#define STATE_READS		3		/* the quorum worker may replace the file while we read it */
#define STATE_REREAD_MS	100
#define STARTUP_FILE_RETRY_MS	1000

/* Each of the following tests returns false, and fills in "problem", if it fails. */

/* ---- the data directory ---- */

/* Test that the server may change a directory, and the WAL, SLRU and control files in it. */
static bool
test_directory(const char *name, char *problem)
{
	DIR		   *directory = AllocateDir(name);
	struct dirent *entry;
	bool		usable = access(name, R_OK | W_OK | X_OK) == 0 || errno == ENOENT ||
		errno == ENOTDIR || pgq_because(problem, "could not write to directory \"%s\": %m", name);

	while (usable && directory != NULL && (entry = ReadDirExtended(directory, name, LOG)) != NULL)
	{
		char		path[MAXPGPATH];

		snprintf(path, sizeof(path), "%s/%s", name, entry->d_name);
		if (strcmp(path, XLOG_CONTROL_FILE) == 0 ||
			(strcmp(name, ".") != 0 && entry->d_name[strspn(entry->d_name, "0123456789ABCDEF")] == '\0'))
			usable = access(path, R_OK | W_OK) == 0 || errno == ENOENT ||
				pgq_because(problem, "could not write to \"%s\": %m", path);
	}
	FreeDir(directory);
	return usable;
}

/* Repeat the health probe's test, which records damage after two failures in a row. */
static void
inspect_startup_files(void)
{
	StartTransactionCommand();
	pgq_damage_update_from_startup_files();
	if (pg_atomic_read_u32(&pgq_health_shared->startup_file_failed) != 0)
	{
		pgq_program_pause(STARTUP_FILE_RETRY_MS);
		pgq_damage_update_from_startup_files();
	}
	CommitTransactionCommand();
}

/* Test that recovery could run in the data directory.  A crash restart needs that too. */
bool
pgq_local_probe_test_data_directory(char *problem)
{
	static const char *const others[] = {
		".", "pg_quorum", "pg_logical/mappings", "pg_logical/snapshots", "pg_multixact/members",
		"pg_multixact/offsets", "pg_wal/archive_status"
	};
	static const char *const misleading_files[] = {RECOVERY_SIGNAL_FILE, BACKUP_LABEL_FILE};
	bool		usable = !pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_STARTUP_FILE, problem);

	for (int i = 0; usable && i < (int) lengthof(misleading_files); i++)
		usable = !pgq_file_is_visible(misleading_files[i]) ||
			pgq_because(problem, "the data directory contains a file \"%s\"", misleading_files[i]);
	for (int i = 0; usable && i < (int) lengthof(others); i++)
		usable = test_directory(others[i], problem);
	for (int i = 0; usable && pgq_parking_entry(i) != NULL; i++)
		usable = test_directory(pgq_parking_entry(i), problem);
	return usable;
}

static bool
test_state_file(char *problem)
{
	char		why[QUORUM_REASON_SIZE];

	for (int reads = 1; pgq_is_member() && pgq_state_verify(why) != PGQ_MEMBER; reads++)
	{
		if (reads == STATE_READS)
			return pgq_because(problem, "%s; a switchover writes pg_quorum/state again", why);
		pg_usleep(STATE_REREAD_MS * 1000L);
	}
	return true;
}

/* Return true if a member with the secrets "own" accepts a connection made with "other". */
static bool
accepts_secret(const PgqSecrets *own, const PgqSecrets *other)
{
	for (int i = 0; i < own->count; i++)
	{
		if (own->item[i].size == other->item[0].size &&
			memcmp(own->item[i].bytes, other->item[0].bytes, own->item[i].size) == 0)
			return true;
	}
	return false;
}

/*
 * Test that this member, restarted with its secret file, could connect to members that have the
 * secrets now in use.  Each step of a rotation passes.  An unusable file is left to preflight.c.
 */
static bool
test_secret_file(char *problem)
{
	PgqSecrets	on_disk;
	PgqSecrets	in_use;
	PgqReport	ignored;
	bool		fits;

	if (pgq_shared == NULL)
		return true;			/* without preloading, no secret is in use */
	pgq_proof_copy_secrets(&in_use);
	fits = in_use.count == 0 || !pgq_secrets_load(pgq_secret_file, &on_disk, &ignored) ||
		(accepts_secret(&in_use, &on_disk) && accepts_secret(&on_disk, &in_use));
	explicit_bzero(&on_disk, sizeof(on_disk));
	explicit_bzero(&in_use, sizeof(in_use));
	return fits || pgq_because(problem, "the secret in \"%s\" differs from the one in use; copy the "
							   "file from another member", pgq_secret_file);
}

/* Without the history of the current timeline, a rewind cannot find where the WAL has diverged. */
static bool
test_timeline_history(char *problem)
{
	char		path[MAXPGPATH];
	TimeLineID	timeline;

	if (RecoveryInProgress())
		(void) GetXLogReplayRecPtr(&timeline);
	else
		timeline = GetWALInsertionTimeLine();
	TLHistoryFilePath(path, timeline);
	return timeline <= 1 || access(path, R_OK) == 0 ||
		pgq_because(problem, "could not read \"%s\": %m; copy it from another member", path);
}

/* ---- settings of databases and roles ---- */

typedef struct RoleSettingsTest
{
	char	   *problem;
	char	   *missing_library;
	bool		has_library_path;	/* a database or role has its own, so a library may be there */
} RoleSettingsTest;

/*
 * Callback of pgq_role_settings_scan(): record in "arg" if this host lacks what the value names.
 * Other settings are valid on every member or on none, or can be tested only in a real session.
 * Any user can name a locale by a path that exists only for a while, so such a value is ignored.
 */
static void
test_role_setting(const char *name, const char *value, GucSource source, void *arg)
{
	static const char *const names[] = {
		"TimeZone", "timezone_abbreviations", "lc_messages", "lc_monetary", "lc_numeric", "lc_time",
		"max_stack_depth", "default_toast_compression", "wal_compression"
	};
	RoleSettingsTest *test = arg;
	List	   *libraries = NIL;

	test->has_library_path |= pg_strcasecmp(name, "dynamic_library_path") == 0;
	if (pg_strcasecmp(name, "session_preload_libraries") == 0)
		(void) SplitDirectoriesString(pstrdup(value), ',', &libraries);
	foreach_ptr(char, library, libraries)
	{
		if (!pgq_library_exists(library, Dynamic_library_path))
			test->missing_library = library;
	}
	if (strncmp(name, "lc_", 3) == 0 && strchr(value, '/') != NULL)
		return;
	for (size_t i = 0; i < lengthof(names); i++)
	{
		if (pg_strcasecmp(name, names[i]) == 0 &&
			!pgq_preflight_try_value(name, value, PGC_S_TEST, DEBUG1))
			(void) pgq_because(test->problem, "a database or role has %s = \"%s\", which is invalid on this host",
							   name, value);
	}
}

/*
 * A session continues with another value instead of an invalid one, and fails without a library.
 * Must be called in a transaction.
 */
static bool
test_role_settings(char *problem)
{
	char		invalid[QUORUM_REASON_SIZE] = "";
	RoleSettingsTest test = {.problem = invalid};

	pgq_role_settings_scan(PGQ_ANY_OID, PGQ_ANY_OID, test_role_setting, &test);
	if (test.missing_library != NULL && !test.has_library_path)
		return pgq_because(problem, "a database or role preloads \"%s\", which is not installed here",
						   test.missing_library);
	return invalid[0] == '\0' || pgq_because(problem, "%s", invalid);
}

/* ---- programs ---- */

/* Test that a client program runs, and is of this major version. */
static bool
test_client_program(const char *name, char *problem)
{
	static const char *const arguments[] = {"--version", NULL};
	char		line[QUORUM_REASON_SIZE];
	PgqProgramOutcome outcome = pgq_program_try(name, arguments, line);
	const char *version = strchr(line, ')');

	if (outcome != PGQ_PROGRAM_SUCCEEDED)
		return pgq_preflight_describe_program(name, outcome, line, problem);
	return (version != NULL && atoi(version + 1) == PG_MAJORVERSION_NUM) ||
		pgq_because(problem, "program \"%s\" is not of PostgreSQL " PG_MAJORVERSION, name);
}

/* ---- all tests ---- */

/*
 * Return true if this server could start again and rejoin its cluster.  Otherwise "problem"
 * (QUORUM_REASON_SIZE bytes) receives the reason.  The readiness test reports the result, and every
 * voluntary restart depends on it.  Runs a program; must not be called in the postmaster.
 */
bool
pgq_local_probe_can_restart(char *problem)
{
	return pgq_preflight_try_start(problem) == PGQ_PROGRAM_SUCCEEDED && test_secret_file(problem) &&
		pgq_local_probe_test_data_directory(problem) && test_state_file(problem);
}

/* Callback for pgq_try_catch().  "problem" is emptied if this server could restart. */
static void
test_restart(void *problem)
{
	if (pgq_local_probe_can_restart(problem))
		*(char *) problem = '\0';
}

/*
 * Run the tests that are also possible in a backend, and fill in the blockers of *result.
 * A delayed standby is never rewound, and quorum.auto_clone = off is the operator's
 * decision.
 */
void
pgq_local_probe_run_basic_tests(PgqProbeResult *result)
{
	const ErrorData *error = pgq_try_catch(test_restart, result->restart_blocker);

	if (error != NULL)
		strlcpy(result->restart_blocker, error->message, QUORUM_REASON_SIZE);
	result->cannot_start = result->restart_blocker[0] != '\0';
	if (pgq_shared->is_delayed || pgq_rejoin_meets_rewind_requirements(result->rewind_blocker))
		result->rewind_blocker[0] = '\0';
	if (!pgq_auto_clone || pgq_clone_possible(result->clone_blocker))
		result->clone_blocker[0] = '\0';
	pgq_find_file_that_breaks_base_backup(result->backup_blocker);
}

/* Run all tests, and fill in the blockers of *result.  Called outside a transaction. */
void
pgq_local_probe_run_all_tests(PgqProbeResult *result)
{
	inspect_startup_files();
	pgq_local_probe_run_basic_tests(result);
	StartTransactionCommand();
	if (!result->cannot_start)
		(void) test_role_settings(result->restart_blocker);
	CommitTransactionCommand();
	if (result->rewind_blocker[0] == '\0' && !pgq_shared->is_delayed &&
		test_timeline_history(result->rewind_blocker) &&
		test_client_program("psql", result->rewind_blocker))
		(void) test_client_program("pg_rewind", result->rewind_blocker);
	if (result->clone_blocker[0] == '\0' && pgq_auto_clone)
		(void) test_client_program("pg_basebackup", result->clone_blocker);
}
