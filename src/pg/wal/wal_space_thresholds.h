/*
 * wal_space_thresholds.h
 *	  Free disk space thresholds for WAL, and the WAL write rate.
 */
#ifndef PGQ_WAL_SPACE_THRESHOLDS_H
#define PGQ_WAL_SPACE_THRESHOLDS_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Free disk space and the thresholds that it is compared with, all in bytes.  The thresholds are
 * listed in the order in which a filling disk normally crosses them (rule O2).
 */
typedef struct PgqWalSpace
{
	int64		free_bytes;		/* on the file system of pg_wal, once all sessions have ended (rule
								 * O7) */
	int64		low_threshold;	/* standbys invalidate the slots of members that are down */
	int64		very_low_threshold;	/* the leader also invalidates slots of members that are down;
									 * standbys invalidate any slot */
	int64		critical_threshold;	/* the leader invalidates any slot that commits do not need */
	int64		handover_threshold;	/* the leader hands over to another member; 0 = never */
} PgqWalSpace;

extern void pgq_wal_space_register_shmem_and_ckpt_hook(void);

extern void pgq_wal_rate_update(void);
extern void pgq_wal_space_compute_thresholds(int64 disk_bytes, PgqWalSpace *wal_space);
extern void pgq_wal_space_publish_measurement(int64 free_bytes, int64 disk_bytes);
extern void pgq_wal_get_free_space_and_thresholds(PgqWalSpace *wal_space);
extern int64 pgq_wal_space_needed_to_receive(void);

extern int64 pgq_wal_estimate_secs_to_generate(int64 bytes);

extern bool pgq_format_time_until(int64 seconds, char *buf, size_t size);

extern bool pgq_wal_disk_is_full(void);

extern XLogRecPtr pgq_wal_end_lsn(void);

#endif							/* PGQ_WAL_SPACE_THRESHOLDS_H */
