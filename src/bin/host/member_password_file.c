/*
 * member_password_file.c
 *	  Generate secrets, and read and write the password file of the replication role.
 */
#include "member_config_files.h"

#include <sys/random.h>
#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "shared/passfile_line.h"

/*
 * Return "bytes" cryptographically random bytes (at most 64) as an allocated hex string.  Exits on
 * failure.
 */
char *
random_hex(int bytes)
{
	unsigned char raw[64];

	if (bytes > (int) sizeof(raw) || getrandom(raw, bytes, 0) != bytes)
		pg_fatal("could not generate random numbers");
	return hex_string(raw, bytes);
}

/*
 * Return the value with colons and backslashes escaped, for use as a field in a libpq password
 * file.
 */
static char *
passfile_escape_field(const char *value)
{
	return config_escape(value, ":\\", '\\');
}

/*
 * Return the path of the password file in a data directory: the one in the key directory if it
 * exists, otherwise that of a cluster without encryption.
 */
char *
passfile_locate(const char *directory)
{
	char	   *path = psprintf("%s/" PGQ_KEY_DIR_PASSFILE, directory);

	if (access(path, F_OK) == 0 || (errno != EACCES && file_exists(path)))
		return path;
	free(path);
	return psprintf("%s/" PGQ_PLAIN_PASSFILE, directory);
}

/*
 * Return the user's password from the password files in a data directory, or NULL if there is none.
 * A role that the user has created may be in pg_quorum.pgpass even if the cluster is encrypted.
 */
char *
passfile_read_password(const char *directory, const char *user)
{
	char	   *plain_file = psprintf("%s/" PGQ_PLAIN_PASSFILE, directory);
	char	   *password =
		pgq_passfile_find_password(file_read_text_if_exists(passfile_locate(directory)), user);

	return password != NULL ? password :
		pgq_passfile_find_password(file_read_text_if_exists(plain_file), user);
}

/*
 * Replace the password file "name" in a data directory by a single entry for the user, valid for all
 * hosts.
 */
void
passfile_write(const char *directory, const char *name, const char *user, const char *password)
{
	file_write_secret(psprintf("%s/%s", directory, name),
			   psprintf("*:*:*:%s:%s\n", passfile_escape_field(user), passfile_escape_field(password)));
}
