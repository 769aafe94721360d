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
#define TRY_AGAIN_MS	2000

#define COMMAND_MS_MAX	600000	/* for one file */
#define COMMAND_LOOK_MS 20		/* whether it has ended: at first more often */
#define START_LIMIT_MS	10000

/* The archive may be quicker than recovery: no more lies in pg_wal than this. */
#define AHEAD_MAX		64

/* A message with WAL: its kind, where it begins, where the log ends, the time, the bytes. */
#define HEADER_SIZE		(1 + 3 * sizeof(uint64))
#define MESSAGE_WAL		(16 * XLOG_BLCKSZ)

static const WalReceiverFunctionsType *real_functions;
static const PgqTimelines *history; /* of the leader */
static const QuorumTerm *followed;	/* its term */

/* In shared memory: a stream that the leader could not send, as the next walreceiver sees it. */
static struct ArchiveRead
{
	QuorumTerm	term;
	TimeLineID	tli;
	XLogRecPtr	from;
	int			tries;			/* how often the archive was asked for it */
	bool		wanted;			/* the next stream asks the archive */
}		   *read_next = NULL;

/* The stream that was asked for last. */
static struct
{
	WalRcvStreamOptions options;	/* with which the leader is asked, from `at` on */
	char		slot[NAMEDATALEN];
	XLogRecPtr	at;				/* what comes next */
	bool		reads;			/* from the archive */
	bool		ended;			/* ... to the end of the timeline: no stream has to end */
	bool		flush;			/* the caller is to look after what it has got */
	bool		again;			/* the archive lacked it a moment ago */
	int			segments;		/* that came */
	int			file;			/* the segment that is read; -1 = none */
	TimeLineID	checked;		/* the archive has no other history of this timeline */
	pid_t		command;		/* 0 = none runs */
}			stream = {.file = -1};

static bool archive_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options);
static int	archive_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd);
static void archive_send(WalReceiverConn *conn, const char *buffer, int nbytes);
static void archive_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli);

static bool begin_to_read(void);
static XLogRecPtr end_of_timeline(TimeLineID tli, TimeLineID *next_tli);
static bool is_far_ahead(void);
static bool open_segment(void);
static bool belongs(const char *name, TimeLineID tli, XLogSegNo segno);
static bool fetch(const char *name);
static void end_command(int code, Datum arg);
static int	read_message(XLogRecPtr end, char **buffer);
static int	go_on_with_leader(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd);

const WalReceiverFunctionsType *
pgq_stream_archive_init(const WalReceiverFunctionsType *real, const PgqTimelines *leader_history,
						const QuorumTerm *term)
{
	static WalReceiverFunctionsType wrapped;
	static const PgqBlock block = {"pg_quorum archive", &read_next, sizeof(*read_next), 0, NULL};

	pgq_shmem_register_block(&block);
	real_functions = real;
	history = leader_history;
	followed = term;
	wrapped = *real;
	wrapped.walrcv_startstreaming = archive_startstreaming;
	wrapped.walrcv_receive = archive_receive;
	wrapped.walrcv_send = archive_send;
	wrapped.walrcv_endstreaming = archive_endstreaming;
	return &wrapped;
}

bool
pgq_stream_archive_missing(void)
{
	struct ArchiveRead *read = read_next;
	TimeLineID	tli = stream.options.proto.physical.startpointTLI;

	if (pgq_restore_command[0] == '\0' || stream.at == InvalidXLogRecPtr)
		return false;
	if (read->term != *followed || read->tli != tli || read->from != stream.at)
		*read = (struct ArchiveRead) {.term = *followed, .tli = tli, .from = stream.at};
	read->wanted = read->tries < TRIES_MAX;
	if (!read->wanted)
		read->tries = 0;		/* where no clone can be made it is asked again, later */
	return read->wanted;
}

bool
pgq_stream_archive_reads(void)
{
	return stream.reads;
}

/* ---- what stream.c calls ------------------------------------------------------------------ */

