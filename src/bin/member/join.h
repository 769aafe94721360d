/*
 * join.h
 *	  Options and state of one run of "pg_quorum join" or "pg_quorum replace".
 */
#ifndef PGQ_JOIN_H
#define PGQ_JOIN_H

#include "clone_by_basebackup.h"
#include "bin/cluster/member_survey.h"
#include "inherit_attributes.h"

#define ALLOW_OPTIONS_MAX 16

typedef struct Join
{
	Clone		clone;
	Token	   *token;
	CommonOptions common;	/* how to connect to the cluster, taken from the token */
	int			quorum_port;
	bool		pg_port_unspecified;	/* -p was not given */
	bool		quorum_port_unspecified;	/* --address has no port */
	const char *kind;
	bool		delayed;		/* --delay was given: the member will be a delayed standby */
	const char *site;			/* --site (data center); NULL = same site as the voters */
	bool		kind_unspecified;	/* neither --kind nor --delay was given, so we choose the
									 * kind */
	/* --allow networks, then the members' hosts, then this host */
	const char *networks[ALLOW_OPTIONS_MAX + MEMBERS_MAX + 1];
	int			network_count;
	int			wait_seconds;
	bool		overwrite;
	bool		resumes;		/* the data directory already holds a clone made for this member */
	bool		follows_leader;	/* until it is a member, the server streams from the leader and
								 * not from the standby that was cloned */
	bool		was_submitted;	/* this run has asked a leader to add the member */
	bool		config_changed;	/* this run changed the clone's configuration or secret */
	const char *replaces;		/* name of the member to remove first; NULL = none */
	MemberAttributes attributes;	/* attributes to give to the new member */
	bool		yes;			/* --yes: remove the replaced member even if it is still running */

	/* For "pg_quorum up", which may have to become the server itself. */
	bool		(*start_server) (const void *arg);	/* NULL = use pg_ctl or systemd */
	const void *start_server_arg;
	bool		keeps_configuration;	/* the server is running and must not be restarted */
} Join;

extern int	join_with_token(Join *join, Token *token);

/* ---- join_leader.c ---- */

/* A step that needs the leader.  On failure it logs an error and returns false. */
typedef bool (*JoinStep) (Join *join, const Survey *survey, PGconn *leader);

extern const Survey *join_leader_connect(Join *join);
extern const Survey *join_leader_reconnect_if_stale(Join *join);
extern void join_leader_retain_slots(void);
extern void join_leader_disconnect(void);
extern bool join_leader_run_step(Join *join, JoinStep step, int grace_ms);
extern bool join_leader_has_changed(void);
extern bool join_leader_is_replaced(void);
extern void join_leader_abandon_if_replaced(void *arg);

/* ---- checks and clone sources ---- */

extern void join_prefetch_from_leader(const Join *join, PGconn *leader);
extern bool join_check_preconditions(const Join *join, const Survey *survey, PGconn *leader);

extern void join_log_check_warnings_for_topic(const Join *join, const char *topic);

extern bool join_is_at_leader_site(const Join *join, const Survey *survey);

extern bool join_check_leader_can_be_copied(const Survey *survey);

extern int	join_list_clone_sources(const Join *join, const Survey *survey, const Member **sources);

extern bool join_has_same_address(const Join *join, const Member *member);
extern bool join_has_added(const Join *join, const Member *member);
extern bool member_is_pending_invitation(const Member *member);

#endif							/* PGQ_JOIN_H */
