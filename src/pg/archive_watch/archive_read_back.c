/*
 * archive_read_back.c
 *	  Test with quorum.restore_command that the archive has what a restore needs (rule B5).
 *
 * An archive command can succeed without storing the file where a restore will look for it.  Every
 * voter therefore fetches the first segment of the last base backup, and the newest segment that a
 * leader has read back.  Downloads cost money, so it does that once a day.  In between, the small
 * history files show that it still reaches the same archive.
 *
 * The leader also reads each new segment once, but only after those files.  An unmounted directory
 * has all that this leader has stored in it, and only an older file shows that it is the wrong
 * place.  A missing segment is not archived again: the archive might reject the second copy, and
 * the archiver would then never get to new WAL.
 *
 * Runs in the archive worker, which continues its other work while it waits for the command.  The
 * result is published under archive_mutex.  It is only reported, and no election depends on it.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "common/hashfn.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"

#include "archive_watch.h"
#include "base/guc.h"
#include "core/quorum_lag.h"
#include "core/quorum_members.h"
#include "wal/wal_space_thresholds.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"

#define FETCHED_FILE	PGQ_WALFILES_TEMP ".read_back"
#define OLDEST_NEEDED	"000000000000000000000000"	/* for %r: the command may remove no file */

#define SECOND_US			UINT64CONST(1000000)
#define DAMAGED_RETRY_MAX_US	(1800 * SECOND_US)
#define DAY_US				(86400 * SECOND_US)
#define INTERVAL_US			(120 * SECOND_US)	/* a fault must be reported within five minutes */
#define PAUSE_US			(2 * SECOND_US)	/* after a test that has passed */
#define RETRY_MAX_US		(15 * SECOND_US)
#define LASTING_US			(60 * SECOND_US)	/* also the time limit for fetching one file */
#define MAX_LAG_US			(30 * SECOND_US)	/* a standby with more may miss a newer backup */

/* State of the running test. */
static struct
{
	PgqTimelines history;
	uint64		fetch_began_at;
	bool		aborted;		/* the command has hung, or the server shuts down */
	char		failed_file[MAXFNAMELEN];	/* the test ends at the first failure */
	TimeLineID	failed_tli;		/* the timeline of failed_file, if there is one */
	TimeLineID	needed_tli;		/* the oldest timeline whose history file a restore needs */
}			test;

/* What earlier tests have found.  It is forgotten daily, and when the commands change. */
static struct
{
	uint64		expires_at;
	uint32		source;			/* hash of the commands, and of the timeline on a leader */
	bool		has_backup_segment;
	bool		has_newest_segment;
	uint64		history_missing_since;	/* 0 if the history files could be read */
	bool		doubted_segments;	/* they were read again because of a missing history file */
	bool		has_resent_history;
	char		damaged_segment[MAXFNAMELEN];	/* was downloaded in vain */
	uint64		damaged_retry_at;
}			known;

/* The newest history file that could be read.  Unlike the above, this is never forgotten. */
static struct
{
	TimeLineID	tli;
	bool		is_stray;		/* there is none, or it appeared after a failure, so this leader may
								 * have stored it in a wrong place too */
}			seen_history;

static PgqArchiveReadResult result;
static uint64 failing_since = 0;	/* 0 if the last test has passed or made progress */

static bool
wait_for_command(int ms)
{
	pgq_archive_watch_run_and_sleep(ms);
	test.aborted = ShutdownRequestPending || pgq_now_mono() >= test.fetch_began_at + LASTING_US;
	return !test.aborted;
}

/* Return true if the fetched file has the contents that our history requires for this name. */
static bool
has_right_contents(const char *name, TimeLineID tli)
{
	XLogSegNo	segno;
	bool		valid;
	int			fd;

	/* Recovery reads only the newest history file, but stops its search at a missing one. */
	if (IsTLHistoryFileName(name))
		return tli != test.history.parts[test.history.count - 1].tli ||
			pgq_archive_history_matches(&test.history, tli, FETCHED_FILE);
	XLogFromFileName(name, &tli, &segno, wal_segment_size);
	fd = OpenTransientFile(FETCHED_FILE, O_RDONLY | PG_BINARY);
	if (fd < 0)
		return false;
	valid = pgq_archive_validate_segment(&test.history, segno, fd, InvalidXLogRecPtr) == NULL;
	CloseTransientFile(fd);
	return valid;
}

