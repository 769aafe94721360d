/*
 * delayed_fetch.c
 *	  WAL that the leader has removed comes to a late member from others, or from the archive.
 *
 * A late member that has been away may need WAL that its leader has not got any more, or never had:
 * another member may keep it, as its slots are its own.  Each segment comes whole, and gets the
 * name that it has in the log of the leader.
 *
 * Rules: V13, W9.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlogrecovery.h"
#include "storage/fd.h"

#include "base/base.h"
#include "core/quorum_members.h"
#include "stream/stream.h"
#include "delayed.h"

#define RESTORED_FILE	PGQ_WALFILES_TEMP ".restored"

/* As its heartbeats say: what it writes now no other member has as a whole. */
static XLogRecPtr
end_of_leader(void)
{
	static QuorumView view;
	const QuorumMemberView *leader;

	leader = pgq_shmem_copy_view(&view) ? quorum_view_find(&view, view.leader) : NULL;
	return leader != NULL ? leader->position.lsn : InvalidXLogRecPtr;
}

static bool
fetch_from_archive(const PgqTimelines *history, XLogSegNo segno, const char *name)
{
	char		path[MAXPGPATH];
	const char *misfit;
	int			file;

	if (!pgq_archive_restore(history, segno, RESTORED_FILE))
		return false;
	file = BasicOpenFile(RESTORED_FILE, O_RDWR | PG_BINARY);
	misfit = file < 0 ? "it cannot be read" :
		pgq_archive_misfit(history, segno, file, GetXLogReplayRecPtr(NULL));
	if (misfit == NULL && pg_fsync(file) != 0)
		misfit = "it cannot be written to the disk";
	if (file >= 0)
		close(file);
	if (misfit != NULL)
	{
		ereport(LOG,
				(errmsg("quorum: WAL segment \"%s\" of the archive is not used: %s", name, misfit)));
		return false;
	}
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	if (durable_rename(RESTORED_FILE, path, LOG) != 0)
		return false;
	ereport(LOG, (errmsg("quorum: got WAL segment \"%s\" from the archive", name)));
	return true;
}

XLogSegNo
pgq_late_fetch_missing(const PgqTimelines *history, QuorumTerm term, XLogSegNo from)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno = from;

	while (pgq_follow_over(term) == NULL && !pgq_room_is_full() &&
		   pgq_archive_segment(history, segno, end_of_leader(), name) &&
		   (pgq_segment_fetch(name, "this late member") || fetch_from_archive(history, segno, name)))
	{
		segno++;
		pgq_stream_pause(0);
	}
	return segno;
}
