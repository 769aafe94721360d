/*
 * restored_backup.c
 *	  Makes an ordinary server of a member's data that were restored from a backup.
 *
 * A backup of a member brings everything along that makes a member: its state, standby.signal,
 * synchronous_standby_names, and where the cluster archives its WAL.  PostgreSQL's manual asks
 * for recovery.signal and a restore_command, and for nothing to be removed.
 *
 * A backup that is recovered to a moment ends in a promotion with standby.signal, too.  A member
 * has that file, so its backup brings it along, and whoever sets a target may add no other one.
 *
 * A member of a living cluster never becomes a primary because somebody put recovery.signal into
 * its directory.  It takes two things that only a restore brings together: such a recovery, and
 * data that are not those which the state was written for.  That is so when the state is another
 * instance's, or when backup_label is there and the node has not noted that it recovers: a tool
 * that restores in place leaves files alone which have not changed since the backup, and the
 * state of a member may be one of them.
 *
 * The steps can be repeated: what tells a restored copy goes last.
 *
 * Rules: W20, H230, S8, S10.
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
#include "wal/controlfile.h"
#include "wal/walfiles.h"

#define STATE_DIR	"pg_quorum"
#define MARKER_FILE	STATE_DIR "/restored"	/* how the cluster archives that it was copied from */

static const char *const state_files[] = {
	STATE_DIR "/history",
	STATE_DIR "/state.prev",	/* alone it would be that of a member whose state is lost */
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

PgqMembership
pgq_restored_detect_at_boot(PgqMembership membership, QuorumHardState *hard, char *reason)
{
	bool		label = access(BACKUP_LABEL_FILE, F_OK) == 0;

	/* a member that restores itself has a label, too, but is never told to end its recovery */
	bool		own_copy = hard->recovering && access(RECOVERY_SIGNAL_FILE, F_OK) != 0;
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
				(errmsg("quorum: could not make an ordinary server of a restored member"),
				 errdetail("The log says above which file could not be changed."),
				 errhint("The data directory must be writable, and have some room.")));
	log_standalone_conversion();
	(void) pgq_restored_is_standalone_copy(reason);
	return PGQ_NO_MEMBER;
}

/* Does PostgreSQL end what comes next with a promotion, without being asked? */
static bool
recovery_will_promote(void)
{
	return access(RECOVERY_SIGNAL_FILE, F_OK) == 0 ||
		(recoveryTarget != RECOVERY_TARGET_UNSET && access(STANDBY_SIGNAL_FILE, F_OK) == 0);
}

/* S8: its log ends where that of the backup does.  Who is alone has nobody to get more from. */
static void
persist_recovering_flag(QuorumHardState *hard)
{
	if (!has_other_voters(hard))
		return;
	hard->recovering = true;
	hard->votes_by = (QuorumWalPos) {0, 0}; /* nobody knows what it has lost (W7) */
	if (!pgq_state_write(hard))
		ereport(FATAL,
				(errmsg("quorum: the data of this member come from a backup, and its state could not be written")));
	ereport(LOG,
			(errmsg("quorum: the data of this member come from a backup: it does not vote before it has caught up")));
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

/* ---- out of the cluster ------------------------------------------------------------------ */

static bool
convert_to_standalone(void)
{
	return write_restored_marker() && disable_cluster_settings() && remove_member_files();
}

static bool
write_restored_marker(void)
{
	char	   *text = archive_config_string();

	return pgq_directory_make(STATE_DIR) && pgq_file_replace(MARKER_FILE, text, strlen(text));
}

/*
 * On the disk for every boot that follows, as ALTER SYSTEM would, and in force in this one.  A
 * value from the command line is the operator's, and stays.
 *
 * The cluster may go on, and its next term is the timeline that this server begins: two files of
 * one name would go to one archive, where the second is refused for ever or replaces the first.
 * Publishers send each change once: what this server takes, the cluster never gets.  Nor are the
 * pgbouncers of the cluster to stop when this one changes its leader.
 */
static bool
disable_cluster_settings(void)
{
	const char *poolers = GetConfigOption("quorum.pgbouncer", true, false);

	if (SyncRepStandbyNames != NULL && SyncRepStandbyNames[0] != '\0')
	{
		if (!append_to_auto_conf("synchronous_standby_names = ''\n"))
			return false;
		SetConfigOption("synchronous_standby_names", "", PGC_POSTMASTER, PGC_S_FILE);
	}
	if (XLogArchiveMode != ARCHIVE_MODE_OFF)
	{
		if (!append_to_auto_conf("archive_mode = 'off'\n"))
			return false;
		SetConfigOption("archive_mode", "off", PGC_POSTMASTER, PGC_S_FILE);
	}
	if (poolers != NULL && poolers[0] != '\0')
	{
		if (!append_to_auto_conf("quorum.pgbouncer = ''\n"))
			return false;
		SetConfigOption("quorum.pgbouncer", "", PGC_POSTMASTER, PGC_S_FILE);
	}
	if (max_logical_replication_workers != 0)
	{
		if (!append_to_auto_conf("max_logical_replication_workers = 0\n"))
			return false;
		SetConfigOption("max_logical_replication_workers", "0", PGC_POSTMASTER, PGC_S_FILE);
	}
	return true;
}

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

/* standby.signal would win over recovery.signal; alone it is what the recovery goes by. */
static bool
remove_member_files(void)
{
	if (access(RECOVERY_SIGNAL_FILE, F_OK) == 0 && unlink(STANDBY_SIGNAL_FILE) != 0 &&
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

/* V6: a placeholder that nothing follows would be the newest timeline to recover to. */
static void
remove_unused_history_files(void)
{
	ControlFileData control;

	if (pgq_control_read(DataDir, &control))
		pgq_walfiles_clean(Max(control.checkPointCopy.ThisTimeLineID,
							   control.minRecoveryPointTLI));
}

static void
log_standalone_conversion(void)
{
	bool		archives = XLogArchiveMode != ARCHIVE_MODE_OFF;

	ereport(LOG,
			(errmsg("quorum: this server is a copy, restored from a backup of a member: it becomes an ordinary primary, and belongs to no cluster"),
			 archives ? 0 :
			 errdetail("archive_mode is off, so that it does not write into the archive of the cluster. max_logical_replication_workers is 0, so that it takes nothing from the publishers of the cluster."),
			 errhint("Turn both on again when the cluster is gone for good, or archive_mode when this server has an archive of its own. When it accepts writes, \"SELECT quorum.bootstrap()\" makes a new cluster of it.")));
}

/* ---- what it is afterwards ---------------------------------------------------------------- */

bool
pgq_restored_is_standalone_copy(char *reason)
{
	if (access(MARKER_FILE, F_OK) != 0)
		return false;
	strlcpy(reason, "this server was restored from a backup of a member, and belongs to no cluster",
			QUORUM_REASON_SIZE);
	return true;
}

bool
pgq_restored_shares_archive(void)
{
	char	   *now = archive_config_string();
	char		then[8192];
	ssize_t		length = pgq_file_read(MARKER_FILE, then, sizeof(then));

	return XLogArchivingActive() && length > 1 && strlen(now) == (size_t) length &&
		memcmp(now, then, length) == 0;
}

void
pgq_restored_remove_marker(void)
{
	(void) unlink(MARKER_FILE);
}

static char *
archive_config_string(void)
{
	/* archive_command is shown as disabled while archive_mode is off */
	return psprintf("%s\n%s", GetConfigOption("archive_library", false, false),
					XLogArchiveCommand != NULL ? XLogArchiveCommand : "");
}
