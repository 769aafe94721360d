/*
 * secret_keys.c
 *	  Recognize and generate cluster secrets, and derive one key for each purpose.
 *
 * The format of a secret selects the protocol, so there is nothing to negotiate or downgrade.  A
 * format 1 secret is itself the HMAC key for every purpose, as in releases 1.0 to 1.3.  A format 2
 * secret is never used directly: each key is HKDF-SHA256 (RFC 5869) of the whole line, without
 * salt, with the label "pg_quorum 2 <purpose>".  A witness stores only the key of its own links,
 * from which it cannot compute any other.
 *
 * The server, the command and the witness all use this file, so it depends on OpenSSL alone and
 * reports failure through return values.
 */
#include "secret_keys.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/rand.h>
#include <string.h>

#define KEY_HEX_SIZE	(2 * (size_t) PGQ_KEY_SIZE)

static const char hex_digits[] = "0123456789abcdef";

static const char *const purpose_labels[] = {
	[PGQ_KEY_MEMBER_PORT] = "pg_quorum 2 member port",
	[PGQ_KEY_WITNESS_PORT] = "pg_quorum 2 witness port",
	[PGQ_KEY_ROOT] = "pg_quorum 2 root key",
	[PGQ_KEY_STREAM] = "pg_quorum 2 stream",
	[PGQ_KEY_OWNER] = "pg_quorum 2 owner",
	[PGQ_KEY_TICKET] = "pg_quorum 2 ticket",
	[PGQ_KEY_TRIAL] = "pg_quorum 2 trial",
	[PGQ_KEY_PASSWORD] = "pg_quorum 2 password",
	[PGQ_KEY_DISCOVERY] = "pg_quorum 2 discovery",
	[PGQ_KEY_MIGRATION] = "pg_quorum 2 migration",
};

/* Return true if the line is exactly the prefix followed by a key in hex. */
static bool
is_key_line(const char *line, size_t size, const char *prefix)
{
	size_t		start = strlen(prefix);

	if (size != start + KEY_HEX_SIZE || memcmp(line, prefix, start) != 0)
		return false;
	for (size_t i = start; i < size; i++)
		if (memchr(hex_digits, line[i], sizeof(hex_digits) - 1) == NULL)
			return false;
	return true;
}

/* Write the prefix and the key in hex into line, which holds PGQ_SECRET_LINE_SIZE bytes. */
static void
format_key_line(char *line, const char *prefix, const uint8_t *key)
{
	while (*prefix != '\0')
		*line++ = *prefix++;
	for (int i = 0; i < PGQ_KEY_SIZE; i++)
	{
		*line++ = hex_digits[key[i] >> 4];
		*line++ = hex_digits[key[i] & 0x0f];
	}
	*line = '\0';
}

/* Return the format of one line of a secret file, given without surrounding white space. */
PgqSecretFormat
pgq_secret_format(const void *line, size_t size)
{
	if (is_key_line(line, size, PGQ_SECRET_PREFIX))
		return PGQ_SECRET_FORMAT_2;
	if (is_key_line(line, size, PGQ_WITNESS_KEY_PREFIX))
		return PGQ_SECRET_WITNESS_KEY;
	return PGQ_SECRET_FORMAT_1;
}

/*
 * Write a new random format 2 secret into line, which must hold PGQ_SECRET_LINE_SIZE bytes.  The
 * result is a string without a newline.  Returns false if no random bytes are available.
 */
bool
pgq_secret_generate(char *line)
{
	uint8_t		key[PGQ_KEY_SIZE];
	bool		ok = RAND_priv_bytes(key, sizeof(key)) == 1;

	if (ok)
		format_key_line(line, PGQ_SECRET_PREFIX, key);
	else
		ERR_clear_error();
	OPENSSL_cleanse(key, sizeof(key));
	return ok;
}

/* Compute HKDF-SHA256 of a key without salt, with label as "info".  Returns false on failure. */
bool
pgq_hkdf(uint8_t *result, size_t result_size, const void *key, size_t key_size, const char *label)
{
	EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, NULL);
	bool		ok = context != NULL && EVP_PKEY_derive_init(context) > 0 &&
		EVP_PKEY_CTX_set_hkdf_md(context, EVP_sha256()) > 0 &&
		EVP_PKEY_CTX_set1_hkdf_key(context, key, (int) key_size) > 0 &&
		EVP_PKEY_CTX_add1_hkdf_info(context, (const uint8_t *) label, (int) strlen(label)) > 0 &&
		EVP_PKEY_derive(context, result, &result_size) > 0;

	EVP_PKEY_CTX_free(context);
	if (!ok)
		ERR_clear_error();
	return ok;
}

/*
 * Derive the key for one purpose from a line of the secret file.  key must hold PGQ_KEY_SIZE bytes.
 *
 * Returns false if OpenSSL fails or the line has no such key.  A witness key yields only
 * PGQ_KEY_WITNESS_PORT, a format 1 secret only PGQ_KEY_MIGRATION, and a format 2 secret all others.
 */
bool
pgq_secret_derive_key(uint8_t *key, const void *line, size_t size, PgqKeyPurpose purpose)
{
	PgqSecretFormat format = pgq_secret_format(line, size);
	const char *hex;

	if (format != PGQ_SECRET_WITNESS_KEY)
		return (format == PGQ_SECRET_FORMAT_1) == (purpose == PGQ_KEY_MIGRATION) &&
			pgq_hkdf(key, PGQ_KEY_SIZE, line, size, purpose_labels[purpose]);
	if (purpose != PGQ_KEY_WITNESS_PORT)
		return false;
	hex = (const char *) line + strlen(PGQ_WITNESS_KEY_PREFIX);
	for (int i = 0; i < PGQ_KEY_SIZE; i++, hex += 2)
		key[i] = (uint8_t) (OPENSSL_hexchar2int(hex[0]) * 16 + OPENSSL_hexchar2int(hex[1]));
	return true;
}

/*
 * Write the line that a witness stores for a format 2 secret into result, which must hold
 * PGQ_SECRET_LINE_SIZE bytes.  A witness key is copied.  Returns false for a format 1 secret, or if
 * OpenSSL fails.
 */
bool
pgq_secret_witness_line(char *result, const void *line, size_t size)
{
	uint8_t		key[PGQ_KEY_SIZE];
	bool		ok = pgq_secret_derive_key(key, line, size, PGQ_KEY_WITNESS_PORT);

	if (ok)
		format_key_line(result, PGQ_WITNESS_KEY_PREFIX, key);
	OPENSSL_cleanse(key, sizeof(key));
	return ok;
}

/* Compare two authentication tags in a time that does not depend on where they differ. */
bool
pgq_mac_equal(const void *a, const void *b, size_t size)
{
	return CRYPTO_memcmp(a, b, size) == 0;
}
