/*
 * slot_logger.c
 *	  Write the state of the leader's logical slots to WAL.
 *
 * Logical slots survive a leader change because they are replicated like other data (rule T8).
 * Whenever they change, a background worker on the leader lists them in an XLOG_NOOP record, and
 * each standby updates its copies when it replays that record (slot_redo.c).  A copy is therefore
 * never ahead of the standby's WAL, and the path on which the WAL arrives does not matter.
 *
 * A copy needs three things besides the slot's fields:
 *
 * - Catalog rows.  We keep a physical slot, HORIZON_SLOT, at the oldest catalog_xmin of the last
 *   record, and advance it only after the next record is flushed.  At every point of this
 *   timeline's WAL, the catalog rows for the most recent record thus exist.  Hot standby feedback
 *   cannot guarantee that: it is asynchronous, and lapses while a standby is disconnected.
 *
 * - The serialized snapshot at restart_lsn, which is part of the record.
 *
 * - WAL and rewrite mappings from restart_lsn on.  A standby receives both, but removes them at
 *   restartpoints until it has a slot that reserves them.  A new copy therefore takes two records.
 *   The first makes the standby reserve what it has.  The second carries a checksum of the leader's
 *   mappings, computed after the first was written, and the copy is ready if the standby's files
 *   match.  We repeat such pairs while a member lacks a slot.
 *
 * The worker is registered at server start, because parallel queries can take every worker slot
 * that is free later.  It sleeps until this server leads.  It writes a record in each term even
 * without slots, so that the standbys drop copies of slots that this leader does not have.
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "nodes/value.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/memutils.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "slot_record.h"
#include "slotsync.h"

#define HORIZON_SLOT			"pg_quorum_catalog_xmin"

#define POLL_MS					100
#define PROMOTION_POLL_MS		2
#define STANDBY_POLL_MS			1000
#define LAUNCH_INTERVAL_US		(100 * UINT64CONST(1000))
#define POSITIONS_INTERVAL_US	(1 * UINT64CONST(1000000))
#define REPEAT_INITIAL_US		(200 * UINT64CONST(1000))	/* grows while nothing changes */
#define REPEAT_MAX_US			(30 * UINT64CONST(1000000))
#define ENDED_COPY_GRACE_US		(10 * UINT64CONST(1000000))
#define WARNING_INTERVAL_US		(60 * UINT64CONST(1000000))

typedef struct SlotLoggerShared
{
	pg_atomic_uint32 is_active; /* the worker has noticed that this server leads */
	pg_atomic_uint32 has_logged;	/* a record was written since the promotion */
	pg_atomic_uint32 listed_count;	/* number of slots in the last record */
	pg_atomic_uint64 requested; /* incremented to have even a new position logged at once */
	pg_atomic_uint64 completed; /* value of "requested" before the last successful cycle */
	Latch	   *volatile latch; /* the worker's, or NULL */
} SlotLoggerShared;

/* Slots in the order of PostgreSQL's array.  Unused bytes are zero. */
typedef struct SlotList
{
	int			count;
	LoggedSlot *slots;
} SlotList;

static const PgqBgworkerSpec worker_spec = {"pg_quorum slot logger", "pgq_slot_logger_main",
BgWorkerStart_PostmasterStart, false, 0};

static SlotLoggerShared *shared;

/* The worker's last record. */
static SlotList logged;
static XLogRecPtr logged_redo_lsn = InvalidXLogRecPtr;	/* invalid before the first record */
static uint64 logged_at;

/* As the worker found them when this server began to lead. */
static List *inherited_ended_copies;	/* String nodes */
static XLogRecPtr term_start_lsn;

/* ---- reading the slots ---- */

