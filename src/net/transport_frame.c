/*
 * transport_frame.c
 *	  The bytes of the quorum port: handshake messages, frames, and their MACs.
 *
 * No socket, no clock, no connection state: those are in transport_link.c and above.
 * Only key derivation allocates after pgq_frame_start, and no reader looks past the fixed
 * size its caller promised.
 */
#include "transport_frame.h"

#include "common/hmac.h"

#define FLAG_MEMBER		1
#define FLAG_INVITE		2
#define FLAG_LATER_SET	4

static const uint8 magic[PGQ_MAGIC_SIZE] = {'p', 'g', 'q', 'u', 'o', 'r', 'u', 'm'};

/* Each purpose has its label, so that no MAC is good for anything else. */
static const char label_hello[] = "pg_quorum hello";
static const char label_welcome[] = "pg_quorum welcome";
static const char label_session[] = "pg_quorum session";
static const char label_stream[] = "pg_quorum stream";
static const char label_owner[] = "pg_quorum owner";
static const char label_mark[] = "pg_quorum mark";
static const char label_former[] = "pg_quorum former";

static pg_hmac_ctx *mac_context;

bool
pgq_frame_start(PgqReport *why)
{
	if (mac_context == NULL)
		mac_context = pgq_host_hmac();
	if (mac_context == NULL)
		pgq_report(why, ENOMEM, "could not initialize message authentication: %m");
	return mac_context != NULL;
}

void
pgq_frame_stop(void)
{
	pg_hmac_free(mac_context);
	mac_context = NULL;
}

/* ---- bytes -------------------------------------------------------------- */

static uint8 *
put_uint(uint8 *to, uint64 value, int width)
{
	for (int i = 0; i < width; i++)
		*to++ = (uint8) (value >> (8 * i));
	return to;
}

static uint8 *
put_bytes(uint8 *to, const void *bytes, size_t size)
{
	memcpy(to, bytes, size);
	return to + size;
}

static uint64
get_uint(const uint8 **from, int width)
{
	uint64		value = 0;

	for (int i = 0; i < width; i++)
		value |= (uint64) (*from)[i] << (8 * i);
	*from += width;
	return value;
}

static void
get_bytes(const uint8 **from, void *bytes, size_t size)
{
	memcpy(bytes, *from, size);
	*from += size;
}

static uint8 *
put_head(uint8 *to)
{
	to = put_bytes(to, magic, sizeof(magic));
	return put_uint(to, PGQ_WIRE_VERSION, 1);
}

static bool
get_head(const uint8 **from)
{
	const uint8 *start = *from;

	*from += PGQ_MAGIC_SIZE + 1;
	return memcmp(start, magic, PGQ_MAGIC_SIZE) == 0 &&
		start[PGQ_MAGIC_SIZE] == PGQ_WIRE_VERSION;
}

static uint8 *
put_identity(uint8 *to, const PgqIdentity *who)
{
	to = put_bytes(to, who->cluster_id, QUORUM_UUID_SIZE);
	to = put_uint(to, who->system_identifier, 8);
	to = put_uint(to, who->node_id, 4);
	to = put_bytes(to, who->uuid, QUORUM_UUID_SIZE);
	return put_uint(to, who->boot_nonce, 8);
}

static void
get_identity(const uint8 **from, PgqIdentity *who)
{
	get_bytes(from, who->cluster_id, QUORUM_UUID_SIZE);
	who->system_identifier = get_uint(from, 8);
	who->node_id = (QuorumNodeId) get_uint(from, 4);
	get_bytes(from, who->uuid, QUORUM_UUID_SIZE);
	who->boot_nonce = get_uint(from, 8);
}

/* ---- MACs --------------------------------------------------------------- */

/* HMAC over up to three pieces; false when the library fails. */
static bool
make_mac(uint8 *mac, const uint8 *key, size_t key_size, const void *label, size_t label_size,
		 const PgqNonces *nonces, const uint8 *bytes, size_t size)
{
	bool		good;

	if (mac_context == NULL)
		return false;
	good = pg_hmac_init(mac_context, key, key_size) == 0;
	if (good && label != NULL)
		good = pg_hmac_update(mac_context, label, label_size) == 0;
	if (good && nonces != NULL)
		good = pg_hmac_update(mac_context, nonces->acceptor, PGQ_NONCE_SIZE) == 0 &&
			pg_hmac_update(mac_context, nonces->dialler, PGQ_NONCE_SIZE) == 0;
	return good && pg_hmac_update(mac_context, bytes, size) == 0 &&
		pg_hmac_final(mac_context, mac, PGQ_MAC_SIZE) == 0;
}

