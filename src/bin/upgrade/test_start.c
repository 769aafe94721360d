/*
 * test_start.c
 *	  Lets a server of the new release start once with the configuration that it will have.
 *
 * It accepts each setting by itself (target_version.c), and can still refuse to start: because a library
 * is not installed for it, or a line of pg_hba.conf has another meaning.  So this is found out in
 * an empty data directory, and not when clients wait for the server.
 */
#include "prepare.h"

#include <unistd.h>

#include "bin/base/file_io.h"
#include "bin/cluster/leader.h"
#include "bin/host/member_files.h"

/* ---- libraries -------------------------------------------------------------------------- */

/* Those that a role or a database has set keep its sessions out when they are missing. */
static const char libraries_question[] =
"SELECT library, pg_catalog.string_agg(DISTINCT name, ' and ') AS settings,"
" pg_catalog.current_setting('dynamic_library_path') AS path,"
" (SELECT c.setting FROM pg_catalog.pg_config() c WHERE c.name = 'PKGLIBDIR') AS old_place"
" FROM (SELECT name, setting FROM pg_catalog.pg_settings"
"  UNION ALL SELECT pg_catalog.split_part(one, '=', 1),"
"   pg_catalog.substr(one, pg_catalog.strpos(one, '=') + 1)"
"   FROM pg_catalog.pg_db_role_setting, pg_catalog.unnest(setconfig) AS one) AS s (name, value),"
" pg_catalog.regexp_split_to_table(value, ',') AS part,"
" LATERAL (SELECT pg_catalog.btrim(part, ' \"') AS word) AS w,"
" LATERAL (SELECT CASE WHEN name = 'local_preload_libraries' AND word !~ '/'"
"  THEN '$libdir/plugins/' ELSE '' END || word AS library) AS l"
/* Anybody may set the last one, and it is loaded here by a superuser. */
" WHERE (name IN ('shared_preload_libraries', 'session_preload_libraries') AND library ~ '^[\\w.$/+ -]+$'"
"  OR name = 'local_preload_libraries' AND library ~ '^\\$libdir/plugins/[\\w.+-]+$')"
" GROUP BY library ORDER BY library";

/* Others mind that they are loaded so late. */
static bool
on_load(const char *line, void *arg)
{
	static const char *const missing[] = {"could not access file", "could not load library",
	"incompatible library"};
	char	  **complaint = arg;

	for (size_t i = 0; *complaint == NULL && i < lengthof(missing); i++)
	{
		const char *text = strstr(line, missing[i]);

		if (text != NULL)
			*complaint = pg_strdup(text);
	}
	return true;
}

/* NULL when the new release has it; no server needs to run for this. */
static char *
load(const Major *major, const char *directory, const char *library, const char *path)
{
	static const char script[] =
		"printf \"LOAD '%s'\\n\" \"$1\" | \"$2\" --single -c \"dynamic_library_path=$3\" -D \"$4\" template1";
	const char *arguments[] = {"/bin/sh", "-c", script, "sh", library,
	psprintf("%s/postgres", major->bindir), path, directory, NULL};
	char	   *complaint = NULL;

	(void) hear_program(arguments, on_load, &complaint);
	return complaint;
}

/* Packages are named after the release that they are for; NULL = not on this host. */
static char *
package_for(const Major *major, const char *file)
{
	const char *arguments[] = {"/usr/bin/dpkg-query", "-S", file, NULL};
	char	   *old = psprintf("-%d", PQserverVersion(major->leader) / 10000);
	char	   *answer = NULL;
	char	   *number;

	if (access(arguments[0], X_OK) != 0 || !ask_program(arguments, &answer) || answer == NULL)
		return NULL;
	answer[strcspn(answer, ":")] = '\0';
	number = strstr(answer, old);
	return number == NULL ? NULL :
		psprintf("%.*s-%d%s", (int) (number - answer), answer, major->release, number + strlen(old));
}

bool
major_check_libraries(Major *major, const char *directory)
{
	PGresult   *rows = query_checked(major->leader, libraries_question, 0, NULL, major->timeout_ms);
	bool		all = true;

	for (int i = 0; rows != NULL && i < PQntuples(rows) && !interrupted(); i++)
	{
		const char *library = result_field(rows, i, "library");
		char	   *complaint = load(major, directory, library, result_field(rows, i, "path"));
		char	   *package;

		if (complaint == NULL)
			continue;
		package = package_for(major, psprintf("%s/%s.so", result_field(rows, i, "old_place"), library));
		FAIL(&major->report, "PostgreSQL %d lacks the library \"%s\" of %s: %s - install %s, or take it out of "
			 "that setting", major->release, library, result_field(rows, i, "settings"), complaint,
			 package != NULL ? package : psprintf("it for PostgreSQL %d", major->release));
		all = false;
	}
	PQclear(rows);
	return all;
}

/* ---- the server ------------------------------------------------------------------------- */

