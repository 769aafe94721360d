/*
 * config_location.c
 *	  Find the configuration files of a server on this host.
 *
 * They can be in the data directory, in a Debian cluster, or wherever the server's command line
 * says.  We ask the running server, or else "postgres -C" with the command line of its last start.
 */
#include "local_server_control.h"

#include <unistd.h>

#include "common/string.h"
#include "bin/base/file_io.h"
#include "bin/base/parallel_query.h"

#define RECORDED_OPTIONS_MAX 500

/*
 * Return the value of a setting for a server that starts in "directory" with the command line in
 * "recorded", which has the format of postmaster.opts.  Returns NULL if it could not start.
 */
char *
setting_with_options(const char *directory, const char *recorded, const char *setting)
{
	const char *arguments[RECORDED_OPTIONS_MAX + 1] = {program("postgres"), "-C", setting, "-D", directory};
	const char *start = strchr(recorded, '"');
	char	   *value;

	for (int i = 5; start != NULL && i < RECORDED_OPTIONS_MAX; i++)
	{
		const char *next = strstr(++start, "\" \"");

		arguments[i] =
			pnstrdup(start, Max((next != NULL ? next : strrchr(recorded, '"')) - start, 0));
		start = next != NULL ? next + 2 : NULL;
	}
	return ask_program(arguments, &value) ? value : NULL;
}

/* Keep those of the server's files in *server that "postgres -D" would not find without options. */
static void
use_files(LocalServer *server, const char *const *paths)
{
	if (server->config_directory != NULL &&
		!is_same_directory(server_config_file(server), paths[MAIN_FILE]))
		server->config_directory = NULL;
	memset(server->files, 0, sizeof(server->files));
	for (int i = 0; i < CONFIG_FILES; i++)
	{
		const char *found = i == MAIN_FILE ? server_config_file(server) :
			server_setting(server, config_file_settings[i]);

		if (found != NULL && paths[i] != NULL && !is_same_directory(found, paths[i]))
			server->files[i] = paths[i];
	}
}

/*
 * Set server->config_directory and server->files.  "conn" is a session on that server, or NULL.
 * Exits if that session fails.  If nothing is known, the files are assumed in the data directory.
 */
void
server_locate_config(LocalServer *server, PGconn *conn)
{
	const char *given = server->config_directory;
	const char *paths[CONFIG_FILES] = {NULL};
	const char *recorded = NULL;
	const char *data;

	if (server->directory == NULL)
		return;
	if (given == NULL)
		server->config_directory = debian_find_cluster(server->directory);
	else if (!pg_str_endswith(parent_directory(given), "/" PG_MAJORVERSION))
	{
		/* --config-dir names no Debian cluster, so it means what "postgres -D" means. */
		server->config_directory = NULL;
		for (int i = 0; i < CONFIG_FILES; i++)
			server->files[i] = setting_with_options(given, "", config_file_settings[i]);
		if (server->files[MAIN_FILE] == NULL)
			pg_fatal("directory \"%s\" of --config-dir has no valid postgresql.conf", given);
	}
	if (given == NULL && conn == NULL && geteuid() != 0 &&
		(server->config_directory == NULL ||
		 file_permits(psprintf("%s/postgresql.conf", server->directory), F_OK)))
		recorded = file_read_if_possible(psprintf("%s/postmaster.opts", server->directory));

	/* The usual command line needs no program.  That of a copy may lead to another server. */
	if (recorded != NULL && strstr(recorded, psprintf("postgres \"-D\" \"%s\"\n", server->directory)) != NULL)
		server->config_directory = recorded = NULL;
	data = recorded != NULL ? setting_with_options(server->directory, recorded, "data_directory") : NULL;
	for (int i = 0; i < CONFIG_FILES; i++)
	{
		if (conn != NULL)
			paths[i] = sql_get_value_or_exit(conn, psprintf("SHOW %s", config_file_settings[i]));
		else if (data != NULL && is_same_directory(data, server->directory))
			paths[i] = setting_with_options(server->directory, recorded, config_file_settings[i]);
	}
	if (paths[MAIN_FILE] != NULL)
		use_files(server, paths);
}
