/*
 * archive_scan.c
 *	  Scan a WAL archive as recovery would, to predict where a restore will end.
 *
 * We fetch the segments in batches (archive_fetch.c), read each batch with pg_waldump
 * (waldump_batch.c), and delete the segments again.  The scan starts where the backup does
 * (backup_label.c) and applies PostgreSQL's rules for stopping at the target
 * (recovery_stop_rules.c).  It also detects gaps and corrupt segments, which recovery would mistake
 * for the end of the archive.
 *
 * Used by "pg_quorum restore", and by "pg_quorum undo" to copy the archived WAL into a restored
 * backup.
 */
#include "archive_fetch.h"

#include <limits.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "access/xlog_internal.h"

#define BATCH_SEGMENTS		8	/* segments per run of pg_waldump */
#define GAP_PROBE_ALL		16	/* after a missing segment, try each of the next this many */
#define GAP_PROBE_MAX		4096	/* then try at growing intervals, up to this distance */
#define MIN_FREE_SEGMENTS	8	/* free disk space required while copying WAL, in segments */

/* ---- reading segments ---- */

/*
 * Determine whether a segment that is absent or damaged is a gap or just the end of the archive,
 * and record a gap in archive->found.
 *
 * It is a gap if the segment itself has later records, if a later segment exists, if a later
 * timeline starts after it, or if a later timeline lacks a history file.
 */
static void
probe_for_wal_after_gap(Archive *archive, uint64 segment, bool damaged)
{
	ArchiveScanResult *found = archive->found;
	uint64		begins =
		archive->history[archive->history_count - 1].begin_lsn / archive->segment_size;
	int			index = archive->history_count - 1;
	int			last = archive->history_index;

	if (archive->segment_wrong_size || (damaged && archive->records_after_damage) ||
		(archive->segment_invalid &&
		 archive_segment_has_later_record(archive, segment, segment * archive->segment_size)))
		found->missing_count = 1;
	else if (begins > segment)
		found->missing_count = damaged ? 1 : (int) Min(begins - segment, INT_MAX);
	for (int i = 1; i <= GAP_PROBE_MAX && found->missing_count == 0 && !archive->failed &&
		 !interrupted(); i += i < GAP_PROBE_ALL ? 1 : i / 2)
	{
		if (archive_fetch_segment(archive, segment + i))
			found->missing_count = i;
	}
	archive->history_index = last;
	if (found->missing_count == 0)
	{
		if (!archive_find_unreachable_timeline(archive, segment))
			(void) archive_check_reachable(archive);
		return;
	}
	if (damaged)
		last = 0;				/* the scan may already have moved on to a later timeline */
	while (index > last && archive->history[index].begin_lsn / archive->segment_size > segment)
		index--;
	found->damaged = damaged;
	strlcpy(found->missing_segment,
			archive_segment_name(archive, archive->history[index].timeline, segment),
			sizeof(found->missing_segment));
}

/*
 * Scan one batch of WAL segments beyond the point where recovery stops, looking for commits with a
 * timestamp before the recovery target time.  Returns true if the caller should scan the next batch
 * too, because this one was full and had such commits.
 */
static bool
scan_batch_for_skewed_commits(Archive *archive, uint64 first)
{
	char	   *before = pg_strdup(archive->found->skewed_commit_lsn);
	uint64		segment = first;
	bool		continues;

	while (segment - first < BATCH_SEGMENTS && !interrupted() &&
		   archive_fetch_segment(archive, segment))
		segment++;
	if (segment > first)
		(void) run_waldump_on_batch(archive, first, segment - 1);
	for (uint64 read = first; read < segment; read++)
		(void) unlink(archive_segment_path(archive, read));
	continues = segment - first == BATCH_SEGMENTS &&
		strcmp(before, archive->found->skewed_commit_lsn) != 0;
	free(before);
	return continues;
}

/*
 * Scan beyond the point where recovery to a target time stops, looking for commits with a timestamp
 * before that time.
 *
 * Such commits exist if a leader's clock was ahead: timestamps then jump back when the next leader
 * takes over.  We therefore check the WAL right after the stop point, and also the start of the
 * next timeline.  Missing segments are not an error here.
 */
static void
scan_for_skewed_commits(Archive *archive, uint64 first)
{
	int			index = archive->history_index;
	uint64		next = index + 1 < archive->history_count ?
		archive->history[index + 1].begin_lsn / archive->segment_size : 0;

	while (scan_batch_for_skewed_commits(archive, first))
		first += BATCH_SEGMENTS;
	if (archive->found->skewed_commit_lsn[0] == '\0' && next >= first + BATCH_SEGMENTS)
	{
		while (scan_batch_for_skewed_commits(archive, next))
			next += BATCH_SEGMENTS;
	}
	archive->history_index = index;
}

