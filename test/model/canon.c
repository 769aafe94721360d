/*
 * canon.c
 *	  The one form of a core that stands for all that behave alike, and its bytes.
 *
 * Three kinds of fields are taken out of a core's memory: those that are for people
 * (notes, views), those that only order attempts (the search tries every order), and
 * instants so old that nothing distinguishes them any more.  Everything else is kept,
 * also fields that were added after this was written: they make more states, not less.
 */
#include <stddef.h>
#include <string.h>

#include "canon.h"

#define HEARTBEAT		(LEASE / 4)
#define OLD				(3 * LEASE)
#define PROMOTION_LIMIT LEASE

/* ---- where everything begins -------------------------------------------- */

void
canon_hard(QuorumHardState *hard, int node)
{
	memset(hard, 0, sizeof(*hard));
	hard->cluster_id[0] = 1;
	hard->system_identifier = 1;
	hard->node_id = (QuorumNodeId) node + 1;
	hard->uuid[0] = (uint8_t) (node + 1);
	hard->term = 1;
	hard->members.id = (QuorumSetId) {1, 1};
	hard->members.next_node_id = (QuorumNodeId) scope.nodes + 1;
	hard->members.count = scope.nodes;
	if (node != scope.witness)
		hard->ack_floor = (QuorumWalPos) {1, LSN_STEP};
	for (int i = 0; i < scope.nodes; i++)
	{
		QuorumMember *member = &hard->members.members[i];

		member->id = (QuorumNodeId) i + 1;
		member->kind = i == scope.witness ? QUORUM_WITNESS :
			i == scope.learner ? QUORUM_LEARNER : QUORUM_VOTER;
		member->quorum_port = (uint16_t) (i + 1);
		member->uuid[0] = (uint8_t) (i + 1);
		member->name[0] = 'n';
		member->name[1] = (char) ('1' + i);
		member->host[0] = 'h';
		member->zone[0] = scope.zones != 0 ? (char) ('a' + i / 2) : '\0';
	}
	hard->members.survives_zone = scope.zones != 0;
}

void
canon_init(Local *local)
{
	QuorumConfig config;

	memset(&config, 0, sizeof(config));
	config.lease_us = LEASE;
	config.heartbeat_us = HEARTBEAT;
	config.promotion_limit_us = PROMOTION_LIMIT;
	config.auto_rewind = config.deputy = scope.rewinds > 0;
	if (local->disk.node_id == (QuorumNodeId) scope.witness + 1)
		config = quorum_config_without_data(LEASE);
	config.death_proof = true;	/* adds to the ways in which a promise ends */
	quorum_init(&local->node, &config, &local->disk, 1, (QuorumInstant) {NOW, NOW, NOW});
}

/* ---- the one form ------------------------------------------------------- */

/* An instant of the past: nothing asks how old it is beyond some age. */
static QuorumTime
past(QuorumTime at, QuorumTime oldest)
{
	return at != 0 && at < NOW - oldest ? NOW - oldest : at;
}

/* An instant until which something holds: what is over is over. */
static QuorumTime
until(QuorumTime at)
{
	return at <= NOW ? 0 : at;
}

static void
canon_set(QuorumMemberSet *set)
{
	for (int i = set->count; i < QUORUM_MAX_NODES; i++)
		memset(&set->members[i], 0, sizeof(set->members[i]));
}

/* To the sync set, to changes, hand-overs and rewinds only. */
static bool
who_is_there_matters(void)
{
	return scope.witness >= 0 || scope.changes + scope.switches + scope.stops + scope.rewinds > 0;
}

