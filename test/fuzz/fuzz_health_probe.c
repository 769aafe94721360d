/*
 * fuzz_health_probe.c
 *	  Fuzz target: parsing of the server's response to the health probe, which tests whether clients
 *	  can connect (src/pg/worker/health_probe.c).
 *
 * The result must not depend on how the response is split into reads, or on stale buffer contents.
 */
#include "server.h"

#include <sys/socket.h>

static const uint8_t *coming;
static size_t coming_size;
static size_t part;

static ssize_t
receive(char *into, size_t size)
{
	size_t		length = Min(Min(coming_size, part), size);

	if (length == 0)
	{
		errno = EAGAIN;
		return -1;
	}
	memcpy(into, coming, length);
	coming += length;
	coming_size -= length;
	return (ssize_t) length;
}

#define recv(sock, into, size, flags) receive((into), (size))
#include "../../src/pg/worker/health_probe.c"	/* NOLINT(bugprone-suspicious-include) */

/*
 * Parse a response in chunks of "parts" bytes, with the buffer prefilled with the byte "rest".  The
 * first input byte selects the probe method.
 */
static ProbeResult
answer_to(const uint8_t *bytes, size_t size, size_t parts, int rest)
{
	memset(&probe, rest, sizeof(probe));
	probe.length = 0;
	probe.method = bytes[0] % 3;
	probe.reason[0] = '\0';
	coming = bytes + 1;
	coming_size = size - 1;
	part = parts;
	return read_response();
}

void
pgq_lock_hog_launch_terminator(void)
{
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char		reason[sizeof(probe.reason)];
	ProbeResult		answer;

	if (size < 2)
		return false;
	answer = answer_to(bytes, size, SIZE_MAX, 0);
	strlcpy(reason, probe.reason, sizeof(reason));
	fuzz_require(answer_to(bytes, size, SIZE_MAX, '3') == answer);
	fuzz_require(strcmp(reason, probe.reason) == 0);
	for (size_t parts = 1; parts < size; parts = 3 * parts + 1)
		fuzz_require(answer_to(bytes, size, parts, '3') == answer);
	return answer == RESULT_ACCEPTED;
}

#define READY	"Z\0\0\0\5I"
#define ENTERED "R\0\0\0\10\0\0\0\0"
#define ERROR_OF(state) "E\0\0\0\17C" state "\0Mno\0"

static size_t
put(const char *text, size_t size, uint8_t *bytes)
{
	memcpy(bytes, text, size);
	return size;
}

#define PUT(text) put((text), sizeof(text) - 1, bytes)

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	switch (number)
	{
		case 0:
			return PUT("\0" ENTERED "S\0\0\0\11a\0bc\0" READY);
		case 1:
			return PUT("\1R\0\0\0\10\0\0\0\5");
		case 2:
			return PUT("\2N");
		case 3:
			return PUT("\0N\0\0\0\6M\0" ENTERED READY);
		default:
			return 0;
	}
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	switch (number)
	{
		case 0:
			return PUT("\0" ENTERED ERROR_OF("53000"));
		case 1:
			return PUT("\0" ERROR_OF("28000") READY);
		case 2:
			return PUT("\0Ecould not fork new process for connection: no memory\n");
		case 3:
			/* An ErrorResponse with an unterminated field. */
			return PUT("\0E\0\0\0\6C5");
		default:
			return 0;
	}
}
