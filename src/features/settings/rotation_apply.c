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

#define VERIFY_TIMEOUT_US	UINT64CONST(5000000)
#define POLL_INTERVAL_MS	20

/* New ones; the text has both. */
typedef struct Rotation
{
	PgqRotationStep step;
	char	   *secret;			/* empty = it stays */
	char	   *password;		/* likewise */
} Rotation;

static bool
decrypt_rotation(const char *value, Rotation *rotation)
{
	char	   *text = strchr(value, ' ') != NULL ? pgq_decrypt_string(strchr(value, ' ') + 1) : NULL;

	if (text == NULL)
		return false;
	rotation->step = (PgqRotationStep) atoi(value);
	rotation->secret = strsep(&text, "\n");
	rotation->password = text != NULL ? text : "";
	return true;
}

bool
pgq_rotation_can_decrypt(const char *value)
{
	Rotation		rotation;

	return decrypt_rotation(value, &rotation);
}

/* What both files have: the one that is used, then the one that is accepted. */
static int
order_credentials_for_step(const char **result, PgqRotationStep step, const char *old, const char *new_value)
{
	if (old == NULL || step == PGQ_ROTATION_OLD_REVOKED)
	{
		result[0] = new_value;
		return 1;
	}
	result[0] = step == PGQ_ROTATION_NEW_ACCEPTED ? old : new_value;
	result[1] = step == PGQ_ROTATION_NEW_ACCEPTED ? new_value : old;
	return 2;
}

/* ---- the secret ------------------------------------------------------------------------------ */

/* As they stand in the file: other writings of them are not looked at. */
static int
copy_secret_lines(const PgqSecrets *secrets, char **lines)
{
	for (int i = 0; i < secrets->lines; i++)
		lines[i] = pnstrdup((const char *) secrets->item[i].bytes, secrets->item[i].size);
	return secrets->lines;
}

static const char *
find_old_credential(const char *new_value, const char *const *lines, int count)
{
	for (int i = 0; i < count; i++)
	{
		if (strcmp(lines[i], new_value) != 0)
			return lines[i];
	}
	return NULL;
}

static bool
string_arrays_equal(const char *const *one, int count, const char *const *other, int other_count)
{
	for (int i = 0; i < count && count == other_count; i++)
	{
		if (strcmp(one[i], other[i]) != 0)
			return false;
	}
	return count == other_count;
}

