/*
 * builtin_slotsync.c
 *	  Run PostgreSQL's slot sync worker only while the leader writes no slot records.
 *
 * A leader of release 1.3 or earlier does not log its slots.  On PostgreSQL 17 and later, it
 * expects the standbys to copy them with the slot sync worker, so we do that during a rolling
 * upgrade.  With any other leader the worker must not touch our copies, even if the configuration
 * enables it.  It then waits before it connects.
 *
 * If sync_replication_slots is on but a prerequisite is missing, the postmaster logs that in every
 * iteration of its main loop, for example at each connection.  A reload may have turned
 * hot_standby_feedback off.  From PostgreSQL 19 on, synchronization also requires wal_level =
 * logical or a leader with a logical slot.  The postmaster takes a lock to check that, and the
 * server crashes if a promotion holds the lock at that moment.
 *
 * So the postmaster turns the setting off after the first such message.  When the worker is needed,
 * the quorum worker sets a flag in shared memory and sends SIGHUP, and the postmaster turns the
 * setting on.  We change only the default value; an explicit sync_replication_slots in the
 * configuration takes precedence.  The same holds for hot_standby_feedback, which the worker
 * requires: its default is on only while the worker is needed.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/log_event_watch.h"
#include "base/shmem.h"
#include "slot_record.h"
#include "slotsync.h"

#ifdef PGQ_HAVE_SLOT_SYNC

#include <signal.h>

#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "replication/slotsync.h"
#include "storage/ipc.h"

#define RETRY_INITIAL_US	(1 * UINT64CONST(1000000))	/* delay between requests to turn it on;
														 * doubled each time */
#define RETRY_MAX_US		(60 * UINT64CONST(1000000))
#define FIRST_RECORD_US		(3 * UINT64CONST(1000000))	/* how long to wait for a slot record */
#define POLL_MS				100

typedef enum SlotSyncState
{
	SLOTSYNC_OFF,
	SLOTSYNC_REQUESTED,			/* the postmaster turns it on at the next reload */
	SLOTSYNC_ON
} SlotSyncState;

typedef struct BuiltinSlotSyncShared
{
	pg_atomic_uint32 state;		/* SlotSyncState */
	pg_atomic_uint32 needed;	/* the leader has slots, and does not log them */
	pg_atomic_uint32 record_tli;	/* timeline of the last slot record that was replayed */
	pg_atomic_uint32 pid;		/* of the slot sync worker, or 0 */
} BuiltinSlotSyncShared;

static BuiltinSlotSyncShared *shared;

/* Change the default of sync_replication_slots in the postmaster, and publish the new state. */
static void
set_sync_replication_slots(SlotSyncState new_state)
{
	pg_atomic_write_u32(&shared->state, new_state);
	SetConfigOption("sync_replication_slots", new_state == SLOTSYNC_ON ? "on" : "off", PGC_POSTMASTER,
					PGC_S_DYNAMIC_DEFAULT);
}

/* Turn synchronization off when the postmaster logs that a prerequisite is missing. */
static void
on_slotsync_config_error(const char *message)
{
	set_sync_replication_slots(SLOTSYNC_OFF);
}

/* At a reload in the postmaster, turn synchronization on or off as the quorum worker requests. */
static void
on_config_reload(const char *message)
{
	pgq_builtin_slotsync_set_feedback_default();
	if (pg_atomic_read_u32(&shared->needed) == 0)
		set_sync_replication_slots(SLOTSYNC_OFF);
	else if (pg_atomic_read_u32(&shared->state) == SLOTSYNC_REQUESTED)
		set_sync_replication_slots(SLOTSYNC_ON);
}

static void
enable_setting_if_needed(bool needed)
{
	static uint64 next = 0;
	static uint64 retry_us = RETRY_INITIAL_US;

	pgq_builtin_slotsync_set_feedback_default();
	if (!needed || pg_atomic_read_u32(&shared->state) == SLOTSYNC_ON)
		retry_us = RETRY_INITIAL_US;
	else if (pgq_now_mono() >= next && hot_standby_feedback && pgq_keep_logical_slots)
	{
		next = pgq_now_mono() + retry_us;
		retry_us = Min(2 * retry_us, RETRY_MAX_US);
		pg_atomic_write_u32(&shared->state, SLOTSYNC_REQUESTED);
		(void) kill(PostmasterPid, SIGHUP);
	}
}

