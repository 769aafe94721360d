/*
 * secret_rotation_apply.c
 *	  Apply a step of a secret rotation on this member.
 *
 * A rotation replaces the cluster secret, which protects the quorum port, and the password of the
 * replication role.  Each step arrives in the broadcast record, so a member that was down finds it
 * in the WAL when it rejoins (hazard H276).  The "rotation value" in that record starts with the
 * step number (PgqRotationStep).
 *
 * A format 2 secret is delivered over the quorum port (secret_delivery.c).  The value only names
 * it, as in "1 key=0123456789abcdef password", and the new password is derived from the secret.
 *
 * With format 1, the step is followed by a space and the encryption of "secret\npassword" with the
 * secret in use.  If such a cluster has a witness, only the password changes, because a witness
 * receives no WAL.
 *
 * Each step defines the resulting contents of the secret file and the password file, so applying a
 * step twice is harmless.
 *
 * The code runs in whichever process applies a broadcast payload or a canary test, and in the
 * backend that calls quorum.rotate() (secret_rotation_funcs.c), which advances the steps.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "credentials/certificate_files.h"
#include "credentials/passfile.h"
#include "net/secret_file.h"
#include "settings.h"
#include "shared/key_directory.h"
#include "stream/follow_leader.h"
#include "stream/proof.h"
#include "walsender/revocation.h"

#define VERIFY_TIMEOUT_US	UINT64CONST(5000000)
#define POLL_INTERVAL_MS	20

/* Holds the secret file and the password file from before a canary test of a delivered secret. */
#define SAVED_CREDENTIALS_FILE	PGQ_KEY_DIR "/saved"

/*
 * One step in the replacement ("rotation") of the cluster secret and replication password, with the
 * new credentials.
 */
typedef struct Rotation
{
	PgqRotationStep step;
	char	   *secret;			/* new cluster secret; empty if unchanged */
	char	   *password;		/* new replication password; empty if unchanged */
} Rotation;

/*
 * Return the fingerprint of the delivered secret that a rotation value names, or 0 if the value
 * contains the encrypted credentials instead.
 */
uint64
pgq_rotation_get_fingerprint(const char *value)
{
	const char *key = strstr(value, PGQ_ROTATION_KEY);

	return key != NULL ? strtoull(key + strlen(PGQ_ROTATION_KEY), NULL, 16) : 0;
}

/* Fill in the credentials for a value that names a delivered secret.  Returns false without it. */
static bool
find_delivered_credentials(const char *value, Rotation *rotation)
{
	uint8		key[PGQ_KEY_SIZE];

	rotation->secret = palloc(PGQ_SECRET_LINE_SIZE);
	rotation->password = palloc0(2 * sizeof(key) + 1);
	if (!pgq_delivery_find_secret(pgq_rotation_get_fingerprint(value), rotation->secret) ||
		!pgq_secret_derive_key(key, rotation->secret, strlen(rotation->secret), PGQ_KEY_PASSWORD))
		return false;
	if (strstr(value, PGQ_ROTATION_PASSWORD) != NULL)
		(void) hex_encode((const char *) key, sizeof(key), rotation->password);
	explicit_bzero(key, sizeof(key));
	return true;
}

/*
 * Parse a rotation value into *rotation.  Returns false if this member has not received the secret
 * that it names, or cannot decrypt it.
 */
static bool
read_rotation(const char *value, Rotation *rotation)
{
	char	   *text;

	rotation->step = (PgqRotationStep) atoi(value);
	if (pgq_rotation_get_fingerprint(value) != 0)
		return find_delivered_credentials(value, rotation);
	text = strchr(value, ' ') != NULL ?
		pgq_unseal_string(PGQ_SEAL_ENCRYPTED, strchr(value, ' ') + 1) : NULL;
	if (text == NULL)
		return false;
	rotation->secret = strsep(&text, "\n");
	rotation->password = text != NULL ? text : "";
	return true;
}

/*
 * Return true if this member can obtain the new credentials for "value", which describes a step of
 * a secret rotation.  It cannot if it has missed their delivery, if the value comes from another
 * cluster, or if the cluster secret has been replaced since.
 */
bool
pgq_rotation_is_readable(const char *value)
{
	Rotation	rotation;

	return read_rotation(value, &rotation);
}

