/*
 * upgrade.h
 *	  State of one run of "pg_quorum upgrade", and the steps that it performs.
 *
 * "The copy" is a copy of the data of the member on this host.  It is upgraded with pg_upgrade,
 * becomes the first server of the new cluster, and subscribes to the old cluster.  See
 * cmd_upgrade.c for an overview.
 *
 * Database objects and directories have fixed names, so the next run finds everything that an
 * interrupted run has left behind.
 */
#ifndef PGQ_UPGRADE_H
#define PGQ_UPGRADE_H

#include "bin/cluster/member_survey.h"
#include "bin/cluster/client_config_formats.h"
#include "bin/member/clone_by_basebackup.h"
#include "bin/host/setup.h"
#include "prechecks_and_shared_sql.h"

/* Name of the role, schema, publication, subscription and physical slot created for an upgrade. */
#define UPGRADE_NAME "quorum_upgrade"

/* Role-level setting that stores the previous name of a renamed role (see ddl_renamed_roles.c). */
#define FORMER_ROLE_NAME_GUC UPGRADE_NAME ".name"

/* Password file in the work directory, with which the role UPGRADE_NAME takes the physical copy. */
#define UPGRADE_PASSFILE "pg_quorum.upgrade.pgpass"

/* Roles that each cluster manages itself, as an SQL array literal. */
#define INTERNAL_ROLES "'{" REPLICATION_ROLE "," PROXY_ROLE "," UPGRADE_NAME "}'"

/* SQL command that gives this session access to the library's function pgq_<name>. */
#define CREATE_TEMP_FUNCTION(name, arguments, result) \
	"CREATE FUNCTION pg_temp." name "(" arguments ") RETURNS " result " STRICT LANGUAGE c" \
	" AS '$libdir/pg_quorum', 'pgq_" name "'"

/* Connection option that allows a session to write in a cluster that rejects clients' writes. */
#define WRITE_IN_STANDBY_OPTION		"-c quorum.write_in_standby=on"

/*
 * File that identifies a directory as created by this command.  Its first line is the start LSN of
 * logical replication, once that is known.  A second line records progress: "sorted" after ICU
 * indexes have been rebuilt, "complete" when the setup is finished.
 */
#define UPGRADE_MARKER_FILE "pg_quorum.upgrade"

/* A database of the old cluster. */
typedef struct Database
{
	const char *name;
	const char *oid;
	bool		disallows_connections;	/* datallowconn is false, so it is not replicated */
} Database;

/* State of one run of "pg_quorum upgrade". */
typedef struct UpgradeState
{
	UpgradeEnv	env;
	CommonOptions common;
	Survey	   *survey;
	const Member *local_member;	/* old cluster's member on this host, whose data is copied */
	const char *work_dir;		/* temporary directory: new data directory + ".work" */
	const char *socket_dir;		/* private socket directory for temporary servers */
	const char *bootstrap_superuser;	/* name of the role with OID 10 */
	const char *database;		/* database in which the extension is installed */
	const char *password;		/* password of UPGRADE_NAME until the copy subscribes */
	const char *start_lsn;		/* commits from this LSN on are replicated logically */
	Database   *databases;		/* old cluster's databases, except templates */
	int			database_count;
	int			missing_database_count;	/* databases created after the base backup */
	Clone		clone;			/* the physical copy, before pg_upgrade */
	LocalServer new_server;		/* server of the new version on this host */
	int			port;
	const char *member_name;	/* member name of the new server */
	const char *host;			/* host name at which members reach the new server */
	int			quorum_port;
	bool		write_in_standby;	/* connect to the old cluster with WRITE_IN_STANDBY_OPTION */
	const char *unit;			/* old server's systemd unit (--in-place), or NULL */
} UpgradeState;

/* Declare "database", and set it to each Database that is replicated. */
#define foreach_replicated_database(database, upgrade) \
	for (const Database *database = (upgrade)->databases; \
		 database < (upgrade)->databases + (upgrade)->database_count; database++) \
		if (!database->disallows_connections)

/* hardened_session.c */
extern PGconn *connect_superuser_by_conninfo(const char *conninfo, const char *database,
											 int version);
extern PGconn *old_cluster_connect(const UpgradeState *upgrade, const char *database);
extern PGconn *connect_superuser_local(const char *host, const char *port, const char *user,
									   const char *database, int version);
