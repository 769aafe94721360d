/*
 * connection_spec.c
 *	  Build the connection parameters (ConnSpec) that work for any member.
 *
 * The parameters come from the command line, the environment, a cluster token, or the data
 * directory of a local member.  This file also formats the user's connection options for use in
 * hints.  Every subcommand that connects to a cluster uses it; the connections themselves are made
 * in base/parallel_query.c.
 */
#include "bin/base/parallel_query.h"

#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/username.h"

#include "bin/host/member_config_files.h"
#include "bin/host/member_keys.h"
#include "bin/host/local_server_control.h"
#include "bin/host/setup.h"
#include "bin/base/os_user.h"
#include "bin/base/token.h"
#include "local_login.h"
#include "shared/libpq_env.h"

/* Return true for root, even while "pg_quorum hold" has another effective user ID. */
static bool
is_root(void)
{
	return getuid() == 0 || geteuid() == 0;
}

/*
 * Return true if it is safe to use this libpq option when it comes from a join token or from a
 * server's configuration.
 *
 * The server's operating system account controls both of those, and this program might be running
 * as root.  Some options make libpq write a file, load a library or read further options from a
 * file, and each libpq release adds new ones.  When running as root, we therefore accept only a
 * fixed list of harmless options; otherwise we accept all.
 */
static bool
is_option_safe_to_use(const PQconninfoOption *option)
{
	static const char *const known[] = {"user", "password", "host", "hostaddr",
		"port", "dbname", "application_name", "connect_timeout", "tcp_user_timeout",
		"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count",
		"channel_binding", "require_auth", "requirepeer", "sslmode", "sslnegotiation",
		"sslcompression", "sslcert", "sslkey", "sslpassword", "sslcertmode", "sslrootcert",
		"sslcrl", "sslcrldir", "sslsni", "ssl_min_protocol_version",
		"ssl_max_protocol_version", "gssencmode", "gssdelegation", "krbsrvname", "options",
	"target_session_attrs", "load_balance_hosts", "client_encoding"};

	if (!is_root())
		return true;
	for (size_t i = 0; i < lengthof(known); i++)
	{
		if (strcmp(option->keyword, known[i]) == 0)
			return strcmp(option->keyword, "sslkey") != 0 || strchr(option->val, ':') == NULL;
	}
	return false;
}

/*
 * Copy the options of a connection string into the spec.  Exits if the string is invalid, or if it
 * comes from the command line and contains a password.  For other sources, unsafe options are
 * skipped.
 */
static void
spec_merge_conninfo(ConnSpec *spec, const char *conninfo, bool from_command_line)
{
	char	   *message = NULL;
	PQconninfoOption *given = PQconninfoParse(conninfo, &message);

	if (given == NULL)
	{
		pg_log_error("the connection string is not valid: %s", message ? message : "out of memory");
		exit(EXIT_USAGE);
	}
	for (PQconninfoOption *o = given; o->keyword != NULL; o++)
	{
		if (o->val == NULL || (!from_command_line && !is_option_safe_to_use(o)))
			continue;
		if (from_command_line && strcmp(o->keyword, "password") == 0)
		{
			pg_log_error("a password is not allowed on the command line, where other users of this "
						 "host could read it");
			pg_log_error_hint("Use ~/.pgpass, PGPASSFILE or PGPASSWORD, or enter the password at the prompt.");
			exit(EXIT_USAGE);
		}
		connspec_set_option(spec, o->keyword, o->val);
	}
	PQconninfoFree(given);
}

/*
 * Reset the options to libpq's built-in defaults, ignoring environment variables, so that we
 * connect the way members do.  The port and database name are kept.
 */
static void
spec_ignore_environment(ConnSpec *spec)
{
	PQconninfoOption *defaults;

	libpq_env_hide();
	defaults = PQconndefaults();
	libpq_env_restore();
	if (defaults == NULL)
		pg_fatal("out of memory");
	for (PQconninfoOption *o = defaults; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, "port") != 0 && strcmp(o->keyword, "dbname") != 0)
			connspec_set_option(spec, o->keyword, o->val);
	}
	PQconninfoFree(defaults);
	spec->as_member = true;
}

