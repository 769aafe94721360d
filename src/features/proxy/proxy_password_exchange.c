/*
 * proxy_password_exchange.c
 *	  Authenticate a client against a password verifier that the leader has supplied.
 *
 * PostgreSQL authenticates only against the local pg_authid.  If a standby has not replayed a new
 * role or password yet, proxy.c runs the exchange here instead.  The method is the one of the local
 * pg_hba.conf line, and PostgreSQL's own functions check the password.  SCRAM with channel binding
 * works, since the exchange ends on the server that the client has a TLS connection with.
 *
 * Runs in the client's backend, within PostgreSQL's authentication_timeout.
 */
#include "postgres.h"

#include "libpq/crypt.h"
#include "libpq/pqformat.h"
#include "storage/ipc.h"

#include "base/compat.h"
#include "base/libpq_backend.h"
#include "proxy.h"

#define PASSWORD_MSG			'p'
#define PASSWORD_MSG_MAX_BYTES	65535
#define MD5_SALT_SIZE			4

/* Read a PasswordMessage.  Exits if the client disconnects, as it does to prompt for a password. */
static const char *
receive_password(void)
{
	StringInfoData message;
	const char *password;
	int			type;

	initStringInfo(&message);
	pq_startmsgread();
	type = pq_getbyte();
	if (type != EOF && type != PASSWORD_MSG)
		ereport(FATAL,
				(errcode(ERRCODE_PROTOCOL_VIOLATION),
				 errmsg("expected password response, got message type %d", type)));
	if (type == EOF || pq_getmessage(&message, PASSWORD_MSG_MAX_BYTES) != 0)
		proc_exit(0);
	password = pq_getmsgrawstring(&message);
	pq_getmsgend(&message);
	return password;
}

/* Run the exchange that the pg_hba.conf line requires.  Returns STATUS_OK, _ERROR or _EOF. */
static int
exchange_password(Port *port, char *verifier, const char **detail)
{
	const char *password;
	uint8		salt[MD5_SALT_SIZE];

	if (port->hba->auth_method == uaPassword)
	{
		sendAuthRequest(port, AUTH_REQ_PASSWORD, NULL, 0);
		password = receive_password();
		return verifier == NULL || password[0] == '\0' ? STATUS_ERROR :
			plain_crypt_verify(port->user_name, verifier, password, detail);
	}
	if (port->hba->auth_method == uaSCRAM || verifier == NULL ||
		get_password_type(verifier) != PASSWORD_TYPE_MD5)
		return pgq_check_scram_auth(port, verifier, detail);
	if (!pg_strong_random(salt, sizeof(salt)))
		return STATUS_ERROR;
	sendAuthRequest(port, AUTH_REQ_MD5, (const void *) salt, sizeof(salt));
	return md5_crypt_verify(port->user_name, verifier, receive_password(), (const void *) salt,
							sizeof(salt), detail);
}

/* Raise PostgreSQL's error for a wrong password.  Only the server log gets the detail. */
void
pgq_proxy_reject_password(const char *role, const char *detail)
{
	ereport(FATAL,
			(errcode(ERRCODE_INVALID_PASSWORD),
			 errmsg("password authentication failed for user \"%s\"", role),
			 errdetail_log("%s", detail)));
}

/*
 * Authenticate the client in place of ClientAuthentication(), against "verifier"; NULL means that
 * the role has no valid password.  Nothing must have been sent to the client yet.  Calls
 * ClientAuthentication_hook with the result.  Returns only if the client is authenticated and the
 * hook returns.
 */
void
pgq_proxy_authenticate_with_verifier(Port *port, char *verifier)
{
	const char *detail = "The role has no valid password.";
	int			status = exchange_password(port, verifier, &detail);

	if (status == STATUS_OK)
	{
		pgq_set_authn_id(port, port->user_name, port->hba->auth_method);
		if (!pgq_proxy_certificate_name_matches(port->hba, port->user_name, port->peer_cn,
												port->peer_dn))
		{
			detail = "The name in the client certificate does not match.";
			status = STATUS_ERROR;
		}
	}
	ClientAuthentication_hook(port, status);
	if (status == STATUS_EOF)
		proc_exit(0);
	if (status != STATUS_OK)
		pgq_proxy_reject_password(port->user_name,
								  psprintf("The login was checked against the role on the leader. %s", detail));
}