/* Return true if this standby has replayed the leader's timeline for a while without a record. */
static bool
leader_does_not_log_slots(const QuorumView *view)
{
	static uint64 since = 0;
	TimeLineID	replay_tli;

	(void) GetXLogReplayRecPtr(&replay_tli);
	if (view->role != QUORUM_ROLE_FOLLOWER || view->leader == QUORUM_NO_NODE ||
		replay_tli != view->term || pg_atomic_read_u32(&shared->record_tli) == view->term)
		since = 0;
	else if (since == 0)
		since = pgq_now_mono();
	return since != 0 && pgq_now_mono() >= since + FIRST_RECORD_US;
}

/*
 * Turn the failover slots of a former leader into synchronized slots, because the slot sync worker
 * fails on them otherwise.  PostgreSQL invalidates them if replay removes their catalog rows.
 */
static void
adopt_own_failover_slots(void)
{
	Assert(MyProcPid == pgq_shared->worker_pid);
	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		SpinLockAcquire(&slot->mutex);
		if (slot->in_use && slot->data.failover && !slot->data.synced)
			slot->data.synced = slot->just_dirtied = slot->dirty = true;
		SpinLockRelease(&slot->mutex);
	}
	LWLockRelease(ReplicationSlotControlLock);
}

static void
clear_worker_pid(int code, Datum arg)
{
	pg_atomic_write_u32(&shared->pid, 0);
}
#endif

/*
 * Request shared memory and register the log message handlers.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_builtin_slotsync_init(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	static const PgqBlock block = {"pg_quorum slot sync", &shared, sizeof(*shared), 0, NULL};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_SLOTSYNC_CONFIG, on_slotsync_config_error);
	pgq_log_watch_register(PGQ_LOG_EVENT_RELOAD, on_config_reload);
#endif
}

/*
 * Make hot_standby_feedback default to on in this process exactly while the slot sync worker is
 * needed.  Called in the postmaster, the quorum worker and the walreceiver.
 */
void
pgq_builtin_slotsync_set_feedback_default(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	static bool is_on = false;

	if (is_on == (pg_atomic_read_u32(&shared->needed) != 0 && pgq_keep_logical_slots))
		return;
	is_on = !is_on;
	SetConfigOption("hot_standby_feedback", is_on ? "on" : "off", PGC_POSTMASTER,
					PGC_S_DYNAMIC_DEFAULT);
#endif
}

/* Note that the leader of this timeline logs its slots.  Called in the startup process. */
void
pgq_builtin_slotsync_note_slot_record(TimeLineID tli)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	pg_atomic_write_u32(&shared->record_tli, tli);
#endif
}

/*
 * Start or stop the slot sync worker as needed.  Called periodically by the quorum worker on a
 * standby.
 */
void
pgq_builtin_slotsync_update(const QuorumView *view)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	/* The worker must also drop our copies after the leader has dropped its last slot. */
	bool		needed = leader_does_not_log_slots(view) && pgq_slotsync_is_configured() &&
		(view->slots != 0 || pgq_failover_slots_cached_hash() != 0);

	if (needed)
		adopt_own_failover_slots();
	if (pg_atomic_exchange_u32(&shared->needed, needed) != 0 && !needed)
	{
		pgq_builtin_slotsync_terminate_worker();
		(void) kill(PostmasterPid, SIGHUP);
	}
	enable_setting_if_needed(needed);
#endif
}

/*
 * In the slot sync worker, wait until it is needed.  Exits at a promotion, which waits for this
 * process, and if the setting is turned off.  Does nothing in other processes.
 */
void
pgq_builtin_slotsync_wait_until_needed(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	if (!AmLogicalSlotSyncWorkerProcess())
		return;
	if (pg_atomic_exchange_u32(&shared->pid, (uint32) MyProcPid) != (uint32) MyProcPid)
		before_shmem_exit(clear_worker_pid, (Datum) 0);
	while (pg_atomic_read_u32(&shared->needed) == 0)
	{
		pgq_reload_config_if_pending();
		if (ShutdownRequestPending || PromoteIsTriggered() || !sync_replication_slots)
			proc_exit(0);
		pgq_latch_sleep(POLL_MS);
	}
#endif
}

/*
 * Terminate the slot sync worker.  The quorum worker also calls this before a promotion, which
 * would otherwise wait for a process that may be blocked on the failed leader (hazard H291).
 */
void
pgq_builtin_slotsync_terminate_worker(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	pid_t		pid = (pid_t) pg_atomic_read_u32(&shared->pid);

	if (pid != 0)
		(void) kill(pid, SIGTERM);
#endif
}
