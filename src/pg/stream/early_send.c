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
#define PAGES_MAX		64		/* of one message; more waits for the flush */
#define RECORD_WAIT_US	300
#define NAP_NS			10000	/* the first, then twice as long each time */
#define WORTH_US		150		/* auto begins when flushes take this long */
#define NOT_WORTH_US	100		/* ... and ends when they are faster than this */
#define FLUSHES			8		/* that are looked at for it */
#define ENOUGH_FLUSHES	7		/* of them have to agree */
#define PROBE_EVERY		64		/* commits, while it is off */

enum
{
	EARLY_OFF,
	EARLY_ON,
	EARLY_AUTO
};

static const struct config_enum_entry choices[] = {
	{"auto", EARLY_AUTO, false},
	{"on", EARLY_ON, false},
	{"off", EARLY_OFF, false},
	{NULL, 0, false}
};

static int	early_wal = EARLY_AUTO;

static const PQcommMethods *real;
static QuorumNodeId member;		/* whose stream this is */
static int	place = -1;			/* of our latch */
static bool streaming = false;
static bool leaving = false;	/* between the two calls of U3 */
static XLogRecPtr wire_end;		/* how far this stream has gone; 0 = has not begun */
static uint64 seen_announcement;
static XLogRecPtr known_record; /* a record begins here */
static XLogRecPtr watched;		/* a flush that is measured; 0 = none */
static instr_time watched_since;

void
pgq_early_init(void)
{
	DefineCustomEnumVariable("quorum.early_wal",
							 "Sends WAL to the other members while this server flushes it.",
							 "auto: where a flush takes long enough to be worth it.",
							 &early_wal, EARLY_AUTO, choices, PGC_SIGHUP, 0, NULL, NULL, NULL);
}

/* ---- in the backends -------------------------------------------------------------------- */

/*
 * Where a flush is fast, a commit is sent early now and then all the same, in case that changes.
 * Sessions begin to count at different numbers: each may have no more than one commit.
 */
static bool
worth_it(void)
{
	static uint32 commits = 0;

	if (early_wal == EARLY_ON || pg_atomic_read_u32(&pgq_shared->early_send.flush_is_slow) != 0)
		return true;
	if (commits == 0)
		commits = (uint32) MyProcPid;
	return ++commits % PROBE_EVERY == 0;
}

void
pgq_early_announce(void)
{
	PgqEarlySend   *early = &pgq_shared->early_send;
	uint64		record;
	uint64		before;

	if (early_wal == EARLY_OFF || !worth_it())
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
commits_wait_for_it(void)
{
	static uint64 version = 0;
	static bool answer = false;
	uint64		current = pg_atomic_read_u64(&pgq_shared->rule_version);

	if (current == version)
		return answer;
	answer = false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	version = pg_atomic_read_u64(&pgq_shared->rule_version);
	for (int i = 0; i < pgq_shared->sync_rule.count; i++)
		answer = answer || pgq_shared->sync_rule.ids[i] == member;
	LWLockRelease(pgq_shared->lock);
	return answer;
}

/* Backends wake who may send early, and nobody else. */
static void
keep_latch(bool wanted)
{
	pg_atomic_uint64 *latches = pgq_shared->early_send.latches;

	if (wanted == (place >= 0))
		return;
	if (!wanted)
	{
		pg_atomic_write_u64(&latches[place], 0);
		place = -1;
		return;
	}
	for (int i = 0; place < 0 && i < PGQ_EARLY_SENDERS_MAX; i++)
	{
		uint64		none = 0;

		if (pg_atomic_compare_exchange_u64(&latches[i], &none, (uint64) (uintptr_t) MyLatch))
			place = i;
	}
}

/* The disks of all are to begin with a group at the same time. */
static void
wait_for_group(void)
{
	uint64		flush_at = pg_atomic_read_u64(&pgq_shared->early_send.group_flush_at);
	uint64		now = pgq_now_mono();
	struct timespec nap = {0, 0};

	if (flush_at <= now)
		return;
	nap.tv_nsec = (long) Min(flush_at - now, RECORD_WAIT_US) * 1000;
	(void) nanosleep(&nap, NULL);
}

/*
 * Is there a commit record that has not left?  Anything less would only keep the disks of the
 * followers busy when it comes.  The backend that woke us may not have got there yet.
 */
static bool
commit_is_there(void)
{
	static bool precise = false;
	static bool pending = false;
	struct timespec nap = {0, NAP_NS};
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
		(void) nanosleep(&nap, NULL);
		nap.tv_nsec *= 2;
		INSTR_TIME_SET_CURRENT(now);
		INSTR_TIME_SUBTRACT(now, start);
		if (INSTR_TIME_GET_MICROSEC(now) >= RECORD_WAIT_US)
			return false;
	}
	pending = false;
	wait_for_group();
	return true;
}

