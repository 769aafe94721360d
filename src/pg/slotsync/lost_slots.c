/*
 * lost_slots.c
 *	  Detect and remember logical slots that a leader change has lost.
 *
 * A failover can elect a member that has no ready copy of a slot.  To notice that, all members keep
 * a list of the slots that the cluster should have.  The leader writes the list to WAL whenever it
 * changes, and each member stores the latest one in a file that rewinds and clones copy.
 *
 * A slot is listed before its creation returns (decoding_wait.c), and stays listed if it is
 * invalidated.  A listed slot that a new leader lacks, or cannot use, is marked as lost.  A slot
 * that disappears later in the term was dropped, and leaves the list.  The mark remains, across
 * further leader changes, until a usable slot of that name exists again or
 * quorum.forget_lost_slot() is called (rule T8).
 *
 * A subscriber replaces the slot of a table's first copy automatically, unless the copy was
 * complete.  Such a slot is therefore marked only when the subscriber tries to stream from it.
 *
 * The list is text with one line for each slot: MARK_PRESENT or MARK_LOST, then the name.  The slot
 * of a copy that has ended has a second line with MARK_ENDED (slot_wait.c).  On the leader, the
 * slot logger and backends change the list under an LWLock.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "common/hashfn.h"
#include "nodes/value.h"
#include "replication/slot.h"
#include "utils/builtins.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/shmem.h"
#include "problems/reason_texts.h"
#include "slotsync.h"
#include "wal/noop_record.h"

#define LIST_FILE		"pg_logical/quorum_slots"
#define LOCK_NAME		"pg_quorum lost slots"
#define MARK_PRESENT	'+'
#define MARK_LOST		'-'
#define MARK_ENDED		'.'

/* So many marks outlive their slots, whose removal the slot logger may not have logged yet. */
#define RECENT_MARKS	32

typedef struct LostSlotsShared
{
	pg_atomic_uint32 checked;	/* this leader has compared the list with its slots */
	pg_atomic_uint64 names_hash;	/* SlotNames.hash when it last did */

	/* A summary for the status, which must not wait for the LWLock. */
	slock_t		mutex;
	int			lost_count;
	NameData	first_lost;
} LostSlotsShared;

/* The logical slots that were created on a leader, except temporary ones. */
typedef struct SlotNames
{
	List	   *usable;
	List	   *unusable;		/* invalidated, or still being created */
	uint64		hash;			/* of both lists */
} SlotNames;

static LostSlotsShared *shared;

static SlotNames
get_slot_names(void)
{
	SlotNames	names = {NIL, NIL, 0};

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		const char *name = NameStr(slot->data.name);
		bool		usable = slot->data.persistency == RS_PERSISTENT &&
			!pgq_slot_is_invalidated(slot);

		if (!slot->in_use || !SlotIsLogical(slot) || slot->data.persistency == RS_TEMPORARY ||
			pgq_slot_was_created_on_standby(name))
			continue;
		if (usable)
			names.usable = lappend(names.usable, pstrdup(name));
		else
			names.unusable = lappend(names.unusable, pstrdup(name));
		names.hash += hash_bytes_extended((const unsigned char *) name, (int) strlen(name), usable);
	}
	LWLockRelease(ReplicationSlotControlLock);
	return names;
}

static bool
contains_name(const List *names, const char *name)
{
	foreach_ptr(const char, listed, names)
	{
		if (strcmp(listed, name) == 0)
			return true;
	}
	return false;
}

/* Return the names in the stored list that have the given mark. */
static List *
read_names(char mark)
{
	char	   *text = pgq_text_file_read(LIST_FILE);
	List	   *names = NIL;
	char	   *rest;

	if (text == NULL)
		return NIL;
	for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
	{
		if (line[0] == mark)
			names = lappend(names, pstrdup(line + 1));
	}
	pfree(text);
	return names;
}

