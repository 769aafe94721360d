/*
 * stream_archive.c
 *	  In the walreceiver: WAL that the leader has removed comes from the archive.
 *
 * A layer below stream.c.  To that one, to the walreceiver and to recovery it is a stream like
 * any other: the fence, the claims and the end of a timeline hold for it, and recovery reads
 * along.  When the archive has no more, the stream of the leader goes on from there, on the
 * connection that has waited for it.
 *
 * PostgreSQL's own restore_command does not do: recovery would replace WAL that this node has
 * acknowledged by what the archive has under that name, and take histories from there that the
 * leader does not have (V13).  Here a segment is asked for by the name that it has in the log of
 * the leader, and taken when its contents fit (walarchive/archive_restore.c).  A segment in which a timeline
 * ended has the name of the next one, so what its leader wrote behind that end is never asked for.
 *
 * What came from the archive counts for no commit and no vote before recovery has gone on from it
 * into the leader's own stream (stream_gap.c).
 *
 * Rules: B4, V13, H57.
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "common/archive.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

#include "base/guc.h"
#include "base/program.h"
#include "follow.h"
#include "stream.h"
#include "stream_wait.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"

#define FETCHED_FILE	PGQ_WALFILES_TEMP ".archive"

/* In a row from one place: an archive may be out of reach for a moment. */
#define TRIES_MAX		3
#define RETRY_DELAY_MS	2000

#define COMMAND_TIMEOUT_MS	600000	/* for one file */
#define COMMAND_POLL_MS 20		/* whether it has ended: at first more often */
#define START_TIMEOUT_MS	10000

/* The archive may be quicker than recovery: no more lies in pg_wal than this. */
#define MAX_SEGMENTS_AHEAD		64

/* A message with WAL: its kind, where it begins, where the log ends, the time, the bytes. */
#define HEADER_SIZE		(1 + 3 * sizeof(uint64))
#define MESSAGE_WAL_BYTES		(16 * XLOG_BLCKSZ)

static const WalReceiverFunctionsType *real_functions;
static const PgqTimelines *history; /* of the leader */
static const QuorumTerm *leader_term;	/* its term */

/* In shared memory: a stream that the leader could not send, as the next walreceiver sees it. */
static struct ArchiveRead
{
	QuorumTerm	term;
	TimeLineID	tli;
	XLogRecPtr	from;
	int			tries;			/* how often the archive was asked for it */
	bool		pending;			/* the next stream asks the archive */
}		   *archive_request = NULL;

/* The stream that was asked for last. */
static struct
{
	WalRcvStreamOptions options;	/* with which the leader is asked, from `at` on */
	char		slot[NAMEDATALEN];
	XLogRecPtr	next_lsn;				/* what comes next */
	bool		from_archive;			/* from the archive */
	bool		timeline_ended;			/* ... to the end of the timeline: no stream has to end */
	bool		needs_flush;			/* the caller is to look after what it has got */
	bool		is_retry;			/* the archive lacked it a moment ago */
	int			segments;		/* that came */
	int			fd;			/* the segment that is read; -1 = none */
	TimeLineID	verified_tli;		/* the archive has no other history of this timeline */
	pid_t		command_pid;		/* 0 = none runs */
}			stream = {.fd = -1};

static bool archive_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options);
static int	archive_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd);
static void archive_send(WalReceiverConn *conn, const char *buffer, int nbytes);
static void archive_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli);

static bool accept_archive_request(void);
static XLogRecPtr end_of_timeline(TimeLineID tli, TimeLineID *next_tli);
static bool is_far_ahead_of_replay(void);
static bool open_next_archived_segment(void);
static bool restore_and_validate_segment(const char *name, TimeLineID tli, XLogSegNo segno);
static bool run_restore_command(const char *name);
static void kill_restore_command(int code, Datum arg);
static int	build_wal_message(XLogRecPtr end, char **buffer);
static int	switch_to_leader_stream(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd);

