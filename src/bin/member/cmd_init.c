/*
 * cmd_init.c
 *	  pg_quorum init: a cluster of one, from a running server or an empty directory.
 *
 * Not here: what a server needs for that (setup.c).
 */
#include "bin/host/setup.h"

#include <netdb.h>
#include <unistd.h>

#include "common/username.h"
#include "bin/cluster/local_login.h"
#include "bin/cluster/member_survey.h"
#include "bin/host/declared_secret.h"
#include "bin/host/local_server_control.h"
#include "bin/host/member_keys.h"
#include "bin/host/patroni.h"
#include "shared/libpq_env.h"
#include "shared/local_address.h"
#include "sync_standby_precheck.h"

#define START_SECONDS 300		/* as server_start() waits */

static const char help[] =
"pg_quorum init: create a one-member cluster from a running server or an empty directory.\n\n"
"Usage:\n"
"  pg_quorum init [-D DIRECTORY] --address=HOST:PORT [OPTION]... [connection options]\n"
"  pg_quorum init --initdb -D DIRECTORY --address=HOST:PORT [OPTION]...\n\n"
"      --initdb           initialize a new server in the empty DIRECTORY\n"
"      --locale=LOCALE    passed to initdb, like the other locale options (--lc-…, --icu-…,\n"
"                         and --locale-provider), --encoding, --text-search-config\n"
"                         and --allow-group-access\n"
"      --wal-segsize=MB   passed to initdb\n"
"      --waldir=DIR       passed to initdb\n"
"      --name=NAME        name of the member (default: the host name)\n"
"      --address=HOST[:PORT]  address at which other members reach this one; PORT is\n"
"                         the quorum port (default: PostgreSQL's port + 2000)\n"
"      --allow=NETWORK    accept members from NETWORK in pg_hba.conf; may be repeated\n"
"      --http=HOST:PORT   HTTP address for load balancers, probes and monitoring;\n"
"                         the host * means all addresses\n"
"      --set=NAME=VALUE   additional setting for this server; may be repeated\n"
"      --config-dir=DIR   /etc/postgresql/VERSION/NAME of a Debian cluster\n"
"                         (default: the one that refers to DIRECTORY)\n"
UNIT_HELP
"      --log=FILE         server log (default: DIRECTORY/server.log); if FILE is a\n"
"                         directory, it gets one file for each day of the week\n"
"      --no-encrypt       do not encrypt the traffic between members\n"
"      --restart          restart the server if necessary\n"
"  -y, --yes              do not ask before changing settings\n"
"      --token-file=FILE  write the join token to FILE instead of printing it\n\n"
COMMON_HELP
"\nThe command needs a superuser, and write access to the data directory to store the secret.\n\n"
"Exit codes: 0 success, 1 failed, 3 server not reachable, 4 invalid options, 5 restart the\n"
"server and run the command again.\n";

/* ---- an empty directory ----------------------------------------------------------------- */

/* The mark of a directory that an earlier run has begun with, and not ended. */
static char *
mark_of(const Setup *setup)
{
	return psprintf("%s/pg_quorum.founding", setup->server.directory);
}

static bool
check_ports(Setup *setup, int port)
{
	int			ports[2] = {port, setup->quorum_port};

	if (ports[1] == 0)
		ports[1] = default_quorum_port(port);
	if (ports[0] == ports[1])
		return refuse("PostgreSQL's port and the quorum port must differ",
					  "Choose another port with --address=HOST:PORT.");
	for (int i = 0; i < 2; i++)
	{
		if (!pgq_port_is_free(ports[i]))
			return refuse("port %d is in use on this host",
						  i == 0 ? "Choose another port with --port." :
						  "Choose another port with --address=HOST:PORT.", ports[i]);
	}
	return true;
}

/* Run initdb for a new member in the given directory.  Returns false after logging an error. */
bool
setup_run_initdb(const Setup *setup, const char *directory)
{
	const char *arguments[FORWARDED_OPTIONS_MAX + 9] =
		{program("initdb"), "-D", directory, "-k",
	"--auth-local=peer", "--auth-host=scram-sha-256", "-U", setup->superuser};

	memcpy(arguments + 8, setup->passed.arguments, sizeof(setup->passed.arguments));
	return run_program(arguments, NULL, NULL);
}

