/*
 * slots_disk_limit.c
 *	  Lets go of WAL that slots keep for others when the disk gets short of room.
 *
 * A member that is away can always be cloned, and a full disk stops every server that has one.  So
 * no server keeps WAL for others to the end.  The slot that needs the oldest WAL is let go first:
 * without that the rest would make no room.  It is then as if max_slot_wal_keep_size was exceeded.
 *
 * Not here: where the marks are (wal/wal_space.c), what becomes of the member (rejoin).
 *
 * Rules: O2, O3.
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
#include "core/quorum_members.h"
#include "slots.h"
#include "wal/old_segments.h"
#include "wal/wal_space.h"
#include "walarchive/walarchive.h"

#define MB					((int64) 1024 * 1024)
#define AWAY_US				(20 * UINT64CONST(1000000)) /* less is a restart */
#define CHECKPOINT_SEGMENTS	4	/* what a checkpoint of the leader must make room for */
#define CHECKPOINT_US		(10 * UINT64CONST(1000000)) /* from one of a leader to the next */
#define CHECKPOINT_US_MAX	(300 * UINT64CONST(1000000))

/* Who needs the oldest WAL. */
typedef struct Holder
{
	char		name[NAMEDATALEN];
	XLogRecPtr	from;			/* invalid: nobody needs any */
} Holder;

/* Of this look: the first segment that the archiver of this server has still to send. */
static XLogSegNo archive_needs = PG_UINT64_MAX;

static void
ask_archive(void)
{
	bool		works = XLogArchivingActive() && (!RecoveryInProgress() || XLogArchivingAlways());

	archive_needs = works ? pgq_archive_first_ready() : PG_UINT64_MAX;
}

static Holder
find_oldest(void)
{
	Holder		oldest = {.from = InvalidXLogRecPtr};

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
		if (from == InvalidXLogRecPtr || (oldest.from != InvalidXLogRecPtr && from >= oldest.from))
			continue;
		oldest.from = from;
		strlcpy(oldest.name, NameStr(slot->data.name), NAMEDATALEN);
	}
	LWLockRelease(ReplicationSlotControlLock);
	return oldest;
}

/*
 * Nobody needs what is older.  A leader keeps what the archive does not have yet (O6), a standby
 * what recovery would begin with.
 */
static XLogSegNo
first_needed(const Holder *oldest)
{
	XLogRecPtr	end = pgq_room_wal_end();
	XLogRecPtr	needed = end - Min(end, (uint64) wal_keep_size_mb * MB);
	XLogRecPtr	redo;
	TimeLineID	tli;
	XLogSegNo	first;

	if (oldest->from != InvalidXLogRecPtr)
		needed = Min(needed, oldest->from);
	if (RecoveryInProgress())
	{
		GetOldestRestartPoint(&redo, &tli);
		needed = Min(needed, redo);
	}
	XLByteToSeg(needed, first, wal_segment_size);
	return Min(first, archive_needs);
}

/* What goes as soon as there is a checkpoint. */
static int64
room_to_come(const Holder *oldest)
{
	XLogSegNo	first = pgq_old_segments_first();
	XLogSegNo	needed = first_needed(oldest);

	return first < needed ? (int64) (needed - first) * wal_segment_size : 0;
}

/* Without it the archiver still needs that WAL: its owner would lose it, and no room would come. */
static bool
waits_for_archive(const Holder *holder)
{
	XLogSegNo	segment;

	XLByteToSeg(holder->from, segment, wal_segment_size);
	return archive_needs <= segment;
}

/* O3: commits that wait for this member wait on, and then hardly any WAL is written. */
static bool
commits_need(const QuorumView *view, const QuorumMemberView *member)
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

static bool
is_away(const QuorumMemberView *member)
{
	static uint64 begun = 0;

	if (begun == 0)
		begun = pgq_now_mono();
	return !member->heard && member->heard_ago_us > (QuorumTime) AWAY_US &&
		pgq_now_mono() - begun > AWAY_US;
}

