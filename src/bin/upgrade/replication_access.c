/*
 * replication_access.c
 *	  Manage the role and the pg_hba.conf rules with which the new cluster reads the old one.
 *
 * "pg_quorum upgrade" creates a dedicated role, quorum_upgrade.  Dropping the role removes all of
 * its access, and rotating the password of the members' replication role does not break the
 * subscriptions.  The role can read all data, as any role that may take a base backup can.
 *
 * The physical copy is taken with a random password, which is stored only in the work directory.
 * The subscriptions then use one that each member of their cluster derives from the cluster secret
 * (src/pg/commit/subscription_stream.c), so that no backup contains it.
 *
 * The COMMENT on the role records where the upgraded copy is, and whether it was abandoned with
 * --lost.
 */
#include "cutover.h"

#include <arpa/inet.h>

#include "bin/base/token.h"
#include "shared/conninfo_builder.h"

#define LOGIN_RETRY_SECONDS	10	/* a new role or HBA rule takes time to reach a standby */

/* ---- connection strings ---- */

static void
append_conninfo_option(PQExpBuffer text, const char *keyword, const char *value)
{
	if (value != NULL && value[0] != '\0')
		append_conninfo_keyword(text, keyword, value);
}

/*
 * Append the sslmode and sslrootcert used for the members; they are valid for any role.  Servers
 * use the result too, so the root certificate that we derive from a token is replaced by the old
 * server's.
 */
static void
append_ssl_options(PQExpBuffer text, const UpgradeState *upgrade)
{
	const char *root = connspec_get_option(upgrade->survey->spec, "sslrootcert");

	if (root != NULL && upgrade->env.old_server.directory != NULL &&
		(path_is_prefix_of_path("/proc/self", root) || strcmp(root, PGQ_KEY_DIR_ROOT_CERT) == 0))
		root = path_join(upgrade->env.old_server.directory, PGQ_KEY_DIR_ROOT_CERT);
	append_conninfo_option(text, "sslmode", connspec_get_option(upgrade->survey->spec, "sslmode"));
	append_conninfo_option(text, "sslrootcert", root);
}

static char *
build_conninfo(const UpgradeState *upgrade, const char *host, const char *port,
			   const char *database)
{
	PQExpBuffer text = createPQExpBuffer();
	PgqConninfo builder;

	pgq_conninfo_init(&builder, "", NULL, NULL);
	appendPQExpBufferStr(text, builder.text);
	append_conninfo_option(text, "host", host);
	append_conninfo_option(text, "port", port);
	append_conninfo_option(text, "user", UPGRADE_NAME);
	append_conninfo_option(text, "dbname", database);
	append_ssl_options(text, upgrade);
	return text->data;
}

/*
 * Append the hosts and ports of the members, except witnesses, to two comma-separated lists for a
 * connection string.
 *
 * Delayed standbys are left out too.  They cannot become leader, and might not have replayed the
 * creation of the upgrade role yet.  Authentication would then fail there, after which libpq tries
 * no further host.
 */
void
append_member_hosts_and_ports(PQExpBuffer hosts, PQExpBuffer ports, const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->pg_port == NULL || member_is_witness(member) || member_is_delayed(member))
			continue;
		appendPQExpBuffer(hosts, "%s%s", hosts->len > 0 ? "," : "", member->host);
		appendPQExpBuffer(ports, "%s%s", ports->len > 0 ? "," : "", member->pg_port);
	}
}

/*
 * Build the connection string for a subscription to the given database.  It lists the members and
 * selects the primary, so it stays valid after a failover.  It contains no password.
 */
char *
upgrade_role_leader_conninfo(const UpgradeState *upgrade, const char *database)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();
	PQExpBuffer text = createPQExpBuffer();

	append_member_hosts_and_ports(hosts, ports, upgrade->survey);
	appendPQExpBufferStr(text, build_conninfo(upgrade, hosts->data, ports->data, database));
	append_conninfo_option(text, "target_session_attrs", "primary");
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
	return text->data;
}

/*
 * Build a join token with the upgrade role's credentials and the SSL options, for taking the base
 * backup.
 */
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

/*
 * Build a connection string, without password, for the upgrade role on the member of this host.
 */
