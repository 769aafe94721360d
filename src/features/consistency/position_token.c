/*
 * position_token.c
 *	  Format, parse and evaluate position tokens.
 *
 * A position token such as 7:0/3000148:5a1b2c3d99e0f1a2 lets a client refer to a WAL position
 * across failovers.  It contains the timeline, the LSN, part of the cluster ID, and a hash of the
 * LSN at which the timeline began.
 *
 * Any member can tell from the history of its newest timeline whether the position has survived.  A
 * position is reported as lost only when a quorum has WAL of the current term, because until then
 * another history could still win (rule Q3).
 *
 * Runs in backends, except that the quorum worker supplies the cluster ID.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "common/hashfn.h"
#include "port/pg_bitutils.h"
#include "utils/builtins.h"

#include "base/shmem.h"
#include "commit/commit_gate_and_lease.h"
#include "consistency.h"
#include "wal/timeline.h"

static PgqTimelines history;
static TimeLineID history_tli = 0;	/* timeline whose history is cached; 0 = none */

static struct
{
	pg_atomic_uint32 cluster_tag;	/* 32 bits of the cluster ID; 0 if not known yet */

	/*
	 * The leader's timeline ID in the upper 32 bits, and a hash of the LSN at which that timeline
	 * began in the lower.  Computing the hash requires reading the timeline history file, which can
	 * be long.  We cache it in shared memory because some clients open a new connection for every
	 * commit.
	 */
	pg_atomic_uint64 timeline_tag;
}		   *shared = NULL;

static uint64 local_timeline_tag = 0;

const PgqBlock pgq_position_token_block = {"pg_quorum position", &shared, sizeof(*shared), 0, NULL};

/*
 * Store in shared memory the 32 bits of the cluster ID that are included in position tokens (the
 * values of quorum.position).  Called in the quorum worker.
 */
void
pgq_position_token_set_cluster_id(const uint8 *cluster_id)
{
	uint32		tag;

	memcpy(&tag, cluster_id, sizeof(tag));
	pg_atomic_write_u32(&shared->cluster_tag, Max(tag, 1));
}

static bool
load_timeline_history(TimeLineID tli)
{
	if (history_tli != tli)
		history_tli = pgq_timeline_load(&history, tli) ? tli : 0;
	return history_tli != 0;
}

/*
 * Return a nonzero hash of the LSN at which timeline tli began, according to the cached history.
 * Returns 0 if that LSN is unknown: the timeline is absent, is the oldest in the history, or has
 * been clipped to zero length.
 */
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

/*
 * Look up everything that pgq_position_token_format() needs except the LSN.  Call this on the
 * leader before the commit, while errors are still allowed.  Returns false if this server is not a
 * cluster member or the timeline history cannot be read.
 */
bool
pgq_position_token_prepare_to_format(void)
{
	TimeLineID	tli = GetWALInsertionTimeLine();

	if (!pgq_is_member() || pg_atomic_read_u32(&shared->cluster_tag) == 0)
		return false;
	if (local_timeline_tag >> 32 == tli)
		return true;
	local_timeline_tag = pg_atomic_read_u64(&shared->timeline_tag);
	if (local_timeline_tag >> 32 == tli)
		return true;
	if (!load_timeline_history(tli))
		return false;
	local_timeline_tag = (uint64) tli << 32 | timeline_branch_hash(tli);
	pg_atomic_write_u64(&shared->timeline_tag, local_timeline_tag);
	return true;
}

/* Write "value" in uppercase hexadecimal without leading zeros, and return the end of the text. */
static char *
write_hex(char *text, uint32 value)
{
	char	   *end = text + pg_leftmost_one_pos32(value | 1) / 4 + 1;

	for (char *digit = end; digit > text; value >>= 4)
		*--digit = "0123456789ABCDEF"[value & 0xF];
	return end;
}

/*
 * Write the token for an LSN on the current timeline into "text", which must have PGQ_POSITION_SIZE
 * bytes.  pgq_position_token_prepare_to_format() must have succeeded.  Never raises an error, so it
 * is safe after a commit.
 */
void
pgq_position_token_format(XLogRecPtr lsn, char *text)
{
	/* This runs for every commit, where snprintf() is too slow.  The suffix rarely changes. */
	static char suffix[sizeof(":0123456789abcdef")];
	static uint64 suffix_tags = 0;
	uint64		tags = (uint64) pg_atomic_read_u32(&shared->cluster_tag) << 32 |
		(uint32) local_timeline_tag;

	if (tags != suffix_tags)
		snprintf(suffix, sizeof(suffix), ":%016llx", (unsigned long long) tags);
	suffix_tags = tags;
	text += pg_ultoa_n((uint32) (local_timeline_tag >> 32), text);
	*text++ = ':';
	text = write_hex(text, (uint32) (lsn >> 32));
	*text++ = '/';
	text = write_hex(text, (uint32) lsn);
	memcpy(text, suffix, sizeof(suffix));
}

/*
 * Parse the position token at the start of "text".  Returns a pointer to the character after it, or
 * NULL if it is malformed.
 */
const char *
pgq_position_token_parse(const char *text, PgqPosition *position)
{
	uint32		high;
	uint32		low;
	int			length = 0;

	/* Check the characters first, because sscanf() would accept spaces and signs. */
	if (strspn(text, "0123456789abcdefABCDEF:/") != strlen(text) ||
		sscanf(text, "%10u:%8X/%8X:%8x%8x%n", &position->tli, &high, &low, &position->cluster,
			   &position->branch_hash, &length) != 5 || length == 0 || position->tli == 0)
		return NULL;
	position->lsn = ((uint64) high << 32) | low;
	return text + length;
}

/*
 * Return true if no failover can replace this server's timeline history any more.  That is the case
 * on a leader that accepts writes, and on a standby whose WAL up to "end" is known to be on a
 * quorum.  A standby that does not know this yet asks the quorum worker to find out, and returns
 * false.
 */
static bool
is_history_confirmed(XLogRecPtr end)
{
	if (!RecoveryInProgress())
		return pgq_gate_is_open_with_valid_lease();
	if (pg_atomic_read_u64(&pgq_shared->quorum_lsn) >= end)
		return true;
	pg_atomic_write_u32(&pgq_shared->confirm_wanted, 1);
	pgq_shmem_wake_worker();
	return false;
}

/*
 * Return whether the position is visible on this server, still pending, lost in a failover, or from
 * another cluster.  Does not wait; callers poll while the result is PGQ_POSITION_PENDING.
 */
PgqPositionStatus
pgq_position_token_get_visibility(const PgqPosition *position)
{
	uint32		cluster = pg_atomic_read_u32(&shared->cluster_tag);
	TimeLineID	tli;
	XLogRecPtr	end;
	uint32		local_hash;
	const PgqTimelinePart *part;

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
	part = pgq_timeline_find(&history, position->tli);
	if (part != NULL && (part->end == InvalidXLogRecPtr || position->lsn <= part->end) &&
		(local_hash == 0 || position->branch_hash == 0 || local_hash == position->branch_hash))
		return position->lsn <= end ? PGQ_POSITION_VISIBLE : PGQ_POSITION_PENDING;
	return is_history_confirmed(end) ? PGQ_POSITION_LOST : PGQ_POSITION_PENDING;
}
