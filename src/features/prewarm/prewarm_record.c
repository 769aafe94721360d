/*
 * prewarm_record.c
 *	  WAL records that carry page lists and statistics counters.
 *
 * These are XLOG_NOOP records whose payload starts with a magic string.  Plain PostgreSQL and
 * archive recovery ignore them.  They only affect performance, so an error while replaying one must
 * not end recovery.  A crash cannot be caught and would repeat at every start, so with
 * quorum.transfer_stats = off a standby does not decode them at all.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogdefs.h"
#include "storage/lwlock.h"

#include "base/shmem.h"
#include "base/try_catch.h"
#include "prewarm.h"
#include "wal/noop_record.h"

/* The magic string identifies the kind of record. */
static const char *const magic[] = {
	[PGQ_PREWARM_RECORD_COUNTERS] = PGQ_COUNTERS_MAGIC,
	[PGQ_PREWARM_RECORD_COUNTER_CHANGES] = PGQ_COUNTER_CHANGES_MAGIC,
	[PGQ_PREWARM_RECORD_PAGES] = PGQ_PAGES_MAGIC
};

/*
 * Insert a prewarm record into the WAL and return its end LSN.  Unless "flush" is set, flushing is
 * left to the WAL writer.  Must be called on a primary.
 *
 * The record is marked unimportant, so it does not cause a checkpoint or a segment switch on an
 * idle server.
 */
XLogRecPtr
pgq_prewarm_write_record(PgqPrewarmRecordKind kind, const char *data, int length, bool flush)
{
	XLogRecPtr	end =
		pgq_noop_insert(magic[kind], PGQ_MAGIC_SIZE, data, length, XLOG_MARK_UNIMPORTANT);

	if (flush)
		XLogFlush(end);
	else
		XLogSetAsyncXactLSN(end);
	return end;
}

typedef struct RecordPayload
{
	PgqPrewarmRecordKind kind;
	const char *data;
	uint32		length;
} RecordPayload;

static void
redo_payload(void *argument)
{
	const RecordPayload *payload = argument;

	switch (payload->kind)
	{
		case PGQ_PREWARM_RECORD_COUNTERS:
		case PGQ_PREWARM_RECORD_COUNTER_CHANGES:
			if (pgq_vacuum_stats_enabled())
				pgq_vacuum_stats_redo(payload->data, payload->length,
									  payload->kind == PGQ_PREWARM_RECORD_COUNTERS);
			break;
		case PGQ_PREWARM_RECORD_PAGES:
			if (pgq_transfer_stats)
				pgq_prewarm_redo_save_page_list(payload->data, payload->length);
			else
				pg_atomic_write_u32(&pgq_prewarm->level, 0);
			break;
	}
}

/*
 * Replay the contents of a prewarm WAL record.  An error is logged instead of raised, so that
 * recovery continues; of consecutive errors only the first is logged.  Releasing all LWLocks after
 * an error is safe, because the startup process holds none between records.
 */
static void
redo_payload_catching_errors(RecordPayload payload)
{
	static bool failed = false;
	const ErrorData *error = pgq_try_catch(redo_payload, &payload);

	if (error != NULL)
		LWLockReleaseAll();
	if (error != NULL && !failed)
		ereport(LOG,
				(errmsg("quorum: could not apply the cache and vacuum statistics of the leader: %s", error->message),
				 errdetail("Replication continues.  If this server becomes the leader, autovacuum "
						   "may be delayed and reads may be slow at first."),
				 errhint("To stop applying the statistics of the leader, set quorum.transfer_stats "
						 "= off on this server.")));
	failed = error != NULL;
}

/*
 * Replay the record if it is a prewarm record.  Called in the startup process for each RM_XLOG_ID
 * record, after PostgreSQL's redo function.  Never raises an error.
 */
void
pgq_prewarm_redo(XLogReaderState *record)
{
	const char *data = XLogRecGetData(record);
	uint32		length = XLogRecGetDataLen(record);

	for (int kind = 0; kind < (int) lengthof(magic); kind++)
	{
		if (pgq_noop_match(record, magic[kind], PGQ_MAGIC_SIZE + 1) && pgq_is_member())
			redo_payload_catching_errors((RecordPayload) {kind, data + PGQ_MAGIC_SIZE,
														  length - PGQ_MAGIC_SIZE});
	}
}
