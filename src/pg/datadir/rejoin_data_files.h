/*
 * rejoin_data_files.h
 *	  Declarations for moving and replacing the data of a member that rejoins.
 *
 * Before a rewind or clone, PostgreSQL's own directories are "parked": moved from the data
 * directory to PGQ_PARKED_DATA, so that pg_rewind and pg_basebackup cannot touch configuration
 * files or the member's state.  The rejoin journal records the progress, so that the next start can
 * continue after a crash.  "Linked" data is what lies outside the data directory: tablespaces, and
 * pg_wal if it is a symbolic link.
 *
 * The pgq_parking_ functions that modify files can be repeated after a crash.  Those that return
 * bool log a failure, and their changes are durable when they return true.
 */
#ifndef PGQ_REJOIN_DATA_FILES_H
#define PGQ_REJOIN_DATA_FILES_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "base/shmem.h"

/* ---- tablespace_wal_scan.c -------------------------------------------------- */

extern bool pgq_wal_creates_files_in_tablespace(Oid tablespace, XLogRecPtr from);

/* ---- journal.c --------------------------------------------------------- */

/*
 * Working directory of a rewind or clone.  pg_basebackup and pg_rewind skip names that start with
 * "pgsql_tmp", so it is never copied to another member.
 */
#define PGQ_REJOIN_DIR	"pg_quorum/pgsql_tmp.rewind"

/* Lock file held by every program that works in PGQ_REJOIN_DIR; see pgq_program_lock(). */
#define PGQ_REJOIN_LOCK	PGQ_REJOIN_DIR "/lock"

/*
 * Phase of a rewind or clone, as recorded in the rejoin journal.  The order of the values has no
 * meaning; use predicates such as pgq_journal_data_is_intact().
 */
typedef enum PgqRejoinPhase
{
	PGQ_REJOIN_NONE,
	PGQ_REJOIN_FAILED,			/* the attempt failed; the data is intact */
	PGQ_REJOIN_HOPELESS,		/* the data is intact, but another rewind would fail in the same
								 * way */
	PGQ_REJOIN_REQUESTED,		/* a rewind was requested; the data is intact */
	PGQ_REJOIN_PARKING,			/* the data is being moved to PGQ_PARKED_DATA, and is unmodified */
	PGQ_REJOIN_REWINDING,		/* the parked data may be partly rewound */
	PGQ_REJOIN_REWOUND,			/* the parked data is rewound or cloned, and is being moved back */
	PGQ_REJOIN_PLACED,			/* the data is back in place, but not yet verified by streaming */
	PGQ_REJOIN_WANTS_CLONE,		/* a clone was requested; the old data is intact, in place or
								 * parked */
	PGQ_REJOIN_NEEDS_CLONE		/* the data is unusable, and only a clone can replace it */
} PgqRejoinPhase;

/* A member stops cloning when recovery has failed on this many clones in a row. */
#define PGQ_UNUSABLE_CLONES_MAX	3

/*
 * The rejoin journal: the durable record of a rewind or clone in progress.  The "source" is the
 * member that the data is copied from.  "reason" says why the attempt failed or why a clone is
 * needed.
 */
typedef struct PgqJournal
{
	PgqRejoinPhase phase;
	QuorumTerm	term;			/* term of the leader that is the source */
	QuorumNodeId source;
	char		source_name[QUORUM_NAME_SIZE];
	char		source_host[QUORUM_HOST_SIZE];
	uint16		source_port;
	int			attempts;		/* number of attempts started in this term */
	int64		requested_at;	/* time of the request, as a TimestampTz */
	QuorumWalPos end;			/* end of the local WAL at the request; zero if a primary that was
								 * never elected wrote WAL, or if a repair could not verify it */
	QuorumWalPos fork;			/* where the local WAL diverges from the leader's; zero if not yet
								 * known */
	int			unreachable_count;	/* consecutive starts at which the source was unreachable */
	bool		cloned;			/* the data was cloned, not rewound */
	bool		repairs_at_boot;	/* damaged data are cloned before recovery starts */
	int			unusable_count; /* earlier clones on which recovery failed */
	QuorumNodeId unusable_sources[PGQ_UNUSABLE_CLONES_MAX - 1]; /* their sources, oldest first */
	char		reason[QUORUM_REASON_SIZE];
} PgqJournal;

