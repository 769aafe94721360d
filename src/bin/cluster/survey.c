/*
 * survey.c
 *	  Asks every member, also those that only other members know of, who is what.
 *
 * A node speaks for itself; for one that does not answer the leader speaks, or else the
 * node that heard it last.  Not here: what follows from it (cluster_health.c), how it is shown
 * (cmd_status.c).
 */
#include "survey.h"

#include "bin/base/file_io.h"

/* Two results: the node itself, then its members. */
static const char question[] =
"SELECT s.*, extract(epoch FROM s.lease_left)::float8 AS lease_left_seconds,"
" pg_catalog.current_setting('server_version') AS version, r.stream, r.counted, r.why_not"
" FROM quorum.status s LEFT JOIN (SELECT coalesce(state,"
" CASE WHEN acked_term IS NOT NULL THEN 'streaming' END) AS stream, counted, why_not"
" FROM quorum.replication WHERE direction = 'from' LIMIT 1) r ON true;"
"SELECT m.*, extract(epoch FROM m.last_heard)::float8 AS last_heard_seconds,"
" extract(epoch FROM m.lag_interval)::float8 AS lag_seconds, r.node IS NOT NULL AS streamed_to"
" FROM quorum.members m LEFT JOIN (SELECT DISTINCT node FROM quorum.replication"
" WHERE direction = 'to' AND state = 'streaming') r ON r.node = m.name ORDER BY m.node_id";

static const char *
own_status(const Endpoint *e, const char *column)
{
	return e != NULL && e->error == NULL ? result_field(e->results[0], 0, column) : NULL;
}

static bool
is_member(const Endpoint *e)
{
	const char *membership = own_status(e, "membership");

	return membership != NULL && strcmp(membership, "member") == 0;
}

static bool
serves(const Endpoint *e)
{
	const char *role = own_status(e, "role");
	const char *gate = own_status(e, "gate");

	return is_member(e) && role != NULL && strcmp(role, "leader") == 0 &&
		gate != NULL && strcmp(gate, "open") == 0;
}

static const char *
self_name(const Endpoint *e)
{
	return is_member(e) ? own_status(e, "node_name") : NULL;
}

/* Why a server that answers is none. */
static char *
no_member(const Endpoint *e)
{
	const char *reason = own_status(e, "reason");

	if (is_member(e))
		return psprintf("it is member \"%s\"", self_name(e));
	return psprintf("its server is no member: %s", reason != NULL ? reason :
					own_status(e, "membership"));
}

/* The one that serves, else the one that knows of the latest term. */
static const Endpoint *
find_reference(const Survey *survey)
{
	const Endpoint *best = NULL;
	long		best_rank = -1;

	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];
		const char *term = own_status(e, "term");
		long		rank;

		if (!is_member(e))
			continue;
		rank = (term != NULL ? atol(term) : 0) * 2 + serves(e);
		if (rank > best_rank)
		{
			best = e;
			best_rank = rank;
		}
	}
	return best;
}

static const Endpoint *
find_own(const Survey *survey, const char *name)
{
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const char *self = self_name(&survey->endpoints.list[i]);

		if (self != NULL && strcmp(self, name) == 0)
			return &survey->endpoints.list[i];
	}
	return NULL;
}

/* True when there is somebody to ask whom nobody asked. */
static bool
add_unknown_members(Survey *survey)
{
	int			before = survey->endpoints.count;
	const PGresult *rows = survey->reference->results[1];

	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *port = result_field(rows, i, "pg_port");

		if (port != NULL && find_own(survey, result_field(rows, i, "name")) == NULL)
			endpoints_add(&survey->endpoints, result_field(rows, i, "host"), port);
	}
	return survey->endpoints.count > before;
}

static int
row_of(const Endpoint *e, const char *name)
{
	for (int i = 0; i < PQntuples(e->results[1]); i++)
	{
		if (strcmp(result_field(e->results[1], i, "name"), name) == 0)
			return i;
	}
	return -1;
}

/* Who tells about this member: the leader, or else who heard it last, or else itself. */
static void
find_teller(const Survey *survey, Member *member)
{
	double		best = -1;

	member->teller = survey->reference;
	member->row = row_of(survey->reference, member->name);
	if (serves(survey->reference))
		return;
	if (member->own != NULL && row_of(member->own, member->name) >= 0)
	{
		member->teller = member->own;
		member->row = row_of(member->own, member->name);
		return;
	}
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];
		int			row = is_member(e) ? row_of(e, member->name) : -1;
		const char *heard = row >= 0 ? result_field(e->results[1], row, "last_heard_seconds") : NULL;

		if (heard == NULL || (best >= 0 && atof(heard) >= best))
			continue;
		best = atof(heard);
		member->teller = e;
		member->row = row;
	}
}

