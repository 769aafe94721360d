/*
 * build_new_cluster.c
 *	  Build the new cluster of a major upgrade from a copy of the member on this host.
 *
 * This file drives the steps that precede the cutover of "pg_quorum upgrade":
 *
 * 1. Create a role and publications in the old cluster (replication_access.c,
 *    publications_and_slots.c).
 * 2. Take a base backup, create the logical slots, and recover the backup to the LSN at which the
 *    slots start (copy_and_recover_to_slot_lsn.c).
 * 3. Run pg_upgrade on the copy (run_pg_upgrade.c).
 * 4. Start the new server, bootstrap a cluster, subscribe and catch up (bootstrap_and_subscribe.c).
 *
 * Each step detects whether it has already been done, so an interrupted run can be repeated.
 */
#include "schema_diff.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bin/cluster/leader_connection.h"

/*
 * Files in the work directory that record the progress of the base backup's recovery.  The first is
 * created before recovery starts.  The second is created after recovery has reached the LSN at
 * which logical replication starts, and the databases have been prepared for pg_upgrade.
 */
#define RECOVERY_STARTED_FILE	"replaying"
#define RECOVERY_DONE_FILE		"replayed"
#define SOCKET_DIR_LENGTH_MAX	80	/* a whole socket path is limited to 107 bytes */

/* ---- initialization ---- */

/*
 * Lock the old data directory with flock(), because concurrent upgrades would remove each other's
 * files.  The lock is held until the process exits.  Returns false after logging an error if it is
 * not available.
 */
bool
upgrade_acquire_lock(const UpgradeState *upgrade)
{
	int			fd = open(upgrade->env.old_server.directory, O_RDONLY | O_CLOEXEC);

	if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0)
		return true;
	pg_log_error(fd < 0 ? "could not open directory \"%s\": %m" :
				 "another upgrade of \"%s\" is in progress", upgrade->env.old_server.directory);
	return false;
}

static char *temp_socket_dir;

/* atexit callback.  The directory remains if a running server still has its socket there. */
static void
remove_temp_socket_dir(void)
{
	(void) rmdir(temp_socket_dir);
}

/*
 * Create a socket directory with a short path in /tmp, once per process.  The name is random,
 * because an existing directory there could belong to another user or to a killed run.
 */
static const char *
create_temp_socket_dir(void)
{
	if (temp_socket_dir != NULL)
		return temp_socket_dir;
	temp_socket_dir = psprintf("/tmp/pg_quorum-%d-XXXXXX", (int) getpid());
	if (mkdtemp(temp_socket_dir) == NULL)
		pg_fatal("could not create directory \"%s\": %m", temp_socket_dir);
	atexit(remove_temp_socket_dir);
	return temp_socket_dir;
}

/*
 * Create a socket directory that only this OS user can access, for the temporary servers.  It is
 * inside the work directory unless that path is too long.
 */
static void
create_socket_dir(UpgradeState *upgrade)
{
	char	   *directory = path_join(upgrade->work_dir, "s");

	if (strlen(directory) > SOCKET_DIR_LENGTH_MAX)
		upgrade->socket_dir = create_temp_socket_dir();
	else if (mkdir(directory, S_IRWXU) == 0 || errno == EEXIST)
		upgrade->socket_dir = directory;
	else
		pg_fatal("could not create directory \"%s\": %m", directory);
}

/*
 * Create the work directory with its marker file, and the socket directory, unless they exist.
 * Exits on failure.
 */
void
upgrade_create_work_dir(UpgradeState *upgrade)
{
	/* Debian creates the per-version parent directory only with that version's first server. */
	(void) pg_mkdir_p(parent_directory(upgrade->work_dir), S_IRWXU);
	if (mkdir(upgrade->work_dir, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", upgrade->work_dir);
	if (!exists_in_directory(upgrade->work_dir, UPGRADE_MARKER_FILE))
		file_write_durably_or_exit(path_join(upgrade->work_dir, UPGRADE_MARKER_FILE), "");
	create_socket_dir(upgrade);
}

/*
 * Set upgrade->local_member to the member that runs in the old data directory.  Returns false after
 * logging an error if that server does not respond as a member, or if the cluster has no leader.
 */
static bool
find_local_member(UpgradeState *upgrade)
{
	Survey	   *survey = upgrade->survey;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->endpoint == &survey->endpoints.list[0] && member->endpoint->error == NULL)
			upgrade->local_member = member;
	}
	if (upgrade->local_member != NULL && upgrade->local_member->pg_port != NULL &&
		survey->leader != NULL)
		return true;
	pg_log_error("the server in \"%s\" is not responding, or is not a member of a cluster that has a leader",
				 upgrade->env.old_server.directory);
	pg_log_error_hint("See \"%s\".", command_line_for_hint("status"));
	return false;
}

