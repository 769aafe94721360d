/*
 * member_attributes.c
 *	  Who takes the place of a member gets its site, its zone and its vote, and is preferred if that
 *	  one was.
 *
 * The member set forgets a member that is removed, and one that is added is a voter without a zone
 * at the site of the leader.  So the next one gets all that from here, the vote last.
 */
#include "member_attributes.h"

#include <time.h>

#include "bin/base/command.h"

static const char *
copy_of(const char *text)
{
	return text != NULL ? pg_strdup(text) : NULL;
}

/* Of a forced leader's voters all others are learners first.  Older releases do not say so. */
static bool
will_vote(const Survey *survey, const Member *member)
{
	const char *values[] = {member_reported_field(member, "node_id")};
	PGresult   *result = query(survey->leader->endpoint->conn, "SELECT becomes = 'voter' AS votes"
							   " FROM quorum.get_learners() WHERE node_id = $1::int4", 1, values,
							   survey->spec->timeout_ms, NULL, NULL);
	bool		votes = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK &&
		PQntuples(result) > 0 && is_true(result_field(result, 0, "votes"));

	PQclear(result);
	return votes;
}

Seat
seat_of(const Survey *survey, const Member *member)
{
	Seat		seat = {"voter", copy_of(member_reported_field(member, "site")),
	copy_of(member_reported_field(member, "zone")), is_true(member_reported_field(member, "preferred"))};

	if (strcmp(member->kind, "learner") == 0 && !will_vote(survey, member))
		seat.kind = "learner";
	return seat_for(survey, seat);
}

Seat
seat_for(const Survey *survey, Seat seat)
{
	const char *home = member_reported_field(survey->leader, "site");

	if (seat.kind == NULL)
		seat.kind = "voter";
	if (seat.site != NULL && home != NULL && strcmp(seat.site, home) == 0)
		seat.site = NULL;
	return seat;
}

const char *
seat_first_kind(const Seat *seat)
{
	return seat->zone != NULL ? "learner" : seat->kind;
}

PGresult *
change_members(PGconn *leader, const char *sql, int count, const char *const *values, int seconds,
			   void (*on_wait) (void *))
{
	time_t		give_up_at = time(NULL) + seconds;

	for (;;)
	{
		PGresult   *result = query(leader, sql, count, values, (seconds + 10) * 1000, on_wait,
								   NULL);

		if (!has_sqlstate(result, "55006") || interrupted() || time(NULL) >= give_up_at)
			return result;
		PQclear(result);
		pg_usleep(500 * 1000);
	}
}

static bool
give(PGconn *leader, const char *sql, const char *name, const char *value, int seconds)
{
	const char *values[] = {name, value, psprintf("%d s", seconds)};
	PGresult   *result = change_members(leader, sql, 3, values, seconds, NULL);
	bool		given = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;

	if (!given && result != NULL && !interrupted())
		report_sql_error(result);
	PQclear(result);
	return given;
}

/* A zone may be refused while another member is away.  The vote does not wait for that. */
bool
seat_take(const Seat *seat, const char *name, PGconn *leader, int seconds)
{
	bool		placed = seat->site == NULL ||
		give(leader, "SELECT quorum.set_member_site($1, $2, $3::interval)", name, seat->site,
			 seconds);

	if (seat->zone != NULL)
		placed &= give(leader, "SELECT quorum.set_member_zone($1, $2, $3::interval)", name,
					   seat->zone, seconds);
	if (seat->preferred)
		placed &= give(leader, "SELECT quorum.set_member_preferred($1, $2, $3::interval)", name,
					   "true", seconds);
	return (strcmp(seat->kind, "voter") != 0 ||
			give(leader, "SELECT quorum.set_member_kind($1, $2, $3::interval)", name, seat->kind,
				 seconds)) && placed;
}

char *
seat_command(const Seat *seat, const char *name)
{
	PQExpBuffer text = createPQExpBuffer();
	size_t		bare;

	appendPQExpBuffer(text, "set %s", name);
	bare = text->len;
	if (seat->site != NULL)
		appendPQExpBuffer(text, " --site=%s", seat->site);
	if (seat->zone != NULL)
		appendPQExpBuffer(text, " --zone=%s", seat->zone);
	if (seat->preferred)
		appendPQExpBufferStr(text, " --preferred");
	if (strcmp(seat_first_kind(seat), seat->kind) != 0)
		appendPQExpBuffer(text, " --kind=%s", seat->kind);
	return text->len > bare ? pg_strdup(command_line_for_hint(text->data)) : NULL;
}
