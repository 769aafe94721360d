/*
 * guessable_secret.c
 *	  Recognize a cluster secret that is a placeholder or a simple pattern.
 *
 * The same object file is linked into the library and the command.
 */
#include "guessable_secret.h"

#include <ctype.h>

#include "common/fe_memutils.h"
#include "net/secret_keys.h"

#define REPEATED_LENGTH		10		/* random text does not repeat so many characters */
#define BASE64_CHARACTERS	"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=-_"

/*
 * Return why the text is easy to guess, or NULL.  Random text may contain punctuation, so a
 * template's variable is recognized by its runs of letters of one case.
 */
static const char *
find_guessable_part(const char *text)
{
	static const char *const words[] = {"change", "cluster", "example", "password", "placeholder",
	"quorum", "replace", "secret", "vault"};
	size_t		length = strlen(text);
	size_t		same_case = 0;
	size_t		neighbors = 0;
	bool		is_placeholder = strncmp(text, "${", 2) == 0 || strncmp(text, "{{", 2) == 0;

	for (const unsigned char *c = (const unsigned char *) text; c[0] != '\0' && c[1] != '\0'; c++)
	{
		same_case += (islower(c[0]) && islower(c[1])) || (isupper(c[0]) && isupper(c[1]));
		neighbors += abs(c[0] - c[1]) <= 1;
	}
	for (size_t i = 0; i < lengthof(words); i++)
		is_placeholder |= strcasestr(text, words[i]) != NULL;
	if (is_placeholder || (strspn(text, BASE64_CHARACTERS) < length && 2 * same_case > length))
		return "it looks like a placeholder";
	if (length == 0 || 4 * neighbors > 3 * length ||
		memmem(text + 1, length - 1, text, Min(length, REPEATED_LENGTH)) != NULL)
		return "it is not random";
	return NULL;
}

/* Return why a secret in the text of a secret file is easy to guess, or NULL. */
const char *
pgq_secret_find_guessable_part(const char *text)
{
	const char *reason = strstr(text, PGQ_SECRET_PREFIX) == NULL ? find_guessable_part(text) : NULL;

	while (reason == NULL && (text = strstr(text, PGQ_SECRET_PREFIX)) != NULL)
	{
		text += strlen(PGQ_SECRET_PREFIX);
		reason = find_guessable_part(pnstrdup(text, strspn(text, "0123456789abcdefABCDEF")));
	}
	return reason;
}
