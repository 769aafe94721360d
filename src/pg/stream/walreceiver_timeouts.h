/*
 * walreceiver_timeouts.h
 *	  Sleeps, timeouts and disk space checks for a process that receives WAL.
 */
#ifndef PGQ_WALRECEIVER_TIMEOUTS_H
#define PGQ_WALRECEIVER_TIMEOUTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/* Time limit for a connection to an upstream server, over all of its addresses. */
#define PGQ_STREAM_CONNECT_MS	5000

extern void pgq_stream_register_terminate_timeout(void);

extern void pgq_stream_sleep(long timeout_ms);

extern bool pgq_stream_has_disk_space(XLogRecPtr written);

extern void pgq_stream_wait_for_disk_space(QuorumTerm term);

extern void pgq_stream_set_terminate_timeout(int timeout_ms);

extern bool pgq_stream_terminate_timeout_fired(void);

extern pgsocket pgq_stream_always_readable_fd(void);

#endif							/* PGQ_WALRECEIVER_TIMEOUTS_H */
