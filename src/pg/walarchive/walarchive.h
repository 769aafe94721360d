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
extern void pgq_archive_after_xlog(XLogReaderState *record);

/* At boot, before anything is replayed: what this node knew when it ended. */
extern void pgq_archive_load(void);

extern void pgq_archive_get(PgqArchiveProgress *archived);

/* The same without a word to anybody else; for the startup process and the leader. */
extern void pgq_archive_set(const PgqArchiveProgress *archived);

/* The same of the history files alone, on a standby that archives. */
extern void pgq_archive_set_histories(TimeLineID histories);

/* On the leader: every member learns it from the log. */
extern void pgq_archive_tell(const PgqArchiveProgress *archived);

/*
 * Up to where the log with this history is in the archive, at the begin of a segment;
 * InvalidXLogRecPtr = not known.
 */
extern XLogRecPtr pgq_archive_reaches(const PgqArchiveProgress *archived, const PgqTimelines *history);

/*
 * On a standby: WAL from here on may be missing in the archive, so it is kept.  As good as no
 * limit when nothing is.
 */
extern XLogRecPtr pgq_archive_keeps_from(void);

/*
 * On a standby that has WAL of a hole in the archive: the leader asks for it from here on.  As good
 * as no limit when this node has none of it.
 */
extern XLogRecPtr pgq_archive_mends_from(void);

/*
 * In the walreceiver, with archive_mode = always: is what it receives next for the archiver?
 * PostgreSQL would hand over history files at once, and the last segment of a timeline as if it
 * were whole.
 */
extern void pgq_archive_receives(bool segments);

/*
 * In the walreceiver: PostgreSQL marks the last segment of a timeline that has ended as archived.
 * Who is promoted before more has come would not archive its end (B3).
 */
extern void pgq_archive_unmark_end(QuorumWalPos end);

/* An archiver is always one segment behind, and a few more under load. */
#define PGQ_BEHIND_SEGMENTS	16

/* The last try of this server's archiver failed. */
extern bool pgq_archive_fails(void);

/* It does not fail, and takes too long. */
extern bool pgq_archive_is_behind(void);

/* Until the disk has no room for what the archive does not take; PG_INT64_MAX = it takes it. */
extern int64 pgq_archive_seconds(void);

/* ---- archive_restore.c -------------------------------------------------- */

/*
 * The open file has what a log with this history has in that segment, as far as its pages and the
 * WAL here tell, which recovery has read up to `replayed`.  NULL, or what is wrong with it.
 */
extern const char *pgq_archive_misfit(const PgqTimelines *history, XLogSegNo segno, int file,
									  XLogRecPtr replayed);

/* The history file of tli in the archive says what the log's own history does up to there. */
extern bool pgq_archive_history_fits(const PgqTimelines *history, TimeLineID tli,
									 const char *path);

/*
 * As recovery runs restore_command: gets this segment of the log with that history into a file.
 * False when there is no such command, the archive lacks it, or has another history there.  What
 * came is not looked at (pgq_archive_misfit).
 */
extern bool pgq_archive_restore(const PgqTimelines *history, XLogSegNo segno, const char *file);

/* ---- archive_history.c -------------------------------------------------- */

/*
 * See that pg_wal has the history file of tli as it is to be archived by the leader of `own`.
 * False when there is none to send, or it could not be written (which is logged).
 */
extern bool pgq_archive_history_prepare(TimeLineID tli, TimeLineID own);

/* In a process that may wait for a disk. */
extern void pgq_old_histories_shorten(void);

/* ---- archive_status.c --------------------------------------------------- */

/* In the startup process, right before the new timeline exists. */
extern void pgq_archive_marks_make(void);

/* What archive_status says of a file. */
typedef enum PgqArchiveMark
{
	PGQ_MARK_NONE,
	PGQ_MARK_READY,				/* the archiver is to send it */
	PGQ_MARK_DONE
} PgqArchiveMark;

extern PgqArchiveMark pgq_archive_mark(const char *name);

/* The oldest segment that the archiver has still to send; PG_UINT64_MAX = none. */
extern XLogSegNo pgq_archive_first_ready(void);

/* A failure is logged. */
extern void pgq_archive_mark_as(const char *name, PgqArchiveMark mark);

/*
 * The segment of that number in the log with this history: its name, and the end of it.  False when
 * the log ends, or changes to another timeline, before the segment does.
 */
extern bool pgq_archive_segment(const PgqTimelines *history, XLogSegNo segno, XLogRecPtr log_end,
								char *name);

#endif							/* PGQ_WALARCHIVE_H */
