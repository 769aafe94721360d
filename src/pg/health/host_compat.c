/*
 * host_compat.c
 *	  What is not in the data, and yet has to be as on the host of the leader: locales, wal_level.
 *
 * A slim image lacks locales.  Such a member streams as well as any, and when it leads nobody can
 * open the database.  One with wal_level = replica refuses whoever reads changes from its leader.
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

static bool
is_known(int category, const char *name)
{
	locale_t	locale = newlocale(category, name, (locale_t) 0);

	if (locale == (locale_t) 0)
		return false;
	freelocale(locale);
	return true;
}

/* True: it cannot be opened. */
static bool
look_at(HeapTuple tuple, char *locale)
{
	static const struct
	{
		int			column;
		int			category;
	}			parts[] = {
		{Anum_pg_database_datcollate, LC_COLLATE_MASK},
		{Anum_pg_database_datctype, LC_CTYPE_MASK}
	};

	for (int i = 0; i < (int) lengthof(parts); i++)
	{
		bool		null;
		Datum		value = SysCacheGetAttr(DATABASEOID, tuple, parts[i].column, &null);

		if (null || (!PGQ_NEEDS_COLLATE && parts[i].category == LC_COLLATE_MASK &&
					 ((Form_pg_database) GETSTRUCT(tuple))->datlocprovider != 'c'))
			continue;
		strlcpy(locale, TextDatumGetCString(value), NAMEDATALEN);
		if (!is_known(parts[i].category, locale))
			return true;
	}
	return false;
}

/*
 * pg_control has the level at which the WAL was written that this server replays.  Who can have
 * logical slots lacks nothing.
 */
static void
compare_wal_level(void)
{
	ControlFileData control;

	pg_atomic_write_u32(&pgq_serving->less_wal, RecoveryInProgress() &&
						pgq_control_read(DataDir, &control) &&
						wal_level < Min(control.wal_level, PGQ_LOGICAL_WAL_LEVEL));
}

void
pgq_serving_try_host(void)
{
	char		closed[NAMEDATALEN] = "";
	char		locale[NAMEDATALEN] = "";
	Relation	catalog;
	TableScanDesc scan;
	HeapTuple	tuple;
	bool		news;

	if (pgq_serving == NULL)
		return;
	compare_wal_level();
	catalog = table_open(DatabaseRelationId, AccessShareLock);
	scan = table_beginscan_catalog(catalog, 0, NULL);
	while (closed[0] == '\0' && (tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_database database = (Form_pg_database) GETSTRUCT(tuple);

		if (database->datallowconn && look_at(tuple, locale))
			strlcpy(closed, NameStr(database->datname), sizeof(closed));
	}
	table_endscan(scan);
	table_close(catalog, AccessShareLock);

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	news = strcmp(pgq_serving->closed, closed) != 0;
	strlcpy(pgq_serving->closed, closed, sizeof(closed));
	strlcpy(pgq_serving->locale, closed[0] != '\0' ? locale : "", sizeof(locale));
	LWLockRelease(pgq_shared->lock);
	if (news && closed[0] != '\0')
		ereport(WARNING,
				(errmsg("quorum: database \"%s\" cannot be opened on this host: it has no locale \"%s\"",
						closed, locale),
				 errdetail("Other members lead before this one."),
				 errhint("Install the locale, as on the host of the leader, and restart this server.")));
}

QuorumDegradation
pgq_serving_host_lacks(void)
{
	if (pgq_serving == NULL)
		return 0;

	/* no lock: a name that is being written counts a moment later */
	return (pgq_serving->closed[0] != '\0' ? QUORUM_DEGRADED_DATABASE : 0) |
		(pg_atomic_read_u32(&pgq_serving->less_wal) != 0 ? QUORUM_DEGRADED_SETTINGS : 0);
}
