/*
 * walfiles.c
 *	  Keeps the files in pg_wal such that recovery picks a timeline we can follow.
 *
 * It does not read what a history says about positions (timeline.c) or a segment holds
 * (walcopy.c), and does not decide when a promotion happens (promote.c).  What the
 * postmaster calls works there: plain system calls.  A failed read raises an error.
 *
 * Rules: R15 (form of a placeholder), R16 (what may be deleted, and what never),
 * V6, H41 (no gaps on a leader), H121 (there may be thousands).
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "lib/qunique.h"
#include "storage/fd.h"

#include "base/files.h"
#include "timeline.h"
#include "walfiles.h"

#define SYNCED_ALONE_MAX	8		/* placeholders; more are synced all at once */

/* Timelines that have something in pg_wal, each once, in order. */
typedef struct TimelineList
{
	int			count;
	int			room;
	TimeLineID *tlis;
} TimelineList;

typedef enum WalFileKind
{
	WALFILE_OTHER,
	WALFILE_HISTORY,
	WALFILE_SEGMENT,			/* bytes of the timeline are, or may be, in it */
	WALFILE_PARTIAL				/* the archiver's copy of a segment that was left unfinished */
} WalFileKind;

static bool list_files(WalFileKind kind, TimelineList *list);
static WalFileKind classify(const char *name, TimeLineID *tli);
static bool list_has(const TimelineList *list, TimeLineID tli);
static bool list_add(TimelineList *list, TimeLineID tli);
static int	compare_timelines(const void *a, const void *b);
static void list_order(TimelineList *list);
static bool remove_history(TimeLineID tli, const char *why);
static void remove_from(const char *directory, TimeLineID keep);
static bool write_placeholders(const TimelineList *missing);
static bool write_placeholder(const char *temp, TimeLineID tli, bool sync);
static void name_placeholder_file(TimeLineID tli, char *temp);

TimeLineID
pgq_walfiles_newest(bool real_only)
{
	TimelineList list = {0};
	TimeLineID	newest = 1;

	if (!list_files(WALFILE_HISTORY, &list))
		pgq_file_fail("read directory", XLOGDIR);
	while (list.count > 0 && real_only && pgq_walfiles_is_placeholder(list.tlis[list.count - 1]))
		list.count--;
	if (list.count > 0)
		newest = Max(newest, list.tlis[list.count - 1]);
	free(list.tlis);
	return newest;
}

/*
 * A file that cannot be understood is no placeholder: it must not be deleted as one.  A
 * history is as long as the cluster is old, and there is one for each term: only a short one is
 * read to its end.
 */
bool
pgq_walfiles_is_placeholder(TimeLineID tli)
{
	PgqTimelines history = {0};
	char		path[MAXPGPATH];
	char		text[1024];
	ssize_t		length;
	bool		placeholder;

	TLHistoryFilePath(path, tli);
	length = tli > 1 ? pgq_file_read_if_exists(path, text, sizeof(text)) : -1;
	placeholder = length >= 0 && length < (ssize_t) sizeof(text) - 1 &&
		pgq_timeline_parse(&history, tli, text, length) && !pgq_timeline_has_parent(&history);
	free(history.parts);
	return placeholder;
}

int
pgq_walfiles_placeholder(TimeLineID tli, char *text)
{
	return snprintf(text, PGQ_PLACEHOLDER_SIZE, "# pg_quorum: no leader in term %u\n", tli);
}

bool
pgq_walfiles_fill(TimeLineID last)
{
	TimelineList present = {0};
	TimelineList missing = {0};
	bool		filled = list_files(WALFILE_HISTORY, &present);

	for (TimeLineID tli = 2; filled && tli <= last; tli++)
		filled = list_has(&present, tli) || list_add(&missing, tli);
	if (filled && missing.count > 0)
		filled = write_placeholders(&missing) && pgq_directory_sync(XLOGDIR);
	free(present.tlis);
	free(missing.tlis);
	return filled;
}

