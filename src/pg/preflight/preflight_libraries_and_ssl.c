/*
 * preflight_libraries_and_ssl.c
 *	  Check that the configured libraries and certificates can be loaded.
 *
 * A missing preload library prevents the server, or every session, from starting.  So does an
 * unusable SSL certificate or key for the server (hazard H242).  Called from preflight.c.
 */
#include "postgres.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/certificate_files.h"
#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "core/quorum_types.h"
#include "preflight.h"
#include "shared/key_directory.h"

/* The libpq headers below would include the GSSAPI headers, which may not be installed. */
#undef ENABLE_GSS
#include "libpq/libpq.h"

/* ---- libraries ------------------------------------------------------------------------------- */

/*
 * Return true if the library exists in the directory, with or without DLSUFFIX.  A path that is too
 * long to check is assumed to exist.
 */
static bool
library_file_exists(const char *directory, const char *name)
{
	char		path[MAXPGPATH];

	if (snprintf(path, sizeof(path), "%s%s%s", directory, directory[0] != '\0' ? "/" : "", name) >=
		(int) sizeof(path) - (int) strlen(DLSUFFIX) || access(path, F_OK) == 0)
		return true;
	strlcat(path, DLSUFFIX, sizeof(path));
	return access(path, F_OK) == 0;
}

/*
 * Return true if PostgreSQL would find the library.  As in dfmgr.c, only a name without a directory
 * is looked up in search_path.
 */
static bool
library_exists(const char *name, const char *search_path)
{
	static const char macro[] = "$libdir";
	char	   *rest = pstrdup(search_path);
	char	   *directory;

	if (strncmp(name, macro, strlen(macro)) == 0 && name[strlen(macro)] == '/')
		return library_file_exists(pkglib_path, name + strlen(macro) + 1);
	if (first_dir_separator(name) != NULL)
		return library_file_exists("", name);
	while ((directory = strsep(&rest, ":")) != NULL)
	{
		if (strncmp(directory, macro, strlen(macro)) == 0)
			directory = psprintf("%s%s", pkglib_path, directory + strlen(macro));

		/*
		 * Skip relative entries.  An empty one would mean the data directory, where the directory
		 * "pg_quorum" would be mistaken for the library.
		 */
		if (is_absolute_path(directory) && library_file_exists(directory, name))
			return true;
	}
	return false;
}

/* Check that every library in the three preload settings is installed. */
static bool
check_preload_libraries(const ConfigVariable *settings, char *problem)
{
	static const char *const lists[] = {"shared_preload_libraries", "session_preload_libraries",
	"local_preload_libraries"};
	const char *search_path = pgq_config_get_next_start_string(settings, "dynamic_library_path", "$libdir");

	for (size_t i = 0; i < lengthof(lists); i++)
	{
		char	   *list = pstrdup(pgq_config_get_next_start_string(settings, lists[i], ""));
		List	   *names = NIL;
		ListCell   *cell;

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
			if (!library_exists(name, search_path))
				return pgq_because(problem, "%s names \"%s\", which is not installed here",
								   lists[i], (char *) lfirst(cell));
		}
	}
	return true;
}

/* ---- certificates ---------------------------------------------------------------------------- */

/* OpenSSL password callback that provides no passphrase, and sets the bool at "requested". */
static int
note_passphrase_request(char *buffer, int size, int writing, void *requested)
{
	*(bool *) requested = true;
	return -1;
}

/* Return true if ssl_dh_params_file is valid.  PostgreSQL ignores it if it cannot be opened. */
static bool
dh_params_are_usable(void)
{
	BIO		   *file = ssl_dh_params_file[0] != '\0' ? BIO_new_file(ssl_dh_params_file, "r") : NULL;
	EVP_PKEY   *parameters = file != NULL ? PEM_read_bio_Parameters(file, NULL) : NULL;
	bool		usable = file == NULL || parameters != NULL;

	EVP_PKEY_free(parameters);
	BIO_free(file);
	return usable;
}

/*
 * Return true if the files in the ssl_ settings can be loaded into a private OpenSSL context.  This
 * replaces secure_initialize() where we must not call it.  An encrypted key is assumed to be valid.
 */
