/*
 * slots.h
 *	  Physical replication slots for the members.
 *
 * Each server keeps one slot for every other member with data.  The slot retains WAL for that
 * member, and identifies the one walsender whose acknowledgments count for it.
 */
#ifndef PGQ_SLOTS_H
#define PGQ_SLOTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/* ---- slots.c ------------------------------------------------------------ */

/*
 * Maintain the member slots: create missing ones, advance inactive ones to the WAL position that
 * their member is known to have, and drop those of removed members.
 *
 * Called periodically by the quorum worker, and cheap if there is nothing to do.  Never raises an
 * error; failures are logged, with a rate limit.
 */
extern void pgq_slots_keep(const QuorumView *view);

extern void pgq_slots_retain_unarchived_wal_once(void);
extern void pgq_slots_end_previous_stream(QuorumNodeId id);

/*
 * Tell pgq_slots_keep() whether disk space is low.  If so, it advances inactive slots beyond the
 * local redo pointer, as far as their members have replayed.  Called by the quorum worker.
 */
extern void pgq_slots_keep_less(bool less);

/*
 * Return true if this member's slot is in use by a walsender that has not authenticated as that
 * member.
 */
extern bool pgq_slots_in_wrong_hands(QuorumNodeId id);

/*
 * Return the flush LSN that this member has reported through its authenticated walsender, or
 * InvalidXLogRecPtr if unknown.
 */
extern XLogRecPtr pgq_slots_flushed(QuorumNodeId id);

extern XLogRecPtr pgq_slots_replayed(const QuorumView *view, const QuorumMemberView *member);

/*
 * pgq_member_slot_owner() returns the PID of the process that has acquired the slot, provided that
 * it is a physical slot with the given name.  Otherwise it returns 0.
 */
struct ReplicationSlot;
extern pid_t pgq_member_slot_owner(struct ReplicationSlot *slot, const char *name);

extern pid_t pgq_slots_owner(QuorumNodeId id);
extern bool pgq_slots_copy(const char *name, struct ReplicationSlot *copy);

/*
 * Clear xmin and catalog_xmin of MyReplicationSlot, so that it no longer holds back VACUUM.  Marks
 * the slot dirty but does not save it.
 */
extern void pgq_slots_give_rows_free(void);

/* ---- slots_wal.c -------------------------------------------------------- */

/* Availability of the WAL that a member's slot retains on this server. */
typedef enum PgqWalState
{
	PGQ_WAL_UNKNOWN,			/* the slot does not exist, or reserves no WAL yet */
	PGQ_WAL_RESERVED,
	PGQ_WAL_UNRESERVED,			/* the next checkpoint may remove the WAL */
	PGQ_WAL_LOST				/* WAL was removed; the member cannot stream from this server */
} PgqWalState;

/* WAL retention status of one member's slot, filled in by pgq_slots_wal(). */
typedef struct PgqSlotWal
{
	PgqWalState state;
	XLogRecPtr	from;			/* oldest LSN that the member needs, normally restart_lsn */
	bool		limited;		/* retention is limited by max_slot_wal_keep_size or disk space */
	bool		by_disk;		/* free disk space is the tighter limit */
	int64		left;			/* if limited: bytes of WAL that can be written until the limit */
	bool		low;			/* if limited: the limit is close enough for a warning */
	int64		seconds;		/* estimated time until the limit; PG_INT64_MAX if unknown */
} PgqSlotWal;

/* Report how much longer this server will retain the WAL that the member needs. */
extern void pgq_slots_wal(const QuorumMemberView *member, PgqSlotWal *wal);

/*
 * If the WAL that this member needs will be removed within a week, so that it will need a clone,
 * write the estimate (such as "in 9 hours") into "text" and return true.  Otherwise return false.
 */
extern bool pgq_slots_deadline(const QuorumMemberView *member, char *text, size_t size);

/* Return the state as "reserved", "unreserved" or "lost", or NULL for PGQ_WAL_UNKNOWN. */
extern const char *pgq_slots_wal_name(PgqWalState state);

/*
 * Warn in the server log and in quorum.history when WAL that a member needs is about to be removed,
 * and again when it has been removed.  Called by the quorum worker; acts only on the leader.
 */
extern void pgq_slots_warn(const QuorumView *view);

#endif							/* PGQ_SLOTS_H */