/*
 * Read the rejoin journal.  If there is none, the phase is PGQ_REJOIN_NONE.  Returns false if the
 * file exists but is unreadable or corrupt; never raises an error.  The current directory must be
 * the data directory.
 */
extern bool pgq_journal_read(PgqJournal *journal);

/* Durably write the rejoin journal.  On failure, logs the error and returns false. */
extern bool pgq_journal_write(const PgqJournal *journal);

/*
 * Durably remove the rejoin journal and PGQ_REJOIN_DIR.  The caller must have removed the
 * directory's other contents.
 */
extern void pgq_journal_remove(void);

/* Return the name of a rejoin phase, such as "requested" or "rewinding". */
extern const char *pgq_journal_phase_name(PgqRejoinPhase phase);

/*
 * Return true if the rewind or clone has not modified the member's data yet.  The data may have
 * been moved to PGQ_PARKED_DATA.
 */
static inline bool
pgq_journal_data_is_intact(const PgqJournal *journal)
{
	switch (journal->phase)
	{
		case PGQ_REJOIN_NONE:
		case PGQ_REJOIN_FAILED:
		case PGQ_REJOIN_HOPELESS:
		case PGQ_REJOIN_REQUESTED:
		case PGQ_REJOIN_PARKING:
		case PGQ_REJOIN_WANTS_CLONE:
			return true;
		case PGQ_REJOIN_REWINDING:
		case PGQ_REJOIN_REWOUND:
		case PGQ_REJOIN_PLACED:
		case PGQ_REJOIN_NEEDS_CLONE:
			break;
	}
	return false;
}

/*
 * Return true if a clone was requested because the local WAL was written by a primary that was
 * never elected.  The server must not start with such data (rule W5).
 */
static inline bool
pgq_journal_has_unelected_writes(const PgqJournal *journal)
{
	return journal->phase == PGQ_REJOIN_WANTS_CLONE && journal->end.tli == 0 &&
		!journal->repairs_at_boot;
}

/*
 * Return true if a clone was requested, but the server can start with its old data until the clone
 * succeeds.
 */
static inline bool
pgq_journal_can_start_without_clone(const PgqJournal *journal)
{
	return journal->phase == PGQ_REJOIN_WANTS_CLONE && journal->end.tli != 0 &&
		!journal->repairs_at_boot;
}

/*
 * Record that the member to rewind or clone from was unreachable.  This does not count as a failed
 * attempt, so it never escalates a rewind to a clone.
 */
static inline void
pgq_journal_record_unreachable(PgqJournal *journal)
{
	journal->attempts--;
	journal->unreachable_count++;
}

/* ---- disk_space_wait.c ------------------------------------------------------- */

extern void pgq_full_disk_wait_for_space(int64 needed_bytes);

extern bool pgq_full_disk_retry_journal_write(const PgqJournal *journal);

extern bool pgq_full_disk_retry_wal_restore(void);

/* ---- linked_list.c ----------------------------------------------------- */

/* Maximum number of links to tablespaces and WAL.  Each one needs an argument of pg_basebackup. */
#define PGQ_LINKED_MAX	64

#define PGQ_TABLESPACES	"pg_tblspc"

typedef struct PgqLink
{
	char		name[32];		/* "pg_wal", or the OID of a tablespace */
	char		path[MAXPGPATH];
} PgqLink;

typedef struct PgqLinks
{
	int			count;
	bool		overflow;
	PgqLink		entries[PGQ_LINKED_MAX];
} PgqLinks;

/*
 * List the symbolic links for pg_wal and tablespaces in the data directory "data".  Returns false
 * on a read error or if the list overflows.
 */
extern bool pgq_linked_read(const char *data, PgqLinks *list);

extern void pgq_linked_empty(PgqLinks *list);

/*
 * Append a link to the list.  Sets list->overflow instead if the list is full, or the path is too
 * long or contains a newline.
 */
extern void pgq_linked_add(PgqLinks *list, const char *name, const char *path);

/*
 * Find a link by its name or by its target path.  Both functions return NULL if it is not in the
 * list.
 */
