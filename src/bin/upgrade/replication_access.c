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

#define REACH_SECONDS	10		/* a new role or rule has to arrive at a standby first */

/* ---- how it connects -------------------------------------------------------------------- */

static void
append_option(PQExpBuffer text, const char *keyword, const char *value)
{
	if (value == NULL || value[0] == '\0')
		return;
	appendPQExpBuffer(text, "%s%s=", text->len > 0 ? " " : "", keyword);
	appendConnStrVal(text, value);
}

/* What the servers prove of themselves holds for everybody. */
static void
append_encryption(PQExpBuffer text, const Prepare *prepare)
{
	append_option(text, "sslmode", spec_get_option(prepare->survey->spec, "sslmode"));
	append_option(text, "sslrootcert", spec_get_option(prepare->survey->spec, "sslrootcert"));
}

static char *
conninfo_of(const Prepare *prepare, const char *host, const char *port, const char *database)
{
	PQExpBuffer text = createPQExpBuffer();

	append_option(text, "host", host);
	append_option(text, "port", port);
	append_option(text, "user", UPGRADE_NAME);
	append_option(text, "dbname", database);
	append_option(text, "connect_timeout", "10");
	append_encryption(text, prepare);
	return text->data;
}

/*
 * Not a late member: it cannot lead.  Its data do not know the role yet, and libpq asks nobody else
 * behind a refused password.
 */
void
access_servers(PQExpBuffer hosts, PQExpBuffer ports, const Survey *survey)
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
access_conninfo(const Prepare *prepare, const char *database, const char *passfile)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();
	PQExpBuffer text = createPQExpBuffer();

	access_servers(hosts, ports, prepare->survey);
	appendPQExpBufferStr(text, conninfo_of(prepare, hosts->data, ports->data, database));
	append_option(text, "passfile", passfile);
	append_option(text, "target_session_attrs", "primary");
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
	return text->data;
}

Token *
access_token(const Prepare *prepare)
{
	Token	   *token = pg_malloc0(sizeof(Token));
	PQExpBuffer text = createPQExpBuffer();

	append_encryption(text, prepare);
	token->conninfo = text->data;
	token->user = pg_strdup(UPGRADE_NAME);
	token->password = pg_strdup(prepare->password);
	return token;
}

static PGconn *
try_connection(const char *conninfo, const char *password, bool physical)
{
	PQExpBuffer text = createPQExpBuffer();
	PGconn	   *conn;

	appendPQExpBufferStr(text, conninfo);
	append_option(text, "password", password);
	if (physical)
		append_option(text, "replication", "true");
	conn = PQconnectdb(text->data);
	termPQExpBuffer(text);
	return conn;
}

/* The member of this host. */
char *
access_source_conninfo(const Prepare *prepare)
{
	return conninfo_of(prepare, prepare->local->host, prepare->local->pg_port,
					   PQdb(prepare->major.leader));
}

/* A session there; NULL with a message. */
PGconn *
access_source(const Prepare *prepare)
{
	PGconn	   *conn = try_connection(access_source_conninfo(prepare), prepare->password, false);

	if (PQstatus(conn) == CONNECTION_OK && sql_exec(conn, "SET search_path = ''"))
		return conn;
	pg_log_error("%s", PQerrorMessage(conn));
	PQfinish(conn);
	return NULL;
}

/* ---- the role --------------------------------------------------------------------------- */

/* A copy that is there has the password already, and goes on with it. */
char *
access_password(const Prepare *prepare)
{
	const char *const directories[] = {prepare->server.directory, prepare->work};

	for (size_t i = 0; i < lengthof(directories); i++)
	{
		char	   *text = file_read_if_possible(prepare_path(directories[i], UPGRADE_PASSFILE));
		char	   *last = text != NULL ? strrchr(text, ':') : NULL;

		if (last != NULL)
			return pnstrdup(last + 1, strcspn(last + 1, "\n"));
	}
	return NULL;
}

