/*
 * compare_config.c
 *	  Compare the members' configuration for "pg_quorum check".
 *
 * A member whose configuration differs works until it becomes the leader, and then behaves
 * differently or locks clients out.  This file compares the settings that decide how the cluster
 * behaves, the presence of an HTTP port, and pg_ident.conf.  cmd_check.c compares pg_hba.conf and
 * the settings that recovery depends on.
 */
#include "compare_config.h"

/* Settings that must be equal on all members.  A member's release may lack some of them. */
static const char *const equal_settings[] = {
	"quorum.allow_drills", "quorum.allow_local_commit", "quorum.automatic_failover",
	"quorum.death_proof", "quorum.heartbeat_interval", "quorum.keep_logical_slots",
	"quorum.keep_slots", "quorum.promotion_limit", "quorum.site_lag_timeout", "quorum.site_max_lag",
	"quorum.strict", "quorum.take_back_after", "wal_level"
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

static const char *
column_for_setting(const char *name)
{
	return strchr(name, '.') != NULL ? strchr(name, '.') + 1 : name;
}

/* Return a query for one row that has a column for each setting that we compare. */
static char *
build_settings_query(void)
{
	PQExpBuffer sql = createPQExpBuffer();

	appendPQExpBufferStr(sql, "SELECT pg_catalog.current_setting('quorum.http_address', true) AS http,"
						 " pg_catalog.has_table_privilege('pg_catalog.pg_ident_file_mappings', 'SELECT') AND"
						 " pg_catalog.has_function_privilege('pg_catalog.pg_ident_file_mappings()', 'EXECUTE')"
						 " AS reads_mappings");
	for (size_t i = 0; i < lengthof(equal_settings); i++)
		appendPQExpBuffer(sql, ", pg_catalog.current_setting('%s', true) AS %s", equal_settings[i],
						  column_for_setting(equal_settings[i]));
	return sql->data;
}

/* Warn if the members have different values of a setting. */
static void
compare_setting(const Survey *survey, PGresult *const *rows, const char *name, CheckCounts *report)
{
	const char *column = column_for_setting(name);
	int			first = -1;

	for (int i = 0; i < survey->count; i++)
	{
		const char *value = result_field(rows[i], 0, column);

		if (value != NULL && first < 0)
			first = i;
		else if (value != NULL && strcmp(value, result_field(rows[first], 0, column)) != 0)
		{
			WARN(report, "%s differs: \"%s\" on %s, \"%s\" on %s - set it for all members with \"%s\"", name,
				 result_field(rows[first], 0, column), survey->members[first].name, value,
				 survey->members[i].name, command_line_for_hint(psprintf("settings %s=VALUE", name)));
			return;
		}
	}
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
		bool		found = false;

		for (int k = 0; k < PQntuples(mappings[to]) && !found; k++)
			found = strcmp(mapping, PQgetvalue(mappings[to], k, 0)) == 0;
		if (!found)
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
	QueryTiming ignored[MEMBERS_MAX];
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
	query_in_parallel(readable, survey->count, mappings_sql, survey->spec->timeout_ms, mappings,
					  ignored);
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
	PGresult   *rows[MEMBERS_MAX];
	QueryTiming ignored[MEMBERS_MAX];

	query_in_parallel(conns, survey->count, build_settings_query(), survey->spec->timeout_ms, rows,
					  ignored);
	for (size_t i = 0; i < lengthof(equal_settings); i++)
		compare_setting(survey, rows, equal_settings[i], report);
	check_http_ports(survey, rows, report);
	check_ident_files(survey, conns, rows, report);
}
