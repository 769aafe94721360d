/*
 * query_member_settings.c
 *	  Query the state of cluster-wide settings and pg_hba.conf rules on each member.
 *
 * Each member reports a state such as "applied" or "differs" for each row.  The rows of one member,
 * normally the leader, serve as the reference; a member that lacks one of them has the state
 * "behind" for it.  Used by the subcommands settings, hba and restart.
 */
#include "settings_hba_restart.h"

#include "bin/base/config_syntax.h"
#include "bin/base/file_io.h"

/*
 * Extra time to wait for a standby to replay a change.  A query there can block replay for
 * max_standby_streaming_delay, 30 s by default.
 */
#define REPLAY_TIMEOUT_MS	30000

/* The columns that identify a setting or rule. */
static const char *const key_columns[] = {"name", "member", "value", NULL};

/*
 * Look for row number "row" of the result "rows" (normally the leader's) in another member's
 * result, member_rows.  Returns the index of the row with the same name, member and value, or -1 if
 * that member does not have it yet.
 */
static int
find_row(const PGresult *member_rows, const PGresult *rows, int row)
{
	/* Both results are sorted the same way, so start at the same index. */
	for (int i = 0; i < PQntuples(member_rows); i++)
	{
		int			at = (row + i) % PQntuples(member_rows);

		if (result_rows_equal(member_rows, at, rows, row, key_columns))
			return at;
	}
	return -1;
}

/*
 * Return true if a member's settings or HBA rules (member_rows) differ from "rows", normally the
 * leader's.  That member has then not replayed the latest addition, change or removal.
 */
static bool
has_outdated_rows(const PGresult *member_rows, const PGresult *rows)
{
	bool		behind = member_rows != NULL && PQntuples(member_rows) != PQntuples(rows);

	for (int row = 0; member_rows != NULL && !behind && row < PQntuples(rows); row++)
		behind = find_row(member_rows, rows, row) < 0;
	return behind;
}

/*
 * Return true if the member itself reports a row as "behind".  Only a delayed standby that receives
 * no WAL does so; see query_delayed_standby().
 */
static bool
reports_missing_wal(const PGresult *member_rows)
{
	return result_find_row(member_rows, "state", "behind") >= 0;
}

/*
 * Return the state that a member reports, in member_rows, for the setting or HBA rule in row "row"
 * of "rows".  Returns "behind" if the member lacks that row, or NULL if the row does not apply to
 * it.
 */
static const char *
get_row_state(const PGresult *member_rows, const PGresult *rows, int row)
{
	int			at = find_row(member_rows, rows, row);

	return at >= 0 ? result_field(member_rows, at, "state") : "behind";
}

/*
 * Return a comma-separated list of the members that report "state" for the setting or HBA rule in
 * row "row" of "rows".  Returns NULL if there are none.
 */
char *
member_settings_list_members_in_state(const Survey *survey, const MemberValues *states,
									  const PGresult *rows, int row, const char *state)
{
	PQExpBuffer list = createPQExpBuffer();

	for (int i = 0; i < survey->count; i++)
	{
		if (states->rows[i] != NULL &&
			is_same_value(get_row_state(states->rows[i], rows, row), state))
			appendPQExpBuffer(list, "%s%s", list->len > 0 ? ", " : "", survey->members[i].name);
	}
	return list->len > 0 ? list->data : NULL;
}

/*
 * Return the first state starting with "prefix" that any member reports for the setting or HBA rule
 * in row "row" of "rows".  Returns NULL if there is none.
 */
const char *
member_settings_find_state_by_prefix(const Survey *survey, const MemberValues *states,
									 const PGresult *rows, int row, const char *prefix)
{
	for (int i = 0; i < survey->count; i++)
	{
		const char *state = states->rows[i] != NULL ?
			get_row_state(states->rows[i], rows, row) : NULL;

		if (state != NULL && strncmp(state, prefix, strlen(prefix)) == 0)
			return state;
	}
	return NULL;
}

/*
 * Return the index of the member whose rows serve as the reference: the leader, otherwise the first
 * responding member that is not delayed.  Returns -1 if there is none.
 */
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

/*
 * Warn that a member could not be queried, with "consequence" appended to the message.  If its
 * server has rejected our login, also print the reason and the remedy.
 */
static void
warn_not_queried(const Survey *survey, const Member *member, const char *consequence)
{
	bool		rejects = member->denied && member->failed_endpoint->step == STEP_CONNECT;

	pg_log_warning("member \"%s\" %s%s", member->name,
				   rejects ? "rejects our login" : "does not respond", consequence);
	if (!rejects)
		return;
	pg_log_warning_detail("%s", member->error);
	if (!member_is_delayed_and_rejects_password(member))
		pg_log_warning_hint("%s", endpoint_error_hint(survey->spec, member->failed_endpoint));
}

