/*
 * plain_config.c
 *	  Rewrite a member's configuration files for running without the library.
 *
 * The library supplies some settings in memory only: the primary to stream from, the certificate,
 * the replay delay, and the limits that recovery requires.  We write their equivalents to
 * postgresql.auto.conf, where the cluster-wide settings already are.  postgresql.conf belongs to
 * the user, so a line that the user wrote there is overridden, never edited.
 *
 * All relative paths are in the data directory.  I/O errors terminate the program.
 */
#include "uninstall.h"

#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "bin/cluster/client_config_formats.h"
#include "bin/host/setup.h"
#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "common/string.h"
#include "net/messages_matched_by_cli.h"

/* Copies of files in the key directory that the plain server still needs. */
#define STANDBY_PASSFILE	"standby.pgpass"
#define STANDBY_ROOT_CERT	"standby_root.crt"

#define LIBRARIES_SETTING	"shared_preload_libraries"

static bool
uses_cluster_certificate(const Uninstall *uninstall)
{
	return is_same_value(uninstall_current_setting(uninstall, "ssl_cert_file"), PGQ_KEY_DIR_SERVER_PEM) &&
		file_exists(PGQ_KEY_DIR_SERVER_PEM);
}

/* Return true if writing "text" to the file would destroy nothing. */
static bool
is_absent_or_equal(const char *path, const char *text)
{
	return !file_exists(path) || is_same_value(file_read_if_possible(path), text);
}

/*
 * Store the cluster's certificate and its key as two files, and add their settings.  Debian's
 * pg_upgradecluster copies them only under the default names, but the user may have such files.
 */
static void
keep_cluster_certificate(const Uninstall *uninstall, Settings *settings)
{
	const char *text = file_read_text_if_exists(PGQ_KEY_DIR_SERVER_PEM);
	const char *key = strstr(text, "-----BEGIN PRIVATE KEY");
	const char *cert_file = PGQ_DEFAULT_CERT_FILE;
	const char *key_file = PGQ_DEFAULT_KEY_FILE;

	if (key == NULL)
		pg_fatal("file \"%s\" has no private key", PGQ_KEY_DIR_SERVER_PEM);
	text = pnstrdup(text, key - text);
	while (!is_absent_or_equal(cert_file, text) || !is_absent_or_equal(key_file, key))
	{
		cert_file = psprintf("cluster_%s", cert_file);
		key_file = psprintf("cluster_%s", key_file);
	}
	file_write_secret(resolve_in_directory(uninstall->server.directory, key_file), key);
	file_write_secret(resolve_in_directory(uninstall->server.directory, cert_file), text);
	settings_add(settings, "ssl_cert_file", cert_file);
	settings_add(settings, "ssl_key_file", key_file);
}

/*
 * Check that the configuration can be rewritten.  Logs an error and returns false if not.
 */
bool
plain_config_check(const Uninstall *uninstall)
{
	if (server_setting(&uninstall->server, "hba_file") == NULL)
		return refuse("the configuration files of this server cannot be read",
					  "Correct the errors that pg_file_settings shows.");
	if (uninstall->library_loaded &&
		setting_is_on_command_line(uninstall->local, LIBRARIES_SETTING))
		return refuse(LIBRARIES_SETTING " is set on the command line of the server",
					  "Move the setting to postgresql.conf, and restart the server.");
	return true;
}

/* Copy a secret file within the data directory.  Returns false if the source does not exist. */
static bool
copy_secret(const Uninstall *uninstall, const char *from, const char *to)
{
	const char *text = file_read_text_if_exists(from);

	if (text != NULL)
		file_write_secret(resolve_in_directory(uninstall->server.directory, to), text);
	return text != NULL;
}

static void
update_auto_conf(const Uninstall *uninstall, const char *const *drop, const Settings *settings)
{
	const char *path = resolve_in_directory(uninstall->server.directory, AUTO_CONF_FILE);

	conf_update_file(path, drop, settings);
}

/* Return the list in one spelling, so that two of them can be compared. */
static const char *
canonical_list(const char *list)
{
	const char *result = "";

	for (const char *name; list != NULL && (name = next_name(&list)) != NULL;)
		result = psprintf("%s\n%s", result, name);
	return result;
}

