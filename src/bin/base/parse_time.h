/*
 * parse_time.h
 *	  Parse a point in time given on the command line.
 */
#ifndef PGQ_PARSE_TIME_H
#define PGQ_PARSE_TIME_H

#include "parallel_connect.h"

extern bool parse_time_argument(PGconn *conn, const char *text, int timeout_ms, double *epoch);

#endif							/* PGQ_PARSE_TIME_H */
