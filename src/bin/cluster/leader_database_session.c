/*
 * leader_database_session.c
 *	  Open sessions in the other databases of the leader.
 *
 * With delegated authentication (delegated_login_on_leader.c) we log in as the replication role,
 * which pg_hba.conf usually admits to only one database.  To reach the others, a helper process
 * adds a temporary cluster-wide rule, and removes it when this program exits.
 */
#include "leader_connection.h"

#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client_config_formats.h"
#include "delegated_login_on_leader.h"
#include "shared/processes.h"

#define RULE_CHANGE_TIMEOUT_MS	30000	/* includes the time that the leader needs to test the rule
										 * on one standby first */

/*
 * Helper processes, indexed like delegations[].  Each has added a temporary pg_hba.conf rule for
 * the replication role, and removes it when we close its channel.
 */
static struct
{
	pid_t		pid;			/* 0 if no helper is running */
	int			channel;
}			rule_helpers[lengthof(delegations)];

static pid_t parent_pid;		/* the process that forked the helpers */

/* Add the rule only if it is new, so that we never remove a rule that someone else added. */
static const char add_rule_sql[] =
"SELECT quorum.hba_add($1) WHERE NOT EXISTS (SELECT FROM quorum.hba_rules WHERE rule = $1)";

/*
 * Run a statement that adds or removes *rule on the current leader, even if the cluster is
 * read-only for clients.  If *rule is NULL, first set it to a rule that admits the replication role
 * from our address to all databases.  Returns false if nothing was changed.
 */
static bool
change_hba_rule_on_leader(const Delegation *delegation, const char *sql, char **rule)
{
	char	   *before = swap_env_variable("PGOPTIONS", "-c quorum.write_in_standby=on");
	int			code;
	PGconn	   *leader = leader_connect_for_admin_functions(&delegation->common, &code);
	char	   *client_address = *rule != NULL || leader == NULL ? NULL :
		query_value(leader, "SELECT pg_catalog.inet_client_addr()::pg_catalog.text", 0, NULL, RULE_CHANGE_TIMEOUT_MS);
	const char *values[1];
	PGresult   *result;
	bool		changed;

	(void) swap_env_variable("PGOPTIONS", before);
	if (client_address != NULL)
		*rule = psprintf("%s all %s %s scram-sha-256", PQsslInUse(leader) ? "hostssl" : "host",
						 PQuser(leader), client_address);
	values[0] = *rule;
	result = values[0] == NULL || leader == NULL ? NULL :
		leader_execute_change(leader, sql, 1, values, RULE_CHANGE_TIMEOUT_MS);
	changed = result != NULL && PQntuples(result) > 0;
	PQclear(result);
	PQfinish(leader);
	return changed;
}

/*
 * Main function of the helper process; does not return.  Adds the temporary pg_hba.conf rule,
 * reports success on the channel, and removes the rule when the channel is closed.  It ignores
 * termination signals, so the rule is removed however the parent exits.
 */
static void
rule_helper_main(const Delegation *delegation, int channel)
{
	char	   *rule = NULL;
	bool		added;
	char		nothing;

	(void) setsid();
	(void) signal(SIGINT, SIG_IGN);
	(void) signal(SIGTERM, SIG_IGN);
	(void) signal(SIGHUP, SIG_IGN);
	(void) signal(SIGPIPE, SIG_IGN);
	/* Inherited sockets would keep the parent's sessions, and their locks, alive. */
	pgq_close_inherited_files(channel);
	added = change_hba_rule_on_leader(delegation, add_rule_sql, &rule);
	(void) !write(channel, &added, sizeof(added));
	while (added && read(channel, &nothing, 1) < 0 && errno == EINTR)
		;
	if (added && !change_hba_rule_on_leader(delegation, "SELECT quorum.hba_remove($1)", &rule))
	{
		pg_log_warning("could not remove the temporary pg_hba.conf rule of this command: %s", rule);
		pg_log_warning_detail("The command added this rule so that it could log in on the leader.");
		pg_log_warning_hint("Remove it with %s.", command_line_for_hint(psprintf("hba remove \"%s\"", rule)));
	}
	_exit(0);
}

/*
 * atexit callback: make each helper remove its temporary rule, and wait for it to exit.  Does
 * nothing in a forked child.
 */
static void
stop_rule_helpers(void)
{
	for (size_t i = 0; i < lengthof(rule_helpers) && getpid() == parent_pid; i++)
	{
		if (rule_helpers[i].pid <= 0)
			continue;
		(void) close(rule_helpers[i].channel);
		(void) pgq_wait_for_child(rule_helpers[i].pid);
	}
}

