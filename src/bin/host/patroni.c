/*
 * patroni.c
 *	  Detect whether Patroni manages a server that is about to become a member.
 *
 * A member refuses any promotion that is not the result of an election.  A standby that has not
 * joined yet has no such protection, so Patroni must be paused for the whole migration.  It should
 * keep running on the primary until the last standby has joined: it then holds the leader lock, and
 * promotes no standby even if it is resumed by mistake.  On a standby it must be stopped before the
 * join, because even a paused Patroni rewrites the recovery settings.
 *
 * We do not contact Patroni or its configuration store.  Patroni saves the cluster's configuration,
 * including the pause flag, in the data directory.
 */
#include "patroni.h"

#include <unistd.h>

#include "bin/base/file_io.h"
#include "bin/base/parallel_query.h"
#include "member_keys.h"
#include "shared/directory_scan.h"

#define SAVED_CONFIGURATION	"patroni.dynamic.json"
#define DATA_DIR_VARIABLE	"PATRONI_POSTGRESQL_DATA_DIR="
#define PAUSE_HINT			"Run \"patronictl pause --wait\" first."

static char *
saved_configuration_path(const char *directory)
{
	return resolve_in_directory(directory, SAVED_CONFIGURATION);
}

static bool
has_saved_configuration(const char *directory)
{
	return directory != NULL && access(saved_configuration_path(directory), F_OK) == 0;
}

/* Return false, after logging an error, unless the saved configuration has the pause flag. */
static bool
check_paused(const char *directory)
{
	static const char key[] = "\"pause\"";
	const char *text = file_read_if_possible(saved_configuration_path(directory));
	const char *value = text != NULL ? strstr(text, key) : NULL;

	if (value != NULL)
		value += strlen(key) + strspn(value + strlen(key), ": \t\r\n");
	if (value != NULL && strncmp(value, "true", strlen("true")) == 0)
		return true;
	pg_log_error("Patroni manages this server, and is not paused");
	pg_log_error_detail("Patroni could promote a standby while another server accepts writes.");
	pg_log_error_hint(PAUSE_HINT " If Patroni is no longer in use on any host, delete \"%s\".",
					  saved_configuration_path(directory));
	return false;
}

/* Return true if "path", as the given process would resolve it, is the directory. */
static bool
process_path_is_directory(const char *pid, const char *path, const char *directory)
{
	return is_same_directory(resolve_in_directory(psprintf("/proc/%s/cwd", pid), path), directory);
}

/* Return the value of data_dir in a Patroni configuration file, or NULL. */
static char *
read_configured_data_dir(const char *path)
{
	char	   *text = file_read_if_possible(path);
	char	   *line;

	while ((line = strsep(&text, "\n")) != NULL)
	{
		line += strspn(line, " ");
		if (strncmp(line, "data_dir:", strlen("data_dir:")) != 0)
			continue;
		line += strlen("data_dir:");
		line += strspn(line, " \t");
		return *line == '"' || *line == '\'' ?
			pnstrdup(line + 1, strcspn(line + 1, "\"'")) : pnstrdup(line, strcspn(line, " \t\r"));
	}
	return NULL;
}

/* Read up to "size" NUL-terminated strings from /proc/PID/NAME.  Returns their number. */
static int
read_process_strings(const char *pid, const char *name, char **strings, int size)
{
	FILE	   *file = fopen(psprintf("/proc/%s/%s", pid, name), "r");
	char	   *string = NULL;
	size_t		allocated = 0;
	int			count = 0;

	if (file == NULL)
		return 0;
	while (count < size && getdelim(&string, &allocated, '\0', file) > 0)
		strings[count++] = pg_strdup(string);
	free(string);
	fclose(file);
	return count;
}

/*
 * Return true if the process is a Patroni for this data directory.  A Patroni whose data directory
 * we cannot determine counts as well.
 */
static bool
process_is_patroni_of(const char *pid, const char *directory)
{
	char	   *arguments[8];
	char	   *environment[1024];
	int			count = read_process_strings(pid, "cmdline", arguments, lengthof(arguments));
	int			script = count > 0 && strstr(get_progname(arguments[0]), "python") != NULL ? 1 : 0;
	const char *data_dir = NULL;

	while (script > 0 && script < count && arguments[script][0] == '-')
		script++;
	if (script >= count || strcmp(get_progname(arguments[script]), "patroni") != 0)
		return false;
	if (script + 1 < count)
		data_dir = read_configured_data_dir(resolve_in_directory(psprintf("/proc/%s/cwd", pid),
																 arguments[count - 1]));
	count = read_process_strings(pid, "environ", environment, lengthof(environment));
	for (int i = 0; i < count; i++)
	{
		if (strncmp(environment[i], DATA_DIR_VARIABLE, strlen(DATA_DIR_VARIABLE)) == 0)
			data_dir = environment[i] + strlen(DATA_DIR_VARIABLE);
	}
	return data_dir == NULL || process_path_is_directory(pid, data_dir, directory);
}

/* Return the PID of the Patroni process for this data directory, or 0 if none is visible. */
static int
find_patroni_process(const char *directory)
{
	foreach_readable_dir_entry(entry, "/proc")
	{
		if (atoi(entry->d_name) > 0 && process_is_patroni_of(entry->d_name, directory))
			return atoi(entry->d_name);
	}
	return 0;
}

/*
 * Check that Patroni does not manage the primary behind "conn", or is paused.  Otherwise log an
 * error and return false.  "directory" is NULL if the server is on another host.
 */
bool
patroni_allows_init(PGconn *conn, const char *directory)
{
	const char *connected = sql_get_value(conn, "SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity a"
										  " JOIN pg_catalog.pg_roles r ON r.oid = a.usesysid"
										  " WHERE r.rolsuper AND a.application_name ~ '^Patroni( |$)')");

	if (connected == NULL)
		return false;
	if (!has_saved_configuration(directory))
		return !is_true(connected) ||
			refuse("cannot continue: Patroni is connected to this server, and may not be paused",
				   PAUSE_HINT " Then run this command on the host of the server, with -D, so that it can read "
							  "Patroni's pause flag in the data directory.");
	if (access(resolve_in_directory(directory, "pg_quorum/state"), F_OK) == 0)
		return true;			/* a repeated run, on a member */
	if (!check_paused(directory))
		return false;
	if (!is_true(connected))
	{
		pg_log_warning("Patroni is not running on this host, so the primary does not hold Patroni's leader lock");
		pg_log_warning_detail("A standby that has not joined the pg_quorum cluster yet may still run a paused "
							  "Patroni. If that Patroni were resumed, it would take the free lock and promote the "
							  "standby.");
		pg_log_warning_hint("Make sure that Patroni is stopped and disabled on all hosts.");
	}
	return true;
}

/*
 * Check that Patroni does not manage the standby in "directory", or was paused and is stopped.
 * Otherwise log an error and return false.
 */
bool
patroni_allows_join(const char *directory)
{
	int			pid;

	if (!has_saved_configuration(directory))
		return true;
	if (!check_paused(directory))
		return false;
	pid = find_patroni_process(directory);
	return pid == 0 ||
		refuse("Patroni is still running for this server, as process %d",
			   "Stop it first: systemctl disable --now patroni", pid);
}

/* Return true if Patroni has generated this configuration file. */
bool
patroni_has_written(const char *config_file)
{
	const char *text = file_read_if_possible(config_file);

	return text != NULL && strstr(text, PATRONI_COMMENT) != NULL;
}
