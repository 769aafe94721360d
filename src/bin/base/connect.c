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

#define ADDRESS_MS	1000		/* then the next address of a name is tried */

int64
clock_ms(void)
{
	instr_time	now;

	INSTR_TIME_SET_CURRENT(now);
	return (int64) INSTR_TIME_GET_MILLISEC(now);
}

uint64
boot_clock(void)
{
	struct timespec now;

	(void) clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint64) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

void
spec_set(ConnSpec *spec, const char *keyword, const char *value)
{
	for (PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0)
			o->val = value != NULL ? strdup(value) : NULL;
	}
}

const char *
spec_value(const ConnSpec *spec, const char *keyword)
{
	for (PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0)
			return o->val != NULL && o->val[0] != '\0' ? o->val : NULL;
	}
	return NULL;
}

static void
add_one(Endpoints *endpoints, const char *host, const char *port)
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
		add_one(endpoints, host, port);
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
attempt(const char *message, char *sqlstate)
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
fail(Endpoint *e, const char *message)
{
	const char *start = attempt(message, e->sqlstate);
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
show_notice(void *arg, const char *message)
{
	if (arg == NULL && (strncmp(message, "NOTICE", 6) == 0 || strncmp(message, "FATAL", 5) == 0))
		pg_log_debug("%s", message);
	else
		fprintf(stderr, "%s", message);
}

/* One of the addresses that its name stands for; NULL = there are not so many. */
static const char *
address_of(const Endpoint *e, int number)
{
	static char text[NI_MAXHOST];
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	struct addrinfo *at;
	bool		known;

	if (e->host == NULL || strchr(e->host, '/') != NULL ||
		getaddrinfo(e->host, NULL, &hints, &found) != 0)
		return NULL;
	for (at = found; at != NULL && number > 0; at = at->ai_next)
		number--;
	known = at != NULL && getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0,
									  NI_NUMERICHOST) == 0;
	freeaddrinfo(found);
	return known ? text : NULL;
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
		else if (strcmp(o->keyword, "replication") == 0 && e->as_stream)
			value = "database";
		if (value == NULL || value[0] == '\0')
			continue;
		keywords[n] = o->keyword;
		values[n++] = value;
	}
	if (e->address > 0)
	{
		keywords[n] = "hostaddr";
		values[n++] = address_of(e, e->address);
	}
	keywords[n] = values[n] = NULL;
	e->began_at = clock_ms();
	if (spec->as_member)
		environment_hide();
	e->conn = PQconnectStartParams(keywords, values, 0);
	if (spec->as_member)
		environment_give_back();
	if (e->conn == NULL)
		pg_fatal("out of memory");
	PQsetNoticeProcessor(e->conn, show_notice, NULL);
	(void) PQsetErrorVerbosity(e->conn, PQERRORS_VERBOSE);	/* with the SQLSTATE */
	if (PQstatus(e->conn) == CONNECTION_BAD)
		fail(e, PQerrorMessage(e->conn));
}

/*
 * The queries of this command mean PostgreSQL's own operators and functions: a user who may create
 * objects in schema public must not put others in their place, least of all for a superuser.  Nor
 * may settings of a role or a database end them, refuse them or change how values are written.
 *
 * SET needs no snapshot: a standby whose default is serializable gives none.
 */
static const char *
session_settings(const PGconn *conn)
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
static const char read_setting[] = "SET quorum.read_consistency = local";

/*
 * The owner of a database may make a schema "quorum" there, and functions that a superuser would
 * call.  So may who was given that of the extension, by the REASSIGN OWNED of a superuser who left.
 * A server of release 1.0 that does not serve reads no catalog: its error does not count.
 */
static const char schema_question[] =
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
send_statements(Endpoint *e, const char *sql)
{
	if (!PQsendQuery(e->conn, sql))
		fail(e, PQerrorMessage(e->conn));
}

/* What a session is told, one after the other; a stream knows no SQL, and has the last only. */
static void
next_statements(Endpoint *e, const char *sql)
{
	e->step++;
	send_statements(e, e->step == STEP_SETTINGS ? session_settings(e->conn) :
					e->step == STEP_READS ? read_setting :
					e->step == STEP_SCHEMA ? schema_question : sql);
}

