/*
 * linked.c
 *	  A clone's data outside of the data directory: tablespaces, and WAL behind a link.
 *
 * Not here: how they are found and remembered (linked_list.c).
 *
 * A clone leaves them where this node had them, whatever the leader's paths are; a
 * tablespace that is new to this node goes where the leader has it, if nothing of
 * PostgreSQL is there but a tablespace that the leader has dropped.  The parents of these
 * directories may not be writable, so the copy is made inside of each, below a name that
 * base backups and pg_rewind skip, and changes places with the old data by renames.
 *
 *	<tablespace>/PG_15_...						the old data
 *	<tablespace>/pgsql_tmp.quorum_new/PG_15_...	the copy, until it is whole
 *	<tablespace>/pgsql_tmp.quorum_old/PG_15_...	the old data, until the copy has proved good
 *
 * Rules: H73, H105.
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/file_perm.h"
#include "common/relpath.h"

#include "base/files.h"
#include "rejoin_data_files.h"

#define NEW_DIR			"pgsql_tmp.quorum_new"
#define IN_DIR			"pgsql_tmp.quorum_in"	/* the copy of the WAL, on its way in */
#define OLD_DIR			"pgsql_tmp.quorum_old"

static bool is_dropped(const PgqLink *our, const PgqLinks *theirs);
static bool has_place(const PgqLink *leader_link, char *why);
static void add_place(PgqLinks *places, const char *name, const char *path);
static char *map_argument(const PgqLink *leader_link, const char *place);
static bool clear_place(const char *path);
static bool place_tablespace(const char *path);
static bool place_wal(const char *path);
static bool move_wal(const char *from, const char *to);
static bool replace_link(const char *link, const char *path);
static bool rename_entry(const char *from, const char *to);
static bool remove_left(const char *path);
static bool has_room(const PgqLink *link);
static bool is_in(const char *directory, const char *name);

static bool
is_wal(const PgqLink *link)
{
	return strcmp(link->name, XLOGDIR) == 0;
}

bool
pgq_linked_possible(char *why)
{
	PgqLinks	ours;

	if (pgq_linked_read(".", &ours))
		return true;
	if (!ours.overflow)
		return pgq_because(why, "its tablespace and WAL links could not be read");
	return pgq_because(why, "it has more than %d tablespaces, or long paths", PGQ_LINKED_MAX);
}

/* ---- where the copy goes ------------------------------------------------------ */

bool
pgq_linked_arguments(PgqCloneLinks *linked, const char **arguments, int *count, char *why)
{
	PgqLinks	ours;
	const PgqLinks *theirs = &linked->source_tablespaces;
	PgqLinks   *places = &linked->target_dirs;
	const PgqLink *wal;

	if (!pgq_linked_read_note(&ours))
		return pgq_because(why, "the locations of its tablespaces and WAL are unknown");
	places->count = 0;
	places->overflow = theirs->overflow;
	for (int i = 0; i < theirs->count; i++)
	{
		const PgqLink *leader_link = &theirs->entries[i];
		const PgqLink *our = pgq_linked_find(&ours, leader_link->name);

		if (our == NULL && !is_dropped(pgq_linked_find_path(&ours, leader_link->path), theirs) &&
			!has_place(leader_link, why))
			return false;
		add_place(places, leader_link->name, our ? our->path : leader_link->path);
	}
	wal = pgq_linked_find(&ours, XLOGDIR);
	if (wal != NULL)
		add_place(places, XLOGDIR, wal->path);
	if (places->overflow)
		return pgq_because(why, "a copy would have more than %d tablespaces, or long paths",
						   PGQ_LINKED_MAX);
	for (int i = 0; i < theirs->count; i++)
		arguments[(*count)++] = map_argument(&theirs->entries[i], places->entries[i].path);
	if (wal != NULL)
		arguments[(*count)++] = psprintf("--waldir=%s", places->entries[theirs->count].path);
	arguments[*count] = NULL;
	return true;
}

