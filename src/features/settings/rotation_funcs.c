/*
 * rotation_funcs.c
 *	  SQL functions that give the members a new secret and their role a new password.
 *
 * The old ones are accepted until every member has the new ones, so each step waits for all of
 * them: "pg_quorum rotate" looks after that (src/bin/settings/cmd_rotate.c).  What a member does is in
 * settings/rotation_apply.c.
 */
#include "postgres.h"

#include "executor/spi.h"
#include "fmgr.h"
#include "libpq/crypt.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"

#include "base/conninfo.h"
#include "base/guc.h"
#include "base/passfile.h"
#include "settings.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_rotate);
PG_FUNCTION_INFO_V1(pgq_rotation_step);

#define SECRET_BYTES	32
#define PASSWORD_BYTES	24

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
 * No WAL reaches a witness, and a role may prove itself by a certificate.  A password file that is
 * named and not there is made.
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
	pgq_passfile_read(role, &passwords);
	if (secret[0] == '\0' && passwords.path[0] == '\0')
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("there is nothing that could be changed from here"),
				 errdetail("The secret is on a witness, too, and quorum.conninfo names no password file."),
				 errhint("Change the secret by hand: first as a second line of its file on every member and witness.")));
	return psprintf("%s\n%s", secret, passwords.path[0] != '\0' ? random_hex_string(PASSWORD_BYTES) : "");
}

static void
modify_rotation_table(const char *sql, const char *value)
{
	Oid			types[] = {TEXTOID};
	Datum		values[] = {CStringGetTextDatum(value)};

	if (SPI_execute_with_args(sql, 1, types, values, NULL, false, 0) < 0)
		elog(ERROR, "could not change quorum.rotation");
}

static void
set_role_password(const char *role, const char *password)
{
	char	   *verifier = encrypt_password(PASSWORD_TYPE_SCRAM_SHA_256, role, password);

	if (SPI_execute(psprintf("ALTER ROLE %s PASSWORD %s", quote_identifier(role),
							 quote_literal_cstr(verifier)), false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not change the password of role \"%s\"", role);
}

/* The leader has it first: one that the members do not have is refused (auth/protect_password.c). */
static void
set_role_passwords_from_file(const char *role)
{
	PgqPasswords passwords;

	pgq_passfile_read(role, &passwords);
	if (passwords.count == 0)
		return;
	set_role_password(role, passwords.text[0]);
	pgq_proxy_derive_password(passwords.text[0]);
	if (OidIsValid(get_role_oid(PGQ_PROXY_ROLE, true)))
		set_role_password(PGQ_PROXY_ROLE, passwords.text[0]);
	explicit_bzero(&passwords, sizeof(passwords));
}

/* The step that is under way, and its value; 0 = none. */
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
 * Nobody knows what the password was: the new one is the only one at once.  A member that is away
 * could not get it, as it could not connect.
 */
static void
replace_lost_password(const char *value, const char *role, const QuorumView *view)
{
	PgqPasswords passwords;

	pgq_passfile_read(role, &passwords);
	if (passwords.path[0] == '\0' || passwords.count > 0)
		return;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->is_self || member->heard || member->member.kind == QUORUM_WITNESS)
			continue;
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("member \"%s\" is away, and could not get a new password",
						member->member.name),
				 errdetail("File \"%s\" on this server has no password for role \"%s\".",
						   passwords.path, role),
				 errhint("Copy the file from another member, or start that one first.")));
	}
	(void) pgq_rotation_write_files(value);
	set_role_passwords_from_file(role);
}

static void
delete_rotation_row(void)
{
	modify_rotation_table("DELETE FROM quorum.rotation WHERE $1 <> ''", "all");
}

static void
execute_rotation_step(int step, char *value, const QuorumView *view)
{
	static const char update[] =
		"UPDATE quorum.rotation SET value = $1, changed_at = clock_timestamp()";
	char		role[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	if (step == PGQ_ROTATION_NEW_ACCEPTED)
	{
		value = psprintf("%d %s", step, pgq_encrypt_string(generate_credentials(view, role)));
		replace_lost_password(value, role, view);
		modify_rotation_table("INSERT INTO quorum.rotation (value) VALUES ($1)", value);
	}
	else if (step == PGQ_ROTATION_NEW_IN_USE)
	{
		value = psprintf("%d%s", step, strchr(value, ' '));
		(void) pgq_rotation_write_files(value);
		set_role_passwords_from_file(role);
		modify_rotation_table(update, value);
	}
	else if (step == PGQ_ROTATION_OLD_REVOKED)
		modify_rotation_table(update, psprintf("%d %s", step, pgq_encrypt_string(pgq_decrypt_string(strchr(value, ' ') + 1))));
	else
		delete_rotation_row();
}

/* quorum.rotate(step int4) */
Datum
pgq_rotate(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	int			step = PG_GETARG_INT32(0);
	char	   *value = NULL;
	int			current_step;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only a superuser may change the secrets of all members")));
	pgq_require_leader(&view);
	(void) SPI_connect();
	if (SPI_execute("LOCK TABLE quorum.rotation IN SHARE ROW EXCLUSIVE MODE", false, 0) !=
		SPI_OK_UTILITY)
		elog(ERROR, "could not lock quorum.rotation");
	current_step = read_current_rotation(&value);

	/* a backup had it, or a person has replaced the secret since: no member can take it any more */
	if (current_step != PGQ_ROTATION_NONE && !pgq_rotation_can_decrypt(value))
	{
		delete_rotation_row();
		current_step = PGQ_ROTATION_NONE;
	}
	if (step != current_step + 1 || step > PGQ_ROTATION_OLD_REVOKED + 1)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("step %d does not follow step %d", step, current_step),
				 errhint("\"pg_quorum rotate\" takes the steps in their order.")));
	execute_rotation_step(step, value, &view);
	(void) SPI_finish();
	pgq_broadcast_begin_change();
	PG_RETURN_VOID();
}

/* quorum.get_rotation_step() */
Datum
pgq_rotation_step(PG_FUNCTION_ARGS)
{
	const PgqBroadcastItem *line = pgq_broadcast_find_item(pgq_broadcast_last_items(), PGQ_ITEM_SECRETS);

	(void) fcinfo;
	if (line == NULL)
		PG_RETURN_NULL();
	PG_RETURN_INT32(pgq_rotation_local_step(line->value));
}
