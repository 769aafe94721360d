/*
 * pgbouncer_pause.c
 *	  Stops pgbouncer while the leader changes: its clients wait, and see no error.
 *
 * PAUSE lets transactions end, then keeps what clients ask until RESUME.  pgbouncer would wait for
 * that for ever.  So a process of its own sends it, the keeper: when this program says so or ends,
 * however it ends, and after a limit.
 *
 * pgbouncer does not look for the leader: something between them does, mostly HAProxy.  If it logs
 * in where nobody leads yet, its clients get the error.  So the keeper tries its way first.
 *
 * Where members pass sessions on (quorum.connect_to), the old leader leads there as well.  But
 * HAProxy ends what goes through it as soon as it has seen that this one does not lead any more.
 */
#include "admin_call.h"

#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#define CONSOLE_MS		3000	/* for an answer of a console */
#define LOGIN_MS		3000	/* for logins that are under way */
#define REST_MS			1000	/* for transactions; the leader gives them a second more */
#define WAY_MS			10000	/* until a way leads to the new leader */
#define SETTLE_MS		5000	/* ... and not through another member: two checks of HAProxy */
#define RESUME_MS		30000	/* for a console that cannot be reached */
#define KEEP_MS			900000	/* for all that this program does meanwhile */
#define WAYS_MAX		32

/* How a pgbouncer reaches its server, as seen from here. */
typedef struct Way
{
	char	   *host;
	char	   *port;
	char	   *user;
	char	   *password;
	char	   *database;
	bool		searches;		/* something that looks for the leader listens there, no server */
} Way;

static const char *consoles[POOLERS_MAX];
static int	console_count;
static Way	ways[WAYS_MAX];
static int	way_count;
static pid_t keeper;
static int	keeper_pipe = -1;

static PGconn *
open_console(const char *conninfo)
{
	const char *keywords[] = {"connect_timeout", "fallback_application_name", "dbname", NULL};
	const char *values[] = {"3", "pg_quorum", psprintf("dbname=pgbouncer %s", conninfo), NULL};

	return PQconnectdbParams(keywords, values, 1);
}

/* Has the console answered by then? */
static bool
answers(PGconn *console, int64 give_up_at)
{
	while (PQisBusy(console) && monotonic_ms() < give_up_at && !interrupted())
	{
		struct pollfd line = {PQsocket(console), POLLIN, 0};

		(void) poll(&line, 1, 20);
		if (!PQconsumeInput(console))
			return false;
	}
	return !PQisBusy(console);
}

/* The console knows no other protocol than that of PQsendQuery().  NULL: no answer. */
static PGresult *
ask_console(PGconn *console, const char *sql)
{
	PGresult   *result = NULL;
	PGresult   *next;

	if (!PQsendQuery(console, sql) || !answers(console, monotonic_ms() + CONSOLE_MS))
		return NULL;
	while ((next = PQgetResult(console)) != NULL)
	{
		PQclear(result);
		result = next;
	}
	return result;
}

static PGresult *
show(PGconn *console, const char *sql)
{
	PGresult   *result = ask_console(console, sql);

	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		return result;
	if (result != NULL)
		report_sql_error(result);
	else
		pg_log_error("pgbouncer does not answer: %s", PQerrorMessage(console));
	PQclear(result);
	return NULL;
}

static bool
is_loopback(const char *host)
{
	return strcmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 ||
		strcmp(host, "::1") == 0;
}

/*
 * An address of pgbouncer's own host is another one from here.  Without a leader the role is that
 * of the console.
 */
static void
add_way(const PGconn *console, const PGconn *leader, const PGresult *databases, int row)
{
	const PGconn *role = leader != NULL ? leader : console;
	const char *host = result_field(databases, row, "host");
	const char *port = result_field(databases, row, "port");
	const char *database = leader != NULL ? PQdb(leader) : result_field(databases, row, "database");
	const char *address = PQhostaddr(console);

	if (host == NULL || host[0] == '\0' || port == NULL)
		return;

	if (is_loopback(host) && address != NULL && address[0] != '\0')
		host = address;
	for (int i = 0; i < way_count; i++)
	{
		if (strcmp(ways[i].host, host) == 0 && strcmp(ways[i].port, port) == 0)
			return;
	}
	if (way_count < WAYS_MAX)
		ways[way_count++] = (Way) {pg_strdup(host), pg_strdup(port), pg_strdup(PQuser(role)),
		pg_strdup(PQpass(role)), pg_strdup(database), false};
}

