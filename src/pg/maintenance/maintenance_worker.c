/*
 * maintenance_worker.c
 *	  A background worker for what takes time and may wait.
 *
 * It makes lists of what rewinds took out, and tries the connections that this node would need
 * after a failover.  It runs for a moment and ends.  The worker sends it, and must not do such
 * things itself: it answers for the lease.  Where the server takes no queries as a standby there
 * are no errands.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "utils/snapmgr.h"

#include "base/background_worker.h"
#include "base/database_list.h"
#include "base/server_log.h"
#include "base/shmem.h"
#include "health/health.h"
#include "maintenance.h"
#include "rejoin/rejoin.h"
#include "wal/timeline.h"
#include "walarchive/walarchive.h"

/* ---- Leaves a segment in which many timelines began ----------------------------------------- */

/*
 * Each timeline has a file of its own for the segment in which it begins, and PostgreSQL removes
 * none of them while the log is in that segment.  A cluster that changes its leader often and
 * writes little would have gigabytes of them, which a rewind copies.
 *
 * Rules: P8.
 */

#define BEGIN_MAX	8

/* On a primary that serves: the log goes on in the next segment, if so many share this one. */
static void
pgq_crowded_leave(void)
{
	PgqTimelines history = {0};
	XLogRecPtr	end;
	int			begin_here = 0;

	if (RecoveryInProgress() || !pgq_timeline_load(&history, GetWALInsertionTimeLine()))
		return;
	end = GetXLogInsertRecPtr();
	for (int i = history.count - 1; i > 0; i--)
	{
		if (history.parts[i].begin < end - XLogSegmentOffset(end, wal_segment_size))
			break;
		begin_here++;
	}
	free(history.parts);
	if (begin_here < BEGIN_MAX)
		return;
	ereport(LOG,
			(errmsg("quorum: %d timelines begin in this WAL segment; the next one is begun", begin_here)));
	(void) RequestXLogSwitch(false);
}

/* ---------------------------------------------------------------------------------------------- */

/* ---- Tells the leader what keeps this node from following it -------------------------------- */

/*
 * Whoever looks at the leader, whose gate may wait for this node, finds the reason in its log.
 */

