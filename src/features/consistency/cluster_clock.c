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
#define AHEAD_US		UINT64CONST(400000)
#define FILE_AHEAD_US	UINT64CONST(5000000)

/* For so long a new leader may have heard too few clocks. */
#define UNKNOWN_US		UINT64CONST(10000000)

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
	pg_atomic_uint64 found;		/* in the WAL, else in the file */
	pg_atomic_uint64 saved;		/* in the file */
	pg_atomic_uint64 last;		/* given out */
	pg_atomic_uint64 bound;		/* held by the quorum; 0 = this server has given out nothing */
	pg_atomic_uint64 next;		/* changes only while next_at is 0 */
	pg_atomic_uint64 next_at;	/* where its record ends */
}		   *shared = NULL;

PG_FUNCTION_INFO_V1(pgq_clock);

static void
fill(void)
{
	char		text[32];
	uint64		saved = pgq_file_read(CLOCK_FILE, text, sizeof(text)) > 0 ?
		strtoull(text, NULL, 10) : 0;

	pg_atomic_init_u64(&shared->found, saved);
	pg_atomic_init_u64(&shared->saved, saved);
}

void
pgq_clock_init(void)
{
	static const PgqBlock block = {BLOCK_NAME, &shared, sizeof(*shared), 0, fill};

	pgq_shmem_register_block(&block);
}

/* ---- what outlives a leader ----------------------------------------------------------------- */

static bool
save(uint64 bound)
{
	char		text[32];
	int			length = snprintf(text, sizeof(text), UINT64_FORMAT "\n", bound);

	if (!pgq_file_try_replace(CLOCK_FILE, text, length))
		return false;
	pg_atomic_write_u64(&shared->saved, bound);
	return true;
}

void
pgq_clock_keep(void)
{
	uint64		found = pg_atomic_read_u64(&shared->found);

	if (found > pg_atomic_read_u64(&shared->saved) && !save(found))
		(void) pgq_file_complain("write file", CLOCK_FILE);
}

void
pgq_clock_before_xlog(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (shared != NULL && (info == XLOG_CHECKPOINT_ONLINE || info == XLOG_CHECKPOINT_SHUTDOWN))
		pgq_clock_keep();
}

/* Bounds only grow along the WAL, so the last one says more than any file. */
void
pgq_clock_after_xlog(XLogReaderState *record)
{
	ClockRecord told;

	if (shared == NULL || (XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_NOOP ||
		XLogRecGetDataLen(record) != sizeof(told))
		return;
	memcpy(&told, XLogRecGetData(record), sizeof(told));
	if (memcmp(told.magic, magic, sizeof(magic)) == 0)
		pg_atomic_write_u64(&shared->found, told.bound);
}

/* ---- on the leader -------------------------------------------------------------------------- */

static XLogRecPtr
write_record(uint64 bound)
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
push_bound(uint64 value)
{
	LWLock	   *lock = &GetNamedLWLockTranche(BLOCK_NAME)->lock;

	if (!LWLockConditionalAcquire(lock, LW_EXCLUSIVE))
		return;
	if (pg_atomic_read_u64(&shared->next) == 0)
		pg_atomic_write_u64(&shared->last, pg_atomic_read_u64(&shared->found));
	if (pg_atomic_read_u64(&shared->next) <= pg_atomic_read_u64(&shared->bound))
	{
		uint64		wanted = Max(value, pg_atomic_read_u64(&shared->last)) + AHEAD_US;
		XLogRecPtr	end;

		/* the next leader believes the last record, and this value may be an old one */
		wanted = Max(wanted, pg_atomic_read_u64(&shared->next));
		if (wanted > pg_atomic_read_u64(&shared->saved) && !save(wanted + FILE_AHEAD_US))
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write file \"%s\": %m", CLOCK_FILE)));
		end = write_record(wanted);
		pg_atomic_write_u64(&shared->next_at, 0);
		pg_memory_barrier();
		pg_atomic_write_u64(&shared->next, wanted);
		pg_memory_barrier();
		pg_atomic_write_u64(&shared->next_at, end);
	}
	LWLockRelease(lock);
}

/* Whoever finds that the quorum holds the next bound puts it in force. */
static uint64
held_bound(void)
{
	uint64		at = pg_atomic_read_u64(&shared->next_at);
	uint64		bound = pg_atomic_read_u64(&shared->bound);
	uint64		next;

	pg_memory_barrier();
	next = pg_atomic_read_u64(&shared->next);
	pg_memory_barrier();
	if (at == 0 || next <= bound || !pgq_ledger_satisfied(at) ||
		pg_atomic_read_u64(&shared->next_at) != at)
		return bound;
	while (bound < next && !pg_atomic_compare_exchange_u64(&shared->bound, &bound, next))
		;
	return Max(bound, next);
}

static bool
leads(void)
{
	return !RecoveryInProgress() && pgq_gate_may_serve();
}

static void
check_leads(void)
{
	bool		member = pgq_is_member();

	if (member && leads())
		return;
	if (member)
	{
		pgq_fence_check_read(); /* waits for the gate of a new leader */
		if (leads())
			return;
	}
	ereport(ERROR,
			(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 errmsg("only the leader of a cluster has its clock"),
			 errhint("Connect with target_session_attrs=read-write.")));
}

/* Members of releases before 1.3 do not say what time it is there. */
static uint64
time_of_cluster(void)
{
	uint64		begun = pgq_now_mono();
	uint64		offset;

	while ((offset = pg_atomic_read_u64(&pgq_shared->clock_offset)) == 0)
	{
		if (pgq_now_mono() - begun >= UNKNOWN_US)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the cluster does not know the time yet"),
					 errdetail("A majority of the members has to say what time it is there."),
					 errhint("Install release 1.3 of pg_quorum on every member, and start those that are away.")));
		check_leads();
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
	check_leads();
	now = time_of_cluster();
	for (;;)
	{
		uint64		last = pg_atomic_read_u64(&shared->last);
		uint64		value = Max(now, last + 1);
		uint64		bound = pg_atomic_read_u64(&shared->bound);

		if (value + AHEAD_US / 2 > bound)
		{
			bound = held_bound();
			if (value + AHEAD_US / 2 > bound)
				push_bound(Max(value, time_of_cluster()));
		}
		if (value > bound)
		{
			check_leads();
			if (value > held_bound())
				pgq_latch_sleep(1);
			continue;
		}
		if (!pg_atomic_compare_exchange_u64(&shared->last, &last, value))
			continue;
		check_leads();			/* the next leader may have begun */
		PG_RETURN_TIMESTAMPTZ((TimestampTz) (value - UNIX_TO_POSTGRES_US));
	}
}
