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
#define CHANGE_US_MAX	UINT64CONST(5000000)
#define CHANGE_NAP_MS	100

#define DRAIN_NAP_MS	2

/* A commit that had begun is over by then, and its client knows. */
#define COMMIT_US_MAX	UINT64CONST(200000)

typedef struct StandbyCluster
{
	pg_atomic_uint32 clients_commit;	/* on a leader whose gate is open */
	pg_atomic_uint64 wait_until;	/* mono: new sessions wait for the other cluster; 0 = not */
	ConditionVariable settled;	/* that has changed */
	pg_atomic_uint32 read_only[FLEXIBLE_ARRAY_MEMBER];	/* pids of sessions that began as such */
} StandbyCluster;

static StandbyCluster *shared = NULL;
static bool writes_allowed = false;
static bool read_only_left = true;	/* the worker's: some may have to end */

static void fill(void);
static bool is_exempt(void) pg_attribute_hot;
static bool end_read_only(void);

void
pgq_standby_cluster_init(void)
{
	static const PgqBlock block = {"pg_quorum standby cluster", (void *) &shared,
	offsetof(StandbyCluster, read_only), sizeof(pg_atomic_uint32), fill};

	pgq_shmem_register_block(&block);
	DefineCustomBoolVariable("quorum.write_in_standby",
							 "Lets this session write in a standby cluster.",
							 "For changes that the other cluster does not send, such as subscriptions. They are lost when the cluster is copied again.",
							 &writes_allowed, false, PGC_SUSET, GUC_NOT_IN_SAMPLE,
							 NULL, NULL, NULL);
}

static void
fill(void)
{
	ConditionVariableInit(&shared->settled);
}

/* What the other cluster sends, what keeps tables in order, and what this library does itself. */
static bool
is_exempt(void)
{
	return writes_allowed || IsLogicalWorker() || MyBackendType == B_AUTOVAC_WORKER ||
		(MyBackendType == B_BG_WORKER && MyBgworkerEntry != NULL &&
		 strcmp(MyBgworkerEntry->bgw_library_name, "pg_quorum") == 0);
}

bool
pgq_standby_cluster_may_write(void)
{
	return writes_allowed;
}

bool
pgq_standby_cluster_is_one(void)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->standby_cluster) != 0;
}

/* A gate that is shut is another matter (gate.c). */
bool
pgq_standby_cluster_refuses(void)
{
	return shared != NULL && pg_atomic_read_u32(&shared->clients_commit) == 0 && pgq_is_member() &&
		pgq_gate_is_open() && !is_exempt();
}

/* Drivers and pools connect again after 57P01, and find the other cluster then. */
void
pgq_standby_cluster_refuse(void)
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
pgq_standby_cluster_shut(void)
{
	pg_atomic_write_u32(&shared->clients_commit, 0);
}

void
pgq_standby_cluster_publish(const QuorumView *view)
{
	bool		was = pg_atomic_exchange_u32(&pgq_shared->standby_cluster,
										 view->standby_cluster) != 0;

	if (!was && view->standby_cluster && view->role == QUORUM_ROLE_LEADER)
		pg_atomic_write_u64(&shared->wait_until, pgq_now_mono() + CHANGE_US_MAX);
	else if (was && !view->standby_cluster)
		pgq_standby_cluster_settled();
	pg_atomic_write_u32(&shared->clients_commit, view->clients_commit);

	/* Clients commit only when a majority has stored that the cluster is no standby any more. */
	read_only_left |= was;
	if (read_only_left && view->clients_commit)
		read_only_left = end_read_only();
}

/*
 * Sessions that began in a standby cluster stay read-only.  They end between two transactions, so
 * their clients come back and may write.  Are some still at work?
 */
static bool
end_read_only(void)
{
	bool		left = false;

	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		const volatile PGPROC *seen = proc;
		pid_t		pid = (pid_t) pg_atomic_read_u32(&shared->read_only[i]);

		if (pid == 0)
			continue;
		if (seen->pid != pid || BackendPidGetProc(pid) != proc)
			pg_atomic_write_u32(&shared->read_only[i], 0);
		else if (seen->wait_event_info == WAIT_EVENT_CLIENT_READ &&
				 pgq_proc_lxid(seen) == InvalidLocalTransactionId)
			(void) kill(pid, SIGTERM);
		else
			left = true;
	}
	return left;
}

void
pgq_standby_cluster_expect(void)
{
	pg_atomic_write_u64(&shared->wait_until, pgq_now_mono() + CHANGE_US_MAX);
}

void
pgq_standby_cluster_settled(void)
{
	pg_atomic_write_u64(&shared->wait_until, 0);
	ConditionVariableBroadcast(&shared->settled);
}

/*
 * How many sessions have a transaction that wrote.  One that waits for its client can only fail,
 * and ends now.  One that works may be in the middle of its commit, and has a moment.
 */
static int
end_writers(bool all)
{
	int			writers = 0;

	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		const volatile PGPROC *seen = proc;
		pid_t		pid = seen->pid;
		bool		writes = TransactionIdIsValid(seen->xid);
		bool		idle = seen->wait_event_info == WAIT_EVENT_CLIENT_READ;
		bool		between = pgq_proc_lxid(seen) == InvalidLocalTransactionId;

		if (pid == 0 || pid == MyProcPid || !OidIsValid(proc->databaseId) ||
			!pgq_proc_is_client_backend(proc) || BackendPidGetProc(pid) != proc)
			continue;
		if (writes)
			writers++;
		if ((writes && all) || (idle && (writes || between)))
			(void) kill(pid, SIGTERM);
	}
	return writers;
}

/*
 * Whoever looked whether it may commit before the cluster became a standby has an xid until its
 * commit is over.  All others are refused.  So when none of those is left, none will commit.
 */
bool
pgq_standby_cluster_drain(int64 timeout_us)
{
	uint64		begun = pgq_now_mono();

	while (end_writers(pgq_now_mono() - begun > COMMIT_US_MAX) > 0)
	{
		if (pgq_now_mono() - begun > (uint64) timeout_us)
			return false;
		pgq_latch_sleep(DRAIN_NAP_MS);
	}
	return true;
}

/* ---- sessions that begin -------------------------------------------------------------------- */

/*
 * Called at the end of the first transaction, before the client hears which settings are in force.
 */
void
pgq_standby_cluster_begin_session(bool (*is_needed) (void))
{
	pg_atomic_uint32 *mark;

	if (!pgq_standby_cluster_is_one() || RecoveryInProgress() || writes_allowed)
		return;
	mark = &shared->read_only[MyProc - ProcGlobal->allProcs];
	if (pg_atomic_read_u64(&shared->wait_until) > pgq_now_mono() && !is_needed())
	{
		ConditionVariablePrepareToSleep(&shared->settled);
		while (pg_atomic_read_u64(&shared->wait_until) > pgq_now_mono())
			(void) ConditionVariableTimedSleep(&shared->settled, CHANGE_NAP_MS, PG_WAIT_EXTENSION);
		ConditionVariableCancelSleep();
	}

	/* The mark comes first: the worker looks for marks only once, if it finds none. */
	(void) pg_atomic_exchange_u32(mark, (uint32) MyProcPid);
	if (pgq_standby_cluster_is_one())
		SetConfigOption("default_transaction_read_only", "on", PGC_USERSET, PGC_S_OVERRIDE);
	else
		pg_atomic_write_u32(mark, 0);
}
