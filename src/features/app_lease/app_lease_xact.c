/*
 * app_lease_xact.c
 *	  What a transaction does to leases counts when it has committed.
 *
 * The table forgets what was rolled back by itself; the memory that all backends share does not.
 * Whoever got an error for an acquire() holds nothing, and for a release() holds on.
 *
 * The name is locked until after these events, so nobody sees one without the other.
 */
#include "postgres.h"

#include "access/xact.h"
#include "utils/memutils.h"

#include "app_lease.h"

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
