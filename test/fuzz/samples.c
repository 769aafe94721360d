/*
 * samples.c
 *	  Valid messages and states, to begin with; and what is true of any that was decoded.
 */
#include "samples.h"

#include <string.h>

#include "fuzz.h"

static void
sample_text(char *text, char letter, size_t size, bool full)
{
	memset(text, letter, full ? size - 1 : (size_t) fuzz_some(1, size - 1));
}

void
sample_set(QuorumMemberSet *set, bool full)
{
	memset(set, 0, sizeof(*set));
	set->id = (QuorumSetId) {(QuorumTerm) fuzz_some(0, 9), (uint32_t) fuzz_some(0, 9)};
	set->next_node_id = 20;
	set->paused_until = (QuorumTime) fuzz_some(0, INT64_MAX);
	set->count = full ? QUORUM_MAX_NODES : (int) fuzz_some(1, 3);
	for (int i = 0; i < set->count; i++)
	{
		QuorumMember *member = &set->members[i];

		member->id = (QuorumNodeId) i + 1;
		member->kind = (QuorumMemberKind) fuzz_some(QUORUM_VOTER, QUORUM_LEARNER);
		member->becomes = (QuorumMemberKind) fuzz_some(0, QUORUM_WITNESS);
		member->left_out = fuzz_some(0, 1) == 1;
		member->quorum_port = (uint16_t) fuzz_some(1, UINT16_MAX);
		member->pg_port = (uint16_t) fuzz_some(0, UINT16_MAX);
		member->uuid[fuzz_some(0, QUORUM_UUID_SIZE - 1)] = (uint8_t) fuzz_some(0, 255);
		sample_text(member->name, 'n', QUORUM_NAME_SIZE, full);
		sample_text(member->host, 'h', QUORUM_HOST_SIZE, full);
		sample_text(member->zone, 'z', QUORUM_ZONE_SIZE, full);
		sample_text(member->site, 's', QUORUM_ZONE_SIZE, full);
	}
}

static void
sample_report(QuorumReport *report)
{
	report->late = fuzz_some(0, 1) == 1;
	report->source = (QuorumNodeId) fuzz_some(0, 15);
	report->passes_on = fuzz_some(0, 1) == 1;
	report->foreign_certificate = fuzz_some(0, 1) == 1;
	report->cluster_formed = fuzz_some(0, 1) == 1;
	report->read_obstacle = (uint8_t) fuzz_some(0, 255);
	report->replay_state = (uint8_t) fuzz_some(0, 255);
	report->slots = fuzz_some(0, UINT64_MAX);
	report->warm = fuzz_some(0, 255);
	sample_text(report->software.release, '2', QUORUM_RELEASE_SIZE, true);
	report->software.pg_version = (uint32_t) fuzz_some(0, UINT32_MAX);
	report->software.pending_restart = fuzz_some(0, 1) == 1;
	report->data_age_us = (QuorumTime) fuzz_some(0, INT64_MAX);
}

