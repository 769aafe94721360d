/*
 * client_disconnect.h
 *	  Disconnect or reject the clients of a former leader with a retryable SQLSTATE.
 */
#ifndef PGQ_CLIENT_DISCONNECT_H
#define PGQ_CLIENT_DISCONNECT_H

#include "postgres.h"

struct Port;

struct Port;

extern bool pgq_was_primary_before_boot(void);
extern void pgq_disconnect_shmem_startup(bool was_primary);

extern bool pgq_disconnect_on_client_auth(const struct Port *port, bool (*proxy_in_use) (void));

extern int	pgq_not_leader_elevel(void);
extern int	pgq_not_leader_sqlstate(int elevel);

extern bool pgq_wait_for_first_gate_open(void);

extern void pgq_misrouted_escalate_error(MemoryContext caller_context);

#endif							/* PGQ_CLIENT_DISCONNECT_H */
