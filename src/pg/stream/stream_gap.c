/*
 * stream_gap.c
 *	  In the walreceiver: a stream must not begin behind WAL that is not here.
 *
 * The log of a node may end in a record that goes on in the next segment and of which the rest
 * was lost with its leader.  The next leader's timeline begins where that record did, in an
 * earlier segment.  Recovery, which has read the beginning from the old timeline, asks the new one
 * for the segment that comes next nevertheless.  As long as the leader's log has not got there the
 * stream is refused, in a new term for ever, since its gate waits for that stream; and once it has,
 * the segments between would be acknowledged and not be here, until recovery sees that
 * the record does not go on and begins with it anew.  PostgreSQL does not even ask a leader whose
 * log lacks less than a segment, but waits: so it is not told how far that log goes (stream.c).
 *
 * So the stream begins where the record does.  Recovery is sent back there by a page on which the
 * record does not go on (abort_contrecord.c), and asks for that stream itself.  Where that does not
 * help, the server restarts in place as soon as there is something to read.
 *
 * Nor is it known what a power cut has left of the end of that record which is here: recovery can
 * tell when it has the rest.  If it is torn, it asks for the segment in which the record begins.
 * But it takes the end that is here for what the new stream has brought, finds it torn again and
 * ends that stream, unless this one was quicker.  It waits for the stream when it has just booted.
 *
 * Rules: P5, V4, B4.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "storage/ipc.h"

#include "base/files.h"
#include "base/shmem.h"
#include "preflight/preflight.h"
#include "stream.h"
#include "wal/abort_contrecord.h"
#include "wal/timeline.h"
#include "wal_repair.h"

static XLogRecPtr stream_start = InvalidXLogRecPtr; /* invalid = what is before it is whole */
static XLogRecPtr gap_from = InvalidXLogRecPtr; /* invalid = there is none */

#define TORN_STREAMS_MAX	10

static bool note_new(TimeLineID tli, XLogRecPtr lsn);
static void send_recovery_back(TimeLineID tli, XLogRecPtr replayed, XLogRecPtr start);

void
pgq_stream_gap_begin(void)
{
	static bool counted = false;
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);

	if (counted || pgq_wal_repair_is_pending())
		return;
	counted = true;
	if (GetWalRcvFlushRecPtr(NULL, NULL) <= replayed ||
		pg_atomic_read_u64(&pgq_shared->torn_record_lsn) != replayed)
	{
		pg_atomic_write_u64(&pgq_shared->torn_record_lsn, replayed);
		pg_atomic_write_u32(&pgq_shared->torn_record_streams, 0);
		return;
	}
	if (pg_atomic_add_fetch_u32(&pgq_shared->torn_record_streams, 1) < TORN_STREAMS_MAX)
		return;
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "recovery cannot use the received WAL, and must read it again");
	proc_exit(0);
}

XLogRecPtr
pgq_stream_gap_start(const PgqTimelines *history, TimeLineID tli, XLogRecPtr start)
{
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);

	stream_start = start;
	gap_from = InvalidXLogRecPtr;
	if (pg_atomic_exchange_u32(&pgq_shared->abort_page_present, 0) != 0)
		pgq_contrecord_remove_abort_pages();	/* recovery has seen it, or never will */
	if (replayed == InvalidXLogRecPtr)
		return start;			/* recovery has not begun */

	for (int i = 0; i < history->count; i++)
	{
		/* otherwise recovery reads the segment that it asks for, or has begun a record of it */
		if (history->parts[i].tli == tli && replayed <= history->parts[i].begin &&
			note_new(tli, replayed) && replayed < start)
			gap_from = replayed;
	}
	if (gap_from != InvalidXLogRecPtr)
		send_recovery_back(tli, replayed, start);
	if (gap_from != InvalidXLogRecPtr)
		stream_start = replayed - XLogSegmentOffset(replayed, wal_segment_size);
	return stream_start;
}

bool
pgq_stream_gap_closed(void)
{
	XLogRecPtr	archive_end = pg_atomic_read_u64(&pgq_shared->archive_restored_lsn);

	/* a record that is being applied has been read */
	if (stream_start != InvalidXLogRecPtr && GetCurrentReplayRecPtr(NULL) >= stream_start)
		stream_start = InvalidXLogRecPtr;

	/* B4: the leader's next record has followed the last one from there */
	if (archive_end != InvalidXLogRecPtr && GetCurrentReplayRecPtr(NULL) > archive_end)
		pg_atomic_write_u64(&pgq_shared->archive_restored_lsn, archive_end = InvalidXLogRecPtr);
	return stream_start == InvalidXLogRecPtr && archive_end == InvalidXLogRecPtr;
}

void
pgq_stream_gap_check(XLogRecPtr flush)
{
	if (gap_from == InvalidXLogRecPtr || flush <= gap_from)
		return;
	pgq_request_restart(PGQ_RESTART_IMMEDIATE,
						"its WAL ended within a record that the leader does not have");
	proc_exit(0);
}

/*
 * Has recovery read the log up to lsn without this timeline?  Asked before each stream, as
 * afterwards its file is here; what time that says proves nothing, a clock may be set back.
 */
static bool
note_new(TimeLineID tli, XLogRecPtr lsn)
{
	char		path[MAXPGPATH];
	XLogSegNo	segment;
	uint32		first = pg_atomic_read_u32(&pgq_shared->first_new_tli);

	XLByteToSeg(lsn, segment, wal_segment_size);
	XLogFilePath(path, tli, segment, wal_segment_size);
	if ((first == 0 || tli < first) && !pgq_file_exists(path))
	{
		first = tli;
		pg_atomic_write_u32(&pgq_shared->first_new_tli, first);
	}
	return first != 0 && tli >= first;
}

/* Once for each timeline, as it begins once: returns when that was of no use, or cannot be done. */
static void
send_recovery_back(TimeLineID tli, XLogRecPtr replayed, XLogRecPtr start)
{
	Assert(AmWalReceiverProcess());
	if (pg_atomic_read_u32(&pgq_shared->record_aborted_tli) == tli ||
		!pgq_contrecord_create_abort_page(tli, start))
		return;
	pg_atomic_write_u32(&pgq_shared->record_aborted_tli, tli);
	pg_atomic_write_u32(&pgq_shared->abort_page_present, 1);

	/* else what is before `start` counts as received on this timeline, too */
	SpinLockAcquire(&WalRcv->mutex);
	WalRcv->receiveStart = InvalidXLogRecPtr;
	SpinLockRelease(&WalRcv->mutex);
	ereport(LOG,
			(errmsg("quorum: discarding the incomplete WAL record at %X/%X, which the new leader "
					"does not continue",
					LSN_FORMAT_ARGS(replayed)),
			 errdetail("This member received the beginning of the record before a leader change, "
					   "and the new leader does not have the rest. The new leader's WAL is "
					   "streamed from the position where the record began. No action is needed.")));
	proc_exit(0);
}
