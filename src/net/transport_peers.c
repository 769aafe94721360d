/*
 * transport_peers.c
 *	  Which nodes this one talks to, and which identities it believes.
 *
 * It opens no connection; it only closes those that the member set does not allow any
 * more.  Rules S10 (two nodes with one name, a copied data directory), R10.
 */
#include "transport_peers.h"

#include "core/quorum_members.h"
#include "transport_log.h"
#include "transport_probe.h"

PgqPeer *
pgq_peer_find(QuorumNodeId id)
{
	if (id == QUORUM_NO_NODE || pgq_transport == NULL)
		return NULL;
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
		if (pgq_transport->peers[i].member.id == id)
			return &pgq_transport->peers[i];
	return NULL;
}

/* Return true if the peer is a witness or is being added as one.  peer may be NULL. */
bool
pgq_peer_is_witness(const PgqPeer *peer)
{
	return peer != NULL &&
		(peer->member.kind == QUORUM_WITNESS || peer->member.becomes == QUORUM_WITNESS);
}

/* Return true if the node has an authenticated connection to this one. */
bool
pgq_peer_has_incoming(QuorumNodeId id)
{
	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		if (pgq_transport->in[i].phase == PGQ_LINK_UP && pgq_transport->in[i].who.node_id == id)
			return true;
	}
	return false;
}

/*
 * Queue a frame on our connection to the peer, and send as much as the socket takes.  The frame is
 * dropped if peer is NULL, there is no connection, or the peer does not read.
 */
void
pgq_peer_send_frame(PgqPeer *peer, PgqFrameType type, const uint8 *payload, size_t size)
{
	uint8	   *room;

	if (peer == NULL || peer->link.phase != PGQ_LINK_UP || peer->link.broken)
		return;
	room = pgq_link_reserve(&peer->link, PGQ_FRAME_MIN + size);
	if (room == NULL)
	{
		pgq_host_count(PGQ_COUNT_DROPPED_SLOW);
		pgq_log(PGQ_LOG_SLOW,
				"member \"%s\" (%u) does not read fast enough: a message was dropped",
				peer->member.name, peer->member.id);
		return;
	}
	memcpy(room + PGQ_FRAME_HEADER, payload, size);
	size = pgq_frame_seal(room, type, size, peer->link.counter + 1, peer->link.key);
	if (size == 0)
	{
		peer->link.broken = true;
		return;
	}
	peer->link.counter++;
	pgq_host_count(PGQ_COUNT_FRAMES_OUT);
	pgq_link_commit(&peer->link, size, pgq_now_mono());
}

/* ---- identities --------------------------------------------------------- */

void
pgq_identity_set(PgqIdentity *identity, const QuorumHardState *hard)
{
	identity->member = true;
	identity->node_id = hard->node_id;
	memcpy(identity->cluster_id, hard->cluster_id, QUORUM_UUID_SIZE);
	memcpy(identity->uuid, hard->uuid, QUORUM_UUID_SIZE);
	identity->system_identifier = hard->system_identifier;
}

/* Both are members: of the same cluster, and is it the incarnation we know? */
static PgqVerdict
judge_member(const PgqIdentity *who)
{
	const PgqIdentity *self = &pgq_transport->identity;
	PgqPeer    *peer = pgq_peer_find(who->node_id);

	if (memcmp(who->cluster_id, self->cluster_id, QUORUM_UUID_SIZE) != 0)
		return PGQ_VERDICT_OTHER_CLUSTER;
	if (who->system_identifier != self->system_identifier)
		return PGQ_VERDICT_OTHER_SYSTEM;
	if (peer != NULL && quorum_member_joined(&peer->member) &&
		memcmp(who->uuid, peer->member.uuid, QUORUM_UUID_SIZE) != 0)
		return PGQ_VERDICT_OTHER_INCARNATION;
	return PGQ_VERDICT_ACCEPTED;
}

/* Return true if our member set has given out the ID of this member, and no longer has it. */
bool
pgq_is_removed(const PgqIdentity *who)
{
	return pgq_transport->identity.member && who->member &&
		who->node_id < pgq_transport->next_node_id && pgq_peer_find(who->node_id) == NULL;
}