/*
 * Return the new replication password of the rotation that "value" describes.  Returns NULL if the
 * password does not change, or the credentials are not available.
 */
char *
pgq_rotation_get_password(const char *value)
{
	Rotation	rotation;

	return read_rotation(value, &rotation) && rotation.password[0] != '\0' ?
		rotation.password : NULL;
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
 * Write the secret file at "path" as the rotation step requires.  Returns true if it changed, and
 * raises an error if it cannot be read or written.  path differs from quorum.secret_file only while
 * "pg_quorum encrypt" moves the file.
 */
static bool
update_secret_file(const Rotation *rotation, const char *path)
{
	const char *source = pgq_file_exists(pgq_secret_file) ? pgq_secret_file : path;
	PgqSecrets	secrets;
	char	   *lines[PGQ_MAX_SECRETS];
	const char *wanted[PGQ_MAX_SECRETS];
	char	   *text;
	int			count;
	int			next;

	if (rotation->secret[0] == '\0')
		return false;
	pgq_secrets_load_or_error(source, &secrets);
	count = copy_secret_lines(&secrets, lines);
	if (memchr(secrets.item[0].bytes, '\0', secrets.item[0].size) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("the secret in file \"%s\" contains NUL characters", source),
				 errhint("If the file is in UTF-16, convert it to UTF-8.")));
	next = order_credentials_for_step(wanted, rotation->step,
									  find_old_credential(rotation->secret,
														  (const char *const *) lines, count),
									  rotation->secret);
	if (strcmp(source, path) == 0 &&
		string_arrays_equal(wanted, next, (const char *const *) lines, count))
		return false;
	text = psprintf("%s\n%s%s", wanted[0], next > 1 ? wanted[1] : "", next > 1 ? "\n" : "");
	if (!pgq_file_replace_secret(path, text, strlen(text)))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", path)));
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
 * credentials are not available or a file cannot be written.
 */
bool
pgq_rotation_write_secret_and_passfile(const char *value)
{
	Rotation	rotation;
	bool		changed;

	if (!read_rotation(value, &rotation))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 pgq_rotation_get_fingerprint(value) != 0 ?
				 errmsg("this member has not received the new cluster secret yet") :
				 errmsg("could not decrypt the new credentials with the cluster secret of this member"),
				 errdetail("Without the new credentials, this member cannot apply the current "
						   "step of the secret rotation.")));
	if (pgq_migration_is_requested(value))
		pgq_migration_prepare_files();
	changed = update_secret_file(&rotation, pgq_migration_secret_file(value));
	return update_password_file(&rotation) || changed;
}

/*
 * Return how far this server has progressed in the secret rotation described by "value".  Returns
 * PGQ_ROTATION_NONE if it has not begun or the credentials are not available.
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

	if (!read_rotation(value, &rotation))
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

		if (pgq_migration_setting_changes(value, step) != NIL ||
			(step == PGQ_ROTATION_OLD_REVOKED && pgq_revocation_pending_requester() != 0))
			continue;

		/*
		 * Accept two passwords in either order, since each failed login swaps them
		 * (credentials/passfile.c).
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
 * one.  The last step also ends the sessions that were opened with the old credentials.
 *
 * Returns true if the server must reload its configuration, because the credential files have
 * changed or have not been loaded yet.
 */
