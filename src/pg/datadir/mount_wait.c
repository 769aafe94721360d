/*
 * mount_wait.c
 *	  Lets a member wait until the data are there that links in its data directory lead to.
 *
 * When a host starts, a file system may be mounted after the server has started, or not at all.
 * Recovery does not mind when it is that of a tablespace: it makes the files that it misses, below
 * the mount point.  The node would acknowledge commits, and lose what they changed as soon as the
 * right files are back.  Without its WAL the server would end.
 *
 * Rules: H251.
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
#include "base/log_watch.h"
#include "base/program.h"
#include "datadir.h"
#include "net/state.h"
#include "wal/controlfile.h"

/* ---- Remembers which tablespaces hold nothing but temporary files --------------------------- */

/*
 * In many clouds the fastest disk of a host is empty whenever the host was stopped, or has failed.
 * Temporary files may lie there, and a member need not wait for such a disk.
 *
 * The note says where recovery would have begun at that moment, and is good for as long as recovery
 * begins there.  It is written behind each checkpoint, and when this server ends.  What has been
 * made in a tablespace since stands in the WAL (tablespace_wal.c).
 */

#define NOTE_FILE	"pg_quorum/temporary"
#define TABLESPACES "pg_tblspc"

static void note_at_end(int code, Datum arg);
static void note_at_checkpoint(const char *message);
static void note_all(void);
static bool has_lasting(const char *oid);
static bool holds(const char *directory, bool (*lasts) (const char *path, const char *name));
static bool is_lasting_database(const char *path, const char *name);
static bool is_lasting_file(const char *path, const char *name);
static uint64 recovery_begins(void);

/* In the postmaster, behind pgq_restart_init(): what ends last is registered first. */
static void
pgq_temporary_init(void)
{
	on_proc_exit(note_at_end, 0);
	pgq_log_watch_register(PGQ_LOG_EVENT_CHECKPOINT_END, note_at_checkpoint);
}

/* Not in children: they forget what their postmaster has registered. */
static void
note_at_end(int code, Datum arg)
{
	(void) code;
	(void) arg;
	note_all();
}

static void
note_at_checkpoint(const char *message)
{
	(void) message;
	note_all();
}

static void
note_all(void)
{
	uint64		begins = recovery_begins(); /* first: what is made from now on comes from the WAL */
	DIR		   *directory = access("pg_quorum", F_OK) == 0 ? opendir(TABLESPACES) : NULL;
	struct dirent *entry;
	FILE	   *note = NULL;

	(void) unlink(NOTE_FILE);
	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		if (!isdigit((unsigned char) entry->d_name[0]) || has_lasting(entry->d_name))
			continue;
		if (note == NULL)
		{
			note = fopen(NOTE_FILE, "w");
			if (note == NULL)
				break;
			fprintf(note, UINT64_FORMAT "\n", begins);
		}
		fprintf(note, "%s\n", entry->d_name);
	}
	if (note != NULL && (fflush(note) != 0 || fsync(fileno(note)) != 0))
		(void) unlink(NOTE_FILE);
	if (note != NULL)
		fclose(note);
	if (directory != NULL)
		closedir(directory);
}

/* What is not there now may come back: nothing is known of it. */
static bool
has_lasting(const char *oid)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY, oid);
	return access(path, F_OK) != 0 || holds(path, is_lasting_database);
}

/* What cannot be read counts as lasting. */
static bool
holds(const char *path, bool (*lasts) (const char *path, const char *name))
{
	DIR		   *directory = opendir(path);
	struct dirent *entry;
	bool		found = directory == NULL;

	while (!found && (errno = 0, entry = readdir(directory)) != NULL)
		found = entry->d_name[0] != '.' && lasts(path, entry->d_name);
	found |= errno != 0;
	if (directory != NULL)
		closedir(directory);
	return found;
}

static bool
is_lasting_database(const char *path, const char *name)
{
	char		inside[MAXPGPATH];

	snprintf(inside, sizeof(inside), "%s/%s", path, name);
	return strcmp(name, PG_TEMP_FILES_DIR) != 0 && holds(inside, is_lasting_file);
}

/* Files of temporary tables are called t3_16384. */
static bool
is_lasting_file(const char *path, const char *name)
{
	(void) path;
	return name[0] != 't' || !isdigit((unsigned char) name[1]);
}

static uint64
recovery_begins(void)
{
	ControlFileData control;

	/* a rewind has moved it aside */
	if (access(XLOG_CONTROL_FILE, F_OK) != 0)
		return 0;
	return pgq_control_read(".", &control) ? control.checkPointCopy.redo : 0;
}

