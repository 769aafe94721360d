/*
 * collect_local_facts.c
 *	  Collect the state of the local server (QuorumFacts) for the consensus state machine.
 *
 * This runs in the quorum worker, also during recovery, so it uses no database connection and does
 * not wait.  Facts that the worker itself tracks, such as promotion_failed and sync_ready, are
 * filled in later by engine.c.
 *
 * - The fence is read before the WAL positions (rule S2).
 * - All WAL that recovery will read counts, whether or not it was acknowledged (rule P2).
 * - A timeline from which no WAL has arrived is never claimed (hazard V4).
 * - The phase is STARTING until the local WAL has been replayed or verified (rules P4 and P13).
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "datatype/timestamp.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/lwlock.h"
#include "storage/pmsignal.h"
#include "utils/guc.h"
#include "utils/backend_status.h"

#include "base/compat.h"
#include "base/guc.h"
#include "base/shmem.h"
#include "boot/boot.h"
#include "commit/replay_staleness.h"
#include "core/quorum_walpos.h"
#include "feature_hooks.h"
#include "http/http.h"
#include "shared/processes.h"
#include "slotsync/slotsync.h"
#include "wal/ack_floor.h"
#include "wal/consistent.h"
#include "wal/block_wal_writes.h"
#include "wal/walfiles.h"
#include "wal/walsync.h"
#include "wal/logend.h"
#include "worker.h"

/* ---- detecting a hung disk, postmaster or startup process ---- */

/*
 * These checks only report.  The consensus state machine decides what to do (rules G1, G3 and G4).
 */

/*
 * The postmaster and the startup process are checked once per lease duration, but not more often
 * than this.  A process is considered hung after FAILED_CHECKS_MAX consecutive failed checks.
 */
#define HANG_CHECK_INTERVAL_MIN_MS	1000
#define FAILED_CHECKS_MAX			3

/*
 * Return true if the WAL disk appears to hang: for a whole lease duration there has been unflushed
 * WAL, neither the flush LSN nor the write LSN has moved, and WALWriteLock was always held.
 *
 * Unflushed WAL alone means nothing if no process is trying to flush it.  The check is also skipped
 * while this worker itself blocks WAL writes.
 */
static bool
wal_flush_is_stalled(void)
{
	static XLogRecPtr flushed = InvalidXLogRecPtr;
	static XLogRecPtr written = InvalidXLogRecPtr;
	static uint64 since = 0;
	XLogRecPtr	flush = GetFlushRecPtr(NULL);
	XLogRecPtr	write_lsn = GetXLogWriteRecPtr();

	if (flush != flushed || write_lsn != written || GetXLogInsertRecPtr() <= flush ||
		pgq_wal_writes_are_blocked())
	{
		flushed = flush;
		written = write_lsn;
		since = 0;
		return false;
	}
	if (LWLockConditionalAcquire(WALWriteLock, LW_EXCLUSIVE))
	{
		LWLockRelease(WALWriteLock);
		since = 0;
		return false;
	}
	if (since == 0)
		since = pgq_now_mono();
	return pgq_now_mono() - since >= (uint64) pgq_lease_duration * 1000;
}

static int	unanswered = 0;		/* number of consecutive signals that the postmaster has ignored */

/*
 * Return true if the postmaster has ignored FAILED_CHECKS_MAX signals in a row (hazard H83).
 *
 * The postmaster loop that accepts connections also clears the PMSignal flags in shared memory, so
 * a flag that stays set shows that the loop is stuck.  We use the signal that every new walsender
 * sends, which has no effect unless the server is shutting down.  Unlike a connection, it needs no
 * address and no new process, and is not logged.
 *
 * We count checks rather than elapsed time, so that a pause of the whole host is not mistaken for a
 * hang.
 */
