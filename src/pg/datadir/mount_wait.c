/*
 * mount_wait.c
 *	  Wait at startup for the file systems of tablespaces and WAL.
 *
 * When a host boots, a file system may be mounted after the server starts, or not at all.  Recovery
 * does not notice an unmounted tablespace: it creates the missing files under the mount point.  The
 * member would acknowledge commits and lose their changes once the file system is mounted (hazard
 * H251).  Without its WAL the server would exit.
 *
 * A tablespace that held only temporary files is not waited for.  The checkpointer and the exiting
 * postmaster record which tablespaces those are.  The wait itself runs in the postmaster.
 */
#include "postgres.h"

#include <ctype.h>
#include <dirent.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/file_perm.h"
#include "common/file_utils.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"

#include "base/files.h"
#include "base/log_event_watch.h"
#include "base/program.h"
#include "rejoin_data_files.h"
#include "net/state.h"
#include "shared/directory_scan.h"
#include "wal/controlfile.h"

/* ---- tablespaces that hold only temporary files ------------------------------------------ */

/*
 * File that lists the tablespaces with only temporary files.  A member does not wait at startup for
 * their contents to appear.  This matters in many clouds, where the fastest disk is empty after
 * every stop of the host.
 *
 * The first line is the redo LSN at the time of writing, and the list is valid only while recovery
 * starts there.  Each further line is a tablespace OID.  The file is written after each checkpoint
 * and at server exit.  Files created since then are found in the WAL (see tablespace_wal_scan.c).
 */

#define TEMP_ONLY_FILE	"pg_quorum/temporary"
#define TABLESPACES		"pg_tblspc"

static void save_temp_only_list_at_exit(int code, Datum arg);
static void save_temp_only_tablespace_list(const char *message);
static bool tablespace_has_permanent_files(const char *oid);
static bool directory_has_permanent_entry(const char *directory,
										  bool (*is_permanent) (const char *path,
																const char *name));
static bool database_has_permanent_files(const char *path, const char *name);
static bool is_permanent_file(const char *path, const char *name);
static uint64 read_checkpoint_redo_lsn(void);

/*
 * on_proc_exit callback that writes TEMP_ONLY_FILE.  It runs only in the postmaster, because
 * children reset the inherited callbacks.
 */
static void
save_temp_only_list_at_exit(int code, Datum arg)
{
	save_temp_only_tablespace_list(NULL);
}

/* Rewrite TEMP_ONLY_FILE.  The file is removed if no tablespace qualifies or the write fails. */
static void
save_temp_only_tablespace_list(const char *message)
{
	uint64		redo_lsn = read_checkpoint_redo_lsn();	/* read before the scan, so that the WAL
														 * covers files created during it */
	FILE	   *file = NULL;

	(void) unlink(TEMP_ONLY_FILE);
	if (access("pg_quorum", F_OK) != 0)
		return;
	foreach_readable_dir_entry(entry, TABLESPACES)
	{
		if (!isdigit((unsigned char) entry->d_name[0]) ||
			tablespace_has_permanent_files(entry->d_name))
			continue;
		if (file == NULL)
		{
			file = fopen(TEMP_ONLY_FILE, "w");
			if (file == NULL)
				break;
			fprintf(file, UINT64_FORMAT "\n", redo_lsn);
		}
		fprintf(file, "%s\n", entry->d_name);
	}
	if (file != NULL && (fflush(file) != 0 || fsync(fileno(file)) != 0))
		(void) unlink(TEMP_ONLY_FILE);
	if (file != NULL)
		fclose(file);
}

/*
 * Return true if the tablespace contains any non-temporary file.  Also returns true if its
 * directory is missing, because it may just be unmounted.
 */
static bool
tablespace_has_permanent_files(const char *oid)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY, oid);
	return access(path, F_OK) != 0 ||
		directory_has_permanent_entry(path, database_has_permanent_files);
}

/*
 * Return true if is_permanent() accepts any entry of the directory, or if the directory cannot be
 * read.
 */
static bool
directory_has_permanent_entry(const char *path,
							  bool (*is_permanent) (const char *path, const char *name))
{
	DIR		   *directory = opendir(path);
	struct dirent *entry;
	bool		found = directory == NULL;

	while (!found && (errno = 0, entry = readdir(directory)) != NULL)
		found = entry->d_name[0] != '.' && is_permanent(path, entry->d_name);
	found |= errno != 0;
	if (directory != NULL)
		closedir(directory);
	return found;
}

static bool
database_has_permanent_files(const char *path, const char *name)
{
	char		inside[MAXPGPATH];

	snprintf(inside, sizeof(inside), "%s/%s", path, name);
	return strcmp(name, PG_TEMP_FILES_DIR) != 0 &&
		directory_has_permanent_entry(inside, is_permanent_file);
}

/*
 * Return true unless the file belongs to a temporary relation, whose files have names such as
 * t3_16384.
 */
static bool
is_permanent_file(const char *path, const char *name)
{
	return name[0] != 't' || !isdigit((unsigned char) name[1]);
}

/* Return the redo LSN of the last checkpoint in pg_control, or 0 if that cannot be read. */
static uint64
read_checkpoint_redo_lsn(void)
{
	ControlFileData control;

	/* pg_control may have been moved away for a rewind. */
	if (access(XLOG_CONTROL_FILE, F_OK) != 0)
		return 0;
	return pgq_controlfile_read(".", &control) ? control.checkPointCopy.redo : 0;
}

/*
 * Return true if TEMP_ONLY_FILE lists the tablespace and was written for the checkpoint at
 * redo_lsn.
 */
