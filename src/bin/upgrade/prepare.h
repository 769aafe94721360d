/*
 * prepare.h
 *	  One run of pg_quorum upgrade that prepares a copy of the cluster on another major release.
 *
 * Names in the old cluster and on this host are always the same, so a run that was cut short
 * leaves nothing that the next one does not find.
 */
#ifndef PGQ_PREPARE_H
#define PGQ_PREPARE_H

#include "bin/cluster/survey.h"
#include "bin/member/basebackup.h"
#include "bin/host/setup.h"
#include "upgrade_checks.h"

#define UPGRADE_NAME "quorum_upgrade"	/* role, publication, subscription, slot of the copy */
#define FORMER_ROLE_NAME_GUC UPGRADE_NAME ".name"	/* a setting of renamed roles: src/features/upgrade/ddl_roles.c */
#define UPGRADE_PASSFILE "pg_quorum.upgrade.pgpass"
#define WRITE_IN_STANDBY_OPTION		"-c quorum.write_in_standby=on"	/* in a cluster whose clients may not */
#define UPGRADE_MARKER_FILE "pg_quorum.upgrade"	/* in directories that this command has made */

/* A database of the old cluster. */
typedef struct Database
{
	const char *name;
	const char *oid;
	bool		disallows_connections;			/* it takes no connections, so nothing changes there */
} Database;

typedef struct UpgradeState
{
	UpgradeEnv		env;
	CommonOptions		common;
	Survey	   *survey;
	const Member *local_member;		/* the member on this host: the copy is made of it */
	const char *work_dir;			/* directory beside it, until that is complete */
	const char *socket_dir;		/* directory that only this user may enter */
	const char *bootstrap_superuser;			/* the first superuser, as initdb made it */
	const char *database;		/* of the extension */
	const char *password;		/* of the role UPGRADE_NAME */
	const char *start_lsn;		/* P: what commits from there on comes through the slots */
	Database   *databases;		/* without templates: publisher_load_databases() says why */
	int			database_count;
	int			missing_database_count;		/* that are not in the copy */
	Clone		clone;			/* the copy, with the release that it was made of */
	LocalServer new_server;			/* the new one */
	int			port;
	const char *member_name;			/* of the member that it becomes */
	const char *host;			/* where other members reach it */
	int			quorum_port;
	bool		write_in_standby;		/* WRITE_IN_STANDBY_OPTION is known there, and needed */
	const char *unit;			/* of systemd, which ran the server to upgrade in place; or NULL */
} UpgradeState;

/* superuser_session.c: sessions in databases whose owners may be strangers. */
extern PGconn *connect_superuser_by_conninfo(const char *conninfo, const char *database, int version);
extern PGconn *old_cluster_connect(const UpgradeState *upgrade, const char *database);
extern PGconn *connect_superuser_local(const char *host, const char *port, const char *user,
						  const char *database, int version);
extern char *escape_identifier(PGconn *conn, const char *name);

/* replication_access.c: the role with which the copy reads the old cluster. */
extern bool upgrade_role_create(UpgradeState *upgrade);
extern char *upgrade_role_read_password(const UpgradeState *upgrade);	/* NULL = it has none yet */
extern bool upgrade_role_exists(const UpgradeState *upgrade);
extern bool upgrade_role_drop(const UpgradeState *upgrade);
extern char *find_other_copy_location(const UpgradeState *upgrade); /* where one is; NULL = it is this one */
extern bool mark_copy_abandoned(const UpgradeState *upgrade); /* the copy, for good (forced_cutover.c) */
extern char *find_abandoned_copy_location(const UpgradeState *upgrade);	/* which one was; NULL = none */
extern const char *build_remove_command(const UpgradeState *upgrade);
/* Appends all that have data, as lists of a connection string. */
extern void append_member_hosts_and_ports(PQExpBuffer hosts, PQExpBuffer ports, const Survey *survey);
extern char *upgrade_role_leader_conninfo(const UpgradeState *upgrade, const char *database, const char *passfile);
extern char *upgrade_role_local_conninfo(const UpgradeState *upgrade);
extern PGconn *upgrade_role_connect_local(const UpgradeState *upgrade);
extern Token *upgrade_role_build_token(const UpgradeState *upgrade);

