/*
 * cluster_clock.c
 *	  quorum.clock(): timestamps that are unique and strictly increasing across failovers.
 *
 * The leader returns the cluster time, which is the median of the voters' clocks (rule Q7), or one
 * microsecond more than the previous value if that is later.  It logs upper bounds in the WAL, and
 * returns a value only when a bound at or above it has been replicated to a quorum.  Every later
 * leader has therefore replayed a bound that covers all values returned, and continues above it
 * (rule Q8).
 *
 * Recovery does not read records from before its starting checkpoint, so the bound is also saved in
 * a file in pg_logical, which base backups, rewinds and clones copy.  A standby writes the file
 * before it replays a checkpoint record and just before promotion.  A leader cannot tell when its
 * next checkpoint will start, so it keeps the file ahead of the WAL.  The file is used only if
 * recovery finds no record.
 *
 * The state is in shared atomic variables.  An LWLock ensures that only one backend at a time logs
 * a bound.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "catalog/pg_control.h"
#include "datatype/timestamp.h"
#include "fmgr.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "base/shmem.h"
#include "commit/fence.h"
#include "commit/commit_gate_and_lease.h"
#include "commit/ledger.h"
#include "consistency.h"
#include "redo/redo.h"
#include "wal/noop_record.h"

/*
 * How far ahead of the current quorum.clock() value we set the upper bound that is written to the
 * WAL.  A new leader continues from that bound, so after a failover quorum.clock() can briefly be
 * ahead of real time by this much.
 */
#define BOUND_AHEAD_US	UINT64CONST(400000)
#define FILE_AHEAD_US	UINT64CONST(5000000)

/*
 * How long to wait for the cluster time, i.e.  the median of the voters' clocks.  A new leader
 * knows it only after a majority of the voters have reported their clocks.
 */
#define CLUSTER_TIME_WAIT_US		UINT64CONST(10000000)

#define CLOCK_FILE	"pg_logical/quorum_clock"
#define BLOCK_NAME	"pg_quorum clock"

