/*
 * delayed.h
 *	  Delayed standby: a member that receives all WAL immediately but replays it hours later.
 *
 * Data that was dropped or deleted by accident still exists on such a standby.  The unreplayed WAL
 * can be searched for the accident (delayed_wal_reader.c, accident_scan.c), and replay can be
 * stopped just before it (delayed_replay.c), so that "pg_quorum undo" can copy the data back.  The LSN at which
 * replay is stopped is called the stop point.  Released names and messages call a delayed standby a
 * "late" member.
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

/* Shared state of a delayed standby.  Zeroed at boot and accessed without a lock. */
typedef struct PgqDelayedShared
{
	pg_atomic_uint32 receiver_may_start;	/* startup process has stopped PostgreSQL's own
											 * walreceiver */
	pg_atomic_uint64 received_lsn;	/* end of the flushed local WAL; 0 = not known yet */
	pg_atomic_uint32 low_disk_space;	/* disk space is low, so replay is not delayed */
	pg_atomic_uint64 last_message_at;	/* monotonic time of the last message from the leader,
										 * including keepalives */
	pg_atomic_uint64 replay_alive_at;	/* monotonic time when the startup process was last
										 * active */

	pg_atomic_uint64 waiting_lsn;	/* start of the record that pgq_delayed_wait_before_redo() is
									 * holding back; 0 = none */
	pg_atomic_uint64 last_commit_time;	/* TimestampTz of the last replayed commit; 0 = none */
	pg_atomic_uint64 boot_checkpoint_time;	/* TimestampTz of the last restartpoint at startup */
	pg_atomic_uint64 no_commit_until;	/* the unreplayed WAL up to here contains no commit */

	/*
	 * The stop point is the LSN at which replay halts so that "pg_quorum undo" can copy lost data
	 * back.  It is set by quorum.stop_replay() and enforced in delayed_replay.c.
	 */
	pg_atomic_uint64 stop_lsn;	/* replay stops before the first record at or after this LSN; 0 = no
								 * stop point */
	pg_atomic_uint32 stopped_by;	/* PID of the session that set the stop point; 0 = none, or it
									 * has exited */
	pg_atomic_uint64 stop_expires_at;	/* monotonic time when replay resumes, once that session has
										 * exited */
	pg_atomic_uint32 restore_pause;	/* recovery was paused before this boot; pause it again */
	Latch	   *startup_latch;	/* latch of the startup process */
	pid_t		startup_pid;	/* PID of the startup process */
} PgqDelayedShared;

extern PgqDelayedShared *pgq_delayed;

/* Return true if this server was started as a delayed standby. */
static inline bool
pgq_delayed_is_active(void)
{
	return pgq_shared != NULL && pgq_shared->is_delayed;
}

/* ---- check_delayed.c ------------------------------------------------------ */

extern void pgq_delayed_describe_replay_state(QuorumReason *reason);

extern void pgq_check_delayed_standby(PgqReportFinding found, const QuorumView *view);

/* ---- defer_exclusive_locks.c ------------------------------------------------------ */

extern bool pgq_delayed_defer_or_apply_standby_locks(XLogReaderState *record);

/* ---- delayed_replay.c ------------------------------------------------------------ */

extern const PgqBlock pgq_delayed_block;

extern bool pgq_delayed_enable_at_boot_if_configured(void);

extern bool pgq_delayed_wait_before_redo(XLogReaderState *record);
extern void pgq_delayed_record_progress_after_redo(XLogReaderState *record);

extern bool pgq_delayed_suppress_log(const ErrorData *edata);

extern bool pgq_delayed_is_at_stop_point(void);

extern void pgq_delayed_wake_replay(void);

/* ---- delayed_stop_point_file.c ------------------------------------------------------- */

/*
 * How long replay remains stopped after the session that called quorum.stop_replay() has exited.
 * Messages in bin/undo/restore_objects.c mention this hour.
 */
#define PGQ_UNDO_STOP_GRACE_US	(INT64CONST(3600) * 1000000)

extern void pgq_delayed_save_stop_point(void);
extern void pgq_delayed_load_stop_point(void);

extern void pgq_delayed_remove_stop_point_file(void);

/* ---- apply_broadcast_on_receipt.c ------------------------------------------------------- */

extern void pgq_delayed_scan_for_broadcasts(const char *bytes, size_t length, XLogRecPtr lsn);
extern void pgq_delayed_apply_broadcasts(XLogRecPtr end);

/* ---- delayed_receiver.c --------------------------------------------------------- */

/* The WAL receiver reconnects if the leader has sent nothing for this long. */
#define PGQ_DELAYED_RECEIVE_TIMEOUT_MS	10000

extern void pgq_delayed_supervise_receiver_and_replay(const QuorumView *view);

extern PGDLLEXPORT void pgq_delayed_receiver_main(Datum arg);

/* ---- delayed_watchdog.c -------------------------------------------------------- */

extern int64 pgq_delayed_data_age_us(void);

extern int	pgq_delayed_replay_stalled_seconds(void);

/* ---- delayed_disk_limit.c --------------------------------------------------------- */

extern void pgq_delayed_update_low_disk_flag(void);

extern bool pgq_delayed_must_wait_for_space(XLogReaderState *record);
extern void pgq_delayed_note_restartpoint_candidate(XLogReaderState *record);

/* ---- delayed_segments.c -------------------------------------------------------- */

extern TimeLineID pgq_delayed_segment_tli(const PgqTimelines *history, XLogSegNo segno);

extern XLogSegNo pgq_delayed_last_contiguous_segment(const PgqTimelines *history);

extern QuorumWalPos pgq_delayed_find_wal_end(void);

extern void pgq_delayed_discard_wal_after(const PgqTimelines *history, QuorumWalPos end);

/* ---- delayed_wal_reader.c ------------------------------------------------------------- */

extern bool pgq_delayed_reader_open(PgqWalReader *wal, XLogRecPtr from, XLogRecPtr limit);

extern XLogReaderState *pgq_delayed_reader_next(PgqWalReader *wal);

extern TimestampTz pgq_delayed_parse_xact_end(XLogReaderState *record, TransactionId *xid,
											  bool *committed);

extern Oid	pgq_delayed_get_db_being_dropped(XLogReaderState *record);

#endif							/* PGQ_DELAYED_H */
