/*
 * stream_wait.h
 *	  In the walreceiver: waits that end.
 */
#ifndef PGQ_STREAM_WAIT_H
#define PGQ_STREAM_WAIT_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/* Once for each process. */
extern void pgq_stream_wait_init(void);

/* Until the latch is set, or for so long.  Does not return when this process is told to end. */
extern void pgq_stream_sleep(long timeout_ms);

/* Is there room behind what was written so far?  Cheap. */
extern bool pgq_stream_has_disk_space(XLogRecPtr written);

/* Returns when the disk has room for more WAL, or another leader is to be followed. */
extern void pgq_stream_wait_for_disk_space(QuorumTerm term);

/* End this process unless the limit is changed in time; 0 = no limit. */
extern void pgq_stream_set_timeout(int timeout_ms);

/* Did this process end for that? */
extern bool pgq_stream_timed_out(void);

/* For a caller that waits for a socket when there is nothing to wait for. */
extern pgsocket pgq_stream_always_readable_fd(void);

#endif							/* PGQ_STREAM_WAIT_H */