/* The tablespace is in the note of a checkpoint from which recovery begins now. */
static bool
was_temporary(const char *oid, uint64 begins)
{
	FILE	   *note = fopen(NOTE_FILE, "r");
	char		line[64];
	bool		found = false;

	if (note == NULL)
		return false;
	if (begins != 0 && fgets(line, sizeof(line), note) != NULL &&
		strtoull(line, NULL, 10) == begins)
	{
		while (!found && fgets(line, sizeof(line), note) != NULL)
			found = strcspn(line, "\n") == strlen(oid) && strncmp(line, oid, strlen(oid)) == 0;
	}
	fclose(note);
	return found;
}

/*
 * The directory that the link pg_tblspc/oid leads to is empty: was there nothing to lose?  Then
 * PostgreSQL's own directory is made there again.
 */
static bool
pgq_temporary_was_all(const char *oid)
{
	static Oid	in_use = InvalidOid;	/* to read the WAL once is enough while this server waits */
	uint64		begins = recovery_begins();
	char		path[MAXPGPATH];

	if (atooid(oid) == in_use || !was_temporary(oid, begins))
		return false;
	if (pgq_wal_makes_files_in(atooid(oid), begins))
	{
		in_use = atooid(oid);
		return false;
	}
	snprintf(path, sizeof(path), TABLESPACES "/%s/" TABLESPACE_VERSION_DIRECTORY, oid);
	if (mkdir(path, pg_dir_create_mode) != 0)
		return errno == EEXIST;
	ereport(LOG,
			(errmsg("quorum: the directory \"%s\" was missing, and was created again", path),
			 errdetail("It held temporary files only.")));
	return true;
}

/* ---------------------------------------------------------------------------------------------- */

#define POLL_MS		500
#define SAY_MS		30000

static void say(const PgqLink *missing);
static const PgqLink *find_missing(void);
static bool has_data(const PgqLink *link);

void
pgq_mounted_wait(void)
{
	static QuorumHardState hard;
	char		why[QUORUM_REASON_SIZE];
	const PgqLink *missing;

	pgq_temporary_init();
	missing = find_missing();
	if (missing == NULL || pgq_state_read(&hard, why) != PGQ_MEMBER)
		return;
	pgq_program_hold_signals();
	for (int waited = 0; missing != NULL; waited += POLL_MS)
	{
		if (waited % SAY_MS == 0)
			say(missing);
		pgq_program_pause(POLL_MS);
		missing = find_missing();
	}
	pgq_program_release_signals();
}

static void
say(const PgqLink *missing)
{
	if (strcmp(missing->name, XLOGDIR) == 0)
		ereport(LOG,
				(errmsg("quorum: waiting for the WAL of this node: there is none in \"%s\"",
						missing->path),
				 errhint("Mount its file system. If it is lost, remove this member and join again.")));
	else
		ereport(LOG,
				(errmsg("quorum: waiting for a tablespace: its data are not in \"%s\"",
						missing->path),
				 errhint("Mount its file system. If it held temporary files only, create the directory \"%s/" TABLESPACE_VERSION_DIRECTORY "\". If the tablespace was dropped, remove the link \"" PGQ_TABLESPACES "/%s\".",
						 missing->path, missing->name)));
}

/* While a clone takes its place they may be on their way (linked.c). */
static const PgqLink *
find_missing(void)
{
	static PgqLinks list;

	if (!pgq_parking_in_place() || pgq_linked_is_noted() || pgq_file_exists(TABLESPACE_MAP) ||
		!pgq_linked_read(".", &list))
		return NULL;
	for (int i = 0; i < list.count; i++)
	{
		if (!has_data(&list.entries[i]) && !pgq_temporary_was_all(list.entries[i].name))
			return &list.entries[i];
	}
	return NULL;
}

static bool
has_data(const PgqLink *link)
{
	char		data[MAXPGPATH];
	DIR		   *dir;
	struct dirent *entry;
	bool		found = false;

	if (strcmp(link->name, XLOGDIR) != 0)
	{
		snprintf(data, sizeof(data), "%s/" TABLESPACE_VERSION_DIRECTORY, link->path);
		return pgq_file_exists(data);
	}
	dir = opendir(XLOGDIR);
	while (dir != NULL && !found && (entry = readdir(dir)) != NULL)
		found = IsXLogFileName(entry->d_name);
	if (dir != NULL)
		closedir(dir);

	/* a backup that was restored without its WAL gets that from the leader, or from the archive */
	return found || pgq_file_exists(BACKUP_LABEL_FILE);
}
