/*
 * connect.c
 *	  Open the command's libpq connections, and close those that remain at its end.
 *
 * Every connection gets the timeouts and keepalives that the members use among themselves
 * (shared/conninfo_builder.c), so that the command does not wait long for a lost host.  They do not
 * limit how long a statement may run, because the server's kernel answers the keepalives.
 */
#include "parallel_query.h"

#include <unistd.h>

#include "libpq-events.h"
#include "shared/conninfo_builder.h"

/* An older result is not used, as after a prompt or a copy. */
#define EARLY_RESULT_MS		10000

/* The result of a read-only query that was sent with others, before its caller needed it. */
typedef struct EarlyResult
{
	const char *sql;
	PGresult   *rows;			/* NULL once it has been taken */
	int64		expires_at;
	struct EarlyResult *next;
} EarlyResult;

typedef struct OpenConnection
{
	PGconn	   *conn;
	pid_t		owner;			/* a forked child must not end its parent's sessions */
	EarlyResult *early_results;	/* the newest first */
	struct OpenConnection *next;
} OpenConnection;

static OpenConnection *open_connections = NULL;

/* libpq event procedure: remove the entry "arg" from the list when its connection is closed. */
static int
forget_closed_connection(PGEventId event, void *info, void *arg)
{
	OpenConnection **link = &open_connections;

	if (event != PGEVT_CONNDESTROY)
		return true;
	while (*link != arg)
		link = &(*link)->next;
	for (EarlyResult *early = (*link)->early_results, *next; early != NULL; early = next)
	{
		next = early->next;
		PQclear(early->rows);
		free(early);
	}
	*link = (*link)->next;
	free(arg);
	return true;
}

static void
remember_connection(PGconn *conn)
{
	OpenConnection *entry = pg_malloc(sizeof(OpenConnection));

	*entry = (OpenConnection) {.conn = conn, .owner = getpid(), .next = open_connections};
	open_connections = entry;
	if (!PQregisterEventProc(conn, forget_closed_connection, "pg_quorum", entry) ||
		!PQsetInstanceData(conn, forget_closed_connection, entry))
		pg_fatal("out of memory");
}

/*
 * Keep a result for the first caller that runs this query on the connection.  After an error,
 * that caller sends the query again.
 */
void
connect_store_early_result(const PGconn *conn, const char *sql, PGresult *result)
{
	OpenConnection *entry = PQinstanceData(conn, forget_closed_connection);
	EarlyResult *early = pg_malloc(sizeof(EarlyResult));

	*early = (EarlyResult) {sql, result, monotonic_ms() + EARLY_RESULT_MS, entry->early_results};
	entry->early_results = early;
}

/* Return the stored result of this query once, and otherwise NULL.  "conn" may be NULL. */
PGresult *
connect_take_early_result(const PGconn *conn, const char *sql)
{
	OpenConnection *entry = PQinstanceData(conn, forget_closed_connection);
	EarlyResult *early = entry != NULL ? entry->early_results : NULL;
	PGresult   *rows;

	while (early != NULL && strcmp(early->sql, sql) != 0)
		early = early->next;
	if (early == NULL || PQresultStatus(early->rows) != PGRES_TUPLES_OK ||
		monotonic_ms() >= early->expires_at)
		return NULL;
	rows = early->rows;
	early->rows = NULL;
	return rows;
}

/*
 * Close the connections of this process before it ends, so that the servers log no broken ones.  A
 * connection with a running query is skipped, because sending on it could block.  This cannot be an
 * atexit() callback, which might run after OpenSSL's.
 */
void
connect_close_all(void)
{
	OpenConnection *next;

	for (OpenConnection *entry = open_connections; entry != NULL; entry = next)
	{
		next = entry->next;
		if (entry->owner == getpid() && PQtransactionStatus(entry->conn) != PQTRANS_ACTIVE)
			PQfinish(entry->conn);
	}
}

/* Free the options, and return a copy of the keyword's value, or NULL if it is unset or empty. */
static char *
extract_option(PQconninfoOption *options, const char *keyword)
{
	char	   *value = NULL;

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		if (o->val != NULL && o->val[0] != '\0' && strcmp(o->keyword, keyword) == 0)
			value = pg_strdup(o->val);
	PQconninfoFree(options);
	return value;
}

/*
 * Return the value of a keyword in a connection string, or NULL if it has none.  conninfo may be
 * NULL.
 */
char *
conninfo_get_option(const char *conninfo, const char *keyword)
{
	return extract_option(conninfo != NULL ? PQconninfoParse(conninfo, NULL) : NULL, keyword);
}

