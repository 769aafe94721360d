/*
 * gate.h
 *	  Gate and lease: whether this server may serve, for as long as it may.
 */
#ifndef PGQ_GATE_H
#define PGQ_GATE_H

#include "postgres.h"

#include "base/shmem.h"

/*
 * Both are words in shared memory.  The worker opens, shuts and renews; any backend may look, and
 * end a lease that it finds to be over.  Nobody else touches the two.
 */

/*
 * Gate open, lease valid and postmaster alive?  Always true on a server that is no
 * member; says nothing about a server in recovery.  Exported: make bench times it.
 */
extern PGDLLEXPORT bool pgq_gate_may_serve(void) pg_attribute_hot;

/* Why pgq_gate_may_serve is false, as a sentence for errdetail. */
extern const char *pgq_gate_refusal_reason(void);

/* The gate alone, whatever the lease says. */
static inline bool
pgq_gate_is_open(void)
{
	return pg_atomic_read_u32(&pgq_shared->gate_open) != 0;
}

/* Microseconds that are left of the lease; 0 = none. */
extern uint64 pgq_gate_lease_remaining_us(void);

/*
 * L6: is the lease over, for good?  Whoever finds so ends it: the worker cannot renew it any more,
 * and resigns.  Fit for signal context.
 */
extern bool pgq_gate_revoke_lease_if_expired(void);

/* The rest of these is for the worker. */

/* A core begins: no lease was published by it. */
extern void pgq_gate_reset_published_lease(void);

/* The gate alone; open: restrictions and rules are in force already (D1). */
extern void pgq_gate_set_open(bool open);

/*
 * Until when this server may serve, by the boot clock; 0 = not at all.  alone: it is a majority by
 * itself and needs nobody's promise.
 */
extern void pgq_gate_renew_lease(uint64 lease_until, bool sole_voter);

/* Has a backend ended the lease that was published last (L6)? */
extern bool pgq_gate_lease_was_revoked(void);

/* Gate and lease at once, without the core: the last thing a worker does, whatever happened. */
extern void pgq_gate_close_and_revoke_lease(void);

#endif							/* PGQ_GATE_H */