/*
 * Fetch and validate one file of timeline tli, and return true if it is sound.  A segment whose
 * failed attempts download data is fetched at doubling intervals.
 */
static bool
read_file(const char *name, TimeLineID tli)
{
	uint64		now = test.fetch_began_at = pgq_now_mono();
	struct stat st;
	bool		valid =
		(strcmp(name, known.damaged_segment) != 0 || now >= known.damaged_retry_at) &&
		pgq_archive_run_restore_command(name, FETCHED_FILE, OLDEST_NEEDED, wait_for_command) &&
		has_right_contents(name, tli);

	if (valid && strcmp(name, result.file) == 0 && result.state != PGQ_ARCHIVE_UNREADABLE)
		failing_since = 0;
	if (!valid && failing_since == 0)
		failing_since = now;
	if (!valid && IsXLogFileName(name) && stat(FETCHED_FILE, &st) == 0 && st.st_size > XLOG_BLCKSZ)
	{
		strlcpy(known.damaged_segment, name, sizeof(known.damaged_segment));
		known.damaged_retry_at = pgq_now_mono() + Min(now - failing_since, DAMAGED_RETRY_MAX_US);
	}
	(void) unlink(FETCHED_FILE);
	strlcpy(test.failed_file, valid ? "" : name, sizeof(test.failed_file));
	test.failed_tli = tli;
	return valid;
}

/* Like read_file(), for the complete segment that contains "lsn". */
static bool
read_segment(XLogRecPtr lsn)
{
	XLogSegNo	segno = lsn / wal_segment_size;
	TimeLineID	tli = pgq_timeline_of(&test.history, (segno + 1) * wal_segment_size);
	char		name[MAXFNAMELEN];

	XLogFileName(name, tli, segno, wal_segment_size);
	return read_file(name, tli);
}

/* Read the segment that contains "lsn" unless that is invalid or *is_known.  False on failure. */
static bool
read_segment_once(XLogRecPtr lsn, bool *is_known)
{
	if (lsn == InvalidXLogRecPtr || *is_known)
		return true;
	*is_known = read_segment(lsn);
	return *is_known;
}

/*
 * Return the first timeline whose history file we archive and read.  PostgreSQL has none for
 * timeline 1, so only the verification needs that one, and pg_probackup crashes on it.
 */
TimeLineID
pgq_archive_first_history_tli(void)
{
	return pgq_restore_command[0] != '\0' && !strstr(pgq_restore_command, "pg_probackup") &&
		!strstr(XLogArchiveCommand, "pg_probackup") ? 1 : 2;
}

/* Read the history files of the timelines "first" to "last".  Returns false on failure. */
static bool
read_history_files(TimeLineID first, TimeLineID last)
{
	char		name[MAXFNAMELEN];

	for (TimeLineID tli = Max(first, pgq_archive_first_history_tli()); tli <= last; tli++)
	{
		TLHistoryFileName(name, tli);
		if (!read_file(name, tli))
		{
			if (known.history_missing_since == 0)
				known.history_missing_since = test.fetch_began_at;
			return false;
		}
	}
	return true;
}

/*
 * Read the first segment of the last backup and the segment that contains "newest", unless they are
 * known, and then the history files.  Returns false on failure.  A backup does not count if it is
 * so old that it may have expired.
 *
 * A full test reads all history files that a restore needs.  Every test reads the current one,
 * which proves access even if no restore needs it.
 */
static bool
read_segments_and_history(const PgqArchiveProgress *archived, XLogRecPtr newest, bool is_full)
{
	int64		age = pgq_last_backup_age(archived->backup);
	XLogRecPtr	backup = age >= 0 && age <= pgq_backup_max_age ? archived->backup.lsn : 0;
	XLogRecPtr	from = backup != InvalidXLogRecPtr ? backup : newest;
	TimeLineID	current = archived->settled_tli;

	test.needed_tli = (from != 0 ? pgq_timeline_of(&test.history, from + 1) : current) + 1;
	return read_segment_once(backup < archived->lsn ? backup : 0, &known.has_backup_segment) &&
		read_segment_once(newest, &known.has_newest_segment) &&
		read_history_files(is_full ? Min(test.needed_tli, current) : current, current);
}

/* Return true if the test has failed because a history file is missing or wrong. */
static bool
lacks_history_file(void)
{
	return !test.aborted && IsTLHistoryFileName(test.failed_file);
}

