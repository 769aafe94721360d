/*
 * fuzz_encrypt.c
 *	  Fuzz target: authenticated encryption with the cluster secret
 *	  (src/features/settings/encrypt.c).
 *
 * If an input can be decrypted, encrypting the result with the same nonce must reproduce the input
 * exactly.
 */
#include "server.h"

#include "utils/builtins.h"

#include "net/host.h"

static unsigned char number_once[16];

static uint64
to_digits(const char *bytes, size_t size, char *digits)
{
	for (size_t i = 0; i < size; i++)
		sprintf(digits + 2 * i, "%02x", (unsigned char) bytes[i]);
	return 2 * size;
}

static uint64
from_digits(const char *digits, size_t size, char *bytes)
{
	unsigned int byte;

	for (size_t i = 0; i < size / 2; i++)
	{
		fuzz_require(sscanf(digits + 2 * i, "%2x", &byte) == 1);
		bytes[i] = (char) byte;
	}
	return size / 2;
}

#define hex_encode to_digits
#define hex_decode from_digits
#define pg_strong_random(bytes, size) (memcpy((bytes), number_once, (size)), true)
#define palloc(size) server_piece(size)
#include "../../src/features/settings/encrypt.c"	/* NOLINT(bugprone-suspicious-include) */

char	   *pgq_secret_file = "secret";

bool
pgq_secrets_load(const char *path, PgqSecrets *secrets, PgqReport *why)
{
	memset(secrets, 0, sizeof(*secrets));
	secrets->lines = secrets->count = 2;
	for (int i = 0; i < 2; i++)
	{
		secrets->item[i].size = PGQ_SECRET_MIN;
		memset(secrets->item[i].bytes, 'a' + i, PGQ_SECRET_MIN);
	}
	return true;
}

PgqSecretFormat
pgq_secrets_format(const PgqSecrets *secrets, int index)
{
	return pgq_secret_format(secrets->item[index].bytes, secrets->item[index].size);
}

bool
pgq_secrets_derive_key(uint8 *key, const PgqSecrets *secrets, int index, PgqKeyPurpose purpose)
{
	return pgq_secret_derive_key(key, secrets->item[index].bytes, secrets->item[index].size, purpose);
}

pg_hmac_ctx *
pgq_host_hmac(void)
{
	return pg_hmac_create(PG_SHA256);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *sealed = strndup((const char *) bytes, size);
	char	   *text = pgq_unseal_string(PGQ_KEY_TRIAL, sealed);

	if (text != NULL)
	{
		(void) from_digits(sealed, 2 * NONCE_SIZE, (char *) number_once);
		fuzz_require(strcmp(pgq_seal_string(PGQ_KEY_TRIAL, text), sealed) == 0);
		pfree(text);
	}
	free(sealed);
	server_release();
	return text != NULL;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"", "a", "secret\npassword", "0123456789abcdef0123456789abcdef",
	"0123456789abcdef0123456789abcdef0123456789"};
	const char *sealed;
	size_t		size;

	if (number >= (int) lengthof(texts))
		return 0;
	memset(number_once, number, sizeof(number_once));
	sealed = pgq_seal_string(PGQ_KEY_TRIAL, texts[number]);
	size = strlen(sealed);
	memcpy(bytes, sealed, size);
	server_release();
	return size;
}

/* Invalid inputs: a valid ciphertext with one character changed or appended. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	size_t		size = fuzz_seed(2, bytes);

	if (number > (int) size)
		return 0;
	if (number == (int) size)
		bytes[size++] = 'a';
	else
		bytes[number] = bytes[number] == '0' ? '1' : '0';
	return size;
}
