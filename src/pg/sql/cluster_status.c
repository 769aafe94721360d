/*
 * cluster_status.c
 *	  Collect the status of this server and of the members, and classify the cluster's health.
 *
 * The status comes from shared memory, and needs no database connection.  It is stored in an
 * HttpSnapshot, so that quorum.health(), quorum.check(), the server log and the HTTP port all judge
 * by the same input.  This code runs in backends, in the quorum worker and in the monitor worker.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "auth/auth.h"
#include "base/guc.h"
#include "cluster_status.h"
#include "commit/commit_gate_and_lease.h"
#include "core/quorum_words.h"
#include "sql.h"
#include "stream/slots.h"

PG_FUNCTION_INFO_V1(pgq_cluster_health);
PG_FUNCTION_INFO_V1(pgq_get_problem_columns);

/* ---- PostgreSQL --------------------------------------------------------- */

/* Return true if a running voter or witness has no connection to this server's quorum port. */
static bool
some_voter_cannot_connect(void)
{
	bool		found = false;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < pgq_shared->view.member_count; i++)
	{
		if (pgq_shared->member_addresses[i].cannot_connect &&
			pgq_shared->view.members[i].member.kind != QUORUM_LEARNER)
			found = true;
	}
	LWLockRelease(pgq_shared->lock);
	return found;
}

/*
 * Fill in the replay and streaming status of a server in recovery.  A delayed standby does not use
 * the walreceiver, so its streaming state comes from pgq_shared.
 */
static void
collect_standby_status(HttpPostgresStatus *server, const QuorumView *view)
{
	TimestampTz replayed_at = GetLatestXTime();
	PgqStreamReport stream = pgq_shmem_get_stream();
	TimeLineID	tli = 0;

	server->replayed = GetXLogReplayRecPtr(&tli);
	server->timeline = tli;
	server->received = Max(GetWalRcvFlushRecPtr(NULL, NULL), server->replayed);
	server->flushed = server->received;
	server->replayed_at = replayed_at != 0 ? TO_UNIX_US(replayed_at) : 0;
	server->replay_paused = GetRecoveryPauseState() == RECOVERY_PAUSED;
	server->counts_for_quorum = pgq_stream_is_acking_term(&stream, view->term);
	SpinLockAcquire(&WalRcv->mutex);
	server->streams = WalRcv->pid != 0 && WalRcv->walRcvState == WALRCV_STREAMING;
	SpinLockRelease(&WalRcv->mutex);

	/*
	 * A member's walreceiver is in WALRCV_STREAMING also while it fails to connect, and a
	 * background worker may receive the WAL instead.
	 */
	if (pgq_is_member())
	{
		server->streams = stream.connected;
		server->unreachable = some_voter_cannot_connect();
	}
}

static void
collect_postgres_status(HttpPostgresStatus *server, const QuorumView *view)
{
	memset(server, 0, sizeof(*server));
	server->present = true;
	server->version = atoi(GetConfigOption("server_version_num", false, false));
	server->started_at = TO_UNIX_US(PgStartTime);
	server->system_identifier = GetSystemIdentifier();
	server->recovery = RecoveryInProgress();
	server->accepts_queries = !server->recovery || HotStandbyActive();
	server->forming = pgq_cluster_is_forming();
	if (server->recovery)
		collect_standby_status(server, view);
	else
	{
		server->timeline = GetWALInsertionTimeLine();
		server->flushed = GetFlushRecPtr(NULL);
	}
}

/* ---- members ------------------------------------------------------------ */

static const char *
walsender_state_name(WalSndState state)
{
	switch (state)
	{
		case WALSNDSTATE_STARTUP:
			return "startup";
		case WALSNDSTATE_BACKUP:
			return "backup";
		case WALSNDSTATE_CATCHUP:
			return "catchup";
		case WALSNDSTATE_STREAMING:
			return "streaming";
		case WALSNDSTATE_STOPPING:
			return "stopping";
	}
	return "unknown";
}

/* Return the state of the walsender with this PID, or NULL if there is none. */
static const char *
find_walsender_state(pid_t pid)
{
	for (int i = 0; pid != 0 && i < max_wal_senders; i++)
	{
		const volatile WalSnd *walsnd = &WalSndCtl->walsnds[i];

		/* Commits need the walsender's spinlock, and a state that has just changed is harmless. */
		if (walsnd->pid == pid)
			return walsender_state_name(walsnd->state);
	}
	return NULL;
}

/* Fill in the slot, streaming and lag statistics of one member. */
static void
collect_member_stats(const HttpSnapshot *snapshot, const QuorumMemberView *member,
					 HttpMemberStats *to)
{
	PgqSlotWal	wal = {0};

	memset(to, 0, sizeof(*to));
	if (member->member.kind == QUORUM_WITNESS)
		return;
	if (!member->is_self && max_replication_slots > 0)
	{
		pgq_slots_wal(member, &wal);
		to->wal_status = pgq_slots_wal_name(wal.state);
		to->wal_limited = wal.limited;
		to->wal_left = wal.left;
		to->wal_seconds = wal.seconds;

		/* A stalled walsender keeps its state after the member has given up the stream. */
		if (!member->heard || member->report.read_obstacle != QUORUM_READS_NOT_STREAMING)
			to->walsender_state = find_walsender_state(pgq_slots_owner(member->member.id));
	}
	to->needs_wal = !member->is_self && !snapshot->server.recovery && snapshot->view.gate_open;
	to->lag = pgq_lag_of_member(&snapshot->view, member);
}

