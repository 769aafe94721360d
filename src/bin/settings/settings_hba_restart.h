/*
 * settings_hba_restart.h
 *	  Declarations shared by the subcommands settings, hba, restart, rotate and encrypt.
 */
#ifndef PGQ_SETTINGS_HBA_RESTART_H
#define PGQ_SETTINGS_HBA_RESTART_H

#include "bin/cluster/leader_connection.h"

/* ---- query_member_settings.c ---------------------------------------------------- */

#define APPLY_TIMEOUT_MS	5000	/* how long to wait for the members to apply a change */

/*
 * The state of the cluster-wide settings or pg_hba.conf rules on each member.  The arrays are
 * indexed like Survey.members.  Each result has the columns name, member, value and state.
 */
typedef struct MemberValues
{
	PGresult   *rows[MEMBERS_MAX];	/* NULL if the member did not respond */

	/*
	 * true for a delayed standby; its own tables are outdated, so it reports on the rows of another
	 * member, normally the leader
	 */
	bool		delayed[MEMBERS_MAX];
} MemberValues;

/* The queries with which member_settings_poll_until_converged() fills a MemberValues. */
typedef struct MemberValuesQuery
{
	const char *table_sql;		/* for normal members: reads the member's own tables */
	const char *delayed_sql;	/* for delayed standbys: reads the current rows from the CTE "common
								 * (name, member, value)", which the caller supplies */
	const char *next_sql;		/* what the caller runs after a change, or NULL; it is sent along */
} MemberValuesQuery;

extern void member_settings_poll_until_converged(const Survey *survey,
												 const MemberValuesQuery *queries, int wait_ms,
												 MemberValues *states);

extern bool member_settings_warn_silent_or_lagging(const Survey *survey,
												   const MemberValues *states);

extern const PGresult *member_settings_reference_rows(const Survey *survey,
													  const MemberValues *states);

extern char *member_settings_list_members_in_state(const Survey *survey, const MemberValues *states,
												   const PGresult *rows, int row,
												   const char *state);

extern const char *member_settings_find_state_by_prefix(const Survey *survey,
														const MemberValues *states,
														const PGresult *rows, int row,
														const char *prefix);

extern char *build_array_literal(const char *const *values, int count);

extern char *read_input_file_or_exit(const char *path);

extern int	change_timeout_ms(const Survey *survey);

extern bool validate_on_members(const Survey *survey, const char *only, const char *sql, int count,
								const char *const *values);

/* ---- cmd_rotate.c --------------------------------------------------------------- */

#define ROTATION_WAIT_SECONDS	15	/* default for how long to wait for the nodes in each step */

extern bool cluster_is_encrypted(const Survey *survey);

extern bool rotation_wait_for_previous(const CommonOptions *common, Survey **survey, int seconds);

extern int	rotation_complete(const CommonOptions *common, Survey **survey, int step, int seconds);

extern int	rotation_complete_if_begun(const CommonOptions *common, Survey **survey, int seconds,
									   bool *begun);

/* ---- run_rolling_restart.c ---------------------------------------------------------- */

/* The members to include in a rolling restart. */
typedef struct RestartRequest
{
	const char *names[MEMBERS_MAX];
	int			count;
	int			seconds;		/* timeout per member; 0 = five minutes */
} RestartRequest;

extern bool restart_add_pending_members(RestartRequest *restart, const Survey *survey);

extern bool restart_require_supported_releases(const Survey *survey);

extern int	restart_start_and_wait(const CommonOptions *common, const Survey *survey,
								   const RestartRequest *restart);

extern int	restart_requested_then_still_pending(const CommonOptions *common, const Survey *survey,
												 const RestartRequest *restart);

extern int	restart_show_progress(const Survey *survey, bool wait_for_end);

extern int	restart_wait_for_running_plan(Survey **survey);

#endif							/* PGQ_SETTINGS_HBA_RESTART_H */
