/*
 * secret_rotation_funcs.c
 *	  SQL functions that rotate the cluster secret and the replication role's password.
 *
 * The old credentials must stay valid until every member has the new ones, so a rotation has
 * several steps (PgqRotationStep).  Each call of quorum.rotate() on the leader advances the row in
 * quorum.rotation by one step, and the broadcast record carries it to the members
 * (secret_rotation_apply.c).  Waiting for all members between the steps is the job of "pg_quorum rotate"
 * (src/bin/settings/cmd_rotate.c).
 *
 * A format 2 secret reaches the nodes over the quorum port instead (secret_delivery.c), and so does
 * each step for a witness.  quorum.rotate() serves the nodes that are reachable at that time, and
 * quorum.deliver_secret() those that return later.
 */
#include "postgres.h"

#include <unistd.h>

#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"

#include "auth/auth.h"
#include "base/caller_check.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "credentials/passfile.h"
#include "settings.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_rotate);
PG_FUNCTION_INFO_V1(pgq_rotate_to);
PG_FUNCTION_INFO_V1(pgq_encrypt);
PG_FUNCTION_INFO_V1(pgq_deliver_secret);
PG_FUNCTION_INFO_V1(pgq_is_encrypted);
PG_FUNCTION_INFO_V1(pgq_rotation_step);

#define SECRET_BYTES	32
#define PASSWORD_BYTES	24

/* How long to wait for reachable nodes: before a step, and in one call of deliver_secret(). */
#define STEP_TIMEOUT_US	UINT64CONST(5000000)
#define POLL_TIMEOUT_US	UINT64CONST(1000000)

/*
 * Return "size" cryptographically strong random bytes, hex-encoded.  size must not exceed
 * SECRET_BYTES.
 */
static char *
random_hex_string(int size)
{
	uint8		bytes[SECRET_BYTES];
	char	   *text = palloc(2 * size + 1);

	if (!pg_strong_random(bytes, size))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random secret")));
	text[hex_encode((const char *) bytes, size, text)] = '\0';
	return text;
}

/*
 * Generate a new format 1 secret and a replication password, and return them as "secret\npassword".
 * An empty part means that this credential is not changed.  Raises an error if both would be empty.
 *
 * The secret is not changed if the cluster has a witness, because new secrets travel in the WAL and
 * a witness receives none.  The password is not changed if quorum.conninfo names no password file,
 * as with certificate authentication.  A password file that is named but missing will be created.
 */
static char *
generate_credentials(const QuorumView *view, const char *role)
{
	PgqPasswords passwords;
	const char *secret = random_hex_string(SECRET_BYTES);

	for (int i = 0; i < view->member_count; i++)
	{
		if (view->members[i].member.kind == QUORUM_WITNESS)
			secret = "";
	}
	pgq_passfile_read_role_passwords(role, &passwords);
	if (secret[0] == '\0' && passwords.path[0] == '\0')
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("neither the cluster secret nor the replication password can be rotated automatically"),
				 errdetail("The secret cannot be rotated because the cluster has a witness. The "
						   "password cannot be rotated because quorum.conninfo does not specify "
						   "a password file."),
				 errhint("Run \"pg_quorum encrypt\", which also replaces the secret.")));
	return psprintf("%s\n%s", secret, passwords.path[0] != '\0' ? random_hex_string(PASSWORD_BYTES) : "");
}

/* Return true if the secret in use has format 2.  Raises an error if the file cannot be read. */
static bool
uses_format_2_secret(void)
{
	PgqSecrets	secrets;
	bool		result;

	pgq_secrets_load_or_error(pgq_secret_file, &secrets);
	result = pgq_secrets_format(&secrets, 0) == PGQ_SECRET_FORMAT_2;
	explicit_bzero(&secrets, sizeof(secrets));
	return result;
}

/* Return true if this line is the secret in use. */
static bool
is_secret_in_use(const char *line)
{
	PgqSecrets	secrets;
	PgqReport	report;
	bool		result = pgq_secrets_load(pgq_secret_file, &secrets, &report) &&
		secrets.item[0].size == strlen(line) &&
		pgq_mac_equal(secrets.item[0].bytes, line, strlen(line));

	explicit_bzero(&secrets, sizeof(secrets));
	return result;
}

/*
 * Deliver a new format 2 secret to the reachable nodes.  Returns the rotation value for the first
 * step.  The password changes too if quorum.conninfo names a password file.
 */
