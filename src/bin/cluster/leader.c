/*
 * leader.c
 *	  How a role of the user's reaches the leader, wherever it is.
 *
 * With -D or a token the members are found through the role that they have in common; the session
 * on the leader is the user's all the same, as that role may not do everything.
 *
 * A superuser of the server in that directory may be unknown on the leader's host.  Then that
 * server vouches for him (delegated_session.c).
 */
#include "leader.h"

#include <unistd.h>

#include "bin/host/member_files.h"
#include "bin/host/local.h"
#include "bin/host/setup.h"
#include "uri_format.h"
#include "delegated_session.h"

bool
role_needs_tcp_connection(const CommonOptions *common)
{
	char	   *host;
	char	   *port;

	return common->directory != NULL && common->host == NULL &&
		server_address(common->directory, &host, &port) &&
		socket_rejects_role(host, port, common->username);
}

/*
 * The owner of the server on this host is known at its socket, and often nowhere else.  Where a
 * member has answered, it can be reached again.
 */
static void
append_member_address(PQExpBuffer hosts, PQExpBuffer ports, const Survey *survey, const Member *member,
			  const CommonOptions *common)
{
	const char *host = member->host;
	const char *port = member->pg_port;
	char	   *socket_directory;
	char	   *socket_port;
	bool		refuses = false;

	if (port == NULL || strcmp(member->kind, "witness") == 0)
		return;
	if (survey->spec->source == FROM_DIRECTORY && member->endpoint == &survey->endpoints.list[0] &&
		server_address(common->directory, &socket_directory, &socket_port))
	{
		refuses = socket_rejects_role(socket_directory, socket_port, common->username);
		if (!refuses)
			host = socket_directory;
	}
	if (!refuses && member->endpoint != NULL && member->endpoint->host != NULL && member->endpoint->port != NULL)
	{
		host = host != member->host ? host : member->endpoint->host;
		port = member->endpoint->port;
	}
	appendPQExpBuffer(hosts, "%s%s", hosts->len > 0 ? "," : "", host);
	appendPQExpBuffer(ports, "%s%s", ports->len > 0 ? "," : "", port);
}

/* The leader first: libpq asks them in turn, and stays at the primary. */
static void
append_all_hosts(PQExpBuffer text, const Survey *survey, const CommonOptions *common)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();

	append_member_address(hosts, ports, survey, survey->leader, common);
	for (int i = 0; i < survey->count; i++)
	{
		if (&survey->members[i] != survey->leader)
			append_member_address(hosts, ports, survey, &survey->members[i], common);
	}
	append_conninfo_keyword(text, "host", hosts->data);
	append_conninfo_keyword(text, "port", ports->data);
	append_conninfo_keyword(text, "hostaddr", "");	/* of the environment: it would be for one host */
}

static void
append_single_host(PQExpBuffer text, const Survey *survey, const Member *member, const CommonOptions *common)
{
	PQExpBuffer host = createPQExpBuffer();
	PQExpBuffer port = createPQExpBuffer();

	if (member != NULL)
		append_member_address(host, port, survey, member, common);
	append_conninfo_keyword(text, "host", host->data);
	append_conninfo_keyword(text, "port", port->data);
	append_conninfo_keyword(text, "hostaddr", "");
}

/*
 * What libpq does not find by itself.  The role, certificate and password of a member's directory
 * are for members; how its servers prove who they are holds for everybody.
 */
