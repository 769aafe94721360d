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

#define CONSOLE_TIMEOUT_MS		3000	/* for an answer of a console */
#define LOGIN_WAIT_MS		3000	/* for logins that are under way */
#define DRAIN_WAIT_MS			1000	/* for transactions; the leader gives them a second more */
#define ROUTE_TIMEOUT_MS			10000	/* until a way leads to the new leader */
#define SETTLE_MS		5000	/* ... and not through another member: two checks of HAProxy */
#define RESUME_TIMEOUT_MS		30000	/* for a console that cannot be reached */
#define MAX_PAUSE_MS			900000	/* for all that this program does meanwhile */
#define ROUTES_MAX		32

/* How a pgbouncer reaches its server, as seen from here. */
typedef struct Route
{
	char	   *host;
	char	   *port;
	char	   *user;
	char	   *password;
	char	   *database;
	bool		load_balanced;		/* something that looks for the leader listens there, no server */
} Route;

static const char *consoles[PGBOUNCERS_MAX];
static int	console_count;
static Route	routes[ROUTES_MAX];
static int	route_count;
static pid_t resumer_pid;
static int	resumer_pipe = -1;

static PGconn *
open_console(const char *conninfo)
{
	const char *keywords[] = {"connect_timeout", "fallback_application_name", "dbname", NULL};
	const char *values[] = {"3", "pg_quorum", psprintf("dbname=pgbouncer %s", conninfo), NULL};

	return PQconnectdbParams(keywords, values, 1);
}

