/*
 * abort_contrecord.c
 *	  Make recovery abandon an incomplete WAL record.
 *
 * Once recovery has read the start of a record, it waits for the continuation page and does not
 * reread the start.  If the rest of the record was lost with the old leader, that page may not
 * exist for a long time.  A page without a continuation record makes recovery go back to the start
 * of the record, just as the page that the new leader eventually writes would.  We therefore
 * fabricate such a page: the first page of a segment, with no record on it (rule P5).
 *
 * The file is one page long, which distinguishes it from a real segment.  The walreceiver creates
 * it, and removes it before the next stream.  The postmaster also removes it at boot, before
 * checking which timelines have WAL here (rule R16).
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"

#include "abort_contrecord.h"
#include "walfiles.h"
#include "shared/directory_scan.h"

/*
 * Create a one-page file for the segment that begins at "start" on timeline tli, so that recovery
 * stops waiting for the continuation of a record there.  Returns false if the segment already
 * exists or the file cannot be written.
 */
bool
pgq_contrecord_create_abort_page(TimeLineID tli, XLogRecPtr start)
{
	PGAlignedXLogBlock page;
	XLogLongPageHeader header = (XLogLongPageHeader) page.data;
	char		path[MAXPGPATH];
	int			fd;
	bool		created;

	memset(&page, 0, sizeof(page));
	header->std.xlp_magic = XLOG_PAGE_MAGIC;
	header->std.xlp_info = XLP_LONG_HEADER;
	header->std.xlp_tli = tli;
	header->std.xlp_pageaddr = start;
	header->xlp_sysid = GetSystemIdentifier();
	header->xlp_seg_size = wal_segment_size;
	header->xlp_xlog_blcksz = XLOG_BLCKSZ;

	XLogFilePath(path, tli, start / wal_segment_size, wal_segment_size);
	(void) unlink(PGQ_WALFILES_TEMP);
	fd = BasicOpenFile(PGQ_WALFILES_TEMP, O_WRONLY | O_CREAT | O_EXCL | PG_BINARY);
	created = fd >= 0 && write(fd, page.data, sizeof(page)) == sizeof(page);
	if (fd >= 0 && close(fd) != 0)
		created = false;

	/* Use link() rather than rename(), so that an existing segment is never replaced. */
	created = created && link(PGQ_WALFILES_TEMP, path) == 0;
	(void) unlink(PGQ_WALFILES_TEMP);
	return created;
}

/*
 * Remove all one-page files that pgq_contrecord_create_abort_page() has left in pg_wal, including
 * those from before a restart.
 */
void
pgq_contrecord_remove_abort_pages(void)
{
	foreach_dir_entry(entry, XLOGDIR)
	{
		char		path[MAXPGPATH];
		struct stat st;

		if (!IsXLogFileName(entry->d_name))
			continue;
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		if (lstat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == XLOG_BLCKSZ)
			(void) unlink(path);
	}
}
