/*
 * transport_duplicate_id.c
 *	  Detect two servers that use the same node ID.
 *
 * A clone of a whole machine has the state file, the secret and often the machine-id of its
 * original, so it starts as the same member (see state_host_id.c).  Its boot nonce differs, which
 * makes it look like a restart of that member (hazard H296).
 *
 * After a real restart, nothing more arrives on the connections of the previous incarnation.  While
 * any of them is still open, we therefore make the newcomer retry.  If the previous incarnation
 * sends anything in the meantime, there are two servers and the newcomer is rejected.  If it stays
 * silent, we assume that its host lost power or network.  TCP acknowledgements do not count as a
 * sign of life, because they may come from a proxy.
 *
 * If both servers share one address, the connections break whenever the network switches between
 * them.  We then see an earlier boot nonce again, which cannot happen with restarts.  There is no
 * way to tell which server has the newest data, so both are rejected until they restart, and the
 * cluster continues without them.
 *
 * This code runs during the handshake, in the process that owns the quorum port.
 */
#include "transport_duplicate_id.h"

#define IN_FLIGHT_GRACE_US	(1000 * 1000)	/* time for a dead host's last frames to arrive, even
											 * through a proxy */
#define SILENCE_TIMEOUT_US	(2500 * 1000)	/* assume that a member has restarted if its old
											 * connections are silent this long */
/*
 * reconnect to test a connection that is silent this long; standbys normally send each other
 * nothing
 */
#define LINK_IDLE_US			(500 * 1000)
#define DUPLICATE_REPORT_TTL_US	(10 * 1000 * 1000)	/* how long a duplicate is reported; rejected
													 * servers retry every second */

/*
 * Return the open incoming connection from member "id" whose boot nonce (the random ID of one run
 * of its server) is "nonce", or NULL.  If there are several, return the one that received data
 * last.
 */
static const PgqLink *
find_incoming_link(QuorumNodeId id, uint64 nonce)
{
	const PgqLink *found = NULL;

	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		const PgqLink *link = &pgq_transport->in[i];

		if (link->phase == PGQ_LINK_UP && link->who.member && link->who.node_id == id &&
			link->who.boot_nonce == nonce && (found == NULL || link->heard_at > found->heard_at) &&
			!pgq_socket_has_ended(&link->sock))
			found = link;
	}
	return found;
}

/*
 * Return our open outgoing connection to member "id" if its boot nonce (the random ID of one run of
 * its server) is "nonce", otherwise NULL.
 */
static PgqLink *
find_outgoing_link(QuorumNodeId id, uint64 nonce)
{
	PgqPeer    *peer = pgq_peer_find(id);

	return peer != NULL && peer->link.phase == PGQ_LINK_UP && !peer->link.broken &&
		peer->link.who.boot_nonce == nonce && !pgq_socket_has_ended(&peer->link.sock) ?
		&peer->link : NULL;
}

/* Mark all connections to and from a member as broken.  The transport's event loop closes them. */
static void
mark_links_broken(QuorumNodeId id)
{
	PgqPeer    *peer = pgq_peer_find(id);

	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		PgqLink    *link = &pgq_transport->in[i];

		if (link->phase == PGQ_LINK_UP && link->who.member && link->who.node_id == id)
			link->broken = true;
	}
	if (peer != NULL && peer->link.phase == PGQ_LINK_UP)
		peer->link.broken = true;
}

/*
 * Reject a second server that uses a member's node ID: ban its boot nonce (the random ID of one run
 * of a server), log the problem, and return PGQ_VERDICT_TWIN.
 *
 * If we had already seen that nonce before the member's current one, two servers are taking turns,
 * and we cannot tell which is the original.  The current server is then banned and disconnected as
 * well.
 */
static PgqVerdict
reject_duplicate(PgqBoot *boot, uint64 nonce, const char *from, uint64 now)
{
	const PgqPeer *peer = pgq_peer_find(boot->id);
	bool		both = nonce == boot->previous;
	PgqReport	report;

	boot->twins[1] = both ? boot->nonce : boot->twins[0];
	boot->twins[0] = nonce;
	boot->twin_at = now;
	if (both)
		mark_links_broken(boot->id);
	pgq_host_count(PGQ_COUNT_REJECTED_IDENTITY);
	pgq_report(&report, 0, "two servers run as member \"%s\" (%u): %s refused",
			   peer != NULL ? peer->member.name : "", boot->id, both ? "both are" : "one is");
	pgq_report_detail(&report, "The server that connected last is at %s.", from);
	pgq_report_hint(&report, "One of the servers is a copy, possibly of the whole machine. Stop "
							 "the copy, then restart the original if it is also refused.");
	pgq_host_log(&report);
	return PGQ_VERDICT_TWIN;
}

