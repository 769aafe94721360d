/*
 * linked_list.c
 *	  The list of data that lie outside of a data directory: read from links, noted, read again.
 */
#include "postgres.h"

#include <dirent.h>
#include <unistd.h>

#include "access/xlog_internal.h"

#include "base/files.h"
#include "rejoin_data_files.h"

#define NOTE_FILE		PGQ_REJOIN_DIR "/outside"

static bool add_link(PgqLinks *list, const char *name, const char *link);

bool
pgq_linked_note(const char *data)
{
	PgqLinks	list;
	StringInfoData text;
	bool		written;

	if (!pgq_linked_read(data, &list))
		return false;
	initStringInfo(&text);
	for (int i = 0; i < list.count; i++)
		appendStringInfo(&text, "%s %s\n", list.entries[i].name, list.entries[i].path);
	written = pgq_file_replace(NOTE_FILE, text.data, text.len);
	pfree(text.data);
	return written;
}

bool
pgq_linked_read(const char *data, PgqLinks *list)
{
	char		path[MAXPGPATH];
	DIR		   *dir;
	struct dirent *entry;
	bool		found;

	pgq_linked_empty(list);
	snprintf(path, sizeof(path), "%s/" XLOGDIR, data);
	found = add_link(list, XLOGDIR, path);
	snprintf(path, sizeof(path), "%s/" PGQ_TABLESPACES, data);
	dir = opendir(path);
	if (dir == NULL)
		return (found && errno == ENOENT) || pgq_file_complain("open directory", path);
	while (found && (errno = 0, entry = readdir(dir)) != NULL)
	{
		char		link[MAXPGPATH];

		if (entry->d_name[0] == '.')
			continue;
		snprintf(link, sizeof(link), "%s/%s", path, entry->d_name);
		found = add_link(list, entry->d_name, link);
	}
	if (found && errno != 0)
		found = pgq_file_complain("read directory", path);
	closedir(dir);
	return found && !list->overflow;
}

/* Whatever is no link is part of the data directory: a tablespace "in place", too. */
static bool
add_link(PgqLinks *list, const char *name, const char *link)
{
	char		path[MAXPGPATH];
	ssize_t		length;

	length = readlink(link, path, sizeof(path) - 1);
	if (length < 0)
		return errno == EINVAL || errno == ENOENT || pgq_file_complain("read symbolic link", link);
	path[length] = '\0';
	pgq_linked_add(list, name, path);
	return true;
}

void
pgq_linked_empty(PgqLinks *list)
{
	list->count = 0;
	list->overflow = false;
}

void
pgq_linked_add(PgqLinks *list, const char *name, const char *path)
{
	if (list->count == PGQ_LINKED_MAX || strlen(path) + 64 > MAXPGPATH || strchr(path, '\n'))
	{
		list->overflow = true;
		return;
	}
	strlcpy(list->entries[list->count].name, name, sizeof(list->entries[0].name));
	strlcpy(list->entries[list->count].path, path, sizeof(list->entries[0].path));

	/* as pg_basebackup writes it into links: one place has one name */
	canonicalize_path(list->entries[list->count].path);
	list->count++;
}

const PgqLink *
pgq_linked_find(const PgqLinks *list, const char *name)
{
	for (int i = 0; i < list->count; i++)
	{
		if (strcmp(list->entries[i].name, name) == 0)
			return &list->entries[i];
	}
	return NULL;
}

const PgqLink *
pgq_linked_find_path(const PgqLinks *list, const char *path)
{
	for (int i = 0; i < list->count; i++)
	{
		if (strcmp(list->entries[i].path, path) == 0)
			return &list->entries[i];
	}
	return NULL;
}

bool
pgq_linked_read_note(PgqLinks *list)
{
	FILE	   *file = fopen(NOTE_FILE, "r");
	char		line[MAXPGPATH + 64];
	bool		whole;

	pgq_linked_empty(list);
	if (file == NULL)
		return errno == ENOENT;
	while (fgets(line, sizeof(line), file) != NULL)
	{
		char	   *path = strchr(line, ' ');

		line[strcspn(line, "\n")] = '\0';
		if (path == NULL)
			continue;
		*path++ = '\0';
		pgq_linked_add(list, line, path);
	}
	whole = !ferror(file);
	fclose(file);
	return whole;
}

bool
pgq_linked_is_noted(void)
{
	return pgq_file_exists(NOTE_FILE);
}

void
pgq_linked_forget_note(void)
{
	(void) unlink(NOTE_FILE);
}
