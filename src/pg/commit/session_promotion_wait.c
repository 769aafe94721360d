/*
 * session_promotion_wait.c
 *	  Delay new sessions on a member that is about to become the leader.
 *
 * After a failover or switchover (rule T6), all clients reconnect at once.  libpq asks each server
 * whether it accepts writes (target_session_attrs), and a client that finds none starts over.  Each
 * attempt forks a backend, just when the promotion needs the CPU.  We therefore make a new session
 * wait until the commit gate opens, so that its client finds a writable server (rule J1).
 *
 * The backend waits at the end of its startup transaction.  By then PostgreSQL knows the user and
 * its privileges, but has not yet reported whether the server is in recovery.  The client has been
 * told that authentication succeeded, so it can distinguish this server from one that hangs.
 *
 * Sessions that the promotion may depend on, or that monitor it, do not wait: walsenders,
 * superusers, roles with REPLICATION or pg_monitor, and roles that may read quorum.status.  Some
 * connection slots are kept free for them.  Directly after a handover, superusers wait too, because
 * quorum.switchover() has to return early if the new leader needs the old one as a standby.
 *
 * The quorum worker publishes the state in an atomic flag, and wakes the backends with a condition
 * variable.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/wait_event.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "base/libpq_backend.h"
#include "base/program.h"
#include "health/health.h"
#include "pages_ahead.h"
#include "session_promotion_wait.h"
#include "standby_cluster_readonly.h"

/*
 * A promotion that takes longer than this is in trouble, and the client should try another server.
 */
#define GATE_TIMEOUT_US		INT64CONST(5000000)

/* An election that can succeed is normally decided within this time. */
#define ELECTION_TIMEOUT_US INT64CONST(300000)

/* For this long after a handover, superusers wait too. */
#define HANDOVER_TIMEOUT_US	UINT64CONST(3000000)

/* Values of pgq_shared->taking_over other than 0.  Each includes the previous one. */
#define DELAY_APPLICATIONS	1
#define DELAY_SUPERUSERS	2

/* How often a waiting session checks that its client is still connected. */
#define CLIENT_CHECK_INTERVAL_MS	200

/*
 * New sessions stop waiting for the promotion if fewer connection slots than this are free.  That
 * leaves slots for the sessions that never wait, such as those of administrators and monitoring.
 */
#define MIN_FREE_CONNECTIONS	(3 + MaxConnections / 10)

static bool in_startup_xact = false;	/* true in a client backend until its first transaction
										 * commits */

static uint64 handover_until = 0;	/* in the quorum worker */

static bool is_delaying(uint32 level);
static void wait_for_gate(uint32 level);

/*
 * Record the monotonic time at which the leader handed over to this member.  Called by the quorum
 * worker.
 */
void
pgq_session_wait_note_handover(uint64 at)
{
	handover_until = at + HANDOVER_TIMEOUT_US + pgq_round_trips_us(PGQ_LOGIN_ROUND_TRIPS);
}

/*
 * Publish whether this member is about to become the leader, and wake waiting sessions when that
 * changes.  Called by the quorum worker after it has allowed or forbidden commits.
 *
 * A member that has already accepted commits since boot does not qualify: when it stops accepting
 * them, it is stepping down.  A candidate in an election qualifies for ELECTION_TIMEOUT_US only,
 * because without a majority it would remain a candidate indefinitely.
 */
