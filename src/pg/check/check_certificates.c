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

#define DAY			INT64CONST(86400)
#define SOON_MAX	(21 * DAY)
#define SOON_PART	5			/* of its whole time */

/* Seconds. */
typedef struct Validity
{
	int64		left;			/* < 0: it has expired */
	int64		whole;
} Validity;

static int64
seconds_between(const ASN1_TIME *from, const ASN1_TIME *to)
{
	int			days = 0;
	int			seconds = 0;

	(void) ASN1_TIME_diff(&days, &seconds, from, to);
	return days * DAY + seconds;
}

/*
 * Of a chain each certificate is needed, so that the first one that expires counts.  Of
 * authorities one may do, as a file has the old one beside the new one for a while: the last one
 * counts.  False: there is none in this file, or it cannot be read.
 */
static bool
read_validity(const char *path, bool authorities, Validity *validity)
{
	FILE	   *file = AllocateFile(path, "r");
	X509	   *certificate;
	bool		found = false;

	if (file == NULL)
		return false;
	while ((certificate = PEM_read_X509(file, NULL, NULL, NULL)) != NULL)
	{
		const ASN1_TIME *end = X509_get0_notAfter(certificate);
		int64		left = seconds_between(NULL, end);

		if (!found || (authorities ? left > validity->left : left < validity->left))
			*validity = (Validity) {left, seconds_between(X509_get0_notBefore(certificate), end)};
		found = true;
		X509_free(certificate);
	}
	ERR_clear_error();			/* the end of the file is one */
	FreeFile(file);
	return found;
}

static void
check_file(PgqFound found, const char *path, bool authorities, const char *setting)
{
	Validity	validity;
	char		detail[MAXPGPATH];

	if (path == NULL || path[0] == '\0' || !read_validity(path, authorities, &validity))
		return;
	snprintf(detail, sizeof(detail), "It is the file of %s.", setting);
	if (validity.left < 0)
		found("error", detail, "Replace the file, and reload the server.",
			  "the certificate \"%s\" has expired", path);
	else if (validity.left < Min(SOON_MAX, validity.whole / SOON_PART))
		found("warning", detail, "Replace the file, and reload the server.",
			  "the certificate \"%s\" expires in " INT64_FORMAT " %s", path,
			  validity.left < 2 * DAY ? validity.left / 3600 : validity.left / DAY,
			  validity.left < 2 * DAY ? "hours" : "days");
	else
		found("ok", detail, NULL, "the certificate \"%s\" is valid for " INT64_FORMAT " days more", path,
			  validity.left / DAY);
}

/* A tool that replaces a file may give it an older time of change, but not another ctime. */
static void
check_is_in_use(PgqFound found, const char *path, const char *setting)
{
	struct stat file;
	char		detail[MAXPGPATH];

	if (path == NULL || path[0] == '\0' || stat(path, &file) != 0 ||
		time_t_to_timestamptz(file.st_ctim.tv_sec) + file.st_ctim.tv_nsec / 1000 <= PgReloadTime)
		return;
	snprintf(detail, sizeof(detail), "It is the file of %s.", setting);
	found("warning", detail, "Reload the server.",
		  "the file \"%s\" was replaced, and is not in use yet", path);
}

/* Of the server itself.  A file that is not in use yet is looked at, too: a reload changes that. */
static void
check_own_files(PgqFound found)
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

		check_is_in_use(found, path, files[i].setting);
		if (files[i].certificate)
			check_file(found, path, files[i].authorities, files[i].setting);
	}
}

void
pgq_check_certificates(PgqFound found)
{
	const char *conninfo = pgq_conninfo != NULL ? pgq_conninfo : "";
	char		path[PGQ_CONNINFO_VALUE_SIZE];

	if (strcmp(GetConfigOption("ssl", false, false), "on") == 0)
		check_own_files(found);
	pgq_conninfo_get_value(conninfo, "sslcert", path, sizeof(path));
	check_file(found, path, false, "sslcert in quorum.conninfo");
	pgq_conninfo_get_value(conninfo, "sslrootcert", path, sizeof(path));
	if (strcmp(path, "system") != 0)
		check_file(found, path, true, "sslrootcert in quorum.conninfo");
}
