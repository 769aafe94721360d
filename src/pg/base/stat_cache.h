/*
 * stat_cache.h
 *	  File and file system status for the quorum worker, without waiting for a disk.
 */
#ifndef PGQ_STAT_CACHE_H
#define PGQ_STAT_CACHE_H

#include "postgres.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

extern void pgq_stat_cache_start_refresh_thread(void);

extern int	pgq_cached_stat(const char *path, struct stat *result);

extern int	pgq_cached_statvfs(const char *path, struct statvfs *result);

#endif							/* PGQ_STAT_CACHE_H */