/*
 * Stop requiring channel binding if the server is verified anyway.  Binding needs TLS and SCRAM,
 * and pg_hba.conf may treat this program differently from members: for example, "trust" for
 * localhost.
 */
static void
spec_relax_channel_binding(ConnSpec *spec)
{
	const char *binding = connspec_get_option(spec, "channel_binding");
	const char *root = connspec_get_option(spec, "sslrootcert");

	if (binding != NULL && strcmp(binding, "require") == 0 && root != NULL && access(root, R_OK) == 0)
		connspec_set_option(spec, "channel_binding", "prefer");
}

/* Take the hosts, ports, database, role, password and root certificate from a cluster token. */
static void
spec_use_token(ConnSpec *spec, const Token *token)
{
	const char *root = token_root_certificate_path(token);

	spec_ignore_environment(spec);
	if (token->conninfo != NULL)
	{
		spec_merge_conninfo(spec, token->conninfo, false);
		/* The passfile path is relative to a member's data directory, so it is useless here. */
		connspec_set_option(spec, "passfile", NULL);
	}
	if (root != NULL)
		connspec_set_option(spec, "sslrootcert", root);
	spec_relax_channel_binding(spec);
	connspec_set_option(spec, "host", token->hosts);
	connspec_set_option(spec, "hostaddr", NULL);
	connspec_set_option(spec, "port", token->ports);
	connspec_set_option(spec, "dbname", token->dbname);
	connspec_set_option(spec, "user", token->user);
	if (token->password != NULL)
		connspec_set_option(spec, "password", token->password);
}

/*
 * Return the value of an option from quorum.conninfo, adjusted for use by this program.  The server
 * resolves a relative file name against its data directory, so we prepend that directory if the
 * file exists there.
 */
static const char *
resolve_option_path(const char *directory, const PQconninfoOption *option)
{
	bool		is_file = strcmp(option->keyword, "passfile") == 0 ||
		(strncmp(option->keyword, "ssl", 3) == 0 && strcmp(option->keyword, "sslmode") != 0);
	char	   *path = psprintf("%s/%s", directory, option->val);

	return is_file && option->val[0] != '/' && access(path, F_OK) == 0 ? path : option->val;
}

/*
 * Read the replication password again if its file has changed, as it does in a rotation.  Root,
 * which "pg_quorum hold" remains, reads it with the privileges of its owner.
 */
static void
refresh_replication_password(ConnSpec *spec)
{
	char	   *path = passfile_locate(spec->passfile_directory);
	bool		as_root = geteuid() == 0;
	struct stat file;

	if (stat(path, &file) == 0 &&
		file.st_ctim.tv_sec + file.st_ctim.tv_nsec != spec->passfile_version)
	{
		const char *password;

		spec->passfile_version = file.st_ctim.tv_sec + file.st_ctim.tv_nsec;
		if (as_root)
			switch_effective_user(find_directory_owner_or_exit("hold", spec->passfile_directory));
		if (euidaccess(path, R_OK) == 0 &&
			(password = passfile_read_password(spec->passfile_directory, REPLICATION_ROLE)) != NULL)
			connspec_set_option(spec, "password", password);
		if (as_root)
			switch_effective_user(NULL);
	}
	free(path);
}

/*
 * Set up the spec to connect as the members' replication role, with the local member's password and
 * its options from quorum.conninfo.  Besides replicating, that role (created by "pg_quorum init")
 * is allowed to read the cluster status and request changes.  Returns false if the member does not
 * use that role.
 */