/* Record that the history files up to that of timeline "current" could be read. */
static void
record_history_found(TimeLineID current)
{
	if (seen_history.tli != current)
		seen_history.is_stray = result.state == PGQ_ARCHIVE_UNREADABLE || known.doubted_segments ||
			current < pgq_archive_first_history_tli();
	seen_history.tli = current;
	known.history_missing_since = 0;
	known.doubted_segments = known.has_resent_history = false;
}

/*
 * On the leader, archive the missing history file again, once.  That waits until the segments have
 * shown that this is the right archive, unless we have never archived the current file, as on
 * timeline 1.
 */
static void
resend_history_once(TimeLineID current)
{
	if (known.has_resent_history)
		return;
	if (!known.doubted_segments &&
		(test.failed_tli != current ||
		 pgq_archive_get_file_status(test.failed_file) != PGQ_ARCHIVE_STATUS_NONE))
		return;
	known.has_resent_history = true;
	pgq_archive_watch_resend_history_files(test.failed_tli);
	if (result.state != PGQ_ARCHIVE_UNREADABLE)
		failing_since = pgq_now_mono();
}

/*
 * Return true if this is the right archive, and it has the history files that a restore needs.
 * "newest" lies in the newest segment that was read back, or is invalid.
 *
 * A history file may have expired, or we may have lost the archive.  If the file stays missing, we
 * therefore read the segments again, once.  If they are there, the leader archives the file again,
 * and a standby reports it only if a restore needs it.
 */
static bool
read_known_files(const PgqArchiveProgress *archived, XLogRecPtr newest, bool is_leader,
				 bool is_full)
{
	bool		found;

	/* A stray history file does not prove the archive before we accept new segments from it. */
	if (is_leader && seen_history.is_stray && failing_since == 0 &&
		archived->unread_lsn < archived->lsn)
		known.has_newest_segment = false;

	found = read_segments_and_history(archived, newest, is_full);
	if (lacks_history_file() && !known.doubted_segments &&
		pgq_now_mono() >= known.history_missing_since + LASTING_US)
	{
		known.doubted_segments = true;
		known.has_backup_segment = known.has_newest_segment = false;
		found = read_segments_and_history(archived, newest, is_full);
	}

	if (found)
		record_history_found(archived->settled_tli);
	else if (lacks_history_file() && is_leader)
		resend_history_once(archived->settled_tli);
	else if (lacks_history_file() && known.doubted_segments && test.failed_tli < test.needed_tli)
		test.failed_file[0] = '\0';
	return found;
}

/*
 * On the leader, read the segments that were archived since the last test, and advance *archived.
 * If that takes too long, skip to the newest one, so as not to fall behind for ever.
 */
static void
read_new_segments(PgqArchiveProgress *archived)
{
	XLogRecPtr	end = archived->lsn;
	XLogRecPtr	lsn = archived->unread_lsn;
	uint64		skip_at = pgq_now_mono() + LASTING_US;

	while (lsn < end && read_segment(lsn))
	{
		lsn += wal_segment_size;
		archived->unread_lsn = archived->read_lsn = lsn;
		known.has_newest_segment = true;
		failing_since = 0;
		if (pgq_now_mono() >= skip_at)
			lsn = Max(lsn, end - wal_segment_size);
	}
}

/* Publish the result of the test that has just ended, and log a failure once it has lasted. */
static void
publish_result(void)
{
	bool		was_lasting = result.state == PGQ_ARCHIVE_UNREADABLE;
	bool		has_read = test.history.count > 0 &&
		(test.fetch_began_at != 0 || known.has_backup_segment || known.has_newest_segment);

	strlcpy(result.file, test.failed_file, sizeof(result.file));
	if (result.file[0] == '\0')
	{
		failing_since = 0;
		result.state = has_read && known.history_missing_since == 0 ?
			PGQ_ARCHIVE_VERIFIED : PGQ_ARCHIVE_NOT_VERIFIED;
	}
	else
		result.state = pgq_now_mono() < failing_since + LASTING_US ?
			PGQ_ARCHIVE_NOT_VERIFIED : PGQ_ARCHIVE_UNREADABLE;
	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_read_result = result;
	SpinLockRelease(&pgq_shared->archive_mutex);
	if (result.state == PGQ_ARCHIVE_UNREADABLE && !was_lasting)
		ereport(WARNING,
				(errmsg("quorum: could not read \"%s\" from the WAL archive", result.file),
				 errdetail("%s", test.aborted ? "quorum.restore_command has not finished within a minute." :
						   "For a minute, quorum.restore_command has failed or returned wrong contents."),
				 errhint(PGQ_ARCHIVE_READ_HINT)));
}

