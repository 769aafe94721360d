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
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "replication/decode.h"
#include "replication/walsender.h"

#include "base/shmem.h"
#include "confirmed_wal.h"
#include "decoding_wait.h"
#include "slot_wait.h"
#include "slotsync/slotsync.h"

#define POLL_MIN_MS			1
#define WAIT_TIMEOUT_US		(60 * UINT64CONST(1000000))

typedef void (*DecodeFunction) (LogicalDecodingContext *ctx, XLogRecordBuffer *buf);

static DecodeFunction original_decode[RM_MAX_ID + 1];

/* Every later leader has the WAL up to this LSN, as far as this process has checked. */
static XLogRecPtr durable_lsn = InvalidXLogRecPtr;

/*
 * Wait until a quorum has flushed the WAL up to the LSN.  Raises an error on timeout; the slot's
 * position is then still before the record that is being decoded.
 */
static void
wait_for_quorum(LogicalDecodingContext *ctx, const XLogRecordBuffer *buf, XLogRecPtr lsn)
{
	uint64		start = pgq_now_mono();

	while ((durable_lsn = pgq_confirmed_wal_current_lsn()) < lsn)
	{
		if (!pgq_confirmed_wal_sleep(start, WAIT_TIMEOUT_US, POLL_MIN_MS))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot decode WAL at %X/%X because a quorum has not confirmed it yet",
							LSN_FORMAT_ARGS(buf->origptr)),
					 errdetail("A failover could discard that WAL."),
					 errhint("Reconnect to the leader. If the error persists, see quorum.status.")));

		/* Let a walsender exchange keepalive messages, as it does within a large transaction. */
		if (ctx->update_progress != NULL)
		{
			ctx->end_xact = false;
			ctx->update_progress(ctx, InvalidXLogRecPtr, InvalidTransactionId, false);
		}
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
		pgq_lost_slots_update(NULL);
		wait_for_quorum(ctx, buf, GetFlushRecPtr(NULL));
		pgq_slot_wait_note_creation();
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
	static bool installed = false;

	Assert(!IsUnderPostmaster);
	if (installed)
		return;					/* another library may have wrapped our function since */
	installed = true;
	for (int i = 0; i <= RM_MAX_ID; i++)
	{
		if (RmgrTable[i].rm_name == NULL)
			continue;
		original_decode[i] = RmgrTable[i].rm_decode;
		RmgrTable[i].rm_decode = decode_after_quorum_flush;
	}
}
