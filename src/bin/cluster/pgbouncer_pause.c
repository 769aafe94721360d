/*
 * pgbouncer_pause.c
 *	  Pause PgBouncer during a switchover, so that its clients wait instead of getting errors.
 *
 * PAUSE lets running transactions finish and then queues client queries until RESUME, with no time
 * limit.  RESUME is therefore sent by a separate process, the resumer.  It acts when this program
 * tells it to or exits for any reason, and at the latest after MAX_PAUSE_MS.
 *
 * PgBouncer does not look for the leader itself; a load balancer behind it does, usually HAProxy.
 * If PgBouncer logs in to a server that is not the leader yet, its clients get the error.  So
 * before resuming, the resumer waits until each route (a server address in PgBouncer's
 * configuration) leads to the primary.  Routes that did not lead to a primary before the pause,
 * such as those of a pool for readers, are ignored.
 *
 * If members forward sessions (quorum.connect_to), a route through the old leader reaches the
 * primary too.  But HAProxy closes those connections as soon as it notices the leader change, so we
 * first wait for a route that needs no forwarding.
 *
 * Used by "pg_quorum switchover --pause" and "pg_quorum pgbouncer".
 */
#include "admin_function_call.h"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include "bin/host/member_config_files.h"

#define CONSOLE_TIMEOUT_MS	3000	/* for a response from an admin console */
#define LOGIN_WAIT_MS		3000	/* for server logins in progress to finish before PAUSE */
#define DRAIN_WAIT_MS		1000	/* for running transactions; the leader allows another second */
#define ROUTE_TIMEOUT_MS	10000	/* for PgBouncer's server addresses to lead to the new leader */
#define SETTLE_MS			5000	/* for a load balancer to reach the new leader itself, not
									 * through a forwarding member: two HAProxy checks */
#define RESUME_TIMEOUT_MS	30000	/* how long to retry an unreachable admin console */
#define MAX_PAUSE_MS		900000	/* resume after this long even if the parent still runs */
#define ROUTES_MAX			32

/* A server address that PgBouncer connects to, and the credentials with which we test it. */
typedef struct Route
{
	char	   *host;
	char	   *port;
	char	   *user;
	char	   *password;
	char	   *database;
	bool		load_balanced;	/* the address is a load balancer, not a PostgreSQL server */
	bool		to_primary;		/* it led to a primary before the pause */
	char	   *reason;			/* why it did not; NULL until it has been tested */
} Route;

static const char *consoles[PGBOUNCERS_MAX];
static int	console_count;
static Route routes[ROUTES_MAX];
static int	route_count;
static pid_t resumer_pid;
static int	resumer_pipe = -1;

/* Connect to a PgBouncer admin console.  The caller must check PQstatus(). */
static PGconn *
open_console(const char *conninfo)
{
	return connect_with(psprintf("connect_timeout=%d fallback_application_name=pg_quorum dbname=pgbouncer %s",
								 3 + link_allowance_seconds(), conninfo), NULL);
}

/*
 * Wait until the admin console has responded.  Returns false at the deadline, on interrupt, or if
 * the connection is lost.
 */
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

/*
 * Run a command on the admin console, which supports only the simple query protocol.  Returns the
 * last result, or NULL if there was no response in time.
 */
static PGresult *
run_console_command(PGconn *console, const char *sql)
{
	if (!PQsendQuery(console, sql) ||
		!wait_for_console_response(console, monotonic_ms() + CONSOLE_TIMEOUT_MS))
		return NULL;
	return get_last_result(console);
}

/* Run a SHOW command on the admin console.  Returns its rows, or NULL after printing an error. */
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

/*
 * Add the server address in a row of SHOW DATABASES to routes[], unless it is already there.
 * Returns its route, or NULL if the row has no address or routes[] is full.
 *
 * A loopback address refers to PgBouncer's host, so it is replaced with the console's address.  The
 * route is tested with the credentials of the leader connection, or with the console's if "leader"
 * is NULL.
 */
static Route *
add_route(const PGconn *console, const PGconn *leader, const PGresult *databases, int row)
{
	const PGconn *role = leader != NULL ? leader : console;
	const char *host = result_field(databases, row, "host");
	const char *port = result_field(databases, row, "port");
	const char *database = leader != NULL ? PQdb(leader) : result_field(databases, row, "database");
	const char *address = PQhostaddr(console);

	if (host == NULL || host[0] == '\0' || port == NULL)
		return NULL;

	if (is_loopback_host(host) && address != NULL && address[0] != '\0')
		host = address;
	for (int i = 0; i < route_count; i++)
	{
		if (strcmp(routes[i].host, host) == 0 && strcmp(routes[i].port, port) == 0)
			return &routes[i];
	}
	if (route_count == ROUTES_MAX)
		return NULL;
	routes[route_count] = (Route) {.host = pg_strdup(host), .port = pg_strdup(port),
	.user = pg_strdup(PQuser(role)), .password = pg_strdup(PQpass(role)),
	.database = pg_strdup(database)};
	return &routes[route_count++];
}

