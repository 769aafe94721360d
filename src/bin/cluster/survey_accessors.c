/*
 * survey_accessors.c
 *	  Read the results of a survey, and ask its members for further details.
 *
 * member_survey.c collects the results.  Only the functions with "query" in their name, and
 * survey_format_command_with_datadir(), wait for a server.
 */
#include "member_survey.h"

#define DAMAGE_QUERY_MS 10000

/*
 * Return a column of the server's own status row, or NULL if the value is null or the server did
 * not respond.
 */
const char *
endpoint_status_field(const Endpoint *e, const char *column)
{
	return e != NULL && e->error == NULL ? result_field(e->results[0], 0, column) : NULL;
}

/* Return the kind of the reason in a row of quorum.status or quorum.members. */
PgqProblemKind
result_reason_kind(const PGresult *rows, int row)
{
	const char *kind = result_field(rows, row, "reason_kind");
	const char *text = result_field(rows, row, "reason");

	/* OLD SQL: up to version 1.9, the views lack the column. */
	if (kind == NULL)
		return pgq_reason_kind_of_text(text != NULL ? text : "");
	return pgq_reason_kind(&(QuorumReason) {.kind = (uint8) atoi(kind)});
}

/* Return the kind of the server's own reason, or PGQ_PROBLEM_OTHER if it did not respond. */
PgqProblemKind
endpoint_reason_kind(const Endpoint *e)
{
	return e != NULL && e->error == NULL ? result_reason_kind(e->results[0], 0) : PGQ_PROBLEM_OTHER;
}

/* Return the index of the member in a server's member list, or -1. */
int
endpoint_find_member_row(const Endpoint *e, const Member *member)
{
	return result_find_row(e->results[1], "node_id", member->id);
}

/*
 * Return a column of the member in a server's quorum.members.  Returns NULL if "e" is NULL,
 * the server does not know that member, or the value is null.
 */
const char *
endpoint_members_field(const Endpoint *e, const Member *member, const char *column)
{
	int			row = e != NULL ? endpoint_find_member_row(e, member) : -1;

	return row >= 0 ? result_field(e->results[1], row, column) : NULL;
}

/*
 * Return a column of the member's row in quorum.members, as read on the best-informed server
 * (member->reporter, normally the leader).  Returns NULL if the value is null or the column does
 * not exist.
 */
const char *
member_get_members_view_column(const Member *member, const char *column)
{
	return result_field(member->reporter->results[1], member->row, column);
}

/*
 * Return a column of the member's own quorum.status.  Returns NULL if the member did not respond,
 * the value is null or the column does not exist.
 */
const char *
member_get_status_view_column(const Member *member, const char *column)
{
	return endpoint_status_field(member->endpoint, column);
}

/*
 * Query the member to find out whether it is a delayed standby.  Returns false if it does not
 * respond, or its SQL objects lack quorum.get_late().
 */
bool
member_query_is_delayed(const Survey *survey, const Member *member)
{
	return is_true(query_value_if_possible(member->endpoint, "SELECT true FROM quorum.get_late()",
										   survey->spec->timeout_ms));
}

/*
 * Return true if the survey shows that the member is a delayed standby; no query is sent.  With the
 * SQL objects of 1.2, it can be recognized only by the reason in its own status.
 */
bool
member_is_delayed(const Member *member)
{
	const char *reason = member_get_status_view_column(member, "reason");

	return member_get_members_view_column(member, "data_age") != NULL ||
		(reason != NULL && strncmp(reason, "replays its WAL ", 16) == 0);
}

/*
 * Return true if the member is known to be a witness, with or without a vote.  Without a vote it is
 * listed as a learner.  We recognize it by the missing PostgreSQL port, which every other member
 * reports as soon as it is reachable.
 */
bool
member_is_witness(const Member *member)
{
	return strcmp(member->kind, "witness") == 0 ||
		(strcmp(member->kind, "learner") == 0 && member->endpoint == NULL && member->reachable &&
		 member->pg_port == NULL);
}

