/*
 * early_send.c
 *	  Send WAL to standbys before the local flush completes (quorum.early_wal).
 *
 * PostgreSQL flushes a commit and only then sends it, so a synchronous commit waits for two disks
 * in sequence.  Here the walsender also sends WAL that has merely been inserted, so that leader and
 * standby write in parallel.  The commit still waits for the local flush as usual.
 *
 * The walsender's main loop reaches its socket only through PqCommMethods, so we install a wrapped
 * copy of that table.  The wrappers append unflushed WAL, read by wal_buffer_read.c, to what the
 * loop has sent, and suppress the same bytes when the loop sends them after the flush.  Each byte
 * is sent once, in order.  The standby learns of the flush, and so may replay that WAL (see
 * early_replay.c), from the header of the next message.  If none is due, we send a keepalive.
 *
 * Restrictions:
 *
 * - Only complete, fully inserted records are sent (rule U1).
 * - They go only to members that count for commits, and not while the cluster is paused (rule U2).
 * - Nothing is sent early while block_wal_writes.c blocks WAL writes (rule U3).
 *
 * Committing backends wake the walsenders through atomic variables in shared memory.
 */
#include "postgres.h"

#include <sys/prctl.h>
#include <time.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "replication/walsender_private.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/server_layout.h"
#include "base/shmem.h"
#include "early_send.h"
#include "redo/early_replay.h"
#include "send_order.h"
#include "sync_standby_names.h"
#include "wal/block_wal_writes.h"
#include "wal/wal_buffer_read.h"
#include "xlogdata_message.h"

#define HEADER_SIZE				PGQ_XLOGDATA_HEADER_SIZE
#define MESSAGE_MAX_PAGES		64	/* larger amounts of WAL are sent only after the flush */
#define RECORD_WAIT_US			300	/* longest wait for an announced commit record */
#define RECORD_POLL_NS			10000	/* initial polling interval, doubled after each poll */
#define SLOW_FLUSH_US			150	/* "auto" turns on if flushes take at least this long */
#define FAST_FLUSH_US			100	/* "auto" turns off if flushes are faster than this */
#define SLOW_STATE_WRITE_US		2000	/* see pgq_early_send_guess_flush_time() */
#define FLUSH_SAMPLES			8	/* number of recent flush durations that "auto" considers */
#define FLUSH_SAMPLES_TO_AGREE	7	/* how many samples must agree to turn it on or off */
#define PROBE_INTERVAL_COMMITS	64	/* while "auto" is off, still send every Nth commit early */

enum
{
	EARLY_OFF,
	EARLY_ON,
	EARLY_AUTO
};

static const struct config_enum_entry early_wal_options[] = {
	{"auto", EARLY_AUTO, false},
	{"on", EARLY_ON, false},
	{"off", EARLY_OFF, false},
	{NULL, 0, false}
};

static int	early_wal = EARLY_AUTO;

static const PQcommMethods *real_methods;
static QuorumNodeId standby_id;	/* member that this walsender serves */
static int	latch_index = -1;	/* our entry in the shared latch array; -1 if none */
static bool streaming = false;
static bool sending_unflushed = false;	/* between pgq_wal_try_begin_early_send() and its end
										 * call */
static XLogRecPtr sent_upto;	/* end of the WAL sent on this stream; 0 if none yet */
static bool flush_is_unreported = false;	/* a message was suppressed, and none sent since */
static uint64 seen_announcement;
static XLogRecPtr known_record_start;	/* an LSN known to be the start of a record */
static XLogRecPtr timed_flush_lsn;	/* LSN whose local flush is being timed; 0 if none */
static uint64 timed_flush_start;

/*
 * Define quorum.early_wal.  Called from _PG_init() in the postmaster, before the GUC prefix is
 * reserved.
 */
void
pgq_early_send_define_guc(void)
{
	DefineCustomEnumVariable("quorum.early_wal",
							 "Sends WAL to the other members while this server flushes it.",
							 "\"auto\" enables this when WAL flushes are slow enough to benefit.",
							 &early_wal, EARLY_AUTO, early_wal_options, PGC_SIGHUP, 0, NULL, NULL,
							 NULL);
}