/*
 * Record that the valid WAL ends inside this segment, unless only the backup's pg_wal has it.  An
 * archived segment ends with a switch record or at its last byte.  But restore_command may also
 * return partial segments, so this is no proof of damage.
 */
static void
record_incomplete_segment(Archive *archive, uint64 segment)
{
	ArchiveScanResult *found = archive->found;
	char	   *name =
		archive_segment_name(archive, archive->history[archive->history_index].timeline, segment);

	if (!archive_file_only_in_pg_wal(archive, name))
		strlcpy(found->incomplete_segment, name, sizeof(found->incomplete_segment));
}

/*
 * Fetch and scan segments from "first" until we reach the target or the WAL ends.  If it ends,
 * check whether that is due to a gap.
 */
static void
scan_segments(Archive *archive, uint64 first)
{
	uint64		segment = first;
	uint64		bad_segment = NO_SEGMENT;
	bool		fetched = true;

	while (fetched && bad_segment == NO_SEGMENT && !archive->target_reached && !interrupted())
	{
		fetched = archive_fetch_segment(archive, segment) ||
			archive_retry_segment(archive, segment);
		if (fetched)
			segment++;
		if (segment > first && (!fetched || segment - first >= BATCH_SEGMENTS))
		{
			/*
			 * The last segment is kept for the next batch, because a record that starts in it may
			 * continue there.
			 */
			bad_segment = run_waldump_on_batch(archive, first, segment - 1);
			for (; first + 1 < segment; first++)
				(void) unlink(archive_segment_path(archive, first));
		}
	}
	if (bad_segment != NO_SEGMENT)
		segment = bad_segment + 1;
	archive->found->end_lsn = segment * archive->segment_size;
	if (archive->target_reached && archive->target->kind == TARGET_TIME)
		scan_for_skewed_commits(archive, segment);
	if (archive->target_reached || archive->failed || archive->found->unreachable)
		return;
	if (bad_segment != NO_SEGMENT || archive->segment_invalid)
		record_incomplete_segment(archive, Min(bad_segment, segment));
	if (bad_segment != NO_SEGMENT)
	{
		/* The flag describes a later file, which in a pg_wal directory is a recycled segment. */
		archive->segment_invalid = false;
		probe_for_wal_after_gap(archive, bad_segment, true);
	}
	else if (!fetched)
		probe_for_wal_after_gap(archive, segment, archive->segment_invalid);
}

/* ---- scanning up to the target ---- */

/*
 * Return the timeline of the record at which recovery stops, or a later timeline if only that one
 * has the segment in the archive.  A leader that crashed has not archived its last segment, but its
 * successor has archived a copy under the next timeline.
 */
static uint32
find_stop_timeline(Archive *archive)
{
	int			index = archive->history_index;

	while (archive->target_reached && index > 0 &&
		   archive->history[index].begin_lsn > archive->stop_lsn)
		index--;
	while (index < archive->history_index &&
		   !archive_fetch_file(archive,
							   archive_segment_name(archive, archive->history[index].timeline,
										archive->stop_lsn / archive->segment_size), "end"))
		index++;
	return archive->history[index].timeline;
}

/*
 * Initialize *archive, create the work directory and read the timeline history.  Logs an error and
 * returns false if the target timeline does not descend from the backup or cannot be fetched.
 */
