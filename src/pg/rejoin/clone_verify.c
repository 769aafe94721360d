/*
 * clone_verify.c
 *	  Verify a backup that quorum.clone_command has restored, and complete its WAL.
 *
 * The old data is removed as soon as the copy is in place, so we must know beforehand that recovery
 * can make the copy consistent.  The backup must belong to this cluster, its pages must have valid
 * checksums, and the leader's timeline history must contain all WAL from its start to its end.  We
 * read that WAL record by record, and fetch it from the members or the archive if the backup tool
 * has not restored it.  PostgreSQL's own restore_command is never used on a member (hazard V13).
 *
 * Runs in the postmaster at startup, on PGQ_PARKED_DATA.
 */
#include "postgres.h"

#include <fcntl.h>
#include <ftw.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogreader.h"
#include "catalog/catversion.h"
#include "catalog/pg_control.h"
#include "storage/bufpage.h"
#include "storage/checksum.h"
#include "storage/fd.h"

#include "base/files.h"
#include "base/guc.h"
#include "rejoin.h"
#include "net/crc32c.h"
#include "wal/timeline.h"

#define RESTORED_XLOGDIR	PGQ_PARKED_DATA "/pg_wal.restored"	/* as the command left it */

#define PAGES_PER_PAUSE		16384	/* how often we check for a shutdown request */

/* The backup under verification.  It is static, because nftw() passes no argument. */
typedef struct RestoredBackup
{
	const PgqJournal *journal;
	const QuorumHardState *hard;
	char	   *why;			/* receives the reason for a rejection */
	ControlFileData control;
	PgqTimelines history;		/* the leader's timeline history */
	PgqBackupLabel label;
	XLogRecPtr	end_lsn;		/* where recovery becomes consistent */
	uint64		pages_read;
} RestoredBackup;

static RestoredBackup backup;

static bool check_control_file(void);
static bool check_directories(void);
static bool check_manifest(void);
static bool load_leader_history(const PgqSource *leader, StringInfo text);
static bool create_wal_directory(const PgqCloneLinks *linked, char *history_text);
static bool read_wal_to_backup_end(void);
static bool is_backup_end(XLogReaderState *reader);
static int	read_wal_page(XLogReaderState *reader, XLogRecPtr page, int length, XLogRecPtr record,
						  char *buffer);
static bool check_later_wal(const PgqSource *leader);
static int	check_file(const char *path, const struct stat *status, int type, struct FTW *at);
static bool check_pages(const char *path, BlockNumber first_block);
static void log_line(const char *line, void *arg);

/*
 * Return true if PGQ_PARKED_DATA is a base backup from which this member can follow the leader
 * named in the journal.  Its pg_wal then holds exactly the WAL that makes it consistent, at the
 * location given in *linked.  Otherwise "why" (QUORUM_REASON_SIZE bytes) receives the reason,
 * unless a file operation failed, which is logged.  Nothing is flushed to disk.
 */
bool
pgq_clone_verify_backup(const PgqJournal *journal, const QuorumHardState *hard,
						const PgqCloneLinks *linked, char *why)
{
	PgqSource	leader = {0};
	static StringInfoData history_text;
	bool		valid;

	backup = (RestoredBackup) {.journal = journal, .hard = hard, .why = why};
	if (!pgq_rejoin_peer_init_conninfo(&leader, journal->source_name, journal->source_host,
									   journal->source_port))
		return pgq_because(why, "%s", leader.conninfo_error);
	if (!check_control_file())
		return false;
	if (!pgq_read_parked_backup_label(&backup.label))
		return pgq_because(why, "the backup has no valid backup_label");
	valid = check_directories() && check_manifest() &&
		load_leader_history(&leader, &history_text) &&
		create_wal_directory(linked, history_text.data) && read_wal_to_backup_end() &&
		pgq_file_remove(RESTORED_XLOGDIR) && check_later_wal(&leader) &&
		nftw(PGQ_PARKED_DATA "/global", check_file, 16, FTW_PHYS) == 0 &&
		nftw(PGQ_PARKED_DATA "/base", check_file, 16, FTW_PHYS) == 0;
	if (valid)
		pgq_rejoin_peer_drop_slot_if_wal_lost(&leader, hard->node_id);
	free(backup.history.parts);
	return valid;
}

