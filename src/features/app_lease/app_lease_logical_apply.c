/*
 * app_lease_logical_apply.c
 *	  Handle lease and quorum.config rows that arrive by logical replication.
 *
 * A publication FOR ALL TABLES includes the extension's tables.  Both clusters may use the same
 * names, and a duplicate key would stop the subscription.  A replica trigger, which runs in the
 * logical replication worker, therefore merges such rows instead.
 *
 * A lease in the other cluster is not valid here, and does not affect local leases.  But
 * applications may migrate here together with data that contains their fencing tokens.  We
 * therefore store the largest replicated token in the row with the empty name, which callers cannot
 * use, and grant only larger tokens (rule N4).
 *
 * Values in quorum.config are copied for those applications, and follow the other cluster until
 * they are set locally.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "replication/logicalworker.h"
#include "utils/fmgrprotos.h"
#include "utils/rel.h"

#define REMOTE_ORIGIN_SUFFIX	" in another cluster"	/* appended to changed_by to mark a
														 * replicated value */

/*
 * Statement that merges a lease row replicated from another cluster, passed as $1.
 *
 * The row with the empty name stores the largest replicated token, so we raise that token.  We also
 * insert a row without a holder under the lease's own name.  If no such row existed, the apply
 * worker would skip later UPDATEs of the lease without firing our trigger.
 */
static const char merge_token_sql[] =
"INSERT INTO quorum.lease_tokens AS l (name, token, ttl, since)"
" SELECT DISTINCT n, ($1).token, ($1).ttl, ($1).since"
" FROM pg_catalog.unnest(ARRAY[($1).name, '']) AS n"
" ON CONFLICT ON CONSTRAINT lease_tokens_pkey DO UPDATE"
" SET token = GREATEST(l.token, excluded.token), since = GREATEST(l.since, excluded.since)"
" WHERE l.name OPERATOR(pg_catalog.=) ''";

/*
 * Statement that merges a quorum.config row replicated from another cluster, passed as $1.
 *
 * An existing local row is overwritten only if it has a lower version and was itself replicated
 * rather than set locally.  The special row with the empty key, which stores the largest version
 * among deleted keys, is overwritten whenever it has a lower version.
 */
static const char merge_value_sql[] =
"INSERT INTO quorum.config_values AS c (key, value, version, changed_at, changed_by)"
" VALUES (($1).key, ($1).value, ($1).version, ($1).changed_at,"
"  ($1).changed_by OPERATOR(pg_catalog.||) '" REMOTE_ORIGIN_SUFFIX "')"
" ON CONFLICT ON CONSTRAINT config_values_pkey DO UPDATE SET value = excluded.value,"
" version = excluded.version, changed_at = excluded.changed_at, changed_by = excluded.changed_by"
" WHERE c.version OPERATOR(pg_catalog.<) excluded.version AND (c.key OPERATOR(pg_catalog.=) ''"
"  OR c.changed_by OPERATOR(pg_catalog.~~) '%" REMOTE_ORIGIN_SUFFIX "')";

/*
 * Return true if the trigger was fired for a row that a subscription replicates from another
 * cluster.  Returns false for the nested trigger calls caused by our own merge statements.
 */
static bool
is_applying_foreign_row(void)
{
	return IsLogicalWorker() &&
		DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, (Datum) 0)) == 1;
}

/* Execute a merge statement through SPI, passing the replicated row as $1. */
static void
merge_replicated_row(const char *statement, Relation table, HeapTuple row)
{
	Oid			type = table->rd_rel->reltype;
	Datum		value = heap_copy_tuple_as_datum(row, RelationGetDescr(table));

	(void) SPI_connect();
	if (SPI_execute_with_args(statement, 1, &type, &value, NULL, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not apply a row replicated from another cluster");
	(void) SPI_finish();
}

PG_FUNCTION_INFO_V1(pgq_take_replicated);
/*
 * Trigger function quorum.take_replicated(), a BEFORE ROW replica trigger on quorum.lease_tokens
 * and quorum.config_values.  Merges a row from another cluster, and returns NULL to suppress the
 * original change.  All other changes pass through.
 */
Datum
pgq_take_replicated(PG_FUNCTION_ARGS)
{
	const TriggerData *trigger = (const TriggerData *) fcinfo->context;
	HeapTuple	row;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BEFORE(trigger->tg_event) ||
		!TRIGGER_FIRED_FOR_ROW(trigger->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("quorum.take_replicated() can only be called by triggers of the pg_quorum extension")));
	row = TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newtuple : trigger->tg_trigtuple;
	if (!is_applying_foreign_row())
		PG_RETURN_POINTER(row);

	/*
	 * Ignore replicated deletions.  Applications may still remember the token or version of the
	 * deleted row, so we keep the row to make this cluster continue with larger numbers.
	 */
	if (!TRIGGER_FIRED_BY_DELETE(trigger->tg_event))
		merge_replicated_row(strcmp(RelationGetRelationName(trigger->tg_relation), "lease_tokens") == 0 ?
							 merge_token_sql : merge_value_sql, trigger->tg_relation, row);
	PG_RETURN_POINTER(NULL);
}
