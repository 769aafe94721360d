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

static PgqTimelines leader_history;

bool
pgq_fork_point_find(PgqJournal *journal, const char *history_text, char *reason)
{
	static PgqTimelines local_history;

	strlcpy(reason, "the timeline histories of the two servers cannot be compared", QUORUM_REASON_SIZE);
	if (!pgq_timeline_parse(&leader_history, journal->term, history_text, strlen(history_text)) ||
		!pgq_timeline_load(&local_history, journal->end.tli))
		return false;
	for (int i = 0; i < leader_history.count && i < local_history.count; i++)
	{
		XLogRecPtr	end = i + 1 < local_history.count ? local_history.parts[i].end : journal->end.lsn;

		if (leader_history.parts[i].tli != local_history.parts[i].tli)
			break;
		journal->fork.tli = local_history.parts[i].tli;
		journal->fork.lsn = leader_history.parts[i].end != InvalidXLogRecPtr ?
			Min(end, leader_history.parts[i].end) : end;
		if (end != leader_history.parts[i].end)
			break;
	}
	return journal->fork.tli != 0;
}

/* As the walreceiver judges (stream_fit.c): else the two would send each other round in circles. */
bool
pgq_fork_point_wal_is_prefix(const PgqJournal *journal)
{
	QuorumWalPos needed = pgq_data_needed_log();

	return pgq_timeline_contains_ours(&leader_history, journal->end.tli, journal->end.lsn) &&
		(needed.lsn == InvalidXLogRecPtr ||
		 pgq_timeline_contains_ours(&leader_history, needed.tli, needed.lsn));
}

/* As a walsender does (WalSndSegmentOpen() in walsender.c). */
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
