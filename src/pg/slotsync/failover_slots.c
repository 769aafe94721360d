/*
 * failover_slots.c
 *	  Which logical slots the next leader needs, and which members could serve them.
 *
 * PostgreSQL copies logical slots to standbys from 17 on.  A copy is of no use before it is ready,
 * and a promotion drops it.  So each member tells the others by one number which slots it could
 * serve, and the leader which ones there are: the core compares them (T8, E14).
 *
 * Not here: how the copies come about (slotsync_worker.c).
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "storage/lwlock.h"
#include "storage/spin.h"
#include "utils/guc.h"

#include "base/compat.h"
#include "base/guc.h"
#include "slotsync.h"

#ifdef PGQ_HAVE_SLOT_SYNC
#include "replication/slotsync.h"
#endif

#define HASH_CACHE_US	(100 * UINT64CONST(1000))

/* Of the leader: it has to outlive this server.  Of a standby: it would, if this one led next. */
static bool
is_usable_failover_slot(const ReplicationSlot *slot)
{
	return slot->in_use && SlotIsLogical(slot) && slot->data.persistency == RS_PERSISTENT &&
		!pgq_slot_is_invalidated(slot) && pgq_slot_has_failover(slot) &&
		(pgq_slot_is_synced(slot) || !RecoveryInProgress());
}

static uint64
hash_slot_name(const char *name)
{
	return hash_bytes_extended((const unsigned char *) name, (int) strlen(name), 0);
}

bool
pgq_slotsync_is_configured(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	return wal_level >= PGQ_LOGICAL_WAL_LEVEL && hot_standby_feedback && pgq_replay_delay == 0 &&
		(sync_replication_slots ||
		 (pgq_keep_logical_slots &&
		  pgq_find_setting("sync_replication_slots")->source <= PGC_S_DYNAMIC_DEFAULT));
#else
	return true;
#endif
}

/* A member that is not there, or has not told yet, says nothing about the configuration. */
bool
pgq_slotsync_on_any_voter(void)
{
	static QuorumView view;
	bool		any = true;

	for (int i = 0; pgq_shmem_copy_view(&view) && i < view.member_count; i++)
	{
		const QuorumMemberView *member = &view.members[i];

		if (member->is_self || member->member.kind != QUORUM_VOTER || !member->heard)
			continue;
		if (member->slots != PGQ_SLOTS_SYNC_DISABLED)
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

		if (is_usable_failover_slot(slot))
			sum += hash_slot_name(NameStr(slot->data.name));
	}
	LWLockRelease(ReplicationSlotControlLock);
	return sum;
}

/*
 * Where the configuration keeps every standby from copying slots, a change of the leader loses them
 * in any case, and must not wait for them.
 */
uint64
pgq_failover_slots_hash(void)
{
	if (RecoveryInProgress())
		return pgq_slotsync_is_configured() ? sum_failover_slot_hashes() : PGQ_SLOTS_SYNC_DISABLED;
	if (wal_level < PGQ_LOGICAL_WAL_LEVEL || !pgq_slotsync_on_any_voter())
		return 0;
	return sum_failover_slot_hashes();
}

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
 * A sum that lacks one slot, or two, tells which: no other ones have that difference.  Of more it
 * only tells that there are some.
 */
const char *
pgq_failover_slots_missing_names(uint64 member_hash)
{
	uint64		missing_hash = sum_failover_slot_hashes() - (member_hash == PGQ_SLOTS_SYNC_DISABLED ? 0 : member_hash);
	const char *names[64];
	int			count = 0;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots && count < (int) lengthof(names); i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		if (is_usable_failover_slot(slot))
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
 * As ALTER_REPLICATION_SLOT does, which would have to wait until its subscriber is away.  Whoever
 * made a slot on a standby reads there, also when this server has led meanwhile.
 */
static bool
enable_slot_failover(ReplicationSlot *slot)
{
	bool		changed = slot->in_use && SlotIsLogical(slot) && !slot->data.failover &&
		!pgq_slot_was_created_on_standby(NameStr(slot->data.name));

	SpinLockAcquire(&slot->mutex);
	changed = changed && slot->data.persistency == RS_PERSISTENT &&
		pgq_slot_can_fail_over(slot) && !pgq_slot_is_invalidated(slot);
	if (changed)
	{
		slot->data.failover = true;
		slot->just_dirtied = true;
		slot->dirty = true;
	}
	SpinLockRelease(&slot->mutex);
	return changed;
}
#endif

void
pgq_failover_slots_enable_all(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	for (int i = 0; i < max_replication_slots && pgq_keep_logical_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		bool		changed;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		changed = enable_slot_failover(slot);
		strlcpy(name, NameStr(slot->data.name), sizeof(name));
		LWLockRelease(ReplicationSlotControlLock);
		if (changed && pgq_slotsync_on_any_voter())
			ereport(LOG,
					(errmsg("quorum: logical replication slot \"%s\" is kept on every member from now on",
							name)));
	}
#endif
}
