/*
 * archive_progress_reporter.c
 *	  Background worker that tracks the archiver's progress and reports it to the cluster.
 *
 * Progress is reported in a WAL record.  Writing WAL can block on the disk, which the quorum worker
 * must never do, so this is a separate process.  It runs on every member that has archive_mode on,
 * because it also reads the archive back (archive_read_back.c).
 *
 * The worker also queues timeline history files for archiving, once their term is settled.  A term
 * is settled when its leader has opened the gate.  Every later leader then has that timeline in its
 * history, so no two leaders archive different files under the same name.
 *
 * History files are archived newest first, one at a time.  A restore to the latest timeline fetches
 * them in ascending order until one is missing, and would fail if the last one found were a
 * placeholder for a term without a leader.
 *
 * Implements rules B1, B2 and B3.  The shared state is kept by walarchive/archive_progress.c.
 */
#include "postgres.h"

#include <sys/inotify.h>
#include <unistd.h>

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/files.h"
#include "base/guc.h"
#include "commit/commit_gate_and_lease.h"
#include "stream/segment_fetch.h"
#include "wal/walfiles.h"
#include "wal/old_segments.h"
#include "wal/timeline.h"
#include "walarchive/walarchive.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"

#include "archive_watch.h"

#define STATUS_DIR		XLOGDIR "/archive_status"
#define PARTIAL_TEMP_FILE	PGQ_WALFILES_TEMP ".last_segment"

#define GATE_POLL_MS		20	/* poll interval until a leader accepts commits */
#define INOTIFY_POLL_MS		1000	/* poll interval if inotify reports status changes */
#define FALLBACK_POLL_MS	100	/* poll interval without inotify */

/*
 * If the archive rejects a history file this many times while it accepts other files, we assume
 * that it already has the file.
 */
#define REFUSALS_MAX		3
#define HISTORY_RETRY_US	INT64CONST(60000000)

/*
 * A segment missing from the archive is requested from the other members at the fast interval for
 * HOLE_RETENTION_US, during which they retain it, and at the slow interval afterwards.
 */
#define HOLE_RETENTION_US		INT64CONST(60000000)
#define FETCH_FAST_INTERVAL_US	INT64CONST(3000000)
#define FETCH_SLOW_INTERVAL_US	INT64CONST(60000000)

/* State for the timeline that is being watched. */
static struct
{
	TimeLineID	tli;			/* 0 if none yet */
	PgqTimelines history;
	PgqArchiveProgress archived;
	XLogRecPtr	reported_redo;	/* redo pointer at the time of the last progress record */
	TimeLineID	pending_history_tli;	/* timeline whose history file is queued; 0 if none */
	PgStat_Counter failed_count_at_queue;	/* archiver's failure count when the file was queued */
	uint64		withdrawn_at;	/* monotonic time at which the rejected file was dequeued; 0 if it
								 * is queued */
	PgStat_Counter archived_count_at_withdrawal;	/* archiver's success count at withdrawn_at */
	int			refusals;
	bool		resending;		/* the archive command has changed, and the archive may already have
								 * the files */
	uint64		repair_progress_at;	/* monotonic time of the start of the watch, or of the last
									 * progress on the hole */
	uint64		hole_start_fetch_at;	/* monotonic times of the last failed fetch at each end of
										 * the hole */
	uint64		hole_end_fetch_at;
}			watch;

static int	status_dir_fd = -1;	/* see open_status_dir_inotify() */

static int	open_status_dir_inotify(void);
static TimeLineID get_settled_timeline(void);
static bool start_watching_timeline(TimeLineID tli);
static bool wal_file_exists(const char *name);
static XLogRecPtr oldest_unarchived_lsn(void);
static void mark_timeline_end_segments_done(void);
static void queue_partial_segment(void);
static bool repair_archive_hole(void);
static bool handle_archive_command_change(void);
static bool record_new_backup(void);
static bool advance_archived_lsn(void);
static bool archive_history_files(void);
static bool queue_history_file(TimeLineID tli);
static bool give_up_on_refused_history(const char *name);

