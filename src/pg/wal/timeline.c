/*
 * timeline.c
 *	  Reads timeline history files into a table that can be asked about positions.
 *
 * Not readTimeLineHistory() of the server: that one allocates, and ends the
 * process when a file is damaged; the worker must survive both.  Here a file that
 * cannot be understood is simply not loaded (S9: when in doubt, less).  A failed system call
 * raises an error.
 *
 * Rules: V4 (bytes are never claimed for a timeline that has none of them), R15
 * (a placeholder is a file without a parent), H121 (of any length).
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "storage/fd.h"
#include "utils/memutils.h"

#include "base/files.h"
#include "shared/timeline_history_line.h"
#include "timeline.h"

/*
 * What PostgreSQL can send to a standby in one message: some 20 million changes of the leader.  No
 * reader has a limit of its own: a history that is cut looks like one of a log that ended there.
 */
#define HISTORY_BYTES_MAX	((off_t) MaxAllocSize - 1)

static bool history_add(PgqTimelines *history, PgqTimelinePart part);
static bool history_parse_line(PgqTimelines *history, TimeLineID target, const char *line,
							   uint64 *tag);
static void history_clip(PgqTimelines *history, XLogRecPtr end);

bool
pgq_timeline_parse(PgqTimelines *history, TimeLineID tli, const char *text, size_t length)
{
	const char *end = text + length;
	XLogRecPtr	begin;
	uint64		tag = 0;

	history->count = 0;
	while (text < end)
	{
		const char *newline = memchr(text, '\n', end - text);
		size_t		line_length = (newline ? newline : end) - text;
		char		line[128];	/* the numbers come first, the reason may be cut */
		size_t		kept = Min(sizeof(line) - 1, line_length);

		/* not strlcpy(): it looks for a NUL, and the text has none */
		memcpy(line, text, kept);
		line[kept] = '\0';
		if (!history_parse_line(history, tli, line, &tag))
		{
			history->count = 0;
			return false;
		}
		text += line_length + (newline ? 1 : 0);
	}

	begin = history->count > 0 ? history->parts[history->count - 1].end : InvalidXLogRecPtr;
	return history_add(history, (PgqTimelinePart) {tli, begin, InvalidXLogRecPtr, tag});
}

bool
pgq_timeline_load(PgqTimelines *history, TimeLineID tli)
{
	return pgq_timeline_load_from(history, XLOGDIR, tli);
}

bool
pgq_timeline_load_from(PgqTimelines *history, const char *directory, TimeLineID tli)
{
	char		path[MAXPGPATH];
	char	   *text;
	size_t		length;
	bool		parsed;

	if (tli == 1)
		return pgq_timeline_parse(history, tli, "", 0);

	history->count = 0;
	snprintf(path, sizeof(path), "%s/%08X.history", directory, tli);
	text = pgq_history_file_read(path, &length);
	if (text == NULL)
		return false;
	parsed = pgq_timeline_parse(history, tli, text, length);
	free(text);
	return parsed;
}

const PgqTimelinePart *
pgq_timeline_find(const PgqTimelines *history, TimeLineID tli)
{
	for (int i = 0; i < history->count; i++)
	{
		if (history->parts[i].tli == tli)
			return &history->parts[i];
	}
	return NULL;
}

/* A part that ends where it begins was clipped: its begin is not that of the timeline. */
static bool
is_same_part(const PgqTimelinePart *a, const PgqTimelinePart *b)
{
	return a->tli == b->tli && (a->tag == b->tag || a->tag == 0 || b->tag == 0) &&
		(a->begin == b->begin || a->begin == a->end || b->begin == b->end);
}

bool
pgq_timeline_contains_ours(const PgqTimelines *history, TimeLineID tli, XLogRecPtr lsn)
{
	static PgqTimelines ours;
	const PgqTimelinePart *part = pgq_timeline_find(history, tli);

	if (part == NULL || (part->end != InvalidXLogRecPtr && lsn > part->end))
		return false;

	/* without its file, or with a placeholder, the number has to do */
	if (!pgq_timeline_load(&ours, tli) || !pgq_timeline_has_parent(&ours))
		return true;
	for (int i = 0; i < ours.count; i++)
	{
		if (i >= history->count || !is_same_part(&ours.parts[i], &history->parts[i]))
			return false;
	}
	return true;
}

bool
pgq_timeline_was_forced_after(const PgqTimelines *history, TimeLineID tli)
{
	for (int i = history->count - 1; i > 0 && history->parts[i].tli > tli; i--)
	{
		if (history->parts[i].tli - history->parts[i - 1].tli >= QUORUM_FORCE_TERM_GAP)
			return true;
	}
	return false;
}

