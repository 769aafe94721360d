/*
 * parse_time.h
 *	  A moment as people type it.
 */
#ifndef PGQ_PARSE_TIME_H
#define PGQ_PARSE_TIME_H

#include "connect.h"

/*
 * Seconds since 1970 of "10:42", "8 hours" (ago), "yesterday" or "2026-12-21 22:00", in the time zone
 * of this host.  False with a message: it is none.
 */
extern bool parse_time_argument(PGconn *conn, const char *text, int timeout_ms, double *epoch);

#endif							/* PGQ_PARSE_TIME_H */
