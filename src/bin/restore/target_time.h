/*
 * target_time.h
 *	  Let PostgreSQL parse a recovery target time.
 */
#ifndef PGQ_TARGET_TIME_H
#define PGQ_TARGET_TIME_H

#include "bin/base/cli_common.h"

extern bool target_time_is_valid(const char *text);

extern char *target_time_to_utc(const char *text, const char *const *settings,
								const char *directory);

extern char *target_time_subtract_seconds(const char *timestamp, int seconds);

#endif							/* PGQ_TARGET_TIME_H */