/* ---- files ---- */

/* Read and check pg_control.  get_controlfile() would raise an error if it is missing or short. */
static bool
check_control_file(void)
{
	char		bytes[sizeof(ControlFileData) + 1] = {0};
	ssize_t		length = pgq_file_read(PGQ_PARKED_DATA "/" XLOG_CONTROL_FILE, bytes, sizeof(bytes));
	pg_crc32c	crc = pgq_crc32c(bytes, offsetof(ControlFileData, crc));

	memcpy(&backup.control, bytes, sizeof(ControlFileData));
	if (length != (ssize_t) sizeof(ControlFileData) || !EQ_CRC32C(crc, backup.control.crc))
		return pgq_because(backup.why, "the backup has no valid pg_control");
	if (backup.control.system_identifier != GetSystemIdentifier() ||
		backup.control.catalog_version_no != CATALOG_VERSION_NO)
		return pgq_because(backup.why, "the backup belongs to another cluster");
	if (backup.control.data_checksum_version == 0 && DataChecksumsEnabled())
		return pgq_because(backup.why, "the backup was taken before data checksums were enabled");
	return true;
}

/* Read the backup_label in PGQ_PARKED_DATA.  Returns false if it is missing or invalid. */
bool
pgq_read_parked_backup_label(PgqBackupLabel *label)
{
	char		text[4 * MAXPGPATH];
	uint32		start[2];
	uint32		checkpoint[2];

	(void) pgq_file_read_if_exists(PGQ_PARKED_DATA "/" BACKUP_LABEL_FILE, text, sizeof(text));
	if (sscanf(text, "START WAL LOCATION: %X/%X (file %8X%*s CHECKPOINT LOCATION: %X/%X",
			   &start[0], &start[1], &label->tli, &checkpoint[0], &checkpoint[1]) != 5)
		return false;
	label->start_lsn = (uint64) start[0] << 32 | start[1];
	label->checkpoint_lsn = (uint64) checkpoint[0] << 32 | checkpoint[1];
	label->from_standby = strstr(text, "\nBACKUP FROM: standby\n") != NULL;
	return true;
}

/*
 * Check that PostgreSQL's directories are present, and that there are no tablespaces.  Replication
 * slots belong to the member from which the backup was taken, and are removed.
 */
static bool
check_directories(void)
{
	PgqLinks	links;
	const char *name;
	struct stat status;

	for (int i = 0; (name = pgq_parking_entry(i)) != NULL; i++)
	{
		char		path[MAXPGPATH];

		if (strcmp(name, BACKUP_LABEL_FILE) == 0 || strcmp(name, TABLESPACE_MAP) == 0)
			continue;
		snprintf(path, sizeof(path), PGQ_PARKED_DATA "/%s", name);
		if (lstat(path, &status) != 0 || !S_ISDIR(status.st_mode))
			return pgq_because(backup.why, "\"%s\" in the backup is missing or not a directory", name);
	}
	if (!pgq_linked_read(PGQ_PARKED_DATA, &links) || links.count > 0 ||
		(stat(PGQ_PARKED_DATA "/" TABLESPACE_MAP, &status) == 0 && status.st_size > 0))
		return pgq_because(backup.why, "the backup has tablespaces");
	if (!pgq_file_exists(PGQ_PARKED_DATA "/global/pg_filenode.map"))
		return pgq_because(backup.why, "\"global/pg_filenode.map\" is missing in the backup");
	return pgq_file_remove(PGQ_PARKED_DATA "/pg_replslot") &&
		pgq_directory_make(PGQ_PARKED_DATA "/pg_replslot");
}

/* If the backup has a manifest in PostgreSQL's format, check the files against it. */
static bool
check_manifest(void)
{
	const char *arguments[] = {"-q", "--no-parse-wal", PGQ_PARKED_DATA, NULL};
	char		path[MAXPGPATH];

	return !pgq_file_exists(PGQ_PARKED_DATA "/backup_manifest") ||
		!pgq_program_find("pg_verifybackup", path) ||
		pgq_program_run("pg_verifybackup", arguments, NULL, log_line, NULL) ||
		pgq_because(backup.why, "the backup does not match its backup_manifest");
}

