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
wait_for(PGconn *conn, int events, uint64 until)
{
	while (!ShutdownRequestPending && pgq_now_mono() < until)
	{
		int			happened = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT |
												 WL_EXIT_ON_PM_DEATH | events, PQsocket(conn),
												 (long) ((until - pgq_now_mono()) / 1000) + 1,
												 PG_WAIT_EXTENSION);

		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (happened & events)
			return true;
	}
	return false;
}

PGconn *
pgq_ask_connect(const char *conninfo, uint64 until)
{
	PGconn	   *conn = PQconnectStart(conninfo);
	PostgresPollingStatusType status = PGRES_POLLING_WRITING;

	PG_TRY();
	{
		while (conn != NULL && PQstatus(conn) != CONNECTION_BAD && status != PGRES_POLLING_OK &&
			   status != PGRES_POLLING_FAILED &&
			   wait_for(conn, status == PGRES_POLLING_READING ? WL_SOCKET_READABLE :
						WL_SOCKET_WRITEABLE, until))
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
pgq_ask(PGconn *conn, const char *sql, const char *value, uint64 until)
{
	PGresult   *last = NULL;
	PGresult   *result;

	/* commands of a replication connection know no other protocol */
	if (value == NULL ? !PQsendQuery(conn, sql) :
		!PQsendQueryParams(conn, sql, 1, NULL, &value, NULL, NULL, 0))
		return NULL;
	for (;;)
	{
		while (PQisBusy(conn))
		{
			if (!wait_for(conn, WL_SOCKET_READABLE, until) || !PQconsumeInput(conn))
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
