/*
 * replace_file.h
 *	  Replace a small file atomically, but not durably.
 */
#ifndef PGQ_REPLACE_FILE_H
#define PGQ_REPLACE_FILE_H

#include "host.h"

extern bool pgq_file_replace_via_temp_file(const char *temp, const char *path, const void *data,
										   size_t length, bool sync_contents);

#endif							/* PGQ_REPLACE_FILE_H */
