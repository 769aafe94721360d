/*
 * preflight_libraries_and_ssl.c
 *	  Check that the configured libraries and certificates can be loaded.
 *
 * A missing preload library prevents the server, or every session, from starting.  So does an
 * unusable SSL certificate or key for the server (hazard H242).  Called from preflight.c.
 */
#include "postgres.h"

#include <dlfcn.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "base/libpq_backend.h"
#include "credentials/certificate_files.h"
#include "preflight.h"
#include "shared/key_directory.h"

/* ---- libraries ------------------------------------------------------------------------------- */

static bool
library_file_exists(const char *path)
{
	if (strncmp(path, "$libdir", strlen("$libdir")) == 0)
		path = psprintf("%s%s", pkglib_path, path + strlen("$libdir"));
	return access(psprintf("%s%s", path, DLSUFFIX), R_OK) == 0 || access(path, R_OK) == 0;
}

/*
 * Return true if PostgreSQL would find a library of this name, without loading it.  Like PostgreSQL
 * 18, we also use search_path, a dynamic_library_path, for a name directly under $libdir.
 */
bool
pgq_library_exists(const char *name, const char *search_path)
{
	char	   *rest = NULL;

	if (first_dir_separator(name) != NULL && library_file_exists(name))
		return true;
	if (strncmp(name, "$libdir/", strlen("$libdir/")) == 0)
		name += strlen("$libdir/");
	if (first_dir_separator(name) != NULL)
		return false;
	for (char *directory = strtok_r(pstrdup(search_path), ":", &rest); directory != NULL;
		 directory = strtok_r(NULL, ":", &rest))
	{
		if (library_file_exists(psprintf("%s/%s", directory, name)))
			return true;
	}
	return false;
}

/*
 * Check that the libraries that the postmaster loads are installed, and those of sessions if a
 * change concerns them.  No library is loaded, because that runs its code.
 */
static bool
check_libraries(const ConfigVariable *settings, const ConfigVariable *changes, char *problem)
{
	static const char *const lists[] = {"shared_preload_libraries", "session_preload_libraries",
	"local_preload_libraries"};
	const char *search_path = pgq_config_get_next_start_string(settings, "dynamic_library_path", "$libdir");

	for (size_t i = 0; i < lengthof(lists); i++)
	{
		char	   *list = pstrdup(pgq_config_get_next_start_string(settings, lists[i], ""));
		List	   *names = NIL;
		ListCell   *cell;

		if (i > 0 && !pgq_config_list_has(changes, lists[i]) && !pgq_config_list_has(changes, "dynamic_library_path"))
			continue;
		if (!SplitDirectoriesString(list, ',', &names))
			return pgq_because(problem, "%s is not a valid list of names", lists[i]);
		foreach(cell, names)
		{
			const char *name = lfirst(cell);

			/*
			 * Any user can set local_preload_libraries, so PostgreSQL restricts it to
			 * $libdir/plugins.
			 */
			if (i == 2 && first_dir_separator(name) == NULL)
				name = psprintf("$libdir/plugins/%s", name);
			if (!pgq_library_exists(name, search_path))
				return pgq_because(problem, "%s names \"%s\", which is not installed here",
								   lists[i], (char *) lfirst(cell));
		}
	}
	return pgq_library_exists("libpqwalreceiver", search_path) ||
		pgq_because(problem, "the library \"libpqwalreceiver\" is not in dynamic_library_path");
}

/* ---- certificates ---------------------------------------------------------------------------- */

/* OpenSSL password callback that provides no passphrase, and sets the bool at "requested". */
static int
note_passphrase_request(char *buffer, int size, int writing, void *requested)
{
	*(bool *) requested = true;
	return -1;
}

/* Return true if the file has an encrypted private key. */
bool
pgq_ssl_key_needs_passphrase(const char *path)
{
	BIO		   *file = BIO_new_file(path, "r");
	bool		requested = false;

	if (file != NULL)
		EVP_PKEY_free(PEM_read_bio_PrivateKey(file, NULL, note_passphrase_request, &requested));
	BIO_free(file);
	ERR_clear_error();
	return requested;
}

/* Return true if the next start has a command for the passphrase, or a library may supply it. */
static bool
has_passphrase_source(const ConfigVariable *settings)
{
	Dl_info		hook;
	Dl_info		server;

	return pgq_config_get_next_start_string(settings, "ssl_passphrase_command", "")[0] != '\0' ||
		!dladdr(openssl_tls_init_hook, &hook) || !dladdr(&openssl_tls_init_hook, &server) ||
		hook.dli_fbase != server.dli_fbase;
}

static bool
dh_params_are_usable(const char *path)
{
	BIO		   *file = BIO_new_file(path, "r");
	EVP_PKEY   *parameters = file != NULL ? PEM_read_bio_Parameters(file, NULL) : NULL;
	bool		usable = parameters != NULL;

	EVP_PKEY_free(parameters);
	BIO_free(file);
	return usable;
}

/* Return the next start's value of a setting, or NULL if that is empty. */
static const char *
next_value(const ConfigVariable *settings, const char *name)
{
	const char *value = pgq_config_get_next_start_string(settings, name, "");

	return value[0] != '\0' ? value : NULL;
}

static bool
load_certificate(SSL_CTX *context, const char *cert, const char *key, bool has_passphrase)
{
	return SSL_CTX_use_certificate_chain_file(context, cert) == 1 &&
		check_ssl_key_file_permissions(key, false) &&
		(pgq_ssl_key_needs_passphrase(key) ? has_passphrase :
		 SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) == 1 &&
		 SSL_CTX_check_private_key(context) == 1);
}

