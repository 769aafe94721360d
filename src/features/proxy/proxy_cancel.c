/*
 * proxy_cancel.c
 *	  Forward a cancel request to the server that runs a forwarded session.
 *
 * Like libpq, we wait until the target closes the connection, which means that it has signaled the
 * backend.  The client's next statement is forwarded only after that, so it cannot be canceled by
 * mistake.  We do not use PQcancel(), which would wait forever for a hung server and sends the key
 * in clear text.  Runs in the forwarding backend.
 */
#include "postgres.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "libpq-fe.h"
#include "libpq/pqcomm.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/latch.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "proxy.h"

#define CANCEL_TIMEOUT_US		UINT64CONST(2000000)

/* Wait for an event on the socket.  Returns false when the monotonic time "until" is reached. */
static bool
wait_for_socket(pgsocket sock, int event, uint64 until)
{
	while (pgq_now_mono() < until)
	{
		if (WaitLatchOrSocket(MyLatch, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH | event, sock,
							  (long) ((until - pgq_now_mono()) / 1000) + 1,
							  PG_WAIT_EXTENSION) & event)
			return true;
	}
	return false;
}

/* Connect the socket and send the first packet.  Returns false on error or timeout. */
static bool
connect_and_send(pgsocket sock, const struct sockaddr_storage *address, socklen_t length,
				 const void *packet, size_t size, uint64 until)
{
	return pg_set_noblock(sock) &&
		(connect(sock, (const struct sockaddr *) address, length) == 0 || errno == EINPROGRESS) &&
		wait_for_socket(sock, WL_SOCKET_WRITEABLE, until) &&
		send(sock, packet, size, MSG_NOSIGNAL) == (ssize_t) size;
}

/* Discard input until the server closes the connection.  Returns false on timeout. */
static bool
wait_for_close(pgsocket sock, uint64 until)
{
	char		discarded[256];
	ssize_t		got;

	do
	{
		if (!wait_for_socket(sock, WL_SOCKET_READABLE, until))
			return false;
		got = recv(sock, discarded, sizeof(discarded), 0);
	} while (got > 0 || (got < 0 && (errno == EAGAIN || errno == EINTR)));
	return true;
}

/*
 * After a failed OpenSSL call, wait until it can be repeated.  Returns false on error or timeout.
 */
static bool
wait_for_tls(SSL *tls, int result, uint64 until)
{
	int			error = SSL_get_error(tls, result);

	return (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) &&
		wait_for_socket(SSL_get_fd(tls),
						error == SSL_ERROR_WANT_READ ? WL_SOCKET_READABLE : WL_SOCKET_WRITEABLE,
						until);
}

/*
 * Return true if the new connection leads to the server of the session: it presents the same
 * certificate, or one that libpq's roots for that session accept.
 */
static bool
is_trusted_server(SSL *tls, SSL *session)
{
	X509	   *now = SSL_get_peer_certificate(tls);
	X509	   *before = SSL_get_peer_certificate(session);
	bool		trusted = now != NULL && before != NULL &&
		(ASN1_STRING_cmp(X509_get0_pubkey_bitstr(now), X509_get0_pubkey_bitstr(before)) == 0 ||
		 SSL_get_verify_mode(session) == SSL_VERIFY_NONE ||
		 (SSL_get_verify_result(tls) == X509_V_OK &&
		  X509_NAME_cmp(X509_get_subject_name(now), X509_get_subject_name(before)) == 0));

	X509_free(now);
	X509_free(before);
	return trusted;
}

/*
 * Read the answer to an SSLRequest, perform the handshake and send the packet inside TLS.  The
 * connection uses the OpenSSL context of the forwarded session.  Returns false on error or timeout.
 */
static bool
send_in_tls(pgsocket sock, SSL *session, const char *packet, int size, uint64 until)
{
	SSL		   *tls = SSL_new(SSL_get_SSL_CTX(session));
	char		answer = 0;
	int			result = 0;
	bool		ok = tls != NULL && wait_for_socket(sock, WL_SOCKET_READABLE, until) &&
		recv(sock, &answer, 1, 0) == 1 && answer == 'S' && SSL_set_fd(tls, sock);

	ERR_clear_error();
	while (ok && (result = SSL_connect(tls)) != 1)
		ok = wait_for_tls(tls, result, until);
	ok = ok && is_trusted_server(tls, session);
	while (ok && (result = SSL_write(tls, packet, size)) <= 0)
		ok = wait_for_tls(tls, result, until);
	SSL_free(tls);
	ERR_clear_error();
	if (!ok)
		errno = EPROTO;
	return ok;
}

/*
 * Send a cancel request with this key to the server of "conn", over a new connection.  That
 * connection uses TLS if conn does.  The wait is bounded.  A failure is only logged.
 */
void
pgq_proxy_forward_cancel(PGconn *conn, const PgqProxyCancelKey *key)
{
	uint64		until = pgq_now_mono() + CANCEL_TIMEOUT_US + pgq_round_trips_us(4);
	SSL		   *session = PQsslStruct(conn, "OpenSSL");
	struct sockaddr_storage address = {0};
	socklen_t	length = sizeof(address);
	char		packet[2 * sizeof(uint32) + sizeof(key->bytes)];
	uint32		size = 2 * sizeof(uint32) + key->size;
	uint32		head[2] = {pg_hton32(size), pg_hton32(CANCEL_REQUEST_CODE)};
	uint32		ssl_request[2] = {pg_hton32(sizeof(ssl_request)), pg_hton32(NEGOTIATE_SSL_CODE)};
	int			sock = getpeername(PQsocket(conn), (struct sockaddr *) &address, &length) == 0 ?
		socket(address.ss_family, SOCK_STREAM, 0) : -1;
	bool		sent = sock >= 0;

	memcpy(packet, head, sizeof(head));
	memcpy(packet + sizeof(head), key->bytes, key->size);
	if (session == NULL)
		sent = sent && connect_and_send(sock, &address, length, packet, size, until);
	else
		sent = sent &&
			connect_and_send(sock, &address, length, ssl_request, sizeof(ssl_request), until) &&
			send_in_tls(sock, session, packet, (int) size, until);
	if (!sent || !wait_for_close(sock, until))
		ereport(LOG,
				(errmsg("quorum: could not forward a cancel request: %m")));
	if (sock >= 0)
		close(sock);
}