static SlotList
collect_slots(void)
{
	SlotList	list = {0, palloc0(max_replication_slots * sizeof(LoggedSlot))};

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		LoggedSlot *entry = &list.slots[list.count];

		if (!pgq_slot_is_copied_to_standbys(slot))
			continue;
		SpinLockAcquire(&slot->mutex);
		entry->name = slot->data.name;
		entry->plugin = slot->data.plugin;
		entry->restart_lsn = slot->data.restart_lsn;
		entry->confirmed_flush = slot->data.confirmed_flush;
		entry->two_phase_at = slot->data.two_phase_at;
		entry->database = slot->data.database;
		entry->catalog_xmin = slot->data.catalog_xmin;
		entry->two_phase = slot->data.two_phase;
		entry->failover = pgq_slot_has_failover(slot);
		if (!pgq_slot_is_invalidated(slot))
			list.count++;
		SpinLockRelease(&slot->mutex);
	}
	LWLockRelease(ReplicationSlotControlLock);
	return list;
}

/* Return true if the lists differ in nothing except that confirmed_flush may have advanced. */
static bool
differ_only_in_positions(const SlotList *before, const SlotList *after)
{
	for (int i = 0; i < before->count && i < after->count; i++)
	{
		const LoggedSlot *a = &before->slots[i];
		const LoggedSlot *b = &after->slots[i];

		if (strcmp(NameStr(a->name), NameStr(b->name)) != 0 ||
			strcmp(NameStr(a->plugin), NameStr(b->plugin)) != 0 || a->database != b->database ||
			a->restart_lsn != b->restart_lsn || a->catalog_xmin != b->catalog_xmin ||
			a->two_phase != b->two_phase || a->two_phase_at != b->two_phase_at ||
			a->failover != b->failover || a->confirmed_flush > b->confirmed_flush)
			return false;
	}
	return before->count == after->count;
}

/*
 * Return true if a consumer has confirmed WAL that may contain changes since the last record.
 * Consumers also confirm our own records, which must not keep an idle cluster writing.
 */
static bool
has_new_positions(const SlotList *current)
{
	for (int i = 0; i < current->count; i++)
	{
		XLogRecPtr	before = logged.slots[i].confirmed_flush;

		if (current->slots[i].confirmed_flush > before && GetLastImportantRecPtr() >= before)
			return true;
	}
	return false;
}

/* Set the slot's ID from its marker file, assigning one if needed.  Returns true if it is new. */
static bool
assign_slot_id(LoggedSlot *slot)
{
	SlotMarker	before;
	SlotMarker	marker = {0, GetWALInsertionTimeLine(), SLOT_MARKER_OWN};

	(void) pgq_slot_marker_read(NameStr(slot->name), &before);
	marker.id = before.id;
	if (marker.id == 0 && !pg_strong_random(&marker.id, sizeof(marker.id)))
		elog(ERROR, "could not generate a random slot ID");

	/* ENOENT means that the slot has just been dropped, which the caller detects. */
	if ((before.id == 0 || before.tli != marker.tli) &&
		!pgq_slot_marker_write(NameStr(slot->name), &marker) && before.id == 0 && errno != ENOENT)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write the marker file of logical replication slot \"%s\": %m", NameStr(slot->name))));
	if (before.id == 0)
		ereport(LOG,
				(errmsg("quorum: logical replication slot \"%s\" will be copied to every member from now on",
						NameStr(slot->name))));
	slot->id = marker.id;
	return before.id == 0;
}

/* ---- the catalog horizon ---- */

static bool
has_free_slot(void)
{
	bool		found = false;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
		found |= !ReplicationSlotCtl->replication_slots[i].in_use;
	LWLockRelease(ReplicationSlotControlLock);
	return found;
}

/*
 * Make HORIZON_SLOT this process's MyReplicationSlot, creating it if needed.  Returns false if
 * max_replication_slots is exhausted.
 *
 * The slot is temporary, so that it does not survive a restart.  A restart ends the timeline.
 */
static bool
acquire_horizon_slot(void)
{
	if (MyReplicationSlot != NULL)
		return true;
	if (SearchNamedReplicationSlot(HORIZON_SLOT, true) != NULL)
		pgq_slot_acquire_nowait(HORIZON_SLOT);
	else if (has_free_slot())
		pgq_slot_create(HORIZON_SLOT, RS_TEMPORARY);
	if (MyReplicationSlot == NULL)
		return false;
	pgq_slot_set_persistency(RS_TEMPORARY);
	return true;
}

