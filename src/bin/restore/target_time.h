/*
 * target_time.h
 *	  Has PostgreSQL read a time as people write it.
 */
#ifndef PGQ_TARGET_TIME_H
#define PGQ_TARGET_TIME_H

#include "bin/base/command.h"

/* Would a server take it for recovery_target_time, whatever its settings are? */
extern bool target_time_is_valid(const char *text);

/*
 * The moment in UTC, as pg_waldump prints it, but without the zone: 2026-12-31 22:59:00.000000.
 * The settings, each NAME=VALUE, up to NULL, are those that the reading depends on.  A server is
 * made for the question, in a new directory of that name, and removed.  NULL with a message when
 * it is no time.
 */
extern char *target_time_to_utc(const char *text, const char *const *settings, const char *directory);

/* So many seconds before such a moment. */
extern char *target_time_subtract_seconds(const char *timestamp, int seconds);

#endif							/* PGQ_TARGET_TIME_H */