static void
add_place(PgqLinks *places, const char *name, const char *path)
{
	char		place[MAXPGPATH];

	snprintf(place, sizeof(place), "%s/" NEW_DIR, path);
	pgq_linked_add(places, name, place);
}

/* A tablespace of this node, or NULL: one made anew at the same path takes its place. */
static bool
is_dropped(const PgqLink *our, const PgqLinks *theirs)
{
	return our != NULL && !is_wal(our) && pgq_linked_find(theirs, our->name) == NULL;
}

/* On a host of its own the leader's path is free; on the leader's host it is the leader's. */
static bool
has_place(const PgqLink *leader_link, char *why)
{
	if (mkdir(leader_link->path, pg_dir_create_mode) != 0 && errno != EEXIST)
		return pgq_because(why, "tablespace %s belongs at \"%.80s\", which cannot be created: %s",
						   leader_link->name, leader_link->path, strerror(errno));
	if ((access(leader_link->path, X_OK) == 0 || errno != EACCES) &&
		is_in(leader_link->path, TABLESPACE_VERSION_DIRECTORY))
		return pgq_because(why, "tablespace %s belongs at \"%.80s\", which contains other data",
						   leader_link->name, leader_link->path);
	return true;
}

/* In pg_basebackup's notation a '=' within a path is escaped.  Returns the end. */
static char *
append_escaped(char *to, const char *path)
{
	for (; *path != '\0'; path++)
	{
		if (*path == '=')
			*to++ = '\\';
		*to++ = *path;
	}
	return to;
}

static char *
map_argument(const PgqLink *leader_link, const char *place)
{
	char	   *argument = palloc(2 * (strlen(leader_link->path) + strlen(place)) + 64);
	char	   *end = append_escaped(stpcpy(argument, "--tablespace-mapping="), leader_link->path);

	*end++ = '=';
	*append_escaped(end, place) = '\0';
	return argument;
}

bool
pgq_linked_fits(const PgqLinks *theirs, char *why)
{
	for (int i = 0; i < theirs->count; i++)
	{
		if (!is_in(PGQ_TABLESPACES, theirs->entries[i].name) &&
			!has_place(&theirs->entries[i], why))
			return false;
	}
	return true;
}

/* Whoever makes a file system makes this directory, which is root's. */
void
pgq_linked_remove_lost_found(void)
{
	PgqLinks	list;
	bool		known = pgq_linked_read(".", &list);

	for (int i = 0; known && i < list.count; i++)
	{
		char		path[MAXPGPATH];

		snprintf(path, sizeof(path), "%s/lost+found", list.entries[i].path);
		if (access(path, R_OK) != 0 && errno == EACCES && rmdir(path) == 0)
			ereport(LOG,
					(errmsg("quorum: removed the empty directory \"%s\" because pg_rewind could not read it",
							path),
					 errdetail("This directory is created with the file system, and is not used "
							   "by PostgreSQL. No action is needed.")));
	}
}

bool
pgq_linked_clear(const PgqLinks *theirs)
{
	PgqLinks	list;
	bool		cleared = pgq_linked_read_note(&list);

	for (int i = 0; cleared && i < list.count; i++)
		cleared = clear_place(list.entries[i].path);

	/*
	 * Tablespaces that only the copy has.  pg_basebackup makes their directories before it
	 * writes any link.  They may be out of reach: then there was no copy.
	 */
	for (int i = 0; cleared && i < theirs->count; i++)
	{
		if (pgq_linked_find(&list, theirs->entries[i].name) == NULL)
			(void) clear_place(theirs->entries[i].path);
	}
	if (cleared && pgq_file_exists(PGQ_PARKED_DATA "/" PGQ_TABLESPACES) &&
		pgq_linked_read(PGQ_PARKED_DATA, &list))
	{
		for (int i = 0; cleared && i < list.count; i++)
		{
			size_t		length = strlen(list.entries[i].path);

			if (length > strlen(NEW_DIR) &&
				strcmp(list.entries[i].path + length - strlen(NEW_DIR), NEW_DIR) == 0)
				cleared = pgq_file_remove(list.entries[i].path);
		}
	}
	return cleared;
}