/* Store the list in its file; an empty list has none.  Returns false with errno set on failure. */
static bool
write_file(const char *text, size_t length)
{
	if (length > 0)
		return pgq_file_try_replace(LIST_FILE, text, length);
	return unlink(LIST_FILE) == 0 ? pgq_directory_sync("pg_logical") : errno == ENOENT;
}

/* Store a new list locally, in WAL and in the summary.  The caller must hold the LWLock. */
static void
publish_list(const List *present, const List *lost, const List *ended)
{
	StringInfoData text;
	NameData	first_lost;

	Assert(LWLockHeldByMeInMode(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE));
	initStringInfo(&text);
	foreach_ptr(const char, name, present)
		appendStringInfo(&text, "%c%s\n", MARK_PRESENT, name);
	foreach_ptr(const char, name, lost)
		appendStringInfo(&text, "%c%s\n", MARK_LOST, name);
	foreach_ptr(const char, name, ended)
	{
		if (contains_name(present, name) ||
			foreach_current_index(name) >= list_length(ended) - RECENT_MARKS)
			appendStringInfo(&text, "%c%s\n", MARK_ENDED, name);
	}
	if (!write_file(text.data, text.len))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", LIST_FILE)));

	XLogFlush(pgq_noop_insert(PGQ_LOST_SLOTS_MAGIC, PGQ_MAGIC_SIZE, text.data, text.len, 0));

	namestrcpy(&first_lost, lost != NIL ? linitial(lost) : "");
	SpinLockAcquire(&shared->mutex);
	shared->lost_count = list_length(lost);
	shared->first_lost = first_lost;
	SpinLockRelease(&shared->mutex);
}

/* Append to "missing" those of the listed names that do not exist, and return it. */
static List *
append_missing(List *missing, const List *listed, const List *existing)
{
	foreach_ptr(char, name, listed)
	{
		if (!contains_name(existing, name))
			missing = lappend(missing, name);
	}
	return missing;
}

/* On the leader, return true if pgq_lost_slots_update() has work to do. */
bool
pgq_lost_slots_need_update(void)
{
	SlotNames	names = get_slot_names();

	list_free_deep(names.usable);
	list_free_deep(names.unusable);
	return names.hash != pg_atomic_read_u64(&shared->names_hash) ||
		(pg_atomic_read_u32(&shared->checked) == 0 && pgq_file_exists(LIST_FILE));
}

/* Return true if a subscriber's tablesync worker would give its slot this name. */
bool
pgq_slot_is_tablesync(const char *name)
{
	int			length = 0;

	(void) sscanf(name, "pg_%*[0-9]_sync_%*[0-9]_%*[0-9]%n", &length);
	return length > 0 && name[length] == '\0';
}

/*
 * Bring the list up to date with this leader's slots, and flush its record.  The first update after
 * a promotion marks the missing slots as lost, and logs them.  "wanted" is NULL, or a slot from
 * which a consumer has failed to stream.  Raises an error if the file cannot be written.
 */
void
pgq_lost_slots_update(const char *wanted)
{
	SlotNames	names;
	List	   *newly_lost = NIL;
	List	   *lost;
	ListCell   *cell;

	if (wanted != NULL ? !pgq_slot_is_tablesync(wanted) : !pgq_lost_slots_need_update())
		return;
	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	names = get_slot_names();
	if (pg_atomic_read_u32(&shared->checked) == 0)
		newly_lost = append_missing(NIL, read_names(MARK_PRESENT), names.usable);
	foreach(cell, newly_lost)
	{
		if (pgq_slot_is_tablesync(lfirst(cell)))
			newly_lost = foreach_delete_current(newly_lost, cell);
	}
	if (wanted != NULL && !contains_name(names.usable, wanted) &&
		!contains_name(read_names(MARK_LOST), wanted))
		newly_lost = lappend(newly_lost, pstrdup(wanted));
	lost = append_missing(list_copy(newly_lost), read_names(MARK_LOST), names.usable);
	publish_list(append_missing(names.usable, names.unusable, lost), lost, read_names(MARK_ENDED));
	pg_atomic_write_u64(&shared->names_hash, names.hash);
	pg_atomic_write_u32(&shared->checked, 1);
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);

	foreach(cell, newly_lost)
		ereport(WARNING,
				(errmsg("quorum: logical replication slot \"%s\" was lost in the leader change",
						(char *) lfirst(cell)),
				 errdetail("The slot existed on a previous leader. This member had no usable "
						   "copy of the slot when it became the leader."),
				 errhint(PGQ_LOST_SLOT_HINT, (char *) lfirst(cell))));
}