/*
 * Return true if the server's own address, given in "row", is the one that we connected to, so that
 * no load balancer is in between.  A Unix-socket session has no address and counts as direct.
 */
static bool
is_direct_connection(PGconn *conn, const PGresult *row)
{
	const char *address = PQhostaddr(conn);

	return PQgetisnull(row, 0, 1) ||
		(address != NULL && strcmp(address, PQgetvalue(row, 0, 1)) == 0 &&
		 strcmp(PQport(conn), PQgetvalue(row, 0, 2)) == 0);
}

/*
 * Return true if connecting to this server address of PgBouncer reaches a primary.  *direct is then
 * set to true if no load balancer is in between.  Otherwise *reason describes the failure.  If
 * no_proxy is true, the member that we reach is told not to forward the session to the leader.
 */
static bool
route_reaches_primary(const Route *route, bool no_proxy, bool *direct, char **reason)
{
	static const char sql[] =
		"SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.host(pg_catalog.inet_server_addr()),"
		" pg_catalog.inet_server_port()";
	PGconn	   *conn = connect_with("fallback_application_name=pg_quorum",
									"connect_timeout", psprintf("%d", 2 + link_allowance_seconds()),
									"host", route->host, "port", route->port, "user", route->user,
									"password", route->password, "dbname", route->database,
									"options", no_proxy ? "-c quorum.connect_to=here" : NULL, NULL);
	PGresult   *result = NULL;
	bool		leads = false;

	if (PQstatus(conn) != CONNECTION_OK)
		*reason = pg_strdup(PQerrorMessage(conn));
	else
	{
		result = query(conn, sql, 0, NULL, CONSOLE_TIMEOUT_MS, NULL, NULL);
		leads = PQresultStatus(result) == PGRES_TUPLES_OK && *PQgetvalue(result, 0, 0) == 'f';
		*direct = leads && is_direct_connection(conn, result);
		*reason = pg_strdup("the server there is a standby");
	}
	PQclear(result);
	PQfinish(conn);
	return leads;
}

/*
 * Check that a server address of PgBouncer leads to the primary, and set route->load_balanced if a
 * load balancer is in between.  We first connect with the option that keeps members from forwarding
 * the session.  Older members reject that option, as does a second PgBouncer in between, so we also
 * try without it.
 */
static bool
probe_route(Route *route, char **reason)
{
	bool		direct;

	route->load_balanced = route_reaches_primary(route, true, &direct, reason) && !direct;
	return route->load_balanced || route_reaches_primary(route, false, &direct, reason);
}

/*
 * Add the server addresses of one PgBouncer to routes[], and test which reach a primary.  If
 * none does, prints an error and returns false.
 */
static bool
discover_routes(const char *conninfo, const PGconn *leader)
{
	PGconn	   *console = open_console(conninfo);
	PGresult   *databases;
	const Route *failed = NULL;
	bool		found = false;

	if (PQstatus(console) != CONNECTION_OK)
	{
		pg_log_error("could not connect to pgbouncer: %s", PQerrorMessage(console));
		pg_log_error_hint("Specify its admin console as in \"host=pool1 port=6432 user=admin\". "
						  "The password is read from the password file.");
		PQfinish(console);
		return false;
	}
	databases = run_show_command(console, "SHOW DATABASES");
	for (int i = 0; databases != NULL && i < PQntuples(databases); i++)
	{
		Route	   *route = add_route(console, leader, databases, i);

		if (route == NULL)
			continue;
		if (!route->to_primary && route->reason == NULL)
		{
			route->to_primary = probe_route(route, &route->reason);
			if (!route->to_primary)
				pg_log_info("skipping host=%s port=%s of pgbouncer: %s", route->host, route->port, route->reason);
		}
		found |= route->to_primary;
		if (!route->to_primary && failed == NULL)
			failed = route;
	}
	PQclear(databases);
	PQfinish(console);
	if (found || failed == NULL)
		return databases != NULL;
	pg_log_error("the address that pgbouncer forwards to does not reach the leader: host=%s port=%s",
				 failed->host, failed->port);
	pg_log_error_detail("%s", failed->reason);
	pg_log_error_hint("Before it resumes pgbouncer, the command connects to this address to check that it reaches "
					  "the new leader. In the [databases] section of pgbouncer, use an address that follows the "
					  "leader, such as that of HAProxy. Role \"%s\" must be able to log in there.", failed->user);
	return false;
}