/*
 * Register the archive watch worker if archiving is enabled.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_archive_watch_register_bgworker(void)
{
	PgqBgworkerSpec spec = {"pg_quorum archive", "pgq_archive_watch_main",
	BgWorkerStart_ConsistentState, false, 0};

	if (XLogArchivingActive())
		pgq_bgworker_register(&spec);
}

/*
 * On the leader, write a progress record if the state of the archive has changed, and after each
 * checkpoint.  With archive_mode = always, handle a standby's history files.  Returns true if this
 * is a leader whose progress is being watched.
 */
static bool
update_progress(void)
{
	TimeLineID	tli = get_settled_timeline();
	bool		is_leader = !RecoveryInProgress();
	bool		changed;
	PgqArchiveProgress reported;

	if (tli == 0 || (tli != watch.tli && !start_watching_timeline(tli)))
		return false;
	pgq_archive_get_progress(&reported);
	changed = is_leader && repair_archive_hole();
	changed = (is_leader && handle_archive_command_change()) || changed;
	changed = (is_leader && record_new_backup()) || changed;
	changed = (is_leader && advance_archived_lsn()) || changed;
	changed = archive_history_files() || changed;
	if (is_leader && (changed || watch.reported_redo != GetRedoRecPtr() ||
					  watch.archived.unread_lsn != reported.unread_lsn))
	{
		watch.reported_redo = GetRedoRecPtr();
		pgq_archive_wal_log_progress(&watch.archived);
	}
	else if (changed)
		pgq_archive_set_history_progress(watch.archived.histories_tli);
	return is_leader;
}

/* Sleep until a status file changes, for at most "ms" milliseconds, and process signals. */
static void
sleep_until_status_changes(int ms)
{
	char		events[4096];

	(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
							 (status_dir_fd >= 0 ? WL_SOCKET_READABLE : 0), status_dir_fd, ms,
							 PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
	pgq_reload_config_if_pending();
	while (status_dir_fd >= 0 && read(status_dir_fd, events, sizeof(events)) > 0)
		;
}

/*
 * Keep reporting the progress while the worker waits for something else, and sleep for at most "ms"
 * milliseconds.
 */
void
pgq_archive_watch_run_and_sleep(int ms)
{
	(void) update_progress();
	sleep_until_status_changes(ms);
}

/*
 * Main function of the archive watch worker.
 */
void
pgq_archive_watch_main(Datum arg)
{
	status_dir_fd = open_status_dir_inotify();
	pgq_shared->archive_latch = MyLatch;
	pgq_bgworker_handle_signals(SignalHandlerForShutdownRequest);

	/* No prefetching: it costs downloads, and in pgBackRest a lock that its archiving needs. */
	(void) setenv("PGBACKREST_ARCHIVE_ASYNC", "n", 1);
	(void) setenv("WALG_DOWNLOAD_CONCURRENCY", "1", 1);

	while (!ShutdownRequestPending)
	{
		bool		awaits_gate = false;

		if (update_progress())
			pgq_archive_read_back_if_due(&watch.archived, true);
		else if (RecoveryInProgress() && pg_atomic_read_u64(&pgq_shared->elected_term) == 0)
		{
			PgqArchiveProgress archived;

			pgq_last_backup_announce();
			pgq_archive_get_progress(&archived);
			pgq_archive_read_back_if_due(&archived, false);
		}
		else
			awaits_gate = pgq_is_member();
		pgq_archive_watch_run_and_sleep(awaits_gate ? GATE_POLL_MS :
										status_dir_fd >= 0 ? INOTIFY_POLL_MS : FALLBACK_POLL_MS);
	}
	proc_exit(0);
}

/*
 * Return a descriptor that becomes readable when a file in archive_status is created or renamed.
 * Returns -1 if inotify is unavailable, in which case the caller must poll.
 */
static int
open_status_dir_inotify(void)
{
	int			inotify_fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);

	if (inotify_fd >= 0 && inotify_add_watch(inotify_fd, STATUS_DIR, IN_CREATE | IN_MOVED_TO) >= 0)
		return inotify_fd;
	if (inotify_fd >= 0)
		close(inotify_fd);
	return -1;
}