/* Fields that a type does not send are not read either: fill them all. */
void
sample_message(QuorumMessage *message, QuorumMessageType type, bool full)
{
	memset(message, 0, sizeof(*message));
	message->type = type;
	message->from = 1;
	message->to = 2;
	message->term = (QuorumTerm) fuzz_some(0, UINT32_MAX);
	message->role = (QuorumRole) fuzz_some(QUORUM_ROLE_FOLLOWER, QUORUM_ROLE_LEADER);
	message->set_id = (QuorumSetId) {(QuorumTerm) fuzz_some(0, 9), (uint32_t) fuzz_some(0, 9)};
	message->position = (QuorumWalPos) {(QuorumTerm) fuzz_some(0, 9), fuzz_some(0, UINT64_MAX)};
	message->proposed_term = (QuorumTerm) fuzz_some(0, UINT32_MAX);
	message->verdict = (QuorumVerdict) fuzz_some(QUORUM_GRANTED, QUORUM_REFUSED_NOT_READY);
	message->retry_after_us = (QuorumTime) fuzz_some(0, INT64_MAX);
	message->sent_at = (QuorumTime) fuzz_some(0, INT64_MAX);
	message->lease_us = (QuorumTime) fuzz_some(0, INT64_MAX);
	message->careful_until = (QuorumTime) fuzz_some(0, INT64_MAX);
	message->gate_open = fuzz_some(0, 1) == 1;
	message->quorum_lsn = fuzz_some(0, UINT64_MAX);
	message->gossip_count = full ? QUORUM_MAX_NODES : (int) fuzz_some(0, 2);
	for (int i = 0; i < message->gossip_count; i++)
	{
		QuorumGossip *gossip = &message->gossip[i];

		gossip->id = (QuorumNodeId) i;
		gossip->priority = (uint8_t) fuzz_some(0, 255);
		gossip->position = message->position;
		gossip->replay_lsn = fuzz_some(0, UINT64_MAX);
		gossip->recovering = fuzz_some(0, 1) == 1;
		gossip->deputy = fuzz_some(0, 1) == 1;
		gossip->lacks = (QuorumDegradation) fuzz_some(0, 1);
		gossip->heard_ago_us = (QuorumTime) fuzz_some(0, INT64_MAX);
		sample_report(&gossip->report);
	}
	sample_report(&message->report);
	message->bound.max_lag_us = (QuorumTime) fuzz_some(0, INT64_MAX);
	message->bound.timeout_us = (QuorumTime) fuzz_some(0, INT64_MAX);
	message->bound.count = full ? QUORUM_MAX_SITES : (int) fuzz_some(0, 2);
	for (int i = 0; i < message->bound.count; i++)
	{
		sample_text(message->bound.sites[i].site, 's', QUORUM_SITE_SIZE, full);
		message->bound.sites[i].lag_us = (QuorumTime) fuzz_some(0, INT64_MAX);
		message->bound.sites[i].given_up_at = (QuorumTime) fuzz_some(0, INT64_MAX);
	}
	message->trial = fuzz_some(0, 1) == 1;
	message->copy = (QuorumCopy) fuzz_some(QUORUM_COPY_NONE, QUORUM_COPY_CLONE);
	message->stream_term = (QuorumTerm) fuzz_some(0, UINT32_MAX);
	message->stream_flush = fuzz_some(0, UINT64_MAX);
	message->priority = (uint8_t) fuzz_some(0, 255);
	message->pg_port = (uint16_t) fuzz_some(0, UINT16_MAX);
	message->asks = fuzz_some(0, 1) == 1;
	message->votes = fuzz_some(0, 1) == 1;
	message->deputy = fuzz_some(0, 1) == 1;
	message->resign = (QuorumResignReason) fuzz_some(QUORUM_RESIGN_POSTMASTER_DIED,
													 QUORUM_RESIGN_HANDED_OVER);
	message->system_identifier = fuzz_some(0, UINT64_MAX);
	message->node_id = (QuorumNodeId) fuzz_some(1, 15);
	message->accepted = fuzz_some(0, 1) == 1;
	sample_text(message->reason.text, 'r', QUORUM_REASON_SIZE, full);
	sample_set(&message->members, full);
}

void
sample_hard_state(QuorumHardState *hard, bool full)
{
	memset(hard, 0, sizeof(*hard));
	memset(hard->cluster_id, 0xc1, sizeof(hard->cluster_id));
	hard->system_identifier = fuzz_some(0, UINT64_MAX);
	hard->node_id = (QuorumNodeId) fuzz_some(1, UINT32_MAX);
	memset(hard->uuid, 0x11, sizeof(hard->uuid));
	hard->term = (QuorumTerm) fuzz_some(0, UINT32_MAX);
	hard->vote = (QuorumNodeId) fuzz_some(0, UINT32_MAX);
	hard->recovering = fuzz_some(0, 1) == 1;
	hard->promise_us = (QuorumTime) fuzz_some(0, INT64_MAX);
	hard->ack_floor = (QuorumWalPos) {(QuorumTerm) fuzz_some(0, 9), fuzz_some(0, UINT64_MAX)};
	sample_set(&hard->members, full);
	hard->votes_by = (QuorumWalPos) {(QuorumTerm) fuzz_some(0, 9), fuzz_some(0, UINT64_MAX)};
}

void
check_set(const QuorumMemberSet *set)
{
	fuzz_require(set->count >= 0 && set->count <= QUORUM_MAX_NODES);
	fuzz_require(set->paused_until >= 0);
	for (int i = 0; i < set->count; i++)
	{
		const QuorumMember *member = &set->members[i];

		fuzz_require(member->id != QUORUM_NO_NODE);
		fuzz_require(member->kind >= QUORUM_VOTER && member->kind <= QUORUM_LEARNER);
		fuzz_require(member->becomes <= QUORUM_WITNESS);
		fuzz_require(memchr(member->name, '\0', sizeof(member->name)) != NULL);
		fuzz_require(memchr(member->host, '\0', sizeof(member->host)) != NULL);
		for (int j = 0; j < i; j++)
			fuzz_require(set->members[j].id != member->id);
	}
}
