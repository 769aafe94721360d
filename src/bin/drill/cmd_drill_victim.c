/*
 * cmd_drill_victim.c
 *	  The server that a drill has killed: starts it again, or says who has to.
 *
 * Whoever runs a server starts it, too.  That is systemd, where it is told to, or a supervisor.
 * Nobody does it for a server that pg_ctl has started: on this host the drill does, with the
 * options and the log that the server had.
 */
#include "cmd_drill.h"

#include <signal.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bin/host/local.h"
#include "bin/base/file_io.h"
#include "bin/cluster/survey.h"

#define SUPERVISOR_GRACE_US	(5 * INT64CONST(1000000))	/* it gets that long to start another */
#define WARN_OPERATOR_AFTER_US			(15 * INT64CONST(1000000))	/* then a person has to do it */
#define PID_LINES		7

/* The lines of postmaster.pid that are needed; false: there are none to be read. */
static bool
read_pid_file(const char *directory, pid_t *postmaster, int *segment)
{
	char	   *text = file_read_if_possible(psprintf("%s/postmaster.pid", directory));
	char	   *line = NULL;

	*segment = -1;
	for (int number = 1; text != NULL && number <= PID_LINES; number++)
	{
		line = strsep(&text, "\n");
		if (number == 1)
			*postmaster = atoi(line);
	}
	return line != NULL && sscanf(line, "%*u %d", segment) == 1 && *postmaster > 0;
}

/* What pg_ctl has redirected the output of the server to; NULL = no file. */
static char *
postmaster_log_path(pid_t postmaster)
{
	char		path[MAXPGPATH];
	struct stat of_file;
	ssize_t		length = readlink(psprintf("/proc/%d/fd/%d", (int) postmaster, STDERR_FILENO), path,
								  sizeof(path) - 1);

	path[Max(length, 0)] = '\0';
	return path[0] == '/' && stat(path, &of_file) == 0 && S_ISREG(of_file.st_mode) ?
		pg_strdup(path) : NULL;
}

/* A server of this user, or one that root may start through systemd or Debian's tools. */
static bool
can_start_server(const LocalServer *server, const char *unit)
{
	struct stat of_directory;

	return stat(server->directory, &of_directory) == 0 &&
		(geteuid() == of_directory.st_uid ||
		 (geteuid() == 0 && (unit != NULL || server->config_directory != NULL)));
}

static bool
unit_restarts_automatically(const char *unit)
{
	const char *arguments[] = {"/usr/bin/env", "systemctl", "show", "--property=Restart", "--value",
	unit, NULL};
	char	   *response;

	return ask_program(arguments, &response) && response != NULL &&
		strcmp(response, "no") != 0 && strcmp(response, "on-success") != 0;
}

void
drill_victim_inspect(DrillVictim *victim, const Member *leader)
{
	PGconn	   *conn = leader->endpoint->conn;
	PGresult   *result = query_checked(conn, "SELECT pg_catalog.current_setting('data_directory')", 0,
								  NULL, DEFAULT_TIMEOUT_SECONDS * 1000);
	LocalServer server = {0};

	memset(victim, 0, sizeof(*victim));
	victim->name = pg_strdup(leader->name);
	victim->address = psprintf("%s:%s", leader->host, leader->pg_port);
	if (result == NULL)
		return;
	server.directory = pg_strdup(PQgetvalue(result, 0, 0));
	PQclear(result);

	/* Another host may have the same directory, but not this session below that postmaster. */
	if (!read_pid_file(server.directory, &victim->postmaster, &victim->shmid) ||
		process_parent(PQbackendPID(conn)) != victim->postmaster)
		return;
	find_config_directory(&server);
	victim->unit = systemd_unit_of_running_server(&server);
	if (!can_start_server(&server, victim->unit))
		return;
	server.log = postmaster_log_path(victim->postmaster);
	victim->server = server;
	victim->unit_restarts = victim->unit != NULL && unit_restarts_automatically(victim->unit);
	victim->supervised = process_parent(victim->postmaster) > 1;
}

/* Somebody has started it, or is about to: the lock file names another process, or none yet. */
static bool
new_postmaster_is_running(const DrillVictim *victim)
{
	pid_t		postmaster = 0;
	int			segment;

	(void) read_pid_file(victim->server.directory, &postmaster, &segment);
	return postmaster > 0 && postmaster != victim->postmaster && kill(postmaster, 0) == 0;
}

/* A server cannot be started while processes of its former life have its shared memory. */
static bool
old_processes_have_exited(const DrillVictim *victim)
{
	struct shmid_ds segment;

	return kill(victim->postmaster, 0) != 0 &&
		(shmctl(victim->shmid, IPC_STAT, &segment) != 0 || segment.shm_nattch == 0);
}

static void
warn_manual_start_needed(DrillVictim *victim)
{
	if (victim->unit != NULL)
		pg_log_warning("\"%s\" is down until root runs: systemctl start %s",
					   victim->name, victim->unit);
	else
		pg_log_warning("\"%s\" is down until you start the server %s again on its host",
					   victim->name, victim->address);
	victim->operator_warned = true;
}

void
drill_victim_try_restart(DrillVictim *victim, bool reachable_by_peers)
{
	int64		down_us = drill_now_us() - victim->fault_at;

	if (!victim->down || victim->operator_warned)
		return;
	if (victim->server.directory == NULL || victim->unit_restarts)
	{
		if (down_us > WARN_OPERATOR_AFTER_US && !reachable_by_peers)
			warn_manual_start_needed(victim);
		return;
	}
	if (new_postmaster_is_running(victim))
	{
		victim->down = false;
		return;
	}
	if (!old_processes_have_exited(victim) || (victim->unit == NULL && victim->supervised && down_us < SUPERVISOR_GRACE_US))
		return;
	victim->down = false;
	if (victim->unit != NULL ? systemd_control_unit("start", victim->unit) :
		victim->server.config_directory != NULL ? server_start(&victim->server) :
		server_restart(&victim->server))
		return;
	victim->down = true;
	warn_manual_start_needed(victim);
}
