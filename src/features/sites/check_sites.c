/*
 * check_sites.c
 *	  What quorum.check() finds out about other sites: is the loss of this one still bounded?
 */
#include "postgres.h"

#include "base/shmem.h"
#include "sites.h"

void
pgq_check_sites(PgqFound found, const QuorumView *view)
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
