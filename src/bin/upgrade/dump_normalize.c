/*
 * dump_normalize.c
 *	  Normalize pg_dump output, so that schemas can be compared across major versions.
 *
 * schema_diff.c dumps both clusters with the new version's pg_dump, but identical schemas still
 * produce different text.  A newer server has additional features, such as named NOT NULL
 * constraints.  Also, pg_upgrade has parsed every expression again from the old version's output,
 * after which it may be printed differently.  This file removes those differences.
 */
#include "dump_normalize.h"

#include <ctype.h>

#define OBJECT_HEADER_PREFIX			"-- Name: "

/* ---- normalizing one line, in place ---- */

static void
remove_substring(char *line, const char *substring)
{
	for (char *pos = line; (pos = strstr(pos, substring)) != NULL;)
		memmove(pos, pos + strlen(substring), strlen(pos + strlen(substring)) + 1);
}

/* Remove the names of NOT NULL constraints, which exist only from PostgreSQL 18 on. */
static void
strip_not_null_names(char *line)
{
	static const char before[] = "CONSTRAINT ";
	static const char not_null[] = " NOT NULL";
	char	   *begin = line;

	while ((begin = strstr(begin, before)) != NULL)
	{
		char	   *end = begin + strlen(before);

		if (*end == '"')
			for (end++; *end != '\0' && (*end != '"' || *++end == '"'); end++);
		else
			end += strcspn(end, " ");
		if (strncmp(end, not_null, strlen(not_null)) == 0)
			memmove(begin, end + 1, strlen(end + 1) + 1);
		begin++;
	}
}

/*
 * Remove MAINTAIN, added in PostgreSQL 17, from a GRANT, REVOKE or ALTER DEFAULT PRIVILEGES line.
 * Replace the full list of the remaining table privileges with ALL.
 */
static void
normalize_privileges(char *line)
{
	static const char all[] = "SELECT,INSERT,REFERENCES,DELETE,TRIGGER,TRUNCATE,UPDATE ON";
	char	   *pos;

	if (strncmp(line, "GRANT ", 6) != 0 && strncmp(line, "REVOKE ", 7) != 0 &&
		strncmp(line, "ALTER DEFAULT PRIVILEGES ", 25) != 0)
		return;
	remove_substring(line, ",MAINTAIN");
	remove_substring(line, "MAINTAIN,");
	pos = strstr(line, all);
	if (pos != NULL)
	{
		memcpy(pos, "ALL ON", 6);
		memmove(pos + 6, pos + strlen(all), strlen(pos + strlen(all)) + 1);
	}
}

/*
 * Rewrite constants like "'-1'::integer" as "- 1".  PostgreSQL prints the expression -1::integer as
 * "- 1", but prints "'-1'::integer" after it has parsed that output again.
 */
static void
normalize_negative_numbers(char *line)
{
	static const char *const types[] = {"'::integer", "'::bigint", "'::numeric"};

	for (char *pos = line; (pos = strstr(pos, "'-")) != NULL; pos++)
	{
		char	   *end = pos + 2 + strspn(pos + 2, "0123456789.");

		for (size_t i = 0; i < lengthof(types); i++)
		{
			size_t		length = strlen(types[i]);

			if (strncmp(end, types[i], length) != 0)
				continue;
			memmove(end, end + length, strlen(end + length) + 1);
			pos[0] = '-';
			pos[1] = ' ';
			break;
		}
	}
}

/* Strip leading zeros after the slash in pg_lsn constants; PostgreSQL 19 pads to eight digits. */
static void
normalize_lsn_literals(char *line)
{
	static const char type[] = "'::pg_lsn";

	for (char *pos = line; (pos = strstr(pos, "/0")) != NULL;)
	{
		size_t		zeros = strspn(++pos, "0");

		if (strncmp(pos + strspn(pos, "0123456789ABCDEF"), type, strlen(type)) == 0)
			memmove(pos, pos + zeros, strlen(pos + zeros) + 1);
	}
}

/*
 * If the text starts with a cast to text, varchar, inet or cidr (or their array types), return the
 * length of the cast, otherwise 0.  PostgreSQL may print such a cast on a whole array or on each
 * element.
 */
static size_t
ignorable_cast_length(const char *text)
{
	static const char *const types[] = {"text", "character varying", "inet", "cidr"};

	if (strncmp(text, "::", 2) != 0)
		return 0;
	for (size_t i = 0; i < lengthof(types); i++)
	{
		size_t		length = 2 + strlen(types[i]);

		if (strncmp(text + 2, types[i], length - 2) != 0)
			continue;
		if (strncmp(text + length, "[]", 2) == 0)
			length += 2;
		if (!isalnum((unsigned char) text[length]) && text[length] != '_')
			return length;
	}
	return 0;
}

/*
 * Remove parentheses and ignorable casts outside quotes, and a trailing comma.  Parentheses do not
 * survive a dump and restore: "(a AND b) AND c" becomes "a AND b AND c".
 */
static void
strip_parentheses_and_casts(char *line)
{
	char	   *to = line;
	char		quote = '\0';

	for (const char *from = line; *from != '\0';)
	{
		size_t		cast = quote == '\0' ? ignorable_cast_length(from) : 0;

		from += cast;
		if (cast > 0)
			continue;
		if (quote != '\0')
			quote = *from == quote ? '\0' : quote;
		else if (*from == '\'' || *from == '"')
			quote = *from;
		if (quote != '\0' || (*from != '(' && *from != ')'))
			*to++ = *from;
		from++;
	}
	if (to > line && to[-1] == ',')
		to--;					/* the last item of a list has no comma */
	*to = '\0';
}

/* ---- normalizing one object ---- */

