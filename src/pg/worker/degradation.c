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
#define LOG_BLOCKED_LEADER_US		UINT64CONST(5000000)
#define LOG_BLOCKED_STANDBY_US	UINT64CONST(1000000)

/* A line that loses packets, or a host that is short of processors, brings nothing for a second. */
#define REPLICATION_STALL_US			UINT64CONST(3000000)

/* So much WAL takes a second or so to replay. */
#define REPLAY_LAG_MAX_BYTES		(UINT64CONST(128) * 1024 * 1024)

/*
 * G2.  Walsenders tell what has arrived, and so does the ledger by which commits wait: what members
 * say by the quorum port may come on a way that lets only small messages through.
 */
static bool
quorum_replication_is_stalled(void)
{
	static XLogRecPtr best = InvalidXLogRecPtr;
	static uint64 since = 0;
	uint64		now = pgq_now_mono();
	XLogRecPtr	replicated = pgq_ledger_held();

	/* the member that was ahead is lost: what the others get from here on is progress */
	if (replicated != InvalidXLogRecPtr && replicated < best)
		best = replicated;
	if (replicated > best || replicated >= GetFlushRecPtr(NULL) || pgq_wal_writes_are_blocked())
	{
		best = replicated;
		since = 0;
		return false;
	}
	if (since == 0)
		since = now;
	return now - since >= REPLICATION_STALL_US;
}

static QuorumDegradation
collect_health_problems(const QuorumFacts *facts)
{
	bool		is_primary = facts->phase == QUORUM_PHASE_PRIMARY;
	uint64		timeout_us = is_primary ? LOG_BLOCKED_LEADER_US : LOG_BLOCKED_STANDBY_US;
	QuorumDegradation problems = pgq_health_host_problems();

	if (pgq_health_log_blocked_us() >= timeout_us || pgq_health_probe_is_unresponsive(is_primary))
		problems |= QUORUM_DEGRADED_SESSIONS;
	if (pg_atomic_read_u32(&pgq_health_shared->file_error) != 0)
		problems |= QUORUM_DEGRADED_FILES;
	if (facts->space_low)
		problems |= QUORUM_DEGRADED_SPACE;
	if (is_primary)
		return problems;
	if ((!facts->late && facts->position.lsn > facts->replay_lsn + REPLAY_LAG_MAX_BYTES) ||
		pg_atomic_read_u32(&pgq_shared->replay_awaits_restart) != 0)
		problems |= QUORUM_DEGRADED_REPLAY;
	return problems;
}

/* Whom this server could not follow, as it has tried (trial.c); no lock, as above. */
static void
add_stream_probe_failures(QuorumFacts *facts)
{
	const PgqProbeResult *probe = &pgq_shared->probe_result;

	for (int i = 0; i < probe->count && i < QUORUM_MAX_NODES; i++)
	{
		if (probe->failures[i].stream_failed)
			facts->refused_by[facts->refused_count++] = probe->failures[i].id;
	}
}

/* Its leader shows it on its page: the log of this server may be far away. */
static void
add_stream_error(QuorumFacts *facts)
{
	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (!pgq_shared->stream.connected || pgq_shared->stream.diverged_term != 0 ||
		pgq_shared->stream.wal_missing_term != 0)
		memcpy(facts->reason, pgq_shared->stream.reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

void
pgq_degradation_collect_facts(QuorumFacts *facts)
{
	if (pgq_health_shared == NULL)
		return;
	facts->wal_unheld = facts->phase == QUORUM_PHASE_PRIMARY && quorum_replication_is_stalled();
	facts->lacks = collect_health_problems(facts);
	add_stream_probe_failures(facts);
	if (facts->phase != QUORUM_PHASE_PRIMARY)
		add_stream_error(facts);
}
