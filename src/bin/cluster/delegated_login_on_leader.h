/*
 * delegated_login_on_leader.h
 *	  Open a superuser session on the leader, authenticated by the local server.
 */
#ifndef PGQ_DELEGATED_LOGIN_ON_LEADER_H
#define PGQ_DELEGATED_LOGIN_ON_LEADER_H

#include "member_survey.h"

#define RETRY_INTERVAL_MS		100
#define CONNECT_TIMEOUT_MS		5000	/* time for a new pg_hba.conf rule to take effect */

/*
 * What we need to open a superuser session on a cluster's leader without that user's password.  We
 * log in there as the replication role ("conninfo", "password"), and present a single-use proof
 * that the local server ("local_conninfo") issues to its own superusers.
 */
typedef struct Delegation
{
	char	   *conninfo;
	char	   *local_conninfo;
	const char *password;
	CommonOptions common;
} Delegation;

/* One entry per cluster; a major upgrade works with two clusters. */
extern Delegation delegations[2];

extern char *delegated_auth_fetch_proof(const char *server, int wait_ms);

extern PGconn *delegated_auth_register_and_connect(const CommonOptions *common, char *conninfo,
												   const char *password, char *server);

extern const Delegation *find_delegation(const char *conninfo);

extern PGconn *delegated_session_connect(const char *conninfo, const char *options);

extern const char *get_role_startup_option(const char *conninfo);

#endif							/* PGQ_DELEGATED_LOGIN_ON_LEADER_H */
