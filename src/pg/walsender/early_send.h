/*
 * early_send.h
 *	  Send WAL to standbys before the local flush completes.
 */
#ifndef PGQ_EARLY_SEND_H
#define PGQ_EARLY_SEND_H

#include "postgres.h"

#include "core/quorum_types.h"

extern void pgq_early_send_define_guc(void);

extern void pgq_early_send_guess_flush_time(int64 state_write_us);
extern void pgq_early_send_wake_walsenders_for_commit(void) pg_attribute_hot;

extern void pgq_early_send_wrap_pq_comm_methods(QuorumNodeId member);

#endif							/* PGQ_EARLY_SEND_H */
