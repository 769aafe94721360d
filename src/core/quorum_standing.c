/*
 * quorum_standing.c
 *	  Whether this node may stand for election, and when it does.
 *
 * This only orders the attempts; the votes decide (quorum_election.c).
 *
 * Rules (docs/internals/protocol.md):
 *	E1	A node stands only when its own promise is over, its log has been read (R5),
 *		it does not recover (S8), and it is a voter with data that is not left out (Y1).
 *		Nor does it when its postmaster, which has to pass a promotion on, hangs (G4).
 *	E5	The node with the longest log stands first: others wait rank times a step.
 *	E14	... but for one with which clients could not work, or would miss more.
 *	E15	A node with a large replay backlog stands after those with a smaller one.
 *	E13	Who cannot stand for a timeline that nobody leads restarts without it.
 */
#include "quorum_internal.h"
#include "quorum_replay_backlog.h"

#define QUORUM_RANK_STEP_MIN_US		2000
#define QUORUM_RANK_STEP_MAX_US		50000
#define QUORUM_ROUND_MIN_US			50000
#define QUORUM_ROUND_MAX_US			1000000

static const char unfit_history[] = QUORUM_HISTORY_TEXT;

static QuorumTime
clamp(QuorumTime value, QuorumTime low, QuorumTime high)
{
	return value < low ? low : value > high ? high : value;
}

QuorumTime
quorum_round_length(const QuorumNode *node)
{
	return clamp(node->config.heartbeat_us + node->longest_link.round_trip_us,
				 QUORUM_ROUND_MIN_US, QUORUM_ROUND_MAX_US);
}

/* E11: return the length of a round after this many doublings, which end at half a lease. */
static QuorumTime
extended_round_length(const QuorumNode *node, int doublings)
{
	QuorumTime	length = quorum_round_length(node);
	QuorumTime	longest = node->config.lease_us / 2;

	for (int i = 0; i < doublings && length < longest; i++)
		length = clamp(2 * length, length, longest);
	return length;
}

/*
 * E11: over slow links an answer takes longer than a round.  One that comes too late makes the
 * next round twice as long; where nobody answers rounds stay short, for whoever comes back.
 */
QuorumTime
quorum_pre_vote_round_length(const QuorumNode *node)
{
	return extended_round_length(node, node->standing.late);
}

/*
 * E11: a vote has to be durable before it leaves, and the disk of a voter may be slow.  When
 * votes came too late for a round the next one lasts twice as long, and whoever gave one
 * waits as much longer before it stands itself.
 */
QuorumTime
quorum_vote_round_length(const QuorumNode *node)
{
	return extended_round_length(node, node->standing.lost_votes);
}

/* Whom an operator forces to lead alone may be beyond that: nobody else could help. */
static bool
too_many_terms(const QuorumNode *node)
{
	QuorumTerm	limit = QUORUM_TERM_GAP_MAX *
		(quorum_members_majority(&node->hard.members) == 1 ? 2 : 1);

	return node->facts.newest_tli > node->hard.term + QUORUM_TERM_GAP_MAX ||
		node->hard.term > node->facts.position.tli + limit;
}

/* Return a fault that keeps this node from standing, and that no message shows, or NULL. */
static const char *
find_own_fault(const QuorumNode *node)
{
	if (node->facts.fsync_off)
		return QUORUM_FSYNC_TEXT;
	if (node->facts.postmaster_hangs)
		return node->facts.smart_shutdown ? QUORUM_SMART_STOP_TEXT : QUORUM_HUNG_TEXT;
	if (!node->facts.promotable)
		return unfit_history;
	return too_many_terms(node) ? QUORUM_TERMS_TEXT : NULL;
}

