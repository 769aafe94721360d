/*
 * sync_trigger_states.c
 *	  Keep trigger states consistent between the two clusters of a major upgrade.
 *
 * Ordinary triggers do not fire on replicated rows, and have the same state in both clusters.
 * ENABLE ALWAYS and ENABLE REPLICA triggers, and event triggers, must fire only in the cluster that
 * clients write to, because their effects are replicated.  They are suspended in the other cluster,
 * and switched over at each cutover.
 *
 * A cluster records its suspended triggers as JSON in the COMMENT on the schema quorum_upgrade;
 * that comment is not replicated.  This allows enabling them again if the other cluster is lost
 * (forced_cutover.c).
 */
#include "upgrade.h"

/*
 * Subquery for the JSON list of suspended triggers.  The schema must belong to a superuser, because
 * an untrusted user could have created one with the same name.
 */
#define SUSPENDED_TRIGGERS_JSON \
"(SELECT pg_catalog.obj_description(n.oid, 'pg_namespace')::pg_catalog.json FROM pg_catalog.pg_namespace n" \
" JOIN pg_catalog.pg_roles o ON o.oid = n.nspowner WHERE n.nspname = '" UPGRADE_NAME "' AND o.rolsuper)"

/*
 * Subquery for all user triggers and event triggers.  Its columns are "relation" (table OID, or 0
 * for an event trigger), "name", "state" (as in tgenabled), and "head" and "tail", the parts of the
 * ALTER command before and after the word ENABLE or DISABLE.
 */
#define ALL_TRIGGERS \
"(SELECT t.tgrelid, t.tgname, t.tgenabled, pg_catalog.format('ALTER TABLE ONLY %s', t.tgrelid::pg_catalog.regclass)," \
"  pg_catalog.format('TRIGGER %I', t.tgname) FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_class c ON c.oid = t.tgrelid" \
"  WHERE NOT t.tgisinternal AND " IS_USER_RELATION \
" UNION ALL SELECT 0, evtname, evtenabled, pg_catalog.format('ALTER EVENT TRIGGER %I', evtname), ''" FROM_USER_EVENT_TRIGGERS \
") AS a (relation, name, state, head, tail)"

#define FROM_SINGLE_CLUSTER_TRIGGERS \
" FROM " ALL_TRIGGERS " WHERE a.state IN ('A', 'R') OR a.relation = 0 AND a.state = 'O'"

#define ENABLE_COMMAND(state) \
"pg_catalog.concat_ws(' ', a.head, 'ENABLE', CASE " state " WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, a.tail)"

/*
 * Generates an ENABLE and a DISABLE command for each enabled ALWAYS, REPLICA or event trigger.
 * These must fire only in the cluster that clients write to.
 */
static const char enable_disable_commands_sql[] =
"SELECT " ENABLE_COMMAND("a.state") ", pg_catalog.concat_ws(' ', a.head, 'DISABLE', a.tail)" FROM_SINGLE_CLUSTER_TRIGGERS;

/*
 * Generates the COMMENT that records the triggers to be suspended.  Entries that an interrupted run
 * has recorded are kept.
 */
static const char record_suspended_sql[] =
"SELECT pg_catalog.format('COMMENT ON SCHEMA " UPGRADE_NAME " IS %L', pg_catalog.jsonb_agg(one)) FROM"
" (SELECT a.relation, a.name, a.state" FROM_SINGLE_CLUSTER_TRIGGERS
"  UNION SELECT relation, name, state FROM pg_catalog.json_to_recordset(" SUSPENDED_TRIGGERS_JSON ")"
"   AS r (relation oid, name name, state \"char\")) AS one"
" HAVING pg_catalog.count(*) > 0 AND pg_catalog.to_regnamespace('" UPGRADE_NAME "') IS NOT NULL";

/*
 * Generates an ENABLE command for each recorded trigger that still exists.  The commands are built
 * from the catalogs, so the text of the comment cannot inject SQL.
 */
static const char enable_suspended_sql[] =
"SELECT " ENABLE_COMMAND("r.state") " FROM pg_catalog.json_to_recordset(" SUSPENDED_TRIGGERS_JSON ") AS r (relation oid, name name, state \"char\")"
" JOIN " ALL_TRIGGERS " USING (relation, name) WHERE r.state IN ('A', 'R', 'O')";

/*
 * Generates ENABLE commands, to be printed for the user, for triggers that we might have failed to
 * enable again.  We miss a trigger if it was renamed or created after the list of suspended
 * triggers was recorded, or if its table was locked.
 */