/*
 * May this dialler talk to us?  A node id that our member set has not given out yet is
 * no reason to refuse: the dialler's member set may be newer than ours.  One that it
 * has given out and does not have any more was removed, and must hear it.  If it
 * claims to have a later set, it may send that set, which the core judges (M14).
 */
PgqVerdict
pgq_judge_hello(const PgqIdentity *who, QuorumNodeId target, bool later_set)
{
	const PgqIdentity *self = &pgq_transport->identity;
	PgqPeer    *peer = pgq_peer_find(who->node_id);

	if (who->member && who->node_id == QUORUM_NO_NODE)
		return PGQ_VERDICT_NO_MEMBER;
	if (!self->member)
		return who->member ? PGQ_VERDICT_ACCEPTED : PGQ_VERDICT_NO_MEMBER;
	if (target != self->node_id)
		return PGQ_VERDICT_OTHER_NODE;
	if (who->node_id == self->node_id)
		return PGQ_VERDICT_SAME_NODE;
	if (pgq_is_removed(who) && !later_set)
		return PGQ_VERDICT_NO_MEMBER;
	if (who->member)
		return judge_member(who);
	/* an invited server that refuses to join says so before it is a member */
	return peer != NULL && !quorum_member_joined(&peer->member) ?
		PGQ_VERDICT_ACCEPTED : PGQ_VERDICT_NO_MEMBER;
}

/*
 * A member of our cluster wants to find a server that shall join, and finds us, who are one.
 * We may have been removed, and nobody could tell: its invitation says so (invitation.c).
 */
bool
pgq_is_invited_again(const PgqHello *hello)
{
	const PgqIdentity *self = &pgq_transport->identity;
	const PgqIdentity *who = &hello->who;

	return hello->invite && who->member && self->member &&
		hello->target != self->node_id && hello->target != pgq_transport->declined &&
		who->node_id != self->node_id && who->node_id != QUORUM_NO_NODE &&
		judge_member(who) == PGQ_VERDICT_ACCEPTED;
}

/* An incoming connection that is for another node than this member: it may bring an INVITE. */
bool
pgq_is_invitation(const PgqLink *link)
{
	return link->sock.kind == PGQ_SOCKET_IN && pgq_transport->identity.member &&
		link->target != pgq_transport->identity.node_id;
}

/* Is this the node we wanted to reach? */
PgqVerdict
pgq_judge_welcome(const PgqPeer *peer, const PgqIdentity *who)
{
	if (!who->member)
		return !quorum_member_joined(&peer->member) ?
			PGQ_VERDICT_ACCEPTED : PGQ_VERDICT_NO_MEMBER;
	if (who->node_id != peer->member.id)
		return PGQ_VERDICT_OTHER_NODE;
	return pgq_transport->identity.member ? judge_member(who) : PGQ_VERDICT_ACCEPTED;
}

const char *
pgq_verdict_text(PgqVerdict verdict)
{
	switch (verdict)
	{
		case PGQ_VERDICT_ACCEPTED:
			return "accepted";
		case PGQ_VERDICT_OTHER_CLUSTER:
			return "it belongs to another cluster";
		case PGQ_VERDICT_OTHER_SYSTEM:
			return "its data directory has another system identifier";
		case PGQ_VERDICT_OTHER_INCARNATION:
			return "another server joined the cluster under this member ID";
		case PGQ_VERDICT_OTHER_NODE:
			return "another member answers at this address";
		case PGQ_VERDICT_SAME_NODE:
			return "both servers use the same member ID";
		case PGQ_VERDICT_NO_MEMBER:
			return "it is not a member of the cluster";
		case PGQ_VERDICT_OBSOLETE:
			return "it has been restarted since";
		case PGQ_VERDICT_TWIN:
			return "another server claims to be the same member";
	}
	return "unknown reason";
}

/* ---- boots -------------------------------------------------------------- */