static void
drop_horizon_slot(void)
{
	if (MyReplicationSlot != NULL)
		ReplicationSlotRelease();
	if (SearchNamedReplicationSlot(HORIZON_SLOT, true) != NULL)
		ReplicationSlotDrop(HORIZON_SLOT, true);
}

/* Hold back VACUUM of the catalogs for the listed slots, and for the XID "also" if it is valid. */
static void
set_catalog_horizon(const SlotList *list, TransactionId also)
{
	TransactionId oldest = also;

	Assert(strcmp(NameStr(MyReplicationSlot->data.name), HORIZON_SLOT) == 0);
	for (int i = 0; i < list->count; i++)
	{
		if (!TransactionIdIsValid(oldest) ||
			TransactionIdPrecedes(list->slots[i].catalog_xmin, oldest))
			oldest = list->slots[i].catalog_xmin;
	}
	SpinLockAcquire(&MyReplicationSlot->mutex);
	MyReplicationSlot->data.catalog_xmin = oldest;
	MyReplicationSlot->effective_catalog_xmin = oldest;
	SpinLockRelease(&MyReplicationSlot->mutex);
	ReplicationSlotsComputeRequiredXmin(false);
}

/* ---- writing records ---- */

/* Write and flush a record, and remember its slots. */
static void
write_record(SlotRecordKind kind, const SlotList *list, const StringInfoData *snapshots)
{
	SlotRecordHeader header = {.tli = GetWALInsertionTimeLine(),.kind = kind,.count = list->count};

	memcpy(header.magic, PGQ_SLOT_MAGIC, sizeof(header.magic));
	XLogBeginInsert();
	XLogRegisterData((char *) &header, sizeof(header));
	if (list->count > 0)
		XLogRegisterData((char *) list->slots, list->count * sizeof(LoggedSlot));
	if (snapshots != NULL && snapshots->len > 0)
		XLogRegisterData(snapshots->data, snapshots->len);
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	XLogFlush(XLogInsert(RM_XLOG_ID, XLOG_NOOP));

	logged.count = list->count;
	memcpy(logged.slots, list->slots, list->count * sizeof(LoggedSlot));
	logged_at = pgq_now_mono();
	pg_atomic_write_u32(&shared->listed_count, list->count);
	pg_atomic_write_u32(&shared->has_logged, 1);
}

static void
log_positions(SlotList *current)
{
	for (int i = 0; i < current->count; i++)
		current->slots[i].id = logged.slots[i].id;
	write_record(SLOT_RECORD_POSITIONS, current, NULL);
}

/*
 * Write a record of kind SLOT_RECORD_STATE or SLOT_RECORD_PROOF.  Sets *needs_proof if a slot is
 * logged for the first time.  Returns false without writing if a slot changes meanwhile.
 */
static bool
log_state(SlotRecordKind kind, bool *needs_proof)
{
	SlotList	list = collect_slots();
	SlotList	recheck;
	StringInfoData snapshots;

	if (list.count > 0 && !acquire_horizon_slot())
		list.count = 0;			/* we cannot protect copies, so the standbys must drop them */
	if (list.count > 0)
		set_catalog_horizon(&list, MyReplicationSlot->data.catalog_xmin);
	initStringInfo(&snapshots);
	for (int i = 0; i < list.count; i++)
	{
		LoggedSlot *slot = &list.slots[i];
		const char *snapshot = pgq_decoding_snapshot_read(slot->restart_lsn, &slot->snapshot_size);

		if (snapshot != NULL)
			appendBinaryStringInfo(&snapshots, snapshot, (int) slot->snapshot_size);
		*needs_proof |= assign_slot_id(slot);
		if (kind == SLOT_RECORD_PROOF)
			slot->mappings_checksum = pgq_rewrite_mappings_checksum(slot->restart_lsn);
	}

	/* If the slots are unchanged, they have protected their rows and files up to this point. */
	recheck = collect_slots();
	if (list.count > 0 && !differ_only_in_positions(&list, &recheck))
		return false;
	write_record(kind, &list, &snapshots);
	if (MyReplicationSlot != NULL)
		set_catalog_horizon(&list, InvalidTransactionId);
	return true;
}

