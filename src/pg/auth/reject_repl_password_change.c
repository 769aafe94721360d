/*
 * reject_repl_password_change.c
 *	  Reject password changes that would lock the members out.
 *
 * Any superuser can change the replication role's password.  Restoring a dump of another cluster
 * does so too, because the role has the same name everywhere.  Established streams continue, so the
 * problem would stay hidden until the next leader change, when no member could connect and no
 * writes would be accepted (hazard H272).  A new password is therefore accepted only if this member
 * is already configured with it.
 *
 * We can check only a password that is given in quorum.conninfo or in the password file that it
 * names.  This code runs in backends.
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "libpq/crypt.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "auth.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/shmem.h"
#include "credentials/passfile.h"
#include "shared/password_policy.h"

/*
 * Return the role's stored password (rolpassword) as a palloc'd string, or NULL if the role does
 * not exist, has no password, or the password has expired.
 *
 * We avoid get_role_password() because, from PostgreSQL 19 on, it also warns the client, and fails
 * once the session has started.
 */
char *
pgq_password_get_verifier(const char *role)
{
	HeapTuple	tuple = SearchSysCache1(AUTHNAME, CStringGetDatum(role));
	char	   *stored = NULL;
	bool		is_null;
	Datum		value;

	if (!HeapTupleIsValid(tuple))
		return NULL;
	value = SysCacheGetAttr(AUTHNAME, tuple, Anum_pg_authid_rolvaliduntil, &is_null);
	if (is_null || DatumGetTimestampTz(value) >= GetCurrentTimestamp())
	{
		value = SysCacheGetAttr(AUTHNAME, tuple, Anum_pg_authid_rolpassword, &is_null);
		if (!is_null)
			stored = TextDatumGetCString(value);
	}
	ReleaseSysCache(tuple);
	return stored;
}

/*
 * Run "statement", a CREATE ROLE or ALTER ROLE for this role, with a password that never expires.
 * NULL means no password.  The caller must be connected to SPI.
 *
 * The error of a password policy names neither the role nor a remedy, so we add both.
 */
void
pgq_password_set(const char *role, const char *statement, const char *password)
{
	MemoryContext caller = CurrentMemoryContext;
	const char *verifier = password == NULL ? "NULL" :
		quote_literal_cstr(encrypt_password(PASSWORD_TYPE_SCRAM_SHA_256, role, password));
	const char *sql = psprintf("%s PASSWORD %s VALID UNTIL 'infinity'", statement, verifier);

	PG_TRY();
	{
		if (SPI_execute(sql, false, 0) != SPI_OK_UTILITY)
			elog(ERROR, "unexpected result of %s", statement);
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		error->context = NULL;	/* it quotes the hash */
		if (pgq_password_policy_may_raise(unpack_sql_state(error->sqlerrcode)))
		{
			error->message = psprintf("could not set the password of role \"%s\": %s", role, error->message);
			if (error->hint == NULL)
				error->hint = psprintf("pg_quorum needs role \"%s\". " PGQ_PASSWORD_POLICY_HINT, role);
		}
		ReThrowError(error);
	}
	PG_END_TRY();
}

/*
 * Return true if the verifier belongs to the second password in the password file.  There are two
 * during a rotation, and the members try both (see passfile.c).  A password in quorum.conninfo
 * overrides the file.
 */
static bool
matches_second_password(const char *role, const char *verifier)
{
	char		overriding[PGQ_PASSWORD_SIZE];
	PgqPasswords passwords;
	const char *detail;

	pgq_conninfo_get_value(pgq_conninfo, "password", overriding, sizeof(overriding));
	pgq_passfile_read_role_passwords(role, &passwords);
	return overriding[0] == '\0' && passwords.count == 2 &&
		plain_crypt_verify(role, verifier, passwords.text[1], &detail) == STATUS_OK;
}

/*
 * Raise an error if the replication role is about to get a password that this member does not
 * connect with.  Called from check_password_hook.
 */
