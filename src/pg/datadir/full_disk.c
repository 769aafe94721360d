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
#define LOG_INTERVAL_MS			30000
#define MAX_WAIT_MS			60000	/* what a program says that it needs may be too much */
#define JOURNAL_SPACE_BYTES	(64 * 1024)

void
pgq_full_disk_wait_for_space(int64 needed_bytes)
{
	static int64 max_needed = 0;		/* what comes next needs more than the journal does */

	max_needed = Max(max_needed, needed_bytes);
	for (int waited = 0; waited < MAX_WAIT_MS; waited += POLL_MS)
	{
		int64		free_bytes;

		pgq_program_pause(POLL_MS);
		free_bytes = pgq_file_room(PGQ_REJOIN_DIR);
		if (free_bytes >= needed_bytes)
			break;
		if (waited % LOG_INTERVAL_MS == 0)
			ereport(LOG,
					(errmsg("quorum: waiting for room on the disk to bring this node back: " INT64_FORMAT " MB are free, up to " INT64_FORMAT " MB are needed",
							free_bytes / (1024 * 1024), max_needed / (1024 * 1024))));
	}
}

bool
pgq_full_disk_retry_journal_write(const PgqJournal *journal)
{
	while (!pgq_journal_write(journal))
	{
		if (pgq_file_room(PGQ_REJOIN_DIR) >= JOURNAL_SPACE_BYTES)
			return false;
		pgq_full_disk_wait_for_space(JOURNAL_SPACE_BYTES);
	}
	return true;
}

bool
pgq_full_disk_retry_wal_restore(void)
{
	while (!pgq_parking_restore_saved())
	{
		if (pgq_file_room(PGQ_REJOIN_DIR) >= wal_segment_size)
			return false;
		pgq_full_disk_wait_for_space(wal_segment_size);
	}
	return true;
}