/*
 * A walsender that had to wait for a processor sees a flush end late, or begins late: single
 * figures say little.  So nearly all of the last ones have to agree before anything changes.
 */
static void
judge_flushes(int64 took)
{
	static int64 flushes[FLUSHES];
	static uint64 seen = 0;
	pg_atomic_uint32 *worth_it = &pgq_shared->early_send.flush_is_slow;
	int64		shortest = took;
	int			slow = 0;
	int			fast = 0;

	flushes[seen++ % FLUSHES] = took;
	if (seen < FLUSHES)
		return;
	for (int i = 0; i < FLUSHES; i++)
	{
		slow += flushes[i] >= WORTH_US;
		fast += flushes[i] < NOT_WORTH_US;
		shortest = Min(shortest, flushes[i]);
	}
	pg_atomic_write_u32(&pgq_shared->early_send.flush_us, (uint32) Min(shortest, 1000000));
	if (slow >= ENOUGH_FLUSHES && pg_atomic_exchange_u32(worth_it, 1) == 0)
		elog(DEBUG1, "a flush of WAL takes long enough to send it before");
	if (fast >= ENOUGH_FLUSHES && pg_atomic_exchange_u32(worth_it, 0) == 1)
		elog(DEBUG1, "a flush of WAL is too fast to send it before");
}

/* From a message of ours to the flush that covers it: each flush wakes us, so we hear of it. */
static void
measure_flush(void)
{
	instr_time	took;

	if (watched == InvalidXLogRecPtr || GetFlushRecPtr(NULL) < watched)
		return;
	INSTR_TIME_SET_CURRENT(took);
	INSTR_TIME_SUBTRACT(took, watched_since);
	watched = InvalidXLogRecPtr;
	judge_flushes((int64) INSTR_TIME_GET_MICROSEC(took));
}

/* ---- in the walsender: the stream --------------------------------------------------------- */

static void
put64(char *at, uint64 value)
{
	value = pg_hton64(value);
	memcpy(at, &value, sizeof(value));
}

/* The assumptions of walbuffers.c do not hold on this server. */
static void
give_up(XLogRecPtr at)
{
	if (pg_atomic_exchange_u32(&pgq_shared->early_send.layout_mismatch, 1) == 0)
		ereport(LOG,
				(errmsg("WAL is sent only when it has been flushed: it is not where it was expected before"),
				 errdetail("The WAL buffers have no valid records before %X/%X.",
						   LSN_FORMAT_ARGS(at))));
}

/* U1.  The WAL from wire_end to the result, behind the header of a message; wire_end = none. */
static XLogRecPtr
read_inserted(char **message)
{
	static char *memory = NULL;
	XLogRecPtr	next;
	XLogRecPtr	end = pgq_walbuffers_complete(&next);
	XLogRecPtr	record = known_record;
	XLogRecPtr	from;
	PgqWalJudgement judgement;

	if (record < seen_announcement)
		record = seen_announcement;
	from = Min(wire_end, record);
	if (end <= wire_end || record >= end || end - from > PAGES_MAX * XLOG_BLCKSZ)
		return wire_end;
	if (memory == NULL)
		memory = MemoryContextAlloc(TopMemoryContext, HEADER_SIZE + PAGES_MAX * XLOG_BLCKSZ);
	judgement = pgq_walbuffers_copy(memory + HEADER_SIZE, from, end);
	if (judgement == PGQ_WAL_GOOD)
		judgement = pgq_walbuffers_judge(memory + HEADER_SIZE, from, record, end);
	switch (judgement)
	{
		case PGQ_WAL_GOOD:
			known_record = next;
			*message = memory + (wire_end - from);
			return end;
		case PGQ_WAL_BAD:
			give_up(end);
			break;
		case PGQ_WAL_GONE:
		case PGQ_WAL_SWITCHED:
			break;
	}
	return wire_end;
}

