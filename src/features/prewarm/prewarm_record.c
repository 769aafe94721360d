/*
 * prewarm_record.c
 *	  WAL records that carry page lists and statistics counters.
 *
 * These are XLOG_NOOP records whose payload starts with a magic string.  Plain PostgreSQL and
 * archive recovery ignore them.  They only affect performance, so redo just saves their contents in
 * files, and raises no error.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogdefs.h"

#include "base/shmem.h"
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

/*
 * Replay the record if it is a prewarm record.  Called in the startup process for each RM_XLOG_ID
 * record, after PostgreSQL's redo function.
 */
void
pgq_prewarm_redo(XLogReaderState *record)
{
	for (int kind = 0; kind < (int) lengthof(magic); kind++)
	{
		char	   *data;
		uint32		length;

		if (!pgq_noop_match(record, magic[kind], PGQ_MAGIC_SIZE + 1) || !pgq_is_member())
			continue;
		data = (char *) XLogRecGetData(record) + PGQ_MAGIC_SIZE;
		length = XLogRecGetDataLen(record) - PGQ_MAGIC_SIZE;
		if (!pgq_transfer_stats)
			pg_atomic_write_u32(&pgq_prewarm->level, 0);
		else if (kind == PGQ_PREWARM_RECORD_PAGES)
			pgq_prewarm_redo_save_page_list(data, length);
		else
			pgq_vacuum_stats_redo(data, length, kind == PGQ_PREWARM_RECORD_COUNTERS);
	}
}
