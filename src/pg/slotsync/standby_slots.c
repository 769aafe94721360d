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

#define OF_STANDBY	"pg_quorum.standby"
#define OF_LEADER	"pg_quorum.leader"

#define SLOTS		"pg_replslot"

/* What was there at this boot has its file. */
static pg_atomic_uint32 *looked;

static bool
has_mark(const char *name, const char *mark)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), SLOTS "/%s/%s", name, mark);
	return access(path, F_OK) == 0;
}

static bool
make_mark(const char *name, const char *mark)
{
	char		path[MAXPGPATH];
	int			fd;

	snprintf(path, sizeof(path), SLOTS "/%s/%s", name, mark);
	fd = BasicOpenFile(path, O_CREAT | O_WRONLY | PG_BINARY);
	if (fd < 0)
		return false;
	close(fd);

	/* without a file the next boot takes it for one of a leader in any case */
	snprintf(path, sizeof(path), SLOTS "/%s", name);
	if (strcmp(mark, OF_STANDBY) == 0)
		(void) fsync_fname_ext(path, true, true, LOG);
	return true;
}

static bool
has_origin(const char *name)
{
	return has_mark(name, OF_LEADER) || has_mark(name, OF_STANDBY);
}

/*
 * Before any session.  Physical slots of others get the file, too, as only PostgreSQL reads which
 * ones are logical.  If that fails, as on a full disk, the first look of the worker does it.
 */
static void
note_old_ones(void)
{
	DIR		   *directory = access("pg_quorum", F_OK) == 0 ? opendir(SLOTS) : NULL;
	struct dirent *entry;
	bool		all = directory != NULL;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		if (strchr(entry->d_name, '.') == NULL && !has_origin(entry->d_name) &&
			pgq_slot_name_to_node_id(entry->d_name) == QUORUM_NO_NODE)
			all &= make_mark(entry->d_name, OF_LEADER);
	}
	if (directory != NULL)
		closedir(directory);
	pg_atomic_write_u32(looked, all ? 1 : 0);
}

bool
pgq_slot_is_of_standby(const char *name)
{
	return has_mark(name, OF_STANDBY);
}

void
pgq_slot_origins_note(void)
{
	const char *mark = pg_atomic_read_u32(looked) == 0 ? OF_LEADER : OF_STANDBY;
	bool		all = true;

	if (!RecoveryInProgress())
		return;
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		bool		asks;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		asks = slot->in_use && SlotIsLogical(slot) && slot->data.persistency == RS_PERSISTENT;
		asks = asks && !pgq_slot_is_synced(slot);
		asks = asks && !pgq_slot_has_failover(slot);
		strlcpy(name, NameStr(slot->data.name), sizeof(name));
		LWLockRelease(ReplicationSlotControlLock);
		if (asks && !has_origin(name))
			all &= make_mark(name, mark);
	}
	if (all)
		pg_atomic_write_u32(looked, 1);
}

void
pgq_slot_origins_init(void)
{
	static const PgqBlock block = {"pg_quorum slot origins", &looked, sizeof(*looked), 0,
	note_old_ones};

	pgq_shmem_register_block(&block);
}
