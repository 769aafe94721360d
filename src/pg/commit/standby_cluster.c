/*
 * standby_cluster.c
 *	  In a standby cluster only what comes from the other cluster commits.
 *
 * Two clusters that follow each other, as in a major upgrade, must not both take the writes of
 * clients.  Which one does is in its member set (src/core/quorum_cutover.c).  The leader of the other
 * one refuses their commits, and answers reads.  A session that begins there is read-only, so
 * libpq and other drivers go on to a server that takes writes (target_session_attrs).
 *
 * During a change of direction new sessions wait in both until one of them serves: else they would
 * find no server for their writes anywhere.
 *
 * Rules: Z1, Z4.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/logicalworker.h"
#include "storage/condition_variable.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/guc.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "gate.h"
#include "standby_cluster.h"

/* Another cluster serves by then, or something is wrong and clients had better know. */
#define CUTOVER_TIMEOUT_US	UINT64CONST(5000000)
#define CUTOVER_POLL_MS	100

#define DRAIN_POLL_MS	2

/* A commit that had begun is over by then, and its client knows. */
#define COMMIT_GRACE_US	UINT64CONST(200000)

typedef struct StandbyCluster
{
	pg_atomic_uint32 clients_commit;	/* on a leader whose gate is open */
	pg_atomic_uint64 wait_until;	/* mono: new sessions wait for the other cluster; 0 = not */
	ConditionVariable wait_ended;	/* that has changed */
	pg_atomic_uint32 read_only_pids[FLEXIBLE_ARRAY_MEMBER];	/* pids of sessions that began as such */
} StandbyCluster;

static StandbyCluster *shared = NULL;
static bool writes_allowed = false;
static bool read_only_sessions_remain = true;	/* the worker's: some may have to end */

static void init_shared_state(void);
static bool process_may_write_in_standby(void) pg_attribute_hot;
static bool terminate_read_only_sessions(void);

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

/* What the other cluster sends, what keeps tables in order, and what this library does itself. */
static bool
process_may_write_in_standby(void)
{
	return writes_allowed || IsLogicalWorker() || MyBackendType == B_AUTOVAC_WORKER ||
		(MyBackendType == B_BG_WORKER && MyBgworkerEntry != NULL &&
		 strcmp(MyBgworkerEntry->bgw_library_name, "pg_quorum") == 0);
}

bool
pgq_standby_cluster_has_write_override(void)
{
	return writes_allowed;
}

bool
pgq_is_standby_cluster(void)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->standby_cluster) != 0;
}

/* A gate that is shut is another matter (gate.c). */
bool
pgq_standby_cluster_forbids_commit(void)
{
	return shared != NULL && pg_atomic_read_u32(&shared->clients_commit) == 0 && pgq_is_member() &&
		pgq_gate_is_open() && !process_may_write_in_standby();
}

/* Drivers and pools connect again after 57P01, and find the other cluster then. */
void
pgq_standby_cluster_reject_commit(void)
{
	int			level = MyBackendType == B_BACKEND ? FATAL : ERROR;

	ereport(level,
			(errcode(level == FATAL ? ERRCODE_ADMIN_SHUTDOWN : ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 level == FATAL ?
			 errmsg("terminating connection: this is a standby cluster: commit refused") :
			 errmsg("this is a standby cluster: commit refused"),
			 errdetail("Clients write to another cluster, which this one follows."),
			 errhint("Reconnect with a connection string that names the servers of both clusters and target_session_attrs=read-write; the transaction was rolled back.")));
}

/* ---- a change of direction ----------------------------------------------------------------- */

void
pgq_standby_cluster_disable_commits(void)
{
	pg_atomic_write_u32(&shared->clients_commit, 0);
}

void
pgq_standby_cluster_publish(const QuorumView *view)
{
	bool		was_standby = pg_atomic_exchange_u32(&pgq_shared->standby_cluster,
										 view->standby_cluster) != 0;

	if (!was_standby && view->standby_cluster && view->role == QUORUM_ROLE_LEADER)
		pg_atomic_write_u64(&shared->wait_until, pgq_now_mono() + CUTOVER_TIMEOUT_US);
	else if (was_standby && !view->standby_cluster)
		pgq_standby_cluster_resume_new_sessions();
	pg_atomic_write_u32(&shared->clients_commit, view->clients_commit);

	/* Clients commit only when a majority has stored that the cluster is no standby any more. */
	read_only_sessions_remain |= was_standby;
	if (read_only_sessions_remain && view->clients_commit)
		read_only_sessions_remain = terminate_read_only_sessions();
}

/*
 * Sessions that began in a standby cluster stay read-only.  They end between two transactions, so
 * their clients come back and may write.  Are some still at work?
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

void
pgq_standby_cluster_pause_new_sessions(void)
{
	pg_atomic_write_u64(&shared->wait_until, pgq_now_mono() + CUTOVER_TIMEOUT_US);
}

void
pgq_standby_cluster_resume_new_sessions(void)
{
	pg_atomic_write_u64(&shared->wait_until, 0);
	ConditionVariableBroadcast(&shared->wait_ended);
}

/*
 * How many sessions have a transaction that wrote.  One that waits for its client can only fail,
 * and ends now.  One that works may be in the middle of its commit, and has a moment.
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
			(void) kill(pid, SIGTERM);
	}
	return writers;
}

/*
 * Whoever looked whether it may commit before the cluster became a standby has an xid until its
 * commit is over.  All others are refused.  So when none of those is left, none will commit.
 */
bool
pgq_standby_cluster_drain_writers(int64 timeout_us)
{
	uint64		start_time = pgq_now_mono();

	while (terminate_writers(pgq_now_mono() - start_time > COMMIT_GRACE_US) > 0)
	{
		if (pgq_now_mono() - start_time > (uint64) timeout_us)
			return false;
		pgq_latch_sleep(DRAIN_POLL_MS);
	}
	return true;
}

/* ---- sessions that begin -------------------------------------------------------------------- */

/*
 * Called at the end of the first transaction, before the client hears which settings are in force.
 */
void
pgq_standby_cluster_on_session_start(bool (*is_exempt_from_wait) (void))
{
	pg_atomic_uint32 *my_pid_entry;

	if (!pgq_is_standby_cluster() || RecoveryInProgress() || writes_allowed)
		return;
	my_pid_entry = &shared->read_only_pids[MyProc - ProcGlobal->allProcs];
	if (pg_atomic_read_u64(&shared->wait_until) > pgq_now_mono() && !is_exempt_from_wait())
	{
		ConditionVariablePrepareToSleep(&shared->wait_ended);
		while (pg_atomic_read_u64(&shared->wait_until) > pgq_now_mono())
			(void) ConditionVariableTimedSleep(&shared->wait_ended, CUTOVER_POLL_MS, PG_WAIT_EXTENSION);
		ConditionVariableCancelSleep();
	}

	/* The mark comes first: the worker looks for marks only once, if it finds none. */
	(void) pg_atomic_exchange_u32(my_pid_entry, (uint32) MyProcPid);
	if (pgq_is_standby_cluster())
		SetConfigOption("default_transaction_read_only", "on", PGC_USERSET, PGC_S_OVERRIDE);
	else
		pg_atomic_write_u32(my_pid_entry, 0);
}