static bool
postmaster_ignores_signals(void)
{
	static uint64 signaled_at = 0;
	static bool pending = false;	/* the last signal is not known to be answered */
	uint64		now = pgq_now_mono();
	uint64		interval = (uint64) Max(pgq_lease_duration, HANG_CHECK_INTERVAL_MIN_MS) * 1000;
	bool		is_due = signaled_at == 0 || now - signaled_at >= interval;
	bool		hung = unanswered >= FAILED_CHECKS_MAX;

	/*
	 * Test the flag on every call until we have seen it cleared, because a new walsender may set it
	 * again at any time.  The test itself clears it, so we resend it and no request is lost.
	 */
	pending = pending && CheckPostmasterSignal(PMSIGNAL_ADVANCE_STATE_MACHINE);
	if (pending || is_due)
		SendPostmasterSignal(PMSIGNAL_ADVANCE_STATE_MACHINE);
	if (!is_due)
		return hung;

	unanswered = pending ? unanswered + 1 : 0;
	pending = true;
	signaled_at = now;

	if (!hung && unanswered >= FAILED_CHECKS_MAX)
		ereport(LOG,
				(errmsg("quorum: the postmaster of this server has not answered for %d ms",
						(int) (unanswered * interval / 1000)),
				 errdetail("No client can connect. If this server is the leader, it resigns as "
						   "soon as the other members can elect a new one."),
				 errhint("The postmaster is stopped or waiting for disk I/O. If it does not "
						 "recover, kill it with SIGKILL and start the server again.")));
	else if (hung && unanswered == 0)
		ereport(LOG, (errmsg("quorum: the postmaster of this server answers again")));
	return unanswered >= FAILED_CHECKS_MAX;
}

/*
 * Return true if the postmaster has not answered the last signal.  A standby reports this at once,
 * so that a leader whose postmaster hangs for the same reason does not resign (rule G4).
 */
bool
pgq_local_state_postmaster_is_slow(void)
{
	return unanswered > 0;
}

static pid_t
find_startup_process_pid(void)
{
	pid_t		pid = 0;

	for (int i = 1; i <= pgstat_fetch_stat_numbackends() && pid == 0; i++)
	{
		LocalPgBackendStatus *backend = pgq_backend_status(i);

		if (backend != NULL && backend->backendStatus.st_backendType == B_STARTUP)
			pid = backend->backendStatus.st_procpid;
	}
	pgstat_clear_backend_activity_snapshot();
	return pid;
}

/*
 * If the process is in one of these states of /proc, return its number of context switches plus
 * one.  Otherwise return 0.
 */
static uint64
context_switches_if_blocked(pid_t pid, const char *states)
{
	char		state;
	uint64		switches = pgq_process_context_switches(pid, &state);

	return strchr(states, state) != NULL ? switches + 1 : 0;
}

/*
 * Return true if the startup process hangs, in which case this server cannot be promoted (hazard
 * H232).
 *
 * A process that is stopped or stuck in a system call has no context switches between two checks.
 * A process that merely waits for WAL is in an interruptible sleep.  We count checks rather than
 * elapsed time, so that a pause of the whole host is not mistaken for a hang.
 *
 * A promotion waits for the walreceiver to exit, so one that is stuck in disk I/O counts too.  One
 * that is merely stopped does not, because it is continued for that (hazard H86).
 */