bool
quorum_may_stand(const QuorumNode *node, QuorumReason *reason)
{
	const char *why = NULL;
	QuorumReasonKind kind = QUORUM_REASON_OTHER;

	if (node->closed)
		why = "the server is stopping";
	else if (quorum_is_removed(node))
		why = "it was removed from the cluster";
	else if (!quorum_is_voter(node))
		why = "it is not a voter";
	else if (quorum_is_witness(node))
		why = "it is a witness";
	else if (node->hard.vote == QUORUM_VOTE_LOST &&
			 quorum_members_vote_count(&node->hard.members) == 1)
		why = "another leader has taken over";	/* rule F11 */
	else if (!quorum_members_is_in(&node->hard.members, node->hard.node_id))
		why = "out of sync: commits continue without it until it has caught up";
	else if (node->hard.recovering)
		why = "recovering: its WAL may lack acknowledged commits";
	else if (!node->facts_known || node->facts.phase == QUORUM_PHASE_STARTING)
		why = "it has not yet read all of its WAL";
	else if ((node->facts.lacks & QUORUM_DEGRADED_STARTING) != 0)
		why = QUORUM_STARTING_TEXT;
	else if (node->facts.phase == QUORUM_PHASE_PRIMARY)
		why = node->role == QUORUM_ROLE_LEADER ? NULL : "it has to restart as a standby first";
	else if (!quorum_walpos_known(node->facts.position))
		why = "the end of its WAL is not known";
	else if ((why = find_own_fault(node)) != NULL)
		kind = QUORUM_REASON_OWN_FAULT;
	else if (quorum_pause_holds(node))
	{
		why = QUORUM_PAUSED_TEXT;
		kind = QUORUM_REASON_PAUSED;
	}
	if (reason != NULL && why != NULL)
	{
		reason->kind = (uint8_t) kind;
		quorum_text_copy(reason->text, why, QUORUM_REASON_SIZE);
	}
	return why == NULL;
}

/* Return true if the leader has a fault, and no other member could replace it (G7, G11). */
static bool
is_only_successor(const QuorumNode *node)
{
	int			leader = quorum_members_find(&node->hard.members, node->leader);
	bool		wanted = node->following.seeks_successor ||
		(leader >= 0 && (node->peers[leader].lacks & QUORUM_DEGRADED_OUTAGE) != 0);

	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumPeer *peer = &node->peers[i];

		if (i != leader && peer->id != node->hard.node_id && quorum_is_heard(node, i) &&
			quorum_members_is_in(&node->hard.members, peer->id) && !peer->recovering &&
			(peer->lacks & QUORUM_DEGRADED_OUTAGE) == 0)
			return false;
	}
	return wanted;
}

/*
 * E9: return true if the cluster needs another leader, and this node could be elected after its
 * replay at startup.  The replies to query_silent_members() show which voters would elect it.
 */
bool
quorum_election_awaits_replay(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;
	bool		has_position = node->facts.phase != QUORUM_PHASE_STARTING;
	int			votes = 1;

	if ((has_position && (node->facts.lacks & QUORUM_DEGRADED_STARTING) == 0) ||
		!quorum_members_is_in(set, node->hard.node_id) || node->hard.recovering ||
		quorum_pause_holds(node) || quorum_manual_failover_forbids_candidacy(node))
		return false;
	if (node->leader != QUORUM_NO_NODE)
		return is_only_successor(node);
	for (int i = 0; i < set->count; i++)
	{
		const QuorumPeer *peer = &node->peers[i];
		bool		is_ahead = has_position && peer->log_read && !set->members[i].left_out &&
			quorum_walpos_compare(peer->position, node->facts.position) > 0;

		votes += quorum_members_votes(set, peer->id) && quorum_peer_is_here(node, peer) &&
			!peer->gone && !peer->promised && !is_ahead;
	}

	/* Another member may be about to be elected. */
	return votes >= quorum_members_majority(set) && !quorum_promise_active(node) &&
		node->now.mono >= node->standing.lost_at + node->config.lease_us / 2;
}

/* How long somebody else may take to lead before this node does something about itself. */
static QuorumTime
forget_at(const QuorumNode *node)
{
	return node->standing.unfit_since + node->config.lease_us / 2;
}

