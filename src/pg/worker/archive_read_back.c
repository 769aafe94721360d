/*
 * archive_read_back.c
 *	  Test with quorum.restore_command that the archive has what a restore needs (rule B5).
 *
 * An archive command can succeed without storing the file where a restore will look for it.  Every
 * voter therefore fetches the first segment of the last base backup, the later history files, and
 * the newest segment that a leader has read back.
 *
 * The leader also reads each new segment once, but only after the previous one.  An unmounted
 * directory has all that this leader has stored in it, and only an older file shows that it is the
 * wrong place.  The standbys retain the WAL that no leader has read back, so the leader can archive
 * a missing file again once it reaches the right archive.
 *
 * Runs in the archive worker, which continues its other work while it waits for the command.  The
 * result is published under archive_mutex.  It is only reported, and no election depends on it.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"
#include "utils/timestamp.h"

#include "base/guc.h"
#include "core/quorum_lag.h"
#include "core/quorum_members.h"
#include "wal/wal_space_thresholds.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"
#include "worker.h"

#define FETCHED_FILE	PGQ_WALFILES_TEMP ".read_back"
#define OLDEST_NEEDED	"000000000000000000000000"	/* for %r: the command may remove no file */

#define SECOND_US			UINT64CONST(1000000)
#define FULL_TEST_US		(180 * SECOND_US)	/* a fault must be reported within five minutes */
#define PAUSE_US			(2 * SECOND_US)	/* after a test that has passed */
#define RETRY_MAX_US		(15 * SECOND_US)
#define RESEND_AFTER_US		(30 * SECOND_US)	/* an archive may show a new file with a delay */
#define LASTING_US			(60 * SECOND_US)	/* also the time limit for fetching one file */
#define MAX_LAG_US			(30 * SECOND_US)	/* a standby with more may miss a newer backup */

/* State of the running test. */
static struct
{
	PgqTimelines history;
	uint64		fetch_began_at;
	bool		aborted;		/* the command has hung, or the server shuts down */
	bool		has_read;		/* at least one file could be read */
	bool		found_wrong_contents;
	bool		has_resent;		/* a missing file is being archived again */
	char		failed_file[MAXFNAMELEN];	/* the first that could not be read */
}			test;

/* The last test that included the backup's files. */
static struct
{
	uint64		began_at;
	TimestampTz reloaded_at;
	TimeLineID	tli;			/* the newest history file at that time */
}			full_test;

/* What the operator can do about each kind of lasting failure. */
const PgqArchiveAdvice pgq_archive_advice[] = {
	[PGQ_ARCHIVE_UNREADABLE] = {"repair this host's access to the archive",
		"Repair this host's access to the archive; missing WAL is then archived again. "
	"If all standbys report this, check the leader's archive too, and take a new base backup."},
	[PGQ_ARCHIVE_LACKS_HISTORY] = {"repair the leader's access to the archive",
	"Repair the leader's access to the archive, or switch over; the file is then archived again."},
	[PGQ_ARCHIVE_LACKS_FILE] = {"take a new base backup",
	"Make sure that all members use the same archive, and that no job removes files too early. Then take a new base backup."},
};

static PgqArchiveReadResult result;
static uint64 failing_since = 0;	/* 0 if result.file has been read since, or is empty */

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
 * Fetch and validate one file of timeline tli, and return true if it is sound.  With may_resend, a
 * missing file is archived again: at once if an earlier leader was responsible for it.  One with
 * other contents is not, because the archive would reject it, and that blocks all later files.
 */
