/*
 * cluster_certificates.h
 *	  Create the root certificate that is derived from a cluster secret, and server certificates.
 */
#ifndef PGQ_CLUSTER_CERTIFICATES_H
#define PGQ_CLUSTER_CERTIFICATES_H

#include <stdbool.h>

#include "net/secret_keys.h"

#define PGQ_ROOTS_MAX	2		/* during a rotation there are two secrets */
#define PGQ_PEM_SIZE	4096	/* buffer size for PGQ_ROOTS_MAX certificates, or one with a key */

/* The format 2 secrets of a cluster, in the order of the secret file. */
typedef struct PgqRootSecrets
{
	int			count;
	char		line[PGQ_ROOTS_MAX][PGQ_SECRET_LINE_SIZE];
} PgqRootSecrets;

extern void pgq_root_secrets_add(PgqRootSecrets *roots, const void *line, size_t size);
extern bool pgq_root_certificates_make(const PgqRootSecrets *roots, char *pem);
extern bool pgq_root_certificates_are_current(const PgqRootSecrets *roots, const char *pem);
extern bool pgq_server_certificate_make(const char *secret, char *pem);
extern bool pgq_server_certificate_is_current(const char *secret, const char *pem);

#endif							/* PGQ_CLUSTER_CERTIFICATES_H */
