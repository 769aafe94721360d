/*
 * gate.c
 *	  Gate and lease: whether this server may serve, for as long as it may.
 *
 * Not here: when the gate may open and how long a lease is (the core), nor what is refused
 * without them (fence.c, fence_reads.c).
 *
 * Rules:
 *	S6, S7		reads and writes need an open gate, a valid lease and a living postmaster
 *	L6			a lease that somebody has found to be over stays over
 */
#include "postgres.h"

#include "storage/pmsignal.h"

#include "gate.h"

static uint64 published_lease;	/* the worker's; 0 = none */

bool
pgq_gate_may_serve(void)
{
	if (!pgq_is_member())
		return true;
	return pgq_gate_is_open() &&
		pgq_now_boot() < pg_atomic_read_u64(&pgq_shared->lease_until) &&
		PostmasterIsAlive();
}

const char *
pgq_gate_refusal_reason(void)
{
	if (!PostmasterIsAlive())
		return "The postmaster of this node is gone.";
	if (pgq_is_member() && !pgq_gate_is_open())
		return "It is not, or not yet, the leader of the current term.";
	return "Its lease lapsed: it has not heard from a majority of the voters in time.";
}

uint64
pgq_gate_lease_remaining_us(void)
{
	uint64		until = pg_atomic_read_u64(&pgq_shared->lease_until);
	uint64		now = pgq_now_boot();

	return until > now ? until - now : 0;
}

/*
 * A gate that is shut may open again in the same term (a hand-over that fails), and a worker that
 * stood still may renew a lease that has lapsed meanwhile.  Then others would read what was given
 * up because of it.  So it is ended here.  A gate alone says nothing.
 */
bool
pgq_gate_revoke_lease_if_expired(void)
{
	uint64		until = pg_atomic_read_u64(&pgq_shared->lease_until);

	if (!PostmasterIsAlive())
		return true;
	while (until != 0)
	{
		if (pgq_now_boot() < until)
			return false;
		if (pg_atomic_compare_exchange_u64(&pgq_shared->lease_until, &until, 0))
			pgq_shmem_wake_worker();
	}
	return true;
}

void
pgq_gate_reset_published_lease(void)
{
	published_lease = 0;
}

void
pgq_gate_set_open(bool open)
{
	if (open && pg_atomic_read_u64(&pgq_shared->gate_first_opened_at) == 0)
		pg_atomic_write_u64(&pgq_shared->gate_first_opened_at, pgq_now_mono());
	pg_atomic_write_u32(&pgq_shared->gate_open, open ? 1 : 0);
	if (open)
		pg_atomic_write_u32(&pgq_shared->gate_has_opened, 1);
}

/*
 * A lease that a backend has ended stays over, whatever its heartbeats say.  Only who is the
 * majority by itself needs nobody's promise.
 */
void
pgq_gate_renew_lease(uint64 lease_until, bool sole_voter)
{
	uint64		expected = published_lease;

	if (lease_until == 0 || published_lease == 0 || sole_voter)
		pg_atomic_write_u64(&pgq_shared->lease_until, lease_until);
	else if (!pg_atomic_compare_exchange_u64(&pgq_shared->lease_until, &expected, lease_until))
		return;
	published_lease = lease_until;
}

bool
pgq_gate_lease_was_revoked(void)
{
	return published_lease != 0 && pg_atomic_read_u64(&pgq_shared->lease_until) == 0;
}

void
pgq_gate_close_and_revoke_lease(void)
{
	pg_atomic_write_u32(&pgq_shared->gate_open, 0);
	pg_atomic_write_u32(&pgq_shared->taking_over, 0);
	pg_atomic_write_u64(&pgq_shared->lease_until, 0);
	pg_memory_barrier();
}
