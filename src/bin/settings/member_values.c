/*
 * member_values.c
 *	  What each member makes of settings and access rules that all have in common.
 */
#include "cluster_settings.h"

/* A query on a standby may hold its replay up for max_standby_streaming_delay, 30 s by default. */
#define REPLAY_TIMEOUT_MS	30000

static bool
nullable_strings_equal(const char *one, const char *other)
{
	return one == other || (one != NULL && other != NULL && strcmp(one, other) == 0);
}

/* The place of that row among those of a member; -1 = it has not come there yet. */
static int
find_row(const PGresult *member_rows, const PGresult *rows, int row)
{
	/* the rows are sorted alike, so mostly it is the first one that is looked at */
	for (int i = 0; i < PQntuples(member_rows); i++)
	{
		int			at = (row + i) % PQntuples(member_rows);

		if (nullable_strings_equal(result_field(member_rows, at, "name"), result_field(rows, row, "name")) &&
			nullable_strings_equal(result_field(member_rows, at, "member"), result_field(rows, row, "member")) &&
			nullable_strings_equal(result_field(member_rows, at, "value"), result_field(rows, row, "value")))
			return at;
	}
	return -1;
}

/* What has been changed or removed is in force until the member has replayed that. */
static bool
has_outdated_rows(const PGresult *member_rows, const PGresult *rows)
{
	bool		behind = member_rows != NULL && PQntuples(member_rows) != PQntuples(rows);

	for (int row = 0; member_rows != NULL && !behind && row < PQntuples(rows); row++)
		behind = find_row(member_rows, rows, row) < 0;
	return behind;
}

/* A late member is given the rows, and says itself which of them have not come there. */
static bool
reports_missing_wal(const PGresult *member_rows)
{
	for (int row = 0; member_rows != NULL && row < PQntuples(member_rows); row++)
	{
		if (nullable_strings_equal(result_field(member_rows, row, "state"), "behind"))
			return true;
	}
	return false;
}

/* NULL: the row is not for this member. */
static const char *
get_row_state(const PGresult *member_rows, const PGresult *rows, int row)
{
	int			at = find_row(member_rows, rows, row);

	return at >= 0 ? result_field(member_rows, at, "state") : "behind";
}

char *
member_values_names_in_state(const Survey *survey, const MemberValues *states, const PGresult *rows, int row,
				   const char *state)
{
	PQExpBuffer list = createPQExpBuffer();

	for (int i = 0; i < survey->count; i++)
	{
		if (states->rows[i] != NULL && nullable_strings_equal(get_row_state(states->rows[i], rows, row), state))
			appendPQExpBuffer(list, "%s%s", list->len > 0 ? ", " : "", survey->members[i].name);
	}
	return list->len > 0 ? list->data : NULL;
}

const char *
member_values_find_state(const Survey *survey, const MemberValues *states, const PGresult *rows, int row,
			  const char *prefix)
{
	for (int i = 0; i < survey->count; i++)
	{
		const char *state = states->rows[i] != NULL ? get_row_state(states->rows[i], rows, row) : NULL;

		if (state != NULL && strncmp(state, prefix, strlen(prefix)) == 0)
			return state;
	}
	return NULL;
}

/* The leader, or else the first member that answers; -1 = nobody does. */
static int
find_reference_member(const Survey *survey, const MemberValues *states)
{
	int			found = -1;

	for (int i = 0; i < survey->count; i++)
	{
		if (states->rows[i] != NULL && !states->delayed[i] &&
			(found < 0 || &survey->members[i] == survey->leader))
			found = i;
	}
	return found;
}

bool
member_values_warn_missing(const Survey *survey, const MemberValues *states)
{
	const PGresult *rows = member_values_reference_rows(survey, states);
	bool		delayed_queried = rows != NULL && PQntuples(rows) > 0;
	bool		replayed = true;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (states->rows[i] == NULL && strcmp(member->kind, "witness") != 0 &&
			(delayed_queried || !states->delayed[i]))
			pg_log_warning("\"%s\" does not answer: what is in force there is not known",
						   member->name);
		if (reports_missing_wal(states->rows[i]))
		{
			replayed = false;
			pg_log_warning("\"%s\" receives no WAL, so no change comes to it", member->name);
			pg_log_warning_hint("\"%s\" says why.", command_line_for_hint("status"));
		}
		if (!has_outdated_rows(states->rows[i], rows))
			continue;
		replayed = false;
		pg_log_warning("\"%s\" has not replayed the same changes as \"%s\"", member->name,
					   survey->members[find_reference_member(survey, states)].name);
		pg_log_warning_hint("A member takes a change when its replay comes to it. \"%s\" shows how far each one is.",
							command_line_for_hint("status"));
	}
	return replayed;
}

const PGresult *
member_values_reference_rows(const Survey *survey, const MemberValues *states)
{
	int			member = find_reference_member(survey, states);

	return member >= 0 ? states->rows[member] : NULL;
}

