/*
 * wal_write_block.c
 *	  Keeps the log of this server from growing while its term is handed over.
 *
 * Every write and every flush of WAL needs WALWriteLock: while the worker has it, what is
 * flushed is all that will ever be on disk.  Backends go on in memory until they have to
 * write; walsenders read what is flushed and need no lock.  No page can reach the disk
 * either whose record did not: so a server that is then stopped at once is, when it boots,
 * a standby whose log ends where the lock was taken.
 *
 * The last page is written as it is in memory then: behind the end of what was asked for it may
 * have records that were inserted meanwhile.  The next boot would read them, and nobody else has
 * them, so they are wiped out of the file.  In memory they stay: who goes on writes the page anew.
 *
 * What has left for other members without being flushed (U3) is flushed first, and nothing more
 * leaves so.
 *
 * Not here: what for (quorum_transfer.c in the core).  The lock is given up by every way
 * in which the worker can end, except that the whole server stops at once.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"
#include "storage/lwlock.h"

#include "base/shmem.h"
#include "wal_write_block.h"

/* Somebody may write, but not flush, between our flush and our lock: rare, so few tries. */
#define MAX_TRIES	20

static bool writes_blocked = false;

/* U3: false when a walsender is still at it. */
static bool
stop_early_sends(void)
{
	pg_atomic_write_u32(&pgq_shared->early_send.blocked, 1);
	pg_memory_barrier();		/* a walsender counts itself, then looks at it */
	for (int i = 0; i < MAX_TRIES; i++)
	{
		if (pg_atomic_read_u32(&pgq_shared->early_send.active_senders) == 0)
			return true;
		pg_usleep(50);
	}
	return false;
}

/* With the lock: nobody writes this page. */
static void
zero_rest_of_page(XLogRecPtr end)
{
	static const char zeros[XLOG_BLCKSZ];
	uint32		rest = (XLOG_BLCKSZ - end % XLOG_BLCKSZ) % XLOG_BLCKSZ;
	char		path[MAXPGPATH];
	XLogSegNo	segno;
	int			fd;

	if (rest == 0)
		return;
	XLByteToSeg(end, segno, wal_segment_size);
	XLogFilePath(path, GetWALInsertionTimeLine(), segno, wal_segment_size);
	fd = BasicOpenFile(path, O_RDWR | PG_BINARY);
	if (fd < 0 ||
		pwrite(fd, zeros, rest, XLogSegmentOffset(end, wal_segment_size)) != (ssize_t) rest ||
		pg_fdatasync(fd) != 0)
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("quorum: could not write to \"%s\": %m", path),
				 errdetail("This server may need a rewind after the hand-over.")));
	if (fd >= 0)
		close(fd);
}

bool
pgq_wal_block_writes(void)
{
	if (writes_blocked)
		return true;
	if (!stop_early_sends())
		return false;
	for (int i = 0; !writes_blocked && i < MAX_TRIES; i++)
	{
		XLogRecPtr	sent_upto = pg_atomic_read_u64(&pgq_shared->early_send.sent_lsn);

		/* What is written and not flushed would be read by the next boot, and known to nobody. */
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

void
pgq_wal_unblock_writes(void)
{
	if (pg_atomic_read_u32(&pgq_shared->early_send.blocked) != 0)	/* maybe by a worker before this one */
		pg_atomic_write_u32(&pgq_shared->early_send.blocked, 0);
	if (!writes_blocked)
		return;
	writes_blocked = false;
	LWLockRelease(WALWriteLock);
}

bool
pgq_wal_writes_are_blocked(void)
{
	return writes_blocked;
}

/* ---- in a walsender ------------------------------------------------------------------------ */

bool
pgq_wal_try_begin_early_send(void)
{
	PgqEarlySend   *early = &pgq_shared->early_send;

	pg_atomic_fetch_add_u32(&early->active_senders, 1);	/* a full barrier */
	if (pg_atomic_read_u32(&early->blocked) == 0)
		return true;
	pg_atomic_fetch_sub_u32(&early->active_senders, 1);
	return false;
}

void
pgq_wal_end_early_send(XLogRecPtr end)
{
	PgqEarlySend   *early = &pgq_shared->early_send;
	uint64		before = pg_atomic_read_u64(&early->sent_lsn);

	while (before < end && !pg_atomic_compare_exchange_u64(&early->sent_lsn, &before, end))
		;
	pg_atomic_fetch_sub_u32(&early->active_senders, 1);
}
