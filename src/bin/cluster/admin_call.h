/*
 * admin_call.h
 *	  What the subcommands that change a cluster share.
 */
#ifndef PGQ_ADMIN_CALL_H
#define PGQ_ADMIN_CALL_H

#include "bin/base/command.h"
#include "bin/cluster/survey.h"

/* ---- pgbouncer_pause.c ----------------------------------------------------------- */

#define PGBOUNCERS_MAX 16

/*
 * consoles: connection strings of the admin consoles.  Each pgbouncer has to reach the leader in a
 * way that can be tried from here, with the role of that connection.  False: an error was reported,
 * and nothing is stopped.
 *
 * leader NULL: with the role of the console.  False: an error was reported, and the others are
 * stopped.
 */
extern bool pgbouncer_pause_all(const char *const *consoles, int count, PGconn *leader);

/*
 * They go on as soon as their ways lead to a leader.  That happens also when this program ends
 * without a call, and after a limit.  False: one of them could not be told, which was reported.
 */
extern bool pgbouncer_resume_all(void);

/* ---- admin_call.c ------------------------------------------------------------ */

/* What such a subcommand was told. */
typedef struct AdminOptions
{
	CommonOptions		common;
	const char *argument;		/* name of a member; NULL = none */
	const char *to;				/* --to */
	const char *kind;			/* --kind */
	const char *address;		/* --address */
	const char *zone;			/* --zone */
	const char *site;			/* --site */
	bool		preferred;		/* --preferred */
	bool		not_preferred;	/* --no-preferred */
	int			seconds;		/* --for, --wait; 0 = default */
	const char *pause[PGBOUNCERS_MAX]; /* --pause */
	int			pause_count;
	bool		yes;
} AdminOptions;

/* Of a change of the members that asks a person, and takes its time. */
#define CHANGE_OPTIONS(admin) \
	COMMON_OPTIONS(&(admin)->common), \
	FLAG("yes", 'y', &(admin)->yes), \
	SECONDS("wait", 0, &(admin)->seconds)

/* The name of a member, which is not an option: the program ends when there is none. */
extern const char *admin_require_member_argument(int argc, char **argv);

/*
 * Calls a function of the extension.  Errors are reported, also that this release has
 * no such function.  *lost is set when the connection ended before the answer.
 */
extern PGresult *admin_call_function(PGconn *conn, const char *sql, int count, const char *const *values,
							int timeout_ms, bool *lost);

/*
 * A session that may call that function: the one that has answered, or that of the owner of the
 * server, who needs no password at its socket.  NULL with a message, which has what to type.
 */
extern PGconn *admin_get_privileged_session(const Survey *survey, const Member *member, const char *function,
							 const char *command);

/* The same for the result of a call that was made: result, or NULL. */
extern PGresult *admin_check_result(PGconn *conn, PGresult *result, bool *lost);

/*
 * Hands over, waits until the new leader serves, tells how long it took: name of the
 * new leader, NULL with a message.  seconds: 0 = the default.
 */
extern char *admin_switchover(const AdminOptions *admin, int seconds);

#endif							/* PGQ_ADMIN_CALL_H */
