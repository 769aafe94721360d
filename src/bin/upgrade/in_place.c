/*
 * in_place.c
 *	  The server of the leader itself becomes one of the new release, while clients cannot write.
 *
 * For clusters that logical replication cannot copy (database_check.c). The old cluster refuses
 * writes first, and whoever leads it later does so, too: never do two clusters accept them.
 * pg_upgrade links the files. Until the new server starts they are as the old one has left them,
 * and it can serve again.
 *
 * A run that is killed leaves notes, as no server of the cluster may answer then.
 */
#include "cluster_pair.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fe_utils/string_utils.h"

#include "bin/base/token.h"
#include "bin/cluster/leader.h"
#include "bin/host/member_files.h"

#define NOTES			"pg_quorum.in_place"
#define FORGOTTEN		"forgotten"	/* a file in work: the members of the old cluster, and its archive */
#define CONTROL			"global/pg_control"
#define CONTROL_BYTES	8192
#define CHECKPOINT_MS	(3600 * 1000)
#define BACK_SECONDS	120		/* the old server starts, and is elected */
#define ANSWER_SECONDS	5
#define SOON_MS			60000	/* until then a second is enough for an answer */
#define LATELY_MS		900000	/* a host that is cut off is not taken for lost so soon */

/* ---- notes ------------------------------------------------------------------------------ */

static char *
noted_in(const Prepare *prepare)
{
	char	   *work = psprintf("%s.work", prepare->server.directory);

	return place_exists(prepare->server.directory, NOTES) ? pg_strdup(prepare->server.directory) :
		place_exists(work, NOTES) ? work : NULL;
}

bool
in_place_is_begun(const Prepare *prepare)
{
	return noted_in(prepare) != NULL;
}

static void
write_notes(const Prepare *prepare, const char *directory, int64 turn)
{
	const char *configuration = prepare->major.server.config_directory;

	file_write(prepare_path(directory, NOTES),
			   psprintf(INT64_FORMAT "\n%s\n%s\n%s\n%s\n%s\n%d\n%s\n%d\n%s\n", turn, prepare->owner,
						prepare->database, configuration != NULL ? configuration : "",
						prepare->name, prepare->host, prepare->quorum_port, prepare->sockets,
						prepare->port, prepare->unit != NULL ? prepare->unit : ""));
}

/* The turn that the old cluster has given away. */
static int64
read_notes(Prepare *prepare, const char *directory)
{
	char	   *text = file_read(prepare_path(directory, NOTES));
	const char *lines[10] = {0};

	for (size_t i = 0; i < lengthof(lines); i++)
	{
		lines[i] = text != NULL ? strsep(&text, "\n") : NULL;
		if (lines[i] == NULL)
			pg_fatal("\"%s/%s\" is not complete", directory, NOTES);
	}
	prepare->owner = lines[1];
	prepare->database = lines[2];
	prepare->major.server.config_directory = lines[3][0] != '\0' ? lines[3] : NULL;
	prepare->name = lines[4];
	prepare->host = lines[5];
	prepare->quorum_port = atoi(lines[6]);
	prepare->sockets = lines[7];
	prepare->port = atoi(lines[8]);
	prepare->unit = lines[9][0] != '\0' ? lines[9] : NULL;
	return atoll(lines[0]);
}

/* With the sockets of a run that was killed, which may be elsewhere. */
static void
remove_work(const Prepare *prepare)
{
	place_remove(prepare->work);
	place_remove(prepare->sockets);
}

/* ---- the way back ----------------------------------------------------------------------- */

/* A session on whichever member leads as soon as one does. */
static PGconn *
wait_for_leader(const Prepare *prepare)
{
	CommonOptions		lookup = prepare->common;
	Survey	   *survey;
	int			code;
	char	   *conninfo;
	PGconn	   *leader;
	int			release;

	lookup.username = NULL;		/* members look at each other as themselves */
	leader = survey_connect_leader_or_exit(&survey, &lookup, BACK_SECONDS);
	release = leader != NULL ? PQserverVersion(leader) / 10000 : 0;
	PQfinish(leader);
	conninfo = leader_admin_conninfo(&prepare->common, &code);
	return conninfo != NULL ? session_to(conninfo, prepare->database, release) : NULL;
}