static void
append_other_options(PQExpBuffer text, const ConnSpec *spec, bool as_member)
{
	PQconninfoOption *defaults = PQconndefaults();

	for (PQconninfoOption *o = spec->options, *default_option = defaults; o->keyword != NULL; o++, default_option++)
	{
		static const char *const excluded[] = {"host", "hostaddr", "port", "dbname", "password",
		"target_session_attrs", "connect_timeout", "fallback_application_name"};
		bool		skip = o->val == NULL || o->val[0] == '\0' ||
			(default_option->val != NULL && strcmp(o->val, default_option->val) == 0);

		for (size_t i = 0; i < lengthof(excluded); i++)
			skip |= strcmp(o->keyword, excluded[i]) == 0;
		if (spec->source == FROM_DIRECTORY && !as_member)
			skip |= strcmp(o->keyword, "sslmode") != 0 && strcmp(o->keyword, "sslrootcert") != 0;
		if (spec->source != FROM_OPTIONS)
			skip |= strcmp(o->keyword, "sslpassword") == 0;
		if (!skip)
			append_conninfo_keyword(text, o->keyword, o->val);
	}
	PQconninfoFree(defaults);
	append_conninfo_keyword(text, "target_session_attrs", "primary");
	append_conninfo_keyword(text, "connect_timeout", "3");
}

/* A role that may not look at the cluster gets the one of the named hosts that serves. */
static void
append_named_hosts(PQExpBuffer text, const ConnSpec *spec)
{
	static const char *const keywords[] = {"host", "hostaddr", "port"};

	for (size_t i = 0; i < lengthof(keywords); i++)
	{
		if (spec_get_option(spec, keywords[i]) != NULL)
			append_conninfo_keyword(text, keywords[i], spec_get_option(spec, keywords[i]));
	}
}

/* False with a message: there is no leader, or nobody who could be asked. */
static bool
check_leader_discoverable(const Survey *survey)
{
	if (survey->leader != NULL ||
		(survey->reference == NULL && survey->spec->source == FROM_OPTIONS))
		return true;
	if (survey->reference == NULL)
		survey_report_unreachable(survey);
	else
		survey_report_leaderless(survey);
	return false;
}

/* The session in which that was tried; leader_connect() goes on with it. */
static PGconn *delegated_conn = NULL;

/*
 * The own role is not let in by the leader, and the server on this host vouches for it: then the
 * way there is that of the members.  False: text is as it was.
 */
static bool
try_delegated_login(PQExpBuffer text, const Survey *survey, const CommonOptions *common)
{
	const ConnSpec *spec = survey->spec;
	PGconn	   *conn = PQconnectdb(text->data);
	bool		accepted = PQstatus(conn) == CONNECTION_OK;
	PQExpBuffer leader = createPQExpBuffer();
	PQExpBuffer server = createPQExpBuffer();

	PQfinish(conn);
	if (accepted || spec->fallback == NULL || spec_get_option(spec, "user") == NULL ||
		survey->leader->pg_port == NULL)
		return accepted;
	append_conninfo_keyword(server, "host", spec_get_option(spec->fallback, "host"));
	append_conninfo_keyword(server, "port", spec_get_option(spec->fallback, "port"));
	append_conninfo_keyword(server, "dbname", spec_get_option(spec->fallback, "dbname"));
	append_conninfo_keyword(server, "connect_timeout", "3");
	if (common->username != NULL)
		append_conninfo_keyword(server, "user", common->username);
	append_conninfo_keyword(leader, "host", survey->leader->host);
	append_conninfo_keyword(leader, "port", survey->leader->pg_port);
	append_conninfo_keyword(leader, "hostaddr", "");
	append_other_options(leader, spec, true);
	append_conninfo_keyword(leader, "dbname", spec_get_option(spec, "dbname"));
	PQfinish(delegated_conn);
	delegated_conn = delegated_session_init(common, leader->data, spec_get_option(spec, "password"), server->data);
	if (delegated_conn == NULL)
		return false;
	resetPQExpBuffer(text);
	appendPQExpBufferStr(text, leader->data);
	return true;
}

/*
 * The owner of a server needs no password there, and may have none for the other members.  What
 * libpq says of that names neither the member nor a way out.
 */
static void
warn_if_leader_rejects_role(const char *conninfo, const Survey *survey)
{
	PGconn	   *conn = PQconnectdb(conninfo);

	if (PQstatus(conn) != CONNECTION_OK &&
		(PQconnectionNeedsPassword(conn) || strstr(PQerrorMessage(conn), "pg_hba.conf") != NULL))
	{
		pg_log_warning("\"%s\" leads, and does not let role \"%s\" in from this host without a password",
					   survey->leader->name, PQuser(conn));
		pg_log_warning_hint("Run this on the host of \"%s\", or name a role that has a password with -U. "
							"\"-U %s\" needs none here: it can look at the cluster and change its leader.",
							survey->leader->name, spec_get_option(survey->spec, "user") ?
							spec_get_option(survey->spec, "user") : REPLICATION_ROLE);
	}
	PQfinish(conn);
}

