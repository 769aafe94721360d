/*
 * early_send.c
 *	  Sends WAL to members while this server is still flushing it.
 *
 * PostgreSQL flushes a commit, then sends it: two disks one after the other.  Here a walsender
 * also sends what has only been inserted, so that they write at the same time.  Its loop reaches
 * the socket through PqCommMethods only: a copy of that table sends the rest behind what the
 * loop has sent, and leaves out what the loop sends again after the flush.  Each byte crosses the
 * wire once, in order.
 *
 * A commit needs the flush of this server as ever: who waits for it, and for whom, is not
 * decided here.  Where the WAL lies that is not written yet: walbuffers.c.
 *
 * Rules:
 *	U1	only whole records whose insertion is over leave, in order
 *	U2	only to members that commits may wait for, and not while the cluster is paused
 *	U3	not while the log is held (wal_write_block.c)
 */
#include "postgres.h"

#include <sys/prctl.h>
#include <time.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "portability/instr_time.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/shmem.h"
#include "early_send.h"
#include "sync_names.h"
#include "wal/wal_write_block.h"
#include "wal/walbuffers.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/libpq.h"

#define HEADER_SIZE		25		/* 'w', start, end of WAL, time */
#define MESSAGE_MAX_PAGES		64		/* of one message; more waits for the flush */
#define RECORD_WAIT_US	300
#define RECORD_POLL_NS			10000	/* the first, then twice as long each time */
#define SLOW_FLUSH_US		150		/* auto begins when flushes take this long */
#define FAST_FLUSH_US	100		/* ... and ends when they are faster than this */
#define FLUSH_SAMPLES			8		/* that are looked at for it */
#define FLUSH_SAMPLES_TO_AGREE	7		/* of them have to agree */
#define PROBE_INTERVAL_COMMITS		64		/* commits, while it is off */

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
static QuorumNodeId standby_id;		/* whose stream this is */
static int	latch_index = -1;			/* of our latch */
static bool streaming = false;
static bool sending_unflushed = false;	/* between the two calls of U3 */
static XLogRecPtr sent_upto;		/* how far this stream has gone; 0 = has not begun */
static uint64 seen_announcement;
static XLogRecPtr known_record_start; /* a record begins here */
static XLogRecPtr timed_flush_lsn;		/* a flush that is measured; 0 = none */
static instr_time timed_flush_start;

void
pgq_early_send_init(void)
{
	DefineCustomEnumVariable("quorum.early_wal",
							 "Sends WAL to the other members while this server flushes it.",
							 "auto: where a flush takes long enough to be worth it.",
							 &early_wal, EARLY_AUTO, early_wal_options, PGC_SIGHUP, 0, NULL, NULL, NULL);
}

/* ---- in the backends -------------------------------------------------------------------- */

/*
 * Where a flush is fast, a commit is sent early now and then all the same, in case that changes.
 * Sessions begin to count at different numbers: each may have no more than one commit.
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

void
pgq_early_send_announce_commit(void)
{
	PgqEarlySend   *early = &pgq_shared->early_send;
	uint64		record;
	uint64		before;

	if (early_wal == EARLY_OFF || !should_send_commit_early())
		return;
	record = GetXLogInsertRecPtr();
	before = pg_atomic_read_u64(&early->announced_lsn);
	while (before < record && !pg_atomic_compare_exchange_u64(&early->announced_lsn, &before, record))
		;
	for (int i = 0; i < PGQ_EARLY_SENDERS_MAX; i++)
	{
		uint64		latch = pg_atomic_read_u64(&early->latches[i]);

		if (latch != 0)
			SetLatch((Latch *) (uintptr_t) latch);
	}
}

/* ---- in the walsender: whether, and what -------------------------------------------------- */

/* U2: learners and who is left out get what is flushed. */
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

/* Backends wake who may send early, and nobody else. */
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

/* The disks of all are to begin with a group at the same time. */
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
 * Is there a commit record that has not left?  Anything less would only keep the disks of the
 * followers busy when it comes.  The backend that woke us may not have got there yet.
 */
static bool
wait_for_announced_commit(void)
{
	static bool precise = false;
	static bool pending = false;
	struct timespec delay = {0, RECORD_POLL_NS};
	uint64		announced = pg_atomic_read_u64(&pgq_shared->early_send.announced_lsn);
	instr_time	start,
				now;

	pending = pending || announced > seen_announcement;
	seen_announcement = announced;
	if (!pending)
		return false;
	INSTR_TIME_SET_CURRENT(start);
	while (GetXLogInsertRecPtr() <= announced)
	{
		if (!precise)
			(void) prctl(PR_SET_TIMERSLACK, 1L, 0, 0, 0);
		precise = true;
		(void) nanosleep(&delay, NULL);
		delay.tv_nsec *= 2;
		INSTR_TIME_SET_CURRENT(now);
		INSTR_TIME_SUBTRACT(now, start);
		if (INSTR_TIME_GET_MICROSEC(now) >= RECORD_WAIT_US)
			return false;
	}
	pending = false;
	wait_for_group_commit();
	return true;
}

/*
 * A walsender that had to wait for a processor sees a flush end late, or begins late: single
 * figures say little.  So nearly all of the last ones have to agree before anything changes.
 */
static void
record_flush_duration(int64 duration)
{
	static int64 flushes[FLUSH_SAMPLES];
	static uint64 seen = 0;
	pg_atomic_uint32 *worth_it = &pgq_shared->early_send.flush_is_slow;
	int64		shortest = duration;
	int			slow = 0;
	int			fast = 0;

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
		elog(DEBUG1, "a flush of WAL takes long enough to send it before");
	if (fast >= FLUSH_SAMPLES_TO_AGREE && pg_atomic_exchange_u32(worth_it, 0) == 1)
		elog(DEBUG1, "a flush of WAL is too fast to send it before");
}

