/*
 * connection_spec.c
 *	  How to connect to any member: from options, the environment, a token, or a member's directory.
 *
 * Not here: the connections themselves (connect.c).
 */
#include "bin/base/connect.h"

#include <unistd.h>

#include "common/username.h"

#include "bin/base/clean_environment.h"
#include "bin/host/member_files.h"
#include "bin/host/local.h"
#include "bin/host/setup.h"
#include "bin/base/token.h"

/*
 * The account of a server has written it, and root may use it here.  With some words libpq writes a
 * file, loads a library, or reads more words from a file, and each of its releases knows new ones.
 * So root takes those that are known to do nothing else than to connect.
 */
static bool
is_option_safe_to_use(const PQconninfoOption *option)
{
	static const char *const known[] = {"user", "password", "passfile", "host", "hostaddr",
		"port", "dbname", "application_name", "connect_timeout", "tcp_user_timeout",
		"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count",
		"channel_binding", "require_auth", "requirepeer", "sslmode", "sslnegotiation",
		"sslcompression", "sslcert", "sslkey", "sslpassword", "sslcertmode", "sslrootcert",
		"sslcrl", "sslcrldir", "sslsni", "ssl_min_protocol_version",
		"ssl_max_protocol_version", "gssencmode", "gssdelegation", "krbsrvname", "options",
	"target_session_attrs", "load_balance_hosts", "client_encoding"};

	if (geteuid() != 0)
		return true;
	for (size_t i = 0; i < lengthof(known); i++)
	{
		if (strcmp(option->keyword, known[i]) == 0)
			return strcmp(option->keyword, "sslkey") != 0 || strchr(option->val, ':') == NULL;
	}
	return false;
}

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
			pg_log_error("a password on a command line can be read by everyone on this host");
			pg_log_error_hint("Use ~/.pgpass, PGPASSFILE or PGPASSWORD, or wait to be asked.");
			exit(EXIT_USAGE);
		}
		spec_set_option(spec, o->keyword, o->val);
	}
	PQconninfoFree(given);
}

/* What it has from the environment is libpq's own default again, but for where to connect. */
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
			spec_set_option(spec, o->keyword, o->val);
	}
	PQconninfoFree(defaults);
	spec->as_member = true;
}

static void
spec_use_token(ConnSpec *spec, const Token *token)
{
	spec_ignore_environment(spec);
	if (token->conninfo != NULL)
	{
		spec_merge_conninfo(spec, token->conninfo, false);
		/* a path on a member, relative to its data directory */
		spec_set_option(spec, "passfile", NULL);
	}
	spec_set_option(spec, "host", token->hosts);
	spec_set_option(spec, "hostaddr", NULL);
	spec_set_option(spec, "port", token->ports);
	spec_set_option(spec, "dbname", token->dbname);
	spec_set_option(spec, "user", token->user);
	if (token->password != NULL)
		spec_set_option(spec, "password", token->password);
}

/* A file that a member names: its server works in its data directory. */
static const char *
resolve_option_path(const char *directory, const PQconninfoOption *option)
{
	bool		is_file = strcmp(option->keyword, "passfile") == 0 ||
		(strncmp(option->keyword, "ssl", 3) == 0 && strcmp(option->keyword, "sslmode") != 0);
	char	   *path = psprintf("%s/%s", directory, option->val);

	return is_file && option->val[0] != '/' && access(path, F_OK) == 0 ? path : option->val;
}

/*
 * The role with which the members stream may also look, and ask for changes, when init has made
 * it: with its password, or whatever else quorum.conninfo has for it.
 */
static bool
spec_use_replication_role(ConnSpec *spec, const LocalServer *server)
{
	char	   *conninfo = server_setting(server, "quorum.conninfo");
	char	   *password = passfile_read_password(server->directory, REPLICATION_ROLE);
	PQconninfoOption *options = conninfo != NULL ? PQconninfoParse(conninfo, NULL) : NULL;
	bool		known = password != NULL;

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		known |= strcmp(o->keyword, "user") == 0 && o->val != NULL &&
			strcmp(o->val, REPLICATION_ROLE) == 0;
	if (known)
		spec_ignore_environment(spec);
	for (PQconninfoOption *o = options; known && o != NULL && o->keyword != NULL; o++)
	{
		if (o->val != NULL && strcmp(o->keyword, "dbname") != 0 && strcmp(o->keyword, "port") != 0 &&
			is_option_safe_to_use(o))
			spec_set_option(spec, o->keyword, resolve_option_path(server->directory, o));
	}
	PQconninfoFree(options);
	if (known)
		spec_set_option(spec, "user", REPLICATION_ROLE);
	if (password != NULL)
		spec_set_option(spec, "password", password);
	return known;
}