/*
 * Print a warning for each member that did not respond or has not received the latest changes.
 * Returns false if any member lags behind; a member that did not respond does not affect the
 * result.
 */
bool
member_settings_warn_silent_or_lagging(const Survey *survey, const MemberValues *states)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);
	bool		delayed_queried = rows != NULL && PQntuples(rows) > 0;
	bool		replayed = true;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (states->rows[i] == NULL && strcmp(member->kind, "witness") != 0 &&
			(delayed_queried || !states->delayed[i]))
			warn_not_queried(survey, member, ", so its current values are unknown");
		if (reports_missing_wal(states->rows[i]))
		{
			replayed = false;
			pg_log_warning("member \"%s\" is not receiving WAL, so changes do not reach it", member->name);
			pg_log_warning_hint("\"%s\" shows the reason.", command_line_for_hint("status"));
		}
		if (!has_outdated_rows(states->rows[i], rows))
			continue;
		replayed = false;
		pg_log_warning("member \"%s\" has not yet replayed the same configuration changes as \"%s\"", member->name,
					   survey->members[find_reference_member(survey, states)].name);
		pg_log_warning_hint("A member applies a change when it replays it. \"%s\" shows the lag of each member.",
							command_line_for_hint("status"));
	}
	return replayed;
}

/*
 * Return the rows that the members are compared against: the leader's, otherwise those of the first
 * responding member that is not delayed.  Returns NULL if there is none.
 */
const PGresult *
member_settings_reference_rows(const Survey *survey, const MemberValues *states)
{
	int			member = find_reference_member(survey, states);

	return member >= 0 ? states->rows[member] : NULL;
}

/*
 * Ask a delayed standby for the state of the settings or HBA rules in "rows", normally the
 * leader's.  Returns NULL on failure.
 *
 * The standby's configuration files are current, but its tables are hours old.  We therefore pass
 * the rows in the query text.  If the standby is receiving no WAL, a value that differs has simply
 * not arrived yet, and we report it as "behind".
 */
static PGresult *
query_delayed_standby(const Survey *survey, PGconn *conn, const char *state_sql,
					  const PGresult *rows)
{
	PQExpBuffer sql = createPQExpBuffer();
	PGresult   *result;

	appendPQExpBufferStr(sql, "WITH common (name, member, value) AS (VALUES ");
	for (int row = 0; row < PQntuples(rows); row++)
	{
		for (int i = 0; key_columns[i] != NULL; i++)
		{
			const char *text = result_field(rows, row, key_columns[i]);
			char	   *literal = text != NULL ? PQescapeLiteral(conn, text, strlen(text)) : NULL;

			appendPQExpBuffer(sql, "%s%s::text", i > 0 ? ", " : row > 0 ? "), (" : "(",
							  literal != NULL ? literal : "NULL");
			PQfreemem(literal);
		}
	}
	appendPQExpBuffer(sql, ")) SELECT name, member, value, CASE WHEN state = 'differs' AND NOT EXISTS"
					  " (SELECT FROM quorum.status WHERE reason ~ '^replays its WAL ') THEN 'behind'"
					  " ELSE state END AS state FROM (%s) AS own", state_sql);
	result = query_rows_if_possible(conn, sql->data, survey->spec->timeout_ms);
	destroyPQExpBuffer(sql);
	return result;
}

/*
 * Query all members and fill *states.  Repeats for up to wait_ms until no responding member differs
 * or lags behind.  If wait_ms is positive and a member has not replayed the change, waits up to
 * REPLAY_TIMEOUT_MS longer.
 */