static void
take_result(Endpoint *e, PGresult *result)
{
	ExecStatusType wanted = e->step == STEP_QUESTION ? PGRES_TUPLES_OK : PGRES_COMMAND_OK;
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

	if (canceled_by_replay(e->conn, result) && e->cancels < CANCELED_MAX)
		e->canceled = true;
	if (e->step == STEP_SCHEMA && PQntuples(result) > 0)
		e->error = psprintf("schema \"quorum\" of database \"%s\" %s", PQdb(e->conn),
							PQgetvalue(result, 0, 0));
	else if (PQresultStatus(result) != wanted && e->error == NULL && e->step != STEP_READS &&
			 e->step != STEP_SCHEMA)
		e->error = pg_strdup(message != NULL ? message : "no answer");
	if (e->step == STEP_QUESTION && e->result_count < RESULTS_MAX)
		e->results[e->result_count++] = result;
	else
		PQclear(result);
}

static void
forget_canceled(Endpoint *e)
{
	while (e->result_count > 0)
		PQclear(e->results[--e->result_count]);
	e->error = NULL;
	e->canceled = false;
	e->cancels++;
	e->step--;
}

static void
collect_results(Endpoint *e, const char *sql)
{
	if (!PQconsumeInput(e->conn))
	{
		fail(e, PQerrorMessage(e->conn));
		return;
	}
	while (!PQisBusy(e->conn))
	{
		PGresult   *result = PQgetResult(e->conn);

		if (result != NULL)
		{
			take_result(e, result);
			continue;
		}
		if (e->canceled)
			forget_canceled(e);
		e->done = e->step == STEP_QUESTION || e->error != NULL;
		if (!e->done)
			next_statements(e, sql);
		return;
	}
}

/*
 * All connections of a server may be taken by those that it serves.  Streams have places of their
 * own, and SQL works there, too.
 */
static bool
ask_as_stream(Endpoint *e, const ConnSpec *spec)
{
	if (strcmp(e->sqlstate, "53300") != 0 || e->as_stream ||
		spec_value(spec, "replication") != NULL)
		return false;
	PQfinish(e->conn);
	e->full = e->error;
	e->error = NULL;
	e->sqlstate[0] = '\0';
	e->done = false;
	e->as_stream = true;
	start_connecting(e, spec);
	return true;
}

static void
refused(Endpoint *e, const ConnSpec *spec)
{
	fail(e, PQerrorMessage(e->conn));
	if (ask_as_stream(e, spec) || e->full == NULL)
		return;
	/* What was wrong first is what there is to mend. */
	e->error = e->full;
	strlcpy(e->sqlstate, "53300", SQLSTATE_SIZE);
}

/* The socket is ready, or this is the first look; returns what to wait for. */
static short
advance(Endpoint *e, const ConnSpec *spec, const char *sql)
{
	PostgresPollingStatusType status;
	const char *replication = spec_value(spec, "replication");

	if (e->step != STEP_CONNECT)
	{
		collect_results(e, sql);
		return POLLIN;
	}
	/* libpq looks at PGTZ and its kin when the connection is made */
	if (spec->as_member)
		environment_hide();
	status = PQconnectPoll(e->conn);
	if (spec->as_member)
		environment_give_back();
	if (status == PGRES_POLLING_FAILED)
	{
		refused(e, spec);
		return POLLOUT;
	}
	if (status != PGRES_POLLING_OK)
		return status == PGRES_POLLING_WRITING ? POLLOUT : POLLIN;
	(void) PQsetErrorVerbosity(e->conn, PQERRORS_DEFAULT);
	if (replication != NULL && strcmp(replication, "true") == 0)
		e->step = STEP_SCHEMA;
	next_statements(e, sql);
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
		clock_ms() - e->began_at < ADDRESS_MS || address_of(e, e->address + 1) == NULL)
		return false;
	PQfinish(e->conn);
	e->address++;
	start_connecting(e, spec);
	return true;
}

