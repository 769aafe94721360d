/*
 * http_health_input.h
 *	  One verdict on a cluster, for the page, the metrics, the log and the command pg_quorum.
 *
 * Healthy: a client can write now, and any one voter may be lost.  Each of them fills in what it
 * knows, and prints what comes back.
 */
#ifndef PGQ_HTTP_HEALTH_INPUT_H
#define PGQ_HTTP_HEALTH_INPUT_H

#include <stdbool.h>

#define HTTP_MEMBERS_MAX		32
#define HTTP_PROBLEMS_MAX	(HTTP_MEMBERS_MAX + 8)
#define HTTP_PROBLEM_SIZE	512

/* A member, as far as it is known. */
typedef struct HttpMemberHealth
{
	const char *name;
	bool		votes;
	bool		leads;
	bool		reachable;		/* by its leader, or by whoever asks */
	bool		refuses;		/* it runs, and its PostgreSQL refuses connections */
	bool		not_streaming;			/* it gets no WAL, though it should */
	const char *connect_error;			/* leads: why it does not answer whoever asks; NULL = it does */
	const char *unelectable_reason;			/* why it could not take over; NULL = it could, or need not */
	const char *reason;			/* idle: why, as it says; NULL = not known */
	const char *problem_suffix;			/* what is wrong with it, behind its name; NULL = nothing */
} HttpMemberHealth;

typedef struct HttpCluster
{
	const char *leader;			/* NULL = none */
	bool		serves;			/* it accepts writes */
	int			voters;
	int			needed;			/* of them, to elect a leader */
	int			reachable;		/* of them, with the leader */
	const char *successor;			/* would lead next; NULL = no member could */
	const char *successor_problems;		/* what stops clients there; NULL = nothing */
	const char *paused;			/* until when automatic failover is; NULL = it is not */
	const char *no_leader_reason;		/* why there is no leader, as a member says; NULL = not known */
	const char *fatal_zone;		/* its loss would stop the cluster, against its will; NULL = none */
	int			count;
	HttpMemberHealth	members[HTTP_MEMBERS_MAX];
} HttpCluster;

typedef enum HttpHealth
{
	HTTP_HEALTHY,
	HTTP_DEGRADED,				/* serves, but the next fault may end that */
	HTTP_DOWN,					/* nobody serves, as far as is known */
	HTTP_STANDALONE					/* this node is in no cluster */
} HttpHealth;

typedef struct HttpProblem
{
	char		text[HTTP_PROBLEM_SIZE];
	const char *advice;			/* NULL = it ends by itself, or the text says it */
	const char *command;		/* subcommand of pg_quorum to type; NULL = none */
} HttpProblem;

typedef struct HttpHealthReport
{
	HttpHealth	health;
	const char *leader;			/* its name; NULL = none */
	int			member_problem_count;		/* the first ones are about a pause and single members */
	int			problem_count;
	HttpProblem problems[HTTP_PROBLEMS_MAX];
} HttpHealthReport;

extern void http_classify_cluster_health(const HttpCluster *cluster, HttpHealthReport *report);

#endif							/* PGQ_HTTP_HEALTH_INPUT_H */
