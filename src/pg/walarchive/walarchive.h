/*
 * walarchive.h
 *	  Keeps what the cluster knows of its WAL archive: how far it is complete.
 */
#ifndef PGQ_WALARCHIVE_H
#define PGQ_WALARCHIVE_H

#include "postgres.h"

#include "access/xlogreader.h"

#include "base/shmem.h"
#include "wal/timeline.h"

/* ---- archive_progress.c ------------------------------------------------- */

/* In the startup process, behind each record of this kind. */
extern void pgq_archive_progress_redo(XLogReaderState *record);

/* At boot, before anything is replayed: what this node knew when it ended. */
extern void pgq_archive_load_progress(void);

extern void pgq_archive_get_progress(PgqArchiveProgress *archived);

/* The same without a word to anybody else; for the startup process and the leader. */
extern void pgq_archive_set_progress(const PgqArchiveProgress *archived);

/* The same of the history files alone, on a standby that archives. */
extern void pgq_archive_set_history_progress(TimeLineID histories);

/* On the leader: every member learns it from the log. */
extern void pgq_archive_wal_log_progress(const PgqArchiveProgress *archived);

/*
 * Up to where the log with this history is in the archive, at the begin of a segment;
 * InvalidXLogRecPtr = not known.
 */
extern XLogRecPtr pgq_archive_complete_upto(const PgqArchiveProgress *archived, const PgqTimelines *history);

/*
 * On a standby: WAL from here on may be missing in the archive, so it is kept.  As good as no
 * limit when nothing is.
 */
extern XLogRecPtr pgq_archive_keep_lsn(void);

/*
 * On a standby that has WAL of a hole in the archive: the leader asks for it from here on.  As good
 * as no limit when this node has none of it.
 */
extern XLogRecPtr pgq_archive_gap_keep_lsn(void);

/*
 * In the walreceiver, with archive_mode = always: is what it receives next for the archiver?
 * PostgreSQL would hand over history files at once, and the last segment of a timeline as if it
 * were whole.
 */
extern void pgq_archive_set_receiver_archiving(bool enable);

/*
 * In the walreceiver: PostgreSQL marks the last segment of a timeline that has ended as archived.
 * Who is promoted before more has come would not archive its end (B3).
 */
extern void pgq_archive_clear_last_segment_status(QuorumWalPos end);

/* An archiver is always one segment behind, and a few more under load. */
#define PGQ_ARCHIVE_LAG_SEGMENTS	16

/* The last try of this server's archiver failed. */
extern bool pgq_archive_is_failing(void);

/* It does not fail, and takes too long. */
extern bool pgq_archive_is_behind(void);

/* Until the disk has no room for what the archive does not take; PG_INT64_MAX = it takes it. */
extern int64 pgq_archive_secs_until_disk_full(void);

/* ---- archive_restore.c -------------------------------------------------- */

/*
 * The open file has what a log with this history has in that segment, as far as its pages and the
 * WAL here tell, which recovery has read up to `replayed`.  NULL, or what is wrong with it.
 */
extern const char *pgq_archive_validate_segment(const PgqTimelines *history, XLogSegNo segno, int fd,
									  XLogRecPtr replayed);

/* The history file of tli in the archive says what the log's own history does up to there. */
extern bool pgq_archive_history_matches(const PgqTimelines *history, TimeLineID tli,
									 const char *path);

/*
 * As recovery runs restore_command: gets this segment of the log with that history into a file.
 * False when there is no such command, the archive lacks it, or has another history there.  What
 * came is not looked at (pgq_archive_validate_segment).
 */
extern bool pgq_archive_restore_segment(const PgqTimelines *history, XLogSegNo segno, const char *path);

/* ---- archive_history.c -------------------------------------------------- */

/*
 * See that pg_wal has the history file of tli as it is to be archived by the leader of `own`.
 * False when there is none to send, or it could not be written (which is logged).
 */
extern bool pgq_archive_prepare_history_file(TimeLineID tli, TimeLineID leader_tli);

/* In a process that may wait for a disk. */
extern void pgq_archive_trim_old_history_files(void);

/* ---- archive_status.c --------------------------------------------------- */

/* In the startup process, right before the new timeline exists. */
extern void pgq_archive_rebuild_status_files(void);

/* What archive_status says of a file. */
typedef enum PgqArchiveStatus
{
	PGQ_ARCHIVE_STATUS_NONE,
	PGQ_ARCHIVE_STATUS_READY,				/* the archiver is to send it */
	PGQ_ARCHIVE_STATUS_DONE
} PgqArchiveStatus;

extern PgqArchiveStatus pgq_archive_get_file_status(const char *name);

/* The oldest segment that the archiver has still to send; PG_UINT64_MAX = none. */
extern XLogSegNo pgq_archive_first_ready_segment(void);

/* A failure is logged. */
extern void pgq_archive_set_file_status(const char *name, PgqArchiveStatus status);

/*
 * The segment of that number in the log with this history: its name, and the end of it.  False when
 * the log ends, or changes to another timeline, before the segment does.
 */
extern bool pgq_archive_segment_name(const PgqTimelines *history, XLogSegNo segno, XLogRecPtr wal_end,
								char *name);

#endif							/* PGQ_WALARCHIVE_H */
