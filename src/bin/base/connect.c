/*
 * connect.c
 *	  Connects to many servers at once, with one limit of time for all.
 *
 * A node that is frozen accepts connections and never answers, so nothing here uses
 * the blocking calls of libpq.
 */
#include "connect.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/mman.h>
#include <unistd.h>

#include "portability/instr_time.h"

#include "clean_environment.h"

#define NEXT_ADDRESS_DELAY_MS	1000		/* then the next address of a name is tried */

int64
monotonic_ms(void)
{
	instr_time	now;

	INSTR_TIME_SET_CURRENT(now);
	return (int64) INSTR_TIME_GET_MILLISEC(now);
}

uint64
boottime_us(void)
{
	struct timespec now;

	(void) clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint64) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

void
spec_set_option(ConnSpec *spec, const char *keyword, const char *value)
{
	for (PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0)
			o->val = value != NULL ? strdup(value) : NULL;
	}
}

const char *
spec_get_option(const ConnSpec *spec, const char *keyword)
{
	for (PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0)
			return o->val != NULL && o->val[0] != '\0' ? o->val : NULL;
	}
	return NULL;
}

static void
add_endpoint_if_new(Endpoints *endpoints, const char *host, const char *port)
{
	Endpoint   *e;

	for (int i = 0; i < endpoints->count; i++)
	{
		e = &endpoints->list[i];
		if (strcmp(e->host ? e->host : "", host) == 0 && strcmp(e->port ? e->port : "", port) == 0)
			return;
	}
	if (endpoints->count == ENDPOINTS_MAX)
		return;
	e = &endpoints->list[endpoints->count++];
	memset(e, 0, sizeof(*e));
	e->host = host[0] != '\0' ? pg_strdup(host) : NULL;
	e->port = port[0] != '\0' ? pg_strdup(port) : NULL;
}

/* Lists as libpq has them: one port for all hosts, or one for each. */
void
endpoints_add(Endpoints *endpoints, const char *hosts, const char *ports)
{
	char	   *host_list = pg_strdup(hosts != NULL ? hosts : "");
	char	   *port_list = pg_strdup(ports != NULL ? ports : "");
	char	   *host;
	const char *port = "";

	while ((host = strsep(&host_list, ",")) != NULL)
	{
		char	   *next = port_list != NULL ? strsep(&port_list, ",") : NULL;

		if (next != NULL)
			port = next;
		add_endpoint_if_new(endpoints, host, port);
	}
}

char *
endpoint_name(const Endpoint *endpoint)
{
	const char *host = endpoint->host ? endpoint->host : "local socket";

	return psprintf(strchr(host, ':') ? "[%s]:%s" : "%s:%s", host,
					endpoint->port ? endpoint->port : DEF_PGPORT_STR);
}

/*
 * What libpq says of the last attempt that a server answered, else of the first one: a name may
 * stand for several addresses.
 */