static bool
serve_again(const Prepare *prepare, int64 turn)
{
	const LocalServer *server = &prepare->major.server;
	char	   *host;
	char	   *port;
	PGconn	   *leader;
	bool		serves;

	convert_clear_away(prepare, server->directory);
	if (!server_address(server->directory, &host, &port) && !service_start_old(prepare))
		return false;
	leader = wait_for_leader(prepare);
	serves = leader != NULL && side_take_back(leader, turn) &&
		sql_exec(leader, "SELECT quorum.resume()");
	if (serves)
		printf("PostgreSQL %d accepts writes again\n", PQserverVersion(leader) / 10000);
	PQfinish(leader);
	return serves;
}

static bool
go_back(const Prepare *prepare, int64 turn)
{
	bool		serves;

	forget_interrupt();
	serves = serve_again(prepare, turn);
	if (serves)
		remove_work(prepare);
	else
		pg_log_error_hint("Clients cannot write now. Run the command with --back.");
	return serves;
}

/* ---- ahead of the stop ------------------------------------------------------------------ */

/* pg_upgrade starts it without its configuration: no client comes in, and no library works. */
static void
configure_old(const Prepare *prepare)
{
	PQExpBuffer text = createPQExpBuffer();
	Settings	settings = {0};

	settings_add(&settings, "hba_file", prepare_path(prepare->work, "old_hba.conf"));
	settings_add(&settings, "ident_file", prepare_path(prepare->work, "old_ident.conf"));
	settings_add(&settings, "max_locks_per_transaction", "1024");
	/* Without a command it keeps what has to be archived, for the way back. */
	settings_add(&settings, "archive_mode",
				 sql_get_value(prepare->major.leader, "SHOW archive_mode"));
	settings_add(&settings, "max_replication_slots",
				 sql_get_value(prepare->major.leader, "SHOW max_replication_slots"));
	settings_add(&settings, "wal_level",
				 sql_get_value(prepare->major.leader, "SHOW wal_level"));
	if (PQserverVersion(prepare->major.leader) >= 170000)
		settings_add(&settings, "event_triggers", "off");	/* of logins */
	conf_append(text, &settings);
	file_write(prepare_path(prepare->work, "old.conf"), text->data);
	file_write(prepare_path(prepare->work, "old_hba.conf"), "local all all trust\n");
	file_write(prepare_path(prepare->work, "old_ident.conf"), "");
	destroyPQExpBuffer(text);
}

static bool
can_link(const Prepare *prepare)
{
	struct stat old;
	struct stat new;

	if (stat(prepare->major.server.directory, &old) == 0 && stat(prepare->work, &new) == 0 &&
		old.st_dev == new.st_dev)
		return true;
	pg_log_error("\"%s\" is on another file system than the data of the server",
				 prepare->server.directory);
	pg_log_error_hint("Name a directory beside them with --new-pgdata.");
	return false;
}

/* All that needs the old server, and takes time. */
static bool
make_ready(Prepare *prepare)
{
	char	   *new = prepare_path(prepare->work, "new");
	char	   *conf = prepare_path(prepare->work, "conf");
	PGresult   *row;
	bool		ready;

	prepare_make_work(prepare);
	if (!can_link(prepare))
		return false;
	row = sql_get_rows(prepare->major.leader, major_data_question);
	if (mkdir(conf, S_IRWXU) != 0)
		pg_fatal("could not create directory \"%s\": %m", conf);
	configure_old(prepare);
	/* What is written to disk now need not be during the stop. */
	ready = row != NULL && major_make_empty(&prepare->major, new, row) &&
		convert_configure(prepare, conf) && subscriptions_note(prepare, conf) &&
		query_command(prepare->major.leader, "CHECKPOINT", 0, NULL, CHECKPOINT_MS);
	PQclear(row);
	return ready;
}

/* ---- the stop --------------------------------------------------------------------------- */

/* Since the first look another member may have been elected, which has what this one lacks. */
static bool
still_leads(const Prepare *prepare, PGconn *leader)
{
	char	   *name = sql_get_value(leader, "SELECT node_name FROM quorum.status");

	if (name != NULL && strcmp(name, prepare->name) == 0)
		return true;
	pg_log_error("\"%s\" leads no longer", prepare->name);
	return false;
}

