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

#define GATE_MS			20		/* between two looks at a gate that is shut */
#define LOOK_MS			1000	/* the system tells when a mark has changed … */
#define LOOK_BLIND_MS	100		/* … or does not */

/* The archive refused a history file so often, and took others meanwhile: it has one. */
#define REFUSALS_MAX	3
#define TRY_AGAIN_US	INT64CONST(60000000)

/* What this node has not got is asked for so often while the others keep it, and later. */
#define FETCH_HOPE_US	INT64CONST(60000000)
#define FETCH_SOON_US	INT64CONST(3000000)
#define FETCH_LATE_US	INT64CONST(60000000)

/*
 * Whether there is a backup from after a change of the archive, or a hole in it.  The next copy for
 * a member takes the note of it away.
 */
#define BACKUP_LOOK_US	INT64CONST(1000000)
#define OF_MEMBER		"\nLABEL: pg_quorum " /* a copy that has become a member is no backup */

/* Of the term that is watched. */
static struct
{
	TimeLineID	tli;			/* 0 = none yet */
	PgqTimelines history;
	PgqArchiveProgress archived;
	XLogRecPtr	redo;			/* of the last checkpoint that it was said after */
	TimeLineID	sending;		/* whose history file the archiver has got; 0 = none */
	PgStat_Counter failures;	/* of the archiver, when it got that */
	uint64		refused_at;		/* mono: it was taken back then; 0 = it was not */
	PgStat_Counter archived_then;	/* files that the archiver had sent by then */
	int			refusals;
	bool		again;			/* an archive of another command may have all of them already */
	uint64		got_on_at;		/* mono: it began, or mending a hole has got on */
	uint64		first_asked_at; /* mono: the last try, at either end of the hole */
	uint64		last_asked_at;
}			term;

static int	watch_marks(void);
static void forget_events(int events);
static TimeLineID settled_timeline(void);
static bool begin_term(TimeLineID tli);
static bool is_here(const char *name);
static XLogRecPtr oldest_ready(void);
static void spare_last_segments(void);
static void send_partial(void);
static bool mend_hole(void);
static bool meet_archive(void);
static bool meet_backup(void);
static bool follow_segments(void);
static bool send_histories(void);
static bool send_history(TimeLineID tli);
static bool history_refused(const char *name);

void
pgq_archive_watch_register(void)
{
	PgqBgworkerSpec		job = {"pg_quorum archive", "pgq_archive_watch_main",
		XLogArchivingAlways() ? BgWorkerStart_ConsistentState : BgWorkerStart_RecoveryFinished,
	false, 0};

	if (XLogArchivingActive())
		pgq_bgworker_register(&job);
}

void
pgq_archive_watch_main(Datum arg)
{
	int			events = watch_marks();

	(void) arg;
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	BackgroundWorkerUnblockSignals();

	while (!ShutdownRequestPending)
	{
		TimeLineID	tli = settled_timeline();

		if (tli != 0 && (tli == term.tli || begin_term(tli)))
		{
			bool		leads = !RecoveryInProgress();
			bool		news = leads && mend_hole();

			news = (leads && meet_archive()) || news;
			news = (leads && meet_backup()) || news;
			news = (leads && follow_segments()) || news;
			news = send_histories() || news;
			if (leads && (news || term.redo != GetRedoRecPtr()))
			{
				term.redo = GetRedoRecPtr();
				pgq_archive_tell(&term.archived);
			}
			else if (news)
				pgq_archive_set_histories(term.archived.histories_tli);
		}

		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
								 (events >= 0 ? WL_SOCKET_READABLE : 0), events,
								 tli == 0 && pgq_is_member() ? GATE_MS :
								 events >= 0 ? LOOK_MS : LOOK_BLIND_MS,
								 PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
		}
		forget_events(events);
	}
	proc_exit(0);
}