static void
canon_peer(const QuorumNode *node, QuorumPeer *peer)
{
	bool		leads = node->role == QUORUM_ROLE_LEADER;

	/* For views, and for the order in which nodes stand. */
	memset(&peer->position, 0, sizeof(peer->position));
	memset(&peer->last_position, 0, sizeof(peer->last_position));
	peer->acked_sent = 0;
	peer->confirms_change &= node->change.step == QUORUM_CHANGE_WAIT_VOTERS;
	peer->round_trip_us = peer->fastest_ack_us = peer->sampled_since = 0;
	peer->beat_acked = peer->promised = false;
	peer->clock = peer->clock_offset = 0;
	peer->priority = 0;
	peer->report.read_obstacle = 0;
	peer->replay_lsn = peer->received_lsn = peer->replay_max = 0;
	peer->replayed_at = 0;
	peer->gossip_heard_at = peer->lost_at = 0;
	peer->reply_retry_at = 0;
	peer->doubt_at = 0;
	peer->verdict = 0;

	/* E7, G2 and what rests on 30 leases: never in a world of a few leases; G1: no disk is slow. */
	if (scope.stops == 0)
		peer->log_read = false;
	peer->later_term_since = 0;
	peer->recovering_since = 0;

	peer->acked_until = leads ? until(peer->acked_until) : 0;
	peer->unable_since = leads && scope.witness >= 0 ? past(peer->unable_since, LEASE) : 0;

	if (!who_is_there_matters())
		peer->heard_at = 0;
	else if (peer->heard_at != 0 && (!leads || peer->heard_at < NOW - LEASE))
		peer->heard_at = NOW - OLD;
	if (scope.witness < 0)
		peer->gone = false;
	if (node->role == QUORUM_ROLE_FOLLOWER || node->role == QUORUM_ROLE_LEADER)
		peer->replied = peer->granted = false;
	if (!node->boot_hold)
		peer->denies_leading = false;

	/* A round that cannot be won any more is given up sooner or later. */
	if (scope.slow_pre_votes == 0)
		peer->replied = peer->granted;
	if (node->role == QUORUM_ROLE_FOLLOWER || peer->term != node->hard.term)
		peer->term = 0;
	if (!leads || peer->stream_term != node->hard.term)
	{
		peer->stream_term = 0;
		peer->stream_flush = 0;
	}
	if (!leads)
		peer->diverged = peer->silent = peer->returns = false;
	if (!leads || quorum_set_id_compare(peer->set_id, node->hard.members.id) != 0)
		peer->set_id = (QuorumSetId) {0, 0};
}

static void
canon_follower(QuorumNode *node)
{
	node->quorum_lsn = 0;
	memset(&node->outcome, 0, sizeof(node->outcome));
	memset(&node->transfer, 0, sizeof(node->transfer));
	node->reported_flush = node->leader == 0 ? 0 : node->facts.stream_flush;
	if (node->leader == 0)
		node->following.gate_open = node->following.rewind_granted = false;
	node->promise_until = until(node->promise_until);
	if (node->promise_until == 0)
		node->boot_hold = false;
}

static void
canon_leader(QuorumNode *node)
{
	node->leading.elected_at = past(node->leading.elected_at, PROMOTION_LIMIT);
	if (node->leading.opened && node->leading.lease_until != 0 && scope.witness < 0)
		node->leading.elected_at = NOW - PROMOTION_LIMIT;
	node->leading.opening_since = past(node->leading.opening_since, PROMOTION_LIMIT);
	if (node->leading.opened)
		node->leading.opening_since = NOW;
	if (node->leading.promoted)
		node->leading.replay_lsn = 0;
	if (!who_is_there_matters())
		node->quorum_lsn = node->leading.heartbeat_lsn = node->leading.caught_up_lsn = 0;
	node->leading.heartbeat_at = FAR;
	if (node->leading.lease_until != 0 && node->leading.lease_until <= NOW)
		node->leading.lease_until = 1;
	if (NOW - node->leading.rewind_sent >= 2 * LEASE)
		node->leading.rewinding = 0;
	if (node->leading.rewinding == 0)
		node->leading.rewind_sent = 0;
	if (node->outcome.done)
		memset(&node->outcome, 0, sizeof(node->outcome));
	memset(node->outcome.reason, 0, sizeof(node->outcome.reason));
	node->reported_flush = 0;
	node->following.rewind_granted = node->following.gate_open = false;
	if (node->transfer.target != 0)
		node->transfer.give_up_at = FAR;
}

static void
canon_change(QuorumChange *change)
{
	QuorumChange was = *change;

	memset(change, 0, sizeof(*change));
	change->step = was.step;
	if (was.step == QUORUM_CHANGE_WAIT_VOTERS || was.step == QUORUM_CHANGE_WAIT_LSN)
	{
		change->next = was.next;
		change->lsn = was.lsn;
		change->give_up_at = FAR;
		canon_set(&change->next);
	}
	else if (was.step == QUORUM_CHANGE_WAIT_SET)
	{
		change->old = was.old;
		canon_set(&change->old);
	}
}

