/*
 * member_files.h
 *	  What is written into a data directory: configuration, secrets, access rules, logs.
 */
#ifndef PGQ_DATADIR_H
#define PGQ_DATADIR_H

#include "bin/base/command.h"
#include "bin/base/file_io.h"
#include "bin/host/local.h"

/* ---- member_files.c ---------------------------------------------------------- */

#define SECRET_FILE "pg_quorum.secret"
#define PASSWORD_FILE "pg_quorum.pgpass"
#define REPLICATION_ROLE "quorum_replicator"	/* whose password that is */

/* As which members log in with the session of a client: src/features/settings/settings.h */
#define PROXY_ROLE "quorum_members_log_in_by_this_name_with_the_session_of_a_client"

/* A list of settings to be written. */
typedef struct Settings
{
	const char *names[64];
	const char *values[64];
	int			count;
} Settings;

extern void settings_add(Settings *settings, const char *name, const char *value);
/* name=value, as given on the command line; exits when it is not. */
extern void settings_parse(Settings *settings, const char *assignment);
/* The options --set and --http. */
extern bool option_add_setting(const Option *option, char *value);
extern bool option_set_http_address(const Option *option, char *value);

/* False with a message when it has a line break, which no file of a server can hold. */
extern bool check_no_newline(const char *what, const char *value);

/* Lines of a configuration file that set one of the names go away. */
extern char *conf_remove_settings(const char *text, const char *const *names);
extern void conf_append_settings(PQExpBuffer text, const Settings *settings);
/* file_read, conf_remove_settings, conf_append_settings, file_write. */
extern void conf_update_file(const char *path, const char *const *drop, const Settings *settings);

/* Write the files without which no server starts, as far as they are not there. */
extern void conf_create_missing_files(const char *directory);

extern char *random_hex(int bytes);
extern bool directory_is_empty(const char *path);	/* or does not exist */

/* What listen_addresses must be so that others reach the host; NULL when what it is will do. */
extern const char *needed_listen_addresses(const char *host, const char *current);

/* Password of the role in the password file of a data directory; NULL = none. */
extern char *passfile_read_password(const char *directory, const char *user);
extern void passfile_write(const char *directory, const char *user, const char *password);

/* Where to ask a member, a line each: "postgres" unless it is gone, then others that it has noted. */
extern char *read_database_list(const char *directory);

/*
 * Lines for pg_hba.conf that let the role in from there, and members with sessions of clients,
 * before all others.
 */
extern bool hba_allow_members(const char *path, const char *user, const char *dbname,
					  const char *const *networks, int count);

/* Let the user who runs this become a role with another name, through the socket. */
extern void hba_allow_owner(const char *directory, const char *role);

/* ---- log_location.c ------------------------------------------------------------- */

/* What pg_ctl gets as the log. */
extern char *log_prepare_startup_file(const LocalServer *server);

/* --log names a directory: PostgreSQL has a file there for each day of the week. */
extern void log_add_collector_settings(const LocalServer *server, Settings *settings);

/* ---- disk_full_hint.c --------------------------------------------------------- */

/* Of the server in this directory, which may be NULL: a warning if a full disk keeps it down. */
extern void warn_if_disk_full(const char *directory);

#endif							/* PGQ_DATADIR_H */
