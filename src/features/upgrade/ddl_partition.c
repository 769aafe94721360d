/*
 * ddl_partition.c
 *	  What a partition keeps that has left its table CONCURRENTLY: a constraint with its bounds.
 *
 * In another cluster it leaves within a transaction, where PostgreSQL makes no such constraint.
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

#include "ddl.h"

/* FINALIZE ends what was interrupted. */
static bool
is_concurrent_detach(const AlterTableCmd *command)
{
	return command->subtype == AT_DetachPartitionFinalize ||
		(command->subtype == AT_DetachPartition &&
		 ((const PartitionCmd *) command->def)->concurrent);
}

/* As DetachAddConstraintIfNeeded() has it. */
static bool
needs_partition_constraint(Relation parent, Relation partition)
{
	PartitionKey key = RelationGetPartitionKey(parent);
	Node	   *bounds = eval_const_expressions(NULL, (Node *) RelationGetPartitionQual(partition));

	return key != NULL && key->strategy != PARTITION_STRATEGY_HASH &&
		!PartConstraintImpliedByRelConstraint(partition, (List *) bounds);
}

/*
 * The command that makes it, before the partition leaves; NULL = there is none to make.  PostgreSQL
 * asks for the owner of the table only, who need not own the partition.
 */
char *
pgq_ddl_detach_constraint_sql(const Node *stmt, Oid *owner)
{
	const AlterTableStmt *alter = (const AlterTableStmt *) stmt;
	const AlterTableCmd *command;
	Relation	parent;
	Relation	partition;
	char	   *sql = NULL;

	if (!IsA(stmt, AlterTableStmt))
		return NULL;
	/* PostgreSQL takes no other one beside it. */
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
