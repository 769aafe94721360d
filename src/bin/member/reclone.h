/*
 * reclone.h
 *	  pg_quorum rejoin --clone: replace the data of a member with a copy of a sound member.
 */
#ifndef PGQ_RECLONE_H
#define PGQ_RECLONE_H

#include "bin/cluster/admin_function_call.h"
#include "bin/host/local_server_control.h"

extern int	reclone_member(const AdminOptions *admin, const LocalServer *server, const char *name,
						   const char *hosts, const char *ports);

#endif							/* PGQ_RECLONE_H */
