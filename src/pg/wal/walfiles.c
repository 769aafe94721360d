/*
 * walfiles.c
 *	  Keeps the files in pg_wal such that recovery picks a timeline we can follow.
 *
 * It does not read what a history says about positions (timeline.c) or a segment holds
 * (walcopy.c), and does not decide when a promotion happens (promote.c).  What the
 * postmaster calls works there: it needs no shared memory.  A failed read raises an error.
 *
 * Rules: R15 (form of a placeholder), R16 (what may be deleted, and what never),
 * V6, H41 (no gaps on a leader), H121 (there may be thousands).
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "nodes/pg_list.h"
#include "storage/fd.h"

#include "base/files.h"
#include "timeline.h"
#include "walfiles.h"

#define SYNCED_ALONE_MAX	8		/* placeholders; more are synced all at once */

typedef enum WalFileKind
{
	WALFILE_OTHER,
	WALFILE_HISTORY,
	WALFILE_SEGMENT,			/* bytes of the timeline are, or may be, in it */
	WALFILE_PARTIAL				/* the archiver's copy of a segment that was left unfinished */
} WalFileKind;

static List *list_files(WalFileKind kind);
static WalFileKind classify(const char *name, TimeLineID *tli);
static bool remove_history(TimeLineID tli, const char *why);
static void remove_from(const char *directory, TimeLineID keep);
static bool write_placeholders(const List *missing);
static bool write_placeholder(const char *temp, TimeLineID tli, bool sync);
static void name_placeholder_file(TimeLineID tli, char *temp);

TimeLineID
pgq_walfiles_newest(bool real_only)
{
	List	   *list = list_files(WALFILE_HISTORY);
	TimeLineID	newest;

	while (list != NIL && real_only && pgq_walfiles_is_placeholder(llast_oid(list)))
		list = list_delete_last(list);
	newest = list != NIL ? Max(llast_oid(list), 1) : 1;
	list_free(list);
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
	List	   *present = list_files(WALFILE_HISTORY);
	List	   *missing = NIL;
	int			next = 0;
	bool		filled;

	for (TimeLineID tli = 2; tli <= last; tli++)
	{
		while (next < list_length(present) && list_nth_oid(present, next) < tli)
			next++;
		if (next == list_length(present) || list_nth_oid(present, next) != tli)
			missing = lappend_oid(missing, tli);
	}
	filled = missing == NIL || (write_placeholders(missing) && pgq_directory_sync(XLOGDIR));
	list_free(present);
	list_free(missing);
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
	List	   *histories = list_files(WALFILE_HISTORY);
	List	   *segments = list_files(WALFILE_SEGMENT);
	TimeLineID	newest = Max(log_tli, 1);
	int			above = list_length(histories);
	bool		removed = false;

	while (above > 0 && list_nth_oid(histories, above - 1) > newest)
		above--;
	for (int i = above; i < list_length(histories); i++)
	{
		TimeLineID	tli = list_nth_oid(histories, i);

		if (pgq_walfiles_is_placeholder(tli))
			continue;
		if (list_member_oid(segments, tli))
			newest = tli;
		else
			removed |= remove_history(tli, "this server has no WAL of that timeline");
	}
	for (int i = above; i < list_length(histories); i++)
	{
		TimeLineID	tli = list_nth_oid(histories, i);

		if (tli > newest && pgq_walfiles_is_placeholder(tli))
			removed |= remove_history(tli, "it is a placeholder for a term without a leader, "
									  "and no later timeline exists");
	}
	list_free(histories);
	list_free(segments);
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

/* Return the timelines that have such a file in pg_wal, as a sorted OID list without duplicates. */
static List *
list_files(WalFileKind kind)
{
	List	   *list = NIL;

	foreach_dir_entry(entry, XLOGDIR)
	{
		TimeLineID	tli;

		if (classify(entry->d_name, &tli) == kind)
			list = lappend_oid(list, tli);
	}
	list_sort(list, list_oid_cmp);
	list_deduplicate_oid(list);
	return list;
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
write_placeholders(const List *missing)
{
	bool		few = list_length(missing) <= SYNCED_ALONE_MAX;
	bool		written = true;
	char		temp[MAXPGPATH];
	char		path[MAXPGPATH];

	for (int i = 0; written && i < list_length(missing); i++)
	{
		name_placeholder_file(list_nth_oid(missing, i), temp);
		written = write_placeholder(temp, list_nth_oid(missing, i), few);
	}
	if (written && !few)
		written = pgq_file_system_sync(XLOGDIR);

	for (int i = 0; i < list_length(missing); i++)
	{
		name_placeholder_file(list_nth_oid(missing, i), temp);
		TLHistoryFilePath(path, list_nth_oid(missing, i));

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
