/*
 * ddl_roles.c
 *	  Commands of another database may know a role by the name that it had when they were given.
 *
 * Roles belong to the whole cluster, and each database has a stream of its own: one may be behind
 * the other.  So a role keeps its last name in a setting, until every stream has ended
 * (src/bin/upgrade/globals.c).  For a command that uses this name the role has it once more, which no
 * other session sees.
 */
#include "postgres.h"

#include <ctype.h>

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"

#include "ddl.h"

/*
 * A role may get a right, or another name, for a few commands only.  One that loses a right, or is
 * dropped, may have commands on their way from other databases: pg_quorum upgrade does that later.
 */
bool
pgq_ddl_is_replicated_global_command(const Node *stmt)
{
	const GrantStmt *grant = (const GrantStmt *) stmt;

	switch (nodeTag(stmt))
	{
		case T_CreateRoleStmt:
		case T_AlterRoleStmt:
			return true;
		case T_GrantRoleStmt:
			return ((const GrantRoleStmt *) stmt)->is_grant;
		case T_GrantStmt:
			return grant->is_grant && (grant->objtype == OBJECT_DATABASE ||
									   grant->objtype == OBJECT_TABLESPACE);
		case T_AlterOwnerStmt:
			return ((const AlterOwnerStmt *) stmt)->objectType == OBJECT_DATABASE;
		case T_RenameStmt:
			return ((const RenameStmt *) stmt)->renameType == OBJECT_ROLE;
		default:
			return false;
	}
}

/* A role, and the name that it had. */
typedef struct RenamedRole
{
	char	   *current_name;
	char	   *old_name;
} RenamedRole;

/*
 * Until AtEOXact_GUC(): nothing that a role has made is found by its name alone, and no event
 * trigger of users gets these rights.
 */
static int
push_secure_settings(void)
{
	int			level = NewGUCNestLevel();

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("session_replication_role", "replica", PGC_SUSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
	return level;
}

void
pgq_ddl_run_as_superuser(const char *sql)
{
	int			level = push_secure_settings();
	Oid			user;
	int			context;

	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
	SPI_connect();
	if (SPI_execute(sql, false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not run \"%s\"", sql);
	SPI_finish();
	SetUserIdAndSecContext(user, context);
	AtEOXact_GUC(true, level);
	CommandCounterIncrement();
}

static void
rename_role(const char *from, const char *to)
{
	pgq_ddl_run_as_superuser(psprintf("ALTER ROLE %s RENAME TO %s", quote_identifier(from),
								  quote_identifier(to)));
}

void
pgq_ddl_save_old_role_name(const char *role, const char *old_name)
{
	pgq_ddl_run_as_superuser(psprintf("ALTER ROLE %s SET " PGQ_OLD_ROLE_NAME_SETTING " = %s", quote_identifier(role),
								  quote_literal_cstr(old_name)));
}

static bool
is_identifier_char(char letter)
{
	return isalnum((unsigned char) letter) || letter == '_' || (letter & 0x80) != 0;
}

static bool
command_mentions_role(const char *issuer, const char *command, const char *name)
{
	if (strcmp(issuer, name) == 0)
		return true;
	for (const char *match = command; (match = strstr(match, name)) != NULL; match++)
	{
		if ((match == command || !is_identifier_char(match[-1])) && !is_identifier_char(match[strlen(name)]))
			return true;
	}
	return false;
}

/* Those that nobody has now, as far as the command uses them and not the new ones. */
List *
pgq_ddl_rename_roles_to_old_names(const char *issuer, const char *command)
{
	static const char sql[] =
		"SELECT r.rolname, n.name FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_roles r ON r.oid = s.setrole,"
		" pg_catalog.unnest(s.setconfig) AS one, pg_catalog.substr(one, pg_catalog.length('" PGQ_OLD_ROLE_NAME_SETTING "=') + 1)"
		" AS n (name) WHERE s.setdatabase = 0 AND pg_catalog.starts_with(one, '" PGQ_OLD_ROLE_NAME_SETTING "=')"
		" AND NOT EXISTS (SELECT FROM pg_catalog.pg_roles o WHERE o.rolname = n.name)";
	MemoryContext context = CurrentMemoryContext;
	int			level = push_secure_settings();
	List	   *renamed = NIL;
	ListCell   *cell;

	SPI_connect();
	if (SPI_execute(sql, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read which names roles had");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	row = SPI_tuptable->vals[i];
		const char *role = SPI_getvalue(row, SPI_tuptable->tupdesc, 1);
		const char *name = SPI_getvalue(row, SPI_tuptable->tupdesc, 2);

		if (command_mentions_role(issuer, command, name) && !command_mentions_role(issuer, command, role))
		{
			MemoryContext before = MemoryContextSwitchTo(context);
			RenamedRole   *one = palloc(sizeof(RenamedRole));

			one->current_name = pstrdup(role);
			one->old_name = pstrdup(name);
			renamed = lappend(renamed, one);
			MemoryContextSwitchTo(before);
		}
	}
	SPI_finish();
	AtEOXact_GUC(true, level);
	foreach(cell, renamed)
		rename_role(((RenamedRole *) lfirst(cell))->current_name, ((RenamedRole *) lfirst(cell))->old_name);
	return renamed;
}

void
pgq_ddl_restore_current_role_names(const List *renamed)
{
	ListCell   *cell;

	foreach(cell, renamed)
	{
		const RenamedRole *one = lfirst(cell);

		/* unless the command has dropped or renamed it */
		if (OidIsValid(get_role_oid(one->old_name, true)))
			rename_role(one->old_name, one->current_name);
	}
}
