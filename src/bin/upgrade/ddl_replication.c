/*
 * ddl_replication.c
 *	  Commands that change the schema travel with the rows, in the database of a session.
 *
 * What notes a command, and what carries it out on the other side, is in the library
 * (src/features/upgrade/ddl.h).  Here are the objects that it needs.  They are in the schema that
 * replica_identity.c has made, and nobody but a superuser may enter it.
 *
 * A publication of users' for all tables would send these commands to servers that have no table
 * for them, and stop there.  Where there is one, commands stay in their cluster.
 */
#include "prepare.h"

/*
 * Event triggers run in the order of their names.  What another one does for a command is a
 * command of its own, so the first name notes them in their order.  1.2 had the last of these
 * names.
 */
#define DDL_END_TRIGGER		"\"!quorum_note_end\""
static const char *const event_trigger_names[] = {"quorum_note_start", "quorum_note_drop", DDL_END_TRIGGER, "quorum_note_end"};

bool
ddl_replication_install(PGconn *conn)
{
	static const char *const statements[] = {
		"BEGIN",
		"CREATE TABLE " UPGRADE_NAME ".commands (id int8, role text, settings text[], command text)",
		/* A command may have a password, as CREATE USER MAPPING has. */
		"ALTER TABLE " UPGRADE_NAME ".commands ENABLE ROW LEVEL SECURITY",
		"CREATE TABLE " UPGRADE_NAME ".done (id int8)",
		"CREATE FUNCTION " UPGRADE_NAME ".note_command() RETURNS event_trigger LANGUAGE c"
		" AS '$libdir/pg_quorum', 'pgq_note_command'",
		"CREATE FUNCTION " UPGRADE_NAME ".run_command() RETURNS trigger LANGUAGE c"
		" AS '$libdir/pg_quorum', 'pgq_run_command'",
		"REVOKE ALL ON FUNCTION " UPGRADE_NAME ".note_command(), " UPGRADE_NAME ".run_command() FROM PUBLIC",
		"CREATE TRIGGER run_command AFTER INSERT ON " UPGRADE_NAME ".commands"
		" FOR EACH ROW EXECUTE FUNCTION " UPGRADE_NAME ".run_command()",
		"ALTER TABLE " UPGRADE_NAME ".commands ENABLE REPLICA TRIGGER run_command",
		"CREATE EVENT TRIGGER quorum_note_start ON ddl_command_start"
		" WHEN TAG IN ('CREATE TABLE AS', 'SELECT INTO', 'CREATE EXTENSION')"
		" EXECUTE FUNCTION " UPGRADE_NAME ".note_command()",
		"CREATE EVENT TRIGGER quorum_note_drop ON sql_drop EXECUTE FUNCTION " UPGRADE_NAME ".note_command()",
		"CREATE EVENT TRIGGER " DDL_END_TRIGGER " ON ddl_command_end"
		" EXECUTE FUNCTION " UPGRADE_NAME ".note_command()",
		"COMMIT"
	};

	char	   *other = sql_get_value(conn, "SELECT pubname FROM pg_catalog.pg_publication"
									  " WHERE puballtables AND pubname !~ '^" UPGRADE_NAME "' LIMIT 1");

	if (sql_get_value(conn, "SELECT 1 FROM pg_catalog.pg_event_trigger WHERE evtname = 'quorum_note_drop'") != NULL)
		return true;
	if (other != NULL)
	{
		pg_log_warning("%s: commands that change the schema do not reach the copy", PQdb(conn));
		pg_log_warning_detail("Publication \"%s\" is for all tables: its subscribers could not take them.", other);
		return true;
	}
	return sql_exec_list(conn, statements, lengthof(statements));
}

/*
 * The other cluster carries them out as they arrive, and nobody needs them later.  TRUNCATE travels
 * as they do.  Whoever changes the schema just now keeps them for the next time.
 */
bool
ddl_replication_truncate_queue(PGconn *conn)
{
	if (sql_get_value(conn, "SELECT 1 WHERE pg_catalog.pg_relation_size("
					  "pg_catalog.to_regclass('" UPGRADE_NAME ".commands')) > 0") != NULL)
		PQclear(query(conn, "TRUNCATE " UPGRADE_NAME ".commands", 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL));
	return true;
}

bool
ddl_replication_uninstall(PGconn *conn)
{
	for (size_t i = 0; i < lengthof(event_trigger_names); i++)
	{
		if (!sql_exec(conn, psprintf("DROP EVENT TRIGGER IF EXISTS %s", event_trigger_names[i])))
			return false;
	}
	return sql_exec(conn, "DROP TABLE IF EXISTS " UPGRADE_NAME ".commands, " UPGRADE_NAME ".done") &&
		sql_exec(conn, "DROP FUNCTION IF EXISTS " UPGRADE_NAME ".note_command(), "
					UPGRADE_NAME ".run_command()");
}