/* Does the session end where the connection does?  By a socket of the server it has no address. */
static bool
is_direct(PGconn *conn, const PGresult *row)
{
	const char *address = PQhostaddr(conn);

	return PQgetisnull(row, 0, 1) ||
		(address != NULL && strcmp(address, PQgetvalue(row, 0, 1)) == 0 &&
		 strcmp(PQport(conn), PQgetvalue(row, 0, 2)) == 0);
}

/*
 * Does it lead to a server that takes writes?  If not, *why tells what is there.  itself: to no
 * other one than the member that is reached.
 */
static bool
leads_there(const Way *way, bool itself, bool *direct, char **why)
{
	static const char sql[] =
		"SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.host(pg_catalog.inet_server_addr()),"
		" pg_catalog.inet_server_port()";
	const char *keywords[] = {"host", "port", "user", "password", "dbname", "connect_timeout",
	"fallback_application_name", itself ? "options" : NULL, NULL};
	const char *values[] = {way->host, way->port, way->user, way->password, way->database, "2",
	"pg_quorum", "-c quorum.connect_to=here", NULL};
	PGconn	   *conn = PQconnectdbParams(keywords, values, 0);
	PGresult   *result = NULL;
	bool		leads = false;

	if (PQstatus(conn) != CONNECTION_OK)
		*why = pg_strdup(PQerrorMessage(conn));
	else
	{
		result = query(conn, sql, 0, NULL, CONSOLE_MS, NULL, NULL);
		leads = PQresultStatus(result) == PGRES_TUPLES_OK && *PQgetvalue(result, 0, 0) == 'f';
		*direct = leads && is_direct(conn, result);
		*why = pg_strdup("it leads to a standby");
	}
	PQclear(result);
	PQfinish(conn);
	return leads;
}

/* Older members, and another pgbouncer on the way, refuse to be asked for themselves. */
static bool
learn_way(Way *way, char **why)
{
	bool		direct;

	way->searches = leads_there(way, true, &direct, why) && !direct;
	return way->searches || leads_there(way, false, &direct, why);
}

static bool
learn_ways(const char *conninfo, const PGconn *leader)
{
	PGconn	   *console = open_console(conninfo);
	PGresult   *databases;
	int			known = way_count;
	char	   *why;

	if (PQstatus(console) != CONNECTION_OK)
	{
		pg_log_error("could not connect to pgbouncer: %s", PQerrorMessage(console));
		pg_log_error_hint("The connection string of its admin console is such as \"host=pool1 port=6432 "
						  "user=admin\". The password comes from the password file.");
		PQfinish(console);
		return false;
	}
	databases = show(console, "SHOW DATABASES");
	for (int i = 0; databases != NULL && i < PQntuples(databases); i++)
		add_way(console, leader, databases, i);
	PQclear(databases);
	PQfinish(console);
	for (int i = known; databases != NULL && i < way_count; i++)
	{
		if (learn_way(&ways[i], &why))
			continue;
		pg_log_error("the way of pgbouncer does not lead to the leader: host=%s port=%s",
					 ways[i].host, ways[i].port);
		pg_log_error_detail("%s", why);
		pg_log_error_hint("Role \"%s\" must be accepted there, as pgbouncer continues when it finds "
						  "the new leader in that way.", ways[i].user);
		way_count = known;
		return false;
	}
	return databases != NULL;
}

/* Does the console refuse, and in these words? */
static bool
refuses(const PGresult *result, const char *words)
{
	return PQresultStatus(result) == PGRES_FATAL_ERROR &&
		strstr(PQresultErrorMessage(result), words) != NULL;
}

/* One that does not answer is asked again: it may be that only the connection was lost. */
static bool
resume(const char *conninfo)
{
	int64		give_up_at = monotonic_ms() + RESUME_MS;
	bool		resumed;

	for (;;)
	{
		PGconn	   *console = open_console(conninfo);
		PGresult   *result = PQstatus(console) != CONNECTION_OK ? NULL :
			ask_console(console, "RESUME");

		/* one that was started again is not paused */
		resumed = PQresultStatus(result) == PGRES_COMMAND_OK || refuses(result, "not paused");
		PQclear(result);
		PQfinish(console);
		if (resumed)
			return true;
		if (monotonic_ms() >= give_up_at)
			return false;
		pg_usleep(100 * 1000);
	}
}

/*
 * Until the other end of the pipe is closed.  A byte is the number of a pgbouncer that others have
 * paused, or that refused: it is not resumed here.
 */
static void
wait_for_end(int until, bool *others)
{
	struct pollfd end = {until, POLLIN, 0};
	int64		give_up_at = monotonic_ms() + KEEP_MS;
	unsigned char number;

	while (monotonic_ms() < give_up_at && poll(&end, 1, (int) (give_up_at - monotonic_ms())) > 0 &&
		   read(until, &number, 1) == 1)
		others[number % POOLERS_MAX] = true;
}

