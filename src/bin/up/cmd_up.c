/*
 * cmd_up.c
 *	  pg_quorum up: read the declaration of a cluster, and find this host in it.
 *
 * Every host runs the same command line.  up_run.c then starts, joins, replaces or creates.
 */
#include "up.h"

#include <netdb.h>
#include <time.h>
#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "bin/base/os_user.h"
#include "bin/host/declared_secret.h"

#define DEFAULT_WAIT_SECONDS	600

static const char help[] =
"pg_quorum up: start this member; first create or join the cluster if necessary.\n\n"
"Usage:\n  pg_quorum up -D DIRECTORY --members=HOST[:PORT],... --secret-file=FILE [OPTION]...\n\n"
"Options that are the same on every host:\n"
"  -D, --pgdata=DIRECTORY data directory\n"
"      --members=LIST     the database servers; PORT is the quorum port (default:\n"
"                         PostgreSQL's port + 2000)\n"
"      --witness=HOST[:PORT]  address of a witness; on that host the command runs it\n"
"      --secret-file=FILE file with at least 32 random characters\n"
"      --create-before=TIME  create the cluster if no member has data, but only\n"
"                         before TIME\n"
"  -p, --port=PORT        port of PostgreSQL (default: the quorum port - 2000)\n"
"      --allow=NETWORK    accept members only from NETWORK; may be repeated\n"
"      --http=HOST:PORT   HTTP address for load balancers, probes and monitoring;\n"
"                         the host * means all addresses\n"
"      --set=NAME=VALUE   additional setting; may be repeated\n\n"
"Options for this host:\n"
"      --address=HOST[:PORT]  address of this member (default: the entry that\n"
"                         matches the host name)\n"
"      --name=NAME        name of this member (default: the unqualified host name)\n"
"      --exec             run the server in the foreground, in place of this process\n"
UNIT_HELP
"      --config-dir=DIR   /etc/postgresql/VERSION/NAME of a Debian cluster\n"
"      --waldir=DIR       WAL directory of a new member (default: as on the leader)\n"
"      --log=FILE         server log (default: DIRECTORY/server.log)\n"
"      --wait=SECONDS     how long to wait for the other hosts (default: 600; with\n"
"                         --exec no limit)\n"
"  -v, --verbose          print more details\n\n"
"Only when the cluster is created:\n"
"  -U, --username=NAME    name of the superuser (default: the operating system user)\n"
"      --pwfile=FILE      file with the superuser's password\n"
"      --initdb-arg=ARG   argument for initdb; may be repeated; the locale and\n"
"                         encoding options of \"pg_quorum init\" are also accepted\n"
"      --init-command=COMMAND  shell command to run before any client is accepted\n\n"
"Without --exec, the last line of the output is \"changed\" or \"unchanged\". Exit codes:\n"
"0 success, 1 failed, 2 timed out, 4 invalid options or secret.\n";

/* Options that are only needed to fill in an Up. */
typedef struct UpOptions
{
	char	   *members;
	char	   *witness;
	char	   *address;
	char	   *pwfile;
	int			pg_port;		/* 0 = not given */
} UpOptions;

/*
 * Parse the end of an ISO 8601 time: nothing for local time, "Z", or an offset from UTC.  Returns
 * the Unix time, or -1.
 */
static time_t
apply_time_zone(struct tm *fields, const char *zone)
{
	struct tm	offset = {0};
	const char *end;

	if (zone[0] == '\0')
		return mktime(fields);
	end = strcmp(zone, "UTC") == 0 ? "" : strptime(zone, "%z", &offset);
	return end != NULL && *end == '\0' ? timegm(fields) - offset.tm_gmtoff : -1;
}

/*
 * Option handler for --create-before.  Relative times are not accepted: they would be in the future
 * at every start, so the permission would never expire.
 */
static bool
option_set_time(const Option *option, char *value)
{
	static const char *const formats[] = {"%Y-%m-%dT%H:%M:%S", "%Y-%m-%d %H:%M:%S",
	"%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M", "%Y-%m-%d"};
	int64	   *result = option->target;

	*result = value[0] == '\0' ? 0 : -1;
	if (value[0] == '@' && value[1] != '\0' && value[1 + strspn(value + 1, "0123456789")] == '\0')
		*result = strtoll(value + 1, NULL, 10);
	for (size_t i = 0; i < lengthof(formats) && *result < 0; i++)
	{
		struct tm	fields = {.tm_isdst = -1};
		struct tm	day;
		const char *rest = strptime(value, formats[i], &fields);

		if (rest != NULL && rest[0] == '.')
			rest += 1 + strspn(rest + 1, "0123456789");

		/* strptime() accepts day 31 in any month, and timegm() moves it to the next month. */
		day = (struct tm) {.tm_year = fields.tm_year, .tm_mon = fields.tm_mon,
		.tm_mday = fields.tm_mday};
		if (rest != NULL && timegm(&day) != -1 && day.tm_mon == fields.tm_mon)
			*result = apply_time_zone(&fields, rest + strspn(rest, " "));
	}
	return *result >= 0 ||
		refuse("\"%s\" is not a valid date and time", "Use a form such as 2030-01-31T18:00:00Z.", value);
}

