/*
 * archive_history.c
 *	  History files as the archive gets them: the same from every leader.
 *
 * An archive refuses another file of the same name, and its archiver then stands still.  So what a
 * history file says must not depend on who sends it.  For a leader that serves there are two kinds
 * of earlier terms:
 *
 * - its log goes through the term.  The history file of that timeline is then how its own begins:
 *   PostgreSQL copies the parent's file and adds a line (writeTimeLineHistory() in timeline.c).
 * - its log does not.  Nobody has served in that term (S6), so nobody has archived a history file
 *   of it, and nobody will: the archive gets a placeholder.  What is here may be the file that a
 *   leader made which died before it served.
 *
 * Rules: B2.
 */
#include "postgres.h"

#include "access/xlog_internal.h"

#include "wal/wal.h"
#include "base/base.h"

static char *read_history(TimeLineID tli, size_t *length);
static size_t length_of_ancestor(const char *text, TimeLineID tli);

bool
pgq_archive_history_prepare(TimeLineID tli, TimeLineID own)
{
	char		path[MAXPGPATH];
	char		placeholder[PGQ_PLACEHOLDER_SIZE];
	PgqTimelines history = {0};
	size_t		length;
	size_t		has_length = 0;
	char	   *text = read_history(own, &length);
	char	   *has = tli == own ? NULL : read_history(tli, &has_length);
	const char *right = text;
	bool		prepared = text != NULL && pgq_timeline_parse(&history, own, text, length);

	TLHistoryFilePath(path, tli);
	if (prepared && tli != own)
	{
		if (pgq_timeline_has(&history, tli))
			length = length_of_ancestor(text, tli);
		else
		{
			length = pgq_walfiles_placeholder(tli, placeholder);
			right = placeholder;
		}

		/* the oldest timeline that is known may have a history from before the cluster */
		if (length == 0)
			prepared = has != NULL;
		else if (has == NULL || has_length != length || memcmp(has, right, length) != 0)
			prepared = pgq_file_replace(path, right, length);
	}
	free(history.parts);
	free(text);
	free(has);
	return prepared;
}

static char *
read_history(TimeLineID tli, size_t *length)
{
	char		path[MAXPGPATH];

	TLHistoryFilePath(path, tli);
	return pgq_history_file_read(path, length);
}

/* What was there before the line of tli was added, with a newline in front; 0 = it is the first. */
static size_t
length_of_ancestor(const char *text, TimeLineID tli)
{
	const char *line = text;

	while (line != NULL && !(isdigit((unsigned char) *line) && strtoul(line, NULL, 10) == tli))
	{
		line = strchr(line, '\n');
		if (line != NULL)
			line++;
	}
	return line != NULL && line > text + 1 ? line - 1 - text : 0;
}