/*
 * All in one session: so the server that has the last commit is this one.  During a pause nobody
 * else is elected, and a leader that stops leaves complete files.
 */
static bool
refuse_writes(const Prepare *prepare, int64 turn)
{
	PGconn	   *leader = session_to(prepare->major.conninfo, prepare->database,
									PQserverVersion(prepare->major.leader) / 10000);
	bool		refuses = leader != NULL && still_leads(prepare, leader) &&
		sql_exec(leader, psprintf("SELECT quorum.demote_cluster(" INT64_FORMAT ")", turn)) &&
		sql_exec(leader, "SELECT quorum.pause('1 day')");

	PQfinish(leader);
	return refuses;
}

/* pg_upgrade wants a server that was no standby. */
static bool
upgrade(const Prepare *prepare)
{
	char	   *signal = prepare_path(prepare->major.server.directory, "standby.signal");

	if (unlink(signal) != 0 && errno != ENOENT)
		pg_fatal("could not remove file \"%s\": %m", signal);
	return convert_upgrade(prepare, prepare->major.server.directory,
						   prepare_path(prepare->work, "new"));
}

/* The files of the configuration take the places of those that initdb made. */
static void
take_configuration(const Prepare *prepare, const char *new)
{
	static const char script[] = "cp -Rp \"$1\"/* \"$2\"";
	const char *arguments[] = {"/bin/sh", "-c", script, "sh", prepare_path(prepare->work, "conf"), new,
	NULL};

	if (!run_program(arguments, NULL, NULL))
		pg_fatal("could not configure \"%s\"", new);
}

/* ---- a new server that does not start ----------------------------------------------------- */

static bool
read_control(const char *path, char *bytes)
{
	FILE	   *file = fopen(path, "rb");
	bool		read = file != NULL && fread(bytes, 1, CONTROL_BYTES, file) == CONTROL_BYTES;

	if (file != NULL)
		fclose(file);
	return read;
}

/* As pg_upgrade has left it: the first that a server does with its data is to note that here. */
static void
note_control(const Prepare *prepare, const char *new)
{
	const char *arguments[] = {"/bin/cp", prepare_path(new, CONTROL), prepare_path(prepare->work, "control"),
	NULL};

	(void) run_program(arguments, NULL, NULL);
}

/* Its files are still those of the old server, which can serve again. */
static bool
is_untouched(const Prepare *prepare)
{
	static char before[CONTROL_BYTES];
	static char now[CONTROL_BYTES];
	char	   *host;
	char	   *port;

	return !server_address(prepare->server.directory, &host, &port) &&
		read_control(prepare_path(prepare->work, "control"), before) &&
		read_control(prepare_path(prepare->server.directory, CONTROL), now) &&
		memcmp(before, now, CONTROL_BYTES) == 0;
}

/* To where a run stands that pg_upgrade has not ended yet. */
static bool
withdraw(Prepare *prepare, int64 turn)
{
	forget_interrupt();
	service_give_back(prepare);
	place_rename(prepare->server.directory, prepare_path(prepare->work, "new"));
	return go_back(prepare, turn);
}

static bool
start_new(Prepare *prepare)
{
	char	   *host;
	char	   *port;

	return server_address(prepare->server.directory, &host, &port) ||
		(service_take_over(prepare) && trial_start(&prepare->server));
}

/* ---- what has happened meanwhile -------------------------------------------------------- */

