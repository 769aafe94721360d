/*
 * pending_relnames.c
 *	  What tables are called that were made or rewritten since the data of this late member: out of
 *	  the rows of pg_class in the WAL.
 *
 * quorum.accidents() reads the WAL and knows files; the catalogs here are hours old.  A record of
 * an update has only the bytes of the row that have changed, so the beginning of each row is kept,
 * with the place where it stands.  That of an older table is still in pg_class here.
 *
 * Memory is bounded by TABLES_MAX.  Those behind it have no names.  Temporary tables need none.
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

#define TABLES_MAX	4096
#define KIND_SCHEMA	'n'			/* no relation has it */
#define NO_SESSION	(-1)		/* whose temporary table it is; the name differs by release */
#define KEPT		(offsetof(FormData_pg_class, relfilenode) + sizeof(Oid))

/* A version of a row; the newest one of a table counts. */
typedef struct Table
{
	Oid			database;		/* invalid = it was rolled back */
	TransactionId xid;			/* has made it */
	ItemPointerData at;			/* invalid = the row is gone */
	char		kind;			/* 0 = not known */
	union
	{
		FormData_pg_class row;	/* KEPT bytes of it */
		char		bytes[KEPT];
	}			u;
} Table;

static Table *tables = NULL;
static int	table_count = 0;

/* As the catalogs of this server know it, which are older than the WAL. */
void
pgq_catalog_files(Oid database, Oid *pg_class, Oid *pg_type)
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
pgq_tables_since_begin(void)
{
	if (tables == NULL)
		tables = MemoryContextAlloc(TopMemoryContext, TABLES_MAX * sizeof(Table));
	table_count = 0;
}

/* VACUUM FULL of pg_class: later changes of these rows are not seen. */
void
pgq_tables_since_moved(Oid database)
{
	for (int i = 0; i < table_count; i++)
	{
		if (tables[i].database == database)
			ItemPointerSetInvalid(&tables[i].at);
	}
}

static Table *
find_at(Oid database, BlockNumber block, OffsetNumber offset)
{
	for (int i = table_count - 1; i >= 0; i--)
	{
		if (tables[i].database == database && ItemPointerIsValid(&tables[i].at) &&
			ItemPointerGetBlockNumber(&tables[i].at) == block &&
			ItemPointerGetOffsetNumber(&tables[i].at) == offset)
			return &tables[i];
	}
	return NULL;
}

/* NULL when there is no room. */
static Table *
add(Oid database)
{
	Table	   *table = table_count < TABLES_MAX ? &tables[table_count++] : NULL;

	if (table == NULL)
		return NULL;
	memset(table, 0, sizeof(*table));
	table->database = database;
	ItemPointerSetInvalid(&table->at);
	return table;
}

/*
 * The bytes that a record has of a new row, from *from on.  As heap_xlog_update() reads them: in
 * front of the header stands how much the new row has in common with the old one.
 */
static const char *
new_bytes(XLogReaderState *record, bool update, OffsetNumber offset, PGAlignedBlock *page,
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
note_files(Oid database, Oid relation, Oid files)
{
	Table	   *table = add(database);

	if (table == NULL)
		return;
	table->u.row.oid = relation;
	table->u.row.relfilenode = files;
}

void
pgq_tables_since_insert(XLogReaderState *record, Oid database, BlockNumber block)
{
	OffsetNumber offset = ((xl_heap_insert *) XLogRecGetData(record))->offnum;
	Table	   *before = find_at(database, block, offset);
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = new_bytes(record, false, offset, &page, &from, &length);
	Table	   *table;
	unsigned int rewritten;

	/* of a transaction that was rolled back */
	if (before != NULL)
		ItemPointerSetInvalid(&before->at);
	table = bytes != NULL && length > offsetof(FormData_pg_class, relkind) &&
		bytes[offsetof(FormData_pg_class, relpersistence)] != RELPERSISTENCE_TEMP ?
		add(database) : NULL;
	if (table == NULL)
		return;
	memcpy(table->u.bytes, bytes, KEPT);
	table->xid = XLogRecGetXid(record);
	table->kind = bytes[offsetof(FormData_pg_class, relkind)];
	ItemPointerSet(&table->at, block, offset);

	/* while a table is rewritten its new files belong to another one, whose name has its number */
	if (sscanf(NameStr(table->u.row.relname), "pg_temp_%u", &rewritten) == 1)
		note_files(database, rewritten, table->u.row.relfilenode);
}

/* Its rows begin like those of pg_class: with a number and a name. */
void
pgq_tables_since_schema(XLogReaderState *record, Oid database)
{
	OffsetNumber offset = ((xl_heap_insert *) XLogRecGetData(record))->offnum;
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = new_bytes(record, false, offset, &page, &from, &length);
	Table	   *schema = NULL;

	if (bytes != NULL && length >= offsetof(FormData_pg_class, relnamespace))
		schema = add(database);
	if (schema == NULL)
		return;
	memcpy(schema->u.bytes, bytes, offsetof(FormData_pg_class, relnamespace));
	schema->kind = KIND_SCHEMA;
}

/*
 * The row that this record changes, as replay has left it; NULL = it is not there.  What was
 * replayed before the WAL that counts may be elsewhere by now.
 */
static Table *
add_old(XLogReaderState *record, Oid database, BlockNumber block, OffsetNumber offset)
{
	PgqRelFileLocator	files;
	SMgrRelation relation;
	Table	   *table = NULL;
	Buffer		buffer;
	Page		page;
	ItemId		id;

	XLogRecGetBlockTag(record, 0, &files, NULL, NULL);
	relation = smgropen(files, NO_SESSION);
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
			row->relpersistence != RELPERSISTENCE_TEMP && (table = add(database)) != NULL)
		{
			memcpy(table->u.bytes, row, KEPT);
			table->kind = row->relkind;
			ItemPointerSet(&table->at, block, offset);
		}
	}
	UnlockReleaseBuffer(buffer);
	return table;
}