static char *
deliver_new_secret(const char *line, const char *role, PgqDeliveryResult *delivery)
{
	uint64		fingerprint = pgq_secret_line_fingerprint(line);
	PgqPasswords passwords;

	if (!pgq_delivery_store_secret(line))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not store the new cluster secret"),
				 errhint("See the server log for the cause.")));
	pgq_delivery_run(fingerprint, PGQ_ROTATION_NONE, STEP_TIMEOUT_US, delivery);
	pgq_passfile_read_role_passwords(role, &passwords);
	return psprintf("%d" PGQ_ROTATION_KEY "%016llx%s", PGQ_ROTATION_NEW_ACCEPTED,
					(unsigned long long) fingerprint,
					passwords.path[0] != '\0' ? PGQ_ROTATION_PASSWORD : "");
}

/* Call deliver_new_secret() with a random secret, and return its result. */
static char *
generate_and_deliver_secret(const char *role, PgqDeliveryResult *delivery)
{
	char		line[PGQ_SECRET_LINE_SIZE];
	char	   *value;

	if (!pgq_secret_generate(line))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random secret")));
	value = deliver_new_secret(line, role, delivery);
	explicit_bzero(line, sizeof(line));
	return value;
}

/*
 * Raise an error unless all reachable nodes confirm the step in "value" of a rotation to a
 * delivered secret.  The next step would lock out a node that has not.
 */
static void
require_step_on_reachable_nodes(const char *value)
{
	PgqDeliveryResult delivery;

	pgq_delivery_run(pgq_rotation_get_fingerprint(value), (PgqRotationStep) atoi(value),
					 STEP_TIMEOUT_US, &delivery);
	if (delivery.missing_reachable.len > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("step %d of the secret rotation is not in effect on all members yet", atoi(value)),
				 errdetail("These members have not confirmed it: %s.", delivery.missing_reachable.data),
				 errhint("Run \"pg_quorum rotate\", which waits for all members to confirm each step.")));
}

/* Run a statement on quorum.rotation with value as $1.  The caller must be connected to SPI. */
static void
modify_rotation_table(const char *sql, const char *value)
{
	Oid			types[] = {TEXTOID};
	Datum		values[] = {CStringGetTextDatum(value)};

	if (SPI_execute_with_args(sql, 1, types, values, NULL, false, 0) < 0)
		elog(ERROR, "could not change quorum.rotation");
}

/*
 * Give the replication role and, if it exists, the proxy role the passwords of the rotation that
 * "value" describes.  The transaction may still abort, so no file changes here.  The leader applies
 * the step after the commit, like every member.
 */
static void
set_role_passwords(const char *value, const char *role)
{
	const char *new_password = pgq_rotation_get_password(value);
	char		password[PGQ_PASSWORD_SIZE];

	if (new_password == NULL)
		return;
	strlcpy(password, new_password, sizeof(password));
	pgq_password_set(role, psprintf("ALTER ROLE %s", quote_identifier(role)), password);
	pgq_proxy_derive_password(password);
	if (OidIsValid(get_role_oid(PGQ_PROXY_ROLE, true)))
		pgq_password_set(PGQ_PROXY_ROLE, "ALTER ROLE " PGQ_PROXY_ROLE, password);
	explicit_bzero(password, sizeof(password));
}

/* Raise an error if this server could not switch to the new password after the commit. */
static void
require_writable_passfile(void)
{
	char		path[MAXPGPATH];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "passfile", path, sizeof(path));
	if (access(path, W_OK) != 0 && errno != ENOENT)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", path),
				 errdetail("The rotation must change the replication password in this file."),
				 errhint("Make the file writable, and run the same command again.")));
}

/*
 * Return the step of the rotation in progress and set *value to its row in quorum.rotation.
 * Returns PGQ_ROTATION_NONE if no rotation is in progress.
 */
static int
read_current_rotation(char **value)
{
	if (SPI_execute("SELECT value FROM quorum.rotation", false, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read quorum.rotation");
	if (SPI_processed == 0)
		return PGQ_ROTATION_NONE;
	*value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	return atoi(*value);
}

/*
 * Repair a lost replication password at the start of a rotation.  If the password file has no entry
 * for the replication role, we switch the role to the new password immediately, since there is no
 * old one to keep accepting.
 *
 * In that case, raises an error if any member is unreachable.  That member would come back with the
 * old password, could not connect, and so would never receive the new one.
 */
static void
replace_lost_password(const char *value, const char *role, const QuorumView *view)
{
	PgqPasswords passwords;

	pgq_passfile_read_role_passwords(role, &passwords);
	if (passwords.path[0] == '\0' || passwords.count > 0)
		return;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->is_self || member->heard || member->member.kind == QUORUM_WITNESS)
			continue;
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot rotate the replication password while member \"%s\" is "
						"unreachable",
						member->member.name),
				 errdetail("File \"%s\" on this server does not contain the current password of "
						   "role \"%s\". The rotation would therefore have to replace the "
						   "password on all members at once. The unreachable member would miss "
						   "that change, and could not connect afterwards.",
						   passwords.path, role),
				 errhint("Copy that password file from another member to this server, or start the "
						 "unreachable member. Then repeat the rotation.")));
	}
	set_role_passwords(value, role);
}

