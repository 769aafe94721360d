/*
 * secret_file.c
 *	  Read the cluster secret file.
 *
 * The file is read by every process that listens on a quorum port (quorum worker, witness and
 * deputy), and when the settings are checked.  See secret_file.h for its format.
 */
#include "secret_file.h"
#include "host.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* Maximum size of the file: two secrets and some surrounding white space. */
#define SECRET_FILE_MAX	(PGQ_MAX_SECRETS * PGQ_SECRET_MAX + 1024)

static ssize_t read_secret_file(const char *path, char *text, size_t capacity, PgqReport *report);
static bool ensure_file_is_private(int fd, const char *path, PgqReport *report);
static size_t normalize_secret(uint8 *text, const uint8 *bytes, size_t length);
static void add_encoding_variants(PgqSecrets *secrets, int line);
static bool parse_secret_line(const char *path, PgqSecrets *secrets, const char *line, size_t size,
							  PgqReport *report);

/*
 * Load the cluster secrets from the file.  We also add the variants of each secret that another
 * node's editor may have produced, such as with quotes or a byte order mark.
 *
 * If the file is unreadable, malformed or accessible to other users, fills in the error report and
 * returns false.  The report never contains a secret.
 */
bool
pgq_secrets_load(const char *path, PgqSecrets *secrets, PgqReport *report)
{
	char		text[SECRET_FILE_MAX];
	ssize_t		size = read_secret_file(path, text, sizeof(text), report);
	ssize_t		start = 0;
	bool		ok = size >= 0;

	memset(secrets, 0, sizeof(*secrets));
	for (ssize_t at = 0; at <= size && ok; at++)
	{
		if (at < size && text[at] != '\n')
			continue;
		ok = parse_secret_line(path, secrets, text + start, (size_t) (at - start), report);
		start = at + 1;
	}
	explicit_bzero(text, sizeof(text));
	secrets->lines = secrets->count;
	for (int i = 0; i < secrets->lines && ok; i++)
	{
		if (pgq_secrets_format(secrets, i) == PGQ_SECRET_FORMAT_1)
			add_encoding_variants(secrets, i);
	}
	if (ok && secrets->count == 0)
	{
		pgq_report(report, 0, "the cluster secret file is empty");
		pgq_report_detail(report, "The file is \"%s\".", path);
		pgq_report_hint(report, "Copy the file from another member. For a new cluster, remove it, "
								"and let pg_quorum init or quorum.bootstrap() create it.");
		ok = false;
	}
	return ok;
}

/* Return the format of the secret at the given index. */
PgqSecretFormat
pgq_secrets_format(const PgqSecrets *secrets, int index)
{
	return pgq_secret_format(secrets->item[index].bytes, secrets->item[index].size);
}

/* Derive a key from the secret at the given index; see pgq_secret_derive_key(). */
bool
pgq_secrets_derive_key(uint8 *key, const PgqSecrets *secrets, int index, PgqKeyPurpose purpose)
{
	return pgq_secret_derive_key(key, secrets->item[index].bytes, secrets->item[index].size,
								 purpose);
}

/*
 * Check the file's permissions and read it into "text".  Returns the number of bytes, or -1 after
 * filling in the error report.
 */
static ssize_t
read_secret_file(const char *path, char *text, size_t capacity, PgqReport *report)
{
	size_t		size = 0;
	ssize_t		got = -1;
	int			fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

	if (fd >= 0 && !ensure_file_is_private(fd, path, report))
	{
		close(fd);
		return -1;
	}
	while (fd >= 0 && size < capacity && (got = read(fd, text + size, capacity - size)) > 0)
		size += got;
	if (got < 0)
	{
		pgq_report(report, errno, "the cluster secret file cannot be read: %m");
		pgq_report_detail(report, "The file is \"%s\".", path);
		pgq_report_hint(report, "Copy the file from another member, owned by the server's user and "
								"with mode 0600. For a new cluster, let pg_quorum init or "
								"quorum.bootstrap() create it.");
	}
	if (fd >= 0)
		close(fd);
	if (got > 0)
	{
		pgq_report(report, 0, "the cluster secret file is too long");
		pgq_report_detail(report, "\"%s\" has more than %zu bytes.", path, capacity - 1);
		pgq_report_hint(report, "The file must contain one or two secrets, each on its own line.");
		explicit_bzero(text, capacity);
	}
	return got == 0 ? (ssize_t) size : -1;
}

/*
 * Remove the group's permissions from the secret file, and log that.  Returns false if we do not
 * own the file, it is accessible to everyone, or fchmod() fails.
 *
 * Kubernetes grants group access to every file of a volume when it mounts it (fsGroup).  That has
 * not exposed the secret to other users, so we fix the mode rather than reject the file.
 */
