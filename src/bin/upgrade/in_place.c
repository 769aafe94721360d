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

#define STATE_FILE			"pg_quorum.in_place"
#define MEMBER_STATE_CLEARED_FILE		"forgotten"	/* a file in work: the members of the old cluster, and its archive */
#define CONTROL_FILE			"global/pg_control"
#define CONTROL_BYTES	8192
#define CHECKPOINT_TIMEOUT_MS	(3600 * 1000)
#define OLD_LEADER_WAIT_SECONDS	120		/* the old server starts, and is elected */
#define MEMBER_TIMEOUT_SECONDS	5
#define SHORT_TIMEOUT_PERIOD_MS			60000	/* until then a second is enough for an answer */
#define NO_CONFIRMATION_PERIOD_MS		900000	/* a host that is cut off is not taken for lost so soon */

/* ---- notes ------------------------------------------------------------------------------ */

static char *
find_state_file_directory(const UpgradeState *prepare)
{
	char	   *work = psprintf("%s.work", prepare->new_server.directory);

	return exists_in_directory(prepare->new_server.directory, STATE_FILE) ? pg_strdup(prepare->new_server.directory) :
		exists_in_directory(work, STATE_FILE) ? work : NULL;
}

bool
in_place_is_in_progress(const UpgradeState *prepare)
{
	return find_state_file_directory(prepare) != NULL;
}

static void
write_state_file(const UpgradeState *prepare, const char *directory, int64 turn)
{
	const char *configuration = prepare->env.old_server.config_directory;

	file_write(path_join(directory, STATE_FILE),
			   psprintf(INT64_FORMAT "\n%s\n%s\n%s\n%s\n%s\n%d\n%s\n%d\n%s\n", turn, prepare->bootstrap_superuser,
						prepare->database, configuration != NULL ? configuration : "",
						prepare->member_name, prepare->host, prepare->quorum_port, prepare->socket_dir,
						prepare->port, prepare->unit != NULL ? prepare->unit : ""));
}

/* The turn that the old cluster has given away. */
static int64
read_state_file(UpgradeState *prepare, const char *directory)
{
	char	   *text = file_read(path_join(directory, STATE_FILE));
	const char *lines[10] = {0};

	for (size_t i = 0; i < lengthof(lines); i++)
	{
		lines[i] = text != NULL ? strsep(&text, "\n") : NULL;
		if (lines[i] == NULL)
			pg_fatal("\"%s/%s\" is not complete", directory, STATE_FILE);
	}
	prepare->bootstrap_superuser = lines[1];
	prepare->database = lines[2];
	prepare->env.old_server.config_directory = lines[3][0] != '\0' ? lines[3] : NULL;
	prepare->member_name = lines[4];
	prepare->host = lines[5];
	prepare->quorum_port = atoi(lines[6]);
	prepare->socket_dir = lines[7];
	prepare->port = atoi(lines[8]);
	prepare->unit = lines[9][0] != '\0' ? lines[9] : NULL;
	return atoll(lines[0]);
}

/* With the sockets of a run that was killed, which may be elsewhere. */
static void
remove_work_directories(const UpgradeState *prepare)
{
	remove_directory_tree(prepare->work_dir);
	remove_directory_tree(prepare->socket_dir);
}

/* ---- the way back ----------------------------------------------------------------------- */

/* A session on whichever member leads as soon as one does. */
static PGconn *
wait_for_old_leader(const UpgradeState *prepare)
{
	CommonOptions		lookup = prepare->common;
	Survey	   *survey;
	int			code;
	char	   *conninfo;
	PGconn	   *leader;
	int			release;

	lookup.username = NULL;		/* members look at each other as themselves */
	leader = survey_connect_leader_or_exit(&survey, &lookup, OLD_LEADER_WAIT_SECONDS);
	release = leader != NULL ? PQserverVersion(leader) / 10000 : 0;
	PQfinish(leader);
	conninfo = leader_admin_conninfo(&prepare->common, &code);
	return conninfo != NULL ? connect_superuser_by_conninfo(conninfo, prepare->database, release) : NULL;
}

