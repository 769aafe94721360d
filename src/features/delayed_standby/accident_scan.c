/*
 * accident_scan.c
 *	  quorum.accidents(): find drops, truncations and bulk changes in unreplayed WAL.
 *
 * The function runs in a backend of a delayed standby.  It scans the WAL, collects what each
 * transaction did, and at each commit record reports the "accidents": dropped or truncated tables,
 * dropped databases, and bulk deletes and updates.
 *
 * WAL identifies relations by relfilenode, not by name.  The local catalogs predate the unreplayed
 * WAL, so the caller can use them to look up names.  For relations created since then,
 * unreplayed_relnames.c extracts names from the WAL; failing that, the first table that the
 * transaction locked is a good guess.
 *
 * A commit record lists the removed files but not the reason, which we infer from catalog changes:
 *
 * - DROP TABLE deletes the table's pg_type row.  A deleted pg_class row proves nothing, because a
 *   rewrite by ALTER TABLE may delete that of the TOAST table.
 * - TRUNCATE keeps the pg_type row and creates new files.
 * - A rewrite such as VACUUM FULL inserts a transient pg_class row with its own files and deletes
 *   it again.  Other tables that a script creates in the same transaction must not be mistaken for
 *   that.
 *
 * Row counters are limited to XACT_RELATIONS_MAX per transaction and ROW_COUNTS_MAX in total, to
 * bound memory use.
 */
#include "postgres.h"

#include "access/heapam_xlog.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_namespace_d.h"
#include "catalog/pg_tablespace_d.h"
#include "catalog/pg_type_d.h"
#include "catalog/storage_xlog.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "storage/itemptr.h"
#include "storage/standbydefs.h"
#include "utils/hsearch.h"
#include "utils/relmapper.h"

#include "base/compat.h"
#include "delayed.h"
#include "sql/sql.h"
#include "accident_scan.h"

PG_FUNCTION_INFO_V1(pgq_accidents);

#define XACT_RELATIONS_MAX	256
#define ROW_COUNTS_MAX		100000
#define TABLESPACES_MAX		8
#define NEW_TUPLES_MAX		32	/* new catalog tuples remembered per transaction; a table rewrite
								 * briefly has three */

/* Number of rows that one transaction updated and deleted in one relation. */
typedef struct RowCounts
{
	struct RowCounts *next;
	PgqRelFileLocator files;
	int64		updated;
	int64		deleted;
} RowCounts;

/* A pg_class or pg_type tuple inserted by the transaction. */
typedef struct NewTuple
{
	ItemPointerData tid;
	bool		has_files;		/* file creation was WAL-logged for it (never for a temporary
								 * table) */
} NewTuple;

typedef struct NewTupleRing
{
	int			count;
	NewTuple	tuples[NEW_TUPLES_MAX];	/* ring buffer of the most recent insertions */
} NewTupleRing;

/* What the scan has seen of a transaction or subtransaction that is still in progress. */
typedef struct XactInfo
{
	TransactionId xid;			/* hash key */
	XLogRecPtr	stop_lsn;		/* LSN of its database drop record; 0 = none */
	Oid			first_locked;	/* first relation that it locked exclusively */
	Oid			last_locked;
	int			new_lock_count;	/* relations locked since it last created a file */
	Oid			files_owner;	/* relation that the newest files belong to; 0 = unknown */
	Oid			dropped_database;	/* database that it dropped; 0 = none */
	Oid			created_in[TABLESPACES_MAX];	/* tablespaces in which it created files */
	int			tablespace_count;
	bool		created_files;	/* new files await their pg_class insert or update */
	bool		drops;			/* deleted a pg_type row that it had not inserted */
	bool		rewrites;		/* deleted a pg_class row that it had inserted with new files */
	NewTupleRing class_tuples;	/* tuples inserted into pg_class */
	NewTupleRing type_tuples;	/* tuples inserted into pg_type */
	int			row_counts_length;
	RowCounts  *row_counts;
} XactInfo;

/* Current relfilenodes of pg_class and pg_type in one database.  VACUUM FULL changes them. */
typedef struct CatalogFiles
{
	Oid			database;		/* hash key */
	Oid			pg_class;		/* relfilenode of pg_class */
	Oid			pg_type;
} CatalogFiles;

