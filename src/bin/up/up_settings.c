/*
 * up_settings.c
 *	  Apply changes of --set and --allow to an existing member.
 *
 * We record the declared settings in the key directory, which is not copied to other members.  A
 * later run writes only what has changed in the declaration since.  It therefore does not undo
 * ALTER SYSTEM or "pg_quorum settings" at each start.
 */
#include "up.h"

#include "bin/host/declared_secret.h"
#include "bin/host/member_keys.h"

#define RECORD_FILE		PGQ_KEY_DIR "/declared.conf"

/*
 * Check the values of --set, and add pg_quorum to shared_preload_libraries if that is declared.
 * Logs an error and returns false for a setting that the command derives from other options.
 */
bool
up_complete_settings(Settings *settings)
{
	static const char *const derived[] = {"port", "quorum.address", "quorum.node_name",
	"quorum.conninfo", "quorum.secret_file"};

	for (int i = 0; i < settings->count; i++)
	{
		const char *value = settings->values[i];

		for (size_t j = 0; j < lengthof(derived); j++)
			if (pg_strcasecmp(settings->names[i], derived[j]) == 0)
				return refuse("%s cannot be changed with --set",
							  "The command derives this setting from its own options. Use --port, "
							  "--address, --name or --secret-file instead.", derived[j]);
		if (pg_strcasecmp(settings->names[i], "shared_preload_libraries") == 0 &&
			!library_list_has_pg_quorum(value))
			settings->values[i] = psprintf("%s%spg_quorum", value, value[0] != '\0' ? ", " : "");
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
	PQExpBuffer text = createPQExpBuffer();

	conf_append_settings(text, &up->setup.extra);
	key_directory_create(up->setup.server.directory);
	file_write_secret(up_path(up, RECORD_FILE), text->data);
	destroyPQExpBuffer(text);
	declared_secret_record_path(up->setup.server.directory, up->secret_file);
}

/*
 * Compare the declaration with the record.  Stores the new and changed settings in *changes, and
 * the names of those that are no longer declared in "dropped".  Returns true if there are any.
 */
static bool
compare_with_record(const Up *up, Settings *changes, const char **dropped)
{
	static Setup recorded;
	const Settings *declared = &up->setup.extra;
	int			count = 0;

	settings_add_from_file_text(&recorded.extra, file_read_text_if_exists(up_path(up, RECORD_FILE)),
								RECORD_FILE);
	for (int i = 0; i < declared->count; i++)
	{
		const char *name = declared->names[i];
		const char *value = setup_given_value(&up->setup, name, NULL);
		const char *before = setup_given_value(&recorded, name, NULL);

		if (before == NULL || strcmp(before, value) != 0)
			settings_add(changes, name, value);
	}
	for (int i = 0; i < recorded.extra.count; i++)
	{
		const char *name = recorded.extra.names[i];

		if (setup_given_value(&up->setup, name, NULL) != NULL)
			continue;

		/* A member does not work with PostgreSQL's defaults for these two. */
		if (pg_strcasecmp(name, "shared_preload_libraries") == 0)
			settings_add(changes, name, "pg_quorum");
		else if (pg_strcasecmp(name, "listen_addresses") == 0)
			settings_add(changes, name, listen_addresses_override_for_host(up->self.host, ""));
		else
			dropped[count++] = name;
	}
	dropped[count] = NULL;
	return count + changes->count > 0;
}

/* Write the changes, unless PostgreSQL would not start with them. */
static bool
write_settings(const Up *up, const Settings *changes, const char *const *dropped)
{
	const char *path = up_path(up, "postgresql.auto.conf");
	const char *before = file_read_text_if_exists(path);

	settings_warn_about_unknown(changes, NULL);
	conf_update_file(path, dropped, changes);
	if (server_setting(&up->setup.server, "port") == NULL)
	{
		file_write_durably_or_exit(path, before != NULL ? before : "");
		return refuse("PostgreSQL does not accept the settings given with --set",
					  "Check the names and values of --set. The configuration is unchanged.");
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
