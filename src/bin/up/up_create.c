/*
 * up_create.c
 *	  Create the first member of a declared cluster, completely or not at all.
 *
 * The marker directory PGQ_CREATING_MARKER_DIR is the first entry of the data directory, and its
 * removal commits the creation.  Until then the server has no TCP port, so no client or member can
 * depend on its data.  A run that finds the marker discards everything and starts over, unless the
 * directory has been put to another use in between.
 *
 * All processes of a creation inherit a lock on a file in the marker directory.  That is how a
 * later run finds those that have outlived the command.
 */
#include "up.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bin/host/declared_secret.h"
#include "bin/host/member_keys.h"
#include "bin/member/interrupted_clone_cleanup.h"
#include "bin/member/target_directories.h"
#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "common/file_perm.h"
#include "common/file_utils.h"
#include "common/username.h"
#include "net/forming_marker.h"
#include "shared/directory_scan.h"
#include "shared/libpq_env.h"

#define LOCK_FILE		PGQ_CREATING_MARKER_DIR "/lock"
#define STAGING_DIR		PGQ_CREATING_MARKER_DIR "/data"	/* initdb needs an empty directory */
#define LOG_FILE		PGQ_CREATING_MARKER_DIR "/server.log"
#define IDENTIFIER_FILE PGQ_CREATING_MARKER_DIR "/identifier"	/* of the cluster from initdb */
#define COMMITTED_DIR	"pgsql_tmp.created" /* the marker after the commit */
#define TERMINATE_MS	15000

/* Terminate all processes that hold the lock of a creation.  Returns false if some remain. */
static bool
terminate_creation_processes(const Up *up)
{
	int			fd = open(up_path(up, LOCK_FILE), O_RDONLY | O_CLOEXEC);
	int64		deadline = monotonic_ms() + TERMINATE_MS;
	bool		locked = fd < 0;

	while (!locked && monotonic_ms() < deadline)
	{
		locked = flock(fd, LOCK_EX | LOCK_NB) == 0;
		if (locked)
			break;
		kill_processes_with_file_open(fd);
		pg_usleep(20 * 1000L);
	}
	if (fd >= 0)
		close(fd);
	return locked;
}

/* Return the system identifier of a data directory as text.  Exits if it cannot be read. */
static char *
read_system_identifier(const char *directory)
{
	bool		intact;

	return psprintf(UINT64_FORMAT, get_controlfile(directory, &intact)->system_identifier);
}

static bool
is_creating_marker(const char *name)
{
	return strcmp(name, PGQ_CREATING_MARKER_DIR) == 0;
}

/*
 * Return true if the data beside the marker comes from our initdb, and no client can have written
 * to it.  A server leaves postmaster.opts behind, and only the forming marker keeps clients out.
 */
static bool
is_unused_creation(const Up *up)
{
	const char *directory = up->setup.server.directory;
	const char *identifier = file_read_if_possible(up_path(up, IDENTIFIER_FILE));

	if (identifier == NULL)
		return directory_has_only(directory, is_creating_marker);
	if (exists_in_directory(directory, "global/pg_control") &&
		strcmp(read_system_identifier(directory), identifier) != 0)
		return false;
	return !exists_in_directory(directory, "postmaster.opts") ||
		exists_in_directory(directory, PGQ_FORMING_MARKER_FILE);
}

/*
 * If a creation in the directory has not finished, terminate its processes and remove its data.
 * Logs an error and returns false if that fails, or if the directory may contain other data.
 */
bool
up_discard_unfinished_creation(const Up *up)
{
	const char *directory = up->setup.server.directory;
	bool		removed = true;

	if (!exists_in_directory(directory, PGQ_CREATING_MARKER_DIR))
		return true;
	if (!is_unused_creation(up))
		return refuse("the creation of a cluster in directory \"%s\" was interrupted, but a server "
					  "has run there since",
					  "To keep its data, remove the subdirectory " PGQ_CREATING_MARKER_DIR ". To create the cluster again, empty the directory.",
					  directory);
	printf("removing the incomplete cluster that an interrupted run left in %s\n", directory);
	if (!terminate_creation_processes(up) ||
		(up_server_is_running(up) && !server_stop(&up->setup.server)))
		return refuse("processes of an earlier run are still using \"%s\"",
					  "Terminate these processes, and run the command again.", directory);

	/* This file goes first, so that an interrupted removal passes is_unused_creation() again. */
	(void) unlink(up_path(up, "postmaster.opts"));

	/* With --waldir these are symbolic links. */
	remove_directory_contents(up_path(up, "pg_wal/"));
	remove_directory_contents(up_path(up, STAGING_DIR "/pg_wal/"));
	foreach_dir_entry(entry, directory)
	{
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0 &&
			strcmp(entry->d_name, PGQ_CREATING_MARKER_DIR) != 0)
			removed &= remove_tree(up_path(up, entry->d_name));
	}
	if (!removed || fsync_fname(directory, true) != 0)
		return false;
	return rmtree(up_path(up, PGQ_CREATING_MARKER_DIR), true);
}