static bool
read_file(const char *name, TimeLineID tli, bool may_resend)
{
	bool		fetched;
	bool		valid;

	if (test.aborted)
		return false;
	test.fetch_began_at = pgq_now_mono();
	fetched = pgq_archive_run_restore_command(name, FETCHED_FILE, OLDEST_NEEDED, wait_for_command);
	valid = fetched && has_right_contents(name, tli);
	(void) unlink(FETCHED_FILE);
	test.has_read |= fetched;
	test.found_wrong_contents |= fetched && !valid;
	if (valid && strcmp(name, result.file) == 0 && test.failed_file[0] == '\0')
		failing_since = 0;

	/* An archive that has shown the file late may reject the second copy. */
	if (valid && may_resend && !IsTLHistoryFileName(name) &&
		pgq_archive_get_file_status(name) == PGQ_ARCHIVE_STATUS_READY)
		pgq_archive_set_file_status(name, PGQ_ARCHIVE_STATUS_DONE);
	if (valid)
		return true;
	if (test.failed_file[0] == '\0')
		strlcpy(test.failed_file, name, sizeof(test.failed_file));
	if (failing_since == 0)
		failing_since = test.fetch_began_at;
	test.has_resent = may_resend && !fetched && test.has_read && !test.aborted &&
		(tli < GetWALInsertionTimeLine() || pgq_now_mono() >= failing_since + RESEND_AFTER_US) &&
		pgq_archive_watch_resend(name, tli);
	return false;
}

/* Like read_file(), for the complete segment that contains "lsn". */
static bool
read_segment(XLogRecPtr lsn, bool may_resend)
{
	XLogSegNo	segno = lsn / wal_segment_size;
	TimeLineID	tli = pgq_timeline_of(&test.history, (segno + 1) * wal_segment_size);
	char		name[MAXFNAMELEN];

	XLogFileName(name, tli, segno, wal_segment_size);
	return read_file(name, tli, may_resend);
}

/*
 * Read what a restore needs of the WAL that is known to be in the archive.  "newest" is the end of
 * the newest such segment, or invalid.  A test that is not full needs no older file.  Neither does
 * one whose backup is so old that it may have expired.  Returns true if this is the right archive,
 * and it has the history files.
 */
static bool
read_known_files(const PgqArchiveProgress *archived, XLogRecPtr newest, bool is_leader,
				 bool is_full)
{
	int64		age = pgq_last_backup_age(archived->backup);
	XLogRecPtr	from = newest;	/* the later timelines need history files */
	bool		sound = true;

	if ((is_full || newest == InvalidXLogRecPtr) && age >= 0 && age <= pgq_backup_max_age)
	{
		from = archived->backup.lsn + 1;
		sound = archived->backup.lsn >= archived->lsn || read_segment(archived->backup.lsn, false);
	}
	if (newest != InvalidXLogRecPtr)
		sound = read_segment(newest - 1, false);
	if (from == InvalidXLogRecPtr)
		return true;
	for (TimeLineID tli = pgq_timeline_of(&test.history, from) + 1;
		 sound && tli <= archived->histories_tli; tli++)
	{
		char		name[MAXFNAMELEN];

		TLHistoryFileName(name, tli);
		sound = read_file(name, tli, is_leader);
	}
	return sound;
}

/*
 * On the leader, read the segments that were archived since the last test, and advance *archived.
 * If that takes too long, skip to the newest one, so that the standbys do not retain ever more WAL.
 */
static void
read_new_segments(PgqArchiveProgress *archived)
{
	XLogRecPtr	end = archived->lsn;
	XLogRecPtr	lsn = archived->unread_lsn;
	uint64		skip_at = pgq_now_mono() + LASTING_US;

	while (lsn < end && read_segment(lsn, true))
	{
		lsn += wal_segment_size;
		archived->unread_lsn = archived->read_lsn = lsn;
		if (pgq_now_mono() >= skip_at)
			lsn = Max(lsn, end - wal_segment_size);
	}

	/* Send a whole gap at once. */
	do
		lsn += wal_segment_size;
	while (test.has_resent && lsn < end && !read_segment(lsn, true));
}