/* Only a format 1 secret is itself an HMAC key; for any other this returns false. */
static bool
secret_mac(uint8 *mac, const PgqSecrets *secrets, int secret, const char *label,
		   const PgqNonces *nonces, const uint8 *bytes, size_t size)
{
	Assert(secret >= 0 && secret < secrets->count);
	/* the label's NUL is part of it: no label can be the beginning of another */
	return pgq_secrets_format(secrets, secret) == PGQ_SECRET_FORMAT_1 &&
		make_mac(mac, secrets->item[secret].bytes, secrets->item[secret].size,
				 label, strlen(label) + 1, nonces, bytes, size);
}

/* Compute an HMAC with a format 1 secret itself, or with the key of a later one for the purpose. */
static bool
purpose_mac(uint8 *mac, const PgqSecrets *secrets, int secret, PgqKeyPurpose purpose,
			const char *label, const uint8 *bytes, size_t size)
{
	uint8		key[PGQ_KEY_SIZE];
	bool		good;

	if (pgq_secrets_format(secrets, secret) == PGQ_SECRET_FORMAT_1)
		return secret_mac(mac, secrets, secret, label, NULL, bytes, size);
	good = pgq_secrets_derive_key(key, secrets, secret, purpose) &&
		make_mac(mac, key, sizeof(key), label, strlen(label) + 1, NULL, bytes, size);
	explicit_bzero(key, sizeof(key));
	return good;
}

/*
 * Compute a value that identifies a secret without revealing it.  For a format 2 secret it comes
 * from the witness port key, so that members and witnesses arrive at the same value.
 */
static bool
identify_secret(uint8 *result, const PgqSecrets *secrets, int secret, const char *label)
{
	uint8		key[PGQ_KEY_SIZE];
	bool		good;

	if (pgq_secrets_format(secrets, secret) == PGQ_SECRET_FORMAT_1)
		return secret_mac(result, secrets, secret, label, NULL, (const uint8 *) "", 0);
	good = pgq_secrets_derive_key(key, secrets, secret, PGQ_KEY_WITNESS_PORT) &&
		pgq_hkdf(result, PGQ_MAC_SIZE, key, sizeof(key), label);
	explicit_bzero(key, sizeof(key));
	return good;
}

static bool
same_mac(const uint8 *mac, const uint8 *other)
{
	return pgq_mac_equal(mac, other, PGQ_MAC_SIZE);
}

bool
pgq_session_key(uint8 *key, const PgqNonces *nonces, QuorumNodeId dialler,
				QuorumNodeId target, const PgqSecrets *secrets, int secret)
{
	uint8		ids[8];

	put_uint(put_uint(ids, dialler, 4), target, 4);
	return secret_mac(key, secrets, secret, label_session, nonces, ids, sizeof(ids));
}

bool
pgq_stream_mac(uint8 *mac, const PgqStreamClaim *claim, const PgqSecrets *secrets, int secret)
{
	uint8		bytes[8 + 4 + 4 + 8 + 8 + 8];
	uint8	   *to = put_uint(bytes, claim->system_identifier, 8);

	to = put_uint(to, claim->from, 4);
	to = put_uint(to, claim->to, 4);
	to = put_uint(to, claim->from_boot, 8);
	to = put_uint(to, claim->to_boot, 8);
	to = put_uint(to, claim->count, 8);
	Assert(to - bytes == sizeof(bytes));
	return purpose_mac(mac, secrets, secret, claim->owner ? PGQ_KEY_OWNER : PGQ_KEY_STREAM,
					   claim->owner ? label_owner : label_stream, bytes, to - bytes);
}

bool
pgq_stream_verify(const uint8 *mac, const PgqStreamClaim *claim, const PgqSecrets *secrets)
{
	uint8		good[PGQ_MAC_SIZE];

	for (int i = 0; i < secrets->count; i++)
		if (pgq_stream_mac(good, claim, secrets, i) && same_mac(mac, good))
			return true;
	return false;
}

uint64
pgq_secret_mark(const PgqSecrets *secrets, int secret)
{
	uint8		mac[PGQ_MAC_SIZE];
	const uint8 *from = mac;

	if (!identify_secret(mac, secrets, secret, label_mark))
		return 1;
	return get_uint(&from, 8) | 1;
}