static bool
startup_process_is_hung(void)
{
	static pid_t pid = 0;
	static uint64 checked_at = 0;
	static uint64 switches = 0;
	static int	stuck_checks = 0;
	static const char *blocked;
	uint64		now = pgq_now_mono();
	uint64		interval = (uint64) Max(pgq_lease_duration, HANG_CHECK_INTERVAL_MIN_MS) * 1000;
	uint64		before = switches;
	bool		hung = stuck_checks >= FAILED_CHECKS_MAX;

	if (checked_at != 0 && now - checked_at < interval)
		return hung;
	checked_at = now;
	if (pid == 0 && (pid = find_startup_process_pid()) == 0)
		return false;
	if ((switches = context_switches_if_blocked(pid, "TtD")) != 0)
		blocked = "startup";
	else if ((switches = context_switches_if_blocked(WalRcv->pid, "D")) != 0)
		blocked = "walreceiver";
	stuck_checks = switches != 0 && switches == before ? stuck_checks + 1 : 0;
	if (!hung && stuck_checks >= FAILED_CHECKS_MAX)
		ereport(LOG,
				(errmsg("quorum: the %s process of this server has not run for %d ms", blocked,
						(int) (stuck_checks * interval / 1000)),
				 errdetail("No WAL is replayed, and this server cannot be promoted. Other members "
						   "are preferred in an election."),
				 errhint("The process is stopped or waiting for disk I/O.")));
	else if (hung && stuck_checks == 0)
		ereport(LOG, (errmsg("quorum: the %s process of this server is running again", blocked)));
	return stuck_checks >= FAILED_CHECKS_MAX;
}

/* ---- collecting the facts ---- */

/* The worker must not be delayed, so it reads no more than this to find the last record. */
#define TAIL_READ_MAX_BYTES		(UINT64CONST(64) * 1024 * 1024)

/* remote_apply counts as in use for this long after a commit with it (rule Y12). */
#define REMOTE_APPLY_US			(10 * USECS_PER_MINUTE)

static TimeLineID get_newest_timeline_cached(const QuorumFacts *facts,
											 const PgqStreamReport *report);
static bool is_promotable_cached(const QuorumFacts *facts);

/*
 * Return true if a handover to a preferred member should wait, because of a rolling restart, a
 * logical slot that would be lost, a running base backup, or because this server could not start
 * again (rule G6).  We read without locks; a concurrent change is noticed by the next call.
 */
static bool
switchover_would_disrupt_work(void)
{
	bool		occupied = !RecoveryInProgress() &&
		(pgq_shared->probe_result.cannot_start ||
		 pgq_features_rolling_restart_is_active() || pgq_logical_is_bound());

	for (int i = 0; i < max_wal_senders && !occupied; i++)
	{
		const volatile WalSnd *sender = &WalSndCtl->walsnds[i];

		occupied = sender->pid != 0 && sender->state == WALSNDSTATE_BACKUP;
	}
	return occupied;
}

/*
 * Fill in the facts about a standby's consistency and replay delay.
 *
 * A standby that has received or acknowledged WAL counts as consistent at once, whatever is on disk
 * at the moment (rule W7), unless it receives WAL that its copied data still need (rule W16).  A
 * delayed standby reports its received position as replayed, so that no member waits for its replay
 * or retains WAL that it already has.
 */
static void
collect_standby_wal_facts(QuorumFacts *facts, const PgqStreamReport *report)
{
	facts->consistent = report->acked_end.tli != 0 ||
		(report->written.tli != 0 && report->needed.tli == 0) ||
		pgq_data_consistent();
	facts->lacked_checkpoint = report->lacked_checkpoint;
	facts->report.late = pgq_shared->is_delayed;
	if (!facts->report.late)
	{
		facts->acked_record_end = report->acked_record_end;
		return;
	}
	facts->report.data_age_us = pgq_features_delayed_data_age_us();
	if (facts->report.data_age_us <= 0)
		facts->report.data_age_us = 1;	/* 0 stands for a member that is not delayed */
	facts->replay_tli = facts->position.tli;
	facts->replay_lsn = facts->position.lsn;
}

static void
collect_primary_wal_facts(QuorumFacts *facts)
{
	facts->phase = QUORUM_PHASE_PRIMARY;
	facts->position.tli = facts->acked_record_end.tli = GetWALInsertionTimeLine();
	facts->position.lsn = GetFlushRecPtr(NULL);
	facts->replay_lsn = facts->position.lsn;
	facts->acked_record_end.lsn = pgq_ack_floor_of_primary(facts->position.lsn);
	facts->consistent = true;
}

