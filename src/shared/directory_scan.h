/*
 * directory_scan.h
 *	  Loop over the entries of a directory.
 *
 * The loop uses plain system calls, so it works in the postmaster and in the command.  It reports
 * no errors: a directory that cannot be opened counts as empty, and a failed read ends the loop.
 * Code that must tell these cases apart calls opendir() and readdir() itself.
 */
#ifndef PGQ_DIRECTORY_SCAN_H
#define PGQ_DIRECTORY_SCAN_H

#include <dirent.h>

static inline void
close_scanned_directory(DIR **directory)
{
	if (*directory != NULL)
		(void) closedir(*directory);
	*directory = NULL;
}

/*
 * Declare "entry", a struct dirent *, and set it to each entry of the directory, including "." and
 * "..".  The directory is closed when the loop ends, also by break or return, but not by an ERROR.
 */
#define foreach_dir_entry(entry, path) \
	for (DIR *entry##_dir __attribute__((cleanup(close_scanned_directory))) = opendir(path); \
		 entry##_dir != NULL; close_scanned_directory(&entry##_dir)) \
		for (struct dirent *entry; (entry = readdir(entry##_dir)) != NULL;)

#endif							/* PGQ_DIRECTORY_SCAN_H */
