/*
 * schema_diff.c
 *	  In which objects the schema of a database differs between two clusters.
 */
#include "schema_diff.h"

#include <unistd.h>

#include "fe_utils/string_utils.h"

#include "bin/cluster/leader.h"

/* Into a file: a server may have warnings for each session, and the program prints them. */
static bool
read_schema(const Sides *sides, const Side *side, const char *database, Objects *objects)
{
	PQExpBuffer target = createPQExpBuffer();
	char	   *path = prepare_path(sides->prepare->server.directory, "pg_quorum.schema");
	const char *arguments[] = {psprintf("%s/pg_dump", sides->prepare->major.bindir), "-w", "-d", NULL,
		"-f", path, "--schema-only", "--no-subscriptions", "--exclude-schema=quorum", NULL};
	const char *options = psprintf(MAY_WRITE " %s", session_quietly(side->release));
	char	   *text = NULL;

	appendPQExpBuffer(target, "%s dbname=", side->conninfo);
	appendConnStrVal(target, database);
	arguments[3] = target->data;
	file_write_secret(path, "");	/* options of a user mapping may have a password */
	if (run_client_with_safe_options(arguments, options, run_program, NULL, NULL))
		text = file_read(path);
	(void) unlink(path);
	destroyPQExpBuffer(target);
	if (text == NULL)
		return false;
	*objects = wording_objects(text);
	free(text);
	return true;
}

static void
drop_objects(Objects *objects)
{
	for (int i = 0; i < objects->count; i++)
		free(objects->texts[i]);
	free(objects->texts);
	*objects = (Objects) {0};
}

/* Moves those that only one of two sorted lists has into `found`. */
static void
take_differences(Objects *old, Objects *new, Objects *found)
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

/* What both have; `first` gets smaller. */
static void
keep_common(Objects *first, const Objects *second)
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

bool
alike_compare(const Sides *sides, const char *database, Objects *found)
{
	bool		again = found->texts != NULL;
	Objects		old = {0};
	Objects		new = {0};
	Objects		now = {0};
	bool		read = read_schema(sides, &sides->old, database, &old) &&
		read_schema(sides, &sides->new, database, &new);

	if (read)
		take_differences(&old, &new, &now);
	drop_objects(&old);
	drop_objects(&new);
	if (!again)
		*found = now;
	else if (read)
		keep_common(found, &now);
	if (again)
		drop_objects(&now);
	return read;
}

/*
 * Both clusters may have an object of that name: then the next text is its other one, and the line
 * in which the two differ says more.
 */
void
alike_report(const char *database, const Objects *found)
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
	pg_log_error("the schema of database \"%s\" has changed on one side only", database);
	if (same > name)
		pg_log_error_detail("The first difference is: %.*s: %.*s", (int) name - 3, text + 3,
							(int) strcspn(text + same, "\n"), text + same);
	else
		pg_log_error_detail("The first difference is: %.*s", (int) name - 3, text + 3);
	pg_log_error_hint("Run the same command on the other side. In the cluster that follows, begin the session "
					  "with PGOPTIONS='" MAY_WRITE "'.");
}
