/*
 * app_lease_table.c
 *	  Reads and writes the row of a name in quorum.lease_tokens, under the lock of that name.
 *
 * The table is read and written without SQL: no search path, trigger or rule of a user comes
 * into it, and an ordinary role needs no rights on it.
 *
 * The lock is one of PostgreSQL's lock manager and not that of the row: who checks a lease at
 * commit shares it, writes nothing, and lets go of it when the commit is over, whatever the
 * quorum took.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "app_lease.h"

#define SCHEMA	"quorum"
#define TABLE	"lease_tokens"
#define INDEX	"lease_tokens_pkey"

/* Statements and commits of others that take longer than this to let a name go end the wait. */
#define MAX_LOCK_TIMEOUT_MS	10000

/* The columns, in their order. */
enum
{
	COLUMN_NAME = 1,
	COLUMN_TOKEN,
	COLUMN_HOLDER,
	COLUMN_TTL,
	COLUMN_SINCE,
	COLUMNS = COLUMN_SINCE
};

static PgqAppLeaseKey
make_lease_key(const char *name)
{
	return (PgqAppLeaseKey) {
		.name_hash = hash_bytes_extended((const unsigned char *) name, (int) strlen(name), 0),
		.database = MyDatabaseId
	};
}

void
pgq_app_lease_row_init(PgqAppLeaseRow *row, const char *name)
{
	*row = (PgqAppLeaseRow) {.name = name, .key = make_lease_key(name)};
}

/* Shown in pg_locks as an object of the table.  Two names may share one: then they wait longer. */
static LOCKTAG
make_name_locktag(const PgqAppLeaseRow *row)
{
	LOCKTAG		tag;

	SET_LOCKTAG_OBJECT(tag, MyDatabaseId, RelationGetRelid(row->table), (uint32) row->key.name_hash, 0);
	return tag;
}

static Oid
lookup_relation_oid(const char *name)
{
	Oid			oid = get_relname_relid(name, get_namespace_oid(SCHEMA, false));

	if (!OidIsValid(oid))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation \"%s.%s\" does not exist", SCHEMA, name)));
	return oid;
}

static void
read_columns(PgqAppLeaseRow *row)
{
	Datum		values[COLUMNS];
	bool		nulls[COLUMNS];

	heap_deform_tuple(row->tuple, RelationGetDescr(row->table), values, nulls);
	if (row->name == NULL)
	{
		char	   *name = TextDatumGetCString(values[COLUMN_NAME - 1]);

		row->key = make_lease_key(name);
		pfree(name);
	}
	row->key.token = DatumGetInt64(values[COLUMN_TOKEN - 1]);
	row->held = !nulls[COLUMN_HOLDER - 1];
	row->ttl_us = DatumGetIntervalP(values[COLUMN_TTL - 1])->time;
}

/*
 * Nobody else writes the row now, so SnapshotSelf sees the one that counts, also in a transaction
 * with a snapshot of its own.
 */
static void
read_row(PgqAppLeaseRow *row)
{
	ScanKeyData key;
	SysScanDesc scan;

	ScanKeyInit(&key, COLUMN_NAME, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum(row->name));
	scan = systable_beginscan(row->table, lookup_relation_oid(INDEX), true, SnapshotSelf, 1, &key);
	row->tuple = systable_getnext(scan);
	if (HeapTupleIsValid(row->tuple))
	{
		row->tuple = heap_copytuple(row->tuple);
		read_columns(row);
	}
	systable_endscan(scan);
}

/* A subscription writes that row, without the lock of its name. */
int64
pgq_app_lease_max_replicated_token(const PgqAppLeaseRow *row)
{
	PgqAppLeaseRow	floor = {.table = row->table};
	ScanKeyData key;
	SysScanDesc scan;

	ScanKeyInit(&key, COLUMN_NAME, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum(""));
	scan = systable_beginscan(row->table, lookup_relation_oid(INDEX), true, NULL, 1, &key);
	floor.tuple = systable_getnext(scan);
	if (HeapTupleIsValid(floor.tuple))
		read_columns(&floor);
	systable_endscan(scan);
	return floor.key.token;
}