/* Becomes readable when a mark is made or changed; -1 = it has to be looked for. */
static int
watch_marks(void)
{
#ifdef __linux__
	int			events = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);

	if (events >= 0 && inotify_add_watch(events, STATUS_DIR, IN_CREATE | IN_MOVED_TO) >= 0)
		return events;
	if (events >= 0)
		close(events);
#endif
	return -1;
}

static void
forget_events(int events)
{
	char		some[4096];

	while (events >= 0 && read(events, some, sizeof(some)) > 0)
		;
}

/* 0 = none, or this node does not know of it. */
static TimeLineID
settled_timeline(void)
{
	PgqArchiveProgress archived;

	if (!pgq_is_member())
		return 0;
	if (!RecoveryInProgress())
		return pgq_gate_is_open() ? GetWALInsertionTimeLine() : 0;
	pgq_archive_get(&archived);
	return archived.settled_tli;
}

/* False when the history of that timeline cannot be read. */
static bool
begin_term(TimeLineID tli)
{
	PgqArchiveProgress *archived = &term.archived;

	if (!pgq_timeline_load(&term.history, tli))
		return false;
	pgq_archive_get(archived);
	archived->lsn = pgq_archive_reaches(archived, &term.history);
	if (archived->lsn == InvalidXLogRecPtr && !RecoveryInProgress())
		archived->lsn = oldest_ready();

	/* a primary that has founded a cluster: PostgreSQL has seen to its history files */
	if (archived->tli == 0)
		archived->histories_tli = tli;
	else if (!pgq_timeline_has(&term.history, archived->settled_tli))
		archived->histories_tli = 1;
	archived->tli = tli;
	archived->settled_tli = tli;
	term.tli = tli;
	term.redo = InvalidXLogRecPtr;
	term.sending = 0;
	term.again = false;
	term.got_on_at = pgq_now_mono();
	term.first_asked_at = 0;
	term.last_asked_at = 0;
	if (RecoveryInProgress())
		spare_last_segments();
	else if (archived->histories_tli < tli)
		send_partial();
	return true;
}

/*
 * A standby that archives would send the segment in which a timeline ended as if it were whole,
 * when it is to be removed (see archive_status.c).
 */
static void
spare_last_segments(void)
{
	for (int i = 0; i < term.history.count - 1; i++)
	{
		const PgqTimelinePart *part = &term.history.parts[i];
		char		name[MAXFNAMELEN];
		XLogSegNo	segno;

		XLByteToSeg(part->end, segno, wal_segment_size);
		XLogFileName(name, part->tli, segno, wal_segment_size);
		if (XLogSegmentOffset(part->end, wal_segment_size) != 0 && is_here(name) &&
			pgq_archive_mark(name) == PGQ_MARK_NONE)
			pgq_archive_mark_as(name, PGQ_MARK_DONE);
	}
}

static bool
is_here(const char *name)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	return access(path, F_OK) == 0;
}

/* The begin of the first segment that waits for the archiver, or of the one that is written. */
static XLogRecPtr
oldest_ready(void)
{
	XLogRecPtr	flushed = GetFlushRecPtr(NULL);
	XLogSegNo	oldest;

	XLByteToSeg(flushed, oldest, wal_segment_size);
	oldest = Min(oldest, pgq_archive_first_ready());
	return oldest * wal_segment_size;
}

/*
 * The last segment of the timeline before, as PostgreSQL archives it: under another name, for
 * people who want to recover that timeline alone.  One that began in the same segment keeps its
 * name, as other members may need the file (P8).
 */
