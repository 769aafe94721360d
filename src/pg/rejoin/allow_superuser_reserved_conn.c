/*
 * allow_superuser_reserved_conn.c
 *	  Exempt the session of a rewind from the limits that are meant for applications.
 *
 * pg_rewind needs an ordinary connection to the leader, but after a failover the clients reconnect
 * first.  They may take all of max_connections, or the CONNECTION LIMIT of the database.  The
 * session may therefore use the slots reserved for superusers, and ignores the limits of database
 * and role.  The role gains little: it can read all data anyway, and those limits do not apply to
 * its walsenders.  temp_file_limit is lifted too, because the list of files can exceed work_mem.
 *
 * Runs in a starting backend.  rejoin_peer.c handles the case that the reserved slots are taken
 * too.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "utils/acl.h"
#include "utils/backend_status.h"
#include "utils/guc.h"

#include "base/compat.h"
#include "base/libpq_backend.h"
#include "base/program.h"
#include "base/shmem.h"
#include "rejoin.h"

/* Transaction callback: be an ordinary backend again when the startup transaction ends. */
static void
restore_backend_type(XactEvent event pg_attribute_unused(), void *arg pg_attribute_unused())
{
	if (MyBackendType == B_BACKEND)
		return;
	MyBackendType = B_BACKEND;
	PGSTAT_BEGIN_WRITE_ACTIVITY(MyBEEntry);
	MyBEEntry->st_backendType = B_BACKEND;
	PGSTAT_END_WRITE_ACTIVITY(MyBEEntry);
}

/*
 * If this session comes from a client program of a rejoining member, exempt it from the limits, and
 * return true.  Called after authentication, just before InitPostgres() tests them.  It applies
 * those of database and role only to processes of type B_BACKEND.  Only this process's variables
 * change.
 */
bool
pgq_rewind_allow_reserved_connection(const struct Port *port)
{
	if (!pgq_is_member() || port->application_name == NULL ||
		strcmp(port->application_name, PGQ_PROGRAM_NAME) != 0 ||
		!has_rolreplication(get_role_oid(port->user_name, true)))
		return false;
	SetConfigOption("temp_file_limit", "-1", PGC_SUSET, PGC_S_OVERRIDE);
	pgq_allow_reserved_connections(0);
	MyBackendType = B_WAL_SENDER;
	RegisterXactCallback(restore_backend_type, NULL);
	return true;
}
