/*
 * clone_source.c
 *	  Choose the members from which a new member can be cloned.
 *
 * A sound standby at the new member's site comes first.  That spares the leader, and the data cross
 * the slow link between sites only once.  The leader comes next, because what made the first copy
 * fail may affect all standbys.  The other standbys follow.
 *
 * PostgreSQL rejects or aborts a base backup of a standby if the standby is promoted, or if the
 * leader has run with full_page_writes = off.  cmd_join.c then tries the next member.
 */
#include "join.h"

#include "bin/cluster/best_copy.h"
#include "core/quorum_upstream.h"

/* Return why this standby cannot be cloned, as text for the user, or NULL if it can. */
static const char *
reason_unfit_as_source(const Survey *survey, const Member *member)
{
	const char *lag = member_get_members_view_column(member, "lag_bytes");

	if (member->endpoint == NULL)
		return member->error != NULL ? member->error : "it does not respond";
	if (is_true(member_get_status_view_column(member, "needs_rewind")))
		return "it needs a rewind";
	if (!member->streaming || member_get_status_view_column(member, "leader") == NULL || lag == NULL)
		return member->reason != NULL ? member->reason : "it is not streaming WAL";
	if (member_is_delayed(member))
		return "it is a delayed standby";
	if (atoll(lag) > (long long) QUORUM_UPSTREAM_MAX_LAG_BYTES)
		return psprintf("it is %lld MB behind", atoll(lag) / (1024 * 1024));
	return member_is_damaged(survey, member) ? "it is damaged" : NULL;
}

/* Return true if the member is at the site that the new member will be at. */
static bool
is_at_same_site(const Join *join, const Survey *survey, const Member *member)
{
	const char *site = member_get_members_view_column(member, "site");
	const char *wanted = join->site != NULL ?
		join->site : member_get_members_view_column(survey->leader, "site");

	return strcmp(site != NULL ? site : "", wanted != NULL ? wanted : "") == 0;
}

/* Return true if the member is a standby, other than the new member and the one being replaced. */
static bool
is_other_standby(const Join *join, const Survey *survey, const Member *member)
{
	return member != survey->leader && strcmp(member->kind, "witness") != 0 &&
		strcmp(member->name, join->clone.name) != 0 &&
		(join->replaces == NULL || strcmp(member->name, join->replaces) != 0);
}

static int64
lag_bytes(const Member *member)
{
	return atoll(member_get_members_view_column(member, "lag_bytes"));
}

/*
 * Append the usable standbys at the new member's site, or those at the other sites, in order of
 * lag.  Returns the new count.  If the new member's site has standbys but none is usable, prints
 * the reasons.
 */
static int
add_standbys(const Join *join, const Survey *survey, bool same_site, const Member **sources,
			 int count)
{
	const char *reasons[MEMBERS_MAX] = {0};
	int			first = count;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		int			at = count;

		if (!is_other_standby(join, survey, member) ||
			is_at_same_site(join, survey, member) != same_site)
			continue;
		reasons[i] = reason_unfit_as_source(survey, member);
		if (reasons[i] != NULL)
			continue;
		for (; at > first && lag_bytes(sources[at - 1]) > lag_bytes(member); at--)
			sources[at] = sources[at - 1];
		sources[at] = member;
		count++;
	}
	for (int i = 0; i < survey->count && same_site && count == first; i++)
		if (reasons[i] != NULL)
			printf("member %s cannot be used as the source of the copy: %s\n", survey->members[i].name, reasons[i]);
	return count;
}

/*
 * Log an error and return false if the leader's pages may be ahead of its WAL (rule P16).  No test
 * would find that damage in a copy.  A role that was set up by hand may be unable to ask.
 */
bool
join_check_leader_can_be_copied(const Survey *survey)
{
	static const char may_ask_sql[] =
		"SELECT pg_catalog.has_function_privilege('pg_catalog.pg_ls_dir(text, boolean, boolean)',"
		" 'EXECUTE')";
	const char *damage = member_query_damage(survey, survey->leader);

	if (damage == NULL &&
		!is_same_value(query_value_if_possible(survey->leader->endpoint, may_ask_sql,
											   survey->spec->timeout_ms), "f"))
		return refuse("could not ask the leader \"%s\" whether its data are damaged",
					  "See the log of that server, and run this command again.", survey->leader->name);
	return damage == NULL || strstr(damage, "pages_ahead") == NULL ||
		refuse("the leader \"%s\" has lost WAL, so a copy of its data may be corrupt",
			   "Repair it first; see \"Voters have lost WAL\" in the manual.", survey->leader->name);
}

/*
 * Fill "sources" (MEMBERS_MAX entries) with the members to clone, best first, and return their
 * number.  The leader is always among them.  It comes after the best standby at the new member's
 * site, or last if it is damaged.
 */
int
join_list_clone_sources(const Join *join, const Survey *survey, const Member **sources)
{
	int			nearby = add_standbys(join, survey, true, sources, 0);
	int			count = add_standbys(join, survey, false, sources, nearby);
	int			at = member_is_damaged(survey, survey->leader) ? count : Min(nearby, 1);

	for (int i = count; i > at; i--)
		sources[i] = sources[i - 1];
	sources[at] = survey->leader;
	return count + 1;
}
