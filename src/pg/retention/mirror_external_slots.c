/*
 * mirror_external_slots.c
 *	  Mirror the physical replication slots of external tools on every member.
 *
 * A physical slot exists on one server only.  After a failover, a tool such as pg_receivewal finds
 * no slot on the new leader, which may already have removed the WAL that the tool needs.  Meanwhile
 * the slot on the old leader retains WAL forever (hazard H231).  Each standby therefore keeps a
 * copy of every slot that is listed in quorum.keep_slots and exists on the leader, and advances it
 * to the leader's restart_lsn.
 *
 * The leader's slots are authoritative.  We never create a slot there, and a listed slot that
 * the leader lacks is dropped on the standbys.  A local slot that is in use is left alone.
 *
 * The work is done by a separate background worker, because the quorum worker must not block.  It
 * polls the leader with READ_REPLICATION_SLOT over a short-lived replication connection, which
 * works with a leader of any release.  An error terminates it, and the quorum worker starts a new
 * one.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "libpq-fe.h"
#include "postmaster/interrupt.h"
#include "replication/slot.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "utils/memutils.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/remote_query.h"
#include "retention.h"
#include "shared/lsn_text.h"
#include "stream/follow_leader.h"
#include "stream/slots.h"
#include "wal/old_segments.h"
#include "wal/wal_space_thresholds.h"

#define SYNC_INTERVAL_MS	5000
#define LEADER_TIMEOUT_MS	10000	/* timeout for connecting, and for each command */
#define START_INTERVAL_US	(5 * UINT64CONST(1000000))
#define LOG_INTERVAL_US		(300 * UINT64CONST(1000000))

/* State of a slot on the leader. */
typedef struct LeaderSlot
{
	bool		exists;
	bool		physical;
	XLogRecPtr	restart_lsn;
} LeaderSlot;

static bool should_exit(void);
static void sync_slots_from_leader(void);
static bool read_leader_slot(PGconn *conn, const char *name, LeaderSlot *slot);
static void log_sync_failure(const char *reason);
static void sync_local_slot(const char *name, const LeaderSlot *remote);
static void set_slot_restart_lsn(const char *name, XLogRecPtr lsn);

/* ---- in the quorum worker ---- */

/*
 * Start the slot mirroring worker if it is not running, quorum.keep_slots is set, and this standby
 * has a leader.  Called periodically by the quorum worker.
 */
void
pgq_launch_slot_mirror_worker_if_needed(const QuorumView *view)
{
	static const PgqBgworkerSpec job = {"pg_quorum slots", "pgq_external_slots_main",
	BgWorkerStart_PostmasterStart, false, 0};
	static BackgroundWorkerHandle *process = NULL;
	static uint64 next_start = 0;

	if (pgq_bgworker_is_running(&process))
		return;
	if (pgq_keep_slots == NULL || pgq_keep_slots[0] == '\0' || pgq_now_mono() < next_start ||
		view->role == QUORUM_ROLE_LEADER || view->leader == QUORUM_NO_NODE ||
		view->phase == QUORUM_PHASE_STARTING || XLogRecPtrIsInvalid(GetRedoRecPtr()))
		return;
	next_start = pgq_now_mono() + START_INTERVAL_US;
	if (!pgq_bgworker_start(&job, &process))
		log_sync_failure("no background worker slot is free (max_worker_processes)");
}

/* ---- in the slot mirroring worker ---- */

/*
 * Entry point of the background worker that mirrors the slots in quorum.keep_slots.  Runs until
 * shutdown or promotion, or until the setting is cleared.
 */
void
pgq_external_slots_main(Datum arg)
{
	MemoryContext cycle_context;

	pgq_bgworker_handle_signals(SignalHandlerForShutdownRequest);
	cycle_context = AllocSetContextCreate(TopMemoryContext, "pg_quorum slots", ALLOCSET_DEFAULT_SIZES);
	while (!should_exit())
	{
		MemoryContextSwitchTo(cycle_context);
		sync_slots_from_leader();
		MemoryContextReset(cycle_context);
		pgq_latch_sleep(SYNC_INTERVAL_MS);
	}
	proc_exit(0);
}

/* Process a pending configuration reload, and return true if this worker is no longer needed. */
static bool
should_exit(void)
{
	pgq_reload_config_if_pending();
	return ShutdownRequestPending || pgq_keep_slots[0] == '\0' || !RecoveryInProgress();
}

/* Connect to the leader, and update the local copy of each slot in quorum.keep_slots. */
static void
sync_slots_from_leader(void)
{
	uint64		until = pgq_now_mono() + LEADER_TIMEOUT_MS * UINT64CONST(1000);
	char	   *names = pstrdup(pgq_keep_slots);
	char	   *conninfo = pgq_conninfo_for_leader_replication("pg_quorum_slots");
	PGconn	   *conn;

	if (conninfo == NULL)
		return;					/* there is no leader */
	conn = pgq_remote_connect(conninfo, until);
	if (PQstatus(conn) != CONNECTION_OK)
	{
		if (!ShutdownRequestPending)
			log_sync_failure(conn != NULL ? PQerrorMessage(conn) : "out of memory");
		PQfinish(conn);
		return;
	}
	for (char *name = strtok(names, PGQ_SLOT_SEPARATORS); name != NULL;
		 name = strtok(NULL, PGQ_SLOT_SEPARATORS))
	{
		LeaderSlot	slot = {0};

		if (!read_leader_slot(conn, name, &slot))
			break;
		sync_local_slot(name, &slot);
	}
	PQfinish(conn);
}

