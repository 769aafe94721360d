/*
 * slots_disk_limit.c
 *	  Invalidate replication slots when the WAL that they retain would fill the disk.
 *
 * A member that has lost its WAL can always be cloned, whereas a full disk stops the server.  So
 * when free space falls below a threshold, we invalidate slots as if max_slot_wal_keep_size had
 * been exceeded, and request a checkpoint to remove the WAL.  The slot with the oldest restart_lsn
 * goes first, because invalidating any other would free nothing (rule O2).  The leader never
 * invalidates the slot of a member that commits depend on (rule O3).
 *
 * This code runs in the quorum worker, except for a short-lived background worker that removes
 * segments on a standby.  The thresholds are defined in wal/wal_space_thresholds.c.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlog.h"
#include "access/xlogarchive.h"
#include "access/xlog_internal.h"
#include "postmaster/bgworker.h"
#include "postmaster/bgwriter.h"
#include "replication/slot.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "storage/spin.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/slot_name.h"
#include "base/stop_backend.h"
#include "core/quorum_members.h"
#include "retention.h"
#include "stream/slots.h"
#include "wal/old_segments.h"
#include "wal/wal_space_thresholds.h"
#include "walarchive/walarchive.h"

#define MB						((int64) 1024 * 1024)
#define MEMBER_DOWN_US			(20 * UINT64CONST(1000000))	/* a shorter silence may be just a
															 * restart */
#define CHECKPOINT_MIN_SEGMENTS	4	/* a checkpoint on the leader must free at least this many
									 * segments */
#define FUTILE_WARNING_DELAY_US	(3 * UINT64CONST(1000000))	/* the measure lags behind */
/* minimum time between routine checkpoint requests on the leader */
#define CHECKPOINT_INTERVAL_MIN_US	(10 * UINT64CONST(1000000))
#define CHECKPOINT_INTERVAL_MAX_US	(300 * UINT64CONST(1000000))

/* The slot that retains the oldest WAL. */
typedef struct RetainingSlot
{
	char		name[NAMEDATALEN];
	XLogRecPtr	restart_lsn;	/* InvalidXLogRecPtr if no slot retains WAL */
} RetainingSlot;

/*
 * Oldest segment that the local archiver has yet to archive, as of the last check; PG_UINT64_MAX if
 * none.
 */
static XLogSegNo first_unarchived_segno = PG_UINT64_MAX;

/* Oldest segment in pg_wal, as of the last check. */
static XLogSegNo first_present_segno = PG_UINT64_MAX;

/* The state at the last invalidation.  Reset when disk space is no longer low. */
static struct
{
	XLogRecPtr	end_lsn;		/* InvalidXLogRecPtr if no slot has been invalidated */
	XLogSegNo	first_segno;
	int64		free_bytes;
	uint64		futile_since;	/* when removal was first seen to free nothing; 0 = not yet */
	bool		warned;
}			last_invalidation;

/*
 * Update first_present_segno and first_unarchived_segno.  Returns false if a directory cannot be
 * read, in which case nothing may be discarded.
 */
static bool
read_wal_directories(void)
{
	bool		archiving = XLogArchivingActive() &&
		(!RecoveryInProgress() || XLogArchivingAlways());

	first_present_segno = pgq_wal_find_oldest_segment();
	first_unarchived_segno = PG_UINT64_MAX;
	return first_present_segno != PG_UINT64_MAX &&
		(!archiving || pgq_archive_first_ready_segment(&first_unarchived_segno));
}

/* Return the valid replication slot with the oldest restart_lsn. */
static RetainingSlot
find_oldest_slot(void)
{
	RetainingSlot oldest = {.restart_lsn = InvalidXLogRecPtr};

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		XLogRecPtr	from = InvalidXLogRecPtr;

		if (!slot->in_use)
			continue;
		SpinLockAcquire(&slot->mutex);
		if (!pgq_slot_is_invalidated(slot))
			from = slot->data.restart_lsn;
		SpinLockRelease(&slot->mutex);
		if (from == InvalidXLogRecPtr ||
			(oldest.restart_lsn != InvalidXLogRecPtr && from >= oldest.restart_lsn))
			continue;
		oldest.restart_lsn = from;
		strlcpy(oldest.name, NameStr(slot->data.name), NAMEDATALEN);
	}
	LWLockRelease(ReplicationSlotControlLock);
	return oldest;
}