#define UNIX_TO_POSTGRES_US \
	((POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

typedef struct ClockRecord
{
	char		magic[PGQ_MAGIC_SIZE];
	uint64		bound;
} ClockRecord;

/*
 * Shared state of quorum.clock().  A "bound" is an upper limit on the values that the function may
 * return.  Times are microseconds since 1970.
 *
 * The state need not be tagged with an election term, because a server is leader at most once in
 * the lifetime of its shared memory.
 */
static struct
{
	pg_atomic_uint64 offset;	/* from CLOCK_BOOTTIME to cluster time; 0 = unknown (rule Q7) */
	pg_atomic_uint64 recovered_bound;	/* last bound replayed from the WAL, or else read from the
										 * file */
	pg_atomic_uint64 saved_bound;	/* bound stored in the file */
	pg_atomic_uint64 last_value;	/* last value returned */
	pg_atomic_uint64 bound;		/* bound replicated to a quorum; 0 = none from this server yet */
	pg_atomic_uint64 next_bound;	/* last bound logged; changes only while next_bound_lsn is 0 */
	pg_atomic_uint64 next_bound_lsn;	/* end of the record that contains next_bound */
}		   *shared = NULL;

PG_FUNCTION_INFO_V1(pgq_clock);

static void
load_clock_file(void)
{
	char		text[32];
	uint64		saved = pgq_file_read_if_exists(CLOCK_FILE, text, sizeof(text)) > 0 ?
		strtoull(text, NULL, 10) : 0;

	pg_atomic_init_u64(&shared->recovered_bound, saved);
	pg_atomic_init_u64(&shared->saved_bound, saved);
}

const PgqBlock pgq_clock_block = {BLOCK_NAME, &shared, sizeof(*shared), 0, load_clock_file};

/*
 * Copy the offset from CLOCK_BOOTTIME to cluster time into shared memory, where backends read it.
 * Called in the quorum worker with the current cluster state.
 *
 * If the worker has just restarted, it does not know the offset yet and passes 0.  We then keep the
 * value that the previous worker stored, which is still valid.
 */
void
pgq_clock_publish_offset(const QuorumView *view)
{
	if (view->clock_offset != 0)
		pg_atomic_write_u64(&shared->offset, (uint64) view->clock_offset);
}

/*
 * Return the offset from CLOCK_BOOTTIME to cluster time in microseconds, or 0 if it is unknown.
 */
uint64
pgq_clock_get_offset(void)
{
	return pg_atomic_read_u64(&shared->offset);
}

/* ---- Recovering the bound ---- */

static bool
save_bound_to_file(uint64 bound)
{
	char		text[32];
	int			length = snprintf(text, sizeof(text), UINT64_FORMAT "\n", bound);

	if (!pgq_file_try_replace(CLOCK_FILE, text, length))
		return false;
	pg_atomic_write_u64(&shared->saved_bound, bound);
	return true;
}

static bool
try_saving_bound(const void *bound, char *problem)
{
	return save_bound_to_file(*(const uint64 *) bound) ||
		pgq_because(problem, "could not write file \"%s\": %m", CLOCK_FILE);
}

/*
 * Write the last replayed upper bound of quorum.clock() to CLOCK_FILE, if it exceeds the saved one.
 * A member waits until that succeeds; another server only logs a failure.
 *
 * Called in the startup process before replaying a checkpoint record, and just before promotion.  A
 * later recovery may start at that checkpoint, and would then not see the earlier WAL record that
 * contains the bound.
 */
void
pgq_clock_save_replayed_upper_bound(void)
{
	uint64		found = pg_atomic_read_u64(&shared->recovered_bound);

	if (found <= pg_atomic_read_u64(&shared->saved_bound))
		return;
	if (pgq_is_member())
		pgq_redo_wait_until_done(try_saving_bound, &found);
	else if (!save_bound_to_file(found))
		(void) pgq_file_complain("write file", CLOCK_FILE);
}

/*
 * If this is a checkpoint record, save the last replayed upper bound of quorum.clock() to its file.
 * Called in the startup process before the redo of each RM_XLOG_ID record.
 */
void
pgq_clock_save_bound_before_checkpoint_redo(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (shared != NULL && (info == XLOG_CHECKPOINT_ONLINE || info == XLOG_CHECKPOINT_SHUTDOWN))
		pgq_clock_save_replayed_upper_bound();
}

/*
 * If this WAL record contains an upper bound for quorum.clock(), remember the bound.  It replaces
 * any value from an earlier record or from CLOCK_FILE, since bounds only increase along the WAL.
 * Called in the startup process after the redo of each RM_XLOG_ID record.
 */
void
pgq_clock_redo_upper_bound_record(XLogReaderState *record)
{
	ClockRecord payload;

	if (shared == NULL || !pgq_noop_match(record, PGQ_CLOCK_MAGIC, sizeof(payload)) ||
		XLogRecGetDataLen(record) != sizeof(payload))
		return;
	memcpy(&payload, XLogRecGetData(record), sizeof(payload));
	pg_atomic_write_u64(&shared->recovered_bound, payload.bound);
}

/* ---- On the leader ---- */

/*
 * Write and flush a WAL record that contains an upper bound for quorum.clock(), and return its end
 * LSN.
 */
static XLogRecPtr
write_bound_record(uint64 bound)
{
	ClockRecord record = {.bound = bound};
	XLogRecPtr	end;

	memcpy(record.magic, PGQ_CLOCK_MAGIC, sizeof(record.magic));
	end = pgq_noop_insert(&record, sizeof(record), NULL, 0, XLOG_MARK_UNIMPORTANT);
	XLogFlush(end);
	return end;
}

/*
 * Write a WAL record that raises the upper bound of quorum.clock() above "value".  Does nothing if
 * another backend is writing one, or if the previous record has not reached a quorum yet.  Other
 * backends keep using the current bound meanwhile.
 */
static void
try_log_next_bound(uint64 value)
{
	LWLock	   *lock = &GetNamedLWLockTranche(BLOCK_NAME)->lock;

	if (!LWLockConditionalAcquire(lock, LW_EXCLUSIVE))
		return;
	if (pg_atomic_read_u64(&shared->next_bound) == 0)
		pg_atomic_write_u64(&shared->last_value, pg_atomic_read_u64(&shared->recovered_bound));
	if (pg_atomic_read_u64(&shared->next_bound) <= pg_atomic_read_u64(&shared->bound))
	{
		uint64		wanted = Max(value, pg_atomic_read_u64(&shared->last_value)) + BOUND_AHEAD_US;
		XLogRecPtr	end;

		/*
		 * Never write a lower bound than before, because the next leader continues from the bound
		 * in the last record.  "wanted" could be lower if "value" was computed some time ago.
		 */
		wanted = Max(wanted, pg_atomic_read_u64(&shared->next_bound));
		if (wanted > pg_atomic_read_u64(&shared->saved_bound) &&
			!save_bound_to_file(wanted + FILE_AHEAD_US))
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write file \"%s\": %m", CLOCK_FILE)));
		end = write_bound_record(wanted);
		pg_atomic_write_u64(&shared->next_bound_lsn, 0);
		pg_memory_barrier();
		pg_atomic_write_u64(&shared->next_bound, wanted);
		pg_memory_barrier();
		pg_atomic_write_u64(&shared->next_bound_lsn, end);
	}
	LWLockRelease(lock);
}

