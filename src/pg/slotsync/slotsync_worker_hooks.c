/*
 * slotsync_worker_hooks.c
 *	  Keep PostgreSQL's slot sync worker effective across leader changes (version 17 and later).
 *
 * The slot sync worker periodically queries the leader's failover slots.  By itself it has three
 * weaknesses, each of which can lose a slot in a failover (rule T8; hazards H98, H290):
 *
 * - It exits when it loses the leader, and is restarted only after ten seconds or more.
 * - It makes a new synchronized slot persistent only after the subscriber has advanced far enough,
 *   which takes 15 seconds or never happens.
 * - It fails on a slot that this server already has from its time as the leader.
 *
 * We therefore wrap walrcv_exec() in that process.  The wrapper reconnects to the next leader, and
 * turns a former leader's slots into synchronized slots.  It also creates new synchronized slots
 * itself, with the catalog_xmin and the serialized snapshot of the leader's slot, so that
 * PostgreSQL has nothing to wait for.
 *
 * The slot sync worker's PID is kept in shared memory, so that the quorum worker can wake it, and
 * terminate it before a promotion (hazard H291).
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "slotsync.h"
#include "wal/old_segments.h"

#ifdef PGQ_HAVE_SLOT_SYNC

#include <signal.h>
#include <unistd.h>

#include "access/transam.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "base/files.h"
#include "catalog/pg_database.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"

#define SNAPSHOT_DIR		"pg_logical/snapshots"
#define SNAPSHOT_MAX_BYTES	"67108864"
#define LEADER_TIMEOUT_US	(30 * UINT64CONST(1000000))	/* how long to wait for a leader before the
														 * worker fails */
#define RECEIVE_TIMEOUT_US	(3 * UINT64CONST(1000000))	/* how long to wait for the leader's flushed
														 * WAL to arrive */
#define LEADER_POLL_MS		50
#define RECEIVE_POLL_MS		5

#define WAKEUP_INITIAL_US	(300 * UINT64CONST(1000))
#define WAKEUP_MAX_US		(30 * UINT64CONST(1000000))

/* A failover slot as reported by the leader's pg_replication_slots. */
typedef struct LeaderSlot
{
	char	   *name;
	char	   *plugin;
	char	   *database;
	XLogRecPtr	restart_lsn;
	XLogRecPtr	confirmed_flush_lsn;
	TransactionId catalog_xmin;
	bool		two_phase;
	bool		just_created;	/* we created the local slot in this sync cycle */
} LeaderSlot;

/* Shared memory: PID of the slot sync worker, or 0.  The quorum worker uses it to send signals. */
typedef struct SlotSyncShared
{
	pg_atomic_uint32 pid;
} SlotSyncShared;

static SlotSyncShared *shared;
static const WalReceiverFunctionsType *real_functions;

/* Connection state of the slot sync worker. */
static WalReceiverConn *conn;	/* current connection; PostgreSQL knows only first_conn */
static WalReceiverConn *first_conn;
static QuorumTerm leader_term;	/* term of the leader that conn leads to */

/* ---- connection to the leader ---- */

static void
clear_worker_pid(int code, Datum arg)
{
	(void) code;
	(void) arg;
	pg_atomic_write_u32(&shared->pid, 0);
}

/*
 * Return false if the slot sync worker should stop waiting: at shutdown, or if this member has been
 * elected, because the promotion waits for this process to exit.  Sets *term_out to the leader's
 * term, or to 0 if no leader is known.
 *
 * We keep waiting if no leader is known, which is normal right after server start.  If the worker
 * exited, PostgreSQL would take ten seconds to restart it.
 */
static bool
should_keep_syncing(QuorumTerm *term_out)
{
	static QuorumView view;
	bool		known = pgq_shmem_copy_view(&view);

	*term_out = known && view.leader != QUORUM_NO_NODE ? view.term : 0;
	return !ShutdownRequestPending && (!known || view.role != QUORUM_ROLE_LEADER);
}

/*
 * In the slot sync worker, register its PID and wait up to LEADER_TIMEOUT_US until a leader is
 * known.  Does nothing in other processes.  Call before connecting to the leader.
 */
