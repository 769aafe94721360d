/*
 * redo_tablespace.c
 *	  Tablespaces that the log makes and drops: their directories, and the links that lead there.
 *
 * PostgreSQL ends a standby that replays CREATE TABLESPACE without the directory.  Every follower
 * would end at the same record, and the leader with its quorum.
 *
 * A tablespace that was dropped, and made anew at the same place, leaves its link where the log is
 * replayed a second time: the data of the new one are there already.  Two links to one directory
 * stop base backups, and a rewind that removes what is behind the old one takes the new data along.
 *
 * A copy that is restored beside a member would replay CREATE TABLESPACE with the path of that
 * member, and write over its files.  So it keeps the link that its backup came with, or makes a
 * directory of its own.
 *
 * Not here: the tablespaces of data that are copied (linked.c).
 *
 * Rules: H105, H254.
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "commands/tablespace.h"
#include "common/file_perm.h"
#include "common/relpath.h"
#include "miscadmin.h"

#include "base/shmem.h"
#include "redo.h"

#define TABLESPACES "pg_tblspc"
#define RELOCATED_TABLESPACES_DIR	"tablespaces"	/* in the data directory of a copy */

static void create_location_if_missing(const char *location);
static void relocate_tablespace_of_copy(xl_tblspc_create_rec *create);
static void remove_duplicate_link(Oid tablespace);
static bool is_location_shared(const char *name, const char *location);
static bool read_tablespace_link(const char *name, char *location);

static uint8
record_info(XLogReaderState *record)
{
	return XLogRecGetInfo(record) & ~XLR_INFO_MASK;
}

void
pgq_redo_tablespace_prepare_location(XLogReaderState *record)
{
	xl_tblspc_create_rec *create = (xl_tblspc_create_rec *) XLogRecGetData(record);

	if (record_info(record) != XLOG_TBLSPC_CREATE || create->ts_path[0] == '\0')
		return;					/* one within the data directory has no location */
	if (!pgq_is_member())
		relocate_tablespace_of_copy(create);
	create_location_if_missing(create->ts_path);
}

void
pgq_redo_tablespace_remove_stale_link(XLogReaderState *record)
{
	if (pgq_is_member() && record_info(record) == XLOG_TBLSPC_DROP)
		remove_duplicate_link(((xl_tblspc_drop_rec *) XLogRecGetData(record))->ts_id);
}

/* Where that fails the server ends, and says what to do. */
static void
create_location_if_missing(const char *location)
{
	struct stat status;
	char		path[MAXPGPATH];

	if (location[0] == '\0' || stat(location, &status) == 0)
		return;
	strlcpy(path, location, sizeof(path));
	if (pg_mkdir_p(path, pg_dir_create_mode) == 0)
		ereport(LOG,
				(errmsg("quorum: made directory \"%s\" for a tablespace of the leader", location)));
	else
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("could not create directory \"%s\": %m", path)));
}

/*
 * Without a location PostgreSQL takes the link that is there.  It would accept a directory with the
 * files of another tablespace.
 */
static void
relocate_tablespace_of_copy(xl_tblspc_create_rec *create)
{
	char	   *link = psprintf(TABLESPACES "/%u", create->ts_id);
	char	   *version_dir = psprintf("%s/" TABLESPACE_VERSION_DIRECTORY, create->ts_path);
	char	   *relocated = psprintf("%s/" RELOCATED_TABLESPACES_DIR "/%u", DataDir, create->ts_id);
	char		path[MAXPGPATH];

	if (access(link, F_OK) != 0)
	{
		if (!ArchiveRecoveryRequested ||
			(!pgq_shared->is_undo_copy && access(version_dir, F_OK) != 0))
			return;
		strlcpy(path, relocated, sizeof(path));
		(void) unlink(link);
		if (pg_mkdir_p(path, pg_dir_create_mode) != 0 || symlink(relocated, link) != 0)
			ereport(FATAL,
					(errcode_for_file_access(),
					 errmsg("could not make directory \"%s\" for a tablespace: %m", relocated)));
		ereport(WARNING,
				(errmsg("quorum: this copy has tablespace %u in \"%s\"", create->ts_id, relocated),
				 errdetail("\"%s\" is for the server that was backed up.", create->ts_path)));
	}
	create->ts_path[0] = '\0';
}

static void
remove_duplicate_link(Oid tablespace)
{
	char		name[16];
	char		link[MAXPGPATH];
	char		location[MAXPGPATH];

	snprintf(name, sizeof(name), "%u", tablespace);
	if (!read_tablespace_link(name, location) || !is_location_shared(name, location))
		return;
	snprintf(link, sizeof(link), TABLESPACES "/%s", name);
	if (unlink(link) == 0)
		ereport(LOG,
				(errmsg("quorum: removed \"%s\": another tablespace is at \"%s\" now", link,
						location)));
}

/* Does the link of another tablespace lead there, too? */
static bool
is_location_shared(const char *name, const char *location)
{
	DIR		   *links = opendir(TABLESPACES);
	struct dirent *entry;
	char		other[MAXPGPATH];
	bool		shared = false;

	while (links != NULL && !shared && (entry = readdir(links)) != NULL)
		shared = strcmp(entry->d_name, name) != 0 && read_tablespace_link(entry->d_name, other) &&
			strcmp(other, location) == 0;
	if (links != NULL)
		closedir(links);
	return shared;
}

static bool
read_tablespace_link(const char *name, char *location)
{
	char		link[MAXPGPATH];
	ssize_t		length;

	snprintf(link, sizeof(link), TABLESPACES "/%s", name);
	length = readlink(link, location, MAXPGPATH - 1);
	location[Max(length, 0)] = '\0';
	return length > 0;
}
