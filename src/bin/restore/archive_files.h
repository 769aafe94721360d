/*
 * archive_files.h
 *	  What those share who ask a WAL archive for files.
 */
#ifndef PGQ_ARCHIVE_FILES_H
#define PGQ_ARCHIVE_FILES_H

#include "archive_end.h"

#define RESTORED_FILE	"pg_wal/RECOVERYXLOG"	/* where the server has it put */
#define WORK_DIRECTORY	"pg_wal/pgsql_tmp.restore"
#define TIMELINES_MAX	4096

/* A part of the history that recovery follows. */
typedef struct HistoryEntry
{
	uint32		timeline;
	uint64		begin_lsn;
} HistoryEntry;

typedef struct Archive
{
	const char *directory;
	const char *command;
	const RecoveryTarget *target;
	ArchiveScanResult	   *found;
	HistoryEntry		history[TIMELINES_MAX];	/* oldest first */
	int			history_count;
	int			history_index;			/* of the last segment: recovery never goes back */
	int			restore_history_index;	/* the last one that began with a restore; 0 = none */
	const BackupInfo *backup;
	uint64		segment_size;
	char		first_segment_name[32];		/* name of the first segment, for %r */
	uint64		last_record_lsn;			/* record that was read */
	bool		backup_end_seen;		/* the end of the backup was read */
	bool		target_reached;			/* the target is reached … */
	uint64		stop_lsn;		/* … at the record that begins there */
	bool		consistency_known;			/* … and it is known whether the backup is consistent there */
	bool		failed;			/* the command cannot be run */
	char		last_fetched[64];	/* the last file that the command itself has brought */
	bool		segment_invalid;		/* the last segment that was asked for is there, and none … */
	bool		segment_wrong_size;		/* … as it is too short: recovery ends with an error */
} Archive;

/* A file that was fetched as `name`. */
extern char *archive_work_path(const Archive *archive, const char *name);

/* From the archive, or else from pg_wal, where a tool may have put it; to be found as `as`. */
extern bool archive_fetch_file(Archive *archive, const char *name, const char *work_name);

/* The way there; false with a message when it does not pass the backup. */
extern bool archive_read_timeline_history(Archive *archive);

extern char *archive_segment_name(const Archive *archive, uint32 timeline, uint64 segment);
extern uint64 archive_segment_number(const Archive *archive, const char *name);

/* Of the newest timeline that has it.  Timelines are one to pg_waldump, so names of the first. */
extern bool archive_fetch_segment(Archive *archive, uint64 segment);

/* Does it still bring what it has brought before?  If not, Found says so. */
extern bool archive_check_reachable(Archive *archive);

/* After it was not there: true when the segment has come meanwhile. */
extern bool archive_retry_segment(Archive *archive, uint64 segment);

#endif							/* PGQ_ARCHIVE_FILES_H */