bool
socket_rejects_role(const char *directory, const char *port, const char *role)
{
	const char *keywords[] = {"host", "port", "user", "dbname", "connect_timeout", NULL};
	const char *values[] = {directory, port, role, "postgres", "3", NULL};
	PGconn	   *conn = role != NULL ? PQconnectdbParams(keywords, values, 0) : NULL;
	bool		refuses = conn != NULL && PQstatus(conn) != CONNECTION_OK &&
		!PQconnectionNeedsPassword(conn) && !PQconnectionUsedPassword(conn);

	PQfinish(conn);
	return refuses;
}

/*
 * Such a role comes as it would from any other host: by the address that the members know, and with
 * the same proof of who the server is.
 */
static char *
spec_prepare_tcp_host(ConnSpec *spec, const LocalServer *server)
{
	char	   *conninfo = server_setting(server, "quorum.conninfo");
	char	   *address = server_setting(server, "quorum.address");
	PQconninfoOption *options = conninfo != NULL ? PQconninfoParse(conninfo, NULL) : NULL;
	char	   *host;
	int			quorum_port;

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->val != NULL && (strcmp(o->keyword, "sslmode") == 0 ||
							   strcmp(o->keyword, "sslrootcert") == 0))
			spec_set_option(spec, o->keyword, resolve_option_path(server->directory, o));
	}
	PQconninfoFree(options);
	return address != NULL && split_address(address, &host, &quorum_port) ? host :
		server_tcp_host(server->directory);
}

bool
spec_next_database(ConnSpec *spec)
{
	char	   *name = spec->databases != NULL ? strsep(&spec->databases, "\n") : NULL;

	if (name == NULL || name[0] == '\0')
		return false;
	spec_set_option(spec, "dbname", name);
	if (spec->fallback != NULL)
		spec_set_option(spec->fallback, "dbname", name);
	return true;
}

static void
spec_use_data_directory(ConnSpec *spec, const CommonOptions *common)
{
	LocalServer server = {.directory = common->directory};
	static char *known_host;	/* a former leader restarts while this program goes on */
	static char *known_port;
	const char *mode;
	bool		as_member;
	char	   *address;
	char	   *host;
	char	   *socket;
	char	   *port;
	int			quorum_port;

	if (server_address(common->directory, &host, &port))
	{
		known_host = host;
		known_port = port;
	}
	socket = host = known_host;
	port = known_port;
	if (host == NULL)
	{
		pg_log_error("no server runs in \"%s\"", common->directory);
		pg_log_error_hint("Start it, or name another member with -h, or the token of the cluster with --token.");
		warn_if_disk_full(common->directory);
		exit(EXIT_UNREACHABLE);
	}
	find_config_directory(&server);
	spec_set_option(spec, "port", port);
	spec->databases = read_database_list(common->directory);
	as_member = common->username == NULL && spec_use_replication_role(spec, &server);
	if (as_member || getenv("PGDATABASE") == NULL)
		(void) spec_next_database(spec);
	if (as_member)
	{
		host = server_tcp_host(common->directory);
		mode = spec_get_option(spec, "sslmode");
		/* The certificate is for the host as the others know it. */
		if (mode != NULL && strcmp(mode, "verify-full") == 0 &&
			(address = server_setting(&server, "quorum.address")) != NULL)
			(void) split_address(address, &host, &quorum_port);
	}
	else
	{
		if (socket_rejects_role(socket, port, common->username))
			host = spec_prepare_tcp_host(spec, &server);
		socket = NULL;
	}
	spec_set_option(spec, "host", host);
	spec_set_option(spec, "hostaddr", NULL);
	if (socket != NULL)
		spec->fallback = spec_create(&(CommonOptions) {.host = socket, .port = port,
								.dbname = pg_strdup(spec_get_option(spec, "dbname"))}, NULL);
}

/* A name of a role that this user has not got from the system. */
static bool
has_explicit_role(const ConnSpec *spec)
{
	char	   *error;
	const char *user = spec_get_option(spec, "user");
	const char *os_user = get_user_name(&error);

	return user != NULL && os_user != NULL && strcmp(user, os_user) != 0;
}

void
spec_find_fallback_role(ConnSpec *spec, PGconn *conn)
{
	PGresult   *rows;
	const char *directory;

	if (spec->fallback != NULL || spec->source != FROM_OPTIONS || has_explicit_role(spec))
		return;
	rows = query(conn, "SELECT setting FROM pg_catalog.pg_settings WHERE name = 'data_directory'",
				 0, NULL, spec->timeout_ms, NULL, NULL);
	directory = rows != NULL && PQntuples(rows) == 1 ? result_field(rows, 0, "setting") : NULL;
	if (directory != NULL && access(psprintf("%s/" PASSWORD_FILE, directory), R_OK) == 0 &&
		server_is_local(conn, directory))
		spec->fallback = spec_create(&(CommonOptions) {.directory = pg_strdup(directory)}, NULL);
	PQclear(rows);
}

