/*
 * proxy_password.c
 *	  Derive the password of the role that members use to forward client sessions.
 *
 * The password of PGQ_PROXY_ROLE is derived from that of the replication role, so every member
 * knows it and both change together.  The derivation is one-way, because a pg_hba.conf rule may
 * make the server request the password in clear text or pass it to an external authentication
 * service.  Anyone who sees it there must not learn the replication password, which allows copying
 * all data.
 */
#include "postgres.h"

#include "common/hmac.h"
#include "common/sha2.h"
#include "utils/builtins.h"

#include "net/host.h"
#include "settings.h"

/*
 * Replace the replication role's password, in place, with the password of PGQ_PROXY_ROLE: the
 * hex-encoded HMAC-SHA256 of the role name, keyed with the replication password.  The buffer must
 * hold PGQ_PASSWORD_SIZE bytes.
 */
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
