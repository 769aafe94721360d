/*
 * cmd_restore.c
 *	  pg_quorum restore: a new cluster of one, out of a backup that a tool has restored.
 *
 * Every step can be repeated: a run that broke off goes on from there.
 *
 * Not here: what the archive holds (archive_progress.c), where recovery ends (recovery_target.c), how a server founds
 * a cluster (cmd_init.c).
 */
#include "bin/host/setup.h"

#include <sys/wait.h>
#include <unistd.h>

#include "access/xlogdefs.h"

#include "bin/base/clean_environment.h"
#include "bin/host/local.h"
#include "bin/member/target_directories.h"
#include "restore.h"

#define LEADS_MS	60000
#define POLL_MS		100

/* Of the cluster that was backed up, and of the restore: gone before recovery, or after it. */
static const char *const left_over[] = {
	"synchronous_standby_names", "primary_conninfo", "primary_slot_name", NULL
};
static const char *const only_for_recovery[] = {
	"recovery_target", "recovery_target_time", "recovery_target_lsn", "recovery_target_name",
	"recovery_target_xid", "recovery_target_inclusive", "recovery_target_action",
	"recovery_target_timeline", "restore_command", "recovery_end_command", "hot_standby", WORKERS, NULL
};

static const char help[] =
"pg_quorum restore: make a new cluster of one out of a backup of a member.\n\n"
"Usage:\n"
"  pg_quorum restore -D DIRECTORY --address=HOST:PORT [--until=TARGET] [OPTION]...\n"
"  pg_quorum restore -D DIRECTORY --dry-run [--until=TARGET]\n\n"
"  -D, --pgdata=DIRECTORY where a backup tool has restored the backup\n"
"      --command=COMMAND  restores it there first: the directory is empty\n"
"      --from=COMMAND     restore_command: how to get WAL out of the archive (default:\n"
"                         what the backup tool has written into the configuration)\n"
"      --until=TARGET     a time, such as \"2026-12-31 23:59:00+01\", an LSN, or the name\n"
"                         of a restore point (default: as the backup tool has configured,\n"
"                         else all that is in the archive)\n"
"      --exclusive        end just before that time, LSN or transaction, not behind it\n"
"      --timeline=NUMBER  the timeline that has it, also current or latest (the default)\n"
"      --dry-run          only say what would be there\n"
"      --no-archive       the old cluster keeps running: do not write into its archive,\n"
"                         stop its pgbouncers or take what is published for it\n"
"      --name=NAME        name of the node (default: as in the backup)\n"
"      --address=HOST[:PORT]  where other nodes reach this one (default: as in the backup)\n"
"  -p, --port=PORT        port of PostgreSQL (default: as in the backup)\n"
"      --allow=NETWORK    let other nodes in from there: writes pg_hba.conf; repeatable\n"
"      --http=HOST:PORT   for load balancers, probes and monitoring (default: as in the\n"
"                         backup)\n"
"      --set=NAME=VALUE   another setting; repeatable\n"
"      --config-dir=DIR   /etc/postgresql/VERSION/NAME of a Debian cluster\n"
"                         (default: the one that names DIRECTORY)\n"
"      --log=FILE         log of the server (default: DIRECTORY/server.log)\n"
"      --token-file=FILE  write the token there instead of printing it\n"
"  -d, --dbname=NAME      database with the extension (default: as in the backup)\n"
"  -U, --username=NAME    superuser (default: the user who runs this)\n"
"      --without-missing-wal  if the archive lacks WAL, restore what is before it\n"
"  -y, --yes              the old cluster is gone for good: do not ask\n\n"
"It can be run again when it was interrupted. Exit codes: 0 done, 1 failed or, with\n"
"--dry-run, WAL is missing, 4 invalid options.\n";

/* ---- the backup --------------------------------------------------------------------------- */

/* Beside the directory, which the command needs to be empty, or in it if there is no right to. */
#define UNFINISHED "pg_quorum.unfinished"

static char *
beside(const Restore *restore)
{
	return psprintf("%s." UNFINISHED, restore->setup.server.directory);
}

static bool
leave_mark(const char *path)
{
	FILE	   *file = fopen(path, "w");

	return file != NULL && fclose(file) == 0;
}

