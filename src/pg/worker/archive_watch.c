/*
 * archive_watch.c
 *	  Watches the archiver of this server, and tells the cluster how far the archive has come.
 *
 * A process of its own: what it tells goes through the log, and whoever writes WAL may have to wait
 * for a disk, which the worker must not.  It runs where an archiver does: on a primary, with
 * archive_mode = always on standbys, too.
 *
 * It also hands the history files to the archiver, when their terms are settled: a leader serves
 * with an open gate, so every later one has this timeline in its history, and no two of them send
 * different files of one name.  A restore to the latest timeline asks for one history file after
 * the other, up to the first that is missing, and fails when that is a placeholder.  So the
 * newest is sent first, and the next one down when the archive has it.
 *
 * Rules: B1, B2, B3.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "base/background_worker.h"
#include "base/files.h"
#include "commit/gate.h"
#include "stream/segment_fetch.h"
#include "wal/timeline.h"
#include "walarchive/walarchive.h"

#ifdef __linux__
#include <sys/inotify.h>
#endif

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
#include "utils/timestamp.h"

#include "worker.h"
#include "base/compat.h"

#define STATUS_DIR		XLOGDIR "/archive_status"

#define GATE_POLL_MS			20		/* between two looks at a gate that is shut */
#define INOTIFY_POLL_MS			1000	/* the system tells when a mark has changed … */
#define FALLBACK_POLL_MS	100		/* … or does not */

/* The archive refused a history file so often, and took others meanwhile: it has one. */
#define REFUSALS_MAX	3
#define HISTORY_RETRY_US	INT64CONST(60000000)

/* What this node has not got is asked for so often while the others keep it, and later. */
#define HOLE_RETENTION_US	INT64CONST(60000000)
#define FETCH_FAST_INTERVAL_US	INT64CONST(3000000)
#define FETCH_SLOW_INTERVAL_US	INT64CONST(60000000)

/*
 * Whether there is a backup from after a change of the archive, or a hole in it.  The next copy for
 * a member takes the note of it away.
 */
#define BACKUP_CHECK_INTERVAL_US	INT64CONST(1000000)
#define MEMBER_BACKUP_LABEL		"\nLABEL: pg_quorum " /* a copy that has become a member is no backup */

/* Of the term that is watched. */
static struct
{
	TimeLineID	tli;			/* 0 = none yet */
	PgqTimelines history;
	PgqArchiveProgress archived;
	XLogRecPtr	reported_redo;			/* of the last checkpoint that it was said after */
	TimeLineID	pending_history_tli;		/* whose history file the archiver has got; 0 = none */
	PgStat_Counter failed_count_at_queue;	/* of the archiver, when it got that */
	uint64		withdrawn_at;		/* mono: it was taken back then; 0 = it was not */
	PgStat_Counter archived_count_at_withdrawal;	/* files that the archiver had sent by then */
	int			refusals;
	bool		resending;			/* an archive of another command may have all of them already */
	uint64		repair_progress_at;		/* mono: it began, or mending a hole has got on */
	uint64		hole_start_fetch_at; /* mono: the last try, at either end of the hole */
	uint64		hole_end_fetch_at;
}			watch;

static int	open_status_dir_inotify(void);
static void drain_inotify_events(int inotify_fd);
static TimeLineID get_settled_timeline(void);
static bool start_watching_timeline(TimeLineID tli);
static bool wal_file_exists(const char *name);
static XLogRecPtr oldest_unarchived_lsn(void);
static void mark_timeline_end_segments_done(void);
static void queue_partial_segment(void);
static bool repair_archive_hole(void);
static bool handle_archive_command_change(void);
static bool clear_gaps_after_backup(void);
static bool advance_archived_lsn(void);
static bool archive_history_files(void);
static bool queue_history_file(TimeLineID tli);
static bool give_up_on_refused_history(const char *name);

void
pgq_archive_watch_register(void)
{
	PgqBgworkerSpec		spec = {"pg_quorum archive", "pgq_archive_watch_main",
		XLogArchivingAlways() ? BgWorkerStart_ConsistentState : BgWorkerStart_RecoveryFinished,
	false, 0};

	if (XLogArchivingActive())
		pgq_bgworker_register(&spec);
}

