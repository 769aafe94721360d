/*
 * walsender_reserve.c
 *	  Reserve one of max_wal_senders for each member.
 *
 * External replication clients, such as backup tools and logical subscribers, retry constantly.
 * After a failover they can reach the new leader before its standbys do, and use up all walsenders.
 * No commit could then be replicated, and the leader would accept no writes (hazard H283).
 *
 * Each new walsender checks the limit during authentication, and the quorum worker rechecks it
 * periodically.
 */
#include "postgres.h"

#include <signal.h>

#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/spin.h"
#include "utils/backend_status.h"

#include "base/compat.h"
#include "base/libpq_backend.h"
#include "base/program.h"
#include "base/shmem.h"
#include "base/stop_backend.h"
#include "proof.h"
#include "walsender_reserve.h"

/*
 * Return true if view->members[index] needs no walsender here, because it is at another site and an
 * earlier member of that site is already counted.  Only one member of each remote site streams from
 * the leader, and the others cascade from it (rule I1).
 */
static bool
streams_from_site_peer(const QuorumView *view, int index)
{
	const char *site = view->members[index].member.site;
	bool		found = false;

	for (int i = 0; i < view->member_count; i++)
	{
		const char *other = view->members[i].member.site;

		if (view->members[i].is_self && strcmp(site, other) == 0)
			return false;
		found = found || (i < index && strcmp(site, other) == 0 &&
						  view->members[i].member.kind != QUORUM_WITNESS);
	}
	return found;
}

/*
 * Return the number of walsenders that external clients may use: max_wal_senders minus those
 * reserved for members.  If that would leave none, nothing is reserved.
 */
static int
max_external_walsenders(const QuorumView *view)
{
	int			members = 0;

	for (int i = 0; i < view->member_count; i++)
		members += !view->members[i].is_self && view->members[i].member.kind != QUORUM_WITNESS &&
			!streams_from_site_peer(view, i);
	return members < max_wal_senders ? max_wal_senders - members : max_wal_senders;
}

/*
 * Return true if the application_name is one of pg_quorum's own.  Such a connection may use a
 * walsender reserved for members.  It copies data for a member that is not streaming at that time,
 * so that member's walsender is free.
 */
static bool
is_internal_application(const char *application)
{
	return application != NULL &&
		strncmp(application, PGQ_PROGRAM_NAME, strlen(PGQ_PROGRAM_NAME)) == 0;
}

/* A spare walsender has no entry in the backend status. */
static bool
has_external_application(pid_t pid)
{
	bool		external = false;

	for (int i = 1; i <= pgstat_fetch_stat_numbackends() && !external; i++)
	{
		const LocalPgBackendStatus *backend = pgq_backend_status(i);

		external = backend != NULL && backend->backendStatus.st_procpid == pid &&
			!is_internal_application(backend->backendStatus.st_appname);
	}
	return external;
}

/*
 * Count the walsenders that have neither authenticated as a member nor have an internal
 * application_name.  *last_pid is set to the PID of one of them.
 */
static int
count_external_walsenders(const QuorumView *view, pid_t *last_pid)
{
	int			count = 0;

	for (int i = 0; i < max_wal_senders; i++)
	{
		WalSnd	   *walsnd = &WalSndCtl->walsnds[i];
		pid_t		pid;

		SpinLockAcquire(&walsnd->mutex);
		pid = walsnd->pid;
		SpinLockRelease(&walsnd->mutex);
		if (pid == 0 || !has_external_application(pid) || pgq_proof_is_any_member(view, pid))
			continue;
		*last_pid = pid;
		count++;
	}
	pgstat_clear_backend_activity_snapshot();
	return count;
}

/*
 * Reject this connection with FATAL if all remaining walsenders are reserved for members.  Called
 * during the authentication of a walsender that does not belong to a member.
 */
void
pgq_walsender_reject_if_only_reserved_left(const struct Port *port)
{
	static QuorumView view;
	pid_t		last_pid;
	int			max_external;

	if (is_internal_application(port->application_name) || !pgq_shmem_copy_view(&view))
		return;
	max_external = max_external_walsenders(&view);
	if (count_external_walsenders(&view, &last_pid) >= max_external)
		ereport(FATAL,
				(errcode(ERRCODE_TOO_MANY_CONNECTIONS),
				 errmsg("remaining replication connections are reserved for members of the cluster"),
				 errdetail("max_wal_senders is %d, and %d other clients are already streaming.",
						   max_wal_senders, max_external),
				 errhint("Raise max_wal_senders on every member.")));
}

/*
 * Terminate one external walsender if there are too many.  That can happen when several pass the
 * admission check concurrently.  Called periodically by the quorum worker.
 */
void
pgq_walsender_terminate_excess_nonmember(const QuorumView *view)
{
	pid_t		last_pid = 0;

	if (count_external_walsenders(view, &last_pid) <= max_external_walsenders(view))
		return;
	ereport(LOG,
			(errmsg("terminating walsender %d: its connection slot is reserved for a member of the cluster",
					(int) last_pid),
			 errdetail("Clients that are not members are using too many of the max_wal_senders "
					   "connections."),
			 errhint("Raise max_wal_senders on every member.")));
	(void) pgq_stop_backend(last_pid, SIGTERM, PGQ_STOP_WALSENDER_RESERVED);
}
