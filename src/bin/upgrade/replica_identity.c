/*
 * replica_identity.c
 *	  Set REPLICA IDENTITY FULL on tables without a key for the duration of a major upgrade.
 *
 * UPDATE and DELETE fail on a published table that has no replica identity.  We set FULL on the
 * existing tables, and an event trigger does so for tables created later, in both clusters.
 *
 * To restore the original identity later, each changed table is added, in the same transaction, to
 * a publication that publishes nothing.  This record is in the database itself, so it survives a
 * failover and the loss of this host.
 */
#include "upgrade.h"

#define LOCK_ATTEMPTS		15	/* each waits up to 2 s (lock_timeout), then pauses */

/*
 * For each value that pg_class.relreplident can have had before we set FULL: the publication that
 * serves as the list of those tables, and the keyword that restores the value.
 */
static const struct
{
	char		identity;
	const char *name;
	const char *sql;
}			original_identities[] = {
	{'d', UPGRADE_NAME "_was_default", "DEFAULT"},
	{'n', UPGRADE_NAME "_was_nothing", "NOTHING"},
};

/*
 * Execute two statements in one transaction, retrying after a lock timeout or deadlock.  "table" is
 * used only in the error message.
 */
static bool
run_transaction_with_lock_retry(PGconn *conn, const char *first, const char *second,
								const char *table)
{
	const char *const statements[] = {"BEGIN", first, second, "COMMIT"};

	for (int i = 0; i < LOCK_ATTEMPTS && !interrupted(); i++)
	{
		PGresult   *result = NULL;

		for (size_t s = 0; s < lengthof(statements); s++)
		{
			PQclear(result);
			result = query(conn, statements[s], 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);
			if (PQresultStatus(result) != PGRES_COMMAND_OK)
				break;
		}
		if (PQresultStatus(result) == PGRES_COMMAND_OK)
		{
			PQclear(result);
			return true;
		}
		if (!has_sqlstate(result, "55P03") && !has_sqlstate(result, "40P01"))
			i = LOCK_ATTEMPTS;
		if (i >= LOCK_ATTEMPTS - 1 && result != NULL)
			report_sql_error(result);
		PQclear(result);
		if (!sql_exec(conn, "ROLLBACK"))
			return false;
		pg_usleep(500 * 1000);
	}
	pg_log_error("the replica identity of table %s in database \"%s\" could not be changed", table,
				 PQdb(conn));
	pg_log_error_detail("An upgrade temporarily sets REPLICA IDENTITY FULL on tables without a key, so "
						"that UPDATE and DELETE can be replicated.");
	pg_log_error_hint("If the error above concerns a lock, run the command again when "
					  "no long transaction uses the table.");
	return false;
}

/*
 * Create the schema quorum_upgrade, the publications that list the tables whose replica identity we
 * change, and the event trigger that sets REPLICA IDENTITY FULL on new tables without a key.  Does
 * nothing if the trigger exists.
 *
 * We use a separate schema, because the owner of an existing one could replace our functions.
 *
 * Our trigger function is SECURITY DEFINER and executes DDL.  Users' event triggers must not fire
 * for that DDL: they would run as superuser, with access to the calling session's temporary tables.
 * Before PostgreSQL 17, ENABLE ALWAYS event triggers cannot be suppressed.  If one exists, our
 * function executes no DDL, and only warns that the table needs a replica identity.
 */
static bool
install_identity_event_trigger(PGconn *conn)
{
	const char *const statements[] = {
		"BEGIN",
		"CREATE SCHEMA " UPGRADE_NAME,
		/* revoke any access granted by default privileges */
		"DO $$ DECLARE one text; BEGIN FOR one IN SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END"
		" FROM pg_namespace, aclexplode(nspacl) WHERE nspname = '" UPGRADE_NAME "' AND grantee <> nspowner LOOP"
		" EXECUTE 'REVOKE ALL ON SCHEMA " UPGRADE_NAME " FROM ' || one; END LOOP; END $$",
		"CREATE PUBLICATION " UPGRADE_NAME "_was_default WITH (publish = '')",
		"CREATE PUBLICATION " UPGRADE_NAME "_was_nothing WITH (publish = '')",
		"CREATE FUNCTION " UPGRADE_NAME ".give_identity() RETURNS event_trigger LANGUAGE plpgsql"
		" SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET session_replication_role = replica"
		" AS $$ DECLARE t regclass; others bool := coalesce(current_setting('event_triggers', true), 'on') <> 'off' AND EXISTS"
		" (SELECT FROM pg_event_trigger WHERE evtenabled = 'A' AND NOT starts_with(evtname, '" UPGRADE_NAME "')"
		"  AND evtevent LIKE 'ddl%' AND (evttags IS NULL OR evttags && '{ALTER TABLE,ALTER PUBLICATION}')); BEGIN"
		/* after DROP INDEX, check all tables: the index may have been a replica identity */
		" FOR t IN SELECT k.oid::regclass FROM (" KEYLESS_TABLES_SQL ") k WHERE tg_tag = 'DROP INDEX' UNION"
		"  SELECT k.oid::regclass FROM (" KEYLESS_TABLES_SQL ") k WHERE k.oid IN"
		"  (SELECT d.objid FROM pg_event_trigger_ddl_commands() d WHERE d.classid = 'pg_class'::regclass) LOOP"
		" IF others THEN RAISE WARNING 'rows of table % cannot be updated or deleted during the upgrade', t"
		"  USING HINT = format('Run: ALTER TABLE %s REPLICA IDENTITY FULL', t); CONTINUE; END IF;"
		" IF NOT EXISTS (SELECT FROM pg_publication_tables WHERE pubname LIKE '" UPGRADE_NAME "_was_%'"
		"  AND format('%I.%I', schemaname, tablename)::regclass = t) THEN"
		"  EXECUTE format('ALTER PUBLICATION " UPGRADE_NAME "_was_default ADD TABLE ONLY %s', t); END IF;"
		" EXECUTE format('ALTER TABLE ONLY %s REPLICA IDENTITY FULL', t);"
		" END LOOP;"
		/* an error here must not abort the user's command */
		" EXCEPTION WHEN OTHERS THEN RAISE WARNING 'pg_quorum upgrade: %', SQLERRM; END $$",
		"DO $$ BEGIN IF current_setting('event_triggers', true) IS NOT NULL THEN"
		" ALTER FUNCTION " UPGRADE_NAME ".give_identity() SET event_triggers = off; END IF; END $$",
		"CREATE FUNCTION " UPGRADE_NAME ".skip() RETURNS trigger LANGUAGE plpgsql"
		" AS 'BEGIN RETURN NULL; END'",
		"CREATE EVENT TRIGGER " UPGRADE_NAME " ON ddl_command_end"
		" WHEN TAG IN ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'ALTER TABLE', 'CREATE SCHEMA', 'DROP INDEX')"
		" EXECUTE FUNCTION " UPGRADE_NAME ".give_identity()",
		"ALTER EVENT TRIGGER " UPGRADE_NAME " ENABLE ALWAYS",
		"COMMIT"
	};

	if (sql_get_value(conn, "SELECT 1 FROM pg_catalog.pg_event_trigger WHERE evtname = '" UPGRADE_NAME
					  "'") != NULL)
		return true;
	return sql_exec_list(conn, statements, lengthof(statements));
}

