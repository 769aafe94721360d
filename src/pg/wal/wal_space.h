/*
 * wal_space.h
 *	  How much room this server has for WAL, and below which marks it does something about it.
 */
#ifndef PGQ_WAL_SPACE_H
#define PGQ_WAL_SPACE_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* In bytes.  Below each mark something more is done, in this order (O2). */
typedef struct PgqWalSpace
{
	int64		free_bytes;			/* where the WAL is */
	int64		low_threshold;
	int64		very_low_threshold;
	int64		critical_threshold;
	int64		handover_threshold;		/* a leader gives its term to somebody else; 0 = never */
} PgqWalSpace;

/* From _PG_init in the postmaster. */
extern void pgq_wal_space_init(void);

/* From the worker, once a second: how fast WAL is written. */
extern void pgq_wal_rate_update(void);
extern void pgq_wal_space_get(PgqWalSpace *wal_space);

/* In how many seconds so much WAL will be written, by the last hour; PG_INT64_MAX = not known. */
extern int64 pgq_wal_secs_to_write(int64 bytes);

/* "in 9 hours"; false: not within a week. */
extern bool pgq_format_time_until(int64 seconds, char *buf, size_t size);

/* Is there no room for more WAL?  From the process that receives it. */
extern bool pgq_wal_disk_is_full(void);

/* What was written here, or received, ends there. */
extern XLogRecPtr pgq_wal_end_lsn(void);

#endif							/* PGQ_WAL_SPACE_H */