const char *
member_row(const Member *member, const char *column)
{
	return result_field(member->teller->results[1], member->row, column);
}

const char *
member_own(const Member *member, const char *column)
{
	return own_status(member->own, column);
}

/* An older release does not know the question. */
bool
member_is_late(const Survey *survey, const Member *member)
{
	PGresult   *result = member->own == NULL ? NULL :
		query(member->own->conn, "SELECT delay FROM quorum.get_late()", 0, NULL,
			  survey->spec->timeout_ms, NULL, NULL);
	bool		late = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK &&
		PQntuples(result) > 0;

	PQclear(result);
	return late;
}

/* A member of release 1.2 is known by its own word alone. */
bool
member_replays_late(const Member *member)
{
	const char *reason = member_own(member, "reason");

	return member_row(member, "data_age") != NULL ||
		(reason != NULL && strncmp(reason, "replays its WAL ", 16) == 0);
}

bool
member_has_old_password(const Member *member)
{
	return member->denied && member->heard && member_replays_late(member) &&
		strstr(member->error, "password authentication failed") != NULL;
}

char *
member_state_text(const Member *member)
{
	static const char *const words[][2] = {
		{"stands", "is a candidate"},
		{"streams, not counted", "streams, commits do not wait for it"},
		{"needs rewind", "needs a rewind"},
		{"replays late", "replays its WAL late"},
	};
	const char *out = strstr(member->state, ", left out");
	char	   *state = out != NULL ? pnstrdup(member->state, out - member->state) :
		pg_strdup(member->state);

	for (size_t i = 0; i < lengthof(words); i++)
		if (strcmp(state, words[i][0]) == 0)
			state = pg_strdup(words[i][1]);
	return out != NULL ? psprintf("%s, out of sync", state) : state;
}

static bool
own_is(const Member *member, const char *column, const char *value)
{
	const char *found = member_own(member, column);

	return found != NULL && strcmp(found, value) == 0;
}

static void
describe_silent(Member *member)
{
	const char *role = member_row(member, "role");

	member->heard = is_true(member_row(member, "reachable"));
	member->reason = member_row(member, "reason");
	member->refuses = member->error != NULL &&
		strncmp(member->error, strerror(ECONNREFUSED), strlen(strerror(ECONNREFUSED))) == 0;
	member->streams = is_true(member_row(member, "streamed_to"));
	/* others count on a server that has just died for a lease more */
	if (!member->heard || member->refuses)
	{
		member->state = member->heard ? "refuses" : "unreachable";
		member->reason = member->error;
	}
	else if (strcmp(member->kind, "witness") == 0)
		member->state = "votes";
	else if (role != NULL && strcmp(role, "leader") == 0)
		member->state = "leads";
	else
		member->state = member->streams && member_replays_late(member) ? "replays late" : "runs";
	if (member_has_old_password(member))
		member->reason = "not asked: it learns the present password of the members when it replays the change";
	else if (member->heard && !member->refuses && member->error != NULL)
		member->reason = psprintf("not asked: %s", member->error);
}

/* In another site one member streams from the leader, the others from that one. */
static bool
streams_from_other(const Member *member)
{
	const char *upstream = member_row(member, "upstream");

	return upstream != NULL && strcmp(member->kind, "learner") == 0 &&
		strcmp(upstream, member_own(member, "leader")) != 0;
}