/* State of one call of quorum.accidents(). */
typedef struct AccidentScan
{
	int64		min_rows;
	HTAB	   *xacts;
	int			total_row_counts;
	bool		overflowed;		/* some rows were not counted because of the limits */
	bool		seen_running_xacts;	/* the first running-xacts record has been processed */
	HTAB	   *catalogs;
	XLogRecPtr	replay_lsn;		/* commits before this LSN are already replayed and are not
								 * reported */
	XLogReaderState *record;
	TimestampTz xact_time;		/* time of the commit or abort being processed */
	TransactionId xid;
} AccidentScan;

static XactInfo *
get_or_create_xact(AccidentScan *scan, TransactionId xid)
{
	bool		found;
	XactInfo   *xact = hash_search(scan->xacts, &xid, HASH_ENTER, &found);

	if (!found)
		memset((char *) xact + sizeof(xid), 0, sizeof(*xact) - sizeof(xid));
	return xact;
}

/* Return the transaction's counters for a relation, or NULL if no more may be allocated. */
static RowCounts *
get_or_create_row_counts(AccidentScan *scan, XactInfo *xact, const PgqRelFileLocator *files)
{
	RowCounts  *counts;

	for (counts = xact->row_counts; counts != NULL; counts = counts->next)
	{
		if (memcmp(&counts->files, files, sizeof(*files)) == 0)
			return counts;
	}
	if (xact->row_counts_length >= XACT_RELATIONS_MAX || scan->total_row_counts >= ROW_COUNTS_MAX)
	{
		scan->overflowed = true;
		return NULL;
	}
	xact->row_counts_length++;
	scan->total_row_counts++;
	counts = palloc0(sizeof(RowCounts));
	counts->files = *files;
	counts->next = xact->row_counts;
	xact->row_counts = counts;
	return counts;
}

static void
remember_tablespace(XactInfo *xact, Oid tablespace)
{
	for (int i = 0; i < xact->tablespace_count; i++)
	{
		if (xact->created_in[i] == tablespace)
			return;
	}
	if (xact->tablespace_count < TABLESPACES_MAX)
		xact->created_in[xact->tablespace_count++] = tablespace;
}

static void
remove_xact(AccidentScan *scan, TransactionId xid, XactInfo *xact)
{
	for (RowCounts *counts = xact->row_counts; counts != NULL;)
	{
		RowCounts  *next = counts->next;

		pfree(counts);
		scan->total_row_counts--;
		counts = next;
	}
	(void) hash_search(scan->xacts, &xid, HASH_REMOVE, NULL);
}

/* ---- Transaction end ---- */

/*
 * Add a row to the result of quorum.accidents() for the transaction whose commit record is being
 * processed.
 */
static void
add_accident(AccidentScan *scan, const XactInfo *xact, const char *what,
			 const PgqRelFileLocator *files, int64 rows)
{
	PgqAccident accident =
		{.commit_time = scan->xact_time,.xid = scan->xid,.what = what,.files = *files};

	accident.first_locked = xact->first_locked;
	accident.rows = rows;
	accident.stop_lsn = xact->stop_lsn != 0 ? xact->stop_lsn : scan->record->ReadRecPtr;
	pgq_accident_list_add(&accident);
}

/* Merge the changes of subtransaction xid into its parent, and remove its entry. */
static void
merge_subxact(AccidentScan *scan, XactInfo *parent, TransactionId xid)
{
	XactInfo   *child = hash_search(scan->xacts, &xid, HASH_FIND, NULL);

	if (child == NULL)
		return;
	for (const RowCounts *counts = child->row_counts; counts != NULL; counts = counts->next)
	{
		RowCounts  *merged = get_or_create_row_counts(scan, parent, &counts->files);

		if (merged == NULL)
			continue;
		merged->updated += counts->updated;
		merged->deleted += counts->deleted;
	}
	if (parent->first_locked == InvalidOid)
		parent->first_locked = child->first_locked;
	for (int i = 0; i < child->tablespace_count; i++)
		remember_tablespace(parent, child->created_in[i]);
	parent->drops |= child->drops;
	parent->rewrites |= child->rewrites;
	if (child->dropped_database != 0)
		parent->dropped_database = child->dropped_database;
	remove_xact(scan, xid, child);
}

