/*
 * member_config_files.h
 *	  Write a member's configuration files, password file, pg_hba.conf rules and log settings.
 */
#ifndef PGQ_MEMBER_CONFIG_FILES_H
#define PGQ_MEMBER_CONFIG_FILES_H

#include "bin/base/cli_common.h"
#include "bin/base/file_io.h"
#include "bin/host/local_server_control.h"
#include "shared/key_directory.h"
#include "shared/member_rules.h"
#include "shared/member_settings.h"

/* ---- member_config_files.c ---------------------------------------------------------- */

#define MINIMAL_HBA_RULES	"local all all peer\nlocal replication all peer\n"

/* The file with the leader's settings, which postgresql.conf of a joined member may include. */
#define INHERITED_CONF	"postgresql.inherited.conf"

#define SETTINGS_MAX	512	/* enough for a complete postgresql.conf */

/* A list of configuration settings, as name/value pairs.  The strings are not copied. */
typedef struct Settings
{
	const char *names[SETTINGS_MAX];
	const char *values[SETTINGS_MAX];
	int			count;
} Settings;

extern void settings_add(Settings *settings, const char *name, const char *value);
extern void settings_put(Settings *settings, const char *name, const char *value);
extern const char *settings_get(const Settings *settings, const char *name);
extern void settings_add_from_assignment(Settings *settings, const char *assignment);
extern void settings_add_from_file_text(Settings *settings, char *text, const char *path);
extern Settings settings_without_overridden(const Settings *settings);
extern void settings_warn_about_unknown(const Settings *settings, PGconn *conn);
extern bool option_add_setting(const Option *option, char *value);
extern bool option_set_restore_command(const Option *option, char *value);
extern bool option_set_http_address(const Option *option, char *value);

extern bool check_no_newline(const char *what, const char *value);

extern char *conf_text_without_settings(const char *text, const char *const *names);
extern char *conf_text_with_settings(const char *old, const Settings *settings);
extern void conf_append_line(PQExpBuffer text, const char *name, const char *value,
							 const char *newline);
extern void conf_update_file(const char *path, const char *const *drop, const Settings *settings);

extern char *conf_inherited_path(const LocalServer *server);
extern void conf_create_missing_files(const char *directory);
extern void conf_write_for_private_server(const char *directory, const char *socket_dir,
										  Settings *settings);

extern bool directory_is_empty(const char *path);

/* ---- member_password_file.c ----------------------------------------------------- */

extern char *random_hex(int bytes);
extern char *passfile_locate(const char *directory);
extern char *passfile_read_password(const char *directory, const char *user);
extern void passfile_write(const char *directory, const char *name, const char *user,
						   const char *password);

/* ---- member_access_rules.c ------------------------------------------------------ */

extern char *read_database_list(const char *directory);
extern int	read_member_addresses(const char *directory, char **hosts, char **ports);

extern bool hba_prepend_member_rules(const char *path, const char *rules);
extern void hba_reject_members_without_tls(const char *path);
extern bool hba_allow_members(const char *path, const char *user, const char *dbname,
							  const char *const *networks, int count);

extern void hba_add_peer_map_for_os_user(const char *directory, const char *role);

/* ---- log_location.c ------------------------------------------------------------- */

extern char *log_path_of_postmaster(pid_t postmaster);

extern char *log_prepare_pg_ctl_log_path(const LocalServer *server);

extern void log_add_collector_settings(const LocalServer *server, Settings *settings);

/* ---- disk_full_hint.c --------------------------------------------------------- */

extern void warn_if_down_with_full_disk(const char *directory);

#endif							/* PGQ_MEMBER_CONFIG_FILES_H */
