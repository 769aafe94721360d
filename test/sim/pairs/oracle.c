/*
 * oracle.c
 *	  Decide whether some member could lead and commit under the current faults.
 *
 * The oracle reads only the faults, the WAL and the state files.  It neither calls the consensus
 * core nor reads its memory, so it does not share a mistake with it.
 */
#include "pairs.h"

#include "quorum_members.h"
#include "quorum_walpos.h"

/* Return true if a client could open a session on this member and have its WAL flushed. */
bool
oracle_accepts_clients(const SimNode *node)
{
	return !node->retired && !node->witness && node->hung_at == 0 && !node->disk_hung &&
		node->lacks == 0;
}

static bool
is_in_sync_set(const SimSet *set, const SimNode *node)
{
	return (set->in >> node->index & 1) != 0;
}

/* Return the end of the last complete record, or the claim of a recovering node. */
static QuorumWalPos
wal_end(const SimNode *node)
{
	const SimRecord *last = &node->log.records[sim_log_complete(&node->log, node->log.write) - 1];

	return node->disk_recovering ? node->disk_votes_by : (QuorumWalPos) {last->tli, last->end};
}

/* Return true if the node would need more than two seconds to replay its WAL. */
static bool
has_slow_backlog(const SimNode *node)
{
	return node->replay_speed != 0 && node->phase != QUORUM_PHASE_PRIMARY &&
		wal_end(node).lsn > node->replayed + 2 * node->replay_speed;
}

/*
 * Return true if the voter could vote for the candidate.  A former primary must restart before it
 * votes, which a hung postmaster or disk prevents.
 */
static bool
would_vote(const SimNode *voter, const SimNode *candidate, const SimSet *set, int assumptions)
{
	if (voter->witness)
		return true;
	if ((voter->hung_at != 0 || voter->disk_hung) && voter->phase != QUORUM_PHASE_STANDBY)
		return false;
	return (assumptions & ORACLE_COMPARE_WAL) == 0 || !is_in_sync_set(set, voter) ||
		quorum_walpos_compare(wal_end(voter), wal_end(candidate)) <= 0;
}

/*
 * Return true if the standby could flush WAL from this leader.  A hung postmaster cannot start a
 * walreceiver, but an existing stream continues.
 */
static bool
would_flush(const Sim *sim, const SimNode *standby, const SimNode *leader, bool leads,
			int assumptions)
{
	if (standby->witness || standby->disk_hung || sim->no_wal[standby->index][leader->index])
		return false;
	if ((assumptions & ORACLE_NO_COPY) != 0 && standby->copy_time != 0)
		return false;

	/* It has to finish crash recovery before it can follow (P13). */
	if ((assumptions & ORACLE_NO_REPLAY) != 0 && standby->replaying && has_slow_backlog(standby) &&
		standby->declined_term != 0)
		return false;
	return standby->hung_at == 0 || (leads && sim_stream_counts(sim, standby));
}

/*
 * Return true if the winner of the last election is replaying records that this node lacks.  A
 * witness would elect this node, but those records may have been acknowledged (E21).
 */
static bool
lacks_wal_of_winner(const Sim *sim, const SimNode *node)
{
	const SimNode *winner = &sim->nodes[sim->oracle.newest_leader];

	return sim->options.witnesses > 0 && !winner->retired && has_slow_backlog(winner) &&
		quorum_walpos_compare(wal_end(node), wal_end(winner)) < 0;
}

/*
 * Return true if the node could lead and commit.  It needs all acknowledged commits, a connected
 * majority, and enough standbys, of which a witness can replace one.  Unless it leads already, the
 * majority must also vote for it.
 */
static bool
could_serve(const Sim *sim, const SimNode *node, const SimSet *set, int assumptions)
{
	bool		leads = node->phase == QUORUM_PHASE_PRIMARY &&
		sim_log_end(&node->log).tli == sim->oracle.newest_term;
	int			votes = 1;
	int			standbys = 0;

	if (!oracle_accepts_clients(node) || node->disk_recovering || node->wants_clone ||
		!is_in_sync_set(set, node) || !sim_log_holds(&node->log, UINT64_MAX, &sim->oracle.tip))
		return false;
	if ((assumptions & ORACLE_NO_REPLAY) != 0 &&
		(has_slow_backlog(node) || lacks_wal_of_winner(sim, node)))
		return false;
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *other = &sim->nodes[i];

		if (other == node || other->retired || sim->no_dial[i][node->index] ||
			sim->no_dial[node->index][i])
			continue;
		votes += leads || would_vote(other, node, set, assumptions);
		standbys += would_flush(sim, other, node, leads, assumptions);
	}
	return votes > sim->options.nodes / 2 &&
		standbys >= sim->options.nodes / 2 - sim->options.witnesses;
}

/*
 * Return the letter of a member that could serve under the ORACLE_* assumptions, or 0.  With manual
 * failover, that must be A, unless A is down.
 */
char
oracle_who_could_serve(const Cluster *cluster, int assumptions)
{
	const Sim  *sim = cluster->sim;
	const SimSet *newest = &sim->nodes[0].disk_set;

	for (int i = 1; i < sim->options.nodes; i++)
	{
		if (quorum_set_id_compare(sim->nodes[i].disk_set.id, newest->id) > 0)
			newest = &sim->nodes[i].disk_set;
	}
	for (int i = 0; i < sim->options.nodes; i++)
	{
		if ((i == 0 || !cluster->manual || cluster->members[0]->retired) &&
			could_serve(sim, cluster->members[i], newest, assumptions))
			return (char) ('A' + i);
	}
	return 0;
}
