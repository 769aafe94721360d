/*
 * compare_config.c
 *	  Compare the members' configuration for "pg_quorum check".
 *
 * A member whose configuration differs works until it becomes the leader, and then behaves
 * differently or locks clients out.  This file compares versions, the settings that matter for a
 * failover, the presence of an HTTP port, and pg_ident.conf.  cmd_check.c compares pg_hba.conf.
 */
#include "compare_config.h"

#include "bin/host/setup.h"
#include "shared/setting_classes.h"

/* The members on which a value must be the same. */
typedef enum Scope
{
	ALL_MEMBERS,
	UNDELAYED,					/* a delayed standby has the limits that its old WAL needs */
	VOTERS						/* only a leader's value matters */
} Scope;

typedef struct Comparison
{
	const char *name;
	Scope		scope;
	const char *advice;			/* NULL = use "pg_quorum settings", and report only a difference */
	const char *sql;			/* NULL = the setting of that name */
} Comparison;

#define SAME_VERSION	"install the same version on every member"
#define SAME_VALUE		"set the same value on every member"

/* The comparisons that need a query of their own. */
static const Comparison special_comparisons[] = {
	{"the PostgreSQL version", ALL_MEMBERS, SAME_VERSION, "pg_catalog.current_setting('server_version')"},
	{"the pg_quorum version", ALL_MEMBERS, SAME_VERSION,
	"SELECT default_version FROM pg_catalog.pg_available_extensions WHERE name = 'pg_quorum'"},
	{"quorum.lease_duration", ALL_MEMBERS, SAME_VALUE,
	"SELECT CASE pg_catalog.lower(reset_val) WHEN 'auto' THEN 'auto' ELSE setting END FROM s"
	" WHERE name = 'quorum.lease_duration' AND vartype = 'string'"},
	{"the collation version", ALL_MEMBERS,
		"indexes may return wrong results after a failover; use the same operating system version",
	"SELECT pg_catalog.pg_database_collation_actual_version(oid) FROM pg_catalog.pg_database"
	" WHERE datname = pg_catalog.current_database()"},
	{"WAL archiving", VOTERS,
		"a leader that does not archive ends point-in-time recovery; set archive_mode and "
		"archive_command on every voter",
	"CASE pg_catalog.current_setting('archive_mode') WHEN 'off' THEN 'off' ELSE 'on' END"},
	{"TimeZone", VOTERS, NULL,
	"SELECT pg_catalog.regexp_replace(reset_val, '^(Etc/)?(UTC|GMT)$', 'UTC') FROM s WHERE name = 'TimeZone'"}
};

/* The map "pg_quorum" is skipped: it names the operating system user of each server. */
static const char mappings_sql[] =
"SELECT pg_catalog.concat_ws(' ', map_name, sys_name, pg_username) FROM pg_catalog.pg_ident_file_mappings"
" WHERE error IS NULL AND map_name OPERATOR(pg_catalog.<>) 'pg_quorum'";

static const char *
append_name(const char *list, const char *name)
{
	return list != NULL ? psprintf("%s, %s", list, name) : name;
}

/* Return the comparison of a setting that has one of the classes of "pg_quorum check". */
static Comparison
comparison_of_setting(const char *name)
{
	if (pgq_setting_is(name, CHECK_LIMIT))
		return (Comparison) {name, UNDELAYED,
			SAME_VALUE "; a standby with a lower value than the leader must be restarted", NULL};
	return (Comparison) {name, .scope = pgq_setting_is(name, CHECK_VOTERS) ? VOTERS : ALL_MEMBERS};
}

/* Return all comparisons, followed by one without a name. */
static const Comparison *
list_comparisons(void)
{
	const char *const *names = pgq_setting_names(CHECK_MEMBERS | CHECK_VOTERS | CHECK_LIMIT);
	Comparison *all;
	size_t		count = 0;

	while (names[count] != NULL)
		count++;
	all = pg_malloc0(sizeof(special_comparisons) + (count + 1) * sizeof(Comparison));
	memcpy(all, special_comparisons, sizeof(special_comparisons));
	for (size_t i = 0; i < count; i++)
		all[lengthof(special_comparisons) + i] = comparison_of_setting(names[i]);
	return all;
}

