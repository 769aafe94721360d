/*
 * fuzz_tls.c
 *	  Fuzz target: the quorum port before and inside TLS (src/net/transport_tls.c and its callers).
 *
 * The node under test is a server that accepts a format 2 and a format 1 secret.  Its peer is at
 * the other end of a socket pair.  The input is the peer's role, the node ID that it claims, the
 * number of bytes that one recv() returns (0 = no limit), and what the peer sends.
 *
 * The node must handle a frame only if the peer's key is valid for its claimed ID.  It must accept
 * a new secret (a "delivery") only inside TLS and from a member with data.  An input counts as
 * valid if a delivery or its receipt was handled, or if the node has connected to the peer.
 */
#include "transport_handshake.h"

#include <openssl/ssl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fuzz.h"

#define SELF		1
#define VOTER		2
#define WITNESS		3
#define HEAD_SIZE	3			/* input header: role, node ID, bytes per recv() */
#define TURNS		4000		/* enough iterations for a handshake at one byte each */

#define DIGITS		"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define SECRET		PGQ_SECRET_PREFIX DIGITS
#define OLD_SECRET	"a secret of format 1"

typedef enum Role
{
	/* Roles in which the peer connects, and sends a Hello followed by the input's items. */
	MEMBER_KEY,
	WITNESS_KEY,
	WITNESS_TURNED_VOTER,		/* after the Hello, a member set lists the witness as a voter */
	MIGRATION_KEY,
	RETIRED_KEY,
	UNKNOWN_KEY,
	CLEAR_TEXT,
	/* The peer connects, and sends the input without any handshake. */
	RAW_BYTES,
	/* Roles in which the node connects.  The peer sends the input directly after its Challenge. */
	ACCEPTS_WITH_KEY,
	ACCEPTS_WITH_CERTIFICATE,
	ROLES
} Role;

/* Each input item has a kind byte, a 16-bit length and data.  Kinds 1 to 3 are frame types. */
#define ITEM_INSIDE_TLS		0
#define ITEM_OUTSIDE_TLS	4
#define ITEM_KINDS			5

extern ssize_t __real_recv(int fd, void *buffer, size_t size, int flags);
extern ssize_t __wrap_recv(int fd, void *buffer, size_t size, int flags);
extern int	__wrap_connect(int fd, const struct sockaddr *address, socklen_t size);

static PgqIdentity self;
static PgqLink *node_link;		/* the node's end of the connection */
static PgqSocket peer_socket;
static PgqTls peer_tls;
static Role role;
static QuorumNodeId claimed;
static size_t piece;
static int	handled;

/* ---- Stubs required by src/net ----------------------------------------------- */

uint64
pgq_now_mono(void)
{
	return 1000000;
}

int
pgq_host_open(const char *path, int flags)
{
	errno = ENOENT;
	return -1;
}

ssize_t
__wrap_recv(int fd, void *buffer, size_t size, int flags)
{
	return __real_recv(fd, buffer, piece > 0 && fd != peer_socket.fd ? Min(size, piece) : size, flags);
}

int
__wrap_connect(int fd, const struct sockaddr *address, socklen_t size)
{
	errno = ECONNREFUSED;
	return -1;
}

static bool
node_has_input(void)
{
	char		byte;

	return node_link->phase != PGQ_LINK_CLOSED && __real_recv(node_link->sock.fd, &byte, 1, MSG_PEEK) >= 0;
}

/* Like a real event loop, this reports only the events that the link waits for. */
int
pgq_host_wait(long timeout_ms, PgqSocketReady ready)
{
	uint32		events = node_link->sock.wanted & (PGQ_WRITABLE | (node_has_input() ? PGQ_READABLE : 0));

	pgq_socket_begin_dispatch();
	node_link->sock.fresh = false;
	if (node_link->phase != PGQ_LINK_CLOSED && events != 0)
		pgq_socket_dispatch(&node_link->sock, events, ready);
	return 0;
}

void
pgq_host_wait_forget(PgqSocket *sock)
{
}

