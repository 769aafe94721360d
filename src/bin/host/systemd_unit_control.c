/*
 * systemd_unit_control.c
 *	  Find and control the systemd unit of a local server.
 *
 * A server that has a unit must be started, stopped and restarted with systemctl.  After "pg_ctl
 * start", systemd would not supervise it, and "systemctl stop" would have no effect.
 *
 * The unit of a running server is found through its control group.  The unit of a stopped server is
 * Debian's postgresql@VERSION-NAME, or the service that runs PostgreSQL on the data directory.
 *
 * Distributions do not restart a server whose postmaster was killed.  A member always starts as a
 * standby, so a restart is safe, and we enable it with a drop-in file.
 */
#include "local_server_control.h"

#include <sys/stat.h>
#include <unistd.h>

#include "bin/base/file_io.h"
#include "common/string.h"
#include "fe_utils/simple_list.h"

#define DROP_IN_DIRECTORY	"/etc/systemd/system/%s.d"

/* The name sorts before override.conf, so that "systemctl edit" takes precedence. */
#define DROP_IN_FILE		DROP_IN_DIRECTORY "/10-pg_quorum.conf"

#define UNIT_PROPERTIES		"--property=Id,ExecStart,Environment,EnvironmentFiles"

/* A service that runs postgres, postmaster or pg_ctl. */
typedef struct ServerUnit
{
	struct ServerUnit *next;
	char	   *name;
	char	   *bindir;			/* directory of that program, with links resolved */
	char	   *directory;		/* data directory */
} ServerUnit;

static ServerUnit *server_units = NULL;

static const char drop_in_text[] =
"# Written by pg_quorum.  Use \"systemctl edit\" to override these settings.\n"
"[Unit]\n"
"StartLimitIntervalSec=0\n"
"[Service]\n"
"Restart=on-failure\n"
"RestartSec=500ms\n"
"TimeoutStartSec=infinity\n"
"OOMPolicy=continue\n";

/*
 * With KillMode=mixed, as in PGDG's unit, systemd kills the quorum worker the moment the postmaster
 * has died, and the other members then wait for the lease.  Let the worker resign.  The stop signal
 * would now reach all processes, so a command requests the fast shutdown.
 */
static const char mixed_drop_in_text[] =
"KillMode=control-group\n"
"KillSignal=SIGTERM\n"
"ExecStop=-/bin/sh -c 'test -z \"$$MAINPID\" || { kill -INT $$MAINPID; tail --pid=$$MAINPID -s 0.05 -f /dev/null; }'\n";

/*
 * Debian's unit ignores the exit status of the postmaster, and its stop command fails whenever the
 * server has already exited.  systemd would thus also restart a server that its owner has stopped.
 * Make the exit status decide instead.
 */
static const char debian_drop_in_text[] =
"ExecStop=\n"
"ExecStop=-/usr/bin/pg_ctlcluster --skip-systemctl-redirect -m fast %i stop\n"
"ExecStopPost=/bin/sh -c 'test \"$$EXIT_STATUS\" = 0'\n";

