/*
 * up_settings.c
 *	  Apply changes of --set and --allow to an existing member.
 *
 * We record the declared settings in the key directory, which is not copied to other members.  A
 * later run writes only what has changed in the declaration since.  It therefore does not undo
 * ALTER SYSTEM or "pg_quorum settings" at each start.
 *
 * Changes must first pass the checks of "pg_quorum settings", which are in the library.  The server
 * may be stopped, so "postgres -C" loads the library for us.  That needs a data directory that is
 * not locked, and gets one that consists of symbolic links and the new postgresql.auto.conf.  No
 * other library is loaded: it would take the trial for a start, and might remove its work files.
 */
#include "up.h"

#include <sys/stat.h>
#include <unistd.h>

#include "bin/host/declared_secret.h"
#include "bin/host/member_keys.h"
#include "common/file_perm.h"
#include "shared/libpq_env.h"

#define RECORD_FILE		PGQ_KEY_DIR "/declared.conf"
#define AUTO_CONF		"postgresql.auto.conf"
#define TRIAL_DIR		"pgsql_tmp.trial"	/* base backups skip this prefix */
#define IDLE_MS			20		/* a shorter timeout makes a server unusable */

/*
 * Check the values of --set, and add what a member needs to a declared shared_preload_libraries and
 * quorum.conninfo.  Logs an error and returns false for a setting that cannot be declared.
 */
bool
up_complete_settings(Up *up)
{
	static const char *const derived[] = {"port", "quorum.address", "quorum.node_name",
	"quorum.secret_file"};
	Settings   *settings = &up->setup.extra;

	for (int i = 0; i < settings->count; i++)
	{
		const char *value = settings->values[i];

		for (size_t j = 0; j < lengthof(derived); j++)
			if (pg_strcasecmp(settings->names[i], derived[j]) == 0)
				return refuse("%s cannot be changed with --set",
							  "The command derives this setting from its own options. Use --port, "
							  "--address, --name or --secret-file instead.", derived[j]);
		if (pg_strcasecmp(settings->names[i], "config_file") == 0 ||
			pg_strcasecmp(settings->names[i], "data_directory") == 0)
			return refuse("%s cannot be changed with --set", "PostgreSQL ignores it in " AUTO_CONF
						  ". Pass each setting by itself, or use -D and --config-dir.", settings->names[i]);
		if (pg_strcasecmp(settings->names[i], "shared_preload_libraries") == 0 &&
			!library_list_has_pg_quorum(value))
			settings->values[i] = psprintf("%s%spg_quorum", value, value[0] != '\0' ? ", " : "");
		if (pg_strcasecmp(settings->names[i], "quorum.conninfo") != 0)
			continue;
		settings->values[i] = psprintf("%s %s", up_default_conninfo(up), value);
		if (PQconninfoParse(settings->values[i], NULL) == NULL)
			return refuse("the value of quorum.conninfo is not valid", "Use libpq's form KEYWORD=VALUE.");
	}
	return true;
}

/*
 * Record the settings that have been written to the member's configuration, and the path of the
 * secret file for "pg_quorum check".
 */
void
up_record_declaration(const Up *up)
{
	key_directory_create(up->setup.server.directory);
	file_write_secret(up_path(up, RECORD_FILE), conf_text_with_settings("", &up->setup.extra));
	declared_secret_record_path(up->setup.server.directory, up->secret_file);
}

/*
 * Compare the declaration with the record.  Stores the new and changed settings in *changes, and
 * the names of those that are no longer declared in "dropped".  Returns true if there are any.
 */