const WalReceiverFunctionsType *
pgq_stream_archive_init(const WalReceiverFunctionsType *real, const PgqTimelines *leader_history,
						const QuorumTerm *term)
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
		request->tries = 0;		/* where no clone can be made it is asked again, later */
	return request->pending;
}

bool
pgq_stream_archive_is_reading(void)
{
	return stream.from_archive;
}

/* ---- what stream.c calls ------------------------------------------------------------------ */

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

	/* what is behind comes anew */
	if (pg_atomic_read_u64(&pgq_shared->archive_restored_lsn) > stream.next_lsn)
		pg_atomic_write_u64(&pgq_shared->archive_restored_lsn, stream.next_lsn);
	return stream.from_archive || (real_functions->walrcv_startstreaming) (conn, options);
}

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
		return pgq_follow_stop_reason(*leader_term) != NULL ? 0 : switch_to_leader_stream(conn, buffer, wait_fd);
	return build_wal_message(end, buffer);
}

/* The leader knows of no stream yet. */
static void
archive_send(WalReceiverConn *conn, const char *buffer, int nbytes)
{
	if (!stream.from_archive)
		(real_functions->walrcv_send) (conn, buffer, nbytes);
}

static void
archive_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli)
{
	if (stream.timeline_ended)
		(void) end_of_timeline(stream.options.proto.physical.startpointTLI, next_tli);
	else
		(real_functions->walrcv_endstreaming) (conn, next_tli);
}

/* ---- from the archive --------------------------------------------------------------------- */

static bool
accept_archive_request(void)
{
	struct ArchiveRead *request = archive_request;

	if (!request->pending)
		return false;
	request->pending = false;
	if (request->from != stream.next_lsn || request->term != *leader_term || pgq_restore_command[0] == '\0')
		return false;
	stream.is_retry = request->tries > 0;
	if (request->tries++ == 0)
		ereport(LOG,
				(errmsg("quorum: the leader has removed WAL from %X/%X on: the archive is asked for it",
						LSN_FORMAT_ARGS(stream.next_lsn))));
	return true;
}

/* In the log of the leader; as good as no end for the newest one. */
static XLogRecPtr
end_of_timeline(TimeLineID tli, TimeLineID *next_tli)
{
	*next_tli = 0;
	for (int i = 0; i + 1 < history->count; i++)
	{
		if (history->parts[i].tli != tli)
			continue;
		*next_tli = history->parts[i + 1].tli;
		return history->parts[i].end;
	}
	return PG_UINT64_MAX;
}

/*
 * Recovery from a backup has no position before it has read the checkpoint record, and that may be
 * in any of these segments.
 */
static bool
is_far_ahead_of_replay(void)
{
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);

	return replayed != InvalidXLogRecPtr &&
		stream.next_lsn > replayed + (uint64) MAX_SEGMENTS_AHEAD * wal_segment_size;
}

/* False when the archive has not got it, or this process has to go. */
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
		pgq_stream_sleep(COMMAND_POLL_MS);
	}

	/* the leader has the segment that it writes: only whole ones are in the archive */
	XLByteToSeg(stream.next_lsn, segno, wal_segment_size);
	if (!pgq_archive_segment_name(history, segno, PG_UINT64_MAX, name))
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

static bool
restore_and_validate_segment(const char *name, TimeLineID tli, XLogSegNo segno)
{
	const char *problem;
	char		history_name[MAXFNAMELEN];

	TLHistoryFileName(history_name, tli);
	if (tli > 1 && tli != stream.verified_tli && run_restore_command(history_name) &&
		!pgq_archive_history_matches(history, tli, FETCHED_FILE))
	{
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\" of the archive is not used: \"%s\" there is not that of the leader",
						name, history_name)));
		return false;
	}
	stream.verified_tli = tli;
	if (!run_restore_command(name))
		return false;
	stream.fd = BasicOpenFile(FETCHED_FILE, O_RDONLY | PG_BINARY);
	problem = stream.fd < 0 ? "it cannot be read" :
		pgq_archive_validate_segment(history, segno, stream.fd, GetXLogReplayRecPtr(NULL));
	if (problem != NULL)
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\" of the archive is not used: %s", name, problem)));
	return problem == NULL;
}

