/*
 * member_keys.c
 *	  Locate and create a member's secret files, and configure TLS for its connections.
 *
 * A member of an encrypted cluster keeps its secret and password in the key directory (see
 * shared/key_directory.h).  The server derives its certificates from the secret, so the command
 * creates a certificate only to connect with a token.  I/O errors terminate the program.
 */
#include "member_keys.h"

#include <sys/mman.h>
#include <unistd.h>

#include "common/file_utils.h"
#include "bin/base/parallel_query.h"
#include "shared/cluster_certificates.h"

/*
 * Return true if the connection string verifies servers with the root that the secret yields.
 */
bool
conninfo_uses_cluster_root(const char *conninfo)
{
	return is_same_value(conninfo_get_option(conninfo, "sslrootcert"), PGQ_KEY_DIR_ROOT_CERT);
}

static void
collect_root_secrets(PgqRootSecrets *roots, const char *text)
{
	static const char space[] = " \t\r\n";

	roots->count = 0;
	for (text += strspn(text, space); *text != '\0'; text += strspn(text, space))
	{
		size_t		length = strcspn(text, space);

		pgq_root_secrets_add(roots, text, length);
		text += length;
	}
}

/*
 * Return true if the contents of a secret file include a format 2 secret.
 */
bool
secret_enables_encryption(const char *text)
{
	PgqRootSecrets roots;

	collect_root_secrets(&roots, text);
	return roots.count > 0;
}

/*
 * Durably create the key directory in a data directory, unless it exists.
 */
void
key_directory_create(const char *directory)
{
	char	   *path = resolve_in_directory(directory, PGQ_KEY_DIR);

	if (!pgq_key_directory_link(directory))
		pg_fatal("could not create directory \"%s\": %m", path);
	file_write_secret(resolve_in_directory(directory, PGQ_KEY_DIR_README), PGQ_KEY_DIR_README_TEXT);
}

/*
 * Remove the secrets of the member from which a data directory was copied.  A base backup contains
 * them if the cluster was not encrypted, and a volume snapshot always does.
 */
void
member_keys_remove(const char *directory)
{
	(void) remove_tree(resolve_in_directory(directory, PGQ_KEY_DIR));
	(void) remove_tree(resolve_in_directory(directory, PGQ_KEY_DIR_TARGET));
	(void) rmdir(resolve_in_directory(directory, PGQ_KEY_DIR_PARENT));
	(void) remove_tree(resolve_in_directory(directory, PGQ_PLAIN_SECRET));
	(void) remove_tree(resolve_in_directory(directory, PGQ_PLAIN_PASSFILE));
}

/*
 * Add the settings that select the certificate in the key directory.  They are needed only to
 * override other settings, because the library makes this certificate the default.
 */
void
settings_add_cluster_certificate(Settings *settings)
{
	settings_add(settings, "ssl_cert_file", PGQ_KEY_DIR_SERVER_PEM);
	settings_add(settings, "ssl_key_file", PGQ_KEY_DIR_SERVER_PEM);
}

/*
 * Return the value of sslrootcert for connecting with a token, or NULL to keep that of its
 * connection options.  The root certificate is derived from the token's secret into an anonymous
 * file, which child processes inherit.
 */
const char *
token_root_certificate_path(const Token *token)
{
	static char *path = NULL;
	static char *cached_secret = NULL;
	PgqRootSecrets roots;
	char		pem[PGQ_PEM_SIZE];
	int			fd;

	if (token->unverified != NULL || token->secret == NULL ||
		!conninfo_uses_cluster_root(token->conninfo))
		return NULL;
	collect_root_secrets(&roots, token->secret);
	if (roots.count == 0)
		return NULL;
	if (path != NULL && strcmp(cached_secret, token->secret) == 0)
		return path;
	if (!pgq_root_certificates_make(&roots, pem))
		pg_fatal("OpenSSL could not create the root certificate of the cluster");
	fd = memfd_create("pg_quorum root certificate", 0);
	if (fd < 0 || write(fd, pem, strlen(pem)) != (ssize_t) strlen(pem))
		pg_fatal("could not write the root certificate to a temporary file in memory: %m");
	cached_secret = pg_strdup(token->secret);
	path = psprintf("/proc/self/fd/%d", fd);
	return path;
}