/* For --in-place, keep the old port and quorum address, so that clients find the new server. */
static void
reuse_old_member_address(UpgradeState *upgrade)
{
	char	   *address = sql_get_value_or_exit(upgrade->local_member->endpoint->conn, "SHOW quorum.address");
	char	   *host;

	upgrade->port = atoi(upgrade->local_member->pg_port);
	if (address != NULL && address[0] != '\0' &&
		split_address(address, &host, &upgrade->quorum_port))
		upgrade->host = host;
}

/* Read the port and quorum address that an earlier run configured, unless given as options. */
static void
load_new_server_address(UpgradeState *upgrade)
{
	const char *directory = upgrade->new_server.directory;
	char	   *port = config_system_value(directory, "port");
	char	   *address = config_system_value(directory, "quorum.address");
	char	   *host;

	if (upgrade->port == 0 && port != NULL)
		upgrade->port = atoi(port);
	if (upgrade->host == NULL && address != NULL &&
		split_address(address, &host, &upgrade->quorum_port))
		upgrade->host = host;
}

/*
 * Take the upgrade lock and fill in *upgrade: the local member, the new server's address, and the
 * list of databases.  upgrade->env.leader must be connected.
 *
 * Returns false after logging an error if the lock is taken, the local server is not a running
 * member, or the user is not a superuser.
 */
bool
upgrade_lock_and_init_state(UpgradeState *upgrade)
{
	CommonOptions lookup = upgrade->common;

	if (!upgrade_acquire_lock(upgrade))
		return false;
	lookup.username = NULL;		/* survey the members with the replication role */
	upgrade->survey = survey_collect(&lookup);
	if (!find_local_member(upgrade))
		return false;
	server_locate_config(&upgrade->env.old_server, upgrade->local_member->endpoint->conn);
	if (!is_superuser(upgrade->env.leader))
		return refuse("role \"%s\" is not a superuser",
					  "Connect as a superuser with -U.",
					  PQuser(upgrade->env.leader));
	upgrade->bootstrap_superuser = sql_get_value_or_exit(upgrade->env.leader, "SELECT rolname FROM pg_catalog.pg_roles"
														 " WHERE oid = 10");
	upgrade->database = PQdb(upgrade->env.leader);
	upgrade->clone.server.directory = path_join(upgrade->work_dir, "copy");
	upgrade->clone.name = UPGRADE_NAME;
	upgrade->clone.host = upgrade->local_member->host;
	upgrade->clone.source_host = upgrade->local_member->host;
	upgrade->clone.source_port = upgrade->local_member->pg_port;
	if (upgrade->env.in_place)
		reuse_old_member_address(upgrade);
	else if (exists_in_directory(upgrade->new_server.directory, UPGRADE_MARKER_FILE))
		load_new_server_address(upgrade);
	if (upgrade->port == 0)
		upgrade->port = atoi(upgrade->local_member->pg_port) + 1;
	if (upgrade->host == NULL)
		upgrade->host = upgrade->local_member->host;
	if (upgrade->quorum_port == 0)
		upgrade->quorum_port = default_quorum_port(upgrade->port);
	upgrade->member_name = upgrade->local_member->name;
	return sql_exec(upgrade->env.leader, "SET client_min_messages = warning") &&
		publisher_load_databases(upgrade);
}

/*
 * Return true if an earlier run has created the work directory or the new data directory.  That run
 * has already passed the pre-upgrade checks.
 */
bool
upgrade_copy_is_started(const UpgradeState *upgrade)
{
	return exists_in_directory(upgrade->new_server.directory, UPGRADE_MARKER_FILE) ||
		exists_in_directory(upgrade->work_dir, UPGRADE_MARKER_FILE);
}

/* ---- building the new cluster ---- */