static const char *
extract_connect_error(const char *message, char *sqlstate)
{
	static const char end[] = "failed: ";
	const char *first = strstr(message, end);
	const char *chosen = first != NULL ? first + strlen(end) : message;

	for (const char *at = first; at != NULL; at = strstr(at + 1, end))
	{
		const char *severity = at + strlen(end);
		const char *code = strstr(severity, ":  ");

		/* "FATAL:  53300: …", whatever the language; a server before the check of passwords, too */
		if (code == NULL || code > severity + strcspn(severity, "\n") ||
			strspn(code + 3, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") != 5 || code[8] != ':')
			continue;
		strlcpy(sqlstate, code + 3, SQLSTATE_SIZE);
		chosen = severity;
	}
	return chosen;
}

/* The first line of it, without what we say ourselves. */
static void
set_endpoint_error(Endpoint *e, const char *message)
{
	const char *start = extract_connect_error(message, e->sqlstate);
	size_t		length = strcspn(start, "\n");
	char	   *code = NULL;

	e->error = pnstrdup(length > 0 ? start : "no connection", length > 0 ? length : 13);
	if (e->sqlstate[0] != '\0')
		code = strstr(e->error, e->sqlstate);
	if (code != NULL)
		memmove(code, code + SQLSTATE_SIZE + 1, strlen(code + SQLSTATE_SIZE + 1) + 1);
	/* A server that says why runs, unless it is about to start or to end. */
	e->denied = PQconnectionNeedsPassword(e->conn) || PQconnectionUsedPassword(e->conn) ||
		(e->sqlstate[0] != '\0' && strcmp(e->sqlstate, "57P03") != 0);
	e->done = true;
}

/*
 * "NOTICE:  … already exists, skipping" is for those who asked for more, and so is the end of a
 * session between two queries: its member restarts, and the next query says what matters of that.
 */
static void
print_server_notice(void *arg, const char *message)
{
	if (arg == NULL && (strncmp(message, "NOTICE", 6) == 0 || strncmp(message, "FATAL", 5) == 0))
		pg_log_debug("%s", message);
	else
		fprintf(stderr, "%s", message);
}

/* One of the addresses that its name stands for; NULL = there are not so many. */
static const char *
resolve_nth_address(const Endpoint *e, int index)
{
	static char text[NI_MAXHOST];
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	struct addrinfo *at;
	bool		resolved;

	if (e->host == NULL || strchr(e->host, '/') != NULL ||
		getaddrinfo(e->host, NULL, &hints, &found) != 0)
		return NULL;
	for (at = found; at != NULL && index > 0; at = at->ai_next)
		index--;
	resolved = at != NULL && getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0,
									  NI_NUMERICHOST) == 0;
	freeaddrinfo(found);
	return resolved ? text : NULL;
}

static void
start_connecting(Endpoint *e, const ConnSpec *spec)
{
	const char *keywords[64];
	const char *values[64];
	int			n = 0;

	for (PQconninfoOption *o = spec->options; o->keyword != NULL && n < 60; o++)
	{
		const char *value = o->val;

		if (strcmp(o->keyword, "host") == 0)
			value = e->host;
		else if (strcmp(o->keyword, "port") == 0)
			value = e->port;
		else if (strcmp(o->keyword, "hostaddr") == 0)
			continue;
		else if (strcmp(o->keyword, "replication") == 0 && e->use_walsender)
			value = "database";
		if (value == NULL || value[0] == '\0')
			continue;
		keywords[n] = o->keyword;
		values[n++] = value;
	}
	if (e->address_index > 0)
	{
		keywords[n] = "hostaddr";
		values[n++] = resolve_nth_address(e, e->address_index);
	}
	keywords[n] = values[n] = NULL;
	e->connect_started_ms = monotonic_ms();
	if (spec->as_member)
		libpq_env_hide();
	e->conn = PQconnectStartParams(keywords, values, 0);
	if (spec->as_member)
		libpq_env_restore();
	if (e->conn == NULL)
		pg_fatal("out of memory");
	PQsetNoticeProcessor(e->conn, print_server_notice, NULL);
	(void) PQsetErrorVerbosity(e->conn, PQERRORS_VERBOSE);	/* with the SQLSTATE */
	if (PQstatus(e->conn) == CONNECTION_BAD)
		set_endpoint_error(e, PQerrorMessage(e->conn));
}

/*
 * The queries of this command mean PostgreSQL's own operators and functions: a user who may create
 * objects in schema public must not put others in their place, least of all for a superuser.  Nor
 * may settings of a role or a database end them, refuse them or change how values are written.
 *
 * SET needs no snapshot: a standby whose default is serializable gives none.
 */
static const char *
session_setup_sql(const PGconn *conn)
{
	static const char all[] =
		"SET search_path = ''; SET default_transaction_isolation = 'read committed';"
		" SET default_transaction_read_only = off; SET statement_timeout = 0;"
		" SET lock_timeout = 0; SET idle_session_timeout = 0; SET datestyle = 'ISO';"
		" SET intervalstyle = 'postgres'; SET extra_float_digits = 1;"
		" SET standard_conforming_strings = on; SET client_min_messages = notice; SET jit = off";

	return psprintf("%s%s%s", is_superuser(conn) ? "" : "SET role = none; ", all,
					PQserverVersion(conn) < 170000 ? "" : "; SET transaction_timeout = 0");
}

/* Release 1.0 does not know it. */
static const char read_consistency_sql[] = "SET quorum.read_consistency = local";

/*
 * The owner of a database may make a schema "quorum" there, and functions that a superuser would
 * call.  So may who was given that of the extension, by the REASSIGN OWNED of a superuser who left.
 * A server of release 1.0 that does not serve reads no catalog: its error does not count.
 */
static const char schema_check_sql[] =
"SELECT 'does not belong to the extension pg_quorum'"
" FROM pg_catalog.pg_namespace n WHERE n.nspname = 'quorum' AND NOT EXISTS (SELECT FROM"
" pg_catalog.pg_depend d JOIN pg_catalog.pg_extension e ON e.oid = d.refobjid"
" WHERE d.classid = 'pg_catalog.pg_namespace'::pg_catalog.regclass AND d.objid = n.oid"
" AND d.refclassid = 'pg_catalog.pg_extension'::pg_catalog.regclass AND d.deptype = 'e'"
" AND e.extname = 'pg_quorum')"
" UNION ALL SELECT 'belongs to role \"' || o.rolname || '\", which is no superuser: see REASSIGN OWNED'"
" FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_roles o ON o.oid = n.nspowner"
" JOIN pg_catalog.pg_roles me ON me.rolname = current_user"
" WHERE n.nspname = 'quorum' AND me.rolsuper AND NOT o.rolsuper";

static void
send_sql(Endpoint *e, const char *sql)
{
	if (!PQsendQuery(e->conn, sql))
		set_endpoint_error(e, PQerrorMessage(e->conn));
}

/* What a session is told, one after the other; a stream knows no SQL, and has the last only. */
static void
send_next_step(Endpoint *e, const char *sql)
{
	e->step++;
	send_sql(e, e->step == STEP_SETTINGS ? session_setup_sql(e->conn) :
					e->step == STEP_READ_CONSISTENCY ? read_consistency_sql :
					e->step == STEP_SCHEMA_CHECK ? schema_check_sql : sql);
}

static void
process_step_result(Endpoint *e, PGresult *result)
{
	ExecStatusType expected = e->step == STEP_QUERY ? PGRES_TUPLES_OK : PGRES_COMMAND_OK;
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

	if (is_recovery_conflict(e->conn, result) && e->cancel_count < CONFLICT_RETRIES_MAX)
		e->canceled = true;
	if (e->step == STEP_SCHEMA_CHECK && PQntuples(result) > 0)
		e->error = psprintf("schema \"quorum\" of database \"%s\" %s", PQdb(e->conn),
							PQgetvalue(result, 0, 0));
	else if (PQresultStatus(result) != expected && e->error == NULL && e->step != STEP_READ_CONSISTENCY &&
			 e->step != STEP_SCHEMA_CHECK)
		e->error = pg_strdup(message != NULL ? message : "no answer");
	if (e->step == STEP_QUERY && e->result_count < RESULTS_MAX)
		e->results[e->result_count++] = result;
	else
		PQclear(result);
}

static void
prepare_step_retry(Endpoint *e)
{
	while (e->result_count > 0)
		PQclear(e->results[--e->result_count]);
	e->error = NULL;
	e->canceled = false;
	e->cancel_count++;
	e->step--;
}

static void
collect_results(Endpoint *e, const char *sql)
{
	if (!PQconsumeInput(e->conn))
	{
		set_endpoint_error(e, PQerrorMessage(e->conn));
		return;
	}
	while (!PQisBusy(e->conn))
	{
		PGresult   *result = PQgetResult(e->conn);

		if (result != NULL)
		{
			process_step_result(e, result);
			continue;
		}
		if (e->canceled)
			prepare_step_retry(e);
		e->done = e->step == STEP_QUERY || e->error != NULL;
		if (!e->done)
			send_next_step(e, sql);
		return;
	}
}

/*
 * All connections of a server may be taken by those that it serves.  Streams have places of their
 * own, and SQL works there, too.
 */
static bool
retry_as_walsender(Endpoint *e, const ConnSpec *spec)
{
	if (strcmp(e->sqlstate, "53300") != 0 || e->use_walsender ||
		spec_get_option(spec, "replication") != NULL)
		return false;
	PQfinish(e->conn);
	e->no_slots_error = e->error;
	e->error = NULL;
	e->sqlstate[0] = '\0';
	e->done = false;
	e->use_walsender = true;
	start_connecting(e, spec);
	return true;
}

static void
handle_connect_failure(Endpoint *e, const ConnSpec *spec)
{
	set_endpoint_error(e, PQerrorMessage(e->conn));
	if (retry_as_walsender(e, spec) || e->no_slots_error == NULL)
		return;
	/* What was wrong first is what there is to mend. */
	e->error = e->no_slots_error;
	strlcpy(e->sqlstate, "53300", SQLSTATE_SIZE);
}

/* The socket is ready, or this is the first look; returns what to wait for. */
static short
advance_endpoint(Endpoint *e, const ConnSpec *spec, const char *sql)
{
	PostgresPollingStatusType status;
	const char *replication = spec_get_option(spec, "replication");

	if (e->step != STEP_CONNECT)
	{
		collect_results(e, sql);
		return POLLIN;
	}
	/* libpq looks at PGTZ and its kin when the connection is made */
	if (spec->as_member)
		libpq_env_hide();
	status = PQconnectPoll(e->conn);
	if (spec->as_member)
		libpq_env_restore();
	if (status == PGRES_POLLING_FAILED)
	{
		handle_connect_failure(e, spec);
		return POLLOUT;
	}
	if (status != PGRES_POLLING_OK)
		return status == PGRES_POLLING_WRITING ? POLLOUT : POLLIN;
	(void) PQsetErrorVerbosity(e->conn, PQERRORS_DEFAULT);
	if (replication != NULL && strcmp(replication, "true") == 0)
		e->step = STEP_SCHEMA_CHECK;
	send_next_step(e, sql);
	return POLLIN;
}

/*
 * A name may stand for several addresses, of which one leads nowhere: IPv6 that is lost on the way.
 * libpq goes on when the first one refuses, and here that may never happen.
 */
static bool
try_next_address(Endpoint *e, const ConnSpec *spec)
{
	if (e->done || e->step != STEP_CONNECT || PQstatus(e->conn) != CONNECTION_STARTED ||
		monotonic_ms() - e->connect_started_ms < NEXT_ADDRESS_DELAY_MS || resolve_nth_address(e, e->address_index + 1) == NULL)
		return false;
	PQfinish(e->conn);
	e->address_index++;
	start_connecting(e, spec);
	return true;
}

static void
connect_and_query_all(Endpoints *endpoints, const ConnSpec *spec, const char *sql)
{
	int64		deadline = monotonic_ms() + spec->timeout_ms;
	short		events[ENDPOINTS_MAX] = {0};

	for (int i = 0; i < endpoints->count; i++)
	{
		if (!endpoints->list[i].done)
			start_connecting(&endpoints->list[i], spec);
		events[i] = POLLOUT;
	}
	while (!interrupted())
	{
		struct pollfd fds[ENDPOINTS_MAX];
		int			endpoint_index[ENDPOINTS_MAX] = {0};
		int			n = 0;
		int64		remaining_ms = deadline - monotonic_ms();

		for (int i = 0; i < endpoints->count; i++)
		{
			if (try_next_address(&endpoints->list[i], spec))
				events[i] = POLLOUT;
			if (endpoints->list[i].done)
				continue;
			fds[n].fd = PQsocket(endpoints->list[i].conn);
			fds[n].events = events[i];
			endpoint_index[n++] = i;
		}
		if (n == 0 || remaining_ms <= 0)
			break;
		if (poll(fds, n, (int) Min(remaining_ms, NEXT_ADDRESS_DELAY_MS / 2)) <= 0)
			continue;
		for (int i = 0; i < n; i++)
		{
			if (fds[i].revents != 0)
				events[endpoint_index[i]] = advance_endpoint(&endpoints->list[endpoint_index[i]], spec, sql);
		}
	}
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];

		if (e->done)
			continue;
		e->hangs = e->step != STEP_CONNECT || PQstatus(e->conn) != CONNECTION_STARTED;
		set_endpoint_error(e, psprintf(e->step != STEP_CONNECT ? "connected, but no answer within %d s" :
						 "no connection within %d s", spec->timeout_ms / 1000));
	}
}

