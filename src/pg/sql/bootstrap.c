/*
 * bootstrap.c
 *	  quorum.bootstrap(name, address, allow): give a running primary the keys, settings, access
 *	  rules and role of a member, and create a cluster from it.
 *
 * All refusals that can be foreseen precede the first change, and every step can be repeated.  The
 * role commits with the caller's transaction, after the cluster exists, so a call on a member must
 * still be able to create it.  Runs in a backend.
 *
 * "pg_quorum init" shows the settings and writes them before the restart that loads this library.
 * It then calls the function with null arguments, which leave the files as they are.
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_authid_d.h"
#include "commands/dbcommands.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/lmgr.h"
#include "storage/lwlock.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/varlena.h"

#include "auth/auth.h"
#include "base/config_file.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "credentials/certificate_files.h"
#include "net/secret_keys.h"
#include "shared/guessable_secret.h"
#include "shared/key_directory.h"
#include "shared/local_address.h"
#include "shared/member_rules.h"
#include "shared/member_settings.h"
#include "shared/passfile_line.h"
#include "sql.h"

PG_FUNCTION_INFO_V1(pgq_configure_and_bootstrap);

/* The settings that the call has to change. */
typedef struct Changes
{
	ConfigVariable *by_reload;
	StringInfoData by_restart;	/* statements for the user */
} Changes;

/* What join, pg_rewind and the subcommands need.  PUBLIC may have lost the right to connect. */
#define GRANTS_FORMAT \
	"GRANT pg_monitor TO " REPLICATION_ROLE ";" \
	"GRANT USAGE ON SCHEMA quorum TO " REPLICATION_ROLE ";" \
	"GRANT SELECT ON pg_hba_file_rules, pg_ident_file_mappings TO " REPLICATION_ROLE ";" \
	"GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean)," \
	" pg_hba_file_rules(), pg_ident_file_mappings(), quorum.add_member, quorum.remove_member," \
	" quorum.switchover, quorum.failover, quorum.pause, quorum.resume, quorum.set_member_kind," \
	" quorum.set_member_address, quorum.set_member_zone, quorum.set_member_site," \
	" quorum.set_member_preferred, quorum.survive, quorum.takeover_vote, quorum.check_takeover" \
	" TO " REPLICATION_ROLE ";" \
	"GRANT CONNECT ON DATABASE %s TO " REPLICATION_ROLE

/* ---- keys ---- */

/* Return true if a secret file enables encryption.  Raises an error if the file is unusable. */
static bool
secret_enables_encryption(const char *path)
{
	PgqSecrets	secrets;
	PgqReport	why;
	bool		encrypts = false;

	if (!pgq_secrets_load(path, &secrets, &why))
		pgq_raise_report(&why);
	for (int i = 0; i < secrets.lines; i++)
		encrypts |= pgq_secrets_format(&secrets, i) == PGQ_SECRET_FORMAT_2;
	explicit_bzero(&secrets, sizeof(secrets));
	return encrypts;
}

/* Raise an error if a secret in this file can be guessed. */
static void
reject_guessable_secret(const char *path)
{
	const char *text = pgq_text_file_read(path);
	const char *reason = text != NULL ? pgq_secret_find_guessable_part(text) : NULL;

	if (reason != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the secret in \"%s\" can be guessed: %s", path, reason),
				 errdetail("Anyone who knows the secret has superuser access to a cluster that uses it."),
				 errhint("Remove the file, so that a new secret is generated.")));
}

/* Return the role's password from the files that a join token takes it from, or NULL. */
static char *
read_stored_password(void)
{
	char	   *password = pgq_passfile_find_password(pgq_text_file_read(PGQ_KEY_DIR_PASSFILE),
													  REPLICATION_ROLE);

	return password != NULL ? password :
		pgq_passfile_find_password(pgq_text_file_read(PGQ_PLAIN_PASSFILE), REPLICATION_ROLE);
}

static void
write_key_file(const char *path, const char *text)
{
	if (!pgq_key_directory_create() || !pgq_file_replace_secret(path, text, strlen(text)))
		ereport(ERROR,
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("could not write file \"%s\"", path),
				 errhint("Correct the cause that the server log shows, and repeat the call.")));
}

/* Create the secret, the password and the certificates, unless they exist. */
static void
create_keys(const char *secret_file)
{
	PgqSecrets	secrets;
	PgqReport	why;

	if (!pgq_keys_create(pgq_file_exists(secret_file) ? NULL : secret_file,
						 read_stored_password() != NULL ? NULL : PGQ_KEY_DIR_PASSFILE, true,
						 write_key_file))
		elog(ERROR, "could not generate random numbers");

	/* The quorum worker would create them only after the reload that has to turn SSL on. */
	if (!pgq_secrets_load(secret_file, &secrets, &why))
		pgq_raise_report(&why);
	(void) pgq_certificate_files_update(&secrets);
	explicit_bzero(&secrets, sizeof(secrets));
}