static bool
option_add_initdb_argument(const Option *option, char *value)
{
	ForwardedOptions *passed = option->target;

	if (passed->count == FORWARDED_OPTIONS_MAX)
		return refuse("too many arguments for initdb (maximum %d)", NULL, FORWARDED_OPTIONS_MAX);
	passed->arguments[passed->count++] = value;
	return true;
}

/* Parse HOST[:PORT] into *node.  pg_port is 0 if --port was not given. */
static bool
parse_node(const char *text, int pg_port, DeclaredNode *node)
{
	*node = (DeclaredNode) {.pg_port = pg_port};
	if (!split_address(text, &node->host, &node->quorum_port))
		return false;
	if (strlen(node->host) >= QUORUM_HOST_SIZE || strpbrk(node->host, " \t\r\n,/") != NULL)
		return refuse("\"%s\" is not a valid address", "Use the form HOST or HOST:PORT.", text);
	if (node->pg_port == 0)
		node->pg_port =
			node->quorum_port != 0 ? node->quorum_port - QUORUM_PORT_OFFSET : DEF_PGPORT;
	if (node->quorum_port == 0)
		node->quorum_port = default_quorum_port(node->pg_port);
	node->address = format_address(node->host, node->quorum_port);
	return (node->pg_port > 0 && node->pg_port != node->quorum_port) ||
		refuse("port %d cannot be the quorum port",
			   "In --members and --address, the PORT of HOST:PORT is the quorum port, on which the members talk "
			   "to each other. It must differ from the port of PostgreSQL. Choose another PORT, or specify the "
			   "port of PostgreSQL with --port.",
			   node->quorum_port);
}

static int
find_node(const Up *up, const char *address)
{
	for (int i = 0; i < up->count; i++)
		if (pg_strcasecmp(up->nodes[i].address, address) == 0)
			return i;
	return -1;
}

static bool
add_node(Up *up, const char *text, int pg_port)
{
	if (up->count == QUORUM_MAX_NODES)
		return refuse("a cluster can have at most %d members", NULL, QUORUM_MAX_NODES);
	if (!parse_node(text, pg_port, &up->nodes[up->count]))
		return false;
	if (find_node(up, up->nodes[up->count].address) >= 0)
		return refuse("address \"%s\" is listed twice", NULL, text);
	up->count++;
	return true;
}

static bool
parse_nodes(Up *up, const UpOptions *options)
{
	const char *list = options->members != NULL ? options->members : "";
	const char *entry;

	while ((entry = next_name(&list)) != NULL)
		if (!add_node(up, entry, options->pg_port))
			return false;
	if (up->count == 0)
		return refuse("no members given", "Use --members=HOST,HOST,HOST.");
	if (options->witness == NULL || options->witness[0] == '\0')
		return true;
	if (up->count < 2)
		return refuse("a cluster with a witness needs at least two database servers", "List the database servers in --members.");
	if (!add_node(up, options->witness, options->pg_port))
		return false;
	up->nodes[up->count - 1].is_witness = true;
	return true;
}

/* Return true if the host is an IP address.  With must_be_local, it must be one of this host. */
static bool
is_ip_address(const char *host, bool must_be_local)
{
	struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	int			fd;
	bool		result;

	if (getaddrinfo(host, NULL, &hints, &found) != 0)
		return false;
	fd = socket(found->ai_family, SOCK_STREAM, 0);
	result = !must_be_local || bind(fd, found->ai_addr, found->ai_addrlen) == 0;
	if (fd >= 0)
		close(fd);
	freeaddrinfo(found);
	return result;
}

/* Return the default name of the member at this host. */
static char *
name_for_host(const char *host)
{
	char	   *name;

	if (is_ip_address(host, false))
		return default_node_name();
	name = pnstrdup(host, strcspn(host, "."));
	for (char *c = name; *c != '\0'; c++)
		*c = (char) pg_tolower((unsigned char) *c);
	return name;
}

/* Set up->self to the only entry that has this host's name or one of its IP addresses. */
static bool
find_own_entry(Up *up)
{
	int			matches = 0;

	for (int i = 0; i < up->count; i++)
	{
		const char *host = up->nodes[i].host;

		if (is_ip_address(host, false) ? !is_ip_address(host, true) :
			strcmp(name_for_host(host), default_node_name()) != 0)
			continue;
		up->self = up->nodes[i];
		matches++;
	}
	return matches == 1 ||
		refuse(matches == 0 ?
			   "this host (\"%s\") is not listed in --members or --witness" :
			   "this host (\"%s\") matches more than one entry in --members or --witness",
			   "Specify the address of this member with --address.", default_node_name());
}