static PGconn *
connect_with_password_prompt(const char *conninfo)
{
	PGconn	   *conn = PQconnectdb(conninfo);
	char	   *password;

	if (PQstatus(conn) == CONNECTION_OK || !PQconnectionNeedsPassword(conn) ||
		!isatty(STDIN_FILENO))
		return conn;
	password = ask_text(psprintf("Password for user %s: ", PQuser(conn)), false);
	if (password == NULL)
		return conn;
	PQfinish(conn);
	setenv("PGPASSWORD", password, 1);
	return PQconnectdb(conninfo);
}

/* With quorum.connect_to of its role the session could be on another server than that one. */
static void
append_no_proxy_option(PQExpBuffer text, const Survey *survey)
{
	const char *user_options = survey->spec->source == FROM_OPTIONS ? spec_get_option(survey->spec, "options") :
		getenv("PGOPTIONS");

	if (survey_members_support_proxy(survey))
		append_conninfo_keyword(text, "options",
					   psprintf("%s -c quorum.connect_to=here", user_options != NULL ? user_options : ""));
}

/* standby: the only one to connect to; NULL = the leader.  owner: leader_admin_conninfo() */
static char *
build_conninfo(const CommonOptions *common, const char *standby, bool allow_delegation, int *code)
{
	CommonOptions		lookup = *common;
	const char *database = NULL;
	Survey	   *survey;
	PQExpBuffer text = createPQExpBuffer();
	bool		as_member;
	bool		may_need_password;			/* the own role may need a password there */

	/* The extension, which knows the members, may be in another database. */
	if (common->dbname != NULL && !is_connection_string(common->dbname))
	{
		database = common->dbname;
		lookup.dbname = NULL;
	}
	if (common->directory != NULL && common->host == NULL)
		lookup.username = NULL;
	survey = survey_collect(&lookup);
	*code = interrupted() ? EXIT_INTERRUPTED : survey->code;
	if (interrupted() || !check_leader_discoverable(survey))
		return NULL;
	as_member = survey->spec->source != FROM_OPTIONS && spec_get_option(survey->spec, "user") != NULL &&
		(common->username == NULL ? survey->spec->source == FROM_TOKEN :
		 strcmp(common->username, spec_get_option(survey->spec, "user")) == 0);
	if (standby != NULL)
		append_single_host(text, survey, survey_find_member(survey, standby), common);
	else if (survey->leader != NULL)
		append_all_hosts(text, survey, common);
	else
		append_named_hosts(text, survey->spec);
	append_other_options(text, survey->spec, as_member);
	if (standby != NULL)
		append_conninfo_keyword(text, "target_session_attrs", "any");
	if (!allow_delegation)
		append_no_proxy_option(text, survey);
	if (common->username != NULL)
		append_conninfo_keyword(text, "user", common->username);
	append_conninfo_keyword(text, "dbname", database != NULL ? database : spec_get_option(survey->spec, "dbname"));
	if (spec_get_option(survey->spec, "password") != NULL &&
		(as_member || survey->spec->source == FROM_OPTIONS))
		setenv("PGPASSWORD", spec_get_option(survey->spec, "password"), 1);
	may_need_password = survey->spec->source == FROM_DIRECTORY && !as_member;
	if (may_need_password && standby == NULL && allow_delegation && survey->leader != NULL &&
		try_delegated_login(text, survey, common))
		may_need_password = false;
	if (may_need_password && common->username != NULL)
		PQfinish(connect_with_password_prompt(text->data));	/* which the sessions after it have, too */
	else if (may_need_password && survey->leader != NULL && standby == NULL)
		warn_if_leader_rejects_role(text->data, survey);
	endpoints_close(&survey->endpoints);
	return text->data;
}

