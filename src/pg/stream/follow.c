/*
 * follow.c
 *	  Decides whose stream this node's walreceiver may follow.
 *
 * Not the connection itself (stream.c, follow_conninfo.c), nor who leads (the core), nor
 * who passes its WAL on (upstream.c): here what the worker publishes meets what the
 * disk of this node allows.
 *
 * Rules: S3 (only the accepted leader, whatever the configuration says), V4 (a newer
 * timeline's empty segment must not hide acknowledged WAL).
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/pmsignal.h"

#include "base/environment.h"
#include "base/guc.h"
#include "base/log_watch.h"
#include "follow.h"
#include "preflight/preflight.h"
#include "rejoin/rejoin.h"
#include "stream.h"
#include "upstream.h"

#define MISSING_WAL_RETRY_US	(10 * UINT64CONST(1000000))

/* Who restarts refuses for a moment. */
#define FAILURE_LOG_DELAY_US		UINT64CONST(1000000)

/* Looks, a second apart at most, that find no worker before the server starts anew. */
#define WORKER_MISSING_MAX	3

static void log_connect_failure_once(const char *reason, uint64 *failing_since);
static void on_hidden_wal_error(const char *message);
static void on_stream_error(const char *message);

void
pgq_follow_init(void)
{
	pgq_log_watch_register(PGQ_LOG_EVENT_HIDDEN_WAL, on_hidden_wal_error);
	pgq_log_watch_register(PGQ_LOG_EVENT_STREAM_ENDED, on_stream_error);
}

void
pgq_follow_notify_walreceiver(void)
{
	PgqStreamReport *report = &pgq_shared->stream;
	uint64		fence = pg_atomic_read_u64(&pgq_shared->fence_term);
	QuorumNodeId upstream;
	QuorumTerm	term;
	Latch	   *latch;
	pid_t		receiver_pid = 0;
	bool		busy = false;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	upstream = pgq_shared->upstream;
	term = pgq_shared->view.term;
	LWLockRelease(pgq_shared->lock);

	SpinLockAcquire(&pgq_shared->stream_mutex);
	latch = report->latch;

	/* a leader that is merely silent may go on sending until somebody else is accepted */
	if (report->pid != 0 && report->term != 0 &&
		(fence > report->term || term > report->term ||
		 (upstream != QUORUM_NO_NODE && upstream != report->source)))
	{
		report->must_disconnect = true;
		receiver_pid = report->pid;
		busy = report->in_libpq;
	}
	SpinLockRelease(&pgq_shared->stream_mutex);

	/*
	 * Recovery, and so a promotion, waits for the end of the walreceiver.  One that somebody has
	 * stopped, with a debugger or by SIGSTOP, would never end (H86).
	 */
	if (receiver_pid != 0)
		(void) kill(receiver_pid, SIGCONT);
	if (busy)
		(void) kill(receiver_pid, SIGTERM);
	else if (latch != NULL)
		SetLatch(latch);

	/* the startup process may be sleeping through wal_retrieve_retry_interval */
	if (RecoveryInProgress())
		WakeupRecovery();
}

/*
 * After a crash of all its children the postmaster starts background workers again when
 * hot standby opens.  A standby that needs WAL to become consistent would wait for that
 * for ever: nobody but the worker knows where the WAL is (V12).  While not even the first
 * record could be read, the postmaster starts none when asked, either: then it starts anew.
 */
void
pgq_follow_ensure_worker_running(void)
{
	static int	missing = 0;
	static uint32 starts = 0;
	bool		running;

	/* A worker that came and went between two looks was started, too. */
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	running = pgq_shared->worker_pid != 0 || pgq_shared->worker_starts != starts;
	starts = pgq_shared->worker_starts;
	LWLockRelease(pgq_shared->lock);
	missing = running ? 0 : missing + 1;
	if (missing > WORKER_MISSING_MAX)
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, "its worker is gone and is not started again");
	else if (missing > 0)
		SendPostmasterSignal(PMSIGNAL_BACKGROUND_WORKER_CHANGE);
}

