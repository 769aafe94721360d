/*
 * blocking_tasks_worker.c
 *	  Short-lived background worker for tasks that may block.
 *
 * The quorum worker renews the leader lease and must never block.  It starts this worker to test
 * connections to other members, list the transactions removed by a rewind, and trim history files
 * and the server log.  The worker needs catalog access, so it does not run on a standby without hot
 * standby.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "utils/snapmgr.h"

#include "base/background_worker.h"
#include "base/files.h"
#include "base/program.h"
#include "base/server_log_trim.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "health/health.h"
#include "blocking_tasks_and_probes.h"
#include "rejoin/rejoin.h"
#include "state/database_list_file.h"
#include "wal/timeline.h"
#include "walarchive/walarchive.h"

/* ---- WAL segment switch ---- */

/*
 * Switch to a new WAL segment once this many timelines start in the current one (rule P8).
 *
 * Each timeline has its own copy of the segment in which it starts, and PostgreSQL removes none of
 * them while that segment is current.  A cluster with frequent leader changes and little write
 * traffic would accumulate gigabytes of such files, all of which a rewind copies.
 */

#define TIMELINES_PER_SEGMENT_MAX	8

/* On a primary, request a WAL switch if too many timelines start in the current segment. */
static void
switch_segment_if_many_timelines(void)
{
	PgqTimelines history = {0};
	XLogRecPtr	end;
	int			timelines_here = 0;

	if (RecoveryInProgress() || !pgq_timeline_load(&history, GetWALInsertionTimeLine()))
		return;
	end = GetXLogInsertRecPtr();
	for (int i = history.count - 1; i > 0; i--)
	{
		if (history.parts[i].begin < end - XLogSegmentOffset(end, wal_segment_size))
			break;
		timelines_here++;
	}
	free(history.parts);
	if (timelines_here < TIMELINES_PER_SEGMENT_MAX)
		return;
	ereport(LOG,
			(errmsg("quorum: %d timelines begin in the current WAL segment; switching to a new WAL segment", timelines_here),
			 errdetail("Each leader change begins a timeline with its own copy of the current "
					   "segment. The switch allows PostgreSQL to remove these copies. No action "
					   "is needed.")));
	(void) RequestXLogSwitch(false);
}

/* ---- reporting replication problems to the leader ---- */

/*
 * Return true if this standby cannot follow the current leader because it has diverged or the
 * leader lacks the WAL it needs.  Fills in *leader and "reason" (QUORUM_REASON_SIZE bytes).
 * Returns false if there is no such problem or no leader to report it to.
 */
static bool
find_follow_problem(QuorumMember *leader, char *reason)
{
	static QuorumView view;
	const QuorumMemberView *found;
	PgqStreamReport report;

	if (!pgq_shmem_copy_view(&view) || view.leader == view.node_id)
		return false;
	report = pgq_shmem_get_stream();
	memcpy(reason, report.reason, QUORUM_REASON_SIZE);
	found = quorum_view_find(&view, view.leader);
	if (found == NULL ||
		(report.diverged_term != view.term && report.wal_missing_term != view.term))
		return false;
	*leader = found->member;
	return reason[0] != '\0' && leader->pg_port != 0;
}

/*
 * Have the leader write to its server log why this standby cannot follow it.  The leader may be
 * unable to accept commits without this standby, and the operator will look for the reason on the
 * leader.
 */
static void
report_follow_problem_to_leader(void)
{
	PgqSource	source = {0};
	QuorumMember leader;
	PgqSourceInfo facts = {0};
	char		reason[QUORUM_REASON_SIZE];
	char		error[QUORUM_REASON_SIZE];

	if (find_follow_problem(&leader, reason) &&
		pgq_rejoin_peer_init_conninfo(&source, leader.name, leader.host, leader.pg_port) &&
		pgq_rejoin_peer_query_leader_status(&source, &facts, error) != PGQ_SOURCE_NO_LEADER)
		pgq_write_stream_failure_to_leader_log(&source, reason);
}

/* ---- keeping a failed probe through a restart ---- */

#define FAILED_PROBE_FILE	"pg_quorum/pgsql_tmp.failed_probe"

/* Store the latest probe result if it has a failure, and otherwise remove the stored one. */
static void
save_failed_probe(void)
{
	static PgqProbeResult result;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	result = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);
	if (pgq_connection_probe_has_failed(&result))
		(void) pgq_file_try_replace(FAILED_PROBE_FILE, (const char *) &result, sizeof(result));
	else
		(void) unlink(FAILED_PROBE_FILE);
}