/* Return the value that a connection uses for a keyword, or NULL if it has none. */
char *
connection_get_option(PGconn *conn, const char *keyword)
{
	return extract_option(PQconninfo(conn), keyword);
}

/* Append an option, unless its value is NULL or empty. */
static void
add_option(PgqConninfo *builder, const char *keyword, const char *value)
{
	if (value != NULL && value[0] != '\0')
		pgq_conninfo_add(builder, keyword, value);
	if (builder->error != NULL)
		pg_fatal("connection option \"%s\" is too long", keyword);
}

/*
 * Call a libpq function with our defaults followed by conninfo.  libpq prefers a connection string
 * to the environment and to a service file, so we must not override what the user has put there.
 */
static PGconn *
connect_with_defaults(PGconn *(*libpq_connect) (const char *conninfo), const char *conninfo)
{
	char	   *service = conninfo_get_option(conninfo, "service");
	PgqConninfo defaults = {0};
	char	   *text;
	PGconn	   *conn;

	if (service == NULL && getenv("PGSERVICE") == NULL)
	{
		pgq_conninfo_init(&defaults, "", NULL, NULL);
		add_option(&defaults, "connect_timeout", getenv("PGCONNECT_TIMEOUT"));
	}

	/* The server recognizes our sessions by this name, and fires no login trigger in them. */
	add_option(&defaults, "fallback_application_name", "pg_quorum command");
	text = psprintf("%s %s", defaults.text, conninfo);
	conn = libpq_connect(text);
	remember_connection(conn);
	free(text);
	free(service);
	return conn;
}

/*
 * Connect, and wait for the outcome.  The caller must check PQstatus().
 *
 * conninfo is in keyword=value format.  It is followed by pairs of a keyword and a value, which
 * override it, and by NULL.  A pair whose value is NULL or empty is ignored.
 */
PGconn *
connect_with(const char *conninfo,...)
{
	PgqConninfo pairs = {0};
	const char *keyword;
	va_list		arguments;
	char	   *text;
	PGconn	   *conn;

	va_start(arguments, conninfo);
	while ((keyword = va_arg(arguments, const char *)) != NULL)
		add_option(&pairs, keyword, va_arg(arguments, const char *));
	va_end(arguments);
	text = psprintf("%s %s", conninfo, pairs.text);
	conn = connect_with_defaults(PQconnectdb, text);
	free(text);
	return conn;
}

/*
 * Start a non-blocking connection attempt with the options of "spec".  Each of the "count"
 * overrides is a keyword and the value to use instead, or NULL to leave that option out.
 */
PGconn *
connect_start(const ConnSpec *spec, const char *const overrides[][2], int count)
{
	PgqConninfo options = {0};

	for (const PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		const char *value = o->val;

		for (int i = 0; i < count; i++)
		{
			if (strcmp(o->keyword, overrides[i][0]) == 0)
				value = overrides[i][1];
		}
		add_option(&options, o->keyword, value);
	}
	return connect_with_defaults(PQconnectStart, options.text);
}

/*
 * Return the settings that every session of the command overrides, because a value of the server,
 * database or role could end the session, reject its statements, or make it call a user's function.
 *
 * "format" is applied to each name and value.  The values are escaped for startup options and for
 * E'' strings.  "conn" gives the server's version; if it is NULL, the result suits all versions.
 */
char *
session_overrides(const char *format, const PGconn *conn)
{
	static const char *const settings[][2] = {
		{"search_path", ""},
		{"standard_conforming_strings", "on"},
		{"default_transaction_isolation", "read\\ committed"},
		{"default_transaction_read_only", "off"},
		{"statement_timeout", "0"},
		{"idle_session_timeout", "0"},
		{"idle_in_transaction_session_timeout", "0"}
	};
	PQExpBufferData text;

	initPQExpBuffer(&text);
	for (size_t i = 0; i < lengthof(settings); i++)
		appendPQExpBuffer(&text, format, settings[i][0], settings[i][1]);
	if (PQserverVersion(conn) >= 170000)
		appendPQExpBuffer(&text, format, "transaction_timeout", "0");
	return text.data;
}

/*
 * Set an environment variable, or unset it if value is NULL.  Returns a copy of the previous value,
 * or NULL.
 */
char *
swap_env_variable(const char *name, const char *value)
{
	char	   *before = getenv(name) != NULL ? pg_strdup(getenv(name)) : NULL;

	if (value != NULL)
		setenv(name, value, 1);
	else
		unsetenv(name);
	return before;
}
