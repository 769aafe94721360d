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
typedef struct PgqDelayedShared
{
	pg_atomic_uint32 receiver_may_start;		/* recovery leaves the WAL to the receiver */
	pg_atomic_uint64 received_lsn;	/* WAL is here up to this position; 0 = not known yet */
	pg_atomic_uint32 low_disk_space;	/* the disk is short of room: replay waits for no time */
	pg_atomic_uint64 last_message_at;	/* mono: the leader has sent something, if only an answer */
	pg_atomic_uint64 replay_alive_at; /* mono: the startup process was at work */

	pg_atomic_uint64 waiting_lsn;	/* begin of a record that waits, but no commit; 0 = none */
	pg_atomic_uint64 last_commit_time; /* TimestampTz of the last commit that was replayed; 0 = none */

	/* an undo (delayed_replay.c) */
	pg_atomic_uint64 stop_lsn;	/* replay stops in front of the first record from here on; 0 = it
								 * does not */
	pg_atomic_uint32 stopped_by;	/* pid of the session that asked for it; 0 = it has ended … */
	pg_atomic_uint64 stop_expires_at;	/* … and replay stays there so long (mono) */
	pg_atomic_uint32 restore_pause;	/* replay was paused before this boot, and will be again */
	Latch	   *startup_latch;			/* of the startup process … */
	pid_t		startup_pid;			/* … and its number */
} PgqDelayedShared;

extern PgqDelayedShared *pgq_delayed;

static inline bool
pgq_delayed_is_active(void)
{
	return pgq_shared != NULL && pgq_shared->is_delayed;
}

static inline bool
pgq_delayed_is_backup_copy(void)
{
	return pgq_shared != NULL && pgq_shared->is_undo_copy;
}

/* ---- check_delayed.c ------------------------------------------------------ */

/* Into a buffer of QUORUM_REASON_SIZE: when it replays its WAL. */
extern void pgq_delayed_describe(char *buffer);

/* Topic replay. */
extern void pgq_check_delayed_standby(PgqReportFinding found, const QuorumView *view);

/* ---- delayed_locks.c ------------------------------------------------------ */

/* Before each record that is replayed.  True: it is a lock, which is taken later. */
extern bool pgq_delayed_defer_lock(XLogReaderState *record);

/* ---- delayed_replay.c ------------------------------------------------------------ */

/* From _PG_init in the postmaster. */
extern void pgq_delayed_init(void);

/* In the postmaster, once the state has been read: is this boot that of a late member? */
extern bool pgq_delayed_enable_at_boot(void);

/*
 * In the startup process, before each record: returns when it is to be replayed.  False: it has
 * been dealt with.  The other one behind it.
 */
extern bool pgq_delayed_before_redo(XLogReaderState *record);
extern void pgq_delayed_after_redo(XLogReaderState *record);

/* PostgreSQL logs ten times a second that the WAL here has been replayed. */
extern bool pgq_delayed_suppress_log(const ErrorData *edata);

/* Has replay come to a stop at the position that was asked for? */
extern bool pgq_delayed_is_at_stop_point(void);

/* Let replay look again. */
extern void pgq_delayed_wake_replay(void);

/* ---- delayed_pause_file.c ------------------------------------------------------- */

#define PGQ_UNDO_STOP_GRACE_US	(INT64CONST(3600) * 1000000)	/* as bin/undo/restore_objects.c says */

/* From the worker: what stops replay is noted.  The other one is from the next boot. */
extern void pgq_delayed_save_stop_point(void);
extern void pgq_delayed_load_stop_point(void);

/* From a boot that is not late: what was noted holds no more. */
extern void pgq_delayed_remove_stop_point(void);

/* ---- delayed_broadcast.c ------------------------------------------------------- */

/* The process that receives WAL: these bytes have come, and WAL is on the disk up to `end`. */
extern void pgq_delayed_scan_for_broadcasts(const char *bytes, size_t length, XLogRecPtr lsn);
extern void pgq_delayed_apply_broadcasts(XLogRecPtr end);

/* ---- delayed_receiver.c --------------------------------------------------------- */

