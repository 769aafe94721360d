/*
 * extension_update.h
 *	  Restart members and update the SQL objects after a package update.
 */
#ifndef PGQ_EXTENSION_UPDATE_H
#define PGQ_EXTENSION_UPDATE_H

#include "bin/cluster/leader.h"

/* Are the SQL objects of a release that has no rolling restart? */
extern bool upgrade_is_due(const Survey *survey);

/* Then each member hands over once.  The exit code. */
extern int	upgrade_members(const CommonOptions *common, const Survey *survey);

/*
 * ALTER EXTENSION … UPDATE in each database that needs it, when every member has the release.
 * some: only these were to restart, so others may have another one.
 */
extern int	upgrade_objects(const CommonOptions *common, const Survey *survey, bool some);

#endif							/* PGQ_EXTENSION_UPDATE_H */