/*
 * On the leader, set or clear the mark that the subscriber is about to drop this slot, and flush
 * the record.  Returns false if the slot is not that of an initial copy, or already has that state.
 */
bool
pgq_lost_slots_mark_copy_ended(const char *name, bool ended)
{
	List	   *marked;
	bool		changes;

	if (!pgq_slot_is_tablesync(name))
		return false;
	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	marked = read_names(MARK_ENDED);
	changes = contains_name(marked, name) != ended;
	if (changes)
		publish_list(read_names(MARK_PRESENT), read_names(MARK_LOST),
					 ended ? lappend(marked, pstrdup(name)) :
					 append_missing(NIL, marked, list_make1(pstrdup(name))));
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);
	return changes;
}

/* Return the slots that their subscribers were about to drop, as a list of String nodes. */
List *
pgq_lost_slots_get_ended_copies(void)
{
	List	   *names = read_names(MARK_ENDED);
	ListCell   *cell;

	foreach(cell, names)
		lfirst(cell) = makeString(lfirst(cell));
	return names;
}

/* Return the palloc'd names of the lost slots. */
List *
pgq_lost_slots_get_names(void)
{
	return read_names(MARK_LOST);
}

/*
 * If this leader has lost slots, set *reason.
 */
void
pgq_lost_slots_describe(QuorumReason *reason)
{
	NameData	name;
	int			count;

	SpinLockAcquire(&shared->mutex);
	count = shared->lost_count;
	name = shared->first_lost;
	SpinLockRelease(&shared->mutex);
	if (count == 1)
		pgq_reason_set(reason, PGQ_PROBLEM_LOST_SLOT, PGQ_LOST_SLOT_TEXT " \"%s\"", NameStr(name));
	else if (count > 1)
		pgq_reason_set(reason, PGQ_PROBLEM_LOST_SLOT, PGQ_LOST_SLOT_TEXT " \"%s\" and %d more",
					   NameStr(name), count - 1);
}

/* On the leader, remove a lost slot from the list.  Returns false if it is not listed as lost. */
bool
pgq_lost_slots_forget(const char *name)
{
	List	   *lost;
	bool		found;

	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	lost = read_names(MARK_LOST);
	found = contains_name(lost, name);
	if (found)
		publish_list(read_names(MARK_PRESENT),
					 append_missing(NIL, lost, list_make1(pstrdup(name))), read_names(MARK_ENDED));
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);
	return found;
}

/*
 * Discard the list before this server founds a cluster.  A restored backup has the list of the
 * original cluster, but none of its slots.
 */
void
pgq_lost_slots_reset(void)
{
	if (!write_file(NULL, 0))
		(void) pgq_file_complain("remove file", LIST_FILE);
}

/*
 * If the record carries the list, store it.  Called in the startup process after the redo of each
 * RM_XLOG_ID record.  A failure is only logged.
 */
void
pgq_lost_slots_redo(XLogReaderState *record)
{
	const char *data = XLogRecGetData(record);
	uint32		length = XLogRecGetDataLen(record);

	if (pgq_noop_match(record, PGQ_LOST_SLOTS_MAGIC, PGQ_MAGIC_SIZE) &&
		!write_file(data + PGQ_MAGIC_SIZE, length - PGQ_MAGIC_SIZE))
		(void) pgq_file_complain("write file", LIST_FILE);
}

static void
init_shared(void)
{
	SpinLockInit(&shared->mutex);
}

const PgqBlock pgq_lost_slots_block = {LOCK_NAME, &shared, sizeof(*shared), 0, init_shared};
