/*
 * file_io.h
 *	  Reads and writes small files in one go.
 */
#ifndef PGQ_FILE_IO_H
#define PGQ_FILE_IO_H

#include "command.h"

/* The whole file, NULL when it does not exist; every other failure is fatal. */
extern char *file_read(const char *path);
/* The same, but every failure is NULL and an errno. */
extern char *file_read_if_possible(const char *path);
/*
 * What people have typed or saved, as UTF-8: without a byte order mark, also out of UTF-16, as
 * Windows writes it.
 */
extern char *normalize_text_input(const char *bytes, size_t length);	/* text_input.c */
extern char *file_read_normalized(const char *path);	/* every failure is NULL and an errno */

/*
 * Durable, and atomic where the file is ours.  Behind a link, and with the mode, owner and group
 * that the file has; a new one is for those who may read the directory.
 */
extern void file_write(const char *path, const char *text);

/* Atomic, durable, behind a link as well, and readable by the owner only. */
extern void file_write_secret(const char *path, const char *text);

#endif							/* PGQ_FILE_IO_H */
