/*
 * keyless_tables.c
 *	  Tables without a key, and with columns of types that PostgreSQL cannot compare, such as json.
 *
 * Replication finds a row there by all of its columns, and ends at a type without an operator for
 * that.  For the worker that follows the other cluster two values of such a type are the same if
 * their bytes are.  This holds for types whose text, as it is sent, makes the same bytes again: so
 * not for xml, nor for what consists of other types.
 *
 * Lets a table without a key become unlogged while another cluster follows.
 *
 * Two publications note how the rows of such a table were known before they were replicated
 * (src/bin/upgrade/replica_identity.c), and PostgreSQL refuses the command for members of a publication.  The
 * rows of an unlogged table are not replicated.  So the table leaves the note, and gets back what
 * that says.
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

/* src/bin/upgrade/database_check.c has them as well. */
static const Oid types_without_equality[] = {
	JSONOID, POINTOID, LSEGOID, PATHOID, BOXOID, POLYGONOID, LINEOID, CIRCLEOID
};

static Datum
binary_equal(PG_FUNCTION_ARGS)
{
	const TypeCacheEntry *type = fcinfo->flinfo->fn_extra;

	PG_RETURN_BOOL(datum_image_eq(PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), type->typbyval,
								  type->typlen));
}

/* Before its first row a worker has read its subscription, in a transaction of its own. */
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
			.fn_addr = binary_equal,.fn_oid = types_without_equality[i],.fn_nargs = 2,.fn_strict = true,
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

void
pgq_keyless_before_set_unlogged(PgqDdlCommand *command)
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
		/* its owner has no right on them */
		pgq_ddl_run_as_superuser(psprintf("ALTER PUBLICATION %s DROP TABLE ONLY %s", identity_publications[i].publication, name));
		command->followup_sql = psprintf("ALTER TABLE ONLY %s REPLICA IDENTITY %s", name, identity_publications[i].identity);
	}
}

/* It is done.  Before that, the event trigger for new tables would take the identity away again. */
void
pgq_ddl_run_followup_sql(const PgqDdlCommand *command)
{
	if (unlikely(command->followup_sql != NULL))
		pgq_ddl_run_as_superuser(command->followup_sql);
}
