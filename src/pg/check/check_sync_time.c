/*
 * check_sync_time.c
 *	  Checks of quorum.check() that this server's disk and the links are fast enough.
 *
 * Timeouts allow for slow writes and long links (rule D3), but the lease does not, and the quorum
 * worker sends no heartbeat while it waits for the disk.  Runs in the calling backend.
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/guc.h"
#include "check.h"
#include "core/quorum_members.h"
#include "stream/slots.h"
#include "wal/ack_floor.h"
#include "walsender/compression.h"

/*
 * The lease must last for this many syncs.  The worker's longest wait comes when a member is added:
 * 13 syncs for the member set and a replication slot.  The rest is for heartbeats.
 */
#define LEASE_SYNCS			16
#define ADVISED_SYNCS		24

/* A renewal takes a heartbeat interval and a round trip; each lost packet adds nearly two. */
#define LEASE_ROUND_TRIPS	6
#define ADVISED_ROUND_TRIPS	8

#define SAMPLES				3	/* one slow sync, as during a checkpoint, is no finding */
#define SAMPLE_LIMIT_US		UINT64CONST(4000000)

/*
 * On a voter with other voters, warn if a sync takes too long for quorum.lease_duration.
 */
void
pgq_check_sync_time(PgqReportFinding report, const QuorumView *view)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	uint64		sync_us = SAMPLE_LIMIT_US;
	bool		has_ended = true;

	if (self == NULL || self->member.kind != QUORUM_VOTER || view->outlook.voters < 2)
		return;
	for (int i = 0; i < SAMPLES && has_ended; i++)
	{
		uint64		sample;

		has_ended = pgq_ack_floor_time_one_sync(SAMPLE_LIMIT_US, &sample);
		if (!has_ended && sample == 0)
		{
			report("warning", NULL, "See the server log, and check whether the host is overloaded.",
				   "the disk could not be tested, because the quorum worker has not responded for %d s",
				   (int) (SAMPLE_LIMIT_US / 1000000));
			return;
		}
		sync_us = Min(sync_us, sample);
		if (sync_us * LEASE_SYNCS / 1000 <= (uint64) pgq_lease_duration)
			return;
	}

	/* advice: slow-disk */
	report("warning",
		   "A leader does not renew its lease while it stores the member list or creates a replication slot. "
		   "With this disk, it can lose its role when the members change, or soon after its election.",
		   psprintf("Use faster storage, or lengthen the lease with \"pg_quorum settings -D %s quorum.lease_duration=%ds\".",
					DataDir, (int) (sync_us * ADVISED_SYNCS / 1000000 + 1)),
		   "an fsync takes at least %d ms, which is too slow for quorum.lease_duration = %d ms",
		   (int) (sync_us / 1000), pgq_lease_duration);
}

/* Warn if the leader's link to a voter is too long for quorum.lease_duration. */
void
pgq_check_longest_link(PgqReportFinding report, const QuorumView *view)
{
	const QuorumMemberView *voter = quorum_view_find(view, view->longest_link.member);
	int64		round_trip_ms = view->longest_link.round_trip_us / 1000;

	if (view->role == QUORUM_ROLE_LEADER && voter != NULL &&
		round_trip_ms * LEASE_ROUND_TRIPS > pgq_lease_duration)
		report("warning",
			   "If the leader needs this member to renew its lease, a few lost packets cause a failover.",
			   psprintf("Lengthen the lease with \"pg_quorum settings -D %s quorum.lease_duration=%ds\".",
						DataDir, (int) (round_trip_ms * ADVISED_ROUND_TRIPS / 1000 + 1)),
			   "a round trip between the leader and %s takes %d ms, which is too long for quorum.lease_duration = %d ms",
			   voter->member.name, (int) round_trip_ms, pgq_lease_duration);
}

/* Suggest compression if a commit needs a standby whose link has recently been too slow. */
void
pgq_check_link_rate(PgqReportFinding report, const QuorumView *view)
{
	const QuorumMemberView *slow = NULL;
	int			fast_count = 0;

	for (int i = 0; view->role == QUORUM_ROLE_LEADER && i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		pid_t		walsender = member->in_sync_rule ? pgq_slots_owner(member->member.id) : 0;

		if (pgq_compression_get_stats(walsender).would_help)
			slow = member;
		else if (walsender != 0)
			fast_count++;
	}

	/* advice: slow-link */
	if (slow != NULL && fast_count < view->sync.need)
		report("warning",
			   "Compression can speed them up, but can also reveal secrets to an attacker who writes rows and watches the link.",
			   psprintf("If that is acceptable, run \"pg_quorum settings -D %s quorum.stream_compression=on\". "
						"Otherwise set it to catch_up, which ends this warning.", DataDir),
			   "the bandwidth of the link to %s has limited commits within the last hour",
			   slow->member.name);
}
