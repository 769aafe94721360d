/*
 * connection_error_hints.c
 *	  Map connection failures to hints for the user.
 *
 * Where the server sent an SQLSTATE, we use it, because it does not depend on the message language.
 * Errors that libpq detects itself have no SQLSTATE, so we match their text, which main() keeps
 * untranslated.
 */
#include "bin/base/parallel_query.h"

#include "bin/host/local_server_control.h"
#include "bin/host/member_config_files.h"

static bool
error_contains(const Endpoint *e, const char *substring)
{
	return strstr(e->error, substring) != NULL;
}

/*
 * Return true if the connection failed because of a server or client certificate.
 *
 * The server's message may be translated, and its SQLSTATE is that of any refused login.  We go by
 * the function that raised it, which libpq appends.  All translations keep the name "pg_hba.conf".
 */
bool
endpoint_error_concerns_certificate(const ConnSpec *spec, const Endpoint *e)
{
	const char *message = PQerrorMessage(e->conn);

	if (error_contains(e, "certificate"))
		return true;
	if (strcmp(e->sqlstate, "28000") != 0 || error_contains(e, "pg_hba.conf"))
		return false;
	return strstr(message, "LOCATION:  ClientAuthentication,") != NULL ||
		(strstr(message, "LOCATION:  auth_failed,") != NULL && !PQconnectionUsedPassword(e->conn) &&
		 connspec_get_option(spec, "sslcert") != NULL);
}

/* Return true if the server has shown that this database does not have the extension. */
bool
endpoint_lacks_extension(const Endpoint *e)
{
	return e->step == STEP_SCHEMA_CHECK || strcmp(e->sqlstate, "3D000") == 0 ||
		strcmp(e->query_sqlstate, "42P01") == 0 || strcmp(e->query_sqlstate, "3F000") == 0;
}

/* Return true if the login comes from a token or a member's files, and not from the user. */
static bool
uses_member_login(const ConnSpec *spec)
{
	return spec->source == FROM_TOKEN || (spec->source == FROM_DIRECTORY && spec->as_member);
}

/* Return a hint for a wrong or missing password, depending on where the password came from. */
static const char *
hint_for_password_failure(const ConnSpec *spec, const char *role)
{
	if (spec->source == FROM_TOKEN)
		return psprintf("The password of role \"%s\" has changed since the token was created. "
						"Print a new token with \"%s token\" on a member.", role, progname);
	if (uses_member_login(spec))
		return psprintf("The password in %s is wrong for role \"%s\". Copy the file from a member "
						"that is streaming.",
						spec->passfile_name != NULL ? spec->passfile_name : PGQ_PLAIN_PASSFILE,
						role);
	return psprintf("Check the password of role \"%s\" in ~/.pgpass, PGPASSFILE or PGPASSWORD.",
					role);
}

/* Return a hint with the pg_hba.conf rule that admits a connection that has failed with "error". */
const char *
hint_for_missing_rule(PGconn *conn, const char *error)
{
	const char *sslmode = connection_get_option(conn, "sslmode");
	const char *address = source_address_for(PQhostaddr(conn), NULL);
	bool		needs_tls = sslmode != NULL &&
		(strcmp(sslmode, "require") == 0 || strstr(sslmode, "verify") == sslmode);

	/* After network address translation, the server's message has another address than ours. */
	if (address != NULL && strstr(error, "pg_hba.conf") != NULL && strstr(error, address) == NULL)
		address = NULL;
	return psprintf("Add this line to pg_hba.conf of that server, before the other rules, and reload it: %s",
					pgq_rules_format(needs_tls ? "hostssl" : "host", PQdb(conn), PQuser(conn), address));
}

/* Return a hint for an authorization failure (SQLSTATE class 28) other than a wrong password. */
static const char *
hint_for_auth_failure(const ConnSpec *spec, const Endpoint *e, const char *role)
{
	if (error_contains(e, "pg_hba.conf"))
		return hint_for_missing_rule(e->conn, e->error);
	if (endpoint_error_concerns_certificate(spec, e))
		return !uses_member_login(spec) ?
			"Specify a client certificate that the server accepts, with sslcert and sslkey in -d." :
			"Specify a client certificate that the server accepts, with sslcert and sslkey in quorum.conninfo.";
	if (!uses_member_login(spec))
		return "Use -U to specify a role that the server accepts, or run the command as another "
			   "operating system user.";

	/* A rule for other clients has matched, with a method such as ident or ldap. */
	if (strstr(PQerrorMessage(e->conn), "LOCATION:  auth_failed,") != NULL)
		return hint_for_missing_rule(e->conn, e->error);
	return psprintf("Role \"%s\" needs the attributes LOGIN and REPLICATION. \"%s init\" creates this role.", role, progname);
}