bool
pgq_rotation_apply_step_from_broadcast(const List *all)
{
	const PgqBroadcastItem *line = pgq_broadcast_find_item(all, PGQ_ITEM_SECRETS);
	Rotation	rotation;
	bool		changed;

	if (line == NULL)
		return false;
	changed = pgq_rotation_write_secret_and_passfile(line->value);
	if (changed && atoi(line->value) == PGQ_ROTATION_OLD_REVOKED && MyProcPid != PostmasterPid)
		pgq_revocation_request();
	if (pgq_migration_is_requested(line->value) && pgq_migration_apply_step(line->value))
		changed = true;
	if (pgq_rotation_get_fingerprint(line->value) != 0 && read_rotation(line->value, &rotation))
		pgq_delivery_forget_secret(rotation.secret);
	return changed || (MyProcPid != PostmasterPid &&
					   (int) pgq_rotation_get_step_in_effect(line->value) != atoi(line->value));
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
 * Save the secret file and the password file before the rotation step in "value" is tested.
 * Returns a string for pgq_rotation_restore_credential_files(), or raises an error.
 *
 * The saved text is the length of the secret file, a newline, and the contents of both files.  The
 * result ends up in base backups.  It is therefore that text encrypted for a rotation of format 1,
 * and otherwise only the name of a file in the key directory.
 */
char *
pgq_rotation_save_credential_files(const char *value)
{
	char		path[MAXPGPATH];
	const char *secret = read_file_or_empty(pgq_secret_file);
	const char *text;

	get_password_file_path(path);
	text = psprintf("%zu\n%s%s", strlen(secret), secret, read_file_or_empty(path));
	if (pgq_rotation_get_fingerprint(value) == 0)
		return pgq_seal_string(PGQ_SEAL_ENCRYPTED, text);
	if (!pgq_key_directory_create() ||
		!pgq_file_replace_secret(SAVED_CREDENTIALS_FILE, text, strlen(text)))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", SAVED_CREDENTIALS_FILE)));
	return pstrdup(SAVED_CREDENTIALS_FILE);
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
 * pgq_rotation_save_credential_files().  Logs a WARNING and changes nothing if the saved text
 * cannot be read.  Raises an error if a file cannot be written.
 */
void
pgq_rotation_restore_credential_files(const char *backup)
{
	char		path[MAXPGPATH];
	const char *text = strcmp(backup, SAVED_CREDENTIALS_FILE) == 0 ?
		pgq_text_file_read(SAVED_CREDENTIALS_FILE) : pgq_unseal_string(PGQ_SEAL_ENCRYPTED, backup);
	const char *files = text != NULL ? strchr(text, '\n') : NULL;
	size_t		length = text != NULL ? strtoul(text, NULL, 10) : 0;

	if (files == NULL || strlen(++files) < length)
	{
		/*
		 * An operator may have replaced the secret after the server crashed during the test, so
		 * leave the current files alone.
		 */
		ereport(WARNING,
				(errmsg("quorum: could not restore the previous credentials of this member after "
						"testing the new ones"),
				 errdetail("The saved copy of the previous cluster secret and password file "
						   "cannot be read or decrypted. The secret file and the password file "
						   "were left as they are, so they may still contain the new "
						   "credentials."),
				 errhint("If this member cannot connect to the others, copy the secret file and "
						 "the password file from another member.")));
		return;
	}
	get_password_file_path(path);
	restore_file_contents(path, files + length, strlen(files + length));
	restore_file_contents(pgq_secret_file, files, length);
	(void) pgq_file_remove(SAVED_CREDENTIALS_FILE);
}

/*
 * Return true if a new replication connection to the leader succeeds, or if there is no leader to
 * connect to.  Otherwise store the error in problem.
 *
 * An established WAL stream never authenticates again, so only a new connection proves that the new
 * password works.  In the last step that is the only one; while earlier steps are tested, the role
 * still has its old password on the leader.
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
	conn = pgq_canary_connect(conninfo, pgq_now_mono() + VERIFY_TIMEOUT_US);
	connected = PQstatus(conn) == CONNECTION_OK;
	if (!connected)
		strlcpy(problem, PQerrorMessage(conn), QUORUM_REASON_SIZE);
	PQfinish(conn);
	return connected;
}

/*
 * Wait until this server has loaded the rotation step that was just written, and check that it
 * can still connect to the leader after the last step or a change of quorum.conninfo.  On failure,
 * returns false with the reason in problem (QUORUM_REASON_SIZE bytes).
 */
bool
pgq_rotation_wait_and_verify_step(const char *value, char *problem)
{
	uint64		deadline = pgq_now_mono() + VERIFY_TIMEOUT_US;

	while ((int) pgq_rotation_get_step_in_effect(value) < atoi(value))
	{
		if (pgq_now_mono() > deadline)
			return pgq_because(problem, "The server could not load the new credentials from its files.");
		pgq_latch_sleep(POLL_INTERVAL_MS);
	}
	if (pgq_migration_is_requested(value))
		return can_connect_to_leader(problem);
	return atoi(value) != PGQ_ROTATION_OLD_REVOKED || can_connect_to_leader(problem);
}
