/*
 * slots_wal.c
 *	  How long the WAL that a member needs will still be there, and a warning before it goes.
 *
 * A slot keeps WAL for its member as long as max_slot_wal_keep_size allows, and the room on the
 * disk (slots_disk_limit.c); the checkpointer removes it without asking.  A member that comes back
 * later needs a clone.
 *
 * Rules: H57 (a member too far behind is named before its WAL is lost).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "storage/lwlock.h"
#include "utils/timestamp.h"

#include "base/compat.h"
#include "base/history.h"
#include "base/slot_name.h"
#include "core/quorum_members.h"
#include "follow_leader.h"
#include "slots.h"
#include "wal/wal_space_thresholds.h"

#define LOW_SEGMENTS	2		/* left: warn, whatever the limit is */
#define LOW_FRACTION	4		/* or when less than this part of the limit is left */
#define AWAY_US			INT64CONST(20000000)
#define LOW_SECONDS		(2 * SECS_PER_DAY)	/* or when a weekend is longer */

/* What was said of a member last; of the worker. */
typedef struct Said
{
	QuorumNodeId id;
	bool		low;
	bool		lost;
} Said;

static bool is_away(const QuorumMemberView *member);
static bool streams_elsewhere(const QuorumMemberView *member);
static void limit_by_setting(PgqSlotWal *wal, XLogRecPtr end);
static void limit_by_disk(PgqSlotWal *wal);
static int64 segments_of(int megabytes);
static void say_low(const QuorumMember *member, const PgqSlotWal *wal, QuorumTerm term);
static void say_lost(const QuorumMember *member, QuorumTerm term);

void
pgq_slots_wal(const QuorumMemberView *member, PgqSlotWal *wal)
{
	char		name[NAMEDATALEN];
	ReplicationSlot slot;
	bool		active;
	XLogSegNo	needed = 0;
	XLogRecPtr	end = pgq_wal_end_lsn();

	memset(wal, 0, sizeof(*wal));
	pgq_slot_name_for_node(member->member.id, name);
	if (!pgq_slots_copy(name, &slot))
		return;
	active = pgq_slot_active_pid(&slot) != 0;
	wal->from = slot.data.restart_lsn;

	/* where it would begin to stream: the slot of one that has come back is a new one */
	if (member->heard && !active && member->position.tli != 0 && !member->diverged)
		XLByteToSeg(member->position.lsn, needed, wal_segment_size);
	if ((pgq_slot_is_invalidated(&slot) && !active) ||
		(needed > 0 && needed <= XLogGetLastRemovedSegno()))
	{
		wal->state = PGQ_WAL_LOST;
		return;
	}
	if (XLogRecPtrIsInvalid(wal->from))
		return;
	/* ... and moves on with the next checkpoint */
	if (needed > 0)
		wal->from = Max(wal->from, member->position.lsn);
	wal->state = PGQ_WAL_RESERVED;
	wal->seconds = PG_INT64_MAX;
	if (max_slot_wal_keep_size_mb >= 0)
		limit_by_setting(wal, end);

	/* O2: the slot of a member that is there moves on, and one that restarts is back soon */
	if (!active && is_away(member))
		limit_by_disk(wal);
	if (wal->limited && (!active || wal->low) && !streams_elsewhere(member))
		wal->seconds = pgq_wal_estimate_secs_to_generate(wal->left);
	wal->low = wal->low || (wal->by_disk && wal->seconds < LOW_SECONDS);
}

/*
 * Return true if the member has been silent for AWAY_US.  If this server has never heard from it,
 * it is either still joining, or has been silent since this server started.
 */
static bool
is_away(const QuorumMemberView *member)
{
	if (member->heard_ago_us != QUORUM_NEVER)
		return !member->heard && member->heard_ago_us > AWAY_US;
	return !member->heard && quorum_member_joined(&member->member) &&
		GetCurrentTimestamp() - PgStartTime > AWAY_US;
}

/* From another member of its site: that one keeps what it needs. */
static bool
streams_elsewhere(const QuorumMemberView *member)
{
	return member->heard && member->report.source != QUORUM_NO_NODE &&
		!pgq_follow_id_is_leader_or_no_leader(member->report.source);
}

