/*
 * certificate_files.c
 *	  Maintain the certificates in the key directory, and make PostgreSQL use them by default.
 *
 * server.pem and root.crt follow from the secret file.  The postmaster writes them at startup if
 * they are missing or outdated, and the quorum worker does so after each reload.  They are not
 * synced to disk, since the next startup would replace a damaged file.
 *
 * We change the defaults of ssl, ssl_cert_file and ssl_key_file instead of writing settings.  Any
 * certificate that the user configures therefore takes precedence, and a base backup, which lacks
 * the key directory, also starts on a host without this library.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/parallel.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "certificate_files.h"
#include "net/replace_file.h"
#include "shared/cluster_certificates.h"
#include "shared/key_directory.h"

/* An error fails the start.  Later it must not end the postmaster or the quorum worker. */
static bool
has_file(const char *path)
{
	return process_shared_preload_libraries_in_progress ? pgq_file_exists(path) :
		pgq_file_is_visible(path);
}

static const char *
get_setting(const char *name)
{
	return GetConfigOption(name, false, false);
}

static bool
ssl_is_on(void)
{
	return strcmp(get_setting("ssl"), "on") == 0;
}

/* Return true if the user has put a certificate and a key where PostgreSQL expects them. */
static bool
has_user_certificate(void)
{
	return has_file(PGQ_DEFAULT_CERT_FILE) && has_file(PGQ_DEFAULT_KEY_FILE);
}

/* Replace a file in the key directory, with mode 0600.  Logs a message on failure. */
static bool
write_key_file(const char *path, const char *text)
{
	char		temp[MAXPGPATH];
	mode_t		mask = umask(S_IRWXG | S_IRWXO);
	bool		written;

	snprintf(temp, sizeof(temp), "%s.tmp", path);
	written = pgq_file_replace_via_temp_file(temp, path, text, strlen(text), false);
	(void) umask(mask);
	return written || pgq_file_complain("write file", path);
}

/*
 * Create the key directory with its README, unless it exists.  Logs a message and returns false on
 * failure.
 */
bool
pgq_key_directory_create(void)
{
	/* A data directory that was emptied under the running server must stay empty for a new copy. */
	if (IsUnderPostmaster && !has_file("PG_VERSION"))
		return pgq_file_complain("access file", "PG_VERSION");
	if (has_file(PGQ_KEY_DIR))
		return true;
	if (!pgq_key_directory_link("."))
		return pgq_file_complain("create directory", PGQ_KEY_DIR);
	return write_key_file(PGQ_KEY_DIR_README, PGQ_KEY_DIR_README_TEXT);
}

static void
collect_root_secrets(PgqRootSecrets *roots, const PgqSecrets *secrets)
{
	roots->count = 0;
	for (int i = 0; i < secrets->lines; i++)
		pgq_root_secrets_add(roots, secrets->item[i].bytes, secrets->item[i].size);
}

/*
 * Issue server.pem with the root of "secret", unless that has been done.  Without a secret, any
 * usable file is kept, and a new one gets a random root.  Returns true if the file was replaced.
 */
static bool
update_server_certificate(const char *secret)
{
	char		pem[PGQ_PEM_SIZE];
	char		random_secret[PGQ_SECRET_LINE_SIZE];
	struct stat status;
	bool		replaced = false;

	/* PostgreSQL rejects a key with group access, which Kubernetes may grant on a volume. */
	if (pgq_file_read(PGQ_KEY_DIR_SERVER_PEM, pem, sizeof(pem)) < 0 ||
		!pgq_server_certificate_is_current(secret, pem) ||
		stat(PGQ_KEY_DIR_SERVER_PEM, &status) != 0 || (status.st_mode & (S_IRWXG | S_IRWXO)) != 0)
	{
		if ((secret != NULL || pgq_secret_generate(random_secret)) &&
			pgq_server_certificate_make(secret != NULL ? secret : random_secret, pem))
			replaced = pgq_key_directory_create() && write_key_file(PGQ_KEY_DIR_SERVER_PEM, pem);
		else
			ereport(LOG,
					(errmsg("quorum: OpenSSL could not create the server certificate"),
					 errdetail("The certificate file was not created or renewed, so TLS "
							   "connections to this server may fail.")));
	}
	explicit_bzero(pem, sizeof(pem));
	return replaced;
}