/*
 * E13: its leader died right after its election, and this node has the history file of that term
 * and no WAL.  Recovery has taken it for its own; the next boot removes it, and what else lies
 * above the end of this log (R16, R17).  If somebody has its WAL, that node wins, and the history
 * comes again.  What was promised is over, and says so, or that boot would wait for it.
 */
void
quorum_forget_history(QuorumNode *node, QuorumUpdate *update)
{
	QuorumReason reason;

	if (quorum_may_stand(node, &reason) || reason.kind != QUORUM_REASON_OWN_FAULT ||
		find_own_fault(node) != unfit_history || quorum_promise_active(node))
	{
		node->standing.unfit_since = 0;
		return;
	}
	if (node->standing.unfit_since == 0)
		node->standing.unfit_since = node->now.mono;
	if (node->now.mono < forget_at(node))
		return;
	node->hard_dirty = node->hard_dirty || node->hard.promise_us != 0;
	node->hard.promise_us = 0;
	quorum_emit_action(update, QUORUM_ACTION_FORGET, node->hard.term, QUORUM_NO_NODE);
}

QuorumTime
quorum_forget_deadline(const QuorumNode *node)
{
	if (node->standing.unfit_since == 0)
		return QUORUM_NEVER;
	return node->now.mono < forget_at(node) ? forget_at(node) : node->now.mono + 100000;
}

/*
 * Everybody compares the positions that the leader last told everybody, its own too: while WAL
 * flows the present one is ahead of all old news.
 */
QuorumCandidate
quorum_candidate(const QuorumNode *node, int index)
{
	const QuorumPeer *peer = &node->peers[index];
	QuorumWalPos position = node->following.gossip_position;
	QuorumLsn	replay_lsn = node->following.gossip_replay_lsn;

	if (peer->id != node->hard.node_id)
		return (QuorumCandidate) {peer->id, peer->priority, peer->position,
			quorum_member_health_problem_flags(node, index),
			quorum_replay_backlog_class(peer->received_lsn, peer->replay_lsn)};
	if (!quorum_walpos_known(position))
	{
		position = node->facts.position;
		position.lsn -= node->facts.incomplete_bytes;
		replay_lsn = node->facts.replay_lsn;
	}
	return (QuorumCandidate) {peer->id, node->config.priority, position,
		quorum_member_health_problem_flags(node, index),
		quorum_replay_backlog_class(position.lsn, replay_lsn)};
}

/* Return the claim of this node, which must be in its member set. */
QuorumCandidate
quorum_own_candidate(const QuorumNode *node)
{
	return quorum_candidate(node, quorum_members_find(&node->hard.members, node->hard.node_id));
}

/* Return true if an election can do without the lost leader and one more voter. */
bool
quorum_has_spare_voter(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;

	return quorum_members_vote_count(set) - 2 >= quorum_members_majority(set);
}

bool
quorum_stands_before(const QuorumCandidate *a, const QuorumCandidate *b)
{
	int			order = quorum_walpos_compare(a->position, b->position);
	QuorumDegradation first_a = a->lacks & QUORUM_DEGRADED_OUTRANKS_WAL;
	QuorumDegradation first_b = b->lacks & QUORUM_DEGRADED_OUTRANKS_WAL;

	/*
	 * E14.  While WAL flows nobody's log ends where another one's does.  If the one that stands
	 * first has too little, whoever refuses it stands at once (E5).
	 */
	if (first_a != first_b)
		return first_a < first_b;
	if (a->backlog != b->backlog)
		return a->backlog < b->backlog;
	if (order != 0)
		return order > 0;
	if (a->lacks != b->lacks)
		return a->lacks < b->lacks;
	return a->priority != b->priority ? a->priority > b->priority : a->id < b->id;
}

/* Return true if "other", the member at this index, could be elected. */
static bool
is_eligible(const QuorumNode *node, int index, const QuorumCandidate *other)
{
	return quorum_members_is_in(&node->hard.members, other->id) &&
		quorum_walpos_known(other->position) && !node->peers[index].recovering;
}

