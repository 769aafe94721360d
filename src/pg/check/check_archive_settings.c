/*
 * check_archive_settings.c
 *	  Checks of quorum.check() for archive settings that have no effect, or a harmful one.
 *
 * Such settings are typically inherited, from a backup or from the time when a server was a plain
 * standby.  quorum.bootstrap() therefore reports them too.  Runs in the calling backend.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"

#include "base/config_file.h"
#include "boot/boot.h"
#include "check.h"

/* Return true if the configuration gives the setting a value, whatever value is in effect. */
static bool
is_configured(const ConfigVariable *files, const char *name)
{
	return files != NULL && pgq_config_get_next_start_string(files, name, "")[0] != '\0';
}

/*
 * Warn about the commands that a member ignores.  On the leader, also warn if archiving is set up
 * but turned off, as after a restore.  "pg_quorum check" compares the other voters with the leader.
 */
void
pgq_check_archive_settings(PgqReportFinding report, bool is_leader)
{
	const ConfigVariable *files = pgq_config_read_files();

	for (int i = 0; i < PGQ_IGNORED_COMMANDS; i++)
	{
		if (is_configured(files, pgq_ignored_commands[i]))
			report("warning", "The command could delete archived WAL that the backups need.",
				   "Remove the setting. Let the backup tool expire old WAL.",
				   "%s is ignored on a member", pgq_ignored_commands[i]);
	}

	/* advice: archive-off */
	if (is_leader && !XLogArchivingActive() &&
		(is_configured(files, "archive_command") || is_configured(files, "archive_library")))
		report("warning", "archive_mode is off, as after a restore, although archive_command or "
						  "archive_library is set.",
			   psprintf("If no other cluster writes to that archive, run \"pg_quorum settings -D %s "
						"archive_mode=on\", and take a base backup. Otherwise change or clear the "
						"command first.", DataDir),
			   "the cluster does not archive WAL");
}

/*
 * On a server restored from a member's backup, warn if archiving is off or still uses the original
 * cluster's archive.  This server's timeline has the same ID as the cluster's next one, so their
 * files in a shared archive would collide.
 */
void
pgq_check_restored_copy_archiving(PgqReportFinding report)
{
	char		reason[QUORUM_REASON_SIZE];

	if (!pgq_restored_is_standalone_copy(reason))
		return;
	if (pgq_restored_shares_archive_with_original())
		report("warning", "If the original cluster is still running, two servers archive files with the same names.",
			   "Give this server an archive of its own, or set archive_mode = off, and restart.",
			   "this server is a restored copy, and uses the same WAL archive as the original cluster");
	else if (!XLogArchivingActive())
		report("warning", "archive_mode was turned off when this server was restored.",
			   "Set archive_command to use a separate archive, set archive_mode = on, and restart.",
			   "this server is a restored copy, and does not archive WAL");
}

/* A PgqReportFinding that sends the finding to the client as a WARNING. */
static void pg_attribute_printf(4, 5)
send_warning(const char *severity, const char *detail, const char *hint, const char *format,...)
{
	char		message[QUORUM_REASON_SIZE];
	va_list		args;

	va_start(args, format);
	vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	ereport(WARNING, (errmsg("quorum: %s", message), errdetail("%s", detail), errhint("%s", hint)));
}

/* Send the findings of pgq_check_archive_settings() to the client that has created a cluster. */
void
pgq_check_warn_about_archive_settings(void)
{
	pgq_check_archive_settings(send_warning, true);
}
