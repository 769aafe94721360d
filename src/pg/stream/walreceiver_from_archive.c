/*
 * walreceiver_from_archive.c
 *	  Read WAL from the archive in the walreceiver when the leader has removed it.
 *
 * This is a layer of WalReceiverFunctions below stream.c.  It presents archived segments as
 * ordinary stream messages, so the fence, the WAL position tracking and timeline switches work as
 * usual, and recovery replays concurrently.  When the archive has no more segments, streaming from
 * the leader resumes at that LSN, on the connection that has been idle meanwhile (rule B4, hazard
 * H57).
 *
 * PostgreSQL's own restore_command is unsafe here.  Recovery would overwrite WAL that this member
 * has acknowledged with whatever the archive has under that name, and would adopt timeline
 * histories that the leader does not have (hazard V13).  Instead we run quorum.restore_command for
 * the name that the segment has in the leader's history, and validate the contents (see
 * walarchive/archive_restore.c).  A segment in which a timeline ended is requested under the next
 * timeline's name, so WAL that an old leader wrote after that point is never read.
 *
 * WAL from the archive counts for no commit and no election until recovery has continued from it
 * into the leader's stream (see stream_gap.c).
 *
 * A small shared memory block passes the request from one walreceiver process to the next.  Only
 * one exists at a time, so it needs no lock.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/guc.h"
#include "base/replication_message.h"
#include "follow_leader.h"
#include "stream.h"
#include "walreceiver_timeouts.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"

#define FETCHED_FILE	PGQ_WALFILES_TEMP ".archive"

/* Consecutive attempts for the same LSN, since the archive may be unreachable briefly. */
#define TRIES_MAX		3
#define RETRY_DELAY_MS	2000

#define POLL_MS				20
#define START_TIMEOUT_MS	10000

/* Restoring may be faster than replay.  Stay at most this many segments ahead, to limit pg_wal. */
#define MAX_SEGMENTS_AHEAD		64

#define MESSAGE_WAL_BYTES	(16 * XLOG_BLCKSZ)

static const WalReceiverFunctionsType *real_functions;
static const PgqTimelines *history;	/* the leader's timeline history, owned by stream.c */
static const QuorumTerm *leader_term;	/* the leader's term, owned by stream.c */

/*
 * Position from which the leader could not stream.  It is kept in shared memory, because the
 * walreceiver exits on that error and its successor must read the archive.
 */
static struct ArchiveRead
{
	QuorumTerm	term;
	TimeLineID	tli;
	XLogRecPtr	from;
	int			tries;			/* attempts so far to read this position from the archive */
	bool		pending;		/* the next stream should start with the archive */
}		   *archive_request = NULL;

/* State of the most recent walrcv_startstreaming() call. */
static struct
{
	WalRcvStreamOptions options;	/* saved for resuming the stream from the leader */
	char		slot[NAMEDATALEN];
	XLogRecPtr	next_lsn;		/* next LSN to deliver from the archive */
	bool		from_archive;	/* WAL currently comes from the archive */
	bool		timeline_ended;	/* timeline is exhausted, and no leader stream is open */
	bool		needs_flush;	/* return no data once, so that the walreceiver flushes */
	bool		is_retry;		/* the previous attempt failed; wait before trying again */
	int			segments;		/* number of segments read from the archive */
	int			fd;				/* segment being read; -1 if none */
	TimeLineID	verified_tli;	/* timeline whose archived history file has been checked */
}			stream = {.fd = -1};

static bool archive_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options);
static int	archive_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd);
static void archive_send(WalReceiverConn *conn, const char *buffer, int nbytes);
static void archive_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli);

static bool accept_archive_request(void);
static XLogRecPtr end_of_timeline(TimeLineID tli, TimeLineID *next_tli);
static bool open_next_archived_segment(void);
static bool restore_and_validate_segment(const char *name, TimeLineID tli, XLogSegNo segno);
static bool restore_file(const char *name);
static int	build_wal_message(XLogRecPtr end, char **buffer);
static int	switch_to_leader_stream(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd);

/*
 * Return a function table that behaves like "real", except that it can read WAL from the archive.
 * leader_history and term point to the caller's variables for the leader being followed.  Also
 * requests shared memory, so it must be called from _PG_init() in the postmaster.
 */
