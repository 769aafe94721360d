/*
 * quorum_codec_primitives.h
 *	  Encode and decode integers and strings.
 *
 * One sequence of calls serves both directions, so the encoder and the decoder of a format cannot
 * diverge.  Integers are little-endian; a string is preceded by its length.  The decoder does not
 * trust its input: an out-of-range integer or a malformed string invalidates the whole input.
 */
#ifndef QUORUM_CODEC_PRIMITIVES_H
#define QUORUM_CODEC_PRIMITIVES_H

#include "quorum_types.h"

typedef struct QuorumCodec
{
	uint8_t    *bytes;
	size_t		size;
	size_t		used;
	bool		encoding;		/* true: encode fields; false: decode into them */
	bool		failed;			/* sticky: buffer exhausted or input invalid; later reads yield 0 or
								 * the lower bound */
	int			minor;			/* minor format version of the input */
} QuorumCodec;

extern void quorum_codec_put_or_get_bytes(QuorumCodec *b, void *data, size_t length);
extern void quorum_codec_put_or_get_string(QuorumCodec *b, char *text, size_t limit);

extern void quorum_codec_put_uint(QuorumCodec *b, uint64_t value, int width);

extern uint64_t quorum_codec_get_uint(QuorumCodec *b, int width, uint64_t low, uint64_t high);

/*
 * Encode or decode a field of any integer type as "width" bytes.  A decoded value must be between
 * low and high.  Encoding does not modify the field, so it may be part of a constant structure.
 */
#define QUORUM_RANGE(b, field, width, low, high) \
	do { \
		if ((b)->encoding) \
			quorum_codec_put_uint(b, (uint64_t) (field), width); \
		else \
			(field) = (__typeof__(field)) quorum_codec_get_uint(b, width, low, high); \
	} while (0)

#define QUORUM_NUMBER(b, field, width) QUORUM_RANGE(b, field, width, 0, UINT64_MAX)
#define QUORUM_BOOL(b, field) QUORUM_RANGE(b, field, 1, 0, 1)

/*
 * Encode or decode a duration.  The decoder rejects negative values, which could make later
 * arithmetic on two durations slip past a range check.
 */
#define QUORUM_TIME(b, field) QUORUM_RANGE(b, field, 8, 0, (uint64_t) QUORUM_NEVER)

#endif							/* QUORUM_CODEC_PRIMITIVES_H */