static void
ask_all(Endpoints *endpoints, const ConnSpec *spec, const char *sql)
{
	int64		give_up_at = clock_ms() + spec->timeout_ms;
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
		int			who[ENDPOINTS_MAX] = {0};
		int			n = 0;
		int64		rest = give_up_at - clock_ms();

		for (int i = 0; i < endpoints->count; i++)
		{
			if (try_next_address(&endpoints->list[i], spec))
				events[i] = POLLOUT;
			if (endpoints->list[i].done)
				continue;
			fds[n].fd = PQsocket(endpoints->list[i].conn);
			fds[n].events = events[i];
			who[n++] = i;
		}
		if (n == 0 || rest <= 0)
			break;
		if (poll(fds, n, (int) Min(rest, ADDRESS_MS / 2)) <= 0)
			continue;
		for (int i = 0; i < n; i++)
		{
			if (fds[i].revents != 0)
				events[who[i]] = advance(&endpoints->list[who[i]], spec, sql);
		}
	}
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];

		if (e->done)
			continue;
		e->hangs = e->step != STEP_CONNECT || PQstatus(e->conn) != CONNECTION_STARTED;
		fail(e, psprintf(e->step != STEP_CONNECT ? "connected, but no answer within %d s" :
						 "no connection within %d s", spec->timeout_ms / 1000));
	}
}

#define PASSWORD_SIZE 1024

static char *typed;				/* a password, "" before it is known; NULL = no place for it yet */

void
share_typed_password(void)
{
	typed = mmap(NULL, PASSWORD_SIZE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (typed == MAP_FAILED)
		pg_fatal("out of memory");
}

/* Asked for once, however many connections need it. */
static const char *
typed_password(const char *user)
{
	if (typed == NULL)
		share_typed_password();
	if (typed[0] == '\0')
	{
		char	   *answer = ask_text(psprintf("Password for %s: ", user), false);

		if (strlcpy(typed, answer, PASSWORD_SIZE) >= PASSWORD_SIZE)
			pg_fatal("a password has at most %d bytes", PASSWORD_SIZE - 1);
		free(answer);
	}
	return typed;
}

static void
forget(Endpoint *e)
{
	for (int i = 0; i < e->result_count; i++)
		PQclear(e->results[i]);
	PQfinish(e->conn);
	*e = (Endpoint) {.host = e->host, .port = e->port};
}

/* If they refuse that as well, the first refusal is what there is to mend. */
static void
ask_otherwise(Endpoints *endpoints, const ConnSpec *other, const char *sql)
{
	Endpoint	before[ENDPOINTS_MAX];

	memset(before, 0, sizeof(before));
	for (int i = 0; i < endpoints->count; i++)
	{
		before[i] = endpoints->list[i];
		if (before[i].denied && !before[i].denied_other)
			endpoints->list[i] = (Endpoint) {.host = before[i].host, .port = before[i].port};
	}
	ask_all(endpoints, other, sql);
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];
		bool		refused_again = e->error != NULL && e->denied;
		Endpoint	worse = refused_again ? *e : before[i];

		if (!before[i].denied || before[i].denied_other)
			continue;
		if (refused_again)
			*e = before[i];
		e->denied_other = refused_again;
		forget(&worse);
	}
}

/* Asks everyone who has not been asked yet. */
void
endpoints_ask(Endpoints *endpoints, ConnSpec *spec, const char *sql)
{
	bool		again = false;

	ask_all(endpoints, spec, sql);
	if (spec->other != NULL && !interrupted())
		ask_otherwise(endpoints, spec->other, sql);
	if (spec->asked_password || spec_value(spec, "password") != NULL || !isatty(STDIN_FILENO))
		return;
	for (int i = 0; i < endpoints->count; i++)
	{
		Endpoint   *e = &endpoints->list[i];

		if (e->error == NULL || e->conn == NULL || !PQconnectionNeedsPassword(e->conn))
			continue;
		if (!spec->asked_password)
			spec_set(spec, "password", typed_password(PQuser(e->conn)));
		spec->asked_password = again = true;
		forget(e);
	}
	if (again)
		ask_all(endpoints, spec, sql);
}

void
endpoints_forget(Endpoints *endpoints)
{
	for (int i = 0; i < endpoints->count; i++)
		forget(&endpoints->list[i]);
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
