/*
 * slots.h
 *	  One physical slot per member, on every node: it keeps WAL for the member, and has one owner.
 */
#ifndef PGQ_SLOTS_H
#define PGQ_SLOTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/* ---- slots.c ------------------------------------------------------------ */

/*
 * From the worker: create what is missing, move restart_lsn of idle slots to what
 * their members are known to hold, drop slots of nodes that left.  Cheap when there
 * is nothing to do.  Never throws: problems go to the log once per interval.
 */
extern void pgq_slots_keep(const QuorumView *view);

/* From the worker: room is short, so nothing is kept for members that have it. */
extern void pgq_slots_keep_less(bool less);

/* From the worker: false, and a line in the log, when it could not be dropped. */
extern bool pgq_slots_drop(const char *name);

/* Does a stream hold the slot of this member without having proved to be the member's? */
extern bool pgq_slots_in_wrong_hands(QuorumNodeId id);

/* How far this member has flushed, as the stream that proved to be its own says; 0 = not known. */
extern XLogRecPtr pgq_slots_flushed(QuorumNodeId id);

/* Who owns this slot, if it is the physical one of that name; 0 = nobody. */
struct ReplicationSlot;
extern pid_t pgq_member_slot_owner(struct ReplicationSlot *slot, const char *name);

/* The slot that this process has acquired keeps no rows from VACUUM any more; not saved yet. */
extern void pgq_slots_give_rows_free(void);

/* ---- slots_disk_limit.c ------------------------------------------------- */

/* From the worker, once a second: when room gets short, slots keep less. */
extern void pgq_slots_enforce_disk_limit(const QuorumView *view);

/* A process that removes WAL, up to that segment. */
extern PGDLLEXPORT void pgq_slots_room_main(Datum keep_segno);

/* ---- slots_wal.c -------------------------------------------------------- */

/* What the slot of a member keeps for it here. */
typedef enum PgqWalState
{
	PGQ_WAL_UNKNOWN,			/* no slot */
	PGQ_WAL_RESERVED,
	PGQ_WAL_UNRESERVED,			/* the next checkpoint may remove it */
	PGQ_WAL_LOST				/* removed: the member cannot stream from here any more */
} PgqWalState;

typedef struct PgqSlotWal
{
	PgqWalState state;
	XLogRecPtr	from;			/* the slot's restart_lsn */
	bool		limited;		/* by max_slot_wal_keep_size, or by the room on the disk */
	bool		by_disk;
	int64		left;			/* limited: bytes that can be written before it is unreserved */
	bool		low;			/* limited: not much is left */
	int64		seconds;		/* until then; PG_INT64_MAX = not known */
} PgqSlotWal;

extern void pgq_slots_wal(const QuorumMemberView *member, PgqSlotWal *wal);

/* "in 9 hours", when that is within a week: then it has to be cloned.  False: it has more time. */
extern bool pgq_slots_deadline(const QuorumMemberView *member, char *text, size_t size);

/* "reserved", "unreserved", "lost"; NULL when not known. */
extern const char *pgq_slots_wal_name(PgqWalState state);

/* From the worker: log and history name a member before its WAL goes, and when it is gone. */
extern void pgq_slots_warn(const QuorumView *view);

#endif							/* PGQ_SLOTS_H */