/*
 * A late member has the newest values in its files, and tables of hours ago.  So it is given the
 * rows of another member.  While it receives no WAL, what it lacks has not come there yet.
 */
static PGresult *
query_delayed_standby(const Survey *survey, PGconn *conn, const char *state_sql, const PGresult *rows)
{
	static const char *const columns[] = {"name", "member", "value"};
	PQExpBuffer sql = createPQExpBuffer();
	PGresult   *result;

	appendPQExpBufferStr(sql, "WITH common (name, member, value) AS (VALUES ");
	for (int row = 0; row < PQntuples(rows); row++)
	{
		for (size_t i = 0; i < lengthof(columns); i++)
		{
			const char *text = result_field(rows, row, columns[i]);
			char	   *literal = text != NULL ? PQescapeLiteral(conn, text, strlen(text)) : NULL;

			appendPQExpBuffer(sql, "%s%s::text", i > 0 ? ", " : row > 0 ? "), (" : "(",
							  literal != NULL ? literal : "NULL");
			PQfreemem(literal);
		}
	}
	appendPQExpBuffer(sql, ")) SELECT name, member, value, CASE WHEN state = 'differs' AND NOT EXISTS"
					  " (SELECT FROM quorum.status WHERE reason ~ '^replays its WAL ') THEN 'behind'"
					  " ELSE state END AS state FROM (%s) AS own", state_sql);
	result = query(conn, sql->data, 0, NULL, survey->spec->timeout_ms, NULL, NULL);
	destroyPQExpBuffer(sql);
	if (result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK)
		return result;
	PQclear(result);
	return NULL;
}

void
member_values_collect(const Survey *survey, const MemberValuesQuery *queries, int wait_ms, MemberValues *states)
{
	int64		deadline = monotonic_ms() + wait_ms;
	PGconn	   *conns[MEMBERS_MAX];
	QueryTiming		spans[MEMBERS_MAX];
	bool		announced = false;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		states->delayed[i] = member_query_is_delayed(survey, member);
		conns[i] = member->endpoint != NULL && !states->delayed[i] ? member->endpoint->conn : NULL;
	}
	for (;;)
	{
		const PGresult *rows;
		const char *behind = NULL;
		bool		all;

		query_in_parallel(conns, survey->count, queries->table_sql, survey->spec->timeout_ms, states->rows,
				  spans);
		rows = member_values_reference_rows(survey, states);
		for (int i = 0; i < survey->count && rows != NULL && PQntuples(rows) > 0; i++)
		{
			const Member *member = &survey->members[i];

			if (states->delayed[i] && member->endpoint != NULL)
				states->rows[i] = query_delayed_standby(survey, member->endpoint->conn, queries->delayed_sql, rows);
		}
		for (int i = 0; i < survey->count; i++)
			behind = has_outdated_rows(states->rows[i], rows) ? survey->members[i].name : behind;
		all = behind == NULL;
		for (int i = 0; i < survey->count; i++)
			all &= !reports_missing_wal(states->rows[i]);
		for (int row = 0; rows != NULL && row < PQntuples(rows); row++)
			all &= member_values_names_in_state(survey, states, rows, row, "differs") == NULL;
		if (all || interrupted() ||
			monotonic_ms() >= deadline + (behind != NULL && wait_ms > 0 ? REPLAY_TIMEOUT_MS : 0))
			return;
		if (behind != NULL && !announced && monotonic_ms() >= deadline)
		{
			printf("waiting for \"%s\" to replay the change\n", behind);
			fflush(stdout);
			announced = true;
		}
		pg_usleep((announced ? 250 : 50) * 1000);
	}
}

static bool
validate_on_member(const Member *member, const char *sql, int count, const char *const *values, int timeout_ms)
{
	PGresult   *result = query(member->endpoint->conn, sql, count, values, timeout_ms, NULL, NULL);

	if (result == NULL || PQresultStatus(result) == PGRES_TUPLES_OK)
		return result != NULL;
	if (has_sqlstate(result, "42883"))
		return refuse("\"%s\" runs a release of pg_quorum that cannot do that yet",
					  "Update every member and restart it, then run ALTER EXTENSION pg_quorum UPDATE.",
					  member->name);
	pg_log_error("refused by \"%s\"; nothing has changed", member->name);
	report_sql_error(result);
	return false;
}

bool
validate_on_members(const Survey *survey, const char *only, const char *sql, int count,
			   const char *const *values)
{
	for (int i = 0; i < survey->count && !interrupted(); i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "witness") == 0 || (only != NULL && strcmp(only, member->name) != 0))
			continue;
		if (member->endpoint == NULL)
			pg_log_warning("\"%s\" does not answer: it tries this when it is back, and stays as it is if "
						   "it cannot use it", member->name);
		else if (!validate_on_member(member, sql, count, values, survey->spec->timeout_ms * 3))
			return false;
	}
	return !interrupted();
}
