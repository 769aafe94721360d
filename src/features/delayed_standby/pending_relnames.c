/*
 * pending_relnames.c
 *	  What tables are called that were made or rewritten since the data of this late member: out of
 *	  the rows of pg_class in the WAL.
 *
 * quorum.accidents() reads the WAL and knows files; the catalogs here are hours old.  A record of
 * an update has only the bytes of the row that have changed, so the beginning of each row is kept,
 * with the place where it stands.  That of an older table is still in pg_class here.
 *
 * Memory is bounded by ENTRIES_MAX.  Those behind it have no names.  Temporary tables need none.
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
#include "delayed.h"
#include "sql/sql.h"
#include "accidents.h"

PG_FUNCTION_INFO_V1(pgq_get_tables_since);

#define ENTRIES_MAX	4096
#define KIND_SCHEMA	'n'			/* no relation has it */
#define NO_TEMP_BACKEND	(-1)		/* whose temporary table it is; the name differs by release */
#define ROW_PREFIX_SIZE		(offsetof(FormData_pg_class, relfilenode) + sizeof(Oid))

/* A version of a row; the newest one of a table counts. */
typedef struct RelnameEntry
{
	Oid			database;		/* invalid = it was rolled back */
	TransactionId xid;			/* has made it */
	ItemPointerData tid;			/* invalid = the row is gone */
	char		kind;			/* 0 = not known */
	union
	{
		FormData_pg_class row;	/* KEPT bytes of it */
		char		bytes[ROW_PREFIX_SIZE];
	}			u;
} RelnameEntry;

static RelnameEntry *entries = NULL;
static int	entry_count = 0;

/* As the catalogs of this server know it, which are older than the WAL. */
void
pgq_relnames_get_catalog_files(Oid database, Oid *pg_class, Oid *pg_type)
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

void
pgq_relnames_reset(void)
{
	if (entries == NULL)
		entries = MemoryContextAlloc(TopMemoryContext, ENTRIES_MAX * sizeof(RelnameEntry));
	entry_count = 0;
}

/* VACUUM FULL of pg_class: later changes of these rows are not seen. */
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

/* NULL when there is no room. */
static RelnameEntry *
add_entry(Oid database)
{
	RelnameEntry	   *entry = entry_count < ENTRIES_MAX ? &entries[entry_count++] : NULL;

	if (entry == NULL)
		return NULL;
	memset(entry, 0, sizeof(*entry));
	entry->database = database;
	ItemPointerSetInvalid(&entry->tid);
	return entry;
}

/*
 * The bytes that a record has of a new row, from *from on.  As heap_xlog_update() reads them: in
 * front of the header stands how much the new row has in common with the old one.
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

/* One that the catalogs here know, with other files. */
static void
add_filenode_entry(Oid database, Oid relation, Oid files)
{
	RelnameEntry	   *entry = add_entry(database);

	if (entry == NULL)
		return;
	entry->u.row.oid = relation;
	entry->u.row.relfilenode = files;
}

void
pgq_relnames_on_class_insert(XLogReaderState *record, Oid database, BlockNumber block)
{
	OffsetNumber offset = ((xl_heap_insert *) XLogRecGetData(record))->offnum;
	RelnameEntry	   *before = find_entry_by_tid(database, block, offset);
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = get_new_tuple_data(record, false, offset, &page, &from, &length);
	RelnameEntry	   *entry;
	unsigned int rewritten;

	/* of a transaction that was rolled back */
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

	/* while a table is rewritten its new files belong to another one, whose name has its number */
	if (sscanf(NameStr(entry->u.row.relname), "pg_temp_%u", &rewritten) == 1)
		add_filenode_entry(database, rewritten, entry->u.row.relfilenode);
}

/* Its rows begin like those of pg_class: with a number and a name. */
void
pgq_relnames_on_namespace_insert(XLogReaderState *record, Oid database)
{
	OffsetNumber offset = ((xl_heap_insert *) XLogRecGetData(record))->offnum;
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = get_new_tuple_data(record, false, offset, &page, &from, &length);
	RelnameEntry	   *schema = NULL;

	if (bytes != NULL && length >= offsetof(FormData_pg_class, relnamespace))
		schema = add_entry(database);
	if (schema == NULL)
		return;
	memcpy(schema->u.bytes, bytes, offsetof(FormData_pg_class, relnamespace));
	schema->kind = KIND_SCHEMA;
}

/*
 * The row that this record changes, as replay has left it; NULL = it is not there.  What was
 * replayed before the WAL that counts may be elsewhere by now.
 */
static RelnameEntry *
add_entry_from_catalog(XLogReaderState *record, Oid database, BlockNumber block, OffsetNumber offset)
{
	PgqRelFileLocator	files;
	SMgrRelation relation;
	RelnameEntry	   *entry = NULL;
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

void
pgq_relnames_on_class_update(XLogReaderState *record, Oid database, BlockNumber old, BlockNumber block,
						Oid relation)
{
	const xl_heap_update *update = (xl_heap_update *) XLogRecGetData(record);
	RelnameEntry	   *entry = find_entry_by_tid(database, old, update->old_offnum);
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = get_new_tuple_data(record, true, update->new_offnum, &page, &from, &length);

	if (entry == NULL)
		entry = add_entry_from_catalog(record, database, old, update->old_offnum);

	/* a whole row is as good as a new one */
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

	/* the old version counts again if this transaction is rolled back */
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

/* Of the table that had these; invalid = it has no others. */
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

		/* a table that is rewritten gives them to another one, which is dropped with them */
		if (!OidIsValid(relation) && entry->u.row.relfilenode == files)
			relation = entry->u.row.oid;
		if (OidIsValid(relation) && entry->u.row.oid == relation)
			newest = entry->u.row.relfilenode;
	}
	return newest == files ? InvalidOid : newest;
}

bool
pgq_relnames_is_rewrite(const xl_xact_parsed_commit *commit, const PgqRelFileLocator *files)
{
	Oid			newest = find_successor_filenode(pgq_locator_database(files), pgq_locator_relnumber(files));

	for (int i = 0; i < commit->nrels && OidIsValid(newest); i++)
	{
		if (pgq_locator_relnumber(&pgq_commit_dropped_locators(commit)[i]) == newest)
			return false;
	}
	return OidIsValid(newest);
}

void
pgq_relnames_on_abort(TransactionId xid)
{
	for (int i = 0; i < entry_count; i++)
	{
		if (entries[i].xid == xid)
			entries[i].database = InvalidOid;
	}
}

/* quorum.get_tables_since(): database, relation, filenode, schema, name, kind */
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
		pgq_row_add_text(&row, NameStr(entry->u.row.relname));
		pgq_row_add_text(&row, entry->kind != 0 ? (char[]) {entry->kind, '\0'} : "");
		pgq_row_emit(&row, fcinfo);
	}
	return (Datum) 0;
}
