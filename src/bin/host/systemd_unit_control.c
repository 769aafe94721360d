/*
 * systemd_unit_control.c
 *	  Find and control the systemd unit of a local server.
 *
 * A server that systemd manages must be restarted with systemctl.  After "pg_ctl restart", systemd
 * would no longer supervise it.
 */
#include "local_server_control.h"

#include <unistd.h>

#include "bin/base/file_io.h"
#include "bin/base/cli_common.h"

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
		size_t		length = strlen(line);

		if (name != NULL && length > 8 && strcmp(line + length - 8, ".service") == 0)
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
	char	   *unit = pid != NULL && server->config_directory != NULL ?
		debian_unit_name(server->config_directory) : group;
	const char *arguments[] = {SYSTEMCTL, "show", "--property=MainPID", "--value", unit, NULL};
	char	   *main_pid;

	if (unit == NULL)
		return NULL;

	/*
	 * Without D-Bus, "systemctl show" works only for root.  Fall back on the postmaster's cgroup,
	 * if it is the expected Debian unit or if systemd executed the postmaster directly.
	 */
	if (!ask_program(arguments, &main_pid) || main_pid == NULL)
		return group != NULL && strcmp(group, unit) == 0 &&
			(server->config_directory != NULL || is_systemd_main_process(pid)) ? unit : NULL;

	/*
	 * Accept the unit only if the postmaster is its main process.  Being in the unit's cgroup is
	 * not enough: a manually started server inherits the cgroup of whichever service started it.
	 */
	return strcmp(main_pid, pid) == 0 ? unit : NULL;
}

/*
 * Return the systemd unit that starts this Debian cluster at boot.  Returns NULL if the server is
 * not a Debian cluster under /etc/postgresql, or the host does not run systemd.
 */
char *
systemd_unit_of_debian_cluster(const LocalServer *server)
{
	if (server->config_directory == NULL || getenv("PG_CLUSTER_CONF_ROOT") != NULL ||
		access("/run/systemd/system", F_OK) != 0)
		return NULL;
	return debian_unit_name(server->config_directory);
}

/*
 * Run "systemctl ACTION UNIT", through the root helper (see drop_root_privileges.c) if there is one,
 * otherwise as the current user.  Returns true on success; logs nothing.
 */
bool
systemd_control_unit(const char *action, const char *unit)
{
	const char *arguments[] = {SYSTEMCTL, "--no-ask-password", action, unit, NULL};

	return root_helper_run_systemctl(action, unit) || ask_program(arguments, NULL);
}
