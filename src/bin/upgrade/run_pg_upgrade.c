/*
 * run_pg_upgrade.c
 *	  Run pg_upgrade, and write the configuration of the new server.
 *
 * pg_upgrade runs with --link, so the time depends on the number of tables, not on their size.  The
 * new data directory is built in the work directory and renamed at the end, so it is complete if it
 * exists under its final name.
 */
#include "upgrade.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <unistd.h>
#include "bin/host/member_keys.h"
#include "net/messages_matched_by_cli.h"
#include "shared/setting_classes.h"

#define EARLIER_RUN_TIMEOUT_MS	120000

/* ---- pg_upgrade ---- */

/*
 * Open the work directory for flock().  pg_upgrade and its servers inherit the descriptor, so the
 * lock stays held as long as they run, even if we are killed.
 */
static int
open_work_dir_for_lock(const UpgradeState *upgrade)
{
	int			fd = open(upgrade->work_dir, O_RDONLY);

	if (fd < 0)
		pg_fatal("could not open directory \"%s\": %m", upgrade->work_dir);
	return fd;
}

/*
 * Request a fast shutdown of a server that an earlier pg_upgrade left running in "directory".
 * Unless "any" is true, only a server that uses our socket directory is stopped, because the
 * regular member may be running there.
 */
static void
stop_leftover_server(const UpgradeState *upgrade, const char *directory, bool any)
{
	char	   *host;
	char	   *port;

	if (server_address(directory, &host, &port) && (any || strcmp(host, upgrade->socket_dir) == 0))
		(void) kill(atoi(pid_file_line(directory, 1)), SIGINT);
}

/*
 * Stop the servers of an interrupted run and wait until its pg_upgrade has exited, since they would
 * keep using the files.  Exits on timeout.
 */
static void
wait_for_earlier_pg_upgrade(const UpgradeState *upgrade, const char *old)
{
	int			fd = open_work_dir_for_lock(upgrade);
	int64		deadline = monotonic_ms() + EARLIER_RUN_TIMEOUT_MS;

	while (flock(fd, LOCK_EX | LOCK_NB) != 0)
	{
		if (monotonic_ms() > deadline)
			pg_fatal("an earlier run of pg_upgrade is still using \"%s\"; run the command again when it has exited", old);
		stop_leftover_server(upgrade, old, false);
		stop_leftover_server(upgrade, path_join(upgrade->work_dir, "new"), true);
		pg_usleep(200 * 1000);
	}
	close(fd);
}

/*
 * Undo an unfinished pg_upgrade of the old data directory.  Removes the new data directory and
 * its tablespace directories, and restores the pg_control file that pg_upgrade renamed.  This is
 * safe only if the new server has never started.
 */
void
pg_upgrade_undo_unfinished(const UpgradeState *upgrade)
{
	const char *old = upgrade->env.old_server.directory;
	char	   *control = path_join(old, "global/pg_control");

	wait_for_earlier_pg_upgrade(upgrade, old);
	(void) remove_tree(path_join(upgrade->work_dir, "new"));
	remove_tablespace_version_dirs(old, upgrade->env.new_version);
	if (!file_exists(control) && rename(psprintf("%s.old", control), control) != 0 &&
		errno != ENOENT)
		pg_fatal("could not restore \"%s\": %m", control);
}

/*
 * Run "pg_upgrade --link" from the old data directory to the new one in the work directory.
 * Returns false on failure, after logging pg_upgrade's error unless we were interrupted.  Changes
 * the current directory to "/".
 */
bool
pg_upgrade_run_link_mode(const UpgradeState *upgrade)
{
	const char *old = upgrade->env.old_server.directory;
	const char *directory = path_join(upgrade->work_dir, "new");
	char	   *signal = path_join(old, "standby.signal");
	char	   *old_bindir = parent_directory(program("postgres"));
	const char *arguments[] = {psprintf("%s/pg_upgrade", upgrade->env.new_bindir), "--link",
		"--old-bindir", old_bindir, "--new-bindir", upgrade->env.new_bindir,
		"--old-datadir", old, "--new-datadir", directory,
		"--old-port", "50432", "--new-port", "50433", "--jobs", psprintf("%ld", sysconf(_SC_NPROCESSORS_ONLN)),
		"--username", upgrade->bootstrap_superuser, "--socketdir", upgrade->socket_dir,
		"--old-options", psprintf("-c config_file=%s/old.conf", upgrade->work_dir),
	upgrade->env.new_version >= 17 ? "--new-options" : NULL, "-c event_triggers=off", NULL};
	int			lock = open_work_dir_for_lock(upgrade);
	char	   *error;

	/* pg_upgrade rejects a standby. */
	if (unlink(signal) != 0 && errno != ENOENT)
		pg_fatal("could not remove file \"%s\": %m", signal);
	printf("upgrading the server with pg_upgrade %d\n", upgrade->env.new_version);
	if (chdir(upgrade->work_dir) != 0 || flock(lock, LOCK_SH | LOCK_NB) != 0)
		pg_fatal("could not use the working directory \"%s\": %m", upgrade->work_dir);
	error = pg_upgrade_run_collect_errors(arguments, directory, "");
	close(lock);
	if (chdir("/") != 0 || error == NULL)
		return error == NULL;
	if (!interrupted())
		pg_log_error("pg_upgrade %d could not upgrade the server: %s", upgrade->env.new_version, error);
	return false;
}