static void
describe(Member *member)
{
	const char *why_not;

	member->timeline = member_row(member, "timeline");
	member->lsn = member_row(member, "flush_lsn");
	if (member->own == NULL)
	{
		describe_silent(member);
		return;
	}
	member->heard = true;
	member->serves = serves(member->own);
	member->streams = own_is(member, "stream", "streaming");
	/* Its own word on where its log ends is newer than what others heard. */
	if (row_of(member->own, member->name) >= 0)
	{
		int			row = row_of(member->own, member->name);

		member->timeline = result_field(member->own->results[1], row, "timeline");
		member->lsn = result_field(member->own->results[1], row, "flush_lsn");
	}
	member->reason = member_own(member, "reason");
	if (member->serves)
		member->state = "serves";
	else if (is_true(member_own(member, "needs_rewind")))
		member->state = "needs rewind";
	else if (own_is(member, "role", "leader"))
		member->state = "takes over";
	else if (own_is(member, "role", "candidate") || own_is(member, "role", "pre_candidate"))
		member->state = "stands";
	else if (own_is(member, "phase", "starting"))
		member->state = "starts";
	/* of a leader that is gone a stream may not have noticed it yet */
	else if (member->streams && member_own(member, "leader") != NULL && member_replays_late(member))
		member->state = "replays late";
	else if (member->streams && member_own(member, "leader") != NULL)
		member->state = streams_from_other(member) ?
			psprintf("streams from %s", member_row(member, "upstream")) :
			is_true(member_own(member, "counted")) ? "streams" : "streams, not counted";
	else
		member->state = "waits";
	if (is_true(member_row(member, "left_out")))
		member->state = psprintf("%s, left out", member->state);
	why_not = member->streams && member_replays_late(member) ? NULL : member_own(member, "why_not");
	if (member->serves || own_is(member, "role", "leader"))
		why_not = NULL;
	else if (member_own(member, "leader") == NULL)
		why_not = member->reason == NULL ? "it knows no leader" : NULL;
	if (why_not != NULL && member->reason != NULL && strcmp(why_not, member->reason) != 0)
		member->reason = psprintf("%s; %s", member->reason, why_not);
	else if (why_not != NULL)
		member->reason = why_not;
}

/*
 * A leader that does not let us in, perhaps for want of a password, leads when a
 * follower says so whose acknowledgements count.
 */
static const Member *
leader_by_hearsay(const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *follower = &survey->members[i];
		const char *name = member_own(follower, "leader");
		const Member *leader = name != NULL ? survey_member(survey, name) : NULL;

		if (leader != NULL && leader->own == NULL && leader->heard &&
			own_is(follower, "stream", "streaming") && is_true(member_own(follower, "counted")))
			return leader;
	}
	return NULL;
}

static void
collect_members(Survey *survey)
{
	const PGresult *rows = survey->reference->results[1];

	for (int i = 0; i < PQntuples(rows) && survey->count < MEMBERS_MAX; i++)
	{
		Member	   *member = &survey->members[survey->count++];

		member->name = result_field(rows, i, "name");
		member->kind = result_field(rows, i, "kind");
		member->host = result_field(rows, i, "host");
		member->pg_port = result_field(rows, i, "pg_port");
		member->own = find_own(survey, member->name);
		for (int e = 0; e < survey->endpoints.count && member->own == NULL; e++)
		{
			const Endpoint *endpoint = &survey->endpoints.list[e];

			if (member->pg_port == NULL || endpoint->host == NULL || endpoint->port == NULL ||
				strcmp(endpoint->host, member->host) != 0 ||
				strcmp(endpoint->port, member->pg_port) != 0)
				continue;
			member->error = endpoint->error != NULL ? endpoint->error : no_member(endpoint);
			member->denied = endpoint->denied;
			member->asked = endpoint;
		}
		find_teller(survey, member);
		describe(member);
		if (member->serves)
			survey->leader = member;
	}
	if (survey->leader == NULL)
		survey->leader = leader_by_hearsay(survey);
}

/*
 * The session was ended, or the server could not answer for now.  That says nothing of the
 * database, and the tables of the extension in the next one are not those of the cluster.
 */
static bool
was_disturbed(const Endpoint *e)
{
	const char *code = e->result_count == 0 ? NULL :
		PQresultErrorField(e->results[e->result_count - 1], PG_DIAG_SQLSTATE);

	return PQstatus(e->conn) != CONNECTION_OK || (code != NULL &&
		(strncmp(code, "57", 2) == 0 || strncmp(code, "53", 2) == 0 || strncmp(code, "40", 2) == 0));
}

/* The server answers, but the extension is not in this database, or the role may not look. */
static bool
is_elsewhere(const Survey *survey)
{
	const Endpoint *e = &survey->endpoints.list[0];

	return survey->reference == NULL && e->error != NULL && !e->hangs &&
		(((e->result_count > 0 || e->step == STEP_SCHEMA_CHECK) && !was_disturbed(e)) ||
		 strcmp(e->sqlstate, "3D000") == 0 || strcmp(e->sqlstate, "42501") == 0 ||
		 strcmp(e->sqlstate, "28000") == 0);
}

