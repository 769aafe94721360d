/*
 * transport_accept.c
 *	  Who may connect to the quorum port, before anything has been said.
 *
 * It bounds how many can wait here and for what they cost; what they say is looked at
 * in transport_handshake.c.  It also follows the name by which they look for this node.
 */
#include "transport_accept.h"

#include "transport_handshake.h"
#include "transport_log.h"

static int
count_strangers_from(const struct sockaddr_storage *host)
{
	int			count = 0;

	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
		count += pgq_transport->in[i].phase == PGQ_LINK_HELLO &&
			pgq_address_equal(&pgq_transport->in[i].from, host);
	return count;
}

/*
 * A slot for one more connection.  Those who have not said Hello may not take all of
 * them: the oldest stranger of the host with the most of them goes first, so that one
 * host keeps no member of another out.  NULL = full of authenticated ones.
 */
static PgqLink *
find_incoming_slot(void)
{
	PgqLink    *empty = NULL;
	PgqLink    *goes = NULL;
	int			strangers = 0;
	int			crowd = 0;

	for (int i = 0; i < PGQ_MAX_INCOMING; i++)
	{
		PgqLink    *link = &pgq_transport->in[i];
		int			of_host;

		if (link->phase == PGQ_LINK_CLOSED)
			empty = link;
		if (link->phase != PGQ_LINK_HELLO)
			continue;
		strangers++;
		of_host = count_strangers_from(&link->from);
		if (of_host > crowd || (of_host == crowd && link->opened_at < goes->opened_at))
		{
			crowd = of_host;
			goes = link;
		}
	}
	if (empty != NULL && strangers < PGQ_MAX_STRANGERS)
		return empty;
	pgq_log(PGQ_LOG_CROWD, "too many connections to the quorum port");
	if (goes != NULL)
		pgq_link_close(goes);
	return goes;
}

static void
accept_one(PgqSocket *listener, uint64 now, int *error)
{
	PgqSocket	fresh = {.fd = PGINVALID_SOCKET,.pos = -1};
	struct sockaddr_storage from;
	PgqLink    *link;

	*error = pgq_socket_accept(listener, &fresh, &from);
	if (*error != 0)
		return;
	link = find_incoming_slot();
	if (link == NULL)
	{
		pgq_socket_close(&fresh);
		return;
	}
	link->sock.fd = fresh.fd;
	link->sock.fresh = true;
	pgq_link_open(link, PGQ_LINK_HELLO, now, now + PGQ_HANDSHAKE_US);
	link->from = from;
	pgq_address_text(&from, link->from_text, sizeof(link->from_text));
	if (!pgq_send_challenge(link, now))
		pgq_link_close(link);
}

static void
pause_accepting(int error, uint64 now)
{
	pgq_transport->accept_at = now + PGQ_ACCEPT_PAUSE_US;
	for (int i = 0; i < PGQ_MAX_LISTENERS; i++)
		pgq_transport->listener[i].wanted = 0;
	errno = error;
	pgq_log(PGQ_LOG_SOCKET, "could not accept a connection to the quorum port: %m");
}

void
pgq_accept_ready(PgqSocket *listener, uint64 now)
{
	for (int i = 0; i < PGQ_MAX_STRANGERS; i++)
	{
		int			error;

		accept_one(listener, now, &error);
		if (error == EAGAIN || error == EWOULDBLOCK)
			return;
		if (error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM)
		{
			pause_accepting(error, now);
			return;
		}
		/* anything else is about this one connection */
	}
}

/* ---- the own name ------------------------------------------------------- */

/* Some member has no connection to this node: it is away, or looks for this node elsewhere. */
static bool
is_missed(void)
{
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		QuorumNodeId id = pgq_transport->peers[i].member.id;

		if (id != QUORUM_NO_NODE && !pgq_peer_has_incoming(id))
			return true;
	}
	return false;
}

/* When all are taken, one goes to which the name does not lead any more. */
static PgqSocket *
find_listener(void)
{
	const PgqAddress *own = &pgq_transport->own;
	PgqSocket  *goes = NULL;

	for (int i = 0; i < PGQ_MAX_LISTENERS; i++)
	{
		PgqSocket  *listener = &pgq_transport->listener[i];
		struct sockaddr_storage at = {0};
		socklen_t	size = sizeof(at);
		bool		wanted = false;

		if (listener->fd == PGINVALID_SOCKET)
			return listener;
		(void) getsockname(listener->fd, (struct sockaddr *) &at, &size);
		for (int j = 0; j < own->count; j++)
			wanted = wanted || pgq_address_equal(&at, &own->at[j]);
		if (!wanted)
			goes = listener;
	}
	return goes;
}

/* H278.  Where the name led before somebody may still look, so nothing is closed without need. */
static void
follow_own_name(uint64 now)
{
	PgqAddress *own = &pgq_transport->own;

	if (now < pgq_transport->own_at || own->numeric || strcmp(own->host, "*") == 0)
		return;
	pgq_transport->own_at = now + PGQ_OWN_NAME_US;
	if (!is_missed())
		return;
	(void) pgq_address_refresh(own, now);
	for (int i = 0; i < own->count; i++)
	{
		PgqSocket	fresh;
		PgqSocket  *listener;
		char		text[PGQ_ADDRESS_TEXT];

		if (!pgq_socket_listen_at(&fresh, own, i, pgq_transport->port))
			continue;
		listener = find_listener();
		Assert(listener != NULL);	/* none of them has this address */
		pgq_socket_close(listener);
		listener->fd = fresh.fd;
		listener->fresh = true;
		listener->wanted = PGQ_READABLE;
		pgq_address_text(&own->at[i], text, sizeof(text));
		pgq_say("host \"%s\" in the address of this member now resolves to %s: also listening on that address", own->host, text);
	}
}

/* ------------------------------------------------------------------------- */

void
pgq_accept_due(uint64 now)
{
	follow_own_name(now);
	if (pgq_transport->accept_at == 0 || now < pgq_transport->accept_at)
		return;
	pgq_transport->accept_at = 0;
	for (int i = 0; i < PGQ_MAX_LISTENERS; i++)
		pgq_transport->listener[i].wanted = PGQ_READABLE;
}