static bool
restart_and_promote_old_cluster(const UpgradeState *prepare, int64 turn)
{
	const LocalServer *server = &prepare->env.old_server;
	char	   *host;
	char	   *port;
	PGconn	   *leader;
	bool		serves;

	pg_upgrade_undo_unfinished(prepare, server->directory);
	if (!server_address(server->directory, &host, &port) && !service_start_old_server(prepare))
		return false;
	leader = wait_for_old_leader(prepare);
	serves = leader != NULL && cluster_revert_demotion(leader, turn) &&
		sql_exec(leader, "SELECT quorum.resume()");
	if (serves)
		printf("PostgreSQL %d accepts writes again\n", PQserverVersion(leader) / 10000);
	PQfinish(leader);
	return serves;
}

static bool
roll_back_upgrade(const UpgradeState *prepare, int64 turn)
{
	bool		serves;

	forget_interrupt();
	serves = restart_and_promote_old_cluster(prepare, turn);
	if (serves)
		remove_work_directories(prepare);
	else
		pg_log_error_hint("Clients cannot write now. Run the command with --back.");
	return serves;
}

/* ---- ahead of the stop ------------------------------------------------------------------ */

/* pg_upgrade starts it without its configuration: no client comes in, and no library works. */
static void
write_old_server_config(const UpgradeState *prepare)
{
	PQExpBuffer text = createPQExpBuffer();
	Settings	settings = {0};

	settings_add(&settings, "hba_file", path_join(prepare->work_dir, "old_hba.conf"));
	settings_add(&settings, "ident_file", path_join(prepare->work_dir, "old_ident.conf"));
	settings_add(&settings, "max_locks_per_transaction", "1024");
	/* Without a command it keeps what has to be archived, for the way back. */
	settings_add(&settings, "archive_mode",
				 sql_get_value(prepare->env.leader, "SHOW archive_mode"));
	settings_add(&settings, "max_replication_slots",
				 sql_get_value(prepare->env.leader, "SHOW max_replication_slots"));
	settings_add(&settings, "wal_level",
				 sql_get_value(prepare->env.leader, "SHOW wal_level"));
	if (PQserverVersion(prepare->env.leader) >= 170000)
		settings_add(&settings, "event_triggers", "off");	/* of logins */
	conf_append_settings(text, &settings);
	file_write(path_join(prepare->work_dir, "old.conf"), text->data);
	file_write(path_join(prepare->work_dir, "old_hba.conf"), "local all all trust\n");
	file_write(path_join(prepare->work_dir, "old_ident.conf"), "");
	destroyPQExpBuffer(text);
}

static bool
check_same_file_system(const UpgradeState *prepare)
{
	struct stat old;
	struct stat new;

	if (stat(prepare->env.old_server.directory, &old) == 0 && stat(prepare->work_dir, &new) == 0 &&
		old.st_dev == new.st_dev)
		return true;
	pg_log_error("\"%s\" is on another file system than the data of the server",
				 prepare->new_server.directory);
	pg_log_error_hint("Name a directory beside them with --new-pgdata.");
	return false;
}

/* All that needs the old server, and takes time. */
static bool
prepare_before_downtime(UpgradeState *prepare)
{
	char	   *new = path_join(prepare->work_dir, "new");
	char	   *conf = path_join(prepare->work_dir, "conf");
	PGresult   *row;
	bool		ready;

	upgrade_create_work_dir(prepare);
	if (!check_same_file_system(prepare))
		return false;
	row = sql_get_rows(prepare->env.leader, initdb_params_sql);
	if (mkdir(conf, S_IRWXU) != 0)
		pg_fatal("could not create directory \"%s\": %m", conf);
	write_old_server_config(prepare);
	/* What is written to disk now need not be during the stop. */
	ready = row != NULL && new_version_initdb(&prepare->env, new, row) &&
		new_server_write_config(prepare, conf) && user_subscriptions_save(prepare, conf) &&
		query_command(prepare->env.leader, "CHECKPOINT", 0, NULL, CHECKPOINT_TIMEOUT_MS);
	PQclear(row);
	return ready;
}

/* ---- the stop --------------------------------------------------------------------------- */

/* Since the first look another member may have been elected, which has what this one lacks. */
static bool
check_still_leader(const UpgradeState *prepare, PGconn *leader)
{
	char	   *name = sql_get_value(leader, "SELECT node_name FROM quorum.status");

	if (name != NULL && strcmp(name, prepare->member_name) == 0)
		return true;
	pg_log_error("\"%s\" leads no longer", prepare->member_name);
	return false;
}

