/*
 * delayed_wal_reader.c
 *	  Read and decode WAL that a delayed standby has received but not yet replayed.
 *
 * The reader uses the segment files in pg_wal that recovery will read later.  The startup process
 * uses it to look ahead for the end of a transaction, the WAL receiver to find broadcast records
 * and the end of the WAL, and backends to search for accidents.
 */
#include "postgres.h"

#include "access/heapam_xlog.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "catalog/pg_tablespace_d.h"

#include "base/compat.h"
#include "delayed.h"
#include "wal/walfiles.h"
#include "wal/walread.h"

#define INVALID_DB_CONNLIMIT	(-2)	/* datconnlimit of a database that is being dropped
										 * (DATCONNLIMIT_INVALID_DB) */

/*
 * Open a zeroed reader at the first record that starts at or after "from".  WAL after "limit" is
 * not read.
 *
 * Returns false if there is no such record or the timeline history cannot be loaded.  The caller
 * must call pgq_wal_reader_close() in either case.
 */
bool
pgq_delayed_reader_open(PgqWalReader *wal, XLogRecPtr from, XLogRecPtr limit)
{
	char	   *error;

	if (!pgq_wal_reader_open(wal, pgq_walfiles_newest(true), limit))
		return false;
	from = pgq_find_next_record(wal->reader, from, &error);
	if (!XLogRecPtrIsInvalid(from))
		XLogBeginRead(wal->reader, from);
	return !XLogRecPtrIsInvalid(from);
}

/*
 * Read the next record.  Returns NULL at the end of the valid WAL or at the reader's limit.
 */
XLogReaderState *
pgq_delayed_reader_next(PgqWalReader *wal)
{
	char	   *error;

	return XLogReadRecord(wal->reader, &error) != NULL ? wal->reader : NULL;
}

/*
 * If the record commits or aborts a transaction, set *xid and *committed and return the record's
 * timestamp.  Returns 0 for any other record.  For a prepared transaction, *xid is the XID that was
 * prepared.
 */
TimestampTz
pgq_delayed_parse_xact_end(XLogReaderState *record, TransactionId *xid, bool *committed)
{
	PgqXactRecord xact;

	if (!pgq_wal_parse_xact_record(record, &xact) || xact.operation == XLOG_XACT_PREPARE)
		return 0;
	*xid = xact.xid;
	*committed = xact.committed;
	return xact.time;
}

/* ---- DROP DATABASE ---- */

/*
 * Return the new tuple of an in-place update as a pg_database row, or NULL if it is too short or
 * unavailable.  If the record has only a full-page image, the image is restored into "page".
 */
static const FormData_pg_database *
get_inplace_database_row(XLogReaderState *record, PGAlignedBlock *page)
{
	xl_heap_inplace *change = (xl_heap_inplace *) XLogRecGetData(record);
	Size		length = 0;
	char	   *row = XLogRecGetBlockData(record, 0, &length);
	HeapTupleHeader tuple;

	if (row != NULL)
		return length >= sizeof(FormData_pg_database) ? (FormData_pg_database *) row : NULL;
	if (!XLogRecHasBlockImage(record, 0) || !RestoreBlockImage(record, 0, page->data))
		return NULL;
	tuple = (HeapTupleHeader) PageGetItem((Page) page->data,
										  PageGetItemId((Page) page->data, change->offnum));
	return (FormData_pg_database *) ((char *) tuple + tuple->t_hoff);
}

/*
 * Return the OID of the database that this record marks as invalid, or InvalidOid.
 *
 * DROP DATABASE first sets datconnlimit to -2 with a non-transactional in-place update.  Once that
 * record is replayed, no session can connect to the database.
 */
Oid
pgq_delayed_get_db_being_dropped(XLogReaderState *record)
{
	PGAlignedBlock page;
	PgqRelFileLocator files;
	const FormData_pg_database *row;

	if (XLogRecGetRmid(record) != RM_HEAP_ID ||
		(XLogRecGetInfo(record) & XLOG_HEAP_OPMASK) != XLOG_HEAP_INPLACE)
		return InvalidOid;
	XLogRecGetBlockTag(record, 0, &files, NULL, NULL);
	row = pgq_locator_tablespace(&files) == GLOBALTABLESPACE_OID ?
		get_inplace_database_row(record, &page) : NULL;
	return row != NULL && row->datconnlimit == INVALID_DB_CONNLIMIT ? row->oid : InvalidOid;
}