/*
 * Return true if another member hears this one, or a server at its address has answered us at all.
 */
bool
member_is_running(const Member *member)
{
	const Endpoint *e = member->failed_endpoint;

	return member->reachable || member->denied ||
		(e != NULL && (e->result_count > 0 || e->sqlstate[0] != '\0'));
}

/*
 * Query the member for the kinds of damage that it has recorded; see
 * src/pg/state/damage_marker_files.h.  Returns them as a list for the user, which is empty if there
 * are none, or NULL if the query fails.  A file name with a further suffix is a temporary file,
 * which a killed process may have left behind.
 */
const char *
member_query_damage(const Survey *survey, const Member *member)
{
	return query_value_if_possible(member->endpoint, DAMAGE_SQL,
								   Max(survey->spec->timeout_ms, DAMAGE_QUERY_MS));
}

/*
 * Return true if the member is a leader that has lost WAL.  It rejects clients, but changes the
 * membership and hands over like any other leader.
 */
bool
member_leads_without_clients(const Member *member)
{
	return endpoint_reason_kind(member->endpoint) == PGQ_PROBLEM_PAGES_AHEAD;
}

/*
 * Return true if the member is a delayed standby that rejected our password.  It knows a new
 * password of the replication role only after replaying the change, hours later.
 */
bool
member_is_delayed_and_rejects_password(const Member *member)
{
	return member->denied && member->reachable && member_is_delayed(member) &&
		strcmp(member->failed_endpoint->sqlstate, "28P01") == 0;
}

/*
 * Return the member's state in the wording of the human-readable status output.  JSON output keeps
 * the original values, on which programs depend.
 */
char *
member_state_text(const Member *member)
{
	static const char *const translations[][2] = {
		{"stands", "is a candidate"},
		{"streams, not counted", "streams, commits do not wait for it"},
		{"needs rewind", "needs a rewind"},
		{"replays late", "replays its WAL late"},
	};
	const char *out = strstr(member->state, ", left out");
	char	   *state = out != NULL ? pnstrdup(member->state, out - member->state) :
		pg_strdup(member->state);

	for (size_t i = 0; i < lengthof(translations); i++)
		if (strcmp(state, translations[i][0]) == 0)
			state = pg_strdup(translations[i][1]);
	return out != NULL ? psprintf("%s, out of sync", state) : state;
}

/* Store our connection to each member, or NULL if it did not respond, in conns[]. */
void
survey_get_connections(const Survey *survey, PGconn **conns)
{
	for (int i = 0; i < survey->count; i++)
		conns[i] = survey->members[i].endpoint != NULL ? survey->members[i].endpoint->conn : NULL;
}

/*
 * Return the member with this name, or NULL if there is none.
 */
const Member *
survey_find_member(const Survey *survey, const char *name)
{
	for (int i = 0; i < survey->count; i++)
	{
		if (strcmp(survey->members[i].name, name) == 0)
			return &survey->members[i];
	}
	return NULL;
}

/*
 * Return the member's data directory.  If the member does not respond, or we lack the privilege to
 * read the setting, return the placeholder DIRECTORY.
 */
static const char *
query_data_directory(const Survey *survey, const Member *member)
{
	const char *directory =
		query_value_if_possible(member->endpoint, "SELECT setting FROM pg_catalog.pg_settings"
								" WHERE name OPERATOR(pg_catalog.=) 'data_directory'", survey->spec->timeout_ms);

	return directory != NULL ? directory : "DIRECTORY";
}

/*
 * Return "command" with a -D option for the member's data directory, for a hint that the operator
 * should run it on that host.  The server's owner needs no password there.
 */
const char *
survey_format_command_with_datadir(const Survey *survey, const Member *member, const char *command)
{
	return psprintf("%s -D %s", command, shell_quote_word(query_data_directory(survey, member)));
}