/*
 * Determine why a committed transaction removed these relation files.  Returns "drop" or
 * "truncate", or NULL if no data was lost, as in a table rewrite.
 */
static const char *
classify_dropped_files(const XactInfo *xact, const xl_xact_parsed_commit *commit,
					   const PgqRelFileLocator *files)
{
	/*
	 * A deleted pg_type row usually means DROP TABLE.  But the transaction may have dropped a view
	 * and only rewritten this table, so rule out a rewrite.
	 */
	if (xact->drops && !pgq_relnames_is_rewrite_not_drop(commit, files))
		return "drop";
	for (int i = 0; i < xact->tablespace_count && !xact->rewrites; i++)
	{
		if (xact->created_in[i] == pgq_locator_tablespace(files))
			return "truncate";
	}
	return NULL;
}

/* Return true for catalogs with their initial relfilenode and for shared relations. */
static bool
is_system_relation(const PgqRelFileLocator *files)
{
	return pgq_locator_relnumber(files) < FirstNormalObjectId ||
		pgq_locator_tablespace(files) == GLOBALTABLESPACE_OID;
}

/*
 * Report each relation in which the transaction changed at least min_rows rows.  counter_offset
 * selects the "deleted" or "updated" field of RowCounts.
 *
 * The rows may be spread over partitions.  If no single relation reaches the threshold but their
 * sum does, all changed relations are reported.
 */
static void
add_bulk_row_accidents(AccidentScan *scan, const XactInfo *xact, const char *what,
					   size_t counter_offset)
{
	int64		sum = 0;
	int64		most = 0;
	int64		limit = scan->min_rows;

	for (const RowCounts *counts = xact->row_counts; counts != NULL; counts = counts->next)
	{
		int64		rows = *(const int64 *) ((const char *) counts + counter_offset);

		if (is_system_relation(&counts->files))
			continue;
		sum += rows;
		most = Max(most, rows);
	}
	if (most < limit && sum >= limit)
		limit = 1;
	for (const RowCounts *counts = xact->row_counts; counts != NULL; counts = counts->next)
	{
		int64		rows = *(const int64 *) ((const char *) counts + counter_offset);

		if (rows >= limit && !is_system_relation(&counts->files))
			add_accident(scan, xact, what, &counts->files, rows);
	}
}

static void
add_accidents_of_commit(AccidentScan *scan, XactInfo *xact, const xl_xact_parsed_commit *commit)
{
	for (int i = 0; i < commit->nrels; i++)
	{
		const PgqRelFileLocator *files = &pgq_commit_dropped_locators(commit)[i];
		const char *kind = classify_dropped_files(xact, commit, files);

		if (kind != NULL)
			add_accident(scan, xact, kind, files, -1);
	}
	if (xact->dropped_database != 0)
	{
		PgqRelFileLocator files = {0};

		pgq_locator_database(&files) = xact->dropped_database;
		add_accident(scan, xact, "drop database", &files, -1);
	}
	add_bulk_row_accidents(scan, xact, "delete", offsetof(RowCounts, deleted));
	add_bulk_row_accidents(scan, xact, "update", offsetof(RowCounts, updated));
}

/*
 * Process a commit or abort record.  For a commit that has not been replayed yet, add the
 * transaction's drops, truncations and bulk changes to the result.  In any case, discard the
 * transaction's state.
 */