const WalReceiverFunctionsType *
pgq_walrcv_wrap_archive(const WalReceiverFunctionsType *real,
									  const PgqTimelines *leader_history, const QuorumTerm *term)
{
	static WalReceiverFunctionsType wrapped;
	static const PgqBlock block = {"pg_quorum archive", &archive_request, sizeof(*archive_request), 0, NULL};

	pgq_shmem_register_block(&block);
	real_functions = real;
	history = leader_history;
	leader_term = term;
	wrapped = *real;
	wrapped.walrcv_startstreaming = archive_startstreaming;
	wrapped.walrcv_receive = archive_receive;
	wrapped.walrcv_send = archive_send;
	wrapped.walrcv_endstreaming = archive_endstreaming;
	return &wrapped;
}

/*
 * Arrange for the next stream to read from the archive, because the leader has removed the WAL that
 * this stream asked for.  Returns false if quorum.restore_command is not set, or if the archive has
 * failed TRIES_MAX times for this position.
 */
bool
pgq_stream_archive_request_fallback(void)
{
	struct ArchiveRead *request = archive_request;
	TimeLineID	tli = stream.options.proto.physical.startpointTLI;

	if (pgq_restore_command[0] == '\0' || stream.next_lsn == InvalidXLogRecPtr)
		return false;
	if (request->term != *leader_term || request->tli != tli || request->from != stream.next_lsn)
		*request = (struct ArchiveRead) {.term = *leader_term, .tli = tli, .from = stream.next_lsn};
	request->pending = request->tries < TRIES_MAX;
	if (!request->pending)
		request->tries = 0;		/* a later request tries again, in case a clone is not possible */
	return request->pending;
}

/*
 * Return true if WAL currently comes from the archive instead of the leader.
 */
bool
pgq_stream_archive_is_reading(void)
{
	return stream.from_archive;
}

/* ---- WalReceiverFunctions wrappers ---- */

/*
 * Start streaming from the leader, unless the archive was requested for this position or has just
 * delivered the end of the previous timeline.
 */
static bool
archive_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	bool		continue_from_archive = stream.timeline_ended;

	if (!AmWalReceiverProcess() || history->count == 0)
		return (real_functions->walrcv_startstreaming) (conn, options);
	stream.options = *options;
	stream.options.slotname = stream.slot;
	strlcpy(stream.slot, options->slotname, sizeof(stream.slot));
	stream.next_lsn = options->startpoint;
	stream.timeline_ended = false;
	stream.segments = 0;
	stream.from_archive = accept_archive_request() || continue_from_archive;

	/*
	 * WAL after the start position will be received again, so it no longer counts as restored from
	 * the archive.
	 */
	if (pg_atomic_read_u64(&pgq_shared->archive_restored_lsn) > stream.next_lsn)
		pg_atomic_write_u64(&pgq_shared->archive_restored_lsn, stream.next_lsn);
	return stream.from_archive || (real_functions->walrcv_startstreaming) (conn, options);
}

/*
 * Return the next WAL message from the archive, with the result convention of walrcv_receive().
 * Switches to the leader's stream when the archive has no more segments.
 */
static int
archive_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	XLogRecPtr	end;
	TimeLineID	next;

	if (!stream.from_archive)
		return (real_functions->walrcv_receive) (conn, buffer, wait_fd);
	*wait_fd = pgq_stream_always_readable_fd();
	if (stream.needs_flush || pgq_follow_stop_reason(*leader_term) != NULL)
	{
		stream.needs_flush = false;
		return 0;
	}
	end = end_of_timeline(stream.options.proto.physical.startpointTLI, &next);
	if (stream.next_lsn >= end)
	{
		stream.from_archive = false;
		stream.timeline_ended = true;
		return -1;
	}
	if (stream.fd < 0 && !open_next_archived_segment())
		return pgq_follow_stop_reason(*leader_term) != NULL ? 0 :
			switch_to_leader_stream(conn, buffer, wait_fd);
	return build_wal_message(end, buffer);
}

/*
 * Discard standby status messages while reading from the archive, as the leader is not streaming
 * yet.
 */
static void
archive_send(WalReceiverConn *conn, const char *buffer, int nbytes)
{
	if (!stream.from_archive)
		(real_functions->walrcv_send) (conn, buffer, nbytes);
}

