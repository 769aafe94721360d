/*
 * quorum_outcome.c
 *	  What becomes of an operator's request: one at a time, done or failed with a reason.
 *
 * What the leader does by itself (a hand-over for want of space, G3) is nobody's request: then
 * nothing here changes.
 */
#include <string.h>

#include "quorum_internal.h"

void
quorum_outcome_begin(QuorumNode *node, const QuorumAdmin *admin)
{
	memset(&node->outcome, 0, sizeof(node->outcome));
	node->outcome.request_id = admin->request_id;
	node->outcome_until = admin->limit_us > 0 && admin->limit_us < QUORUM_NEVER / 4 ?
		node->now.mono + admin->limit_us : QUORUM_NEVER;
}

bool
quorum_outcome_awaited(const QuorumNode *node)
{
	return node->outcome.request_id != 0 && !node->outcome.done;
}

void
quorum_outcome_is_about(QuorumNode *node, QuorumNodeId id)
{
	if (quorum_outcome_awaited(node))
		node->outcome.node_id = id;
}

void
quorum_outcome_done(QuorumNode *node, QuorumNodeId id)
{
	if (quorum_outcome_awaited(node) && node->outcome.node_id == id)
		node->outcome.done = true;
}

void
quorum_outcome_failed(QuorumNode *node, QuorumRefusal why)
{
	if (!quorum_outcome_awaited(node))
		return;
	node->outcome.done = true;
	node->outcome.failed = true;
	node->outcome.refusal = why;
}

void
quorum_outcome_told(QuorumNode *node, const char *reason)
{
	if (quorum_outcome_awaited(node))
		quorum_text_copy(node->outcome.reason, reason, QUORUM_REASON_SIZE);
	quorum_outcome_failed(node, QUORUM_REFUSAL_CUSTOM);
}
