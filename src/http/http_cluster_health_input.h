/*
 * http_cluster_health_input.h
 *	  Input and result types of the cluster health classification.
 *
 * The status page, the metrics, the server log and the pg_quorum command all use the same
 * classification.  Each fills in an HttpCluster with what it knows and passes it to
 * http_classify_cluster_health().  A cluster is healthy if it accepts writes and could tolerate the
 * loss of any one voter.
 */
#ifndef PGQ_HTTP_CLUSTER_HEALTH_INPUT_H
#define PGQ_HTTP_CLUSTER_HEALTH_INPUT_H

#include <stdbool.h>

#define HTTP_MEMBERS_MAX	32
#define HTTP_PROBLEMS_MAX	(HTTP_MEMBERS_MAX + 8)
#define HTTP_PROBLEM_SIZE	512

/* Follows the name in the problem text of a standby that does not stream. */
#define HTTP_NO_WAL_TEXT	" receives no WAL"

/* What the caller knows about the health of one member. */
typedef struct HttpMemberHealth
{
	const char *name;
	bool		votes;
	bool		leads;
	bool		reachable;		/* reachable from the leader or from the caller */
	bool		refuses;		/* the node is up, but PostgreSQL rejects connections */
	bool		not_streaming;	/* it should be receiving WAL but is not */
	const char *connect_error;	/* leader only: why the caller cannot connect to it; NULL = no
								 * error */
	const char *catalog_error;	/* a session error that suggests damage; NULL = none */
	const char *unelectable_reason;	/* NULL if it is electable or is not meant to be */
	const char *reason;			/* if not_streaming: the reason that it reports; NULL = unknown */
	const char *own_reason;		/* the reason in its own quorum.status; NULL = none or unknown */
	const char *leader_report;	/* its problem as the leader has worded it; NULL = none */
	bool		cut_off;		/* it is unreachable for the leader, but responds to the caller */
} HttpMemberHealth;

typedef struct HttpCluster
{
	const char *leader;			/* name of the leader; NULL = none */
	bool		serves;			/* the leader accepts writes */
	int			voters;
	int			needed;			/* number of votes needed to elect a leader */
	int			reachable;		/* number of reachable voters, including the leader */
	const char *successor;		/* member that would be elected next; NULL = none could be */
	const char *successor_problems;	/* why the successor would be unusable for clients; NULL =
									 * usable */
	const char *paused;			/* when the pause of automatic failover ends; NULL = not paused */
	const char *no_leader_reason;	/* as reported by a member; NULL = unknown */
	const char *removed;		/* the member asked, if it has been removed; else NULL */
	const char *isolated;		/* the member asked, if the voters that it cannot reach could have
								 * a leader; else NULL */
	const char *fatal_zone;		/* availability zone whose loss the cluster is configured to survive
								 * but currently would not; NULL = none */
	int			count;
	HttpMemberHealth members[HTTP_MEMBERS_MAX];
} HttpCluster;

typedef enum HttpHealth
{
	HTTP_HEALTHY,
	HTTP_DEGRADED,				/* accepts writes, but has a problem or might not survive a
								 * failure */
	HTTP_DOWN,					/* no member is known to accept writes */
	HTTP_STANDALONE				/* this node is not a member of a cluster */
} HttpHealth;

typedef struct HttpProblem
{
	char		text[HTTP_PROBLEM_SIZE];
	const char *advice;			/* suggested action; NULL = none is needed, or "text" implies it */
	const char *command;		/* pg_quorum subcommand to suggest; NULL = none */
	const char *member_command; /* complete subcommand for the host of "member", which must not get
								 * the options of the member that was asked; NULL = none */
	const char *member;			/* the reachable member that it concerns; NULL = none */
	const char *absent;			/* the unreachable member that it concerns; NULL = none */
} HttpProblem;

typedef struct HttpHealthReport
{
	HttpHealth	health;
	const char *leader;			/* name of the leader; NULL = none */
	int			member_problem_count;	/* the first this many entries of problems[] concern a
										 * failover pause or a single member */
	int			problem_count;
	HttpProblem problems[HTTP_PROBLEMS_MAX];
} HttpHealthReport;

extern bool http_reason_is_problem(const char *reason, bool serving_leader);

extern void http_classify_cluster_health(const HttpCluster *cluster, HttpHealthReport *report);

#endif							/* PGQ_HTTP_CLUSTER_HEALTH_INPUT_H */
