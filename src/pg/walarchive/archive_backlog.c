/*
 * archive_backlog.c
 *	  How long the disk of a leader has room for the WAL that its archive does not take.
 *
 * PostgreSQL keeps each segment until archive_command has succeeded for it.  When the disk is
 * nearly full the leader hands its term over (G3), and then the archive lacks WAL.
 *
 * Rules: O6.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "pgstat.h"

#include "wal/wal.h"

bool
pgq_archive_fails(void)
{
	PgStat_ArchiverStats *archiver = pgstat_fetch_stat_archiver();

	return archiver->last_failed_timestamp > archiver->last_archived_timestamp;
}

bool
pgq_archive_is_behind(void)
{
	PgqArchived archived;
	XLogRecPtr	end = pgq_room_wal_end();

	pgq_archive_get(&archived);
	return archived.lsn != InvalidXLogRecPtr &&
		end > archived.lsn + (uint64) PGQ_BEHIND_SEGMENTS * wal_segment_size;
}

int64
pgq_archive_seconds(void)
{
	PgqRoom		room;

	if (!XLogArchivingActive() || (RecoveryInProgress() && !XLogArchivingAlways()) ||
		(!pgq_archive_fails() && !pgq_archive_is_behind()))
		return PG_INT64_MAX;
	pgq_room_look(&room);
	return pgq_room_seconds(room.left - room.hand_over);
}
