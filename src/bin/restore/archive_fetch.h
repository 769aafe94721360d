/*
 * archive_fetch.h
 *	  Fetch WAL segments and timeline history files from an archive with restore_command.
 */
#ifndef PGQ_ARCHIVE_FETCH_H
#define PGQ_ARCHIVE_FETCH_H

#include "archive_scan.h"

#define RESTORED_FILE	"pg_wal/RECOVERYXLOG"	/* the path that the server passes as %p */
#define WORK_DIRECTORY	"pg_wal/pgsql_tmp.restore"
#define TIMELINES_MAX	4096

/* State of one scan of a WAL archive. */
typedef struct Archive
{
	const char *directory;
	const char *command;
	const RecoveryTarget *target;
	ArchiveScanResult *found;
	HistoryEntry history[TIMELINES_MAX];	/* oldest timeline first */
	int			history_count;
	int			history_index;	/* index in "history" of the timeline of the last segment fetched;
								 * recovery never returns to earlier timelines */
	int			restore_history_index;	/* index in "history" of the last timeline created by a
										 * point-in-time restore; 0 = none */
	const BackupInfo *backup;
	uint64		segment_size;
	char		first_segment_name[32];	/* substituted for %r in restore_command */
	uint64		last_record_lsn;	/* LSN of the last record processed */
	bool		backup_end_seen;	/* the BACKUP_END record was read, or none is required */
	bool		target_reached;	/* the recovery target has been reached */
	uint64		stop_lsn;		/* LSN of the record at which recovery stops */
	bool		consistency_known;	/* the target has been reached and found->consistent is final */
	bool		failed;			/* a fatal error was logged, e.g.  restore_command cannot be run */
	char		last_fetched[64];	/* last file that restore_command fetched successfully */
	const char *replayed_segment;	/* name for which to read REPLAYED_SEGMENT_FILE, or NULL */
	bool		records_after_damage;	/* the damaged segment has more records after the damage */
	bool		segment_invalid;	/* the last segment requested exists but is not valid */
	bool		segment_wrong_size;	/* the last segment requested has the wrong size, which makes
									 * recovery fail with an error */
} Archive;

extern char *archive_work_path(const Archive *archive, const char *name);

extern bool archive_fetch_file(Archive *archive, const char *name, const char *work_name);
extern bool archive_file_only_in_pg_wal(Archive *archive, const char *name);

extern bool archive_follows_latest_timeline(const Archive *archive);

extern bool archive_read_timeline_history(Archive *archive);

extern char *archive_segment_name(const Archive *archive, uint32 timeline, uint64 segment);
extern char *archive_segment_path(const Archive *archive, uint64 segment);
extern uint64 archive_segment_number(const Archive *archive, const char *name);

extern bool archive_segment_has_later_record(const Archive *archive, uint64 segment, uint64 lsn);

extern bool archive_fetch_segment(Archive *archive, uint64 segment);
extern bool archive_segment_only_in_pg_wal(Archive *archive, uint64 segment);
extern bool archive_fetch_segment_of_timeline(Archive *archive, uint32 timeline, uint64 segment);

extern bool archive_check_reachable(Archive *archive);

extern bool archive_retry_segment(Archive *archive, uint64 segment);

/* ---- waldump_batch.c ---- */

#define NO_SEGMENT			PG_UINT64_MAX

extern bool is_consistent_at(const Archive *archive, uint64 lsn);

extern uint64 run_waldump_on_batch(Archive *archive, uint64 first, uint64 last);

extern bool archive_segments_have_commit(const Archive *archive, uint64 first, uint64 last,
										 uint64 lsn);

/* ---- other_timelines.c ---- */

extern void archive_find_bypassed_commits(Archive *archive);
extern bool archive_find_unreachable_timeline(Archive *archive, uint64 segment);

#endif							/* PGQ_ARCHIVE_FETCH_H */