/* The leader, or the member that passes its WAL on; false when there is none. */
static bool
find_upstream(QuorumView *view, QuorumMember *upstream)
{
	QuorumNodeId id;

	if (!pgq_shmem_copy_view(view) || !pgq_follow_find_leader(view, upstream))
		return false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	id = pgq_shared->upstream;
	LWLockRelease(pgq_shared->lock);
	for (int i = 0; i < view->member_count && id != view->leader; i++)
	{
		if (view->members[i].member.id == id && view->members[i].member.pg_port != 0)
			*upstream = view->members[i].member;
	}
	return true;
}

/* Point this process at its upstream, if there is one and our log fits the log of the leader. */
bool
pgq_follow_choose_upstream(QuorumMember *upstream, QuorumTerm *term)
{
	static QuorumView view;		/* too large for the stack's taste */
	PgqStreamReport *report = &pgq_shared->stream;
	QuorumMember rechecked;
	bool		chosen = true;

	if (!find_upstream(&view, upstream))
		return false;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (report->diverged_term == view.term ||
		(report->wal_missing_term == view.term && pgq_now_mono() < report->wal_missing_retry_at))
		chosen = false;
	else
	{
		report->diverged_term = 0;
		report->wal_missing_term = 0;
		report->source = upstream->id;
		report->term = view.term;
		report->must_disconnect = false;
		report->in_libpq = true;
	}
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (!chosen)
		return false;

	*term = view.term;

	/* one that was published before our choice was visible did not find us: look again */
	if (find_upstream(&view, &rechecked) && rechecked.id == upstream->id && view.term == *term)
		return true;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->in_libpq = false;
	SpinLockRelease(&pgq_shared->stream_mutex);
	SetLatch(MyLatch);
	return false;
}