/* ---- settings ---- */

static const char *
get_setting(const PgqSettingsPlan *plan, const char *name)
{
	const char *value = GetConfigOption(name, true, false);

	return value != NULL ? pstrdup(value) : "";
}

/* Note a change.  An empty name or address needs no restart; see adopt_identity() in guc.c. */
static void
change_setting(PgqSettingsPlan *plan, const char *name, const char *value)
{
	Changes    *changes = plan->arg;
	const struct config_generic *guc = pgq_find_setting(name);
	bool		is_identity = strcmp(name, "quorum.node_name") == 0 || strcmp(name, "quorum.address") == 0;
	bool		needs_restart = is_identity ? get_setting(plan, name)[0] != '\0' :
		guc != NULL && guc->context == PGC_POSTMASTER;

	if (pgq_config_find_on_command_line(name) != NULL)
		appendStringInfo(&changes->by_restart, "\n-- Remove %s from the command line of the server.", name);
	if (needs_restart)
		appendStringInfo(&changes->by_restart, "\nALTER SYSTEM SET %s = %s;", name, quote_literal_cstr(value));
	else
		changes->by_reload = pgq_config_prepend(name, value, changes->by_reload);
}

/* Append the statement that adds this library to those that the server preloads. */
static void
append_preload_statement(StringInfo statements)
{
	List	   *libraries = NIL;
	ListCell   *cell;

	(void) SplitDirectoriesString(pstrdup(shared_preload_libraries_string), ',', &libraries);
	appendStringInfoString(statements, "\nALTER SYSTEM SET shared_preload_libraries = ");
	foreach(cell, libraries)
		appendStringInfo(statements, "%s, ", quote_literal_cstr(lfirst(cell)));
	appendStringInfoString(statements, "'pg_quorum';");
}

/* Raise an error unless this server could listen on the address, which only a restart changes. */
static void
check_identity(const char *name, const char *address, char *host)
{
	PgqReport	why;
	uint16		port;

	if (!pgq_guc_check_identity(name, address, PostPortNumber, &why))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("%s", why.message), errdetail("%s", why.detail),
				 errhint("Pass a name of lower case letters, digits, _ and -, and the host:port at which "
						 "other members reach the quorum port, such as 'alpha' and '10.0.0.1:7432'.")));
	(void) pgq_guc_split_address(address, host, &port);
	if (strcmp(address, pgq_address) == 0)
		return;
	if (pgq_shared != NULL && !pgq_listen_all && !pgq_is_local_address(host, true))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("\"%s\" is not an address of this host", host),
				 errhint("If the address is forwarded to this host, set quorum.listen_all = on, and restart.")));
	if (!pgq_port_is_free(port))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("quorum port %d is already in use on this host", port),
				 errhint("Choose another port.")));
}

/* Return the changes that a reload applies.  Raises one error for all that need a restart. */
static ConfigVariable *
plan_settings(const char *name, const char *address, const char *secret_file)
{
	Changes		changes = {0};
	PgqSettingsPlan plan = {get_setting, change_setting, &changes};
	char		host[QUORUM_HOST_SIZE];
	const char *conninfo = pgq_plan_conninfo(pgq_conninfo, !pgq_file_exists(PGQ_PLAIN_PASSFILE),
											 true, true);

	check_identity(name, address, host);
	initStringInfo(&changes.by_restart);
	if (pgq_shared == NULL)
		append_preload_statement(&changes.by_restart);
	pgq_plan_identity(&plan, name, address, host);
	pgq_plan_value(&plan, "quorum.secret_file", secret_file);
	pgq_plan_certificate(&plan, pgq_find_setting("ssl")->source > PGC_S_DYNAMIC_DEFAULT,
						 pgq_file_exists(PGQ_DEFAULT_CERT_FILE));
	pgq_plan_durability(&plan);
	pgq_plan_recovery(&plan, get_setting(&plan, "archive_mode"));

	/* This becomes the first line, so that its assign hook runs before the name is compared. */
	change_setting(&plan, "quorum.conninfo", conninfo);
	if (changes.by_restart.len > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server needs a restart with other settings before it can create a cluster"),
				 errdetail("Nothing was changed."),
				 errhint("Run these statements, restart the server, and repeat the call:%s",
						 changes.by_restart.data)));
	return changes.by_reload;
}

