/*
 * wal_ack.c
 *	  Decide whether received WAL may be acknowledged, and record the acknowledgements.
 *
 * Runs in the process that receives WAL.  Each acknowledgement is stored in the stream report,
 * under stream_mutex, before it is sent.  The quorum worker reads it there to vote (rule S2) and to
 * advance ack_floor (rule P15).
 *
 * A flush position can lie inside a record, whereas after a restart the WAL ends with its last
 * complete record.  As ack_floor, such a position would make intact WAL look too short.  We
 * therefore also track the end of the last complete record that was acknowledged.
 */
#include "postgres.h"

#include "access/xlog_internal.h"
#include "miscadmin.h"

#include "base/shmem.h"
#include "core/quorum_walpos.h"
#include "redo/replay_batching.h"
#include "stream.h"
#include "wal/consistent.h"
#include "wal/walread.h"
#include "wal/walsync.h"
#include "wal_ack.h"
#include "wal_repair.h"

/*
 * The first acknowledgements of a stream wake the quorum worker, because the leader's gate waits
 * for its report.  So do all on the target of a switchover.  Others travel with the heartbeats.
 */
#define EAGER_ACKS	4

/* A status update may be omitted only if the last flush was this fast, and this recent. */
#define FAST_FLUSH_US	1000
#define RECENT_FLUSH_US	10000

static int	acks;				/* acknowledgements of new positions on this stream */

/*
 * The two latest record ends seen on this stream.  The walreceiver flushes at the end of a segment,
 * possibly in the middle of a message, and then only the earlier one is on disk.
 */
static XLogRecPtr record_end;
static XLogRecPtr previous_record_end;

/*
 * Reset the state of this process for a new START_REPLICATION.
 */
void
pgq_ack_begin_stream(void)
{
	acks = 0;
	record_end = previous_record_end = InvalidXLogRecPtr;
}

/* Advance "end", the end of a record in a message, over the records that end on the same page. */
static XLogRecPtr
skip_records_on_page(const char *wal, XLogRecPtr start, XLogRecPtr end, XLogRecPtr page_end)
{
	for (XLogRecPtr next = pgq_wal_skip_page_header(end); next < page_end; end = next)
	{
		uint32		length;

		memcpy(&length, wal + (next - start) + offsetof(XLogRecord, xl_tot_len), sizeof(length));
		if (length < SizeOfXLogRecord || length > page_end - next)
			break;
		next += MAXALIGN(length);
	}
	return end;
}

/*
 * Return the end of the last complete record in an XLogData message, or InvalidXLogRecPtr if the
 * message shows none.
 *
 * The replication protocol splits a record across messages only at a page boundary, so a message
 * that ends elsewhere ends with a record.  Otherwise a page header shows where the record that
 * reaches this page ends.
 */
static XLogRecPtr
find_record_end(const char *wal, XLogRecPtr start, int length)
{
	XLogRecPtr	end = start + length;

	if (!pgq_wal_is_page_start(end))
		return end;
	for (end -= end % XLOG_BLCKSZ; end >= start + XLOG_BLCKSZ; end -= XLOG_BLCKSZ)
	{
		XLogRecPtr	page = end - XLOG_BLCKSZ;
		XLogPageHeaderData header;

		memcpy(&header, wal + (page - start), sizeof(header));
		if (header.xlp_magic != XLOG_PAGE_MAGIC || header.xlp_pageaddr != page ||
			(header.xlp_info & XLP_FIRST_IS_OVERWRITE_CONTRECORD) != 0)
			continue;
		if ((header.xlp_info & XLP_FIRST_IS_CONTRECORD) == 0)
			return skip_records_on_page(wal, start, page, end);
		if (header.xlp_rem_len <= XLOG_BLCKSZ - XLogPageHeaderSize(&header))
			return skip_records_on_page(wal, start, page + XLogPageHeaderSize(&header) +
										MAXALIGN(header.xlp_rem_len), end);
	}
	return pgq_wal_is_page_start(start) ? InvalidXLogRecPtr :
		skip_records_on_page(wal, start, start, end);
}

/*
 * Note the WAL of an XLogData message, which begins at "start" and is about to be written.
 */
void
pgq_ack_note_message(const char *wal, XLogRecPtr start, int length)
{
	XLogRecPtr	end = find_record_end(wal, start, length);

	if (end == InvalidXLogRecPtr)
		return;
	previous_record_end = record_end;
	record_end = end;
}

/*
 * Return true if the backlog receiver may acknowledge before recovery is consistent.  The position
 * in the report is set only when the flushed WAL suffices for that (rules P13 and W16).
 */
static bool
may_ack_ahead_of_replay(void)
{
	return !AmWalReceiverProcess() && pgq_shared->stream.acked_end.tli != 0 &&
		pg_atomic_read_u32(&pgq_shared->has_no_claim) != 0;
}

