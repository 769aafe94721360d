/*
 * app_lease_shmem.c
 *	  What all backends know of held names: until when, and who waits for them.
 *
 * The end of a lease is in no table: a renewal costs no WAL, and nothing that a clock of one
 * boot says is read in another.  A lease that is not known here has its whole ttl from the
 * moment at which this server began to serve, since its last renewal was before that (N2).
 *
 * Not here: who holds a name (app_lease.c, from the table).
 *
 * What a transaction does to leases counts when it has committed.
 *
 * The table forgets what was rolled back by itself; the memory that all backends share does not.
 * Whoever got an error for an acquire() holds nothing, and for a release() holds on.
 *
 * The name is locked until after these events, so nobody sees one without the other.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/memutils.h"

#include "app_lease.h"
#include "base/compat.h"

#define TRANCHE_NAME	"pg_quorum leases"
#define NUM_ENTRIES			(2 * PGQ_APP_LEASE_MAX)	/* a power of two */
#define INVALID_INDEX		(-1)
#define DATABASES_MAX	64

/* N1: clocks may differ in rate by 1 %, as between the nodes of the cluster (L2). */
#define DRIFT_DIVISOR		50
#define MARGIN_US		1000

typedef struct LeaseEntry
{
	PgqAppLeaseKey	key;
	uint64		expires_at;			/* monotonic clock */
	int64		ttl_us;
	int			next;			/* in its list; INVALID_INDEX = last */
} LeaseEntry;

typedef struct Waiter
{
	PgqAppLeaseKey	key;			/* whatever its token */
	uint64		ticket;			/* lower: came earlier; 0 = does not wait */
	uint64		deadline;		/* monotonic clock: is passed over from then on */
} Waiter;

/* All guarded by lock. */
typedef struct AppLeaseShared
{
	LWLock	   *lock;
	uint64		last_ticket;
	int			free;			/* first of the free places */
	int			used;			/* how many are not */
	uint32		inherited_count;		/* so many had their leases of earlier leaders read */
	Oid			inherited[DATABASES_MAX];	/* the newest of them */
	int			buckets[NUM_ENTRIES];
	LeaseEntry		entries[NUM_ENTRIES];
	Waiter		waiters[FLEXIBLE_ARRAY_MEMBER]; /* one for each backend */
} AppLeaseShared;

static AppLeaseShared *shared = NULL;
static bool is_waiting = false;		/* this process has a ticket */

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

void
pgq_app_lease_shmem_request(void)
{
	static const PgqBlock block = {TRANCHE_NAME, &shared, offsetof(AppLeaseShared, waiters),
	sizeof(Waiter), init_shared_state};

	pgq_shmem_register_block(&block);
}

/* ---- until when ------------------------------------------------------------------------- */

static uint64
compute_expiry(uint64 begin, int64 ttl_us)
{
	return begin + ttl_us + ttl_us / DRIFT_DIVISOR + MARGIN_US;
}

static int *
hash_bucket(const PgqAppLeaseKey *key)
{
	return &shared->buckets[(key->name_hash ^ (uint64) key->token ^ key->database) & (NUM_ENTRIES - 1)];
}

static bool
is_same_name(const PgqAppLeaseKey *a, const PgqAppLeaseKey *b)
{
	return a->name_hash == b->name_hash && a->database == b->database;
}

/* Where the number of its place stands; there is INVALID_INDEX when it has none. */
static int *
find_entry_link(const PgqAppLeaseKey *key)
{
	int		   *link = hash_bucket(key);

	while (*link != INVALID_INDEX && (shared->entries[*link].key.token != key->token ||
								  !is_same_name(&shared->entries[*link].key, key)))
		link = &shared->entries[*link].next;
	return link;
}

static void
remove_entry(int *link)
{
	int			index = *link;

	*link = shared->entries[index].next;
	shared->entries[index].next = shared->free;
	shared->free = index;
	shared->used--;
}

/* What is over has the same end here and as one that is not known: in the past. */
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

/* Its place, new if it has none and fewer than that are used; INVALID_INDEX: there is none. */
static int
find_or_add_entry(const PgqAppLeaseKey *key, int limit)
{
	int		   *link = find_entry_link(key);
	int			index = *link;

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
				 errmsg("%d leases are held: there is no room for another one", PGQ_APP_LEASE_MAX),
				 errdetail("The limit is one for all roles and databases."),
				 errhint("View quorum.leases of each database shows who holds them.")));
}

