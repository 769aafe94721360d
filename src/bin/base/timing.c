/*
 * timing.c
 *	  The command's monotonic clocks, and polling loops with a timeout.
 */
#include "timing.h"

#include "portability/instr_time.h"

/*
 * Return the time in milliseconds on a monotonic clock, for timeouts.
 */
int64
monotonic_ms(void)
{
	instr_time	now;

	INSTR_TIME_SET_CURRENT(now);
	return (int64) INSTR_TIME_GET_MILLISEC(now);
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

/*
 * Return CLOCK_BOOTTIME in microseconds.  This clock is monotonic and keeps running while the host
 * is suspended, which matters for lease deadlines.
 */
uint64
boottime_us(void)
{
	struct timespec now;

	(void) clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint64) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}