static bool
spec_use_replication_role(ConnSpec *spec, const LocalServer *server, const char *conninfo)
{
	char	   *password = passfile_read_password(server->directory, REPLICATION_ROLE);
	PQconninfoOption *options = conninfo != NULL ? PQconninfoParse(conninfo, NULL) : NULL;
	bool		known = password != NULL ||
		is_same_value(conninfo_get_option(conninfo, "user"), REPLICATION_ROLE);

	if (known)
		spec_ignore_environment(spec);
	for (PQconninfoOption *o = options; known && o != NULL && o->keyword != NULL; o++)
	{
		if (o->val != NULL && strcmp(o->keyword, "dbname") != 0 && strcmp(o->keyword, "port") != 0 &&
			is_option_safe_to_use(o))
			connspec_set_option(spec, o->keyword, resolve_option_path(server->directory, o));
	}
	PQconninfoFree(options);
	spec->passfile_name = passfile_locate(server->directory) + strlen(server->directory) + 1;
	if (known)
	{
		connspec_set_option(spec, "user", REPLICATION_ROLE);
		spec_relax_channel_binding(spec);
	}
	if (password != NULL)
	{
		connspec_set_option(spec, "password", password);
		spec->passfile_directory = absolute_path(server->directory);
		spec->refresh_password = refresh_replication_password;
	}
	return known;
}

/*
 * Return the host at which to reach the local server over TCP: that of quorum.address, for which
 * the members' pg_hba.conf rules and the certificate were made.  Sets spec->second_host.
 *
 * If that address is not on this host, we use the server's listen address, unless the host name has
 * to be verified.
 */
static char *
spec_choose_tcp_host(ConnSpec *spec, const LocalServer *server, const char *address)
{
	bool		is_own;
	char	   *host = local_login_member_host(address, &is_own);
	char	   *listen_host = server_tcp_host(server->directory);

	if (host == NULL)
		return listen_host;
	if (is_same_value(connspec_get_option(spec, "sslmode"), "verify-full"))
		return host;
	if (is_own && strcmp(host, listen_host) != 0)
		spec->second_host = listen_host;
	return is_own ? host : listen_host;
}

/* Make the user's role verify the servers as the members do, with their sslmode and sslrootcert. */
static void
spec_use_member_tls_options(ConnSpec *spec, const LocalServer *server)
{
	char	   *conninfo = server_setting(server, "quorum.conninfo");
	PQconninfoOption *options = conninfo != NULL ? PQconninfoParse(conninfo, NULL) : NULL;

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->val != NULL && (strcmp(o->keyword, "sslmode") == 0 ||
							   strcmp(o->keyword, "sslrootcert") == 0))
			connspec_set_option(spec, o->keyword, resolve_option_path(server->directory, o));
	}
	PQconninfoFree(options);
}

/* Set the database, also for the fallback. */
void
connspec_set_database(ConnSpec *spec, const char *name)
{
	connspec_set_option(spec, "dbname", name);
	if (spec->fallback != NULL)
		connspec_set_option(spec->fallback, "dbname", name);
}

/*
 * Switch the spec to the next database in which the extension might be installed.  Returns false if
 * no candidates remain.
 */
bool
connspec_advance_to_next_database(ConnSpec *spec)
{
	char	   *name = spec->databases != NULL ? strsep(&spec->databases, "\n") : NULL;

	if (name == NULL || name[0] == '\0')
		return false;
	connspec_set_database(spec, name);
	return true;
}

/* Time for which a server that restarts in place may have no postmaster.pid. */
#define RESTART_GAP_SECONDS	2

/* Socket directory and port of the server named with -D.  Cached, since it may restart later. */
static char *known_host;
static char *known_port;

static bool requires_local_server = false;

/* The node ID of the stopped member named with -D, until the cluster has been asked about it. */
static int	unconfirmed_id = 0;

/* Let this subcommand fail if the server named with -D is down, instead of using other members. */
void
spec_require_local_server(void)
{
	requires_local_server = true;
}

static bool
uses_data_directory(const CommonOptions *common)
{
	return common->token == NULL && common->directory != NULL && common->host == NULL &&
		!(common->dbname != NULL && is_connection_string(common->dbname));
}

/*
 * Return true if the member in this data directory may be restarting in place.  It has no
 * postmaster.pid for a moment then, and removing that file has just modified the directory.
 */
static bool
may_be_restarting(const char *directory)
{
	struct stat st;

	return stat(directory, &st) == 0 &&
		labs((long) (time(NULL) - st.st_mtime)) <= RESTART_GAP_SECONDS &&
		access(psprintf("%s/pg_quorum/members", directory), F_OK) == 0;
}

