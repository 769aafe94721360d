/*
 * check_certificates.c
 *	  Checks of quorum.check() for the SSL certificates of this server, and for clear text.
 *
 * An expired certificate does not affect established streams, but it breaks the next failover, when
 * all members reconnect.  We therefore warn while there is time to renew it.  The warning period
 * depends on the certificate's lifetime, because some are renewed daily.
 * We read the files on disk; file_watch.c has the server load them when they change.
 */
#include "postgres.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509.h>

#include "access/xlog.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/guc.h"

#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "check.h"
#include "credentials/certificate_files.h"
#include "preflight/preflight.h"
#include "shared/key_directory.h"
#include "net/secret_keys.h"

#define SECONDS_PER_DAY			INT64CONST(86400)
#define WARN_MAX_SECONDS		(21 * SECONDS_PER_DAY)
#define WARN_LIFETIME_DIVISOR	5	/* warn in the last fifth of the lifetime, but at most
									 * WARN_MAX_SECONDS ahead */

/* Validity period of a certificate, in seconds. */
typedef struct Validity
{
	int64		remaining_s;	/* negative if it has expired */
	int64		lifetime_s;
} Validity;

static uint64 ssl_files_at_start;

static int64
seconds_between(const ASN1_TIME *from, const ASN1_TIME *to)
{
	int			days = 0;
	int			seconds = 0;

	(void) ASN1_TIME_diff(&days, &seconds, from, to);
	return days * SECONDS_PER_DAY + seconds;
}

/*
 * Read the validity of the certificates in a PEM file.  Returns false if the file is unreadable or
 * contains none.
 *
 * A chain needs all its certificates, so we return the one that expires first.  For a CA file we
 * return the one that expires last, since the old and the new CA are listed together during a
 * rotation.
 */
static bool
read_certificate_validity(const char *path, bool is_ca_file, Validity *validity)
{
	FILE	   *file = AllocateFile(path, "r");
	X509	   *certificate;
	bool		any_read = false;

	if (file == NULL)
		return false;
	while ((certificate = PEM_read_X509(file, NULL, NULL, NULL)) != NULL)
	{
		const ASN1_TIME *end = X509_get0_notAfter(certificate);
		int64		left = seconds_between(NULL, end);

		if (!any_read || (is_ca_file ? left > validity->remaining_s : left < validity->remaining_s))
			*validity = (Validity) {left, seconds_between(X509_get0_notBefore(certificate), end)};
		any_read = true;
		X509_free(certificate);
	}
	ERR_clear_error();			/* OpenSSL reports the end of the file as an error */
	FreeFile(file);
	return any_read;
}

/*
 * Report whether the certificate file has expired or will expire soon.  "setting" names the setting
 * that refers to it.
 */
static void
check_certificate_expiry(PgqReportFinding report, const char *path, bool is_ca_file,
						 const char *setting)
{
	Validity	validity;
	char		detail[MAXPGPATH];

	if (path == NULL || path[0] == '\0' || !read_certificate_validity(path, is_ca_file, &validity))
		return;
	snprintf(detail, sizeof(detail), "The file is set by %s.", setting);
	if (validity.remaining_s < 0)
		report("error", detail, "Replace the file, and reload the server.",
			   "the certificate \"%s\" has expired", path);
	else if (validity.remaining_s < Min(WARN_MAX_SECONDS,
										validity.lifetime_s / WARN_LIFETIME_DIVISOR))
		report("warning", detail, "Replace the file, and reload the server.",
			   "the certificate \"%s\" expires in " INT64_FORMAT " %s", path,
			   validity.remaining_s < 2 * SECONDS_PER_DAY ? validity.remaining_s / 3600 :
			   validity.remaining_s / SECONDS_PER_DAY,
			   validity.remaining_s < 2 * SECONDS_PER_DAY ? "hours" : "days");
	else
		report("ok", detail, NULL, "the certificate \"%s\" is valid for " INT64_FORMAT " more days", path,
			   validity.remaining_s / SECONDS_PER_DAY);
}

/* Hash the contents of the server's certificate, CA and CRL files. */
static uint64
hash_ssl_files(void)
{
	static const char *const settings[] = {"ssl_cert_file", "ssl_ca_file", "ssl_crl_file"};
	size_t		size = 65536;
	char	   *text = palloc(size);
	uint64		hash = 0;

	for (size_t i = 0; i < lengthof(settings); i++)
	{
		(void) pgq_file_read(GetConfigOption(settings[i], false, false), text, size);
		hash = hash_bytes_extended((const unsigned char *) text, (int) strlen(text), hash);
	}
	pfree(text);
	return hash;
}

/* Remember the SSL files that the server is about to load.  Called in the postmaster. */
void
pgq_check_remember_ssl_files(void)
{
	ssl_files_at_start = hash_ssl_files();
}

/*
 * Report the findings of the topic "certificates", for the server's SSL files and for those named
 * in quorum.conninfo.
 */