/*
 * A history file makes recovery aim at its timeline.  One above the timeline our log
 * has reached and of which no WAL is here came from a leader that died before its WAL
 * did: following the next leader would be impossible (V6 ii).  Placeholders at the
 * end of the line have no parents, so recovery would aim at a timeline that leads
 * nowhere (V6 i).  One whose WAL we hold stays: we may be the only ones who have it.
 */
void
pgq_walfiles_clean(TimeLineID log_tli)
{
	TimelineList histories = {0};
	TimelineList segments = {0};
	TimeLineID	newest = Max(log_tli, 1);
	bool		removed = false;

	if (list_files(WALFILE_HISTORY, &histories) && list_files(WALFILE_SEGMENT, &segments))
	{
		int			above = histories.count;

		while (above > 0 && histories.tlis[above - 1] > newest)
			above--;
		for (int i = above; i < histories.count; i++)
		{
			TimeLineID	tli = histories.tlis[i];

			if (pgq_walfiles_is_placeholder(tli))
				continue;
			if (list_has(&segments, tli))
				newest = tli;
			else
				removed |= remove_history(tli, "this server has no WAL of that timeline");
		}
		for (int i = above; i < histories.count; i++)
		{
			TimeLineID	tli = histories.tlis[i];

			if (tli > newest && pgq_walfiles_is_placeholder(tli))
				removed |= remove_history(tli, "it is a placeholder for a term without a leader, "
											   "and no later timeline exists");
		}
	}
	free(histories.tlis);
	free(segments.tlis);
	if (removed)
		(void) pgq_directory_sync(XLOGDIR);
}

/*
 * Remove the placeholders above log_tli that no real history file follows.  Failures are logged.
 * This is safe during recovery, which treats a missing history file like one without a parent.
 */
void
pgq_walfiles_remove_unused_placeholders(TimeLineID log_tli)
{
	for (TimeLineID tli = pgq_walfiles_newest(false);
		 tli > log_tli && pgq_walfiles_is_placeholder(tli); tli--)
		(void) remove_history(tli, "it is a placeholder for a term without a leader, and no later timeline exists");
}

void
pgq_walfiles_forget_above(TimeLineID keep)
{
	remove_from(XLOGDIR, keep);
	remove_from(XLOGDIR "/archive_status", keep);
	(void) pgq_directory_sync(XLOGDIR);
}

/* False when memory ran out: then know nothing. */
static bool
list_files(WalFileKind kind, TimelineList *list)
{
	foreach_dir_entry(entry, XLOGDIR)
	{
		TimeLineID	tli;

		if (classify(entry->d_name, &tli) == kind && !list_add(list, tli))
			return false;
	}
	list_order(list);
	return true;
}

static WalFileKind
classify(const char *name, TimeLineID *tli)
{
	char		digits[9];

	if (strspn(name, "0123456789ABCDEF") < 8)
		return WALFILE_OTHER;
	strlcpy(digits, name, sizeof(digits));
	*tli = (TimeLineID) strtoul(digits, NULL, 16);

	if (IsTLHistoryFileName(name))
		return WALFILE_HISTORY;
	if (IsXLogFileName(name))
		return WALFILE_SEGMENT;
	if (IsPartialXLogFileName(name))
		return WALFILE_PARTIAL;
	return WALFILE_OTHER;
}

static bool
list_has(const TimelineList *list, TimeLineID tli)
{
	return list->count > 0 &&
		bsearch(&tli, list->tlis, list->count, sizeof(TimeLineID), compare_timelines) != NULL;
}

static int
compare_timelines(const void *a, const void *b)
{
	TimeLineID	one = *(const TimeLineID *) a;
	TimeLineID	other = *(const TimeLineID *) b;

	return (one > other) - (one < other);
}

static void
list_order(TimelineList *list)
{
	if (list->count == 0)
		return;
	qsort(list->tlis, list->count, sizeof(TimeLineID), compare_timelines);
	list->count = (int) qunique(list->tlis, list->count, sizeof(TimeLineID), compare_timelines);
}