/* Return true if the member at this index is a voter with a better claim than "own". */
static bool
ranks_before(const QuorumNode *node, int index, const QuorumCandidate *own)
{
	QuorumCandidate other = quorum_candidate(node, index);

	return other.id != own->id && is_eligible(node, index, &other) &&
		quorum_stands_before(&other, own);
}

/* How many voters have a better claim?  This only orders the attempts; the votes decide. */
static int
own_rank(const QuorumNode *node)
{
	QuorumCandidate own = quorum_own_candidate(node);
	int			rank = 0;

	for (int i = 0; i < node->hard.members.count; i++)
		rank += ranks_before(node, i, &own);
	return rank;
}

/*
 * Return how long the requests of the better candidates may take to arrive (rule E5).  They lose
 * the leader later if they are farther from it, or if an idle leader has left this node out of its
 * last heartbeat (rule L9).  If the election needs their votes, they assert themselves (rule E8).
 */
static QuorumTime
time_for_better_requests(const QuorumNode *node)
{
	QuorumCandidate own = quorum_own_candidate(node);
	QuorumTime	time = 0;
	QuorumTime	skipped = 0;
	bool		is_first = true;

	for (int i = 0; i < node->hard.members.count && quorum_has_spare_voter(node); i++)
	{
		if (node->peers[i].silent)
			skipped = node->quorum_lsn >= node->leader_lsn ? node->config.heartbeat_us : 0;
		else if (ranks_before(node, i, &own))
		{
			time += node->longest_link.round_trip_us * 3 / 2;
			is_first = false;
		}
	}
	return is_first ? 0 : clamp(time + skipped, 0, node->config.lease_us);
}

/*
 * Return how much longer than its rank this node waits for a much better candidate.  On a busy
 * host, one rank step is too short to let that one win.  A damaged node yields to a sound one (rule
 * G10), and a node with a replay backlog to one with less (rule E15).
 */
static QuorumTime
time_to_yield(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;
	int			self = quorum_members_find(set, node->hard.node_id);
	QuorumCandidate own = quorum_candidate(node, self);
	QuorumTime	time = 0;
	QuorumTime	replay_us = 0;

	for (int i = 0; i < set->count; i++)
	{
		QuorumCandidate other = quorum_candidate(node, i);

		if (!ranks_before(node, i, &own))
			continue;
		if ((own.lacks & ~other.lacks & QUORUM_DEGRADED_ANY_DAMAGE) != 0)
			return node->config.lease_us / 2;
		if (other.backlog < own.backlog)
		{
			time = quorum_round_length(node);
			if (other.id != node->standing.lost_leader)
				replay_us = quorum_replay_estimate(node, self).time_us;
		}
	}

	/* Replay continues meanwhile, so a long one leaves the other member time for a second round. */
	return clamp(replay_us, time, node->config.lease_us / 2);
}

static QuorumTime
rank_step(const QuorumNode *node)
{
	return clamp(node->config.heartbeat_us / 20, QUORUM_RANK_STEP_MIN_US,
				 QUORUM_RANK_STEP_MAX_US);
}

/*
 * V18: each election after which nobody could lead has cost every member a file, and there is a
 * limit.  A cause that lasts, as a disk without inodes, must not reach it before somebody looks:
 * it takes a second more after a hundred of them, and days to the limit.
 */
static QuorumTime
pause_after_wasted_terms(const QuorumNode *node)
{
	QuorumTerm	tli = node->facts.position.tli;
	QuorumTime	wasted = tli == 0 || node->hard.term <= tli ? 0 : node->hard.term - tli;

	wasted = clamp(wasted, 0, QUORUM_TERM_GAP_MAX);
	return wasted * wasted * wasted;
}

/*
 * Return how long an election is left to a named successor (rule T3) or the best voter (rule E8).
 * One round is not enough on a busy host, where that one or a voter may not be scheduled so long.
 */
QuorumTime
quorum_head_start(const QuorumNode *node)
{
	QuorumTime	half_lease = node->config.lease_us / 2;

	return clamp(half_lease, quorum_round_length(node), QUORUM_ROUND_MAX_US);
}

