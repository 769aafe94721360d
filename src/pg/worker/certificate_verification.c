/*
 * certificate_verification.c
 *	  Keep the certificates current, and agree with the other members on whether to verify them.
 *
 * Members verify each other with the cluster's root certificate.  A user may install another
 * certificate on a member for the sake of applications, and the others must still be able to follow
 * that member after a failover.  Each standby therefore reports on the quorum port whether its
 * certificate is foreign.  If one is, the leader turns verification off, and its heartbeats make
 * all standbys do the same.  The leader turns it on again when every member with data has reported
 * the cluster's certificate.  Reports of witnesses are ignored, so that a witness's key cannot be
 * used to turn verification off.
 *
 * Runs in the quorum worker.  Files are accessed only at a reload and when the state changes.
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"

#include "core/quorum_members.h"
#include "credentials/certificate_files.h"
#include "worker.h"

static bool own_is_foreign = false;
static bool verification_is_off = false;

/* Members that have reported the cluster's certificate since we last followed a leader. */
static QuorumNodeId confirmed[QUORUM_MAX_NODES];

static void
set_verification(bool enabled)
{
	if (enabled != verification_is_off)
		return;
	verification_is_off = !enabled;
	pgq_certificate_set_verification(enabled, pgq_transport_secrets());
	if (!pgq_conninfo_uses_cluster_root())
		return;
	if (enabled)
		ereport(LOG, (errmsg("quorum: the certificates of other members are verified again")));
	else
		ereport(WARNING,
				(errmsg("quorum: the certificates of other members are no longer verified"),
				 errdetail("A member uses a certificate that the cluster has not issued. The other "
						   "members would reject that certificate and could not replicate from "
						   "that member, so pg_quorum has turned verification off."),
				 errhint("To verify certificates again, set sslmode=verify-full and "
						 "sslrootcert in quorum.conninfo. The sslrootcert file must include "
						 "the root certificate of the authority that issued that member's "
						 "certificate.")));
}

static bool
all_members_confirmed(const QuorumView *view)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *other = &view->members[i];

		if (!other->is_self && other->member.kind != QUORUM_WITNESS &&
			confirmed[i] != other->member.id)
			return false;
	}
	return true;
}

/*
 * Update the certificate files from the transport's secrets, and examine this server's certificate.
 * Called when the quorum port has been opened, and after each reload.
 */
void
pgq_certificate_reload(void)
{
	/* The postmaster has loaded the old file, and the worker will get here again after it. */
	if (pgq_certificate_files_update(pgq_transport_secrets()))
	{
		(void) kill(PostmasterPid, SIGHUP);
		pgq_certificate_set_guc_defaults();
	}
	verification_is_off = pgq_certificate_verification_is_off();
	own_is_foreign = pgq_certificate_is_foreign();
	if (own_is_foreign)
		set_verification(false);
}

/*
 * Process what another member reports about certificates.  The state machine must have handled the
 * message already, so that a heartbeat's sender is known to be the leader.
 */
void
pgq_certificate_on_peer_message(const QuorumMessage *message)
{
	const QuorumView *view = pgq_engine_view();
	const QuorumMemberView *sender = quorum_view_find(view, message->from);

	if (sender == NULL || sender->member.kind == QUORUM_WITNESS)
		return;
	if (message->type == QUORUM_MSG_HEARTBEAT && message->from == view->leader)
	{
		memset(confirmed, 0, sizeof(confirmed));
		set_verification(!message->report.foreign_certificate && !own_is_foreign);
	}
	else if (message->type == QUORUM_MSG_HEARTBEAT_ACK && view->leader == view->node_id)
	{
		confirmed[sender - view->members] =
			message->report.foreign_certificate ? QUORUM_NO_NODE : message->from;
		if (message->report.foreign_certificate)
			set_verification(false);
	}
}

/*
 * Set what this server reports about certificates.  On the leader, also turns verification on again
 * if no member needs it to be off.
 */
void
pgq_certificate_add_to_facts(QuorumFacts *facts)
{
	const QuorumView *view = pgq_engine_view();
	bool		leads = view->leader != QUORUM_NO_NODE && view->leader == view->node_id;

	if (leads && verification_is_off && !own_is_foreign && all_members_confirmed(view))
		set_verification(true);
	facts->report.foreign_certificate = leads ? verification_is_off : own_is_foreign;
}
