/*
 * join.c
 *	  How a server becomes a member: by bootstrap, an invitation, or the operator's word.
 *
 * Runs in the worker.  What happens to the member set afterwards is the core's
 * business (quorum_membership.c).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "postmaster/postmaster.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/history.h"
#include "boot/boot.h"
#include "net/invitation.h"
#include "net/state.h"
#include "net/transport_log.h"
#include "preflight/preflight.h"
#include "worker.h"

static bool accepted;			/* the next life of this server is that of a member */

/* Always false. */
static bool
refuse_bootstrap(PgqRequest *request, int sqlerrcode, const char *reason, const char *hint)
{
	request->sqlerrcode = sqlerrcode;
	strlcpy(request->reason, reason, sizeof(request->reason));
	strlcpy(request->hint, hint, sizeof(request->hint));
	return false;
}

bool
pgq_join_bootstrap(PgqRequest *request)
{
	static QuorumHardState hard;
	QuorumMember *self = &hard.members.members[0];
	PgqReport	why;

	if (pgq_engine_running())
		return refuse_bootstrap(request, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
								"this server is a member of a cluster already", "");
	if (RecoveryInProgress())
		return refuse_bootstrap(request, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
								"a standby cannot found a cluster", "Run it on the primary.");
	if (!pgq_guc_check_current(&why))
		return refuse_bootstrap(request, ERRCODE_INVALID_PARAMETER_VALUE, why.message, why.hint);

	memset(&hard, 0, sizeof(hard));
	if (!pgq_new_uuid(hard.cluster_id) || !pgq_new_uuid(hard.uuid))
		elog(FATAL, "could not get random numbers");
	hard.system_identifier = GetSystemIdentifier();
	hard.node_id = 1;
	hard.vote = 1;
	hard.term = GetWALInsertionTimeLine();
	hard.members.id.term = hard.term;
	hard.members.id.version = 1;
	hard.members.next_node_id = 2;
	hard.members.count = 1;
	self->id = 1;
	self->kind = QUORUM_VOTER;
	self->pg_port = (uint16) PostPortNumber;
	memcpy(self->uuid, hard.uuid, QUORUM_UUID_SIZE);
	strlcpy(self->name, pgq_node_name, sizeof(self->name));
	if (!pgq_guc_split_address(pgq_address, self->host, &self->quorum_port) ||
		!pgq_state_write(&hard))
		return refuse_bootstrap(request, ERRCODE_IO_ERROR,
								"the state of the new cluster could not be written",
								"See the server log.");

	/* From here on every restart is the restart of a member: as a standby (V7). */
	pgq_restart_mark_standby();
	pgq_restored_remove_marker();
	pg_atomic_write_u64(&pgq_shared->fence_term, hard.term);
	pgq_engine_start(&hard, true);
	pgq_shmem_set_notice("");
	return true;
}

bool
pgq_join_founded(void)
{
	if (!pgq_engine_running() || !pgq_engine_view()->gate_open)
		return false;
	pg_atomic_write_u32(&pgq_shared->is_member, 1);
	return true;
}

/* Why this server does not accept; NULL when it does.  buffer: QUORUM_REASON_SIZE bytes. */
static const char *
refuse_invitation(const QuorumMessage *invite, char *buffer)
{
	PgqReport	why;
	char		problem[QUORUM_REASON_SIZE];
	const char *flaw = pgq_invitation_flaw(invite, pgq_node_name, false, buffer);

	if (flaw != NULL)
		return flaw;
	if (invite->system_identifier != GetSystemIdentifier())
		return "the server is no copy of this cluster: its system identifier differs";
	if (!RecoveryInProgress())
		return "the server is not a standby";
	if (!pgq_guc_check_current(&why))
	{
		strlcpy(buffer, why.message, QUORUM_REASON_SIZE);
		return buffer;
	}

	/* H242: a member begins with a restart */
	if (pgq_preflight_can_start(problem))
		return NULL;
	pgq_because(buffer, "the server could not start again: %s", problem);
	return buffer;
}

static void
refuse(const QuorumMessage *invite, const char *reason)
{
	PgqIdentity nobody;

	memset(&nobody, 0, sizeof(nobody));
	nobody.system_identifier = GetSystemIdentifier();
	nobody.boot_nonce = pgq_shared->boot_nonce;
	pgq_invitation_refuse(invite, reason, &nobody);
}

void
pgq_join_invited(const QuorumMessage *invite)
{
	static QuorumHardState hard;
	char		buffer[QUORUM_REASON_SIZE];
	const char *why;
	bool		again;

	if (accepted || !pgq_invitation_screen(invite, pgq_engine_running(), &hard))
		return;

	/* Who led when it was removed becomes a standby first. */
	if (pgq_engine_running() && !RecoveryInProgress())
	{
		pgq_log(PGQ_LOG_INVITATION, "invited as node %u, when this server is a standby",
				invite->node_id);
		return;
	}

	/* A member that was removed has ended before it is another one. */
	if (pgq_engine_running())
		pgq_engine_closing(QUORUM_CLOSING_SHUTDOWN);
	again = hard.node_id != QUORUM_NO_NODE;
	why = refuse_invitation(invite, buffer);
	if (why != NULL)
	{
		refuse(invite, why);
		return;
	}
	if (!pgq_invitation_accept(invite, &hard))
	{
		refuse(invite, "its state file could not be written");
		return;
	}

	/* A copied directory brings the story of the node it was copied from. */
	accepted = true;
	if (!again)
		pgq_history_forget();
	ereport(LOG, (errmsg("quorum: invited as node %u, joining", hard.node_id)));

	/* The leader invites again; the member that boots answers. */
	pgq_request_restart(PGQ_RESTART_FAST, "this server joins its cluster");
}

void
pgq_join_confirmed(void)
{
	static QuorumHardState hard;
	char		why[QUORUM_REASON_SIZE];
	char		notice[QUORUM_REASON_SIZE];

	if (accepted || pgq_shared->boot_membership != PGQ_STATE_FOREIGN || pgq_engine_running() ||
		pgq_state_read(&hard, why) != PGQ_MEMBER)
		return;
	if (!pgq_preflight_can_start(why))
	{
		pgq_because(notice, "it takes part again after a restart, and could not start again: %s", why);
		pgq_shmem_set_notice(notice);
		return;
	}
	accepted = true;
	ereport(LOG, (errmsg("quorum: the operator confirms that this is node %u", hard.node_id)));
	pgq_request_restart(PGQ_RESTART_FAST, "this server takes part in its cluster again");
}
