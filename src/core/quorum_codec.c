/*
 * quorum_codec.c
 *	  Puts fields into bytes, and gets them out again.
 */
#include "quorum_codec.h"

#include <string.h>

void
quorum_bytes_raw(QuorumBytes *b, void *data, size_t length)
{
	if (b->failed || b->size - b->used < length)
	{
		b->failed = true;
		if (!b->writes)
			memset(data, 0, length);
		return;
	}
	if (b->writes)
		memcpy(b->bytes + b->used, data, length);
	else
		memcpy(data, b->bytes + b->used, length);
	b->used += length;
}

void
quorum_bytes_put(QuorumBytes *b, uint64_t value, int width)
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
quorum_bytes_get(QuorumBytes *b, int width, uint64_t low, uint64_t high)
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
length_of(const char *text, size_t limit)
{
	size_t		length = 0;

	while (length < limit && text[length] != '\0')
		length++;
	return length;
}

void
quorum_bytes_text(QuorumBytes *b, char *text, size_t limit)
{
	size_t		length = b->writes ? length_of(text, limit - 1) : 0;

	QUORUM_RANGE(b, length, 2, 0, limit - 1);
	quorum_bytes_raw(b, text, length);
	if (b->writes)
		return;
	memset(text + length, 0, limit - length);
	if (length_of(text, length) < length)
		b->failed = true;
}