/* Return true if the text is a well-formed service name that is safe to put on a command line. */
bool
is_valid_unit_name(const char *unit)
{
	size_t		length = strlen(unit);

	return unit[0] != '-' && length > 8 && strcmp(unit + length - 8, ".service") == 0 &&
		strspn(unit, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789@:._\\-") == length;
}

/*
 * Option handler for --unit: store the name, with the suffix ".service", in the char pointer at
 * option->target.  Logs an error and returns false if the name is invalid.
 */
bool
option_set_unit(const Option *option, char *value)
{
	char	   *unit = is_valid_unit_name(value) ? value : psprintf("%s.service", value);

	*(char **) option->target = unit;
	return is_valid_unit_name(unit) || refuse("\"%s\" is not the name of a systemd service", NULL, value);
}

/* Return a property of a unit, or an empty string if systemd cannot be queried. */
const char *
systemd_unit_property(const char *unit, const char *property)
{
	const char *arguments[] = {SYSTEMCTL, "show", psprintf("--property=%s", property), "--value",
	unit, NULL};
	char	   *value;

	return ask_program(arguments, &value) && value != NULL ? value : "";
}

/* Return true if the unit is an instance of Debian's template, which runs pg_ctlcluster. */
bool
is_debian_unit(const char *unit)
{
	return strncmp(unit, "postgresql@", 11) == 0 &&
		strstr(systemd_unit_property(unit, "ExecStart"), "path=/usr/bin/pg_ctlcluster ") != NULL;
}

/* ---- the unit of a running server ---- */

/*
 * Return the service that a process belongs to, taken from a /proc/PID/cgroup line such as
 * "0::/system.slice/postgresql.service".  Returns NULL if the process is not in a service.
 */
static char *
systemd_unit_of_process(const char *pid)
{
	char	   *text = file_read_if_possible(psprintf("/proc/%s/cgroup", pid));
	char	   *line;

	while (text != NULL && (line = strsep(&text, "\n")) != NULL)
	{
		char	   *name = strrchr(line, '/');

		if (name != NULL && pg_str_endswith(name, ".service"))
			return name + 1;
	}
	return NULL;
}

/*
 * Return true if systemd executed this process directly.  Since version 248, systemd sets
 * SYSTEMD_EXEC_PID in the environment of such a process to its PID.
 */
static bool
is_systemd_main_process(const char *pid)
{
	char	   *wanted = psprintf("SYSTEMD_EXEC_PID=%s", pid);
	FILE	   *environment = fopen(psprintf("/proc/%s/environ", pid), "r");
	char	   *variable = NULL;
	size_t		size = 0;
	bool		found = false;

	while (environment != NULL && !found && getdelim(&variable, &size, '\0', environment) > 0)
		found = strcmp(variable, wanted) == 0;
	if (environment != NULL)
		fclose(environment);
	return found;
}

/*
 * Return "postgresql@VERSION-NAME.service" for the configuration directory
 * /etc/postgresql/VERSION/NAME.
 */
static char *
debian_unit_name(const char *directory)
{
	const char *name = strrchr(directory, '/');
	char	   *version = pnstrdup(directory, name - directory);

	return psprintf("postgresql@%s-%s.service", strrchr(version, '/') + 1, name + 1);
}

/*
 * Return the systemd unit whose main process is this server's postmaster.  Returns NULL if the
 * server is not running or is not managed by systemd.
 */
char *
systemd_unit_of_running_server(const LocalServer *server)
{
	char	   *pid = pid_file_line(server->directory, 1);
	char	   *group = pid != NULL ? systemd_unit_of_process(pid) : NULL;
	char	   *unit = pid != NULL && server->config_directory != NULL && server->unit == NULL ?
		debian_unit_name(server->config_directory) : group;
	const char *main_pid;

	if (unit == NULL)
		return NULL;

	/*
	 * Without D-Bus, "systemctl show" works only for root.  Fall back on the postmaster's cgroup,
	 * if it is the expected Debian unit or if systemd executed the postmaster directly.
	 */
	main_pid = systemd_unit_property(unit, "MainPID");
	if (main_pid[0] == '\0')
		return is_same_value(group, unit) &&
			(server->config_directory != NULL || is_systemd_main_process(pid)) ? unit : NULL;

	/*
	 * Accept the unit only if the postmaster is its main process.  Being in the unit's cgroup is
	 * not enough: a manually started server inherits the cgroup of whichever service started it.
	 */
	return strcmp(main_pid, pid) == 0 ? unit : NULL;
}

/* ---- the unit of a data directory ---- */

/*
 * Return the value of the last assignment to a variable in "text", or NULL.  Assignments are
 * separated by white space; a whole assignment or its value may be in quotes.
 */
static char *
find_variable(const char *text, const char *name)
{
	char	   *assignment = psprintf("%s=", name);
	char	   *value = NULL;

	for (const char *at = text; (at = strstr(at, assignment)) != NULL; at++)
	{
		const char *start = at + strlen(assignment);
		bool		quoted = at > text && at[-1] == '"';

		if (at > text && strchr(" \n\"", at[-1]) == NULL)
			continue;
		if (*start == '"' || *start == '\'')
		{
			quoted = true;
			start++;
		}
		value = pnstrdup(start, strcspn(start, quoted ? "\"'\n" : " \n"));
	}
	return value;
}

/*
 * Return the data directory of an ExecStart property, or NULL.  That is the argument of -D, with a
 * leading variable expanded, or else PGDATA.  The property does not quote arguments, so the
 * argument ends before the next option, pg_ctl's action, or the end of the command.
 */
static char *
find_data_directory(const char *exec_start, const char *environment)
{
	static const char *const options[] = {" -D", " --pgdata=", " --pgdata "};
	static const char *const ends[] = {" -", " ;", " start"};
	char	   *argument = NULL;
	char	   *value;
	size_t		length;

	for (size_t i = 0; i < lengthof(options) && argument == NULL; i++)
	{
		const char *at = strstr(exec_start, options[i]);

		if (at != NULL)
			argument = pg_strdup(at + strlen(options[i]));
	}
	if (argument == NULL)
		return find_variable(environment, "PGDATA");
	argument += strspn(argument, " ");
	for (size_t i = 0; i < lengthof(ends); i++)
	{
		char	   *end = strstr(argument, ends[i]);

		if (end != NULL)
			*end = '\0';
	}
	if (argument[0] != '$')
		return argument;
	argument += strspn(argument, "${");
	length = strcspn(argument, "}");
	value = find_variable(environment, pnstrdup(argument, length));
	argument += length + (argument[length] == '}');
	return value != NULL ? psprintf("%s%s", value, argument) : NULL;
}

/*
 * Add a service to server_units if it runs a PostgreSQL server.  Other services, such as a backup
 * job or Patroni, may name the same data directory, and must not be started in its place.
 */
static void
add_server_unit(const char *name, const char *exec_start, const char *environment)
{
	const char *path = strstr(exec_start, "path=");
	const char *end = path != NULL ? strstr(path, " ;") : NULL;
	char	   *program = end != NULL ? realpath(pnstrdup(path + 5, end - path - 5), NULL) : NULL;
	char	   *file = program != NULL ? strrchr(program, '/') : NULL;
	ServerUnit *unit;

	if (file == NULL || (strcmp(file, "/postgres") != 0 && strcmp(file, "/pg_ctl") != 0))
		return;					/* postmaster is a link to postgres */
	*file = '\0';
	unit = pg_malloc(sizeof(ServerUnit));
	*unit = (ServerUnit) {server_units, pg_strdup(name), program,
	find_data_directory(exec_start, environment)};
	server_units = unit;
}

/* Output callback: append the line to the SimpleStringList in "arg". */
static bool
collect_line(const char *line, void *arg)
{
	simple_string_list_append(arg, line);
	return true;
}

/* Run "systemctl show" with these arguments, and add its units.  Returns false if it fails. */
static bool
add_shown_units(const char *const *arguments)
{
	SimpleStringList lines = {0};
	const char *exec_start = "";
	const char *environment = "";
	bool		shown = hear_program(arguments, collect_line, &lines);

	/* systemd prints the properties of the service before those of the unit, so Id comes last. */
	for (SimpleStringListCell *line = lines.head; line != NULL; line = line->next)
	{
		char	   *value = line->val;
		const char *property = strsep(&value, "=");

		if (value == NULL)
			continue;
		if (strcmp(property, "ExecStart") == 0)
			exec_start = value;
		else if (strcmp(property, "Environment") == 0)
			environment = psprintf("%s\n%s", environment, value);
		else if (strcmp(property, "EnvironmentFiles") == 0 && exec_start[0] != '\0')
		{
			const char *text = file_read_if_possible(strsep(&value, " "));

			environment = psprintf("%s\n%s", environment, text != NULL ? text : "");
		}
		else if (strcmp(property, "Id") == 0)
		{
			add_server_unit(value, exec_start, environment);
			exec_start = environment = "";
		}
	}
	return shown;
}

/*
 * Read the services that run PostgreSQL from systemd, unless that has been done.  Finds none on a
 * host without systemd.
 */
void
systemd_load_server_units(void)
{
	static bool loaded = false;
	const char *show[] = {SYSTEMCTL, "show", "--all", UNIT_PROPERTIES, "*.service", NULL};
	const char *list[] = {SYSTEMCTL, "list-unit-files", "--type=service", "--state=disabled,static",
	"--no-legend", "--full", NULL};
	SimpleStringList files = {0};
	const char **arguments;
	size_t		count = lengthof(show) - 2;
	size_t		size = lengthof(show);

	if (loaded)
		return;
	loaded = true;

	/* A pattern matches only loaded units.  A stopped unit that is not enabled must be named. */
	if (!add_shown_units(show) || !hear_program(list, collect_line, &files))
		return;
	for (SimpleStringListCell *file = files.head; file != NULL; file = file->next)
		size++;
	arguments = pg_malloc0(size * sizeof(char *));
	memcpy(arguments, show, count * sizeof(char *));
	for (SimpleStringListCell *file = files.head; file != NULL; file = file->next)
	{
		file->val[strcspn(file->val, " ")] = '\0';
		if (is_valid_unit_name(file->val) && strstr(file->val, "@.") == NULL)	/* no templates */
			arguments[count++] = file->val;
	}
	if (count > lengthof(show) - 2)
		(void) add_shown_units(arguments);
}

/*
 * Return the service that runs the server's programs on its data directory, or NULL.  The programs
 * matter during a major upgrade, which runs the old release in the new release's directory.
 */
static const char *
find_server_unit(const LocalServer *server)
{
	const char *bindir = parent_directory(program_path);

	systemd_load_server_units();
	for (const ServerUnit *unit = server_units; unit != NULL; unit = unit->next)
	{
		if (unit->directory != NULL &&
			(is_same_directory(unit->directory, server->directory) ||
			 is_same_directory(unit->directory, parent_directory(server_config_file(server)))) &&
			is_same_directory(unit->bindir, server->bindir != NULL ? server->bindir : bindir))
			return unit->name;
	}
	return NULL;
}

/*
 * Return the systemd unit that should run this server, whether or not it does.  Returns NULL if
 * there is none.
 */
const char *
systemd_unit_of_server(const LocalServer *server)
{
	if (server->unit != NULL)
		return server->unit;
	if (server->config_directory == NULL)
		return find_server_unit(server);
	return getenv("PG_CLUSTER_CONF_ROOT") == NULL && access("/run/systemd/system", F_OK) == 0 ?
		debian_unit_name(server->config_directory) : NULL;
}

/*
 * Run "systemctl ACTION UNIT", through the root helper (see drop_root_privileges.c) if there is
 * one, otherwise as the current user.  Returns true on success.
 */
bool
systemd_control_unit(const char *action, const char *unit)
{
	const char *arguments[] = {SYSTEMCTL, "--no-ask-password", action, unit, NULL};

	return has_root_helper() ? root_helper_request(action, unit, NULL) :
		ask_program(arguments, NULL);
}

/* Add the end of a unit's journal to an error.  Returns false if this user cannot read any. */
bool
systemd_quote_journal(const char *unit)
{
	const char *arguments[] = {"/usr/bin/env", "journalctl", "--quiet", "--no-pager", "--lines=20",
	"--unit", unit, NULL};
	SimpleStringList lines = {0};

	if (!hear_program(arguments, collect_line, &lines) || lines.head == NULL)
		return false;
	pg_log_error_detail("The journal of the unit ends with:");
	for (SimpleStringListCell *line = lines.head; line != NULL; line = line->next)
		fprintf(stderr, "  %s\n", line->val);
	return true;
}

/* ---- restart after a crash ---- */

/* Return true if systemd reports that it does not restart the unit after a crash. */
static bool
stays_down_after_crash(const char *unit)
{
	const char *restart = systemd_unit_property(unit, "Restart");

	return strcmp(restart, "no") == 0 || strcmp(restart, "on-success") == 0;
}

static bool
has_drop_in(const char *unit)
{
	struct stat st;

	return stat(psprintf(DROP_IN_FILE, unit), &st) == 0 && st.st_size > 0;
}

static bool
reload_units(void)
{
	const char *arguments[] = {SYSTEMCTL, "daemon-reload", NULL};

	return run_program(arguments, NULL, NULL);
}

/*
 * Write the drop-in file, unless the unit already restarts the server.  Runs in the root helper.
 * Logs an error and returns false on failure.
 */
bool
systemd_write_drop_in(const char *unit)
{
	const char *path = psprintf(DROP_IN_FILE, unit);
	bool		kills_at_once = strcmp(systemd_unit_property(unit, "KillMode"), "mixed") == 0;
	FILE	   *file;

	if (!stays_down_after_crash(unit))
		return true;
	umask(S_IWGRP | S_IWOTH);
	(void) mkdir(psprintf(DROP_IN_DIRECTORY, unit), 0755);
	file = fopen(path, "w");
	if (file == NULL ||
		fprintf(file, "%s%s", drop_in_text, is_debian_unit(unit) ? debian_drop_in_text :
				kills_at_once ? mixed_drop_in_text : "") < 0 ||
		fclose(file) != 0)
		return refuse("could not write \"%s\": %m", NULL, path);
	printf("wrote %s: systemd restarts the server after a crash\n", path);
	return reload_units();
}

/*
 * Remove the drop-in file if it exists.  Runs in the root helper.  Logs an error and returns false
 * on failure.
 */
bool
systemd_remove_drop_in(const char *unit)
{
	const char *path = psprintf(DROP_IN_FILE, unit);

	if (unlink(path) != 0)
		return errno == ENOENT || refuse("could not remove \"%s\": %m", NULL, path);
	(void) rmdir(psprintf(DROP_IN_DIRECTORY, unit));
	printf("removed %s\n", path);
	return reload_units();
}

/*
 * Make systemd restart this running member after a crash, or warn if that needs root.  Does nothing
 * if systemd does not run the server.  Returns true if the drop-in file is new.
 */
bool
systemd_enable_restart(const LocalServer *server)
{
	const char *unit = systemd_unit_of_server(server);

	/*
	 * We do not wait long for a standby to accept queries, so its unit may still be starting.
	 * Debian's unit has no main process until then.
	 */
	if (unit == NULL || strcmp(systemd_unit_property(unit, "ActiveState"), "activating") != 0)
		unit = systemd_unit_of_running_server(server);
	if (unit == NULL || has_drop_in(unit))
		return false;
	if (!root_helper_request(ADD_DROP_IN_ACTION, unit, NULL) && stays_down_after_crash(unit))
	{
		pg_log_warning("systemd does not restart this server after a crash");
		pg_log_warning_hint("Set Restart=on-failure with \"systemctl edit %s\".", unit);
	}
	return has_drop_in(unit);
}

/*
 * Undo systemd_enable_restart() for a server that is no longer a member.  If that needs root, print
 * the command for root.
 */
void
systemd_disable_restart(const LocalServer *server)
{
	const char *unit = systemd_unit_of_running_server(server);

	if (unit == NULL)
		unit = systemd_unit_of_server(server);
	if (unit != NULL && has_drop_in(unit) &&
		!root_helper_request(REMOVE_DROP_IN_ACTION, unit, NULL))
		printf("To restore the settings of the unit, run this as root: rm " DROP_IN_FILE
			   " && systemctl daemon-reload\n", unit);
}

/*
 * Report for "pg_quorum check" whether systemd supervises the running member in this data
 * directory.  Reports nothing if the member has no unit.
 */
void
systemd_check_member(const char *directory, CheckCounts *report)
{
	LocalServer server = {.directory = directory};
	const char *unit;
	int			warnings = report->warnings;

	find_config_directory(&server);
	unit = systemd_unit_of_running_server(&server);
	if (unit == NULL)
	{
		unit = systemd_unit_of_server(&server);
		if (unit != NULL)
			WARN(report, "the server in %s was not started by its systemd unit, so systemd cannot "
						 "stop or restart it - stop the server, then run \"systemctl start %s\"", directory, unit);
		return;
	}
	if (stays_down_after_crash(unit))
		WARN(report, "%s does not restart the server after a crash - set Restart=on-failure with "
			 "\"systemctl edit %s\"", unit, unit);
	if (server.config_directory == NULL &&
		strcmp(systemd_unit_property(unit, "UnitFileState"), "disabled") == 0)
		WARN(report, "%s is not started at boot - run \"systemctl enable %s\"", unit, unit);
	if (report->warnings == warnings)
		OK("systemd unit %s runs the server on this host", unit);
}
