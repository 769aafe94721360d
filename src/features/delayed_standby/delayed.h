/*
 * delayed.h
 *	  A member that has all WAL at once, and replays it hours later.
 *
 * What somebody drops or deletes by accident is still there: its WAL can be read before it is
 * replayed (delayed_reader.c, delayed_standby/accidents.c), and replay stops in front of it when it is asked to
 * (delayed_replay.c).
 */
#ifndef PGQ_DELAYED_H
#define PGQ_DELAYED_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "port/atomics.h"
#include "storage/latch.h"

#include "base/shmem.h"
#include "check/check.h"
#include "wal/timeline.h"
#include "wal/walread.h"

/* Zeroed at boot, as all shared memory of the library. */
typedef struct PgqLate
{
	pg_atomic_uint32 begun;		/* recovery leaves the WAL to the receiver */
	pg_atomic_uint64 received;	/* WAL is here up to this position; 0 = not known yet */
	pg_atomic_uint32 crowded;	/* the disk is short of room: replay waits for no time */
	pg_atomic_uint64 heard_at;	/* mono: the leader has sent something, if only an answer */
	pg_atomic_uint64 looked_at; /* mono: the startup process was at work */

	pg_atomic_uint64 waits_at;	/* begin of a record that waits, but no commit; 0 = none */
	pg_atomic_uint64 committed; /* TimestampTz of the last commit that was replayed; 0 = none */

	/* an undo (delayed_replay.c) */
	pg_atomic_uint64 stop_at;	/* replay stops in front of the first record from here on; 0 = it
								 * does not */
	pg_atomic_uint32 stopped_by;	/* pid of the session that asked for it; 0 = it has ended … */
	pg_atomic_uint64 stays_until;	/* … and replay stays there so long (mono) */
	pg_atomic_uint32 pauses;	/* replay was paused before this boot, and will be again */
	Latch	   *latch;			/* of the startup process … */
	pid_t		pid;			/* … and its number */
} PgqLate;

extern PgqLate *pgq_late;

static inline bool
pgq_late_on(void)
{
	return pgq_shared != NULL && pgq_shared->is_delayed;
}

static inline bool
pgq_late_is_copy(void)
{
	return pgq_shared != NULL && pgq_shared->is_undo_copy;
}

/* ---- check_delayed.c ------------------------------------------------------ */

/* Into a buffer of QUORUM_REASON_SIZE: when it replays its WAL. */
extern void pgq_late_say(char *buffer);

/* Topic replay. */
extern void pgq_check_late(PgqFound found, const QuorumView *view);

/* ---- delayed_locks.c ------------------------------------------------------ */

/* Before each record that is replayed.  True: it is a lock, which is taken later. */
extern bool pgq_late_postpones(XLogReaderState *record);

/* ---- delayed_replay.c ------------------------------------------------------------ */

/* From _PG_init in the postmaster. */
extern void pgq_late_init(void);

/* In the postmaster, once the state has been read: is this boot that of a late member? */
extern bool pgq_late_boot(void);

/*
 * In the startup process, before each record: returns when it is to be replayed.  False: it has
 * been dealt with.  The other one behind it.
 */
extern bool pgq_late_before(XLogReaderState *record);
extern void pgq_late_after(XLogReaderState *record);

/* PostgreSQL logs ten times a second that the WAL here has been replayed. */
extern bool pgq_late_says_nothing(const ErrorData *edata);

/* Has replay come to a stop at the position that was asked for? */
extern bool pgq_late_stopped(void);

/* Let replay look again. */
extern void pgq_late_wake(void);

/* ---- delayed_pause_file.c ------------------------------------------------------- */

#define PGQ_UNDO_STAYS_US	(INT64CONST(3600) * 1000000)	/* as bin/undo/restore_objects.c says */

/* From the worker: what stops replay is noted.  The other one is from the next boot. */
extern void pgq_late_keep(void);
extern void pgq_late_keep_boot(void);

/* From a boot that is not late: what was noted holds no more. */
extern void pgq_late_keep_end(void);

/* ---- delayed_broadcast.c ------------------------------------------------------- */