static bool
run_initdb(const Setup *setup)
{
	printf("initializing a new server in %s\n", setup->server.directory);
	if (!setup_run_initdb(setup, setup->server.directory))
		return false;
	file_write_durably_or_exit(mark_of(setup), "");
	return true;
}

/* Asked before anything is made: the server would run, and be no member. */
static bool
is_known_host(const char *host)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	int			error = getaddrinfo(host, NULL, &hints, &found);

	if (found != NULL)
		freeaddrinfo(found);
	return error == 0 ||
		refuse("could not resolve host \"%s\" of --address: %s",
			   "Other members reach this server by that host name. Add the name to DNS or to /etc/hosts first.",
			   host, gai_strerror(error));
}

static bool
make_directory(Setup *setup, const CommonOptions *common)
{
	bool		begun = access(mark_of(setup), F_OK) == 0;
	int			port = DEF_PGPORT;

	if (setup->host == NULL)
		return refuse("the address of this member is not known",
					  "Use --address=HOST:PORT, with a host that the other members can reach.");
	if (!begun && !is_known_host(setup->host))
		return false;
	if (!begun && !directory_is_empty(setup->server.directory))
		return refuse("directory \"%s\" is not empty",
					  "To turn an existing server into a cluster, start it and omit --initdb.",
					  setup->server.directory);
	if (begun && server_is_running(setup->server.directory))
		return true;
	if ((common->port != NULL && !port_option(common->port, &port)) || !check_ports(setup, port) ||
		(!begun && !run_initdb(setup)))
		return false;
	setup_new_directory(setup, port);
	printf("starting the server\n");
	if (server_start(&setup->server))
		return true;
	pg_log_error_hint("Fix the cause, then run the command again.");
	return false;
}

/* ---- a running server ------------------------------------------------------------------- */

/* A server that was not shut down may recover for minutes before it lets anybody in. */
static void
wait_for_start(const char *directory)
{
	Retry		retry = retry_for(START_SECONDS * 1000, 100);

	if (server_has_status(directory, "starting"))
		printf("waiting until the server has started\n");
	while (retry_next(&retry) && server_has_status(directory, "starting"))
		continue;
}

static PGconn *
connect_to(const Setup *setup, const CommonOptions *given)
{
	static Endpoints endpoints;
	CommonOptions common = *given;
	ConnSpec   *spec;

	if (setup->server.directory != NULL && server_is_running(setup->server.directory))
		wait_for_start(setup->server.directory);
	if (setup->server.directory != NULL && common.host == NULL &&
		(common.dbname == NULL || !is_connection_string(common.dbname)) &&
		!local_login_set_options(&common, setup->server.directory))
	{
		pg_log_error("no server is running in data directory \"%s\"", setup->server.directory);
		pg_log_error_hint("Start the server first, or use --initdb to initialize a new server in that directory.");
		exit(EXIT_UNREACHABLE);
	}
	if (common.timeout == 0)
		common.timeout = 30;
	endpoints_disconnect_and_clear(&endpoints);	/* it was restarted */
	spec = connspec_create_from_options(&common, &endpoints);
	endpoints_connect_and_query_all(&endpoints, spec, "SELECT 1");
	if (interrupted())
		exit(EXIT_INTERRUPTED);
	if (endpoints.list[0].error != NULL)
	{
		pg_log_error("could not connect to %s: %s", endpoint_name(&endpoints.list[0]),
					 endpoints.list[0].error);
		pg_log_error_hint("%s", endpoint_error_hint(spec, &endpoints.list[0]));
		exit(EXIT_UNREACHABLE);
	}
	return endpoints.list[0].conn;
}

/* The data directory of the server when it is on this host and ours. */
static void
find_directory(Setup *setup, PGconn *conn)
{
	char	   *directory = query_value(conn, "SELECT pg_catalog.current_setting('data_directory')",
										0, NULL, 10000);

	setup->server.directory = NULL;
	if (directory != NULL && access(directory, W_OK) == 0 && server_is_local(conn, directory))
	{
		setup->server.directory = directory;
		server_locate_config(&setup->server, conn);
	}
}