/*
 * Return true if other members could stream from this standby (rule I1): it accepts replication
 * connections, and its WAL matches the leader's.  A delayed standby does not qualify, because
 * walsenders send what the walreceiver has received, and it does not use the walreceiver.
 */
static bool
can_cascade_wal(const QuorumFacts *facts)
{
	return facts->phase == QUORUM_PHASE_STANDBY && facts->consistent && !facts->report.late &&
		!facts->diverged && EnableHotStandby && max_wal_senders > 0 && max_replication_slots > 0 &&
		pg_atomic_read_u32(&pgq_shared->rewind_begun) == 0;
}

/*
 * Return what keeps this server from serving reads, among the conditions that other members cannot
 * see.  Those that only make the data old come last, as quorum_read_obstacle() requires (rule Q9).
 */
static QuorumReadObstacle
find_read_obstacle(const QuorumFacts *facts)
{
	if (facts->phase != QUORUM_PHASE_STANDBY || !HotStandbyActive())
		return QUORUM_READS_NOT_READY;
	if (pg_atomic_read_u32(&pgq_shared->queries_suspended) != 0)
		return QUORUM_READS_FAULTY;
	if (!facts->streaming)
		return QUORUM_READS_NOT_STREAMING;
	if (!pgq_serve_reads)
		return QUORUM_READS_EXCLUDED;
	if (facts->report.late)
		return QUORUM_READS_DELAYED;
	if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
		return QUORUM_READS_PAUSED;
	return pgq_replay_stalled_seconds() > 0 ? QUORUM_READS_STALLED : QUORUM_READS_FIT;
}

/*
 * Return the length of the incomplete record with which the WAL of a standby without a stream ends,
 * or 0 if there is none or in any doubt (rule E19).
 *
 * A walsender splits a record only at the start of a page, so most positions need no test.  The
 * receiver claims a position before it writes the WAL, so we read again when it has disconnected.
 */
static uint64
count_incomplete_bytes(const QuorumFacts *facts, const PgqStreamReport *report)
{
	static QuorumWalPos checked_end;
	static bool was_connected;
	static XLogRecPtr record_end;
	QuorumWalPos end = facts->position;
	QuorumWalPos from = {facts->replay_tli, facts->replay_lsn};

	if (quorum_walpos_compare(report->acked_record_end, from) > 0)
		from = report->acked_record_end;
	if (facts->phase != QUORUM_PHASE_STANDBY || facts->streaming || from.tli != end.tli ||
		end.lsn % XLOG_BLCKSZ > SizeOfXLogLongPHD || end.lsn - from.lsn > TAIL_READ_MAX_BYTES)
		return 0;
	if (end.lsn != checked_end.lsn || end.tli != checked_end.tli ||
		report->connected != was_connected)
		record_end = pgq_logend_find_incomplete(end.tli, from.lsn, end.lsn);
	checked_end = end;
	was_connected = report->connected;
	return record_end != InvalidXLogRecPtr ? end.lsn - record_end : 0;
}

/*
 * Fill in the facts about the WAL stream.  A walreceiver that was told to disconnect no longer
 * counts as streaming, even if it is still running.
 */
static void
collect_stream_facts(QuorumFacts *facts, const PgqStreamReport *report)
{
	uint64		applied_at = pg_atomic_read_u64(&pgq_shared->remote_apply_at);

	facts->remote_apply = facts->phase == QUORUM_PHASE_PRIMARY && applied_at != 0 &&
		pgq_now_mono() < applied_at + REMOTE_APPLY_US;
	facts->streaming = report->connected && !report->must_disconnect &&
		report->term == facts->fence_term;
	if (facts->streaming && report->acking_term == report->term)
	{
		facts->stream_term = report->acking_term;
		facts->stream_flush = report->acked_flush;
	}
	facts->incomplete_bytes = count_incomplete_bytes(facts, report);
	facts->report.read_obstacle = (uint8_t) find_read_obstacle(facts);
	facts->report.replay_state = (uint8_t) pgq_replay_find_state(facts);
}

