/*
 * rewind_file_list.c
 *	  On the leader: shows pg_rewind PostgreSQL's own files, and no others.
 *
 * pg_rewind asks its source for a list of everything in the data directory, then for every file in
 * it that is no table.  So a copy of postgresql.conf that only root may read would end each rewind,
 * when data have been written over already; so would a socket, or lost+found in a tablespace.  Logs
 * would be copied only to be thrown away, as nothing comes back from where it works but
 * PostgreSQL's data (parking.c).  So would segments of WAL that wait under their next names to be
 * written: up to min_wal_size, whole.  It has no option for that, so another query takes the place
 * of its own.  One that begins with other words is left as it is.
 *
 * Rules: H250.
 */
#include "postgres.h"

#include "common/relpath.h"
#include "lib/stringinfo.h"
#include "parser/analyze.h"
#include "parser/parser.h"

#include "datadir/datadir.h"
#include "rejoin.h"

/* How the query of pg_rewind begins. */
#define FILE_LIST_QUERY_PREFIX	"WITH RECURSIVE files (path, filename, size, isdir) AS"

/* Path, size, whether it is a directory, and where a tablespace lies. */
#define REPLACEMENT_SQL \
	"WITH RECURSIVE entries AS (" \
	"SELECT name AS path, file.size, file.isdir" \
	" FROM unnest('{%s}'::text[]) AS name, pg_stat_file(name, true) AS file" \
	" UNION ALL " \
	"SELECT above.path || '/' || name, file.size, file.isdir" \
	" FROM entries AS above, pg_ls_dir(above.path, true, false) AS name," \
	" pg_stat_file(above.path || '/' || name, true) AS file" \
	" WHERE above.isdir AND CASE" \
	" WHEN above.path = 'pg_wal' AND name ~ '^[0-9A-F]{24}$' AND NOT pg_is_in_recovery()" \
	" THEN substr(name, 9) <= substr(pg_walfile_name(pg_current_wal_insert_lsn()), 9)" \
	" WHEN above.path = 'pg_wal' THEN name ~ '^([0-9A-F]{8}|archive_status$|summaries$)'" \
	" WHEN above.path ~ '^pg_tblspc/[0-9]+$' THEN name = '" TABLESPACE_VERSION_DIRECTORY "'" \
	" ELSE true END) " \
	"SELECT path, size, isdir, pg_tablespace_location(oid)" \
	" FROM entries LEFT JOIN pg_tablespace ON path = 'pg_tblspc/' || oid"

static Query *build_replacement_query(void);

bool
pgq_rewind_replace_file_list_query(const char *text, Query *query)
{
	if (strncmp(text, FILE_LIST_QUERY_PREFIX, strlen(FILE_LIST_QUERY_PREFIX)) != 0)
		return false;
	*query = *build_replacement_query();
	return true;
}

static Query *
build_replacement_query(void)
{
	StringInfoData names;
	const char *name;
	const char *text;

	initStringInfo(&names);
	appendStringInfoString(&names, "PG_VERSION");
	for (int i = 0; (name = pgq_parking_entry(i)) != NULL; i++)
		appendStringInfo(&names, ",%s", name);
	text = psprintf(REPLACEMENT_SQL, names.data);
	return parse_analyze_fixedparams(linitial_node(RawStmt, raw_parser(text, RAW_PARSE_DEFAULT)),
									 text, NULL, 0, NULL);
}
