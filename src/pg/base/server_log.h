/*
 * server_log.h
 *	  Keeps the log in the data directory from growing without end.
 */
#ifndef PGQ_SERVER_LOG_H
#define PGQ_SERVER_LOG_H

#include "postgres.h"

/* Now and then, from a process that may take its time. */
extern void pgq_server_log_rotate(void);

#endif							/* PGQ_SERVER_LOG_H */
