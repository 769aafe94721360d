/*
 * app_lease_assert.c
 *	  quorum.assert_lease(): a transaction commits only while its lease is held.
 *
 * The lock of the name is taken right before the commit record and kept until the commit is
 * over, whatever the quorum takes.  So a successor waits for a commit, and never for a client:
 * one that stands still within its transaction has no lock of ours (N5).
 */
#include "postgres.h"

#include "access/xact.h"
#include "fmgr.h"
#include "nodes/pg_list.h"
#include "utils/memutils.h"

#include "sql/sql.h"
#include "app_lease.h"

PG_FUNCTION_INFO_V1(pgq_assert_lease);

#define ASSERTED_MAX	64

typedef struct Asserted
{
	char	   *name;
	int64		token;
} Asserted;

static List *asserted = NIL;	/* by this transaction, in its memory */

static void
check(const Asserted *lease, bool commits)
{
	PgqHoldRow	row;

	pgq_hold_require_leader();
	pgq_hold_row_init(&row, lease->name);
	pgq_hold_row_lock(&row, ShareLock);
	if (!pgq_hold_row_is_held_by(&row, lease->token))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the lease of \"%s\" with token " INT64_FORMAT " is over", lease->name,
						lease->token),
				 row.key.token > lease->token ?
				 errdetail("The newest token of that name is " INT64_FORMAT ".", row.key.token) :
				 errdetail("It was not renewed in time, or was given back."),
				 commits ? errhint("The transaction was rolled back.") : 0));
	if (commits)
		pgq_hold_row_keep_lock(&row);
	else
		pgq_hold_row_unlock(&row, ShareLock);
}

void
pgq_hold_assert_on_xact(XactEvent event)
{
	ListCell   *cell;

	if (event == XACT_EVENT_ABORT)
		pgq_hold_queue_leave(); /* cancelled, or without a client, while it waited */
	if (asserted == NIL)
		return;
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			foreach(cell, asserted)
				check(lfirst(cell), true);
			break;

			/* COMMIT PREPARED may come at any time, and would have to keep the lock until then. */
		case XACT_EVENT_PRE_PREPARE:
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot PREPARE a transaction that has called quorum.assert_lease()")));
			break;

		case XACT_EVENT_COMMIT:
		case XACT_EVENT_ABORT:
			asserted = NIL;
			break;

		default:
			break;
	}
}

/* Checked at once, so that nobody works in vain, and again by the commit. */
static void
remember(const Asserted *lease)
{
	MemoryContext memory = MemoryContextSwitchTo(TopTransactionContext);
	Asserted   *copy;
	ListCell   *cell;

	foreach(cell, asserted)
	{
		Asserted   *known = lfirst(cell);

		if (known->token == lease->token && strcmp(known->name, lease->name) == 0)
			break;
	}
	if (cell == NULL)
	{
		if (list_length(asserted) >= ASSERTED_MAX)
			ereport(ERROR,
					(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
					 errmsg("a transaction can assert at most %d leases", ASSERTED_MAX)));
		copy = palloc(sizeof(Asserted));
		copy->name = pstrdup(lease->name);
		copy->token = lease->token;
		asserted = lappend(asserted, copy);
	}
	MemoryContextSwitchTo(memory);
}

/* quorum.assert_lease(name text, token int8) */
Datum
pgq_assert_lease(PG_FUNCTION_ARGS)
{
	Asserted	lease = {pgq_text_arg(fcinfo, 0, "name"), pgq_hold_token_arg(fcinfo, 1)};

	pgq_hold_check_name(lease.name);
	check(&lease, false);
	remember(&lease);
	PG_RETURN_VOID();
}