/*
 * End the stream.  If no stream from the leader is open, take the next timeline from the leader's
 * history.
 */
static void
archive_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli)
{
	if (stream.timeline_ended)
		(void) end_of_timeline(stream.options.proto.physical.startpointTLI, next_tli);
	else
		(real_functions->walrcv_endstreaming) (conn, next_tli);
}

/* ---- reading the archive ---- */

/*
 * Consume a pending request to read from the archive.  Returns true if it applies to the current
 * term and start position.
 */
static bool
accept_archive_request(void)
{
	struct ArchiveRead *request = archive_request;

	if (!request->pending)
		return false;
	request->pending = false;
	if (request->from != stream.next_lsn || request->term != *leader_term ||
		pgq_restore_command[0] == '\0')
		return false;
	stream.is_retry = request->tries > 0;
	if (request->tries++ == 0)
		ereport(LOG,
				(errmsg("quorum: the leader has removed WAL from %X/%X on: fetching it from the archive",
						LSN_FORMAT_ARGS(stream.next_lsn)),
				 errdetail("This member needs the WAL that starts at that position to catch up. It "
						   "reads the WAL from the archive with quorum.restore_command.")));
	return true;
}

/*
 * Return the LSN at which timeline tli ends in the leader's history, and set *next_tli to its
 * successor.  For the newest timeline, return PG_UINT64_MAX and set *next_tli to 0.
 */
static XLogRecPtr
end_of_timeline(TimeLineID tli, TimeLineID *next_tli)
{
	const PgqTimelinePart *part = pgq_timeline_find(history, tli);
	bool		has_ended = part != NULL && part != &history->parts[history->count - 1];

	*next_tli = has_ended ? part[1].tli : 0;
	return has_ended ? part->end : PG_UINT64_MAX;
}

/*
 * Return true if we are more than MAX_SEGMENTS_AHEAD ahead of replay.  There is no limit while
 * recovery from a backup has no replay position, because the checkpoint record that it needs may be
 * in any of these segments.
 */
static bool
is_far_ahead_of_replay(void)
{
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);

	return replayed != InvalidXLogRecPtr &&
		stream.next_lsn > replayed + (uint64) MAX_SEGMENTS_AHEAD * wal_segment_size;
}

/*
 * Restore, validate and open the segment that contains stream.next_lsn.  Returns false if the
 * archive has no usable copy, or if the stream must stop.
 */
static bool
open_next_archived_segment(void)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno;
	TimeLineID	tli;

	uint64		until = stream.is_retry ? pgq_now_mono() + RETRY_DELAY_MS * UINT64CONST(1000) : 0;

	stream.is_retry = false;
	while (pgq_now_mono() < until || is_far_ahead_of_replay())
	{
		if (pgq_follow_stop_reason(*leader_term) != NULL)
			return false;
		pgq_stream_sleep(POLL_MS);
	}

	/*
	 * Ask for the segment even if the leader may still be writing it (PG_UINT64_MAX).  The archive
	 * has only complete segments, so the restore then fails and we stream from the leader.
	 */
	XLByteToSeg(stream.next_lsn, segno, wal_segment_size);
	if (!pgq_archive_segment_name_if_complete(history, segno, PG_UINT64_MAX, name))
		return false;
	tli = pgq_timeline_of(history, (segno + 1) * wal_segment_size);
	if (!restore_and_validate_segment(name, tli, segno))
	{
		if (stream.fd >= 0)
			close(stream.fd);
		stream.fd = -1;
	}
	(void) unlink(FETCHED_FILE);
	return stream.fd >= 0;
}

/*
 * Restore the named segment and open it as stream.fd.  Returns true if it belongs to the leader's
 * history.  Once per timeline, also compares the archived history file, if there is one, with the
 * leader's.
 */
