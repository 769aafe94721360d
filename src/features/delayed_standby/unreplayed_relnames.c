/*
 * unreplayed_relnames.c
 *	  Names of relations that were created or rewritten in unreplayed WAL.
 *
 * quorum.accidents() finds relfilenodes in the WAL, but the catalogs of a delayed standby are hours
 * old and may not know them.  During that scan we therefore collect the pg_class and pg_namespace
 * rows from the WAL, in memory local to the backend.  quorum.get_tables_since() returns them.
 *
 * An update record contains only the changed bytes of a row.  To apply it, we keep the leading
 * columns of each row together with its TID.  For a table that already existed, the old row is read
 * from the local pg_class.
 *
 * At most ENTRIES_MAX row versions are kept; further relations remain unnamed.  Temporary tables
 * are ignored.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/heapam_xlog.h"
#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_class.h"
#include "catalog/pg_database.h"
#include "catalog/pg_type_d.h"
#include "common/relpath.h"
#include "storage/bufmgr.h"
#include "storage/bufpage.h"
#include "storage/smgr.h"
#include "utils/memutils.h"
#include "utils/relmapper.h"
#include "utils/syscache.h"

#include "base/compat.h"
#include "sql/sql.h"
#include "accident_scan.h"

PG_FUNCTION_INFO_V1(pgq_get_tables_since);

#define ENTRIES_MAX		4096
#define KIND_SCHEMA		'n'	/* marks a pg_namespace row; not a valid relkind */
#define NO_TEMP_BACKEND	(-1)	/* InvalidBackendId or INVALID_PROC_NUMBER, depending on the major
								 * version */

/* We keep the columns of a pg_class row up to and including relfilenode. */
#define ROW_PREFIX_SIZE		(offsetof(FormData_pg_class, relfilenode) + sizeof(Oid))

/* One version of a pg_class or pg_namespace row.  The last entry for a relation is current. */
typedef struct RelnameEntry
{
	Oid			database;		/* InvalidOid if the transaction aborted */
	TransactionId xid;			/* transaction that wrote this version */
	ItemPointerData tid;		/* invalid if the tuple's location is unknown */
	char		kind;			/* relkind or KIND_SCHEMA; 0 = unknown */
	union
	{
		FormData_pg_class row;	/* only the first ROW_PREFIX_SIZE bytes are valid */
		char		bytes[ROW_PREFIX_SIZE];
	}			u;
} RelnameEntry;

static RelnameEntry *entries = NULL;
static int	entry_count = 0;

/*
 * Look up the relfilenodes of pg_class and pg_type in a database's local relation map, which
 * predates the unreplayed WAL.  If the database does not exist here yet, return the catalogs' OIDs,
 * which are their initial relfilenodes.
 */
void
pgq_relnames_get_class_and_type_filenodes(Oid database, Oid *pg_class, Oid *pg_type)
{
	HeapTuple	row = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(database));
	char	   *path;

	*pg_class = RelationRelationId;
	*pg_type = TypeRelationId;
	if (!HeapTupleIsValid(row))
		return;
	path = GetDatabasePath(database, ((Form_pg_database) GETSTRUCT(row))->dattablespace);
	ReleaseSysCache(row);
	if (access(psprintf("%s/pg_filenode.map", path), F_OK) != 0)
		return;
	*pg_class = pgq_mapped_relfilenumber(path, RelationRelationId);
	*pg_type = pgq_mapped_relfilenumber(path, TypeRelationId);
}

/*
 * Discard all entries before a new WAL scan.  The caller must then pass the catalog records to the
 * pgq_relnames_on_* functions in WAL order.
 */
void
pgq_relnames_reset(void)
{
	if (entries == NULL)
		entries = MemoryContextAlloc(TopMemoryContext, ENTRIES_MAX * sizeof(RelnameEntry));
	entry_count = 0;
}

/*
 * Clear the TIDs of a database's entries after VACUUM FULL has rewritten its pg_class.  Later
 * updates of those rows can no longer be matched to the entries.
 */
void
pgq_relnames_invalidate_tids(Oid database)
{
	for (int i = 0; i < entry_count; i++)
	{
		if (entries[i].database == database)
			ItemPointerSetInvalid(&entries[i].tid);
	}
}

