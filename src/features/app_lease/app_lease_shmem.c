/*
 * app_lease_shmem.c
 *	  Expiry times and wait queues of application leases in shared memory.
 *
 * Expiry times are not stored in a table.  A renewal thus writes no WAL, and monotonic clock
 * readings are never used after a reboot.  A lease that has no entry here gets its full TTL from
 * the time when this server began to accept writes, because its last renewal must have been before
 * that (rule N2).  The holder of a lease is stored in a table (see app_lease_table.c).
 *
 * Shared memory is not transactional, so a transaction callback keeps it consistent with the table.
 * After a failed quorum.acquire() the client holds nothing, and after a failed quorum.release() it
 * still holds the lease.  The name stays locked until the callback has run, so other sessions never
 * see the two disagree.
 *
 * All shared state is protected by one LWLock, which the exported functions acquire themselves.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/memutils.h"

#include "app_lease.h"
#include "base/compat.h"

#define TRANCHE_NAME	"pg_quorum leases"
#define NUM_ENTRIES		(2 * PGQ_APP_LEASE_MAX)	/* also the number of hash buckets; must be a power
												 * of two */
#define INVALID_INDEX	(-1)
#define DATABASES_MAX	64

/*
 * Safety margin for clock drift.  The leader extends the TTL of each application lease by 2% plus 1
 * ms, so that the client's own timer expires first even if the two clock rates differ by 1% (rule
 * N1).  The leader lease uses the same margin (rule L2).
 */
#define DRIFT_DIVISOR	50
#define MARGIN_US		1000

typedef struct LeaseEntry
{
	PgqAppLeaseKey key;
	uint64		expires_at;		/* monotonic time, including the safety margin */
	int64		ttl_us;
	int			next;			/* next entry in the bucket or free list, or INVALID_INDEX */
} LeaseEntry;

typedef struct Waiter
{
	PgqAppLeaseKey key;		/* name being waited for; the token is ignored */
	uint64		ticket;			/* position in arrival order; 0 = not waiting */
	uint64		deadline;		/* monotonic time after which this waiter is skipped */
} Waiter;

/*
 * Shared state: a chained hash table of leases, and one waiter slot per backend.  All fields are
 * protected by "lock".
 */
typedef struct AppLeaseShared
{
	LWLock	   *lock;
	uint64		last_ticket;
	int			free;			/* index of the first entry in the free list */
	int			used;			/* number of entries in use */
	uint32		inherited_count;	/* total number of insertions into inherited[] */
	Oid			inherited[DATABASES_MAX];	/* ring of databases whose existing leases have been
											 * loaded */
	int			buckets[NUM_ENTRIES];
	LeaseEntry	entries[NUM_ENTRIES];
	Waiter		waiters[FLEXIBLE_ARRAY_MEMBER];	/* indexed by proc number */
} AppLeaseShared;

static AppLeaseShared *shared = NULL;
static bool is_waiting = false;	/* this backend is in the wait queue */

static void
init_shared_state(void)
{
	shared->lock = &GetNamedLWLockTranche(TRANCHE_NAME)->lock;
	for (int i = 0; i < NUM_ENTRIES; i++)
	{
		shared->buckets[i] = INVALID_INDEX;
		shared->entries[i].next = i + 1 < NUM_ENTRIES ? i + 1 : INVALID_INDEX;
	}
}

/*
 * Request the shared memory and the LWLock for application leases.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_app_lease_shmem_request(void)
{
	static const PgqBlock block = {TRANCHE_NAME, &shared, offsetof(AppLeaseShared, waiters),
	sizeof(Waiter), init_shared_state};

	pgq_shmem_register_block(&block);
}

/* ---- expiry times ---- */

/*
 * Return the expiry time of a lease whose TTL starts at "begin", including the margin for clock
 * drift.
 */
static uint64
compute_expiry(uint64 begin, int64 ttl_us)
{
	return begin + ttl_us + ttl_us / DRIFT_DIVISOR + MARGIN_US;
}

static int *
hash_bucket(const PgqAppLeaseKey *key)
{
	return &shared->buckets[(key->name_hash ^ (uint64) key->token ^ key->database) & (NUM_ENTRIES -
																					  1)];
}