void
pgq_session_wait_publish_becoming_leader(const QuorumView *view)
{
	static uint64 candidate_since = 0;
	bool		is_candidate = view->role == QUORUM_ROLE_PRE_CANDIDATE ||
		view->role == QUORUM_ROLE_CANDIDATE;
	uint64		now = pgq_now_mono();
	uint32		taking_over;

	if (!is_candidate && (uint64) view->promise_until_mono > now)
		candidate_since = 0;
	else if (is_candidate && candidate_since == 0)
		candidate_since = now;
	taking_over = !view->gate_open && pg_atomic_read_u32(&pgq_shared->gate_has_opened) == 0 &&
		(view->role == QUORUM_ROLE_LEADER || view->leads_next ||
		 (is_candidate && now - candidate_since < ELECTION_TIMEOUT_US + pgq_round_trips_us(2)));
	if ((taking_over || is_candidate) && now < handover_until)
		taking_over = DELAY_SUPERUSERS;

	if (pg_atomic_exchange_u32(&pgq_shared->taking_over, taking_over) != taking_over)
		ConditionVariableBroadcast(&pgq_shared->taking_over_cv);
}

/*
 * Arrange for this client backend to wait, if necessary, at the end of its startup transaction.
 * Called from ClientAuthentication_hook.
 */
void
pgq_session_wait_arm_for_startup_xact(void)
{
	in_startup_xact = true;
}

/*
 * Transaction callback.  At pre-commit of the session's startup transaction, wait if this member is
 * becoming the leader.  At any pre-commit, terminate a process that must not run on a leader that
 * has lost WAL.
 */
void
pgq_session_wait_for_promotion(XactEvent event)
{
	if (event != XACT_EVENT_PRE_COMMIT)
		return;
	if (!in_startup_xact)
	{
		pgq_pages_ahead_check_process();
		return;
	}
	in_startup_xact = false;
	if (is_delaying(DELAY_APPLICATIONS) && !pgq_session_is_admin_or_monitor())
		wait_for_gate(DELAY_APPLICATIONS);
	else if (is_delaying(DELAY_SUPERUSERS) && superuser_arg(GetSessionUserId()) &&
			 strncmp(application_name, PGQ_PROGRAM_NAME, strlen(PGQ_PROGRAM_NAME)) != 0)
		wait_for_gate(DELAY_SUPERUSERS);
	pgq_pages_ahead_check_process();
	pgq_standby_cluster_set_read_only();
	pgq_health_record_session_start();
}

/*
 * Wait while this member is becoming the leader, for at most GATE_TIMEOUT_US.  No role is exempt
 * from this wait.
 */
void
pgq_session_wait_while_becoming_leader(void)
{
	if (is_delaying(DELAY_APPLICATIONS))
		wait_for_gate(DELAY_APPLICATIONS);
}

static bool
is_delaying(uint32 level)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->taking_over) >= level;
}

/*
 * Return true if the session user is a superuser, has REPLICATION or the privileges of pg_monitor,
 * or may read quorum.status.
 */
bool
pgq_session_is_admin_or_monitor(void)
{
	Oid			user = GetSessionUserId();
	Oid			schema = get_namespace_oid("quorum", true);
	Oid			status = OidIsValid(schema) ? get_relname_relid("status", schema) : InvalidOid;

	if (pgq_role_may_replicate(user) || has_privs_of_role(user, ROLE_PG_MONITOR))
		return true;
	return OidIsValid(status) && pg_class_aclcheck(status, user, ACL_SELECT) == ACLCHECK_OK;
}

/*
 * Wait until sessions of this level are no longer delayed.  Stops early on timeout, if connection
 * slots run low, or if the client disconnects.
 */
static void
wait_for_gate(uint32 level)
{
	uint64		until = pgq_now_mono() + GATE_TIMEOUT_US;

	/* Release the catalog snapshot, so that it cannot block WAL replay while we wait. */
	InvalidateCatalogSnapshot();
	pgq_disable_transaction_timeout();
	(void) pq_flush();

	ConditionVariablePrepareToSleep(&pgq_shared->taking_over_cv);
	while (is_delaying(level) && pgq_now_mono() < until &&
		   pgq_have_free_procs(MIN_FREE_CONNECTIONS) && pq_check_connection())
		(void) ConditionVariableTimedSleep(&pgq_shared->taking_over_cv, CLIENT_CHECK_INTERVAL_MS,
										   PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();
}
