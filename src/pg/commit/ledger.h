/*
 * ledger.h
 *	  Determine whether enough members have flushed a given LSN.
 *
 * The sync rule (QuorumSyncRule) lists the members that count for a commit and how many of them are
 * needed.  The ledger evaluates it independently of synchronous_standby_names, from the flush
 * positions of the members' walsenders.
 */
#ifndef QUORUM_FLUSH_CHECK_H
#define QUORUM_FLUSH_CHECK_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/*
 * Publish for backends which members count for a commit and how many are needed ("rule"), and the
 * array index of each such member's replication slot.  Called by the quorum worker after the rule
 * or the slots have changed.
 */
extern void pgq_ledger_publish(const QuorumSyncRule *rule);

/*
 * Return true if enough members have flushed WAL up to lsn for a commit to be acknowledged.  For
 * each member only one walsender counts: the one that owns the member's slot and has authenticated
 * as that member (hazard V2).  Returns false until pgq_ledger_publish() has said which members
 * count.
 */
extern bool pgq_ledger_satisfied(XLogRecPtr lsn) pg_attribute_hot;

/*
 * Return the LSN up to which enough members have flushed WAL for commits to be acknowledged.
 * Returns the local flush position if commits need no other member, or if pgq_ledger_publish() has
 * not been called yet.  A former leader continues to apply its last rule.
 */
extern XLogRecPtr pgq_ledger_held(void);

#endif							/* QUORUM_FLUSH_CHECK_H */