void
pgq_app_lease_inherit(const PgqAppLeaseKey *key, int64 ttl_us)
{
	uint64		until = compute_expiry(pg_atomic_read_u64(&pgq_shared->gate_first_opened_at), ttl_us);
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

bool
pgq_app_lease_is_db_inherited(Oid database)
{
	bool		has = false;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (uint32 i = 0; i < Min(shared->inherited_count, DATABASES_MAX) && !has; i++)
		has = shared->inherited[i] == database;
	LWLockRelease(shared->lock);
	return has;
}

/* An old number makes room: most such databases were dropped.  The table of one is read again. */
void
pgq_app_lease_mark_db_inherited(Oid database)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	shared->inherited[shared->inherited_count++ % DATABASES_MAX] = database;
	LWLockRelease(shared->lock);
}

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
		for (int index = shared->buckets[i]; index != INVALID_INDEX; index = shared->entries[index].next)
			count += shared->entries[index].expires_at > now;
	}
	LWLockRelease(shared->lock);
	return count;
}

bool
pgq_app_lease_try_extend(const PgqAppLeaseKey *key)
{
	uint64		now;
	bool		extended = false;
	int			index;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	now = pgq_now_mono();		/* under the lock: whoever finds it over takes it out */
	index = *find_entry_link(key);
	if (index != INVALID_INDEX && now < shared->entries[index].expires_at)
	{
		shared->entries[index].expires_at = compute_expiry(now, shared->entries[index].ttl_us);
		extended = true;
	}
	LWLockRelease(shared->lock);
	return extended;
}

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

/* ---- who waits -------------------------------------------------------------------------- */

/* The place of who came first, of those that still wait; INVALID_INDEX: nobody does. */
static int
find_first_waiter(const PgqAppLeaseKey *key)
{
	uint64		now = pgq_now_mono();
	int			first = INVALID_INDEX;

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

void
pgq_app_lease_queue_join(const PgqAppLeaseKey *key, uint64 deadline)
{
	Waiter	   *self = &shared->waiters[pgq_my_proc_number()];

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	*self = (Waiter) {*key, ++shared->last_ticket, deadline};
	is_waiting = true;
	LWLockRelease(shared->lock);
}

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

bool
pgq_app_lease_queue_is_first(const PgqAppLeaseKey *key)
{
	int			first;

	LWLockAcquire(shared->lock, LW_SHARED);
	first = find_first_waiter(key);
	LWLockRelease(shared->lock);
	return first == INVALID_INDEX || first == pgq_my_proc_number();
}

void
pgq_app_lease_queue_wake_first(const PgqAppLeaseKey *key)
{
	int			first;

	LWLockAcquire(shared->lock, LW_SHARED);
	first = find_first_waiter(key);
	LWLockRelease(shared->lock);
	wake_backend(first);
}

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

typedef struct PendingChange
{
	PgqAppLeaseKey	key;
	bool		is_new;			/* else it is given back */
	struct PendingChange *next;
} PendingChange;

static PendingChange *pending_changes = NULL;	/* of this transaction, in its memory */

void
pgq_app_lease_on_xact_end(XactEvent event)
{
	if (pending_changes == NULL || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	for (const PendingChange *change = pending_changes; change != NULL; change = change->next)
	{
		if (change->is_new == (event == XACT_EVENT_COMMIT))
			continue;
		pgq_app_lease_remove_entry(&change->key);
		pgq_app_lease_queue_wake_first(&change->key);
	}
	pending_changes = NULL;
}

static void
add_pending_change(const PgqAppLeaseKey *key, bool is_new)
{
	PendingChange	   *change = MemoryContextAlloc(TopTransactionContext, sizeof(PendingChange));

	*change = (PendingChange) {*key, is_new, pending_changes};
	pending_changes = change;
}

void
pgq_app_lease_grant(const PgqAppLeaseKey *key, int64 ttl_us)
{
	add_pending_change(key, true);
	pgq_app_lease_start_ttl(key, ttl_us, true);
}

void
pgq_app_lease_release_at_commit(const PgqAppLeaseKey *key)
{
	add_pending_change(key, false);
}
