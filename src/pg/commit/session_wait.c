/*
 * session_wait.c
 *	  Lets a new session wait on a node that takes over, until it may write there.
 *
 * The clients of a failed leader come back at once, all of them, and so do those of one that is
 * about to hand over (T6).  libpq asks each server whether it takes writes (target_session_attrs),
 * and whom all of them turn away begins anew: a process each time, just when a promotion needs the
 * processor.  So the session waits, and its client gets the answer of the node that leads.
 *
 * It waits at the end of the transaction in which a session starts: PostgreSQL knows the user and
 * what may be asked of it, and has not said yet whether it is in recovery.  The client hears that
 * it was let in, so it can tell the server from one that hangs.
 *
 * Nobody waits who may be needed for the node to take over, or wants to know how it does: streams
 * and whoever may replicate, monitoring, who may read quorum.status.  Some connections stay free
 * for these.
 *
 * Rule: J1.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/condition_variable.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "health/health.h"
#include "session_wait.h"
#include "standby_cluster.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"
#include "libpq/libpq.h"

/* A promotion that takes longer is in trouble: then the client had better ask elsewhere. */
#define GATE_TIMEOUT_US		INT64CONST(5000000)

/* An election that can succeed is over by then. */
#define ELECTION_TIMEOUT_US INT64CONST(300000)

/* How often a waiting session looks whether its client is still there. */
#define CLIENT_CHECK_INTERVAL_MS	200

/* So many connections are left to those that do not wait. */
#define MIN_FREE_CONNECTIONS	(3 + MaxConnections / 10)

static bool in_startup_xact = false;	/* a session of a client, up to the end of its first transaction */

static bool is_becoming_leader(void);
static bool is_admin_or_monitor_session(void);
static void wait_for_gate(void);

/*
 * A node that has served since it booted shuts its gate to lead no more.  Who stands and finds no
 * majority does so again and again: that is no reason to wait.
 */
void
pgq_session_wait_publish_takeover(const QuorumView *view)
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
		 (is_candidate && now - candidate_since < ELECTION_TIMEOUT_US));

	if (pg_atomic_exchange_u32(&pgq_shared->taking_over, taking_over) != taking_over)
		ConditionVariableBroadcast(&pgq_shared->taking_over_cv);
}

void
pgq_session_wait_on_client_auth(void)
{
	in_startup_xact = true;
}

void
pgq_session_wait_xact_callback(XactEvent event)
{
	if (!in_startup_xact || event != XACT_EVENT_PRE_COMMIT)
		return;
	in_startup_xact = false;
	if (is_becoming_leader() && !is_admin_or_monitor_session())
		wait_for_gate();
	pgq_standby_cluster_on_session_start(is_admin_or_monitor_session);
	pgq_health_record_session_start();
}

void
pgq_session_wait_for_gate(void)
{
	if (is_becoming_leader())
		wait_for_gate();
}

static bool
is_becoming_leader(void)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->taking_over) != 0;
}

static bool
is_admin_or_monitor_session(void)
{
	Oid			user = GetSessionUserId();
	Oid			schema = get_namespace_oid("quorum", true);
	Oid			status = OidIsValid(schema) ? get_relname_relid("status", schema) : InvalidOid;

	if (superuser_arg(user) || has_rolreplication(user) ||
		has_privs_of_role(user, ROLE_PG_MONITOR))
		return true;
	return OidIsValid(status) && pg_class_aclcheck(status, user, ACL_SELECT) == ACLCHECK_OK;
}

static void
wait_for_gate(void)
{
	uint64		until = pgq_now_mono() + GATE_TIMEOUT_US;

	/* replay must not have to wait for what this session could still see */
	InvalidateCatalogSnapshot();
	pgq_disable_transaction_timeout();
	(void) pq_flush();

	ConditionVariablePrepareToSleep(&pgq_shared->taking_over_cv);
	while (is_becoming_leader() && pgq_now_mono() < until && pgq_have_free_procs(MIN_FREE_CONNECTIONS) &&
		   pq_check_connection())
		(void) ConditionVariableTimedSleep(&pgq_shared->taking_over_cv, CLIENT_CHECK_INTERVAL_MS,
										   PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();
}
