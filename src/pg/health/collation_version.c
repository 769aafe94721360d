/*
 * collation_version.c
 *	  Compare the collation versions in the catalogs with those of this host's libraries.
 *
 * Replication copies indexes, but not the library that sorted them.  With another version of glibc
 * or ICU, index scans can miss rows and unique indexes can admit duplicates.
 *
 * A role can record any version for a database or collation that it creates, and can index its own
 * table with a collation whose version is outdated.  A mismatch is therefore damage only if
 * superusers own the objects (rule G10).  Otherwise quorum.check() gives a warning.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_class.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_database.h"
#include "catalog/pg_index.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "health.h"
#include "state/damage_marker_files.h"

/*
 * Compare the version in a column of the catalog row with the result of the SQL function that
 * returns the library's version for this object.  Returns a description of a mismatch, or NULL.
 */
static const char *
describe_mismatch(int cache, HeapTuple row, int column, PGFunction actual_version, Oid object)
{
	LOCAL_FCINFO(call, 1);
	bool		null;
	Datum		recorded = SysCacheGetAttr(cache, row, column, &null);
	Datum		actual;

	/* The function raises an error if the object has been dropped meanwhile. */
	if (null || !SearchSysCacheExists1(cache, ObjectIdGetDatum(object)))
		return NULL;
	InitFunctionCallInfoData(*call, NULL, 1, InvalidOid, NULL, NULL);
	call->args[0] = (NullableDatum) {ObjectIdGetDatum(object), false};
	actual = actual_version(call);
	if (call->isnull || strcmp(TextDatumGetCString(recorded), TextDatumGetCString(actual)) == 0)
		return NULL;
	return psprintf("needs version %s, the host has %s", TextDatumGetCString(recorded),
					TextDatumGetCString(actual));
}

/* Record only the first mismatch of an inspection, so that the detail does not keep changing. */
static void
record_mismatch(const char *detail)
{
	if (pg_atomic_exchange_u32(&pgq_health_shared->collation_mismatch_seen, 1) == 0 ||
		!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_COLLATION, NULL))
		pgq_damage_record(PGQ_DAMAGE_COLLATION, detail);
}

/*
 * Forget the mismatches found so far.  Called before all databases are inspected.
 */
void
pgq_collation_reset_mismatches(void)
{
	pg_atomic_write_u32(&pgq_health_shared->collation_mismatch_seen, 0);
	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	pgq_health_shared->outdated_index[0] = '\0';
	LWLockRelease(pgq_shared->lock);
}

/*
 * Check the default collation of the database in this pg_database row.  Must be called in a
 * transaction; reads only shared catalogs.
 */
void
pgq_collation_check_database(HeapTuple row)
{
	Form_pg_database database = (Form_pg_database) GETSTRUCT(row);
	const char *mismatch = !superuser_arg(database->datdba) ? NULL :
		describe_mismatch(DATABASEOID, row, Anum_pg_database_datcollversion,
						  pg_database_collation_actual_version, database->oid);

	if (mismatch != NULL)
		record_mismatch(psprintf("database \"%s\" %s", NameStr(database->datname), mismatch));
}

/* Check one collation of the index, whose pg_class row is given. */
static void
check_index_collation(Form_pg_class index, Oid collation)
{
	static Oid	last_matching = InvalidOid;
	HeapTuple	row = collation == last_matching ? NULL :
		SearchSysCacheCopy1(COLLOID, ObjectIdGetDatum(collation));
	const char *mismatch;
	const char *detail;

	if (row == NULL || !superuser_arg(((Form_pg_collation) GETSTRUCT(row))->collowner))
		return;
	mismatch = describe_mismatch(COLLOID, row, Anum_pg_collation_collversion,
								 pg_collation_actual_version, collation);
	if (mismatch == NULL)
	{
		last_matching = collation;
		return;
	}
	detail = psprintf("index \"%s\" in database \"%s\" %s", NameStr(index->relname),
					  get_database_name(MyDatabaseId), mismatch);
	if (superuser_arg(index->relowner))
		record_mismatch(detail);
	else
	{
		LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
		strlcpy(pgq_health_shared->outdated_index, detail, QUORUM_REASON_SIZE);
		pgq_health_replace_unprintable(pgq_health_shared->outdated_index);
		LWLockRelease(pgq_shared->lock);
	}
}

/*
 * Check the collations of the index in this pg_index row.  Called by the worker that inspects a
 * database.
 */
void
pgq_collation_check_index(HeapTuple row)
{
	bool		null;
	const oidvector *collations = (const oidvector *)
		DatumGetPointer(SysCacheGetAttr(INDEXRELID, row, Anum_pg_index_indcollation, &null));

	for (int i = 0; !null && i < collations->dim1; i++)
	{
		Oid			collation = collations->values[i];
		HeapTuple	index;

		if (!OidIsValid(collation) || collation == DEFAULT_COLLATION_OID)
			continue;
		index = SearchSysCacheCopy1(RELOID,
									ObjectIdGetDatum(((Form_pg_index) GETSTRUCT(row))->indexrelid));
		if (index != NULL)
			check_index_collation((Form_pg_class) GETSTRUCT(index), collation);
	}
}
