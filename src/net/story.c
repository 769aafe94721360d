/*
 * story.c
 *	  The words for what happens to a node: for its log, and for quorum.history.
 *
 * Which events there are is the core's business (QuorumNote), where they are kept the
 * host's.
 */
#include "story.h"

#include <time.h>

#include "core/quorum_words.h"

#define TELL(event_name, ...) \
	(story->event = (event_name), snprintf(story->text, sizeof(story->text), __VA_ARGS__))

/* What a note does to the clock of an election. */
typedef enum Clock
{
	LEAVES_CLOCK,
	STARTS_CLOCK_IF_IDLE,		/* nobody was lost: first election */
	STOPS_CLOCK
} Clock;

/*
 * Notes that name no more than their peer (%p), their term (%t) or their turn (%w).  The drill
 * reads the texts in the log, so they stay as they are.
 */
static const struct
{
	const char *event;
	const char *text;
	Clock		clock;
}			notes[] = {
	[QUORUM_NOTE_PRE_VOTE] = {"pre_vote", "pre-vote for term %t", STARTS_CLOCK_IF_IDLE},
	[QUORUM_NOTE_CANDIDATE] = {"candidate", "candidate in term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_ELECTED] = {"elected", "elected leader of term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_VOTED] = {"voted", "voted for %p in term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_LEADER_FOUND] = {"leader_found", "leader is %p in term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_PROMOTED] = {"promoted", "promoted to timeline %t", LEAVES_CLOCK},
	[QUORUM_NOTE_GATE_OPEN] = {"gate_open", "now accepting writes in term %t", STOPS_CLOCK},
	[QUORUM_NOTE_GATE_CLOSED] = {"gate_closed", "stopped accepting writes in term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_LEASE_LAPSED] = {"lease_lapsed", "lease of term %t lapsed", LEAVES_CLOCK},
	[QUORUM_NOTE_FOLLOWING] = {"following", "following %p in term %t", STOPS_CLOCK},
	[QUORUM_NOTE_DIVERGED] = {"diverged", "needs a rewind to follow %p in term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_MEMBER_ADDED] = {"member_added", "%p joins as a learner", LEAVES_CLOCK},
	[QUORUM_NOTE_MEMBER_VOTER] = {"member_voter", "%p is a voter now", LEAVES_CLOCK},
	[QUORUM_NOTE_MEMBER_REMOVED] = {"member_removed", "%p is no longer a member", LEAVES_CLOCK},
	[QUORUM_NOTE_MEMBER_LEARNER] = {"member_learner", "%p is a learner now", LEAVES_CLOCK},
	[QUORUM_NOTE_MEMBER_MOVED] = {"member_moved", "%p has another address", LEAVES_CLOCK},
	[QUORUM_NOTE_HAND_OVER_FAILED] = {"hand_over_failed",
	"%p did not take over term %t in time: this server remains the leader", LEAVES_CLOCK},
	[QUORUM_NOTE_LEFT_OUT] = {"left_out",
	"commits continue without %p: it cannot lead before it has caught up", LEAVES_CLOCK},
	[QUORUM_NOTE_TAKEN_IN] = {"taken_in", "%p has caught up: commits wait for it again", LEAVES_CLOCK},
	[QUORUM_NOTE_RESUMED] = {"resumed", "automatic failover is on again", LEAVES_CLOCK},
	[QUORUM_NOTE_FORCED] = {"forced", "%p was forced by an operator to lead without a majority", LEAVES_CLOCK},
	[QUORUM_NOTE_CLUSTER_DEMOTED] = {"cluster_demoted",
	"standby cluster from turn %w on: it refuses commits of clients", LEAVES_CLOCK},
	[QUORUM_NOTE_CLUSTER_PROMOTED] = {"cluster_promoted",
	"turn %w: this cluster accepts commits of clients", LEAVES_CLOCK},
	[QUORUM_NOTE_ELECTION_WITHHELD] = {"failover_withheld",
	"automatic failover is off: %p would have been elected after term %t", LEAVES_CLOCK},
	[QUORUM_NOTE_HANDOVER_WITHHELD] = {"failover_withheld",
	"automatic failover is off: %p would have given up term %t because of a fault", LEAVES_CLOCK},
};

const char *
pgq_story_name(QuorumNodeId id, const QuorumMemberSet *members)
{
	for (int i = 0; i < members->count; i++)
		if (members->members[i].id == id)
			return members->members[i].name;
	return "node";				/* left the member set, or never was in it */
}

/* Of the wall clock, as the file has it. */
static void
tell_instant(QuorumTime wall, char *text, size_t size)
{
	time_t		seconds = (time_t) (wall / 1000000);
	struct tm	tm = {0};

	(void) gmtime_r(&seconds, &tm);
	(void) strftime(text, size, "%Y-%m-%d %H:%M:%S UTC", &tm);
}

static void
tell_address(QuorumNodeId id, const QuorumMemberSet *members, PgqStory *story)
{
	for (int i = 0; i < members->count; i++)
		if (members->members[i].id == id)
			snprintf(story->detail, sizeof(story->detail), "%s:%u", members->members[i].host,
					 members->members[i].quorum_port);
}

/* Notes that end something, each with a reason. */
static void
tell_loss(const QuorumNote *note, const char *peer, PgqStory *story)
{
	QuorumTerm	term = note->term;
	const char *reason = quorum_loss_text((QuorumLossReason) note->why);

	if (note->type == QUORUM_NOTE_LEADER_LOST)
	{
		if (note->why == QUORUM_LOSS_HANDED_OVER)
			TELL("leader_lost", "leader %s of term %u has handed over", peer, term);
		else
			TELL("leader_lost", "leader %s of term %u lost: %s", peer, term, quorum_lost_leader_text(note->why));
		story->starts_clock = true;
	}
	else if (note->type == QUORUM_NOTE_REFUSED)
	{
		reason = quorum_verdict_text((QuorumVerdict) note->why);
		TELL("refused", "refused a vote to %s in term %u: %s", peer, term, reason);
	}
	else if (note->type == QUORUM_NOTE_STEPPED_DOWN)
	{
		TELL("stepped_down", "stepped down from term %u: %s", term, reason);
		story->starts_clock = true;
	}
	else
	{
		reason = quorum_resign_text((QuorumResignReason) note->why);
		TELL("resigned", "resigned from term %u: %s", term, reason);
	}
	strlcpy(story->detail, reason, sizeof(story->detail));
}

static void
tell_plain(const QuorumNote *note, const char *peer, PgqStory *story)
{
	char	   *to = story->text;
	char	   *end = to + sizeof(story->text) - 1;

	story->event = notes[note->type].event;
	story->starts_clock_if_idle = notes[note->type].clock == STARTS_CLOCK_IF_IDLE;
	story->stops_clock = notes[note->type].clock == STOPS_CLOCK;
	for (const char *text = notes[note->type].text; *text != '\0' && to < end; text++)
	{
		if (*text != '%')
			*to++ = *text;
		else if (*++text == 'p')
			to += snprintf(to, end - to, "%s", peer);
		else
			to += snprintf(to, end - to, "%u", *text == 't' ? note->term : (uint32) note->why);
	}
}

void
pgq_story_tell(PgqStory *story, const QuorumNote *note, const QuorumMemberSet *members)
{
	char		peer[QUORUM_NAME_SIZE + 16];

	memset(story, 0, sizeof(*story));
	snprintf(peer, sizeof(peer), "%s (%u)", pgq_story_name(note->peer, members), note->peer);
	switch (note->type)
	{
		case QUORUM_NOTE_LEADER_LOST:
		case QUORUM_NOTE_REFUSED:
		case QUORUM_NOTE_STEPPED_DOWN:
		case QUORUM_NOTE_RESIGNED:
			tell_loss(note, peer, story);
			return;
		case QUORUM_NOTE_HAND_OVER:
			strlcpy(story->detail, quorum_handover_text((QuorumHandoverCause) note->why),
					sizeof(story->detail));
			TELL("hand_over", "handing term %u over to %s: %.100s", note->term, peer, story->detail);
			story->starts_clock = true;
			return;
		case QUORUM_NOTE_PAUSED:
			tell_instant(members->paused_until, story->detail, sizeof(story->detail));
			TELL("paused", "automatic failover is paused until %s", story->detail);
			return;
		case QUORUM_NOTE_MEMBERS_CHANGED:
			snprintf(story->detail, sizeof(story->detail), "%u.%u", members->id.term,
					 members->id.version);
			TELL("members_changed", "received revision %s of the member list", story->detail);
			return;
		case QUORUM_NOTE_MEMBER_MOVED:
			tell_address(note->peer, members, story);
			break;
		default:
			break;
	}
	tell_plain(note, peer, story);
}