/* What a command has left that broke off may look like a backup, and lacks tables. */
static bool
is_whole(const Restore *restore)
{
	return (access(beside(restore), F_OK) != 0 &&
			access(restore_path(restore, UNFINISHED), F_OK) != 0) ||
		directory_is_empty(restore->setup.server.directory) ||
		refuse("an earlier --command has not restored the whole backup to \"%s\"",
			   "Empty the directory, and run the same command again.",
			   restore->setup.server.directory);
}

static bool
run_command(const Restore *restore)
{
	const char *directory = restore->setup.server.directory;
	bool		marked;
	int			status;

	if (!directory_is_empty(directory))
		return refuse("directory \"%s\" is not empty",
					  "Without --command a backup that has been restored there is used.",
					  directory);
	printf("restoring the backup: %s\n", restore->command);
	fflush(stdout);
	marked = leave_mark(beside(restore));
	status = system(restore->command);
	if (status == 0)
	{
		(void) unlink(beside(restore));
		return true;
	}
	if (!marked)
		(void) leave_mark(restore_path(restore, UNFINISHED));
	return refuse("the command failed with exit status %d",
				  NULL, WIFEXITED(status) ? WEXITSTATUS(status) : status);
}

static bool
find_archive(Restore *restore)
{
	if (restore->from == NULL)
		restore->from = restore_original(restore, "restore_command");
	restore->from += strspn(restore->from, " ");
	if (restore->from[0] != '\0')
		return true;
	return refuse("it is not known how to get WAL out of the archive",
				  "Use --from=COMMAND, for example --from='cp /archive/%f %p'.");
}

/* An earlier run may have ended before it wrote recovery.signal: then the label is there. */
static bool
is_recovered(const Restore *restore)
{
	return access(restore_path(restore, "recovery.signal"), F_OK) != 0 &&
		access(restore_path(restore, "backup_label"), F_OK) != 0;
}

/* Recovery never goes back. */
static int
too_late(const Restore *restore)
{
	return refuse_exit("an earlier run has recovered \"%s\" beyond %s",
					   "Empty the directory, and let your backup tool restore the backup again.",
					   restore->setup.server.directory, restore->until);
}

/* ---- what would be there ----------------------------------------------------------------- */

static void
print_found(const Restore *restore, const Found *found)
{
	printf("WAL        %d segment%s, to %X/%X of timeline %u\n", found->segments,
		   found->segments == 1 ? "" : "s", LSN_FORMAT_ARGS(found->end), found->timeline);
	printf("commits    %s%s\n", found->commit[0] != '\0' ? "up to " : "none behind the backup",
		   found->commit);
	restore_print_way(found);
	restore_print_missing(restore, found);
}

/* Those that were made after the backup: nothing in it tells of them. */
static bool
tablespaces_fit(const Restore *restore, const Found *found)
{
	bool		fit = true;

	for (int i = 0; i < found->made_count; i++)
		fit &= target_dirs_check_new_tablespace(restore->setup.server.directory, found->made[i].oid,
							   found->made[i].path);
	return fit;
}

/*
 * PostgreSQL asks for the history file of a timeline that is named by its number.  An archive that
 * is younger than the timeline may lack that file, which the timeline of the backup does not need.
 */
static void
name_timeline(Restore *restore, const Backup *backup, uint32 timeline)
{
	restore->target.timeline = timeline == backup->current ? "current" : psprintf("%u", timeline);
}

/*
 * A target that is not in the archive is better known before.  The timeline that has it must be
 * named: with a later one as its target PostgreSQL would write a history in which that one ends
 * before it begins, and no member of version 1.0 could follow.
 */
static int
look(Restore *restore, const Backup *backup)
{
	Found		found;

	printf("backup     of %s, timeline %u\n", backup->started_at, backup->timeline);
	if (!archive_read(restore->setup.server.directory, restore->from, backup, &restore->target,
					  &found))
		return interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
	print_found(restore, &found);
	if (restore->target.kind != TARGET_NONE)
		name_timeline(restore, backup, found.timeline);
	if (found.reached && !found.consistent && restore->mark != NULL &&
		restore->target.kind != TARGET_NONE)
		return too_late(restore);
	return tablespaces_fit(restore, &found) && found.segments > 0 && found.reached &&
		found.consistent && restore_may_end_early(restore, &found) &&
		restore_may_take_first(restore, &found) ? EXIT_FINE : EXIT_DEGRADED;
}

