/*
 * data_verification.c
 *	  SQL functions with which "pg_quorum check --data" finds pages that a member has lost, and with
 *	  which a standby reports invalid WAL to its leader.
 *
 * PostgreSQL accepts a page of zeros and a truncated file, so only another member can show that the
 * page had contents.  bin/cluster/compare_pages.c explains the comparison.  A page is "empty" here
 * if it is uninitialized or lies beyond the end of its relation.
 *
 * The functions read files, not shared buffers, and take no lock, so one session covers all
 * databases.  They consider only the main forks of permanent relations, because the other forks are
 * not fully WAL-logged.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_database.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "storage/bufpage.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
#include "utils/syscache.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "health/health.h"
#include "sql.h"
#include "stream/wal_repair.h"
#include "wal/noop_record.h"

PG_FUNCTION_INFO_V1(pgq_relation_files);
PG_FUNCTION_INFO_V1(pgq_empty_pages);
PG_FUNCTION_INFO_V1(pgq_first_written_page);
PG_FUNCTION_INFO_V1(pgq_report_lost_page);
PG_FUNCTION_INFO_V1(pgq_report_invalid_wal);
PG_FUNCTION_INFO_V1(pgq_wal_barrier);

/* A range of pages of one relation, which is being read. */
typedef struct PageRange
{
	char	   *path;			/* of the first segment, relative to the data directory */
	Oid			database;		/* InvalidOid for a shared catalog */
	Oid			file_number;
	BlockNumber first;
	BlockNumber end;			/* exclusive */
	BlockNumber segment;		/* the one that "fd" belongs to, or InvalidBlockNumber */
	int			fd;				/* -1 if that segment does not exist */
} PageRange;

/* Members log in to each other as a role that has REPLICATION and pg_monitor. */
static void
require_replication_role(void)
{
	if (!pgq_role_may_replicate(GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to verify the data of this member"),
				 errdetail("Only superusers and roles with the REPLICATION attribute may verify the data."),
				 errhint("Connect as such a role, or run \"pg_quorum check --data -D DATADIR\" on "
						 "the host of a member.")));
}

static char *
segment_path(const char *path, BlockNumber segment)
{
	return segment == 0 ? pstrdup(path) : psprintf("%s.%u", path, segment);
}

/* Return true if the relation's first segment exists, and the relation is not unlogged. */
static bool
is_permanent_relation(const char *path)
{
	char		init_fork[MAXPGPATH];

	snprintf(init_fork, sizeof(init_fork), "%s_%s", path, forkNames[INIT_FORKNUM]);
	return pgq_file_exists(path) && !pgq_file_exists(init_fork);
}

/* ---- listing relations ---- */

/* Return the number of whole pages.  As for PostgreSQL, a short segment is the last one. */
static int64
count_pages(const char *path)
{
	int64		pages = 0;
	struct stat status;

	for (BlockNumber segment = 0; pages == (int64) segment * RELSEG_SIZE; segment++)
	{
		char	   *file = segment_path(path, segment);

		if (stat(file, &status) == 0)
			pages += status.st_size / BLCKSZ;
		pfree(file);
	}
	return pages;
}

/* Return the paths of the entries whose name is a number.  A dropped directory has none. */
static List *
list_numbered_entries(const char *directory)
{
	DIR		   *dir = AllocateDir(directory);
	List	   *paths = NIL;
	struct dirent *entry;

	if (dir == NULL && errno == ENOENT)
		return NIL;
	while ((entry = ReadDir(dir, directory)) != NULL)
	{
		if (entry->d_name[strspn(entry->d_name, "0123456789")] == '\0')
			paths = lappend(paths, psprintf("%s/%s", directory, entry->d_name));
	}
	FreeDir(dir);
	return paths;
}

/*
 * quorum.relation_files(): return the path and the number of pages of each permanent relation.
 */
Datum
pgq_relation_files(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	List	   *tablespaces;
	List	   *directories;

	require_replication_role();
	InitMaterializedSRF(fcinfo, 0);
	directories = lcons("global", list_numbered_entries("base"));
	tablespaces = list_numbered_entries("pg_tblspc");
	for (int i = 0; i < list_length(tablespaces); i++)
	{
		char	   *path = psprintf("%s/" TABLESPACE_VERSION_DIRECTORY,
									(char *) list_nth(tablespaces, i));

		directories = list_concat(directories, list_numbered_entries(path));
	}
	for (int i = 0; i < list_length(directories); i++)
	{
		List	   *paths = list_numbered_entries(list_nth(directories, i));

		for (int j = 0; j < list_length(paths); j++)
		{
			const char *path = list_nth(paths, j);
			Datum		values[] = {CStringGetTextDatum(path), Int64GetDatum(count_pages(path))};
			bool		nulls[lengthof(values)] = {false};

			CHECK_FOR_INTERRUPTS();
			if (is_permanent_relation(path))
				tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
		}
		list_free_deep(paths);
	}
	return (Datum) 0;
}