/*
 * Return true if a reachable member that copies slots lacks one of ours.  *reports changes whenever
 * what the members report changes.
 */
static bool
any_member_lacks_slots(uint64 *reports)
{
	static QuorumView view;
	bool		lacks = false;

	*reports = 0;
	if (!pgq_shmem_copy_view(&view))
		return false;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMemberView *member = &view.members[i];

		if (member->is_self || !member->heard || member->member.kind == QUORUM_WITNESS ||
			member->stream_term != view.term || member->report.slots == PGQ_SLOTS_SYNC_DISABLED)
			continue;
		lacks |= member->report.slots != view.slots;
		*reports = *reports * 31 + member->report.slots + member->member.id;
	}
	return lacks && view.slots != 0;
}

/* Return true if it is time to repeat the records for a member that lacks a slot. */
static bool
is_repetition_due(bool lacking, uint64 reports)
{
	static uint64 last_reports = 0;
	static uint64 interval_us = REPEAT_INITIAL_US;
	static uint64 last_at = 0;
	uint64		now = pgq_now_mono();

	if (reports != last_reports || !lacking)
		interval_us = REPEAT_INITIAL_US;
	last_reports = reports;
	if (!lacking || now < last_at + interval_us)
		return false;
	last_at = now;
	interval_us = Min(interval_us + interval_us / 4, REPEAT_MAX_US);
	return true;
}

/*
 * Write the records that are due.  *argument is set to true if the last record is current.
 *
 * We also write a record after the start of each checkpoint.  A rewound or cloned member then
 * reserves its WAL and mappings before its first restartpoint can remove them.
 */
static void
log_slots_if_due(void *argument)
{
	static bool needs_proof = true;
	static bool needs_state = true;
	bool	   *is_current = argument;
	XLogRecPtr	redo_lsn = GetRedoRecPtr();
	SlotList	current = collect_slots();
	uint64		reports;
	bool		lacking = any_member_lacks_slots(&reports);
	bool		urgent = pg_atomic_read_u64(&shared->requested) >
		pg_atomic_read_u64(&shared->completed);

	(void) pgq_drop_pending_slot();
	if (current.count > 0 && !acquire_horizon_slot())
		current.count = 0;
	if (!differ_only_in_positions(&logged, &current) || redo_lsn != logged_redo_lsn ||
		is_repetition_due(lacking && current.count > 0, reports))
	{
		needs_state = true;
		needs_proof |= lacking;
	}
	if (needs_state)
	{
		if (!log_state(SLOT_RECORD_STATE, &needs_proof) ||
			(needs_proof && logged.count > 0 && !log_state(SLOT_RECORD_PROOF, &needs_proof)))
			return;
		needs_state = needs_proof = false;
		logged_redo_lsn = redo_lsn;
	}
	else if ((urgent || pgq_now_mono() >= logged_at + POSITIONS_INTERVAL_US) &&
			 has_new_positions(&current))
		log_positions(&current);
	*is_current = true;
}

/* ---- the background worker ---- */

static void
warn_not_logged(const char *reason, const char *hint)
{
	static uint64 next = 0;

	if (pgq_now_mono() < next)
		return;
	next = pgq_now_mono() + WARNING_INTERVAL_US;
	ereport(WARNING,
			(errmsg("quorum: could not copy the logical replication slots to the standbys"),
			 errdetail("%s.", reason), errhint("%s", hint)));
}

/*
 * The standbys rely on HORIZON_SLOT, so it must outlive this process, and the next worker takes it.
 * It is persistent meanwhile, but only in memory.
 */