#define PASSWORD_SIZE 1024

static char *prompted_password;				/* a password, "" before it is known; NULL = no place for it yet */

void
share_prompted_password(void)
{
	prompted_password = mmap(NULL, PASSWORD_SIZE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (prompted_password == MAP_FAILED)
		pg_fatal("out of memory");
}

/* Asked for once, however many connections need it. */
static const char *
prompt_password_once(const char *user)
{
	if (prompted_password == NULL)
		share_prompted_password();
	if (prompted_password[0] == '\0')
	{
		char	   *answer = ask_text(psprintf("Password for %s: ", user), false);

		if (strlcpy(prompted_password, answer, PASSWORD_SIZE) >= PASSWORD_SIZE)
			pg_fatal("a password has at most %d bytes", PASSWORD_SIZE - 1);
		free(answer);
	}
	return prompted_password;
}

static void
reset_endpoint(Endpoint *e)
{
	for (int i = 0; i < e->result_count; i++)
		PQclear(e->results[i]);
	PQfinish(e->conn);
	*e = (Endpoint) {.host = e->host, .port = e->port};
}

/* If they refuse that as well, the first refusal is what there is to mend. */
static void
retry_denied_with_fallback(Endpoints *endpoints, const ConnSpec *fallback, const char *sql)
{
	Endpoint	before[ENDPOINTS_MAX];

	memset(before, 0, sizeof(before));
	for (int i = 0; i < endpoints->count; i++)
	{
		before[i] = endpoints->list[i];
		if (before[i].denied && !before[i].fallback_denied)
			endpoints->list[i] = (Endpoint) {.host = before[i].host, .port = before[i].port};
	}
	connect_and_query_all(endpoints, fallback, sql);
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];
		bool		refused_again = e->error != NULL && e->denied;
		Endpoint	discarded = refused_again ? *e : before[i];

		if (!before[i].denied || before[i].fallback_denied)
			continue;
		if (refused_again)
			*e = before[i];
		e->fallback_denied = refused_again;
		reset_endpoint(&discarded);
	}
}

/* Asks everyone who has not been asked yet. */
void
endpoints_query(Endpoints *endpoints, ConnSpec *spec, const char *sql)
{
	bool		again = false;

	connect_and_query_all(endpoints, spec, sql);
	if (spec->fallback != NULL && !interrupted())
		retry_denied_with_fallback(endpoints, spec->fallback, sql);
	if (spec->asked_password || spec_get_option(spec, "password") != NULL || !isatty(STDIN_FILENO))
		return;
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];

		if (e->error == NULL || e->conn == NULL || !PQconnectionNeedsPassword(e->conn))
			continue;
		if (!spec->asked_password)
			spec_set_option(spec, "password", prompt_password_once(PQuser(e->conn)));
		spec->asked_password = again = true;
		reset_endpoint(e);
	}
	if (again)
		connect_and_query_all(endpoints, spec, sql);
}

void
endpoints_reset(Endpoints *endpoints)
{
	for (int i = 0; i < endpoints->count; i++)
		reset_endpoint(&endpoints->list[i]);
}

void
endpoints_close(Endpoints *endpoints)
{
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];

		for (int r = 0; r < e->result_count; r++)
			PQclear(e->results[r]);
		PQfinish(e->conn);
	}
	endpoints->count = 0;
}