static void
delete_rotation_row(void)
{
	modify_rotation_table("DELETE FROM quorum.rotation WHERE $1 <> ''", "all");
}

static void
begin_rotation(const char *value, const char *role, const QuorumView *view)
{
	replace_lost_password(value, role, view);
	modify_rotation_table("INSERT INTO quorum.rotation (value) VALUES ($1)", value);
}

/*
 * Perform a rotation step on the leader and record it in quorum.rotation.
 *
 * The first step generates the credentials.  The second changes the role's password.  With format
 * 1, the third encrypts the credentials again, now with the new secret, because the old one is
 * being revoked.  The fourth deletes the row.
 */
static void
execute_rotation_step(int step, char *value, const QuorumView *view)
{
	static const char update[] =
		"UPDATE quorum.rotation SET value = $1, changed_at = clock_timestamp()";
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	bool		delivered = step != PGQ_ROTATION_NEW_ACCEPTED &&
		pgq_rotation_get_fingerprint(value) != 0;
	PgqDeliveryResult delivery;

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	if (delivered)
		require_step_on_reachable_nodes(value);
	if (step == PGQ_ROTATION_NEW_ACCEPTED)
	{
		value = uses_format_2_secret() ? generate_and_deliver_secret(role, &delivery) :
			psprintf("%d %s", step,
					 pgq_seal_string(PGQ_SEAL_ENCRYPTED, generate_credentials(view, role)));
		begin_rotation(value, role, view);
	}
	else if (step == PGQ_ROTATION_NEW_IN_USE)
	{
		bool		binding = pgq_migration_is_requested(value) && pgq_migration_test_members(view);

		value = psprintf("%d%s%s", step, strchr(value, ' '), binding ? PGQ_ROTATION_BINDING : "");
		require_writable_passfile();
		set_role_passwords(value, role);
		modify_rotation_table(update, value);
	}
	else if (step == PGQ_ROTATION_OLD_REVOKED && delivered)
		modify_rotation_table(update, psprintf("%d%s", step, strchr(value, ' ')));
	else if (step == PGQ_ROTATION_OLD_REVOKED)
	{
		char	   *text = pgq_unseal_string(PGQ_SEAL_ENCRYPTED, strchr(value, ' ') + 1);

		modify_rotation_table(update,
							  psprintf("%d %s", step, pgq_seal_string(PGQ_SEAL_ENCRYPTED, text)));
	}
	else
		delete_rotation_row();
}

/*
 * Connect to SPI and lock quorum.rotation against other rotations.  Raises an error unless a
 * superuser calls this on the leader of a cluster that may rotate.
 */
static void
lock_rotation_table(QuorumView *view)
{
	pgq_require_superuser("rotate the cluster secret");
	pgq_require_leader(view);
	(void) SPI_connect();
	if (SPI_execute("LOCK TABLE quorum.rotation IN SHARE ROW EXCLUSIVE MODE", false, 0) !=
		SPI_OK_UTILITY)
		elog(ERROR, "could not lock quorum.rotation");
}

/*
 * Like read_current_rotation(), but first discard a rotation whose credentials we lack.  It was
 * restored from a backup, an operator has replaced the secret since, or we became the leader before
 * the secret was delivered to us.
 */
static int
read_usable_rotation(char **value)
{
	int			current_step = read_current_rotation(value);

	if (current_step != PGQ_ROTATION_NONE && !pgq_rotation_is_readable(*value))
	{
		delete_rotation_row();
		current_step = PGQ_ROTATION_NONE;
	}
	return current_step;
}

/*
 * SQL function quorum.rotate(step int4): advance the secret rotation to the given step.
 *
 * Steps 1 to 3 are those of PgqRotationStep, and step 4 ends the rotation.  Raises an error unless
 * a superuser calls it on the leader with the next step in order.
 */
Datum
pgq_rotate(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	int			step = PG_GETARG_INT32(0);
	char	   *value = NULL;
	int			current_step;

	lock_rotation_table(&view);
	current_step = read_usable_rotation(&value);
	if (step != current_step + 1 || step > PGQ_ROTATION_OLD_REVOKED + 1)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot perform step %d of the secret rotation after step %d", step, current_step),
				 errhint("Run \"pg_quorum rotate\", which performs the steps of the rotation in order.")));
	execute_rotation_step(step, value, &view);
	(void) SPI_finish();
	pgq_broadcast_mark_xact_changes_config();
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.rotate_to(secret text): take the first step of a rotation to the given
 * format 2 secret.  quorum.rotate() takes the others.
 *
 * Returns false, and does nothing, if that secret is in use.  Requires a superuser on the leader of
 * an encrypted cluster.
 */
