/*
 * transport_probe.c
 *	  Proof that a peer is dead: both its ports refuse a fresh connection.
 *
 * One refused port is no proof: the worker may be gone while backends live, or the
 * other way round.  Silence is none either, nor is a refusal at an address that has not led
 * to the node itself: a name may lead to another host, or to one address of several where the
 * node does not listen.  Nor is one at the fallback address, where PostgreSQL need not listen.
 * What follows from the proof is decided elsewhere.
 */
#include "transport_probe.h"

void
pgq_probe_cancel(PgqPeer *peer)
{
	for (int i = 0; i < 2; i++)
	{
		pgq_socket_close(&peer->probe.sock[i]);
		peer->probe.outcome[i] = PGQ_PROBE_IDLE;
	}
}

static PgqProbeOutcome
outcome_of(int error)
{
	if (error == EINPROGRESS)
		return PGQ_PROBE_WAITING;
	return error == ECONNREFUSED ? PGQ_PROBE_REFUSED : PGQ_PROBE_NO_PROOF;
}

static PgqProbeOutcome
start_one(PgqPeer *peer, PgqSocket *sock, uint16 port)
{
	int			error;

	if (port == 0 || !pgq_address_is_confirmed(&peer->address))
		return PGQ_PROBE_NO_PROOF;
	error = pgq_socket_connect(sock, &peer->address, peer->address.proven, port);
	return outcome_of(error == 0 ? EINPROGRESS : error);
}

void
pgq_probe_start(PgqPeer *peer, uint64 now)
{
	PgqProbe   *probe = &peer->probe;

	if (probe->outcome[0] != PGQ_PROBE_IDLE)
		return;
	probe->deadline = now + PGQ_PROBE_US;
	probe->outcome[0] = start_one(peer, &probe->sock[0], peer->member.quorum_port);
	probe->outcome[1] = start_one(peer, &probe->sock[1], peer->member.pg_port);
}

void
pgq_probe_ready(PgqPeer *peer, PgqSocket *sock)
{
	PgqProbe   *probe = &peer->probe;
	int			i = sock == &probe->sock[0] ? 0 : 1;

	Assert(probe->outcome[i] == PGQ_PROBE_WAITING);
	probe->outcome[i] = outcome_of(pgq_socket_connect_result(sock));
	if (probe->outcome[i] != PGQ_PROBE_WAITING)
		pgq_socket_close(sock);
}

bool
pgq_probe_is_over(PgqPeer *peer, uint64 now, bool *dead)
{
	PgqProbe   *probe = &peer->probe;
	bool		waiting = probe->outcome[0] == PGQ_PROBE_WAITING ||
		probe->outcome[1] == PGQ_PROBE_WAITING;
	bool		disproved = probe->outcome[0] == PGQ_PROBE_NO_PROOF ||
		probe->outcome[1] == PGQ_PROBE_NO_PROOF;

	if (probe->outcome[0] == PGQ_PROBE_IDLE ||
		(waiting && !disproved && now < probe->deadline))
		return false;
	*dead = probe->outcome[0] == PGQ_PROBE_REFUSED && probe->outcome[1] == PGQ_PROBE_REFUSED;
	pgq_probe_cancel(peer);
	return true;
}

/* A probe that is decided wants to be told now. */
uint64
pgq_probe_deadline(void)
{
	uint64		next = PG_UINT64_MAX;

	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		PgqProbe   *probe = &pgq_transport->peers[i].probe;

		if (probe->outcome[0] == PGQ_PROBE_IDLE)
			continue;
		if (probe->outcome[0] == PGQ_PROBE_WAITING || probe->outcome[1] == PGQ_PROBE_WAITING)
			next = Min(next, probe->deadline);
		else
			next = 0;
	}
	return next;
}
