/*
 * extension_update.h
 *	  Restart members and update the SQL objects after a package update.
 */
#ifndef PGQ_EXTENSION_UPDATE_H
#define PGQ_EXTENSION_UPDATE_H

#include "bin/cluster/leader.h"

/* Are the SQL objects of a release that has no rolling restart? */
extern bool extension_lacks_rolling_restart(const Survey *survey);

/* Then each member hands over once.  The exit code. */
extern int	restart_voters_by_switchover(const CommonOptions *common, const Survey *survey);

/*
 * ALTER EXTENSION … UPDATE in each database that needs it, when every member has the release.
 * some: only these were to restart, so others may have another one.
 */
extern int	extension_update_all_databases(const CommonOptions *common, const Survey *survey, bool partial_restart);

#endif							/* PGQ_EXTENSION_UPDATE_H */