static void
send_partial(void)
{
	const PgqTimelinePart *part = &term.history.parts[Max(term.history.count - 2, 0)];
	char		name[MAXFNAMELEN];
	char		partial[MAXFNAMELEN + 8];
	char		path[MAXPGPATH];
	char		partial_path[MAXPGPATH];
	XLogSegNo	first;
	XLogSegNo	last;

	if (term.history.count < 2 || XLogSegmentOffset(part->end, wal_segment_size) == 0)
		return;
	XLByteToSeg(part->begin, first, wal_segment_size);
	XLByteToSeg(part->end, last, wal_segment_size);
	if (first == last && XLogSegmentOffset(part->begin, wal_segment_size) != 0)
		return;
	XLogFileName(name, part->tli, last, wal_segment_size);
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	snprintf(partial, sizeof(partial), "%s.partial", name);
	snprintf(partial_path, sizeof(partial_path), XLOGDIR "/%s", partial);
	if (!is_here(name) || durable_rename(path, partial_path, LOG) != 0)
		return;
	pgq_archive_mark_as(name, PGQ_MARK_NONE);
	pgq_archive_mark_as(partial, PGQ_MARK_READY);
}

static bool
is_in_hole(XLogRecPtr lsn)
{
	return term.archived.hole_from <= lsn && lsn < term.archived.hole_to;
}

static bool
is_of_member(const char *mark)
{
	char		path[MAXPGPATH];
	char		text[BLCKSZ];

	snprintf(path, sizeof(path), XLOGDIR "/%.*s", (int) (strrchr(mark, '.') - mark), mark);
	return pgq_file_read(path, text, sizeof(text)) > 0 && strstr(text, OF_MEMBER) != NULL;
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
		found = segno * wal_segment_size >= lsn && !is_of_member(entry->d_name);
	}
	FreeDir(dir);
	return found;
}

/* Asks the other members for that segment, now and then, if it is not here. */
static bool
is_mended(XLogRecPtr begin, uint64 *asked_at)
{
	uint64		now = pgq_now_mono();
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];
	PgqArchiveMark mark;

	XLByteToSeg(begin, segno, wal_segment_size);
	if (!pgq_archive_segment(&term.history, segno, GetFlushRecPtr(NULL), name))
		return false;
	mark = pgq_archive_mark(name);
	if (mark == PGQ_MARK_NONE && now > *asked_at +
		(now < term.got_on_at + FETCH_HOPE_US ? FETCH_SOON_US : FETCH_LATE_US))
	{
		if (is_here(name) || pgq_segment_fetch(name, "the archive"))
			pgq_archive_mark_as(name, mark = PGQ_MARK_READY);
		else
			*asked_at = now;
	}

	/* The others keep the rest of the hole (follow_segments). */
	if (mark != PGQ_MARK_NONE)
		term.got_on_at = now;
	return mark == PGQ_MARK_DONE;
}

/*
 * One segment after the other: the archiver gets the next one when it has sent the last.  From both
 * ends, as there is one range for all holes: what nobody has must not keep a later hole open.
 */
static bool
mend_hole(void)
{
	PgqArchiveProgress *archived = &term.archived;
	bool		news = false;

	while (archived->hole_from < archived->hole_to)
	{
		if (is_mended(archived->hole_from, &term.first_asked_at))
			archived->hole_from += wal_segment_size;
		else if (is_mended(archived->hole_to - wal_segment_size, &term.last_asked_at))
			archived->hole_to -= wal_segment_size;
		else
			break;
		news = true;
	}
	return news;
}

static uint32
hash_of(const char *text)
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
	return Max(hash_combine(hash_combine(hash_of(XLogArchiveCommand), hash_of(XLogArchiveLibrary)),
							hash_of(GetConfigOption(directory, true, false))), 1);
}