static bool
revoke_group_access(int fd, const char *path, const struct stat *status)
{
	PgqReport	notice;

	if (status->st_uid != geteuid() || (status->st_mode & S_IRWXO) != 0 ||
		fchmod(fd, status->st_mode & S_IRWXU) != 0)
		return false;
	pgq_report(&notice, 0, "the cluster secret file was accessible to its group: changed its mode to %04o",
			   (unsigned) (status->st_mode & S_IRWXU));
	pgq_report_detail(&notice, "The file is \"%s\".", path);
	pgq_report_hint(&notice, "In Kubernetes, set fsGroupChangePolicy to OnRootMismatch.");
	pgq_host_log(&notice);
	return true;
}

/*
 * Check that the file is a regular file that we own and that no other user can access, revoking
 * group access if necessary.  Otherwise fills in the error report and returns false.
 */
static bool
ensure_file_is_private(int fd, const char *path, PgqReport *report)
{
	struct stat status;

	if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode))
	{
		pgq_report(report, 0, "the cluster secret file is not a regular file");
		pgq_report_detail(report, "The file is \"%s\".", path);
		pgq_report_hint(report, "Specify a regular file that contains the cluster secret.");
		return false;
	}
	if ((status.st_uid != geteuid() || (status.st_mode & (S_IRWXG | S_IRWXO)) != 0) &&
		!revoke_group_access(fd, path, &status))
	{
		pgq_report(report, 0, "the cluster secret file is accessible to other users");
		pgq_report_detail(report, "\"%s\" has mode %04o and belongs to user id %u.", path,
						  (unsigned) (status.st_mode & 07777), (unsigned) status.st_uid);
		pgq_report_hint(report, "Make the server's user the owner of the file, and run chmod 600. "
								"Rotate the secret if other users may have read it.");
		return false;
	}
	return true;
}

static bool
has_prefix(const uint8 *text, size_t size, const char *prefix)
{
	return size >= strlen(prefix) && memcmp(text, prefix, strlen(prefix)) == 0;
}

/*
 * If the last secret in the list begins like a format 2 secret or a witness key, convert it to its
 * plain form.  Fills in the error report and returns false if it is malformed: taking a truncated
 * line for a format 1 secret would silently turn encryption off.
 */
static bool
normalize_format_2_line(const char *path, PgqSecrets *secrets, PgqReport *report)
{
	int			last = secrets->count - 1;
	uint8		text[PGQ_SECRET_MAX];
	size_t		size = normalize_secret(text, secrets->item[last].bytes, secrets->item[last].size);
	bool		ok = true;

	if (has_prefix(text, size, PGQ_SECRET_PREFIX) || has_prefix(text, size, PGQ_WITNESS_KEY_PREFIX))
	{
		memset(secrets->item[last].bytes, 0, PGQ_SECRET_MAX);
		memcpy(secrets->item[last].bytes, text, size);
		secrets->item[last].size = size;
		ok = pgq_secret_format(text, size) != PGQ_SECRET_FORMAT_1;
	}
	explicit_bzero(text, sizeof(text));
	if (!ok)
	{
		pgq_report(report, 0, "the cluster secret is malformed");
		pgq_report_detail(report, "Secret %d of \"%s\" does not have 64 lower-case hexadecimal digits after the colon.",
						  last + 1, path);
		pgq_report_hint(report, "Copy the file from another member. For a witness, \"pg_quorum token --witness\" prints its contents.");
	}
	return ok;
}

/*
 * Add the secret on one line to the list, after trimming white space.  Empty lines are ignored.
 * Fills in the error report and returns false if there are too many secrets or this one is
 * invalid.
 */
static bool
parse_secret_line(const char *path, PgqSecrets *secrets, const char *line, size_t size,
				  PgqReport *report)
{
	while (size > 0 && strchr(" \t\r", line[size - 1]) != NULL)
		size--;
	while (size > 0 && strchr(" \t\r", line[0]) != NULL)
	{
		line++;
		size--;
	}
	if (size == 0)
		return true;
	if (secrets->count == PGQ_MAX_SECRETS)
	{
		pgq_report(report, 0, "the cluster secret file contains more than %d secrets",
				   PGQ_MAX_SECRETS);
		pgq_report_detail(report, "The file is \"%s\".", path);
		pgq_report_hint(report, "Put the current secret on the first line, and optionally another "
								"accepted secret on the second.");
		return false;
	}
	if (size < PGQ_SECRET_MIN || size > PGQ_SECRET_MAX)
	{
		pgq_report(report, 0, "the cluster secret is too short or too long");
		pgq_report_detail(report, "Secret %d of \"%s\" has %zu bytes, but must have between %d and %d bytes.",
						  secrets->count + 1, path, size, PGQ_SECRET_MIN, PGQ_SECRET_MAX);
		pgq_report_hint(report, "Copy the file from another member, owned by the server's user and "
								"with mode 0600. For a new cluster, let pg_quorum init or "
								"quorum.bootstrap() create it.");
		return false;
	}
	memcpy(secrets->item[secrets->count].bytes, line, size);
	secrets->item[secrets->count].size = size;
	secrets->count++;
	return normalize_format_2_line(path, secrets, report);
}

