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
pgq_is_of_cluster(const Node *stmt)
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
typedef struct Borrowed
{
	char	   *role;
	char	   *name;
} Borrowed;

/*
 * Until AtEOXact_GUC(): nothing that a role has made is found by its name alone, and no event
 * trigger of users gets these rights.
 */
static int
find_only_catalogs(void)
{
	int			level = NewGUCNestLevel();

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("session_replication_role", "replica", PGC_SUSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
	return level;
}

void
pgq_run_as_superuser(const char *sql)
{
	int			level = find_only_catalogs();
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
	pgq_run_as_superuser(psprintf("ALTER ROLE %s RENAME TO %s", quote_identifier(from),
								  quote_identifier(to)));
}

void
pgq_note_role_name(const char *role, const char *name)
{
	pgq_run_as_superuser(psprintf("ALTER ROLE %s SET " PGQ_ROLE_NAME " = %s", quote_identifier(role),
								  quote_literal_cstr(name)));
}

static bool
is_in_word(char letter)
{
	return isalnum((unsigned char) letter) || letter == '_' || (letter & 0x80) != 0;
}

static bool
uses(const char *giver, const char *command, const char *name)
{
	if (strcmp(giver, name) == 0)
		return true;
	for (const char *place = command; (place = strstr(place, name)) != NULL; place++)
	{
		if ((place == command || !is_in_word(place[-1])) && !is_in_word(place[strlen(name)]))
			return true;
	}
	return false;
}

/* Those that nobody has now, as far as the command uses them and not the new ones. */
List *
pgq_borrow_role_names(const char *giver, const char *command)
{
	static const char question[] =
		"SELECT r.rolname, n.name FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_roles r ON r.oid = s.setrole,"
		" pg_catalog.unnest(s.setconfig) AS one, pg_catalog.substr(one, pg_catalog.length('" PGQ_ROLE_NAME "=') + 1)"
		" AS n (name) WHERE s.setdatabase = 0 AND pg_catalog.starts_with(one, '" PGQ_ROLE_NAME "=')"
		" AND NOT EXISTS (SELECT FROM pg_catalog.pg_roles o WHERE o.rolname = n.name)";
	MemoryContext context = CurrentMemoryContext;
	int			level = find_only_catalogs();
	List	   *borrowed = NIL;
	ListCell   *cell;

	SPI_connect();
	if (SPI_execute(question, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read which names roles had");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	row = SPI_tuptable->vals[i];
		const char *role = SPI_getvalue(row, SPI_tuptable->tupdesc, 1);
		const char *name = SPI_getvalue(row, SPI_tuptable->tupdesc, 2);

		if (uses(giver, command, name) && !uses(giver, command, role))
		{
			MemoryContext before = MemoryContextSwitchTo(context);
			Borrowed   *one = palloc(sizeof(Borrowed));

			one->role = pstrdup(role);
			one->name = pstrdup(name);
			borrowed = lappend(borrowed, one);
			MemoryContextSwitchTo(before);
		}
	}
	SPI_finish();
	AtEOXact_GUC(true, level);
	foreach(cell, borrowed)
		rename_role(((Borrowed *) lfirst(cell))->role, ((Borrowed *) lfirst(cell))->name);
	return borrowed;
}

void
pgq_return_role_names(const List *borrowed)
{
	ListCell   *cell;

	foreach(cell, borrowed)
	{
		const Borrowed *one = lfirst(cell);

		/* unless the command has dropped or renamed it */
		if (OidIsValid(get_role_oid(one->name, true)))
			rename_role(one->name, one->role);
	}
}
