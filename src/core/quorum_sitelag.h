/*
 * quorum_sitelag.h
 *	  What the loss of the site that leads costs at most, as the leader tells the others.
 *
 * Times are microseconds.
 */
#ifndef QUORUM_SITELAG_H
#define QUORUM_SITELAG_H

#include <stdint.h>

#define QUORUM_SITE_SIZE	32	/* bytes of the name of a site, with its NUL */
#define QUORUM_MAX_SITES	6	/* beside that of the leader, of which a lag is known */

typedef struct QuorumSiteLag
{
	char		site[QUORUM_SITE_SIZE];
	int64_t		lag_us;			/* so old is the oldest WAL that no member there has */
	int64_t		given_up_at;	/* wall: commits do not wait for it since; 0 = they do */
} QuorumSiteLag;

typedef struct QuorumSiteBound
{
	int64_t		max_lag_us;		/* quorum.site_max_lag; 0 = there is no bound */
	int64_t		timeout_us;		/* quorum.site_max_lag_timeout; 0 = it is never given up */
	int			count;
	QuorumSiteLag sites[QUORUM_MAX_SITES];
} QuorumSiteBound;

#endif							/* QUORUM_SITELAG_H */