void
quorum_plan_election(QuorumNode *node)
{
	QuorumTime	step = rank_step(node);
	int			rank = own_rank(node);
	QuorumTime	from = node->now.mono > node->promise_until ? node->now.mono : node->promise_until;

	rank += (int) (time_to_yield(node) / step);

	/* A switchover names its successor; the others stand only if it does not come. */
	if (node->following.successor != QUORUM_NO_NODE)
		rank = node->following.successor == node->hard.node_id ? 0 :
			rank + (int) (quorum_head_start(node) / step);
	else
		from += time_for_better_requests(node);
	node->standing.election_at = from + rank * step + pause_after_wasted_terms(node);

	/*
	 * Who led or stood last and comes back from a boot lets the others go first: after a
	 * switchover the successor, after anything else somebody who did not just fail.  Whoever
	 * has followed a leader since did not just fail either: it stands in its turn, as a
	 * successor at once (T3).
	 */
	if (node->hard.term == node->boot_term && node->hard.vote == node->hard.node_id &&
		!node->has_followed && quorum_members_vote_count(&node->hard.members) > 1)
		node->standing.election_at += quorum_round_length(node);
	if (rank > 0)
		node->standing.election_at += quorum_random_between(&node->random, 0, step / 2);
}

/*
 * The connection to the leader has broken.  Start to probe it, if quorum.death_proof is on (rule
 * L4), and expect the best of the other candidates to succeed it.  This node is left out, because
 * it needs no stream if it wins.
 */
void
quorum_doubt_leader(QuorumNode *node)
{
	QuorumCandidate best = {0};

	if (node->config.death_proof)
		node->standing.probe_at = node->now.mono;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumCandidate other = quorum_candidate(node, i);

		if (other.id != node->hard.node_id && other.id != node->leader &&
			is_eligible(node, i, &other) &&
			(best.id == QUORUM_NO_NODE || quorum_stands_before(&other, &best)))
			best = other;
	}
	node->standing.expected = best.id;
}

void
quorum_standing_over(QuorumNode *node)
{
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
		node->peers[i].verdict = QUORUM_GRANTED;
	node->standing.expected = QUORUM_NO_NODE;
	node->standing.probe_at = QUORUM_NEVER;
	node->standing.election_at = QUORUM_NEVER;
	node->standing.round_ends_at = QUORUM_NEVER;
	node->standing.awaits_other = false;
	node->standing.unfit_since = 0;
	node->standing.distrust_until = 0;
	node->standing.followable = false;
	node->standing.reserved_until = 0;
	node->standing.lacks = 0;
	node->standing.refusing_since = 0;
	node->standing.requested_until = 0;
	node->standing.withheld = false;
	node->standing.lost_rounds = 0;
	node->standing.lost_votes = 0;
	node->standing.late -= node->standing.late > 0 ? 1 : 0;
}

/*
 * After a lost round: later each time, and by chance, so that two losers do not meet
 * again.  A pre-vote costs nothing and what refused it may be over in a moment; a lost
 * vote has cost a term.
 */
void
quorum_plan_retry(QuorumNode *node, bool cost_a_term)
{
	QuorumTime	longest = node->config.lease_us / 2;
	QuorumTime	wait = cost_a_term ? quorum_round_length(node) : rank_step(node);
	QuorumTime	hint = QUORUM_NEVER;

	for (int i = 0; i < node->standing.lost_rounds && wait < longest; i++)
		wait *= 2;
	if (wait > longest)
		wait = longest;
	node->standing.lost_rounds++;
	node->standing.lost_votes += cost_a_term ? 1 : 0;
	node->standing.election_at = node->now.mono + quorum_random_between(&node->random, wait / 2,
															   wait * 3 / 2);

	/* A voter told when its promise ends: asking right after is not too early. */
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumTime	at = node->peers[i].reply_retry_at;

		if (at != 0 && at < hint)
			hint = at;
	}
	if (hint < node->standing.election_at)
		node->standing.election_at = hint + quorum_random_between(&node->random, 500, 3000);
	node->standing.election_at += pause_after_wasted_terms(node);
}