char *
upgrade_role_local_conninfo(const UpgradeState *upgrade)
{
	return build_conninfo(upgrade, upgrade->local_member->host, upgrade->local_member->pg_port,
						  PQdb(upgrade->env.leader));
}

/*
 * Connect to the member on this host as the upgrade role, with an empty search_path.  Returns NULL
 * after logging an error on failure.
 */
PGconn *
upgrade_role_connect_local(const UpgradeState *upgrade)
{
	PGconn	   *conn =
		connect_with(upgrade_role_local_conninfo(upgrade), "password", upgrade->password, NULL);

	if (PQstatus(conn) == CONNECTION_OK && session_apply_overrides(conn, STATEMENT_TIMEOUT_MS))
		return conn;
	pg_log_error("%s", PQerrorMessage(conn));
	PQfinish(conn);
	return NULL;
}

/* ---- the role ---- */

/* Return the password that an earlier run has stored in the work directory, or a new one. */
static char *
choose_password(const UpgradeState *upgrade)
{
	char	   *text = file_read_if_possible(path_join(upgrade->work_dir, UPGRADE_PASSFILE));
	char	   *last = text != NULL ? strrchr(text, ':') : NULL;

	return last != NULL ? pnstrdup(last + 1, strcspn(last + 1, "\n")) : random_hex(24);
}

/*
 * Give the upgrade role on the publisher, if it exists, the password that the subscriber's cluster
 * uses.  Both are sessions on a leader.  Returns false after logging an error on failure.
 *
 * COMPAT 1.9: a subscription that it has created may contain a password, which must stay valid.
 */
bool
upgrade_role_admit_subscriber(PGconn *publisher, PGconn *subscriber)
{
	static const char *const statements[] = {
		"BEGIN",
		"SET LOCAL session_replication_role = replica",
		CREATE_TEMP_FUNCTION("upgrade_verifier", "", "text")
	};
	char	   *role;
	char	   *verifier;

	if (!sql_get_optional_value(publisher, "SELECT 1 FROM pg_roles WHERE rolname = '" UPGRADE_NAME "'", &role) ||
		!sql_exec_list(subscriber, statements, lengthof(statements)) ||
		!sql_get_optional_value(subscriber, "SELECT pg_temp.upgrade_verifier() WHERE NOT EXISTS (SELECT "
								FROM_UPGRADE_SUBSCRIPTIONS " AND subenabled AND subconninfo ~ ' password=')", &verifier) ||
		!sql_exec(subscriber, "ROLLBACK"))
		return false;
	return role == NULL || verifier == NULL ||
		sql_set_password(publisher, UPGRADE_NAME,
						 psprintf("ALTER ROLE " UPGRADE_NAME " PASSWORD %s",
								  PQescapeLiteral(publisher, verifier, strlen(verifier))));
}

/*
 * Grant the upgrade role CONNECT on a database.  Also override, for this role, those ALTER DATABASE
 * settings with which the database owner could break its sessions.
 */
static bool
configure_role_in_database(PGconn *leader, const char *database)
{
	char	   *settings = psprintf("%srole = none", session_overrides("%s = E'%s';", leader));
	char	   *name = escape_identifier(leader, database);

	if (PQserverVersion(leader) >= 170000 &&
		!sql_exec(leader, psprintf("ALTER ROLE " UPGRADE_NAME " IN DATABASE %s SET event_triggers = off", name)))
		return false;
	while (settings != NULL)
	{
		if (!sql_exec(leader, psprintf("ALTER ROLE " UPGRADE_NAME " IN DATABASE %s SET %s", name,
									   strsep(&settings, ";"))))
			return false;
	}
	/* CONNECT may have been revoked from PUBLIC. */
	return sql_exec(leader, psprintf("GRANT CONNECT ON DATABASE %s TO " UPGRADE_NAME, name));
}

