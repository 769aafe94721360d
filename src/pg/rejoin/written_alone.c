/*
 * written_alone.c
 *	  Whether somebody has written to this member's log who was not elected to.
 *
 * The longest log is elected, and how long one is its last timeline and position tell: which
 * means something only as long as every timeline has one writer (S4).  What sees to that is
 * this library.  A server that was promoted without it, or wrote in single-user mode, or whose
 * WAL was reset, has a log that ends behind those of all others and lacks what they hold.
 * Whoever follows it, or takes its WAL for the same as the leader's, has other data.
 *
 * What such a life leaves behind on the disk of a member, and nothing else does:
 *
 *	- a timeline above the term it has promised: a term is promised before its WAL comes
 *	- a server that was a primary on the timeline of a term in which it was not elected
 *	- a primary that is to be rewound or has to catch up: nobody elects it before it has
 *	- a last checkpoint that follows no record
 *
 * Not here: what becomes of such data (rejoin.c).
 *
 * Rules: W5 (R27, H110, H111), S10.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "rejoin.h"
#include "wal/controlfile.h"
#include "wal/walfiles.h"

static bool was_written_alone(const QuorumHardState *hard, char *why);
static bool was_not_elected(const QuorumHardState *hard, TimeLineID tli);
static bool was_primary(const ControlFileData *control);
static bool follows_nothing(const ControlFileData *control);

/*
 * Not a rewind: where such a log left that of the cluster cannot be told when two have written on
 * one timeline.
 */
bool
pgq_written_alone(QuorumHardState *hard, PgqJournal *journal)
{
	char		why[QUORUM_REASON_SIZE];

	if (pgq_state_read(hard, why) != PGQ_MEMBER || !was_written_alone(hard, why))
		return false;
	ereport(LOG,
			(errmsg("quorum: the WAL of this member has diverged from the cluster: %s", why),
			 errdetail("This member will not vote or become the leader until it has been "
					   "cloned. If quorum.auto_clone is on, the clone is attempted "
					   "automatically.")));
	memset(journal, 0, sizeof(*journal));
	journal->phase = PGQ_REJOIN_WANTS_CLONE;
	journal->term = hard->term;
	journal->attempts = 1;
	journal->requested_at = GetCurrentTimestamp();
	strlcpy(journal->source_name, "nobody", sizeof(journal->source_name));
	strlcpy(journal->source_host, "-", sizeof(journal->source_host));
	strlcpy(journal->reason, why, sizeof(journal->reason));
	return true;
}

static bool
was_written_alone(const QuorumHardState *hard, char *why)
{
	ControlFileData control;
	bool		whole = pgq_controlfile_read(DataDir, &control);
	TimeLineID	tli = control.checkPointCopy.ThisTimeLineID;
	TimeLineID	newest = Max(tli, pgq_walfiles_newest(true));

	why[0] = '\0';
	if (!whole)
		;						/* the server says so itself, and does not start */
	else if (newest > hard->term)
		snprintf(why, QUORUM_REASON_SIZE,
				 "it has timeline %u, but knows no election term after %u: it was promoted without pg_quorum",
				 newest, hard->term);
	else if (was_primary(&control) && was_not_elected(hard, tli))
		snprintf(why, QUORUM_REASON_SIZE,
				 "it was a primary on timeline %u without pg_quorum: it was not elected in that term",
				 tli);
	else if (hard->recovering && was_primary(&control))
		snprintf(why, QUORUM_REASON_SIZE,
				 "it was a primary on timeline %u without pg_quorum: it had lost what it acknowledged, and was not elected",
				 tli);
	else if (follows_nothing(&control))
		strlcpy(why, "its WAL was reset by pg_resetwal", QUORUM_REASON_SIZE);
	return why[0] != '\0';
}

/*
 * Of the last term its vote tells; of an earlier one the member set, which every leader stamps with
 * its term before it is promoted (M6).  Terms may be promised that nobody comes to lead.
 */
static bool
was_not_elected(const QuorumHardState *hard, TimeLineID tli)
{
	return tli > hard->members.id.term || (tli == hard->term && hard->vote != hard->node_id);
}

/* A base backup brings the state of its source, and backup_label until recovery has begun. */
static bool
was_primary(const ControlFileData *control)
{
	return (control->state == DB_SHUTDOWNED || control->state == DB_SHUTDOWNING ||
			control->state == DB_IN_PRODUCTION) && !pgq_file_exists(BACKUP_LABEL_FILE);
}

/* As initdb and pg_resetwal write it, at the beginning of a segment. */
static bool
follows_nothing(const ControlFileData *control)
{
	uint32		offset = XLogSegmentOffset(control->checkPoint, wal_segment_size);
	char		path[MAXPGPATH];
	char		start[SizeOfXLogLongPHD + SizeOfXLogRecord + 1];
	XLogRecord	record;
	XLogSegNo	segno;

	if (offset != SizeOfXLogLongPHD)
		return false;
	XLByteToSeg(control->checkPoint, segno, wal_segment_size);
	XLogFilePath(path, control->checkPointCopy.ThisTimeLineID, segno, wal_segment_size);
	if (pgq_file_read_if_exists(path, start, sizeof(start)) != sizeof(start) - 1)
		return false;
	memcpy(&record, start + offset, SizeOfXLogRecord);
	return record.xl_rmid == RM_XLOG_ID && record.xl_prev == InvalidXLogRecPtr;
}
