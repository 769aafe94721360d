/*
 * encrypt.c
 *	  Protect short strings that members exchange outside the quorum port.
 *
 * Tickets of the proxy and the payload of a canary test are sealed, so that only a member can have
 * made them.  With a format 2 secret they travel inside TLS and need no cipher.  The result is the
 * hex encoding of the string and its HMAC-SHA256, under the key for that purpose.
 *
 * With a format 1 secret, strings are also encrypted, exactly as in release 1.3.  That is how such
 * a cluster puts new secrets into the WAL, too.  The secret itself is the key for all purposes.
 * The plaintext is XORed with a keystream whose blocks are HMACs of a counter and a random nonce.
 * An HMAC tag over the nonce and the ciphertext authenticates the result.  Different labels
 * separate the two uses of the key.  The output is the hex encoding of:
 *
 *  nonce (16 bytes) | ciphertext | tag (32 bytes)
 *
 * The code can run in any server process, including the postmaster.
 */
#include "postgres.h"

#include "common/hmac.h"
#include "common/sha2.h"
#include "utils/builtins.h"

#include "base/guc.h"
#include "net/host.h"
#include "net/secret_file.h"
#include "settings.h"

#define NONCE_SIZE			16
#define HMAC_SIZE			PG_SHA256_DIGEST_LENGTH
#define OVERHEAD_SIZE		(NONCE_SIZE + HMAC_SIZE)
#define MAX_ENCRYPTED_SIZE	(PGQ_BROADCAST_PAYLOAD_SIZE + 256)

static const char keystream_label[] = "pg_quorum sealed bytes";
static const char tag_label[] = "pg_quorum sealed tag";

/* Compute the HMAC of label, counter and bytes.  result must hold HMAC_SIZE bytes. */
static void
compute_hmac(uint8 *result, const uint8 *key, size_t key_size, const char *label,
			 const uint8 *bytes, size_t size, uint32 counter)
{
	static pg_hmac_ctx *context = NULL;
	uint8		number[4] = {counter >> 24, counter >> 16, counter >> 8, counter};

	if (context == NULL)
		context = pgq_host_hmac();	/* also works in the postmaster, which has no resource owner */
	if (context == NULL || pg_hmac_init(context, key, key_size) < 0 ||
		pg_hmac_update(context, (const uint8 *) label, strlen(label) + 1) < 0 ||
		pg_hmac_update(context, number, sizeof(number)) < 0 ||
		pg_hmac_update(context, bytes, size) < 0 || pg_hmac_final(context, result, HMAC_SIZE) < 0)
		elog(ERROR, "could not compute an HMAC");
}

/* XOR the buffer in place with the keystream for this nonce.  This both encrypts and decrypts. */
static void
xor_keystream(uint8 *text, size_t size, const uint8 *nonce, const PgqSecrets *secrets, int secret)
{
	uint8		block[HMAC_SIZE];

	for (size_t i = 0; i < size; i++)
	{
		if (i % HMAC_SIZE == 0)
			compute_hmac(block, secrets->item[secret].bytes, secrets->item[secret].size,
						 keystream_label, nonce, NONCE_SIZE, (uint32) (i / HMAC_SIZE));
		text[i] ^= block[i % HMAC_SIZE];
	}
	explicit_bzero(block, sizeof(block));
}

/* Read the cluster secrets from a secret file, or raise an error. */
void
pgq_secrets_load_or_error(const char *path, PgqSecrets *secrets)
{
	PgqReport	report;

	if (!pgq_secrets_load(path, secrets, &report))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("%s", report.message)));
}

static char *
encode_hex(const uint8 *bytes, size_t size)
{
	char	   *hex = palloc(2 * size + 1);

	hex[hex_encode((const char *) bytes, size, hex)] = '\0';
	return hex;
}

/* Encrypt and authenticate a string with the first secret, which must have format 1. */
static char *
encrypt_string(const PgqSecrets *secrets, const char *text, size_t size)
{
	uint8	   *encrypted = palloc(size + OVERHEAD_SIZE);

	if (!pg_strong_random(encrypted, NONCE_SIZE))
		elog(ERROR, "could not generate a random nonce");
	memcpy(encrypted + NONCE_SIZE, text, size);
	xor_keystream(encrypted + NONCE_SIZE, size, encrypted, secrets, 0);
	compute_hmac(encrypted + NONCE_SIZE + size, secrets->item[0].bytes, secrets->item[0].size,
				 tag_label, encrypted, NONCE_SIZE + size, 0);
	return encode_hex(encrypted, size + OVERHEAD_SIZE);
}

