/*
 * commit_gate_and_lease.c
 *	  The commit gate and the leader lease, which decide whether this server may serve clients.
 *
 * Reads and writes on a primary require an open gate, a valid lease and a live postmaster (rules
 * S6, S7).  Gate and lease are atomic variables in shared memory.  The quorum worker opens and
 * closes the gate and renews the lease.  Any backend may read them, and may revoke a lease that it
 * finds expired; a revoked lease stays revoked (rule L6).
 *
 * The consensus state machine decides when the gate opens and how long a lease lasts.  fence.c and
 * fence_reads.c reject statements while the server may not serve.
 */
#include "postgres.h"

#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/pmsignal.h"

#include "commit_gate_and_lease.h"
#include "pages_ahead.h"

/* A robust futex, together with the list through which the kernel finds it. */
typedef struct RobustFutex
{
	struct robust_list_head head;
	struct robust_list entry;
	volatile uint32 owner;		/* PID of the holder, or FUTEX_OWNER_DIED */
} RobustFutex;

static uint64 published_lease;	/* quorum worker only: last lease end it stored; 0 if none */
static const RobustFutex *postmaster_futex = NULL;	/* NULL if the kernel has no robust futexes */

/*
 * Make the postmaster hold a robust futex for the rest of its life.  Called from _PG_init().
 *
 * When the postmaster dies, its pipe closes, and waiting commits become visible without a quorum.
 * PostmasterIsAlive() relies on a signal that can arrive milliseconds later.  Linux marks a robust
 * futex before it closes any file, so a backend that sees such a commit also sees the mark.
 *
 * The futex is not in the server's shared memory, which the postmaster unmaps before it exits.
 */