/*
 * All in one session: so the server that has the last commit is this one.  During a pause nobody
 * else is elected, and a leader that stops leaves complete files.
 */
static bool
demote_and_pause_old_cluster(const UpgradeState *prepare, int64 turn)
{
	PGconn	   *leader = connect_superuser_by_conninfo(prepare->env.conninfo, prepare->database,
									PQserverVersion(prepare->env.leader) / 10000);
	bool		refuses = leader != NULL && check_still_leader(prepare, leader) &&
		sql_exec(leader, psprintf("SELECT quorum.demote_cluster(" INT64_FORMAT ")", turn)) &&
		sql_exec(leader, "SELECT quorum.pause('1 day')");

	PQfinish(leader);
	return refuses;
}

/* pg_upgrade wants a server that was no standby. */
static bool
upgrade_old_data_directory(const UpgradeState *prepare)
{
	char	   *signal = path_join(prepare->env.old_server.directory, "standby.signal");

	if (unlink(signal) != 0 && errno != ENOENT)
		pg_fatal("could not remove file \"%s\": %m", signal);
	return pg_upgrade_run_link_mode(prepare, prepare->env.old_server.directory,
						   path_join(prepare->work_dir, "new"));
}

/* The files of the configuration take the places of those that initdb made. */
static void
install_new_config_files(const UpgradeState *prepare, const char *new)
{
	static const char script[] = "cp -Rp \"$1\"/* \"$2\"";
	const char *arguments[] = {"/bin/sh", "-c", script, "sh", path_join(prepare->work_dir, "conf"), new,
	NULL};

	if (!run_program(arguments, NULL, NULL))
		pg_fatal("could not configure \"%s\"", new);
}

/* ---- a new server that does not start ----------------------------------------------------- */

static bool
read_control_file(const char *path, char *bytes)
{
	FILE	   *file = fopen(path, "rb");
	bool		read = file != NULL && fread(bytes, 1, CONTROL_BYTES, file) == CONTROL_BYTES;

	if (file != NULL)
		fclose(file);
	return read;
}

/* As pg_upgrade has left it: the first that a server does with its data is to note that here. */
static void
save_control_file_copy(const UpgradeState *prepare, const char *new)
{
	const char *arguments[] = {"/bin/cp", path_join(new, CONTROL_FILE), path_join(prepare->work_dir, "control"),
	NULL};

	(void) run_program(arguments, NULL, NULL);
}

/* Its files are still those of the old server, which can serve again. */
static bool
new_server_never_started(const UpgradeState *prepare)
{
	static char before[CONTROL_BYTES];
	static char now[CONTROL_BYTES];
	char	   *host;
	char	   *port;

	return !server_address(prepare->new_server.directory, &host, &port) &&
		read_control_file(path_join(prepare->work_dir, "control"), before) &&
		read_control_file(path_join(prepare->new_server.directory, CONTROL_FILE), now) &&
		memcmp(before, now, CONTROL_BYTES) == 0;
}

/* To where a run stands that pg_upgrade has not ended yet. */
static bool
roll_back_after_pg_upgrade(UpgradeState *prepare, int64 turn)
{
	forget_interrupt();
	service_restore_debian_config(prepare);
	rename_directory_durably(prepare->new_server.directory, path_join(prepare->work_dir, "new"));
	return roll_back_upgrade(prepare, turn);
}

static bool
start_new_server(UpgradeState *prepare)
{
	char	   *host;
	char	   *port;

	return server_address(prepare->new_server.directory, &host, &port) ||
		(service_switch_debian_config(prepare) && start_server_reporting_failure(&prepare->new_server));
}

/* ---- what has happened meanwhile -------------------------------------------------------- */

/* The way to the other members, as the old server has noted it; false = there is none. */
static bool
build_old_members_lookup(const UpgradeState *prepare, CommonOptions *lookup)
{
	const LocalServer *server = &prepare->env.old_server;
	char	   *text = file_read_if_possible(path_join(server->directory, "pg_quorum/members"));
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();
	Token		token = {.dbname = pg_strdup(prepare->database),.user = pg_strdup(REPLICATION_ROLE),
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
		/* A token has no file.  This one is where its members work: see survey_old_members(). */
		if (strcmp(o->keyword, "passfile") == 0 && o->val != NULL)
		{
			appendPQExpBufferStr(own, "passfile=");
			appendConnStrVal(own, o->val);
			lookup->dbname = own->data;
		}
	}
	PQconninfoFree(options);
	token.password = passfile_read_password(server->directory, token.user);
	lookup->token = token_encode(&token);
	return hosts->len > 0;
}

