/*
 * transport_frame.h
 *	  The bytes of the quorum port: handshake messages, frames, and their MACs.
 *
 * Integers are little-endian.  After the acceptor's Challenge and the dialler's
 * Hello, the acceptor answers with a Welcome; from then on the dialler sends frames:
 *
 *	  Challenge  magic[8] version u8, nonce[32]
 *	  Hello		 magic[8] version u8, flags u8 (1 member, 2 invite, 4 later set), target u32,
 *				 identity, nonce[32], mac[32]
 *	  Welcome	 magic[8] version u8, flags u8 (1 member), verdict u8, identity, mac[32]
 *				 To a member that was removed: no flag, in place of the uuid zeros, and of the
 *				 boot_nonce the term and the version of the member set that lacks it, u32 each
 *	  identity	 cluster_id[16] system_identifier u64, node_id u32, uuid[16], boot_nonce u64
 *	  frame		 length u32 (of all that follows), version u8, type u8, counter u64,
 *				 payload, mac[32]
 *
 * Every mac is HMAC-SHA256.  Hello and Welcome: keyed by the secret, over a label, the
 * acceptor's nonce, the dialler's nonce and all bytes before the mac.  Frames: keyed by
 * HMAC(secret, label, both nonces, dialler's id, target id), over all bytes before the mac.
 *
 * The second half of the dialler's nonce is a mark, which releases up to 1.2 take for random.  It
 * is made with a key that is made of the secret (transport_secrets.c).  Who is recognised by it
 * alone is told by a Welcome under that key that it was removed, and nothing else.
 *
 * With a format 2 secret, all that follows the Challenge is inside TLS (transport_tls.c), and a key
 * derived from the pre-shared key takes the place of the secret.
 */
#ifndef PGQ_TRANSPORT_FRAME_H
#define PGQ_TRANSPORT_FRAME_H

#include "core/quorum_message.h"
#include "secret_file.h"
#include "transport.h"

#define PGQ_WIRE_VERSION	1

#define PGQ_MAC_SIZE		32
#define PGQ_NONCE_SIZE		32
#define PGQ_MARK_SIZE		16
#define PGQ_MARK_AT			(PGQ_NONCE_SIZE - PGQ_MARK_SIZE)
#define PGQ_MAGIC_SIZE		8
#define PGQ_IDENTITY_SIZE	(2 * QUORUM_UUID_SIZE + 8 + 4 + 8)

#define PGQ_CHALLENGE_SIZE	(PGQ_MAGIC_SIZE + 1 + PGQ_NONCE_SIZE)
#define PGQ_HELLO_SIZE		(PGQ_MAGIC_SIZE + 2 + 4 + PGQ_IDENTITY_SIZE + \
							 PGQ_NONCE_SIZE + PGQ_MAC_SIZE)
#define PGQ_WELCOME_SIZE	(PGQ_MAGIC_SIZE + 3 + PGQ_IDENTITY_SIZE + PGQ_MAC_SIZE)

#define PGQ_FRAME_HEADER	(4 + 1 + 1 + 8)
#define PGQ_FRAME_MIN		(PGQ_FRAME_HEADER + PGQ_MAC_SIZE)
#define PGQ_FRAME_MAX		(PGQ_FRAME_MIN + QUORUM_ENCODED_MAX)

/* Releases up to 1.3 know only messages, and close the connection on any other type. */
typedef enum PgqFrameType
{
	PGQ_FRAME_MESSAGE = 1,
	PGQ_FRAME_DELIVERY,			/* see transport_delivery.c */
	PGQ_FRAME_RECEIPT
} PgqFrameType;

/* Both nonces of a connection. */
typedef struct PgqNonces
{
	uint8		acceptor[PGQ_NONCE_SIZE];
	uint8		dialler[PGQ_NONCE_SIZE];
} PgqNonces;

/* What an acceptor thinks of a Hello. */
typedef enum PgqVerdict
{
	PGQ_VERDICT_ACCEPTED = 0,
	PGQ_VERDICT_OTHER_CLUSTER,
	PGQ_VERDICT_OTHER_SYSTEM,
	PGQ_VERDICT_OTHER_INCARNATION,	/* same node id, other uuid than in the member set */
	PGQ_VERDICT_OTHER_NODE,		/* not the node the dialler looked for */
	PGQ_VERDICT_SAME_NODE,		/* dialler claims the acceptor's own id */
	PGQ_VERDICT_NO_MEMBER,		/* dialler is neither a member nor invited */
	PGQ_VERDICT_OBSOLETE,		/* an earlier incarnation than the one already heard */
	PGQ_VERDICT_TWIN			/* another server with its identity runs; 1.2 does not say so */
} PgqVerdict;

