/*
 * tablespace_wal_scan.c
 *	  Check whether recovery will create files in a tablespace.
 *
 * A tablespace that was empty at the last checkpoint may have received tables since.  If its file
 * system is not mounted yet, recovery would write them under the mount point (hazard H251).  Used
 * by mount_wait.c in the postmaster.
 */
#include "postgres.h"

#include "access/xlogreader.h"
#include "catalog/storage_xlog.h"
#include "commands/dbcommands_xlog.h"

#include "base/compat.h"
#include "rejoin_data_files.h"
#include "wal/walfiles.h"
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
	PgqWalReader wal = {0};
	char	   *error;
	bool		read_any = false;
	bool		found = false;

	if (pgq_wal_reader_open(&wal, pgq_walfiles_newest(true), PG_UINT64_MAX))
	{
		XLogBeginRead(wal.reader, from);
		while (!found && XLogReadRecord(wal.reader, &error) != NULL)
		{
			read_any = true;
			found = record_creates_files_in(wal.reader, tablespace);
		}
	}
	pgq_wal_reader_close(&wal);
	return found || !read_any;
}
