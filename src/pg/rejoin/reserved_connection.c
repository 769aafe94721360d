/*
 * reserved_connection.c
 *	  On the leader: lets a member that comes back use connections reserved for superusers.
 *
 * pg_rewind needs an ordinary connection, and after a failover the clients have come back first.
 * The role of the members is no superuser; but who may stream reads everything anyway.  The last
 * one stays for a superuser.
 *
 * Not here: what a member does when even these are taken (rejoin_source.c).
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

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"

/* The server counts the free ones right after this (InitPostgres()): of this process only. */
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
