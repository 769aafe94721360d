/*
 * placement_funcs.c
 *	  SQL functions for zones, sites and the preferred leader.
 *
 * These functions set a member's zone, site and leader preference, choose which loss the cluster
 * must survive, and report these values and the expected next leader.  They run in the calling
 * backend and pass changes to the quorum worker.  The logic is in src/core:
 * quorum_set_zone_site_preferred.c, quorum_zone_survival.c and quorum_failback.c.
 */
#include "postgres.h"

#include "utils/builtins.h"

#include "base/guc.h"
#include "sql.h"
#include "core/quorum_members.h"
#include "core/quorum_words.h"

PG_FUNCTION_INFO_V1(pgq_set_member_zone);
PG_FUNCTION_INFO_V1(pgq_set_member_site);
PG_FUNCTION_INFO_V1(pgq_set_member_preferred);
PG_FUNCTION_INFO_V1(pgq_survive);
PG_FUNCTION_INFO_V1(pgq_get_places);
PG_FUNCTION_INFO_V1(pgq_get_survival);
PG_FUNCTION_INFO_V1(pgq_get_learners);
PG_FUNCTION_INFO_V1(pgq_get_next_leader);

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

/*
 * SQL function quorum.get_places().  Returns node_id, zone, preferred, site and upstream for each
 * member.
 */
Datum
pgq_get_places(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_sql_view(view))
		return (Datum) 0;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMember *member = &view->members[i].member;
		const QuorumMemberView *upstream = quorum_view_find(view, view->members[i].source);
		PgqRow		row = {0};

		pgq_row_add_int4(&row, (int32) member->id, true);
		pgq_row_add_text(&row, member->zone);
		pgq_row_add_bool(&row, member->preferred, true);
		pgq_row_add_text(&row, member->site);
		pgq_row_add_text(&row, upstream != NULL ? upstream->member.name : NULL);
		pgq_row_emit(&row, fcinfo);
	}
	return (Datum) 0;
}

/*
 * SQL function quorum.get_learners().  Returns a row for each delayed standby and each member that
 * is still catching up: node_id, the age of a delayed standby's data, and the kind that the member
 * will have once it has caught up.
 */
Datum
pgq_get_learners(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_sql_view(view))
		return (Datum) 0;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		QuorumLag	lag = pgq_lag_of_member(view, member);
		PgqRow		row = {0};

		if (member->data_age_us == 0 && member->member.becomes == 0)
			continue;
		pgq_row_add_int4(&row, (int32) member->member.id, true);
		pgq_row_add_interval(&row, lag.time_us, member->data_age_us != 0 && lag.time_known);
		pgq_row_add_text(&row, member->member.becomes != 0 ?
						 quorum_kind_names[member->member.becomes] : NULL);
		pgq_row_emit(&row, fcinfo);
	}
	return (Datum) 0;
}

/*
 * SQL function quorum.get_survival().  Returns one row: the loss that the cluster is configured to
 * survive, and a zone whose loss would stop it now.  Both are NULL on a server that is not a
 * member.
 */
Datum
pgq_get_survival(PG_FUNCTION_ARGS)
{
	PgqRow		row = {0};
	QuorumView *view = palloc(sizeof(QuorumView));
	bool		known = pgq_sql_view(view);

	InitMaterializedSRF(fcinfo, 0);
	pgq_row_add_text(&row, !known ? NULL : view->survives_zone ? "zone" : "server");
	pgq_row_add_text(&row, known ? view->outlook.fatal_zone : NULL);
	pgq_row_emit(&row, fcinfo);
	return (Datum) 0;
}

/*
 * SQL function quorum.get_next_leader().  Returns one row: the member expected to win a failover,
 * how service would be degraded with it as leader, and whether that degradation is severe.  All are
 * NULL if no member could lead.  If the best candidate would not be elected now, because failover
 * is paused or too few voters would remain, only the name is NULL.
 */
Datum
pgq_get_next_leader(PG_FUNCTION_ARGS)
{
	PgqRow		row = {0};
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumMemberView *successor = pgq_sql_view(view) ?
		quorum_view_find(view, view->outlook.heir) : NULL;
	char		degradation[4 * QUORUM_REASON_SIZE] = "";

	if (successor != NULL)
		quorum_lacks_text(view->outlook.lacks, degradation, sizeof(degradation));
	InitMaterializedSRF(fcinfo, 0);
	pgq_row_add_text(&row, successor != NULL && view->outlook.works ?
					 successor->member.name : NULL);
	pgq_row_add_text(&row, degradation);
	pgq_row_add_bool(&row, successor != NULL && (view->outlook.lacks & QUORUM_DEGRADED_SEVERE) != 0,
					 successor != NULL);
	pgq_row_emit(&row, fcinfo);
	return (Datum) 0;
}
