/*
 * ddl_detach_partition.c
 *	  Replicate the constraint that DETACH PARTITION CONCURRENTLY leaves behind.
 *
 * Before PostgreSQL 19, a concurrent detach adds a CHECK constraint with the partition's bounds.
 * The apply worker must detach inside a transaction, without CONCURRENTLY, and PostgreSQL then adds
 * no constraint.  We add it explicitly so that the schemas stay equal.
 */
#include "postgres.h"

#include "access/table.h"
#include "commands/tablecmds.h"
#include "nodes/parsenodes.h"
#include "optimizer/optimizer.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"
#include "utils/rel.h"

#include "base/compat.h"
#include "ddl.h"

/*
 * Return true for DETACH PARTITION CONCURRENTLY, and for FINALIZE, which completes an interrupted
 * one.
 */
static bool
is_concurrent_detach(const AlterTableCmd *command)
{
	return command->subtype == AT_DetachPartitionFinalize ||
		(command->subtype == AT_DetachPartition &&
		 ((const PartitionCmd *) command->def)->concurrent);
}

/*
 * Return true if a concurrent detach would add a constraint to the partition.  The conditions are
 * those of PostgreSQL's DetachAddConstraintIfNeeded().
 */
static bool
needs_partition_constraint(Relation parent, Relation partition)
{
	PartitionKey key = RelationGetPartitionKey(parent);
	Node	   *bounds = eval_const_expressions(NULL, (Node *) RelationGetPartitionQual(partition));

	return key != NULL && key->strategy != PARTITION_STRATEGY_HASH &&
		!PartConstraintImpliedByRelConstraint(partition, (List *) bounds);
}

/*
 * If the statement is a DETACH PARTITION CONCURRENTLY that has added a CHECK constraint to the
 * partition on the originating server, whose version is origin_version, return an ALTER TABLE
 * command that adds the same constraint; otherwise return NULL.  Locks the table and the partition.
 *
 * The returned command must run before the detach, as the partition's owner, whose OID is stored in
 * *owner.  The role that issued the detach needs to own only the parent table, so it might lack the
 * privilege to alter the partition.
 */
char *
pgq_ddl_constraint_sql_for_concurrent_detach(const Node *stmt, int origin_version, Oid *owner)
{
	const AlterTableStmt *alter = (const AlterTableStmt *) stmt;
	const AlterTableCmd *command;
	Relation	parent;
	Relation	partition;
	char	   *sql = NULL;

	if (!IsA(stmt, AlterTableStmt) || !PGQ_DETACH_ADDS_CONSTRAINT(origin_version))
		return NULL;
	/* The grammar allows no other subcommand together with DETACH PARTITION. */
	command = linitial_node(AlterTableCmd, alter->cmds);
	if (!is_concurrent_detach(command))
		return NULL;
	parent = table_openrv(alter->relation, AccessExclusiveLock);
	partition = table_openrv(((const PartitionCmd *) command->def)->name, AccessExclusiveLock);
	if (needs_partition_constraint(parent, partition))
	{
		char	   *schema = get_namespace_name(RelationGetNamespace(partition));
		Datum		bounds = OidFunctionCall1(F_PG_GET_PARTITION_CONSTRAINTDEF,
											  ObjectIdGetDatum(RelationGetRelid(partition)));

		*owner = partition->rd_rel->relowner;
		sql = psprintf("ALTER TABLE %s ADD CHECK (%s)",
					   quote_qualified_identifier(schema, RelationGetRelationName(partition)),
					   TextDatumGetCString(bounds));
	}
	table_close(partition, NoLock);
	table_close(parent, NoLock);
	return sql;
}