static bool
is_listed_as_temp_only(const char *oid, uint64 redo_lsn)
{
	FILE	   *file = fopen(TEMP_ONLY_FILE, "r");
	char		line[64];
	bool		found = false;

	if (file == NULL)
		return false;
	if (redo_lsn != 0 && fgets(line, sizeof(line), file) != NULL &&
		strtoull(line, NULL, 10) == redo_lsn)
	{
		while (!found && fgets(line, sizeof(line), file) != NULL)
			found = strcspn(line, "\n") == strlen(oid) && strncmp(line, oid, strlen(oid)) == 0;
	}
	fclose(file);
	return found;
}

/*
 * Recreate the missing version directory of a tablespace, provided that it held only temporary
 * files at the last checkpoint and the WAL creates no files in it since.  Returns true if the
 * directory exists afterwards.
 */
static bool
recreate_temp_only_tablespace(const char *oid)
{
	static Oid	in_use = InvalidOid;	/* caches the result, so that polling does not reread the
										 * WAL */
	uint64		redo_lsn = read_checkpoint_redo_lsn();
	char		path[MAXPGPATH];

	if (atooid(oid) == in_use || !is_listed_as_temp_only(oid, redo_lsn))
		return false;
	if (pgq_wal_creates_files_in_tablespace(atooid(oid), redo_lsn))
	{
		in_use = atooid(oid);
		return false;
	}
	snprintf(path, sizeof(path), TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY, oid);
	if (mkdir(path, pg_dir_create_mode) != 0)
		return errno == EEXIST;
	ereport(LOG,
			(errmsg("quorum: the directory \"%s\" was missing, and was created again", path),
			 errdetail("The directory contained only temporary files.")));
	return true;
}

/* ---- waiting for mounts ------------------------------------------------------------------ */

#define POLL_MS			500
#define LOG_INTERVAL_MS	30000

static void log_waiting_for_mount(const PgqLink *missing);
static const PgqLink *find_unmounted_link(void);
static bool link_target_has_data(const PgqLink *link);

/*
 * On a member, wait without a time limit until the targets of all tablespace and pg_wal links
 * contain their data.  Called from _PG_init() in the postmaster, before anything accesses them.
 */
void
pgq_wait_for_mounts(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];
	const PgqLink *missing;

	/*
	 * Write TEMP_ONLY_FILE at exit and after each checkpoint.  This must follow pgq_restart_init():
	 * exit callbacks run in reverse order, and ours must run before the in-place restart.
	 */
	on_proc_exit(save_temp_only_list_at_exit, 0);
	pgq_log_watch_register(PGQ_LOG_EVENT_CHECKPOINT_END, save_temp_only_tablespace_list);
	missing = find_unmounted_link();
	if (missing == NULL || pgq_state_read(&hard, reason) != PGQ_MEMBER)
		return;
	pgq_program_hold_signals();
	for (int waited = 0; missing != NULL; waited += POLL_MS)
	{
		if (waited % LOG_INTERVAL_MS == 0)
			log_waiting_for_mount(missing);
		pgq_program_pause(POLL_MS);
		missing = find_unmounted_link();
	}
	pgq_program_release_signals();
}

static void
log_waiting_for_mount(const PgqLink *missing)
{
	if (strcmp(missing->name, XLOGDIR) == 0)
		ereport(LOG,
				(errmsg("quorum: waiting for the WAL directory to become available: there is no WAL in \"%s\"",
						missing->path),
				 errhint("Mount the file system that holds the WAL. If the WAL is lost, remove "
						 "this member from the cluster and join it again.")));
	else
		ereport(LOG,
				(errmsg("quorum: waiting for a tablespace to become available: its data are not in \"%s\"",
						missing->path),
				 errhint("Mount the file system of the tablespace. If the tablespace held only "
						 "temporary files, create the directory \"%s/" TABLESPACE_VERSION_DIRECTORY "\". If the tablespace was dropped, remove the link \"" PGQ_TABLESPACES "/%s\".",
						 missing->path, missing->name)));
}

/*
 * Return the first tablespace or pg_wal link whose data is missing, or NULL.  Nothing is checked
 * during a rewind, a clone or the restore of a backup, when the data may not be at its final
 * location (see linked.c).
 */
static const PgqLink *
find_unmounted_link(void)
{
	static PgqLinks list;

	if (!pgq_parking_in_place() || pgq_linked_is_noted() || pgq_file_exists(TABLESPACE_MAP))
		return NULL;
	if (!pgq_linked_read(".", &list) && !list.overflow)
		pgq_file_fail("read the links in", DataDir);
	for (int i = 0; i < list.count; i++)
	{
		if (!link_target_has_data(&list.entries[i]) &&
			!recreate_temp_only_tablespace(list.entries[i].name))
			return &list.entries[i];
	}
	return NULL;
}

/* Return true if the tablespace has its version directory, or if pg_wal contains a WAL segment. */
static bool
link_target_has_data(const PgqLink *link)
{
	char		data[MAXPGPATH];

	if (strcmp(link->name, XLOGDIR) != 0)
	{
		snprintf(data, sizeof(data), "%s/" TABLESPACE_VERSION_DIRECTORY, link->path);
		return pgq_file_is_visible(data);
	}
	foreach_readable_dir_entry(entry, XLOGDIR)
	{
		if (IsXLogFileName(entry->d_name))
			return true;
	}

	/*
	 * A backup restored without WAL has an empty pg_wal.  It gets the WAL from the leader or the
	 * archive.
	 */
	return pgq_file_exists(BACKUP_LABEL_FILE);
}
