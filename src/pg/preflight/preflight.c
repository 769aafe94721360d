/*
 * preflight.c
 *	  Check that the server could start with its current files.
 *
 * A running server survives a broken configuration file, because a reload skips what it cannot use.
 * A starting server exits on the same line, and the mistake may be on every member (hazard H242).
 *
 * The checks cover common operator mistakes.  This file checks syntax, setting names and values,
 * pg_hba.conf and the permissions of the data directory.  preflight_settings_fit_host.c checks
 * settings against each other and the host, preflight_libraries_and_ssl.c checks libraries and
 * certificates, and preflight_binary.c checks the installed postgres executable.  Finally, a new
 * postmaster reads the files.
 *
 * A refusal keeps a former leader from rejoining, so a check passes in case of doubt.  A value that
 * only locks clients out is refused when it is changed, and at no other time.
 *
 * The checks run in the calling process.  Each returns false and writes the first problem to a
 * buffer of QUORUM_REASON_SIZE bytes.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "catalog/pg_authid_d.h"
#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "core/quorum_members.h"
#include "preflight.h"

#define TRIAL_VALID_US	UINT64CONST(2000000)
#define SWITCHOVER_US	UINT64CONST(10000000)	/* for the drain and the handover */

static PgqProgramOutcome run_trial_start(char *last_line);
static bool check_all_settings(const ConfigVariable *changes, char *problem);
static bool check_setting_value(const ConfigVariable *setting, char *problem);
static bool check_datadir_permissions(char *problem);

/* Test that the next start would not move the quorum port away from where the others connect. */
static bool
check_next_address(char *problem)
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

/* Describe how a program has failed, whose last line of output was "line".  Returns false. */
bool
pgq_preflight_describe_program(const char *name, PgqProgramOutcome outcome, const char *line,
							   char *problem)
{
	char		path[MAXPGPATH];

	if (!pgq_program_find(name, path))
		return pgq_because(problem, "could not execute program \"%s\": %m", name);
	if (outcome == PGQ_PROGRAM_NOT_STARTED)
		return pgq_because(problem, "could not create a process for program \"%s\"", name);
	return pgq_because(problem, "program \"%s\" %s%s%s", name, outcome == PGQ_PROGRAM_FAILED ? "fails" : "hangs",
					   line[0] != '\0' ? ": " : "", line);
}

/*
 * Run a trial start, which finds what this process has cached, such as a time zone whose file is
 * gone.  In the quorum worker, a success holds briefly, because one restart asks several times.
 */
static PgqProgramOutcome
check_trial_start(char *problem)
{
	bool		is_worker = pgq_shared != NULL && MyProcPid == pgq_shared->worker_pid;
	char		line[QUORUM_REASON_SIZE];
	PgqProgramOutcome outcome;
	char	   *value;

	if (is_worker && pgq_now_mono() < pg_atomic_read_u64(&pgq_shared->trial_start_valid_until))
		return PGQ_PROGRAM_SUCCEEDED;
	outcome = run_trial_start(line);

	/* The message may end with the value of a setting, which must not reach the HTTP port. */
	if ((value = strstr(line, "\": \"")) != NULL)
		value[1] = '\0';
	if (outcome != PGQ_PROGRAM_SUCCEEDED)
		(void) pgq_preflight_describe_program("postgres", outcome, line, problem);
	else if (is_worker)
		pg_atomic_write_u64(&pgq_shared->trial_start_valid_until, pgq_now_mono() + TRIAL_VALID_US);
	return outcome;
}

/*
 * Run the trial start for the restart that follows a switchover, while this leader still serves.
 * In the quorum worker, it would delay the vote for the successor.
 */
void
pgq_preflight_prepare_switchover(void)
{
	char		line[QUORUM_REASON_SIZE];
	bool		succeeded = run_trial_start(line) == PGQ_PROGRAM_SUCCEEDED;

	pg_atomic_write_u64(&pgq_shared->trial_start_valid_until,
						succeeded ? pgq_now_mono() + SWITCHOVER_US : 0);
}

/*
 * Test whether a new postmaster could start with the current configuration files and the installed
 * PostgreSQL.  Unless that succeeds, "problem" (QUORUM_REASON_SIZE bytes) receives the reason.  A
 * timeout or a failed fork proves nothing about the files.  Must not be called in the postmaster.
 */
PgqProgramOutcome
pgq_preflight_try_start(char *problem)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "preflight", ALLOCSET_DEFAULT_SIZES);
	MemoryContext previous = MemoryContextSwitchTo(context);
	PgqProgramOutcome outcome = PGQ_PROGRAM_FAILED;

	if (pgq_preflight_check_config(NULL, problem) && pgq_preflight_check_binary(problem) &&
		check_next_address(problem))
		outcome = check_trial_start(problem);
	MemoryContextSwitchTo(previous);
	MemoryContextDelete(context);
	return outcome;
}

/*
 * Return false if pgq_preflight_try_start() fails, so that the running postmaster must be kept.
 * This decides about unavoidable restarts; for the others, see pgq_local_probe_can_restart().
 */
