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

typedef struct Target
{
	TargetKind	kind;
	const char *value;			/* of the setting of that kind, as it was written */
	bool		exclusive;		/* ends just before it */
	const char *timeline;		/* "latest", "current" or a number */
	const char *time;			/* what the value means: see moment_read() … */
	const char *surely_before;	/* … and what is earlier by more than transactions overtake */
	uint64		lsn;
	uint32		xid;			/* … without its epoch */
} Target;

/* What of a record of WAL matters to where recovery ends. */
typedef struct Record
{
	uint64		lsn;			/* it begins there */
	uint32		xid;			/* of the transaction that it ends … */
	const char *time;			/* … and when, as moment_read(); NULL = it ends none */
	bool		commits;
	const char *restore_point;	/* NULL = it is none */
} Record;

/* Every setting of PostgreSQL that says where a recovery ends; NULL behind the last one. */
extern const char *const target_settings[];

/* The setting that --until stands for: an LSN, a time or a name; NULL with a message. */
extern const char *target_setting_of(const char *until);

/* True for one of target_settings, however it is written. */
extern bool target_is_setting(const char *name);

/*
 * The target out of what was asked for (options, --set) and, for what was not, out of the
 * configuration: read(name, arg) says what is there.  Who asks for a target replaces the one that
 * is configured.  False with a message.
 */
extern bool target_find(Target *target, const Settings *asked,
						const char *(*read) (const char *name, void *arg), void *arg);

/* For people: "just before 0/5016F90 on timeline 1"; empty without a target and a timeline. */
extern char *target_describe(const Target *target);

/* The settings with which PostgreSQL ends there, whatever other files say. */
extern void target_write(const Target *target, Settings *settings);

extern bool target_stops_before(const Target *target, const Record *record);
extern bool target_stops_after(const Target *target, const Record *record);

/* ---- backup_label.c --------------------------------------------------------- */

/* What recovery begins with: backup_label or, when it has begun, pg_control. */
typedef struct Backup
{
	uint64		start;
	uint64		ends_from;		/* the record that ends the backup names this as its start */
	uint32		timeline;
	uint32		current;		/* the newest timeline that pg_control knows */
	char	   *started_at;
	bool		has_end;		/* a record of WAL ends the backup … */
	uint64		needs;			/* … and recovery cannot end before this, either */
	uint32		segment_size;
} Backup;

/*
 * False with a message when no backup that could be recovered is in the directory.  When recovery
 * has begun it goes on where it was.
 */
extern bool backup_read(Backup *backup, const char *directory, bool begun);

/* ---- archive_end.c ---------------------------------------------------------- */

#define MADE_MAX 32

/* A tablespace that was made after the backup. */
typedef struct Made
{
	uint32		oid;
	const char *path;
} Made;

/* What recovery would find behind a backup. */
typedef struct Found
{
	uint32		timeline;		/* where recovery ends */
	uint64		end;			/* of the last segment */
	int			segments;
	char		commit[64];		/* the newest one up to the target; empty = none */
	bool		reached;		/* the target; true without one */
	bool		consistent;		/* the backup is complete there */
	char		missing[64];	/* file at which recovery would end, with more WAL behind it */
	int			missing_count;	/* at most so many, with it */
	bool		damaged;		/* that file is there, and recovery cannot read all of it */
	bool		unread;			/* ... and all behind it is there, too: recovery has not read it */
	bool		silent;			/* the command does not bring what it has brought before */
	bool		never;			/* ... nor has it ever brought a file */
	bool		there;			/* archive_read_end: the archive has that segment now */
	char		earlier[64];	/* LSN of the last commit from before a time, behind it … */
	char		first[64];		/* … and of the record at which recovery would end */
	uint32		left;			/* timeline that is left out, 0 = none: an earlier restore … */
	char		left_for[128];	/* … ended there */
	Made		made[MADE_MAX];
	int			made_count;
} Found;

/* False with a message when the command cannot be run, or the timeline does not suit. */
extern bool archive_read(const char *directory, const char *restore_command, const Backup *backup,
						 const Target *target, Found *found);

/* In the data directory: the last segment that restore_command has brought to recovery. */
#define BROUGHT_FILE "pg_quorum.segment"

/*
 * The same when recovery is to go to the end of the archive, and restore_command has not brought
 * the segment of that name; NULL = the first one that recovery needs.  read: it has, and recovery
 * has ended in the WAL from there on.
 */
extern bool archive_read_end(const char *directory, const char *restore_command,
							 const Backup *backup, const Target *target, const char *name,
							 bool read, Found *found);

/* All WAL behind the backup comes into pg_wal, as far as the archive has it without a gap. */
extern bool archive_keep(const char *directory, const char *restore_command, const Backup *backup,
						 Found *found);

#endif							/* PGQ_ARCHIVE_H */
