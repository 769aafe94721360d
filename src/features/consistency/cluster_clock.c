/*
 * cluster_clock.c
 *	  quorum.clock(): a time that only goes forward, whoever leads, and is never given out twice.
 *
 * The leader gives out the time that most members agree on, or one microsecond more than last time.
 * No value leaves before the quorum holds a record with a bound that is not below it.  So whoever
 * leads next has read a bound above all that was given out, and begins there.
 *
 * Recovery does not read the records from before its checkpoint.  For these there is a file in
 * pg_logical, which base backups, rewinds and clones copy.  A standby writes it before it replays a
 * checkpoint, and right before it is promoted.  A leader does not know when its next checkpoint
 * begins: its file is ahead, and is used only where no record is found.
 *
 * Rules: Q7, Q8.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "datatype/timestamp.h"
#include "fmgr.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "base/shmem.h"
#include "commit/fence.h"
#include "commit/gate.h"
#include "commit/ledger.h"
#include "consistency.h"

/* A new leader may be ahead of the time by so much, until the time has come there. */
#define BOUND_AHEAD_US		UINT64CONST(400000)
#define FILE_AHEAD_US	UINT64CONST(5000000)

/* For so long a new leader may have heard too few clocks. */
#define CLUSTER_TIME_WAIT_US		UINT64CONST(10000000)

#define CLOCK_FILE		"pg_logical/quorum_clock"
#define BLOCK_NAME		"pg_quorum clock"

#define UNIX_TO_POSTGRES_US \
	((POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

typedef struct ClockRecord
{
	char		magic[8];
	uint64		bound;
} ClockRecord;

static const char magic[8] = {'p', 'g', 'q', 'c', 'l', 'o', 'c', 'k'};

/* Microseconds since 1970.  A server leads once in the life of this memory: no term is needed. */
static struct
{
	pg_atomic_uint64 recovered_bound;		/* in the WAL, else in the file */
	pg_atomic_uint64 saved_bound;		/* in the file */
	pg_atomic_uint64 last_value;		/* given out */
	pg_atomic_uint64 bound;		/* held by the quorum; 0 = this server has given out nothing */
	pg_atomic_uint64 next_bound;		/* changes only while next_at is 0 */
	pg_atomic_uint64 next_bound_lsn;	/* where its record ends */
}		   *shared = NULL;

PG_FUNCTION_INFO_V1(pgq_clock);

static void
load_clock_file(void)
{
	char		text[32];
	uint64		saved = pgq_file_read(CLOCK_FILE, text, sizeof(text)) > 0 ?
		strtoull(text, NULL, 10) : 0;

	pg_atomic_init_u64(&shared->recovered_bound, saved);
	pg_atomic_init_u64(&shared->saved_bound, saved);
}

void
pgq_clock_init(void)
{
	static const PgqBlock block = {BLOCK_NAME, &shared, sizeof(*shared), 0, load_clock_file};

	pgq_shmem_register_block(&block);
}

/* ---- what outlives a leader ----------------------------------------------------------------- */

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

void
pgq_clock_save_recovered_bound(void)
{
	uint64		found = pg_atomic_read_u64(&shared->recovered_bound);

	if (found > pg_atomic_read_u64(&shared->saved_bound) && !save_bound_to_file(found))
		(void) pgq_file_complain("write file", CLOCK_FILE);
}

void
pgq_clock_before_redo(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (shared != NULL && (info == XLOG_CHECKPOINT_ONLINE || info == XLOG_CHECKPOINT_SHUTDOWN))
		pgq_clock_save_recovered_bound();
}

/* Bounds only grow along the WAL, so the last one says more than any file. */
void
pgq_clock_after_redo(XLogReaderState *record)
{
	ClockRecord payload;

	if (shared == NULL || (XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_NOOP ||
		XLogRecGetDataLen(record) != sizeof(payload))
		return;
	memcpy(&payload, XLogRecGetData(record), sizeof(payload));
	if (memcmp(payload.magic, magic, sizeof(magic)) == 0)
		pg_atomic_write_u64(&shared->recovered_bound, payload.bound);
}

/* ---- on the leader -------------------------------------------------------------------------- */

static XLogRecPtr
write_bound_record(uint64 bound)
{
	ClockRecord record = {.bound = bound};
	XLogRecPtr	end;

	memcpy(record.magic, magic, sizeof(magic));
	XLogBeginInsert();
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	XLogRegisterData((char *) &record, sizeof(record));
	end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	XLogFlush(end);
	return end;
}

/* Somebody writes the next bound, while the others use what is left of this one. */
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

		/* the next leader believes the last record, and this value may be an old one */
		wanted = Max(wanted, pg_atomic_read_u64(&shared->next_bound));
		if (wanted > pg_atomic_read_u64(&shared->saved_bound) && !save_bound_to_file(wanted + FILE_AHEAD_US))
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

/* Whoever finds that the quorum holds the next bound puts it in force. */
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
	return !RecoveryInProgress() && pgq_gate_may_serve();
}

static void
require_serving_leader(void)
{
	bool		member = pgq_is_member();

	if (member && is_serving_leader())
		return;
	if (member)
	{
		pgq_fence_check_read(); /* waits for the gate of a new leader */
		if (is_serving_leader())
			return;
	}
	ereport(ERROR,
			(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 errmsg("only the leader of a cluster has its clock"),
			 errhint("Connect with target_session_attrs=read-write.")));
}

/* Members of releases before 1.3 do not say what time it is there. */
static uint64
get_cluster_time_us(void)
{
	uint64		begun = pgq_now_mono();
	uint64		offset;

	while ((offset = pg_atomic_read_u64(&pgq_shared->clock_offset)) == 0)
	{
		if (pgq_now_mono() - begun >= CLUSTER_TIME_WAIT_US)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the cluster does not know the time yet"),
					 errdetail("A majority of the members has to say what time it is there."),
					 errhint("Install release 1.3 of pg_quorum on every member, and start those that are away.")));
		require_serving_leader();
		pgq_latch_sleep(1);
	}
	return pgq_now_boot() + offset;
}

/*
 * The time is that of the call: a quorum that takes longer for its record than a bound reaches
 * would never hold one that is later than the present.
 */
Datum
pgq_clock(PG_FUNCTION_ARGS)
{
	uint64		now;

	(void) fcinfo;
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
		require_serving_leader();			/* the next leader may have begun */
		PG_RETURN_TIMESTAMPTZ((TimestampTz) (value - UNIX_TO_POSTGRES_US));
	}
}
