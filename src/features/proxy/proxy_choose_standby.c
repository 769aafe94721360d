/*
 * proxy_choose_standby.c
 *	  Choose the target for a session with quorum.connect_to = standby.
 *
 * Only standbys that are fit for reads are eligible (rule Q9).  We prefer those that are not far
 * behind, then the zone of this server, since the client chose to connect here, and then standbys
 * without a large replay backlog.  If all standbys are far behind, the sessions still stay on them,
 * because the readers would add to the load of the leader.
 *
 * Among equal standbys, rendezvous hashing of the client's address and role decides.  The sessions
 * of one client thus reach the same standby and can share a snapshot, as in "pg_dump --jobs", and
 * the loss of a standby moves only its own clients.  The exact replay lag is deliberately ignored,
 * because it changes from one session to the next.  Runs in the forwarding backend.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/hashfn.h"
#include "common/ip.h"
#include "miscadmin.h"

#include "base/libpq_backend.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "proxy.h"
#include "sql/sql.h"

/* These exceed any hash value. */
#define BACKLOG_PENALTY		(UINT64CONST(1) << 32)
#define OTHER_ZONE_PENALTY	(UINT64CONST(1) << 33)
#define FAR_BEHIND_PENALTY	(UINT64CONST(1) << 34)

/* A standby is far behind with more lag than this, in bytes only if the time is not known. */
#define FAR_BEHIND_US		(30 * USECS_PER_SEC)
#define FAR_BEHIND_BYTES	(16 * 1024 * 1024)

static bool
is_far_behind(const QuorumView *view, const QuorumMemberView *member)
{
	QuorumLag	lag = pgq_lag_of_member(view, member);

	return lag.time_known ? lag.time_us > FAR_BEHIND_US : lag.bytes > FAR_BEHIND_BYTES;
}

/* Return true if a session can be forwarded to the member as to a standby. */
static bool
is_other_fit_standby(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->member.pg_port != 0 &&
		quorum_read_obstacle(view, member) == QUORUM_READS_FIT;
}

/*
 * Return true if this server is a standby that is fit for reads, so that a session with
 * quorum.connect_to = standby may run here.  With "compare_lag", it must also not be far behind
 * while another fit standby is not.  Reads only shared memory.
 */
bool
pgq_proxy_local_standby_is_fit(bool compare_lag)
{
	static QuorumView view;
	const QuorumMemberView *self;

	if (!RecoveryInProgress() || !pgq_shmem_copy_view(&view))
		return false;
	self = quorum_view_find(&view, view.node_id);
	if (self == NULL || quorum_read_obstacle(&view, self) != QUORUM_READS_FIT)
		return false;
	if (!compare_lag || !is_far_behind(&view, self))
		return true;
	for (int i = 0; i < view.member_count; i++)
		if (is_other_fit_standby(&view, &view.members[i]) &&
			!is_far_behind(&view, &view.members[i]))
			return false;
	return true;
}

/* Hash the address and role of this session's client.  The port differs for each connection. */
static uint32
hash_client(void)
{
	char		host[NI_MAXHOST] = "";

	(void) pg_getnameinfo_all(&MyProcPort->raddr.addr, MyProcPort->raddr.salen, host, sizeof(host),
							  NULL, 0, NI_NUMERICHOST);
	return hash_combine(string_hash(host, sizeof(host)),
						string_hash(MyProcPort->user_name, NAMEDATALEN));
}

/* Rank a standby for the client with the given hash.  Lower is better. */
static uint64
rank_standby(const QuorumMemberView *member, const QuorumMemberView *self, uint32 client)
{
	bool		near = strcmp(member->member.zone, self->member.zone) == 0 &&
		strcmp(member->member.site, self->member.site) == 0;

	return (near ? 0 : OTHER_ZONE_PENALTY) +
		((member->lacks & QUORUM_DEGRADED_REPLAY) != 0 ? BACKLOG_PENALTY : 0) +
		murmurhash32(client ^ hash_bytes_uint32(member->member.id));
}

/*
 * Store in *target the best other standby that is fit for reads and not among the first "tries"
 * entries of "tried".  Returns false if there is none.
 */
bool
pgq_proxy_choose_standby(const QuorumView *view, const QuorumNodeId *tried, int tries,
						 QuorumMember *target)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	uint32		client = hash_client();
	uint64		best_rank = PG_UINT64_MAX;

	for (int i = 0; i < view->member_count && self != NULL; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		uint64		rank = rank_standby(member, self, client) +
			(is_far_behind(view, member) ? FAR_BEHIND_PENALTY : 0);
		bool		is_eligible = is_other_fit_standby(view, member);

		for (int j = 0; j < tries; j++)
			is_eligible &= tried[j] != member->member.id;
		if (is_eligible && rank < best_rank)
		{
			best_rank = rank;
			*target = member->member;
		}
	}
	return best_rank != PG_UINT64_MAX;
}
