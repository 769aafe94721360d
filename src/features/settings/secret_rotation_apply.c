/*
 * secret_rotation_apply.c
 *	  Apply a step of a secret rotation on this member.
 *
 * A rotation replaces the cluster secret, which protects the quorum port, and the password of the
 * replication role.  The new credentials arrive in the broadcast record, encrypted with the secret
 * in use, so a member that was down finds them in the WAL when it rejoins (hazard H276).  The
 * "rotation value" in that record is the step number (PgqRotationStep), a space, and the encryption
 * of "secret\npassword".
 *
 * Each step defines the resulting contents of the secret file and the password file, so applying a
 * step twice is harmless.  In a cluster with a witness only the password changes, because a witness
 * receives no WAL.
 *
 * The code runs in whichever process applies a broadcast payload or a canary test, and in the
 * backend that calls quorum.rotate() (secret_rotation_funcs.c), which advances the steps.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "libpq-fe.h"
#include "miscadmin.h"

#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/passfile.h"
#include "net/secret_file.h"
#include "settings.h"
#include "stream/follow_leader.h"
#include "stream/member_auth_proof.h"
#include "stream/remote_query.h"

#define VERIFY_TIMEOUT_US	UINT64CONST(5000000)
#define POLL_INTERVAL_MS	20

/*
 * One step in the replacement ("rotation") of the cluster secret and replication password, with the
 * decrypted new credentials.
 */
typedef struct Rotation
{
	PgqRotationStep step;
	char	   *secret;			/* new cluster secret; empty if unchanged */
	char	   *password;		/* new replication password; empty if unchanged */
} Rotation;

/*
 * Parse the description of a secret rotation step, "<step number> <encrypted new credentials>",
 * into *rotation.  Returns false if none of this member's secrets decrypts it.
 */
static bool
decrypt_rotation(const char *value, Rotation *rotation)
{
	char	   *text = strchr(value, ' ') != NULL ?
		pgq_unseal_string(PGQ_SEAL_ENCRYPTED, strchr(value, ' ') + 1) : NULL;

	if (text == NULL)
		return false;
	rotation->step = (PgqRotationStep) atoi(value);
	rotation->secret = strsep(&text, "\n");
	rotation->password = text != NULL ? text : "";
	return true;
}

/*
 * Return true if this member can decrypt the new credentials in "value", which describes a step of
 * a secret rotation.  It cannot if the value comes from another cluster, or if the cluster secret
 * has been replaced since.
 */
bool
pgq_rotation_can_decrypt(const char *value)
{
	Rotation	rotation;

	return decrypt_rotation(value, &rotation);
}

/*
 * Store in result[] the credentials that the secret file or password file must hold at this step:
 * first the one to use, then the one that is merely accepted, if any.  Returns their number.  "old"
 * is NULL if there is no old credential.
 */
static int
order_credentials_for_step(const char **result, PgqRotationStep step, const char *old,
						   const char *new_value)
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

/* ---- cluster secret file ---- */

/*
 * Copy the secrets, exactly as they are written in the secret file, into lines[] and return their
 * number.  "secrets" may have further entries that are variant spellings of those lines; they are
 * not copied.
 */
static int
copy_secret_lines(const PgqSecrets *secrets, char **lines)
{
	for (int i = 0; i < secrets->lines; i++)
		lines[i] = pnstrdup((const char *) secrets->item[i].bytes, secrets->item[i].size);
	return secrets->lines;
}

/* Return the first line that differs from the new credential, or NULL if there is none. */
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

/*
 * Rewrite the secret file as the rotation step requires.  Returns true if it changed, and raises an
 * error if it cannot be read or written.
 */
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
									  find_old_credential(rotation->secret,
														  (const char *const *) lines, count),
									  rotation->secret);
	if (string_arrays_equal(wanted, next, (const char *const *) lines, count))
		return false;
	text = psprintf("%s\n%s%s", wanted[0], next > 1 ? wanted[1] : "", next > 1 ? "\n" : "");
	if (!pgq_file_replace_secret(pgq_secret_file, text, strlen(text)))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", pgq_secret_file)));
	return true;
}

