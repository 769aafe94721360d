/*
 * service_switch.c
 *	  What stops the server, and starts it with its host, for an upgrade in place.
 *
 * Debian keeps the configuration of each release and name in a directory, and starts the servers
 * that have one.  The new server gets its own there, as pg_upgradecluster gives it.
 */
#include "prepare.h"

#include <sys/stat.h>
#include <unistd.h>

#include "common/username.h"

#define PG_CREATECLUSTER_PATH	"/usr/bin/pg_createcluster"

/* /etc/postgresql/18/main for /etc/postgresql/17/main; NULL = Debian does not start the server. */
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

/* pg_ctl and the new server look for the files in the data directory. */
static void
check_non_debian_service(UpgradeEnv *env)
{
	const char *directory = env->old_server.directory;
	char	   *unit;

	if (!exists_in_directory(directory, "postgresql.conf"))
	{
		FAIL(&env->report, "the configuration of the server is not in \"%s\" - copy its files there, and "
			 "start the server with -D %s", directory, directory);
		return;
	}
	unit = systemd_unit_of_running_server(&env->old_server);
	if (unit != NULL)
		WARN(&env->report, "\"%s\" starts the old server only - change it after the upgrade, which prints "
			 "how", unit);
}

/* The package of the new release may have made a server of that name. */
void
upgrade_check_service(UpgradeEnv *env)
{
	const char *name;
	char	   *configuration;

	find_config_directory(&env->old_server);
	if (env->old_server.config_directory == NULL)
		check_non_debian_service(env);
	configuration = debian_new_config_directory(env, &name);
	if (configuration != NULL && access(configuration, F_OK) == 0)
		FAIL(&env->report, "\"%s\" belongs to another server, and the new one needs that place - remove "
			 "it with \"pg_dropcluster --stop %d %s\", or rename it with pg_renamecluster", configuration,
			 env->new_version, name);
}

/*
 * The old one cannot start any more, so nothing should try to.  Debian would also take it for the
 * server that answers on its port.
 */
static void
disable_old_debian_config(const char *configuration)
{
	char	   *file = path_join(configuration, "postgresql.conf");

	if (rename(file, psprintf("%s.upgraded", file)) != 0 && errno != ENOENT)
	{
		pg_log_warning("could not rename \"%s\": %m", file);
		pg_log_warning_hint("As root, type \"mv %s %s\", or the old server is started with its host.",
							shell_quote_word(file), shell_quote_word(psprintf("%s.upgraded", file)));
	}
}

/* ---- the old server ---------------------------------------------------------------------- */

/*
 * What systemd has started comes back unless systemd stops it.  Asked before clients have to wait:
 * to start a server that runs changes nothing, and takes the same rights.
 */
bool
service_check_stop_permission(UpgradeState *upgrade)
{
	upgrade->unit = systemd_unit_of_running_server(&upgrade->env.old_server);
	return upgrade->unit == NULL || systemd_control_unit("start", upgrade->unit) ||
		refuse("systemd runs this server, and only root may stop it",
			   "Type the same command as root. It continues as the owner of the server.");
}

bool
service_stop_old_server(const UpgradeState *upgrade)
{
	if (upgrade->unit == NULL)
		return server_stop(&upgrade->env.old_server);
	return systemd_control_unit("stop", upgrade->unit) ||
		refuse("systemd could not stop \"%s\"", NULL, upgrade->unit);
}

/* systemd runs it again, where this user may have that done. */
bool
service_start_old_server(const UpgradeState *upgrade)
{
	const LocalServer *server = &upgrade->env.old_server;
	const char *unit = server->config_directory == NULL ? upgrade->unit : NULL;

	if (unit != NULL && systemd_control_unit("start", unit))
		return true;
	if (!server_start(server))
		return false;
	if (unit != NULL)
	{
		pg_log_warning("systemd does not run this server any more");
		pg_log_warning_hint("Stop it with pg_ctl, and type as root \"systemctl start %s\".", unit);
	}
	return true;
}

/* ---- the new one ------------------------------------------------------------------------- */

/* What only the author of a unit can change. */
void
service_print_unit_instructions(const UpgradeState *upgrade)
{
	const char *bindir = upgrade->env.new_bindir;
	const char *directory = upgrade->new_server.directory;

	if (upgrade->unit == NULL || upgrade->env.old_server.config_directory != NULL)
		return;
	printf("\"%s\" does not start the new server yet: as root, type \"systemctl edit --full %s\", and write there\n"
		   "  ExecStart=%s/postgres -D %s\n"
		   "then let systemd run the server, which takes some seconds:\n"
		   "  runuser -u %s -- %s/pg_ctl -D %s stop && systemctl start %s\n",
		   upgrade->unit, upgrade->unit, bindir, directory, get_user_name_or_exit(progname), bindir,
		   directory, upgrade->unit);
}

/* Before the new server starts: its configuration moves. */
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
	/* Else an earlier run has done it. */
	if (exists_in_directory(directory, "postgresql.conf") && !run_program(arguments, NULL, NULL))
		return false;
	copy_auth_include_files(directory, configuration);
	return true;
}

/* The new server has not started: the old one gets its configuration back. */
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
		remove_directory_tree(configuration);
	file = path_join(upgrade->env.old_server.config_directory, "postgresql.conf");
	if (access(file, F_OK) != 0 && rename(psprintf("%s.upgraded", file), file) != 0)
		pg_log_error("could not rename \"%s.upgraded\": %m", file);
}
