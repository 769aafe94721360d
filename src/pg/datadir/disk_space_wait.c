/*
 * disk_space_wait.c
 *	  Wait for free disk space during a rewind or clone.
 *
 * A full disk is a common reason for losing a leader.  If the disk fills up during the subsequent
 * rewind, the data is unusable for the moment, but nothing is lost: once the operator frees space,
 * the rewind is repeated.  We wait instead of exiting, so that the operator does not have to start
 * the server as well.
 *
 * Runs in the postmaster, at startup.
 */
#include "postgres.h"

#include "access/xlog.h"

#include "base/files.h"
#include "base/program.h"
#include "rejoin_data_files.h"

#define POLL_MS				1000
#define LOG_INTERVAL_MS		30000
#define MAX_WAIT_MS			60000	/* then try anyway, since pg_rewind may overestimate the space
									 * that it needs */
#define JOURNAL_SPACE_BYTES	(64 * 1024)

/*
 * Wait until needed_bytes are free in PGQ_REJOIN_DIR, but for at most MAX_WAIT_MS.  Called in the
 * postmaster at startup.
 */
void
pgq_full_disk_wait_for_space(int64 needed_bytes)
{
	static int64 max_needed = 0;	/* largest request so far; logged instead of the journal's small
									 * one */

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
					(errmsg("quorum: waiting for disk space to rewind or clone this member: "
							INT64_FORMAT " MB are free, up to " INT64_FORMAT " MB are needed",
							free_bytes / (1024 * 1024), max_needed / (1024 * 1024))));
	}
}

/*
 * Write the rejoin journal, retrying for as long as the disk is full.  Returns false if the write
 * fails for another reason.  Called in the postmaster at startup.
 */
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

/*
 * Call pgq_parking_restore_saved(), retrying for as long as the disk is full.  Returns false if it
 * fails for another reason.  Called in the postmaster at startup.
 */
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
