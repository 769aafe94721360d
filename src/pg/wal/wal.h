/*
 * wal.h
 *	  Reading, writing and keeping WAL and its archive: each part with what the others ask of it.
 */
#ifndef PGQ_WAL_H
#define PGQ_WAL_H

#include "postgres.h"

#include "access/xlog_internal.h"
#include "access/xlogdefs.h"
#include "catalog/pg_control.h"

#include "base/shmem.h"
#include "core/quorum_types.h"

/* ---- timeline.c -------------------------------------------------------- */

/* One part of the log, from begin to end; the last part has no end (InvalidXLogRecPtr). */
typedef struct PgqTimelinePart
{
	TimeLineID	tli;
	XLogRecPtr	begin;
	XLogRecPtr	end;
} PgqTimelinePart;

/* Zeroed = empty.  Owns its memory (malloc: it must survive contexts and never throws). */
typedef struct PgqTimelines
{
	int			count;			/* parts, oldest first; 0 = not loaded */
	int			room;
	PgqTimelinePart *parts;
} PgqTimelines;

/* A history file, from malloc, with a NUL behind it; NULL when it cannot be read. */
extern char *pgq_history_file_read(const char *path, size_t *length);

/* Parse the text of tli's history file.  False when damaged or out of memory. */
extern bool pgq_timeline_parse(PgqTimelines *history, TimeLineID tli, const char *text,
							   size_t length);

/* Read it from pg_wal; timeline 1 needs no file.  False when missing or damaged. */
extern bool pgq_timeline_load(PgqTimelines *history, TimeLineID tli);

/* The same from a directory to which WAL was moved. */
extern bool pgq_timeline_load_from(PgqTimelines *history, const char *directory, TimeLineID tli);

/* Does the log that ends at (tli, lsn) lie wholly inside this history? */
extern bool pgq_timeline_contains(const PgqTimelines *history, TimeLineID tli, XLogRecPtr lsn);

/*
 * The same of the log of this node, of which pg_wal has the history.  The number of a timeline says
 * too little: on two sides of a cut two leaders may have had one term (F10).
 */
extern bool pgq_timeline_contains_ours(const PgqTimelines *history, TimeLineID tli, XLogRecPtr lsn);

/* Is tli this timeline or an ancestor of it? */
extern bool pgq_timeline_has(const PgqTimelines *history, TimeLineID tli);

/* The timeline byte lsn - 1 belongs to; 0 when history is empty. */
extern TimeLineID pgq_timeline_of(const PgqTimelines *history, XLogRecPtr lsn);

/* Placeholders (R15) name no parent. */
static inline bool
pgq_timeline_has_parent(const PgqTimelines *history)
{
	return history->count > 1;
}

/* ---- archive_progress.c --------------------------------------------------------- */

/* In the startup process, behind each record of this kind. */
extern void pgq_archive_after_xlog(XLogReaderState *record);

/* At boot, before anything is replayed: what this node knew when it ended. */
extern void pgq_archive_load(void);

extern void pgq_archive_get(PgqArchived *archived);

/* The same without a word to anybody else; for the startup process and the leader. */
extern void pgq_archive_set(const PgqArchived *archived);

/* The same of the history files alone, on a standby that archives. */
extern void pgq_archive_set_histories(TimeLineID histories);

/* On the leader: every member learns it from the log. */
extern void pgq_archive_tell(const PgqArchived *archived);

/*
 * Up to where the log with this history is in the archive, at the begin of a segment;
 * InvalidXLogRecPtr = not known.
 */
extern XLogRecPtr pgq_archive_reaches(const PgqArchived *archived, const PgqTimelines *history);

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

/* ---- archive_restore.c ----------------------------------------------------- */

/*
 * The open file has what a log with this history has in that segment, as far as its pages and the
 * WAL here tell, which recovery has read up to `replayed`.  NULL, or what is wrong with it.
 */
extern const char *pgq_archive_misfit(const PgqTimelines *history, XLogSegNo segno, int file,
									  XLogRecPtr replayed);

/* The history file of tli in the archive says what the log's own history does up to there. */
extern bool pgq_archive_history_fits(const PgqTimelines *history, TimeLineID tli,
									 const char *path);

/* ---- archive_history.c ------------------------------------------------- */

/*
 * See that pg_wal has the history file of tli as it is to be archived by the leader of `own`.
 * False when there is none to send, or it could not be written (which is logged).
 */
extern bool pgq_archive_history_prepare(TimeLineID tli, TimeLineID own);

/* ---- archive_restore.c ------------------------------------------------- */

/*
 * As recovery runs restore_command: gets this segment of the log with that history into a file.
 * False when there is no such command, the archive lacks it, or has another history there.  What
 * came is not looked at (pgq_archive_misfit).
 */
