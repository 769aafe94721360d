/*
 * remote_query.h
 *	  Interruptible libpq connection and query with a deadline.
 */
#ifndef PGQ_REMOTE_QUERY_H
#define PGQ_REMOTE_QUERY_H

#include "postgres.h"

struct pg_conn;
struct pg_result;

extern struct pg_conn *pgq_remote_connect(const char *conninfo, uint64 deadline);
extern struct pg_conn *pgq_remote_complete_connect(struct pg_conn *conn, uint64 deadline,
												   bool (*is_canceled) (void));

extern struct pg_result *pgq_remote_query(struct pg_conn *conn, const char *sql, const char *param,
										  uint64 deadline);

/* A query on a connection of its own.  The caller sets the first two fields and zeroes the rest. */
typedef struct PgqRemoteRequest
{
	const char *conninfo;		/* NULL = do nothing */
	const char *sql;			/* NULL = only test that the port accepts a connection */
	char	   *value;			/* first value of the last result that has a row, or NULL */
	char	   *error;			/* libpq's message with the SQLSTATE, or NULL */
	struct pg_conn *conn;
} PgqRemoteRequest;

extern void pgq_remote_run_requests(PgqRemoteRequest *requests, int count, int timeout_ms);

extern const char *pgq_remote_error_cause(const char *message, int port);

#endif							/* PGQ_REMOTE_QUERY_H */