/* ---- reading pages ---- */

/* Fill in the database and the file number.  Returns false if the path is invalid. */
static bool
parse_relation_path(PageRange *range)
{
	Oid			tablespace;
	int			length = -1;

	range->database = InvalidOid;
	return (sscanf(range->path, "global/%u%n", &range->file_number, &length) == 1 ||
			sscanf(range->path, "base/%u/%u%n", &range->database, &range->file_number, &length) == 2 ||
			sscanf(range->path, "pg_tblspc/%u/" TABLESPACE_VERSION_DIRECTORY "/%u/%u%n", &tablespace,
				   &range->database, &range->file_number, &length) == 3) &&
		range->path[length] == '\0';
}

/*
 * Prepare to read "count" pages.  The path and the first block are the first two arguments of the
 * SQL function.  The range has no pages if the relation has been dropped, or is unlogged.
 */
static void
open_page_range(PageRange *range, FunctionCallInfo fcinfo, int64 count)
{
	int64		first = PG_GETARG_INT64(1);

	require_replication_role();
	range->path = text_to_cstring(PG_GETARG_TEXT_PP(0));
	if (!parse_relation_path(range) || first < 0 || first > InvalidBlockNumber || count < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid range of pages in \"%s\"", range->path),
				 errdetail("The path must name the main fork of a relation, and the page numbers "
						   "must not be negative."),
				 errhint("Use a path that quorum.relation_files() returns.")));
	range->first = range->end = (BlockNumber) first;
	if (is_permanent_relation(range->path))
		range->end += (BlockNumber) Min(count, InvalidBlockNumber - first);
	range->segment = InvalidBlockNumber;
	range->fd = -1;
}

static void
close_page_range(PageRange *range)
{
	if (range->fd >= 0)
		CloseTransientFile(range->fd);
	range->fd = -1;
}