static bool
is_same_name(const PgqAppLeaseKey *a, const PgqAppLeaseKey *b)
{
	return a->name_hash == b->name_hash && a->database == b->database;
}

/*
 * Return a pointer to the hash chain link that holds the index of the key's entry.  If there is no
 * such entry, the link is the end of the chain and holds INVALID_INDEX.  The caller must hold the
 * lock.
 */
static int *
find_entry_link(const PgqAppLeaseKey *key)
{
	int		   *link = hash_bucket(key);

	Assert(LWLockHeldByMe(shared->lock));
	while (*link != INVALID_INDEX && (shared->entries[*link].key.token != key->token ||
									  !is_same_name(&shared->entries[*link].key, key)))
		link = &shared->entries[*link].next;
	return link;
}

/*
 * Unlink the entry to which a hash chain link refers, and put it on the free list.  The caller must
 * hold the lock exclusively.
 */
static void
remove_entry(int *link)
{
	int			index = *link;

	Assert(LWLockHeldByMeInMode(shared->lock, LW_EXCLUSIVE));
	*link = shared->entries[index].next;
	shared->entries[index].next = shared->free;
	shared->free = index;
	shared->used--;
}

/*
 * Free the entries of all expired leases.  The caller must hold the lock exclusively.
 *
 * The leases stay expired.  For a lease without an entry, the TTL is counted from when this server
 * began to accept writes, which never gives a later expiry time than the entry did.
 */
static void
remove_expired_entries(uint64 now)
{
	for (int i = 0; i < NUM_ENTRIES; i++)
	{
		int		   *link = &shared->buckets[i];

		while (*link != INVALID_INDEX)
		{
			if (shared->entries[*link].expires_at <= now)
				remove_entry(link);
			else
				link = &shared->entries[*link].next;
		}
	}
}

/*
 * Return the monotonic time from which the lease may be granted to another client.  If it has no
 * entry, that is ttl_us (plus the margin) after this server began to accept writes.
 */
uint64
pgq_app_lease_expiry_time(const PgqAppLeaseKey *key, int64 ttl_us)
{
	uint64		until;
	int			index;

	LWLockAcquire(shared->lock, LW_SHARED);
	index = *find_entry_link(key);
	until = index != INVALID_INDEX ? shared->entries[index].expires_at :
		compute_expiry(pg_atomic_read_u64(&pgq_shared->gate_first_opened_at), ttl_us);
	LWLockRelease(shared->lock);
	return until;
}

/*
 * Return the index of the key's entry, creating it if necessary.  "limit" is the maximum number of
 * entries in use.  If it has been reached, expired entries are freed first; if that does not help,
 * returns INVALID_INDEX.  The caller must hold the lock exclusively.
 */
static int
find_or_add_entry(const PgqAppLeaseKey *key, int limit)
{
	int		   *link = find_entry_link(key);
	int			index = *link;

	Assert(LWLockHeldByMeInMode(shared->lock, LW_EXCLUSIVE));
	if (index != INVALID_INDEX)
		return index;
	if (shared->used >= limit)
	{
		remove_expired_entries(pgq_now_mono());
		link = find_entry_link(key);
	}
	if (shared->used >= limit)
		return INVALID_INDEX;
	*link = index = shared->free;
	shared->free = shared->entries[index].next;
	shared->entries[index] = (LeaseEntry) {.key = *key, .next = INVALID_INDEX};
	shared->used++;
	return index;
}

/*
 * Start or restart the TTL of a lease, creating its entry if necessary.  Raises an error if no
 * entry is available.  A new lease (is_new) gets an entry only while fewer than PGQ_APP_LEASE_MAX
 * are in use, whereas a renewal may use all NUM_ENTRIES.
 */
void
pgq_app_lease_start_ttl(const PgqAppLeaseKey *key, int64 ttl_us, bool is_new)
{
	int			index;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	index = find_or_add_entry(key, is_new ? PGQ_APP_LEASE_MAX : NUM_ENTRIES);
	if (index != INVALID_INDEX)
	{
		shared->entries[index].expires_at = compute_expiry(pgq_now_mono(), ttl_us);
		shared->entries[index].ttl_us = ttl_us;
	}
	LWLockRelease(shared->lock);
	if (index == INVALID_INDEX)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("cannot acquire another application lock: the maximum of %d is reached", PGQ_APP_LEASE_MAX),
				 errdetail("The limit is shared by all roles and databases."),
				 errhint("The view quorum.leases in each database shows who holds the application locks.")));
}