/*
 * If the last probe before this start has failed, report this server's own faults again, and repeat
 * the probe at once.  Every former leader restarts, and would otherwise seem healthy for a minute.
 */
static void
restore_failed_probe(void)
{
	static PgqProbeResult saved[2];	/* the second one detects a longer file */

	/* Without hot standby, no probe would correct the result. */
	if (!EnableHotStandby ||
		pgq_file_read(FAILED_PROBE_FILE, (char *) saved, sizeof(saved)) != sizeof(saved[0]))
		return;
	saved->started_at = 0;
	saved->count = 0;			/* these would influence an election */
	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	if (pgq_shared->probe_result.started_at == 0)
		pgq_shared->probe_result = *saved;
	LWLockRelease(pgq_shared->lock);
	pgq_maintenance_probe_soon();
}

/* ---- scheduling and main function ---- */

#define FIRST_PROBE_DELAY_US		(60 * UINT64CONST(1000000))	/* other members may still be
																 * starting */
#define PROBE_INTERVAL_US			(900 * UINT64CONST(1000000))	/* see docs/performance.md */
#define RETRY_MIN_US				UINT64CONST(1000000)
#define RETRY_MAX_US				(60 * UINT64CONST(1000000))
#define REPORT_DELAY_US				(3 * UINT64CONST(1000000))	/* the problem may be transient */
#define SEGMENT_SWITCH_DELAY_US		(5 * UINT64CONST(1000000))	/* wait until clients have
																 * reconnected */

/* True if the next reload is one that the quorum worker has requested itself. */
static bool ignore_next_reload = false;

/* The last maintenance worker that the quorum worker has started. */
static BackgroundWorkerHandle *scheduled_worker = NULL;

/* When the quorum worker has last seen a voter that is new or has moved; 0 = never. */
static uint64 voters_changed_at = 0;

static int	due_probe_tasks(void);
static bool follow_report_is_due(void);
static bool segment_check_is_due(void);

/*
 * Start a maintenance worker if a task is due and the previous worker has exited.  Called
 * periodically by the quorum worker.
 */
void
pgq_maintenance_worker_start_if_due(void)
{
	static bool lists_made = false;
	int			tasks;

	if (pgq_bgworker_is_running(&scheduled_worker))
		return;
	tasks = (lists_made ? 0 : PGQ_TASK_ROLLBACK_LISTS) |
		due_probe_tasks() |
		(follow_report_is_due() ? PGQ_TASK_REPORT_TO_LEADER : 0) |
		(segment_check_is_due() ? PGQ_TASK_SWITCH_SEGMENT : 0) |
		(pgq_rejoin_should_probe_leader() ? PGQ_TASK_PROBE_REWIND_SOURCE : 0);
	if (tasks != 0 && pgq_maintenance_worker_start(tasks, &scheduled_worker))
		lists_made = true;
	else if ((tasks & PGQ_TASK_PROBE_ALL) != 0)
		pg_atomic_fetch_or_u32(&pgq_shared->probe_soon,
							   tasks & (PGQ_TASK_PROBE_ALL | PGQ_TASK_REQUEST_PROBES));
}

static bool
is_same_voter(const QuorumMember *a, const QuorumMember *b)
{
	return a->id == b->id && a->kind == b->kind && a->pg_port == b->pg_port &&
		a->quorum_port == b->quorum_port && strcmp(a->host, b->host) == 0;
}

/*
 * Return true if a voter is new or has moved since the last call.  Another member counts once it
 * can be probed.  The first call returns false, because a restart must not degrade the cluster.
 */
static bool
detect_changed_voter(const QuorumView *view)
{
	static QuorumMember known[QUORUM_MAX_NODES];
	static bool is_first = true;
	bool		changed = false;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		bool		votes = member->member.kind == QUORUM_VOTER;

		if (is_same_voter(&known[i], &member->member) ||
			(!is_first && votes && !member->is_self && !pgq_connection_probe_applies_to(member)))
			continue;

		/* The removal of a member moves the later ones to earlier places. */
		for (int later = i + 1; later < QUORUM_MAX_NODES; later++)
			votes &= !is_same_voter(&known[later], &member->member);
		changed |= votes && !is_first;
		known[i] = member->member;
	}
	memset(&known[view->member_count], 0,
		   (QUORUM_MAX_NODES - view->member_count) * sizeof(known[0]));
	is_first &= view->member_count == 0;
	return changed;
}