/* The owner of a database may have set what keeps a session there from working. */
static bool
give_way(PGconn *leader, const char *database)
{
	static const char *const settings[] = {"default_transaction_read_only = off", "role = none",
	"search_path = ''", "statement_timeout = 0"};
	char	   *name = session_name(leader, database);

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
make_role(const Prepare *prepare)
{
	PGconn	   *leader = prepare->major.leader;
	char	   *verifier = PQencryptPasswordConn(leader, prepare->password, UPGRADE_NAME,
												 "scram-sha-256");

	if (verifier == NULL || !own_role_is_free(leader, UPGRADE_NAME) ||
		!sql_exec(leader, psprintf("%s ROLE " UPGRADE_NAME " LOGIN REPLICATION BYPASSRLS PASSWORD '%s'",
									  access_is_made(prepare) ? "ALTER" : "CREATE", verifier)) ||
		!sql_exec(leader, "GRANT pg_read_all_data TO " UPGRADE_NAME))
		return false;
	for (int i = 0; i < prepare->database_count; i++)
	{
		if (!give_way(leader, prepare->databases[i].name))
			return false;
	}
	return true;
}

/* ---- whose it is ------------------------------------------------------------------------ */

/* Noted with the role.  Another copy would take the slots of this one, and the rows in between. */
static char *
place_of_copy(const Prepare *prepare)
{
	return psprintf("the copy \"%s\" on the host of \"%s\"", prepare->server.directory,
					prepare->name);
}

static bool
note_place(const Prepare *prepare)
{
	PGconn	   *leader = prepare->major.leader;
	char	   *place = place_of_copy(prepare);

	place = PQescapeLiteral(leader, place, strlen(place));
	return sql_exec(leader, psprintf("COMMENT ON ROLE " UPGRADE_NAME " IS %s", place));
}

#define NOTED_PLACE \
"(SELECT pg_catalog.shobj_description(oid, 'pg_authid') FROM pg_catalog.pg_roles WHERE rolname = '" UPGRADE_NAME "')"

char *
access_other_copy(const Prepare *prepare)
{
	char	   *place = sql_get_value(prepare->major.leader, "SELECT " NOTED_PLACE);

	if (place == NULL || (!prepare->major.in_place && strcmp(place, place_of_copy(prepare)) == 0))
		return NULL;
	return place;
}

/* ---- a copy whose servers are lost -------------------------------------------------------- */

#define GIVEN_UP		", given up with --lost"

/*
 * The other cluster has accepted writes last, and would do so again: nothing may start it.  The
 * copy has this note as well, for the one that it was made of.
 */
bool
access_give_up(const Prepare *prepare)
{
	return sql_exec_generated(prepare->major.leader, "SELECT pg_catalog.format('COMMENT ON ROLE " UPGRADE_NAME " IS %L',"
							" place || '" GIVEN_UP "') FROM " NOTED_PLACE " AS p (place)"
							" WHERE pg_catalog.strpos(place, '" GIVEN_UP "') = 0", 0, NULL, prepare->major.leader);
}

char *
access_given_up(const Prepare *prepare)
{
	return sql_get_value(prepare->major.leader, "SELECT place FROM " NOTED_PLACE " AS p (place)"
						 " WHERE pg_catalog.strpos(place, '" GIVEN_UP "') > 0");
}

/*
 * As its user named the copy, or as the role has it noted: the release is the last such number in
 * its path, unless somebody has chosen another name.  The copy has the note as well, of itself.
 */
const char *
access_command_to_remove(const Prepare *prepare)
{
	const char *own = prepare->major.server.directory;
	const char *copy = sql_get_value(prepare->major.leader, "SELECT pg_catalog.substring(" NOTED_PLACE ", '\"(.*)\" on the')");
	int			release = prepare->major.release;
	const char *directory = "";

	if (copy == NULL)
		copy = prepare->major.target;
	for (const char *at = copy; prepare->major.release == 0 && at != NULL && *at != '\0'; at++)
	{
		if ((at[0] == '.' || at[0] == '/') && strspn(at + 1, "0123456789") == 2 &&
			atoi(at + 1) > PQserverVersion(prepare->major.leader) / 10000)
			release = atoi(at + 1);
	}
	if (release == 0)
		release = PQserverVersion(prepare->major.leader) / 10000 + 1;
	if (copy != NULL && !place_is_same(copy, own) && strcmp(copy, psprintf("%s.%d", own, release)) != 0)
		directory = psprintf(" --new-pgdata=%s", shell_quote_word(copy));
	return command_line_for_hint(psprintf("upgrade --remove --to=%d%s", release, directory));
}

/* ---- its way in ------------------------------------------------------------------------- */

/*
 * Of this host, as the server names it when it refuses a connection; NULL = it does not.  The
 * server speaks its own language, with its own quotes and order of words.  libpq has named the
 * address of the server first, so that of this host is the second one.
 */
static char *
refused_address(const char *message)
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
add_rule(PGconn *leader, const char *databases, const char *host)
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
add_rules(const Prepare *prepare, const char *address)
{
	PGconn	   *leader = prepare->major.leader;

	printf("letting role \"" UPGRADE_NAME "\" in on all members (pg_quorum hba)\n");
	if (!add_rule(leader, "all", address) || !add_rule(leader, "replication", address))
		return false;
	for (int i = 0; i < prepare->survey->count; i++)
	{
		const char *host = prepare->survey->members[i].host;

		if (strcmp(host, address) != 0 && !add_rule(leader, "all", host))
			return false;
	}
	return true;
}

static bool
reaches(const Prepare *prepare, const Member *member, const char *database)
{
	char	   *conninfo = conninfo_of(prepare, member->host, member->pg_port, database);
	bool		added = false;

	for (int i = 0; i < REACH_SECONDS * 5 && !interrupted(); i++)
	{
		PGconn	   *conn = try_connection(conninfo, prepare->password, database == NULL);
		bool		connected = PQstatus(conn) == CONNECTION_OK;
		char	   *address = connected ? NULL : refused_address(PQerrorMessage(conn));
		char	   *message = pg_strdup(PQerrorMessage(conn));

		PQfinish(conn);
		if (connected)
			return true;
		if (address != NULL && !added && !add_rules(prepare, address))
			return false;
		added |= address != NULL;
		if (i == REACH_SECONDS * 5 - 1)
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
access_make(Prepare *prepare)
{
	prepare->password = access_password(prepare);
	if (prepare->password == NULL)
		prepare->password = random_hex(24);
	file_write_secret(prepare_path(prepare->work, UPGRADE_PASSFILE),
					  psprintf("*:*:*:" UPGRADE_NAME ":%s\n", prepare->password));
	if (!make_role(prepare) || !note_place(prepare) || !reaches(prepare, prepare->local, NULL))
		return false;
	for (int i = 0; i < prepare->database_count; i++)
	{
		if (!prepare->databases[i].closed &&
			!reaches(prepare, prepare->survey->leader, prepare->databases[i].name))
			return false;
	}
	return true;
}

bool
access_is_made(const Prepare *prepare)
{
	return sql_get_value(prepare->major.leader, "SELECT 1 FROM pg_catalog.pg_roles WHERE rolname = '"
						 UPGRADE_NAME "'") != NULL;
}

bool
access_remove(const Prepare *prepare)
{
	PGconn	   *leader = prepare->major.leader;

	if (!access_is_made(prepare))
		return true;
	if (sql_get_value(leader, "SELECT pg_catalog.to_regclass('quorum.hba_rules')") != NULL &&
		!sql_exec(leader, "SELECT quorum.hba_remove(rule) FROM quorum.hba_rules WHERE rule LIKE"
					 " 'host % " UPGRADE_NAME " %'"))
		return false;
	/* Its rights on databases are in its way, wherever this is run. */
	return sql_exec(leader, "DROP OWNED BY " UPGRADE_NAME) &&
		sql_exec(leader, "DROP ROLE " UPGRADE_NAME);
}