void
pgq_check_certificates(PgqReportFinding report)
{
	const char *conninfo = pgq_conninfo != NULL ? pgq_conninfo : "";
	char		path[PGQ_CONNINFO_VALUE_SIZE];

	if (strcmp(GetConfigOption("ssl", false, false), "on") == 0)
	{
		if (strcmp(GetConfigOption("ssl_passphrase_command_supports_reload", false, false), "off") == 0 &&
			GetConfigOption("ssl_passphrase_command", false, false)[0] != '\0' &&
			pgq_ssl_key_needs_passphrase(GetConfigOption("ssl_key_file", false, false)) &&
			hash_ssl_files() != ssl_files_at_start)
			report("warning", "The key has a passphrase, and ssl_passphrase_command_supports_reload is off.",
				   "Restart this server.", "this server cannot load its changed certificate files without a restart");
		if (pgq_certificate_is_custom())	/* the quorum worker renews the cluster's own */
			check_certificate_expiry(report, pgq_certificate_get_presented(), false, "ssl_cert_file");
		check_certificate_expiry(report, GetConfigOption("ssl_ca_file", false, false), true, "ssl_ca_file");
	}
	pgq_conninfo_get_value(conninfo, "sslcert", path, sizeof(path));
	check_certificate_expiry(report, path, false, "sslcert in quorum.conninfo");
	pgq_conninfo_get_value(conninfo, "sslrootcert", path, sizeof(path));
	if (strcmp(path, "system") != 0 && strcmp(path, PGQ_KEY_DIR_ROOT_CERT) != 0)
		check_certificate_expiry(report, path, true, "sslrootcert in quorum.conninfo");
}

/* ---- encryption between members ---- */

/*
 * Report and return whether the quorum port uses TLS.  It accepts clear text while any secret has
 * format 1.
 */
static bool
check_quorum_port(PgqReportFinding report)
{
	PgqSecrets	secrets;
	PgqReport	ignored;		/* an unusable secret file is reported with the settings */
	bool		loaded = pgq_secrets_load(pgq_secret_file, &secrets, &ignored);
	bool		encrypted = true;

	for (int i = 0; loaded && i < secrets.lines; i++)
		encrypted &= pgq_secret_format(secrets.item[i].bytes, secrets.item[i].size) ==
			PGQ_SECRET_FORMAT_2;
	explicit_bzero(&secrets, sizeof(secrets));
	if (loaded && encrypted)
		report("ok", NULL, NULL, "the quorum port is encrypted");
	else if (loaded)
		report("warning", "The cluster secret only authenticates, because it does not begin with \"pgq2-secret:\".",
			   psprintf("Run: pg_quorum encrypt -D %s", DataDir),
			   "traffic on the quorum port is not encrypted");
	return loaded && encrypted;
}

/*
 * Report whether connections to other members require TLS and verify the server.  In an encrypted
 * cluster, "pg_quorum encrypt" corrects quorum.conninfo only if that of the leader is wrong.
 */
static void
check_member_connections(PgqReportFinding report, bool is_encrypted)
{
	char		mode[PGQ_CONNINFO_VALUE_SIZE];
	char		root_file[PGQ_CONNINFO_VALUE_SIZE];
	char		gss_mode[PGQ_CONNINFO_VALUE_SIZE];
	bool		always_verifies;

	pgq_conninfo_get_value(pgq_conninfo, "sslmode", mode, sizeof(mode));
	pgq_conninfo_get_value(pgq_conninfo, "sslrootcert", root_file, sizeof(root_file));
	pgq_conninfo_get_value(pgq_conninfo, "gssencmode", gss_mode, sizeof(gss_mode));
	always_verifies = strncmp(mode, "verify-", strlen("verify-")) == 0 ||
		strcmp(root_file, "system") == 0 || strcmp(gss_mode, "require") == 0;
	if (always_verifies || (strcmp(mode, "require") == 0 && pgq_file_is_visible(root_file)))
		report("ok", NULL, NULL, "connections to other members are encrypted and verified");
	else if (strcmp(mode, "require") != 0)
		report("warning", "quorum.conninfo does not require TLS.",
			   psprintf("%s: pg_quorum encrypt -D %s", !is_encrypted || !RecoveryInProgress() ? "Run" :
						"Unless the leader has this warning too, append \"" TLS_CONNINFO_OPTIONS "\" to "
						"quorum.conninfo, and reload the server. Then run", DataDir),
			   "WAL and forwarded sessions may be sent between members unencrypted");
	else if (pgq_conninfo_uses_cluster_root() && !pgq_certificate_verification_is_off())
		report("warning", "The file \"" PGQ_KEY_DIR_ROOT_CERT "\" is missing.", "Reload the server.",
			   "the certificates of other members are not verified");
	else
		report("warning", psprintf("%s  An attacker with a base backup and control of the network "
								   "could impersonate a member.",
								   pgq_conninfo_uses_cluster_root() ?
								   "A member uses a certificate that the cluster has not issued." :
								   "quorum.conninfo does not specify a root certificate."),
			   "Set sslmode=verify-full and sslrootcert in quorum.conninfo.",
			   "the certificates of other members are not verified");
}

/* Warn if a private key is in the data directory, but not in the key directory. */
static void
check_key_is_not_in_backups(PgqReportFinding report, const char *path, const char *setting)
{
	if (path[0] == '\0' || strstr(path, PGQ_KEY_DIR "/") != NULL || !pgq_file_is_visible(path) ||
		!(is_absolute_path(path) ? path_is_prefix_of_path(DataDir, path) :
		  path_is_relative_and_below_cwd(path)))
		return;
	report("warning", psprintf("The file is set by %s, and is in the data directory.", setting),
		   "Move the file out of the data directory, and change the setting.",
		   "every base backup contains the private key \"%s\"", path);
}

/*
 * Report the findings of the topic "encryption".
 */
void
pgq_check_encryption(PgqReportFinding report)
{
	char		path[PGQ_CONNINFO_VALUE_SIZE];

	check_member_connections(report, check_quorum_port(report));
	if (strcmp(GetConfigOption("ssl", false, false), "on") == 0)
		check_key_is_not_in_backups(report, GetConfigOption("ssl_key_file", false, false), "ssl_key_file");
	pgq_conninfo_get_value(pgq_conninfo, "sslkey", path, sizeof(path));
	check_key_is_not_in_backups(report, path, "sslkey in quorum.conninfo");
}
