/*
 * preflight_libraries_and_ssl.c
 *	  Check that the configured libraries and certificates can be loaded.
 *
 * A missing preload library prevents the server, or every session, from starting.  So does an
 * unusable SSL certificate or key for the server (hazard H242).  Called from preflight.c.
 */
#include "postgres.h"

#include <unistd.h>

#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/certificate_files.h"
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
			return pgq_because(problem, "%s is no list of names", lists[i]);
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

/*
 * Return true if secure_initialize() succeeds with the SSL files that the next start would use.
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
	usable = secure_initialize(false) == 0;
	for (size_t i = 0; i < lengthof(files); i++)
		*files[i].value = before[i];
	return usable;
}

/*
 * Check that the SSL certificate and key can be loaded, if ssl will be on.  The check is skipped if
 * the key needs a passphrase and ssl_passphrase_command_supports_reload is off: that command must
 * not be run after startup, so we cannot load the key now.
 */
static bool
check_ssl_files(const ConfigVariable *settings, char *problem)
{
	bool		needs_passphrase = ssl_passphrase_command[0] != '\0' &&
		!ssl_passphrase_command_supports_reload;
	const char *by_default = pgq_file_exists(PGQ_KEY_DIR_SERVER_PEM) ? "on" : "off";
	bool		on;

	if (!parse_bool(pgq_config_get_next_start_string(settings, "ssl", by_default), &on) || !on ||
		needs_passphrase || try_load_ssl_files(settings))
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
