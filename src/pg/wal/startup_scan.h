/*
 * startup_scan.h
 *	  Find the end of the local WAL after a restart, without replaying it.
 */
#ifndef PGQ_STARTUP_SCAN_H
#define PGQ_STARTUP_SCAN_H

#include "postgres.h"

#include "core/quorum_types.h"

extern const char *pgq_startup_scan(QuorumWalPos *end, QuorumWalPos *needed);

#endif							/* PGQ_STARTUP_SCAN_H */
