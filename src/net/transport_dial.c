/*
 * transport_dial.c
 *	  Our connections to the peers, until they are authenticated.
 *
 * When to try again: after 20 ms, doubling up to a second, with jitter so that nodes do
 * not keep step; at once when the peer shows that it is alive.  Accepting connections
 * and what is said on an authenticated one are in transport.c, probes in transport_probe.c.
 */
#include "transport_dial.h"

#include "common/pg_prng.h"
#include "transport_handshake.h"

static void
schedule(PgqPeer *peer, uint64 now)
{
	double		jitter = 0.75 + 0.5 * pg_prng_double(&pg_global_prng_state);

	peer->backoff = Max(peer->backoff, PGQ_BACKOFF_MIN_US);
	peer->dial_at = now + (uint64) (jitter * peer->backoff);
	peer->backoff = Min(2 * peer->backoff, PGQ_BACKOFF_MAX_US);
}

/* A link that never lasts must not be made again and again without a pause. */
void
pgq_dial_again(PgqPeer *peer, uint64 now)
{
	if (now - peer->link.opened_at > PGQ_BACKOFF_MAX_US)
		peer->backoff = PGQ_BACKOFF_MIN_US;
	schedule(peer, now);
}

/*
 * A peer that starts later than this node, or restarts, is nothing to complain about;
 * one that stays away is, once.
 */
static void
dial_failed(PgqPeer *peer, const char *why, uint64 now)
{
	pgq_link_close(&peer->link);

	/* The fallback address is worth trying only while the peer is known to be running. */
	if (!peer->asked_to_retry)
		pgq_address_rotate(&peer->address, pgq_peer_has_incoming(peer->member.id));
	peer->asked_to_retry = false;
	schedule(peer, now);
	if (peer->failing_since == 0)
		peer->failing_since = now;
	else if (!peer->complained && now >= peer->failing_since + PGQ_COMPLAIN_US)
	{
		peer->complained = true;
		pgq_say("quorum: could not reach member \"%s\" (%u) at host \"%s\", port %u: %s",
				peer->member.name, peer->member.id, peer->member.host,
				peer->member.quorum_port, why);
	}
}

/* Nobody is there to say which secret it has. */
static void
dial_unanswered(PgqPeer *peer, const char *why, uint64 now)
{
	peer->stranger = false;
	dial_failed(peer, why, now);
}

/*
 * Handle a connection that the peer has closed during the handshake.
 *
 * If the peer has refused our TLS key, it may have removed this node and replaced the secret since
 * (rule M8).  It can tell us so only inside TLS, so make the next attempt with the retired key.
 */
static void
dial_refused(PgqPeer *peer, uint64 now)
{
	const PgqTls *tls = &peer->link.tls;

	if (tls->failed && pgq_transport->identity.member &&
		(tls->key.kind == PGQ_TLS_KEY_MEMBER || tls->key.kind == PGQ_TLS_KEY_WITNESS))
		peer->next_key = PGQ_TLS_KEY_RETIRED;
	peer->stranger = peer->link.phase == PGQ_LINK_WELCOME;
	dial_failed(peer, peer->stranger ? "it closed the connection; the secrets may differ" :
				"it closed the connection", now);
}

static void
dial(PgqPeer *peer, uint64 now)
{
	const PgqAddress *address = &peer->address;
	uint64		timeout = address->fallback_untried && address->current < address->resolved &&
		pgq_peer_has_incoming(peer->member.id) ? PGQ_CONNECT_SHORT_US : PGQ_CONNECT_US;
	int			error;

	if (address->count == 0)
	{
		dial_unanswered(peer, "its host name has not been resolved", now);
		return;
	}
	if (peer->remote.ss_family == AF_UNSPEC)
		peer->remote = address->at[address->current];
	error = pgq_socket_connect(&peer->link.sock, address, address->current,
							   peer->member.quorum_port);
	if (error != 0)
		dial_unanswered(peer, strerror(error), now);
	else
		pgq_link_open(&peer->link, PGQ_LINK_CONNECTING, now, now + timeout);
}

/* Return true unless we are connected to the peer at an address of its host name. */
static bool
needs_lookups(const PgqPeer *peer)
{
	return peer->member.id != QUORUM_NO_NODE &&
		(peer->link.phase != PGQ_LINK_UP || !pgq_address_is_confirmed(&peer->address));
}