/* It may have been started more than once. */
static void
append_sentence(PQExpBuffer text, const char *sentence)
{
	if (strstr(text->data, sentence) == NULL)
		appendPQExpBuffer(text, "%s%s", text->len > 0 ? "; " : "", sentence);
}

static char *
reason_of(const char *log)
{
	char	   *rest = file_read_if_possible(log);
	PQExpBuffer text = createPQExpBuffer();
	const char *before = NULL;	/* what it says of a line comes ahead of that */

	for (char *line; rest != NULL && (line = strsep(&rest, "\n")) != NULL;)
	{
		const char *fatal = stuck_error(line, true);
		const char *said = strstr(line, "LOG:  ");
		const char *where = strstr(line, "CONTEXT:  ");

		if (fatal != NULL)
			append_sentence(text, fatal);
		else if (said != NULL)
			before = said + strlen("LOG:  ");
		else if (where != NULL && before != NULL)
			append_sentence(text, psprintf("%s (%s)", before, where + strlen("CONTEXT:  ")));
	}
	return text->len > 0 ? text->data : NULL;
}

bool
trial_start(const LocalServer *server)
{
	char	   *reason;

	if (server_start(server))
		return true;
	reason = reason_of(prepare_path(server->directory, "server.log"));
	if (reason != NULL)
		pg_log_error_detail("It says: %s", reason);
	return false;
}

/* It runs beside the old one, and nobody comes in. */
static void
keep_apart(const char *directory, const char *sockets)
{
	char	   *path = prepare_path(directory, "postgresql.auto.conf");
	PQExpBuffer text = createPQExpBuffer();
	Settings	settings = {0};

	settings_add(&settings, "listen_addresses", "");
	settings_add(&settings, "unix_socket_directories", sockets);
	settings_add(&settings, "shared_buffers", "16MB");
	settings_add(&settings, "huge_pages", "off");
	settings_add(&settings, "min_dynamic_shared_memory", "0");
	settings_add(&settings, "logging_collector", "off");
	settings_add(&settings, "log_destination", "stderr");
	settings_add(&settings, "log_min_messages", "warning");
	settings_add(&settings, "lc_messages", "C");
	appendPQExpBufferStr(text, file_read(path));
	conf_append(text, &settings);
	file_write_secret(path, text->data);
	destroyPQExpBuffer(text);
}

/* As pg_upgrade starts it, so the library of this extension keeps still. */
static char *
try_server(Prepare *prepare, const char *directory)
{
	char	   *log = prepare_path(directory, "trial.log");
	char	   *ctl = psprintf("%s/pg_ctl", prepare->major.bindir);
	const char *start[] = {ctl, "start", "-D", directory, "-l", log, "-o", "-b", "-w", "-s", NULL};
	const char *stop[] = {ctl, "stop", "-D", directory, "-m", "immediate", "-w", "-s", NULL};
	char	   *reason = NULL;
	char	   *host;
	char	   *port;

	if (!hear_program(start, NULL, NULL))
	{
		reason = reason_of(log);
		if (reason == NULL)
			reason = pg_strdup("its log has no reason");
	}
	else if (server_address(directory, &host, &port))
	{
		const char *const keywords[] = {"host", "port", "user", "dbname", "options", NULL};
		const char *const values[] = {host, port, prepare->owner, "template1", SAFE_SESSION_OPTIONS, NULL};
		PGconn	   *conn = PQconnectdbParams(keywords, values, false);

		/* An empty server has no passwords: one that asks for them, or refuses one, has started. */
		if (PQstatus(conn) != CONNECTION_OK && !PQconnectionNeedsPassword(conn) &&
			!PQconnectionUsedPassword(conn))
			reason = pg_strdup(PQerrorMessage(conn));
		if (PQstatus(conn) == CONNECTION_OK)
			(void) collations_compare(prepare->major.leader, conn, &prepare->major.other_icu);
		PQfinish(conn);
	}
	if (server_address(directory, &host, &port))
		(void) hear_program(stop, NULL, NULL);
	return reason;
}

void
major_try_start(Major *major, const char *directory, const char *sockets, const char *owner)
{
	Prepare		trial = {.major = *major,.owner = owner,.name = "trial",.host = "localhost",
	.port = 5432,.quorum_port = default_quorum_port(5432),.password = ""};
	char	   *reason;

	find_config_directory(&trial.major.server);
	if (interrupted() || !convert_configure(&trial, directory))
		return;
	keep_apart(directory, sockets);
	reason = try_server(&trial, directory);
	major->other_icu = trial.major.other_icu;
	if (reason != NULL && !interrupted())
		FAIL(&major->report, "PostgreSQL %d does not start with the configuration of this cluster: %s - correct that "
			 "in the cluster first", major->release, reason);
	else if (!interrupted())
		OK("PostgreSQL %d starts with the configuration of this cluster", major->release);
}