/*
 * Return the newest timeline whose leader is known to have accepted commits, or 0 if there is none.
 * Such a timeline is "settled": every later leader has it in its history.  A primary returns 0
 * while it does not accept commits itself, and a standby unless it runs an archiver.
 */
static TimeLineID
get_settled_timeline(void)
{
	PgqArchiveProgress archived;

	if (!pgq_is_member())
		return 0;
	if (!RecoveryInProgress())
		return pgq_gate_is_open() ? GetWALInsertionTimeLine() : 0;
	pgq_archive_get_progress(&archived);
	return XLogArchivingAlways() ? archived.settled_tli : 0;
}

/*
 * Initialize the watch state for a timeline whose leader has started to accept commits, and deal
 * with the last segments of earlier timelines.  Returns false if the timeline's history cannot be
 * read.
 */
static bool
start_watching_timeline(TimeLineID tli)
{
	PgqArchiveProgress *archived = &watch.archived;

	if (!pgq_timeline_load(&watch.history, tli))
		return false;
	pgq_archive_get_progress(archived);
	archived->lsn = pgq_archive_get_archived_up_to_lsn(archived, &watch.history);
	if (archived->lsn == InvalidXLogRecPtr && !RecoveryInProgress())
		archived->lsn = oldest_unarchived_lsn();
	archived->unread_lsn = Min(archived->unread_lsn, archived->lsn);
	archived->read_lsn = Min(archived->read_lsn, archived->lsn);

	/*
	 * If no archiving progress was ever recorded, this primary has bootstrapped the cluster.
	 * PostgreSQL has then archived its history files already.
	 */
	if (archived->tli == 0)
		archived->histories_tli = tli;
	else if (!pgq_timeline_has(&watch.history, archived->settled_tli))
		archived->histories_tli = 1;
	archived->tli = tli;
	archived->settled_tli = tli;
	watch.tli = tli;
	watch.reported_redo = InvalidXLogRecPtr;
	watch.pending_history_tli = 0;
	watch.resending = false;
	watch.repair_progress_at = pgq_now_mono();
	watch.hole_start_fetch_at = 0;
	watch.hole_end_fetch_at = 0;
	mark_timeline_end_segments_done();
	if (!RecoveryInProgress() && archived->histories_tli < tli)
		queue_partial_segment();
	return true;
}

/*
 * Mark the last segment of each earlier timeline as archived.  Such a segment is incomplete, but a
 * standby with archive_mode = always would otherwise archive it like a complete one before removing
 * it.  So would a leader whose promotion could not mark it (see archive_status_at_promotion.c).
 */
static void
mark_timeline_end_segments_done(void)
{
	for (int i = 0; i < watch.history.count - 1; i++)
	{
		const PgqTimelinePart *part = &watch.history.parts[i];
		char		name[MAXFNAMELEN];

		XLogFileName(name, part->tli, part->end / wal_segment_size, wal_segment_size);
		if (XLogSegmentOffset(part->end, wal_segment_size) != 0 && wal_file_exists(name) &&
			pgq_archive_get_file_status(name) == PGQ_ARCHIVE_STATUS_NONE)
			pgq_archive_set_file_status(name, PGQ_ARCHIVE_STATUS_DONE);
	}
}

static bool
wal_file_exists(const char *name)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	return pgq_file_exists(path);
}

/*
 * Return the start LSN of the oldest segment that is ready for archiving, or of the current
 * segment.
 */
static XLogRecPtr
oldest_unarchived_lsn(void)
{
	XLogRecPtr	flushed = GetFlushRecPtr(NULL);
	XLogSegNo	oldest;

	if (!pgq_archive_first_ready_segment(&oldest))
		oldest = Min(oldest, pgq_oldest_available_segment());	/* assume that none is archived */
	return Min(oldest, flushed / wal_segment_size) * wal_segment_size;
}

