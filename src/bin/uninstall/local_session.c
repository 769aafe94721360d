/*
 * local_session.c
 *	  Sessions of "pg_quorum uninstall" on the local server.
 */
#include "uninstall.h"

#include "bin/cluster/client_config_formats.h"
#include "bin/cluster/leader_connection.h"
#include "bin/cluster/local_login.h"

/*
 * Open a superuser session in a database of the local server.  Logs a message and returns NULL on
 * failure.  Exits if the server is not running.
 */
PGconn *
uninstall_connect_database(const Uninstall *uninstall, const char *database)
{
	PQExpBuffer conninfo = createPQExpBuffer();
	char	   *port;
	char	   *host = local_login_host(uninstall->server.directory, uninstall->username, database,
										&port);

	if (host == NULL)
		exit(refuse_exit("no server is running in data directory \"%s\"",
						 "Start the server, and run this command again. If the server does not start, see the server "
						 "log.", uninstall->server.directory));
	append_conninfo_keyword(conninfo, "host", host);
	append_conninfo_keyword(conninfo, "port", port);
	appendPQExpBufferStr(conninfo, " hostaddr='' target_session_attrs=any connect_timeout=30");
	if (uninstall->username != NULL)
		append_conninfo_keyword(conninfo, "user", uninstall->username);
	return leader_connect_database_with_options(conninfo->data, database, "-c quorum.connect_to=here",
												STATEMENT_TIMEOUT_MS);
}

/*
 * Return the value of a setting in the running server, or "" if the setting does not exist.  Exits
 * if the query fails, because a wrong answer would lead to a wrong configuration.
 */
const char *
uninstall_current_setting(const Uninstall *uninstall, const char *name)
{
	const char *value = query_value(uninstall->local, "SELECT coalesce(current_setting($1, true), '')",
									1, &name, STATEMENT_TIMEOUT_MS);

	if (value == NULL)
		exit(interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED);
	return value;
}