/*
 * Turn "auto" on if a write of the state file was clearly slow, so that the first commits of a new
 * leader need not wait for samples.  The samples turn it off again if the WAL is on a faster disk.
 * Called by the quorum worker before a promotion.
 */
void
pgq_early_send_guess_flush_time(int64 state_write_us)
{
	pg_atomic_write_u32(&pgq_shared->early_send.flush_is_slow,
						state_write_us >= SLOW_STATE_WRITE_US);
}

/* ---- backend side ---- */

/*
 * Return true if this commit should be sent to the standbys before it is flushed locally.
 *
 * With quorum.early_wal = auto on a fast disk, we still send an occasional commit early, so that
 * the walsenders notice if flushes become slow.  The per-backend commit counter starts at the PID
 * rather than 0.  Otherwise no commit would be chosen if each session commits only once.
 */
static bool
should_send_commit_early(void)
{
	static uint32 commits = 0;

	if (early_wal == EARLY_ON || pg_atomic_read_u32(&pgq_shared->early_send.flush_is_slow) != 0)
		return true;
	if (commits == 0)
		commits = (uint32) MyProcPid;
	return ++commits % PROBE_INTERVAL_COMMITS == 0;
}

/*
 * Tell the walsenders that this backend is about to insert a commit record, and wake them.  Called
 * for commits that will wait for standbys.
 */
void
pgq_early_send_wake_walsenders_for_commit(void)
{
	PgqEarlySend *early = &pgq_shared->early_send;
	uint64		record;
	uint64		before;

	if (early_wal == EARLY_OFF || !should_send_commit_early())
		return;
	record = GetXLogInsertRecPtr();
	before = pg_atomic_read_u64(&early->announced_lsn);
	while (before < record &&
		   !pg_atomic_compare_exchange_u64(&early->announced_lsn, &before, record))
		;
	for (int i = 0; i < PGQ_EARLY_SENDERS_MAX; i++)
	{
		uint64		latch = pg_atomic_read_u64(&early->latches[i]);

		if (latch != 0)
			SetLatch((Latch *) (uintptr_t) latch);
	}
}

/* ---- walsender side: deciding when to send ---- */

/*
 * Return true if commits wait for this walsender's standby.  Other standbys, namely non-voting
 * members and voters currently excluded from synchronous replication, receive only flushed WAL
 * (rule U2).
 */
static bool
is_synchronous_standby(void)
{
	static uint64 version = 0;
	static bool is_sync = false;
	uint64		current = pg_atomic_read_u64(&pgq_shared->rule_version);

	if (current == version)
		return is_sync;
	is_sync = false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	version = pg_atomic_read_u64(&pgq_shared->rule_version);
	for (int i = 0; i < pgq_shared->sync_rule.count; i++)
		is_sync = is_sync || pgq_shared->sync_rule.ids[i] == standby_id;
	LWLockRelease(pgq_shared->lock);
	return is_sync;
}

/*
 * Add this walsender's latch to the array of latches that committing backends set, or remove it.
 * Only walsenders that may send early are registered, so that the others are not woken needlessly.
 */
static void
set_latch_registered(bool wanted)
{
	pg_atomic_uint64 *latches = pgq_shared->early_send.latches;

	if (wanted == (latch_index >= 0))
		return;
	if (!wanted)
	{
		pg_atomic_write_u64(&latches[latch_index], 0);
		latch_index = -1;
		return;
	}
	for (int i = 0; latch_index < 0 && i < PGQ_EARLY_SENDERS_MAX; i++)
	{
		uint64		none = 0;

		if (pg_atomic_compare_exchange_u64(&latches[i], &none, (uint64) (uintptr_t) MyLatch))
			latch_index = i;
	}
}

/*
 * If a group commit is being assembled, sleep until its flush is due, for at most RECORD_WAIT_US.
 * All members then start writing the whole group at the same time.
 */
