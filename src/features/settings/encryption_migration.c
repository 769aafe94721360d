/*
 * encryption_migration.c
 *	  Move a member's files and settings to those of an encrypted cluster.
 *
 * "pg_quorum encrypt" is a rotation to a format 2 secret whose value has the word " encrypt".  Each
 * member then does more in each step (secret_rotation_apply.c calls this file):
 *
 * 1. It moves the secret and the password to the key directory, so that the new ones are never in a
 *    base backup, and starts to offer TLS with the cluster's certificate.
 * 2. It makes quorum.conninfo require TLS.  Before this step, the leader tests such a connection to
 *    each member, and decides whether channel binding can be required too.
 * 3. It removes the old secret file.
 *
 * The changes are computed from the member's current settings and include those of earlier steps,
 * so they can be applied any number of times.  What the user has arranged is kept: files in other
 * places, a certificate in use, and a quorum.conninfo that already requires encryption.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "commands/dbcommands.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/remote_query.h"
#include "credentials/certificate_files.h"
#include "settings.h"
#include "shared/key_directory.h"
#include "stream/follow_leader.h"

#define CONNECT_TIMEOUT_US	UINT64CONST(5000000)
#define RETRY_INTERVAL_MS	50

/*
 * Is there a pg_hba.conf rule that could admit the current role from another host without SCRAM?
 * Channel binding would refuse such a login.
 */
#define RULE_WITHOUT_SCRAM_SQL \
	"SELECT EXISTS (SELECT FROM pg_catalog.pg_hba_file_rules WHERE type LIKE 'host%'" \
	" AND auth_method NOT IN ('scram-sha-256', 'md5', 'reject')" \
	" AND address NOT IN ('127.0.0.1', '::1')" \
	" AND (user_name && ARRAY['all', current_user::pg_catalog.text]" \
	" OR pg_catalog.array_to_string(user_name, ',') ~ '(^|,)[+/]'))"

/* Return true if a rotation value describes a step of "pg_quorum encrypt". */
bool
pgq_migration_is_requested(const char *value)
{
	return pgq_rotation_get_fingerprint(value) != 0 && strstr(value, PGQ_ROTATION_ENCRYPT) != NULL;
}

/* ---- files ---- */

/* A symbolic link leads to a place that the user has chosen, so it stays as it is. */
static bool
is_symbolic_link(const char *path)
{
	struct stat status;

	return lstat(path, &status) == 0 && S_ISLNK(status.st_mode);
}

/* Return the file to which a rotation writes the secrets.  quorum.secret_file may lag behind. */
const char *
pgq_migration_secret_file(const char *value)
{
	return pgq_migration_is_requested(value) && strcmp(pgq_secret_file, PGQ_PLAIN_SECRET) == 0 &&
		!is_symbolic_link(PGQ_PLAIN_SECRET) ? PGQ_KEY_DIR_SECRET : pgq_secret_file;
}

/* The effective value of passfile follows the file into the key directory (base/conninfo.c). */
static bool
passfile_is(const char *expected)
{
	char		path[MAXPGPATH];

	pgq_conninfo_get_value(pgq_conninfo, "passfile", path, sizeof(path));
	return strcmp(path, expected) == 0;
}

/* Create the key directory and move the password file into it.  Raises an error on failure. */
void
pgq_migration_prepare_files(void)
{
	if (!pgq_key_directory_create() || !pgq_directory_sync("."))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not create directory \"%s\"", PGQ_KEY_DIR)));
	if (!passfile_is(PGQ_PLAIN_PASSFILE) || is_symbolic_link(PGQ_PLAIN_PASSFILE))
		return;
	if (pgq_file_exists(PGQ_PLAIN_PASSFILE))
		(void) durable_rename(PGQ_PLAIN_PASSFILE, PGQ_KEY_DIR_PASSFILE, ERROR);
	else if (!pgq_file_replace_secret(PGQ_KEY_DIR_PASSFILE, "", 0))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", PGQ_KEY_DIR_PASSFILE)));
}

/* ---- settings ---- */

/* Return true if quorum.conninfo requires encryption, or may do so through a service file. */
bool
pgq_conninfo_requires_encryption(void)
{
	char		mode[PGQ_CONNINFO_VALUE_SIZE];
	char		gss_mode[PGQ_CONNINFO_VALUE_SIZE];
	char		service[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo, "sslmode", mode, sizeof(mode));
	pgq_conninfo_get_value(pgq_conninfo, "gssencmode", gss_mode, sizeof(gss_mode));
	return strcmp(mode, "require") == 0 || strncmp(mode, "verify-", strlen("verify-")) == 0 ||
		strcmp(gss_mode, "require") == 0 ||
		pgq_conninfo_get_value(pgq_conninfo, "service", service, sizeof(service));
}

