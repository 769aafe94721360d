/*
 * delegated_session.h
 *	  The server on this host vouches for its superuser on the leader, which does not know him.
 */
#ifndef PGQ_DELEGATED_SESSION_H
#define PGQ_DELEGATED_SESSION_H

#include "survey.h"

/*
 * A way to a leader: conninfo as the role of the members, whose password that is, or NULL; server
 * has the socket here.  Returns the first session; NULL = it does not vouch, or is not heard.
 */
extern PGconn *delegated_session_init(const CommonOptions *common, char *conninfo, const char *password,
							 char *server);

/* One session, on whatever way.  An option counts more than what the environment has. */
extern PGconn *delegated_session_connect(const char *conninfo, const char *options);

/*
 * The same for a database that is not the members' own.  pg_hba.conf mostly lets their role into
 * that one only: then a common rule does more, until this command ends.
 */
extern PGconn *delegated_session_connect_database(const char *conninfo, const char *options);

/*
 * A role by default may be all that makes a user a superuser there.  Named at the start of a
 * session it allows the options of one, and counts more than what the owner of a database has set.
 */
extern const char *get_role_startup_option(const char *conninfo);

#endif							/* PGQ_DELEGATED_SESSION_H */
