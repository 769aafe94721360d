/*
 * locale_and_wal_level.c
 *	  Check that this host has the locales and the wal_level needed to replace the leader.
 *
 * Replication copies neither of them.  A standby in a slim container image without locales streams
 * normally, but after its promotion no client could open the database.  A standby with wal_level =
 * replica would reject the leader's logical replication clients.  The maintenance worker runs the
 * checks and stores the results in shared memory.
 */
#include "postgres.h"

#include <locale.h>

#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xlog.h"
#include "catalog/pg_control.h"
#include "catalog/pg_database.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

#include "base/compat.h"
#include "health.h"
#include "wal/controlfile.h"

/* The header below would include the ICU headers, which may not be installed. */
#undef USE_ICU
#include "utils/pg_locale.h"

/*
 * Return true if this host lacks the locale for the category LC_COLLATE or LC_CTYPE.  We
 * test it as CREATE DATABASE does, because newlocale() rejects some names that setlocale() accepts.
 *
 * A name with a slash is a path.  Its creator can choose one that exists only for a while, so its
 * absence says nothing about this host.
 */
bool
pgq_health_locale_is_missing(int category, const char *name)
{
	errno = 0;
	return strchr(name, '/') == NULL && !check_locale(category, name, NULL) && errno != ENOMEM;
}

/*
 * Return true if the database needs a locale that this host lacks, and copy the locale's name into
 * "locale", truncated to NAMEDATALEN bytes.  "tuple" is the database's pg_database row.
 */
static bool
find_missing_locale(HeapTuple tuple, char *locale)
{
	static const struct
	{
		int			column;
		int			category;
	}			parts[] = {
		{Anum_pg_database_datcollate, LC_COLLATE},
		{Anum_pg_database_datctype, LC_CTYPE}
	};

	for (int i = 0; i < (int) lengthof(parts); i++)
	{
		bool		null;
		Datum		value = SysCacheGetAttr(DATABASEOID, tuple, parts[i].column, &null);
		const char *name;

		if (null || (!PGQ_NEEDS_COLLATE && parts[i].category == LC_COLLATE &&
					 ((Form_pg_database) GETSTRUCT(tuple))->datlocprovider != 'c'))
			continue;
		name = TextDatumGetCString(value);
		if (pgq_health_locale_is_missing(parts[i].category, name))
		{
			strlcpy(locale, name, NAMEDATALEN);
			return true;
		}
	}
	return false;
}

/*
 * Publish whether this standby's wal_level is lower than the leader's, which pg_control records.
 * Any level that permits logical slots is sufficient.
 */
static void
check_wal_level_against_leader(void)
{
	ControlFileData control;

	pg_atomic_write_u32(&pgq_health_shared->wal_level_too_low, RecoveryInProgress() &&
						pgq_controlfile_read(DataDir, &control) &&
						wal_level < Min(control.wal_level, PGQ_LOGICAL_WAL_LEVEL));
}

/*
 * Check wal_level and the locales of all databases that allow connections, and publish the results.
 * Logs a WARNING when it finds a new unusable database, and records a wrong collation version as
 * damage.  Must be called in a transaction; reads only shared catalogs.
 */
void
pgq_health_check_wal_level_and_locales(void)
{
	char		unusable[NAMEDATALEN] = "";
	char		locale[NAMEDATALEN] = "";
	Relation	catalog;
	TableScanDesc scan;
	HeapTuple	tuple;
	bool		changed;

	if (pgq_health_shared == NULL)
		return;
	check_wal_level_against_leader();
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	scan = table_beginscan_catalog(catalog, 0, NULL);
	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_database database = (Form_pg_database) GETSTRUCT(tuple);

		if (!database->datallowconn)
			continue;
		if (unusable[0] == '\0' && find_missing_locale(tuple, locale))
			strlcpy(unusable, NameStr(database->datname), sizeof(unusable));
		pgq_collation_check_database(tuple);
	}
	table_endscan(scan);
	table_close(catalog, AccessShareLock);

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	changed = strcmp(pgq_health_shared->unusable_database, unusable) != 0;
	strlcpy(pgq_health_shared->unusable_database, unusable, NAMEDATALEN);
	strlcpy(pgq_health_shared->missing_locale, unusable[0] != '\0' ? locale : "", sizeof(locale));
	LWLockRelease(pgq_shared->lock);
	if (changed && unusable[0] != '\0')
		ereport(WARNING,
				(errmsg("quorum: database \"%s\" cannot be opened because locale \"%s\" is not "
						"installed on this host",
						unusable, locale),
				 errdetail("Other members are preferred over this one when a leader is elected."),
				 errhint("Install the locale, as on the host of the leader, and restart this server.")));
}

/*
 * Return the results of the last pgq_health_check_wal_level_and_locales() as QUORUM_DEGRADED_*
 * flags.
 */
QuorumDegradation
pgq_health_wal_level_and_locale_problems(void)
{
	if (pgq_health_shared == NULL)
		return 0;

	/* We read without the lock.  A concurrent update is simply noticed by the next call. */
	return (pgq_health_shared->unusable_database[0] != '\0' ? QUORUM_DEGRADED_DATABASE : 0) |
		(pg_atomic_read_u32(&pgq_health_shared->wal_level_too_low) != 0 ? QUORUM_DEGRADED_SETTINGS :
		 0);
}