const CommonOptions *
default_to_local_server(const CommonOptions *common)
{
	static const char *const variables[] = {"PGHOST", "PGHOSTADDR", "PGSERVICE", "PGUSER"};
	static CommonOptions local;			/* found once */
	PQExpBuffer text = createPQExpBuffer();
	PGconn	   *conn;
	PGresult   *result;
	const char *directory;

	for (size_t i = 0; i < lengthof(variables); i++)
		if (getenv(variables[i]) != NULL)
			return common;
	if (common->directory != NULL || common->dbname != NULL || common->host != NULL ||
		common->username != NULL || common->token != NULL)
		return common;
	if (local.directory != NULL)
		return &local;
	append_conninfo_keyword(text, "dbname", "postgres");
	append_conninfo_keyword(text, "connect_timeout", "3");
	if (common->port != NULL)
		append_conninfo_keyword(text, "port", common->port);
	conn = PQconnectdb(text->data);
	result = PQexec(conn, "SELECT pg_catalog.current_setting('data_directory')");
	directory = PQresultStatus(result) == PGRES_TUPLES_OK ? PQgetvalue(result, 0, 0) : NULL;
	if (directory != NULL && access(psprintf("%s/" PASSWORD_FILE, directory), R_OK) == 0 &&
		server_is_local(conn, directory))
	{
		local = *common;
		local.directory = pg_strdup(directory);
		local.port = NULL;
	}
	PQclear(result);
	PQfinish(conn);
	destroyPQExpBuffer(text);
	return local.directory != NULL ? &local : common;
}

char *
leader_conninfo(const CommonOptions *common, int *code)
{
	return build_conninfo(common, NULL, false, code);
}

char *
leader_admin_conninfo(const CommonOptions *common, int *code)
{
	char	   *conninfo = build_conninfo(default_to_local_server(common), NULL, true, code);

	PQfinish(delegated_conn);
	delegated_conn = NULL;
	return conninfo;
}

char *
standby_conninfo(const CommonOptions *common, const char *name, int *code)
{
	return build_conninfo(common, name, false, code);
}

const char *
query_is_standby_cluster(PGconn *conn)
{
	const char *known = query_value(conn, "SELECT pg_catalog.to_regprocedure('quorum.get_turn()') IS NOT NULL",
									0, NULL, STATEMENT_TIMEOUT_MS);

	return known == NULL || !is_true(known) ? known :
		query_value(conn, "SELECT standby_cluster FROM quorum.get_turn()", 0, NULL, STATEMENT_TIMEOUT_MS);
}

/*
 * While clients write to another cluster this one is changed all the same: it has settings, rules
 * and secrets of its own.  Members of 1.1 do not know that.
 */
static bool
allow_standby_cluster_writes(PGconn *conn)
{
	PGresult   *result = !is_superuser(conn) ? NULL :
		query(conn, "SELECT pg_catalog.set_config(name, 'on', false) FROM pg_catalog.pg_settings"
			  " WHERE name OPERATOR(pg_catalog.=) 'quorum.write_in_standby'", 0, NULL, 5000, NULL, NULL);

	PQclear(result);
	return PQstatus(conn) == CONNECTION_OK;
}

static bool
reset_session_and_check_extension(PGconn *conn)
{
	static const char sql[] =
		"SELECT EXISTS (SELECT FROM pg_catalog.pg_namespace n"
		" JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_namespace'::pg_catalog.regclass"
		" AND d.objid = n.oid AND d.deptype = 'e'"
		" AND d.refclassid = 'pg_catalog.pg_extension'::pg_catalog.regclass"
		" JOIN pg_catalog.pg_extension e ON e.oid = d.refobjid"
		" WHERE n.nspname = 'quorum' AND e.extname = 'pg_quorum')";
	/* what is to be corrected may be a setting that stands in the way */
	PGresult   *result = query_checked(conn, psprintf("SELECT pg_catalog.set_config(name, value, false) FROM (VALUES"
										   " %s('search_path', ''), ('default_transaction_read_only', 'off'),"
										   " ('statement_timeout', '0')) AS s (name, value)",
										   is_superuser(conn) ? "" : "('role', 'none'), "), 0, NULL, 5000);
	bool		ours;

	PQclear(result);
	result = result != NULL ? query_checked(conn, sql, 0, NULL, 5000) : NULL;
	ours = result != NULL && is_true(PQgetvalue(result, 0, 0));
	if (result != NULL && !ours)
	{
		pg_log_error("database \"%s\" does not have the extension pg_quorum", PQdb(conn));
		pg_log_error_hint("Name the one where it is with -d.");
	}
	PQclear(result);
	return ours;
}