/*
 * Create an entry for a lease granted by a previous leader, so that it counts toward
 * PGQ_APP_LEASE_MAX.  Its TTL runs from when this server began to accept writes (rule N2).  Does
 * nothing if the lease has expired or already has an entry, or if no entry is free.
 */
void
pgq_app_lease_add_previous_leader_entry(const PgqAppLeaseKey *key, int64 ttl_us)
{
	uint64		until =
		compute_expiry(pg_atomic_read_u64(&pgq_shared->gate_first_opened_at), ttl_us);
	int			index;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	index = *find_entry_link(key);
	if (index == INVALID_INDEX && until > pgq_now_mono())
	{
		index = find_or_add_entry(key, NUM_ENTRIES);
		if (index != INVALID_INDEX)
		{
			shared->entries[index].expires_at = until;
			shared->entries[index].ttl_us = ttl_us;
		}
	}
	LWLockRelease(shared->lock);
}

/*
 * Return true if the leases that previous leaders granted in this database have been loaded into
 * shared memory.
 */
bool
pgq_app_lease_db_is_loaded_in_shmem(Oid database)
{
	bool		has = false;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (uint32 i = 0; i < Min(shared->inherited_count, DATABASES_MAX) && !has; i++)
		has = shared->inherited[i] == database;
	LWLockRelease(shared->lock);
	return has;
}

/*
 * Record that the existing leases of this database have been loaded into shared memory.
 *
 * If the array is full, we overwrite the oldest OID, whose database has probably been dropped.  If
 * that database still exists, the only cost is that its lease table will be scanned again.
 */
void
pgq_app_lease_mark_db_loaded_in_shmem(Oid database)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	shared->inherited[shared->inherited_count++ % DATABASES_MAX] = database;
	LWLockRelease(shared->lock);
}

/*
 * Return the number of unexpired leases in shared memory, across all databases.
 */
int
pgq_app_lease_count_active(void)
{
	uint64		now = pgq_now_mono();
	int			count = 0;

	if (shared == NULL)
		return 0;
	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < NUM_ENTRIES; i++)
	{
		for (int index = shared->buckets[i]; index != INVALID_INDEX;
			 index = shared->entries[index].next)
			count += shared->entries[index].expires_at > now;
	}
	LWLockRelease(shared->lock);
	return count;
}

/*
 * Restart the TTL of a lease without reading the table.  Returns false if the lease has expired or
 * has no entry; the caller must then lock the name and check the table.
 */
bool
pgq_app_lease_try_extend_in_shmem(const PgqAppLeaseKey *key)
{
	uint64		now;
	bool		extended = false;
	int			index;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	now = pgq_now_mono();		/* read the clock under the lock, so that we never extend a lease
								 * that another backend has found expired */
	index = *find_entry_link(key);
	if (index != INVALID_INDEX && now < shared->entries[index].expires_at)
	{
		shared->entries[index].expires_at = compute_expiry(now, shared->entries[index].ttl_us);
		extended = true;
	}
	LWLockRelease(shared->lock);
	return extended;
}

/*
 * Remove the shared memory entry of an expired or released lease, if it has one.
 */
void
pgq_app_lease_remove_entry(const PgqAppLeaseKey *key)
{
	int		   *link;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	link = find_entry_link(key);
	if (*link != INVALID_INDEX)
		remove_entry(link);
	LWLockRelease(shared->lock);
}

/* ---- wait queue ---- */

/*
 * Return the proc number of the backend that has waited longest for this name and has not timed
 * out, or INVALID_INDEX if there is none.  The caller must hold the lock.
 */
static int
find_first_waiter(const PgqAppLeaseKey *key)
{
	uint64		now = pgq_now_mono();
	int			first = INVALID_INDEX;

	Assert(LWLockHeldByMe(shared->lock));
	for (int i = 0; i < MaxBackends; i++)
	{
		const Waiter *waiter = &shared->waiters[i];

		if (waiter->ticket != 0 && is_same_name(&waiter->key, key) && now < waiter->deadline &&
			(first == INVALID_INDEX || waiter->ticket < shared->waiters[first].ticket))
			first = i;
	}
	return first;
}

