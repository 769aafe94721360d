/*
 * slotsync_worker.c
 *	  Helps PostgreSQL's process that copies logical slots from the leader (17).
 *
 * That process asks the leader for its slots now and then.  It ends when it loses its leader, and
 * comes back after ten seconds or more.  It takes a new slot for ready when its subscriber has gone
 * on far enough, after 15 seconds or never, and refuses one that this server had when it led.  A
 * change of the leader meanwhile loses the slot.
 *
 * So this sits between that process and its connection.  It goes over to the next leader, lets the
 * slots of a former leader count as copies, and makes new ones with what PostgreSQL would wait for:
 * the same catalog rows, and the snapshot of the leader for where decoding begins.
 *
 * Rules: T8, H98, H290, H291.
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "slotsync.h"
#include "stream/external_slots.h"

#ifdef PGQ_HAVE_SLOT_SYNC

#include <signal.h>
#include <unistd.h>

#include "access/transam.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_database.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"

#define SNAPSHOTS			"pg_logical/snapshots"
#define SNAPSHOT_MAX		"67108864"
#define LEADER_US			(30 * UINT64CONST(1000000)) /* without one the process ends */
#define RECEIVE_US			(3 * UINT64CONST(1000000))	/* for WAL that the leader has */
#define LEADER_POLL_MS		50
#define RECEIVE_POLL_MS		5

#define POKE_US				(300 * UINT64CONST(1000))
#define POKE_US_MAX			(30 * UINT64CONST(1000000))

/* A slot as the leader has it. */
typedef struct Slot
{
	char	   *name;
	char	   *plugin;
	char	   *database;
	XLogRecPtr	restart;
	XLogRecPtr	confirmed;
	TransactionId xmin;			/* of the catalogs */
	bool		two_phase;
	bool		made;			/* a copy was begun in this round */
} Slot;

/* For the worker: who copies. */
typedef struct Copier
{
	pg_atomic_uint32 pid;
} Copier;

static Copier *copier;
static const WalReceiverFunctionsType *real;

/* In the process that copies. */
static WalReceiverConn *conn;	/* the one of now; PostgreSQL knows the first one only */
static WalReceiverConn *first;
static QuorumTerm term;			/* of its leader */

/* ---- the connection ------------------------------------------------------------------------ */

static void
forget_copier(int code, Datum arg)
{
	(void) code;
	(void) arg;
	pg_atomic_write_u32(&copier->pid, 0);
}

/*
 * Not when this server is to lead: its promotion waits for this process.  Right after a start the
 * worker does not know yet whom to follow.  Who ends then is back ten seconds later.
 */
static bool
follows(QuorumTerm *of)
{
	static QuorumView view;
	bool		known = pgq_shmem_copy_view(&view);

	*of = known && view.leader != QUORUM_NO_NODE ? view.term : 0;
	return !ShutdownRequestPending && (!known || view.role != QUORUM_ROLE_LEADER);
}

void
pgq_logical_copy_await_leader(void)
{
	uint64		until = pgq_now_mono() + LEADER_US;

	if (!AmLogicalSlotSyncWorkerProcess())
		return;
	if (pg_atomic_read_u32(&copier->pid) != (uint32) MyProcPid)
	{
		pg_atomic_write_u32(&copier->pid, (uint32) MyProcPid);
		before_shmem_exit(forget_copier, (Datum) 0);
	}
	while (follows(&term) && term == 0 && pgq_now_mono() < until)
		pgq_latch_sleep(LEADER_POLL_MS);
}

/* One value, or NULL when the connection is of no more use. */
static char *
ask(const char *sql)
{
	Oid			type = TEXTOID;
	WalRcvExecResult *result = (real->walrcv_exec) (conn, sql, 1, &type);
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

/* It has to outlive the transaction in which PostgreSQL asks. */
static void
connect_again(void)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	char	   *why = NULL;
	WalReceiverConn *next = (WalReceiverFunctions->walrcv_connect) (PrimaryConnInfo, false, false,
																	false, "slotsync worker", &why);

	MemoryContextSwitchTo(caller);
	if (next == NULL)
		return;
	if (conn != first)
		(real->walrcv_disconnect) (conn);
	conn = next;
}

/* Until it leads to a leader that has been promoted.  If it never does, PostgreSQL hears why. */
static void
reach_leader(void)
{
	uint64		until = pgq_now_mono() + LEADER_US;
	QuorumTerm	now;

	while (follows(&now) && pgq_now_mono() < until)
	{
		char	   *standby = now != term ? NULL :
			ask("SELECT pg_catalog.pg_is_in_recovery()::text");

		if (standby != NULL && strcmp(standby, "false") == 0)
			return;
		pgq_latch_sleep(LEADER_POLL_MS);
		if (standby == NULL)
			connect_again();
	}
}

