/*
 * timing.c
 *	  The command's monotonic clock, and polling loops with a timeout.
 */
#include "timing.h"

/*
 * Return the time in milliseconds on a monotonic clock, for timeouts.
 */
int64
monotonic_ms(void)
{
	return (int64) (pgq_now_mono() / 1000);
}

/* Prepare to make an attempt every interval_ms, for timeout_ms from now. */
Retry
retry_for(int64 timeout_ms, int interval_ms)
{
	return (Retry) {monotonic_ms() + timeout_ms, interval_ms, false};
}

/*
 * Return true if another attempt should be made, after sleeping unless it is the first.  Returns
 * false after the timeout or an interrupt, so cleanup that must finish cannot use this.
 */
bool
retry_next(Retry *retry)
{
	if (retry->started && !interrupted())
	{
		if (monotonic_ms() >= retry->deadline)
			return false;
		pg_usleep(retry->interval_ms * 1000L);
	}
	retry->started = true;
	return !interrupted();
}