/* Output callback for "pg_quorum_witness --members". */
static bool
store_node_id(const char *line, void *id)
{
	(void) sscanf(line, "id %d", (int *) id);
	return true;
}

/*
 * Return true if the command can use other members although no server runs in "directory", and warn
 * about that once.  The user of a copy does not expect to change the original cluster, so the state
 * file must have been written for this directory, and no server may run at the member's address.
 */
static bool
can_use_other_members(const char *directory)
{
	static bool warned = false;
	const char *arguments[] = {program("pg_quorum_witness"), "--members", directory, NULL};
	char	   *hosts;
	char	   *ports;

	if (requires_local_server || read_member_addresses(directory, &hosts, &ports) < 2)
		return false;
	if (warned)
		return true;
	if (!hear_program(arguments, store_node_id, &unconfirmed_id) ||
		port_refuses(strsep(&hosts, ","), atoi(ports), DEFAULT_TIMEOUT_SECONDS * 1000) == NULL)
		return false;
	pg_log_warning("no server is running in data directory \"%s\"", directory);
	pg_log_warning_detail("The command connects to the members that this server has last known.");
	warned = true;
	return true;
}

/*
 * Exit if the stopped member named with -D has been removed, which its own files need not show.
 * The leader decides that, or without a leader any member that answers.
 */
static void
require_listed_member(ConnSpec *spec)
{
	static Endpoints endpoints;
	char	   *sql = psprintf("SELECT quorum.is_leader() AS leads, EXISTS (SELECT FROM quorum.members"
							   " WHERE node_id OPERATOR(pg_catalog.=) %d) AS listed", unconfirmed_id);
	bool		listed = true;

	unconfirmed_id = 0;
	endpoints_add(&endpoints, connspec_get_option(spec, "host"), connspec_get_option(spec, "port"));
	endpoints_connect_and_query_all(&endpoints, spec, sql);
	for (int i = 0; i < endpoints.count; i++)
	{
		const PGresult *row = endpoints.list[i].error == NULL ? endpoints.list[i].results[0] : NULL;

		if (row != NULL && is_true(result_field(row, 0, "leads")))
		{
			listed = is_true(result_field(row, 0, "listed"));
			break;
		}
		listed &= row == NULL || is_true(result_field(row, 0, "listed"));
	}
	endpoints_disconnect_and_clear(&endpoints);
	if (listed)
		return;
	pg_log_error("data directory \"%s\" no longer belongs to a member of the cluster", spec->directory);
	pg_log_error_hint("Run the command on a member, or connect to one with -h or --token.");
	exit(EXIT_UNREACHABLE);
}

/*
 * If the options select the server in a data directory, find its address.  Returns false, after
 * printing an error, if no server runs there or has run there during this command, and the other
 * members cannot be used instead.
 */
bool
spec_check_local_server(const CommonOptions *common)
{
	int64		give_up_at = monotonic_ms() + RESTART_GAP_SECONDS * 1000;
	char	   *host;
	char	   *port;

	if (!uses_data_directory(common))
		return true;
	continue_as_directory_owner(common, NULL);
	while (!server_address(common->directory, &host, &port))
	{
		if (known_host != NULL)
			return true;
		if (!may_be_restarting(common->directory) || monotonic_ms() >= give_up_at || interrupted())
		{
			if (can_use_other_members(common->directory))
				return true;
			pg_log_error("no server is running in data directory \"%s\"", common->directory);
			pg_log_error_hint("Start the server, or connect to another member with -h or --token.");
			warn_if_down_with_full_disk(common->directory);
			return false;
		}
		pg_usleep(50 * 1000);
	}
	known_host = host;
	known_port = port;
	return true;
}

/*
 * Set up the connection parameters for the member in a data directory.  Without -U we use the
 * replication role over TCP if possible, with the Unix socket as a fallback (spec->fallback).  If
 * its server is down, the hosts are those of all members, beginning with its own.
 */