void
pgq_slotsync_wait_for_leader(void)
{
	uint64		until = pgq_now_mono() + LEADER_TIMEOUT_US;

	if (!AmLogicalSlotSyncWorkerProcess())
		return;
	if (pg_atomic_read_u32(&shared->pid) != (uint32) MyProcPid)
	{
		pg_atomic_write_u32(&shared->pid, (uint32) MyProcPid);
		before_shmem_exit(clear_worker_pid, (Datum) 0);
	}
	while (should_keep_syncing(&leader_term) && leader_term == 0 && pgq_now_mono() < until)
		pgq_latch_sleep(LEADER_POLL_MS);
}

/*
 * Run a query that returns one text value on the leader.  Returns the palloc'd value, an empty
 * string for SQL NULL, or NULL if the query or the connection failed.
 */
static char *
query_leader_value(const char *sql)
{
	Oid			type = TEXTOID;
	WalRcvExecResult *result = (real_functions->walrcv_exec) (conn, sql, 1, &type);
	char	   *value = NULL;

	if (result->status == WALRCV_OK_TUPLES)
	{
		TupleTableSlot *row = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);
		bool		null = true;
		Datum		field = 0;

		if (tuplestore_gettupleslot(result->tuplestore, true, false, row))
			field = slot_getattr(row, 1, &null);
		value = null ? pstrdup("") : TextDatumGetCString(field);
		ExecDropSingleTupleTableSlot(row);
	}
	walrcv_clear_result(result);
	return value;
}

/*
 * Replace conn by a new connection to the current leader; on failure, keep the old one.  The
 * connection is allocated in TopMemoryContext, because it must outlive the current transaction.
 */
static void
reconnect_to_leader(void)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	char	   *error = NULL;
	WalReceiverConn *next = (WalReceiverFunctions->walrcv_connect) (PrimaryConnInfo, false, false,
																	false, "slotsync worker", &error);

	MemoryContextSwitchTo(caller);
	if (next == NULL)
		return;
	if (conn != first_conn)
		(real_functions->walrcv_disconnect) (conn);
	conn = next;
}

/*
 * Wait until conn is connected to the current leader and that leader has been promoted,
 * reconnecting as needed.  On timeout we simply return, and PostgreSQL's own query reports the
 * problem.
 */
static void
wait_for_promoted_leader(void)
{
	uint64		until = pgq_now_mono() + LEADER_TIMEOUT_US;
	QuorumTerm	current_term;

	while (should_keep_syncing(&current_term) && pgq_now_mono() < until)
	{
		char	   *in_recovery = current_term != leader_term ? NULL :
			query_leader_value("SELECT pg_catalog.pg_is_in_recovery()::text");

		if (in_recovery != NULL && strcmp(in_recovery, "false") == 0)
			return;
		pgq_latch_sleep(LEADER_POLL_MS);
		if (in_recovery == NULL)
			reconnect_to_leader();
	}
}

/* ---- reading the leader's slots ---- */

/*
 * Set *slots to a list of LeaderSlot for the leader's valid, non-temporary failover slots.  Returns
 * false if the query fails.
 */
static bool
fetch_leader_slots(List **slots)
{
	static const char sql[] =
		"SELECT slot_name::text, plugin::text, database::text, restart_lsn, confirmed_flush_lsn,"
		" catalog_xmin, two_phase FROM pg_catalog.pg_replication_slots"
		" WHERE failover AND NOT temporary AND invalidation_reason IS NULL AND restart_lsn IS NOT NULL"
		" AND confirmed_flush_lsn IS NOT NULL AND catalog_xmin IS NOT NULL";
	static const Oid types[] = {TEXTOID, TEXTOID, TEXTOID, LSNOID, LSNOID, XIDOID, BOOLOID};
	WalRcvExecResult *result = (real_functions->walrcv_exec) (conn, sql, lengthof(types), types);
	TupleTableSlot *row;

	*slots = NIL;
	if (result->status != WALRCV_OK_TUPLES)
	{
		walrcv_clear_result(result);
		return false;
	}
	row = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);
	while (tuplestore_gettupleslot(result->tuplestore, true, false, row))
	{
		LeaderSlot *slot = palloc0(sizeof(*slot));

		slot_getallattrs(row);
		slot->name = TextDatumGetCString(row->tts_values[0]);
		slot->plugin = TextDatumGetCString(row->tts_values[1]);
		slot->database = TextDatumGetCString(row->tts_values[2]);
		slot->restart_lsn = DatumGetLSN(row->tts_values[3]);
		slot->confirmed_flush_lsn = DatumGetLSN(row->tts_values[4]);
		slot->catalog_xmin = DatumGetTransactionId(row->tts_values[5]);
		slot->two_phase = DatumGetBool(row->tts_values[6]);
		*slots = lappend(*slots, slot);
		ExecClearTuple(row);
	}
	ExecDropSingleTupleTableSlot(row);
	walrcv_clear_result(result);
	return true;
}

