/*
 * quorum_codec_primitives.c
 *	  Encode and decode integers and strings.
 *
 * These are the primitives of the message and state file formats in quorum_message.c.  Errors are
 * recorded in QuorumCodec.failed, so a caller needs to check only once, at the end.
 */
#include "quorum_codec_primitives.h"

#include <string.h>

/*
 * Encode or decode "length" raw bytes.  If the buffer is exhausted or the codec has already failed,
 * sets b->failed and, when decoding, zeroes the data.
 */
void
quorum_codec_put_or_get_bytes(QuorumCodec *b, void *data, size_t length)
{
	if (b->failed || b->size - b->used < length)
	{
		b->failed = true;
		if (!b->encoding)
			memset(data, 0, length);
		return;
	}
	if (b->encoding)
		memcpy(b->bytes + b->used, data, length);
	else
		memcpy(data, b->bytes + b->used, length);
	b->used += length;
}

/*
 * Append an unsigned integer as "width" (1 to 8) little-endian bytes.  Sets b->failed if it does
 * not fit.
 */
void
quorum_codec_put_uint(QuorumCodec *b, uint64_t value, int width)
{
	if (b->failed || b->size - b->used < (size_t) width)
	{
		b->failed = true;
		return;
	}
	for (int i = 0; i < width; i++)
		b->bytes[b->used++] = (uint8_t) (value >> (8 * i));
}

/*
 * Read an unsigned integer of "width" (1 to 8) little-endian bytes.  If the input is too short or
 * the value is not between low and high, sets b->failed and returns low.
 */
uint64_t
quorum_codec_get_uint(QuorumCodec *b, int width, uint64_t low, uint64_t high)
{
	uint64_t	value = 0;

	if (b->failed || b->size - b->used < (size_t) width)
		b->failed = true;
	else
	{
		for (int i = 0; i < width; i++)
			value |= (uint64_t) b->bytes[b->used + (size_t) i] << (8 * i);
		b->used += (size_t) width;
	}
	if (value >= low && value <= high)
		return value;
	b->failed = true;
	return low;
}

static size_t
bounded_strlen(const char *text, size_t limit)
{
	size_t		length = 0;

	while (length < limit && text[length] != '\0')
		length++;
	return length;
}

/*
 * Encode or decode a string as a two-byte length followed by its bytes.  "limit" is the size of the
 * string's buffer, including the terminator.  Decoding zero-pads the buffer, and sets b->failed if
 * the string is too long or contains a zero byte.
 */
void
quorum_codec_put_or_get_string(QuorumCodec *b, char *text, size_t limit)
{
	size_t		length = b->encoding ? bounded_strlen(text, limit - 1) : 0;

	QUORUM_RANGE(b, length, 2, 0, limit - 1);
	quorum_codec_put_or_get_bytes(b, text, length);
	if (b->encoding)
		return;
	memset(text + length, 0, limit - length);
	if (bounded_strlen(text, length) < length)
		b->failed = true;
}
