/*
 * decoding_wait.c
 *	  Make logical decoding wait until a quorum has flushed each WAL record.
 *
 * PostgreSQL decodes whatever the local server has flushed or replayed.  The next leader may not
 * have that WAL.  A consumer would then hold changes that the cluster has lost, or confirm a
 * position at which the next leader writes different WAL (hazard H96, rule T10).
 *
 * Every form of decoding passes each record to the rm_decode function of its resource manager:
 * walsenders, the SQL functions that read or advance a slot, and the search for a new slot's
 * consistent point.  We wrap those functions and wait there.  That holds back the output of any
 * plugin, and also every position that is derived from the last decoded record, such as that of a
 * keepalive message.
 *
 * The decoding process polls, so commits and the members' walsenders do no additional work.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "replication/decode.h"
#include "replication/output_plugin.h"
#include "replication/walsender.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "decoding_wait.h"
#include "ledger.h"
#include "slotsync/slotsync.h"

/* The polling interval is this fraction of the time waited so far, within the two limits. */
#define POLL_FRACTION		8
#define POLL_MIN_MS			1
#define POLL_MAX_MS			100

#define WAIT_TIMEOUT_US		(60 * UINT64CONST(1000000))

/*
 * Timeout while the quorum worker is not running, which normally means that the server is shutting
 * down.  A shutdown waits for logical walsenders, and the quorum may never return.
 */
#define SHUTDOWN_TIMEOUT_US	UINT64CONST(1000000)

typedef void (*DecodeFunction) (LogicalDecodingContext *ctx, XLogRecordBuffer *buf);

extern PGDLLEXPORT void _PG_output_plugin_init(OutputPluginCallbacks *callbacks);

static DecodeFunction original_decode[RM_MAX_ID + 1];

/* Every later leader has the WAL up to this LSN, as far as this process has checked. */
static XLogRecPtr durable_lsn = InvalidXLogRecPtr;

/*
 * Return an LSN up to which every later leader has this server's WAL, or InvalidXLogRecPtr if none
 * is known at the moment.
 */
static XLogRecPtr
get_durable_lsn(void)
{
	XLogRecPtr	lsn;

	if (RecoveryInProgress())
		return pg_atomic_read_u64(&pgq_shared->quorum_lsn);

	/* WAL of earlier terms can be lost until a quorum has a record of this term (rule S6). */
	if (pg_atomic_read_u32(&pgq_shared->gate_has_opened) == 0)
		return InvalidXLogRecPtr;

	/* As for a commit, the LSN must be flushed locally before the sync rule is read (rule M3). */
	lsn = pgq_ledger_held();
	lsn = Min(lsn, GetFlushRecPtr(NULL));
	return pgq_ledger_satisfied(lsn) ? lsn : InvalidXLogRecPtr;
}

/*
 * Wait until a quorum has flushed the WAL up to the LSN.  Raises an error on timeout; the slot's
 * position is then still before the record that is being decoded.
 */
static void
wait_for_quorum(LogicalDecodingContext *ctx, const XLogRecordBuffer *buf, XLogRecPtr lsn)
{
	uint64		start = pgq_now_mono();

	while ((durable_lsn = get_durable_lsn()) < lsn)
	{
		uint64		waited_us = pgq_now_mono() - start;
		long		sleep_ms = (long) (waited_us / 1000 / POLL_FRACTION);

		if (waited_us > (pgq_shared->worker_pid != 0 ? WAIT_TIMEOUT_US : SHUTDOWN_TIMEOUT_US))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot decode WAL at %X/%X because a quorum has not confirmed it yet",
							LSN_FORMAT_ARGS(buf->origptr)),
					 errdetail("A failover could discard that WAL."),
					 errhint("Reconnect to the leader. If the error persists, see quorum.status.")));

		/* A standby learns of the quorum's position from heartbeats, so request one. */
		if (RecoveryInProgress() && pg_atomic_exchange_u32(&pgq_shared->confirm_wanted, 1) == 0)
			pgq_shmem_wake_worker();

		/* Let a walsender exchange keepalive messages, as it does within a large transaction. */
		if (ctx->update_progress != NULL)
		{
			ctx->end_xact = false;
			ctx->update_progress(ctx, InvalidXLogRecPtr, InvalidTransactionId, false);
		}

		/* The latch is not waited for: before version 16, every WAL flush sets it. */
		(void) WaitLatch(NULL, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
						 Min(Max(sleep_ms, POLL_MIN_MS), POLL_MAX_MS), PG_WAIT_EXTENSION);
		CHECK_FOR_INTERRUPTS();
	}
}

/*
 * Return true if this decoding has to wait for the quorum.
 *
 * A background process that advances a slot on a standby does not.  It follows the leader's slot,
 * which has waited already, and it must not delay a promotion.
 */
static bool
must_wait(const LogicalDecodingContext *ctx)
{
	return pgq_is_member() &&
		!(ctx->fast_forward && MyBackendType != B_BACKEND && !am_walsender && RecoveryInProgress());
}

/* The rm_decode function of all resource managers. */
static void
decode_after_quorum_flush(LogicalDecodingContext *ctx, XLogRecordBuffer *buf)
{
	DecodeFunction decode = original_decode[XLogRecGetRmid(buf->record)];

	if (buf->endptr > durable_lsn && must_wait(ctx))
		wait_for_quorum(ctx, buf, buf->endptr);

	/* Continue as LogicalDecodingProcessRecord() does. */
	if (decode != NULL)
		decode(ctx, buf);
	else
		ReorderBufferProcessXid(ctx->reorder, XLogRecGetXid(buf->record), buf->origptr);

	/* Once the creation of a slot has returned, every later leader must know its name (rule T8). */
	if (ctx->slot->data.persistency == RS_EPHEMERAL && DecodingContextReady(ctx) &&
		pgq_is_member() && !RecoveryInProgress())
	{
		pgq_lost_slots_update();
		wait_for_quorum(ctx, buf, GetFlushRecPtr(NULL));
	}
}

/*
 * Wrap the rm_decode function of every resource manager.  Those that have none are included,
 * because their records advance a consumer's position too.
 *
 * Called in the postmaster whenever shared memory is created.  All libraries have registered their
 * resource managers by then.
 */
void
pgq_decoding_wait_install(void)
{
	for (int i = 0; i <= RM_MAX_ID; i++)
	{
		if (RmgrTable[i].rm_name == NULL || RmgrTable[i].rm_decode == decode_after_quorum_flush)
			continue;
		original_decode[i] = RmgrTable[i].rm_decode;
		RmgrTable[i].rm_decode = decode_after_quorum_flush;
	}
}

/*
 * Entry point of the output plugin "pg_quorum", which is an alias for pgoutput.  A major upgrade
 * that was started with an earlier release has slots that use this name.
 */
void
_PG_output_plugin_init(OutputPluginCallbacks *callbacks)
{
	LogicalOutputPluginInit init = (LogicalOutputPluginInit)
		load_external_function("pgoutput", "_PG_output_plugin_init", true, NULL);

	init(callbacks);
}