/* A session there, if it is one for the functions of the extension. */
static PGconn *
prepare_admin_session(PGconn *conn, int *code)
{
	*code = EXIT_DEGRADED;
	if (PQstatus(conn) == CONNECTION_OK && reset_session_and_check_extension(conn) && allow_standby_cluster_writes(conn))
		return conn;
	if (PQstatus(conn) != CONNECTION_OK)
		pg_log_error("%s", PQerrorMessage(conn));
	PQfinish(conn);
	return NULL;
}

PGconn *
leader_connect(const CommonOptions *common, int *code)
{
	const char *conninfo = build_conninfo(default_to_local_server(common), NULL, true, code);
	PGconn	   *conn = delegated_conn;

	delegated_conn = NULL;
	if (conninfo != NULL && PQstatus(conn) != CONNECTION_OK)
	{
		PQfinish(conn);
		conn = connect_with_password_prompt(conninfo);
	}
	return conninfo != NULL ? prepare_admin_session(conn, code) : NULL;
}

/* The leader is late.  Says what became of the order; NULL = it was not carried out. */
static PGresult *
cancel_timed_out_change(PGconn *leader)
{
	PGresult   *result = query_cancel_and_wait(leader);

	if (PQresultStatus(result) == PGRES_TUPLES_OK || PQresultStatus(result) == PGRES_COMMAND_OK)
	{
		pg_log_error_hint("The answer came a moment later: it is done.");
		return result;
	}
	if (result != NULL && !has_sqlstate(result, "57014"))
		report_sql_error(result);
	else
		pg_log_error_hint(result != NULL ? "Nothing has changed. Run the same command again." :
						  "The leader may still do it: look before you run the same command again.");
	PQclear(result);
	return NULL;
}

/* The next leader may have the change, or not. */
PGresult *
leader_execute_change(PGconn *leader, const char *sql, int count, const char *const *values, int timeout_ms)
{
	PGresult   *result = query_checked(leader, sql, count, values, timeout_ms);

	if (result == NULL && PQtransactionStatus(leader) == PQTRANS_ACTIVE)
		return cancel_timed_out_change(leader);
	if (result == NULL && PQstatus(leader) != CONNECTION_OK)
		pg_log_error_hint("The leader may have changed. Run the same command again.");
	return result;
}

PGconn *
leader_connect_database_with_options(const char *conninfo, const char *database, const char *options,
					 int timeout_ms)
{
	PQExpBuffer text = createPQExpBuffer();
	PGresult   *result = NULL;
	PGconn	   *conn;

	appendPQExpBufferStr(text, conninfo);
	append_conninfo_keyword(text, "dbname", database);
	conn = delegated_session_connect_database(text->data, psprintf(SAFE_SESSION_OPTIONS "%s %s",
											  get_role_startup_option(conninfo), options));
	destroyPQExpBuffer(text);
	if (PQstatus(conn) == CONNECTION_OK)
		result = query_checked(conn, "SET search_path = ''", 0, NULL, timeout_ms);
	else
		pg_log_warning("database \"%s\" cannot be looked at: %s", database, PQerrorMessage(conn));
	PQclear(result);
	if (result != NULL)
		return conn;
	PQfinish(conn);
	return NULL;
}

PGconn *
leader_connect_database(const char *conninfo, const char *database, int timeout_ms)
{
	return leader_connect_database_with_options(conninfo, database, "", timeout_ms);
}