static void
process_xact_end(AccidentScan *scan, bool committed)
{
	XLogReaderState *record = scan->record;
	XactInfo   *xact = get_or_create_xact(scan, scan->xid);

	if (committed)
	{
		xl_xact_parsed_commit commit;

		ParseCommitRecord(XLogRecGetInfo(record), (xl_xact_commit *) XLogRecGetData(record),
						  &commit);
		for (int i = 0; i < commit.nsubxacts; i++)
			merge_subxact(scan, xact, commit.subxacts[i]);
		if (record->ReadRecPtr >= scan->replay_lsn)
			add_accidents_of_commit(scan, xact, &commit);
	}
	else
	{
		xl_xact_parsed_abort abort;

		ParseAbortRecord(XLogRecGetInfo(record), (xl_xact_abort *) XLogRecGetData(record), &abort);
		pgq_relnames_invalidate_aborted_rows(scan->xid);
		for (int i = 0; i < abort.nsubxacts; i++)
		{
			pgq_relnames_invalidate_aborted_rows(abort.subxacts[i]);
			merge_subxact(scan, xact, abort.subxacts[i]);
		}
	}
	remove_xact(scan, scan->xid, xact);
}

/* ---- Changes to pg_class and pg_type ---- */

static CatalogFiles *
get_catalog_files(AccidentScan *scan, Oid database)
{
	bool		found;
	CatalogFiles *catalog = hash_search(scan->catalogs, &database, HASH_ENTER, &found);

	if (!found)
		pgq_relnames_get_class_and_type_filenodes(database, &catalog->pg_class, &catalog->pg_type);
	return catalog;
}

/*
 * Track new relfilenodes of pg_class and pg_type from a relation map update.  The payload is
 * relmapper.c's private RelMapFile: a magic number, a count, and that many (OID, relfilenode)
 * pairs.
 */
static void
process_relmap_update(AccidentScan *scan)
{
	const xl_relmap_update *update = (xl_relmap_update *) XLogRecGetData(scan->record);
	const Oid  *map = (const Oid *) update->data;

	for (Oid i = 0; update->dbid != InvalidOid && i < map[1]; i++)
	{
		if (map[2 + 2 * i] == RelationRelationId &&
			get_catalog_files(scan, update->dbid)->pg_class != map[3 + 2 * i])
		{
			get_catalog_files(scan, update->dbid)->pg_class = map[3 + 2 * i];
			pgq_relnames_invalidate_tids(update->dbid);
		}
		else if (map[2 + 2 * i] == TypeRelationId)
			get_catalog_files(scan, update->dbid)->pg_type = map[3 + 2 * i];
	}
}

static NewTuple *
find_new_tuple(NewTupleRing *rows, BlockNumber block, OffsetNumber offset)
{
	for (int i = 0; i < Min(rows->count, NEW_TUPLES_MAX); i++)
	{
		if (ItemPointerGetBlockNumberNoCheck(&rows->tuples[i].tid) == block &&
			ItemPointerGetOffsetNumberNoCheck(&rows->tuples[i].tid) == offset)
			return &rows->tuples[i];
	}
	return NULL;
}

/*
 * Process an insert, update or delete in pg_class or pg_type, and note whether it indicates a drop
 * or a rewrite.  "block" holds the new tuple, or the deleted tuple for a delete.
 */
static void
process_catalog_change(XactInfo *xact, NewTupleRing *ring, XLogReaderState *record, uint8 info,
					   Oid database, BlockNumber block)
{
	char	   *data = XLogRecGetData(record);
	bool		is_table = ring == &xact->class_tuples;
	NewTuple   *tuple;

	if (info == XLOG_HEAP_INSERT)
	{
		tuple = &ring->tuples[ring->count++ % NEW_TUPLES_MAX];
		ItemPointerSet(&tuple->tid, block, ((xl_heap_insert *) data)->offnum);
		tuple->has_files = is_table && xact->created_files;
		xact->created_files &= !is_table;
		if (is_table)
			pgq_relnames_on_class_insert(record, database, block);
	}
	else if (info == XLOG_HEAP_DELETE)
	{
		tuple = find_new_tuple(ring, block, ((xl_heap_delete *) data)->offnum);
		if (tuple == NULL)
			xact->drops |= !is_table;
		else
		{
			xact->rewrites |= tuple->has_files;
			ItemPointerSetInvalid(&tuple->tid);
		}
	}
	else
	{
		BlockNumber old = block;
		Oid			relation = is_table && xact->created_files ? xact->files_owner : InvalidOid;

		xact->created_files &= !is_table;	/* TRUNCATE: the new files belong to the updated row */
		if (XLogRecHasBlockRef(record, 1))
			XLogRecGetBlockTag(record, 1, NULL, NULL, &old);
		if (is_table)
			pgq_relnames_on_class_update(record, database, old, block, relation);
		tuple = find_new_tuple(ring, old, ((xl_heap_update *) data)->old_offnum);
		if (tuple != NULL)
			ItemPointerSet(&tuple->tid, block, ((xl_heap_update *) data)->new_offnum);
	}
}

