/*
 * timing.h
 *	  The command's monotonic clock, and polling loops with a timeout.
 */
#ifndef PGQ_TIMING_H
#define PGQ_TIMING_H

#include "cli_common.h"

extern int64 monotonic_ms(void);

/* State of a polling loop: for (Retry retry = retry_for(...); retry_next(&retry);) */
typedef struct Retry
{
	int64		deadline;		/* in monotonic_ms() */
	int			interval_ms;
	bool		started;
} Retry;

extern Retry retry_for(int64 timeout_ms, int interval_ms);
extern bool retry_next(Retry *retry);

#endif							/* PGQ_TIMING_H */