static void
canon_node(QuorumNode *node)
{
	node->random.state = 1;
	node->leading.beat_at = 0;
	node->now = (QuorumInstant) {NOW, NOW, NOW};
	node->standing.probe_at = QUORUM_NEVER;
	node->takeover.ask_at = QUORUM_NEVER;	/* the query of silent members decides nothing */
	node->standing.election_at = FAR;
	node->standing.round_ends_at = node->role == QUORUM_ROLE_FOLLOWER ||
		node->role == QUORUM_ROLE_LEADER ? QUORUM_NEVER : FAR;
	if (node->pending_vote.candidate == 0)
		memset(&node->pending_vote, 0, sizeof(node->pending_vote));
	node->standing.lost_rounds = 0;
	node->standing.stood_at = 0;	/* a repeated request for votes is a duplicate message */
	node->standing.awaits_other = false;
	node->leading.vote_us = node->leading.writing_at = 0;
	node->following_noted = 0;
	node->unaccepted_until = 0;
	node->diverged_noted = false;
	node->pause_noted = 0;
	node->clock_offset = 0;
	memset(&node->outage, 0, sizeof(node->outage));
	memset(&node->last_outage, 0, sizeof(node->last_outage));
	node->following.shown_at = 0;
	node->following.shown_lsn = 0;
	node->following.leader_lsn_until = 0;
	node->resumed_until = 0;
	node->chosen = false;
	node->leading.unfollowed_since = 0;
	node->space_again_at = 0;
	node->failed_at = 0;
	node->failed_leaders = 0;
	node->stop_by = node->stop_by != 0 ? FAR : 0;
	node->take_in_at = 0;
	node->leading.invite_at = node->leading.invite_until = 0;
	node->leading.heartbeat_sent = node->leading.round_start = 0;
	node->standing.late = 0;
	node->standing.followable = node->standing.told_replay = false;
	node->following.seeks_successor = false;
	node->following.failed_leaders = 0;
	node->standing.lost_at = node->standing.reserved_until = 0;
	node->standing.lacks = 0;
	memset(&node->longest_link, 0, sizeof(node->longest_link));
	node->standing.lost_leader = QUORUM_NO_NODE;
	node->standing.successor = node->standing.expected = QUORUM_NO_NODE;
	node->linger_until = node->handed_over != 0 ? FAR : 0;
	node->outcome_until = 0;
	memset(&node->following.gossip_position, 0, sizeof(node->following.gossip_position));
	node->following.gossip_replay_lsn = 0;
	if (!node->hard.recovering)
		node->leader_lsn = 0;
	if (!node->config.auto_rewind)
		node->following.rewind_granted = false;
	if (node->role == QUORUM_ROLE_LEADER)
		canon_leader(node);
	else
		canon_follower(node);
	if (!node->boot_hold)
		node->boot_term = 0;
	canon_change(&node->change);
	canon_set(&node->hard.members);
	node->boot_at = 0;
	for (int i = 0; i < node->hard.members.count; i++)
		canon_peer(node, &node->peers[i]);
}

void
canon_local(Local *local)
{
	canon_set(&local->disk.members);

	/* The host saves ack_floor (P15).  Only a rewind or damage shortens a log. */
	if (local->alive)
		local->disk.ack_floor = local->node.hard.ack_floor;
	if (scope.rewinds == 0 && scope.scans == 0 && scope.damage == 0)
	{
		local->disk.ack_floor = (QuorumWalPos) {0, 0};
		local->node.hard.ack_floor = (QuorumWalPos) {0, 0};
	}
	if (local->published.lease_until <= NOW)
		local->published.lease_until = 0;
	if (local->alive)
		canon_node(&local->node);
}

void
canon_message(QuorumMessage *message)
{
	int			kept = 0;

	message->priority = message->backlog = 0;
	memset(&message->longest_link, 0, sizeof(message->longest_link));
	message->replay_lsn = 0;
	message->retry_after_us = 0;
	message->quorum_lsn = 0;
	message->careful_until = 0;
	message->clock = message->wall = message->served_at = 0;
	memset(&message->outage, 0, sizeof(message->outage));
	if (message->sent_at == 0)
		message->lease_us = 0;
	if (message->type != QUORUM_MSG_VOTE_REQUEST &&
		message->type != QUORUM_MSG_PRE_VOTE_REQUEST &&
		(message->type != QUORUM_MSG_HEARTBEAT || scope.rewinds == 0))
		memset(&message->position, 0, sizeof(message->position));
	if (message->sent_at != 0)
		message->sent_at = past(message->sent_at, LEASE);
	for (int i = 0; i < message->gossip_count; i++)
	{
		QuorumGossip *gossip = &message->gossip[i];

		if (!gossip->recovering)
			continue;
		memset(&gossip->position, 0, sizeof(gossip->position));
		gossip->priority = 0;
		gossip->replay_lsn = 0;
		gossip->heard_ago_us = QUORUM_NEVER;
		message->gossip[kept++] = *gossip;
	}
	message->gossip_count = kept;
}