static void
on_logger_exit(int code, Datum arg)
{
	shared->latch = NULL;
	if (MyReplicationSlot != NULL)
	{
		pgq_slot_set_persistency(RS_PERSISTENT);
		ReplicationSlotRelease();
	}
}

static void
update_slot_list(void *argument)
{
	pgq_lost_slots_update(NULL);
}

/*
 * Return true if a subscriber may not have had the occasion to resume a marked copy: it has not
 * caught up with this term yet, or its workers are busy with other tables.
 */
static bool
has_busy_consumer(const List *marked)
{
	SlotList	list = collect_slots();

	for (int i = 0; i < list.count; i++)
	{
		char	   *name = NameStr(list.slots[i].name);

		if (pgq_slot_is_tablesync(name) ? !list_member(marked, makeString(name)) :
			list.slots[i].confirmed_flush < term_start_lsn)
			return true;
	}
	return false;
}

/*
 * Drop the slots of initial copies that had ended under a previous leader (slot_wait.c).  A
 * subscriber that still needs one resumes from it, which clears the mark.
 */
static void
drop_ended_copies(void *argument)
{
	static uint64 due_at = 0;
	List	   *marked;
	ListCell   *cell;

	if (inherited_ended_copies == NIL)
		return;
	marked = pgq_lost_slots_get_ended_copies();
	if (due_at == 0 || has_busy_consumer(marked))
		due_at = pgq_now_mono() + ENDED_COPY_GRACE_US;
	if (pgq_now_mono() < due_at)
		return;
	foreach(cell, marked)
	{
		const char *name = strVal(lfirst(cell));

		if (!list_member(inherited_ended_copies, lfirst(cell)) ||
			!SearchNamedReplicationSlot(name, true))
			continue;
		if (MyReplicationSlot != NULL)
			ReplicationSlotRelease();
		ReplicationSlotDrop(name, true);
		ereport(LOG, (errmsg("quorum: dropped replication slot \"%s\" of a completed table copy", name)));
	}
	inherited_ended_copies = NIL;
}

/* Call the function.  Returns false after a warning if it raises an error. */
static bool
try_step(void (*function) (void *), void *argument)
{
	const ErrorData *error = pgq_try_catch(function, argument);

	if (error == NULL)
		return true;
	LWLockReleaseAll();
	warn_not_logged(error->message, "The leader retries automatically.");
	return false;
}

/* Run one cycle.  The list of slots is needed most if they cannot be copied. */
static void
run_cycle(void)
{
	uint64		request = pg_atomic_read_u64(&shared->requested);
	bool		is_current = false;

	(void) try_step(drop_ended_copies, NULL);
	(void) try_step(log_slots_if_due, &is_current);
	if (try_step(update_slot_list, NULL) && is_current)
		pg_atomic_write_u64(&shared->completed, request);
	if (MyReplicationSlot == NULL && collect_slots().count > 0 && !has_free_slot())
		warn_not_logged("Copying needs one more replication slot, and all are in use",
						"Drop a slot, or raise max_replication_slots on every member.");
}

static bool
can_have_logical_slots(void)
{
	return max_replication_slots > 0 && wal_level >= PGQ_LOGICAL_WAL_LEVEL;
}

/* Return true if this leader has slots to copy, or if the standbys may believe that it has. */
static bool
is_logger_needed(void)
{
	if (pgq_lost_slots_need_update())
		return true;
	return can_have_logical_slots() &&
		(pg_atomic_read_u32(&shared->has_logged) == 0 ||
		 pg_atomic_read_u32(&shared->listed_count) > 0 || pgq_has_slots_to_copy());
}

static void
sleep_and_handle_signals(long timeout_ms)
{
	pgq_latch_sleep(timeout_ms);
	if (ShutdownRequestPending)
		proc_exit(1);			/* the postmaster would not restart us after exit code 0 */
	pgq_reload_config_if_pending();
}

static bool
is_elected(void)
{
	static QuorumView view;

	return pgq_shmem_copy_view(&view) && view.role == QUORUM_ROLE_LEADER;
}

