/*
 * member_values.c
 *	  What each member makes of settings and access rules that all have in common.
 */
#include "cluster_settings.h"

/* A query on a standby may hold its replay up for max_standby_streaming_delay, 30 s by default. */
#define REPLAY_MS	30000

static bool
same(const char *one, const char *other)
{
	return one == other || (one != NULL && other != NULL && strcmp(one, other) == 0);
}

/* The place of that row among those of a member; -1 = it has not come there yet. */
static int
find_row(const PGresult *there, const PGresult *rows, int row)
{
	/* the rows are sorted alike, so mostly it is the first one that is looked at */
	for (int i = 0; i < PQntuples(there); i++)
	{
		int			at = (row + i) % PQntuples(there);

		if (same(result_field(there, at, "name"), result_field(rows, row, "name")) &&
			same(result_field(there, at, "member"), result_field(rows, row, "member")) &&
			same(result_field(there, at, "value"), result_field(rows, row, "value")))
			return at;
	}
	return -1;
}

/* What has been changed or removed is in force until the member has replayed that. */
static bool
is_behind(const PGresult *there, const PGresult *rows)
{
	bool		behind = there != NULL && PQntuples(there) != PQntuples(rows);

	for (int row = 0; there != NULL && !behind && row < PQntuples(rows); row++)
		behind = find_row(there, rows, row) < 0;
	return behind;
}

/* A late member is given the rows, and says itself which of them have not come there. */
static bool
lacks_wal(const PGresult *there)
{
	for (int row = 0; there != NULL && row < PQntuples(there); row++)
	{
		if (same(result_field(there, row, "state"), "behind"))
			return true;
	}
	return false;
}

/* NULL: the row is not for this member. */
static const char *
state_on(const PGresult *there, const PGresult *rows, int row)
{
	int			at = find_row(there, rows, row);

	return at >= 0 ? result_field(there, at, "state") : "behind";
}

char *
answers_members_in(const Survey *survey, const Answers *answers, const PGresult *rows, int row,
				   const char *state)
{
	PQExpBuffer list = createPQExpBuffer();

	for (int i = 0; i < survey->count; i++)
	{
		if (answers->rows[i] != NULL && same(state_on(answers->rows[i], rows, row), state))
			appendPQExpBuffer(list, "%s%s", list->len > 0 ? ", " : "", survey->members[i].name);
	}
	return list->len > 0 ? list->data : NULL;
}

const char *
answers_state(const Survey *survey, const Answers *answers, const PGresult *rows, int row,
			  const char *begin)
{
	for (int i = 0; i < survey->count; i++)
	{
		const char *state = answers->rows[i] != NULL ? state_on(answers->rows[i], rows, row) : NULL;

		if (state != NULL && strncmp(state, begin, strlen(begin)) == 0)
			return state;
	}
	return NULL;
}

/* The leader, or else the first member that answers; -1 = nobody does. */
static int
newest(const Survey *survey, const Answers *answers)
{
	int			found = -1;

	for (int i = 0; i < survey->count; i++)
	{
		if (answers->rows[i] != NULL && !answers->late[i] &&
			(found < 0 || &survey->members[i] == survey->leader))
			found = i;
	}
	return found;
}

bool
answers_tell_missing(const Survey *survey, const Answers *answers)
{
	const PGresult *rows = answers_newest(survey, answers);
	bool		late_asked = rows != NULL && PQntuples(rows) > 0;
	bool		replayed = true;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (answers->rows[i] == NULL && strcmp(member->kind, "witness") != 0 &&
			(late_asked || !answers->late[i]))
			pg_log_warning("\"%s\" does not answer: what is in force there is not known",
						   member->name);
		if (lacks_wal(answers->rows[i]))
		{
			replayed = false;
			pg_log_warning("\"%s\" receives no WAL, so no change comes to it", member->name);
			pg_log_warning_hint("\"%s\" says why.", typed_command("status"));
		}
		if (!is_behind(answers->rows[i], rows))
			continue;
		replayed = false;
		pg_log_warning("\"%s\" has not replayed the same changes as \"%s\"", member->name,
					   survey->members[newest(survey, answers)].name);
		pg_log_warning_hint("A member takes a change when its replay comes to it. \"%s\" shows how far each one is.",
							typed_command("status"));
	}
	return replayed;
}

const PGresult *
answers_newest(const Survey *survey, const Answers *answers)
{
	int			member = newest(survey, answers);

	return member >= 0 ? answers->rows[member] : NULL;
}

/*
 * A late member has the newest values in its files, and tables of hours ago.  So it is given the
 * rows of another member.  While it receives no WAL, what it lacks has not come there yet.
 */
static PGresult *
ask_late(const Survey *survey, PGconn *conn, const char *question, const PGresult *rows)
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
					  " ELSE state END AS state FROM (%s) AS own", question);
	result = query(conn, sql->data, 0, NULL, survey->spec->timeout_ms, NULL, NULL);
	destroyPQExpBuffer(sql);
	if (result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK)
		return result;
	PQclear(result);
	return NULL;
}

void
answers_take(const Survey *survey, const CommonQuestion *question, int wait_ms, Answers *answers)
{
	int64		give_up_at = monotonic_ms() + wait_ms;
	PGconn	   *conns[MEMBERS_MAX];
	QueryTiming		spans[MEMBERS_MAX];
	bool		said = false;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		answers->late[i] = member_is_late(survey, member);
		conns[i] = member->own != NULL && !answers->late[i] ? member->own->conn : NULL;
	}
	for (;;)
	{
		const PGresult *rows;
		const char *behind = NULL;
		bool		all;

		query_in_parallel(conns, survey->count, question->of_own, survey->spec->timeout_ms, answers->rows,
				  spans);
		rows = answers_newest(survey, answers);
		for (int i = 0; i < survey->count && rows != NULL && PQntuples(rows) > 0; i++)
		{
			const Member *member = &survey->members[i];

			if (answers->late[i] && member->own != NULL)
				answers->rows[i] = ask_late(survey, member->own->conn, question->of_given, rows);
		}
		for (int i = 0; i < survey->count; i++)
			behind = is_behind(answers->rows[i], rows) ? survey->members[i].name : behind;
		all = behind == NULL;
		for (int i = 0; i < survey->count; i++)
			all &= !lacks_wal(answers->rows[i]);
		for (int row = 0; rows != NULL && row < PQntuples(rows); row++)
			all &= answers_members_in(survey, answers, rows, row, "differs") == NULL;
		if (all || interrupted() ||
			monotonic_ms() >= give_up_at + (behind != NULL && wait_ms > 0 ? REPLAY_MS : 0))
			return;
		if (behind != NULL && !said && monotonic_ms() >= give_up_at)
		{
			printf("waiting for \"%s\" to replay the change\n", behind);
			fflush(stdout);
			said = true;
		}
		pg_usleep((said ? 250 : 50) * 1000);
	}
}

static bool
try_on(const Member *member, const char *sql, int count, const char *const *values, int timeout_ms)
{
	PGresult   *result = query(member->own->conn, sql, count, values, timeout_ms, NULL, NULL);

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
try_on_members(const Survey *survey, const char *only, const char *sql, int count,
			   const char *const *values)
{
	for (int i = 0; i < survey->count && !interrupted(); i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "witness") == 0 || (only != NULL && strcmp(only, member->name) != 0))
			continue;
		if (member->own == NULL)
			pg_log_warning("\"%s\" does not answer: it tries this when it is back, and stays as it is if "
						   "it cannot use it", member->name);
		else if (!try_on(member, sql, count, values, survey->spec->timeout_ms * 3))
			return false;
	}
	return !interrupted();
}