static void
log_line(const char *line, void *arg pg_attribute_unused())
{
	ereport(LOG, (errmsg("quorum: %s", line)));
}

/* nftw() callback that verifies the pages of a relation file.  Returns nonzero to reject it. */
static int
check_file(const char *path, const struct stat *status pg_attribute_unused(), int type,
		   struct FTW *at)
{
	const char *name = path + at->base;
	const char *segment = strchr(name, '.');

	if (type == FTW_D)
		return 0;
	if (type != FTW_F)
		return !pgq_because(backup.why, "\"%s\" in the backup is not a regular file", name);
	if (backup.control.data_checksum_version == 0 || name[0] < '0' || name[0] > '9' ||
		(segment != NULL && segment[1 + strspn(segment + 1, "0123456789")] != '\0'))
		return 0;
	return !check_pages(path, segment != NULL ? strtoul(segment + 1, NULL, 10) * RELSEG_SIZE : 0);
}

/*
 * Verify the checksums in a relation file.  Like a base backup, we skip pages that were modified
 * during the backup, because they may be torn and recovery overwrites them.
 */
static bool
check_pages(const char *path, BlockNumber first_block)
{
	PGAlignedBlock page;
	PageHeader	header = (PageHeader) page.data;
	int			file = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	ssize_t		length = -1;
	BlockNumber block = first_block;

	for (; file >= 0 && (length = read(file, page.data, BLCKSZ)) == BLCKSZ; block++)
	{
		XLogRecPtr	lsn = PageGetLSN(page.data);

		if (++backup.pages_read % PAGES_PER_PAUSE == 0)
			pgq_program_pause(1);
		if (!PageIsNew(page.data) && (lsn < backup.label.start_lsn || lsn > backup.end_lsn) &&
			pg_checksum_page(page.data, block) != header->pd_checksum)
			break;
	}
	if (file >= 0)
		close(file);

	/* A partial last page is normal if the relation was being extended. */
	return (length >= 0 && length < BLCKSZ) ||
		pgq_because(backup.why, "block %u of \"%s\" in the backup is damaged", block - first_block,
					path + strlen(PGQ_PARKED_DATA "/"));
}

/* ---- WAL ---- */

/* Fetch the leader's history file into "text", and check that the backup starts on that history. */
static bool
load_leader_history(const PgqSource *leader, StringInfo text)
{
	PgqSourceInfo info = {.history = text};
	char		reason[QUORUM_REASON_SIZE];
	PgqSourceStatus status = pgq_rejoin_peer_query_leader_status(leader, &info, reason);

	if (status == PGQ_SOURCE_NO_LEADER || status == PGQ_SOURCE_QUERY_FAILED)
		return pgq_because(backup.why, "%s", reason);
	if (!pgq_timeline_parse(&backup.history, info.term, text->data, text->len))
		return pgq_because(backup.why, "the timeline history of %s is invalid", leader->name);
	if (pgq_timeline_of(&backup.history, backup.label.checkpoint_lsn + 1) != backup.label.tli)
		return pgq_because(backup.why, "the backup is not on the timeline history of %s", leader->name);
	return true;
}

/*
 * Move the restored pg_wal aside, and create one that holds only the history file of the backup's
 * timeline.  That file is the beginning of the leader's, whose text is modified here.
 */
static bool
create_wal_directory(const PgqCloneLinks *linked, char *history_text)
{
	const PgqLink *link = pgq_linked_find(&linked->target_dirs, XLOGDIR);
	StringInfoData text;
	char		path[MAXPGPATH];
	char	   *rest = NULL;

	if (rename(PARKED_XLOGDIR, RESTORED_XLOGDIR) != 0)
		return pgq_file_complain("move", PARKED_XLOGDIR);
	if (!pgq_directory_make(link != NULL ? link->path : PARKED_XLOGDIR))
		return false;
	if (link != NULL && symlink(link->path, PARKED_XLOGDIR) != 0)
		return pgq_file_complain("create symbolic link", PARKED_XLOGDIR);
	initStringInfo(&text);
	for (char *line = strtok_r(history_text, "\n", &rest);
		 line != NULL && strtoul(line, NULL, 10) < backup.label.tli;
		 line = strtok_r(NULL, "\n", &rest))
		appendStringInfo(&text, "%s%s\n", text.len > 0 ? "\n" : "", line);
	snprintf(path, sizeof(path), PARKED_XLOGDIR "/%08X.history", backup.label.tli);
	return pgq_directory_make(PARKED_XLOGDIR "/archive_status") &&
		(backup.label.tli == 1 || pgq_file_replace(path, text.data, text.len));
}

