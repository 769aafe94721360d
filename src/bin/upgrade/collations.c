/*
 * collations.c
 *	  Indexes that ICU sorts, where the other release comes with another version of ICU.
 *
 * pg_upgrade takes the files of indexes along.  Where the order has changed since, rows are not
 * found, and a key may come twice.  libc is the same for all releases on a host.
 */
#include "prepare.h"

#define REINDEX_TIMEOUT_MS		(12 * 3600 * 1000)

/* Of the collations that each server has by itself: one for the common order, one for languages. */
static const char icu_versions_sql[] =
"SELECT coalesce(pg_catalog.string_agg(DISTINCT pg_catalog.pg_collation_actual_version(oid), ' '), '')"
" FROM pg_catalog.pg_collation WHERE collprovider = 'i' AND oid < 16384";

/* With a database, and with collations of users, pg_upgrade takes their version along. */
static const char refresh_version_commands_sql[] =
"SELECT pg_catalog.format('ALTER COLLATION %s REFRESH VERSION', oid::pg_catalog.regcollation)"
" FROM pg_catalog.pg_collation WHERE collprovider = 'i' AND oid >= 16384"
"  AND collversion <> pg_catalog.pg_collation_actual_version(oid)"
" UNION ALL SELECT pg_catalog.format('ALTER DATABASE %I REFRESH COLLATION VERSION', datname) FROM pg_catalog.pg_database"
" WHERE datname = pg_catalog.current_database() AND datlocprovider = 'i'";

bool
collations_compare_icu_versions(PGconn *old, PGconn *new, bool *differ)
{
	char	   *before = sql_get_value(old, icu_versions_sql);
	char	   *now = before != NULL ? sql_get_value(new, icu_versions_sql) : NULL;

	*differ = now != NULL && strcmp(before, now) != 0;
	return now != NULL;
}

static bool
reindex_icu_indexes(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, ICU_INDEXES_SQL);
	bool		done = rows != NULL;

	if (done && PQntuples(rows) > 0)
		printf("%s: ICU has another version, so indexes in its order are built again: %d\n", PQdb(conn),
			   PQntuples(rows));
	for (int i = 0; done && i < PQntuples(rows) && !interrupted(); i++)
		done = query_command(conn, psprintf("REINDEX INDEX %s", PQgetvalue(rows, i, 0)), 0, NULL, REINDEX_TIMEOUT_MS);
	PQclear(rows);
	return done && !interrupted() && sql_exec_generated(conn, refresh_version_commands_sql, 0, NULL, conn);
}

/* In all databases, as each one is open until the copy is complete. */
static bool
reindex_all_databases_if_needed(const UpgradeState *upgrade, PGconn *conn)
{
	PGresult   *rows;
	bool		differ;
	bool		done;

	if (!collations_compare_icu_versions(upgrade->env.leader, conn, &differ))
		return false;
	if (!differ)
		return true;
	rows = sql_get_rows(conn, "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn AND datconnlimit <> -2");
	done = rows != NULL;
	for (int i = 0; done && i < PQntuples(rows); i++)
	{
		PGconn	   *other = new_cluster_connect(upgrade, PQgetvalue(rows, i, 0));

		done = other != NULL && reindex_icu_indexes(other);
		PQfinish(other);
	}
	PQclear(rows);
	return done;
}

bool
collations_reindex_if_icu_changed(const UpgradeState *upgrade)
{
	char	   *marker_path = path_join(upgrade->new_server.directory, UPGRADE_MARKER_FILE);
	char	   *text = file_read(marker_path);
	PGconn	   *conn;
	bool		done;

	if (text == NULL || strchr(text, '\n') != strrchr(text, '\n'))
		return text != NULL;
	conn = new_cluster_connect(upgrade, upgrade->database);
	done = conn != NULL && reindex_all_databases_if_needed(upgrade, conn);
	PQfinish(conn);
	if (done)
		file_write(marker_path, psprintf("%s\nsorted\n", upgrade->start_lsn));
	return done;
}
