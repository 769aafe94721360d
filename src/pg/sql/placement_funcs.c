/*
 * placement_funcs.c
 *	  SQL functions for zones, sites and the preferred leader.
 *
 * These functions set a member's zone, site and leader preference, and choose which loss the
 * cluster must survive.  They run in the calling backend and pass changes to the quorum worker.
 * The logic is in src/core: quorum_set_zone_site_preferred.c, quorum_zone_survival.c and
 * quorum_failback.c.
 */
#include "postgres.h"

#include "utils/builtins.h"

#include "base/guc.h"
#include "sql.h"

PG_FUNCTION_INFO_V1(pgq_set_member_zone);
PG_FUNCTION_INFO_V1(pgq_set_member_site);
PG_FUNCTION_INFO_V1(pgq_set_member_preferred);
PG_FUNCTION_INFO_V1(pgq_survive);

/*
 * Common code of quorum.set_member_zone() and quorum.set_member_site(): validate the new value and
 * submit the request on the leader.
 */
static void
set_member_zone_or_site(QuorumAdminType type, FunctionCallInfo fcinfo)
{
	QuorumAdmin request = {.type = type};
	char	   *name = pgq_text_arg(fcinfo, 0, "name");
	char	   *value = PG_ARGISNULL(1) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(1));

	if (value[0] != '\0' &&
		(!pgq_guc_is_valid_node_name(value) || strlen(value) >= QUORUM_ZONE_SIZE))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_NAME),
				 errmsg(type == QUORUM_ADMIN_SET_ZONE ? "\"%s\" is not a valid zone name" :
						"\"%s\" is not a valid site name", value),
				 errhint("A name consists of at most %d lower case letters, digits, \"_\" and \"-\".",
						 QUORUM_ZONE_SIZE - 1)));
	strlcpy(request.zone, value, sizeof(request.zone));
	pgq_ask_leader(&request, name, pgq_timeout_arg(fcinfo, 2));
}

/*
 * SQL function quorum.set_member_zone(name text, zone text, timeout interval).  Assigns a member to
 * a zone; NULL or an empty string removes its zone.
 */
Datum
pgq_set_member_zone(PG_FUNCTION_ARGS)
{
	set_member_zone_or_site(QUORUM_ADMIN_SET_ZONE, fcinfo);
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.set_member_site(name text, site text, timeout interval).  Assigns a member to
 * a site, such as a remote data center.  NULL means the main site, where the voters are.
 */
Datum
pgq_set_member_site(PG_FUNCTION_ARGS)
{
	set_member_zone_or_site(QUORUM_ADMIN_SET_SITE, fcinfo);
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.set_member_preferred(name text, preferred bool, timeout interval).  Sets
 * whether the member is preferred as the leader.
 */
Datum
pgq_set_member_preferred(PG_FUNCTION_ARGS)
{
	QuorumAdmin request = {.type = QUORUM_ADMIN_PREFER};
	char	   *name = pgq_text_arg(fcinfo, 0, "name");

	request.on = pgq_bool_arg(fcinfo, 1, "preferred");
	pgq_ask_leader(&request, name, pgq_timeout_arg(fcinfo, 2));
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.survive(what text, timeout interval).  Sets whether the cluster must survive
 * the loss of a 'zone' or only of a 'server'.
 */
Datum
pgq_survive(PG_FUNCTION_ARGS)
{
	QuorumAdmin request = {.type = QUORUM_ADMIN_SURVIVE_ZONE};
	char	   *what = pgq_text_arg(fcinfo, 0, "what");

	request.on = strcmp(what, "zone") == 0;
	if (!request.on && strcmp(what, "server") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("\"%s\" is not a valid failure domain", what),
				 errhint("Valid failure domains are \"zone\" and \"server\".")));
	pgq_ask_leader(&request, NULL, pgq_timeout_arg(fcinfo, 1));
	PG_RETURN_VOID();
}
