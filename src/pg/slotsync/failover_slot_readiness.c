/*
 * failover_slot_readiness.c
 *	  Track which logical failover slots each member could serve as the leader.
 *
 * A standby has a copy of a slot only once it has everything that the slot needs (slot_redo.c).
 * Each member therefore reports one number, the sum of the name hashes of its usable slots.  The
 * consensus state machine compares each standby's number with the leader's, and prefers a successor
 * that has all slots (rules T8, E14).
 *
 * Names suffice, because the state of the slots is in the WAL, which the successor of a switchover
 * replays completely (see slot_logger.c).
 *
 * These functions run in the quorum worker and in backends, and take ReplicationSlotControlLock in
 * shared mode.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/hashfn.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "storage/spin.h"

#include "base/compat.h"
#include "base/guc.h"
#include "preflight/preflight.h"
#include "slot_record.h"
#include "slotsync.h"

#define HASH_CACHE_US	(100 * UINT64CONST(1000))

/* Return true if the configuration or the slot's failover flag asks for copies on the standbys. */
bool
pgq_slot_is_eligible_for_copy(const ReplicationSlot *slot)
{
	return pgq_keep_logical_slots || pgq_slot_has_failover(slot);
}

/*
 * On the leader, return true if the slot is one that the standbys copy.  On a standby, return true
 * if it is a ready copy of such a slot.  The caller must hold ReplicationSlotControlLock.
 *
 * A slot that was created on a standby is not copied: its consumer reads from that server,
 * whichever member is the leader.
 */
bool
pgq_slot_is_copied_to_standbys(const ReplicationSlot *slot)
{
	Assert(LWLockHeldByMe(ReplicationSlotControlLock));
	if (!slot->in_use || !SlotIsLogical(slot) || slot->data.persistency != RS_PERSISTENT ||
		pgq_slot_is_invalidated(slot))
		return false;
#ifdef PGQ_HAVE_SLOT_SYNC
	if (RecoveryInProgress() && !pgq_slot_is_synced(slot) && !pgq_slot_has_failover(slot))
		return false;
#endif
	return pgq_slot_is_eligible_for_copy(slot) &&
		!pgq_slot_was_created_on_standby(NameStr(slot->data.name));
}

static uint64
hash_slot_name(const char *name)
{
	return hash_bytes_extended((const unsigned char *) name, (int) strlen(name), 0);
}

/*
 * Return true if this server's configuration lets it keep copies of logical slots, whether or not
 * there are any now.  PostgreSQL would refuse to start with a logical slot if wal_level or
 * hot_standby did not allow it.  A delayed standby never becomes the leader.
 *
 * A standby that has hot_standby forced off by a rolling restart is the next leader, so it needs
 * the copies.  slot_marker.c removes them whenever they would prevent its start.
 */
bool
pgq_slotsync_is_configured(void)
{
	return wal_level >= PGQ_LOGICAL_WAL_LEVEL && pgq_replay_delay == 0 &&
		(EnableHotStandby || pgq_fallback_is_lowering_limits());
}

/*
 * Return false if every other reachable voter reports that its configuration prevents slot
 * synchronization.  Returns true if there is no reachable voter, since the configuration of the
 * others is then unknown.  Call on the leader.
 */
bool
pgq_slotsync_is_configured_on_any_voter(void)
{
	static QuorumView view;
	bool		any = true;

	for (int i = 0; pgq_shmem_copy_view(&view) && i < view.member_count; i++)
	{
		const QuorumMemberView *member = &view.members[i];

		if (member->is_self || member->member.kind != QUORUM_VOTER || !member->heard)
			continue;
		if (member->report.slots != PGQ_SLOTS_SYNC_DISABLED)
			return true;
		any = false;
	}
	return any;
}

static uint64
sum_failover_slot_hashes(void)
{
	uint64		sum = 0;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		if (pgq_slot_is_copied_to_standbys(slot))
			sum += hash_slot_name(NameStr(slot->data.name));
	}
	LWLockRelease(ReplicationSlotControlLock);
	return sum;
}

