/*
 * output_plugin.c
 *	  The output plugin "pg_quorum": pgoutput, for commits that a quorum holds.
 *
 * A logical walsender sends what is committed on this server.  The next leader may not have it, and
 * a subscriber would then be ahead of the cluster (H96).  From 17 on the walsender waits for the
 * slots of members (worker/logical.c).  Before, this plugin does, for the slots that a cluster on
 * another major release reads: wherever it is, each later leader has been there.
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "replication/logical.h"
#include "replication/output_plugin.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "ledger.h"

#define QUORUM_POLL_MS		1

/* A server that stops waits for this process, and no quorum may come back. */
#define QUORUM_TIMEOUT_US	UINT64CONST(5000000)

extern PGDLLEXPORT void _PG_output_plugin_init(OutputPluginCallbacks *callbacks);

static OutputPluginCallbacks pgoutput;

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

static void
on_begin_txn(LogicalDecodingContext *ctx, ReorderBufferTXN *txn)
{
	wait_until_quorum_flushed(txn->end_lsn);
	pgoutput.begin_cb(ctx, txn);
}

/* Until here the subscriber has kept it apart. */
static void
on_stream_commit(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, XLogRecPtr commit_lsn)
{
	wait_until_quorum_flushed(txn->end_lsn);
	pgoutput.stream_commit_cb(ctx, txn, commit_lsn);
}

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