/* Write root.crt if it is outdated, or remove it while verification is off. */
static void
update_root_certificates(const PgqRootSecrets *roots)
{
	char		pem[PGQ_PEM_SIZE];

	if (pgq_certificate_verification_is_off())
	{
		(void) pgq_file_remove(PGQ_KEY_DIR_ROOT_CERT);
		return;
	}
	(void) pgq_file_read(PGQ_KEY_DIR_ROOT_CERT, pem, sizeof(pem));
	if (roots->count == 0 || pgq_root_certificates_are_current(roots, pem))
		return;
	if (!pgq_root_certificates_make(roots, pem))
		ereport(LOG,
				(errmsg("quorum: OpenSSL could not create the root certificate"),
				 errdetail("The certificate file was not created or updated, so this server may "
						   "be unable to verify other members.")));
	else if (pgq_key_directory_create())
		(void) write_key_file(PGQ_KEY_DIR_ROOT_CERT, pem);
}

/*
 * Bring root.crt and server.pem in line with the secrets.  root.crt has one root for each format 2
 * secret, and the first of them signs server.pem.  Returns true if server.pem was replaced; the
 * postmaster loads it at the next reload.  Failures are logged.
 */
bool
pgq_certificate_files_update(const PgqSecrets *secrets)
{
	PgqRootSecrets roots;
	bool		replaced = false;

	collect_root_secrets(&roots, secrets);
	if (roots.count > 0)
	{
		update_root_certificates(&roots);
		replaced = update_server_certificate(roots.line[0]);
	}
	explicit_bzero(&roots, sizeof(roots));
	return replaced;
}

/*
 * Create the certificates that the server needs to start.  Called in the postmaster, before
 * PostgreSQL initializes SSL.
 *
 * A restored backup has no secret, but its settings may require SSL all the same.  It gets a
 * certificate that no member accepts.
 */
void
pgq_certificate_files_init(void)
{
	PgqSecrets	secrets;
	PgqReport	ignored;		/* guc_cluster_requirements.c reports an unusable secret */

	if ((has_file(PGQ_KEY_DIR) || has_file(PGQ_KEY_DIR_TARGET)) && !pgq_key_directory_link("."))
		ereport(FATAL,
				(errcode_for_file_access(),
				 errmsg("quorum: could not move directory \"%s\" to \"%s\": %m", PGQ_KEY_DIR,
						PGQ_KEY_DIR_TARGET),
				 errdetail("Backups that WAL-G takes of this server would contain its secrets."),
				 errhint("Correct the cause, or replace the directory by a symbolic link to a "
						 "place outside the data directory.")));
	if (pgq_secrets_load(pgq_secret_file, &secrets, &ignored))
		(void) pgq_certificate_files_update(&secrets);
	explicit_bzero(&secrets, sizeof(secrets));
	if (pgq_conninfo_uses_cluster_root() ||
		strcmp(get_setting("ssl_cert_file"), PGQ_KEY_DIR_SERVER_PEM) == 0 ||
		(ssl_is_on() && has_file(PGQ_KEY_DIR)))
		(void) update_server_certificate(NULL);
	pgq_certificate_set_guc_defaults();
}

/*
 * Return true if ssl_cert_file and ssl_key_file default to server.pem.
 */
bool
pgq_certificate_is_default(void)
{
	return has_file(PGQ_KEY_DIR_SERVER_PEM) && !has_user_certificate();
}

/*
 * If the key directory has a certificate, turn SSL on by default, with that certificate unless the
 * user has provided server.crt and server.key.
 *
 * Called at startup, and in every process during a reload.  PostgreSQL has no hook between reading
 * the configuration files and loading the certificate, so the assign hook of quorum.conninfo serves
 * as one.  Parallel workers receive the values from their leader.
 */
void
pgq_certificate_set_guc_defaults(void)
{
	bool		use_ours;

	if (IsParallelWorker() || IsInParallelMode() || !has_file(PGQ_KEY_DIR_SERVER_PEM))
		return;
	use_ours = !has_user_certificate();
	SetConfigOption("ssl_cert_file", use_ours ? PGQ_KEY_DIR_SERVER_PEM : PGQ_DEFAULT_CERT_FILE,
					PGC_SIGHUP, PGC_S_DYNAMIC_DEFAULT);
	SetConfigOption("ssl_key_file", use_ours ? PGQ_KEY_DIR_SERVER_PEM : PGQ_DEFAULT_KEY_FILE,
					PGC_SIGHUP, PGC_S_DYNAMIC_DEFAULT);
	if (access(get_setting("ssl_cert_file"), R_OK) == 0 ||
		strcmp(get_setting("ssl_cert_file"), PGQ_KEY_DIR_SERVER_PEM) == 0)
		SetConfigOption("ssl", "on", PGC_SIGHUP, PGC_S_DYNAMIC_DEFAULT);
}

#ifdef PGQ_HAVE_SNI