/* O2: with less room than this the holder is let go. */
static int64
mark_of(const QuorumView *view, const Holder *holder, const PgqRoom *room)
{
	bool		leads = view->role == QUORUM_ROLE_LEADER;
	QuorumNodeId id = pgq_slot_name_to_node_id(holder->name);
	const QuorumMemberView *member = id == QUORUM_NO_NODE ? NULL : quorum_view_find(view, id);

	if (member != NULL && is_away(member))
		return leads ? room->scarce : room->is_short;
	if (member != NULL && leads && commits_need(view, member))
		return 0;
	return leads ? room->tight : room->scarce;
}

/* Who streams from it begins anew, and finds what is missing. */
static void
let_go(const Holder *holder)
{
	ReplicationSlot *slot;
	pid_t		owner = 0;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	slot = SearchNamedReplicationSlot(holder->name, false);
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
		(void) kill(owner, SIGTERM);
	ReplicationSlotsComputeRequiredLSN();
	ReplicationSlotsComputeRequiredXmin(false);
}

static void
say_let_go(const QuorumView *view, const Holder *holder, const PgqRoom *room)
{
	QuorumNodeId id = pgq_slot_name_to_node_id(holder->name);
	const QuorumMemberView *member = id == QUORUM_NO_NODE ? NULL : quorum_view_find(view, id);
	int			kept = (int) ((pgq_room_wal_end() - holder->from) / MB);
	int			left = (int) (room->left / MB);

	if (member != NULL)
		ereport(view->role == QUORUM_ROLE_LEADER ? WARNING : LOG,
				(errmsg("quorum: the disk is short of room: keeps no more WAL for member \"%s\"",
						member->member.name),
				 errdetail("%d MB of WAL were kept for it, and %d MB are free.", kept, left),
				 view->role == QUORUM_ROLE_LEADER ?
				 errhint("Start it. It is cloned automatically if it needs WAL that is gone.") : 0));
	else
		ereport(WARNING,
				(errmsg("quorum: the disk is short of room: keeps no more WAL for replication slot \"%s\"",
						holder->name),
				 errdetail("%d MB of WAL were kept for it, and %d MB are free.", kept, left),
				 errhint("Drop the slot if nobody uses it. Otherwise set up again what reads from it.")));
}

/*
 * Would a checkpoint of the leader let that member remove WAL?  Not before it has replayed the last
 * one, nor when it receives nothing any more (O4); and a late one comes to it hours later.
 */
static bool
needs_checkpoint(const QuorumView *view, const QuorumMemberView *member)
{
	return member->heard && member->space_low && !member->late &&
		member->stream_term == view->term && member->replay_lsn >= GetRedoRecPtr();
}

/* One whose disk stays nearly full all the same is asked for less and less often. */
static bool
is_due_for_others(const QuorumView *view, bool wrote_enough)
{
	static uint64 next = 0;
	static uint64 pause = CHECKPOINT_US;
	uint64		now = pgq_now_mono();
	bool		any = false;
	bool		due = false;

	for (int i = 0; i < view->member_count; i++)
	{
		any = any || (view->members[i].heard && view->members[i].space_low &&
					  view->members[i].member.kind != QUORUM_WITNESS);
		due = due || needs_checkpoint(view, &view->members[i]);
	}
	if (!any)
		pause = CHECKPOINT_US;
	if (!due || !wrote_enough || now < next)
		return false;
	next = now + pause;
	pause = Min(2 * pause, CHECKPOINT_US_MAX);
	return true;
}

/*
 * A leader writes whole pages into the WAL again after each checkpoint, so it makes the next one
 * soon only if that gives much of the room that is left.  A standby can remove WAL only up to a
 * checkpoint of its leader, which is done before that.  A leader for which nothing makes room will
 * soon need one that has some (G3).
 */
static bool
is_checkpoint_due(const QuorumView *view, const PgqRoom *room, int64 to_come, uint64 pause)
{
	int64		least = (int64) CHECKPOINT_SEGMENTS * wal_segment_size;
	int64		written = (int64) (pgq_room_wal_end() - GetRedoRecPtr());
	bool		is_short = room->left < room->scarce;

	if (is_short && to_come >= Max(least, room->left / 2))
		return true;
	if (pause < CHECKPOINT_US)
		return false;
	return is_due_for_others(view, written > least) ||
		(is_short && (to_come >= least || written > Max(least, room->left / 4)));
}

