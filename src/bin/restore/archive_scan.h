/*
 * archive_scan.h
 *	  Recovery targets, backup labels, and scanning a WAL archive to predict where recovery will
 *	  end.
 */
#ifndef PGQ_ARCHIVE_SCAN_H
#define PGQ_ARCHIVE_SCAN_H

#include "bin/host/member_config_files.h"

/* ---- recovery_stop_rules.c ----------------------------------------------------------- */

typedef enum TargetKind
{
	TARGET_IMMEDIATE,			/* stop as soon as the backup is consistent */
	TARGET_TIME,
	TARGET_LSN,
	TARGET_NAME,				/* a named restore point */
	TARGET_XID,
	TARGET_NONE					/* recover to the end of the archive */
} TargetKind;

/* Where point-in-time recovery is to stop. */
typedef struct RecoveryTarget
{
	TargetKind	kind;
	const char *value;			/* value of the recovery_target* setting for this kind, as given */
	bool		exclusive;		/* stop just before the target instead of just after it */
	const char *timeline;		/* "latest", "current" or a number */
	const char *time;			/* TARGET_TIME: the value in UTC, from target_time_to_utc() */
	const char *time_less_margin;	/* TARGET_TIME: "time" minus COMMIT_ORDER_MARGIN_SECONDS */
	uint64		lsn;
	uint32		xid;			/* TARGET_XID: the transaction ID, without epoch */
} RecoveryTarget;

/* The parts of a WAL record that determine whether recovery stops at it. */
typedef struct WalRecordInfo
{
	uint64		lsn;			/* start of the record */
	uint32		xid;			/* transaction that the record commits or aborts */
	const char *time;			/* commit or abort time in UTC; NULL for other records */
	bool		is_commit;
	const char *restore_point;	/* name of the restore point; NULL for other records */
} WalRecordInfo;

/* Names of PostgreSQL's settings that specify a recovery target; NULL-terminated. */
extern const char *const recovery_target_settings[];

extern const char *target_setting_for_argument(const char *until);

extern bool is_recovery_target_setting(const char *name);

extern bool target_resolve(RecoveryTarget *target, const Settings *requested,
						   const char *(*read) (const char *name, void *arg), void *arg);

extern char *target_describe(const RecoveryTarget *target);

extern void target_add_settings(const RecoveryTarget *target, Settings *settings);

extern bool target_stops_before(const RecoveryTarget *target, const WalRecordInfo *record);
extern bool target_stops_after(const RecoveryTarget *target, const WalRecordInfo *record);

/* ---- backup_label.c --------------------------------------------------------- */

/*
 * Where recovery starts and when it is consistent.  Read from backup_label or, once recovery has
 * started, from pg_control.
 */
typedef struct BackupInfo
{
	uint64		start_lsn;
	uint64		backup_start_lsn;	/* backup start LSN that the matching BACKUP_END record
									 * contains */
	uint32		timeline;
	uint32		current_timeline;	/* newest timeline recorded in pg_control */
	char	   *started_at;
	bool		has_end_record;	/* consistency requires replaying a BACKUP_END record */
	uint64		min_recovery_lsn;	/* consistency requires replaying up to this LSN */
	uint32		segment_size;
} BackupInfo;

extern bool backup_read_info(BackupInfo *backup, const char *directory, bool recovery_started);

/* ---- archive_scan.c ---------------------------------------------------------- */

#define NEW_TABLESPACES_MAX 32
#define BRANCHES_MAX		16

/* One timeline in the history that recovery follows, and the LSN at which it starts. */
typedef struct HistoryEntry
{
	uint32		timeline;
	uint64		begin_lsn;
} HistoryEntry;

/* A tablespace that was created after the backup, as found in the WAL. */
typedef struct NewTablespace
{
	uint32		oid;
	const char *path;
} NewTablespace;

/* Result of scanning the archive: how far recovery would get, and any problems on the way. */
typedef struct ArchiveScanResult
{
	uint32		timeline;		/* timeline on which recovery ends */
	uint64		end_lsn;		/* end of the last segment that was read */
	int			segments;
	char		last_commit_time[64];	/* time of the last commit before the target; "" = none */
	bool		target_reached;	/* the target is in the archive, or there is no target */
	bool		consistent;		/* the backup is consistent where recovery ends */
	char		missing_segment[64];	/* segment at which recovery would stop although later WAL
										 * exists */
	int			missing_count;	/* upper bound on the number of missing segments; 0 = no gap */
	bool		damaged;		/* missing_segment exists but is corrupt */
	bool		stopped_early;	/* recovery ended in missing_segment although the archive has no gap
								 * there */
	char		incomplete_segment[64];	/* the archive's last segment, if the valid WAL ends inside
										 * it; "" = none */
	bool		unreachable;	/* restore_command now fails for a file that it fetched before */
	bool		nothing_fetched;	/* restore_command has never fetched a file */
	bool		segment_available;	/* archive_verify_end_of_wal(): the requested segment is in the
									 * archive now */

	/*
	 * LSN of the last commit that follows the stop point although its timestamp is before the
	 * target time, because of clock skew; "" = none
	 */
	char		skewed_commit_lsn[64];
	char		first_stop_lsn[64];	/* if skewed_commit_lsn is set: LSN of the record at which
									 * recovery would stop */
	uint32		bypassed_timeline;	/* timeline that an earlier restore branched off from; 0 =
									 * none */
	char		bypass_reason[128];	/* where the restore that branched off bypassed_timeline
									 * stopped, as worded in the history file */
	HistoryEntry branches[BRANCHES_MAX];	/* other timelines with commits that recovery bypasses,
											 * and the LSN from which it does */
	int			branch_count;
	uint32		unreachable_timeline;	/* later timeline that has WAL; missing_segment is then the
										 * history file that hides it; 0 = none */
	NewTablespace new_tablespaces[NEW_TABLESPACES_MAX];
	int			new_tablespace_count;
} ArchiveScanResult;

extern bool archive_predict_recovery_end(const char *directory, const char *restore_command,
										 const BackupInfo *backup, const RecoveryTarget *target,
										 ArchiveScanResult *found);

/*
 * File in the data directory that holds the name of the last segment that restore_command fetched
 * for recovery.
 */
#define LAST_SEGMENT_FILE "pg_quorum.segment"

/*
 * Hard link to the copy of that segment that recovery has replayed.  At its end, recovery fetches
 * the segment of the last record again, and replaces that copy in pg_wal.
 */
#define REPLAYED_SEGMENT_FILE "pg_wal/pgsql_tmp.replayed"

extern bool archive_verify_end_of_wal(const char *directory, const char *restore_command,
									  const BackupInfo *backup, const RecoveryTarget *target,
									  const char *name, bool already_replayed,
									  const char *last_missing, ArchiveScanResult *found);

extern bool archive_copy_to_pg_wal(const char *directory, const char *restore_command,
								   const BackupInfo *backup, ArchiveScanResult *found);

#endif							/* PGQ_ARCHIVE_SCAN_H */
