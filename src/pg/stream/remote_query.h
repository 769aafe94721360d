/*
 * remote_query.h
 *	  A session in another member, for a question that a process of this server waits for.
 */
#ifndef PGQ_REMOTE_QUERY_H
#define PGQ_REMOTE_QUERY_H

#include "postgres.h"

struct pg_conn;
struct pg_result;

/* Look at its status: it may have failed, or not be there in time (pgq_now_mono()). */
extern struct pg_conn *pgq_remote_connect(const char *conninfo, uint64 deadline);

/* value: of $1, or NULL.  The last result; NULL when there is no answer in time. */
extern struct pg_result *pgq_remote_query(struct pg_conn *conn, const char *sql, const char *param,
								 uint64 deadline);

#endif							/* PGQ_REMOTE_QUERY_H */
