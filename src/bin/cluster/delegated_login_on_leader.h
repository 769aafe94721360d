/*
 * delegated_login_on_leader.h
 *	  Open a superuser session on the leader, authenticated by the local server.
 */
#ifndef PGQ_DELEGATED_LOGIN_ON_LEADER_H
#define PGQ_DELEGATED_LOGIN_ON_LEADER_H

#include "member_survey.h"

extern char *delegated_auth_fetch_proof(const char *server, int wait_ms);

extern PGconn *delegated_auth_register_and_connect(const CommonOptions *common, char *conninfo,
												   const char *password, char *server);

extern PGconn *delegated_session_connect_adding_hba_rule(const char *conninfo, const char *options);

extern const char *get_role_startup_option(const char *conninfo);

#endif							/* PGQ_DELEGATED_LOGIN_ON_LEADER_H */
