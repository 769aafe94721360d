/*
 * rotation_apply.c
 *	  New secrets on this member: of the quorum port, and the password of the members' role.
 *
 * They come in the WAL, sealed with the secret that is in use, so a member that is away finds them
 * when it is back.  Each step says what the two files have to hold, whatever they hold now, so one
 * that is taken twice changes nothing.  A cluster with a witness changes the password only, as no
 * WAL reaches the witness.
 *
 * Not here: when the next step comes (settings/rotation_funcs.c).
 *
 * Rules: H276.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "libpq-fe.h"
#include "miscadmin.h"

#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/passfile.h"
#include "net/secrets.h"
#include "settings.h"
#include "stream/follow.h"
#include "stream/proof.h"
#include "stream/remote_query.h"

#define ANSWER_US	UINT64CONST(5000000)
#define AGAIN_MS	20

/* New ones; the text has both. */
typedef struct Fresh
{
	PgqRotationStep step;
	char	   *secret;			/* empty = it stays */
	char	   *password;		/* likewise */
} Fresh;

static bool
read_fresh(const char *value, Fresh *fresh)
{
	char	   *text = strchr(value, ' ') != NULL ? pgq_unseal(strchr(value, ' ') + 1) : NULL;

	if (text == NULL)
		return false;
	fresh->step = (PgqRotationStep) atoi(value);
	fresh->secret = strsep(&text, "\n");
	fresh->password = text != NULL ? text : "";
	return true;
}

bool
pgq_rotation_readable(const char *value)
{
	Fresh		fresh;

	return read_fresh(value, &fresh);
}

/* What both files have: the one that is used, then the one that is accepted. */
static int
arrange(const char **result, PgqRotationStep step, const char *old, const char *fresh)
{
	if (old == NULL || step == PGQ_ROTATION_OVER)
	{
		result[0] = fresh;
		return 1;
	}
	result[0] = step == PGQ_ROTATION_KNOWN ? old : fresh;
	result[1] = step == PGQ_ROTATION_KNOWN ? fresh : old;
	return 2;
}

/* ---- the secret ------------------------------------------------------------------------------ */

/* As they stand in the file: other writings of them are not looked at. */
static int
take_lines(const PgqSecrets *secrets, char **lines)
{
	for (int i = 0; i < secrets->lines; i++)
		lines[i] = pnstrdup((const char *) secrets->item[i].bytes, secrets->item[i].size);
	return secrets->lines;
}

static const char *
other_than(const char *fresh, const char *const *lines, int count)
{
	for (int i = 0; i < count; i++)
	{
		if (strcmp(lines[i], fresh) != 0)
			return lines[i];
	}
	return NULL;
}

static bool
is_same(const char *const *one, int count, const char *const *other, int other_count)
{
	for (int i = 0; i < count && count == other_count; i++)
	{
		if (strcmp(one[i], other[i]) != 0)
			return false;
	}
	return count == other_count;
}

static bool
write_secret(const Fresh *fresh)
{
	PgqSecrets	secrets;
	PgqReport	why;
	char	   *lines[PGQ_SECRETS];
	const char *wanted[PGQ_SECRETS];
	char	   *text;
	int			count;
	int			next;

	if (fresh->secret[0] == '\0')
		return false;
	if (!pgq_secrets_load(pgq_secret_file, &secrets, &why))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("%s", why.message)));
	count = take_lines(&secrets, lines);
	next = arrange(wanted, fresh->step,
				   other_than(fresh->secret, (const char *const *) lines, count), fresh->secret);
	if (is_same(wanted, next, (const char *const *) lines, count))
		return false;
	text = psprintf("%s\n%s%s", wanted[0], next > 1 ? wanted[1] : "", next > 1 ? "\n" : "");
	if (!pgq_file_replace_secret(pgq_secret_file, text, strlen(text)))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", pgq_secret_file)));
	return true;
}

/* ---- the password ---------------------------------------------------------------------------- */