/*
 * Queue a copy of the previous timeline's last segment for archiving, under the name that
 * PostgreSQL gives it at a promotion.  It is useful only for recovering that timeline alone.
 *
 * PostgreSQL renames the file instead.  But the WAL summarizer reads it, also after a restart, and
 * other members may need it (rule P8).
 */
static void
queue_partial_segment(void)
{
	const PgqTimelinePart *part = &watch.history.parts[Max(watch.history.count - 2, 0)];
	char		path[MAXPGPATH];
	char		partial_path[MAXPGPATH + 8];

	if (watch.history.count < 2 || XLogSegmentOffset(part->end, wal_segment_size) == 0)
		return;
	XLogFilePath(path, part->tli, part->end / wal_segment_size, wal_segment_size);
	snprintf(partial_path, sizeof(partial_path), "%s.partial", path);
	if (!pgq_file_exists(path))
		return;
	if (pgq_file_copy(path, PARTIAL_TEMP_FILE) &&
		durable_rename(PARTIAL_TEMP_FILE, partial_path, LOG) == 0)
		pgq_archive_set_file_status(strrchr(partial_path, '/') + 1, PGQ_ARCHIVE_STATUS_READY);
	else
		(void) unlink(PARTIAL_TEMP_FILE);
}

static bool
is_in_hole(XLogRecPtr lsn)
{
	return watch.archived.hole_from <= lsn && lsn < watch.archived.hole_to;
}

/* Have the history files from timeline tli on archived again.  The archive may have some. */
void
pgq_archive_watch_resend_history_files(TimeLineID tli)
{
	watch.archived.histories_tli = tli - 1;
	watch.pending_history_tli = 0;
	watch.resending = true;
}

/*
 * Try to archive the missing segment that starts at "begin", fetching it from another member if
 * necessary.  Failed fetches are rate-limited using *fetch_failed_at.  Returns true once the
 * segment is archived.
 */
static bool
repair_hole_segment(XLogRecPtr begin, uint64 *fetch_failed_at)
{
	uint64		now = pgq_now_mono();
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];
	PgqArchiveStatus mark;

	XLByteToSeg(begin, segno, wal_segment_size);
	if (!pgq_archive_segment_name_if_complete(&watch.history, segno, GetFlushRecPtr(NULL), name))
		return false;
	mark = pgq_archive_get_file_status(name);
	if (mark == PGQ_ARCHIVE_STATUS_NONE && now > *fetch_failed_at +
		(now < watch.repair_progress_at + HOLE_RETENTION_US ? FETCH_FAST_INTERVAL_US :
		 FETCH_SLOW_INTERVAL_US))
	{
		if (wal_file_exists(name) || pgq_fetch_wal_segment_from_any_member(name, "the archive"))
			pgq_archive_set_file_status(name, mark = PGQ_ARCHIVE_STATUS_READY);
		else
			*fetch_failed_at = now;
	}

	/*
	 * Record the progress.  As long as there is some, advance_archived_lsn() does not report the
	 * missing WAL as archived, so the other members retain it.
	 */
	if (mark != PGQ_ARCHIVE_STATUS_NONE)
		watch.repair_progress_at = now;
	return mark == PGQ_ARCHIVE_STATUS_DONE;
}

/*
 * Shrink the range of WAL that is missing from the archive (the "hole") by archiving its segments
 * one at a time.  Returns true if it shrank.
 *
 * We work from both ends.  Only one range is recorded, so it may span several separate gaps.  A
 * segment at its start that no member has must not prevent the repair of a later gap.
 */
static bool
repair_archive_hole(void)
{
	PgqArchiveProgress *archived = &watch.archived;
	bool		changed = false;

	while (archived->hole_from < archived->hole_to)
	{
		if (repair_hole_segment(archived->hole_from, &watch.hole_start_fetch_at))
			archived->hole_from += wal_segment_size;
		else if (repair_hole_segment(archived->hole_to - wal_segment_size,
									 &watch.hole_end_fetch_at))
			archived->hole_to -= wal_segment_size;
		else
			break;
		changed = true;
	}
	return changed;
}