extern bool pgq_archive_restore(const PgqTimelines *history, XLogSegNo segno, const char *file);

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

/* ---- archive_progress.c ---------------------------------------------------- */

/* An archiver is always one segment behind, and a few more under load. */
#define PGQ_BEHIND_SEGMENTS	16

/* The last try of this server's archiver failed. */
extern bool pgq_archive_fails(void);

/* It does not fail, and takes too long. */
extern bool pgq_archive_is_behind(void);

/* Until the disk has no room for what the archive does not take; PG_INT64_MAX = it takes it. */
extern int64 pgq_archive_seconds(void);

/* ---- consistent.c ------------------------------------------------------ */

/* From the walreceiver: are the data consistent with the WAL that is here?  Cheap. */
extern bool pgq_data_consistent(void);

/*
 * From the walreceiver: up to where recovery has to read before these data are consistent, which
 * may be beyond the log that is here.  InvalidXLogRecPtr = nowhere in particular.
 */
extern QuorumWalPos pgq_data_needed_log(void);

/* ---- controlfile.c --------------------------------------------------------- */

/*
 * Of this data directory.  False when the checksum is wrong: it is damaged, or was being
 * written; control has what was read all the same.  Throws when there is nothing to read.
 */
extern bool pgq_control_read(const char *data, ControlFileData *control);

/* Was its server shut down cleanly, as a primary or as a standby? */
extern bool pgq_control_shut_down(const char *data);

/* ---- abort_contrecord.c --------------------------------------------------------- */

/*
 * Recovery waits for the segment that begins at `start`, in which a record should go on that it has
 * read the beginning of: let it find there, on timeline tli, that the record does not.  False when
 * there is such a segment, or the file could not be written.
 */
extern bool pgq_endpage_make(TimeLineID tli, XLogRecPtr start);

/* Remove what the function above has made, in this boot or an earlier one. */
extern void pgq_endpage_remove(void);

/* ---- logend.c ---------------------------------------------------------- */

/*
 * R13: in the startup process, when recovery has ended: did it read all that this node has
 * acknowledged since it booted, but for a record of which the end never came?  Logs what is
 * wrong.  Raises an error only when memory runs out, which ends the promotion, too.
 */
extern bool pgq_logend_reached(void);

/*
 * ... it did not: wait until that is durable, so that the next boot knows (S8).  False when it
 * is not within a minute.
 */
extern bool pgq_logend_keep(void);

/* ---- archive_history.c --------------------------------------------------- */

/* In a process that may wait for a disk. */
extern void pgq_old_histories_shorten(void);

/* ---- old_segments.c ---------------------------------------------------- */

/* Somebody still has to get this one. */
typedef bool (*PgqSegmentWaits) (const char *segment);

/* All segments before that number but those that wait: how many. */
extern int	pgq_old_segments_remove(XLogSegNo keep, PgqSegmentWaits waits);

/* The oldest one that is here. */
extern XLogSegNo pgq_old_segments_first(void);

/* ---- wal_space.c ------------------------------------------------------------ */

/* In bytes.  Below each mark something more is done, in this order (O2). */
typedef struct PgqRoom
{
	int64		left;			/* where the WAL is */
	int64		is_short;
	int64		scarce;
	int64		tight;
	int64		hand_over;		/* a leader gives its term to somebody else; 0 = never */
} PgqRoom;

/* From _PG_init in the postmaster. */
extern void pgq_room_init(void);

/* From the worker, once a second: how fast WAL is written. */
extern void pgq_room_measure(void);
extern void pgq_room_look(PgqRoom *room);

/* In how many seconds so much WAL will be written, by the last hour; PG_INT64_MAX = not known. */
extern int64 pgq_room_seconds(int64 bytes);

/* "in 9 hours"; false: not within a week. */
extern bool pgq_room_when(int64 seconds, char *text, size_t size);

/* Is there no room for more WAL?  From the process that receives it. */
extern bool pgq_room_is_full(void);

/* What was written here, or received, ends there. */
extern XLogRecPtr pgq_room_wal_end(void);

/* ---- walbuffers.c ------------------------------------------------------ */

typedef enum PgqWalJudgement
{
	PGQ_WAL_GOOD,
	PGQ_WAL_GONE,				/* a part of it may have made room for newer WAL */
	PGQ_WAL_SWITCHED,			/* the rest of the segment is empty: not for here */
	PGQ_WAL_BAD					/* it is not as this release expects it */
} PgqWalJudgement;

/*
 * Every record that ends here or before is in the buffers, and will never change.  It waits for
 * whoever is copying one.  *next: where the next record begins.
 */
extern XLogRecPtr pgq_walbuffers_complete(XLogRecPtr *next);

extern PgqWalJudgement pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end);