bool
spec_add_socket_endpoint(const ConnSpec *spec, Endpoints *endpoints)
{
	if (spec->source != FROM_DIRECTORY || spec->fallback == NULL)
		return false;
	endpoints_add(endpoints, spec_get_option(spec->fallback, "host"), spec_get_option(spec->fallback, "port"));
	return true;
}

/* Without a word of where, the server of PGDATA is meant, whatever its port is. */
static void
spec_use_pgdata_env(ConnSpec *spec)
{
	const char *directory = getenv("PGDATA");
	char	   *host;
	char	   *port;

	if (directory == NULL || getenv("PGHOST") != NULL || getenv("PGHOSTADDR") != NULL ||
		getenv("PGSERVICE") != NULL ||
		access(psprintf("%s/postmaster.pid", directory), R_OK) != 0 ||
		!server_address(directory, &host, &port))
		return;
	spec_set_option(spec, "host", host);
	spec_set_option(spec, "port", port);
	spec->databases = read_database_list(directory);
	if (getenv("PGDATABASE") == NULL)
		(void) spec_next_database(spec);
}

static int
count_list_items(const char *list)
{
	int			count = 1;

	for (; list != NULL && *list != '\0'; list++)
		count += *list == ',';
	return count;
}

/*
 * libpq refuses lists that do not match.  Release 1.0 accepted them, and took the first ports: so
 * somebody hears which servers are missing in the answer.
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
	pg_log_warning("%d ports do not match %d host%s", port_count, host_count,
				   host_count == 1 ? "" : "s");
	pg_log_warning_hint("Give one port for all hosts, or one for each: -h alpha,beta -p 5432,5433.");
}

bool
is_connection_string(const char *text)
{
	return strchr(text, '=') != NULL || strncmp(text, "postgres://", 11) == 0 ||
		strncmp(text, "postgresql://", 13) == 0;
}

const char *
shell_quote_word(const char *word)
{
	PQExpBuffer text = createPQExpBuffer();

	if (word[0] != '\0' && word[strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
									 "0123456789_@%+=:,./-")] == '\0')
		return word;
	appendPQExpBufferChar(text, '\'');
	for (; *word != '\0'; word++)
		appendPQExpBuffer(text, *word == '\'' ? "'\\''" : "%c", *word);
	appendPQExpBufferChar(text, '\'');
	return text->data;
}

/* A token in a command would be a secret on the screen: only its file is named. */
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

static const char *user_connection_options;	/* others are made of it */

const char *
command_line_for_hint(const char *subcommand)
{
	return psprintf("%s %s%s", progname, subcommand, user_connection_options != NULL ? user_connection_options : "");
}

ConnSpec *
spec_create(const CommonOptions *common, Endpoints *endpoints)
{
	ConnSpec   *spec = pg_malloc0(sizeof(ConnSpec));
	bool		is_conninfo = common->dbname != NULL && is_connection_string(common->dbname);

	/* The environment is in the defaults. */
	spec->options = PQconndefaults();
	if (spec->options == NULL)
		pg_fatal("out of memory");
	spec->command_line_options = format_connection_options(common);
	if (user_connection_options == NULL)
		user_connection_options = spec->command_line_options;
	spec->asked_password = common->no_prompt;
	spec->timeout_ms = (common->timeout > 0 ? common->timeout : DEFAULT_TIMEOUT_SECONDS) * 1000;
	/* The default name is that of the role, where the extension seldom is. */
	if (getenv("PGDATABASE") == NULL)
		spec_set_option(spec, "dbname", "postgres");
	if (common->token != NULL)
	{
		spec->source = FROM_TOKEN;
		spec_use_token(spec, token_read(common->token));
	}
	else if (common->directory != NULL && common->host == NULL && !is_conninfo)
	{
		spec->source = FROM_DIRECTORY;
		spec_use_data_directory(spec, common);
	}
	else if (common->host == NULL && common->port == NULL && !is_conninfo)
		spec_use_pgdata_env(spec);
	if (is_conninfo)
		spec_merge_conninfo(spec, common->dbname, true);
	else if (common->dbname != NULL)
		spec_set_option(spec, "dbname", common->dbname);
	if (common->host != NULL)
	{
		spec_set_option(spec, "host", common->host);
		spec_set_option(spec, "hostaddr", NULL);
	}
	if (common->port != NULL && common->token == NULL)
		spec_set_option(spec, "port", common->port);
	if (common->username != NULL)
		spec_set_option(spec, "user", common->username);
	spec_set_option(spec, "target_session_attrs", "any");
	spec_set_option(spec, "fallback_application_name", "pg_quorum");
	if (endpoints != NULL)
	{
		const char *hosts = spec_get_option(spec, spec_get_option(spec, "host") ? "host" : "hostaddr");

		warn_if_port_count_differs(hosts, spec_get_option(spec, "port"));
		endpoints_add(endpoints, hosts, spec_get_option(spec, "port"));
	}
	return spec;
}
