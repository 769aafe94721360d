/*
 * encrypt.c
 *	  Authenticated encryption of short strings with the cluster secret.
 *
 * Used to put new secrets into the WAL, and for the payload and rollback data of a canary test.
 * The construction uses only HMAC-SHA256, because every PostgreSQL build has HMAC whereas ciphers
 * require OpenSSL.
 *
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

/*
 * Compute the HMAC-SHA256 of label, counter and bytes, keyed with the cluster secret at index
 * "secret".  result must hold HMAC_SIZE bytes.
 */
static void
compute_hmac(uint8 *result, const PgqSecrets *secrets, int secret, const char *label,
			 const uint8 *bytes, size_t size, uint32 counter)
{
	static pg_hmac_ctx *context = NULL;
	uint8		number[4] = {counter >> 24, counter >> 16, counter >> 8, counter};

	if (context == NULL)
		context = pgq_host_hmac();	/* also works in the postmaster, which has no resource owner */
	if (context == NULL ||
		pg_hmac_init(context, secrets->item[secret].bytes, secrets->item[secret].size) < 0 ||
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
			compute_hmac(block, secrets, secret, keystream_label, nonce, NONCE_SIZE,
						 (uint32) (i / HMAC_SIZE));
		text[i] ^= block[i % HMAC_SIZE];
	}
	explicit_bzero(block, sizeof(block));
}

/* Read the cluster secrets from the secret file, or raise an error. */
static void
load_cluster_secrets(PgqSecrets *secrets)
{
	PgqReport	report;

	if (!pgq_secrets_load(pgq_secret_file, secrets, &report))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("%s", report.message)));
}

/*
 * Encrypt and authenticate a string with the cluster secret currently in use.  Returns a palloc'd
 * hex string.  Raises an error if the string is too long or the secret file cannot be read.
 */
char *
pgq_encrypt_string(const char *text)
{
	PgqSecrets	secrets;
	size_t		size = strlen(text);
	uint8	   *encrypted = palloc(size + OVERHEAD_SIZE);
	char	   *hex = palloc(2 * (size + OVERHEAD_SIZE) + 1);

	load_cluster_secrets(&secrets);
	if (size + OVERHEAD_SIZE > MAX_ENCRYPTED_SIZE || !pg_strong_random(encrypted, NONCE_SIZE))
		elog(ERROR, "could not seal a text");
	memcpy(encrypted + NONCE_SIZE, text, size);
	xor_keystream(encrypted + NONCE_SIZE, size, encrypted, &secrets, 0);
	compute_hmac(encrypted + NONCE_SIZE + size, &secrets, 0, tag_label, encrypted,
				 NONCE_SIZE + size, 0);
	explicit_bzero(&secrets, sizeof(secrets));
	hex[hex_encode((const char *) encrypted, size + OVERHEAD_SIZE, hex)] = '\0';
	return hex;
}

/*
 * Decrypt a result of pgq_encrypt_string(), trying every secret that this member accepts.  Returns
 * the palloc'd plaintext, or NULL if the input is malformed or no secret authenticates it.  Raises
 * an error if the secret file cannot be read.
 */
char *
pgq_decrypt_string(const char *encrypted)
{
	PgqSecrets	secrets;
	size_t		length = strlen(encrypted);
	uint8		bytes[MAX_ENCRYPTED_SIZE + 1];
	uint8		tag[HMAC_SIZE];
	size_t		size = length / 2 - OVERHEAD_SIZE;
	char	   *text = NULL;

	if (length % 2 != 0 || length / 2 < OVERHEAD_SIZE || length / 2 > MAX_ENCRYPTED_SIZE ||
		strspn(encrypted, "0123456789abcdef") != length)
		return NULL;
	(void) hex_decode(encrypted, length, (char *) bytes);
	load_cluster_secrets(&secrets);
	for (int i = 0; i < secrets.count && text == NULL; i++)
	{
		compute_hmac(tag, &secrets, i, tag_label, bytes, NONCE_SIZE + size, 0);
		if (memcmp(tag, bytes + NONCE_SIZE + size, HMAC_SIZE) != 0)
			continue;
		xor_keystream(bytes + NONCE_SIZE, size, bytes, &secrets, i);
		text = pnstrdup((const char *) bytes + NONCE_SIZE, size);
	}
	explicit_bzero(&secrets, sizeof(secrets));
	explicit_bzero(bytes, sizeof(bytes));
	return text;
}
