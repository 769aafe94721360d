/*
 * fuzz_passfile.c
 *	  Fuzz target: the password file of the replication role (src/pg/credentials/passfile.c).
 *
 * Passwords must survive a round trip, and the lines of other roles must be preserved.
 */
#include "server.h"

#include "../../src/shared/conninfo_builder.c"	/* NOLINT(bugprone-suspicious-include) */
#include "../../src/pg/base/conninfo.c"	/* NOLINT(bugprone-suspicious-include) */
#undef SYNTAX_HINT
/* Rename this function, because the shared fuzzing code has a stub for it. */
#define pgq_passfile_swap_on_auth_error try_other
#include "../../src/pg/credentials/passfile.c"	/* NOLINT(bugprone-suspicious-include) */

#define FILE_NAME	"pgpass"
#define ROLE		"quorum_replicator"

char	   *pgq_conninfo = "user=" ROLE " passfile=" FILE_NAME;

/* Copy the lines that do not belong to ROLE into the buffer, and return their total length. */
static size_t
others(char *into)
{
	char		line[PGQ_PASSWORD_SIZE];
	char		password[PGQ_PASSWORD_SIZE];
	FILE	   *file = fopen(FILE_NAME, "r");
	size_t		length = 0;

	while (fgets(line, sizeof(line), file) != NULL)
	{
		if (pgq_passfile_parse_line(line, ROLE, password) == MATCH_ROLE)
			continue;
		for (const char *c = line; *c != '\0'; c++)
			into[length++] = *c;
	}
	fclose(file);
	return length;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	static char before[2 * FUZZ_INPUT_MAX];
	static char after[2 * FUZZ_INPUT_MAX];
	static bool entered = false;
	PgqPasswords first;
	PgqPasswords second;
	size_t		length;

	if (!entered)
		fuzz_enter_directory();
	entered = true;
	fuzz_write_file(FILE_NAME, bytes, size);
	pgq_passfile_read_role_passwords(ROLE, &first);
	fuzz_require(first.count >= 0 && first.count <= 2);
	/* Skip files that have no password for the role, or that contain a NUL byte. */
	if (first.count == 0 || memchr(bytes, '\0', size) != NULL)
		return false;
	length = others(before);
	fuzz_require(pgq_passfile_replace_role_passwords(ROLE, &first));
	pgq_passfile_read_role_passwords(ROLE, &second);
	fuzz_require(second.count == first.count);
	for (int i = 0; i < first.count; i++)
		fuzz_require(strcmp(first.text[i], second.text[i]) == 0);
	fuzz_require(others(after) == length && memcmp(before, after, length) == 0);
	return true;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"*:*:*:" ROLE ":secret\n", "# mine\nh:1:d:u:p\n*:*:*:" ROLE ":a\\:b\\\\c\r\n",
		"*:*:*:" ROLE ":new\n*:*:*:" ROLE ":old\nh:1:d:u:p", "*:*:*:*:x",
		"*:*:*:" ROLE ":ends with a\\\n*:*:*:" ROLE ":b\n",
		"backup:*:*:*:theirs\n*:*:*:*:ours\n", "backup:*:*:*:theirs\n*:*:*:" ROLE ":ours"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"#*:*:*:" ROLE ":x", "*:*:*:other:x\n", "*:*:" ROLE ":x"};

	return fuzz_text(texts, number, bytes);
}
