/*
 * follow_leader.c
 *	  Choose the server that the walreceiver streams from, and stop it when the leader changes.
 *
 * A standby streams only from the leader that it has accepted, or from a member that cascades that
 * leader's WAL, regardless of primary_conninfo (rule S3).  This file combines the leader that the
 * quorum worker publishes with what the local WAL allows: a diverged standby, or one that needs WAL
 * the leader has removed, must not connect.  It also handles the case in which a newer timeline's
 * empty segment hides acknowledged WAL (hazard V4).
 *
 * Most functions run in the walreceiver, or in the background worker that replaces it.  They
 * communicate with the quorum worker through the stream report (PgqStreamReport) in shared memory,
 * under the spinlock stream_mutex.
 *
 * The connection itself is handled in stream.c and member_conninfo.c, and cascade_upstream.c
 * selects the member to cascade from.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/pmsignal.h"

#include "backlog_receiver.h"
#include "base/guc.h"
#include "base/log_event_watch.h"
#include "base/remote_query.h"
#include "core/quorum_members.h"
#include "core/quorum_walpos.h"
#include "follow_leader.h"
#include "preflight/preflight.h"
#include "rejoin/rejoin.h"
#include "shared/libpq_env.h"
#include "stream.h"
#include "cascade_upstream.h"
#include "wal/logend.h"
#include "walreceiver_timeouts.h"

#define LEADER_LOSS_WAIT_MS		20
#define MISSING_WAL_RETRY_US	(10 * UINT64CONST(1000000))

/*
 * Connection failures are logged only after this long, because a restarting server fails them
 * briefly.
 */
#define FAILURE_LOG_DELAY_US		UINT64CONST(1000000)

/*
 * Restart the server after this many consecutive checks, at most a second apart, found no quorum
 * worker.
 */
#define WORKER_MISSING_MAX	3

static void log_connect_failure_once(const char *reason, uint64 *failing_since);
static void on_hidden_wal_error(const char *message);
static void on_stream_error(const char *message);

/* The startup process restarts the walreceiver after wal_retrieve_retry_interval. */
static void
on_standby_mode(const char *message)
{
	pgq_guc_override_stream_timeouts();
}

/*
 * Register handlers for messages of recovery and the walreceiver.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_follow_register_error_log_hooks(void)
{
	pgq_log_watch_register(PGQ_LOG_EVENT_STANDBY_MODE, on_standby_mode);
	pgq_log_watch_register(PGQ_LOG_EVENT_HIDDEN_WAL, on_hidden_wal_error);
	pgq_log_watch_register(PGQ_LOG_EVENT_STREAM_ENDED, on_stream_error);
}

/*
 * Stop a stream that belongs to an older term or comes from the wrong server, and wake a
 * walreceiver that is waiting for a leader.  Called by the quorum worker after this member has
 * entered a newer term, or accepts or expects another leader.
 *
 * If upstream_moved is true, the upstream server or this one has a new IP address.  The stream, or
 * the attempt to start it, would then hang until a timeout, so it is stopped too.
 */
void
pgq_follow_stop_stale_stream_or_wake_walrcv(bool upstream_moved)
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

	/*
	 * Stop the stream only if there is a newer term, or we should stream from another member or
	 * address.  A leader that merely misses heartbeats is no reason to stop.
	 */
	if (report->pid != 0 && report->term != 0 &&
		(fence > report->term || term > report->term || upstream_moved ||
		 (upstream != QUORUM_NO_NODE && upstream != report->source)))
	{
		report->must_disconnect = true;
		receiver_pid = report->pid;
		busy = report->in_libpq;
	}
	SpinLockRelease(&pgq_shared->stream_mutex);

	/*
	 * Recovery, and thus a promotion, waits for the walreceiver to exit.  Send SIGCONT in case it
	 * was stopped by a debugger or SIGSTOP (hazard H86).
	 */
	if (receiver_pid != 0)
		(void) kill(receiver_pid, SIGCONT);
	if (busy)
		(void) kill(receiver_pid, SIGTERM);
	else if (latch != NULL)
		SetLatch(latch);

	/* The startup process may be sleeping for wal_retrieve_retry_interval. */
	if (RecoveryInProgress())
		WakeupRecovery();
}