/*
 * Give a setting a value.  If the other files have that value, we remove the setting from
 * postgresql.auto.conf, where it would hide their later edits.
 */
static void
set_or_release(const Uninstall *uninstall, const char *name, const char *value)
{
	const char *const drop[] = {name, NULL};
	const char *other = sql_get_value_or_exit(uninstall->local,
											  psprintf("SELECT setting FROM pg_file_settings WHERE lower(name) = '%s'"
													   " AND sourcefile !~ '/" AUTO_CONF_FILE "$' ORDER BY seqno DESC", name));
	Settings	settings = {0};

	if (strcmp(canonical_list(other), canonical_list(value)) != 0)
		settings_add(&settings, name, value);
	update_auto_conf(uninstall, drop, &settings);
	if (settings.count > 0 && other != NULL)
		printf("%s = '%s' in " AUTO_CONF_FILE " overrides the value in postgresql.conf\n", name, value);
}

/* ---- before the restart ---- */

/* Keep TLS on, with the same certificate, so that clients and standbys can still connect. */
static void
add_tls_settings(const Uninstall *uninstall, Settings *settings)
{
	if (uses_cluster_certificate(uninstall))
		keep_cluster_certificate(uninstall, settings);
	if (is_same_value(uninstall_current_setting(uninstall, "ssl"), "on") &&
		!is_same_value(server_setting(&uninstall->server, "ssl"), "on"))
		settings_add(settings, "ssl", "on");
}

/* Derive primary_conninfo from quorum.conninfo, copying the files of pg_quorum that it names. */
static char *
build_primary_conninfo(const Uninstall *uninstall)
{
	PQconninfoOption *options = PQconninfoParse(uninstall_current_setting(uninstall, "quorum.conninfo"), NULL);
	PQExpBuffer text = createPQExpBuffer();

	append_conninfo_keyword(text, "host", uninstall->primary_host);
	append_conninfo_keyword(text, "port", uninstall->primary_port);
	append_conninfo_keyword(text, "application_name", uninstall->node_name);
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		const char *value = o->val;

		if (is_same_value(value, PGQ_KEY_DIR_PASSFILE) || is_same_value(value, PGQ_PLAIN_PASSFILE))
			value = copy_secret(uninstall, value, STANDBY_PASSFILE) ? STANDBY_PASSFILE : NULL;
		else if (is_same_value(value, PGQ_KEY_DIR_ROOT_CERT))
			value = copy_secret(uninstall, value, STANDBY_ROOT_CERT) ? STANDBY_ROOT_CERT : NULL;
		if (value != NULL)
			append_conninfo_keyword(text, o->keyword, value);
	}
	PQconninfoFree(options);
	return text->data;
}

/* A hot standby does not start if one of these settings is lower than on its primary. */
static void
add_recovery_limits(const Uninstall *uninstall, Settings *settings)
{
	bool		intact;
	ControlFileData *control = get_controlfile(uninstall->server.directory, &intact);
	const struct
	{
		const char *name;
		int			needed;
	}			limits[] = {
		{"max_connections", control->MaxConnections},
		{"max_worker_processes", control->max_worker_processes},
		{"max_wal_senders", control->max_wal_senders},
		{"max_prepared_transactions", control->max_prepared_xacts},
		{"max_locks_per_transaction", control->max_locks_per_xact}
	};

	for (size_t i = 0; intact && i < lengthof(limits); i++)
	{
		const char *configured = server_setting(&uninstall->server, limits[i].name);

		if (configured != NULL && atoi(configured) < limits[i].needed)
			settings_add(settings, limits[i].name, psprintf("%d", limits[i].needed));
	}
}

static void
add_standby_settings(const Uninstall *uninstall, Settings *settings)
{
	const char *delay = uninstall_current_setting(uninstall, "quorum.replay_delay");

	settings_add(settings, "primary_conninfo", build_primary_conninfo(uninstall));
	settings_add(settings, "primary_slot_name", uninstall->standby_slot);
	if (atoi(delay) > 0)
		settings_add(settings, "recovery_min_apply_delay", delay);
	add_recovery_limits(uninstall, settings);
}