/*
 * Return the oldest segment that is still needed, considering the slots, wal_keep_size and the
 * local archiver (rule O6).  A standby also needs the WAL from its last restartpoint on.
 */
static XLogSegNo
first_needed_segment(const RetainingSlot *oldest)
{
	XLogRecPtr	end = pgq_wal_end_lsn();
	XLogRecPtr	needed = end - Min(end, (uint64) wal_keep_size_mb * MB);
	XLogRecPtr	redo;
	TimeLineID	tli;

	if (oldest->restart_lsn != InvalidXLogRecPtr)
		needed = Min(needed, oldest->restart_lsn);
	if (RecoveryInProgress())
	{
		GetOldestRestartPoint(&redo, &tli);
		needed = Min(needed, redo);
	}
	return Min(needed / wal_segment_size, first_unarchived_segno);
}

/*
 * Return the size of the WAL in pg_wal that is no longer needed, which the next checkpoint can
 * remove.
 */
static int64
reclaimable_wal_bytes(const RetainingSlot *oldest)
{
	XLogSegNo	needed = first_needed_segment(oldest);

	return first_present_segno < needed ?
		(int64) (needed - first_present_segno) * wal_segment_size : 0;
}

/*
 * Return true if invalidating this slot could free a worthwhile amount of space.  The slot must
 * retain at least one segment that neither crash recovery nor wal_keep_size needs.
 */
static bool
slot_retains_enough_wal(const RetainingSlot *retaining, const PgqWalSpace *space)
{
	XLogRecPtr	end = pgq_wal_end_lsn();
	XLogRecPtr	needed = Min(GetRedoRecPtr(), end - Min(end, (uint64) wal_keep_size_mb * MB));

	return retaining->restart_lsn != InvalidXLogRecPtr &&
		retaining->restart_lsn / wal_segment_size < needed / wal_segment_size &&
		(int64) (needed - retaining->restart_lsn) >= space->free_bytes / 4;
}

static void
remember_invalidation(const PgqWalSpace *space)
{
	last_invalidation.end_lsn = pgq_wal_end_lsn();
	last_invalidation.first_segno = first_present_segno;
	last_invalidation.free_bytes = space->free_bytes;
	last_invalidation.futile_since = 0;
	last_invalidation.warned = false;
}

/*
 * Return true if the WAL that was removed after the last invalidation has freed less than half of
 * its size.  That happens if a file system snapshot still references it, and invalidating more
 * slots would then gain nothing.  No such snapshot holds newer WAL, so the result becomes false
 * again once enough WAL has been written.
 */
static bool
is_discarding_futile(const PgqWalSpace *space)
{
	int64		written = (int64) (pgq_wal_end_lsn() - last_invalidation.end_lsn);
	int64		removed = (int64) (first_present_segno - last_invalidation.first_segno) *
		wal_segment_size;

	if (last_invalidation.end_lsn == InvalidXLogRecPtr || removed <= 0 ||
		space->free_bytes - last_invalidation.free_bytes + written >= removed / 2 ||
		written >= Max(space->free_bytes / 4, (int64) CHECKPOINT_MIN_SEGMENTS * wal_segment_size))
		return false;
	if (last_invalidation.futile_since == 0)
		last_invalidation.futile_since = pgq_now_mono();
	if (!last_invalidation.warned &&
		pgq_now_mono() - last_invalidation.futile_since >= FUTILE_WARNING_DELAY_US)
	{
		last_invalidation.warned = true;
		ereport(WARNING,
				(errmsg("quorum: removing WAL has not freed disk space"),
				 errdetail("%d MB of WAL were removed, but only %d MB of disk space are free. "
						   "Because removing more WAL would not help, the remaining replication "
						   "slots retain their WAL for now.",
						   (int) (removed / MB), (int) (space->free_bytes / MB)),
				 errhint("A file system snapshot may still hold the removed WAL files. Remove such "
						 "snapshots, or free disk space in another way.")));
	}
	return true;
}

/*
 * Return true if the archiver still needs the oldest segment that this slot retains.  Invalidating
 * the slot would then break its consumer without freeing any space.
 */