/* Return true if this member is a voter, and has a recent progress record. */
static bool
is_current_voter(void)
{
	static QuorumView view;
	const QuorumMemberView *self = pgq_shmem_copy_view(&view) ?
		quorum_view_find(&view, view.node_id) : NULL;
	QuorumLocalWal local = {.end = pgq_wal_end_lsn(),.replayed = GetXLogReplayRecPtr(NULL)};
	QuorumLag	lag;

	if (self == NULL || self->member.kind != QUORUM_VOTER)
		return false;
	lag = quorum_lag_of_member(&view, self, (QuorumTime) pgq_now_boot(), local);
	return !RecoveryInProgress() || (lag.time_known && (uint64) lag.time_us < MAX_LAG_US);
}

/* On the leader, give up the WAL that the last backup does not need, which may have expired. */
static void
choose_first_unread_segment(PgqArchiveProgress *archived)
{
	XLogRecPtr	needed = archived->backup.lsn / wal_segment_size * wal_segment_size;

	if (archived->unread_lsn == InvalidXLogRecPtr)
		archived->unread_lsn = archived->lsn;
	archived->unread_lsn = Max(archived->unread_lsn, needed);
	if (pgq_restore_command[0] == '\0')
		archived->unread_lsn = archived->read_lsn = InvalidXLogRecPtr;
}

/* Forget the earlier tests, and return true, if they are too old or may concern another archive. */
static bool
forget_outdated_tests(const PgqArchiveProgress *archived, bool is_leader)
{
	uint32		source = hash_combine(string_hash(pgq_restore_command, PG_INT32_MAX),
									  archived->command_hash + (is_leader ? archived->tli : 0));

	if (source == known.source && pgq_now_mono() < known.expires_at)
		return false;
	memset(&known, 0, sizeof(known));
	known.source = source;
	known.expires_at = pgq_now_mono() + DAY_US;
	return true;
}

/*
 * Run a test if one is due.  On the leader, "archived" is the progress that the worker reports, and
 * is updated.  On a standby, it is a copy of the last record.
 */
void
pgq_archive_read_back_if_due(PgqArchiveProgress *archived, bool is_leader)
{
	static uint64 next_at = 0;
	static uint64 next_full_at = 0;
	static TimeLineID full_tli = 0;
	static XLogRecPtr newest = InvalidXLogRecPtr;
	uint32		requests = pg_atomic_read_u32(&pgq_shared->archive_test_requests);
	bool		is_full;

	if (is_leader)
		choose_first_unread_segment(archived);
	if ((pgq_now_mono() < next_at && requests == result.requests) ||
		archived->histories_tli < archived->settled_tli)
		return;
	is_full = forget_outdated_tests(archived, is_leader) || result.state != PGQ_ARCHIVE_VERIFIED ||
		pgq_now_mono() >= next_full_at || archived->settled_tli != full_tli;
	if (!is_full && requests == result.requests &&
		!(is_leader && archived->unread_lsn < archived->lsn))
		return;
	if (is_full)
	{
		next_full_at = pgq_now_mono() + INTERVAL_US;
		full_tli = archived->settled_tli;
	}

	/* A standby retries its segment: where files appear late, the newest one is always missing. */
	if (is_leader || failing_since == 0 || result.state == PGQ_ARCHIVE_UNREADABLE ||
		newest < archived->backup.lsn)
		newest = archived->read_lsn > archived->backup.lsn ? archived->read_lsn - 1 : 0;
	memset(&test, 0, sizeof(test));
	if (pgq_restore_command[0] != '\0' && is_current_voter() &&
		pgq_timeline_load(&test.history, archived->settled_tli) &&
		read_known_files(archived, newest, is_leader, is_full) && is_leader)
		read_new_segments(archived);
	free(test.history.parts);
	result.requests = requests;
	if (!ShutdownRequestPending)
		publish_result();
	next_at = pgq_now_mono() +
		(failing_since != 0 ? Min(SECOND_US + pgq_now_mono() - failing_since, RETRY_MAX_US) :
		 known.history_missing_since != 0 ? RETRY_MAX_US : PAUSE_US);
}