QuorumWalPos
pgq_timeline_fork_point(const PgqTimelines *local, XLogRecPtr end, const PgqTimelines *other)
{
	QuorumWalPos fork = {0, InvalidXLogRecPtr};

	for (int i = 0; i < other->count && i < local->count; i++)
	{
		XLogRecPtr	local_end = i + 1 < local->count ? Min(local->parts[i].end, end) : end;

		if (!is_same_part(&other->parts[i], &local->parts[i]))
			break;
		fork.tli = local->parts[i].tli;
		fork.lsn = other->parts[i].end != InvalidXLogRecPtr ?
			Min(local_end, other->parts[i].end) : local_end;
		if (local_end != other->parts[i].end || local_end == end)
			break;
	}
	return fork;
}

TimeLineID
pgq_timeline_of(const PgqTimelines *history, XLogRecPtr lsn)
{
	for (int i = history->count - 1; i >= 0; i--)
	{
		/* begin is the first byte of the part, lsn - 1 the last byte asked about */
		if (lsn > history->parts[i].begin)
			return history->parts[i].tli;
	}
	return 0;
}

static bool
history_add(PgqTimelines *history, PgqTimelinePart part)
{
	if (history->count == history->capacity)
	{
		int			room = history->capacity == 0 ? 16 : 2 * history->capacity;
		PgqTimelinePart *parts = realloc(history->parts, room * sizeof(PgqTimelinePart));

		if (parts == NULL)
		{
			history->count = 0;
			return false;
		}
		history->parts = parts;
		history->capacity = room;
	}
	history->parts[history->count++] = part;
	return true;
}

/* Return the tag in a line of a history file, or 0 if it has no complete one. */
static uint64
parse_tag(const char *line)
{
	const char *found = strstr(line, "\t" PGQ_TIMELINE_TAG_PREFIX);
	const char *digits = found != NULL ? found + strlen("\t" PGQ_TIMELINE_TAG_PREFIX) : "";

	return strspn(digits, "0123456789abcdef") == 16 && digits[16] == ')' ? strtoull(digits, NULL, 16) : 0;
}

/*
 * As readTimeLineHistory(): "<parent timeline> <switchpoint> <reason>", blank, or a comment.  *tag
 * is that of the parent timeline, and becomes that of the one which begins at the switch point.
 */
static bool
history_parse_line(PgqTimelines *history, TimeLineID target, const char *line, uint64 *tag)
{
	uint64		parent_tag = *tag;
	const PgqTimelinePart *last;
	PgqHistoryLine entry;
	uint32		tli;
	XLogRecPtr	end;
	XLogRecPtr	begin;

	line += strspn(line, " \t\r\f\v");
	if (*line == '\0' || *line == '#')
		return true;

	if (!pgq_history_line_parse(line, &entry))
		return false;
	tli = entry.parent;
	end = entry.switch_lsn;

	last = history->count > 0 ? &history->parts[history->count - 1] : NULL;
	begin = last ? last->end : InvalidXLogRecPtr;
	if (tli == 0 || tli >= target || (last && tli <= last->tli))
		return false;
	if (end == InvalidXLogRecPtr)
		return false;			/* would be a part without an end: it has no other use */
	if (end < begin)
		history_clip(history, begin = end);
	*tag = parse_tag(line);
	return history_add(history, (PgqTimelinePart) {tli, begin, end, parent_tag});
}

/*
 * A server that was restored to a moment before its target timeline began names that one as its
 * parent: a part that ends before it begins.  Nothing behind that moment belongs to this log.
 */
static void
history_clip(PgqTimelines *history, XLogRecPtr end)
{
	for (int i = 0; i < history->count; i++)
	{
		history->parts[i].begin = Min(history->parts[i].begin, end);
		history->parts[i].end = Min(history->parts[i].end, end);
	}
}

char *
pgq_history_file_read(const char *path, size_t *length)
{
	struct stat st;
	char	   *text = NULL;
	ssize_t		got;

	if (stat(path, &st) != 0)
	{
		if (errno != ENOENT)
			pgq_file_fail("stat file", path);
		return NULL;
	}
	if (st.st_size > HISTORY_BYTES_MAX)
		ereport(LOG,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("quorum: timeline history file \"%s\" has %lld bytes, but at most %lld are supported",
						path, (long long) st.st_size, (long long) HISTORY_BYTES_MAX),
				 errdetail("The file is treated as unreadable.")));
	else
	{
		/* One byte more than expected reveals a file that was replaced meanwhile. */
		text = malloc(st.st_size + 2);
		errno = text == NULL ? ENOMEM : EAGAIN;
		got = text == NULL ? -1 : pgq_file_read(path, text, st.st_size + 2);
		if (got < 0 || got > st.st_size)
		{
			free(text);
			if (errno != ENOENT)
				pgq_file_fail("read file", path);
			return NULL;
		}
		*length = got;
	}
	return text;
}
