/*
 * restored_backup_standalone.c
 *	  Start a restored backup of a member as a standalone server.
 *
 * A base backup of a member contains the member's state file, standby.signal,
 * synchronous_standby_names and the cluster's archive settings.  PostgreSQL's PITR procedure only
 * adds recovery.signal and a restore_command, and removes nothing.  This file removes what ties the
 * restored server to the cluster (rule W20).
 *
 * A live member must never become a primary just because recovery.signal was put into its data
 * directory (rule S10).  The conversion therefore needs two conditions that coincide only in a
 * restore:
 *
 * 1. Recovery will end in a promotion.  Either recovery.signal exists, or a recovery target is set
 *    together with the standby.signal that came with the backup.
 * 2. The state file was not written for this data.  Either it belongs to another instance, or
 *    backup_label exists and the state does not show that the member is recovering.  The latter
 *    happens when a tool restores in place and skips unchanged files, such as the state file
 *    (hazard H230).
 *
 * If data is restored in place without such a recovery, the server remains a member but is marked
 * as recovering (rule S8).
 *
 * The conversion runs in the postmaster at startup.  It can be repeated after a crash, because the
 * state file, by which a restored copy is recognized, is removed last.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "replication/logicallauncher.h"
#include "replication/syncrep.h"
#include "storage/fd.h"
#include "utils/guc.h"

#include "base/files.h"
#include "boot.h"
#include "wal/ack_floor.h"
#include "wal/controlfile.h"
#include "wal/walfiles.h"

#define STATE_DIR	"pg_quorum"
#define MARKER_FILE	STATE_DIR "/restored"	/* marks a restored copy; holds the original archive
											 * settings */

static const char *const state_files[] = {
	STATE_DIR "/history",
	STATE_DIR "/state.prev",	/* if left behind, it would indicate a member that lost its state */
	STATE_DIR "/state"
};

static bool recovery_will_promote(void);
static void persist_recovering_flag(QuorumHardState *hard);
static bool has_other_voters(const QuorumHardState *hard);
static bool convert_to_standalone(void);
static bool write_restored_marker(void);
static bool disable_cluster_settings(void);
static bool append_to_auto_conf(const char *lines);
static bool remove_member_files(void);
static void remove_unused_history_files(void);
static void log_standalone_conversion(void);
static char *archive_config_string(void);

/*
 * Detect whether the data directory was restored from a backup, and return the membership to start
 * with.  The arguments are the results of pgq_state_read().
 *
 * If recovery will end in a promotion, the server is converted to a standalone one, "reason" is
 * set, and PGQ_NO_MEMBER is returned.  Otherwise a member restored in place is marked as recovering
 * in *hard and on disk.  A failed write is FATAL.  Called in the postmaster before any member
 * setting is overridden.
 */
PgqMembership
pgq_restored_detect_and_adjust_membership(PgqMembership membership, QuorumHardState *hard,
										  char *reason)
{
	bool		label = pgq_file_exists(BACKUP_LABEL_FILE);

	/*
	 * A backup_label does not prove a restore: our own rewind or clone leaves one too.  We
	 * recognize that case because the member is marked as recovering and has no recovery.signal.
	 */
	bool		own_copy = hard->recovering && !pgq_file_exists(RECOVERY_SIGNAL_FILE);
	bool		other_data = membership == PGQ_STATE_FOREIGN ||
		(membership == PGQ_MEMBER && label && !own_copy);

	if (!IsPostmasterEnvironment || !other_data)
		return membership;
	if (!recovery_will_promote())
	{
		if (membership == PGQ_MEMBER)
			persist_recovering_flag(hard);
		return membership;
	}
	if (!convert_to_standalone())
		ereport(FATAL,
				(errmsg("quorum: could not convert a restored member into a standalone server"),
				 errdetail("An earlier message in the server log names the file that could not be changed."),
				 errhint("The data directory must be writable and have free disk space.")));
	log_standalone_conversion();
	(void) pgq_restored_is_standalone_copy(reason);
	return PGQ_NO_MEMBER;
}

/* Return true if the coming recovery will end in a promotion without anyone requesting it. */
static bool
recovery_will_promote(void)
{
	return pgq_file_exists(RECOVERY_SIGNAL_FILE) ||
		(recoveryTarget != RECOVERY_TARGET_UNSET && pgq_file_exists(STANDBY_SIGNAL_FILE));
}

