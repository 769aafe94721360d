/*
 * triggers.c
 *	  Which triggers are enabled in each of two clusters.
 *
 * Ordinary ones are alike in both.  Those that work on replicated rows, and event triggers, work in
 * one cluster at a time: they have done so in the cluster that clients write to.  A cluster whose
 * triggers are at rest has a note of them, in case the other one is lost (forced_cutover.c): the comment on a
 * schema, which belongs to one cluster.
 */
#include "prepare.h"

/* A schema of that name may also be that of a stranger. */
#define SUSPENDED_TRIGGERS_JSON \
"(SELECT pg_catalog.obj_description(n.oid, 'pg_namespace')::pg_catalog.json FROM pg_catalog.pg_namespace n" \
" JOIN pg_catalog.pg_roles o ON o.oid = n.nspowner WHERE n.nspname = '" UPGRADE_NAME "' AND o.rolsuper)"

/* Each trigger: its table or 0, name, state, and how a command about it begins and ends. */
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

/* Statements that wake one, and that put it to rest. */
static const char enable_disable_commands_sql[] =
"SELECT " ENABLE_COMMAND("a.state") ", pg_catalog.concat_ws(' ', a.head, 'DISABLE', a.tail)" FROM_SINGLE_CLUSTER_TRIGGERS;

/* With what a run has noted that was cut short. */
static const char record_suspended_sql[] =
"SELECT pg_catalog.format('COMMENT ON SCHEMA " UPGRADE_NAME " IS %L', pg_catalog.jsonb_agg(one)) FROM"
" (SELECT a.relation, a.name, a.state" FROM_SINGLE_CLUSTER_TRIGGERS
"  UNION SELECT relation, name, state FROM pg_catalog.json_to_recordset(" SUSPENDED_TRIGGERS_JSON ")"
"   AS r (relation oid, name name, state \"char\")) AS one"
" HAVING pg_catalog.count(*) > 0 AND pg_catalog.to_regnamespace('" UPGRADE_NAME "') IS NOT NULL";

/* Those that are still there.  No text of the note gets into a statement. */
static const char enable_suspended_sql[] =
"SELECT " ENABLE_COMMAND("r.state") " FROM pg_catalog.json_to_recordset(" SUSPENDED_TRIGGERS_JSON ") AS r (relation oid, name name, state \"char\")"
" JOIN " ALL_TRIGGERS " USING (relation, name) WHERE r.state IN ('A', 'R', 'O')";

/* One may have another name since, be new, or its table is locked. */
static const char still_disabled_sql[] =
"SELECT pg_catalog.concat_ws(' ', a.head, 'ENABLE', CASE WHEN a.relation <> 0 THEN 'ALWAYS' END, a.tail) FROM " ALL_TRIGGERS
" WHERE a.state = 'D' AND (a.relation = 0 OR a.relation IN"
"  (SELECT relation FROM pg_catalog.json_to_recordset(" SUSPENDED_TRIGGERS_JSON ") AS r (relation oid)))";

static const char clear_suspended_sql[] =
"SELECT 'COMMENT ON SCHEMA " UPGRADE_NAME " IS NULL' WHERE " SUSPENDED_TRIGGERS_JSON " IS NOT NULL";

/* How a command about each one begins and ends, and whether it is disabled. */
static const char ordinary_states_sql[] =
"SELECT coalesce(array_agg(a.head), '{}'), coalesce(array_agg(a.tail), '{}'), coalesce(array_agg(a.state = 'D'), '{}')"
" FROM " ALL_TRIGGERS " WHERE a.relation <> 0 AND a.state IN ('O', 'D')";

static const char sync_state_commands_sql[] =
"SELECT concat_ws(' ', a.head, CASE WHEN t.off THEN 'DISABLE' ELSE 'ENABLE' END, a.tail)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::text[]), unnest($3::bool[])) AS t (head, tail, off)"
" JOIN " ALL_TRIGGERS " USING (head, tail) WHERE a.state = CASE WHEN t.off THEN 'O' ELSE 'D' END::\"char\"";

/*
 * A command that has enabled or disabled one may not have arrived, and the comparison of schemas
 * cannot tell that from a trigger that rests.
 */
bool
sync_trigger_states(PGconn *from, PGconn *to)
{
	PGresult   *row = sql_get_rows(from, ordinary_states_sql);
	const char *values[3];
	bool		done = row != NULL;

	for (int i = 0; done && i < (int) lengthof(values); i++)
		values[i] = PQgetvalue(row, 0, i);
	done = done && sql_exec_generated(to, sync_state_commands_sql, lengthof(values), values, to);
	PQclear(row);
	return done;
}

bool
triggers_record_suspended(PGconn *conn)
{
	return sql_exec_generated(conn, record_suspended_sql, 0, NULL, conn);
}

/* There first, so that no run that is cut short forgets one. */
bool
triggers_transfer_enabled(PGconn *from, PGconn *to)
{
	PGresult   *rows = sql_get_rows(from, enable_disable_commands_sql);
	bool		done = rows != NULL &&
		(PQntuples(rows) == 0 || triggers_record_suspended(from));

	for (int i = 0; done && i < PQntuples(rows); i++)
		done = sql_exec(to, PQgetvalue(rows, i, 0)) &&
			sql_exec(from, PQgetvalue(rows, i, 1));
	PQclear(rows);
	return done && sql_exec_generated(to, clear_suspended_sql, 0, NULL, to);
}

/* Clients wait: no trigger keeps the others from working. */
bool
triggers_enable_suspended(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, enable_suspended_sql);
	PGresult   *off;

	for (int i = 0; i < PQntuples(rows) && !interrupted(); i++)
		(void) sql_exec(conn, PQgetvalue(rows, i, 0));
	off = sql_get_rows(conn, still_disabled_sql);
	if (PQntuples(off) > 0)
		printf("%s: these triggers are off. Enable those that you have not disabled yourself:\n", PQdb(conn));
	for (int i = 0; i < PQntuples(off); i++)
		printf("  %s;\n", PQgetvalue(off, i, 0));
	PQclear(rows);
	PQclear(off);
	return rows != NULL && off != NULL && !interrupted() && PQstatus(conn) == CONNECTION_OK;
}
