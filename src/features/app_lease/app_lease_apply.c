/*
 * app_lease_apply.c
 *	  What a subscription brings of the leases and values of another cluster.
 *
 * A publication FOR ALL TABLES has their tables, and both clusters may use the same names: a row
 * that is there already would end the subscription.
 *
 * A lease there is none here, so it is not taken over, and no lease that is held here ends by it.
 * But programs may move here with the tables that are replicated, and what they wrote there has
 * their tokens.  So the row of the empty name, which no caller can use, has the largest token that
 * came, and each one that is given out here is larger (N4).
 *
 * Values come along for these programs, and follow the other cluster, until they are set here.
 *
 * A major upgrade replicates the cluster itself: there each row comes as it is.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "replication/logicalworker.h"
#include "replication/worker_internal.h"
#include "utils/fmgrprotos.h"
#include "utils/rel.h"

#include "app_lease.h"

#define UPGRADE_SUBSCRIPTION		"quorum_upgrade"	/* the subscription of "pg_quorum upgrade" */
#define REMOTE_ORIGIN_SUFFIX	" in another cluster"	/* behind the role that has set a value */

/* A row of that name is there from now on: without one the next UPDATE would not come here. */
static const char merge_token_sql[] =
"INSERT INTO quorum.lease_tokens AS l (name, token, ttl, since)"
" SELECT DISTINCT n, ($1).token, ($1).ttl, ($1).since"
" FROM pg_catalog.unnest(ARRAY[($1).name, '']) AS n"
" ON CONFLICT ON CONSTRAINT lease_tokens_pkey DO UPDATE"
" SET token = GREATEST(l.token, excluded.token), since = GREATEST(l.since, excluded.since)"
" WHERE l.name OPERATOR(pg_catalog.=) ''";

/* The row of the empty key has the largest version of those that were forgotten. */
static const char merge_value_sql[] =
"INSERT INTO quorum.config_values AS c (key, value, version, changed_at, changed_by)"
" VALUES (($1).key, ($1).value, ($1).version, ($1).changed_at,"
"  ($1).changed_by OPERATOR(pg_catalog.||) '" REMOTE_ORIGIN_SUFFIX "')"
" ON CONFLICT ON CONSTRAINT config_values_pkey DO UPDATE SET value = excluded.value,"
" version = excluded.version, changed_at = excluded.changed_at, changed_by = excluded.changed_by"
" WHERE c.version OPERATOR(pg_catalog.<) excluded.version AND (c.key OPERATOR(pg_catalog.=) ''"
"  OR c.changed_by OPERATOR(pg_catalog.~~) '%" REMOTE_ORIGIN_SUFFIX "')";

static bool
is_applying_foreign_row(void)
{
	return IsLogicalWorker() &&
		(MySubscription == NULL || strcmp(MySubscription->name, UPGRADE_SUBSCRIPTION) != 0) &&
		DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, (Datum) 0)) == 1;
}

static void
merge_replicated_row(const char *statement, Relation table, HeapTuple row)
{
	Oid			type = table->rd_rel->reltype;
	Datum		value = heap_copy_tuple_as_datum(row, RelationGetDescr(table));

	(void) SPI_connect();
	if (SPI_execute_with_args(statement, 1, &type, &value, NULL, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not take a row of another cluster");
	(void) SPI_finish();
}

/* quorum.take_replicated(), a trigger for subscriptions only (ENABLE REPLICA) */
PG_FUNCTION_INFO_V1(pgq_take_replicated);
Datum
pgq_take_replicated(PG_FUNCTION_ARGS)
{
	const TriggerData *trigger = (const TriggerData *) fcinfo->context;
	HeapTuple	row;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BEFORE(trigger->tg_event) ||
		!TRIGGER_FIRED_FOR_ROW(trigger->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("quorum.take_replicated() is for triggers of this extension only")));
	row = TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newtuple : trigger->tg_trigtuple;
	if (!is_applying_foreign_row())
		PG_RETURN_POINTER(row);
	/* what is forgotten there is still larger than what this cluster would begin with */
	if (!TRIGGER_FIRED_BY_DELETE(trigger->tg_event))
		merge_replicated_row(strcmp(RelationGetRelationName(trigger->tg_relation), "lease_tokens") == 0 ?
			 merge_token_sql : merge_value_sql, trigger->tg_relation, row);
	PG_RETURN_POINTER(NULL);
}
