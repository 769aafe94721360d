/*
 * cmd_token.c
 *	  pg_quorum token: print the token and the command line with which another host can join.
 *
 * The token (see base/token.c) contains the members' addresses, the credentials of the replication
 * role and the cluster secret.  The secrets are read from files, so this must run on a member's
 * host.
 */
#include "bin/host/setup.h"

#include <unistd.h>

#include "bin/base/cli_common.h"
#include "bin/base/token.h"
#include "bin/cluster/local_login.h"
#include "net/secret_keys.h"

#define DATA_DIRECTORY_SQL	"SELECT pg_catalog.current_setting('data_directory')"

static const char help[] =
"pg_quorum token: print the token with which another host joins the cluster.\n\n"
"Usage:\n  pg_quorum token [-D DIRECTORY] [--token-file=FILE] [--witness] [connection options]\n\n"
"      --token-file=FILE  write the token to FILE, readable only by you, instead of\n"
"                         printing it\n"
"      --witness          print only the key that a witness needs\n\n"
COMMON_HELP
"\nRun the command on a member's host, as the owner of the server. The token lets any server\n"
"join the cluster and copy its data, so protect it like a superuser's password.\n";

/*
 * Set the token's host and port lists to the members that run PostgreSQL, leader first.  Logs an
 * error and returns false on failure.
 */
static bool
fill_token_hosts(Token *token, PGconn *conn)
{
	PGresult   *rows = query_checked(conn, "SELECT pg_catalog.string_agg(host, ',' ORDER BY role = "
									 "'leader' DESC, node_id) AS hosts, pg_catalog.string_agg("
									 "pg_port::text, ',' ORDER BY role = 'leader' DESC, node_id) AS ports"
									 " FROM quorum.members WHERE pg_port IS NOT NULL", 0, NULL, 10000);

	if (rows == NULL)
		return false;
	if (result_field(rows, 0, "hosts") == NULL)
		return refuse("this server is not a member of a cluster",
					  psprintf("Run \"%s init\" first.", progname));
	token->hosts = pg_strdup(result_field(rows, 0, "hosts"));
	token->ports = pg_strdup(result_field(rows, 0, "ports"));
	PQclear(rows);
	return true;
}

/*
 * Set the token's cluster secret, connection options, user and password from the local server's
 * settings and files.  Logs an error and returns false on failure, for example if the server is not
 * on this host.
 */
static bool
fill_token_secrets(Token *token, PGconn *conn, const char *directory)
{
	PGresult   *rows = query_checked(conn, "SELECT pg_catalog.current_setting('quorum.secret_file') AS f,"
									 " pg_catalog.current_setting('quorum.conninfo') AS c,"
									 " pg_catalog.current_setting('data_directory') AS d",
									 0, NULL, 10000);
	const char *file;

	if (rows == NULL)
		return false;
	if (directory == NULL)
		directory = result_field(rows, 0, "d");
	file = resolve_in_directory(directory, result_field(rows, 0, "f"));
	token->secret = server_is_local(conn, directory) ? file_read_text_if_exists(file) : NULL;

	/*
	 * A token cannot carry UTF-16, so convert such a secret file.  Members accept the secret in
	 * either encoding.
	 */
	if (token->secret != NULL &&
		((unsigned char) token->secret[0] >= 0xfe || token->secret[1] == '\0'))
		token->secret = file_read_normalized(file);
	if (token->secret == NULL)
		return refuse("the cluster secret was not found on this host in \"%s\"",
					  "The join token contains the cluster secret. Run this on the host of a member, as the "
					  "owner of the server, and specify its data directory with -D.",
					  file);
	token->conninfo = pg_strdup(result_field(rows, 0, "c"));
	if (access(psprintf("%s/" PGQ_KEY_DIR_UNVERIFIED, directory), F_OK) == 0)
		token->unverified = "yes";
	token->user = conninfo_get_option(token->conninfo, "user");
	token->password = conninfo_get_option(token->conninfo, "password");
	if (token->user == NULL)
		token->user = pg_strdup(PQuser(conn));
	if (token->password == NULL)
		token->password = passfile_read_password(directory, token->user);
	PQclear(rows);
	return true;
}

/* Return the join token as text.  Logs an error and returns NULL on failure. */
static char *
build_encoded_token(PGconn *conn, const char *directory)
{
	Token		token = {0};

	token.dbname = pg_strdup(PQdb(conn));
	if (!fill_token_hosts(&token, conn) || !fill_token_secrets(&token, conn, directory) ||
		!check_no_newline("the name of the database", token.dbname) ||
		!check_no_newline("the password of the role", token.password != NULL ? token.password : ""))
		return NULL;
	return token_encode(&token);
}

/*
 * Print only the token, without instructions, for output to a file or pipe.  Returns false on
 * failure.
 */
static bool
print_token(PGconn *conn, const char *directory)
{
	const char *text = build_encoded_token(conn, directory);

	return text != NULL && printf("%s\n", text) > 0 && fflush(stdout) == 0;
}

/*
 * Print the key for a witness, or write it to key_file if that is not NULL.  Logs an error and
 * returns false on failure.
 */