void
pgq_dial_due(uint64 now)
{
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		PgqPeer    *peer = &pgq_transport->peers[i];

		/* Do not wait for an attempt at the old address, which may drop all packets. */
		if (needs_lookups(peer) && pgq_address_refresh(&peer->address, now) &&
			peer->link.phase != PGQ_LINK_UP)
		{
			pgq_link_close(&peer->link);
			pgq_peer_dial_now(peer, now);
		}
		if (peer->member.id == QUORUM_NO_NODE || peer->link.phase == PGQ_LINK_UP)
			continue;
		if (peer->link.phase == PGQ_LINK_CLOSED)
		{
			if (now >= peer->dial_at)
				dial(peer, now);
		}
		else if (peer->link.tls.failed)
			dial_refused(peer, now);
		else if (peer->link.broken)
			dial_failed(peer, "connection lost during the handshake", now);
		else if (now >= peer->link.deadline)
		{
			if (peer->link.phase != PGQ_LINK_CONNECTING)
				pgq_host_count(PGQ_COUNT_TIMEOUTS);
			dial_unanswered(peer, "no answer", now);
		}
	}
}

uint64
pgq_dial_deadline(void)
{
	uint64		next = PG_UINT64_MAX;

	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		PgqPeer    *peer = &pgq_transport->peers[i];

		if (needs_lookups(peer))
			next = Min(next, peer->address.poll_at);
		if (peer->member.id == QUORUM_NO_NODE || peer->link.phase == PGQ_LINK_UP)
			continue;
		next = Min(next, peer->link.phase == PGQ_LINK_CLOSED ?
				   peer->dial_at : peer->link.deadline);
	}
	return next;
}

void
pgq_dial_alive(PgqPeer *peer, uint64 now)
{
	/* an attempt that has waited for long may be stuck in the kernel's own backoff */
	if (peer->link.phase == PGQ_LINK_CONNECTING &&
		now > peer->link.opened_at + PGQ_BACKOFF_MIN_US)
		pgq_link_close(&peer->link);

	/* an attempt at the previous fallback address must not count for the new one */
	if (peer->address.fallback_untried && peer->address.current == peer->address.resolved &&
		peer->link.phase != PGQ_LINK_UP)
		pgq_link_close(&peer->link);
	if (peer->link.phase == PGQ_LINK_CLOSED)
		pgq_peer_dial_now(peer, now);
}

/* What a whole handshake message has in this phase. */
static size_t
expected_size(PgqLinkPhase phase)
{
	return phase == PGQ_LINK_CHALLENGE ? PGQ_CHALLENGE_SIZE : PGQ_WELCOME_SIZE;
}

static bool
connected(PgqPeer *peer, uint64 now)
{
	int			error = pgq_socket_connect_result(&peer->link.sock);

	if (error == 0)
	{
		peer->link.phase = PGQ_LINK_CHALLENGE;
		peer->link.deadline = now + PGQ_HANDSHAKE_US;
		peer->link.sock.wanted = PGQ_READABLE;
	}
	else if (error != EINPROGRESS)
		dial_unanswered(peer, strerror(error), now);
	return false;
}

/* Record the two ends of the connection that has just been authenticated. */
static void
note_route(PgqPeer *peer)
{
	const struct sockaddr_storage *remote = &peer->address.at[peer->address.current];
	struct sockaddr_storage local = {0};
	socklen_t	size = sizeof(local);

	(void) getsockname(peer->link.sock.fd, (struct sockaddr *) &local, &size);
	if (!pgq_address_equal(&peer->remote, remote))
	{
		char		text[PGQ_ADDRESS_TEXT];

		pgq_address_text(remote, text, sizeof(text));
		pgq_say("quorum: reached member \"%s\" at address %s", peer->member.name, text);
		peer->route_changes++;
	}
	else if (peer->local.ss_family != AF_UNSPEC && !pgq_address_equal(&peer->local, &local))
		peer->route_changes++;
	peer->local = local;
	peer->remote = *remote;
}

bool
pgq_dial_ready(PgqPeer *peer, uint64 now)
{
	PgqLink    *link = &peer->link;
	const char *why;
	bool		good;

	if (link->phase == PGQ_LINK_CONNECTING)
		return connected(peer, now);
	pgq_link_write(link, now);
	if (link->tls.failed || !pgq_link_fill(link))
	{
		dial_refused(peer, now);
		return false;
	}
	peer->stranger = false;
	why = pgq_head_misfit(link->in, link->in_size);
	if (why != NULL)
	{
		dial_failed(peer, why, now);
		return false;
	}
	if (link->in_size < expected_size(link->phase))
		return false;
	why = "the handshake reply could not be created";
	if (link->phase == PGQ_LINK_CHALLENGE)
		good = pgq_answer_challenge(peer, now);
	else
		good = pgq_take_welcome(peer, now, &why);
	if (!good)
	{
		dial_failed(peer, why, now);
		return false;
	}
	pgq_link_consume(link, expected_size(link->phase));
	link->phase = link->phase == PGQ_LINK_CHALLENGE ? PGQ_LINK_WELCOME : PGQ_LINK_UP;
	if (link->phase != PGQ_LINK_UP)
		return false;
	note_route(peer);
	pgq_address_proved(&peer->address, now);
	peer->failing_since = 0;
	peer->complained = false;
	return true;
}
