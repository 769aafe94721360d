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
publisher_load_databases(UpgradeState *upgrade)
{
	PGresult   *rows = sql_get_rows(upgrade->env.leader, "SELECT datname, oid, NOT datallowconn AS closed"
									" FROM pg_catalog.pg_database WHERE NOT datistemplate AND datconnlimit <> -2 ORDER BY oid");

	if (rows == NULL)
		return false;
	upgrade->database_count = PQntuples(rows);
	upgrade->databases = pg_malloc0((upgrade->database_count + 1) * sizeof(Database));
	for (int i = 0; i < upgrade->database_count; i++)
		upgrade->databases[i] = (Database)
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
for_each_old_database(const UpgradeState *upgrade, bool (*step) (PGconn *conn))
{
	bool		done = true;

	for (int i = 0; done && i < upgrade->database_count; i++)
	{
		const Database *database = &upgrade->databases[i];
		PGconn	   *conn = database->disallows_connections ? NULL : old_cluster_connect(upgrade, database->name);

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
publisher_create_publications(const UpgradeState *upgrade)
{
	return for_each_old_database(upgrade, publish_database);
}

/* ---- slots ------------------------------------------------------------------------------ */

/* By number: a name may have any character, and can be changed. */
char *
publisher_slot_name(const UpgradeState *upgrade, const Database *database)
{
	return psprintf("quorum_to_%d_%s", upgrade->env.new_version, database->oid);
}

/* Is there one for each database?  position, if not NULL: and none begins behind it. */
bool
publisher_has_all_slots(const UpgradeState *upgrade, const char *max_lsn)
{
	char	   *count = sql_get_value(upgrade->env.leader,
									  psprintf("SELECT pg_catalog.count(*) FROM pg_catalog.pg_replication_slots"
											   " WHERE slot_name ~ '^quorum_to_%d_[0-9]+$'"
											   " AND wal_status IS DISTINCT FROM 'lost' AND confirmed_flush_lsn <= '%s'",
											   upgrade->env.new_version, max_lsn != NULL ? max_lsn :
											   "FFFFFFFF/FFFFFFFF"));
	int			wanted = 0;

	for (int i = 0; i < upgrade->database_count; i++)
		wanted += !upgrade->databases[i].disallows_connections;
	return count != NULL && atoi(count) == wanted;
}

/* reader: its release, as a regular expression. */
static bool
drop_upgrade_slots(const UpgradeState *upgrade, const char *subscriber_version)
{
	/* A walsender notices only after a moment that its subscriber has gone. */
	static const char sql[] =
		"SELECT pg_catalog.count(pg_catalog.pg_terminate_backend(active_pid, 10000))"
		" FROM pg_catalog.pg_replication_slots WHERE active AND slot_name ~ '^quorum_to_%s_[0-9]+$'";
	static const char drop[] =
		"SELECT pg_catalog.pg_drop_replication_slot(slot_name) FROM pg_catalog.pg_replication_slots"
		" WHERE slot_name ~ '^quorum_to_%s_[0-9]+$'";
	PGconn	   *leader = upgrade->env.leader;

	return sql_exec(leader, psprintf(sql, subscriber_version)) &&
		sql_exec(leader, psprintf(drop, subscriber_version));
}

/*
 * P is where the last slot begins.  Each slot sends whole transactions whose commit record begins
 * at P or behind it.  Recovery ends before the first record from there on, so there has to be one.
 */
bool
publisher_create_slots(UpgradeState *upgrade)
{
	int			version = PQserverVersion(upgrade->env.leader) / 10000;

	if (!drop_upgrade_slots(upgrade, psprintf("%d", upgrade->env.new_version)))
		return false;
	printf("making a slot for each database: it begins when every transaction that writes now has ended\n");
	for (int i = 0; i < upgrade->database_count; i++)
	{
		const Database *database = &upgrade->databases[i];
		PGconn	   *conn;

		if (database->disallows_connections)
			continue;
		conn = old_cluster_connect(upgrade, database->name);
		if (conn == NULL)
			return false;
		upgrade->start_lsn = query_value(conn, psprintf("SELECT lsn FROM pg_catalog."
													   "pg_create_logical_replication_slot('%s', '%s'%s)",
													   publisher_slot_name(upgrade, database),
													   SLOT_PLUGIN(version),
													   version >= 17 ? ", failover => true" : ""),
										0, NULL, CREATE_SLOT_TIMEOUT_MS);
		PQfinish(conn);
		if (upgrade->start_lsn == NULL)
			return false;
	}
	return upgrade->start_lsn != NULL &&
		sql_get_value(upgrade->env.leader, "SELECT pg_catalog.pg_logical_emit_message(true, '"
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
	char	   *untrusted = sql_get_value(conn, untrusted_schema_count_sql);

	if (untrusted == NULL || strcmp(untrusted, "0") != 0)
		return untrusted != NULL;
	return drop_upgrade_subscription(conn) &&
		sql_exec(conn, "DROP PUBLICATION IF EXISTS " UPGRADE_NAME) && ddl_replication_uninstall(conn) &&
		replica_identity_restore(conn) &&
		sql_exec_generated(conn, reset_role_settings_sql, 0, NULL, conn);
}

bool
publisher_drop_upgrade_objects(const UpgradeState *upgrade)
{
	/* A change that was cut short has left some in the other direction. */
	if (!drop_upgrade_slots(upgrade, "[0-9]+"))
		return false;
	drop_upgrade_slots_on_standbys(upgrade->survey, upgrade->env.new_version);
	return for_each_old_database(upgrade, drop_upgrade_objects_in_database);
}