/* replica_identity.c: tables without a key, now and later, in the database of that session. */
extern bool replica_identity_set_full(PGconn *conn);
extern bool replica_identity_restore(PGconn *conn);

/* ddl_replication.c: commands that change the schema there are carried out by the cluster that follows. */
extern bool ddl_replication_install(PGconn *conn);
extern bool ddl_replication_truncate_queue(PGconn *conn);
extern bool ddl_replication_uninstall(PGconn *conn);

/* collations.c: indexes whose order another version of ICU has changed. */
extern bool collations_compare_icu_versions(PGconn *old, PGconn *new, bool *differ);
extern bool collations_reindex_if_icu_changed(const UpgradeState *upgrade);	/* in the copy, before rows come */

/* table_sync.c: of which a cluster does not get the rows yet that the other one publishes. */
extern bool table_sync_check_all_subscribed(PGconn *from, PGconn *to);
extern bool table_sync_empty_unsynced(PGconn *from, PGconn *to);
extern bool table_sync_start(PGconn *from, PGconn *to);	/* begins to copy them */
extern bool table_sync_wait(PGconn *to, int timeout_ms);	/* until they are there */

/* triggers.c: those that work in one cluster at a time; noted where they are at rest. */
extern bool triggers_record_suspended(PGconn *conn);	/* before they are */
extern bool triggers_transfer_enabled(PGconn *from, PGconn *to);
extern bool sync_trigger_states(PGconn *from, PGconn *to);	/* which of the others are disabled */
extern bool triggers_enable_suspended(PGconn *conn);	/* the other cluster is lost */

/* clustered_indexes.c: by which index tables are clustered. */
extern bool sync_clustered_indexes(PGconn *from, PGconn *to);

/* large_objects.c: what the other cluster lacks of them, or has in another state. */
extern bool sync_large_objects(PGconn *from, PGconn *to);

/* publication.c: what the old cluster publishes, and the slots that keep it. */
extern bool publisher_load_databases(UpgradeState *upgrade);
extern bool publisher_create_publications(const UpgradeState *upgrade);
extern bool publisher_has_all_slots(const UpgradeState *upgrade, const char *max_lsn);
extern bool publisher_create_slots(UpgradeState *upgrade);
extern char *publisher_slot_name(const UpgradeState *upgrade, const Database *database);
extern bool publisher_drop_upgrade_objects(const UpgradeState *upgrade);

/* What a slot sends is held by a quorum: 17 and later see to it for slots that survive. */
#define SLOT_PLUGIN(release)	((release) >= 17 ? "pgoutput" : "pg_quorum")

/* slot_owner.c: another member may have the slots that a cluster of that release reads. */
extern bool switchover_to_slot_owner(const CommonOptions *common, int subscriber_version);	/* then it leads again */
extern void drop_upgrade_slots_on_standbys(const Survey *survey, int subscriber_version);

/* physical_copy.c: the physical copy, and its recovery up to P. */
extern bool physical_copy_create(UpgradeState *upgrade);
extern bool physical_copy_recover_to_start_lsn(UpgradeState *upgrade);
extern bool physical_copy_remove(const UpgradeState *upgrade);

/* The worker that follows has all rights, whatever role the database sets. */
extern bool subscriber_pin_worker_role(PGconn *conn);
extern bool subscriber_set_apply_options(PGconn *conn, bool is_new);	/* when there is a subscription */

/* What replication brings for tables of the extension is of the other cluster. */
extern bool subscriber_protect_extension_tables(PGconn *conn);

/* Plans of the old cluster, and what it has set for its members or its archive. */
extern bool clear_old_member_state(PGconn *conn);

/* run_pg_upgrade.c: the copy becomes a server of the new release. */
extern bool pg_upgrade_convert_copy(UpgradeState *upgrade);

/* pg_upgrade of the old directory; and what makes that as it was before the new server started. */
extern bool pg_upgrade_run_link_mode(const UpgradeState *upgrade, const char *old, const char *directory);
extern void pg_upgrade_undo_unfinished(const UpgradeState *upgrade, const char *old);

/* What rules name beside them, when these have moved. */
extern void copy_auth_include_files(const char *from, const char *to);

/* Names and values that somebody has set, but for those of a host or an archive. */
extern const char copy_settings_sql[];

