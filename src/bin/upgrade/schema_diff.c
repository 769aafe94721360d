/*
 * schema_diff.c
 *	  Compare the schema of a database between the old and the new cluster.
 *
 * Before a cutover, both databases are dumped with the new version's pg_dump, and the normalized
 * definitions (dump_normalize.c) are compared.  This detects DDL that was not replicated.
 */
#include "schema_diff.h"

#include <unistd.h>

#include "bin/cluster/leader_connection.h"

/*
 * Dump the schema of a database and return its normalized objects in *objects.  The dump goes to a
 * file, so that it is not mixed with server warnings that pg_dump prints.
 */
static bool
dump_schema_objects(const ClusterPair *pair, const Cluster *cluster, const char *database,
					SchemaObjects *objects)
{
	PQExpBuffer target = createPQExpBuffer();
	char	   *path = path_join(pair->upgrade->new_server.directory, "pg_quorum.schema");
	const char *arguments[] = {psprintf("%s/pg_dump", pair->upgrade->env.new_bindir), "-w", "-d", NULL,
		"-f", path, "--schema-only", "--no-subscriptions", "--exclude-schema=quorum", NULL};
	const char *options =
		psprintf(WRITE_IN_STANDBY_OPTION " %s", no_triggers_session_options(cluster->version));
	char	   *text = NULL;

	appendPQExpBufferStr(target, cluster->conninfo);
	append_conninfo_keyword(target, "dbname", database);
	arguments[3] = target->data;
	file_write_secret(path, "");	/* keep it private: user mappings may contain passwords */
	if (run_client_with_safe_options(arguments, options, run_program, NULL, NULL))
		text = file_read_text_if_exists(path);
	(void) unlink(path);
	destroyPQExpBuffer(target);
	if (text == NULL)
		return false;
	*objects = dump_split_into_normalized_objects(text);
	free(text);
	return true;
}

static void
free_objects(SchemaObjects *objects)
{
	for (int i = 0; i < objects->count; i++)
		free(objects->texts[i]);
	free(objects->texts);
	*objects = (SchemaObjects) {0};
}

/* Move the objects that occur in only one of two sorted lists into *found. */
static void
move_symmetric_difference(SchemaObjects *old, SchemaObjects *new, SchemaObjects *found)
{
	int			o = 0;
	int			n = 0;

	found->texts = pg_malloc((old->count + new->count + 1) * sizeof(char *));
	while (o < old->count || n < new->count)
	{
		int			order = o == old->count ? 1 : n == new->count ? -1 :
			strcmp(old->texts[o], new->texts[n]);

		if (order != 0)
		{
			char	  **text = order < 0 ? &old->texts[o] : &new->texts[n];

			found->texts[found->count++] = *text;
			*text = NULL;
		}
		o += order <= 0;
		n += order >= 0;
	}
}

/* Remove from "first" the objects that are not in "second".  Both lists must be sorted. */
static void
intersect_objects(SchemaObjects *first, const SchemaObjects *second)
{
	int			count = 0;
	int			s = 0;

	for (int f = 0; f < first->count; f++)
	{
		while (s < second->count && strcmp(second->texts[s], first->texts[f]) < 0)
			s++;
		if (s < second->count && strcmp(second->texts[s], first->texts[f]) == 0)
			first->texts[count++] = first->texts[f];
		else
			free(first->texts[f]);
	}
	first->count = count;
}

/*
 * Find the objects of a database that differ between the two clusters.  Returns false if pg_dump
 * fails.
 *
 * *found must be zeroed before the first call.  On later calls it is reduced to the objects that
 * still differ.  This filters out DDL that had not yet been replicated when a cluster was dumped.
 */
bool
schema_diff_compute(const ClusterPair *pair, const char *database, SchemaObjects *found)
{
	bool		again = found->texts != NULL;
	SchemaObjects old = {0};
	SchemaObjects new = {0};
	SchemaObjects now = {0};
	bool		read = dump_schema_objects(pair, &pair->old, database, &old) &&
		dump_schema_objects(pair, &pair->new, database, &new);

	if (read)
		move_symmetric_difference(&old, &new, &now);
	free_objects(&old);
	free_objects(&new);
	if (!again)
		*found = now;
	else if (read)
		intersect_objects(found, &now);
	if (again)
		free_objects(&now);
	return read;
}

/*
 * Log an error that describes the first difference in *found, which must not be empty.  If the
 * object exists in both clusters, its two definitions are adjacent in the list, and we also show
 * the first line that differs.
 */
void
schema_diff_log_first_difference(const char *database, const SchemaObjects *found)
{
	const char *text = found->texts[0];
	const char *other = found->count > 1 ? found->texts[1] : "";
	size_t		name = strcspn(text, "\n");
	size_t		same = 0;

	while (text[same] != '\0' && text[same] == other[same])
		same++;
	while (same > 0 && text[same - 1] != '\n')
		same--;
	if (text[same] == '\0')
		text = other;
	same += strspn(text + same, " ");
	pg_log_error("the schema of database \"%s\" differs between the old and the new cluster", database);
	if (same > name)
		pg_log_error_detail("The first difference is: %.*s: %.*s", (int) name - 3, text + 3,
							(int) strcspn(text + same, "\n"), text + same);
	else
		pg_log_error_detail("The first difference is: %.*s", (int) name - 3, text + 3);
	pg_log_error_hint("Make the two schemas equal, then run the command again. To change the cluster "
					  "that is read-only, connect with PGOPTIONS='" WRITE_IN_STANDBY_OPTION "'.");
}
