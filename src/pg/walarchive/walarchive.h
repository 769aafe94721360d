/*
 * walarchive.h
 *	  Keep the WAL archive complete across leader changes, and restore segments from it safely.
 */
#ifndef PGQ_WALARCHIVE_H
#define PGQ_WALARCHIVE_H

#include "postgres.h"

#include "access/xlogreader.h"

#include "base/shmem.h"
#include "wal/timeline.h"

/* ---- archive_progress.c ------------------------------------------------- */

extern void pgq_archive_progress_redo(XLogReaderState *record);

extern void pgq_archive_load_progress(void);

extern void pgq_archive_get_progress(PgqArchiveProgress *archived);

extern PgqArchiveReadResult pgq_archive_get_read_result(void);

extern void pgq_archive_wake_worker(void);

extern void pgq_archive_save_progress_locally(const PgqArchiveProgress *archived);

extern void pgq_archive_set_history_progress(TimeLineID histories);

extern void pgq_archive_wal_log_progress(const PgqArchiveProgress *archived);

extern XLogRecPtr pgq_archive_get_archived_up_to_lsn(const PgqArchiveProgress *archived,
													 const PgqTimelines *history);

extern XLogRecPtr pgq_archive_keep_lsn_for_unarchived_wal(void);

extern XLogRecPtr pgq_archive_first_retainable_lsn(XLogRecPtr from);
extern XLogRecPtr pgq_archive_keep_lsn_for_archive_gap(void);

extern void pgq_archive_set_walreceiver_archive_mode(bool enable);

extern void pgq_archive_clear_last_segment_status(QuorumWalPos end);

/*
 * Archiving counts as lagging beyond this many segments.  An archiver is always one segment behind,
 * and a few more under load.
 */
#define PGQ_ARCHIVE_LAG_SEGMENTS	16

extern bool pgq_archive_is_failing(void);

extern bool pgq_archive_is_behind(void);

extern int64 pgq_archive_secs_until_disk_full(void);

/* ---- archive_restore.c -------------------------------------------------- */

extern const char *pgq_archive_validate_segment(const PgqTimelines *history, XLogSegNo segno,
												int fd, XLogRecPtr replayed);

extern bool pgq_archive_history_matches(const PgqTimelines *history, TimeLineID tli,
										const char *path);

extern bool pgq_archive_run_restore_command(const char *name, const char *path, const char *oldest,
											bool (*sleep_ms) (int ms));

extern bool pgq_archive_restore_segment(const PgqTimelines *history, XLogSegNo segno,
										const char *path);

/* ---- history_file_rewrite_and_trim.c -------------------------------------------------- */

extern bool pgq_archive_rewrite_history_file_if_needed(TimeLineID tli, TimeLineID leader_tli);

extern void pgq_archive_blank_out_old_history_files(void);

/* ---- archive_status_at_promotion.c --------------------------------------------------- */

extern void pgq_archive_rebuild_status_files(void);

/* State of a WAL file according to pg_wal/archive_status. */
typedef enum PgqArchiveStatus
{
	PGQ_ARCHIVE_STATUS_NONE,
	PGQ_ARCHIVE_STATUS_READY,	/* has a .ready file: waiting to be archived */
	PGQ_ARCHIVE_STATUS_DONE
} PgqArchiveStatus;

extern PgqArchiveStatus pgq_archive_get_file_status(const char *name);

extern bool pgq_archive_first_ready_segment(XLogSegNo *segno);

extern void pgq_archive_set_file_status(const char *name, PgqArchiveStatus status);

extern bool pgq_archive_segment_name_if_complete(const PgqTimelines *history, XLogSegNo segno,
												 XLogRecPtr wal_end, char *name);

#endif							/* PGQ_WALARCHIVE_H */
