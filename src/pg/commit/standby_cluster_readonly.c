/*
 * standby_cluster_readonly.c
 *	  Reject writes and applications in a cluster that a major upgrade has replaced.
 *
 * The member set records that the cluster is demoted to a "standby cluster" (see
 * src/core/quorum_demotion.c).  Its leader rejects commits (rule Z1).  New sessions there are
 * read-only, so that libpq and other drivers move on to a writable server (target_session_attrs).
 *
 * Its rows and privileges become outdated, so only roles that may read all data in any case can
 * read tables there (rule Z8).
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
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/wait_event.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "base/shmem.h"
#include "commit_gate_and_lease.h"
#include "standby_cluster_readonly.h"

typedef struct StandbyCluster
{
	pg_atomic_uint32 clients_commit;	/* clients may commit in this cluster, on its serving
										 * leader */
	pg_atomic_uint32 read_only_pids[FLEXIBLE_ARRAY_MEMBER];	/* by proc number: PID of a session that
															 * we made read-only */
} StandbyCluster;

static StandbyCluster *shared = NULL;
static bool writes_allowed = false;
static bool read_only_sessions_remain = true;	/* quorum worker only: read_only_pids may have
												 * entries */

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
	offsetof(StandbyCluster, read_only_pids), sizeof(pg_atomic_uint32), NULL};

	pgq_shmem_register_block(&block);
	DefineCustomBoolVariable("quorum.write_in_standby",
							 "Lets this session write in a standby cluster.",
							 "A major upgrade makes the old cluster a standby cluster.",
							 &writes_allowed, false, PGC_SUSET, GUC_NOT_IN_SAMPLE,
							 NULL, NULL, NULL);
}

/*
 * Return true if this process may commit in a standby cluster: autovacuum, a pg_quorum background
 * worker, or a session with quorum.write_in_standby.
 */
static bool
process_may_write_in_standby(void)
{
	return writes_allowed || MyBackendType == B_AUTOVAC_WORKER ||
		(MyBackendType == B_BG_WORKER && MyBgworkerEntry != NULL &&
		 strcmp(MyBgworkerEntry->bgw_library_name, "pg_quorum") == 0);
}

/* Return true if this session has set quorum.write_in_standby. */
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
 * that its driver or pool reconnects and finds the other cluster.  So is an apply worker, because
 * the abort after an ERROR can advance its replication origin.  Other processes get an ERROR.
 */
void
pgq_standby_cluster_reject_commit(void)
{
	int			level = MyBackendType == B_BACKEND || IsLogicalWorker() ? FATAL : ERROR;

	ereport(level,
			(errcode(level == FATAL ? ERRCODE_ADMIN_SHUTDOWN : ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 level == FATAL ?
			 errmsg("terminating connection because this cluster is a read-only standby cluster: "
					"commit refused") :
			 errmsg("commit refused because this cluster is a read-only standby cluster"),
			 errdetail("A major upgrade has made this cluster read-only."),
			 errhint("Reconnect to the upgraded cluster; the transaction was rolled back.")));
}

/* ---- demotion and promotion ---- */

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
 * Publish for backends whether this is a standby cluster.  Called by the quorum worker.
 *
 * When client commits are allowed again, the sessions that were made read-only are terminated.
 */
void
pgq_standby_cluster_publish_status(const QuorumView *view)
{
	bool		was_standby = pg_atomic_exchange_u32(&pgq_shared->standby_cluster,
										 view->standby_cluster) != 0;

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

/* ---- new sessions ---- */

#define STALE_ACCESS_DETAIL \
	"A major upgrade has replaced this cluster. It may have outdated rows, privileges and " \
	"access rules, so only superusers and roles with REPLICATION can read its tables."

/*
 * Reject a login to a standby cluster, unless the role is a superuser, has REPLICATION, or has the
 * privileges of pg_monitor.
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
	if (!OidIsValid(role) ||
		!(pgq_role_may_replicate(role) || has_privs_of_role(role, ROLE_PG_MONITOR)))
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this server belongs to a standby cluster, which accepts no applications"),
				 errdetail(STALE_ACCESS_DETAIL),
				 errhint("Connect to the upgraded cluster.")));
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
 * demotion.  Called from ExecutorCheckPerms_hook.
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
					 errhint("Connect to the upgraded cluster.")));
	}
}

/*
 * Make a new session on the leader of a standby cluster read-only by default.
 *
 * Called at the end of the session's startup transaction, before the settings are reported to the
 * client.
 */
void
pgq_standby_cluster_set_read_only(void)
{
	pg_atomic_uint32 *my_pid_entry;

	if (!pgq_is_standby_cluster() || RecoveryInProgress() || writes_allowed)
		return;
	my_pid_entry = &shared->read_only_pids[MyProc - ProcGlobal->allProcs];

	/*
	 * Register our PID first, then recheck that this is a standby cluster.  In the other order the
	 * quorum worker could miss this read-only session: once it finds no registered PIDs after a
	 * promotion, it does not scan again.
	 */
	(void) pg_atomic_exchange_u32(my_pid_entry, (uint32) MyProcPid);
	if (pgq_is_standby_cluster())
		SetConfigOption("default_transaction_read_only", "on", PGC_USERSET, PGC_S_OVERRIDE);
	else
		pg_atomic_write_u32(my_pid_entry, 0);
}