static bool
clear_place(const char *path)
{
	char		copy[MAXPGPATH];

	snprintf(copy, sizeof(copy), "%s/" NEW_DIR, path);
	return pgq_file_remove(copy);
}

bool
pgq_linked_has_room(void)
{
	PgqLinks	list;
	bool		room = pgq_linked_read_note(&list);

	for (int i = 0; room && i < list.count; i++)
		room = has_room(&list.entries[i]);
	return room;
}

/* The WAL of a copy is small, or grows while it is made: nothing to be said before. */
static bool
has_room(const PgqLink *link)
{
	char		data[MAXPGPATH];
	int64		size;

	snprintf(data, sizeof(data), "%s/" TABLESPACE_VERSION_DIRECTORY, link->path);
	if (is_wal(link) || !pgq_file_exists(data))
		return true;
	size = pgq_file_size(data);
	return pgq_file_room(link->path) >= size + size / 5;
}

int64
pgq_linked_room(const PgqLinks *places)
{
	int64		room = PG_INT64_MAX;

	for (int i = 0; i < places->count; i++)
		room = Min(room, pgq_file_room(places->entries[i].path));
	return room;
}

bool
pgq_linked_drop(void)
{
	PgqLinks	list;
	bool		dropped = pgq_linked_read_note(&list);

	for (int i = 0; dropped && i < list.count; i++)
	{
		char		data[MAXPGPATH];

		snprintf(data, sizeof(data), "%s/" TABLESPACE_VERSION_DIRECTORY, list.entries[i].path);
		dropped = is_wal(&list.entries[i]) || pgq_file_remove(data);
	}
	return dropped;
}

/* ---- the copy takes its place ------------------------------------------------- */

bool
pgq_linked_place(void)
{
	PgqLinks	list;
	bool		placed;

	/* of a rewind, which changes no links */
	if (!pgq_linked_is_noted())
		return true;

	/* on its way back, or back already */
	if (!pgq_file_exists(PGQ_PARKED_DATA "/" PGQ_TABLESPACES))
		return true;
	placed = pgq_linked_read(PGQ_PARKED_DATA, &list);
	for (int i = 0; placed && i < list.count; i++)
	{
		PgqLink    *link = &list.entries[i];
		char		place[MAXPGPATH];
		char	   *end = strstr(link->path, "/" NEW_DIR);

		if (end == NULL)
			continue;
		*end = '\0';
		snprintf(place, sizeof(place), "%s/%s%s", PGQ_PARKED_DATA,
				 is_wal(link) ? "" : PGQ_TABLESPACES "/", link->name);
		placed = (is_wal(link) ? place_wal(link->path) : place_tablespace(link->path)) &&
			replace_link(place, link->path);
	}
	return placed && pgq_directory_sync(PGQ_PARKED_DATA "/" PGQ_TABLESPACES);
}

static bool
place_tablespace(const char *path)
{
	char		copy[MAXPGPATH];
	char		data[MAXPGPATH];
	char		old[MAXPGPATH];
	char		new_dir[MAXPGPATH];

	snprintf(new_dir, sizeof(new_dir), "%s/" NEW_DIR, path);
	snprintf(copy, sizeof(copy), "%s/" TABLESPACE_VERSION_DIRECTORY, new_dir);
	snprintf(data, sizeof(data), "%s/" TABLESPACE_VERSION_DIRECTORY, path);
	snprintf(old, sizeof(old), "%s/" OLD_DIR, path);
	if (pgq_file_exists(copy))
	{
		if (pgq_file_exists(data) && !rename_entry(data, old))
			return false;
		if (!rename_entry(copy, data))
			return false;
	}
	return pgq_directory_sync(path) && pgq_file_remove(new_dir);
}