/* ---- what the leader has ------------------------------------------------------------------- */

/* False when there is no answer. */
static bool
list_slots(List **slots)
{
	static const char sql[] =
		"SELECT slot_name::text, plugin::text, database::text, restart_lsn, confirmed_flush_lsn,"
		" catalog_xmin, two_phase FROM pg_catalog.pg_replication_slots"
		" WHERE failover AND NOT temporary AND invalidation_reason IS NULL AND restart_lsn IS NOT NULL"
		" AND confirmed_flush_lsn IS NOT NULL AND catalog_xmin IS NOT NULL";
	static const Oid types[] = {TEXTOID, TEXTOID, TEXTOID, LSNOID, LSNOID, XIDOID, BOOLOID};
	WalRcvExecResult *result = (real->walrcv_exec) (conn, sql, lengthof(types), types);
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
		Slot	   *slot = palloc0(sizeof(*slot));

		slot_getallattrs(row);
		slot->name = TextDatumGetCString(row->tts_values[0]);
		slot->plugin = TextDatumGetCString(row->tts_values[1]);
		slot->database = TextDatumGetCString(row->tts_values[2]);
		slot->restart = DatumGetLSN(row->tts_values[3]);
		slot->confirmed = DatumGetLSN(row->tts_values[4]);
		slot->xmin = DatumGetTransactionId(row->tts_values[5]);
		slot->two_phase = DatumGetBool(row->tts_values[6]);
		*slots = lappend(*slots, slot);
		ExecClearTuple(row);
	}
	ExecDropSingleTupleTableSlot(row);
	walrcv_clear_result(result);
	return true;
}

static const Slot *
find(const List *slots, const char *name)
{
	ListCell   *cell;

	foreach(cell, slots)
	{
		const Slot *slot = lfirst(cell);

		if (strcmp(slot->name, name) == 0)
			return slot;
	}
	return NULL;
}

/* ---- slots of the time when this server led ------------------------------------------------- */

/*
 * Its positions and rows are as good as those of a copy: it has kept them ever since, and
 * PostgreSQL invalidates it if that does not hold any more.
 */
static void
take_for_copy(ReplicationSlot *slot)
{
	SpinLockAcquire(&slot->mutex);
	slot->data.synced = true;
	slot->just_dirtied = true;
	slot->dirty = true;
	SpinLockRelease(&slot->mutex);
}

/*
 * What was dropped on the leader since goes here, too.  So does one that could not fail over, as
 * release 1.2 left them, if the leader has a new one of that name: PostgreSQL's copying would end
 * there each time, before it comes to the others.  Those of readers of this standby stay.
 */
static void
settle_former(const List *there)
{
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		bool		own;
		bool		former;
		bool		lost;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		own = slot->in_use && SlotIsLogical(slot) && !pgq_slot_is_synced(slot) &&
			slot->data.persistency == RS_PERSISTENT && pgq_slot_active_pid(slot) == 0 &&
			!pgq_slot_is_of_standby(NameStr(slot->data.name));
		former = own && pgq_slot_is_unsynced_failover(slot);
		lost = former && pgq_slot_is_invalidated(slot);
		strlcpy(name, NameStr(slot->data.name), sizeof(name));
		if (former && !lost && find(there, name) != NULL)
			take_for_copy(slot);
		else
			lost = former || (own && find(there, name) != NULL);
		LWLockRelease(ReplicationSlotControlLock);
		if (!lost)
			continue;
		ReplicationSlotDrop(name, true);
		ereport(LOG, (errmsg("quorum: dropped the logical slot \"%s\" of a former leader", name)));
	}
}

/* Somebody reads on this standby with a slot of that name: the copying would end there, too. */
static void
leave_out(StringInfo query, const List *there)
{
	static bool said = false;
	ListCell   *cell;

	foreach(cell, there)
	{
		const Slot *slot = lfirst(cell);

		if (!pgq_slot_is_of_standby(slot->name))
			continue;
		appendStringInfo(query, " AND slot_name <> %s", quote_literal_cstr(slot->name));
		if (!said)
			ereport(LOG,
					(errmsg("quorum: the logical slot \"%s\" of the leader is not copied: this standby has one of that name for its own readers",
							slot->name),
					 errhint("Drop the one that nobody reads.")));
		said = true;
	}
}

/*
 * The copy of the next leader may be a little behind this one until its subscriber has come back.
 * PostgreSQL takes that for an error; what it is told here is as far as this server has it.
 */
