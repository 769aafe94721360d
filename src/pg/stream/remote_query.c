/*
 * remote_query.c
 *	  A session in another member, for a question that a process of this server waits for.
 *
 * libpq alone would wait for a server that stands still, and could not be cancelled.
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"

#include "net/clock.h"
#include "remote_query.h"

/* False when it is time, or a background worker has to end. */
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

PGresult *
pgq_remote_query(PGconn *conn, const char *sql, const char *param, uint64 deadline)
{
	PGresult   *last = NULL;
	PGresult   *result;

	/* commands of a replication connection know no other protocol */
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