/* Older backups need WAL of both archives, unless the one before gets it again. */
static void
note_move(uint32 archive)
{
	PgqArchiveProgress *archived = &term.archived;
	bool		unused;

	(void) follow_segments();	/* with the command before */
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
meet_archive(void)
{
	uint32		archive = pgq_archive_command_hash();
	bool		other = term.archived.command_hash != 0;

	if (archive == 0 || archive == term.archived.command_hash)
		return false;
	if (other)
		note_move(archive);
	term.archived.command_hash = archive;
	if (!other || term.archived.histories_tli < term.tli)
		return true;
	term.archived.histories_tli = term.tli - 1;
	term.sending = 0;
	term.again = true;
	return true;
}

static bool
meet_backup(void)
{
	static uint64 looked_at = 0;
	PgqArchiveProgress *archived = &term.archived;
	bool		incomplete = archived->hole_from < archived->hole_to;
	bool		moved = archived->moved_lsn != InvalidXLogRecPtr;

	if ((!incomplete && !moved) || pgq_now_mono() < looked_at + BACKUP_LOOK_US)
		return false;
	looked_at = pgq_now_mono();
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
follow_segments(void)
{
	XLogRecPtr	flushed = GetFlushRecPtr(NULL); /* first: what is whole by now has its mark */
	XLogRecPtr	before = term.archived.lsn;
	XLogSegNo	segno;
	char		name[MAXFNAMELEN];

	XLByteToSeg(before, segno, wal_segment_size);
	while (pgq_archive_segment(&term.history, segno, flushed, name))
	{
		PgqArchiveMark mark = pgq_archive_mark(name);

		/* without a mark and a file: removed, which is done to what is in the archive */
		if (mark == PGQ_MARK_READY || (mark == PGQ_MARK_NONE && is_here(name)))
			break;
		if (mark == PGQ_MARK_NONE && is_in_hole(segno * wal_segment_size) &&
			pgq_now_mono() < term.got_on_at + FETCH_HOPE_US)
			break;
		segno++;
	}
	term.archived.lsn = segno * wal_segment_size;
	return term.archived.lsn != before;
}

/* Is the archive known to have all of them now? */
static bool
send_histories(void)
{
	char		name[MAXFNAMELEN];

	if (term.archived.histories_tli >= term.tli)
		return false;
	if (term.sending != 0)
	{
		TLHistoryFileName(name, term.sending);
		if (pgq_archive_mark(name) != PGQ_MARK_DONE && !history_refused(name))
			return false;
	}
	for (TimeLineID next = term.sending != 0 ? term.sending - 1 : term.tli;
		 next > Max(term.archived.histories_tli, 1); next--)
	{
		if (send_history(next))
			return false;
	}
	term.archived.histories_tli = term.tli;
	term.sending = 0;
	return true;
}

static const PgStat_ArchiverStats *
archiver_stats(void)
{
	pgstat_clear_snapshot();
	return pgstat_fetch_stat_archiver();
}

/* False when there is nothing to send. */
static bool
send_history(TimeLineID tli)
{
	char		name[MAXFNAMELEN];

	if (!pgq_archive_history_prepare(tli, term.tli))
		return false;
	TLHistoryFileName(name, tli);
	term.sending = tli;
	term.failures = archiver_stats()->failed_count;
	term.refused_at = 0;
	term.refusals = 0;
	pgq_archive_mark_as(name, PGQ_MARK_READY);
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
history_refused(const char *name)
{
	const PgStat_ArchiverStats *archiver;
	uint64		now = pgq_now_mono();

	if (term.sending == term.tli && !term.again)
		return false;
	archiver = archiver_stats();
	if (term.refused_at != 0)
	{
		bool		others = archiver->archived_count != term.archived_then;

		if (!others && now < term.refused_at + TRY_AGAIN_US)
			return false;
		if (!others)
			term.refusals--;	/* that time it was not for this file alone */
		term.refused_at = 0;
		term.failures = archiver->failed_count;
		pgq_archive_mark_as(name, PGQ_MARK_READY);
		return false;
	}
	if (strcmp(archiver->last_failed_wal, name) != 0 ||
		archiver->failed_count == term.failures)
		return false;
	pgq_archive_mark_as(name, PGQ_MARK_NONE);
	PgArchWakeup();
	term.refused_at = now;
	term.archived_then = archiver->archived_count;
	if (++term.refusals < REFUSALS_MAX)
		return false;
	ereport(LOG,
			(errmsg("quorum: the archive refuses history file \"%s\", and accepts others: it is assumed to have that file already",
					name)));
	return true;
}
