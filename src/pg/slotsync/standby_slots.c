/*
 * standby_slots.c
 *	  Was a logical slot made while this server led, or for readers of this standby?
 *
 * From 16 on a standby can decode: programs read changes there, to spare the leader.  Such a slot
 * belongs to this server whoever leads.  One of the leader goes along with the leader, and what is
 * left of it here is of no use.  PostgreSQL does not say which is which, so a file in the directory
 * of the slot does: it goes when the slot goes, and PostgreSQL passes over it.
 *
 * What has no file when a server starts was made by a leader, maybe of an older release.  What
 * appears later in recovery was made on a standby: that may be before the worker looks for the
 * first time, so the postmaster gives the others their file.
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
#include "slotsync.h"

#define STANDBY_MARKER	"pg_quorum.standby"
#define LEADER_MARKER	"pg_quorum.leader"

#define SLOT_DIR		"pg_replslot"

/* What was there at this boot has its file. */
static pg_atomic_uint32 *boot_slots_marked;

static bool
has_marker_file(const char *name, const char *marker)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), SLOT_DIR "/%s/%s", name, marker);
	return access(path, F_OK) == 0;
}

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

	/* without a file the next boot takes it for one of a leader in any case */
	snprintf(path, sizeof(path), SLOT_DIR "/%s", name);
	if (strcmp(marker, STANDBY_MARKER) == 0)
		(void) fsync_fname_ext(path, true, true, LOG);
	return true;
}

static bool
has_origin_marker(const char *name)
{
	return has_marker_file(name, LEADER_MARKER) || has_marker_file(name, STANDBY_MARKER);
}

/*
 * Before any session.  Physical slots of others get the file, too, as only PostgreSQL reads which
 * ones are logical.  If that fails, as on a full disk, the first look of the worker does it.
 */
static void
mark_existing_slots_at_boot(void)
{
	DIR		   *directory = access("pg_quorum", F_OK) == 0 ? opendir(SLOT_DIR) : NULL;
	struct dirent *entry;
	bool		all_marked = directory != NULL;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		if (strchr(entry->d_name, '.') == NULL && !has_origin_marker(entry->d_name) &&
			pgq_slot_name_to_node_id(entry->d_name) == QUORUM_NO_NODE)
			all_marked &= create_marker_file(entry->d_name, LEADER_MARKER);
	}
	if (directory != NULL)
		closedir(directory);
	pg_atomic_write_u32(boot_slots_marked, all_marked ? 1 : 0);
}

bool
pgq_slot_was_created_on_standby(const char *name)
{
	return has_marker_file(name, STANDBY_MARKER);
}

void
pgq_slot_origins_mark_new_slots(void)
{
	const char *marker = pg_atomic_read_u32(boot_slots_marked) == 0 ? LEADER_MARKER : STANDBY_MARKER;
	bool		all_marked = true;

	if (!RecoveryInProgress())
		return;
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		bool		needs_marker;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		needs_marker = slot->in_use && SlotIsLogical(slot) && slot->data.persistency == RS_PERSISTENT;
		needs_marker = needs_marker && !pgq_slot_is_synced(slot);
		needs_marker = needs_marker && !pgq_slot_has_failover(slot);
		strlcpy(name, NameStr(slot->data.name), sizeof(name));
		LWLockRelease(ReplicationSlotControlLock);
		if (needs_marker && !has_origin_marker(name))
			all_marked &= create_marker_file(name, marker);
	}
	if (all_marked)
		pg_atomic_write_u32(boot_slots_marked, 1);
}

void
pgq_slot_origins_init(void)
{
	static const PgqBlock block = {"pg_quorum slot origins", &boot_slots_marked, sizeof(*boot_slots_marked), 0,
	mark_existing_slots_at_boot};

	pgq_shmem_register_block(&block);
}
