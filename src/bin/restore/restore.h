/*
 * restore.h
 *	  State and functions shared by the files of "pg_quorum restore".
 */
#ifndef PGQ_RESTORE_H
#define PGQ_RESTORE_H

#include "archive_scan.h"
#include "bin/host/setup.h"
#include "net/forming_marker.h"

/*
 * Marker file in the data directory for a restore that has started but not finished.
 *
 * The first line describes the recovery target.  NAME=VALUE lines follow: the recovery target
 * settings as they were before we changed them (a later run may request a different target),
 * restore_command, and the original max_logical_replication_workers.
 */
#define RESTORE_MARKER_FILE PGQ_RESTORING_MARKER_FILE

#define AUTO_CONF "postgresql.auto.conf"

typedef struct Restore
{
	Setup		setup;
	CommonOptions common;
	const char *backup_command;	/* --command, which restores the backup; NULL = already restored */
	const char *restore_command;	/* --from; NULL = take it from the configuration */
	Settings	requested_target;	/* recovery target settings from options and --set */
	bool		exclusive;		/* --exclusive was given */
	RecoveryTarget target;
	char	   *target_description;	/* the target as text, for messages and the marker file */
	bool		dry_run;
	bool		no_archive;		/* --no-archive: the original cluster is still running */
	bool		allow_missing_wal;	/* --without-missing-wal: recovery may end at a gap in the
									 * archive */
	const char *original_logical_workers;	/* value of LOGICAL_WORKERS_GUC before we set it to 0 */
	char	   *marker;			/* contents of RESTORE_MARKER_FILE from an earlier run, or NULL */
	bool		target_changed;	/* the earlier run had a different recovery target */
} Restore;

extern char *restore_path(const Restore *restore, const char *name);

extern bool restore_add_target_option(Restore *restore, const char *setting, const char *value);

extern bool restore_option_add_setting(const Option *option, char *value);

extern const char *restore_get_configured_setting(const Restore *restore, const char *setting);

extern const char *restore_get_original_setting(const Restore *restore, const char *setting);

extern const char *restore_get_effective_setting(const Restore *restore, const char *setting);

extern bool restore_resolve_target(Restore *restore);

extern bool restore_resolve_target_time(Restore *restore);

extern void restore_write_marker(const Restore *restore);

/* ---- run_recovery.c ---------------------------------------------------------- */

extern bool restore_start_and_recover_to_primary(const Restore *restore);

extern char *restore_wrap_command_to_pause_at_wal_gap(const char *from);

extern void restore_print_archive_problems(const Restore *restore, const ArchiveScanResult *found);

extern void restore_print_excluded_commit_hints(const ArchiveScanResult *found);

extern bool restore_confirm_ambiguous_time(const Restore *restore, const ArchiveScanResult *found);

extern bool restore_confirm_missing_wal(const Restore *restore, const ArchiveScanResult *found);

/* ---- restored_config.c ------------------------------------------------------ */

extern char *restore_get_corrected_listen_addresses(const char *configured, const char *host);

/* ---- isolate_from_original.c ----------------------------------------------------------- */

/*
 * Setting that we change to 0 during recovery.  This keeps the restored subscriptions from
 * consuming their publishers' changes, even if the server is promoted while "pg_quorum restore" is
 * not running.
 */
#define LOGICAL_WORKERS_GUC "max_logical_replication_workers"

extern bool restore_confirm_replacing_cluster(const Restore *restore);

extern PGconn *restore_connect(const Restore *restore, const char *hint);

extern bool restore_server_accepts_writes(const Restore *restore);

extern Settings restore_setting_overrides(const Restore *restore);

extern void restore_apply_no_archive_settings(const Restore *restore, Settings *settings);
extern bool restore_disable_or_confirm_subscriptions(const Restore *restore);

extern bool restore_override_cluster_settings(const Restore *restore);

/* ---- restored_config.c ---------------------------------------------------------- */

extern bool restore_find_extension_database(Restore *restore);

extern void restore_release_target_config(const Restore *restore, const Settings *overrides);

#endif							/* PGQ_RESTORE_H */
