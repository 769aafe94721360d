/*
 * declared_secret.c
 *	  Derive the cluster's credentials from a secret file that the user supplies.
 *
 * Deployment tools generate random text, not secrets in our format.  We therefore derive a format 2
 * secret from the text, and the password of the members' role from that secret.  Used by the option
 * --secret-file of up, rotate and check.
 */
#include "declared_secret.h"

#include <limits.h>
#include <unistd.h>

#include "member_keys.h"
#include "net/secret_keys.h"
#include "shared/guessable_secret.h"

#define SECRET_LENGTH_MIN	32
#define SECRET_DISTINCT_MIN	8		/* 32 random hex digits have fewer once in 10^7 times */
#define PATH_RECORD			PGQ_KEY_DIR "/secret_source"	/* names the file that "up" was given */
#define GENERATE_HINT		"Create a secret file with \"openssl rand -hex 32\", and copy it to every host."

/* What declared_secret_read() has read from the command's one secret file, which may be a pipe. */
static char *last_text = NULL;

/* Remove all white space and quotes, which editors, shells and templates add or drop. */
static void
strip_decoration(char *text)
{
	char	   *to = text;

	for (; *text != '\0'; text++)
		if (strchr(" \t\n\"'", *text) == NULL)
			*to++ = *text;
	*to = '\0';
}

/* Return why the text cannot be the source of a secret, or NULL if it can. */
static const char *
find_weakness(const char *text)
{
	bool		seen[UCHAR_MAX + 1] = {0};
	int			distinct = 0;

	if (strncmp(text, "pgq1.", 5) == 0 || strstr(text, PGQ_WITNESS_KEY_PREFIX) != NULL)
		return "it is a join token or the key of a witness";
	if (strstr(text, PGQ_SECRET_PREFIX) != NULL)
		return "\"" PGQ_SECRET_PREFIX "\" is not followed by 64 hexadecimal digits";
	for (const unsigned char *c = (const unsigned char *) text; *c != '\0'; c++)
	{
		if (*c < ' ' || *c > '~')
			return "it is not ASCII text";
		distinct += !seen[*c];
		seen[*c] = true;
	}
	if (strlen(text) < SECRET_LENGTH_MIN)
		return "it has fewer than " CppAsString2(SECRET_LENGTH_MIN) " characters";
	return distinct < SECRET_DISTINCT_MIN ? "it is not random" : NULL;
}

/*
 * Log a warning and return true if the secret in a file is a placeholder or a simple pattern.  No
 * cluster may adopt such a secret, but one that has it must keep working.
 */
bool
declared_secret_warn_if_guessable(const char *path)
{
	char	   *secret = last_text != NULL ? pg_strdup(last_text) : file_read_normalized(path);
	const char *reason;

	if (secret == NULL)
		return false;
	if (strstr(secret, PGQ_SECRET_PREFIX) == NULL)
		strip_decoration(secret);
	reason = pgq_secret_find_guessable_part(secret);
	if (reason == NULL)
		return false;
	pg_log_warning("the secret in \"%s\" can be guessed: %s", path, reason);
	pg_log_warning_detail("Anyone who knows the secret has superuser access to a cluster that uses it.");
	pg_log_warning_hint(GENERATE_HINT " If the cluster exists already, then run \"%s rotate --secret-file\".",
						progname);
	return true;
}

/*
 * Return the format 2 secret that a file yields, without a newline.  If the file contains such
 * secrets itself, the first is returned.  Logs an error and returns NULL if the file is missing or
 * its contents are too weak.
 */
char *
declared_secret_read(const char *path)
{
	char	   *text = file_read_normalized(path);
	const char *line;
	const char *weakness;
	uint8		key[PGQ_KEY_SIZE];

	if (text == NULL)
	{
		(void) refuse("could not read secret file \"%s\": %m",
					  "Every host of a cluster needs the same secret file.", path);
		return NULL;
	}
	last_text = pg_strdup(text);
	line = strstr(text, PGQ_SECRET_PREFIX);
	if (line != NULL && pgq_secret_format(line, strcspn(line, " \t\n\"'")) == PGQ_SECRET_FORMAT_2)
		return last_text = pnstrdup(line, strcspn(line, " \t\n\"'"));
	strip_decoration(text);
	weakness = find_weakness(text);
	if (weakness != NULL)
	{
		(void) refuse("the secret in \"%s\" cannot be used: %s", GENERATE_HINT, path, weakness);
		return NULL;
	}
	if (!pgq_hkdf(key, sizeof(key), text, strlen(text), "pg_quorum 2 declared secret"))
		pg_fatal("OpenSSL could not derive the cluster secret from the secret file");
	return psprintf(PGQ_SECRET_PREFIX "%s", hex_string(key, PGQ_KEY_SIZE));
}

/*
 * Return the password of the members' role for a format 2 secret.  A rotation derives the same one.
 */
char *
declared_secret_password(const char *secret)
{
	uint8		key[PGQ_KEY_SIZE];

	if (!pgq_secret_derive_key(key, secret, strlen(secret), PGQ_KEY_PASSWORD))
		pg_fatal("could not derive the replication password from the secret file");
	return hex_string(key, PGQ_KEY_SIZE);
}

/*
 * Return true if the member in a data directory is known to use another secret than this one.
 */
bool
declared_secret_differs(const char *directory, const char *secret)
{
	LocalServer server = {.directory = directory};
	const char *path;
	char	   *in_use;

	find_config_directory(&server);
	path = server_setting(&server, "quorum.secret_file");
	in_use = file_read_normalized(resolve_in_directory(directory,
													   path != NULL ? path : PGQ_PLAIN_SECRET));
	if (in_use == NULL)
		return false;
	strip_decoration(in_use);
	return strncmp(in_use, secret, strlen(secret)) != 0;
}

/*
 * Record the path of the secret file in a member's key directory, which must exist.  A pipe or file
 * descriptor is not recorded, because it cannot be read again.
 */
void
declared_secret_record_path(const char *directory, const char *path)
{
	const char *record = resolve_in_directory(directory, PATH_RECORD);
	const char *before = file_read_if_possible(record);

	path = absolute_path(path);
	if (strncmp(path, "/dev/fd/", 8) == 0 || strncmp(path, "/proc/", 6) == 0 ||
		strcmp(path, "/dev/stdin") == 0)
		(void) unlink(record);
	else if (before == NULL || strcmp(before, path) != 0)
		file_write_secret(record, path);
}

/*
 * Return the recorded path of a member's secret file, or NULL if there is none or we may not read
 * that file.  Root gets NULL, because the owner of the directory could have recorded any path.
 */
const char *
declared_secret_recorded_path(const char *directory)
{
	const char *path = file_read_if_possible(resolve_in_directory(directory, PATH_RECORD));

	return path != NULL && geteuid() != 0 && access(path, R_OK) == 0 ? path : NULL;
}
