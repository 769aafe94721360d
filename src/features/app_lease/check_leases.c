/*
 * check_leases.c
 *	  The topic "leases" of quorum.check().
 */
#include "postgres.h"

#include "app_lease.h"

#define WARN_PERCENT	80		/* warn when this percentage of PGQ_APP_LEASE_MAX is in use */

/*
 * Report a warning if the number of application leases is close to the limit.  Only the leader
 * tracks leases, so a standby reports nothing.
 */
void
pgq_check_app_lease_count_near_limit(PgqReportFinding found, const QuorumView *view)
{
	int			held = pgq_app_lease_count_active();

	if (held * 100 >= PGQ_APP_LEASE_MAX * WARN_PERCENT)
		found("warning", "When the limit is reached, no further lock can be acquired in any database.",
			  "The view quorum.leases in each database shows the holders. Release unneeded locks, "
			  "or use a shorter ttl.",
			  "%d of %d application locks are held", held, PGQ_APP_LEASE_MAX);
}