/* Where the role of the members is locked out, the owner of the server still gets in. */
static void
ask_through_socket(Survey *survey)
{
	const Endpoint *refused = &survey->endpoints.list[0];

	if (!spec_add_socket(survey->spec, &survey->endpoints))
		return;
	endpoints_query(&survey->endpoints, survey->spec->fallback, question);
	survey->reference = find_reference(survey);
	if (survey->reference == NULL || refused->error == NULL || survey->changes)
		return;
	pg_log_warning("could not connect as members do, only through the socket: %s", refused->error);
	pg_log_warning_hint("%s", endpoint_hint(survey->spec, refused));
}

/*
 * The server of this directory hangs.  It has noted where the others are, itself first: it needs
 * not be asked again by the address that the others know.
 */
static bool
add_noted_members(Survey *survey, const char *directory)
{
	Endpoint   *own = &survey->endpoints.list[0];
	char	   *text = own->hangs && directory != NULL ?
		file_read_if_possible(psprintf("%s/pg_quorum/members", directory)) : NULL;
	char	   *line;
	bool		first = true;

	while (text != NULL && (line = strsep(&text, "\n")) != NULL)
	{
		char	   *port = strrchr(line, ' ');

		if (port == NULL)
			continue;
		*port++ = '\0';
		if (first)
		{
			own->host = line;
			own->port = port;
		}
		else
			endpoints_add(&survey->endpoints, line, port);
		first = false;
	}
	return survey->endpoints.count > 1;
}

static Survey *
ask_members(Survey *survey, const char *directory)
{
	survey->code = EXIT_UNREACHABLE;
	/* A node knows others, those may know newer ones: twice is enough but for a race. */
	for (int round = 0; round < 3; round++)
	{
		endpoints_query(&survey->endpoints, survey->spec, question);
		survey->reference = find_reference(survey);
		while (is_elsewhere(survey) && !interrupted() && spec_next_database(survey->spec))
		{
			endpoints_reset(&survey->endpoints);
			endpoints_query(&survey->endpoints, survey->spec, question);
			survey->reference = find_reference(survey);
		}
		if (survey->reference == NULL && round == 0 && add_noted_members(survey, directory))
			continue;
		if (survey->reference == NULL && round == 0 && !interrupted())
			ask_through_socket(survey);
		if (survey->reference == NULL || interrupted() || !add_unknown_members(survey))
			break;
		if (round == 0)
			spec_find_role(survey->spec, survey->reference->conn);
	}
	if (survey->reference == NULL)
		return survey;
	collect_members(survey);
	survey_judge(survey);
	return survey;
}

Survey *
survey_take_also(const CommonOptions *common, const char *hosts, const char *ports)
{
	Survey	   *survey = pg_malloc0(sizeof(Survey));

	survey->spec = spec_make(common, &survey->endpoints);
	survey->changes = common->rotating_passwords;
	if (hosts != NULL)
		endpoints_add(&survey->endpoints, hosts, ports);
	return ask_members(survey, survey->spec->source == FROM_DIRECTORY ? common->directory : NULL);
}

Survey *
survey_take(const CommonOptions *common)
{
	return survey_take_also(common, NULL, NULL);
}

Survey *
survey_again(const Survey *known)
{
	Survey	   *survey = pg_malloc0(sizeof(Survey));

	survey->spec = known->spec;
	survey->borrowed = true;
	for (int i = 0; i < known->endpoints.count; i++)
		endpoints_add(&survey->endpoints, known->endpoints.list[i].host,
					  known->endpoints.list[i].port);
	return ask_members(survey, NULL);
}

void
survey_free(Survey *survey)
{
	endpoints_close(&survey->endpoints);
	if (!survey->borrowed)
	{
		PQconninfoFree(survey->spec->options);
		free(survey->spec);
	}
	for (int i = 0; i < survey->problem_count; i++)
		free(survey->problems[i]);
	free(survey);
}

const Member *
survey_member(const Survey *survey, const char *name)
{
	for (int i = 0; i < survey->count; i++)
	{
		if (strcmp(survey->members[i].name, name) == 0)
			return &survey->members[i];
	}
	return NULL;
}

bool
survey_may_pass_on(const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Endpoint *own = survey->members[i].own;
		PGresult   *result = own == NULL ? NULL :
			query_checked(own->conn, "SELECT FROM pg_catalog.pg_settings"
					 " WHERE name OPERATOR(pg_catalog.=) 'quorum.connect_to'", 0, NULL, survey->spec->timeout_ms);
		bool		knows = result != NULL && PQntuples(result) > 0;

		PQclear(result);
		if (own != NULL && !knows)
			return false;
	}
	return true;
}
