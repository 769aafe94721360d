/*
 * rewind_filter_source_files.c
 *	  Restrict the file list that pg_rewind gets from its source.
 *
 * pg_rewind lists the source's entire data directory and then copies every non-relation file.  A
 * file that only root can read, a socket, or lost+found in a tablespace would make every rewind
 * fail, possibly after the target was modified (hazard H250).  Server logs would be copied in vain,
 * because only PostgreSQL's own directories are moved back after a rewind (see parking.c).  So
 * would recycled WAL segments, up to min_wal_size, the unused end of the last segment, and the WAL
 * before the fork point, which the rejoining member already has (see rewind_skip_common_wal.c).
 *
 * pg_rewind has no option to exclude files, so the source's backend replaces its query with one
 * that lists only PostgreSQL's data.  If a future pg_rewind sends a different query, that query
 * runs unchanged.
 *
 * For a server outside the cluster, only the key directory is left out.  Its secret must not
 * spread, and pg_rewind would fail on the link to it, which the source reports as a directory.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "common/relpath.h"
#include "lib/stringinfo.h"
#include "parser/analyze.h"
#include "parser/parser.h"
#include "utils/guc.h"

#include "datadir/rejoin_data_files.h"
#include "rejoin.h"
#include "shared/key_directory.h"

/* Start of the query with which pg_rewind lists the files of the source. */
#define FILE_LIST_QUERY_PREFIX	"WITH RECURSIVE files (path, filename, size, isdir) AS"

/*
 * Replacement for pg_rewind's file list query, with the same columns: path, size, is-directory flag
 * and tablespace location.  The arguments are the top-level entries to include, the last WAL
 * segment as the last 16 digits of its name, and the size to report for that segment.
 *
 * No segment from the last one on is marked as ready.  With archive_mode = always, the rewound
 * member would archive its incomplete copy before it has streamed the rest.
 */
#define REPLACEMENT_SQL \
	"WITH RECURSIVE entries AS (" \
	"SELECT name AS path, file.size, file.isdir" \
	" FROM unnest('{%1$s}'::text[]) AS name, pg_stat_file(name, true) AS file" \
	" UNION ALL " \
	"SELECT above.path || '/' || name, least(file.size, CASE WHEN above.path = 'pg_wal'" \
	" AND substr(name, 9) = '%2$s' THEN %3$d END), file.isdir" \
	" FROM entries AS above, pg_ls_dir(above.path, true, false) AS name," \
	" pg_stat_file(above.path || '/' || name, true) AS file" \
	" WHERE above.isdir AND CASE" \
	" WHEN above.path = 'pg_wal' AND name ~ '^[0-9A-F]{24}$'" \
	" THEN substr(name, 9) <= '%2$s' COLLATE \"C\"" \
	" AND substr(name, 9) >= coalesce(current_setting('" PGQ_REWIND_FIRST_SEGMENT_OPTION "', true), '')" \
	" COLLATE \"C\"" \
	" WHEN above.path = 'pg_wal' THEN name ~ '^([0-9A-F]{8}|archive_status$|summaries$)'" \
	" WHEN above.path = 'pg_wal/archive_status' AND name ~ '^[0-9A-F]{24}[.]ready$'" \
	" THEN substr(name, 9, 16) < '%2$s' COLLATE \"C\"" \
	" WHEN above.path ~ '^pg_tblspc/[0-9]+$' THEN name = '" TABLESPACE_VERSION_DIRECTORY "'" \
	" ELSE true END) " \
	"SELECT path, size, isdir, pg_tablespace_location(oid)" \
	" FROM entries LEFT JOIN pg_tablespace ON path = 'pg_tblspc/' || oid"

/*
 * If "text" is pg_rewind's file list query, overwrite *query with our restricted version and return
 * true.  "for_member" tells whose pg_rewind this is.  Called from post_parse_analyze_hook.
 */
bool
pgq_rewind_replace_file_list_query(const char *text, Query *query, bool for_member)
{
	if (text == NULL ||
		likely(strncmp(text, FILE_LIST_QUERY_PREFIX, strlen(FILE_LIST_QUERY_PREFIX)) != 0) ||
		strchr(text, ';') != NULL)
		return false;
	text = for_member ?
		pgq_rewind_file_list_sql(RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) :
								 GetXLogInsertRecPtr()) :
		psprintf("SELECT * FROM (%s\n) AS files (path) WHERE NOT pg_catalog.starts_with(path, '%s')",
				 text, PGQ_KEY_DIR_PARENT);
	*query = *parse_analyze_fixedparams(linitial_node(RawStmt, raw_parser(text, RAW_PARSE_DEFAULT)),
										text, NULL, 0, NULL);
	return true;
}

/* Return the palloc'd file list query, for WAL that ends at "end". */
char *
pgq_rewind_file_list_sql(XLogRecPtr end)
{
	char		last[MAXFNAMELEN];
	int			size = wal_segment_size;
	StringInfoData names;
	const char *name;

	initStringInfo(&names);
	appendStringInfoString(&names, "PG_VERSION");
	for (int i = 0; (name = pgq_parking_entry(i)) != NULL; i++)
		appendStringInfo(&names, ",%s", name);
	XLogFileName(last, 1, (end - 1) / wal_segment_size, wal_segment_size);

	/* The second unit is for the WAL that is written during the copy. */
	if (GetConfigOption(PGQ_REWIND_PADS_OPTION, true, false) != NULL)
		size = TYPEALIGN_DOWN(PGQ_REWIND_PAD_UNIT, XLogSegmentOffset(end - 1, wal_segment_size)) +
			2 * PGQ_REWIND_PAD_UNIT;
	return psprintf(REPLACEMENT_SQL, names.data, last + 8, size);
}
