/*
 * encrypt.c
 *	  A short text that only who has the secret of the cluster can read, for the WAL.
 *
 * HMAC-SHA256 under the secret makes the bytes that are added to the text, from a number that is
 * used once and a counter, and a tag over both.  PostgreSQL has HMAC in every build, a cipher only
 * with OpenSSL.
 */
#include "postgres.h"

#include "common/hmac.h"
#include "common/sha2.h"
#include "utils/builtins.h"

#include "base/guc.h"
#include "net/host.h"
#include "net/secrets.h"
#include "settings.h"

#define NONCE_SIZE	16
#define BLOCK_SIZE	PG_SHA256_DIGEST_LENGTH
#define EXTRA_SIZE	(NONCE_SIZE + BLOCK_SIZE)
#define SEALED_MAX	(PGQ_BROADCAST_SIZE + 256)

static const char label_bytes[] = "pg_quorum sealed bytes";
static const char label_tag[] = "pg_quorum sealed tag";

static void
mac(uint8 *result, const PgqSecrets *secrets, int secret, const char *label, const uint8 *bytes,
	size_t size, uint32 counter)
{
	static pg_hmac_ctx *context = NULL;
	uint8		number[4] = {counter >> 24, counter >> 16, counter >> 8, counter};

	if (context == NULL)
		context = pgq_host_hmac();	/* also in the postmaster, where nobody owns resources */
	if (context == NULL ||
		pg_hmac_init(context, secrets->item[secret].bytes, secrets->item[secret].size) < 0 ||
		pg_hmac_update(context, (const uint8 *) label, strlen(label) + 1) < 0 ||
		pg_hmac_update(context, number, sizeof(number)) < 0 ||
		pg_hmac_update(context, bytes, size) < 0 || pg_hmac_final(context, result, BLOCK_SIZE) < 0)
		elog(ERROR, "could not compute an HMAC");
}

/* To and fro. */
static void
add_bytes(uint8 *text, size_t size, const uint8 *nonce, const PgqSecrets *secrets, int secret)
{
	uint8		block[BLOCK_SIZE];

	for (size_t i = 0; i < size; i++)
	{
		if (i % BLOCK_SIZE == 0)
			mac(block, secrets, secret, label_bytes, nonce, NONCE_SIZE, (uint32) (i / BLOCK_SIZE));
		text[i] ^= block[i % BLOCK_SIZE];
	}
	explicit_bzero(block, sizeof(block));
}

static void
load(PgqSecrets *secrets)
{
	PgqReport	why;

	if (!pgq_secrets_load(pgq_secret_file, secrets, &why))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("%s", why.message)));
}

char *
pgq_seal(const char *text)
{
	PgqSecrets	secrets;
	size_t		size = strlen(text);
	uint8	   *sealed = palloc(size + EXTRA_SIZE);
	char	   *hex = palloc(2 * (size + EXTRA_SIZE) + 1);

	load(&secrets);
	if (size + EXTRA_SIZE > SEALED_MAX || !pg_strong_random(sealed, NONCE_SIZE))
		elog(ERROR, "could not seal a text");
	memcpy(sealed + NONCE_SIZE, text, size);
	add_bytes(sealed + NONCE_SIZE, size, sealed, &secrets, 0);
	mac(sealed + NONCE_SIZE + size, &secrets, 0, label_tag, sealed, NONCE_SIZE + size, 0);
	explicit_bzero(&secrets, sizeof(secrets));
	hex[hex_encode((const char *) sealed, size + EXTRA_SIZE, hex)] = '\0';
	return hex;
}

char *
pgq_unseal(const char *sealed)
{
	PgqSecrets	secrets;
	size_t		length = strlen(sealed);
	uint8		bytes[SEALED_MAX + 1];
	uint8		tag[BLOCK_SIZE];
	size_t		size = length / 2 - EXTRA_SIZE;
	char	   *text = NULL;

	if (length % 2 != 0 || length / 2 < EXTRA_SIZE || length / 2 > SEALED_MAX ||
		strspn(sealed, "0123456789abcdef") != length)
		return NULL;
	(void) hex_decode(sealed, length, (char *) bytes);
	load(&secrets);
	for (int i = 0; i < secrets.count && text == NULL; i++)
	{
		mac(tag, &secrets, i, label_tag, bytes, NONCE_SIZE + size, 0);
		if (memcmp(tag, bytes + NONCE_SIZE + size, BLOCK_SIZE) != 0)
			continue;
		add_bytes(bytes + NONCE_SIZE, size, bytes, &secrets, i);
		text = pnstrdup((const char *) bytes + NONCE_SIZE, size);
	}
	explicit_bzero(&secrets, sizeof(secrets));
	explicit_bzero(bytes, sizeof(bytes));
	return text;
}
