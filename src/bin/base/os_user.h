/*
 * os_user.h
 *	  Switch from root to the operating system user that owns a server or a witness.
 */
#ifndef PGQ_OS_USER_H
#define PGQ_OS_USER_H

#include "cli_common.h"

#include <pwd.h>

extern int	open_checking_links(const char *path, int flags);
extern FILE *fopen_checking_links(const char *path);
extern int	open_parent_directory(const char *path, const char **name);
extern const struct passwd *find_directory_owner_or_exit(const char *subcommand,
														 const char *directory);
extern const struct passwd *find_socket_owner(const char *host, const char *port);
extern bool is_pgdata_owner(void);
extern void switch_to_user(const struct passwd *user);
extern void switch_effective_user(const struct passwd *user);

#endif							/* PGQ_OS_USER_H */
