/*
 * transport_tls.c
 *	  TLS 1.3 with an external pre-shared key and ECDHE on the quorum port.
 *
 * The acceptor sends its Challenge in clear text, as in every release.  A dialler whose secret has
 * format 2 then starts TLS, and Hello, Welcome and frames travel inside it.  The key authenticates
 * both ends, and ECDHE keeps recorded traffic secret if the key leaks later.  The node IDs in the
 * Hello prevent a connection from being reflected to its sender (RFC 9257, section 8).  There are
 * no certificates, session tickets or early data.  Implements rule K5.
 *
 * The functions never block: the handshake advances with each read and write.  OpenSSL allocates
 * memory for each connection, and a failure to do so costs only that connection.  Its error queue
 * is shared with the rest of the process, so we clear it around each call.
 *
 * This code runs in the process that owns the quorum port.
 */
#include "transport_tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

#define CIPHER_SUITE	"TLS_AES_128_GCM_SHA256"

static const uint8 cipher_suite_id[] = {0x13, 0x01};

/*
 * Fill in a key from PGQ_KEY_SIZE bytes of key material.  The identity and the HMAC key are derived
 * from it, so that only TLS uses the key itself.  Returns false if OpenSSL fails.
 */
bool
pgq_tls_key_init(PgqTlsKey *key, PgqTlsKeyKind kind, const uint8 *material)
{
	key->kind = kind;
	memcpy(key->psk, material, PGQ_KEY_SIZE);
	return pgq_hkdf(key->id, sizeof(key->id), material, PGQ_KEY_SIZE, "pg_quorum 2 key id") &&
		pgq_hkdf(key->hmac_key, PGQ_KEY_SIZE, material, PGQ_KEY_SIZE, "pg_quorum 2 frames");
}

/* ---- socket I/O for OpenSSL ---- */

static bool
would_block(ssize_t result)
{
	return result < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR);
}

static int
bio_read(BIO *bio, char *bytes, int size)
{
	const PgqTls *tls = BIO_get_data(bio);
	ssize_t		result = recv(tls->sock->fd, bytes, size, 0);

	BIO_clear_retry_flags(bio);
	if (would_block(result))
		BIO_set_retry_read(bio);
	return (int) result;
}

/* Unlike OpenSSL's own socket BIO, this does not raise SIGPIPE. */
static int
bio_write(BIO *bio, const char *bytes, int size)
{
	const PgqTls *tls = BIO_get_data(bio);
	ssize_t		result = send(tls->sock->fd, bytes, size, MSG_NOSIGNAL);

	BIO_clear_retry_flags(bio);
	if (would_block(result))
		BIO_set_retry_write(bio);
	return (int) result;
}

/*
 * Support only flushing, which has nothing to do.  Without BIO_CTRL_EOF, OpenSSL reports the end of
 * the stream as a socket error.  That is correct here, because frames have their own length.
 */
static long
bio_control(BIO *bio, int command, long number, void *pointer)
{
	return command == BIO_CTRL_FLUSH;
}

static BIO *
create_bio(PgqTls *tls)
{
	static BIO_METHOD *method;
	BIO		   *bio;

	if (method == NULL)
		method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "quorum port");
	if (method == NULL || !BIO_meth_set_read(method, bio_read) ||
		!BIO_meth_set_write(method, bio_write) || !BIO_meth_set_ctrl(method, bio_control))
		return NULL;
	bio = BIO_new(method);
	if (bio == NULL)
		return NULL;
	BIO_set_data(bio, tls);
	BIO_set_init(bio, 1);
	return bio;
}

/* ---- handshake ---- */

/* Return the session object by which OpenSSL represents a pre-shared key, or NULL on failure. */
static SSL_SESSION *
create_psk_session(SSL *ssl, const PgqTlsKey *key)
{
	SSL_SESSION *session = SSL_SESSION_new();

	if (session != NULL && SSL_SESSION_set1_master_key(session, key->psk, sizeof(key->psk)) &&
		SSL_SESSION_set_cipher(session, SSL_CIPHER_find(ssl, cipher_suite_id)) &&
		SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION))
		return session;
	SSL_SESSION_free(session);
	return NULL;
}

/* OpenSSL callback in the dialler: supply the key for the ClientHello. */
static int
offer_key(SSL *ssl, const EVP_MD *digest, const uint8 **id, size_t *size, SSL_SESSION **session)
{
	const PgqTls *tls = SSL_get_app_data(ssl);

	*id = tls->key.id;
	*size = sizeof(tls->key.id);
	*session = create_psk_session(ssl, &tls->key);
	return *session != NULL;
}

/* OpenSSL callback in the acceptor: find the key that the dialler names, or fail the handshake. */
static int
find_key(SSL *ssl, const uint8 *id, size_t size, SSL_SESSION **session)
{
	PgqTls	   *tls = SSL_get_app_data(ssl);

	tls->key_offered = true;
	*session = size == PGQ_TLS_KEY_ID_SIZE && tls->lookup(id, &tls->key) ?
		create_psk_session(ssl, &tls->key) : NULL;
	return *session != NULL;
}