extern const PgqLink *pgq_linked_find(const PgqLinks *list, const char *name);
extern const PgqLink *pgq_linked_find_path(const PgqLinks *list, const char *path);

/*
 * Durably save the list of links of the data directory "data" to a file (the "note").  This is done
 * once per clone, because the old data may be removed later.  The next two functions test for the
 * file and remove it.
 */
extern bool pgq_linked_note(const char *data);
extern bool pgq_linked_is_noted(void);
extern void pgq_linked_forget_note(void);

/*
 * Read the list of links that pgq_linked_note() saved; the list is empty if there is no such file.
 * Returns false on a read error.
 */
extern bool pgq_linked_read_note(PgqLinks *list);

/* ---- linked.c ---------------------------------------------------------- */

/*
 * Tablespace and WAL locations outside the data directory that one clone attempt uses.  The
 * "source" is the member that is being cloned.
 */
typedef struct PgqCloneLinks
{
	PgqLinks	source_tablespaces;	/* tablespaces as reported by the source */
	PgqLinks	target_dirs;	/* temporary directories that the links of the copy point to */
} PgqCloneLinks;

/*
 * Return true if all tablespace and pg_wal links of the data directory fit into a PgqLinks.
 * Otherwise "why" (QUORUM_REASON_SIZE bytes) receives the reason.  The check is cheap.  Must be
 * called while the data is in the data directory, not in PGQ_PARKED_DATA.
 */
extern bool pgq_linked_possible(char *why);

/*
 * Choose local directories for the tablespaces and WAL of the member that is being cloned, and
 * append the matching pg_basebackup options to the NULL-terminated "arguments".  Each copy goes
 * into a subdirectory next to the old data, and is recorded in linked->target_dirs.  Returns false,
 * with the reason in "why" (QUORUM_REASON_SIZE bytes), if a location is unusable.
 */
extern bool pgq_linked_arguments(PgqCloneLinks *linked, const char **arguments, int *count,
								 char *why);

/*
 * Remove what an unfinished clone left in the tablespace and WAL directories.  "theirs" lists the
 * tablespaces of the member that is being cloned.  Returns false on failure.
 */
extern bool pgq_linked_clear(const PgqLinks *theirs);

/* Return true if every tablespace has enough free disk space for a copy next to its old data. */
extern bool pgq_linked_has_room(void);

/* Return the smallest amount of free disk space, in bytes, among the given directories. */
extern int64 pgq_linked_room(const PgqLinks *places);

/*
 * Remove the old data of all tablespaces, to free disk space for a clone.  Returns false if
 * anything remains.
 */
extern bool pgq_linked_drop(void);

/*
 * Replace the old tablespace and WAL contents with the cloned ones, and point the links in
 * PGQ_PARKED_DATA to the final locations.  Resumes where it stopped if it is repeated after a
 * crash.  Returns false on failure.
 */
extern bool pgq_linked_place(void);

/*
 * Remove the old tablespace and WAL contents, and the saved list of links, after a successful
 * clone.
 */
extern void pgq_linked_clean(void);

/*
 * Before a clone, remove leftovers of an earlier one that pgq_linked_clean() could not remove.
 * Returns false on failure.  Must be called while the data is in the data directory, not in
 * PGQ_PARKED_DATA.
 */
extern bool pgq_linked_remove_remnants(void);

/*
 * Before a rewind, create a directory for each tablespace that the source server has ("theirs") and
 * this member lacks, at the same path as on the source.  Returns false, with the reason in "why",
 * if a path is unusable.  We must check this because pg_rewind would write to the path whatever it
 * contains.
 *
 * Must be called while the data is in the data directory, not in PGQ_PARKED_DATA.
 */
extern bool pgq_linked_fits(const PgqLinks *theirs, char *why);

/*
 * Remove empty, unreadable lost+found directories from the tablespace and WAL locations, because
 * pg_rewind fails on a directory that it cannot read.  Nothing is lost: pg_rewind would remove them
 * anyway, since its source server does not list them.
 *
 * Must be called while the data is in the data directory, not in PGQ_PARKED_DATA.
 */
extern void pgq_linked_remove_lost_found(void);

/* ---- mount_wait.c --------------------------------------------------------- */

extern void pgq_wait_for_mounts(void);

