/*
 * sync_standby_names.h
 *	  Derive synchronous_standby_names from the cluster's sync rule.
 */
#ifndef PGQ_SYNC_STANDBY_NAMES_H
#define PGQ_SYNC_STANDBY_NAMES_H

#include "postgres.h"

#include "access/xact.h"

#include "core/quorum_types.h"

#define PGQ_SYNC_NAMES_SIZE	(32 + QUORUM_MAX_NODES * 24)

extern void pgq_sync_names_format(const QuorumSyncRule *rule, char *names);

extern bool pgq_sync_names_are_foreign(void);

extern bool pgq_sync_names_await_second_voter(void) pg_attribute_hot;

extern bool pgq_sync_names_lack_standbys(void);

extern void pgq_sync_names_apply_in_walsender(void);

extern void pgq_sync_names_note_remote_apply(XactEvent event) pg_attribute_hot;

#endif							/* PGQ_SYNC_STANDBY_NAMES_H */
