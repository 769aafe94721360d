/*
 * replication_access.c
 *	  The role with which a copy on another release reads the old cluster, and its way in.
 *
 * A role of its own: when it goes, its rights go with it, and a change of the cluster's own
 * password does not end the replication.  It may read everything, as each physical copy may.
 */
#include "prepare.h"

#include <arpa/inet.h>

#include "bin/base/token.h"
#include "fe_utils/string_utils.h"

#define LOGIN_RETRY_SECONDS	10		/* a new role or rule has to arrive at a standby first */

/* ---- how it connects -------------------------------------------------------------------- */

static void
append_conninfo_option(PQExpBuffer text, const char *keyword, const char *value)
{
	if (value == NULL || value[0] == '\0')
		return;
	appendPQExpBuffer(text, "%s%s=", text->len > 0 ? " " : "", keyword);
	appendConnStrVal(text, value);
}

/* What the servers prove of themselves holds for everybody. */
static void
append_ssl_options(PQExpBuffer text, const UpgradeState *upgrade)
{
	append_conninfo_option(text, "sslmode", spec_get_option(upgrade->survey->spec, "sslmode"));
	append_conninfo_option(text, "sslrootcert", spec_get_option(upgrade->survey->spec, "sslrootcert"));
}

static char *
build_conninfo(const UpgradeState *upgrade, const char *host, const char *port, const char *database)
{
	PQExpBuffer text = createPQExpBuffer();

	append_conninfo_option(text, "host", host);
	append_conninfo_option(text, "port", port);
	append_conninfo_option(text, "user", UPGRADE_NAME);
	append_conninfo_option(text, "dbname", database);
	append_conninfo_option(text, "connect_timeout", "10");
	append_ssl_options(text, upgrade);
	return text->data;
}

/*
 * Not a late member: it cannot lead.  Its data do not know the role yet, and libpq asks nobody else
 * behind a refused password.
 */
void
append_member_hosts_and_ports(PQExpBuffer hosts, PQExpBuffer ports, const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->pg_port == NULL || strcmp(member->kind, "witness") == 0 ||
			member_is_delayed(member))
			continue;
		appendPQExpBuffer(hosts, "%s%s", hosts->len > 0 ? "," : "", member->host);
		appendPQExpBuffer(ports, "%s%s", ports->len > 0 ? "," : "", member->pg_port);
	}
}

/* Of the subscription: whichever member leads, from any host to which the copy may move. */
char *
upgrade_role_leader_conninfo(const UpgradeState *upgrade, const char *database, const char *passfile)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();
	PQExpBuffer text = createPQExpBuffer();

	append_member_hosts_and_ports(hosts, ports, upgrade->survey);
	appendPQExpBufferStr(text, build_conninfo(upgrade, hosts->data, ports->data, database));
	append_conninfo_option(text, "passfile", passfile);
	append_conninfo_option(text, "target_session_attrs", "primary");
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
	return text->data;
}

Token *
upgrade_role_build_token(const UpgradeState *upgrade)
{
	Token	   *token = pg_malloc0(sizeof(Token));
	PQExpBuffer text = createPQExpBuffer();

	append_ssl_options(text, upgrade);
	token->conninfo = text->data;
	token->user = pg_strdup(UPGRADE_NAME);
	token->password = pg_strdup(upgrade->password);
	return token;
}

static PGconn *
connect_with_password(const char *conninfo, const char *password, bool physical)
{
	PQExpBuffer text = createPQExpBuffer();
	PGconn	   *conn;

	appendPQExpBufferStr(text, conninfo);
	append_conninfo_option(text, "password", password);
	if (physical)
		append_conninfo_option(text, "replication", "true");
	conn = PQconnectdb(text->data);
	termPQExpBuffer(text);
	return conn;
}

/* The member of this host. */
char *
upgrade_role_local_conninfo(const UpgradeState *upgrade)
{
	return build_conninfo(upgrade, upgrade->local_member->host, upgrade->local_member->pg_port,
					   PQdb(upgrade->env.leader));
}