static bool
archiver_needs_slot_wal(const RetainingSlot *retaining)
{
	return first_unarchived_segno <= retaining->restart_lsn / wal_segment_size;
}

/*
 * Return true if commits cannot complete without this member.  Its slot is then never invalidated:
 * while commits wait for it, hardly any WAL is written (rule O3).
 */
static bool
commits_depend_on_member(const QuorumView *view, const QuorumMemberView *member)
{
	int			others = 0;
	bool		counts = false;

	for (int i = 0; i < view->sync.count; i++)
	{
		const QuorumMemberView *one = quorum_view_find(view, view->sync.ids[i]);

		if (one == member)
			counts = true;
		else if (one != NULL && one->heard && one->stream_term == view->term)
			others++;
	}
	return counts && others < view->sync.need;
}

/*
 * Return true if the member has been silent for longer than MEMBER_DOWN_US.  Always false for that
 * long after the first call, because this worker may have only just started.
 */
static bool
is_member_down(const QuorumMemberView *member)
{
	static uint64 begun = 0;

	if (begun == 0)
		begun = pgq_now_mono();
	return !member->heard && member->heard_ago_us > (QuorumTime) MEMBER_DOWN_US &&
		pgq_now_mono() - begun > MEMBER_DOWN_US;
}

/*
 * Return the amount of free disk space below which this slot is invalidated; 0 means never.
 * Standbys act before the leader, and slots of members that are down go before other slots (rule
 * O2).
 */
static int64
invalidation_threshold(const QuorumView *view, const RetainingSlot *retaining,
					   const PgqWalSpace *space)
{
	bool		is_leader = view->role == QUORUM_ROLE_LEADER;
	QuorumNodeId id = pgq_slot_name_to_node_id(retaining->name);
	const QuorumMemberView *member = id == QUORUM_NO_NODE ? NULL : quorum_view_find(view, id);

	if (member != NULL && is_member_down(member))
		return is_leader ? space->very_low_threshold : space->low_threshold;
	if (member != NULL && is_leader && commits_depend_on_member(view, member))
		return 0;
	return is_leader ? space->critical_threshold : space->very_low_threshold;
}

/*
 * Invalidate the slot and terminate the walsender that uses it.  The client finds out that its WAL
 * is gone when it reconnects.
 */
static void
invalidate_slot(const RetainingSlot *retaining)
{
	ReplicationSlot *slot;
	pid_t		owner = 0;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	slot = SearchNamedReplicationSlot(retaining->name, false);
	if (slot != NULL)
	{
		SpinLockAcquire(&slot->mutex);
		pgq_slot_invalidate(slot);
		slot->just_dirtied = true;
		slot->dirty = true;
		owner = pgq_slot_active_pid(slot);
		SpinLockRelease(&slot->mutex);
	}
	LWLockRelease(ReplicationSlotControlLock);
	if (owner != 0)
		(void) pgq_stop_backend(owner, SIGTERM, PGQ_STOP_SLOT_INVALIDATED);
	ReplicationSlotsComputeRequiredLSN();
	ReplicationSlotsComputeRequiredXmin(false);
}

static void
log_slot_invalidation(const QuorumView *view, const RetainingSlot *retaining,
					  const PgqWalSpace *space)
{
	QuorumNodeId id = pgq_slot_name_to_node_id(retaining->name);
	const QuorumMemberView *member = id == QUORUM_NO_NODE ? NULL : quorum_view_find(view, id);
	int			retained_mb = (int) ((pgq_wal_end_lsn() - retaining->restart_lsn) / MB);
	int			free_mb = (int) (space->free_bytes / MB);

	if (member != NULL)
		ereport(view->role == QUORUM_ROLE_LEADER ? WARNING : LOG,
				(errmsg("quorum: disk space is low: no longer retaining WAL for member \"%s\"",
						member->member.name),
				 errdetail("%d MB of WAL had been retained, and only %d MB of disk space are free.", retained_mb, free_mb),
				 view->role == QUORUM_ROLE_LEADER ?
				 errhint("Free disk space, and start that member if it is down. If the member "
						 "needs WAL that was removed, it is cloned automatically when "
						 "quorum.auto_clone is on.") : 0));
	else
		ereport(WARNING,
				(errmsg("quorum: disk space is low: no longer retaining WAL for replication slot \"%s\"",
						retaining->name),
				 errdetail("%d MB of WAL had been retained, and only %d MB of disk space are free.", retained_mb, free_mb),
				 errhint("Drop the slot if it is unused. Otherwise reinitialize its consumer.")));
}

