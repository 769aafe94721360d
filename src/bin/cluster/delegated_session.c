/*
 * delegated_session.c
 *	  Sessions on the leader of a superuser of this host's server, whom the leader does not know.
 *
 * That server vouches for him (src/pg/auth/delegated_auth.c), anew for each session, and the way there is
 * that of the members.
 */
#include "delegated_session.h"

#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "leader.h"
#include "uri_format.h"

#define HEARD_MS		3000	/* members have heard of a new leader, or of a server's start */
#define REFUSED			"the proof of a member's superuser is refused"
#define LOOK_US			100000
#define ENTER_MS		5000	/* a new access rule is in force */
#define RULE_MS			30000	/* a standby tries it first */
#define FILES_MAX		1024	/* more than this command ever has open */

typedef struct Way
{
	char	   *conninfo;
	char	   *server;
	const char *password;
	CommonOptions		common;
} Way;

/* One for each cluster: an upgrade has two. */
static Way	ways[2];

/* They have added a rule for the members' role, and remove it when their line is closed. */
static struct
{
	pid_t		pid;			/* 0 = none was needed */
	int			line;
}			keepers[lengthof(ways)];

static pid_t owner;				/* the process that has started them */

/* Empty: it gives none, as a server of an older release, or to somebody who is no superuser. */
static char *
ask_for_proof(const char *server)
{
	PGconn	   *conn = PQconnectdb(server);
	char	   *option = pg_strdup("");
	int64		until;
	bool		known;

	if (!is_superuser(conn))
		PQclear(PQexec(conn, "SET role = none"));	/* another one by default may be in the way */
	until = monotonic_ms() + (is_superuser(conn) ? HEARD_MS : 0);
	do
	{
		PGresult   *result = PQexec(conn, "SHOW quorum.owner_proof");

		known = PQresultStatus(result) == PGRES_TUPLES_OK;
		if (known && PQgetvalue(result, 0, 0)[0] != '\0')
			option = psprintf(" -c quorum.owner_proof=%s", PQgetvalue(result, 0, 0));
		else if (known)
			pg_usleep(LOOK_US);
		PQclear(result);
	} while (known && option[0] == '\0' && monotonic_ms() < until && !interrupted());
	PQfinish(conn);
	return option;
}

/* That of a text which has it; NULL = nobody needs to vouch. */
static const Way *
find_way(const char *conninfo)
{
	for (size_t i = 0; i < lengthof(ways); i++)
	{
		if (ways[i].conninfo != NULL && strstr(conninfo, ways[i].conninfo) != NULL)
			return &ways[i];
	}
	return NULL;
}

/* NULL = none.  Returns what it was. */
static char *
set_variable(const char *name, const char *value)
{
	char	   *before = getenv(name) != NULL ? pg_strdup(getenv(name)) : NULL;

	if (value != NULL)
		setenv(name, value, 1);
	else
		unsetenv(name);
	return before;
}

/* libpq takes the last value of a keyword. */
static PGconn *
connect_with(const char *conninfo, const char *options)
{
	PQExpBuffer text = createPQExpBuffer();
	PGconn	   *conn;

	appendPQExpBufferStr(text, conninfo);
	append_keyword(text, "options", options);
	conn = PQconnectdb(text->data);
	destroyPQExpBuffer(text);
	return conn;
}

PGconn *
vouched_connect(const char *conninfo, const char *options)
{
	const Way  *way = find_way(conninfo);
	int64		until = monotonic_ms() + HEARD_MS;
	PGconn	   *conn = NULL;
	bool		refused;

	if (way == NULL)
		return connect_with(conninfo, options);
	do
	{
		const char *proof = ask_for_proof(way->server);
		char	   *before = set_variable("PGPASSWORD", way->password);

		PQfinish(conn);
		conn = connect_with(conninfo, psprintf("%s%s", options, proof));
		(void) set_variable("PGPASSWORD", before);
		refused = PQstatus(conn) != CONNECTION_OK && strstr(PQerrorMessage(conn), REFUSED) != NULL;
		if (refused)
			pg_usleep(LOOK_US);
	} while (refused && monotonic_ms() < until && !interrupted());
	return conn;
}