/* Set upgrade->start_lsn from the directory's marker file, or to NULL if none is recorded. */
static void
load_start_lsn(UpgradeState *upgrade, const char *directory)
{
	char	   *text = file_read_text_if_exists(path_join(directory, UPGRADE_MARKER_FILE));

	upgrade->start_lsn = text != NULL && text[0] != '\0' && text[0] != '\n' ?
		pnstrdup(text, strcspn(text, "\n")) : NULL;
}

/*
 * Make sure that the old cluster has the upgrade's logical slots, and set upgrade->start_lsn to the
 * LSN at which they start.
 *
 * If the slots of an earlier run are gone, we create new ones, which start at a later LSN.  The
 * base backup might already have ended its recovery at the earlier LSN, and would then miss the
 * transactions between the two.  If its recovery has been started, we therefore discard it and take
 * a new one.
 */
static bool
reuse_or_create_slots(UpgradeState *upgrade)
{
	load_start_lsn(upgrade, upgrade->work_dir);
	if (upgrade->start_lsn != NULL && publisher_has_all_slots(upgrade, upgrade->start_lsn))
		return true;
	if (exists_in_directory(upgrade->work_dir, RECOVERY_STARTED_FILE))
	{
		printf("the replication slots of an earlier run no longer exist; starting over\n");
		if (!physical_copy_remove_with_slot_and_workdir(upgrade))
			return false;
		upgrade_create_work_dir(upgrade);
		if (!upgrade_role_create_and_ensure_access(upgrade) ||
			!physical_copy_create_slot_and_backup(upgrade))
			return false;
	}
	/* Clear the old LSN first, so that a crash cannot leave it recorded together with new slots. */
	file_write_durably_or_exit(path_join(upgrade->work_dir, UPGRADE_MARKER_FILE), "");
	if (!publisher_recreate_logical_slots(upgrade))
		return false;
	file_write_durably_or_exit(path_join(upgrade->work_dir, UPGRADE_MARKER_FILE),
							   psprintf("%s\n", upgrade->start_lsn));
	printf("the logical replication slots start at %s\n", upgrade->start_lsn);
	return true;
}

/*
 * Return false after logging an error if a tablespace was created after the base backup started.
 * The backup is recovered on the same host as the member that it was taken from.  Replaying CREATE
 * TABLESPACE would thus use that member's tablespace directory, and overwrite its files.
 *
 * Tablespaces created after this check are harmless: recovery stops at an LSN that has already been
 * chosen.
 */
static bool
check_copy_has_all_tablespaces(const UpgradeState *upgrade)
{
	PGresult   *rows = sql_get_rows(upgrade->env.leader, "SELECT oid, spcname FROM pg_catalog.pg_tablespace"
									" WHERE oid >= 16384");
	const char *missing = NULL;

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		if (!exists_in_directory(upgrade->clone.server.directory,
								 psprintf("pg_tblspc/%s", PQgetvalue(rows, i, 0))))
			missing = pg_strdup(PQgetvalue(rows, i, 1));
	}
	PQclear(rows);
	return rows != NULL &&
		(missing == NULL || refuse("tablespace \"%s\" was created after the upgrade began",
								   "The upgraded copy lacks this tablespace. "
								   "Cancel the upgrade with --remove, then start it again.", missing));
}

/* Set up the publisher, take and recover the physical copy, and run pg_upgrade on it. */
static bool
create_upgraded_copy(UpgradeState *upgrade)
{
	upgrade_create_work_dir(upgrade);
	if (!upgrade_role_create_and_ensure_access(upgrade) ||
		!publisher_set_up_data_and_ddl_publishing(upgrade) ||
		!physical_copy_create_slot_and_backup(upgrade) || !reuse_or_create_slots(upgrade))
		return false;
	if (!exists_in_directory(upgrade->work_dir, RECOVERY_DONE_FILE))
	{
		if (!exists_in_directory(upgrade->work_dir, RECOVERY_STARTED_FILE) &&
			!check_copy_has_all_tablespaces(upgrade))
			return false;
		file_write_durably_or_exit(path_join(upgrade->work_dir, RECOVERY_STARTED_FILE), "");
		if (!physical_copy_recover_prepare_and_stop(upgrade))
			return false;
		file_write_durably_or_exit(path_join(upgrade->work_dir, RECOVERY_DONE_FILE), "");
	}
	return create_new_datadir_with_pg_upgrade(upgrade);
}

