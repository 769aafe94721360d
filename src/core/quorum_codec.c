/*
 * quorum_codec.c
 *	  Puts fields into bytes, and gets them out again.
 */
#include "quorum_codec.h"

#include <string.h>

void
quorum_codec_bytes(QuorumCodec *b, void *data, size_t length)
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

void
quorum_codec_string(QuorumCodec *b, char *text, size_t limit)
{
	size_t		length = b->encoding ? bounded_strlen(text, limit - 1) : 0;

	QUORUM_RANGE(b, length, 2, 0, limit - 1);
	quorum_codec_bytes(b, text, length);
	if (b->encoding)
		return;
	memset(text + length, 0, limit - length);
	if (bounded_strlen(text, length) < length)
		b->failed = true;
}
