/*
 * fork_point.c
 *	  Find the point at which the local WAL diverges from the leader's.
 *
 * The fork point is computed from the two timeline histories (see timeline.c).  rejoin_peer.c
 * checks whether the leader still has the WAL that follows it.  Runs in the postmaster, before a
 * rewind or clone.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"

#include "base/files.h"
#include "rejoin.h"
#include "wal/consistent.h"
#include "wal/timeline.h"

static PgqTimelines leader_history;
static PgqTimelines local_history;

/*
 * Set journal->fork to the last WAL position that this member has in common with the leader.
 * history_text is the leader's history file for journal->term; the parsed form is kept for the
 * other functions in this file.  Returns false, with "reason" set, if the histories cannot be
 * compared.
 *
 * Must be called before the data is moved out of the data directory for the rewind.
 */
bool
pgq_fork_point_find(PgqJournal *journal, const char *history_text, char *reason)
{
	strlcpy(reason, "the timeline histories of the two servers cannot be compared", QUORUM_REASON_SIZE);
	if (!pgq_timeline_parse(&leader_history, journal->term, history_text, strlen(history_text)) ||
		!pgq_timeline_load(&local_history, journal->end.tli))
		return false;
	journal->fork = pgq_timeline_fork_point(&local_history, journal->end.lsn, &leader_history);
	return journal->fork.tli != 0;
}

/*
 * Return true if pg_rewind would find the fork point.  It does not if only the tags of the next
 * timelines differ; "reason" is then set.  Call pgq_fork_point_find() first.
 */
bool
pgq_fork_point_is_visible_to_rewind(const PgqJournal *journal, char *reason)
{
	TimeLineID	next = pgq_timeline_of(&local_history, journal->fork.lsn + 1);
	const PgqTimelinePart *theirs = pgq_timeline_find(&leader_history, next);

	return next == journal->fork.tli || theirs == NULL || theirs->begin != journal->fork.lsn ||
		pgq_timeline_contains_ours(&leader_history, next, InvalidXLogRecPtr) ||
		pgq_because(reason, "the leader has written another timeline %u from the same position", next);
}

/*
 * Return true if the leader's history contains both the end of the local WAL and the position that
 * the local data needs to become consistent (rule W4).  Call pgq_fork_point_find() first.
 *
 * This must agree with the walreceiver's test in stream_fit.c, or the member would alternate
 * forever between streaming and rejoining.
 */
bool
pgq_local_wal_is_prefix_of_leader_history(const PgqJournal *journal)
{
	QuorumWalPos needed = pgq_data_needed_log();

	return pgq_timeline_contains_ours(&leader_history, journal->end.tli, journal->end.lsn) &&
		(needed.lsn == InvalidXLogRecPtr ||
		 pgq_timeline_contains_ours(&leader_history, needed.tli, needed.lsn));
}

/*
 * Return the timeline of the segment file from which the leader would send the WAL that follows
 * ours.  Like WalSndSegmentOpen(), we use the newer timeline for a segment that contains a timeline
 * switch.  Call pgq_fork_point_find() first.
 */
TimeLineID
pgq_fork_point_next_segment_tli(const PgqJournal *journal)
{
	for (int i = 0; i + 1 < leader_history.count; i++)
	{
		XLogSegNo	wanted;
		XLogSegNo	last;

		XLByteToSeg(journal->end.lsn, wanted, wal_segment_size);
		XLByteToSeg(leader_history.parts[i].end, last, wal_segment_size);
		if (leader_history.parts[i].tli == journal->end.tli && wanted == last)
			return leader_history.parts[i + 1].tli;
	}
	return journal->end.tli;
}

/*
 * Return the timeline in the name of the leader's segment that contains the fork point.  Call
 * pgq_fork_point_find() first.
 */
TimeLineID
pgq_fork_point_segment_tli(const PgqJournal *journal)
{
	return pgq_timeline_of(&leader_history,
						   (journal->fork.lsn / wal_segment_size + 1) * wal_segment_size);
}

/*
 * Return true if the leader has more WAL of the last common timeline than this member.  Returns
 * false if pgq_fork_point_find() has not been called in this process.
 */
bool
pgq_fork_point_is_inside_leader_timeline(const PgqJournal *journal)
{
	return pgq_timeline_of(&leader_history, journal->fork.lsn + 1) == journal->fork.tli;
}