/* A session there; NULL with a message. */
PGconn *
upgrade_role_connect_local(const UpgradeState *upgrade)
{
	PGconn	   *conn = connect_with_password(upgrade_role_local_conninfo(upgrade), upgrade->password, false);

	if (PQstatus(conn) == CONNECTION_OK && sql_exec(conn, "SET search_path = ''"))
		return conn;
	pg_log_error("%s", PQerrorMessage(conn));
	PQfinish(conn);
	return NULL;
}

/* ---- the role --------------------------------------------------------------------------- */

/* A copy that is there has the password already, and goes on with it. */
char *
upgrade_role_read_password(const UpgradeState *upgrade)
{
	const char *const directories[] = {upgrade->new_server.directory, upgrade->work_dir};

	for (size_t i = 0; i < lengthof(directories); i++)
	{
		char	   *text = file_read_if_possible(path_join(directories[i], UPGRADE_PASSFILE));
		char	   *last = text != NULL ? strrchr(text, ':') : NULL;

		if (last != NULL)
			return pnstrdup(last + 1, strcspn(last + 1, "\n"));
	}
	return NULL;
}

/* The owner of a database may have set what keeps a session there from working. */
static bool
configure_role_in_database(PGconn *leader, const char *database)
{
	static const char *const settings[] = {"default_transaction_read_only = off", "role = none",
	"search_path = ''", "statement_timeout = 0"};
	char	   *name = escape_identifier(leader, database);

	if (PQserverVersion(leader) >= 170000 &&
		!sql_exec(leader, psprintf("ALTER ROLE " UPGRADE_NAME " IN DATABASE %s SET event_triggers = off", name)))
		return false;
	for (size_t i = 0; i < lengthof(settings); i++)
	{
		if (!sql_exec(leader, psprintf("ALTER ROLE " UPGRADE_NAME " IN DATABASE %s SET %s", name,
										  settings[i])))
			return false;
	}
	/* PUBLIC may have lost it */
	return sql_exec(leader, psprintf("GRANT CONNECT ON DATABASE %s TO " UPGRADE_NAME, name));
}

static bool
create_or_update_role(const UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;
	char	   *verifier = PQencryptPasswordConn(leader, upgrade->password, UPGRADE_NAME,
												 "scram-sha-256");

	if (verifier == NULL || !check_role_has_no_grantees(leader, UPGRADE_NAME) ||
		!sql_exec(leader, psprintf("%s ROLE " UPGRADE_NAME " LOGIN REPLICATION BYPASSRLS PASSWORD '%s'",
									  upgrade_role_exists(upgrade) ? "ALTER" : "CREATE", verifier)) ||
		!sql_exec(leader, "GRANT pg_read_all_data TO " UPGRADE_NAME))
		return false;
	for (int i = 0; i < upgrade->database_count; i++)
	{
		if (!configure_role_in_database(leader, upgrade->databases[i].name))
			return false;
	}
	return true;
}

/* ---- whose it is ------------------------------------------------------------------------ */

/* Noted with the role.  Another copy would take the slots of this one, and the rows in between. */
static char *
describe_copy_location(const UpgradeState *upgrade)
{
	return psprintf("the copy \"%s\" on the host of \"%s\"", upgrade->new_server.directory,
					upgrade->member_name);
}

static bool
record_copy_location(const UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;
	char	   *location = describe_copy_location(upgrade);

	location = PQescapeLiteral(leader, location, strlen(location));
	return sql_exec(leader, psprintf("COMMENT ON ROLE " UPGRADE_NAME " IS %s", location));
}

#define COPY_LOCATION_SQL \
"(SELECT pg_catalog.shobj_description(oid, 'pg_authid') FROM pg_catalog.pg_roles WHERE rolname = '" UPGRADE_NAME "')"

char *
find_other_copy_location(const UpgradeState *upgrade)
{
	char	   *location = sql_get_value(upgrade->env.leader, "SELECT " COPY_LOCATION_SQL);

	if (location == NULL || (!upgrade->env.in_place && strcmp(location, describe_copy_location(upgrade)) == 0))
		return NULL;
	return location;
}

