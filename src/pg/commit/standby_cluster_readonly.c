/*
 * standby_cluster_readonly.c
 *	  Reject client writes in a standby cluster, which follows another cluster by logical
 *	  replication.
 *
 * During a major upgrade two clusters replicate to each other, and only one may accept client
 * writes.  The member set records which one (see src/core/quorum_cutover.c).  The leader of the
 * standby cluster serves reads but rejects client commits.  New sessions there are read-only, so
 * that libpq and other drivers move on to a writable server (target_session_attrs).  Implements
 * rules Z1 and Z4.
 *
 * A standby cluster receives all new rows, but applies revocations only at its promotion.
 * Only roles that may read all data in any case can therefore read tables there (rule Z8).
 *
 * During a cutover, new sessions wait in both clusters until one of them accepts writes.  Otherwise
 * clients would find no writable server at all.
 *
 * The quorum worker publishes the state in atomic variables, and backends read it without locks.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/logicalworker.h"
#include "storage/condition_variable.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/wait_event.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "base/shmem.h"
#include "base/stop_backend.h"
#include "commit_gate_and_lease.h"
#include "standby_cluster_readonly.h"

/*
 * How long new sessions wait for a cutover.  If it takes longer, something is wrong and clients
 * should find out.
 */
#define CUTOVER_TIMEOUT_US	UINT64CONST(5000000)
#define CUTOVER_POLL_MS		100

#define DRAIN_POLL_MS	2

/* Time allowed for a commit in progress to complete and be reported to its client. */
#define COMMIT_GRACE_US	UINT64CONST(200000)

typedef struct StandbyCluster
{
	pg_atomic_uint32 clients_commit;	/* clients may commit in this cluster, on its serving
										 * leader */
	pg_atomic_uint64 wait_until;	/* new sessions wait until then (CLOCK_MONOTONIC); 0 = no
									 * wait */
	ConditionVariable wait_ended;	/* broadcast when wait_until is cleared */
	pg_atomic_uint32 read_only_pids[FLEXIBLE_ARRAY_MEMBER];	/* by proc number: PID of a session that
															 * we made read-only */
} StandbyCluster;

static StandbyCluster *shared = NULL;
static bool writes_allowed = false;
static bool read_only_sessions_remain = true;	/* quorum worker only: read_only_pids may have
												 * entries */

static void init_shared_state(void);
static bool process_may_write_in_standby(void) pg_attribute_hot;
static bool terminate_read_only_sessions(void);

/*
 * Request shared memory and define quorum.write_in_standby.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_standby_cluster_init(void)
{
	static const PgqBlock block = {"pg_quorum standby cluster", (void *) &shared,
	offsetof(StandbyCluster, read_only_pids), sizeof(pg_atomic_uint32), init_shared_state};

	pgq_shmem_register_block(&block);
	DefineCustomBoolVariable("quorum.write_in_standby",
							 "Lets this session write in a standby cluster.",
							 "For changes that the other cluster does not send, such as subscriptions. They are lost when the cluster is copied again.",
							 &writes_allowed, false, PGC_SUSET, GUC_NOT_IN_SAMPLE,
							 NULL, NULL, NULL);
}

static void
init_shared_state(void)
{
	ConditionVariableInit(&shared->wait_ended);
}

/*
 * Return true if this process may commit in a standby cluster: a logical replication worker,
 * autovacuum, a pg_quorum background worker, or a session with quorum.write_in_standby.
 */
static bool
process_may_write_in_standby(void)
{
	return writes_allowed || IsLogicalWorker() || MyBackendType == B_AUTOVAC_WORKER ||
		(MyBackendType == B_BG_WORKER && MyBgworkerEntry != NULL &&
		 strcmp(MyBgworkerEntry->bgw_library_name, "pg_quorum") == 0);
}

/*
 * Return true if this session has set quorum.write_in_standby, which allows it to write in a
 * standby cluster.
 */
bool
pgq_standby_cluster_has_write_override(void)
{
	return writes_allowed;
}

/*
 * Return true if this server is a member of a standby cluster, so that clients must write
 * elsewhere.
 */
bool
pgq_is_standby_cluster(void)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->standby_cluster) != 0;
}

/*
 * Return true if this process must not commit writes because, during a major upgrade, clients write
 * to the other cluster.  Returns false while this server accepts no commits at all, because the
 * check in commit_gate_and_lease.c reports that case.
 */
bool
pgq_standby_cluster_forbids_commit(void)
{
	return shared != NULL && pg_atomic_read_u32(&shared->clients_commit) == 0 && pgq_is_member() &&
		pgq_gate_is_open() && !process_may_write_in_standby();
}

/*
 * Reject a commit in a standby cluster.  A client backend is terminated with SQLSTATE 57P01, so
 * that its driver or pool reconnects and finds the other cluster.  Other processes get an ERROR.
 */
