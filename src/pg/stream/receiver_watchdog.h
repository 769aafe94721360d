/*
 * receiver_watchdog.h
 *	  Detect a WAL receiver that has stalled while it is connected.
 */
#ifndef PGQ_RECEIVER_WATCHDOG_H
#define PGQ_RECEIVER_WATCHDOG_H

#include "postgres.h"

extern void pgq_receiver_watchdog_reset(bool may_block);

extern void pgq_receiver_watchdog_check(void);

#endif							/* PGQ_RECEIVER_WATCHDOG_H */