static void
spec_use_data_directory(ConnSpec *spec, const CommonOptions *common, const char *directory)
{
	static const char *const names[] = {"quorum.conninfo", "quorum.address", NULL};
	char	   *values[lengthof(names)] = {NULL};
	LocalServer server = {.directory = directory};
	bool		as_member;
	char	   *host = known_host;
	char	   *port = known_port;

	spec->source = FROM_DIRECTORY;
	spec->directory = directory;
	spec->local_is_down = known_host == NULL;
	find_config_directory(&server);
	spec->databases = read_database_list(directory);

	/* In a sandbox, settings, locks and grants must be in the same database with and without -D. */
	if (options_select_sandbox(&(CommonOptions) {0}) && getenv("PGDATABASE") != NULL)
		spec->databases = psprintf("%s\n%s", getenv("PGDATABASE"), spec->databases);
	if (common->username == NULL)
		server_settings(&server, names, values);
	as_member = common->username == NULL && spec_use_replication_role(spec, &server, values[0]);
	if (as_member || getenv("PGDATABASE") == NULL)
		(void) connspec_advance_to_next_database(spec);
	if (spec->local_is_down)
	{
		(void) read_member_addresses(directory, &host, &port);
		spec_use_member_tls_options(spec, &server);
	}
	else if (as_member)
	{
		spec->fallback =
			connspec_create_from_options(&(CommonOptions) {.host = host, .port = port}, NULL);
		connspec_set_option(spec->fallback, "dbname", connspec_get_option(spec, "dbname"));
		host = spec_choose_tcp_host(spec, &server, values[1]);
	}
	else if (local_login_needs_tcp(directory, common->username, common->dbname != NULL ?
								   common->dbname : connspec_get_option(spec, "dbname")))
	{
		spec_use_member_tls_options(spec, &server);
		host = spec_choose_tcp_host(spec, &server, server_setting(&server, names[1]));
	}
	connspec_set_option(spec, "host", host);
	connspec_set_option(spec, "hostaddr", NULL);
	connspec_set_option(spec, "port", port);
}

/*
 * Return true if the spec names a role other than that of the operating system user.  For the owner
 * of PGDATA that role is PGUSER, because the user ID of a container can have any name.
 */
static bool
has_explicit_role(const ConnSpec *spec)
{
	char	   *error;
	const char *user = connspec_get_option(spec, "user");
	const char *os_user = getenv("PGUSER") != NULL && is_pgdata_owner() ? getenv("PGUSER") :
		get_user_name(&error);

	return user != NULL && os_user != NULL && strcmp(user, os_user) != 0;
}

/*
 * If conn leads to a member on this host whose password file we can read, set spec->fallback to
 * connect as the replication role.
 *
 * The operating system user who owns a server can log in through its Unix socket, but usually not
 * on the other members.  Those do accept the replication role.  Does nothing if the spec already
 * has a fallback, names a role, or comes from a token or -D.
 */
void
connspec_add_replication_role_fallback(ConnSpec *spec, PGconn *conn)
{
	PGresult   *rows;
	const char *directory;

	if (spec->fallback != NULL || spec->source != FROM_OPTIONS || has_explicit_role(spec))
		return;
	if (spec->as_socket_owner && connspec_get_option(spec, "service") == NULL)
		continue_as_socket_owner(conn);
	rows = query(conn, "SELECT setting FROM pg_catalog.pg_settings WHERE name = 'data_directory'",
				 0, NULL, spec->timeout_ms, NULL, NULL);
	directory = rows != NULL && PQntuples(rows) == 1 ? result_field(rows, 0, "setting") : NULL;
	if (directory != NULL && access(passfile_locate(directory), R_OK) == 0 &&
		server_is_local(conn, directory))
	{
		spec->fallback =
			connspec_create_from_options(&(CommonOptions) {.directory = pg_strdup(directory)},
										 NULL);
		connspec_set_database(spec->fallback, PQdb(conn));
	}
	PQclear(rows);
}

/*
 * Return the host at which "role", or by default the owner, logs in to the local server.  The spec
 * must have been built from -D, and have a fallback.
 */