void
pgq_standby_cluster_reject_commit(void)
{
	int			level = MyBackendType == B_BACKEND ? FATAL : ERROR;

	ereport(level,
			(errcode(level == FATAL ? ERRCODE_ADMIN_SHUTDOWN : ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 level == FATAL ?
			 errmsg("terminating connection because this cluster is a read-only standby cluster: "
					"commit refused") :
			 errmsg("commit refused because this cluster is a read-only standby cluster"),
			 errdetail("A standby cluster is read-only. Clients must write to the cluster from "
					   "which it replicates."),
			 errhint("Reconnect with a connection string that names the servers of both clusters and target_session_attrs=read-write; the transaction was rolled back.")));
}

/* ---- cutover ---- */

/*
 * Forbid client commits immediately.  The quorum worker calls this before it persists or sends
 * anything that relies on the restriction.
 */
void
pgq_standby_cluster_disable_commits(void)
{
	pg_atomic_write_u32(&shared->clients_commit, 0);
}

/*
 * Publish for backends whether this is a standby cluster, one that follows another cluster during a
 * major upgrade.  Called by the quorum worker.
 *
 * When the cluster becomes a standby cluster, new sessions on its leader start waiting for the
 * cutover.  When client commits are allowed again, the sessions that were made read-only are
 * terminated.
 */
void
pgq_standby_cluster_publish_status(const QuorumView *view)
{
	bool		was_standby = pg_atomic_exchange_u32(&pgq_shared->standby_cluster,
										 view->standby_cluster) != 0;

	if (!was_standby && view->standby_cluster && view->role == QUORUM_ROLE_LEADER)
		pg_atomic_write_u64(&shared->wait_until, pgq_now_mono() + CUTOVER_TIMEOUT_US);
	else if (was_standby && !view->standby_cluster)
		pgq_standby_cluster_resume_new_sessions();
	pg_atomic_write_u32(&shared->clients_commit, view->clients_commit);

	/*
	 * Terminate the read-only sessions only once clients can commit again.  That happens after a
	 * majority has stored that this is no longer a standby cluster.
	 */
	read_only_sessions_remain |= was_standby;
	if (read_only_sessions_remain && view->clients_commit)
		read_only_sessions_remain = terminate_read_only_sessions();
}

/*
 * Terminate idle sessions that were made read-only while this was a standby cluster, so that their
 * clients reconnect and can write.  Returns true if some are still busy, and must be terminated by
 * a later call.
 */
static bool
terminate_read_only_sessions(void)
{
	bool		remaining = false;

	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		const volatile PGPROC *vproc = proc;
		pid_t		pid = (pid_t) pg_atomic_read_u32(&shared->read_only_pids[i]);

		if (pid == 0)
			continue;
		if (vproc->pid != pid || BackendPidGetProc(pid) != proc)
			pg_atomic_write_u32(&shared->read_only_pids[i], 0);
		else if (vproc->wait_event_info == WAIT_EVENT_CLIENT_READ &&
				 pgq_proc_lxid(vproc) == InvalidLocalTransactionId)
			(void) kill(pid, SIGTERM);
		else
			remaining = true;
	}
	return remaining;
}

/*
 * Make new sessions wait for up to CUTOVER_TIMEOUT_US, because this standby cluster is about to
 * start accepting client writes.
 */
void
pgq_standby_cluster_pause_new_sessions(void)
{
	pg_atomic_write_u64(&shared->wait_until, pgq_now_mono() + CUTOVER_TIMEOUT_US);
}

/*
 * Release the sessions that wait for a cutover.  Call once the cutover has completed or has been
 * abandoned.
 */
void
pgq_standby_cluster_resume_new_sessions(void)
{
	pg_atomic_write_u64(&shared->wait_until, 0);
	ConditionVariableBroadcast(&shared->wait_ended);
}

/*
 * Terminate sessions that are idle between transactions, or idle in a transaction with an XID,
 * which can only fail.  A running transaction with an XID may be committing, and is terminated only
 * if include_active is true.  Returns the number of sessions that have an XID.
 */
static int
terminate_writers(bool include_active)
{
	int			writers = 0;

	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		const volatile PGPROC *vproc = proc;
		pid_t		pid = vproc->pid;
		bool		writes = TransactionIdIsValid(vproc->xid);
		bool		idle = vproc->wait_event_info == WAIT_EVENT_CLIENT_READ;
		bool		between_xacts = pgq_proc_lxid(vproc) == InvalidLocalTransactionId;

		if (pid == 0 || pid == MyProcPid || !OidIsValid(proc->databaseId) ||
			!pgq_proc_is_client_backend(proc) || BackendPidGetProc(pid) != proc)
			continue;
		if (writes)
			writers++;
		if ((writes && include_active) || (idle && (writes || between_xacts)))
			(void) pgq_stop_backend(pid, SIGTERM, PGQ_STOP_STANDBY_CLUSTER);
	}
	return writers;
}

