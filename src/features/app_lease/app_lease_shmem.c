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
#define PLACES			(2 * PGQ_HOLD_MAX)	/* a power of two */
#define HOLD_NONE		(-1)
#define DATABASES_MAX	64

/* N1: clocks may differ in rate by 1 %, as between the nodes of the cluster (L2). */
#define DRIFT_PARTS		50
#define MARGIN_US		1000

typedef struct Hold
{
	PgqHoldKey	key;
	uint64		until;			/* monotonic clock */
	int64		ttl_us;
	int			next;			/* in its list; HOLD_NONE = last */
} Hold;

typedef struct Waiter
{
	PgqHoldKey	key;			/* whatever its token */
	uint64		ticket;			/* lower: came earlier; 0 = does not wait */
	uint64		give_up_at;		/* monotonic clock: is passed over from then on */
} Waiter;

/* All guarded by lock. */
typedef struct HoldShared
{
	LWLock	   *lock;
	uint64		last_ticket;
	int			free;			/* first of the free places */
	int			used;			/* how many are not */
	uint32		databases;		/* so many had their leases of earlier leaders read */
	Oid			inherited[DATABASES_MAX];	/* the newest of them */
	int			lists[PLACES];
	Hold		holds[PLACES];
	Waiter		waiters[FLEXIBLE_ARRAY_MEMBER]; /* one for each backend */
} HoldShared;

static HoldShared *shared = NULL;
static bool waits = false;		/* this process has a ticket */

static void
fill(void)
{
	shared->lock = &GetNamedLWLockTranche(TRANCHE_NAME)->lock;
	for (int i = 0; i < PLACES; i++)
	{
		shared->lists[i] = HOLD_NONE;
		shared->holds[i].next = i + 1 < PLACES ? i + 1 : HOLD_NONE;
	}
}

void
pgq_hold_shared_init(void)
{
	static const PgqBlock block = {TRANCHE_NAME, &shared, offsetof(HoldShared, waiters),
	sizeof(Waiter), fill};

	pgq_shmem_register_block(&block);
}

/* ---- until when ------------------------------------------------------------------------- */

static uint64
end_of(uint64 begin, int64 ttl_us)
{
	return begin + ttl_us + ttl_us / DRIFT_PARTS + MARGIN_US;
}

static int *
list_of(const PgqHoldKey *key)
{
	return &shared->lists[(key->name ^ (uint64) key->token ^ key->database) & (PLACES - 1)];
}

static bool
same_name(const PgqHoldKey *a, const PgqHoldKey *b)
{
	return a->name == b->name && a->database == b->database;
}

/* Where the number of its place stands; there is HOLD_NONE when it has none. */
static int *
find(const PgqHoldKey *key)
{
	int		   *link = list_of(key);

	while (*link != HOLD_NONE && (shared->holds[*link].key.token != key->token ||
								  !same_name(&shared->holds[*link].key, key)))
		link = &shared->holds[*link].next;
	return link;
}

static void
take_out(int *link)
{
	int			place = *link;

	*link = shared->holds[place].next;
	shared->holds[place].next = shared->free;
	shared->free = place;
	shared->used--;
}

/* What is over has the same end here and as one that is not known: in the past. */
static void
sweep(uint64 now)
{
	for (int i = 0; i < PLACES; i++)
	{
		int		   *link = &shared->lists[i];

		while (*link != HOLD_NONE)
		{
			if (shared->holds[*link].until <= now)
				take_out(link);
			else
				link = &shared->holds[*link].next;
		}
	}
}

uint64
pgq_hold_until(const PgqHoldKey *key, int64 ttl_us)
{
	uint64		until;
	int			place;

	LWLockAcquire(shared->lock, LW_SHARED);
	place = *find(key);
	until = place != HOLD_NONE ? shared->holds[place].until :
		end_of(pg_atomic_read_u64(&pgq_shared->gate_first_opened_at), ttl_us);
	LWLockRelease(shared->lock);
	return until;
}

/* Its place, new if it has none and fewer than that are used; HOLD_NONE: there is none. */
static int
find_or_add(const PgqHoldKey *key, int limit)
{
	int		   *link = find(key);
	int			place = *link;

	if (place != HOLD_NONE)
		return place;
	if (shared->used >= limit)
	{
		sweep(pgq_now_mono());
		link = find(key);
	}
	if (shared->used >= limit)
		return HOLD_NONE;
	*link = place = shared->free;
	shared->free = shared->holds[place].next;
	shared->holds[place] = (Hold) {.key = *key, .next = HOLD_NONE};
	shared->used++;
	return place;
}

void
pgq_hold_begin(const PgqHoldKey *key, int64 ttl_us, bool is_new)
{
	int			place;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	place = find_or_add(key, is_new ? PGQ_HOLD_MAX : PLACES);
	if (place != HOLD_NONE)
	{
		shared->holds[place].until = end_of(pgq_now_mono(), ttl_us);
		shared->holds[place].ttl_us = ttl_us;
	}
	LWLockRelease(shared->lock);
	if (place == HOLD_NONE)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("%d leases are held: there is no room for another one", PGQ_HOLD_MAX),
				 errdetail("The limit is one for all roles and databases."),
				 errhint("View quorum.leases of each database shows who holds them.")));
}

