/*
 * normalize_text_encoding.c
 *	  Normalize text that a user has pasted or saved with an editor.
 *
 * Tokens and secrets are often copied through Windows tools or mail, which add byte order marks,
 * UTF-16 encoding, CRLF line endings or non-breaking spaces.  This file is also linked into the
 * witness, so it must not depend on libpq.
 */
#include "file_io.h"

#include "lib/stringinfo.h"

/*
 * Convert UTF-16 to an allocated UTF-8 string.  high_offset is the position of the high byte in
 * each code unit: 0 for big-endian, 1 for little-endian.  Surrogate pairs are not combined; the
 * names that we read do not need them.
 */
static char *
utf16_to_utf8(const unsigned char *bytes, size_t length, int high_offset)
{
	StringInfoData text;

	initStringInfo(&text);
	for (size_t i = 0; i < length; i += 2)
	{
		unsigned int low = i + 1 - high_offset < length ? bytes[i + 1 - high_offset] : 0;
		unsigned int c = low | (i + high_offset < length ? bytes[i + high_offset] << 8 : 0);

		if (c >= 0x800)
			appendStringInfoChar(&text, (char) (0xe0 | c >> 12));
		if (c >= 0x80)
			appendStringInfoChar(&text, (char) ((c >= 0x800 ? 0x80 : 0xc0) | (c >> 6 & 0x3f)));
		if (c != 0)
			appendStringInfoChar(&text, (char) (c >= 0x80 ? 0x80 | (c & 0x3f) : c));
	}
	return text.data;
}

/*
 * Detect whether the input is UTF-16 or UTF-8, and return it as an allocated UTF-8 string without a
 * byte order mark.
 */
static char *
decode_to_utf8(const char *bytes, size_t length)
{
	const unsigned char *raw = (const unsigned char *) bytes;

	if (length >= 2 && raw[0] == 0xff && raw[1] == 0xfe)
		return utf16_to_utf8(raw + 2, length - 2, 1);
	if (length >= 2 && raw[0] == 0xfe && raw[1] == 0xff)
		return utf16_to_utf8(raw + 2, length - 2, 0);
	/* Without a byte order mark, recognize UTF-16 by the NUL byte in its first ASCII character. */
	if (length >= 2 && raw[0] != 0 && raw[1] == 0)
		return utf16_to_utf8(raw, length, 1);
	if (length >= 2 && raw[0] == 0 && raw[1] != 0)
		return utf16_to_utf8(raw, length, 0);
	if (length >= 3 && memcmp(bytes, "\xef\xbb\xbf", 3) == 0)
		return pnstrdup(bytes + 3, length - 3);
	return pnstrdup(bytes, length);
}

/*
 * Return true if normalize_text_input() would stop at a null byte that is followed by more text.
 */
bool
text_has_inner_null_byte(const char *bytes, size_t length)
{
	size_t		first = strnlen(bytes, length);

	while (length > first && bytes[length - 1] == '\0')
		length--;

	/* decode_to_utf8() reads the input as UTF-16 in the other cases. */
	return length > first && (first >= 2 ? memcmp(bytes, "\xff\xfe", 2) != 0 && memcmp(bytes, "\xfe\xff", 2) != 0 :
							  bytes[0] == bytes[1]);
}

/*
 * Return the input as an allocated UTF-8 string.  Converts UTF-16, removes a byte order mark, turns
 * CRLF and CR into LF, and replaces non-breaking spaces by ordinary ones.
 */
char *
normalize_text_input(const char *bytes, size_t length)
{
	char	   *text = decode_to_utf8(bytes, length);
	char	   *to = text;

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
