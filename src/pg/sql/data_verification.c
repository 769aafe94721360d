/*
 * data_verification.c
 *	  SQL functions with which "pg_quorum check --data" compares the pages of the members, and with
 *	  which a standby reports invalid WAL to its leader.
 *
 * bin/cluster/compare_pages.c explains the comparison.  The functions read files and dirty buffers,
 * and lock no relation, so one session covers all databases.  They consider only the main forks of
 * permanent relations, because the other forks are not fully WAL-logged.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/bufmask.h"
#include "access/heapam_xlog.h"
#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_database.h"
#include "catalog/pg_tablespace_d.h"
#include "commands/dbcommands.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "storage/buf_internals.h"
#include "storage/bufmgr.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/pg_lsn.h"
#include "utils/syscache.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/server_layout.h"
#include "health/health.h"
#include "health/relation_lookup.h"
#include "net/crc32c.h"
#include "shared/page_digest.h"
#include "sql.h"
#include "stream/wal_repair.h"
#include "wal/noop_record.h"

PG_FUNCTION_INFO_V1(pgq_relation_files);
PG_FUNCTION_INFO_V1(pgq_page_digests);
PG_FUNCTION_INFO_V1(pgq_file_relation);
PG_FUNCTION_INFO_V1(pgq_report_damaged_page);
PG_FUNCTION_INFO_V1(pgq_report_invalid_wal);
PG_FUNCTION_INFO_V1(pgq_wal_barrier);

/* A range of pages of one relation, which is being read. */
typedef struct PageRange
{
	char	   *path;			/* of the first segment, relative to the data directory */
	PgqRelFileLocator files;
	bool		is_permanent;	/* false if the relation has been dropped, or is unlogged */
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

		foreach_ptr(const char, path, paths)
		{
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

/* Fill in *files.  Returns false if the path is invalid. */
static bool
parse_relation_path(const char *path, PgqRelFileLocator *files)
{
	Oid		   *tablespace = &pgq_locator_tablespace(files);
	Oid		   *database = &pgq_locator_database(files);
	Oid		   *number = &pgq_locator_relnumber(files);
	int			length = -1;

	*tablespace = path[0] == 'g' ? GLOBALTABLESPACE_OID : DEFAULTTABLESPACE_OID;
	*database = InvalidOid;
	return (sscanf(path, "global/%u%n", number, &length) == 1 ||
			sscanf(path, "base/%u/%u%n", database, number, &length) == 2 ||
			sscanf(path, "pg_tblspc/%u/" TABLESPACE_VERSION_DIRECTORY "/%u/%u%n", tablespace,
				   database, number, &length) == 3) &&
		path[length] == '\0';
}

/*
 * Prepare to read "count" pages.  The path is the first argument of the SQL function.  The range
 * has no pages unless the relation is permanent.
 */
static void
open_page_range(PageRange *range, FunctionCallInfo fcinfo, int64 first, int64 count)
{
	require_replication_role();
	range->path = text_to_cstring(PG_GETARG_TEXT_PP(0));
	if (!parse_relation_path(range->path, &range->files) ||
		first < 0 || first > InvalidBlockNumber || count < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid range of pages in \"%s\"", range->path),
				 errdetail("The path must name the main fork of a relation, and the page numbers "
						   "must not be negative."),
				 errhint("Use a path that quorum.relation_files() returns.")));
	range->first = range->end = (BlockNumber) first;
	range->is_permanent = is_permanent_relation(range->path);
	if (range->is_permanent)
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

/*
 * Copy the page from shared buffers and return true, if it has changes that its file lacks.  For a
 * clean buffer the file counts, because the storage may have lost the write.
 */
static bool
copy_dirty_page(const PageRange *range, BlockNumber block, PGAlignedBlock *page)
{
	BufferTag	tag;
	uint32		hash;
	Buffer		buffer;
	bool		is_dirty;

	pgq_init_buffer_tag(tag, range->files, block);
	hash = BufTableHashCode(&tag);
	LWLockAcquire(BufMappingPartitionLock(hash), LW_SHARED);
	buffer = BufTableLookup(&tag, hash) + 1;
	LWLockRelease(BufMappingPartitionLock(hash));
	if (buffer == InvalidBuffer || !ReadRecentBuffer(range->files, MAIN_FORKNUM, block, buffer))
		return false;

	/* A change may be logged before the buffer is marked dirty, but both happen under the lock. */
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	is_dirty = pgq_buffer_is_dirty(buffer);
	if (is_dirty)
		memcpy(page->data, BufferGetPage(buffer), BLCKSZ);
	UnlockReleaseBuffer(buffer);
	return is_dirty;
}

/*
 * Return true if all members receive this version of the page.
 *
 * WAL starts in the second segment.  A lower page LSN means that the page has not been WAL-logged,
 * as during an index build or after a relation was extended, or that initdb has written it.
 */
static bool
is_page_replicated(const PageRange *range, Page page)
{
	return PageGetLSN(page) >= (XLogRecPtr) wal_segment_size ||
		(pgq_locator_relnumber(&range->files) < FirstNormalObjectId && !PageIsEmpty(page));
}

/* Read the current version of a page, and return its PgqPageDigest.kind. */
static char
read_current_page(PageRange *range, BlockNumber block, PGAlignedBlock *page)
{
	bool		is_dirty = copy_dirty_page(range, block, page);
	ssize_t		length = is_dirty ? BLCKSZ : read_page(range, block, page);

	if (length == 0)
		return PGQ_PAGE_ABSENT;
	if (length < BLCKSZ || PageIsNew(page->data) ||
		(!is_dirty && !pgq_page_is_verified(page->data, block)))
		return PGQ_PAGE_INVALID;
	if (!is_page_replicated(range, page->data))
		return PGQ_PAGE_UNLOGGED;
	return PageIsEmpty(page->data) ? PGQ_PAGE_BLANK : PGQ_PAGE_FILLED;
}

/* ---- digests ---- */

/* Return true if the items are like heap tuples, so that heap_mask() stays within the page. */
static bool
is_heap_page(Page page)
{
	OffsetNumber last = PageGetMaxOffsetNumber(page);

	if (PageGetSpecialSize(page) != 0)
		return false;
	for (OffsetNumber offset = FirstOffsetNumber; offset <= last; offset++)
	{
		ItemId		item = PageGetItemId(page, offset);
		Size		start = ItemIdGetOffset(item);

		if ((ItemIdIsNormal(item) || ItemIdHasStorage(item)) &&
			(start < ((PageHeader) page)->pd_upper || start != MAXALIGN(start) ||
			 ItemIdGetLength(item) < SizeofHeapTupleHeader ||
			 start + ItemIdGetLength(item) > BLCKSZ))
			return false;
	}
	return true;
}

/*
 * Mask what may change without WAL, as wal_consistency_checking does, and return a CRC of the rest.
 * A file does not tell its access method, so we leave out the special space, where indexes keep
 * their hints.
 */
static pg_crc32c
compute_masked_crc(Page page, BlockNumber block)
{
	PageHeader	header = (PageHeader) page;

	if (header->pd_lower < SizeOfPageHeaderData || header->pd_lower > header->pd_upper ||
		header->pd_upper > header->pd_special || header->pd_special > BLCKSZ)
		return 0;
	if (is_heap_page(page))
		heap_mask(page, block);
	else
	{
		mask_page_lsn_and_checksum(page);
		mask_page_hint_bits(page);
		mask_unused_space(page);
		mask_lp_flags(page);
	}
	return pgq_crc32c(page, header->pd_special);
}

/*
 * quorum.page_digests(path, first_block, blocks): return the PgqPageDigest of each page in the
 * range, as one string.  Returns NULL if the relation has been dropped, or is unlogged.
 */
Datum
pgq_page_digests(PG_FUNCTION_ARGS)
{
	PageRange	range;
	StringInfoData digests;

	open_page_range(&range, fcinfo, PG_GETARG_INT64(1), PG_GETARG_INT64(2));
	if (!pgq_layout_buffers_match)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("pg_quorum was built for another layout of the shared buffers")));
	if (!range.is_permanent)
		PG_RETURN_NULL();
	initStringInfo(&digests);
	for (BlockNumber block = range.first; block < range.end; block++)
	{
		PGAlignedBlock page;
		char		kind = read_current_page(&range, block, &page);
		bool		has_contents = kind == PGQ_PAGE_BLANK || kind == PGQ_PAGE_FILLED;
		uint32		lsn = has_contents ? (uint32) PageGetLSN(page.data) : 0;

		CHECK_FOR_INTERRUPTS();
		appendStringInfo(&digests, "%c%08X%08X", kind, lsn,
						 has_contents ? compute_masked_crc(page.data, block) : 0);
	}
	close_page_range(&range);
	PG_RETURN_TEXT_P(cstring_to_text_with_len(digests.data, digests.len));
}