/* Write the settings, and apply them in this session. */
static void
write_settings(const ConfigVariable *changes)
{
	LWLockAcquire(AutoFileLock, LW_EXCLUSIVE);
	pgq_config_update_auto_file(changes);
	LWLockRelease(AutoFileLock);
	ProcessConfigFile(PGC_SIGHUP);
	if (pgq_node_name[0] == '\0' || strcmp(pgq_conninfo, changes->value) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("the configuration files contain errors, so the new settings are not in effect"),
				 errhint("Correct the errors that pg_file_settings shows, and repeat the call.")));
	if (pgq_config_list_has(changes, "ssl_cert_file"))
		ereport(NOTICE, (errmsg("the cluster's certificate replaces the configured one, such as Debian's snakeoil")));
}

/* ---- access rules ---- */

static char *
without_carriage_returns(const char *lines)
{
	char	   *result = palloc0(strlen(lines) + 1);

	for (char *to = result; *lines != '\0'; lines++)
	{
		if (*lines != '\r')
			*to++ = *lines;
	}
	return result;
}

/*
 * Return pg_hba.conf with the members' rules at its top, where they take precedence, or NULL if it
 * has them.  Raises an error that lists them if the file is read-only.
 */
static const char *
plan_rules(const char *network, bool tls_only)
{
	const char *database = get_database_name(MyDatabaseId);
	const char *old = pgq_text_file_read(HbaFileName);
	const char *rejections;
	const char *admissions;
	char	   *lines;
	int			elevel = access(HbaFileName, W_OK) != 0 ? ERROR : WARNING;

	if (old == NULL)
		pgq_file_fail("open file", HbaFileName);
	if (strpbrk(database, "\r\n") != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_NAME),
				 errmsg("the name of the database contains a line break"),
				 errhint("Create the extension in another database.")));
	lines = without_carriage_returns(old);
	rejections = tls_only ? pgq_rules_missing_rejections(lines) : "";
	admissions = pgq_rules_missing_for_networks(pgq_rules_prepend(rejections, lines),
												REPLICATION_ROLE, database, &network, 1);
	if (rejections[0] == '\0' && admissions[0] == '\0')
		return NULL;
	if (elevel == ERROR || pgq_rules_are_managed(old))
		ereport(elevel,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the members need rules in \"%s\", which is %s", HbaFileName,
						elevel == ERROR ? "read-only" : "managed by another tool"),
				 errhint("Add these lines at the top of the file's source%s:\n%s%s",
						 elevel == ERROR ? ", and repeat the call" : "", admissions, rejections)));
	return pgq_rules_prepend(admissions, pgq_rules_prepend(rejections, old));
}

/* Write the keys, the settings and the rules, and have the server load them. */
static void
configure_server(const char *name, const char *address, const char *network)
{
	const char *secret_file;
	const ConfigVariable *changes = NULL;
	const char *rules;

	/* The reload below applies whatever else the files contain, so plan for that. */
	ProcessConfigFile(PGC_SIGHUP);
	secret_file = pgq_plan_secret_file(pstrdup(pgq_secret_file), pgq_file_exists(PGQ_PLAIN_SECRET));
	if (!pgq_is_member())
		changes = plan_settings(name, address, secret_file);
	else if (strcmp(name, pgq_node_name) != 0 || strcmp(address, pgq_address) != 0)
		pgq_raise_already_member();
	if (changes != NULL && pgq_file_exists(secret_file) && !secret_enables_encryption(secret_file))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot create an encrypted cluster, because \"%s\" has the format of release 1.3",
						secret_file),
				 errhint("Remove the file, so that a new secret is generated.")));
	if (changes != NULL)
		reject_guessable_secret(secret_file);
	rules = plan_rules(network, changes != NULL && pgq_conninfo_requires_tls(changes->value));
	if (changes != NULL)
	{
		create_keys(secret_file);
		write_settings(changes);
	}
	if (rules != NULL && !pgq_config_replace_file(HbaFileName, rules))
		ereport(ERROR,
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("could not write file \"%s\"", HbaFileName),
				 errhint("Correct the cause that the server log shows, and repeat the call.")));
	(void) kill(PostmasterPid, SIGHUP);
}

/* ---- the role ---- */

static void
run(const char *sql)
{
	if (SPI_execute(sql, false, 0) < 0)
		elog(ERROR, "could not run \"%s\"", sql);
}

/*
 * Raise an error if roles other than superusers would obtain what we grant to the members' role.
 * Since PostgreSQL 16, a role with CREATEROLE becomes a member of each role that it creates, so
 * such a user could create ours in advance.  If the role has pg_monitor, an earlier bootstrap has
 * prepared it, and a superuser has allowed any later grantee.
 */
