/*
 * test_secret_keys.c
 *	  Formats of the cluster secret, and known answers for the keys derived from it.
 *
 * The expected keys were computed with Python's hmac module, following RFC 5869.  They are part of
 * the protocol: nodes that derive different keys cannot connect to each other.
 */
#include "harness.h"

#include <stdio.h>
#include <string.h>

#include "net/secret_keys.h"

#define HEX			"000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"
#define WITNESS_HEX	"dd2e4b2c190169bb2ba816d4e6e90c1eb73015b3c5644a44ef960b39456ba538"
#define SECRET		"pgq2-secret:" HEX
#define WITNESS_KEY	"pgq2-witness:" WITNESS_HEX
#define OLD_SECRET	"0123456789abcdef"

static PgqSecretFormat
format_of(const char *line)
{
	return pgq_secret_format(line, strlen(line));
}

/* Return the derived key in hex, or "none". */
static const char *
key_of(const char *line, PgqKeyPurpose purpose)
{
	static char hex[2 * PGQ_KEY_SIZE + 1];
	uint8_t		key[PGQ_KEY_SIZE];

	if (!pgq_secret_derive_key(key, line, strlen(line), purpose))
		return "none";
	for (size_t i = 0; i < sizeof(key); i++)
		snprintf(hex + 2 * i, 3, "%02x", key[i]);
	return hex;
}

static void
test_formats(void)
{
	char		first[PGQ_SECRET_LINE_SIZE];
	char		second[PGQ_SECRET_LINE_SIZE];

	test_claim(format_of(SECRET) == PGQ_SECRET_FORMAT_2, "a format 2 secret is recognized");
	test_claim(format_of(WITNESS_KEY) == PGQ_SECRET_WITNESS_KEY, "a witness key is recognized");
	test_claim(format_of(HEX) == PGQ_SECRET_FORMAT_1 && format_of(SECRET "0") == PGQ_SECRET_FORMAT_1 &&
			   pgq_secret_format(SECRET, strlen(SECRET) - 1) == PGQ_SECRET_FORMAT_1,
			   "any other line has format 1");
	test_claim(pgq_secret_generate(first) && pgq_secret_generate(second) &&
			   format_of(first) == PGQ_SECRET_FORMAT_2 && strcmp(first, second) != 0,
			   "generated secrets have format 2 and differ");
	test_claim(pgq_secret_witness_line(first, SECRET, strlen(SECRET)) && strcmp(first, WITNESS_KEY) == 0,
			   "the line of a witness contains the witness port key");
	test_claim(!pgq_secret_witness_line(first, HEX, strlen(HEX)), "a format 1 secret has no witness key");
}

static void
test_keys(void)
{
	static const char *const expected[] = {
		[PGQ_KEY_MEMBER_PORT] = "8a947b5f0caae61ea27523b2c28df5a6a4b39faf4e536df110c42640731cd16d",
		[PGQ_KEY_WITNESS_PORT] = WITNESS_HEX,
		[PGQ_KEY_ROOT] = "42e6b8e8ed619cc3e1092a08f50a37bfde0360b9d8d5a1117c09f411819053f1",
		[PGQ_KEY_STREAM] = "f942915e8ef3889d62e61c187927b150956bec08b0d241b431c64be0b2fd44e2",
		[PGQ_KEY_OWNER] = "2c720c4e60a3a3491d948c1eb2dc7f4c7bb9b391f0d0331478ee22234e938242",
		[PGQ_KEY_TICKET] = "ef647be73075802be33d18ba9016bca4ab5d7f3dcc91ef43b6635e0c38b157b2",
		[PGQ_KEY_TRIAL] = "e924708617dfac7550d27726e15622a291dc5bd6b23158bf7ef148edb59f2468",
		[PGQ_KEY_PASSWORD] = "8e6305a4c437163fa0c0631734a7d9a8d951e82b8a1ce4169aa5567977bf0554",
		[PGQ_KEY_DISCOVERY] = "8c43b7b7b5df0e46dd7643d57334ab45918347200895b3a2611670507c443266",
		[PGQ_KEY_MIGRATION] = "none",
	};
	const char *migration = "c2f266993cfe9f19c7c99b8bf39dcff92b77da38dacc679086bbc4d2d054bea0";

	for (int i = 0; i <= PGQ_KEY_MIGRATION; i++)
	{
		test_claim(strcmp(key_of(SECRET, i), expected[i]) == 0,
				   "a format 2 secret yields the known key");
		test_claim(strcmp(key_of(WITNESS_KEY, i), i == PGQ_KEY_WITNESS_PORT ? WITNESS_HEX : "none") == 0,
				   "a witness key yields only the witness port key");
		test_claim(strcmp(key_of(OLD_SECRET, i), i == PGQ_KEY_MIGRATION ? migration : "none") == 0,
				   "a format 1 secret yields only the migration key");
	}
}

int
main(void)
{
	test_formats();
	test_keys();
	return test_done();
}