Datum
pgq_rotate_to(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	const char *line = text_to_cstring(PG_GETARG_TEXT_PP(0));
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	PgqDeliveryResult delivery;
	char	   *value = NULL;
	bool		is_new;

	lock_rotation_table(&view);
	if (pgq_secret_format(line, strlen(line)) != PGQ_SECRET_FORMAT_2)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the new cluster secret has an invalid format"),
				 errdetail("The secret is not in the format that encrypted clusters use."),
				 errhint("Do not call this function directly. Put the new secret in a file, and "
						 "run \"pg_quorum rotate --secret-file=FILE\".")));
	if (!uses_format_2_secret())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a new cluster secret can be specified only if the cluster is encrypted"),
				 errdetail("A specified secret must have the format used by clusters that "
						   "encrypt the traffic between members. This cluster still uses the "
						   "older format."),
				 errhint("Run \"pg_quorum encrypt\" first.")));
	if (read_usable_rotation(&value) != PGQ_ROTATION_NONE)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a rotation of the cluster secret is in progress"),
				 errhint("Run \"pg_quorum rotate\" to complete the rotation.")));
	is_new = !is_secret_in_use(line);
	if (is_new)
	{
		pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
		begin_rotation(deliver_new_secret(line, role, &delivery), role, &view);
		pgq_broadcast_mark_xact_changes_config();
	}
	(void) SPI_finish();
	PG_RETURN_BOOL(is_new);
}

/*
 * SQL function quorum.encrypt(): take the first step of a rotation that also turns on encryption
 * (encryption_migration.c).  quorum.rotate() takes the others.
 *
 * Returns false, and does nothing, if the leader is configured for encryption already.  Raises an
 * error unless every node accepts the new secret.  Requires a superuser on the leader.
 */
Datum
pgq_encrypt(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	PgqDeliveryResult delivery;
	char	   *value = NULL;

	lock_rotation_table(&view);
	if (read_usable_rotation(&value) != PGQ_ROTATION_NONE)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a rotation of the cluster secret is in progress"),
				 errhint("Run \"pg_quorum encrypt\" to complete the rotation.")));
	if (uses_format_2_secret() && pgq_conninfo_requires_encryption())
	{
		(void) SPI_finish();
		PG_RETURN_BOOL(false);
	}
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	value = psprintf("%s" PGQ_ROTATION_ENCRYPT, generate_and_deliver_secret(role, &delivery));
	if (delivery.missing.len > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("not all members have accepted the new cluster secret"),
				 errdetail("These members have not confirmed it: %s.", delivery.missing.data),
				 errhint("Each member and witness must be running, and be able to replace its secret file.")));
	begin_rotation(value, role, &view);
	(void) SPI_finish();
	pgq_broadcast_mark_xact_changes_config();
	PG_RETURN_BOOL(true);
}

/*
 * SQL function quorum.deliver_secret(): send the secret and the step of the current rotation to the
 * nodes that lack them.
 *
 * Returns the names of the nodes that have not confirmed the step within POLL_TIMEOUT_US.  Returns
 * NULL if all have, or if no rotation to a delivered secret is in progress.  Requires a superuser
 * on the leader.
 */
Datum
pgq_deliver_secret(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	MemoryContext caller = CurrentMemoryContext;
	PgqDeliveryResult delivery = {0};
	char	   *value = NULL;
	int			step;

	lock_rotation_table(&view);
	step = read_current_rotation(&value);
	MemoryContextSwitchTo(caller);
	if (step != PGQ_ROTATION_NONE && pgq_rotation_get_fingerprint(value) != 0)
		pgq_delivery_run(pgq_rotation_get_fingerprint(value), (PgqRotationStep) step,
						 POLL_TIMEOUT_US, &delivery);
	(void) SPI_finish();

	/* A member that got the step before the secret needs the broadcast record again. */
	if (delivery.needs_broadcast)
		pgq_broadcast_mark_xact_changes_config();
	if (delivery.missing.len == 0)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(delivery.missing.data));
}

/*
 * SQL function quorum.get_rotation_step(): return the step of the secret rotation that is in effect
 * on this member, or NULL if this member knows of no rotation in progress.
 */
Datum
pgq_rotation_step(PG_FUNCTION_ARGS)
{
	const PgqBroadcastItem *line =
		pgq_broadcast_find_item(pgq_broadcast_last_items(), PGQ_ITEM_SECRETS);

	if (line == NULL)
		PG_RETURN_NULL();
	PG_RETURN_INT32(pgq_rotation_get_step_in_effect(line->value));
}

/*
 * SQL function quorum.is_encrypted(): return true if this server uses a format 2 secret, and
 * therefore TLS on the quorum port.
 */
Datum
pgq_is_encrypted(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(pgq_shmem_is_attached() && uses_format_2_secret());
}