/* ---- recording the result ---- */

/* DROP DATABASE discards dirty buffers long before it removes the files and logs that. */
static bool
is_database_dropped(Oid database)
{
	HeapTuple	row;

	if (!OidIsValid(database))
		return false;
	AcceptInvalidationMessages();
	row = SearchSysCacheCopy1(DATABASEOID, ObjectIdGetDatum(database));
	return row == NULL || ((Form_pg_database) GETSTRUCT(row))->datconnlimit < -1;
}

/*
 * quorum.file_relation(path): describe the committed and valid relation that has this file, or
 * return NULL if there is none.  A truncation that was in progress has ended when this returns.
 */
Datum
pgq_file_relation(PG_FUNCTION_ARGS)
{
	PageRange	range;
	Oid			database;
	char	   *name;

	open_page_range(&range, fcinfo, 0, 0);
	pgq_require_part(palloc(sizeof(QuorumView)));
	database = pgq_locator_database(&range.files);
	name = is_database_dropped(database) ? "" : pgq_relation_lookup_name(range.files, range.path);
	if (is_database_dropped(database) || (name != NULL && name[0] == '\0'))
		PG_RETURN_NULL();
	if (name == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("could not look up relation %s", range.path),
				 errhint("The server log has the reason.")));
	if (OidIsValid(database))
		name = psprintf("%s in database \"%s\"", name, get_database_name(database));
	PG_RETURN_DATUM(pgq_valid_text_datum(name));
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
 * quorum.report_damaged_page(path, block): mark this member as damaged, and return whether it was
 * marked.  We cannot verify what the other members have, so the caller must be trusted.
 */
Datum
pgq_report_damaged_page(PG_FUNCTION_ARGS)
{
	PageRange	range;

	open_page_range(&range, fcinfo, PG_GETARG_INT64(1), 0);
	pgq_require_part(palloc(sizeof(QuorumView)));
	if (is_trusted_caller())
	{
		pgq_damage_record_page(range.path, range.first);
		PG_RETURN_BOOL(true);
	}
	ereport(WARNING,
			(errmsg("quorum: this member was not marked as damaged"),
			 errdetail("Only a superuser or the replication role of the members may report a damaged page."),
			 errhint("Run \"pg_quorum check --data -D DATADIR\" on the host of a member.")));
	PG_RETURN_BOOL(false);
}

/* ---- WAL ---- */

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