static uint32
hash_string_or_null(const char *text)
{
	return text == NULL ? 0 : hash_bytes((const unsigned char *) text, (int) strlen(text));
}

/*
 * Return a nonzero hash that identifies the archive, computed from archive_command, archive_library
 * and the library's archive_directory setting.  Returns 0 if neither a command nor a library is
 * set.
 */
uint32
pgq_archive_command_hash(void)
{
	char		directory[MAXPGPATH];

	if (XLogArchiveCommand[0] == '\0' && XLogArchiveLibrary[0] == '\0')
		return 0;
	/* This setting name follows the convention of basic_archive. */
	snprintf(directory, sizeof(directory), "%s.archive_directory", XLogArchiveLibrary);
	return Max(hash_combine(hash_combine(hash_string_or_null(XLogArchiveCommand),
										 hash_string_or_null(XLogArchiveLibrary)),
							hash_string_or_null(GetConfigOption(directory, true, false))), 1);
}

/*
 * Detect a change of the archive command, which may mean a different archive.  Returns true if the
 * stored hash has changed.
 *
 * After a change, archive the current timeline's history file again.  A recovery to an explicit
 * target timeline needs that file, and it was archived only when the timeline started.  The last
 * backup no longer counts, unless we can read back whether its WAL is in the new archive.
 */
static bool
handle_archive_command_change(void)
{
	uint32		archive = pgq_archive_command_hash();
	bool		had_archive = watch.archived.command_hash != 0;

	if (archive == 0 || archive == watch.archived.command_hash)
		return false;
	if (had_archive && pgq_restore_command[0] == '\0')
		watch.archived.backup = (PgqBaseBackup) {0};
	watch.archived.command_hash = archive;
	if (had_archive && watch.archived.histories_tli >= watch.tli)
		pgq_archive_watch_resend_history_files(watch.tli);
	return true;
}

/*
 * Record a new base backup, and forget a gap in the archive that precedes it.  Returns true if
 * there was one.
 */
static bool
record_new_backup(void)
{
	PgqArchiveProgress *archived = &watch.archived;

	if (!pgq_last_backup_update(&archived->backup))
		return false;
	if (archived->backup.lsn >= archived->hole_to)
		archived->hole_from = archived->hole_to;
	return true;
}

/*
 * Advance the archived LSN past the segments that the archiver has finished.  Returns true if it
 * moved.
 */
static bool
advance_archived_lsn(void)
{
	XLogRecPtr	flushed = GetFlushRecPtr(NULL);	/* read first: segments complete by now have a
												 * status file */
	XLogRecPtr	before = watch.archived.lsn;
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];

	XLByteToSeg(before, segno, wal_segment_size);
	while (pgq_archive_segment_name_if_complete(&watch.history, segno, flushed, name))
	{
		PgqArchiveStatus mark = pgq_archive_get_file_status(name);

		/*
		 * A segment with neither a status file nor a WAL file was removed, which implies that it
		 * was archived.  If only the status file is missing, it could not be created.
		 */
		if (mark == PGQ_ARCHIVE_STATUS_NONE && wal_file_exists(name))
			pgq_archive_set_file_status(name, mark = PGQ_ARCHIVE_STATUS_READY);
		if (mark == PGQ_ARCHIVE_STATUS_READY)
			break;
		if (mark == PGQ_ARCHIVE_STATUS_NONE && is_in_hole(segno * wal_segment_size) &&
			pgq_now_mono() < watch.repair_progress_at + HOLE_RETENTION_US)
			break;
		segno++;
	}
	watch.archived.lsn = segno * wal_segment_size;
	return watch.archived.lsn != before;
}

/*
 * Queue the missing history files for archiving, newest first and one per call.  Returns true when
 * the last of them has just been archived.
 */
