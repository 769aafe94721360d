/*
 * app_lease_table.c
 *	  Read and write the rows of quorum.lease_tokens.
 *
 * The table is accessed directly rather than through SQL.  The user's search_path, triggers and
 * rules thus have no effect, and callers need no privileges on the table.
 *
 * A row is protected by a heavyweight lock on the lease name, not by a row lock.  A transaction
 * that checks a lease at commit can take that lock in share mode without writing anything, and
 * holds it until the commit has finished, including the wait for the quorum.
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

/* Upper limit on lock_timeout while waiting for another session to unlock a lease name. */
#define MAX_LOCK_TIMEOUT_MS	10000

/* Attribute numbers of quorum.lease_tokens. */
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

/*
 * Initialize a PgqAppLeaseRow for the given name, without reading the table.  The name is not
 * copied.
 */
void
pgq_app_lease_row_init(PgqAppLeaseRow *row, const char *name)
{
	*row = (PgqAppLeaseRow) {.name = name, .key = make_lease_key(name)};
}

/*
 * Build the lock tag for a lease name.  pg_locks shows it as an object lock whose classid is the
 * table.  Only 32 bits of the name's hash are used; a collision merely causes extra waiting.
 */
static LOCKTAG
make_name_locktag(const PgqAppLeaseRow *row)
{
	LOCKTAG		tag;

	SET_LOCKTAG_OBJECT(tag, MyDatabaseId, RelationGetRelid(row->table), (uint32) row->key.name_hash,
					   0);
	return tag;
}

/* Return the OID of a table or index in schema quorum.  Raises an error if it does not exist. */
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

/*
 * Extract the token, holder and TTL from row->tuple.  If row->name is NULL, the key is also
 * computed from the tuple.
 */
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
 * Read the row for a name.  If the caller has locked the name, no other session can be writing it,
 * so SnapshotSelf sees the current version, even if the transaction's own snapshot is older.
 */
static void
read_row(PgqAppLeaseRow *row, Snapshot snapshot)
{
	ScanKeyData key;
	SysScanDesc scan;

	ScanKeyInit(&key, COLUMN_NAME, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum(row->name));
	scan = systable_beginscan(row->table, lookup_relation_oid(INDEX), true, snapshot, 1, &key);
	row->tuple = systable_getnext(scan);
	if (HeapTupleIsValid(row->tuple))
	{
		row->tuple = heap_copytuple(row->tuple);
		read_columns(row);
	}
	systable_endscan(scan);
}

/*
 * Return the largest token that was replicated from another cluster, or 0 if there is none.  It is
 * stored in the row with the empty name (see app_lease_logical_apply.c).  Subscriptions write that
 * row without locking the name, so we read it with an MVCC snapshot.  row->table must be open.
 */
int64
pgq_app_lease_max_replicated_token(const PgqAppLeaseRow *row)
{
	PgqAppLeaseRow floor = {.name = "", .table = row->table};

	read_row(&floor, NULL);
	return floor.key.token;
}

/*
 * Open the table, lock the name, and read its current row regardless of the transaction's snapshot.
 * Use ExclusiveLock to modify the row, or ShareLock to keep others from doing so.  Raises a lock
 * timeout error after lock_timeout or MAX_LOCK_TIMEOUT_MS, whichever is shorter.
 */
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
	read_row(row, SnapshotSelf);
}

/*
 * Open the table, lock the name and read its current row, without waiting for the name's lock.  If
 * another session holds a conflicting lock, closes the table and returns false.
 */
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
	read_row(row, SnapshotSelf);
	return true;
}

/*
 * Load the leases that previous leaders granted in this database into shared memory, so that they
 * count toward PGQ_APP_LEASE_MAX.  Does nothing if that was already done.  row->table must be open.
 *
 * The names are not locked.  At worst, a lease that is released concurrently occupies an entry
 * until its TTL expires.
 */
void
pgq_app_lease_load_db_into_shmem_once(const PgqAppLeaseRow *row)
{
	PgqAppLeaseRow other = {.table = row->table};
	SysScanDesc scan;

	if (pgq_app_lease_db_is_loaded_in_shmem(MyDatabaseId))
		return;
	scan = systable_beginscan(row->table, InvalidOid, false, SnapshotSelf, 0, NULL);
	while (HeapTupleIsValid(other.tuple = systable_getnext(scan)))
	{
		CHECK_FOR_INTERRUPTS();
		read_columns(&other);
		if (other.held)
			pgq_app_lease_add_previous_leader_entry(&other.key, other.ttl_us);
	}
	systable_endscan(scan);
	pgq_app_lease_mark_db_loaded_in_shmem(MyDatabaseId);
}

/*
 * Release the lock on the name and close the table.  Must not be used after writing the row, which
 * requires the lock until the end of the transaction.
 */
void
pgq_app_lease_row_unlock(PgqAppLeaseRow *row, LOCKMODE mode)
{
	LOCKTAG		tag = make_name_locktag(row);

	(void) LockRelease(&tag, mode, false);
	table_close(row->table, RowExclusiveLock);
	row->table = NULL;
}

/*
 * Close the table, but keep the lock on the name until the end of the transaction.
 */
void
pgq_app_lease_row_close_keep_lock(PgqAppLeaseRow *row)
{
	table_close(row->table, NoLock);
	row->table = NULL;
}

/*
 * Return true if the token is the newest one for the name, and has neither been released nor
 * expired.  The caller must have locked the name.
 */
bool
pgq_app_lease_row_is_held_by(const PgqAppLeaseRow *row, int64 token)
{
	return row->held && row->key.token == token &&
		pgq_now_mono() < pgq_app_lease_expiry_time(&row->key, row->ttl_us);
}

/*
 * Insert or update the row for a name and close the table.  A NULL holder marks the lease as
 * released.  The caller must hold ExclusiveLock on the name, which is kept until the end of the
 * transaction.
 */
void
pgq_app_lease_row_upsert_and_close(PgqAppLeaseRow *row, int64 token, int64 ttl_us,
								   const char *holder)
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