const char *
connspec_choose_local_host(const ConnSpec *spec, const char *role)
{
	char	   *port;
	const char *host =
		local_login_host(spec->directory, role, connspec_get_option(spec->fallback, "dbname"), &port);

	return host != NULL ? host : connspec_get_option(spec->fallback, "host");
}

/*
 * Connect to the server in $PGDATA, on whatever port it uses, unless "directory" is NULL.  If that
 * server is down, do the same as with -D.
 */
static void
spec_use_pgdata_env(ConnSpec *spec, const CommonOptions *common, const char *directory)
{
	char	   *host;
	char	   *port;

	if (directory == NULL)
		return;
	if (!server_is_running(directory) && known_host == NULL && can_use_other_members(directory))
	{
		spec_use_data_directory(spec, common, directory);
		return;
	}
	spec->databases = read_database_list(directory);
	if (getenv("PGDATABASE") == NULL)
		(void) connspec_advance_to_next_database(spec);
	host = local_login_host(directory, common->username, connspec_get_option(spec, "dbname"), &port);
	if (host == NULL)
		return;
	connspec_set_option(spec, "host", host);
	connspec_set_option(spec, "port", port);
}

/* Return true if the options leave the choice of server to the variables of a sandbox. */
bool
options_select_sandbox(const CommonOptions *common)
{
	static const char prefix[] = SANDBOX_RELAY_HOST "," SANDBOX_FIRST_HOST ",";
	const char *hosts = getenv("PGHOST");

	return getenv(SANDBOX_VARIABLE) != NULL && hosts != NULL &&
		strncmp(hosts, prefix, strlen(prefix)) == 0 &&
		common->host == NULL && common->directory == NULL && common->token == NULL &&
		(common->dbname == NULL || !is_connection_string(common->dbname));
}

/*
 * Skip the sandbox's relay, which is a different member after each failover, and does not respond
 * without a leader.  The application may have dropped its database, or the extension in it.
 */
static void
spec_use_sandbox(ConnSpec *spec, const CommonOptions *common)
{
	connspec_set_option(spec, "host", strchr(connspec_get_option(spec, "host"), ',') + 1);
	if (common->dbname == NULL)
		spec->databases = pg_strdup(SANDBOX_CLUSTER_DATABASE);
}

/* Return the number of items in a comma-separated list.  NULL or an empty string counts as one. */
static int
count_list_items(const char *list)
{
	int			count = 1;

	for (; list != NULL && *list != '\0'; list++)
		count += *list == ',';
	return count;
}

/*
 * Warn once if the port list does not match the host list.  libpq rejects that, but release 1.0
 * accepted it and used the first ports, so we only warn that servers may be missing from the
 * result.
 */
static void
warn_if_port_count_differs(const char *hosts, const char *ports)
{
	static bool warned = false;
	int			host_count = count_list_items(hosts);
	int			port_count = count_list_items(ports);

	if (warned || port_count == 1 || port_count == host_count)
		return;
	warned = true;
	pg_log_warning("the connection options list %d ports for %d host%s", port_count, host_count,
				   host_count == 1 ? "" : "s");
	pg_log_warning_hint("Give one port for all hosts, or one for each: -h alpha,beta -p 5432,5433.");
}

/*
 * Format the user's connection options for use in a hint, each preceded by a space.  A literal
 * token is a secret, so it is shown as TOKEN; a token file is shown by name.
 */
static const char *
format_connection_options(const CommonOptions *common)
{
	const struct
	{
		const char *option;
		const char *value;
	}			all[] = {
		{"-D", common->directory}, {"-h", common->host}, {"-p", common->port},
		{"-d", common->dbname}, {"-U", common->username}
	};
	PQExpBuffer text = createPQExpBuffer();

	for (size_t i = 0; i < lengthof(all); i++)
	{
		if (all[i].value != NULL)
			appendPQExpBuffer(text, " %s %s", all[i].option, shell_quote_word(all[i].value));
	}
	if (common->token != NULL)
		appendPQExpBuffer(text, " --token=%s", common->token[0] == '@' ? shell_quote_word(common->token) :
						  "TOKEN");
	return text->data;
}

