/*
 * rows.c
 *	  A client that opens a new connection for each row that it writes, for test/perl/QuorumRows.pm.
 *
 * rows CONNINFO SQL FILE PAUSE
 *
 * $n in SQL is replaced by the row number.  For each row, FILE gets the line "<number> done|failed
 * <Unix time>".  Error messages go to standard error.  The client waits PAUSE milliseconds between
 * rows, and exits at the end of standard input.
 */
#include <libpq-fe.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static bool
write_row(const char *conninfo, const char *sql, int number)
{
	PGconn	   *conn = PQconnectdb(conninfo);
	PGresult   *result;
	char		text[1000] = "";
	bool		done;

	for (const char *at; (at = strstr(sql, "$n")) != NULL; sql = at + 2)
		snprintf(text + strlen(text), sizeof(text) - strlen(text), "%.*s%d", (int) (at - sql), sql, number);
	strncat(text, sql, sizeof(text) - strlen(text) - 1);
	result = PQexec(conn, text);
	done = PQresultStatus(result) == PGRES_COMMAND_OK;
	if (!done)
		fprintf(stderr, "%d: %s", number, PQerrorMessage(conn));
	PQclear(result);
	PQfinish(conn);
	return done;
}

int
main(int argc, char **argv)
{
	struct pollfd input = {STDIN_FILENO, POLLIN, 0};
	FILE	   *file = argc == 5 ? fopen(argv[3], "w") : NULL;

	if (file == NULL)
		return fprintf(stderr, "usage: rows CONNINFO SQL FILE PAUSE\n"), 2;
	setvbuf(file, NULL, _IOLBF, 0);
	for (int number = 1; poll(&input, 1, atoi(argv[4])) == 0; number++)
	{
		bool		done = write_row(argv[1], argv[2], number);
		struct timespec now;

		clock_gettime(CLOCK_REALTIME, &now);
		fprintf(file, "%d %s %.3f\n", number, done ? "done" : "failed", now.tv_sec + now.tv_nsec / 1e9);
	}
	return 0;
}