/*
 * OpenSSL callback in the dialler: reject any certificate.  By default, an acceptor that does not
 * have the key could complete the handshake with a certificate of its own instead.
 */
static int
reject_certificate(X509_STORE_CTX *store, void *argument)
{
	return 0;
}

static SSL_CTX *
create_context(void)
{
	SSL_CTX    *context = SSL_CTX_new(TLS_method());

	if (context == NULL || !SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) ||
		!SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION) ||
		!SSL_CTX_set_ciphersuites(context, CIPHER_SUITE) ||
		!SSL_CTX_set1_groups_list(context, "P-256") || !SSL_CTX_set_num_tickets(context, 0))
	{
		SSL_CTX_free(context);
		return NULL;
	}
	SSL_CTX_clear_options(context, SSL_OP_ALLOW_NO_DHE_KEX | SSL_OP_ENABLE_MIDDLEBOX_COMPAT);
	SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
	SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	/* Return to the event loop after each record, even if the peer sends only key updates. */
	SSL_CTX_clear_mode(context, SSL_MODE_AUTO_RETRY);
	SSL_CTX_set_psk_use_session_callback(context, offer_key);
	SSL_CTX_set_psk_find_session_callback(context, find_key);
	SSL_CTX_set_cert_verify_callback(context, reject_certificate, NULL);
	return context;
}

static bool
create_connection(PgqTls *tls, const PgqSocket *sock)
{
	static SSL_CTX *context;
	BIO		   *bio;

	Assert(tls->ssl == NULL);
	if (context == NULL)
		context = create_context();
	tls->sock = sock;
	tls->ssl = context != NULL ? SSL_new(context) : NULL;
	bio = tls->ssl != NULL && SSL_set_app_data(tls->ssl, tls) ? create_bio(tls) : NULL;
	ERR_clear_error();
	if (bio == NULL)
		return false;
	SSL_set_bio(tls->ssl, bio, bio);
	return true;
}

/*
 * Start TLS as the dialler, with a copy of the key.  Returns false if OpenSSL fails.  The caller
 * must eventually call pgq_tls_end() in either case.
 */
bool
pgq_tls_connect(PgqTls *tls, const PgqSocket *sock, const PgqTlsKey *key)
{
	if (!create_connection(tls, sock))
		return false;
	tls->key = *key;
	SSL_set_verify(tls->ssl, SSL_VERIFY_PEER, NULL);
	SSL_set_connect_state(tls->ssl);
	return true;
}

/*
 * Start TLS as the acceptor.  Once pgq_tls_read() has returned data, the dialler has proved that it
 * has tls->key.  Returns false if OpenSSL fails.  The caller must eventually call pgq_tls_end() in
 * either case.
 */
bool
pgq_tls_accept(PgqTls *tls, const PgqSocket *sock, PgqTlsKeyLookup lookup)
{
	if (!create_connection(tls, sock))
		return false;
	tls->lookup = lookup;
	SSL_set_accept_state(tls->ssl);
	return true;
}

/* ---- reading and writing ---- */

/* Translate a result of SSL_read() or SSL_write() into one of recv() or send(), with errno. */
static ssize_t
translate_result(PgqTls *tls, int result)
{
	int			error = SSL_get_error(tls->ssl, result);

	ERR_clear_error();
	tls->failed = tls->failed || error == SSL_ERROR_SSL;
	if (SSL_is_init_finished(tls->ssl))
		tls->handshake_waits_for = 0;
	else
		tls->handshake_waits_for = error == SSL_ERROR_WANT_WRITE ? PGQ_WRITABLE : PGQ_READABLE;
	errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : ECONNRESET;
	return result > 0 ? result : -1;
}

/* Read like recv() on a non-blocking socket.  The end of the stream is reported as ECONNRESET. */
ssize_t
pgq_tls_read(PgqTls *tls, uint8 *bytes, size_t size)
{
	ERR_clear_error();
	return translate_result(tls, SSL_read(tls->ssl, bytes, (int) size));
}

/*
 * Write like send() on a non-blocking socket.  After EAGAIN, the next call must begin with the same
 * bytes, although they may have moved.
 */
ssize_t
pgq_tls_write(PgqTls *tls, const uint8 *bytes, size_t size)
{
	ERR_clear_error();
	return translate_result(tls, SSL_write(tls->ssl, bytes, (int) size));
}

/*
 * Return true if OpenSSL holds the rest of a record that did not fit into the caller's buffer.  The
 * socket does not become readable for those bytes.
 */
bool
pgq_tls_has_pending(const PgqTls *tls)
{
	return tls->ssl != NULL && SSL_pending(tls->ssl) > 0;
}

/* Free the TLS state, if any, and erase the key.  Sends nothing. */
void
pgq_tls_end(PgqTls *tls)
{
	SSL_free(tls->ssl);
	explicit_bzero(tls, sizeof(*tls));
}
