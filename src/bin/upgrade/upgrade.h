/*
 * upgrade.h
 *	  State of one run of "pg_quorum upgrade", and the steps that it performs.
 *
 * See cmd_upgrade.c for an overview.  Directories have fixed names, so the next run finds
 * everything that an interrupted run has left behind.
 */
#ifndef PGQ_UPGRADE_H
#define PGQ_UPGRADE_H

#include "bin/base/check_output.h"
#include "bin/cluster/member_survey.h"
#include "bin/host/local_server_control.h"
#include "bin/host/setup.h"

/* File that identifies a work directory as created by this command. */
#define UPGRADE_MARKER_FILE "pg_quorum.upgrade"

/* Options with which a session commits in the new cluster before that has a second voter. */
#define COMMIT_ALONE_OPTIONS	"-c quorum.write_in_standby=on -c synchronous_commit=local"

/*
 * Context of the pre-upgrade checks: the old cluster, the PostgreSQL version to upgrade to, and the
 * findings.
 */
typedef struct UpgradeEnv
{
	int			new_version;	/* target major version (--to) */
	const char *new_bindir;		/* programs of the target version; NULL if not found */
	LocalServer old_server;		/* member on this host; directory is NULL if not given */
	const char *new_pgdata;		/* --new-pgdata, or NULL for the default */
	const char *conninfo;		/* connection string for the old cluster's leader */
	PGconn	   *leader;			/* session on the old cluster's leader */
	bool		icu_version_differs;	/* the target version uses another ICU version */
	bool		single_server;	/* --single-server */
	const char *size_to_copy;	/* what a standby must copy before commits resume; NULL if they
								 * will not wait for one */
	int			timeout_ms;
	CheckCounts report;
} UpgradeEnv;

/* State of one run of "pg_quorum upgrade". */
typedef struct UpgradeState
{
	UpgradeEnv	env;
	CommonOptions common;
	Survey	   *survey;
	const Member *local_member;	/* old cluster's member on this host */
	const char *work_dir;		/* temporary directory: new data directory + ".work" */
	const char *socket_dir;		/* private socket directory for temporary servers */
	const char *bootstrap_superuser;	/* name of the role with OID 10 */
	const char *database;		/* database in which the extension is installed */
	LocalServer new_server;		/* server of the new version on this host */
	int			port;
	const char *member_name;	/* member name of the new server */
	const char *host;			/* host name at which members reach the new server */
	int			quorum_port;
	const char *unit;			/* old server's systemd unit, or NULL */
} UpgradeState;

/* directory_utils.c */
extern char *path_join(const char *directory, const char *name);
extern void rename_directory_durably(const char *from, const char *to);
extern void upgrade_check_new_directory(UpgradeEnv *env);
extern void upgrade_create_work_dir(UpgradeState *upgrade);
extern void remove_tablespace_version_dirs(const char *data, int version);
extern void report_old_tablespace_dirs(PGconn *conn, int version);

/* hardened_session.c */
extern const char *no_triggers_session_options(int version);
extern PGconn *connect_superuser_by_conninfo(const char *conninfo, const char *database,
											 int version);
extern PGconn *old_cluster_connect(const UpgradeEnv *env, const char *database);
extern PGconn *new_server_connect(const UpgradeState *upgrade, const char *database);

/* in_place.c */
extern bool in_place_is_in_progress(const UpgradeState *upgrade);
extern int	in_place_upgrade_run(UpgradeState *upgrade);
extern int	in_place_resume_or_roll_back(UpgradeState *upgrade, bool back);

/* in_place_subscriptions.c */
pg_nodiscard extern bool user_subscriptions_save(const UpgradeState *upgrade,
												 const char *directory);
pg_nodiscard extern bool user_subscriptions_set_enabled(PGconn *leader, const char *conninfo,
														const char *directory, bool enabled);
pg_nodiscard extern bool user_subscriptions_restore(const UpgradeState *upgrade);

/* inherited_settings.c */
extern const char configured_settings_sql[];
extern char *inherited_settings_query(void);
pg_nodiscard extern bool inherited_settings_check_files(const UpgradeEnv *env, CheckCounts *report);
extern void inherited_settings_report_exceptions(UpgradeEnv *env);

/* new_cluster.c */
extern PGconn *new_cluster_connect(const UpgradeState *upgrade, const char *database);
pg_nodiscard extern bool delete_old_cluster_only_config_rows(PGconn *conn);
extern bool new_cluster_bootstrap(const UpgradeState *upgrade);
extern bool new_server_clear_read_only(const UpgradeState *upgrade);
extern bool new_server_awaits_second_voter(const char *directory);
pg_nodiscard extern bool new_server_allow_commits_alone(const char *directory);
extern bool new_cluster_wait_if_standby(const UpgradeState *upgrade);
extern bool new_cluster_analyze(const UpgradeState *upgrade);
extern void report_all_outdated_extensions(const UpgradeState *upgrade);

/* old_cluster.c */
extern bool cluster_change_state(PGconn *leader, const char *sql);
pg_nodiscard extern bool cluster_revert_demotion(PGconn *leader, int64 turn);
pg_nodiscard extern bool old_cluster_promote_after_loss(const UpgradeState *upgrade);

/* precheck_catalogs.c */
extern void upgrade_check_databases(UpgradeEnv *env);
extern void upgrade_check_wait_for_standby(UpgradeEnv *env);

/* precheck_trial_start.c */
extern bool upgrade_check_preload_libraries(UpgradeEnv *env, const char *directory);
extern void upgrade_check_server_starts(UpgradeEnv *env, const char *directory, const char *sockets,
										const char *owner);

/* precheck_with_new_binaries.c */
extern bool upgrade_find_new_bindir(UpgradeEnv *env, const char *given);
extern void upgrade_run_prechecks_with_new_binaries(UpgradeEnv *env);

/* run_new_binaries.c */

/* What a program of the target version has reported. */
typedef struct CollectedErrors
{
	PQExpBuffer text;
	PQExpBuffer names;			/* names of rejected settings, as an SQL array literal */
	int			count;
} CollectedErrors;

/* Query for one row with the properties of the old cluster that the new data directory needs. */
extern const char initdb_params_sql[];
extern const char *new_version_initdb(const UpgradeEnv *env, const char *directory);
extern bool new_version_has_setting(const UpgradeEnv *env, const char *name);
extern char *pg_upgrade_run_collect_errors(const char *const *arguments, const char *directory,
										   const char *options);

/* run_pg_upgrade.c */
pg_nodiscard extern bool pg_upgrade_run_link_mode(const UpgradeState *upgrade);
extern void pg_upgrade_undo_unfinished(const UpgradeState *upgrade);
extern void copy_auth_include_files(const char *from, const char *to);
pg_nodiscard extern bool new_server_write_config(const UpgradeState *upgrade,
												 const char *directory);

/* settings_diff.c */
extern char *settings_snapshot_take(PGconn *conn);
extern void report_differing_settings(const char *old_snapshot, int old_version, PGconn *new,
									  int new_version);

/* system_service.c */
extern void upgrade_check_os_service_setup(UpgradeEnv *env);
extern bool service_check_stop_permission(UpgradeState *upgrade);
extern bool service_stop_old_server(const UpgradeState *upgrade);
extern bool service_start_old_server(const UpgradeState *upgrade);
extern bool service_switch_debian_config(UpgradeState *upgrade);
extern void service_restore_debian_config(UpgradeState *upgrade);
extern void service_print_unit_instructions(const UpgradeState *upgrade);

#endif							/* PGQ_UPGRADE_H */