/* Run initdb in the staging directory, and move the result into the data directory. */
static bool
run_initdb_and_move(const Up *up, const Setup *setup)
{
	const char *staging = up_path(up, STAGING_DIR);
	struct stat status;

	printf("creating the cluster in %s\n", setup->server.directory);
	if (!setup_run_initdb(setup, staging))
		return false;
	file_write_durably_or_exit(up_path(up, IDENTIFIER_FILE), read_system_identifier(staging));
	return stat(staging, &status) == 0 &&
		chmod(setup->server.directory, status.st_mode & 0777) == 0 &&
		move_directory_entries(staging, setup->server.directory);
}

/* Write the secret, the settings, and the list of nodes that must join before any client. */
static void
configure_first_member(const Up *up, Setup *setup)
{
	const char *directory = setup->server.directory;
	const char *config_directory = setup->server.files[MAIN_FILE] != NULL ?
		parent_directory(setup->server.files[MAIN_FILE]) : setup->server.config_directory;
	const char *nodes = "";

	key_directory_create(directory);
	file_write_secret(up_path(up, PGQ_KEY_DIR_SECRET), psprintf("%s\n", up->secret));
	passfile_write(directory, PGQ_KEY_DIR_PASSFILE, REPLICATION_ROLE,
				   declared_secret_password(up->secret));
	if (config_directory != NULL)
	{
		if (is_snakeoil_certificate(config_value(config_directory, "ssl_cert_file")) &&
			setup_given_value(setup, "ssl_cert_file", NULL) == NULL)
			settings_add_cluster_certificate(&setup->extra);
		hba_add_peer_map_for_os_user(config_directory, setup->superuser);
	}
	setup_new_directory(setup, up->self.pg_port);

	if (config_directory != NULL)
	{
		const char *hba = psprintf("%s/pg_hba.conf", config_directory);

		if (setup->tls_only)
			hba_reject_members_without_tls(hba);
		(void) hba_allow_members(hba, REPLICATION_ROLE, setup->dbname, up->setup.networks,
								 up->setup.network_count);

		/* As pg_createcluster does, leave no configuration files that would not be read. */
		(void) unlink(up_path(up, "postgresql.conf"));
		(void) unlink(up_path(up, "pg_hba.conf"));
		(void) unlink(up_path(up, "pg_ident.conf"));
	}
	for (int i = 0; i < up->count; i++)
		nodes = psprintf("%s%s %d\n", nodes, up->nodes[i].host, up->nodes[i].quorum_port);
	file_write_durably_or_exit(up_path(up, PGQ_FORMING_MARKER_FILE), nodes);
	up_record_declaration(up);
}

/*
 * Start a server that listens only on an abstract Unix socket with a random name, and point libpq's
 * environment variables to it.  Logs an error and returns false on failure.
 */
static bool
start_private_server(const Up *up, const Setup *setup)
{
	const char *socket_name = psprintf("@pg_quorum-%s", random_hex(8));
	const char *options = psprintf("-c listen_addresses= -c quorum.http_address= -c logging_collector=off"
								   " -c unix_socket_directories=%s%s", socket_name,
								   server_config_options(&setup->server,
														 (const char *[CONFIG_FILES]) {NULL}));
	const char *arguments[] = {program("pg_ctl"), "start", "-D", setup->server.directory, "-l",
	up_path(up, LOG_FILE), "-w", "-t", "300", "-s", "-o", options, NULL};
	const char *log;

	libpq_env_unset_permanently();
	unsetenv("NOTIFY_SOCKET");
	setenv("PGDATA", setup->server.directory, 1);
	setenv("PGHOST", socket_name, 1);
	setenv("PGPORT", psprintf("%d", up->self.pg_port), 1);
	setenv("PGUSER", setup->superuser, 1);
	setenv("PGDATABASE", setup->dbname, 1);
	if (up->password != NULL)
		setenv("PGPASSWORD", up->password, 1);
	if (run_program(arguments, NULL, NULL))
		return true;
	log = file_read_if_possible(up_path(up, LOG_FILE));
	fputs(log != NULL ? log : "", stderr);
	return false;
}