/*
 * Remove the work directory and the physical copy's tablespace directories.  The new server has
 * hard links to the files that it needs.
 */
static void
remove_old_version_files(const UpgradeState *upgrade)
{
	int			version = PQserverVersion(upgrade->env.leader) / 10000;

	remove_tablespace_version_dirs(upgrade->clone.server.directory, psprintf("PG_%d_*", version), false);
	(void) remove_tree(upgrade->work_dir);
}

/* Print that the new server has caught up, or a hint on how to retry.  Returns the exit code. */
static int
report_result(const UpgradeState *upgrade, bool done)
{
	char	   *host;
	char	   *port;

	if (done && server_address(upgrade->new_server.directory, &host, &port))
	{
		printf("PostgreSQL %d on port %s has caught up with the old cluster%s, and keeps replicating from it\n",
			   upgrade->env.new_version, port,
			   upgrade->missing_database_count > 0 ? " except for new databases" : "");
		return EXIT_FINE;
	}
	if (interrupted())
		return EXIT_INTERRUPTED;
	pg_log_error_hint("Run the command again to continue, or add --remove to remove everything "
					  "that the upgrade has created.");
	return EXIT_DEGRADED;
}

/*
 * Give logical replication a few seconds to catch up, then copy roles and other global objects from
 * the old cluster to the new one.  Also let the new cluster's subscriptions log in.
 *
 * We wait first because most role commands also arrive as replicated DDL.  That leaves only
 * revocations, and commands run in databases without DDL replication, to be copied here.  The wait
 * is limited because replicated DDL can itself be stuck until we have copied the roles, for example
 * if it uses a role that has been renamed.
 */
static bool
catch_up_and_sync_globals(const UpgradeState *upgrade)
{
	ClusterPair pair = {0};
	bool		synced = new_cluster_catch_up_briefly(upgrade) &&
		cluster_pair_connect(upgrade, &pair) &&
		upgrade_role_admit_subscriber(pair.old.leader, pair.new.leader) &&
		sync_roles_and_global_privileges(&pair.old, &pair.new, false);

	PQfinish(pair.old.leader);
	PQfinish(pair.new.leader);
	return synced;
}

/*
 * Create the new cluster, or continue an earlier attempt, and wait until it has caught up with the
 * old cluster.  Returns an exit code.  upgrade_lock_and_init_state() must have been called.
 */
int
upgrade_copy_convert_and_subscribe(UpgradeState *upgrade)
{
	bool		done;

	upgrade->new_server.bindir = upgrade->env.new_bindir;
	if (!exists_in_directory(upgrade->new_server.directory, UPGRADE_MARKER_FILE) &&
		!create_upgraded_copy(upgrade))
		return report_result(upgrade, false);
	remove_old_version_files(upgrade);
	load_start_lsn(upgrade, upgrade->new_server.directory);
	done = new_cluster_start_and_bootstrap_demoted(upgrade) &&
		exclude_databases_missing_in_copy(upgrade);
	/*
	 * If a cutover has already begun, the setup is complete.  This run only had to start the new
	 * server, for example after a reboot.
	 */
	if (done && cutover_has_started(upgrade))
		return EXIT_FINE;
	return report_result(upgrade, done && catch_up_and_sync_globals(upgrade) &&
						 collations_reindex_if_icu_changed(upgrade) &&
						 new_cluster_subscribe(upgrade) &&
						 new_cluster_complete_setup(upgrade) &&
						 for_each_database_pair(upgrade, table_sync_empty_unsynced) &&
						 new_cluster_wait_for_catchup(upgrade) &&
						 for_each_database_pair(upgrade, copy_unsynced_tables));
}

/*
 * Remove the new server, the work directory, and the upgrade's slots, publications and role in the
 * old cluster.  Returns an exit code.
 */
int
upgrade_drop_new_server_slots_pubs_role(UpgradeState *upgrade)
{
	if (!stop_and_remove_new_server(upgrade) ||
		!physical_copy_remove_with_slot_and_workdir(upgrade) ||
		!publisher_drop_upgrade_objects(upgrade) || !upgrade_role_drop(upgrade))
		return report_result(upgrade, false);
	printf("removed the upgraded copy (PostgreSQL %d), and its replication slots, publications and role\n",
		   upgrade->env.new_version);
	return EXIT_FINE;
}
