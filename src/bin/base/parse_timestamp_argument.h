/*
 * parse_timestamp_argument.h
 *	  Parse a point in time given on the command line.
 */
#ifndef PGQ_PARSE_TIMESTAMP_ARGUMENT_H
#define PGQ_PARSE_TIMESTAMP_ARGUMENT_H

#include "parallel_query.h"

extern bool parse_time_argument(PGconn *conn, const char *text, int timeout_ms, double *epoch);

#endif							/* PGQ_PARSE_TIMESTAMP_ARGUMENT_H */
