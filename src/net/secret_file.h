/*
 * secret_file.h
 *	  Format of the cluster secret file.
 *
 * The file contains one or two secrets, one per line: the current secret, then optionally another
 * that is still accepted.  White space around a secret is ignored.
 *
 * Editors, particularly on Windows, may add a byte order mark or quotes, or save the file as
 * UTF-16.  Those bytes count as part of the secret, and an existing cluster may have such a file on
 * every node.  We therefore authenticate outgoing connections with the exact bytes of the file, but
 * accept any of these encoding variants of the same secret from a peer.
 *
 * A format 2 secret or a witness key (see secret_keys.c) has no such history.  It is converted to
 * its plain form when the file is read, and has no variants.
 */
#ifndef PGQ_SECRET_FILE_H
#define PGQ_SECRET_FILE_H

#include "host.h"
#include "secret_keys.h"

#define PGQ_SECRET_MIN			16
#define PGQ_SECRET_MAX			1024
#define PGQ_MAX_SECRETS			2
#define PGQ_MAX_SECRET_VARIANTS	(PGQ_MAX_SECRETS * 6)

typedef struct PgqSecrets
{
	int			lines;			/* number of secrets in the file: 1 or 2 */
	int			count;			/* number of items, including encoding variants of the secrets;
								 * item[0] authenticates what we send */
	struct
	{
		size_t		size;
		uint8		bytes[PGQ_SECRET_MAX];
	}			item[PGQ_MAX_SECRET_VARIANTS];
} PgqSecrets;

extern bool pgq_secrets_load(const char *path, PgqSecrets *secrets, PgqReport *report);
extern PgqSecretFormat pgq_secrets_format(const PgqSecrets *secrets, int index);
extern bool pgq_secrets_derive_key(uint8 *key, const PgqSecrets *secrets, int index,
								   PgqKeyPurpose purpose);

#endif							/* PGQ_SECRET_FILE_H */