/* ---- a copy whose servers are lost -------------------------------------------------------- */

#define ABANDONED_SUFFIX		", given up with --lost"

/*
 * The other cluster has accepted writes last, and would do so again: nothing may start it.  The
 * copy has this note as well, for the one that it was made of.
 */
bool
mark_copy_abandoned(const UpgradeState *upgrade)
{
	return sql_exec_generated(upgrade->env.leader, "SELECT pg_catalog.format('COMMENT ON ROLE " UPGRADE_NAME " IS %L',"
							" place || '" ABANDONED_SUFFIX "') FROM " COPY_LOCATION_SQL " AS p (place)"
							" WHERE pg_catalog.strpos(place, '" ABANDONED_SUFFIX "') = 0", 0, NULL, upgrade->env.leader);
}

char *
find_abandoned_copy_location(const UpgradeState *upgrade)
{
	return sql_get_value(upgrade->env.leader, "SELECT place FROM " COPY_LOCATION_SQL " AS p (place)"
						 " WHERE pg_catalog.strpos(place, '" ABANDONED_SUFFIX "') > 0");
}

/*
 * As its user named the copy, or as the role has it noted: the release is the last such number in
 * its path, unless somebody has chosen another name.  The copy has the note as well, of itself.
 */
const char *
build_remove_command(const UpgradeState *upgrade)
{
	const char *own = upgrade->env.old_server.directory;
	const char *copy = sql_get_value(upgrade->env.leader, "SELECT pg_catalog.substring(" COPY_LOCATION_SQL ", '\"(.*)\" on the')");
	int			version = upgrade->env.new_version;
	const char *directory = "";

	if (copy == NULL)
		copy = upgrade->env.new_pgdata;
	for (const char *at = copy; upgrade->env.new_version == 0 && at != NULL && *at != '\0'; at++)
	{
		if ((at[0] == '.' || at[0] == '/') && strspn(at + 1, "0123456789") == 2 &&
			atoi(at + 1) > PQserverVersion(upgrade->env.leader) / 10000)
			version = atoi(at + 1);
	}
	if (version == 0)
		version = PQserverVersion(upgrade->env.leader) / 10000 + 1;
	if (copy != NULL && !is_same_directory(copy, own) && strcmp(copy, psprintf("%s.%d", own, version)) != 0)
		directory = psprintf(" --new-pgdata=%s", shell_quote_word(copy));
	return command_line_for_hint(psprintf("upgrade --remove --to=%d%s", version, directory));
}

/* ---- its way in ------------------------------------------------------------------------- */

/*
 * Of this host, as the server names it when it refuses a connection; NULL = it does not.  The
 * server speaks its own language, with its own quotes and order of words.  libpq has named the
 * address of the server first, so that of this host is the second one.
 */
static char *
parse_rejected_client_address(const char *message)
{
	static const char digits[] = "0123456789abcdef.:";
	char	   *address = NULL;
	int			count = 0;

	if (strstr(message, "pg_hba.conf") == NULL)
		return NULL;
	for (size_t length; *(message += strcspn(message, digits)) != '\0'; message += length)
	{
		unsigned char binary[sizeof(struct in6_addr)];
		char	   *word;

		length = strspn(message, digits);
		word = pnstrdup(message, length);
		/* a sentence may go on with a colon or a point */
		while (length > 0 && word[0] != '\0' && strchr(":.", word[strlen(word) - 1]) != NULL)
			word[strlen(word) - 1] = '\0';
		if (inet_pton(AF_INET, word, binary) == 1 || inet_pton(AF_INET6, word, binary) == 1)
		{
			address = word;
			count++;
		}
	}
	return count > 1 ? address : NULL;
}

static bool
add_hba_rule(PGconn *leader, const char *databases, const char *host)
{
	bool		is_name = strspn(host, "0123456789abcdef.:") != strlen(host);
	const char *mask = is_name ? "" : strchr(host, ':') != NULL ? "/128" : "/32";
	char	   *rule = psprintf("host %s " UPGRADE_NAME " %s%s scram-sha-256", databases, host, mask);
	const char *values[] = {rule};
	PGresult   *result = query_checked(leader, "SELECT quorum.hba_add($1)", 1, values, STATEMENT_TIMEOUT_MS);

	PQclear(result);
	return result != NULL;
}