/*
 * Recovery to the end of the archive reads all of it anyway.  Now it is only seen that the way
 * there begins; what is missing on it is looked for when recovery gets there (recover.c).
 */
static int
look_at_begin(const Restore *restore, const Backup *backup)
{
	Found		found;

	printf("backup     of %s, timeline %u\n", backup->started_at, backup->timeline);
	if (!archive_read_end(restore->setup.server.directory, restore->from, backup, &restore->target,
						  NULL, false, &found))
		return interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
	if (found.there)
	{
		restore_print_way(&found);
		return EXIT_FINE;
	}
	print_found(restore, &found);
	return EXIT_DEGRADED;
}

/* ---- recovery --------------------------------------------------------------------------- */

/*
 * The state of the member, its secret and what it waited for belong to the old cluster.  Nobody
 * reads what is half recovered, nor do settings matter then that a standby must have.
 */
static void
prepare(Restore *restore)
{
	Settings	settings = restore->setup.extra;
	const char *clean[] = {"/bin/rm", "-rf", restore_path(restore, "pg_quorum"),
	restore_path(restore, "standby.signal"), restore_path(restore, SECRET_FILE), NULL};
	const char *directory = restore->setup.server.config_directory;
	const char *listened = restore_setting(restore, "listen_addresses");
	const char *listen = restore_listen_addresses(listened, restore->setup.host);

	restore->workers = restore_original(restore, WORKERS);
	restore_write_mark(restore);
	(void) run_program(clean, NULL, NULL);
	settings_add(&settings, "restore_command", restore->target.kind != TARGET_NONE ?
				 restore->from : restore_waiting_command(restore->from));
	settings_add(&settings, "recovery_target_action", "promote");
	settings_add(&settings, "hot_standby", "off");
	settings_add(&settings, WORKERS, "0");
	target_write(&restore->target, &settings);
	if (restore->common.port != NULL)
		settings_add(&settings, "port", restore->common.port);
	restore_beside(restore, &settings);
	if (listen != NULL)
	{
		settings_add(&settings, "listen_addresses", listen);
		printf("listen_addresses was \"%s\", which this host has not: it is \"%s\" now\n", listened,
			   listen);
	}
	conf_update_file(restore_path(restore, AUTO_CONF), left_over, &settings);
	conf_create_missing_files(directory != NULL ? directory : restore->setup.server.directory);
	setup_secrets(&restore->setup);
	file_write(restore_path(restore, "recovery.signal"), "");
}

/* As a member the server may have no target, and it answers queries as a standby, too. */
static bool
forget_recovery(Restore *restore)
{
	Setup	   *setup = &restore->setup;
	const char *workers = restore->workers != NULL ? restore->workers :
		restore_original(restore, WORKERS);
	const Settings own = restore_own_settings(restore);
	Settings	settings = {0};

	restore_forget_carried(restore, &own);
	if (setup->name != NULL)
		settings_add(&settings, "quorum.node_name", setup->name);
	if (setup->host != NULL)
	{
		if (setup->quorum_port == 0)
			setup->quorum_port = default_quorum_port(atoi(restore_setting(restore, "port")));
		settings_add(&settings, "quorum.address", format_address(setup->host, setup->quorum_port));
	}
	restore_beside(restore, &settings);
	conf_update_file(restore_path(restore, AUTO_CONF), only_for_recovery, &settings);
	if (strcmp(restore_configured(restore, WORKERS), workers) != 0)
	{
		settings_add(&settings, WORKERS, workers);
		conf_update_file(restore_path(restore, AUTO_CONF), NULL, &settings);
	}
	printf("restarting the server\n");
	return server_restart(&setup->server);
}

/* -------------------------------------------------------------------------------------- */

