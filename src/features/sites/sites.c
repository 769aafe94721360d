/*
 * sites.c
 *	  The function behind view quorum.sites: what the loss of the leader's site would cost.
 *
 * On the leader it is what is true now, elsewhere what the leader has told last.
 *
 * What quorum.check() finds out about other sites: is the loss of this one still bounded?
 */
#include "postgres.h"

#include "base/shmem.h"
#include "core/quorum_upstream.h"
#include "core/quorum_walpos.h"
#include "sites.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_get_sites);

/* The member with most WAL of the site of `member`, if that one is the first of its site. */
static const QuorumMemberView *
site_most_advanced_member(const QuorumView *view, const QuorumMemberView *member)
{
	const QuorumMemberView *best = NULL;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *other = &view->members[i];

		if (strcmp(other->member.site, member->member.site) != 0 || other->late ||
			!quorum_is_remote_site_learner(view, &other->member))
			continue;
		if (best == NULL && other != member)
			return NULL;
		if (best == NULL || quorum_walpos_compare(other->position, best->position) > 0)
			best = other;
	}
	return best;
}

/* Also of one that was lost: no voter has more than it had. */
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

/* quorum.get_sites(): a row for each site but that of the leader */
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

void
pgq_check_sites(PgqReportFinding found, const QuorumView *view)
{
	const QuorumSiteBound *bound = &view->bound;

	if (view->role != QUORUM_ROLE_LEADER || bound->max_lag_us == 0)
		return;
	for (int i = 0; i < bound->count; i++)
	{
		const QuorumSiteLag *lag = &bound->sites[i];

		if (lag->given_up_at != 0)
			found("error", "The loss of this site can cost more than quorum.site_max_lag now.",
				  "Repair the line, or start the members there. Commits wait for the site again as soon as it has caught up.",
				  "commits do not wait for site %s any more", lag->site);
		else
			found("ok", NULL, NULL, "site %s is at most " INT64_FORMAT " ms behind", lag->site,
				  (int64) bound->max_lag_us / 1000);
	}
}