/* The names of files in quorum.conninfo are relative to the data. */
static const Survey *
survey_old_members(const UpgradeState *prepare, const CommonOptions *lookup)
{
	int			here = open(".", O_RDONLY | O_CLOEXEC);
	const Survey *survey;

	if (chdir(prepare->env.old_server.directory) != 0)
		pg_fatal("could not change to directory \"%s\": %m", prepare->env.old_server.directory);
	survey = survey_collect(lookup);
	if (here >= 0)
		(void) (fchdir(here) == 0 && close(here) == 0);
	return survey;
}

static bool
confirm_start_despite_no_reply(const UpgradeState *prepare, const Endpoint *silent)
{
	char	   *answer;

	printf("%s does not say whether clients write to the old release: %s\n"
		   "If they do, there would be two clusters that accept writes.\n", endpoint_name(silent),
		   silent->error != NULL ? silent->error : "it is no member");
	answer = ask_text(psprintf("To start PostgreSQL %d, type the name of this member: ", prepare->env.new_version), true);
	return (answer != NULL && strcmp(answer, prepare->member_name) == 0) ||
		refuse("not confirmed, PostgreSQL %d was not started",
			   "See \"pg_quorum status\" on the other hosts. With --back the server of this host follows them.",
			   prepare->env.new_version);
}

/*
 * Somebody may have taken this host for lost (forced_cutover.c), and clients write to the members that are
 * left.  So each one that runs has to say that it refuses writes, and one at least: a host that is
 * cut off reaches nobody.  In the first minutes of an upgrade they did so a moment ago, and
 * clients wait: then no person is asked.
 */
static bool
check_old_cluster_still_demoted(const UpgradeState *prepare, int64 waited_ms)
{
	bool		lately = waited_ms < NO_CONFIRMATION_PERIOD_MS;
	CommonOptions		lookup = {.timeout = waited_ms < SHORT_TIMEOUT_PERIOD_MS ? 1 : MEMBER_TIMEOUT_SECONDS,.no_prompt = true};
	const Survey *survey;
	const Endpoint *silent = NULL;
	const Endpoint *away = NULL;
	bool		said = false;
	char	   *host;
	char	   *port;

	if (!build_old_members_lookup(prepare, &lookup) || server_address(prepare->new_server.directory, &host, &port))
		return true;
	survey = survey_old_members(prepare, &lookup);
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *one = &survey->endpoints.list[i];
		const char *refuses = one->error == NULL ? query_is_standby_cluster(one->conn) : NULL;

		if (refuses != NULL && !is_true(refuses))
			return refuse("clients write to the old release again, as %s says",
						  "With --back the server of this host follows it.", endpoint_name(one));
		if (refuses != NULL)
			said = true;
		else if (lately || port_refuses(one->host, atoi(one->port), MEMBER_TIMEOUT_SECONDS * 1000) != NULL)
			away = one;
		else
			silent = one;
	}
	if (silent == NULL && !said && !lately)
		silent = away;
	return silent == NULL || confirm_start_despite_no_reply(prepare, silent);
}

/* ---- the new server --------------------------------------------------------------------- */

static bool
bootstrap_and_allow_writes(const UpgradeState *prepare)
{
	PGconn	   *conn = new_cluster_connect(prepare, prepare->database);
	bool		open = conn != NULL &&
		(exists_in_directory(prepare->work_dir, MEMBER_STATE_CLEARED_FILE) || clear_old_member_state(conn));

	PQfinish(conn);
	if (!open)
		return false;
	file_write(path_join(prepare->work_dir, MEMBER_STATE_CLEARED_FILE), "");
	return new_cluster_bootstrap(prepare) && new_server_clear_read_only(prepare);
}

static void
report_remaining_cleanup(const UpgradeState *prepare)
{
	PGconn	   *conn = new_cluster_connect(prepare, prepare->database);

	report_all_outdated_extensions(prepare);
	if (conn != NULL)
		report_old_tablespace_dirs(conn, PG_VERSION_NUM / 10000);
	PQfinish(conn);
}

