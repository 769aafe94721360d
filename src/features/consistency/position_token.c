/*
 * position_token.c
 *	  Places in the log as clients keep them, such as 7:0/3000148:5a1b2c3d99e0f1a2.
 *
 * Is such a place a part of the log that counts?  The history of the newest timeline says so, which
 * every member has.  "Lost" is said only when the quorum holds WAL of the present term: before,
 * another history may still win.
 *
 * Rules: Q3.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "common/hashfn.h"

#include "base/shmem.h"
#include "commit/gate.h"
#include "consistency.h"
#include "wal/timeline.h"

static PgqTimelines history;
static TimeLineID history_tli = 0;	/* whose history that is */

/*
 * Of a leader's timeline: its number, and as the lower half where it began.  Histories get long,
 * and some clients connect for each commit.
 */
static pg_atomic_uint64 *shared_timeline_tag = NULL;
static uint64 local_timeline_tag = 0;

void
pgq_position_init(void)
{
	static const PgqBlock block = {"pg_quorum position", &shared_timeline_tag, sizeof(*shared_timeline_tag), 0, NULL};

	pgq_shmem_register_block(&block);
}

static bool
load_timeline_history(TimeLineID tli)
{
	if (history_tli != tli)
		history_tli = pgq_timeline_load(&history, tli) ? tli : 0;
	return history_tli != 0;
}

/* A part that was clipped, or has no parent, does not tell where its timeline began. */
static uint32
timeline_branch_hash(TimeLineID tli)
{
	for (int i = history.count - 1; i > 0; i--)
	{
		const PgqTimelinePart *part = &history.parts[i];

		if (part->tli == tli && part->begin != part->end)
			return Max(hash_bytes((const unsigned char *) &part->begin, sizeof(part->begin)), 1);
	}
	return 0;
}

bool
pgq_position_prepare(void)
{
	TimeLineID	tli = GetWALInsertionTimeLine();

	if (!pgq_is_member() || pg_atomic_read_u32(&pgq_shared->cluster_tag) == 0)
		return false;
	if (local_timeline_tag >> 32 == tli)
		return true;
	local_timeline_tag = pg_atomic_read_u64(shared_timeline_tag);
	if (local_timeline_tag >> 32 == tli)
		return true;
	if (!load_timeline_history(tli))
		return false;
	local_timeline_tag = (uint64) tli << 32 | timeline_branch_hash(tli);
	pg_atomic_write_u64(shared_timeline_tag, local_timeline_tag);
	return true;
}

void
pgq_position_format(XLogRecPtr lsn, char *text)
{
	snprintf(text, PGQ_POSITION_SIZE, "%u:%X/%X:%08x%08x", (uint32) (local_timeline_tag >> 32),
			 LSN_FORMAT_ARGS(lsn), pg_atomic_read_u32(&pgq_shared->cluster_tag), (uint32) local_timeline_tag);
}

const char *
pgq_position_parse(const char *text, PgqPosition *position)
{
	uint32		high;
	uint32		low;
	int			length = 0;

	/* sscanf() would take blanks and signs */
	if (strspn(text, "0123456789abcdefABCDEF:/") != strlen(text) ||
		sscanf(text, "%10u:%8X/%8X:%8x%8x%n", &position->tli, &high, &low, &position->cluster,
			   &position->branch_hash, &length) != 5 || length == 0 || position->tli == 0)
		return NULL;
	position->lsn = ((uint64) high << 32) | low;
	return text + length;
}

/* Does the quorum hold some of the history that this server has? */
static bool
is_history_confirmed(XLogRecPtr end)
{
	if (!RecoveryInProgress())
		return pgq_gate_may_serve();
	if (pg_atomic_read_u64(&pgq_shared->quorum_lsn) >= end)
		return true;
	pg_atomic_write_u32(&pgq_shared->confirm_wanted, 1);
	pgq_shmem_wake_worker();
	return false;
}

PgqPositionStatus
pgq_position_get_status(const PgqPosition *position)
{
	uint32		cluster = pg_atomic_read_u32(&pgq_shared->cluster_tag);
	TimeLineID	tli;
	XLogRecPtr	end;
	uint32		local_hash;

	if (cluster != 0 && cluster != position->cluster)
		return PGQ_POSITION_OTHER_CLUSTER;
	if (RecoveryInProgress())
		end = GetXLogReplayRecPtr(&tli);
	else
	{
		tli = GetWALInsertionTimeLine();
		end = GetXLogInsertRecPtr();
	}
	if (cluster == 0 || position->tli > tli || !load_timeline_history(tli))
		return PGQ_POSITION_PENDING;
	local_hash = timeline_branch_hash(position->tli);
	if (pgq_timeline_contains(&history, position->tli, position->lsn) &&
		(local_hash == 0 || position->branch_hash == 0 || local_hash == position->branch_hash))
		return position->lsn <= end ? PGQ_POSITION_VISIBLE : PGQ_POSITION_PENDING;
	return is_history_confirmed(end) ? PGQ_POSITION_LOST : PGQ_POSITION_PENDING;
}
