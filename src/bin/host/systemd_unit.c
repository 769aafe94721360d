/*
 * systemd_unit.c
 *	  Servers that systemd runs: whoever else restarts them takes them out of its hands.
 */
#include "local.h"

#include <unistd.h>

#include "bin/base/file_io.h"
#include "bin/base/command.h"

#define SYSTEMCTL "/usr/bin/env", "systemctl"

/* The last part of "0::/system.slice/postgresql.service"; NULL when that is no service. */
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

/* systemd tells each process that it runs so, from release 248 on. */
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

/* postgresql@VERSION-NAME for /etc/postgresql/VERSION/NAME */
static char *
debian_unit_name(const char *directory)
{
	const char *name = strrchr(directory, '/');
	char	   *version = pnstrdup(directory, name - directory);

	return psprintf("postgresql@%s-%s.service", strrchr(version, '/') + 1, name + 1);
}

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
	/* Without a message bus only root gets an answer.  Debian's name is no accident. */
	if (!ask_program(arguments, &main_pid) || main_pid == NULL)
		return group != NULL && strcmp(group, unit) == 0 &&
			(server->config_directory != NULL || is_systemd_main_process(pid)) ? unit : NULL;
	/* Whoever starts a server by hand may itself be run by systemd. */
	return strcmp(main_pid, pid) == 0 ? unit : NULL;
}

char *
systemd_unit_for_server_start(const LocalServer *server)
{
	if (server->config_directory == NULL || getenv("PG_CLUSTER_CONF_ROOT") != NULL ||
		access("/run/systemd/system", F_OK) != 0)
		return NULL;
	return debian_unit_name(server->config_directory);
}

bool
systemd_control_unit(const char *action, const char *unit)
{
	const char *arguments[] = {SYSTEMCTL, "--no-ask-password", action, unit, NULL};

	return privileged_systemctl(action, unit) || ask_program(arguments, NULL);
}
