/*
 * unlogged_relations.c
 *	  Keep the unlogged relations of a leader that stops cleanly and then leads again.
 *
 * A member always starts in recovery, which empties unlogged relations.  After the clean shutdown
 * of a primary, the postmaster therefore makes a second hard link to each of their files.  The
 * contents are valid as long as the shutdown checkpoint is the last WAL record.  The startup
 * process removes the links before it replays any record, or else moves them back at its promotion.
 *
 * PostgreSQL's own files are not changed before that, so a backup, an older release or a plain
 * server finds an ordinary standby.  Backups and pg_rewind skip the links because of their prefix.
 *
 * LIST_FILE begins with the position of the checkpoint, PostgreSQL's counter of fake LSNs and the
 * checksum version.  Each further line has the tablespace, the database and the name of one file.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "catalog/pg_tablespace_d.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/fd.h"
#include "storage/procsignal.h"
#include "storage/smgr.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "boot.h"
#include "wal/controlfile.h"

#define LIST_FILE		"pg_quorum/pgsql_tmp.unlogged"
#define LINK_PREFIX		"pgsql_tmp.unlogged."
#define HEAD_FORMAT		"%llx %llx %u\n"

/* The counter of fake LSNs is within so many bytes of the private XLogCtlData. */
#define COUNTER_OFFSET_MAX	384

typedef struct KeptFile
{
	PgqRelFileLocator locator;
	char	   *directory;
	char	   *path;
	char	   *link;
} KeptFile;

typedef struct KeptFiles
{
	unsigned long long checkpoint;
	unsigned long long fake_lsn;
	unsigned int checksum_version;	/* pg_checksums would skip the links */
	List	   *files;			/* of KeptFile, grouped by directory */
} KeptFiles;

/* In the startup process: replay has begun, whether or not the links could be removed. */
static bool is_outdated = false;

/*
 * Read LIST_FILE.  Returns false if there is none.  If it is unreadable, kept->checkpoint is
 * invalid.  Raises no error, because the startup process could not continue after one.
 */
static bool
read_list(KeptFiles *kept)
{
	FILE	   *list;
	Oid			tablespace;
	Oid			database;
	char		name[64];

	*kept = (KeptFiles) {0};
	if (!pgq_file_is_visible(LIST_FILE))
		return false;
	list = AllocateFile(LIST_FILE, "r");
	if (list == NULL)
		return true;
	if (fscanf(list, HEAD_FORMAT, &kept->checkpoint, &kept->fake_lsn, &kept->checksum_version) != 3)
		kept->checkpoint = InvalidXLogRecPtr;
	while (fscanf(list, "%u %u %63s", &tablespace, &database, name) == 3)
	{
		KeptFile   *file = palloc(sizeof(KeptFile));

		file->locator = (PgqRelFileLocator) {tablespace, database, atooid(name)};
		file->directory = GetDatabasePath(database, tablespace);
		file->path = psprintf("%s/%s", file->directory, name);
		file->link = psprintf("%s/" LINK_PREFIX "%s", file->directory, name);
		kept->files = lappend(kept->files, file);
	}
	if (ferror(list) || !feof(list))
		kept->checkpoint = InvalidXLogRecPtr;
	FreeFile(list);
	return true;
}

static void
sync_directories(const KeptFiles *kept)
{
	const char *synced = "";

	foreach_ptr(const KeptFile, file, kept->files)
	{
		if (strcmp(file->directory, synced) != 0)
			fsync_fname(file->directory, true);
		synced = file->directory;
	}
}

/* Remove the links and their list, if there are any.  A failure is only logged. */
static void
remove_links(void)
{
	KeptFiles	kept;

	if (!read_list(&kept))
		return;
	foreach_ptr(const KeptFile, file, kept.files)
	{
		if (unlink(file->link) != 0 && errno != ENOENT)
			(void) pgq_file_complain("remove file", file->link);
	}
	(void) durable_unlink(LIST_FILE, LOG);
}

static void
give_up(const char *reason)
{
	ereport(WARNING,
			(errmsg("quorum: could not keep the unlogged tables, which will be empty"),
			 errdetail("The cause is: %s.", reason)));
	remove_links();
}

/* Discard the kept contents.  Called in the startup process before it replays its first record. */
void
pgq_unlogged_discard(void)
{
	is_outdated = true;
	remove_links();
}

/* ---- At startup, in the postmaster ---- */

/* Append a line for each file of the database's unlogged relations, except their init forks. */
static void
list_database(StringInfo text, Oid tablespace, Oid database)
{
	char	   *directory = GetDatabasePath(database, tablespace);
	HASHCTL		control = {.keysize = sizeof(Oid), .entrysize = sizeof(Oid)};
	HTAB	   *unlogged = hash_create("unlogged relations", 32, &control, HASH_ELEM | HASH_BLOBS);

	foreach_dir_entry(entry, directory)
	{
		Oid			relation = atooid(entry->d_name);

		if (OidIsValid(relation) && strstr(entry->d_name, "_init") != NULL)
			(void) hash_search(unlogged, &relation, HASH_ENTER, NULL);
	}
	if (hash_get_num_entries(unlogged) > 0)
	{
		foreach_dir_entry(entry, directory)
		{
			Oid			relation = atooid(entry->d_name);

			if (hash_search(unlogged, &relation, HASH_FIND, NULL) != NULL &&
				strstr(entry->d_name, "_init") == NULL)
				appendStringInfo(text, "%u %u %s\n", tablespace, database, entry->d_name);
		}
	}
	hash_destroy(unlogged);
	pfree(directory);
}