static int
examine(Restore *restore)
{
	Backup		backup = {0};
	int			code;

	if (!backup_read(&backup, restore->setup.server.directory, restore->mark != NULL) ||
		!target_dirs_check_tablespace_links(restore->setup.server.directory) || !restore_read_time(restore))
		return interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
	if (strtoul(restore->target.timeline, NULL, 0) == backup.current)
		name_timeline(restore, &backup, backup.current);
	code = restore->dry_run || restore->target.kind != TARGET_NONE ? look(restore, &backup) :
		look_at_begin(restore, &backup);
	return code != EXIT_FINE || restore->dry_run || restore_may_replace(restore) ? code :
		EXIT_DEGRADED;
}

/* From the backup to a primary; an earlier run may have come as far. */
static int
make_primary(Restore *restore)
{
	char	   *host;
	char	   *port;
	bool		runs = server_address(restore->setup.server.directory, &host, &port);
	int			code;

	if (runs && restore->turns)
	{
		if (!server_stop(&restore->setup.server))
			return EXIT_DEGRADED;
		if (is_recovered(restore))
			return too_late(restore);
		runs = false;
	}
	if (!find_archive(restore))
		return EXIT_DEGRADED;
	if (!runs)
	{
		code = examine(restore);
		if (code != EXIT_FINE || restore->dry_run)
			return code;
	}
	if (!runs)
		prepare(restore);
	return restore_recover(restore) ? EXIT_FINE : interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
}

static bool
wait_until_ready(const Restore *restore, bool (*is_ready) (const Restore *restore))
{
	for (int waited = 0; waited < LEADS_MS && !interrupted(); waited += POLL_MS)
	{
		const char *status = pid_file_line(restore->setup.server.directory, 8);

		if (status != NULL && strncmp(status, "ready", 5) == 0 &&
			(is_ready == NULL || is_ready(restore)))
			return true;
		pg_usleep(POLL_MS * 1000);
	}
	return !interrupted() &&
		refuse("the restored server does not accept writes", "Its log says why.");
}

/*
 * The server of an earlier run may have been started without --no-archive.  At the end of recovery
 * it would archive files whose names the old cluster uses next.
 */
static bool
leave_archive_alone(const Restore *restore)
{
	Settings	settings = {0};
	char	   *host;
	char	   *port;

	if (restore->mark == NULL || !restore->no_archive || restore->dry_run ||
		strcmp(restore_configured(restore, "archive_mode"), "off") == 0)
		return true;
	if (server_address(restore->setup.server.directory, &host, &port) &&
		!server_stop(&restore->setup.server))
		return false;
	restore_beside(restore, &settings);
	conf_update_file(restore_path(restore, AUTO_CONF), NULL, &settings);
	return true;
}

/* After an interruption, or when the host has started again. */
static bool
start_recovered(const Restore *restore)
{
	char	   *host;
	char	   *port;

	return (server_address(restore->setup.server.directory, &host, &port) ||
			server_start(&restore->setup.server)) && wait_until_ready(restore, NULL);
}

/*
 * An earlier run may have founded the cluster.  Then the server starts as a standby, which is ready
 * for queries, and has to elect itself first.
 */
static bool
wait_for_leader(const Restore *restore)
{
	return wait_until_ready(restore, restore_takes_writes);
}

