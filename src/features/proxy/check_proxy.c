/*
 * check_proxy.c
 *	  What quorum.check() finds out about connections, where members pass sessions on.
 *
 * Such a session takes a connection on its member and one on the leader.  If the leader has fewer,
 * it refuses clients that the member has let in.
 *
 * A standby knows max_connections of the leader from the WAL: pg_control keeps it.  A late member
 * has the value of hours ago there, so it cannot tell.
 */
#include "postgres.h"

#include "catalog/pg_control.h"
#include "miscadmin.h"

#include "base/shmem.h"
#include "proxy.h"
#include "wal/controlfile.h"

void
pgq_check_proxy_capacity(PgqReportFinding found, const QuorumView *view)
{
	ControlFileData control;

	if (view->role == QUORUM_ROLE_LEADER || pgq_shared->is_delayed || !pgq_proxy_role_exists() ||
		!pgq_controlfile_read(DataDir, &control) || control.MaxConnections >= MaxConnections)
		return;
	found("warning", "A session that this member passes on takes a connection on both.",
		  psprintf("\"pg_quorum settings -D %s max_connections=%d\" sets it on every member.", DataDir,
				   MaxConnections),
		  "max_connections is %d on the leader, and %d on this member", control.MaxConnections,
		  MaxConnections);
}
