/*
 * redo_dbcopy_rewind.c
 *	  Data that came from a leader may have a database already that their WAL copies again.
 *
 * redo_dbcopy.c tells of those records.  A rewind takes the data as they are on the leader now,
 * and recovery begins at a checkpoint before the failover: it comes by every database that was
 * moved or copied since.  The files of its source are as they are now, too, if there are any.  So
 * replay would leave an empty database, or one with rows that were never in it.
 *
 * What is here stays, when a rewind brought all of it after the copy was done: the rest of the WAL
 * makes it right, as it does with every file that is copied while it changes.  Otherwise the data
 * are of no use, and the node needs a new copy.
 *
 * A base backup is the same on a small scale: a database that is moved while it is made.  Its copy
 * may have been half done then, so a standby does not begin with that; who restores a backup may
 * have no other one, and keeps what is there.  That a source has changed meanwhile PostgreSQL's
 * manual warns of: here only one that is gone counts.
 *
 * Rules: H253.
 */
#include "postgres.h"

#include <dirent.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "common/relpath.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "nodes/pg_list.h"
#include "utils/memutils.h"

#include "datadir/datadir.h"
#include "redo.h"
#include "wal/controlfile.h"

/* Of a rewind in this life of the server: what was here before, one path a line, and since when. */
static StringInfoData before;
static XLogRecPtr begun = InvalidXLogRecPtr;

static List *made_up = NIL;		/* databases copied from a source that was gone: there is nothing */

static bool stays(XLogReaderState *record);
static bool is_backup(void);
static void note_made_up(Oid database, bool now);
static bool came_whole(const char *path, XLogRecPtr copied);
static void note_databases(const char *directory);

void
pgq_copied_twice_begin(XLogRecPtr source_end)
{
	DIR		   *tablespaces = opendir(PGQ_TABLESPACES);
	struct dirent *entry;

	if (before.data == NULL)
		initStringInfo(&before);
	resetStringInfo(&before);
	appendStringInfoChar(&before, '\n');
	note_databases("base");
	while (tablespaces != NULL && (entry = readdir(tablespaces)) != NULL)
	{
		char		path[MAXPGPATH];

		if (entry->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), PGQ_TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY,
				 entry->d_name);
		note_databases(path);
	}
	if (tablespaces != NULL)
		closedir(tablespaces);
	begun = source_end;
}

static void
note_databases(const char *directory)
{
	DIR		   *databases = opendir(directory);
	struct dirent *entry;

	while (databases != NULL && (entry = readdir(databases)) != NULL)
		appendStringInfo(&before, "%s/%s\n", directory, entry->d_name);
	if (databases != NULL)
		closedir(databases);
}

bool
pgq_copied_twice_stays(XLogReaderState *record)
{
	return !reachedConsistency &&
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_DBASE_CREATE_FILE_COPY &&
		stays(record);
}

/* After a crash alone the copy is whole: else its source would not have been removed. */
static bool
stays(XLogReaderState *record)
{
	const xl_dbase_create_file_copy_rec *copy =
		(const xl_dbase_create_file_copy_rec *) XLogRecGetData(record);
	char	   *path = GetDatabasePath(copy->db_id, copy->tablespace_id);
	char	   *source = GetDatabasePath(copy->src_db_id, copy->src_tablespace_id);
	bool		here = access(path, F_OK) == 0;
	bool		gone = access(source, F_OK) != 0 || list_member_oid(made_up, copy->src_db_id);
	bool		placed;
	bool		rewound;
	PgqJournal	journal;

	note_made_up(copy->db_id, gone && !here);
	placed = pgq_journal_read(&journal) && journal.phase == PGQ_REJOIN_PLACED;
	rewound = placed && !journal.cloned;
	if (!here || (!gone && !rewound))
		return false;
	if (rewound ? !came_whole(path, record->EndRecPtr) : StandbyMode && is_backup())
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("database %u was moved or copied by files since", copy->db_id),
				 errdetail("Recovery would have to copy \"%s\" as it was then.", source),
				 placed ? 0 : errhint("Make a new base backup.")));
	ereport(LOG,
			(errmsg("quorum: \"%s\" exists already, and is not copied again", path)));
	return true;
}

static bool
is_backup(void)
{
	ControlFileData control;

	(void) pgq_control_read(DataDir, &control);
	return !XLogRecPtrIsInvalid(control.backupStartPoint);
}

static void
note_made_up(Oid database, bool now)
{
	MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);

	made_up = list_delete_oid(made_up, database);
	if (now)
		made_up = lappend_oid(made_up, database);
	MemoryContextSwitchTo(context);
}

/* Of what was here before, a rewind brings only pages that this node had changed. */
static bool
came_whole(const char *path, XLogRecPtr copied)
{
	char		line[MAXPGPATH];

	snprintf(line, sizeof(line), "\n%s\n", path);
	return copied <= begun && strstr(before.data, line) == NULL;
}