/*
 * Mark a member that was restored in place as recovering, so that it does not vote until it has
 * caught up.  Its WAL ends where the backup's does, so it may have lost commits that it
 * acknowledged (rule S8).  A sole voter is exempt, because it has no other member to catch up from.
 */
static void
persist_recovering_flag(QuorumHardState *hard)
{
	hard->recovering = has_other_voters(hard);
	hard->ack_floor = (QuorumWalPos) {0, 0};
	hard->votes_by = (QuorumWalPos) {0, 0};	/* the former end of its WAL is unknown (rule W7) */
	if ((unlink(PGQ_ACK_FLOOR_FILE) != 0 && errno != ENOENT) || !pgq_state_write(hard))
		ereport(FATAL,
				(errmsg("quorum: could not write the state file of this member after its data were "
						"restored from a backup"),
				 errhint("The data directory must be writable and have free disk space.")));
	if (hard->recovering)
		ereport(LOG,
				(errmsg("quorum: this member was restored from a backup, and will not vote until it has caught up")));
}

static bool
has_other_voters(const QuorumHardState *hard)
{
	for (int i = 0; i < hard->members.count; i++)
	{
		if (hard->members.members[i].id != hard->node_id &&
			hard->members.members[i].kind != QUORUM_LEARNER)
			return true;
	}
	return false;
}

/* ---- conversion to a standalone server --------------------------------------------------- */

static bool
convert_to_standalone(void)
{
	return write_restored_marker() && disable_cluster_settings() && remove_member_files();
}

/* Write the marker file of a restored copy, with the archive settings of the original cluster. */
static bool
write_restored_marker(void)
{
	char	   *text = archive_config_string();

	return pgq_directory_make(STATE_DIR) && pgq_file_replace(MARKER_FILE, text, strlen(text));
}

/* Append "line" to postgresql.auto.conf, and give its setting the same value for this start. */
static bool
store_and_apply(const char *name, const char *value, const char *line)
{
	if (!append_to_auto_conf(line))
		return false;
	SetConfigOption(name, value, PGC_POSTMASTER, PGC_S_FILE);
	return true;
}

/*
 * Turn off the settings that tie this restored server to the original cluster, both in
 * postgresql.auto.conf and for the current start.  Values from the command line still take
 * precedence.  Returns false if the file cannot be written.
 *
 * - synchronous_standby_names: commits would wait for the cluster's members.
 * - archive_mode: this server's new timeline gets the same ID as the cluster's next one.  Both
 *   would archive files of the same name, and the second would be refused forever or overwrite the
 *   first.
 * - quorum.pgbouncer: a switchover here must not pause the cluster's pgbouncers.
 * - max_logical_replication_workers: a publisher sends each change once, so the cluster would miss
 *   what this server consumes.
 */
static bool
disable_cluster_settings(void)
{
	const char *poolers = GetConfigOption("quorum.pgbouncer", true, false);

	if (SyncRepStandbyNames != NULL && SyncRepStandbyNames[0] != '\0' &&
		!store_and_apply("synchronous_standby_names", "", "synchronous_standby_names = ''\n"))
		return false;
	if (XLogArchiveMode != ARCHIVE_MODE_OFF &&
		!store_and_apply("archive_mode", "off", "archive_mode = 'off'\n"))
		return false;
	if (poolers != NULL && poolers[0] != '\0' &&
		!store_and_apply("quorum.pgbouncer", "", "quorum.pgbouncer = ''\n"))
		return false;
	return max_logical_replication_workers == 0 ||
		store_and_apply("max_logical_replication_workers", "0",
						"max_logical_replication_workers = 0\n");
}

/*
 * Atomically append lines to postgresql.auto.conf.  On failure, logs the error and returns false.
 */
static bool
append_to_auto_conf(const char *lines)
{
	StringInfoData text;
	char		buffer[8192];
	ssize_t		got;
	int			fd = BasicOpenFile(PG_AUTOCONF_FILENAME, O_RDONLY | PG_BINARY);

	initStringInfo(&text);
	if (fd < 0 && errno != ENOENT)
		return pgq_file_complain("open file", PG_AUTOCONF_FILENAME);
	while (fd >= 0 && (got = read(fd, buffer, sizeof(buffer))) != 0)
	{
		if (got < 0)
		{
			close(fd);
			return pgq_file_complain("read file", PG_AUTOCONF_FILENAME);
		}
		appendBinaryStringInfo(&text, buffer, (int) got);
	}
	if (fd >= 0)
		close(fd);
	if (text.len > 0 && text.data[text.len - 1] != '\n')
		appendStringInfoChar(&text, '\n');
	appendStringInfoString(&text, lines);
	return pgq_file_replace(PG_AUTOCONF_FILENAME, text.data, text.len);
}