/* Parse pg_hosts.conf, which may be missing.  Returns false if it is not valid. */
bool
pgq_certificate_read_hosts_file(List **lines)
{
	List	   *names = NIL;

	*lines = NIL;
	if (pgq_file_is_visible(HostsFileName) && load_hosts(lines, NULL) == HOSTSFILE_LOAD_FAILED)
		return false;

	/* PostgreSQL rejects a repeated name only when it initializes SSL. */
	foreach_ptr(HostsLine, line, *lines)
		names = list_concat(names, line->hostnames);
	foreach_ptr(char, name, names)
	{
		for (int i = 0; i < foreach_current_index(name); i++)
		{
			if (pg_strcasecmp(list_nth(names, i), name) == 0)
				return false;
		}
	}
	return true;
}

/*
 * Return the certificate that these lines of pg_hosts.conf select for the connections of other
 * members, or an empty string if they reject them.  libpq sends a host name, but no IP address.
 */
const char *
pgq_certificate_select_for_members(List *lines)
{
	char		host[QUORUM_HOST_SIZE];
	char		sslsni[PGQ_CONNINFO_VALUE_SIZE];
	uint16		port;
	const char *certificate = "";

	pgq_conninfo_get_value(pgq_conninfo, "sslsni", sslsni, sizeof(sslsni));
	if (!pgq_guc_split_address(pgq_address, host, &port) || strcmp(sslsni, "0") == 0 ||
		host[strspn(host, "0123456789.")] == '\0' || strchr(host, ':') != NULL)
		strlcpy(host, "/no_sni/", sizeof(host));
	foreach_ptr(HostsLine, line, lines)
	{
		foreach_ptr(char, name, line->hostnames)
		{
			if (pg_strcasecmp(name, host) == 0)
				return line->ssl_cert;
			if (strcmp(name, "*") == 0)
				certificate = line->ssl_cert;
		}
	}
	return certificate;
}
#endif

/*
 * Return the certificate that this server presents to the other members, or an empty string if it
 * has none for them.  With ssl_sni, any line in pg_hosts.conf overrides ssl_cert_file.
 */
const char *
pgq_certificate_get_presented(void)
{
#ifdef PGQ_HAVE_SNI
	static char path[MAXPGPATH];

	if (ssl_sni)
	{
		MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "pg_quorum hosts file",
													  ALLOCSET_SMALL_SIZES);
		MemoryContext caller = MemoryContextSwitchTo(scratch);
		List	   *lines;

		/* Like the postmaster, keep the previous result if the file is not valid. */
		if (pgq_certificate_read_hosts_file(&lines))
			strlcpy(path, lines == NIL ? get_setting("ssl_cert_file") :
					pgq_certificate_select_for_members(lines), sizeof(path));
		MemoryContextSwitchTo(caller);
		MemoryContextDelete(scratch);
		return path;
	}
#endif
	return get_setting("ssl_cert_file");
}

/* Return true if the user has installed a certificate, or has turned off that of the cluster. */
bool
pgq_certificate_is_custom(void)
{
	return ssl_is_on() ? strcmp(pgq_certificate_get_presented(), PGQ_KEY_DIR_SERVER_PEM) != 0 :
		has_file(PGQ_KEY_DIR_SERVER_PEM);
}

/*
 * Return true if this server has a certificate of the cluster, but presents a different one.
 */
bool
pgq_certificate_is_foreign(void)
{
	const char *presented = pgq_certificate_get_presented();

	return presented[0] != '\0' && strcmp(presented, PGQ_KEY_DIR_SERVER_PEM) != 0 &&
		has_file(PGQ_KEY_DIR_SERVER_PEM);
}

/*
 * Return true if quorum.conninfo verifies servers with the cluster's root certificate.
 */
bool
pgq_conninfo_uses_cluster_root(void)
{
	char		path[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo, "sslrootcert", path, sizeof(path));
	return strcmp(path, PGQ_KEY_DIR_ROOT_CERT) == 0;
}

/*
 * Return true if root.crt is withheld because a member has a foreign certificate.
 */
bool
pgq_certificate_verification_is_off(void)
{
	return has_file(PGQ_KEY_DIR_UNVERIFIED);
}

/*
 * Write or remove root.crt, and remember the choice across restarts.  With sslmode=require, libpq
 * verifies the server only if that file exists.  Called by the quorum worker.
 */
void
pgq_certificate_set_verification(bool enabled, const PgqSecrets *secrets)
{
	PgqRootSecrets roots;

	if (enabled)
		(void) pgq_file_remove(PGQ_KEY_DIR_UNVERIFIED);
	else if (pgq_key_directory_create())
		(void) write_key_file(PGQ_KEY_DIR_UNVERIFIED, "");
	collect_root_secrets(&roots, secrets);
	update_root_certificates(&roots);
	explicit_bzero(&roots, sizeof(roots));
}
