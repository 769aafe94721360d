/*
 * ddl_replication.c
 *	  Install and remove the objects that replicate DDL during a major upgrade.
 *
 * Event triggers insert each DDL command into the table quorum_upgrade.commands, which is
 * replicated in order with the other data.  A replica trigger executes the command on the
 * subscriber (rule Z6).  The trigger functions are in the extension's library
 * (src/features/upgrade/ddl.h).  The objects are in the schema created by replica_identity.c, which
 * only superusers can access.
 *
 * DDL replication is not installed in a database that has a user's FOR ALL TABLES publication.  Its
 * subscribers lack the commands table, and would stop with an error.
 */
#include "upgrade.h"

/*
 * Name of our ddl_command_end trigger, which records each DDL command for replication.  It must
 * fire before users' event triggers: if one of those executed DDL first, that DDL would be recorded
 * ahead of the command that caused it.  Event triggers fire in name order, hence the "!".  Release
 * 1.2 used the name quorum_note_end, which is listed below so that it gets dropped too.
 */
#define DDL_END_TRIGGER		"\"!quorum_note_end\""
static const char *const event_trigger_names[] = {"quorum_note_start", "quorum_note_drop", DDL_END_TRIGGER, "quorum_note_end"};

/*
 * Create the tables, functions and triggers for DDL replication in the session's database, unless
 * they exist.  If a user's publication FOR ALL TABLES prevents this, print a warning and return
 * true.  Returns false after logging an error on failure.
 */
bool
ddl_replication_install(PGconn *conn)
{
	static const char *const statements[] = {
		"BEGIN",
		"CREATE TABLE " UPGRADE_NAME ".commands (id int8, role text, settings text[], command text)",
		/* Commands may contain passwords, as in CREATE USER MAPPING. */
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

	char	   *other = sql_get_value_or_exit(conn, "SELECT pubname FROM pg_catalog.pg_publication"
											  " WHERE puballtables AND pubname !~ '^" UPGRADE_NAME "' LIMIT 1");

	if (sql_get_value(conn, "SELECT 1 FROM pg_catalog.pg_event_trigger WHERE evtname = 'quorum_note_drop'") != NULL)
		return true;
	if (other != NULL)
	{
		pg_log_warning("database \"%s\": schema changes are not replicated to the upgraded copy", PQdb(conn));
		pg_log_warning_detail("The upgrade replicates schema changes through a table of its own. "
							  "Publication \"%s\" is defined FOR ALL TABLES, so it would include that "
							  "table. Its subscribers lack the table, and would stop with an error.", other);
		pg_log_warning_hint("If you change the schema of this database during the upgrade, run the "
							"same statement in the upgraded copy.");
		return true;
	}
	return sql_exec_list(conn, statements, lengthof(statements));
}

/*
 * Empty the table of recorded DDL commands; the TRUNCATE is replicated too.  "upgrade --lost" needs
 * the revocations among them, so the roles must have been copied since the last client's write.
 *
 * Always returns true.  If a session holds a lock on the table, the rows remain for the next call.
 */
bool
ddl_replication_truncate_queue(PGconn *conn)
{
	if (sql_get_value(conn, "SELECT 1 WHERE pg_catalog.pg_relation_size("
					  "pg_catalog.to_regclass('" UPGRADE_NAME ".commands')) > 0") != NULL)
		PQclear(query(conn, "TRUNCATE " UPGRADE_NAME ".commands", 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL));
	return true;
}

/*
 * Drop the objects created by ddl_replication_install(), if they exist.  Returns false after
 * logging an error on failure.
 */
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
