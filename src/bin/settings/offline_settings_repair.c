/*
 * offline_settings_repair.c
 *	  pg_quorum settings --own: remove the cluster-wide configuration from one server.
 *
 * This is the way to recover when a cluster-wide setting or pg_hba.conf rule prevents the server
 * from starting or accepting connections, so it edits the files directly and needs no session.  The
 * server treats the edits like an operator's, and does not write the same lines again
 * (src/features/settings/settings_apply.c).
 */
#include "offline_settings_repair.h"

#include "bin/base/file_io.h"
#include "bin/host/local_server_control.h"
#include "fe_utils/simple_list.h"
#include "net/messages_matched_by_cli.h"

/*
 * Return true if the parameter name, of the given length, is listed in "written", the contents of
 * pg_quorum/settings.  Each line of that file has the tab-separated fields member, name, version
 * and value.
 */
static bool
is_cluster_wide_setting(const char *written, const char *name, size_t length)
{
	for (const char *line = written; line != NULL && *line != '\0';
		 line = strchr(line, '\n') != NULL ? strchr(line, '\n') + 1 : NULL)
	{
		const char *tab = line + strcspn(line, "\t\n");

		if (*tab == '\t' && strcspn(tab + 1, "\t\n") == length &&
			pg_strncasecmp(tab + 1, name, length) == 0)
			return true;
	}
	return false;
}

/*
 * Remove the cluster-wide settings from postgresql.auto.conf, printing each line.  Returns the
 * number removed.
 */
static int
remove_cluster_settings(const char *directory)
{
	const char *path = psprintf("%s/postgresql.auto.conf", directory);
	char	   *written = file_read_text_if_exists(psprintf("%s/pg_quorum/settings", directory));
	char	   *rest = file_read_text_if_exists(path);
	PQExpBuffer text = createPQExpBuffer();
	int			count = 0;
	char	   *line;

	while (written != NULL && (line = strsep(&rest, "\n")) != NULL)
	{
		size_t		length = strcspn(line, " =");

		if (length == 0 || line[0] == '#' || !is_cluster_wide_setting(written, line, length))
		{
			appendPQExpBuffer(text, "%s%s", line, rest != NULL ? "\n" : "");
			continue;
		}
		count++;
		printf("  removed: %s\n", line);

		/* Keep pg_quorum preloaded, or the server would stop being a member. */
		if (pg_strncasecmp(line, "shared_preload_libraries", length) == 0)
			appendPQExpBufferStr(text, "shared_preload_libraries = 'pg_quorum'\n");
	}
	if (count > 0)
		file_write_durably_or_exit(path, text->data);
	destroyPQExpBuffer(text);
	return count;
}

/*
 * Return true if the line is the given marker, ignoring trailing whitespace that an editor may have
 * added.
 */
static bool
is_marker_line(const char *line, const char *mark)
{
	size_t		length = strlen(mark);

	return strncmp(line, mark, length) == 0 && line[length + strspn(line + length, " \t\r")] == '\0';
}

/*
 * Print a line that is being removed from pg_hba.conf.  On PostgreSQL 16 and later the line is an
 * include directive; print the rules in the included file instead.
 */
static void
print_removed_rules(char *line)
{
	static const char include[] = "include_if_exists \"";
	char	   *rest = NULL;

	if (strncmp(line, include, strlen(include)) == 0)
	{
		char	   *name = pg_strdup(line + strlen(include));

		name[strcspn(name, "\"")] = '\0';
		rest = file_read_if_possible(name);
	}
	if (rest == NULL)
		printf("  removed: %s\n", line);
	while (rest != NULL && (line = strsep(&rest, "\n")) != NULL)
	{
		if (line[0] != '#' && line[0] != '\0')
			printf("  removed: %s\n", line);
	}
}

/*
 * Remove the block of cluster-wide rules from the pg_hba.conf at "path".  Returns the number of
 * lines removed, not counting comments and empty lines.  If the block has no end, we cannot tell
 * its rules from the operator's own, so we change nothing, log an error and return -1.
 */
static int
remove_cluster_hba_rules(const char *path)
{
	char	   *rest = path != NULL ? file_read_text_if_exists(path) : NULL;
	PQExpBuffer text = createPQExpBuffer();
	SimpleStringList removed = {0};
	bool		inside = false;
	int			count = 0;
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		inside |= is_marker_line(line, PGQ_HBA_BEGIN);
		if (!inside)
			appendPQExpBuffer(text, "%s%s", line, rest != NULL ? "\n" : "");
		else if (line[0] != '#' && line[0] != '\0')
			simple_string_list_append(&removed, line);
		inside &= !is_marker_line(line, PGQ_HBA_END);
	}
	if (inside)
	{
		pg_log_error("cannot remove the cluster-wide rules, because \"%s\" lacks the line \"%s\"", path, PGQ_HBA_END);
		pg_log_error_hint("Add that line after the cluster-wide rules, and run the command again.");
		return -1;
	}
	for (SimpleStringListCell *cell = removed.head; cell != NULL; cell = cell->next, count++)
		print_removed_rules(cell->val);
	if (count > 0)
		file_write_durably_or_exit(path, text->data);
	destroyPQExpBuffer(text);
	return count;
}

/*
 * Remove the cluster-wide settings and pg_hba.conf rules from the files of the server in
 * "directory", and make it reload them if it is running.  Needs no connection.  Returns the exit
 * code.
 */
int
remove_cluster_wide_config_from_datadir(const char *directory)
{
	LocalServer server = {.directory = directory};
	char	   *rules;
	int			count;

	continue_as_owner("settings", directory, NULL);
	find_config_directory(&server);
	rules = server_setting(&server, "hba_file");
	count = remove_cluster_hba_rules(rules != NULL ? rules : psprintf("%s/pg_hba.conf", directory));
	if (count < 0)
		return EXIT_DEGRADED;
	count += remove_cluster_settings(directory);
	if (count == 0)
		puts("this server has no cluster-wide settings or access rules in its files");
	else if (server_reload(directory))
		puts("The server is reloading its configuration. Some settings may need a restart.");
	else
		puts("The server is not running. Start it.");
	if (count > 0)
		printf("The other members still have these settings and rules. Correct them on the leader: "
			   "%s settings --reset=NAME -D DIRECTORY, %s hba remove RULE -D DIRECTORY\n",
			   progname, progname);
	return EXIT_FINE;
}