/* Parse --address.  Without a port, it may also name the only entry that has this host. */
static bool
parse_own_address(Up *up, const UpOptions *options)
{
	int			matches = 0;

	for (int i = 0; i < up->count; i++)
	{
		if (pg_strcasecmp(up->nodes[i].host, options->address) != 0)
			continue;
		up->self = up->nodes[i];
		matches++;
	}
	return matches == 1 || parse_node(options->address, options->pg_port, &up->self);
}

/* Complete *up from the options.  Logs an error and returns false if they are invalid. */
static bool
resolve_declaration(Up *up, const UpOptions *options)
{
	Setup	   *setup = &up->setup;
	char	   *password = options->pwfile != NULL ? file_read_normalized(options->pwfile) : NULL;

	if (options->pwfile != NULL && password == NULL)
		return refuse("could not read password file \"%s\": %m", NULL, options->pwfile);
	up->password = strsep(&password, "\n");
	if (up->password != NULL && up->password[0] == '\0')
		return refuse("password file \"%s\" is empty", NULL, options->pwfile);
	if (setup->server.directory == NULL)
		return refuse("no data directory given", "Specify the data directory with -D.");
	if (up->secret_file == NULL)
		return refuse("no secret file given", "Use --secret-file=FILE, with the same file on every host.");
	if (!parse_nodes(up, options) ||
		!(options->address != NULL ? parse_own_address(up, options) : find_own_entry(up)))
		return false;
	up->self_index = find_node(up, up->self.address);
	if (up->self_index >= 0)
		up->self = up->nodes[up->self_index];
	setup->host = up->self.host;
	setup->quorum_port = up->self.quorum_port;
	setup->dbname = "postgres";
	if (setup->name == NULL)
		setup->name = name_for_host(setup->host);
	for (int i = 0; i < setup->passed.count; i++)
		if (strncmp(setup->passed.arguments[i], "--waldir=", 9) == 0)
			up->wal_directory = setup->passed.arguments[i] + 9;
	up->has_allow_option = setup->network_count > 0;
	if (!up->has_allow_option)
		setup->networks[setup->network_count++] = "all";
	if (up->wait_seconds == 0 && !up->exec)
		up->wait_seconds = DEFAULT_WAIT_SECONDS;
	return valid_node_name(setup->name) && up_complete_settings(up);
}

/*
 * Entry point of "pg_quorum up".  Returns the exit code, unless --exec replaces this process.
 */
int
cmd_up(int argc, char **argv)
{
	static Up	up;
	Setup	   *setup = &up.setup;
	UpOptions	given = {0};
	const Option options[] = {
		DIRECTORY("pgdata", 'D', &setup->server.directory),
		TEXT_ONCE("members", 0, &given.members),
		TEXT_ONCE("witness", 0, &given.witness),
		TEXT("secret-file", 0, &up.secret_file),
		CUSTOM_OPTION("create-before", 0, option_set_time, &up.create_before),
		CUSTOM_OPTION("port", 'p', option_set_port, &given.pg_port),
		REPEATABLE("allow", 0, setup_take_network, setup),
		CUSTOM_OPTION("http", 0, option_set_http_address, &setup->extra),
		REPEATABLE("set", 0, option_add_setting, &setup->extra),
		TEXT("address", 0, &given.address),
		TEXT("name", 0, &setup->name),
		FLAG("exec", 0, &up.exec),
		UNIT_OPTION(&setup->server),
		DIRECTORY("config-dir", 0, &setup->server.config_directory),
		DIRECTORY("log", 0, &setup->server.log),
		SECONDS("wait", 0, &up.wait_seconds),
		VERBOSE,
		TEXT("username", 'U', &setup->superuser),
		TEXT("pwfile", 0, &given.pwfile),
		REPEATABLE("initdb-arg", 0, option_add_initdb_argument, &setup->passed),
		TEXT_ONCE("init-command", 0, &up.init_command),
		INITDB_OPTIONS(&setup->passed),
		END_OF_OPTIONS
	};

	if (getenv("PGDATA") != NULL)
		setup->server.directory = absolute_path(getenv("PGDATA"));
	read_options(argc, argv, options, help, 0);
	if (!resolve_declaration(&up, &given))
		return usage_error("up");

	/* Whether a missing file is an error depends on the contents of the directory. */
	if (access(up.secret_file, F_OK) == 0 || errno != ENOENT)
		up.secret = declared_secret_read(up.secret_file);
	up.secret_is_guessable = up.secret != NULL && declared_secret_warn_if_guessable(up.secret_file);
	if (up.exec && geteuid() == 0)	/* no root helper may remain */
		switch_to_user(find_directory_owner_or_exit("up", setup->server.directory));
	continue_as_owner("up", setup->server.directory, NULL);
	if (!up_directory_prepare_and_lock(&up))
		return EXIT_DEGRADED;
	if (!up.self.is_witness)
		find_config_directory(&setup->server);
	return up_run(&up);
}
