/*
 * local_login.h
 *	  Choose the address at which a role can log in to the server of a data directory.
 */
#ifndef PGQ_LOCAL_LOGIN_H
#define PGQ_LOCAL_LOGIN_H

#include "bin/host/local_server_control.h"

extern char *local_login_host(const char *directory, const char *role, const char *dbname,
							  char **port);
extern bool local_login_needs_tcp(const char *directory, const char *role, const char *dbname);
extern bool local_login_set_options(CommonOptions *common, const char *directory);
extern char *local_login_member_host(const char *address, bool *is_own);

#endif							/* PGQ_LOCAL_LOGIN_H */