bool
pgq_former_key(uint8 *key, const PgqSecrets *secrets, int secret)
{
	return identify_secret(key, secrets, secret, label_former);
}

/* ---- handshake ---------------------------------------------------------- */

const char *
pgq_head_misfit(const uint8 *bytes, size_t size)
{
	static char text[100];

	if (memcmp(bytes, magic, Min(size, PGQ_MAGIC_SIZE)) != 0)
		return "it does not use the pg_quorum protocol";
	if (size <= PGQ_MAGIC_SIZE || bytes[PGQ_MAGIC_SIZE] == PGQ_WIRE_VERSION)
		return NULL;
	snprintf(text, sizeof(text),
			 "it uses version %d of the pg_quorum protocol, but this release uses version %d",
			 bytes[PGQ_MAGIC_SIZE], PGQ_WIRE_VERSION);
	return text;
}

void
pgq_challenge_write(uint8 *bytes, const PgqNonces *nonces)
{
	put_bytes(put_head(bytes), nonces->acceptor, PGQ_NONCE_SIZE);
}

bool
pgq_challenge_read(const uint8 *bytes, PgqNonces *nonces)
{
	if (!get_head(&bytes))
		return false;
	get_bytes(&bytes, nonces->acceptor, PGQ_NONCE_SIZE);
	return true;
}

bool
pgq_hello_write(uint8 *bytes, const PgqHello *hello, const PgqNonces *nonces,
				const PgqSecrets *secrets)
{
	uint8	   *to = put_head(bytes);

	to = put_uint(to, (hello->who.member ? FLAG_MEMBER : 0) |
				  (hello->invite ? FLAG_INVITE : 0) | (hello->later_set ? FLAG_LATER_SET : 0), 1);
	to = put_uint(to, hello->target, 4);
	to = put_identity(to, &hello->who);
	to = put_bytes(to, nonces->dialler, PGQ_NONCE_SIZE);
	Assert(to - bytes == PGQ_HELLO_SIZE - PGQ_MAC_SIZE);
	return secret_mac(to, secrets, 0, label_hello, nonces, bytes, to - bytes);
}

bool
pgq_hello_read(const uint8 *bytes, PgqHello *hello, PgqNonces *nonces)
{
	uint8		flags;

	memset(hello, 0, sizeof(*hello));
	if (!get_head(&bytes))
		return false;
	flags = (uint8) get_uint(&bytes, 1);
	hello->who.member = (flags & FLAG_MEMBER) != 0;
	hello->invite = (flags & FLAG_INVITE) != 0;
	hello->later_set = (flags & FLAG_LATER_SET) != 0;
	hello->target = (QuorumNodeId) get_uint(&bytes, 4);
	get_identity(&bytes, &hello->who);
	get_bytes(&bytes, nonces->dialler, PGQ_NONCE_SIZE);
	return (flags & ~(FLAG_MEMBER | FLAG_INVITE | FLAG_LATER_SET)) == 0;
}

/* Over who says so to whom, and the first half of the dialler's nonce. */
static bool
hello_mark(uint8 *mac, const PgqHello *hello, const PgqNonces *nonces, const PgqSecrets *keys,
		   int key)
{
	PgqNonces	random = *nonces;
	uint8		bytes[4 + PGQ_IDENTITY_SIZE];

	memset(random.dialler + PGQ_MARK_AT, 0, PGQ_MARK_SIZE);
	put_identity(put_uint(bytes, hello->target, 4), &hello->who);
	return secret_mac(mac, keys, key, label_hello, &random, bytes, sizeof(bytes));
}

bool
pgq_hello_mark(PgqNonces *nonces, const PgqHello *hello, const PgqSecrets *keys)
{
	uint8		mac[PGQ_MAC_SIZE];

	if (keys->count == 0 || !hello_mark(mac, hello, nonces, keys, 0))
		return false;
	memcpy(nonces->dialler + PGQ_MARK_AT, mac, PGQ_MARK_SIZE);
	return true;
}

int
pgq_hello_find_mark(const PgqHello *hello, const PgqNonces *nonces, const PgqSecrets *keys)
{
	uint8		mac[PGQ_MAC_SIZE];

	for (int i = 0; i < keys->count; i++)
		if (hello_mark(mac, hello, nonces, keys, i) &&
			pgq_mac_equal(mac, nonces->dialler + PGQ_MARK_AT, PGQ_MARK_SIZE))
			return i;
	return -1;
}

