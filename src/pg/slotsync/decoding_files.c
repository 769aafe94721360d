/*
 * decoding_files.c
 *	  Access the files that logical decoding needs in addition to a slot's state.
 *
 * These are the WAL from restart_lsn on, the serialized snapshot at restart_lsn, and the rewrite
 * mappings.  PostgreSQL reports missing WAL, but not the other two.  Without the snapshot, decoding
 * skips transactions until it has built a new one.  Without a mapping, a transaction does not see
 * its own changes to a catalog that VACUUM FULL has rewritten since.
 *
 * Used by the slot logger on the leader and by the startup process on a standby.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/timeline.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/hashfn.h"
#include "storage/fd.h"

#include "base/files.h"
#include "slot_record.h"

#define SNAPSHOT_PATH_FORMAT	"pg_logical/snapshots/%X-%X.snap"
#define MAPPINGS_DIR			"pg_logical/mappings"

/* Return the palloc'd contents of a file, or NULL if it does not exist.  Raises other errors. */
static char *
read_file_if_exists(const char *path, uint32 *size)
{
	struct stat status;
	char	   *contents = NULL;
	ssize_t		length = -1;

	if (stat(path, &status) == 0)
	{
		contents = palloc(status.st_size + 1);
		length = status.st_size == 0 ? 0 : pgq_file_read(path, contents, status.st_size + 1);
	}
	if (length < 0 && errno != ENOENT)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not read file \"%s\": %m", path)));
	*size = (uint32) Max(length, 0);
	return length < 0 ? NULL : contents;
}

/*
 * Return the palloc'd serialized snapshot for the LSN, or NULL with *size = 0 if there is none.  A
 * slot has none until its restart_lsn first advances, and needs none until then.
 */
char *
pgq_decoding_snapshot_read(XLogRecPtr lsn, uint32 *size)
{
	return read_file_if_exists(psprintf(SNAPSHOT_PATH_FORMAT, LSN_FORMAT_ARGS(lsn)), size);
}

/*
 * Durably store the serialized snapshot for the LSN, unless it is empty or already present.  Raises
 * an error on failure.
 */
void
pgq_decoding_snapshot_write(XLogRecPtr lsn, const char *contents, uint32 size)
{
	const char *path = psprintf(SNAPSHOT_PATH_FORMAT, LSN_FORMAT_ARGS(lsn));

	if (size > 0 && access(path, F_OK) != 0 && !pgq_file_try_replace(path, contents, size))
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not write file \"%s\": %m", path)));
}

/* Return a hash of the name and contents of a mapping file, or 0 if the file is not needed. */
static uint64
hash_mapping_file(const char *name, XLogRecPtr restart_lsn)
{
	char		path[MAXPGPATH];
	uint32		high;
	uint32		low;
	uint32		size;
	uint64		hash = hash_bytes_extended((const unsigned char *) name, (int) strlen(name), 0);
	char	   *contents;

	/* The name follows LOGICAL_REWRITE_FORMAT, and contains the LSN at which the rewrite began. */
	if (sscanf(name, "map-%*x-%*x-%X_%X", &high, &low) != 2 ||
		((uint64) high << 32 | low) < restart_lsn)
		return 0;
	snprintf(path, sizeof(path), MAPPINGS_DIR "/%s", name);
	contents = read_file_if_exists(path, &size);
	if (contents == NULL)
		return 0;
	hash = hash_bytes_extended((const unsigned char *) contents, (int) size, hash);
	pfree(contents);
	return hash;
}

/*
 * Return a checksum of the rewrite mappings that a checkpoint keeps for a slot with this
 * restart_lsn.  It covers the contents, because replay recreates a removed file with a hole.
 */
uint64
pgq_rewrite_mappings_checksum(XLogRecPtr restart_lsn)
{
	DIR		   *directory = AllocateDir(MAPPINGS_DIR);
	volatile uint64 sum = 0;

	/* The callers run no transaction whose abort would close the directory. */
	PG_TRY();
	{
		const struct dirent *entry;

		while ((entry = ReadDir(directory, MAPPINGS_DIR)) != NULL)
			sum += hash_mapping_file(entry->d_name, restart_lsn);
	}
	PG_FINALLY();
	{
		FreeDir(directory);
	}
	PG_END_TRY();
	return sum;
}

/*
 * Return true if pg_wal has every segment that decoding would read from start to end, following the
 * history of the given timeline.  A rewind or a clone can leave gaps.
 */
bool
pgq_wal_range_is_present(XLogRecPtr start, XLogRecPtr end, TimeLineID tli)
{
	List	   *history = readTimeLineHistory(tli);
	XLogSegNo	first;
	XLogSegNo	last;

	XLByteToSeg(start, first, wal_segment_size);
	XLByteToPrevSeg(end, last, wal_segment_size);
	for (XLogSegNo segment = first; segment <= last; segment++)
	{
		char		path[MAXPGPATH];
		XLogRecPtr	last_byte = (segment + 1) * wal_segment_size - 1;

		XLogFilePath(path, tliOfPointInHistory(last_byte, history), segment, wal_segment_size);
		if (access(path, F_OK) != 0)
			return false;
	}
	return first > XLogGetLastRemovedSegno();
}
