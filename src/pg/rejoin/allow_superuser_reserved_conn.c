/*
 * allow_superuser_reserved_conn.c
 *	  Let a rejoining member use a connection slot reserved for superusers.
 *
 * pg_rewind needs an ordinary connection to the leader, but after a failover the clients reconnect
 * first and may take all of them.  The replication role is not a superuser, but it can read all
 * data anyway.  One reserved slot is left for a real superuser.
 *
 * Runs in a starting backend on the leader.  rejoin_source.c handles the case that the reserved
 * slots are taken too.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "replication/walsender.h"
#include "utils/acl.h"

#include "base/compat.h"
#include "base/program.h"
#include "base/shmem.h"
#include "rejoin.h"

/* The GSSAPI headers may not be installed, and struct Port has the same layout without them. */
#undef ENABLE_GSS
#include "libpq/auth.h"

/*
 * If this session comes from a client program of a rejoining member, let it use all but one of the
 * reserved connection slots, and return true.  Called after authentication, just before
 * InitPostgres() counts the free slots.  Only this process's copy of the setting is changed.
 */
bool
pgq_rewind_allow_reserved_connection(const struct Port *port)
{
	if (!pgq_is_member() || port->application_name == NULL ||
		strcmp(port->application_name, PGQ_PROGRAM_NAME) != 0 ||
		!has_rolreplication(get_role_oid(port->user_name, true)))
		return false;
	pgq_allow_reserved_connections(1);
	return true;
}
