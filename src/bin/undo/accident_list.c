/*
 * accident_list.c
 *	  pg_quorum undo --list: print recent destructive changes with their table names.
 *
 * An "accident" is a DROP, TRUNCATE, or bulk DELETE or UPDATE in the WAL that a delayed standby has
 * not replayed yet.  quorum.accidents() identifies the affected relations by relfilenode.  The
 * standby's catalogs still predate these changes, so we look up the names there, with a connection
 * to each affected database.  Names of relations created since then come from
 * quorum.get_tables_since().
 */
#include "undo.h"

#include <time.h>

#include "bin/cluster/leader_connection.h"

/*
 * The list counts as current if the WAL that it covers ends at most this many seconds ago.  This
 * allows for one heartbeat interval and one leader lease.
 */
#define UP_TO_DATE_S	30
#define UNKNOWN_TABLE	"(unknown table, created or rewritten later)"
#define IS_TABLE		"IN ('r', 'm', 'p')"

static const char accidents_sql[] =
"SELECT extract(epoch FROM a.at) AS at, a.xid, a.what, a.rows, d.datname, a.database,"
" coalesce(a.tablespace, 0) AS tablespace, coalesce(a.filenode, 0) AS filenode,"
" a.relation"
" FROM quorum.accidents($1::pg_catalog.int8) a LEFT JOIN pg_catalog.pg_database d ON d.oid = a.database";

static const char relation_by_filenode_sql[] =
"SELECT pg_catalog.pg_filenode_relation($1::pg_catalog.oid, $2::pg_catalog.oid) IS NOT NULL AS known, c.oid,"
" pg_catalog.quote_ident(n.nspname) || '.' || pg_catalog.quote_ident(c.relname) AS name,"
" c.relkind " IS_TABLE " AND n.nspname NOT IN ('pg_catalog', 'information_schema') AS is_table,"
" c.relkind IN ('i', 'I') AS is_index,"
" CASE WHEN c.reltuples >= 0 THEN c.reltuples::pg_catalog.int8 END AS rows"
" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
" WHERE c.oid = coalesce(pg_catalog.pg_filenode_relation($1::pg_catalog.oid, $2::pg_catalog.oid), $3::pg_catalog.oid)";

/*
 * Look up a relation that was created or rewritten in the WAL not yet replayed, in database $1.  We
 * match by relfilenode $2 or, failing that, by OID $3.  The caller gets $3 from the standby's
 * catalogs if they know the relfilenode, and otherwise from the lock that the transaction took.
 * The name and the kind are NULL if the WAL records do not contain them.
 */
static const char pending_relation_sql[] =
"SELECT t.relation, t.schema, t.name, t.kind IS NULL OR t.kind " IS_TABLE " AS is_table,"
" (SELECT s.name FROM quorum.get_tables_since() s WHERE s.kind = 'n' AND s.database = t.database"
"  AND s.relation = t.schema LIMIT 1) AS new_schema"
" FROM quorum.get_tables_since() WITH ORDINALITY t WHERE t.database = $1::pg_catalog.oid"
" AND t.kind IS DISTINCT FROM 'n' AND (t.name IS NULL OR t.name !~ '^pg_temp_[0-9]+$')"
" AND (t.filenode = $2::pg_catalog.oid OR t.relation = $3::pg_catalog.oid)"
" ORDER BY t.filenode = $2::pg_catalog.oid DESC, t.name IS NULL, t.ordinality DESC LIMIT 1";

/* The most recently used connection to a database of the delayed standby. */
typedef struct ConnCache
{
	const char *database;
	PGconn	   *conn;			/* NULL if connecting failed; the error has been printed */
} ConnCache;

static PGconn *
get_database_connection(const Undo *undo, ConnCache *last, const char *database)
{
	if (last->database != NULL && strcmp(last->database, database) == 0)
		return last->conn;
	PQfinish(last->conn);
	last->database = database;
	last->conn = leader_connect_database(undo->source_conninfo, database, STATEMENT_TIMEOUT_MS);
	return last->conn;
}

/* Format seconds since 1970 in the local time zone, as a malloc'd string. */
static const char *
format_local_time(double at)
{
	time_t		seconds = (time_t) at;
	char		text[32];

	strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", localtime(&seconds));
	return pg_strdup(text);
}

/*
 * Print one line of "pg_quorum undo --list".  The time is in the local time zone, which is how
 * --before reads it.  Control characters in the table name are replaced, because a newline could
 * forge another line of the list.
 */