/* The way to the other members, as the old server has noted it; false = there is none. */
static bool
find_others(const Prepare *prepare, CommonOptions *lookup)
{
	const LocalServer *server = &prepare->major.server;
	char	   *text = file_read_if_possible(prepare_path(server->directory, "pg_quorum/members"));
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();
	Token		token = {.dbname = pg_strdup(prepare->database),.user = pg_strdup(STREAM_ROLE),
	.secret = pg_strdup("-")};
	PQExpBuffer own = createPQExpBuffer();
	PQconninfoOption *options;

	(void) (text != NULL ? strsep(&text, "\n") : NULL);	/* itself */
	for (char *line; text != NULL && (line = strsep(&text, "\n")) != NULL;)
	{
		char	   *port = strrchr(line, ' ');

		if (port != NULL)
		{
			appendPQExpBuffer(hosts, "%s%.*s", hosts->len > 0 ? "," : "", (int) (port - line), line);
			appendPQExpBuffer(ports, "%s%s", ports->len > 0 ? "," : "", port + 1);
		}
	}
	token.hosts = hosts->data;
	token.ports = ports->data;
	token.conninfo = server_setting(server, "quorum.conninfo");
	options = token.conninfo != NULL ? PQconninfoParse(token.conninfo, NULL) : NULL;
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, "user") == 0 && o->val != NULL)
			token.user = pg_strdup(o->val);
		/* A token has no file.  This one is where its members work: see ask_others(). */
		if (strcmp(o->keyword, "passfile") == 0 && o->val != NULL)
		{
			appendPQExpBufferStr(own, "passfile=");
			appendConnStrVal(own, o->val);
			lookup->dbname = own->data;
		}
	}
	PQconninfoFree(options);
	token.password = passfile_password(server->directory, token.user);
	lookup->token = token_encode(&token);
	return hosts->len > 0;
}

/* The names of files in quorum.conninfo are relative to the data. */
static const Survey *
ask_others(const Prepare *prepare, const CommonOptions *lookup)
{
	int			here = open(".", O_RDONLY | O_CLOEXEC);
	const Survey *survey;

	if (chdir(prepare->major.server.directory) != 0)
		pg_fatal("could not change to directory \"%s\": %m", prepare->major.server.directory);
	survey = survey_collect(lookup);
	if (here >= 0)
		(void) (fchdir(here) == 0 && close(here) == 0);
	return survey;
}

static bool
is_confirmed(const Prepare *prepare, const Endpoint *silent)
{
	char	   *answer;

	printf("%s does not say whether clients write to the old release: %s\n"
		   "If they do, there would be two clusters that accept writes.\n", endpoint_name(silent),
		   silent->error != NULL ? silent->error : "it is no member");
	answer = ask_text(psprintf("To start PostgreSQL %d, type the name of this member: ", prepare->major.release), true);
	return (answer != NULL && strcmp(answer, prepare->name) == 0) ||
		refuse("not confirmed, PostgreSQL %d was not started",
			   "See \"pg_quorum status\" on the other hosts. With --back the server of this host follows them.",
			   prepare->major.release);
}

/*
 * Somebody may have taken this host for lost (forced_cutover.c), and clients write to the members that are
 * left.  So each one that runs has to say that it refuses writes, and one at least: a host that is
 * cut off reaches nobody.  In the first minutes of an upgrade they did so a moment ago, and
 * clients wait: then no person is asked.
 */
static bool
may_start_new(const Prepare *prepare, int64 waited_ms)
{
	bool		lately = waited_ms < LATELY_MS;
	CommonOptions		lookup = {.timeout = waited_ms < SOON_MS ? 1 : ANSWER_SECONDS,.no_prompt = true};
	const Survey *survey;
	const Endpoint *silent = NULL;
	const Endpoint *away = NULL;
	bool		said = false;
	char	   *host;
	char	   *port;

	if (!find_others(prepare, &lookup) || server_address(prepare->server.directory, &host, &port))
		return true;
	survey = ask_others(prepare, &lookup);
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *one = &survey->endpoints.list[i];
		const char *refuses = one->error == NULL ? query_is_standby_cluster(one->conn) : NULL;

		if (refuses != NULL && !is_true(refuses))
			return refuse("clients write to the old release again, as %s says",
						  "With --back the server of this host follows it.", endpoint_name(one));
		if (refuses != NULL)
			said = true;
		else if (lately || port_refuses(one->host, atoi(one->port), ANSWER_SECONDS * 1000) != NULL)
			away = one;
		else
			silent = one;
	}
	if (silent == NULL && !said && !lately)
		silent = away;
	return silent == NULL || is_confirmed(prepare, silent);
}

/* ---- the new server --------------------------------------------------------------------- */

