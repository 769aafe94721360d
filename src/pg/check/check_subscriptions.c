/*
 * check_subscriptions.c
 *	  What quorum.check() finds out about subscriptions that no process serves.
 *
 * A server that is restored from a backup takes nothing from the publishers of its old cluster
 * (boot/restored_backup.c).  If that cluster is gone and this server leads a new one, PostgreSQL does not
 * tell that its subscriptions stand still, and publishers keep their WAL.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_subscription.h"
#include "miscadmin.h"
#include "replication/logicallauncher.h"

#include "check.h"

void
pgq_check_subscriptions(PgqFound found)
{
	Relation	catalog;
	SysScanDesc scan;
	HeapTuple	tuple;
	int			enabled = 0;

	if (max_logical_replication_workers > 0)
		return;
	catalog = table_open(SubscriptionRelationId, AccessShareLock);
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		enabled += ((Form_pg_subscription) GETSTRUCT(tuple))->subenabled;
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	if (enabled > 0)
		found("warning", "max_logical_replication_workers is 0, as after a restore. The publishers keep their WAL.",
			  psprintf("\"pg_quorum settings -D %s max_logical_replication_workers=4\" sets it on every member, and restarts them. If the old cluster still runs, end them here instead, without its slots: ALTER SUBSCRIPTION NAME DISABLE, ALTER SUBSCRIPTION NAME SET (slot_name = NONE), DROP SUBSCRIPTION NAME, in the database of each.",
					   DataDir),
			  "%d subscription%s enabled, and receive%s nothing", enabled, enabled == 1 ? " is" : "s are",
			  enabled == 1 ? "s" : "");
}
