/*
 * slot_marker.c
 *	  Record where a logical slot comes from, in a marker file in the slot's directory.
 *
 * From PostgreSQL 16 on, clients can decode on a standby to offload the leader.  Such a slot
 * belongs to this server, whichever member is the leader.  A slot created on the leader moves with
 * the leadership instead.  The marker of such a slot, or of a copy, contains a SlotMarker; release
 * 1.3 left it empty.
 *
 * PostgreSQL ignores the file, and removes it together with the slot.  A slot that is created again
 * under the same name therefore starts without a marker.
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
#include "miscadmin.h"
#include "replication/slot.h"
#include "storage/fd.h"
#include "storage/lwlock.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/shmem.h"
#include "base/slot_name.h"
#include "base/stat_cache.h"
#include "slot_record.h"
#include "slotsync.h"
#include "wal/controlfile.h"

#define STANDBY_MARKER	"pg_quorum.standby"
#define LEADER_MARKER	"pg_quorum.leader"

#define SLOT_DIR		"pg_replslot"
#define MARKER_FORMAT	"%llx %u %llx\n"

typedef struct SlotMarkerShared
{
	pg_atomic_uint32 boot_slots_marked; /* all slots that existed at boot have a marker file */
	TimeLineID	led_before_boot;	/* 0 if this server last ran as a standby */
} SlotMarkerShared;

static SlotMarkerShared *shared;

/* The quorum worker checks once a second, so it passes "cached" to avoid waiting for the disk. */
static bool
has_marker_file(const char *name, const char *marker, bool cached)
{
	char		path[MAXPGPATH];
	struct stat status;

	snprintf(path, sizeof(path), SLOT_DIR "/%s/%s", name, marker);
	return cached ? pgq_cached_stat(path, &status) == 0 : pgq_file_exists(path);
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
	return strcmp(marker, STANDBY_MARKER) != 0 || fsync_fname_ext(path, true, true, LOG) == 0;
}

static bool
has_origin_marker(const char *name, bool cached)
{
	return has_marker_file(name, LEADER_MARKER, cached) ||
		has_marker_file(name, STANDBY_MARKER, cached);
}

/*
 * Read the marker of a slot that was created on a leader, or of a copy.  Returns false if there is
 * none.  *marker is zeroed if the file is missing or empty.
 */
bool
pgq_slot_marker_read(const char *name, SlotMarker *marker)
{
	char		path[MAXPGPATH];
	char		text[64];
	unsigned long long id;
	unsigned long long lsn;
	TimeLineID	tli;
	bool		exists;

	snprintf(path, sizeof(path), SLOT_DIR "/%s/" LEADER_MARKER, name);
	exists = pgq_file_read_if_exists(path, text, sizeof(text)) >= 0;
	*marker = sscanf(text, MARKER_FORMAT, &id, &tli, &lsn) == 3 ?
		(SlotMarker) {id, tli, lsn} : (SlotMarker) {0};
	return exists;
}

/* Durably replace the marker of a slot.  On failure, returns false with errno set. */
bool
pgq_slot_marker_write(const char *name, const SlotMarker *marker)
{
	char		path[MAXPGPATH];
	char		text[64];

	snprintf(path, sizeof(path), SLOT_DIR "/%s/" LEADER_MARKER, name);
	snprintf(text, sizeof(text), MARKER_FORMAT, (unsigned long long) marker->id, marker->tli,
			 (unsigned long long) marker->lsn);
	return pgq_file_try_replace(path, text, strlen(text));
}

/*
 * On a standby, return true if the named slot was created on a leader or is a copy, and read its
 * marker.
 */
bool
pgq_slot_was_created_on_leader(const char *name, SlotMarker *marker)
{
	return pgq_slot_marker_read(name, marker) ||
		(pg_atomic_read_u32(&shared->boot_slots_marked) == 0 &&
		 !has_marker_file(name, STANDBY_MARKER, false));
}

/* On a standby, return true if the named slot is a copy that the slot records maintain. */
bool
pgq_slot_is_copy(const char *name)
{
	SlotMarker	marker;

	return pgq_slot_marker_read(name, &marker) && marker.id != 0 && marker.lsn != SLOT_MARKER_OWN;
}