/* The configuration of the new server, of what the old cluster has set. */
extern bool new_server_write_config(const UpgradeState *upgrade, const char *directory);

/* test_start.c: starts a server, and says why it does not start. */
extern bool start_server_reporting_failure(const LocalServer *server);

/* subscribe.c: the new server founds a cluster, and follows the old one. */
extern bool new_cluster_start(UpgradeState *upgrade);
extern bool new_cluster_bootstrap(const UpgradeState *upgrade);
extern bool new_server_clear_read_only(const UpgradeState *upgrade);	/* sessions by default */
extern bool new_cluster_analyze(const UpgradeState *upgrade);
extern PGconn *new_cluster_connect(const UpgradeState *upgrade, const char *database);
extern bool exclude_databases_missing_in_copy(UpgradeState *upgrade);
extern bool new_cluster_subscribe(const UpgradeState *upgrade);
extern bool new_cluster_catch_up_briefly(const UpgradeState *upgrade);	/* what is on its way, for some seconds */
extern bool new_cluster_finish_setup(const UpgradeState *upgrade);
extern bool new_cluster_wait_for_catchup(const UpgradeState *upgrade);
extern bool for_each_database_pair(const UpgradeState *upgrade, bool (*step) (PGconn *from, PGconn *to));
extern bool copy_unsynced_tables(PGconn *from, PGconn *to);

/* forced_cutover.c: a copy that was just started; false with a message when clients wrote to it as well. */
extern bool stop_copy_if_diverged(const UpgradeState *upgrade);

/* extensions.c: names those that are older than the release, in one database or in all. */
extern void report_outdated_extensions(PGconn *conn);
extern void report_all_outdated_extensions(const UpgradeState *upgrade);

/* apply_errors.c: why the cluster of that session does not get on with the changes of the other one. */
extern void report_last_apply_error(PGconn *conn);
extern const char *log_line_error_message(const char *line, bool fatal);	/* of a server log; NULL = none */

/* Clients do not write to the old cluster any more. */
extern bool cutover_has_started(const UpgradeState *upgrade);

/* work_directories.c: directories on this host. */
extern char *path_join(const char *directory, const char *name);
extern bool exists_in_directory(const char *directory, const char *name);
extern bool is_same_directory(const char *one, const char *other);	/* ... directory */
extern void remove_directory_tree(const char *directory);
extern bool stop_and_remove_new_server(const UpgradeState *upgrade);
extern void rename_directory_durably(const char *from, const char *to);
extern void report_old_tablespace_dirs(PGconn *conn, int version); /* in tablespaces, of the old release */
extern void remove_tablespace_version_dirs(const char *data, const char *pattern, bool remove_if_empty);

/* in_place.c: an exit code each.  What was begun goes on, or back, without a leader. */
extern bool in_place_is_in_progress(const UpgradeState *upgrade);
extern int	in_place_upgrade_run(UpgradeState *upgrade);
extern int	in_place_resume_or_roll_back(UpgradeState *upgrade, bool back);

/* subscriptions.c: of users, before the server stops, and when the new one accepts writes. */
extern bool user_subscriptions_save(const UpgradeState *upgrade, const char *directory);
extern bool user_subscriptions_restore(const UpgradeState *upgrade);

/* service_switch.c: what stops the server, and starts it with its host, for an upgrade in place. */
extern bool service_check_stop_permission(UpgradeState *upgrade);
extern bool service_stop_old_server(const UpgradeState *upgrade);
extern bool service_start_old_server(const UpgradeState *upgrade);
extern bool service_switch_debian_config(UpgradeState *upgrade);
extern void service_restore_debian_config(UpgradeState *upgrade);
extern void service_print_unit_instructions(const UpgradeState *upgrade);

/* prepare.c: an exit code each. */
extern bool upgrade_acquire_lock(const UpgradeState *upgrade);
extern void upgrade_create_work_dir(UpgradeState *upgrade);
extern bool upgrade_init_state(UpgradeState *upgrade);
extern bool upgrade_copy_is_started(const UpgradeState *upgrade);
extern int	upgrade_prepare_new_cluster(UpgradeState *upgrade);
extern int	upgrade_remove_copy(UpgradeState *upgrade);

#endif							/* PGQ_PREPARE_H */