/*
 * connection options as the user gave them, for hints; set by the first
 * connspec_create_from_options() call
 */
static const char *user_connection_options;

/*
 * Return a pg_quorum command line for a hint: the subcommand followed by the user's connection
 * options, so that it reaches the same cluster.
 */
const char *
command_line_for_hint(const char *subcommand)
{
	return psprintf("%s %s%s", progname, subcommand,
					user_connection_options != NULL ? user_connection_options : "");
}

/*
 * Build the connection parameters from the common options.  Exits if the options are invalid.
 *
 * The base is the token, the data directory or the environment, in that order of preference.
 * Explicit -d, -h, -p and -U options override it, except that -p is ignored with a token.  If
 * endpoints is not NULL, the resulting hosts and ports are added to it.
 *
 * If the options select a data directory, root continues as its owner.
 */
ConnSpec *
connspec_create_from_options(const CommonOptions *common, Endpoints *endpoints)
{
	ConnSpec   *spec = pg_malloc0(sizeof(ConnSpec));
	bool		is_conninfo = common->dbname != NULL && is_connection_string(common->dbname);

	continue_as_directory_owner(common, NULL);

	/* PQconndefaults() includes the values from environment variables. */
	spec->options = PQconndefaults();
	if (spec->options == NULL)
		pg_fatal("out of memory");
	spec->command_line_options = format_connection_options(common);
	if (user_connection_options == NULL)
		user_connection_options = spec->command_line_options;
	spec->asked_password = common->no_prompt;
	spec->timeout_ms = (common->timeout > 0 ? common->timeout : DEFAULT_TIMEOUT_SECONDS) * 1000;
	/* libpq would default to the role's name, which is rarely the database with the extension. */
	if (getenv("PGDATABASE") == NULL)
		connspec_set_option(spec, "dbname", "postgres");
	if (common->token != NULL)
	{
		spec->source = FROM_TOKEN;
		spec_use_token(spec, token_read(common->token));
	}
	else if (uses_data_directory(common))
	{
		if (!spec_check_local_server(common))
			exit(EXIT_UNREACHABLE);
		spec_use_data_directory(spec, common, common->directory);
	}
	else if (options_select_sandbox(common))
		spec_use_sandbox(spec, common);
	else if (common->directory == NULL)
		spec_use_pgdata_env(spec, common, options_get_data_directory(common));
	if (is_conninfo)
		spec_merge_conninfo(spec, common->dbname, true);
	else if (common->dbname != NULL)
		connspec_set_database(spec, common->dbname);
	if (is_conninfo ? conninfo_get_option(common->dbname, "dbname") != NULL : common->dbname != NULL)
		spec->databases = NULL;
	if (common->host != NULL)
	{
		connspec_set_option(spec, "host", common->host);
		connspec_set_option(spec, "hostaddr", NULL);
	}
	if (common->port != NULL && common->token == NULL)
		connspec_set_option(spec, "port", common->port);
	if (common->username != NULL)
		connspec_set_option(spec, "user", common->username);

	/* The members' requirement of channel binding holds neither for other roles nor on a socket. */
	if (spec->as_member &&
		(common->username != NULL || (common->host != NULL && common->host[0] == '/')))
		connspec_set_option(spec, "channel_binding", "prefer");
	spec->as_socket_owner = is_root() && common->username == NULL && getenv("PGUSER") == NULL &&
		!has_explicit_role(spec);
	connspec_set_option(spec, "target_session_attrs", "any");
	connspec_set_option(spec, "fallback_application_name", "pg_quorum");
	if (spec->local_is_down && unconfirmed_id != 0)
		require_listed_member(spec);
	if (endpoints != NULL)
	{
		const char *hosts = connspec_get_option(spec, connspec_get_option(spec, "host") ? "host" : "hostaddr");

		warn_if_port_count_differs(hosts, connspec_get_option(spec, "port"));
		endpoints_add(endpoints, hosts, connspec_get_option(spec, "port"));
	}
	return spec;
}