/* ---- encoding variants ---- */

static const uint8 utf8_bom[] = {0xef, 0xbb, 0xbf};
static const uint8 utf16_bom[] = {0xff, 0xfe};

/*
 * Convert UTF-16 to single bytes by dropping the high byte of each code unit.  low_byte is 0 for
 * little-endian input and 1 for big-endian.  Returns false if any high byte is nonzero.
 */
static bool
narrow_utf16(uint8 *text, size_t *size, const uint8 *bytes, size_t length, int low_byte)
{
	*size = 0;
	for (size_t i = 0; i < length; i++)
	{
		/* The length may be odd, because trimming white space also removes a trailing zero byte. */
		if (i % 2 == (size_t) low_byte)
			text[(*size)++] = bytes[i];
		else if (bytes[i] != 0)
			return false;
	}
	return true;
}

/*
 * Copy a secret into "text" without any byte order mark, UTF-16 encoding or enclosing quotes.
 * Returns the resulting length.
 */
static size_t
normalize_secret(uint8 *text, const uint8 *bytes, size_t length)
{
	size_t		size = length;

	if (length > 2 && bytes[0] == 0xff && bytes[1] == 0xfe &&
		narrow_utf16(text, &size, bytes + 2, length - 2, 0))
		length = size;
	else if (length > 2 && bytes[0] == 0xfe && bytes[1] == 0xff &&
			 narrow_utf16(text, &size, bytes + 2, length - 2, 1))
		length = size;
	else if (length > 2 && bytes[1] == 0 && narrow_utf16(text, &size, bytes, length, 0))
		length = size;
	else if (length > sizeof(utf8_bom) && memcmp(bytes, utf8_bom, sizeof(utf8_bom)) == 0)
	{
		length -= sizeof(utf8_bom);
		memmove(text, bytes + sizeof(utf8_bom), length);
	}
	else
		memmove(text, bytes, length);
	if (length > 2 && (text[0] == '"' || text[0] == '\'') && text[length - 1] == text[0])
	{
		length -= 2;
		memmove(text, text + 1, length);
	}
	return length;
}

/* Append a variant of a secret to the list, unless it is a duplicate or has an invalid length. */
static void
add_variant(PgqSecrets *secrets, const uint8 *bytes, size_t size)
{
	if (size < PGQ_SECRET_MIN || size > PGQ_SECRET_MAX)
		return;
	for (int i = 0; i < secrets->count; i++)
		if (secrets->item[i].size == size && memcmp(secrets->item[i].bytes, bytes, size) == 0)
			return;
	Assert(secrets->count < PGQ_MAX_SECRET_VARIANTS);
	memcpy(secrets->item[secrets->count].bytes, bytes, size);
	secrets->item[secrets->count++].size = size;
}

/*
 * Add the forms in which another node's file might contain the secret from the given line, so that
 * we accept those too: plain, with a UTF-8 byte order mark, in double or single quotes, and in
 * UTF-16LE.
 */
static void
add_encoding_variants(PgqSecrets *secrets, int line)
{
	uint8		text[PGQ_SECRET_MAX];
	uint8		other[2 * PGQ_SECRET_MAX + 4];
	size_t		size = normalize_secret(text, secrets->item[line].bytes, secrets->item[line].size);

	/*
	 * If removing quotes or a byte order mark leaves too short a secret, those bytes must have been
	 * part of the secret itself, so add no variants.  The size cannot exceed sizeof(text); we check
	 * that only to avoid a compiler warning.
	 */
	if (size < PGQ_SECRET_MIN || size > sizeof(text))
		return;
	add_variant(secrets, text, size);
	memcpy(other, utf8_bom, sizeof(utf8_bom));
	memcpy(other + sizeof(utf8_bom), text, size);
	add_variant(secrets, other, size + sizeof(utf8_bom));
	for (int i = 0; i < 2; i++)
	{
		other[0] = other[size + 1] = i == 0 ? '"' : '\'';
		memcpy(other + 1, text, size);
		add_variant(secrets, other, size + 2);
	}
	memset(other, 0, sizeof(other));
	memcpy(other, utf16_bom, sizeof(utf16_bom));
	for (size_t i = 0; i < size; i++)
		other[sizeof(utf16_bom) + 2 * i] = text[i];
	/* Omit the final zero byte, which release 1.0 trims as white space. */
	add_variant(secrets, other, sizeof(utf16_bom) + 2 * size - 1);
	explicit_bzero(text, sizeof(text));
	explicit_bzero(other, sizeof(other));
}