static bool
write_password(const Fresh *fresh)
{
	PgqPasswords now;
	PgqPasswords next;
	const char *lines[2] = {now.text[0], now.text[1]};
	const char *wanted[2] = {"", ""};
	char		role[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	pgq_passfile_read(role, &now);
	now.count = Min(now.count, (int) lengthof(lines));
	if (fresh->password[0] == '\0')
		return false;
	memcpy(next.path, now.path, sizeof(next.path));
	next.count = arrange(wanted, fresh->step, other_than(fresh->password, lines, now.count),
						 fresh->password);
	if (is_same(wanted, next.count, lines, now.count))
		return false;
	for (int i = 0; i < Min(next.count, (int) lengthof(wanted)); i++)
		strlcpy(next.text[i], wanted[i], sizeof(next.text[i]));
	if (!pgq_passfile_write(role, &next))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", next.path)));
	return true;
}

/* ---- together -------------------------------------------------------------------------------- */

bool
pgq_rotation_write(const char *value)
{
	Fresh		fresh;
	bool		changed;

	if (!read_fresh(value, &fresh))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new secrets cannot be read with the secret of this member")));
	changed = write_secret(&fresh);
	return write_password(&fresh) || changed;
}

/*
 * Which step would change nothing here?  None behind the one that was told: where the password
 * alone changes, as with a witness, the files are the same in the first two.
 */
PgqRotationStep
pgq_rotation_here(const char *value)
{
	PgqSecrets	secrets;
	char	   *lines[PGQ_SECRETS];
	PgqPasswords passwords;
	const char *found[2] = {passwords.text[0], passwords.text[1]};
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	Fresh		fresh;
	int			count;

	if (!read_fresh(value, &fresh))
		return PGQ_ROTATION_NONE;
	pgq_proof_copy_secrets(&secrets);	/* in force: a file is read a moment later */
	count = take_lines(&secrets, lines);
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	pgq_passfile_read(role, &passwords);
	passwords.count = Min(passwords.count, (int) lengthof(found));
	for (int step = fresh.step; step > PGQ_ROTATION_NONE; step--)
	{
		const char *wanted[2];
		const char *old = other_than(fresh.secret, (const char *const *) lines, count);
		int			next = arrange(wanted, step, old, fresh.secret);
		bool		fits = fresh.secret[0] == '\0' ||
			is_same(wanted, next, (const char *const *) lines, count);

		/* which of two passwords is the first one changes with each refusal (passfile.c) */
		next = arrange(wanted, step, other_than(fresh.password, found, passwords.count),
					   fresh.password);
		if (fits && (fresh.password[0] == '\0' || is_same(wanted, next, found, passwords.count) ||
					 (next == 2 && passwords.count == 2 &&
					  (strcmp(found[0], fresh.password) == 0 ||
					   strcmp(found[1], fresh.password) == 0))))
			return (PgqRotationStep) step;
	}
	return PGQ_ROTATION_NONE;
}

/* The leader has written its files before, and reads them now. */
bool
pgq_rotation_take(const List *all)
{
	const PgqItem *line = pgq_items_find(all, PGQ_ITEM_SECRETS);

	return line != NULL && (pgq_rotation_write(line->value) ||
							(MyProcPid != PostmasterPid &&
							 (int) pgq_rotation_here(line->value) != atoi(line->value)));
}

/* ---- on trial (canary_apply.c) --------------------------------------------------------------------- */

static void
password_file(char *path)
{
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "passfile", path, MAXPGPATH);
}

static char *
read_file(const char *path)
{
	char	   *text = path[0] != '\0' ? pgq_text_file_read(path) : NULL;

	return text != NULL ? text : pstrdup("");
}

/* The length of the first file, a line break, both files. */
char *
pgq_rotation_before(void)
{
	char		path[MAXPGPATH];
	const char *secret = read_file(pgq_secret_file);

	password_file(path);
	return pgq_seal(psprintf("%zu\n%s%s", strlen(secret), secret, read_file(path)));
}

static void
put_back(const char *path, const char *text, size_t length)
{
	const char *there = read_file(path);

	if (path[0] != '\0' && (strlen(there) != length || memcmp(there, text, length) != 0) &&
		!pgq_file_replace_secret(path, text, length))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", path)));
}

void
pgq_rotation_go_back(const char *before)
{
	char		path[MAXPGPATH];
	const char *text = pgq_unseal(before);
	const char *files = text != NULL ? strchr(text, '\n') : NULL;
	size_t		length = text != NULL ? strtoul(text, NULL, 10) : 0;

	if (files == NULL || strlen(++files) < length)
	{
		/* after a crash, when a person has replaced them: these count */
		ereport(WARNING,
				(errmsg("quorum: the secrets of this member stay as they are: those from before a trial cannot be read")));
		return;
	}
	password_file(path);
	put_back(path, files + length, strlen(files + length));
	put_back(pgq_secret_file, files, length);
}

/*
 * Streams go on without a password.  So the last step is proved by a new connection to the leader:
 * in those before it the role still has the old one there.
 */
static bool
leader_lets_in(char *problem)
{
	char	   *conninfo = RecoveryInProgress() ?
		pgq_follow_replication_conninfo("pg_quorum trial") : NULL;
	PGconn	   *conn;
	bool		in;

	if (conninfo == NULL)
		return true;
	conn = pgq_ask_connect(conninfo, pgq_now_mono() + ANSWER_US);
	in = PQstatus(conn) == CONNECTION_OK;
	if (!in)
		strlcpy(problem, PQerrorMessage(conn), QUORUM_REASON_SIZE);
	PQfinish(conn);
	return in;
}

bool
pgq_rotation_works(const char *value, char *problem)
{
	uint64		until = pgq_now_mono() + ANSWER_US;

	while ((int) pgq_rotation_here(value) < atoi(value))
	{
		if (pgq_now_mono() > until)
			return pgq_because(problem, "The server does not take them from its files.");
		pgq_latch_sleep(AGAIN_MS);
	}
	return atoi(value) != PGQ_ROTATION_OVER || leader_lets_in(problem);
}