/* ---- querying the leader ---- */

/*
 * Read the state of the named slot from the leader.  Returns false if the leader does not respond.
 * If the command fails, as it does for a logical slot, the slot is reported as existing but not
 * physical, and is not mirrored.
 */
static bool
read_leader_slot(PGconn *conn, const char *name, LeaderSlot *slot)
{
	char		command[NAMEDATALEN + 64];
	uint64		until = pgq_now_mono() + LEADER_TIMEOUT_MS * UINT64CONST(1000);
	PGresult   *result;

	snprintf(command, sizeof(command), "READ_REPLICATION_SLOT \"%s\"", name);
	result = pgq_remote_query(conn, command, NULL, until);
	if (result == NULL)
	{
		if (!ShutdownRequestPending)
			log_sync_failure(PQerrorMessage(conn));
		return false;
	}
	slot->exists = PQresultStatus(result) != PGRES_TUPLES_OK || !PQgetisnull(result, 0, 0);
	slot->physical = PQresultStatus(result) == PGRES_TUPLES_OK;
	if (!slot->physical)
		log_sync_failure(PQresultErrorMessage(result));
	else
		slot->restart_lsn = pgq_parse_lsn(PQgetvalue(result, 0, 1));
	PQclear(result);
	return true;
}

/* Log why the slots could not be mirrored, at most once per LOG_INTERVAL_US. */
static void
log_sync_failure(const char *reason)
{
	static uint64 next = 0;

	if (pgq_now_mono() < next)
		return;
	next = pgq_now_mono() + LOG_INTERVAL_US;
	ereport(LOG,
			(errmsg("quorum: could not maintain the replication slots in quorum.keep_slots on this member: %s",
					pchomp(reason)),
			 errdetail("The attempt is repeated automatically. Until it succeeds, the copies of "
					   "these slots on this member may be missing or outdated.")));
}

/* ---- maintaining the local slots ---- */

/* Create, drop or advance the local slot so that it matches the leader's slot. */
static void
sync_local_slot(const char *name, const LeaderSlot *remote)
{
	ReplicationSlot local = {0};
	bool		exists = pgq_slots_copy(name, &local);

	/* PostgreSQL 15 cannot tell this from a slot that reserves no WAL. */
	bool		invalidated = exists && pgq_slot_is_invalidated(&local);
	bool		in_use = exists && (!SlotIsPhysical(&local) || pgq_slot_active_pid(&local) != 0);
	bool		reserves_wal = remote->exists && !XLogRecPtrIsInvalid(remote->restart_lsn);
	XLogRecPtr	wanted;
	PgqWalSpace space;

	if (in_use || (remote->exists && !remote->physical))
		return;
	pgq_wal_get_free_space_and_thresholds(&space);
	if (invalidated && space.free_bytes < space.low_threshold)
		return;					/* invalidated to free disk space; leave it so (rule O2) */
	if (exists &&
		(!remote->exists || (reserves_wal && invalidated) ||
		 (remote->exists && !reserves_wal && !XLogRecPtrIsInvalid(local.data.restart_lsn))))
	{
		ReplicationSlotDrop(name, true);
		exists = false;
		local.data.restart_lsn = InvalidXLogRecPtr;
	}
	if (!remote->exists)
		return;
	if (!exists)
	{
		pgq_slot_create_physical(name);
		ReplicationSlotSave();
		ReplicationSlotRelease();
	}
	if (!reserves_wal)
		return;

	/*
	 * Do not advance the slot past the local redo pointer.  Holding it there costs nothing, because
	 * newer WAL is retained anyway.  And if the slot's client has received WAL that the next leader
	 * lacks, it will need to restart from an earlier position.
	 */
	wanted = Min(remote->restart_lsn, GetRedoRecPtr());
	if (local.data.restart_lsn / wal_segment_size != wanted / wal_segment_size)
		set_slot_restart_lsn(name, wanted);
}

/*
 * Set the slot's restart_lsn to lsn, or to the start of the oldest segment in pg_wal if that is
 * later.  The checkpointer may remove WAL before the new value takes effect, so we check afterwards
 * and retry, as ReplicationSlotReserveWal() does.
 */
static void
set_slot_restart_lsn(const char *name, XLogRecPtr lsn)
{
	XLogSegNo	oldest;

	pgq_slot_acquire_nowait(name);
	pgq_slots_give_rows_free();
	for (;;)
	{
		SpinLockAcquire(&MyReplicationSlot->mutex);
		MyReplicationSlot->data.restart_lsn = lsn;
		SpinLockRelease(&MyReplicationSlot->mutex);
		ReplicationSlotMarkDirty();
		ReplicationSlotSave();
		ReplicationSlotsComputeRequiredLSN();

		oldest = pgq_oldest_available_segment();
		if (lsn / wal_segment_size >= oldest)
			break;
		XLogSegNoOffsetToRecPtr(oldest, 0, wal_segment_size, lsn);
	}
	ReplicationSlotRelease();
}