static const LeaderSlot *
find_slot_by_name(const List *slots, const char *name)
{
	ListCell   *cell;

	foreach(cell, slots)
	{
		const LeaderSlot *slot = lfirst(cell);

		if (strcmp(slot->name, name) == 0)
			return slot;
	}
	return NULL;
}

/* ---- slots left over from this server's time as the leader ---- */

/*
 * Turn a slot of this former leader into a synchronized slot.  That is safe because the slot has
 * retained its WAL and catalog rows all along, and PostgreSQL invalidates it if that ceases to be
 * true.
 */
static void
mark_slot_synced(ReplicationSlot *slot)
{
	SpinLockAcquire(&slot->mutex);
	slot->data.synced = true;
	slot->just_dirtied = true;
	slot->dirty = true;
	SpinLockRelease(&slot->mutex);
}

/*
 * Handle the logical slots that remain from this server's time as the leader.  A valid failover
 * slot that the leader also has becomes a synchronized slot, and any other failover slot is
 * dropped.
 *
 * A slot without failover, as left by release 1.2, is dropped if the leader has a slot of the same
 * name.  Otherwise PostgreSQL's synchronization would fail on it in every cycle, before reaching
 * the remaining slots.  Slots that were created on this standby are kept.
 */
static void
adopt_or_drop_former_slots(const List *leader_slots)
{
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		bool		unsynced;
		bool		former;
		bool		must_drop;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		unsynced = slot->in_use && SlotIsLogical(slot) && !pgq_slot_is_synced(slot) &&
			slot->data.persistency == RS_PERSISTENT && pgq_slot_active_pid(slot) == 0 &&
			!pgq_slot_was_created_on_standby(NameStr(slot->data.name));
		former = unsynced && pgq_slot_is_unsynced_failover(slot);
		must_drop = former && pgq_slot_is_invalidated(slot);
		strlcpy(name, NameStr(slot->data.name), sizeof(name));
		if (former && !must_drop && find_slot_by_name(leader_slots, name) != NULL)
			mark_slot_synced(slot);
		else
			must_drop = former || (unsynced && find_slot_by_name(leader_slots, name) != NULL);
		LWLockRelease(ReplicationSlotControlLock);
		if (!must_drop)
			continue;
		ReplicationSlotDrop(name, true);
		ereport(LOG, (errmsg("quorum: dropped the logical slot \"%s\" of a former leader", name)));
	}
}

/*
 * Append conditions to the query that exclude each leader slot whose name is used by a slot created
 * on this standby.  PostgreSQL's synchronization would fail on such a conflict.
 */
static void
exclude_conflicting_slots(StringInfo query, const List *leader_slots)
{
	static bool logged = false;
	ListCell   *cell;

	foreach(cell, leader_slots)
	{
		const LeaderSlot *slot = lfirst(cell);

		if (!pgq_slot_was_created_on_standby(slot->name))
			continue;
		appendStringInfo(query, " AND slot_name <> %s", quote_literal_cstr(slot->name));
		if (!logged)
			ereport(LOG,
					(errmsg("quorum: the logical slot \"%s\" of the leader is not copied: this standby has one of that name for its own readers",
							slot->name),
					 errhint("Drop the one that nobody reads.")));
		logged = true;
	}
}

/*
 * Return a palloc'd variant of PostgreSQL's slot query that never reports a confirmed_flush_lsn
 * older than the local slot's, and that omits slots with conflicting names.
 *
 * A new leader's slot may be slightly behind the local one until its subscriber reconnects, and
 * PostgreSQL would treat that as an error.
 */
