/*
 * fuzz_archive_end.c
 *	  Fuzz target: parsing of backup_label and pg_waldump output, and expansion of restore_command
 *	  (src/bin/restore: backup_label.c, archive_fetch.c, waldump_batch.c).
 *
 * Users choose the names of backups and restore points.  No name may change how the other fields
 * are parsed.
 */
#include "../../src/bin/restore/archive_fetch.c"	/* NOLINT(bugprone-suspicious-include) */
#include "../../src/bin/restore/backup_label.c" /* NOLINT(bugprone-suspicious-include) */
#include "../../src/bin/restore/waldump_batch.c"	/* NOLINT(bugprone-suspicious-include) */

#include "fuzz.h"

/* Check the parsing of a backup_label with this name, in the format of do_pg_backup_start(). */
static void
check_label(const char *name)
{
	BackupInfo		backup = {0};
	char	   *label = psprintf("START WAL LOCATION: 1/2000028 (file 000000070000000100000002)\n"
								 "CHECKPOINT LOCATION: 1/2000060\nBACKUP METHOD: streamed\nBACKUP FROM: primary\n"
								 "START TIME: 2026-12-31 23:59:00 UTC\nLABEL: %s\nSTART TIMELINE: 7\n", name);

	fuzz_require(parse_backup_label(&backup, label, 5));
	fuzz_require(backup.start_lsn == UINT64CONST(0x102000028) && backup.timeline == 7 && backup.has_end_record);
	fuzz_require(backup.min_recovery_lsn == 0 && strcmp(backup.started_at, "2026-12-31 23:59:00 UTC") == 0);
}

/* Check the parsing of pg_waldump's line for a restore point with this name. */
static void
check_record(const char *name)
{
	char	   *line = psprintf("rmgr: XLOG        len (rec/tot):     98/    98, tx:         12, lsn: 0/030001A8, "
								"prev 0/03000170, desc: RESTORE_POINT %s", name);
	WalRecordInfo		record;
	char	   *what;

	fuzz_require(parse_waldump_line(line, &record, &what));
	fuzz_require(record.lsn == 0x030001A8 && record.xid == 12 && !record.is_commit && record.time == NULL);
	fuzz_require(strcmp(record.restore_point, name) == 0);
}

/* Expand the text as a restore_command, and check that only its placeholders are replaced. */
static void
check_command(const char *text)
{
	Archive    *archive = pg_malloc0(sizeof(Archive));
	char	   *command;

#if PG_VERSION_NUM >= 160000
	/* BuildRestoreCommand() exits on an unknown placeholder. */
	for (const char *c = strchr(text, '%'); c != NULL; c = strchr(c + 2, '%'))
	{
		if (c[1] == '\0' || strchr("fpr%", c[1]) == NULL)
			return;
	}
#endif
	archive->directory = "/new";
	archive->command = text;
	strlcpy(archive->first_segment_name, "%p", sizeof(archive->first_segment_name));
	command = expand_restore_command(archive, "%r");
	fuzz_require(strlen(command) <= strlen(text) * strlen(RESTORED_FILE) + 64);
	fuzz_require(strchr(text, '%') != NULL || strstr(command, text) != NULL);
}

/*
 * Run all checks on the first line.  Returns true if that line is itself valid pg_waldump output.
 */
bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *text = strndup((const char *) bytes, size);
	WalRecordInfo		record;
	char	   *what;
	bool		valid;

	text[strcspn(text, "\n")] = '\0';
	check_label(text);
	check_record(text);
	check_command(text);
	valid = parse_waldump_line(text, &record, &what);
	fuzz_require(!valid || record.time == NULL || strlen(record.time) == TIME_LENGTH);
	free(text);
	fuzz_release();
	return valid;
}

#define LINE(description) "rmgr: Transaction len (rec/tot):     34/    34, tx:        735, lsn: 0/030001A8, prev 0/03000170, desc: " description

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		LINE("COMMIT 2026-11-21 04:36:33.123456 UTC; inval msgs: x"), LINE("ABORT_PREPARED 735: 2026-11-21 04:36:33.123456 UTC"),
		LINE("RESTORE_POINT START TIMELINE: 5"), LINE("BACKUP_END 0/2000028")
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"START TIMELINE: 5", "pg_waldump: error: , lsn: 0/1, desc: COMMIT", "%p %f %% %r %x %"};

	return fuzz_text(texts, number, bytes);
}