typedef struct PgqHello
{
	bool		invite;			/* dialler expects to find a server that shall join */
	bool		later_set;		/* dialler was rejected, and offers a set of a later term (M14) */
	QuorumNodeId target;		/* node the dialler wants to reach */
	PgqIdentity who;
} PgqHello;

typedef struct PgqWelcome
{
	PgqVerdict	verdict;
	PgqIdentity who;
} PgqWelcome;

typedef enum PgqFrameCheck
{
	PGQ_FRAME_GOOD,
	PGQ_FRAME_FORGED,			/* MAC or counter */
	PGQ_FRAME_GARBAGE			/* version or type */
} PgqFrameCheck;

/* One context for all MACs of this process. */
extern bool pgq_frame_start(PgqReport *why);
extern void pgq_frame_stop(void);

/*
 * Why what the other end has said so far begins no message of a handshake, as a clause about "it";
 * NULL = it may begin one.  Good until the next call.
 */
extern const char *pgq_head_misfit(const uint8 *bytes, size_t size);

/* Writers return false when no MAC could be made; readers look at the form only. */
extern void pgq_challenge_write(uint8 *bytes, const PgqNonces *nonces);
extern bool pgq_challenge_read(const uint8 *bytes, PgqNonces *nonces);

extern bool pgq_hello_write(uint8 *bytes, const PgqHello *hello, const PgqNonces *nonces,
							const PgqSecrets *secrets);
extern bool pgq_hello_read(const uint8 *bytes, PgqHello *hello, PgqNonces *nonces);

/* Index of the secret the Hello was made with; -1 = none of them. */
extern int	pgq_hello_verify(const uint8 *bytes, const PgqNonces *nonces,
							 const PgqSecrets *secrets);

/* keys: those of transport_secrets.c, first that of the secret in use.  Before the session key. */
extern bool pgq_hello_mark(PgqNonces *nonces, const PgqHello *hello, const PgqSecrets *keys);

/* Index of the key with which it was marked; -1 = none of them. */
extern int	pgq_hello_find_mark(const PgqHello *hello, const PgqNonces *nonces,
								const PgqSecrets *keys);

extern bool pgq_welcome_write(uint8 *bytes, const PgqWelcome *welcome, const PgqNonces *nonces,
							  const PgqSecrets *secrets, int secret);
extern bool pgq_welcome_read(const uint8 *bytes, PgqWelcome *welcome);
extern bool pgq_welcome_verify(const uint8 *bytes, const PgqNonces *nonces,
							   const PgqSecrets *secrets, int secret);

extern bool pgq_session_key(uint8 *key, const PgqNonces *nonces, QuorumNodeId dialler,
							QuorumNodeId target, const PgqSecrets *secrets, int secret);

/*
 * What a member proves when it asks a leader for its log: which incarnation of which node
 * asks which incarnation of which other one, and for which time.
 */
typedef struct PgqStreamClaim
{
	uint64		system_identifier;
	QuorumNodeId from;
	QuorumNodeId to;
	uint64		from_boot;
	uint64		to_boot;
	uint64		count;			/* proofs made by this incarnation of the node, this one included */
	bool		owner;			/* not for a stream: a superuser there is one here */
} PgqStreamClaim;

extern bool pgq_stream_mac(uint8 *mac, const PgqStreamClaim *claim, const PgqSecrets *secrets,
						   int secret);

/* Stands for a secret, and tells nothing of it; never 0. */
extern uint64 pgq_secret_mark(const PgqSecrets *secrets, int secret);

/* By which a secret is recognised when it is not in force any more. */
extern bool pgq_former_key(uint8 *key, const PgqSecrets *secrets, int secret);

/* Was mac made with one of the secrets? */
extern bool pgq_stream_verify(const uint8 *mac, const PgqStreamClaim *claim,
							  const PgqSecrets *secrets);

/* Whole size of the frame that starts with these four bytes; 0 = no frame does. */
extern size_t pgq_frame_size(const uint8 *bytes);

/*
 * Turn the payload that stands at bytes + PGQ_FRAME_HEADER into a frame; returns its
 * size, 0 when no MAC could be made.
 */
extern size_t pgq_frame_seal(uint8 *bytes, PgqFrameType type, size_t payload_size, uint64 counter,
							 const uint8 *key);
extern PgqFrameType pgq_frame_type(const uint8 *bytes);
extern PgqFrameCheck pgq_frame_check(const uint8 *bytes, size_t size, uint64 counter,
									 const uint8 *key);

#endif							/* PGQ_TRANSPORT_FRAME_H */