void
pgq_tables_since_update(XLogReaderState *record, Oid database, BlockNumber old, BlockNumber block,
						Oid relation)
{
	const xl_heap_update *update = (xl_heap_update *) XLogRecGetData(record);
	Table	   *table = find_at(database, old, update->old_offnum);
	PGAlignedBlock page;
	Size		from;
	Size		length;
	const char *bytes = new_bytes(record, true, update->new_offnum, &page, &from, &length);

	if (table == NULL)
		table = add_old(record, database, old, update->old_offnum);

	/* a whole row is as good as a new one */
	if (table == NULL && bytes != NULL && from == 0 && length >= KEPT)
		table = add(database);
	else if (table == NULL && bytes != NULL && OidIsValid(relation) &&
			 from <= KEPT - sizeof(Oid) && from + length >= KEPT)
	{
		Oid			files;

		memcpy(&files, bytes + KEPT - sizeof(Oid) - from, sizeof(files));
		note_files(database, relation, files);
	}
	if (table == NULL || bytes == NULL)
		return;

	/* the old version counts again if this transaction is rolled back */
	if (ItemPointerIsValid(&table->at))
	{
		const Table *before = table;

		table = add(database);
		if (table == NULL)
			return;
		*table = *before;
	}
	table->xid = XLogRecGetXid(record);
	ItemPointerSet(&table->at, block, update->new_offnum);
	if (from < KEPT)
		memcpy(table->u.bytes + from, bytes, Min(length, KEPT - from));
}

/* Of the table that had these; invalid = it has no others. */
static Oid
newest_files(Oid database, Oid files)
{
	Oid			relation = InvalidOid;
	Oid			now = InvalidOid;

	for (int i = 0; i < table_count; i++)
	{
		const Table *table = &tables[i];

		if (table->database != database || table->kind == KIND_SCHEMA)
			continue;

		/* a table that is rewritten gives them to another one, which is dropped with them */
		if (!OidIsValid(relation) && table->u.row.relfilenode == files)
			relation = table->u.row.oid;
		if (OidIsValid(relation) && table->u.row.oid == relation)
			now = table->u.row.relfilenode;
	}
	return now == files ? InvalidOid : now;
}

bool
pgq_tables_since_rewrites(const xl_xact_parsed_commit *commit, const PgqRelFileLocator *files)
{
	Oid			now = newest_files(pgq_locator_database(files), pgq_locator_relnumber(files));

	for (int i = 0; i < commit->nrels && OidIsValid(now); i++)
	{
		if (pgq_locator_relnumber(&pgq_commit_dropped_locators(commit)[i]) == now)
			return false;
	}
	return OidIsValid(now);
}

void
pgq_tables_since_abort(TransactionId xid)
{
	for (int i = 0; i < table_count; i++)
	{
		if (tables[i].xid == xid)
			tables[i].database = InvalidOid;
	}
}

/* quorum.get_tables_since(): database, relation, filenode, schema, name, kind */
Datum
pgq_get_tables_since(PG_FUNCTION_ARGS)
{
	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < table_count; i++)
	{
		const Table *table = &tables[i];
		PgqRow		row = {0};

		pgq_row_add(&row, ObjectIdGetDatum(table->database), true);
		pgq_row_add(&row, ObjectIdGetDatum(table->u.row.oid), true);
		pgq_row_add(&row, ObjectIdGetDatum(table->u.row.relfilenode), true);
		pgq_row_add(&row, ObjectIdGetDatum(table->u.row.relnamespace), true);
		pgq_row_text(&row, NameStr(table->u.row.relname));
		pgq_row_text(&row, table->kind != 0 ? (char[]) {table->kind, '\0'} : "");
		pgq_row_put(&row, fcinfo);
	}
	return (Datum) 0;
}