static List *
append_setting(List *changes, const char *name, const char *value)
{
	PgqBroadcastItem *change = palloc(sizeof(PgqBroadcastItem));

	*change = (PgqBroadcastItem) {"", name, "", value};
	return lappend(changes, change);
}

/* Append a setting unless this process has that value. */
static List *
add_change(List *changes, const char *name, const char *value)
{
	return strcmp(GetConfigOption(name, false, false), value) == 0 ? changes :
		append_setting(changes, name, value);
}

/*
 * Add the settings that make this server offer TLS with the cluster's certificate.  Usually there
 * are none, because certificate_files.c changes the defaults whenever quorum.conninfo is
 * reloaded.  A certificate in use is kept, except Debian's, whose key cloned hosts share.
 */
static List *
add_ssl_changes(List *changes)
{
	const char *certificate = GetConfigOption("ssl_cert_file", false, false);
	bool		ssl_is_on = strcmp(GetConfigOption("ssl", false, false), "on") == 0;
	bool		defaults_apply = pgq_find_setting("quorum.conninfo")->source == PGC_S_FILE;

	if (!defaults_apply || pgq_find_setting("ssl")->source > PGC_S_DYNAMIC_DEFAULT)
		changes = add_change(changes, "ssl", "on");
	if (ssl_is_on ? strstr(certificate, "ssl-cert-snakeoil") == NULL :
		defaults_apply && pgq_find_setting("ssl_cert_file")->source <= PGC_S_DYNAMIC_DEFAULT &&
		pgq_find_setting("ssl_key_file")->source <= PGC_S_DYNAMIC_DEFAULT &&
		!pgq_file_exists(PGQ_DEFAULT_CERT_FILE))
		return changes;
	changes = add_change(changes, "ssl_cert_file", PGQ_KEY_DIR_SERVER_PEM);
	return add_change(changes, "ssl_key_file", PGQ_KEY_DIR_SERVER_PEM);
}

/* Return quorum.conninfo for an encrypted cluster.  A later keyword overrides an earlier one. */
static const char *
build_conninfo(bool channel_binding)
{
	static const char old_passfile[] = "passfile=" PGQ_PLAIN_PASSFILE;
	const char *text = pgq_conninfo;
	const char *found = strstr(text, old_passfile);

	if (found != NULL && passfile_is(PGQ_KEY_DIR_PASSFILE))
		text = psprintf("%.*spassfile=" PGQ_KEY_DIR_PASSFILE "%s", (int) (found - text), text,
						found + strlen(old_passfile));
	if (pgq_conninfo_requires_encryption())
		return text;
	return psprintf("%s%s" TLS_CONNINFO_OPTIONS "%s", text, text[0] != '\0' ? " " : "",
					channel_binding ? " " CHANNEL_BINDING_OPTION : "");
}

/*
 * Return the settings (a list of PgqBroadcastItem) that this process lacks for the given step of
 * the rotation in "value".  The list is empty for an ordinary rotation.
 */
List *
pgq_migration_setting_changes(const char *value, PgqRotationStep step)
{
	List	   *changes;

	if (!pgq_migration_is_requested(value))
		return NIL;
	changes = add_change(NIL, "quorum.secret_file", pgq_migration_secret_file(value));
	if (!pgq_conninfo_requires_encryption())
		changes = add_ssl_changes(changes);
	if (step >= PGQ_ROTATION_NEW_IN_USE)
		changes = add_change(changes, "quorum.conninfo",
							 build_conninfo(strstr(value, PGQ_ROTATION_BINDING) != NULL));
	return changes;
}

/*
 * Add quorum.conninfo to the changes if this process has the wanted value but the configuration
 * files do not.  The value then stems from a canary test, which is reverted just before the step
 * arrives, and we have not reloaded since.
 */
static List *
add_reverted_conninfo(List *changes)
{
	const char *in_files = pgq_config_find_value(pgq_config_read_files(), "quorum.conninfo");

	if (pgq_broadcast_find_item(changes, "quorum.conninfo") != NULL ||
		(in_files != NULL && strcmp(in_files, pgq_conninfo) == 0))
		return changes;
	return append_setting(changes, "quorum.conninfo", pgq_conninfo);
}

/*
 * Write the certificates and settings for the step in "value", whose secrets must be in their file.
 * Returns true if the server has to reload.  Raises an error if it could not start with these
 * settings.  The caller must hold AutoFileLock, unless it is the postmaster at startup.
 */