/* As KeepLogSeg() counts. */
static void
limit_by_setting(PgqSlotWal *wal, XLogRecPtr end)
{
	XLogSegNo	from;

	XLByteToSeg(wal->from, from, wal_segment_size);
	from += Max(segments_of(max_slot_wal_keep_size_mb), segments_of(wal_keep_size_mb)) + 1;
	wal->limited = true;
	wal->left = (int64) (from * wal_segment_size) - (int64) end;
	if (wal->left <= 0)
		wal->state = PGQ_WAL_UNRESERVED;
	wal->low = wal->left < Max((int64) LOW_SEGMENTS * wal_segment_size,
							   (int64) max_slot_wal_keep_size_mb * 1024 * 1024 / LOW_FRACTION);
}

static void
limit_by_disk(PgqSlotWal *wal)
{
	PgqWalSpace room;
	int64		left;

	pgq_wal_get_free_space_and_thresholds(&room);
	left = room.free_bytes - (RecoveryInProgress() ? room.low_threshold : room.very_low_threshold);
	if (room.free_bytes == PG_INT64_MAX || (wal->limited && wal->left <= left))
		return;
	wal->limited = wal->by_disk = true;
	wal->left = Max(left, 0);
}

bool
pgq_slots_deadline(const QuorumMemberView *member, char *text, size_t size)
{
	PgqSlotWal	wal;

	if (member->is_self || member->member.kind == QUORUM_WITNESS || max_replication_slots == 0)
		return false;
	pgq_slots_wal(member, &wal);
	return wal.state == PGQ_WAL_RESERVED && pgq_format_time_until(wal.seconds, text, size);
}

static int64
segments_of(int megabytes)
{
	return (int64) megabytes / (wal_segment_size / (1024 * 1024));
}

const char *
pgq_slots_wal_name(PgqWalState state)
{
	switch (state)
	{
		case PGQ_WAL_UNKNOWN:
			return NULL;
		case PGQ_WAL_RESERVED:
			return "reserved";
		case PGQ_WAL_UNRESERVED:
			return "unreserved";
		case PGQ_WAL_LOST:
			return "lost";
	}
	return NULL;
}

/* On the leader: others keep WAL too, but nobody streams it from them. */
void
pgq_slots_warn(const QuorumView *view)
{
	static Said said[QUORUM_MAX_NODES];

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		PgqSlotWal	wal;

		if (said[i].id != member->member.id)
			said[i] = (Said) {.id = member->member.id};
		if (max_replication_slots == 0 || view->role != QUORUM_ROLE_LEADER || !view->gate_open ||
			member->is_self || member->member.kind == QUORUM_WITNESS)
			continue;
		pgq_slots_wal(member, &wal);
		if (wal.state == PGQ_WAL_LOST && !said[i].lost)
			say_lost(&member->member, view->term);
		else if (wal.state != PGQ_WAL_LOST && wal.low && !said[i].low)
			say_low(&member->member, &wal, view->term);
		said[i].lost = wal.state == PGQ_WAL_LOST;
		said[i].low = wal.low || said[i].lost;
	}
}

static void
say_low(const QuorumMember *member, const PgqSlotWal *wal, QuorumTerm term)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];
	int64		left = Max(wal->left, 0) / (1024 * 1024);

	ereport(WARNING,
			(errmsg("quorum: member %s is far behind: the WAL it needs will be removed when "
					INT64_FORMAT " MB more are written",
					member->name, left),
			 wal->by_disk ?
			 errdetail("The member needs WAL from %X/%X on, and free disk space limits how much can be retained.",
					   LSN_FORMAT_ARGS(wal->from)) :
			 errdetail("The member needs WAL from %X/%X on; max_slot_wal_keep_size is %d MB.",
					   LSN_FORMAT_ARGS(wal->from), max_slot_wal_keep_size_mb),
			 errhint("Start the member if it is down. Otherwise %s. Once that WAL is removed, the "
					 "member has to be cloned.",
					 wal->by_disk ? "free disk space" : "raise max_slot_wal_keep_size")));
	snprintf(detail, sizeof(detail), "needs WAL from %X/%X on, which is removed after " INT64_FORMAT " MB more",
			 LSN_FORMAT_ARGS(wal->from), left);
	pgq_history_tell("wal_low", term, member->name, detail, -1);
}

static void
say_lost(const QuorumMember *member, QuorumTerm term)
{
	ereport(WARNING,
			(errmsg("quorum: the WAL that member %s needs has been removed: it has to be cloned",
					member->name),
			 max_slot_wal_keep_size_mb < 0 ? 0 :
			 errdetail("max_slot_wal_keep_size is %d MB.", max_slot_wal_keep_size_mb),
			 errhint("With quorum.auto_clone = on, the member is cloned when it returns. With "
					 "quorum.restore_command, it tries the archive first.")));
	pgq_history_tell("wal_lost", term, member->name, "needs a clone", -1);
}
