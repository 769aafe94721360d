/*
 * fuzz_up_report.c
 *	  Fuzz target: the answer of a node to "pg_quorum up" (src/bin/up/up_discovery.c).
 *
 * The input is the greeting, followed by the contents of a TLS record; fuzz_tls.c covers TLS itself.
 * A node counts as empty, which allows a new cluster, only after a complete report with our own
 * member list.  No connection is made.
 */
#include "postgres_fe.h"

#include <poll.h>
#include <sys/socket.h>

#include "fuzz.h"

static const uint8_t *unread;
static size_t unread_size;

static ssize_t
read_input(void *buffer, size_t size)
{
	size = Min(size, unread_size);
	memcpy(buffer, unread, size);
	unread += size;
	unread_size -= size;
	return (ssize_t) size;
}

#define connect(fd, address, size) 0
#define poll(polled, count, ms) ((void) (polled), 1)
#define recv(fd, buffer, size, flags) read_input((buffer), (size))
#define monotonic_ms fake_monotonic_ms
#include "../../src/bin/up/up_discovery.c"	/* NOLINT(bugprone-suspicious-include) */

static const Up declared = {
	.nodes = {
		{"127.0.0.1", 7432, 5432, "127.0.0.1:7432", false}, {"127.0.0.2", 7432, 5432, "127.0.0.2:7432", false}
	},
	.count = 2
};

int64
fake_monotonic_ms(void)
{
	return 0;
}

bool
pgq_tls_connect(PgqTls *tls, const PgqSocket *sock, const PgqTlsKey *key)
{
	*tls = (PgqTls) {.sock = sock,.key = *key};
	return true;
}

ssize_t
pgq_tls_read(PgqTls *tls, uint8 *bytes, size_t size)
{
	fuzz_require(tls->sock != NULL);
	return read_input(bytes, size);
}

void
pgq_tls_end(PgqTls *tls)
{
	tls->sock = NULL;
}

static size_t
write_answer(uint8_t *bytes, bool is_empty, int sender)
{
	Report		report = {.is_empty = is_empty,.incarnation = {1, 2, 3}};

	hash_declaration(&declared, &declared.nodes[sender], report.declaration);
	fuzz_release();
	memcpy(bytes, GREETING, GREETING_SIZE);
	memcpy(bytes + GREETING_SIZE, &report, sizeof(report));
	return GREETING_SIZE + sizeof(report);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	Answer		answer = {0};

	unread = bytes;
	unread_size = size;
	fuzz_require(ask_node(&declared, &declared.nodes[0], &answer)[0] != '\0');
	fuzz_release();
	if (answer.kind == ANSWER_EMPTY)
	{
		uint8_t		expected[GREETING_SIZE + sizeof(Report)];
		size_t		hash_offset = GREETING_SIZE + offsetof(Report, declaration);

		fuzz_require(size >= write_answer(expected, true, 0));
		fuzz_require(memcmp(bytes, GREETING, GREETING_SIZE) == 0 && bytes[GREETING_SIZE] != 0);
		fuzz_require(memcmp(bytes + hash_offset, expected + hash_offset, PGQ_KEY_SIZE) == 0);
	}
	return answer.kind == ANSWER_EMPTY || answer.kind == ANSWER_HAS_DATA;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	if (number < 2)
		return write_answer(bytes, number == 0, 0);
	return number == 2 ? strlcpy((char *) bytes, CHALLENGE_MAGIC, FUZZ_INPUT_MAX) : 0;
}

/* Invalid inputs: the report of a different node, and a truncated report. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	return number < 2 ? write_answer(bytes, number == 0, number == 0) - number : 0;
}