static bool
check_server(PGconn *conn)
{
	PGresult   *result = query_checked(conn, "SELECT pg_catalog.pg_is_in_recovery() AS standby, "
									   "pg_catalog.current_setting('is_superuser') AS super",
									   0, NULL, 10000);

	if (result == NULL)
		return false;
	if (is_true(result_field(result, 0, "standby")))
		return refuse("this server is a standby",
					  "Run the command on the primary. This standby can join afterwards.");
	if (strcmp(result_field(result, 0, "super"), "on") != 0)
		return refuse("role \"%s\" is not a superuser", "Connect as a superuser with -U.",
					  PQuser(conn));
	PQclear(result);
	return true;
}

/*
 * Log an error and return false if creating the extension would add its tables to a publication.
 * PostgreSQL cannot keep them out of a publication FOR ALL TABLES.
 */
static bool
check_publications(PGconn *conn)
{
	PGresult   *result = query_checked(conn, "SELECT pubname FROM pg_catalog.pg_publication WHERE puballtables"
									   " AND NOT EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'pg_quorum')"
									   " ORDER BY 1", 0, NULL, 10000);
	bool		fit = result != NULL && PQntuples(result) == 0;

	if (result != NULL && !fit)
	{
		pg_log_error("publication \"%s\" would include the tables of pg_quorum", PQgetvalue(result, 0, 0));
		pg_log_error_detail("It is defined FOR ALL TABLES. A subscriber that lacks the tables of the schema "
							"quorum stops at the next change of a cluster-wide setting or an application lock.");
		pg_log_error_hint("Drop the publication and create it again FOR TABLES IN SCHEMA, in one transaction, "
						  "or name another database than \"%s\" with -d.", PQdb(conn));
	}
	PQclear(result);
	return fit;
}

static bool
confirm(const Setup *setup, const Settings *changes, bool secrets)
{
	for (int i = 0; i < changes->count; i++)
	{
		printf("  ALTER SYSTEM SET %s = '%s'\n", changes->names[i], changes->values[i]);
		if (strcmp(changes->names[i], "ssl_key_file") == 0 &&
			strcmp(changes->values[i], PGQ_KEY_DIR_SERVER_PEM) == 0)
			printf("    (the cluster's certificate replaces the configured one, such as Debian's snakeoil)\n");
	}
	if (secrets)
		printf("  new files %s and %s in the data directory\n", setup->secret_file,
			   setup->encrypted ? PGQ_KEY_DIR_PASSFILE : PGQ_PLAIN_PASSFILE);
	if (secrets && setup->encrypted)
		printf("  members connect with TLS, and the server offers it to all clients\n");
	for (int i = 0; i < setup->network_count; i++)
		printf("  pg_hba.conf: allow replication connections of role %s from %s\n", REPLICATION_ROLE, setup->networks[i]);
	if (changes->count == 0 && !secrets && setup->network_count == 0)
		return true;
	return setup->yes || ask_yes("Make these changes?");
}

static bool
is_member_already(const Setup *setup)
{
	return exists_in_directory(setup->server.directory, "pg_quorum/state");
}

/*
 * Return false after logging an error if a new cluster would adopt a secret that can be guessed, or
 * one that rules out encryption without the user having asked for that.
 */
static bool
check_given_secret(const Setup *setup)
{
	const char *path = resolve_in_directory(setup->server.directory, setup->secret_file);
	bool		is_guessable = declared_secret_warn_if_guessable(path);

	if (is_member_already(setup))
		return true;
	if (is_guessable)
		return refuse("cannot create a cluster with the secret in \"%s\"",
					  "Remove the file, so that a random secret is generated.", path);
	return setup->encrypted || setup->no_encrypt ||
		refuse("cannot create an encrypted cluster, because \"%s\" has the format of release 1.3",
			   "Remove the file, so that a new secret is generated, or use --no-encrypt.", path);
}

static bool
allow_networks(const Setup *setup, PGconn *conn)
{
	const char *path;

	if (setup->network_count == 0)
		return true;
	path = query_value(conn, "SELECT pg_catalog.current_setting('hba_file')", 0, NULL, 10000);
	if (path == NULL)
		return false;
	if (setup->tls_only && !is_member_already(setup))
		hba_reject_members_without_tls(path);
	(void) hba_allow_members(path, REPLICATION_ROLE, PQdb(conn),
							 setup->networks, setup->network_count);
	return true;
}

