/*
 * fork_point.c
 *	  Where the log of this node left that of its leader.
 *
 * Told by the histories of both (timeline.c).  Not here: whether the leader still has the WAL
 * that comes next (rejoin_source.c).
 *
 * Rules: W4 (what the data need counts, not only what is here).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"

#include "rejoin.h"
#include "wal/consistent.h"
#include "wal/timeline.h"

static PgqTimelines theirs;

bool
pgq_fork_point_find(PgqJournal *journal, const char *their_history, char *why)
{
	static PgqTimelines ours;

	strlcpy(why, "the timeline histories of the two servers cannot be compared", QUORUM_REASON_SIZE);
	if (!pgq_timeline_parse(&theirs, journal->term, their_history, strlen(their_history)) ||
		!pgq_timeline_load(&ours, journal->end.tli))
		return false;
	for (int i = 0; i < theirs.count && i < ours.count; i++)
	{
		XLogRecPtr	end = i + 1 < ours.count ? ours.parts[i].end : journal->end.lsn;

		if (theirs.parts[i].tli != ours.parts[i].tli)
			break;
		journal->fork.tli = ours.parts[i].tli;
		journal->fork.lsn = theirs.parts[i].end != InvalidXLogRecPtr ?
			Min(end, theirs.parts[i].end) : end;
		if (end != theirs.parts[i].end)
			break;
	}
	return journal->fork.tli != 0;
}

/* As the walreceiver judges (stream_fit.c): else the two would send each other round in circles. */
bool
pgq_fork_point_is_none(const PgqJournal *journal)
{
	QuorumWalPos needed = pgq_data_needed_log();

	return pgq_timeline_contains_ours(&theirs, journal->end.tli, journal->end.lsn) &&
		(needed.lsn == InvalidXLogRecPtr ||
		 pgq_timeline_contains_ours(&theirs, needed.tli, needed.lsn));
}

/* As a walsender does (WalSndSegmentOpen() in walsender.c). */
TimeLineID
pgq_fork_point_sent_from(const PgqJournal *journal)
{
	for (int i = 0; i + 1 < theirs.count; i++)
	{
		XLogSegNo	wanted;
		XLogSegNo	last;

		XLByteToSeg(journal->end.lsn, wanted, wal_segment_size);
		XLByteToSeg(theirs.parts[i].end, last, wal_segment_size);
		if (theirs.parts[i].tli == journal->end.tli && wanted == last)
			return theirs.parts[i + 1].tli;
	}
	return journal->end.tli;
}