static void
wait_for_group_commit(void)
{
	uint64		flush_at = pg_atomic_read_u64(&pgq_shared->early_send.group_flush_at);
	uint64		now = pgq_now_mono();
	struct timespec delay = {0, 0};

	if (flush_at <= now)
		return;
	delay.tv_nsec = (long) Min(flush_at - now, RECORD_WAIT_US) * 1000;
	(void) nanosleep(&delay, NULL);
}

/*
 * Return true if there is a new commit record to send ahead of its flush.  A backend announces its
 * commit, and wakes us, just before it inserts the record.  So we poll for up to RECORD_WAIT_US
 * until WAL has been inserted after the announced position.
 *
 * We do not send WAL early without a commit record.  The standby's disk would then still be busy
 * with that WAL when the commit arrives.
 */
static bool
wait_for_announced_commit(void)
{
	static bool precise = false;
	static bool pending = false;
	struct timespec delay = {0, RECORD_POLL_NS};
	uint64		announced = pg_atomic_read_u64(&pgq_shared->early_send.announced_lsn);
	uint64		start;

	pending = pending || announced > seen_announcement;
	seen_announcement = announced;
	if (!pending)
		return false;
	start = pgq_now_mono();
	while (GetXLogInsertRecPtr() <= announced)
	{
		if (!precise)
			(void) prctl(PR_SET_TIMERSLACK, 1L, 0, 0, 0);
		precise = true;
		(void) nanosleep(&delay, NULL);
		delay.tv_nsec *= 2;
		if (pgq_now_mono() - start >= RECORD_WAIT_US)
			return false;
	}
	pending = false;
	wait_for_group_commit();
	return true;
}

/*
 * Record the duration of one local WAL flush in microseconds, and decide whether flushes are slow
 * enough that it pays to send WAL before flushing it.  A single sample is unreliable, because the
 * walsender may have waited for a CPU at its start or end.  The decision therefore changes only if
 * nearly all recent samples agree.
 */
static void
record_flush_duration(int64 duration)
{
	static int64 flushes[FLUSH_SAMPLES];
	static uint64 seen = 0;
	static uint32 last_decision = 0;
	pg_atomic_uint32 *worth_it = &pgq_shared->early_send.flush_is_slow;
	uint32		decision = pg_atomic_read_u32(worth_it);
	int64		shortest = duration;
	int			slow = 0;
	int			fast = 0;

	/* Samples from before another walsender changed the decision must not change it back. */
	if (decision != last_decision)
		seen = 0;
	last_decision = decision;

	flushes[seen++ % FLUSH_SAMPLES] = duration;
	if (seen < FLUSH_SAMPLES)
		return;
	for (int i = 0; i < FLUSH_SAMPLES; i++)
	{
		slow += flushes[i] >= SLOW_FLUSH_US;
		fast += flushes[i] < FAST_FLUSH_US;
		shortest = Min(shortest, flushes[i]);
	}
	pg_atomic_write_u32(&pgq_shared->early_send.flush_us, (uint32) Min(shortest, 1000000));
	if (slow >= FLUSH_SAMPLES_TO_AGREE && pg_atomic_exchange_u32(worth_it, 1) == 0)
		elog(DEBUG1, "WAL flushes are slow, so WAL is sent to standbys during the flush");
	if (fast >= FLUSH_SAMPLES_TO_AGREE && pg_atomic_exchange_u32(worth_it, 0) == 1)
		elog(DEBUG1, "WAL flushes are fast, so WAL is sent to standbys after the flush");
}

/*
 * If the WAL being timed has now been flushed locally, record how long that took since we sent it.
 * Every flush wakes the walsenders, so we notice it promptly.
 */
static void
finish_flush_timing(void)
{
	if (timed_flush_lsn == InvalidXLogRecPtr || GetFlushRecPtr(NULL) < timed_flush_lsn)
		return;
	timed_flush_lsn = InvalidXLogRecPtr;
	record_flush_duration((int64) (pgq_now_mono() - timed_flush_start));
}

/* ---- walsender side: sending ---- */

static void
write_uint64_be(char *at, uint64 value)
{
	value = pg_hton64(value);
	memcpy(at, &value, sizeof(value));
}

/*
 * Disable early sending until the server restarts, because the WAL buffers do not have the layout
 * that wal_buffer_read.c assumes.
 */