/*
 * Durably remove the state files, unused history files and, if recovery.signal exists,
 * standby.signal, which would override it.  Without recovery.signal, standby.signal stays because
 * it is what starts recovery.
 */
static bool
remove_member_files(void)
{
	if (pgq_file_exists(RECOVERY_SIGNAL_FILE) && unlink(STANDBY_SIGNAL_FILE) != 0 &&
		errno != ENOENT)
		return pgq_file_complain("remove file", STANDBY_SIGNAL_FILE);
	remove_unused_history_files();
	if (!pgq_directory_sync("."))
		return false;
	for (size_t i = 0; i < lengthof(state_files); i++)
	{
		if (unlink(state_files[i]) != 0 && errno != ENOENT)
			return pgq_file_complain("remove file", state_files[i]);
	}
	return pgq_directory_sync(STATE_DIR);
}

/*
 * Remove timeline history files that no local WAL belongs to.  pg_quorum writes placeholder history
 * files for timeline IDs that an election skipped, and recovery would otherwise choose such a
 * timeline as the latest one (hazard V6).
 */
static void
remove_unused_history_files(void)
{
	ControlFileData control;

	if (pgq_controlfile_read(DataDir, &control))
		pgq_walfiles_clean(Max(control.checkPointCopy.ThisTimeLineID,
							   control.minRecoveryPointTLI));
}

static void
log_standalone_conversion(void)
{
	bool		archives = XLogArchiveMode != ARCHIVE_MODE_OFF;

	/* advice: restored-copy */
	ereport(LOG,
			(errmsg("quorum: this server was restored from a backup of a member, and starts as a "
					"standalone primary"),
			 archives ? 0 :
			 errdetail("archive_mode is off, so that the server does not write to the archive of "
					   "the cluster. max_logical_replication_workers is 0, so that its "
					   "subscriptions do not consume changes meant for the cluster."),
			 errhint("If the original cluster is permanently gone, enable archive_mode and "
					 "max_logical_replication_workers again. If it still exists, leave "
					 "max_logical_replication_workers at 0, and enable archive_mode only if this "
					 "server has its own archive. To create a new cluster from this server, wait "
					 "until it accepts writes, and run \"pg_quorum init -D %s\".", DataDir)));
}

/* ---- after the conversion ---------------------------------------------------------------- */

/*
 * Return true if this server was restored from a backup of a member and has not bootstrapped a
 * cluster since.  In that case "reason" (QUORUM_REASON_SIZE bytes) receives a message that says so.
 */
bool
pgq_restored_is_standalone_copy(char *reason)
{
	if (access(MARKER_FILE, F_OK) != 0)
		return false;
	strlcpy(reason, "this server was restored from a backup of a member, and belongs to no cluster",
			QUORUM_REASON_SIZE);
	return true;
}

/*
 * Return true if this restored copy archives WAL with the same archive_library and archive_command
 * as the cluster that it was copied from.
 */
bool
pgq_restored_shares_archive_with_original(void)
{
	char	   *now = archive_config_string();
	char		then[8192];
	ssize_t		length = pgq_file_read_if_exists(MARKER_FILE, then, sizeof(then));

	return XLogArchivingActive() && length > 1 && strlen(now) == (size_t) length &&
		memcmp(now, then, length) == 0;
}

/*
 * Remove the marker file of a restored copy.  Called when the server bootstraps a cluster of its
 * own.
 */
void
pgq_restored_remove_marker(void)
{
	(void) unlink(MARKER_FILE);
}

/* Return archive_library and archive_command as two lines, in the format of the marker file. */
static char *
archive_config_string(void)
{
	/*
	 * Read the variable, because GetConfigOption() shows archive_command as "(disabled)" while
	 * archive_mode is off.
	 */
	return psprintf("%s\n%s", GetConfigOption("archive_library", false, false),
					XLogArchiveCommand != NULL ? XLogArchiveCommand : "");
}
