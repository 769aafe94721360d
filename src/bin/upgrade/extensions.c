/*
 * extensions.c
 *	  Extensions whose objects are still those of the old release.
 *
 * pg_upgrade takes them along as they are.  To bring them up to date is for when there is no way
 * back: the old release has no such version.
 */
#include "prepare.h"

static const char outdated_extensions_sql[] =
"SELECT pg_catalog.string_agg(pg_catalog.format('ALTER EXTENSION %I UPDATE', e.extname), '; ' ORDER BY e.extname)"
" FROM pg_catalog.pg_extension e JOIN pg_catalog.pg_available_extensions a ON a.name = e.extname"
" WHERE a.default_version <> e.extversion";

void
report_outdated_extensions(PGconn *conn)
{
	char	   *commands = sql_get_value(conn, outdated_extensions_sql);

	if (commands != NULL)
		printf("%s: these extensions have a newer version: %s\n", PQdb(conn), commands);
}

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
