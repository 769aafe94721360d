/*
 * inherit_attributes.c
 *	  Carry a member's kind, site, zone and leader preference over to its replacement.
 *
 * The cluster forgets the attributes of a removed member, and a newly added member has no zone and
 * is at the leader's site.  "pg_quorum replace" and "pg_quorum rejoin" therefore save the
 * attributes before the removal and set them again afterwards, the vote last.
 */
#include "inherit_attributes.h"

#include <unistd.h>

static const char *
strdup_or_null(const char *text)
{
	return text != NULL ? pg_strdup(text) : NULL;
}

/*
 * Return true if this learner is due to become a voter automatically.  That happens after an
 * operator has forced a member to become leader without a majority: the other former voters are
 * then learners at first.  Returns false with old SQL objects, which do not report this.
 */
static bool
is_future_voter(const Survey *survey, const Member *member)
{
	const char *values[] = {member_get_members_view_column(member, "node_id")};
	PGresult   *result = query(survey->leader->endpoint->conn, "SELECT becomes = 'voter' AS votes"
							   " FROM quorum.get_learners() WHERE node_id = $1::int4", 1, values,
							   survey->spec->timeout_ms, NULL, NULL);
	bool		votes = is_true(result_field(result, 0, "votes"));

	PQclear(result);
	return votes;
}

/*
 * Return the attributes of a member as the leader reports them.  The strings are copied, so they
 * remain valid after the survey is freed.
 */
MemberAttributes
member_attributes_get(const Survey *survey, const Member *member)
{
	MemberAttributes attributes = {"voter", strdup_or_null(member_get_members_view_column(member, "site")),
	strdup_or_null(member_get_members_view_column(member, "zone")),
								   is_true(member_get_members_view_column(member, "preferred"))};

	if (strcmp(member->kind, "learner") == 0 && !is_future_voter(survey, member))
		attributes.kind = "learner";
	return member_attributes_normalize(survey, attributes);
}

/*
 * Adapt saved attributes to the current cluster: the kind defaults to "voter", and the site becomes
 * NULL if it is the leader's.
 */
MemberAttributes
member_attributes_normalize(const Survey *survey, MemberAttributes attributes)
{
	const char *leader_site = member_get_members_view_column(survey->leader, "site");

	if (attributes.kind == NULL)
		attributes.kind = "voter";
	if (attributes.site != NULL && leader_site != NULL && strcmp(attributes.site, leader_site) == 0)
		attributes.site = NULL;
	return attributes;
}

/*
 * Return the path of the file that has the attributes of an unfinished replacement.  The data
 * directory must be empty for the copy, so the file is beside it, or else in the home directory.
 */
static char *
attributes_file_path(const Clone *clone)
{
	char	   *directory = pg_strdup(clone->server.directory);
	char		home[MAXPGPATH];
	char	   *beside;
	char	   *in_home;

	canonicalize_path(directory);	/* removes a final slash */
	beside = psprintf("%s.%s.replacing", directory, clone->name);
	in_home = get_home_path(home) ? psprintf("%s%s", home, strrchr(beside, '/')) : beside;
	return file_permits(in_home, F_OK) || !file_permits(parent_directory(beside), W_OK) ?
		in_home : beside;
}

/* Store the attributes for the next run, in case this one ends after it has removed the member. */
void
member_attributes_save(const MemberAttributes *attributes, const Clone *clone)
{
	const char *path = attributes_file_path(clone);
	const char *set_command = member_attributes_format_set_command(attributes, clone->name);

	if (file_permits(parent_directory(path), W_OK))
		file_write_durably_or_exit(path, psprintf("%s\n%s\n%s\n%s\n", attributes->kind,
												  attributes->site != NULL ? attributes->site : "",
												  attributes->zone != NULL ? attributes->zone : "",
												  attributes->preferred ? "preferred" : ""));
	else
		printf("after an interruption, run the command again with --kind=%s%s\n", attributes->kind,
			   set_command != NULL ? psprintf(", and then \"%s\"", set_command) : "");
}

static const char *
next_line_or_null(char **text)
{
	const char *line = strsep(text, "\n");

	return line != NULL && line[0] != '\0' ? line : NULL;
}

