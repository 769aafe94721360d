/*
 * commit_gate_and_lease.h
 *	  The commit gate and the leader lease, which decide whether this server may serve clients.
 */
#ifndef PGQ_COMMIT_GATE_AND_LEASE_H
#define PGQ_COMMIT_GATE_AND_LEASE_H

#include "postgres.h"

#include "base/shmem.h"

extern PGDLLEXPORT bool pgq_gate_is_open_with_valid_lease(void) pg_attribute_hot;

extern bool pgq_gate_is_open_with_unrevoked_lease(void) pg_attribute_hot;

extern void pgq_gate_hold_postmaster_futex(void);

extern const char *pgq_gate_refusal_reason(void);

/*
 * Return true if the quorum worker has allowed commits on this server (opened the commit gate).
 * Does not check that the leader lease is still valid.
 *
 * Callers combine the result with fields that the worker writes before it moves the gate, such as
 * gate_first_opened_at, or after that, such as gate_has_opened.  The barriers preserve this order.
 */
static inline bool
pgq_gate_is_open(void)
{
	bool		open;

	pg_read_barrier();
	open = pg_atomic_read_u32(&pgq_shared->gate_open) != 0;
	pg_read_barrier();
	return open;
}

extern uint64 pgq_gate_lease_remaining_us(void);

extern bool pgq_gate_revoke_lease_if_expired(void);

extern void pgq_gate_reset_published_lease(void);

extern void pgq_gate_set_open(bool open);

extern void pgq_gate_publish_lease_expiry(uint64 lease_until, bool sole_voter);

extern bool pgq_gate_lease_was_revoked(void);

extern void pgq_gate_close_and_revoke_lease(void);

#endif							/* PGQ_COMMIT_GATE_AND_LEASE_H */
