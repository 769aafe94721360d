/*
 * publication.c
 *	  What the old cluster publishes for a copy on another release, and the slots that keep it.
 *
 * Not here: how a row is found that has no key (replica_identity.c).
 */
#include "cutover.h"

#define CREATE_SLOT_TIMEOUT_MS			(12 * 3600 * 1000)	/* it waits for every transaction that writes now */

/* ---- databases -------------------------------------------------------------------------- */

/*
 * A session in a template is in the way of CREATE DATABASE, and a subscription has one all the
 * time.  Nobody works there, so it is as it was when it was copied.  A limit of -2 has one whose
 * DROP DATABASE was cut short.
 */
bool
publisher_load_databases(UpgradeState *prepare)
{
	PGresult   *rows = sql_get_rows(prepare->env.leader, "SELECT datname, oid, NOT datallowconn AS closed"
									" FROM pg_catalog.pg_database WHERE NOT datistemplate AND datconnlimit <> -2 ORDER BY oid");

	if (rows == NULL)
		return false;
	prepare->database_count = PQntuples(rows);
	prepare->databases = pg_malloc0((prepare->database_count + 1) * sizeof(Database));
	for (int i = 0; i < prepare->database_count; i++)
		prepare->databases[i] = (Database)
	{
		.name = pg_strdup(result_field(rows, i, "datname")),.oid = pg_strdup(result_field(rows, i, "oid")),
		.disallows_connections = is_true(result_field(rows, i, "closed"))
	};
	PQclear(rows);
	return true;
}

/* ---- publication ------------------------------------------------------------------------ */

/* One step after the other, in each database that takes connections. */
static bool
for_each_old_database(const UpgradeState *prepare, bool (*step) (PGconn *conn))
{
	bool		done = true;

	for (int i = 0; done && i < prepare->database_count; i++)
	{
		const Database *database = &prepare->databases[i];
		PGconn	   *conn = database->disallows_connections ? NULL : old_cluster_connect(prepare, database->name);

		done = database->disallows_connections || (conn != NULL && step(conn));
		PQfinish(conn);
	}
	return done;
}

static bool
publish_database(PGconn *conn)
{
	return replica_identity_set_full(conn) && ddl_replication_install(conn) &&
		(sql_get_value(conn, "SELECT 1 FROM pg_catalog.pg_publication WHERE pubname = '"
					   UPGRADE_NAME "'") != NULL ||
		 sql_exec(conn, "CREATE PUBLICATION " UPGRADE_NAME " FOR ALL TABLES"));
}

bool
publisher_create_publications(const UpgradeState *prepare)
{
	return for_each_old_database(prepare, publish_database);
}

/* ---- slots ------------------------------------------------------------------------------ */

/* By number: a name may have any character, and can be changed. */
char *
publisher_slot_name(const UpgradeState *prepare, const Database *database)
{
	return psprintf("quorum_to_%d_%s", prepare->env.new_version, database->oid);
}

/* Is there one for each database?  position, if not NULL: and none begins behind it. */
bool
publisher_has_all_slots(const UpgradeState *prepare, const char *position)
{
	char	   *count = sql_get_value(prepare->env.leader,
									  psprintf("SELECT pg_catalog.count(*) FROM pg_catalog.pg_replication_slots"
											   " WHERE slot_name ~ '^quorum_to_%d_[0-9]+$'"
											   " AND wal_status IS DISTINCT FROM 'lost' AND confirmed_flush_lsn <= '%s'",
											   prepare->env.new_version, position != NULL ? position :
											   "FFFFFFFF/FFFFFFFF"));
	int			wanted = 0;

	for (int i = 0; i < prepare->database_count; i++)
		wanted += !prepare->databases[i].disallows_connections;
	return count != NULL && atoi(count) == wanted;
}

/* reader: its release, as a regular expression. */
static bool
drop_upgrade_slots(const UpgradeState *prepare, const char *reader)
{
	/* A walsender notices only after a moment that its subscriber has gone. */
	static const char question[] =
		"SELECT pg_catalog.count(pg_catalog.pg_terminate_backend(active_pid, 10000))"
		" FROM pg_catalog.pg_replication_slots WHERE active AND slot_name ~ '^quorum_to_%s_[0-9]+$'";
	static const char drop[] =
		"SELECT pg_catalog.pg_drop_replication_slot(slot_name) FROM pg_catalog.pg_replication_slots"
		" WHERE slot_name ~ '^quorum_to_%s_[0-9]+$'";
	PGconn	   *leader = prepare->env.leader;

	return sql_exec(leader, psprintf(question, reader)) &&
		sql_exec(leader, psprintf(drop, reader));
}