void
pgq_gate_hold_postmaster_futex(void)
{
	RobustFutex *futex = mmap(NULL, sizeof(*futex), PROT_READ | PROT_WRITE,
							  MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (futex == MAP_FAILED)
		return;
	futex->owner = getpid();
	futex->entry.next = &futex->head.list;
	futex->head.list.next = &futex->entry;
	futex->head.futex_offset = offsetof(RobustFutex, owner) - offsetof(RobustFutex, entry);
	if (syscall(SYS_set_robust_list, &futex->head, sizeof(futex->head)) == 0)
		postmaster_futex = futex;
}

/* Like PostmasterIsAlive(), but never out of date.  Without the futex, it reads the pipe. */
static inline bool
postmaster_is_alive(void)
{
	if (unlikely(postmaster_futex == NULL))
		return !IsUnderPostmaster || PostmasterIsAliveInternal();
	return (postmaster_futex->owner & FUTEX_OWNER_DIED) == 0 && PostmasterIsAlive();
}

/*
 * Return true if this primary may serve clients: the quorum worker has allowed commits (opened the
 * commit gate), the leader lease is valid, and the postmaster is alive.  Always true on a server
 * that is not a member.  Callers must handle a server in recovery separately.
 *
 * The symbol is exported so that "make bench" can time it.
 */
bool
pgq_gate_is_open_with_valid_lease(void)
{
	if (!pgq_is_member())
		return true;
	return pgq_gate_is_open() &&
		pgq_now_boot() < pg_atomic_read_u64(&pgq_shared->lease_until) &&
		postmaster_is_alive();
}

/*
 * Like pgq_gate_is_open_with_valid_lease() on a member, but without the cost of reading the clock.
 * If this is true, no commit has stopped waiting for the quorum so far.
 */
bool
pgq_gate_is_open_with_unrevoked_lease(void)
{
	return pgq_gate_is_open() && pg_atomic_read_u64(&pgq_shared->lease_until) != 0 &&
		postmaster_is_alive();
}

/*
 * Return a sentence for errdetail() that explains why pgq_gate_is_open_with_valid_lease() is false.
 */
const char *
pgq_gate_refusal_reason(void)
{
	if (!postmaster_is_alive())
		return "The postmaster of this server has exited.";
	if (pgq_is_member() && !pgq_gate_is_open())
		return "This server is not, or not yet, the leader of the current term.";
	return "The leader lease has expired, because a majority of the voters did not respond in time.";
}

/*
 * Return the time left until the leader lease expires, or 0 if there is no valid lease.
 */
uint64
pgq_gate_lease_remaining_us(void)
{
	uint64		until = pg_atomic_read_u64(&pgq_shared->lease_until);
	uint64		now = pgq_now_boot();

	return until > now ? until - now : 0;
}

/*
 * Return true if the leader lease has expired or the postmaster has died.  An expired lease is
 * revoked for good: the quorum worker cannot renew it, and resigns (rule L6).  Safe to call in a
 * signal handler.
 *
 * The revocation is needed because a caller that gets true may stop waiting for the quorum, which
 * makes its unreplicated commit visible on this server.  If a stalled quorum worker then renewed
 * the lease, other sessions could read that commit.  A closed commit gate would not be enough to
 * prevent that, because the gate reopens in the same term if a handover fails.
 */
bool
pgq_gate_revoke_lease_if_expired(void)
{
	uint64		until = pg_atomic_read_u64(&pgq_shared->lease_until);

	if (!postmaster_is_alive())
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

/*
 * Forget the lease that was last published.  Called by the quorum worker when it starts a new
 * consensus state machine.
 */
void
pgq_gate_reset_published_lease(void)
{
	published_lease = 0;
}

/*
 * Allow or forbid commits on this server (open or close the commit gate), leaving the leader lease
 * unchanged.  Called by the quorum worker.  Before it opens the gate, the worker must publish all
 * restrictions on commits, and the rule for which standbys must acknowledge them (rule D1).
 * The gate stays closed if the pages may be ahead of the WAL (rule P16).
 */
void
pgq_gate_set_open(bool open)
{
	open = open && !pgq_pages_ahead_blocks_clients();
	if (open && pg_atomic_read_u64(&pgq_shared->gate_first_opened_at) == 0)
		pg_atomic_write_u64(&pgq_shared->gate_first_opened_at, pgq_now_mono());
	pg_write_barrier();			/* both barriers pair with pgq_gate_is_open() */
	pg_atomic_write_u32(&pgq_shared->gate_open, open ? 1 : 0);
	pg_write_barrier();
	if (open)
		pg_atomic_write_u32(&pgq_shared->gate_has_opened, 1);
}

/*
 * Publish the end of the leader lease (CLOCK_BOOTTIME), or 0 for no lease.  Called by the quorum
 * worker.
 *
 * A lease that a backend has revoked is not renewed, even if heartbeats are being acknowledged.
 * The exception is sole_voter: if the leader is a majority by itself, its lease does not rest on
 * other members' promises not to elect another leader.
 */
void
pgq_gate_publish_lease_expiry(uint64 lease_until, bool sole_voter)
{
	uint64		expected = published_lease;

	if (lease_until == 0 || published_lease == 0 || sole_voter)
		pg_atomic_write_u64(&pgq_shared->lease_until, lease_until);
	else if (!pg_atomic_compare_exchange_u64(&pgq_shared->lease_until, &expected, lease_until))
		return;
	published_lease = lease_until;
}

/*
 * Return true if a backend has revoked the lease that was last published (rule L6).  Called by the
 * quorum worker.
 */
bool
pgq_gate_lease_was_revoked(void)
{
	return published_lease != 0 && pg_atomic_read_u64(&pgq_shared->lease_until) == 0;
}

/*
 * Stop accepting commits and clear the leader lease, without involving the consensus state machine.
 * The quorum worker calls this whenever it exits, for whatever reason.
 */
void
pgq_gate_close_and_revoke_lease(void)
{
	pg_atomic_write_u32(&pgq_shared->gate_open, 0);
	pg_atomic_write_u32(&pgq_shared->taking_over, 0);
	pg_atomic_write_u64(&pgq_shared->lease_until, 0);
	pg_memory_barrier();
}