/* ---- password file ---- */

/*
 * Rewrite the replication role's entries in the password file as the rotation step requires.
 * Returns true if they changed, and raises an error if the file cannot be written.
 */
static bool
update_password_file(const Rotation *rotation)
{
	PgqPasswords current;
	PgqPasswords next;
	const char *lines[2] = {current.text[0], current.text[1]};
	const char *wanted[2] = {"", ""};
	char		role[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	pgq_passfile_read_role_passwords(role, &current);
	current.count = Min(current.count, (int) lengthof(lines));
	if (rotation->password[0] == '\0')
		return false;
	memcpy(next.path, current.path, sizeof(next.path));
	next.count =
		order_credentials_for_step(wanted, rotation->step,
								   find_old_credential(rotation->password, lines, current.count),
								   rotation->password);
	if (string_arrays_equal(wanted, next.count, lines, current.count))
		return false;
	for (int i = 0; i < Min(next.count, (int) lengthof(wanted)); i++)
		strlcpy(next.text[i], wanted[i], sizeof(next.text[i]));
	if (!pgq_passfile_replace_role_passwords(role, &next))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", next.path)));
	return true;
}

/* ---- applying and inspecting a step ---- */

/*
 * Update the secret file and the password file for the secret rotation step described by "value".
 * Returns true if either changed; the caller must then request a reload.  Raises an error if the
 * value cannot be decrypted or a file cannot be written.
 */
bool
pgq_rotation_write_secret_and_passfile(const char *value)
{
	Rotation	rotation;
	bool		changed;

	if (!decrypt_rotation(value, &rotation))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new secrets cannot be read with the secret of this member")));
	changed = update_secret_file(&rotation);
	return update_password_file(&rotation) || changed;
}

/*
 * Return how far this server has progressed in the secret rotation described by "value".  Returns
 * PGQ_ROTATION_NONE if it has not begun or the value cannot be decrypted.
 *
 * The result is the latest step whose credentials match those of this server, but never a later
 * step than the one in "value".  That limit is needed if only the password changes, as in a cluster
 * with a witness: the first two steps then look the same.
 */
PgqRotationStep
pgq_rotation_get_step_in_effect(const char *value)
{
	PgqSecrets	secrets;
	char	   *lines[PGQ_MAX_SECRETS];
	PgqPasswords passwords;
	const char *found[2] = {passwords.text[0], passwords.text[1]};
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	Rotation	rotation;
	int			count;

	if (!decrypt_rotation(value, &rotation))
		return PGQ_ROTATION_NONE;
	pgq_proof_copy_secrets(&secrets);	/* use the secrets in memory, which lag behind the file
										 * until the next reload */
	count = copy_secret_lines(&secrets, lines);
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	pgq_passfile_read_role_passwords(role, &passwords);
	passwords.count = Min(passwords.count, (int) lengthof(found));
	for (int step = rotation.step; step > PGQ_ROTATION_NONE; step--)
	{
		const char *wanted[2];
		const char *old = find_old_credential(rotation.secret, (const char *const *) lines, count);
		int			next = order_credentials_for_step(wanted, step, old, rotation.secret);
		bool		secret_matches = rotation.secret[0] == '\0' ||
			string_arrays_equal(wanted, next, (const char *const *) lines, count);

		/*
		 * Accept two passwords in either order, since each failed login swaps them
		 * (base/passfile.c).
		 */
		next = order_credentials_for_step(wanted, step, find_old_credential(rotation.password,
																			found, passwords.count),
										  rotation.password);
		if (secret_matches && (rotation.password[0] == '\0' ||
							   string_arrays_equal(wanted, next, found, passwords.count) ||
							   (next == 2 && passwords.count == 2 &&
								(strcmp(found[0], rotation.password) == 0 ||
								 strcmp(found[1], rotation.password) == 0))))
			return (PgqRotationStep) step;
	}
	return PGQ_ROTATION_NONE;
}

/*
 * Apply the secret rotation step in "all", the items that the leader has broadcast, if there is
 * one.
 *
 * Returns true if the server must reload its configuration, because the credential files have
 * changed or have not been loaded yet.  The latter happens on the leader, which writes the files
 * before it commits the step.
 */
bool
pgq_rotation_apply_step_from_broadcast(const List *all)
{
	const PgqBroadcastItem *line = pgq_broadcast_find_item(all, PGQ_ITEM_SECRETS);

	return line != NULL && (pgq_rotation_write_secret_and_passfile(line->value) ||
							(MyProcPid != PostmasterPid &&
							 (int) pgq_rotation_get_step_in_effect(line->value) !=
							 atoi(line->value)));
}

/* ---- support for canary tests (canary_apply.c) ---- */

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

/*
 * Return an encrypted backup of the secret file and the password file, for
 * pgq_rotation_restore_credential_files().  The plaintext is the length of the secret file, a
 * newline, and the contents of both files.
 */
char *
pgq_rotation_encrypted_credentials_backup(void)
{
	char		path[MAXPGPATH];
	const char *secret = read_file_or_empty(pgq_secret_file);

	get_password_file_path(path);
	return pgq_seal_string(PGQ_SEAL_ENCRYPTED,
						   psprintf("%zu\n%s%s", strlen(secret), secret, read_file_or_empty(path)));
}

/*
 * Write the contents to a secret or password file, unless it already has them or the path is empty.
 * Raises an error on failure.
 */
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

/*
 * Restore the secret file and the password file from a result of
 * pgq_rotation_encrypted_credentials_backup().  Logs a WARNING and changes nothing if the backup
 * cannot be decrypted.  Raises an error if a file cannot be written.
 */
void
pgq_rotation_restore_credential_files(const char *backup)
{
	char		path[MAXPGPATH];
	const char *text = pgq_unseal_string(PGQ_SEAL_ENCRYPTED, backup);
	const char *files = text != NULL ? strchr(text, '\n') : NULL;
	size_t		length = text != NULL ? strtoul(text, NULL, 10) : 0;

	if (files == NULL || strlen(++files) < length)
	{
		/*
		 * The backup cannot be decrypted.  An operator may have replaced the secret after the
		 * server crashed during the test, so leave the current files alone.
		 */
		ereport(WARNING,
				(errmsg("quorum: the secrets of this member stay as they are: those from before a trial cannot be read")));
		return;
	}
	get_password_file_path(path);
	restore_file_contents(path, files + length, strlen(files + length));
	restore_file_contents(pgq_secret_file, files, length);
}

/*
 * Return true if a new replication connection to the leader succeeds, or if there is no leader to
 * connect to.  Otherwise store the error in problem.
 *
 * An established WAL stream never authenticates again, so only a new connection proves that the new
 * password works.  This is checked in the last rotation step only, because the role still has its
 * old password on the leader while the earlier steps are tested.
 */
static bool
can_connect_to_leader(char *problem)
{
	char	   *conninfo = RecoveryInProgress() ?
		pgq_conninfo_for_leader_replication("pg_quorum trial") : NULL;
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

/*
 * Wait until this server has loaded the rotation step that was just written, and for the last step
 * check that it can still connect to the leader.  On failure, returns false with the reason in
 * problem (QUORUM_REASON_SIZE bytes).
 */
bool
pgq_rotation_wait_and_verify_step(const char *value, char *problem)
{
	uint64		deadline = pgq_now_mono() + VERIFY_TIMEOUT_US;

	while ((int) pgq_rotation_get_step_in_effect(value) < atoi(value))
	{
		if (pgq_now_mono() > deadline)
			return pgq_because(problem, "The server does not take them from its files.");
		pgq_latch_sleep(POLL_INTERVAL_MS);
	}
	return atoi(value) != PGQ_ROTATION_OLD_REVOKED || can_connect_to_leader(problem);
}