/*
 * Probe all members at once if a voter is new or has moved, and maintain PGQ_PROBE_AWAITED.  The
 * quorum worker calls this at its start and in each cycle.
 */
void
pgq_maintenance_watch_voters(const QuorumView *view)
{
	static bool must_start = false;

	if (detect_changed_voter(view) && view->member_count > 1)
	{
		voters_changed_at = pgq_now_mono();
		pg_atomic_fetch_or_u32(&pgq_shared->probe_soon, PGQ_PROBE_AWAITED);
		must_start = true;
	}
	if ((pg_atomic_read_u32(&pgq_shared->probe_soon) & PGQ_PROBE_AWAITED) == 0)
		return;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	if (pgq_shared->probe_result.started_at >= voters_changed_at &&
		pgq_shared->probe_result.probed_all)
		pg_atomic_fetch_and_u32(&pgq_shared->probe_soon, ~PGQ_PROBE_AWAITED);
	LWLockRelease(pgq_shared->lock);
	if (must_start && !pgq_bgworker_is_running(&scheduled_worker))
	{
		must_start = false;
		pgq_maintenance_worker_start_if_due();
	}
}

/*
 * Return true until this server has probed a voter that is new or has moved.  A standby that
 * accepts no queries cannot probe.  Can be called in any process.
 */
bool
pgq_maintenance_awaits_probe(void)
{
	return (pg_atomic_read_u32(&pgq_shared->probe_soon) & PGQ_PROBE_AWAITED) != 0 &&
		(!RecoveryInProgress() || HotStandbyActive());
}

/*
 * Start a maintenance worker for the given PGQ_TASK_* flags.  Returns false if no background worker
 * slot is free.
 */
bool
pgq_maintenance_worker_start(int tasks, BackgroundWorkerHandle **handle)
{
	PgqBgworkerSpec spec = {"pg_quorum errand", "pgq_maintenance_main", BgWorkerStart_ConsistentState, true,
	Int32GetDatum(tasks)};

	return pgq_bgworker_start(&spec, handle);
}

/* Have a probe of all members start within about a second.  Can be called in any process. */
void
pgq_maintenance_probe_soon(void)
{
	pg_atomic_fetch_or_u32(&pgq_shared->probe_soon, PGQ_TASK_PROBE_ALL);
}

/* Like pgq_maintenance_probe_soon(), and have the other members probe too. */
void
pgq_maintenance_probe_everywhere_soon(void)
{
	pg_atomic_fetch_or_u32(&pgq_shared->probe_soon, PGQ_TASK_PROBE_ALL | PGQ_TASK_REQUEST_PROBES);
}

/*
 * Start no probe for the reload that the quorum worker is about to request.  Such a reload follows
 * every election, when clients need the CPU.
 */
void
pgq_maintenance_ignore_next_reload(void)
{
	ignore_next_reload = true;
}

/*
 * Start a probe, unless the quorum worker has requested this reload itself.  Called after each of
 * its reloads, so that one of its own does not hide a user's reload just before or after it.
 */
void
pgq_maintenance_on_reload(void)
{
	if (!ignore_next_reload)
		pgq_maintenance_probe_soon();
	ignore_next_reload = false;
}

/*
 * Return the PGQ_TASK_* flags of the probe that is due, or 0.
 *
 * A failure degrades the cluster, and its cause may be brief.  The probe is therefore repeated
 * after as long as the failure has lasted, which doubles the interval each time.  For a limited
 * time, so is the probe of a new voter that was not ready for it.
 */
