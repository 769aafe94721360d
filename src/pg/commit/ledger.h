/*
 * ledger.h
 *	  Determine whether enough members have flushed a given LSN.
 *
 * The sync rule (QuorumSyncRule) lists the members that count for a commit and how many of them are
 * needed.  The ledger evaluates it independently of synchronous_standby_names, from the flush
 * positions of the members' walsenders.
 */
#ifndef PGQ_LEDGER_H
#define PGQ_LEDGER_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/*
 * Publish the sync rule, and the array index of each listed member's replication slot, for use by
 * backends.  Called by the quorum worker after the rule or the slots have changed.
 */
extern void pgq_ledger_publish(const QuorumSyncRule *rule);

/*
 * Return true if as many members as the sync rule requires have flushed WAL up to lsn.  For each
 * member only one walsender counts: the one that owns the member's slot and has authenticated as
 * that member (hazard V2).  Returns false while no rule has been published.
 */
extern bool pgq_ledger_satisfied(XLogRecPtr lsn) pg_attribute_hot;

/*
 * Return the LSN up to which enough members have flushed WAL to satisfy the sync rule.  If the rule
 * needs no other member, or none is published yet, return the local flush position.
 */
extern XLogRecPtr pgq_ledger_held(void);

#endif							/* PGQ_LEDGER_H */