/* ---- Record dispatch ---- */

/* Process a heap record: track catalog changes and count deleted and updated rows. */
static void
process_heap_record(AccidentScan *scan)
{
	XLogReaderState *record = scan->record;
	uint8		info = XLogRecGetInfo(record) & XLOG_HEAP_OPMASK;
	PgqRelFileLocator files;
	BlockNumber block;
	CatalogFiles *catalog;
	XactInfo   *xact;
	RowCounts  *counts;

	if (info != XLOG_HEAP_INSERT && info != XLOG_HEAP_DELETE && info != XLOG_HEAP_UPDATE &&
		info != XLOG_HEAP_HOT_UPDATE)
		return;
	XLogRecGetBlockTag(record, 0, &files, NULL, &block);
	catalog = get_catalog_files(scan, pgq_locator_database(&files));

	/*
	 * Inserts lose no data.  Do not allocate state for them, because a transaction may have
	 * millions of subtransactions that only insert.
	 */
	if (info == XLOG_HEAP_INSERT && pgq_locator_relnumber(&files) != catalog->pg_class &&
		pgq_locator_relnumber(&files) != catalog->pg_type)
	{
		if (pgq_locator_relnumber(&files) == NamespaceRelationId)
			pgq_relnames_on_namespace_insert(record, pgq_locator_database(&files));
		return;
	}
	xact = get_or_create_xact(scan, XLogRecGetXid(record));
	if (pgq_locator_relnumber(&files) == catalog->pg_class)
		process_catalog_change(xact, &xact->class_tuples, record, info,
							   pgq_locator_database(&files), block);
	else if (pgq_locator_relnumber(&files) == catalog->pg_type)
		process_catalog_change(xact, &xact->type_tuples, record, info,
							   pgq_locator_database(&files), block);
	if (info == XLOG_HEAP_INSERT)
		return;
	counts = get_or_create_row_counts(scan, xact, &files);
	if (counts == NULL)
		return;
	if (info == XLOG_HEAP_DELETE)
		counts->deleted++;
	else
		counts->updated++;
}

/*
 * Process the first running-xacts record of the scan.
 *
 * A transaction that is listed there but that we have not seen yet started before the scanned WAL.
 * We cannot know whether it dropped a table back then, so we assume that it did: any files that it
 * removes at commit are reported as dropped.
 */
static void
process_running_xacts(AccidentScan *scan, const xl_running_xacts *xlrec)
{
	for (int i = 0; i < xlrec->xcnt + xlrec->subxcnt && !scan->seen_running_xacts; i++)
	{
		if (hash_search(scan->xacts, &xlrec->xids[i], HASH_FIND, NULL) == NULL)
			get_or_create_xact(scan, xlrec->xids[i])->drops = true;
	}
	scan->seen_running_xacts = true;
}