/*
 * Load the certificates that pg_hosts.conf names if it applies, and otherwise those of the
 * settings.  Returns what is rejected, or NULL.
 */
static const char *
load_certificates(SSL_CTX *context, const ConfigVariable *settings)
{
	bool		ours = pgq_certificate_is_default();
	const char *cert = ours ? PGQ_KEY_DIR_SERVER_PEM : PGQ_DEFAULT_CERT_FILE;
	const char *key = ours ? PGQ_KEY_DIR_SERVER_PEM : PGQ_DEFAULT_KEY_FILE;
	const char *ca = next_value(settings, "ssl_ca_file");

#ifdef PGQ_HAVE_SNI
	List	   *lines = NIL;

	if (pgq_config_get_next_start_bool(settings, "ssl_sni", false) &&
		!pgq_certificate_read_hosts_file(&lines))
		return "pg_hosts.conf";
	foreach_ptr(HostsLine, line, lines)
	{
		if (!load_certificate(context, line->ssl_cert, line->ssl_key,
							  line->ssl_passphrase_cmd != NULL) ||
			(line->ssl_ca != NULL && line->ssl_ca[0] != '\0' &&
			 SSL_CTX_load_verify_locations(context, line->ssl_ca, NULL) != 1))
			return "a file that is named in pg_hosts.conf";
	}
	if (lines != NIL)
		return NULL;
#endif
	if (!load_certificate(context, pgq_config_get_next_start_string(settings, "ssl_cert_file", cert),
						  pgq_config_get_next_start_string(settings, "ssl_key_file", key),
						  has_passphrase_source(settings)))
		return "the certificate of this server or its key";
	if (ca != NULL && SSL_CTX_load_verify_locations(context, ca, NULL) != 1)
		return "the certificate in ssl_ca_file";
	return NULL;
}

/*
 * Load the next start's SSL files and settings into a private OpenSSL context.  Returns what is
 * rejected, or NULL.  PostgreSQL's secure_initialize() would run ssl_passphrase_command, which may
 * block, so we do not decrypt a key.
 */
static const char *
load_ssl_settings(SSL_CTX *context, const ConfigVariable *settings)
{
	const char *value = load_certificates(context, settings);

	if (value != NULL)
		return value;
	if ((value = next_value(settings, "ssl_crl_file")) &&
		X509_STORE_load_locations(SSL_CTX_get_cert_store(context), value, NULL) != 1)
		return "ssl_crl_file";
	if ((value = next_value(settings, "ssl_dh_params_file")) && !dh_params_are_usable(value))
		return "ssl_dh_params_file";
	if ((value = next_value(settings, "ssl_ciphers")) && SSL_CTX_set_cipher_list(context, value) != 1)
		return "ssl_ciphers";
	if ((value = next_value(settings, "ssl_tls13_ciphers")) && SSL_CTX_set_ciphersuites(context, value) != 1)
		return "ssl_tls13_ciphers";
	if (((value = next_value(settings, "ssl_groups")) || (value = next_value(settings, "ssl_ecdh_curve"))) &&
		OBJ_sn2nid(value) == NID_undef && SSL_CTX_set1_groups_list(context, value) != 1)
		return "ssl_groups or ssl_ecdh_curve";
	if ((value = next_value(settings, "ssl_max_protocol_version")) &&
		pg_strcasecmp(value, pgq_config_get_next_start_string(settings, "ssl_min_protocol_version", "TLSv1.2")) < 0)
		return "ssl_max_protocol_version";
	return NULL;
}

/* Check the SSL settings if ssl will be on. */
static bool
check_ssl_files(const ConfigVariable *settings, char *problem)
{
	SSL_CTX    *context;
	const char *rejected;

	if (!pgq_config_get_next_start_bool(settings, "ssl",
										pgq_file_is_visible(PGQ_KEY_DIR_SERVER_PEM)) ||
		(context = SSL_CTX_new(TLS_method())) == NULL)
		return true;
	rejected = load_ssl_settings(context, settings);
	SSL_CTX_free(context);
	ERR_clear_error();
	return rejected == NULL || pgq_because(problem, "ssl is on, and %s cannot be used", rejected);
}

/* Reject a change that turns ssl_sni on, if the other members could then no longer connect. */
static bool
check_sni_admits_members(const ConfigVariable *changes, char *problem)
{
#ifdef PGQ_HAVE_SNI
	List	   *lines;

	if (changes != NULL && pgq_config_get_next_start_bool(changes, "ssl_sni", false) &&
		pgq_certificate_read_hosts_file(&lines) && lines != NIL &&
		pgq_certificate_select_for_members(lines)[0] == '\0')
		return pgq_because(problem, "pg_hosts.conf has no line for the members, such as \"* %s %s\"",
						   PGQ_KEY_DIR_SERVER_PEM, PGQ_KEY_DIR_SERVER_PEM);
#endif
	return true;
}

/* Check the libraries and SSL files.  See pgq_preflight_check_setting_values(). */
bool
pgq_preflight_check_libs_and_ssl(const ConfigVariable *settings, const ConfigVariable *changes,
								 char *problem)
{
	return check_libraries(settings, changes, problem) && check_ssl_files(settings, problem) &&
		check_sni_admits_members(changes, problem);
}