/* Report the running PostgreSQL, which can be newer than the one for which we were built. */
static void
collect_software(QuorumSoftware *software)
{
	static uint32 pg_version = 0;

	if (pg_version == 0)
		pg_version = (uint32) atoi(GetConfigOption("server_version_num", false, false));
	strlcpy(software->release, PGQ_VERSION, sizeof(software->release));
	software->pg_version = pg_version;
	software->http_port = http_address_first_port(pgq_http_address);
	software->pending_restart = pgq_features_restart_is_pending();
}

/*
 * Fill in *facts with the current state of the local server.  A memory barrier comes first, so that
 * the WAL position covers everything acknowledged before the caller raised the fence (rule S2).
 */
void
pgq_local_state_collect_facts(QuorumFacts *facts)
{
	PgqStreamReport report;
	bool		wal_is_read;

	/* Like the fence, these stop acknowledgements, and must be read before the WAL positions. */
	bool		clone_requested = pg_atomic_read_u32(&pgq_shared->clone_requested) != 0;
	bool		rewind_begun = pg_atomic_read_u32(&pgq_shared->rewind_begun) != 0;

	memset(facts, 0, sizeof(*facts));
	facts->rewind_begun = rewind_begun;

	/* The last step of a handover must see a slot that was created a moment before (rule T8). */
	facts->report.slots = pgq_wal_writes_are_blocked() ? pgq_failover_slots_hash() :
		pgq_failover_slots_cached_hash();

	/*
	 * The reads below must see everything that was acknowledged before the fence was raised (rule
	 * S2).
	 */
	pg_memory_barrier();
	facts->fence_term = pg_atomic_read_u64(&pgq_shared->fence_term);

	/* The flag must not be newer than the report, which has the end of verified WAL (rule P13). */
	SpinLockAcquire(&pgq_shared->stream_mutex);
	wal_is_read = pg_atomic_read_u32(&pgq_shared->local_wal_read) != 0;
	report = pgq_shared->stream;
	SpinLockRelease(&pgq_shared->stream_mutex);

	if (RecoveryInProgress())
	{
		TimeLineID	tli = 0;

		facts->phase = wal_is_read ? QUORUM_PHASE_STANDBY : QUORUM_PHASE_STARTING;
		facts->replay_lsn = GetXLogReplayRecPtr(&tli);
		if (facts->replay_lsn != InvalidXLogRecPtr)
		{
			facts->replay_tli = tli;
			facts->position = (QuorumWalPos) {tli, facts->replay_lsn};
		}
		if (quorum_walpos_compare(report.acked_end, facts->position) > 0)
			facts->position = report.acked_end;
		if (quorum_walpos_compare(report.written, facts->position) > 0)
			facts->position = report.written;

		collect_standby_wal_facts(facts, &report);
	}
	else
		collect_primary_wal_facts(facts);

	collect_stream_facts(facts, &report);
	facts->log_damaged = pg_atomic_read_u32(&pgq_shared->wal_damaged) != 0;
	facts->diverged = report.diverged_term != 0 && report.diverged_term == facts->fence_term;
	facts->keeps_commits = report.keeping_term == facts->fence_term && !clone_requested;
	if (clone_requested && facts->phase != QUORUM_PHASE_PRIMARY)
		facts->diverged = true;

	facts->newest_tli = get_newest_timeline_cached(facts, &report);
	facts->promotable = is_promotable_cached(facts);
	facts->fsync_off = !enableFsync || !fullPageWrites ||
		(facts->phase == QUORUM_PHASE_STANDBY && !pgq_walsync_settled());
	facts->wal_stalled = facts->phase == QUORUM_PHASE_PRIMARY && wal_flush_is_stalled();
	facts->report.space_low = pgq_disk_space_is_low();
	facts->postmaster_hangs = postmaster_ignores_signals();
	if (facts->phase != QUORUM_PHASE_PRIMARY && startup_process_is_hung())
		facts->postmaster_hangs = true;

	/*
	 * A standby in a smart shutdown would accept no connections as the leader either (hazard H241).
	 */
	facts->smart_shutdown = facts->phase != QUORUM_PHASE_PRIMARY &&
		pg_atomic_read_u32(&pgq_shared->smart_shutdown) != 0;
	facts->postmaster_hangs |= facts->smart_shutdown;
	facts->sync_ready = true;
	facts->segment_size = (uint64) wal_segment_size;
	facts->report.source = facts->phase == QUORUM_PHASE_PRIMARY ? QUORUM_NO_NODE :
		report.last_source;
	facts->report.passes_on = can_cascade_wal(facts);
	collect_software(&facts->report.software);
	facts->occupied = switchover_would_disrupt_work();
}

