/*
 * join.h
 *	  One run of pg_quorum join: what it was told, and what it has found.
 */
#ifndef PGQ_JOIN_H
#define PGQ_JOIN_H

#include "basebackup.h"
#include "bin/cluster/survey.h"
#include "member_attributes.h"

typedef struct Join
{
	Clone		clone;
	Token	   *token;
	CommonOptions		common;			/* how to reach the cluster: from the token */
	int			quorum_port;
	const char *kind;
	bool		delayed;			/* --delay */
	const char *site;			/* --site; NULL = that of the voters */
	bool		kind_unspecified;		/* the site decides */
	const char *networks[16 + MEMBERS_MAX + 1]; /* those of --allow, members, itself */
	int			network_count;
	int			wait_seconds;
	bool		overwrite;
	bool		resumes;		/* an earlier run has made the copy */
	bool		config_changed;		/* the settings of the copy were changed by this one */
	const char *replaces;		/* the member that leaves first; NULL = none */
	bool		replaced_removed;			/* ... has left in this run */
	MemberAttributes		attributes;			/* what the new one gets */
	bool		yes;			/* also when it is still there */
} Join;

/* Can the join end well?  Asked before anything is copied; false with a message. */
extern bool join_check_preconditions(const Join *join, const Survey *survey, PGconn *leader);

/*
 * What quorum.check() of the new member warns of.  Of a late member that matters on the day when a
 * table is lost, and a backup has started with the settings of its time.
 */
extern void join_show_warnings(const Join *join, const char *topic);

/* With --site: is that where the voters are?  Another one has learners only. */
extern bool join_is_at_leader_site(const Join *join, const Survey *survey);

/*
 * Whom the new member copies.  If that is the leader although its site has members already, says
 * why.
 */
extern const Member *join_choose_clone_source(const Join *join, const Survey *survey);

/* Who has the name or the address of the new node. */
extern bool join_has_same_address(const Join *join, const Member *member);
extern bool member_is_pending_learner(const Member *member);

#endif							/* PGQ_JOIN_H */
