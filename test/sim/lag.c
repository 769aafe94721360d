/*
 * lag.c
 *	  Compare the lag that each node reports for each member with the true lag (rule Q10).
 *
 * A reported lag is too low if the member lacks an acknowledged commit that is older than that lag.
 * In a healthy cluster, the lag must also be known and small.  Each view is checked just before the
 * node replaces it, when it is most out of date.
 */
#include <stdlib.h>
#include <string.h>

#include "quorum_members.h"
#include "quorum_walpos.h"
#include "sim.h"

#define COMMITS_MAX			8192
#define COMMIT_SPACING		(10 * SIM_MS)	/* minimum time between recorded commits */
#define CHECK_SPACING		(20 * SIM_MS)
#define SETTLE_LEASES		4

typedef struct NodeState
{
	QuorumLagTracker tracker;
	QuorumView	view;			/* the view that the node published last */
	int			replayed;		/* how many of the recorded commits this node has ever replayed */
	QuorumWalPos highest;		/* its highest replay position on its latest timeline */
	QuorumWalPos farthest;		/* likewise, but also in WAL that it has lost since */
	SimTime		checked_at;
	SimTime		unsound_at;
	SimTime		exact_at[SIM_NODES];	/* time of the last acceptable report on each member */
} NodeState;

static struct
{
	bool		enabled;
	NodeState	nodes[SIM_NODES];
	QuorumTerm	term;			/* serving leader's term at the last check; 0 = none */
	int			count;
	struct
	{
		SimCommit	commit;
		QuorumTerm	term;
		SimTime		at;
	}			commits[COMMITS_MAX];
}			lag;

/*
 * Begin a run, and return true if it checks the lag.  Only a quarter of the seeds do, because that
 * needs complete views.
 */
bool
sim_lag_begin(const SimOptions *options)
{
	lag.enabled = options->seed % 4 == 0;
	lag.count = 0;
	lag.term = 0;
	if (lag.enabled)
		memset(lag.nodes, 0, sizeof(lag.nodes));
	return lag.enabled;
}

/* Return the tracker for the node's next event, or NULL if this run does not check the lag. */
QuorumLagTracker *
sim_lag_tracker(const SimNode *node)
{
	return lag.enabled ? &lag.nodes[node->index].tracker : NULL;
}

/* Reset the node's lag tracking when its quorum worker starts. */
void
sim_lag_worker_starts(const Sim *sim, const SimNode *node)
{
	NodeState  *state = &lag.nodes[node->index];

	if (!lag.enabled)
		return;
	memset(&state->tracker, 0, sizeof(state->tracker));
	state->view.member_count = 0;
	state->unsound_at = sim->now;
}

/* Record that a commit which the quorum holds has been acknowledged to a client. */
void
sim_lag_note_commit(const Sim *sim, const SimCommit *commit, QuorumTerm term)
{
	if (!lag.enabled || lag.count == COMMITS_MAX ||
		(lag.count > 0 && sim->now - lag.commits[lag.count - 1].at < COMMIT_SPACING))
		return;
	lag.commits[lag.count].commit = *commit;
	lag.commits[lag.count].term = term;
	lag.commits[lag.count++].at = sim->now;
}

/* Return true if the node has ever replayed the recorded commit with this index. */
static bool
has_replayed(const SimNode *node, int index)
{
	const NodeState *state = &lag.nodes[node->index];
	const SimCommit *commit = &lag.commits[index].commit;

	return sim_log_holds(&node->log, state->highest.lsn, commit) ||
		(lag.commits[index].term == state->farthest.tli && commit->end <= state->farthest.lsn);
}

/*
 * Record how far the node has replayed.  Call this before the node reports its position.  The node
 * may replay a commit, crash and lose that WAL before the commit is acknowledged and recorded.
 */
void
sim_lag_note_replay(const SimNode *node)
{
	NodeState  *state = &lag.nodes[node->index];

	if (state->highest.tli < node->core.facts.position.tli || node->core.hard.recovering ||
		state->highest.lsn < node->core.facts.replay_lsn)
		state->highest = (QuorumWalPos) {node->core.facts.position.tli, node->core.facts.replay_lsn};
	if (quorum_walpos_compare(state->highest, state->farthest) > 0)
		state->farthest = state->highest;
	while (lag.enabled && state->replayed < lag.count && has_replayed(node, state->replayed))
		state->replayed++;
}

