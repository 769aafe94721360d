/*
 * rewind_wal_fetch.c
 *	  Gets WAL back that all members have had, which a rewind reads and this node has removed.
 *
 * pg_rewind reads the log of its target from the last checkpoint before the fork on, and recovery
 * begins where that checkpoint began.  A later checkpoint of this node removes that WAL.  Up to the
 * fork it is the log of every member: it comes as a stream from the leader, or else from another
 * member, or from the archive.  What lies behind the fork only this node has had.
 *
 * A server that runs gets such a segment itself (stream/segment_fetch.c).  Here only programs run
 * (program.c): pg_receivewal begins with the segment of which it finds an empty ".partial" file.
 *
 * Rules: W9, V13 (what the archive has under that name need not be the same).
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"

#include "base/files.h"
#include "base/guc.h"
#include "datadir/datadir.h"
#include "rejoin.h"
#include "wal/timeline.h"
#include "walarchive/walarchive.h"

#define PARKED_XLOGDIR	PGQ_PARKED_DATA "/" XLOGDIR

#define ROOM_SEGMENTS	4		/* that fit on the disk before one more comes */
#define MOST_AT_ONCE	1024

/* A segment that is looked for. */
typedef struct Wanted
{
	const QuorumHardState *hard;
	QuorumNodeId leader;
	PgqTimelines history;		/* of the log that it is a part of */
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];
	char		missing[QUORUM_REASON_SIZE];	/* where it is not */
	XLogSegNo	lacks[QUORUM_MAX_NODES];	/* that member has no WAL up to there; 0 = not known */
	bool		unasked;		/* a member that may have it gave no answer */
} Wanted;

static int	get_some(Wanted *wanted, int most);
static bool get(Wanted *wanted);
static bool get_from_member(Wanted *wanted, const QuorumMember *member, XLogSegNo *lacks);
static bool get_from_archive(Wanted *wanted);
static bool place(const Wanted *wanted, const char *origin);
static XLogRecPtr recovery_begins_at(void);

/*
 * pg_rewind names one segment, and reads everything behind it again the next time.  So twice as
 * many come each time, and it runs a few times however many are missing.
 */
bool
pgq_common_wal_get(const PgqJournal *journal, const QuorumHardState *hard, PgqRewindTold *told)
{
	static int	most = 1;
	static Wanted wanted;
	TimeLineID	tli;
	int			got;

	if (told->missing[0] == '\0')
		return false;
	memset(&wanted, 0, sizeof(wanted));
	wanted.hard = hard;
	wanted.leader = journal->source;
	XLogFromFileName(told->missing, &tli, &wanted.segno, wal_segment_size);
	if ((wanted.segno + 1) * wal_segment_size > journal->fork.lsn)
	{
		snprintf(told->error, sizeof(told->error),
				 "WAL segment %s is missing here, and no other member has had all of it",
				 told->missing);
		return false;
	}
	if (pgq_file_room(PGQ_REJOIN_DIR) < (int64) ROOM_SEGMENTS * wal_segment_size)
	{
		snprintf(told->error, sizeof(told->error), "there is no room here for WAL segment %s",
				 told->missing);
		told->hopeless = false;
		return false;
	}
	if (!pgq_timeline_load_from(&wanted.history, PARKED_XLOGDIR, journal->end.tli))
		return false;
	got = get_some(&wanted, most);
	free(wanted.history.parts);
	if (got == 0)
	{
		snprintf(told->error, sizeof(told->error), "WAL segment %s is missing here%s",
				 told->missing, wanted.missing);
		told->hopeless = !wanted.unasked;
		return false;
	}
	most = Min(2 * most, MOST_AT_ONCE);
	ereport(LOG,
			(errmsg_plural("quorum: got %d segment of WAL that the rewind reads: \"%s\"",
						   "quorum: got %d segments of WAL that the rewind reads, up to \"%s\"",
						   got, got, told->missing)));
	return true;
}

/* From that one back; how many. */
static int
get_some(Wanted *wanted, int most)
{
	int			got = 0;

	while (got < most && wanted->segno > 0 && get(wanted))
	{
		got++;
		wanted->segno--;
	}
	return got;
}

void
pgq_common_wal_complete(const PgqJournal *journal, const QuorumHardState *hard)
{
	static Wanted wanted;
	XLogRecPtr	redo = recovery_begins_at();
	bool		there = true;

	memset(&wanted, 0, sizeof(wanted));
	wanted.hard = hard;
	wanted.leader = journal->source;
	wanted.segno = redo / wal_segment_size;
	if (redo == InvalidXLogRecPtr ||
		!pgq_timeline_load_from(&wanted.history, PARKED_XLOGDIR, journal->term))
		return;
	while (there && (wanted.segno + 1) * wal_segment_size <= journal->fork.lsn)
	{
		there = get(&wanted);
		wanted.segno++;
	}
	if (!there)
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\", which recovery reads, is missing here%s",
						wanted.name, wanted.missing)));
	free(wanted.history.parts);
}

