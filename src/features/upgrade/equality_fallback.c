/*
 * equality_fallback.c
 *	  Tables without a key, and with columns of types that PostgreSQL cannot compare, such as json.
 *
 * Replication finds a row there by all of its columns, and ends at a type without an operator for
 * that.  For the worker that follows the other cluster two values of such a type are the same if
 * their bytes are.  This holds for types whose text, as it is sent, makes the same bytes again: so
 * not for xml, nor for what consists of other types.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/worker_internal.h"
#include "utils/datum.h"
#include "utils/memutils.h"
#include "utils/typcache.h"

#include "ddl.h"

/* src/bin/upgrade/database_check.c has them as well. */
static const Oid types[] = {
	JSONOID, POINTOID, LSEGOID, PATHOID, BOXOID, POLYGONOID, LINEOID, CIRCLEOID
};

static Datum
have_same_bytes(PG_FUNCTION_ARGS)
{
	const TypeCacheEntry *type = fcinfo->flinfo->fn_extra;

	PG_RETURN_BOOL(datum_image_eq(PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), type->typbyval,
								  type->typlen));
}

/* Before its first row a worker has read its subscription, in a transaction of its own. */
void
pgq_comparable_on_xact(XactEvent event)
{
	static bool done = false;

	if (likely(MyBackendType != B_BG_WORKER) || done || event != XACT_EVENT_PRE_COMMIT ||
		!IsLogicalWorker() || MySubscription == NULL ||
		strcmp(MySubscription->name, PGQ_COMMANDS_SCHEMA) != 0)
		return;
	done = true;
	for (size_t i = 0; i < lengthof(types); i++)
	{
		TypeCacheEntry *type = lookup_type_cache(types[i], TYPECACHE_EQ_OPR_FINFO);

		if (!OidIsValid(type->eq_opr_finfo.fn_oid))
			type->eq_opr_finfo = (FmgrInfo)
		{
			.fn_addr = have_same_bytes,.fn_oid = types[i],.fn_nargs = 2,.fn_strict = true,
				.fn_extra = type,.fn_mcxt = CacheMemoryContext
		};
	}
}