/*
 * Start a helper process that adds the temporary pg_hba.conf rule, and wait for its result.
 * Returns false if a helper is already running or no rule was added; in the latter case a later
 * call can try again.
 */
static bool
add_temporary_hba_rule(const Delegation *delegation)
{
	size_t		index = delegation - delegations;
	int			channel[2];
	struct pollfd answer = {.events = POLLIN};
	bool		added = false;

	if (rule_helpers[index].pid != 0 ||
		socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, channel) != 0)
		return false;
	fflush(NULL);
	rule_helpers[index].pid = fork();
	if (rule_helpers[index].pid == 0)
		rule_helper_main(delegation, channel[1]);
	(void) close(channel[1]);
	rule_helpers[index].channel = channel[0];
	if (parent_pid == 0)
		atexit(stop_rule_helpers);
	parent_pid = getpid();
	answer.fd = channel[0];
	while (poll(&answer, 1, RETRY_INTERVAL_MS) <= 0 && !interrupted())
		;
	if (answer.revents != 0)
		(void) !read(channel[0], &added, sizeof(added));
	if (!added)
	{
		(void) close(channel[0]);
		/* After Ctrl-C do not wait: if the helper still adds the rule, it also removes it. */
		if (answer.revents != 0)
			(void) waitpid(rule_helpers[index].pid, NULL, 0);
		rule_helpers[index].pid = 0;
	}
	return added;
}

/*
 * Connect to any database like delegated_session_connect().  If pg_hba.conf rejects the replication
 * role for that database, add a cluster-wide rule for the lifetime of this program and retry.  The
 * caller must check PQstatus().
 */
static PGconn *
delegated_session_connect_adding_hba_rule(const char *conninfo, const char *options)
{
	const Delegation *delegation = find_delegation(conninfo);
	PGconn	   *conn = delegated_session_connect(conninfo, options);
	Retry		retry;

	if (PQstatus(conn) == CONNECTION_OK || delegation == NULL ||
		strstr(PQerrorMessage(conn), "pg_hba.conf") == NULL || !add_temporary_hba_rule(delegation))
		return conn;
	retry = retry_for(CONNECT_TIMEOUT_MS, RETRY_INTERVAL_MS);
	while (PQstatus(conn) != CONNECTION_OK && retry_next(&retry))
	{
		PQfinish(conn);
		conn = delegated_session_connect(conninfo, options);
	}
	return conn;
}

/*
 * Open a session in another database of the server that conninfo names, with SAFE_SESSION_OPTIONS
 * plus the given startup options.  The database's owner may be untrusted, so search_path is empty.
 * On failure, prints a message and returns NULL.
 *
 * session_apply_overrides() would undo the given options, and a standby cluster's read-only mode.
 */
PGconn *
leader_connect_database_with_options(const char *conninfo, const char *database,
									 const char *options, int timeout_ms)
{
	PQExpBuffer text = createPQExpBuffer();
	PGconn	   *conn;

	appendPQExpBufferStr(text, conninfo);
	append_conninfo_keyword(text, "dbname", database);
	conn = delegated_session_connect_adding_hba_rule(text->data, psprintf("%s%s %s", SAFE_SESSION_OPTIONS,
													   get_role_startup_option(conninfo), options));
	destroyPQExpBuffer(text);
	if (PQstatus(conn) != CONNECTION_OK)
	{
		pg_log_warning("could not inspect database \"%s\": %s", database, PQerrorMessage(conn));
		if (strstr(PQerrorMessage(conn), "pg_hba.conf") != NULL && PQhostaddr(conn)[0] != '\0')
			pg_log_warning_hint("%s", hint_for_missing_rule(conn, PQerrorMessage(conn)));
	}
	else if (query_command(conn, "SET search_path = ''", 0, NULL, timeout_ms) &&
			 (PQserverVersion(conn) < 170000 ||
			  query_command(conn, "SET transaction_timeout = 0", 0, NULL, timeout_ms)))
		return conn;
	PQfinish(conn);
	return NULL;
}

/*
 * Open a session in another database of the server that conninfo names, with SAFE_SESSION_OPTIONS
 * and an empty search_path.  On failure, prints a message and returns NULL.
 */
PGconn *
leader_connect_database(const char *conninfo, const char *database, int timeout_ms)
{
	return leader_connect_database_with_options(conninfo, database, "", timeout_ms);
}
