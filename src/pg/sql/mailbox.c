/*
 * mailbox.c
 *	  One request at a time from SQL functions to the worker, and its outcome back.
 *
 * A request is no part of the transaction that makes it.  One that the worker has taken
 * goes on when the caller goes away; the same call made again waits for it.
 */
#include "postgres.h"

#include "datatype/timestamp.h"
#include "miscadmin.h"
#include "storage/proc.h"

#include "base/compat.h"
#include "sql.h"

#define POLL_MS		20
#define READ_US		UINT64CONST(1000000)

static void wait_for_outcome(uint64 id, int64 timeout_us, PgqRequest *outcome);
static uint64 put_request(const QuorumAdmin *wanted);
static bool poll_request(uint64 id, PgqRequest *outcome);
static void withdraw_request(uint64 id);

QuorumNodeId
pgq_ask_worker(const QuorumAdmin *wanted, int64 timeout_us)
{
	uint64		give_up_at = pgq_now_mono() + timeout_us;
	PgqRequest	outcome;

	/* A switchover must not wait here, because its clients are paused. */
	bool		is_repeated = wanted->type != QUORUM_ADMIN_SWITCHOVER &&
		pgq_request_is_repeated(wanted);

	wait_for_outcome(put_request(wanted), timeout_us, &outcome);

	/* The change that the earlier call began is in the way, or has removed the member. */
	while (is_repeated && outcome.refusal == QUORUM_REFUSAL_OTHER_CHANGE)
	{
		pgq_latch_sleep(POLL_MS);
		timeout_us = (int64) (give_up_at - pgq_now_mono());
		if (timeout_us < USECS_PER_SEC)
			break;
		wait_for_outcome(put_request(wanted), timeout_us, &outcome);
	}
	if (is_repeated && wanted->type == QUORUM_ADMIN_REMOVE_MEMBER &&
		outcome.refusal == QUORUM_REFUSAL_NO_MEMBER)
		return QUORUM_NO_NODE;
	if (outcome.failed && outcome.refusal == QUORUM_REFUSAL_NOT_DONE_YET)
		pgq_raise_error_if_member_not_ready(outcome.node_id);
	if (outcome.failed && outcome.refusal != QUORUM_REFUSAL_NONE)
		pgq_raise_refusal_error(outcome.refusal, outcome.blocking_member, outcome.reason);
	if (outcome.failed)
		ereport(ERROR,
				(errcode(outcome.sqlerrcode != 0 ? outcome.sqlerrcode :
						 ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("%s", outcome.reason),
				 outcome.hint[0] != '\0' ? errhint("%s", outcome.hint) : 0));
	return outcome.node_id;
}

bool
pgq_try_worker(const QuorumAdmin *wanted, int64 timeout_us)
{
	PgqRequest	outcome;

	wait_for_outcome(put_request(wanted), timeout_us, &outcome);
	return !outcome.failed;
}

/* Return a copy of the last request on this server, with its outcome if it has one. */
static PgqRequest
copy_last_request(void)
{
	PgqRequest	last;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	last = pgq_shared->request;
	LWLockRelease(pgq_shared->lock);
	return last;
}

/*
 * If no caller has received the outcome of the last request, and that has this type, wait for it.
 * Returns true if there is such a request, and it has succeeded.
 */
bool
pgq_request_resume(QuorumAdminType type, int64 timeout_us)
{
	PgqRequest	last = copy_last_request();

	if (!last.taken || last.collected || last.admin.type != type)
		return false;
	wait_for_outcome(last.id, timeout_us, &last);
	return !last.failed;
}

static pg_noinline void
wait_for_outcome(uint64 id, int64 timeout_us, PgqRequest *outcome)
{
	uint64		give_up_at = pgq_now_mono() + timeout_us;

	pgq_shmem_wake_worker();
	PG_TRY();
	{
		while (!poll_request(id, outcome))
		{
			if (pgq_now_mono() >= give_up_at)
				ereport(ERROR,
						(errcode(ERRCODE_QUERY_CANCELED),
						 errmsg("the pg_quorum worker has not completed the request yet"),
						 outcome->taken ?
						 errdetail("The request is still being processed.") :
						 errdetail("The pg_quorum worker did not accept the request, so the "
								   "request was withdrawn."),
						 errhint("Repeat the call to keep waiting for the request. quorum.members "
								 "shows its progress.")));
			pgq_latch_sleep(POLL_MS);
		}
	}
	PG_CATCH();
	{
		withdraw_request(id);
		PG_RE_THROW();
	}
	PG_END_TRY();
}

static bool
same_request(const QuorumAdmin *a, const QuorumAdmin *b)
{
	return a->type == b->type && a->kind == b->kind && a->quorum_port == b->quorum_port &&
		(a->limit_us == b->limit_us || a->type != QUORUM_ADMIN_PAUSE) &&
		strcmp(a->name, b->name) == 0 && strcmp(a->host, b->host) == 0 &&
		strcmp(a->zone, b->zone) == 0 && a->on == b->on && a->turn == b->turn;
}

/*
 * Return true if the last request on this server was the same, and has taken effect or may still
 * do so.  Its caller may have timed out, so the result of that request must not fail this one.
 */
bool
pgq_request_is_repeated(const QuorumAdmin *wanted)
{
	PgqRequest	last = copy_last_request();

	return last.id != 0 && same_request(&last.admin, wanted) &&
		(!last.failed || last.refusal == QUORUM_REFUSAL_NOT_DONE_YET ||
		 last.refusal == QUORUM_REFUSAL_OTHER_CHANGE || last.refusal == QUORUM_REFUSAL_NO_MEMBER);
}

static int
describe_request(const QuorumAdmin *request)
{
	switch (request->type)
	{
		case QUORUM_ADMIN_ADD_MEMBER:
			return errdetail("Member \"%s\" at %s:%u is being added.", request->name,
							 request->host, request->quorum_port);
		case QUORUM_ADMIN_REMOVE_MEMBER:
			return errdetail("Member \"%s\" is being removed.", request->name);
		case QUORUM_ADMIN_SWITCHOVER:
		case QUORUM_ADMIN_ORDER:
			return errdetail("A switchover is in progress.");
		case QUORUM_ADMIN_CHANGE_KIND:
		case QUORUM_ADMIN_CHANGE_ADDRESS:
		case QUORUM_ADMIN_SET_ZONE:
		case QUORUM_ADMIN_SET_SITE:
		case QUORUM_ADMIN_PREFER:
			return errdetail("Member \"%s\" is being changed.", request->name);
		case QUORUM_ADMIN_PAUSE:
			return errdetail("Automatic failover is being paused or resumed.");
		case QUORUM_ADMIN_FAILOVER:
			return errdetail("An election is being requested.");
		case QUORUM_ADMIN_SURVIVE_ZONE:
			return errdetail("The failure tolerance of the cluster (server or zone) is being changed.");
		case QUORUM_ADMIN_FORCE:
		case QUORUM_ADMIN_TAKE_OVER:
			return errdetail("This member is being forced to become the leader.");
		default:
			return errdetail("The cluster is being created.");
	}
}

bool
pgq_request_under_way(QuorumAdminType type)
{
	PgqRequest	last = copy_last_request();

	return last.id != 0 && !last.done && last.admin.type == type;
}

/*
 * Returns the id of the request to wait for: ours, or the same one under way.  Whoever waits for
 * the last one reads its outcome in a moment, unless it has gone away.
 */
static uint64
put_request(const QuorumAdmin *wanted)
{
	PgqRequest *box = &pgq_shared->request;
	PgqRequest	under_way;
	uint64		read_until = pgq_now_mono() + READ_US;
	uint64		id = 0;
	bool		unread = true;

	while (unread)
	{
		LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
		under_way = *box;
		unread = box->id != 0 && box->done && !box->collected && pgq_now_mono() < read_until;
		if (!unread && (box->id == 0 || box->done))
		{
			memset(box, 0, sizeof(*box));
			box->admin = *wanted;
			box->requester = pgq_my_proc_number();
			box->id = id = ++pgq_shared->next_request_id;
		}
		else if (!unread && same_request(&box->admin, wanted))
			id = box->id;
		LWLockRelease(pgq_shared->lock);
		if (unread)
			pgq_latch_sleep(POLL_MS);
	}

	if (id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("another request is in progress"),
				 describe_request(&under_way.admin),
				 errhint("Only one membership change can run at a time. Try again later.")));
	return id;
}

/*
 * True when it is done.  The outcome stays in the box: a second caller may wait for
 * it, and the next request overwrites it.
 */
static bool
poll_request(uint64 id, PgqRequest *outcome)
{
	bool		running;

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	*outcome = pgq_shared->request;
	if (outcome->id == id && outcome->done)
		pgq_shared->request.collected = true;
	running = pgq_shared->worker_pid != 0;
	LWLockRelease(pgq_shared->lock);

	if (outcome->id != id)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the outcome of the request is not known"),
				 errdetail("A later request has replaced this one, or the pg_quorum worker was restarted."),
				 errhint("Check in quorum.members whether the change took effect.")));
	if (!outcome->done && !running)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the pg_quorum background worker has exited"),
				 errhint("See the server log for the reason.")));
	return outcome->done;
}

/* The caller goes away: a request that nobody has looked at shall not happen later. */
static void
withdraw_request(uint64 id)
{
	PgqRequest *box = &pgq_shared->request;

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	if (box->id == id && !box->taken && !box->done)
		memset(box, 0, sizeof(*box));
	LWLockRelease(pgq_shared->lock);
}