static void
list_tablespace(StringInfo text, Oid tablespace, const char *directory)
{
	foreach_dir_entry(entry, directory)
	{
		if (OidIsValid(atooid(entry->d_name)))
			list_database(text, tablespace, atooid(entry->d_name));
	}
}

/* List the files and then link them. */
static void
make_links(const ControlFileData *control)
{
	StringInfoData text;
	int			head_length;
	KeptFiles	kept;

	initStringInfo(&text);
	appendStringInfo(&text, HEAD_FORMAT, (unsigned long long) control->checkPoint,
					 (unsigned long long) control->unloggedLSN, control->data_checksum_version);
	head_length = text.len;
	list_tablespace(&text, DEFAULTTABLESPACE_OID, "base");
	foreach_dir_entry(entry, "pg_tblspc")
	{
		if (OidIsValid(atooid(entry->d_name)))
			list_tablespace(&text, atooid(entry->d_name),
							psprintf("pg_tblspc/%s/%s", entry->d_name, TABLESPACE_VERSION_DIRECTORY));
	}
	if (text.len == head_length)
		return;
	if (!pgq_file_try_replace(LIST_FILE, text.data, text.len) || !read_list(&kept) ||
		kept.checkpoint != control->checkPoint)
		pgq_file_fail("write file", LIST_FILE);
	foreach_ptr(const KeptFile, file, kept.files)
	{
		if ((unlink(file->link) != 0 && errno != ENOENT) || link(file->path, file->link) != 0)
			pgq_file_fail("link file", file->path);
	}
	sync_directories(&kept);
}

/*
 * The links of an earlier start remain if the server has only waited as a standby since.
 *
 * With archive_mode = always, the barrier in forget_replaced_files() would make the promotion wait
 * for a running archive_command.
 */
static void
renew_links(void *unused)
{
	ControlFileData control;
	KeptFiles	kept;
	bool		may_keep = pgq_shared->boot_membership != PGQ_NO_MEMBER &&
		XLogArchiveMode != ARCHIVE_MODE_ALWAYS &&
		pgq_controlfile_read(DataDir, &control) && !pgq_file_exists(BACKUP_LABEL_FILE);

	if (may_keep && read_list(&kept) && kept.checkpoint == control.checkPoint &&
		kept.checksum_version >= control.data_checksum_version &&
		(control.state == DB_IN_ARCHIVE_RECOVERY || control.state == DB_SHUTDOWNED_IN_RECOVERY))
		return;
	remove_links();
	if (may_keep && control.state == DB_SHUTDOWNED)
		make_links(&control);
}

/*
 * After a primary's clean shutdown, link the files of its unlogged relations.  Called in the
 * postmaster before recovery can begin.  A failure is not fatal, because a member must be able to
 * start and vote with a full disk.
 */
void
pgq_unlogged_keep_at_boot(void)
{
	const ErrorData *error = pgq_try_catch(renew_links, NULL);

	if (error != NULL)
		give_up(error->message);
}

/* ---- At the promotion, in the startup process ---- */

/*
 * Let fake LSNs continue at "next", as after a start without recovery.  Indexes compare them with
 * those of their pages.  The counter is private and has no setter, so we look for the only field
 * that follows GetFakeLSNForUnloggedRel().  Returns false if there is none.
 */
static bool
continue_fake_lsns(XLogRecPtr next)
{
	volatile uint64 *fields = (volatile uint64 *) unconstify(char *, pgq_get_xlog_ctl());

	for (Size i = 0; i < COUNTER_OFFSET_MAX / sizeof(uint64); i++)
	{
		uint64		before = fields[i];

		if (GetFakeLSNForUnloggedRel() == before && fields[i] == before + 1)
		{
			fields[i] = Max(next, before + 1);
			return GetFakeLSNForUnloggedRel() >= next;
		}
	}
	return false;
}

/* Make all processes forget the empty files, which a hot standby session may just have read. */
static void
forget_replaced_files(const KeptFiles *kept)
{
	SMgrRelation *relations = palloc(sizeof(SMgrRelation) * list_length(kept->files));

	WaitForProcSignalBarrier(EmitProcSignalBarrier(PROCSIGNAL_BARRIER_SMGRRELEASE));
	foreach_ptr(const KeptFile, file, kept->files)
		relations[foreach_current_index(file)] =
			pgq_smgropen_permanent(file->locator);
	DropRelationsAllBuffers(relations, list_length(kept->files));
}

/*
 * Put the linked files in place of the empty ones that PostgreSQL has just created, if all of them
 * exist.  After an error the server must restart, which empties them again.
 */
void
pgq_unlogged_restore(void)
{
	KeptFiles	kept;
	bool		is_complete;

	if (is_outdated || !read_list(&kept))
		return;
	is_complete = kept.checkpoint == GetRedoRecPtr() && kept.files != NIL;
	foreach_ptr(const KeptFile, file, kept.files)
		is_complete = is_complete && pgq_file_exists(file->link);
	if (is_complete && continue_fake_lsns(kept.fake_lsn))
	{
		foreach_ptr(const KeptFile, file, kept.files)
		{
			if (rename(file->link, file->path) != 0)
				pgq_file_fail("rename file", file->link);
		}
		sync_directories(&kept);
		forget_replaced_files(&kept);
		remove_links();
	}
	else
		give_up("their files cannot be restored");
}