static bool
open_new(const Prepare *prepare)
{
	PGconn	   *conn = follow_session(prepare, prepare->database);
	bool		open = conn != NULL &&
		(place_exists(prepare->work, FORGOTTEN) || copy_forget_members(conn));

	PQfinish(conn);
	if (!open)
		return false;
	file_write(prepare_path(prepare->work, FORGOTTEN), "");
	return follow_found_cluster(prepare) && follow_let_write(prepare);
}

static void
tell_rest(const Prepare *prepare)
{
	PGconn	   *conn = follow_session(prepare, prepare->database);

	extensions_tell_all(prepare);
	if (conn != NULL)
		place_name_rest(conn, PG_VERSION_NUM / 10000);
	PQfinish(conn);
}

/* From its first start on its files are no longer those of the old server. */
static int
complete(Prepare *prepare, int64 turn, int64 since)
{
	const char *directory = prepare->server.directory;
	bool		started;
	char	   *host;
	char	   *port;

	if (!may_start_new(prepare, since != 0 ? monotonic_ms() - since : INT64_MAX))
		return EXIT_DEGRADED;
	started = start_new(prepare);
	if (!started && is_untouched(prepare))
	{
		(void) withdraw(prepare, turn);
		return EXIT_DEGRADED;
	}
	if (!started || !open_new(prepare) || !server_address(directory, &host, &port))
	{
		pg_log_error_hint("Run the command again to go on. There is no way back.");
		return EXIT_DEGRADED;
	}
	printf("PostgreSQL %d accepts writes on port %s", prepare->major.release, port);
	printf(since != 0 ? " after %.0f s\n" : "\n", (monotonic_ms() - since) / 1000.0);
	if (!subscriptions_resume(prepare))
		return EXIT_DEGRADED;
	printf("statistics\n");
	if (!follow_analyze(prepare))
		return EXIT_DEGRADED;
	tell_rest(prepare);
	remove_work(prepare);
	(void) unlink(prepare_path(directory, NOTES));
	printf("it has no standby yet: on each other host stop the old server, and type\n"
		   "  %s/pg_quorum join -D %s --port=%s @token\n"
		   "where the file \"token\" has what \"pg_quorum token -D %s\" prints here\n",
		   prepare->major.bindir, directory, port, directory);
	service_tell(prepare);
	return EXIT_FINE;
}

/* ----------------------------------------------------------------------------------------- */

int
in_place_run(Prepare *prepare)
{
	char	   *new = prepare_path(prepare->work, "new");
	int64		since;
	int64		turn;

	prepare->server.bindir = prepare->major.bindir;
	if (!make_ready(prepare))
	{
		place_remove(prepare->work);
		return EXIT_DEGRADED;
	}
	turn = 1 + atoll(sql_get_value(prepare->major.leader, "SELECT turn FROM quorum.get_turn()"));
	write_notes(prepare, prepare->work, turn);
	since = monotonic_ms();
	printf("PostgreSQL %d accepts no more writes\n", PQserverVersion(prepare->major.leader) / 10000);
	if (!refuse_writes(prepare, turn) || !service_stop_old(prepare) || !upgrade(prepare) ||
		interrupted())
	{
		(void) go_back(prepare, turn);
		return EXIT_DEGRADED;
	}
	take_configuration(prepare, new);
	note_control(prepare, new);
	write_notes(prepare, new, turn);
	place_rename(new, prepare->server.directory);
	return complete(prepare, turn, since);
}

int
in_place_continue(Prepare *prepare, bool back)
{
	const char *directory = noted_in(prepare);
	int64		turn = read_notes(prepare, directory);

	prepare->server.bindir = prepare->major.bindir;
	prepare->work = psprintf("%s.work", prepare->server.directory);
	if (strcmp(directory, prepare->server.directory) != 0)
	{
		if (!go_back(prepare, turn))
			return EXIT_DEGRADED;
		if (!back)
			pg_log_info("the upgrade was interrupted: run the command again to begin it again");
		return back ? EXIT_FINE : EXIT_DEGRADED;
	}
	if (!back)
		return complete(prepare, turn, 0);
	if (is_untouched(prepare))
		return withdraw(prepare, turn) ? EXIT_FINE : EXIT_DEGRADED;
	pg_log_error("PostgreSQL %d has started: there is no way back", prepare->major.release);
	return EXIT_DEGRADED;
}