static const char still_disabled_sql[] =
"SELECT pg_catalog.concat_ws(' ', a.head, 'ENABLE', CASE WHEN a.relation <> 0 THEN 'ALWAYS' END, a.tail) FROM " ALL_TRIGGERS
" WHERE a.state = 'D' AND (a.relation = 0 OR a.relation IN"
"  (SELECT relation FROM pg_catalog.json_to_recordset(" SUSPENDED_TRIGGERS_JSON ") AS r (relation oid)))";

static const char clear_suspended_sql[] =
"SELECT 'COMMENT ON SCHEMA " UPGRADE_NAME " IS NULL' WHERE " SUSPENDED_TRIGGERS_JSON " IS NOT NULL";

/*
 * Query for three arrays that describe the ordinary triggers: the two parts of the ALTER command,
 * and whether the trigger is disabled.
 */
static const char ordinary_states_sql[] =
"SELECT coalesce(array_agg(a.head), '{}'), coalesce(array_agg(a.tail), '{}'), coalesce(array_agg(a.state = 'D'), '{}')"
" FROM " ALL_TRIGGERS " WHERE a.relation <> 0 AND a.state IN ('O', 'D')";

static const char sync_state_commands_sql[] =
"SELECT concat_ws(' ', a.head, CASE WHEN t.off THEN 'DISABLE' ELSE 'ENABLE' END, a.tail)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::text[]), unnest($3::bool[])) AS t (head, tail, off)"
" JOIN " ALL_TRIGGERS " USING (head, tail) WHERE a.state = CASE WHEN t.off THEN 'O' ELSE 'D' END::\"char\"";

/*
 * Enable or disable the ordinary triggers in database "to" to match those in "from".  Returns false
 * on error.
 *
 * This is needed in case an ENABLE or DISABLE TRIGGER command was not replicated.  The schema
 * comparison would not notice: it ignores trigger states, because the upgrade itself disables some
 * triggers in one of the clusters.
 */
bool
sync_trigger_states(PGconn *from, PGconn *to)
{
	return sync_by_generated_commands(from, to, ordinary_states_sql, sync_state_commands_sql);
}

/*
 * Record the database's enabled ALWAYS, REPLICA and event triggers in the schema comment.  Must be
 * called before they are suspended.  Returns false on error.
 */
bool
triggers_record_before_suspending(PGconn *conn)
{
	return sql_exec_statements_from_query(conn, record_suspended_sql, 0, NULL, conn);
}

/*
 * Enable in "to" each ALWAYS, REPLICA or event trigger that is enabled in "from".  Only for a
 * database that is not replicated.  Returns false on error.
 */
bool
triggers_enable_in_target(PGconn *from, PGconn *to)
{
	return sql_exec_statements_from_query(from, enable_disable_commands_sql, 0, NULL, to);
}

/*
 * For each ALWAYS, REPLICA or event trigger that is enabled in "from", enable it in "to" and
 * suspend it in "from".  Returns false on error.
 *
 * Each trigger is enabled first, so that an interrupted run cannot leave it disabled in both
 * clusters.
 */
bool
triggers_enable_in_target_suspend_in_source(PGconn *from, PGconn *to)
{
	PGresult   *rows = sql_get_rows(from, enable_disable_commands_sql);
	bool		done = rows != NULL &&
		(PQntuples(rows) == 0 || triggers_record_before_suspending(from));

	for (int i = 0; done && i < PQntuples(rows); i++)
		done = sql_exec(to, PQgetvalue(rows, i, 0)) &&
			sql_exec(from, PQgetvalue(rows, i, 1));
	PQclear(rows);
	return done && sql_exec_statements_from_query(to, clear_suspended_sql, 0, NULL, to);
}

/*
 * Enable the triggers that the upgrade had suspended in this database, and print those that remain
 * disabled.  Used by "upgrade --lost", when the cluster in which they were enabled is permanently
 * gone.
 *
 * Clients are waiting, so a trigger that cannot be enabled is skipped.  Returns false only if a
 * catalog query fails, the connection is lost, or we are interrupted.
 */
bool
triggers_enable_suspended(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, enable_suspended_sql);
	PGresult   *off;

	for (int i = 0; i < PQntuples(rows) && !interrupted(); i++)
		(void) sql_exec(conn, PQgetvalue(rows, i, 0));
	off = sql_get_rows(conn, still_disabled_sql);
	if (PQntuples(off) > 0)
		printf("%s: these triggers are disabled. Enable those that you have not disabled yourself:\n", PQdb(conn));
	for (int i = 0; i < PQntuples(off); i++)
		printf("  %s;\n", PQgetvalue(off, i, 0));
	PQclear(rows);
	PQclear(off);
	return rows != NULL && off != NULL && !interrupted() && PQstatus(conn) == CONNECTION_OK;
}