/* Read the attributes that an earlier run has stored.  Returns false if there are none. */
bool
member_attributes_load(MemberAttributes *attributes, const Clone *clone)
{
	char	   *text = file_read_if_possible(attributes_file_path(clone));

	attributes->kind = next_line_or_null(&text);
	attributes->site = next_line_or_null(&text);
	attributes->zone = next_line_or_null(&text);
	attributes->preferred = next_line_or_null(&text) != NULL;
	return attributes->kind != NULL;
}

/* Remove the file of member_attributes_save(), once the new member has its attributes. */
void
member_attributes_remove_file(const Clone *clone)
{
	(void) unlink(attributes_file_path(clone));
}

/*
 * Return the kind to pass to quorum.add_member().  A member that has an availability zone is first
 * added as a learner, because the leader might refuse to make it a voter until its zone has been
 * set.
 */
const char *
member_attributes_initial_kind(const MemberAttributes *attributes)
{
	return attributes->zone != NULL ? "learner" : attributes->kind;
}

/*
 * Run a statement that changes the cluster membership and whose own timeout is "seconds".  If the
 * leader is busy with another request, retry for that long.
 *
 * Returns the last result, which may be an error or NULL as with query().  on_wait, if not NULL, is
 * called periodically while waiting.
 */
PGresult *
change_membership_with_retry(PGconn *leader, const char *sql, int count, const char *const *values,
							 int seconds, void (*on_wait) (void *))
{
	return query_retry_if_busy(leader, sql, count, values, seconds * INT64CONST(1000),
							   (seconds + 10) * 1000, on_wait);
}

/*
 * Run a quorum.set_member_*() call with the member name, value and timeout as parameters.  Logs an
 * error and returns false on failure.
 */
static bool
set_member_attribute(PGconn *leader, const char *sql, const char *name, const char *value,
					 int seconds, void (*on_wait) (void *))
{
	const char *values[] = {name, value, psprintf("%d s", seconds)};
	PGresult   *result = change_membership_with_retry(leader, sql, 3, values, seconds, on_wait);
	bool		done = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;

	if (!done && result != NULL && !interrupted())
		report_sql_error(result);
	PQclear(result);
	return done;
}

/*
 * Set the site, zone and leader preference of a newly added member.  Finally make it a voter, if it
 * is to be one.  Logs an error and returns false if any step fails.  on_wait is as for
 * change_membership_with_retry().
 *
 * We continue after a failure.  Setting a zone can be rejected while another member is down, and
 * that should not keep the new member from voting.
 */
bool
member_attributes_apply(const MemberAttributes *attributes, const char *name, PGconn *leader,
						int seconds, void (*on_wait) (void *))
{
	bool		all_set = attributes->site == NULL ||
		set_member_attribute(leader, "SELECT quorum.set_member_site($1, $2, $3::interval)", name, attributes->site,
							 seconds, on_wait);

	if (attributes->zone != NULL)
		all_set &= set_member_attribute(leader, "SELECT quorum.set_member_zone($1, $2, $3::interval)", name,
										attributes->zone, seconds, on_wait);
	if (attributes->preferred)
		all_set &= set_member_attribute(leader, "SELECT quorum.set_member_preferred($1, $2, $3::interval)", name,
										"true", seconds, on_wait);
	return (strcmp(attributes->kind, "voter") != 0 ||
			set_member_attribute(leader, "SELECT quorum.set_member_kind($1, $2, $3::interval)", name, attributes->kind,
								 seconds, on_wait)) && all_set;
}

/*
 * Return the "pg_quorum set" command that applies these attributes, for a hint after a failure.
 * Returns NULL if there is nothing to set.
 */
char *
member_attributes_format_set_command(const MemberAttributes *attributes, const char *name)
{
	PQExpBuffer text = createPQExpBuffer();
	size_t		length_without_options;

	appendPQExpBuffer(text, "set %s", name);
	length_without_options = text->len;
	if (attributes->site != NULL)
		appendPQExpBuffer(text, " --site=%s", attributes->site);
	if (attributes->zone != NULL)
		appendPQExpBuffer(text, " --zone=%s", attributes->zone);
	if (attributes->preferred)
		appendPQExpBufferStr(text, " --preferred");
	if (strcmp(member_attributes_initial_kind(attributes), attributes->kind) != 0)
		appendPQExpBuffer(text, " --kind=%s", attributes->kind);
	return text->len > length_without_options ? pg_strdup(command_line_for_hint(text->data)) : NULL;
}