/* ---- Callbacks of the node under test ---------------------------------------- */

static void
require_authenticated(QuorumNodeId peer)
{
	fuzz_require(peer == claimed);
	fuzz_require(role == MEMBER_KEY || role == MIGRATION_KEY || role == CLEAR_TEXT ||
				 (role == WITNESS_KEY && peer == WITNESS));
}

static void
on_message(const QuorumMessage *message)
{
	require_authenticated(message->from);
}

static bool
on_delivery(QuorumNodeId peer, const PgqDelivery *delivery)
{
	require_authenticated(peer);
	fuzz_require(peer == VOTER && role != CLEAR_TEXT && delivery->step <= PGQ_ROTATION_OLD_REVOKED);
	fuzz_require(pgq_secret_format(delivery->line, strlen(delivery->line)) == PGQ_SECRET_FORMAT_2);
	handled++;
	return true;
}

static void
on_receipt(QuorumNodeId peer, const PgqReceipt *receipt)
{
	require_authenticated(peer);
	fuzz_require(receipt->step <= PGQ_ROTATION_OLD_REVOKED);
	handled++;
}

static void
on_connected(QuorumNodeId peer)
{
	fuzz_require(role == ACCEPTS_WITH_KEY && peer == VOTER);
	handled++;
}

static void
on_event(QuorumEventType type, QuorumNodeId peer)
{
}

static void
on_incarnation(QuorumNodeId peer, uint64 boot_nonce)
{
}

static void
start_node(void)
{
	static const PgqTransportHandler handler = {
		.message = on_message,.connected = on_connected,.event = on_event,
		.incarnation = on_incarnation,.delivery = on_delivery,.receipt = on_receipt
	};
	static const char secrets[] = SECRET "\n" OLD_SECRET "\n";
	static QuorumMemberSet members = {.id = {1, 1},.next_node_id = WITNESS + 1,.count = WITNESS};
	PgqReport	why;

	self = (PgqIdentity) {.member = true,.node_id = SELF,.system_identifier = 77,.boot_nonce = 5};
	for (int i = 0; i < members.count; i++)
	{
		members.members[i].id = (QuorumNodeId) i + 1;
		members.members[i].kind = i + 1 == WITNESS ? QUORUM_WITNESS : QUORUM_VOTER;
		members.members[i].quorum_port = 9;
		members.members[i].uuid[0] = 1;
		strlcpy(members.members[i].host, "127.0.0.1", sizeof(members.members[i].host));
	}
	self.uuid[0] = 1;
	fuzz_enter_directory();
	umask(077);
	fuzz_write_file("secret", secrets, sizeof(secrets) - 1);
	fuzz_require(pgq_transport_start(&self, "127.0.0.1", 0, "secret", false, &handler, &why));
	pgq_transport_set_members(&self, &members);
}

/* Let the node read all that has been sent to it. */
static void
run_node(void)
{
	for (int i = 0; i < 2 || (node_has_input() && i < 10 * FUZZ_INPUT_MAX); i++)
		(void) pgq_transport_wait(0);
}

/* ---- The simulated peer ------------------------------------------------------ */

static void
send_raw(const uint8 *bytes, size_t size)
{
	(void) send(peer_socket.fd, bytes, size, MSG_NOSIGNAL);
}

/* Send inside TLS if the peer uses it, completing the handshake first. */
static void
send_to_node(const uint8 *bytes, size_t size)
{
	for (int i = 0; i < TURNS && size > 0; i++)
	{
		ssize_t		done = peer_tls.ssl != NULL ? pgq_tls_write(&peer_tls, bytes, size) :
			send(peer_socket.fd, bytes, size, MSG_NOSIGNAL);

		if (done < 0 && errno != EAGAIN)
			break;
		bytes += Max(done, 0);
		size -= Max(done, 0);
		run_node();
	}
}

