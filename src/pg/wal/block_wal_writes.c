/*
 * block_wal_writes.c
 *	  Block WAL writes during a handover.
 *
 * Every WAL write and flush needs WALWriteLock.  While the quorum worker holds that lock, no more
 * WAL reaches the disk.  Backends continue in memory until they need to write, and walsenders read
 * flushed WAL without the lock.  No data page can be written ahead of its WAL either.  If the
 * server is then stopped immediately, it restarts as a standby whose WAL ends where the lock was
 * taken.
 *
 * Two details need care:
 *
 * - PostgreSQL writes whole pages, so the last page on disk may contain records inserted after the
 *   flush position.  No other member has them, but recovery would replay them, so we zero them in
 *   the file.  They remain in the WAL buffers, and are written again if the leader resumes.
 * - WAL that early_send.c has sent before flushing it is flushed first, and further early sends are
 *   prevented (rule U3).
 *
 * The lock is released however the quorum worker exits, unless the whole server stops immediately.
 * The handover itself is in quorum_transfer.c.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/lwlock.h"

#include "base/shmem.h"
#include "block_wal_writes.h"

/*
 * How often to try to take WALWriteLock with all written WAL flushed.  An attempt fails if another
 * process writes WAL between our flush and our locking.  That is rare, so a few attempts suffice.
 */
#define MAX_TRIES	20

static bool writes_blocked = false;

/*
 * Forbid walsenders to send unflushed WAL, and wait briefly for sends in progress (rule U3).
 * Returns false if one has not finished yet.
 */
static bool
stop_early_sends(void)
{
	pg_atomic_write_u32(&pgq_shared->early_send.blocked, 1);
	pg_memory_barrier();		/* a walsender increments active_senders, then reads "blocked" */
	for (int i = 0; i < MAX_TRIES; i++)
	{
		if (pg_atomic_read_u32(&pgq_shared->early_send.active_senders) == 0)
			return true;
		pg_usleep(50);
	}
	return false;
}

/*
 * Zero the WAL file from "end" to the end of that page, and sync it.  That removes records after
 * the flush position, which no other member has.  The caller must hold WALWriteLock.  A failure is
 * only logged: at worst this server needs a rewind later.
 */
static void
zero_rest_of_page(XLogRecPtr end)
{
	static const char zeros[XLOG_BLCKSZ];
	uint32		rest = (XLOG_BLCKSZ - end % XLOG_BLCKSZ) % XLOG_BLCKSZ;
	char		path[MAXPGPATH];
	int			fd;

	Assert(LWLockHeldByMeInMode(WALWriteLock, LW_EXCLUSIVE));
	if (rest == 0)
		return;
	XLogFilePath(path, GetWALInsertionTimeLine(), end / wal_segment_size, wal_segment_size);
	fd = BasicOpenFile(path, O_RDWR | PG_BINARY);
	if (fd < 0 ||
		pwrite(fd, zeros, rest, XLogSegmentOffset(end, wal_segment_size)) != (ssize_t) rest ||
		pg_fdatasync(fd) != 0)
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("quorum: could not write to \"%s\": %m", path),
				 errdetail("While handing over leadership, this server tried to erase unflushed "
						   "WAL records that no other member has. If those records remain, this "
						   "server will need a rewind before it can follow the new leader. The "
						   "rewind is automatic unless quorum.auto_rewind is off.")));
	if (fd >= 0)
		close(fd);
}

/*
 * Flush all WAL that has been written or sent, then take WALWriteLock and keep it.  Returns true if
 * writes are now blocked; otherwise the caller should try again later.  Called by the quorum
 * worker.
 */
bool
pgq_wal_try_flush_and_block_writes(void)
{
	Assert(MyProcPid == pgq_shared->worker_pid);
	if (writes_blocked)
		return true;
	if (!stop_early_sends())
		return false;
	pg_read_barrier();			/* a walsender advances sent_lsn, then decrements active_senders */
	for (int i = 0; !writes_blocked && i < MAX_TRIES; i++)
	{
		XLogRecPtr	sent_upto = pg_atomic_read_u64(&pgq_shared->early_send.sent_lsn);

		/*
		 * Flush all WAL that has been written, or sent ahead of the flush.  Written but unflushed
		 * WAL would be replayed after a restart, although possibly no standby has received it.
		 */
		XLogFlush(Max(GetXLogWriteRecPtr(), sent_upto));
		LWLockAcquire(WALWriteLock, LW_EXCLUSIVE);
		if (GetXLogWriteRecPtr() == GetFlushRecPtr(NULL))
			writes_blocked = true;
		else
			LWLockRelease(WALWriteLock);
		if (writes_blocked)
			zero_rest_of_page(GetFlushRecPtr(NULL));
	}
	return writes_blocked;
}

/*
 * Allow WAL writes and early sends again.  Can be called when they are not blocked.  Called by the
 * quorum worker.
 */
void
pgq_wal_unblock_writes(void)
{
	Assert(writes_blocked == LWLockHeldByMe(WALWriteLock));
	if (pg_atomic_read_u32(&pgq_shared->early_send.blocked) != 0)	/* possibly set by a previous
																	 * quorum worker */
		pg_atomic_write_u32(&pgq_shared->early_send.blocked, 0);
	if (!writes_blocked)
		return;
	writes_blocked = false;
	LWLockRelease(WALWriteLock);
}

/*
 * Return true if this process is blocking WAL writes.  Only the quorum worker ever does.
 */
bool
pgq_wal_writes_are_blocked(void)
{
	return writes_blocked;
}

/* ---- in a walsender ---- */

/*
 * Return true if this walsender may send unflushed WAL now.  The caller must then send without
 * delay, and call pgq_wal_end_early_send().
 */
bool
pgq_wal_try_begin_early_send(void)
{
	PgqEarlySend *early = &pgq_shared->early_send;

	pg_atomic_fetch_add_u32(&early->active_senders, 1);	/* also acts as a full memory barrier */
	if (pg_atomic_read_u32(&early->blocked) == 0)
		return true;
	pg_atomic_fetch_sub_u32(&early->active_senders, 1);
	return false;
}

/*
 * Finish sending WAL ahead of its flush.  Records that WAL up to "end" has been sent, so that
 * pgq_wal_try_flush_and_block_writes() will flush it.
 */
void
pgq_wal_end_early_send(XLogRecPtr end)
{
	PgqEarlySend *early = &pgq_shared->early_send;
	uint64		before = pg_atomic_read_u64(&early->sent_lsn);

	while (before < end && !pg_atomic_compare_exchange_u64(&early->sent_lsn, &before, end))
		;
	pg_atomic_fetch_sub_u32(&early->active_senders, 1);
}
