/*
 * protect_password.c
 *	  Refuses a password for the members' role that the members themselves do not have.
 *
 * Any superuser can change it, and a dump of another cluster does so when it is restored, as the
 * role has one name everywhere.  Streams go on, so all looks well until the next change of the
 * leader: then no member can follow, and nobody takes writes.  So the members' own files come
 * first.
 *
 * Only a password that quorum.conninfo names, or that is in the file which it names, is known here.
 *
 * Rules: H272.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_authid.h"
#include "libpq/crypt.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "auth.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/passfile.h"
#include "base/shmem.h"

/* What these include wants the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/hba.h"
#include "libpq/libpq-be.h"

static bool find_configured_password(const char *role, char *password, char *source);

/* From 19 on get_role_password() warns the client, too, and fails once its session has begun. */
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

void
pgq_password_check_change(const char *role, const char *new_password, PasswordType type)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	char		configured[PGQ_PASSWORD_SIZE];
	char		source[MAXPGPATH + 16];
	const char *detail;

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", user, sizeof(user));
	if (!pgq_is_member() || strcmp(user, role) != 0 || !find_configured_password(role, configured, source))
		return;
	if (type == PASSWORD_TYPE_PLAINTEXT)
		new_password = encrypt_password(PASSWORD_TYPE_SCRAM_SHA_256, role, new_password);
	if (plain_crypt_verify(role, new_password, configured, &detail) == STATUS_OK)
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("the members of the cluster have another password for role \"%s\"", role),
			 errdetail("They connect to each other with the password in %s. With another one no member could follow the next leader.", source),
			 errhint("\"pg_quorum rotate -D %s\" gives all of them a new one.", DataDir)));
}

/*
 * The role of a late member has the password of hours ago.  If that was replaced since, a stranger
 * may have it.  While the members still change theirs (settings/rotation_apply.c), the file has both.
 */
void
pgq_password_on_client_auth(struct Port *port)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	PgqPasswords configured;
	char	   *verifier;
	const char *detail = NULL;

	if (!pgq_shared->is_delayed || port->hba == NULL ||
		(port->hba->auth_method != uaSCRAM && port->hba->auth_method != uaMD5 &&
		 port->hba->auth_method != uaPassword))
		return;
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", user, sizeof(user));
	if (strcmp(port->user_name, user) != 0)
		return;
	pgq_passfile_read(user, &configured);
	verifier = configured.count == 1 ? pgq_password_get_verifier(user) : NULL;
	if (verifier != NULL && plain_crypt_verify(user, verifier, configured.text[0], &detail) != STATUS_OK)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_PASSWORD),
				 errmsg("the members of the cluster have another password for role \"%s\" now", user),
				 errdetail("This late member has not replayed that yet.")));
	explicit_bzero(&configured, sizeof(configured));
}

bool
pgq_password_differs_from_catalog(char *role, char *source)
{
	char		configured[PGQ_PASSWORD_SIZE];
	PgqPasswords passwords;
	const char *detail;
	char	   *stored;

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, PGQ_CONNINFO_VALUE_SIZE);
	if (role[0] == '\0' || !find_configured_password(role, configured, source))
		return false;
	stored = pgq_password_get_verifier(role);
	if (stored == NULL || plain_crypt_verify(role, stored, configured, &detail) == STATUS_OK)
		return false;

	/* while it is being replaced the file has two (passfile.c) */
	pgq_passfile_read(role, &passwords);
	return passwords.count < 2 ||
		plain_crypt_verify(role, stored, passwords.text[1], &detail) != STATUS_OK;
}

/* password: PGQ_PASSWORD_SIZE bytes; place: MAXPGPATH + 16, where it is. */
static bool
find_configured_password(const char *role, char *password, char *source)
{
	PgqPasswords passwords;

	strlcpy(source, "quorum.conninfo", MAXPGPATH);
	pgq_conninfo_get_value(pgq_conninfo, "password", password, PGQ_PASSWORD_SIZE);
	if (password[0] != '\0')
		return true;
	pgq_passfile_read(role, &passwords);
	strlcpy(password, passwords.text[0], PGQ_PASSWORD_SIZE);
	snprintf(source, MAXPGPATH + 16, "file \"%s\"", passwords.path);
	return passwords.count > 0;
}