static void
print_row(const PGresult *result, int row, const char *rows, const char *table)
{
	const char *text = format_local_time(atof(result_field(result, row, "at")));
	char	   *name = pg_strdup(table);

	for (char *c = name; *c != '\0'; c++)
	{
		if (iscntrl((unsigned char) *c))
			*c = '?';
	}
	printf(" %s  %-11s  %-13s  %10s  %s\n", text, result_field(result, row, "xid"),
		   result_field(result, row, "what"), rows != NULL ? rows : "", name);
	free(name);
}

/*
 * Return the qualified name of a table that was created or rewritten in the unreplayed WAL.
 * Returns NULL if it is unknown, or an empty string if the relation is not a user table (an index,
 * for example).
 */
static const char *
lookup_pending_table_name(const PGresult *result, int row, PGconn *conn, PGconn *db_conn,
						  const char *locked)
{
	static const char sql[] =
		"SELECT pg_catalog.concat(pg_catalog.quote_ident(coalesce((SELECT nspname FROM"
		" pg_catalog.pg_namespace WHERE oid = $1::pg_catalog.oid), $4)) || '.', pg_catalog.quote_ident($2))"
		" WHERE $2 <> ''"
		" UNION ALL SELECT CASE WHEN c.relkind " IS_TABLE " THEN"
		" pg_catalog.quote_ident(n.nspname) || '.' || pg_catalog.quote_ident(c.relname) ELSE '' END"
		" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
		" WHERE $2 = '' AND c.oid = $3::pg_catalog.oid";
	const char *values[] = {result_field(result, row, "database"), result_field(result, row, "filenode"), locked};
	PGresult   *since =
		query(conn, pending_relation_sql, 3, values, STATEMENT_TIMEOUT_MS, NULL, NULL);
	const char *name = NULL;

	if (PQntuples(since) > 0)
	{
		const char *of[] = {result_field(since, 0, "schema"), PQgetvalue(since, 0, 2),
		result_field(since, 0, "relation"), result_field(since, 0, "new_schema")};

		name = is_true(result_field(since, 0, "is_table")) ?
			query_value(db_conn, sql, 4, of, STATEMENT_TIMEOUT_MS) : "";
		if (name != NULL && strncmp(name, "pg_catalog.", strlen("pg_catalog.")) == 0)
			name = "";
	}
	PQclear(since);
	return name;
}

/* What has been printed for the current transaction, to avoid duplicates. */
typedef struct PrintedLines
{
	const char *xid;
	bool		printed_unknown;	/* a line for an unnamed table has been printed */
	char	   *lines;			/* the other lines, delimited by newlines */
} PrintedLines;

/*
 * Return true, and remember the line, if it has not been printed for this transaction.  Several
 * files may belong to one table.
 */
static bool
remember_if_new(PrintedLines *printed, const char *what, const char *table)
{
	char	   *line = psprintf("\n%s %s\n", what, table);

	if (strstr(printed->lines, line) != NULL)
		return false;
	printed->lines = psprintf("%s%s", printed->lines, line);
	return true;
}

/*
 * Resolve the table name of one result row and print it.  Indexes and TOAST tables are omitted,
 * since their table is listed.  All unidentified files of a transaction are printed as one line.
 */
static void
print_accident(const PGresult *result, int row, PGconn *conn, PGconn *db_conn,
			   PrintedLines *printed)
{
	const char *what = result_field(result, row, "what");
	bool		empties = strcmp(what, "truncate") == 0;
	const char *values[] = {result_field(result, row, "tablespace"), result_field(result, row, "filenode"),
	empties || strcmp(what, "drop") == 0 ? result_field(result, row, "relation") : NULL};
	const char *rows = result_field(result, row, "rows");
	PGresult   *found = db_conn == NULL ? NULL :
		query_checked(db_conn, relation_by_filenode_sql, 3, values, STATEMENT_TIMEOUT_MS);
	bool		known = is_true(result_field(found, 0, "known"));
	const char *name = db_conn == NULL || (known && !is_true(result_field(found, 0, "is_table"))) ? NULL :
		lookup_pending_table_name(result, row, conn, db_conn,
								  known ? result_field(found, 0, "oid") : values[2]);

	/* an index that gets a new file was rebuilt by REINDEX, which loses no data */
	bool		is_index = empties && is_true(result_field(found, 0, "is_index"));

	if (rows == NULL && result_field(found, 0, "rows") != NULL)
		rows = psprintf("~%s", result_field(found, 0, "rows"));
	if (name == NULL && is_true(result_field(found, 0, "is_table")))
		name = result_field(found, 0, "name");
	else if (name == NULL && (known || is_index))
		name = "";
	if (name != NULL && name[0] != '\0')
	{
		const char *database = result_field(result, row, "datname");
		const char *quoted = query_value(conn, "SELECT pg_catalog.quote_ident($1)", 1, &database,
										 STATEMENT_TIMEOUT_MS);

		name = psprintf("%s.%s", quoted != NULL ? quoted : database, name);
		if (remember_if_new(printed, what, name))
			print_row(result, row, rows, name);
	}
	else if (name == NULL && !printed->printed_unknown)
	{
		printed->printed_unknown = true;
		print_row(result, row, rows, db_conn != NULL || result_field(result, row, "datname") == NULL ?
				  UNKNOWN_TABLE : psprintf("(a table in database %s)", result_field(result, row, "datname")));
	}
	PQclear(found);
}

