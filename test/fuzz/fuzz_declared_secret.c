/*
 * fuzz_declared_secret.c
 *	  Fuzz target: the file of the option --secret-file (src/bin/host/declared_secret.c).
 *
 * An accepted file must yield a format 2 secret and a password.  Writing that secret to a file and
 * reading it again must not change it.
 */
#include "../../src/bin/host/declared_secret.c"	/* NOLINT(bugprone-suspicious-include) */

#include "fuzz.h"

#define RANDOM_HEX	"5d1c8e07b94fa2366be0d9417c3f58a1e2b7046d9c85f13a70de64b2c9a83f15"

bool
refuse(const char *message, const char *hint,...)
{
	fuzz_require(message[0] != '\0' && hint[0] != '\0');
	return false;
}

static char *
read_secret(const void *bytes, size_t size)
{
	fuzz_enter_directory();
	fuzz_write_file("secret", bytes, size);
	return declared_secret_read("secret");
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	const char *secret = read_secret(bytes, size);

	if (secret != NULL)
	{
		const char *again = read_secret(secret, strlen(secret));

		fuzz_require(pgq_secret_format(secret, strlen(secret)) == PGQ_SECRET_FORMAT_2);
		fuzz_require(again != NULL && strcmp(again, secret) == 0);
		fuzz_require(strlen(declared_secret_password(secret)) == 2 * (size_t) PGQ_KEY_SIZE);
	}
	fuzz_release();
	return secret != NULL;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		RANDOM_HEX "\n",
		"\xef\xbb\xbf\"" RANDOM_HEX "\"\r\n",
		"q3Zr8+Lk0vT/7yWm2HcXe5Nd9BfUa1GsJ6oPiR4tYxE=\n",
		PGQ_SECRET_PREFIX RANDOM_HEX "\n"
	};
	size_t		size = 0;

	if (number < (int) lengthof(texts))
		return strlcpy((char *) bytes, texts[number], FUZZ_INPUT_MAX);

	/* The last seed is UTF-16. */
	if (number > (int) lengthof(texts))
		return 0;
	bytes[size++] = 0xff;
	bytes[size++] = 0xfe;
	for (const char *c = texts[0]; *c != '\0'; c++)
	{
		bytes[size++] = *c;
		bytes[size++] = 0;
	}
	return size;
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"5d1c8e07b94fa236\n", "pgq1." RANDOM_HEX, PGQ_WITNESS_KEY_PREFIX RANDOM_HEX,
		PGQ_SECRET_PREFIX RANDOM_HEX "0", "\x01" RANDOM_HEX, ""
	};

	return strlcpy((char *) bytes, texts[number], FUZZ_INPUT_MAX);
}