/*
 * Return true if the flush position of a stream of timeline tli may be reported to the leader of
 * "term".  Exits the process if the fsync settings have changed since it opened its file.
 */
bool
pgq_ack_is_allowed(TimeLineID tli, QuorumTerm term)
{
	/* Check fsync first, because WAL of an earlier timeline is acknowledged later (A4). */
	if (!pgq_walsync_durable())
		return false;
	if (tli != term)			/* S3: not the leader's own timeline yet */
		return false;
	if (!may_ack_ahead_of_replay() && !pgq_data_consistent())	/* W4 */
		return false;
	if (pg_atomic_read_u32(&pgq_shared->rewind_begun) != 0) /* W2 */
		return false;
	if (pg_atomic_read_u32(&pgq_shared->clone_requested) != 0)	/* W10 */
		return false;
	if (!pgq_stream_gap_closed())	/* P5 */
		return false;
	if (pgq_wal_repair_is_pending())	/* W11 */
		return false;
	return pg_atomic_read_u64(&pgq_shared->fence_term) == term; /* S2 */
}

static void
advance_position(QuorumWalPos *position, QuorumWalPos to)
{
	if (quorum_walpos_compare(to, *position) > 0)
		*position = to;
}

/* Return the end of the last complete record before "flush".  Its LSN is invalid if unknown. */
static QuorumWalPos
last_flushed_record(const PgqTimelines *history, XLogRecPtr flush)
{
	XLogRecPtr	end = !pgq_wal_is_page_start(flush) ? flush :
		record_end <= flush ? record_end : previous_record_end;

	return (QuorumWalPos) {pgq_timeline_of(history, end), end <= flush ? end : InvalidXLogRecPtr};
}

/*
 * Note a flush of the backlog receiver.  Once copied data have all WAL that they need, publish the
 * position as if it were acknowledged, so that the quorum worker can remove the claim (rule W16).
 */
void
pgq_ack_note_flush(const PgqTimelines *history, XLogRecPtr flush)
{
	PgqStreamReport *report = &pgq_shared->stream;
	QuorumWalPos complete = last_flushed_record(history, flush);

	if (report->needed.tli == 0 || complete.lsn < report->needed.lsn || may_ack_ahead_of_replay())
		return;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	advance_position(&report->acked_end, complete);
	advance_position(&report->acked_record_end, complete);
	SpinLockRelease(&pgq_shared->stream_mutex);
	pgq_shmem_wake_worker();
}

/*
 * Record that "flush" is about to be acknowledged to the leader of "term", which has this history.
 *
 * The caller must then issue a memory barrier, and send the reply only if pgq_follow_stop_reason()
 * is NULL.  A vote thus either stops the reply or takes it into account (rule S2).
 */
void
pgq_ack_record(const PgqTimelines *history, QuorumTerm term, XLogRecPtr flush)
{
	PgqStreamReport *report = &pgq_shared->stream;
	QuorumWalPos acked = {pgq_timeline_of(history, flush), flush};
	QuorumWalPos acked_record = last_flushed_record(history, flush);
	bool		advanced;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	advanced = report->acking_term != term || report->acked_flush < flush;
	report->acking_term = term;
	report->acked_flush = flush;
	advance_position(&report->acked_end, acked);
	if (acked_record.lsn != InvalidXLogRecPtr)
		advance_position(&report->acked_record_end, acked_record);
	SpinLockRelease(&pgq_shared->stream_mutex);

	if (advanced && (acks < EAGER_ACKS || pg_atomic_read_u32(&pgq_shared->taking_over) != 0))
	{
		acks++;
		pgq_shmem_wake_worker();
	}
}

/*
 * Note a status update that reports the flush position "acked", and return false if it should be
 * omitted.  flush_follows says that it is unrequested, and comes between a write and its flush.
 *
 * Such an update releases no commit, but wakes the walsender.  Its write position is informative
 * only if the flush takes long, so we omit it in a rapid stream on a fast disk.  It also has the
 * replay position, and is therefore sent while sessions wait for replay.
 */
bool
pgq_ack_filter_update(XLogRecPtr acked, bool flush_follows)
{
	static XLogRecPtr last_acked;
	static uint64 flush_began;
	static uint64 omit_until;
	uint64		now = pgq_now_mono();
	bool		is_new = acked != last_acked;

	last_acked = acked;
	if (is_new)
		omit_until = now < flush_began + FAST_FLUSH_US ? now + RECENT_FLUSH_US : 0;
	if (flush_follows)
		flush_began = now;
	return is_new || !flush_follows || now >= omit_until || pgq_replay_batching_is_suspended(now);
}