/*
 * Return true if this standby is low on disk space and a new checkpoint on the leader would let it
 * remove WAL.  A checkpoint does not help a standby that has not replayed the previous one, that
 * has stopped receiving WAL (rule O4), or that is delayed by hours.
 */
static bool
standby_needs_checkpoint(const QuorumView *view, const QuorumMemberView *member)
{
	return member->heard && member->report.space_low && !member->report.late &&
		member->stream_term == view->term && member->replay_lsn >= GetRedoRecPtr();
}

/*
 * Return true if the leader should checkpoint now for a standby that is low on disk space.  The
 * interval doubles as long as any standby stays low on space.
 */
static bool
is_checkpoint_due_for_standbys(const QuorumView *view, bool wrote_enough)
{
	static uint64 next = 0;
	static uint64 interval_us = CHECKPOINT_INTERVAL_MIN_US;
	uint64		now = pgq_now_mono();
	bool		any = false;
	bool		due = false;

	for (int i = 0; i < view->member_count; i++)
	{
		any = any || (view->members[i].heard && view->members[i].report.space_low &&
					  view->members[i].member.kind != QUORUM_WITNESS);
		due = due || standby_needs_checkpoint(view, &view->members[i]);
	}
	if (!any)
		interval_us = CHECKPOINT_INTERVAL_MIN_US;
	if (!due || !wrote_enough || now < next)
		return false;
	next = now + interval_us;
	interval_us = Min(2 * interval_us, CHECKPOINT_INTERVAL_MAX_US);
	return true;
}

/*
 * Return true if the leader should request a checkpoint to free disk space.
 *
 * Each checkpoint causes new full-page writes, so we request one without delay only if it frees
 * much compared to the remaining space.  Otherwise we wait CHECKPOINT_INTERVAL_MIN_US between
 * requests.  We also checkpoint for the standbys, which can remove WAL only up to a checkpoint of
 * the leader.  A leader that cannot free space itself will soon have to hand over to a standby that
 * has some (rule G3).
 */
static bool
is_checkpoint_due(const QuorumView *view, const PgqWalSpace *space, int64 reclaimable,
				  uint64 since_last_us)
{
	int64		min_bytes = (int64) CHECKPOINT_MIN_SEGMENTS * wal_segment_size;
	int64		written = (int64) (pgq_wal_end_lsn() - GetRedoRecPtr());
	bool		low_on_space = space->free_bytes < space->very_low_threshold;

	if (low_on_space && reclaimable >= Max(min_bytes, space->free_bytes / 2))
		return true;
	if (since_last_us < CHECKPOINT_INTERVAL_MIN_US)
		return false;
	return is_checkpoint_due_for_standbys(view, written > min_bytes) ||
		(low_on_space &&
		 (reclaimable >= min_bytes || written > Max(min_bytes, space->free_bytes / 4)));
}

/*
 * Request an immediate checkpoint on the leader if one is due, or a restartpoint on a standby that
 * is low on disk space.
 */
static void
request_checkpoint_if_due(const QuorumView *view, const PgqWalSpace *space, bool low_on_space,
						  int64 reclaimable)
{
	static uint64 requested_at = 0;
	uint64		now = pgq_now_mono();

	if (RecoveryInProgress() ? !low_on_space :
		!is_checkpoint_due(view, space, reclaimable, now - requested_at))
		return;
	requested_at = now;
	RequestCheckpoint(CHECKPOINT_FAST);
}

static bool
segment_awaits_archiving(const char *segment)
{
	return !XLogArchiveCheckDone(segment);
}

/*
 * Entry point of the background worker that removes the WAL segments before keep_segno, except
 * those waiting to be archived.  It is a separate process because there may be thousands of files,
 * and the quorum worker must not block on disk I/O.
 */
