/*
 * transport_delivery.c
 *	  Frames that carry a new cluster secret to a node, and its answer.
 *
 * The WAL ends up in archives, so a format 2 secret never enters it.  The leader instead sends the
 * secret to each server, and only the witness key to each witness.  A delivery travels only inside
 * TLS, whose forward secrecy hides it from a passive holder of the old secret.  The receiver
 * answers on its own connection with a receipt, which is not secret.
 *
 *	  delivery	request u64, step u8, the line for the secret file
 *	  receipt	request u64, step u8, stored u8
 *
 * The request is opaque to the receiver.  Either frame may be lost, so the leader repeats the
 * delivery until it has a receipt.  This code runs in the process that owns the quorum port.
 */
#include "transport_delivery.h"

#include "transport_log.h"

#define REQUEST_SIZE	sizeof(uint64)
#define HEADER_SIZE		(REQUEST_SIZE + 1)
#define RECEIPT_SIZE	(HEADER_SIZE + 1)

static void
write_header(uint8 *payload, uint64 request, PgqRotationStep step)
{
	for (size_t i = 0; i < REQUEST_SIZE; i++)
		payload[i] = (uint8) (request >> (8 * i));
	payload[REQUEST_SIZE] = (uint8) step;
}

static uint64
read_request(const uint8 *payload)
{
	uint64		request = 0;

	for (size_t i = 0; i < REQUEST_SIZE; i++)
		request |= (uint64) payload[i] << (8 * i);
	return request;
}

/*
 * Return the fingerprint of a format 2 secret or its witness key; both have the same one.  It
 * reveals nothing about the secret.
 */
uint64
pgq_secret_line_fingerprint(const char *line)
{
	PgqSecrets	secrets = {.lines = 1, .count = 1};
	uint64		fingerprint;

	Assert(strlen(line) < PGQ_SECRET_LINE_SIZE);
	secrets.item[0].size = strlen(line);
	memcpy(secrets.item[0].bytes, line, secrets.item[0].size);
	fingerprint = pgq_secret_mark(&secrets, 0);
	explicit_bzero(&secrets.item[0], sizeof(secrets.item[0]));
	return fingerprint;
}

/* Return the step that the loaded secrets have reached in a rotation to the given line. */
PgqRotationStep
pgq_transport_rotation_step(const char *line)
{
	uint64		fingerprint = pgq_secret_line_fingerprint(line);

	if (!pgq_transport_accepts_fingerprint(fingerprint))
		return PGQ_ROTATION_NONE;
	if (pgq_transport_secret_fingerprint() != fingerprint)
		return PGQ_ROTATION_NEW_ACCEPTED;
	return pgq_transport->secrets.lines > 1 ? PGQ_ROTATION_NEW_IN_USE : PGQ_ROTATION_OLD_REVOKED;
}

/*
 * Reconnect to a peer with TLS if our connection is in clear text.  With a format 1 secret, only
 * the next connection uses TLS, so a peer that refuses TLS is reachable again after it fails.
 */
void
pgq_transport_require_tls(QuorumNodeId id)
{
	PgqPeer    *peer = pgq_peer_find(id);

	if (peer == NULL || peer->link.tls.ssl != NULL)
		return;
	if (pgq_usual_key_for_peer(peer) == PGQ_TLS_KEY_NONE)
		peer->next_key = PGQ_TLS_KEY_MIGRATION;
	if (peer->link.phase == PGQ_LINK_UP || peer->link.phase == PGQ_LINK_WELCOME)
		peer->link.broken = true;
}

/*
 * Send a format 2 secret to a peer, or only its witness key if the peer is a witness.  Does nothing
 * unless we have a TLS connection to the peer.
 */
void
pgq_transport_deliver(QuorumNodeId id, const PgqDelivery *delivery)
{
	PgqPeer    *peer = pgq_peer_find(id);
	uint8		payload[HEADER_SIZE + PGQ_SECRET_LINE_SIZE];
	char	   *line = (char *) payload + HEADER_SIZE;

	if (peer == NULL || peer->link.tls.ssl == NULL)
		return;
	write_header(payload, delivery->request, delivery->step);
	if (!pgq_peer_is_witness(peer) && peer->link.tls.key.kind != PGQ_TLS_KEY_WITNESS)
		strlcpy(line, delivery->line, PGQ_SECRET_LINE_SIZE);
	else if (!pgq_secret_witness_line(line, delivery->line, strlen(delivery->line)))
		return;
	pgq_peer_send_frame(peer, PGQ_FRAME_DELIVERY, payload, HEADER_SIZE + strlen(line));
	explicit_bzero(payload, sizeof(payload));
}

/*
 * Return true if a delivery may come over this link.  It must be inside TLS and from a member with
 * data.  The handshake lets only a witness use the witness key towards a server.
 */
static bool
may_deliver(const PgqLink *link)
{
	return link->tls.ssl != NULL && !pgq_peer_is_witness(pgq_peer_find(link->who.node_id));
}

static bool
handle_delivery(const PgqLink *link, const uint8 *payload, size_t size)
{
	QuorumNodeId from = link->who.node_id;
	PgqDelivery delivery = {read_request(payload), (PgqRotationStep) payload[REQUEST_SIZE], ""};
	uint8		receipt[RECEIPT_SIZE];

	if (!may_deliver(link) ||
		pgq_secret_format(payload + HEADER_SIZE, size - HEADER_SIZE) !=
		(pgq_transport->witness ? PGQ_SECRET_WITNESS_KEY : PGQ_SECRET_FORMAT_2))
		return false;
	memcpy(delivery.line, payload + HEADER_SIZE, size - HEADER_SIZE);
	pgq_transport->called = true;
	receipt[HEADER_SIZE] = pgq_transport->handler.delivery(from, &delivery);
	write_header(receipt, delivery.request, pgq_transport_rotation_step(delivery.line));
	explicit_bzero(&delivery, sizeof(delivery));
	pgq_peer_send_frame(pgq_peer_find(from), PGQ_FRAME_RECEIPT, receipt, sizeof(receipt));
	return true;
}

static bool
handle_receipt(const PgqLink *link, const uint8 *payload, size_t size)
{
	PgqReceipt	receipt;

	if (size != RECEIPT_SIZE)
		return false;
	receipt.request = read_request(payload);
	receipt.step = (PgqRotationStep) payload[REQUEST_SIZE];
	receipt.stored = payload[HEADER_SIZE] != 0;
	pgq_transport->called = true;
	pgq_transport->handler.receipt(link->who.node_id, &receipt);
	return true;
}

/*
 * Handle the payload of an authenticated delivery or receipt.  Frames from nodes outside our member
 * set are ignored.  Returns false, after logging, if the frame is malformed or not allowed on this
 * link; the caller must then close the link.
 */
bool
pgq_delivery_handle_frame(const PgqLink *link, PgqFrameType type, const uint8 *payload, size_t size)
{
	if (!pgq_transport->identity.member || !link->who.member || pgq_is_invitation(link) ||
		pgq_peer_find(link->who.node_id) == NULL)
		return true;
	if (size >= HEADER_SIZE && payload[REQUEST_SIZE] <= PGQ_ROTATION_OLD_REVOKED &&
		(type == PGQ_FRAME_DELIVERY ? handle_delivery : handle_receipt) (link, payload, size))
		return true;
	pgq_host_count(PGQ_COUNT_REJECTED_GARBAGE);
	pgq_log(PGQ_LOG_GARBAGE,
			"closed the connection to the member with ID %u: invalid message during a secret rotation",
			link->who.node_id);
	return false;
}
