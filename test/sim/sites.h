/*
 * sites.h
 *	  State and functions for simulating two sites and takeovers between them.
 *
 * Include sim.h rather than this file.
 */
#ifndef SITES_H
#define SITES_H

#define SIM_TOLD_MAX	8192	/* maximum number of commits tracked between forced takeovers */

/* A commit that was acknowledged to a client, with the time of the acknowledgement. */
typedef struct SimTold
{
	SimCommit	commit;
	SimTime		at;
} SimTold;

typedef struct SimSites
{
	/* State of the simulated "pg_quorum takeover" command */
	char		target;			/* site that is taking over; 0 = no takeover in progress */
	SimTime		begins_at;
	int			taker;			/* index of the node being forced to lead; -1 = none */
	uint32_t	life;			/* incarnation of the worker that got the request */
	uint64_t	request;
	SimTime		asked_at;
	bool		acts;			/* true for the takeover itself, false for its dry run */
	QuorumLoss	loss;			/* loss estimate that the command printed */
	SimTime		heard_at;		/* time of the last heartbeat before the estimate */
	int			planned;		/* number of completed planned takeovers */
	int			forced;			/* number of forced takeovers */

	/* State of the checks in takeover.c */
	QuorumTerm	forced_term;	/* term of the last forced takeover; 0 = none */
	SimTime		forced_at;
	SimTime		up_at[SIM_NODES][SIM_NODES];	/* time at which each link was last restored */
	SimTime		cut_at;			/* start of the last partition between sites */
	int			told_count;		/* commits acknowledged since the last forced takeover */
	SimTold		told[SIM_TOLD_MAX];
	int			lost;			/* total number of commits lost in takeovers */
} SimSites;

/* sites.c */
extern void sim_sites_draw(SimOptions *options);
extern void sim_sites_print(const SimOptions *options, FILE *to);
extern void sim_sites_begin(const SimOptions *options, QuorumMemberSet *set);
extern void sim_sites_event(struct Sim *sim);

/* upstream.c */
extern QuorumNodeId sim_upstream(const struct Sim *sim, const struct SimNode *node,
								 const QuorumView *view);
extern bool sim_passes_on(const struct Sim *sim, const struct SimNode *source, QuorumTerm term);
extern void sim_upstream_facts(const struct Sim *sim, const struct SimNode *node, QuorumFacts *facts);
extern void sim_upstream_refuse(struct Sim *sim, struct SimNode *node);
extern void sim_upstream_look(struct Sim *sim, struct SimNode *node);

/* takeover.c */
extern bool sim_is_old(const struct Sim *sim, const struct SimNode *node);
extern void sim_check_old(struct Sim *sim, const struct SimNode *node);
extern void sim_check_takeover(struct Sim *sim, const struct SimNode *node);
extern void sim_check_vote(struct Sim *sim, QuorumNodeId id, const QuorumAdmin *asked);
extern void sim_told(struct Sim *sim, const SimCommit *commit);

#endif							/* SITES_H */
