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
extern char *leader_conninfo(const Common *common, int *code);

/*
 * The same for what changes all members: where the leader does not know the user, who is a
 * superuser on the member in -D, that one vouches for him in the sessions of the functions below.
 */
extern char *leader_conninfo_to_change(const Common *common, int *code);

/*
 * A command is typed without -D by the owner of a server on this host, as hints have it: then the
 * server at the socket is meant.  Its directory says how the others are reached.
 */
extern const Common *at_home(const Common *common);

/* The same for one member that is no leader. */
extern char *standby_conninfo(const Common *common, const char *name, int *code);

/* With -D and -U: does the socket there refuse that role? */
extern bool role_needs_network(const Common *common);

/*
 * A session there, for the functions of the extension: one in a database of somebody else's, who
 * could have made functions of these names, is refused.  NULL with a message and the exit code.
 */
extern PGconn *leader_connect(const Common *common, int *code);

/* Do clients write to another cluster, which this one follows?  NULL: it does not say. */
extern const char *leader_standby_cluster(PGconn *conn);

/* One statement of a change in that session; NULL with a message. */
extern PGresult *leader_change(PGconn *leader, const char *sql, int count,
							   const char *const *values, int timeout_ms);

/*
 * What a session is told at its start outranks what the owner of a database has set for it:
 * functions of his own, another role, or no time for any statement.
 */
#define OPTIONS_FOR_DATABASES \
"-c search_path= -c role=none -c statement_timeout=0 -c lock_timeout=2s" \
" -c idle_in_transaction_session_timeout=0 -c default_transaction_read_only=off" \
" -c default_transaction_isolation=read\\ committed -c standard_conforming_strings=on" \
" -c client_min_messages=warning"

/*
 * delegated_session.c: runs a program of PostgreSQL that connects to such databases; run: run_program() or
 * the like.
 */
typedef bool (*OnLine) (const char *line, void *arg);
extern bool run_in_databases(const char *const *arguments, const char *options,
							 bool (*run) (const char *const *, OnLine, void *),
							 OnLine on_line, void *arg);

/*
 * A session in another database of that connection string, which may be somebody else's: nothing
 * there has a name that is found without its schema.  NULL with a warning.
 */
extern PGconn *leader_database(const char *conninfo, const char *database, int timeout_ms);

/* ... with more options than those. */
extern PGconn *leader_database_with(const char *conninfo, const char *database,
									const char *options, int timeout_ms);

/* ---- member_values.c ---------------------------------------------------- */

/* Rows with name, member, value and state, of each member. */
typedef struct Answers
{
	PGresult   *rows[MEMBERS_MAX];	/* NULL = it does not answer */
	bool		late[MEMBERS_MAX];	/* its rows are those of another member, with its own states */
} Answers;

typedef struct CommonQuestion
{
	const char *of_own;			/* reads the tables of the member */
	const char *of_given;		/* reads "common (name, member, value)": for a late member */
} CommonQuestion;

/*
 * Asked again for up to wait_ms, until no member that answers differs.  For one whose replay is
 * held up it waits longer; a row that has not come there is in the state "behind".
 */
extern void answers_take(const Survey *survey, const CommonQuestion *question, int wait_ms,
						 Answers *answers);

/* A warning for each member that has not answered or is behind; false if one is behind. */
extern bool answers_tell_missing(const Survey *survey, const Answers *answers);

/* Those of the leader, if it answers; NULL = nobody does. */
extern const PGresult *answers_newest(const Survey *survey, const Answers *answers);

/* The members for which that row is in this state, with commas; NULL = none. */
extern char *answers_members_in(const Survey *survey, const Answers *answers, const PGresult *rows,
								int row, const char *state);

/* The first state of that row that begins so; NULL = none. */
extern const char *answers_state(const Survey *survey, const Answers *answers, const PGresult *rows,
								 int row, const char *begin);

/*
 * Every member, or the named one, tries it by that statement, which fails when it cannot.  False
 * with a message that names the first one.  Members that do not answer are no reason to refuse.
 */
extern bool try_on_members(const Survey *survey, const char *only, const char *sql, int count,
						   const char *const *values);

/* ---- restart_progress.c ---------------------------------------------------------- */

typedef struct Restart
{
	const char *names[MEMBERS_MAX];
	int			count;
	int			seconds;		/* that each may take; 0 = default of the server */
} Restart;

/* Those for which a restart has something new; says what.  False with a message. */
extern bool restart_add_pending(Restart *restart, const Survey *survey);

/* Without a question.  Ends with the plan, or when the user does not want to see more of it. */
extern int	restart_run(const Common *common, const Survey *survey, const Restart *restart);

/* The same for those with something new, and once more for who has something new behind it. */
extern int	restart_run_pending(const Common *common, const Survey *survey, const Restart *restart);

/* The last plan.  with_end: waits for its end. */
extern int	restart_follow(const Survey *survey, bool with_end);

/* If one is under way.  *survey is a new one then.  EXIT_INTERRUPTED: the user does not wait. */
extern int	restart_let_end(Survey **survey);

/* ---- extension_update.c ---------------------------------------------------------- */

/* Are the SQL objects of a release that has no rolling restart? */
extern bool upgrade_is_due(const Survey *survey);

/* Then each member hands over once.  The exit code. */
extern int	upgrade_members(const Common *common, const Survey *survey);

/*
 * ALTER EXTENSION … UPDATE in each database that needs it, when every member has the release.
 * some: only these were to restart, so others may have another one.
 */
extern int	upgrade_objects(const Common *common, const Survey *survey, bool some);

#endif							/* PGQ_LEADER_H */