/* Has the console answered by then? */
static bool
wait_for_console_response(PGconn *console, int64 deadline)
{
	while (PQisBusy(console) && monotonic_ms() < deadline && !interrupted())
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
run_console_command(PGconn *console, const char *sql)
{
	PGresult   *result = NULL;
	PGresult   *next;

	if (!PQsendQuery(console, sql) || !wait_for_console_response(console, monotonic_ms() + CONSOLE_TIMEOUT_MS))
		return NULL;
	while ((next = PQgetResult(console)) != NULL)
	{
		PQclear(result);
		result = next;
	}
	return result;
}

static PGresult *
run_show_command(PGconn *console, const char *sql)
{
	PGresult   *result = run_console_command(console, sql);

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
add_route(const PGconn *console, const PGconn *leader, const PGresult *databases, int row)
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
	for (int i = 0; i < route_count; i++)
	{
		if (strcmp(routes[i].host, host) == 0 && strcmp(routes[i].port, port) == 0)
			return;
	}
	if (route_count < ROUTES_MAX)
		routes[route_count++] = (Route) {pg_strdup(host), pg_strdup(port), pg_strdup(PQuser(role)),
		pg_strdup(PQpass(role)), pg_strdup(database), false};
}

/* Does the session end where the connection does?  By a socket of the server it has no address. */
static bool
is_direct_connection(PGconn *conn, const PGresult *row)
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
route_reaches_primary(const Route *route, bool no_proxy, bool *direct, char **reason)
{
	static const char sql[] =
		"SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.host(pg_catalog.inet_server_addr()),"
		" pg_catalog.inet_server_port()";
	const char *keywords[] = {"host", "port", "user", "password", "dbname", "connect_timeout",
	"fallback_application_name", no_proxy ? "options" : NULL, NULL};
	const char *values[] = {route->host, route->port, route->user, route->password, route->database, "2",
	"pg_quorum", "-c quorum.connect_to=here", NULL};
	PGconn	   *conn = PQconnectdbParams(keywords, values, 0);
	PGresult   *result = NULL;
	bool		leads = false;

	if (PQstatus(conn) != CONNECTION_OK)
		*reason = pg_strdup(PQerrorMessage(conn));
	else
	{
		result = query(conn, sql, 0, NULL, CONSOLE_TIMEOUT_MS, NULL, NULL);
		leads = PQresultStatus(result) == PGRES_TUPLES_OK && *PQgetvalue(result, 0, 0) == 'f';
		*direct = leads && is_direct_connection(conn, result);
		*reason = pg_strdup("it leads to a standby");
	}
	PQclear(result);
	PQfinish(conn);
	return leads;
}

/* Older members, and another pgbouncer on the way, refuse to be asked for themselves. */
static bool
probe_route(Route *route, char **reason)
{
	bool		direct;

	route->load_balanced = route_reaches_primary(route, true, &direct, reason) && !direct;
	return route->load_balanced || route_reaches_primary(route, false, &direct, reason);
}

static bool
discover_routes(const char *conninfo, const PGconn *leader)
{
	PGconn	   *console = open_console(conninfo);
	PGresult   *databases;
	int			known = route_count;
	char	   *reason;

	if (PQstatus(console) != CONNECTION_OK)
	{
		pg_log_error("could not connect to pgbouncer: %s", PQerrorMessage(console));
		pg_log_error_hint("The connection string of its admin console is such as \"host=pool1 port=6432 "
						  "user=admin\". The password comes from the password file.");
		PQfinish(console);
		return false;
	}
	databases = run_show_command(console, "SHOW DATABASES");
	for (int i = 0; databases != NULL && i < PQntuples(databases); i++)
		add_route(console, leader, databases, i);
	PQclear(databases);
	PQfinish(console);
	for (int i = known; databases != NULL && i < route_count; i++)
	{
		if (probe_route(&routes[i], &reason))
			continue;
		pg_log_error("the way of pgbouncer does not lead to the leader: host=%s port=%s",
					 routes[i].host, routes[i].port);
		pg_log_error_detail("%s", reason);
		pg_log_error_hint("Role \"%s\" must be accepted there, as pgbouncer continues when it finds "
						  "the new leader in that way.", routes[i].user);
		route_count = known;
		return false;
	}
	return databases != NULL;
}

/* Does the console refuse, and in these words? */
static bool
failed_with_message(const PGresult *result, const char *substring)
{
	return PQresultStatus(result) == PGRES_FATAL_ERROR &&
		strstr(PQresultErrorMessage(result), substring) != NULL;
}

/* One that does not answer is asked again: it may be that only the connection was lost. */
static bool
send_resume(const char *conninfo)
{
	int64		deadline = monotonic_ms() + RESUME_TIMEOUT_MS;
	bool		resumed;

	for (;;)
	{
		PGconn	   *console = open_console(conninfo);
		PGresult   *result = PQstatus(console) != CONNECTION_OK ? NULL :
			run_console_command(console, "RESUME");

		/* one that was started again is not paused */
		resumed = PQresultStatus(result) == PGRES_COMMAND_OK || failed_with_message(result, "not paused");
		PQclear(result);
		PQfinish(console);
		if (resumed)
			return true;
		if (monotonic_ms() >= deadline)
			return false;
		pg_usleep(100 * 1000);
	}
}

/*
 * Until the other end of the pipe is closed.  A byte is the number of a pgbouncer that others have
 * paused, or that refused: it is not resumed here.
 */
static void
wait_for_pipe_close(int pipe_fd, bool *skip_resume)
{
	struct pollfd end = {pipe_fd, POLLIN, 0};
	int64		deadline = monotonic_ms() + MAX_PAUSE_MS;
	unsigned char number;

	while (monotonic_ms() < deadline && poll(&end, 1, (int) (deadline - monotonic_ms())) > 0 &&
		   read(pipe_fd, &number, 1) == 1)
		skip_resume[number % PGBOUNCERS_MAX] = true;
}

static void
resumer_main(int pipe_fd)
{
	bool		skip_resume[PGBOUNCERS_MAX] = {false};
	int64		ended_at;
	int			failed = 0;
	bool		direct;
	char	   *reason;

	wait_for_pipe_close(pipe_fd, skip_resume);
	ended_at = monotonic_ms();
	for (int i = 0; i < route_count; i++)
	{
		while (!route_reaches_primary(&routes[i], routes[i].load_balanced && monotonic_ms() < ended_at + SETTLE_MS,
							&direct, &reason) && monotonic_ms() < ended_at + ROUTE_TIMEOUT_MS)
			pg_usleep(10 * 1000);
	}
	for (int i = 0; i < console_count; i++)
	{
		if (skip_resume[i] || send_resume(consoles[i]))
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
start_resumer(const PGconn *leader)
{
	int			ends[2];

	fflush(stdout);
	if (pipe(ends) != 0 || (resumer_pid = fork()) < 0)
		return refuse("could not start a process: %m", NULL);
	if (resumer_pid == 0)
	{
		(void) setsid();
		signal(SIGINT, SIG_IGN);
		signal(SIGTERM, SIG_IGN);
		signal(SIGHUP, SIG_IGN);
		close(ends[1]);
		if (leader != NULL)
			close(PQsocket(leader));
		resumer_main(ends[0]);
	}
	close(ends[0]);
	resumer_pipe = ends[1];
	return true;
}

/* pgbouncer would send away the clients that wait for a login that then fails. */
static bool
has_pending_server_logins(PGconn *console)
{
	PGresult   *pools = run_show_command(console, "SHOW POOLS");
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
check_pause_result(PGconn *console, unsigned char number)
{
	PGresult   *result = PQgetResult(console);
	bool		already_paused = failed_with_message(result, "already");
	bool		paused = already_paused || PQresultStatus(result) == PGRES_COMMAND_OK;

	if (!paused || already_paused)
		(void) !write(resumer_pipe, &number, 1);
	if (already_paused)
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
pgbouncer_pause_all(const char *const *conninfos, int count, PGconn *leader)
{
	static PGconn *opened[PGBOUNCERS_MAX]; /* until this program ends: PAUSE may still wait */
	int64		login_deadline = monotonic_ms() + LOGIN_WAIT_MS;
	int64		drain_deadline;
	bool		held = true;

	for (int i = 0; i < count; i++)
	{
		if (discover_routes(conninfos[i], leader))
			consoles[console_count++] = conninfos[i];
		else if (leader != NULL)
			return false;
	}
	if (console_count == 0 || !start_resumer(leader))
		return false;
	for (int i = 0; i < console_count; i++)
	{
		opened[i] = open_console(consoles[i]);
		while (PQstatus(opened[i]) == CONNECTION_OK && has_pending_server_logins(opened[i]) &&
			   monotonic_ms() < login_deadline && !interrupted())
			pg_usleep(10 * 1000);
		if (!PQsendQuery(opened[i], "PAUSE"))
			pg_log_warning("could not pause pgbouncer: %s", PQerrorMessage(opened[i]));
	}
	drain_deadline = monotonic_ms() + DRAIN_WAIT_MS;
	for (int i = 0; i < console_count; i++)
	{
		if (wait_for_console_response(opened[i], drain_deadline))
			held = check_pause_result(opened[i], (unsigned char) i) && held;
		else if (!interrupted())
			pg_log_info("transactions still run in a pgbouncer: the leader ends them");
	}
	return held && console_count == count && !interrupted();
}

bool
pgbouncer_resume_all(void)
{
	int			status = 0;

	if (resumer_pid <= 0)
		return true;
	close(resumer_pipe);
	while (waitpid(resumer_pid, &status, 0) < 0 && errno == EINTR)
		;
	resumer_pid = 0;
	return status == 0;
}