/*
 * Set REPLICA IDENTITY FULL on all tables without a key in the session's database, and install the
 * event trigger for future tables.  Tables changed by an earlier run are skipped.  Returns false on
 * failure.
 */
bool
replica_identity_enforce_full_if_keyless(PGconn *conn)
{
	PGresult   *rows = !install_identity_event_trigger(conn) ? NULL :
		sql_get_rows(conn, "SELECT c.oid::pg_catalog.regclass, c.relreplident"
									" FROM pg_catalog.pg_class c JOIN (" KEYLESS_TABLES_SQL ") k ON k.oid = c.oid");
	bool		done = rows != NULL;

	for (int i = 0; done && i < PQntuples(rows); i++)
	{
		const char *table = PQgetvalue(rows, i, 0);
		const char *publication =
			original_identities[PQgetvalue(rows, i, 1)[0] == original_identities[1].identity ? 1 :
								0].name;

		done = run_transaction_with_lock_retry(conn, psprintf("ALTER PUBLICATION %s ADD TABLE ONLY %s", publication, table),
														psprintf("ALTER TABLE ONLY %s REPLICA IDENTITY FULL", table), table);
	}
	if (done && PQntuples(rows) > 0)
		printf("%s: set REPLICA IDENTITY FULL for %d tables without a primary key\n", PQdb(conn), PQntuples(rows));
	PQclear(rows);
	return done;
}

/*
 * Restore the original replica identities in the session's database, and drop the event trigger,
 * the schema quorum_upgrade and the bookkeeping publications.  Returns false on failure.
 */
bool
replica_identity_restore_and_drop_schema(PGconn *conn)
{
	if (!sql_exec(conn, "DROP EVENT TRIGGER IF EXISTS " UPGRADE_NAME) ||
		!sql_exec(conn, "DROP FUNCTION IF EXISTS " UPGRADE_NAME ".give_identity(), "
				  UPGRADE_NAME ".skip() CASCADE") ||
		!sql_exec(conn, "DROP SCHEMA IF EXISTS " UPGRADE_NAME))
		return false;
	for (size_t n = 0; n < lengthof(original_identities); n++)
	{
		PGresult   *rows = sql_get_rows(conn, psprintf("SELECT r.prrelid::pg_catalog.regclass, c.relreplident"
													   " FROM pg_catalog.pg_publication_rel r"
													   " JOIN pg_catalog.pg_publication p ON p.oid = r.prpubid"
													   " JOIN pg_catalog.pg_class c ON c.oid = r.prrelid"
													   " WHERE p.pubname = '%s'", original_identities[n].name));
		bool		done = rows != NULL;

		for (int i = 0; done && i < PQntuples(rows); i++)
		{
			const char *table = PQgetvalue(rows, i, 0);

			/* keep the identity if the owner has changed it from FULL in the meantime */
			done = run_transaction_with_lock_retry(conn,
												   psprintf("ALTER PUBLICATION %s DROP TABLE ONLY %s", original_identities[n].name, table),
												   PQgetvalue(rows, i, 1)[0] != 'f' ? "SET LOCAL lock_timeout = '2s'" :
												   psprintf("ALTER TABLE ONLY %s REPLICA IDENTITY %s", table, original_identities[n].sql),
												   table);
		}
		PQclear(rows);
		if (!done || !sql_exec(conn, psprintf("DROP PUBLICATION IF EXISTS %s", original_identities[n].name)))
			return false;
	}
	return true;
}
