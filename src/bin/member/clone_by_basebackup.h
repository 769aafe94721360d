/*
 * clone_by_basebackup.h
 *	  Clone a member with pg_basebackup and configure the copy as a new member.
 */
#ifndef PGQ_CLONE_BY_BASEBACKUP_H
#define PGQ_CLONE_BY_BASEBACKUP_H

#include "bin/host/member_config_files.h"
#include "bin/host/local_server_control.h"
#include "bin/base/cli_common.h"
#include "bin/base/token.h"
#include "shared/copy_progress.h"

#define TABLESPACES_MAX 64
#define AUTO_CONF	"postgresql.auto.conf"

/* Turns a line that a package has generated into a comment. */
#define REPLACED_PREFIX "# replaced by pg_quorum join: "

#define LOCATION_COLUMNS \
	" current_setting('data_directory') AS directory, current_setting('config_file') AS config_file," \
	" current_setting('hba_file') AS hba_file, current_setting('ident_file') AS ident_file"
#define CONFIG_LOCATIONS_SQL "SELECT" LOCATION_COLUMNS

/*
 * Location of a tablespace on the leader and on this host.  "name" is NULL for a
 * --tablespace-mapping that matches none of the leader's tablespaces.
 */
typedef struct TablespaceMapping
{
	const char *name;
	const char *leader_path;	/* its directory on the leader */
	const char *local_path;		/* its directory on this host */
} TablespaceMapping;

/* Parameters and state for creating the data directory of a new member. */
typedef struct Clone
{
	LocalServer server;
	const char *name;			/* name of the new member */
	const char *host;			/* host name or address at which other members reach it */
	const char *address;		/* host:port of its quorum port */
	int			pg_port;
	const char *source_host;	/* the member that is cloned */
	const char *source_port;
	bool		(*is_source_lost) (void);	/* ends a copy that is silent; may be NULL */
	PGconn	   *source_conn;	/* our session on that member */
	PgqCopyProgress progress;	/* of the last base backup */
	const char *const *networks;	/* for pg_hba.conf: the --allow networks, then the members'
									 * hosts */
	int			network_count;	/* number of --allow entries in "networks" */
	int			member_count;	/* number of member hosts in "networks"; they are added to
								 * pg_hba.conf unless that file was copied from a current member */
	unsigned int leader_mode;	/* the leader's data_directory_mode */
	const char *leader_directory;	/* the leader's data_directory */
	const char *leader_cert_file;	/* its ssl_cert_file */
	const char *leader_key_file;	/* its ssl_key_file */
	const char *leader_files[CONFIG_FILES];	/* its config_file, hba_file and ident_file */
	const char *leader_library_path;	/* its dynamic_library_path */
	bool		leader_has_ssl;
	const char *wal_directory;	/* NULL = pg_wal is inside the data directory */
	TablespaceMapping tablespaces[TABLESPACES_MAX];
	int			tablespace_count;
	ForwardedOptions basebackup_options;	/* passed through to pg_basebackup */
	bool		disk_full;		/* the last base backup failed because a disk on this host was
								 * full */
	bool		restored;		/* --restored: a backup tool has filled the data directory */
	bool		stays_running;	/* a failed join must not stop the server */
	bool		is_unused[CONFIG_FILES];	/* the source starts from another file */
	const char *listen_addresses;	/* the leader's, translated to this host; NULL if impossible */
	Settings	leader_settings;	/* the leader's values of settings that all members must
									 * share */
	Settings	extra;			/* settings given with --set */
} Clone;

extern bool clone_adopt_restored_backup(const Clone *clone, PGconn *leader);

extern bool clone_create_standby_from_base_backup(Clone *clone, const Token *token);

extern bool clone_write_config_and_credentials(const Clone *clone, const Token *token);
extern void clone_remove_join_marker(const Clone *clone);

extern char *leader_settings_sql(void);
extern bool clone_read_leader_settings(Clone *clone, PGconn *leader);
extern bool clone_find_unused_files(Clone *clone, PGconn *source);

/* ---- clone_directory.c ---- */

extern char *path_in_data_directory(const Clone *clone, const char *name);
extern void write_join_marker(const Clone *clone);
extern char *read_settings_from_marker(const Clone *clone);
extern bool clone_has_join_marker(const Clone *clone);
extern bool clone_is_existing_standby(const Clone *clone);
extern void clone_set_aside_file(const char *path);

/* ---- join_rollback.c ---- */

extern void join_rollback_save(const Clone *clone, const char *path);

/* ---- leader_rules.c ---- */

extern bool leader_rules_differ(const Clone *clone, ConfigFile file);
extern void leader_rules_write(const Clone *clone, ConfigFile file, const char *path);

/* ---- leader_config.c ---- */

extern const char leader_config_sql[];
extern bool leader_config_read(PGconn *conn);
extern void leader_config_locate(Clone *clone, PGconn *conn);
extern bool leader_config_check(const Clone *clone, Settings *inherited);
extern void leader_config_find_differences_as_leader(const Clone *clone, Settings *differing);
extern bool leader_config_write_settings(const Clone *clone, Settings *settings);
extern void leader_config_print_differences(const Clone *clone);
extern const char *leader_config_rules(const char *source);
extern bool clone_requires_included_file(const char *directive);
extern bool clone_config_sets(const Clone *clone, const char *name);
extern const char *clone_host_setting(const Clone *clone, const char *name);

/* ---- join_tls_files.c ---- */

extern void clone_remove_source_keys(const Clone *clone);
extern void clone_install_tls_files(const Clone *clone, Settings *settings);
extern char *clone_find_tls_error(const Clone *clone);

#endif							/* PGQ_CLONE_BY_BASEBACKUP_H */