/* Return true if this leader has a slot that the standbys copy. */
bool
pgq_has_slots_to_copy(void)
{
	return sum_failover_slot_hashes() != 0;
}

/*
 * Compute the value that this member reports as QuorumReport.slots: the sum of the name hashes of
 * its usable failover slots.  A standby that cannot synchronize slots reports
 * PGQ_SLOTS_SYNC_DISABLED.
 */
uint64
pgq_failover_slots_hash(void)
{
	if (RecoveryInProgress())
		return pgq_slotsync_is_configured() ? sum_failover_slot_hashes() : PGQ_SLOTS_SYNC_DISABLED;
	return wal_level < PGQ_LOGICAL_WAL_LEVEL ? 0 : sum_failover_slot_hashes();
}

/*
 * Return pgq_failover_slots_hash(), recomputed at most once per HASH_CACHE_US.
 */
uint64
pgq_failover_slots_cached_hash(void)
{
	static uint64 sum = 0;
	static uint64 next_refresh = 0;
	uint64		now = pgq_now_mono();

	if (now >= next_refresh)
	{
		next_refresh = now + HASH_CACHE_US;
		sum = pgq_failover_slots_hash();
	}
	return sum;
}

/*
 * Return the quoted names of the leader's failover slots that a member lacks.  member_hash is what
 * the member reports: the sum of the name hashes of its own slots.  The result is palloc'd, or NULL
 * if the leader has no failover slots.  Call on the leader, for a member whose sum differs from the
 * leader's.
 *
 * If one or two slots are missing, the difference of the sums identifies them.  Otherwise the
 * result is the first slot's name followed by "or others".
 */
const char *
pgq_failover_slots_missing_names(uint64 member_hash)
{
	uint64		missing_hash =
		sum_failover_slot_hashes() - (member_hash == PGQ_SLOTS_SYNC_DISABLED ? 0 : member_hash);
	const char *names[64];
	int			count = 0;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots && count < (int) lengthof(names); i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		if (pgq_slot_is_copied_to_standbys(slot))
			names[count++] = pstrdup(NameStr(slot->data.name));
	}
	LWLockRelease(ReplicationSlotControlLock);
	for (int i = 0; i < count; i++)
	{
		if (hash_slot_name(names[i]) == missing_hash)
			return psprintf("\"%s\"", names[i]);
		for (int j = 0; j < i; j++)
		{
			if (hash_slot_name(names[i]) + hash_slot_name(names[j]) == missing_hash)
				return psprintf("\"%s\" and \"%s\"", names[j], names[i]);
		}
	}
	return count == 0 ? NULL : psprintf("\"%s\" or others", names[0]);
}

#ifdef PGQ_HAVE_SLOT_SYNC
/*
 * Set the failover flag of a logical slot if PostgreSQL can synchronize it, and clear it otherwise.
 * A subscription enables two_phase only after its initial copy, so the answer can change.  The
 * caller must hold ReplicationSlotControlLock.
 *
 * We modify the slot directly, because ALTER_REPLICATION_SLOT would have to wait until the
 * subscriber disconnects.
 */
static void
update_failover_flag(ReplicationSlot *slot)
{
	if (!pgq_slot_is_copied_to_standbys(slot))
		return;
	SpinLockAcquire(&slot->mutex);
	if (slot->data.failover != pgq_slot_can_fail_over(slot))
	{
		slot->data.failover = pgq_slot_can_fail_over(slot);
		slot->just_dirtied = true;
		slot->dirty = true;
	}
	SpinLockRelease(&slot->mutex);
}
#endif

/*
 * Enable failover for all eligible logical slots.  A former leader recognizes the slots that the
 * standbys copy by that flag.  Does nothing if quorum.keep_logical_slots is off, or before
 * PostgreSQL 17.  Called by the quorum worker on the leader.
 */
void
pgq_enable_failover_on_all_logical_slots(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots && pgq_keep_logical_slots; i++)
		update_failover_flag(&ReplicationSlotCtl->replication_slots[i]);
	LWLockRelease(ReplicationSlotControlLock);
#endif
}