/* Publish the result of the test that has just ended, and log a failure once it has lasted. */
static void
publish_result(void)
{
	bool		was_lasting = result.state >= PGQ_ARCHIVE_UNREADABLE;

	strlcpy(result.file, test.failed_file, sizeof(result.file));
	if (result.file[0] == '\0')
	{
		failing_since = 0;
		result.state = test.has_read ? PGQ_ARCHIVE_VERIFIED : PGQ_ARCHIVE_NOT_VERIFIED;
	}
	else if (pgq_now_mono() < failing_since + LASTING_US)
		result.state = PGQ_ARCHIVE_NOT_VERIFIED;
	else if (!test.has_read || test.has_resent || test.aborted)
		result.state = PGQ_ARCHIVE_UNREADABLE;
	else
		result.state = IsTLHistoryFileName(result.file) && !test.found_wrong_contents ?
			PGQ_ARCHIVE_LACKS_HISTORY : PGQ_ARCHIVE_LACKS_FILE;
	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_read_result = result;
	SpinLockRelease(&pgq_shared->archive_mutex);
	if (result.state >= PGQ_ARCHIVE_UNREADABLE && !was_lasting)
		ereport(WARNING,
				(errmsg("quorum: could not read \"%s\" from the WAL archive", result.file),
				 errdetail("%s", test.aborted ? "quorum.restore_command has not finished within a minute." :
						   "For a minute, quorum.restore_command has failed or returned wrong contents."),
				 errhint("%s", pgq_archive_advice[result.state].hint)));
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

/*
 * Return true if a full test is due: after the interval, a request, a reload, a leader change or a
 * failure, and as soon as there is a first file to read.
 */
static bool
full_test_is_due(const PgqArchiveProgress *archived)
{
	return pg_atomic_exchange_u32(&pgq_shared->archive_test_requested, 0) != 0 ||
		pgq_now_mono() >= full_test.began_at + FULL_TEST_US ||
		result.state != PGQ_ARCHIVE_VERIFIED ||
		archived->histories_tli != full_test.tli || PgReloadTime != full_test.reloaded_at;
}

/* Run one test.  See pgq_archive_read_back_if_due() for the arguments. */
static void
run_test(PgqArchiveProgress *archived, bool is_leader, bool is_full)
{
	static XLogRecPtr newest = InvalidXLogRecPtr;

	/* A standby retries its segment: where files appear late, the newest one is always missing. */
	if (is_leader || failing_since == 0 || result.state >= PGQ_ARCHIVE_UNREADABLE ||
		newest <= archived->backup.lsn)
		newest = archived->read_lsn > archived->backup.lsn ? archived->read_lsn : InvalidXLogRecPtr;
	if (is_full)
	{
		full_test.began_at = pgq_now_mono();
		full_test.reloaded_at = PgReloadTime;
		full_test.tli = archived->histories_tli;
	}
	if (read_known_files(archived, newest, is_leader, is_full) && is_leader)
		read_new_segments(archived);
}

/*
 * Run a test if one is due.  On the leader, "archived" is the progress that the worker reports, and
 * is updated.  On a standby, it is a copy of the last record.
 */
void
pgq_archive_read_back_if_due(PgqArchiveProgress *archived, bool is_leader)
{
	static uint64 next_at = 0;
	bool		is_full;

	if (is_leader)
		choose_first_unread_segment(archived);
	if (pgq_now_mono() < next_at || archived->histories_tli < archived->settled_tli)
		return;
	is_full = full_test_is_due(archived);
	if (!is_full && !(is_leader && archived->unread_lsn < archived->lsn))
		return;
	memset(&test, 0, sizeof(test));
	if (pgq_restore_command[0] != '\0' && is_current_voter() &&
		pgq_timeline_load(&test.history, archived->settled_tli))
		run_test(archived, is_leader, is_full);
	free(test.history.parts);
	if (!ShutdownRequestPending)
		publish_result();
	next_at = pgq_now_mono() + (failing_since != 0 ?
								Min(SECOND_US + pgq_now_mono() - failing_since, RETRY_MAX_US) :
								test.has_read ? PAUSE_US : SECOND_US);
}