/* ---- one segment -------------------------------------------------------------------------- */

static bool
get(Wanted *wanted)
{
	const QuorumMemberSet *set = &wanted->hard->members;
	char		path[MAXPGPATH];

	(void) pgq_archive_segment(&wanted->history, wanted->segno, PG_UINT64_MAX, wanted->name);
	snprintf(path, sizeof(path), PARKED_XLOGDIR "/%s", wanted->name);
	if (pgq_file_exists(path))
		return true;
	snprintf(path, sizeof(path), PGQ_PARKED_WAL "/%s", wanted->name);
	if (pgq_file_exists(path) && place(wanted, path))
		return true;

	wanted->missing[0] = '\0';
	for (int turn = 0; turn < 2; turn++)
	{
		for (int i = 0; i < set->count; i++)
		{
			const QuorumMember *member = &set->members[i];

			if (member->id != wanted->hard->node_id && member->pg_port != 0 &&
				(member->id == wanted->leader) == (turn == 0) &&
				get_from_member(wanted, member, &wanted->lacks[i]))
				return true;
		}
	}
	return get_from_archive(wanted);
}

static bool
get_from_member(Wanted *wanted, const QuorumMember *member, XLogSegNo *lacks)
{
	static PgqSource source;
	char		path[MAXPGPATH];
	char		why[QUORUM_REASON_SIZE] = "";
	size_t		length = strlen(wanted->missing);
	bool		asked = *lacks >= wanted->segno;

	if (!asked && pgq_source_make(&source, member->name, member->host, member->pg_port) &&
		pgq_file_remove(PGQ_FETCHED_WAL) && pgq_directory_make(PGQ_FETCHED_WAL) &&
		pgq_source_receive(&source, PGQ_FETCHED_WAL, wanted->name, &asked, why))
	{
		snprintf(path, sizeof(path), PGQ_FETCHED_WAL "/%s", wanted->name);
		if (place(wanted, path))
			return true;
	}
	if (why[0] != '\0')
		ereport(LOG, (errmsg("quorum: no WAL segment \"%s\" from %s: %s", wanted->name,
							 member->name, why)));
	if (asked)
		*lacks = Max(*lacks, wanted->segno);
	wanted->unasked |= !asked;
	snprintf(wanted->missing + length, sizeof(wanted->missing) - length, ", on %s", member->name);
	return false;
}

static bool
get_from_archive(Wanted *wanted)
{
	size_t		length = strlen(wanted->missing);
	char		path[MAXPGPATH];

	if (pgq_restore_command[0] == '\0')
		return false;
	snprintf(path, sizeof(path), PGQ_FETCHED_WAL "/%s", wanted->name);
	if (pgq_file_remove(PGQ_FETCHED_WAL) && pgq_directory_make(PGQ_FETCHED_WAL) &&
		pgq_archive_restore(&wanted->history, wanted->segno, path) && place(wanted, path))
		return true;
	snprintf(wanted->missing + length, sizeof(wanted->missing) - length, ", in the archive");
	return false;
}

/*
 * To where pg_rewind and recovery read, and to what an interrupted rewind is repeated with, if
 * there is anything.
 */
static bool
place(const Wanted *wanted, const char *origin)
{
	int			file = BasicOpenFile(origin, O_RDONLY | PG_BINARY);
	const char *misfit = file < 0 ? "it cannot be read" :
		pgq_archive_misfit(&wanted->history, wanted->segno, file, InvalidXLogRecPtr);
	char		path[MAXPGPATH];
	bool		placed;

	if (file >= 0)
		close(file);
	if (misfit != NULL)
	{
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\" is not used: %s", wanted->name, misfit)));
		return false;
	}
	snprintf(path, sizeof(path), PARKED_XLOGDIR "/%s", wanted->name);
	placed = pgq_file_copy(origin, path);
	snprintf(path, sizeof(path), PGQ_PARKED_WAL "/%s", wanted->name);
	if (placed && pgq_parking_has_wal() && !pgq_file_exists(path))
		placed = rename(origin, path) == 0 && pgq_directory_sync(PGQ_PARKED_WAL);
	(void) pgq_file_remove(PGQ_FETCHED_WAL);
	return placed;
}

/* As the label says that pg_rewind makes. */
static XLogRecPtr
recovery_begins_at(void)
{
	FILE	   *label = fopen(PGQ_PARKED_DATA "/backup_label", "r");
	uint32		high;
	uint32		low;
	bool		found = label != NULL &&
		fscanf(label, "START WAL LOCATION: %X/%X", &high, &low) == 2;

	if (label != NULL)
		fclose(label);
	return found ? (uint64) high << 32 | low : InvalidXLogRecPtr;
}
