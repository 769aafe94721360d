/*
 * reindex_collations.c
 *	  Rebuild indexes if the new major version uses another version of ICU.
 *
 * pg_upgrade keeps the index files.  If the sort order has changed, index scans miss rows and
 * unique indexes admit duplicates.  libc collations are not affected, because all PostgreSQL
 * versions on a host use the same libc.
 */
#include "upgrade.h"

#define REINDEX_TIMEOUT_MS		(12 * 3600 * 1000)

/*
 * Query for the distinct versions of the predefined ICU collations.  The root collation and
 * language-specific collations can report different versions.
 */
static const char icu_versions_sql[] =
"SELECT coalesce(pg_catalog.string_agg(DISTINCT pg_catalog.pg_collation_actual_version(oid), ' '), '')"
" FROM pg_catalog.pg_collation WHERE collprovider = 'i' AND oid < 16384";

/*
 * Generates the REFRESH VERSION commands for user-defined ICU collations and for the database's
 * default collation.  pg_upgrade preserves their recorded versions.
 */
static const char refresh_version_commands_sql[] =
"SELECT pg_catalog.format('ALTER COLLATION %s REFRESH VERSION', oid::pg_catalog.regcollation)"
" FROM pg_catalog.pg_collation WHERE collprovider = 'i' AND oid >= 16384"
"  AND collversion <> pg_catalog.pg_collation_actual_version(oid)"
" UNION ALL SELECT pg_catalog.format('ALTER DATABASE %I REFRESH COLLATION VERSION', datname) FROM pg_catalog.pg_database"
" WHERE datname = pg_catalog.current_database() AND datlocprovider = 'i'";

/*
 * Set *differ to true if the two servers report different ICU collation versions.  Returns false if
 * a query fails.
 */
bool
collations_compare_icu_versions(PGconn *old, PGconn *new, bool *differ)
{
	char	   *before = sql_get_value(old, icu_versions_sql);
	char	   *now = before != NULL ? sql_get_value(new, icu_versions_sql) : NULL;

	*differ = now != NULL && strcmp(before, now) != 0;
	return now != NULL;
}

/* Rebuild the ICU indexes of one database, then refresh the recorded collation versions. */
static bool
reindex_icu_indexes(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, ICU_INDEXES_SQL);
	bool		done = rows != NULL;

	if (done && PQntuples(rows) > 0)
		printf("%s: the ICU version differs; number of indexes with ICU collations to rebuild: %d\n", PQdb(conn),
			   PQntuples(rows));
	for (int i = 0; done && i < PQntuples(rows) && !interrupted(); i++)
		done = query_command(conn, psprintf("REINDEX INDEX %s", PQgetvalue(rows, i, 0)), 0, NULL,
							 REINDEX_TIMEOUT_MS);
	PQclear(rows);
	return done && !interrupted() &&
		sql_exec_statements_from_query(conn, refresh_version_commands_sql, 0, NULL, conn);
}

/*
 * Rebuild the ICU indexes of the new server if its ICU version differs from the old cluster's.
 * Must be called before logical replication starts.  All user databases accept connections then:
 * ALLOW_CONNECTIONS false is restored only at the end of the setup.
 *
 * Success is recorded in the marker file, so later runs skip this step.  Returns false on failure.
 */
bool
collations_reindex_if_icu_changed(const UpgradeState *upgrade)
{
	char	   *marker_path = path_join(upgrade->new_server.directory, UPGRADE_MARKER_FILE);
	char	   *text = file_read_text_if_exists(marker_path);
	PGconn	   *conn;
	bool		differ;
	bool		done;

	if (text == NULL || strchr(text, '\n') != strrchr(text, '\n'))
		return text != NULL;
	conn = new_cluster_connect(upgrade, upgrade->database);
	done = conn != NULL && collations_compare_icu_versions(upgrade->env.leader, conn, &differ) &&
		(!differ || for_each_new_database(upgrade, reindex_icu_indexes));
	PQfinish(conn);
	if (done)
		file_write_durably_or_exit(marker_path, psprintf("%s\nsorted\n", upgrade->start_lsn));
	return done;
}