/* Read the WAL from the start of the backup to its end, and set backup.end_lsn. */
static bool
read_wal_to_backup_end(void)
{
	XLogReaderState *reader = XLogReaderAllocate(wal_segment_size, NULL,
												 XL_ROUTINE(.page_read = read_wal_page), NULL);
	char	   *error = NULL;

	if (reader == NULL)
		return pgq_because(backup.why, "out of memory");
	reader->system_identifier = backup.control.system_identifier;
	XLogBeginRead(reader, backup.label.start_lsn);
	while (backup.end_lsn == InvalidXLogRecPtr && XLogReadRecord(reader, &error) != NULL)
	{
		if (is_backup_end(reader))
			backup.end_lsn = reader->EndRecPtr;
	}
	if (error != NULL)
		(void) pgq_because(backup.why, "the WAL of the backup is damaged: %s", error);
	XLogReaderFree(reader);
	return backup.end_lsn != InvalidXLogRecPtr;
}

/* Return true if recovery is consistent after the record that was just read. */
static bool
is_backup_end(XLogReaderState *reader)
{
	if (backup.label.from_standby)
		return reader->ReadRecPtr >= backup.label.checkpoint_lsn &&
			reader->EndRecPtr >= backup.control.minRecoveryPoint;
	return XLogRecGetRmid(reader) == RM_XLOG_ID &&
		(XLogRecGetInfo(reader) & ~XLR_INFO_MASK) == XLOG_BACKUP_END &&
		memcmp(XLogRecGetData(reader), &backup.label.start_lsn, sizeof(XLogRecPtr)) == 0;
}

/*
 * XLogReader callback.  Takes the segment from the restored pg_wal, or fetches it.  If the leader's
 * history leaves the backup's timeline in or before this segment, the backup may contain changes
 * that the cluster has discarded, and is rejected.
 */
static int
read_wal_page(XLogReaderState *reader pg_attribute_unused(), XLogRecPtr page,
			  int length pg_attribute_unused(), XLogRecPtr record pg_attribute_unused(),
			  char *buffer)
{
	XLogSegNo	segno = page / wal_segment_size;
	char		name[MAXFNAMELEN];
	char		restored[MAXPGPATH];
	char		path[MAXPGPATH];
	ssize_t		got = -1;
	int			file;

	if (pgq_timeline_of(&backup.history, (segno + 1) * wal_segment_size) != backup.label.tli)
	{
		(void) pgq_because(backup.why, "the leader's history leaves timeline %u before the end of the backup",
						   backup.label.tli);
		return -1;
	}
	XLogFileName(name, backup.label.tli, segno, wal_segment_size);
	snprintf(restored, sizeof(restored), RESTORED_XLOGDIR "/%s", name);
	snprintf(path, sizeof(path), PARKED_XLOGDIR "/%s", name);
	if (!pgq_file_exists(path))
	{
		pgq_program_pause(1);
		if (pgq_file_exists(restored))
			(void) pgq_file_copy(restored, path);
		else
			(void) pgq_rewind_fetch_segment(backup.journal, backup.hard, &backup.history, segno);
	}
	file = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	if (file >= 0)
	{
		got = pread(file, buffer, XLOG_BLCKSZ, XLogSegmentOffset(page, wal_segment_size));
		close(file);
	}
	if (got == XLOG_BLCKSZ)
		return XLOG_BLCKSZ;
	(void) pgq_because(backup.why, "WAL segment %s of the backup is neither on a member nor in the archive",
					   name);
	return -1;
}

/* Check that the WAL after the end of the backup can come from the leader or from an archive. */
static bool
check_later_wal(const PgqSource *leader)
{
	return pgq_restore_command[0] != '\0' ||
		pgq_rejoin_peer_has_wal_segment(leader, backup.label.tli, backup.end_lsn - 1) ||
		pgq_because(backup.why, "%s no longer has the WAL since the backup, and quorum.restore_command is not set",
					leader->name);
}
