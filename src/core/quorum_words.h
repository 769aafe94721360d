/*
 * quorum_words.h
 *	  The words for reasons: what server log, history and simulator trace print.
 */
#ifndef QUORUM_WORDS_H
#define QUORUM_WORDS_H

#include "quorum_types.h"

extern const char *quorum_loss_text(QuorumLossReason reason);
extern const char *quorum_lost_leader_text(int reason);
extern const char *quorum_resign_text(QuorumResignReason reason);
extern const char *quorum_handover_text(QuorumHandoverCause cause);
extern const char *quorum_verdict_text(QuorumVerdict verdict);

/* All of them, the gravest first, as far as there is room. */
extern void quorum_lacks_text(QuorumDegradation lacks, char *text, size_t size);

/*
 * What a refusal means; %n, %i, %a and %z are name, id, address and zone of the member that is in
 * the way, %v the votes in that zone, %t all votes.
 */
typedef struct QuorumRefusalWords
{
	const char *sqlstate;
	const char *message;
	const char *detail;			/* NULL = none */
	const char *hint;			/* NULL = none */
} QuorumRefusalWords;

extern const QuorumRefusalWords *quorum_refusal_words(QuorumRefusal refusal);

/* Why it failed, in one line. */
extern const char *quorum_outcome_text(const QuorumOutcome *outcome);

#endif							/* QUORUM_WORDS_H */