void
member_settings_poll_until_converged(const Survey *survey, const MemberValuesQuery *queries,
									 int wait_ms, MemberValues *states)
{
	const char *const statements[] = {queries->table_sql, queries->next_sql, NULL};
	int64		deadline = monotonic_ms() + wait_ms;
	PGconn	   *conns[MEMBERS_MAX];
	bool		announced = false;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		/* The survey is conclusive for the leader and for a standby that streams. */
		states->delayed[i] = !member->accepts_writes &&
			(!member->streaming || member_is_delayed(member)) &&
				member_query_is_delayed(survey, member);
		conns[i] = member->endpoint != NULL && !states->delayed[i] ? member->endpoint->conn : NULL;
	}
	for (;;)
	{
		const PGresult *rows;
		const char *behind = NULL;
		bool		all;

		if (wait_ms > 0 && queries->next_sql != NULL)
			query_prefetch(conns, survey->count, statements, survey->spec->timeout_ms);
		query_in_parallel(conns, survey->count, queries->table_sql, survey->spec->timeout_ms,
						  states->rows);
		rows = member_settings_reference_rows(survey, states);
		for (int i = 0; i < survey->count && rows != NULL && PQntuples(rows) > 0; i++)
		{
			const Member *member = &survey->members[i];

			if (states->delayed[i] && member->endpoint != NULL)
				states->rows[i] = query_delayed_standby(survey, member->endpoint->conn,
														queries->delayed_sql, rows);
		}
		for (int i = 0; i < survey->count; i++)
			behind = has_outdated_rows(states->rows[i], rows) ? survey->members[i].name : behind;
		all = behind == NULL;
		for (int i = 0; i < survey->count; i++)
			all &= !reports_missing_wal(states->rows[i]);
		for (int row = 0; rows != NULL && row < PQntuples(rows); row++)
			all &= member_settings_list_members_in_state(survey, states, rows, row, "differs") == NULL;
		if (all || interrupted() ||
			monotonic_ms() >= deadline + (behind != NULL && wait_ms > 0 ? REPLAY_TIMEOUT_MS : 0))
			return;
		if (behind != NULL && !announced && monotonic_ms() >= deadline)
		{
			printf("waiting for \"%s\" to replay the change\n", behind);
			announced = true;
		}
		pg_usleep((announced ? 250 : 50) * 1000);
	}
}

/*
 * Return the strings as the text of an SQL array, for use as a query parameter.
 */
char *
build_array_literal(const char *const *values, int count)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBufferChar(text, '{');
	for (int i = 0; i < count; i++)
		appendPQExpBuffer(text, "%s\"%s\"", i > 0 ? "," : "", config_escape(values[i], "\"\\", '\\'));
	appendPQExpBufferChar(text, '}');
	return text->data;
}

/*
 * Return the text of the file given with --file, or of standard input if the path is "-", as UTF-8
 * with LF line endings.  Exits with EXIT_USAGE if it cannot be read.
 */
char *
read_input_file_or_exit(const char *path)
{
	char	   *text = file_read_normalized(strcmp(path, "-") == 0 ? "/dev/stdin" : path);

	if (text == NULL)
	{
		pg_log_error("could not read file \"%s\": %m", path);
		exit(EXIT_USAGE);
	}
	return text;
}

/*
 * Return the timeout for a cluster-wide change.  The leader first tests it, for which it may log in
 * to every member, and twice more to the one that applies it.
 */
int
change_timeout_ms(const Survey *survey)
{
	return 3 * survey->spec->timeout_ms + (survey->count + 2) * link_allowance_seconds() * 1000;
}

/* Check a member's result of a validation query.  Returns false after printing an error. */
static bool
check_validation_result(const Member *member, const PGresult *result)
{
	if (result == NULL || PQresultStatus(result) == PGRES_TUPLES_OK)
		return result != NULL;
	if (has_sqlstate(result, "42883"))
		return refuse("\"%s\" runs a release of pg_quorum that is too old for this operation",
					  "Update every member and restart it, then run ALTER EXTENSION pg_quorum UPDATE.",
					  member->name);
	pg_log_error("member \"%s\" rejected the change in a trial; nothing has changed on any member", member->name);
	report_sql_error(result);
	return false;
}

/*
 * Run a validation query, which raises an error if a change is unusable, on every member with data,
 * or just on the one named "only".
 *
 * Returns false if interrupted, or after printing an error that names the first member to reject
 * the change.  An unreachable member causes only a warning.
 */
bool
validate_on_members(const Survey *survey, const char *only, const char *sql, int count,
					const char *const *values)
{
	PGconn	   *conns[MEMBERS_MAX] = {NULL};
	PGresult   *results[MEMBERS_MAX];

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "witness") == 0 || (only != NULL && strcmp(only, member->name) != 0))
			continue;
		if (member->endpoint == NULL)
			warn_not_queried(survey, member,
							 psprintf("; it will test the change %s, and apply it only if the test succeeds",
									  member->denied ? "itself" : "when it is back"));
		else
			conns[i] = member->endpoint->conn;
	}
	query_each(conns, survey->count, sql, count, values, survey->spec->timeout_ms * 3, results);
	for (int i = 0; i < survey->count; i++)
	{
		if (conns[i] != NULL && !check_validation_result(&survey->members[i], results[i]))
			return false;
	}
	return !interrupted();
}
