/*
 * drill_restart_server.c
 *	  Restart the server that "pg_quorum drill" has killed, or ask the operator to do so.
 *
 * If systemd or another supervisor restarts the server, we leave that to it.  Nothing restarts a
 * server that was started with pg_ctl.  If such a server is on this host, we start it with its
 * previous options and log file.
 */
#include "cmd_drill.h"

#include <sys/stat.h>
#include <unistd.h>

#include "bin/host/member_config_files.h"
#include "bin/host/server_startup.h"
#include "bin/base/file_io.h"

#define SUPERVISOR_GRACE_US		(5 * INT64CONST(1000000))	/* time for a supervisor to restart the
															 * server */
#define WARN_OPERATOR_AFTER_US	(15 * INT64CONST(1000000))	/* after this downtime, ask for a manual
															 * start */

/* Return the process ID in postmaster.pid, or 0 if that file cannot be read. */
static pid_t
read_postmaster_pid(const char *directory)
{
	const char *text = file_read_if_possible(psprintf("%s/postmaster.pid", directory));

	return text != NULL ? atoi(text) : 0;
}

static bool
is_own_directory(const char *directory)
{
	struct stat st;

	return stat(directory, &st) == 0 && st.st_uid == geteuid();
}

static bool
unit_restarts_automatically(const char *unit)
{
	const char *restart = systemd_unit_property(unit, "Restart");

	return restart[0] != '\0' && strcmp(restart, "no") != 0 && strcmp(restart, "on-success") != 0;
}

/*
 * Initialize *victim for the leader before the fault is injected, and find out how its server can
 * be restarted.  victim->server.directory stays NULL if the server is on another host or we lack
 * permission to start it.
 */
void
drill_victim_detect_restart_method(DrillVictim *victim, const Member *leader)
{
	PGconn	   *conn = leader->endpoint->conn;
	LocalServer server = {0};

	memset(victim, 0, sizeof(*victim));
	victim->name = pg_strdup(leader->name);
	victim->address = psprintf("%s:%s", leader->host, leader->pg_port);
	server.directory = query_value(conn, "SELECT pg_catalog.current_setting('data_directory')", 0,
								   NULL, DEFAULT_TIMEOUT_SECONDS * 1000);
	if (server.directory == NULL)
		return;

	/*
	 * The same path may exist on several hosts.  The server is local only if our backend is a child
	 * of the postmaster in the local postmaster.pid.  Root must not rely on that file.
	 */
	if (geteuid() == 0 || (victim->postmaster = read_postmaster_pid(server.directory)) <= 0 ||
		process_parent(PQbackendPID(conn)) != victim->postmaster)
		return;
	find_config_directory(&server);
	victim->unit = systemd_unit_of_running_server(&server);
	if (!is_own_directory(server.directory))
		return;
	server.log = log_path_of_postmaster(victim->postmaster);
	victim->server = server;
	victim->shmid = startup_old_segment(server.directory);
	victim->unit_restarts = victim->unit != NULL && unit_restarts_automatically(victim->unit);
	victim->supervised = process_parent(victim->postmaster) > 1;
}

/* Return true if postmaster.pid names a live process other than the killed postmaster. */
static bool
new_postmaster_is_running(const DrillVictim *victim)
{
	pid_t		postmaster = read_postmaster_pid(victim->server.directory);

	return postmaster != victim->postmaster && process_is_alive(postmaster);
}

/*
 * Return true if the killed postmaster is gone and no process is attached to its shared memory.
 * PostgreSQL refuses to start before that.
 */
static bool
old_processes_have_exited(const DrillVictim *victim)
{
	return !process_is_alive(victim->postmaster) && !startup_segment_is_in_use(victim->shmid);
}

static void
warn_manual_start_needed(DrillVictim *victim)
{
	if (victim->unit != NULL)
		pg_log_warning("member \"%s\" is down; to start it, run as root on its host: systemctl start %s",
					   victim->name, victim->unit);
	else
		pg_log_warning("member \"%s\" is down; start the server %s again on its host",
					   victim->name, victim->address);
	victim->operator_warned = true;
}

/*
 * Start the server that the drill has killed, as soon as that is possible and unless a supervisor
 * has done so.  If we cannot start it, warn the operator once.  Called repeatedly while the cluster
 * is unhealthy.
 *
 * reachable_by_peers is true if the other members hear from the server again, or from the helper
 * process that stands in for it during a rewind.  Something else has then started it, and no
 * warning is needed.
 */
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
	if (!old_processes_have_exited(victim) ||
		(victim->unit == NULL && victim->supervised && down_us < SUPERVISOR_GRACE_US))
		return;
	victim->down = false;
	if (victim->unit != NULL ? systemd_control_unit("start", victim->unit) :
		victim->server.config_directory != NULL ? server_start(&victim->server) :
		server_restart(&victim->server))
		return;
	victim->down = true;
	warn_manual_start_needed(victim);
}