static char *
ask_no_less(const char *query, const List *there)
{
	static const char column[] = "confirmed_flush_lsn";
	const char *at = strstr(query, column);
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	appendBinaryStringInfo(&text, query, (int) (at - query));
	appendStringInfoString(&text, "greatest(confirmed_flush_lsn, CASE slot_name::text");
	foreach(cell, there)
	{
		const Slot *slot = lfirst(cell);
		ReplicationSlot *here = SearchNamedReplicationSlot(slot->name, true);

		if (here != NULL && here->data.confirmed_flush > slot->confirmed)
			appendStringInfo(&text, " WHEN %s THEN '%X/%X'::pg_catalog.pg_lsn",
							 quote_literal_cstr(slot->name),
							 LSN_FORMAT_ARGS(here->data.confirmed_flush));
	}
	appendStringInfo(&text, " WHEN '' THEN NULL::pg_catalog.pg_lsn END)%s",
					 at + strlen(column));
	leave_out(&text, there);
	return text.data;
}

/* ---- new slots ------------------------------------------------------------------------------ */

static void
drop_begun(const char *name)
{
	pgq_slot_acquire_nowait(name);
	pgq_slot_drop_acquired();
}

/*
 * PostgreSQL begins a copy with the rows that are needed from now on, and waits until the leader's
 * slot needs no older ones.  This one begins with those that it needs: see keeps_rows().
 */
static void
begin_copy(Slot *slot)
{
	Oid			database = get_database_oid(slot->database, true);
	NameData	plugin;

	if (!OidIsValid(database))
		return;					/* its CREATE DATABASE is still to be replayed */
	LockSharedObject(DatabaseRelationId, database, 0, AccessShareLock);
	if (get_database_oid(slot->database, true) != database)
	{
		/* its DROP DATABASE has been replayed just now */
		UnlockSharedObject(DatabaseRelationId, database, 0, AccessShareLock);
		return;
	}
	namestrcpy(&plugin, slot->plugin);
	pgq_slot_create_synced(slot->name, slot->two_phase);
	SpinLockAcquire(&MyReplicationSlot->mutex);
	MyReplicationSlot->data.database = database;
	MyReplicationSlot->data.plugin = plugin;
	MyReplicationSlot->data.restart_lsn = slot->restart;
	SpinLockRelease(&MyReplicationSlot->mutex);
	ReplicationSlotsComputeRequiredLSN();

	SpinLockAcquire(&MyReplicationSlot->mutex);
	MyReplicationSlot->effective_catalog_xmin = slot->xmin;
	MyReplicationSlot->data.catalog_xmin = slot->xmin;
	SpinLockRelease(&MyReplicationSlot->mutex);
	ReplicationSlotsComputeRequiredXmin(false);
	ReplicationSlotRelease();
	UnlockSharedObject(DatabaseRelationId, database, 0, AccessShareLock);
	slot->made = true;
}

static bool
has_wal(const Slot *slot)
{
	XLogSegNo	segment;

	XLByteToSeg(slot->restart, segment, wal_segment_size);
	return segment >= pgq_oldest_available_segment();
}

/*
 * As long as the leader's slot needs rows from this transaction on, no WAL removes them.  So if it
 * still does, nothing that was replayed before the copy stood here has; from then on PostgreSQL
 * invalidates the copy if WAL does.
 */
static bool
keeps_rows(const Slot *slot, const List *later)
{
	const Slot *now = find(later, slot->name);

	return now != NULL && now->xmin == slot->xmin;
}

/* Where decoding begins the leader has written down which transactions ran. */
static void
fetch_snapshot(const Slot *slot)
{
	char		path[MAXPGPATH];
	char		new[MAXPGPATH];
	char	   *hex;
	char	   *bytes;
	size_t		length;
	int			file;

	snprintf(path, sizeof(path), SNAPSHOTS "/%X-%X.snap", LSN_FORMAT_ARGS(slot->restart));
	if (access(path, F_OK) == 0)
		return;
	hex = ask(psprintf("SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file('%s', 0, "
					   SNAPSHOT_MAX ", true), 'hex')", path));
	if (hex == NULL || hex[0] == '\0')
		return;
	length = strlen(hex) / 2;
	bytes = palloc(length);
	(void) hex_decode(hex, strlen(hex), bytes);
	snprintf(new, sizeof(new), "%s.%d.tmp", path, MyProcPid);
	file = OpenTransientFile(new, O_CREAT | O_TRUNC | O_WRONLY | PG_BINARY);
	if (file < 0)
		return;
	if (write(file, bytes, length) != (ssize_t) length || pg_fsync(file) != 0)
		length = 0;
	if (CloseTransientFile(file) != 0 || length == 0 || durable_rename(new, path, LOG) != 0)
		(void) unlink(new);
}

