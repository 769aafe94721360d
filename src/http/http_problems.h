/*
 * http_problems.h
 *	  The kinds of problems that a cluster or a member can have.
 *
 * To add a kind, add a constant here and a row to the table in http_problems.c.
 */
#ifndef PGQ_HTTP_PROBLEMS_H
#define PGQ_HTTP_PROBLEMS_H

#include <stdbool.h>
#include <stddef.h>

#define HTTP_PROBLEM_SIZE	512
#define HTTP_HINT_SIZE		2048

typedef enum HttpProblemKind
{
	/* Problems of a member that others observe. */
	HTTP_PROBLEM_OUTDATED,
	HTTP_PROBLEM_UNREACHABLE,
	HTTP_PROBLEM_CUT_OFF,
	HTTP_PROBLEM_STATE_UNREADABLE,
	HTTP_PROBLEM_PORT_CLOSED,
	HTTP_PROBLEM_CATALOG_DAMAGE,
	HTTP_PROBLEM_SESSION_ERROR,
	HTTP_PROBLEM_LEADER_SILENT,
	HTTP_PROBLEM_NEEDED_LEADER_SILENT,
	HTTP_PROBLEM_MEMBER_SILENT,
	HTTP_PROBLEM_UNELECTABLE,
	HTTP_PROBLEM_NO_WAL,

	/* Problems that a member reports about itself, as the reason in quorum.status. */
	HTTP_PROBLEM_OTHER,
	HTTP_PROBLEM_REPLAY_STALLED,
	HTTP_PROBLEM_SLOW_FAILOVER,
	HTTP_PROBLEM_STALLED_FAILOVER,
	HTTP_PROBLEM_SLOW_RECEIVER,
	HTTP_PROBLEM_STARTING,
	HTTP_PROBLEM_ARCHIVE,
	HTTP_PROBLEM_DUPLICATE_ID,
	HTTP_PROBLEM_DISK_FULL,
	HTTP_PROBLEM_DAMAGE,
	HTTP_PROBLEM_PAGES_AHEAD,
	HTTP_PROBLEM_KEPT_COMMITS,
	HTTP_PROBLEM_COLLATION,
	HTTP_PROBLEM_LIMIT,
	HTTP_PROBLEM_UNFOLLOWABLE,
	HTTP_PROBLEM_LOST_SLOT,
	HTTP_PROBLEM_NO_WORKER_SLOT_BY_OPTION,	/* first, because its reason is the longer one */
	HTTP_PROBLEM_NO_WORKER_SLOT,
	HTTP_PROBLEM_FSYNC_OFF,
	HTTP_PROBLEM_HUNG,
	HTTP_PROBLEM_SMART_STOP,
	HTTP_PROBLEM_UNFIT_HISTORY,
	HTTP_PROBLEM_TOO_MANY_TERMS,
	HTTP_PROBLEM_ADDRESS_MISMATCH,
	HTTP_PROBLEM_ARCHIVE_READ,
	HTTP_PROBLEM_CANNOT_FOLLOW,
	HTTP_PROBLEM_CANNOT_RESTART,
	HTTP_PROBLEM_CANNOT_REWIND,
	HTTP_PROBLEM_CANNOT_CLONE,
	HTTP_PROBLEM_NO_CLONE_SOURCE,

	/* Problems of a cluster that has a leader. */
	HTTP_PROBLEM_PAUSED,
	HTTP_PROBLEM_ONE_VOTER,
	HTTP_PROBLEM_TWO_VOTERS,
	HTTP_PROBLEM_NO_SPARE_VOTER,
	HTTP_PROBLEM_NO_SUCCESSOR,
	HTTP_PROBLEM_DEGRADED_SUCCESSOR,
	HTTP_PROBLEM_FATAL_ZONE,
	HTTP_PROBLEM_MANUAL_FAILOVER,
	HTTP_PROBLEM_OTHER_RELEASE,
	HTTP_PROBLEM_STANDBY_CLUSTER,

	/* Problems of a cluster in which no member accepts writes. */
	HTTP_PROBLEM_REMOVED,
	HTTP_PROBLEM_AWAITS_FAILOVER,
	HTTP_PROBLEM_TOO_FEW_VOTERS,
	HTTP_PROBLEM_NONE_IN_SYNC,
	HTTP_PROBLEM_NO_LEADER,
	HTTP_PROBLEM_ISOLATED,
	HTTP_PROBLEM_MAJORITY_LOST,
	HTTP_PROBLEM_WAL_LOST,
	HTTP_PROBLEM_SITE_LOST,
	HTTP_PROBLEM_NO_BEST_COPY,
	HTTP_PROBLEM_COPY,

	HTTP_PROBLEM_KIND_COUNT
} HttpProblemKind;

typedef enum HttpSeverity
{
	HTTP_NOTE,					/* does not affect the health of the cluster */
	HTTP_WARNING,				/* the cluster is degraded; WARN in "pg_quorum check" */
	HTTP_FAILURE				/* the cluster is degraded or down; FAIL in "pg_quorum check" */
} HttpSeverity;

/*
 * A row of the table.  In the texts, {member} and {detail} stand for the fields of an HttpProblem.
 * Upper-case words in a command are for the operator to fill in.
 */
typedef struct HttpProblemType
{
	HttpSeverity severity;
	const char *text;
	const char *reason;			/* how a member's status reason of this kind begins or, after a "*",
								 * words that it contains; NULL = not reported that way */
	const char *advice;			/* NULL = none is needed, or "text" implies it */
	const char *command;		/* command line or SQL statement to suggest; NULL = none */
	bool		is_sql;			/* the command is an SQL statement */
	bool		on_member;		/* the command must be run on the host of {member} */
	bool		from_probe;		/* the member works now, but a test predicts a later failure */
	bool		from_backlog;	/* the leader works, but a backlog would prolong a failover */
} HttpProblemType;

typedef struct HttpProblem
{
	HttpProblemKind kind;
	const HttpProblemType *type;	/* supplies severity, advice and command */
	const char *member;			/* name of the member that it concerns; NULL = none */
	char		text[HTTP_PROBLEM_SIZE];
	char		argument[HTTP_PROBLEM_SIZE];	/* replaces {argument} in the command */
} HttpProblem;

extern const HttpProblemType http_problem_types[HTTP_PROBLEM_KIND_COUNT];

extern void http_problem_init(HttpProblem *problem, HttpProblemKind kind, const char *member,
							  const char *detail);

extern HttpProblemKind http_problem_kind_of_reason(const char *reason);

extern bool http_problem_degrades_member(HttpProblemKind kind);

extern const char *http_problem_advice(const HttpProblem *problem, char *buffer);

extern const char *http_problem_command(const HttpProblem *problem, const char *directory,
										char *buffer, size_t size);

extern bool http_problem_hint(const HttpProblem *problem, const char *self, const char *directory,
							  char *buffer);

#endif							/* PGQ_HTTP_PROBLEMS_H */
