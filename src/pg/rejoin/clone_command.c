/*
 * clone_command.c
 *	  Let a backup tool make the copy for a clone (quorum.clone_command).
 *
 * The command restores a base backup into RESTORE_DIR, never into the data directory, so it cannot
 * touch the member's configuration or state.  If the command uses %d, that directory first receives
 * the member's old relation files, for a delta restore.  RESTORE_DIR survives an interruption, so
 * that a delta restore continues where it stopped.  The result becomes PGQ_PARKED_DATA, and is
 * checked by clone_verify.c.  From then on it is treated like the output of pg_basebackup.
 *
 * After any failure the caller falls back to pg_basebackup.  Runs in the postmaster at startup.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"

#include "base/files.h"
#include "base/guc.h"
#include "rejoin.h"
#include "state/damage_marker_files.h"

#define RESTORE_DIR		PGQ_CLONE_COMMAND_DIR

/* The parts of the old data from which a delta restore profits. */
static const char *const reused_entries[] = {"base", "global"};

/* The command is tried only once per server start. */
static bool has_failed = false;

static bool is_usable(const PgqCloneLinks *linked, char *why);
static bool restore_backup(char *why);
static bool find_current_leader(PgqJournal *journal, QuorumHardState *hard, char *why);
static bool prepare_directory(bool delta);
static bool fill_with_old_data(bool move);
static char *expand_command(bool *delta);
static void log_line(const char *line, void *arg);

/*
 * Try to put a verified backup into PGQ_PARKED_DATA with quorum.clone_command.  The journal must
 * name the leader, and the old data must have been moved aside.  Returns false if no command is
 * set.  Also returns false, after a warning, if the command fails or its result is rejected;
 * whatever it has written is removed.  The caller must flush the result to disk.
 *
 * The restore does not depend on the leader, which may change meanwhile.  The backup is verified
 * against the one that leads afterwards, and the journal then names that leader (rule W14).
 */
bool
pgq_clone_command_run(PgqJournal *journal, const QuorumHardState *hard, const PgqCloneLinks *linked)
{
	static QuorumHardState current;	/* a copy, because the caller has pointers into *hard */
	char		why[QUORUM_REASON_SIZE] = "a file operation failed";

	if (pgq_clone_command[0] != '\0' && !has_failed)
	{
		current = *hard;
		if (is_usable(linked, why) && restore_backup(why) &&
			find_current_leader(journal, &current, why) &&
			pgq_clone_verify_backup(journal, &current, linked, why) &&
			pgq_file_replace(PGQ_CLONE_COMMAND_MARKER, "", 0))
			return true;
		has_failed = true;
		ereport(WARNING,
				(errmsg("quorum: could not clone with quorum.clone_command, falling back to pg_basebackup"),
				 errdetail("Reason: %s.", why),
				 errhint("Check the output of quorum.clone_command in the server log, and verify "
						 "the latest backup.")));
		(void) pgq_linked_clear(&linked->source_tablespaces);
		(void) pgq_file_remove(PGQ_PARKED_DATA);
	}
	(void) pgq_file_remove(RESTORE_DIR);
	return false;
}

/*
 * Hand the old relation files over to a delta restore.  Called when the old data is about to be
 * removed for lack of disk space.  Does nothing unless the command will be run and uses %d.
 */
void
pgq_clone_keep_old_files_for_delta_restore(const PgqCloneLinks *linked)
{
	char		why[QUORUM_REASON_SIZE];
	bool		delta;

	pfree(expand_command(&delta));
	if (delta && !has_failed && is_usable(linked, why) && pgq_file_exists(PGQ_DAMAGED_DATA "/base") &&
		pgq_file_remove(RESTORE_DIR))
		(void) fill_with_old_data(true);
}

/*
 * Return true if the command may be tried; otherwise set "why".
 *
 * A backup tool writes tablespaces to their original paths, over the old data.  And if the member
 * never got as far as streaming with the last restored backup, the same backup would fail again.
 */
static bool
is_usable(const PgqCloneLinks *linked, char *why)
{
	PgqLinks	ours = {0};

	if (pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_WAL, NULL))
		return pgq_because(why, "recovery from a backup would have to replay the invalid WAL record");
	if (pgq_file_exists(PGQ_CLONE_COMMAND_MARKER))
		return pgq_because(why, "this member could not catch up from the backup that was restored last");
	if (!pgq_linked_read_note(&ours))
		return pgq_because(why, "the list of tablespaces could not be read");
	if (linked->source_tablespaces.count > 0 ||
		ours.count > (pgq_linked_find(&ours, XLOGDIR) != NULL ? 1 : 0))
		return pgq_because(why, "the command is not used in a cluster with tablespaces");
	return true;
}