/* As recovery runs restore_command, but for signals: whoever ends this process does not wait. */
static bool
run_restore_command(const char *name)
{
	static bool registered = false;
	uint64		until = pgq_now_mono() + COMMAND_TIMEOUT_MS * UINT64CONST(1000);
	const char *argv[] = {"/bin/sh", "-c", NULL, NULL};
	char		oldest[MAXFNAMELEN];
	XLogRecPtr	redo;
	TimeLineID	tli;
	XLogSegNo	segno;
	int			status = 0;

	GetOldestRestartPoint(&redo, &tli);
	XLByteToSeg(redo, segno, wal_segment_size);
	XLogFileName(oldest, tli, segno, wal_segment_size);
	argv[2] = BuildRestoreCommand(pgq_restore_command, FETCHED_FILE, name, oldest);
	(void) unlink(FETCHED_FILE);
	if (!registered)
		before_shmem_exit(kill_restore_command, (Datum) 0);
	registered = true;

	fflush(NULL);
	stream.command_pid = fork();
	if (stream.command_pid == 0)
		pgq_program_become(argv, NULL, STDERR_FILENO);
	if (stream.command_pid < 0)
	{
		stream.command_pid = 0;
		ereport(LOG, (errmsg("could not fork: %m")));
		return false;
	}
	for (int pause_ms = 1; waitpid(stream.command_pid, &status, WNOHANG) == 0;
		 pause_ms = Min(2 * pause_ms, COMMAND_POLL_MS))
	{
		if (pgq_follow_stop_reason(*leader_term) != NULL || pgq_now_mono() >= until)
		{
			kill_restore_command(0, (Datum) 0);
			return false;
		}
		pgq_stream_sleep(pause_ms);
	}
	stream.command_pid = 0;
	return status == 0 && access(FETCHED_FILE, F_OK) == 0;
}

static void
kill_restore_command(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (stream.command_pid == 0)
		return;
	(void) kill(-stream.command_pid, SIGKILL);
	(void) kill(stream.command_pid, SIGKILL);
	while (waitpid(stream.command_pid, NULL, 0) < 0 && errno == EINTR)
		;
	stream.command_pid = 0;
}

/* As a leader would send it. */
static int
build_wal_message(XLogRecPtr end, char **buffer)
{
	static char message[HEADER_SIZE + MESSAGE_WAL_BYTES];
	uint32		offset = XLogSegmentOffset(stream.next_lsn, wal_segment_size);
	int			length = Min(MESSAGE_WAL_BYTES, Min(end - stream.next_lsn, wal_segment_size - offset));
	uint64		header[3] = {pg_hton64(stream.next_lsn), pg_hton64(stream.next_lsn + length),
	pg_hton64(GetCurrentTimestamp())};

	if (pread(stream.fd, message + HEADER_SIZE, length, offset) != length)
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
	return HEADER_SIZE + length;
}

static int
switch_to_leader_stream(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	bool		started;

	if (stream.segments > 0)
		ereport(LOG,
				(errmsg("quorum: got WAL up to %X/%X from the archive, the rest comes from the leader",
						LSN_FORMAT_ARGS(stream.next_lsn)),
				 errdetail_plural("It was %d segment.", "It was %d segments.", stream.segments,
								  stream.segments)));
	stream.options.startpoint = stream.next_lsn;
	pgq_stream_set_timeout(START_TIMEOUT_MS);
	started = (real_functions->walrcv_startstreaming) (conn, &stream.options);
	pgq_stream_set_timeout(0);
	stream.from_archive = false;
	stream.timeline_ended = !started;
	return started ? (real_functions->walrcv_receive) (conn, buffer, wait_fd) : -1;
}
