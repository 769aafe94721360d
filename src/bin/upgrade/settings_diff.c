/*
 * settings_diff.c
 *	  Names what clients would miss in the other release: settings, rules, whole databases.
 *
 * Each of two clusters has its own settings, so that one can be tried with others.  What has
 * changed since the copy was made is named before clients go there.
 */
#include "cluster_pair.h"

/* Those that either of the two has set, as the one has them. */
static const char question[] =
"SELECT array_agg(name) AS names, array_agg(current_setting(name, true)) AS list"
" FROM (SELECT name FROM (%s) AS own UNION SELECT unnest($1::text[])) AS s"
" WHERE name NOT IN ('output_plugin_libraries', 'max_active_replication_origins', 'autovacuum_worker_slots')";

static const char differences[] =
"SELECT string_agg(format('%s = %s', name, value), ', ' ORDER BY name)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::text[])) AS f (name, value)"
" WHERE current_setting(name, true) <> value";

#define RULES \
"SELECT array_agg(rule) FROM quorum.hba_rules WHERE rule !~ ' " UPGRADE_NAME " '"

static const char missing_rules[] =
"SELECT string_agg(rule, '; ') FROM unnest($1::text[]) AS r (rule)"
" WHERE rule NOT IN (SELECT rule FROM quorum.hba_rules)";

static void
show_settings(const Side *from, const Side *to)
{
	char	   *sql = psprintf(question, convert_settings_question);
	const char *values[2] = {"{}", NULL};
	PGresult   *theirs = query_checked(to->leader, sql, 1, values, STATEMENT_TIMEOUT_MS);
	PGresult   *ours;
	char	   *found;

	values[0] = theirs != NULL ? result_field(theirs, 0, "names") : NULL;
	ours = values[0] != NULL ? query_checked(from->leader, sql, 1, values, STATEMENT_TIMEOUT_MS) : NULL;
	if (ours != NULL)
	{
		values[0] = result_field(ours, 0, "names");
		values[1] = result_field(ours, 0, "list");
		found = query_value(to->leader, differences, 2, values, STATEMENT_TIMEOUT_MS);
		if (found != NULL)
			printf("PostgreSQL %d has other values of these settings: %s\n", to->release, found);
	}
	PQclear(theirs);
	PQclear(ours);
}

static void
show_rules(const Side *from, const Side *to)
{
	const char *rules = sql_get_value(from->leader, RULES);
	char	   *found = rules == NULL ? NULL :
		query_value(to->leader, missing_rules, 1, &rules, STATEMENT_TIMEOUT_MS);

	if (found != NULL)
		printf("PostgreSQL %d lacks these access rules: %s\n", to->release, found);
}

/* ---- what the command does not make there --------------------------------------------------- */

/* With names.  What is there in one cluster only is told, with what its user can do. */
static const struct
{
	const char *question;
	const char *missing;
	const char *left;			/* NULL: it does no harm */
}			kinds[] = {
	{"SELECT array_agg(datname::text) FROM pg_database WHERE datconnlimit <> -2",
		"lacks these databases: %s\n  after the change, copy each of them: pg_dump --create … | psql …\n", NULL},
	{"SELECT array_agg(spcname::text) FROM pg_tablespace",
	"lacks these tablespaces: %s\n  make them there, with PGOPTIONS='" MAY_WRITE "'\n", NULL},
	{"SELECT array_agg(format('%I in %I', subname, datname)) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid"
		" WHERE subname <> '" UPGRADE_NAME "'",
		"lacks these subscriptions: %s\n  lead them over: docs/upgrade.md, \"Your own subscriptions\"\n",
	"still has these subscriptions: %s\n  drop them there, after ALTER SUBSCRIPTION … SET (slot_name = NONE)\n"},
};

/* Of the names of `one` those that the other one does not have; NULL = none. */
static char *
only_in(PGconn *one, PGconn *other, const char *question)
{
	const char *names = sql_get_value(one, question);

	return names == NULL ? NULL :
		query_value(other, psprintf("SELECT string_agg(name, ', ' ORDER BY name) FROM unnest($1::text[]) AS n (name)"
									" WHERE name <> ALL (coalesce((%s), '{}'))", question), 1, &names, STATEMENT_TIMEOUT_MS);
}

static void
show_objects(const Side *from, const Side *to)
{
	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		char	   *missing = only_in(from->leader, to->leader, kinds[i].question);
		char	   *left = kinds[i].left == NULL ? NULL :
			only_in(to->leader, from->leader, kinds[i].question);

		if (missing != NULL)
			printf("PostgreSQL %d %s", to->release, psprintf(kinds[i].missing, missing));
		if (left != NULL)
			printf("PostgreSQL %d %s", to->release, psprintf(kinds[i].left, left));
	}
}

void
sides_show_settings(const Side *from, const Side *to)
{
	show_objects(from, to);
	show_settings(from, to);
	show_rules(from, to);
}
