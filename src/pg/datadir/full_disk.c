/*
 * full_disk.c
 *	  Waits for room on the disk of a node that comes back.
 *
 * Many a leader is lost because its disk is full.  When that fills up in the middle of a rewind,
 * the data are of no use for the moment, but nothing is lost: somebody makes room, and the rewind
 * is repeated.  A server that ended would have to be started as well.
 */
#include "postgres.h"

#include "access/xlog.h"

#include "base/files.h"
#include "base/program.h"
#include "datadir.h"

#define POLL_MS			1000
#define SAY_MS			30000
#define MOST_MS			60000	/* what a program says that it needs may be too much */
#define JOURNAL_ROOM	(64 * 1024)

void
pgq_full_disk_wait(int64 needed)
{
	static int64 most = 0;		/* what comes next needs more than the journal does */

	most = Max(most, needed);
	for (int waited = 0; waited < MOST_MS; waited += POLL_MS)
	{
		int64		room;

		pgq_program_pause(POLL_MS);
		room = pgq_file_room(PGQ_REJOIN_DIR);
		if (room >= needed)
			break;
		if (waited % SAY_MS == 0)
			ereport(LOG,
					(errmsg("quorum: waiting for room on the disk to bring this node back: " INT64_FORMAT " MB are free, up to " INT64_FORMAT " MB are needed",
							room / (1024 * 1024), most / (1024 * 1024))));
	}
}

bool
pgq_full_disk_journal(const PgqJournal *journal)
{
	while (!pgq_journal_write(journal))
	{
		if (pgq_file_room(PGQ_REJOIN_DIR) >= JOURNAL_ROOM)
			return false;
		pgq_full_disk_wait(JOURNAL_ROOM);
	}
	return true;
}

bool
pgq_full_disk_restore(void)
{
	while (!pgq_parking_restore_saved())
	{
		if (pgq_file_room(PGQ_REJOIN_DIR) >= wal_segment_size)
			return false;
		pgq_full_disk_wait(wal_segment_size);
	}
	return true;
}
