/*
 * pool.c
 *	  Run clients with short transactions, and report the errors that they see when the leader
 *	  changes.
 *
 * pool CLIENTS tests|trusts|connects [PAUSE] <CONNINFO
 *
 * With "tests" and "trusts", each client keeps its session, as with a connection pool.  "tests"
 * validates the session with SELECT 1 before each transaction, and reconnects if that fails.
 * "connects" opens a new session for each transaction.  PAUSE is the delay between transactions in
 * milliseconds.  The clients exit at the end of standard input.
 *
 * Output lines, with times in milliseconds since the Unix epoch:
 *	  <client> failed <time> <port> <statement> <SQLSTATE>	statements are numbered from 1
 *	  <client> refused <time> <why>		a connection attempt failed, and will be retried
 *	  <client> moved <time> <port>		the client has changed servers; <time> is when it sent its
 *										last successful statement to the old <port>
 *	  <client> mixed <time> <answer>	a result belongs to another query or client
 *	  <client> did <transactions>		total, printed at exit
 */
#include <libpq-fe.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define CLIENTS_MAX 1000
#define PAUSE_MS 50				/* default delay between transactions */
#define PAUSE_CONNECTS_MS 300	/* default delay in "connects" mode */

static const char *const statements[] = {
	"BEGIN; INSERT INTO pooled VALUES (1)",
	NULL,						/* replaced by the query from own_question() */
	"UPDATE pooled SET id = 2 WHERE false",
	"COMMIT",
};

static int	number;
static PGconn *conn;
static char port[16];			/* port of the server that answered last */
static double sent_at;			/* when the last successful statement was sent */
static char told[6];			/* SQLSTATE with which the server has ended the idle session */
static char answer[64];			/* the last value that a server has sent */

static double
now(void)
{
	struct timespec t;

	clock_gettime(CLOCK_REALTIME, &t);
	return t.tv_sec * 1000.0 + t.tv_nsec / 1e6;
}

static bool
input_ended(int wait_ms)
{
	struct pollfd input = {STDIN_FILENO, POLLIN, 0};
	char		c;

	return poll(&input, 1, wait_ms) > 0 && read(STDIN_FILENO, &c, 1) <= 0;
}

/* Record the SQLSTATE of a FATAL error on an idle session, which libpq delivers as a notice. */
static void
on_notice(void *arg, const PGresult *result)
{
	const char *code = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *severity = PQresultErrorField(result, PG_DIAG_SEVERITY_NONLOCALIZED);

	(void) arg;
	if (code != NULL && severity != NULL && strcmp(severity, "FATAL") == 0)
		snprintf(told, sizeof(told), "%s", code);
}

static void
connect_again(void)
{
	PQreset(conn);
	if (PQstatus(conn) != CONNECTION_OK)
	{
		char		why[2000];

		snprintf(why, sizeof(why), "%s", PQerrorMessage(conn));
		for (char *end = why; (end = strchr(end, '\n')) != NULL;)
			*end = ' ';
		printf("%d refused %.3f %s\n", number, now(), why);
	}
	told[0] = '\0';
}

/*
 * Run a statement.  Returns NULL on success, otherwise the first SQLSTATE, or "" if the connection
 * was lost without one.  PQexec() would return only the last error, the loss of the connection.
 */
static const char *
run(const char *sql)
{
	static char state[6];
	double		begin = now();
	bool		done = PQsendQuery(conn, sql) != 0;
	PGresult   *result;

	state[0] = '\0';
	while ((result = PQgetResult(conn)) != NULL)
	{
		const char *code = PQresultErrorField(result, PG_DIAG_SQLSTATE);

		done = done && (PQresultStatus(result) == PGRES_COMMAND_OK || PQresultStatus(result) == PGRES_TUPLES_OK);
		if (code != NULL && state[0] == '\0')
			snprintf(state, sizeof(state), "%s", code);
		if (PQntuples(result) > 0)
			snprintf(answer, sizeof(answer), "%s", PQgetvalue(result, 0, 0));
		PQclear(result);
	}
	if (!done && state[0] == '\0')
		snprintf(state, sizeof(state), "%s", told);
	if (!done)
		return state;
	if (strcmp(port, PQport(conn)) != 0)
	{
		if (port[0] != '\0')
			printf("%d moved %.3f %s\n", number, sent_at, port);
		snprintf(port, sizeof(port), "%s", PQport(conn));
	}
	sent_at = begin;
	return NULL;
}

/*
 * Build a query whose result is unique to this client and transaction, to detect mixed-up results.
 */
static const char *
own_question(long asked, char *expected, size_t size)
{
	static char sql[100];

	snprintf(expected, size, "%s %ld", getenv("PGAPPNAME"), asked);
	snprintf(sql, sizeof(sql), "SELECT current_setting('application_name') || ' %ld'", asked);
	return sql;
}

static void
transaction(long *done)
{
	static long asked = 0;
	char		expected[64];
	const char *question = own_question(++asked, expected, sizeof(expected));

	for (int i = 0; i < (int) (sizeof(statements) / sizeof(*statements)); i++)
	{
		const char *state = run(statements[i] != NULL ? statements[i] : question);

		if (state == NULL && statements[i] == NULL && strcmp(answer, expected) != 0)
			printf("%d mixed %.3f %s\n", number, now(), answer);
		if (state == NULL)
			continue;
		printf("%d failed %.3f %s %d %s\n", number, now(), PQport(conn), i + 1, state[0] != '\0' ? state : "lost");
		connect_again();
		return;
	}
	(*done)++;
}

static int
client(const char *conninfo, const char *kind, int pause_ms)
{
	bool		tests = strcmp(kind, "tests") == 0;
	bool		connects = strcmp(kind, "connects") == 0;
	long		done = 0;
	char		name[32];

	snprintf(name, sizeof(name), "%.20s %d", getenv("PGAPPNAME") ? getenv("PGAPPNAME") : "client", number);
	setenv("PGAPPNAME", name, 1);
	conn = PQconnectdb(conninfo);
	PQsetNoticeReceiver(conn, on_notice, NULL);
	if (pause_ms < 0)
		pause_ms = connects ? PAUSE_CONNECTS_MS : PAUSE_MS;
	while (!input_ended(pause_ms))
	{
		if (connects)
			connect_again();
		if (PQstatus(conn) != CONNECTION_OK || (tests && run("SELECT 1") != NULL))
			connect_again();
		else
			transaction(&done);
	}
	printf("%d did %ld\n", number, done);
	return 0;
}

int
main(int argc, char **argv)
{
	static char conninfo[8192];
	int			count = argc == 3 || argc == 4 ? atoi(argv[1]) : 0;
	size_t		length = 0;

	/* Read the connection string without stdio, which would buffer input beyond the first line. */
	while (length < sizeof(conninfo) - 1 && read(STDIN_FILENO, conninfo + length, 1) == 1 && conninfo[length] != '\n')
		length++;
	conninfo[length] = '\0';
	if (count < 1 || count > CLIENTS_MAX || length == 0)
		return fprintf(stderr, "usage: pool CLIENTS tests|trusts|connects [PAUSE] <CONNINFO\n"), 2;
	setvbuf(stdout, NULL, _IOLBF, 0);
	for (number = 1; number <= count; number++)
	{
		if (fork() == 0)
			return client(conninfo, argv[2], argc == 4 ? atoi(argv[3]) : -1);
	}
	while (wait(NULL) > 0)
		;
	return 0;
}