/* ---- configuration of the new server ---- */

/* Add the limits for the old cluster's workers, slots and subscriptions. */
static void
add_replication_settings(const UpgradeState *upgrade, Settings *settings)
{
	static const char *const names[] = {"max_logical_replication_workers", "max_worker_processes",
	"max_replication_slots"};
	char	   *slots;
	PGresult   *row;

	/* The files may have a higher value than the running server, if a restart is pending. */
	for (size_t i = 0; i < lengthof(names); i++)
		settings_add(settings, names[i],
					 sql_get_value_or_exit(upgrade->env.leader,
										   psprintf("SELECT greatest(current_setting('%s')::int4, (SELECT value::int4"
													" FROM (%s) AS c WHERE name = '%s' AND value ~ '^[0-9]+$'))",
													names[i], configured_settings_sql, names[i])));
	slots = !new_version_has_setting(&upgrade->env, "autovacuum_worker_slots") ? NULL :
		sql_get_value_or_exit(upgrade->env.leader, "SELECT w.setting FROM pg_catalog.pg_settings w WHERE w.name = 'autovacuum_max_workers'"
							  " AND w.setting::int4 > coalesce(pg_catalog.current_setting('autovacuum_worker_slots', true)::int4, 16)");
	if (slots != NULL)			/* autovacuum_max_workers exceeds autovacuum_worker_slots */
		settings_add(settings, "autovacuum_worker_slots", slots);
	if (new_version_has_setting(&upgrade->env, "max_active_replication_origins"))
		settings_add(settings, "max_active_replication_origins",
					 sql_get_value_or_exit(upgrade->env.leader,
										   "SELECT greatest(pg_catalog.current_setting("
										   "'max_active_replication_origins', true)::int4,"
										   " 10 + pg_catalog.count(*)) FROM pg_catalog.pg_subscription"));
	row = sql_get_rows(upgrade->env.leader, initdb_params_sql);
	if (row != NULL && new_version_has_setting(&upgrade->env, "output_plugin_libraries"))
		settings_add(settings, "output_plugin_libraries", pg_strdup(result_field(row, 0, "plugins")));
	PQclear(row);
}

/*
 * Add the old server's SSL and Kerberos file settings.  Files with a relative path are copied into
 * the new data directory; the setting is omitted if such a file cannot be read.  The new cluster
 * issues its own certificate in place of the old cluster's.
 */
static void
copy_certificate_settings(const UpgradeState *upgrade, const char *directory, Settings *settings)
{
	for (const char *const *name = pgq_setting_names(UPGRADE_FILE); *name != NULL; name++)
	{
		const char *value = server_setting(&upgrade->env.old_server, *name);
		char	   *text;

		if (value == NULL || value[0] == '\0' || strcmp(value, PGQ_KEY_DIR_SERVER_PEM) == 0)
			continue;
		text = value[0] == '/' ? NULL :
			file_read_if_possible(path_join(upgrade->env.old_server.directory, value));
		if (text != NULL)
		{
			create_parent_directory(path_join(directory, value));
			file_write_secret(path_join(directory, value), text);
		}
		if (value[0] == '/' || text != NULL)
			settings_add(settings, *name, value);
	}
}

/* Return true if the old cluster has a format 2 secret.  The new cluster gets the same format. */
static bool
old_cluster_is_encrypted(const UpgradeState *upgrade)
{
	const char *path = server_setting(&upgrade->env.old_server, "quorum.secret_file");
	char	   *text;

	path = resolve_in_directory(upgrade->env.old_server.directory,
								path != NULL ? path : PGQ_PLAIN_SECRET);
	text = file_read_if_possible(path);
	return text != NULL && secret_enables_encryption(text);
}

static void copy_referenced_files(const char *source_dir, const char *directory, const char *text);

/*
 * Copy a file with a relative name from source_dir to "directory", and then the files that it
 * references.  An existing file is skipped, which also ends circular references.
 */
static void
copy_referenced_file(const char *source_dir, const char *directory, const char *name)
{
	const char *arguments[] = {"/bin/cp", "-Rp", path_join(source_dir, name), path_join(directory, name),
	NULL};
	char	   *text;

	if (name[0] == '\0' || name[0] == '/' || access(arguments[2], R_OK) != 0 ||
		file_exists(arguments[3]))
		return;
	create_parent_directory(path_join(directory, name));
	text = run_program(arguments, NULL, NULL) ? file_read_if_possible(arguments[3]) : NULL;
	if (text != NULL)
		copy_referenced_files(source_dir, directory, text);
}

/*
 * Copy the files that the text of pg_hba.conf or pg_ident.conf references: lists of roles or
 * databases ("@admins") and include directives.
 */
