/*
 * files.h
 *	  Small tools for files and directories; each logs a failure.
 */
#ifndef PGQ_FILES_H
#define PGQ_FILES_H

#include "postgres.h"

#include "lib/stringinfo.h"

/* A link counts, wherever it leads. */
extern bool pgq_file_exists(const char *path);

/* Remove a file or a directory with all that is in it; false when something is left. */
extern bool pgq_file_remove(const char *path);

/* Bytes on disk of a file or of a directory with all that is in it. */
extern int64 pgq_file_size(const char *path);

/* Bytes that may still be written there; as good as no limit when that is not known. */
extern int64 pgq_file_room(const char *path);

/*
 * R1.  Write a whole file, or leave the one that is there as it is.  Durable when it returns true.
 * What an interrupted call leaves is called <path>.tmp.
 */
extern bool pgq_file_replace(const char *path, const char *text, size_t length);
extern bool pgq_file_replace_secret(const char *path, const char *text, size_t length);

/* The same without a word in the log: errno says why it failed. */
extern bool pgq_file_try_replace(const char *path, const char *text, size_t length);

/*
 * Read a small file, or the begin of a longer one: size bytes with the end of the text.  Returns
 * its length, or -1 and an empty text; errno says why.
 */
extern ssize_t pgq_file_read(const char *path, char *text, size_t size);

/* The copy is durable, its name is not yet. */
extern bool pgq_file_copy(const char *from, const char *to);

/* One that exists is fine. */
extern bool pgq_directory_make(const char *path);

/* Whatever the setting "fsync" says: what a member promised depends on such names. */
extern bool pgq_directory_sync(const char *path);

/*
 * Is everything synced by one call for each file system, as recovery_init_sync_method = syncfs asks
 * for?  Else each file is.
 */
extern bool pgq_syncfs_is_enabled(void);

/* Does that call tell here of a write that has failed? */
extern bool pgq_syncfs_reports_errors(void);

/* Sync each file in an open directory, however deep. */
extern bool pgq_fsync_directory_tree(int directory, const char *path);

/* Everything in that directory is on the disk, however many files it is. */
extern bool pgq_file_system_sync(const char *path);

/*
 * Everything in a data directory, its pg_wal and its tablespaces is on the disk, as of the files
 * that were written nobody has a list.  paths: gets a path on each file system, or to each
 * directory, that was synced; may be NULL.
 */
extern bool pgq_data_sync(const char *data, StringInfo paths);

/* Says in QUORUM_REASON_SIZE bytes why something is not so.  Returns false. */
extern bool pgq_because(char *why, const char *format,...) pg_attribute_printf(2, 3);

/* Log what errno says: "could not <doing> <path>".  Returns false. */
extern bool pgq_file_complain(const char *doing, const char *path);

#endif							/* PGQ_FILES_H */