static void
derive_key(PgqTlsKey *key, const char *line, PgqKeyPurpose purpose)
{
	uint8		material[PGQ_KEY_SIZE];

	fuzz_require(pgq_secret_derive_key(material, line, strlen(line), purpose));
	fuzz_require(pgq_tls_key_init(key, PGQ_TLS_KEY_MEMBER, material));
}

static void
use_as_secret(PgqSecrets *secrets, const void *bytes, size_t size)
{
	secrets->lines = secrets->count = 1;
	secrets->item[0].size = size;
	memcpy(secrets->item[0].bytes, bytes, size);
}

/* Start TLS as the role demands, and store the key for the Hello in secrets. */
static void
start_tls_as_dialler(PgqSecrets *secrets)
{
	PgqTlsKey	key;

	if (role == CLEAR_TEXT)
	{
		use_as_secret(secrets, OLD_SECRET, strlen(OLD_SECRET));
		return;
	}
	if (role == RETIRED_KEY)
		fuzz_require(pgq_get_dialling_key(PGQ_TLS_KEY_RETIRED, &key));
	else if (role == MIGRATION_KEY)
		derive_key(&key, OLD_SECRET, PGQ_KEY_MIGRATION);
	else
		derive_key(&key, SECRET, role == MEMBER_KEY ? PGQ_KEY_MEMBER_PORT :
				   role == UNKNOWN_KEY ? PGQ_KEY_TICKET : PGQ_KEY_WITNESS_PORT);
	fuzz_require(pgq_tls_connect(&peer_tls, &peer_socket, &key));
	use_as_secret(secrets, key.hmac_key, sizeof(key.hmac_key));
}

/*
 * Send the input's items.  Consecutive items inside TLS are sent together, so that a TLS record can
 * exceed the node's buffer.
 */
static void
send_items(const uint8 *bytes, size_t size, const uint8 *key)
{
	static uint8 pending[FUZZ_INPUT_MAX * PGQ_FRAME_MIN];
	size_t		used = 0;
	uint64		counter = 0;

	while (size >= 3)
	{
		int			kind = bytes[0] % ITEM_KINDS;
		size_t		length = Min(Min((size_t) (bytes[1] | bytes[2] << 8), size - 3), QUORUM_ENCODED_MAX);

		if (kind == ITEM_OUTSIDE_TLS)
		{
			send_to_node(pending, used);
			used = 0;
			send_raw(bytes + 3, length);
			run_node();
		}
		else if (kind == ITEM_INSIDE_TLS)
		{
			memcpy(pending + used, bytes + 3, length);
			used += length;
		}
		else
		{
			memcpy(pending + used + PGQ_FRAME_HEADER, bytes + 3, length);
			used += pgq_frame_seal(pending + used, (PgqFrameType) kind, length, ++counter, key);
		}
		bytes += 3 + length;
		size -= 3 + length;
	}
	send_to_node(pending, used);
}

static void
connect_to_node(const uint8 *bytes, size_t size)
{
	static PgqSecrets secrets;
	PgqHello	hello = {.target = SELF,.who = self};
	PgqNonces	nonces = {0};
	uint8		message[PGQ_HELLO_SIZE];
	uint8		key[PGQ_MAC_SIZE];

	fuzz_require(pgq_send_challenge(node_link, pgq_now_mono()));
	fuzz_require(recv(peer_socket.fd, message, sizeof(message), 0) == PGQ_CHALLENGE_SIZE);
	fuzz_require(pgq_challenge_read(message, &nonces));
	if (role == RAW_BYTES)
	{
		send_to_node(bytes, size);
		fuzz_require(node_link->phase != PGQ_LINK_UP);
		return;
	}
	start_tls_as_dialler(&secrets);
	hello.who.node_id = claimed;
	fuzz_require(pgq_hello_write(message, &hello, &nonces, &secrets));
	fuzz_require(pgq_session_key(key, &nonces, claimed, SELF, &secrets, 0));
	send_to_node(message, sizeof(message));
	if (node_link->phase == PGQ_LINK_UP && node_link->tls.key.kind == PGQ_TLS_KEY_WITNESS)
		fuzz_require(claimed == WITNESS);
	if (role == WITNESS_TURNED_VOTER)
		pgq_peer_find(WITNESS)->member.kind = QUORUM_VOTER;
	send_items(bytes, size, key);
	pgq_peer_find(WITNESS)->member.kind = QUORUM_WITNESS;
}

