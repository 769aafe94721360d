/*
 * directory_scan.h
 *	  Loop over the entries of a directory.
 *
 * The loop uses plain system calls, so it works in the postmaster and in the command.  A missing
 * directory counts as empty.  Any other failure is an error, unless the caller asks to ignore it.
 */
#ifndef PGQ_DIRECTORY_SCAN_H
#define PGQ_DIRECTORY_SCAN_H

#include <dirent.h>

/* Report errno: the server raises an ERROR (files.c), and a program exits (file_io.c). */
extern void pgq_file_fail(const char *doing, const char *path) __attribute__((noreturn));

static inline void
close_scanned_directory(DIR **directory)
{
	if (*directory != NULL)
		(void) closedir(*directory);
	*directory = NULL;
}

/* Return the next entry, or NULL.  *directory is NULL if opendir() has just failed. */
static inline struct dirent *
read_scanned_directory(DIR **directory, const char *path, bool strict)
{
	struct dirent *entry = *directory != NULL ? (errno = 0, readdir(*directory)) : NULL;
	int			error = errno;

	if (entry != NULL || !strict || error == 0 || error == ENOENT || error == ENOTDIR)
		return entry;
	close_scanned_directory(directory);
	errno = error;
	pgq_file_fail("read directory", path);
}

#define scan_directory(entry, path, strict) \
	for (DIR *entry##_dir __attribute__((cleanup(close_scanned_directory))) = opendir(path), \
		 **entry##_scan = &entry##_dir; entry##_scan != NULL; entry##_scan = NULL) \
		for (struct dirent *entry; (entry = read_scanned_directory(entry##_scan, path, strict));)

/*
 * Declare "entry", a struct dirent *, and set it to each entry of the directory, including "." and
 * "..".  The directory is closed when the loop ends, also by break or return, but not by an ERROR.
 */
#define foreach_dir_entry(entry, path) scan_directory(entry, path, true)

/* Likewise, but a failure ends the loop silently.  Use it only where a missed entry is harmless. */
#define foreach_readable_dir_entry(entry, path) scan_directory(entry, path, false)

#endif							/* PGQ_DIRECTORY_SCAN_H */
