/*
 * local_probe.c
 *	  Test whether this server could restart, be rewound, be cloned and be the source of a clone.
 *
 * The quorum worker tests only what it can without blocking before it starts one of these
 * operations.  We repeat those tests, and add the ones that run programs or read many files.
 *
 * No test loads another library.  Its initialization could remove the running server's work files,
 * or wait for an external service.
 *
 * Runs in the maintenance worker, as a part of each probe (peer_connection_probe.c).
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "base/config_file.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/program.h"
#include "base/try_catch.h"
#include "blocking_tasks_and_probes.h"
#include "core/quorum_members.h"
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
static bool
test_startup_files(char *problem)
{
	StartTransactionCommand();
	pgq_damage_update_from_startup_files();
	if (pg_atomic_read_u32(&pgq_health_shared->startup_file_failed) != 0)
	{
		pgq_program_pause(STARTUP_FILE_RETRY_MS);
		pgq_damage_update_from_startup_files();
	}
	CommitTransactionCommand();
	return !pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_STARTUP_FILE, problem);
}

static bool
test_data_directory(char *problem)
{
	static const char *const others[] = {
		".", "pg_quorum", "pg_logical/mappings", "pg_logical/snapshots", "pg_multixact/members",
		"pg_multixact/offsets", "pg_wal/archive_status"
	};
	static const char *const misleading_files[] = {RECOVERY_SIGNAL_FILE, BACKUP_LABEL_FILE};
	bool		usable = test_startup_files(problem);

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

	for (int reads = 1; pgq_state_verify(why) != PGQ_MEMBER; reads++)
	{
		if (reads == STATE_READS)
			return pgq_because(problem, "%s; a switchover writes pg_quorum/state again", why);
		pgq_program_pause(STATE_REREAD_MS);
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

/* Test that the next start would not move the quorum port away from where the others connect. */
static bool
test_next_address(char *problem)
{
	static QuorumView view;
	const char *next = pgq_config_get_next_start_string(pgq_config_read_files(), "quorum.address", NULL);
	const QuorumMemberView *self = pgq_shmem_copy_view(&view) ?
		quorum_view_find(&view, view.node_id) : NULL;
	char		host[QUORUM_HOST_SIZE];
	uint16		port;

	if (self == NULL || next == NULL || strcmp(next, pgq_address) == 0 ||
		!pgq_guc_split_address(next, host, &port) || port == self->member.quorum_port)
		return true;
	return pgq_because(problem, "quorum.address will be \"%.60s\", but the other members connect to port %u",
					   next, self->member.quorum_port);
}

/* ---- programs ---- */

/* Describe how a program has failed, whose last line of output was "line".  Returns false. */
static bool
describe_failure(const char *name, PgqProgramOutcome outcome, const char *line, char *problem)
{
	char		path[MAXPGPATH];

	if (!pgq_program_find(name, path))
		return pgq_because(problem, "could not execute program \"%s\": %m", name);
	return pgq_because(problem, "program \"%s\" %s%s%s", name, outcome == PGQ_PROGRAM_FAILED ? "fails" : "hangs",
					   line[0] != '\0' ? ": " : "", line);
}

/* Test that a client program runs, and is of this major version. */
static bool
test_client_program(const char *name, char *problem)
{
	static const char *const arguments[] = {"--version", NULL};
	char		line[QUORUM_REASON_SIZE];
	PgqProgramOutcome outcome = pgq_program_try(name, arguments, line);
	const char *version = strchr(line, ')');

	if (outcome != PGQ_PROGRAM_SUCCEEDED)
		return describe_failure(name, outcome, line, problem);
	return (version != NULL && atoi(version + 1) == PG_MAJORVERSION_NUM) ||
		pgq_because(problem, "program \"%s\" is not of PostgreSQL " PG_MAJORVERSION, name);
}

static bool
test_trial_start(char *problem)
{
	char		line[QUORUM_REASON_SIZE];
	PgqProgramOutcome outcome = pgq_preflight_run_trial_start(line);
	char	   *value;

	if (outcome == PGQ_PROGRAM_SUCCEEDED)
		return true;

	/* The message may end with the value of a setting, which must not reach the HTTP port. */
	if ((value = strstr(line, "\": \"")) != NULL)
		value[1] = '\0';
	return describe_failure("postgres", outcome, line, problem);
}

/* ---- all tests ---- */

/* Callback for pgq_try_catch().  "problem" is emptied if the configuration allows a start. */
static void
test_configuration(void *problem)
{
	if (pgq_preflight_can_start(problem) && test_secret_file(problem))
		*(char *) problem = '\0';
}

/*
 * Run the tests that start no program, and fill in the blockers of *result.  Can also be called in
 * a backend.  A delayed standby is never rewound, and quorum.auto_clone = off is the operator's
 * decision.
 */
void
pgq_local_probe_run_basic_tests(PgqProbeResult *result)
{
	const ErrorData *error = pgq_try_catch(test_configuration, result->restart_blocker);

	if (error != NULL)
		strlcpy(result->restart_blocker, error->message, QUORUM_REASON_SIZE);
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
	pgq_local_probe_run_basic_tests(result);
	if (result->restart_blocker[0] == '\0' && test_data_directory(result->restart_blocker) &&
		test_state_file(result->restart_blocker) && test_next_address(result->restart_blocker))
		(void) test_trial_start(result->restart_blocker);
	if (result->rewind_blocker[0] == '\0' && !pgq_shared->is_delayed &&
		test_timeline_history(result->rewind_blocker) &&
		test_client_program("psql", result->rewind_blocker))
		(void) test_client_program("pg_rewind", result->rewind_blocker);
	if (result->clone_blocker[0] == '\0' && pgq_auto_clone)
		(void) test_client_program("pg_basebackup", result->clone_blocker);
}