/* Act as a TLS server with a certificate but no pre-shared key.  The node must send it no Hello. */
static void
accept_with_certificate(void)
{
	static SSL_CTX *context;
	uint8		hello[PGQ_HELLO_SIZE];
	SSL		   *ssl;

	if (context == NULL)
	{
		static const uint8 seed[32] = {1};
		EVP_PKEY   *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, sizeof(seed));
		X509	   *certificate = X509_new();

		context = SSL_CTX_new(TLS_server_method());
		fuzz_require(X509_gmtime_adj(X509_getm_notBefore(certificate), 0) &&
					 X509_gmtime_adj(X509_getm_notAfter(certificate), 3600) &&
					 X509_set_pubkey(certificate, key) && X509_sign(certificate, key, NULL) &&
					 SSL_CTX_use_certificate(context, certificate) && SSL_CTX_use_PrivateKey(context, key));
	}
	ssl = SSL_new(context);
	fuzz_require(ssl != NULL && SSL_set_fd(ssl, peer_socket.fd));
	SSL_set_accept_state(ssl);
	for (int i = 0; i < 4 && node_link->phase != PGQ_LINK_CLOSED; i++)
	{
		fuzz_require(SSL_read(ssl, hello, sizeof(hello)) <= 0);
		run_node();
	}
	SSL_free(ssl);
}

static void
accept_with_key(PgqNonces *nonces)
{
	static PgqSecrets secrets;
	PgqWelcome	welcome = {.verdict = PGQ_VERDICT_ACCEPTED,.who = self};
	PgqHello	hello;
	uint8		message[PGQ_HELLO_SIZE];
	ssize_t		got = -1;

	fuzz_require(pgq_tls_accept(&peer_tls, &peer_socket, pgq_find_accepted_key));
	for (int i = 0; i < 4 && got < 0; i++)
	{
		got = pgq_tls_read(&peer_tls, message, sizeof(message));
		run_node();
	}
	if (got != PGQ_HELLO_SIZE)
		return;
	fuzz_require(peer_tls.key.kind == PGQ_TLS_KEY_MEMBER && pgq_hello_read(message, &hello, nonces));
	use_as_secret(&secrets, peer_tls.key.hmac_key, sizeof(peer_tls.key.hmac_key));
	welcome.who.node_id = claimed;
	fuzz_require(pgq_welcome_write(message, &welcome, nonces, &secrets, 0));
	send_to_node(message, PGQ_WELCOME_SIZE);
}

static void
accept_node(const uint8 *bytes, size_t size)
{
	PgqNonces	nonces = {0};
	uint8		challenge[PGQ_CHALLENGE_SIZE];

	pgq_challenge_write(challenge, &nonces);
	send_raw(challenge, sizeof(challenge));
	send_raw(bytes, size);
	run_node();
	if (role == ACCEPTS_WITH_KEY)
		accept_with_key(&nonces);
	else
		accept_with_certificate();
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	int			fds[2];
	bool		node_dials;

	if (size < HEAD_SIZE)
		return false;
	if (pgq_transport == NULL)
		start_node();
	role = (Role) (bytes[0] % ROLES);
	claimed = bytes[1];
	piece = bytes[2];
	handled = 0;
	node_dials = role >= ACCEPTS_WITH_KEY;
	pgq_peer_find(VOTER)->next_key = PGQ_TLS_KEY_NONE;
	node_link = node_dials ? &pgq_peer_find(VOTER)->link : &pgq_transport->in[0];
	fuzz_require(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds) == 0);
	node_link->sock.fd = fds[0];
	peer_socket.fd = fds[1];
	pgq_link_open(node_link, node_dials ? PGQ_LINK_CHALLENGE : PGQ_LINK_HELLO, pgq_now_mono(),
				  pgq_now_mono() + PGQ_HANDSHAKE_US);
	(node_dials ? accept_node : connect_to_node) (bytes + HEAD_SIZE, size - HEAD_SIZE);
	pgq_link_close(node_link);
	pgq_tls_end(&peer_tls);
	close(peer_socket.fd);
	return handled > 0;
}