/*
 * The leader's slot moved on while its copy was begun here: PostgreSQL has begun one that waits for
 * the subscriber.  Without the WAL for a better one it stays: the next one would begin later.
 */
static bool
begins_too_late(const ReplicationSlot *here, const Slot *slot)
{
	return here->data.persistency == RS_TEMPORARY && pgq_slot_is_synced(here) &&
		TransactionIdPrecedes(slot->xmin, here->data.catalog_xmin) && has_wal(slot);
}

static void
begin_copies(List *there)
{
	List	   *later = NIL;
	ListCell   *cell;
	bool		any = false;

	foreach(cell, there)
	{
		Slot	   *slot = lfirst(cell);
		ReplicationSlot *here = SearchNamedReplicationSlot(slot->name, true);

		if (here != NULL && begins_too_late(here, slot))
		{
			drop_begun(slot->name);
			here = NULL;
		}
		if (here == NULL)
			begin_copy(slot);
		if (here == NULL || here->data.persistency == RS_TEMPORARY)
			fetch_snapshot(slot);
		any = any || slot->made;
	}
	if (any)
		(void) list_slots(&later);
	foreach(cell, there)
	{
		const Slot *slot = lfirst(cell);

		if (slot->made && (!keeps_rows(slot, later) || !has_wal(slot)))
			drop_begun(slot->name);
	}
}

/* ---- between PostgreSQL and its connection -------------------------------------------------- */

/* What a slot has confirmed is on the leader's disk, and a moment later here. */
static void
await_wal(void)
{
	char	   *text = ask("SELECT pg_catalog.pg_current_wal_flush_lsn()::text");
	uint64		until = pgq_now_mono() + RECEIVE_US;
	XLogRecPtr	end;
	QuorumTerm	now;

	if (text == NULL || text[0] == '\0')
		return;
	end = DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(text)));
	while (GetWalRcvFlushRecPtr(NULL, NULL) < end && follows(&now) && now == term &&
		   pgq_now_mono() < until)
		pgq_latch_sleep(RECEIVE_POLL_MS);
}

static WalRcvExecResult *
copy_exec(WalReceiverConn *given, const char *query, const int count, const Oid *types)
{
	WalRcvExecResult *result;
	List	   *there;

	if (!AmLogicalSlotSyncWorkerProcess() || !pgq_is_member())
		return (real->walrcv_exec) (given, query, count, types);
	if (first == NULL)
		first = conn = given;
	reach_leader();
	if (strstr(query, "confirmed_flush_lsn") == NULL)
		return (real->walrcv_exec) (conn, query, count, types);
	if (!list_slots(&there))
		return (real->walrcv_exec) (conn, query, count, types);
	settle_former(there);
	begin_copies(there);
	result = (real->walrcv_exec) (conn, ask_no_less(query, there), count, types);
	await_wal();
	return result;
}

void
pgq_logical_copy_init(WalReceiverFunctionsType *functions)
{
	static const PgqBlock block = {"pg_quorum logical", &copier, sizeof(Copier), 0, NULL};
	static WalReceiverFunctionsType before;

	pgq_shmem_register_block(&block);
	pgq_logical_switch_init();
	before = *functions;
	real = &before;
	functions->walrcv_exec = copy_exec;
}

/* ---- in the worker -------------------------------------------------------------------------- */

void
pgq_logical_copy_hurry(uint64 wanted)
{
	static uint64 last_wanted = 0;
	static uint64 last_here = 0;
	static uint64 next = 0;
	static uint64 pause = POKE_US;
	uint64		here = pgq_logical_slots_seen();
	pid_t		pid = (pid_t) pg_atomic_read_u32(&copier->pid);

	pgq_logical_switch_on(wanted != 0);
	if (wanted != last_wanted || here != last_here)
		pause = POKE_US;
	last_wanted = wanted;
	last_here = here;
	if (wanted == here || pid == 0 || pgq_now_mono() < next)
		return;
	next = pgq_now_mono() + pause;
	pause = Min(2 * pause, POKE_US_MAX);
	/* PostgreSQL's handler of this signal wakes a process that sleeps */
	(void) kill(pid, SIGUSR1);
}

void
pgq_logical_copy_end(void)
{
	pid_t		pid = (pid_t) pg_atomic_read_u32(&copier->pid);

	if (pid != 0)
		(void) kill(pid, SIGTERM);
}

#else

void
pgq_logical_copy_init(WalReceiverFunctionsType *functions)
{
	(void) functions;
}

void
pgq_logical_copy_await_leader(void)
{
}

void
pgq_logical_copy_hurry(uint64 wanted)
{
	(void) wanted;
}

void
pgq_logical_copy_end(void)
{
}
#endif