static bool
archive_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	bool		goes_on = stream.ended;

	if (!AmWalReceiverProcess() || history->count == 0)
		return (real_functions->walrcv_startstreaming) (conn, options);
	stream.options = *options;
	stream.options.slotname = stream.slot;
	strlcpy(stream.slot, options->slotname, sizeof(stream.slot));
	stream.at = options->startpoint;
	stream.ended = false;
	stream.segments = 0;
	stream.reads = begin_to_read() || goes_on;

	/* what is behind comes anew */
	if (pg_atomic_read_u64(&pgq_shared->archive_restored_lsn) > stream.at)
		pg_atomic_write_u64(&pgq_shared->archive_restored_lsn, stream.at);
	return stream.reads || (real_functions->walrcv_startstreaming) (conn, options);
}

static int
archive_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	XLogRecPtr	end;
	TimeLineID	next;

	if (!stream.reads)
		return (real_functions->walrcv_receive) (conn, buffer, wait_fd);
	*wait_fd = pgq_stream_always_readable();
	if (stream.flush || pgq_follow_over(*followed) != NULL)
	{
		stream.flush = false;
		return 0;
	}
	end = end_of_timeline(stream.options.proto.physical.startpointTLI, &next);
	if (stream.at >= end)
	{
		stream.reads = false;
		stream.ended = true;
		return -1;
	}
	if (stream.file < 0 && !open_segment())
		return pgq_follow_over(*followed) != NULL ? 0 : go_on_with_leader(conn, buffer, wait_fd);
	return read_message(end, buffer);
}

/* The leader knows of no stream yet. */
static void
archive_send(WalReceiverConn *conn, const char *buffer, int nbytes)
{
	if (!stream.reads)
		(real_functions->walrcv_send) (conn, buffer, nbytes);
}

static void
archive_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli)
{
	if (stream.ended)
		(void) end_of_timeline(stream.options.proto.physical.startpointTLI, next_tli);
	else
		(real_functions->walrcv_endstreaming) (conn, next_tli);
}

/* ---- from the archive --------------------------------------------------------------------- */

static bool
begin_to_read(void)
{
	struct ArchiveRead *read = read_next;

	if (!read->wanted)
		return false;
	read->wanted = false;
	if (read->from != stream.at || read->term != *followed || pgq_restore_command[0] == '\0')
		return false;
	stream.again = read->tries > 0;
	if (read->tries++ == 0)
		ereport(LOG,
				(errmsg("quorum: the leader has removed WAL from %X/%X on: the archive is asked for it",
						LSN_FORMAT_ARGS(stream.at))));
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
is_far_ahead(void)
{
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);

	return replayed != InvalidXLogRecPtr &&
		stream.at > replayed + (uint64) AHEAD_MAX * wal_segment_size;
}

/* False when the archive has not got it, or this process has to go. */
static bool
open_segment(void)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno;
	TimeLineID	tli;

	uint64		until = stream.again ? pgq_now_mono() + TRY_AGAIN_MS * UINT64CONST(1000) : 0;

	stream.again = false;
	while (pgq_now_mono() < until || is_far_ahead())
	{
		if (pgq_follow_over(*followed) != NULL)
			return false;
		pgq_stream_pause(COMMAND_LOOK_MS);
	}

	/* the leader has the segment that it writes: only whole ones are in the archive */
	XLByteToSeg(stream.at, segno, wal_segment_size);
	if (!pgq_archive_segment(history, segno, PG_UINT64_MAX, name))
		return false;
	tli = pgq_timeline_of(history, (segno + 1) * wal_segment_size);
	if (!belongs(name, tli, segno))
	{
		if (stream.file >= 0)
			close(stream.file);
		stream.file = -1;
	}
	(void) unlink(FETCHED_FILE);
	return stream.file >= 0;
}

