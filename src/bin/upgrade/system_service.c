/*
 * system_service.c
 *	  Stop, start and switch the system service during "pg_quorum upgrade --in-place".
 *
 * The server may be managed by systemd, by Debian's postgresql-common, or by neither.  Debian keeps
 * one configuration directory per version and cluster name, and starts every server that has one.
 * The new server gets its own directory there, as with pg_upgradecluster.
 */
#include "upgrade.h"

#include <signal.h>
#include <unistd.h>

#include "common/username.h"

#define PG_CREATECLUSTER_PATH	"/usr/bin/pg_createcluster"

/*
 * Return the Debian configuration directory for the new server, such as /etc/postgresql/18/main for
 * /etc/postgresql/17/main, and set *name to the cluster name.  Returns NULL if Debian's tools do
 * not manage the old server.
 */
static char *
debian_new_config_directory(const UpgradeEnv *env, const char **name)
{
	const char *old = env->old_server.config_directory;
	char	   *root;
	char	   *version;

	if (old == NULL || access(PG_CREATECLUSTER_PATH, X_OK) != 0)
		return NULL;
	*name = strrchr(old, '/') + 1;
	root = pnstrdup(old, *name - 1 - old);
	version = strrchr(root, '/');
	if (version == NULL || atoi(version + 1) != PG_VERSION_NUM / 10000)
		return NULL;
	*version = '\0';
	return psprintf("%s/%d/%s", root, env->new_version, *name);
}

/*
 * Check a server that Debian's tools do not manage.  Its configuration must be in the data
 * directory, where pg_ctl and the new server expect it.  Warn if a systemd unit will need editing.
 */
static void
check_non_debian_service(UpgradeEnv *env)
{
	const char *directory = env->old_server.directory;
	char	   *unit;

	if (!exists_in_directory(directory, "postgresql.conf"))
	{
		FAIL(&env->report, "the server's configuration files are not in its data directory \"%s\" "
						   "- copy them there, and start the server with -D %s", directory, directory);
		return;
	}
	unit = systemd_unit_of_running_server(&env->old_server);
	if (unit != NULL)
		WARN(&env->report, "systemd unit \"%s\" starts only the old server - edit the unit after "
						   "the upgrade, which prints the steps", unit);
}

/*
 * Check that the service setup permits an in-place upgrade, and add the findings to env->report.
 * On Debian, installing the new version may have created a cluster with the name that we need.
 */
void
upgrade_check_os_service_setup(UpgradeEnv *env)
{
	const char *name;
	char	   *configuration;

	find_config_directory(&env->old_server);
	if (env->old_server.config_directory == NULL)
		check_non_debian_service(env);
	configuration = debian_new_config_directory(env, &name);
	if (configuration != NULL && access(configuration, F_OK) == 0)
		FAIL(&env->report, "configuration directory \"%s\" is needed for the new server, but "
						   "belongs to another Debian cluster - remove that cluster with "
						   "\"pg_dropcluster --stop %d %s\", or rename it with pg_renamecluster", configuration,
			 env->new_version, name);
}

/*
 * Rename the old server's postgresql.conf, so that Debian's tools ignore that server.  Otherwise
 * they would try to start it, which is unsafe after the upgrade.  They would also mistake the new
 * server for the old one, because it uses the same port.
 */
static void
disable_old_debian_config(const char *configuration)
{
	char	   *file = path_join(configuration, "postgresql.conf");

	if (rename(file, psprintf("%s.upgraded", file)) != 0 && errno != ENOENT)
	{
		pg_log_warning("could not rename \"%s\": %m", file);
		pg_log_warning_hint("As root, run \"mv %s %s\". Otherwise the old server will be started at boot.",
							shell_quote_word(file), shell_quote_word(psprintf("%s.upgraded", file)));
	}
}

/* ---- the old server ---- */

/*
 * Set upgrade->unit to the old server's systemd unit, if any, and check that we may stop it.
 * Returns false after logging an error if not.
 *
 * The server must be stopped through systemd, which would otherwise restart it.  To test our
 * privileges before the downtime, we start the unit: that needs the same privileges, and has no
 * effect on a running server.
 */
bool
service_check_stop_permission(UpgradeState *upgrade)
{
	upgrade->unit = systemd_unit_of_running_server(&upgrade->env.old_server);
	return upgrade->unit == NULL || systemd_control_unit("start", upgrade->unit) ||
		refuse("systemd runs this server, and only root may stop it",
			   "The upgrade must stop the server. Run the same command as root. The command switches to "
			   "the user that owns the server for its other steps.");
}

/*
 * Start a process that turns the server's next shutdown into a fast one, and return its PID.  A
 * unit without KillSignal requests a smart shutdown, which waits for all clients until systemd
 * kills the server.  pg_upgrade would reject its data directory.
 */