PgqBoot *
pgq_boot_find(QuorumNodeId id)
{
	for (int i = 0; i < PGQ_MAX_BOOTS; i++)
		if (pgq_transport->boots[i].id == id)
			return &pgq_transport->boots[i];
	return NULL;
}

/*
 * Connections are not handled in the order they were made: a Hello that was waiting
 * here when its sender restarted must not look like another restart.
 */
bool
pgq_boot_is_obsolete(QuorumNodeId id, uint64 nonce, uint64 now)
{
	PgqBoot    *boot = pgq_boot_find(id);

	return boot != NULL && boot->previous != 0 && boot->previous == nonce &&
		now < boot->changed_at + PGQ_HANDSHAKE_US;
}

/* The entry used least lately that is no member's: there are more entries than members. */
static PgqBoot *
spare_boot(void)
{
	PgqBoot    *spare = NULL;

	for (int i = 0; i < PGQ_MAX_BOOTS; i++)
	{
		PgqBoot    *boot = &pgq_transport->boots[i];

		if (pgq_peer_find(boot->id) != NULL)
			continue;
		if (spare == NULL || boot->seen_at < spare->seen_at)
			spare = boot;
	}
	return spare;
}

bool
pgq_boot_note(QuorumNodeId id, uint64 nonce, uint64 now)
{
	PgqBoot    *boot = pgq_boot_find(id);
	bool		restarted;

	if (boot == NULL)
	{
		boot = spare_boot();
		memset(boot, 0, sizeof(*boot));
		boot->id = id;
		boot->nonce = nonce;
	}
	restarted = boot->nonce != nonce;
	if (restarted)
	{
		boot->previous = boot->nonce;
		boot->nonce = nonce;
		boot->changed_at = now;
	}
	boot->seen_at = now;
	return restarted;
}

StaticAssertDecl(PGQ_MAX_BOOTS > QUORUM_MAX_NODES, "members leave an entry to spare");

static void
write_addresses(const PgqAddress *address, char *text, size_t size)
{
	size_t		used = 0;

	text[0] = '\0';
	for (int i = 0; i < address->count && used < size; i++)
	{
		char		one[PGQ_ADDRESS_TEXT];
		int			first = address->proven < 0 ? 0 : address->proven;

		pgq_address_text(&address->at[(first + i) % address->count], one, sizeof(one));
		used += snprintf(text + used, size - used, "%s%s", i > 0 ? "," : "", one);
	}
	if (used >= size)
		text[0] = '\0';
}

/*
 * Numbers, so that a connection to it waits for no resolver, and first the one that leads to it: a
 * walreceiver connects without a limit, and would try one that is dead for minutes.  Asked for with
 * every heartbeat, so they are written anew only when they are others.
 */
int
pgq_transport_addresses(QuorumNodeId peer, char *text, size_t size)
{
	PgqPeer    *found = peer != QUORUM_NO_NODE ? pgq_peer_find(peer) : NULL;
	int			count = found != NULL ? pgq_address_trusted_count(&found->address) : 0;
	PgqAddress *written;

	text[0] = '\0';
	if (count == 0)
		return 0;
	written = &found->written;
	if (written->count != count || written->proven != found->address.proven ||
		memcmp(written->at, found->address.at, written->count * sizeof(written->at[0])) != 0)
	{
		*written = found->address;
		written->count = count;
		write_addresses(written, found->numbers, sizeof(found->numbers));
	}
	if (strlcpy(text, found->numbers, size) >= size)
		text[0] = '\0';
	return text[0] != '\0' ? written->count : 0;
}

/*
 * Return a counter that advances when our connection to the peer is made again with another IP
 * address at either end.  Other connections to that peer are then probably dead.
 */
uint32
pgq_transport_route_changes(QuorumNodeId id)
{
	const PgqPeer *peer = pgq_peer_find(id);

	return peer != NULL ? peer->route_changes : 0;
}

/*
 * Return true if the peer is running, but has no connection to this node.
 *
 * "heard" says that the cluster has heard from the peer recently.  That remains true for a while
 * after the peer has stopped, so we rely on it only until the peer has connected once.
 */
