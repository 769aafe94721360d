/*
 * secrets.h
 *	  The file with the secrets that the nodes of a cluster share.
 *
 * One secret, or two, one on each line: the one in use, then one that is still accepted.
 * White space around a secret is no part of it.
 *
 * Editors and Windows add a byte order mark, quotes, or a byte for each byte (UTF-16).  Release 1.0
 * takes all that for a part of the secret, and such a file may be on every node of a cluster.  So
 * what this node sends is proven with the bytes of the file, and what it receives may be proven
 * with any writing of the same secret.
 */
#ifndef PGQ_SECRETS_H
#define PGQ_SECRETS_H

#include "host.h"

#define PGQ_SECRET_MIN		16
#define PGQ_SECRET_MAX		1024
#define PGQ_MAX_SECRETS			2
#define PGQ_MAX_SECRET_VARIANTS		(PGQ_MAX_SECRETS * 6)

typedef struct PgqSecrets
{
	int			lines;			/* 1 or 2, as the file has them */
	int			count;			/* with their other writings; item[0] is used for what we send */
	struct
	{
		size_t		size;
		uint8		bytes[PGQ_SECRET_MAX];
	}			item[PGQ_MAX_SECRET_VARIANTS];
} PgqSecrets;

/* False and a report with a hint when the file cannot be used.  No report says what a secret is. */
extern bool pgq_secrets_load(const char *path, PgqSecrets *secrets, PgqReport *report);

#endif							/* PGQ_SECRETS_H */
