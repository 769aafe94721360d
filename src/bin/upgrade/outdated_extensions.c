/*
 * outdated_extensions.c
 *	  Report extensions that need ALTER EXTENSION UPDATE after a major upgrade.
 *
 * pg_upgrade keeps the installed extension versions.  They should be updated only when rollback is
 * no longer needed, because the old cluster lacks the newer versions.  The report is therefore
 * printed by "upgrade --finish" and after "upgrade --in-place".
 */
#include "upgrade.h"

static const char outdated_extensions_sql[] =
"SELECT pg_catalog.string_agg(pg_catalog.format('ALTER EXTENSION %I UPDATE', e.extname), '; ' ORDER BY e.extname)"
" FROM pg_catalog.pg_extension e JOIN pg_catalog.pg_available_extensions a ON a.name = e.extname"
" WHERE a.default_version <> e.extversion";

/*
 * Print ALTER EXTENSION UPDATE commands for the extensions in the session's database that are not
 * at their default version.
 */
void
report_outdated_extensions(PGconn *conn)
{
	char	   *commands = sql_get_value(conn, outdated_extensions_sql);

	if (commands != NULL)
		printf("%s: these extensions have a newer version, and can be updated: %s\n", PQdb(conn), commands);
}

/*
 * Print the outdated extensions of every database in the new cluster, except for templates and
 * databases to which we cannot connect.
 */
void
report_all_outdated_extensions(const UpgradeState *upgrade)
{
	PGconn	   *conn = new_cluster_connect(upgrade, upgrade->database);
	PGresult   *rows = conn == NULL ? NULL :
		sql_get_rows(conn, "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn AND NOT datistemplate"
					 " ORDER BY datname");

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		PGconn	   *other = new_cluster_connect(upgrade, PQgetvalue(rows, i, 0));

		if (other != NULL)
			report_outdated_extensions(other);
		PQfinish(other);
	}
	PQclear(rows);
	PQfinish(conn);
}
