/*
 * server_log_trim.h
 *	  Limit the size of server.log in the data directory.
 */
#ifndef PGQ_SERVER_LOG_TRIM_H
#define PGQ_SERVER_LOG_TRIM_H

#include "postgres.h"

extern void pgq_server_log_rotate_if_too_large(void);

#endif							/* PGQ_SERVER_LOG_TRIM_H */
