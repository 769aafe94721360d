/*
 * run.c
 *	  Run one pair of lasting faults, and compare what the client sees with the oracle.
 */
#include <string.h>

#include "pairs.h"

#include "quorum_members.h"

#define BOUND		(60 * SIM_SECOND)	/* commits must resume within this time */
#define PATIENCE	(10 * SIM_SECOND)	/* interval at which an outage is examined */
#define STEADY		(25 * SIM_SECOND)	/* resumed commits must continue for this long */

/* If commits do not resume, the leader may change at most CHANGES_MAX times within WATCH (G2, G8). */
#define WATCH		(120 * SIM_SECOND)
#define CHANGES_MAX	2

/* Run for a step.  Returns true if a leader that accepts clients has acknowledged a commit lately. */
static bool
step_commits(Sim *sim)
{
	const SimNode *leader;

	sim_run_until(sim, sim->now + PAIRS_STEP);
	leader = sim_leader(sim);
	return leader != NULL && oracle_accepts_clients(leader) &&
		sim->now - sim->oracle.acked_at < SIM_SECOND;
}

/* Start a cluster, wait until it is steady, and name its members. */
static void
start_cluster(Cluster *cluster)
{
	Sim		   *sim = cluster->sim;
	int			next = 1;

	sim_start(sim, &cluster->options);
	sim_run_until(sim, 3 * SIM_SECOND);
	while (!step_commits(sim) ||
		   quorum_members_left_out(&sim_leader(sim)->core.hard.members) > 0)
	{
		if (sim->now > BOUND)
			sim_fail(sim, SIM_LIVENESS, "the cluster does not start");
	}
	cluster->members[0] = sim_leader(sim);
	for (int i = 0; i < sim->options.nodes; i++)
	{
		if (&sim->nodes[i] != cluster->members[0])
			cluster->members[next++] = &sim->nodes[i];
	}
}

static char
letter_of_leader(const Cluster *cluster)
{
	for (int i = 0; i < cluster->options.nodes; i++)
	{
		if (cluster->members[i] == sim_leader(cluster->sim))
			return (char) ('A' + i);
	}
	return '-';
}

/* With lost messages, one change can take several terms, and its winner may have to be elected again. */
static int
count_leader_changes(const Sim *sim)
{
	return sim->oracle.elections - sim->oracle.later_term_resignations;
}

static void
judge_stall(const Cluster *cluster, int changes_at_bound, Outcome *outcome)
{
	int			late_changes = count_leader_changes(cluster->sim) - changes_at_bound;
	char		could = oracle_who_could_serve(cluster, ORACLE_COMPARE_WAL);

	if (could != 0)
		outcome->result = RESULT_STALL;
	else if (late_changes > CHANGES_MAX)
		outcome->result = RESULT_CHURN;
	else
	{
		could = oracle_who_could_serve(cluster, 0);
		outcome->result = could != 0 ? RESULT_OUTVOTED : RESULT_NONE_CAN;
	}
	snprintf(outcome->detail, sizeof(outcome->detail), "could=%c leader=%c term=%u late_changes=%d",
			 could != 0 ? could : '-', letter_of_leader(cluster), cluster->sim->oracle.newest_term,
			 late_changes);
}

/* Return true if no member could serve without a copy, or if a rewind is running (G12). */
static bool
is_copy_necessary(const Cluster *cluster)
{
	for (int i = 0; i < cluster->options.nodes; i++)
	{
		if (sim_running_copy(cluster->members[i]) == QUORUM_COPY_REWIND)
			return true;
	}
	return oracle_who_could_serve(cluster, ORACLE_COMPARE_WAL | ORACLE_NO_COPY) == 0;
}

/* If no member could serve without its slow replay, shorten the run by ending that replay. */
static bool
end_necessary_replay(const Cluster *cluster)
{
	char		could = oracle_who_could_serve(cluster, ORACLE_COMPARE_WAL);
	bool		ended = false;

	if (could == 0 ||
		oracle_who_could_serve(cluster, ORACLE_COMPARE_WAL | ORACLE_NO_REPLAY | ORACLE_NO_COPY) != 0)
		return false;
	for (int i = 0; i < cluster->options.nodes; i++)
	{
		if (cluster->members[i]->replay_speed == 0)
			continue;
		cluster->members[i]->replay_speed = UINT64_C(1) << 30;
		ended = true;
	}
	return ended;
}

