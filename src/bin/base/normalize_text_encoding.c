/*
 * normalize_text_encoding.c
 *	  Normalize text that a user has pasted or saved with an editor.
 *
 * Tokens and secrets are often copied through Windows tools or mail, which add byte order marks,
 * UTF-16 encoding, CRLF line endings or non-breaking spaces.  This file is also linked into the
 * witness, so it must not depend on libpq.
 */
#include "file_io.h"

#include <iconv.h>

/*
 * Convert UTF-16 with a byte order mark to an allocated UTF-8 string, and update *length.  Returns
 * NULL, with errno set, on failure.  A line that was read up to its newline byte may lack the last
 * byte; that newline is dropped.
 */
static char *
convert_utf16(const char *bytes, size_t *length)
{
	iconv_t		converter = iconv_open("UTF-8", "UTF-16");
	size_t		left = *length - (*length % 2 == 1 && bytes[*length - 1] == '\n');
	size_t		room = 2 * left;
	char	   *in = unconstify(char *, bytes);
	char	   *text = pg_malloc0(room + 1);
	char	   *out = text;
	bool		converted;

	if (converter == (iconv_t) -1)	/* NOLINT(performance-no-int-to-ptr) */
		return NULL;
	converted = iconv(converter, &in, &left, &out, &room) != (size_t) -1;
	(void) iconv_close(converter);
	*length = out - text;
	return converted ? text : NULL;
}

/* Return the text as an allocated UTF-8 string.  Logs an error and returns NULL if it is none. */
static char *
decode(const char *bytes, size_t length, const char *name)
{
	if (length >= 3 && memcmp(bytes, "\xef\xbb\xbf", 3) == 0)
	{
		bytes += 3;
		length -= 3;
	}
	else if (length >= 2 && (memcmp(bytes, "\xff\xfe", 2) == 0 || memcmp(bytes, "\xfe\xff", 2) == 0))
	{
		bytes = convert_utf16(bytes, &length);
		if (bytes == NULL)
		{
			pg_log_error("could not convert \"%s\" from UTF-16: %m", name);
			pg_log_error_hint("Save it as UTF-8.");
			return NULL;
		}
	}
	while (length > 0 && bytes[length - 1] == '\0')
		length--;
	if (strnlen(bytes, length) == length)
		return pnstrdup(bytes, length);
	pg_log_error("\"%s\" is not a text file: byte %zu is a null byte", name, strlen(bytes) + 1);
	pg_log_error_hint("If it is in UTF-16 without a byte order mark, save it as UTF-8.");
	return NULL;
}

/*
 * Return the input as an allocated UTF-8 string.  Converts UTF-16, removes a byte order mark, turns
 * CRLF and CR into LF, and replaces non-breaking spaces by ordinary ones.  If the input is not
 * text, logs an error with its name and returns NULL.
 */
char *
normalize_text_input(const char *bytes, size_t length, const char *name)
{
	char	   *text = decode(bytes, length, name);
	char	   *to = text;

	if (text == NULL)
		return NULL;
	for (const char *from = text; *from != '\0'; from++)
	{
		if (from[0] == '\r' && from[1] == '\n')
			continue;
		if (from[0] == '\xc2' && from[1] == '\xa0')
		{
			*to++ = ' ';
			from++;
			continue;
		}
		*to++ = *from == '\r' ? '\n' : *from;
	}
	*to = '\0';
	return text;
}
