/*
 * quorum_output_plugin.c
 *	  Logical decoding output plugin "pg_quorum": pgoutput, restricted to quorum-committed
 *	  transactions.
 *
 * A logical walsender sends whatever is committed locally.  The next leader may not have such a
 * commit, and the subscriber would then be ahead of the cluster (hazard H96).  From PostgreSQL 17
 * on, the walsender can wait for the members' slots (see worker/logical.c).  On older versions this
 * plugin does the waiting.  It is used for the slots that the other cluster reads during a major
 * upgrade, so that the subscriber's position is in the history of every later leader.
 *
 * Runs in the process that decodes, normally a logical walsender.
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "replication/logical.h"
#include "replication/output_plugin.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "quorum_flush_check.h"

#define QUORUM_POLL_MS		1

/*
 * The wait must be bounded: a shutdown waits for this walsender, and the quorum may never return.
 */
#define QUORUM_TIMEOUT_US	UINT64CONST(5000000)

extern PGDLLEXPORT void _PG_output_plugin_init(OutputPluginCallbacks *callbacks);

static OutputPluginCallbacks pgoutput;

/* Wait until the quorum has flushed lsn.  Raises an error after QUORUM_TIMEOUT_US. */
static void
wait_until_quorum_flushed(XLogRecPtr lsn)
{
	uint64		until = pgq_now_mono() + QUORUM_TIMEOUT_US;

	while (pgq_is_member() && !pgq_ledger_satisfied(lsn))
	{
		if (pgq_now_mono() > until)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("no quorum holds the next commit"),
					 errdetail("Subscribers receive only commits that each later leader has.")));
		pgq_latch_sleep(QUORUM_POLL_MS);
	}
}

/* Begin callback: send a transaction only after the quorum has flushed its commit record. */
static void
on_begin_txn(LogicalDecodingContext *ctx, ReorderBufferTXN *txn)
{
	wait_until_quorum_flushed(txn->end_lsn);
	pgoutput.begin_cb(ctx, txn);
}

/*
 * Stream commit callback: wait for the quorum before committing a streamed transaction.  Its
 * changes could be sent earlier, because the subscriber does not make them visible before the
 * commit.
 */
static void
on_stream_commit(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, XLogRecPtr commit_lsn)
{
	wait_until_quorum_flushed(txn->end_lsn);
	pgoutput.stream_commit_cb(ctx, txn, commit_lsn);
}

/*
 * Plugin entry point: use the callbacks of pgoutput, and wrap two of them.
 */
void
_PG_output_plugin_init(OutputPluginCallbacks *callbacks)
{
	LogicalOutputPluginInit init = (LogicalOutputPluginInit)
		load_external_function("pgoutput", "_PG_output_plugin_init", true, NULL);

	init(callbacks);
	pgoutput = *callbacks;
	callbacks->begin_cb = on_begin_txn;
	callbacks->stream_commit_cb = on_stream_commit;
}
