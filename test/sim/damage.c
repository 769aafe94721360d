/*
 * damage.c
 *	  Damage to acknowledged WAL, and the positions that a node saves to notice it (P15, W15).
 *
 * The damage hits one node at a time, whatever state the others are in.  It begins in WAL that the
 * node had flushed when it last saved ack_floor, which is the limit that the manual states.
 */
#include "quorum_walpos.h"
#include "sim.h"

#define SAVE_INTERVAL	(450 * SIM_MS)

/* Damage begins in one of this many records before the limit. */
#define DEPTH_RECORDS	20

/* Do what engine.c does after each event: note the position of the quorum, and save ack_floor. */
void
sim_damage_track(Sim *sim, SimNode *node)
{
	const QuorumNode *core = &node->core;
	QuorumHardState disk;

	if (node->witness || node->deputy || node->disk_hung || sim->now < node->save_floor_at)
		return;
	node->save_floor_at = sim->now + SAVE_INTERVAL;
	if (core->facts.position.tli == core->hard.term && (core->leading.gate_open || core->following.gate_open))
		node->confirmed = sim_log_record_before(&node->log, core->quorum_lsn);
	if (core->hard.recovering || core->facts.acked_record_end.lsn == 0)
		return;
	node->guarded = sim_log_record_before(&node->log, core->facts.acked_record_end.lsn);
	sim_disk_read(sim, node, &disk);
	disk.ack_floor = core->hard.ack_floor;
	sim_disk_format(node, &disk);
}

/* Shorten the WAL of a node that is about to start.  Its members are fixed, and none is recovering. */
void
sim_damage_wal(Sim *sim, SimNode *node)
{
	const SimOptions *options = &sim->options;
	int			first = node->guarded.index - sim_below(sim, DEPTH_RECORDS);
	QuorumLsn	keep;

	if (sim->healed || options->minority_only || options->change_every != 0 || options->sites ||
		options->zones || options->manual || sim_bits(node->disk_set.votes) < 3 ||
		sim_somebody_recovers(sim) || first < 1 || !sim_log_holds(&node->log, node->log.flush, &node->guarded))
		return;
	keep = node->log.records[first - 1].end;
	sim_trace(sim, node, "its WAL is damaged after %llX", (unsigned long long) keep);
	sim_check_loses(sim, node, keep);
	node->before_damage = sim_log_raw(&node->log, node->log.flush);
	sim_log_cut(&node->log, keep);
	node->guarded = (SimCommit) {0, 0, 0};
	node->tail_tli = node->forget_above = 0;
	node->damaged = node->disk_recovering = node->by_hand = true;
}

/* P15: a node that is about to store this state must not have taken intact WAL for damaged. */
void
sim_damage_check_alarm(Sim *sim, const SimNode *node, const QuorumHardState *hard)
{
	if (hard->recovering && !quorum_walpos_known(hard->votes_by) && !node->disk_recovering)
		sim_fail(sim, SIM_SAFETY, "P15: node %u reports a loss of WAL that is intact", node->id);
}

/* W15: an elected leader has all that a diverged node knows to be confirmed, so that it may rewind. */
void
sim_damage_check_diverged(Sim *sim, const SimNode *node, int history)
{
	if (!sim->forced && sim_log_holds(&node->log, node->log.flush, &node->confirmed) &&
		sim_shared_records(sim, node, history) <= node->confirmed.index)
		sim_fail(sim, SIM_SAFETY, "W15: the leader of node %u lacks the record at %llX, which a quorum had",
				 node->id, (unsigned long long) node->confirmed.end);
}
