/*
 * transport_duplicate_id.c
 *	  Notices that two servers say they are the same member.
 *
 * The clone of a whole machine has the state, the secret and often the machine-id of its original:
 * it starts as that member (state_host_id.c).  Its boot nonce is another one, as behind a restart.
 * But who has restarted says nothing more on connections of an earlier life.  So as long as there
 * is one, the newcomer has to ask again: if the earlier life has spoken meanwhile, there are two,
 * and nobody believes that the member has restarted.  If it is silent, its host lost its power or
 * its network.  What the kernel at the other end confirms does not count: a proxy may be between.
 *
 * With one address for both, connections break whenever the network leads to the other one.  Then
 * an earlier nonce comes back, which no restart does.  Nobody can know which of the two has the
 * newest data: both are refused until they restart, and the others go on without them.
 *
 * Rules: H296.
 */
#include "transport_duplicate_id.h"

#include "transport_log.h"

#define IN_FLIGHT_GRACE_US	(1000 * 1000)	/* what a dead host had sent has arrived; a proxy may be late */
#define SILENCE_TIMEOUT_US	(2500 * 1000)
#define LINK_IDLE_US		(500 * 1000)	/* followers have nothing to say to each other */
#define DUPLICATE_REPORT_TTL_US	(10 * 1000 * 1000)	/* who is refused asks each second */

/* The connection that this life of a member has made; with several, the one that spoke last. */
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

/* Ours to it; NULL = there is none. */
static PgqLink *
find_outgoing_link(QuorumNodeId id, uint64 nonce)
{
	PgqPeer    *peer = pgq_peer_find(id);

	return peer != NULL && peer->link.phase == PGQ_LINK_UP && !peer->link.broken &&
		peer->link.who.boot_nonce == nonce && !pgq_socket_has_ended(&peer->link.sock) ?
		&peer->link : NULL;
}

/* The loop closes them. */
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
	pgq_report(&report, 0, "two servers run as node \"%s\" (%u): %s refused",
			   peer != NULL ? peer->member.name : "", boot->id, both ? "both are" : "one is");
	pgq_report_detail(&report, "The one that connected last is at %s.", from);
	pgq_report_hint(&report, "One of them is a copy, maybe of the whole machine. Stop it, then restart the other one if that is refused, too.");
	pgq_host_log(&report);
	return PGQ_VERDICT_TWIN;
}

/* A newcomer, while there are connections to another life of the member. */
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
		/* connected again, it proves that it lives */
		if (outgoing != NULL && (incoming == NULL || now > incoming->heard_at + LINK_IDLE_US))
			outgoing->broken = true;
		return PGQ_VERDICT_OBSOLETE;
	}
	if (outgoing != NULL && outgoing->opened_at > boot->rival_since)
		return reject_duplicate(boot, nonce, from, now);
	if (incoming != NULL && incoming->heard_at > boot->rival_since + IN_FLIGHT_GRACE_US)
	{
		/* a burst of old frames comes once */
		if (boot->rival_doubted)
			return reject_duplicate(boot, nonce, from, now);
		boot->rival_doubted = true;
		boot->rival_since = now;
	}
	return now < boot->rival_since + SILENCE_TIMEOUT_US ? PGQ_VERDICT_OBSOLETE : PGQ_VERDICT_ACCEPTED;
}

PgqVerdict
pgq_duplicate_id_check(const PgqIdentity *identity, const PgqSocket *sock, const char *from, uint64 now)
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
		return PGQ_VERDICT_OBSOLETE;	/* this server stood still, and its sender is gone */
	return nonce == boot->previous ? reject_duplicate(boot, nonce, from, now) :
		check_new_incarnation(boot, nonce, from, now);
}

bool
pgq_transport_has_duplicate_id(QuorumNodeId id)
{
	const PgqBoot *boot = pgq_boot_find(id);
	uint64		at = id == pgq_transport->identity.node_id ? pgq_transport->refused_as_twin :
		boot != NULL ? boot->twin_at : 0;

	return at != 0 && pgq_now_mono() < at + DUPLICATE_REPORT_TTL_US;
}