static bool
list_add(TimelineList *list, TimeLineID tli)
{
	if (list->count == list->room)
	{
		int			room = list->room == 0 ? 64 : 2 * list->room;
		TimeLineID *tlis = realloc(list->tlis, room * sizeof(TimeLineID));

		if (tlis == NULL)
			return false;
		list->tlis = tlis;
		list->room = room;
	}
	list->tlis[list->count++] = tli;
	return true;
}

static bool
remove_history(TimeLineID tli, const char *why)
{
	char		path[MAXPGPATH];

	TLHistoryFilePath(path, tli);
	if (unlink(path) != 0)
	{
		if (errno != ENOENT)
			(void) pgq_file_complain("remove file", path);
		return false;
	}
	ereport(LOG,
			(errmsg("quorum: removed history file of timeline %u: %s", tli, why)));
	return true;
}

static void
remove_from(const char *directory, TimeLineID keep)
{
	foreach_dir_entry(entry, directory)
	{
		char		path[MAXPGPATH];
		char		name[MAXPGPATH];
		char	   *suffix;
		TimeLineID	tli;

		/* archive_status holds the same names with .ready or .done */
		strlcpy(name, entry->d_name, sizeof(name));
		suffix = strrchr(name, '.');
		if (suffix != NULL && (strcmp(suffix, ".ready") == 0 || strcmp(suffix, ".done") == 0))
			*suffix = '\0';
		if (classify(name, &tli) == WALFILE_OTHER || tli <= keep)
			continue;

		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (unlink(path) == 0)
			ereport(LOG, (errmsg("quorum: removed file \"%s\" of an abandoned timeline", path)));
		else
			(void) pgq_file_complain("remove file", path);
	}
}

/*
 * Written beside their names first: a crash must not leave a file behind that is empty, or has
 * what its blocks held before, as a follower would fetch it.  So all that is in them is on the disk
 * before the first of them has its name, and the caller syncs the names.
 *
 * A new member gets one for each term there ever was.  One sync of the file system does for all of
 * them then, at a boot, when nobody else writes here.  A leader that is promoted writes a few: each
 * is synced alone, for the file system may have much to write that has nothing to do with them.
 */
static bool
write_placeholders(const TimelineList *missing)
{
	bool		few = missing->count <= SYNCED_ALONE_MAX;
	bool		written = true;
	char		temp[MAXPGPATH];
	char		path[MAXPGPATH];

	for (int i = 0; written && i < missing->count; i++)
	{
		name_placeholder_file(missing->tlis[i], temp);
		written = write_placeholder(temp, missing->tlis[i], few);
	}
	if (written && !few)
		written = pgq_file_system_sync(XLOGDIR);

	for (int i = 0; i < missing->count; i++)
	{
		name_placeholder_file(missing->tlis[i], temp);
		TLHistoryFilePath(path, missing->tlis[i]);

		/* one that has come meanwhile wins: it may be a real history */
		if (written && link(temp, path) != 0 && errno != EEXIST)
			written = pgq_file_complain("write file", path);
		(void) unlink(temp);
	}
	return written;
}

static bool
write_placeholder(const char *temp, TimeLineID tli, bool sync)
{
	char		text[PGQ_PLACEHOLDER_SIZE];
	int			length = pgq_walfiles_placeholder(tli, text);
	int			fd;
	bool		written;

	(void) unlink(temp);
	fd = BasicOpenFile(temp, O_WRONLY | O_CREAT | O_EXCL | PG_BINARY);
	if (fd >= 0)
		errno = ENOSPC;			/* what a short write means */
	written = fd >= 0 && write(fd, text, length) == length && (!sync || fsync(fd) == 0);
	if (fd >= 0 && close(fd) != 0)
		written = false;
	return written || pgq_file_complain("write file", temp);
}

/* Not the name of a process (walcopy.c). */
static void
name_placeholder_file(TimeLineID tli, char *temp)
{
	snprintf(temp, MAXPGPATH, PGQ_WALFILES_TEMP ".%08X.history", tli);
}