PGconn *
vouched_begin(const CommonOptions *common, char *conninfo, const char *password, char *server)
{
	const char *options = getenv("PGOPTIONS");
	Way		   *way = ways;
	PGconn	   *conn;

	if (conninfo == NULL || ask_for_proof(server)[0] == '\0')
		return NULL;
	/* its leader may have changed */
	while (way + 1 < ways + lengthof(ways) && way->common.directory != NULL &&
		   strcmp(way->common.directory, common->directory) != 0)
		way++;
	*way = (Way) {conninfo, server, password, *common};
	conn = vouched_connect(conninfo, options != NULL ? options : "");
	if (PQstatus(conn) == CONNECTION_OK)
		return conn;
	way->conninfo = NULL;
	PQfinish(conn);
	return NULL;
}

/* ---- into other databases ------------------------------------------------------------------- */

typedef struct Role
{
	struct Role *next;
	char	   *conninfo;
	const char *option;
} Role;

static Role *roles = NULL;

static const Role *
find_role(const char *text)
{
	const Role *role = roles;

	while (role != NULL && strstr(text, role->conninfo) == NULL)
		role = role->next;
	return role;
}

const char *
role_option(const char *conninfo)
{
	static const char *const escape[] = {"([\\\\\\s])", "\\\\\\1"};
	PGconn	   *conn;
	char	   *name = NULL;
	Role	   *role;

	if (find_way(conninfo) != NULL)
		return "";				/* it is the first superuser */
	if (find_role(conninfo) != NULL)
		return find_role(conninfo)->option;
	conn = PQconnectdb(conninfo);
	if (is_superuser(conn))
		name = query_value(conn, "SELECT pg_catalog.regexp_replace(pg_catalog.current_setting('role'), $1, $2, 'g')",
						   lengthof(escape), escape, ENTER_MS);
	role = pg_malloc(sizeof(Role));
	*role = (Role) {roles, pg_strdup(conninfo), name != NULL ? psprintf(" -c role=%s", name) : ""};
	if (PQstatus(conn) == CONNECTION_OK)
		roles = role;
	PQfinish(conn);
	return role->option;
}

/* Somebody may have that rule for himself. */
static const char add_new[] =
"SELECT quorum.hba_add($1) WHERE NOT EXISTS (SELECT FROM quorum.hba_rules WHERE rule = $1)";

/* On whichever member leads now, also where clients may not write.  False: nothing has changed. */
static bool
change_rules(const Way *way, const char *sql, char **rule)
{
	char	   *before = set_variable("PGOPTIONS", "-c quorum.write_in_standby=on");
	int			code;
	PGconn	   *leader = leader_connect(&way->common, &code);
	char	   *here = *rule != NULL || leader == NULL ? NULL :
		query_value(leader, "SELECT pg_catalog.inet_client_addr()::pg_catalog.text", 0, NULL, RULE_MS);
	const char *values[1];
	PGresult   *result;
	bool		changed;

	(void) set_variable("PGOPTIONS", before);
	if (here != NULL)
		*rule = psprintf("%s all %s %s scram-sha-256", PQsslInUse(leader) ? "hostssl" : "host",
						 PQuser(leader), here);
	values[0] = *rule;
	result = values[0] == NULL || leader == NULL ? NULL :
		leader_change(leader, sql, 1, values, RULE_MS);
	changed = result != NULL && PQntuples(result) > 0;
	PQclear(result);
	PQfinish(leader);
	return changed;
}

/* What it shares with its parent would keep sessions and locks of that one alive. */
static void
close_others(int kept)
{
	for (int file = STDERR_FILENO + 1; file < FILES_MAX; file++)
	{
		if (file != kept)
			(void) close(file);
	}
}