static int
due_probe_tasks(void)
{
	static uint64 first_call_at = 0;
	static uint64 failing_since = 0;
	static uint64 retest_at = PG_UINT64_MAX;
	uint64		now = pgq_now_mono();
	int			tasks;
	uint64		last_at;
	uint64		due_at;

	if (first_call_at == 0)
	{
		first_call_at = now;
		restore_failed_probe();
	}
	tasks = (int) pg_atomic_fetch_and_u32(&pgq_shared->probe_soon, PGQ_PROBE_AWAITED);
	if ((tasks & PGQ_PROBE_INCONCLUSIVE) != 0 && voters_changed_at != 0 &&
		now - voters_changed_at < RETRY_MAX_US)
		retest_at = now + (now - voters_changed_at);
	if ((tasks & PGQ_PROBE_AWAITED) != 0 || now >= retest_at)
	{
		tasks |= PGQ_TASK_PROBE_ALL;
		retest_at = PG_UINT64_MAX;
	}
	tasks &= ~(PGQ_PROBE_AWAITED | PGQ_PROBE_INCONCLUSIVE);
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	last_at = pgq_shared->probe_result.started_at;
	if (!pgq_connection_probe_has_failed(&pgq_shared->probe_result))
		failing_since = 0;
	else if (failing_since == 0)
		failing_since = last_at;
	LWLockRelease(pgq_shared->lock);
	if (last_at == 0)
		due_at = first_call_at + FIRST_PROBE_DELAY_US;
	else if (failing_since == 0)
		due_at = last_at + PROBE_INTERVAL_US;
	else
		due_at = last_at + Min(RETRY_MIN_US + last_at - failing_since, RETRY_MAX_US);
	return now >= due_at ? tasks | PGQ_TASK_ROLLBACK_LISTS | PGQ_TASK_PROBE_ROTATING : tasks;
}

/*
 * Return true, once for each distinct reason, when a problem that keeps this standby from following
 * the leader has lasted for REPORT_DELAY_US.  Rejected connections are not reported, because the
 * leader logs those itself.
 */
static bool
follow_report_is_due(void)
{
	static char reported[QUORUM_REASON_SIZE] = "";
	static char current[QUORUM_REASON_SIZE] = "";
	static uint64 since;
	QuorumMember leader;
	char		reason[QUORUM_REASON_SIZE];

	if (!find_follow_problem(&leader, reason) || strcmp(reason, reported) == 0)
		return false;
	if (strcmp(reason, current) != 0)
	{
		strlcpy(current, reason, sizeof(current));
		since = pgq_now_mono();
	}
	if (pgq_now_mono() - since < REPORT_DELAY_US)
		return false;
	strlcpy(reported, reason, sizeof(reported));
	return true;
}

/*
 * Return true exactly once in this process, shortly after this leader has started to accept
 * commits.  That amounts to once per term, because a leader always restarts before it can lead
 * again.
 */
static bool
segment_check_is_due(void)
{
	static bool requested = false;
	uint64		since = pg_atomic_read_u64(&pgq_shared->gate_first_opened_at);

	if (requested || since == 0 || pgq_now_mono() < since + SEGMENT_SWITCH_DELAY_US)
		return false;
	requested = true;
	return true;
}

/*
 * Main function of the maintenance worker.  Runs the routine tasks and those selected by the
 * PGQ_TASK_* flags in "arg", then exits.
 */
void
pgq_maintenance_main(Datum arg)
{
	pgq_bgworker_handle_signals(SignalHandlerForShutdownRequest);
	pgq_program_try_is_interruptible = true;
	pgq_bgworker_connect_db_as_superuser(NULL, InvalidOid);
	pgq_database_list_save();
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	pgq_health_check_wal_level_and_locales();
	CommitTransactionCommand();
	pgq_server_log_rotate_if_too_large();
	if (DatumGetInt32(arg) & PGQ_TASK_PROBE_REWIND_SOURCE)
		pgq_connection_probe_rewind_source();
	if (DatumGetInt32(arg) & PGQ_TASK_REPORT_TO_LEADER)
		report_follow_problem_to_leader();
	if (DatumGetInt32(arg) & PGQ_TASK_SWITCH_SEGMENT)
		switch_segment_if_many_timelines();
	if (DatumGetInt32(arg) & PGQ_TASK_REQUEST_PROBES)
		pgq_connection_probe_request_from_others();
	if (DatumGetInt32(arg) & PGQ_TASK_PROBE_BEST)
		pgq_successor_probe_and_publish();
	else if (DatumGetInt32(arg) & PGQ_TASK_PROBE_ALL)
		pgq_connection_probe_members_and_publish(PGQ_PROBE_SCOPE_ALL);
	else if (DatumGetInt32(arg) & PGQ_TASK_PROBE_ROTATING)
		pgq_connection_probe_members_and_publish(PGQ_PROBE_SCOPE_ROTATING);
	if (DatumGetInt32(arg) & (PGQ_TASK_PROBE_ALL | PGQ_TASK_PROBE_ROTATING))
		save_failed_probe();
	if (DatumGetInt32(arg) & PGQ_TASK_ROLLBACK_LISTS)
		pgq_rollback_make_lists();

	/* Do this last: there may be thousands of history files, and no process is waiting for it. */
	if (pgq_is_member())
		pgq_archive_blank_out_old_history_files();
	proc_exit(0);
}
