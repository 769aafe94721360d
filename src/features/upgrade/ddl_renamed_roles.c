/*
 * ddl_renamed_roles.c
 *	  Resolve renamed roles in replicated DDL.
 *
 * Roles are shared by all databases, but each database has its own replication stream.  One stream
 * may therefore rename a role while another still has commands that use the old name.  A renamed
 * role keeps its previous name in a role-level setting until all streams have ended (see
 * src/bin/upgrade/sync_global_objects.c).  For a command that uses the old name, the apply worker
 * renames the role back temporarily, within one transaction, so no other session sees it.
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

/* Return whether a statement grants or revokes a membership or a privilege on a global object. */
PgqPrivilegeChange
pgq_ddl_get_privilege_change(const Node *stmt)
{
	const GrantStmt *grant = (const GrantStmt *) stmt;

	if (IsA(stmt, GrantRoleStmt))
		return ((const GrantRoleStmt *) stmt)->is_grant ? PGQ_GRANT : PGQ_REVOCATION;
	if (IsA(stmt, GrantStmt) &&
		(grant->objtype == OBJECT_DATABASE || grant->objtype == OBJECT_TABLESPACE ||
		 grant->objtype == OBJECT_PARAMETER_ACL))
		return grant->is_grant ? PGQ_GRANT : PGQ_REVOCATION;
	return IsA(stmt, DropRoleStmt) ? PGQ_REVOCATION : PGQ_NO_PRIVILEGE_CHANGE;
}

/*
 * Return true for the commands on global objects that we replicate during a major upgrade:
 * changes of roles, of privileges and of a database's owner.  They must be replicated in order,
 * because later DDL may depend on them, even on a privilege that is granted only briefly.
 */
bool
pgq_ddl_is_replicated_global_command(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CreateRoleStmt:
		case T_AlterRoleStmt:
			return true;
		case T_AlterOwnerStmt:
			return ((const AlterOwnerStmt *) stmt)->objectType == OBJECT_DATABASE;
		case T_RenameStmt:
			return ((const RenameStmt *) stmt)->renameType == OBJECT_ROLE;
		default:
			return pgq_ddl_get_privilege_change(stmt) != PGQ_NO_PRIVILEGE_CHANGE;
	}
}

/* A role that temporarily has its previous name. */
typedef struct RenamedRole
{
	char	   *current_name;
	char	   *old_name;
} RenamedRole;

/*
 * Restrict search_path to the system catalogs and disable user event triggers, so that no
 * user-defined code runs with our privileges.  Returns the GUC nest level to pass to
 * AtEOXact_GUC().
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

/*
 * Execute a utility command as the bootstrap superuser, with a secure search_path and without
 * firing user event triggers.  Raises an error on failure.
 */
void
pgq_ddl_run_utility_as_superuser(const char *sql)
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
	pgq_ddl_run_utility_as_superuser(psprintf("ALTER ROLE %s RENAME TO %s", quote_identifier(from),
											  quote_identifier(to)));
}

/*
 * Store the previous name of a renamed role in its role-level setting PGQ_OLD_ROLE_NAME_SETTING.
 */
void
pgq_ddl_save_old_role_name(const char *role, const char *old_name)
{
	pgq_ddl_run_utility_as_superuser(psprintf("ALTER ROLE %s SET " PGQ_OLD_ROLE_NAME_SETTING " = %s",
											  quote_identifier(role),
											  quote_literal_cstr(old_name)));
}

static bool
is_identifier_char(char letter)
{
	return isalnum((unsigned char) letter) || letter == '_' || (letter & 0x80) != 0;
}

/*
 * Return true if "name" is the role that issued the command, or occurs as a whole word in the
 * command's text.
 */
static bool
command_mentions_role(const char *issuer, const char *command, const char *name)
{
	if (strcmp(issuer, name) == 0)
		return true;
	for (const char *match = command; (match = strstr(match, name)) != NULL; match++)
	{
		if ((match == command || !is_identifier_char(match[-1])) &&
			!is_identifier_char(match[strlen(name)]))
			return true;
	}
	return false;
}

/*
 * Temporarily rename roles back to their previous names, so that a replicated command that was
 * issued before the rename still works.
 *
 * A role is renamed if no other role has its old name, and the old name occurs in "command" or
 * equals "issuer" while the new name does not.  Returns a list of RenamedRole that must be passed
 * to pgq_ddl_restore_current_role_names() in the same transaction.
 */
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
		elog(ERROR, "could not read the former names of renamed roles");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	row = SPI_tuptable->vals[i];
		const char *role = SPI_getvalue(row, SPI_tuptable->tupdesc, 1);
		const char *name = SPI_getvalue(row, SPI_tuptable->tupdesc, 2);

		if (command_mentions_role(issuer, command, name) &&
			!command_mentions_role(issuer, command, role))
		{
			MemoryContext before = MemoryContextSwitchTo(context);
			RenamedRole *one = palloc(sizeof(RenamedRole));

			one->current_name = pstrdup(role);
			one->old_name = pstrdup(name);
			renamed = lappend(renamed, one);
			MemoryContextSwitchTo(before);
		}
	}
	SPI_finish();
	AtEOXact_GUC(true, level);
	foreach(cell, renamed)
		rename_role(((RenamedRole *) lfirst(cell))->current_name,
					((RenamedRole *) lfirst(cell))->old_name);
	return renamed;
}

/*
 * Undo pgq_ddl_rename_roles_to_old_names() after the command has run.
 */
void
pgq_ddl_restore_current_role_names(const List *renamed)
{
	ListCell   *cell;

	foreach(cell, renamed)
	{
		const RenamedRole *one = lfirst(cell);

		/* Skip a role that the command itself dropped or renamed. */
		if (OidIsValid(get_role_oid(one->old_name, true)))
			rename_role(one->old_name, one->current_name);
	}
}