bool
pgq_preflight_can_start(char *problem)
{
	return pgq_preflight_try_start(problem) != PGQ_PROGRAM_FAILED;
}

/*
 * Check the settings, the data directory permissions and pg_hba.conf, in a temporary memory
 * context.
 */
static bool
check_config_files(const ConfigVariable *changes, char *problem)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "configuration files",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext previous = MemoryContextSwitchTo(context);
	bool		usable = check_all_settings(changes, problem) &&
		check_datadir_permissions(problem);

	MemoryContextSwitchTo(previous);
	MemoryContextDelete(context);
	return usable;
}

static emit_log_hook_type next_hook = NULL;

/*
 * emit_log_hook that suppresses messages below ERROR.  Errors may terminate the process, so they
 * are always logged.
 */
static void
suppress_log_hook(ErrorData *message)
{
	if (message->elevel < ERROR)
		message->output_to_server = false;
	else if (next_hook != NULL)
		next_hook(message);
}

static bool
check_config_files_silently(const ConfigVariable *changes, char *problem)
{
	bool		usable = false;

	next_hook = emit_log_hook;
	emit_log_hook = suppress_log_hook;
	PG_TRY();
	{
		usable = check_config_files(changes, problem);
	}
	PG_FINALLY();
	{
		emit_log_hook = next_hook;
	}
	PG_END_TRY();
	return usable;
}

/*
 * Return true if this server could start with its configuration files, after applying "changes"
 * (may be NULL) to postgresql.auto.conf.  A change with a NULL value removes the setting.  On
 * failure "problem" (QUORUM_REASON_SIZE bytes) receives the first problem.  The executable is not
 * checked, and this may be called in a starting postmaster.
 *
 * PostgreSQL's parsers log what they find, and some callers poll once a second.  The check
 * therefore runs silently, and is repeated with logging only if it finds a new problem.
 */
bool
pgq_preflight_check_config(const ConfigVariable *changes, char *problem)
{
	static char last_problem[QUORUM_REASON_SIZE] = "";
	bool		usable = check_config_files_silently(changes, problem);

	if (!usable && strcmp(problem, last_problem) != 0)
		(void) check_config_files(changes, problem);
	strlcpy(last_problem, usable ? "" : problem, sizeof(last_problem));
	return usable;
}

/* Return the last component of a path, to keep problem messages short. */
static const char *
base_name(const char *path)
{
	return last_dir_separator(path) != NULL ? last_dir_separator(path) + 1 : path;
}

/*
 * Apply "changes" to "lines", the parsed contents of postgresql.auto.conf, in memory only.  Each
 * line that a change replaces or removes is disabled by setting its name to NULL.  Returns the new
 * lines, for the caller to append.
 */
static ConfigVariable *
overlay_auto_conf_changes(ConfigVariable *lines, const ConfigVariable *changes)
{
	ConfigVariable *first = NULL;

	for (; changes != NULL; changes = changes->next)
	{
		for (ConfigVariable *line = lines; line != NULL; line = line->next)
		{
			if (line->name != NULL && pg_strcasecmp(line->name, changes->name) == 0)
				line->name = NULL;
		}
		if (changes->value == NULL)
			continue;
		first = pgq_config_prepend(changes->name, changes->value, first);
		first->filename = changes->filename;
		if (first->filename == NULL)
			first->filename = pstrdup(PG_AUTOCONF_FILENAME);
	}
	return first;
}

/*
 * Check the pg_hba.conf that the next start will read, if we know which that is.  A new relative
 * hba_file, and the default after the setting's removal, depend on how the server is started.
 */
static bool
check_next_hba_file(const ConfigVariable *settings, char *problem)
{
	const char *unless_set = pgq_find_setting("hba_file")->sourcefile == NULL ? HbaFileName : "";
	const char *path = pgq_config_get_next_start_string(settings, "hba_file", unless_set);

	if (!is_absolute_path(path) || pgq_preflight_check_hba(path, problem))
		return true;

	/* PostgreSQL has logged its reason, which may quote a password.  Ours reaches the HTTP port. */
	if (problem != NULL && strchr(problem, ':') != NULL)
		return pgq_because(problem, "%s is invalid", pnstrdup(problem, strcspn(problem, ":")));
	return false;
}

/*
 * Have a new postmaster read the configuration files; see pgq_program_try().  "postgres -C" exits
 * before it locks the data directory or loads a library, unless it must compute the setting.
 */
static PgqProgramOutcome
run_trial_start(char *last_line)
{
	const char *const arguments[] = {"-C", "port", "-D", DataDir, psprintf("--data_directory=%s", DataDir),
	psprintf("--config_file=%s", ConfigFileName), "--log_line_prefix=", "--log_error_verbosity=terse", NULL};

	return pgq_program_try("postgres", arguments, last_line);
}

/*
 * Parse the configuration files, apply "changes", and check every setting and its requirements.
 * The details of an error go to the server log.
 */