static char *
rewrite_slot_query(const char *query, const List *leader_slots)
{
	static const char column[] = "confirmed_flush_lsn";
	const char *at = strstr(query, column);
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	appendBinaryStringInfo(&text, query, (int) (at - query));
	appendStringInfoString(&text, "greatest(confirmed_flush_lsn, CASE slot_name::text");
	foreach(cell, leader_slots)
	{
		const LeaderSlot *slot = lfirst(cell);
		ReplicationSlot *local = SearchNamedReplicationSlot(slot->name, true);

		if (local != NULL && local->data.confirmed_flush > slot->confirmed_flush_lsn)
			appendStringInfo(&text, " WHEN %s THEN '%X/%X'::pg_catalog.pg_lsn",
							 quote_literal_cstr(slot->name),
							 LSN_FORMAT_ARGS(local->data.confirmed_flush));
	}
	appendStringInfo(&text, " WHEN '' THEN NULL::pg_catalog.pg_lsn END)%s",
					 at + strlen(column));
	exclude_conflicting_slots(&text, leader_slots);
	return text.data;
}

/* ---- creating new synchronized slots ---- */

static void
drop_temporary_synced_slot(const char *name)
{
	pgq_slot_acquire_nowait(name);
	pgq_slot_drop_acquired();
}

/*
 * Create a temporary synchronized slot with the restart_lsn and catalog_xmin of the leader's slot.
 * The caller must then verify it with is_catalog_xmin_unchanged() and has_wal_for_slot().
 *
 * PostgreSQL would start from the standby's current xmin horizon instead, and wait until the
 * leader's slot has advanced that far.
 */
static void
create_synced_slot(LeaderSlot *slot)
{
	Oid			database = get_database_oid(slot->database, true);
	NameData	plugin;

	if (!OidIsValid(database))
		return;					/* CREATE DATABASE has not been replayed yet */
	LockSharedObject(DatabaseRelationId, database, 0, AccessShareLock);
	if (get_database_oid(slot->database, true) != database)
	{
		/* DROP DATABASE was replayed before we got the lock. */
		UnlockSharedObject(DatabaseRelationId, database, 0, AccessShareLock);
		return;
	}
	namestrcpy(&plugin, slot->plugin);
	pgq_slot_create_synced(slot->name, slot->two_phase);
	SpinLockAcquire(&MyReplicationSlot->mutex);
	MyReplicationSlot->data.database = database;
	MyReplicationSlot->data.plugin = plugin;
	MyReplicationSlot->data.restart_lsn = slot->restart_lsn;
	SpinLockRelease(&MyReplicationSlot->mutex);
	ReplicationSlotsComputeRequiredLSN();

	SpinLockAcquire(&MyReplicationSlot->mutex);
	MyReplicationSlot->effective_catalog_xmin = slot->catalog_xmin;
	MyReplicationSlot->data.catalog_xmin = slot->catalog_xmin;
	SpinLockRelease(&MyReplicationSlot->mutex);
	ReplicationSlotsComputeRequiredXmin(false);
	ReplicationSlotRelease();
	UnlockSharedObject(DatabaseRelationId, database, 0, AccessShareLock);
	slot->just_created = true;
}

/* Return true if the local pg_wal still has the WAL from the slot's restart_lsn on. */
static bool
has_wal_for_slot(const LeaderSlot *slot)
{
	XLogSegNo	segment;

	XLByteToSeg(slot->restart_lsn, segment, wal_segment_size);
	return segment >= pgq_oldest_available_segment();
}

/*
 * Return true if the leader's slot still has the same catalog_xmin in "refetched", a list read
 * after the local slot was created.
 *
 * If so, the catalog rows that the local slot needs still exist here.  The leader's slot has
 * protected them the whole time, so the WAL that we replayed before creating the local slot cannot
 * have removed them.  If later replay removes them, PostgreSQL invalidates the local slot.
 */
static bool
is_catalog_xmin_unchanged(const LeaderSlot *slot, const List *refetched)
{
	const LeaderSlot *current = find_slot_by_name(refetched, slot->name);

	return current != NULL && current->catalog_xmin == slot->catalog_xmin;
}

