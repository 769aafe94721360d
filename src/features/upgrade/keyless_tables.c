/*
 * keyless_tables.c
 *	  Support tables without a primary key during a major upgrade.
 *
 * Logical replication finds a row of such a table by comparing all columns, and fails on a type
 * without an equality operator, such as json.  In the upgrade's apply worker we compare values of
 * these types byte by byte.  That is correct only if a type's text form converts back to the same
 * bytes, which excludes xml and container types.
 *
 * This file also allows ALTER TABLE ... SET UNLOGGED on such a table.  Its original replica
 * identity is recorded by membership in one of two publications (see
 * src/bin/upgrade/replica_identity.c), and PostgreSQL rejects SET UNLOGGED for a published table.
 * An unlogged table is not replicated, so we remove it from the publication and restore its
 * original replica identity.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_publication.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "replication/logicalworker.h"
#include "replication/worker_internal.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#include "ddl.h"

/*
 * Types without an equality operator that we compare bytewise.  Keep in sync with
 * src/bin/upgrade/precheck_catalogs.c.
 */
static const Oid types_without_equality[] = {
	JSONOID, POINTOID, LSEGOID, PATHOID, BOXOID, POLYGONOID, LINEOID, CIRCLEOID
};

/*
 * Equality function that compares the binary images of two values.  fn_extra points to the type's
 * TypeCacheEntry.
 */
static Datum
binary_equal(PG_FUNCTION_ARGS)
{
	const TypeCacheEntry *type = fcinfo->flinfo->fn_extra;

	PG_RETURN_BOOL(datum_image_eq(PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), type->typbyval,
								  type->typlen));
}

/*
 * In the upgrade's apply worker, install binary_equal() in the type cache for the types without an
 * equality operator.  Called for every transaction event.  It acts once, when the worker commits
 * the transaction that reads its subscription, which precedes the first row.
 */
void
pgq_keyless_install_binary_equality(XactEvent event)
{
	static bool done = false;

	if (likely(MyBackendType != B_BG_WORKER) || done || event != XACT_EVENT_PRE_COMMIT ||
		!IsLogicalWorker() || MySubscription == NULL ||
		strcmp(MySubscription->name, PGQ_COMMANDS_SCHEMA) != 0)
		return;
	done = true;
	for (size_t i = 0; i < lengthof(types_without_equality); i++)
	{
		TypeCacheEntry *type = lookup_type_cache(types_without_equality[i], TYPECACHE_EQ_OPR_FINFO);

		if (!OidIsValid(type->eq_opr_finfo.fn_oid))
			type->eq_opr_finfo = (FmgrInfo)
		{
			.fn_addr = binary_equal,.fn_oid = types_without_equality[i],.fn_nargs =
				2,.fn_strict = true,
				.fn_extra = type,.fn_mcxt = CacheMemoryContext
		};
	}
}

static const struct
{
	const char *publication;
	const char *identity;
}			identity_publications[] = {
	{PGQ_COMMANDS_SCHEMA "_was_default", "DEFAULT"},
	{PGQ_COMMANDS_SCHEMA "_was_nothing", "NOTHING"},
};

static bool
is_set_unlogged_command(const Node *stmt)
{
	ListCell   *cell;

	if (!IsA(stmt, AlterTableStmt) || ((const AlterTableStmt *) stmt)->objtype != OBJECT_TABLE)
		return false;
	foreach(cell, ((const AlterTableStmt *) stmt)->cmds)
	{
		if (lfirst_node(AlterTableCmd, cell)->subtype == AT_SetUnLogged)
			return true;
	}
	return false;
}

static bool
user_owns_relation(Oid relation)
{
	HeapTuple	row = SearchSysCache1(RELOID, ObjectIdGetDatum(relation));
	bool		may = HeapTupleIsValid(row) &&
		has_privs_of_role(GetUserId(), ((Form_pg_class) GETSTRUCT(row))->relowner);

	if (HeapTupleIsValid(row))
		ReleaseSysCache(row);
	return may;
}

/*
 * Prepare for ALTER TABLE ... SET UNLOGGED during a major upgrade.  Called from the ProcessUtility
 * hook for every command.
 *
 * If the upgrade changed the table's replica identity, it recorded the original one by adding the
 * table to a special publication.  PostgreSQL rejects SET UNLOGGED for a published table, so we
 * remove the table from that publication, and set command->followup_sql to restore the original
 * identity.
 */
void
pgq_keyless_unpublish_before_set_unlogged(PgqDdlCommand *command)
{
	const Node *stmt = command->stmt->utilityStmt;
	Oid			relation;
	char	   *name;

	if (likely(!is_set_unlogged_command(stmt)) || XactReadOnly)
		return;
	relation = RangeVarGetRelid(((const AlterTableStmt *) stmt)->relation, NoLock, true);
	if (!OidIsValid(relation) || !user_owns_relation(relation))
		return;
	name = quote_qualified_identifier(get_namespace_name(get_rel_namespace(relation)),
									  get_rel_name(relation));
	for (size_t i = 0; i < lengthof(identity_publications); i++)
	{
		Oid			publication = GetSysCacheOid1(PUBLICATIONNAME, Anum_pg_publication_oid,
											 CStringGetDatum(identity_publications[i].publication));

		if (!SearchSysCacheExists2(PUBLICATIONRELMAP, ObjectIdGetDatum(relation),
								   ObjectIdGetDatum(publication)))
			continue;
		/*
		 * Run this as a superuser, because the table's owner has no privileges on the publication.
		 */
		pgq_ddl_run_utility_as_superuser(psprintf("ALTER PUBLICATION %s DROP TABLE ONLY %s", identity_publications[i].publication, name));
		command->followup_sql = psprintf("ALTER TABLE ONLY %s REPLICA IDENTITY %s", name, identity_publications[i].identity);
	}
}

/*
 * Execute command->followup_sql, if any, as a superuser.  Called from the ProcessUtility hook after
 * the command has succeeded.
 *
 * For SET UNLOGGED, this SQL restores the table's original replica identity.  It cannot run before
 * the command: while the table is still logged, the upgrade's event trigger would change the
 * identity again.
 */
void
pgq_ddl_run_followup_sql(const PgqDdlCommand *command)
{
	if (unlikely(command->followup_sql != NULL))
		pgq_ddl_run_utility_as_superuser(command->followup_sql);
}
