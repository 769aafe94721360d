/*
 * sync_standby_precheck.h
 *	  Refuse to go on if the user's synchronous_standby_names would stop all commits.
 */
#ifndef PGQ_SYNC_STANDBY_PRECHECK_H
#define PGQ_SYNC_STANDBY_PRECHECK_H

#include "bin/host/member_config_files.h"

pg_nodiscard extern bool sync_standby_precheck_new_server(const Settings *given);
pg_nodiscard extern bool sync_standby_precheck_server(PGconn *primary, const Settings *given,
													  const char *hint);

#endif							/* PGQ_SYNC_STANDBY_PRECHECK_H */
