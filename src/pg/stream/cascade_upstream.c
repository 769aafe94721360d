/*
 * cascade_upstream.c
 *	  Select the upstream server of this standby: the leader, or a member of the same site.
 *
 * quorum_upstream.c decides which member should cascade WAL within a remote site.  This file adds
 * what only the local server knows: that streaming from that member fails.  The member is then
 * avoided for a while, with exponential backoff, and the next candidate is used (rule I3).
 *
 * The selection runs in the quorum worker.  The WAL receiver reports failures too, so they are kept
 * in shared memory under the spinlock stream_mutex.
 */
#include "postgres.h"

#include "base/shmem.h"
#include "core/quorum_members.h"
#include "core/quorum_upstream.h"
#include "cascade_upstream.h"
#include "follow_leader.h"

/*
 * A standby stops streaming from another standby that delivers no WAL for this long although the
 * leader has more.
 */
#define STALL_US				(5 * UINT64CONST(1000000))
#define BACKOFF_INITIAL_US		(5 * UINT64CONST(1000000))	/* doubled after each consecutive
															 * failure */
#define BACKOFF_MAX_DOUBLINGS	9

static bool is_upstream_stalled(const QuorumView *view, QuorumNodeId upstream);

/* Set failed[i] to true if view->members[i] is currently being avoided as an upstream. */
static void
get_failed_upstreams(const QuorumView *view, bool *failed)
{
	uint64		now = pgq_now_mono();

	memset(failed, 0, sizeof(bool) * QUORUM_MAX_NODES);
	SpinLockAcquire(&pgq_shared->stream_mutex);
	for (int i = 0; i < view->member_count; i++)
	{
		for (int j = 0; j < QUORUM_MAX_NODES; j++)
		{
			if (pgq_shared->upstream_refusals[j].id == view->members[i].member.id)
				failed[i] = now < pgq_shared->upstream_refusals[j].retry_at;
		}
	}
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/*
 * Return the member that this standby should stream from, or QUORUM_NO_NODE if there is no leader.
 * Called by the quorum worker.
 */
QuorumNodeId
pgq_upstream_select(const QuorumView *view)
{
	bool		failed[QUORUM_MAX_NODES];
	QuorumNodeId upstream;

	get_failed_upstreams(view, failed);
	upstream = quorum_upstream_choose(view, failed);
	if (!is_upstream_stalled(view, upstream))
		return upstream;
	pgq_upstream_mark_failed(upstream, "it has sent no WAL for several seconds");
	get_failed_upstreams(view, failed);
	return quorum_upstream_choose(view, failed);
}

/*
 * Return true if the upstream is not the leader and the local WAL position has not advanced for
 * STALL_US, although the leader has more WAL.  This detects a cascading member that hangs with its
 * connections open (rule I3, hazard H281).  Keeps static state, so only the quorum worker may call
 * it.
 */
static bool
is_upstream_stalled(const QuorumView *view, QuorumNodeId upstream)
{
	static QuorumNodeId last_upstream;
	static QuorumLsn last_lsn;
	static uint64 since;
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	const QuorumMemberView *leader = quorum_view_find(view, view->leader);
	QuorumLsn	local_lsn = self != NULL ? self->position.lsn : 0;
	QuorumLsn	leader_lsn = leader != NULL ? leader->position.lsn : 0;

	if (upstream == view->leader || upstream != last_upstream || local_lsn != last_lsn ||
		local_lsn >= leader_lsn)
	{
		last_upstream = upstream;
		last_lsn = local_lsn;
		since = pgq_now_mono();
		return false;
	}
	return pgq_now_mono() - since > STALL_US;
}

/*
 * Avoid this member of the local site as an upstream for a while, log the reason, and wake the
 * quorum worker to select another.  A failure reported during the backoff period does not extend
 * it.
 */
void
pgq_upstream_mark_failed(QuorumNodeId id, const char *reason)
{
	uint64		now = pgq_now_mono();
	PgqUpstreamRefusal *entry = NULL;
	bool		is_new_failure;

	if (id == QUORUM_NO_NODE)
		return;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		PgqUpstreamRefusal *refusal = &pgq_shared->upstream_refusals[i];

		if (refusal->id == id)
		{
			entry = refusal;
			break;
		}
		if (entry == NULL || refusal->retry_at < entry->retry_at)
			entry = refusal;
	}
	if (entry->id != id)
		*entry = (PgqUpstreamRefusal) {.id = id};
	is_new_failure = now >= entry->retry_at;
	if (is_new_failure)
	{
		entry->retry_at = now + (BACKOFF_INITIAL_US << entry->count);
		entry->count = Min(entry->count + 1, BACKOFF_MAX_DOUBLINGS);
	}
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (is_new_failure)
		ereport(LOG,
				(errmsg("quorum: temporarily not using member \"%s\" as the source of "
						"cascading replication: %s", pgq_follow_member_name(id), reason),
				 errdetail("This standby streams from another member of its site or from the "
						   "leader instead, and will try that member again later.")));
	pgq_shmem_wake_worker();
}

/*
 * Reset the backoff for this member, because streaming from it has started successfully.
 */
void
pgq_upstream_clear_failure(QuorumNodeId id)
{
	SpinLockAcquire(&pgq_shared->stream_mutex);
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		if (pgq_shared->upstream_refusals[i].id == id)
			pgq_shared->upstream_refusals[i] = (PgqUpstreamRefusal) {0};
	}
	SpinLockRelease(&pgq_shared->stream_mutex);
}