void
pgq_archive_watch_main(Datum arg)
{
	int			inotify_fd = open_status_dir_inotify();

	(void) arg;
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	BackgroundWorkerUnblockSignals();

	while (!ShutdownRequestPending)
	{
		TimeLineID	tli = get_settled_timeline();

		if (tli != 0 && (tli == watch.tli || start_watching_timeline(tli)))
		{
			bool		is_leader = !RecoveryInProgress();
			bool		changed = is_leader && repair_archive_hole();

			changed = (is_leader && handle_archive_command_change()) || changed;
			changed = (is_leader && clear_gaps_after_backup()) || changed;
			changed = (is_leader && advance_archived_lsn()) || changed;
			changed = archive_history_files() || changed;
			if (is_leader && (changed || watch.reported_redo != GetRedoRecPtr()))
			{
				watch.reported_redo = GetRedoRecPtr();
				pgq_archive_wal_log_progress(&watch.archived);
			}
			else if (changed)
				pgq_archive_set_history_progress(watch.archived.histories_tli);
		}

		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
								 (inotify_fd >= 0 ? WL_SOCKET_READABLE : 0), inotify_fd,
								 tli == 0 && pgq_is_member() ? GATE_POLL_MS :
								 inotify_fd >= 0 ? INOTIFY_POLL_MS : FALLBACK_POLL_MS,
								 PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
		}
		drain_inotify_events(inotify_fd);
	}
	proc_exit(0);
}

/* Becomes readable when a mark is made or changed; -1 = it has to be looked for. */
static int
open_status_dir_inotify(void)
{
#ifdef __linux__
	int			inotify_fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);

	if (inotify_fd >= 0 && inotify_add_watch(inotify_fd, STATUS_DIR, IN_CREATE | IN_MOVED_TO) >= 0)
		return inotify_fd;
	if (inotify_fd >= 0)
		close(inotify_fd);
#endif
	return -1;
}

static void
drain_inotify_events(int inotify_fd)
{
	char		buffer[4096];

	while (inotify_fd >= 0 && read(inotify_fd, buffer, sizeof(buffer)) > 0)
		;
}

/* 0 = none, or this node does not know of it. */
static TimeLineID
get_settled_timeline(void)
{
	PgqArchiveProgress archived;

	if (!pgq_is_member())
		return 0;
	if (!RecoveryInProgress())
		return pgq_gate_is_open() ? GetWALInsertionTimeLine() : 0;
	pgq_archive_get_progress(&archived);
	return archived.settled_tli;
}

/* False when the history of that timeline cannot be read. */
static bool
start_watching_timeline(TimeLineID tli)
{
	PgqArchiveProgress *archived = &watch.archived;

	if (!pgq_timeline_load(&watch.history, tli))
		return false;
	pgq_archive_get_progress(archived);
	archived->lsn = pgq_archive_complete_upto(archived, &watch.history);
	if (archived->lsn == InvalidXLogRecPtr && !RecoveryInProgress())
		archived->lsn = oldest_unarchived_lsn();

	/* a primary that has founded a cluster: PostgreSQL has seen to its history files */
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
	if (RecoveryInProgress())
		mark_timeline_end_segments_done();
	else if (archived->histories_tli < tli)
		queue_partial_segment();
	return true;
}

/*
 * A standby that archives would send the segment in which a timeline ended as if it were whole,
 * when it is to be removed (see archive_status.c).
 */