static void
warn_of_hba(PGconn *conn)
{
	PGresult   *result = query_checked(conn, "SELECT pg_catalog.count(*) AS rules FROM "
									   "pg_catalog.pg_hba_file_rules WHERE error IS NULL AND type LIKE "
									   "'host%' AND 'replication' = ANY (database) AND auth_method <> "
									   "'reject' AND address NOT IN ('127.0.0.1', '::1')",
									   0, NULL, 10000);

	if (result != NULL && strcmp(result_field(result, 0, "rules"), "0") == 0)
	{
		pg_log_warning("pg_hba.conf accepts no replication connections from other hosts");
		pg_log_warning_hint("Run this again with --allow=NETWORK, for example "
							"--allow=10.0.0.0/24.");
	}
	PQclear(result);
}

/*
 * True when the settings in force are not the ones that are written.  Whether the server has read
 * them by now does not matter to pg_file_settings.
 */
static bool
restart_is_needed(PGconn *conn, const Settings *changes)
{
	PGresult   *result = query_checked(conn, "SELECT EXISTS (SELECT FROM pg_catalog.pg_settings WHERE "
									   "pending_restart AND source <> 'command line') OR EXISTS (SELECT FROM "
									   "pg_catalog.pg_file_settings WHERE name NOT IN (SELECT name FROM "
									   "pg_catalog.pg_settings WHERE source = 'command line') AND error = "
									   "'setting could not be applied') OR pg_catalog.current_setting('quorum.address',"
									   " true) IS NULL OR pg_catalog.current_setting("
									   "'shared_preload_libraries') !~ 'pg_quorum' AS pending",
									   0, NULL, 10000);
	bool		pending = result == NULL || is_true(result_field(result, 0, "pending"));

	PQclear(result);
	for (int i = 0; i < changes->count; i++)
		pending |= strcmp(changes->names[i], "shared_preload_libraries") == 0;
	return pending;
}

int
init_running(Setup *setup, const CommonOptions *common)
{
	PGconn	   *conn = connect_to(setup, common);
	Settings	changes = {0};
	bool		secrets;

	if (!check_server(conn) || !check_no_newline("the name of the database", PQdb(conn)))
		return EXIT_DEGRADED;
	find_directory(setup, conn);
	if (setup->check_patroni && !patroni_allows_init(conn, setup->server.directory))
		return EXIT_DEGRADED;
	if (setup->given != NULL && (setup->server.directory == NULL || !is_member_already(setup)) &&
		!sync_standby_precheck_server(conn, setup->given,
									  "Start those standbys, or clear the setting and reload the configuration."))
		return EXIT_DEGRADED;
	if (setup->network_count > 0 && setup->server.directory == NULL)
		return refuse_exit("cannot edit pg_hba.conf, because the server's data directory is not "
						   "accessible from here",
						   "Run the command on the host of the server, as its owner, or omit --allow.");
	if (!setup_plan(setup, conn, &changes) ||
		(setup->server.directory != NULL && !check_given_secret(setup)))
		return EXIT_DEGRADED;
	secrets = setup->server.directory != NULL &&
		access(resolve_in_directory(setup->server.directory, setup->secret_file), F_OK) != 0;
	if (!check_publications(conn) || !confirm(setup, &changes, secrets))
		return EXIT_DEGRADED;
	if (setup->server.directory != NULL)
		setup_secrets(setup);
	if (!setup_apply(setup, conn, &changes) || !allow_networks(setup, conn))
		return EXIT_DEGRADED;

	/* No reload precedes a restart: it can make a worker of another extension miss the shutdown. */
	if (restart_is_needed(conn, &changes) || (!setup_reload(conn) && secrets))
	{
		if (!setup->restart || setup->server.directory == NULL)
		{
			printf("The settings are written. Restart the server, then run the same command again%s.\n",
				   setup->server.directory != NULL ? " (--restart does both)" : "");
			return EXIT_RESTART;
		}
		printf("restarting the server\n");
		if (!server_restart(&setup->server))
			return systemd_unit_of_running_server(&setup->server) != NULL ?
				EXIT_RESTART : EXIT_DEGRADED;
		conn = connect_to(setup, common);
	}
	settings_warn_about_unknown(setup->given != NULL ? setup->given : &setup->extra, conn);
	if (!setup_finish(conn))
		return EXIT_DEGRADED;
	if (setup->host == NULL || strncmp(setup->host, "127.", 4) != 0)
		warn_of_hba(conn);
	if (setup->server.directory != NULL)
	{
		if (!setup->server.sandboxed)
		{
			(void) systemd_enable_restart(&setup->server);
			warn_if_own_login_is_rejected(setup->server.directory, PQdb(conn));
		}
		(void) unlink(mark_of(setup));
	}
	return print_join_line(conn, setup->server.directory, setup->token_file) ?
		EXIT_FINE : EXIT_DEGRADED;
}

