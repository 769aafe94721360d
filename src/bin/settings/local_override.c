/*
 * local_override.c
 *	  pg_quorum settings --own: a server goes without the common settings and access rules.
 *
 * It needs no session: the server may let nobody in, or not start.  The files are changed as a
 * person would do it, so the server does not write the same lines again (src/features/settings/apply.c).
 */
#include "bin/cluster/leader.h"
#include "local_override.h"

#include "bin/base/file_io.h"
#include "bin/host/local.h"
#include "net/shared_strings.h"

/* In the file with what was written here a line has a member, a name, a version and a value. */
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

static int
remove_cluster_settings(const char *directory)
{
	const char *path = psprintf("%s/postgresql.auto.conf", directory);
	char	   *written = file_read(psprintf("%s/pg_quorum/settings", directory));
	char	   *rest = file_read(path);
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
		printf("  without %s\n", line);

		/* it would be no member */
		if (pg_strncasecmp(line, "shared_preload_libraries", length) == 0)
			appendPQExpBufferStr(text, "shared_preload_libraries = 'pg_quorum'\n");
	}
	if (count > 0)
		file_write(path, text->data);
	destroyPQExpBuffer(text);
	return count;
}

/* An editor may have changed its end. */
static bool
is_marker_line(const char *line, const char *mark)
{
	size_t		length = strlen(mark);

	return strncmp(line, mark, length) == 0 && line[length + strspn(line + length, " \t\r")] == '\0';
}

/* From release 16 on they stand in a file of their own, which one line names in quotes. */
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
		printf("  without %s\n", line);
	while (rest != NULL && (line = strsep(&rest, "\n")) != NULL)
	{
		if (line[0] != '#' && line[0] != '\0')
			printf("  without %s\n", line);
	}
}

static int
remove_cluster_hba_rules(const char *path)
{
	char	   *rest = path != NULL ? file_read(path) : NULL;
	PQExpBuffer text = createPQExpBuffer();
	bool		inside = false;
	int			count = 0;
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		inside |= is_marker_line(line, PGQ_HBA_BEGIN);
		if (!inside)
			appendPQExpBuffer(text, "%s%s", line, rest != NULL ? "\n" : "");
		else if (line[0] != '#')
		{
			count++;
			print_removed_rules(line);
		}
		inside &= !is_marker_line(line, PGQ_HBA_END);
	}
	if (inside)
		pg_log_warning("\"%s\" lacks the line \"%s\": all behind the common rules has gone, too", path,
					   PGQ_HBA_END);
	if (count > 0)
		file_write(path, text->data);
	destroyPQExpBuffer(text);
	return count;
}

int
remove_cluster_config_locally(const char *directory)
{
	LocalServer server = {.directory = directory};
	char	   *rules;
	int			count;

	find_config_directory(&server);
	rules = server_setting(&server, "hba_file");
	count = remove_cluster_settings(directory) +
		remove_cluster_hba_rules(rules != NULL ? rules : psprintf("%s/pg_hba.conf", directory));
	if (count == 0)
		puts("this server has no common settings or access rules in its files");
	else if (server_reload(directory))
		puts("The server reads its files again. What needs a restart is in force after one.");
	else
		puts("The server does not run: start it.");
	if (count > 0)
		printf("Other members keep them. Correct them on the leader: %s settings --reset=NAME -D DIRECTORY, %s hba remove RULE -D DIRECTORY\n",
			   progname, progname);
	return EXIT_FINE;
}