/*
 * Copy the leader's serialized snapshot for the slot's restart_lsn into pg_logical/snapshots,
 * unless it is there already.  The snapshot tells decoding which transactions were running at that
 * LSN.  Failure to fetch or write it is ignored.
 */
static void
fetch_snapshot(const LeaderSlot *slot)
{
	char		path[MAXPGPATH];
	char	   *hex;
	char	   *bytes;
	size_t		length;

	snprintf(path, sizeof(path), SNAPSHOT_DIR "/%X-%X.snap", LSN_FORMAT_ARGS(slot->restart_lsn));
	if (access(path, F_OK) == 0)
		return;
	hex = query_leader_value(psprintf("SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file('%s', 0, "
									  SNAPSHOT_MAX_BYTES ", true), 'hex')", path));
	if (hex == NULL || hex[0] == '\0')
		return;
	length = strlen(hex) / 2;
	bytes = palloc(length);
	(void) hex_decode(hex, strlen(hex), bytes);
	(void) pgq_file_try_replace(path, bytes, length);
}

/*
 * Return true if the local slot is a temporary synchronized slot with a newer catalog_xmin than the
 * leader's slot, and should be recreated.
 *
 * Such a slot arises if we dropped our own copy because the leader's slot advanced while we created
 * it.  PostgreSQL then creates the slot itself, and cannot make it persistent until the subscriber
 * has advanced.  We keep that slot if the WAL that the leader's slot needs is gone here, because a
 * replacement would start even later.
 */
static bool
is_ahead_of_leader_slot(const ReplicationSlot *local, const LeaderSlot *slot)
{
	return local->data.persistency == RS_TEMPORARY && pgq_slot_is_synced(local) &&
		TransactionIdPrecedes(slot->catalog_xmin, local->data.catalog_xmin) &&
		has_wal_for_slot(slot);
}

/*
 * Create a synchronized slot for each leader slot that has none here, and fetch the snapshots.  New
 * slots whose catalog rows or WAL may already be gone are dropped again.
 */
static void
create_missing_synced_slots(List *leader_slots)
{
	List	   *refetched = NIL;
	ListCell   *cell;
	bool		any = false;

	foreach(cell, leader_slots)
	{
		LeaderSlot *slot = lfirst(cell);
		ReplicationSlot *local = SearchNamedReplicationSlot(slot->name, true);

		if (local != NULL && is_ahead_of_leader_slot(local, slot))
		{
			drop_temporary_synced_slot(slot->name);
			local = NULL;
		}
		if (local == NULL)
			create_synced_slot(slot);
		if (local == NULL || local->data.persistency == RS_TEMPORARY)
			fetch_snapshot(slot);
		any = any || slot->just_created;
	}
	if (any)
		(void) fetch_leader_slots(&refetched);
	foreach(cell, leader_slots)
	{
		const LeaderSlot *slot = lfirst(cell);

		if (slot->just_created &&
			(!is_catalog_xmin_unchanged(slot, refetched) || !has_wal_for_slot(slot)))
			drop_temporary_synced_slot(slot->name);
	}
}

/* ---- wrapper for walrcv_exec() ---- */

/*
 * Wait up to RECEIVE_TIMEOUT_US until this standby has received all WAL that the leader has
 * flushed.  That includes the confirmed_flush_lsn of every slot that the leader has just reported.
 */
static void
wait_for_leader_wal(void)
{
	char	   *text = query_leader_value("SELECT pg_catalog.pg_current_wal_flush_lsn()::text");
	uint64		until = pgq_now_mono() + RECEIVE_TIMEOUT_US;
	XLogRecPtr	end;
	QuorumTerm	current_term;

	if (text == NULL || text[0] == '\0')
		return;
	end = DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(text)));
	while (GetWalRcvFlushRecPtr(NULL, NULL) < end && should_keep_syncing(&current_term) &&
		   current_term == leader_term && pgq_now_mono() < until)
		pgq_latch_sleep(RECEIVE_POLL_MS);
}

/*
 * Wrapper for walrcv_exec().  In the slot sync worker of a member, run the query on the current
 * leader.  If it is PostgreSQL's query for the failover slots, prepare the local slots first and
 * adjust the query.
 */
