/*
 * abort_contrecord.c
 *	  Tells recovery that a record does not go on.
 *
 * Recovery that has read the beginning of a record waits for its next page, and for nothing else:
 * as long as that page does not come it does not look at the beginning again.  A page on which no
 * record goes on sends it back there, as the page would that the next leader writes one day.  So
 * that page is made here: the first one of a segment, without a record.
 *
 * The file has one page instead of a segment: that tells it from WAL.  It is gone before the next
 * stream, and before the next boot looks which timelines have WAL here (R16).
 *
 * Rules: P5.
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

bool
pgq_contrecord_create_abort_page(TimeLineID tli, XLogRecPtr start)
{
	PGAlignedXLogBlock page;
	XLogLongPageHeader header = (XLogLongPageHeader) page.data;
	char		path[MAXPGPATH];
	XLogSegNo	segment;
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

	XLByteToSeg(start, segment, wal_segment_size);
	XLogFilePath(path, tli, segment, wal_segment_size);
	(void) unlink(PGQ_WALFILES_TEMP);
	fd = BasicOpenFile(PGQ_WALFILES_TEMP, O_WRONLY | O_CREAT | O_EXCL | PG_BINARY);
	created = fd >= 0 && write(fd, page.data, sizeof(page)) == sizeof(page);
	if (fd >= 0 && close(fd) != 0)
		created = false;

	/* a segment that is there is left alone */
	created = created && link(PGQ_WALFILES_TEMP, path) == 0;
	(void) unlink(PGQ_WALFILES_TEMP);
	return created;
}

void
pgq_contrecord_remove_abort_pages(void)
{
	DIR		   *dir = opendir(XLOGDIR);
	struct dirent *entry;

	if (dir == NULL)
		return;
	while ((entry = readdir(dir)) != NULL)
	{
		char		path[MAXPGPATH];
		struct stat st;

		if (!IsXLogFileName(entry->d_name))
			continue;
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		if (lstat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == XLOG_BLCKSZ)
			(void) unlink(path);
	}
	closedir(dir);
}