static bool
compare_with_record(const Up *up, Settings *changes, const char **dropped)
{
	Settings	recorded = {0};
	const Settings *declared = &up->setup.extra;
	int			count = 0;

	settings_add_from_file_text(&recorded, file_read_text_if_exists(up_path(up, RECORD_FILE)),
								RECORD_FILE);
	for (int i = 0; i < declared->count; i++)
	{
		const char *name = declared->names[i];
		const char *value = settings_get(declared, name);

		if (!is_same_value(settings_get(&recorded, name), value))
			settings_add(changes, name, value);
	}
	for (int i = 0; i < recorded.count; i++)
	{
		const char *name = recorded.names[i];

		if (settings_get(declared, name) != NULL)
			continue;

		/* A member does not work with PostgreSQL's defaults for these settings. */
		if (pg_strcasecmp(name, "shared_preload_libraries") == 0)
			settings_add(changes, name, "pg_quorum");
		else if (pg_strcasecmp(name, "listen_addresses") == 0)
			settings_add(changes, name, listen_addresses_override_for_host(up->self.host, ""));
		else if (pg_strcasecmp(name, "quorum.conninfo") == 0)
			settings_add(changes, name, up_default_conninfo(up));
		else
			dropped[count++] = name;
		if (pg_strcasecmp(name, "max_worker_processes") == 0)
			setup_write_worker_slots_default(&up->setup);
	}
	dropped[count] = NULL;
	return count + changes->count > 0;
}

/* Create a directory that links to the entries of the data directory, except for two files. */
static bool
create_trial_directory(const Up *up, const char *trial)
{
	char	  **names = pgfnames(up->setup.server.directory);
	bool		done;

	(void) remove_tree(trial);
	done = names != NULL && mkdir(trial, PG_DIR_MODE_OWNER) == 0;
	for (int i = 0; done && names[i] != NULL; i++)
	{
		if (strcmp(names[i], "postmaster.pid") != 0 && strcmp(names[i], AUTO_CONF) != 0)
			done = symlink(psprintf("../%s", names[i]), psprintf("%s/%s", trial, names[i])) == 0;
	}
	return done || refuse("could not create directory \"%s\": %m", NULL, trial);
}

/*
 * Return true if the server could start with these changes, and would apply them.  Otherwise log
 * the reason.  "dropped" may be NULL.  The member's configuration is not modified.
 */
bool
up_try_settings(const Up *up, const Settings *changes, const char *const *dropped)
{
	const LocalServer *server = &up->setup.server;
	const char *trial = up_path(up, TRIAL_DIR);
	const char *current = file_read_text_if_exists(up_path(up, AUTO_CONF));
	const char *arguments[] = {program("postgres"), "-C", "shared_memory_size", "-D", trial,
		psprintf("--data_directory=%s", trial),
		psprintf("--config_file=%s", server_config_file(server)),
	"--shared_preload_libraries=pg_quorum", "--log_line_prefix=", NULL, NULL};
	const char *names = "port";
	bool		passed;

	for (int i = 0; i < changes->count; i++)
		names = psprintf("%s,%s", names, changes->names[i]);
	for (int i = 0; dropped != NULL && dropped[i] != NULL; i++)
		names = psprintf("%s,%s", names, dropped[i]);
	arguments[lengthof(arguments) - 2] = psprintf("--pg_quorum_up.changed=%s", names);
	if (!create_trial_directory(up, trial))
		return false;
	file_write_secret(up_path(up, TRIAL_DIR "/" AUTO_CONF), current != NULL ? current : "");
	conf_update_file(up_path(up, TRIAL_DIR "/" AUTO_CONF), dropped, changes);
	passed = run_program(arguments, NULL, NULL);
	(void) rmtree(trial, true);
	return passed ||
		refuse("PostgreSQL does not accept the settings given with --set", "Correct the setting that is named above.");
}

/* Connect to this member's server as the superuser.  The connection may have failed. */
static PGconn *
connect_as_superuser(const Up *up)
{
	char	   *host = NULL;
	char	   *port = NULL;
	PGconn	   *conn = NULL;

	libpq_env_hide();
	if (server_address(up->setup.server.directory, &host, &port))
		conn = connect_with("connect_timeout=10", "host", host, "port", port,
							"user", up->setup.superuser, "dbname", up->setup.dbname, NULL);
	libpq_env_restore();
	return conn;
}