/* Return the timeline that this server wrote when it last ran, or 0 if it ran as a standby. */
TimeLineID
pgq_timeline_led_before_boot(void)
{
	return shared->led_before_boot;
}

/* Mark a slot as created on a leader, unless it was created on a standby. */
static bool
mark_slot_at_boot(const char *name)
{
	SlotMarker	marker;
	bool		exists = pgq_slot_marker_read(name, &marker);

	if (has_marker_file(name, STANDBY_MARKER, false))
		return true;
	if (shared->led_before_boot > marker.tli &&
		pgq_slot_marker_write(name,
							  &(SlotMarker) {marker.id, shared->led_before_boot, SLOT_MARKER_OWN}))
		return true;
	return exists || create_marker_file(name, LEADER_MARKER);
}

/*
 * Discard PENDING_SLOT.  Also discard a copy if hot_standby is off, because PostgreSQL 16 and later
 * would refuse to start as a standby.  The startup process removes directories that end in ".tmp".
 * If this server is to keep copies, replay creates them again before the next restartpoint.
 */
static void
discard_copy_if_it_prevents_startup(const char *name)
{
	char		path[MAXPGPATH];
	char		discarded[MAXPGPATH];

	if (strcmp(name, PENDING_SLOT) != 0 &&
		(!PGQ_STANDBY_CAN_DECODE || EnableHotStandby || !pgq_slot_is_copy(name)))
		return;
	snprintf(path, sizeof(path), SLOT_DIR "/%s", name);
	snprintf(discarded, sizeof(discarded), SLOT_DIR "/%s.tmp", name);
	if (rename(path, discarded) != 0)
		(void) pgq_file_complain("rename directory", path);
}

/*
 * Mark the slots that exist at boot.  Runs in the postmaster, before any session exists.
 *
 * We do not parse the slots' state files, so physical slots other than the members' are marked too.
 * If marking fails, for example on a full disk, the quorum worker's first pass completes it.
 */
static void
mark_existing_slots_at_boot(void)
{
	ControlFileData control;
	bool		all_marked = true;

	if (!pgq_file_exists("pg_quorum"))
		return;

	/* Until the first checkpoint after a promotion, only minRecoveryPointTLI is current. */
	if (pgq_controlfile_read(DataDir, &control) &&
		(control.state == DB_IN_PRODUCTION || control.state == DB_SHUTDOWNING ||
		 control.state == DB_SHUTDOWNED) && !pgq_file_exists("backup_label"))
		shared->led_before_boot =
			Max(control.checkPointCopy.ThisTimeLineID, control.minRecoveryPointTLI);
	foreach_dir_entry(entry, SLOT_DIR)
	{
		if (strchr(entry->d_name, '.') != NULL ||
			pgq_slot_name_to_node_id(entry->d_name) != QUORUM_NO_NODE)
			continue;
		all_marked &= mark_slot_at_boot(entry->d_name);
		discard_copy_if_it_prevents_startup(entry->d_name);
	}
	pg_atomic_write_u32(&shared->boot_slots_marked, all_marked ? 1 : 0);
}

/*
 * Return true if the named logical slot was created on this server while it was a standby.  Such a
 * slot does not fail over.
 */
bool
pgq_slot_was_created_on_standby(const char *name)
{
	return strcmp(name, PENDING_SLOT) == 0 || has_marker_file(name, STANDBY_MARKER, true);
}

/* Likewise, but read the disk, for a process that has no cache. */
bool
pgq_slot_has_standby_marker(const char *name)
{
	return has_marker_file(name, STANDBY_MARKER, false);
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
	const char *marker = pg_atomic_read_u32(&shared->boot_slots_marked) == 0 ?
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
		pg_atomic_write_u32(&shared->boot_slots_marked, 1);
}

const PgqBlock pgq_slot_marker_block =
	{"pg_quorum slot origins", &shared, sizeof(*shared), 0, mark_existing_slots_at_boot};