void
pgq_hold_inherit(const PgqHoldKey *key, int64 ttl_us)
{
	uint64		until = end_of(pg_atomic_read_u64(&pgq_shared->gate_first_opened_at), ttl_us);
	int			place;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	place = *find(key);
	if (place == HOLD_NONE && until > pgq_now_mono())
	{
		place = find_or_add(key, PLACES);
		if (place != HOLD_NONE)
		{
			shared->holds[place].until = until;
			shared->holds[place].ttl_us = ttl_us;
		}
	}
	LWLockRelease(shared->lock);
}

bool
pgq_hold_has_inherited(Oid database)
{
	bool		has = false;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (uint32 i = 0; i < Min(shared->databases, DATABASES_MAX) && !has; i++)
		has = shared->inherited[i] == database;
	LWLockRelease(shared->lock);
	return has;
}

/* An old number makes room: most such databases were dropped.  The table of one is read again. */
void
pgq_hold_note_inherited(Oid database)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	shared->inherited[shared->databases++ % DATABASES_MAX] = database;
	LWLockRelease(shared->lock);
}

int
pgq_hold_count(void)
{
	uint64		now = pgq_now_mono();
	int			count = 0;

	if (shared == NULL)
		return 0;
	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < PLACES; i++)
	{
		for (int place = shared->lists[i]; place != HOLD_NONE; place = shared->holds[place].next)
			count += shared->holds[place].until > now;
	}
	LWLockRelease(shared->lock);
	return count;
}

bool
pgq_hold_extend(const PgqHoldKey *key)
{
	uint64		now;
	bool		extended = false;
	int			place;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	now = pgq_now_mono();		/* under the lock: whoever finds it over takes it out */
	place = *find(key);
	if (place != HOLD_NONE && now < shared->holds[place].until)
	{
		shared->holds[place].until = end_of(now, shared->holds[place].ttl_us);
		extended = true;
	}
	LWLockRelease(shared->lock);
	return extended;
}

void
pgq_hold_forget(const PgqHoldKey *key)
{
	int		   *link;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	link = find(key);
	if (*link != HOLD_NONE)
		take_out(link);
	LWLockRelease(shared->lock);
}

/* ---- who waits -------------------------------------------------------------------------- */

/* The place of who came first, of those that still wait; HOLD_NONE: nobody does. */
static int
first_waiter(const PgqHoldKey *key)
{
	uint64		now = pgq_now_mono();
	int			first = HOLD_NONE;

	for (int i = 0; i < MaxBackends; i++)
	{
		const Waiter *waiter = &shared->waiters[i];

		if (waiter->ticket != 0 && same_name(&waiter->key, key) && now < waiter->give_up_at &&
			(first == HOLD_NONE || waiter->ticket < shared->waiters[first].ticket))
			first = i;
	}
	return first;
}

static void
wake(int place)
{
	if (place != HOLD_NONE)
		SetLatch(&GetPGProcByNumber(place)->procLatch);
}

void
pgq_hold_queue_join(const PgqHoldKey *key, uint64 give_up_at)
{
	Waiter	   *own = &shared->waiters[pgq_my_proc_number()];

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	*own = (Waiter) {*key, ++shared->last_ticket, give_up_at};
	waits = true;
	LWLockRelease(shared->lock);
}

void
pgq_hold_queue_leave(void)
{
	Waiter	   *own;
	int			next;

	if (!waits)
		return;
	waits = false;
	own = &shared->waiters[pgq_my_proc_number()];
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	own->ticket = 0;
	next = first_waiter(&own->key);
	LWLockRelease(shared->lock);
	wake(next);
}

bool
pgq_hold_queue_is_first(const PgqHoldKey *key)
{
	int			first;

	LWLockAcquire(shared->lock, LW_SHARED);
	first = first_waiter(key);
	LWLockRelease(shared->lock);
	return first == HOLD_NONE || first == pgq_my_proc_number();
}

void
pgq_hold_queue_wake(const PgqHoldKey *key)
{
	int			first;

	LWLockAcquire(shared->lock, LW_SHARED);
	first = first_waiter(key);
	LWLockRelease(shared->lock);
	wake(first);
}

int
pgq_hold_queue_length(const PgqHoldKey *key)
{
	int			length = 0;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < MaxBackends; i++)
		length += shared->waiters[i].ticket != 0 && same_name(&shared->waiters[i].key, key);
	LWLockRelease(shared->lock);
	return length;
}

typedef struct Change
{
	PgqHoldKey	key;
	bool		is_new;			/* else it is given back */
	struct Change *next;
} Change;

static Change *changes = NULL;	/* of this transaction, in its memory */

void
pgq_hold_on_xact(XactEvent event)
{
	if (changes == NULL || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	for (const Change *change = changes; change != NULL; change = change->next)
	{
		if (change->is_new == (event == XACT_EVENT_COMMIT))
			continue;
		pgq_hold_forget(&change->key);
		pgq_hold_queue_wake(&change->key);
	}
	changes = NULL;
}

static void
remember(const PgqHoldKey *key, bool is_new)
{
	Change	   *change = MemoryContextAlloc(TopTransactionContext, sizeof(Change));

	*change = (Change) {*key, is_new, changes};
	changes = change;
}

void
pgq_hold_give(const PgqHoldKey *key, int64 ttl_us)
{
	remember(key, true);
	pgq_hold_begin(key, ttl_us, true);
}

void
pgq_hold_take_back(const PgqHoldKey *key)
{
	remember(key, false);
}
