/*
 * file_io.h
 *	  Test for files, read small ones into memory, and replace them atomically.
 */
#ifndef PGQ_FILE_IO_H
#define PGQ_FILE_IO_H

#include "cli_common.h"

extern bool file_exists(const char *path);
extern bool file_permits(const char *path, int mode);
extern bool exists_in_directory(const char *directory, const char *name);
extern bool is_disk_full(const char *path);
extern bool directory_has_only(const char *directory, bool (*matches) (const char *name));

extern char *file_read_text_if_exists(const char *path);
extern char *file_read_if_possible(const char *path);
extern char *normalize_text_input(const char *bytes, size_t length, const char *name);
extern char *file_read_normalized(const char *path);

extern bool remove_tree(const char *path);
extern void remove_directory_contents(const char *directory);

extern bool write_all(int file, const char *text, size_t size);
extern void file_write_durably_or_exit(const char *path, const char *text);

extern void file_write_secret(const char *path, const char *text);

extern char *parent_directory(const char *path);
extern void create_parent_directory(const char *path);
extern char *resolve_in_directory(const char *directory, const char *path);

#endif							/* PGQ_FILE_IO_H */
