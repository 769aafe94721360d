/*
 * app_lease_assert.c
 *	  quorum.assert_lease(): let a transaction commit only while it holds an application lease.
 *
 * The lease is checked when the function is called, and again just before the commit record is
 * written.  The second check locks the lease name until the commit has finished, including the wait
 * for the quorum.  The next holder therefore waits only for commits in progress.  A client that
 * stalls in the middle of its transaction holds no such lock (rule N5).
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

typedef struct AssertedLease
{
	char	   *name;
	int64		token;
} AssertedLease;

static List *asserted_leases = NIL;	/* leases asserted by this transaction; in
									 * TopTransactionContext */

/*
 * Raise an error unless this server is the leader and the lease is still held with the given token.
 * With at_commit, the ShareLock on the name is kept until the end of the transaction.
 */
static void
verify_lease_held(const AssertedLease *lease, bool at_commit)
{
	PgqAppLeaseRow row;

	pgq_app_lease_require_leader();
	pgq_app_lease_row_init(&row, lease->name);
	pgq_app_lease_row_lock_and_read(&row, ShareLock);
	if (!pgq_app_lease_row_is_held_by(&row, lease->token))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("application lock \"%s\" with token " INT64_FORMAT " is no longer held", lease->name,
						lease->token),
				 row.key.token > lease->token ?
				 errdetail("Each acquisition of the lock returns a new token. A later call of "
						   "quorum.acquire() has taken the lock, and received token " INT64_FORMAT ".", row.key.token) :
				 errdetail("The lock was released, or was not renewed in time."),
				 at_commit ? errhint("The transaction was rolled back. Acquire the lock again before retrying.") : 0));
	if (at_commit)
		pgq_app_lease_row_close_keep_lock(&row);
	else
		pgq_app_lease_row_unlock(&row, ShareLock);
}

/*
 * Transaction callback: before a commit, recheck all asserted leases and raise an error if one was
 * lost.  Also rejects PREPARE TRANSACTION after an assertion, and removes the backend from the
 * lease wait queue on abort.
 */
void
pgq_app_lease_recheck_asserted_at_commit(XactEvent event)
{
	if (event == XACT_EVENT_ABORT)
		pgq_app_lease_queue_leave();	/* in case quorum.acquire() was interrupted while waiting */
	if (asserted_leases == NIL)
		return;
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			foreach_ptr(AssertedLease, lease, asserted_leases)
				verify_lease_held(lease, true);
			break;

			/*
			 * Reject PREPARE.  The lease name would have to stay locked until COMMIT PREPARED,
			 * which can happen arbitrarily late.
			 */
		case XACT_EVENT_PRE_PREPARE:
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot PREPARE a transaction that has called quorum.assert_lease()")));
			break;

		case XACT_EVENT_COMMIT:
		case XACT_EVENT_ABORT:
			asserted_leases = NIL;
			break;

		default:
			break;
	}
}

/*
 * Add a lease to the list that is rechecked at commit, unless it is already there.  Raises an error
 * if the list would exceed ASSERTED_MAX entries.
 */
static void
remember_asserted_lease(const AssertedLease *lease)
{
	MemoryContext memory;
	AssertedLease *copy;

	foreach_ptr(const AssertedLease, known, asserted_leases)
	{
		if (known->token == lease->token && strcmp(known->name, lease->name) == 0)
			return;
	}
	if (list_length(asserted_leases) >= ASSERTED_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("a transaction can check at most %d application locks with "
						"quorum.assert_lease()", ASSERTED_MAX)));
	memory = MemoryContextSwitchTo(TopTransactionContext);
	copy = palloc(sizeof(AssertedLease));
	copy->name = pstrdup(lease->name);
	copy->token = lease->token;
	asserted_leases = lappend(asserted_leases, copy);
	MemoryContextSwitchTo(memory);
}

/*
 * SQL function quorum.assert_lease(name, token): make the current transaction fail at commit unless
 * the lease is still held.  The lease is also checked immediately, to avoid wasted work.
 */
Datum
pgq_assert_lease(PG_FUNCTION_ARGS)
{
	AssertedLease lease = {pgq_text_arg(fcinfo, 0, "name"), pgq_app_lease_get_token_arg(fcinfo, 1)};

	pgq_app_lease_require_valid_name(lease.name);
	verify_lease_held(&lease, false);
	remember_asserted_lease(&lease);
	PG_RETURN_VOID();
}