/*
 * Return the largest value that quorum.clock() may currently return.  If the WAL record that
 * contains next_bound has been replicated to a quorum, that bound takes effect first.
 */
static uint64
refresh_confirmed_bound(void)
{
	uint64		at = pg_atomic_read_u64(&shared->next_bound_lsn);
	uint64		bound = pg_atomic_read_u64(&shared->bound);
	uint64		next;

	pg_memory_barrier();
	next = pg_atomic_read_u64(&shared->next_bound);
	pg_memory_barrier();
	if (at == 0 || next <= bound || !pgq_ledger_satisfied(at) ||
		pg_atomic_read_u64(&shared->next_bound_lsn) != at)
		return bound;
	while (bound < next && !pg_atomic_compare_exchange_u64(&shared->bound, &bound, next))
		;
	return Max(bound, next);
}

static bool
is_serving_leader(void)
{
	return !RecoveryInProgress() && pgq_gate_is_open_with_valid_lease();
}

/* Raise an ERROR unless this server is the leader and may serve clients. */
static void
require_serving_leader(void)
{
	bool		member = pgq_is_member();

	if (member && is_serving_leader())
		return;
	if (member)
	{
		pgq_fence_check_read();	/* a new leader waits here until it accepts writes */
		if (is_serving_leader())
			return;
	}
	ereport(ERROR,
			(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 errmsg("the cluster clock is available only on the leader"),
			 errhint("Connect with target_session_attrs=read-write.")));
}

/*
 * Return the cluster time in microseconds since 1970.  Raises an ERROR if it is still unknown after
 * CLUSTER_TIME_WAIT_US.
 */
static uint64
get_cluster_time_us(void)
{
	uint64		begun = pgq_now_mono();
	uint64		offset;

	while ((offset = pgq_clock_get_offset()) == 0)
	{
		if (pgq_now_mono() - begun >= CLUSTER_TIME_WAIT_US)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the cluster clock is not available yet"),
					 errdetail("The leader is waiting for a majority of the members to report their system time."),
					 errhint("Try again. If the error persists, start the members that are down.")));
		require_serving_leader();
		pgq_latch_sleep(1);
	}
	return pgq_now_boot() + offset;
}

/*
 * SQL function quorum.clock(): return a timestamp greater than any returned before in this cluster.
 * Raises an ERROR unless this server is the leader.
 *
 * A value is returned only after a WAL record with an upper bound for it has been replicated to a
 * quorum, so the call may wait.  We read the time once, before waiting.  If we read it again and
 * replication took longer than BOUND_AHEAD_US, the time would always have passed the new bound, and
 * we would wait forever.
 */
Datum
pgq_clock(PG_FUNCTION_ARGS)
{
	uint64		now;

	require_serving_leader();
	now = get_cluster_time_us();
	for (;;)
	{
		uint64		last = pg_atomic_read_u64(&shared->last_value);
		uint64		value = Max(now, last + 1);
		uint64		bound = pg_atomic_read_u64(&shared->bound);

		if (value + BOUND_AHEAD_US / 2 > bound)
		{
			bound = refresh_confirmed_bound();
			if (value + BOUND_AHEAD_US / 2 > bound)
				try_log_next_bound(Max(value, get_cluster_time_us()));
		}
		if (value > bound)
		{
			require_serving_leader();
			if (value > refresh_confirmed_bound())
				pgq_latch_sleep(1);
			continue;
		}
		if (!pg_atomic_compare_exchange_u64(&shared->last_value, &last, value))
			continue;
		require_serving_leader();	/* a new leader may have taken over meanwhile */
		PG_RETURN_TIMESTAMPTZ((TimestampTz) (value - UNIX_TO_POSTGRES_US));
	}
}
