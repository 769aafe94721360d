/*
 * files.h
 *	  File and directory utilities.
 *
 * These functions use plain system calls, so they work in the postmaster.  Unless noted otherwise,
 * a function that modifies files logs the error and returns false on failure.
 *
 * A failed read is never an answer: a function that reads raises an ERROR, unless the file does not
 * exist.  That ends the postmaster, the startup process or a background worker, so optional work
 * there must use the variants that ignore errors.
 */
#ifndef PGQ_FILES_H
#define PGQ_FILES_H

#include "postgres.h"

#include "lib/stringinfo.h"

#include "shared/directory_scan.h"

/* Return true if the path exists.  A symbolic link counts even if it is dangling. */
extern bool pgq_file_exists(const char *path);

/* Likewise, but return false with errno set after any failure. */
extern bool pgq_file_is_visible(const char *path);

/* Remove a file, or a directory recursively.  Returns false if anything is left. */
extern bool pgq_file_remove(const char *path);

/* Return the disk usage in bytes of a file, or of a directory and everything in it. */
extern int64 pgq_file_size(const char *path);

/* Return the free space in bytes on the path's file system, or PG_INT64_MAX if it is unknown. */
extern int64 pgq_file_room(const char *path);

extern int64 pgq_file_system_size(const char *path);

/*
 * Replace a file atomically and durably, by writing a temporary file and renaming it (rule R1).  An
 * interrupted call may leave <path>.tmp<n> behind.  If the file cannot be renamed over, as with a
 * bind mount, it is overwritten in place.  The _secret variant makes the file accessible to its
 * owner only.
 */
extern bool pgq_file_replace(const char *path, const char *text, size_t length);
extern bool pgq_file_replace_secret(const char *path, const char *text, size_t length);

/* Replace a file like pgq_file_replace(), but on failure only set errno and log nothing. */
extern bool pgq_file_try_replace(const char *path, const char *text, size_t length);

/*
 * Read up to size - 1 bytes from the start of a file, and null-terminate them.  Returns the length.
 * On failure, returns -1 with errno set and an empty string in the buffer; nothing is logged.
 */
extern ssize_t pgq_file_read(const char *path, char *text, size_t size);

/* Likewise, but return -1 only if the file does not exist, and raise other errors. */
extern ssize_t pgq_file_read_if_exists(const char *path, char *text, size_t size);

/* Open an existing file.  Returns -1 if there is none, and raises other errors. */
extern int	pgq_file_open_if_exists(const char *path, int flags);

#define PGQ_TEXT_FILE_SIZE	(1024 * 1024)	/* size limit; large enough for a long pg_hba.conf */

extern char *pgq_text_file_read_extended(const char *path, int elevel);
#define pgq_text_file_read(path) pgq_text_file_read_extended(path, ERROR)

/* Copy a file and fsync the copy.  The caller must fsync the directory to make the name durable. */
extern bool pgq_file_copy(const char *from, const char *to);

/* Create a directory.  Succeeds if it already exists. */
extern bool pgq_directory_make(const char *path);

/*
 * Fsync a directory, even if the fsync setting is off.  A member's votes and acknowledgements
 * depend on these directory entries being durable.
 */
extern bool pgq_directory_sync(const char *path);

extern bool pgq_syncfs_is_enabled(void);

extern bool pgq_syncfs_reports_errors(void);

extern bool pgq_fsync_directory_tree(int directory, const char *path);

/*
 * Flush everything under a directory to disk, with syncfs() if enabled and otherwise file by file.
 */
extern bool pgq_file_system_sync(const char *path);

/*
 * Flush a whole data directory to disk, including pg_wal and the tablespaces.  This is for callers
 * that do not know which files were written.  If paths is not NULL, one path for each synced file
 * system or directory tree is appended to it.
 */
extern bool pgq_data_sync(const char *data, StringInfo paths);

/*
 * Format a failure reason into "why", a buffer of QUORUM_REASON_SIZE bytes.  Always returns false,
 * so that the caller can return the result.
 */
extern bool pgq_because(char *why, const char *format,...) pg_attribute_printf(2, 3);

/* Log "could not <doing> <path>" with the current errno.  Always returns false. */
extern bool pgq_file_complain(const char *doing, const char *path);

#endif							/* PGQ_FILES_H */