/*
 * Return the highest timeline that has a history file in pg_wal, and at least the current timeline.
 *
 * History files change through the walreceiver and through promotions.  We rescan the directory
 * when the state of either has changed.  The result matters only for elections, so a primary and a
 * standby that follows its leader do not access the disk otherwise.  Any other member also checks
 * the directory's mtime once a second.
 */
static TimeLineID
get_newest_timeline_cached(const QuorumFacts *facts, const PgqStreamReport *report)
{
	static struct
	{
		TimeLineID	newest;		/* 0 if pg_wal has not been scanned yet */
		QuorumPhase phase;
		TimeLineID	position_tli;
		pid_t		pid;
		QuorumTerm	term;
		TimeLineID	tli;
		struct timespec mtime;	/* modification time of pg_wal */
		uint64		checked_at;
	}			cache;
	struct stat st;
	bool		inputs_changed;
	bool		steady = facts->phase == QUORUM_PHASE_PRIMARY ||
		(facts->streaming && pgq_engine_view()->leader != QUORUM_NO_NODE);
	uint64		now = pgq_now_mono();

	inputs_changed = cache.newest == 0 || cache.phase != facts->phase ||
		cache.position_tli != facts->position.tli || cache.pid != report->pid ||
		cache.term != report->term || cache.tli != report->tli;
	if (!inputs_changed && (steady || now - cache.checked_at < USECS_PER_SEC))
		return Max(cache.newest, facts->position.tli);
	cache.checked_at = now;
	memset(&st, 0, sizeof(st));
	(void) stat(XLOGDIR, &st);
	if (!inputs_changed && cache.mtime.tv_sec == st.st_mtim.tv_sec &&
		cache.mtime.tv_nsec == st.st_mtim.tv_nsec)
		return Max(cache.newest, facts->position.tli);

	cache.newest = pgq_walfiles_newest(false);
	cache.phase = facts->phase;
	cache.position_tli = facts->position.tli;
	cache.pid = report->pid;
	cache.term = report->term;
	cache.tli = report->tli;
	cache.mtime = st.st_mtim;
	return Max(cache.newest, facts->position.tli);
}

/*
 * Return true if this is a standby whose WAL is consistent with its newest timeline history (rule
 * R17).  The result is cached, since it depends only on the WAL position and the newest timeline.
 */
static bool
is_promotable_cached(const QuorumFacts *facts)
{
	static QuorumWalPos cached_position;
	static TimeLineID cached_newest_tli = 0;
	static bool cached_result;
	char		reason[QUORUM_REASON_SIZE];

	if (facts->phase != QUORUM_PHASE_STANDBY)
		return false;
	if (facts->newest_tli == facts->position.tli)
		return true;

	if (cached_newest_tli != facts->newest_tli || cached_position.tli != facts->position.tli ||
		cached_position.lsn != facts->position.lsn)
	{
		cached_newest_tli = facts->newest_tli;
		cached_position = facts->position;
		cached_result = pgq_promote_possible(facts->position, reason);
	}
	return cached_result;
}
