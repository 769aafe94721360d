/*
 * tablespace_wal.c
 *	  In the postmaster: does the WAL from which recovery begins make files in a tablespace?
 *
 * One that was empty at the last checkpoint may have tables since.  If its file system has not been
 * mounted yet, recovery would write below the mount point.
 *
 * Rules: H251.
 */
#include "postgres.h"

#include "access/rmgr.h"
#include "access/xlogreader.h"
#include "catalog/storage_xlog.h"
#include "commands/dbcommands_xlog.h"

#include "base/compat.h"
#include "datadir.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"
#include "wal/walread.h"

/* Each file that lasts begins with such a record, also those of unlogged tables. */
static bool
record_creates_files_in(XLogReaderState *record, Oid tablespace)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;
	const char *data = XLogRecGetData(record);

	if (XLogRecGetRmid(record) == RM_SMGR_ID && info == XLOG_SMGR_CREATE)
		return pgq_locator_tablespace((const PgqRelFileLocator *) data) == tablespace;
	if (XLogRecGetRmid(record) != RM_DBASE_ID)
		return false;
	if (info == XLOG_DBASE_CREATE_FILE_COPY)
		return ((const xl_dbase_create_file_copy_rec *) data)->tablespace_id == tablespace;
	return info == XLOG_DBASE_CREATE_WAL_LOG &&
		((const xl_dbase_create_wal_log_rec *) data)->tablespace_id == tablespace;
}

/* True also when the WAL cannot be read: nothing is known then. */
bool
pgq_wal_creates_files_in_tablespace(Oid tablespace, XLogRecPtr from)
{
	PgqTimelines history = {0};
	PgqWalPages pages = {&history, 0, -1, 0};
	XLogReaderState *reader = NULL;
	char	   *error;
	bool		read_any = false;
	bool		found = false;

	if (pgq_timeline_load(&history, pgq_walfiles_newest(true)))
		reader = XLogReaderAllocate(wal_segment_size, NULL,
									XL_ROUTINE(.page_read = pgq_walread_for_records), &pages);
	if (reader != NULL)
	{
		pages.part = history.count - 1;
		XLogBeginRead(reader, from);
		while (!found && XLogReadRecord(reader, &error) != NULL)
		{
			read_any = true;
			found = record_creates_files_in(reader, tablespace);
		}
		XLogReaderFree(reader);
	}
	pgq_walread_close(&pages);
	free(history.parts);
	return found || !read_any;
}