static void
copy_referenced_files(const char *source_dir, const char *directory, const char *text)
{
	char	   *rest = pg_strdup(text);
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		bool		includes = strncmp(line + strspn(line, " \t"), "include", strlen("include")) == 0;
		char	   *word;

		while ((word = strsep(&line, " \t\r,\"")) != NULL && word[0] != '#')
		{
			if (word[0] == '@' || includes)
				copy_referenced_file(source_dir, directory, word + (word[0] == '@' ? 1 : 0));
		}
	}
}

/*
 * Copy the files referenced by pg_hba.conf and pg_ident.conf in directory "to" from directory
 * "from".  This is needed after Debian's pg_createcluster has moved those two files, because
 * relative references are resolved against their directory.
 */
void
copy_auth_include_files(const char *from, const char *to)
{
	for (int i = HBA_FILE; i < CONFIG_FILES; i++)
	{
		char	   *text = file_read_if_possible(path_join(to, config_file_names[i]));

		if (text != NULL)
			copy_referenced_files(from, to, text);
	}
}

/*
 * Return the text with each include of pg_quorum.hba replaced by that file's contents.  The
 * included file is in the old data directory, which will eventually be removed.
 */
static char *
inline_cluster_hba_rules(const char *text)
{
	static const char include[] = "include_if_exists \"";
	static const char file[] = "/pg_quorum.hba\"";
	PQExpBuffer result = createPQExpBuffer();
	char	   *rest = pg_strdup(text);
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		char	   *name = line + strlen(include);
		char	   *end = strstr(line, file);
		char	   *rules = NULL;

		if (strncmp(line, include, strlen(include)) == 0 && end != NULL)
			rules = file_read_if_possible(pnstrdup(name, end + strlen(file) - 1 - name));
		if (rules != NULL)
			appendPQExpBufferStr(result, rules);
		else
			appendPQExpBuffer(result, "%s%s", line, rest != NULL ? "\n" : "");
	}
	return result->data;
}

/*
 * Copy the old server's pg_hba.conf and pg_ident.conf, with the files that they reference.  Also
 * make sure that this OS user can connect as the bootstrap superuser.
 */
static void
copy_auth_config_files(const UpgradeState *upgrade, const char *directory)
{
	for (int i = HBA_FILE; i < CONFIG_FILES; i++)
	{
		const char *path = server_setting(&upgrade->env.old_server, config_file_settings[i]);
		char	   *text = path != NULL ? file_read_if_possible(path) : NULL;

		file_write_durably_or_exit(path_join(directory, config_file_names[i]),
								   text != NULL ? inline_cluster_hba_rules(text) : "");
		if (text != NULL)
			copy_referenced_files(parent_directory(path), directory, text);
	}
	hba_add_peer_map_for_os_user(directory, upgrade->bootstrap_superuser);
}

/*
 * Write the new server's configuration into "directory": postgresql.auto.conf with the settings
 * inherited from the old cluster, authentication files, certificates and secrets.
 *
 * The old server must be running.  Returns false if it is not, or if its settings cannot be read.
 */
bool
new_server_write_config(const UpgradeState *upgrade, const char *directory)
{
	PGresult   *rows = sql_get_rows(upgrade->env.leader, inherited_settings_query());
	char	   *host;
	char	   *port;
	Setup		setup = {.server.directory = directory};
	Settings	settings = {0};
	PQExpBuffer text = createPQExpBuffer();

	if (rows == NULL || !inherited_settings_check_files(&upgrade->env, &(CheckCounts) {0}) ||
		!server_address(upgrade->env.old_server.directory, &host, &port))
		return false;
	/* An inherited unix_socket_directories comes later, and replaces this one. */
	if (host[0] == '/')
		conf_append_line(text, "unix_socket_directories", host, " ");
	for (int i = 0; i < PQntuples(rows); i++)
		conf_append_line(text, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1), " ");
	settings_add(&settings, "port", psprintf("%d", upgrade->port));
	settings_add(&settings, "quorum.node_name", upgrade->member_name);
	settings_add(&settings, "quorum.address", format_address(upgrade->host, upgrade->quorum_port));
	/* Make clients with target_session_attrs=read-write skip the new server for now. */
	settings_add(&settings, "default_transaction_read_only", "on");
	if (upgrade->env.size_to_copy != NULL)
		settings_add(&settings, "synchronous_standby_names", PGQ_SECOND_VOTER_NAME);
	add_replication_settings(upgrade, &settings);
	copy_certificate_settings(upgrade, directory, &settings);
	setup.no_encrypt = !old_cluster_is_encrypted(upgrade);
	setup_choose_secret(&setup, "");
	if (setup.encrypted)
		settings_add(&settings, "quorum.secret_file", setup.secret_file);
	file_write_durably_or_exit(path_join(directory, "postgresql.auto.conf"),
							   conf_text_with_settings(text->data, &settings));
	copy_auth_config_files(upgrade, directory);
	setup_secrets(&setup);
	PQclear(rows);
	destroyPQExpBuffer(text);
	return true;
}
