/*
 * pages_ahead.c
 *	  Keep a leader whose pages may be ahead of its WAL from writing WAL for them (rule P16).
 *
 * A record for such a page has no page image, and corrupts the different page of a standby.  This
 * leader therefore only passes on the WAL that it could read, and hands over.  Its commit gate
 * stays closed.  That is not enough, because vacuum, reads and aborted transactions write WAL too.
 *
 * If the member set has no other member with data, the server has the only copy, and serves.  The
 * cluster then depends on these pages for good.  The detail of the damage marker records that, and
 * a WAL record marks every standby in the same way.
 */
#include "postgres.h"

#include <signal.h>

#include "access/transam.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/guc.h"

#include "auth/auth.h"
#include "base/compat.h"
#include "base/stop_backend.h"
#include "commit_gate_and_lease.h"
#include "fence.h"
#include "pages_ahead.h"
#include "session_promotion_wait.h"
#include "state/damage_marker_files.h"
#include "wal/noop_record.h"

/* Detail of PGQ_DAMAGE_PAGES_AHEAD, which is recognized again. */
#define CONTINUED	"the cluster has continued from tables with changes that the WAL lacks"

/*
 * Return true if this member's pages may be ahead of its WAL, and the cluster has not continued
 * from them.  Reads only shared memory.
 */
bool
pgq_pages_ahead_awaits_repair(void)
{
	char		detail[QUORUM_REASON_SIZE];

	return pgq_is_member() && pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_PAGES_AHEAD, detail) &&
		strcmp(detail, CONTINUED) != 0;
}

/*
 * Return true if such a member is a primary.  A standby writes no WAL, so it may be read.
 */
bool
pgq_pages_ahead_blocks_clients(void)
{
	return !pgq_gate_is_open() && !RecoveryInProgress() && pgq_pages_ahead_awaits_repair();
}

static void
refuse(int level, int sqlstate)
{
	ereport(level,
			(errcode(sqlstate),
			 errmsg("this leader has lost WAL, and accepts no clients"),
			 errdetail("Its tables may have changes that its WAL lacks, so new WAL could corrupt the other members."),
			 errhint("Reconnect when an undamaged member has taken over. If none does, run \"pg_quorum status\".")));
}

/* Return true in the processes that report this server's state, and let an operator change it. */
static bool
may_run(void)
{
	if (MyBackendType == B_BG_WORKER)
		return strcmp(MyBgworkerEntry->bgw_library_name, "pg_quorum") == 0;
	if (MyBackendType == B_BACKEND)
		return pgq_session_is_admin_or_monitor();
	return MyBackendType != B_AUTOVAC_WORKER;
}

/*
 * Terminate this process if it must not run on such a leader.  Call before each commit.  A new
 * session or worker commits its startup transaction before it does any work.
 */
void
pgq_pages_ahead_check_process(void)
{
	if (unlikely(pgq_pages_ahead_blocks_clients()) && !may_run())
		refuse(FATAL, ERRCODE_CANNOT_CONNECT_NOW);
}

/*
 * Refuse a statement on such a leader before it touches a page.  "read" is the plan of a statement
 * that only reads, or NULL.  The command and our workers may read, because they need the catalogs.
 */
void
pgq_pages_ahead_check_statement(PlannedStmt *read)
{
	if (likely(!pgq_pages_ahead_blocks_clients()))
		return;
	if (!may_run())
		refuse(FATAL, ERRCODE_ADMIN_SHUTDOWN);
	if (read == NULL ||
		!(MyBackendType == B_BG_WORKER || pgq_own_session_has_name(application_name) ||
		  pgq_fence_shows_only_status(read)))
		refuse(ERROR, ERRCODE_READ_ONLY_SQL_TRANSACTION);
}

/*
 * Keep sessions from pruning the catalog pages that they read.  Like a walsender with hot standby
 * feedback, the quorum worker advertises an xmin for all databases.  A session that exists already
 * may have cached a newer horizon, and is terminated.
 */
static void
forbid_pruning(void)
{
	bool		was_allowed = !TransactionIdIsValid(MyProc->xmin);

	if ((MyProc->statusFlags & PROC_AFFECTS_ALL_HORIZONS) == 0)
	{
		MyProc->statusFlags |= PROC_AFFECTS_ALL_HORIZONS;
		InitProcessPhase2();
	}
	MyProc->xmin = pgq_transam_variables->oldestXid;
	pg_memory_barrier();
	for (int i = 0; was_allowed && i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		pid_t		pid = proc->pid;

		if (OidIsValid(proc->databaseId) && BackendPidGetProc(pid) == proc)
			(void) pgq_stop_backend(pid, SIGTERM, PGQ_STOP_PAGES_AHEAD);
	}
}

static bool
has_only_copy(const QuorumView *view)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMember *member = &view->members[i].member;

		if (member->id != view->node_id && member->kind != QUORUM_WITNESS &&
			member->becomes != QUORUM_WITNESS)
			return false;
	}
	return true;
}

/*
 * Apply the rule to the state of the cluster.  Called by the quorum worker after each event.
 *
 * The record is repeated after each checkpoint, because a base backup omits the damage marker.
 */
void
pgq_pages_ahead_update(const QuorumView *view)
{
	static XLogRecPtr logged_after = InvalidXLogRecPtr;
	bool		leads = view->role == QUORUM_ROLE_LEADER;

	if (likely(!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_PAGES_AHEAD, NULL)))
		return;
	if (leads && has_only_copy(view) && pgq_pages_ahead_awaits_repair())
	{
		pgq_damage_record(PGQ_DAMAGE_PAGES_AHEAD, CONTINUED);
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("quorum: this member has the only copy of the data, and serves although it has lost WAL"),
				 errhint("Dump the data, and load them into a new cluster.")));
	}

	/* While another member leads, our xmin would reach it as feedback and stop its vacuum. */
	if (pgq_pages_ahead_awaits_repair() &&
		(leads || view->leader == QUORUM_NO_NODE || !RecoveryInProgress()))
		forbid_pruning();
	else
		MyProc->xmin = InvalidTransactionId;

	if (view->gate_open && !pgq_pages_ahead_awaits_repair() && logged_after != GetRedoRecPtr())
	{
		logged_after = GetRedoRecPtr();
		XLogSetAsyncXactLSN(pgq_noop_insert(PGQ_AHEAD_MAGIC, PGQ_MAGIC_SIZE, NULL, 0,
											XLOG_MARK_UNIMPORTANT));
	}
}

/*
 * Inherit the marker from a leader that has continued from such pages.  Called in the startup
 * process for each RM_XLOG_ID record.
 */
void
pgq_pages_ahead_redo(XLogReaderState *record)
{
	if (pgq_noop_match(record, PGQ_AHEAD_MAGIC, 0) &&
		!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_PAGES_AHEAD, NULL))
		pgq_damage_record(PGQ_DAMAGE_PAGES_AHEAD, CONTINUED);
}