/* False when there is none, or nobody to hear it; reason: QUORUM_REASON_SIZE bytes. */
static bool
pgq_complaint_find(QuorumMember *leader, char *reason)
{
	static QuorumView view;
	PgqStreamReport *report = &pgq_shared->stream;
	bool		diverged;

	if (!pgq_shmem_copy_view(&view) || view.leader == view.node_id)
		return false;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	diverged = report->diverged_term == view.term || report->wal_missing_term == view.term;
	memcpy(reason, report->reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (!diverged)
		return false;
	for (int i = 0; i < view.member_count; i++)
	{
		*leader = view.members[i].member;
		if (leader->id == view.leader)
			return reason[0] != '\0' && leader->pg_port != 0;
	}
	return false;
}

/* In an errand: have the leader write it to its log. */
static void
pgq_complaint_send(void)
{
	static PgqSource source;
	QuorumMember leader;
	PgqSourceInfo facts = {0};
	char		reason[QUORUM_REASON_SIZE];
	char		why[QUORUM_REASON_SIZE];

	if (pgq_complaint_find(&leader, reason) &&
		pgq_source_init(&source, leader.name, leader.host, leader.pg_port) &&
		pgq_source_probe(&source, &facts, why) != PGQ_SOURCE_NO_LEADER)
		pgq_source_log_follow_failure(&source, reason);
}

/* ---------------------------------------------------------------------------------------------- */

#define FIRST_TRIAL_US		(60 * UINT64CONST(1000000)) /* others may be starting, too */
#define TRIAL_INTERVAL_US	(600 * UINT64CONST(1000000))
#define REFUSED_INTERVAL_US	(60 * UINT64CONST(1000000)) /* while something is wrong */
#define COMPLAIN_US			(3 * UINT64CONST(1000000))	/* it may pass */
#define SEGMENT_US			(5 * UINT64CONST(1000000))	/* clients have come back */

static bool trial_is_due(void);
static bool complaint_is_due(void);
static bool segment_is_due(void);

void
pgq_errand_step(void)
{
	static BackgroundWorkerHandle *errand = NULL;
	static bool lists_made = false;
	int			what;

	if (pgq_bgworker_is_running(&errand))
		return;
	what = (lists_made ? 0 : PGQ_ERRAND_LISTS) |
		(trial_is_due() ? PGQ_ERRAND_LISTS | PGQ_ERRAND_TRIAL_TURN : 0) |
		(complaint_is_due() ? PGQ_ERRAND_COMPLAIN : 0) |
		(segment_is_due() ? PGQ_ERRAND_SEGMENT : 0) |
		(pgq_rejoin_should_probe_source() ? PGQ_ERRAND_LOOK : 0);
	if (what != 0 && pgq_errand_send(what, &errand))
		lists_made = true;
}

bool
pgq_errand_send(int what, BackgroundWorkerHandle **errand)
{
	PgqBgworkerSpec		job = {"pg_quorum errand", "pgq_errand_main", BgWorkerStart_ConsistentState, true,
	Int32GetDatum(what)};

	return pgq_bgworker_start(&job, errand);
}

static bool
trial_is_due(void)
{
	static uint64 born = 0;
	uint64		now = pgq_now_mono();
	uint64		at;
	bool		refused;

	if (born == 0)
		born = now;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	at = pgq_shared->probe_result.started_at;
	refused = pgq_shared->probe_result.count > 0;
	LWLockRelease(pgq_shared->lock);
	if (at == 0)
		return now - born >= FIRST_TRIAL_US;
	return now - at >= (refused ? REFUSED_INTERVAL_US : TRIAL_INTERVAL_US);
}

/* Each one once.  What a leader refuses it has logged itself, if it refuses it again. */
static bool
complaint_is_due(void)
{
	static char told[QUORUM_REASON_SIZE] = "";
	static char now[QUORUM_REASON_SIZE] = "";
	static uint64 since;
	QuorumMember leader;
	char		reason[QUORUM_REASON_SIZE];

	if (!pgq_complaint_find(&leader, reason) || strcmp(reason, told) == 0)
		return false;
	if (strcmp(reason, now) != 0)
	{
		strlcpy(now, reason, sizeof(now));
		since = pgq_now_mono();
	}
	if (pgq_now_mono() - since < COMPLAIN_US)
		return false;
	strlcpy(told, reason, sizeof(told));
	return true;
}

/* Once for each term that this node leads: the server restarts before the next one. */
static bool
segment_is_due(void)
{
	static bool told = false;
	uint64		since = pg_atomic_read_u64(&pgq_shared->gate_first_opened_at);

	if (told || since == 0 || pgq_now_mono() < since + SEGMENT_US)
		return false;
	told = true;
	return true;
}

void
pgq_errand_main(Datum arg)
{
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	pgq_bgworker_connect(NULL, InvalidOid);
	pgq_database_list_save();
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	pgq_serving_try_host();
	CommitTransactionCommand();
	pgq_server_log_rotate();
	if (DatumGetInt32(arg) & PGQ_ERRAND_LOOK)
		pgq_trial_look();
	if (DatumGetInt32(arg) & PGQ_ERRAND_COMPLAIN)
		pgq_complaint_send();
	if (DatumGetInt32(arg) & PGQ_ERRAND_SEGMENT)
		pgq_crowded_leave();
	if (DatumGetInt32(arg) & PGQ_ERRAND_TRIAL_BEST)
		pgq_trial_run(PGQ_TRIAL_BEST);
	else if (DatumGetInt32(arg) & PGQ_ERRAND_TRIAL_ALL)
		pgq_trial_run(PGQ_TRIAL_ALL);
	else if (DatumGetInt32(arg) & PGQ_ERRAND_TRIAL)
		pgq_trial_run(PGQ_TRIAL_NEXT);
	else if (DatumGetInt32(arg) & PGQ_ERRAND_TRIAL_TURN)
		pgq_trial_run(PGQ_TRIAL_TURN);
	if (DatumGetInt32(arg) & PGQ_ERRAND_LISTS)
		pgq_rollback_make_lists();

	/* There may be thousands, and nobody waits for it. */
	if (pgq_is_member())
		pgq_old_histories_shorten();
	proc_exit(0);
}
