/*
 * misrouted_session.c
 *	  A session that came to a former leader by mistake ends at its first write.
 *
 * A load balancer needs a moment to notice that a server leads no more.  Until then it sends
 * clients that want to write there, and the server is a standby by then.  Drivers and pools keep a
 * session that fails with 25006, and connect again after 57P01.
 *
 * Which session that is client_disconnect.c decides.
 */
#include "postgres.h"

#include "access/xlog.h"

#include "commit.h"

/* PostgreSQL refuses writes on a standby with this code, and nothing else. */
void
pgq_wrong_server_judge(MemoryContext caller)
{
	if (geterrcode() != ERRCODE_READ_ONLY_SQL_TRANSACTION || !RecoveryInProgress())
		return;
	MemoryContextSwitchTo(caller);
	FlushErrorState();
	ereport(FATAL,
			(errcode(ERRCODE_ADMIN_SHUTDOWN),
			 errmsg("terminating connection: this node does not lead its cluster any more"),
			 errhint("Reconnect: the load balancer has not noticed yet that the leader has changed.")));
}