/* From a message of ours to the flush that covers it: each flush wakes us, so we hear of it. */
static void
finish_flush_timing(void)
{
	instr_time	duration;

	if (timed_flush_lsn == InvalidXLogRecPtr || GetFlushRecPtr(NULL) < timed_flush_lsn)
		return;
	INSTR_TIME_SET_CURRENT(duration);
	INSTR_TIME_SUBTRACT(duration, timed_flush_start);
	timed_flush_lsn = InvalidXLogRecPtr;
	record_flush_duration((int64) INSTR_TIME_GET_MICROSEC(duration));
}

/* ---- in the walsender: the stream --------------------------------------------------------- */

static void
write_uint64_be(char *at, uint64 value)
{
	value = pg_hton64(value);
	memcpy(at, &value, sizeof(value));
}

/* The assumptions of walbuffers.c do not hold on this server. */
static void
disable_early_send(XLogRecPtr at)
{
	if (pg_atomic_exchange_u32(&pgq_shared->early_send.layout_mismatch, 1) == 0)
		ereport(LOG,
				(errmsg("WAL is sent only when it has been flushed: it is not where it was expected before"),
				 errdetail("The WAL buffers have no valid records before %X/%X.",
						   LSN_FORMAT_ARGS(at))));
}

/* U1.  The WAL from sent_upto to the result, behind the header of a message; sent_upto = none. */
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
		memory = MemoryContextAlloc(TopMemoryContext, HEADER_SIZE + MESSAGE_MAX_PAGES * XLOG_BLCKSZ);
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

static void
send_unflushed_wal(void)
{
	char	   *message = NULL;
	XLogRecPtr	end = read_unflushed_wal(&message);

	if (end == sent_upto)
		return;
	message[0] = 'w';
	write_uint64_be(message + 1, sent_upto);
	write_uint64_be(message + 9, end);
	write_uint64_be(message + 17, GetCurrentTimestamp());
	real_methods->putmessage_noblock('d', message, HEADER_SIZE + (end - sent_upto));
	sent_upto = end;
	if (timed_flush_lsn == InvalidXLogRecPtr)
	{
		timed_flush_lsn = end;
		INSTR_TIME_SET_CURRENT(timed_flush_start);
	}
}

static void
try_send_early(void)
{
	bool		allowed = early_wal != EARLY_OFF && streaming && MyWalSnd != NULL &&
		MyWalSnd->state == WALSNDSTATE_STREAMING && !RecoveryInProgress() &&
		pg_atomic_read_u32(&pgq_shared->early_send.paused) == 0 &&
		pg_atomic_read_u32(&pgq_shared->early_send.layout_mismatch) == 0 && is_synchronous_standby();

	set_latch_registered(allowed);
	if (!allowed || real_methods->is_send_pending())
		return;
	finish_flush_timing();
	if (sent_upto < MyWalSnd->sentPtr)
		sent_upto = MyWalSnd->sentPtr;
	if (!wait_for_announced_commit() || !pgq_wal_try_begin_early_send())
		return;
	sending_unflushed = true;
	send_unflushed_wal();
	sending_unflushed = false;
	pgq_wal_end_early_send(sent_upto);
}

static int
early_flush_if_writable(void)
{
	pgq_sync_names_apply_in_walsender();
	try_send_early();
	return real_methods->flush_if_writable();
}

static int
early_putmessage(char type, const char *data, size_t size)
{
	if (type == 'W')			/* START_REPLICATION has been granted */
	{
		sent_upto = InvalidXLogRecPtr;
		streaming = true;
	}
	return real_methods->putmessage(type, data, size);
}

/* What the loop sends: WAL that is flushed, of which some may have left before. */
static void
early_putmessage_noblock(char type, const char *data, size_t size)
{
	uint64		start;
	uint64		end;
	char	   *rest;

	if (type == 'c')
		streaming = false;
	if (type != 'd' || size <= HEADER_SIZE || data[0] != 'w' || !streaming)
	{
		real_methods->putmessage_noblock(type, data, size);
		return;
	}

	memcpy(&start, data + 1, sizeof(start));
	start = pg_ntoh64(start);
	end = start + (size - HEADER_SIZE);
	if (end <= sent_upto)
		return;
	if (start >= sent_upto)
		real_methods->putmessage_noblock(type, data, size);
	else
	{
		rest = palloc(size);
		memcpy(rest, data, HEADER_SIZE);
		write_uint64_be(rest + 1, sent_upto);
		memcpy(rest + HEADER_SIZE, data + HEADER_SIZE + (sent_upto - start), end - sent_upto);
		real_methods->putmessage_noblock(type, rest, HEADER_SIZE + (end - sent_upto));
		pfree(rest);
	}
	sent_upto = end;
}

static void
on_walsender_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	set_latch_registered(false);
	if (sending_unflushed)
		pgq_wal_end_early_send(sent_upto);
	sending_unflushed = false;
}

void
pgq_early_send_install_hooks(QuorumNodeId id)
{
	static PQcommMethods wrapped;

	standby_id = id;
	real_methods = PqCommMethods;
	wrapped = *real_methods;
	wrapped.flush_if_writable = early_flush_if_writable;
	wrapped.putmessage = early_putmessage;
	wrapped.putmessage_noblock = early_putmessage_noblock;
	PqCommMethods = &wrapped;
	before_shmem_exit(on_walsender_exit, (Datum) 0);
}