static void
process_record(AccidentScan *scan)
{
	XLogReaderState *record = scan->record;
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;
	bool		committed = false;

	switch (XLogRecGetRmid(record))
	{
		case RM_HEAP_ID:
			process_heap_record(scan);
			break;
		case RM_SMGR_ID:
			if (info == XLOG_SMGR_CREATE && TransactionIdIsValid(XLogRecGetXid(record)))
			{
				xl_smgr_create *create = (xl_smgr_create *) XLogRecGetData(record);

				XactInfo   *xact = get_or_create_xact(scan, XLogRecGetXid(record));

				remember_tablespace(xact,
									pgq_locator_tablespace(&pgq_smgr_created_locator(create)));
				xact->created_files = true;
				xact->files_owner = xact->new_lock_count == 1 ? xact->last_locked : InvalidOid;
				xact->new_lock_count = 0;
			}
			break;
		case RM_RELMAP_ID:
			process_relmap_update(scan);
			break;
		case RM_DBASE_ID:
			if (info == XLOG_DBASE_DROP)
			{
				XactInfo   *xact = get_or_create_xact(scan, XLogRecGetXid(record));

				xact->dropped_database = ((xl_dbase_drop_rec *) XLogRecGetData(record))->db_id;
				xact->stop_lsn = record->ReadRecPtr;
			}
			break;
		case RM_STANDBY_ID:
			if (info == XLOG_STANDBY_LOCK)
			{
				const xl_standby_locks *locks = (xl_standby_locks *) XLogRecGetData(record);
				XactInfo   *xact = get_or_create_xact(scan, locks->locks[0].xid);

				if (xact->first_locked == InvalidOid)
					xact->first_locked = locks->locks[0].relOid;
				if (xact->last_locked != locks->locks[0].relOid)
					xact->new_lock_count++;	/* count a lock only once; it may be logged again */
				xact->last_locked = locks->locks[0].relOid;
			}
			else if (info == XLOG_RUNNING_XACTS)
				process_running_xacts(scan, (xl_running_xacts *) XLogRecGetData(record));
			break;
		default:
			scan->xact_time = pgq_delayed_parse_xact_end(record, &scan->xid, &committed);
			if (scan->xact_time != 0)
				process_xact_end(scan, committed);
			pgq_accident_list_extend_scanned_time_span(scan->xact_time,
													   record->ReadRecPtr >= scan->replay_lsn);
			break;
	}
}

/* ---- SQL function ---- */

static void
create_scan_tables(AccidentScan *scan)
{
	HASHCTL		control = {.keysize = sizeof(TransactionId), .entrysize = sizeof(XactInfo)};
	HASHCTL		catalogs = {.keysize = sizeof(Oid), .entrysize = sizeof(CatalogFiles)};

	control.hcxt = catalogs.hcxt = CurrentMemoryContext;
	scan->xacts = hash_create("pg_quorum accidents", 256, &control,
							  HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	scan->catalogs = hash_create("pg_quorum catalogs", 16, &catalogs,
								 HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

/*
 * Scan the WAL from the last restartpoint to the end of the received WAL.
 *
 * Starting at the replay LSN would not be enough.  "pg_quorum undo" stops replay just before a
 * commit record, so the records that show what that transaction changed lie before the replay LSN.
 * WAL since the last restartpoint is always retained.
 */
static void
scan_unreplayed_wal(AccidentScan *scan, PgqWalReader *wal)
{
	XLogRecPtr	from;
	TimeLineID	tli;

	scan->replay_lsn = GetXLogReplayRecPtr(NULL);
	GetOldestRestartPoint(&from, &tli);
	if (XLogRecPtrIsInvalid(from) || from > scan->replay_lsn)
		from = scan->replay_lsn;
	if (!pgq_delayed_reader_open(wal, from, pg_atomic_read_u64(&pgq_delayed->received_lsn)))
		return;
	while ((scan->record = pgq_delayed_reader_next(wal)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		process_record(scan);
	}
}

/*
 * SQL function quorum.accidents(min_rows int8): list the drops, truncations and bulk changes that
 * this delayed standby has not replayed yet.  On other servers it raises a WARNING and returns no
 * rows.
 */
Datum
pgq_accidents(PG_FUNCTION_ARGS)
{
	AccidentScan scan = {.min_rows = Max(PG_GETARG_INT64(0), 1)};
	PgqWalReader wal = {0};

	InitMaterializedSRF(fcinfo, 0);

	/*
	 * Raise only a WARNING if this is not a delayed standby, because some monitoring tools call
	 * every function that they can execute, on every member.
	 */
	if (!pgq_delayed_check_is_delayed_standby(WARNING))
		return (Datum) 0;
	create_scan_tables(&scan);
	pgq_relnames_reset();
	pgq_accident_list_init();
	PG_TRY();
	{
		scan_unreplayed_wal(&scan, &wal);
	}
	PG_FINALLY();
	{
		pgq_wal_reader_close(&wal);
	}
	PG_END_TRY();
	pgq_accident_list_return_as_srf_rows(fcinfo, scan.overflowed);
	return (Datum) 0;
}