/*
 * Decide what it means that a member connects with a new boot nonce (the random ID of one run of a
 * server).  Either the member has restarted, or a second server is using its node ID.
 *
 * If the server with the old nonce has no open connection or stays silent, we accept the new one.
 * If the old server proves to be alive, we reject the new one as a duplicate.  Until we know, we
 * return PGQ_VERDICT_OBSOLETE, which makes the new server retry.
 */
static PgqVerdict
check_new_incarnation(PgqBoot *boot, uint64 nonce, const char *from, uint64 now)
{
	const PgqLink *incoming = find_incoming_link(boot->id, boot->nonce);
	PgqLink    *outgoing = find_outgoing_link(boot->id, boot->nonce);

	if (incoming == NULL && outgoing == NULL)
		return PGQ_VERDICT_ACCEPTED;
	if (boot->rival != nonce)
	{
		boot->rival = nonce;
		boot->rival_since = now;
		boot->rival_doubted = false;
		/*
		 * Force a reconnect to the server that we knew as this member.  If that succeeds, it is
		 * still alive, and the new server is a duplicate.
		 */
		if (outgoing != NULL && (incoming == NULL || now > incoming->heard_at + LINK_IDLE_US))
			outgoing->broken = true;
		return PGQ_VERDICT_OBSOLETE;
	}
	if (outgoing != NULL && outgoing->opened_at > boot->rival_since)
		return reject_duplicate(boot, nonce, from, now);
	if (incoming != NULL && incoming->heard_at > boot->rival_since + IN_FLIGHT_GRACE_US)
	{
		/*
		 * We have heard from the old server since the new one appeared.  That could be one burst of
		 * delayed messages from a server that is now dead, so reject the new server only the second
		 * time this happens.
		 */
		if (boot->rival_doubted)
			return reject_duplicate(boot, nonce, from, now);
		boot->rival_doubted = true;
		boot->rival_since = now;
	}
	return now < boot->rival_since + SILENCE_TIMEOUT_US ?
		PGQ_VERDICT_OBSOLETE : PGQ_VERDICT_ACCEPTED;
}

/*
 * Check during a handshake whether the peer may be accepted as the member that it claims to be.
 * "from" is its address, for log messages.
 *
 * Returns PGQ_VERDICT_ACCEPTED, PGQ_VERDICT_TWIN if it is a duplicate, or PGQ_VERDICT_OBSOLETE if
 * the question is still open and the peer should retry shortly.
 */
PgqVerdict
pgq_handshake_check_duplicate_node_id(const PgqIdentity *identity, const PgqSocket *sock,
									  const char *from, uint64 now)
{
	PgqBoot    *boot = identity->member ? pgq_boot_find(identity->node_id) : NULL;
	uint64		nonce = identity->boot_nonce;

	if (boot == NULL || nonce == 0)
		return PGQ_VERDICT_ACCEPTED;
	if (nonce == boot->twins[0] || nonce == boot->twins[1])
	{
		boot->twin_at = now;
		return PGQ_VERDICT_TWIN;
	}
	if (nonce == boot->nonce)
		return PGQ_VERDICT_ACCEPTED;
	if (pgq_socket_has_ended(sock))
		return PGQ_VERDICT_OBSOLETE;	/* outdated handshake: its sender disconnected while we were
										 * stalled */
	return nonce == boot->previous ? reject_duplicate(boot, nonce, from, now) :
		check_new_incarnation(boot, nonce, from, now);
}

/*
 * Return true if, within DUPLICATE_REPORT_TTL_US, we rejected a duplicate of the given member.  For
 * our own node ID, return true if a peer rejected us as a duplicate within that time.
 */
bool
pgq_transport_saw_duplicate_id_recently(QuorumNodeId id)
{
	const PgqBoot *boot = pgq_boot_find(id);
	uint64		at = id == pgq_transport->identity.node_id ? pgq_transport->refused_as_twin :
		boot != NULL ? boot->twin_at : 0;

	return at != 0 && pgq_now_mono() < at + DUPLICATE_REPORT_TTL_US;
}
