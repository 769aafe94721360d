/*
 * revocation.c
 *	  Terminate the sessions that rely on a removed member or on replaced credentials.
 *
 * PostgreSQL authenticates a session only once.  A backend or walsender that is admitted by the
 * members' password, a proof or a ticket therefore records itself in shared memory.  The quorum
 * worker terminates it when the member that it names leaves the member set or turns out to run an
 * outdated release, and when a rotation revokes the old credentials (rule K9).  Members then
 * reconnect with the new ones.
 *
 * A session records itself before its credentials are checked for the last time, and the worker
 * scans the records after the credentials have changed.  No login can thus escape both.  All shared
 * fields are atomics.
 */
#include "postgres.h"

#include <signal.h>

#include "access/htup_details.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/inval.h"
#include "utils/syscache.h"

#include "base/compat.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "core/quorum_members.h"
#include "core/quorum_message.h"
#include "revocation.h"

static struct
{
	pg_atomic_uint32 requester; /* PID that has revoked the old credentials; 0 once their sessions
								 * are terminated */

	/* (member ID << 32 | PID) by proc number; 0 if unused.  The ID is 0 for a mere password. */
	pg_atomic_uint64 sessions[FLEXIBLE_ARRAY_MEMBER];
}		   *shared = NULL;

const PgqBlock pgq_revocation_block =
	{"pg_quorum revocation", &shared, sizeof(*shared), sizeof(shared->sessions[0]), NULL};

static void
forget_session(int code pg_attribute_unused(), Datum arg pg_attribute_unused())
{
	pg_atomic_write_u64(&shared->sessions[pgq_my_proc_number()], 0);
}

static bool
is_accepted_member(const QuorumView *view, QuorumNodeId id)
{
	const QuorumMemberView *member = quorum_view_find(view, id);

	return member != NULL &&
		pgq_shared->member_releases[member - view->members] != QUORUM_RELEASE_OUTDATED;
}

/*
 * Record that this session relies on the cluster's credentials and, unless it is QUORUM_NO_NODE, on
 * the membership of "member".  Returns true if that node is a member, and is not outdated.  Called
 * during the login.
 */
bool
pgq_revocation_track_session(QuorumNodeId member)
{
	bool		is_member;

	if (pg_atomic_exchange_u64(&shared->sessions[pgq_my_proc_number()],
							   (uint64) member << 32 | (uint32) MyProcPid) == 0)
		before_shmem_exit(forget_session, 0);
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	is_member = is_accepted_member(&pgq_shared->view, member);
	LWLockRelease(pgq_shared->lock);
	return is_member;
}

/* Return the transaction that wrote the role's row in the syscache, or 0 without such a role. */
static TransactionId
role_row_version(const char *role)
{
	HeapTuple	row = SearchSysCacheCopy1(AUTHNAME, CStringGetDatum(role));

	return HeapTupleIsValid(row) ? HeapTupleHeaderGetRawXmin(row->t_data) : InvalidTransactionId;
}

/*
 * Record this session if it has logged in with the members' password, or as "proxy_role".  Raises
 * FATAL if the role has changed during the password exchange, which a client can prolong beyond a
 * whole rotation.
 *
 * Called from ClientAuthentication_hook after successful authentication, while the syscache still
 * has the row that PostgreSQL has checked the password against.
 */
void
pgq_revocation_track_login(const Port *port, const char *proxy_role)
{
	UserAuth	method = port->hba->auth_method;
	char		role[PGQ_CONNINFO_VALUE_SIZE] = "";
	TransactionId checked;

	if (method == uaSCRAM || method == uaMD5 || method == uaPassword)
		pgq_conninfo_get_value(pgq_conninfo, "user", role, sizeof(role));
	if (strcmp(port->user_name, role) != 0 && strcmp(port->user_name, proxy_role) != 0)
		return;
	(void) pgq_revocation_track_session(QUORUM_NO_NODE);
	checked = role_row_version(port->user_name);
	AcceptInvalidationMessages();
	if (role_row_version(port->user_name) != checked)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_PASSWORD),
				 errmsg("password authentication failed for user \"%s\"", port->user_name),
				 errdetail_log("The role was changed during the login.")));
}

/*
 * Have the quorum worker terminate all recorded sessions except the caller's.  The old credentials
 * must be gone from their files.
 */
void
pgq_revocation_request(void)
{
	pg_atomic_write_u32(&shared->requester, MyProcPid);
	pgq_shmem_wake_worker();
}

/* Return the PID of the process whose request is not carried out yet, or 0 if there is none. */
pid_t
pgq_revocation_pending_requester(void)
{
	return (pid_t) pg_atomic_read_u32(&shared->requester);
}

/* Terminate the recorded sessions of the nodes that "view" does not accept; all if it is NULL. */
static void
terminate_sessions(const QuorumView *view, pid_t spared)
{
	int			count = 0;

	pg_memory_barrier();
	for (int i = 0; i < MaxBackends; i++)
	{
		uint64		session = pg_atomic_read_u64(&shared->sessions[i]);
		QuorumNodeId member = (QuorumNodeId) (session >> 32);
		pid_t		pid = (pid_t) (uint32) session;

		if (pid == 0 || pid == spared ||
			(view != NULL && (member == QUORUM_NO_NODE || is_accepted_member(view, member))))
			continue;
		(void) pg_atomic_compare_exchange_u64(&shared->sessions[i], &session, 0);
		(void) kill(-pid, SIGTERM); /* the process group, as in pg_terminate_backend() */
		count++;
	}
	if (count > 0)
		ereport(LOG,
				(errmsg_plural("quorum: terminating %d connection, because %s",
							   "quorum: terminating %d connections, because %s", count, count,
							   view != NULL ? "a member was removed or is outdated" :
							   "the old credentials were revoked")));
}

/*
 * Carry out the request of "requester".  Called in the quorum worker, which must have loaded the
 * secret file after it has seen the request.
 */
void
pgq_revocation_terminate_all(pid_t requester)
{
	terminate_sessions(NULL, requester);
	pg_atomic_write_u32(&shared->requester, 0);
}

/* Terminate the sessions of removed and outdated members.  Called in the quorum worker. */
void
pgq_revocation_terminate_removed(const QuorumView *view)
{
	terminate_sessions(view, 0);
}
