/*
 * rewind_skip_common_wal.c
 *	  Keep pg_rewind from copying the WAL that this member has in common with the leader.
 *
 * pg_rewind copies every WAL segment that its source lists, and removes all others from the target.
 * We ask the leader not to list the segments before the fork point (see
 * rewind_filter_source_files.c).  The local ones must survive, because recovery, the archive or a
 * lagging member may still need them.  Each therefore gets a second hard link, under a name that
 * pg_rewind ignores, and is renamed back afterwards.  If pg_rewind removes a link anyway,
 * rewind_wal_fetch.c fetches what recovery needs.
 *
 * Runs in the postmaster at startup.
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"

#include "base/files.h"
#include "rejoin.h"

/*
 * The links must be inside pg_wal, which may be a file system of its own.  The only names that
 * pg_rewind neither copies nor removes are those that contain ".DS_Store".  The prefix makes
 * PostgreSQL's crash recovery, or a clone, remove links that an interrupted rewind has left.
 */
#define LINK_PREFIX		"xlogtemp.DS_Store."

/*
 * Protect the local segments before the fork point from pg_rewind, and add an option to the
 * source's connection string that makes the leader omit them.  If a link cannot be created, the
 * option is not added, and pg_rewind copies all WAL.
 */
void
pgq_rewind_save_and_exclude_common_wal(const PgqJournal *journal, PgqSource *source)
{
	XLogSegNo	first_copied = journal->fork.lsn / wal_segment_size;
	char		options[2 * PGQ_CONNINFO_VALUE_SIZE];
	char		name[MAXFNAMELEN];
	DIR		   *dir;
	struct dirent *entry;
	bool		linked;

	pgq_rewind_relink_saved_common_wal();
	dir = opendir(PARKED_XLOGDIR);
	linked = dir != NULL;
	while (linked && (errno = 0, entry = readdir(dir)) != NULL)
	{
		char		link_name[MAXPGPATH];
		TimeLineID	tli;
		XLogSegNo	segno;

		if (!IsXLogFileName(entry->d_name))
			continue;
		XLogFromFileName(entry->d_name, &tli, &segno, wal_segment_size);
		snprintf(link_name, sizeof(link_name), LINK_PREFIX "%s", entry->d_name);
		linked = segno >= first_copied ||
			linkat(dirfd(dir), entry->d_name, dirfd(dir), link_name, 0) == 0;
	}
	linked = linked && errno == 0;
	if (dir != NULL)
		closedir(dir);
	if (!linked || !pgq_conninfo_get_value(source->conninfo.text, "options", options, sizeof(options)))
		return;
	XLogFileName(name, 1, first_copied, wal_segment_size);
	pgq_conninfo_add(&source->conninfo, "options",
					 psprintf("%s -c " PGQ_REWIND_FIRST_SEGMENT_OPTION "=%s -c " PGQ_REWIND_PADS_OPTION "=on",
							  options, name + 8));
}

/*
 * Fill the source's last segment with zeros to its full size; after a timeline switch, it has two
 * files.  Called after a successful run of pg_rewind.  The caller must flush the files.
 */
void
pgq_rewind_pad_short_segments(void)
{
	foreach_dir_entry(entry, PARKED_XLOGDIR)
	{
		struct stat status;
		int			fd;

		if (!IsXLogFileName(entry->d_name))
			continue;
		if (fstatat(dirfd(entry_dir), entry->d_name, &status, 0) != 0)
			pgq_file_fail("stat WAL segment", entry->d_name);
		if (status.st_size == 0 || status.st_size >= wal_segment_size ||
			status.st_size % PGQ_REWIND_PAD_UNIT != 0)
			continue;

		/* A full disk gets a sparse file. */
		fd = openat(dirfd(entry_dir), entry->d_name, O_WRONLY);
		if (fd < 0 ||
			(posix_fallocate(fd, 0, wal_segment_size) != 0 && ftruncate(fd, wal_segment_size) != 0))
			pgq_file_fail("extend WAL segment", entry->d_name);
		close(fd);
	}
}

/*
 * Give the protected segments their names back, unless pg_rewind has kept or copied a file of that
 * name.  Called after each run of pg_rewind.  The caller must flush the directory.
 */
void
pgq_rewind_relink_saved_common_wal(void)
{
	foreach_dir_entry(entry, PARKED_XLOGDIR)
	{
		DIR		   *dir = entry_dir;
		struct stat status;
		const char *name;

		if (strncmp(entry->d_name, LINK_PREFIX, strlen(LINK_PREFIX)) != 0)
			continue;

		/*
		 * An interrupted copy from a leader that ignores our option may have truncated the file.
		 * Remove it, because only a missing segment is fetched again (rule W9).
		 */
		name = entry->d_name + strlen(LINK_PREFIX);
		if (fstatat(dirfd(dir), entry->d_name, &status, 0) == 0 &&
			status.st_size != wal_segment_size)
			(void) unlinkat(dirfd(dir), name, 0);
		else if (linkat(dirfd(dir), entry->d_name, dirfd(dir), name, 0) != 0 && errno != EEXIST)
			pgq_file_fail("put back WAL segment", name);
		(void) unlinkat(dirfd(dir), entry->d_name, 0);
	}
}
