/*
 * proxy_choose_standby.c
 *	  Choose the target for a session with quorum.connect_to = standby.
 *
 * Only standbys that are fit for reads are eligible (rule Q9).  We prefer the zone of this server,
 * since the client chose to connect here, and then standbys without a large replay backlog.
 *
 * Among equal standbys, rendezvous hashing of the client's address and role decides.  The sessions
 * of one client thus reach the same standby and can share a snapshot, as in "pg_dump --jobs", and
 * the loss of a standby moves only its own clients.  The exact replay lag is deliberately ignored,
 * because it changes from one session to the next.  Runs in the forwarding backend.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/hashfn.h"
#include "miscadmin.h"

#include "base/shmem.h"
#include "core/quorum_members.h"
#include "proxy.h"

/* Avoid needing the GSSAPI headers.  The layout of struct Port is the same without them. */
#undef ENABLE_GSS
#include "common/ip.h"
#include "libpq/libpq-be.h"

/* These exceed any hash value. */
#define BACKLOG_PENALTY		(UINT64CONST(1) << 32)
#define OTHER_ZONE_PENALTY	(UINT64CONST(1) << 33)

/*
 * Return true if this server is a standby that is fit for reads, so that a session with
 * quorum.connect_to = standby may run here.  Reads only shared memory.
 */
bool
pgq_proxy_local_standby_is_fit(void)
{
	static QuorumView view;
	const QuorumMemberView *self;

	if (!RecoveryInProgress() || !pgq_shmem_copy_view(&view))
		return false;
	self = quorum_view_find(&view, view.node_id);
	return self != NULL && quorum_read_obstacle(&view, self) == QUORUM_READS_FIT;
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
		uint64		rank = rank_standby(member, self, client);
		bool		is_eligible = !member->is_self && member->member.pg_port != 0 &&
			quorum_read_obstacle(view, member) == QUORUM_READS_FIT;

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
