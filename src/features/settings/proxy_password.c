/*
 * proxy_password.c
 *	  The password with which members log in to pass on the sessions of clients.
 *
 * It is made from that of the members' own role, so every member knows it, and it is changed with
 * that one.  A line of pg_hba.conf may make a server ask for it in clear text, or hand it to
 * another service: who reads it there does not know the one that copies all data.
 */
#include "postgres.h"

#include "common/hmac.h"
#include "common/sha2.h"
#include "utils/builtins.h"

#include "net/host.h"
#include "settings.h"

void
pgq_proxy_derive_password(char *password)
{
	static pg_hmac_ctx *context = NULL;
	uint8		digest[PG_SHA256_DIGEST_LENGTH];

	if (context == NULL)
		context = pgq_host_hmac();
	if (context == NULL ||
		pg_hmac_init(context, (const uint8 *) password, strlen(password)) < 0 ||
		pg_hmac_update(context, (const uint8 *) PGQ_PROXY_ROLE, strlen(PGQ_PROXY_ROLE)) < 0 ||
		pg_hmac_final(context, digest, sizeof(digest)) < 0)
		elog(ERROR, "could not compute an HMAC");
	password[hex_encode((const char *) digest, sizeof(digest), password)] = '\0';
	explicit_bzero(digest, sizeof(digest));
}