/* -------------------------------------------------------------------------------------- */

static int
init(Setup *setup, CommonOptions *common, bool initdb)
{
	static Settings given;

	given = setup->extra;
	setup->given = &given;
	if (setup->name != NULL && !valid_node_name(setup->name))
		return EXIT_USAGE;
	setup->dbname = common->dbname != NULL && strchr(common->dbname, '=') == NULL ?
		common->dbname : "postgres";
	if (!check_no_newline("the name of the database", setup->dbname))
		return EXIT_USAGE;
	token_keep_if_root(common->token);
	if (setup->server.directory != NULL)
		continue_as_owner("init", setup->server.directory, setup->token_file);
	else
		continue_as_server_owner(common, setup->token_file);
	if (initdb)
	{
		if (setup->server.directory == NULL)
			return refuse_usage("init", "--initdb needs -D", NULL);
		if (!sync_standby_precheck_new_server(&given))
			return EXIT_DEGRADED;
		/* As initdb does: the environment does not count. */
		if (common->username == NULL)
			common->username = pg_strdup(get_user_name_or_exit(progname));
		setup->superuser = common->username;
		libpq_env_unset_permanently();
		if (!make_directory(setup, common))
			return interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
		common->host = common->port = NULL;
		setup->yes = true;
	}
	setup->check_patroni = true;
	return init_running(setup, common);
}

bool
setup_take_network(const Option *option, char *value)
{
	Setup	   *setup = option->target;

	if (setup->network_count == lengthof(setup->networks))
		pg_fatal("too many --allow options (maximum %d)", (int) lengthof(setup->networks));
	setup->networks[setup->network_count++] = value;
	return valid_network(value);
}

int
cmd_init(int argc, char **argv)
{
	Setup		setup = {0};
	CommonOptions common = {0};
	bool		initdb = false;
	const Option options[] = {
		DIRECTORY("pgdata", 'D', &setup.server.directory),
		CONNECTION_OPTIONS(&common),
		FLAG("yes", 'y', &setup.yes),
		FLAG("initdb", 0, &initdb),
		TEXT("name", 0, &setup.name),
		ADDRESS("address", &setup.host, &setup.quorum_port),
		REPEATABLE("allow", 0, setup_take_network, &setup),
		REPEATABLE("set", 0, option_add_setting, &setup.extra),
		CUSTOM_OPTION("http", 0, option_set_http_address, &setup.extra),
		DIRECTORY("config-dir", 0, &setup.server.config_directory),
		UNIT_OPTION(&setup.server),
		DIRECTORY("log", 0, &setup.server.log),
		FLAG("no-encrypt", 0, &setup.no_encrypt),
		FLAG("restart", 0, &setup.restart),
		TEXT("token-file", 0, &setup.token_file),
		INITDB_OPTIONS(&setup.passed),
		END_OF_OPTIONS
	};

	if (getenv("PGDATA") != NULL)
		setup.server.directory = absolute_path(getenv("PGDATA"));
	read_options(argc, argv, options, help, 0);
	if (setup.passed.count > 0 && !initdb)
		return refuse_usage("init", "%s applies only to a new server",
							"Use this option together with --initdb.", setup.passed.arguments[0]);
	return init(&setup, &common, initdb);
}
