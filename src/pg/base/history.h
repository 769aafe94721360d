/*
 * history.h
 *	  Event history of this member, kept in the file pg_quorum/history and shown by
 *	  quorum.history.
 */
#ifndef PGQ_HISTORY_H
#define PGQ_HISTORY_H

#include "postgres.h"

#include "datatype/timestamp.h"

#include "core/quorum_types.h"
#include "net/story.h"

#define PGQ_HISTORY_DETAIL_SIZE PGQ_STORY_DETAIL_SIZE

/* One event, which is one line of the history file. */
typedef struct PgqHistoryEntry
{
	TimestampTz at;
	char		event[24];
	QuorumTerm	term;			/* 0 if none */
	char		node[QUORUM_NAME_SIZE];	/* member concerned; empty if none */
	char		detail[PGQ_HISTORY_DETAIL_SIZE];	/* empty if none */
	double		phase_ms;		/* time since the previous event of this election, or duration of
								 * the event; negative if none */
} PgqHistoryEntry;

/*
 * Append an event of the consensus state machine to the history, and write it to the server log.
 * Called in the quorum worker.  Never raises an error.  outage_us is the current outage's length.
 */
extern void pgq_history_note(const QuorumNote *note, const QuorumMemberSet *members,
							 QuorumTime outage_us);

/*
 * Append the event leader_changed for an outage that "leader" has ended, unless the history has it
 * already.  Called in the quorum worker.  Never raises an error.
 */
extern void pgq_history_record_outage(const QuorumOutage *outage, const char *leader);

/*
 * Restore the current outage from the history, when the quorum worker starts.  "outage" points to a
 * QuorumOutage.  Raises errors like pgq_history_read().
 */
extern void pgq_history_restore_outage(void *outage);

/*
 * Append an event that does not come from the consensus state machine, without writing to the
 * server log.  Pass an empty node or detail, or a negative ms, to omit that field.  Can be called
 * in any process, but only the quorum worker shortens the file.  Never raises an error.
 */
extern void pgq_history_tell(const char *event, QuorumTerm term, const char *node,
							 const char *detail, double ms);

/*
 * Delete the event history.  The quorum worker calls this when the server becomes a member: its
 * data directory was copied from another member, so the existing file holds that member's events.
 * Never raises an error.
 */
extern void pgq_history_forget(void);

/*
 * Call fn for each history entry, oldest first, skipping malformed lines.  Raises an error if the
 * file exists but cannot be opened.
 */
extern void pgq_history_read(void (*fn) (const PgqHistoryEntry *entry, void *arg), void *arg);

#endif							/* PGQ_HISTORY_H */