/* A directory's name says how far it is: nothing new is in before all of the old is out. */
static bool
place_wal(const char *path)
{
	char		copy[MAXPGPATH];
	char		old[MAXPGPATH];
	char		in[MAXPGPATH];

	snprintf(copy, sizeof(copy), "%s/" NEW_DIR, path);
	snprintf(old, sizeof(old), "%s/" OLD_DIR, path);
	snprintf(in, sizeof(in), "%s/" IN_DIR, path);
	if (pgq_file_exists(copy))
	{
		if ((mkdir(old, pg_dir_create_mode) != 0 && errno != EEXIST) || !move_wal(path, old) ||
			!pgq_directory_sync(path) || !rename_entry(copy, in) || !pgq_directory_sync(path))
			return pgq_file_complain("move aside the WAL in", path);
	}
	if (pgq_file_exists(in) &&
		(!move_wal(in, path) || !pgq_directory_sync(path) || !pgq_file_remove(in)))
		return pgq_file_complain("move the WAL into", path);
	return true;
}

/* Everything of ours: what else somebody keeps beside the WAL stays. */
static bool
belongs_to_wal(const char *name)
{
	return IsXLogFileName(name) || IsPartialXLogFileName(name) || IsTLHistoryFileName(name) ||
		IsBackupHistoryFileName(name) || strcmp(name, "archive_status") == 0 ||
		strcmp(name, "summaries") == 0 || strncmp(name, "xlogtemp.", 9) == 0 ||
		strncmp(name, "RECOVERY", 8) == 0;
}

static bool
move_wal(const char *from, const char *to)
{
	DIR		   *dir = opendir(from);
	struct dirent *entry;
	bool		moved = dir != NULL;

	while (moved && (errno = 0, entry = readdir(dir)) != NULL)
	{
		char		source[MAXPGPATH];
		char		target[MAXPGPATH];

		if (!belongs_to_wal(entry->d_name))
			continue;
		snprintf(source, sizeof(source), "%s/%s", from, entry->d_name);
		snprintf(target, sizeof(target), "%s/%s", to, entry->d_name);
		moved = rename_entry(source, target);
	}
	if (errno != 0)
		moved = false;
	if (dir != NULL)
		closedir(dir);
	return moved;
}

static bool
replace_link(const char *link, const char *path)
{
	const char *temp = PGQ_PARKED_DATA "/pgsql_tmp.link";

	(void) unlink(temp);
	return (symlink(path, temp) == 0 || pgq_file_complain("create symbolic link", temp)) &&
		rename_entry(temp, link);
}

bool
pgq_linked_remove_remnants(void)
{
	PgqLinks	list;
	bool		removed = pgq_linked_read(".", &list);

	for (int i = 0; removed && i < list.count; i++)
		removed = remove_left(list.entries[i].path);
	pgq_linked_forget_note();
	return removed && !pgq_linked_is_noted();
}

static bool
remove_left(const char *path)
{
	static const char *const left[] = {OLD_DIR, NEW_DIR, IN_DIR};
	bool		removed = true;

	for (int i = 0; i < (int) lengthof(left); i++)
	{
		char		name[MAXPGPATH];

		snprintf(name, sizeof(name), "%s/%s", path, left[i]);
		if (!pgq_file_remove(name))
			removed = false;
	}
	return removed;
}

void
pgq_linked_clean(void)
{
	PgqLinks	list;
	PgqLinks	now;

	if (!pgq_linked_is_noted() || !pgq_linked_read_note(&list) || !pgq_linked_read(".", &now))
		return;
	for (int i = 0; i < list.count; i++)
	{
		char		path[MAXPGPATH];

		(void) remove_left(list.entries[i].path);

		/* a tablespace that the leader has dropped, and not made anew at the same path */
		snprintf(path, sizeof(path), "%s/" TABLESPACE_VERSION_DIRECTORY, list.entries[i].path);
		if (!is_wal(&list.entries[i]) && pgq_linked_find_path(&now, list.entries[i].path) == NULL)
			(void) pgq_file_remove(path);
	}
	pgq_linked_forget_note();
}

/* ---- small tools --------------------------------------------------------------- */

static bool
rename_entry(const char *from, const char *to)
{
	return rename(from, to) == 0 || pgq_file_complain("move", from);
}

static bool
is_in(const char *directory, const char *name)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), "%s/%s", directory, name);
	return pgq_file_exists(path);
}
