/*
 * former_leader_disconnect.h
 *	  Disconnect or reject the clients of a former leader with a retryable SQLSTATE.
 */
#ifndef PGQ_FORMER_LEADER_DISCONNECT_H
#define PGQ_FORMER_LEADER_DISCONNECT_H

#include "postgres.h"

struct Port;

extern bool pgq_was_primary_before_boot(void);
extern void pgq_misrouted_start_window_if_was_primary(bool was_primary);

extern bool pgq_delay_or_reject_login_on_leader_change(const struct Port *port,
													   bool (*proxy_in_use) (void))
			pg_attribute_hot;

extern int	pgq_not_leader_elevel(void);
extern int	pgq_not_leader_sqlstate(int elevel);

extern bool pgq_wait_for_first_gate_open(void);

extern void pgq_misrouted_make_read_only_error_fatal(MemoryContext caller_context);

#endif							/* PGQ_FORMER_LEADER_DISCONNECT_H */