int
pgq_hello_verify(const uint8 *bytes, const PgqNonces *nonces, const PgqSecrets *secrets)
{
	const size_t size = PGQ_HELLO_SIZE - PGQ_MAC_SIZE;
	uint8		mac[PGQ_MAC_SIZE];

	for (int i = 0; i < secrets->count; i++)
		if (secret_mac(mac, secrets, i, label_hello, nonces, bytes, size) &&
			same_mac(mac, bytes + size))
			return i;
	return -1;
}

bool
pgq_welcome_write(uint8 *bytes, const PgqWelcome *welcome, const PgqNonces *nonces,
				  const PgqSecrets *secrets, int secret)
{
	uint8	   *to = put_head(bytes);

	to = put_uint(to, welcome->who.member ? FLAG_MEMBER : 0, 1);
	to = put_uint(to, welcome->verdict, 1);
	to = put_identity(to, &welcome->who);
	Assert(to - bytes == PGQ_WELCOME_SIZE - PGQ_MAC_SIZE);
	return secret_mac(to, secrets, secret, label_welcome, nonces, bytes, to - bytes);
}

bool
pgq_welcome_read(const uint8 *bytes, PgqWelcome *welcome)
{
	uint8		flags;

	memset(welcome, 0, sizeof(*welcome));
	if (!get_head(&bytes))
		return false;
	flags = (uint8) get_uint(&bytes, 1);
	welcome->who.member = (flags & FLAG_MEMBER) != 0;
	welcome->verdict = (PgqVerdict) get_uint(&bytes, 1);
	get_identity(&bytes, &welcome->who);
	return (flags & ~FLAG_MEMBER) == 0;
}

bool
pgq_welcome_verify(const uint8 *bytes, const PgqNonces *nonces,
				   const PgqSecrets *secrets, int secret)
{
	const size_t size = PGQ_WELCOME_SIZE - PGQ_MAC_SIZE;
	uint8		mac[PGQ_MAC_SIZE];

	return secret_mac(mac, secrets, secret, label_welcome, nonces, bytes, size) &&
		same_mac(mac, bytes + size);
}

/* ---- frames ------------------------------------------------------------- */

size_t
pgq_frame_size(const uint8 *bytes)
{
	uint64		size = get_uint(&bytes, 4) + 4;

	return size < PGQ_FRAME_MIN || size > PGQ_FRAME_MAX ? 0 : (size_t) size;
}

size_t
pgq_frame_seal(uint8 *bytes, PgqFrameType type, size_t payload_size, uint64 counter,
			   const uint8 *key)
{
	size_t		size = PGQ_FRAME_MIN + payload_size;
	uint8	   *to = bytes;

	Assert(payload_size <= QUORUM_ENCODED_MAX);
	to = put_uint(to, size - 4, 4);
	to = put_uint(to, PGQ_WIRE_VERSION, 1);
	to = put_uint(to, type, 1);
	to = put_uint(to, counter, 8);
	to += payload_size;
	return make_mac(to, key, PGQ_MAC_SIZE, NULL, 0, NULL, bytes, to - bytes) ? size : 0;
}

PgqFrameCheck
pgq_frame_check(const uint8 *bytes, size_t size, uint64 counter, const uint8 *key)
{
	const uint8 *from = bytes + 4;
	uint8		mac[PGQ_MAC_SIZE];
	uint64		version;
	uint64		type;

	Assert(size >= PGQ_FRAME_MIN && size <= PGQ_FRAME_MAX);
	if (!make_mac(mac, key, PGQ_MAC_SIZE, NULL, 0, NULL, bytes, size - PGQ_MAC_SIZE) ||
		!same_mac(mac, bytes + size - PGQ_MAC_SIZE))
		return PGQ_FRAME_FORGED;
	version = get_uint(&from, 1);
	type = get_uint(&from, 1);
	if (get_uint(&from, 8) != counter)
		return PGQ_FRAME_FORGED;
	return version == PGQ_WIRE_VERSION && type >= PGQ_FRAME_MESSAGE && type <= PGQ_FRAME_RECEIPT ?
		PGQ_FRAME_GOOD : PGQ_FRAME_GARBAGE;
}

/* Return the type of a frame.  It is valid only if pgq_frame_check() accepts the frame. */
PgqFrameType
pgq_frame_type(const uint8 *bytes)
{
	return (PgqFrameType) bytes[4 + 1];
}