/* Entry point of the slot logger. */
void
pgq_slot_logger_main(Datum arg)
{
	MemoryContext cycle_context = AllocSetContextCreate(TopMemoryContext, "pg_quorum slot logger",
														ALLOCSET_DEFAULT_SIZES);

	pgq_bgworker_handle_signals(SignalHandlerForShutdownRequest);
	before_shmem_exit(on_logger_exit, (Datum) 0);
	shared->latch = MyLatch;
	logged.slots = MemoryContextAlloc(TopMemoryContext, max_replication_slots * sizeof(LoggedSlot));
	while (RecoveryInProgress() || !is_elected())
		sleep_and_handle_signals(is_elected() ? PROMOTION_POLL_MS : STANDBY_POLL_MS);
	pg_atomic_write_u32(&shared->is_active, 1);
	term_start_lsn = GetFlushRecPtr(NULL);
	inherited_ended_copies = pgq_lost_slots_get_ended_copies();
	MemoryContextSwitchTo(cycle_context);
	for (;;)
	{
		if (is_logger_needed())
			run_cycle();
		else if (can_have_logical_slots())
			drop_horizon_slot();
		else
			proc_exit(0);
		MemoryContextReset(cycle_context);
		sleep_and_handle_signals(POLL_MS);
	}
}

/* Register the slot logger if logical slots are possible.  Called from _PG_init(). */
void
pgq_slot_logger_register_bgworker(void)
{
	if (can_have_logical_slots())
		pgq_bgworker_register(&worker_spec);
}

/* Return false if no worker slot was left for the slot logger when the server started. */
bool
pgq_slot_logger_has_started(void)
{
	return shared->latch != NULL || pg_atomic_read_u32(&shared->is_active) != 0;
}

/* Return true if this leader has slots to copy, but its last record lists none. */
bool
pgq_slot_logger_omits_slots(void)
{
	return pg_atomic_read_u32(&shared->listed_count) == 0 && collect_slots().count > 0;
}

/* ---- in the quorum worker ---- */

/*
 * Wake the slot logger for the promotion.  The quorum worker calls this frequently from its
 * election as the leader on.
 *
 * A server that cannot have logical slots starts a logger only to report that the slots of the
 * previous leader are lost.
 */
void
pgq_slot_logger_launch_if_needed(void)
{
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 next_check = 0;
	Latch	   *latch = shared->latch;

	if (latch != NULL && pg_atomic_read_u32(&shared->is_active) == 0)
		SetLatch(latch);
	if (can_have_logical_slots() || pgq_now_mono() < next_check)
		return;
	next_check = pgq_now_mono() + LAUNCH_INTERVAL_US;

	/* A logger outlives the quorum worker that started it. */
	if (latch == NULL && !pgq_bgworker_is_running(&handle) && is_logger_needed())
		(void) pgq_bgworker_start(&worker_spec, &handle);
}

/*
 * Have the final state of the slots logged before a switchover.  Returns true once the sessions
 * have ended, and the WAL contains the state that the slots had afterwards.  The quorum worker
 * calls this frequently, also while no sessions are being drained.  So does a session that waits
 * for the record of a slot that it has created or dropped.
 */
bool
pgq_slot_logger_flush_for_switchover(bool draining, bool sessions_ended)
{
	static uint64 awaited = 0;
	Latch	   *latch = shared->latch;

	if (!sessions_ended)
	{
		/* The switchover proceeds if the sessions take too long, so keep the WAL nearly current. */
		if (draining)
			(void) pg_atomic_add_fetch_u64(&shared->requested, 1);
		awaited = 0;
		return false;
	}
	if (awaited == 0)
	{
		awaited = pg_atomic_add_fetch_u64(&shared->requested, 1);
		if (latch != NULL)
			SetLatch(latch);
	}
	return pg_atomic_read_u64(&shared->completed) >= awaited || !is_logger_needed();
}

const PgqBlock pgq_slot_logger_block = {"pg_quorum slot logger", &shared, sizeof(*shared), 0, NULL};