void
pgq_reject_mismatched_replication_password(const char *role, const char *new_password,
										   PasswordType type)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	char		configured[PGQ_PASSWORD_SIZE];
	char		source[MAXPGPATH + 16];
	const char *detail;

	pgq_conninfo_get_value(pgq_conninfo, "user", user, sizeof(user));
	if (!pgq_is_member() || strcmp(user, role) != 0 ||
		!pgq_find_configured_password(role, configured, source))
		return;
	if (type == PASSWORD_TYPE_PLAINTEXT)
		new_password = encrypt_password(PASSWORD_TYPE_SCRAM_SHA_256, role, new_password);
	if (plain_crypt_verify(role, new_password, configured, &detail) == STATUS_OK)
		return;
	if (matches_second_password(role, new_password))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("cannot change the password of role \"%s\", because the members of the cluster "
					"log in with it", role),
			 errdetail("The members connect to each other with the password in %s. The new "
					   "password differs from that one, so no standby could replicate from the "
					   "next leader.", source),
			 errhint("Run \"pg_quorum rotate -D %s\" to change the password on all members. "
					 "If Citus copies the role from another cluster, create Citus in a database "
					 "other than that of \"pg_quorum init\".", DataDir)));
}

/*
 * On a delayed standby, reject a password login as the replication role if the catalog's password
 * is outdated.  Called from ClientAuthentication_hook after successful authentication.
 *
 * The catalog of a delayed standby is hours old, and a password that has been replaced since may be
 * compromised.  During a rotation (see settings/secret_rotation_apply.c) the password file holds
 * two passwords, and either may match.
 */
void
pgq_reject_stale_password_on_delayed_standby(struct Port *port)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	PgqPasswords configured;
	char	   *verifier;
	const char *detail = NULL;

	if (!pgq_shared->is_delayed || port->hba == NULL ||
		(port->hba->auth_method != uaSCRAM && port->hba->auth_method != uaMD5 &&
		 port->hba->auth_method != uaPassword))
		return;
	pgq_conninfo_get_value(pgq_conninfo, "user", user, sizeof(user));
	if (strcmp(port->user_name, user) != 0)
		return;
	pgq_passfile_read_role_passwords(user, &configured);
	verifier = configured.count > 0 ? pgq_password_get_verifier(user) : NULL;
	if (verifier != NULL &&
		plain_crypt_verify(user, verifier, configured.text[0], &detail) != STATUS_OK &&
		(configured.count < 2 ||
		 plain_crypt_verify(user, verifier, configured.text[1], &detail) != STATUS_OK))
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_PASSWORD),
				 errmsg("the members of the cluster now use a different password for role \"%s\"", user),
				 errdetail("This delayed standby has not replayed the password change yet. Until "
						   "it has, it accepts neither the old password nor the new one."),
				 errhint("Use the new password on another member, or wait until this standby has "
						 "replayed the change.")));
	explicit_bzero(&configured, sizeof(configured));
}

/*
 * Return true if the replication role's password in the catalog differs from the one that this
 * member would send.  Must be called in a transaction.
 *
 * "role" (PGQ_CONNINFO_VALUE_SIZE bytes) receives the role name.  "source" (MAXPGPATH + 16 bytes)
 * receives a description of where the password is configured.
 */
bool
pgq_repl_password_differs_from_catalog(char *role, char *source)
{
	char		configured[PGQ_PASSWORD_SIZE];
	const char *detail;
	char	   *stored;
	PgqPasswords passwords;

	pgq_conninfo_get_value(pgq_conninfo, "user", role, PGQ_CONNINFO_VALUE_SIZE);

	/* An unreadable file must not end the other checks; the connection probe reports it. */
	if (role[0] == '\0' || !pgq_passfile_try_read_role_passwords(role, &passwords) ||
		!pgq_find_configured_password(role, configured, source))
		return false;
	stored = pgq_password_get_verifier(role);
	return stored != NULL && plain_crypt_verify(role, stored, configured, &detail) != STATUS_OK &&
		!matches_second_password(role, stored);
}

/*
 * Copy the password that this member connects with into "password" (PGQ_PASSWORD_SIZE bytes), and a
 * description of where it is configured into "source" (MAXPGPATH + 16 bytes).  Returns false if
 * none is configured.
 */
bool
pgq_find_configured_password(const char *role, char *password, char *source)
{
	PgqPasswords passwords;

	strlcpy(source, "quorum.conninfo", MAXPGPATH);
	pgq_conninfo_get_value(pgq_conninfo, "password", password, PGQ_PASSWORD_SIZE);
	if (password[0] != '\0')
		return true;
	pgq_passfile_read_role_passwords(role, &passwords);
	strlcpy(password, passwords.text[0], PGQ_PASSWORD_SIZE);
	snprintf(source, MAXPGPATH + 16, "file \"%s\"", passwords.path);
	return passwords.count > 0;
}