/* As if the session had that lock_timeout: an error says so when the time is up. */
void
pgq_app_lease_row_lock_and_read(PgqAppLeaseRow *row, LOCKMODE mode)
{
	int			saved_lock_timeout = LockTimeout;
	LOCKTAG		tag;

	row->table = table_open(lookup_relation_oid(TABLE), RowExclusiveLock);
	tag = make_name_locktag(row);
	if (LockTimeout <= 0 || LockTimeout > MAX_LOCK_TIMEOUT_MS)
		LockTimeout = MAX_LOCK_TIMEOUT_MS;
	PG_TRY();
	{
		(void) LockAcquire(&tag, mode, false, false);
	}
	PG_FINALLY();
	{
		LockTimeout = saved_lock_timeout;
	}
	PG_END_TRY();
	read_row(row);
}

bool
pgq_app_lease_row_try_lock_and_read(PgqAppLeaseRow *row, LOCKMODE mode)
{
	LOCKTAG		tag;

	row->table = table_open(lookup_relation_oid(TABLE), RowExclusiveLock);
	tag = make_name_locktag(row);
	if (LockAcquire(&tag, mode, false, true) == LOCKACQUIRE_NOT_AVAIL)
	{
		table_close(row->table, RowExclusiveLock);
		row->table = NULL;
		return false;
	}
	read_row(row);
	return true;
}

/*
 * Row by row: whoever gives a lease back meanwhile leaves a place taken until its time is over, at
 * worst.
 */
void
pgq_app_lease_inherit_from_table(const PgqAppLeaseRow *row)
{
	PgqAppLeaseRow	other = {.table = row->table};
	SysScanDesc scan;

	if (pgq_app_lease_is_db_inherited(MyDatabaseId))
		return;
	scan = systable_beginscan(row->table, InvalidOid, false, SnapshotSelf, 0, NULL);
	while (HeapTupleIsValid(other.tuple = systable_getnext(scan)))
	{
		CHECK_FOR_INTERRUPTS();
		read_columns(&other);
		if (other.held)
			pgq_app_lease_inherit(&other.key, other.ttl_us);
	}
	systable_endscan(scan);
	pgq_app_lease_mark_db_inherited(MyDatabaseId);
}

void
pgq_app_lease_row_unlock(PgqAppLeaseRow *row, LOCKMODE mode)
{
	LOCKTAG		tag = make_name_locktag(row);

	(void) LockRelease(&tag, mode, false);
	table_close(row->table, RowExclusiveLock);
	row->table = NULL;
}

void
pgq_app_lease_row_close_keep_lock(PgqAppLeaseRow *row)
{
	table_close(row->table, NoLock);
	row->table = NULL;
}

bool
pgq_app_lease_row_is_held_by(const PgqAppLeaseRow *row, int64 token)
{
	return row->held && row->key.token == token &&
		pgq_now_mono() < pgq_app_lease_expiry_time(&row->key, row->ttl_us);
}

void
pgq_app_lease_row_write(PgqAppLeaseRow *row, int64 token, int64 ttl_us, const char *holder)
{
	Datum		values[COLUMNS];
	bool		nulls[COLUMNS] = {false};
	Interval	ttl = {.time = ttl_us};
	HeapTuple	tuple;

	values[COLUMN_NAME - 1] = CStringGetTextDatum(row->name);
	values[COLUMN_TOKEN - 1] = Int64GetDatum(token);
	values[COLUMN_HOLDER - 1] = holder != NULL ? CStringGetTextDatum(holder) : (Datum) 0;
	nulls[COLUMN_HOLDER - 1] = holder == NULL;
	values[COLUMN_TTL - 1] = IntervalPGetDatum(&ttl);
	values[COLUMN_SINCE - 1] = TimestampTzGetDatum(GetCurrentTimestamp());

	tuple = heap_form_tuple(RelationGetDescr(row->table), values, nulls);
	if (row->tuple != NULL)
		CatalogTupleUpdate(row->table, &row->tuple->t_self, tuple);
	else
		CatalogTupleInsert(row->table, tuple);
	pgq_app_lease_row_close_keep_lock(row);
}