static RelnameEntry *
find_entry_by_tid(Oid database, BlockNumber block, OffsetNumber offset)
{
	for (int i = entry_count - 1; i >= 0; i--)
	{
		if (entries[i].database == database && ItemPointerIsValid(&entries[i].tid) &&
			ItemPointerGetBlockNumber(&entries[i].tid) == block &&
			ItemPointerGetOffsetNumber(&entries[i].tid) == offset)
			return &entries[i];
	}
	return NULL;
}

/* Append an empty entry.  Returns NULL if the array is full. */
static RelnameEntry *
add_entry(Oid database)
{
	RelnameEntry *entry = entry_count < ENTRIES_MAX ? &entries[entry_count++] : NULL;

	if (entry == NULL)
		return NULL;
	memset(entry, 0, sizeof(*entry));
	entry->database = database;
	ItemPointerSetInvalid(&entry->tid);
	return entry;
}

/*
 * Return the column data of the new tuple in a heap insert or update record, or NULL if it is
 * unavailable.  *from is set to the offset of that data within the row, and *length to its size.
 *
 * The layout follows heap_xlog_update(): the lengths of the prefix and suffix shared with the old
 * tuple precede the tuple header.  If the record has only a full-page image, the image is restored
 * into "page".
 */
static const char *
get_new_tuple_data(XLogReaderState *record, bool update, OffsetNumber offset, PGAlignedBlock *page,
				   Size *from, Size *length)
{
	const char *data = XLogRecGetBlockData(record, 0, length);
	uint8		flags = update ? ((xl_heap_update *) XLogRecGetData(record))->flags : 0;
	uint16		prefix = 0;
	xl_heap_header header;
	Size		skip;

	*from = 0;
	if (data == NULL)
	{
		HeapTupleHeader tuple;
		ItemId		id;

		if (!XLogRecHasBlockImage(record, 0) || !RestoreBlockImage(record, 0, page->data))
			return NULL;
		id = PageGetItemId((Page) page->data, offset);
		tuple = (HeapTupleHeader) PageGetItem((Page) page->data, id);
		*length = ItemIdGetLength(id) - tuple->t_hoff;
		return (char *) tuple + tuple->t_hoff;
	}
	if (flags & XLH_UPDATE_PREFIX_FROM_OLD)
		memcpy(&prefix, data, sizeof(prefix));
	skip = ((flags & XLH_UPDATE_PREFIX_FROM_OLD) ? sizeof(uint16) : 0) +
		((flags & XLH_UPDATE_SUFFIX_FROM_OLD) ? sizeof(uint16) : 0);
	if (*length < skip + SizeOfHeapHeader)
		return NULL;
	memcpy(&header, data + skip, SizeOfHeapHeader);
	skip += SizeOfHeapHeader + header.t_hoff - SizeofHeapTupleHeader;
	if (*length < skip)
		return NULL;
	*length -= skip;
	*from = prefix;
	return data + skip;
}

/*
 * Add an entry that only records a relation's new relfilenode.  Its name must be looked up
 * elsewhere.
 */
static void
add_filenode_entry(Oid database, Oid relation, Oid files)
{
	RelnameEntry *entry = add_entry(database);

	if (entry == NULL)
		return;
	entry->u.row.oid = relation;
	entry->u.row.relfilenode = files;
}

/*
 * Remember the row from an insert into pg_class, unless it describes a temporary relation.  "block"
 * is the block of the new tuple.
 */