extern char *escape_identifier(PGconn *conn, const char *name);

/* replication_access.c */
extern bool upgrade_role_create_and_ensure_access(UpgradeState *upgrade);
extern bool upgrade_role_admit_subscriber(PGconn *publisher, PGconn *subscriber);
extern bool upgrade_role_exists(const UpgradeState *upgrade);
extern bool upgrade_role_drop(const UpgradeState *upgrade);
extern char *find_other_copy_location(const UpgradeState *upgrade);
extern bool mark_other_cluster_abandoned(const UpgradeState *upgrade);
extern char *get_abandoned_cluster_comment(const UpgradeState *upgrade);
extern const char *format_upgrade_remove_command_hint(const UpgradeState *upgrade);
extern void append_member_hosts_and_ports(PQExpBuffer hosts, PQExpBuffer ports,
										  const Survey *survey);
extern char *upgrade_role_leader_conninfo(const UpgradeState *upgrade, const char *database);
extern char *upgrade_role_local_conninfo(const UpgradeState *upgrade);
extern PGconn *upgrade_role_connect_local(const UpgradeState *upgrade);
extern Token *upgrade_role_build_token(const UpgradeState *upgrade);

/* replica_identity.c */
extern bool replica_identity_enforce_full_if_keyless(PGconn *conn);
extern bool replica_identity_restore_and_drop_schema(PGconn *conn);

/* ddl_replication.c */
extern bool ddl_replication_install(PGconn *conn);
extern bool ddl_replication_truncate_queue(PGconn *conn);
extern bool ddl_replication_uninstall(PGconn *conn);

/* reindex_collations.c */
extern bool collations_compare_icu_versions(PGconn *old, PGconn *new, bool *differ);
extern bool collations_reindex_if_icu_changed(const UpgradeState *upgrade);

/* copy_missing_tables.c */
extern bool table_sync_check_all_subscribed(PGconn *from, PGconn *to);
extern bool table_sync_empty_unsynced(PGconn *from, PGconn *to);
extern bool table_sync_empty_and_start_initial_copy(PGconn *from, PGconn *to);
extern bool table_sync_wait(PGconn *to, int timeout_ms);

/* sync_trigger_states.c */
extern bool triggers_record_before_suspending(PGconn *conn);
extern bool triggers_enable_in_target_suspend_in_source(PGconn *from, PGconn *to);
extern bool triggers_enable_in_target(PGconn *from, PGconn *to);
extern bool sync_trigger_states(PGconn *from, PGconn *to);
extern bool triggers_enable_suspended(PGconn *conn);

/* clustered_indexes.c */
extern bool sync_clustered_indexes(PGconn *from, PGconn *to);

/* sync_global_objects.c */
extern bool sync_by_generated_commands(PGconn *from, PGconn *to, const char *state_sql,
									   const char *commands_sql);

/* sync_large_objects.c */
extern bool sync_large_objects(PGconn *from, PGconn *to);

/* publications_and_slots.c */
extern bool publisher_load_databases(UpgradeState *upgrade);
extern bool publisher_set_up_data_and_ddl_publishing(const UpgradeState *upgrade);
extern bool publisher_has_all_slots(const UpgradeState *upgrade, const char *max_lsn);
extern bool publisher_recreate_logical_slots(UpgradeState *upgrade);
extern char *publisher_slot_name(const UpgradeState *upgrade, const Database *database);
extern bool publisher_drop_upgrade_objects(const UpgradeState *upgrade);

/* copy_and_recover_to_slot_lsn.c */
extern bool physical_copy_create_slot_and_backup(UpgradeState *upgrade);
extern bool physical_copy_recover_prepare_and_stop(UpgradeState *upgrade);
extern bool physical_copy_remove_with_slot_and_workdir(const UpgradeState *upgrade);

extern bool subscriber_keep_apply_worker_superuser(PGconn *conn);
extern bool subscriber_disable_parallel_apply(PGconn *conn);

extern bool subscriber_ignore_extension_table_changes(PGconn *conn);

extern bool delete_old_cluster_only_config_rows(PGconn *conn);

/* run_pg_upgrade.c */
extern bool create_new_datadir_with_pg_upgrade(UpgradeState *upgrade);

extern bool pg_upgrade_run_link_mode(const UpgradeState *upgrade, const char *old,
									 const char *directory);
