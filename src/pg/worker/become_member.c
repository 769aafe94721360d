/*
 * become_member.c
 *	  Make this server a member: by bootstrap, by invitation, or by the operator's confirmation.
 *
 * Runs in the quorum worker.  Later changes to the member set are handled by the consensus state
 * machine (see quorum_membership.c).
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlog.h"
#include "postmaster/postmaster.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/history.h"
#include "boot/boot.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "net/invitation.h"
#include "net/state.h"
#include "net/transport_log.h"
#include "preflight/preflight.h"
#include "wal/ack_floor.h"
#include "worker.h"

static bool restart_requested;	/* we have requested a restart, after which this server is a
								 * member */

/* Store an error in the bootstrap request.  Always returns false. */
static bool
set_bootstrap_error(PgqRequest *request, int sqlerrcode, const char *reason, const char *hint)
{
	request->sqlerrcode = sqlerrcode;
	strlcpy(request->reason, reason, sizeof(request->reason));
	strlcpy(request->hint, hint, sizeof(request->hint));
	return false;
}

/*
 * Make this running primary the leader of a new one-member cluster, with its current timeline as
 * the term.  Writes the state file and starts the consensus state machine.
 *
 * Returns false, with sqlerrcode, reason and hint set in the request, if that is not possible.
 */
bool
pgq_bootstrap_start_one_member_cluster(PgqRequest *request)
{
	static QuorumHardState hard;
	QuorumMember *self = &hard.members.members[0];
	PgqReport	report;

	if (pgq_engine_running())
		return set_bootstrap_error(request, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
								   "this server is already a member of a cluster", "");
	if (RecoveryInProgress())
		return set_bootstrap_error(request, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
								   "a cluster cannot be created on a standby", "Call quorum.bootstrap() on the primary.");
	if (!pgq_guc_current_values_allow_membership(&report))
		return set_bootstrap_error(request, ERRCODE_INVALID_PARAMETER_VALUE, report.message,
								   report.hint);

	memset(&hard, 0, sizeof(hard));
	if (!pgq_new_uuid(hard.cluster_id) || !pgq_new_uuid(hard.uuid))
		elog(FATAL, "could not generate random numbers");
	hard.system_identifier = GetSystemIdentifier();
	hard.node_id = PGQ_BOOTSTRAP_NODE_ID;
	hard.vote = hard.node_id;
	hard.term = GetWALInsertionTimeLine();
	hard.members.id.term = hard.term;
	hard.members.id.version = 1;
	hard.members.next_node_id = 2;
	hard.members.count = 1;
	self->id = hard.node_id;
	self->kind = QUORUM_VOTER;
	self->pg_port = (uint16) PostPortNumber;
	memcpy(self->uuid, hard.uuid, QUORUM_UUID_SIZE);
	strlcpy(self->name, pgq_node_name, sizeof(self->name));
	if (!pgq_guc_split_address(pgq_address, self->host, &self->quorum_port) ||
		!pgq_state_write(&hard))
		return set_bootstrap_error(request, ERRCODE_IO_ERROR,
								   "the state file of the new cluster could not be written",
								   "See the server log.");

	/* From now on the server must always restart as a standby, like any member (hazard V7). */
	pgq_restart_mark_standby();
	pgq_restored_remove_marker();
	pg_atomic_write_u64(&pgq_shared->fence_term, hard.term);
	pgq_ack_floor_rebase(&hard);
	pgq_engine_start(&hard, true);
	pgq_shmem_set_status_problem("");
	return true;
}

/*
 * If the leader of the newly bootstrapped cluster is ready to accept commits, mark this server as a
 * member and return true.  From then on, backends enforce the cluster's rules.
 */
bool
pgq_bootstrap_finish_if_gate_open(void)
{
	if (!pgq_engine_running() || !pgq_engine_view()->gate_open)
		return false;
	pg_atomic_write_u32(&pgq_shared->is_member, 1);
	pgq_maintenance_ignore_next_reload();
	(void) kill(PostmasterPid, SIGHUP); /* see pgq_guc_override_settings_after_bootstrap() */
	return true;
}

/*
 * Return the reason why this server cannot accept the invitation, or NULL if it can.  The result
 * may point to "buffer" (QUORUM_REASON_SIZE bytes).
 */