/* The process that receives WAL: these bytes have come, and WAL is on the disk up to `end`. */
extern void pgq_late_listen(const char *bytes, size_t length, XLogRecPtr at);
extern void pgq_late_hear(XLogRecPtr end);

/* ---- delayed_receiver.c --------------------------------------------------------- */

/* From the worker: see that the receiver runs, and whether there is room. */
extern void pgq_late_step(const QuorumView *view);

extern PGDLLEXPORT void pgq_late_receive_main(Datum arg);

/* ---- delayed_watchdog.c -------------------------------------------------------- */

/* In the process that receives WAL: has nothing come for so long that it asks the leader? */
extern bool pgq_late_is_silent(void);

/* ... and for so long that the connection is given up, which is an error? */
extern void pgq_late_end_silence(void);

/* From the worker: what stands still is not called healthy. */
extern void pgq_late_watch(void);

/* So many seconds has replay stood still; 0 = it is at work. */
extern int	pgq_late_replay_still(void);

/* ---- delayed_receiver.c ------------------------------------------------------ */

/*
 * The leader of that term has removed this segment: gets it and those behind it from wherever they
 * are.  Returns the first one that is nowhere, or that only the leader can have.
 */
extern XLogSegNo pgq_late_fetch_missing(const PgqTimelines *history, QuorumTerm term,
										XLogSegNo from);

/* ---- delayed_disk_limit.c --------------------------------------------------------- */

/* From the worker: sets `crowded`. */
extern void pgq_late_look_for_room(void);

/* In the startup process, before and after each record. */
extern bool pgq_late_waits_for_room(XLogReaderState *record);
extern void pgq_late_note_checkpoint(XLogReaderState *record);

/* ---- delayed_segments.c -------------------------------------------------------- */

/* The timeline that has the end of this segment. */
extern TimeLineID pgq_late_owner(const PgqTimelines *history, XLogSegNo segno);

/* The last segment from replay on that is here without a gap; it may not be whole. */
extern XLogSegNo pgq_late_last_here(const PgqTimelines *history);

/* After a start: where the last whole record ends that is here; {0, 0} = not known. */
extern QuorumWalPos pgq_late_find_end(void);

extern void pgq_late_write(TimeLineID tli, const char *bytes, size_t length, XLogRecPtr at);
extern void pgq_late_sync(void);
extern void pgq_late_close(void);

/* The last position that the WAL here, which ends at `end`, has in common with the leader's. */
extern QuorumWalPos pgq_late_common_end(const PgqTimelines *history, const PgqTimelines *own,
										XLogRecPtr end);

/* Remove what is here behind it, and the histories that the leader does not have. */
extern void pgq_late_clear_behind(const PgqTimelines *history, QuorumWalPos end);

/* ---- delayed_reader.c ------------------------------------------------------------- */

/* Reads what is here, also what was not replayed yet.  Zeroed = closed. */
typedef struct PgqLateWal
{
	XLogReaderState *reader;
	PgqTimelines history;
	PgqWalPages pages;
	XLogRecPtr	limit;			/* nothing behind it is read */
} PgqLateWal;

/* The first record that begins at `from` or behind it comes next.  False: there is none. */
extern bool pgq_late_wal_open(PgqLateWal *wal, XLogRecPtr from, XLogRecPtr limit);

/* NULL at the end. */
extern XLogReaderState *pgq_late_wal_next(PgqLateWal *wal);
extern void pgq_late_wal_close(PgqLateWal *wal);

/* When the transaction ended that this record ends; 0 = it ends none. */
extern TimestampTz pgq_late_end_of(XLogReaderState *record, TransactionId *xid, bool *committed);

/* Its subtransactions; in the record. */
extern void pgq_late_children(XLogReaderState *record, bool committed, int *count,
							  TransactionId **children);

/*
 * DROP DATABASE marks it before anything else, and outside of its transaction: from then on nobody
 * can connect.  The database that this record marks, or InvalidOid.
 */
extern Oid	pgq_late_marked_database(XLogReaderState *record);

#endif							/* PGQ_DELAYED_H */