/*
 * Ask the postmaster to start the quorum worker if it is not running.  Called by the walreceiver
 * while it waits for a leader.
 *
 * After a crash restart, the postmaster starts background workers again only when hot standby
 * begins.  A standby that needs more WAL to become consistent would wait forever, because only the
 * quorum worker knows where to get it (hazard V12).  Until recovery has read its first record, the
 * postmaster ignores our request too; in that case we restart the server in place.
 */
void
pgq_follow_ensure_quorum_worker_running(void)
{
	static int	missing = 0;
	static uint32 starts = 0;
	bool		running;

	/* A worker that started and exited between two checks also counts as running. */
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	running = pgq_shared->worker_pid != 0 || pgq_shared->worker_starts != starts;
	starts = pgq_shared->worker_starts;
	LWLockRelease(pgq_shared->lock);
	missing = running ? 0 : missing + 1;
	if (missing > WORKER_MISSING_MAX)
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, "its quorum worker has exited and was not restarted");
	else if (missing > 0)
		SendPostmasterSignal(PMSIGNAL_BACKGROUND_WORKER_CHANGE);
}

/*
 * Copy the published cluster state into *view, and look up the member to stream from: the leader,
 * or the member that cascades its WAL to this site.  Returns false if there is no leader to follow.
 */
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

/*
 * Choose the member to stream from, and record it with the leader's term in the stream report.
 * Called by the WAL receiver before it connects.
 *
 * Returns false if there is no leader, if this member is the leader, if the local WAL has diverged
 * from this term's leader, if that leader recently lacked the WAL we need, or if a clone is
 * requested.
 */