static void
send_inserted(void)
{
	char	   *message = NULL;
	XLogRecPtr	end = read_inserted(&message);

	if (end == wire_end)
		return;
	message[0] = 'w';
	put64(message + 1, wire_end);
	put64(message + 9, end);
	put64(message + 17, GetCurrentTimestamp());
	real->putmessage_noblock('d', message, HEADER_SIZE + (end - wire_end));
	wire_end = end;
	if (watched == InvalidXLogRecPtr)
	{
		watched = end;
		INSTR_TIME_SET_CURRENT(watched_since);
	}
}

static void
send_early(void)
{
	bool		may = early_wal != EARLY_OFF && streaming && MyWalSnd != NULL &&
		MyWalSnd->state == WALSNDSTATE_STREAMING && !RecoveryInProgress() &&
		pg_atomic_read_u32(&pgq_shared->early_send.paused) == 0 &&
		pg_atomic_read_u32(&pgq_shared->early_send.layout_mismatch) == 0 && commits_wait_for_it();

	keep_latch(may);
	if (!may || real->is_send_pending())
		return;
	measure_flush();
	if (wire_end < MyWalSnd->sentPtr)
		wire_end = MyWalSnd->sentPtr;
	if (!commit_is_there() || !pgq_walhold_may_leave())
		return;
	leaving = true;
	send_inserted();
	leaving = false;
	pgq_walhold_has_left(wire_end);
}

static int
flush_if_writable(void)
{
	pgq_sync_names_follow();
	send_early();
	return real->flush_if_writable();
}

static int
putmessage(char type, const char *text, size_t size)
{
	if (type == 'W')			/* START_REPLICATION has been granted */
	{
		wire_end = InvalidXLogRecPtr;
		streaming = true;
	}
	return real->putmessage(type, text, size);
}

/* What the loop sends: WAL that is flushed, of which some may have left before. */
static void
putmessage_noblock(char type, const char *text, size_t size)
{
	uint64		start;
	uint64		end;
	char	   *rest;

	if (type == 'c')
		streaming = false;
	if (type != 'd' || size <= HEADER_SIZE || text[0] != 'w' || !streaming)
	{
		real->putmessage_noblock(type, text, size);
		return;
	}

	memcpy(&start, text + 1, sizeof(start));
	start = pg_ntoh64(start);
	end = start + (size - HEADER_SIZE);
	if (end <= wire_end)
		return;
	if (start >= wire_end)
		real->putmessage_noblock(type, text, size);
	else
	{
		rest = palloc(size);
		memcpy(rest, text, HEADER_SIZE);
		put64(rest + 1, wire_end);
		memcpy(rest + HEADER_SIZE, text + HEADER_SIZE + (wire_end - start), end - wire_end);
		real->putmessage_noblock(type, rest, HEADER_SIZE + (end - wire_end));
		pfree(rest);
	}
	wire_end = end;
}

static void
stop_serving(int code, Datum arg)
{
	(void) code;
	(void) arg;
	keep_latch(false);
	if (leaving)
		pgq_walhold_has_left(wire_end);
	leaving = false;
}

void
pgq_early_serve(QuorumNodeId id)
{
	static PQcommMethods ours;

	member = id;
	real = PqCommMethods;
	ours = *real;
	ours.flush_if_writable = flush_if_writable;
	ours.putmessage = putmessage;
	ours.putmessage_noblock = putmessage_noblock;
	PqCommMethods = &ours;
	before_shmem_exit(stop_serving, (Datum) 0);
}
