/*
 * join_leader.c
 *	  Follow the leader during "pg_quorum join", and repeat a step that a leader change interrupted.
 *
 * A join can take hours, so the leader may be replaced or restart meanwhile; either begins a new
 * term.  A step that fails is therefore repeated if the term has changed.  A leader whose host is
 * lost or frozen causes no failure, so long waits query the other members for a later term.
 */
#include "join.h"

#include <sys/socket.h>

#define LEADER_CHANGES_MAX		5	/* in one run of the command */
#define FIRST_WAIT_SECONDS		30
#define ELECTION_WAIT_SECONDS	60
#define GRACE_POLL_MS			250

/* A survey blocks us for a whole login, so it must be rare on a long link. */
#define WATCH_INTERVAL_MS		(3000 * (1 + link_allowance_seconds()))

/* How to reach the cluster. */
static const CommonOptions *common;

/* The survey of the current step, and the one whose connections retain the WAL of the copy. */
static Survey *current = NULL;
static Survey *retaining = NULL;

/* Monotonic time before which join_leader_is_replaced() does not query the cluster. */
static int64 next_watch_at;

static int64
term_of(const Survey *survey)
{
	return survey->term != NULL ? atoll(survey->term) : 0;
}

/* The token may name only the old leader, so let later surveys try every member. */
static void
add_members_to_token(Join *join, const Survey *survey)
{
	Token		token = *join->token;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->endpoint == NULL)
			continue;
		token.hosts = psprintf("%s,%s", member->endpoint->host, token.hosts);
		token.ports = psprintf("%s,%s", member->endpoint->port, token.ports);
	}
	join->common.token = token_encode(&token);
}

/*
 * Connect to the current leader, and return the survey that the next steps will use.  The previous
 * survey is freed.  Exits if no leader responds in time.
 */
const Survey *
join_leader_connect(Join *join)
{
	int			seconds = current == NULL ? FIRST_WAIT_SECONDS : ELECTION_WAIT_SECONDS;

	if (current != retaining)
		survey_free(current);
	common = &join->common;
	(void) survey_connect_leader_or_exit(&current, common, seconds);
	add_members_to_token(join, current);
	return current;
}

/*
 * Like join_leader_connect(), but keep the survey if its leader still accepts writes with the same
 * members.  A survey that lists the new server is never kept, because we may have restarted that.
 */
const Survey *
join_leader_reconnect_if_stale(Join *join)
{
	const Endpoint *leader = current->leader->endpoint;
	PGresult   *row = query_quietly(leader->conn, "SELECT term, member_set FROM quorum.status WHERE gate = 'open'",
									current->spec->timeout_ms);
	bool		unchanged = is_same_value(result_field(row, 0, "term"), current->term) &&
		is_same_value(result_field(row, 0, "member_set"), endpoint_status_field(leader, "member_set"));

	PQclear(row);
	return unchanged && survey_find_member(current, join->clone.name) == NULL ?
		current : join_leader_connect(join);
}

/* Keep the current connections, and so their temporary slots, until join_leader_disconnect(). */
void
join_leader_retain_slots(void)
{
	retaining = current;
}

/*
 * Close all connections, which drops the temporary slots.  A concurrent "pg_quorum rotate" waits
 * for those to disappear, so that it includes the new member.
 */
void
join_leader_disconnect(void)
{
	if (current != retaining)
		survey_free(current);
	if (retaining != NULL)
		survey_free(retaining);
	current = retaining = NULL;
}

/* Query the cluster.  With "or_missing", it also counts if no leader responds. */
static bool
has_later_leader(bool or_missing)
{
	Survey	   *survey = survey_collect(common);
	bool		later = survey->leader != NULL && survey->leader->endpoint != NULL ?
		term_of(survey) > term_of(current) : or_missing;

	survey_free(survey);
	return later;
}

/*
 * Return true if the leader of the current step has closed our connection, does not respond, or has
 * a successor.
 */
bool
join_leader_has_changed(void)
{
	return PQstatus(current->leader->endpoint->conn) == CONNECTION_BAD ||
		has_later_leader(true);
}

/*
 * Return true if the leader of the current step has a successor.  Can be called often during a
 * wait, because it queries the cluster only every WATCH_INTERVAL_MS.
 */
bool
join_leader_is_replaced(void)
{
	bool		replaced;

	if (monotonic_ms() < next_watch_at)
		return false;
	replaced = has_later_leader(false);
	next_watch_at = monotonic_ms() + WATCH_INTERVAL_MS;
	return replaced;
}

/* Callback of a query on the leader: make the query fail if the leader has a successor. */
void
join_leader_abandon_if_replaced(void *arg)
{
	if (join_leader_is_replaced())
		(void) shutdown(PQsocket(current->leader->endpoint->conn), SHUT_RDWR);
}

/*
 * Run a step, and repeat it with the next leader if it fails because of a leader change.  A leader
 * rejects requests shortly before it hands over, so we wait up to grace_ms for a change.  Returns
 * false if the step has failed for another reason, or if the leader changes too often.
 */
bool
join_leader_run_step(Join *join, JoinStep step, int grace_ms)
{
	static int	changes = 0;

	for (;;)
	{
		int64		until;

		next_watch_at = monotonic_ms() + WATCH_INTERVAL_MS;
		if (step(join, current, current->leader->endpoint->conn))
			return true;
		until = monotonic_ms() + grace_ms;
		while (!interrupted() && !join->clone.disk_full && !join_leader_has_changed())
		{
			if (monotonic_ms() >= until)
				return false;
			sleep_ms(GRACE_POLL_MS);
		}
		if (interrupted() || join->clone.disk_full)
			return false;
		if (changes++ == LEADER_CHANGES_MAX)
			return refuse("giving up after %d leader changes",
						  psprintf("Run \"%s\" to see why the leader changes.", command_line_for_hint("history")),
						  changes);
		printf("lost the leader %s; continuing when the cluster has a leader\n", current->leader->name);
		(void) join_leader_connect(join);
	}
}
