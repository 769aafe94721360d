/*
 * redo_tablespace.c
 *	  Create directories and remove stale links when tablespace records are replayed.
 *
 * The startup process handles three cases:
 *
 * - A standby shuts down if it replays CREATE TABLESPACE and the directory does not exist.  All
 *   standbys would fail at the same record and the leader would lose its quorum, so we create the
 *   directory (hazard H105).  If a member cannot, its replay waits for the operator.
 * - If a tablespace was dropped and another created at the same location, replaying the drop a
 *   second time leaves the old link, because the directory is not empty.  Two links to one
 *   directory break base backups, and a rewind would delete the new data through the old link, so
 *   we remove it (hazard H254).
 * - A backup restored on a member's host would replay CREATE TABLESPACE with that member's path and
 *   overwrite its files.  It therefore keeps the link from the backup, or uses a directory of its
 *   own.
 *
 * linked.c handles tablespaces during a clone.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "commands/tablespace.h"
#include "common/file_perm.h"
#include "common/relpath.h"
#include "miscadmin.h"

#include "base/files.h"
#include "base/shmem.h"
#include "redo.h"
#include "shared/directory_scan.h"

#define TABLESPACES					"pg_tblspc"
#define RELOCATED_TABLESPACES_DIR	"tablespaces"	/* in the data directory of a restored copy */

static bool create_location(const void *arg, char *problem);
static void relocate_tablespace_of_copy(xl_tblspc_create_rec *create);
static void remove_duplicate_link(Oid tablespace);
static bool is_location_shared(const char *name, const char *location);
static bool read_tablespace_link(const char *name, char *location);

static uint8
record_info(XLogReaderState *record)
{
	return XLogRecGetInfo(record) & ~XLR_INFO_MASK;
}

/*
 * Before CREATE TABLESPACE is replayed, create its directory if necessary.  A member waits until
 * that succeeds.  On another server, the tablespace may be redirected to another directory first,
 * and a failure is left to PostgreSQL's redo function.  Other tablespace records are ignored.
 */
void
pgq_redo_tablespace_prepare_location(XLogReaderState *record)
{
	xl_tblspc_create_rec *create = (xl_tblspc_create_rec *) XLogRecGetData(record);
	char		problem[QUORUM_REASON_SIZE];

	if (record_info(record) != XLOG_TBLSPC_CREATE || create->ts_path[0] == '\0')
		return;					/* an in-place tablespace has an empty path */
	if (pgq_is_member())
		pgq_redo_wait_until_done(create_location, create->ts_path);
	else
	{
		relocate_tablespace_of_copy(create);
		if (create->ts_path[0] != '\0' && !create_location(create->ts_path, problem))
			ereport(LOG, (errmsg("quorum: %s", problem)));
	}
}

/*
 * After DROP TABLESPACE is replayed on a member, remove the tablespace's link if it remains and
 * another tablespace uses the same location.  Other tablespace records are ignored.
 */
void
pgq_redo_tablespace_remove_stale_link(XLogReaderState *record)
{
	if (pgq_is_member() && record_info(record) == XLOG_TBLSPC_DROP)
		remove_duplicate_link(((xl_tblspc_drop_rec *) XLogRecGetData(record))->ts_id);
}

/*
 * Create the directory "arg" of a tablespace with its parents, and take the steps in it at which
 * PostgreSQL's redo function could fail; that function accepts their results.  On failure,
 * describes the problem and returns false.
 */
static bool
create_location(const void *arg, char *problem)
{
	const char *location = arg;
	struct stat status;
	char		path[MAXPGPATH];

	strlcpy(path, location, sizeof(path));
	if (stat(location, &status) != 0)
	{
		if (pg_mkdir_p(path, pg_dir_create_mode) != 0)
			return pgq_because(problem, "could not create tablespace directory \"%s\": %m", location);
		ereport(LOG,
				(errmsg("quorum: created directory \"%s\" for a tablespace of the leader", location)));
	}
	else if (!S_ISDIR(status.st_mode))
		return pgq_because(problem, "tablespace location \"%s\" is not a directory", location);
	snprintf(path, sizeof(path), "%s/" TABLESPACE_VERSION_DIRECTORY, location);
	return (chmod(location, pg_dir_create_mode) == 0 && pg_mkdir_p(path, pg_dir_create_mode) == 0 &&
			access(path, W_OK | X_OK) == 0) ||
		pgq_because(problem, "could not use tablespace directory \"%s\": %m", location);
}

/*
 * Keep a server that was restored from a backup from writing into a tablespace directory of the
 * original server.  PostgreSQL itself would accept a directory that is in use.
 *
 * If the tablespace already has a link in pg_tblspc, we keep that link.  Otherwise, in archive
 * recovery, we create a link to a directory under RELOCATED_TABLESPACES_DIR, provided that the
 * recorded location is in use or that this server was restored for "pg_quorum undo".  In both cases
 * we clear the path in the WAL record, which makes PostgreSQL use the link as it is.
 */
static void
relocate_tablespace_of_copy(xl_tblspc_create_rec *create)
{
	char	   *link = psprintf(TABLESPACES "/%u", create->ts_id);
	char	   *version_dir = psprintf("%s/" TABLESPACE_VERSION_DIRECTORY, create->ts_path);
	char	   *relocated = psprintf("%s/" RELOCATED_TABLESPACES_DIR "/%u", DataDir, create->ts_id);
	char		path[MAXPGPATH];

	if (!pgq_file_exists(psprintf("%s/.", link)))
	{
		if (!ArchiveRecoveryRequested ||
			(!pgq_shared->is_undo_copy && access(version_dir, F_OK) != 0 && errno == ENOENT))
			return;
		strlcpy(path, relocated, sizeof(path));
		(void) unlink(link);
		if (pg_mkdir_p(path, pg_dir_create_mode) != 0 || symlink(relocated, link) != 0)
			ereport(FATAL,
					(errcode_for_file_access(),
					 errmsg("could not create directory \"%s\" for a tablespace: %m", relocated)));
		ereport(WARNING,
				(errmsg("quorum: this restored copy stores tablespace %u in \"%s\"", create->ts_id, relocated),
				 errdetail("The original location \"%s\" belongs to the server that was backed up, "
						   "so this copy must not write there.", create->ts_path)));
	}
	create->ts_path[0] = '\0';
}

/* Remove the link of a dropped tablespace if another tablespace's link has the same target. */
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
				(errmsg("quorum: removed the link \"%s\" of a dropped tablespace, because "
						"another tablespace uses directory \"%s\"", link,
						location),
				 errdetail("WAL replay has dropped a tablespace, and its link in pg_tblspc "
						   "pointed to the same directory as the link of another tablespace. "
						   "Only the link was removed. No action is needed.")));
}

/* Return true if a link in pg_tblspc other than "name" points to "location". */
static bool
is_location_shared(const char *name, const char *location)
{
	char		other[MAXPGPATH];

	foreach_dir_entry(entry, TABLESPACES)
	{
		if (strcmp(entry->d_name, name) != 0 && read_tablespace_link(entry->d_name, other) &&
			strcmp(other, location) == 0)
			return true;
	}
	return false;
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