static void
check_grantees(void)
{
	char	   *grantees;

	SPI_connect();
	run("SELECT string_agg(DISTINCT quote_ident(m.rolname), ', ')"
		" FROM pg_auth_members a JOIN pg_roles m ON m.oid = a.member"
		" WHERE a.roleid = to_regrole('" REPLICATION_ROLE "') AND NOT m.rolsuper AND NOT EXISTS"
		" (SELECT FROM pg_auth_members WHERE member = a.roleid AND roleid = 'pg_monitor'::regrole)");
	grantees = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	if (grantees != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot use the replication role \"%s\", because it is also granted to: %s",
						REPLICATION_ROLE, grantees),
				 errdetail("The listed roles are not superusers, but would obtain all privileges that "
						   "pg_quorum grants to the replication role."),
				 errhint("If they depend on the replication role, grant them the privileges they need "
						 "directly. Run \"REVOKE %s FROM %s CASCADE\", then try again.",
						 REPLICATION_ROLE, grantees)));
	SPI_finish();
}

/* Create or update the members' role, which is no superuser. */
static void
create_role(void)
{
	char		given[PGQ_CONNINFO_VALUE_SIZE];
	const char *password = pgq_conninfo_get_value(pgq_conninfo, "password", given, sizeof(given)) &&
		given[0] != '\0' ? given : read_stored_password();

	if (password == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the password of role \"%s\" is not known", REPLICATION_ROLE),
				 errhint("Run \"pg_quorum init\" on the host of the server, as its owner.")));
	SPI_connect();
	pgq_password_set(REPLICATION_ROLE, OidIsValid(get_role_oid(REPLICATION_ROLE, true)) ?
					 "ALTER ROLE " REPLICATION_ROLE " LOGIN REPLICATION" :
					 "CREATE ROLE " REPLICATION_ROLE " LOGIN REPLICATION", password);
	run(psprintf(GRANTS_FORMAT, quote_identifier(get_database_name(MyDatabaseId))));

	/* Restored data may have the grants of a cluster without encryption. */
	if (secret_enables_encryption(pgq_secret_file))
		run("GRANT EXECUTE ON FUNCTION " READ_DATA_FILE_FUNCTIONS " TO " REPLICATION_ROLE ";"
			"REVOKE EXECUTE ON FUNCTION " READ_ANY_FILE_FUNCTIONS " FROM " REPLICATION_ROLE);
	else
		run("GRANT EXECUTE ON FUNCTION " READ_ANY_FILE_FUNCTIONS " TO " REPLICATION_ROLE);
	SPI_finish();
}

/* Return true if the members log in as our role with this value of quorum.conninfo. */
static bool
uses_our_role(const char *conninfo)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];

	return pgq_conninfo_get_value(conninfo, "user", user, sizeof(user)) &&
		strcmp(user, REPLICATION_ROLE) == 0;
}

/* quorum.bootstrap(name text, address text, allow cidr, timeout interval) returns the member ID. */
Datum
pgq_configure_and_bootstrap(PG_FUNCTION_ARGS)
{
	bool		configures = !PG_ARGISNULL(0) || !PG_ARGISNULL(1) || !PG_ARGISNULL(2);
	int64		timeout_us = pgq_timeout_arg(fcinfo, 3);

	if (configures && (PG_ARGISNULL(0) || PG_ARGISNULL(1) || PG_ARGISNULL(2)))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("name, address and allow must not be null")));
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to create a cluster")));

	/* A rollback would remove the role, but neither the files nor the cluster. */
	if (configures || !pgq_is_member())
		PreventInTransactionBlock(true, "quorum.bootstrap()");
	pgq_require_usable_primary();
	PreventCommandIfReadOnly("quorum.bootstrap()");

	/* Concurrent calls take turns.  No role has this OID, so nothing else waits for the lock. */
	LockSharedObject(AuthIdRelationId, InvalidOid, 0, ExclusiveLock);
	if (pgq_conninfo[0] == '\0' || uses_our_role(pgq_conninfo))
		check_grantees();
	if (configures)
		configure_server(pgq_text_arg(fcinfo, 0, "name"), pgq_text_arg(fcinfo, 1, "address"),
						 DatumGetCString(DirectFunctionCall1(cidr_out, PG_GETARG_DATUM(2))));
	if (uses_our_role(pgq_conninfo))
		create_role();
	if (!pgq_resume_bootstrap(timeout_us) && !pgq_is_member())
		PG_RETURN_INT32(pgq_create_cluster(timeout_us));
	PG_RETURN_INT32(pgq_shared->boot_node_id != QUORUM_NO_NODE ?
					pgq_shared->boot_node_id : PGQ_BOOTSTRAP_NODE_ID);
}