/* Act as the operator of a cluster with manual failover, who asks all members if A is down. */
static void
request_failover(const Cluster *cluster)
{
	for (int i = 1; i < cluster->options.nodes && cluster->manual && cluster->members[0]->retired; i++)
		sim_manual_request_election(cluster->sim, cluster->members[i], PATIENCE);
}

/* Return the standbys for which the probes of all other standbys have failed, as a bitmask. */
static uint32_t
find_unfollowable(const Cluster *cluster)
{
	uint32_t	found = 0;
	int			servers = cluster->options.nodes - cluster->options.witnesses;

	for (int i = 1; i < servers; i++)
	{
		int			failed = 0;

		for (int j = 1; j < servers; j++)
			failed += (int) (cluster->members[j]->probe_failed >> cluster->members[i]->index & 1);
		if (failed > 0 && failed == servers - 2)
			found |= 1U << cluster->members[i]->index;
	}
	return found;
}

/*
 * Watch whether commits resume after the second fault, and classify the outcome.  The deadline is
 * extended if they must wait for a rewind or clone.
 */
static void
watch_commits(Cluster *cluster, int copies, uint32_t known_unfollowable, Outcome *outcome)
{
	Sim		   *sim = cluster->sim;
	SimTime		began = sim->now;
	SimTime		deadline = began + BOUND;
	SimTime		failed_at = began;
	QuorumTerm	first_term = sim->oracle.newest_term;
	int			changes_at_bound = 0;
	char		could_before_election = 0;

	while (sim->now < deadline + WATCH)
	{
		if (sim->oracle.newest_term == first_term)
			could_before_election = oracle_who_could_serve(cluster, ORACLE_COMPARE_WAL);
		if (!step_commits(sim))
			failed_at = sim->now;
		if (failed_at == sim->now && (failed_at - began) % PATIENCE == 0)
		{
			outcome->needed_copy |= end_necessary_replay(cluster);
			request_failover(cluster);
		}
		if (failed_at == began + BOUND && sim->now == failed_at && copies > 0 && is_copy_necessary(cluster))
		{
			deadline += copies * cluster->copy_time;
			outcome->needed_copy = true;
		}
		if (sim->now <= deadline)
			changes_at_bound = count_leader_changes(sim);
		if (sim->now - failed_at >= STEADY && failed_at <= deadline)
		{
			outcome->result = RESULT_SERVES;
			outcome->pause = failed_at - began;
			snprintf(outcome->detail, sizeof(outcome->detail), "after %.1f s%s",
					 (double) outcome->pause / SIM_SECOND, outcome->needed_copy ? ", with a copy" : "");
			return;
		}
	}
	judge_stall(cluster, changes_at_bound, outcome);
	if (outcome->result == RESULT_OUTVOTED && could_before_election != 0 &&
		sim_leader(sim) != NULL && (known_unfollowable >> sim_leader(sim)->index & 1) != 0)
		outcome->result = RESULT_MISELECTED;
}

/* Run the pair on a new cluster.  The simulator's own checks, such as for lost commits, apply too. */
void
pair_run(Cluster *cluster, const Pair *pair, Outcome *outcome)
{
	Sim		   *sim = cluster->sim;
	bool		single = pair->second == pair->first;
	uint32_t	unfollowable;

	memset(outcome, 0, sizeof(*outcome));
	sim_check_begin(sim);
	if (setjmp(sim->stop) != 0)
	{
		outcome->result = RESULT_BROKEN;
		snprintf(outcome->detail, sizeof(outcome->detail), "%s", sim->why);
		return;
	}
	start_cluster(cluster);
	sim->options.slow_vote = (SimRange) {0, cluster->slow_vote};
	cluster->manual = pair->manual;
	for (int i = 0; i < cluster->options.nodes && pair->manual; i++)
		sim->nodes[i].config.manual_failover = sim->nodes[i].core.config.manual_failover = true;
	sim->options.early_wal = !pair->manual;
	if (pair->absent)
	{
		fault_inject(cluster, &(Fault) {FAULT_DOWN, cluster->options.nodes - 1, 0, false, "absent"});
		sim_run_until(sim, sim->now + 2 * cluster->options.lease);
	}
	fault_inject(cluster, pair->first);
	sim_run_until(sim, sim->now + pair->gap * SIM_SECOND);
	unfollowable = pair->gap > 0 ? find_unfollowable(cluster) : 0;
	if (!single)
		fault_inject(cluster, pair->second);
	watch_commits(cluster, (pair->first->kind == FAULT_COPY) +
				  (!single && pair->second->kind == FAULT_COPY), unfollowable, outcome);
}
