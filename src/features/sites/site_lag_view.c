/*
 * site_lag_view.c
 *	  Report how far remote sites lag behind the leader's site.
 *
 * This file implements the view quorum.sites and the topic "sites" of quorum.check().  Both show
 * how much data would be lost with the leader's site.  The leader has current values; other members
 * show what the leader last sent them.  The code runs in regular backends.
 */
#include "postgres.h"

#include "core/quorum_upstream.h"
#include "core/quorum_walpos.h"
#include "sites.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_get_sites);

/*
 * Return the member that has the most WAL at the same remote site as "member", ignoring delayed
 * standbys.
 *
 * To let a loop over all members report each site only once, we return a result only if "member" is
 * the first such standby of its site in view->members.  Otherwise, and for members at the leader's
 * site, returns NULL.
 */
static const QuorumMemberView *
site_most_advanced_member(const QuorumView *view, const QuorumMemberView *member)
{
	const QuorumMemberView *best = NULL;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *other = &view->members[i];

		if (strcmp(other->member.site, member->member.site) != 0 || other->report.late ||
			!quorum_is_remote_site_learner(view, &other->member))
			continue;
		if (best == NULL && other != member)
			return NULL;
		if (best == NULL || quorum_walpos_compare(other->position, best->position) > 0)
			best = other;
	}
	return best;
}

/*
 * Return the end of the leader's WAL, taken as the most advanced position of any voter.  This also
 * works if the leader has failed, since no voter can have more WAL than the leader had.
 */
static uint64
leader_end_lsn(const QuorumView *view)
{
	QuorumWalPos end = {0, 0};

	for (int i = 0; i < view->member_count; i++)
	{
		if (view->members[i].member.kind == QUORUM_VOTER &&
			quorum_walpos_compare(view->members[i].position, end) > 0)
			end = view->members[i].position;
	}
	return end.lsn;
}

/*
 * Add a site's lag, max_lag, bound, given_up_since, give_up_after and told_ago columns to the row.
 * All but the last are NULL if quorum.site_max_lag does not apply to the site.
 */
static void
add_lag_bound_columns(PgqRow *row, const QuorumView *view, const char *site)
{
	const QuorumSiteLag *lag = NULL;
	bool		bounded;

	for (int i = 0; i < view->bound.count; i++)
	{
		if (strcmp(view->bound.sites[i].site, site) == 0)
			lag = &view->bound.sites[i];
	}
	bounded = lag != NULL && view->bound.max_lag_us > 0;
	pgq_row_add_interval(row, bounded ? lag->lag_us : 0, bounded);
	pgq_row_add_interval(row, view->bound.max_lag_us, bounded);
	pgq_row_add_text(row, !bounded ? NULL : lag->given_up_at != 0 ? "given up" : "kept");
	pgq_row_add_unix_time(row, bounded ? lag->given_up_at : 0);
	pgq_row_add_interval(row, view->bound.timeout_us, bounded && view->bound.timeout_us > 0);
	pgq_row_add_interval(row, view->bound_ago_us, view->bound_ago_us != QUORUM_NEVER);
}

/*
 * SQL function quorum.get_sites(): return one row for each site other than the leader's, with its
 * most advanced member and its lag.
 */
Datum
pgq_get_sites(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_sql_view(view))
		return (Datum) 0;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *best = site_most_advanced_member(view, &view->members[i]);
		PgqRow		row = {0};
		uint64		end = leader_end_lsn(view);

		if (best == NULL)
			continue;
		pgq_row_add_text(&row, best->member.site);
		pgq_row_add_text(&row, best->member.name);
		pgq_row_add_int8(&row, end > best->position.lsn ? (int64) (end - best->position.lsn) : 0,
						 end != 0 && best->position.lsn != 0);
		add_lag_bound_columns(&row, view, best->member.site);
		pgq_row_emit(&row, fcinfo);
	}
	return (Datum) 0;
}

/*
 * Report the findings of quorum.check() for the topic "sites".
 *
 * With quorum.site_max_lag, commits wait for a remote site that lags too far, until the leader
 * gives up on that site.  We report giving up as an error, because the setting then no longer
 * limits the data loss.  Reports nothing unless this is the leader and the setting is in effect.
 */
void
pgq_check_remote_site_lag(PgqReportFinding found, const QuorumView *view)
{
	const QuorumSiteBound *bound = &view->bound;

	if (view->role != QUORUM_ROLE_LEADER || bound->max_lag_us == 0)
		return;
	for (int i = 0; i < bound->count; i++)
	{
		const QuorumSiteLag *lag = &bound->sites[i];

		if (lag->given_up_at != 0)
			found("error", "If the leader's site is lost now, more than quorum.site_max_lag of "
						   "commits can be lost.",
				  "Repair the network link, or start the members of that site. Commits will wait "
				  "for the site again when it has caught up.",
				  "commits no longer wait for site %s", lag->site);
		else
			found("ok", NULL, NULL, "site %s is at most " INT64_FORMAT " ms behind", lag->site,
				  (int64) bound->max_lag_us / 1000);
	}
}