static const char *
find_invitation_problem(const QuorumMessage *invite, char *buffer)
{
	PgqReport	report;
	char		problem[QUORUM_REASON_SIZE];
	const char *flaw = pgq_invitation_flaw(invite, pgq_node_name, false, buffer);

	if (flaw != NULL)
		return flaw;
	if (invite->system_identifier != GetSystemIdentifier())
		return "the server is not a copy of this cluster: its system identifier differs";
	if (!RecoveryInProgress())
		return "the server is not a standby";
	if (!pgq_guc_current_values_allow_membership(&report))
	{
		strlcpy(buffer, report.message, QUORUM_REASON_SIZE);
		return buffer;
	}

	/*
	 * Joining requires a restart, so make sure that the server would come up again (hazard H242).
	 */
	if (pgq_preflight_can_start(problem))
		return NULL;
	pgq_because(buffer, "the server would fail to start again: %s", problem);
	return buffer;
}

static void
send_invitation_refusal(const QuorumMessage *invite, const char *reason)
{
	PgqIdentity anonymous;

	memset(&anonymous, 0, sizeof(anonymous));
	anonymous.system_identifier = GetSystemIdentifier();
	anonymous.boot_nonce = pgq_shared->boot_nonce;
	pgq_invitation_refuse(invite, reason, &anonymous);
}

/*
 * Handle the leader's invitation to join the cluster, sent to a server that is not a member or has
 * been removed.  Either refuse it, or write the state file and request an in-place restart as a
 * member.
 */
void
pgq_join_handle_invitation(const QuorumMessage *invite)
{
	static QuorumHardState hard;
	char		buffer[QUORUM_REASON_SIZE];
	const char *reason;
	bool		was_member;

	if (restart_requested || !pgq_invitation_screen(invite, pgq_engine_running(), &hard))
		return;

	/* A server that was removed while it was the leader must become a standby first. */
	if (pgq_engine_running() && !RecoveryInProgress())
	{
		pgq_log(PGQ_LOG_INVITATION, "will join the cluster with member ID %u when this server has become a standby",
				invite->node_id);
		return;
	}

	/* A removed member must stop its state machine before it takes a new identity. */
	if (pgq_engine_running())
		pgq_engine_closing(QUORUM_CLOSING_SHUTDOWN);
	was_member = hard.node_id != QUORUM_NO_NODE;
	reason = find_invitation_problem(invite, buffer);
	if (reason != NULL)
	{
		send_invitation_refusal(invite, reason);
		return;
	}
	if (!pgq_invitation_accept(invite, &hard))
	{
		send_invitation_refusal(invite, "its state file could not be written");
		return;
	}

	/*
	 * A new member's data directory was copied from another member, including that member's event
	 * history, so delete the history.
	 */
	restart_requested = true;
	if (!was_member)
		pgq_history_forget();
	ereport(LOG, (errmsg("quorum: joining the cluster with member ID %u", hard.node_id)));

	/*
	 * We do not reply now.  The leader repeats the invitation, and we answer it after the restart.
	 */
	pgq_request_restart(PGQ_RESTART_FAST, "this server is joining its cluster");
}

/*
 * Handle a server that stays out of the cluster because its data directory looks like a copy of a
 * member's (PGQ_STATE_FOREIGN).  If the operator has since confirmed that this server is that
 * member (rule F3), request an in-place restart.  Called about once a second.
 */
void
pgq_join_restart_if_foreign_copy_confirmed(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];
	char		notice[QUORUM_REASON_SIZE];

	if (restart_requested || pgq_shared->boot_membership != PGQ_STATE_FOREIGN ||
		pgq_engine_running() || pgq_state_read(&hard, reason) != PGQ_MEMBER)
		return;
	if (!pgq_preflight_can_start(reason))
	{
		pgq_because(notice, "it needs a restart to rejoin, but would fail to start: %s", reason);
		pgq_shmem_set_status_problem(notice);
		return;
	}
	restart_requested = true;
	ereport(LOG,
			(errmsg("quorum: an operator has confirmed that this server is the member with ID %u", hard.node_id),
			 errdetail("The data directory had been copied, moved or restored. The server now "
					   "restarts to rejoin its cluster.")));
	pgq_request_restart(PGQ_RESTART_FAST, "this server is rejoining its cluster");
}