/* From the worker: see that the receiver runs, and whether there is room. */
extern void pgq_delayed_tick(const QuorumView *view);

extern PGDLLEXPORT void pgq_late_receive_main(Datum arg);

/* ---- delayed_watchdog.c -------------------------------------------------------- */

/* In the process that receives WAL: has nothing come for so long that it asks the leader? */
extern bool pgq_delayed_should_ping_leader(void);

/* ... and for so long that the connection is given up, which is an error? */
extern void pgq_delayed_check_recv_timeout(void);

/* From the worker: what stands still is not called healthy. */
extern void pgq_delayed_kill_stalled_receiver(void);

/* So many seconds has replay stood still; 0 = it is at work. */
extern int	pgq_delayed_replay_stalled_seconds(void);

/* ---- delayed_receiver.c ------------------------------------------------------ */

/*
 * The leader of that term has removed this segment: gets it and those behind it from wherever they
 * are.  Returns the first one that is nowhere, or that only the leader can have.
 */
extern XLogSegNo pgq_delayed_fetch_missing_wal(const PgqTimelines *history, QuorumTerm term,
										XLogSegNo from);

/* ---- delayed_disk_limit.c --------------------------------------------------------- */

/* From the worker: sets `crowded`. */
extern void pgq_delayed_check_disk_space(void);

/* In the startup process, before and after each record. */
extern bool pgq_delayed_must_wait_for_space(XLogReaderState *record);
extern void pgq_delayed_remember_checkpoint(XLogReaderState *record);

/* ---- delayed_segments.c -------------------------------------------------------- */

/* The timeline that has the end of this segment. */
extern TimeLineID pgq_delayed_segment_tli(const PgqTimelines *history, XLogSegNo segno);

/* The last segment from replay on that is here without a gap; it may not be whole. */
extern XLogSegNo pgq_delayed_last_local_segment(const PgqTimelines *history);

/* After a start: where the last whole record ends that is here; {0, 0} = not known. */
extern QuorumWalPos pgq_delayed_find_wal_end(void);

extern void pgq_delayed_write_wal(TimeLineID tli, const char *bytes, size_t length, XLogRecPtr lsn);
extern void pgq_delayed_sync_segment(void);
extern void pgq_delayed_close_segment(void);

/* The last position that the WAL here, which ends at `end`, has in common with the leader's. */
extern QuorumWalPos pgq_delayed_find_fork_point(const PgqTimelines *history, const PgqTimelines *local,
										XLogRecPtr end);

/* Remove what is here behind it, and the histories that the leader does not have. */
extern void pgq_delayed_discard_wal_after(const PgqTimelines *history, QuorumWalPos end);

/* ---- delayed_reader.c ------------------------------------------------------------- */

/* Reads what is here, also what was not replayed yet.  Zeroed = closed. */
typedef struct PgqDelayedReader
{
	XLogReaderState *reader;
	PgqTimelines history;
	PgqWalPages pages;
	XLogRecPtr	limit;			/* nothing behind it is read */
} PgqDelayedReader;

/* The first record that begins at `from` or behind it comes next.  False: there is none. */
extern bool pgq_delayed_reader_open(PgqDelayedReader *wal, XLogRecPtr from, XLogRecPtr limit);

/* NULL at the end. */
extern XLogReaderState *pgq_delayed_reader_next(PgqDelayedReader *wal);
extern void pgq_delayed_reader_close(PgqDelayedReader *wal);

/* When the transaction ended that this record ends; 0 = it ends none. */
extern TimestampTz pgq_delayed_parse_xact_end(XLogReaderState *record, TransactionId *xid, bool *committed);

/* Its subtransactions; in the record. */
extern void pgq_delayed_get_subxacts(XLogReaderState *record, bool committed, int *count,
							  TransactionId **subxacts);

/*
 * DROP DATABASE marks it before anything else, and outside of its transaction: from then on nobody
 * can connect.  The database that this record marks, or InvalidOid.
 */
extern Oid	pgq_delayed_get_invalidated_db(XLogReaderState *record);

#endif							/* PGQ_DELAYED_H */
