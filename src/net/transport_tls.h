/*
 * transport_tls.h
 *	  TLS 1.3 with a pre-shared key on the quorum port.
 */
#ifndef PGQ_TRANSPORT_TLS_H
#define PGQ_TRANSPORT_TLS_H

#include "secret_keys.h"
#include "transport_socket.h"

#define PGQ_TLS_FIRST_BYTE	0x16	/* of a ClientHello; a Hello in clear text begins with 'p' */
#define PGQ_TLS_KEY_ID_SIZE	8

typedef enum PgqTlsKeyKind
{
	PGQ_TLS_KEY_NONE,			/* clear text, or the dialler has not named a key yet */
	PGQ_TLS_KEY_MEMBER,			/* between servers with data */
	PGQ_TLS_KEY_WITNESS,		/* between a witness and any node */
	PGQ_TLS_KEY_MIGRATION,		/* derived from a format 1 secret, to deliver its successor */
	PGQ_TLS_KEY_RETIRED			/* only for telling a node that it was removed (rule M8) */
} PgqTlsKeyKind;

typedef struct PgqTlsKey
{
	PgqTlsKeyKind kind;
	uint8		id[PGQ_TLS_KEY_ID_SIZE];	/* PSK identity, sent in clear text */
	uint8		psk[PGQ_KEY_SIZE];
	uint8		hmac_key[PGQ_KEY_SIZE]; /* replaces the secret in Hello, Welcome and frames */
} PgqTlsKey;

/* Store the accepted key with this PSK identity in *key.  Returns false if there is none. */
typedef bool (*PgqTlsKeyLookup) (const uint8 *id, PgqTlsKey *key);

/* TLS state of one connection.  All zeros means clear text. */
typedef struct PgqTls
{
	struct ssl_st *ssl;
	const PgqSocket *sock;
	PgqTlsKeyLookup lookup;		/* acceptor only */
	PgqTlsKey	key;
	uint32		handshake_waits_for;	/* PGQ_READABLE or PGQ_WRITABLE; 0 after the handshake */
	bool		key_offered;	/* acceptor: the dialler has named a key, known or not */
	bool		failed;			/* TLS itself failed, as opposed to the socket */
} PgqTls;

extern bool pgq_tls_key_init(PgqTlsKey *key, PgqTlsKeyKind kind, const uint8 *material);
extern bool pgq_tls_connect(PgqTls *tls, const PgqSocket *sock, const PgqTlsKey *key);
extern bool pgq_tls_accept(PgqTls *tls, const PgqSocket *sock, PgqTlsKeyLookup lookup);
extern ssize_t pgq_tls_read(PgqTls *tls, uint8 *bytes, size_t size);
extern ssize_t pgq_tls_write(PgqTls *tls, const uint8 *bytes, size_t size);
extern bool pgq_tls_has_pending(const PgqTls *tls);
extern void pgq_tls_end(PgqTls *tls);

#endif							/* PGQ_TRANSPORT_TLS_H */