static bool
archive_history_files(void)
{
	char		name[MAXFNAMELEN];
	TimeLineID	first = watch.tli > 1 ? 2 : pgq_archive_first_history_tli();

	if (watch.archived.histories_tli >= watch.tli)
		return false;
	if (watch.pending_history_tli != 0)
	{
		TLHistoryFileName(name, watch.pending_history_tli);
		if (pgq_archive_get_file_status(name) != PGQ_ARCHIVE_STATUS_DONE &&
			!give_up_on_refused_history(name))
			return false;
	}
	for (TimeLineID next = watch.pending_history_tli != 0 ? watch.pending_history_tli - 1 :
		 watch.tli;
		 next > watch.archived.histories_tli && next >= first; next--)
	{
		if (queue_history_file(next))
			return false;
	}
	watch.archived.histories_tli = watch.tli;
	watch.pending_history_tli = 0;
	return true;
}

static const PgStat_ArchiverStats *
fetch_fresh_archiver_stats(void)
{
	pgstat_clear_snapshot();
	return pgstat_fetch_stat_archiver();
}

/*
 * Queue the history file of a timeline for archiving.  Returns false if there is nothing to
 * archive.
 */
static bool
queue_history_file(TimeLineID tli)
{
	char		name[MAXFNAMELEN];

	if (!pgq_archive_rewrite_history_file_if_needed(tli, watch.tli))
		return false;
	TLHistoryFileName(name, tli);
	watch.pending_history_tli = tli;
	watch.failed_count_at_queue = fetch_fresh_archiver_stats()->failed_count;
	watch.withdrawn_at = 0;
	watch.refusals = 0;
	pgq_archive_set_file_status(name, PGQ_ARCHIVE_STATUS_READY);
	return true;
}

/*
 * Handle archiver failures for the queued history file.  Returns true if we should stop trying and
 * assume that the archive has the file.
 *
 * An archive that accepts other files can reject a history file for two reasons.  It may have an
 * older timeline's file with different contents, written by a leader running release 1.0 or by one
 * that an operator has forced out.  Or we are sending the file a second time, and the archive never
 * overwrites files.
 *
 * The archiver would retry the file forever, ahead of all segments.  So we dequeue it until another
 * file has been archived, and give up after REFUSALS_MAX rounds.
 */
static bool
give_up_on_refused_history(const char *name)
{
	const PgStat_ArchiverStats *archiver;
	uint64		now = pgq_now_mono();

	if (watch.pending_history_tli == watch.tli && !watch.resending)
		return false;
	archiver = fetch_fresh_archiver_stats();
	if (watch.withdrawn_at != 0)
	{
		bool		others_archived =
			archiver->archived_count != watch.archived_count_at_withdrawal;

		if (!others_archived && now < watch.withdrawn_at + HISTORY_RETRY_US)
			return false;
		if (!others_archived)
			watch.refusals--;	/* nothing else was archived either, so do not count this failure */
		watch.withdrawn_at = 0;
		watch.failed_count_at_queue = archiver->failed_count;
		pgq_archive_set_file_status(name, PGQ_ARCHIVE_STATUS_READY);
		return false;
	}
	if (strcmp(archiver->last_failed_wal, name) != 0 ||
		archiver->failed_count == watch.failed_count_at_queue)
		return false;
	pgq_archive_set_file_status(name, PGQ_ARCHIVE_STATUS_NONE);
	PgArchWakeup();
	watch.withdrawn_at = now;
	watch.archived_count_at_withdrawal = archiver->archived_count;
	if (++watch.refusals < REFUSALS_MAX)
		return false;
	ereport(LOG,
			(errmsg("quorum: could not archive history file \"%s\"; assuming that the archive "
					"already has it",
					name),
			 errdetail("Archiving fails repeatedly for this file, but works for other files. "
					   "The file is skipped so that it does not block the archiving of WAL "
					   "segments."),
			 errhint("Verify that the archive has this file, and compare it with the file in "
					 "pg_wal.")));
	return true;
}