/* ---- before an event ----------------------------------------------------- */

void
canon_prepare(QuorumNode *node, bool fire, bool give_up)
{
	/* Whoever would stand at once because nobody has a better claim, waits. */
	QuorumWalPos claim = {fire ? 0 : UINT32_MAX, fire ? 0 : UINT64_MAX};

	for (int i = 0; i < node->hard.members.count; i++)
		node->peers[i].position = claim;
	if (fire)
	{
		node->standing.election_at = NOW;
		node->linger_until = NOW;
		if (node->role == QUORUM_ROLE_LEADER)
			node->leading.heartbeat_at = NOW;
		if (node->role != QUORUM_ROLE_FOLLOWER)
			node->standing.round_ends_at = NOW;
		if (node->stop_by != 0)
			node->stop_by = NOW + 1;	/* its patience is nearly over */
	}
	if (give_up)
	{
		node->change.give_up_at = NOW;
		node->transfer.give_up_at = NOW;
		if (node->stop_by != 0)
			node->stop_by = NOW;
	}
}

/* ---- time ---------------------------------------------------------------- */

static void
age(QuorumTime *at, int64_t by)
{
	if (*at > 1 && *at != QUORUM_NEVER && *at != FAR)
		*at -= by;
}

void
canon_age(Local *local, int64_t by)
{
	QuorumNode *node = &local->node;

	age(&local->published.lease_until, by);
	if (!local->alive)
		return;
	age(&node->promise_until, by);
	age(&node->leading.lease_until, by);
	age(&node->leading.elected_at, by);
	age(&node->leading.opening_since, by);
	age(&node->leading.rewind_sent, by);
	for (int i = 0; i < node->hard.members.count; i++)
	{
		age(&node->peers[i].heard_at, by);
		age(&node->peers[i].acked_until, by);
		age(&node->peers[i].unable_since, by);
	}
}

/* ---- for the search and for people --------------------------------------- */

static uint8_t
bits(const QuorumMemberSet *set, bool (*is) (const QuorumMemberSet *set, QuorumNodeId id))
{
	uint8_t		all = 0;

	for (int i = 0; i < set->count; i++)
	{
		if (is(set, set->members[i].id))
			all |= (uint8_t) (1 << (set->members[i].id - 1));
	}
	return all;
}

void
canon_shared(const Local *local, Shared *shared)
{
	const QuorumNode *node = &local->node;
	const QuorumHardState *hard = local->alive ? &node->hard : &local->disk;

	memset(shared, 0, sizeof(*shared));
	shared->alive = local->alive;
	shared->gate_open = local->published.gate_open;
	shared->hold_wal = local->published.hold_wal;
	shared->role = local->published.role;
	shared->leader = local->published.leader;
	shared->fence = local->published.fence;
	shared->need = local->published.need;
	shared->rule = local->published.rule;
	shared->told = local->published.told;
	shared->leads_now = local->published.lease_until > NOW;
	shared->term = (uint8_t) hard->term;
	shared->vote = (uint8_t) hard->vote;
	shared->recovering = hard->recovering;
	shared->voters = bits(&hard->members, quorum_members_votes);
	for (int i = 0; i < scope.nodes; i++)
		shared->removed |= (uint8_t) (quorum_members_has_removed(&hard->members, (QuorumNodeId) i + 1) << i);
	shared->out = (uint8_t) (shared->voters & ~bits(&hard->members, quorum_members_is_in));
	if (scope.witness >= 0)
		shared->out &= (uint8_t) ~(1 << scope.witness);
	shared->set = (uint64_t) hard->members.id.term << 32 | hard->members.id.version;
	if (!local->alive)
		return;
	shared->change = (uint8_t) node->change.step;
	shared->promised = node->promise_until > NOW;
	shared->handed_over = node->handed_over != 0;
	shared->wants_time = node->change.step == QUORUM_CHANGE_WAIT_VOTERS ||
		node->change.step == QUORUM_CHANGE_WAIT_LSN || node->transfer.target != 0 || node->stop_by != 0;
	shared->wants_facts = (node->change.step == QUORUM_CHANGE_WAIT_LSN &&
						   node->change.lsn == 0) ||
		(node->transfer.target != 0 && node->transfer.lsn == 0);
}
