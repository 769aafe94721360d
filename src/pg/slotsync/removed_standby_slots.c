/*
 * removed_standby_slots.c
 *	  Report a logical slot that was created on a standby, and that a rewind or clone has removed.
 *
 * Such a slot exists only on its own server (slot_marker.c), so the cluster's list of slots
 * (lost_slots.c) does not cover it.  Every rewind or clone runs while the postmaster starts.
 * Before it, we create an empty file for each such slot in a directory that both preserve.  A file
 * is deleted as soon as a slot of its name exists, or by quorum.forget_lost_slot().  The remaining
 * files are the lost slots.
 */
#include "postgres.h"

#include <unistd.h>

#include "replication/slot.h"
#include "storage/fd.h"
#include "utils/builtins.h"

#include "base/files.h"
#include "problems/problem.h"
#include "slotsync.h"

#define NOTE_DIR		"pg_quorum"
#define NOTE_PREFIX		"pgsql_tmp.slot."

/* One of the lost slots, or an empty name, for the status.  That must not wait for the disk. */
typedef struct RemovedSlotsShared
{
	slock_t		mutex;
	NameData	first;
} RemovedSlotsShared;

static RemovedSlotsShared *shared;

static NameData
get_first(void)
{
	NameData	first;

	SpinLockAcquire(&shared->mutex);
	first = shared->first;
	SpinLockRelease(&shared->mutex);
	return first;
}

/* Note the slots that were created on this standby.  Called before a possible rewind or clone. */
void
pgq_removed_slots_note_existing(void)
{
	if (!pgq_file_is_visible(NOTE_DIR))
		return;
	foreach_dir_entry(entry, "pg_replslot")
	{
		const char *name = entry->d_name;
		char	   *note = psprintf(NOTE_DIR "/" NOTE_PREFIX "%s", name);

		if (strchr(name, '.') == NULL && pgq_slot_has_standby_marker(name) &&
			!pgq_file_try_replace(note, "", 0))
			(void) pgq_file_complain("write file", note);
	}
}

/* Delete the notes of slots that exist, and return the palloc'd names of the others. */
List *
pgq_removed_slots_get_names(void)
{
	List	   *names = NIL;
	NameData	first;

	foreach_readable_dir_entry(entry, NOTE_DIR)
	{
		const char *name = entry->d_name + strlen(NOTE_PREFIX);

		if (strncmp(entry->d_name, NOTE_PREFIX, strlen(NOTE_PREFIX)) != 0)
			continue;
		if (strchr(name, '.') != NULL || pgq_file_exists(psprintf("pg_replslot/%s", name)))
			(void) unlink(psprintf(NOTE_DIR "/%s", entry->d_name));
		else
			names = lappend(names, pstrdup(name));
	}
	namestrcpy(&first, names != NIL ? linitial(names) : "");
	SpinLockAcquire(&shared->mutex);
	shared->first = first;
	SpinLockRelease(&shared->mutex);
	return names;
}

/* End the report if its slot exists again.  Called periodically by the quorum worker. */
void
pgq_removed_slots_recheck(void)
{
	NameData	first = get_first();

	if (NameStr(first)[0] != '\0' && SearchNamedReplicationSlot(NameStr(first), true) != NULL)
		list_free_deep(pgq_removed_slots_get_names());
}

/* If this member has lost a slot of its own, set *reason. */
void
pgq_removed_slots_describe(QuorumReason *reason)
{
	NameData	first = get_first();

	if (NameStr(first)[0] != '\0')
		pgq_reason_set(reason, PGQ_PROBLEM_LOST_SLOT, PGQ_REMOVED_SLOT_TEXT " \"%s\"", NameStr(first));
}

/* Stop reporting a slot.  Returns false if it was not reported. */
bool
pgq_removed_slots_forget(const char *name)
{
	ListCell   *cell;

	foreach(cell, pgq_removed_slots_get_names())
	{
		if (strcmp(lfirst(cell), name) != 0)
			continue;
		(void) durable_unlink(psprintf(NOTE_DIR "/" NOTE_PREFIX "%s", name), ERROR);
		(void) pgq_removed_slots_get_names();
		return true;
	}
	return false;
}

static void
init_shared(void)
{
	SpinLockInit(&shared->mutex);
	list_free_deep(pgq_removed_slots_get_names());
}

const PgqBlock pgq_removed_slots_block =
	{"pg_quorum removed slots", &shared, sizeof(*shared), 0, init_shared};