static bool
check_all_settings(const ConfigVariable *changes, char *problem)
{
	ConfigVariable *settings = NULL;
	ConfigVariable *last = NULL;
	ConfigVariable *before;

	if (pgq_config_auto_is_unreadable())
		return pgq_because(problem, "%s cannot be read: %s", PG_AUTOCONF_FILENAME, strerror(errno));
	(void) ParseConfigFile(ConfigFileName, true, NULL, 0, 0, LOG, &settings, &last);
	before = last;
	(void) ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, LOG, &settings, &last);
	if (last != NULL)
		last->next = overlay_auto_conf_changes(before != NULL ? before->next : settings, changes);
	for (const ConfigVariable *setting = settings; setting != NULL; setting = setting->next)
	{
		if (setting->errmsg != NULL)
			return pgq_because(problem, "line %d of %s: %s", setting->sourceline,
							   base_name(setting->filename ? setting->filename : ConfigFileName),
							   setting->errmsg);
		/* PostgreSQL validates only the last line for each parameter. */
		if (setting->name != NULL && pgq_config_find_value(setting->next, setting->name) == NULL &&
			!check_setting_value(setting, problem))
			return false;
	}
	return pgq_preflight_check_setting_values(settings, changes, problem) &&
		pgq_preflight_check_libs_and_ssl(settings, changes, problem) &&
		check_next_hba_file(settings, problem);
}

/*
 * Test a value without applying it, and report a rejection at elevel.  With PGC_S_TEST, a table
 * access method need not exist in the current database.  A starting server accepts any text search
 * configuration, whereas its check hook may raise an error here.
 *
 * We name the role, because set_config_option() would ask for the current user, which the startup
 * process does not have.
 */
bool
pgq_preflight_try_value(const char *name, const char *value, GucSource source, int elevel)
{
	return pg_strcasecmp(name, "default_text_search_config") == 0 ||
		set_config_option_ext(name, value, PGC_POSTMASTER, source, BOOTSTRAP_SUPERUSERID,
							  GUC_ACTION_SET, false, elevel, false) != 0;
}

/*
 * Return true if a starting server would accept the name and value of this setting.  It accepts
 * names with a dot, because it has not loaded the libraries that define them yet.  "problem"
 * does not quote the value, because it can reach the HTTP port.
 */
static bool
check_setting_value(const ConfigVariable *setting, char *problem)
{
	GucSource	source = setting->sourceline > 0 ? PGC_S_FILE : PGC_S_TEST;
	char		ignored[QUORUM_REASON_SIZE];

	if (strchr(setting->name, '.') != NULL ||
		pgq_preflight_try_value(setting->name, setting->value, source, LOG))
		return true;
	if (GetConfigOption(setting->name, true, false) == NULL)
		return pgq_because(problem, "line %d of %s: there is no setting %s", setting->sourceline,
						   base_name(setting->filename), setting->name);

	/* Some check hooks consult the session or other settings, so a new postmaster decides. */
	return (source == PGC_S_FILE && IsUnderPostmaster &&
			run_trial_start(ignored) != PGQ_PROGRAM_FAILED) ||
		pgq_because(problem, "line %d of %s: %s has an invalid value", setting->sourceline,
					base_name(setting->filename), setting->name);
}

/*
 * Return true if the data directory has a mode that PostgreSQL accepts at startup.  A careless
 * "chmod -R" can break this.
 */
static bool
check_datadir_permissions(char *problem)
{
	struct stat st;

	if (stat(DataDir, &st) != 0 || (st.st_mode & PG_MODE_MASK_GROUP) == 0)
		return true;
	return pgq_because(problem, "the mode of the data directory is %04o, not 0700 or 0750",
					   (unsigned int) st.st_mode & 07777);
}

/*
 * Return true if a server could load the file at "path" as its pg_hba.conf.  Otherwise "problem"
 * (QUORUM_REASON_SIZE bytes, may be NULL) receives the first error.
 */
bool
pgq_preflight_check_hba(const char *path, char *problem)
{
	FILE	   *file = pgq_hba_open(path);
	List	   *lines = NIL;
	char		reason[QUORUM_REASON_SIZE] = "";

	if (file != NULL)
		pgq_hba_read(path, file, &lines);
	if (lines == NIL)
		snprintf(reason, sizeof(reason), "%s is empty, or cannot be read", base_name(HbaFileName));
	foreach_ptr(TokenizedAuthLine, line, lines)
	{
		if (line->err_msg == NULL && parse_hba_line(line, LOG) != NULL)
			continue;
		snprintf(reason, sizeof(reason), "line %d of %s: %s", line->line_num, base_name(HbaFileName),
				 line->err_msg ? line->err_msg : "it cannot be used");
		break;
	}
	if (file != NULL)
		pgq_hba_close(file);
	if (reason[0] != '\0' && problem != NULL)
		strlcpy(problem, reason, QUORUM_REASON_SIZE);
	return reason[0] == '\0';
}