/* Return true if the result is an error whose message contains the substring. */
static bool
failed_with_message(const PGresult *result, const char *substring)
{
	return PQresultStatus(result) == PGRES_FATAL_ERROR &&
		strstr(PQresultErrorMessage(result), substring) != NULL;
}

/*
 * Send RESUME to one PgBouncer, and return true on success.  Retries for up to RESUME_TIMEOUT_MS,
 * because it may be only our connection that failed.
 */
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

		/* "not paused" counts as success: PgBouncer may have been restarted. */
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
 * In the child process that will send RESUME, wait until the parent closes the pipe or MAX_PAUSE_MS
 * has passed.  Each byte received is the index of a PgBouncer that must not be resumed, because it
 * was already paused or rejected PAUSE.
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

/*
 * Main function of the child process that resumes the paused PgBouncers.  Waits for the parent to
 * close the pipe, and for PgBouncer's server addresses to lead to the primary.  Then sends RESUME
 * to each PgBouncer, and exits with the number of failures.
 */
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
		while (routes[i].to_primary &&
			   !route_reaches_primary(&routes[i], routes[i].load_balanced &&
									  monotonic_ms() < ended_at + SETTLE_MS,
									  &direct, &reason) &&
			   monotonic_ms() < ended_at + ROUTE_TIMEOUT_MS)
			pg_usleep(10 * 1000);
	}
	for (int i = 0; i < console_count; i++)
	{
		if (skip_resume[i] || send_resume(consoles[i]))
			continue;
		pg_log_error("could not resume pgbouncer: %s", consoles[i]);
		pg_log_error_hint("The clients of pgbouncer are waiting. Run RESUME in its admin console.");
		failed++;
	}
	fflush(stderr);
	_exit(failed);
}

/*
 * Fork the resumer process.  It starts a new session and ignores termination signals, so that it
 * survives when a terminal or service manager stops this program.  Returns false after printing an
 * error.
 */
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

/*
 * Return true if PgBouncer is in the middle of logging in to a server.  If that login failed during
 * the switchover, PgBouncer would disconnect the clients waiting for it.
 */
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

/*
 * Read the console's response to PAUSE, and return true if that PgBouncer is paused.  If it was
 * already paused or rejected the command, tell the resumer not to resume it.  "number" is its index
 * in consoles[].
 */
static bool
check_pause_result(PGconn *console, unsigned char number)
{
	PGresult   *result = PQgetResult(console);
	bool		already_paused = failed_with_message(result, "already");
	bool		paused = already_paused || PQresultStatus(result) == PGRES_COMMAND_OK;

	if (!paused || already_paused)
		(void) !write(resumer_pipe, &number, 1);
	if (already_paused)
		pg_log_info("a pgbouncer was already paused, and will not be resumed: %s", consoles[number]);
	else if (!paused)
	{
		pg_log_error("could not pause pgbouncer: %s", result != NULL ?
					 PQresultErrorMessage(result) : PQerrorMessage(console));
		pg_log_error_hint("The user that connects to the admin console must be listed in pgbouncer's admin_users.");
	}
	PQclear(result);
	return paused;
}

/*
 * Pause the PgBouncer instances with the given admin console connection strings, and start the
 * process that will resume them.  Returns false if interrupted, or after printing an error.
 *
 * One server address of each PgBouncer must lead to the leader when tested from this host.  If
 * "leader" is given, the test uses that connection's role, and nothing is paused if one fails it.
 * If it is NULL, the test uses the console's role, and the instances that pass are paused
 * regardless of the others.
 */
bool
pgbouncer_pause_all_with_auto_resume(const char *const *conninfos, int count, PGconn *leader)
{
	static PGconn *opened[PGBOUNCERS_MAX];	/* left open until exit, as PAUSE may still be
											 * running */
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
			pg_log_info("transactions are still running through a pgbouncer; the leader will terminate them");
	}
	return held && console_count == count && !interrupted();
}

/*
 * Resume the paused PgBouncer instances as soon as their server addresses lead to a primary, and
 * wait until that is done.  Returns false if one could not be resumed; the error has been printed.
 * Without this call, they are resumed when this program exits or after MAX_PAUSE_MS.
 */
bool
pgbouncer_resume_all_when_primary_up(void)
{
	int			status = 0;

	if (resumer_pid <= 0)
		return true;
	close(resumer_pipe);
	status = pgq_wait_for_child(resumer_pid);
	resumer_pid = 0;
	return status == 0;
}