void
pgq_slots_release_wal_main(Datum keep_segno)
{
	int			removed;

	BackgroundWorkerUnblockSignals();
	removed = pgq_wal_remove_segments_before((XLogSegNo) keep_segno, segment_awaits_archiving);
	ereport(LOG,
			(errmsg("quorum: disk space is low: removed %d unneeded WAL segments",
					removed)));
	proc_exit(0);
}

/*
 * Start a background worker to remove unneeded WAL on a standby.  Returns true if that worker is
 * running.  Returns false if a restartpoint is in progress, which removes the WAL itself, or if no
 * worker could be started.
 *
 * A standby performs no restartpoint until it has received the next checkpoint record.  If there is
 * no space for that WAL, nothing else would ever free any (rule O4).
 */
static bool
start_wal_removal_worker(const RetainingSlot *oldest)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec job = {"pg_quorum room", "pgq_slots_release_wal_main", BgWorkerStart_PostmasterStart,
	false, (Datum) first_needed_segment(oldest)};
	XLogRecPtr	redo;
	TimeLineID	tli;

	GetOldestRestartPoint(&redo, &tli);
	return pgq_bgworker_is_running(&process) ||
		(redo == GetRedoRecPtr() && pgq_bgworker_start(&job, &process));
}

/*
 * Once per quorum worker, invalidate the slots whose WAL no longer exists.  That WAL was removed at
 * server start or stop because the disk was full (rule O5).  PostgreSQL does not know this, and
 * would keep retaining WAL for those slots.
 */
static void
invalidate_slots_without_wal(void)
{
	static bool checked = false;
	XLogSegNo	first = checked ? PG_UINT64_MAX : pgq_wal_find_oldest_segment();

	if (first == PG_UINT64_MAX)
		return;					/* already done, or pg_wal cannot be read now */
	for (int i = 0; i < max_replication_slots; i++)
	{
		RetainingSlot oldest = find_oldest_slot();

		if (oldest.restart_lsn == InvalidXLogRecPtr ||
			oldest.restart_lsn / wal_segment_size >= first)
			break;
		invalidate_slot(&oldest);
		ereport(LOG,
				(errmsg("quorum: the WAL that replication slot \"%s\" needs was removed", oldest.name),
				 errdetail("The slot has been invalidated."),
				 errhint("If the slot belongs to a consumer outside the cluster, drop the slot or "
						 "reinitialize that consumer.")));
	}
	checked = true;
}

/*
 * If free disk space is low, invalidate slots as needed and trigger the removal of old WAL.  Also
 * updates the WAL rate estimate.  Called by the quorum worker once per second.
 */
void
pgq_invalidate_slots_if_disk_low(const QuorumView *view)
{
	PgqWalSpace space;
	RetainingSlot oldest;
	int64		reclaimable;
	bool		low_on_space;

	pgq_wal_rate_update();
	if (view->phase == QUORUM_PHASE_STARTING || XLogRecPtrIsInvalid(GetRedoRecPtr()))
		return;
	invalidate_slots_without_wal();
	pgq_wal_get_free_space_and_thresholds(&space);
	low_on_space = space.free_bytes < (view->role == QUORUM_ROLE_LEADER ? space.very_low_threshold :
									   space.low_threshold);
	if (!low_on_space)
		last_invalidation.end_lsn = InvalidXLogRecPtr;
	else if (!read_wal_directories())
		return;
	oldest = find_oldest_slot();
	reclaimable = low_on_space ? reclaimable_wal_bytes(&oldest) : 0;
	for (int i = 0; i < max_replication_slots && low_on_space; i++)
	{
		if (!slot_retains_enough_wal(&oldest, &space) || archiver_needs_slot_wal(&oldest) ||
			space.free_bytes + reclaimable >= invalidation_threshold(view, &oldest, &space) ||
			is_discarding_futile(&space))
			break;
		invalidate_slot(&oldest);
		remember_invalidation(&space);
		log_slot_invalidation(view, &oldest, &space);
		oldest = find_oldest_slot();
		reclaimable = reclaimable_wal_bytes(&oldest);
	}
	pgq_slots_keep_less(low_on_space);
	if (!low_on_space || !RecoveryInProgress() || reclaimable == 0 ||
		!start_wal_removal_worker(&oldest))
		request_checkpoint_if_due(view, &space, low_on_space, reclaimable);
}