static int
run(Restore *restore)
{
	Setup	   *setup = &restore->setup;
	char	   *host;
	char	   *port;
	int			code;

	restore->mark = file_read(restore_path(restore, MARK_FILE));
	if (restore->mark == NULL && !is_whole(restore))
		return EXIT_DEGRADED;
	if (restore->mark == NULL && restore->command != NULL && !run_command(restore))
		return EXIT_DEGRADED;
	libpq_env_clear();		/* the backup tool may have needed it */
	if (restore->mark == NULL && server_address(setup->server.directory, &host, &port))
		return refuse_exit("a server runs in \"%s\"",
						   psprintf("\"%s init\" makes a cluster of a server that runs.", progname),
						   setup->server.directory);

	/* Reading the archive replaces the file that recovery reads. */
	if (restore->dry_run && restore->mark != NULL &&
		(is_recovered(restore) || server_address(setup->server.directory, &host, &port)))
		return refuse_exit("a restore has already begun in \"%s\"",
						   "For a dry run, restore the backup into another directory.",
						   setup->server.directory);
	find_config_directory(&setup->server);
	if (setup->server.config_directory == NULL)
		conf_create_missing_files(setup->server.directory);
	if (!restore_find_target(restore) || !leave_archive_alone(restore))
		return EXIT_DEGRADED;
	if (restore->turns && is_recovered(restore))
		return too_late(restore);
	if (restore->mark == NULL || !is_recovered(restore))
	{
		code = make_primary(restore);
		if (code != EXIT_FINE || restore->dry_run)
			return code;
	}
	if (!start_recovered(restore) || !restore_find_database(restore) || !wait_for_leader(restore) ||
		!restore_end_subscriptions(restore) || !forget_recovery(restore) ||
		!wait_for_leader(restore))
		return EXIT_DEGRADED;
	setup->yes = setup->restart = true;
	restore->common.port = NULL;
	code = init_running(setup, &restore->common);
	if (code == EXIT_FINE && !restore_settle(restore))
		return EXIT_DEGRADED;
	if (code == EXIT_FINE)
	{
		(void) unlink(restore_path(restore, MARK_FILE));
		printf("On a host of the old cluster, stop the server and add --overwrite: its old data are\n"
			   "kept as DIRECTORY.before-join.\n");
	}
	return code;
}

static bool
take_port_text(const Option *option, char *value)
{
	int			port;

	return option_set_string(option, value) && port_option(value, &port);
}

static bool
take_source(const Option *option, char *value)
{
	return option_set_string(option, value) && check_no_newline("restore_command", value);
}

static bool
take_name(const Option *option, char *value)
{
	return option_set_string(option, value) && valid_node_name(value);
}

static bool
take_target(const Option *option, char *value)
{
	return restore_ask(option->target, target_setting_of(value), value);
}

static bool
take_exclusive(const Option *option, char *value)
{
	Restore    *restore = option->target;

	(void) value;
	return restore->exclusive = restore_ask(restore, "recovery_target_inclusive", "off");
}

static bool
take_timeline(const Option *option, char *value)
{
	return restore_ask(option->target, "recovery_target_timeline", value);
}

static bool
take_restored_setting(const Option *option, char *value)
{
	restore_set(option->target, value);
	return true;
}

int
cmd_restore(int argc, char **argv)
{
	Restore		restore = {0};
	Setup	   *setup = &restore.setup;
	const Option options[] = {
		DIRECTORY("pgdata", 'D', &setup->server.directory),
		CUSTOM_OPTION("port", 'p', take_port_text, &restore.common.port),
		TEXT("dbname", 'd', &restore.common.dbname),
		TEXT("username", 'U', &restore.common.username),
		VERBOSE,
		FLAG("yes", 'y', &setup->yes),
		TEXT("command", 0, &restore.command),
		CUSTOM_OPTION("from", 0, take_source, &restore.from),
		CUSTOM_OPTION("until", 0, take_target, &restore),
		{"exclusive", 0, no_argument, take_exclusive, &restore},
		CUSTOM_OPTION("timeline", 0, take_timeline, &restore),
		FLAG("dry-run", 0, &restore.dry_run),
		FLAG("no-archive", 0, &restore.no_archive),
		FLAG("without-missing-wal", 0, &restore.without_missing),
		CUSTOM_OPTION("name", 0, take_name, &setup->name),
		CUSTOM_OPTION("address", 0, setup_take_address, setup),
		CUSTOM_OPTION("allow", 0, setup_take_network, setup),
		CUSTOM_OPTION("http", 0, option_set_http_address, &setup->extra),
		CUSTOM_OPTION("set", 0, take_restored_setting, &restore),
		DIRECTORY("config-dir", 0, &setup->server.config_directory),
		DIRECTORY("log", 0, &setup->server.log),
		TEXT("token-file", 0, &setup->token_file),
		END_OF_OPTIONS
	};

	if (getenv("PGDATA") != NULL)
		setup->server.directory = absolute_path(getenv("PGDATA"));
	read_options(argc, argv, options, help, 0);
	if (restore.setup.server.directory == NULL)
		return refuse_usage("restore", "no data directory given", "Use -D.");
	refuse_root("restore");
	return run(&restore);
}
