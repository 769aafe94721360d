/*
 * degradation.c
 *	  What clients would miss with this server as their leader, as facts for the core.
 *
 * The core holds it against what other members say of themselves.  So a standby doubts itself
 * soon, and a leader late: what is wrong everywhere shows on the others first, and moves nobody.
 *
 * Rules: G2, G7, E14, H293.
 */
#include "postgres.h"

#include "access/xlog.h"

#include "base/guc.h"
#include "base/shmem.h"
#include "commit/ledger.h"
#include "health/health.h"
#include "wal/wal_write_block.h"
#include "worker.h"

/* Nobody reads the log, or a session gets no answer: for so long on a leader, and on a standby. */
#define STUCK_LEADER_US		UINT64CONST(5000000)
#define STUCK_STANDBY_US	UINT64CONST(1000000)

/* A line that loses packets, or a host that is short of processors, brings nothing for a second. */
#define UNHELD_US			UINT64CONST(3000000)

/* So much WAL takes a second or so to replay. */
#define REPLAY_BYTES		(UINT64CONST(128) * 1024 * 1024)

/*
 * G2.  Walsenders tell what has arrived, and so does the ledger by which commits wait: what members
 * say by the quorum port may come on a way that lets only small messages through.
 */
static bool
wal_unheld(void)
{
	static XLogRecPtr best = InvalidXLogRecPtr;
	static uint64 since = 0;
	uint64		now = pgq_now_mono();
	XLogRecPtr	held = pgq_ledger_held();

	/* the member that was ahead is lost: what the others get from here on is progress */
	if (held != InvalidXLogRecPtr && held < best)
		best = held;
	if (held > best || held >= GetFlushRecPtr(NULL) || pgq_walhold_held())
	{
		best = held;
		since = 0;
		return false;
	}
	if (since == 0)
		since = now;
	return now - since >= UNHELD_US;
}

static QuorumDegradation
lacks(const QuorumFacts *facts)
{
	bool		leads = facts->phase == QUORUM_PHASE_PRIMARY;
	uint64		patience = leads ? STUCK_LEADER_US : STUCK_STANDBY_US;
	QuorumDegradation found = pgq_serving_host_lacks();

	if (pgq_serving_log_stuck() >= patience || pgq_door_doubted(leads))
		found |= QUORUM_DEGRADED_SESSIONS;
	if (pg_atomic_read_u32(&pgq_serving->file_error) != 0)
		found |= QUORUM_DEGRADED_FILES;
	if (facts->space_low)
		found |= QUORUM_DEGRADED_SPACE;
	if (leads)
		return found;
	if ((!facts->late && facts->position.lsn > facts->replay_lsn + REPLAY_BYTES) ||
		pg_atomic_read_u32(&pgq_shared->replay_awaits_restart) != 0)
		found |= QUORUM_DEGRADED_REPLAY;
	return found;
}

/* Whom this server could not follow, as it has tried (trial.c); no lock, as above. */
static void
add_refusals(QuorumFacts *facts)
{
	const PgqProbeResult *trial = &pgq_shared->probe_result;

	for (int i = 0; i < trial->count && i < QUORUM_MAX_NODES; i++)
	{
		if (trial->failures[i].stream_failed)
			facts->refused_by[facts->refused_count++] = trial->failures[i].id;
	}
}

/* Its leader shows it on its page: the log of this server may be far away. */
static void
add_reason(QuorumFacts *facts)
{
	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (!pgq_shared->stream.connected || pgq_shared->stream.diverged_term != 0 ||
		pgq_shared->stream.wal_missing_term != 0)
		memcpy(facts->reason, pgq_shared->stream.reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

void
pgq_serves_read(QuorumFacts *facts)
{
	if (pgq_serving == NULL)
		return;
	facts->wal_unheld = facts->phase == QUORUM_PHASE_PRIMARY && wal_unheld();
	facts->lacks = lacks(facts);
	add_refusals(facts);
	if (facts->phase != QUORUM_PHASE_PRIMARY)
		add_reason(facts);
}
