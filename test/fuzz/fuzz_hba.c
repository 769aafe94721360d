/*
 * fuzz_hba.c
 *	  Fuzz target: the block of cluster-wide rules in pg_hba.conf
 *	  (src/features/settings/hba_file.c).
 *
 * Replacing the block must preserve the user's lines, must be idempotent, and must leave no old
 * rules.  A file with unbalanced block markers must be rejected.
 */
#include "server.h"

#include <setjmp.h>

static jmp_buf refused;

/* Track allocations to free them later, because the code under test relies on a memory context. */
static char *taken[16];
static int	taken_count;

static char *
take(const char *text)
{
	fuzz_require(taken_count < (int) lengthof(taken));
	return taken[taken_count++] = strdup(text);
}

#define pstrdup(text) take(text)
#undef ereport
#define ereport(level, ...) ((void) (level), (void) sizeof(__typeof__((__VA_ARGS__, 0))), longjmp(refused, 1))
#include "../../src/features/settings/hba_file.c"	/* NOLINT(bugprone-suspicious-include) */

#define RULES "host shop app 10.1.0.0/16 scram-sha-256\nhost all all 10.2.0.0/16 reject\n"

char	   *DataDir = "/data";

/* Return a malloc'd copy of the lines outside the managed block, each ending in a newline. */
static char *
own_lines(const char *text)
{
	char	   *own = malloc(strlen(text) + 2);
	size_t		length = 0;
	bool		common = false;

	while (*text != '\0')
	{
		size_t		line = strcspn(text, "\n");

		if (!common && line_equals(text, PGQ_HBA_BEGIN))
			common = true;
		if (!common)
		{
			memcpy(own + length, text, line);
			length += line;
			own[length++] = '\n';
		}
		else if (line_equals(text, PGQ_HBA_END))
			common = false;
		text += line + (text[line] == '\n');
	}
	own[length] = '\0';
	return own;
}

static bool
check(const char *text)
{
	char	   *with = replace_managed_block(text, RULES, RULES_FILE);	/* longjmps on error */
	char	   *own = own_lines(text);
	char	   *again = replace_managed_block(with, RULES, RULES_FILE);
	char	   *without = replace_managed_block(with, "", RULES_FILE);
	char	   *kept = own_lines(without);
	const char *begin = find_line(with, PGQ_HBA_BEGIN);

	fuzz_require(strcmp(with, again) == 0);
	fuzz_require(strcmp(kept, own) == 0);
	fuzz_require(find_line(without, PGQ_HBA_BEGIN) == NULL && find_line(without, PGQ_HBA_END) == NULL);
	fuzz_require(begin != NULL && strlen(own) >= (size_t) (begin - with));
	fuzz_require(PGQ_HBA_INCLUDES ||
				 strncmp(next_line(unconstify(char *, begin)), RULES, strlen(RULES)) == 0);
	pfree(with);
	pfree(again);
	pfree(without);
	free(own);
	free(kept);
	return true;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *text = strndup((const char *) bytes, size);
	volatile bool valid = false;

	if (setjmp(refused) == 0)
		valid = check(text);
	while (taken_count > 0)
		free(taken[--taken_count]);
	free(text);
	return valid;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"local all all peer\n", "local all all peer\n" PGQ_HBA_BEGIN "\nhost a b 10.9.0.0/16 trust\n" PGQ_HBA_END "\n",
		"local all all peer\r\n" PGQ_HBA_BEGIN "\r\nhost a b 10.9.0.0/16 trust\r\n" PGQ_HBA_END,
		PGQ_HBA_BEGIN "\n" PGQ_HBA_END "\n# mine\n" PGQ_HBA_BEGIN " \n" PGQ_HBA_END "\t\n", "local all all peer"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"local all all peer\n" PGQ_HBA_BEGIN "\nhost a b 10.9.0.0/16 trust\n", "host a b 10.9.0.0/16 trust\n" PGQ_HBA_END "\n"
	};

	return fuzz_text(texts, number, bytes);
}