static void
mark_timeline_end_segments_done(void)
{
	for (int i = 0; i < watch.history.count - 1; i++)
	{
		const PgqTimelinePart *part = &watch.history.parts[i];
		char		name[MAXFNAMELEN];
		XLogSegNo	segno;

		XLByteToSeg(part->end, segno, wal_segment_size);
		XLogFileName(name, part->tli, segno, wal_segment_size);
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
	return access(path, F_OK) == 0;
}

/* The begin of the first segment that waits for the archiver, or of the one that is written. */
static XLogRecPtr
oldest_unarchived_lsn(void)
{
	XLogRecPtr	flushed = GetFlushRecPtr(NULL);
	XLogSegNo	oldest;

	XLByteToSeg(flushed, oldest, wal_segment_size);
	oldest = Min(oldest, pgq_archive_first_ready_segment());
	return oldest * wal_segment_size;
}

/*
 * The last segment of the timeline before, as PostgreSQL archives it: under another name, for
 * people who want to recover that timeline alone.  One that began in the same segment keeps its
 * name, as other members may need the file (P8).
 */
static void
queue_partial_segment(void)
{
	const PgqTimelinePart *part = &watch.history.parts[Max(watch.history.count - 2, 0)];
	char		name[MAXFNAMELEN];
	char		partial[MAXFNAMELEN + 8];
	char		path[MAXPGPATH];
	char		partial_path[MAXPGPATH];
	XLogSegNo	first;
	XLogSegNo	last;

	if (watch.history.count < 2 || XLogSegmentOffset(part->end, wal_segment_size) == 0)
		return;
	XLByteToSeg(part->begin, first, wal_segment_size);
	XLByteToSeg(part->end, last, wal_segment_size);
	if (first == last && XLogSegmentOffset(part->begin, wal_segment_size) != 0)
		return;
	XLogFileName(name, part->tli, last, wal_segment_size);
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	snprintf(partial, sizeof(partial), "%s.partial", name);
	snprintf(partial_path, sizeof(partial_path), XLOGDIR "/%s", partial);
	if (!wal_file_exists(name) || durable_rename(path, partial_path, LOG) != 0)
		return;
	pgq_archive_set_file_status(name, PGQ_ARCHIVE_STATUS_NONE);
	pgq_archive_set_file_status(partial, PGQ_ARCHIVE_STATUS_READY);
}

static bool
is_in_hole(XLogRecPtr lsn)
{
	return watch.archived.hole_from <= lsn && lsn < watch.archived.hole_to;
}

static bool
is_member_clone_backup(const char *status_file)
{
	char		path[MAXPGPATH];
	char		text[BLCKSZ];

	snprintf(path, sizeof(path), XLOGDIR "/%.*s", (int) (strrchr(status_file, '.') - status_file), status_file);
	return pgq_file_read(path, text, sizeof(text)) > 0 && strstr(text, MEMBER_BACKUP_LABEL) != NULL;
}

/*
 * A backup that was made behind a hole needs nothing of it.  PostgreSQL notes those that are made
 * on the primary, as most tools do.  That of a standby leaves no trace, so check_archive.c says
 * what to type after it.
 */
static bool
was_backed_up_since(XLogRecPtr lsn)
{
	DIR		   *dir = AllocateDir(STATUS_DIR);
	struct dirent *entry;
	bool		found = false;

	while (!found && (entry = ReadDir(dir, STATUS_DIR)) != NULL)
	{
		char		name[MAXFNAMELEN];
		TimeLineID	tli;
		XLogSegNo	segno;

		strlcpy(name, entry->d_name, XLOG_FNAME_LEN + 1);
		if (!IsXLogFileName(name) || strstr(entry->d_name, ".backup.") == NULL)
			continue;
		XLogFromFileName(name, &tli, &segno, wal_segment_size);
		found = segno * wal_segment_size >= lsn && !is_member_clone_backup(entry->d_name);
	}
	FreeDir(dir);
	return found;
}

/* Asks the other members for that segment, now and then, if it is not here. */
static bool
repair_hole_segment(XLogRecPtr begin, uint64 *fetch_failed_at)
{
	uint64		now = pgq_now_mono();
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];
	PgqArchiveStatus mark;

	XLByteToSeg(begin, segno, wal_segment_size);
	if (!pgq_archive_segment_name(&watch.history, segno, GetFlushRecPtr(NULL), name))
		return false;
	mark = pgq_archive_get_file_status(name);
	if (mark == PGQ_ARCHIVE_STATUS_NONE && now > *fetch_failed_at +
		(now < watch.repair_progress_at + HOLE_RETENTION_US ? FETCH_FAST_INTERVAL_US : FETCH_SLOW_INTERVAL_US))
	{
		if (wal_file_exists(name) || pgq_segment_fetch(name, "the archive"))
			pgq_archive_set_file_status(name, mark = PGQ_ARCHIVE_STATUS_READY);
		else
			*fetch_failed_at = now;
	}

	/* The others keep the rest of the hole (advance_archived_lsn). */
	if (mark != PGQ_ARCHIVE_STATUS_NONE)
		watch.repair_progress_at = now;
	return mark == PGQ_ARCHIVE_STATUS_DONE;
}

/*
 * One segment after the other: the archiver gets the next one when it has sent the last.  From both
 * ends, as there is one range for all holes: what nobody has must not keep a later hole open.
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
		else if (repair_hole_segment(archived->hole_to - wal_segment_size, &watch.hole_end_fetch_at))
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

uint32
pgq_archive_command_hash(void)
{
	char		directory[MAXPGPATH];

	if (XLogArchiveCommand[0] == '\0' && XLogArchiveLibrary[0] == '\0')
		return 0;
	/* as basic_archive has it */
	snprintf(directory, sizeof(directory), "%s.archive_directory", XLogArchiveLibrary);
	return Max(hash_combine(hash_combine(hash_string_or_null(XLogArchiveCommand), hash_string_or_null(XLogArchiveLibrary)),
							hash_string_or_null(GetConfigOption(directory, true, false))), 1);
}