/* ---- seeds ------------------------------------------------------------------ */

#define DELIVERY(line)	PGQ_FRAME_DELIVERY, "request!\1" line
#define RECEIPT			PGQ_FRAME_RECEIPT, "request!\1\1"

typedef struct Seed
{
	Role		role;
	QuorumNodeId claimed;
	int			piece;
	int			padding;		/* bytes in each of two malformed messages before the item */
	int			kind;
	const char *item;			/* item data; NULL = no item */
} Seed;

static size_t
put_item(uint8 *bytes, size_t used, int kind, const char *item, size_t length)
{
	bytes[used++] = (uint8) kind;
	bytes[used++] = (uint8) length;
	bytes[used++] = (uint8) (length >> 8);
	memset(bytes + used, 0, length);
	if (item != NULL)
		memcpy(bytes + used, item, length);
	return used + length;
}

static size_t
put_seed(uint8 *bytes, const Seed *seed)
{
	size_t		used = HEAD_SIZE;

	bytes[0] = (uint8) seed->role;
	bytes[1] = (uint8) seed->claimed;
	bytes[2] = (uint8) seed->piece;
	for (int i = 0; i < 2 && seed->padding > 0; i++)
		used = put_item(bytes, used, PGQ_FRAME_MESSAGE, NULL, seed->padding);
	return seed->item != NULL ? put_item(bytes, used, seed->kind, seed->item, strlen(seed->item)) : used;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const Seed seeds[] = {
		{MEMBER_KEY, VOTER, 0, 0, DELIVERY(SECRET)},
		{MEMBER_KEY, VOTER, 1, 0, DELIVERY(SECRET)},	/* one byte at a time */
		{MEMBER_KEY, VOTER, 0, 6000, DELIVERY(SECRET)}, /* a record larger than the input buffer */
		{MIGRATION_KEY, VOTER, 0, 0, DELIVERY(SECRET)},
		{WITNESS_KEY, WITNESS, 0, 0, RECEIPT},
		{CLEAR_TEXT, VOTER, 0, 0, RECEIPT},
		{ACCEPTS_WITH_KEY, VOTER, 0, 0, 0, NULL},
		{ACCEPTS_WITH_KEY, VOTER, 1, 0, 0, NULL},
	};

	return number < (int) lengthof(seeds) ? put_seed(bytes, &seeds[number]) : 0;
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const Seed seeds[] = {
		{WITNESS_KEY, VOTER, 0, 0, RECEIPT},
		{WITNESS_KEY, WITNESS, 0, 0, DELIVERY(SECRET)},
		{WITNESS_TURNED_VOTER, WITNESS, 0, 0, DELIVERY(SECRET)},
		{RETIRED_KEY, VOTER, 0, 0, RECEIPT},
		{UNKNOWN_KEY, VOTER, 0, 0, RECEIPT},
		{CLEAR_TEXT, VOTER, 0, 0, DELIVERY(SECRET)},
		{MEMBER_KEY, VOTER, 0, 0, DELIVERY(PGQ_WITNESS_KEY_PREFIX DIGITS)},
		{MEMBER_KEY, SELF, 0, 0, RECEIPT},	/* the peer claims the node's own ID */
		{RAW_BYTES, VOTER, 0, 0, PGQ_TLS_FIRST_BYTE, "not a ClientHello"},
		{ACCEPTS_WITH_CERTIFICATE, VOTER, 0, 0, 0, NULL},
	};

	return number < (int) lengthof(seeds) ? put_seed(bytes, &seeds[number]) : 0;
}
