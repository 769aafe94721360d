/*
 * server_control.c
 *	  Start, restart and stop a server on this host.
 *
 * A server that has a systemd unit is controlled through that unit, with the root helper if there
 * is one.  Otherwise we run pg_ctlcluster for a Debian cluster, and pg_ctl for any other.
 */
#include "local_server_control.h"

#include "bin/base/file_io.h"
#include "bin/base/timing.h"
#include "common/username.h"
#include "member_config_files.h"
#include "server_startup.h"

#define START_MS 300000			/* as "pg_ctl -t" below */
#define NO_PID_FILE_MS 3000		/* a restart in place removes the file for a moment */

static StartupLog unit_log;		/* before the last run_unit() */

/* /etc/postgresql/VERSION/NAME, the layout of pg_createcluster. */
static bool
run_ctlcluster(const LocalServer *server, const char *action)
{
	const char *name = strrchr(server->config_directory, '/') + 1;
	const char *version = strrchr(parent_directory(server->config_directory), '/') + 1;
	const char *arguments[] = {"/usr/bin/pg_ctlcluster", version, name, action, NULL};

	return run_without_secrets(arguments, &(LocalServer) {.directory = server->directory});
}

/*
 * Return the options for "pg_ctl -o", or NULL for none.  They replace the recorded ones in a
 * restart, so we repeat those; the server may have found its files through PGDATA.
 */
static const char *
options_for_ctl(const LocalServer *server, const char *action)
{
	const char *options = server_config_options(server, (const char *[CONFIG_FILES]) {NULL});
	const char *recorded = options[0] == '\0' || strcmp(action, "restart") != 0 ? NULL :
		file_read_text_if_exists(psprintf("%s/postmaster.opts", server->directory));

	if (recorded != NULL && (recorded = strchr(recorded, '"')) != NULL)
		return psprintf("%.*s%s", (int) strcspn(recorded, "\n"), recorded, options);
	return options[0] != '\0' ? options : NULL;
}

/*
 * Return true if the server runs after pg_ctl has reported its start.  If a standby was shut down
 * cleanly, pg_ctl 18 and later takes an exit during the next start for a reached recovery target.
 */
static bool
confirm_start(const LocalServer *server, int64 since)
{
	int64		give_up_at = monotonic_ms() + NO_PID_FILE_MS;

	while (!server_is_running(server->directory) && !server_listens_as_standby(server, since))
	{
		if (interrupted())
			return false;
		if (monotonic_ms() > give_up_at)
			return refuse("the server exited during its start", NULL);
		pg_usleep(100 * 1000);
	}
	return true;
}

static bool
run_ctl(const LocalServer *server, const char *action)
{
	char	   *log = log_prepare_pg_ctl_log_path(server);
	const char *ctl = server->bindir != NULL ? psprintf("%s/pg_ctl", server->bindir) :
		program("pg_ctl");
	const char *options = options_for_ctl(server, action);
	const char *arguments[] = {ctl, action, "-D", server->directory, "-l", log,
	"-w", "-t", "300", "-s", options != NULL ? "-o" : NULL, options, NULL};
	StartupLog	mark = startup_log_mark(log);
	int64		since = monotonic_ms();
	bool		started = run_without_secrets(arguments, server) &&
		(strcmp(action, "stop") == 0 || confirm_start(server, since));

	if (!started && !interrupted())
	{
		startup_log_quote(&mark, server->directory);
		pg_log_error_hint("See the server log in \"%s\".", log);
	}
	return started;
}

/*
 * Wait until a server that systemd has started accepts connections.  For a unit of type "simple",
 * systemctl returns before that.  Returns false if the server does not run.
 */
static bool
wait_for_unit_start(const LocalServer *server)
{
	int64		since = monotonic_ms();
	int64		give_up_at = since + QUERIES_MS;

	while (!interrupted() && monotonic_ms() < Min(give_up_at, since + START_MS))
	{
		if (server_is_running(server->directory))
		{
			if (server_listens_as_standby(server, since) ||
				server_has_status(server->directory, "ready") ||
				server_has_status(server->directory, "standby"))
				return true;
			give_up_at = monotonic_ms() + NO_PID_FILE_MS;
		}
		pg_usleep(100 * 1000);
	}
	return false;
}

/* Run "systemctl start" or "systemctl restart" for the server.  Returns true on success. */
static bool
run_unit(const LocalServer *server, const char *action, const char *unit)
{
	const char *arguments[] = {SYSTEMCTL, "--no-ask-password", action, unit, NULL};

	unit_log = startup_log_mark(server->log != NULL ? server->log :
								psprintf("%s/server.log", server->directory));
	return has_root_helper() ? root_helper_request(action, unit, server) :
		run_silently_for_server(arguments, server);
}

/* pg_ctlcluster repeats the log of a failed start, so the journal has it on Debian too. */
static bool
report_unit_failure(const LocalServer *server, const char *unit)
{
	if (interrupted())
		return false;
	pg_log_error("systemd unit \"%s\" did not start the server", unit);
	if (!root_helper_request(QUOTE_JOURNAL_ACTION, unit, NULL))
		(void) systemd_quote_journal(unit);
	startup_log_quote(&unit_log, server->directory);
	pg_log_error_hint("See the server log, and \"journalctl -u %s\".", unit);
	return false;
}

/* Start or stop the server as its owner, without systemd. */
static bool
run_without_unit(const LocalServer *server, const char *action)
{
	startup_remove_locks_of_zombie(server);
	return server->config_directory != NULL ? run_ctlcluster(server, action) :
		run_ctl(server, action);
}

/* The unit neither stops nor restarts a server that its owner has started. */
static void
tell_of_unit(const LocalServer *server, const char *unit)
{
	pg_log_warning("the server is running outside systemd, because only root may start its unit");
	pg_log_warning_hint("When this command is done, run this as root: "
						"runuser -u %s -- %s -D %s stop && systemctl start %s",
						get_user_name_or_exit(progname), shell_quote_word(program("pg_ctl")),
						shell_quote_word(server->directory), unit);
}

/* Start the server with pg_ctl, pg_ctlcluster or systemctl.  Logs an error if it returns false. */
bool
server_start(const LocalServer *server)
{
	const char *unit = systemd_unit_of_server(server);

	if (unit != NULL && run_unit(server, "start", unit))
		return wait_for_unit_start(server) || report_unit_failure(server, unit);
	if (unit != NULL && has_root_helper())
		return report_unit_failure(server, unit);
	if (!run_without_unit(server, "start"))
		return false;
	if (unit != NULL)
		tell_of_unit(server, unit);
	return true;
}

/* Like server_start(), for a restart. */
bool
server_restart(const LocalServer *server)
{
	const char *unit = systemd_unit_of_running_server(server);

	/* If the server runs outside its unit, this is the opportunity to move it there. */
	if (unit == NULL && has_root_helper() && systemd_unit_of_server(server) != NULL)
		return (!server_is_running(server->directory) || server_stop(server)) &&
			server_start(server);
	if (unit == NULL)
		return run_without_unit(server, "restart");
	if (run_unit(server, "restart", unit))
		return wait_for_unit_start(server) || report_unit_failure(server, unit);
	if (has_root_helper())
		return report_unit_failure(server, unit);
	return refuse("systemd runs this server, and only root may restart it",
				  psprintf("Run this as root, then repeat the command: systemctl restart %s", unit));
}

/* Like server_start(), for a stop. */
bool
server_stop(const LocalServer *server)
{
	const char *unit = systemd_unit_of_running_server(server);

	return (unit != NULL && systemd_control_unit("stop", unit)) || run_without_unit(server, "stop");
}
