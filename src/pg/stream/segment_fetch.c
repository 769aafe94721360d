/*
 * segment_fetch.c
 *	  Gets a whole segment that this server lacks from any member that has it.
 *
 * For the archive: a member that was copied a short while ago has no WAL from before its copy.
 * When it is elected while the archiver was behind, others still have what is missing (archive_progress.c
 * sees to that).  For a late member: the leader may have removed what others still have.
 *
 * It comes as a stream, which any member may send, and goes into pg_wal under its name.
 *
 * Rules: B1.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "replication/walreceiver.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/shmem.h"
#include "follow.h"
#include "segment_fetch.h"
#include "wal/walfiles.h"

#define FETCHED_FILE	PGQ_WALFILES_TEMP ".fetched"
#define RECEIVE_TIMEOUT_MS		10000	/* so long nothing comes */

/* A message with WAL: its kind, where it begins, two more numbers, the bytes. */
#define HEADER_SIZE		(1 + 3 * sizeof(uint64))

static bool fetch_segment_from_member(const QuorumMember *member, const char *name);
static bool stream_segment_to_file(const QuorumMember *member, TimeLineID tli, XLogRecPtr begin, int fd);
static bool receive_segment(WalReceiverConn *conn, XLogRecPtr begin, int fd);

bool
pgq_segment_fetch(const char *name, const char *purpose)
{
	static QuorumView view;

	if (!pgq_shmem_copy_view(&view))
		return false;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMemberView *member = &view.members[i];

		if (!member->is_self && member->heard && member->member.kind != QUORUM_WITNESS &&
			!member->late && fetch_segment_from_member(&member->member, name))
		{
			ereport(LOG,
					(errmsg("quorum: got WAL segment \"%s\" from %s for %s", name,
							member->member.name, purpose)));
			return true;
		}
	}
	return false;
}

/* What cannot be had is an ERROR in libpqwalreceiver; another member may have it. */
static bool
fetch_segment_from_member(const QuorumMember *member, const char *name)
{
	MemoryContext caller_context = CurrentMemoryContext;
	MemoryContext fetch_context = AllocSetContextCreate(caller_context, "pg_quorum fetch", ALLOCSET_DEFAULT_SIZES);
	TimeLineID	tli;
	XLogSegNo	segno;
	char		path[MAXPGPATH];
	volatile bool fetched = false;
	int			fd = BasicOpenFile(FETCHED_FILE, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);

	XLogFromFileName(name, &tli, &segno, wal_segment_size);
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	MemoryContextSwitchTo(fetch_context);
	PG_TRY();
	{
		fetched = fd >= 0 && stream_segment_to_file(member, tli, segno * wal_segment_size, fd);
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(fetch_context);
		error = CopyErrorData();
		FlushErrorState();
		ereport(DEBUG1,
				(errmsg("%s cannot send WAL segment \"%s\": %s", member->name, name,
						error->message)));
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller_context);
	MemoryContextDelete(fetch_context);

	fetched = fetched && fsync(fd) == 0 && rename(FETCHED_FILE, path) == 0 &&
		pgq_directory_sync(XLOGDIR);
	if (fd >= 0)
		close(fd);
	if (!fetched)
		(void) unlink(FETCHED_FILE);
	return fetched;
}

static bool
stream_segment_to_file(const QuorumMember *member, TimeLineID tli, XLogRecPtr begin, int fd)
{
	const bool	replication = true; /* names that PGQ_WALRCV_CONNECT_ARGS() expects */
	const bool	logical = false;
	const bool	must_use_password = false;
	const char *appname = "pg_quorum archive";
	char	   *error = NULL;
	char	  **err = &error;
	char	   *conninfo = pgq_follow_fetch_conninfo(member, err);
	WalRcvStreamOptions options = {.logical = false, .startpoint = begin};
	WalReceiverConn *conn;
	volatile bool complete = false;

	(void) replication;
	(void) must_use_password;
	options.proto.physical.startpointTLI = tli;
	if (conninfo == NULL)
		return false;
	conn = (WalReceiverFunctions->walrcv_connect) (PGQ_WALRCV_CONNECT_ARGS(conninfo));
	if (conn == NULL)
		return false;
	PG_TRY();
	{
		complete = walrcv_startstreaming(conn, &options) &&
			receive_segment(conn, begin, fd);
	}
	PG_FINALLY();
	{
		walrcv_disconnect(conn);
	}
	PG_END_TRY();
	return complete;
}

/* The stream goes on behind the segment: that is left alone. */
static bool
receive_segment(WalReceiverConn *conn, XLogRecPtr begin, int fd)
{
	XLogRecPtr	received_upto = begin;
	XLogRecPtr	end = begin + wal_segment_size;

	while (received_upto < end)
	{
		char	   *message;
		pgsocket	wait_fd = PGINVALID_SOCKET;
		int			length = walrcv_receive(conn, &message, &wait_fd);
		uint64		from;

		if (length < 0)
			return false;
		if (length == 0)
		{
			int			events = WaitLatchOrSocket(MyLatch, WL_SOCKET_READABLE | WL_LATCH_SET |
												   WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, wait_fd,
												   RECEIVE_TIMEOUT_MS, PG_WAIT_EXTENSION);

			ResetLatch(MyLatch);
			CHECK_FOR_INTERRUPTS();
			if (events & WL_TIMEOUT)
				return false;
			continue;
		}
		if (message[0] != 'w' || length <= (int) HEADER_SIZE)
			continue;
		memcpy(&from, message + 1, sizeof(from));
		if (pg_ntoh64(from) != received_upto)
			return false;
		length = Min((uint64) length - HEADER_SIZE, end - received_upto);
		if (pwrite(fd, message + HEADER_SIZE, length, received_upto - begin) != length)
			return false;
		received_upto += length;
	}
	return true;
}