/*
 * Terminate sessions and wait until no client transaction can commit any more.  Returns false on
 * timeout.  Called in a backend, after the cluster has become a standby cluster.
 *
 * It is enough to wait until no session has an XID.  New commits are rejected by now, and a
 * transaction that passed the commit check earlier keeps its XID until its commit is complete.
 */
bool
pgq_standby_cluster_drain_writers(int64 timeout_us)
{
	uint64		start_time = pgq_now_mono();
	uint64		grace_us = COMMIT_GRACE_US + pgq_round_trips_us(2);

	while (terminate_writers(pgq_now_mono() - start_time > grace_us) > 0)
	{
		if (pgq_now_mono() - start_time > (uint64) timeout_us)
			return false;
		pgq_latch_sleep(DRAIN_POLL_MS);
	}
	return true;
}

/* ---- new sessions ---- */

#define STALE_ACCESS_DETAIL \
	"Clients use the other cluster of a major upgrade. This one may have outdated privileges and " \
	"access rules, so only superusers and roles with REPLICATION can read its tables."

static void
wait_for_cutover(void)
{
	ConditionVariablePrepareToSleep(&shared->wait_ended);
	while (pg_atomic_read_u64(&shared->wait_until) > pgq_now_mono())
		(void) ConditionVariableTimedSleep(&shared->wait_ended, CUTOVER_POLL_MS, PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();
}

/*
 * Reject a login to a standby cluster, unless the role is a superuser, has REPLICATION, or has the
 * privileges of pg_monitor.  If a cutover is in progress, first wait for its outcome.
 *
 * Called from ClientAuthentication_hook after successful authentication.  At any later point, libpq
 * would not try its next host.
 */
void
pgq_standby_cluster_check_login(const char *user)
{
	Oid			role;

	if (likely(!pgq_is_standby_cluster()))
		return;
	role = get_role_oid(user, true);
	if (OidIsValid(role) &&
		(pgq_role_may_replicate(role) || has_privs_of_role(role, ROLE_PG_MONITOR)))
		return;
	wait_for_cutover();
	if (pgq_is_standby_cluster())
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this server belongs to a standby cluster, which accepts no applications"),
				 errdetail(STALE_ACCESS_DETAIL),
				 errhint("List the servers of both clusters in the connection string.")));
}

static bool
is_user_table(const RangeTblEntry *entry)
{
	return entry->rtekind == RTE_RELATION && entry->relid >= FirstNormalObjectId &&
		entry->relkind != RELKIND_VIEW &&
		get_rel_namespace(entry->relid) != get_namespace_oid("quorum", true);
}

/*
 * Terminate a session in a standby cluster that uses a user's table, unless its login role is a
 * superuser or has REPLICATION.  This concerns monitoring roles, and sessions that began before the
 * cutover.  Called from ExecutorCheckPerms_hook.
 */
void
pgq_standby_cluster_check_query(List *range_table)
{
	ListCell   *cell;

	if (likely(!pgq_is_standby_cluster()) || MyBackendType != B_BACKEND ||
		pgq_role_may_replicate(GetAuthenticatedUserId()))
		return;
	foreach(cell, range_table)
	{
		if (is_user_table(lfirst(cell)))
			ereport(FATAL,
					(errcode(ERRCODE_ADMIN_SHUTDOWN),
					 errmsg("terminating connection because this server belongs to a standby cluster"),
					 errdetail(STALE_ACCESS_DETAIL),
					 errhint("Reconnect with a connection string that names the servers of both clusters.")));
	}
}

/*
 * Make a new session on the leader of a standby cluster read-only by default.  If a cutover is in
 * progress, first wait for its outcome, unless is_exempt_from_wait() returns true.
 *
 * Called at the end of the session's startup transaction, before the settings are reported to the
 * client.
 */
void
pgq_standby_cluster_wait_and_set_read_only(bool (*is_exempt_from_wait) (void))
{
	pg_atomic_uint32 *my_pid_entry;

	if (!pgq_is_standby_cluster() || RecoveryInProgress() || writes_allowed)
		return;
	my_pid_entry = &shared->read_only_pids[MyProc - ProcGlobal->allProcs];
	if (pg_atomic_read_u64(&shared->wait_until) > pgq_now_mono() && !is_exempt_from_wait())
		wait_for_cutover();

	/*
	 * Register our PID first, then recheck that this is a standby cluster.  In the other order the
	 * quorum worker could miss this read-only session: once it finds no registered PIDs after a
	 * cutover, it does not scan again.
	 */
	(void) pg_atomic_exchange_u32(my_pid_entry, (uint32) MyProcPid);
	if (pgq_is_standby_cluster())
		SetConfigOption("default_transaction_read_only", "on", PGC_USERSET, PGC_S_OVERRIDE);
	else
		pg_atomic_write_u32(my_pid_entry, 0);
}