static void
make_checkpoint(const QuorumView *view, const PgqRoom *room, bool is_short, int64 to_come)
{
	static uint64 asked_at = 0;
	uint64		now = pgq_now_mono();

	if (RecoveryInProgress() ? !is_short :
		!is_checkpoint_due(view, room, to_come, now - asked_at))
		return;
	asked_at = now;
	RequestCheckpoint(CHECKPOINT_FAST);
}

static bool
archive_waits(const char *segment)
{
	return !XLogArchiveCheckDone(segment);
}

/* A process of its own: there may be thousands, and the worker must not wait for a disk. */
void
pgq_slots_room_main(Datum keep)
{
	int			removed;

	BackgroundWorkerUnblockSignals();
	removed = pgq_old_segments_remove((XLogSegNo) keep, archive_waits);
	ereport(LOG,
			(errmsg("quorum: the disk is short of room: removed %d WAL segments that nobody needs",
					removed)));
	proc_exit(0);
}

/*
 * O4: on a standby, which makes no restartpoint before it has received the next checkpoint.  If
 * there is no room for that, nothing else would ever remove WAL.  False: a restartpoint is under
 * way, which does it, or there is no process for it.
 */
static bool
remove_old(const Holder *oldest)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec		job = {"pg_quorum room", "pgq_slots_room_main", BgWorkerStart_PostmasterStart,
	false, (Datum) first_needed(oldest)};
	XLogRecPtr	redo;
	TimeLineID	tli;

	GetOldestRestartPoint(&redo, &tli);
	return pgq_bgworker_is_running(&process) ||
		(redo == GetRedoRecPtr() && pgq_bgworker_start(&job, &process));
}

/*
 * O5: a full disk has cost the WAL of these when the server stopped or started.  PostgreSQL does
 * not know that, and would keep WAL for them on.
 */
static void
let_go_of_lost(void)
{
	static bool looked = false;
	XLogSegNo	first = looked ? 0 : pgq_old_segments_first();

	for (int i = 0; i < max_replication_slots && !looked; i++)
	{
		Holder		oldest = find_oldest();
		XLogSegNo	segment;

		XLByteToSeg(oldest.from, segment, wal_segment_size);
		if (oldest.from == InvalidXLogRecPtr || segment >= first)
			break;
		let_go(&oldest);
		ereport(LOG,
				(errmsg("quorum: the WAL that replication slot \"%s\" needs was removed", oldest.name)));
	}
	looked = true;
}

void
pgq_slots_make_room(const QuorumView *view)
{
	PgqRoom		room;
	Holder		oldest;
	int64		to_come;
	bool		is_short;

	pgq_room_measure();
	if (view->phase == QUORUM_PHASE_STARTING || XLogRecPtrIsInvalid(GetRedoRecPtr()))
		return;
	let_go_of_lost();
	pgq_room_look(&room);
	is_short = room.left < (view->role == QUORUM_ROLE_LEADER ? room.scarce : room.is_short);
	if (is_short)
		ask_archive();
	oldest = find_oldest();
	to_come = is_short ? room_to_come(&oldest) : 0;
	for (int i = 0; i < max_replication_slots && is_short; i++)
	{
		XLogRecPtr	redo = GetRedoRecPtr();

		if (oldest.from == InvalidXLogRecPtr || oldest.from >= redo ||
			(int64) (redo - oldest.from) < room.left / 4 || waits_for_archive(&oldest) ||
			room.left + to_come >= mark_of(view, &oldest, &room))
			break;
		let_go(&oldest);
		say_let_go(view, &oldest, &room);
		oldest = find_oldest();
		to_come = room_to_come(&oldest);
	}
	pgq_slots_keep_less(is_short);
	if (!is_short || !RecoveryInProgress() || to_come == 0 || !remove_old(&oldest))
		make_checkpoint(view, &room, is_short, to_come);
}
