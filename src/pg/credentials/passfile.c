/*
 * passfile.c
 *	  Read and update the replication role's password in the passfile named by quorum.conninfo.
 *
 * While the password is being changed, the file contains both the old and the new one.  libpq uses
 * only the first matching line, so after an authentication failure we swap the two for the next
 * attempt.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "lib/stringinfo.h"
#include "storage/fd.h"

#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "passfile.h"
#include "shared/passfile_line.h"

/*
 * Read up to two passwords for a role, in file order, from the best-matching lines of the passfile.
 * passwords->count is 0 if the file is missing or has no matching line.  Returns false, with errno
 * set, if the file could not be read to its end.
 */
bool
pgq_passfile_try_read_role_passwords(const char *role, PgqPasswords *passwords)
{
	char		line[PGQ_PASSWORD_SIZE];
	char		password[PGQ_PASSWORD_SIZE];
	PgqPassfileMatch best = MATCH_ANY_ROLE_ONE_HOST;
	FILE	   *file;
	bool		complete;

	memset(passwords, 0, sizeof(*passwords));
	pgq_conninfo_get_value(pgq_conninfo, "passfile", passwords->path, sizeof(passwords->path));
	file = passwords->path[0] != '\0' ? AllocateFile(passwords->path, "r") : NULL;
	while (file != NULL && fgets(line, sizeof(line), file) != NULL)
	{
		PgqPassfileMatch match = pgq_passfile_parse_line(line, role, password);

		if (match > best)
			passwords->count = 0;
		if (match < best || passwords->count == 2)
			continue;
		best = match;
		strlcpy(passwords->text[passwords->count++], password, PGQ_PASSWORD_SIZE);
	}
	complete = file != NULL ? !ferror(file) : passwords->path[0] == '\0' || errno == ENOENT;
	if (file != NULL)
		FreeFile(file);
	explicit_bzero(line, sizeof(line));
	explicit_bzero(password, sizeof(password));
	return complete;
}

/* Like pgq_passfile_try_read_role_passwords(), but raise an error on failure. */
void
pgq_passfile_read_role_passwords(const char *role, PgqPasswords *passwords)
{
	if (!pgq_passfile_try_read_role_passwords(role, passwords))
		pgq_file_fail("read file", passwords->path);
}

/*
 * Remove group access from the passfile, and log a warning if that was necessary.  Called at server
 * start.
 *
 * libpq ignores a passfile that its group can access, and Kubernetes may grant such access when it
 * mounts a volume.  A file that belongs to another user or is accessible to everyone is left alone.
 */
void
pgq_passfile_fix_permissions(void)
{
	char		path[MAXPGPATH];
	struct stat status;

	pgq_conninfo_get_value(pgq_conninfo, "passfile", path, sizeof(path));
	if (path[0] == '\0' || stat(path, &status) != 0 || !S_ISREG(status.st_mode) ||
		status.st_uid != geteuid() || (status.st_mode & S_IRWXG) == 0 ||
		(status.st_mode & S_IRWXO) != 0 || chmod(path, status.st_mode & S_IRWXU) != 0)
		return;
	ereport(WARNING,
			(errmsg("quorum: the password file of the replication role was accessible to its "
					"group: changed its mode to %04o",
					(unsigned) (status.st_mode & S_IRWXU)),
			 errdetail("The file is \"%s\". libpq ignores a password file that its group can "
					   "access.", path),
			 errhint("Kubernetes can grant group access when it mounts a volume. To prevent "
					 "this, set fsGroupChangePolicy to OnRootMismatch.")));
}

/* Append a "*:*:*:role:password" line for each password. */
static void
append_password_lines(StringInfo text, const char *role, const PgqPasswords *passwords)
{
	for (int i = 0; i < passwords->count; i++)
	{
		appendStringInfo(text, "*:*:*:%s:", role);
		for (const char *c = passwords->text[i]; *c != '\0'; c++)
		{
			if (*c == ':' || *c == '\\')
				appendStringInfoChar(text, '\\');
			appendStringInfoChar(text, *c);
		}

		/* libpq would take a final carriage return for part of the line ending. */
		appendStringInfoString(text, text->data[text->len - 1] == '\r' ? ":\n" : "\n");
	}
}

/*
 * Replace the role's lines in the passfile with the given passwords, keeping all other lines.  On
 * failure, logs a message and returns false.
 */
bool
pgq_passfile_replace_role_passwords(const char *role, const PgqPasswords *passwords)
{
	StringInfoData text;
	char		line[PGQ_PASSWORD_SIZE];
	char		ignored[PGQ_PASSWORD_SIZE];
	FILE	   *file = AllocateFile(passwords->path, "r");
	bool		written = false;
	bool		complete;

	if (file == NULL && errno != ENOENT)
		return pgq_file_complain("open file", passwords->path);
	initStringInfo(&text);
	while (file != NULL && fgets(line, sizeof(line), file) != NULL)
	{
		PgqPassfileMatch match = pgq_passfile_parse_line(line, role, ignored);

		/*
		 * libpq uses the first matching line, so insert ours before it.  Wildcard lines are kept
		 * because other programs may need them.
		 */
		if (match != MATCH_NONE && !written)
		{
			append_password_lines(&text, role, passwords);
			written = true;
		}
		if (match != MATCH_ROLE)
			appendStringInfoString(&text, line);
	}
	complete = file == NULL || !ferror(file) || pgq_file_complain("read file", passwords->path);
	if (file != NULL)
		FreeFile(file);
	if (!written && text.len > 0 && text.data[text.len - 1] != '\n')
		appendStringInfoChar(&text, '\n');
	if (!written)
		append_password_lines(&text, role, passwords);
	written = complete && pgq_file_replace_secret(passwords->path, text.data, text.len);
	explicit_bzero(text.data, text.len);
	explicit_bzero(line, sizeof(line));
	pfree(text.data);
	return written;
}

/*
 * Guess whether a connection error is an authentication failure.  The remote server may use any
 * language, but such a message always contains the role name.  A false positive is harmless,
 * because the next failure swaps the passwords back.
 */
static bool
error_mentions_role(const char *error, const char *role)
{
	return role[0] != '\0' && strstr(error, role) != NULL;
}

/*
 * If the connection error looks like an authentication failure and the passfile has two passwords,
 * swap them, so that the next connection tries the other one.  Returns true if the file was
 * changed.
 */
bool
pgq_passfile_swap_on_auth_error(const char *error)
{
	PgqPasswords passwords;
	char		first[PGQ_PASSWORD_SIZE];
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	bool		changed;

	pgq_conninfo_get_value(pgq_conninfo, "user", role, sizeof(role));
	if (!error_mentions_role(error, role))
		return false;
	if (!pgq_passfile_try_read_role_passwords(role, &passwords) || passwords.count < 2)
		return false;
	strlcpy(first, passwords.text[0], sizeof(first));
	strlcpy(passwords.text[0], passwords.text[1], sizeof(passwords.text[0]));
	strlcpy(passwords.text[1], first, sizeof(passwords.text[1]));
	changed = pgq_passfile_replace_role_passwords(role, &passwords);
	explicit_bzero(&passwords, sizeof(passwords));
	explicit_bzero(first, sizeof(first));
	return changed;
}
