/*
 * tablespace_wal_scan.c
 *	  Check whether recovery will create files in a tablespace.
 *
 * A tablespace that was empty at the last checkpoint may have received tables since.  If its file
 * system is not mounted yet, recovery would write them under the mount point (hazard H251).  Used
 * by mount_wait.c in the postmaster.
 */
#include "postgres.h"

#include "access/rmgr.h"
#include "access/xlogreader.h"
#include "catalog/storage_xlog.h"
#include "commands/dbcommands_xlog.h"

#include "base/compat.h"
#include "rejoin_data_files.h"
#include "wal/timeline.h"
#include "wal/history_files_and_placeholders.h"
#include "wal/walread.h"

/*
 * Return true if the WAL record creates a relation file or a database in the tablespace.  Every
 * non-temporary file starts with such a record, including those of unlogged tables.
 */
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

/*
 * Return true if any local WAL record at or after "from" creates files in the tablespace.  Also
 * returns true if no record can be read, since the answer is then unknown.
 */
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