static bool
belongs(const char *name, TimeLineID tli, XLogSegNo segno)
{
	const char *misfit;
	char		begin[MAXFNAMELEN];

	TLHistoryFileName(begin, tli);
	if (tli > 1 && tli != stream.checked && fetch(begin) &&
		!pgq_archive_history_fits(history, tli, FETCHED_FILE))
	{
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\" of the archive is not used: \"%s\" there is not that of the leader",
						name, begin)));
		return false;
	}
	stream.checked = tli;
	if (!fetch(name))
		return false;
	stream.file = BasicOpenFile(FETCHED_FILE, O_RDONLY | PG_BINARY);
	misfit = stream.file < 0 ? "it cannot be read" :
		pgq_archive_misfit(history, segno, stream.file, GetXLogReplayRecPtr(NULL));
	if (misfit != NULL)
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\" of the archive is not used: %s", name, misfit)));
	return misfit == NULL;
}

/* As recovery runs restore_command, but for signals: whoever ends this process does not wait. */
static bool
fetch(const char *name)
{
	static bool registered = false;
	uint64		until = pgq_now_mono() + COMMAND_MS_MAX * UINT64CONST(1000);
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
		before_shmem_exit(end_command, (Datum) 0);
	registered = true;

	fflush(NULL);
	stream.command = fork();
	if (stream.command == 0)
		pgq_program_become(argv, NULL, STDERR_FILENO);
	if (stream.command < 0)
	{
		stream.command = 0;
		ereport(LOG, (errmsg("could not fork: %m")));
		return false;
	}
	for (int pause_ms = 1; waitpid(stream.command, &status, WNOHANG) == 0;
		 pause_ms = Min(2 * pause_ms, COMMAND_LOOK_MS))
	{
		if (pgq_follow_over(*followed) != NULL || pgq_now_mono() >= until)
		{
			end_command(0, (Datum) 0);
			return false;
		}
		pgq_stream_pause(pause_ms);
	}
	stream.command = 0;
	return status == 0 && access(FETCHED_FILE, F_OK) == 0;
}

static void
end_command(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (stream.command == 0)
		return;
	(void) kill(-stream.command, SIGKILL);
	(void) kill(stream.command, SIGKILL);
	while (waitpid(stream.command, NULL, 0) < 0 && errno == EINTR)
		;
	stream.command = 0;
}

/* As a leader would send it. */
static int
read_message(XLogRecPtr end, char **buffer)
{
	static char message[HEADER_SIZE + MESSAGE_WAL];
	uint32		offset = XLogSegmentOffset(stream.at, wal_segment_size);
	int			length = Min(MESSAGE_WAL, Min(end - stream.at, wal_segment_size - offset));
	uint64		header[3] = {pg_hton64(stream.at), pg_hton64(stream.at + length),
	pg_hton64(GetCurrentTimestamp())};

	if (pread(stream.file, message + HEADER_SIZE, length, offset) != length)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read file \"%s\": %m", FETCHED_FILE)));
	message[0] = 'w';
	memcpy(message + 1, header, sizeof(header));
	stream.at += length;
	pg_atomic_write_u64(&pgq_shared->archive_restored_lsn, stream.at);
	if (XLogSegmentOffset(stream.at, wal_segment_size) == 0 || stream.at == end)
	{
		close(stream.file);
		stream.file = -1;
		stream.segments++;
		stream.flush = true;
	}
	*buffer = message;
	return HEADER_SIZE + length;
}

static int
go_on_with_leader(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	bool		started;

	if (stream.segments > 0)
		ereport(LOG,
				(errmsg("quorum: got WAL up to %X/%X from the archive, the rest comes from the leader",
						LSN_FORMAT_ARGS(stream.at)),
				 errdetail_plural("It was %d segment.", "It was %d segments.", stream.segments,
								  stream.segments)));
	stream.options.startpoint = stream.at;
	pgq_stream_limit(START_LIMIT_MS);
	started = (real_functions->walrcv_startstreaming) (conn, &stream.options);
	pgq_stream_limit(0);
	stream.reads = false;
	stream.ended = !started;
	return started ? (real_functions->walrcv_receive) (conn, buffer, wait_fd) : -1;
}