/* On all members, and for each host to which the copy may move. */
static bool
add_hba_rules_for_role(const UpgradeState *upgrade, const char *address)
{
	PGconn	   *leader = upgrade->env.leader;

	printf("letting role \"" UPGRADE_NAME "\" in on all members (pg_quorum hba)\n");
	if (!add_hba_rule(leader, "all", address) || !add_hba_rule(leader, "replication", address))
		return false;
	for (int i = 0; i < upgrade->survey->count; i++)
	{
		const char *host = upgrade->survey->members[i].host;

		if (strcmp(host, address) != 0 && !add_hba_rule(leader, "all", host))
			return false;
	}
	return true;
}

static bool
ensure_role_can_connect(const UpgradeState *upgrade, const Member *member, const char *database)
{
	char	   *conninfo = build_conninfo(upgrade, member->host, member->pg_port, database);
	bool		added = false;

	for (int i = 0; i < LOGIN_RETRY_SECONDS * 5 && !interrupted(); i++)
	{
		PGconn	   *conn = connect_with_password(conninfo, upgrade->password, database == NULL);
		bool		connected = PQstatus(conn) == CONNECTION_OK;
		char	   *address = connected ? NULL : parse_rejected_client_address(PQerrorMessage(conn));
		char	   *message = pg_strdup(PQerrorMessage(conn));

		PQfinish(conn);
		if (connected)
			return true;
		if (address != NULL && !added && !add_hba_rules_for_role(upgrade, address))
			return false;
		added |= address != NULL;
		if (i == LOGIN_RETRY_SECONDS * 5 - 1)
		{
			pg_log_error("role \"" UPGRADE_NAME "\" cannot connect to \"%s\": %s", member->name, message);
			if (strstr(message, "pg_hba.conf") != NULL)
				pg_log_error_hint("A line of pg_hba.conf there refuses it: let it in from this host.");
		}
		free(message);
		pg_usleep(200 * 1000);
	}
	return false;
}

bool
upgrade_role_create(UpgradeState *upgrade)
{
	upgrade->password = upgrade_role_read_password(upgrade);
	if (upgrade->password == NULL)
		upgrade->password = random_hex(24);
	file_write_secret(path_join(upgrade->work_dir, UPGRADE_PASSFILE),
					  psprintf("*:*:*:" UPGRADE_NAME ":%s\n", upgrade->password));
	if (!create_or_update_role(upgrade) || !record_copy_location(upgrade) || !ensure_role_can_connect(upgrade, upgrade->local_member, NULL))
		return false;
	for (int i = 0; i < upgrade->database_count; i++)
	{
		if (!upgrade->databases[i].disallows_connections &&
			!ensure_role_can_connect(upgrade, upgrade->survey->leader, upgrade->databases[i].name))
			return false;
	}
	return true;
}

bool
upgrade_role_exists(const UpgradeState *upgrade)
{
	return sql_get_value(upgrade->env.leader, "SELECT 1 FROM pg_catalog.pg_roles WHERE rolname = '"
						 UPGRADE_NAME "'") != NULL;
}

bool
upgrade_role_drop(const UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;

	if (!upgrade_role_exists(upgrade))
		return true;
	if (sql_get_value(leader, "SELECT pg_catalog.to_regclass('quorum.hba_rules')") != NULL &&
		!sql_exec(leader, "SELECT quorum.hba_remove(rule) FROM quorum.hba_rules WHERE rule LIKE"
					 " 'host % " UPGRADE_NAME " %'"))
		return false;
	/* Its rights on databases are in its way, wherever this is run. */
	return sql_exec(leader, "DROP OWNED BY " UPGRADE_NAME) &&
		sql_exec(leader, "DROP ROLE " UPGRADE_NAME);
}