extern void pg_upgrade_undo_unfinished(const UpgradeState *upgrade, const char *old);

extern void copy_auth_include_files(const char *from, const char *to);

extern bool new_server_write_config(const UpgradeState *upgrade, const char *directory);

/* bootstrap_and_subscribe.c */
extern bool new_cluster_start_and_bootstrap_demoted(UpgradeState *upgrade);
extern bool new_cluster_bootstrap(const UpgradeState *upgrade);
extern bool new_cluster_wait_if_standby(const UpgradeState *upgrade);
extern bool new_server_clear_read_only(const UpgradeState *upgrade);
extern bool new_cluster_analyze(const UpgradeState *upgrade);
extern PGconn *new_server_connect(const UpgradeState *upgrade, const char *database);
extern PGconn *new_cluster_connect(const UpgradeState *upgrade, const char *database);
extern bool exclude_databases_missing_in_copy(UpgradeState *upgrade);
extern bool new_cluster_subscribe(const UpgradeState *upgrade);
extern bool new_cluster_catch_up_briefly(const UpgradeState *upgrade);
extern bool new_cluster_complete_setup(const UpgradeState *upgrade);
extern bool new_cluster_wait_for_catchup(const UpgradeState *upgrade);
extern bool for_each_new_database(const UpgradeState *upgrade, bool (*step) (PGconn *conn));
extern bool for_each_listed_database(const UpgradeState *upgrade, PGconn *conn, const char *sql,
									 PGconn *(*open_session) (const UpgradeState *upgrade,
															  const char *name),
									 bool (*step) (PGconn *conn));
extern bool for_each_database_pair(const UpgradeState *upgrade,
								   bool (*step) (PGconn *from, PGconn *to));
extern bool copy_unsynced_tables(PGconn *from, PGconn *to);

/* forced_cutover.c */
extern bool stop_new_server_if_both_writable(const UpgradeState *upgrade);

/* outdated_extensions.c */
extern void report_outdated_extensions(PGconn *conn);
extern void report_all_outdated_extensions(const UpgradeState *upgrade);

/* report_apply_errors.c */
extern void report_last_apply_error(PGconn *conn);
extern const char *log_line_error_message(const char *line, bool fatal);

/* bootstrap_and_subscribe.c */
extern bool cutover_has_started(const UpgradeState *upgrade);

/* directory_utils.c */
extern char *path_join(const char *directory, const char *name);
extern bool stop_and_remove_new_server(const UpgradeState *upgrade);
extern void rename_directory_durably(const char *from, const char *to);
extern void report_old_tablespace_dirs(PGconn *conn, int version);
extern void remove_tablespace_version_dirs(const char *data, const char *pattern,
										   bool remove_if_empty);

/* in_place.c */
extern bool in_place_is_in_progress(const UpgradeState *upgrade);
extern int	in_place_upgrade_run(UpgradeState *upgrade);
extern int	in_place_resume_or_roll_back(UpgradeState *upgrade, bool back);

/* in_place_subscriptions.c */
extern bool user_subscriptions_save(const UpgradeState *upgrade, const char *directory);
extern bool user_subscriptions_set_enabled(PGconn *leader, const char *conninfo,
										   const char *directory, bool enabled);
extern bool user_subscriptions_restore(const UpgradeState *upgrade);

/* system_service.c */
extern bool service_check_stop_permission(UpgradeState *upgrade);
extern bool service_stop_old_server(const UpgradeState *upgrade);
extern bool service_start_old_server(const UpgradeState *upgrade);
extern bool service_switch_debian_config(UpgradeState *upgrade);
extern void service_restore_debian_config(UpgradeState *upgrade);
extern void service_print_unit_instructions(const UpgradeState *upgrade);

/* build_new_cluster.c */
extern bool upgrade_acquire_lock(const UpgradeState *upgrade);
extern void upgrade_create_work_dir(UpgradeState *upgrade);
extern bool upgrade_lock_and_init_state(UpgradeState *upgrade);
extern bool upgrade_copy_is_started(const UpgradeState *upgrade);
extern int	upgrade_copy_convert_and_subscribe(UpgradeState *upgrade);
extern int	upgrade_drop_new_server_slots_pubs_role(UpgradeState *upgrade);

#endif							/* PGQ_UPGRADE_H */