/* Whatever becomes of this command, its rule ends with it. */
static void
keep_rule(const Way *way, int line)
{
	char	   *rule = NULL;
	bool		added;
	char		nothing;

	(void) setsid();
	(void) signal(SIGINT, SIG_IGN);
	(void) signal(SIGTERM, SIG_IGN);
	(void) signal(SIGHUP, SIG_IGN);
	(void) signal(SIGPIPE, SIG_IGN);
	close_others(line);
	added = change_rules(way, add_new, &rule);
	(void) !write(line, &added, sizeof(added));
	while (added && read(line, &nothing, 1) < 0 && errno == EINTR)
		;
	if (added && !change_rules(way, "SELECT quorum.hba_remove($1)", &rule))
	{
		pg_log_warning("an access rule of this command is left: %s", rule);
		pg_log_warning_hint("Remove it with %s.", typed_command(psprintf("hba remove \"%s\"", rule)));
	}
	_exit(0);
}

static void
end_keepers(void)
{
	for (size_t i = 0; i < lengthof(keepers) && getpid() == owner; i++)
	{
		if (keepers[i].pid <= 0)
			continue;
		(void) close(keepers[i].line);
		while (waitpid(keepers[i].pid, NULL, 0) < 0 && errno == EINTR)
			;
	}
}

/* False: the next database may try again. */
static bool
add_rule(const Way *way)
{
	size_t		place = way - ways;
	int			line[2];
	struct pollfd answer = {.events = POLLIN};
	bool		added = false;

	if (keepers[place].pid != 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, line) != 0)
		return false;
	fflush(NULL);
	keepers[place].pid = fork();
	if (keepers[place].pid == 0)
		keep_rule(way, line[1]);
	(void) close(line[1]);
	keepers[place].line = line[0];
	if (owner == 0)
		atexit(end_keepers);
	owner = getpid();
	answer.fd = line[0];
	while (poll(&answer, 1, LOOK_US / 1000) <= 0 && !interrupted())
		;
	if (answer.revents != 0)
		(void) !read(line[0], &added, sizeof(added));
	if (!added)
	{
		(void) close(line[0]);
		/* what it still adds on Ctrl-C it removes by itself */
		if (answer.revents != 0)
			(void) waitpid(keepers[place].pid, NULL, 0);
		keepers[place].pid = 0;
	}
	return added;
}

PGconn *
vouched_enter(const char *conninfo, const char *options)
{
	const Way  *way = find_way(conninfo);
	PGconn	   *conn = vouched_connect(conninfo, options);
	int64		until;

	if (PQstatus(conn) == CONNECTION_OK || way == NULL ||
		strstr(PQerrorMessage(conn), "pg_hba.conf") == NULL || !add_rule(way))
		return conn;
	until = monotonic_ms() + ENTER_MS;
	while (PQstatus(conn) != CONNECTION_OK && monotonic_ms() < until && !interrupted())
	{
		pg_usleep(LOOK_US);
		PQfinish(conn);
		conn = vouched_connect(conninfo, options);
	}
	return conn;
}

bool
run_in_databases(const char *const *arguments, const char *options,
				 bool (*run) (const char *const *, OnLine, void *), OnLine on_line, void *arg)
{
	const Way  *way = NULL;
	const Role *role = NULL;
	char	   *before;
	char	   *password = NULL;
	bool		done;

	for (int i = 0; arguments[i] != NULL && way == NULL && role == NULL; i++)
	{
		way = find_way(arguments[i]);
		role = find_role(arguments[i]);
	}
	before = set_variable("PGOPTIONS", psprintf(OPTIONS_FOR_DATABASES "%s %s%s",
												role != NULL ? role->option : "", options,
												way != NULL ? ask_for_proof(way->server) : ""));
	if (way != NULL)
		password = set_variable("PGPASSWORD", way->password);
	done = run(arguments, on_line, arg);
	(void) set_variable("PGOPTIONS", before);
	if (way != NULL)
		(void) set_variable("PGPASSWORD", password);
	return done;
}
