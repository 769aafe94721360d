/*
 * transport.h
 *	  Authenticated frames between the nodes of a cluster, over the quorum port.
 *
 * One connection from this node to each peer, for what this node says; what the
 * peer says comes in on the connection it made.  Nothing here ever blocks, and
 * nothing here knows what a message means.
 */
#ifndef PGQ_TRANSPORT_H
#define PGQ_TRANSPORT_H

#include "core/quorum_message.h"
#include "host.h"
#include "secret_keys.h"

/* Steps in the rotation of the cluster secret and the replication role's password, in order. */
typedef enum PgqRotationStep
{
	PGQ_ROTATION_NONE,
	PGQ_ROTATION_NEW_ACCEPTED,	/* old credentials in use, new ones also accepted */
	PGQ_ROTATION_NEW_IN_USE,	/* new credentials in use, old ones still accepted */
	PGQ_ROTATION_OLD_REVOKED	/* only the new credentials are accepted */
} PgqRotationStep;

/* A new secret on its way from the leader to a node (transport_delivery.c). */
typedef struct PgqDelivery
{
	uint64		request;
	PgqRotationStep step;		/* the step that the rotation has reached */
	char		line[PGQ_SECRET_LINE_SIZE];	/* the secret; a witness receives its key instead */
} PgqDelivery;

/* A node's answer to a delivery. */
typedef struct PgqReceipt
{
	uint64		request;
	PgqRotationStep step;		/* the step that the node has loaded */
	bool		stored;			/* the node has accepted the delivery */
} PgqReceipt;

/* What happens on the wire, in the order it happens.  Called from pgq_transport_wait. */
typedef struct PgqTransportHandler
{
	void		(*message) (const QuorumMessage *message);
	void		(*connected) (QuorumNodeId peer);	/* our connection to peer is authenticated */
	void		(*incarnation) (QuorumNodeId peer, uint64 boot_nonce);	/* that answers now */

	/*
	 * QUORUM_EVENT_PEER_LOST: a connection from or to peer broke.
	 * QUORUM_EVENT_PEER_RESTARTED: peer said hello with another boot nonce.
	 * QUORUM_EVENT_PEER_DEAD: both ports refused a probe.
	 */
	void		(*event) (QuorumEventType type, QuorumNodeId peer);

	/* peer says that this node has left; set_id: of the set that tells it, 0 = not told */
	void		(*disowned) (QuorumNodeId peer, QuorumSetId set_id);

	/* a member with data has sent a new secret; the result becomes PgqReceipt.stored */
	bool		(*delivery) (QuorumNodeId peer, const PgqDelivery *delivery);
	void		(*receipt) (QuorumNodeId peer, const PgqReceipt *receipt);
} PgqTransportHandler;

typedef struct PgqIdentity
{
	bool		member;			/* false: only INVITE is accepted and nobody is dialled */
	QuorumNodeId node_id;
	uint8		cluster_id[QUORUM_UUID_SIZE];
	uint8		uuid[QUORUM_UUID_SIZE];
	uint64		system_identifier;
	uint64		boot_nonce;
} PgqIdentity;

/* A member's, but for the boot nonce, which is of the program. */
extern void pgq_identity_set(PgqIdentity *identity, const QuorumHardState *hard);

/*
 * Listen and get ready.  False and a report when the secret file cannot be used or
 * the address cannot be bound.  secret: up to two accepted secrets, the first is used
 * for what we send.  witness: this node has no data, and uses only the witness key.
 */
extern bool pgq_transport_start(const PgqIdentity *identity, const char *host, uint16 port,
								const char *secret_file, bool witness,
								const PgqTransportHandler *handler, PgqReport *why);

/* Read the secrets anew; false: the old ones stay. */
extern bool pgq_transport_reload_secret(const char *secret_file, PgqReport *why);

struct PgqSecrets;
extern const struct PgqSecrets *pgq_transport_secrets(void);

/* Stands for the secret that connections are made with from now on. */
extern uint64 pgq_transport_secret_fingerprint(void);

/* Would this node accept what is made with that one?  0 = not known: no reason to doubt it. */
extern bool pgq_transport_accepts_fingerprint(uint64 mark);

extern uint64 pgq_secret_line_fingerprint(const char *line);
extern PgqRotationStep pgq_transport_rotation_step(const char *line);
extern void pgq_transport_require_tls(QuorumNodeId id);
extern void pgq_transport_deliver(QuorumNodeId id, const PgqDelivery *delivery);

/* Identity or member set changed: dial the new ones, drop those that are gone. */
extern void pgq_transport_set_members(const PgqIdentity *identity, const QuorumMemberSet *members);

/* Queue a message for message->to.  Dropped when there is no connection or the peer is slow. */
extern void pgq_transport_send(const QuorumMessage *message);

/*
 * This member is not the node that was invited under this id: whoever looks for that one here
 * is told so from now on.
 */
extern void pgq_transport_decline(QuorumNodeId invited);

/* Write out what is queued as far as the sockets take it, now (used before exit). */
extern void pgq_transport_flush(void);

/* What the host of a peer resolves to, "address,address"; how many, 0 = not known. */
extern int	pgq_transport_addresses(QuorumNodeId peer, char *text, size_t size);

extern uint32 pgq_transport_route_changes(QuorumNodeId id);
extern bool pgq_transport_peer_cannot_connect(QuorumNodeId id, bool heard);

/* For some seconds it has answered, and not known the secret of this node. */
extern bool pgq_transport_is_stranger(QuorumNodeId peer);

extern QuorumRelease pgq_transport_peer_release(QuorumNodeId id);

/* For some seconds two servers have said that they are this member, or this node is one of them. */
extern bool pgq_transport_saw_duplicate_id_recently(QuorumNodeId id);

/* Try both ports of a peer with fresh connections; dead() is called if both refuse. */
extern void pgq_transport_probe(QuorumNodeId peer);

#define PGQ_WAIT_WOKEN		1	/* by the latch of the worker, or a signal */
#define PGQ_WAIT_ORPHANED	2	/* the postmaster is gone */

/*
 * Wait until a socket, whoever wakes this process, or the deadline (mono clock, as
 * pgq_now_mono; PG_INT64_MAX = none) and handle what came in on sockets.  Returns
 * PGQ_WAIT_* bits as seen.
 */
extern int	pgq_transport_wait(QuorumTime deadline);

extern void pgq_transport_stop(void);

#endif							/* PGQ_TRANSPORT_H */
