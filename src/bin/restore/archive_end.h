/*
 * archive_end.h
 *	  A WAL archive: which target of recovery is in it, and what it takes to get there.
 */
#ifndef PGQ_ARCHIVE_H
#define PGQ_ARCHIVE_H

#include "bin/host/member_files.h"

/* ---- recovery_target.c ----------------------------------------------------------- */

typedef enum TargetKind
{
	TARGET_IMMEDIATE,			/* as soon as the backup is consistent */
	TARGET_TIME,
	TARGET_LSN,
	TARGET_NAME,				/* of a restore point */
	TARGET_XID,
	TARGET_NONE					/* the end of the archive */
} TargetKind;

typedef struct RecoveryTarget
{
	TargetKind	kind;
	const char *value;			/* of the setting of that kind, as it was written */
	bool		exclusive;		/* ends just before it */
	const char *timeline;		/* "latest", "current" or a number */
	const char *time;			/* what the value means: see target_time_to_utc() … */
	const char *time_less_margin;	/* … and what is earlier by more than transactions overtake */
	uint64		lsn;
	uint32		xid;			/* … without its epoch */
} RecoveryTarget;

/* What of a record of WAL matters to where recovery ends. */
typedef struct WalRecordInfo
{
	uint64		lsn;			/* it begins there */
	uint32		xid;			/* of the transaction that it ends … */
	const char *time;			/* … and when, as target_time_to_utc(); NULL = it ends none */
	bool		is_commit;
	const char *restore_point;	/* NULL = it is none */
} WalRecordInfo;

/* Every setting of PostgreSQL that says where a recovery ends; NULL behind the last one. */
extern const char *const recovery_target_settings[];

/* The setting that --until stands for: an LSN, a time or a name; NULL with a message. */
extern const char *target_setting_for_argument(const char *until);

/* True for one of recovery_target_settings, however it is written. */
extern bool is_recovery_target_setting(const char *name);

/*
 * The target out of what was asked for (options, --set) and, for what was not, out of the
 * configuration: read(name, arg) says what is there.  Who asks for a target replaces the one that
 * is configured.  False with a message.
 */
extern bool target_resolve(RecoveryTarget *target, const Settings *requested,
						const char *(*read) (const char *name, void *arg), void *arg);

/* For people: "just before 0/5016F90 on timeline 1"; empty without a target and a timeline. */
extern char *target_describe(const RecoveryTarget *target);

/* The settings with which PostgreSQL ends there, whatever other files say. */
extern void target_add_settings(const RecoveryTarget *target, Settings *settings);

extern bool target_stops_before(const RecoveryTarget *target, const WalRecordInfo *record);
extern bool target_stops_after(const RecoveryTarget *target, const WalRecordInfo *record);

/* ---- backup_label.c --------------------------------------------------------- */

/* What recovery begins with: backup_label or, when it has begun, pg_control. */
typedef struct BackupInfo
{
	uint64		start_lsn;
	uint64		backup_start_lsn;		/* the record that ends the backup names this as its start */
	uint32		timeline;
	uint32		current_timeline;		/* the newest timeline that pg_control knows */
	char	   *started_at;
	bool		has_end_record;		/* a record of WAL ends the backup … */
	uint64		min_recovery_lsn;			/* … and recovery cannot end before this, either */
	uint32		segment_size;
} BackupInfo;

/*
 * False with a message when no backup that could be recovered is in the directory.  When recovery
 * has begun it goes on where it was.
 */
extern bool backup_read_info(BackupInfo *backup, const char *directory, bool recovery_started);

/* ---- archive_end.c ---------------------------------------------------------- */

#define NEW_TABLESPACES_MAX 32

/* A tablespace that was made after the backup. */
typedef struct NewTablespace
{
	uint32		oid;
	const char *path;
} NewTablespace;

/* What recovery would find behind a backup. */
typedef struct ArchiveScanResult
{
	uint32		timeline;		/* where recovery ends */
	uint64		end_lsn;			/* of the last segment */
	int			segments;
	char		last_commit_time[64];		/* the newest one up to the target; empty = none */
	bool		target_reached;		/* the target; true without one */
	bool		consistent;		/* the backup is complete there */
	char		missing_segment[64];	/* file at which recovery would end, with more WAL behind it */
	int			missing_count;	/* at most so many, with it */
	bool		damaged;		/* that file is there, and recovery cannot read all of it */
	bool		stopped_early;			/* ... and all behind it is there, too: recovery has not read it */
	bool		unreachable;			/* the command does not bring what it has brought before */
	bool		nothing_fetched;			/* ... nor has it ever brought a file */
	bool		segment_available;			/* archive_scan_end: the archive has that segment now */
	char		skewed_commit_lsn[64];	/* LSN of the last commit from before a time, behind it … */
	char		first_stop_lsn[64];		/* … and of the record at which recovery would end */
	uint32		bypassed_timeline;			/* timeline that is left out, 0 = none: an earlier restore … */
	char		bypass_reason[128];	/* … ended there */
	NewTablespace		new_tablespaces[NEW_TABLESPACES_MAX];
	int			new_tablespace_count;
} ArchiveScanResult;

/* False with a message when the command cannot be run, or the timeline does not suit. */
extern bool archive_scan_to_target(const char *directory, const char *restore_command, const BackupInfo *backup,
						 const RecoveryTarget *target, ArchiveScanResult *found);

/* In the data directory: the last segment that restore_command has brought to recovery. */
#define LAST_SEGMENT_FILE "pg_quorum.segment"

/*
 * The same when recovery is to go to the end of the archive, and restore_command has not brought
 * the segment of that name; NULL = the first one that recovery needs.  read: it has, and recovery
 * has ended in the WAL from there on.
 */
extern bool archive_scan_end(const char *directory, const char *restore_command,
							 const BackupInfo *backup, const RecoveryTarget *target, const char *name,
							 bool already_replayed, ArchiveScanResult *found);

/* All WAL behind the backup comes into pg_wal, as far as the archive has it without a gap. */
extern bool archive_copy_to_pg_wal(const char *directory, const char *restore_command, const BackupInfo *backup,
						 ArchiveScanResult *found);

#endif							/* PGQ_ARCHIVE_H */