/* Older backups need WAL of both archives, unless the one before gets it again. */
static void
record_archive_move(uint32 archive)
{
	PgqArchiveProgress *archived = &watch.archived;
	bool		unused;

	(void) advance_archived_lsn();	/* with the command before */
	unused = archived->moved_lsn != InvalidXLogRecPtr && archived->lsn <= archived->moved_lsn;
	if (unused && archive == archived->prev_command_hash)
		archived->moved_lsn = InvalidXLogRecPtr;
	else if (!unused)
	{
		archived->moved_lsn = archived->lsn;
		archived->moved_since = GetCurrentTimestamp();
		archived->prev_command_hash = archived->command_hash;
	}
}

/*
 * Another command may lead to another archive.  A recovery to a timeline that is named by its
 * number asks for the history file of that timeline, which was archived when the timeline began.
 */
static bool
handle_archive_command_change(void)
{
	uint32		archive = pgq_archive_command_hash();
	bool		had_archive = watch.archived.command_hash != 0;

	if (archive == 0 || archive == watch.archived.command_hash)
		return false;
	if (had_archive)
		record_archive_move(archive);
	watch.archived.command_hash = archive;
	if (!had_archive || watch.archived.histories_tli < watch.tli)
		return true;
	watch.archived.histories_tli = watch.tli - 1;
	watch.pending_history_tli = 0;
	watch.resending = true;
	return true;
}

static bool
clear_gaps_after_backup(void)
{
	static uint64 checked_at = 0;
	PgqArchiveProgress *archived = &watch.archived;
	bool		incomplete = archived->hole_from < archived->hole_to;
	bool		moved = archived->moved_lsn != InvalidXLogRecPtr;

	if ((!incomplete && !moved) || pgq_now_mono() < checked_at + BACKUP_CHECK_INTERVAL_US)
		return false;
	checked_at = pgq_now_mono();
	incomplete = incomplete && was_backed_up_since(archived->hole_to);
	moved = moved && was_backed_up_since(archived->moved_lsn);
	if (incomplete)
		archived->hole_from = archived->hole_to;
	if (moved)
		archived->moved_lsn = InvalidXLogRecPtr;
	return incomplete || moved;
}

/* Has the archiver got on? */
static bool
advance_archived_lsn(void)
{
	XLogRecPtr	flushed = GetFlushRecPtr(NULL); /* first: what is whole by now has its mark */
	XLogRecPtr	before = watch.archived.lsn;
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];

	XLByteToSeg(before, segno, wal_segment_size);
	while (pgq_archive_segment_name(&watch.history, segno, flushed, name))
	{
		PgqArchiveStatus mark = pgq_archive_get_file_status(name);

		/* without a mark and a file: removed, which is done to what is in the archive */
		if (mark == PGQ_ARCHIVE_STATUS_READY || (mark == PGQ_ARCHIVE_STATUS_NONE && wal_file_exists(name)))
			break;
		if (mark == PGQ_ARCHIVE_STATUS_NONE && is_in_hole(segno * wal_segment_size) &&
			pgq_now_mono() < watch.repair_progress_at + HOLE_RETENTION_US)
			break;
		segno++;
	}
	watch.archived.lsn = segno * wal_segment_size;
	return watch.archived.lsn != before;
}

/* Is the archive known to have all of them now? */
static bool
archive_history_files(void)
{
	char		name[MAXFNAMELEN];

	if (watch.archived.histories_tli >= watch.tli)
		return false;
	if (watch.pending_history_tli != 0)
	{
		TLHistoryFileName(name, watch.pending_history_tli);
		if (pgq_archive_get_file_status(name) != PGQ_ARCHIVE_STATUS_DONE && !give_up_on_refused_history(name))
			return false;
	}
	for (TimeLineID next = watch.pending_history_tli != 0 ? watch.pending_history_tli - 1 : watch.tli;
		 next > Max(watch.archived.histories_tli, 1); next--)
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

/* False when there is nothing to send. */
static bool
queue_history_file(TimeLineID tli)
{
	char		name[MAXFNAMELEN];

	if (!pgq_archive_prepare_history_file(tli, watch.tli))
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
 * An earlier history file that the archive refuses, while it takes other files, is there with other
 * contents: sent by a leader of version 1.0, or by one that an operator has forced the cluster to
 * go on without.  So is one that is sent again, if the archive takes no file twice.  The archiver
 * would try it for ever, before any segment.  So it is taken back until something else has gone
 * through, and given up after some rounds.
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
		bool		others_archived = archiver->archived_count != watch.archived_count_at_withdrawal;

		if (!others_archived && now < watch.withdrawn_at + HISTORY_RETRY_US)
			return false;
		if (!others_archived)
			watch.refusals--;	/* that time it was not for this file alone */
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
			(errmsg("quorum: the archive refuses history file \"%s\", and accepts others: it is assumed to have that file already",
					name)));
	return true;
}
