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
#define RESTING \
"(SELECT pg_catalog.obj_description(n.oid, 'pg_namespace')::pg_catalog.json FROM pg_catalog.pg_namespace n" \
" JOIN pg_catalog.pg_roles o ON o.oid = n.nspowner WHERE n.nspname = '" UPGRADE_NAME "' AND o.rolsuper)"

/* Each trigger: its table or 0, name, state, and how a command about it begins and ends. */
#define ALL_TRIGGERS \
"(SELECT t.tgrelid, t.tgname, t.tgenabled, pg_catalog.format('ALTER TABLE ONLY %s', t.tgrelid::pg_catalog.regclass)," \
"  pg_catalog.format('TRIGGER %I', t.tgname) FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_class c ON c.oid = t.tgrelid" \
"  WHERE NOT t.tgisinternal AND " OF_USERS \
" UNION ALL SELECT 0, evtname, evtenabled, pg_catalog.format('ALTER EVENT TRIGGER %I', evtname), ''" OF_EVENT_TRIGGERS \
") AS a (relation, name, state, head, tail)"

#define AT_WORK \
" FROM " ALL_TRIGGERS " WHERE a.state IN ('A', 'R') OR a.relation = 0 AND a.state = 'O'"

#define WAKE(state) \
"pg_catalog.concat_ws(' ', a.head, 'ENABLE', CASE " state " WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, a.tail)"

/* Statements that wake one, and that put it to rest. */
static const char at_work[] =
"SELECT " WAKE("a.state") ", pg_catalog.concat_ws(' ', a.head, 'DISABLE', a.tail)" AT_WORK;

/* With what a run has noted that was cut short. */
static const char note[] =
"SELECT pg_catalog.format('COMMENT ON SCHEMA " UPGRADE_NAME " IS %L', pg_catalog.jsonb_agg(one)) FROM"
" (SELECT a.relation, a.name, a.state" AT_WORK
"  UNION SELECT relation, name, state FROM pg_catalog.json_to_recordset(" RESTING ")"
"   AS r (relation oid, name name, state \"char\")) AS one"
" HAVING pg_catalog.count(*) > 0 AND pg_catalog.to_regnamespace('" UPGRADE_NAME "') IS NOT NULL";

/* Those that are still there.  No text of the note gets into a statement. */
static const char resting[] =
"SELECT " WAKE("r.state") " FROM pg_catalog.json_to_recordset(" RESTING ") AS r (relation oid, name name, state \"char\")"
" JOIN " ALL_TRIGGERS " USING (relation, name) WHERE r.state IN ('A', 'R', 'O')";

/* One may have another name since, be new, or its table is locked. */
static const char still_off[] =
"SELECT pg_catalog.concat_ws(' ', a.head, 'ENABLE', CASE WHEN a.relation <> 0 THEN 'ALWAYS' END, a.tail) FROM " ALL_TRIGGERS
" WHERE a.state = 'D' AND (a.relation = 0 OR a.relation IN"
"  (SELECT relation FROM pg_catalog.json_to_recordset(" RESTING ") AS r (relation oid)))";

static const char forget[] =
"SELECT 'COMMENT ON SCHEMA " UPGRADE_NAME " IS NULL' WHERE " RESTING " IS NOT NULL";

/* How a command about each one begins and ends, and whether it is disabled. */
static const char ordinary[] =
"SELECT coalesce(array_agg(a.head), '{}'), coalesce(array_agg(a.tail), '{}'), coalesce(array_agg(a.state = 'D'), '{}')"
" FROM " ALL_TRIGGERS " WHERE a.relation <> 0 AND a.state IN ('O', 'D')";

static const char otherwise[] =
"SELECT concat_ws(' ', a.head, CASE WHEN t.off THEN 'DISABLE' ELSE 'ENABLE' END, a.tail)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::text[]), unnest($3::bool[])) AS t (head, tail, off)"
" JOIN " ALL_TRIGGERS " USING (head, tail) WHERE a.state = CASE WHEN t.off THEN 'O' ELSE 'D' END::\"char\"";

/*
 * A command that has enabled or disabled one may not have arrived, and the comparison of schemas
 * cannot tell that from a trigger that rests.
 */
bool
triggers_take(PGconn *from, PGconn *to)
{
	PGresult   *row = sql_get_rows(from, ordinary);
	const char *values[3];
	bool		done = row != NULL;

	for (int i = 0; done && i < (int) lengthof(values); i++)
		values[i] = PQgetvalue(row, 0, i);
	done = done && sql_exec_generated(to, otherwise, lengthof(values), values, to);
	PQclear(row);
	return done;
}

bool
triggers_note(PGconn *conn)
{
	return sql_exec_generated(conn, note, 0, NULL, conn);
}

/* There first, so that no run that is cut short forgets one. */
bool
triggers_move(PGconn *from, PGconn *to)
{
	PGresult   *rows = sql_get_rows(from, at_work);
	bool		done = rows != NULL &&
		(PQntuples(rows) == 0 || triggers_note(from));

	for (int i = 0; done && i < PQntuples(rows); i++)
		done = sql_exec(to, PQgetvalue(rows, i, 0)) &&
			sql_exec(from, PQgetvalue(rows, i, 1));
	PQclear(rows);
	return done && sql_exec_generated(to, forget, 0, NULL, to);
}

/* Clients wait: no trigger keeps the others from working. */
bool
triggers_wake(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, resting);
	PGresult   *off;

	for (int i = 0; i < PQntuples(rows) && !interrupted(); i++)
		(void) sql_exec(conn, PQgetvalue(rows, i, 0));
	off = sql_get_rows(conn, still_off);
	if (PQntuples(off) > 0)
		printf("%s: these triggers are off. Enable those that you have not disabled yourself:\n", PQdb(conn));
	for (int i = 0; i < PQntuples(off); i++)
		printf("  %s;\n", PQgetvalue(off, i, 0));
	PQclear(rows);
	PQclear(off);
	return rows != NULL && off != NULL && !interrupted() && PQstatus(conn) == CONNECTION_OK;
}