/* Read a page.  Returns the number of bytes, which is less than BLCKSZ at the relation's end. */
static ssize_t
read_page(PageRange *range, BlockNumber block, PGAlignedBlock *page)
{
	ssize_t		length = 0;

	CHECK_FOR_INTERRUPTS();
	if (block / RELSEG_SIZE != range->segment)
	{
		close_page_range(range);
		range->segment = block / RELSEG_SIZE;
		range->fd = OpenTransientFile(segment_path(range->path, range->segment),
									  O_RDONLY | PG_BINARY);
		if (range->fd < 0 && errno != ENOENT)
			length = -1;
	}
	if (range->fd >= 0)
		length = pread(range->fd, page->data, BLCKSZ, (off_t) (block % RELSEG_SIZE) * BLCKSZ);
	if (length < 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read block %u of relation %s: %m", block, range->path)));
	return length;
}

static bool
is_page_empty(PageRange *range, BlockNumber block)
{
	PGAlignedBlock page;

	return read_page(range, block, &page) < BLCKSZ || PageIsNew(page.data);
}

/*
 * quorum.empty_pages(path, first_block, blocks): return the runs of empty pages in the range.
 */
Datum
pgq_empty_pages(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	PageRange	range;

	open_page_range(&range, fcinfo, PG_GETARG_INT64(2));
	InitMaterializedSRF(fcinfo, 0);
	for (int64 block = range.first; block < range.end; block++)
	{
		int64		first = block;

		while (block < range.end && is_page_empty(&range, (BlockNumber) block))
			block++;
		if (block > first)
		{
			Datum		values[] = {Int64GetDatum(first), Int64GetDatum(block - first)};
			bool		nulls[lengthof(values)] = {false};

			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
		}
	}
	close_page_range(&range);
	return (Datum) 0;
}

/*
 * Return true if every member has received this page by the time it has replayed up to "lsn".
 *
 * WAL starts in the second segment.  A lower page LSN means that the page has not been WAL-logged,
 * as during an index build or after a relation was extended, or that initdb has written it.
 */
static bool
is_page_replicated(const PageRange *range, Page page, XLogRecPtr lsn)
{
	if (PageGetLSN(page) >= (XLogRecPtr) wal_segment_size)
		return PageGetLSN(page) <= lsn;
	return range->file_number < FirstNormalObjectId && !PageIsEmpty(page);
}

/*
 * quorum.first_written_page(path, first_block, blocks, up_to): return the first valid page in the
 * range that was last modified at or before the LSN "up_to", or NULL.
 */
Datum
pgq_first_written_page(PG_FUNCTION_ARGS)
{
	PageRange	range;
	PGAlignedBlock page;

	open_page_range(&range, fcinfo, PG_GETARG_INT64(2));
	for (BlockNumber block = range.first;
		 block < range.end && read_page(&range, block, &page) == BLCKSZ; block++)
	{
		if (!PageIsNew(page.data) && is_page_replicated(&range, page.data, PG_GETARG_LSN(3)) &&
			pgq_page_is_verified(page.data, block))
		{
			close_page_range(&range);
			PG_RETURN_INT64(block);
		}
	}
	close_page_range(&range);
	PG_RETURN_NULL();
}

/* ---- recording the result ---- */

/* DROP DATABASE discards dirty buffers long before it removes the files and logs that. */
static bool
is_database_dropped(Oid database)
{
	HeapTuple	row = SearchSysCacheCopy1(DATABASEOID, ObjectIdGetDatum(database));

	return row == NULL || ((Form_pg_database) GETSTRUCT(row))->datconnlimit < -1;
}

/* Return true for a superuser, and for the role with which the members connect to each other. */
static bool
is_trusted_caller(void)
{
	char		role[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo, "user", role, sizeof(role));
	return superuser() || strcmp(GetUserNameFromId(GetUserId(), false), role) == 0;
}

/*
 * quorum.report_lost_page(path, block): return whether the page is still empty.  We cannot verify
 * that it should have contents, so only a trusted caller marks this member as damaged.
 */
Datum
pgq_report_lost_page(PG_FUNCTION_ARGS)
{
	PageRange	range;
	bool		is_lost;

	open_page_range(&range, fcinfo, 1);
	pgq_require_part(palloc(sizeof(QuorumView)));
	is_lost = range.first < range.end && is_page_empty(&range, range.first) &&
		!(OidIsValid(range.database) && is_database_dropped(range.database));
	close_page_range(&range);
	if (is_lost && is_trusted_caller())
		pgq_damage_record_page(range.path, range.first);
	else if (is_lost)
		ereport(WARNING,
				(errmsg("quorum: this member was not marked as damaged"),
				 errdetail("Only a superuser or the replication role of the members may report a lost page."),
				 errhint("Run \"pg_quorum check --data -D DATADIR\" on the host of a member.")));
	PG_RETURN_BOOL(is_lost);
}

/*
 * quorum.report_invalid_wal(lsn): mark this leader as damaged if its WAL record at "lsn" is invalid,
 * and return whether it is.
 */
Datum
pgq_report_invalid_wal(PG_FUNCTION_ARGS)
{
	require_replication_role();
	pgq_require_part(palloc(sizeof(QuorumView)));
	PG_RETURN_BOOL(pgq_wal_repair_test_record_on_leader(PG_GETARG_LSN(0)));
}

/*
 * quorum.wal_barrier(): return a timeline and an LSN such that all WAL up to there has taken effect
 * on this server.  On a primary that is all WAL so far.  We write and flush a record there, because
 * standbys might otherwise not receive the end of the WAL for a long time.
 */
Datum
pgq_wal_barrier(PG_FUNCTION_ARGS)
{
	TupleDesc	descriptor;
	TimeLineID	tli;
	XLogRecPtr	lsn;
	Datum		values[2];
	bool		nulls[lengthof(values)] = {false};

	require_replication_role();
	if (get_call_result_type(fcinfo, NULL, &descriptor) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	if (RecoveryInProgress())
		lsn = GetXLogReplayRecPtr(&tli);
	else
	{
		char		payload = 0;

		lsn = pgq_noop_insert(&payload, sizeof(payload), NULL, 0, 0);
		XLogFlush(lsn);
		tli = GetWALInsertionTimeLine();
	}
	values[0] = Int64GetDatum(tli);
	values[1] = LSNGetDatum(lsn);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(descriptor, values, nulls)));
}