/* Remove pg_quorum from shared_preload_libraries, keeping all other libraries. */
static void
remove_from_preload_libraries(const Uninstall *uninstall)
{
	const char *list = server_setting(&uninstall->server, LIBRARIES_SETTING);
	PQExpBuffer kept = createPQExpBuffer();
	bool		found = false;
	char	   *name;

	while (list != NULL && (name = next_name(&list)) != NULL)
	{
		const char *file = last_dir_separator(name) != NULL ? last_dir_separator(name) + 1 : name;

		if (is_same_value(file, "pg_quorum") || is_same_value(file, "pg_quorum.so"))
			found = true;
		else
			appendPQExpBuffer(kept, strchr(name, ',') ? "%s\"%s\"" : "%s%s", kept->len > 0 ? ", " : "", name);
	}
	if (found)
		set_or_release(uninstall, LIBRARIES_SETTING, kept->data);
}

/*
 * Write the settings with which the server runs without the library after its next restart.  The
 * quorum.* settings stay, because the running library still needs them.
 */
void
plain_config_prepare_restart(const Uninstall *uninstall)
{
	static const char *const certificate_settings[] = {"ssl_cert_file", "ssl_key_file", NULL};
	bool		names_cluster_certificate =
		is_same_value(config_system_value(uninstall->server.directory, "ssl_cert_file"), PGQ_KEY_DIR_SERVER_PEM);
	Settings	settings = {0};

	add_tls_settings(uninstall, &settings);
	if (uninstall->standby_slot != NULL)
		add_standby_settings(uninstall, &settings);
	update_auto_conf(uninstall, names_cluster_certificate ? certificate_settings : NULL, &settings);
	remove_from_preload_libraries(uninstall);
}

/* ---- after the restart ---- */

static bool
starts_with(const char *line, const char *prefix)
{
	return pg_strncasecmp(line + strspn(line, " \t"), prefix, strlen(prefix)) == 0;
}

static void
remove_quorum_settings(const char *path)
{
	char	   *rest = file_read_text_if_exists(path);
	PQExpBuffer text = createPQExpBuffer();
	char	   *line;

	if (rest == NULL)
		return;
	while ((line = strsep(&rest, "\n")) != NULL)
	{
		if (!starts_with(line, "quorum."))
			appendPQExpBuffer(text, "%s%s", line, rest != NULL ? "\n" : "");
	}
	file_write_durably_or_exit(path, text->data);
}

/* The lines of INHERITED_CONF, which of them can hold a secret, and which take effect. */
static const char inherited_sql[] =
"SELECT name, setting, name ~* '[.]|_command$|conninfo$' AS is_private,"
" NOT EXISTS (SELECT FROM pg_file_settings WHERE lower(name) = lower(f.name) AND seqno > f.seqno) AS is_last"
" FROM pg_file_settings f WHERE sourcefile ~ '/" INHERITED_CONF "$' ORDER BY seqno";

/*
 * Remove INHERITED_CONF, which Debian's tools neither copy nor delete.  Its lines replace the
 * directive in postgresql.conf.  Outside the data directory, other users may read that file, so
 * possible secrets go to postgresql.auto.conf instead.  Returns false if the file has to stay.
 */