static bool
print_witness_key(PGconn *conn, const char *directory, const char *key_file)
{
	Token		token = {0};
	const char *keys;

	if (!fill_token_secrets(&token, conn, directory))
		return false;
	keys = token_convert_to_witness_keys(token.secret);
	if (pgq_secret_format(keys, strcspn(keys, "\n")) != PGQ_SECRET_WITNESS_KEY)
		return refuse("this cluster is not encrypted, so there is no separate key for a witness",
					  "Omit --witness, and give the witness the complete join token.");
	if (key_file == NULL)
		return fputs(keys, stdout) >= 0 && fflush(stdout) == 0;
	write_token_file(key_file, keys);
	return true;
}

/*
 * Return extra options to show in the join command.  If this server is a Debian cluster, the new
 * one probably is too, and needs --overwrite and --allow (see docs/production.md).
 */
static const char *
suggested_join_options(const char *directory)
{
	LocalServer server = {.directory = directory};

	find_config_directory(&server);
	return server.config_directory != NULL ? " --overwrite --allow=NETWORK" : "";
}

/*
 * Print the "pg_quorum join" command to run on another host.  If token_file is not NULL, the token
 * is written to that file instead of being printed.  Logs an error and returns false on failure.
 */
bool
print_join_line(PGconn *conn, const char *directory, const char *token_file)
{
	char	   *text = build_encoded_token(conn, directory);
	const char *options = suggested_join_options(directory);

	if (text == NULL)
		return false;
	if (token_file != NULL)
	{
		write_token_file(token_file, psprintf("%s\n", text));
		printf("Copy the file \"%s\" to another host. There, as the user that will own the server:\n\n"
			   "  %s join -D DIRECTORY%s --address=ITS_ADDRESS @%s\n\n", token_file, progname,
			   options, token_file);
		return true;
	}
	printf("On another host, as the user that will own the server there:\n\n"
		   "  %s join -D DIRECTORY%s --address=ITS_ADDRESS %s\n\n"
		   "The token is a secret: it lets a server join the cluster. It can also come from\n"
		   "a file (@FILE), standard input (-) or PG_QUORUM_TOKEN.\n", progname, options, text);
	return true;
}

/* If still root, continue as the owner of the data directory with the secret, unless it is NULL. */
static void
continue_as_secret_owner(CommonOptions common, const char *directory, const char *token_file)
{
	common.directory = directory;
	continue_as_directory_owner(&common, token_file);
}

/* Connect to the spec's database or, if that lacks the extension, to the first one that has it. */
static void
connect_to_extension_database(Endpoints *endpoints, ConnSpec *spec)
{
	do
	{
		endpoints_disconnect_keep_hosts(endpoints);
		endpoints_connect_and_query_all(endpoints, spec, "SELECT FROM quorum.members LIMIT 0");
	} while (endpoint_lacks_extension(&endpoints->list[0]) &&
			 connspec_advance_to_next_database(spec));
}

/*
 * Entry point of "pg_quorum token".  Returns the exit code.
 */
int
cmd_token(int argc, char **argv)
{
	CommonOptions common = {0};
	Endpoints	endpoints = {0};
	ConnSpec   *spec;
	const char *directory = getenv("PGDATA");
	const char *file = NULL;
	bool		witness = false;
	bool		token_only;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		TEXT("token-file", 0, &file),
		FLAG("witness", 0, &witness),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	if (common.directory != NULL)
		directory = common.directory;
	continue_as_server_owner(&common, file);
	continue_as_secret_owner(common, directory, file);

	/* The secret of a member that is down may be outdated. */
	spec_require_local_server();

	/* Without this check, libpq's defaults could lead to another server on this host. */
	if (common.port == NULL && common.dbname == NULL && !spec_check_local_server(&common))
		return EXIT_UNREACHABLE;
	common.directory = NULL;	/* connect as the invoking user, not as the replication role */
	if (directory != NULL && common.host == NULL &&
		(common.dbname == NULL || (common.port == NULL && !is_connection_string(common.dbname))))
		(void) local_login_set_options(&common, directory);
	if (common.dbname == NULL && options_select_sandbox(&(CommonOptions) {0}))
		common.dbname = SANDBOX_CLUSTER_DATABASE;	/* the token's role has privileges only there */
	spec = connspec_create_from_options(&common, &endpoints);
	if (directory != NULL && common.dbname == NULL)
	{
		spec->databases = read_database_list(directory);
		if (getenv("PGDATABASE") == NULL)
			(void) connspec_advance_to_next_database(spec);
	}
	connect_to_extension_database(&endpoints, spec);
	if (endpoints.list[0].error != NULL)
	{
		pg_log_error("could not connect to %s: %s", endpoint_name(&endpoints.list[0]),
					 endpoints.list[0].error);
		pg_log_error_hint("%s", endpoint_error_hint(spec, &endpoints.list[0]));
		return EXIT_UNREACHABLE;
	}
	if (geteuid() == 0)
		continue_as_secret_owner(common, query_value(endpoints.list[0].conn, DATA_DIRECTORY_SQL, 0,
													 NULL, 10000), file);
	if (witness)
		return print_witness_key(endpoints.list[0].conn, directory, file) ?
			EXIT_FINE : EXIT_DEGRADED;
	token_only = file == NULL && !isatty(STDOUT_FILENO);
	return (token_only ? print_token(endpoints.list[0].conn, directory) :
			print_join_line(endpoints.list[0].conn, directory, file)) ? EXIT_FINE : EXIT_DEGRADED;
}