/*
 * Fill in snapshot->members with the replication statistics of each member in snapshot->view.  The
 * caller must have set the view, is_member and server.recovery.
 */
void
pgq_cluster_status_collect_members(HttpSnapshot *snapshot)
{
	for (int i = 0; snapshot->is_member && i < snapshot->view.member_count; i++)
		collect_member_stats(snapshot, &snapshot->view.members[i], &snapshot->members[i]);
}

/* ---- health ------------------------------------------------------------- */

/*
 * Fill in this node's current problem, and for each member the reason why it cannot be elected, if
 * any.  This takes a lock that the quorum worker also needs, as a query on quorum.status does.  It
 * must therefore not be called for the frequent HTTP health checks, which could delay that worker.
 */
void
pgq_cluster_status_collect_reasons(HttpSnapshot *snapshot)
{
	(void) pgq_reason_for_node_status(snapshot->is_member ? &snapshot->view : NULL,
									  &snapshot->notice);
	for (int i = 0; snapshot->is_member && i < snapshot->view.member_count; i++)
		(void) pgq_reason_not_electable(&snapshot->view, &snapshot->view.members[i],
										&snapshot->members[i].unelectable_reason);
}

/* Fill in what the health classification needs besides the view and the status reasons. */
void
pgq_cluster_status_collect(HttpSnapshot *snapshot)
{
	quorum_lacks_text(snapshot->view.outlook.lacks & QUORUM_DEGRADED_SEVERE,
					  snapshot->successor_problems, sizeof(snapshot->successor_problems));
	strlcpy(snapshot->name, pgq_node_name, sizeof(snapshot->name));
	collect_postgres_status(&snapshot->server, &snapshot->view);
	pgq_cluster_status_collect_members(snapshot);
}

/*
 * Classify the health of the cluster now, and copy the view on which that is based.  Returns false
 * if this server is not an active member.  The report points to palloc'd memory.  Runs in a
 * backend.
 */
bool
pgq_cluster_status_classify(QuorumView *view, PgqHealthReport *report)
{
	HttpSnapshot *snapshot = palloc0(sizeof(HttpSnapshot));
	HttpLiveStatus live = {.serves = pgq_gate_is_open_with_valid_lease()};

	snapshot->is_member = pgq_sql_view(&snapshot->view);
	if (!snapshot->is_member)
		return false;
	pgq_cluster_status_collect(snapshot);
	pgq_cluster_status_collect_reasons(snapshot);
	http_build_health_report(snapshot, &live, report);
	*view = snapshot->view;
	return true;
}

/*
 * SQL function quorum.health(): return the state that the metric pg_quorum_cluster_health has now,
 * or NULL if this server is not an active member.  Runs in the calling backend.
 */
Datum
pgq_cluster_health(PG_FUNCTION_ARGS)
{
	PgqHealthReport *report = palloc0(sizeof(PgqHealthReport));

	if (!pgq_cluster_status_classify(palloc(sizeof(QuorumView)), report))
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(report->health == PGQ_HEALTHY ? "healthy" :
									 report->health == PGQ_DEGRADED ? "degraded" : "down"));
}

/*
 * SQL function behind the view quorum.problems: return the problems on which quorum.health() is
 * based now.  Runs in the calling backend.
 */
Datum
pgq_get_problem_columns(PG_FUNCTION_ARGS)
{
	static const char *const severities[] = {
		[PGQ_NOTE] = "note",[PGQ_WARNING] = "warning",[PGQ_FAILURE] = "error"
	};
	PgqHealthReport *report = palloc0(sizeof(PgqHealthReport));
	QuorumView *view = palloc(sizeof(QuorumView));
	QuorumReason reason;

	InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
	if (pgq_cluster_status_classify(view, report))
	{
		if (view->standby_cluster && report->leader != NULL)
			pgq_report_add(report, PGQ_PROBLEM_STANDBY_CLUSTER, report->leader, NULL);
	}
	else if (pgq_is_member() ||
			 (pgq_shared != NULL && pgq_shared->boot_membership != PGQ_NO_MEMBER))
	{
		/* A member that takes no part in its cluster must not look like a healthy one. */
		pgq_report_add(report, PGQ_PROBLEM_OTHER, pgq_node_name,
					   pgq_reason_for_node_status(NULL, &reason));
	}
	for (int i = 0; i < report->problem_count; i++)
	{
		const PgqProblem *problem = &report->problems[i];
		PgqNamedRow *row = pgq_named_row(fcinfo);
		char		hint[PGQ_HINT_SIZE];

		pgq_row_set_text(row, "severity", severities[problem->type->severity]);
		pgq_row_set_text(row, "kind", problem->type->name);
		pgq_row_set_text(row, "member", problem->member);
		pgq_row_set_text(row, "problem", problem->text);
		if (pgq_problem_hint(problem, pgq_node_name, DataDir, hint))
			pgq_row_set_text(row, "hint", hint);
		pgq_named_row_emit(row);
	}
	return (Datum) 0;
}
