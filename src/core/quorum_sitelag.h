/*
 * quorum_sitelag.h
 *	  Replication lag of remote sites, and the configured limit on it.
 *
 * The leader sends this information in its heartbeats, so that the other members know how much data
 * would be lost with the leader's site.  Times are in microseconds.
 */
#ifndef QUORUM_SITELAG_H
#define QUORUM_SITELAG_H

#include <stdint.h>

#define QUORUM_SITE_SIZE	32	/* size of a site name, including the terminator */
#define QUORUM_MAX_SITES	6	/* maximum number of remote sites whose lag is tracked */

typedef struct QuorumSiteLag
{
	char		site[QUORUM_SITE_SIZE];
	int64_t		lag_us;			/* age of the oldest WAL that no member at this site has */
	int64_t		given_up_at;	/* wall-clock time when commits stopped waiting for the site; 0 =
								 * they wait */
} QuorumSiteLag;

typedef struct QuorumSiteBound
{
	int64_t		max_lag_us;		/* quorum.site_max_lag; 0 = no limit */
	int64_t		timeout_us;		/* time without progress after which commits stop waiting for a
								 * site; 0 = never */
	int			count;
	QuorumSiteLag sites[QUORUM_MAX_SITES];
} QuorumSiteBound;

#endif							/* QUORUM_SITELAG_H */
