/*
 * survey.h
 *	  What the members of a cluster say, and what it means.
 */
#ifndef PGQ_SURVEY_H
#define PGQ_SURVEY_H

#include "bin/base/connect.h"

/* ---- survey.c ----------------------------------------------------------- */

#define MEMBERS_MAX 32

/* One member: its own words when it answers, else those of another node. */
typedef struct Member
{
	const char *name;
	const char *host;
	const char *pg_port;		/* NULL = not known */
	const char *kind;
	const Endpoint *endpoint;		/* it answers here; NULL = it does not */
	const Endpoint *failed_endpoint;		/* the server that is there instead; NULL = none */
	const char *error;			/* why not; NULL = it was not even asked (no port known) */
	bool		denied;			/* because it does not let us in */
	const Endpoint *reporter;		/* whose row of quorum.members is used for it */
	int			row;			/* that row */
	bool		accepts_writes;			/* leader with an open gate, by its own word */
	bool		reachable;			/* by itself or by the teller */
	bool		port_closed;		/* nobody listens on its port, as seen from here */
	bool		streaming;		/* receives WAL, by its own word or by that of the teller */
	const char *state;			/* one word or two for people */
	const char *reason;			/* what is wrong with it; NULL = nothing known */
	const char *lsn;
	const char *timeline;
} Member;

typedef struct Survey
{
	Endpoints	endpoints;
	ConnSpec   *spec;
	bool		spec_borrowed;		/* that is another survey's */
	bool		rotating_passwords;		/* as in Common */
	Member		members[MEMBERS_MAX];
	int			count;
	const Endpoint *reference;	/* whose list of members counts; NULL = nobody answers */
	const Member *leader;		/* the one that serves; NULL = none; by the word of a follower
								 * that acknowledges its WAL when it has no own word */
	const char *term;
	const char *paused_until;	/* NULL = not paused */
	int			voters;
	int			voters_reachable;
	int			quorum;			/* of voters */
	int			electable;		/* followers that could take over */
	const Member *not_streaming;			/* a voter that does not stream; NULL = each one does */
	bool		report_not_streaming;	/* who gets no WAL has had time to begin */
	char	   *problems[MEMBERS_MAX + 8];
	const char *advice[MEMBERS_MAX + 8];	/* what to do about it; NULL = nothing, or it is said */
	const char *commands[MEMBERS_MAX + 8];	/* what to type behind pg_quorum; NULL = nothing */
	int			problem_count;
	int			member_problems;	/* the first ones are about single members */
	ExitCode	code;			/* EXIT_FINE .. EXIT_UNREACHABLE */
} Survey;

/* cluster_health.c: what follows from the answers, up to `code`. */
extern void survey_evaluate_health(Survey *survey);

/* A voter that does not stream for some seconds is no redundancy; for a moment it may restart. */
extern void survey_flag_not_streaming(Survey *survey);

/* What to type behind pg_quorum on the host of a member that answers. */
extern const char *survey_command_for_member_host(const Survey *survey, const Member *member,
										const char *command);

extern Survey *survey_collect(const CommonOptions *common);

/* The same, but the program ends with a message when no member answers. */
extern Survey *survey_collect_or_exit(const CommonOptions *common);

/* Like the first one, and asks servers there as well: lists as in a connection string. */
extern Survey *survey_collect_with_hosts(const CommonOptions *common, const char *hosts, const char *ports);

/* The same members once more, also when the server that was asked first is about to restart. */
extern Survey *survey_repeat(const Survey *previous);
extern void survey_free(Survey *survey);

/* ---- unreachable.c -------------------------------------------------------- */

/* Say on standard error why no node could be asked, or that nobody leads, and why. */
extern void survey_report_unreachable(const Survey *survey);
extern void survey_report_leaderless(const Survey *survey);

/* The error when there is none; returns false. */
extern bool report_unknown_member(const char *name);

/*
 * An open connection to the leader; exits with an explanation when there is none.
 * With wait_seconds it is looked for that long.
 */
extern PGconn *survey_connect_leader_or_exit(Survey **survey, const CommonOptions *common, int wait_seconds);

/* The same for a survey in which a member has answered. */
extern PGconn *survey_leader_conn_or_exit(const Survey *survey);

/* ---- survey.c, too ------------------------------------------------------ */

extern const Member *survey_find_member(const Survey *survey, const char *name);

/*
 * Sessions can be told to stay on the member that they reach: where all are passed on to the
 * leader, each member looks like it.  Up to release 1.2 members refuse that option, and pass none.
 */
extern bool survey_members_support_proxy(const Survey *survey);

/* A value of the row that is used for the member, or of its own quorum.status. */
extern const char *member_reported_field(const Member *member, const char *column);
extern const char *member_status_field(const Member *member, const char *column);

/* Does it replay its WAL later?  Asks it, as it answers. */
extern bool member_query_is_delayed(const Survey *survey, const Member *member);

/* The same by what is known already. */
extern bool member_is_delayed(const Member *member);

/* It does not let the members' role in for hours after a change of its password. */
extern bool member_has_old_password(const Member *member);

/* Its state in the words of the status page.  JSON keeps those that programs know. */
extern char *member_state_text(const Member *member);

/* ---- find_primary.c ---------------------------------------------------------- */

/*
 * One of the servers that the options name, or of the members that these have named since.  NULL:
 * none of them serves now; why is said, at most every few seconds.
 */
extern PGconn *connect_to_primary(ConnSpec *spec);

/*
 * The one that knows the newest leader.  who_leads: a question with one row and its term, or none.
 */
extern PGconn *connect_to_highest_term_member(ConnSpec *spec, const char *leader_sql);

extern void sleep_ms(int ms);

/* Who waits for a leader also waits some seconds for a server that restarts there. */
extern void wait_for_local_server(const char *directory);

#endif							/* PGQ_SURVEY_H */
