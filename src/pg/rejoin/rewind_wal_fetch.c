/*
 * rewind_wal_fetch.c
 *	  Fetch WAL that a rewind needs but this member has already removed.
 *
 * pg_rewind reads the target's WAL from the last checkpoint before the fork point, and recovery
 * starts at that checkpoint's redo LSN.  A later local checkpoint may have removed this WAL.  Up to
 * the fork point all members had the same WAL, so we fetch it from the leader, another member, or
 * the archive (rule W9).  WAL after the fork point exists nowhere else.  Each segment is verified,
 * because an archive may hold a file of the same name from an abandoned timeline (hazard V13).
 *
 * Runs in the postmaster at startup, and therefore uses pg_receivewal.  A running server fetches
 * segments with stream/segment_fetch.c.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"

#include "base/files.h"
#include "base/guc.h"
#include "datadir/rejoin_data_files.h"
#include "rejoin.h"
#include "wal/timeline.h"
#include "walarchive/walarchive.h"

#define MIN_FREE_SEGMENTS	4	/* free disk space required before fetching, in segments */
#define MAX_BATCH_SEGMENTS	1024

/* State of the search for missing WAL segments. */
typedef struct SegmentSearch
{
	const QuorumHardState *hard;
	QuorumNodeId leader;
	PgqTimelines history;		/* timeline history that the segments belong to */
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];
	char		searched[QUORUM_REASON_SIZE];	/* sources tried for this segment, for the error
												 * message */
	XLogSegNo	missing_up_to[QUORUM_MAX_NODES];	/* by member: it has no segment up to this
													 * number; 0 if unknown */
	bool		any_unreachable;	/* a member that might have the segment did not respond */
} SegmentSearch;

static bool fetch_segment(SegmentSearch *search);
static bool fetch_from_member(SegmentSearch *search, const QuorumMember *member,
							  XLogSegNo *missing_up_to);
static bool fetch_from_archive(SegmentSearch *search);
static bool verify_and_install_segment(const SegmentSearch *search, const char *origin);

/*
 * Fetch the WAL segment that pg_rewind reported as missing into the pg_wal of PGQ_PARKED_DATA.
 * Returns true if it is present now.  Otherwise result->error lists where we looked, and the
 * failure counts as permanent only if all members responded.
 *
 * pg_rewind reads the WAL backward, names only one missing segment per run, and starts over each
 * time.  We therefore fetch the preceding segments too, twice as many on each call, to keep the
 * number of runs small.
 */
bool
pgq_rewind_fetch_missing_wal(const PgqJournal *journal, const QuorumHardState *hard,
							 PgqRewindResult *result)
{
	static int	batch_size = 1;
	static SegmentSearch search;
	TimeLineID	tli;
	int			got = 0;

	if (result->missing_segment[0] == '\0')
		return false;
	memset(&search, 0, sizeof(search));
	search.hard = hard;
	search.leader = journal->source;
	XLogFromFileName(result->missing_segment, &tli, &search.segno, wal_segment_size);
	if ((search.segno + 1) * wal_segment_size > journal->fork.lsn)
	{
		snprintf(result->error, sizeof(result->error),
				 "WAL segment %s is missing here, and no other member has a complete copy",
				 result->missing_segment);
		return false;
	}
	if (pgq_file_room(PGQ_REJOIN_DIR) < (int64) MIN_FREE_SEGMENTS * wal_segment_size)
	{
		snprintf(result->error, sizeof(result->error), "there is not enough disk space for WAL segment %s",
				 result->missing_segment);
		result->permanent_failure = false;
		return false;
	}
	if (!pgq_timeline_load_from(&search.history, PARKED_XLOGDIR, journal->end.tli))
		return false;
	for (; got < batch_size && search.segno > 0 && fetch_segment(&search); search.segno--)
		got++;
	free(search.history.parts);
	if (got == 0)
	{
		snprintf(result->error, sizeof(result->error), "WAL segment %s is missing here%s",
				 result->missing_segment, search.searched);
		result->permanent_failure = !search.any_unreachable;
		return false;
	}
	batch_size = Min(2 * batch_size, MAX_BATCH_SEGMENTS);
	ereport(LOG,
			(errmsg_plural("quorum: fetched %d WAL segment that the rewind needs: \"%s\"",
						   "quorum: fetched %d WAL segments that the rewind needs, up to \"%s\"",
						   got, got, result->missing_segment)));
	return true;
}

/*
 * After a rewind, fetch into PGQ_PARKED_DATA any missing segments between the start of recovery and
 * the point where the local WAL diverged.  If neither a member nor the archive has a segment, log
 * that and stop.
 */
void
pgq_rewind_fetch_recovery_wal(const PgqJournal *journal, const QuorumHardState *hard)
{
	static SegmentSearch search;
	PgqBackupLabel label;
	bool		present = true;

	memset(&search, 0, sizeof(search));
	search.hard = hard;
	search.leader = journal->source;
	if (!pgq_read_parked_backup_label(&label) ||
		!pgq_timeline_load_from(&search.history, PARKED_XLOGDIR, journal->term))
		return;
	search.segno = label.start_lsn / wal_segment_size;
	while (present && (search.segno + 1) * wal_segment_size <= journal->fork.lsn)
	{
		present = fetch_segment(&search);
		search.segno++;
	}
	if (!present)
		ereport(LOG,
				(errmsg("quorum: could not find WAL segment \"%s\", which recovery needs, on this "
						"member%s",
						search.name, search.searched),
				 errdetail("After a rewind, recovery needs all WAL since the last checkpoint "
						   "that this member has in common with the leader.")));
	free(search.history.parts);
}