static bool
merge_inherited_file(const Uninstall *uninstall, const char *path)
{
	const char *main_file = server_config_file(&uninstall->server);
	bool		is_public = !path_is_prefix_of_path(uninstall->server.directory, main_file);
	const char *text = file_read_text_if_exists(main_file);
	PGresult   *rows = sql_get_rows(uninstall->local, inherited_sql);
	PQExpBuffer lines = createPQExpBuffer();
	PQExpBuffer merged = createPQExpBuffer();
	Settings	secrets = {0};

	if (rows == NULL)
		exit(EXIT_DEGRADED);
	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *name = result_field(rows, i, "name");
		const char *value = PQgetvalue(rows, i, PQfnumber(rows, "setting"));

		if (!is_public || !is_true(result_field(rows, i, "is_private")))
			conf_append_line(lines, name, value, "\\n");
		else if (strchr(value, '\n') != NULL)
			return false;		/* ALTER SYSTEM would break a file with this value */
		else if (is_true(result_field(rows, i, "is_last")))
			settings_add(&secrets, name, value);
	}
	for (char *rest = pg_strdup(text), *line, *name, *value; (line = strsep(&rest, "\n")) != NULL;)
	{
		if (config_parse_setting(line, true, &name, &value) == NULL &&
			pg_str_endswith(value, INHERITED_CONF))
			appendPQExpBufferStr(merged, lines->data);
		else
			appendPQExpBuffer(merged, "%s%s", line, rest != NULL ? "\n" : "");
	}
	if (strcmp(merged->data, text) == 0)
		return PQntuples(rows) == 0 && unlink(path) == 0;
	if (!file_permits(main_file, W_OK))
		return false;
	update_auto_conf(uninstall, NULL, &secrets);
	file_write_durably_or_exit(main_file, merged->data);
	return unlink(path) == 0;
}

/* Return true if the pg_hba.conf line is a rule for exactly this role. */
static bool
is_rule_for_role(const char *line, const char *role)
{
	return starts_with(line, "host") && strstr(line, psprintf(" %s ", role)) != NULL &&
		strchr(line, ',') == NULL && strchr(line, '#') == NULL;
}

/*
 * Append the lines of a pg_hba.conf file to "text", except our marker lines and the rules for dropped
 * roles.  The cluster-wide rules become ordinary lines, also if they are in an included file.
 */
static void
append_plain_rules(PQExpBuffer text, char *rest, bool keep_role)
{
	char	   *included = NULL;
	char	   *line;

	while ((line = strsep(included != NULL ? &included : &rest, "\n")) != NULL)
	{
		if (starts_with(line, "include_if_exists ") && strstr(line, "/pg_quorum.hba\"") != NULL)
			included = file_read_text_if_exists("pg_quorum.hba");
		else if (!starts_with(line, PGQ_HBA_BEGIN) && !starts_with(line, PGQ_HBA_END) &&
				 !starts_with(line, HBA_MEMBERS_COMMENT) && !is_rule_for_role(line, PROXY_ROLE) &&
				 (keep_role || !is_rule_for_role(line, REPLICATION_ROLE)))
			appendPQExpBuffer(text, "%s%s", line, rest != NULL || included != NULL ? "\n" : "");
	}
}

/*
 * Remove what only the library needed from the configuration files.  The caller must
 * reload the server.
 */
void
plain_config_clean_up(const Uninstall *uninstall)
{
	static const char *const written[] = {"port", "listen_addresses", "synchronized_standby_slots"};
	const char *path = uninstall_current_setting(uninstall, "hba_file");
	const char *rules = file_read_text_if_exists(path);
	const char *inherited = conf_inherited_path(&uninstall->server);
	PQExpBuffer text = createPQExpBuffer();

	/* On a standby, the role's rules are needed after a promotion. */
	append_plain_rules(text, rules != NULL ? pg_strdup(rules) : NULL,
					   uninstall->keep_role || !uninstall->is_primary);
	if (rules != NULL && strcmp(rules, text->data) != 0)
	{
		if (file_permits(path, W_OK))
			file_write_durably_or_exit(path, text->data);
		else
			printf("%s is read-only, and keeps the rules for the members' roles\n", path);
	}

	/* A server that never was a member has its own value. */
	if (file_exists("pg_quorum/state"))
		set_or_release(uninstall, "synchronous_standby_names", "");
	for (size_t i = 0; i < lengthof(written); i++)
	{
		const char *value = config_system_value(uninstall->server.directory, written[i]);

		if (value != NULL)
			set_or_release(uninstall, written[i], value);
	}
	remove_quorum_settings(resolve_in_directory(uninstall->server.directory, AUTO_CONF_FILE));
	remove_quorum_settings(inherited);
	if (file_exists(inherited) && !merge_inherited_file(uninstall, inherited))
		printf("%s could not be merged into postgresql.conf; Debian's tools neither copy nor delete it\n", inherited);
}