static void
keep(int until)
{
	bool		others[POOLERS_MAX] = {false};
	int64		ended_at;
	int			failed = 0;
	bool		direct;
	char	   *why;

	wait_for_end(until, others);
	ended_at = monotonic_ms();
	for (int i = 0; i < way_count; i++)
	{
		while (!leads_there(&ways[i], ways[i].searches && monotonic_ms() < ended_at + SETTLE_MS,
							&direct, &why) && monotonic_ms() < ended_at + WAY_MS)
			pg_usleep(10 * 1000);
	}
	for (int i = 0; i < console_count; i++)
	{
		if (others[i] || resume(consoles[i]))
			continue;
		pg_log_error("could not resume pgbouncer: %s", consoles[i]);
		pg_log_error_hint("Its clients wait. Run RESUME in its admin console.");
		failed++;
	}
	fflush(stderr);
	_exit(failed);
}

/* What ends this program from a terminal or a service manager shall not end the keeper. */
static bool
start_keeper(const PGconn *leader)
{
	int			ends[2];

	fflush(stdout);
	if (pipe(ends) != 0 || (keeper = fork()) < 0)
		return refuse("could not start a process: %m", NULL);
	if (keeper == 0)
	{
		(void) setsid();
		signal(SIGINT, SIG_IGN);
		signal(SIGTERM, SIG_IGN);
		signal(SIGHUP, SIG_IGN);
		close(ends[1]);
		if (leader != NULL)
			close(PQsocket(leader));
		keep(ends[0]);
	}
	close(ends[0]);
	keeper_pipe = ends[1];
	return true;
}

/* pgbouncer would send away the clients that wait for a login that then fails. */
static bool
logs_in(PGconn *console)
{
	PGresult   *pools = show(console, "SHOW POOLS");
	bool		found = false;

	for (int i = 0; pools != NULL && i < PQntuples(pools); i++)
	{
		const char *count = result_field(pools, i, "sv_login");

		found = found || (count != NULL && atoi(count) > 0);
	}
	PQclear(pools);
	return found;
}

/* What the console says to PAUSE, when it has answered.  False: clients are not held. */
static bool
is_paused(PGconn *console, unsigned char number)
{
	PGresult   *result = PQgetResult(console);
	bool		before = refuses(result, "already");
	bool		paused = before || PQresultStatus(result) == PGRES_COMMAND_OK;

	if (!paused || before)
		(void) !write(keeper_pipe, &number, 1);
	if (before)
		pg_log_info("a pgbouncer was paused already, and stays so: %s", consoles[number]);
	else if (!paused)
	{
		pg_log_error("could not pause pgbouncer: %s", result != NULL ?
					 PQresultErrorMessage(result) : PQerrorMessage(console));
		pg_log_error_hint("The user of its admin console must be in admin_users.");
	}
	PQclear(result);
	return paused;
}

bool
poolers_pause(const char *const *conninfos, int count, PGconn *leader)
{
	static PGconn *opened[POOLERS_MAX]; /* until this program ends: PAUSE may still wait */
	int64		login_until = monotonic_ms() + LOGIN_MS;
	int64		rest_until;
	bool		held = true;

	for (int i = 0; i < count; i++)
	{
		if (learn_ways(conninfos[i], leader))
			consoles[console_count++] = conninfos[i];
		else if (leader != NULL)
			return false;
	}
	if (console_count == 0 || !start_keeper(leader))
		return false;
	for (int i = 0; i < console_count; i++)
	{
		opened[i] = open_console(consoles[i]);
		while (PQstatus(opened[i]) == CONNECTION_OK && logs_in(opened[i]) &&
			   monotonic_ms() < login_until && !interrupted())
			pg_usleep(10 * 1000);
		if (!PQsendQuery(opened[i], "PAUSE"))
			pg_log_warning("could not pause pgbouncer: %s", PQerrorMessage(opened[i]));
	}
	rest_until = monotonic_ms() + REST_MS;
	for (int i = 0; i < console_count; i++)
	{
		if (answers(opened[i], rest_until))
			held = is_paused(opened[i], (unsigned char) i) && held;
		else if (!interrupted())
			pg_log_info("transactions still run in a pgbouncer: the leader ends them");
	}
	return held && console_count == count && !interrupted();
}

bool
poolers_resume(void)
{
	int			status = 0;

	if (keeper <= 0)
		return true;
	close(keeper_pipe);
	while (waitpid(keeper, &status, 0) < 0 && errno == EINTR)
		;
	keeper = 0;
	return status == 0;
}
