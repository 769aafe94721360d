/*
 * remote_query.c
 *	  Interruptible libpq connection and query with a deadline.
 *
 * Backends and background workers use these functions to query another member.  The blocking libpq
 * calls would wait indefinitely for a server that hangs, and could not be canceled.  Deadlines are
 * in the time base of pgq_now_mono().
 */
#include "postgres.h"

#include <poll.h>

#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"

#include "net/clock.h"
#include "remote_query.h"

#define CANCEL_POLL_MS	100		/* longest interval between two calls of is_canceled() */

/*
 * Wait until the connection's socket is ready for the given events, processing interrupts.  Returns
 * false at the deadline, if a background worker has been asked to shut down, or if the optional
 * is_canceled() returns true.
 */
static bool
wait_for_socket(PGconn *conn, int events, uint64 deadline, bool (*is_canceled) (void))
{
	uint64		now;

	while (!ShutdownRequestPending && (now = pgq_now_mono()) < deadline &&
		   (is_canceled == NULL || !is_canceled()))
	{
		long		wait_ms = is_canceled ? CANCEL_POLL_MS : (long) ((deadline - now) / 1000) + 1;
		int			happened = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT |
												 WL_EXIT_ON_PM_DEATH | events, PQsocket(conn),
												 wait_ms, PG_WAIT_EXTENSION);

		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (happened & events)
			return true;
	}
	return false;
}

/*
 * Complete a connection begun with PQconnectStart(), giving up at the deadline or when the optional
 * is_canceled() returns true.  Returns conn, which may be NULL.  The caller must check PQstatus()
 * for CONNECTION_OK and call PQfinish() in any case, unless an error is thrown.
 */
PGconn *
pgq_remote_complete_connect(PGconn *conn, uint64 deadline, bool (*is_canceled) (void))
{
	PG_TRY();
	{
		PostgresPollingStatusType status = PGRES_POLLING_WRITING;

		while (PQstatus(conn) != CONNECTION_BAD && status != PGRES_POLLING_OK &&
			   status != PGRES_POLLING_FAILED &&
			   wait_for_socket(conn, status == PGRES_POLLING_READING ? WL_SOCKET_READABLE :
							   WL_SOCKET_WRITEABLE, deadline, is_canceled))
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
 * Connect to another server, giving up at the deadline.  The caller must check PQstatus() for
 * CONNECTION_OK, and must call PQfinish() in any case.
 */
PGconn *
pgq_remote_connect(const char *conninfo, uint64 deadline)
{
	return pgq_remote_complete_connect(PQconnectStart(conninfo), deadline, NULL);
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
			if (!wait_for_socket(conn, WL_SOCKET_READABLE, deadline, NULL) || !PQconsumeInput(conn))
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

/* Close the request's connection and record the error, if any, unless the request has ended. */
static void
end_request(PgqRemoteRequest *request, const char *error)
{
	if (request->conn != NULL && error != NULL)
		request->error = pstrdup(error);
	PQfinish(request->conn);
	request->conn = NULL;
}

/* Take the next step of a request whose socket is ready.  Returns the poll() events to wait for. */
static short
advance_request(PgqRemoteRequest *request)
{
	PGconn	   *conn = request->conn;

	if (request->sql == NULL && PQstatus(conn) == CONNECTION_MADE)
		end_request(request, NULL);
	else if (PQstatus(conn) != CONNECTION_OK)
	{
		PostgresPollingStatusType status = PQconnectPoll(conn);

		if (status == PGRES_POLLING_FAILED ||
			(status == PGRES_POLLING_OK && !PQsendQuery(conn, request->sql)))
			end_request(request, PQerrorMessage(conn));
		return status == PGRES_POLLING_WRITING ? POLLOUT : POLLIN;
	}
	else if (!PQconsumeInput(conn))
		end_request(request, PQerrorMessage(conn));
	while (request->conn != NULL && !PQisBusy(conn))
	{
		PGresult   *result = PQgetResult(conn);

		if (PQntuples(result) > 0)
			request->value = pstrdup(PQgetvalue(result, 0, 0));
		if (result == NULL || PQresultStatus(result) == PGRES_FATAL_ERROR)
			end_request(request, result != NULL ? PQerrorMessage(conn) : NULL);
		PQclear(result);
	}
	return POLLIN;
}

/* Advance the requests until all have ended, the deadline has passed, or we must shut down. */
static void
drive_requests(PgqRemoteRequest *requests, int count, uint64 deadline)
{
	struct pollfd *sockets = palloc0(count * sizeof(*sockets));
	bool		pending = true;

	for (int i = 0; i < count; i++)
		sockets[i].events = POLLOUT;
	while (pending && !ShutdownRequestPending && pgq_now_mono() < deadline)
	{
		pending = false;
		for (int i = 0; i < count; i++)
		{
			if (sockets[i].revents != 0)
				sockets[i].events = advance_request(&requests[i]);
			sockets[i].fd = PQsocket(requests[i].conn);
			sockets[i].revents = 0;
			pending |= sockets[i].fd >= 0;
		}
		if (pending)
			(void) poll(sockets, count, CANCEL_POLL_MS);
		CHECK_FOR_INTERRUPTS();
	}
	pfree(sockets);
}

static void
end_open_requests(PgqRemoteRequest *requests, int count)
{
	for (int i = 0; i < count; i++)
		end_request(&requests[i], "the connection has timed out");
}

/*
 * Carry out all requests at once, each on a new connection.  The timeout starts when all host names
 * are resolved.  No connection stays open, even if an error is thrown.
 */
void
pgq_remote_run_requests(PgqRemoteRequest *requests, int count, int timeout_ms)
{
	PG_TRY();
	{
		for (PgqRemoteRequest *request = requests; request < requests + count; request++)
		{
			if (request->conninfo == NULL)
				continue;
			if ((request->conn = PQconnectStart(request->conninfo)) == NULL)
				elog(ERROR, "out of memory");
			(void) PQsetErrorVerbosity(request->conn, PQERRORS_VERBOSE);
			if (PQstatus(request->conn) == CONNECTION_BAD)
				end_request(request, PQerrorMessage(request->conn));
		}
		drive_requests(requests, count, pgq_now_mono() + timeout_ms * UINT64CONST(1000));
	}
	PG_CATCH();
	{
		end_open_requests(requests, count);
		PG_RE_THROW();
	}
	PG_END_TRY();
	end_open_requests(requests, count);
}

/*
 * Skip libpq's "connection to server at ..., port N failed: " in a message, if it is there.  libpq
 * uses the server's language.  Every translation contains the port, and ends with a colon.
 */
const char *
pgq_remote_error_cause(const char *message, int port)
{
	const char *end = strstr(message, ": ");
	const char *found;
	char		digits[16];

	snprintf(digits, sizeof(digits), "%d", port);
	found = strstr(message, digits);
	return end != NULL && found != NULL && found < end ? end + strlen(": ") : message;
}
