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
static StringInfoData databases_before_rewind;
static XLogRecPtr rewind_source_end_lsn = InvalidXLogRecPtr;

static List *empty_copies = NIL;		/* databases copied from a source that was gone: there is nothing */

static bool can_keep_existing_copy(XLogReaderState *record);
static bool is_recovering_from_backup(void);
static void set_empty_copy_flag(Oid database, bool is_empty);
static bool was_fully_copied_by_rewind(const char *path, XLogRecPtr copy_end_lsn);
static void record_database_paths(const char *directory);

void
pgq_redo_dbcopy_prepare_for_rewind(XLogRecPtr source_end)
{
	DIR		   *tablespaces = opendir(PGQ_TABLESPACES);
	struct dirent *entry;

	if (databases_before_rewind.data == NULL)
		initStringInfo(&databases_before_rewind);
	resetStringInfo(&databases_before_rewind);
	appendStringInfoChar(&databases_before_rewind, '\n');
	record_database_paths("base");
	while (tablespaces != NULL && (entry = readdir(tablespaces)) != NULL)
	{
		char		path[MAXPGPATH];

		if (entry->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), PGQ_TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY,
				 entry->d_name);
		record_database_paths(path);
	}
	if (tablespaces != NULL)
		closedir(tablespaces);
	rewind_source_end_lsn = source_end;
}

static void
record_database_paths(const char *directory)
{
	DIR		   *databases = opendir(directory);
	struct dirent *entry;

	while (databases != NULL && (entry = readdir(databases)) != NULL)
		appendStringInfo(&databases_before_rewind, "%s/%s\n", directory, entry->d_name);
	if (databases != NULL)
		closedir(databases);
}

bool
pgq_redo_dbcopy_should_skip(XLogReaderState *record)
{
	return !reachedConsistency &&
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_DBASE_CREATE_FILE_COPY &&
		can_keep_existing_copy(record);
}

/* After a crash alone the copy is whole: else its source would not have been removed. */
static bool
can_keep_existing_copy(XLogReaderState *record)
{
	const xl_dbase_create_file_copy_rec *copy =
		(const xl_dbase_create_file_copy_rec *) XLogRecGetData(record);
	char	   *path = GetDatabasePath(copy->db_id, copy->tablespace_id);
	char	   *source = GetDatabasePath(copy->src_db_id, copy->src_tablespace_id);
	bool		target_exists = access(path, F_OK) == 0;
	bool		source_gone = access(source, F_OK) != 0 || list_member_oid(empty_copies, copy->src_db_id);
	bool		placed;
	bool		rewound;
	PgqJournal	journal;

	set_empty_copy_flag(copy->db_id, source_gone && !target_exists);
	placed = pgq_journal_read(&journal) && journal.phase == PGQ_REJOIN_PLACED;
	rewound = placed && !journal.cloned;
	if (!target_exists || (!source_gone && !rewound))
		return false;
	if (rewound ? !was_fully_copied_by_rewind(path, record->EndRecPtr) : StandbyMode && is_recovering_from_backup())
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
is_recovering_from_backup(void)
{
	ControlFileData control;

	(void) pgq_control_read(DataDir, &control);
	return !XLogRecPtrIsInvalid(control.backupStartPoint);
}

static void
set_empty_copy_flag(Oid database, bool is_empty)
{
	MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);

	empty_copies = list_delete_oid(empty_copies, database);
	if (is_empty)
		empty_copies = lappend_oid(empty_copies, database);
	MemoryContextSwitchTo(context);
}

/* Of what was here before, a rewind brings only pages that this node had changed. */
static bool
was_fully_copied_by_rewind(const char *path, XLogRecPtr copy_end_lsn)
{
	char		line[MAXPGPATH];

	snprintf(line, sizeof(line), "\n%s\n", path);
	return copy_end_lsn <= rewind_source_end_lsn && strstr(databases_before_rewind.data, line) == NULL;
}
