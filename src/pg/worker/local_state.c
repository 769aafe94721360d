/*
 * local_state.c
 *	  Reads the truth about the local PostgreSQL from shared memory.
 *
 * No database connection, no waiting: it runs in the worker while recovery runs.
 * What the worker itself knows (promotion_failed, sync_ready) it fills in later.
 *
 * Rules: S2 (the fence first, then the positions), P2 (what recovery will read counts, acknowledged
 * or not), V4 (a timeline of which no byte arrived is never claimed),
 * R5 (STARTING until the local log has been read to its end), S9.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "datatype/timestamp.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "storage/pmsignal.h"
#include "utils/backend_status.h"

#include "base/compat.h"
#include "base/guc.h"
#include "base/shmem.h"
#include "boot/boot.h"
#include "slotsync/slotsync.h"
#include "wal/consistent.h"
#include "wal/wal_write_block.h"
#include "wal/walfiles.h"
#include "wal/walsync.h"
#include "worker.h"

/* ---- Is this server still able to serve: does its flush move, do postmaster and recovery live? */

/*
 * It tells; what follows from it is the core's business (G1, G3, G4).
 */

/*
 * The postmaster is asked once a lease, but not more often than this; so many questions in a row
 * may stay without an answer.
 */
#define HANG_CHECK_INTERVAL_MIN_MS	1000
#define FAILED_CHECKS_MAX		3

/*
 * WAL waits to be flushed, the flush position stands still, and whoever flushes holds the
 * lock all the time: a disk that hangs.  WAL that nobody flushes is no sign of anything,
 * nor is a log that this worker holds itself.
 */