static bool
begin_archive_scan(Archive *archive, const char *directory, const char *restore_command,
				   const BackupInfo *backup, const RecoveryTarget *target, ArchiveScanResult *found)
{
	uint64		first = backup->start_lsn / backup->segment_size;
	char	   *work = psprintf("%s/" WORK_DIRECTORY, directory);

	*archive = (Archive) {.directory = directory, .command = restore_command, .target = target,
		.found = found, .backup = backup, .segment_size = backup->segment_size,
	.backup_end_seen = !backup->has_end_record};
	memset(found, 0, sizeof(*found));
	(void) mkdir(psprintf("%s/pg_wal", archive->directory), S_IRWXU);
	if (mkdir(work, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", work);
	strlcpy(archive->first_segment_name, archive_segment_name(archive, backup->timeline, first),
			sizeof(archive->first_segment_name));
	return archive_read_timeline_history(archive);
}

/* Remove the files of a scan.  Returns false if it was interrupted or has logged an error. */
static bool
end_archive_scan(const Archive *archive)
{
	(void) remove_tree(psprintf("%s/" WORK_DIRECTORY, archive->directory));
	(void) unlink(psprintf("%s/" RESTORED_FILE, archive->directory));
	return !archive->failed && !interrupted();
}

/*
 * Scan the archive from the start of the backup in "directory" up to the target, and describe in
 * *found where recovery would end.  Returns false on interrupt, or after logging that
 * restore_command cannot be run or the target timeline is unsuitable.
 */
bool
archive_predict_recovery_end(const char *directory, const char *restore_command,
							 const BackupInfo *backup, const RecoveryTarget *target,
							 ArchiveScanResult *found)
{
	static Archive archive;
	uint64		first = backup->start_lsn / backup->segment_size;
	bool		opened = begin_archive_scan(&archive, directory, restore_command, backup,
											target, found);

	if (opened)
	{
		scan_segments(&archive, first);
		found->timeline = find_stop_timeline(&archive);
		archive_find_bypassed_commits(&archive);
	}
	found->segments = (int) (found->end_lsn / archive.segment_size - first);
	if (!archive.consistency_known)
		found->consistent = is_consistent_at(&archive, found->end_lsn);
	found->target_reached = archive.target_reached || target->kind == TARGET_NONE ||
		(target->kind == TARGET_IMMEDIATE && found->consistent);
	return end_archive_scan(&archive) && opened;
}

/* ---- checking the point at which recovery ran out of WAL ---- */

/*
 * Return true if the scan has found records that recovery has not read.  last_fetched is the last
 * segment that restore_command fetched for recovery, and last_missing names the latest one that it
 * failed to fetch, or is NULL.
 *
 * After a failed fetch, recovery reads the segment from pg_wal, where a backup tool may have put
 * it.  That copy can be incomplete, so it counts as read only if the archive has no other.
 *
 * Recovery that has read a complete segment to its end requests the next one.
 */
static bool
has_unread_records(Archive *archive, uint64 last_fetched, const char *last_missing)
{
	uint64		last_scanned = archive->last_record_lsn / archive->segment_size;
	uint64		missing = last_missing != NULL ? archive_segment_number(archive, last_missing) : 0;

	if (last_scanned <= last_fetched)
		return last_scanned == last_fetched && missing <= last_fetched &&
			archive->found->incomplete_segment[0] == '\0';
	return last_scanned > missing || !archive_segment_only_in_pg_wal(archive, missing);
}

/*
 * If the archive's last segment is incomplete, recovery's requests do not show how far it got.  In
 * that case scan again from segment "first", with the copy of segment "name" that recovery has
 * read, and return true if that copy is damaged.  archive->found then has its last commit.
 *
 * A copy that is merely shorter is no error, because a partial segment may still grow.
 */
static bool
is_replayed_copy_damaged(Archive *archive, uint64 first, const char *name)
{
	if (archive->found->incomplete_segment[0] == '\0')
		return false;
	archive->replayed_segment = name;
	archive->history_index = 0;
	archive->last_record_lsn = 0;
	archive->found->last_commit_time[0] = '\0';
	scan_segments(archive, first);
	return archive->found->damaged;
}

/*
 * Scan the WAL from a few segments before "segment", which is enough to find the last commit, but
 * not from before "oldest".  Returns the segment at which the scan began.
 *
 * PostgreSQL reads a number of records ahead of replay, and these can span many segments that are
 * nearly empty.  If neither replay nor the scan has met the end of the backup, we scan all WAL.
 */
static uint64
scan_last_segments(Archive *archive, uint64 oldest, uint64 segment)
{
	uint64		first = segment - Min(segment - oldest, BATCH_SEGMENTS);
	const ArchiveScanResult before = *archive->found;

	archive->history_index = 0;
	scan_segments(archive, first);
	if (archive->backup_end_seen || first == oldest)
		return first;
	*archive->found = before;
	archive->history_index = 0;
	archive->last_record_lsn = 0;
	scan_segments(archive, oldest);
	return oldest;
}

/*
 * Check whether the point where a recovery without a target ran out of WAL is really the end of the
 * archive.  Fills in *found; fails like archive_predict_recovery_end().
 *
 * "name" is the segment that restore_command could not fetch, or NULL to check the first segment
 * that the backup needs.  If already_replayed is true, "name" was fetched and recovery ended in or
 * after it; last_missing is then the last segment that restore_command could not fetch, or NULL.
 */
bool
archive_verify_end_of_wal(const char *directory, const char *restore_command,
						  const BackupInfo *backup, const RecoveryTarget *target, const char *name,
						  bool already_replayed, const char *last_missing, ArchiveScanResult *found)
{
	static Archive archive;
	uint64		first = backup->start_lsn / backup->segment_size;
	uint64		segment = first;
	bool		opened = begin_archive_scan(&archive, directory, restore_command, backup,
											target, found);

	if (name != NULL)
		segment = Max(archive_segment_number(&archive, name), first);
	if (opened && segment > first)
		(void) archive_fetch_segment(&archive, segment - 1);	/* determines the timeline that
																 * recovery is on */
	found->segment_available = opened && !already_replayed &&
		archive_fetch_segment(&archive, segment);
	if (opened && !found->segment_available && !archive.failed)
	{
		first = scan_last_segments(&archive, first, segment);
		found->timeline = archive.history[archive.history_index].timeline;
		found->consistent = is_consistent_at(&archive, found->end_lsn);
		found->target_reached = true;

		/* the requested segment might have been archived during the scan */
		found->segment_available = !already_replayed &&
			found->end_lsn > segment * archive.segment_size;

		/*
		 * Recovery ended early if the archive has valid WAL that it has not read.  The file that
		 * recovery fetched must then have differed from the one that we just read.
		 */
		found->stopped_early = already_replayed && name != NULL && found->missing_count == 0 &&
			(has_unread_records(&archive, segment, last_missing) ||
			 is_replayed_copy_damaged(&archive, first, name));
		if (found->stopped_early)
		{
			found->missing_count = 1;
			strlcpy(found->missing_segment, name, sizeof(found->missing_segment));
		}
	}
	if (opened && name == NULL)
		archive_find_bypassed_commits(&archive);
	return end_archive_scan(&archive) && opened;
}

/* ---- copying all archived WAL into pg_wal ---- */

/*
 * Move a file that was fetched as work_name into pg_wal under its real name.  Logs an error and
 * returns false on failure.
 */
static bool
move_into_pg_wal(Archive *archive, const char *name, const char *work_name)
{
	char	   *from = archive_work_path(archive, work_name);
	char	   *to = psprintf("%s/pg_wal/%s", archive->directory, name);

	if (rename(from, to) == 0)
		return true;
	pg_log_error("could not rename file \"%s\" to \"%s\": %m", from, to);
	archive->failed = true;
	return false;
}

/*
 * Check that pg_wal has space for MIN_FREE_SEGMENTS more segments; logs an error and returns false
 * if not.  If restore_command failed on a full disk, we would mistake that for the end of the
 * archive.
 */
static bool
check_free_space(Archive *archive)
{
	struct statvfs disk;

	if (statvfs(psprintf("%s/pg_wal", archive->directory), &disk) != 0 || disk.f_blocks == 0 ||
		(uint64) disk.f_bavail * disk.f_frsize >= MIN_FREE_SEGMENTS * archive->segment_size)
		return true;
	pg_log_error("the disk that holds \"%s\" is too small for the WAL written since the backup", archive->directory);
	pg_log_error_hint("Restore a more recent backup, or restore to a larger disk.");
	archive->failed = true;
	return false;
}

/*
 * Fetch consecutive segments into pg_wal, starting at "segment", then check whether the first
 * absent one is a gap.
 */
static void
copy_segments_to_pg_wal(Archive *archive, uint64 segment)
{
	while (!interrupted() && check_free_space(archive) &&
		   (archive_fetch_segment(archive, segment) || archive_retry_segment(archive, segment)) &&
		   move_into_pg_wal(archive,
							archive_segment_name(archive,
												 archive->history[archive->history_index].timeline,
												 segment),
							archive_segment_name(archive, 1, segment)))
	{
		archive->found->segments++;
		archive->found->end_lsn = ++segment * archive->segment_size;
	}
	if (!archive->failed && !interrupted())
		probe_for_wal_after_gap(archive, segment, archive->segment_invalid);
}

/*
 * Copy the history files and all WAL since the start of the backup from the archive into its
 * pg_wal, up to the first gap.  *found reports how far that is.  Returns false on interrupt or
 * after logging an error.
 */
bool
archive_copy_to_pg_wal(const char *directory, const char *restore_command, const BackupInfo *backup,
					   ArchiveScanResult *found)
{
	static const RecoveryTarget none = {.timeline = ""};
	static Archive archive;
	bool		opened = begin_archive_scan(&archive, directory, restore_command, backup,
											&none, found);

	for (int i = 0; opened && i < archive.history_count; i++)
	{
		char	   *name = psprintf("%08X.history", archive.history[i].timeline);

		if (archive_fetch_file(&archive, name, name))
			opened = move_into_pg_wal(&archive, name, name);
	}
	if (opened)
		copy_segments_to_pg_wal(&archive, backup->start_lsn / backup->segment_size);
	return end_archive_scan(&archive) && opened;
}