void
pgq_follow_register_receiver(pid_t pid, Latch *latch)
{
	PgqStreamReport *report = &pgq_shared->stream;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->pid = pid;
	report->latch = latch;
	report->source = QUORUM_NO_NODE;
	report->term = 0;
	report->tli = 0;
	report->acking_term = 0;
	report->connected = false;
	report->in_libpq = false;
	report->must_disconnect = false;
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/*
 * The fence and the claim are one step: a voter that raises the fence, and reads the report then,
 * either finds the claim, or nothing is written.
 */
bool
pgq_follow_claim_wal_position(QuorumWalPos claim, QuorumTerm term)
{
	PgqStreamReport *report = &pgq_shared->stream;
	bool		fenced;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	fenced = pg_atomic_read_u64(&pgq_shared->fence_term) > term;
	if (!fenced && (claim.tli > report->written.tli ||
					(claim.tli == report->written.tli && claim.lsn > report->written.lsn)))
		report->written = claim;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return !fenced;
}

const char *
pgq_follow_stop_reason(QuorumTerm term)
{
	bool		leave;

	if (pg_atomic_read_u64(&pgq_shared->fence_term) > term)
		return "a newer term has been promised";

	SpinLockAcquire(&pgq_shared->stream_mutex);
	leave = pgq_shared->stream.must_disconnect;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return leave ? "this node streams from another one now" : NULL;
}

/* err: what libpq says, which names an address and then the cause. */
void
pgq_follow_report_connect_failure(const QuorumMember *upstream, const char *err, uint64 *failing_since)
{
	PgqStreamReport *report = &pgq_shared->stream;
	const char *cause = strstr(err, " failed: ");
	char		reason[QUORUM_REASON_SIZE];

	cause = cause != NULL ? cause + strlen(" failed: ") : err;
	snprintf(reason, sizeof(reason), "cannot follow %s: %.*s", upstream->name,
			 (int) strcspn(cause, "\n"), cause);
	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->in_libpq = false;
	memcpy(report->reason, reason, sizeof(reason));
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (!pgq_follow_is_leader(upstream->id))
		pgq_upstream_mark_failed(upstream->id, reason);
	log_connect_failure_once(reason, failing_since);
}

/*
 * The walreceiver itself says it when it gives up, after a minute in which the gate of the leader
 * may wait.
 */
static void
log_connect_failure_once(const char *reason, uint64 *failing_since)
{
	uint64		now = pgq_now_mono();

	if (*failing_since == 0)
		*failing_since = now;
	if (*failing_since == PG_UINT64_MAX || now - *failing_since < FAILURE_LOG_DELAY_US)
		return;
	*failing_since = PG_UINT64_MAX;
	ereport(LOG,
			(errmsg("quorum: %s", reason),
			 pgq_environment_has_hidden_vars() ?
			 errdetail("The environment of this server has variables of libpq, such as PGPASSWORD. Connections between members do not use them.") : 0,
			 pgq_environment_has_hidden_vars() ?
			 errhint("If the members need one, write its keyword into quorum.conninfo.") : 0));
}

bool
pgq_follow_is_leader(QuorumNodeId id)
{
	QuorumNodeId leader;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	leader = pgq_shared->view.leader;
	LWLockRelease(pgq_shared->lock);
	return id == leader || leader == QUORUM_NO_NODE;
}

/* It holds no longer than the misfit does. */
void
pgq_follow_report_rejoin_blocked(QuorumTerm term, const char *reason)
{
	PgqStreamReport *report = &pgq_shared->stream;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (report->diverged_term == term || report->wal_missing_term == term)
		strlcpy(report->reason, reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

bool
pgq_follow_find_leader(const QuorumView *view, QuorumMember *leader)
{
	if (view->leader == QUORUM_NO_NODE || view->leader == view->node_id || view->closed ||
		view->term < pg_atomic_read_u64(&pgq_shared->fence_term))
		return false;

	for (int i = 0; i < view->member_count; i++)
	{
		*leader = view->members[i].member;
		if (leader->id == view->leader)
			return leader->pg_port != 0;
	}
	return false;
}

/*
 * Recovery reads a segment from the newest timeline that has it.  A crash right after
 * the stream changed timeline leaves that file empty or short, while the same segment
 * of the older timeline holds WAL that this node acknowledged; recovery then dies of
 * it at every boot.  No record of the newer timeline was replayed, so nothing is lost
 * by reading the older file instead (V4, V12).
 */
static void
on_hidden_wal_error(const char *message)
{
	TimeLineID	tli = 0;

	(void) message;
	if (pgq_is_member() && GetXLogReplayRecPtr(&tli) != InvalidXLogRecPtr && tli != 0)
		pgq_request_restart_discard_timelines(tli, "a newer timeline without records hides a part of the WAL");
}

static void
on_stream_error(const char *message)
{
	if (pgq_is_member() && pgq_follow_is_missing_wal_error(message))
		pgq_follow_report_missing_wal();
}

/*
 * "requested WAL segment 000000010000000000000003 has already been removed", in whatever
 * language the leader says it; its other complaints name a file by its path.  A wrong guess
 * does no harm: the boot looks before it clones (rejoin.c).
 */
bool
pgq_follow_is_missing_wal_error(const char *message)
{
	for (const char *c = message; *c != '\0'; c++)
	{
		size_t		digits = strspn(c, "0123456789ABCDEF");

		if (digits == 24 && (c == message || c[-1] != '/'))
			return true;
		if (digits > 0)
			c += digits - 1;
	}
	return false;
}

/*
 * H57: the leader has removed what comes next.  Where a clone is possible this node counts
 * as one that cannot follow; where it is not, it keeps its vote, and asks now and then.
 */
void
pgq_follow_report_missing_wal(void)
{
	PgqStreamReport *report = &pgq_shared->stream;
	char		clone_obstacle[QUORUM_REASON_SIZE] = "";
	QuorumNodeId source = report->source;	/* of this process */
	bool		can_clone = pgq_auto_rewind && pgq_clone_possible(clone_obstacle);

	if (!pgq_follow_is_leader(source))
	{
		pgq_upstream_mark_failed(source, "it has removed the WAL that comes next");
		return;					/* H280: the leader may have it */
	}
	if (pgq_stream_archive_request_fallback())
		return;
	if (!pgq_auto_rewind)
		strlcpy(clone_obstacle, "quorum.auto_rewind is off", sizeof(clone_obstacle));
	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->wal_missing_term = report->term;
	report->wal_missing_retry_at = pgq_now_mono() + MISSING_WAL_RETRY_US;
	if (can_clone)
		report->diverged_term = report->term;
	snprintf(report->reason, QUORUM_REASON_SIZE,
			 "needs a clone: its leader has removed the WAL that comes next%s%.80s",
			 can_clone ? "" : "; ", can_clone ? "" : clone_obstacle);
	SpinLockRelease(&pgq_shared->stream_mutex);
}
