/*
 * stop_backend.c
 *	  Cancel or terminate a backend, and tell its client why.
 *
 * PostgreSQL attributes SIGINT to the user, and SIGTERM to an administrator.  We therefore leave
 * the reason in shared memory before we send the signal, and the backend rewrites its error in
 * emit_log_hook.  Until then the error has PostgreSQL's SQLSTATE, so EXCEPTION WHEN OTHERS cannot
 * swallow the cancellation.
 *
 * The entries have no lock.  If two processes stop the same backend, either reason is true.
 */
#include "stop_backend.h"

#include <signal.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/procarray.h"
#include "utils/timestamp.h"

#include "compat.h"

typedef struct StopEntry
{
	pid_t		pid;			/* the backend that was signaled; 0 = none */
	int			signal;
	PgqStopReason reason;
	TimestampTz signaled_at;
} StopEntry;

static const struct
{
	int			sqlstate;
	const char *cause;			/* completes "canceling statement because" */
	const char *hint;
}			reasons[] = {
	[PGQ_STOP_DISK_FULL] = {ERRCODE_DISK_FULL, "the session is filling the disk",
	"Free disk space, or write less temporary, uncommitted or unlogged data at a time."},
	[PGQ_STOP_LOCK_TABLE_FULL] = {ERRCODE_OUT_OF_MEMORY, "the session has filled the lock table",
	"Hold fewer locks, or increase max_locks_per_transaction."},
	[PGQ_STOP_SLOT_INVALIDATED] = {ERRCODE_DISK_FULL, "the replication slot was invalidated to free disk space",
	"Free disk space, and create the slot again."},
	[PGQ_STOP_WALSENDER_RESERVED] = {ERRCODE_TOO_MANY_CONNECTIONS, "a member of the cluster needs this WAL sender",
	"Raise max_wal_senders on every member."},
	[PGQ_STOP_PAGES_AHEAD] = {ERRCODE_ADMIN_SHUTDOWN, "this member has lost WAL, and could become the leader",
	"Connect again."},
};

static StopEntry *entries = NULL;	/* indexed like ProcGlobal->allProcs */

const PgqBlock pgq_stop_backend_block = {"pg_quorum stop reasons",
&entries, 0, sizeof(StopEntry), NULL};

/*
 * Send SIGINT or SIGTERM to a backend.  Returns false if the signal could not be sent.  The caller
 * must not hold ProcArrayLock.
 */
bool
pgq_stop_backend(pid_t pid, int signal, PgqStopReason reason)
{
	const PGPROC *proc = BackendPidGetProc(pid);

	if (proc != NULL && proc - ProcGlobal->allProcs < MaxBackends)
		entries[proc - ProcGlobal->allProcs] =
			(StopEntry) {pid, signal, reason, GetCurrentTimestamp()};
	return kill(pid, signal) == 0;
}

/*
 * If this error results from pgq_stop_backend(), replace its SQLSTATE, message and hint.  Called
 * from emit_log_hook in any process.
 */
void
pgq_stop_backend_explain(ErrorData *edata)
{
	bool		cancels = edata->sqlerrcode == ERRCODE_QUERY_CANCELED;
	const StopEntry *entry;

	if ((!cancels && edata->sqlerrcode != ERRCODE_ADMIN_SHUTDOWN) || MyProc == NULL ||
		pgq_my_proc_number() >= MaxBackends)
		return;
	entry = &entries[pgq_my_proc_number()];

	/* A cancel request explains neither the errors of later statements nor a termination. */
	if (entry->pid != MyProcPid ||
		(cancels ? entry->signaled_at < GetCurrentStatementStartTimestamp() :
		 entry->signal != SIGTERM))
		return;
	edata->sqlerrcode = reasons[entry->reason].sqlstate;
	edata->message = psprintf("%s because %s", cancels ? "canceling statement" : "terminating connection",
							  reasons[entry->reason].cause);
	edata->hint = pstrdup(reasons[entry->reason].hint);
}