static bool
update_secret_file(const Rotation *rotation)
{
	PgqSecrets	secrets;
	PgqReport	report;
	char	   *lines[PGQ_MAX_SECRETS];
	const char *wanted[PGQ_MAX_SECRETS];
	char	   *text;
	int			count;
	int			next;

	if (rotation->secret[0] == '\0')
		return false;
	if (!pgq_secrets_load(pgq_secret_file, &secrets, &report))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("%s", report.message)));
	count = copy_secret_lines(&secrets, lines);
	next = order_credentials_for_step(wanted, rotation->step,
				   find_old_credential(rotation->secret, (const char *const *) lines, count), rotation->secret);
	if (string_arrays_equal(wanted, next, (const char *const *) lines, count))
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
update_password_file(const Rotation *rotation)
{
	PgqPasswords current;
	PgqPasswords next;
	const char *lines[2] = {current.text[0], current.text[1]};
	const char *wanted[2] = {"", ""};
	char		role[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	pgq_passfile_read(role, &current);
	current.count = Min(current.count, (int) lengthof(lines));
	if (rotation->password[0] == '\0')
		return false;
	memcpy(next.path, current.path, sizeof(next.path));
	next.count = order_credentials_for_step(wanted, rotation->step, find_old_credential(rotation->password, lines, current.count),
						 rotation->password);
	if (string_arrays_equal(wanted, next.count, lines, current.count))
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
pgq_rotation_write_files(const char *value)
{
	Rotation		rotation;
	bool		changed;

	if (!decrypt_rotation(value, &rotation))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new secrets cannot be read with the secret of this member")));
	changed = update_secret_file(&rotation);
	return update_password_file(&rotation) || changed;
}

/*
 * Which step would change nothing here?  None behind the one that was told: where the password
 * alone changes, as with a witness, the files are the same in the first two.
 */
PgqRotationStep
pgq_rotation_local_step(const char *value)
{
	PgqSecrets	secrets;
	char	   *lines[PGQ_MAX_SECRETS];
	PgqPasswords passwords;
	const char *found[2] = {passwords.text[0], passwords.text[1]};
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	Rotation		rotation;
	int			count;

	if (!decrypt_rotation(value, &rotation))
		return PGQ_ROTATION_NONE;
	pgq_proof_copy_secrets(&secrets);	/* in force: a file is read a moment later */
	count = copy_secret_lines(&secrets, lines);
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	pgq_passfile_read(role, &passwords);
	passwords.count = Min(passwords.count, (int) lengthof(found));
	for (int step = rotation.step; step > PGQ_ROTATION_NONE; step--)
	{
		const char *wanted[2];
		const char *old = find_old_credential(rotation.secret, (const char *const *) lines, count);
		int			next = order_credentials_for_step(wanted, step, old, rotation.secret);
		bool		secret_matches = rotation.secret[0] == '\0' ||
			string_arrays_equal(wanted, next, (const char *const *) lines, count);

		/* which of two passwords is the first one changes with each refusal (passfile.c) */
		next = order_credentials_for_step(wanted, step, find_old_credential(rotation.password, found, passwords.count),
					   rotation.password);
		if (secret_matches && (rotation.password[0] == '\0' || string_arrays_equal(wanted, next, found, passwords.count) ||
					 (next == 2 && passwords.count == 2 &&
					  (strcmp(found[0], rotation.password) == 0 ||
					   strcmp(found[1], rotation.password) == 0))))
			return (PgqRotationStep) step;
	}
	return PGQ_ROTATION_NONE;
}

/* The leader has written its files before, and reads them now. */
bool
pgq_rotation_apply(const List *all)
{
	const PgqBroadcastItem *line = pgq_broadcast_find_item(all, PGQ_ITEM_SECRETS);

	return line != NULL && (pgq_rotation_write_files(line->value) ||
							(MyProcPid != PostmasterPid &&
							 (int) pgq_rotation_local_step(line->value) != atoi(line->value)));
}

/* ---- on trial (canary_apply.c) --------------------------------------------------------------------- */

static void
get_password_file_path(char *path)
{
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "passfile", path, MAXPGPATH);
}

static char *
read_file_or_empty(const char *path)
{
	char	   *text = path[0] != '\0' ? pgq_text_file_read(path) : NULL;

	return text != NULL ? text : pstrdup("");
}

/* The length of the first file, a line break, both files. */
char *
pgq_rotation_backup_files(void)
{
	char		path[MAXPGPATH];
	const char *secret = read_file_or_empty(pgq_secret_file);

	get_password_file_path(path);
	return pgq_encrypt_string(psprintf("%zu\n%s%s", strlen(secret), secret, read_file_or_empty(path)));
}

static void
restore_file_contents(const char *path, const char *text, size_t length)
{
	const char *current = read_file_or_empty(path);

	if (path[0] != '\0' && (strlen(current) != length || memcmp(current, text, length) != 0) &&
		!pgq_file_replace_secret(path, text, length))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", path)));
}

void
pgq_rotation_restore_files(const char *backup)
{
	char		path[MAXPGPATH];
	const char *text = pgq_decrypt_string(backup);
	const char *files = text != NULL ? strchr(text, '\n') : NULL;
	size_t		length = text != NULL ? strtoul(text, NULL, 10) : 0;

	if (files == NULL || strlen(++files) < length)
	{
		/* after a crash, when a person has replaced them: these count */
		ereport(WARNING,
				(errmsg("quorum: the secrets of this member stay as they are: those from before a trial cannot be read")));
		return;
	}
	get_password_file_path(path);
	restore_file_contents(path, files + length, strlen(files + length));
	restore_file_contents(pgq_secret_file, files, length);
}

/*
 * Streams go on without a password.  So the last step is proved by a new connection to the leader:
 * in those before it the role still has the old one there.
 */
static bool
can_connect_to_leader(char *problem)
{
	char	   *conninfo = RecoveryInProgress() ?
		pgq_follow_leader_repl_conninfo("pg_quorum trial") : NULL;
	PGconn	   *conn;
	bool		connected;

	if (conninfo == NULL)
		return true;
	conn = pgq_remote_connect(conninfo, pgq_now_mono() + VERIFY_TIMEOUT_US);
	connected = PQstatus(conn) == CONNECTION_OK;
	if (!connected)
		strlcpy(problem, PQerrorMessage(conn), QUORUM_REASON_SIZE);
	PQfinish(conn);
	return connected;
}

bool
pgq_rotation_verify_step(const char *value, char *problem)
{
	uint64		deadline = pgq_now_mono() + VERIFY_TIMEOUT_US;

	while ((int) pgq_rotation_local_step(value) < atoi(value))
	{
		if (pgq_now_mono() > deadline)
			return pgq_because(problem, "The server does not take them from its files.");
		pgq_latch_sleep(POLL_INTERVAL_MS);
	}
	return atoi(value) != PGQ_ROTATION_OLD_REVOKED || can_connect_to_leader(problem);
}