static bool
wal_flush_is_stalled(void)
{
	static XLogRecPtr flushed = InvalidXLogRecPtr;
	static uint64 since = 0;
	XLogRecPtr	flush = GetFlushRecPtr(NULL);

	if (flush != flushed || GetXLogInsertRecPtr() <= flush || pgq_wal_writes_are_blocked())
	{
		flushed = flush;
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

/*
 * H83.  The loop that takes connections also takes the requests of other processes: it clears their
 * flags in shared memory.  This request is one that every new walsender makes, and leads to
 * nothing while nobody stops the server.  Unlike a connection it needs neither an address nor a
 * new process, and leaves no line in a log of connections.
 *
 * Questions are counted, not time: when the whole host stood still, nobody was asked meanwhile.
 */
static bool
postmaster_ignores_signals(void)
{
	static uint64 signaled_at = 0;
	static int	unanswered = 0;
	uint64		now = pgq_now_mono();
	uint64		interval = (uint64) Max(pgq_lease_duration, HANG_CHECK_INTERVAL_MIN_MS) * 1000;
	bool		hung = unanswered >= FAILED_CHECKS_MAX;

	if (signaled_at != 0 && now - signaled_at < interval)
		return hung;

	/* true = still there; whoever else made the same request is served by the next one */
	unanswered = signaled_at != 0 && CheckPostmasterSignal(PMSIGNAL_ADVANCE_STATE_MACHINE) ?
		unanswered + 1 : 0;
	SendPostmasterSignal(PMSIGNAL_ADVANCE_STATE_MACHINE);
	signaled_at = now;

	if (!hung && unanswered >= FAILED_CHECKS_MAX)
		ereport(LOG,
				(errmsg("quorum: the postmaster of this server has not answered for %d ms",
						(int) (unanswered * interval / 1000)),
				 errdetail("No client can connect. A leader in this state resigns if the others can elect without it."),
				 errhint("It is stopped, or waits for a disk. If it does not continue, end it with SIGKILL and start the server again.")));
	else if (hung && unanswered == 0)
		ereport(LOG, (errmsg("quorum: the postmaster of this server answers again")));
	return unanswered >= FAILED_CHECKS_MAX;
}

/* A standby that lets nobody in helps itself (health_probe.c). */
static bool
postmaster_is_unresponsive(void)
{
	bool		refuses_sessions = pgq_health_probe_poll_failure();

	return postmaster_ignores_signals() || (refuses_sessions && !RecoveryInProgress());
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
 * How often a process has been given the processor; 0 when it sleeps in a way that can be
 * interrupted.
 */
static uint64
context_switches_if_blocked(pid_t pid)
{
	char		path[64];
	char		line[256];
	FILE	   *file;
	char		state = 'S';
	uint64		switches = 1;

	snprintf(path, sizeof(path), "/proc/%d/status", (int) pid);
	file = AllocateFile(path, "r");
	while (file != NULL && fgets(line, sizeof(line), file) != NULL)
	{
		char	   *count = strstr(line, "_ctxt_switches:");

		if (strncmp(line, "State:", 6) == 0)
			state = line[6 + strspn(line + 6, " \t")];
		else if (count != NULL)
			switches += strtoull(count + strlen("_ctxt_switches:"), NULL, 10);
	}
	if (file != NULL)
		FreeFile(file);
	return strchr("TtD", state) != NULL ? switches : 0;
}

/*
 * H232.  Nobody is promoted without its startup process.  One that is stopped, or in a call of
 * the kernel that does not return, gets no turn on a processor between two looks, while one that
 * waits for WAL sleeps otherwise.  Looks are counted for the same reason as questions above.
 */
static bool
startup_process_is_hung(void)
{
	static pid_t pid = 0;
	static uint64 checked_at = 0;
	static uint64 switches = 0;
	static int	stuck_checks = 0;
	uint64		now = pgq_now_mono();
	uint64		interval = (uint64) Max(pgq_lease_duration, HANG_CHECK_INTERVAL_MIN_MS) * 1000;
	uint64		before = switches;
	bool		hung = stuck_checks >= FAILED_CHECKS_MAX;

	if (checked_at != 0 && now - checked_at < interval)
		return hung;
	checked_at = now;
	if (pid == 0 && (pid = find_startup_process_pid()) == 0)
		return false;
	switches = context_switches_if_blocked(pid);
	stuck_checks = switches != 0 && switches == before ? stuck_checks + 1 : 0;
	if (!hung && stuck_checks >= FAILED_CHECKS_MAX)
		ereport(LOG,
				(errmsg("quorum: the startup process of this server has not run for %d ms",
						(int) (stuck_checks * interval / 1000)),
				 errdetail("Nothing is replayed, and this server cannot be promoted: others lead when they can."),
				 errhint("It is stopped, or its disk hangs.")));
	else if (hung && stuck_checks == 0)
		ereport(LOG, (errmsg("quorum: the startup process of this server continues")));
	return stuck_checks >= FAILED_CHECKS_MAX;
}

/* ---------------------------------------------------------------------------------------------- */

static TimeLineID get_newest_timeline_cached(const QuorumFacts *facts, const PgqStreamReport *report);
static bool is_promotable_cached(const QuorumFacts *facts);

static bool
position_is_later(QuorumWalPos a, QuorumWalPos b)
{
	return a.tli != b.tli ? a.tli > b.tli : a.lsn > b.lsn;
}

/* G6.  No lock: what has just changed is seen in the next moment, which is early enough. */
static bool
switchover_would_disrupt_work(void)
{
	bool		occupied = !RecoveryInProgress() &&
		(pgq_shared->restart_plan.database != 0 || pgq_logical_is_bound());

	for (int i = 0; i < max_wal_senders && !occupied; i++)
	{
		const volatile WalSnd *sender = &WalSndCtl->walsnds[i];

		occupied = sender->pid != 0 && sender->state == WALSNDSTATE_BACKUP;
	}
	return occupied;
}

/*
 * W7: what was acknowledged counts at once, whatever a look at the disk says right now.  Nobody
 * waits for the replay of a late member, nor keeps WAL for it that it has.
 */
static void
collect_standby_wal_facts(QuorumFacts *facts, const PgqStreamReport *report)
{
	facts->consistent = report->acked_end.tli != 0 || report->written.tli != 0 ||
		pgq_data_consistent();
	facts->late = pgq_shared->is_delayed;
	if (!facts->late)
		return;
	facts->data_age_us = Max((QuorumTime) pg_atomic_read_u64(&pgq_shared->data_age_us), 1);
	facts->replay_tli = facts->position.tli;
	facts->replay_lsn = facts->position.lsn;
}

/*
 * I1: a member that could serve a stream, and has WAL that fits the leader's.  PostgreSQL sends
 * what a walreceiver has brought, and that of a late member brings nothing.
 */
static bool
can_cascade_wal(const QuorumFacts *facts)
{
	return facts->phase == QUORUM_PHASE_STANDBY && facts->consistent && !facts->late &&
		!facts->diverged && EnableHotStandby && max_wal_senders > 0 && max_replication_slots > 0 &&
		pg_atomic_read_u32(&pgq_shared->rewind_begun) == 0;
}

void
pgq_local_state_collect_facts(QuorumFacts *facts)
{
	PgqStreamReport report;

	memset(facts, 0, sizeof(*facts));
	facts->slots = pgq_failover_slots_cached_hash();
	/* S2: what was acknowledged before the fence is seen by the reads below */
	pg_memory_barrier();
	facts->fence_term = pg_atomic_read_u64(&pgq_shared->fence_term);

	SpinLockAcquire(&pgq_shared->stream_mutex);
	report = pgq_shared->stream;
	SpinLockRelease(&pgq_shared->stream_mutex);

	if (RecoveryInProgress())
	{
		TimeLineID	tli = 0;

		facts->phase = pg_atomic_read_u32(&pgq_shared->local_wal_read) ?
			QUORUM_PHASE_STANDBY : QUORUM_PHASE_STARTING;
		facts->replay_lsn = GetXLogReplayRecPtr(&tli);
		if (facts->replay_lsn != InvalidXLogRecPtr)
		{
			facts->replay_tli = tli;
			facts->position.tli = tli;
			facts->position.lsn = facts->replay_lsn;
		}
		if (position_is_later(report.acked_end, facts->position))
			facts->position = report.acked_end;
		if (position_is_later(report.written, facts->position))
			facts->position = report.written;

		collect_standby_wal_facts(facts, &report);
	}
	else
	{
		facts->phase = QUORUM_PHASE_PRIMARY;
		facts->position.tli = GetWALInsertionTimeLine();
		facts->position.lsn = GetFlushRecPtr(NULL);
		facts->replay_lsn = facts->position.lsn;
		facts->consistent = true;
	}

	/* a stream that was told to go counts no more, even while its process ends */
	facts->streaming = report.connected && !report.must_disconnect && report.term == facts->fence_term;
	if (facts->streaming && report.acking_term == report.term)
	{
		facts->stream_term = report.acking_term;
		facts->stream_flush = report.acked_flush;
	}
	facts->log_damaged = pg_atomic_read_u32(&pgq_shared->wal_damaged) != 0;
	facts->diverged = report.diverged_term != 0 && report.diverged_term == facts->fence_term;

	facts->newest_tli = get_newest_timeline_cached(facts, &report);
	facts->promotable = is_promotable_cached(facts);
	facts->fsync_off = !enableFsync || !fullPageWrites ||
		(facts->phase == QUORUM_PHASE_STANDBY && !pgq_walsync_settled());
	facts->wal_stalled = facts->phase == QUORUM_PHASE_PRIMARY && wal_flush_is_stalled();
	facts->space_low = pgq_disk_space_is_low();
	facts->postmaster_hangs = postmaster_is_unresponsive();
	if (facts->phase != QUORUM_PHASE_PRIMARY && startup_process_is_hung())
		facts->postmaster_hangs = true;
	/* H241: nobody could connect to it as a leader, either */
	if (facts->phase != QUORUM_PHASE_PRIMARY &&
		pg_atomic_read_u32(&pgq_shared->smart_shutdown) != 0)
		facts->postmaster_hangs = true;
	facts->sync_ready = true;
	facts->source = facts->phase == QUORUM_PHASE_PRIMARY ? QUORUM_NO_NODE : report.last_source;
	facts->passes_on = can_cascade_wal(facts);
	facts->occupied = switchover_would_disrupt_work();
}

/*
 * History files come and go with the walreceiver's doings and with promotions, so the
 * directory is read again when one of those moved, or when it has changed, which is asked once a
 * second.
 */
static TimeLineID
get_newest_timeline_cached(const QuorumFacts *facts, const PgqStreamReport *report)
{
	static struct
	{
		TimeLineID	newest;		/* 0 = never looked */
		QuorumPhase phase;
		TimeLineID	position_tli;
		pid_t		pid;
		QuorumTerm	term;
		TimeLineID	tli;
		struct timespec mtime;	/* of pg_wal */
		uint64		checked_at;
	}			cache;
	struct stat st;
	bool		inputs_changed;
	uint64		now = pgq_now_mono();

	inputs_changed = cache.newest == 0 || cache.phase != facts->phase ||
		cache.position_tli != facts->position.tli || cache.pid != report->pid ||
		cache.term != report->term || cache.tli != report->tli;
	if (!inputs_changed && now - cache.checked_at < USECS_PER_SEC)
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

/* R17; the answer depends on nothing but these three. */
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
