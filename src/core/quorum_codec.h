/*
 * quorum_codec.h
 *	  Fields as bytes: the same lines write them and read them again.
 *
 * Integers are little-endian, a text has its length before it.  A reader never trusts what it
 * reads: a number out of its range or a text without its end makes the whole input invalid.
 */
#ifndef QUORUM_CODEC_H
#define QUORUM_CODEC_H

#include "quorum_types.h"

typedef struct QuorumCodec
{
	uint8_t    *bytes;
	size_t		size;
	size_t		used;
	bool		encoding;			/* else it reads, and changes the fields */
	bool		failed;			/* for good: no room, or not valid; what is read then is 0 */
	int			minor;			/* version of the input */
} QuorumCodec;

extern void quorum_codec_bytes(QuorumCodec *b, void *data, size_t length);
extern void quorum_codec_string(QuorumCodec *b, char *text, size_t limit);

/* Of 1 to 8 bytes. */
extern void quorum_codec_put_uint(QuorumCodec *b, uint64_t value, int width);

/* Outside of low to high the input is invalid, and low is returned. */
extern uint64_t quorum_codec_get_uint(QuorumCodec *b, int width, uint64_t low, uint64_t high);

/* A field of any integer type.  What is written is not touched: it may be constant. */
#define QUORUM_RANGE(b, field, width, low, high) \
	do { \
		if ((b)->encoding) \
			quorum_codec_put_uint(b, (uint64_t) (field), width); \
		else \
			(field) = (__typeof__(field)) quorum_codec_get_uint(b, width, low, high); \
	} while (0)

#define QUORUM_NUMBER(b, field, width) QUORUM_RANGE(b, field, width, 0, UINT64_MAX)
#define QUORUM_BOOL(b, field) QUORUM_RANGE(b, field, 1, 0, 1)

/* A length of time: never negative, so that sums of two do not overflow a check. */
#define QUORUM_TIME(b, field) QUORUM_RANGE(b, field, 8, 0, (uint64_t) QUORUM_NEVER)

#endif							/* QUORUM_CODEC_H */
