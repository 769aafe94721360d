/*
 * redo_dbcopy_rewind.c
 *	  Skip the replay of a database copy that a rewind already delivered.
 *
 * A rewind copies the leader's current files, but recovery starts at a checkpoint before the
 * failover.  It therefore replays every file-level database copy (see redo_dbcopy_only_once.c) made
 * since, from a source that has changed or is gone.  The result would be an empty database, or one
 * with rows that it never had (hazard H253).
 *
 * We keep the existing database if the rewind copied all of it after the leader's copy was
 * complete.  The remaining WAL then makes it consistent, as for any file that changes while it is
 * backed up.  Otherwise the data is unusable and the member must be cloned.
 *
 * A base backup has the same problem if a database is moved while it runs.  The copy in the backup
 * may be incomplete, so a standby refuses to start with it.  A restore keeps the copy, since there
 * may be no other backup.  For backups we only detect a source that is gone; PostgreSQL's manual
 * warns about one that has changed.
 *
 * Runs in the startup process, which inherits the state that the postmaster recorded before the
 * rewind.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "common/relpath.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "base/files.h"
#include "base/log_event_watch.h"
#include "datadir/rejoin_data_files.h"
#include "redo.h"
#include "wal/controlfile.h"

/*
 * Recorded by this postmaster before it ran a rewind: the paths of the local databases, one per
 * line, and the WAL insert LSN of the leader that was rewound against.
 */
static StringInfoData databases_before_rewind;
static XLogRecPtr rewind_source_end_lsn = InvalidXLogRecPtr;

static bool can_keep_existing_copy(XLogReaderState *record);
static bool is_recovering_from_backup(void);
static bool was_fully_copied_by_rewind(const char *path, XLogRecPtr copy_end_lsn);
static void record_database_paths(const char *directory);

/*
 * Record which database directories exist locally, and source_end, the last known end of WAL on the
 * leader that we rewind against.  Called in the postmaster right before a rewind, while the data is
 * still unmodified and in the data directory.
 */
void
pgq_redo_dbcopy_record_dirs_before_rewind(XLogRecPtr source_end)
{
	if (databases_before_rewind.data == NULL)
	{
		/* The startup process deletes PostmasterContext, which is current here. */
		MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);

		initStringInfo(&databases_before_rewind);
		MemoryContextSwitchTo(context);
	}
	resetStringInfo(&databases_before_rewind);
	appendStringInfoChar(&databases_before_rewind, '\n');
	record_database_paths("base");
	foreach_dir_entry(entry, PGQ_TABLESPACES)
	{
		char		path[MAXPGPATH];

		if (entry->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), PGQ_TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY,
				 entry->d_name);
		record_database_paths(path);
	}
	rewind_source_end_lsn = source_end;
}

/* Append the path of every entry in "directory" to databases_before_rewind. */
static void
record_database_paths(const char *directory)
{
	foreach_dir_entry(entry, directory)
		appendStringInfo(&databases_before_rewind, "%s/%s\n", directory, entry->d_name);
}

/*
 * Return true if the record copies a database file by file and must not be replayed.  That is the
 * case if the destination directory already exists, and the directory to copy from is no longer as
 * it was when the record was written.  Raises FATAL if the existing destination cannot be trusted
 * either.  Applies only before recovery is consistent.
 */
bool
pgq_redo_dbcopy_should_skip(XLogReaderState *record)
{
	return !reachedConsistency &&
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_DBASE_CREATE_FILE_COPY &&
		can_keep_existing_copy(record);
}

/*
 * For a record that copies a database directory, decide whether to keep the existing copy (true) or
 * to copy again (false).  Raises FATAL if neither is safe.
 *
 * After a plain crash, the existing copy is complete if the original directory is gone, because
 * PostgreSQL removes the original only after copying it.  Replay of earlier records can create that
 * directory again with some of its files, so we look for its PG_VERSION.
 */
static bool
can_keep_existing_copy(XLogReaderState *record)
{
	const xl_dbase_create_file_copy_rec *copy =
		(const xl_dbase_create_file_copy_rec *) XLogRecGetData(record);
	char	   *path = GetDatabasePath(copy->db_id, copy->tablespace_id);
	char	   *source = GetDatabasePath(copy->src_db_id, copy->src_tablespace_id);
	bool		target_exists = pgq_file_exists(path);
	bool		source_gone = !pgq_file_exists(psprintf("%s/PG_VERSION", source));
	bool		placed;
	bool		rewound;
	PgqJournal	journal;

	if (!pgq_journal_read(&journal))
		pgq_file_fail("read the journal in", PGQ_REJOIN_DIR);
	placed = journal.phase == PGQ_REJOIN_PLACED;
	rewound = placed && !journal.cloned;
	if (!target_exists || (!source_gone && !rewound))
		return false;
	if (rewound ? !was_fully_copied_by_rewind(path, record->EndRecPtr) : StandbyMode &&
		is_recovering_from_backup())
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg(PGQ_DATABASE_COPY_MESSAGE, copy->db_id),
				 errdetail("CREATE DATABASE or ALTER DATABASE SET TABLESPACE copied directory "
						   "\"%s\" after the base backup or rewind of this server had started. "
						   "Replay needs the earlier contents of that directory, which are no "
						   "longer available.", source),
				 placed ? 0 : errhint("Take a new base backup.")));
	ereport(LOG,
			(errmsg("quorum: directory \"%s\" already exists, so recovery does not copy it again", path),
			 errdetail("Recovery is replaying the creation or move of a database whose files are "
					   "already present. No action is needed.")));
	return true;
}

static bool
is_recovering_from_backup(void)
{
	ControlFileData control;

	(void) pgq_controlfile_read(DataDir, &control);
	return !XLogRecPtrIsInvalid(control.backupStartPoint);
}

/*
 * Return true if the rewind copied the entire database at "path", after the leader had finished
 * creating it at copy_end_lsn.  For a database that already existed locally, pg_rewind copies only
 * the pages that this member had changed.
 */
static bool
was_fully_copied_by_rewind(const char *path, XLogRecPtr copy_end_lsn)
{
	char		line[MAXPGPATH];

	snprintf(line, sizeof(line), "\n%s\n", path);
	return copy_end_lsn <= rewind_source_end_lsn &&
		strstr(databases_before_rewind.data, line) == NULL;
}