/*
 * Let a running server check its changed files against its replication slots and its memory.  Then
 * reload it, and test a new session.  Logs an error and returns false on failure.
 */
static bool
reload_and_test_session(const Up *up, PGconn *superuser)
{
	PGconn	   *conn;
	bool		works;

	if (!sql_exec(superuser, "SELECT quorum.settings_try('{}', '{}')"))
		return false;
	(void) setup_reload(superuser);
	conn = connect_as_superuser(up);
	up_sleep(IDLE_MS);
	works = PQstatus(conn) == CONNECTION_OK ?
		sql_exec(conn, psprintf("SELECT pg_catalog.pg_sleep(%g)", IDLE_MS / 1000.0)) :
		refuse("could not connect to the server: %s", NULL, PQerrorMessage(conn));
	PQfinish(conn);
	return works;
}

/* Return false, after logging an error, if a new quorum.conninfo rejects a member's certificate. */
static bool
check_new_conninfo(const Up *up, const Settings *changes)
{
	static Observation seen;

	if (up->secret != NULL && settings_get(changes, "quorum.conninfo") != NULL &&
		settings_get(&up->setup.extra, "quorum.conninfo") != NULL)
		up_observe_leader_briefly(up, up->setup.name, &seen);
	return !seen.certificate_failed ||
		refuse("could not connect with the declared quorum.conninfo to %s",
			   "Install the certificates on all members first, and declare quorum.conninfo afterwards.",
			   seen.leader_error);
}

/* Write the changes, unless the server would not start or serve clients with them. */
static bool
write_settings(const Up *up, const Settings *changes, const char *const *dropped)
{
	const char *path = up_path(up, AUTO_CONF);
	const char *before = file_read_text_if_exists(path);
	PGconn	   *conn;
	bool		works;

	settings_warn_about_unknown(changes, NULL);
	if (!up_try_settings(up, changes, dropped) || !check_new_conninfo(up, changes))
		return false;
	conn = connect_as_superuser(up);
	conf_update_file(path, dropped, changes);
	works = !is_superuser(conn) || reload_and_test_session(up, conn);
	PQfinish(conn);
	if (!works)
	{
		file_write_durably_or_exit(path, before != NULL ? before : "");
		(void) server_reload(up->setup.server.directory);
		return refuse("the server does not work with the settings given with --set",
					  "Check the values of --set. The previous configuration has been restored.");
	}
	for (int i = 0; i < changes->count; i++)
		printf("set %s\n", changes->names[i]);
	for (int i = 0; dropped[i] != NULL; i++)
		printf("reset %s\n", dropped[i]);
	up_record_declaration(up);
	return true;
}

/*
 * Write what has changed in the declaration to the member's files, and reload its server if it is
 * running.  Sets *changed if there was a change.  Logs an error and returns false on failure.
 */
bool
up_apply_declaration(const Up *up, bool *changed)
{
	const Setup *setup = &up->setup;
	Settings	changes = {0};
	const char *dropped[SETTINGS_MAX + 1];
	const char *hba;

	*changed = compare_with_record(up, &changes, dropped);
	if (*changed && !write_settings(up, &changes, dropped))
		return false;
	if (up->secret != NULL && exists_in_directory(up->setup.server.directory, PGQ_KEY_DIR))
		declared_secret_record_path(setup->server.directory, up->secret_file);
	hba = up->has_allow_option ? server_setting(&setup->server, "hba_file") : NULL;
	if (hba != NULL)
		*changed |= hba_allow_members(hba, REPLICATION_ROLE, setup->dbname, setup->networks,
									  setup->network_count);
	if (*changed && up_server_is_running(up))
		(void) server_reload(setup->server.directory);
	return true;
}