/* From its first start on its files are no longer those of the old server. */
static int
start_new_server_and_finish(UpgradeState *prepare, int64 turn, int64 since)
{
	const char *directory = prepare->new_server.directory;
	bool		started;
	char	   *host;
	char	   *port;

	if (!check_old_cluster_still_demoted(prepare, since != 0 ? monotonic_ms() - since : INT64_MAX))
		return EXIT_DEGRADED;
	started = start_new_server(prepare);
	if (!started && new_server_never_started(prepare))
	{
		(void) roll_back_after_pg_upgrade(prepare, turn);
		return EXIT_DEGRADED;
	}
	if (!started || !bootstrap_and_allow_writes(prepare) || !server_address(directory, &host, &port))
	{
		pg_log_error_hint("Run the command again to go on. There is no way back.");
		return EXIT_DEGRADED;
	}
	printf("PostgreSQL %d accepts writes on port %s", prepare->env.new_version, port);
	printf(since != 0 ? " after %.0f s\n" : "\n", (monotonic_ms() - since) / 1000.0);
	if (!user_subscriptions_restore(prepare))
		return EXIT_DEGRADED;
	printf("statistics\n");
	if (!new_cluster_analyze(prepare))
		return EXIT_DEGRADED;
	report_remaining_cleanup(prepare);
	remove_work_directories(prepare);
	(void) unlink(path_join(directory, STATE_FILE));
	printf("it has no standby yet: on each other host stop the old server, and type\n"
		   "  %s/pg_quorum join -D %s --port=%s @token\n"
		   "where the file \"token\" has what \"pg_quorum token -D %s\" prints here\n",
		   prepare->env.new_bindir, directory, port, directory);
	service_print_unit_instructions(prepare);
	return EXIT_FINE;
}

/* ----------------------------------------------------------------------------------------- */

int
in_place_upgrade_run(UpgradeState *prepare)
{
	char	   *new = path_join(prepare->work_dir, "new");
	int64		since;
	int64		turn;

	prepare->new_server.bindir = prepare->env.new_bindir;
	if (!prepare_before_downtime(prepare))
	{
		remove_directory_tree(prepare->work_dir);
		return EXIT_DEGRADED;
	}
	turn = 1 + atoll(sql_get_value(prepare->env.leader, "SELECT turn FROM quorum.get_turn()"));
	write_state_file(prepare, prepare->work_dir, turn);
	since = monotonic_ms();
	printf("PostgreSQL %d accepts no more writes\n", PQserverVersion(prepare->env.leader) / 10000);
	if (!demote_and_pause_old_cluster(prepare, turn) || !service_stop_old_server(prepare) || !upgrade_old_data_directory(prepare) ||
		interrupted())
	{
		(void) roll_back_upgrade(prepare, turn);
		return EXIT_DEGRADED;
	}
	install_new_config_files(prepare, new);
	save_control_file_copy(prepare, new);
	write_state_file(prepare, new, turn);
	rename_directory_durably(new, prepare->new_server.directory);
	return start_new_server_and_finish(prepare, turn, since);
}

int
in_place_resume_or_roll_back(UpgradeState *prepare, bool back)
{
	const char *directory = find_state_file_directory(prepare);
	int64		turn = read_state_file(prepare, directory);

	prepare->new_server.bindir = prepare->env.new_bindir;
	prepare->work_dir = psprintf("%s.work", prepare->new_server.directory);
	if (strcmp(directory, prepare->new_server.directory) != 0)
	{
		if (!roll_back_upgrade(prepare, turn))
			return EXIT_DEGRADED;
		if (!back)
			pg_log_info("the upgrade was interrupted: run the command again to begin it again");
		return back ? EXIT_FINE : EXIT_DEGRADED;
	}
	if (!back)
		return start_new_server_and_finish(prepare, turn, 0);
	if (new_server_never_started(prepare))
		return roll_back_after_pg_upgrade(prepare, turn) ? EXIT_FINE : EXIT_DEGRADED;
	pg_log_error("PostgreSQL %d has started: there is no way back", prepare->env.new_version);
	return EXIT_DEGRADED;
}