bool
pgq_transport_peer_cannot_connect(QuorumNodeId id, bool heard)
{
	const PgqPeer *peer = pgq_peer_find(id);

	return peer != NULL && (peer->link.phase == PGQ_LINK_UP || (heard && !peer->has_connected)) &&
		!pgq_peer_has_incoming(id);
}

/* Return true if messages can pass in both directions between this node and the peer. */
bool
pgq_peer_is_connected(QuorumNodeId id)
{
	const PgqPeer *peer = pgq_peer_find(id);

	return peer != NULL && peer->link.phase == PGQ_LINK_UP && pgq_peer_has_incoming(id);
}

bool
pgq_transport_is_stranger(QuorumNodeId id)
{
	const PgqPeer *peer = pgq_peer_find(id);

	return peer != NULL && peer->stranger && peer->complained;
}

/* Return the release of the peer, which is known while it has a connection to this node. */
QuorumRelease
pgq_transport_peer_release(QuorumNodeId id)
{
	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		if (pgq_transport->in[i].phase == PGQ_LINK_UP && pgq_transport->in[i].who.node_id == id)
			return pgq_transport->in[i].release;
	}
	return QUORUM_RELEASE_SAME;
}

/* ---- member set --------------------------------------------------------- */

void
pgq_peer_dial_now(PgqPeer *peer, uint64 now)
{
	peer->dial_at = now;
	peer->backoff = PGQ_BACKOFF_MIN_US;
}

static void
drop_peer(PgqPeer *peer)
{
	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		PgqLink    *link = &pgq_transport->in[i];

		if (link->phase == PGQ_LINK_UP && link->who.node_id == peer->member.id)
			pgq_link_close(link);
	}
	pgq_link_close(&peer->link);
	pgq_probe_cancel(peer);
	memset(&peer->member, 0, sizeof(peer->member));
}

static void
add_peer(const QuorumMember *member, uint64 now)
{
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		PgqPeer    *peer = &pgq_transport->peers[i];

		if (peer->member.id != QUORUM_NO_NODE)
			continue;
		peer->member = *member;
		pgq_address_set(&peer->address, member->host);
		pgq_peer_dial_now(peer, now);
		peer->failing_since = 0;
		peer->complained = false;
		peer->next_key = PGQ_TLS_KEY_NONE;
		peer->offers_set = false;
		peer->has_connected = false;
		peer->local.ss_family = peer->remote.ss_family = AF_UNSPEC;
		return;
	}
}

static void
update_peer(PgqPeer *peer, const QuorumMember *member, uint64 now)
{
	bool		moved = strcmp(peer->member.host, member->host) != 0 ||
		peer->member.quorum_port != member->quorum_port;

	peer->member = *member;
	if (moved)
	{
		pgq_link_close(&peer->link);
		pgq_probe_cancel(peer);
		pgq_address_set(&peer->address, member->host);
		pgq_peer_dial_now(peer, now);
	}
	else if (peer->link.phase == PGQ_LINK_UP &&
			 pgq_judge_welcome(peer, &peer->link.who) != PGQ_VERDICT_ACCEPTED)
	{
		pgq_link_close(&peer->link);
		pgq_peer_dial_now(peer, now);
	}
}

/* The identity is already the new one. */
void
pgq_peers_update(const QuorumMemberSet *members, uint64 now)
{
	QuorumNodeId self = pgq_transport->identity.node_id;

	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		PgqPeer    *peer = &pgq_transport->peers[i];
		int			index = quorum_members_find(members, peer->member.id);

		if (peer->member.id == QUORUM_NO_NODE)
			continue;
		if (index < 0 || peer->member.id == self)
			drop_peer(peer);
		else
			update_peer(peer, &members->members[index], now);
	}
	for (int i = 0; i < members->count; i++)
		if (members->members[i].id != self && pgq_peer_find(members->members[i].id) == NULL)
			add_peer(&members->members[i], now);
	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		PgqLink    *link = &pgq_transport->in[i];

		if (link->phase == PGQ_LINK_UP &&
			pgq_judge_hello(&link->who, link->target, false) != PGQ_VERDICT_ACCEPTED)
			pgq_link_close(link);
	}
}