void
pgq_relnames_on_class_insert(XLogReaderState *record, Oid database, BlockNumber block)
{
	OffsetNumber offset = ((xl_heap_insert *) XLogRecGetData(record))->offnum;
	RelnameEntry *before = find_entry_by_tid(database, block, offset);
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = get_new_tuple_data(record, false, offset, &page, &from, &length);
	RelnameEntry *entry;
	unsigned int rewritten;

	/* An older entry with the same TID is obsolete, e.g.  because its transaction aborted. */
	if (before != NULL)
		ItemPointerSetInvalid(&before->tid);
	entry = bytes != NULL && length > offsetof(FormData_pg_class, relkind) &&
		bytes[offsetof(FormData_pg_class, relpersistence)] != RELPERSISTENCE_TEMP ?
		add_entry(database) : NULL;
	if (entry == NULL)
		return;
	memcpy(entry->u.bytes, bytes, ROW_PREFIX_SIZE);
	entry->xid = XLogRecGetXid(record);
	entry->kind = bytes[offsetof(FormData_pg_class, relkind)];
	ItemPointerSet(&entry->tid, block, offset);

	/*
	 * During a table rewrite, the new files belong to a transient table named pg_temp_<OID>.
	 * Attribute them to the table with that OID.
	 */
	if (sscanf(NameStr(entry->u.row.relname), "pg_temp_%u", &rewritten) == 1)
		add_filenode_entry(database, rewritten, entry->u.row.relfilenode);
}

/*
 * Remember the schema from an insert into pg_namespace.  Its rows start with an OID and a name,
 * like those of pg_class, so the same entry type is used.
 */
void
pgq_relnames_on_namespace_insert(XLogReaderState *record, Oid database)
{
	OffsetNumber offset = ((xl_heap_insert *) XLogRecGetData(record))->offnum;
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = get_new_tuple_data(record, false, offset, &page, &from, &length);
	RelnameEntry *schema = NULL;

	if (bytes != NULL && length >= offsetof(FormData_pg_class, relnamespace))
		schema = add_entry(database);
	if (schema == NULL)
		return;
	memcpy(schema->u.bytes, bytes, offsetof(FormData_pg_class, relnamespace));
	schema->kind = KIND_SCHEMA;
}

/*
 * Add an entry for the old tuple of an update record by reading it from the local pg_class.
 * Returns NULL if the tuple is unavailable, or if the record has already been replayed, in which
 * case the TID may have been reused.
 */
static RelnameEntry *
add_entry_from_catalog(XLogReaderState *record, Oid database, BlockNumber block,
					   OffsetNumber offset)
{
	PgqRelFileLocator files;
	SMgrRelation relation;
	RelnameEntry *entry = NULL;
	Buffer		buffer;
	Page		page;
	ItemId		id;

	XLogRecGetBlockTag(record, 0, &files, NULL, NULL);
	relation = smgropen(files, NO_TEMP_BACKEND);
	if (record->ReadRecPtr < GetXLogReplayRecPtr(NULL) || !smgrexists(relation, MAIN_FORKNUM) ||
		block >= smgrnblocks(relation, MAIN_FORKNUM))
		return NULL;
	buffer = ReadBufferWithoutRelcache(files, MAIN_FORKNUM, block, RBM_NORMAL, NULL, true);
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	page = BufferGetPage(buffer);
	id = offset <= PageGetMaxOffsetNumber(page) ? PageGetItemId(page, offset) : NULL;
	if (id != NULL && ItemIdIsNormal(id))
	{
		HeapTupleHeader tuple = (HeapTupleHeader) PageGetItem(page, id);
		const FormData_pg_class *row = (FormData_pg_class *) ((char *) tuple + tuple->t_hoff);

		if (ItemIdGetLength(id) >= tuple->t_hoff + sizeof(FormData_pg_class) &&
			row->relpersistence != RELPERSISTENCE_TEMP && (entry = add_entry(database)) != NULL)
		{
			memcpy(entry->u.bytes, row, ROW_PREFIX_SIZE);
			entry->kind = row->relkind;
			ItemPointerSet(&entry->tid, block, offset);
		}
	}
	UnlockReleaseBuffer(buffer);
	return entry;
}

/*
 * Apply an update of pg_class to the remembered rows.  "old" and "block" are the blocks of the old
 * and new tuple.  "relation" is the relation for which the transaction has just created files, or
 * InvalidOid if unknown; it is used when the old tuple cannot be found.
 */
