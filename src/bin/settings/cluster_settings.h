/*
 * cluster_settings.h
 *	  Shared code of the subcommands that change all members.
 */
#ifndef PGQ_CLUSTER_SETTINGS_H
#define PGQ_CLUSTER_SETTINGS_H

#include "bin/cluster/leader.h"

/* ---- member_values.c ---------------------------------------------------- */

/* Rows with name, member, value and state, of each member. */
typedef struct MemberValues
{
	PGresult   *rows[MEMBERS_MAX];	/* NULL = it does not answer */
	bool		delayed[MEMBERS_MAX];	/* its rows are those of another member, with its own states */
} MemberValues;

typedef struct MemberValuesQuery
{
	const char *table_sql;			/* reads the tables of the member */
	const char *delayed_sql;		/* reads "common (name, member, value)": for a late member */
} MemberValuesQuery;

/*
 * Asked again for up to wait_ms, until no member that answers differs.  For one whose replay is
 * held up it waits longer; a row that has not come there is in the state "behind".
 */
extern void member_values_collect(const Survey *survey, const MemberValuesQuery *queries, int wait_ms,
						 MemberValues *states);

/* A warning for each member that has not answered or is behind; false if one is behind. */
extern bool member_values_warn_missing(const Survey *survey, const MemberValues *states);

/* Those of the leader, if it answers; NULL = nobody does. */
extern const PGresult *member_values_reference_rows(const Survey *survey, const MemberValues *states);

/* The members for which that row is in this state, with commas; NULL = none. */
extern char *member_values_names_in_state(const Survey *survey, const MemberValues *states, const PGresult *rows,
								int row, const char *state);

/* The first state of that row that begins so; NULL = none. */
extern const char *member_values_find_state(const Survey *survey, const MemberValues *states, const PGresult *rows,
								 int row, const char *prefix);

/*
 * Every member, or the named one, tries it by that statement, which fails when it cannot.  False
 * with a message that names the first one.  Members that do not answer are no reason to refuse.
 */
extern bool validate_on_members(const Survey *survey, const char *only, const char *sql, int count,
						   const char *const *values);

/* ---- restart_progress.c ---------------------------------------------------------- */

typedef struct RestartRequest
{
	const char *names[MEMBERS_MAX];
	int			count;
	int			seconds;		/* that each may take; 0 = default of the server */
} RestartRequest;

/* Those for which a restart has something new; says what.  False with a message. */
extern bool restart_add_pending_members(RestartRequest *restart, const Survey *survey);

/* Without a question.  Ends with the plan, or when the user does not want to see more of it. */
extern int	restart_start_and_wait(const CommonOptions *common, const Survey *survey, const RestartRequest *restart);

/* The same for those with something new, and once more for who has something new behind it. */
extern int	restart_pending_and_recheck(const CommonOptions *common, const Survey *survey, const RestartRequest *restart);

/* The last plan.  with_end: waits for its end. */
extern int	restart_show_progress(const Survey *survey, bool wait_for_end);

/* If one is under way.  *survey is a new one then.  EXIT_INTERRUPTED: the user does not wait. */
extern int	restart_wait_for_running_plan(Survey **survey);

#endif							/* PGQ_CLUSTER_SETTINGS_H */