/*
 * Print the time range that the list of destructive changes covers; "nothing" is true if the list
 * was empty.  Warns and returns false if the range ends before the present or is unknown.  A member
 * with the SQL objects of 1.2 does not report the range.
 */
static bool
print_covered_range(const Undo *undo, PGconn *conn, bool nothing)
{
	static const char sql[] =
		"SELECT extract(epoch FROM begins) AS begins, extract(epoch FROM ends) AS ends"
		" FROM quorum.get_accidents_range()";
	static const char none[] = "nothing was dropped, truncated, deleted or updated in bulk";
	PGresult   *range = query(conn, sql, 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);
	const char *begins = result_field(range, 0, "begins");
	const char *ends = result_field(range, 0, "ends");
	bool		complete = undo->socket_dir != NULL ||
		(ends != NULL && atof(ends) > (double) time(NULL) - UP_TO_DATE_S);

	if (ends != NULL && begins != NULL)
		printf("%s between %s and %s (threshold: %s rows)\n", nothing ? none : "no other changes",
			   format_local_time(atof(begins)), format_local_time(atof(ends)), undo->rows);
	else if (nothing && ends != NULL)
		printf("%s in the WAL that \"%s\" has not replayed, up to %s\n", none, undo->source_name,
			   format_local_time(atof(ends)));
	if (!complete && ends != NULL)
		pg_log_warning("\"%s\" has no WAL after %s, so later changes are not listed", undo->source_name,
					   format_local_time(atof(ends)));
	else if (!complete)
		pg_log_warning("member \"%s\" cannot determine how recent its WAL is, so the list may be incomplete", undo->source_name);
	if (!complete)
		pg_log_warning_hint("The member is not receiving WAL, or is lagging. \"%s\" shows why.", command_line_for_hint("status"));
	PQclear(range);
	return complete;
}

/*
 * Print the drops, truncations and bulk changes in the WAL that a delayed standby has not replayed
 * yet.  conn is a connection to that standby with the privileges of pg_monitor.  Returns an exit
 * code, or UNDO_TRY_NEXT_STANDBY if the list might be missing recent changes.
 */
int
undo_print_unreplayed_accidents(const Undo *undo, PGconn *conn)
{
	PrintedLines printed = {.xid = "", .lines = ""};
	PGresult   *result = query_checked(conn, accidents_sql, 1, &undo->rows, LONG_STATEMENT_MS);
	ConnCache	last = {0};

	if (result == NULL)
		return EXIT_DEGRADED;
	if (PQntuples(result) > 0)
		printf(" %-19s  %-11s  %-13s  %10s  %s\n", "time", "transaction", "what", "rows", "table");
	for (int i = 0; i < PQntuples(result) && !interrupted(); i++)
	{
		const char *database = result_field(result, i, "datname");
		PGconn	   *db_conn = database != NULL ?
			get_database_connection(undo, &last, database) : NULL;

		if (strcmp(printed.xid, result_field(result, i, "xid")) != 0)
			printed = (PrintedLines) {.xid = result_field(result, i, "xid"), .lines = ""};
		if (strcmp(result_field(result, i, "what"), "drop database") == 0)
			print_row(result, i, NULL, database != NULL ? database : "(unknown database, created later)");
		else
			print_accident(result, i, conn, db_conn, &printed);
	}
	PQfinish(last.conn);
	return print_covered_range(undo, conn, PQntuples(result) == 0) ?
		EXIT_FINE : UNDO_TRY_NEXT_STANDBY;
}
