/*
 * check_proxy_capacity.c
 *	  quorum.check(): connection capacity for forwarded sessions.
 *
 * A forwarded session uses one connection on the proxy and one on the leader.  If the leader's
 * max_connections is lower, it rejects clients that the proxy has already accepted.
 *
 * A standby learns the leader's max_connections from the WAL and stores it in pg_control.  A
 * delayed standby has an outdated value there and is not checked.
 */
#include "postgres.h"

#include "catalog/pg_control.h"
#include "miscadmin.h"

#include "base/shmem.h"
#include "proxy.h"
#include "wal/controlfile.h"

/*
 * Warn if sessions are forwarded in this cluster and max_connections is lower on the leader than on
 * this standby.  Called by quorum.check() for topic "settings".
 */
void
pgq_check_proxy_leader_max_connections(PgqReportFinding found, const QuorumView *view)
{
	ControlFileData control;

	if (view->role == QUORUM_ROLE_LEADER || pgq_shared->is_delayed || !pgq_proxy_role_exists() ||
		!pgq_controlfile_read(DataDir, &control) || control.MaxConnections >= MaxConnections)
		return;
	found("warning", "A forwarded session uses a connection on this member and another on the leader.",
		  psprintf("\"pg_quorum settings -D %s max_connections=%d\" sets it on every member.", DataDir,
				   MaxConnections),
		  "max_connections is %d on the leader, and %d on this member", control.MaxConnections,
		  MaxConnections);
}
