/*
 * standby_created_slots.c
 *	  Distinguish logical slots created on a standby from those created on the leader.
 *
 * From PostgreSQL 16 on, clients can decode on a standby to offload the leader.  Such a slot
 * belongs to this server, whichever member is the leader.  A slot created on the leader moves with
 * the leadership instead, and what remains of it on a former leader is obsolete.
 *
 * PostgreSQL does not record where a slot was created, so we put a marker file into the slot's
 * directory.  PostgreSQL ignores the file, and removes it together with the slot.
 *
 * A slot without a marker at server start was created on a leader, possibly by an older release.  A
 * slot that appears later during recovery was created on a standby.  That can happen before the
 * quorum worker's first check, so the postmaster marks the existing slots at boot.
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "replication/slot.h"
#include "storage/fd.h"
#include "storage/lwlock.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "base/slot_name.h"
#include "base/stat_cache.h"
#include "slotsync.h"

#define STANDBY_MARKER	"pg_quorum.standby"
#define LEADER_MARKER	"pg_quorum.leader"

#define SLOT_DIR		"pg_replslot"

/* In shared memory: nonzero once all slots that existed at boot have a marker file. */
static pg_atomic_uint32 *boot_slots_marked;

/* The quorum worker checks once a second, so it passes "cached" to avoid waiting for the disk. */
static bool
has_marker_file(const char *name, const char *marker, bool cached)
{
	char		path[MAXPGPATH];
	struct stat status;

	snprintf(path, sizeof(path), SLOT_DIR "/%s/%s", name, marker);
	return (cached ? pgq_cached_stat(path, &status) : stat(path, &status)) == 0;
}

/* Create an empty marker file in the slot's directory.  Returns false on failure. */
static bool
create_marker_file(const char *name, const char *marker)
{
	char		path[MAXPGPATH];
	int			fd;

	snprintf(path, sizeof(path), SLOT_DIR "/%s/%s", name, marker);
	fd = BasicOpenFile(path, O_CREAT | O_WRONLY | PG_BINARY);
	if (fd < 0)
		return false;
	close(fd);

	/*
	 * Only STANDBY_MARKER must survive a crash.  A lost LEADER_MARKER does no harm, because at
	 * server start a slot without a marker counts as created on a leader.
	 */
	snprintf(path, sizeof(path), SLOT_DIR "/%s", name);
	if (strcmp(marker, STANDBY_MARKER) == 0)
		(void) fsync_fname_ext(path, true, true, LOG);
	return true;
}

static bool
has_origin_marker(const char *name, bool cached)
{
	return has_marker_file(name, LEADER_MARKER, cached) ||
		has_marker_file(name, STANDBY_MARKER, cached);
}

/*
 * Mark each slot that has no marker yet as created on a leader.  Runs in the postmaster, before any
 * session exists.
 *
 * We do not parse the slots' state files, so physical slots other than the members' are marked too.
 * If marking fails, for example on a full disk, the quorum worker's first pass completes it.
 */
static void
mark_existing_slots_at_boot(void)
{
	DIR		   *directory = access("pg_quorum", F_OK) == 0 ? opendir(SLOT_DIR) : NULL;
	struct dirent *entry;
	bool		all_marked = directory != NULL;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		if (strchr(entry->d_name, '.') == NULL && !has_origin_marker(entry->d_name, false) &&
			pgq_slot_name_to_node_id(entry->d_name) == QUORUM_NO_NODE)
			all_marked &= create_marker_file(entry->d_name, LEADER_MARKER);
	}
	if (directory != NULL)
		closedir(directory);
	pg_atomic_write_u32(boot_slots_marked, all_marked ? 1 : 0);
}

/*
 * Return true if the named logical slot was created on this server while it was a standby.  Such a
 * slot does not fail over.
 */
bool
pgq_slot_was_created_on_standby(const char *name)
{
	return has_marker_file(name, STANDBY_MARKER, true);
}

/*
 * Create a marker file for each local logical slot that has none, saying that the slot was created
 * on a standby.  If the slots that existed at boot could not all be marked then, an unmarked slot
 * may be one of those, and is marked as created on a leader instead.
 *
 * Does nothing outside recovery.  Called by the quorum worker periodically, and right before a
 * promotion.
 */
void
pgq_mark_new_slots_as_created_on_standby(void)
{
	const char *marker = pg_atomic_read_u32(boot_slots_marked) == 0 ?
		LEADER_MARKER : STANDBY_MARKER;
	bool		all_marked = true;

	if (!RecoveryInProgress())
		return;
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		bool		needs_marker;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		needs_marker = slot->in_use && SlotIsLogical(slot) &&
			slot->data.persistency == RS_PERSISTENT;
		needs_marker = needs_marker && !pgq_slot_is_synced(slot);
		needs_marker = needs_marker && !pgq_slot_has_failover(slot);
		strlcpy(name, NameStr(slot->data.name), sizeof(name));
		LWLockRelease(ReplicationSlotControlLock);
		if (needs_marker && !has_origin_marker(name, true) && !has_origin_marker(name, false))
			all_marked &= create_marker_file(name, marker);
	}
	if (all_marked)
		pg_atomic_write_u32(boot_slots_marked, 1);
}

/*
 * Request shared memory, whose initialization marks the existing slots.  Called from _PG_init() in
 * the postmaster.
 */
void
pgq_standby_created_slots_register_shmem(void)
{
	static const PgqBlock block = {"pg_quorum slot origins", &boot_slots_marked, sizeof(*boot_slots_marked), 0,
	mark_existing_slots_at_boot};

	pgq_shmem_register_block(&block);
}