/* Return a query for one row, whose first columns correspond to list_comparisons(). */
char *
compare_config_sql(void)
{
	PQExpBuffer sql = createPQExpBuffer();

	/* Our session has changed some settings. */
	appendPQExpBufferStr(sql, "WITH s AS MATERIALIZED (SELECT *, CASE source WHEN 'session' THEN reset_val"
						 " ELSE pg_catalog.current_setting(name) END AS value FROM pg_catalog.pg_settings) SELECT ");
	for (const Comparison *what = list_comparisons(); what->name != NULL; what++)
		appendPQExpBuffer(sql, "(%s), ", what->sql != NULL ? what->sql :
						  psprintf("SELECT value FROM s WHERE name = '%s'", what->name));
	appendPQExpBufferStr(sql, "pg_catalog.current_setting('quorum.http_address', true) AS http,"
						 " (SELECT value !~ 'snakeoil|" PGQ_KEY_DIR_SERVER_PEM "' AND pg_catalog.current_setting('ssl')::bool"
						 " FROM s WHERE name = 'ssl_cert_file') AS own_certificate,"
						 " pg_catalog.has_table_privilege('pg_catalog.pg_ident_file_mappings', 'SELECT') AND"
						 " pg_catalog.has_function_privilege('pg_catalog.pg_ident_file_mappings()', 'EXECUTE')"
						 " AS reads_mappings");
	return sql->data;
}

/* Warn if the members have different values in a column. */
static void
compare_column(const Survey *survey, PGresult *const *rows, int column, const Comparison *what,
			   CheckCounts *report)
{
	const char *quote = what->advice == NULL ? "\"" : "";
	const Member *first = NULL;
	const char *first_value = NULL;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		const char *value;

		if (rows[i] == NULL || PQgetisnull(rows[i], 0, column) ||
			(what->scope == UNDELAYED && member_is_delayed(member)) ||
			(what->scope == VOTERS && strcmp(member->kind, "voter") != 0))
			continue;
		value = PQgetvalue(rows[i], 0, column);
		if (first == NULL)
		{
			first = member;
			first_value = value;
		}
		else if (strcmp(value, first_value) != 0)
		{
			WARN(report, "%s differs: %s%s%s on %s, %s%s%s on %s - %s", what->name, quote, first_value,
				 quote, first->name, quote, value, quote, member->name,
				 what->advice != NULL ? what->advice :
				 setting_is_on_command_line(first->endpoint->conn, what->name) ||
				 setting_is_on_command_line(member->endpoint->conn, what->name) ?
				 "a server has it on its command line; set the same value there" :
				 psprintf("set it for all members with \"%s\"",
						  command_line_for_hint(psprintf("settings %s=VALUE", what->name))));
			return;
		}
	}
	if (first != NULL && what->advice != NULL)
		OK("%s is the same on every reachable %s: %s", what->name, what->scope == VOTERS ? "voter" : "member",
		   first_value);
}

/* Warn if a voter has no HTTP port although another member has one. */
static void
check_http_ports(const Survey *survey, PGresult *const *rows, CheckCounts *report)
{
	const char *with = NULL;
	const char *without = NULL;

	for (int i = 0; i < survey->count; i++)
	{
		const char *address = result_field(rows[i], 0, "http");

		if (address != NULL && address[0] != '\0')
			with = append_name(with, survey->members[i].name);
		else if (address != NULL && strcmp(survey->members[i].kind, "voter") == 0)
			without = append_name(without, survey->members[i].name);
	}
	if (with != NULL && without != NULL)
		WARN(report, "quorum.http_address is set on %s, but not on %s - a load balancer cannot "
					 "find a leader that has no HTTP port; set it on every member", with, without);
}

