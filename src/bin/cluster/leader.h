/*
 * leader.h
 *	  The leader of a cluster, and what is done with all members through it.
 */
#ifndef PGQ_LEADER_H
#define PGQ_LEADER_H

#include "survey.h"

/* ---- leader.c ----------------------------------------------------------- */

/*
 * A connection string with all members, the leader first, which finds the next one after a
 * failover, too.  A password is in the environment, not in it.  NULL with a message and the exit
 * code.
 */
extern char *leader_conninfo(const CommonOptions *common, int *code);

/*
 * The same for what changes all members: where the leader does not know the user, who is a
 * superuser on the member in -D, that one vouches for him in the sessions of the functions below.
 */
extern char *leader_admin_conninfo(const CommonOptions *common, int *code);

/*
 * A command is typed without -D by the owner of a server on this host, as hints have it: then the
 * server at the socket is meant.  Its directory says how the others are reached.
 */
extern const CommonOptions *default_to_local_server(const CommonOptions *common);

/* The same for one member that is no leader. */
extern char *standby_conninfo(const CommonOptions *common, const char *name, int *code);

/* With -D and -U: does the socket there refuse that role? */
extern bool role_needs_tcp_connection(const CommonOptions *common);

/*
 * A session there, for the functions of the extension: one in a database of somebody else's, who
 * could have made functions of these names, is refused.  NULL with a message and the exit code.
 */
extern PGconn *leader_connect(const CommonOptions *common, int *code);

/* Do clients write to another cluster, which this one follows?  NULL: it does not say. */
extern const char *query_is_standby_cluster(PGconn *conn);

/* One statement of a change in that session; NULL with a message. */
extern PGresult *leader_execute_change(PGconn *leader, const char *sql, int count,
							   const char *const *values, int timeout_ms);

/*
 * What a session is told at its start outranks what the owner of a database has set for it:
 * functions of his own, another role, or no time for any statement.
 */
#define SAFE_SESSION_OPTIONS \
"-c search_path= -c role=none -c statement_timeout=0 -c lock_timeout=2s" \
" -c idle_in_transaction_session_timeout=0 -c default_transaction_read_only=off" \
" -c default_transaction_isolation=read\\ committed -c standard_conforming_strings=on" \
" -c client_min_messages=warning"

/*
 * delegated_session.c: runs a program of PostgreSQL that connects to such databases; run: run_program() or
 * the like.
 */
typedef bool (*LineCallback) (const char *line, void *arg);
extern bool run_client_with_safe_options(const char *const *arguments, const char *options,
							 bool (*run) (const char *const *, LineCallback, void *),
							 LineCallback on_line, void *arg);

/*
 * A session in another database of that connection string, which may be somebody else's: nothing
 * there has a name that is found without its schema.  NULL with a warning.
 */
extern PGconn *leader_connect_database(const char *conninfo, const char *database, int timeout_ms);

/* ... with more options than those. */
extern PGconn *leader_connect_database_with_options(const char *conninfo, const char *database,
									const char *options, int timeout_ms);

#endif							/* PGQ_LEADER_H */