/* ---- fetching one segment ---------------------------------------------------------------- */

/*
 * Fetch segment "segno" of the given history into the pg_wal of PGQ_PARKED_DATA, from a member or
 * the archive.  Returns false if none has it.
 */
bool
pgq_rewind_fetch_segment(const PgqJournal *journal, const QuorumHardState *hard,
						 const PgqTimelines *history, XLogSegNo segno)
{
	SegmentSearch search = {
		.hard = hard, .leader = journal->source, .history = *history, .segno = segno
	};

	return fetch_segment(&search);
}

/*
 * Make sure that segment search->segno is in the pg_wal of PGQ_PARKED_DATA, the data being rewound.
 * Tries the saved local WAL, the leader, the other members and the archive, in that order.  Returns
 * false if none has it.
 */
static bool
fetch_segment(SegmentSearch *search)
{
	const QuorumMemberSet *set = &search->hard->members;
	char		path[MAXPGPATH];

	(void) pgq_archive_segment_name_if_complete(&search->history, search->segno, PG_UINT64_MAX,
												search->name);
	snprintf(path, sizeof(path), PARKED_XLOGDIR "/%s", search->name);
	if (pgq_file_exists(path))
		return true;
	snprintf(path, sizeof(path), PGQ_PARKED_WAL "/%s", search->name);
	if (pgq_file_exists(path) && verify_and_install_segment(search, path))
		return true;

	search->searched[0] = '\0';
	for (int pass = 0; pass < 2; pass++)
	{
		for (int i = 0; i < set->count; i++)
		{
			const QuorumMember *member = &set->members[i];

			if (member->id != search->hard->node_id && member->pg_port != 0 &&
				(member->id == search->leader) == (pass == 0) &&
				fetch_from_member(search, member, &search->missing_up_to[i]))
				return true;
		}
	}
	return fetch_from_archive(search);
}

/*
 * Try to fetch the segment from one member.  *missing_up_to remembers what that member lacks, so
 * that it is not asked for older segments.
 */
static bool
fetch_from_member(SegmentSearch *search, const QuorumMember *member, XLogSegNo *missing_up_to)
{
	PgqSource	source = {0};
	char		path[MAXPGPATH];
	char		reason[QUORUM_REASON_SIZE] = "";
	size_t		length = strlen(search->searched);
	bool		reached = *missing_up_to >= search->segno;

	if (!reached &&
		pgq_rejoin_peer_init_conninfo(&source, member->name, member->host, member->pg_port) &&
		pgq_file_remove(PGQ_FETCHED_WAL) && pgq_directory_make(PGQ_FETCHED_WAL) &&
		pgq_rejoin_peer_fetch_wal_segment(&source, PGQ_FETCHED_WAL, search->name, &reached, reason))
	{
		snprintf(path, sizeof(path), PGQ_FETCHED_WAL "/%s", search->name);
		if (verify_and_install_segment(search, path))
			return true;
	}
	if (reason[0] != '\0')
		ereport(LOG,
				(errmsg("quorum: could not fetch WAL segment \"%s\" from %s: %s", search->name,
							 member->name, reason),
				 errdetail("The rewind needs this segment. Any remaining sources (other members "
						   "or the archive) are tried next.")));
	if (reached)
		*missing_up_to = Max(*missing_up_to, search->segno);
	search->any_unreachable |= !reached;
	snprintf(search->searched + length, sizeof(search->searched) - length, ", on %s", member->name);
	return false;
}

static bool
fetch_from_archive(SegmentSearch *search)
{
	size_t		length = strlen(search->searched);
	char		path[MAXPGPATH];

	if (pgq_restore_command[0] == '\0')
		return false;
	snprintf(path, sizeof(path), PGQ_FETCHED_WAL "/%s", search->name);
	if (pgq_file_remove(PGQ_FETCHED_WAL) && pgq_directory_make(PGQ_FETCHED_WAL) &&
		pgq_archive_restore_segment(&search->history, search->segno, path) &&
		verify_and_install_segment(search, path))
		return true;
	snprintf(search->searched + length, sizeof(search->searched) - length, ", in the archive");
	return false;
}

/*
 * Check that the file "origin" is the expected segment, and copy it into the pg_wal of
 * PGQ_PARKED_DATA.  If WAL was saved in PGQ_PARKED_WAL for repeating an interrupted rewind, the
 * segment is added there too.  Returns false on a mismatch or an I/O error.
 */
static bool
verify_and_install_segment(const SegmentSearch *search, const char *origin)
{
	int			file = BasicOpenFile(origin, O_RDONLY | PG_BINARY);
	const char *mismatch = file < 0 ? "it cannot be read" :
		pgq_archive_validate_segment(&search->history, search->segno, file, InvalidXLogRecPtr);
	char		path[MAXPGPATH];
	bool		installed;

	if (file >= 0)
		close(file);
	if (mismatch != NULL)
	{
		ereport(LOG,
				(errmsg("quorum: ignoring the fetched WAL segment \"%s\": %s", search->name, mismatch),
				 errdetail("The rewind needs this segment. Any remaining sources (other members "
						   "or the archive) are tried next.")));
		return false;
	}
	snprintf(path, sizeof(path), PARKED_XLOGDIR "/%s", search->name);
	installed = pgq_file_copy(origin, path);
	snprintf(path, sizeof(path), PGQ_PARKED_WAL "/%s", search->name);
	if (installed && pgq_parking_has_wal() && !pgq_file_exists(path))
		installed = rename(origin, path) == 0 && pgq_directory_sync(PGQ_PARKED_WAL);
	(void) pgq_file_remove(PGQ_FETCHED_WAL);
	return installed;
}
