/*
 * role_settings_scan.c
 *	  Read pg_db_role_setting before the session has selected a database.
 *
 * The proxy needs the settings of a role and a database during authentication.  PostgreSQL cannot
 * open pg_db_role_setting at that point, because the catalog's description is in the pg_class of a
 * database.  We therefore read its pages directly, as CREATE DATABASE reads the pg_class of its
 * template.  The maintenance worker has no database either.  Runs inside a transaction.
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/heapam.h"
#include "access/heaptoast.h"
#include "access/htup_details.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_tablespace.h"
#include "catalog/pg_type.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/smgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/relmapper.h"
#include "utils/snapmgr.h"

#include "compat.h"
#include "role_settings_scan.h"

/* A row of pg_db_role_setting and a row of its TOAST table have the same physical layout. */
typedef struct RawRow
{
	uint32		key[2];			/* setdatabase and setrole, or chunk_id and chunk_seq */
	char		value[FLEXIBLE_ARRAY_MEMBER];	/* setconfig or chunk_data, a varlena */
} RawRow;

/* Selects rows by their two keys. */
typedef bool (*RowFilter) (const uint32 *key, const uint32 *wanted);

/* Append copies of the visible rows of one page that pass the filter.  The buffer is locked. */
static List *
append_page_rows(List *rows, Oid catalog, Buffer buffer, Snapshot snapshot, RowFilter filter,
				 const uint32 *wanted)
{
	Page		page = BufferGetPage(buffer);
	OffsetNumber last = PageGetMaxOffsetNumber(page);

	for (OffsetNumber offset = FirstOffsetNumber; offset <= last; offset++)
	{
		ItemId		item = PageGetItemId(page, offset);
		HeapTupleData tuple = {.t_tableOid = catalog};

		if (!ItemIdIsNormal(item))
			continue;
		ItemPointerSet(&tuple.t_self, BufferGetBlockNumber(buffer), offset);
		tuple.t_data = (HeapTupleHeader) PageGetItem(page, item);
		tuple.t_len = ItemIdGetLength(item);
		if (!HeapTupleHasNulls(&tuple) && filter(((RawRow *) GETSTRUCT(&tuple))->key, wanted) &&
			HeapTupleSatisfiesVisibility(&tuple, snapshot, buffer))
			rows = lappend(rows, GETSTRUCT(heap_copytuple(&tuple)));
	}
	return rows;
}

/* Return the visible rows of a shared catalog that pass the filter, as a list of RawRow. */
static List *
scan_shared_catalog(Oid catalog, Snapshot snapshot, RowFilter filter, const uint32 *wanted)
{
	PgqRelFileLocator locator = {GLOBALTABLESPACE_OID, InvalidOid, InvalidOid};
	BlockNumber blocks;
	List	   *rows = NIL;

	LockRelationOid(catalog, AccessShareLock);
	pgq_locator_relnumber(&locator) = pgq_shared_catalog_relfilenumber(catalog);
	blocks = smgrnblocks(pgq_smgropen_permanent(locator), MAIN_FORKNUM);
	for (BlockNumber block = 0; block < blocks; block++)
	{
		Buffer		buffer = ReadBufferWithoutRelcache(locator, MAIN_FORKNUM, block, RBM_NORMAL,
													   NULL, true);

		LockBuffer(buffer, BUFFER_LOCK_SHARE);
		rows = append_page_rows(rows, catalog, buffer, snapshot, filter, wanted);
		UnlockReleaseBuffer(buffer);
	}
	UnlockRelationOid(catalog, AccessShareLock);
	return rows;
}

static bool
is_chunk_of_value(const uint32 *key, const uint32 *wanted)
{
	return key[0] == wanted[0];
}

/* Assemble a value that is stored out of line.  The result may still be compressed. */
static struct varlena *
fetch_toasted_value(const char *stored, Snapshot snapshot)
{
	struct varatt_external pointer;
	struct varlena *value;
	Size		size;
	Size		fetched = 0;
	List	   *chunks;

	VARATT_EXTERNAL_GET_POINTER(pointer, stored);
	size = VARATT_EXTERNAL_GET_EXTSIZE(pointer);
	value = palloc(VARHDRSZ + size);

	/* VARATT_EXTERNAL_IS_COMPRESSED() mixes signed and unsigned values, of which clang warns. */
	if (VARHDRSZ + size < (Size) pointer.va_rawsize)
		SET_VARSIZE_COMPRESSED(value, VARHDRSZ + size);
	else
		SET_VARSIZE(value, VARHDRSZ + size);
	chunks = scan_shared_catalog(pointer.va_toastrelid, snapshot, is_chunk_of_value,
								 &pointer.va_valueid);
	foreach_ptr(RawRow, chunk, chunks)
	{
		Size		offset = (Size) chunk->key[1] * TOAST_MAX_CHUNK_SIZE;
		Size		length = VARSIZE_ANY_EXHDR(chunk->value);

		if (offset + length > size)
			break;
		memcpy(VARDATA(value) + offset, VARDATA_ANY(chunk->value), length);
		fetched += length;
	}
	if (fetched != size)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("missing chunk for toast value %u in pg_db_role_setting",
						pointer.va_valueid)));
	return value;
}

static bool
applies_to_login(const uint32 *key, const uint32 *wanted)
{
	return (key[0] == InvalidOid || key[0] == wanted[0] || wanted[0] == PGQ_ANY_OID) &&
		(key[1] == InvalidOid || key[1] == wanted[1] || wanted[1] == PGQ_ANY_OID);
}

/*
 * Call "callback" for each setting that ALTER ROLE or ALTER DATABASE has stored for a login of this
 * role to this database, in no particular order.  Either OID may be InvalidOid.  "source" tells the
 * precedence of the setting.  Works before a database is selected, and leaves no lock behind.
 */
void
pgq_role_settings_scan(Oid role, Oid database, PgqRoleSettingCallback callback, void *arg)
{
	const uint32 wanted[] = {database, role};
	Snapshot	snapshot;
	List	   *rows;

	LockRelationOid(DbRoleSettingRelationId, AccessShareLock);
	snapshot = RegisterSnapshot(GetCatalogSnapshot(DbRoleSettingRelationId));
	rows = scan_shared_catalog(DbRoleSettingRelationId, snapshot, applies_to_login, wanted);
	foreach_ptr(RawRow, row, rows)
	{
		Datum		array = VARATT_IS_EXTERNAL_ONDISK(row->value) ?
			PointerGetDatum(fetch_toasted_value(row->value, snapshot)) :
			PointerGetDatum(row->value);
		GucSource	source = OidIsValid(row->key[1]) ?
			(OidIsValid(row->key[0]) ? PGC_S_DATABASE_USER : PGC_S_USER) :
			(OidIsValid(row->key[0]) ? PGC_S_DATABASE : PGC_S_GLOBAL);
		Datum	   *items;
		int			count;

		deconstruct_array(DatumGetArrayTypeP(array), TEXTOID, -1, false, TYPALIGN_INT, &items, NULL,
						  &count);
		for (int i = 0; i < count; i++)
		{
			char	   *name;
			char	   *value;

			ParseLongOption(TextDatumGetCString(items[i]), &name, &value);
			if (value != NULL)
				callback(name, value, source, arg);
		}
	}
	UnregisterSnapshot(snapshot);
	UnlockRelationOid(DbRoleSettingRelationId, AccessShareLock);
}