/* A copy that begins at `from`: are the records from `record` to `end` whole? */
extern PgqWalJudgement pgq_walbuffers_judge(const char *copy, XLogRecPtr from, XLogRecPtr record,
											XLogRecPtr end);

/* ---- walcopy.c --------------------------------------------------------- */

/*
 * P6: remove from pg_wal the segments that would hide a part of our log from recovery, which
 * begins at redo.  Nobody may be writing them.  Never raises an error; a failure is logged.
 */
extern void pgq_walcopy_clean(XLogRecPtr redo);

/*
 * P6: the newest history, of which no record has arrived, begins where our log ends.  Make the
 * copies whole that its timelines begin with, as the promotion and every follower read them.
 * False when one could not be made; that is logged.
 */
extern bool pgq_walcopy_finish(XLogRecPtr redo);

/*
 * Durably make the segment that end is in a file of timeline `to`: the same as that of timeline
 * `from` up to end, then zeroes.  False when that failed, which is logged.
 */
extern bool pgq_walcopy_make(TimeLineID from, TimeLineID to, XLogRecPtr end);

/* ---- walfiles.c -------------------------------------------------------- */

/* Highest timeline with a history file in pg_wal, at least 1; real_only: no placeholders. */
extern TimeLineID pgq_walfiles_newest(bool real_only);

/* R15: a history file without a parent, made by a leader for a term that had none. */
extern bool pgq_walfiles_is_placeholder(TimeLineID tli);

/* What it says; returns its length. */
#define PGQ_PLACEHOLDER_SIZE	64
extern int	pgq_walfiles_placeholder(TimeLineID tli, char *text);

/*
 * H41: a history file for every timeline from 2 to last: a placeholder where none is.
 * Durable when it returns true.  A failure is logged.
 */
extern bool pgq_walfiles_fill(TimeLineID last);

/* R16: log_tli is the timeline that pg_control says our log has reached. */
extern void pgq_walfiles_clean(TimeLineID log_tli);

/* V6 ii: remove history files and segments of every timeline above keep. */
extern void pgq_walfiles_forget_above(TimeLineID keep);

/* For a file that gets its name when it is whole; PostgreSQL removes such a one at its start. */
#define PGQ_WALFILES_TEMP	XLOGDIR "/xlogtemp.quorum"

/* ---- wal_write_block.c --------------------------------------------------------- */

/* False when the log did not come to rest: to be tried again. */
extern bool pgq_walhold_take(void);
extern void pgq_walhold_release(void);
extern bool pgq_walhold_held(void);

/*
 * In a walsender that wants to send what is not flushed.  When it may, it does so at once and says
 * how far it has gone.
 */
extern bool pgq_walhold_may_leave(void);
extern void pgq_walhold_has_left(XLogRecPtr end);

/* ---- walread.c --------------------------------------------------------- */

/* Pages of WAL, read as recovery would that follows the history up to a part of it. */
typedef struct PgqWalPages
{
	const PgqTimelines *history;
	int			part;
	int			fd;				/* -1 = no segment is open */
	XLogSegNo	segno;
} PgqWalPages;

/* The first length bytes of the page; false when they cannot be read. */
extern bool pgq_walread_page(PgqWalPages *pages, XLogRecPtr page, char *buffer, int length);
extern void pgq_walread_close(PgqWalPages *pages);

/* The same for a reader of records that has PgqWalPages as its private data. */
struct XLogReaderState;
extern int	pgq_walread_for_records(struct XLogReaderState *reader, XLogRecPtr page, int wanted,
									XLogRecPtr record, char *buffer);

/*
 * Opens the segment of the newest part of the history, up to this one, that begins no later and
 * has a file.  -1 when there is none, or it cannot be opened.
 */
extern int	pgq_walread_open(const PgqTimelines *history, int part, XLogSegNo segno);

/* ---- short_timeline.c -------------------------------------------------------- */

/*
 * P8: see to it that the end of each timeline in our history can be sent, also when the next one
 * ended in the same segment.  In the startup process, before a promotion; a failure is logged.
 */
extern void pgq_walshort_keep(void);

/* ---- walsync.c --------------------------------------------------------- */

/* From the postmaster, at boot: may there be something that nobody has synced, nor will? */
extern bool pgq_walsync_missed(void);

/* From the worker, with every look at the facts: fsync may be off while nobody streams. */
extern void pgq_walsync_watch(void);

/* Is everything that was written on the disk, as far as that is up to us? */
extern bool pgq_walsync_settled(void);

/* From the walreceiver, before it is said that the local log is here, and while nobody leads. */
extern void pgq_walsync_make_durable(void);

/* From the walreceiver, before each acknowledgement: may it speak of what was flushed? */
extern bool pgq_walsync_durable(void);

#endif							/* PGQ_WAL_H */