/* Return a hint for a connection that the server rejected with an SQLSTATE. */
static const char *
hint_for_sqlstate(const ConnSpec *spec, const Endpoint *e, const char *role, const char *dbname)
{
	if (strcmp(e->sqlstate, "28P01") == 0)
		return hint_for_password_failure(spec, role);
	if (strncmp(e->sqlstate, "28", 2) == 0)
		return hint_for_auth_failure(spec, e, role);
	if (strcmp(e->sqlstate, "3D000") == 0 && spec->source == FROM_TOKEN)
		return psprintf("The database in the token no longer exists. Print a new token with \"%s "
						"token\" on a member.", progname);
	if (strcmp(e->sqlstate, "3D000") == 0)
		return "Use -d to specify the database that contains the extension.";
	if (strcmp(e->sqlstate, "42501") == 0)
		return psprintf("GRANT CONNECT ON DATABASE %s TO %s.", dbname, role);
	if (strcmp(e->sqlstate, "53300") == 0)
		return "All connection slots of that server are in use, including those for WAL senders. "
			   "Close some connections.";
	if (strcmp(e->sqlstate, "57P03") == 0)
		return "The server is starting or stopping. Try again in a moment.";
	return "See the log of that server.";
}

/*
 * Return a hint on what to do about a server that did not respond or rejected our connection.
 * e->error must be set.  Never returns NULL.
 */
const char *
endpoint_error_hint(const ConnSpec *spec, const Endpoint *e)
{
	const char *role = connspec_get_option(spec, "user");
	const char *dbname = connspec_get_option(spec, "dbname");

	if (role == NULL)
		role = e->conn != NULL && PQuser(e->conn) != NULL ? PQuser(e->conn) : "of this user";
	if (dbname == NULL)
		dbname = "postgres";
	if (e->step == STEP_SCHEMA_CHECK)
		return "Use -d to specify the database that contains the extension.";
	if (e->step == STEP_QUERY && endpoint_lacks_extension(e))
		return psprintf("The extension is not in database \"%s\". Specify its database with -d, or "
						"run \"%s init\".", dbname, progname);
	if (e->sqlstate[0] != '\0')
		return hint_for_sqlstate(spec, e, role, dbname);
	if (e->conn != NULL && PQconnectionNeedsPassword(e->conn))
		return hint_for_password_failure(spec, role);
	if (error_contains(e, "negotiation") || error_contains(e, "expected authentication") || error_contains(e, "closed the connection"))
		return "Check that this is the port of PostgreSQL, not the quorum port.";
	if (spec->source == FROM_TOKEN && error_contains(e, "root certificate file"))
		return "Put the root certificate file into the current directory. \"pg_quorum join\" "
			   "copies it from there into the data directory.";
	if (spec->source == FROM_TOKEN && error_contains(e, "certificate verify failed"))
		return psprintf("The cluster secret or a certificate may have changed since the token was "
						"created. Print a new token with \"%s token\" on a member.", progname);
	if (error_contains(e, "certificate") || error_contains(e, "SSL"))
		return "The certificate of the server must be trusted on this host. Check the connection "
			   "parameters sslrootcert and sslmode.";
	if (spec->source == FROM_TOKEN)
		return psprintf("Check that a server is running there. If the members have changed since "
						"the token was created, print a new one with \"%s token\" on a member.", progname);
	if (spec->source == FROM_DIRECTORY)
		return error_contains(e, strerror(ECONNREFUSED)) ? "Start that server. Its log shows why it stopped." :
			"See the log of that server.";
	return "Specify the hosts with -h and the ports with -p, for example -h alpha,beta,gamma, or "
		   "use -D with the data directory of a member on this host.";
}
