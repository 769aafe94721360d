/*
 * secret_keys.h
 *	  Formats of a cluster secret, and the keys that are derived from it.
 */
#ifndef PGQ_SECRET_KEYS_H
#define PGQ_SECRET_KEYS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PGQ_KEY_SIZE			32
#define PGQ_SECRET_PREFIX		"pgq2-secret:"
#define PGQ_WITNESS_KEY_PREFIX	"pgq2-witness:"

/* Size of a buffer for a format 2 secret or a witness key in text form, with the terminator. */
#define PGQ_SECRET_LINE_SIZE	(sizeof(PGQ_WITNESS_KEY_PREFIX) + 2 * (size_t) PGQ_KEY_SIZE)

typedef enum PgqSecretFormat
{
	PGQ_SECRET_FORMAT_1,		/* any other line: used as it is, without TLS */
	PGQ_SECRET_FORMAT_2,		/* "pgq2-secret:" and 64 lower-case hex digits */
	PGQ_SECRET_WITNESS_KEY		/* "pgq2-witness:" and the witness port key in hex */
} PgqSecretFormat;

typedef enum PgqKeyPurpose
{
	PGQ_KEY_MEMBER_PORT,		/* TLS pre-shared key between servers with data */
	PGQ_KEY_WITNESS_PORT,		/* TLS pre-shared key of each link with a witness */
	PGQ_KEY_ROOT,				/* seed of the cluster's certificate authority */
	PGQ_KEY_STREAM,				/* HMAC key of quorum.stream_proof */
	PGQ_KEY_OWNER,				/* HMAC key of quorum.owner_proof */
	PGQ_KEY_TICKET,				/* HMAC key of the proxy's tickets */
	PGQ_KEY_TRIAL,				/* HMAC key of trials of settings */
	PGQ_KEY_PASSWORD,			/* password of the members' role after a rotation */
	PGQ_KEY_DISCOVERY,			/* TLS pre-shared key between runs of "pg_quorum up" */
	PGQ_KEY_MIGRATION			/* TLS pre-shared key for replacing a format 1 secret */
} PgqKeyPurpose;

extern PgqSecretFormat pgq_secret_format(const void *line, size_t size);
extern bool pgq_secret_generate(char *line);
extern bool pgq_secret_derive_key(uint8_t *key, const void *line, size_t size,
								  PgqKeyPurpose purpose);
extern bool pgq_secret_witness_line(char *result, const void *line, size_t size);
extern bool pgq_hkdf(uint8_t *result, size_t result_size, const void *key, size_t key_size,
					 const char *label);
extern bool pgq_mac_equal(const void *a, const void *b, size_t size);

#endif							/* PGQ_SECRET_KEYS_H */
