/*
 * local_login.c
 *	  Choose the address at which a role can log in to the server of a data directory.
 *
 * We prefer the Unix socket, where the server's owner usually needs no password.  But "local all
 * all peer" rejects other roles, and many configurations have only "host" rules.  We do not
 * interpret pg_hba.conf, but try to log in.
 */
#include "local_login.h"

#include <unistd.h>

#include "bin/base/parallel_query.h"

/* Outcome of a trial login, from worst to best. */
typedef enum LoginOutcome
{
	LOGIN_NO_ANSWER,
	LOGIN_REJECTED,
	LOGIN_NEEDS_PASSWORD,
	LOGIN_NOT_REJECTED			/* it has succeeded, or would fail at any address */
} LoginOutcome;

/*
 * Return true if the server has refused the login because of its access rules.  Another failure of
 * authentication counts only for a role that the user has named: the default role may not exist,
 * which a request for a password over TCP would hide.
 */
static bool
is_rejected(PGconn *conn, const char *role)
{
	if (strstr(PQerrorMessage(conn), "pg_hba.conf") != NULL)
		return true;
	if (role == NULL && getenv("PGUSER") == NULL)
		return false;

	/* Only a verbose message has the SQLSTATE. */
	(void) PQsetErrorVerbosity(conn, PQERRORS_VERBOSE);
	PQreset(conn);
	return strstr(PQerrorMessage(conn), ":  28000: ") != NULL;
}

static LoginOutcome
try_login(const char *host, const char *port, const char *role, const char *dbname)
{
	uid_t		effective = geteuid();
	PGconn	   *conn;
	LoginOutcome outcome;

	/* "pg_quorum hold" will connect as root, whatever the effective user ID is now. */
	if (seteuid(getuid()) != 0)
		return LOGIN_NOT_REJECTED;
	conn = connect_with("connect_timeout=3 hostaddr='' target_session_attrs=any", "host", host,
						"port", port, "user", role, "dbname", dbname, NULL);
	if (PQstatus(conn) == CONNECTION_OK || strstr(PQerrorMessage(conn), "timeout expired") != NULL)
		outcome = LOGIN_NOT_REJECTED;
	else if (PQconnectionNeedsPassword(conn) || PQconnectionUsedPassword(conn))
		outcome = LOGIN_NEEDS_PASSWORD;
	else if (strstr(PQerrorMessage(conn), ":  ") == NULL)	/* follows a server's severity */
		outcome = LOGIN_NO_ANSWER;
	else
		outcome = is_rejected(conn, role) ? LOGIN_REJECTED : LOGIN_NOT_REJECTED;
	if (seteuid(effective) != 0)
		pg_fatal("could not restore the effective user ID: %m");
	PQfinish(conn);
	return outcome;
}

/*
 * Return the host in a value of quorum.address, or NULL if there is none.  *is_own is set to
 * whether that is this host.  Otherwise it may lead to another server, as in a copied directory.
 */
char *
local_login_member_host(const char *address, bool *is_own)
{
	char	   *host;
	int			quorum_port;

	*is_own = false;
	if (address == NULL || !split_address(address, &host, &quorum_port))
		return NULL;
	(void) source_address_for(host, is_own);
	return host;
}

/*
 * Return the socket directory or host at which "role" has the best chance to log in to the server
 * in "directory", and set *port.  A NULL role or database means libpq's default.  Returns NULL if
 * no server runs there.
 */
char *
local_login_host(const char *directory, const char *role, const char *dbname, char **port)
{
	LocalServer server = {.directory = directory};
	char	   *best;
	char	   *tcp_hosts[2];
	bool		is_own;
	LoginOutcome best_outcome = LOGIN_NO_ANSWER;

	if (!server_address(directory, &best, port))
		return NULL;

	/* If the server has no listen address, its TCP port may belong to any other program. */
	if (is_same_value(pid_file_line(directory, 6), "") ||
		try_login(best, *port, role, dbname) >= LOGIN_NEEDS_PASSWORD)
		return best;
	find_config_directory(&server);
	tcp_hosts[0] = local_login_member_host(server_setting(&server, "quorum.address"), &is_own);
	tcp_hosts[1] = server_tcp_host(directory);
	for (int i = is_own ? 0 : 1; i < 2 && best_outcome != LOGIN_NOT_REJECTED; i++)
	{
		LoginOutcome outcome = try_login(tcp_hosts[i], *port, role, dbname);

		if (outcome > best_outcome)
			best = tcp_hosts[i];
		best_outcome = Max(outcome, best_outcome);
	}
	return best;
}

/* Return true if a server runs in "directory", and local_login_host() is not its Unix socket. */
bool
local_login_needs_tcp(const char *directory, const char *role, const char *dbname)
{
	char	   *port;
	const char *host = local_login_host(directory, role, dbname, &port);

	return host != NULL && !is_socket_directory(host);
}

/*
 * Set the host and port of the options to those of local_login_host().  Returns false if no server
 * runs in "directory".
 */
bool
local_login_set_options(CommonOptions *common, const char *directory)
{
	const char *dbname = common->dbname == NULL && getenv("PGDATABASE") == NULL ? "postgres" :
		common->dbname;

	common->host = local_login_host(directory, common->username, dbname, &common->port);
	return common->host != NULL;
}