static bool
starts_with_any(const char *line, const char *const *prefixes, size_t count)
{
	for (size_t i = 0; i < count; i++)
	{
		if (strncmp(line, prefixes[i], strlen(prefixes[i])) == 0)
			return true;
	}
	return false;
}

/* Return true if pg_dump's "-- Name:" line has one of the given object types. */
static bool
object_has_type(const char *name, const char *const *types, size_t count)
{
	const char *type = strstr(name, "; Type: ");

	return type != NULL && starts_with_any(type + strlen("; Type: "), types, count);
}

/*
 * Return true if this line of a dump may differ between the clusters and must be ignored:
 *
 * - session settings, and \restrict with its random key
 * - the upgrade's publications (publications_and_slots.c, replica_identity.c)
 * - trigger states, and the schema comment that records them (sync_trigger_states.c)
 * - CLUSTER ON, which is copied at the cutover (clustered_indexes.c)
 * - the replication role, which each cluster manages itself
 * - privileges on built-in functions, whose arguments differ between versions
 */
static bool
is_cluster_specific_line(const char *line)
{
	static const char *const other[] = {"SET ", "SELECT pg_catalog.set_config", "\\restrict",
	"\\unrestrict"};

	return starts_with_any(line, other, lengthof(other)) ||
		(strstr(line, "PUBLICATION") != NULL && strstr(line, UPGRADE_NAME) != NULL) ||
		(strncmp(line, "ALTER TABLE ", 12) == 0 &&
		 (strstr(line, " TRIGGER ") != NULL || strstr(line, " CLUSTER ON ") != NULL)) ||
		strncmp(line, "ALTER EVENT TRIGGER ", 20) == 0 ||
		strstr(line, "SCHEMA " UPGRADE_NAME "; Type: COMMENT") != NULL ||
		strstr(line, "COMMENT ON SCHEMA " UPGRADE_NAME " IS") != NULL ||
		strstr(line, REPLICATION_ROLE) != NULL || strstr(line, " ON FUNCTION pg_catalog.") != NULL ||
		strstr(line, "; Schema: pg_catalog;") != NULL;
}

/*
 * Return the normalized text of one object in a dump, or an empty string if nothing is left to
 * compare.  The query of a view, rule or SQL-standard function body is replaced by its digest.  The
 * input is modified.
 */
static char *
normalize_object(char *object)
{
	static const char *const queries[] = {"VIEW;", "MATERIALIZED VIEW;", "RULE;"};
	static const char *const routines[] = {"FUNCTION;", "PROCEDURE;"};
	static const char *const triggers[] = {"TRIGGER;"};
	PQExpBuffer text = createPQExpBuffer();
	char	   *name = strsep(&object, "\n");
	bool		has_parents = object != NULL && strstr(object, "\nINHERITS (") != NULL;
	bool		is_routine = object_has_type(name, routines, lengthof(routines));
	bool		in_query = object_has_type(name, queries, lengthof(queries));
	PQExpBuffer query = createPQExpBuffer();

	if (!is_cluster_specific_line(name))
		appendPQExpBuffer(text, "%s\n", name);
	for (char *line; (line = strsep(&object, "\n")) != NULL;)
	{
		in_query = in_query || strcmp(line, "BEGIN ATOMIC") == 0;
		if (strncmp(line, "--", 2) == 0 || is_cluster_specific_line(line))
			continue;
		if (in_query || !is_routine)
		{
			normalize_negative_numbers(line);
			normalize_lsn_literals(line);
		}
		if (in_query)
		{
			appendPQExpBuffer(query, "%s\n", line);
			continue;
		}
		strip_not_null_names(line);
		normalize_privileges(line);
		/* Before PostgreSQL 18, a dump does not show whether NOT NULL is inherited. */
		if (has_parents && strncmp(line, "    NOT NULL ", 13) == 0)
			continue;
		if (has_parents)
			remove_substring(line, " NOT NULL");
		if (!is_routine)
			strip_parentheses_and_casts(line);
		if (line[0] != '\0')
			appendPQExpBuffer(text, "%s\n", line);
	}
	if (in_query && text->len > 0)
		appendPQExpBuffer(text, "its query (%016llx)\n", (unsigned long long) hash_dumped_query_text(query->data));
	destroyPQExpBuffer(query);

	/*
	 * Ignore a trigger entry that has only its header left.  pg_dump emits such an entry for a
	 * partition whose trigger state differs from the parent's.
	 */
	if (object_has_type(name, triggers, lengthof(triggers)) && text->len == strlen(name) + 1)
		resetPQExpBuffer(text);
	return text->data;
}

/* ---- splitting a dump into objects ---- */

/*
 * Split a plain-text schema dump into objects, and return their normalized texts in sorted order.
 * The input is modified.  The caller frees the array and its strings.
 */
SchemaObjects
dump_split_into_normalized_objects(char *dump)
{
	SchemaObjects objects = {0};
	int			capacity = 0;
	char	   *begin = strstr(dump, "\n" OBJECT_HEADER_PREFIX);

	while (begin != NULL)
	{
		char	   *end = strstr(++begin, "\n" OBJECT_HEADER_PREFIX);
		char	   *text;

		if (end != NULL)
			*end = '\0';
		text = normalize_object(begin);
		begin = end;
		if (text[0] == '\0')
			continue;
		if (objects.count == capacity)
		{
			capacity = capacity * 2 + 1000;
			objects.texts = pg_realloc(objects.texts, capacity * sizeof(char *));
		}
		objects.texts[objects.count++] = text;
	}
	qsort(objects.texts, objects.count, sizeof(char *), pg_qsort_strcmp);
	return objects;
}
