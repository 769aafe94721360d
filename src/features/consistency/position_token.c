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
static TimeLineID loaded = 0;	/* whose history that is */

/*
 * Of a leader's timeline: its number, and as the lower half where it began.  Histories get long,
 * and some clients connect for each commit.
 */
static pg_atomic_uint64 *shared = NULL;
static uint64 own = 0;

void
pgq_position_init(void)
{
	static const PgqBlock block = {"pg_quorum position", &shared, sizeof(*shared), 0, NULL};

	pgq_shmem_register_block(&block);
}

static bool
load(TimeLineID tli)
{
	if (loaded != tli)
		loaded = pgq_timeline_load(&history, tli) ? tli : 0;
	return loaded != 0;
}

/* A part that was clipped, or has no parent, does not tell where its timeline began. */
static uint32
began(TimeLineID tli)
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
	if (own >> 32 == tli)
		return true;
	own = pg_atomic_read_u64(shared);
	if (own >> 32 == tli)
		return true;
	if (!load(tli))
		return false;
	own = (uint64) tli << 32 | began(tli);
	pg_atomic_write_u64(shared, own);
	return true;
}

void
pgq_position_write(XLogRecPtr lsn, char *text)
{
	snprintf(text, PGQ_POSITION_SIZE, "%u:%X/%X:%08x%08x", (uint32) (own >> 32),
			 LSN_FORMAT_ARGS(lsn), pg_atomic_read_u32(&pgq_shared->cluster_tag), (uint32) own);
}

const char *
pgq_position_read(const char *text, PgqPosition *position)
{
	uint32		high;
	uint32		low;
	int			length = 0;

	/* sscanf() would take blanks and signs */
	if (strspn(text, "0123456789abcdefABCDEF:/") != strlen(text) ||
		sscanf(text, "%10u:%8X/%8X:%8x%8x%n", &position->tli, &high, &low, &position->cluster,
			   &position->began, &length) != 5 || length == 0 || position->tli == 0)
		return NULL;
	position->lsn = ((uint64) high << 32) | low;
	return text + length;
}

/* Does the quorum hold some of the history that this server has? */
static bool
history_counts(XLogRecPtr end)
{
	if (!RecoveryInProgress())
		return pgq_gate_may_serve();
	if (pg_atomic_read_u64(&pgq_shared->quorum_lsn) >= end)
		return true;
	pg_atomic_write_u32(&pgq_shared->confirm_wanted, 1);
	pgq_shmem_wake_worker();
	return false;
}

PgqPlace
pgq_position_judge(const PgqPosition *position)
{
	uint32		cluster = pg_atomic_read_u32(&pgq_shared->cluster_tag);
	TimeLineID	tli;
	XLogRecPtr	end;
	uint32		ours;

	if (cluster != 0 && cluster != position->cluster)
		return PGQ_PLACE_ELSEWHERE;
	if (RecoveryInProgress())
		end = GetXLogReplayRecPtr(&tli);
	else
	{
		tli = GetWALInsertionTimeLine();
		end = GetXLogInsertRecPtr();
	}
	if (cluster == 0 || position->tli > tli || !load(tli))
		return PGQ_PLACE_LATE;
	ours = began(position->tli);
	if (pgq_timeline_contains(&history, position->tli, position->lsn) &&
		(ours == 0 || position->began == 0 || ours == position->began))
		return position->lsn <= end ? PGQ_PLACE_HERE : PGQ_PLACE_LATE;
	return history_counts(end) ? PGQ_PLACE_LOST : PGQ_PLACE_LATE;
}
