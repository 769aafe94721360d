/*
 * cluster_settings.h
 *	  Shared code of the subcommands that change all members.
 */
#ifndef PGQ_CLUSTER_SETTINGS_H
#define PGQ_CLUSTER_SETTINGS_H

#include "bin/cluster/leader.h"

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
extern int	restart_run(const CommonOptions *common, const Survey *survey, const Restart *restart);

/* The same for those with something new, and once more for who has something new behind it. */
extern int	restart_run_pending(const CommonOptions *common, const Survey *survey, const Restart *restart);

/* The last plan.  with_end: waits for its end. */
extern int	restart_follow(const Survey *survey, bool with_end);

/* If one is under way.  *survey is a new one then.  EXIT_INTERRUPTED: the user does not wait. */
extern int	restart_let_end(Survey **survey);

#endif							/* PGQ_CLUSTER_SETTINGS_H */