bool
pgq_migration_apply_step(const char *value)
{
	PgqRotationStep step = (PgqRotationStep) atoi(value);
	const char *secret_file = pgq_migration_secret_file(value);
	List	   *changes = pgq_migration_setting_changes(value, step);
	PgqSecrets	secrets;
	PgqReport	ignored;		/* the settings are validated below */

	if (step >= PGQ_ROTATION_NEW_IN_USE)
		changes = add_reverted_conninfo(changes);
	if (pgq_secrets_load(secret_file, &secrets, &ignored))
		(void) pgq_certificate_files_update(&secrets);
	explicit_bzero(&secrets, sizeof(secrets));
	if (changes != NIL)
	{
		pgq_settings_require_startable_with_changes(changes);
		pgq_settings_write_auto_conf(changes);
	}
	if (step == PGQ_ROTATION_OLD_REVOKED && strcmp(secret_file, PGQ_KEY_DIR_SECRET) == 0)
		(void) pgq_file_remove(PGQ_PLAIN_SECRET);
	return changes != NIL;
}

/* ---- on the leader, before TLS becomes required ---- */

/*
 * Return true if we can connect with these additional options and, unless sql is NULL, that query
 * returns false.  Otherwise the connection's error is stored in error (QUORUM_REASON_SIZE bytes).
 */
static bool
can_connect(const char *conninfo, const char *options, const char *sql, char *error)
{
	uint64		deadline = pgq_now_mono() + CONNECT_TIMEOUT_US;
	PGconn	   *conn = pgq_canary_connect(psprintf("%s %s", conninfo, options), deadline);
	volatile bool works = PQstatus(conn) == CONNECTION_OK;

	strlcpy(error, PQerrorMessage(conn), QUORUM_REASON_SIZE);
	PG_TRY();
	{
		if (works && sql != NULL)
		{
			PGresult   *result = pgq_remote_query(conn, sql, NULL, deadline);

			works = PQresultStatus(result) == PGRES_TUPLES_OK && PQgetvalue(result, 0, 0)[0] == 'f';
			PQclear(result);
		}
	}
	PG_FINALLY();
	{
		PQfinish(conn);
	}
	PG_END_TRY();
	return works;
}

/*
 * Raise an error if the member accepts our connections now, but not with TLS.  We retry, because it
 * may not have loaded its certificate yet.
 */
static void
require_tls_on_member(const QuorumMember *member, const char *conninfo)
{
	uint64		deadline = pgq_now_mono() + CONNECT_TIMEOUT_US;
	char		error[QUORUM_REASON_SIZE];
	char		ignored[QUORUM_REASON_SIZE];

	while (!can_connect(conninfo, TLS_CONNINFO_OPTIONS, NULL, error) &&
		   can_connect(conninfo, "", NULL, ignored))
	{
		if (pgq_now_mono() > deadline)
			ereport(ERROR,
					(errcode(ERRCODE_CONFIG_FILE_ERROR),
					 errmsg("member \"%s\" does not accept TLS connections from other members",
							member->name),
					 errdetail_internal("%s", pchomp(error)),
					 errhint("Correct the ssl settings or pg_hba.conf of that member, and run "
							 "\"pg_quorum encrypt\" again.")));
		pgq_latch_sleep(RETRY_INTERVAL_MS);
	}
}

/*
 * Test connections with TLS to all members, and raise an error if one refuses them.  Returns true
 * if all of them are known to authenticate other members with SCRAM, so that channel binding can be
 * required.  A delayed standby is skipped, because it may not know the current password.
 */
bool
pgq_migration_test_members(const QuorumView *view)
{
	static const char with_binding[] = TLS_CONNINFO_OPTIONS " " CHANNEL_BINDING_OPTION;
	bool		binding = true;
	char		ignored[QUORUM_REASON_SIZE];

	if (pgq_conninfo_requires_encryption())
		return false;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		char	   *error;
		const char *conninfo;
		const char *replication;

		if (member->member.kind == QUORUM_WITNESS || member->report.late)
			continue;
		conninfo = pgq_conninfo_for_member_sql_session(&member->member,
													   get_database_name(MyDatabaseId),
													   "pg_quorum trial", &error);
		if (conninfo == NULL)
			return false;
		replication = psprintf("%s replication=true", conninfo);
		require_tls_on_member(&member->member, conninfo);
		require_tls_on_member(&member->member, replication);
		binding = binding && can_connect(conninfo, with_binding, RULE_WITHOUT_SCRAM_SQL, ignored) &&
			can_connect(replication, with_binding, NULL, ignored);
	}
	return binding;
}
