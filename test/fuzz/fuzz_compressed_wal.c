/*
 * fuzz_compressed_wal.c
 *	  Fuzz target: a compressed message of the WAL stream (src/pg/walsender/compression.c).
 *
 * No message may expand beyond FRAME_MAX, and the header must be preserved.  If one byte of a frame
 * that a walsender has made is damaged, the message must be rejected or yield the same WAL.
 */
#include "server.h"

#include "../../src/pg/walsender/compression.c" /* NOLINT(bugprone-suspicious-include) */

static const char header[HEADER_SIZE] = {'z', 1, 2, 3};
static char wal[FRAME_MAX + 1];

MemoryContext TopMemoryContext;

void *
MemoryContextAlloc(MemoryContext context, Size size)
{
	return malloc(size);
}

/* Encode the input as WAL, and then damage the byte of the frame that the input selects. */
static void
check_round_trip(const uint8_t *bytes, size_t size, char *plain)
{
	size_t		length = size;
	char	   *message = make_frame(header, HEADER_SIZE, LEVEL, (const char *) bytes, &length);
	size_t		at = HEADER_SIZE + (bytes[0] * 256U + bytes[size - 1]) % (length - HEADER_SIZE);
	const char *reason;

	for (int is_damaged = 0; is_damaged <= 1; is_damaged++)
	{
		size_t		result = decode_message(message, (int) length, plain, &reason);

		fuzz_require((is_damaged && result == 0) ||
					 (result == HEADER_SIZE + size && memcmp(plain + HEADER_SIZE, bytes, size) == 0));
		message[at] = (char) (message[at] ^ (1 << size % 8));
	}
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	static char plain[HEADER_SIZE + FRAME_MAX];
	const char *reason = NULL;
	int			length = decode_message((const char *) bytes, (int) size, plain, &reason);

	if (length == 0)
		fuzz_require(reason != NULL);
	else
	{
		fuzz_require(length > HEADER_SIZE && length <= HEADER_SIZE + FRAME_MAX);
		fuzz_require(plain[0] == 'w' && memcmp(plain + 1, bytes + 1, HEADER_SIZE - 1) == 0);
	}
	if (size > 0)
		check_round_trip(bytes, size, plain);
	return length != 0;
}

/* Write a message with "size" bytes of WAL, of which the first are random digits. */
static size_t
write_message(size_t size, uint8_t *bytes)
{
	const char *message;

	fuzz_dice(size);
	for (int i = 0; i < FRAME_MIN; i++)
		wal[i] = (char) fuzz_some('0', '9');
	message = make_frame(header, HEADER_SIZE, LEVEL, wal, &size);
	memcpy(bytes, message, size);
	return size;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const size_t sizes[] = {1, 200, FRAME_MIN, FRAME_MAX};

	return number < (int) lengthof(sizes) ? write_message(sizes[number], bytes) : 0;
}

/* Invalid inputs: too much WAL, no WAL, no frame, a truncated frame, and a wrong checksum. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const size_t sizes[] = {FRAME_MAX + 1, 0, FRAME_MIN, FRAME_MIN, FRAME_MIN};
	size_t		size = number < (int) lengthof(sizes) ? write_message(sizes[number], bytes) : 0;

	if (number == 4)
		bytes[size - 1] ^= 1;
	return number == 2 ? HEADER_SIZE : number == 3 ? size - 1 : size;
}