static WalRcvExecResult *
slotsync_exec(WalReceiverConn *given_conn, const char *query, const int count, const Oid *types)
{
	WalRcvExecResult *result;
	List	   *leader_slots;

	if (!AmLogicalSlotSyncWorkerProcess() || !pgq_is_member())
		return (real_functions->walrcv_exec) (given_conn, query, count, types);
	if (first_conn == NULL)
		first_conn = conn = given_conn;
	wait_for_promoted_leader();
	if (strstr(query, "confirmed_flush_lsn") == NULL)
		return (real_functions->walrcv_exec) (conn, query, count, types);
	if (!fetch_leader_slots(&leader_slots))
		return (real_functions->walrcv_exec) (conn, query, count, types);
	adopt_or_drop_former_slots(leader_slots);
	create_missing_synced_slots(leader_slots);
	result = (real_functions->walrcv_exec) (conn, rewrite_slot_query(query, leader_slots), count,
											types);
	wait_for_leader_wal();
	return result;
}

/*
 * Install our walrcv_exec() wrapper in the given function table, and request shared memory.  Called
 * from _PG_init() in the postmaster.
 */
void
pgq_slotsync_install_walrcv_exec_wrapper(WalReceiverFunctionsType *functions)
{
	static const PgqBlock block = {"pg_quorum logical", &shared, sizeof(SlotSyncShared), 0, NULL};
	static WalReceiverFunctionsType before;

	pgq_shmem_register_block(&block);
	pgq_slotsync_register_shmem_and_log_hooks();
	before = *functions;
	real_functions = &before;
	functions->walrcv_exec = slotsync_exec;
}

/* ---- in the quorum worker ---- */

/*
 * Wake the slot sync worker, with exponential backoff, while the local failover slots differ from
 * the leader's.  Also turns synchronization on if needed.  leader_hash is the sum of the name
 * hashes of the leader's failover slots.  Called by the quorum worker on a standby.
 */
void
pgq_slotsync_wake_if_outdated(uint64 leader_hash)
{
	static uint64 last_leader_hash = 0;
	static uint64 last_local_hash = 0;
	static uint64 next = 0;
	static uint64 interval_us = WAKEUP_INITIAL_US;
	uint64		local = pgq_failover_slots_cached_hash();
	pid_t		pid = (pid_t) pg_atomic_read_u32(&shared->pid);

	pgq_slotsync_enable_if_needed(leader_hash != 0);
	if (leader_hash != last_leader_hash || local != last_local_hash)
		interval_us = WAKEUP_INITIAL_US;
	last_leader_hash = leader_hash;
	last_local_hash = local;
	if (leader_hash == local || pid == 0 || pgq_now_mono() < next)
		return;
	next = pgq_now_mono() + interval_us;
	interval_us = Min(2 * interval_us, WAKEUP_MAX_US);
	/* PostgreSQL's SIGUSR1 handler sets the latch, which ends the worker's sleep. */
	(void) kill(pid, SIGUSR1);
}

/*
 * Terminate the slot sync worker.  The quorum worker calls this before a promotion, which would
 * otherwise wait for a process that may be blocked on the failed leader.
 */
void
pgq_slotsync_terminate_worker(void)
{
	pid_t		pid = (pid_t) pg_atomic_read_u32(&shared->pid);

	if (pid != 0)
		(void) kill(pid, SIGTERM);
}

#else

/* Before PostgreSQL 17 there is no slot sync worker, so there is nothing to set up. */
void
pgq_slotsync_install_walrcv_exec_wrapper(WalReceiverFunctionsType *functions)
{
	(void) functions;
}

/* No-op before PostgreSQL 17, which introduced the slot sync worker. */
void
pgq_slotsync_wait_for_leader(void)
{
}

/* No-op before PostgreSQL 17, which introduced the slot sync worker. */
void
pgq_slotsync_wake_if_outdated(uint64 leader_hash)
{
	(void) leader_hash;
}

/* No-op before PostgreSQL 17, which introduced the slot sync worker. */
void
pgq_slotsync_terminate_worker(void)
{
}
#endif