bool
pgq_follow_choose_upstream(QuorumMember *upstream, QuorumTerm *term)
{
	static QuorumView view;		/* static, because it is too large for the stack */
	PgqStreamReport *report = &pgq_shared->stream;
	QuorumMember rechecked;
	bool		chosen = true;

	if (pg_atomic_read_u32(&pgq_shared->clone_requested) != 0 || !find_upstream(&view, upstream))
		return false;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (report->diverged_term == view.term ||
		(report->wal_missing_term == view.term && pgq_now_mono() < report->wal_missing_retry_at))
		chosen = false;
	else
	{
		report->diverged_term = report->keeping_term = 0;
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

	/*
	 * Check that our choice is still current.  The quorum worker may have selected another upstream
	 * just before we recorded ours in shared memory, in which case it did not tell us to
	 * disconnect.
	 */
	if (find_upstream(&view, &rechecked) && rechecked.id == upstream->id && view.term == *term)
		return true;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->in_libpq = false;
	SpinLockRelease(&pgq_shared->stream_mutex);
	SetLatch(MyLatch);
	return false;
}

/*
 * Wait briefly for the quorum worker to notice that the leader of this term has failed.  Called by
 * a walreceiver that has lost its stream.  A connection attempt to a crashed leader would delay the
 * login to its successor by a round trip.
 */
void
pgq_follow_await_leader_loss(QuorumTerm term)
{
	const QuorumView *view = &pgq_shared->view;
	uint64		deadline = pgq_now_mono() + LEADER_LOSS_WAIT_MS * UINT64CONST(1000);

	for (;;)
	{
		bool		noticed;

		LWLockAcquire(pgq_shared->lock, LW_SHARED);
		noticed = view->term != term || view->leader == QUORUM_NO_NODE ||
			view->expected_leader != QUORUM_NO_NODE;
		LWLockRelease(pgq_shared->lock);
		if (noticed || pgq_now_mono() >= deadline)
			return;
		pgq_stream_sleep(LEADER_LOSS_WAIT_MS);
	}
}

/*
 * Register the calling process as the WAL receiver, without a stream yet.  Pass 0 and NULL to
 * unregister at exit.  The highest acknowledged WAL position stays in the stream report.
 */
void
pgq_follow_set_wal_receiver_process(pid_t pid, Latch *latch)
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
 * Record that WAL up to "claim" is about to be written from a stream of the given term, so that it
 * counts toward this member's WAL position in elections.  A claim with timeline 0 is not recorded.
 * Returns false if this member has already entered a newer term (fence_term); the WAL must then not
 * be written.
 *
 * We check fence_term and store the position under one spinlock.  Before it votes, the quorum
 * worker raises fence_term and then reads the position.  So either the vote takes this WAL into
 * account, or the WAL is not written.
 */
bool
pgq_follow_record_wal_end_unless_fenced(QuorumWalPos claim, QuorumTerm term)
{
	PgqStreamReport *report = &pgq_shared->stream;
	bool		fenced;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	fenced = pg_atomic_read_u64(&pgq_shared->fence_term) > term;
	if (!fenced && quorum_walpos_compare(claim, report->written) > 0)
		report->written = claim;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return !fenced;
}

/*
 * Return the reason why the stream of the given term must stop, or NULL if it may continue.
 */
const char *
pgq_follow_stop_reason(QuorumTerm term)
{
	bool		leave;

	if (pg_atomic_read_u64(&pgq_shared->fence_term) > term)
		return "this member has voted in a later term";
	if (pg_atomic_read_u32(&pgq_shared->clone_requested) != 0)
		return "this member will be cloned";

	SpinLockAcquire(&pgq_shared->stream_mutex);
	leave = pgq_shared->stream.must_disconnect;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return leave ? "this member now streams from another member" : NULL;
}

/*
 * Record a failed connection attempt in the stream report.  If the upstream is not the leader,
 * avoid it for a while.
 *
 * err is libpq's message; we keep the first line of the cause that follows the address.
 * *failing_since must initially be 0, and ensures that a series of failures is logged only once.
 */
void
pgq_follow_report_connect_failure(const QuorumMember *upstream, const char *err,
								  uint64 *failing_since)
{
	PgqStreamReport *report = &pgq_shared->stream;
	const char *cause = pgq_remote_error_cause(err, upstream->pg_port);
	char		message[1024];
	char		reason[QUORUM_REASON_SIZE] = "";

	snprintf(message, sizeof(message), "cannot follow %s: %.*s", upstream->name,
			 (int) strcspn(cause, "\n"), cause);
	/* The server log gets the whole message, so mark a shortened one. */
	if (strlcpy(reason, message, sizeof(reason)) >= sizeof(reason))
		memcpy(reason + pg_encoding_mbcliplen(PG_UTF8, reason, sizeof(reason) - 1,
											  sizeof(reason) - sizeof("...")),
			   "...", sizeof("..."));
	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->in_libpq = false;
	memcpy(report->reason, reason, sizeof(reason));
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (!pgq_follow_id_is_leader_or_no_leader(upstream->id))
		pgq_upstream_mark_failed(upstream->id, reason);
	log_connect_failure_once(message, failing_since);
}

/*
 * Log the reason once, when connection attempts have been failing for FAILURE_LOG_DELAY_US.  The
 * walreceiver itself reports the error only when it gives up after a minute.  That is too late,
 * because the leader may be unable to accept commits without this standby.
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
			 libpq_env_has_hidden() ?
			 errdetail("The environment of this server has libpq variables, such as PGPASSWORD. "
					   "Connections between members ignore them.") : 0,
			 libpq_env_has_hidden() ?
			 errhint("If connections between members need one of these values, add the "
					 "corresponding keyword to quorum.conninfo.") : 0));
}

/*
 * Return true if streaming from member "id" means streaming directly from the leader, rather than
 * through a cascading standby.  Also returns true if there is no leader, because no member cascades
 * WAL then.
 */
bool
pgq_follow_id_is_leader_or_no_leader(QuorumNodeId id)
{
	QuorumNodeId leader = pgq_shmem_get_leader();

	return id == leader || leader == QUORUM_NO_NODE;
}

/*
 * Record in shared memory why no rewind or clone is started, although this standby needs one to
 * follow the leader of the given term.  Does nothing if it no longer needs one.  Called by the
 * quorum worker.
 */
void
pgq_follow_publish_rejoin_blocked_reason(QuorumTerm term, const char *reason)
{
	PgqStreamReport *report = &pgq_shared->stream;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (report->diverged_term == term || report->wal_missing_term == term)
		strlcpy(report->reason, reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/*
 * Copy the leader named in the cluster state "view" into *leader.  Returns false if there is no
 * leader to follow, that is, if:
 * - no leader is known, or this member is the leader;
 * - the consensus state machine has stopped taking part (view->closed);
 * - this server has been removed from the cluster;
 * - this member has entered a newer term since the view was published;
 * - the leader has no PostgreSQL port.
 */
bool
pgq_follow_find_leader(const QuorumView *view, QuorumMember *leader)
{
	const QuorumMemberView *found = quorum_view_find(view, view->leader);

	if (found == NULL || view->leader == view->node_id || view->closed ||
		view->removed || view->term < pg_atomic_read_u64(&pgq_shared->fence_term))
		return false;

	*leader = found->member;
	return leader->pg_port != 0;
}

/*
 * Handle the startup process's error "according to history file, WAL location ...", by restarting
 * without the files of the newer timeline.
 *
 * Recovery reads a segment from the newest timeline that has it.  A crash right after a timeline
 * switch can leave that file empty or short, while the older timeline's file holds WAL that this
 * member has acknowledged.  Recovery would then fail at every start.  No record of the newer
 * timeline has been replayed, so nothing is lost by reading the older file instead (hazards V4,
 * V12).
 *
 * If that timeline was received ahead of replay, its first segment is damaged and its files may
 * hold acknowledged WAL.  The loss must then be durable before they are removed (rule P7).
 */
static void
on_hidden_wal_error(const char *message)
{
	TimeLineID	tli = 0;

	if (!pgq_is_member() || GetXLogReplayRecPtr(&tli) == InvalidXLogRecPtr || tli == 0)
		return;
	pgq_backlog_stop_receiver();
	if (pgq_shmem_get_stream().acked_end.tli <= tli || pgq_logend_keep())
		pgq_request_restart_discard_timelines(tli, "a newer timeline without records hides a part of the WAL");
}

/*
 * Handle a walreceiver error: check whether the upstream server has removed the WAL that we need.
 */
static void
on_stream_error(const char *message)
{
	if (pgq_is_member() && pgq_follow_is_missing_wal_error(message))
		pgq_follow_fall_back_on_missing_wal();
}

/*
 * Return true if the message looks like "requested WAL segment 000000010000000000000003 has already
 * been removed".
 *
 * The message may be translated, so we only look for a bare segment name; other walsender errors
 * give a file's path.  A false match is harmless, because rejoin.c checks again before it clones.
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
 * Handle the case that the upstream server has removed the WAL that this standby needs next (hazard
 * H57).  Called in the WAL receiver.
 *
 * We first fall back to another upstream, then to the archive.  After that, if a clone is possible,
 * the standby reports itself as diverged so that it is cloned.  Otherwise it keeps its vote and
 * retries every MISSING_WAL_RETRY_US.
 */
void
pgq_follow_fall_back_on_missing_wal(void)
{
	PgqStreamReport *report = &pgq_shared->stream;
	char		clone_obstacle[QUORUM_REASON_SIZE] = "";
	QuorumNodeId source = report->source;	/* no lock needed: only this process sets it */
	bool		can_clone = pgq_auto_rewind && pgq_clone_possible(clone_obstacle);

	if (!pgq_follow_id_is_leader_or_no_leader(source))
	{
		pgq_upstream_mark_failed(source, "it has removed the next WAL segment");
		return;					/* the leader may still have the WAL (hazard H280) */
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
			 "needs a clone: its leader has removed the next WAL segment%s%.80s",
			 can_clone ? "" : "; ", can_clone ? "" : clone_obstacle);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/*
 * Return the name of a member for a message, or "?" if it has been removed.  The result is valid
 * until the next call.
 */
const char *
pgq_follow_member_name(QuorumNodeId id)
{
	static QuorumView view;
	const QuorumMemberView *member =
		pgq_shmem_copy_view(&view) ? quorum_view_find(&view, id) : NULL;

	return member != NULL ? member->member.name : "?";
}