/* Run the command, and rename its result to PGQ_PARKED_DATA.  On failure, may set "why". */
static bool
restore_backup(char *why)
{
	bool		delta;
	const char *arguments[] = {"-c", expand_command(&delta), NULL};
	char		last_line[QUORUM_REASON_SIZE] = "";

	if (!prepare_directory(delta))
		return false;
	ereport(LOG, (errmsg("quorum: restoring a backup with quorum.clone_command")));
	if (!pgq_program_run("/bin/sh", arguments, NULL, log_line, last_line))
		return pgq_because(why, "the command failed%s%s", last_line[0] != '\0' ? ": " : "", last_line);
	return rename(RESTORE_DIR, PGQ_PARKED_DATA) == 0 || pgq_file_complain("move", RESTORE_DIR);
}

/* Record the current leader in *journal.  Sets "why" only if there is none. */
static bool
find_current_leader(PgqJournal *journal, QuorumHardState *hard, char *why)
{
	char		reason[QUORUM_REASON_SIZE] = "";

	pgq_clone_see_members(journal, hard);
	return pgq_clone_find_source(journal, hard, reason) || pgq_because(why, "%s", reason);
}

/*
 * Create RESTORE_DIR: empty, or for a delta restore with the old data or with what an interrupted
 * run has left.  pg_control and backup_label must come from this run of the command, because they
 * are the evidence that it has restored a backup.
 */
static bool
prepare_directory(bool delta)
{
	if (!delta)
		return pgq_file_remove(RESTORE_DIR) && pgq_directory_make(RESTORE_DIR);
	return (pgq_file_exists(RESTORE_DIR) || fill_with_old_data(false)) &&
		pgq_file_copy("PG_VERSION", RESTORE_DIR "/PG_VERSION") &&
		pgq_file_remove(RESTORE_DIR "/" XLOG_CONTROL_FILE) &&
		pgq_file_remove(RESTORE_DIR "/" BACKUP_LABEL_FILE);
}

/*
 * Create RESTORE_DIR, and copy or move the old relation files into it.  A file that cannot be read
 * is no failure, because the command restores whatever is missing.
 */
static bool
fill_with_old_data(bool move)
{
	if (!pgq_directory_make(RESTORE_DIR))
		return false;
	for (int i = 0; i < (int) lengthof(reused_entries); i++)
	{
		char		from[MAXPGPATH];
		char		to[MAXPGPATH];
		const char *arguments[] = {"-RLp", "--reflink=auto", from, to, NULL};

		snprintf(from, sizeof(from), PGQ_DAMAGED_DATA "/%s", reused_entries[i]);
		snprintf(to, sizeof(to), RESTORE_DIR "/%s", reused_entries[i]);
		if (move)
			(void) rename(from, to);
		else if (pgq_file_exists(from))
			(void) pgq_program_run("/bin/cp", arguments, NULL, log_line, NULL);
	}
	return true;
}

/*
 * Return quorum.clone_command, palloc'd, with %p and %d replaced by the absolute path of
 * RESTORE_DIR and %% by a percent sign.  *delta is set to whether %d occurs.
 */
static char *
expand_command(bool *delta)
{
	StringInfoData command;

	*delta = false;
	initStringInfo(&command);
	for (const char *c = pgq_clone_command; *c != '\0'; c++)
	{
		if (c[0] == '%' && (c[1] == 'p' || c[1] == 'd'))
		{
			*delta |= *++c == 'd';
			appendStringInfo(&command, "%s/" RESTORE_DIR, DataDir);
			continue;
		}
		if (c[0] == '%' && c[1] == '%')
			c++;
		appendStringInfoChar(&command, *c);
	}
	return command.data;
}

/* Log a line of output, and save it in "arg" (QUORUM_REASON_SIZE bytes) unless that is NULL. */
static void
log_line(const char *line, void *arg)
{
	if (arg != NULL)
		strlcpy(arg, line, QUORUM_REASON_SIZE);
	ereport(LOG, (errmsg("quorum: clone_command: %s", line)));
}
