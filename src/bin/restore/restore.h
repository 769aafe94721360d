/*
 * restore.h
 *	  What the parts of pg_quorum restore share.
 */
#ifndef PGQ_RESTORE_H
#define PGQ_RESTORE_H

#include "archive_end.h"
#include "bin/host/setup.h"

/*
 * An earlier run has begun.  First line: where it was to end.  Then target_settings, each
 * NAME=VALUE, as they were configured before: another run may ask for another target.  Then
 * restore_command.
 */
#define RESTORE_MARKER_FILE "pg_quorum.restoring"

#define AUTO_CONF "postgresql.auto.conf"

typedef struct Restore
{
	Setup		setup;
	CommonOptions		common;
	const char *backup_command;		/* restores the backup; NULL = that is done */
	const char *restore_command;			/* restore_command; NULL = as configured */
	Settings	requested_target;			/* for target_settings, by options and --set */
	bool		exclusive;		/* ... by --exclusive */
	RecoveryTarget		target;
	char	   *target_description;			/* the same for people */
	bool		dry_run;
	bool		no_archive;		/* the cluster that was backed up lives */
	bool		allow_missing_wal;	/* all that is before missing WAL will do */
	const char *original_logical_workers;		/* WORKERS as it was configured */
	char	   *marker;			/* of an earlier run that has begun with this directory, or NULL */
	bool		target_changed;			/* ... and was to end at another target */
} Restore;

/* A file in the data directory. */
extern char *restore_path(const Restore *restore, const char *name);

/* One of target_settings; false, with a message, when it cannot have that value. */
extern bool restore_add_target_option(Restore *restore, const char *setting, const char *value);

/* --set: a target is one wherever it comes from, and no member keeps it. */
extern void restore_add_set_option(Restore *restore, const char *assignment);

/* As the server will read it, with all files that are included; exits when they are wrong. */
extern const char *restore_get_configured_setting(const Restore *restore, const char *setting);

/* The same before an earlier run has written its own. */
extern const char *restore_get_original_setting(const Restore *restore, const char *setting);

/* What the restored server will have, with --set. */
extern const char *restore_get_effective_setting(const Restore *restore, const char *setting);

/* Target, until and turns; false with a message. */
extern bool restore_resolve_target(Restore *restore);

/* What a time means; false with a message. */
extern bool restore_resolve_target_time(Restore *restore);

extern void restore_write_marker(const Restore *restore);

/* ---- recover.c ---------------------------------------------------------- */

/*
 * Until the server is a primary.  False when it has ended, or would end where WAL is missing and
 * nobody wants that; with a message.
 */
extern bool restore_run_recovery(const Restore *restore);

/* For a recovery to the end of the archive: it waits where a segment is missing. */
extern char *restore_build_waiting_command(const char *from);

/* What would keep recovery from where it is to go. */
extern void restore_print_archive_problems(const Restore *restore, const ArchiveScanResult *found);

/* What it passes by. */
extern void restore_print_excluded_commits(const ArchiveScanResult *found);

/* Asks whether a time that occurs twice in the WAL means the first place. */
extern bool restore_confirm_ambiguous_time(const Restore *restore, const ArchiveScanResult *found);

/* Asks whether it may end at missing WAL. */
extern bool restore_confirm_missing_wal(const Restore *restore, const ArchiveScanResult *found);

/* ---- restored_config.c ------------------------------------------------------ */

/*
 * Without the addresses that this host has not got, and with `host` (NULL = not known) instead;
 * NULL: it has all of them.
 */
extern char *restore_fix_listen_addresses(const char *configured, const char *host);

/* ---- isolate.c ----------------------------------------------------------- */

/* Without these no subscription takes anything, also if the server goes on alone. */
#define LOGICAL_WORKERS_GUC "max_logical_replication_workers"

/* False: the old cluster may live, and would notice this one. */
extern bool restore_confirm_replacing_cluster(const Restore *restore);

/* A session on the restored server; NULL with a message and that hint. */
extern PGconn *restore_connect(const Restore *restore, const char *hint);

/* setup_takes_writes() in a session of its own. */
extern bool restore_server_accepts_writes(const Restore *restore);

/* What it has instead of what the members had in common; value NULL: nothing. */
extern Settings restore_setting_overrides(const Restore *restore);

/* With --no-archive: what it must not have of the old cluster, which runs. */
extern void restore_isolate_from_old_cluster(const Restore *restore, Settings *settings);
extern bool restore_disable_or_confirm_subscriptions(const Restore *restore);

/* What members have in common was restored, too: it would replace what this server was given. */
extern bool restore_override_cluster_settings(const Restore *restore);

/* ---- restored_config.c ---------------------------------------------------------- */

/* The database with the tables of the extension, if none was named; false with a message. */
extern bool restore_find_extension_database(Restore *restore);

/* Before the server is a member: it does not take what it has instead. */
extern void restore_remove_overridden_settings(const Restore *restore, const Settings *overrides);

#endif							/* PGQ_RESTORE_H */
