/*
 * check_certificates.c
 *	  What quorum.check() finds out about the certificates of this server.
 *
 * Streams that exist do not notice that a certificate has expired: the next failover does, when
 * every member connects again.  So a certificate is named before, while there is time for another
 * one.  What counts as soon depends on how long it lasts, as some are renewed each day.
 *
 * PostgreSQL reads its own files at a start and a reload.  One that was replaced since is named, as
 * the certificate in memory may expire.
 */
#include "postgres.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <sys/stat.h>

#include "storage/fd.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "base/conninfo.h"
#include "base/guc.h"
#include "check.h"

#define SECONDS_PER_DAY			INT64CONST(86400)
#define WARN_MAX_SECONDS	(21 * SECONDS_PER_DAY)
#define WARN_LIFETIME_DIVISOR	5			/* of its whole time */

/* Seconds. */
typedef struct Validity
{
	int64		remaining_s;			/* < 0: it has expired */
	int64		lifetime_s;
} Validity;

static int64
seconds_between(const ASN1_TIME *from, const ASN1_TIME *to)
{
	int			days = 0;
	int			seconds = 0;

	(void) ASN1_TIME_diff(&days, &seconds, from, to);
	return days * SECONDS_PER_DAY + seconds;
}

/*
 * Of a chain each certificate is needed, so that the first one that expires counts.  Of
 * authorities one may do, as a file has the old one beside the new one for a while: the last one
 * counts.  False: there is none in this file, or it cannot be read.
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
	ERR_clear_error();			/* the end of the file is one */
	FreeFile(file);
	return any_read;
}

static void
check_certificate_expiry(PgqReportFinding report, const char *path, bool is_ca_file, const char *setting)
{
	Validity	validity;
	char		detail[MAXPGPATH];

	if (path == NULL || path[0] == '\0' || !read_certificate_validity(path, is_ca_file, &validity))
		return;
	snprintf(detail, sizeof(detail), "It is the file of %s.", setting);
	if (validity.remaining_s < 0)
		report("error", detail, "Replace the file, and reload the server.",
			  "the certificate \"%s\" has expired", path);
	else if (validity.remaining_s < Min(WARN_MAX_SECONDS, validity.lifetime_s / WARN_LIFETIME_DIVISOR))
		report("warning", detail, "Replace the file, and reload the server.",
			  "the certificate \"%s\" expires in " INT64_FORMAT " %s", path,
			  validity.remaining_s < 2 * SECONDS_PER_DAY ? validity.remaining_s / 3600 : validity.remaining_s / SECONDS_PER_DAY,
			  validity.remaining_s < 2 * SECONDS_PER_DAY ? "hours" : "days");
	else
		report("ok", detail, NULL, "the certificate \"%s\" is valid for " INT64_FORMAT " days more", path,
			  validity.remaining_s / SECONDS_PER_DAY);
}

/* A tool that replaces a file may give it an older time of change, but not another ctime. */
static void
check_file_changed_since_reload(PgqReportFinding report, const char *path, const char *setting)
{
	struct stat file;
	char		detail[MAXPGPATH];

	if (path == NULL || path[0] == '\0' || stat(path, &file) != 0 ||
		time_t_to_timestamptz(file.st_ctim.tv_sec) + file.st_ctim.tv_nsec / 1000 <= PgReloadTime)
		return;
	snprintf(detail, sizeof(detail), "It is the file of %s.", setting);
	report("warning", detail, "Reload the server.",
		  "the file \"%s\" was replaced, and is not in use yet", path);
}

/* Of the server itself.  A file that is not in use yet is looked at, too: a reload changes that. */
static void
check_server_ssl_files(PgqReportFinding report)
{
	static const struct
	{
		const char *setting;
		bool		certificate;
		bool		authorities;
	}			files[] = {
		{"ssl_cert_file", true, false},
		{"ssl_ca_file", true, true},
		{"ssl_key_file", false, false},
		{"ssl_crl_file", false, false}
	};

	for (size_t i = 0; i < lengthof(files); i++)
	{
		const char *path = GetConfigOption(files[i].setting, false, false);

		check_file_changed_since_reload(report, path, files[i].setting);
		if (files[i].certificate)
			check_certificate_expiry(report, path, files[i].authorities, files[i].setting);
	}
}

void
pgq_check_certificates(PgqReportFinding report)
{
	const char *conninfo = pgq_conninfo != NULL ? pgq_conninfo : "";
	char		path[PGQ_CONNINFO_VALUE_SIZE];

	if (strcmp(GetConfigOption("ssl", false, false), "on") == 0)
		check_server_ssl_files(report);
	pgq_conninfo_get_value(conninfo, "sslcert", path, sizeof(path));
	check_certificate_expiry(report, path, false, "sslcert in quorum.conninfo");
	pgq_conninfo_get_value(conninfo, "sslrootcert", path, sizeof(path));
	if (strcmp(path, "system") != 0)
		check_certificate_expiry(report, path, true, "sslrootcert in quorum.conninfo");
}
