/*
 * segment_fetch.c
 *	  Fetch a missing WAL segment from another member.
 *
 * There are three uses.  A recently cloned member has no WAL from before its clone.  If it is
 * elected while archiving is behind, it fetches the unarchived segments from the other members,
 * which retain them (see archive_progress.c; rule B1).  And a delayed standby may need WAL that the
 * leader has removed but another member still has.  wal_repair.c looks for a valid copy of a
 * record.
 *
 * The segment is streamed through libpqwalreceiver into a temporary file, which is then renamed
 * into pg_wal.  The caller blocks during the transfer.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/walreceiver.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/replication_message.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "follow_leader.h"
#include "segment_fetch.h"
#include "stream.h"
#include "wal/walfiles.h"

#define FETCHED_FILE		PGQ_WALFILES_TEMP ".fetched"
#define RECEIVE_TIMEOUT_MS	10000	/* give up if no data arrives for this long */

typedef struct SegmentTransfer
{
	const QuorumMember *member;
	TimeLineID	tli;
	XLogSegNo	segno;
	int			fd;				/* file to write */
	bool		partial;		/* stop at the end of the member's WAL */
	int			received;		/* bytes written to the file; -1 until the member is connected */
} SegmentTransfer;

static bool fetch_segment_from_member(const QuorumMember *member, const char *name);
static void try_transfer(SegmentTransfer *transfer);
static void stream_segment_to_file(void *argument);
static void receive_segment(WalReceiverConn *conn, SegmentTransfer *transfer);

/*
 * Fetch the named WAL segment from the first reachable member that has it.  Returns true once the
 * complete segment is durably stored in pg_wal.  Blocks for the duration of the transfer.
 * "purpose" is used in the log message only.
 */
bool
pgq_fetch_wal_segment_from_any_member(const char *name, const char *purpose)
{
	static QuorumView view;

	if (!pgq_shmem_copy_view(&view))
		return false;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMemberView *member = &view.members[i];

		if (!member->is_self && member->heard && member->member.kind != QUORUM_WITNESS &&
			!member->report.late && fetch_segment_from_member(&member->member, name))
		{
			ereport(LOG,
					(errmsg("quorum: fetched WAL segment \"%s\" from %s because %s needs it", name,
							member->member.name, purpose)));
			return true;
		}
	}
	return false;
}

/*
 * Write as much of a segment to fd as the member has now.  Returns the number of bytes, or -1 if
 * the member cannot be reached or fd cannot be written.
 * The contents are neither validated nor flushed.
 */
int
pgq_fetch_partial_wal_segment_to_fd(const QuorumMember *member, TimeLineID tli, XLogSegNo segno,
									int fd)
{
	SegmentTransfer transfer = {member, tli, segno, fd, true, -1};

	try_transfer(&transfer);
	return transfer.received;
}

/* Try to fetch the complete segment from one member into pg_wal. */
static bool
fetch_segment_from_member(const QuorumMember *member, const char *name)
{
	SegmentTransfer transfer = {.member = member, .received = -1};
	char		path[MAXPGPATH];
	bool		fetched;

	transfer.fd = BasicOpenFile(FETCHED_FILE, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);
	if (transfer.fd < 0)
		return false;
	XLogFromFileName(name, &transfer.tli, &transfer.segno, wal_segment_size);
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	try_transfer(&transfer);
	fetched = transfer.received == wal_segment_size && fsync(transfer.fd) == 0 &&
		rename(FETCHED_FILE, path) == 0 && pgq_directory_sync(XLOGDIR);
	close(transfer.fd);
	if (!fetched)
		(void) unlink(FETCHED_FILE);
	return fetched;
}

/*
 * Run the transfer.  libpqwalreceiver raises an ERROR if the segment is unavailable; we catch it,
 * so that the caller can try the next member.
 */
static void
try_transfer(SegmentTransfer *transfer)
{
	MemoryContext fetch_context = AllocSetContextCreate(CurrentMemoryContext, "pg_quorum fetch",
														ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller_context = MemoryContextSwitchTo(fetch_context);
	const ErrorData *error = pgq_try_catch(stream_segment_to_file, transfer);
	char		name[MAXFNAMELEN];

	XLogFileName(name, transfer->tli, transfer->segno, wal_segment_size);
	if (error != NULL)
		ereport(DEBUG1, (errmsg("%s cannot send WAL segment \"%s\": %s",
								transfer->member->name, name, error->message)));
	MemoryContextSwitchTo(caller_context);
	MemoryContextDelete(fetch_context);
}

/* Connect to the member and stream the segment into the file.  May raise an error. */
static void
stream_segment_to_file(void *argument)
{
	SegmentTransfer *transfer = argument;
	const char *appname = "pg_quorum archive";
	char	   *error = NULL;
	char	   *conninfo = pgq_conninfo_for_wal_fetch(transfer->member, appname, &error);
	WalRcvStreamOptions options = {.logical = false,
	.startpoint = transfer->segno * wal_segment_size};
	WalReceiverConn *conn;

	options.proto.physical.startpointTLI = transfer->tli;
	if (conninfo == NULL)
		return;
	conn = pgq_stream_conn_open(WalReceiverFunctions, appname, conninfo, &error);
	if (conn == NULL)
		return;
	transfer->received = 0;
	PG_TRY();
	{
		if (walrcv_startstreaming(conn, &options))
			receive_segment(conn, transfer);
	}
	PG_FINALLY();
	{
		walrcv_disconnect(conn);
	}
	PG_END_TRY();
}

/*
 * Receive one segment from the stream and write it to the file, ignoring any WAL after it.  Stops
 * early on timeout, on a write error, or if the stream ends or has a gap.
 */
static void
receive_segment(WalReceiverConn *conn, SegmentTransfer *transfer)
{
	XLogRecPtr	begin = transfer->segno * wal_segment_size;
	XLogRecPtr	received_upto = begin;
	XLogRecPtr	end = begin + wal_segment_size;

	while (received_upto < end)
	{
		char	   *message;
		pgsocket	wait_fd = PGINVALID_SOCKET;
		int			length = walrcv_receive(conn, &message, &wait_fd);

		if (length < 0)
			return;
		if (length == 0)
		{
			int			events = WaitLatchOrSocket(MyLatch, WL_SOCKET_READABLE | WL_LATCH_SET |
												   WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, wait_fd,
												   RECEIVE_TIMEOUT_MS, PG_WAIT_EXTENSION);

			ResetLatch(MyLatch);
			CHECK_FOR_INTERRUPTS();
			if (events & WL_TIMEOUT)
				return;
			continue;
		}
		if (message[0] != 'w' || length <= PGQ_XLOGDATA_HEADER_SIZE)
			continue;
		if (pgq_message_uint64(message + 1) != received_upto)
			return;
		length = Min((uint64) length - PGQ_XLOGDATA_HEADER_SIZE, end - received_upto);
		if (pwrite(transfer->fd, message + PGQ_XLOGDATA_HEADER_SIZE, length,
				   received_upto - begin) != length)
		{
			transfer->received = -1;	/* says nothing about the member's WAL */
			return;
		}
		received_upto += length;
		transfer->received += length;
		if (transfer->partial && received_upto >= pgq_message_uint64(message + 1 + sizeof(uint64)))
			return;
	}
}
