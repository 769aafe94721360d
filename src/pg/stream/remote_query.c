/*
 * remote_query.c
 *	  Interruptible libpq connection and query with a deadline.
 *
 * Backends and background workers use these functions to query another member.  The blocking libpq
 * calls would wait indefinitely for a server that hangs, and could not be canceled.  Deadlines are
 * in the time base of pgq_now_mono().
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"

#include "net/clock.h"
#include "remote_query.h"

/*
 * Wait until the connection's socket is ready for the given events, processing interrupts.  Returns
 * false at the deadline, or if a background worker has been asked to shut down.
 */
static bool
wait_for_socket(PGconn *conn, int events, uint64 deadline)
{
	while (!ShutdownRequestPending && pgq_now_mono() < deadline)
	{
		int			happened = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT |
												 WL_EXIT_ON_PM_DEATH | events, PQsocket(conn),
												 (long) ((deadline - pgq_now_mono()) / 1000) + 1,
												 PG_WAIT_EXTENSION);

		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (happened & events)
			return true;
	}
	return false;
}

/*
 * Connect to another server, giving up at the deadline.  The caller must check PQstatus() for
 * CONNECTION_OK, because the connection may have failed or timed out, and must call PQfinish() in
 * any case.
 */
PGconn *
pgq_remote_connect(const char *conninfo, uint64 deadline)
{
	PGconn	   *conn = PQconnectStart(conninfo);
	PostgresPollingStatusType status = PGRES_POLLING_WRITING;

	PG_TRY();
	{
		while (conn != NULL && PQstatus(conn) != CONNECTION_BAD && status != PGRES_POLLING_OK &&
			   status != PGRES_POLLING_FAILED &&
			   wait_for_socket(conn, status == PGRES_POLLING_READING ? WL_SOCKET_READABLE :
							   WL_SOCKET_WRITEABLE, deadline))
			status = PQconnectPoll(conn);
	}
	PG_CATCH();
	{
		PQfinish(conn);
		PG_RE_THROW();
	}
	PG_END_TRY();
	return conn;
}

/*
 * Run a query and return its last result, which the caller must PQclear().  param is the value of
 * the only parameter, or NULL if the query has none.  Returns NULL if the connection fails or there
 * is no complete response by the deadline.
 */
PGresult *
pgq_remote_query(PGconn *conn, const char *sql, const char *param, uint64 deadline)
{
	PGresult   *last = NULL;
	PGresult   *result;

	/*
	 * Without a parameter, use the simple query protocol: replication connections support no other.
	 */
	if (param == NULL ? !PQsendQuery(conn, sql) :
		!PQsendQueryParams(conn, sql, 1, NULL, &param, NULL, NULL, 0))
		return NULL;
	for (;;)
	{
		while (PQisBusy(conn))
		{
			if (!wait_for_socket(conn, WL_SOCKET_READABLE, deadline) || !PQconsumeInput(conn))
			{
				PQclear(last);
				return NULL;
			}
		}
		result = PQgetResult(conn);
		if (result == NULL)
			return last;
		PQclear(last);
		last = result;
	}
}