static void
wake_backend(int procno)
{
	if (procno != INVALID_INDEX)
		SetLatch(&GetPGProcByNumber(procno)->procLatch);
}

/*
 * Add this backend to the end of the wait queue for a name.  The entry is ignored after "deadline",
 * a monotonic time.
 */
void
pgq_app_lease_queue_join(const PgqAppLeaseKey *key, uint64 deadline)
{
	Waiter	   *self = &shared->waiters[pgq_my_proc_number()];

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	*self = (Waiter) {*key, ++shared->last_ticket, deadline};
	is_waiting = true;
	LWLockRelease(shared->lock);
}

/*
 * Remove this backend from the wait queue and wake the next waiter.  Does nothing if it is not
 * waiting.
 */
void
pgq_app_lease_queue_leave(void)
{
	Waiter	   *self;
	int			next;

	if (!is_waiting)
		return;
	is_waiting = false;
	self = &shared->waiters[pgq_my_proc_number()];
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	self->ticket = 0;
	next = find_first_waiter(&self->key);
	LWLockRelease(shared->lock);
	wake_backend(next);
}

/*
 * Return true if this backend may try to acquire the name: it is first in the queue, or the queue
 * is empty.
 */
bool
pgq_app_lease_queue_is_first(const PgqAppLeaseKey *key)
{
	int			first;

	LWLockAcquire(shared->lock, LW_SHARED);
	first = find_first_waiter(key);
	LWLockRelease(shared->lock);
	return first == INVALID_INDEX || first == pgq_my_proc_number();
}

/*
 * Wake the first backend that waits for the name, if any, so that it tries to acquire the lease.
 */
static void
wake_first_waiter(const PgqAppLeaseKey *key)
{
	int			first;

	LWLockAcquire(shared->lock, LW_SHARED);
	first = find_first_waiter(key);
	LWLockRelease(shared->lock);
	wake_backend(first);
}

/*
 * Return the number of backends that are waiting for the name.
 */
int
pgq_app_lease_queue_length(const PgqAppLeaseKey *key)
{
	int			length = 0;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < MaxBackends; i++)
		length += shared->waiters[i].ticket != 0 && is_same_name(&shared->waiters[i].key, key);
	LWLockRelease(shared->lock);
	return length;
}

/* A lease that the current transaction has acquired or released. */
typedef struct PendingChange
{
	PgqAppLeaseKey key;
	bool		is_new;			/* true if acquired, false if released */
	struct PendingChange *next;
} PendingChange;

static PendingChange *pending_changes = NULL;	/* changes of this transaction; in
												 * TopTransactionContext */

/*
 * Transaction callback: remove the shared memory entries of leases whose release has committed or
 * whose acquisition was aborted, and wake the first backend that waits for each.  At commit, this
 * must run only after the commit has been replicated to a quorum.
 */
void
pgq_app_lease_drop_freed_entries_at_xact_end(XactEvent event)
{
	if (pending_changes == NULL || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	for (const PendingChange *change = pending_changes; change != NULL; change = change->next)
	{
		if (change->is_new == (event == XACT_EVENT_COMMIT))
			continue;
		pgq_app_lease_remove_entry(&change->key);
		wake_first_waiter(&change->key);
	}
	pending_changes = NULL;
}

static void
add_pending_change(const PgqAppLeaseKey *key, bool is_new)
{
	PendingChange *change = MemoryContextAlloc(TopTransactionContext, sizeof(PendingChange));

	*change = (PendingChange) {*key, is_new, pending_changes};
	pending_changes = change;
}

/*
 * Start the TTL of a lease that the current transaction is acquiring.  The entry is removed again
 * if the transaction aborts.  Raises an error if too many leases are held.
 */
void
pgq_app_lease_start_ttl_undo_on_abort(const PgqAppLeaseKey *key, int64 ttl_us)
{
	add_pending_change(key, true);
	pgq_app_lease_start_ttl(key, ttl_us, true);
}

/*
 * Arrange for the lease's shared memory entry to be removed when the current transaction commits.
 */
void
pgq_app_lease_schedule_removal_at_commit(const PgqAppLeaseKey *key)
{
	add_pending_change(key, false);
}