void
pgq_relnames_on_class_update(XLogReaderState *record, Oid database, BlockNumber old,
							 BlockNumber block, Oid relation)
{
	const xl_heap_update *update = (xl_heap_update *) XLogRecGetData(record);
	RelnameEntry *entry = find_entry_by_tid(database, old, update->old_offnum);
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = get_new_tuple_data(record, true, update->new_offnum, &page, &from, &length);

	if (entry == NULL)
		entry = add_entry_from_catalog(record, database, old, update->old_offnum);

	/* The old tuple is not needed if the record contains all the columns that we keep. */
	if (entry == NULL && bytes != NULL && from == 0 && length >= ROW_PREFIX_SIZE)
		entry = add_entry(database);
	else if (entry == NULL && bytes != NULL && OidIsValid(relation) &&
			 from <= ROW_PREFIX_SIZE - sizeof(Oid) && from + length >= ROW_PREFIX_SIZE)
	{
		Oid			files;

		memcpy(&files, bytes + ROW_PREFIX_SIZE - sizeof(Oid) - from, sizeof(files));
		add_filenode_entry(database, relation, files);
	}
	if (entry == NULL || bytes == NULL)
		return;

	/* Keep the old version, which becomes current again if the transaction aborts. */
	if (ItemPointerIsValid(&entry->tid))
	{
		const RelnameEntry *before = entry;

		entry = add_entry(database);
		if (entry == NULL)
			return;
		*entry = *before;
	}
	entry->xid = XLogRecGetXid(record);
	ItemPointerSet(&entry->tid, block, update->new_offnum);
	if (from < ROW_PREFIX_SIZE)
		memcpy(entry->u.bytes + from, bytes, Min(length, ROW_PREFIX_SIZE - from));
}

/*
 * Return the newest relfilenode of the relation that had relfilenode "files", or InvalidOid if it
 * has no other.
 */
static Oid
find_successor_filenode(Oid database, Oid files)
{
	Oid			relation = InvalidOid;
	Oid			newest = InvalidOid;

	for (int i = 0; i < entry_count; i++)
	{
		const RelnameEntry *entry = &entries[i];

		if (entry->database != database || entry->kind == KIND_SCHEMA)
			continue;

		/*
		 * Take the first relation that had this relfilenode.  A later entry with it may be the
		 * transient table to which a rewrite hands the old files before dropping them.
		 */
		if (!OidIsValid(relation) && entry->u.row.relfilenode == files)
			relation = entry->u.row.oid;
		if (OidIsValid(relation) && entry->u.row.oid == relation)
			newest = entry->u.row.relfilenode;
	}
	return newest == files ? InvalidOid : newest;
}

/*
 * Return true if the relation that owned these dropped files has newer files that survive the
 * commit, meaning that the relation itself was not dropped.
 */
bool
pgq_relnames_is_rewrite_not_drop(const xl_xact_parsed_commit *commit,
								 const PgqRelFileLocator *files)
{
	Oid			newest =
		find_successor_filenode(pgq_locator_database(files), pgq_locator_relnumber(files));

	for (int i = 0; i < commit->nrels && OidIsValid(newest); i++)
	{
		if (pgq_locator_relnumber(&pgq_commit_dropped_locators(commit)[i]) == newest)
			return false;
	}
	return OidIsValid(newest);
}

/*
 * Invalidate the row versions written by an aborted transaction or subtransaction.
 */
void
pgq_relnames_invalidate_aborted_rows(TransactionId xid)
{
	for (int i = 0; i < entry_count; i++)
	{
		if (entries[i].xid == xid)
			entries[i].database = InvalidOid;
	}
}

/*
 * SQL function quorum.get_tables_since(): return the entries collected by this session's last call
 * of quorum.accidents(), as (database, relation, filenode, schema, name, kind).
 */
Datum
pgq_get_tables_since(PG_FUNCTION_ARGS)
{
	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < entry_count; i++)
	{
		const RelnameEntry *entry = &entries[i];
		PgqRow		row = {0};

		pgq_row_add(&row, ObjectIdGetDatum(entry->database), true);
		pgq_row_add(&row, ObjectIdGetDatum(entry->u.row.oid), true);
		pgq_row_add(&row, ObjectIdGetDatum(entry->u.row.relfilenode), true);
		pgq_row_add(&row, ObjectIdGetDatum(entry->u.row.relnamespace), true);
		pgq_row_add_raw_text(&row, NameStr(entry->u.row.relname));
		pgq_row_add_text(&row, entry->kind != 0 ? (char[]) {entry->kind, '\0'} : "");
		pgq_row_emit(&row, fcinfo);
	}
	return (Datum) 0;
}