/*
 * P is where the last slot begins.  Each slot sends whole transactions whose commit record begins
 * at P or behind it.  Recovery ends before the first record from there on, so there has to be one.
 */
bool
publisher_create_slots(UpgradeState *prepare)
{
	int			release = PQserverVersion(prepare->env.leader) / 10000;

	if (!drop_upgrade_slots(prepare, psprintf("%d", prepare->env.new_version)))
		return false;
	printf("making a slot for each database: it begins when every transaction that writes now has ended\n");
	for (int i = 0; i < prepare->database_count; i++)
	{
		const Database *database = &prepare->databases[i];
		PGconn	   *conn;

		if (database->disallows_connections)
			continue;
		conn = old_cluster_connect(prepare, database->name);
		if (conn == NULL)
			return false;
		prepare->start_lsn = query_value(conn, psprintf("SELECT lsn FROM pg_catalog."
													   "pg_create_logical_replication_slot('%s', '%s'%s)",
													   publisher_slot_name(prepare, database),
													   SLOT_PLUGIN(release),
													   release >= 17 ? ", failover => true" : ""),
										0, NULL, CREATE_SLOT_TIMEOUT_MS);
		PQfinish(conn);
		if (prepare->start_lsn == NULL)
			return false;
	}
	return prepare->start_lsn != NULL &&
		sql_get_value(prepare->env.leader, "SELECT pg_catalog.pg_logical_emit_message(true, '"
					  UPGRADE_NAME "', 'behind the copy')") != NULL;
}

/* ---- away with it ----------------------------------------------------------------------- */

/* What physical_copy.c has set where a subscription works, and what roles had as a name. */
static const char reset_role_settings_sql[] =
"SELECT pg_catalog.format('ALTER ROLE %I IN DATABASE %I RESET role', r.rolname, d.datname)"
" FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_database d ON d.oid = s.setdatabase"
" JOIN pg_catalog.pg_roles r ON r.oid = s.setrole WHERE r.rolname = CURRENT_USER"
" AND d.datname = pg_catalog.current_database() AND 'role=none' = ANY (s.setconfig)"
" UNION ALL SELECT pg_catalog.format('ALTER ROLE %I RESET " FORMER_ROLE_NAME_GUC "', r.rolname)"
" FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_roles r ON r.oid = s.setrole"
" WHERE s.setdatabase = 0 AND EXISTS (SELECT FROM pg_catalog.unnest(s.setconfig) AS one"
"  WHERE pg_catalog.starts_with(one, '" FORMER_ROLE_NAME_GUC "='))";

/* The owner of a database that was made later may have such a schema: nothing there is ours. */
static const char untrusted_schema_count_sql[] =
"SELECT pg_catalog.count(*) FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_roles o ON o.oid = n.nspowner"
" WHERE n.nspname = '" UPGRADE_NAME "' AND NOT o.rolsuper";

/* The publication first: without it a table needs no identity. */
static bool
drop_upgrade_objects_in_database(PGconn *conn)
{
	char	   *strange = sql_get_value(conn, untrusted_schema_count_sql);

	if (strange == NULL || strcmp(strange, "0") != 0)
		return strange != NULL;
	return drop_upgrade_subscription(conn) &&
		sql_exec(conn, "DROP PUBLICATION IF EXISTS " UPGRADE_NAME) && ddl_replication_uninstall(conn) &&
		replica_identity_restore(conn) &&
		sql_exec_generated(conn, reset_role_settings_sql, 0, NULL, conn);
}

bool
publisher_drop_upgrade_objects(const UpgradeState *prepare)
{
	/* A change that was cut short has left some in the other direction. */
	if (!drop_upgrade_slots(prepare, "[0-9]+"))
		return false;
	drop_upgrade_slots_on_standbys(prepare->survey, prepare->env.new_version);
	return for_each_old_database(prepare, drop_upgrade_objects_in_database);
}