/* Set the superuser's password, install the extension and bootstrap the cluster. */
static bool
bootstrap_cluster(const Up *up, const Setup *setup)
{
	PGconn	   *conn = connect_with("", NULL);
	const char *verifier;
	bool		done;

	if (PQstatus(conn) != CONNECTION_OK)
		return refuse("could not connect to the new server: %s", NULL, PQerrorMessage(conn));
	settings_warn_about_unknown(&up->setup.extra, conn);
	verifier = up->password == NULL ? NULL :
		PQencryptPasswordConn(conn, up->password, setup->superuser, "scram-sha-256");
	done = (up->password == NULL ||
			(verifier != NULL &&
			 sql_set_password(conn, setup->superuser,
							  psprintf("ALTER ROLE CURRENT_USER PASSWORD '%s'", verifier)))) &&
		setup_finish(conn);
	PQfinish(conn);
	return done;
}

static bool
run_init_command(const Up *up)
{
	int			status;

	if (up->init_command == NULL)
		return true;
	printf("running the command given with --init-command\n");
	fflush(NULL);
	signal(SIGPIPE, SIG_DFL);
	status = system(up->init_command);
	return status == 0 || refuse("the command given with --init-command failed: %s", NULL, wait_result_to_str(status));
}

/* Stop the server, and flush what the init command has written to the data directory. */
static bool
stop_private_server(const Setup *setup)
{
	const char *arguments[] = {program("pg_ctl"), "stop", "-D", setup->server.directory, "-w",
	"-t", "3600", "-s", NULL};
	int			fd = open(setup->server.directory, O_RDONLY | O_CLOEXEC);

	return run_program(arguments, NULL, NULL) &&
		(syncfs(fd) == 0 || refuse("could not fsync \"%s\": %m", NULL, setup->server.directory));
}

/* Perform all steps of the creation except the commit.  Runs in a child process. */
static bool
build_first_member(const Up *up)
{
	Setup		setup = up->setup;

	/* No O_CLOEXEC: every program that we start must inherit the lock. */
	int			lock = open(up_path(up, LOCK_FILE), O_RDONLY | O_CREAT, PG_FILE_MODE_OWNER);

	if (lock < 0 || flock(lock, LOCK_EX) != 0)
		return refuse("could not lock file \"%s\": %m", NULL, up_path(up, LOCK_FILE));
	signal(SIGTERM, SIG_DFL);
	if (setup.superuser == NULL)
		setup.superuser = pg_strdup(get_user_name_or_exit(progname));
	if (!run_initdb_and_move(up, &setup))
		return false;
	configure_first_member(up, &setup);
	return up_try_settings(up, &up->setup.extra, NULL) && start_private_server(up, &setup) &&
		bootstrap_cluster(up, &setup) && run_init_command(up) && stop_private_server(&setup);
}

/*
 * Create the first member in the empty directory, and leave its server stopped.  On failure, logs
 * an error, empties the directory and returns false.
 */
bool
up_create_cluster(const Up *up)
{
	const char *marker = up_path(up, PGQ_CREATING_MARKER_DIR);
	pid_t		pid;

	up_directory_remove_leftovers(up);

	/* The marker permits the removal of everything, so check once more. */
	if (!directory_is_empty(up->setup.server.directory))
		return refuse("directory \"%s\" is not empty",
					  "A new cluster is created only in an empty directory. Move the contents elsewhere, "
					  "or use a subdirectory.", up->setup.server.directory);
	if (mkdir(marker, PG_DIR_MODE_OWNER) != 0 || fsync_parent_path(marker) != 0)
		return refuse("could not create directory \"%s\": %m", NULL, marker);
	pid = fork_tied_child(NULL, SIGTERM);
	if (pid == 0)
		exit(build_first_member(up) ? EXIT_FINE : EXIT_DEGRADED);
	if (!up_wait_for_child(pid))
	{
		(void) up_discard_unfinished_creation(up);
		return false;
	}
	if (rename(marker, up_path(up, COMMITTED_DIR)) != 0 || fsync_parent_path(marker) != 0)
		return refuse("could not rename directory \"%s\": %m", NULL, marker);
	(void) rmtree(up_path(up, COMMITTED_DIR), true);
	return true;
}