static void
disable_early_send(XLogRecPtr at)
{
	if (pg_atomic_exchange_u32(&pgq_shared->early_send.layout_mismatch, 1) == 0)
		ereport(LOG,
				(errmsg("quorum.early_wal is disabled until the server restarts"),
				 errdetail("quorum.early_wal sends WAL to standbys from the WAL buffers before "
						   "it is flushed, but the buffers unexpectedly have no valid records "
						   "before %X/%X. As a precaution, WAL is now sent only after it is "
						   "flushed. Commits may take longer.",
						   LSN_FORMAT_ARGS(at))));
}

/*
 * Copy the complete records after sent_upto from the WAL buffers, and verify their CRCs (rule U1).
 * Returns their end LSN, and sets *message to a buffer that has HEADER_SIZE bytes for the message
 * header, followed by the WAL.  Returns sent_upto if there is nothing to send.
 */
static XLogRecPtr
read_unflushed_wal(char **message)
{
	static char *memory = NULL;
	XLogRecPtr	next;
	XLogRecPtr	end = pgq_walbuffers_wait_for_insertions(&next);
	XLogRecPtr	record = known_record_start;
	XLogRecPtr	from;
	PgqWalBufferResult result;

	if (record < seen_announcement)
		record = seen_announcement;
	from = Min(sent_upto, record);
	if (end <= sent_upto || record >= end || end - from > MESSAGE_MAX_PAGES * XLOG_BLCKSZ)
		return sent_upto;
	if (memory == NULL)
		memory = MemoryContextAlloc(TopMemoryContext,
									HEADER_SIZE + MESSAGE_MAX_PAGES * XLOG_BLCKSZ);
	result = pgq_walbuffers_copy(memory + HEADER_SIZE, from, end);
	if (result == PGQ_WALBUF_OK)
		result = pgq_walbuffers_validate_records(memory + HEADER_SIZE, from, record, end);
	switch (result)
	{
		case PGQ_WALBUF_OK:
			known_record_start = next;
			*message = memory + (sent_upto - from);
			return end;
		case PGQ_WALBUF_INVALID:
			disable_early_send(end);
			break;
		case PGQ_WALBUF_EVICTED:
		case PGQ_WALBUF_SEGMENT_SWITCH:
			break;
	}
	return sent_upto;
}

/* Send the WAL that has been inserted after sent_upto as one XLogData message. */
static void
send_unflushed_wal(void)
{
	char	   *message = NULL;
	XLogRecPtr	end = read_unflushed_wal(&message);
	bool		delayed;

	if (end == sent_upto)
		return;
	delayed = pgq_send_order_await_other_standby(sent_upto, end);
	message[0] = 'w';
	write_uint64_be(message + 1, sent_upto);
	write_uint64_be(message + 9, GetFlushRecPtr(NULL));
	write_uint64_be(message + 17, GetCurrentTimestamp());
	real_methods->putmessage_noblock('d', message, HEADER_SIZE + (end - sent_upto));
	sent_upto = end;
	flush_is_unreported = false;
	if (timed_flush_lsn == InvalidXLogRecPtr && !delayed)
	{
		/* The later records may belong to open transactions, which do not flush them. */
		timed_flush_lsn = seen_announcement + 1;
		timed_flush_start = pgq_now_mono();
	}
}

/* Send unflushed WAL if that is currently allowed and a backend has announced a commit. */
static void
try_send_early(void)
{
	bool		allowed = early_wal != EARLY_OFF && streaming && MyWalSnd != NULL &&
		MyWalSnd->state == WALSNDSTATE_STREAMING && !RecoveryInProgress() &&
		pg_atomic_read_u32(&pgq_shared->early_send.paused) == 0 &&
		pg_atomic_read_u32(&pgq_shared->early_send.layout_mismatch) == 0 &&
		is_synchronous_standby() && !pgq_send_order_other_is_prompt();

	set_latch_registered(allowed);
	if (!allowed || real_methods->is_send_pending())
		return;
	finish_flush_timing();
	if (sent_upto < MyWalSnd->sentPtr)
		sent_upto = MyWalSnd->sentPtr;
	if (!wait_for_announced_commit())
		return;

	/* On a fast disk or a busy host, the commit is often flushed before we get to run. */
	if (GetFlushRecPtr(NULL) > seen_announcement)
	{
		record_flush_duration(0);
		return;
	}
	if (!pgq_wal_try_begin_early_send())
		return;
	sending_unflushed = true;
	send_unflushed_wal();
	sending_unflushed = false;
	pgq_wal_end_early_send(sent_upto);
}