/* Warn if only some voters have a certificate that the user has installed. */
static void
check_certificates(const Survey *survey, PGresult *const *rows, CheckCounts *report)
{
	const char *names[2] = {NULL, NULL};	/* without and with one */

	for (int i = 0; i < survey->count; i++)
	{
		const char *own = result_field(rows[i], 0, "own_certificate");

		if (own != NULL && strcmp(survey->members[i].kind, "voter") == 0)
			names[is_true(own)] = append_name(names[is_true(own)], survey->members[i].name);
	}
	if (names[false] != NULL && names[true] != NULL)
		WARN(report, "clients that verify the certificate of %s will reject %s - install your "
					 "certificate on every voter, and set ssl_cert_file and ssl_key_file", names[true], names[false]);
}

/*
 * Warn if the user name mappings of member "to" lack one that member "from" has.  Returns true if
 * none is missing.
 */
static bool
compare_mappings(const Survey *survey, PGresult *const *mappings, int from, int to,
				 CheckCounts *report)
{
	for (int i = 0; i < PQntuples(mappings[from]); i++)
	{
		const char *mapping = PQgetvalue(mappings[from], i, 0);

		if (result_find_row(mappings[to], PQfname(mappings[to], 0), mapping) < 0)
		{
			WARN(report, "pg_ident.conf of %s lacks the mapping \"%s\" that %s has - clients that "
						 "need it will be rejected if %s becomes the leader",
						 survey->members[to].name, mapping, survey->members[from].name,
				 survey->members[to].name);
			return false;
		}
	}
	return true;
}

/* Compare pg_ident.conf on all members except delayed standbys, whose privileges are outdated. */
static void
check_ident_files(const Survey *survey, PGconn *const *conns, PGresult *const *rows,
				  CheckCounts *report)
{
	PGconn	   *readable[MEMBERS_MAX] = {NULL};
	PGresult   *mappings[MEMBERS_MAX];
	const char *skipped = NULL;
	int			first = -1;
	bool		equal = true;

	for (int i = 0; i < survey->count; i++)
	{
		if (rows[i] == NULL || member_is_delayed(&survey->members[i]))
			continue;
		if (is_true(result_field(rows[i], 0, "reads_mappings")))
			readable[i] = conns[i];
		else
			skipped = append_name(skipped, survey->members[i].name);
	}
	if (skipped != NULL)
		NOT_TESTED("pg_ident.conf of %s was not compared: the current role may not read "
				   "pg_ident_file_mappings - connect as a superuser with -U, or run \"%s init\" on "
				   "the leader again", skipped, progname);
	query_in_parallel(readable, survey->count, mappings_sql, survey->spec->timeout_ms, mappings);
	for (int i = 0; i < survey->count; i++)
	{
		if (mappings[i] != NULL && first < 0)
			first = i;
		else if (mappings[i] != NULL)
		{
			equal &= compare_mappings(survey, mappings, first, i, report);
			equal &= compare_mappings(survey, mappings, i, first, report);
		}
	}
	if (first >= 0 && equal)
		OK("pg_ident.conf has the same mappings on every member that can be compared");
}

/*
 * Print the findings about differences between the members' configurations, and count them in
 * *report.  conns[] is indexed like Survey.members, with NULL for a member that did not respond.
 */
void
compare_member_config(const Survey *survey, PGconn *const *conns, CheckCounts *report)
{
	const Comparison *comparisons = list_comparisons();
	PGresult   *rows[MEMBERS_MAX];

	query_in_parallel(conns, survey->count, compare_config_sql(), survey->spec->timeout_ms, rows);
	for (int i = 0; comparisons[i].name != NULL; i++)
		compare_column(survey, rows, i, &comparisons[i], report);
	check_http_ports(survey, rows, report);
	check_certificates(survey, rows, report);
	check_ident_files(survey, conns, rows, report);
}