static pid_t
start_shutdown_watcher(const char *directory)
{
	pid_t		parent = getpid();
	pid_t		pid = fork_or_exit();

	if (pid != 0)
		return pid;
	while (getppid() == parent && !server_has_status(directory, "stopping"))
		pg_usleep(20 * 1000);
	if (getppid() == parent)
		(void) server_signal(directory, SIGINT);
	_exit(0);
}

/*
 * Stop the old server, through systemd if it has a unit.  Returns false on failure.
 */
bool
service_stop_old_server(const UpgradeState *upgrade)
{
	pid_t		watcher;
	bool		stopped;

	if (upgrade->unit == NULL)
		return server_stop(&upgrade->env.old_server);
	watcher = start_shutdown_watcher(upgrade->env.old_server.directory);
	stopped = systemd_control_unit("stop", upgrade->unit);
	(void) kill(watcher, SIGKILL);
	(void) pgq_wait_for_child(watcher);
	return stopped ||
		refuse("systemd could not stop \"%s\"",
			   "\"systemctl status\" with the name of that unit shows the reason.", upgrade->unit);
}

/*
 * Start the old server for a rollback, through the systemd unit that ran it, if any.
 * Returns false if it does not start.
 */
bool
service_start_old_server(const UpgradeState *upgrade)
{
	LocalServer server = upgrade->env.old_server;

	server.unit = upgrade->unit;
	return server_start(&server);
}

/* ---- the new server ---- */

/*
 * Print how to change a custom systemd unit so that it starts the new server.  We do not edit the
 * unit ourselves.  Prints nothing if there is no unit, or if Debian's tools manage the server.
 */
void
service_print_unit_instructions(const UpgradeState *upgrade)
{
	const char *bindir = upgrade->env.new_bindir;
	const char *directory = upgrade->new_server.directory;

	if (upgrade->unit == NULL || upgrade->env.old_server.config_directory != NULL)
		return;
	printf("systemd unit \"%s\" does not start the new server yet. As root, run \"systemctl edit "
		   "--full %s\", and set\n  ExecStart=%s/postgres -D %s\nThen restart the server under "
		   "systemd, which takes a few seconds:\n  runuser -u %s -- %s/pg_ctl -D %s stop && "
		   "systemctl start %s\n",
		   upgrade->unit, upgrade->unit, bindir, directory, get_user_name_or_exit(progname), bindir,
		   directory, upgrade->unit);
}

/*
 * Disable the old server's Debian configuration, and register the new server with pg_createcluster,
 * which moves its configuration files out of the data directory.  Must be called before the new
 * server starts.
 *
 * Does nothing unless Debian's tools manage the old server.  Returns false if pg_createcluster
 * fails.
 */
bool
service_switch_debian_config(UpgradeState *upgrade)
{
	const char *directory = upgrade->new_server.directory;
	const char *old = upgrade->env.old_server.config_directory;
	const char *name;
	char	   *configuration = debian_new_config_directory(&upgrade->env, &name);
	char		log[MAXPGPATH];
	ssize_t		length;
	const char *arguments[] = {PG_CREATECLUSTER_PATH, "--quiet", "--no-status", "--datadir", directory,
		"--port", psprintf("%d", upgrade->port), psprintf("%d", upgrade->env.new_version), NULL, NULL, NULL,
	NULL};

	if (configuration == NULL)
		return true;
	upgrade->new_server.config_directory = configuration;
	disable_old_debian_config(old);
	arguments[8] = name;
	length = readlink(path_join(old, "log"), log, sizeof(log) - 1);
	if (length > 0)
	{
		log[length] = '\0';
		arguments[9] = "--logfile";
		arguments[10] = log;
	}
	/* If postgresql.conf has left the data directory, an earlier run has registered the server. */
	if (exists_in_directory(directory, "postgresql.conf") && !run_program(arguments, NULL, NULL))
		return false;
	copy_auth_include_files(directory, configuration);
	return true;
}

/*
 * Undo service_switch_debian_config() for a rollback: remove the new server's configuration
 * directory, and restore the old postgresql.conf.
 */
void
service_restore_debian_config(UpgradeState *upgrade)
{
	const char *name;
	char	   *configuration = debian_new_config_directory(&upgrade->env, &name);
	char	   *file;
	char	   *directory;

	upgrade->new_server.config_directory = NULL;
	if (configuration == NULL)
		return;
	directory = config_value(configuration, "data_directory");
	if (directory != NULL && strcmp(directory, upgrade->new_server.directory) == 0)
		(void) remove_tree(configuration);
	file = path_join(upgrade->env.old_server.config_directory, "postgresql.conf");
	if (!file_exists(file) && rename(psprintf("%s.upgraded", file), file) != 0)
	{
		pg_log_error("could not rename \"%s.upgraded\" back to \"%s\": %m", file, file);
		pg_log_error_hint("The upgrade renamed the old server's configuration file, and the old server "
						  "cannot start without it. Rename the file back as root.");
	}
}