/* Send a keepalive with the position up to which the main loop has seen a flush (rule U6). */
static void
report_flush(void)
{
	char		keepalive[PGQ_KEEPALIVE_SIZE] = {'k'};

	write_uint64_be(keepalive + 1, MyWalSnd->sentPtr);
	write_uint64_be(keepalive + 9, GetCurrentTimestamp());
	real_methods->putmessage_noblock('d', keepalive, sizeof(keepalive));
	flush_is_unreported = false;
}

/*
 * Wrapper for pq_flush_if_writable(), which the walsender calls in each iteration of its main loop.
 * We use it to pick up a change in which standbys are synchronous, and to send unflushed WAL.
 */
static int
early_flush_if_writable(void)
{
	pgq_sync_names_apply_in_walsender();
	try_send_early();
	if (flush_is_unreported)
		report_flush();
	return real_methods->flush_if_writable();
}

/* Wrapper for pq_putmessage() that detects the start of streaming. */
static int
early_putmessage(char type, const char *data, size_t size)
{
	if (type == 'W')			/* CopyBothResponse: START_REPLICATION was accepted */
	{
		sent_upto = InvalidXLogRecPtr;
		streaming = true;
	}
	return real_methods->putmessage(type, data, size);
}

/* A read replica that was a voter a moment ago must not pass on its early WAL (rule U2). */
static void
reject_cascading_of_early_wal(XLogRecPtr end)
{
	QuorumWalPos position = {0, end};

	if (!RecoveryInProgress())
		return;
	(void) GetXLogReplayRecPtr(&position.tli);
	if (pgq_early_replay_is_early(position))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot send WAL up to %X/%X because the leader may not have flushed it",
						LSN_FORMAT_ARGS(end))));
}

/*
 * Wrapper for pq_putmessage_noblock(), through which the walsender sends flushed WAL.  Replaces or
 * trims an XLogData message whose WAL we have already sent early, and applies send_order.c.
 */
static void
early_putmessage_noblock(char type, const char *data, size_t size)
{
	XLogRecPtr	start;
	XLogRecPtr	end;

	if (type == 'c')
		streaming = false;
	if (!streaming || !pgq_xlogdata_parse(type, data, size, &start, &end))
	{
		real_methods->putmessage_noblock(type, data, size);
		return;
	}
	if (end <= sent_upto)
	{
		flush_is_unreported = true;
		return;
	}
	reject_cascading_of_early_wal(end);
	(void) pgq_send_order_await_other_standby(Max(start, sent_upto), end);
	pgq_xlogdata_put_part(real_methods, data, start, Max(start, sent_upto), end);
	sent_upto = end;
}

/*
 * At walsender exit, unregister our latch.  If we were in the middle of sending unflushed WAL, mark
 * that as finished.
 */
static void
on_walsender_exit(int code, Datum arg)
{
	set_latch_registered(false);
	if (sending_unflushed)
		pgq_wal_end_early_send(sent_upto);
	sending_unflushed = false;
}

/*
 * Wrap PqCommMethods so that this walsender can send unflushed WAL.  Called once the connection has
 * authenticated as the given member, before it processes any command.
 */
void
pgq_early_send_wrap_pq_comm_methods(QuorumNodeId id)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, wrapped);

	standby_id = id;
	real_methods = PqCommMethods;
	wrapped.copy = *real_methods;
	wrapped.copy.flush_if_writable = early_flush_if_writable;
	wrapped.copy.putmessage = early_putmessage;
	wrapped.copy.putmessage_noblock = early_putmessage_noblock;
	PqCommMethods = &wrapped.copy;
	before_shmem_exit(on_walsender_exit, (Datum) 0);
}