static bool
ssl_files_load_into_private_context(void)
{
	SSL_CTX    *context = SSL_CTX_new(TLS_method());
	const char *crl_file = ssl_crl_file[0] != '\0' ? ssl_crl_file : NULL;
	const char *crl_dir = ssl_crl_dir[0] != '\0' ? ssl_crl_dir : NULL;
	bool		encrypted = false;
	bool		usable;

	if (context == NULL)
		return false;
	SSL_CTX_set_default_passwd_cb(context, note_passphrase_request);
	SSL_CTX_set_default_passwd_cb_userdata(context, &encrypted);
	usable = SSL_CTX_use_certificate_chain_file(context, ssl_cert_file) == 1 &&
		(SSL_CTX_use_PrivateKey_file(context, ssl_key_file, SSL_FILETYPE_PEM) == 1 ?
		 SSL_CTX_check_private_key(context) == 1 : encrypted) &&
		(ssl_ca_file[0] == '\0' ||
		 SSL_CTX_load_verify_locations(context, ssl_ca_file, NULL) == 1) &&
		((crl_file == NULL && crl_dir == NULL) ||
		 X509_STORE_load_locations(SSL_CTX_get_cert_store(context), crl_file, crl_dir) == 1) &&
		dh_params_are_usable();
	SSL_CTX_free(context);
	ERR_clear_error();
	return usable && check_ssl_key_file_permissions(ssl_key_file, false);
}

/*
 * Return true if the SSL files that the next start would use can be loaded.
 * The variables with the file names are changed temporarily and then restored.
 */
static bool
try_load_ssl_files(const ConfigVariable *settings)
{
	bool		ours = pgq_certificate_is_default();
	const struct
	{
		const char *name;
		char	  **value;
		const char *by_default;
	}			files[] = {
		{"ssl_cert_file", &ssl_cert_file, ours ? PGQ_KEY_DIR_SERVER_PEM : PGQ_DEFAULT_CERT_FILE},
		{"ssl_key_file", &ssl_key_file, ours ? PGQ_KEY_DIR_SERVER_PEM : PGQ_DEFAULT_KEY_FILE},
		{"ssl_ca_file", &ssl_ca_file, ""}, {"ssl_crl_file", &ssl_crl_file, ""},
		{"ssl_crl_dir", &ssl_crl_dir, ""}, {"ssl_dh_params_file", &ssl_dh_params_file, ""}
	};
	char	   *before[lengthof(files)];
	bool		usable;

	for (size_t i = 0; i < lengthof(files); i++)
	{
		before[i] = *files[i].value;
		*files[i].value = pstrdup(pgq_config_get_next_start_string(settings, files[i].name,
																   files[i].by_default));
	}
	usable = PGQ_CAN_REPEAT_SECURE_INITIALIZE ? secure_initialize(false) == 0 :
		ssl_files_load_into_private_context();
	for (size_t i = 0; i < lengthof(files); i++)
		*files[i].value = before[i];
	return usable;
}

/*
 * Check that the SSL certificate and key can be loaded, if ssl will be on.  The check is skipped if
 * the key needs a passphrase and ssl_passphrase_command_supports_reload is off: that command must
 * not be run after startup, so we cannot load the key now.  It is also skipped if ssl_sni
 * (PostgreSQL 19) is on, because the files are then named in pg_hosts.conf.
 */
static bool
check_ssl_files(const ConfigVariable *settings, char *problem)
{
	bool		needs_passphrase = ssl_passphrase_command[0] != '\0' &&
		!ssl_passphrase_command_supports_reload;
	const char *by_default = pgq_file_exists(PGQ_KEY_DIR_SERVER_PEM) ? "on" : "off";
	bool		on;

	if (!parse_bool(pgq_config_get_next_start_string(settings, "ssl", by_default), &on) || !on ||
		needs_passphrase || pgq_config_get_next_start_bool(settings, "ssl_sni", false) ||
		try_load_ssl_files(settings))
		return true;
	return pgq_because(problem, "ssl is on, and the certificate of this server or its key cannot be used");
}

/*
 * Return true if the preload libraries named in "settings", the parsed configuration files, exist
 * and the SSL files load.  Otherwise "problem" (QUORUM_REASON_SIZE bytes) receives the first
 * problem.
 */
bool
pgq_preflight_check_libs_and_ssl(const ConfigVariable *settings, char *problem)
{
	return check_preload_libraries(settings, problem) && check_ssl_files(settings, problem);
}