static bool
restore_and_validate_segment(const char *name, TimeLineID tli, XLogSegNo segno)
{
	const char *problem;
	char		history_name[MAXFNAMELEN];

	TLHistoryFileName(history_name, tli);
	if (tli > 1 && tli != stream.verified_tli && restore_file(history_name) &&
		!pgq_archive_history_matches(history, tli, FETCHED_FILE))
	{
		ereport(LOG,
				(errmsg("quorum: ignoring WAL segment \"%s\" from the archive, because the "
						"archived file \"%s\" differs from the leader's",
						name, history_name),
				 errdetail("The timeline history files show that the archive and the leader use "
						   "the same timeline ID for different histories. The archived segment may "
						   "therefore contain WAL that the leader does not have.")));
		return false;
	}
	stream.verified_tli = tli;
	if (!restore_file(name))
		return false;
	stream.fd = BasicOpenFile(FETCHED_FILE, O_RDONLY | PG_BINARY);
	problem = stream.fd < 0 ? "it cannot be read" :
		pgq_archive_validate_segment(history, segno, stream.fd, GetXLogReplayRecPtr(NULL));
	if (problem != NULL)
		ereport(LOG,
				(errmsg("quorum: ignoring WAL segment \"%s\" from the archive: %s", name, problem)));
	return problem == NULL;
}

/* Sleep while the restore command runs.  Returns false if the stream must stop. */
static bool
sleep_unless_stopped(int ms)
{
	if (pgq_follow_stop_reason(*leader_term) != NULL)
		return false;
	pgq_stream_sleep(ms);
	return true;
}

/* Restore the named file as FETCHED_FILE, and return true on success. */
static bool
restore_file(const char *name)
{
	char		oldest[MAXFNAMELEN];
	XLogRecPtr	redo;
	TimeLineID	tli;

	GetOldestRestartPoint(&redo, &tli);
	XLogFileName(oldest, tli, redo / wal_segment_size, wal_segment_size);
	return pgq_archive_run_restore_command(name, FETCHED_FILE, oldest, sleep_unless_stopped);
}

/*
 * Read the next chunk of the open segment, not beyond "end", and format it as the XLogData message
 * that a walsender would send.  Returns the message length.
 */
static int
build_wal_message(XLogRecPtr end, char **buffer)
{
	static char *message = NULL;
	uint32		offset = XLogSegmentOffset(stream.next_lsn, wal_segment_size);
	int			length =
		Min(MESSAGE_WAL_BYTES, Min(end - stream.next_lsn, wal_segment_size - offset));
	uint64		header[3] = {pg_hton64(stream.next_lsn), pg_hton64(stream.next_lsn + length),
	pg_hton64(GetCurrentTimestamp())};

	if (message == NULL)
		message = MemoryContextAlloc(TopMemoryContext,
									 PGQ_XLOGDATA_HEADER_SIZE + MESSAGE_WAL_BYTES);
	if (pread(stream.fd, message + PGQ_XLOGDATA_HEADER_SIZE, length, offset) != length)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read file \"%s\": %m", FETCHED_FILE)));
	message[0] = 'w';
	memcpy(message + 1, header, sizeof(header));
	stream.next_lsn += length;
	pg_atomic_write_u64(&pgq_shared->archive_restored_lsn, stream.next_lsn);
	if (XLogSegmentOffset(stream.next_lsn, wal_segment_size) == 0 || stream.next_lsn == end)
	{
		close(stream.fd);
		stream.fd = -1;
		stream.segments++;
		stream.needs_flush = true;
	}
	*buffer = message;
	return PGQ_XLOGDATA_HEADER_SIZE + length;
}

/*
 * Stop reading the archive, and start streaming from the leader at stream.next_lsn.  Returns like
 * walrcv_receive().
 */
static int
switch_to_leader_stream(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	bool		started;

	if (stream.segments > 0)
		ereport(LOG,
				(errmsg("quorum: restored WAL up to %X/%X from the archive; the rest will be "
						"streamed from the leader",
						LSN_FORMAT_ARGS(stream.next_lsn)),
				 errdetail_plural("%d segment was fetched.", "%d segments were fetched.", stream.segments,
								  stream.segments)));
	stream.options.startpoint = stream.next_lsn;
	pgq_stream_set_terminate_timeout(START_TIMEOUT_MS);
	started = (real_functions->walrcv_startstreaming) (conn, &stream.options);
	pgq_stream_set_terminate_timeout(0);
	stream.from_archive = false;
	stream.timeline_ended = !started;
	return started ? (real_functions->walrcv_receive) (conn, buffer, wait_fd) : -1;
}