/* ---- backup_blockers.c -------------------------------------------------------- */

extern void pgq_find_file_that_breaks_base_backup(char *description);

/* ---- parking.c --------------------------------------------------------- */

/*
 * PGQ_PARKED_DATA is the target directory of pg_rewind and pg_basebackup.  PGQ_PARKED_WAL holds
 * copies of the WAL and pg_control, with which an interrupted rewind can be repeated.
 */
#define PGQ_PARKED_DATA	PGQ_REJOIN_DIR "/data"
#define PGQ_PARKED_WAL	PGQ_REJOIN_DIR "/wal"

/*
 * Holds a copy of just the WAL that the rewind discards, from which rollback.c lists the lost
 * transactions.  Used if there is not enough disk space to save all segments in PGQ_PARKED_WAL.
 */
#define PGQ_PARKED_END	PGQ_REJOIN_DIR "/end"

/*
 * Download directory for WAL segments that this member has already removed (see
 * rewind_wal_fetch.c).
 */
#define PGQ_FETCHED_WAL	PGQ_REJOIN_DIR "/fetched"

/* Holds the member's old data while a clone is written to PGQ_PARKED_DATA. */
#define PGQ_DAMAGED_DATA	PGQ_REJOIN_DIR "/damaged"

/* Directory into which quorum.clone_command restores a backup. */
#define PGQ_CLONE_COMMAND_DIR	PGQ_REJOIN_DIR "/restored"

/* Exists from the moment a restored backup is accepted until the rejoin journal is removed. */
#define PGQ_CLONE_COMMAND_MARKER	PGQ_REJOIN_DIR "/from_backup"

/*
 * Return the name of the i-th entry of a data directory that holds PostgreSQL's own data, or NULL
 * after the last one.
 */
extern const char *pgq_parking_entry(int i);

/*
 * Return true if the data could be parked, that is, moved to PGQ_PARKED_DATA.  Otherwise "why"
 * (QUORUM_REASON_SIZE bytes) names the obstacle, such as a mount point.  This is cheap.
 */
extern bool pgq_parking_possible(char *why);

/*
 * Return true if all data is at its normal location, and none has been moved to PGQ_PARKED_DATA.
 * This does not imply that the data is intact; only the rejoin journal records that.
 */
extern bool pgq_parking_in_place(void);

/*
 * Copy the WAL segments that contain the LSNs "from" through "to", the history files and pg_control
 * to PGQ_PARKED_WAL.  If the segments cannot be copied, only the other files are saved.  Returns
 * false if that fails too.
 */
extern bool pgq_parking_save(XLogRecPtr from, XLogRecPtr to);

/*
 * Copy the WAL after the fork point to PGQ_PARKED_END, or log a warning if that fails.  Used if
 * pgq_parking_save() could not save any segments.
 */
extern void pgq_parking_save_end(XLogRecPtr from, XLogRecPtr to);

/* Return true if PGQ_PARKED_WAL contains WAL segments. */
extern bool pgq_parking_has_wal(void);

/* Flush PGQ_PARKED_DATA and its tablespaces to disk.  Returns false on failure. */
extern bool pgq_parking_sync(void);

/*
 * Copy the files saved in PGQ_PARKED_WAL back into PGQ_PARKED_DATA, so that a repeated rewind
 * starts from the same WAL and pg_control as the first.  Returns false on failure.
 */
extern bool pgq_parking_restore_saved(void);

/*
 * Move PostgreSQL's data to PGQ_PARKED_DATA.  Returns false on failure.
 *
 * Enough files stay in the data directory for the postmaster to reach _PG_init().  A server that
 * does not load pg_quorum fails to start, because pg_wal is missing.
 */
extern bool pgq_parking_away(void);

/*
 * Move the contents of PGQ_PARKED_DATA back into the data directory.  Entries of the same name
 * there go to PGQ_REJOIN_DIR/old.  Returns false on failure.
 */
extern bool pgq_parking_back(void);

/*
 * Remove PGQ_PARKED_DATA, PGQ_PARKED_WAL and the other working directories in PGQ_REJOIN_DIR.  The
 * rejoin journal is kept.
 */
extern void pgq_parking_clean(void);

#endif							/* PGQ_REJOIN_DATA_FILES_H */