/* Decrypt bytes in place with a format 1 secret.  Returns NULL if it does not authenticate them. */
static char *
decrypt_string(const PgqSecrets *secrets, int secret, uint8 *bytes, size_t size)
{
	uint8		tag[HMAC_SIZE];

	if (size < OVERHEAD_SIZE)
		return NULL;
	compute_hmac(tag, secrets->item[secret].bytes, secrets->item[secret].size, tag_label, bytes,
				 size - HMAC_SIZE, 0);
	if (!pgq_mac_equal(tag, bytes + size - HMAC_SIZE, HMAC_SIZE))
		return NULL;
	xor_keystream(bytes + NONCE_SIZE, size - OVERHEAD_SIZE, bytes, secrets, secret);
	return pnstrdup((const char *) bytes + NONCE_SIZE, size - OVERHEAD_SIZE);
}

/* Compute the tag of bytes with a format 2 secret.  Returns false if it has no such key. */
static bool
compute_tag(uint8 *tag, const PgqSecrets *secrets, int secret, PgqKeyPurpose purpose,
			const uint8 *bytes, size_t size)
{
	uint8		key[PGQ_KEY_SIZE];

	if (!pgq_secrets_derive_key(key, secrets, secret, purpose))
		return false;
	compute_hmac(tag, key, sizeof(key), tag_label, bytes, size, 0);
	explicit_bzero(key, sizeof(key));
	return true;
}

/* Authenticate a string with the first secret.  Returns NULL if that has no such key. */
static char *
sign_string(const PgqSecrets *secrets, PgqKeyPurpose purpose, const char *text, size_t size)
{
	uint8	   *bytes = palloc(size + HMAC_SIZE);

	memcpy(bytes, text, size);
	return compute_tag(bytes + size, secrets, 0, purpose, bytes, size) ?
		encode_hex(bytes, size + HMAC_SIZE) : NULL;
}

/* Return the string in bytes if the format 2 secret authenticates it, otherwise NULL. */
static char *
verify_string(const PgqSecrets *secrets, int secret, PgqKeyPurpose purpose, const uint8 *bytes,
			  size_t size)
{
	uint8		tag[HMAC_SIZE];

	if (!compute_tag(tag, secrets, secret, purpose, bytes, size - HMAC_SIZE) ||
		!pgq_mac_equal(tag, bytes + size - HMAC_SIZE, HMAC_SIZE))
		return NULL;
	return pnstrdup((const char *) bytes, size - HMAC_SIZE);
}

/*
 * Seal a string with the cluster secret currently in use, and return a palloc'd hex string.  Raises
 * an error if the string is too long or the secret file cannot be read.
 *
 * PGQ_SEAL_ENCRYPTED raises an error unless the secret has format 1.
 */
char *
pgq_seal_string(PgqKeyPurpose purpose, const char *text)
{
	PgqSecrets	secrets;
	size_t		size = strlen(text);
	char	   *sealed = NULL;

	pgq_secrets_load_or_error(pgq_secret_file, &secrets);
	if (size + OVERHEAD_SIZE <= MAX_ENCRYPTED_SIZE)
		sealed = pgq_secrets_format(&secrets, 0) == PGQ_SECRET_FORMAT_1 ?
			encrypt_string(&secrets, text, size) : sign_string(&secrets, purpose, text, size);
	explicit_bzero(&secrets, sizeof(secrets));
	if (sealed == NULL)
		elog(ERROR, "could not encrypt a message for another member");
	return sealed;
}

/*
 * Open a result of pgq_seal_string() for the same purpose, trying every secret that this member
 * accepts.  Returns the palloc'd string, or NULL if the input is malformed or no secret
 * authenticates it.  Raises an error if the secret file cannot be read.
 */
char *
pgq_unseal_string(PgqKeyPurpose purpose, const char *sealed)
{
	PgqSecrets	secrets;
	size_t		length = strlen(sealed);
	uint8		bytes[MAX_ENCRYPTED_SIZE + 1];
	char	   *text = NULL;

	if (length % 2 != 0 || length / 2 < HMAC_SIZE || length / 2 > MAX_ENCRYPTED_SIZE ||
		strspn(sealed, "0123456789abcdef") != length)
		return NULL;
	(void) hex_decode(sealed, length, (char *) bytes);
	pgq_secrets_load_or_error(pgq_secret_file, &secrets);
	for (int i = 0; i < secrets.count && text == NULL; i++)
		text = pgq_secrets_format(&secrets, i) == PGQ_SECRET_FORMAT_1 ?
			decrypt_string(&secrets, i, bytes, length / 2) :
			verify_string(&secrets, i, purpose, bytes, length / 2);
	explicit_bzero(&secrets, sizeof(secrets));
	explicit_bzero(bytes, sizeof(bytes));
	return text;
}
