/*
 * problem.h
 *	  The kinds of problems that a cluster or a member can have.
 *
 * To add a kind, add a constant at the end of its group, and a row to the table in problem.c.  The
 * numbers are sent to other members and to the command, and users see the names, so neither must
 * change after a release.
 */
#ifndef PGQ_PROBLEM_H
#define PGQ_PROBLEM_H

#include <stdbool.h>
#include <stddef.h>

#include "core/quorum_types.h"

#define PGQ_PROBLEM_SIZE	512
#define PGQ_HINT_SIZE		2048

typedef enum PgqProblemKind
{
	/* Problems that a member reports about itself, as the reason in quorum.status. */
	PGQ_PROBLEM_OTHER = QUORUM_REASON_OTHER,
	PGQ_PROBLEM_OWN_FAULT = QUORUM_REASON_OWN_FAULT,
	PGQ_PROBLEM_REPLAY_STALLED,
	PGQ_PROBLEM_SLOW_FAILOVER,
	PGQ_PROBLEM_STALLED_FAILOVER,
	PGQ_PROBLEM_SLOW_RECEIVER,
	PGQ_PROBLEM_STARTING,
	PGQ_PROBLEM_ARCHIVE,
	PGQ_PROBLEM_DUPLICATE_ID,
	PGQ_PROBLEM_DISK_FULL,
	PGQ_PROBLEM_DAMAGE,
	PGQ_PROBLEM_PAGES_AHEAD,
	PGQ_PROBLEM_KEPT_COMMITS,
	PGQ_PROBLEM_COLLATION,
	PGQ_PROBLEM_LIMIT,
	PGQ_PROBLEM_UNFOLLOWABLE,
	PGQ_PROBLEM_LOST_SLOT,
	PGQ_PROBLEM_NO_WORKER_SLOT_BY_OPTION,	/* first, because its reason is the longer one */
	PGQ_PROBLEM_NO_WORKER_SLOT,
	PGQ_PROBLEM_ADDRESS_MISMATCH,
	PGQ_PROBLEM_ARCHIVE_READ,
	PGQ_PROBLEM_CANNOT_FOLLOW,
	PGQ_PROBLEM_CANNOT_RESTART,
	PGQ_PROBLEM_CANNOT_REWIND,
	PGQ_PROBLEM_CANNOT_CLONE,
	PGQ_PROBLEM_NO_CLONE_SOURCE,
	PGQ_PROBLEM_AWAITS_SECOND_VOTER,
	PGQ_PROBLEM_UNTESTED,
	PGQ_PROBLEM_HANDED_OVER,
	PGQ_PROBLEM_CANNOT_APPLY,

	/* Problems of a cluster that has a leader. */
	PGQ_PROBLEM_PAUSED = QUORUM_REASON_PAUSED,
	PGQ_PROBLEM_ONE_VOTER,
	PGQ_PROBLEM_TWO_VOTERS,
	PGQ_PROBLEM_NO_SPARE_VOTER,
	PGQ_PROBLEM_NO_SUCCESSOR,
	PGQ_PROBLEM_DEGRADED_SUCCESSOR,
	PGQ_PROBLEM_FATAL_ZONE,
	PGQ_PROBLEM_MANUAL_FAILOVER,
	PGQ_PROBLEM_OTHER_RELEASE,
	PGQ_PROBLEM_STANDBY_CLUSTER,
	PGQ_PROBLEM_REPLAY_PAUSED,

	/* Problems of a cluster in which no member accepts writes. */
	PGQ_PROBLEM_REMOVED = 96,
	PGQ_PROBLEM_AWAITS_FAILOVER,
	PGQ_PROBLEM_TOO_FEW_VOTERS,
	PGQ_PROBLEM_NONE_IN_SYNC,
	PGQ_PROBLEM_NO_LEADER,
	PGQ_PROBLEM_ISOLATED,
	PGQ_PROBLEM_MAJORITY_LOST,
	PGQ_PROBLEM_WAL_LOST,
	PGQ_PROBLEM_SITE_LOST,
	PGQ_PROBLEM_NO_BEST_COPY,
	PGQ_PROBLEM_COPY,

	/* Problems of a member that others observe. */
	PGQ_PROBLEM_OUTDATED = 128,
	PGQ_PROBLEM_UNREACHABLE,
	PGQ_PROBLEM_CUT_OFF,
	PGQ_PROBLEM_STATE_UNREADABLE,
	PGQ_PROBLEM_PORT_CLOSED,
	PGQ_PROBLEM_CATALOG_DAMAGE,
	PGQ_PROBLEM_SESSION_ERROR,
	PGQ_PROBLEM_LEADER_SILENT,
	PGQ_PROBLEM_NEEDED_LEADER_SILENT,
	PGQ_PROBLEM_MEMBER_SILENT,
	PGQ_PROBLEM_UNELECTABLE,
	PGQ_PROBLEM_NO_WAL,

	PGQ_PROBLEM_KIND_COUNT
} PgqProblemKind;

typedef enum PgqSeverity
{
	PGQ_NOTE,					/* does not affect the health of the cluster */
	PGQ_WARNING,				/* the cluster is degraded; WARN in "pg_quorum check" */
	PGQ_FAILURE				/* the cluster is degraded or down; FAIL in "pg_quorum check" */
} PgqSeverity;

/*
 * A row of the table.  In the texts, {member} and {detail} stand for the fields of an PgqProblem.
 * Upper-case words in a command are for the operator to fill in.
 */
typedef struct PgqProblemType
{
	const char *name;			/* column "kind" of quorum.problems */
	PgqSeverity severity;
	const char *text;
	const char *reason;			/* OLD SQL: how a text of this kind begins or, after a "*",
								 * words that it contains; NULL = not reported that way */
	const char *advice;			/* NULL = none is needed, or "text" implies it */
	const char *command;		/* command line or SQL statement to suggest; NULL = none */
	bool		is_sql;			/* the command is an SQL statement */
	bool		on_member;		/* the command must be run on the host of {member} */
	bool		from_probe;		/* the member works now, but a test predicts a later failure */
	bool		from_backlog;	/* the leader works, but a backlog would prolong a failover */
} PgqProblemType;

typedef struct PgqProblem
{
	PgqProblemKind kind;
	const PgqProblemType *type;	/* supplies severity, advice and command */
	const char *member;			/* name of the member that it concerns; NULL = none */
	char		text[PGQ_PROBLEM_SIZE];
	char		argument[PGQ_PROBLEM_SIZE];	/* replaces {argument} in the command */
} PgqProblem;

extern const PgqProblemType pgq_problem_types[PGQ_PROBLEM_KIND_COUNT];

extern void pgq_problem_init(PgqProblem *problem, PgqProblemKind kind, const char *member,
							 const char *detail);

extern void pgq_reason_set(QuorumReason *reason, PgqProblemKind kind, const char *format,...)
			__attribute__((format(printf, 3, 4)));
extern PgqProblemKind pgq_reason_kind(const QuorumReason *reason);
extern PgqProblemKind pgq_reason_kind_of_text(const char *text);

extern bool pgq_problem_degrades_member(PgqProblemKind kind);

extern const char *pgq_problem_advice(const PgqProblem *problem, char *buffer);

extern const char *pgq_problem_command(const PgqProblem *problem, const char *directory,
									   char *buffer, size_t size);

extern bool pgq_problem_hint(const PgqProblem *problem, const char *self, const char *directory,
							 char *buffer);

#endif							/* PGQ_PROBLEM_H */
