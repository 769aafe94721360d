/*
 * join_tls_files.c
 *	  Give a new member its own certificates and keys, never those of the member that was cloned.
 *
 * A base backup contains every key that the user keeps in the data directory.  We remove those as
 * soon as the copy is complete.  Files that the settings name by a relative path are then taken
 * from the current directory, where libpq also looks for them while the command connects.  If there
 * is no server certificate, the member starts with the one in its key directory.
 */
#include "clone_by_basebackup.h"

#include <unistd.h>

#include "bin/base/parallel_query.h"
#include "bin/host/member_keys.h"
#include "shared/conninfo_builder.h"
#include "shared/libpq_env.h"

static const char *const identity_settings[] = {"ssl_key_file", "ssl_cert_file"};
static const char *const identity_options[] = {"sslkey", "sslcert"};
static const char *const conninfo_file_options[] = {"sslkey", "sslcert", "sslrootcert", "sslcrl"};

/* Return the leader's quorum.conninfo, which may be newer than that in the token. */
static const char *
leader_conninfo(const Clone *clone)
{
	const char *conninfo = settings_get(&clone->leader_settings, "quorum.conninfo");

	return conninfo != NULL ? conninfo : "";
}

/* Return true for a path that names a file of the user's in the data directory. */
static bool
is_user_file(const char *path)
{
	return path != NULL && path[0] != '\0' && path_is_relative_and_below_cwd(path) &&
		!path_is_prefix_of_path(PGQ_KEY_DIR, path);
}

/* Remove the file from the copy that the source member knows by this path, if it was copied. */
static void
remove_copied_file(const Clone *clone, const char *path)
{
	const char *source = clone->leader_directory;

	if (path != NULL && source != NULL && path_is_prefix_of_path(source, path) &&
		path[strlen(source)] == '/')
		path += strlen(source) + 1;
	if (is_user_file(path))
		(void) unlink(resolve_in_directory(clone->server.directory, path));
}

/*
 * Remove all secrets, private keys and their certificates from a fresh copy of another member.
 * That member may be a standby, so the copied configuration is consulted as well as the leader's.
 */
void
clone_remove_source_keys(const Clone *clone)
{
	const LocalServer copy = {.directory = clone->server.directory, .bindir = clone->server.bindir};

	member_keys_remove(clone->server.directory);
	for (size_t i = 0; i < lengthof(identity_settings); i++)
	{
		remove_copied_file(clone, server_setting(&copy, identity_settings[i]));
		remove_copied_file(clone, conninfo_get_option(leader_conninfo(clone), identity_options[i]));
	}
	remove_copied_file(clone, clone->leader_key_file);
	remove_copied_file(clone, clone->leader_cert_file);
	remove_copied_file(clone, PGQ_DEFAULT_KEY_FILE);
	remove_copied_file(clone, PGQ_DEFAULT_CERT_FILE);
}

/*
 * Copy a file from the current directory to the same relative path in the data directory, unless it
 * exists there.  Returns false if the member still lacks the file.
 */
static bool
install_file(const Clone *clone, const char *path)
{
	char	   *target =
		is_user_file(path) ? resolve_in_directory(clone->server.directory, path) : NULL;
	char	   *text;

	if (path != NULL && is_absolute_path(path) &&
		path_is_prefix_of_path(clone->server.directory, path))
		return file_permits(path, R_OK);
	if (target == NULL || file_exists(target))
		return true;
	text = file_read_if_possible(path);
	if (text == NULL)
		return false;
	create_parent_directory(target);
	file_write_secret(target, text);
	printf("using \"%s\" from the current directory\n", path);
	return true;
}

/*
 * Install the TLS files that the new member's configuration names, and add the settings that it
 * needs if it has no certificate.  Its other settings must have been written.
 */
void
clone_install_tls_files(const Clone *clone, Settings *settings)
{
	const char *ssl = server_setting(&clone->server, "ssl");
	const char *certificate = server_setting(&clone->server, "ssl_cert_file");
	const char *key = server_setting(&clone->server, "ssl_key_file");
	const char *conninfo = server_setting(&clone->server, "quorum.conninfo");

	/* The library replaces only the defaults, not a line that names the same files. */
	bool		has_default_files = !clone_config_sets(clone, "ssl_cert_file") &&
		!clone_config_sets(clone, "ssl_key_file");

	/* server_setting() does not see that the library turns ssl on in an encrypted cluster. */
	bool		uses_ssl = (ssl != NULL && strcmp(ssl, "on") == 0) ||
		file_exists(resolve_in_directory(clone->server.directory, PGQ_KEY_DIR_SECRET));

	for (size_t i = 0; i < lengthof(conninfo_file_options); i++)
		(void) install_file(clone, conninfo_get_option(conninfo, conninfo_file_options[i]));
	if (is_snakeoil_certificate(certificate) && conninfo_uses_cluster_root(conninfo))
		settings_add_cluster_certificate(settings);

	/* An unrelated server.crt must not replace the cluster's certificate and end verification. */
	if (has_default_files && conninfo_uses_cluster_root(conninfo))
		return;
	if (!uses_ssl || (install_file(clone, certificate) && install_file(clone, key)))
		return;

	/* The server creates a certificate there, and uses it in place of the default files. */
	key_directory_create(clone->server.directory);
	if (!has_default_files)
		settings_add_cluster_certificate(settings);
}

/*
 * Connect to the running new member as the other members would, and return libpq's message if the
 * TLS handshake fails.  Returns NULL if it succeeds, whether or not the server accepts logins yet.
 */
char *
clone_find_tls_error(const Clone *clone)
{
	const char *conninfo = leader_conninfo(clone);
	const char *mode = conninfo_get_option(conninfo, "sslmode");
	PgqConninfo builder;
	char	   *error = NULL;
	PGconn	   *conn;

	/* A certificate that the cluster's root does not cover turns verification off. */
	if (mode == NULL || conninfo_uses_cluster_root(conninfo))
		return NULL;
	pgq_conninfo_init(&builder, conninfo, NULL, NULL);
	for (size_t i = 0; i < lengthof(conninfo_file_options); i++)
	{
		const char *path = conninfo_get_option(conninfo, conninfo_file_options[i]);

		if (is_user_file(path) && strcmp(path, "system") != 0)
			pgq_conninfo_add(&builder, conninfo_file_options[i],
							 resolve_in_directory(clone->server.directory, path));
	}
	pgq_conninfo_add(&builder, "passfile", passfile_locate(clone->server.directory));
	pgq_conninfo_add_server(&builder, clone->host, clone->pg_port, NULL);
	pgq_conninfo_add(&builder, "replication", "true");
	libpq_env_hide();
	conn = connect_with(builder.text, NULL);
	libpq_env_restore();

	/*
	 * An error from the server, which comes after the handshake, has two spaces after its severity.
	 */
	if (PQstatus(conn) != CONNECTION_OK && strstr(PQerrorMessage(conn), ":  ") == NULL &&
		(strstr(PQerrorMessage(conn), "certificate") != NULL || strstr(PQerrorMessage(conn), "SSL") != NULL))
		error = pnstrdup(PQerrorMessage(conn), strcspn(PQerrorMessage(conn), "\n"));
	PQfinish(conn);
	return error;
}