/* Set unsound_at for each node that has a fault or does not follow a stable, serving leader. */
static void
note_unsound_nodes(Sim *sim)
{
	SimNode    *leader = sim_leader(sim);
	QuorumTerm	term = leader != NULL && sim_pg_serves(sim, leader) ? leader->core.hard.term : 0;

	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *node = &sim->nodes[i];

		if (!sim->healed || sim->over || term == 0 || term != lag.term || !node->worker || node->replaying ||
			node->core.leader != leader->id || node->hurt_at > lag.nodes[i].unsound_at ||
			(node != leader && !node->witness && !sim_stream_counts(sim, node)))
			lag.nodes[i].unsound_at = sim->now;
	}
	lag.term = term;
}

static bool
is_sound(const Sim *sim, const SimNode *node)
{
	return sim->now - lag.nodes[node->index].unsound_at >
		SETTLE_LEASES * sim->options.lease + sim->options.replay_lag;
}

static void
check_report(Sim *sim, const SimNode *node, const SimNode *member, QuorumLag report)
{
	SimTime    *exact_at = &lag.nodes[node->index].exact_at[member->index];
	int			missing = lag.nodes[member->index].replayed;
	SimTime		age = missing < lag.count ? sim->now - lag.commits[missing].at : 0;

	/*
	 * The leader's WAL end may be one lease old.  The estimate of a heartbeat's age lacks the
	 * network's delay, which may be as long.  The clocks differ in rate by less than 1 %.
	 */
	SimTime		slack = report.time_us > 0 || node->shared.role == QUORUM_ROLE_LEADER ? 0 :
		2 * sim->options.lease;

	if (report.time_known && report.time_us + slack < age - age / 100)
		sim_fail(sim, SIM_SAFETY, "Q10: node %u reports a lag of %lld ms for node %u, which lacks a "
				 "commit of %lld ms ago", node->id, (long long) (report.time_us / SIM_MS),
				 member->id, (long long) (age / SIM_MS));
	if (member->witness || !is_sound(sim, node) || !is_sound(sim, member) ||
		(report.bytes_known && report.time_known &&
		 report.time_us <= age + 2 * sim->options.lease + sim->options.replay_lag))
		*exact_at = sim->now;

	/* Unlike TCP, this network reorders messages, and one old report makes the time unknown. */
	if (sim->now - *exact_at > sim->options.lease)
		sim_fail(sim, SIM_LIVENESS, "Q10: node %u reports an unknown or excessive lag (%lld ms) for "
				 "node %u in a sound cluster", node->id, (long long) (report.time_us / SIM_MS),
				 member->id);
}

/* Check what the node's previous view reports at this moment, and replace it. */
void
sim_lag_check(Sim *sim, const SimNode *node, const QuorumView *view)
{
	NodeState  *state = &lag.nodes[node->index];
	const QuorumView *old = &state->view;
	QuorumLocalWal local = {0, 0};

	/* A forced leader may discard acknowledged commits, so the true lag is undefined. */
	if (!lag.enabled || sim->forced)
		return;
	if (node->phase == QUORUM_PHASE_PRIMARY)
		local.end = node->log.flush;
	if (sim->now - state->checked_at >= CHECK_SPACING)
	{
		state->checked_at = sim->now;
		note_unsound_nodes(sim);
		for (int i = 0; i < old->member_count; i++)
		{
			const SimNode *member = &sim->nodes[old->members[i].member.id - 1];

			sim_lag_note_replay(member);
			if (!old->members[i].is_leader)
				check_report(sim, node, member, quorum_lag_of_member(old, &old->members[i],
																	 sim_clock(sim, node).boot, local));
		}
	}
	memcpy(&state->view, view, offsetof(QuorumView, members) +
		   sizeof(view->members[0]) * (size_t) view->member_count);
}