static bool
create_or_update_role(const UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;
	char	   *verifier = PQencryptPasswordConn(leader, upgrade->password, UPGRADE_NAME,
												 "scram-sha-256");

	if (verifier == NULL || !check_role_granted_only_to_superusers(leader, UPGRADE_NAME) ||
		!sql_set_password(leader, UPGRADE_NAME,
						  psprintf("%s ROLE " UPGRADE_NAME " LOGIN REPLICATION BYPASSRLS PASSWORD '%s' VALID UNTIL 'infinity'",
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

/* ---- recording the location of the copy ---- */

/*
 * Return a text that names the new server's data directory and host.  It is stored as the COMMENT
 * on the upgrade role, so that we can refuse a second upgrade elsewhere.  Two new clusters would
 * read from the same slots, and each would miss the changes that the other consumed.
 */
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

/*
 * Return the recorded location of an upgraded copy other than ours, or NULL if there is none.  With
 * --in-place, any recorded copy is returned.
 */
char *
find_other_copy_location(const UpgradeState *upgrade)
{
	char	   *location = sql_get_value_or_exit(upgrade->env.leader, "SELECT " COPY_LOCATION_SQL);

	if (location == NULL ||
		(!upgrade->env.in_place && strcmp(location, describe_copy_location(upgrade)) == 0))
		return NULL;
	return location;
}

/* ---- copies abandoned with --lost ---- */

#define ABANDONED_SUFFIX		", given up with --lost"

/*
 * Record in the COMMENT on the upgrade role that the other cluster must never be started again.
 * That cluster accepted writes when it was last running, and would become a second writable
 * cluster.  Returns false on error.
 *
 * This works in either cluster, because the new one inherits the role and its comment.
 */
bool
mark_other_cluster_abandoned(const UpgradeState *upgrade)
{
	return sql_exec_statements_from_query(upgrade->env.leader, "SELECT pg_catalog.format('COMMENT ON ROLE " UPGRADE_NAME " IS %L',"
										  " place || '" ABANDONED_SUFFIX "') FROM " COPY_LOCATION_SQL " AS p (place)"
										  " WHERE pg_catalog.strpos(place, '" ABANDONED_SUFFIX "') = 0", 0, NULL, upgrade->env.leader);
}

/*
 * Return the COMMENT on the upgrade role if mark_other_cluster_abandoned() has marked it, otherwise
 * NULL.
 */
char *
get_abandoned_cluster_comment(const UpgradeState *upgrade)
{
	return sql_get_value_or_exit(upgrade->env.leader, "SELECT place FROM " COPY_LOCATION_SQL " AS p (place)"
								 " WHERE pg_catalog.strpos(place, '" ABANDONED_SUFFIX "') > 0");
}

/*
 * Return the "upgrade --remove" command line that cleans up this upgrade, for use in hints.
 *
 * The new data directory is taken from the COMMENT on the upgrade role or, if there is none, from
 * --new-pgdata.  If --to was not given, we guess the new version from that path: it is the last
 * two-digit number that exceeds this cluster's version.  The result omits --new-pgdata if the
 * directory is the default, or if it is the local member's own, as it is when we run in the new
 * cluster.
 */
const char *
format_upgrade_remove_command_hint(const UpgradeState *upgrade)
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
	if (copy != NULL && !is_same_directory(copy, own) &&
		strcmp(copy, psprintf("%s.%d", own, version)) != 0)
		directory = psprintf(" --new-pgdata=%s", shell_quote_word(copy));
	return command_line_for_hint(psprintf("upgrade --remove --to=%d%s", version, directory));
}

/* ---- pg_hba.conf rules ---- */

/*
 * Extract this host's IP address from a connection error that mentions pg_hba.conf.  Returns NULL
 * for other errors.
 *
 * The server's message may be translated, so we cannot rely on its quotes or word order.  libpq
 * puts the server's address first; we take the last address, provided that there are at least two.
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
		/* strip punctuation that follows the address */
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

static char *
format_hba_rule(const char *databases, const char *host)
{
	bool		is_name = strspn(host, "0123456789abcdef.:") != strlen(host);
	const char *mask = is_name ? "" : strchr(host, ':') != NULL ? "/128" : "/32";

	return psprintf("host %s " UPGRADE_NAME " %s%s scram-sha-256", databases, host, mask);
}

/*
 * Return HBA rules, one per line, that admit the upgrade role from "address", and from each
 * member's host, since the new cluster's leader may later run on any of them.
 */
static char *
format_hba_rules_for_role(const UpgradeState *upgrade, const char *address)
{
	char	   *rules = psprintf("%s\n%s", format_hba_rule("all", address),
								 format_hba_rule("replication", address));

	for (int i = 0; i < upgrade->survey->count; i++)
	{
		const char *host = upgrade->survey->members[i].host;

		if (strcmp(host, address) != 0)
			rules = psprintf("%s\n%s", rules, format_hba_rule("all", host));
	}
	return rules;
}

/* Add those rules as cluster-wide rules. */
static bool
add_hba_rules_for_role(const UpgradeState *upgrade, const char *address)
{
	char	   *rules = format_hba_rules_for_role(upgrade, address);

	printf("adding cluster-wide pg_hba.conf rules for role \"" UPGRADE_NAME "\"\n");
	while (rules != NULL)
	{
		const char *rule = strsep(&rules, "\n");

		if (!query_command(upgrade->env.leader, "SELECT quorum.hba_add($1)", 1, &rule, STATEMENT_TIMEOUT_MS))
			return false;
	}
	return true;
}

/*
 * Test that the upgrade role can connect to a member, retrying for about LOGIN_RETRY_SECONDS.  If
 * pg_hba.conf rejects the connection, add rules for the role.  If "database" is NULL, a physical
 * replication connection is tested.
 */
static bool
ensure_role_can_connect(const UpgradeState *upgrade, const Member *member, const char *database)
{
	char	   *conninfo = build_conninfo(upgrade, member->host, member->pg_port, database);
	bool		added = false;

	for (int i = 0; i < LOGIN_RETRY_SECONDS * 5 && !interrupted(); i++)
	{
		PGconn	   *conn = connect_with(conninfo, "password", upgrade->password,
										"replication", database == NULL ? "true" : NULL, NULL);
		bool		connected = PQstatus(conn) == CONNECTION_OK;
		char	   *address = connected ? NULL :
			parse_rejected_client_address(PQerrorMessage(conn));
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
			if (address != NULL)
				pg_log_error_hint("A member's own rules precede the cluster-wide rules. Add these lines "
								  "to pg_hba.conf of each member, before the other rules, and reload it:\n%s",
								  format_hba_rules_for_role(upgrade, address));
		}
		free(message);
		pg_usleep(200 * 1000);
	}
	return false;
}

/*
 * Create or update the upgrade role, and store its password in the work directory and in
 * upgrade->password.  Then make sure that the role can take a base backup of the local member and
 * connect to each database on the leader.  Returns false on failure.
 */
bool
upgrade_role_create_and_ensure_access(UpgradeState *upgrade)
{
	upgrade->password = choose_password(upgrade);
	file_write_secret(path_join(upgrade->work_dir, UPGRADE_PASSFILE),
					  psprintf("*:*:*:" UPGRADE_NAME ":%s\n", upgrade->password));
	if (!create_or_update_role(upgrade) || !record_copy_location(upgrade) ||
		!ensure_role_can_connect(upgrade, upgrade->local_member, NULL))
		return false;
	foreach_replicated_database(database, upgrade)
	{
		if (!ensure_role_can_connect(upgrade, upgrade->survey->leader, database->name))
			return false;
	}
	return true;
}

/*
 * Return true if the role quorum_upgrade exists on upgrade->env.leader.
 */
bool
upgrade_role_exists(const UpgradeState *upgrade)
{
	return sql_get_value_or_exit(upgrade->env.leader, "SELECT 1 FROM pg_catalog.pg_roles WHERE rolname = '"
								 UPGRADE_NAME "'") != NULL;
}

/*
 * Drop the upgrade role and its HBA rules, if it exists.  Returns false on error.
 */
bool
upgrade_role_drop(const UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;

	if (!upgrade_role_exists(upgrade))
		return true;
	if (sql_get_value_or_exit(leader, "SELECT pg_catalog.to_regclass('quorum.hba_rules')") != NULL &&
		!sql_exec(leader, "SELECT quorum.hba_remove(rule) FROM quorum.hba_rules WHERE rule LIKE"
				  " 'host % " UPGRADE_NAME " %'"))
		return false;
	/* Privileges on databases would block DROP ROLE.  DROP OWNED revokes them from any database. */
	return sql_exec(leader, "DROP OWNED BY " UPGRADE_NAME) &&
		sql_exec(leader, "DROP ROLE " UPGRADE_NAME);
}
