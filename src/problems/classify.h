/*
 * classify.h
 *	  Input and result types of the cluster health classification.
 *
 * The status page, the metrics, the server log and the pg_quorum command all use the same
 * classification.  Each fills in an PgqCluster with what it knows and passes it to
 * pgq_classify_cluster_health().  A cluster is healthy if it accepts writes and could tolerate the
 * loss of any one voter.
 */
#ifndef PGQ_CLASSIFY_H
#define PGQ_CLASSIFY_H

#include "problem.h"

#define PGQ_MEMBERS_MAX	32
#define PGQ_PROBLEMS_MAX	(2 * PGQ_MEMBERS_MAX + 9)

/* What the caller knows about the health of one member. */
typedef struct PgqMemberHealth
{
	const char *name;
	bool		votes;
	bool		witness;
	bool		leads;
	bool		out_of_sync;	/* commits do not wait for this voter, so it is not electable */
	bool		reachable;		/* reachable from the leader or from the caller */
	bool		outdated;		/* a member rejects it, because its release is too old */
	bool		refuses;		/* the node is up, but PostgreSQL rejects connections */
	bool		not_streaming;	/* it should be receiving WAL but is not */
	const char *session_error;	/* why the caller cannot query it; NULL = it can, or that says
								 * nothing about its health */
	PgqProblemKind session_error_kind;
	bool		state_unreadable;	/* its server runs, but cannot read its state file */
	const char *unelectable_reason;	/* NULL if it is electable or is not meant to be */
	PgqProblemKind unelectable_kind;
	const char *reason;			/* if not_streaming: the reason that it reports; NULL = unknown */
	const char *own_reason;		/* the reason in its own quorum.status; NULL = none or unknown */
	PgqProblemKind own_kind;
	const char *reported;		/* the leader's complete text for its problem; NULL = none */
	PgqProblemKind reported_kind;
	bool		cut_off;		/* it is unreachable for the leader, but responds to the caller */
} PgqMemberHealth;

typedef struct PgqCluster
{
	const char *leader;			/* name of the leader; NULL = none */
	bool		serves;			/* the leader accepts writes */
	int			voters;
	int			needed;			/* number of votes needed to elect a leader */
	int			reachable;		/* number of reachable voters, including the leader */
	const char *successor;		/* member that would be elected next; NULL = none could be */
	const char *successor_problems;	/* why the successor would be unusable for clients; NULL =
									 * usable */
	bool		manual_failover;	/* quorum.automatic_failover is off */
	const char *paused;			/* when the pause of automatic failover ends; NULL = not paused */
	const char *no_leader_reason;	/* as reported by a member; NULL = unknown */
	PgqProblemKind no_leader_kind;
	const char *removed;		/* the member asked, if it has been removed; else NULL */
	const char *isolated;		/* the member asked, if the voters that it cannot reach could have
								 * a leader; else NULL */
	const char *fatal_zone;		/* availability zone whose loss the cluster is configured to survive
								 * but currently would not; NULL = none */
	int			count;
	PgqMemberHealth members[PGQ_MEMBERS_MAX];
} PgqCluster;

typedef enum PgqHealth
{
	PGQ_HEALTHY,
	PGQ_DEGRADED,				/* accepts writes, but has a problem or might not survive a
								 * failure */
	PGQ_DOWN,					/* no member is known to accept writes */
	PGQ_STANDALONE				/* this node is not a member of a cluster */
} PgqHealth;

typedef struct PgqHealthReport
{
	PgqHealth	health;
	const char *leader;			/* name of the leader; NULL = none */
	int			member_problem_count;	/* the first this many entries of problems[] concern a
										 * failover pause or a single member */
	int			problem_count;
	PgqProblem problems[PGQ_PROBLEMS_MAX];
} PgqHealthReport;

extern PgqProblem *pgq_report_add(PgqHealthReport *report, PgqProblemKind kind,
								  const char *member, const char *detail);

extern const char *pgq_warning_about_remaining_voters(int voters, int reachable,
													  int reachable_with_data);

extern void pgq_classify_cluster_health(const PgqCluster *cluster, PgqHealthReport *report);

#endif							/* PGQ_CLASSIFY_H */
