/*
 * sync_names.h
 *	  The rule for commits as synchronous_standby_names, and what a walsender makes of it.
 */
#ifndef PGQ_SYNC_NAMES_H
#define PGQ_SYNC_NAMES_H

#include "postgres.h"

#include "core/quorum_types.h"

#define PGQ_SYNC_NAMES_SIZE	(32 + QUORUM_MAX_NODES * 24)

/* synchronous_standby_names as this rule wants it; empty: commits wait for nobody. */
extern void pgq_sync_names_format(const QuorumSyncRule *rule, char *names);

/* In the walsender of a member, often: a new rule is in force there at once. */
extern void pgq_sync_names_apply_in_walsender(void);

#endif							/* PGQ_SYNC_NAMES_H */
