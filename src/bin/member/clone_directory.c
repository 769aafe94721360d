/*
 * clone_directory.c
 *	  Mark the data directory of a new member, and tell what it holds.
 *
 * A complete copy gets a marker file, PGQ_JOIN_MARKER_FILE, which stays until the member has joined
 * and lets an interrupted join resume without copying again.
 */
#include "clone_by_basebackup.h"

#include <unistd.h>

#include "net/join_marker.h"

/* Ends the join marker of an existing standby, which a started backup would resemble. */
#define STANDBY_NOTE "\n# existing standby\n"

/* Return the allocated path of a file in the new member's data directory. */
char *
path_in_data_directory(const Clone *clone, const char *name)
{
	return psprintf("%s/%s", clone->server.directory, name);
}

/*
 * Write the marker file that identifies a complete clone that has not joined yet.  Its first line
 * is the member name.  The rest is postgresql.auto.conf as it was copied, from which a repeated run
 * can configure the clone again.
 */
void
write_join_marker(const Clone *clone)
{
	char	   *copied = file_read_text_if_exists(path_in_data_directory(clone, AUTO_CONF));

	file_write_durably_or_exit(path_in_data_directory(clone, PGQ_JOIN_MARKER_FILE),
							   psprintf("%s\n%s%s", clone->name, copied != NULL ? copied : "",
										clone_is_existing_standby(clone) ? STANDBY_NOTE : ""));
}

/*
 * Return the original postgresql.auto.conf saved in the join marker, or NULL if there is no marker
 * for this member name.
 */
char *
read_settings_from_marker(const Clone *clone)
{
	char	   *marker =
		file_read_text_if_exists(path_in_data_directory(clone, PGQ_JOIN_MARKER_FILE));
	char	   *name = marker != NULL ? strsep(&marker, "\n") : NULL;

	if (marker != NULL && strstr(marker, STANDBY_NOTE) != NULL)
		*strstr(marker, STANDBY_NOTE) = '\0';
	return name != NULL && strcmp(name, clone->name) == 0 ? marker : NULL;
}

/*
 * Return true if the data directory holds a complete clone that was made for this member name and
 * has not finished joining.
 */
bool
clone_has_join_marker(const Clone *clone)
{
	return read_settings_from_marker(clone) != NULL;
}

/*
 * Return true if the data directory holds a standby that has run on this host, rather than a backup
 * or a copy of a member.  Its keys, server log and port are its own.
 */
bool
clone_is_existing_standby(const Clone *clone)
{
	const char *marker;

	/* target_dirs_check_owner() explains an inaccessible directory later. */
	if (!file_permits(path_in_data_directory(clone, "."), X_OK))
		return false;
	marker = file_read_text_if_exists(path_in_data_directory(clone, PGQ_JOIN_MARKER_FILE));
	if (marker != NULL)
		return strstr(marker, STANDBY_NOTE) != NULL;
	return clone->restored && file_exists(path_in_data_directory(clone, "postmaster.opts")) &&
		!file_exists(path_in_data_directory(clone, "backup_label")) &&
		!file_exists(path_in_data_directory(clone, "pg_quorum/state"));
}

/* Rename a copied configuration file that the new member must not use, if it exists. */
void
clone_set_aside_file(const char *path)
{
	if (rename(path, psprintf("%s.unused", path)) != 0 && errno != ENOENT)
		pg_fatal("could not rename file \"%s\": %m", path);
}
